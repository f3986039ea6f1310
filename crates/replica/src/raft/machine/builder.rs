//! Writes a group's own snapshots.
//!
//! Invariant: one that finds no room or no descriptor ends nothing and keeps nothing. The next try is of the state as it is then, which may be smaller.

use std::{
    io,
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering},
    },
    time::Duration,
};

use halley_env::{Spawn, is_full, is_out_of_descriptors};
use halley_store::{GroupId, SnapshotFile, Snapshots};
use openraft::{RaftSnapshotBuilder, storage::Snapshot, type_config::TypeConfigExt as _};

use super::{Frozen, GroupState, RaftSnapshot, SnapshotData, unhurried};
use crate::{
    limits,
    raft::{
        SnapshotMeta, Types,
        message::{self, SnapshotForm},
    },
    room::{Booking, Bookings},
};

/// The room for one group's snapshots.
#[derive(Debug, Default)]
pub(crate) struct SnapshotRoom {
    /// Bytes that a large snapshot leaves free.
    for_log: u64,
    /// Tries without room since the last snapshot that was written.
    failures: AtomicU32,
    is_pausing: AtomicBool,
    is_in_use: AtomicBool,
    /// About the bytes of the snapshot that is under way, and those of them that are written.
    expected: AtomicU64,
    written: AtomicU64,
    /// Bytes of the leaders' snapshots that are being taken, as they were told, and those of them that have come.
    told: AtomicU64,
    received: AtomicU64,
    bookings: Bookings,
}

/// A leader's snapshot is being taken for as long as this lives.
#[derive(Debug)]
pub(crate) struct Arriving {
    room: Arc<SnapshotRoom>,
    told: u64,
    received: u64,
}

impl Arriving {
    /// So many more `bytes` have come; how many have by now.
    pub(crate) fn note_received(&mut self, bytes: u64) -> u64 {
        self.room.received.fetch_add(bytes, Ordering::Relaxed);
        self.received += bytes;
        self.received
    }
}

impl Drop for Arriving {
    fn drop(&mut self) {
        let room = &self.room;
        room.told.fetch_sub(self.told, Ordering::Relaxed);
        room.received.fetch_sub(self.received, Ordering::Relaxed);
    }
}

impl SnapshotRoom {
    pub(crate) fn new(bookings: &Bookings, for_log: u64) -> Arc<Self> {
        Arc::new(Self {
            for_log,
            failures: AtomicU32::new(0),
            is_pausing: AtomicBool::new(false),
            is_in_use: AtomicBool::new(false),
            expected: AtomicU64::new(0),
            written: AtomicU64::new(0),
            told: AtomicU64::new(0),
            received: AtomicU64::new(0),
            bookings: bookings.clone(),
        })
    }

    /// A leader begins to send a snapshot of the bytes that it has `told`.
    pub(crate) fn note_arriving(self: &Arc<Self>, told: u64) -> Arriving {
        self.told.fetch_add(told, Ordering::Relaxed);
        Arriving {
            room: Arc::clone(self),
            told,
            received: 0,
        }
    }

    /// Bytes of the leaders' snapshots that are being written or installed. Of an earlier release's, which does not tell them, those that have come.
    pub(crate) fn arriving(&self) -> u64 {
        self.told.load(Ordering::Relaxed).max(self.received())
    }

    /// Bytes of those snapshots that have come.
    pub(crate) fn received(&self) -> u64 {
        self.received.load(Ordering::Relaxed)
    }

    /// Whether the last try found none.
    pub(crate) fn is_awaited(&self) -> bool {
        self.failures.load(Ordering::Relaxed) > 0
    }

    /// Whether it is too soon after that for another try.
    pub(crate) fn is_pausing(&self) -> bool {
        self.is_pausing.load(Ordering::Relaxed)
    }

    /// Whether a snapshot is being measured or written, or the oldest one is being freed behind it.
    pub(crate) fn is_in_use(&self) -> bool {
        self.is_in_use.load(Ordering::Relaxed)
    }

    /// Bytes that the snapshot has taken so far, while it [is in use](Self::is_in_use).
    pub(crate) fn written(&self) -> u64 {
        self.written.load(Ordering::Relaxed)
    }

    /// About the whole size of the own snapshot that is under way, by the state that was frozen for it; 0 if there is none.
    pub(crate) fn writing(&self) -> u64 {
        self.expected.load(Ordering::Relaxed).max(self.written())
    }

    /// Books room in what is `free`. The bytes of a snapshot that may not fit are counted first, without writing them.
    fn book(&self, frozen: &dyn Frozen, free: impl Fn() -> u64) -> io::Result<Booking> {
        let estimate = frozen.estimated_bytes();
        if !self.is_awaited()
            && let Ok(booking) = self.bookings.book(estimate, estimate, free())
        {
            return Ok(booking);
        }
        let mut bytes = 0;
        frozen.write(&mut |piece| {
            bytes += piece.len() as u64;
            Ok(())
        })?;
        // A small one leaves the log less: it may be what frees the old files of the log.
        self.bookings.book(bytes, self.for_log.min(bytes), free())
    }
}

/// Writes one frozen state.
pub(crate) struct Builder {
    group: GroupId,
    frozen: Option<Box<dyn Frozen>>,
    snapshots: Snapshots,
    spawn: Arc<dyn Spawn>,
    /// Dead once the group has ended.
    wanted: Weak<()>,
    room: Arc<SnapshotRoom>,
    meta: SnapshotMeta,
}

