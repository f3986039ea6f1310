//! A log that lies on another node: what an edge follows and forwards to.
//!
//! Invariant: everything asked of an upstream names the cluster it is asked for, so no answer of another
//! history is ever taken; [`ShardLog::cluster`] changes before anything of a new history comes through; nothing is
//! read behind what the leader of the shard had when this log first read of it, so nothing that a node gave out in an
//! earlier life either.

mod admin;
mod current;
mod follow;
mod forward;
mod link;
mod reading;

use std::{
    collections::BTreeMap,
    fmt::Debug,
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use bytes::Bytes;
use futures_util::future::join_all;
use halley_env::{BoxFuture, Clock, Env, Task};
use halley_shard::{Reply, Revision, ShardId, level};
use thiserror::Error;

pub use self::current::Decisions;
use self::{
    current::Current, follow::RemoteFollowing, forward::forward, link::Link, reading::Reading,
};
use crate::{
    Cluster, FollowEnd, Following, LogError, ReadAnswer, ReadQuery, ShardLog, backoff::Backoff,
    limits, revocations::Revocations,
};

/// A transport to one of the upstream nodes, as bytes (made by `rpc`, or by a simulation).
pub trait Upstream: Debug + Send + Sync + 'static {
    /// What to call it in logs and metrics; its place in the list when empty.
    fn name(&self) -> String {
        String::new()
    }
    /// Whether it has said of its newest connection that it goes, as a node does that is shut down.
    fn is_leaving(&self) -> bool {
        false
    }
    /// Another upstream is kept to. Where this one was found silent, its commands need not each wait out their time.
    fn note_left(&self) {}
    /// Asks which cluster the upstream belongs to.
    fn hello(&self, deadline: Duration) -> BoxFuture<'_, Result<Cluster, UpstreamError>>;
    /// Asks how things stand in its cluster. A node of the first release does not know the question, and is at the first
    /// feature level.
    fn standing(
        &self,
        _cluster: Cluster,
        _deadline: Duration,
    ) -> BoxFuture<'_, Result<UpstreamStanding, UpstreamError>> {
        Box::pin(std::future::ready(Ok(UpstreamStanding::default())))
    }
    /// Asks what its cluster has decided that is newer than the revocations of the number `known`.
    fn decisions(
        &self,
        _cluster: Cluster,
        _known: u64,
        _deadline: Duration,
    ) -> BoxFuture<'_, Result<Decisions, UpstreamError>> {
        Box::pin(std::future::ready(Ok(Decisions::default())))
    }
    /// Submits a command there; the answer is bytes of `shard::codec` (`Reply`).
    fn submit(
        &self,
        cluster: Cluster,
        shard: ShardId,
        command: Bytes,
        deadline: Duration,
    ) -> BoxFuture<'_, Result<Bytes, UpstreamError>>;
    /// The same of several commands, which set out in their order, and as one packet where the transport can do that. It
    /// completes within `patience`, with an answer for each.
    fn submit_all<'a>(
        &'a self,
        cluster: Cluster,
        shard: ShardId,
        commands: Vec<Bytes>,
        patience: Patience,
        clock: &'a dyn Clock,
    ) -> BoxFuture<'a, Vec<Result<Bytes, UpstreamError>>> {
        let each = commands.into_iter().map(|command| async move {
            let call = self.submit(cluster, shard, command, patience.attempt);
            link::guarded(call, patience.attempt, clock).await
        });
        Box::pin(join_all(each))
    }
    /// Reads there; question and answer are bytes of this crate ([`ReadQuery::encode`],
    /// [`ReadAnswer::encode`]).
    fn read(
        &self,
        cluster: Cluster,
        shard: ShardId,
        query: Bytes,
        at_least: Revision,
        deadline: Duration,
    ) -> BoxFuture<'_, Result<Bytes, UpstreamError>>;
    /// The barrier there.
    fn barrier(
        &self,
        cluster: Cluster,
        shard: ShardId,
        deadline: Duration,
    ) -> BoxFuture<'_, Result<Revision, UpstreamError>>;
    /// Opens a follow stream.
    fn follow(
        &self,
        cluster: Cluster,
        shard: ShardId,
    ) -> BoxFuture<'_, Result<Box<dyn UpstreamFollow>, FollowEnd>>;
}

/// How long the answers to commands are waited for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Patience {
    /// How long the upstream has for them.
    pub attempt: Duration,
    /// How long they may take altogether where the upstream goes on answering others, as on a full line: copies of them would
    /// only fill it more.
    pub queued: Duration,
    /// How much of that they may wait to be sent; then they are refused.
    pub unsent: Duration,
}

