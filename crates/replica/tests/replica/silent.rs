//! How long publishers wait where a replica's machine is gone, so that what is sent there gets neither answer nor error.

use std::time::Duration;

use futures_util::future::join_all;
use halley_log::limits::CURRENT_EVERY;
use halley_replica::Timing;
use tokio::time::{Instant, sleep};

use crate::cluster::Cluster;

/// `count` replicas of one shard, whose syncs take some time, and its leader.
async fn running(count: usize, seed: u64) -> (Cluster, usize) {
    let mut cluster = Cluster::new(count, seed);
    cluster.shards = 1;
    cluster.start_all().await;
    for node in 0..count {
        cluster.served(node).await;
        cluster.places[node].hang.delay_syncs(5);
    }
    // Leaderships are spread by then.
    sleep(Duration::from_secs(12)).await;
    let leader = cluster.leader().await;
    (cluster, leader)
}

/// The longest that a publish takes, where each node but those that are `gone` is given one every 10 ms for a second.
async fn longest_wait(cluster: &Cluster, gone: &[usize]) -> Duration {
    let nodes = (0..cluster.places.len()).filter(|node| !gone.contains(node));
    let due = nodes.flat_map(|node| (0..100).map(move |step| (node, step * 10)));
    let waits = due.map(async |(node, ms)| {
        sleep(Duration::from_millis(ms)).await;
        let began = Instant::now();
        cluster.publish(node, 10).await;
        began.elapsed()
    });
    join_all(waits).await.into_iter().max().expect("some")
}

#[tokio::test(start_paused = true)]
async fn publishers_wait_for_one_election_where_the_leader_falls_silent() {
    for (count, seed) in [(3, 0), (3, 2), (5, 1)] {
        let (cluster, leader) = running(count, seed).await;
        cluster.net.silence(&cluster.address(leader));
        let took = longest_wait(&cluster, &[leader]).await;
        let election = Timing::default().election_max;
        assert!((election..election * 3).contains(&took), "{took:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_silent_follower_does_not_prolong_a_hand_over() {
    for seed in 0..3 {
        let (cluster, leader) = running(3, seed).await;
        let gone = [(leader + 1) % 3];
        cluster.net.silence(&cluster.address(gone[0]));
        cluster.publish(leader, 10).await;
        let handing = cluster.replica(leader).hand_over(Duration::from_secs(3));
        let (took, ()) = tokio::join!(longest_wait(&cluster, &gone), handing);
        assert!(took < Timing::default().election_min, "{took:?}");
        let name = &cluster.places[(leader + 2) % 3].name;
        let leaders = cluster.leaders(leader).await;
        assert_eq!(leaders.last().map(|(leader, _)| leader), Some(name));
    }
}

#[tokio::test(start_paused = true)]
async fn a_silent_follower_is_not_tried_where_the_connection_to_the_leader_breaks() {
    let (cluster, leader) = running(3, 5).await;
    let (gone, other) = ((leader + 1) % 3, (leader + 2) % 3);
    cluster.net.silence(&cluster.address(gone));
    // Its silence is known by then.
    sleep(Duration::from_secs(5)).await;
    assert_eq!(
        cluster.leaders(other).await[1].0,
        cluster.places[leader].name
    );
    let breaking = async {
        sleep(Duration::from_millis(100)).await;
        let (from, to) = (cluster.address(other), cluster.address(leader));
        cluster.net.refuse(&from, &to);
        sleep(Duration::from_millis(30)).await;
        cluster.net.heal();
    };
    let gone = [gone];
    let (took, ()) = tokio::join!(longest_wait(&cluster, &gone), breaking);
    assert!(took < Timing::default().election_min, "{took:?}");
}

#[tokio::test(start_paused = true)]
async fn many_quiet_shards_are_handed_over_beside_a_silent_follower() {
    // Both have all entries, and either may be asked first.
    for (silent, other) in [(1, 2), (2, 1)] {
        let mut cluster = Cluster::new(3, 3);
        cluster.shards = 14;
        cluster.start_all().await;
        cluster.served(0).await;
        let name = &cluster.places[0].name;
        let led = async || {
            let leaders = cluster.leaders(other).await;
            leaders.iter().filter(|(leader, _)| leader == name).count()
        };
        let began = Instant::now();
        while led().await < 4 {
            assert!(began.elapsed().as_secs() < 300, "leaderships are spread");
            sleep(Duration::from_secs(1)).await;
        }
        sleep(Duration::from_millis(200)).await;
        cluster.net.silence(&cluster.address(silent));
        cluster.replica(0).hand_over(Duration::from_secs(1)).await;
        assert_eq!(led().await, 0);
    }
}

#[tokio::test(start_paused = true)]
async fn nodes_go_on_knowing_of_revocations_where_the_leader_of_meta_falls_silent() {
    let (cluster, _) = running(3, 4).await;
    let (name, _) = &cluster.leaders(0).await[0];
    let leader = cluster.places.iter().position(|place| place.name == *name);
    let leader = leader.expect("somebody leads");
    let log = cluster.log((leader + 1) % 3);
    log.keep_current();
    log.current().await;
    // Its next question goes to the old leader.
    sleep(CURRENT_EVERY * 9 / 10).await;
    cluster.net.silence(&cluster.address(leader));
    for _ in 0..400 {
        sleep(Duration::from_millis(10)).await;
        assert!(log.is_current());
    }
}
