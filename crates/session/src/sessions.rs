//! The sessions that this node serves: all of the cluster's.

use std::{
    collections::BTreeMap,
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicBool, Ordering::SeqCst},
    },
    time::Duration,
};

use futures_util::future::join_all;
use halley_env::{Env, Task};
use halley_hub::Hub;
use halley_log::{Cluster, LogError, Publisher, ReadAnswer, ReadQuery, quotas::Exceeded};
use halley_shard::{
    Interest, Places, Revision, Session, SessionChange, SessionId, SessionOutcome, ShardId, Time,
    level,
    limits::{SESSION_MS, SUBSCRIPTION_CHANNELS_MAX, SUBSCRIPTION_PATTERNS_MAX},
};
use thiserror::Error;

use crate::{
    Habits, Name,
    changes::Changes,
    cohort::alone::Alone,
    heads::Heads,
    limits::{AGAIN, LEADER_TIME, READ_TIME, STARTED_WITHIN, WATCH_EVERY},
    numbers::Numbers,
    seats::Seats,
};

/// Serves sessions; cheap to clone. With the last clone its tasks end.
#[derive(Clone, Debug)]
pub struct Sessions(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    hub: Hub,
    publisher: Publisher,
    env: Env,
    /// When this node began, on the monotonic clock.
    began: Duration,
    numbers: Arc<Numbers>,
    /// Begun with the first session of each.
    shards: Mutex<BTreeMap<ShardId, Arc<Kept>>>,
    /// Nobody waits here any more.
    leaves: AtomicBool,
}

/// What this node keeps for the sessions of a shard.
#[derive(Debug)]
pub(crate) struct Kept {
    pub(crate) shard: ShardId,
    pub(crate) seats: Arc<Seats>,
    pub(crate) changes: Arc<Changes>,
    pub(crate) alone: Arc<Alone>,
    heads: Arc<Heads>,
    _tasks: [Task; 2],
}

/// What is remembered of a session.
#[derive(Clone, Debug)]
pub(crate) struct Record {
    pub(crate) session: Option<Arc<Session>>,
    pub(crate) idle_ms: u64,
    pub(crate) as_of: Revision,
}

