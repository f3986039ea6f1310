//! Disks that hold the shards, but not the logs that would grow until snapshots are due.

use std::time::Duration;

use halley_shard::{ChannelName, Content, IdempotencyKey, Publication, Retention, Settings};

use crate::cluster::Cluster;

const MB: u64 = 1_000_000;

/// Replicas of two shards that keep few events, on disks of that size. A disk is full when a tenth of it is free.
async fn on_disks_of(bytes: u64, replicas: usize) -> Cluster {
    let mut cluster = Cluster::new(replicas, 151);
    cluster.settings = Settings {
        retention: Retention {
            events_max: 5,
            ..Retention::default()
        },
        ..Settings::default()
    };
    cluster.keeping.segment_bytes = 256 * 1024;
    cluster.keeping.snapshot_bytes = MB;
    cluster.keeping.log_entries = 2;
    cluster.disk.free_min = u64::MAX;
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
async fn publish_keys(cluster: &Cluster) {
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

/// Publishes 40 MB to each shard, all of which must be stored; whether the first replica said that it is short of room.
async fn publish_events(cluster: &Cluster) -> bool {
    let mut was_short = false;
    for _ in 0..800 {
        for channel in cluster.channel_of_each_shard() {
            let published = cluster.publish_to(0, &channel, 50_000).await;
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
        let mut cluster = on_disks_of(34 * MB, replicas).await;
        publish_keys(&cluster).await;
        assert!(publish_events(&cluster).await, "{replicas} replicas");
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
async fn a_disk_with_room_keeps_the_older_snapshot() {
    let cluster = on_disks_of(110 * MB, 1).await;
    publish_keys(&cluster).await;
    assert!(!publish_events(&cluster).await);
    assert_eq!(cluster.snapshots(0).len(), 2);
}
