//! The work on files that nobody waits for: the next segment made ready, old ones taken out of the system's memory, and removed.
//!
//! The next segment is made in steps, while the newest one is filled: all of it written at once would hold up the log's own
//! syncs for as long as that takes.
//!
//! Invariant: segments are removed oldest first, each durably before the next, so that those left are always
//! without a hole; a segment for which there is no room or no descriptor is no failure before somebody needs it.

use std::{
    collections::VecDeque,
    io,
    path::PathBuf,
    sync::{
        Arc, Mutex, MutexGuard,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
};

use halley_env::{Disk, DiskFile, Spawn, Worker, is_full, is_out_of_descriptors};

use super::{
    files::{Files, Folder, Held},
    segment,
    shared::{Shared, Unused},
};
use crate::removed;

/// The next segment is ready after so many steps, one for each of the newest one's [`PARTS`] that is begun.
const STEPS: u64 = 32;
/// More than the steps, so that the next one is ready early.
const PARTS: u64 = STEPS * 4 / 3;
/// Where the log is ahead, so many steps are written at once.
const STEPS_JOINED_MAX: u64 = STEPS / 8;
/// Where more segments are begun while old ones are freed in steps, the rest go at once: removing must keep up with writing.
const BEGUN_WHILE_FREEING_MAX: u64 = 4;

/// The keeper and the duty to end it.
#[derive(Debug)]
pub(super) struct Keeper {
    desk: Arc<Desk>,
    worker: Worker,
}

/// What the keeper works on.
#[derive(Debug)]
pub(super) struct Desk {
    disk: Arc<dyn Disk>,
    directory: PathBuf,
    segment_bytes: u64,
    /// Held while a segment is being made: whoever needs it then waits for that instead of making another.
    spare: Mutex<Spare>,
    unused: Arc<Unused>,
    remove: Mutex<VecDeque<Unneeded>>,
    /// A segment that will hardly be read.
    old: Mutex<Option<Arc<dyn DiskFile>>>,
    /// Something is left to be done later: the rest of a segment, or what there was no descriptor for.
    undone: AtomicBool,
    /// How many parts of the newest segment are filled.
    filled: AtomicU64,
    /// Segments that were begun since nothing was left to be removed.
    begun: AtomicU64,
}

/// A segment that is to be removed.
#[derive(Debug)]
struct Unneeded {
    number: u64,
    file: Held,
    /// Whether its space is freed in steps, which takes an open file.
    in_steps: bool,
}

impl Unneeded {
    const fn at_once(number: u64) -> Self {
        Self {
            number,
            file: None,
            in_steps: false,
        }
    }
}

#[derive(Debug, Default)]
struct Spare {
    wanted: Option<u64>,
    making: Option<Making>,
    ready: Option<(u64, Arc<dyn DiskFile>)>,
    /// A file that could not be made ready, and may be there in part.
    half_made: Option<u64>,
}

/// A segment that is zeros as far as it goes.
#[derive(Debug)]
struct Making {
    number: u64,
    file: Arc<dyn DiskFile>,
    /// Bytes that are durable.
    length: u64,
}

impl Keeper {
    /// Starts a keeper of the segments of `shared`, which is told what fails.
    pub(super) fn start(spawn: &dyn Spawn, segment_bytes: u64, shared: Arc<Shared>) -> Self {
        let Folder { disk, directory } = shared.folder.clone();
        let desk = Arc::new(Desk {
            disk,
            directory,
            segment_bytes,
            spare: Mutex::default(),
            unused: Arc::clone(&shared.unused),
            remove: Mutex::default(),
            old: Mutex::default(),
            undone: AtomicBool::new(false),
            filled: AtomicU64::new(0),
            begun: AtomicU64::new(0),
        });
        let mine = Arc::clone(&desk);
        let step = move || {
            // Behind a segment that could not be removed, the next one would leave a hole.
            if shared.is_ended() || shared.health().is_err() {
                return;
            }
            let old = mine.old().take();
            old.into_iter().for_each(|old| old.uncache());
            if let Err(error) = mine.make_ready().and_then(|()| mine.remove_old(&shared)) {
                shared.fail(&error);
            }
        };
        let worker = spawn.worker("log files", Box::new(step));
        Self { desk, worker }
    }

    /// Asks for the segment `number` to be made ready.
    pub(super) fn want(&self, number: u64) {
        self.desk.filled.store(0, Ordering::Release);
        if self.desk.begun.fetch_add(1, Ordering::AcqRel) >= BEGUN_WHILE_FREEING_MAX {
            self.desk.close_unneeded();
        }
        self.desk.spare().wanted = Some(number);
        self.worker.wake();
    }

    /// Has the system give back, with the next step, the memory in which it keeps a segment.
    pub(super) fn uncache(&self, file: Option<Arc<dyn DiskFile>>) {
        *self.desk.old() = file;
    }

    /// Asks for these segments, the oldest first, to be removed.
    pub(super) fn remove(&self, files: Files) {
        if !files.is_empty() {
            let unneeded = files.into_iter().map(|(number, file)| Unneeded {
                number,
                file,
                in_steps: true,
            });
            self.desk.remove().extend(unneeded);
            self.worker.wake();
        }
    }

    /// The newest segment has `written` of its `length`. With each part of it the keeper goes on with what is left to be done.
    pub(super) fn go_on(&self, written: u64, length: u64) {
        let filled = written * PARTS / length;
        let is_further = self.desk.filled.swap(filled, Ordering::AcqRel) != filled;
        if is_further && self.desk.undone.swap(false, Ordering::AcqRel) {
            self.worker.wake();
        }
    }

    /// The segment `number`, zeros, of at least `length_min` bytes; made now if it is not ready. Also its length.
    ///
    /// # Errors
    /// What the operating system says.
    pub(super) fn take(
        &self,
        number: u64,
        length_min: u64,
    ) -> io::Result<(Arc<dyn DiskFile>, u64)> {
        let desk = &*self.desk;
        let length = desk.segment_bytes.max(length_min);
        let mut spare = desk.spare();
        spare.wanted = None;
        desk.unused.of_next.store(0, Ordering::Release);
        if let Some((ready, file)) = spare.ready.take()
            && ready == number
        {
            if length > desk.segment_bytes {
                segment::fill(&*file, desk.segment_bytes, length)?;
            }
            return Ok((file, length));
        }
        let making = match spare.making.take() {
            Some(making) if making.number == number => making,
            _ => desk.begin(&mut spare, number)?,
        };
        let file = finish(&mut spare, making, length)?;
        Ok((file, length))
    }

    /// Nothing needs to be made ready any more.
    pub(super) fn want_nothing(&self) {
        self.desk.spare().wanted = None;
    }
}

impl Desk {
    fn spare(&self) -> MutexGuard<'_, Spare> {
        self.spare.lock().expect("making a file does not panic")
    }

    fn old(&self) -> MutexGuard<'_, Option<Arc<dyn DiskFile>>> {
        self.old
            .lock()
            .expect("putting a file there does not panic")
    }

    fn remove(&self) -> MutexGuard<'_, VecDeque<Unneeded>> {
        self.remove
            .lock()
            .expect("pushing a segment does not panic")
    }

    /// # Errors
    /// All but a full disk, which may have room again before the segment is needed, and a want of descriptors, which may be
    /// over by then: a sync that failed is not tried again.
    fn make_ready(&self) -> io::Result<()> {
        let mut spare = self.spare();
        let number = spare.wanted.take();
        let number = number.or(spare.making.as_ref().map(|making| making.number));
        let Some(number) = number else {
            return Ok(());
        };
        match self.make(&mut spare, number) {
            Ok(()) => {}
            Err(error) if is_out_of_descriptors(&error) => {
                tracing::warn!(%error, number, "the next segment of the log is made ready later");
                spare.wanted = Some(number);
                self.undone.store(true, Ordering::Release);
            }
            Err(error) if is_full(&error) => {
                tracing::warn!(%error, number, "the next segment of the log cannot be made ready yet");
                self.remove_half(&mut spare)?;
                spare.wanted = Some(number);
                self.undone.store(true, Ordering::Release);
            }
            Err(error) => return Err(error),
        }
        Ok(())
    }

    /// Does the steps of making the segment `number` that are due.
    fn make(&self, spare: &mut Spare, number: u64) -> io::Result<()> {
        let mut making = match spare.making.take() {
            Some(making) if making.number == number => making,
            _ => self.begin(spare, number)?,
        };
        let step = self.segment_bytes.div_ceil(STEPS);
        let due = || ((self.filled.load(Ordering::Acquire) + 1) * step).min(self.segment_bytes);
        loop {
            let end = due().min(making.length + step * STEPS_JOINED_MAX);
            if end <= making.length {
                break;
            }
            segment::fill(&*making.file, making.length, end)?;
            making.length = end;
        }
        if making.length < self.segment_bytes {
            spare.making = Some(making);
            self.undone.store(true, Ordering::Release);
            return Ok(());
        }
        let file = finish(spare, making, self.segment_bytes)?;
        spare.ready = Some((number, file));
        self.unused
            .of_next
            .store(self.segment_bytes, Ordering::Release);
        Ok(())
    }

    /// Begins the segment `number`. What is left of one that could not be made goes first: a new file, because what failed to
    /// be synced in the old one may look clean.
    fn begin(&self, spare: &mut Spare, number: u64) -> io::Result<Making> {
        self.remove_half(spare)?;
        spare.half_made = Some(number);
        let file = self.disk.open(&segment::path(&self.directory, number))?;
        // Now, so that a segment once begun needs no other descriptor.
        self.disk.sync_dir(&self.directory)?;
        Ok(Making {
            number,
            file,
            length: 0,
        })
    }

    fn remove_half(&self, spare: &mut Spare) -> io::Result<()> {
        let Some(half) = spare.half_made else {
            return Ok(());
        };
        let path = segment::path(&self.directory, half);
        segment::remove(&*self.disk, &self.directory, &path)?;
        spare.half_made = None;
        Ok(())
    }

    /// Closes the segments that wait for their removal. That is quick, since they have their names.
    fn close_unneeded(&self) {
        for unneeded in &mut *self.remove() {
            *unneeded = Unneeded::at_once(unneeded.number);
        }
    }

    fn remove_old(&self, shared: &Shared) -> io::Result<()> {
        loop {
            let Some(Unneeded {
                number,
                file,
                in_steps,
            }) = self.remove().pop_front()
            else {
                self.begun.store(0, Ordering::Release);
                return Ok(());
            };
            let file = file.or_else(|| in_steps.then(|| shared.folder.open(number).ok())?);
            let path = segment::path(&self.directory, number);
            match segment::remove(&*self.disk, &self.directory, &path) {
                Err(error) if is_out_of_descriptors(&error) => {
                    self.remove().push_front(Unneeded::at_once(number));
                    self.close_unneeded();
                    // Its own descriptor may be the one that is lacking.
                    if file.is_some() {
                        continue;
                    }
                    tracing::warn!(%error, number, "a segment of the log is removed later");
                    self.undone.store(true, Ordering::Release);
                    return Ok(());
                }
                removed => removed?,
            }
            if !shared.is_ended() {
                file.into_iter().for_each(removed::close);
                // The newest segment may be full before all of them are gone.
                self.make_ready()?;
            }
        }
    }
}

