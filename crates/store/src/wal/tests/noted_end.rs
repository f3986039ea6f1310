//! A log that has noted its end is not opened without its last frames, whichever block of the disk is lost.

use halley_env::Rng as _;

use super::*;
use crate::{seeded::Seeded, wal::frame};

const SEGMENT_BYTES: u64 = 8 * 1024;
const NOTE: &str = "/log/closed-at";
const ENTRY: usize = 20;

fn place(disk: &Arc<MemoryDisk>) -> Place {
    Place::on(Arc::clone(disk), SEGMENT_BYTES)
}

/// Each in a frame of its own.
async fn put_singly(wal: &Wal, indices: std::ops::Range<u64>) {
    for index in indices {
        put(wal, A, index..index + 1, ENTRY).await;
    }
}

/// A log of so many entries that has noted its end, after a loss of power.
async fn noted(count: u64) -> Arc<MemoryDisk> {
    let disk = MemoryDisk::new();
    let wal = place(&disk).open();
    put_singly(&wal, 0..count).await;
    wal.close_noting_end().unwrap();
    drop(wal);
    disk.power_cut(&Seeded::new(count));
    disk
}

/// The newest segment in use, and how many of its bytes are.
fn newest(disk: &MemoryDisk) -> (PathBuf, usize) {
    let files = disk.files().into_iter().map(|(path, _)| path);
    let mut segments = files.filter(|path| path != Path::new(NOTE));
    let used = |path: PathBuf| Some((frame::last_nonzero(&content(disk, &path), 0)?, path));
    let (used, path) = segments.by_ref().rev().find_map(used).unwrap();
    (path, used)
}

#[tokio::test]
async fn a_lost_block_at_the_end_of_a_closed_log_is_found() {
    let mut found = 0;
    for count in 1..200 {
        let disk = noted(count).await;
        let (path, used) = newest(&disk);
        let rng = Seeded::new(count);
        for bytes in [512, 4_096] {
            let noise = (0..bytes).map(|_| rng.below(256) as u8).collect();
            for block in [vec![0; bytes], noise] {
                let (copy, at) = (disk.copy(), (used - 1) / bytes * bytes);
                let file = copy.open(&path).unwrap();
                file.write_at(&block, at as u64).unwrap();
                let before = content(&*copy, &path);
                match place(&copy).try_open() {
                    Ok(wal) => assert_eq!(all(&wal, A), entries(A, 0..count, ENTRY), "{count}"),
                    refused => {
                        found += u32::from(corrupt(refused).contains("it was closed here"));
                        assert!(content(&*copy, &path) == before, "it was changed");
                    }
                }
            }
        }
    }
    assert!(found > 300, "{found}");
}

#[tokio::test]
async fn the_mark_of_the_end_and_the_note_may_be_damaged() {
    let disk = noted(10).await;
    let (path, used) = newest(&disk);
    for (path, byte) in [(path.as_path(), used - 1), (Path::new(NOTE), 25)] {
        let copy = disk.copy();
        copy.flip_bit(path, byte as u64 * 8).unwrap();
        assert_eq!(all(&place(&copy).open(), A), entries(A, 0..10, ENTRY));
    }
}

#[tokio::test]
async fn an_old_note_stays_true_when_the_log_goes_on_and_its_segment_is_removed() {
    let disk = noted(10).await;
    let wal = place(&disk).open();
    put_singly(&wal, 10..400).await;
    purge(&wal, A, 389, "note").await;
    wal.close().unwrap();
    drop(wal);
    assert!(!disk.files()[0].0.ends_with("0000000000000001.wal"));
    assert_eq!(all(&place(&disk).open(), A), entries(A, 390..400, ENTRY));
}

#[tokio::test]
async fn a_note_without_segments_is_no_new_log() {
    let disk = noted(10).await;
    for (path, _) in disk.files() {
        if path != Path::new(NOTE) {
            disk.remove(&path).unwrap();
        }
    }
    assert!(corrupt(place(&disk).try_open()).contains("missing"));
}

#[tokio::test]
async fn a_log_is_closed_although_its_end_cannot_be_noted() {
    let disk = MemoryDisk::new();
    let wal = place(&disk).open();
    put_singly(&wal, 0..10).await;
    // Its mark is written and synced.
    disk.fail_after(2);
    wal.close_noting_end().unwrap();
    drop(wal);
    disk.power_cut(&Seeded::new(1));
    assert!(disk.files().iter().all(|it| it.0 != Path::new(NOTE)));
    assert!(place(&disk).open().was_clean());
}

#[tokio::test]
async fn a_note_is_written_as_it_was() {
    let note = content(&*noted(1).await, Path::new(NOTE));
    // Behind the record's own head: segment 1, and a head, an empty checkpoint and a frame of 88 bytes.
    let end = [1, 32 + 48 + 88].map(u64::to_le_bytes);
    assert_eq!(&note[20..], end.as_flattened());
}
