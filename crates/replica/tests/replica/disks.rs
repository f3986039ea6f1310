//! What a replica keeps on its disk while another one lags, and where the disk is nearly full, damaged or an old copy.

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use halley_env::{Disk as _, MemoryDisk};
use halley_log::ShardLog as _;
use halley_replica::{DiskBounds, Keeping};
use halley_shard::{Retention, Settings, level};

use crate::cluster::{self, Cluster};

/// Bytes of an event's data.
const EVENT_BYTES: usize = 4_000;
/// Bytes of a segment: about seven events.
const SEGMENT_BYTES: u64 = 32 * 1024;
/// What others have on a disk.
const OTHERS_BYTES: usize = 32 * 1024 * 1024;

async fn three(seed: u64) -> Cluster {
    small_segments(3, seed).await
}

/// Replicas of one shard, which snapshot it every few events. A disk is full when a tenth of it is free.
pub(crate) async fn small_segments(replicas: usize, seed: u64) -> Cluster {
    let mut cluster = Cluster::new(replicas, seed);
    cluster.shards = 1;
    cluster.settings = Settings {
        retention: Retention {
            events_max: 5,
            ..Retention::default()
        },
        ..Settings::default()
    };
    cluster.keeping = Keeping {
        segment_bytes: SEGMENT_BYTES,
        snapshot_bytes: 20_000,
        log_entries: 2,
        ..Keeping::default()
    };
    cluster.disk = DiskBounds {
        ballast_max: 0,
        free_min: u64::MAX,
    };
    cluster.start_all().await;
    for index in 0..replicas {
        cluster.served(index).await;
    }
    cluster
}

