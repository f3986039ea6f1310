//! How long the log that several busy shards share becomes, and how often they write snapshots for that.

use std::time::Duration;

use halley_env::{MemoryDisk, Space};
use metrics_exporter_prometheus::PrometheusBuilder;

use crate::{
    cluster::{Cluster, pause::Within},
    shortages::{disk_metric, publish, write_for_others},
    small_disks::on_disks_of,
};

const MB: u64 = 1_000_000;
/// Events of each shard: four times what it holds.
const EVENTS: usize = 400;
/// Segments of a log that is twice what all four shards hold, 8 more, and those that are made ready or begun between two looks.
const LONG: usize = 170;
/// The same where each shard's own is cut once it has 4 MiB, and so cannot be copied.
const SHORT: usize = 85;

/// A lone replica of four shards with 5 MB each, which has inodes to spare for so many `files`. Its disk is full below 10 MB.
async fn four_shards(files: u64, change: impl FnOnce(&MemoryDisk)) -> Cluster {
    let cluster = on_disks_of(1_000 * MB, 1, |cluster| {
        (cluster.shards, cluster.disk.free_min) = (4, 10 * MB);
        cluster.settings.retention.events_max = 100;
        cluster.settings.retention.bytes_max = 20 * MB;
    });
    let cluster = cluster.await;
    write_for_others(&cluster.places[0].disk);
    change(&cluster.places[0].disk);
    cluster.places[0].disk.show_inodes(Space {
        total: 5_000,
        available: 2_048 + files,
    });
    cluster.replica(0).allow_longer_log(true);
    publish(&cluster, 0, 200).await;
    cluster
}

fn segments_now(cluster: &Cluster) -> usize {
    cluster.files(0, "/data/node/log/").len()
}

/// Publishes until the log has so many segments.
async fn grow_to(cluster: &Cluster, segments: usize) {
    let grown = async {
        while segments_now(cluster) < segments {
            publish(cluster, 0, 1).await;
        }
    };
    let grown = tokio::time::timeout(Duration::from_secs(60), grown).await;
    grown.expect("the log grows");
}

/// Publishes [`EVENTS`]; how many snapshots the first shard writes meanwhile, and the most segments that the log has.
async fn snapshots_and_segments(cluster: &Cluster) -> (usize, usize) {
    let (mut newest, mut snapshots, mut segments) = (cluster.snapshots(0).pop(), 0, 0);
    for _ in 0..EVENTS {
        publish(cluster, 0, 1).await;
        let before = std::mem::replace(&mut newest, cluster.snapshots(0).pop());
        snapshots += usize::from(before != newest);
        segments = segments_now(cluster).max(segments);
    }
    cluster.assert_nobody_ended();
    (snapshots, segments)
}

#[tokio::test(start_paused = true)]
async fn busy_shards_write_about_as_many_bytes_of_snapshots_as_of_events() {
    let cluster = four_shards(1_000, MemoryDisk::rule_out_quota).await;
    let (snapshots, segments) = snapshots_and_segments(&cluster).await;
    assert!((3..=4).contains(&snapshots), "{snapshots}");
    assert!(segments <= LONG, "{segments}");
    let open = cluster.places[0].disk.most_open_files();
    assert!(open <= 40, "{open}");
}

#[tokio::test(start_paused = true)]
async fn the_log_leaves_inodes_for_the_time_that_snapshots_take() {
    // Fifteen are for snapshots, and two thirds of the others are 100. Copies of short logs come on top.
    let cluster = four_shards(165, MemoryDisk::rule_out_quota).await;
    let (_, segments) = snapshots_and_segments(&cluster).await;
    assert!((100..=125).contains(&segments), "{segments}");
}

#[tokio::test(start_paused = true)]
async fn slow_snapshots_hurry_before_the_log_runs_out_of_inodes() {
    for (files, hurry) in [(165, true), (1_000, false)] {
        let cluster = four_shards(files, MemoryDisk::rule_out_quota).await;
        let pause = &cluster.places[0].hang.pause;
        pause.set(Within::Writing);
        grow_to(&cluster, 180).await;
        assert!(pause.count() > 0);
        let before = pause.unhurried_syncs();
        pause.end();
        tokio::time::sleep(Duration::from_millis(10)).await;
        assert_eq!(pause.unhurried_syncs() == before, hurry, "{files}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_longer_log_stands_in_for_damaged_snapshots() {
    let mut cluster = four_shards(1_000, MemoryDisk::rule_out_quota).await;
    publish(&cluster, 0, EVENTS).await;
    grow_to(&cluster, 150).await;
    let channels = cluster.channel_of_each_shard();
    let before = cluster.publish_to(0, &channels[0], 1).await;
    cluster.stop(0).await;
    let newest = cluster.snapshots(0).pop().expect("it has two");
    let flipped = cluster.places[0].disk.flip_bit(&newest, 4_001);
    flipped.expect("it is there");

    cluster.start(0).await;
    cluster.served(0).await;
    assert!(!cluster.snapshots(0).contains(&newest));
    let after = cluster.publish_to(0, &channels[0], 1).await;
    assert_eq!(after.expect("it is stored"), before.expect("it was") + 1);
    cluster.assert_nobody_ended();
}

#[tokio::test(start_paused = true)]
async fn the_log_stays_short_where_its_room_is_not_known_or_not_allowed() {
    let under_quota = four_shards(1_000, |_| {}).await;
    let unseen = four_shards(1_000, MemoryDisk::rule_out_quota).await;
    unseen.places[0].disk.hide_space(true);
    publish(&unseen, 0, 100).await;
    let forbidden = four_shards(1_000, MemoryDisk::rule_out_quota).await;
    forbidden.replica(0).allow_open_files(0);
    publish(&forbidden, 0, 100).await;
    for cluster in [under_quota, unseen, forbidden] {
        let (_, segments) = snapshots_and_segments(&cluster).await;
        assert!(segments <= SHORT, "{segments}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_longer_log_makes_no_disk_short_of_room() {
    let recorder = PrometheusBuilder::new().build_recorder();
    let _recording = metrics::set_default_local_recorder(&recorder);
    // From where the short log just fits to where the long one does.
    let mut longest = 0;
    for room in [90, 130, 150] {
        let cluster = four_shards(1_000, |disk| {
            disk.rule_out_quota();
            disk.fill(room * MB);
        });
        let (_, segments) = snapshots_and_segments(&cluster.await).await;
        assert_eq!(disk_metric(&recorder, "shortages_total"), None, "{room}");
        assert!(room > 90 || segments <= SHORT, "{segments}");
        longest = segments.max(longest);
    }
    assert!(longest > 150, "{longest}");
}
