//! One shard on this node: its group, its state, what waits to be proposed, and the gate before its readers.
//!
//! Invariant: nobody reads the shard here before this node has applied what the shard's leader had committed
//! when asked after this node's start (ReadIndex): whatever the node served in an earlier life is below that.

use std::{
    fmt,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use halley_env::{BoxFuture, Clock, Env, Task};
use halley_log::{
    FollowEnd, Following, LogError, ReadQuery,
    follow::{Down, Feed, Source},
    route::Leaderless,
};
use halley_shard::{Interest, Revision, ShardId};
use halley_store::GroupId;
use tokio::sync::Notify;

use crate::{
    group::{Ground, Group, Unanswered},
    node::ShardTime,
    own_publishes::{LateCommit, OwnPublishes},
    packer::Packer,
    raft::Runtime,
    shard_machine::{ShardMachine, beginning},
    turns::Turns,
};

/// The group of a shard; the cluster's own group is 0.
pub(crate) fn group_of(shard: ShardId) -> GroupId {
    GroupId(shard.get() + 1)
}

/// A shard.
pub(crate) struct Shard {
    pub(crate) id: ShardId,
    pub(crate) group: Arc<Group>,
    pub(crate) packer: Arc<Packer>,
    pub(crate) turns: Turns,
    pub(crate) leaderless: Leaderless,
    pub(crate) own_publishes: Arc<OwnPublishes>,
    /// The last term in which one of its entries found this node's disk full; 0 while it has room.
    pub(crate) full_in_term: AtomicU64,
    /// A task gives it ticks until nothing old is left.
    pub(crate) is_expiring: AtomicBool,
    pub(crate) source: Arc<Source>,
    gate: Arc<Gate>,
    packing: Mutex<Option<Task>>,
}

impl fmt::Debug for Shard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Shard")
            .field("id", &self.id)
            .finish_non_exhaustive()
    }
}

/// Opens once, when the shard may be read; or never, when the node closes first.
#[derive(Debug, Default)]
pub(crate) struct Gate {
    open: AtomicBool,
    closed: AtomicBool,
    moved: Notify,
}

impl Gate {
    pub(crate) fn is_open(&self) -> bool {
        self.open.load(Ordering::Acquire)
    }

    pub(crate) fn open(&self) {
        self.open.store(true, Ordering::Release);
        self.moved.notify_waiters();
    }

    fn close(&self) {
        self.closed.store(true, Ordering::Release);
        self.moved.notify_waiters();
    }

    /// Waits for it; false when it was closed instead. Cancel-safe.
    async fn passed(&self) -> bool {
        loop {
            let mut moved = std::pin::pin!(self.moved.notified());
            moved.as_mut().enable();
            if self.closed.load(Ordering::Acquire) {
                return false;
            }
            if self.is_open() {
                return true;
            }
            moved.await;
        }
    }

    /// Waits for it, for at most `deadline`.
    ///
    /// # Errors
    /// [`LogError`]
    pub(crate) async fn pass(
        &self,
        clock: &dyn Clock,
        deadline: Duration,
        shard: ShardId,
    ) -> Result<(), LogError> {
        if self.is_open() && !self.closed.load(Ordering::Acquire) {
            return Ok(());
        }
        tokio::select! {
            biased;
            passed = self.passed() => {
                if passed { Ok(()) } else { Err(LogError::Draining) }
            }
            () = clock.sleep(deadline) => Err(LogError::NoLeader { shard }),
        }
    }
}

