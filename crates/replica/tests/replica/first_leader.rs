//! Faults around a group's first election, before all its founders have the leader's entries.

use std::{ops::Range, time::Duration};

use halley_env::MemoryDisk;
use tokio::time::{Instant, sleep};

use crate::cluster::Cluster;

/// When a fault comes, in milliseconds. A message takes one, and the last of these follows the group's first commit.
const MOMENTS: Range<u64> = 0..16;
/// By then, others have taken over.
const SETTLED: Duration = Duration::from_secs(20);

/// Each moment with each founder.
fn faults() -> impl Iterator<Item = (u64, usize)> {
    MOMENTS.flat_map(|moment| (0..3).map(move |node| (moment, node)))
}

fn meta_has_a_leader(cluster: &Cluster) -> bool {
    (0..3).any(|node| cluster.net.appends(&cluster.address(node)).0 > 0)
}

fn two_have_opened_the_shard(cluster: &Cluster) -> bool {
    let has_opened = |node: &usize| cluster.log(*node).cluster().is_some();
    (0..3).filter(has_opened).count() >= 2
}

/// Three founders of one shard, `moment` milliseconds after `has_come`.
async fn founders(has_come: fn(&Cluster) -> bool, moment: u64) -> Cluster {
    let mut cluster = Cluster::new(3, 80);
    cluster.shards = 1;
    cluster.start_all().await;
    let waiting = async {
        while !has_come(&cluster) {
            sleep(Duration::from_millis(1)).await;
        }
    };
    let waited = tokio::time::timeout(SETTLED, waiting).await;
    waited.expect("the cluster begins");
    sleep(Duration::from_millis(moment)).await;
    cluster
}

async fn end(mut cluster: Cluster) {
    cluster.assert_nobody_ended();
    for node in 0..cluster.places.len() {
        if cluster.places[node].replica.is_some() {
            cluster.cut_power(node).await;
        }
    }
}

async fn two_go_on_without_the_third(has_come: fn(&Cluster) -> bool) {
    for (moment, lost) in faults() {
        let mut cluster = founders(has_come, moment).await;
        cluster.cut_power(lost).await;
        sleep(SETTLED).await;
        let stores = cluster.stores((lost + 1) % 3).await;
        assert!(stores, "without {lost} from {moment} ms on");
        end(cluster).await;
    }
}

#[tokio::test(start_paused = true)]
async fn two_founders_go_on_without_the_first_leader_of_meta() {
    two_go_on_without_the_third(meta_has_a_leader).await;
}

#[tokio::test(start_paused = true)]
async fn two_founders_go_on_without_the_first_leader_of_a_shard() {
    two_go_on_without_the_third(two_have_opened_the_shard).await;
}

#[tokio::test(start_paused = true)]
async fn a_founder_that_is_not_reached_says_so() {
    for (moment, unreached) in faults() {
        let cluster = founders(two_have_opened_the_shard, moment).await;
        let others = [(unreached + 1) % 3, (unreached + 2) % 3];
        for other in others {
            let net = &cluster.net;
            net.refuse(&cluster.address(other), &cluster.address(unreached));
        }
        sleep(SETTLED).await;
        let checks = cluster.replica(unreached).checks();
        let says_so = checks[0].detail.contains("do not reach it");
        let names_shard = checks[0].detail.contains("of shard 0");
        let case = format!("{unreached} from {moment} ms on: {checks:?}");
        assert!(!checks[0].ok && says_so && names_shard, "{case}");
        assert!(cluster.stores(others[0]).await, "{case}");
        end(cluster).await;
    }
}

#[tokio::test(start_paused = true)]
async fn two_founders_that_had_begun_go_on_after_a_restart_without_the_third() {
    for lost in 0..3 {
        let mut cluster = founders(meta_has_a_leader, 0).await;
        for node in 0..3 {
            cluster.cut_power(node).await;
        }
        let others = [(lost + 1) % 3, (lost + 2) % 3];
        for other in others {
            cluster.start(other).await;
        }
        cluster.served(others[0]).await;
        assert!(cluster.stores(others[1]).await, "without {lost}");
        end(cluster).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_founder_whose_disk_is_lost_before_it_told_its_address_is_replaced() {
    for lost in 0..3 {
        let mut cluster = founders(meta_has_a_leader, 0).await;
        cluster.cut_power(lost).await;
        cluster.places[lost].disk = MemoryDisk::new();
        cluster.start(lost).await;
        sleep(cluster.replace_after).await;
        assert!(!cluster.is_ready(lost), "the old one may come back");
        cluster.served(lost).await;
        assert!(cluster.stores(lost).await, "{lost}");
        end(cluster).await;
    }
}

#[tokio::test(start_paused = true)]
async fn new_groups_elect_without_waiting_for_a_leader_to_be_missed() {
    let began = Instant::now();
    let cluster = founders(|it| (0..3).all(|node| it.is_ready(node)), 0).await;
    // Their greetings take 350 ms. Each election that is waited for would add at least 200.
    let took = began.elapsed();
    assert!(took < Duration::from_millis(500), "{took:?}");
    end(cluster).await;
}
