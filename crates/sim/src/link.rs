//! The network between one replica and an edge: delay, cuts, lost and repeated messages, drawn from the seed.
//!
//! Bytes pass through the same codec as on a real link. Invariant: nothing passes that was under way when the cable
//! was pulled or the replica went.

use std::{
    pin::pin,
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use bytes::Bytes;
use halley_env::{BoxFuture, Gated, Rng as _};
use halley_log::{
    Cluster, FollowEnd, Following, LogError, ReadQuery, ShardLog, Upstream, UpstreamError,
    UpstreamFollow, UpstreamStanding,
    follow::{decode_interest, encode_down},
};
use halley_shard::{Refusal, Reply, Revision, ShardId, codec};
use tokio::{sync::Notify, time::Instant};

use crate::{plan::Plan, process::Process, seeded::SeededRng};

/// How many faults keep the cable out, and how often it was pulled.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct State {
    out: u32,
    pulls: u64,
}

/// The cable, and who waits for its being pulled. (Not tokio's `watch`: it wakes in an order of its own
/// random choice.)
#[derive(Debug, Default)]
struct Cable {
    state: Mutex<State>,
    pulled: Notify,
    /// Calls and streams that ended because it was out, or were not even begun.
    lost: AtomicU64,
}

impl Cable {
    fn state(&self) -> State {
        *self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn change(&self, change: impl FnOnce(&mut State)) {
        change(&mut self.state.lock().unwrap_or_else(PoisonError::into_inner));
        self.pulled.notify_waiters();
    }

    fn loses(&self) {
        self.lost.fetch_add(1, Ordering::Relaxed);
    }

    /// Completes once the cable is out, or was since `pulls`.
    async fn pulled_since(&self, pulls: u64) {
        loop {
            let mut pulled = pin!(self.pulled.notified());
            pulled.as_mut().enable();
            let state = self.state();
            if state.out > 0 || state.pulls != pulls {
                self.loses();
                return;
            }
            pulled.await;
        }
    }
}

/// A replica's log, and the process that may be stopped.
type There = (Arc<dyn ShardLog>, Arc<Process>);

/// A transport to a replica's log.
#[derive(Debug)]
pub(crate) struct Link {
    /// The replica, while it runs, and its process.
    there: Mutex<Option<There>>,
    rng: Arc<SeededRng>,
    delay_ms: u64,
    /// Questions or answers lost, in a thousand.
    loss: u64,
    /// Commands that arrive twice, in a thousand.
    repeats: u64,
    calm: AtomicBool,
    cable: Arc<Cable>,
}

impl Link {
    /// A link as the plan wants it.
    pub(crate) fn new(rng: Arc<SeededRng>, plan: &Plan) -> Arc<Self> {
        Arc::new(Self {
            there: Mutex::default(),
            rng,
            delay_ms: plan.delay_ms,
            loss: plan.loss,
            repeats: plan.repeats,
            calm: AtomicBool::new(false),
            cable: Arc::default(),
        })
    }

    /// Nothing is lost any more.
    pub(crate) fn calm(&self) {
        self.calm.store(true, Ordering::Relaxed);
    }

    /// Whether something of `share` in a thousand happens now.
    fn happens(&self, share: u64) -> bool {
        share > 0 && self.rng.below(1_000) < share && !self.calm.load(Ordering::Relaxed)
    }

    /// The replica runs, or has gone.
    pub(crate) fn serves(&self, there: Option<There>) {
        *self.there.lock().unwrap_or_else(PoisonError::into_inner) = there;
        self.cable.change(|state| state.pulls += 1);
    }

    fn there(&self) -> Option<There> {
        let there = self.there.lock().unwrap_or_else(PoisonError::into_inner);
        there.clone()
    }

    /// Pulls the cable: everything under way is lost.
    pub(crate) fn pull(&self) {
        self.cable.change(|state| {
            *state = State {
                out: state.out + 1,
                pulls: state.pulls + 1,
            }
        });
    }

    /// Calls and streams that were lost so far because it was out.
    pub(crate) fn lost(&self) -> u64 {
        self.cable.lost.load(Ordering::Relaxed)
    }

    /// Everything under way is lost once.
    pub(crate) fn break_off(&self) {
        self.cable.change(|state| state.pulls += 1);
    }

    /// Takes back one [`Link::pull`].
    pub(crate) fn plug(&self) {
        self.cable.change(|state| state.out -= 1);
    }

    fn delay(&self) -> Duration {
        self.rng.millis(0, self.delay_ms)
    }

    /// There and back again.
    async fn call<T, W>(
        &self,
        deadline: Duration,
        work: impl FnOnce(Arc<dyn ShardLog>) -> W + Send,
    ) -> Result<T, UpstreamError>
    where
        T: Send,
        W: Future<Output = Result<T, LogError>> + Send,
    {
        let before = self.cable.state();
        let there = self.there();
        if before.out > 0 {
            self.cable.loses();
        }
        let Some((log, process)) = there.filter(|_| before.out == 0) else {
            return Err(UpstreamError::Unreachable("nobody is there".to_owned()));
        };
        let passing = async {
            tokio::time::sleep(self.delay()).await;
            if self.happens(self.loss) {
                tokio::time::sleep(deadline).await;
                return Err(UpstreamError::NoAnswer("silence".to_owned()));
            }
            let answer = process.does(work(log)).await;
            tokio::time::sleep(self.delay()).await;
            if self.happens(self.loss) {
                tokio::time::sleep(deadline).await;
                return Err(UpstreamError::NoAnswer("silence".to_owned()));
            }
            Ok(answer?)
        };
        tokio::select! {
            biased;
            () = self.cable.pulled_since(before.pulls) => {
                Err(UpstreamError::NoAnswer("lost on the way".to_owned()))
            }
            answer = passing => answer,
        }
    }
}

impl Upstream for Link {
    fn hello(&self, deadline: Duration) -> BoxFuture<'_, Result<Cluster, UpstreamError>> {
        Box::pin(self.call(deadline, |log| async move { Ok(log.formed().await) }))
    }

