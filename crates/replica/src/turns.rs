//! The order in which a shard's unanswered packets go from this node to a new leader, or to the same one again: that in which
//! they came. A stream's publish that overtakes another is replicated, refused and sent again, and so is all behind it.
//!
//! Invariant: nobody waits here unless a packet has to be sent again, nor for longer than it says. Only speed depends on this order.

use std::{
    collections::BTreeMap,
    sync::{Mutex, MutexGuard},
    time::Duration,
};

use halley_env::Clock;
use tokio::sync::oneshot;

use crate::identity::NodeId;

/// Of one shard.
#[derive(Default)]
pub(crate) struct Turns(Mutex<State>);

#[derive(Default)]
struct State {
    /// Turns taken so far.
    taken: u64,
    /// The leader that was asked for last.
    leader: Option<NodeId>,
    /// Where each unanswered packet was sent last.
    sent_to: BTreeMap<u64, Option<NodeId>>,
    /// Those that have yet to go to `leader`. One that waits is woken by dropping its sender.
    due: BTreeMap<u64, Option<oneshot::Sender<()>>>,
}

impl State {
    /// Nobody waits for the packet of this `number` any more.
    fn pass(&mut self, number: u64) {
        if self.due.remove(&number).is_some()
            && let Some(mut next) = self.due.first_entry()
        {
            next.insert(None);
        }
    }
}

/// One packet's place among the others, until it has its result.
pub(crate) struct Turn<'a> {
    turns: &'a Turns,
    number: u64,
}

impl Turns {
    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().expect("nobody panics holding the turns")
    }

    /// The place behind all that there are.
    pub(crate) fn take(&self) -> Turn<'_> {
        let mut state = self.state();
        state.taken += 1;
        let number = state.taken;
        state.sent_to.insert(number, None);
        Turn {
            turns: self,
            number,
        }
    }
}

impl Turn<'_> {
    /// Completes once all before it have gone to `leader`, with how long that took. After `longest` all go on in any order: the
    /// packets of a client that reads no answers stand still.
    pub(crate) async fn wait(
        &self,
        leader: NodeId,
        clock: &dyn Clock,
        longest: Duration,
    ) -> Duration {
        let Some(woken) = self.join(leader) else {
            return Duration::ZERO;
        };
        let began = clock.monotonic();
        tokio::select! {
            biased;
            _ = woken => {}
            () = clock.sleep(longest) => self.turns.state().due.clear(),
        }
        clock.monotonic().saturating_sub(began)
    }

    /// What to wait for, if others go to `leader` first.
    fn join(&self, leader: NodeId) -> Option<oneshot::Receiver<()>> {
        let mut state = self.turns.state();
        if state.leader.replace(leader) != Some(leader) {
            let elsewhere = state.sent_to.iter().filter(|(_, to)| **to != Some(leader));
            state.due = elsewhere.map(|(number, _)| (*number, None)).collect();
        }
        state.due.range(..self.number).next()?;
        let (wake, woken) = oneshot::channel();
        state.due.insert(self.number, Some(wake));
        Some(woken)
    }

    /// The packet has gone `to` this node, or could not.
    pub(crate) fn note_sent(&self, to: NodeId) {
        let mut state = self.turns.state();
        state.sent_to.insert(self.number, Some(to));
        state.pass(self.number);
    }

    /// The packet was not taken where it went, or its connection broke: it goes again before those behind it.
    pub(crate) fn note_returned(&self) {
        let mut state = self.turns.state();
        state.sent_to.insert(self.number, None);
        state.due.insert(self.number, None);
    }
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        let mut state = self.turns.state();
        state.sent_to.remove(&self.number);
        state.pass(self.number);
    }
}

#[cfg(test)]
mod tests {
    use futures_util::{StreamExt as _, stream::FuturesUnordered};
    use halley_env::SystemClock;

    use super::*;

    const LONGEST: Duration = Duration::from_millis(100);

    /// Has all of these go to `leader`, asking in the order given: in which they went, and the longest wait.
    async fn send(turns: &[&Turn<'_>], leader: u64) -> (Vec<u64>, Duration) {
        let (leader, clock) = (NodeId::new(leader).expect("a node"), SystemClock::new());
        let going = turns.iter().map(async |turn| {
            let waited = turn.wait(leader, &clock, LONGEST).await;
            turn.note_sent(leader);
            (turn.number, waited)
        });
        let (order, waits): (_, Vec<_>) = going.collect::<FuturesUnordered<_>>().unzip().await;
        (order, waits.into_iter().max().expect("one"))
    }

    #[tokio::test(start_paused = true)]
    async fn packets_go_to_a_new_leader_as_they_came() {
        let turns = Turns::default();
        let [first, second, third] = [(); 3].map(|()| turns.take());
        send(&[&first, &second, &third], 1).await;
        let fresh = turns.take();
        let sent = send(&[&third, &fresh, &first, &second], 2).await;
        assert_eq!(sent, (vec![1, 2, 3, 4], Duration::ZERO));
        let again = send(&[&third, &second], 2).await;
        assert_eq!(again, (vec![3, 2], Duration::ZERO), "the same leader");
    }

    #[tokio::test(start_paused = true)]
    async fn nobody_waits_for_one_that_has_ended_or_is_there() {
        let turns = Turns::default();
        let [ended, there, last] = [(); 3].map(|()| turns.take());
        there.note_sent(NodeId::new(2).expect("a node"));
        let sending = async { send(&[&last], 2).await };
        let (sent, ()) = tokio::join!(biased; sending, async { drop(ended) });
        assert_eq!(sent, (vec![3], Duration::ZERO));
        drop((there, last));
        assert!(turns.state().sent_to.is_empty());
    }

    #[tokio::test(start_paused = true)]
    async fn those_that_stand_still_are_waited_for_once() {
        let turns = Turns::default();
        let [_still, second, _still_too, fourth] = [(); 4].map(|()| turns.take());
        assert_eq!(send(&[&second, &fourth], 1).await.1, LONGEST);
        assert_eq!(send(&[&turns.take()], 1).await.1, Duration::ZERO);
    }
}
