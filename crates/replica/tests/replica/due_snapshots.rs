//! Snapshots of several shards that are due at once, on a disk that has no room for all of them.

use std::{collections::BTreeSet, path::PathBuf, time::Duration};

use metrics_exporter_prometheus::PrometheusBuilder;

use crate::{
    cluster::{Cluster, pause::Within},
    shortages::{disk_metric, publish, write_for_others},
    small_disks::on_disks_of,
};

const MB: u64 = 1_000_000;
const MIB: u64 = 1024 * 1024;
const SHARDS: usize = 3;

/// A lone replica of three shards with 5 MB each, whose snapshots are due at the same time. Its disk is full below 10 MB, and short
/// of room where they would leave less than 15 MB, or 10 MB and two segments.
async fn with_segments_of(bytes: u64) -> Cluster {
    let cluster = on_disks_of(1_000 * MB, 1, |cluster| {
        (cluster.shards, cluster.disk.free_min) = (3, 10 * MB);
        cluster.keeping.segment_bytes = bytes;
        cluster.keeping.snapshot_bytes = 6 * MB;
        cluster.settings.retention.events_max = 100;
        cluster.settings.retention.bytes_max = 20 * MB;
    });
    let cluster = cluster.await;
    write_for_others(&cluster.places[0].disk);
    publish(&cluster, 0, 400).await;
    cluster
}

/// Keeps so many bytes `free` and does a `step` until snapshots begin; how many do. They pause after 3 MiB.
async fn begun_by(cluster: &Cluster, free: u64, step: impl AsyncFn()) -> usize {
    let place = &cluster.places[0];
    place.hang.pause.set(Within::Writing);
    let paused = async {
        while place.hang.pause.count() == 0 {
            place.disk.fill(free);
            step().await;
        }
    };
    let paused = tokio::time::timeout(Duration::from_secs(300), paused).await;
    paused.expect("snapshots begin");
    // The others have several looks in which to begin.
    step().await;
    tokio::time::sleep(Duration::from_secs(2)).await;
    place.hang.pause.count()
}

/// The same where all shards are busy.
async fn begun_with(cluster: &Cluster, free: u64) -> usize {
    begun_by(cluster, free, async || publish(cluster, 0, 1).await).await
}

fn whole_snapshots(cluster: &Cluster) -> BTreeSet<PathBuf> {
    let files = cluster.files(0, "/data/node/snapshots/").into_iter();
    let is_whole = |path: &PathBuf| path.extension().is_some_and(|it| it == "snapshot");
    files.filter(is_whole).collect()
}

/// Lets the snapshots go on until each shard has a new one. Those that begin meanwhile pause for several looks.
async fn finish(cluster: &Cluster) {
    let (before, pause) = (whole_snapshots(cluster), &cluster.places[0].hang.pause);
    for _ in 0..SHARDS {
        pause.end();
        pause.set(Within::Writing);
        tokio::time::sleep(Duration::from_secs(2)).await;
    }
    assert_eq!(whole_snapshots(cluster).difference(&before).count(), SHARDS);
    cluster.assert_nobody_ended();
}

#[tokio::test(start_paused = true)]
async fn snapshots_take_turns_and_hurry_where_together_they_would_make_a_shortage() {
    let recorder = PrometheusBuilder::new().build_recorder();
    let _recording = metrics::set_default_local_recorder(&recorder);
    for (free, begun) in [(28 * MB, 1), (33 * MB, 2), (39 * MB, SHARDS)] {
        let cluster = with_segments_of(4 * MIB).await;
        assert_eq!(begun_with(&cluster, free).await, begun, "{free}");
        let pause = &cluster.places[0].hang.pause;
        let before = pause.unhurried_syncs();
        finish(&cluster).await;
        assert_eq!(pause.unhurried_syncs() == before, begun < SHARDS, "{free}");
        assert_eq!(disk_metric(&recorder, "shortages_total"), None, "{free}");

        // The hurry ends with them.
        let before = pause.unhurried_syncs();
        begun_with(&cluster, 100 * MB).await;
        assert!(pause.unhurried_syncs() > before, "{free}");
    }
}

#[tokio::test(start_paused = true)]
async fn snapshots_that_together_are_smaller_than_a_segment_do_not_wait() {
    let cluster = with_segments_of(12 * MIB).await;
    // Two leave less than 35 MB.
    assert_eq!(begun_with(&cluster, 44 * MB).await, 2);
}

#[tokio::test(start_paused = true)]
async fn quiet_shards_that_keep_old_files_take_turns() {
    for (free, begun) in [(24 * MB, 1), (40 * MB, 2)] {
        let cluster = with_segments_of(2 * MIB).await;
        let before = whole_snapshots(&cluster);
        while whole_snapshots(&cluster) == before {
            publish(&cluster, 0, 1).await;
        }
        // Too much to be copied out of old files, and too little to make snapshots due.
        publish(&cluster, 0, 90).await;
        let busy = &cluster.channel_of_each_shard()[0];
        // Its own snapshots become too small to pause.
        let publish_to_busy = async || {
            for _ in 0..100 {
                let published = cluster.publish_to(0, busy, 5_000).await;
                published.expect("it is stored");
            }
            tokio::time::sleep(Duration::from_millis(500)).await;
        };
        publish_to_busy().await;
        assert_eq!(begun_by(&cluster, free, publish_to_busy).await, begun);
    }
}