/// How things stand in an upstream's cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UpstreamStanding {
    /// Its feature level.
    pub level: u32,
    /// Why no event can be stored there at the moment; `None` where it can be.
    pub obstacle: Option<String>,
    /// Why this upstream does not get what others store; `None` where it does.
    pub lag: Option<String>,
}

impl Default for UpstreamStanding {
    fn default() -> Self {
        Self {
            level: level::FIRST,
            obstacle: None,
            lag: None,
        }
    }
}

/// One two-way follow stream: bytes of [`crate::follow`] both ways ([`crate::follow::encode_interest`] up,
/// [`crate::follow::encode_down`] down).
pub trait UpstreamFollow: Debug + Send {
    /// Sends one message up. Never blocks; bounded by the caller's one message per interest change.
    fn send(&mut self, message: Bytes);
    /// The next message down. Cancel-safe.
    fn next(&mut self) -> BoxFuture<'_, Result<Bytes, FollowEnd>>;
}

/// What a transport may answer instead.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum UpstreamError {
    /// It was never sent.
    #[error("not reached: {0}")]
    Unreachable(String),
    /// It was sent, and the answer is missing.
    #[error("no answer: {0}")]
    NoAnswer(String),
    /// The upstream's own log refused.
    #[error(transparent)]
    Log(#[from] LogError),
    /// The upstream belongs to another cluster.
    #[error("the upstream belongs to another cluster")]
    OtherCluster,
}

/// [`crate::ShardLog`] over [`Upstream`]s: keeps to the one that answers, moves to the next on failure.
#[derive(Debug)]
pub struct RemoteLog {
    link: Arc<Link>,
    task: Mutex<Option<Task>>,
    /// How far each shard was when it was first read, or in the newest history or figures since. Nothing older is read: this node may have
    /// given out as much, in this life or an earlier one.
    floors: Mutex<BTreeMap<ShardId, (Cluster, Revision)>>,
    current: Arc<Current>,
}

impl RemoteLog {
    /// A log behind `upstreams` (at least one), tried in the order given, jittered back-off between rounds.
    #[must_use]
    pub fn new(upstreams: Vec<Arc<dyn Upstream>>, env: Env) -> Arc<Self> {
        let spawn = Arc::clone(&env.spawn);
        let link = Arc::new(Link::new(upstreams, env));
        let keeping = Arc::clone(&link).keep();
        let task = Mutex::new(Some(spawn.spawn("upstream", Box::pin(keeping))));
        let floors = Mutex::default();
        let current = Arc::default();
        Arc::new(Self {
            link,
            task,
            floors,
            current,
        })
    }

    /// Ends its task; whoever follows is told.
    pub async fn close(&self) {
        self.link.close();
        let task = self
            .task
            .lock()
            .expect("nobody panics holding the task")
            .take();
        if let Some(task) = task {
            task.stop().await;
        }
        self.current.close().await;
    }

    /// Whether an upstream has answered and nothing has failed since; for readiness.
    #[must_use]
    pub fn is_connected(&self) -> bool {
        self.link.up().is_some()
    }

    /// How far whoever answers must be; the first reading asks the leader.
    async fn floor(&self, shard: ShardId, deadline: Duration) -> Result<Revision, LogError> {
        let Some(cluster) = self.link.formed_within(deadline).await else {
            return Err(LogError::NoLeader { shard });
        };
        let known = self.floors().get(&shard).copied();
        if let Some((_, floor)) = known.filter(|(of, _)| *of == cluster) {
            return Ok(floor);
        }
        let floor = self.barrier(shard, deadline).await?;
        if self.link.cluster() == Some(cluster) {
            // Another first reading may have got further meanwhile.
            let mut floors = self.floors();
            let known = floors.get(&shard).filter(|(of, _)| *of == cluster);
            let highest = known.map_or(floor, |(_, known)| floor.max(*known));
            floors.insert(shard, (cluster, highest));
        }
        Ok(floor)
    }

