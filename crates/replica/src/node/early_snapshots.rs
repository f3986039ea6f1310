//! Snapshots before they are due. Only behind a snapshot can a log be cut, so a log that has used up the room for one stays for good.
//!
//! Invariant: none is begun unless it fits, with those that must follow it, and they are expected to free more than they take.

use std::{cmp::Reverse, sync::Arc};

use halley_store::GroupId;

use super::{Node, held};
use crate::{
    group::Group,
    limits,
    room::{Fill, Seen},
    shard::Shard,
};

/// The bytes of a shard's newest snapshot, and about those of its next.
#[derive(Clone, Copy, Debug)]
struct Sizes {
    newest: u64,
    next: u64,
}

impl Sizes {
    /// What the next one takes for good, once it has replaced the newest.
    const fn growth(self) -> u64 {
        self.next.saturating_sub(self.newest)
    }

    /// What the next one must free to be worth writing early.
    fn cost(self) -> u64 {
        self.growth()
            .max(self.next / limits::EARLY_SNAPSHOT_COST_MAX)
    }
}

/// Free bytes with which these shards can write their next snapshots, one after the other.
fn needed(shards: &[Sizes]) -> u64 {
    let for_a_while = shards.iter().map(|it| it.next - it.growth()).max();
    // A leader may tell any size.
    let growths = shards.iter().map(|it| it.growth());
    growths.fold(for_a_while.unwrap_or(0), u64::saturating_add)
}

/// The bytes of a disk that snapshots may take, and of those that are under way.
#[derive(Clone, Copy, Debug)]
pub(super) struct SnapshotSpace {
    /// As it was before they began, since they are counted whole. What they book may be a generous estimate.
    pub(super) free: u64,
    /// What they must leave of that, or the disk is short of room.
    pub(super) margin: u64,
    /// The node's own.
    pub(super) writing: u64,
    /// Those from leaders.
    pub(super) arriving: u64,
}

/// A shard's log.
#[derive(Clone, Copy, Debug)]
struct Log {
    snapshots: Sizes,
    /// Bytes of the old files that it keeps, and about those that it would keep behind its next snapshot.
    keeps: u64,
    would_keep: u64,
}

/// Whether the snapshots of the first few `logs`, which are sorted by what they keep, free more than a `segment` beyond what they take.
/// All groups share the files, so one goes only when no log keeps it. `fits` tells of a snapshot's bytes, behind others' growth.
fn frees_files(logs: &[Log], segment: u64, fits: impl Fn(u64, u64) -> bool) -> bool {
    let (mut growth, mut cost, mut left) = (0, 0, 0);
    for (place, log) in logs.iter().enumerate() {
        let sizes = log.snapshots;
        if !fits(sizes.next, growth) {
            return false;
        }
        growth += sizes.growth();
        cost += sizes.cost();
        left = log.would_keep.max(left);
        let others = logs.get(place + 1).map_or(0, |other| other.keeps);
        if logs[0].keeps > left.max(others) + cost + segment {
            return true;
        }
    }
    false
}

impl Node {
    fn snapshot_sizes(&self, shard: &Shard) -> Sizes {
        let newest = self.ground.snapshots.newest(shard.group.id());
        Sizes {
            newest: newest.map_or(0, |newest| newest.length),
            next: shard.source.with(|feed| feed.shard().stored_bytes()),
        }
    }

    pub(super) fn snapshot_space(&self, seen: Seen) -> SnapshotSpace {
        let for_log = limits::EARLY_SNAPSHOT_SEGMENTS * self.config.keeping.segment_bytes;
        let mut space = SnapshotSpace {
            free: seen.free,
            margin: seen.full_bytes + for_log.max(seen.full_bytes / 2),
            writing: 0,
            arriving: 0,
        };
        for room in self.shards().iter().map(|it| &it.group.snapshot_room) {
            space.free = space.free.saturating_add(room.written() + room.received());
            space.writing += room.writing();
            // A leader may tell any size.
            space.arriving = space.arriving.saturating_add(room.arriving());
        }
        space
    }

    /// Whether the shards' next snapshots, their own or their leaders', would fill the disk, or one that is due has found no room.
    /// It `was` so at the last look.
    pub(super) fn is_short_of_room(&self, was: bool) -> bool {
        let seen = *held(&self.disk_seen);
        let space = self.snapshot_space(seen);
        let (mut sizes, mut waits, mut under_way) = (Vec::new(), false, false);
        for shard in self.shards() {
            let (own, room) = (self.snapshot_sizes(shard), &shard.group.snapshot_room);
            under_way |= room.is_in_use();
            // Once none is due, no other try says that there is room again.
            let is_due = || {
                shard
                    .group
                    .snapshot_overdue(self.snapshot_due(shard.group.id()))
                    > 0
            };
            waits |= room.is_awaited() && is_due();
            let next = own.next.max(self.bytes_of_leaders_snapshot(&shard.group));
            sizes.push(Sizes { next, ..own });
        }
        // Those that have begun do not wait for each other.
        let at_once = space.writing.saturating_add(space.arriving);
        let needed = space.margin.saturating_add(needed(&sizes).max(at_once));
        let free = space.free;
        let is_short = waits || free < needed || (was && under_way);
        // A full disk has its own notice.
        let notice = (is_short && seen.scarce.is_none()).then(|| {
            let figures = match free < needed {
                true => format!("{free} bytes are free, and about {needed} are needed; "),
                false => String::new(),
            };
            format!("the disk is short of room: {figures}snapshots come early, and older ones are not kept")
        });
        self.notice_of_change("room", notice.unwrap_or_default());
        is_short
    }

