//! Logs that are longer than what is kept open.

use halley_env::is_out_of_descriptors;

use super::{super::files::OPEN_MAX, *};

/// An entry that takes a segment for itself.
const ENTRY: usize = 40 * 1024;
const SEGMENTS: u64 = 3 * OPEN_MAX;

async fn long_log() -> (Arc<MemoryDisk>, Place, Wal) {
    let (disk, place) = Place::memory(64 * 1024);
    let wal = place.open();
    put(&wal, B, 0..3, 10).await;
    for index in 0..SEGMENTS {
        put(&wal, A, index..index + 1, ENTRY).await;
        tokio::task::yield_now().await;
    }
    (disk, place, wal)
}

#[tokio::test]
async fn a_long_log_is_read_whole_with_few_open_files_also_after_a_start() {
    let (disk, place, wal) = long_log().await;
    assert_eq!(all(&wal, A), entries(A, 0..SEGMENTS, ENTRY));
    wal.close().unwrap();
    drop(wal);
    tokio::task::yield_now().await;
    assert_eq!(all(&place.open(), A), entries(A, 0..SEGMENTS, ENTRY));
    // The next segment, and the one that is read.
    assert_eq!(disk.most_open_files(), OPEN_MAX + 2);
}

#[tokio::test]
async fn only_old_entries_wait_for_a_descriptor() {
    let (disk, _place, wal) = long_log().await;
    let open = SEGMENTS - OPEN_MAX;
    disk.run_out_of_descriptors(true);
    let newest = wal.read(A, open..SEGMENTS, usize::MAX).unwrap();
    assert_eq!(newest, entries(A, open..SEGMENTS, ENTRY));
    let error = wal.read(A, open - 1..open, usize::MAX).unwrap_err();
    assert!(is_out_of_descriptors(&error), "{error}");
    disk.run_out_of_descriptors(false);
    assert_eq!(all(&wal, A), entries(A, 0..SEGMENTS, ENTRY));
}

#[tokio::test]
async fn reading_makes_no_segment_that_is_gone() {
    let (disk, place, wal) = long_log().await;
    let oldest = place.config.directory.join(&place.segments()[0]);
    disk.remove(&oldest).unwrap();
    let before = place.segments();
    let error = wal.read(A, 0..1, usize::MAX).unwrap_err();
    assert_eq!(error.kind(), io::ErrorKind::NotFound);
    assert_eq!(place.segments(), before);
}

#[tokio::test]
async fn closed_segments_are_copied_from_and_freed_in_steps() {
    let (disk, place, wal) = long_log().await;
    let (done, copied) = Ticket::new();
    assert!(wal.copy_forward_then(B, done));
    copied.wait().await.unwrap();
    purge(&wal, A, SEGMENTS - 2, "all but one").await;
    tokio::task::yield_now().await;
    assert_eq!((disk.freed(), place.segments().len()), (SEGMENTS - 1, 2));
    assert_eq!(disk.most_open_files(), OPEN_MAX + 2);
    wal.forget(B, 2);
    assert_eq!(all(&wal, B), entries(B, 0..3, 10));
}

#[tokio::test]
async fn one_descriptor_is_enough_to_remove_closed_segments() {
    let (disk, place, wal) = long_log().await;
    let before = place.segments();
    disk.leave_descriptors(1);
    purge(&wal, B, 2, "all").await;
    purge(&wal, A, 4, "five segments").await;
    tokio::task::yield_now().await;
    assert_eq!(place.segments(), before[5..]);
}
