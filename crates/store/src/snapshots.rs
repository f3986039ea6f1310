//! Snapshot files: one frozen state of one group each, the newest two of a group kept.
//!
//! Invariant: a snapshot exists under its name only once all of it is on the disk, under a checksum; one that was
//! received, only once its owner has taken it for its state.

mod beside;
mod file;
mod layout;
mod writer;

#[cfg(test)]
mod tests;

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt, io,
    ops::RangeInclusive,
    path::{Path, PathBuf},
    sync::{
        Arc, Mutex, MutexGuard,
        atomic::{AtomicBool, Ordering},
    },
};

use bytes::Bytes;
use halley_env::{Disk, is_device_error, is_full, is_out_of_descriptors};

use self::{beside::Beside, layout::Unread};
pub use self::{file::SnapshotFile, writer::SnapshotWriter};
use crate::{GroupId, catalogue::Noting, record::directory, removed};

/// How many of a group are kept: one, and one to fall back to.
const KEPT: usize = 2;

/// The snapshot files of a node. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Snapshots {
    disk: Arc<dyn Disk>,
    directory: PathBuf,
    state: Arc<Mutex<State>>,
    /// Held by whoever changes files and list together; the list itself is never held over a sync.
    changing: Arc<Mutex<()>>,
    /// Whether none may take its time.
    urgent: Arc<AtomicBool>,
    noting: Option<Noting>,
}

#[derive(Debug, Default)]
struct State {
    /// Whole ones by group and index.
    kept: BTreeMap<GroupId, BTreeMap<u64, SnapshotFile>>,
    /// Those set aside.
    damaged: Vec<PathBuf>,
    /// How many were begun, so that each is written under a name of its own.
    begun: u64,
}

/// A snapshot's file name, without what follows the last dot.
struct Name(GroupId, u64);

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{:020}", (self.0).0, self.1)
    }
}

impl Name {
    /// Only a name that is written exactly so.
    fn parse(name: &str) -> Option<Self> {
        let (group, index) = name.strip_suffix(".snapshot")?.split_once('-')?;
        let parsed = Self(GroupId(group.parse().ok()?), index.parse().ok()?);
        (format!("{parsed}.snapshot") == name).then_some(parsed)
    }
}

impl Snapshots {
    /// Opens (and creates) `directory`: removes what was left half written, checks every snapshot whole, and
    /// sets damaged ones aside under another name, never deleting them. One that [the device fails to read](is_device_error)
    /// is set aside only where a newer one is whole, since that error may pass.
    ///
    /// # Errors
    /// What the operating system says.
    pub fn open(disk: Arc<dyn Disk>, directory: PathBuf) -> io::Result<Self> {
        Self::open_beside_log(disk, directory, |_, _| false)
    }

    /// As [`Self::open`]. One that the device fails to read is also set aside where the `log_holds` all entries of its group from
    /// the newest whole snapshot up to it.
    ///
    /// # Errors
    /// What the operating system says.
    pub fn open_beside_log(
        disk: Arc<dyn Disk>,
        directory: PathBuf,
        log_holds: impl Fn(GroupId, RangeInclusive<u64>) -> bool,
    ) -> io::Result<Self> {
        disk.create_dir(&directory)?;
        disk.sync_dir(self::directory(&directory))?;
        let opened = Self {
            disk,
            directory,
            state: Arc::default(),
            changing: Arc::default(),
            urgent: Arc::default(),
            noting: None,
        };
        let names: BTreeSet<PathBuf> = opened.disk.list(&opened.directory)?.into_iter().collect();
        let mut unread = Vec::new();
        for name in names.iter().filter_map(|name| name.to_str()) {
            let path = opened.directory.join(name);
            if name.ends_with(".tmp") {
                opened.disk.remove(&path)?;
            } else if name.ends_with(".damaged") {
                opened.state().damaged.push(path);
            } else if let Some(Name(group, index)) = Name::parse(name) {
                match opened.check(&path, group, index) {
                    Ok(file) => {
                        let kept = &mut opened.state().kept;
                        kept.entry(group).or_default().insert(index, file);
                    }
                    Err(Unread::Damaged(reason)) => opened.set_aside(&names, name, &reason)?,
                    Err(Unread::Io(error)) if is_device_error(&error) => {
                        unread.push((name, Name(group, index), error));
                    }
                    Err(Unread::Io(error)) => return Err(error),
                }
            }
        }
        let is_needed = |&Name(group, index): &Name| {
            let lacking = opened.newest(group).map_or(0, |whole| whole.index + 1)..=index;
            !lacking.is_empty() && !log_holds(group, lacking)
        };
        // The newest first: it is the one to name.
        if let Some(needed) = unread.iter().rposition(|(_, name, _)| is_needed(name)) {
            let (.., error) = unread.swap_remove(needed);
            return Err(error);
        }
        for (name, _, error) in unread {
            opened.set_aside(&names, name, &error.to_string())?;
        }
        opened.disk.sync_dir(&opened.directory)?;
        let groups: Vec<GroupId> = opened.state().kept.keys().copied().collect();
        for group in groups {
            opened.prune(group, 0);
        }
        Ok(opened)
    }

