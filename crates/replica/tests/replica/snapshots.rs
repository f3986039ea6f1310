//! How often snapshots come, and what a lone replica does when one is damaged or too large for its disk.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
    time::Duration,
};

use halley_env::MemoryDisk;
use halley_shard::{ChannelName, Content, IdempotencyKey, Publication, Retention, Settings};

use crate::{
    cluster::Cluster,
    disks::{fill, segments},
};

/// Bytes of an event's data.
const EVENT_BYTES: usize = 2_000;

fn small_state(replicas: usize) -> Cluster {
    let mut cluster = Cluster::new(replicas, 70);
    cluster.shards = 1;
    cluster.settings = Settings {
        retention: Retention {
            events_max: 5,
            ..Retention::default()
        },
        ..Settings::default()
    };
    cluster.keeping.snapshot_bytes = 20_000;
    cluster.keeping.log_entries = 2;
    cluster
}

/// Publishes until the shard has had so many snapshots; the offset of the last event, and the snapshots, oldest first.
async fn publish_until(cluster: &Cluster, snapshots: usize) -> (u64, BTreeSet<PathBuf>) {
    let mut seen = BTreeSet::new();
    loop {
        let newest = cluster.publish(0, EVENT_BYTES).await;
        tokio::time::sleep(Duration::from_millis(100)).await;
        seen.extend(cluster.snapshots(0));
        if seen.len() >= snapshots {
            return (newest, seen);
        }
    }
}

/// The entry at which a snapshot stands, by its name.
fn place(snapshot: &Path) -> u64 {
    let name = snapshot.file_stem().expect("a name").to_string_lossy();
    let (_, index) = name.split_once('-').expect("a group and an index");
    index.parse().expect("a number")
}

#[tokio::test(start_paused = true)]
async fn snapshots_come_as_often_later_as_at_first() {
    let mut cluster = small_state(1);
    cluster.start(0).await;
    cluster.served(0).await;
    let (_, snapshots) = publish_until(&cluster, 8).await;
    let places: Vec<u64> = snapshots.iter().map(|path| place(path)).collect();
    let apart: Vec<u64> = places.windows(2).map(|two| two[1] - two[0]).collect();
    // What comes between two looks of the keeper makes them differ a little.
    assert!(apart.iter().all(|one| *one < 2 * apart[0]), "{apart:?}");
    cluster.assert_nobody_ended();
}

/// A lone replica that has stopped after so many snapshots, and the offset of its last event.
async fn stopped_after(snapshots: usize) -> (Cluster, u64) {
    let mut cluster = small_state(1);
    cluster.start(0).await;
    cluster.served(0).await;
    let (newest, _) = publish_until(&cluster, snapshots).await;
    // Whatever is purged behind the newest one is purged by now.
    tokio::time::sleep(Duration::from_secs(2)).await;
    cluster.stop(0).await;
    (cluster, newest)
}

type Damage = fn(&MemoryDisk, &Path, u64) -> std::io::Result<()>;

#[tokio::test(start_paused = true)]
async fn a_damaged_newest_snapshot_costs_a_lone_replica_nothing() {
    let damages: [Damage; 2] = [MemoryDisk::flip_bit, MemoryDisk::make_unreadable];
    for (snapshots, damage) in [1, 2, 5]
        .into_iter()
        .flat_map(|it| damages.map(|damage| (it, damage)))
    {
        let (mut cluster, newest) = stopped_after(snapshots).await;
        let kept = cluster.snapshots(0);
        assert_eq!(kept.len(), snapshots.min(2), "{kept:?}");
        let (disk, last) = (&cluster.places[0].disk, kept.last().expect("one"));
        damage(disk, last, 4_001).expect("it is there");
        cluster.start(0).await;
        cluster.served(0).await;
        let files = disk_files(&cluster);
        assert!(
            files.iter().any(|name| name.ends_with(".damaged")),
            "{files:?}"
        );
        assert!(
            !files.iter().any(|name| name.contains("node.damaged")),
            "{files:?}"
        );
        assert_eq!(cluster.publish(0, EVENT_BYTES).await, newest + 1);
        cluster.assert_nobody_ended();
    }
}

