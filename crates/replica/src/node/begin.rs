//! A node's first steps: the disk, the cluster, the groups, the right to vote, the readers.
//!
//! Invariant: a disk that is damaged is never used and never deleted; the incarnation is on the disk before
//! anything is said to others; readers come in last.

use std::{
    io,
    path::{Path, PathBuf},
    sync::{Arc, atomic::Ordering},
};

use halley_env::{Disk, Env, Space, is_full};
use halley_log::Cluster;
use halley_shard::{ClusterId, Revision};
use halley_store::{Catalogue, GroupId, Noting, OpenError, Snapshots, Telling, Wal, WalConfig};

use super::{Node, Opened, catalogue, held};
use crate::{
    Fatal, ReplicaConfig, StartError,
    formation::{Action, Formation, FormationRecord, Hello, Own},
    group::{Ground, Group},
    identity::{Identity, IdentityError, NodeId},
    limits,
    meta::{Meta, MetaCommand},
    meta_machine::{MetaMachine, MetaPart},
    raft::{log::GroupLog, machine::away},
    room::DataRoom,
    shard::{Shard, group_of},
};

/// The cluster's own group.
pub(crate) const META: GroupId = GroupId(0);

/// Opens what lies in the node's directory; damaged, it is put aside and the node begins as a new one.
///
/// # Errors
/// [`StartError`]
pub(crate) async fn open(
    config: &ReplicaConfig,
    env: &Env,
    disk: &Arc<dyn Disk>,
    fatal: &Fatal,
) -> Result<Opened, StartError> {
    let (config, env2, disk, fatal) = (
        config.clone(),
        env.clone(),
        Arc::clone(disk),
        Arc::clone(fatal),
    );
    away(env.spawn.as_ref(), move || {
        opened(&config, &env2, &disk, &fatal)
    })
    .await
}

fn opened(
    config: &ReplicaConfig,
    env: &Env,
    disk: &Arc<dyn Disk>,
    fatal: &Fatal,
) -> Result<Opened, StartError> {
    let (mut room, lock) = DataRoom::open(Arc::clone(disk), &config.data, config.disk)?;
    let mut founds = !room.was_set_aside()?;
    for _ in 0..2 {
        let mut tried = try_open(config, env, disk, fatal, &room.node());
        if let Err(StartError::Io(error)) = &tried
            && is_full(error)
            && room.give_way()?
        {
            // It starts as a node whose disk is full, and goes on once there is room.
            tracing::warn!(%error, "the disk is full: what was set aside for that is let go of");
            tried = try_open(config, env, disk, fatal, &room.node());
        }
        match tried? {
            Ok((identity, wal, snapshots)) => {
                return Ok(Opened {
                    founds,
                    identity,
                    directory: room.node(),
                    wal,
                    snapshots,
                    room,
                    lock,
                });
            }
            Err(damage) => {
                let aside = room.set_aside()?;
                founds = false;
                metrics::counter!("halley_replica_disks_set_aside_total").increment(1);
                tracing::error!(
                    %damage,
                    aside = %aside.display(),
                    "this node's disk is damaged; it was put aside, and the node begins as a new one"
                );
            }
        }
    }
    Err(StartError::Identity(
        "a new directory is damaged, too".into(),
    ))
}

type Found = (Identity, Wal, Snapshots);