/// Makes a segment `length` bytes long; its name is durable already.
fn finish(spare: &mut Spare, making: Making, length: u64) -> io::Result<Arc<dyn DiskFile>> {
    if making.length < length {
        segment::fill(&*making.file, making.length, length)?;
    }
    spare.half_made = None;
    Ok(making.file)
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use halley_env::{InlineSpawn, MemoryDisk};

    use super::{super::index::Index, *};

    fn shared(disk: &Arc<MemoryDisk>, directory: &Path) -> Arc<Shared> {
        let folder = Folder {
            disk: disk.clone(),
            directory: directory.into(),
        };
        Arc::new(Shared::new(
            Index::default(),
            folder,
            Files::new(),
            0,
            Box::new(|_| ()),
        ))
    }

    #[tokio::test]
    async fn old_segments_go_at_once_only_while_the_log_runs_ahead_of_their_removal() {
        let (disk, directory) = (MemoryDisk::new(), PathBuf::from("/"));
        let shared = shared(&disk, &directory);
        let keeper = Keeper::start(&InlineSpawn, 4_096, Arc::clone(&shared));
        let most = BEGUN_WHILE_FREEING_MAX;
        for (begun, in_steps) in [(most, 1), (most + 1, 0), (most, 1)] {
            let (old, before) = (segment::path(&directory, 1), disk.freed());
            keeper.remove(Files::from([(1, Some(disk.open(&old).unwrap()))]));
            (0..begun).for_each(|number| keeper.want(2 + number));
            tokio::task::yield_now().await;
            assert_eq!(disk.freed() - before, in_steps, "{begun}");
            assert!(disk.files().iter().all(|(path, _)| *path != old));
        }
        shared.health().unwrap();
    }

    #[tokio::test]
    async fn a_segment_that_cannot_be_removed_keeps_the_later_ones() {
        let (disk, directory) = (MemoryDisk::new(), PathBuf::from("/"));
        let shared = shared(&disk, &directory);
        let keeper = Keeper::start(&InlineSpawn, 4_096, Arc::clone(&shared));
        let path = |number| segment::path(&directory, number);
        let open = |number| (number, Some(disk.open(&path(number)).unwrap()));
        let (first, second) = (open(1), open(2));
        disk.remove(&path(1)).unwrap();
        disk.create_dir(&path(1)).unwrap();
        for file in [first, second] {
            keeper.remove(Files::from([file]));
            tokio::task::yield_now().await;
            shared.health().unwrap_err();
        }
        assert_eq!(disk.files(), [(path(2), 0)]);
    }
}