impl Builder {
    pub(super) fn of(state: &GroupState) -> Self {
        Self {
            group: state.group,
            frozen: Some(state.machine.freeze()),
            snapshots: state.snapshots.clone(),
            spawn: Arc::clone(&state.spawn),
            wanted: Arc::downgrade(&state.wanted),
            room: Arc::clone(&state.room),
            meta: SnapshotMeta {
                last_log_id: state.applied,
                last_membership: state.membership.clone(),
            },
        }
    }

    /// What stands for a snapshot that was not written. An error would end Raft; one that is no newer than its own, it ignores.
    async fn none_after(&self, pause: Duration) -> RaftSnapshot {
        self.room.is_pausing.store(true, Ordering::Relaxed);
        Types::sleep(pause).await;
        self.room.is_pausing.store(false, Ordering::Relaxed);
        Snapshot {
            meta: SnapshotMeta::default(),
            snapshot: SnapshotData::default(),
        }
    }

    async fn write(&self, frozen: Box<dyn Frozen>) -> io::Result<SnapshotFile> {
        let head = message::encode(&SnapshotForm::from(&self.meta));
        let index = self.meta.last_log_id.map_or(0, |last| last.index);
        let (group, snapshots) = (self.group, self.snapshots.clone());
        let wanted = self.wanted.clone();
        let room = Arc::clone(&self.room);
        // Old states are freed there too, away from the tasks.
        unhurried(self.spawn.as_ref(), move || {
            let free = || snapshots.free_bytes().unwrap_or(u64::MAX);
            let mut booking = room.book(frozen.as_ref(), free)?;
            let mut writer = snapshots.create(group, index, head)?.unhurried();
            frozen.write(&mut |piece| match wanted.strong_count() {
                0 => Err(io::Error::other("the group has ended")),
                _ => {
                    let bytes = piece.len() as u64;
                    booking.note_written(bytes);
                    room.written.fetch_add(bytes, Ordering::Relaxed);
                    writer.write(piece)
                }
            })?;
            // An estimate leaves a rest, and freeing the oldest snapshot takes long.
            drop(booking);
            writer.finish()
        })
        .await
    }
}

impl RaftSnapshotBuilder<Types> for Builder {
    type SnapshotData = SnapshotData;

    async fn build_snapshot(&mut self) -> io::Result<RaftSnapshot> {
        let frozen = self.frozen.take();
        let frozen = frozen.ok_or_else(|| io::Error::other("a builder builds once"))?;
        self.room.is_in_use.store(true, Ordering::Relaxed);
        let expected = frozen.stored_bytes();
        self.room.expected.store(expected, Ordering::Relaxed);
        let written = self.write(frozen).await;
        self.room.expected.store(0, Ordering::Relaxed);
        self.room.is_in_use.store(false, Ordering::Relaxed);
        self.room.written.store(0, Ordering::Relaxed);
        match written {
            Ok(file) => {
                self.room.failures.store(0, Ordering::Relaxed);
                metrics::counter!("halley_replica_snapshots_written_total").increment(1);
                Ok(Snapshot {
                    meta: self.meta.clone(),
                    snapshot: file.into(),
                })
            }
            Err(error) if is_full(&error) && self.wanted.strong_count() > 0 => {
                tracing::warn!(%error, group = self.group.0, "a snapshot waits for room");
                let before = self.room.failures.fetch_add(1, Ordering::Relaxed);
                let pause = limits::SNAPSHOT_AGAIN * 2_u32.saturating_pow(before);
                Ok(self.none_after(pause.min(limits::SNAPSHOT_AGAIN_MAX)).await)
            }
            Err(error) if is_out_of_descriptors(&error) && self.wanted.strong_count() > 0 => {
                tracing::warn!(%error, group = self.group.0, "a snapshot is written later");
                Ok(self.none_after(limits::SNAPSHOT_AGAIN).await)
            }
            Err(error) => Err(error),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    impl Frozen for Vec<u8> {
        fn estimated_bytes(&self) -> u64 {
            self.len() as u64
        }

        fn write(&self, out: &mut dyn FnMut(&[u8]) -> io::Result<()>) -> io::Result<()> {
            self.chunks(7).try_for_each(out)
        }
    }

    #[test]
    fn a_snapshot_leaves_the_log_a_segment_or_as_much_as_it_takes_itself() {
        let room = SnapshotRoom::new(&Bookings::default(), 100);
        for (bytes, needed) in [(1_000, 1_100), (30, 60)] {
            let state = vec![0_u8; bytes];
            assert!(room.book(&state, || needed).is_ok());
            assert!(
                room.book(&state, || needed - 1)
                    .is_err_and(|it| is_full(&it))
            );
        }
    }

    #[test]
    fn a_leaders_snapshot_counts_as_told_or_else_as_far_as_it_has_come() {
        let room = SnapshotRoom::new(&Bookings::default(), 100);
        for (told, counted) in [(1_000, 1_000), (0, 300)] {
            let mut arriving = room.note_arriving(told);
            arriving.note_received(100);
            assert_eq!(arriving.note_received(200), 300);
            assert_eq!((room.arriving(), room.received()), (counted, 300));
            drop(arriving);
            assert_eq!((room.arriving(), room.received()), (0, 0));
        }
    }

    #[test]
    fn the_snapshots_of_three_groups_do_not_count_on_the_same_room() {
        let (bookings, state) = (Bookings::default(), vec![0_u8; 1_000]);
        let book = || SnapshotRoom::new(&bookings, 100).book(&state, || 2_500);
        let (first, second) = (book(), book());
        assert!(first.is_ok() && second.is_ok() && book().is_err());
        drop(first);
        assert!(book().is_ok());
    }
}
