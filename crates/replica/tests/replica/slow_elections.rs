//! Changes of leader that take seconds, because each vote waits for a slow disk.

use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::sleep;

use crate::cluster::{self, Cluster};

fn delay_all_syncs(cluster: &Cluster, ms: u64) {
    for place in &cluster.places {
        place.hang.delay_syncs(ms);
    }
}

/// Its replicas would go on working beside those of the next case.
async fn end(mut cluster: Cluster) {
    for node in 0..cluster.places.len() {
        cluster.cut_power(node).await;
    }
}

/// Publishes 500 events at `node` within 10 s, of which none waits for another; their offsets.
async fn publish_steadily(cluster: &Cluster, node: usize, channel: &str) -> Vec<u64> {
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
