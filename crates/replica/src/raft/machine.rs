//! openraft's state machine over any [`Machine`], with snapshots as files of the store.
//!
//! Invariant: the state is a function of the entries applied; a snapshot holds exactly what was applied up to
//! the place in its head, frozen before anything later was.

mod builder;

use std::{
    fmt, io,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use bytes::Bytes;
use futures_util::{Stream, TryStreamExt as _};
use halley_env::Spawn;
use halley_store::{GroupId, SnapshotFile, Snapshots};
use openraft::{
    EntryPayload,
    storage::{EntryResponder, RaftStateMachine, Snapshot},
};
use tokio::sync::oneshot;

use super::{
    Answer, LeaderId, LogId, Membership, SnapshotMeta, StoredMembership, Types,
    message::{self, SnapshotForm},
    patience::patiently,
};
use crate::{limits, malformed::Malformed};
pub(crate) use builder::SnapshotRoom;
use builder::{Arriving, Builder};

/// What a group's entries change.
pub(crate) trait Machine: Send + Sync + 'static {
    /// Applies one entry's payload.
    fn apply(&self, payload: Bytes) -> Answer;
    /// The same where nobody waits for the answer, as at a follower.
    fn apply_unanswered(&self, payload: Bytes) {
        self.apply(payload);
    }
    /// Whether anybody waits for what is applied.
    fn is_read(&self) -> bool;
    /// A view of the state that later entries do not change; cheap.
    fn freeze(&self) -> Box<dyn Frozen>;
    /// Puts the state of a snapshot's content, `length` bytes in pieces, in place. May take long.
    ///
    /// # Errors
    /// [`Malformed`]; the state is as before then.
    fn restore(
        &self,
        length: u64,
        content: &mut dyn Iterator<Item = Bytes>,
    ) -> Result<(), Malformed>;
}

/// A frozen state, to be written.
pub(crate) trait Frozen: Send + Sync {
    /// A generous estimate of the content's length, by which room is booked; cheap.
    fn estimated_bytes(&self) -> u64;
    /// A closer estimate, which may be too low, by which a shortage is judged; cheap.
    fn stored_bytes(&self) -> u64 {
        self.estimated_bytes()
    }
    /// Gives the content to `out`, piece by piece. May take long.
    fn write(&self, out: &mut dyn FnMut(&[u8]) -> io::Result<()>) -> io::Result<()>;
}

/// A snapshot's content in Raft's hands.
#[derive(Debug, Default)]
pub(crate) struct SnapshotData {
    /// `None` only from a [`Builder`] that found no room.
    file: Option<SnapshotFile>,
    /// Of one that a leader has sent. Raft goes on installing it when that leader is lost.
    pub(crate) arriving: Option<Arriving>,
}

impl From<SnapshotFile> for SnapshotData {
    fn from(file: SnapshotFile) -> Self {
        Self {
            file: Some(file),
            arriving: None,
        }
    }
}

pub(super) type RaftSnapshot = Snapshot<LeaderId, Membership, SnapshotData>;

/// The file of a snapshot that Raft sends or installs.
pub(super) fn file_of(data: SnapshotData) -> SnapshotFile {
    let file = data.file;
    file.expect("Raft keeps only the head of what a builder returns")
}

/// A group's state as openraft moves it.
pub(crate) struct GroupState {
    group: GroupId,
    machine: Arc<dyn Machine>,
    snapshots: Snapshots,
    spawn: Arc<dyn Spawn>,
    applied: Option<LogId>,
    membership: StoredMembership,
    /// Whoever writes a snapshot of it goes on only while this lives.
    wanted: Arc<()>,
    room: Arc<SnapshotRoom>,
    /// Set by the group when it closes. Raft ends without waiting for a snapshot that is being installed.
    pub(crate) closing: Arc<AtomicBool>,
}

impl GroupState {
    /// The state of `group`, empty until openraft has restored it.
    pub(crate) fn new(
        group: GroupId,
        machine: Arc<dyn Machine>,
        snapshots: Snapshots,
        room: Arc<SnapshotRoom>,
        spawn: Arc<dyn Spawn>,
    ) -> Self {
        Self {
            group,
            machine,
            snapshots,
            spawn,
            applied: None,
            membership: StoredMembership::default(),
            wanted: Arc::default(),
            room,
            closing: Arc::default(),
        }
    }
}

impl fmt::Debug for GroupState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("GroupState")
            .field("group", &self.group)
            .field("applied", &self.applied)
            .finish_non_exhaustive()
    }
}

