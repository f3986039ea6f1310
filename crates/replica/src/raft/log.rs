//! openraft's log storage over the node's write-ahead log.
//!
//! Invariant: an entry or vote is reported durable only from the log's own report; entries are never skipped
//! nor overlapped, which the log below refuses.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    future::ready,
    io,
    ops::{Bound, RangeBounds},
    sync::{Arc, Mutex, MutexGuard},
};

use bytes::Bytes;
use halley_env::{Spawn, is_out_of_descriptors};
use halley_store::{Done, GroupId, Slot, Wal};
use openraft::{
    EmptyNode, EntryPayload, RaftLogReader,
    storage::{IOFlushed, LogState, RaftLogStorage},
    type_config::TypeConfigExt as _,
    vote::RaftLeaderId as _,
};
use tokio::sync::oneshot;

use super::{
    Entry, LeaderId, LogId, Types, Vote,
    machine::away,
    message::{self, EntryForm, PlaceForm, VoteForm},
    patience::patiently,
    spare::Committed,
    unwritten::Unwritten,
    voting::Voting,
};
use crate::{identity::NodeId, limits};

const VOTE: Slot = Slot(1);
const COMMITTED: Slot = Slot(2);
/// Place of the furthest entry that was dropped because a leader had others.
const DROPPED: Slot = Slot(3);

/// One group's log. Clones read and write the same.
#[derive(Clone)]
pub(crate) struct GroupLog {
    wal: Wal,
    group: GroupId,
    unwritten: Arc<Unwritten>,
    voting: Arc<Voting>,
    committed: Arc<Committed>,
    /// Place of the entry that was appended last, or found at the end at the start: it may have been damaged on the disk since.
    newest: Arc<Mutex<Option<LogId>>>,
    spawn: Option<Arc<dyn Spawn>>,
    /// Whether the last reading for a follower found no descriptor, and that was said.
    lacks_descriptor: bool,
}

impl fmt::Debug for GroupLog {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("GroupLog")
            .field("group", &self.group)
            .finish_non_exhaustive()
    }
}

impl GroupLog {
    /// The log of `group` within `wal`.
    pub(crate) fn new(wal: Wal, group: GroupId) -> Self {
        Self {
            wal,
            group,
            unwritten: Arc::default(),
            voting: Arc::default(),
            committed: Arc::default(),
            newest: Arc::default(),
            spawn: None,
            lacks_descriptor: false,
        }
    }

    /// The same for a running group. What a follower lacks is read from the disk by `spawn`, so that commits and heartbeats go on.
    pub(crate) fn reading_away(self, spawn: Arc<dyn Spawn>) -> Self {
        Self {
            spawn: Some(spawn),
            ..self
        }
    }

    /// What was appended to this log or a clone, and is not durable yet.
    pub(crate) fn unwritten(&self) -> Arc<Unwritten> {
        Arc::clone(&self.unwritten)
    }

    /// What is told how long this log and its clones take to sync a vote.
    pub(crate) fn voting(&self) -> Arc<Voting> {
        Arc::clone(&self.voting)
    }

    /// How far Raft has told this log or a clone that it is committed.
    pub(super) fn committed(&self) -> Arc<Committed> {
        Arc::clone(&self.committed)
    }

    /// Whether reading the entry at `index` would wait for the disk.
    pub(super) fn is_only_on_disk(&self, index: u64) -> bool {
        !self.wal.is_in_memory(self.group, index) && index < self.wal.state(self.group).next
    }

    /// Place of the entry at `index`, if it is kept.
    fn place(&self, index: u64) -> io::Result<Option<LogId>> {
        let entry = self.read(index..index + 1, 1)?.pop();
        Ok(entry.map(|entry| entry.log_id))
    }

