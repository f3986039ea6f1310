//! Tests of the log, and what they share.

mod closed;
mod conformance;
mod crashes;
mod damage;
mod failures;
mod noted_end;

use std::{
    io,
    path::{Path, PathBuf},
    sync::{Arc, Mutex},
};

use bytes::Bytes;
use halley_env::{Disk, InlineSpawn, MemoryDisk, Spawn};

use super::{Done, GroupId, OpenError, Wal, WalConfig};

const A: GroupId = GroupId(1);
const B: GroupId = GroupId(2);

/// What a [`Done`] was told.
#[derive(Clone, Default)]
struct Ticket(Arc<Mutex<Option<io::Result<()>>>>);

impl Ticket {
    fn new() -> (Done, Self) {
        let ticket = Self::default();
        let told = ticket.clone();
        let done = move |result| {
            let before = told.0.lock().unwrap().replace(result);
            assert!(before.is_none(), "told twice");
        };
        (Box::new(done), ticket)
    }

    fn is_told(&self) -> bool {
        self.0.lock().unwrap().is_some()
    }

    fn is_ok(&self) -> bool {
        matches!(&*self.0.lock().unwrap(), Some(Ok(())))
    }

    async fn wait(self) -> io::Result<()> {
        loop {
            if let Some(result) = self.0.lock().unwrap().take() {
                return result;
            }
            tokio::task::yield_now().await;
        }
    }
}

/// A place for logs.
struct Place {
    disk: Arc<dyn Disk>,
    spawn: &'static dyn Spawn,
    config: WalConfig,
}

impl Place {
    /// In memory, stepped between tasks.
    fn memory(segment_bytes: u64) -> (Arc<MemoryDisk>, Self) {
        let disk = MemoryDisk::new();
        let place = Self::on(disk.clone(), segment_bytes);
        (disk, place)
    }

    fn on(disk: Arc<MemoryDisk>, segment_bytes: u64) -> Self {
        Self {
            disk,
            spawn: &InlineSpawn,
            config: WalConfig {
                directory: PathBuf::from("/log"),
                segment_bytes,
                cache_bytes: 8 * 1024,
            },
        }
    }

    fn open(&self) -> Wal {
        self.try_open().unwrap()
    }

    fn try_open(&self) -> Result<Wal, OpenError> {
        let failed = Box::new(|error: &io::Error| panic!("the log failed: {error}"));
        self.open_with(failed)
    }

    fn open_with(&self, failed: Box<dyn Fn(&io::Error) + Send + Sync>) -> Result<Wal, OpenError> {
        let disk = Arc::clone(&self.disk);
        Wal::open(disk, self.spawn, self.config.clone(), failed)
    }

    /// Names of the segments.
    fn segments(&self) -> Vec<PathBuf> {
        self.disk.list(&self.config.directory).unwrap()
    }
}

/// An entry that says where it belongs, of `length` bytes.
fn entry(group: GroupId, index: u64, length: usize) -> Bytes {
    let mut bytes = format!("{}/{index}/", group.0).into_bytes();
    bytes.resize(length.max(bytes.len()), b'.');
    bytes.into()
}

fn entries(group: GroupId, indices: std::ops::Range<u64>, length: usize) -> Vec<Bytes> {
    indices.map(|index| entry(group, index, length)).collect()
}

/// Appends and waits.
async fn put(wal: &Wal, group: GroupId, indices: std::ops::Range<u64>, length: usize) {
    let (done, ticket) = Ticket::new();
    let first = indices.start;
    wal.append(group, first, entries(group, indices, length), done)
        .unwrap();
    ticket.wait().await.unwrap();
}

async fn truncate(wal: &Wal, group: GroupId, from: u64) {
    let (done, ticket) = Ticket::new();
    wal.truncate(group, from, done);
    ticket.wait().await.unwrap();
}

async fn purge(wal: &Wal, group: GroupId, through: u64, note: &'static str) {
    let (done, ticket) = Ticket::new();
    wal.purge(group, through, note.into(), done);
    ticket.wait().await.unwrap();
}

fn all(wal: &Wal, group: GroupId) -> Vec<Bytes> {
    wal.read(group, 0..u64::MAX, usize::MAX).unwrap()
}

fn corrupt(opened: Result<Wal, OpenError>) -> String {
    match opened.expect_err("the log is damaged") {
        OpenError::Corrupt { reason, .. } => reason,
        OpenError::Io(error) => panic!("{error}"),
    }
}

/// All bytes of a file.
fn content(disk: &dyn Disk, path: &Path) -> Vec<u8> {
    let file = disk.open(path).unwrap();
    let mut bytes = vec![0; usize::try_from(file.length().unwrap()).unwrap()];
    file.read_at(&mut bytes, 0).unwrap();
    bytes
}

#[tokio::test]
async fn all_but_the_newest_segments_leave_the_systems_memory_and_can_be_read() {
    const ENTRY: usize = 40 * 1024;
    let (disk, place) = Place::memory(64 * 1024);
    let wal = place.open();
    // Each in a segment of its own.
    for index in 0..8 {
        put(&wal, A, index..index + 1, ENTRY).await;
        tokio::task::yield_now().await;
        assert_eq!(disk.uncached(), index.saturating_sub(2), "{index}");
    }
    assert_eq!(all(&wal, A), entries(A, 0..8, ENTRY));
}

#[tokio::test]
async fn old_segments_are_freed_in_steps_unless_they_are_being_read() {
    const ENTRY: usize = 40 * 1024;
    let (disk, place) = Place::memory(64 * 1024);
    let wal = place.open();
    for index in 0..8 {
        put(&wal, A, index..index + 1, ENTRY).await;
    }
    let being_read = wal.inner.shared.state().file_of(2).unwrap();
    purge(&wal, A, 4, "five segments").await;
    tokio::task::yield_now().await;
    assert_eq!((disk.freed(), being_read.length().unwrap()), (4, 64 * 1024));
    assert_eq!(all(&wal, A), entries(A, 5..8, ENTRY));
}

#[tokio::test]
async fn the_next_segment_keeps_just_ahead_of_the_log_whatever_its_frames() {
    const SEGMENT: u64 = 1024 * 1024;
    for entry in [SEGMENT / 100, SEGMENT / 5] {
        let (disk, place) = Place::memory(SEGMENT);
        let wal = place.open();
        for count in 1..=SEGMENT * 9 / 10 / entry {
            put(&wal, A, count - 1..count, entry as usize).await;
            tokio::task::yield_now().await;
            let (_, next) = disk.files().pop().unwrap();
            let least = (count * entry * 13 / 10).min(SEGMENT);
            assert!(
                (least..least + SEGMENT / 16).contains(&next),
                "{count} of {entry}: {next}"
            );
        }
    }
}

#[tokio::test]
async fn old_segments_that_found_no_descriptor_are_removed_later_and_at_once() {
    let (disk, place) = Place::memory(64 * 1024);
    let wal = place.open();
    for index in 0..8 {
        put(&wal, A, index..index + 1, 40 * 1024).await;
    }
    tokio::task::yield_now().await;
    let before = place.segments();
    disk.run_out_of_descriptors(true);
    purge(&wal, A, 4, "five segments").await;
    tokio::task::yield_now().await;
    disk.run_out_of_descriptors(false);
    put(&wal, A, 8..9, 4 * 1024).await;
    tokio::task::yield_now().await;
    assert_eq!((&place.segments()[..], disk.freed()), (&before[5..], 0));
}
