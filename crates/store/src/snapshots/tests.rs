//! What is kept, what a loss of power leaves of it, and that damage is found.

use halley_env::MemoryDisk;

use super::{layout::CHUNK_BYTES, *};
use crate::seeded::Seeded;

const GROUP: GroupId = GroupId(3);

fn place() -> PathBuf {
    PathBuf::from("/data/snapshots")
}

fn open(disk: &Arc<MemoryDisk>) -> io::Result<Snapshots> {
    Snapshots::open(Arc::clone(disk) as Arc<dyn Disk>, place())
}

/// Content that differs by index and place.
fn content(index: u64, length: usize) -> Vec<u8> {
    (0..length as u64)
        .map(|at| u8::try_from((at / 7 + at / 4_096 + index) % 251).expect("below 251"))
        .collect()
}

fn put(snapshots: &Snapshots, index: u64, length: usize) -> io::Result<SnapshotFile> {
    let head = Bytes::from(format!("head {index}"));
    let mut writer = snapshots.create(GROUP, index, head)?;
    for piece in content(index, length).chunks(3_000) {
        writer.write(piece)?;
    }
    writer.finish()
}

fn whole(file: &SnapshotFile) -> io::Result<Vec<u8>> {
    let mut found = Vec::new();
    loop {
        let piece = file.read(found.len() as u64, 1_700)?;
        if piece.is_empty() {
            return Ok(found);
        }
        found.extend_from_slice(&piece);
    }
}

fn assert_whole(file: &SnapshotFile, length: usize) {
    assert_eq!(file.head, format!("head {}", file.index));
    assert_eq!(file.length, length as u64);
    assert!(whole(file).expect("reads") == content(file.index, length));
}

fn names(disk: &MemoryDisk) -> Vec<String> {
    let names = disk.list(&place()).expect("lists");
    names
        .iter()
        .map(|name| name.display().to_string())
        .collect()
}

#[test]
fn the_newest_two_are_kept_and_any_held_is_readable() {
    let disk = MemoryDisk::new();
    let snapshots = open(&disk).expect("opens");
    assert!(snapshots.newest(GROUP).is_none());
    let lengths = [0, 1, 2 * CHUNK_BYTES as usize, 30_000];
    let mut held = Vec::new();
    for (index, length) in (10..).zip(lengths) {
        let file = put(&snapshots, index, length).expect("writes");
        assert_eq!(snapshots.newest(GROUP).expect("there").index, index);
        held.push((file, length));
    }
    for (file, length) in &held {
        assert_whole(file, *length);
    }
    let left = [
        "3-00000000000000000012.snapshot",
        "3-00000000000000000013.snapshot",
    ];
    assert_eq!(names(&disk), left);
    let again = open(&disk).expect("opens");
    assert_whole(&again.newest(GROUP).expect("there"), 30_000);
    put(&again, 11, 5).expect("a late one is written");
    assert_eq!(again.newest(GROUP).expect("there").index, 13);
    assert_eq!(names(&disk), left);
    again.remove(GROUP).expect("removes");
    assert!(again.newest(GROUP).is_none());
    assert_eq!(names(&disk), [] as [String; 0]);
}

#[test]
fn an_old_one_is_freed_in_steps_and_no_loss_of_power_brings_it_back_cut() {
    for seed in 0..20 {
        let disk = MemoryDisk::new();
        let snapshots = open(&disk).expect("opens");
        for index in 1..=4 {
            put(&snapshots, index, 30_000).expect("writes");
            assert_eq!(disk.freed(), index.saturating_sub(2));
        }
        disk.power_cut(&Seeded::new(seed));
        let again = open(&disk).expect("opens");
        assert_eq!((again.damaged(), again.older(GROUP)), (vec![], Some(3)));
    }
}

#[test]
fn one_that_is_removed_on_request_is_freed_in_steps_and_stays_away() {
    for seed in 0..20 {
        let disk = MemoryDisk::new();
        let snapshots = open(&disk).expect("opens");
        for index in 1..=2 {
            put(&snapshots, index, 30_000).expect("writes");
        }
        snapshots.remove_older(GROUP, 2);
        assert_eq!(disk.freed(), 1);
        disk.power_cut(&Seeded::new(seed));
        let again = open(&disk).expect("opens");
        assert_eq!((again.damaged(), again.older(GROUP)), (vec![], None));
    }
}

