//! A replica from the inside: its disk, its groups, and what it answers to others.
//!
//! Invariant: nobody is answered for a cluster that is not this node's, nor in the name of an id that is not;
//! no vote is given before this node may give one.

mod admit;
mod answering;
mod begin;
mod catalogue;
mod contacts;
mod copying;
mod current;
mod describe;
mod dropping;
mod due_snapshots;
mod early_snapshots;
mod finding;
mod forgetting;
mod gone;
mod hints;
mod hung_disk;
mod keeper;
mod levels;
mod log_length;
mod members;
mod old_disk;
mod pace;
mod proposing;
mod reach;
mod receiving;
mod retiring;
mod routing;
mod settings;
mod space;
mod spreading;
mod time;
mod too_slow;
mod watch;

use std::{
    collections::BTreeMap,
    fmt,
    path::PathBuf,
    sync::{
        Arc, Mutex, MutexGuard, OnceLock,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use halley_env::{Disk, DiskLock, Env, Task};
use halley_log::{Cluster, LogError};
use halley_shard::{ShardId, Shares, level};
use halley_store::{GroupId, Snapshots, Wal};
use tokio::sync::Notify;

use crate::{
    Fatal, Peers, ReplicaConfig,
    admission::LogMark,
    asker::Asker,
    formation::Formation,
    group::{Ground, Group},
    identity::{Identity, NodeId},
    limits,
    meta::Process,
    meta_machine::MetaPart,
    raft::Runtime,
    recent::Recent,
    room::{Bookings, DataRoom, Seen},
    shard::Shard,
    submit::Submitter,
    voters::Voters,
};

pub(crate) use answering::NodeAnswering;
pub(crate) use begin::open;
pub(crate) use describe::NodeAdmin;
pub(crate) use time::ShardTime;

/// Everything of a running replica.
pub(crate) struct Node {
    config: ReplicaConfig,
    env: Env,
    disk: Arc<dyn Disk>,
    directory: PathBuf,
    ground: Ground,
    asker: Asker,
    submitter: Submitter,
    identity: Mutex<Identity>,
    /// Held by whoever writes the identity's file.
    saving: tokio::sync::Mutex<()>,
    formation: Mutex<Formation>,
    /// Where the logs ended when this disk was opened.
    ends: BTreeMap<u16, LogMark>,
    cluster: OnceLock<Cluster>,
    meta: OnceLock<MetaPart>,
    shards: OnceLock<Vec<Arc<Shard>>>,
    /// Something of the above was just set.
    moved: Notify,
    /// This node's votes count.
    voting: AtomicBool,
    /// Held by whoever gives or takes the vote.
    disk_age: Mutex<old_disk::DiskAge>,
    /// The newest voters of the cluster's own group that others have named in their greetings.
    newest_voters: Mutex<Voters>,
    /// Proposals have stopped: the disk is full.
    full: AtomicBool,
    /// Another replica has room for what this one cannot store.
    relieved: AtomicBool,
    /// What the last look at the disk came to.
    disk_seen: Mutex<Seen>,
    refused_snapshots: Mutex<receiving::Refusals>,
    /// It looks at what is due less often.
    calm: AtomicBool,
    /// It asks whether the settings that it knows are the cluster's.
    confirming: AtomicBool,
    /// It gives its leaderships away and takes none.
    handing_over: AtomicBool,
    retiring: retiring::Retiring,
    closing: AtomicBool,
    /// Who answered lately at which of the addresses that this node was told, and when.
    whereabouts: Mutex<Recent<String, (NodeId, Duration)>>,
    /// At which of them nobody answers, and why.
    unreached: Mutex<BTreeMap<String, Vec<String>>>,
    /// Whose streams were refused lately, and when that was said.
    refused: Mutex<BTreeMap<u64, Duration>>,
    /// When learners asked this node for something last.
    asking: Mutex<BTreeMap<NodeId, Duration>>,
    /// What a new cluster begins with, beside its settings.
    first_shares: OnceLock<Shares>,
    /// Whether its log may grow with all shards.
    allows_longer_log: AtomicBool,
    /// What waits for what, for people, by its cause.
    notices: Mutex<BTreeMap<&'static str, String>>,
    /// When the log last said again what a cluster waits for that has not begun.
    forming_said: Mutex<Duration>,
    clocks: time::Clocks,
    hung_disk: hung_disk::HungDisk,
    too_slow: too_slow::TooSlow,
    reach: reach::Reach,
    contacts: contacts::Contacts,
    senders: gone::Senders,
    current: current::Current,
    tasks: Mutex<Vec<Task>>,
    room: Mutex<Option<DataRoom>>,
    lock: Mutex<Option<Box<dyn DiskLock>>>,
}

impl fmt::Debug for Node {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Node")
            .field("name", &self.config.name)
            .finish_non_exhaustive()
    }
}

/// What lies open on the disk when a node starts.
pub(crate) struct Opened {
    /// Nothing was ever put aside in this directory.
    pub(crate) founds: bool,
    pub(crate) identity: Identity,
    pub(crate) directory: PathBuf,
    pub(crate) wal: Wal,
    pub(crate) snapshots: Snapshots,
    pub(crate) room: DataRoom,
    pub(crate) lock: Box<dyn DiskLock>,
}

impl Node {
    /// Builds the node over what lies open, and begins its life.
    ///
    /// # Errors
    /// The end of a group's log, or the cluster's own log, cannot be read.
    pub(crate) fn begin(
        config: ReplicaConfig,
        opened: Opened,
        env: Env,
        disk: Arc<dyn Disk>,
        peers: Arc<dyn Peers>,
        fatal: Fatal,
    ) -> std::io::Result<Arc<Self>> {
        let node = Arc::new(Self::new(config, opened, env, disk, peers, fatal)?);
        // Before anybody can ask.
        node.remember_announcements()?;
        node.spawn("replica-life", Arc::clone(&node).live());
        Ok(node)
    }

    fn new(
        config: ReplicaConfig,
        opened: Opened,
        env: Env,
        disk: Arc<dyn Disk>,
        peers: Arc<dyn Peers>,
        fatal: Fatal,
    ) -> std::io::Result<Self> {
        let identity = opened.identity;
        let me = identity.node;
        let asker = Asker::new(peers, me, Process(env.rng.next_u64().max(1)));
        let ground = Ground {
            me,
            env: env.clone(),
            wal: opened.wal,
            snapshots: opened.snapshots,
            asker: asker.clone(),
            timing: config.timing,
            log_entries: config.keeping.log_entries,
            segment_bytes: config.keeping.segment_bytes,
            fatal,
            brim: Arc::default(),
            intake: Arc::default(),
            bookings: Bookings::default(),
        };
        let ends = Self::log_ends(&ground.wal, &ground.snapshots)?;
        let formation = Self::formation(&config, &identity, &ground, opened.founds);
        Ok(Self {
            submitter: Submitter::new(asker.clone(), env.clone()),
            clocks: time::Clocks::new(),
            hung_disk: hung_disk::HungDisk::default(),
            too_slow: too_slow::TooSlow::default(),
            reach: reach::Reach::default(),
            contacts: contacts::Contacts::default(),
            senders: gone::Senders::default(),
            current: current::Current::default(),
            config,
            disk,
            directory: opened.directory,
            ground,
            asker,
            identity: Mutex::new(identity),
            formation: Mutex::new(formation),
            ends,
            cluster: OnceLock::new(),
            meta: OnceLock::new(),
            shards: OnceLock::new(),
            moved: Notify::new(),
            voting: AtomicBool::new(false),
            disk_age: Mutex::default(),
            newest_voters: Mutex::default(),
            saving: tokio::sync::Mutex::default(),
            full: AtomicBool::new(false),
            relieved: AtomicBool::new(true),
            disk_seen: Mutex::default(),
            refused_snapshots: Mutex::default(),
            calm: AtomicBool::new(false),
            confirming: AtomicBool::new(false),
            handing_over: AtomicBool::new(false),
            retiring: retiring::Retiring::default(),
            closing: AtomicBool::new(false),
            whereabouts: Mutex::default(),
            unreached: Mutex::default(),
            refused: Mutex::default(),
            asking: Mutex::default(),
            first_shares: OnceLock::new(),
            allows_longer_log: AtomicBool::new(false),
            notices: Mutex::default(),
            forming_said: Mutex::default(),
            tasks: Mutex::default(),
            room: Mutex::new(Some(opened.room)),
            lock: Mutex::new(Some(opened.lock)),
            env,
        })
    }

    /// Starts a task that ends with the node.
    fn spawn(
        self: &Arc<Self>,
        name: &'static str,
        task: impl Future<Output = ()> + Send + 'static,
    ) {
        let seeded = Runtime::within(self.env.rng.next_u64(), task);
        let mut tasks = held(&self.tasks);
        if self.closing.load(Ordering::Acquire) {
            return;
        }
        let task = self.env.spawn.spawn(name, Box::pin(seeded));
        tasks.retain(|task| !task.is_finished());
        tasks.push(task);
    }

    /// What a new cluster begins with, beside its settings.
    pub(crate) fn share_at_first(&self, shares: Shares) {
        let _told_once = self.first_shares.set(shares);
    }

    pub(crate) fn allow_longer_log(&self, is_allowed: bool) {
        self.allows_longer_log.store(is_allowed, Ordering::Relaxed);
    }

    pub(crate) fn me(&self) -> NodeId {
        self.ground.me
    }

    /// Whether it belongs to a cluster, which may not be there yet.
    pub(crate) fn is_member(&self) -> bool {
        self.asker.cluster() != 0
    }

    pub(crate) fn env(&self) -> &Env {
        &self.env
    }

    pub(crate) fn cluster(&self) -> Option<Cluster> {
        // Told once the shards are there: who knows the cluster may ask for any of them.
        self.shards.get().and_then(|_| self.cluster.get().copied())
    }

    pub(crate) fn meta(&self) -> Option<&MetaPart> {
        self.meta.get()
    }

    pub(crate) fn shards(&self) -> &[Arc<Shard>] {
        self.shards.get().map_or(&[], Vec::as_slice)
    }

    pub(crate) fn shard(&self, id: ShardId) -> Option<&Arc<Shard>> {
        self.shards().get(usize::from(id.get()))
    }

    /// All groups that run, the cluster's own first.
    pub(crate) fn groups(&self) -> Vec<Arc<Group>> {
        let meta = self.meta().map(|meta| Arc::clone(&meta.group));
        let shards = self.shards().iter().map(|shard| Arc::clone(&shard.group));
        meta.into_iter().chain(shards).collect()
    }

    pub(crate) fn group(&self, id: GroupId) -> Option<Arc<Group>> {
        self.groups().into_iter().find(|group| group.id() == id)
    }

    /// Waits until `read` finds something among what is set once. Cancel-safe.
    pub(crate) async fn when<T>(&self, read: impl Fn(&Self) -> Option<T>) -> T {
        loop {
            let mut moved = std::pin::pin!(self.moved.notified());
            moved.as_mut().enable();
            if let Some(found) = read(self) {
                return found;
            }
            moved.await;
        }
    }

    /// The shard, once the cluster is formed.
    ///
    /// # Errors
    /// [`LogError::NoLeader`] when that takes longer than `deadline`, or there is no such shard.
    pub(crate) async fn formed_shard(
        &self,
        id: ShardId,
        deadline: Duration,
    ) -> Result<Arc<Shard>, LogError> {
        let no_leader = LogError::NoLeader { shard: id };
        if self.closing.load(Ordering::Acquire) {
            return Err(LogError::Draining);
        }
        if self.shards.get().is_none() {
            tokio::select! {
                biased;
                () = self.when(|node| node.shards.get().map(drop)) => {}
                () = self.env.clock.sleep(deadline) => return Err(no_leader),
            }
        }
        self.shard(id).cloned().ok_or(no_leader)
    }

    /// Notes what waits, for people; nothing any more when empty.
    fn notice(&self, cause: &'static str, text: impl Into<String>) {
        let text = text.into();
        let mut notices = held(&self.notices);
        if text.is_empty() {
            notices.remove(cause);
        } else {
            let before = notices.insert(cause, text.clone()).unwrap_or_default();
            if !says_the_same(&before, &text) {
                tracing::info!(cause, "{text}");
            }
        }
    }

    /// The same of what a cluster waits for that has not begun: the log says it again now and then, as it has nothing else.
    fn notice_of_forming(&self, text: String) {
        let now = self.env.clock.monotonic();
        let mut said = held(&self.forming_said);
        if now < *said + limits::FORMING_SAID_EVERY {
            return self.notice("formation", text);
        }
        *said = now;
        tracing::info!(cause = "formation", "{text}");
        self.notice_quietly("formation", text);
    }

    /// The same of what is no news for the log.
    fn notice_quietly(&self, cause: &'static str, text: String) {
        let mut notices = held(&self.notices);
        match text.is_empty() {
            true => notices.remove(cause),
            false => notices.insert(cause, text),
        };
    }

    /// The same of what changes all the time: only that it began is news for the log.
    fn notice_of_change(&self, cause: &'static str, text: String) {
        if text.is_empty() || !held(&self.notices).contains_key(cause) {
            return self.notice(cause, text);
        }
        held(&self.notices).insert(cause, text);
    }

    /// Ends every task and group, and closes the disk.
    pub(crate) async fn close(&self) {
        let tasks = {
            let mut tasks = held(&self.tasks);
            self.closing.store(true, Ordering::Release);
            std::mem::take(&mut *tasks)
        };
        for task in tasks {
            task.stop().await;
        }
        for shard in self.shards() {
            shard.close().await;
        }
        if let Some(meta) = self.meta() {
            meta.group.close().await;
        }
        self.submitter.close();
        let (wal, level) = (self.ground.wal.clone(), self.feature_level());
        let close = move || match level >= level::NOTED_LOG_END {
            true => wal.close_noting_end(),
            false => wal.close(),
        };
        let closed = crate::raft::machine::away(self.env.spawn.as_ref(), close).await;
        if let Err(error) = closed {
            tracing::error!(%error, "the log was not closed cleanly");
        }
        held(&self.room).take();
        held(&self.lock).take();
    }
}

/// Locks what nobody panics while holding.
pub(crate) fn held<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().expect("nobody panics while holding it")
}

/// Whether two texts differ in nothing but numbers, such as how long something takes by now.
fn says_the_same(before: &str, now: &str) -> bool {
    let words = |text: &str| {
        text.split(|c: char| c.is_ascii_digit())
            .filter(|word| !word.is_empty())
            .map(str::to_owned)
            .collect::<Vec<_>>()
    };
    words(before) == words(now)
}

#[cfg(test)]
mod tests {
    use super::says_the_same;

    #[test]
    fn what_only_counts_on_is_no_news() {
        assert!(says_the_same("heard 9 s ago", "heard 45 s ago"));
        assert!(!says_the_same("heard 9 s ago", "gone"));
        assert!(!says_the_same("", "n1 waits"));
    }
}