    fn floors(&self) -> MutexGuard<'_, BTreeMap<ShardId, (Cluster, Revision)>> {
        self.floors
            .lock()
            .expect("nobody panics holding the floors")
    }

    /// Asks one upstream after the other what changes nothing there, until one answers.
    async fn ask<'a, T>(
        &'a self,
        shard: ShardId,
        deadline: Duration,
        call: impl Fn(usize, Cluster, Duration) -> BoxFuture<'a, Result<T, UpstreamError>>,
    ) -> Result<T, LogError> {
        let env = self.link.env();
        let ends = env.clock.monotonic().saturating_add(deadline);
        let mut backoff = Backoff::new(limits::BACKOFF_LAST);
        let mut last = LogError::NoLeader { shard };
        let Some(cluster) = self.link.formed_within(deadline).await else {
            return Err(last);
        };
        let mut target = self.link.preferred();
        while self.link.cluster() == Some(cluster) && shard.get() < cluster.shards.get() {
            let left = ends.saturating_sub(env.clock.monotonic());
            // Whoever asks may have stood still: without any time, the best upstream would fail.
            if left.is_zero() && !deadline.is_zero() {
                break;
            }
            let (patience, begun) = (left.min(limits::ATTEMPT_MAX), self.link.call(target));
            let error = match self
                .link
                .guarded(call(target, cluster, patience), patience)
                .await
            {
                Ok(answer) => return Ok(answer),
                Err(error) => error,
            };
            self.link.failed_within(begun, &error, patience);
            // Also where this one has answered: it may be cut off from those that know.
            target = (target + 1) % self.link.upstreams();
            match error {
                UpstreamError::Log(error @ LogError::Unreadable(_)) => return Err(error),
                UpstreamError::Log(
                    error @ (LogError::Behind { .. } | LogError::Overloaded { .. }),
                ) => last = error,
                UpstreamError::Unreachable(_)
                | UpstreamError::NoAnswer(_)
                | UpstreamError::OtherCluster
                | UpstreamError::Log(
                    LogError::NoLeader { .. }
                    | LogError::NoMajority { .. }
                    | LogError::UnknownOutcome
                    | LogError::Draining,
                ) => {}
            }
            let wait = backoff.next(env.rng.as_ref());
            if env.clock.monotonic() + wait >= ends {
                break;
            }
            env.clock.sleep(wait).await;
        }
        Err(last)
    }
}

impl ShardLog for RemoteLog {
    fn cluster(&self) -> Option<Cluster> {
        self.link.cluster()
    }

    fn feature_level(&self) -> u32 {
        self.link.told().map_or(level::FIRST, |told| told.level)
    }

    fn obstacle(&self) -> Option<String> {
        if self.link.up().is_none() {
            return Some(format!("no replica is reached{}", self.link.obstacles()));
        }
        self.link.told()?.obstacle
    }

    fn revocations(&self, known: u64) -> BoxFuture<'_, Arc<Revocations>> {
        Box::pin(self.current.revocations(known))
    }

    fn keep_current(&self) {
        self.current.keep(&self.link);
    }

    fn is_current(&self) -> bool {
        self.current.is(&self.link)
    }

    fn current(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.current.when(&self.link))
    }

    fn formed(&self) -> BoxFuture<'_, Cluster> {
        Box::pin(self.link.formed())
    }

    fn submit(
        &self,
        shard: ShardId,
        command: Bytes,
        deadline: Duration,
    ) -> BoxFuture<'_, Result<Reply, LogError>> {
        Box::pin(async move {
            let mut results = forward(&self.link, shard, &[command], deadline).await;
            results.pop().unwrap_or(Err(LogError::UnknownOutcome))
        })
    }

    fn submit_all<'a>(
        &'a self,
        shard: ShardId,
        commands: Vec<Bytes>,
        deadline: Duration,
        _env: &'a Env,
    ) -> BoxFuture<'a, Vec<Result<Reply, LogError>>> {
        Box::pin(async move { forward(&self.link, shard, &commands, deadline).await })
    }

    fn follow(&self, shard: ShardId) -> Box<dyn Following> {
        Box::new(RemoteFollowing::new(Arc::clone(&self.link), shard))
    }

    fn read(
        &self,
        shard: ShardId,
        query: ReadQuery,
        at_least: Revision,
        deadline: Duration,
    ) -> BoxFuture<'_, Result<ReadAnswer, LogError>> {
        Box::pin(async move {
            let clock = &self.link.env().clock;
            let ends = clock.monotonic().saturating_add(deadline);
            let at_least = at_least.max(self.floor(shard, deadline).await?);
            let left = ends.saturating_sub(clock.monotonic());
            let cluster = self.link.cluster();
            let (answer, revision) = self
                .ask(shard, left, |target, cluster, patience| {
                    let reading = Reading {
                        upstream: self.link.upstream(target),
                        cluster,
                        shard,
                        at_least,
                        patience,
                    };
                    Box::pin(reading.answer(&query))
                })
                .await?;
            if let Some(revision) = revision
                && let Some((of, floor)) = self.floors().get_mut(&shard)
                && Some(*of) == cluster
            {
                // The next upstream that is asked may be behind this one.
                *floor = (*floor).max(revision);
            }
            Ok(answer)
        })
    }

    fn barrier(
        &self,
        shard: ShardId,
        deadline: Duration,
    ) -> BoxFuture<'_, Result<Revision, LogError>> {
        Box::pin(self.ask(shard, deadline, move |target, cluster, patience| {
            self.link.upstream(target).barrier(cluster, shard, patience)
        }))
    }
}

#[cfg(test)]
mod tests;