/// Does `work` away from the tasks and gives its result.
pub(crate) async fn away<T: Send + 'static>(
    spawn: &dyn Spawn,
    work: impl FnOnce() -> T + Send + 'static,
) -> T {
    let (work, result) = told(work);
    spawn.blocking(work).await;
    result.await.expect("the work was done")
}

/// The same behind everything else that there is to do.
async fn unhurried<T: Send + 'static>(
    spawn: &dyn Spawn,
    work: impl FnOnce() -> T + Send + 'static,
) -> T {
    let (work, result) = told(work);
    spawn.unhurried("snapshot", work).await;
    result.await.expect("the work was done")
}

fn told<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> (Box<dyn FnOnce() + Send>, oneshot::Receiver<T>) {
    let (done, result) = oneshot::channel();
    let work = move || {
        let _nobody_waits = done.send(work());
    };
    (Box::new(work), result)
}

impl RaftStateMachine<Types> for GroupState {
    type SnapshotData = SnapshotData;
    type SnapshotBuilder = Builder;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        Ok((self.applied, self.membership.clone()))
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<Types>>> + Unpin + Send,
    {
        while let Some((entry, responder)) = entries.try_next().await? {
            let answer = match entry.payload {
                EntryPayload::Blank => Answer::None,
                EntryPayload::Normal(payload) if responder.is_none() => {
                    self.machine.apply_unanswered(payload.0);
                    Answer::None
                }
                EntryPayload::Normal(payload) => self.machine.apply(payload.0),
                EntryPayload::Membership(membership) => {
                    self.membership = StoredMembership::new(Some(entry.log_id), membership);
                    Answer::None
                }
            };
            self.applied = Some(entry.log_id);
            if let Some(responder) = responder {
                responder.send(answer);
            }
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Builder {
        Builder::of(self)
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        mut snapshot: SnapshotData,
    ) -> io::Result<()> {
        let _until_installed = snapshot.arriving.take();
        let snapshot = file_of(snapshot);
        let machine = Arc::clone(&self.machine);
        let (group, spawn, read) = (self.group, self.spawn.as_ref(), snapshot.clone());
        away(spawn, move || restore(machine.as_ref(), &read)).await?;
        let keeping = || {
            let (snapshots, snapshot) = (self.snapshots.clone(), snapshot.clone());
            let closing = Arc::clone(&self.closing);
            away(spawn, move || match closing.load(Ordering::Acquire) {
                // The directory may be another process's by now.
                true => Err(io::Error::other("the group has ended")),
                false => keep(&snapshots, group, &snapshot),
            })
        };
        patiently(keeping).await?;
        self.applied = meta.last_log_id;
        self.membership = meta.last_membership.clone();
        metrics::counter!("halley_replica_snapshots_installed_total").increment(1);
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<RaftSnapshot>> {
        self.snapshots.newest(self.group).map(described).transpose()
    }
}

/// A snapshot file with what its head says of it.
pub(crate) fn described(snapshot: SnapshotFile) -> io::Result<RaftSnapshot> {
    let form: SnapshotForm = message::decode("head of a snapshot", snapshot.head.clone())?;
    Ok(Snapshot {
        meta: form.into(),
        snapshot: snapshot.into(),
    })
}

/// Gives `machine` the state of a snapshot; where that cannot be read to its end, it keeps its own.
fn restore(machine: &dyn Machine, snapshot: &SnapshotFile) -> io::Result<()> {
    let mut unread = None;
    let read = |piece: io::Result<Bytes>| piece.map_err(|error| unread = Some(error)).ok();
    let restored = machine.restore(
        snapshot.length,
        &mut pieces(snapshot).map_while(read).fuse(),
    );
    unread.map_or_else(|| Ok(restored?), Err)
}

/// Lets a snapshot that came over the network count. What of the log it speaks against is gone by now.
fn keep(snapshots: &Snapshots, group: GroupId, snapshot: &SnapshotFile) -> io::Result<()> {
    snapshots.install(group, snapshot)?;
    // Raft may hand in one that lies elsewhere.
    let newest = snapshots.newest(group);
    if newest.is_none_or(|own| own.index < snapshot.index) {
        let mut writer = snapshots.create(group, snapshot.index, snapshot.head.clone())?;
        pieces(snapshot).try_for_each(|piece| writer.write(&piece?))?;
        writer.finish()?;
    }
    Ok(())
}

fn pieces(snapshot: &SnapshotFile) -> impl Iterator<Item = io::Result<Bytes>> {
    let mut at = 0;
    std::iter::from_fn(move || {
        let piece = (at < snapshot.length).then(|| snapshot.read(at, limits::READ_BYTES))?;
        Some(piece.inspect(|piece| at += piece.len() as u64))
    })
}
