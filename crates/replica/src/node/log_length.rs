//! How many files of the log a group may keep before it is purged or snapshotted for their sake.
//!
//! All groups share the files. Among four equally busy shards, each has a quarter of them: held to the length of one shard's log, each would
//! write its whole state for a quarter as many bytes of events.
//!
//! Invariant: the log is longer than the rule for a disk's size says only where room and inodes are known to be there.

use std::sync::atomic::Ordering;

use super::{Node, held};
use crate::{group::Group, limits};

/// Snapshots of one group that can be there at once: two are kept while the next is written.
const SNAPSHOTS_OF_A_GROUP: u64 = 3;

impl Node {
    /// Segments of a log that has a snapshot every `interval` bytes. Twice, since it reaches back over two snapshots.
    pub(super) fn segments_for(&self, interval: u64) -> u64 {
        2 * (limits::PINNED_SEGMENTS_MAX + interval / self.config.keeping.segment_bytes.max(1))
    }

    /// Segments in which every shard can wait for its snapshots to be due, as far as there are inodes for them; 0 unless the disk has
    /// room to spare. Once that ends, all snapshots that shorten the log again must still fit.
    pub(super) fn segments_of_all_shards(&self) -> u64 {
        if !self.allows_longer_log.load(Ordering::Relaxed) {
            return 0;
        }
        let shards = self.shards().iter();
        let states = shards.map(|it| it.source.with(|feed| feed.shard().estimated_bytes()));
        let states: u64 = states.sum();
        let seen = *held(&self.disk_seen);
        let space = self.snapshot_space(seen);
        let needed = space.margin + SNAPSHOTS_OF_A_GROUP * states;
        if !seen.has_no_quota || space.free.saturating_sub(space.arriving) < needed {
            return 0;
        }
        let snapshots = SNAPSHOTS_OF_A_GROUP * self.groups().len() as u64;
        let files = seen.spare_inodes().saturating_sub(snapshots);
        // The log goes on growing while they are written.
        self.segments_for(states).min(files / 3 * 2)
    }

    /// Whether a group keeps a quarter more than the segments `of_all_shards`, where those are its bound: inodes may run out.
    pub(super) fn outgrows_longer_log(&self, group: &Group, of_all_shards: u64) -> bool {
        let segments = self.ground.wal.state(group.id()).segments;
        of_all_shards > self.segments_for(self.snapshot_due(group.id()))
            && segments > of_all_shards + of_all_shards / 4
    }
}
