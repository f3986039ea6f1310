//! A whole snapshot, for reading.
//!
//! Invariant: no byte of the content is handed out unless its chunk is what was written.

use std::{
    io,
    sync::{
        Arc, Mutex, MutexGuard,
        atomic::{AtomicBool, Ordering},
    },
};

use bytes::Bytes;
use halley_env::DiskFile;

use super::{
    beside::Beside,
    layout::{CHUNK_BYTES, Layout, Unread},
};

/// A whole snapshot. Readable as long as this lives, also when newer ones have replaced it.
#[derive(Clone, Debug)]
pub struct SnapshotFile {
    /// What [`Snapshots::create`](crate::Snapshots::create) was given.
    pub head: Bytes,
    /// Where the state stands.
    pub index: u64,
    /// Bytes of the content.
    pub length: u64,
    inner: Arc<Inner>,
}

#[derive(Debug)]
struct Inner {
    file: Arc<dyn DiskFile>,
    start: u64,
    sums: Vec<u32>,
    sum: u32,
    /// The chunk that is being read in parts, verified, by number.
    reading: Mutex<Option<(u64, Bytes)>>,
    /// Its place while it does not count.
    beside: Mutex<Option<Beside>>,
    is_unreadable: AtomicBool,
}

impl Inner {
    fn reading(&self) -> MutexGuard<'_, Option<(u64, Bytes)>> {
        self.reading.lock().expect("nobody panics holding a chunk")
    }
}

impl SnapshotFile {
    pub(super) fn new(file: Arc<dyn DiskFile>, index: u64, layout: Layout) -> Self {
        Self {
            head: layout.head,
            index,
            length: layout.length,
            inner: Arc::new(Inner {
                file,
                start: layout.start,
                sums: layout.sums,
                sum: layout.sum,
                reading: Mutex::default(),
                beside: Mutex::default(),
                is_unreadable: AtomicBool::new(false),
            }),
        }
    }

    /// The same, which does not count yet and goes with its last holder.
    pub(super) fn held_beside(self, beside: Beside) -> Self {
        *self.beside() = Some(beside);
        self
    }

    /// Its place while it does not count; whoever takes it gives it a name.
    pub(super) fn beside(&self) -> MutexGuard<'_, Option<Beside>> {
        let beside = self.inner.beside.lock();
        beside.expect("nobody panics holding a snapshot's place")
    }

    /// Its file, unless somebody else holds this snapshot too.
    pub(super) fn into_file(self) -> Option<Arc<dyn DiskFile>> {
        Arc::into_inner(self.inner).map(|inner| inner.file)
    }

    /// The checksum that stands for all of it.
    #[must_use]
    pub fn checksum(&self) -> u32 {
        self.inner.sum
    }

    /// Up to `most` bytes of the content from `offset` on, never over the end of a chunk of 1 MiB; empty at the
    /// content's end only (and for `most` 0). A chunk read in parts stays in memory until its end is read.
    ///
    /// # Errors
    /// What the operating system says; `InvalidData` when the file is not what was written.
    pub fn read(&self, offset: u64, most: usize) -> io::Result<Bytes> {
        if offset >= self.length || most == 0 {
            return Ok(Bytes::new());
        }
        let number = offset / CHUNK_BYTES;
        let known = match &*self.inner.reading() {
            Some((held, chunk)) if *held == number => Some(chunk.clone()),
            _ => None,
        };
        let chunk = match known {
            Some(chunk) => chunk,
            None => self.chunk(number).inspect_err(|_| {
                if !self.inner.is_unreadable.swap(true, Ordering::Relaxed) {
                    metrics::counter!("halley_store_snapshots_damaged_total").increment(1);
                }
            })?,
        };
        let from = place(offset % CHUNK_BYTES);
        let to = from.saturating_add(most).min(chunk.len());
        *self.inner.reading() = (to < chunk.len()).then(|| (number, chunk.clone()));
        Ok(chunk.slice(from..to))
    }

    /// Whether a [`SnapshotFile::read`] of this file has failed, for whichever of its holders.
    #[must_use]
    pub fn is_unreadable(&self) -> bool {
        self.inner.is_unreadable.load(Ordering::Relaxed)
    }

    /// Reads all of it.
    pub(super) fn check(&self) -> Result<(), Unread> {
        for number in 0..self.inner.sums.len() as u64 {
            match self.chunk(number) {
                Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                    return Err(Unread::Damaged(error.to_string()));
                }
                read => drop(read?),
            }
        }
        Ok(())
    }

    /// Chunk `number`, which there must be, whole and verified.
    fn chunk(&self, number: u64) -> io::Result<Bytes> {
        let at = number * CHUNK_BYTES;
        let mut bytes = vec![0; place(CHUNK_BYTES.min(self.length - at))];
        let read = self.inner.file.read_at(&mut bytes, self.inner.start + at);
        let damaged = match read {
            Ok(()) => crc32c::crc32c(&bytes) != self.inner.sums[place(number)],
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => true,
            Err(error) => return Err(error),
        };
        if damaged {
            let told = format!("the snapshot's content at {at} is not what was written");
            return Err(io::Error::new(io::ErrorKind::InvalidData, told));
        }
        Ok(bytes.into())
    }
}

fn place(value: u64) -> usize {
    usize::try_from(value).expect("a place within a chunk fits")
}
