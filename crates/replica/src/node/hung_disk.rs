//! A disk on which a write of the log neither ends nor fails. Raft does not notice: a leader goes on with its followers' disks
//! until too much waits for its own, and a follower stands still.
//!
//! Invariant: the node steps back, and later ends, only while the others say that they can go on without it. Nothing here waits
//! for the disk.

use std::{
    collections::BTreeSet,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
};

use futures_util::future::join_all;

use super::Node;
use crate::{identity::NodeId, limits};

/// What the last look at the log found.
#[derive(Debug, Default)]
pub(super) struct HungDisk {
    /// How long one write has been waited for. Counted in looks, so that a process that was paused does not blame its disk.
    seconds: AtomicU64,
    /// The number of that write.
    write: AtomicU64,
    /// For how many more looks a slow write is remembered.
    slow_for: AtomicU64,
    others_go_on: AtomicBool,
}

impl HungDisk {
    /// A look has found the log's `awaited` write, and the look before it that of `before`.
    fn note(&self, before: Option<u64>, awaited: Option<u64>) {
        if let Some(write) = awaited.filter(|_| awaited == before) {
            self.write.store(write, Ordering::Release);
            self.seconds.fetch_add(1, Ordering::AcqRel);
        } else {
            self.seconds.store(0, Ordering::Release);
        }
        let slow_for = match self.seconds.load(Ordering::Acquire) >= limits::DISK_SLOW_SECONDS {
            true => limits::DISK_SLOW_REMEMBERED_SECONDS,
            false => self.slow_for.load(Ordering::Acquire).saturating_sub(1),
        };
        self.slow_for.store(slow_for, Ordering::Release);
    }

    /// Whether the last two looks found the write that is `awaited` now.
    fn stands_still(&self, awaited: Option<u64>) -> bool {
        self.seconds.load(Ordering::Acquire) > 0
            && awaited == Some(self.write.load(Ordering::Acquire))
    }

    /// Whether a write has lately taken about as long as a candidate waits for a vote, or longer.
    pub(super) fn was_slow(&self) -> bool {
        self.slow_for.load(Ordering::Acquire) > 0
    }

    /// Whether it may turn out to hang.
    pub(super) fn is_late(&self) -> bool {
        self.seconds.load(Ordering::Acquire) >= limits::DISK_LATE_SECONDS
    }

    /// That it hangs, for people; nothing where it does not.
    pub(super) fn told(&self) -> Option<String> {
        let seconds = self.seconds.load(Ordering::Acquire);
        (seconds >= limits::DISK_HANGS_SECONDS)
            .then(|| format!("the disk hangs: a write of the log has not ended for {seconds} s"))
    }

    /// Whether it hangs, and the other replicas can do without this one.
    pub(super) fn others_go_on(&self) -> bool {
        self.others_go_on.load(Ordering::Acquire)
    }
}

impl Node {
    /// Whether a write of the log has been waited for since the look before the last.
    pub(super) fn log_stands_still(&self) -> bool {
        self.hung_disk.stands_still(self.ground.wal.awaited_write())
    }

    /// Looks at the log's writes each second, for as long as it is polled.
    pub(super) async fn watch_writes(self: Arc<Self>) {
        let disk = &self.hung_disk;
        let (mut awaited, mut left_out) = (None, 0);
        loop {
            let before = std::mem::replace(&mut awaited, self.ground.wal.awaited_write());
            disk.note(before, awaited);
            let why = disk.told();
            self.tell_of_hung_disk(why.as_deref());
            let successors = match why {
                Some(_) => self.possible_successors().await,
                None => BTreeSet::new(),
            };
            let others_go_on = !successors.is_empty();
            left_out = if others_go_on { left_out + 1 } else { 0 };
            disk.others_go_on.store(others_go_on, Ordering::Release);
            if let Some(why) = why.filter(|_| others_go_on) {
                // Its subscribers get nothing here, and go to another node then.
                if left_out > limits::DISK_AWAITED_SECONDS {
                    return (self.ground.fatal)(why);
                }
                self.hand_over_to(&successors).await;
            }
            self.env.clock.next(limits::WRITES_LOOKED_AT_EVERY).await;
        }
    }

    fn tell_of_hung_disk(&self, why: Option<&str>) {
        metrics::gauge!("halley_replica_disk_hangs").set(u8::from(why.is_some()));
        match (why, self.noticed("hung disk")) {
            (Some(why), None) => tracing::warn!("{why}"),
            (None, Some(_)) => tracing::warn!("the disk hangs no more"),
            _ => {}
        }
        self.notice_quietly("hung disk", why.unwrap_or_default().to_owned());
    }

    /// Hands what it leads to one of `successors`. A group that waits for the disk may never answer, nor notice that it leads no more.
    pub(super) async fn hand_over_to(&self, successors: &BTreeSet<NodeId>) {
        let groups = self.groups();
        let handing = groups
            .iter()
            .filter_map(|group| Some(group.transfer(group.most_current(successors)?)));
        let handing = join_all(handing);
        tokio::select! {
            biased;
            _ = handing => {}
            () = self.env.clock.sleep(limits::ASK_MIN) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_log_stands_still_only_until_the_write_ends_that_two_looks_found() {
        let disk = HungDisk::default();
        disk.note(Some(6), Some(7));
        assert!(!disk.stands_still(Some(7)));
        disk.note(Some(7), Some(7));
        assert!(disk.stands_still(Some(7)));
        assert!(!disk.stands_still(Some(8)) && !disk.stands_still(None));
    }

    #[test]
    fn a_write_that_three_looks_found_is_remembered_as_slow_for_a_while() {
        let disk = HungDisk::default();
        for (before, awaited) in [(5, 6), (6, 6), (6, 7), (7, 7)] {
            disk.note(Some(before), Some(awaited));
            assert!(!disk.was_slow());
        }
        disk.note(Some(7), Some(7));
        for _ in 0..limits::DISK_SLOW_REMEMBERED_SECONDS {
            assert!(disk.was_slow());
            disk.note(None, None);
        }
        assert!(!disk.was_slow());
    }
}