    /// The logs that snapshots are to shorten, first that which keeps most files. A short one is rather copied forward, unless a snapshot
    /// `fits` that frees most of it and costs less.
    fn logs_to_shorten(&self, fits: impl Fn(u64, u64) -> bool) -> (Vec<&Arc<Group>>, Vec<Log>) {
        let logs = self.shards().iter().filter_map(|shard| {
            let state = self.ground.wal.state(shard.group.id());
            let snapshots = self.snapshot_sizes(shard);
            let freed = shard.group.bytes_freed_by_a_snapshot();
            let is_better =
                freed > snapshots.cost().max(state.bytes / 2) && fits(snapshots.next, 0);
            (state.bytes > limits::COPY_FORWARD_BYTES_MAX || is_better).then(|| {
                let keeps = state.segments * self.config.keeping.segment_bytes;
                let part_left = state.bytes.saturating_sub(freed) as f64 / state.bytes as f64;
                let log = Log {
                    snapshots,
                    keeps,
                    would_keep: (keeps as f64 * part_left) as u64,
                };
                (&shard.group, log)
            })
        });
        let mut logs: Vec<_> = logs.collect();
        logs.sort_by_key(|(_, log)| Reverse(log.keeps));
        logs.into_iter().unzip()
    }

    /// The shard whose snapshot leads to more room if it is begun before it is due. None beside one that is under way, or `due` and
    /// may find room.
    pub(super) fn early_snapshot(&self, due: &[GroupId]) -> Option<&Arc<Group>> {
        let seen = *held(&self.disk_seen);
        let is_busy = |shard: &Arc<Shard>| {
            let room = &shard.group.snapshot_room;
            room.is_in_use() || (due.contains(&shard.group.id()) && !room.is_awaited())
        };
        if !seen.takes_new_files()
            || self.ground.bookings.bytes() > 0
            || self.shards().iter().any(is_busy)
        {
            return None;
        }
        let segment = self.config.keeping.segment_bytes;
        let for_leaders_entries = if seen.fill == Fill::Brim { 0 } else { segment };
        let fits = |bytes: u64, others: u64| {
            let needed = others + bytes + bytes.min(segment) + for_leaders_entries;
            self.log_may_take(0, needed)
        };
        let (groups, logs) = self.logs_to_shorten(fits);
        frees_files(&logs, segment, fits).then(|| groups[0])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SEGMENT: u64 = 16;

    const fn log(newest: u64, next: u64, keeps: u64, would_keep: u64) -> Log {
        Log {
            snapshots: Sizes { newest, next },
            keeps,
            would_keep,
        }
    }

    fn frees(logs: &[Log], free: u64) -> bool {
        frees_files(logs, SEGMENT, |bytes, others| bytes + others <= free)
    }

    #[test]
    fn snapshots_need_what_they_grow_and_room_for_the_largest_that_is_replaced() {
        let sizes = |all: &[(u64, u64)]| {
            let all = all.iter().map(|&(newest, next)| Sizes { newest, next });
            needed(&all.collect::<Vec<_>>())
        };
        assert_eq!(sizes(&[]), 0);
        assert_eq!(sizes(&[(100, 100), (70, 70)]), 100);
        assert_eq!(sizes(&[(0, 100), (0, 70)]), 170);
        assert_eq!(sizes(&[(100, 110), (70, 90)]), 130);
        assert_eq!(sizes(&[(500, 10)]), 10);
        assert_eq!(sizes(&[(5, u64::MAX), (0, 70)]), u64::MAX);
    }

    #[test]
    fn a_quiet_shard_is_written_for_the_files_that_it_keeps_of_a_busy_one() {
        assert!(frees(&[log(10, 10, 640, 0), log(400, 400, 320, 0)], 50));
    }

    #[test]
    fn none_is_begun_where_one_that_must_follow_does_not_fit() {
        let logs = [log(0, 100, 640, 0), log(0, 100, 640, 0)];
        assert!(frees(&logs, 200));
        assert!(!frees(&logs, 199));
    }

    #[test]
    fn none_is_begun_that_frees_too_little() {
        // It takes what it frees; its log stays; it writes more than eight bytes for one.
        for logs in [
            log(0, 624, 640, 0),
            log(9, 9, 640, 624),
            log(4_992, 4_992, 640, 0),
        ] {
            assert!(!frees(&[logs], u64::MAX), "{logs:?}");
        }
        assert!(frees(&[log(4_984, 4_984, 640, 0)], u64::MAX));
        assert!(!frees(&[], u64::MAX));
    }
}
