//! A replica as the rooms above see it: the seam, and its life.

use std::{fmt, io, sync::Arc, time::Duration};

use bytes::Bytes;
use halley_env::{BoxFuture, Disk, Env};
use halley_log::{
    Check, Cluster, ClusterAdmin, Following, LogError, ReadAnswer, ReadQuery, ShardLog,
    revocations::Revocations,
};
use halley_shard::{Reply, Revision, ShardId, Shares, Time};
use thiserror::Error;

use crate::{
    Answering, Peers, ReplicaConfig,
    node::{Node, NodeAdmin, NodeAnswering, open},
    raft::machine::away,
};

/// Why a replica does not start.
#[derive(Debug, Error)]
pub enum StartError {
    /// Another process uses the directory.
    #[error("{0} is in use by another process")]
    InUse(String),
    /// The disk is another node's, or another release's.
    #[error("{0}")]
    Identity(String),
    /// The operating system refused.
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// Called when the node cannot go on (a log that failed, a Raft core that ended, a formation that a person must
/// mend): the process must end.
pub type Fatal = Arc<dyn Fn(String) + Send + Sync>;

/// A replica on its way.
pub type Starting = BoxFuture<'static, Result<Arc<Replica>, StartError>>;

/// The replicated log of this node.
pub struct Replica {
    node: Arc<Node>,
}

impl fmt::Debug for Replica {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Replica").finish_non_exhaustive()
    }
}

impl Replica {
    /// Opens the disk and begins to find, form or rejoin its cluster; [`ShardLog::formed`] tells when. The listener that
    /// hands what comes in to [`Replica::answering`] must be open soon.
    ///
    /// # Errors
    /// [`StartError`]
    pub fn start(
        config: ReplicaConfig,
        env: Env,
        disk: Arc<dyn Disk>,
        peers: Arc<dyn Peers>,
        fatal: Fatal,
    ) -> Starting {
        // Boxed here, so that all of Raft is built in this crate, with its optimisation.
        Box::pin(async move {
            let opened = open(&config, &env, &disk, &fatal).await?;
            let node = Node::begin(config, opened, env, disk, peers, fatal)?;
            Ok(Arc::new(Self { node }))
        })
    }

    /// If this node founds a cluster: how much each shard is to remember of publishers.
    pub fn share_at_first(&self, shares: Shares) {
        self.node.share_at_first(shares);
    }

    /// Only a node that is told so keeps a longer log for several shards than for the largest alone, which saves snapshots.
    pub fn allow_longer_log(&self, is_allowed: bool) {
        self.node.allow_longer_log(is_allowed);
    }

    /// [Allows the longer log](Self::allow_longer_log) unless `files` is 0. It has no more files open than a short one.
    pub fn allow_open_files(&self, files: u64) {
        self.allow_longer_log(files > 0);
    }

    /// Whether it belongs to a cluster, which may not be there yet.
    #[must_use]
    pub fn is_member(&self) -> bool {
        self.node.is_member()
    }

    /// What other replicas are answered.
    #[must_use]
    pub fn answering(&self) -> Arc<dyn Answering> {
        Arc::new(NodeAnswering(Arc::clone(&self.node)))
    }

    /// What people may ask and change about the cluster.
    #[must_use]
    pub fn admin(&self) -> Arc<dyn ClusterAdmin> {
        Arc::new(NodeAdmin(Arc::clone(&self.node)))
    }

    /// Each group's name and term here. Unlike a status, it waits for no other node.
    #[must_use]
    pub fn terms(&self) -> Vec<(String, u64)> {
        let groups = self.node.groups().into_iter();
        groups
            .map(|group| (group.name().to_owned(), group.told().term))
            .collect()
    }

    /// What readiness asks of it.
    #[must_use]
    pub fn checks(&self) -> Vec<Check> {
        self.node.checks()
    }

    /// Completes once another node has the place of this one in a shard, or its disk is refused as an old copy: what is published
    /// comes here no more.
    pub async fn replaced(&self) {
        self.node.when(|node| node.has_left().then_some(())).await;
    }

    /// Hands the leadership of all its groups to others, for at most `deadline`. Commands are answered meanwhile.
    pub async fn hand_over(&self, deadline: Duration) {
        self.node.hand_over(deadline).await;
    }

