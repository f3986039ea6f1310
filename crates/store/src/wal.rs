//! The write-ahead log: one per node for all groups, one committer, one sync for all that waits.
//!
//! Invariant: whoever is told `Ok` finds what it wrote after a loss of power, in the order in which it was
//! handed in; after a failed write or sync nobody is ever told `Ok` again.

//!
//! The files are described in `wal/frame.rs` and `wal/change.rs`, the order of writing in `wal/committer.rs`,
//! what of a torn log may be given up in `wal/recover.rs`.

mod change;
mod closed_at;
mod committer;
mod files;
mod frame;
mod index;
mod keeper;
mod live;
mod reading;
mod recover;
mod repair;
mod scan;
mod segment;
mod shared;
#[cfg(test)]
mod tests;

use std::{
    fmt, io,
    ops::Range,
    path::{Path, PathBuf},
    sync::{Arc, Mutex, MutexGuard},
};

use bytes::Bytes;
use halley_env::{Disk, Spawn, Worker};
use thiserror::Error;

use change::Change;
use committer::Committer;
use files::Folder;
use index::Index;
use keeper::Keeper;
use shared::{Op, Shared, What};

use crate::{Reading, Telling};

/// A group: a log of its own within the node's.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct GroupId(pub u16);

/// One of the small values that a group keeps beside its entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Slot(pub u8);

/// Called once, on the committer's thread, when what was handed in is durable or will never be. Must not block.
pub type Done = Box<dyn FnOnce(io::Result<()>) + Send>;

/// Where and how large.
#[derive(Clone, Debug)]
pub struct WalConfig {
    /// The log's own directory; created when absent.
    pub directory: PathBuf,
    /// Bytes of a segment file, preallocated. 16 MiB.
    pub segment_bytes: u64,
    /// Bytes of the newest entries of each group kept in memory for reading. 8 MiB.
    pub cache_bytes: usize,
}

/// Why a log cannot be opened.
#[derive(Debug, Error)]
pub enum OpenError {
    /// Something durable is damaged or missing: the disk must not be used.
    #[error("the log in {directory} is damaged: {reason}")]
    Corrupt {
        /// Where.
        directory: PathBuf,
        /// What does not fit, with file and offset.
        reason: String,
    },
    /// The operating system refused.
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// What a group's log holds.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GroupState {
    /// Index of the first entry that can be read; equal to `next` when there is none.
    pub first: u64,
    /// Index that the next entry must have.
    pub next: u64,
    /// The owner's note about the newest entry that was purged.
    pub purged: Option<Bytes>,
    /// Bytes of the entries that can be read.
    pub bytes: u64,
    /// Segments behind the newest one that are kept for this group's oldest entry.
    pub segments: u64,
}

impl GroupState {
    /// Bytes that [a copy](Wal::copy_forward) of its entries takes, apart from the heads of a few frames.
    #[must_use]
    pub fn copy_bytes(&self) -> u64 {
        self.bytes + (self.next - self.first) * change::OVERHEAD as u64
    }
}

/// The log. Cheap to clone; [`Wal::close`] ends it for all.
#[derive(Clone)]
pub struct Wal {
    inner: Arc<Inner>,
}

struct Inner {
    shared: Arc<Shared>,
    /// The committer; none after the end.
    committer: Mutex<Option<Worker>>,
    clean: bool,
}

impl fmt::Debug for Wal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Wal").finish_non_exhaustive()
    }
}

impl Wal {
    /// Longest entry, in bytes.
    pub const ENTRY_BYTES_MAX: usize = 64 * 1024 * 1024;
    /// Longest value of a slot, in bytes.
    pub const VALUE_BYTES_MAX: usize = 64 * 1024;
    /// Most bytes of entries that [`Wal::copy_forward`] writes again.
    pub const COPY_BYTES_MAX: u64 = 4 * 1024 * 1024;

    /// Opens the log, reading all of it. `failed` is called once, at the first write or sync that fails.
    ///
    /// # Errors
    /// [`OpenError`]; nothing was changed on the disk then, unless the operating system refused a repair.
    pub fn open(
        disk: Arc<dyn Disk>,
        spawn: &dyn Spawn,
        config: WalConfig,
        failed: Box<dyn Fn(&io::Error) + Send + Sync>,
    ) -> Result<Self, OpenError> {
        Self::open_telling(disk, spawn, config, failed, &Telling::default())
    }

