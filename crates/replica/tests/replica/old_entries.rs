//! Entries that are only on the disk by now: those that a follower lacks, and those of quiet groups, which keep old files.

use std::time::Duration;

use tokio::time::{sleep, timeout};

use crate::{
    cluster::Cluster,
    disks::{content, publish_until, segments, small_segments},
};

const MINUTE: Duration = Duration::from_secs(60);

/// How often the log of the first node names its address, which only entries of the group meta do.
fn addresses_in_log(cluster: &Cluster) -> usize {
    let (disk, address) = (&cluster.places[0].disk, cluster.address(0));
    let files = cluster.files(0, "/data/node/log/").into_iter();
    let bytes: Vec<u8> = files.flat_map(|file| content(disk, &file)).collect();
    let windows = bytes.windows(address.len());
    windows.filter(|it| *it == address.as_bytes()).count()
}

/// Damages all that the log of `node` has so far, as one bad stretch of a disk does.
fn damage_log(cluster: &Cluster, node: usize) {
    let disk = &cluster.places[node].disk;
    let first = &cluster.files(node, "/data/node/log/")[0];
    let written = content(disk, first).iter().rposition(|byte| *byte != 0);
    for at in 0..written.expect("it has entries") as u64 {
        disk.flip_bit(first, 8 * at).expect("it is there");
    }
}

async fn restart_with_its_disk(cluster: &mut Cluster, node: usize) {
    cluster.start(node).await;
    let aside = cluster.files(node, "/data/node.damaged-1");
    assert!(aside.is_empty(), "{aside:?}");
    cluster.served(node).await;
}

#[tokio::test(start_paused = true)]
async fn a_damaged_old_entry_gives_way_to_a_snapshot() {
    for node in 0..3 {
        let mut cluster = small_segments(3, 310).await;
        damage_log(&cluster, node);
        let (damaged, _) = segments(&cluster, node);
        publish_until(&cluster, 0, MINUTE, || segments(&cluster, node).0 > damaged).await;
        cluster.stop(node).await;
        restart_with_its_disk(&mut cluster, node).await;
        cluster.assert_nobody_ended();
    }
}

#[tokio::test(start_paused = true)]
async fn a_lone_replica_outlasts_a_damaged_old_entry_and_a_damaged_snapshot_in_its_place() {
    let mut cluster = small_segments(1, 311).await;
    damage_log(&cluster, 0);
    let (damaged, _) = segments(&cluster, 0);
    publish_until(&cluster, 0, MINUTE, || segments(&cluster, 0).0 > damaged).await;
    let newest = cluster.publish(0, 1).await;
    cluster.stop(0).await;

    let mut snapshots = cluster.files(0, "/data/node/snapshots/").into_iter();
    let of_meta = snapshots.rfind(|path| path.to_string_lossy().contains("/0-"));
    let flipped = cluster.places[0].disk.flip_bit(&of_meta.expect("one"), 801);
    flipped.expect("it is there");
    restart_with_its_disk(&mut cluster, 0).await;
    assert_eq!(cluster.publish(0, 1).await, newest + 1);
    cluster.assert_nobody_ended();
}

/// Only blocking work waits for a disk that hangs, so a read on Raft's own thread would get through.
#[tokio::test(start_paused = true)]
async fn what_a_follower_lacks_is_not_read_on_the_thread_of_raft() {
    let cluster = Cluster::three(312).await;
    let leader = cluster.leader().await;
    let behind = (leader + 1) % 3;
    let (from, to) = (cluster.address(leader), cluster.address(behind));
    cluster.net.cut(&from, &to);
    // More than the one message that Raft reads ahead of its next try.
    for _ in 0..15 {
        cluster.publish(leader, 200_000).await;
    }
    // They leave the memory.
    sleep(Duration::from_secs(2)).await;
    cluster.places[leader].hang.set(true);
    cluster.net.heal();
    sleep(Duration::from_secs(3)).await;
    assert!(cluster.lacks(leader, behind).await > 0);
    cluster.places[leader].hang.set(false);
    let catching_up = async {
        while cluster.lacks(leader, behind).await > 0 {
            sleep(Duration::from_millis(10)).await;
        }
    };
    let caught_up = timeout(Duration::from_secs(1), catching_up).await;
    caught_up.expect("it only waited for the disk");
}

#[tokio::test(start_paused = true)]
async fn old_entries_are_copied_once_however_slow_the_disk_is() {
    let cluster = small_segments(1, 313).await;
    let (before, (first, _)) = (addresses_in_log(&cluster), segments(&cluster, 0));
    assert!(before > 0);
    cluster.places[0].hang.delay_syncs(900);
    publish_until(&cluster, 0, 5 * MINUTE, || segments(&cluster, 0).0 > first).await;
    cluster.publish(0, 1).await;
    assert_eq!(addresses_in_log(&cluster), before);
}

#[tokio::test(start_paused = true)]
async fn what_a_follower_lacks_of_closed_files_waits_for_a_descriptor() {
    let mut cluster = Cluster::new(3, 314);
    (cluster.shards, cluster.keeping.segment_bytes) = (1, 64 * 1024);
    cluster.start_all().await;
    for index in 0..3 {
        cluster.served(index).await;
    }
    let leader = cluster.leader().await;
    let behind = (leader + 1) % 3;
    let (from, to) = (cluster.address(leader), cluster.address(behind));
    cluster.net.cut(&from, &to);
    // A file each; more than stay open, and than Raft reads ahead.
    for _ in 0..30 {
        cluster.publish(leader, 200_000).await;
    }
    // They leave the memory.
    sleep(Duration::from_secs(2)).await;
    cluster.places[leader].disk.run_out_of_descriptors(true);
    cluster.net.heal();
    sleep(Duration::from_secs(15)).await;
    cluster.assert_nobody_ended();
    assert!(cluster.lacks(leader, behind).await > 0);
    cluster.places[leader].disk.run_out_of_descriptors(false);
    let catching_up = async {
        while cluster.lacks(leader, behind).await > 0 {
            sleep(Duration::from_millis(10)).await;
        }
    };
    let caught_up = timeout(Duration::from_secs(1), catching_up).await;
    caught_up.expect("it only waited for a descriptor");
    assert!(cluster.snapshots(behind).is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_snapshot_waits_for_a_descriptor() {
    let mut cluster = Cluster::new(1, 315);
    (cluster.shards, cluster.settings.retention.events_max) = (1, 5);
    (cluster.keeping.snapshot_bytes, cluster.keeping.log_entries) = (100_000, 2);
    cluster.start(0).await;
    cluster.served(0).await;
    cluster.places[0].disk.run_out_of_descriptors(true);
    for _ in 0..20 {
        cluster.publish(0, 50_000).await;
    }
    sleep(Duration::from_secs(15)).await;
    cluster.assert_nobody_ended();
    assert!(cluster.snapshots(0).is_empty());
    cluster.places[0].disk.run_out_of_descriptors(false);
    sleep(Duration::from_secs(5)).await;
    assert_eq!(cluster.snapshots(0).len(), 1);
}