    fn standing(
        &self,
        _: Cluster,
        deadline: Duration,
    ) -> BoxFuture<'_, Result<UpstreamStanding, UpstreamError>> {
        Box::pin(self.call(deadline, |log| async move {
            Ok(UpstreamStanding {
                level: log.feature_level(),
                obstacle: log.obstacle(),
                lag: log.lag(),
            })
        }))
    }

    fn submit(
        &self,
        _: Cluster,
        shard: ShardId,
        command: Bytes,
        deadline: Duration,
    ) -> BoxFuture<'_, Result<Bytes, UpstreamError>> {
        let twice = self.happens(self.repeats).then(|| self.delay() * 3);
        Box::pin(self.call(deadline, move |log| async move {
            let repeated = twice.is_some();
            if let Some(later) = twice {
                let (log, command) = (Arc::clone(&log), command.clone());
                // Ends by itself: nobody hears the answer.
                let again = async move {
                    tokio::time::sleep(later).await;
                    drop(log.submit(shard, command, deadline).await);
                };
                let gate = halley_env::passed().expect("a log is behind its process");
                tokio::spawn(Gated::new(gate, again));
            }
            match log.submit(shard, command, deadline).await {
                // Who sends twice has not heard of the first: a refusal that no shard remembers says nothing of the other.
                Ok(Reply::Refused(Refusal::OutOfSequence { .. } | Refusal::Overloaded { .. }))
                | Err(_)
                    if repeated =>
                {
                    Err(LogError::UnknownOutcome)
                }
                Ok(answer) => Ok(codec::encode_reply(&answer)),
                Err(error) => Err(error),
            }
        }))
    }

    fn read(
        &self,
        _: Cluster,
        shard: ShardId,
        query: Bytes,
        at_least: Revision,
        deadline: Duration,
    ) -> BoxFuture<'_, Result<Bytes, UpstreamError>> {
        Box::pin(self.call(deadline, move |log| async move {
            let query = ReadQuery::decode(&query)
                .map_err(|error| LogError::Unreadable(error.to_string()))?;
            let answer = log.read(shard, query, at_least, deadline).await?;
            Ok(answer.encode())
        }))
    }

    fn barrier(
        &self,
        _: Cluster,
        shard: ShardId,
        deadline: Duration,
    ) -> BoxFuture<'_, Result<Revision, UpstreamError>> {
        Box::pin(self.call(deadline, move |log| async move {
            log.barrier(shard, deadline).await
        }))
    }

    fn follow(
        &self,
        _: Cluster,
        shard: ShardId,
    ) -> BoxFuture<'_, Result<Box<dyn UpstreamFollow>, FollowEnd>> {
        Box::pin(async move {
            let cable = Arc::clone(&self.cable);
            let before = cable.state();
            let lost = || FollowEnd::Lost("nobody is there".to_owned());
            let there = self.there().filter(|_| before.out == 0);
            let (log, process) = there.ok_or_else(lost)?;
            // As the peer listener does: who knows no cluster yet has nothing to follow.
            log.cluster().ok_or_else(lost)?;
            let following = process.does(async { log.follow(shard) }).await;
            let stream = LinkFollow {
                following,
                process,
                pulls: before.pulls,
                cable,
                rng: Arc::clone(&self.rng),
                delay_ms: self.delay_ms,
                under_way: None,
            };
            tokio::time::sleep(self.delay()).await;
            if stream.cable.state() != before {
                return Err(lost());
            }
            Ok(Box::new(stream) as Box<dyn UpstreamFollow>)
        })
    }
}

/// One follow stream over the link.
#[derive(Debug)]
struct LinkFollow {
    following: Box<dyn Following>,
    process: Arc<Process>,
    cable: Arc<Cable>,
    pulls: u64,
    rng: Arc<SeededRng>,
    delay_ms: u64,
    /// A message on its way down, and when it arrives: kept here so that `next` is cancel-safe.
    under_way: Option<(Instant, Bytes)>,
}

impl LinkFollow {
    async fn deliver(&mut self) -> Result<Bytes, FollowEnd> {
        if self.under_way.is_none() {
            let messages = self.process.does(self.following.next()).await?;
            let arrival = Instant::now() + self.rng.millis(0, self.delay_ms);
            self.under_way = Some((arrival, encode_down(&messages)));
        }
        if let Some((arrival, _)) = &self.under_way {
            tokio::time::sleep_until(*arrival).await;
        }
        let (_, message) = self.under_way.take().expect("put there above");
        Ok(message)
    }
}

impl UpstreamFollow for LinkFollow {
    fn send(&mut self, message: Bytes) {
        let (add, remove) = decode_interest(&message).expect("our own bytes");
        self.following.interest(add, remove);
    }

    fn next(&mut self) -> BoxFuture<'_, Result<Bytes, FollowEnd>> {
        Box::pin(async move {
            let pulls = self.pulls;
            let cable = Arc::clone(&self.cable);
            tokio::select! {
                biased;
                () = cable.pulled_since(pulls) => Err(FollowEnd::Lost("the cable was pulled".to_owned())),
                message = self.deliver() => message,
            }
        })
    }
}
