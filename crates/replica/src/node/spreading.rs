//! The leader of meta spreads the leaderships over the replicas, one at a time.
//!
//! Invariant: a shard moves only from a node that leads two shards more than another, since its publishers wait meanwhile.
//! Where one leadership is too many and the shards are even, meta moves.

use std::{collections::BTreeMap, time::Duration};

use futures_util::future::join_all;
use halley_store::GroupId;

use super::{Node, begin::META};
use crate::{
    group::Group,
    identity::NodeId,
    limits,
    meta::Meta,
    peers::PeerError,
    question::{Ask, Say},
};

/// What came of this node's moves. A node whose disk alone is slow loses each election to a quicker one, while publishers wait.
#[derive(Debug, Default)]
pub(super) struct Moves {
    /// Until it is judged. No other is made meanwhile, since its election may yet begin.
    last: Option<Move>,
    /// Of the nodes that have not won the last leadership that was moved to them.
    pauses: BTreeMap<NodeId, Pause>,
}

#[derive(Debug)]
struct Move {
    group: GroupId,
    /// The group's term before it.
    term: u64,
    to: NodeId,
    made: Duration,
    begun: Begun,
}

/// Whether a group's leader has begun a move.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Begun {
    Yes,
    /// Its answer is missing.
    Perhaps,
    No,
}

/// A time in which nothing is moved to a node.
#[derive(Debug)]
struct Pause {
    length: Duration,
    ends: Duration,
}

impl Moves {
    /// There was an election after a move to `node`, which it `has_won` or not. The pause that begins.
    fn note(&mut self, node: NodeId, has_won: bool, now: Duration) -> Option<Duration> {
        let before = self.pauses.remove(&node);
        let before = before.filter(|it| now < it.ends + limits::SPREAD_AGAIN_MAX);
        if has_won {
            return None;
        }
        let length = before.map_or(limits::SPREAD_AGAIN_MIN, |it| it.length * 2);
        let length = length.min(limits::SPREAD_AGAIN_MAX);
        let ends = now + length;
        self.pauses.insert(node, Pause { length, ends });
        Some(length)
    }

    fn is_paused(&self, node: NodeId, now: Duration) -> bool {
        self.pauses.get(&node).is_some_and(|pause| now < pause.ends)
    }
}

impl Node {
    /// As leader of meta: moves one leadership from a node that has two more than another, if any.
    pub(super) async fn spread_leaders(&self, moves: &mut Moves) {
        // A group without a leader counts for nobody. And what keeps its election from ending would do so for the next.
        if !self.groups().iter().all(|group| has_known_leader(group)) {
            return;
        }
        let now = self.env.clock.monotonic();
        self.judge_last_move(moves, now);
        let Some(meta) = self.meta().filter(|meta| meta.group.leads()) else {
            return;
        };
        if moves.last.is_some() || meta.machine.with(|state| state.change().is_some()) {
            return;
        }
        let me = self.me();
        let count = |node| self.shards_led_by(node).count();
        let mut voters: Vec<_> = meta.machine.with(Meta::voters).into_iter().collect();
        moves.pauses.retain(|node, _| voters.contains(node));
        voters.sort_by_cached_key(|node| (count(*node), *node == me));
        let Some(&most) = voters.last() else { return };
        for &node in &voters {
            let (from, group) = match self.shards_led_by(most).next() {
                Some(shard) if count(most) >= count(node) + 2 => (most, shard),
                _ if count(me) > count(node) => (me, meta.group.as_ref()),
                _ => continue,
            };
            // This one has meta. The shard that it would take besides is left for a replica that is missing.
            let needs_all = node == me && count(most) == count(me) + 2;
            let needed = voters.iter().filter(|voter| needs_all || **voter == node);
            let asked = needed.map(async |&voter| {
                let mut led = self.shards_led_by(me).chain([meta.group.as_ref()]);
                let keeps_up = voter == me || led.all(|group| is_current(group, voter));
                keeps_up && !moves.is_paused(voter, now) && self.may_lead(voter).await
            });
            if !join_all(asked).await.contains(&false) && self.disks_could_elect(group, node).await
            {
                let term = group.told().term;
                let begun = self.move_leadership(group, from, node).await;
                moves.last = (begun != Begun::No).then_some(Move {
                    group: group.id(),
                    term,
                    to: node,
                    made: now,
                    begun,
                });
                return;
            }
        }
    }

