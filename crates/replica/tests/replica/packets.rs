//! Many commands at a time: few entries, each command stored once and in its place, wherever they set out.

use std::{ops::Range, sync::Arc, time::Duration};

use bytes::Bytes;
use futures_util::{StreamExt as _, stream::FuturesUnordered};
use halley_log::{LogError, PublishError, ShardLog};
use halley_shard::{
    ChannelName, Command, Content, IdempotencyKey, Origin, ProducerId, Publication, Reply, ShardId,
    Stamp, codec,
};

use crate::cluster::{self, Cluster};

const SHARD: ShardId = ShardId::new(0);
const DEADLINE: Duration = Duration::from_secs(30);

/// These numbers of one stream, each of which names the one before.
fn numbered(numbers: Range<u64>) -> Vec<Bytes> {
    let publication = Publication {
        channel: ChannelName::parse("/a").expect("a name"),
        content: Content::default(),
        key: None,
    };
    let publishes = numbers.map(|sequence| {
        let stamp = Stamp {
            producer: ProducerId([5; 16]),
            sequence,
            previous: (sequence > 1).then(|| sequence - 1),
            origin: Origin::Client { submission: 1 },
        };
        (None, stamp, &publication)
    });
    codec::encode_publishes(&publishes.collect::<Vec<_>>())
}

fn offset(reply: Result<Reply, LogError>) -> u64 {
    match reply {
        Ok(Reply::Published(results)) => {
            let published = results[0].as_ref().expect("it is stored");
            assert!(!published.duplicate, "its client sent it once");
            published.offset.get()
        }
        other => panic!("{other:?}"),
    }
}

async fn submit_all(log: Arc<dyn ShardLog>, numbers: Range<u64>) {
    let env = cluster::env(numbers.start);
    let replies = log.submit_all(SHARD, numbered(numbers.clone()), DEADLINE, &env);
    assert!(replies.await.into_iter().map(offset).eq(numbers));
}

#[tokio::test(start_paused = true)]
async fn a_thousand_commands_take_two_entries() {
    let mut cluster = Cluster::three(60).await;
    let leader = cluster.leader().await;
    let (follower, gone) = ((leader + 1) % 3, (leader + 2) % 3);
    cluster.stop(gone).await;
    let before = cluster.lacks(leader, gone).await;
    submit_all(cluster.log(leader), 1..1_001).await;
    submit_all(cluster.log(follower), 1_001..2_001).await;
    assert_eq!(cluster.lacks(leader, gone).await - before, 4);
    cluster.assert_nobody_ended();
}

#[tokio::test(start_paused = true)]
async fn a_packet_outlives_its_leader_wherever_it_is() {
    for (seed, after_ms) in (61..).zip(0..12) {
        let mut cluster = Cluster::three(seed).await;
        let leader = cluster.leader().await;
        let other = (leader + 1) % 3;
        let submitting = tokio::spawn(submit_all(cluster.log(other), 1..301));
        tokio::time::sleep(Duration::from_millis(after_ms)).await;
        cluster.cut_power(leader).await;
        submitting.await.expect("all are stored");
        assert_eq!(cluster.publish(other, 1).await, 301, "and none twice");
        cluster.assert_nobody_ended();
    }
}

#[tokio::test(start_paused = true)]
async fn an_unreadable_command_fails_alone_in_a_message_of_many() {
    let cluster = Cluster::three(80).await;
    let log = cluster.log((cluster.leader().await + 1) % 3);
    let [first, second] = numbered(1..3).try_into().expect("two");
    let submit = |command| log.submit(SHARD, command, DEADLINE);
    let unreadable = Bytes::from_static(b"halley");
    let all = tokio::join!(biased; submit(first), submit(unreadable), submit(second));
    assert!(matches!(all.1, Err(LogError::Unreadable(_))), "{all:?}");
    assert_eq!([all.0, all.2].map(offset), [1, 2]);
    cluster.assert_nobody_ended();
}

