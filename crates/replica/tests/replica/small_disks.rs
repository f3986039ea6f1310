//! Disks that hold the shards, but not the logs that would grow until snapshots are due.

use std::time::Duration;

use halley_shard::{ChannelName, Content, IdempotencyKey, Publication, Retention, Settings};

use crate::cluster::Cluster;

const MB: u64 = 1_000_000;
const SEGMENT_BYTES: u64 = 256 * 1024;

/// Replicas of two shards that keep few events, unless `change` says otherwise, on disks of that size. A disk is full when a tenth
/// of it is free.
pub(crate) async fn on_disks_of(
    bytes: u64,
    replicas: usize,
    change: impl FnOnce(&mut Cluster),
) -> Cluster {
    let mut cluster = Cluster::new(replicas, 151);
    cluster.settings = Settings {
        retention: Retention {
            events_max: 5,
            ..Retention::default()
        },
        ..Settings::default()
    };
    cluster.keeping.segment_bytes = SEGMENT_BYTES;
    cluster.keeping.snapshot_bytes = MB;
    cluster.keeping.log_entries = 2;
    cluster.disk.free_min = u64::MAX;
    change(&mut cluster);
    for place in &cluster.places {
        place.disk.set_capacity(bytes);
    }
    cluster.start_all().await;
    for index in 0..replicas {
        cluster.served(index).await;
    }
    cluster
}

/// Gives each shard keys that take 5 MB in a snapshot and count as 15 MB, which is how long its log may grow.
pub(crate) async fn publish_keys(cluster: &Cluster) {
    let publisher = cluster.publisher(0);
    for batch in 0..180 {
        for channel in cluster.channel_of_each_shard() {
            let keyed = (0..500).map(|number| Publication {
                channel: ChannelName::parse(&channel).expect("a name"),
                content: Content {
                    content_type: "text/plain".into(),
                    ..Content::default()
                },
                key: Some(IdempotencyKey {
                    scope: String::new(),
                    key: format!("{batch:05}-{number:05}"),
                }),
            });
            let results = publisher.publish(keyed.collect(), Duration::from_secs(10));
            for result in results.await {
                result.expect("it is stored");
            }
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

/// Publishes 40 MB to each channel, all of which must be stored; whether the first replica said that it is short of room.
async fn publish_events(cluster: &Cluster, channels: &[String]) -> bool {
    let mut was_short = false;
    for _ in 0..800 {
        for channel in channels {
            let published = cluster.publish_to(0, channel, 50_000).await;
            published.expect("it is stored");
        }
        let admin = cluster.replica(0).admin();
        let status = admin.status(Duration::from_secs(5)).await;
        let notices = status.expect("it has a cluster").notices;
        was_short |= notices.iter().any(|it| it.contains("short of room"));
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    was_short
}

#[tokio::test(start_paused = true)]
async fn the_logs_leave_the_room_that_the_next_snapshots_need() {
    for replicas in [1, 3] {
        let mut cluster = on_disks_of(34 * MB, replicas, |_| {}).await;
        publish_keys(&cluster).await;
        let was_short = publish_events(&cluster, &cluster.channel_of_each_shard()).await;
        assert!(was_short, "{replicas} replicas");
        cluster.assert_nobody_ended();

        for index in 0..replicas {
            cluster.cut_power(index).await;
        }
        cluster.start_all().await;
        cluster.served(0).await;
        for channel in cluster.channel_of_each_shard() {
            let next = cluster.publish_to(0, &channel, 1).await;
            assert_eq!(next.expect("there is room"), 90_000 + 800 + 1);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_disk_of_the_size_that_the_manual_gives_keeps_the_older_snapshot() {
    // The shard holds 10 MB, and the log is given eight segments more.
    let bytes = (8 * SEGMENT_BYTES + 2 * 10 * MB + 3 * 10 * MB) * 5 / 4;
    let cluster = on_disks_of(bytes, 1, |cluster| {
        (cluster.shards, cluster.disk.ballast_max) = (1, u64::MAX);
        cluster.settings.retention.events_max = 200;
        cluster.settings.retention.bytes_max = 20 * MB;
    });
    let cluster = cluster.await;
    assert!(!publish_events(&cluster, &["/a".into()]).await);
    assert_eq!(cluster.snapshots(0).len(), 2);
}

#[tokio::test(start_paused = true)]
async fn the_entries_that_are_kept_for_followers_do_not_keep_a_large_older_snapshot() {
    let cluster = on_disks_of(1_000 * MB, 1, |cluster| {
        cluster.shards = 1;
        cluster.keeping.segment_bytes = 8 * MB;
        cluster.keeping.log_entries = 10_000;
        cluster.settings.retention.events_max = 350;
        cluster.settings.retention.bytes_max = 20 * MB;
    });
    let cluster = cluster.await;
    assert!(!publish_events(&cluster, &["/a".into()]).await);
    // Now more entries are kept behind the newest snapshot than lie between the two.
    for _ in 0..1_000 {
        cluster.publish_to(0, "/b", 1).await.expect("it is stored");
    }
    assert_eq!(cluster.snapshots(0).len(), 2);

    // Not full yet, and too little for the next snapshot and the log.
    cluster.places[0].disk.fill(12 * MB);
    let freeing = async {
        while cluster.snapshots(0).len() > 1 {
            tokio::time::sleep(Duration::from_millis(250)).await;
        }
    };
    let freed = tokio::time::timeout(Duration::from_secs(30), freeing).await;
    freed.expect("the older snapshot is removed");
    let published = cluster.publish_to(0, "/a", 1).await;
    published.expect("there is room");
}

#[tokio::test(start_paused = true)]
async fn a_quiet_shard_does_not_keep_the_files_of_a_busy_one() {
    let cluster = on_disks_of(30 * MB, 1, |cluster| {
        cluster.keeping.log_entries = 100;
        cluster.keeping.snapshot_bytes = 100 * MB;
    });
    let cluster = cluster.await;
    let channels = cluster.channel_of_each_shard();
    // Too much to be copied, and no more than is kept for followers that lag.
    for _ in 0..100 {
        let published = cluster.publish_to(0, &channels[0], 50_000).await;
        published.expect("it is stored");
    }
    assert!(publish_events(&cluster, &channels[1..]).await);
    cluster.assert_nobody_ended();
}

#[tokio::test(start_paused = true)]
async fn four_shards_never_stand_still_on_a_disk_that_holds_them_twice_and_a_half() {
    // Their logs are short enough to be copied. On the larger disks they first keep so many files that each is written twice.
    for bytes in [25 * MB, 34 * MB, 40 * MB] {
        let cluster = on_disks_of(bytes, 1, |cluster| {
            (cluster.shards, cluster.disk.ballast_max) = (4, u64::MAX);
            cluster.keeping.snapshot_bytes = 8 * MB;
            cluster.settings.retention.events_max = 50;
            cluster.settings.retention.bytes_max = 20 * MB;
        });
        let cluster = cluster.await;
        for channel in cluster.channel_of_each_shard().iter().cycle().take(1_000) {
            // The disk may be full for a moment.
            let publishing = async {
                while cluster.publish_to(0, channel, 50_000).await.is_err() {
                    tokio::time::sleep(Duration::from_millis(250)).await;
                }
            };
            let published = tokio::time::timeout(Duration::from_secs(30), publishing).await;
            assert!(published.is_ok(), "{bytes} bytes");
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        cluster.assert_nobody_ended();
    }
}
