//! One Raft group of this node: its life, what it answers to peers, and what this node may ask of it.
//!
//! Invariant: that this node calls itself the leader decides nothing; only a committed entry or a ReadIndex
//! does. A Raft core that ends, however it ends, ends the node.

mod growth;
mod holding;
mod lanes;
mod leadership;
mod reading;
mod refused_candidate;
mod replacing;
mod upkeep;
mod watching;

use std::{
    fmt,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use bytes::Bytes;
use halley_env::{Clock, Env, Task};
use halley_store::{GroupId, Snapshots, Wal};
use openraft::{
    Config, Raft, SnapshotPolicy, StepDownPolicy,
    errors::ClientWriteError,
    raft::{AppendEntriesRequest, ClientWriteResult},
};
use tokio::sync::oneshot;

use crate::{
    Fatal, Timing,
    asker::Asker,
    identity::NodeId,
    limits,
    question::{Ask, Say},
    raft::{
        Answer, Payload, Runtime, Told, Types,
        answered::Answered,
        lagging::Lagging,
        log::GroupLog,
        machine::{GroupState, Machine, SnapshotRoom, described},
        message::AppendedForm,
        network::Links,
        unwritten::Unwritten,
        voting::Voting,
    },
    room::{Bookings, Intake},
};

use leadership::{Heard, Leadership};
pub(crate) use upkeep::{OldFiles, Standing};

type OwnRaft = Raft<Types, GroupState>;

/// What all groups of a node share.
#[derive(Clone)]
pub(crate) struct Ground {
    pub(crate) me: NodeId,
    pub(crate) env: Env,
    pub(crate) wal: Wal,
    pub(crate) snapshots: Snapshots,
    pub(crate) asker: Asker,
    pub(crate) timing: Timing,
    /// Most entries kept behind a snapshot.
    pub(crate) log_entries: u64,
    /// Bytes of a file of the log.
    pub(crate) segment_bytes: u64,
    pub(crate) fatal: Fatal,
    /// The disk takes nothing more from leaders: the log would fail, and with it the node.
    pub(crate) brim: Arc<AtomicBool>,
    pub(crate) intake: Arc<Intake>,
    pub(crate) bookings: Bookings,
}

/// Why a proposal has no answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Unanswered {
    /// Nothing was stored; this one leads, if anybody.
    Elsewhere(Option<NodeId>),
    /// It may have been stored.
    Unknown,
}

/// A group. Owned by its node; [`Group::close`] ends it.
pub(crate) struct Group {
    id: GroupId,
    name: String,
    raft: OwnRaft,
    ground: Ground,
    leadership: Arc<Leadership>,
    /// This node may stand for election.
    stands: AtomicBool,
    refused_candidate: refused_candidate::RefusedCandidate,
    voting: Arc<Voting>,
    closing: Arc<AtomicBool>,
    growth: Mutex<growth::Growth>,
    lagging: Arc<Lagging>,
    answered: Arc<Answered>,
    unwritten: Arc<Unwritten>,
    /// Bytes of the last append with entries, if the disk had no room for them.
    refused_bytes: AtomicU64,
    watcher: Mutex<Option<Task>>,
    pub(crate) machine: Arc<dyn Machine>,
    pub(crate) snapshot_room: Arc<SnapshotRoom>,
}

impl fmt::Debug for Group {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Group")
            .field("name", &self.name)
            .finish_non_exhaustive()
    }
}

fn config(name: &str, timing: Timing) -> Config {
    let ms = |duration: Duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
    Config {
        cluster_name: name.to_owned(),
        heartbeat_interval: ms(timing.heartbeat),
        // Heartbeats are asked for: see `watching`.
        enable_tick: false,
        election_timeout_min: ms(timing.election_min),
        election_timeout_max: ms(timing.election_max),
        enable_pre_vote: Some(true),
        // Until this node may vote.
        enable_elect: false,
        // A leader that was started again is a follower first: it may be an old disk.
        enable_leader_restore: Some(false),
        snapshot_policy: SnapshotPolicy::Never,
        // An old disk that was not noticed lacks what it once acknowledged: it is sent that again, and does not end the leader.
        allow_log_reversion: Some(true),
        // Purging is asked for, never done beside.
        max_in_snapshot_log_to_keep: u64::MAX,
        max_payload_entries: limits::APPEND_ENTRIES_MAX,
        install_snapshot_timeout: ms(limits::SNAPSHOT_WITHIN),
        removed_leader_step_down: StepDownPolicy::After(150),
        ..Config::default()
    }
}

