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

use crate::{
    identity::NodeId,
    limits::{TURN_AWAITED_MAX, TURN_PAUSE_MIN},
};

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
    /// Those that have yet to go to `leader`. One that waits or pauses is woken by dropping its sender.
    due: BTreeMap<u64, Option<oneshot::Sender<()>>>,
    /// How often the first of these has gone.
    gone: u64,
}

impl State {
    /// Nobody waits for the packet of this `number` any more.
    fn pass(&mut self, number: u64) {
        if self.due.remove(&number).is_some() && self.due.range(..number).next().is_none() {
            self.gone += 1;
            self.wake_first();
        }
    }

    /// Wakes the first that is due; how many have gone before it.
    fn wake_first(&mut self) -> u64 {
        if let Some(mut first) = self.due.first_entry() {
            first.insert(None);
        }
        self.gone
    }

    /// The packet of this `number` is due, and woken by what is returned.
    fn await_turn(&mut self, number: u64) -> oneshot::Receiver<()> {
        let (wake, woken) = oneshot::channel();
        self.due.insert(number, Some(wake));
        woken
    }
}

/// One packet's place among the others, until it has its result.
pub(crate) struct Turn<'a> {
    turns: &'a Turns,
    number: u64,
    /// Since its last pause.
    has_arrived: bool,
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
            has_arrived: false,
        }
    }
}

impl Turn<'_> {
    /// Completes once all before it have gone to `leader`, or after `longest`, with how long that took. Where the first of them
    /// does not go for [`TURN_AWAITED_MAX`], all go on in any order: whoever owns a packet may not poll it for a while.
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
        let watching = async {
            loop {
                let gone = self.turns.state().wake_first();
                clock.sleep(TURN_AWAITED_MAX.min(longest)).await;
                let mut state = self.turns.state();
                if state.gone == gone {
                    return state.due.clear();
                }
            }
        };
        tokio::select! {
            biased;
            _ = woken => {}
            () = watching => {}
            () = clock.sleep(longest) => {}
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
        Some(state.await_turn(self.number))
    }

    /// For a packet that pauses: completes when it should go on, because the one before it has or another waits for it. Never
    /// where it has reached a node since its last pause: sending that one more often would fill the lines.
    pub(crate) fn is_called(&mut self, clock: &dyn Clock) -> impl Future<Output = ()> {
        let has_arrived = std::mem::take(&mut self.has_arrived);
        async move {
            if has_arrived {
                return std::future::pending().await;
            }
            let woken = self.turns.state().await_turn(self.number);
            clock.sleep(TURN_PAUSE_MIN).await;
            let _dropped = woken.await;
        }
    }

    /// The packet has reached a node, or may have.
    pub(crate) const fn note_arrived(&mut self) {
        self.has_arrived = true;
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

    const LONGEST: Duration = Duration::from_secs(2);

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
    async fn only_a_packet_that_reached_nobody_ends_its_pause_for_one_behind_it() {
        for (has_arrived, waited) in [(false, TURN_PAUSE_MIN), (true, TURN_AWAITED_MAX)] {
            let (turns, clock) = (Turns::default(), SystemClock::new());
            let [mut first, second] = [(); 2].map(|()| turns.take());
            send(&[&first], 1).await;
            first.note_returned();
            first.has_arrived = has_arrived;
            let pausing = async {
                let _over = tokio::time::timeout(LONGEST, first.is_called(&clock)).await;
                send(&[&first], 1).await;
            };
            let ((), sent) = tokio::join!(biased; pausing, async { send(&[&second], 1).await });
            assert_eq!(sent.1, waited);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn those_that_stand_still_are_waited_for_once() {
        let turns = Turns::default();
        let [_still, second, _still_too, fourth] = [(); 4].map(|()| turns.take());
        assert_eq!(send(&[&second, &fourth], 1).await.1, TURN_AWAITED_MAX);
        assert_eq!(send(&[&turns.take()], 1).await.1, Duration::ZERO);
    }
}
