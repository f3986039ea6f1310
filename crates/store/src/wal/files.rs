//! The files of the segments in use. The newest are open; an older one is opened by whoever reads it, and for that long.
//!
//! Invariant: the descriptors that the log holds do not grow with its length, and reading never makes a file.

use std::{collections::BTreeMap, io, path::PathBuf, sync::Arc};

use halley_env::{Disk, DiskFile};

use super::segment;

/// So many of the newest segments are open: 256 MiB, within which followers are served without another descriptor.
pub(super) const OPEN_MAX: u64 = 16;

/// A segment's file, if it is open.
pub(super) type Held = Option<Arc<dyn DiskFile>>;

/// Segments by their numbers.
pub(super) type Files = BTreeMap<u64, Held>;

/// Where the segments lie.
#[derive(Clone, Debug)]
pub(super) struct Folder {
    pub(super) disk: Arc<dyn Disk>,
    pub(super) directory: PathBuf,
}

impl Folder {
    /// Opens the segment `number`.
    ///
    /// # Errors
    /// What the operating system says; `NotFound` when it has been removed.
    pub(super) fn open(&self, number: u64) -> io::Result<Arc<dyn DiskFile>> {
        self.disk
            .open_existing(&segment::path(&self.directory, number))
    }

    /// For one who reads segment after segment.
    pub(super) const fn opener(&self) -> Opener<'_> {
        Opener {
            folder: self,
            last: None,
        }
    }
}

/// Opens closed segments, one at a time.
pub(super) struct Opener<'a> {
    folder: &'a Folder,
    last: Option<(u64, Arc<dyn DiskFile>)>,
}

impl Opener<'_> {
    /// The file of the segment `number`: the one that is `held`, or one that stays open until another is asked for.
    ///
    /// # Errors
    /// Those of [`Folder::open`].
    pub(super) fn file(&mut self, number: u64, held: &Held) -> io::Result<Arc<dyn DiskFile>> {
        if let Some(file) = held {
            return Ok(Arc::clone(file));
        }
        let file = match self.last.take().filter(|(last, _)| *last == number) {
            Some((_, file)) => file,
            None => self.folder.open(number)?,
        };
        self.last = Some((number, Arc::clone(&file)));
        Ok(file)
    }
}