    /// Whether `node` and a majority of `group` sync a vote in time. A leader goes on with disks on which no other is elected.
    async fn disks_could_elect(&self, group: &Group, node: NodeId) -> bool {
        let (voters, answering) = (group.told_voters(), self.answering_nodes());
        let asked = voters.iter().filter(|voter| answering.contains(voter));
        let asked = asked.map(async |voter| self.has_quick_disk(voter).await.then_some(voter));
        let quick: Vec<_> = join_all(asked).await.into_iter().flatten().collect();
        quick.contains(&node) && voters.has_majority(|voter| quick.contains(voter))
    }

    /// Whether `node` says that it votes in time. One of an earlier release refuses, and its disk is taken to be like this one.
    async fn has_quick_disk(&self, node: NodeId) -> bool {
        if node == self.me() {
            return self.votes_in_time();
        }
        let (asker, ask) = (&self.asker, Ask::SlowDisk(()));
        let asked = asker.answer_or_refusal(node, META.0, ask, limits::ASK_MIN);
        match asked.await {
            Ok(Say::SlowDisk(is_slow)) => !is_slow,
            Ok(Say::Refused(_)) => self.votes_in_time(),
            _ => false,
        }
    }

    /// Notes who has won the last move's election. A move for which none begins in time counts for nothing.
    fn judge_last_move(&self, moves: &mut Moves, now: Duration) {
        let Some(last) = moves.last.take() else {
            return;
        };
        let Some(group) = self.group(last.group) else {
            return;
        };
        // Who leads now does not tell: the winner may have given it up since, for a full disk or a restart.
        let Some(has_won) = group.has_led_after(last.to, last.term) else {
            moves.last = (now < last.made + limits::MOVE_AWAITED_MAX).then_some(last);
            return;
        };
        // A node that may never have had the offer has not lost.
        if (has_won || last.begun == Begun::Yes)
            && let Some(pause) = moves.note(last.to, has_won, now)
        {
            tracing::warn!(
                replica = self.name_of(last.to),
                group = group.name(),
                seconds = pause.as_secs(),
                "a replica has not won the leadership that it was offered, and this node offers it none for a while: it may be down, or its disk slow"
            );
        }
    }

    fn shards_led_by(&self, node: NodeId) -> impl Iterator<Item = &Group> {
        let groups = self.shards().iter().map(|shard| shard.group.as_ref());
        groups.filter(move |group| group.leader() == Some(node))
    }

    async fn move_leadership(&self, group: &Group, from: NodeId, to: NodeId) -> Begun {
        if from == self.me() {
            return group.offer(to).await.map_or(Begun::No, |()| Begun::Yes);
        }
        let (asker, ask) = (&self.asker, Ask::HandOver(to.get()));
        let asked = asker.answer_or_refusal(from, group.id().0, ask, limits::ASK_MAX);
        match asked.await {
            Ok(Say::Done(())) => Begun::Yes,
            Err(PeerError::NoAnswer(_)) => Begun::Perhaps,
            Ok(_) | Err(PeerError::Unreachable(_)) => Begun::No,
        }
    }
}

/// A winner is heard before this node has synced its vote, and counted only then.
fn has_known_leader(group: &Group) -> bool {
    group.leader().is_some() && group.leader() == group.likely_leader()
}

/// Whether this leader of `group` hears `node`, which lacks little.
fn is_current(group: &Group, node: NodeId) -> bool {
    group.silence(node).unwrap_or(Duration::MAX) < limits::TICK_EVERY
        && group.lacks(node).unwrap_or(u64::MAX) <= limits::KEEP_ENTRIES
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pause_doubles_with_each_lost_election_and_begins_anew_after_a_won_one_or_a_quiet_time() {
        let [node, other] = [1, 2].map(|id| NodeId::new(id).expect("an id"));
        let (mut moves, mut now) = (Moves::default(), Duration::ZERO);
        for has_won in [true, false, true] {
            for seconds in [20, 40, 80, 160, 320, 600, 600] {
                let pause = Duration::from_secs(seconds);
                assert_eq!(moves.note(node, false, now), Some(pause));
                assert!(!moves.is_paused(other, now));
                now += pause;
                assert!(moves.is_paused(node, now - Duration::from_millis(1)));
                assert!(!moves.is_paused(node, now));
            }
            match has_won {
                true => assert_eq!(moves.note(node, true, now), None),
                false => now += limits::SPREAD_AGAIN_MAX,
            }
        }
    }
}
