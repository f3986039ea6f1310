//! When a replica takes its disk for short of room, and how it tells operators.

use std::time::Duration;

use halley_env::{Disk as _, MemoryDisk};
use metrics_exporter_prometheus::{PrometheusBuilder, PrometheusRecorder};

use crate::{
    cluster::{Cluster, pause::Within},
    replacing::until,
    small_disks::{on_disks_of, publish_keys},
};

const MB: u64 = 1_000_000;
const SHORT: &str = "the disk is short of room";
/// The replica that was down.
pub(crate) const LATE: usize = 2;

/// A lone replica of one shard with 5 MB of events. Its disk is full below 10 MB.
async fn with_five_megabytes() -> Cluster {
    let cluster = on_disks_of(1_000 * MB, 1, |cluster| {
        (cluster.shards, cluster.disk.free_min) = (1, 10 * MB);
        cluster.settings.retention.events_max = 100;
        cluster.settings.retention.bytes_max = 20 * MB;
    });
    let cluster = cluster.await;
    write_for_others(&cluster.places[0].disk);
    publish(&cluster, 0, 100).await;
    cluster
}

/// Takes so much of a disk that a tenth of it is over 10 MB, however little is free.
pub(crate) fn write_for_others(disk: &MemoryDisk) {
    let others = disk.open("/others".as_ref()).expect("it can be made");
    let written = others.write_at(&vec![0; 100_000_000], 0);
    written.expect("there is room");
}