/// What lies in `directory`; the inner error is damage.
fn try_open(
    config: &ReplicaConfig,
    env: &Env,
    disk: &Arc<dyn Disk>,
    fatal: &Fatal,
    directory: &Path,
) -> Result<Result<Found, String>, StartError> {
    let identity = match Identity::load(disk.as_ref(), directory) {
        Ok(Some(identity)) => identity,
        Ok(None) => {
            let log = disk.list(directory)?.contains(&PathBuf::from("log"));
            if log {
                return Ok(Err("there is a log, and no identity".into()));
            }
            Identity::new(new_id(config, env), config.name.clone())
        }
        Err(IdentityError::Io(error)) => return Err(error.into()),
        Err(error @ IdentityError::Version { .. }) => {
            return Err(StartError::Identity(error.to_string()));
        }
        Err(error @ IdentityError::Damaged { .. }) => return Ok(Err(error.to_string())),
    };
    if identity.retired {
        return Ok(Err("this disk's node was replaced".into()));
    }
    let log = directory.join("log");
    let began = identity.cluster.is_some() || identity.formation.is_some();
    if began && !Wal::is_there(disk.as_ref(), &log)? {
        return Ok(Err("there is an identity, and no log".into()));
    }
    if identity.cluster.is_some() && identity.name != config.name {
        return Err(StartError::Identity(format!(
            "{} belongs to the node {}, and this one is called {}",
            directory.display(),
            identity.name,
            config.name
        )));
    }
    // Before anything is written: an unfinished snapshot may have filled the disk.
    remove_unfinished(disk.as_ref(), &directory.join("snapshots"))?;
    // Before the log: a log without an identity is a damaged disk, wherever a first start was cut short.
    let identity = identity.started();
    let identity = Identity {
        name: config.name.clone(),
        ..identity
    };
    identity.save(disk.as_ref(), directory)?;
    let open_both = || {
        let wal = open_log(config, env, disk, fatal, log)?;
        let snapshots = open_snapshots(disk, directory.join("snapshots"), &wal);
        Ok((wal, snapshots.map_err(OpenError::Io)?))
    };
    let opened = if config.catalogue {
        let has_room = |space: Space| space.available >= config.keeping.segment_bytes;
        let has_room = disk.space(directory).is_ok_and(has_room);
        let opened = catalogue::open_beside_log(&directory.join("catalogue"), has_room, open_both);
        opened.map(|((wal, snapshots), catalogue)| (wal, snapshots.noting(noting(catalogue, env))))
    } else {
        open_both()
    };
    let (wal, snapshots) = match opened {
        Ok(both) => both,
        Err(error @ OpenError::Corrupt { .. }) => return Ok(Err(error.to_string())),
        Err(OpenError::Io(error)) => return Err(error.into()),
    };
    if let Some(group) = hole(&wal, &snapshots) {
        return Ok(Err(format!(
            "the log of group {group} begins after its newest whole snapshot"
        )));
    }
    Ok(Ok((identity, wal, snapshots)))
}

/// Removes snapshots that were being written when the node ended.
fn remove_unfinished(disk: &dyn Disk, snapshots: &Path) -> io::Result<()> {
    let names = match disk.list(snapshots) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        names => names?,
    };
    let unfinished = |name: &&PathBuf| name.extension().is_some_and(|end| end == "tmp");
    for name in names.iter().filter(unfinished) {
        disk.remove(&snapshots.join(name))?;
    }
    disk.sync_dir(snapshots)
}

fn open_log(
    config: &ReplicaConfig,
    env: &Env,
    disk: &Arc<dyn Disk>,
    fatal: &Fatal,
    directory: PathBuf,
) -> Result<Wal, OpenError> {
    let failed = Arc::clone(fatal);
    let telling = Telling {
        reading: Arc::clone(&config.reading),
        clock: Some(Arc::clone(&env.clock)),
    };
    Wal::open_telling(
        Arc::clone(disk),
        env.spawn.as_ref(),
        WalConfig {
            directory,
            segment_bytes: config.keeping.segment_bytes,
            cache_bytes: limits::CACHE_BYTES,
        },
        Box::new(move |error| failed(format!("the log failed: {error}"))),
        &telling,
    )
}

/// The id of an empty disk.
fn new_id(config: &ReplicaConfig, env: &Env) -> NodeId {
    if cfg!(halley_bug = "node_id_reused") {
        // Planted: see docs/internals/planted-bugs.md.
        let letters = config.name.bytes();
        let number = letters.fold(1, |id, letter| id << 8 | u64::from(letter));
        return NodeId::new(number).expect("it begins with a one");
    }
    NodeId::draw(env.rng.as_ref())
}

fn noting(catalogue: Catalogue, env: &Env) -> Noting {
    Noting {
        catalogue: Arc::new(catalogue),
        clock: Arc::clone(&env.clock),
    }
}

fn open_snapshots(disk: &Arc<dyn Disk>, directory: PathBuf, wal: &Wal) -> io::Result<Snapshots> {
    Snapshots::open_beside_log(Arc::clone(disk), directory, |group, entries| {
        let state = wal.state(group);
        state.first <= *entries.start() && *entries.end() < state.next
    })
}

/// A group whose log was purged beyond what its snapshots hold.
fn hole(wal: &Wal, snapshots: &Snapshots) -> Option<u16> {
    let groups = 0..=halley_shard::limits::SHARDS_MAX;
    groups.into_iter().find(|group| {
        let state = wal.state(GroupId(*group));
        let newest = snapshots.newest(GroupId(*group)).map(|file| file.index);
        state.purged.is_some() && newest.is_none_or(|newest| newest + 1 < state.first)
    })
}