    fn newest(&self) -> MutexGuard<'_, Option<LogId>> {
        self.newest.lock().expect("nobody panics holding it")
    }

    /// Place of the newest entry, kept or purged.
    pub(crate) fn last(&self) -> io::Result<Option<LogId>> {
        let state = self.wal.state(self.group);
        if state.next > state.first {
            if let Some(known) = self.newest().filter(|known| known.index == state.next - 1) {
                return Ok(Some(known));
            }
            let newest = self.place(state.next - 1)?;
            return Ok(Some(newest.ok_or(io::ErrorKind::UnexpectedEof)?));
        }
        purged(state.purged)
    }

    /// Place of the furthest entry that this log ever had, as far as it can be compared with what others heard of it: an
    /// entry that was dropped for a leader's is not missing.
    pub(crate) fn furthest(&self) -> io::Result<Option<LogId>> {
        let dropped = self.wal.get(self.group, DROPPED);
        Ok(self.last()?.max(purged(dropped)?))
    }

    /// Notes how far the log is, before entries are dropped; durable with whatever is written next.
    fn note_dropped(&self) -> io::Result<()> {
        if let Some(furthest) = self.furthest()? {
            let place = message::encode(&PlaceForm::from(furthest));
            self.wal
                .set(self.group, DROPPED, place, Some(Box::new(|_| ())));
        }
        Ok(())
    }

    /// Gives an empty log the first entry of a group of `founders`.
    ///
    /// That entry has the same place at every founder. Raft's own would be each node's, and be dropped for the leader's: until
    /// that has come, the node would know no voters, and could not stand for election.
    pub(crate) async fn begin_with(&self, founders: &BTreeSet<NodeId>) -> io::Result<()> {
        let is_empty = self.wal.state(self.group).next == 0;
        let Some(lowest) = founders.first().filter(|_| is_empty) else {
            return Ok(());
        };
        let voters = founders.iter().map(|node| (node.get(), EmptyNode {}));
        let first = Entry {
            log_id: LogId::new(LeaderId::new(0, lowest.get()), 0),
            payload: EntryPayload::Membership(voters.collect::<BTreeMap<_, _>>().into()),
        };
        let first = message::encode(&EntryForm::from(&first));
        let (report, durable) = report();
        self.wal.append(self.group, 0, vec![first], report)?;
        durable.await
    }

    /// All entries that are kept, oldest first.
    pub(crate) fn kept(&self) -> io::Result<Vec<Entry>> {
        let state = self.wal.state(self.group);
        self.read(state.first..state.next, usize::MAX)
    }

    /// Lets go of what this log says otherwise than `snapshot`, the place of the newest one that counts: it was never
    /// committed. A crash between installing a snapshot and purging leaves such entries, and Raft would not begin, or
    /// would take them for newer than the snapshot.
    pub(crate) fn yield_to(&self, snapshot: LogId) -> io::Result<()> {
        let state = self.wal.state(self.group);
        // Planted: see docs/internals/planted-bugs.md.
        if snapshot.index < state.first || cfg!(halley_bug = "received_snapshot_counts") {
            return Ok(());
        }
        if self.place(snapshot.index)? == Some(snapshot) {
            return Ok(());
        }
        let (group, next) = (self.group.0, state.next);
        tracing::info!(group, next, %snapshot, "the log gives way to a snapshot that it does not have");
        self.note_dropped()?;
        self.wal
            .truncate(self.group, snapshot.index, Box::new(|_| ()));
        let note = message::encode(&PlaceForm::from(snapshot));
        // What is written later lies behind both in the same log.
        self.wal
            .purge(self.group, snapshot.index, note, Box::new(|_| ()));
        Ok(())
    }

    fn read(&self, range: std::ops::Range<u64>, most: usize) -> io::Result<Vec<Entry>> {
        let entries = self.wal.read(self.group, range, most)?.into_iter();
        let decoded = entries.map(|bytes| {
            let form: EntryForm = message::decode("log entry", bytes)?;
            Ok(form.into())
        });
        decoded.collect()
    }
}

/// A report for the log, and what it says.
fn report() -> (Done, impl Future<Output = io::Result<()>>) {
    let (done, said) = oneshot::channel();
    let report = Box::new(move |result| {
        // Nobody waits once Raft itself has ended.
        let _ended = done.send(result);
    });
    let said = async {
        said.await
            .unwrap_or_else(|_| Err(io::ErrorKind::BrokenPipe.into()))
    };
    (report, said)
}

fn purged(note: Option<Bytes>) -> io::Result<Option<LogId>> {
    let Some(note) = note else { return Ok(None) };
    let place: PlaceForm = message::decode("note of purging", note)?;
    Ok(Some(place.into()))
}

fn bounds(range: &impl RangeBounds<u64>) -> std::ops::Range<u64> {
    let start = match range.start_bound() {
        Bound::Included(start) => *start,
        Bound::Excluded(before) => before.saturating_add(1),
        Bound::Unbounded => 0,
    };
    let end = match range.end_bound() {
        Bound::Included(last) => last.saturating_add(1),
        Bound::Excluded(end) => *end,
        Bound::Unbounded => u64::MAX,
    };
    start..end
}

