//! What a node may do while its disk may be an old copy, and once it is known to be one.
//!
//! A copy has forgotten elections, so it would acknowledge the entries of a leader that has been replaced since. Invariant: a
//! disk that is known to be old neither votes nor takes anything from a leader.

use std::{
    collections::BTreeMap,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use futures_util::StreamExt as _;

use super::{Node, held};
use crate::{Stream, admission::REACH, group::Group, identity::NodeId};

/// How often a leader's message that waits looks whether it may go on.
const LOOK_EVERY: Duration = Duration::from_millis(5);
/// Leaders for which a time is kept; who is forgotten waits once more.
const LEADERS_MAX: usize = 64;

/// What the others have said of this disk.
#[derive(Debug, Default)]
pub(super) struct DiskAge {
    is_old: bool,
    /// By leader: from when on its entries are taken, though this node may not vote yet.
    taken_from: BTreeMap<u64, Duration>,
}

impl DiskAge {
    /// Whether entries of `leader` are taken; `None` while it has time to say what it knows of this disk. One that says nothing
    /// is not waited for beyond that: this node may need its entries to learn that it votes, or where it is.
    fn takes_entries(&mut self, leader: u64, now: Duration) -> Option<bool> {
        if self.is_old {
            return Some(false);
        }
        if self.taken_from.len() >= LEADERS_MAX && !self.taken_from.contains_key(&leader) {
            self.taken_from.pop_first();
        }
        (now >= *self.taken_from.entry(leader).or_insert(now + REACH)).then_some(true)
    }

    /// `voter` knows of no newer disk.
    pub(super) fn note_no_objection(&mut self, voter: NodeId) {
        self.taken_from.insert(voter.get(), Duration::ZERO);
    }
}

impl Node {
    /// Whether its disk is known to be an old copy.
    pub(super) fn is_old(&self) -> bool {
        !self.voting.load(Ordering::Acquire) && held(&self.disk_age).is_old
    }

    /// Lets this node vote and stand for election in the groups that are open, unless its disk is known to be an old copy.
    pub(super) fn give_vote(&self) {
        let age = held(&self.disk_age);
        if !age.is_old {
            self.voting.store(true, Ordering::Release);
            self.groups().iter().for_each(|group| group.may_elect());
        }
    }

    /// Lets this node stand for election in the `chosen` groups only, if it votes at all.
    pub(super) fn stand_in(&self, chosen: impl Fn(&Group) -> bool) {
        let _unchanged = held(&self.disk_age);
        for group in self.groups() {
            match self.voting.load(Ordering::Acquire) && chosen(&group) {
                true => group.may_elect(),
                false => group.may_not_elect(),
            }
        }
    }

    /// Its disk is an old copy; whether that is news. The identity is to be written then.
    pub(super) fn note_old(&self) -> bool {
        let mut age = held(&self.disk_age);
        let is_news = !std::mem::replace(&mut age.is_old, true);
        if is_news {
            metrics::counter!("halley_replica_old_disk_total").increment(1);
            self.voting.store(false, Ordering::Release);
            self.groups().iter().for_each(|group| group.may_not_elect());
        }
        is_news
    }

    /// Whether entries, heartbeats and snapshots of `leader` are taken. Waits at most [`REACH`].
    pub(super) async fn takes_entries(&self, leader: u64) -> bool {
        let clock = &self.env.clock;
        while !self.voting.load(Ordering::Acquire) {
            if let Some(takes) = held(&self.disk_age).takes_entries(leader, clock.monotonic()) {
                return takes;
            }
            clock.sleep(LOOK_EVERY).await;
        }
        true
    }

    /// What a leader sends, until the disk is found to be an old copy.
    pub(super) fn until_old(self: &Arc<Self>, up: Stream) -> Stream {
        let node = Arc::downgrade(self);
        let goes_on = move || node.upgrade().is_some_and(|node| !node.is_old());
        up.take_while(move |_| std::future::ready(goes_on()))
            .boxed()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_leader_has_its_own_time_to_object() {
        let mut age = DiskAge::default();
        assert_eq!(age.takes_entries(1, Duration::ZERO), None);
        assert_eq!(age.takes_entries(1, REACH), Some(true));
        assert_eq!(age.takes_entries(2, REACH), None);
        age.note_no_objection(NodeId::new(2).unwrap());
        assert_eq!(age.takes_entries(2, REACH), Some(true));
        for leader in 3..200 {
            assert_eq!(age.takes_entries(leader, REACH), None);
        }
        assert_eq!(age.taken_from.len(), LEADERS_MAX);
        age.is_old = true;
        assert_eq!(age.takes_entries(2, REACH), Some(false));
    }
}
