//! A log whose shards nobody leads until a test says so: what is submitted waits for that, or for its whole time.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use halley_env::BoxFuture;
use halley_log::{Cluster, Following, LogError, MemoryLog, ReadAnswer, ReadQuery, ShardLog};
use halley_shard::{Reply, Revision, ShardId};
use tokio::sync::watch;

/// Everything but submitting, and knowing what was decided, is that of the log within.
#[derive(Debug)]
pub(crate) struct Leaderless(pub(crate) Arc<MemoryLog>, pub(crate) watch::Receiver<bool>);

impl ShardLog for Leaderless {
    fn cluster(&self) -> Option<Cluster> {
        self.0.cluster()
    }

    fn feature_level(&self) -> u32 {
        self.0.feature_level()
    }

    fn formed(&self) -> BoxFuture<'_, Cluster> {
        self.0.formed()
    }

    fn submit(
        &self,
        shard: ShardId,
        command: Bytes,
        deadline: Duration,
    ) -> BoxFuture<'_, Result<Reply, LogError>> {
        Box::pin(async move {
            tokio::select! {
                () = self.current() => self.0.submit(shard, command, deadline).await,
                () = tokio::time::sleep(deadline) => Err(LogError::NoLeader { shard }),
            }
        })
    }

    fn is_current(&self) -> bool {
        *self.1.borrow()
    }

    fn current(&self) -> BoxFuture<'_, ()> {
        let mut is_led = self.1.clone();
        Box::pin(async move {
            if is_led.wait_for(|is_led| *is_led).await.is_err() {
                std::future::pending::<()>().await;
            }
        })
    }

    fn follow(&self, shard: ShardId) -> Box<dyn Following> {
        self.0.follow(shard)
    }

    fn read(
        &self,
        shard: ShardId,
        query: ReadQuery,
        at_least: Revision,
        deadline: Duration,
    ) -> BoxFuture<'_, Result<ReadAnswer, LogError>> {
        self.0.read(shard, query, at_least, deadline)
    }

    fn barrier(
        &self,
        shard: ShardId,
        deadline: Duration,
    ) -> BoxFuture<'_, Result<Revision, LogError>> {
        self.0.barrier(shard, deadline)
    }
}
