//! Changes of leader that take seconds, because each vote waits for a slow disk; and that quick disks do not wait so long.

use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::{sleep, timeout};

use crate::cluster::{self, Cluster};

pub(crate) fn delay_all_syncs(cluster: &Cluster, ms: u64) {
    for place in &cluster.places {
        place.hang.delay_syncs(ms);
    }
}

/// Its replicas would go on working beside those of the next case.
pub(crate) async fn end(mut cluster: Cluster) {
    for node in 0..cluster.places.len() {
        if cluster.places[node].replica.is_some() {
            cluster.cut_power(node).await;
        }
    }
}

/// Publishes 500 events at `node` within 10 s, of which none waits for another; their offsets.
pub(crate) async fn publish_steadily(cluster: &Cluster, node: usize, channel: &str) -> Vec<u64> {
    let publishes = (0..500).map(async |number| {
        sleep(Duration::from_millis(20 * number)).await;
        let published = cluster.publish_to(node, channel, 10).await;
        published.expect("it is stored")
    });
    join_all(publishes).await
}

#[tokio::test(start_paused = true)]
async fn publishes_keep_their_order_through_a_hand_over() {
    for seed in cluster::seeds(123..126) {
        for sync_ms in [400, 700] {
            let cluster = Cluster::three(seed).await;
            let (leader, term) = (cluster.leader().await, cluster.term().await);
            delay_all_syncs(&cluster, sync_ms);
            let handing_over = async {
                sleep(Duration::from_secs(2)).await;
                let leader = cluster.replica(leader);
                leader.hand_over(Duration::from_secs(5)).await;
            };
            let publishers = (0..3).map(|node| publish_steadily(&cluster, node, "/a"));
            let (all, ()) = tokio::join!(join_all(publishers), handing_over);
            assert!(cluster.term().await > term);
            for (node, offsets) in all.iter().enumerate() {
                assert!(offsets.is_sorted(), "seed {seed}, {sync_ms} ms, at {node}");
            }
            end(cluster).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn publishes_keep_their_order_where_the_leader_is_lost() {
    for seed in cluster::seeds(126..129) {
        for sync_ms in [400, 700] {
            let cluster = Cluster::three(seed).await;
            let leader = cluster.leader().await;
            delay_all_syncs(&cluster, sync_ms);
            let others = [1, 2].map(|step| (leader + step) % 3);
            let losing = async {
                sleep(Duration::from_secs(2)).await;
                cluster.net.unplug(&cluster.address(leader));
                for other in others {
                    cluster.cut_between(leader, other);
                }
            };
            let publishers = others.map(|node| publish_steadily(&cluster, node, "/a"));
            let (all, ()) = tokio::join!(join_all(publishers), losing);
            for (node, offsets) in others.iter().zip(all) {
                assert!(offsets.is_sorted(), "seed {seed}, {sync_ms} ms, at {node}");
            }
            end(cluster).await;
        }
    }
}

/// Asserts that `node` has a publish stored in each shard sooner than a successor is waited for.
pub(crate) async fn stores_soon(cluster: &Cluster, node: usize, case: &str) {
    let stored = timeout(Duration::from_millis(1_200), cluster.stores(node)).await;
    assert_eq!(stored, Ok(true), "{case}");
}

#[tokio::test(start_paused = true)]
async fn nobody_waits_for_the_successor_of_a_leader_whose_process_has_ended() {
    // One of them is the successor.
    for step in 1..5 {
        let mut cluster = Cluster::new(5, 132);
        cluster.shards = 1;
        cluster.start_all().await;
        cluster.served(0).await;
        let leader = cluster.leader().await;
        let slow = (leader + step) % 5;
        cluster.places[slow].hang.delay_syncs(2_000);
        let moment = Duration::from_millis(50);
        cluster.replica(leader).hand_over(moment).await;
        cluster.net.unplug(&cluster.address(slow));
        cluster.cut_power(leader).await;
        let other = (0..5).find(|it| ![leader, slow].contains(it));
        stores_soon(&cluster, other.expect("three"), &format!("step {step}")).await;
        end(cluster).await;
    }
}

#[tokio::test(start_paused = true)]
async fn news_of_a_hand_over_that_is_past_delay_no_election() {
    // One of them is not the successor.
    for step in [1, 2] {
        let cluster = Cluster::three(133).await;
        let old = cluster.leader().await;
        let late = (old + step) % 3;
        let (from, to) = (cluster.address(old), cluster.address(late));
        let delay = Duration::from_millis(200);
        cluster.net.queue_questions(&from, &to, delay);
        cluster.replica(old).hand_over(Duration::from_secs(3)).await;
        sleep(delay * 2).await;
        cluster.net.heal();
        let (new, term) = (cluster.leader().await, cluster.term().await);
        cluster.net.silence(&cluster.address(new));
        let third = 3 - old - new;
        stores_soon(&cluster, third, &format!("step {step}")).await;
        // The one that goes down stands only where the third has not in time.
        let (leader, now) = cluster.leaders(third).await.swap_remove(1);
        assert_eq!((&leader, now), (&cluster.places[third].name, term + 1));
        end(cluster).await;
    }
}
