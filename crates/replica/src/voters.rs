//! Who votes in a group, and who of them is a majority.
//!
//! Invariant: in the middle of a change, a majority is one of the voters before it and one of those after it, as in Raft.

use std::collections::BTreeSet;

use crate::{admission::LogMark, identity::NodeId, raft::StoredMembership};

/// The voters that one entry of a log names.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Voters {
    /// Where that entry stands.
    pub(crate) since: LogMark,
    /// One set, or two in the middle of a change.
    pub(crate) sets: Vec<BTreeSet<NodeId>>,
}

impl Voters {
    /// Those with which a group begins.
    pub(crate) fn founders(nodes: impl IntoIterator<Item = NodeId>) -> Self {
        Self {
            since: LogMark::default(),
            sets: vec![nodes.into_iter().collect()],
        }
    }

    /// All of them; who is in both sets comes twice.
    pub(crate) fn iter(&self) -> impl Iterator<Item = NodeId> {
        self.sets.iter().flatten().copied()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.iter().next().is_none()
    }

    /// Whether a majority of them `agrees`.
    pub(crate) fn has_majority(&self, agrees: impl Fn(&NodeId) -> bool) -> bool {
        let has_one =
            |set: &BTreeSet<NodeId>| 2 * set.iter().filter(|node| agrees(node)).count() > set.len();
        !self.is_empty() && self.sets.iter().all(has_one)
    }
}

fn nodes<'a>(ids: impl IntoIterator<Item = &'a u64>) -> BTreeSet<NodeId> {
    ids.into_iter().copied().filter_map(NodeId::new).collect()
}

impl From<&StoredMembership> for Voters {
    fn from(stored: &StoredMembership) -> Self {
        let since = stored.log_id().map(|place| LogMark {
            term: place.leader_id.term,
            index: place.index,
        });
        let sets = stored.membership().get_joint_config();
        Self {
            since: since.unwrap_or_default(),
            sets: sets.iter().map(nodes).collect(),
        }
    }
}

/// [`Voters`] between nodes.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct VotersForm {
    #[prost(uint64, tag = "1")]
    term: u64,
    #[prost(uint64, tag = "2")]
    index: u64,
    #[prost(message, repeated, tag = "3")]
    sets: Vec<SetForm>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct SetForm {
    #[prost(fixed64, repeated, tag = "1")]
    nodes: Vec<u64>,
}

impl From<&Voters> for VotersForm {
    fn from(voters: &Voters) -> Self {
        let sets = voters.sets.iter().map(|set| SetForm {
            nodes: set.iter().map(|node| node.get()).collect(),
        });
        Self {
            term: voters.since.term,
            index: voters.since.index,
            sets: sets.collect(),
        }
    }
}

impl From<VotersForm> for Voters {
    fn from(VotersForm { term, index, sets }: VotersForm) -> Self {
        Self {
            since: LogMark { term, index },
            sets: sets.iter().map(|set| nodes(&set.nodes)).collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_needs_a_majority_of_each_set() {
        let voters = Voters {
            since: LogMark { term: 2, index: 9 },
            sets: vec![nodes(&[1, 2, 3]), nodes(&[1, 2, 4])],
        };
        let suffice = |ids: &[u64]| voters.has_majority(|node| ids.contains(&node.get()));
        assert!(suffice(&[1, 2]) && suffice(&[1, 3, 4]));
        assert!(!suffice(&[1, 3]) && !suffice(&[1, 4]) && !suffice(&[3, 4]));
        assert!(!Voters::default().has_majority(|_| true));
        assert_eq!(Voters::from(VotersForm::from(&voters)), voters);
    }
}
