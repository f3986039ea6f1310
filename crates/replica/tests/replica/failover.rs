//! How soon another replica leads where the leader's process has ended, and that it stays where it has not.

use std::time::Duration;

use halley_replica::Timing;
use tokio::time::Instant;

use crate::cluster::{self, Cluster};

#[tokio::test(start_paused = true)]
async fn a_leader_whose_process_has_ended_is_replaced_before_it_would_be_missed() {
    for seed in 90..95 {
        let mut cluster = Cluster::three(seed).await;
        let leader = cluster.leader().await;
        let other = (leader + 1) % 3;
        cluster.publish(other, 10).await;
        let began = Instant::now();
        cluster.cut_power(leader).await;
        assert_eq!(cluster.publish(other, 10).await, 2);
        let took = began.elapsed();
        assert!(took < Timing::default().election_min / 2, "{took:?}");
        cluster.start(leader).await;
        cluster.served(leader).await;
        cluster.assert_nobody_ended();
    }
}

#[tokio::test(start_paused = true)]
async fn followers_with_equal_logs_elect_soon_however_far_apart_they_notice() {
    // Around the turns and the second tries, where both may stand at once.
    let delays = [2, 9, 10, 11, 19, 20, 21, 30];
    for (after, ms) in delays.into_iter().flat_map(|ms| [(1, ms), (2, ms)]) {
        let mut cluster = Cluster::three(106).await;
        let leader = cluster.leader().await;
        let (late, delay) = ((leader + after) % 3, Duration::from_millis(ms));
        let (from, to) = (cluster.address(late), cluster.address(leader));
        cluster.net.queue_questions(&from, &to, delay);
        let began = Instant::now();
        cluster.cut_power(leader).await;
        assert_eq!(cluster.publish(late, 10).await, 1);
        let (took, most) = (began.elapsed(), Timing::default().election_min / 2);
        assert!(took < most, "{after}, {ms}: {took:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_leader_whose_connections_broke_stays() {
    let cluster = Cluster::three(95).await;
    let leader = cluster.leader().await;
    let term = cluster.term().await;
    for _ in 0..10 {
        for other in (0..3).filter(|other| *other != leader) {
            let (from, to) = (cluster.address(leader), cluster.address(other));
            cluster.net.cut(&from, &to);
        }
        // Whoever waits for that has seen it, and none is missed yet.
        tokio::time::sleep(Duration::from_millis(5)).await;
        cluster.net.heal();
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    assert_eq!(cluster.term().await, term);
    cluster.assert_nobody_ended();
}

#[tokio::test(start_paused = true)]
async fn a_leader_stores_again_soon_after_its_majority_is_back() {
    for ms in (6_000..7_000).step_by(250) {
        let mut cluster = Cluster::three(105).await;
        let leader = cluster.leader().await;
        let back = (leader + 1) % 3;
        cluster.cut_power(back).await;
        cluster.publish(leader, 10).await;
        cluster.cut_power((leader + 2) % 3).await;
        tokio::time::sleep(Duration::from_millis(ms)).await;
        cluster.start(back).await;
        let began = Instant::now();
        while !cluster.stores(leader).await {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        assert!(
            began.elapsed().as_millis() < 700,
            "{ms}: {:?}",
            began.elapsed()
        );
    }
}

#[tokio::test(start_paused = true)]
async fn the_only_shard_stays_with_a_successor_that_has_won_meta_too() {
    for seed in cluster::seeds(96..99) {
        let mut cluster = Cluster::three(seed).await;
        // Where the two others go in turn, the first one leads all.
        for other in [1, 2] {
            cluster
                .replica(other)
                .hand_over(Duration::from_secs(3))
                .await;
        }
        cluster.publish(0, 10).await;
        for other in [1, 2] {
            cluster.stop(other).await;
        }
        let before = cluster.leaders(0).await;
        assert!(
            before
                .iter()
                .all(|(name, _)| *name == cluster.places[0].name)
        );
        for other in [1, 2] {
            cluster.start(other).await;
        }
        tokio::time::sleep(Duration::from_secs(30)).await;
        let after = cluster.leaders(0).await;
        assert_eq!(after[1], before[1], "{seed}");
        assert_ne!(after[0].0, before[0].0, "{seed}");
    }
}

#[tokio::test(start_paused = true)]
async fn each_of_three_replicas_comes_to_lead_one_of_three_shards() {
    for seed in cluster::seeds(100..104) {
        let mut cluster = Cluster::new(3, seed);
        cluster.shards = 3;
        cluster.start_all().await;
        cluster.served(0).await;
        cluster.replica(1).hand_over(Duration::from_secs(3)).await;
        cluster.stop(1).await;
        cluster.start(1).await;
        tokio::time::sleep(Duration::from_secs(30)).await;
        let leaders = cluster.leaders(0).await;
        for place in &cluster.places {
            let leads = leaders[1..].iter().any(|(name, _)| *name == place.name);
            assert!(leads, "{seed}: {leaders:?}");
        }
        tokio::time::sleep(Duration::from_secs(15)).await;
        assert_eq!(cluster.leaders(0).await, leaders, "{seed}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_leader_whose_successor_is_lost_hands_over_to_the_next() {
    // Either may be chosen, and it is lost at each step of that.
    for (after, ms) in [1, 2]
        .into_iter()
        .flat_map(|after| (1..6).map(move |ms| (after, ms)))
    {
        let cluster = Cluster::three(104).await;
        let leader = cluster.leader().await;
        cluster.publish(leader, 10).await;
        let losing = async {
            tokio::time::sleep(Duration::from_millis(ms)).await;
            // It gets no more questions from the leader.
            let lost = cluster.address((leader + after) % 3);
            cluster.net.refuse(&cluster.address(leader), &lost);
        };
        let began = Instant::now();
        tokio::join!(
            cluster.replica(leader).hand_over(Duration::from_secs(3)),
            losing
        );
        let took = began.elapsed();
        assert!(
            took < Timing::default().election_min,
            "{after}, {ms}: {took:?}"
        );
    }
}

/// It refuses its vote to the shorter log, and may take a minute to send its subscribers away.
#[tokio::test(start_paused = true)]
async fn a_draining_replica_that_alone_has_the_last_entry_passes_it_on() {
    for seed in cluster::seeds(0..4) {
        let mut cluster = Cluster::three(seed).await;
        let [behind, leader, draining] = cluster.spread_leaders().await;
        cluster
            .replica(draining)
            .hand_over(Duration::from_secs(5))
            .await;
        cluster.cut_between(leader, behind);
        cluster.publish(leader, 10).await;
        cluster.cut_power(leader).await;
        cluster.net.heal();
        let began = Instant::now();
        assert_eq!(cluster.publish(behind, 10).await, 2);
        let took = began.elapsed();
        assert!(
            took < 6 * Timing::default().election_max,
            "{seed}: {took:?}"
        );
        cluster.wait_until_leads(behind).await;
    }
}
