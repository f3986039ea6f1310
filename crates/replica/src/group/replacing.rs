//! An election that does not wait until the leader would be missed.

use std::{sync::atomic::Ordering, time::Duration};

use openraft::raft::TransferLeaderRequest;

use super::Group;
use crate::{
    identity::NodeId,
    limits,
    question::Say,
    raft::{Types, Vote, message::VoteRequestForm},
};

impl Group {
    /// Has another node lead than `gone`, whose process has ended: this one, where it `may` take leaderships over, or the next.
    pub(crate) async fn replace(&self, gone: NodeId, may: impl Fn() -> bool) {
        let clock = self.clock().as_ref();
        let began = clock.monotonic();
        let Some(last) = self.vote().await else {
            return;
        };
        if !last.committed || last.leader_id.node_id != gone.get() {
            return;
        }
        // Raft frees the vote for whoever the leadership is handed to. That is somebody else here: nobody stands by this.
        let freeing = TransferLeaderRequest::new(last, gone.get(), None);
        let _ended = self.within(self.raft.handle_transfer_leader(freeing)).await;
        self.refused_candidate.wait(self.turn(gone), clock).await;
        let ends = clock.monotonic() + limits::STAND_FOR;
        while clock.monotonic() < ends {
            // Also of a leader that is back.
            let is_heard = self.leadership.heard().appended_at > began;
            if is_heard || self.vote().await != Some(last) {
                return;
            }
            if may() {
                // Whoever has not seen it yet refuses, and nothing has happened.
                self.stand().await;
            }
            self.refused_candidate
                .wait(limits::STAND_EVERY, clock)
                .await;
        }
    }

    /// Stands for election where this node has never heard of one.
    pub(crate) async fn stand_if_new(&self) {
        if self.vote().await.is_some_and(|it| it.leader_id.term == 0) {
            self.stand().await;
        }
    }

    /// Stands for election now, if this node may, and a majority would vote for it.
    async fn stand(&self) {
        if self.stands.load(Ordering::Acquire) {
            let raft = self.raft.clone();
            let standing = async move { raft.trigger().elect(true).await };
            let _ended = self.within(standing).await;
        }
    }

    /// Answers a leader that hands over, to this node or another.
    pub(super) async fn answer_transfer(&self, request: TransferLeaderRequest<Types>) -> Say {
        if *request.to_node_id() != self.ground.me.get() {
            let (vote, sync) = (*request.from_leader(), self.unwritten.last_wait());
            self.voting.note_other_successor(vote, sync);
        }
        match self.within(self.raft.handle_transfer_leader(request)).await {
            Ok(taken) => Say::Transferred(taken.is_ok()),
            Err(error) => Say::Refused(error.to_string()),
        }
    }

    /// Answers a candidate.
    pub(super) async fn answer_vote(&self, form: VoteRequestForm) -> Say {
        let own = match form.transfer {
            true => self.vote().await,
            false => None,
        };
        match self.within(self.raft.vote(form.for_voter(own))).await {
            Ok(voted) => Say::Voted(voted.into()),
            Err(error) => Say::Refused(error.to_string()),
        }
    }

    /// Answers whether this node would vote for a candidate.
    pub(super) async fn answer_pre_vote(&self, form: VoteRequestForm) -> Say {
        match self.within(self.raft.pre_vote(form.for_voter(None))).await {
            Ok(voted) => {
                if !voted.vote_granted {
                    let voters = self.known_voters().len();
                    self.refused_candidate.note(voters, self.clock().as_ref());
                }
                Say::Voted(voted.into())
            }
            Err(error) => Say::Refused(error.to_string()),
        }
    }

    /// The vote as Raft's core has it; what it tells everybody follows a little later.
    async fn vote(&self) -> Option<Vote> {
        let read = self.raft.with_raft_state(|state| *state.vote_ref());
        self.within(read).await.ok()
    }

    /// How long this node leaves it to others: one stands after the other, and each group has its own order.
    fn turn(&self, gone: NodeId) -> Duration {
        let mut others = self.known_voters().to_vec();
        others.retain(|voter| *voter != gone);
        others.sort_unstable();
        let own = others.iter().position(|voter| *voter == self.ground.me);
        let place = (own.unwrap_or_default() + usize::from(self.id.0)) % others.len().max(1);
        limits::STAND_AFTER * u32::try_from(place).unwrap_or(u32::MAX)
    }
}