impl Group {
    /// Starts the group: restores its newest snapshot, applies what it knows to be committed, and takes part. It
    /// does not stand for election before [`Group::may_elect`]. `more` says whether an entry is about to be proposed.
    ///
    /// # Errors
    /// What Raft says: the group's disk cannot be read.
    pub(crate) async fn start(
        id: GroupId,
        name: String,
        machine: Arc<dyn Machine>,
        more: Arc<AtomicBool>,
        ground: Ground,
    ) -> Result<Arc<Self>, String> {
        let env = &ground.env;
        let log = GroupLog::new(ground.wal.clone(), id).reading_away(Arc::clone(&env.spawn));
        let (unwritten, voting) = (log.unwritten(), log.voting());
        let lagging = Lagging::new(ground.wal.clone(), id);
        let links = Links::new(
            ground.asker.clone(),
            id,
            more,
            Arc::clone(&lagging),
            log.clone(),
            env,
            ground.timing,
        );
        let answered = Arc::clone(&links.answered);
        let snapshots = ground.snapshots.clone();
        if let Some(newest) = snapshots.newest(id) {
            let told = |error: std::io::Error| format!("{name}: {error}");
            if let Some(last) = described(newest).map_err(told)?.meta.last_log_id {
                log.yield_to(last).map_err(told)?;
            }
        }
        let snapshot_room = SnapshotRoom::new(&ground.bookings, ground.segment_bytes);
        let (room, spawn) = (Arc::clone(&snapshot_room), Arc::clone(&env.spawn));
        let state = GroupState::new(id, Arc::clone(&machine), snapshots, room, spawn);
        let closing = Arc::clone(&state.closing);
        let config = config(&name, ground.timing).validate();
        let config = Arc::new(config.map_err(|error| error.to_string())?);
        let starting = Raft::new(ground.me.get(), config, links, log, state);
        let raft: OwnRaft = Box::pin(Runtime::within(env.rng.next_u64(), starting))
            .await
            .map_err(|error| format!("{name}: {error}"))?;
        let leadership = Arc::new(Leadership::new(ground.me));
        let watching = watching::watch(
            raft.clone(),
            name.clone(),
            Arc::clone(&leadership),
            Arc::clone(&closing),
            ground.clone(),
        );
        let watcher = env.spawn.spawn("raft-watcher", Box::pin(watching));
        Ok(Arc::new(Self {
            id,
            name,
            raft,
            ground,
            leadership,
            stands: AtomicBool::new(false),
            refused_candidate: refused_candidate::RefusedCandidate::default(),
            voting,
            closing,
            growth: Mutex::default(),
            lagging,
            answered,
            unwritten,
            refused_bytes: AtomicU64::new(0),
            watcher: Mutex::new(Some(watcher)),
            machine,
            snapshot_room,
        }))
    }

    /// The node's clock.
    pub(crate) fn clock(&self) -> &Arc<dyn Clock> {
        &self.ground.env.clock
    }

    pub(crate) fn id(&self) -> GroupId {
        self.id
    }

    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    /// Lets it stand for election, and its votes count.
    pub(crate) fn may_elect(&self) {
        self.stands.store(true, Ordering::Release);
        self.raft.runtime_config().elect(true);
    }

    /// Keeps it from standing for election.
    pub(crate) fn may_not_elect(&self) {
        self.stands.store(false, Ordering::Release);
        self.raft.runtime_config().elect(false);
    }

    /// Runs a call of Raft's, which is large, with this runtime's randomness.
    async fn within<T: Send>(&self, call: impl Future<Output = T> + Send) -> T {
        Box::pin(Runtime::within(self.ground.env.rng.next_u64(), call)).await
    }

    /// Who leads, as this node last heard.
    pub(crate) fn leader(&self) -> Option<NodeId> {
        self.leadership.heard().leader
    }

    /// The same, or a later leader whose append has come and whose vote this node has yet to sync.
    pub(crate) fn likely_leader(&self) -> Option<NodeId> {
        self.leadership.heard().likely_leader()
    }

    /// Whether this node has heard `node` lead in a term after this one; nothing while it has heard nobody.
    pub(crate) fn has_led_after(&self, node: NodeId, term: u64) -> Option<bool> {
        self.leadership.heard().has_led_after(node, term)
    }

    /// Who votes, as this node last heard: whom to ask, never who decides. In no order.
    pub(crate) fn known_voters(&self) -> Arc<[NodeId]> {
        Arc::clone(&self.leadership.heard().voters)
    }

    /// For how long no leader has said anything to this node, if it does not lead itself.
    pub(crate) fn silence_of_leaders(&self) -> Duration {
        let appended_at = self.leadership.heard().appended_at;
        self.clock().monotonic().saturating_sub(appended_at)
    }

    /// Whether this node has led or heard a leader lately, or takes part in replacing one, and so expects to hear of the next one at once.
    pub(crate) fn hears_of_leaders(&self) -> bool {
        self.had_leader_within(limits::LEADER_SILENT_MAX) || self.voting.awaits_winner()
    }

    /// Whether this node has led or heard a leader as `lately` as that.
    pub(crate) fn had_leader_within(&self, lately: Duration) -> bool {
        let led_until = self.leadership.heard().led_until;
        self.silence_of_leaders() < lately
            || self.is_led_by(self.ground.me)
            || led_until.is_some_and(|until| self.clock().monotonic() < until + lately)
    }

    /// Whether this node believes to lead; good for deciding whom to ask, never for answering.
    pub(crate) fn leads(&self) -> bool {
        self.leader() == Some(self.ground.me)
    }