#[tokio::test(start_paused = true)]
async fn a_read_error_sets_nothing_aside_that_a_replica_needs() {
    let (mut cluster, newest) = stopped_after(5).await;
    let kept = cluster.snapshots(0);
    for snapshot in &kept {
        let made = cluster.places[0].disk.make_unreadable(snapshot, 0);
        made.expect("it is there");
    }
    let error = cluster.try_start(0).await.expect_err("it needs one");
    assert!(error.to_string().contains("os error 5"), "{error}");
    assert_eq!(cluster.snapshots(0), kept);
    // The error passes for the newer one.
    let place = &mut cluster.places[0];
    place.disk = place.disk.copy();
    place
        .disk
        .make_unreadable(&kept[0], 0)
        .expect("it is there");
    cluster.start(0).await;
    cluster.served(0).await;
    assert_eq!(cluster.snapshots(0), kept[1..]);
    assert_eq!(cluster.publish(0, EVENT_BYTES).await, newest + 1);
    cluster.assert_nobody_ended();
}

fn disk_files(cluster: &Cluster) -> Vec<String> {
    let files = cluster.places[0].disk.files().into_iter();
    files.map(|(path, _)| path.display().to_string()).collect()
}

#[tokio::test(start_paused = true)]
async fn replicas_write_their_snapshots_at_different_times() {
    const EVENTS_BETWEEN: u64 = 60;
    let mut cluster = small_state(3);
    cluster.keeping.snapshot_bytes = EVENTS_BETWEEN * EVENT_BYTES as u64;
    cluster.keeping.log_entries = EVENTS_BETWEEN;
    cluster.start_all().await;
    cluster.served(0).await;
    publish_until(&cluster, 4).await;
    let all = (0..3).flat_map(|node| cluster.snapshots(node));
    let mut places: Vec<u64> = all.map(|path| place(&path)).collect();
    places.sort_unstable();
    assert_eq!(places.len(), 6);
    let apart = EVENTS_BETWEEN / 6..=EVENTS_BETWEEN / 2;
    let are_apart = |two: &[u64]| apart.contains(&(two[1] - two[0]));
    assert!(places.windows(2).all(are_apart), "{places:?}");
    cluster.assert_nobody_ended();
}

#[tokio::test(start_paused = true)]
async fn a_snapshot_of_another_length_than_it_tells_is_not_installed_and_comes_again() {
    for copies in [0, 2] {
        let mut cluster = small_state(3);
        cluster.start_all().await;
        cluster.served(0).await;
        cluster.stop(2).await;
        let (newest, _) = publish_until(&cluster, 8).await;
        cluster.net.repeat_pieces(copies);
        cluster.start(2).await;
        cluster.served(2).await;
        assert!(cluster.net.snapshots(&cluster.address(2)) >= 2);
        assert_eq!(cluster.publish(2, EVENT_BYTES).await, newest + 1);
        cluster.assert_nobody_ended();
    }
}

/// Bytes that are left of a disk whose shard has 2 MB.
const LITTLE_ROOM: u64 = 1_600_000;

/// A lone replica whose first snapshot has become due after `take_room`, and is too large for [`LITTLE_ROOM`].
async fn with_a_snapshot_too_large(free_min: u64, take_room: impl Fn(&MemoryDisk)) -> Cluster {
    let mut cluster = small_state(1);
    cluster.settings.retention.events_max = 100;
    cluster.settings.retention.bytes_max = 4_000_000;
    cluster.disk.free_min = free_min;
    cluster.keeping.segment_bytes = 64 * 1024;
    cluster.keeping.snapshot_bytes = 2_100_000;
    cluster.start(0).await;
    cluster.served(0).await;
    for count in 0..110 {
        if count == 100 {
            take_room(&cluster.places[0].disk);
        }
        cluster.publish(0, 20_000).await;
    }
    cluster
}

