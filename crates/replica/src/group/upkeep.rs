//! What a group needs done from time to time: snapshots, purging, membership; and what is told of it.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use openraft::{ChangeMembers, EmptyNode, Instant as _, async_runtime::WatchReceiver as _};

use super::Group;
use crate::{
    identity::NodeId,
    limits,
    question::{NodeProgress, ProgressForm},
    raft::{LogId, Types},
    voters::Voters,
};

/// Who is in a group, as this node's log has it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Standing {
    /// Those that vote, of both halves of a change under way.
    pub(crate) voters: BTreeSet<NodeId>,
    /// Those that only learn.
    pub(crate) learners: BTreeSet<NodeId>,
    /// The newest membership is not committed yet.
    pub(crate) uncommitted: bool,
    /// Two sets vote together: the first of a change's two steps. Raft takes the second only when it is asked to.
    pub(crate) joint: bool,
}

impl Standing {
    /// Whether a change is under way.
    pub(crate) const fn changing(&self) -> bool {
        self.uncommitted || self.joint
    }

    /// Voters and learners.
    pub(crate) fn members(&self) -> BTreeSet<NodeId> {
        &self.voters | &self.learners
    }
}

/// What is told of a group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Told {
    pub(crate) term: u64,
    pub(crate) newest: u64,
    pub(crate) committed: u64,
    /// What a leader has said to be committed; this node may lack it.
    pub(crate) committed_anywhere: u64,
    pub(crate) applied: u64,
}

/// How the old files of the log that a group keeps can go.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OldFiles {
    /// Behind a purge that was asked for, or a snapshot that is under way.
    Going,
    /// Only behind one more snapshot.
    NeedSnapshot,
    /// The same, but nothing came since the newest one.
    NothingNew,
}

impl Group {
    /// Who is in the group.
    pub(crate) fn standing(&self) -> Standing {
        let metrics = self.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        let effective = &metrics.membership_config;
        let membership = effective.membership();
        Standing {
            voters: membership.voter_ids().filter_map(NodeId::new).collect(),
            learners: membership
                .non_write_voter_ids()
                .filter_map(NodeId::new)
                .collect(),
            uncommitted: effective != &metrics.committed_membership_config,
            joint: membership.get_joint_config().len() > 1,
        }
    }

    /// Who votes, as Raft has told everybody.
    pub(crate) fn told_voters(&self) -> Voters {
        let metrics = self.raft.server_metrics();
        Voters::from(metrics.borrow_watched().membership_config.as_ref())
    }

    /// Who votes, asked of Raft itself: what it tells everybody begins empty and follows a little later.
    pub(crate) async fn voters(&self) -> Voters {
        let read = |state: &openraft::RaftState<Types>| {
            Voters::from(state.membership_state.effective().as_ref())
        };
        let asked = self.within(self.raft.with_raft_state(read)).await;
        asked.unwrap_or_default()
    }

    /// Where the group stands.
    pub(crate) fn told(&self) -> Told {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let index = |id: &Option<LogId>| id.map_or(0, |id| id.index);
        Told {
            term: metrics.current_term,
            newest: metrics.last_log_index.unwrap_or(0),
            committed: index(&metrics.local_committed),
            committed_anywhere: index(&metrics.cluster_committed),
            applied: index(&metrics.last_applied),
        }
    }