/// Publishes so many events of 50 KB to each shard at a replica; all must be stored.
pub(crate) async fn publish(cluster: &Cluster, at: usize, events: usize) {
    let channels = cluster.channel_of_each_shard();
    for _ in 0..events {
        for channel in &channels {
            let published = cluster.publish_to(at, channel, 50_000).await;
            published.expect("it is stored");
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

/// What a replica's status says of its disk after its next looks at it.
async fn notices(cluster: &Cluster, index: usize) -> Vec<String> {
    tokio::time::sleep(Duration::from_secs(2)).await;
    let admin = cluster.replica(index).admin();
    let status = admin.status(Duration::from_secs(5)).await;
    let mut notices = status.expect("it has a cluster").notices;
    notices.retain(|notice| notice.contains("the disk"));
    notices
}

/// The value of `halley_replica_disk_` and this `name`, if it was ever set.
pub(crate) fn disk_metric(recorder: &PrometheusRecorder, name: &str) -> Option<u64> {
    let page = recorder.handle().render();
    let name = format!("halley_replica_disk_{name} ");
    let value = page.lines().find_map(|line| line.strip_prefix(&name));
    value.map(|value| value.parse().expect("a number"))
}

#[tokio::test(start_paused = true)]
async fn a_shortage_is_shown_while_it_lasts_and_counted_once() {
    let recorder = PrometheusBuilder::new().build_recorder();
    let _recording = metrics::set_default_local_recorder(&recorder);
    let names = [
        "short_of_room",
        "full",
        "shortages_total",
        "became_full_total",
    ];
    let shown = || names.map(|name| disk_metric(&recorder, name).unwrap_or(0));
    let cluster = with_five_megabytes().await;
    let disk = &cluster.places[0].disk;
    assert_eq!(
        (notices(&cluster, 0).await, shown()),
        (vec![], [0, 0, 0, 0])
    );

    disk.fill(11 * MB);
    let said = notices(&cluster, 0).await.concat();
    assert!(said.contains(SHORT), "{said}");
    assert_eq!(shown(), [1, 0, 1, 0]);
    let figures = said.split(' ').filter_map(|word| word.parse().ok());
    let [free, needed] = figures.collect::<Vec<u64>>()[..] else {
        panic!("two figures: {said}");
    };
    // The threshold, half of it, and the snapshot.
    assert!((20 * MB..21 * MB).contains(&needed), "{said}");
    assert!((10 * MB..needed).contains(&free), "{said}");

    disk.fill(MB);
    let said = notices(&cluster, 0).await.concat();
    assert!(said.contains("is full") && !said.contains(SHORT), "{said}");
    assert_eq!(shown(), [1, 1, 1, 1]);

    disk.set_capacity(1_000 * MB);
    assert_eq!(
        (notices(&cluster, 0).await, shown()),
        (vec![], [0, 0, 1, 1])
    );
    disk.fill(11 * MB);
    assert_eq!(notices(&cluster, 0).await.len(), 1);
    assert_eq!(shown(), [1, 0, 2, 1]);
    disk.fill(MB);
    assert_eq!(notices(&cluster, 0).await.len(), 1);
    assert_eq!(shown(), [1, 1, 2, 2]);
}

#[tokio::test(start_paused = true)]
async fn a_disk_that_cannot_be_looked_at_is_not_short_of_the_room_that_was_seen_last() {
    let cluster = with_five_megabytes().await;
    let disk = &cluster.places[0].disk;
    disk.fill(11 * MB);
    assert!(notices(&cluster, 0).await.concat().contains(SHORT));
    disk.hide_space(true);
    disk.set_capacity(1_000 * MB);
    publish(&cluster, 0, 400).await;
    let said = notices(&cluster, 0).await.concat();
    assert!(said.contains("cannot be looked at"), "{said}");
    assert!(!said.contains(SHORT), "{said}");
    assert_eq!(cluster.snapshots(0).len(), 2);

    disk.hide_space(false);
    assert_eq!(notices(&cluster, 0).await, [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn a_snapshot_that_found_no_room_is_no_shortage_once_it_is_not_due() {
    let cluster = on_disks_of(1_000 * MB, 1, |cluster| {
        (cluster.shards, cluster.disk.free_min) = (1, 100_000);
        cluster.keeping.snapshot_bytes = 6 * MB;
        cluster.settings.retention.events_max = 100;
        cluster.settings.retention.bytes_max = 20 * MB;
    });
    let cluster = cluster.await;
    publish(&cluster, 0, 110).await;
    cluster.places[0].disk.fill(3 * MB);
    publish(&cluster, 0, 20).await;
    // Until it pauses for 16 s between its tries.
    tokio::time::sleep(Duration::from_secs(14)).await;
    assert!(notices(&cluster, 0).await.concat().contains(SHORT));

    cluster.places[0].disk.set_capacity(1_000 * MB);
    let said = notices(&cluster, 0).await.concat();
    assert!(said.contains(&format!("{SHORT}: snapshots")), "{said}");
    // Keys count for more than they add to the log, which may now grow longer.
    publish_keys(&cluster).await;
    tokio::time::sleep(Duration::from_secs(30)).await;
    assert!(cluster.snapshots(0).is_empty());
    assert_eq!(notices(&cluster, 0).await, [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_is_short_of_room_gives_up_a_follower_that_lags_before_it_is_full() {
    let cluster = on_disks_of(1_000 * MB, 3, |cluster| {
        (cluster.shards, cluster.disk.free_min) = (1, 10 * MB);
        cluster.keeping.log_entries = 300;
    });
    let cluster = cluster.await;
    let leader = cluster.leader().await;
    publish(&cluster, leader, 400).await;
    let disk = &cluster.places[leader].disk;
    write_for_others(disk);
    disk.fill(14 * MB);
    assert!(notices(&cluster, leader).await.concat().contains(SHORT));
    let slow = cluster.address((leader + 1) % 3);
    cluster.net.slow_down(&slow, Duration::from_millis(2_500));

    let term = cluster.term().await;
    publish(&cluster, leader, 400).await;
    assert!(cluster.net.snapshots(&slow) > 0);
    assert_eq!(cluster.term().await, term, "it has handed over");
    cluster.assert_nobody_ended();
}

/// Three replicas of so many `shards` that keep 5 MB each. Their disks are full below 1 MB.
async fn three_that_keep_five_megabytes(shards: u16) -> Cluster {
    let cluster = on_disks_of(1_000 * MB, 3, |cluster| {
        (cluster.shards, cluster.disk.free_min) = (shards, MB);
        cluster.settings.retention.events_max = 100;
        cluster.settings.retention.bytes_max = 20 * MB;
    });
    cluster.await
}

/// The same, of which the last one stored so many events of each shard, missed 400, and starts with so many bytes `free`.
pub(crate) async fn with_a_late_replica(shards: u16, stored: usize, free: u64) -> Cluster {
    let mut cluster = three_that_keep_five_megabytes(shards).await;
    publish(&cluster, 0, stored).await;
    cluster.stop(LATE).await;
    publish(&cluster, 0, 400).await;
    write_for_others(&cluster.places[LATE].disk);
    cluster.places[LATE].disk.fill(free);
    let late = cluster.address(LATE);
    cluster.net.slow_down(&late, Duration::from_secs(1));
    cluster.start(LATE).await;
    cluster
}

#[tokio::test(start_paused = true)]
async fn a_leaders_snapshot_that_does_not_fit_is_a_shortage() {
    let cluster = with_a_late_replica(1, 0, 4 * MB).await;
    tokio::time::sleep(Duration::from_secs(10)).await;
    let said = notices(&cluster, LATE).await.concat();
    assert!(said.contains(SHORT), "{said}");

    cluster.places[LATE].disk.set_capacity(1_000 * MB);
    cluster.served(LATE).await;
    assert_eq!(notices(&cluster, LATE).await, [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn a_leaders_snapshot_needs_no_room_for_another_beside_it() {
    let recorder = PrometheusBuilder::new().build_recorder();
    let _recording = metrics::set_default_local_recorder(&recorder);
    // Enough for one snapshot, the threshold and the log, and not for two.
    let cluster = with_a_late_replica(1, 400, 10 * MB).await;
    let before = cluster.snapshots(LATE);
    cluster.served(LATE).await;
    assert_eq!(notices(&cluster, LATE).await, [""; 0]);
    assert_eq!(cluster.net.snapshots(&cluster.address(LATE)), 1);
    assert_ne!(cluster.snapshots(LATE), before);
    assert_eq!(disk_metric(&recorder, "short_of_room"), Some(0));
    assert_eq!(disk_metric(&recorder, "shortages_total"), None);
}

#[tokio::test(start_paused = true)]
async fn a_leaders_snapshot_that_only_waits_for_another_is_no_shortage() {
    let recorder = PrometheusBuilder::new().build_recorder();
    let _recording = metrics::set_default_local_recorder(&recorder);
    // Enough for one snapshot after the other, and not for both at once.
    let cluster = with_a_late_replica(2, 400, 9 * MB).await;
    let checks = || format!("{:?}", cluster.replica(LATE).checks());
    until("a refusal", async || checks().contains("waits for room")).await;
    cluster.served(LATE).await;
    assert_eq!(notices(&cluster, LATE).await, [""; 0]);
    assert_eq!(disk_metric(&recorder, "short_of_room"), Some(0));
    assert_eq!(disk_metric(&recorder, "shortages_total"), None);
}

#[tokio::test(start_paused = true)]
async fn leaders_snapshots_that_arrive_together_are_counted_together() {
    let recorder = PrometheusBuilder::new().build_recorder();
    let _recording = metrics::set_default_local_recorder(&recorder);
    // The start frees 0.8 MB more. Both fit at once, and leave less than the threshold and half as much again.
    let cluster = with_a_late_replica(2, 400, 10_300_000).await;
    cluster.served(LATE).await;
    assert_eq!(notices(&cluster, LATE).await, [""; 0]);
    assert_eq!(disk_metric(&recorder, "shortages_total"), Some(1));
}

/// Publishes at the first replica until so many snapshots of the one at `index` have paused after 3 MiB.
async fn pause_snapshots(cluster: &Cluster, index: usize, count: usize) {
    let pause = &cluster.places[index].hang.pause;
    pause.set(Within::Writing);
    let paused = async {
        while pause.count() < count {
            publish(cluster, 0, 1).await;
        }
    };
    let paused = tokio::time::timeout(Duration::from_secs(120), paused).await;
    paused.expect("snapshots become due");
    write_for_others(&cluster.places[index].disk);
}

/// Whether a replica takes its disk for short of room with so many bytes `free`.
async fn is_short_with(cluster: &Cluster, index: usize, free: u64) -> bool {
    cluster.places[index].disk.fill(free);
    notices(cluster, index).await.concat().contains(SHORT)
}

#[tokio::test(start_paused = true)]
async fn a_snapshot_under_way_counts_once_and_not_as_generously_as_it_has_booked() {
    let cluster = on_disks_of(1_000 * MB, 1, |cluster| {
        (cluster.shards, cluster.disk.free_min) = (1, 10 * MB);
    });
    let cluster = cluster.await;
    publish_keys(&cluster).await;
    pause_snapshots(&cluster, 0, 1).await;
    // It has booked over 15 MB. Of its keys and remembered answers 4 MB are yet to come, which must leave 15 MB.
    assert!(!is_short_with(&cluster, 0, 21 * MB).await);
    assert!(is_short_with(&cluster, 0, 18 * MB).await);
}

#[tokio::test(start_paused = true)]
async fn a_snapshot_under_way_does_not_shrink_with_its_shard() {
    let cluster = with_five_megabytes().await;
    pause_snapshots(&cluster, 0, 1).await;
    let channel = &cluster.channel_of_each_shard()[0];
    for _ in 0..100 {
        let published = cluster.publish_to(0, channel, 1).await;
        published.expect("it is stored");
    }
    // It has 2 MB left to write. They must leave 15 MB.
    assert!(!is_short_with(&cluster, 0, 18 * MB).await);
    assert!(is_short_with(&cluster, 0, 16 * MB).await);
}

#[tokio::test(start_paused = true)]
async fn own_snapshots_that_are_written_together_are_counted_together() {
    let cluster = on_disks_of(1_000 * MB, 1, |cluster| {
        cluster.disk.free_min = 10 * MB;
        cluster.settings.retention.events_max = 100;
        cluster.settings.retention.bytes_max = 20 * MB;
    });
    let cluster = cluster.await;
    publish(&cluster, 0, 400).await;
    pause_snapshots(&cluster, 0, 2).await;
    // Each has 2 MB left to write. They must leave 15 MB.
    assert!(!is_short_with(&cluster, 0, 20 * MB).await);
    assert!(is_short_with(&cluster, 0, 18 * MB).await);

    // One after the other they fit, once the oldest ones are gone.
    cluster.places[0].hang.pause.end();
    assert_eq!(notices(&cluster, 0).await, [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn a_leaders_snapshot_counts_beside_the_one_that_its_shard_is_writing() {
    // Its own has 2 MB left to write, the leader's has 5 MB. They must leave 1.5 MB.
    for (free, shortages) in [(8 * MB, Some(1)), (10 * MB, None)] {
        let recorder = PrometheusBuilder::new().build_recorder();
        let _recording = metrics::set_default_local_recorder(&recorder);
        let cluster = three_that_keep_five_megabytes(1).await;
        publish(&cluster, 0, 400).await;
        let follower = 1 + usize::from(cluster.leader().await == 1);
        pause_snapshots(&cluster, follower, 1).await;
        let (place, address) = (&cluster.places[follower], cluster.address(follower));
        cluster.net.unplug(&address);
        publish(&cluster, 0, 400).await;
        assert!(!is_short_with(&cluster, follower, free).await);

        cluster.net.slow_down(&address, Duration::from_secs(1));
        let answering = cluster.replica(follower).answering();
        cluster.net.plug(&address, answering);
        let unfinished = || cluster.unfinished(follower).len();
        until("the leader's comes", async || unfinished() == 2).await;
        tokio::time::sleep(Duration::from_secs(2)).await;
        assert_eq!(disk_metric(&recorder, "shortages_total"), shortages);

        place.hang.pause.end();
        cluster.served(follower).await;
        until("both end", async || unfinished() == 0).await;
        assert_eq!(cluster.net.snapshots(&address), 1);
        assert_eq!(notices(&cluster, follower).await, [""; 0]);
        cluster.assert_nobody_ended();
    }
}

#[tokio::test(start_paused = true)]
async fn a_snapshot_that_is_being_installed_counts_once_when_its_leader_is_lost() {
    let recorder = PrometheusBuilder::new().build_recorder();
    let _recording = metrics::set_default_local_recorder(&recorder);
    // Enough for one snapshot, and not for two.
    let cluster = with_a_late_replica(1, 400, 10 * MB).await;
    let (pause, before) = (&cluster.places[LATE].hang.pause, cluster.snapshots(LATE));
    pause.set(Within::Installing);
    until("it pauses", async || pause.count() == 1).await;
    cluster.net.unplug(&cluster.address(LATE));
    tokio::time::sleep(Duration::from_secs(5)).await;
    assert_eq!(cluster.unfinished(LATE).len(), 1);

    pause.end();
    until("it ends", async || cluster.unfinished(LATE).is_empty()).await;
    assert_eq!(notices(&cluster, LATE).await, [""; 0]);
    assert_ne!(cluster.snapshots(LATE).last(), before.last());
    assert_eq!(disk_metric(&recorder, "shortages_total"), None);
}
