//! Takes a command for the cluster's own state to whoever leads it.

use std::time::Duration;

use halley_log::AdminError;

use super::{Node, begin::META, hints::Hints};
use crate::{
    PeerError,
    identity::NodeId,
    limits,
    meta::{MetaCommand, MetaReply},
    question::{Ask, Say},
};

impl Node {
    /// Has a command of the cluster's own state decided, wherever its leader is.
    ///
    /// # Errors
    /// No answer came in time. It is `UnknownOutcome` where a leader may have stored it: the next one may then decide it.
    pub(crate) async fn propose_meta(
        &self,
        command: &MetaCommand,
        deadline: Duration,
    ) -> Result<MetaReply, AdminError> {
        self.propose_meta_within(command, deadline, limits::ASK_MAX)
            .await
    }

    /// The same, where one node may take `patience` to answer.
    pub(super) async fn propose_meta_within(
        &self,
        command: &MetaCommand,
        deadline: Duration,
        patience: Duration,
    ) -> Result<MetaReply, AdminError> {
        let ends = self.env.clock.monotonic() + deadline;
        let mut hints = Hints::default();
        let (mut turn, mut may_be_stored) = (0, false);
        loop {
            let left = ends.saturating_sub(self.env.clock.monotonic());
            if left.is_zero() {
                return Err(match may_be_stored {
                    true => AdminError::UnknownOutcome,
                    false => AdminError::NoLeader,
                });
            }
            let known = self.meta().and_then(|meta| {
                // One that led when it was replaced hears of no other leader, and takes itself for it for ever.
                let is_out = self.is_replaced() && *meta.group.known_voters() != [self.me()];
                let leads_nobody = is_out || self.reach.is_alone(META);
                // Nor does an old copy hear of one, or a replaced node whose last leader is gone.
                let is_stale = self.is_old() || self.reach.sight(META).leaderless_since.is_some();
                let leader = meta.group.leader().filter(|_| !is_stale);
                leader.filter(|leader| !leads_nobody || *leader != self.me())
            });
            let leader = hints.take().or(known).or_else(|| self.somebody(&mut turn));
            let patience = left.min(patience);
            let said = match leader {
                Some(leader) if leader == self.me() => {
                    // Nothing is decided where the others have another leader by now.
                    self.within(patience, self.propose_meta_here(command.encode()))
                        .await
                        .ok_or_else(|| PeerError::NoAnswer("it is not decided".into()))
                }
                Some(leader) => {
                    let ask = Ask::Meta(command.encode());
                    self.asker.ask(leader, META.0, ask, patience).await
                }
                None => Err(PeerError::Unreachable("nobody answers".into())),
            };
            match said {
                Ok(Say::Meta(bytes)) => {
                    return MetaReply::decode(&bytes).map_err(|_| AdminError::UnknownOutcome);
                }
                Ok(Say::Elsewhere(other)) => {
                    // For a node that was replaced, the one asked has tried that leader itself.
                    may_be_stored |= other != 0 && self.is_replaced();
                    hints.hear(NodeId::new(other));
                }
                Err(PeerError::Unreachable(_)) => {}
                Ok(_) | Err(PeerError::NoAnswer(_)) => may_be_stored = true,
            }
            if hints.pause() {
                let left = ends.saturating_sub(self.env.clock.monotonic());
                self.env.clock.sleep(limits::ASK_AGAIN.min(left)).await;
            }
        }
    }

    /// Nodes that answer, in turn.
    fn somebody(&self, turn: &mut usize) -> Option<NodeId> {
        let others: Vec<_> = self
            .answering_nodes()
            .into_iter()
            .filter(|node| *node != self.me())
            .collect();
        *turn += 1;
        others.get(*turn % others.len().max(1)).copied()
    }
}

/// What an operator is told of a `reply`.
pub(super) fn decided(reply: MetaReply) -> Result<(), AdminError> {
    match reply {
        MetaReply::Done => Ok(()),
        MetaReply::Refused(refusal) => Err(AdminError::Refused(refusal.to_string())),
    }
}
