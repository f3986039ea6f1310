//! Linearizable reads at a group's leader (ReadIndex).

use openraft::{
    LinearizerOption, ReadPolicy,
    errors::{LinearizableReadError, RaftError},
};

use super::{Group, Unanswered};
use crate::{identity::NodeId, limits, raft::confirmed::ReadMark};

impl Group {
    /// Completes once this node has applied all that was committed when the call began, if it leads.
    pub(crate) async fn read_index(&self) -> Result<(), Unanswered> {
        // Followers answer behind their syncs.
        let within = self.ground.timing.election_max.max(limits::ASK_MAX);
        let ends = self.clock().monotonic() + within;
        let count = self.confirmed.begin_read();
        let policy = LinearizerOption::from(ReadPolicy::ReadIndex).with_wait_timeout(within);
        let term = match self.within(self.raft.ensure_linearizable(policy)).await {
            Ok(read) => read.committed_leader_id().term,
            Err(RaftError::APIError(LinearizableReadError::ForwardToLeader(forward))) => {
                return Err(Unanswered::Elsewhere(
                    forward.leader_id.and_then(NodeId::new),
                ));
            }
            Err(_) => return Err(Unanswered::Elsewhere(None)),
        };
        // Planted: see docs/internals/planted-bugs.md.
        if cfg!(halley_bug = "old_answer_confirms_read") {
            return Ok(());
        }
        // Raft may have counted an answer that is too old.
        let (reads, me) = (ReadMark { term, count }, self.ground.me);
        let left = ends.saturating_sub(self.clock().monotonic());
        tokio::select! {
            biased;
            () = self.confirmed.by_majority(reads, me, || self.told_voters()) => Ok(()),
            leader = self.leader_changed(Some(me)) => Err(Unanswered::Elsewhere(leader)),
            () = self.clock().sleep(left) => Err(Unanswered::Elsewhere(None)),
        }
    }
}