#[test]
fn what_is_not_finished_is_removed_and_what_is_too_large_refused() {
    let disk = MemoryDisk::new();
    let snapshots = open(&disk).expect("opens");
    let mut writer = snapshots.create(GROUP, 1, Bytes::new()).expect("begins");
    writer.write(&content(1, 20_000)).expect("writes");
    assert_eq!(names(&disk).len(), 1);
    drop(writer);
    assert_eq!(names(&disk), [] as [String; 0]);
    let head = Bytes::from(vec![0; layout::HEAD_BYTES_MAX + 1]);
    let refused = snapshots.create(GROUP, 1, head).expect_err("too large");
    assert_eq!(refused.kind(), io::ErrorKind::InvalidInput);
    let _forgotten = snapshots.create(GROUP, 1, Bytes::new()).expect("begins");
    disk.open(&place().join("not ours")).expect("creates");
    open(&disk).expect("opens");
    assert_eq!(names(&disk), ["not ours"]);
}

#[test]
fn a_cut_leaves_the_old_or_the_new() {
    const LENGTH: usize = 10_000;
    let prepared = MemoryDisk::new();
    let snapshots = open(&prepared).expect("opens");
    for index in [1, 2] {
        put(&snapshots, index, LENGTH).expect("writes");
    }
    let whole = prepared.copy();
    let snapshots = open(&whole).expect("opens");
    let before = whole.operations();
    put(&snapshots, 3, LENGTH).expect("writes");
    let operations = whole.operations() - before;
    for seed in 0..8 {
        for n in 0..=operations {
            let disk = prepared.copy();
            let snapshots = open(&disk).expect("opens");
            disk.fail_after(n);
            let written = put(&snapshots, 3, LENGTH);
            disk.power_cut(&Seeded::new(seed * 1_000 + n));
            let found = open(&disk).expect("opens");
            assert_eq!(found.damaged(), [] as [PathBuf; 0]);
            let newest = found.newest(GROUP).expect("at least the old one");
            assert!(newest.index == 3 || (newest.index == 2 && written.is_err()));
            assert_whole(&newest, LENGTH);
            assert_eq!(names(&disk).len(), 2, "after {n}: {:?}", names(&disk));
        }
    }
}

#[test]
fn every_flip_is_found_when_opened_and_the_older_one_taken() {
    let prepared = MemoryDisk::new();
    let snapshots = open(&prepared).expect("opens");
    for index in [1, 2] {
        put(&snapshots, index, 90).expect("writes");
    }
    let path = place().join("3-00000000000000000002.snapshot");
    let length = prepared.files().iter().map(|(_, length)| *length).max();
    for bit in 0..length.expect("two files") * 8 {
        let disk = prepared.copy();
        disk.flip_bit(&path, bit).expect("is there");
        let found = open(&disk).expect("opens");
        assert_whole(&found.newest(GROUP).expect("the older one"), 90);
        assert_eq!(found.newest(GROUP).expect("the older one").index, 1);
        assert_eq!(found.damaged(), [path.with_extension("snapshot.damaged")]);
    }
}

#[test]
fn every_cut_off_tail_is_found_and_nothing_damaged_is_ever_lost() {
    let disk = MemoryDisk::new();
    let path = place().join("3-00000000000000000002.snapshot");
    for left in 0..150 {
        let snapshots = open(&disk).expect("opens");
        put(&snapshots, 1, 90).expect("writes");
        put(&snapshots, 2, 90).expect("writes");
        disk.truncate_file(&path, left).expect("is there");
        let found = open(&disk).expect("opens");
        assert_eq!(found.newest(GROUP).expect("the older one").index, 1);
        assert_eq!(found.damaged().len() as u64, left + 1);
    }
    assert_eq!(open(&disk).expect("opens").damaged().len(), 150);
}

/// A disk with the snapshots 9 and 10, their paths, and the length of the shorter one.
fn two_snapshots() -> (Arc<MemoryDisk>, [PathBuf; 2], u64) {
    let disk = MemoryDisk::new();
    let snapshots = open(&disk).expect("opens");
    let paths = [9, 10].map(|index| {
        put(&snapshots, index, 90).expect("writes");
        snapshots.path(GROUP, index)
    });
    let length = disk.files().iter().map(|(_, length)| *length).min();
    (disk, paths, length.expect("two files"))
}

#[test]
fn a_bad_sector_in_the_older_one_sets_it_aside() {
    let (prepared, [older, _], length) = two_snapshots();
    for offset in 0..length {
        let disk = prepared.copy();
        disk.make_unreadable(&older, offset).expect("is there");
        for _ in 0..2 {
            let found = open(&disk).expect("opens");
            assert_whole(&found.newest(GROUP).expect("the newer one"), 90);
            assert_eq!(found.older(GROUP), None);
            assert_eq!(found.damaged(), [older.with_extension("snapshot.damaged")]);
        }
    }
}