/// Why something was not done.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum Refused {
    /// There is no such session, or it is over.
    #[error("no such session: it is over, or of another cluster")]
    Unknown,
    /// The cluster is not there yet.
    #[error(
        "sessions need feature level {needed}, and this node knows of {now}: if it has not just started, `halley cluster \
         finalize` raises it once every member runs this release"
    )]
    Level {
        /// At which there are any.
        needed: u32,
        /// Its level.
        now: u32,
    },
    /// A session reads no more than a subscription.
    #[error("a session has at most 64 channels and 16 patterns")]
    TooMany,
    /// There is no room for another one.
    #[error(
        "a shard remembers at most 1,000,000 sessions, and 512 MiB of them: there is no room for more"
    )]
    Full,
    /// Its client has used up its quota.
    #[error(transparent)]
    Exceeded(#[from] Exceeded),
    /// The log could not be asked.
    #[error(transparent)]
    Log(#[from] LogError),
}

impl From<SessionOutcome> for Refused {
    fn from(outcome: SessionOutcome) -> Self {
        match outcome {
            SessionOutcome::Ended => Self::Unknown,
            SessionOutcome::TooMany => Self::TooMany,
            SessionOutcome::Full => Self::Full,
            SessionOutcome::Done | SessionOutcome::Passed => Self::Log(LogError::UnknownOutcome),
        }
    }
}

impl Sessions {
    /// Over the log that `hub` follows.
    #[must_use]
    pub fn new(hub: Hub, publisher: Publisher, env: Env) -> Self {
        let numbers = Numbers::new(Arc::clone(hub.log()), publisher.clone(), env.clone());
        Self(Arc::new(Inner {
            hub,
            publisher,
            began: env.clock.monotonic(),
            env,
            numbers: Arc::new(numbers),
            shards: Mutex::default(),
            leaves: AtomicBool::new(false),
        }))
    }

    /// This node goes down: whoever waits is answered, and nobody waits any more.
    pub fn leave(&self) {
        self.0.leaves.store(true, SeqCst);
        let shards = self.0.shards.lock().unwrap_or_else(PoisonError::into_inner);
        shards.values().for_each(|kept| kept.seats.release());
    }

    /// Whether this node goes down.
    pub(crate) fn leaves(&self) -> bool {
        self.0.leaves.load(SeqCst)
    }

    pub(crate) fn hub(&self) -> &Hub {
        &self.0.hub
    }

    pub(crate) fn env(&self) -> &Env {
        &self.0.env
    }

    pub(crate) fn numbers(&self) -> &Arc<Numbers> {
        &self.0.numbers
    }

    pub(crate) fn cluster(&self) -> Result<Cluster, Refused> {
        let cluster = self.0.hub.log().cluster();
        let shard = ShardId::new(0);
        cluster.ok_or(Refused::Log(LogError::NoLeader { shard }))
    }

    pub(crate) fn check_level(&self) -> Result<(), Refused> {
        match self.0.hub.log().feature_level() {
            now if now < level::SESSIONS => Err(Refused::Level {
                needed: level::SESSIONS,
                now,
            }),
            _ => Ok(()),
        }
    }

    /// Whether places may say that gaps behind them are still to be told: others would not understand it before.
    pub(crate) fn may_owe(&self) -> bool {
        self.0.hub.log().feature_level() >= level::OWED_GAPS
    }

    /// Most places that the log takes for one end of a batch.
    pub(crate) fn places_noted(&self) -> usize {
        let cluster = self.cluster().ok().filter(|_| !self.may_owe());
        cluster.map_or(usize::MAX, |cluster| usize::from(cluster.shards.get()))
    }

    /// How far the leader of a shard is.
    pub(crate) async fn head(&self, kept: &Kept) -> Result<Revision, LogError> {
        let log = self.0.hub.log();
        kept.heads.head(log, kept.shard, self.env()).await
    }

    /// The same, also where another leader is still to be found: clients do not say again what is refused meanwhile.
    async fn head_soon(&self, kept: &Kept) -> Result<Revision, LogError> {
        let clock = &self.0.env.clock;
        let ends = clock.monotonic() + LEADER_TIME;
        loop {
            match self.head(kept).await {
                Err(LogError::NoLeader { .. }) if clock.monotonic() < ends => {
                    clock.sleep(AGAIN).await;
                }
                head => return head,
            }
        }
    }

    /// What is kept for the shard of a session.
    pub(crate) fn kept(&self, id: SessionId) -> Result<Arc<Kept>, Refused> {
        let shard = self.cluster()?.shards.shard_of(id.hash64());
        Ok(self.kept_for(shard))
    }

    fn kept_for(&self, shard: ShardId) -> Arc<Kept> {
        let mut shards = self.0.shards.lock().unwrap_or_else(PoisonError::into_inner);
        let kept = shards.entry(shard).or_insert_with(|| {
            let (seats, changes) = (Arc::<Seats>::default(), Arc::<Changes>::default());
            let (log, env) = (Arc::clone(self.0.hub.log()), self.0.env.clone());
            let noting = Arc::clone(&changes);
            let telling = Arc::clone(&seats).tell(shard, noting, log, env);
            let (publisher, env) = (self.0.publisher.clone(), self.0.env.clone());
            let bringing = Arc::clone(&changes).bring(shard, publisher, env);
            let spawn = &self.0.env.spawn;
            let tasks = [
                spawn.spawn("session-news", Box::pin(telling)),
                spawn.spawn("session-changes", Box::pin(bringing)),
            ];
            Arc::new(Kept {
                shard,
                seats,
                changes,
                alone: Arc::default(),
                heads: Arc::default(),
                _tasks: tasks,
            })
        });
        Arc::clone(kept)
    }

    pub(crate) async fn read_record(
        &self,
        kept: &Kept,
        id: SessionId,
        at_least: Revision,
    ) -> Result<Record, Refused> {
        let log = self.0.hub.log();
        let query = ReadQuery::Session(id);
        match log.read(kept.shard, query, at_least, READ_TIME).await? {
            ReadAnswer::Session {
                session,
                idle_ms,
                as_of,
            } => Ok(Record {
                session,
                idle_ms,
                as_of,
            }),
            _ => Err(LogError::UnknownOutcome.into()),
        }
    }

    /// Whether sessions are served.
    ///
    /// # Errors
    /// [`Refused::Level`]
    pub fn is_ready(&self) -> Result<(), Refused> {
        self.check_level()
    }

    /// The same, for clients: a node that has just started learns of the level within a moment, and so does a new cluster.
    ///
    /// # Errors
    /// [`Refused::Level`]
    pub async fn ready(&self) -> Result<(), Refused> {
        let clock = &self.0.env.clock;
        loop {
            match self.check_level() {
                Err(_) if clock.monotonic() < self.0.began + STARTED_WITHIN => {
                    clock.sleep(WATCH_EVERY).await;
                }
                ready => return ready,
            }
        }
    }

    /// Names a new session. Nothing is remembered of it before it asks for something.
    ///
    /// # Errors
    /// [`Refused::Level`], or the log cannot be asked.
    pub async fn open(&self, habits: Habits) -> Result<String, Refused> {
        self.open_as(habits, |name| name).await
    }

    /// The same for a client that counts its messages in base 36, and repeats each under its number until it has an answer.
    ///
    /// # Errors
    /// As of [`Sessions::open`].
    pub async fn open_numbered(&self, habits: Habits) -> Result<String, Refused> {
        self.open_as(habits, Name::numbered).await
    }

    async fn open_as(&self, habits: Habits, marked: fn(Name) -> Name) -> Result<String, Refused> {
        self.check_level()?;
        let prover = self.0.numbers.prover().await?;
        let own_ms = self.0.env.clock.wall_ms();
        // A clock that is behind would make it old already.
        let now_ms = own_ms.max(self.shared_ms().unwrap_or_default());
        Ok(marked(Name::new(habits, &self.0.env, now_ms)).write(&prover))
    }

    /// The shards' time, as far as it has come here: the same for all nodes.
    fn shared_ms(&self) -> Option<u64> {
        let log = self.0.hub.log();
        let shards = log.cluster()?.shards;
        let times = shards.ids().filter_map(|shard| log.time(shard));
        times.max().map(Time::get)
    }

    /// Whether the log may have forgotten the session of this name. It does so by the shards' time: where that is known here, a
    /// wrong clock makes no name old.
    pub(crate) fn is_old(&self, name: &Name) -> bool {
        let now_ms = self.shared_ms();
        let now_ms = now_ms.unwrap_or_else(|| self.0.env.clock.wall_ms());
        name.age_ms(now_ms) >= SESSION_MS
    }

    /// How old a name is by this node's clock alone.
    pub(crate) fn own_age_ms(&self, name: &Name) -> u64 {
        name.age_ms(self.0.env.clock.wall_ms())
    }

    /// Whose name this is.
    ///
    /// # Errors
    /// [`Refused::Unknown`] for one that no node of this cluster gave; those of [`Sessions::open`].
    pub async fn find(&self, name: &str) -> Result<Name, Refused> {
        self.check_level()?;
        let prover = self.0.numbers.prover().await?;
        Name::read(name, &prover).ok_or(Refused::Unknown)
    }

    /// Adds to what a session reads: whatever is published from now on.
    ///
    /// # Errors
    /// [`Refused`]
    pub async fn subscribe(&self, name: &Name, interests: Vec<Interest>) -> Result<(), Refused> {
        let starts = self.starts(&interests).await?;
        let attach = SessionChange::Attach { interests, starts };
        self.change(name, attach).await
    }

    /// Takes from what a session reads.
    ///
    /// # Errors
    /// [`Refused`]
    pub async fn unsubscribe(&self, name: &Name, interests: Vec<Interest>) -> Result<(), Refused> {
        self.change(name, SessionChange::Detach { interests }).await
    }

    /// Whose a session is, and what it reads; nothing of one that has asked for nothing.
    ///
    /// # Errors
    /// [`Refused`]
    pub async fn look(&self, name: &Name) -> Result<(Vec<u8>, Vec<Interest>), Refused> {
        let (who, interests, _) = self.look_at(name).await?;
        Ok((who, interests))
    }

    /// The same, and since when that is so.
    ///
    /// # Errors
    /// [`Refused`]
    pub async fn look_at(
        &self,
        name: &Name,
    ) -> Result<(Vec<u8>, Vec<Interest>, Revision), Refused> {
        let Some(session) = self.present(name).await? else {
            return Ok((Vec::new(), Vec::new(), Revision::ZERO));
        };
        let interests = session.subscriptions.iter().map(|one| one.interest.clone());
        Ok((session.who.clone(), interests.collect(), session.revision))
    }

    /// What is remembered of a session that may still be one; nothing where it is young and has asked for nothing.
    pub(crate) async fn present(&self, name: &Name) -> Result<Option<Arc<Session>>, Refused> {
        let kept = self.kept(name.id)?;
        let record = self.read_record(&kept, name.id, Revision::ZERO).await?;
        match self.made_sure(&kept, name, record).await?.session {
            Some(session) if session.ended => Err(Refused::Unknown),
            session => Ok(session),
        }
    }

    /// What this copy has of a session; where that is nothing, what the leader has.
    pub(crate) async fn made_sure(
        &self,
        kept: &Kept,
        name: &Name,
        mut record: Record,
    ) -> Result<Record, Refused> {
        if record.session.is_none() {
            // This copy may not have got it yet.
            let head = self.head(kept).await?;
            record = self.read_record(kept, name.id, head).await?;
        }
        match record.session.is_none() && self.is_old(name) {
            true => Err(Refused::Unknown),
            false => Ok(record),
        }
    }

    /// Has the log remember whose a session is.
    ///
    /// # Errors
    /// [`Refused`]
    pub async fn identify(&self, name: &Name, who: Vec<u8>) -> Result<(), Refused> {
        self.change(name, SessionChange::Identify { who }).await
    }

    /// Ends a session; whoever waits for it here is answered.
    ///
    /// # Errors
    /// [`Refused`]
    pub async fn end(&self, name: &Name) -> Result<(), Refused> {
        self.change(name, SessionChange::End).await
    }

    pub(crate) async fn change(&self, name: &Name, change: SessionChange) -> Result<(), Refused> {
        self.check_level()?;
        if let SessionChange::Attach { interests, .. } | SessionChange::Detach { interests } =
            &change
            && interests.len() > SUBSCRIPTION_CHANNELS_MAX + SUBSCRIPTION_PATTERNS_MAX
        {
            return Err(Refused::TooMany);
        }
        if self.own_age_ms(name) >= SESSION_MS || self.is_old(name) {
            // What is forgotten must not begin anew, with nothing of what it was.
            self.present(name).await?;
        }
        let kept = self.kept(name.id)?;
        match kept.changes.make(name.id, change, self.env()).await? {
            SessionOutcome::Done => {}
            outcome => return Err(outcome.into()),
        }
        if kept.seats.is_taken(name.id) {
            // Whoever waits here goes by it before the client can have anything else done. Should that fail, he hears of it a
            // moment later.
            let _told = self.tell(&kept).await;
        }
        Ok(())
    }

    /// Tells whoever waits here of all that was changed before now.
    async fn tell(&self, kept: &Kept) -> Result<(), LogError> {
        let head = self.head(kept).await?;
        let log = self.0.hub.log();
        kept.seats
            .tell_until(head, kept.shard, log, self.env())
            .await
    }

    /// Where the shards are that have these: whatever is published later lies behind.
    pub(crate) async fn starts(&self, interests: &[Interest]) -> Result<Places, Refused> {
        let cluster = self.cluster()?;
        let start = async |shard: ShardId| {
            let has = |interest: &Interest| match interest {
                Interest::Channel(name) => cluster.shards.shard_of(name.hash64()) == shard,
                Interest::Pattern(_) => true,
            };
            match interests.iter().any(has) {
                true => self.head_soon(&self.kept_for(shard)).await,
                false => Ok(Revision::ZERO),
            }
        };
        let starts = join_all(cluster.shards.ids().map(start)).await;
        let starts: Result<Places, LogError> = starts.into_iter().collect();
        Ok(starts?)
    }
}
