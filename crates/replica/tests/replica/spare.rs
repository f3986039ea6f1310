//! A follower that commits do not wait for gets its entries together, until somebody needs it.

use std::time::Duration;

use halley_replica::Timing;
use halley_shard::{ChannelName, Interest, ShardId};
use tokio::time::{Instant, sleep};

use crate::{
    cluster::{self, Cluster},
    own_publishes::events,
};

const PUBLISHES: u64 = 50;
/// By how much a spare follower's entries may be late.
const PAUSE: Duration = Duration::from_millis(5);
/// How much longer its syncs take here, in milliseconds.
const SLOWER_MS: u64 = 1;

/// Three replicas right after many publishes: the leader, the quicker follower, and the spare one.
async fn with_spare(seed: u64) -> (Cluster, [usize; 3]) {
    let mut cluster = Cluster::new(3, seed);
    cluster.shards = 1;
    cluster.net.buffer();
    cluster.start_all().await;
    for index in 0..3 {
        cluster.served(index).await;
    }
    let leader = cluster.leader().await;
    let steps = [[0, 1, 2], [0, 2, 1]][usize::from(seed % 2 == 1)];
    let nodes @ [_, _, spare] = steps.map(|step| (leader + step) % 3);
    cluster.places[spare].hang.delay_syncs(SLOWER_MS);
    let answers = answers_of(&cluster, leader, spare).await;
    assert!(answers < PUBLISHES * 2 / 3, "{answers} answers");
    (cluster, nodes)
}

/// How often `follower` answers the leader during [`PUBLISHES`] publishes.
async fn answers_of(cluster: &Cluster, leader: usize, follower: usize) -> u64 {
    let answers = || cluster.net.appends(&cluster.address(follower)).1;
    let before = answers();
    for _ in 0..PUBLISHES {
        cluster.publish(leader, 10).await;
    }
    answers() - before
}

async fn time_of_publish(cluster: &Cluster, node: usize) -> Duration {
    let began = Instant::now();
    cluster.publish(node, 10).await;
    began.elapsed()
}

/// Publishes until `spare` was not sent the newest event, whose offset this gives.
async fn leave_behind(cluster: &Cluster, leader: usize, spare: usize) -> u64 {
    let sent = || cluster.net.appends(&cluster.address(spare)).0;
    for _ in 0..PUBLISHES {
        let before = sent();
        let offset = cluster.publish(leader, 10).await;
        if sent() == before {
            return offset;
        }
    }
    panic!("it was sent each entry at once");
}

#[tokio::test(start_paused = true)]
async fn a_spare_follower_gets_the_last_entries_too() {
    let (cluster, [leader, _, spare]) = with_spare(110).await;
    let stored = leave_behind(&cluster, leader, spare).await;
    sleep(PAUSE).await;
    assert_eq!(events(&cluster, spare, Duration::ZERO).await, stored);
}

#[tokio::test(start_paused = true)]
async fn a_follower_that_was_read_lately_gets_each_entry_by_itself() {
    let (cluster, [leader, _, spare]) = with_spare(111).await;
    events(&cluster, spare, Duration::ZERO).await;
    let _until_it_has_said_so = answers_of(&cluster, leader, spare).await;
    let answers = answers_of(&cluster, leader, spare).await;
    assert!(answers >= PUBLISHES - 1, "{answers} answers");
}

#[tokio::test(start_paused = true)]
async fn a_follower_with_subscribers_gets_each_entry_by_itself() {
    let (cluster, [leader, _, spare]) = with_spare(111).await;
    let mut following = cluster.log(spare).follow(ShardId::new(0));
    let channel = Interest::Channel(ChannelName::parse("/a").expect("a name"));
    following.interest(vec![channel], Vec::new());
    let mut reading = tokio::task::JoinSet::new();
    reading.spawn(async move { while following.next().await.is_ok() {} });
    // For so long any reading counts, also without subscribers.
    sleep(Duration::from_secs(10)).await;
    let _until_it_has_said_so = answers_of(&cluster, leader, spare).await;
    let answers = answers_of(&cluster, leader, spare).await;
    assert!(answers >= PUBLISHES - 1, "{answers} answers");
}

#[tokio::test(start_paused = true)]
async fn only_one_publish_waits_for_the_spare_follower_when_another_disk_hangs() {
    // The leader's disk or the other follower's, at each point of a pause.
    for (hanging, before) in [0, 1]
        .into_iter()
        .flat_map(|it| [(it, 0), (it, 1), (it, 2)])
    {
        let (cluster, nodes @ [leader, ..]) = with_spare(112).await;
        let usual = time_of_publish(&cluster, leader).await + Duration::from_millis(SLOWER_MS);
        for _ in 0..before {
            cluster.publish(leader, 10).await;
        }
        cluster.places[nodes[hanging]].hang.set(true);
        for most in [usual + PAUSE, usual, usual, usual] {
            let took = time_of_publish(&cluster, leader).await;
            assert!(took <= most, "{hanging}, {before}: {took:?}, not {most:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn what_a_spare_follower_lacks_outlasts_the_leader() {
    for seed in cluster::seeds(113..119) {
        let (mut cluster, [leader, _, spare]) = with_spare(seed).await;
        let stored = leave_behind(&cluster, leader, spare).await;
        let began = Instant::now();
        cluster.cut_power(leader).await;
        assert_eq!(cluster.publish(spare, 10).await, stored + 1);
        let took = began.elapsed();
        assert!(took < Timing::default().election_min / 2, "{took:?}");
    }
}
