//! A replica whose disk or line works, but takes less than is published. As a leader it holds all publishers back, and as a
//! follower its readers get events ever later.
//!
//! Invariant: it hands over and turns unready only while the others say that they can go on without it.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering},
    },
};

use super::{Node, held};
use crate::limits;

/// What the last look at the shards found.
#[derive(Debug, Default)]
pub(super) struct TooSlow {
    is_so: AtomicBool,
    behind: Mutex<Option<String>>,
    others_go_on: AtomicBool,
}

impl TooSlow {
    /// Whether this node is behind, or its disk holds entries back.
    pub(super) fn is_so(&self) -> bool {
        self.is_so.load(Ordering::Acquire)
    }

    /// In which shards its readers get events late, for people; nothing where they do not.
    pub(super) fn behind(&self) -> Option<String> {
        held(&self.behind).clone()
    }

    /// Whether the other replicas can do without this one, if it is too slow.
    pub(super) fn others_go_on(&self) -> bool {
        self.others_go_on.load(Ordering::Acquire)
    }
}

/// How one shard keeps up. Counted in looks, so that a process that was paused has the time to catch up.
#[derive(Debug, Default)]
struct KeepingUp {
    /// Up to which entry it was committed at the last looks, oldest first.
    committed: [u64; limits::BEHIND_LOOKS],
    /// From when it lacks the oldest of these until it has the newest.
    is_behind: bool,
    /// Whether the disk had held entries back at the last looks, oldest first.
    waited: [bool; limits::BEHIND_LOOKS],
    /// From when it had at two in a row until it had at none.
    is_disk_slow: bool,
}

impl KeepingUp {
    /// Notes up to which entry this node has what is committed, and up to which it is committed.
    fn note(&mut self, here: u64, anywhere: u64) {
        let [oldest, .., newest] = self.committed;
        self.is_behind = here < if self.is_behind { newest } else { oldest };
        self.committed[0] = anywhere;
        self.committed.rotate_left(1);
    }

    /// Notes whether the disk has held entries back since the last look.
    fn note_disk(&mut self, has_waited: bool) {
        self.waited[0] = has_waited;
        self.waited.rotate_left(1);
        self.is_disk_slow &= self.waited.contains(&true);
        self.is_disk_slow |= self.waited.ends_with(&[true, true]);
    }
}

impl Node {
    /// Looks at the shards each second, for as long as it is polled.
    pub(super) async fn watch_keeping_up(self: Arc<Self>) {
        let mut shards = BTreeMap::<_, KeepingUp>::new();
        loop {
            let mut late = Vec::new();
            // A node that has just started is expected to be behind.
            for shard in self.shards().iter().filter(|shard| shard.gate().is_open()) {
                let (seen, told) = (shards.entry(shard.id).or_default(), shard.group.told());
                seen.note(told.committed, told.committed_anywhere);
                seen.note_disk(shard.group.has_waited_for_disk());
                late.extend(seen.is_behind.then(|| shard.group.name()));
            }
            let behind = (!late.is_empty()).then(|| {
                format!(
                    "it is several seconds behind the others in {}",
                    late.join(", ")
                )
            });
            let is_disk = shards.values().any(|seen| seen.is_disk_slow);
            let disk = is_disk.then_some("its disk takes less than is published");
            let causes: Vec<_> = disk.into_iter().chain(behind.as_deref()).collect();
            self.note_too_slow(&causes);
            *held(&self.too_slow.behind) = behind;
            let successors = match self.too_slow.is_so() {
                true => self.possible_successors().await,
                false => BTreeSet::new(),
            };
            let others_go_on = !successors.is_empty();
            (self.too_slow.others_go_on).store(others_go_on, Ordering::Release);
            if others_go_on {
                self.hand_over_to(&successors).await;
            }
            self.env
                .clock
                .next(limits::KEEPING_UP_LOOKED_AT_EVERY)
                .await;
        }
    }

    fn note_too_slow(&self, causes: &[&str]) {
        let is_so = !causes.is_empty();
        metrics::gauge!("halley_replica_too_slow").set(u8::from(is_so));
        let why = is_so.then(|| format!("this node is too slow: {}", causes.join(", and ")));
        match (&why, self.too_slow.is_so.swap(is_so, Ordering::AcqRel)) {
            (Some(why), false) => tracing::warn!("{why}"),
            (None, true) => tracing::warn!("this node keeps up again"),
            _ => {}
        }
        self.notice_quietly("too slow", why.unwrap_or_default());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether a node is behind at each look, where an entry is committed a look and it lacks so many.
    fn judged(lacks: impl IntoIterator<Item = u64>) -> Vec<bool> {
        let mut seen = KeepingUp::default();
        let look = |(anywhere, lacks)| {
            seen.note(anywhere - lacks, anywhere);
            seen.is_behind
        };
        (100..).zip(lacks).map(look).collect()
    }

    #[test]
    fn it_is_behind_after_five_looks_and_until_it_is_within_one() {
        assert!(!judged([5; 30]).contains(&true));
        let looks = judged([[6; 10], [2; 10], [1; 10]].concat());
        assert_eq!(looks[..5], [false; 5]);
        assert_eq!(looks[5..20], [true; 15]);
        assert_eq!(looks[20..], [false; 10]);
    }

    #[test]
    fn a_disk_is_slow_after_two_looks_in_a_row_and_until_five_without() {
        let mut seen = KeepingUp::default();
        let looks = [1, 0, 1, 1, 0, 0, 1, 0, 0, 0, 0, 0].map(|has_waited| {
            seen.note_disk(has_waited == 1);
            u8::from(seen.is_disk_slow)
        });
        assert_eq!(looks, [0, 0, 0, 1, 1, 1, 1, 1, 1, 1, 1, 0]);
    }
}
