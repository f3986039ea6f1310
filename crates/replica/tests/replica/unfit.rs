//! A replica that runs and answers, but whose disk hangs or whose clock is wrong, for as long as a test lasts.

use std::{sync::atomic::Ordering, time::Duration};

use halley_log::ShardLog as _;
use tokio::time::{Instant, sleep};

use crate::cluster::Cluster;

/// Publishes to every shard at `node` for so many seconds.
async fn publish_for(cluster: &Cluster, node: usize, seconds: u64) {
    let ends = Instant::now() + Duration::from_secs(seconds);
    while Instant::now() < ends {
        assert!(cluster.stores(node).await);
        sleep(Duration::from_millis(500)).await;
    }
}

/// The `unfit` one leads nothing, and is given nothing for so many seconds.
async fn assert_left_out(cluster: &Cluster, unfit: usize, seconds: u64) {
    let other = (unfit + 1) % 3;
    let before = cluster.leaders(other).await;
    let name = &cluster.places[unfit].name;
    assert!(
        before.iter().all(|(leader, _)| leader != name),
        "{before:?}"
    );
    publish_for(cluster, other, seconds).await;
    assert_eq!(cluster.leaders(other).await, before);
}

#[tokio::test(start_paused = true)]
async fn a_replica_whose_disk_hangs_leaves_its_work_to_others_until_it_goes_on() {
    for hung in 0..3 {
        let cluster = Cluster::spread(3, 80).await;
        cluster.places[hung].hang.set(true);
        publish_for(&cluster, (hung + 1) % 3, 9).await;
        assert!(!cluster.is_ready(hung));
        let lag = cluster.replica(hung).lag();
        assert!(lag.is_some_and(|why| why.contains("disk")));
        assert_left_out(&cluster, hung, 15).await;

        cluster.places[hung].hang.set(false);
        cluster.served(hung).await;
        cluster.all_lead().await;
        assert!(cluster.stores(hung).await);
        assert_eq!(cluster.replica(hung).lag(), None);
        cluster.assert_nobody_ended();
    }
}

#[tokio::test(start_paused = true)]
async fn a_replica_whose_disk_hangs_for_long_ends() {
    let cluster = Cluster::spread(3, 81).await;
    cluster.places[0].hang.set(true);
    publish_for(&cluster, 1, 33).await;
    let ended = cluster.places[0].ended.lock().expect("a list").clone();
    assert!(
        matches!(&ended[..], [why] if why.contains("the disk hangs")),
        "{ended:?}"
    );
}

#[tokio::test(start_paused = true)]
async fn where_most_disks_hang_all_stay_for_their_readers() {
    for (count, hung) in [(1, 1), (3, 2), (3, 3)] {
        let mut cluster = Cluster::new(count, 82);
        cluster.start_all().await;
        for node in 0..count {
            cluster.served(node).await;
        }
        let places = &cluster.places[..hung];
        places.iter().for_each(|place| place.hang.set(true));
        assert!(!cluster.stores(0).await);
        sleep(Duration::from_secs(60)).await;
        assert!((0..count).all(|node| cluster.is_ready(node)));
        assert!(cluster.replica(0).obstacle().is_some());

        // They need not go on at the same moment.
        for place in places {
            place.hang.set(false);
            sleep(Duration::from_secs(5)).await;
        }
        assert!(cluster.stores(0).await);
        cluster.assert_nobody_ended();
    }
}

#[tokio::test(start_paused = true)]
async fn a_leader_whose_followers_disks_hang_says_that_nothing_can_be_published() {
    let cluster = Cluster::three(86).await;
    let leader = cluster.leader().await;
    let followers = [1, 2].map(|step| &cluster.places[(leader + step) % 3]);
    followers.iter().for_each(|place| place.hang.set(true));
    assert!(!cluster.stores(leader).await);
    sleep(Duration::from_secs(15)).await;
    assert!(cluster.replica(leader).obstacle().is_some());

    followers.iter().for_each(|place| place.hang.set(false));
    sleep(Duration::from_secs(5)).await;
    assert_eq!(cluster.replica(leader).obstacle(), None);
    assert!(cluster.stores(leader).await);
}

#[tokio::test(start_paused = true)]
async fn a_replica_whose_clock_is_far_ahead_gets_no_shard_back_until_it_is_right() {
    let cluster = Cluster::spread(3, 83).await;
    let wrong = cluster.leader().await;
    let ahead_ms = &cluster.places[wrong].ahead_ms;
    ahead_ms.store(3_600_000, Ordering::Relaxed);
    publish_for(&cluster, (wrong + 1) % 3, 3).await;
    assert_left_out(&cluster, wrong, 30).await;
    ahead_ms.store(0, Ordering::Relaxed);
    cluster.all_lead().await;
}

#[tokio::test(start_paused = true)]
async fn a_leader_whose_disk_hangs_stays_where_the_others_do_not_reach_each_other() {
    let cluster = Cluster::spread(3, 84).await;
    cluster.net.cut(&cluster.address(1), &cluster.address(2));
    sleep(Duration::from_secs(15)).await;
    cluster.places[0].hang.set(true);
    publish_for(&cluster, 1, 60).await;
    cluster.assert_nobody_ended();
}

#[tokio::test(start_paused = true)]
async fn the_last_whole_replica_stays_ready_beside_a_former_leader_whose_disk_hangs() {
    for (lost, last) in [(1, 2), (2, 1)] {
        let mut cluster = Cluster::spread(3, 85).await;
        cluster.places[0].hang.set(true);
        publish_for(&cluster, last, 9).await;
        cluster.cut_power(lost).await;
        sleep(Duration::from_secs(60)).await;
        assert!(
            cluster.is_ready(last),
            "{:?}",
            cluster.replica(last).checks()
        );
        cluster.assert_nobody_ended();
    }
}