#[tokio::test(start_paused = true)]
async fn a_copy_that_waits_at_its_leader_does_not_outlast_its_key() {
    let cluster = Cluster::three(81).await;
    let (leader, term) = (cluster.leader().await, cluster.term().await);
    // An entry needs no other node's clock after this one.
    let tick = codec::encode_command(&Command::Tick);
    let ticked = cluster.log(leader).submit(SHARD, tick, DEADLINE).await;
    ticked.expect("it leads");
    let cut = |a: usize, b: usize| {
        let [a, b] = [a, b].map(|it| cluster.address((leader + it) % 3));
        cluster.net.cut(&a, &b);
        cluster.net.cut(&b, &a);
    };
    (0..3).for_each(|it| cut(it, it + 1));
    let keyed = Publication {
        channel: ChannelName::parse("/a").expect("a name"),
        content: Content::default(),
        key: Some(IdempotencyKey {
            scope: String::new(),
            key: "k".into(),
        }),
    };
    // The first is proposed, and the second waits behind it. Their client goes away.
    for _ in 0..2 {
        let publisher = cluster.publisher(leader);
        let publishing = publisher.publish(vec![keyed.clone()], DEADLINE);
        let given_up = tokio::time::timeout(Duration::from_millis(50), publishing).await;
        assert!(given_up.is_err(), "{given_up:?}");
    }
    tokio::time::sleep(Duration::from_secs(601)).await;
    cluster.net.heal();
    // So that the followers elect nobody.
    cut(1, 2);
    let head = cluster.log(leader).barrier(SHARD, DEADLINE).await;
    head.expect("it has its majority again");
    assert_eq!(cluster.term().await, term);
    cluster.served(leader).await;
    assert_eq!(cluster.publish(leader, 1).await, 2);
    cluster.assert_nobody_ended();
}

#[tokio::test(start_paused = true)]
async fn any_replica_recalls_what_a_stream_has_stored_and_stores_nothing_by_that() {
    let cluster = Cluster::three(59).await;
    submit_all(cluster.log(0), 1..301).await;
    let channel = ChannelName::parse("/a").expect("a name");
    for (index, from) in [1, 100, 301].into_iter().enumerate() {
        let numbers = (from..400).map(|it| (it, channel.clone())).collect();
        let publisher = cluster.publisher(index);
        let recalled = publisher.recall(ProducerId([5; 16]), 2, numbers, DEADLINE);
        let recalled = recalled.await;
        assert!(recalled.keys().copied().eq(from..301));
        for (sequence, result) in recalled {
            let (stored, _) = result.expect("it was stored");
            assert_eq!((stored.offset.get(), stored.duplicate), (sequence, true));
        }
    }
    submit_all(cluster.log(0), 301..400).await;
    cluster.assert_nobody_ended();
}

#[tokio::test(start_paused = true)]
async fn publishes_that_wait_for_a_leader_are_bounded_in_bytes() {
    const EACH_BYTES: usize = 64 * 1024;
    let mut cluster = Cluster::three(82).await;
    let leader = cluster.leader().await;
    let (last, other) = ((leader + 1) % 3, (leader + 2) % 3);
    cluster.stop(other).await;
    cluster.stop(leader).await;
    // It misses its leader, and still hopes for a majority.
    tokio::time::sleep(Duration::from_millis(3_000)).await;
    let publication = Publication {
        channel: ChannelName::parse("/a").expect("a name"),
        content: Content {
            data: vec![b'1'; EACH_BYTES].into(),
            ..Content::default()
        },
        key: None,
    };
    let publisher = cluster.publisher(last);
    // The second round finds the room that the first has left.
    for round in 0..2 {
        let mut waiting = FuturesUnordered::new();
        for _ in 0..10 {
            let publish = |_| publisher.publish(vec![publication.clone()], DEADLINE);
            waiting.extend((0..100).map(publish));
            let moment = Duration::from_millis(10);
            while let Ok(Some(results)) = tokio::time::timeout(moment, waiting.next()).await {
                let is_for_now =
                    matches!(&results[0], Err(PublishError::Log(it)) if it.is_of_the_moment());
                assert!(is_for_now, "{results:?}");
            }
        }
        let mib = (waiting.len() * EACH_BYTES).div_ceil(1 << 20);
        assert_eq!(mib, 32, "round {round}");
        // Sessions have nobody who could slow down.
        let (log, tick) = (cluster.log(last), codec::encode_command(&Command::Tick));
        let env = cluster::env(0);
        let ticks = log.submit_all(SHARD, vec![tick; 1_000], Duration::from_millis(50), &env);
        let is_refused =
            |it: &Result<_, LogError>| it.as_ref().is_err_and(LogError::is_of_the_moment);
        assert!(!ticks.await.iter().any(is_refused));
        let of_edge = log.submit_forwarded(SHARD, numbered(1..501), DEADLINE, DEADLINE, &env);
        assert_eq!(of_edge.await[0], Err(LogError::NoLeader { shard: SHARD }));
    }
}
