//! A stream's second publish is stuck at a node that has paused. It is sent again, and overtakes the first.

use std::sync::Mutex;

use bytes::Bytes;
use halley_env::BoxFuture;
use halley_log::LogError;
use halley_shard::{Command, Reply, ShardId, codec};
use tokio::sync::Notify;

use super::{delegating::delegate, *};

/// What happens once the first publish is stored.
#[derive(Clone, Copy, Debug)]
enum Then {
    Nothing,
    /// The paused node goes on, and stores its copy.
    CopyArrives,
    /// The stream's node reaches nobody any more.
    CutOff,
}

#[derive(Debug)]
struct Paused {
    log: Arc<MemoryLog>,
    then: Then,
    /// Every attempt at the second publish.
    copies: Mutex<Vec<Bytes>>,
    overtaken: Notify,
}

impl Paused {
    async fn second(&self, shard: ShardId, command: Bytes) -> Result<Reply, LogError> {
        let store = |command| self.log.submit(shard, command, Duration::from_secs(30));
        let (attempt, stuck) = {
            let mut copies = self.copies.lock().expect("no panic");
            copies.push(command.clone());
            (copies.len(), copies[0].clone())
        };
        match (attempt, self.then) {
            (1, _) => Err(LogError::UnknownOutcome),
            (2, _) => {
                let refused = store(command).await;
                self.overtaken.notify_one();
                refused
            }
            (_, Then::Nothing) => store(command).await,
            (_, Then::CopyArrives) => {
                store(stuck).await?;
                store(command).await
            }
            (_, Then::CutOff) => Err(LogError::NoMajority { shard }),
        }
    }
}

impl ShardLog for Paused {
    delegate!(log: cluster, formed, follow, read, barrier);

    fn submit(
        &self,
        shard: ShardId,
        command: Bytes,
        deadline: Duration,
    ) -> BoxFuture<'_, Result<Reply, LogError>> {
        Box::pin(async move {
            let read = codec::decode_command(&command);
            if let Ok(Command::Publish { stamp, .. } | Command::PublishFrom { stamp, .. }) = read {
                if stamp.sequence == 2 {
                    return self.second(shard, command).await;
                }
                self.overtaken.notified().await;
            }
            self.log.submit(shard, command, deadline).await
        })
    }
}

/// What the client is told of the second publish.
async fn told(then: Then) -> String {
    let log = memory(Settings::default());
    let paused = Arc::new(Paused {
        log: Arc::clone(&log),
        then,
        copies: Mutex::default(),
        overtaken: Notify::new(),
    });
    let node = Node::over(paused, log, GrpcConfig::default()).await;
    let first = stream::first(stream::numbered("/a", 1));
    let requests = vec![first, stream::numbered("/a", 2)];
    let (mut told, ended) = stream::answers(&mut node.client.clone(), requests).await;
    ended.expect("a proper end");
    node.stop().await;
    told.pop().expect("an answer")
}

#[tokio::test]
async fn a_publish_that_overtook_while_in_doubt_is_stored_in_its_turn() {
    assert_eq!(told(Then::Nothing).await, "2: /a 2");
}

#[tokio::test]
async fn the_late_copy_of_a_node_makes_no_publish_a_duplicate() {
    assert_eq!(told(Then::CopyArrives).await, "2: /a 2");
}

#[tokio::test]
async fn a_publish_is_not_refused_while_a_copy_of_it_may_arrive() {
    assert_eq!(told(Then::CutOff).await, "2: unknown_outcome");
}
