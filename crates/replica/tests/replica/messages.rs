//! How much replicas say to each other for one publish.

use std::time::Duration;

use halley_replica::Timing;
use halley_shard::{ChannelName, Interest, ShardId};
use tokio::time::{Instant, sleep};

use crate::cluster::Cluster;

const PUBLISHES: u64 = 50;

#[tokio::test(start_paused = true)]
async fn a_commit_that_readers_wait_for_is_told_at_once_and_needs_no_answer() {
    let mut cluster = Cluster::new(3, 93);
    cluster.shards = 1;
    cluster.start_all().await;
    let mut reading = tokio::task::JoinSet::new();
    for index in 0..3 {
        cluster.served(index).await;
        let mut following = cluster.log(index).follow(ShardId::new(0));
        let channel = Interest::Channel(ChannelName::parse("/a").expect("a name"));
        following.interest(vec![channel], Vec::new());
        reading.spawn(async move { while following.next().await.is_ok() {} });
    }
    // For so long any reading counts, also without subscribers.
    sleep(Duration::from_secs(10)).await;
    let leader = cluster.leader().await;
    // Each follower has said that it is read.
    cluster.publish(leader, 10).await;
    let follower = cluster.address((leader + 1) % 3);
    let before = cluster.net.appends(&follower);
    for _ in 0..PUBLISHES {
        cluster.publish(leader, 10).await;
    }
    let after = cluster.net.appends(&follower);
    let (messages, answers) = (after.0 - before.0, after.1 - before.1);
    // Signs of life are among them, and are answered.
    let (entries, commits) = (PUBLISHES, PUBLISHES);
    assert!(messages >= entries + commits - 1, "{messages} messages");
    assert!(
        answers >= entries && answers < entries + commits / 2,
        "{answers} answers to {messages} messages"
    );
    cluster.assert_nobody_ended();
}

/// A follower is given up that leaves an entry unanswered for three seconds, and never one that had no time to answer.
#[tokio::test(start_paused = true)]
async fn a_publish_after_any_pause_is_stored_at_once() {
    let mut cluster = Cluster::new(3, 94);
    cluster.shards = 1;
    cluster.start_all().await;
    for index in 0..3 {
        cluster.served(index).await;
    }
    let leader = cluster.leader().await;
    // The other one has to answer.
    cluster.stop((leader + 1) % 3).await;
    cluster.publish(leader, 10).await;
    for ms in 2_980..3_010 {
        sleep(Duration::from_millis(ms)).await;
        let began = Instant::now();
        cluster.publish(leader, 10).await;
        let took = began.elapsed();
        assert!(took < Duration::from_millis(50), "{took:?} after {ms} ms");
    }
    cluster.assert_nobody_ended();
}

#[tokio::test(start_paused = true)]
async fn the_groups_of_a_leader_send_their_heartbeats_at_the_same_moments() {
    const BEATS: u32 = 50;
    let mut cluster = Cluster::new(3, 95);
    cluster.shards = 11;
    cluster.start_all().await;
    cluster.served(0).await;
    // Leaderships are spread, one after the other.
    sleep(Duration::from_secs(60)).await;
    // The others are elected in its groups, each at a moment that is drawn.
    cluster.net.silence(&cluster.address(2));
    sleep(Duration::from_secs(10)).await;
    let sent = || cluster.net.appends(&cluster.address(0)).0;
    let (first, mut moments) = (sent(), 0);
    let ends = Instant::now() + Timing::default().heartbeat * BEATS;
    while Instant::now() < ends {
        let before = sent();
        sleep(Duration::from_millis(1)).await;
        moments += u32::from(sent() > before);
    }
    let groups = (sent() - first) / u64::from(BEATS);
    assert!(groups > 4, "{groups}");
    assert_eq!(moments, BEATS);
}