    /// Completes when another leader than `known` is heard of, nobody included. Cancel-safe.
    pub(crate) async fn leader_changed(&self, known: Option<NodeId>) -> Option<NodeId> {
        self.leadership.changed(known, |heard| heard.leader).await
    }

    /// The same of the likely leader.
    pub(crate) async fn likely_leader_changed(&self, known: Option<NodeId>) -> Option<NodeId> {
        self.leadership.changed(known, Heard::likely_leader).await
    }

    /// Proposes an entry; in order of the calls' first polls. `answer` is called where the entry is applied, so it must not
    /// block; it is dropped where the entry has no answer, and may have been stored then.
    pub(crate) async fn propose(
        &self,
        payload: Bytes,
        answer: impl FnOnce(Result<Answer, Unanswered>) + Send + 'static,
    ) {
        let told = Told::new(move |written: ClientWriteResult<Types>| {
            answer(match written {
                Ok(written) => Ok(written.data),
                Err(ClientWriteError::ForwardToLeader(forward)) => Err(Unanswered::Elsewhere(
                    forward.leader_id.and_then(NodeId::new),
                )),
                Err(_) => Err(Unanswered::Unknown),
            });
        });
        let proposing = self.raft.client_write_ff(Payload(payload), Some(told));
        // A core that has ended drops who is to be told.
        let _ended = self.within(proposing).await;
    }

    /// Proposes an entry and waits for its answer.
    pub(crate) async fn have_applied(&self, payload: Bytes) -> Result<Answer, Unanswered> {
        let (told, answer) = oneshot::channel();
        let tell = |answer| {
            let _gone = told.send(answer);
        };
        self.propose(payload, tell).await;
        answer.await.unwrap_or(Err(Unanswered::Unknown))
    }

    /// Answers a peer's question; whether votes may be given is the caller's to know.
    pub(crate) async fn answer(&self, ask: Ask) -> Say {
        match ask {
            Ask::Vote(form) => self.answer_vote(form).await,
            Ask::PreVote(form) => self.answer_pre_vote(form).await,
            Ask::Heartbeat(form) => {
                let request: AppendEntriesRequest<Types> = form.into();
                let now = self.clock().monotonic();
                self.leadership.note_append(request.vote, now);
                match self.within(self.raft.append_entries(request)).await {
                    Ok(appended) => {
                        let form = AppendedForm::from(appended);
                        let process = self.ground.asker.process();
                        Say::Appended(form.by(process, self.machine.is_read()))
                    }
                    Err(error) => Say::Refused(error.to_string()),
                }
            }
            Ask::Transfer(form) => self.answer_transfer(form.into()).await,
            Ask::HandOver(to) => {
                let Some(to) = NodeId::new(to) else {
                    return Say::Refused("no node".into());
                };
                let handed = self.offer(to).await;
                handed.map_or_else(Say::Refused, |()| Say::Done(()))
            }
            _ => Say::Refused("no question for a group".into()),
        }
    }

    /// Begins a hand-over to `to`.
    ///
    /// # Errors
    /// As [`Group::transfer`]; or this node does not lead, or hands over already, perhaps to another.
    pub(crate) async fn offer(&self, to: NodeId) -> Result<(), String> {
        if !self.leads() || self.hands_over() {
            return Err("this node does not lead, or hands over already".into());
        }
        self.transfer(to).await
    }

    /// Asks Raft to hand the leadership to `to`, or again to the successor that it waits for; nothing happens where
    /// this node does not lead.
    ///
    /// # Errors
    /// What Raft says; or `to` lacks much or takes no entries: until it had all, nobody would take a proposal.
    pub(crate) async fn transfer(&self, to: NodeId) -> Result<(), String> {
        let lacks = self.lacks(to).unwrap_or_default();
        if lacks > limits::HANDED_OVER_LACKS_MAX {
            return Err(format!("{to} has yet to get {lacks} entries"));
        }
        if self.deaf().contains(&to) {
            return Err(format!("{to} takes no entries"));
        }
        let now = self.clock().monotonic();
        let to = self.leadership.choose_successor(to, now);
        let raft = self.raft.clone();
        self.within(async move { raft.trigger().transfer_leader(to.get()).await })
            .await
            .map_err(|error| error.to_string())
    }

    /// To whom this leader hands over.
    pub(crate) fn successor(&self) -> Option<NodeId> {
        self.leadership.heard().successor
    }

    /// `node` is not waited for as the successor any more.
    pub(crate) fn forget_successor(&self, node: NodeId) {
        self.leadership.heard().successor.take_if(|it| *it == node);
    }

    /// Ends the group.
    pub(crate) async fn close(&self) {
        self.closing.store(true, Ordering::Release);
        let _ended = self.within(self.raft.shutdown()).await;
        let watcher = self
            .watcher
            .lock()
            .expect("nobody panics holding it")
            .take();
        if let Some(watcher) = watcher {
            watcher.stop().await;
        }
    }
}