    /// Notes what is kept, and what will be, for `halley cluster`.
    #[must_use]
    pub fn noting(mut self, noting: Noting) -> Self {
        for (group, files) in &self.state().kept {
            for file in files.values() {
                noting.kept(*group, file);
            }
            let left: Vec<u64> = files.keys().copied().collect();
            noting.only(*group, &left);
        }
        self.noting = Some(noting);
        self
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state
            .lock()
            .expect("nobody panics holding the list of snapshots")
    }

    fn changing(&self) -> MutexGuard<'_, ()> {
        self.changing
            .lock()
            .expect("nobody panics changing the snapshots")
    }

    fn check(&self, path: &Path, group: GroupId, index: u64) -> Result<SnapshotFile, Unread> {
        let file = self.disk.open(path)?;
        let layout = layout::read(&*file, group, index)?;
        let file = SnapshotFile::new(file, index, layout);
        file.check()?;
        Ok(file)
    }

    fn set_aside(&self, names: &BTreeSet<PathBuf>, name: &str, reason: &str) -> io::Result<()> {
        // The same index may have been damaged before.
        let mut aside = format!("{name}.damaged");
        let mut number = 1;
        while names.contains(Path::new(&aside)) {
            number += 1;
            aside = format!("{name}.{number}.damaged");
        }
        let path = self.directory.join(aside);
        self.disk.rename(&self.directory.join(name), &path)?;
        metrics::counter!("halley_store_snapshots_damaged_total").increment(1);
        tracing::error!(reason, aside = %path.display(), "a snapshot is damaged and set aside");
        self.state().damaged.push(path);
        Ok(())
    }

    /// The newest whole snapshot of `group`.
    #[must_use]
    pub fn newest(&self, group: GroupId) -> Option<SnapshotFile> {
        let state = self.state();
        let (_, file) = state.kept.get(&group)?.last_key_value()?;
        Some(file.clone())
    }

    /// Where the one stands that is kept beside the newest of `group`, should that be found damaged.
    #[must_use]
    pub fn older(&self, group: GroupId) -> Option<u64> {
        let state = self.state();
        let mut newest_first = state.kept.get(&group)?.keys().rev();
        newest_first.nth(1).copied()
    }

    /// The damaged ones that were ever set aside and are still there, by path.
    #[must_use]
    pub fn damaged(&self) -> Vec<PathBuf> {
        let mut damaged = self.state().damaged.clone();
        damaged.sort();
        damaged
    }

    /// Says whether they are needed soon: then [unhurried](SnapshotWriter::unhurried) ones are written as fast as all others.
    pub fn hurry(&self, urgent: bool) {
        self.urgent.store(urgent, Ordering::Release);
    }

    /// Bytes that their disk shows as free; a quota may leave fewer.
    ///
    /// # Errors
    /// What the operating system says.
    pub fn free_bytes(&self) -> io::Result<u64> {
        Ok(self.disk.space(&self.directory)?.available)
    }

    /// Begins a snapshot of `group` that stands at `index`, with `head`: what its owner wants to know before
    /// reading the content, at most 1 MiB. One that stands lower than the newest when it is finished does not
    /// become the newest.
    ///
    /// # Errors
    /// What the operating system says; `InvalidInput` for a head that is too large.
    pub fn create(&self, group: GroupId, index: u64, head: Bytes) -> io::Result<SnapshotWriter> {
        let begun = {
            let mut state = self.state();
            state.begun += 1;
            state.begun
        };
        let name = format!("{}.{begun}.tmp", Name(group, index));
        let path = self.directory.join(name);
        SnapshotWriter::begin(self.clone(), (group, index), head, path)
    }

    /// Lets a snapshot of `group` count that was [received](SnapshotWriter::finish_beside); one that counts does so
    /// already. Durable when this returns.
    ///
    /// # Errors
    /// What the operating system says. Where [it has no descriptor](is_out_of_descriptors), this can be called again.
    pub fn install(&self, group: GroupId, file: &SnapshotFile) -> io::Result<()> {
        let beside = file.beside().take();
        // Its group waits for this, so older ones are freed at once.
        beside.map_or(Ok(()), |beside| self.keep(group, file, beside).map(drop))
    }

    /// Gives a finished and synced file its name and its place in the list; those that were durably removed for it.
    fn keep(
        &self,
        group: GroupId,
        file: &SnapshotFile,
        beside: Beside,
    ) -> io::Result<Vec<SnapshotFile>> {
        let _changing = self.changing();
        let path = self.path(group, file.index);
        let unfinished = beside.take_name(&path)?;
        if let Err(error) = self.sync_names() {
            // Nothing would remove it, and each new try would leave another. A listed one is durable, as this file or as the one before.
            let is_listed = (self.state().kept.get(&group))
                .is_some_and(|files| files.contains_key(&file.index));
            if !is_listed && is_full(&error) {
                self.disk.remove(&path)?;
            } else if !is_listed && is_out_of_descriptors(&error) {
                if let Err(error) = self.disk.rename(&path, &unfinished) {
                    self.disk.remove(&path)?;
                    return Err(error);
                }
                *file.beside() = Some(Beside::new(Arc::clone(&self.disk), unfinished));
            }
            return Err(error);
        }
        let mut state = self.state();
        let files = state.kept.entry(group).or_default();
        files.insert(file.index, file.clone());
        drop(state);
        if let Some(noting) = &self.noting {
            noting.kept(group, file);
        }
        let removed = self.prune(group, 0);
        if removed.is_empty() {
            return Ok(removed);
        }
        match self.sync_names() {
            // The new one is durable all the same.
            Err(error) if is_full(&error) || is_out_of_descriptors(&error) => Ok(Vec::new()),
            synced => synced.map(|()| removed),
        }
    }

    fn sync_names(&self) -> io::Result<()> {
        // Planted: see docs/internals/planted-bugs.md.
        if cfg!(halley_bug = "snapshot_rename_unsynced") {
            return Ok(());
        }
        self.disk.sync_dir(&self.directory)
    }

    /// Removes all whole snapshots of `group`; damaged ones stay.
    ///
    /// # Errors
    /// What the operating system says; some may be removed then.
    pub fn remove(&self, group: GroupId) -> io::Result<()> {
        let _changing = self.changing();
        let files = self.state().kept.remove(&group).unwrap_or_default();
        for index in files.into_keys() {
            self.disk.remove(&self.path(group, index))?;
        }
        self.disk.sync_dir(&self.directory)?;
        if let Some(noting) = &self.noting {
            noting.only(group, &[]);
        }
        Ok(())
    }

    /// Removes the [older](Self::older) one of `group` if it stands below `least`; never the newest. Freeing a large one takes long.
    pub fn remove_older(&self, group: GroupId, least: u64) {
        let changing = self.changing();
        let old = self.prune(group, least);
        if old.is_empty() {
            return;
        }
        if let Err(error) = self.sync_names() {
            // It is not cut in steps: one that comes back must come back whole.
            tracing::warn!(%error, group = group.0, "a loss of power may bring a removed snapshot back");
            return;
        }
        drop(changing);
        let files = old.into_iter().filter_map(SnapshotFile::into_file);
        files.for_each(removed::close);
    }

    /// Removes all but the newest ones, and those behind the newest that cannot be read or stand below `least`, and gives them, still
    /// open. What cannot be removed is left for the next start.
    fn prune(&self, group: GroupId, least: u64) -> Vec<SnapshotFile> {
        let mut state = self.state();
        let files = state.kept.entry(group).or_default();
        let behind = files.values().rev().skip(1);
        let useless = behind.filter(|file| file.is_unreadable() || file.index < least);
        let mut old: Vec<_> = useless.cloned().collect();
        files.retain(|index, _| old.iter().all(|file| file.index != *index));
        while files.len() > KEPT
            && let Some((_, file)) = files.pop_first()
        {
            old.push(file);
        }
        let left: Vec<u64> = files.keys().copied().collect();
        drop(state);
        old.retain(|file| {
            let path = self.path(group, file.index);
            let removed = self.disk.remove(&path).inspect_err(|error| {
                tracing::warn!(%error, path = %path.display(), "an old snapshot stays");
            });
            removed.is_ok()
        });
        if let Some(noting) = &self.noting {
            noting.only(group, &left);
        }
        old
    }

    fn path(&self, group: GroupId, index: u64) -> PathBuf {
        let name = format!("{}.snapshot", Name(group, index));
        self.directory.join(name)
    }
}
