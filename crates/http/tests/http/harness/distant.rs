//! A log as an edge has it: commands, histories and answers about changes of sessions take their time, which is as long as a test says.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use halley_env::BoxFuture;
use halley_log::{Cluster, Following, LogError, MemoryLog, ReadAnswer, ReadQuery, ShardLog};
use halley_shard::{Reply, Revision, ShardId, codec};
use tokio::sync::watch;

/// Everything else is that of the log within.
#[derive(Debug)]
pub(crate) struct Distant(pub(crate) Arc<MemoryLog>, pub(crate) watch::Sender<Traffic>);

/// What goes to and fro.
#[derive(Debug, Default)]
pub(crate) struct Traffic {
    /// Histories and answers about changes of sessions do not come.
    pub(crate) is_held: bool,
    /// Questions about changes up to some revision.
    pub(crate) questions: usize,
    /// Histories that were asked for.
    pub(crate) histories: usize,
    /// Commands that were submitted.
    pub(crate) commands: usize,
    /// Those after so many wait.
    pub(crate) commands_max: Option<usize>,
    /// Publishes among them, and whether those wait.
    pub(crate) publishes: usize,
    pub(crate) holds_publishes: bool,
    /// The command that finds no room.
    pub(crate) refused: Option<usize>,
    /// Questions how far the leader is.
    pub(crate) barriers: usize,
    /// The feature level is not known yet, as just after a start; and whether somebody was told that.
    pub(crate) lacks_level: bool,
    pub(crate) was_early: bool,
}

impl Distant {
    async fn released(&self) {
        let mut traffic = self.1.subscribe();
        drop(traffic.wait_for(|traffic| !traffic.is_held).await);
    }
}

impl ShardLog for Distant {
    fn cluster(&self) -> Option<Cluster> {
        self.0.cluster()
    }

    fn feature_level(&self) -> u32 {
        if self.1.borrow().lacks_level {
            self.1.send_modify(|traffic| traffic.was_early = true);
            return 0;
        }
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
        let is_publish = codec::is_publish(&command);
        self.1.send_modify(|traffic| {
            traffic.commands += 1;
            traffic.publishes += usize::from(is_publish);
        });
        let (number, mut traffic) = (self.1.borrow().commands, self.1.subscribe());
        Box::pin(async move {
            let passes = |traffic: &Traffic| {
                traffic.commands_max.is_none_or(|most| number <= most)
                    && !(is_publish && traffic.holds_publishes)
            };
            drop(traffic.wait_for(passes).await);
            if traffic.borrow().refused == Some(number) {
                let (what, value, limit) = ("proposals", 1, 1);
                return Err(LogError::Overloaded { what, value, limit });
            }
            self.0.submit(shard, command, deadline).await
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
        Box::pin(async move {
            if matches!(query, ReadQuery::SessionsChanged(_)) {
                let more = usize::from(at_least > Revision::ZERO);
                self.1.send_modify(|traffic| traffic.questions += more);
                self.released().await;
            } else if matches!(query, ReadQuery::History { .. }) {
                self.1.send_modify(|traffic| traffic.histories += 1);
                self.released().await;
            }
            self.0.read(shard, query, at_least, deadline).await
        })
    }

    fn barrier(
        &self,
        shard: ShardId,
        deadline: Duration,
    ) -> BoxFuture<'_, Result<Revision, LogError>> {
        self.1.send_modify(|traffic| traffic.barriers += 1);
        self.0.barrier(shard, deadline)
    }
}
