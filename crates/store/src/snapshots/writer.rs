//! A snapshot being written, beside those that there are.
//!
//! It is written in steps, each synced by itself: a whole snapshot at once would hold up the log's own syncs for as long as that takes.
//! A step begins at a multiple of its size in the file. One that began within a page would have the system read that page back,
//! and keep the file in smaller units.
//!
//! Invariant: it takes its name after all of it was synced, and one that was received after it was installed.

use std::{
    io,
    path::PathBuf,
    sync::{Arc, atomic::Ordering},
};

use bytes::Bytes;
use halley_env::DiskFile;

use super::{
    Snapshots,
    beside::Beside,
    file::SnapshotFile,
    layout::{self, CHUNK_BYTES, Layout, Sums},
};
use crate::{GroupId, removed};

/// Bytes of the file that are written and synced at a time.
const STEP_BYTES: u64 = CHUNK_BYTES;

/// A snapshot being written. Dropping it removes what was written.
#[derive(Debug)]
pub struct SnapshotWriter {
    snapshots: Snapshots,
    group: GroupId,
    index: u64,
    head: Bytes,
    /// What stands in the file before the content.
    header: Vec<u8>,
    file: Arc<dyn DiskFile>,
    beside: Beside,
    /// What is not in the file yet, less than a step.
    waiting: Vec<u8>,
    /// Bytes in the file.
    written: u64,
    /// Of the content so far.
    sums: Sums,
    /// Nobody waits for it.
    unhurried: bool,
}

impl SnapshotWriter {
    pub(super) fn begin(
        snapshots: Snapshots,
        (group, index): (GroupId, u64),
        head: Bytes,
        path: PathBuf,
    ) -> io::Result<Self> {
        if head.len() > layout::HEAD_BYTES_MAX {
            let told = format!("a head of {} bytes is too large", head.len());
            return Err(io::Error::new(io::ErrorKind::InvalidInput, told));
        }
        let header = layout::header(group, index, &head);
        let file = snapshots.disk.open(&path)?;
        let beside = Beside::new(Arc::clone(&snapshots.disk), path);
        let mut writer = Self {
            snapshots,
            group,
            index,
            head,
            header: header.clone(),
            file,
            beside,
            waiting: Vec::new(),
            written: 0,
            sums: Sums::default(),
            unhurried: false,
        };
        writer.file.set_len(0)?;
        writer.append(&header)?;
        Ok(writer)
    }

    /// The same, written as slowly as leaves the disk to others, unless it is needed [soon](Snapshots::hurry).
    #[must_use]
    pub fn unhurried(self) -> Self {
        Self {
            unhurried: true,
            ..self
        }
    }

    /// Appends to the content.
    ///
    /// # Errors
    /// What the operating system says.
    pub fn write(&mut self, chunk: &[u8]) -> io::Result<()> {
        self.sums.add(chunk);
        self.append(chunk)
    }

    /// Appends to the file, as far as that makes whole steps.
    fn append(&mut self, mut rest: &[u8]) -> io::Result<()> {
        let whole = usize::try_from(STEP_BYTES).expect("1 MiB fits");
        while !rest.is_empty() {
            let (taken, left) = rest.split_at(rest.len().min(whole - self.waiting.len()));
            self.waiting.extend_from_slice(taken);
            rest = left;
            if self.waiting.len() == whole {
                self.put()?;
            }
        }
        Ok(())
    }

    /// Writes what waits as one step.
    fn put(&mut self) -> io::Result<()> {
        self.file.write_at(&self.waiting, self.written)?;
        self.written += self.waiting.len() as u64;
        self.waiting.clear();
        self.sync()?;
        if self.unhurried {
            // Only a start reads it, or a follower that lags; and the next step's pages cost less where they are these once more.
            self.file.uncache();
        }
        Ok(())
    }

    fn sync(&self) -> io::Result<()> {
        // Planted: see docs/internals/planted-bugs.md.
        if cfg!(halley_bug = "snapshot_content_unsynced") {
            return Ok(());
        }
        match self.unhurried && !self.snapshots.urgent.load(Ordering::Acquire) {
            true => self.file.sync_unhurried(),
            false => self.file.sync_data(),
        }
    }

    /// Makes it durable and the newest of its group, unless a later one was finished in the meantime; all but the
    /// newest two are then removed.
    ///
    /// # Errors
    /// What the operating system says; the one that was the newest is still there then.
    pub fn finish(self) -> io::Result<SnapshotFile> {
        let (snapshots, group) = (self.snapshots.clone(), self.group);
        let (file, beside) = self.seal()?;
        let old = snapshots.keep(group, &file, beside)?.into_iter();
        old.filter_map(SnapshotFile::into_file)
            .for_each(removed::close);
        Ok(file)
    }

    /// Makes it durable, and leaves it beside those that there are: it counts once it is
    /// [installed](Snapshots::install), and is removed when nobody holds it any more, or by the next start.
    ///
    /// # Errors
    /// What the operating system says.
    pub fn finish_beside(self) -> io::Result<SnapshotFile> {
        // Planted: see docs/internals/planted-bugs.md.
        if cfg!(halley_bug = "received_snapshot_counts") {
            return self.finish();
        }
        let (file, beside) = self.seal()?;
        Ok(file.held_beside(beside))
    }

    /// All of it, synced, still under the name that it was written under.
    fn seal(mut self) -> io::Result<(SnapshotFile, Beside)> {
        let (length, sums) = std::mem::take(&mut self.sums).finish();
        let (footer, sum) = layout::footer(&self.header, length, &sums);
        self.append(&footer)?;
        if !self.waiting.is_empty() {
            self.put()?;
        }
        let layout = Layout {
            head: self.head,
            start: self.header.len() as u64,
            length,
            sums,
            sum,
        };
        let file = SnapshotFile::new(self.file, self.index, layout);
        Ok((file, self.beside))
    }
}
