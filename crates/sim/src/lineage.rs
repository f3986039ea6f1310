//! What is known of a replica's disk while processes come and go on it.
//!
//! Invariant: a disk that nobody damaged or put back is never put aside, and no group's term on it goes back.

use std::{
    cell::{Cell, RefCell},
    collections::BTreeMap,
    path::{Path, PathBuf},
    time::Duration,
};

use halley_env::{Disk as _, MemoryDisk};
use prost::Message;
use tokio::time::Instant;

/// Where a replica keeps what it knows.
pub(crate) const DATA: &str = "/data";
/// Bytes that are lost or kept together.
const SECTOR: usize = 512;
/// What stands before a record's content: magic, format, length, checksum.
const RECORD_HEADER: usize = 20;
/// A disk that is not slow has written what it was given after this time.
pub(crate) const WRITTEN_WITHIN: Duration = Duration::from_millis(2);
/// One that was slow takes what it was given then after this time.
const SLOW_MAX: Duration = Duration::from_secs(1);

/// One replica's disks, one after another.
#[derive(Debug, Default)]
pub(crate) struct Lineage {
    /// Directories put aside on it so far.
    aside: Cell<usize>,
    /// It was damaged or put back: that it is put aside is right.
    tainted: Cell<bool>,
    /// Terms seen, by group.
    terms: RefCell<BTreeMap<String, Term>>,
    /// How often one was seen to rise.
    rises: Cell<u64>,
    /// When it was last seen to be slow, or about to fail.
    slow_at: Cell<Option<Instant>>,
}

/// A group's term. It is in memory before it is on the disk, and nobody is told before that.
#[derive(Debug)]
struct Term {
    seen: u64,
    since: Instant,
    /// The newest one that must be on the disk.
    kept: u64,
}

impl Lineage {
    /// How often a term was seen to rise.
    pub(crate) fn rises(&self) -> u64 {
        self.rises.get()
    }

    fn next(&self) {
        self.terms.borrow_mut().clear();
    }

    /// Another disk takes its place, which may be an old one put `back`.
    pub(crate) fn swapped(&self, disk: &MemoryDisk, back: bool) {
        self.aside.set(put_aside(disk));
        self.tainted.set(back);
        self.next();
    }

    /// A bit of it flipped.
    pub(crate) fn damaged(&self) {
        self.tainted.set(true);
    }

    /// Whether it was put aside since the last look, and nobody had damaged it.
    pub(crate) fn wrongly_aside(&self, disk: &MemoryDisk) -> bool {
        let aside = put_aside(disk);
        if aside <= self.aside.replace(aside) {
            return false;
        }
        self.next();
        !self.tainted.get()
    }

    /// Its process was stopped: what it was about to write, it writes from now on.
    pub(crate) fn stalled(&self) {
        self.slow_at.set(Some(Instant::now()));
    }

    /// Notes the terms of this disk's node, whose disk takes what is written at once (`quick`) or not; an error names one that went back.
    pub(crate) fn terms(&self, seen: &[(String, u64)], quick: bool) -> Result<(), String> {
        let mut terms = self.terms.borrow_mut();
        let now = Instant::now();
        if !quick {
            self.slow_at.set(Some(now));
        }
        let quick = self.slow_at.get().is_none_or(|at| at + SLOW_MAX < now);
        for &(ref group, term) in seen {
            let known = terms.entry(group.clone()).or_insert(Term {
                seen: term,
                since: now,
                kept: 0,
            });
            if term < known.kept {
                return Err(format!(
                    "is in term {term} of {group}, and was in {}",
                    known.kept
                ));
            }
            if term != known.seen {
                let risen = known.seen < term;
                self.rises.set(self.rises.get() + u64::from(risen));
                (known.seen, known.since) = (term, now);
            } else if quick && known.since + WRITTEN_WITHIN <= now {
                known.kept = term;
            }
        }
        Ok(())
    }
}

/// All files of a disk.
pub(crate) fn contents(disk: &MemoryDisk) -> BTreeMap<PathBuf, Vec<u8>> {
    let files = disk.files().into_iter();
    let read = files.map(|(path, length)| {
        let mut bytes = vec![0; usize::try_from(length).unwrap_or_default()];
        if let Ok(file) = disk.open(&path) {
            // What cannot be read is as good as empty.
            let _read = file.read_at(&mut bytes, 0);
        }
        (path, bytes)
    });
    read.collect()
}

/// Sectors of what was there `before` that are not there, as they were, `after`.
pub(crate) fn lost(
    before: &BTreeMap<PathBuf, Vec<u8>>,
    after: &BTreeMap<PathBuf, Vec<u8>>,
) -> usize {
    let files = before.iter().map(|(path, bytes)| {
        let left = after.get(path).map_or(&[][..], Vec::as_slice);
        let mut left = left.chunks(SECTOR);
        let sectors = bytes.chunks(SECTOR);
        sectors.filter(|sector| left.next() != Some(sector)).count()
    });
    files.sum()
}

/// What is read of the identity of whoever keeps its data on a disk: any other field is skipped.
#[derive(Clone, PartialEq, Eq, Message)]
struct Identity {
    #[prost(fixed64, tag = "2")]
    node: u64,
}

/// The id of whoever keeps its data on `disk`.
pub(crate) fn id(disk: &MemoryDisk) -> Option<u64> {
    let path = Path::new(DATA).join("node/identity");
    let (_, length) = disk.files().into_iter().find(|(file, _)| *file == path)?;
    let mut record = vec![0; usize::try_from(length).ok()?];
    disk.open(&path).ok()?.read_at(&mut record, 0).ok()?;
    let identity = Identity::decode(record.get(RECORD_HEADER..)?).ok()?;
    (identity.node != 0).then_some(identity.node)
}

/// Directories that were put aside on `disk`.
fn put_aside(disk: &MemoryDisk) -> usize {
    let names = disk.list(DATA.as_ref()).unwrap_or_default();
    let aside = names.iter();
    aside
        .filter(|name| name.to_string_lossy().contains("damaged-"))
        .count()
}