    /// Ends all its tasks, syncs and closes the disk.
    pub async fn close(&self) {
        self.node.close().await;
    }
}

impl ShardLog for Replica {
    fn cluster(&self) -> Option<Cluster> {
        self.node.cluster()
    }

    fn feature_level(&self) -> u32 {
        self.node.feature_level()
    }

    fn time(&self, shard: ShardId) -> Option<Time> {
        let shard = self.node.shard(shard)?;
        Some(shard.source.with(|feed| feed.shard().now()))
    }

    fn obstacle(&self) -> Option<String> {
        self.node.obstacle()
    }

    fn lag(&self) -> Option<String> {
        self.node.lag()
    }

    fn formed(&self) -> BoxFuture<'_, Cluster> {
        Box::pin(self.node.when(Node::cluster))
    }

    fn submit(
        &self,
        shard: ShardId,
        command: Bytes,
        deadline: Duration,
    ) -> BoxFuture<'_, Result<Reply, LogError>> {
        Box::pin(self.node.submit(shard, command, deadline))
    }

    fn submit_all<'a>(
        &'a self,
        shard: ShardId,
        commands: Vec<Bytes>,
        deadline: Duration,
        _env: &'a Env,
    ) -> BoxFuture<'a, Vec<Result<Reply, LogError>>> {
        Box::pin(self.node.submit_all(shard, commands, deadline, deadline))
    }

    fn submit_forwarded<'a>(
        &'a self,
        shard: ShardId,
        commands: Vec<Bytes>,
        deadline: Duration,
        queued: Duration,
        _env: &'a Env,
    ) -> BoxFuture<'a, Vec<Result<Reply, LogError>>> {
        Box::pin(async move {
            let mut results = self
                .node
                .submit_all(shard, commands, deadline, queued)
                .await;
            for result in &mut results {
                // So the edge tries another replica.
                if let Err(LogError::Overloaded {
                    what: LogError::LEADERLESS,
                    ..
                }) = result
                {
                    *result = Err(LogError::NoLeader { shard });
                }
            }
            results
        })
    }

    fn follow(&self, shard: ShardId) -> Box<dyn Following> {
        let shard = self.node.shard(shard);
        shard
            .expect("followers know the cluster's shards")
            .follow(self.node.env())
    }

    fn read(
        &self,
        shard: ShardId,
        query: ReadQuery,
        at_least: Revision,
        deadline: Duration,
    ) -> BoxFuture<'_, Result<ReadAnswer, LogError>> {
        Box::pin(async move {
            let clock = self.node.env().clock.as_ref();
            let ends = clock.monotonic().saturating_add(deadline);
            let found = self.node.formed_shard(shard, deadline).await?;
            let left = ends.saturating_sub(clock.monotonic());
            found.gate().pass(clock, left, shard).await?;
            if found.depends_on_commits(&query, at_least)
                && let Some(late) = found.own_publishes.note_reader(clock.monotonic())
            {
                let left = ends.saturating_sub(clock.monotonic());
                late.wait(&found.source, clock, left).await;
            }
            let left = ends.saturating_sub(clock.monotonic());
            found.source.reach(at_least, clock, left).await?;
            if !matches!(query, ReadQuery::Channels { .. }) {
                return Ok(found.source.read(&query));
            }
            // A listing looks at every channel: publishes on this thread would wait for it.
            let source = Arc::clone(&found.source);
            let listing = move || source.read(&query);
            Ok(away(self.node.env().spawn.as_ref(), listing).await)
        })
    }

    fn moved(&self, shard: ShardId, revision: Revision) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            if let Some(shard) = self.node.shard(shard) {
                shard.source.moved(revision).await;
            }
        })
    }

    fn barrier(
        &self,
        shard: ShardId,
        deadline: Duration,
    ) -> BoxFuture<'_, Result<Revision, LogError>> {
        Box::pin(self.node.barrier(shard, deadline))
    }

    fn revocations(&self, known: u64) -> BoxFuture<'_, Arc<Revocations>> {
        self.node.revocations(known)
    }

    fn keep_current(&self) {
        self.node.keep_current();
    }

    fn is_current(&self) -> bool {
        self.node.is_current()
    }

    fn current(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.node.when_current())
    }
}
