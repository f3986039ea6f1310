//! A stream of publishes whose shard stores nothing yet, or has no room for a moment: what its client sends meanwhile waits, and nobody else does.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use bytes::Bytes;
use futures_util::StreamExt as _;
use halley_env::BoxFuture;
use halley_log::LogError;
use halley_shard::{Reply, ShardId};
use tokio::sync::Semaphore;

use super::{delegating::delegate, *};
use crate::limits::STREAM_IN_FLIGHT_MAX;

/// Stores nothing until there is room; then in the order in which it was asked.
#[derive(Debug)]
struct Reluctant {
    log: Arc<MemoryLog>,
    room: Semaphore,
    /// Commands so far.
    asked: AtomicU64,
    /// The one that it refuses for want of room.
    full_at: Option<u64>,
}

impl ShardLog for Reluctant {
    delegate!(log: cluster, formed, follow, read, barrier);

    fn submit(
        &self,
        shard: ShardId,
        command: Bytes,
        deadline: Duration,
    ) -> BoxFuture<'_, Result<Reply, LogError>> {
        Box::pin(async move {
            let _room = self.room.acquire().await.expect("it is never closed");
            if Some(self.asked.fetch_add(1, Relaxed)) == self.full_at {
                return Err(LogError::Overloaded {
                    what: "proposals",
                    value: 1,
                    limit: 1,
                });
            }
            if self.full_at.is_some() {
                // Slower than its client, as whoever is full.
                tokio::task::yield_now().await;
            }
            self.log.submit(shard, command, deadline).await
        })
    }
}

#[tokio::test]
async fn small_publishes_that_wait_to_be_read_do_not_end_their_connection() {
    const LAST: u64 = 20_000;
    let log = memory(Settings::default());
    let reluctant = Arc::new(Reluctant {
        log: Arc::clone(&log),
        room: Semaphore::new(0),
        asked: AtomicU64::new(0),
        full_at: None,
    });
    let node = Node::over(reluctant.clone(), log, GrpcConfig::default()).await;
    let mut client = node.client.clone();
    let sent = Arc::new(AtomicU64::new(0));
    let counted = Arc::clone(&sent);
    let requests = (1..=LAST).map(|number| match number {
        1 => stream::first(stream::numbered("/a", number)),
        _ => stream::numbered("/a", number),
    });
    // Those that are ready together would go in one frame.
    let requests = futures_util::stream::iter(requests).then(move |request| {
        counted.fetch_add(1, Relaxed);
        async move {
            tokio::task::yield_now().await;
            request
        }
    });
    let opened = within("a stream", client.publish_stream(requests)).await;
    let mut answers = opened.expect("opened").into_inner();
    // Until it may send no more. Other calls of its connection are answered all the while.
    let mut before = 0;
    while before == 0 || before != sent.load(Relaxed) {
        before = sent.load(Relaxed);
        for _ in 0..20 {
            let other = within("a refusal", client.publish(json("a", "1"))).await;
            assert_eq!(refused(other).1, "channel_invalid");
        }
    }
    reluctant.room.add_permits(STREAM_IN_FLIGHT_MAX);
    for number in 1..=LAST {
        let answer = within("an answer", answers.message()).await;
        let answer = answer.expect("the stream goes on").expect("an answer");
        assert_eq!(answer.sequence, number);
    }
    let end = within("the end", answers.message()).await;
    assert!(end.expect("a proper end").is_none());
    node.stop().await;
}

#[tokio::test]
async fn one_refusal_costs_a_busy_stream_no_more_than_was_on_its_way() {
    const LAST: u64 = 8_000;
    for full_at in [0, 200, 1_500] {
        let log = memory(Settings::default());
        let reluctant = Arc::new(Reluctant {
            log: Arc::clone(&log),
            room: Semaphore::new(1),
            asked: AtomicU64::new(0),
            full_at: Some(full_at),
        });
        let node = Node::over(reluctant.clone(), log, GrpcConfig::default()).await;
        let mut client = node.client.clone();
        let requests = (1..=LAST).map(|number| stream::first(stream::numbered("/a", number)));
        let opening = client.publish_stream(futures_util::stream::iter(requests));
        let mut answers = within("a stream", opening)
            .await
            .expect("opened")
            .into_inner();
        for number in 1..=LAST {
            let answer = within("an answer", answers.message()).await;
            let answer = answer.expect("the stream goes on").expect("an answer");
            match answer.outcome.and_then(|it| it.outcome) {
                Some(v1::publish_outcome::Outcome::Result(stored)) => {
                    assert_eq!(stored.offset, number)
                }
                other => panic!("{number}: {other:?}"),
            }
        }
        let in_vain = reluctant.asked.load(Relaxed) - LAST;
        assert!(
            (1..=STREAM_IN_FLIGHT_MAX as u64).contains(&in_vain),
            "{in_vain} were sent in vain after number {full_at}"
        );
        node.stop().await;
    }
}