    /// How far each node is, as the leader knows; `None` where this node does not lead.
    pub(crate) fn progress(&self) -> Option<ProgressForm> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let replication = metrics.replication.as_ref()?;
        let newest = metrics.last_log_index.unwrap_or(0);
        let led = self.leadership.led_for(self.clock().monotonic());
        let heard = metrics.heartbeat.as_ref();
        let silence = |node: &u64| {
            let heard = heard.and_then(|heard| heard.get(node).cloned().flatten());
            let silent = heard.map_or(led, |heard| heard.elapsed().min(led));
            u64::try_from(silent.as_millis()).unwrap_or(u64::MAX)
        };
        let nodes = replication.iter().map(|(node, matched)| NodeProgress {
            node: *node,
            index: matched.map_or(0, |matched| matched.index),
            silent_ms: silence(node),
        });
        Some(ProgressForm {
            newest,
            nodes: nodes.collect(),
            changing: self.standing().changing(),
        })
    }

    /// How long a leader and a follower may not hear each other without anything being amiss.
    pub(crate) fn patience(&self) -> Duration {
        let heartbeats = self.ground.timing.heartbeat * 3;
        limits::HEARD_WITHIN.max(heartbeats)
    }

    /// The nodes that have not taken this leader's word for a while, though they may answer others: their disks may be full.
    pub(crate) fn deaf(&self) -> Vec<NodeId> {
        let longest = self.patience().as_millis();
        let progress = self.progress().into_iter();
        let nodes = progress.flat_map(|progress| progress.nodes);
        nodes
            .filter(|known| known.node != self.ground.me.get())
            .filter(|known| u128::from(known.silent_ms) > longest)
            .filter_map(|known| NodeId::new(known.node))
            .collect()
    }

    /// For how long `node` has not taken this leader's word; `None` where this node does not lead, or does not know it.
    pub(crate) fn silence(&self, node: NodeId) -> Option<Duration> {
        let progress = self.progress()?;
        let mut nodes = progress.nodes.iter();
        let known = nodes.find(|known| known.node == node.get())?;
        Some(Duration::from_millis(known.silent_ms))
    }

    /// How many entries `node` has yet to get; `None` where this node does not lead, or does not know it.
    pub(crate) fn lacks(&self, node: NodeId) -> Option<u64> {
        let progress = self.progress()?;
        let mut nodes = progress.nodes.iter();
        let known = nodes.find(|known| known.node == node.get())?;
        Some(progress.newest.saturating_sub(known.index))
    }

    /// Takes `node` in as a learner. Answers at once; it catches up later.
    pub(crate) async fn add_learner(&self, node: NodeId) -> Result<(), String> {
        let raft = self.raft.clone();
        self.within(async move { raft.add_learner(node.get(), EmptyNode {}, false).await })
            .await
            .map(drop)
            .map_err(|error| error.to_string())
    }

    /// Makes exactly `voters` vote; those that no longer do leave.
    pub(crate) async fn change_voters(&self, voters: &BTreeSet<NodeId>) -> Result<(), String> {
        let voters = voters.iter().map(|node| node.get()).collect();
        let change = ChangeMembers::<u64, EmptyNode>::ReplaceAllVoters(voters);
        let raft = self.raft.clone();
        self.within(async move { raft.change_membership(change, false).await })
            .await
            .map(drop)
            .map_err(|error| error.to_string())
    }

    /// Drops learners that are no longer wanted.
    pub(crate) async fn remove_learners(&self, nodes: BTreeSet<NodeId>) -> Result<(), String> {
        let nodes = nodes.into_iter().map(|node| node.get()).collect();
        let change = ChangeMembers::<u64, EmptyNode>::RemoveNodes(nodes);
        let raft = self.raft.clone();
        self.within(async move { raft.change_membership(change, false).await })
            .await
            .map(drop)
            .map_err(|error| error.to_string())
    }

    /// Whoever of these has most of this leader's log: whom to hand over to.
    pub(crate) fn most_current(&self, among: &BTreeSet<NodeId>) -> Option<NodeId> {
        let progress = self.progress()?;
        let known: BTreeMap<u64, u64> = progress
            .nodes
            .iter()
            .map(|node| (node.node, node.index))
            .collect();
        let candidates = among.iter().filter(|node| **node != self.ground.me);
        candidates
            .max_by_key(|node| known.get(&node.get()).copied().unwrap_or(0))
            .copied()
    }

    /// Gives back what the log's entries take in memory that were applied `before`; whoever lags reads them from the disk. Notes
    /// what is applied now.
    pub(crate) fn forget_applied(&self, before: &mut u64) {
        self.ground.wal.forget(self.id, *before);
        let (_, _, applied) = self.places();
        *before = applied.map_or(0, |applied| applied.index);
    }

    /// Purges what its snapshots allow. Where room is `scarce`, nothing is kept for the case that the newest one is damaged. `asked` is
    /// for [`Group::purge`].
    pub(crate) async fn purge_behind_snapshot(&self, scarce: bool, asked: &mut u64) {
        let (snapshot, purged, applied) = self.places();
        let state = self.ground.wal.state(self.id);
        if let Some(snapshot) = snapshot
            && let Some(upto) = self.may_go(snapshot.index, &state, scarce)
            && purged.is_none_or(|purged| purged.index < upto)
            && applied.is_some_and(|applied| applied.index >= snapshot.index)
        {
            // What Raft put off while this node led it forgets, until more is asked for or a snapshot is written. There may be
            // no room for one.
            let forgotten = scarce && upto <= *asked && !self.leads();
            let upto = if forgotten { snapshot.index } else { upto };
            // It may be put off for long: snapshots go on.
            self.purge(upto, scarce, asked).await;
        }
    }

    /// Whether a snapshot is due and not under way: within `interval` bytes of the group's own log, so that a trickle never forces a large one.
    pub(crate) fn needs_snapshot(&self, interval: u64) -> bool {
        let is_under_way = self.snapshot_room.is_in_use();
        let (snapshot, _, applied) = self.places();
        let due = self.snapshot_overdue(interval) > 0;
        let newer = applied.map(|id| id.index) > snapshot.map(|id| id.index);
        // A follower that needs it may be needed for the majority, without which no other one becomes due.
        let newest = self.ground.snapshots.newest(self.id);
        let is_unreadable = newest.is_some_and(|newest| newest.is_unreadable());
        ((due && newer) || is_unreadable) && !is_under_way
    }

    /// Has a snapshot written, unless one is under way.
    pub(crate) async fn begin_snapshot(&self) {
        let _ended = self.within(self.raft.trigger().snapshot()).await;
    }

    /// About how many bytes more of its log could be purged behind a new snapshot than behind the newest, where room is scarce.
    pub(crate) fn bytes_freed_by_a_snapshot(&self) -> u64 {
        let (snapshot, _, applied) = self.places();
        let state = self.ground.wal.state(self.id);
        let first_kept = |snapshot: Option<LogId>| {
            let next = snapshot.map_or(0, |id| id.index + 1);
            next.saturating_sub(self.kept_entries(&state, true))
                .max(state.first)
        };
        first_kept(applied).saturating_sub(first_kept(snapshot)) * average_bytes(&state)
    }

    /// Bytes by which the group's own log has grown beyond what made a snapshot due, where they come every `interval` bytes.
    pub(crate) fn snapshot_overdue(&self, interval: u64) -> u64 {
        let (snapshot, ..) = self.places();
        let index = snapshot.map_or(0, |snapshot| snapshot.index);
        let log_bytes = self.ground.wal.state(self.id).bytes;
        let voters = self.standing().voters;
        let mut growth = self.growth.lock().expect("nobody panics holding it");
        let bytes = growth.note(index, log_bytes);
        let due = match voters.iter().position(|voter| *voter == self.ground.me) {
            Some(rank) if voters.len() > 1 => {
                growth.due(interval, rank as f64 / voters.len() as f64)
            }
            _ => interval,
        };
        bytes.saturating_sub(due)
    }

    /// The last entry that may go, `newest` being the newest snapshot's. The log reaches back to the older one, so that
    /// a damaged newest one costs nothing; and to its own beginning while there is only one. Where room is `scarce`, it
    /// begins behind a large older one, which can then be removed.
    fn may_go(&self, newest: u64, state: &halley_store::GroupState, scarce: bool) -> Option<u64> {
        let behind = newest.checked_sub(self.kept_entries(state, scarce));
        let file = self.ground.snapshots.newest(self.id);
        let are_large = file.is_some_and(|file| file.length > limits::KEEP_BYTES);
        match self.ground.snapshots.older(self.id) {
            // Raft hears of a later one once the oldest is freed. A purge before that would shorten the time of followers that lag.
            Some(older) if !scarce && older >= newest => None,
            Some(older) if !scarce => behind.min(Some(older)),
            Some(older) if are_large && older < newest => behind.max(Some(older + 1)),
            None if !scarce && state.purged.is_none() => None,
            _ => behind,
        }
    }

    /// Lets go of what keeps old files of the log: entries that only followers that lag would read. The others need
    /// one more snapshot.
    pub(crate) async fn let_files_go(&self, asked: &mut u64) -> OldFiles {
        let is_under_way = self.snapshot_room.is_in_use();
        let (snapshot, purged, applied) = self.places();
        let index = |id: Option<LogId>| id.map(|id| id.index);
        if let Some(older) = self.ground.snapshots.older(self.id)
            && index(purged).is_none_or(|purged| purged < older)
        {
            self.purge(older, false, asked).await;
            // Another snapshot helps only where this was put off while this node led: Raft comes back to it then.
            if self.leads() || self.is_purged(older).await {
                return OldFiles::Going;
            }
        }
        match index(applied) > index(snapshot) {
            true if is_under_way => OldFiles::Going,
            true => OldFiles::NeedSnapshot,
            false => OldFiles::NothingNew,
        }
    }

    /// Lets go of everything that the newest snapshot holds.
    pub(crate) async fn purge_all(&self, asked: &mut u64) {
        if let (Some(snapshot), ..) = self.places() {
            self.purge(snapshot.index, false, asked).await;
        }
    }

    /// Has the log purged through `upto`; `asked` is through where that was asked for last. A leader's Raft puts it off
    /// until every follower that it sends entries to is there, so nothing more is asked for until then: a follower that
    /// lags would never get that far. Who is not there one snapshot later is sent that.
    async fn purge(&self, upto: u64, scarce: bool, asked: &mut u64) {
        let (_, purged, _) = self.places();
        let put_off = purged.map_or(0, |purged| purged.index) < *asked;
        if put_off && self.leads() {
            let kept = match scarce {
                true => 1,
                false => self.kept_entries(&self.ground.wal.state(self.id), false),
            };
            let older = self.ground.snapshots.older(self.id);
            if older.is_some_and(|older| older >= *asked + kept) {
                self.lagging.give_up(*asked);
            }
            return;
        }
        let upto = if self.leads() {
            self.lagging.may_go(upto)
        } else {
            upto
        };
        if upto <= *asked {
            return;
        }
        *asked = upto;
        let raft = self.raft.clone();
        let _ended = self
            .within(async move { raft.trigger().purge_log(upto).await })
            .await;
    }

    /// Whether Raft has let go of the log through `upto`, asked of Raft itself: what it tells everybody follows a little
    /// later.
    async fn is_purged(&self, upto: u64) -> bool {
        let read = move |state: &openraft::RaftState<Types>| {
            let purged = state.log_ids.purged();
            purged.is_some_and(|purged| purged.index >= upto)
        };
        let asked = self.within(self.raft.with_raft_state(read)).await;
        asked.unwrap_or_default()
    }

    /// The newest snapshot's place, that through which the log was purged, and what was applied.
    fn places(&self) -> (Option<LogId>, Option<LogId>, Option<LogId>) {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        (metrics.snapshot, metrics.purged, metrics.last_applied)
    }

    /// Entries kept behind a snapshot for followers that lag: fewer where they are large, or lie in many files while room is `scarce`.
    fn kept_entries(&self, state: &halley_store::GroupState, scarce: bool) -> u64 {
        let mut most = limits::KEEP_BYTES / average_bytes(state).max(1);
        let files = 2 * limits::PINNED_SEGMENTS_MAX;
        if scarce && state.segments > files {
            most = most.min((state.next - state.first) * files / state.segments);
        }
        most.clamp(1, self.ground.log_entries.max(1))
    }
}

/// Of one entry.
fn average_bytes(state: &halley_store::GroupState) -> u64 {
    state.bytes / (state.next - state.first).max(1)
}