impl Node {
    /// How this node finds or founds its cluster.
    pub(super) fn formation(
        config: &ReplicaConfig,
        identity: &Identity,
        ground: &Ground,
        founds: bool,
    ) -> Formation {
        let env = &ground.env;
        let own = Own {
            name: config.name.clone(),
            node: identity.node,
            cluster: identity.cluster,
            record: identity.formation.clone(),
            has_data: ground.wal.state(META).next > 0,
            barred: !founds,
            draw: ClusterId::new(env.rng.next_u64().max(1)),
        };
        let now = env.clock.monotonic();
        Formation::new(own, &config.bootstrap, &config.peers, now)
    }

    /// From an open disk to readers.
    pub(super) async fn live(self: Arc<Self>) {
        self.spawn("peer-finder", Arc::clone(&self).find());
        let cluster = held(&self.identity).cluster;
        if let Some(cluster) = cluster {
            self.open_meta(cluster).await;
        }
        while self.meta().is_none() {
            self.form_step().await;
            self.env.clock.sleep(limits::FORM_EVERY).await;
        }
        let meta = self.meta().expect("it was just opened");
        self.spawn("admission", Arc::clone(&self).be_admitted());
        self.spawn("founding", Arc::clone(&self).found());
        self.spawn("announcement", Arc::clone(&self).announce_again());
        self.spawn("reach", Arc::clone(&self).watch_reach());
        self.spawn("contacts", Arc::clone(&self).watch_contacts());
        self.spawn("hung-disk", Arc::clone(&self).watch_writes());
        self.spawn("keeping-up", Arc::clone(&self).watch_keeping_up());
        self.spawn("gone-leaders", Arc::clone(&self).replace_the_gone());
        self.spawn("clock", Arc::clone(&self).watch_clock());
        self.spawn("first-level", Arc::clone(&self).finalize_new());
        let formed = meta.machine.when(Meta::cluster).await;
        // A restarted node answers as soon as it hears a leader, not when it has found it by greetings.
        self.note_addresses();
        let cluster = Cluster {
            id: formed.0,
            shards: formed.1,
        };
        self.settle(cluster.id).await;
        self.notice("formation", "");
        let mut shards = Vec::new();
        for id in cluster.shards.ids() {
            let all = cluster.shards.get();
            self.notice_quietly("opening", format!("shard {id} of {all} is being restored"));
            if let Err(error) = self.write_first_entry(group_of(id), cluster.id).await {
                return (self.ground.fatal)(error);
            }
            let keeping = self.config.keeping.feed_entries;
            let time = self.time_of(id);
            match Shard::start(id, keeping, self.ground.clone(), time).await {
                Ok(shard) => shards.push(shard),
                Err(error) => return (self.ground.fatal)(error),
            }
        }
        for shard in &shards {
            self.spawn("shard-gate", Arc::clone(&self).open_gate(Arc::clone(shard)));
        }
        let _set_once = self.cluster.set(cluster);
        let _set_once = self.shards.set(shards);
        self.notice_quietly("opening", String::new());
        self.moved.notify_waiters();
        if self.voting.load(Ordering::Acquire) {
            self.give_vote();
            self.stand_in_new_groups().await;
        }
        self.keep().await;
    }

    /// One look at the formation, and what it asks for.
    pub(super) async fn form_step(self: &Arc<Self>) {
        let now = self.env.clock.monotonic();
        let (actions, greeting) = {
            let mut formation = held(&self.formation);
            (formation.poll(now), formation.greeting())
        };
        for action in actions {
            match action {
                Action::Greet => self.greet_all(&greeting),
                Action::Store(record) => self.store(record).await,
                Action::Offer { to, record } => {
                    let hello = Hello {
                        offer: Some(record),
                        ..self.hello(&greeting)
                    };
                    self.spawn("formation-offer", Arc::clone(self).greet(to, hello));
                }
                Action::Begin(record) => self.begin_meta(&record).await,
                Action::Join(cluster) => {
                    self.settle(cluster).await;
                    self.open_meta(cluster).await;
                }
                Action::Say(text) => self.notice_of_forming(text),
                Action::Stop(why) => {
                    self.notice("formation", why.clone());
                    (self.ground.fatal)(why);
                }
            }
        }
    }

    async fn begin_meta(&self, record: &FormationRecord) {
        match self.write_first_entry(META, record.cluster).await {
            Ok(()) => self.open_meta(record.cluster).await,
            Err(error) => (self.ground.fatal)(error),
        }
    }