impl Shard {
    /// Starts the shard with its group.
    ///
    /// # Errors
    /// What Raft says.
    pub(crate) async fn start(
        id: ShardId,
        feed_entries: usize,
        ground: Ground,
        time: ShardTime,
    ) -> Result<Arc<Self>, String> {
        let source = Source::new(Feed::new(beginning()).keeping(feed_entries));
        let (env, own_publishes) = (ground.env.clone(), Arc::default());
        let machine = Arc::new(ShardMachine::new(
            Arc::clone(&source),
            Arc::clone(&own_publishes),
            Arc::clone(&env.clock),
        ));
        let name = format!("shard {}", id.get());
        let more = Arc::default();
        let packer = Packer::new(Arc::clone(&more), Arc::clone(&env.clock));
        let group = Group::start(group_of(id), name, machine, more, ground).await?;
        let packing = Arc::clone(&packer).run(Arc::clone(&group), time);
        let packing = Runtime::within(env.rng.next_u64(), packing);
        let packing = env.spawn.spawn("packer", Box::pin(packing));
        Ok(Arc::new(Self {
            id,
            group,
            packer,
            turns: Turns::default(),
            leaderless: Leaderless::default(),
            own_publishes,
            full_in_term: AtomicU64::new(0),
            is_expiring: AtomicBool::new(false),
            source,
            gate: Arc::default(),
            packing: Mutex::new(Some(packing)),
        }))
    }

    pub(crate) fn gate(&self) -> &Arc<Gate> {
        &self.gate
    }

    /// Whether a commit that comes late may change the answer to `query`, or hold it up.
    pub(crate) fn depends_on_commits(&self, query: &ReadQuery, at_least: Revision) -> bool {
        match query {
            ReadQuery::History { .. } | ReadQuery::Channel(_) | ReadQuery::Channels { .. } => true,
            ReadQuery::Session(_) | ReadQuery::SessionsChanged(_) | ReadQuery::Common(_) => {
                at_least > self.source.with(Feed::head)
            }
        }
    }

    /// The committed revision, if this node leads.
    pub(crate) async fn barrier(&self) -> Result<Revision, Unanswered> {
        // Planted: see docs/internals/planted-bugs.md.
        if !cfg!(halley_bug = "stale_leader_barrier") {
            self.group.read_index().await?;
        }
        Ok(self.source.with(Feed::head))
    }

    /// Follows this node's state, once it may be read.
    pub(crate) fn follow(&self, env: &Env) -> Box<dyn Following> {
        Box::new(Gated {
            gate: Arc::clone(&self.gate),
            source: Arc::clone(&self.source),
            clock: Arc::clone(&env.clock),
            own_publishes: Arc::clone(&self.own_publishes),
            awaited: None,
            queued: Vec::new(),
            inner: None,
        })
    }

    /// Ends it: who follows is told, what waits is answered.
    pub(crate) async fn close(&self) {
        self.gate.close();
        self.packer.close();
        let packing = self
            .packing
            .lock()
            .expect("nobody panics holding it")
            .take();
        if let Some(packing) = packing {
            packing.stop().await;
        }
        self.group.close().await;
        self.source.close();
    }
}

/// A following that begins once the gate is open.
#[derive(Debug)]
struct Gated {
    gate: Arc<Gate>,
    source: Arc<Source>,
    clock: Arc<dyn Clock>,
    own_publishes: Arc<OwnPublishes>,
    /// What a new interest waits for; nothing is told meanwhile.
    awaited: Option<LateCommit>,
    queued: Vec<(Vec<Interest>, Vec<Interest>)>,
    inner: Option<Box<dyn Following>>,
}

impl Following for Gated {
    fn interest(&mut self, add: Vec<Interest>, remove: Vec<Interest>) {
        if !add.is_empty() {
            self.awaited = self.own_publishes.note_reader(self.clock.monotonic());
        }
        match &mut self.inner {
            Some(inner) => inner.interest(add, remove),
            None => self.queued.push((add, remove)),
        }
    }

    fn next(&mut self) -> BoxFuture<'_, Result<Vec<Down>, FollowEnd>> {
        Box::pin(async move {
            if self.inner.is_none() {
                if !self.gate.passed().await {
                    return Err(FollowEnd::Lost("this node is going down".into()));
                }
                let mut inner = self.source.follow(Arc::clone(&self.clock));
                for (add, remove) in self.queued.drain(..) {
                    inner.interest(add, remove);
                }
                self.inner = Some(inner);
            }
            if let Some(late) = self.awaited {
                late.wait(&self.source, self.clock.as_ref(), Duration::MAX)
                    .await;
                self.awaited = None;
            }
            let inner = self.inner.as_mut().expect("it was just made");
            inner.next().await
        })
    }
}
