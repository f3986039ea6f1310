//! When each follower's last answer arrived, however late. Raft counts an answer from when its request was sent, and a late
//! heartbeat's not at all, so it cannot tell followers behind full lines from followers that are gone.
//!
//! Invariant: this says whether to go on waiting, never whether this node still leads.

use std::{
    sync::{Mutex, MutexGuard},
    time::Duration,
};

use crate::{identity::NodeId, recent::Recent};

/// Of one group, on the monotonic clock.
#[derive(Debug, Default)]
pub(crate) struct Answered(Mutex<Recent<NodeId, Duration>>);

impl Answered {
    fn times(&self) -> MutexGuard<'_, Recent<NodeId, Duration>> {
        self.0.lock().expect("nobody panics holding them")
    }

    pub(super) fn note(&self, follower: NodeId, now: Duration) {
        self.times().insert(follower, now);
    }

    /// The latest time since which so many of `voters` have answered that they are a majority with their leader.
    pub(crate) fn by_majority(&self, voters: &[NodeId]) -> Option<Duration> {
        let times = self.times();
        let mut times: Vec<_> = voters.iter().filter_map(|voter| times.get(voter)).collect();
        times.sort_unstable();
        let place = times.len().checked_sub(voters.len() / 2)?;
        times.get(place).copied().copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_majority_of_voters_counts() {
        let nodes = [1, 2, 3, 4, 5, 6].map(|id| NodeId::new(id).expect("a node"));
        let (answered, at) = (Answered::default(), Duration::from_secs);
        answered.note(nodes[5], at(9));
        answered.note(nodes[1], at(8));
        assert_eq!(answered.by_majority(&nodes[..3]), Some(at(8)));
        assert_eq!(answered.by_majority(&nodes[..4]), None);
        answered.note(nodes[2], at(3));
        answered.note(nodes[3], at(5));
        assert_eq!(answered.by_majority(&nodes[..5]), Some(at(5)));
    }
}
