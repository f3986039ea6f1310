//! Elections that wait for disks. Raft begins the next one after `election_max` at the latest, which voids the votes that are
//! still being synced for the last: where syncs take longer, none would ever end.
//!
//! Invariant: this only keeps a node from standing, for at most [`VOTE_ANSWER_MAX`] at a time, and from looking elsewhere for a
//! leader: as long during a vote's sync, and again after it. It refuses nobody a vote.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, Weak},
    time::Duration,
};

use openraft::Instant as _;

use super::{Vote, runtime::Instant};
use crate::{
    identity::NodeId,
    limits::{SUCCESSOR_AWAITED_MAX, VOTE_ANSWER_MAX},
};

/// A winner syncs once more before it is heard, behind another sync perhaps, and its disk may be slower than this node's.
const SYNCS_UNTIL_HEARD: u32 = 3;

/// Of one group.
#[derive(Debug, Default)]
pub(crate) struct Voting(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    /// Alive while the newest request for a node's vote waits for its answer.
    awaited: BTreeMap<NodeId, Weak<()>>,
    /// Until when the vote that is being synced is waited for.
    synced_by: Option<Instant>,
    /// Until when whoever has this node's vote may take to be heard.
    heard_by: Option<Instant>,
    /// The same of the successor to whom the leader hands over, until a leader is heard.
    succeeded_by: Option<Instant>,
    /// The vote of the last leader that has handed over.
    handed_over: Option<Vote>,
}

impl Voting {
    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().expect("nobody panics holding it")
    }

    /// What `sync` of this node's own `vote` comes to.
    pub(super) async fn syncing<T>(&self, vote: Vote, sync: impl Future<Output = T>) -> T {
        let began = Instant::now();
        self.state().synced_by = Some(began + VOTE_ANSWER_MAX);
        let synced = sync.await;
        let left = (began.elapsed() * SYNCS_UNTIL_HEARD).min(VOTE_ANSWER_MAX);
        let mut state = self.state();
        state.synced_by = None;
        state.heard_by = Some(Instant::now() + left);
        state.succeeded_by.take_if(|_| vote.committed);
        synced
    }

    /// This node, which leads by that `vote`, hands over. Raft would stand again after `election_max` at the latest, and defeat a
    /// successor that is still syncing, before it asks for votes or before it says that it has won.
    pub(super) fn note_handing_over(&self, vote: Vote) {
        self.await_successor(vote, SUCCESSOR_AWAITED_MAX);
    }

    /// The leader with that `vote` hands over to a third node, whose disk is taken to need as long for a `sync` as this node's.
    /// So one with a quick disk stands as ever where the successor is lost or slow.
    pub(crate) fn note_other_successor(&self, vote: Vote, sync: Duration) {
        let awaited = sync.saturating_mul(SYNCS_UNTIL_HEARD);
        self.await_successor(vote, awaited.min(SUCCESSOR_AWAITED_MAX));
    }

    fn await_successor(&self, of: Vote, time: Duration) {
        let mut state = self.state();
        // Further tries do not prolong it: this node may be the only one that can win.
        if Some(of) > state.handed_over {
            state.handed_over = Some(of);
            state.succeeded_by = Some(Instant::now() + time);
        }
    }

    /// What the `request` for the vote of `voter` comes to.
    pub(super) async fn asking<T>(&self, voter: NodeId, request: impl Future<Output = T>) -> T {
        let awaited = Arc::new(());
        self.state().awaited.insert(voter, Arc::downgrade(&awaited));
        request.await
    }

    /// Whether this node takes part in an election whose winner has had no time yet to be heard.
    pub(crate) fn awaits_winner(&self) -> bool {
        let state = self.state();
        state.synced_by.max(state.heard_by).max(state.succeeded_by) > Some(Instant::now())
    }

    /// Whether it is too early to ask `voter` about another election.
    pub(super) fn is_under_way(&self, voter: NodeId) -> bool {
        let mut state = self.state();
        state
            .awaited
            .retain(|_, request| request.strong_count() > 0);
        state.awaited.contains_key(&voter)
            || state.heard_by.max(state.succeeded_by) > Some(Instant::now())
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::{advance, sleep};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_leader_waits_once_for_its_successor_however_often_it_tries_to_hand_over() {
        let (voting, voter) = (Voting::default(), NodeId::new(2).expect("an id"));
        // The second time is in a later term.
        for term in [1, 2] {
            let vote = Vote::new_committed(term, 1);
            voting.syncing(vote, async {}).await;
            assert!(!voting.is_under_way(voter));
            for _ in 0..2 {
                voting.note_handing_over(vote);
                assert!(voting.is_under_way(voter));
                advance(SUCCESSOR_AWAITED_MAX / 2).await;
            }
            voting.note_handing_over(vote);
            assert!(!voting.is_under_way(voter));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn another_voter_waits_for_a_successor_by_how_long_its_own_syncs_take() {
        let (voting, voter) = (Voting::default(), NodeId::new(2).expect("an id"));
        for (term, sync, awaited) in [(1, 5, 15), (2, 400, 1_200), (3, 60_000, 2_000)] {
            let note = |term| {
                let vote = Vote::new_committed(term, 1);
                voting.note_other_successor(vote, Duration::from_millis(sync));
            };
            note(term);
            advance(Duration::from_millis(awaited - 1)).await;
            assert!(voting.is_under_way(voter), "{sync}");
            // Neither a repetition nor late news prolong it.
            note(term);
            note(term - 1);
            advance(Duration::from_millis(1)).await;
            assert!(!voting.is_under_way(voter), "{sync}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_winner_is_awaited_by_how_long_a_vote_takes_and_not_behind_a_disk_that_hangs() {
        let (voting, vote) = (Voting::default(), Vote::new(1, 2));
        voting.syncing(vote, async {}).await;
        assert!(!voting.awaits_winner());
        for (sync, awaited) in [(500, 2_000), (60_000, 3_000)] {
            let syncing = voting.syncing(vote, sleep(Duration::from_millis(sync)));
            let watching = async {
                sleep(Duration::from_millis(awaited - 10)).await;
                assert!(voting.awaits_winner(), "{sync}");
                sleep(Duration::from_millis(20)).await;
                assert!(!voting.awaits_winner(), "{sync}");
            };
            tokio::join!(syncing, watching);
        }
    }
}