    /// The same, and tells how far it is.
    ///
    /// # Errors
    /// Those of [`Wal::open`].
    pub fn open_telling(
        disk: Arc<dyn Disk>,
        spawn: &dyn Spawn,
        config: WalConfig,
        failed: Box<dyn Fn(&io::Error) + Send + Sync>,
        telling: &Telling,
    ) -> Result<Self, OpenError> {
        let segment_bytes = config.segment_bytes.max(MIN_BYTES);
        let folder = Folder {
            disk,
            directory: config.directory,
        };
        let Folder { disk, directory } = &folder;
        let (index, clean, (files, tail)) =
            match recover::read(&**disk, directory, &telling.reading)? {
                Some(found) => {
                    let ready = repair::make_good(&folder, &found)?;
                    (found.index, found.clean, ready)
                }
                None => {
                    let ready = repair::begin(&**disk, directory, segment_bytes)?;
                    (Index::default(), true, ready)
                }
            };
        let shared = Arc::new(Shared::new(
            index,
            folder,
            files,
            config.cache_bytes,
            failed,
        ));
        let keeper = Keeper::start(spawn, segment_bytes, Arc::clone(&shared));
        keeper.want(tail.end.segment + 1);
        keeper.remove(shared.state().let_go());
        let mut committer =
            Committer::new(Arc::clone(&shared), keeper, tail, telling.clock.clone());
        let committer = spawn.worker("log", Box::new(move || committer.step()));
        let committer = Mutex::new(Some(committer));
        let inner = Inner {
            shared,
            committer,
            clean,
        };
        Ok(Self {
            inner: Arc::new(inner),
        })
    }

