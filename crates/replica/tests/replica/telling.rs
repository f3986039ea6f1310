//! What replicas tell people while something is amiss, and once it is not.

use std::{sync::atomic::Ordering, time::Duration};

use halley_env::Disk as _;

use crate::cluster::{Cluster, logged::Logged};

/// Waits until `done`, for at most ten minutes of the test's own time.
async fn until(what: &str, done: impl AsyncFn() -> bool) {
    let waiting = async {
        while !done().await {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    };
    let waited = tokio::time::timeout(Duration::from_secs(600), waiting).await;
    assert!(waited.is_ok(), "not in time: {what}");
}

/// Waits until a replica is not ready and says `text`.
async fn says(cluster: &Cluster, index: usize, text: &str) {
    let replica = cluster.places[index].replica.as_ref().expect("it runs");
    let is_said = async || {
        let mut checks = replica.checks().into_iter();
        checks.any(|check| !check.ok && check.detail.contains(text))
    };
    until(&format!("replica {index} says `{text}`"), is_said).await;
}

#[tokio::test(start_paused = true)]
async fn a_founder_beside_a_damaged_disk_is_named_by_all() {
    let mut cluster = Cluster::new(3, 90);
    let disk = &cluster.places[2].disk;
    let made = disk.create_dir("/data/node.damaged-1".as_ref());
    made.expect("it can be made");
    cluster.start_all().await;
    for index in 0..2 {
        says(&cluster, index, "n3 is there but founds no cluster").await;
    }
    says(&cluster, 2, "a damaged disk lies beside this node's data").await;
    cluster.assert_nobody_ended();
}

#[tokio::test(start_paused = true)]
async fn a_clock_that_was_set_right_is_not_told_of_any_more() {
    let mut cluster = Cluster::new(3, 91);
    cluster.shards = 1;
    cluster.start_all().await;
    for index in 0..3 {
        cluster.served(index).await;
    }
    let leader = cluster.leader().await;
    let (place, other) = (&cluster.places[leader], (leader + 1) % 3);
    let replica = place.replica.as_ref().expect("it runs");
    let is_told = async || {
        let status = replica.admin().status(Duration::from_secs(5)).await;
        let notices = status.expect("it has a cluster").notices;
        let mut notices = notices.iter();
        notices.any(|notice| notice.contains("set the clocks right"))
    };
    const DAY_MS: u64 = 86_400_000;
    place.ahead_ms.store(DAY_MS, Ordering::Relaxed);
    cluster.publish(other, 10).await;
    until("the clock is told of", &is_told).await;
    place.ahead_ms.store(0, Ordering::Relaxed);
    until("the clock is right", async || !is_told().await).await;
    cluster.assert_nobody_ended();
}

#[tokio::test(start_paused = true)]
async fn the_log_says_again_for_whom_a_new_cluster_waits() {
    let logged = Logged::with("waiting for n2");
    let mut cluster = Cluster::new(2, 92);
    cluster.start(0).await;
    until("it is said three times", async || logged.count() >= 3).await;
    cluster.assert_nobody_ended();
}
