//! A stream of publishes to a shard whose leader has little room for what is on its way, or a short memory.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use bytes::Bytes;
use halley_env::BoxFuture;
use halley_log::{
    LogError,
    quotas::{QuotaConfig, Quotas},
};
use halley_shard::{Command, Refusal, Reply, ShardId, codec, limits::BATCH_EVENTS_MAX};

use super::{
    delegating::delegate,
    packets::{Counting, Fate},
    *,
};

/// Commands on their way at most.
const ROOM: usize = 20;

/// Room for a few commands at a time.
#[derive(Debug)]
struct Crowded {
    log: Arc<MemoryLog>,
    on_their_way: AtomicUsize,
    refused: AtomicUsize,
    /// Nothing is known of what a stream has published before.
    forgets: bool,
}

/// Gives the room back.
struct Taken<'a>(&'a AtomicUsize);

impl Drop for Taken<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Relaxed);
    }
}

impl ShardLog for Crowded {
    delegate!(log: cluster, formed, follow, read, barrier);

    fn submit(
        &self,
        shard: ShardId,
        command: Bytes,
        deadline: Duration,
    ) -> BoxFuture<'_, Result<Reply, LogError>> {
        Box::pin(async move {
            if deadline.is_zero() {
                return Err(LogError::NoLeader { shard });
            }
            let value = self.on_their_way.fetch_add(1, Relaxed);
            let _taken = Taken(&self.on_their_way);
            if value >= ROOM {
                self.refused.fetch_add(1, Relaxed);
                return Err(LogError::Overloaded {
                    what: "proposals",
                    value: value as u64,
                    limit: ROOM as u64,
                });
            }
            let read = codec::decode_command(&command);
            if let Ok(Command::Publish { stamp, .. } | Command::PublishFrom { stamp, .. }) = read
                && let Some(previous) = stamp.previous.filter(|_| self.forgets)
            {
                self.refused.fetch_add(1, Relaxed);
                return Ok(Reply::Refused(Refusal::OutOfSequence {
                    sequence: stamp.sequence,
                    previous,
                }));
            }
            // Others begin meanwhile, and overtake it.
            tokio::task::yield_now().await;
            self.log.submit(shard, command, deadline).await
        })
    }
}

#[tokio::test]
async fn a_stream_waits_where_there_is_no_room() {
    let log = memory(Settings::default());
    let crowded = Arc::new(Crowded {
        log: Arc::clone(&log),
        on_their_way: AtomicUsize::new(0),
        refused: AtomicUsize::new(0),
        forgets: false,
    });
    let node = Node::over(crowded.clone(), log, GrpcConfig::default()).await;
    stream::publish_many(&node).await;
    let refused = crowded.refused.load(Relaxed);
    assert!(refused > 0, "there was always room");
    assert!(refused < 10_000, "{refused} were sent in vain");
    node.stop().await;
}

#[tokio::test]
async fn a_stream_is_told_in_the_end_that_there_is_none() {
    let log = memory(Settings::default());
    let crowded = Arc::new(Crowded {
        log: Arc::clone(&log),
        on_their_way: AtomicUsize::new(ROOM),
        refused: AtomicUsize::new(0),
        forgets: false,
    });
    let config = GrpcConfig {
        deadline: Duration::from_millis(300),
        ..GrpcConfig::default()
    };
    let node = Node::over(crowded.clone(), log, config).await;
    let mut client = node.client.clone();
    let requests = vec![stream::first(stream::numbered("/a", 1))];
    let (told, ended) = stream::answers(&mut client, requests).await;
    ended.expect("a proper end");
    assert_eq!(told, ["1: overloaded"]);
    assert!(crowded.refused.load(Relaxed) > 1, "it was tried again");
    node.stop().await;
}

/// Bytes of a publish of which five exceed the least allowance.
const LARGE: usize = 60_000;

/// Has a stream of one publish be refused often enough for that.
async fn leave_least_allowance(log: &Counting, client: &mut Client) {
    log.plan(&[Fate::NoRoom; 4]);
    let small = stream::first(stream::numbered("/a", 1));
    assert_eq!(stream::answers(client, vec![small]).await.0, ["1: /a 1"]);
}

/// A publish of another stream.
fn sized(number: u64, bytes: usize) -> v1::PublishRequest {
    v1::PublishRequest {
        producer: "f".repeat(32),
        data: format!("\"{}\"", "x".repeat(bytes)).into(),
        ..stream::numbered("/a", number)
    }
}

#[tokio::test]
async fn an_allowance_makes_none_late_that_waits_for_its_quota() {
    let (log, env) = (Counting::new(memory(Settings::default())), Env::system());
    let quota = QuotaConfig {
        publishes_per_second: 3,
        ..QuotaConfig::default()
    };
    let quotas = Quotas::new(quota, Arc::clone(&env.clock));
    let publisher = Publisher::new(log.clone(), env).within(quotas);
    let config = GrpcConfig {
        deadline: Duration::from_secs(3),
        ..GrpcConfig::default()
    };
    let node = Node::publishing_by(publisher, log.clone(), log.log.clone(), None, config).await;
    let mut client = node.client.clone();
    leave_least_allowance(&log, &mut client).await;
    let free = BATCH_EVENTS_MAX as u64;
    let requests = (1..=free + 24).map(|it| sized(it, if it > free { LARGE } else { 1 }));
    let (mut told, _) = stream::answers(&mut client, requests.collect()).await;
    assert_eq!(told.pop(), Some(format!("{}: /a {}", free + 24, free + 25)));
    node.stop().await;
}

#[tokio::test]
async fn a_stream_is_held_back_where_another_found_no_room() {
    let log = Counting::new(memory(Settings::default()));
    let node = Node::over(log.clone(), log.log.clone(), GrpcConfig::default()).await;
    let mut client = node.client.clone();
    leave_least_allowance(&log, &mut client).await;
    let (held, before) = (log.gate.write().await, log.packets().len());
    let sent = || log.packets()[before..].iter().sum::<usize>();
    let large = (1..=20).map(|number| sized(number, LARGE));
    let watching = async {
        while sent() < 5 {
            within("a packet", log.given.notified()).await;
        }
        // The node reads on in the stream while it answers these.
        for _ in 0..50 {
            let refusal = node.client.clone().publish(json("", "1")).await;
            assert_eq!(refused(refusal).0, Code::InvalidArgument);
        }
        assert_eq!(sent(), 5);
        drop(held);
    };
    let ((told, _), ()) = tokio::join!(stream::answers(&mut client, large.collect()), watching);
    assert_eq!(told.last().expect("answers"), "20: /a 21");
    node.stop().await;
}

#[tokio::test]
async fn a_stream_goes_on_where_its_shard_has_forgotten_it() {
    let log = memory(Settings::default());
    let forgetful = Arc::new(Crowded {
        log: Arc::clone(&log),
        on_their_way: AtomicUsize::new(0),
        refused: AtomicUsize::new(0),
        forgets: true,
    });
    let node = Node::over(forgetful.clone(), log, GrpcConfig::default()).await;
    let mut client = node.client.clone();
    let next = |number| stream::numbered("/a", number);
    let requests = vec![stream::first(next(1)), next(2), next(3)];
    let answers = stream::answers(&mut client, requests);
    let (told, ended) = within("its answers", answers).await;
    ended.expect("a proper end");
    assert_eq!(told, ["1: /a 1", "2: /a 2", "3: /a 3"]);
    assert!(forgetful.refused.load(Relaxed) >= 2);
    node.stop().await;
}
