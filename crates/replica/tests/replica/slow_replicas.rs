//! Replicas whose disks or lines work, but slowly.

use std::time::Duration;

use futures_util::future::join_all;
use halley_log::ShardLog as _;
use halley_shard::ShardCount;
use tokio::time::{Instant, sleep};

use crate::cluster::{self, Cluster};

const MIB: usize = 1024 * 1024;
/// Bytes of a large event.
const LARGE: usize = MIB / 16;

fn seconds(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

/// Publishes events of so many bytes at `node`, one after the other, for so long; how many.
async fn publish_for(cluster: &Cluster, node: usize, bytes: usize, time: Duration) -> u64 {
    let (ends, mut count) = (Instant::now() + time, 0);
    while Instant::now() < ends {
        cluster.publish(node, bytes).await;
        count += 1;
    }
    count
}

#[tokio::test(start_paused = true)]
async fn a_follower_whose_syncs_take_long_keeps_up_with_many_small_entries() {
    let mut cluster = Cluster::new(3, 90);
    cluster.shards = 1;
    cluster.net.buffer();
    cluster.start_all().await;
    cluster.served(0).await;
    let leader = cluster.leader().await;
    let slow = (leader + 1) % 3;
    cluster.places[slow].hang.delay_syncs(500);
    let each_second = publish_for(&cluster, leader, 10, seconds(10)).await / 10;
    let lacks = cluster.lacks(leader, slow).await;
    assert!(
        lacks <= each_second * 3 / 2,
        "{lacks} at {each_second} a second"
    );
    assert!(cluster.is_ready(slow));
}

#[tokio::test(start_paused = true)]
async fn publishes_keep_their_order_where_syncs_take_longer_than_an_election() {
    let cluster = Cluster::three(91).await;
    for place in &cluster.places {
        place.hang.delay_syncs(500);
    }
    let term = cluster.term().await;
    for node in 0..3 {
        let publishes = (0..600).map(async |number| {
            sleep(Duration::from_millis(5 * number)).await;
            cluster.publish(node, 10).await
        });
        let offsets = join_all(publishes).await;
        assert!(offsets.is_sorted(), "{offsets:?}");
    }
    assert_eq!(cluster.term().await, term);
}

#[tokio::test(start_paused = true)]
async fn a_leader_holds_publishers_back_before_its_memory_fills_with_what_its_disk_lacks() {
    let cluster = Cluster::three(92).await;
    let leader = cluster.leader().await;
    // So nobody can take over.
    let [one, other] = [1, 2].map(|step| cluster.address((leader + step) % 3));
    cluster.net.cut(&one, &other);
    sleep(seconds(15)).await;
    cluster.places[leader].hang.set(true);
    let mut stored = 0;
    while let Ok(offset) = cluster.publish_to(leader, "/a", LARGE).await {
        stored = offset;
        assert!(stored <= (17 * MIB / LARGE) as u64);
    }
    assert!(stored >= (15 * MIB / LARGE) as u64, "{stored}");

    cluster.places[leader].hang.set(false);
    assert_eq!(cluster.publish(leader, LARGE).await, stored + 1);
    cluster.assert_nobody_ended();
}

#[tokio::test(start_paused = true)]
async fn a_leader_whose_disk_takes_less_than_is_published_hands_over() {
    let cluster = Cluster::three(93).await;
    let slow = cluster.leader().await;
    let other = (slow + 1) % 3;
    // Too short to be taken for a disk that hangs.
    cluster.places[slow].hang.delay_syncs(2_000);
    let publishers = [slow, other].map(|node| publish_for(&cluster, node, LARGE, seconds(6)));
    join_all(publishers).await;
    let (leader, _) = cluster.leaders(other).await.swap_remove(1);
    assert!(!leader.is_empty() && leader != cluster.places[slow].name);
    let status = cluster.replica(slow).admin().status(seconds(5)).await;
    let notices = status.expect("it has a cluster").notices.join("\n");
    assert!(notices.contains("its disk takes less"), "{notices}");

    cluster.places[slow].hang.delay_syncs(0);
    cluster.served(slow).await;
    cluster.assert_nobody_ended();
}

#[tokio::test(start_paused = true)]
async fn a_follower_that_stays_behind_says_so_and_is_unready_until_it_has_caught_up() {
    let cluster = Cluster::three(94).await;
    let leader = cluster.leader().await;
    let slow = (leader + 1) % 3;
    cluster.net.slow_down(&cluster.address(slow), seconds(2));
    publish_for(&cluster, leader, 2_000, seconds(3)).await;
    assert_eq!(
        cluster.replica(slow).lag(),
        None,
        "a few seconds are allowed"
    );
    publish_for(&cluster, leader, 2_000, seconds(6)).await;
    let lag = cluster.replica(slow).lag();
    assert!(lag.is_some_and(|why| why.contains("shard 0")));
    assert!((0..3).all(|node| cluster.is_ready(node) == (node != slow)));

    cluster.net.heal();
    cluster.served(slow).await;
    assert_eq!(cluster.replica(slow).lag(), None);
}

#[tokio::test(start_paused = true)]
async fn a_follower_that_is_behind_is_ready_where_the_others_need_it() {
    let mut cluster = Cluster::three(95).await;
    let leader = cluster.leader().await;
    let slow = (leader + 1) % 3;
    cluster.net.slow_down(&cluster.address(slow), seconds(2));
    publish_for(&cluster, leader, 2_000, seconds(9)).await;
    assert!(!cluster.is_ready(slow));
    cluster.cut_power((leader + 2) % 3).await;
    sleep(seconds(6)).await;
    assert!(cluster.replica(slow).lag().is_some());
    assert!(cluster.is_ready(slow));
}

#[tokio::test(start_paused = true)]
async fn a_leader_is_elected_where_a_vote_takes_longer_to_sync_than_an_election_lasts() {
    for seed in cluster::seeds(100..103) {
        for syncs_ms in [[0, 300], [300, 0], [300, 300], [0, 2_000], [900, 600]] {
            let mut cluster = Cluster::three(seed).await;
            let leader = cluster.leader().await;
            let others = [1, 2].map(|step| (leader + step) % 3);
            for (other, ms) in others.into_iter().zip(syncs_ms) {
                cluster.places[other].hang.delay_syncs(ms);
            }
            cluster.cut_power(leader).await;
            let began = Instant::now();
            while cluster.publish_to(others[0], "/a", 10).await.is_err() {
                assert!(began.elapsed() < seconds(20), "seed {seed}, {syncs_ms:?}");
            }
            for other in others {
                cluster.cut_power(other).await;
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_restarted_replica_serves_while_others_publish_to_disks_whose_syncs_take_long() {
    let mut cluster = Cluster::three(96).await;
    let leader = cluster.leader().await;
    let restarted = (leader + 1) % 3;
    cluster.stop(restarted).await;
    for place in &cluster.places {
        place.hang.delay_syncs(400);
    }
    cluster.start(restarted).await;
    let publishers = (0..4).map(|_| publish_for(&cluster, leader, 10, seconds(100)));
    let reading = async {
        cluster.served(restarted).await;
        let shard = ShardCount::new(1).expect("a count").shard_of(0);
        for node in (0..3).cycle().take(30) {
            let head = cluster.replica(node).barrier(shard, seconds(1)).await;
            head.expect("the leader's head");
        }
    };
    tokio::select! {
        _ = join_all(publishers) => panic!("reading waits until nobody publishes"),
        () = reading => {}
    }
}

#[tokio::test(start_paused = true)]
async fn voters_whose_syncs_take_long_leave_their_candidate_the_time_to_begin() {
    for seed in cluster::seeds(110..112) {
        for sync_ms in [400, 900] {
            let mut cluster = Cluster::spread(5, seed).await;
            let before = cluster.leaders(0).await;
            for place in &cluster.places {
                place.hang.delay_syncs(sync_ms);
            }
            cluster.cut_power(4).await;
            sleep(seconds(20)).await;
            let after = cluster.leaders(0).await;
            for ((_, before), (leader, term)) in before.iter().zip(&after) {
                let is_led = !leader.is_empty() && *leader != cluster.places[4].name;
                assert!(is_led && *term <= before + 2, "seed {seed}: {after:?}");
            }
            for node in 0..4 {
                cluster.cut_power(node).await;
            }
        }
    }
}

/// Its successor would fill the line as well.
#[tokio::test(start_paused = true)]
async fn a_leader_stays_whose_line_to_a_follower_is_full() {
    let cluster = Cluster::spread(3, 97).await;
    let before = cluster.leaders(0).await;
    let (from, to) = (cluster.address(0), cluster.address(1));
    cluster.net.queue_questions(&from, &to, seconds(2));
    sleep(seconds(30)).await;
    assert_eq!(cluster.leaders(0).await, before);
}

#[tokio::test(start_paused = true)]
async fn leaderships_are_spread_past_a_replica_that_lags() {
    // Either may be the first that is considered.
    for (slow, back) in [(3, 4), (4, 3)] {
        let mut cluster = Cluster::spread(5, 98).await;
        cluster.stop(slow).await;
        cluster.stop(back).await;
        // More entries in each shard than a new leader may lack (`KEEP_ENTRIES`).
        for _ in 0..1_100 {
            assert!(cluster.stores(0).await);
        }
        cluster.net.slow_down(&cluster.address(slow), seconds(600));
        cluster.start(slow).await;
        cluster.start(back).await;
        sleep(seconds(30)).await;
        let leaders = cluster.leaders(0).await;
        let leads = |node: usize| {
            let name = &cluster.places[node].name;
            leaders.iter().any(|(leader, _)| leader == name)
        };
        assert!(leads(back) && !leads(slow), "{leaders:?}");
        cluster.net.heal();
        cluster.all_lead().await;
    }
}
