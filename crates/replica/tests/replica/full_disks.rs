//! What a nearly full disk still frees, and which snapshots it takes from leaders.

use std::time::Duration;

use halley_env::{Disk as _, MemoryDisk};
use halley_log::ShardLog as _;
use halley_replica::Keeping;
use halley_shard::{Retention, Settings};

use crate::{
    cluster::Cluster,
    disks::{fill, segments},
};

/// Bytes of an event's data.
const EVENT_BYTES: usize = 20_000;
const SEGMENT_BYTES: u64 = 512 * 1024;

/// Replicas whose channels keep so many events. A disk is full when a tenth of it is free.
fn keeping(events_max: u32, replicas: usize, shards: u16) -> Cluster {
    let mut cluster = Cluster::new(replicas, 150);
    cluster.shards = shards;
    cluster.settings = Settings {
        retention: Retention {
            events_max,
            bytes_max: 100_000_000,
            ..Retention::default()
        },
        ..Settings::default()
    };
    cluster.keeping.segment_bytes = SEGMENT_BYTES;
    cluster.keeping.snapshot_bytes = 20_000;
    cluster.keeping.log_entries = 2;
    (cluster.disk.free_min, cluster.disk.ballast_max) = (u64::MAX, 0);
    cluster
}

/// Publishes so many events to each shard in turn, and lets snapshots and purges end.
async fn publish_to_each(cluster: &Cluster, events: usize, bytes: usize) {
    let channels = cluster.channel_of_each_shard();
    for _ in 0..events {
        for channel in &channels {
            let published = cluster.publish_to(0, channel, bytes).await;
            published.expect("it is stored");
        }
        tokio::time::sleep(Duration::from_millis(30)).await;
    }
    tokio::time::sleep(Duration::from_secs(10)).await;
}

fn free(disk: &MemoryDisk) -> u64 {
    disk.space("/".as_ref()).expect("it tells").available
}

