//! The members of the groups that a node leads follow the node table, step by step.
//!
//! Invariant: a node gets a vote only once it has what its leader had when that began to wait for it, and has answered since.
//! A node table that is behind a group does not change its voters.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use halley_store::GroupId;

use super::Node;
use crate::{
    group::{Group, Standing},
    identity::NodeId,
    limits,
    meta::Meta,
};

/// The groups that wait for new voters.
pub(super) type Waits = BTreeMap<GroupId, Wait>;

/// Whom a leader waits for.
#[derive(Debug)]
pub(super) struct Wait {
    incoming: BTreeSet<NodeId>,
    since: Duration,
    /// The leader's last entry then.
    newest: u64,
}

impl Wait {
    fn begin(group: &Group, incoming: BTreeSet<NodeId>) -> Self {
        Self {
            incoming,
            since: group.clock().monotonic(),
            newest: group.told().newest,
        }
    }

    /// With another voter down, every entry needs the new one: so it must be there, and not far behind.
    fn is_over(&self, group: &Group) -> bool {
        let Some(progress) = group.progress() else {
            return false;
        };
        let waited = group.clock().monotonic().saturating_sub(self.since);
        let recent = progress.newest.saturating_sub(limits::KEEP_ENTRIES);
        self.incoming.iter().all(|node| {
            let known = progress.nodes.iter().find(|known| known.node == node.get());
            known.is_some_and(|known| {
                known.index >= self.newest.clamp(recent, progress.newest)
                    && u128::from(known.silent_ms) < waited.min(group.patience()).as_millis()
            })
        })
    }
}

/// What brings a group nearer to the node table.
enum Step {
    AddLearner(NodeId),
    ChangeVoters(BTreeSet<NodeId>),
    RemoveLearners(BTreeSet<NodeId>),
}

impl Node {
    /// Takes one step in each group that this node leads.
    pub(super) async fn keep_members(&self, waits: &mut Waits) {
        let Some(meta) = self.meta() else { return };
        let mut before = std::mem::take(waits);
        let groups = self.groups();
        // An only voter gives up no group before its successor has all: until then it can go on without that one.
        let is_alone = |group: &Arc<Group>| *group.known_voters() == [self.me()];
        let is_copied =
            |group: &Arc<Group>| before.get(&group.id()).is_some_and(|it| it.is_over(group));
        let keeps_all = groups.iter().all(is_alone) && !groups.iter().all(is_copied);
        for group in groups.iter().filter(|group| group.leads()) {
            let standing = group.standing();
            let moved = match meta.machine.with(|table| next_step(table, &standing)) {
                None => continue,
                Some(Step::AddLearner(node)) => self.soon(group.add_learner(node)).await,
                Some(Step::RemoveLearners(nodes)) => self.soon(group.remove_learners(nodes)).await,
                Some(Step::ChangeVoters(voters)) => {
                    let incoming = &voters - &standing.voters;
                    let wait = before.remove(&group.id());
                    let wait = wait.filter(|wait| wait.incoming == incoming);
                    let wait = wait.unwrap_or_else(|| Wait::begin(group, incoming));
                    if keeps_all || !wait.is_over(group) {
                        waits.insert(group.id(), wait);
                        continue;
                    }
                    self.soon(group.change_voters(&voters)).await
                }
            };
            if let Err(error) = moved.unwrap_or_else(|| Err("no majority answers".into())) {
                tracing::debug!(group = group.name(), %error, "members are not moved yet");
            }
        }
    }
}

fn next_step(table: &Meta, standing: &Standing) -> Option<Step> {
    // A joint membership that is committed may be all that a leader before this one came to do: it is gone on from.
    // Planted: see docs/internals/planted-bugs.md.
    if standing.uncommitted || (standing.joint && cfg!(halley_bug = "joint_forgotten")) {
        return None;
    }
    let (voters, learners, present) = (table.voters(), table.learners(), standing.members());
    // A node is unknown, then a learner, then a voter: an earlier leader of this group had a newer table.
    let is_behind = present.iter().any(|node| table.node(*node).is_none())
        || !standing.voters.is_disjoint(&learners);
    if is_behind {
        return None;
    }
    if let Some(missing) = voters.union(&learners).find(|node| !present.contains(node)) {
        return Some(Step::AddLearner(*missing));
    }
    if standing.voters != voters {
        return Some(Step::ChangeVoters(voters));
    }
    let leaving = &standing.learners - &learners;
    (!leaving.is_empty()).then_some(Step::RemoveLearners(leaving))
}