#[test]
fn one_that_is_needed_is_not_set_aside_for_an_error_that_may_pass() {
    let (prepared, [older, newer], _) = two_snapshots();
    let other = open(&prepared).expect("opens");
    let other = other.create(GroupId(4), 11, Bytes::new()).expect("begins");
    other.finish().expect("writes");
    for (needed, damaged) in [(&newer, None), (&older, Some(&newer))] {
        let disk = prepared.copy();
        disk.make_unreadable(needed, 0).expect("is there");
        if let Some(damaged) = damaged {
            disk.flip_bit(damaged, 0).expect("is there");
        }
        open(&disk).expect_err("it cannot be read");
        let found = open(&disk.copy()).expect("opens");
        let newest = found.newest(GROUP).expect("the one that was needed");
        assert_eq!(found.path(GROUP, newest.index), *needed);
    }
}

#[test]
fn the_log_is_asked_for_all_that_the_whole_ones_lack() {
    let (prepared, [older, newer], _) = two_snapshots();
    for (unreadable, first, newest) in [(&[&newer][..], 10, Some(9)), (&[&older, &newer], 0, None)]
    {
        let disk = prepared.copy();
        for path in unreadable {
            disk.make_unreadable(path, 0).expect("is there");
        }
        let open = |log: RangeInclusive<u64>| {
            let holds = |group, it: RangeInclusive<u64>| {
                group == GROUP && log.contains(it.start()) && log.contains(it.end())
            };
            Snapshots::open_beside_log(Arc::clone(&disk) as Arc<dyn Disk>, place(), holds)
        };
        for too_short in [first + 1..=20, 0..=9] {
            open(too_short).expect_err("it is needed");
            assert_eq!(names(&disk), names(&prepared));
        }
        let found = open(first..=10).expect("opens");
        assert_eq!(found.newest(GROUP).map(|file| file.index), newest);
        assert_eq!(found.damaged().len(), unreadable.len());
    }
}

#[test]
fn none_is_set_aside_for_want_of_a_descriptor() {
    let (disk, _, _) = two_snapshots();
    disk.leave_descriptors(1);
    let opened =
        Snapshots::open_beside_log(Arc::clone(&disk) as Arc<dyn Disk>, place(), |_, _| true);
    let error = opened.expect_err("two are needed");
    assert!(is_out_of_descriptors(&error), "{error}");
    disk.leave_descriptors(3);
    assert_eq!(open(&disk).expect("opens").older(GROUP), Some(9));
}

#[test]
fn damage_done_later_is_found_when_read() {
    let disk = MemoryDisk::new();
    let snapshots = open(&disk).expect("opens");
    let file = put(&snapshots, 1, 30_000).expect("writes");
    let path = place().join("3-00000000000000000001.snapshot");
    for bit in (400..30_000 * 8).step_by(1_993) {
        disk.flip_bit(&path, bit).expect("is there");
        let error = whole(&file).expect_err("damaged");
        assert_eq!(error.kind(), io::ErrorKind::InvalidData);
        disk.flip_bit(&path, bit).expect("is there");
        assert_whole(&file, 30_000);
    }
    disk.truncate_file(&path, 25_000).expect("is there");
    let error = whole(&file).expect_err("damaged");
    assert_eq!(error.kind(), io::ErrorKind::InvalidData);
}

#[test]
fn one_that_cannot_be_read_is_not_the_one_to_fall_back_to() {
    let disk = MemoryDisk::new();
    let snapshots = open(&disk).expect("opens");
    let damage = |index| {
        let flipped = disk.flip_bit(&snapshots.path(GROUP, index), 8_000);
        flipped.expect("is there");
    };
    put(&snapshots, 1, 30_000).expect("writes");
    let second = put(&snapshots, 2, 30_000).expect("writes");
    damage(2);
    whole(&second).expect_err("damaged");
    put(&snapshots, 3, 30_000).expect("writes");
    assert_eq!(snapshots.older(GROUP), Some(1));
    assert_eq!(names(&disk).len(), 2);

    damage(3);
    let found = open(&disk).expect("opens").newest(GROUP);
    assert_whole(&found.expect("the first one"), 30_000);
}

#[test]
fn a_received_one_counts_once_it_is_installed() {
    let disk = MemoryDisk::new();
    let snapshots = open(&disk).expect("opens");
    put(&snapshots, 1, 90).expect("writes");
    assert_eq!(snapshots.older(GROUP), None);
    let receive = |index| {
        let head = Bytes::from(format!("head {index}"));
        let mut writer = snapshots.create(GROUP, index, head)?;
        writer.write(&content(index, 90))?;
        writer.finish_beside()
    };
    // One that nobody installs goes with whoever held it.
    let received = receive(5).expect("writes");
    assert_whole(&received, 90);
    assert_eq!(snapshots.newest(GROUP).expect("its own").index, 1);
    drop(received);
    assert_eq!(names(&disk), ["3-00000000000000000001.snapshot"]);
    // Neither does one that a crash keeps from being installed.
    let received = receive(6).expect("writes");
    let left = disk.copy();
    let found = open(&left).expect("opens");
    assert_eq!(found.newest(GROUP).expect("its own").index, 1);
    assert_eq!(names(&left), ["3-00000000000000000001.snapshot"]);
    snapshots.install(GROUP, &received).expect("takes its name");
    snapshots.install(GROUP, &received).expect("has it already");
    let found = open(&disk).expect("opens");
    assert_whole(&found.newest(GROUP).expect("the received one"), 90);
    assert_eq!(found.newest(GROUP).expect("the received one").index, 6);
    assert_eq!(found.older(GROUP), Some(1));
}

