//! Linearizable reads at a group's leader (ReadIndex).

use openraft::{
    LinearizerOption, ReadPolicy,
    errors::{LinearizableReadError, RaftError},
};

use super::{Group, Unanswered};
use crate::{identity::NodeId, limits};

impl Group {
    /// Completes once this node has applied all that was committed when the call began, if it leads.
    pub(crate) async fn read_index(&self) -> Result<(), Unanswered> {
        // Answers come late on slow lines, and from an earlier release behind its syncs.
        let within = self.ground.timing.election_max.max(limits::ASK_MAX);
        let policy = LinearizerOption::from(ReadPolicy::ReadIndex).with_wait_timeout(within);
        match self.within(self.raft.ensure_linearizable(policy)).await {
            Ok(_) => Ok(()),
            Err(RaftError::APIError(LinearizableReadError::ForwardToLeader(forward))) => Err(
                Unanswered::Elsewhere(forward.leader_id.and_then(NodeId::new)),
            ),
            Err(_) => Err(Unanswered::Elsewhere(None)),
        }
    }
}