#[tokio::test(start_paused = true)]
async fn a_snapshot_that_found_no_room_is_written_once_its_shard_is_smaller() {
    for is_quota in [false, true] {
        let cluster = with_a_snapshot_too_large(0, |disk| match is_quota {
            true => disk.set_quota(Some(LITTLE_ROOM)),
            false => disk.fill(LITTLE_ROOM),
        });
        let cluster = cluster.await;
        tokio::time::sleep(Duration::from_secs(300)).await;
        assert!(cluster.snapshots(0).is_empty());
        for _ in 0..100 {
            cluster.publish(0, 1).await;
        }
        tokio::time::sleep(Duration::from_secs(20)).await;
        assert_eq!(cluster.snapshots(0).len(), 1, "quota: {is_quota}");
        cluster.assert_nobody_ended();
    }
}

#[tokio::test(start_paused = true)]
async fn a_snapshot_is_not_begun_until_it_fits() {
    let cluster = with_a_snapshot_too_large(u64::MAX, |disk| disk.fill(LITTLE_ROOM)).await;
    let disk = &cluster.places[0].disk;
    // A snapshot takes each MiB that it has written out of the cache.
    let before = disk.uncached();
    tokio::time::sleep(Duration::from_secs(60)).await;
    assert_eq!(disk.uncached(), before);
    // Room for it, though the disk counts as full with all that others have there.
    disk.set_capacity(1 << 40);
    fill(disk, 2_200_000);
    tokio::time::sleep(Duration::from_secs(20)).await;
    assert_eq!(cluster.snapshots(0).len(), 1);
    assert!(disk.uncached() > before);
    cluster.assert_nobody_ended();
}

/// Keys of one batch, and the bytes of each.
const KEYS: usize = 500;
const KEY_BYTES: usize = 100;

/// Starts a lone replica, and publishes so many batches of empty events with keys.
async fn start_with_keys(cluster: &mut Cluster, batches: usize) {
    cluster.start(0).await;
    cluster.served(0).await;
    let publisher = cluster.publisher(0);
    let mut keyed = (0..).map(|number| Publication {
        channel: ChannelName::parse("/a").expect("a name"),
        content: Content {
            content_type: "text/plain".into(),
            ..Content::default()
        },
        key: Some(IdempotencyKey {
            scope: String::new(),
            key: format!("{number:0KEY_BYTES$}"),
        }),
    });
    for _ in 0..batches {
        let batch = keyed.by_ref().take(KEYS).collect();
        let results = publisher.publish(batch, Duration::from_secs(10)).await;
        assert!(results.iter().all(Result::is_ok));
    }
}

#[tokio::test(start_paused = true)]
async fn keys_are_not_written_again_for_less_log_than_they_take() {
    let mut cluster = small_state(1);
    start_with_keys(&mut cluster, 1).await;
    let (first, _) = publish_until(&cluster, 3).await;
    // Two are there, and three more come.
    let (last, _) = publish_until(&cluster, 5).await;
    let logged = (last - first) as usize * EVENT_BYTES / 3;
    assert!(logged > KEYS * KEY_BYTES, "a snapshot for {logged} bytes");
}

#[tokio::test(start_paused = true)]
async fn a_full_disk_frees_the_log_that_was_kept_for_the_sake_of_keys() {
    let mut cluster = small_state(1);
    cluster.keeping.segment_bytes = 64 * 1024;
    (cluster.disk.free_min, cluster.disk.ballast_max) = (u64::MAX, 0);
    start_with_keys(&mut cluster, 40).await;
    // More log than is ever copied forward.
    for _ in 0..100 {
        cluster.publish(0, 20_000).await;
    }
    let files = async || {
        tokio::time::sleep(Duration::from_secs(60)).await;
        let (oldest, newest) = segments(&cluster, 0);
        newest - oldest
    };
    let before = files().await;
    // The snapshot takes more than three quarters of this.
    fill(&cluster.places[0].disk, 3_900_000);
    let after = files().await;
    assert!(after < before / 2, "{before} files, then {after}");
    cluster.publish(0, 1).await;
    cluster.assert_nobody_ended();
}
