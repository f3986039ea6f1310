//! openraft's own suite of log and state storage, over the write-ahead log on a disk in memory.

use std::{sync::Arc, time::Duration};

use halley_env::{Disk, InlineSpawn, MemoryDisk};
use halley_store::{GroupId, Snapshots, Wal, WalConfig};
use openraft::{
    EntryPayload, RaftLogReader as _, StorageError, StorageHelper,
    storage::{IOFlushed, RaftLogStorage as _},
    testing::log::{StoreBuilder, Suite},
    vote::RaftLeaderId as _,
};
use tokio::time::Instant;

use super::GroupLog;
use crate::{
    meta_machine::MetaMachine,
    raft::{
        Entry, LeaderId, LogId, Runtime, SnapshotMeta, StoredMembership, Types,
        machine::{GroupState, Machine as _},
        message::{self, SnapshotForm},
    },
};

/// A log with nothing in it, on a disk in memory.
fn empty() -> (Wal, GroupLog, Snapshots) {
    let disk: Arc<dyn Disk> = MemoryDisk::new();
    let config = WalConfig {
        directory: "/log".into(),
        segment_bytes: 1024 * 1024,
        cache_bytes: 1024,
    };
    let wal = Wal::open(Arc::clone(&disk), &InlineSpawn, config, Box::new(|_| ()));
    let wal = wal.expect("a new log opens");
    let snapshots = Snapshots::open(disk, "/snapshots".into()).expect("a directory");
    (wal.clone(), GroupLog::new(wal, GROUP), snapshots)
}

const GROUP: GroupId = GroupId(3);

struct Builder;

type Built = (Wal, GroupLog, GroupState);

impl StoreBuilder<Types, GroupLog, GroupState, Wal> for Builder {
    async fn build(&self) -> Result<Built, StorageError<Types>> {
        let (wal, log, snapshots) = empty();
        let machine = Arc::new(MetaMachine::default());
        let state = GroupState::new(
            GROUP,
            machine,
            snapshots,
            Arc::default(),
            Arc::new(InlineSpawn),
        );
        Ok((wal, log, state))
    }
}

#[tokio::test]
async fn openrafts_suite_is_passed() {
    let passed = Box::pin(Runtime::within(1, Suite::test_all(Builder))).await;
    passed.expect("the suite is passed");
}

#[tokio::test]
async fn what_comes_behind_a_hole_is_not_read() {
    let (_wal, mut log, _snapshots) = empty();
    let entry = |index| Entry {
        log_id: LogId::new(LeaderId::new(1, 1), index),
        payload: EntryPayload::Blank,
    };
    let appended = log.append((1..=9).map(entry), IOFlushed::noop()).await;
    appended.expect("entries in order");
    let purged = log.purge(entry(4).log_id).await;
    purged.expect("a purge");
    let first = |entries: Vec<Entry>| entries.first().map(|entry| entry.log_id.index);
    let read = log.limited_get_log_entries(3, 9).await;
    assert_eq!(first(read.expect("readable")), None);
    let read = log.limited_get_log_entries(5, 9).await;
    assert_eq!(first(read.expect("readable")), Some(5));
}

/// Releases before this one could leave such a disk: a snapshot counted when it was received. A crash between
/// installing one and purging still leaves the last of these.
#[tokio::test]
async fn a_log_gives_way_to_a_snapshot_that_speaks_against_it() {
    let place = |term, index| LogId::new(LeaderId::new(term, 1), index);
    // The log ends in entries of `term` 2 through `last`; the snapshot stands at `at`.
    for (last, at) in [(9, place(3, 5)), (9, place(3, 9)), (7, place(1, 8))] {
        let (wal, mut log, snapshots) = empty();
        let entry = |index| Entry {
            log_id: place(if index < 3 { 1 } else { 2 }, index),
            payload: EntryPayload::Blank,
        };
        let appended = log.append((0..=last).map(entry), IOFlushed::noop()).await;
        appended.expect("entries in order");
        let machine = Arc::new(MetaMachine::default());
        let head = SnapshotForm::from(&SnapshotMeta {
            last_log_id: Some(at),
            last_membership: StoredMembership::default(),
        });
        let mut writer = snapshots
            .create(GROUP, at.index, message::encode(&head))
            .expect("begins");
        let frozen = machine.freeze();
        frozen
            .write(&mut |piece| writer.write(piece))
            .expect("writes");
        writer.finish().expect("it counts");

        log.yield_to(at).expect("reads");
        assert_eq!(log.last().expect("reads"), Some(at));
        // Whoever was told of the entries that are gone must not take this disk for an old copy.
        let furthest = log.furthest().expect("reads");
        assert_eq!(furthest, Some(at.max(place(2, last))));
        let mut state = GroupState::new(
            GROUP,
            machine,
            snapshots,
            Arc::default(),
            Arc::new(InlineSpawn),
        );
        let mut helper = StorageHelper::new(&mut log, &mut state).with_id(1);
        let found = Box::pin(Runtime::within(1, helper.get_initial_state())).await;
        found.expect("Raft begins");
        let appended = log
            .append(
                [Entry {
                    log_id: place(4, at.index + 1),
                    payload: EntryPayload::Blank,
                }],
                IOFlushed::noop(),
            )
            .await;
        appended.expect("it goes on above the snapshot");
        drop(wal);
    }
}

#[tokio::test]
async fn a_log_that_agrees_with_its_snapshot_keeps_everything() {
    let (_wal, mut log, _snapshots) = empty();
    let place = |index| LogId::new(LeaderId::new(1, 1), index);
    let entry = |index| Entry {
        log_id: place(index),
        payload: EntryPayload::Blank,
    };
    let appended = log.append((0..=9).map(entry), IOFlushed::noop()).await;
    appended.expect("entries in order");
    log.yield_to(place(4)).expect("reads");
    assert_eq!(log.kept().expect("reads").len(), 10);
}

#[tokio::test(start_paused = true)]
async fn a_group_waits_ten_seconds_for_a_descriptor_to_read_its_old_entries() {
    let disk = MemoryDisk::new();
    let config = WalConfig {
        directory: "/log".into(),
        segment_bytes: 4_096,
        cache_bytes: 0,
    };
    let wal = Wal::open(disk.clone(), &InlineSpawn, config, Box::new(|_| ()));
    let wal = wal.expect("a new log opens");
    let mut log = GroupLog::new(wal.clone(), GROUP);
    let founders = [crate::identity::NodeId::new(1).expect("an id")].into();
    log.begin_with(&founders).await.expect("it begins");
    let (report, durable) = super::report();
    let others = vec![vec![0; 3_000].into(); 20];
    wal.append(GroupId(4), 0, others, report).expect("they fit");
    durable.await.expect("they are written");

    disk.run_out_of_descriptors(true);
    let began = Instant::now();
    let error = log.try_get_log_entries(0..1).await.expect_err("no file");
    assert!(halley_env::is_out_of_descriptors(&error), "{error}");
    assert_eq!(began.elapsed(), Duration::from_millis(9_900));

    let freed = async {
        tokio::time::sleep(Duration::from_secs(9)).await;
        disk.run_out_of_descriptors(false);
    };
    let mut reader = log.clone();
    let (read, truncated, ()) = tokio::join!(
        reader.try_get_log_entries(0..1),
        log.truncate_after(Some(LogId::new(LeaderId::new(0, 1), 0))),
        freed
    );
    assert_eq!(read.expect("it has waited").len(), 1);
    truncated.expect("it has waited");
}