    /// Where this node is a founder of `cluster`, and its log of `group` is empty. The group must not run yet.
    async fn write_first_entry(&self, group: GroupId, cluster: ClusterId) -> Result<(), String> {
        let record = held(&self.identity).formation.clone();
        let Some(record) = record.filter(|record| record.cluster == cluster) else {
            return Ok(());
        };
        let founders = record.members.iter().map(|(_, id)| *id).collect();
        let log = GroupLog::new(self.ground.wal.clone(), group);
        let written = log.begin_with(&founders).await;
        written.map_err(|error| format!("group {} cannot be begun: {error}", group.0))
    }

    /// Stands for election in the groups that never had one, without waiting for a leader to be missed.
    pub(super) async fn stand_in_new_groups(&self) {
        for group in self.groups() {
            group.stand_if_new().await;
        }
    }

    pub(super) async fn save(&self, identity: Identity) {
        *held(&self.identity) = identity;
        self.write_identity().await;
    }

    pub(super) async fn write_identity(&self) {
        let _saving = self.saving.lock().await;
        let mut identity = held(&self.identity).clone();
        // Planted: see docs/internals/planted-bugs.md.
        if self.is_old() && !cfg!(halley_bug = "refused_start_counts") {
            identity = identity.without_this_start();
        }
        let (disk, directory) = (Arc::clone(&self.disk), self.directory.clone());
        let saving = move || identity.save(disk.as_ref(), &directory);
        if let Err(error) = away(self.env.spawn.as_ref(), saving).await {
            (self.ground.fatal)(format!("the identity cannot be written: {error}"));
            std::future::pending::<()>().await;
        }
    }

    async fn store(&self, record: FormationRecord) {
        let holding = held(&self.identity).holding(&record);
        match holding {
            Ok(identity) => {
                self.save(identity).await;
                let now = self.env.clock.monotonic();
                held(&self.formation).stored(now);
            }
            Err(other) => (self.ground.fatal)(format!("this disk holds {other} already")),
        }
    }

    /// The cluster is this node's for good.
    async fn settle(&self, cluster: ClusterId) {
        let identity = held(&self.identity).clone();
        if identity.cluster != Some(cluster) {
            self.save(Identity {
                cluster: Some(cluster),
                ..identity
            })
            .await;
        }
        held(&self.formation).settled(cluster);
    }

    async fn open_meta(&self, cluster: ClusterId) {
        self.asker.set_cluster(cluster.get());
        if self.meta().is_some() {
            return;
        }
        let machine = Arc::new(MetaMachine::default());
        let shared = Arc::clone(&machine) as _;
        let started = Group::start(
            META,
            "meta".into(),
            shared,
            Arc::default(),
            self.ground.clone(),
        )
        .await;
        match started {
            Ok(group) => {
                let _set_once = self.meta.set(MetaPart { group, machine });
                self.moved.notify_waiters();
            }
            Err(error) => {
                (self.ground.fatal)(error);
                std::future::pending::<()>().await;
            }
        }
    }

    /// As leader of a group that has no state yet: gives it the founding one.
    async fn found(self: Arc<Self>) {
        let record = held(&self.identity).formation.clone();
        let Some(record) = record else { return };
        let meta = self.meta().expect("founding follows opening");
        while meta.machine.with(|state| state.cluster().is_none()) {
            // Other founders may not have heard yet that this one holds the record.
            self.form_step().await;
            if meta.group.leads() {
                let command = MetaCommand::Form {
                    record: record.clone(),
                    settings: self.config.bootstrap.settings.clone(),
                };
                let _refused_or_done = self.propose_meta_here(command.encode()).await;
            }
            self.env.clock.sleep(limits::FORM_EVERY).await;
        }
    }

    /// Opens the shard to readers once this node has applied what its leader had committed (ReadIndex).
    async fn open_gate(self: Arc<Self>, shard: Arc<Shard>) {
        let clock = Arc::clone(&self.env.clock);
        // Planted: see docs/internals/planted-bugs.md.
        if cfg!(halley_bug = "gate_without_read_index") {
            return shard.gate().open();
        }
        while !self.is_old() {
            let wanted: Result<Revision, _> = self.barrier(shard.id, limits::GATE_TRY).await;
            if let Ok(wanted) = wanted {
                let reached = shard.source.reach(wanted, clock.as_ref(), limits::GATE_TRY);
                if reached.await.is_ok() {
                    shard.gate().open();
                    return;
                }
            }
            clock.sleep(limits::ASK_AGAIN).await;
        }
    }
}