#[test]
fn the_older_one_is_removed_on_request_and_the_newest_never() {
    let disk = MemoryDisk::new();
    let snapshots = open(&disk).expect("opens");
    let held = put(&snapshots, 10, 30_000).expect("writes");
    put(&snapshots, 20, 100).expect("writes");
    for (least, older, files) in [(10, Some(10), 2), (11, None, 1), (21, None, 1)] {
        snapshots.remove_older(GROUP, least);
        assert_eq!((snapshots.older(GROUP), names(&disk).len()), (older, files));
    }
    assert_whole(&held, 30_000);
    let opened = open(&disk).expect("opens");
    assert_whole(&opened.newest(GROUP).expect("there"), 100);
}

#[test]
fn a_snapshot_whose_name_finds_no_descriptor_leaves_no_file() {
    let disk = MemoryDisk::new();
    let snapshots = open(&disk).expect("opens");
    put(&snapshots, 1, 100).expect("is written");
    let before = disk.files();
    disk.leave_descriptors(1);
    // The last is the same as the one that counts, and must not take that along.
    for index in [2, 3, 1] {
        let error = put(&snapshots, index, 100).expect_err("its directory is not synced");
        assert!(is_out_of_descriptors(&error), "{error}");
        assert_eq!(disk.files(), before);
    }
}

#[test]
fn a_received_snapshot_that_found_no_descriptor_is_installed_later() {
    let disk = MemoryDisk::new();
    let snapshots = open(&disk).expect("opens");
    let mut writer = snapshots.create(GROUP, 5, Bytes::new()).expect("begins");
    writer.write(b"content").expect("writes");
    let file = writer.finish_beside().expect("is written");
    disk.run_out_of_descriptors(true);
    for _ in 0..2 {
        let error = snapshots.install(GROUP, &file).expect_err("no sync");
        assert!(is_out_of_descriptors(&error), "{error}");
        assert!(snapshots.newest(GROUP).is_none());
    }
    disk.run_out_of_descriptors(false);
    snapshots.install(GROUP, &file).expect("is installed");
    drop((file, snapshots));
    disk.power_cut(&Seeded::new(1));
    let newest = open(&disk).expect("opens").newest(GROUP).expect("there");
    assert_eq!(newest.read(0, 100).expect("reads"), "content");
}

#[test]
fn it_is_written_in_whole_steps_wherever_head_and_content_end() {
    let step = usize::try_from(CHUNK_BYTES).expect("small");
    for head in [0, step - 30, 2 * step + 1] {
        // The footer too ends before, at and behind the end of a step.
        for length in (2 * step - 70..=2 * step + 1).chain([0]) {
            let disk = MemoryDisk::new();
            let (head, content) = (Bytes::from(content(9, head)), content(1, length));
            let snapshots = open(&disk).expect("opens");
            let mut writer = snapshots.create(GROUP, 1, head.clone()).expect("begins");
            for piece in content.chunks(3_000) {
                writer.write(piece).expect("writes");
                assert_eq!(disk.files()[0].1 % CHUNK_BYTES, 0);
            }
            writer.finish().expect("finishes");
            disk.power_cut(&Seeded::new(length as u64));
            let found = open(&disk).expect("opens").newest(GROUP).expect("there");
            assert!(found.head == head && whole(&found).expect("reads") == content);
        }
    }
}

#[test]
fn a_cut_while_a_received_snapshot_waits_leaves_the_old_or_the_new() {
    for seed in 0..32 {
        let disk = MemoryDisk::new();
        let snapshots = open(&disk).expect("opens");
        put(&snapshots, 1, 10_000).expect("writes");
        let mut writer = (snapshots.create(GROUP, 2, "head 2".into())).expect("begins");
        writer.write(&content(2, 10_000)).expect("writes");
        let file = writer.finish_beside().expect("is written");
        disk.run_out_of_descriptors(true);
        snapshots.install(GROUP, &file).expect_err("no sync");
        disk.fail_after(0);
        drop((file, snapshots));
        disk.power_cut(&Seeded::new(seed));
        disk.run_out_of_descriptors(false);
        let found = open(&disk).expect("opens");
        assert_eq!(found.damaged(), [] as [PathBuf; 0]);
        assert_whole(&found.newest(GROUP).expect("there"), 10_000);
    }
}
