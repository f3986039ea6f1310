//! How soon another replica leads where the leader's process has ended, and that it stays where it has not.

mod cluster;

use std::time::Duration;

use cluster::Cluster;
use halley_replica::Timing;
use tokio::time::Instant;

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
