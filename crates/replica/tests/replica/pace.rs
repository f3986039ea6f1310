//! How often a replica looks at its disk and its logs.

use std::time::Duration;

use halley_replica::DiskBounds;
use tokio::time::{sleep, timeout};

use crate::cluster::Cluster;

const MB: u64 = 1024 * 1024;
const SECONDS: u64 = 10;

/// So many replicas that serve, on large disks that tell of no quota unless they `may_have` one.
async fn replicas(count: usize, may_have: bool) -> Cluster {
    let mut cluster = Cluster::new(count, 90);
    cluster.disk = DiskBounds {
        ballast_max: MB,
        free_min: 100 * MB,
    };
    for place in cluster.places.iter().filter(|_| !may_have) {
        place.disk.rule_out_quota();
    }
    cluster.start_all().await;
    cluster.served(0).await;
    cluster
}

/// How often the first one looks at its disk in a second, while so many bytes are published ten times in each.
async fn looks(cluster: &Cluster, bytes: usize) -> u64 {
    let disk = &cluster.places[0].disk;
    let before = disk.looks();
    for _ in 0..10 * SECONDS {
        let publishing = async {
            if bytes > 0 {
                cluster.publish(0, bytes).await;
            }
        };
        tokio::join!(publishing, sleep(Duration::from_millis(100)));
    }
    (disk.looks() - before + SECONDS / 2) / SECONDS
}

#[tokio::test(start_paused = true)]
async fn one_without_peers_looks_once_a_second_while_little_is_written() {
    let mut cluster = Cluster::new(1, 91);
    cluster.keeping.snapshot_bytes = 4 * MB;
    cluster.places[0].disk.rule_out_quota();
    cluster.start_all().await;
    cluster.served(0).await;
    assert_eq!(looks(&cluster, 0).await, 1);
    assert_eq!(looks(&cluster, 1_000).await, 1);
    assert_eq!(looks(&cluster, 15_000).await, 4);
    assert_eq!(looks(&cluster, 50_000).await, 4);
    assert_eq!(looks(&cluster, 0).await, 1);
}

#[tokio::test(start_paused = true)]
async fn with_peers_a_quota_or_little_room_it_looks_four_times() {
    assert_eq!(looks(&replicas(3, false).await, 0).await, 4);
    assert_eq!(looks(&replicas(1, true).await, 0).await, 4);
    let cluster = replicas(1, false).await;
    assert_eq!(looks(&cluster, 0).await, 1);
    cluster.places[0].disk.fill(1_100 * MB);
    assert_eq!(looks(&cluster, 0).await, 4);
}

#[tokio::test(start_paused = true)]
async fn a_disk_that_others_fill_is_noticed_within_a_second() {
    let cluster = replicas(1, false).await;
    assert_eq!(looks(&cluster, 0).await, 1);
    let replica = cluster.places[0].replica.as_ref().expect("it runs");
    let is_ready = || replica.checks().iter().all(|check| check.ok);
    assert!(is_ready());
    cluster.places[0].disk.fill(MB / 100);
    // With the room of its ballast it serves readers again a look later.
    let noticed = async {
        while is_ready() {
            sleep(Duration::from_millis(1)).await;
        }
    };
    assert!(timeout(Duration::from_millis(1_001), noticed).await.is_ok());
    cluster.assert_nobody_ended();
}

#[tokio::test(start_paused = true)]
async fn a_quota_that_the_disk_does_not_tell_of_is_found_within_a_minute() {
    let cluster = replicas(1, false).await;
    assert_eq!(looks(&cluster, 0).await, 1);
    cluster.places[0].disk.set_quota(Some(10 * MB));
    sleep(Duration::from_secs(61)).await;
    let replica = cluster.places[0].replica.as_ref().expect("it runs");
    assert!(replica.checks().iter().any(|check| !check.ok));
}

#[tokio::test(start_paused = true)]
async fn a_calm_one_makes_snapshots_and_gives_its_place_to_another() {
    let mut cluster = Cluster::new(1, 92);
    (cluster.shards, cluster.keeping.snapshot_bytes) = (1, MB);
    cluster.places[0].disk.rule_out_quota();
    cluster.start_all().await;
    cluster.served(0).await;
    for _ in 0..12 {
        assert_eq!(looks(&cluster, 1_000).await, 1);
    }
    assert!(!cluster.snapshots(0).is_empty());
    let new = cluster.add();
    cluster.start(new).await;
    let replica = cluster.places[0].replica.as_ref().expect("it runs");
    let (admin, within) = (replica.admin(), Duration::from_secs(30));
    let replacing = async {
        while admin.replace("n1", "n2", within).await.is_err() {
            sleep(Duration::from_secs(1)).await;
        }
    };
    timeout(within, replacing).await.expect("it is replaced");
    cluster.served(new).await;
    assert_eq!(cluster.publish(new, 1).await, 1_201);
}