impl RaftLogReader<Types> for GroupLog {
    async fn try_get_log_entries<B: RangeBounds<u64> + Clone + fmt::Debug + Send>(
        &mut self,
        range: B,
    ) -> io::Result<Vec<Entry>> {
        let mut range = bounds(&range);
        range.start = range.start.max(self.wal.state(self.group).first);
        let mut entries = Vec::new();
        while range.start < range.end {
            let more = patiently(|| ready(self.read(range.clone(), limits::READ_BYTES))).await?;
            let Some(newest) = more.last() else { break };
            range.start = newest.log_id.index + 1;
            entries.extend(more);
        }
        Ok(entries)
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        let read = move |log: &Self| log.read(start..end, limits::READ_BYTES);
        let entries = match &self.spawn {
            Some(spawn) if !self.wal.is_in_memory(self.group, start) => {
                let log = self.clone();
                away(spawn.as_ref(), move || read(&log)).await
            }
            _ => read(self),
        };
        let entries = match entries {
            // Raft sends a heartbeat instead, and asks again.
            Err(error) if is_out_of_descriptors(&error) => {
                if !std::mem::replace(&mut self.lacks_descriptor, true) {
                    tracing::warn!(%error, group = self.group.0, "old entries are sent later");
                }
                Types::sleep(limits::DESCRIPTOR_AGAIN).await;
                return Ok(Vec::new());
            }
            entries => entries?,
        };
        self.lacks_descriptor = false;
        // Raft purges nothing that a sender may still read. Should it, what comes behind the hole must not reach anybody.
        if entries.first().map(|entry| entry.log_id.index) != Some(start) {
            return Ok(Vec::new());
        }
        Ok(entries)
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        let Some(bytes) = self.wal.get(self.group, VOTE) else {
            return Ok(None);
        };
        let form: VoteForm = message::decode("vote", bytes)?;
        Ok(Some(form.into()))
    }
}

impl RaftLogStorage<Types> for GroupLog {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<Types>> {
        let last_log_id = self.last()?;
        *self.newest() = last_log_id;
        Ok(LogState {
            last_purged_log_id: purged(self.wal.state(self.group).purged)?,
            last_log_id,
        })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        let (done, durable) = oneshot::channel();
        let form = message::encode(&VoteForm::from(*vote));
        if cfg!(halley_bug = "vote_unsynced") {
            // Planted: see docs/internals/planted-bugs.md.
            self.wal.set(self.group, VOTE, form, None);
            return Ok(());
        }
        let report = Box::new(move |result| {
            // Nobody waits once Raft itself has ended.
            let _ended = done.send(result);
        });
        self.wal.set(self.group, VOTE, form, Some(report));
        let synced = self.voting.syncing(*vote, durable).await;
        synced.unwrap_or_else(|_| Err(io::ErrorKind::BrokenPipe.into()))
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        self.committed.note(committed);
        if let Some(committed) = committed {
            let place = message::encode(&PlaceForm::from(committed));
            self.wal.set(self.group, COMMITTED, place, None);
        }
        Ok(())
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogId>> {
        let Some(bytes) = self.wal.get(self.group, COMMITTED) else {
            return Ok(None);
        };
        let place: PlaceForm = message::decode("committed place", bytes)?;
        // It rides along unsynced with what is: after a loss of power it may name entries that are gone.
        let committed = LogId::from(place);
        Ok(self.last()?.map(|last| last.min(committed)))
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<Types>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + Send,
        I::IntoIter: Send,
    {
        let (mut first, mut last) = (None, None);
        let mut encoded = Vec::new();
        for entry in entries {
            first.get_or_insert(entry.log_id.index);
            last = Some(entry.log_id);
            encoded.push(message::encode(&EntryForm::from(&entry)));
        }
        let Some(first) = first else {
            callback.io_completed(Ok(()));
            return Ok(());
        };
        let cost = |entry: &Bytes| entry.len() as u64 + limits::UNWRITTEN_OVERHEAD_BYTES;
        let counted = self.unwritten.count(encoded.iter().map(cost).sum());
        let report = Box::new(move |result| {
            drop(counted);
            callback.io_completed(result);
        });
        self.wal.append(self.group, first, encoded, report)?;
        *self.newest() = last;
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        let from = last.map_or(0, |last| last.index + 1);
        patiently(|| ready(self.note_dropped())).await?;
        let (report, durable) = report();
        self.wal.truncate(self.group, from, report);
        // A snapshot that speaks against these entries is installed next: found beside them, it would keep the node
        // from starting.
        durable.await
    }

    async fn purge(&mut self, through: LogId) -> io::Result<()> {
        // A snapshot may stand behind entries of a later term that were never committed.
        if through.index + 1 >= self.wal.state(self.group).next
            && patiently(|| ready(self.last())).await? > Some(through)
        {
            patiently(|| ready(self.note_dropped())).await?;
        }
        let note = message::encode(&PlaceForm::from(through));
        self.wal
            .purge(self.group, through.index, note, Box::new(|_| ()));
        Ok(())
    }
}

#[cfg(test)]
mod tests;
