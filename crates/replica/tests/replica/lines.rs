//! Lines between replicas that carry less than is published.

use std::time::Duration;

use bytes::Bytes;
use halley_log::LogError;
use halley_shard::{
    ChannelName, Content, Origin, ProducerId, Publication, Reply, ShardId, Stamp, codec,
};
use tokio::time::{Instant, sleep, timeout};

use crate::cluster::{self, Cluster};

/// Each such event is an entry of its own.
const LARGE: usize = 200_000;

const fn seconds(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

/// So many large publishes of one stream, from number 1 on.
fn numbered(producer: u8, count: u64) -> Vec<Bytes> {
    let publication = Publication {
        channel: ChannelName::parse("/a").expect("a name"),
        content: Content {
            data: vec![b'x'; LARGE].into(),
            ..Content::default()
        },
        key: None,
    };
    let publishes = (1..=count).map(|sequence| {
        let stamp = Stamp {
            producer: ProducerId([producer; 16]),
            sequence,
            previous: (sequence > 1).then(|| sequence - 1),
            origin: Origin::Client { submission: 1 },
        };
        (None, stamp, &publication)
    });
    codec::encode_publishes(&publishes.collect::<Vec<_>>())
}

const fn is_stored(result: &Result<Reply, LogError>) -> bool {
    matches!(result, Ok(Reply::Published(_)))
}

/// Gives `commands` to `node` as an edge does: for two seconds, or thirty in the leader's queue.
fn forward(
    cluster: &Cluster,
    node: usize,
    commands: Vec<Bytes>,
) -> impl Future<Output = Vec<Result<Reply, LogError>>> + use<> {
    let (log, env) = (cluster.log(node), cluster::env(0));
    async move {
        log.submit_forwarded(ShardId::new(0), commands, seconds(2), seconds(30), &env)
            .await
    }
}

#[tokio::test(start_paused = true)]
async fn what_waits_for_its_turn_at_the_leader_is_replicated_once() {
    let mut cluster = Cluster::three(120).await;
    let leader = cluster.leader().await;
    let (follower, gone) = ((leader + 1) % 3, (leader + 2) % 3);
    cluster.stop(gone).await;
    cluster
        .net
        .slow_down(&cluster.address(follower), seconds(1));
    let ways = [
        (leader, false),
        (follower, false),
        (leader, true),
        (follower, true),
    ];
    for (producer, (node, is_forwarded)) in (1..).zip(ways) {
        let (before, began) = (cluster.lacks(leader, gone).await, Instant::now());
        let (log, env, commands) = (cluster.log(node), cluster::env(0), numbered(producer, 20));
        let results = match is_forwarded {
            true => forward(&cluster, node, commands).await,
            false => (log.submit_all(ShardId::new(0), commands, seconds(30), &env)).await,
        };
        assert!(results.iter().all(is_stored), "{producer}: {results:?}");
        assert!(began.elapsed() > seconds(4), "they have not waited");
        assert_eq!(cluster.lacks(leader, gone).await - before, 20);
    }
}

#[tokio::test(start_paused = true)]
async fn what_has_waited_long_goes_on_to_the_next_leader() {
    let mut cluster = Cluster::three(124).await;
    let leader = cluster.leader().await;
    for follower in [(leader + 1) % 3, (leader + 2) % 3] {
        cluster
            .net
            .slow_down(&cluster.address(follower), seconds(60));
    }
    let forwarding = tokio::spawn(forward(&cluster, (leader + 1) % 3, numbered(1, 1)));
    sleep(seconds(4)).await;
    assert!(!forwarding.is_finished());
    cluster.cut_power(leader).await;
    cluster.net.heal();
    let results = forwarding.await.expect("no panic");
    assert!(results.iter().all(is_stored), "{results:?}");
}

#[tokio::test(start_paused = true)]
async fn publishes_wait_for_their_turn_at_a_single_replica_too() {
    let mut cluster = Cluster::new(1, 125);
    cluster.start_all().await;
    cluster.served(0).await;
    cluster.places[0].hang.delay_syncs(1_000);
    let began = Instant::now();
    let results = forward(&cluster, 0, numbered(1, 20)).await;
    assert!(results.iter().all(is_stored), "{results:?}");
    assert!(began.elapsed() > seconds(4), "they have not waited");
}

#[tokio::test(start_paused = true)]
async fn a_replica_that_is_cut_off_keeps_no_edge_waiting() {
    for after_leader in [0, 1] {
        let cluster = Cluster::three(121).await;
        let node = (cluster.leader().await + after_leader) % 3;
        cluster.net.silence(&cluster.address(node));
        let began = Instant::now();
        let results = forward(&cluster, node, numbered(1, 1)).await;
        assert_eq!(results, [Err(LogError::UnknownOutcome)]);
        assert_eq!(began.elapsed(), seconds(2));
    }
}

#[tokio::test(start_paused = true)]
async fn a_refusal_by_the_next_leader_says_nothing_of_the_copy_that_the_last_one_got() {
    let cluster = Cluster::three(122).await;
    let leader = cluster.leader().await;
    let second = || numbered(1, 2).split_off(1);
    let refused = forward(&cluster, (leader + 1) % 3, second()).await;
    assert!(matches!(refused[..], [Ok(Reply::Refused(_))]));
    cluster.net.silence(&cluster.address(leader));
    let began = Instant::now();
    let results = forward(&cluster, (leader + 1) % 3, second()).await;
    assert_eq!(results, [Err(LogError::UnknownOutcome)]);
    assert!(began.elapsed() < seconds(2), "no leader has answered");
}

#[tokio::test(start_paused = true)]
async fn a_follower_catches_up_where_one_append_takes_many_seconds() {
    let mut cluster = Cluster::three(123).await;
    let leader = cluster.leader().await;
    let slow = (leader + 1) % 3;
    cluster.stop(slow).await;
    forward(&cluster, leader, numbered(1, 15)).await;
    assert!(cluster.lacks(leader, slow).await >= 15);
    cluster.net.slow_down(&cluster.address(slow), seconds(5));
    cluster.start(slow).await;
    let level = async {
        while cluster.lacks(leader, slow).await > 0 {
            sleep(seconds(1)).await;
        }
    };
    timeout(seconds(60), level).await.expect("it catches up");
}

#[tokio::test(start_paused = true)]
async fn a_new_leader_sends_no_entries_that_its_follower_has() {
    let mut cluster = Cluster::three(126).await;
    let leader = cluster.leader().await;
    for _ in 0..1_000 {
        cluster.publish(leader, 1_000).await;
    }
    sleep(seconds(1)).await;
    let others = [(leader + 1) % 3, (leader + 2) % 3];
    for other in others {
        cluster.net.slow_down(&cluster.address(other), seconds(2));
    }
    let began = Instant::now();
    cluster.cut_power(leader).await;
    assert_eq!(cluster.publish(others[0], 1).await, 1_001);
    assert!(began.elapsed() < seconds(2), "{:?}", began.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_follower_that_missed_an_election_is_sent_only_what_it_lacks() {
    let mut cluster = Cluster::new(5, 132);
    cluster.shards = 1;
    cluster.start_all().await;
    for node in 0..5 {
        cluster.served(node).await;
    }
    let old = cluster.leader().await;
    let (late, other) = ((old + 1) % 5, (old + 2) % 5);
    for _ in 0..300 {
        cluster.publish(old, 5_000).await;
    }
    sleep(seconds(1)).await;
    cluster.stop(late).await;
    for _ in 0..30 {
        cluster.publish(old, 5_000).await;
    }
    cluster.cut_power(old).await;
    cluster.publish(other, 1).await;
    sleep(seconds(1)).await;
    let before = cluster.net.appended(&cluster.address(late));
    cluster.start(late).await;
    cluster.served(late).await;
    let sent = cluster.net.appended(&cluster.address(late)) - before;
    assert!((150_000..170_000).contains(&sent), "{sent} bytes");
}

#[tokio::test(start_paused = true)]
async fn a_backlog_keeps_its_order_through_a_change_of_leader() {
    for seed in cluster::seeds(127..131) {
        let mut cluster = Cluster::three(seed).await;
        let leader = cluster.leader().await;
        cluster.net.slow_down(&cluster.address(leader), seconds(1));
        let backlogs = [1, 2].map(|after: u8| {
            let node = (leader + usize::from(after)) % 3;
            tokio::spawn(forward(&cluster, node, numbered(after, 15)))
        });
        sleep(Duration::from_millis(100)).await;
        cluster.cut_power(leader).await;
        for backlog in backlogs {
            let results = backlog.await.expect("no panic");
            assert!(results.iter().all(is_stored), "{seed}: {results:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_replica_that_cannot_sync_the_next_leaders_vote_forwards_to_it() {
    let mut cluster = Cluster::new(5, 131);
    cluster.shards = 1;
    cluster.start_all().await;
    for node in 0..5 {
        cluster.served(node).await;
    }
    sleep(seconds(20)).await;
    let leader = cluster.leader().await;
    let stalled = (leader + 1) % 5;
    cluster.places[stalled].hang.set(true);
    cluster.net.silence(&cluster.address(leader));
    let began = Instant::now();
    assert_eq!(cluster.publish(stalled, 1).await, 1, "it has waited");
    assert_eq!(cluster.publish(stalled, 1).await, 2, "it came later");
    assert!(began.elapsed() < seconds(1), "{:?}", began.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_backlog_keeps_its_order_where_its_connection_breaks() {
    for ms in [1, 70, 300, 700, 1_200] {
        let cluster = Cluster::three(132).await;
        let leader = cluster.leader().await;
        let [to, from] = [leader, (leader + 1) % 3].map(|node| cluster.address(node));
        cluster.net.slow_down(&to, seconds(1));
        let backlog = tokio::spawn(forward(&cluster, (leader + 1) % 3, numbered(1, 15)));
        sleep(Duration::from_millis(100)).await;
        cluster.net.refuse(&from, &to);
        sleep(Duration::from_millis(ms)).await;
        cluster.net.heal();
        let results = backlog.await.expect("no panic");
        assert!(results.iter().all(is_stored), "{ms}: {results:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_replica_that_was_cut_off_stores_again_soon_after_it_is_reached() {
    for ms in (6_000..7_000).step_by(200) {
        let cluster = Cluster::three(135).await;
        let node = (cluster.leader().await + 1) % 3;
        for other in [1, 2].map(|after| cluster.address((node + after) % 3)) {
            cluster.net.cut(&cluster.address(node), &other);
            cluster.net.cut(&other, &cluster.address(node));
        }
        sleep(Duration::from_millis(ms)).await;
        assert!(!cluster.stores(node).await);
        cluster.net.heal();
        sleep(Duration::from_millis(300)).await;
        assert!(cluster.stores(node).await, "{ms}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_hands_over_is_sent_no_publish_twice() {
    let cluster = Cluster::three(133).await;
    let leader = cluster.leader().await;
    for place in &cluster.places {
        place.hang.delay_syncs(50);
    }
    let handing = cluster.replica(leader).hand_over(seconds(3));
    let backlog = forward(&cluster, (leader + 1) % 3, numbered(1, 15));
    let (results, ()) = tokio::join!(backlog, handing);
    assert!(results.iter().all(is_stored), "{results:?}");
    assert_ne!(cluster.leader().await, leader);
    assert_eq!(cluster.net.submitted(&cluster.address(leader)) / LARGE, 15);
}

#[tokio::test(start_paused = true)]
async fn a_leader_whose_followers_answer_late_is_sent_no_publish_twice() {
    let mut cluster = Cluster::new(3, 134);
    cluster.shards = 1;
    cluster.net.buffer();
    cluster.start_all().await;
    cluster.served(0).await;
    let leader = cluster.leader().await;
    cluster.publish(leader, 1).await;
    sleep(seconds(1)).await;
    cluster.net.queue_answers(Duration::from_millis(500));
    sleep(seconds(1)).await;
    let backlog = tokio::spawn(forward(&cluster, (leader + 1) % 3, numbered(1, 15)));
    sleep(seconds(1)).await;
    cluster.net.queue_answers(Duration::ZERO);
    let results = backlog.await.expect("no panic");
    assert!(results.iter().all(is_stored), "{results:?}");
    assert_eq!(cluster.net.submitted(&cluster.address(leader)) / LARGE, 15);
}