#[tokio::test(start_paused = true)]
async fn a_disk_without_room_for_a_segment_frees_the_log_of_two_busy_shards() {
    // The newest segment is filled to different degrees.
    for events in (230..245).step_by(4) {
        let mut cluster = keeping(50, 1, 2);
        cluster.start(0).await;
        cluster.served(0).await;
        publish_to_each(&cluster, events, EVENT_BYTES).await;
        let (before, disk) = (segments(&cluster, 0), &cluster.places[0].disk);
        fill(disk, SEGMENT_BYTES / 2);
        tokio::time::sleep(Duration::from_secs(60)).await;
        let after = segments(&cluster, 0);
        // What lies between the two snapshots of each, 2 MB, is no longer needed.
        let said = format!("{before:?}, then {after:?}; {events} events");
        assert!(after.0 > before.0 + 2, "{said}");
        cluster.assert_nobody_ended();

        disk.set_capacity(1 << 40);
        cluster.cut_power(0).await;
        cluster.start(0).await;
        cluster.served(0).await;
        for channel in cluster.channel_of_each_shard() {
            let next = cluster.publish_to(0, &channel, 1).await;
            assert_eq!(next.expect("there is room"), events as u64 + 1);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_disk_that_fills_at_once_is_freed_by_a_small_snapshot_and_a_copy() {
    let mut cluster = keeping(1, 1, 1);
    cluster.start(0).await;
    cluster.served(0).await;
    // All between two looks at the disk: the entries of the cluster's own state are still in the first segment.
    for _ in 0..350 {
        cluster.publish(0, EVENT_BYTES).await;
    }
    let (oldest, newest) = segments(&cluster, 0);
    assert!(newest - oldest > 8, "{oldest} to {newest}");
    fill(&cluster.places[0].disk, SEGMENT_BYTES / 2);
    tokio::time::sleep(Duration::from_secs(60)).await;
    assert_eq!(cluster.publish(0, 1).await, 351);
    cluster.assert_nobody_ended();
}

#[tokio::test(start_paused = true)]
async fn a_full_disk_is_freed_by_a_snapshot_that_is_not_due_if_it_fits() {
    // Events that are kept, and bytes that are free; below 750,000 the disk is at the brim.
    for (kept, free, fits) in [
        (5, 2_000_000, true),
        (5, 400_000, true),
        (30, 1_500_000, false),
        (30, 400_000, false),
    ] {
        let mut cluster = keeping(kept, 1, 1);
        cluster.keeping.snapshot_bytes = Keeping::default().snapshot_bytes;
        cluster.disk.free_min = 3_000_000;
        cluster.start(0).await;
        cluster.served(0).await;
        publish_to_each(&cluster, 350, EVENT_BYTES).await;
        fill(&cluster.places[0].disk, free);
        tokio::time::sleep(Duration::from_secs(60)).await;
        let (channel, case) = (&cluster.channel_of_each_shard()[0], (kept, free));
        let next = cluster.publish_to(0, channel, 1).await;
        assert_eq!(next.ok(), fits.then_some(351), "{case:?}");
        assert_eq!(cluster.snapshots(0).len(), usize::from(fits), "{case:?}");
        cluster.assert_nobody_ended();
    }
}

#[tokio::test(start_paused = true)]
async fn no_snapshot_is_taken_early_that_would_free_no_file() {
    // The log is kept for followers that lag, or by a second shard whose snapshot does not fit.
    for (log_entries, shards) in [(1_024, 1), (2, 2)] {
        let mut cluster = keeping(60, 1, shards);
        cluster.keeping.snapshot_bytes = Keeping::default().snapshot_bytes;
        (cluster.keeping.log_entries, cluster.disk.free_min) = (log_entries, 3_000_000);
        cluster.start(0).await;
        cluster.served(0).await;
        publish_to_each(&cluster, 230, EVENT_BYTES).await;
        let first = &cluster.channel_of_each_shard()[0];
        for _ in 0..60 {
            cluster.publish_to(0, first, 1).await.expect("it is stored");
        }
        fill(&cluster.places[0].disk, 2_000_000);
        tokio::time::sleep(Duration::from_secs(60)).await;
        assert!(cluster.snapshots(0).is_empty(), "{shards} shards");
    }
}

#[tokio::test(start_paused = true)]
async fn a_full_disk_keeps_an_older_snapshot_only_while_the_log_reaches_it() {
    for (log_entries, left) in [(2, 1), (1_024, 2)] {
        let mut cluster = keeping(50, 1, 1);
        cluster.keeping.log_entries = log_entries;
        cluster.start(0).await;
        cluster.served(0).await;
        publish_to_each(&cluster, 230, EVENT_BYTES).await;
        assert_eq!(cluster.snapshots(0).len(), 2);
        fill(&cluster.places[0].disk, SEGMENT_BYTES / 2);
        tokio::time::sleep(Duration::from_secs(60)).await;
        assert_eq!(cluster.snapshots(0).len(), left);

        cluster.places[0].disk.set_capacity(1 << 40);
        cluster.cut_power(0).await;
        cluster.start(0).await;
        cluster.served(0).await;
        let channel = &cluster.channel_of_each_shard()[0];
        assert_eq!(cluster.publish_to(0, channel, 1).await.ok(), Some(231));
    }
}

/// A lone replica whose first shard has a short log in old files. Its disk is full below `free_min`.
async fn with_a_quiet_shard(free_min: u64) -> Cluster {
    // A snapshot would be as large as the short log.
    let mut cluster = keeping(100, 1, 2);
    (cluster.keeping.snapshot_bytes, cluster.disk.free_min) = (6_000_000, free_min);
    cluster.start(0).await;
    cluster.served(0).await;
    // The first shard falls quiet without a snapshot, and keeps the files that the other no longer needs.
    for (channel, events) in cluster.channel_of_each_shard().iter().zip([100, 310]) {
        for _ in 0..events {
            let published = cluster.publish_to(0, channel, EVENT_BYTES).await;
            published.expect("it is stored");
        }
    }
    cluster
}

#[tokio::test(start_paused = true)]
async fn a_short_log_is_copied_once_and_only_where_it_fits() {
    // Bytes that are free, and that must be; the second disk is at the brim.
    for (free, free_min, fits) in [
        (3_500_000, 4_000_000, true),
        (600_000, 4_000_000, false),
        (600_000, 700_000, false),
    ] {
        let cluster = with_a_quiet_shard(free_min).await;
        let files = async || {
            tokio::time::sleep(Duration::from_secs(30)).await;
            segments(&cluster, 0)
        };
        let before = files().await;
        fill(&cluster.places[0].disk, free);
        let after = files().await;
        assert_eq!(after.0 > before.0, fits, "{free}: {before:?}, {after:?}");
        fill(&cluster.places[0].disk, free);
        assert_eq!(files().await, after);
        cluster.assert_nobody_ended();
    }
}

#[tokio::test(start_paused = true)]
async fn a_short_log_is_not_copied_early_under_a_quota() {
    let cluster = with_a_quiet_shard(4_000_000).await;
    tokio::time::sleep(Duration::from_secs(30)).await;
    let (_, newest) = segments(&cluster, 0);
    // Not at the brim, and less than the first shard's log of 2 MB.
    cluster.places[0].disk.set_quota(Some(1_100_000));
    tokio::time::sleep(Duration::from_secs(60)).await;
    cluster.assert_nobody_ended();
    assert_eq!(segments(&cluster, 0).1, newest);
    let checks = cluster.replica(0).checks();
    let is_seen = checks.iter().any(|it| it.detail.contains("a quota"));
    assert!(is_seen, "{checks:?}");
}

/// A file system that copies on write would refuse the purge, and that would end the node.
#[tokio::test(start_paused = true)]
async fn nothing_is_purged_under_a_quota_that_is_used_up() {
    let mut cluster = keeping(50, 1, 2);
    cluster.start(0).await;
    cluster.served(0).await;
    publish_to_each(&cluster, 230, EVENT_BYTES).await;
    let before = segments(&cluster, 0);
    cluster.places[0].disk.set_quota(Some(0));
    tokio::time::sleep(Duration::from_secs(60)).await;
    assert_eq!(segments(&cluster, 0), before);
    cluster.assert_nobody_ended();
}

/// The replica that was down.
const LATE: usize = 2;

/// Three replicas, one of which starts with so many bytes `free` beside its `ballast`, and needs a snapshot of 2.2 MB of each shard.
async fn with_one_behind(shards: u16, free: u64, ballast: u64) -> Cluster {
    let mut cluster = keeping(110, 3, shards);
    cluster.keeping.segment_bytes = 200_000;
    (cluster.disk.free_min, cluster.disk.ballast_max) = (3_000_000, ballast);
    cluster.start_all().await;
    cluster.served(LATE).await;
    cluster.stop(LATE).await;
    publish_to_each(&cluster, 280, EVENT_BYTES).await;
    fill(&cluster.places[LATE].disk, free);
    let address = cluster.address(LATE);
    cluster.net.slow_down(&address, Duration::from_millis(300));
    cluster.start(LATE).await;
    cluster
}

/// The fewest bytes that were free at the late replica during half a minute.
async fn least_free(cluster: &Cluster) -> u64 {
    let mut least = u64::MAX;
    for _ in 0..3_000 {
        least = least.min(free(&cluster.places[LATE].disk));
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    least
}

/// What the late replica's status says about snapshots.
async fn notice(cluster: &Cluster) -> Option<String> {
    let admin = cluster.replica(LATE).admin();
    let status = admin.status(Duration::from_secs(5)).await;
    let mut notices = status.expect("it has a cluster").notices.into_iter();
    notices.find(|notice| notice.contains("snapshot"))
}

#[tokio::test(start_paused = true)]
async fn a_leaders_snapshot_that_cannot_fit_is_refused_with_its_size() {
    let cluster = with_one_behind(1, 1_500_000, 0).await;
    let least = least_free(&cluster).await;
    assert!(least > 1_300_000, "{least}");
    let why = notice(&cluster).await.expect("it says why");
    let mut numbers = why.split(' ').filter_map(|word| word.parse().ok());
    // The snapshot, and a quarter of the threshold.
    let is_needed = |bytes: u64| (2_950_000..3_000_000).contains(&bytes);
    assert!(numbers.any(is_needed), "{why}");
    let checks = cluster.replica(LATE).checks();
    let says_so = checks.iter().any(|it| it.detail.contains("snapshot"));
    assert!(says_so, "{checks:?}");

    cluster.places[LATE].disk.set_capacity(1 << 40);
    cluster.net.heal();
    cluster.served(LATE).await;
    tokio::time::sleep(Duration::from_secs(10)).await;
    assert_eq!(notice(&cluster).await, None);
    cluster.assert_nobody_ended();
}

#[tokio::test(start_paused = true)]
async fn two_snapshots_on_their_way_do_not_count_on_the_same_room() {
    let cluster = with_one_behind(2, 3_700_000, 0).await;
    // What is free says nothing here: the entries behind the first snapshot may take the rest.
    let files = || cluster.files(LATE, "/data/node/snapshots/");
    for _ in 0..3_000 {
        assert!(files().len() <= 1, "{:?}", files());
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    let files = files();
    let is_whole = |path: &std::path::Path| path.extension().is_some_and(|end| end == "snapshot");
    assert!(matches!(&files[..], [one] if is_whole(one)), "{files:?}");
    assert!(cluster.net.snapshots(&cluster.address(LATE)) > 2);
    cluster.assert_nobody_ended();
}

#[tokio::test(start_paused = true)]
async fn a_full_disk_takes_a_small_snapshot_in_the_place_of_a_large_state() {
    let mut cluster = keeping(100, 3, 1);
    cluster.start_all().await;
    cluster.served(LATE).await;
    publish_to_each(&cluster, 250, EVENT_BYTES).await;
    cluster.stop(LATE).await;
    publish_to_each(&cluster, 400, 500).await;
    fill(&cluster.places[LATE].disk, 1_300_000);
    cluster.start(LATE).await;
    let served = tokio::time::timeout(Duration::from_secs(20), cluster.served(LATE)).await;
    served.expect("it catches up");
    assert!(cluster.net.snapshots(&cluster.address(LATE)) > 0);
    cluster.assert_nobody_ended();
}

#[tokio::test(start_paused = true)]
async fn the_ballast_gives_way_to_the_end_of_a_leaders_snapshot() {
    let cluster = with_one_behind(1, 2_600_000, 600_000).await;
    let disk = &cluster.places[LATE].disk;
    // Two MiB are written before the last piece comes, and take the disk to the brim.
    assert!(least_free(&cluster).await < 750_000);
    assert_eq!(cluster.snapshots(LATE).len(), 1, "{:?}", disk.files());
    assert_eq!(cluster.net.snapshots(&cluster.address(LATE)), 1);
    cluster.assert_nobody_ended();
}

#[tokio::test(start_paused = true)]
async fn a_follower_that_catches_up_takes_no_more_entries_than_fit() {
    // From just above the brim to just above the threshold.
    for free in [300_000, 700_000, 1_100_000] {
        let mut cluster = keeping(110, 3, 1);
        (cluster.keeping.snapshot_bytes, cluster.disk.free_min) = (1 << 30, 1_000_000);
        cluster.start_all().await;
        cluster.served(LATE).await;
        cluster.stop(LATE).await;
        publish_to_each(&cluster, 150, EVENT_BYTES).await;
        fill(&cluster.places[LATE].disk, free);
        cluster.start(LATE).await;
        tokio::time::sleep(Duration::from_secs(20)).await;
        cluster.assert_nobody_ended();
        let why = cluster.replica(LATE).lag().unwrap_or_default();
        assert!(why.contains("no room"), "{free}: {why}");

        cluster.places[LATE].disk.set_capacity(1 << 40);
        cluster.served(LATE).await;
        assert_eq!(cluster.net.snapshots(&cluster.address(LATE)), 0);
    }
}

#[tokio::test(start_paused = true)]
async fn a_leader_counts_on_a_follower_only_in_groups_whose_entries_fit_there() {
    let mut cluster = keeping(110, 3, 2);
    (cluster.keeping.snapshot_bytes, cluster.disk.free_min) = (1 << 30, 100_000);
    cluster.start_all().await;
    cluster.served(LATE).await;
    cluster.stop(LATE).await;
    let channels = cluster.channel_of_each_shard();
    for _ in 0..150 {
        let published = cluster.publish_to(0, &channels[0], EVENT_BYTES).await;
        published.expect("it is stored");
    }
    fill(&cluster.places[LATE].disk, 400_000);
    cluster.start(LATE).await;
    tokio::time::sleep(Duration::from_secs(20)).await;
    cluster.stop(1).await;
    tokio::time::sleep(Duration::from_secs(20)).await;
    // Meta, the shard whose entries do not fit, and the other one.
    let leaders = cluster.leaders(0).await;
    let are_led = leaders.iter().map(|(leader, _)| !leader.is_empty());
    assert!(are_led.eq([true, false, true]), "{leaders:?}");
    assert_eq!(cluster.publish_to(0, &channels[1], 1).await.ok(), Some(1));
    cluster.assert_nobody_ended();
}