    /// Whether a log was ever begun in `directory`.
    ///
    /// # Errors
    /// What the operating system says.
    pub fn is_there(disk: &dyn Disk, directory: &Path) -> io::Result<bool> {
        match disk.list(directory) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
            names => Ok(names?.iter().any(|name| segment::number(name).is_some())),
        }
    }

    /// Whether any group of the log in `directory` has or had entries. Reads all of it and changes nothing: whoever asks may
    /// be another user than the log's.
    ///
    /// # Errors
    /// [`OpenError`]
    pub fn had_entries(disk: &dyn Disk, directory: &Path) -> Result<bool, OpenError> {
        Self::had_entries_from(disk, directory, 0)
    }

    /// The same of entries at `index` or behind it.
    ///
    /// # Errors
    /// [`OpenError`]
    pub fn had_entries_from(
        disk: &dyn Disk,
        directory: &Path,
        index: u64,
    ) -> Result<bool, OpenError> {
        let found = recover::read(disk, directory, &Reading::default())?;
        Ok(found.is_some_and(|found| {
            let mut groups = found.index.groups();
            groups.any(|(_, group)| group.head.next > index || group.head.purged.is_some())
        }))
    }

    /// Whether the log was new or had been closed when it was opened.
    #[must_use]
    pub fn was_clean(&self) -> bool {
        self.inner.clean
    }

    /// Appends `entries` of `group`, the first at `first`, which must be the group's `next` (any index is, in a group
    /// that has never had one). They can be read at once; `done` says when they are durable.
    ///
    /// # Errors
    /// `InvalidInput` when this would leave a hole or overlap, or an entry is longer than
    /// [`Wal::ENTRY_BYTES_MAX`]; `NotConnected` after the end. Nothing was taken then, and `done` is dropped.
    pub fn append(
        &self,
        group: GroupId,
        first: u64,
        entries: Vec<Bytes>,
        done: Done,
    ) -> io::Result<()> {
        if entries
            .iter()
            .any(|entry| entry.len() > Self::ENTRY_BYTES_MAX)
        {
            let reason = "an entry is longer than an entry may be";
            return Err(io::Error::new(io::ErrorKind::InvalidInput, reason));
        }
        self.inner.shared.append(group, first, entries, done)?;
        self.inner.wake();
        Ok(())
    }

    /// Drops the entries of `group` from `from` on; the next one has that index then. What was purged stays so: `from`
    /// below it means the first index above it.
    pub fn truncate(&self, group: GroupId, from: u64, done: Done) {
        self.hand_in(group, Change::Truncate { from }, done, |live| {
            live.truncate(from);
        });
    }

    /// Drops the entries of `group` through `through` and keeps `note` about it; when `through` is beyond the newest
    /// entry, the next one has index `through + 1` then. Does nothing when more has been purged before.
    pub fn purge(&self, group: GroupId, through: u64, note: Bytes, done: Done) {
        let kept = note.clone();
        self.hand_in(group, Change::Purge { through, note }, done, |live| {
            live.purge(through, kept);
        });
    }

    fn hand_in(
        &self,
        group: GroupId,
        change: Change,
        done: Done,
        see: impl FnOnce(&mut live::Live),
    ) {
        let op = Op {
            group,
            what: What::Change(change),
            done: Some(done),
        };
        if self.inner.shared.hand_in(op, see) {
            self.inner.wake();
        }
    }

    /// Sets a small value (at most [`Wal::VALUE_BYTES_MAX`]; a longer one is refused with `InvalidInput`).
    /// `Some(done)` says when it is durable; without it the value rides along with whatever is synced next, and an
    /// older one may be found after a loss of power.
    pub fn set(&self, group: GroupId, slot: Slot, value: Bytes, done: Option<Done>) {
        if value.len() > Self::VALUE_BYTES_MAX {
            debug_assert!(done.is_some(), "a value that nobody waits for is small");
            if let Some(done) = done {
                done(Err(io::ErrorKind::InvalidInput.into()));
            }
            return;
        }
        let Some(done) = done else {
            self.inner.shared.ride_along(group, slot, value);
            return;
        };
        let seen = value.clone();
        self.hand_in(group, Change::Set { slot, value }, done, |live| {
            live.head.slots.insert(slot, seen);
        });
    }

    /// The value set last.
    #[must_use]
    pub fn get(&self, group: GroupId, slot: Slot) -> Option<Bytes> {
        let state = self.inner.shared.state();
        state.live.get(&group)?.head.slots.get(&slot).cloned()
    }

    /// The entries of `group` with an index in `range` that exist, from the first on, up to about `most` bytes but at
    /// least one. May block on the disk for entries that are not in memory.
    ///
    /// # Errors
    /// What the operating system says, or `InvalidData` when an entry is not what was written. An entry behind the newest 16
    /// segments takes a descriptor: where [there is none](halley_env::is_out_of_descriptors), it can be read later.
    pub fn read(&self, group: GroupId, range: Range<u64>, most: usize) -> io::Result<Vec<Bytes>> {
        reading::read(&self.inner.shared, group, &range, most)
    }

    /// Whether the entries of `group` from `index` on are in memory, so that reading them does not block.
    #[must_use]
    pub fn is_in_memory(&self, group: GroupId, index: u64) -> bool {
        let state = self.inner.shared.state();
        let live = state.live.get(&group);
        live.is_some_and(|live| live.cached(index).is_some())
    }

    /// Keeps the entries of `group` through `through` in memory no longer: they are read from the disk from now on.
    pub fn forget(&self, group: GroupId, through: u64) {
        if let Some(live) = self.inner.shared.state().live.get_mut(&group) {
            live.forget(through);
        }
    }

    /// What `group` holds now.
    #[must_use]
    pub fn state(&self, group: GroupId) -> GroupState {
        self.inner.shared.state().group_state(group)
    }

    /// Bytes that are unused in a file which the log has already: the next segment if that is ready, else the newest. Nothing
    /// while a write waits.
    #[must_use]
    pub fn room(&self) -> u64 {
        match self.awaited_write() {
            Some(_) => 0,
            None => self.inner.shared.unused.bytes(),
        }
    }

    /// The number of the write that is waited for, if any. While the disk hangs it stays the same.
    #[must_use]
    pub fn awaited_write(&self) -> Option<u64> {
        self.inner.shared.progress()
    }

    /// Writes the entries of `group` again, into the newest segment, so that the older ones can go. False when there
    /// are none or they have more than [`Wal::COPY_BYTES_MAX`] bytes: nothing happens then.
    ///
    /// Nothing else is written meanwhile, so [read](Wal::read) entries first that may have left the page cache. Where one cannot
    /// be read, all stay where they are.
    pub fn copy_forward(&self, group: GroupId) -> bool {
        self.copy_forward_then(group, Box::new(|_| ()))
    }

    /// The same; `done` says when that is over, and is dropped where there is nothing or too much to copy.
    pub fn copy_forward_then(&self, group: GroupId, done: Done) -> bool {
        let state = self.state(group);
        if state.first == state.next || state.bytes > Self::COPY_BYTES_MAX {
            return false;
        }
        let op = Op {
            group,
            what: What::CopyForward,
            done: Some(done),
        };
        let taken = self.inner.shared.hand_in(op, |_| ());
        if taken {
            self.inner.wake();
        }
        taken
    }

    /// Writes what waits and the mark of a clean end, and ends the committer. What is handed in later fails. Blocks
    /// until then; not to be called from a [`Done`].
    ///
    /// # Errors
    /// What the operating system says: the end was not clean then.
    pub fn close(&self) -> io::Result<()> {
        self.inner.shared.close();
        let committer = self.inner.committer().take();
        if let Some(committer) = committer {
            committer.wake();
            drop(committer);
        }
        self.inner.shared.health()
    }

    /// The same, and notes beside the log where it ends: a log that has lost its last frames since is then not opened. A note that
    /// cannot be written, as on a full disk, is only logged.
    ///
    /// # Errors
    /// Those of [`Wal::close`].
    pub fn close_noting_end(&self) -> io::Result<()> {
        self.close()?;
        let end = self.inner.shared.state().closed_at.take();
        let Folder { disk, directory } = &self.inner.shared.folder;
        if let Some(Err(error)) = end.map(|end| closed_at::write(&**disk, directory, end)) {
            tracing::warn!(%error, "it cannot be noted where the log was closed");
        }
        Ok(())
    }
}

impl Inner {
    fn committer(&self) -> MutexGuard<'_, Option<Worker>> {
        let committer = self.committer.lock();
        committer.expect("nobody panics while waking the committer")
    }

    fn wake(&self) {
        if let Some(committer) = &*self.committer() {
            committer.wake();
        }
    }
}

impl Drop for Inner {
    fn drop(&mut self) {
        drop(self.committer().take());
        // Nobody works on the files after this, also where a worker's end cannot be waited for.
        self.shared.end();
    }
}

/// A segment has room for its start and a mark, in bytes.
const MIN_BYTES: u64 = 4096;