/// Publishes at `at` until `done`, which must be so within `most`.
pub(crate) async fn publish_until(
    cluster: &Cluster,
    at: usize,
    most: Duration,
    done: impl Fn() -> bool,
) {
    let publishing = async {
        while !done() {
            cluster.publish(at, EVENT_BYTES).await;
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    let published = tokio::time::timeout(most, publishing).await;
    assert!(published.is_ok(), "not within {most:?}");
}

/// Publishes at `at` for 1.5 s without waiting for answers. Every event must be stored.
async fn publish_each_millisecond(cluster: &Cluster, at: usize) {
    let publishes = (0..1_500).map(async |ms| {
        tokio::time::sleep(Duration::from_millis(ms)).await;
        cluster.publish(at, 1).await
    });
    futures_util::future::join_all(publishes).await;
}

/// Publishes at `at` until a replica has two other snapshots than now.
async fn renew_snapshots(cluster: &Cluster, index: usize, at: usize, most: Duration) {
    let old: Vec<PathBuf> = cluster.snapshots(index);
    let are_new = || {
        let now = cluster.snapshots(index);
        now.len() >= 2 && !now.iter().any(|one| old.contains(one))
    };
    publish_until(cluster, at, most, are_new).await;
}

/// Has others write on a disk until so many bytes are free.
pub(crate) fn fill(disk: &MemoryDisk, free: u64) {
    let others = disk.open("/others".as_ref()).expect("it can be made");
    let written = others.write_at(&vec![0; OTHERS_BYTES], 0);
    written.expect("there is room");
    disk.fill(free);
}

/// Numbers of the oldest and the newest segment of a replica's log.
pub(crate) fn segments(cluster: &Cluster, index: usize) -> (u64, u64) {
    let files = cluster.files(index, "/data/node/log/").into_iter();
    let numbers = files.filter_map(|path| path.file_stem()?.to_str()?.parse().ok());
    let numbers: Vec<u64> = numbers.collect();
    let (oldest, newest) = (numbers.iter().min(), numbers.iter().max());
    (*oldest.expect("one"), *newest.expect("one"))
}

#[tokio::test(start_paused = true)]
async fn a_replica_that_lags_holds_up_no_snapshots() {
    let cluster = three(80).await;
    let leader = cluster.leader().await;
    let (slow, other) = ((leader + 1) % 3, (leader + 2) % 3);
    // It always answers before it is given up.
    let address = cluster.address(slow);
    cluster
        .net
        .slow_down(&address, Duration::from_millis(2_500));
    cluster.publish(leader, EVENT_BYTES).await;
    while cluster.lacks(leader, slow).await > 0 {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    // From here on it takes two messages, and so five seconds, until it has what the first snapshot holds.
    for _ in 0..2 {
        renew_snapshots(&cluster, leader, leader, Duration::from_secs(2)).await;
    }
    assert!(cluster.lacks(leader, slow).await > 0);
    // Nor is the log kept for it by who does not lead any more.
    let replica = cluster.places[leader].replica.as_ref().expect("it runs");
    replica.hand_over(Duration::from_secs(1)).await;
    while cluster.leader().await == leader {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    cluster.net.heal();
    let most = Duration::from_secs(60);
    renew_snapshots(&cluster, leader, other, most).await;
    let (_, newest) = segments(&cluster, leader);
    let is_purged = || segments(&cluster, leader).0 > newest;
    publish_until(&cluster, other, most, is_purged).await;
    cluster.assert_nobody_ended();
}

#[tokio::test(start_paused = true)]
async fn a_replica_that_lags_far_is_sent_a_snapshot() {
    let cluster = three(84).await;
    let leader = cluster.leader().await;
    let slow = (leader + 1) % 3;
    let address = cluster.address(slow);
    cluster
        .net
        .slow_down(&address, Duration::from_millis(2_500));
    cluster.publish(leader, EVENT_BYTES).await;
    while cluster.lacks(leader, slow).await > 0 {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    // Its stream goes on, always too late.
    assert_eq!(cluster.net.snapshots(&address), 0);
    let is_sent_one = || cluster.net.snapshots(&address) > 0;
    publish_until(&cluster, leader, Duration::from_secs(60), is_sent_one).await;
    let (_, newest) = segments(&cluster, leader);
    let is_purged = || segments(&cluster, leader).0 > newest;
    publish_until(&cluster, leader, Duration::from_secs(60), is_purged).await;
    cluster.net.heal();
    while cluster.lacks(leader, slow).await > 0 {
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    cluster.assert_nobody_ended();
}

#[tokio::test(start_paused = true)]
async fn a_snapshot_that_is_found_damaged_when_it_is_sent_is_written_again() {
    let mut cluster = three(85).await;
    let leader = cluster.leader().await;
    let (behind, other) = ((leader + 1) % 3, (leader + 2) % 3);
    cluster.stop(behind).await;
    for _ in 0..2 {
        renew_snapshots(&cluster, leader, leader, Duration::from_secs(60)).await;
    }
    // Whatever snapshot and purge were due are done by now, and without a majority no other becomes due.
    cluster.stop(other).await;
    tokio::time::sleep(Duration::from_secs(2)).await;
    let disk = cluster.places[leader].disk.clone();
    let address = cluster.address(behind);
    cluster.start(behind).await;
    // The second time, nothing has been applied since the damaged one.
    for _ in 0..2 {
        let newest = cluster.snapshots(leader).pop().expect("one");
        disk.flip_bit(&newest, 40_001).expect("it is there");
        let damaged = content(&disk, &newest);
        let written_again = async {
            while content(&disk, &cluster.snapshots(leader).pop().expect("one")) == damaged {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        };
        let written = tokio::time::timeout(Duration::from_secs(30), written_again).await;
        written.expect("it is written again");
    }
    cluster.served(behind).await;
    assert!(cluster.net.snapshots(&address) > 2);
    cluster.publish(behind, EVENT_BYTES).await;
    cluster.assert_nobody_ended();
}

pub(crate) fn content(disk: &MemoryDisk, path: &Path) -> Vec<u8> {
    let file = disk.open(path).expect("it is there");
    let length = file.length().expect("it has a length");
    let mut bytes = vec![0; usize::try_from(length).expect("it is small")];
    file.read_at(&mut bytes, 0).expect("it can be read");
    bytes
}

#[tokio::test(start_paused = true)]
async fn a_nearly_full_disk_keeps_no_log_that_nobody_needs() {
    let cluster = three(81).await;
    let leader = cluster.leader().await;
    let full = (leader + 1) % 3;
    // Less than a tenth, and more than a quarter of that.
    fill(&cluster.places[full].disk, 3 * 1024 * 1024);
    let (_, before) = segments(&cluster, full);
    let has_taken_much = || segments(&cluster, full).1 >= before + 40;
    publish_until(&cluster, leader, Duration::from_secs(60), has_taken_much).await;
    let (oldest, newest) = segments(&cluster, full);
    assert!(newest - oldest < 20, "{oldest} to {newest}");
    cluster.assert_nobody_ended();
}

#[tokio::test(start_paused = true)]
async fn a_snapshot_on_its_way_does_not_take_the_last_room() {
    let mut cluster = three(82).await;
    let leader = cluster.leader().await;
    let late = (leader + 1) % 3;
    cluster.stop(late).await;
    let before = cluster.snapshots(late);
    for _ in 0..3 {
        renew_snapshots(&cluster, leader, leader, Duration::from_secs(10)).await;
    }
    // What it lacks is purged by now.
    tokio::time::sleep(Duration::from_secs(10)).await;
    let address = cluster.address(late);
    cluster.net.slow_down(&address, Duration::from_secs(2));
    cluster.start(late).await;
    while cluster.unfinished(late).is_empty() {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    // Enough for the snapshot, and less than is to be left to the log.
    fill(&cluster.places[late].disk, 400 * 1024);
    while !cluster.unfinished(late).is_empty() {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    assert_eq!(cluster.snapshots(late), before);
    cluster.places[late].disk.set_capacity(1 << 40);
    cluster.net.heal();
    cluster.served(late).await;
    assert_ne!(cluster.snapshots(late), before);
    cluster.assert_nobody_ended();
}

#[tokio::test(start_paused = true)]
async fn an_unfinished_snapshot_that_filled_the_disk_does_not_keep_a_replica_from_starting() {
    let mut cluster = Cluster::new(1, 83);
    cluster.start(0).await;
    cluster.served(0).await;
    cluster.stop(0).await;
    let disk = &cluster.places[0].disk;
    let path = "/data/node/snapshots/1-00000000000000000009.1.tmp";
    let left = disk.open(path.as_ref()).expect("it can be made");
    let written = left.write_at(&vec![0; OTHERS_BYTES], 0);
    written.expect("there is room");
    disk.fill(0);
    cluster.start(0).await;
    cluster.served(0).await;
    assert_eq!(cluster.publish(0, EVENT_BYTES).await, 1);
    cluster.assert_nobody_ended();
}

#[tokio::test(start_paused = true)]
async fn replicas_without_room_are_ready_for_readers_once_none_has_any() {
    let cluster = three(85).await;
    let replicas = cluster.places.iter().map(|place| place.replica.as_ref());
    let replicas: Vec<_> = replicas.map(|replica| replica.expect("it runs")).collect();
    let is_ready = |index: usize| replicas[index].checks().iter().all(|check| check.ok);
    fill(&cluster.places[0].disk, 3 * 1024 * 1024);
    while is_ready(0) {
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    assert_eq!(replicas[0].obstacle(), None, "the others store");
    for place in &cluster.places[1..] {
        fill(&place.disk, 3 * 1024 * 1024);
    }
    while !(0..3).all(is_ready) || replicas.iter().any(|one| one.obstacle().is_none()) {
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    for place in &cluster.places {
        place.disk.set_capacity(1 << 40);
    }
    while replicas.iter().any(|one| one.obstacle().is_some()) {
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    cluster.publish(0, 10).await;
    cluster.assert_nobody_ended();
}

#[tokio::test(start_paused = true)]
async fn an_old_copy_sends_its_readers_away_and_ends_when_it_is_replaced() {
    let mut cluster = three(86).await;
    cluster.stop(2).await;
    let copy = cluster.places[2].disk.copy();
    cluster.start(2).await;
    cluster.served(2).await;
    cluster.stop(2).await;
    cluster.places[2].disk = copy;
    cluster.start(2).await;
    let old = cluster.places[2].replica.clone().expect("it runs");
    let within = Duration::from_secs(10);
    let left = tokio::time::timeout(within, old.replaced()).await;
    left.expect("its readers are sent away");
    assert!(old.lag().is_some());

    let new = cluster.add();
    cluster.start(new).await;
    let admin = cluster.places[0].replica.as_ref().expect("it runs").admin();
    let ended = || cluster.places[2].ended.lock().expect("a list").clone();
    let replacing = async {
        while admin.replace("n3", "n4", within).await.is_err() {
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
        while !ended().iter().any(|why| why.contains("was replaced")) {
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
    };
    let replaced = tokio::time::timeout(Duration::from_secs(180), replacing).await;
    replaced.expect("it hears of its replacement");
}

#[tokio::test(start_paused = true)]
async fn no_publish_is_refused_for_one_full_disk_that_leads_or_is_elected() {
    for seed in cluster::seeds(140..146) {
        let cluster = three(seed).await;
        let full = cluster.leader().await;
        fill(&cluster.places[full].disk, 3 * 1024 * 1024);
        publish_each_millisecond(&cluster, full).await;
        let next = cluster.leader().await;
        assert_ne!(next, full);
        cluster.net.silence(&cluster.address(next));
        publish_each_millisecond(&cluster, full).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_hands_over_does_not_stand_against_a_slow_successor() {
    // With its quick disk it would win the next term, before its successor is heard.
    for seed in cluster::seeds(160..166) {
        let cluster = three(seed).await;
        let (full, term) = (cluster.leader().await, cluster.term().await);
        for step in [1, 2] {
            cluster.places[(full + step) % 3].hang.delay_syncs(450);
        }
        fill(&cluster.places[full].disk, 3 * 1024 * 1024);
        tokio::time::sleep(Duration::from_secs(10)).await;
        assert_ne!(cluster.leader().await, full, "seed {seed}");
        assert_eq!(cluster.term().await, term + 1, "seed {seed}");
    }
}

#[tokio::test(start_paused = true)]
async fn no_publish_is_refused_when_a_leaders_disk_fills_again_in_one_term() {
    let cluster = three(146).await;
    let (leader, term) = (cluster.leader().await, cluster.term().await);
    // The first time the others are full before it, so it keeps the shard.
    for index in [(leader + 1) % 3, (leader + 2) % 3, leader] {
        fill(&cluster.places[index].disk, 3 * 1024 * 1024);
        tokio::time::sleep(Duration::from_secs(3)).await;
    }
    let refused = cluster.publish_to(leader, "/a", 1).await;
    let why = refused.expect_err("no disk has room").to_string();
    assert!(why.contains("the disk"), "{why}");
    for index in [leader, (leader + 1) % 3, (leader + 2) % 3] {
        cluster.places[index].disk.set_capacity(1 << 40);
        tokio::time::sleep(Duration::from_secs(3)).await;
    }
    assert_eq!(cluster.term().await, term);

    fill(&cluster.places[leader].disk, 3 * 1024 * 1024);
    publish_each_millisecond(&cluster, leader).await;
    assert_ne!(cluster.leader().await, leader);
}

#[tokio::test(start_paused = true)]
async fn the_log_is_kept_for_a_follower_while_an_old_snapshot_is_freed() {
    for is_still_freeing in [true, false] {
        let mut cluster = three(147).await;
        let leader = cluster.leader().await;
        let (behind, most) = ((leader + 1) % 3, Duration::from_secs(60));
        let hang = cluster.places[leader].hang.clone();
        renew_snapshots(&cluster, leader, leader, most).await;
        tokio::time::sleep(Duration::from_secs(2)).await;
        cluster.stop(behind).await;
        // The follower misses two snapshots. The writer of the second is held.
        for holds in [false, true] {
            hang.hold_snapshots(holds);
            let before = cluster.snapshots(leader);
            let has_another = || cluster.snapshots(leader) != before;
            publish_until(&cluster, leader, most, has_another).await;
            tokio::time::sleep(Duration::from_secs(2)).await;
        }
        hang.hold_snapshots(is_still_freeing);
        tokio::time::sleep(Duration::from_secs(5)).await;

        cluster.start(behind).await;
        cluster.served(behind).await;
        let sent = cluster.net.snapshots(&cluster.address(behind));
        assert_eq!(sent == 0, is_still_freeing, "{sent} snapshots were sent");
        cluster.assert_nobody_ended();
    }
}

#[tokio::test(start_paused = true)]
async fn a_replica_notices_that_the_last_block_of_its_log_was_lost_while_it_was_stopped() {
    let mut cluster = Cluster::new(1, 41);
    cluster.start_all().await;
    cluster.served(0).await;
    while cluster.log(0).feature_level() < level::NOTED_LOG_END {
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    cluster.publish(0, 10).await;
    cluster.stop(0).await;
    let disk = &cluster.places[0].disk;
    let log = disk.open(Path::new("/data/node/log/0000000000000001.wal"));
    let log = log.expect("it is there");
    let mut bytes = vec![0; log.length().expect("it is there") as usize];
    log.read_at(&mut bytes, 0).expect("it is whole");
    let end = bytes.iter().rposition(|byte| *byte != 0).expect("frames");
    log.write_at(&[0; 512], end as u64 - 511).expect("written");
    cluster.start(0).await;
    let files = cluster.places[0].disk.files();
    let is_aside = |path: &PathBuf| path.starts_with("/data/node.damaged-1");
    assert!(files.iter().any(|it| is_aside(&it.0)), "{files:?}");
}
