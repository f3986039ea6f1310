//! The one who writes: takes all that waits, makes batches of it, and syncs each before it begins the next.
//!
//! Invariant: a frame is written only when everything before it is synced, so that at most the newest frame of
//! the log can be torn; after a failure nothing is written any more.

use std::{
    io, mem,
    sync::{Arc, atomic::Ordering},
};

use bytes::Bytes;
use halley_env::{Clock, DiskFile};

use super::{
    Done, GroupId,
    change::{self, Change},
    files::{Held, OPEN_MAX, Opener},
    frame::{self, ALIGN, End, FRAME_HEAD, Kind, SEGMENT_HEAD},
    index::Place,
    keeper::Keeper,
    reading,
    shared::{Lot, Op, Shared, What, refuse},
};

/// A batch is not made longer than this, in bytes, unless a single change is.
const BATCH_BYTES_MAX: usize = 4 * 1024 * 1024;
/// A buffer longer than this is given back behind a short frame, in bytes. While frames are long it would have to grow again.
const BUFFER_KEPT_MAX: usize = 1024 * 1024;
/// Bytes of a short frame.
const SHORT_FRAME_MAX: usize = 4 * 1024;
/// So many full segments stay in the system's memory, for followers that lag. Older ones are read at a start, or never.
const CACHED_SEGMENTS: u64 = 2;

/// Where the next frame goes.
#[derive(Debug)]
pub(super) struct Tail {
    pub(super) file: Arc<dyn DiskFile>,
    /// Bytes of the file.
    pub(super) length: u64,
    /// Where the last frame ends; it is synced.
    pub(super) end: End,
    /// Number of the next frame.
    pub(super) number: u64,
}

/// The committer. Its step is [`Committer::step`].
pub(super) struct Committer {
    shared: Arc<Shared>,
    /// None once the log is closed.
    keeper: Option<Keeper>,
    tail: Tail,
    batch: Batch,
    clock: Option<Arc<dyn Clock>>,
}

/// A frame in the making.
#[derive(Default)]
struct Batch {
    /// Room for the head, then the changes.
    buffer: Vec<u8>,
    changes: Vec<(GroupId, Change)>,
    /// Who waits for this frame.
    dones: Vec<Done>,
}

impl Tail {
    fn tell_unused(&self, shared: &Shared) {
        let bytes = self.length.saturating_sub(self.end.offset);
        shared.unused.of_newest.store(bytes, Ordering::Release);
    }

    /// Whether a frame of `bytes` fits, and the mark that ends a segment after it.
    fn fits(&self, bytes: usize) -> bool {
        self.end.offset + (bytes + FRAME_HEAD) as u64 <= self.length
    }
}

impl Committer {
    pub(super) fn new(
        shared: Arc<Shared>,
        keeper: Keeper,
        tail: Tail,
        clock: Option<Arc<dyn Clock>>,
    ) -> Self {
        tail.tell_unused(&shared);
        Self {
            shared,
            keeper: Some(keeper),
            tail,
            batch: Batch::default(),
            clock,
        }
    }

    /// Does all that waits, and returns when nobody waits any more.
    pub(super) fn step(&mut self) {
        while let Some(mut lot) = self.shared.take() {
            let committed = self.commit(&mut lot);
            if let Err(error) = &committed {
                self.shared.fail(error);
                let waiting = self.batch.dones.drain(..);
                refuse(
                    waiting.chain(lot.ops.into_iter().filter_map(|op| op.done)),
                    error,
                );
            }
            if lot.close {
                self.shared.end();
                self.keeper = None;
            }
        }
    }

    fn commit(&mut self, lot: &mut Lot) -> io::Result<()> {
        self.batch.clear();
        while let Some(Op { group, what, done }) = lot.ops.pop_front() {
            let added = match what {
                What::Append { first, entries } => self.append(group, first, &entries, false),
                What::Change(change) => self.change(group, change),
                What::CopyForward => self.copy_forward(group),
            };
            self.batch.dones.extend(done);
            added?;
        }
        for ((group, slot), value) in mem::take(&mut lot.riders) {
            self.change(group, Change::Set { slot, value })?;
        }
        self.flush()?;
        self.tail.tell_unused(&self.shared);
        self.shared.settle();
        if lot.close {
            self.close()?;
        }
        Ok(())
    }

    fn append(
        &mut self,
        group: GroupId,
        first: u64,
        entries: &[Bytes],
        copy: bool,
    ) -> io::Result<()> {
        for (index, entry) in (first..).zip(entries) {
            self.make_room(entry.len() + change::OVERHEAD)?;
            let at = (self.tail.end.segment, self.tail.end.offset);
            let buffer = &mut self.batch.buffer;
            let change = change::encode_entry(buffer, group, index, entry, copy, at);
            self.batch.changes.push((group, change));
        }
        Ok(())
    }

    fn change(&mut self, group: GroupId, change: Change) -> io::Result<()> {
        self.make_room(change.encoded_len())?;
        change.encode(&mut self.batch.buffer, group);
        self.batch.changes.push((group, change));
        Ok(())
    }

    /// Writes the group's entries again. One that cannot be read stays where it is: nothing is lost by that.
    fn copy_forward(&mut self, group: GroupId) -> io::Result<()> {
        // What is before this in the batch must be in the index, which says what is to be copied.
        self.flush()?;
        let (first, found) = {
            let state = self.shared.state();
            let Some(held) = state.index.group(group) else {
                return Ok(());
            };
            let places = held.head.held().filter_map(|index| held.place(index));
            let found = places
                .map(|place| (place, state.file_of(place.segment.into())))
                .collect::<Vec<_>>();
            (held.head.first, found)
        };
        let mut opener = self.shared.folder.opener();
        let read = found
            .into_iter()
            .map(move |(place, held)| read_one(&mut opener, place, &held))
            .inspect(|_| self.shared.note_progress())
            .collect::<io::Result<Vec<_>>>();
        match read {
            Ok(entries) => self.append(group, first, &entries, true),
            Err(error) => {
                tracing::warn!(%error, group = group.0, "entries cannot be copied forward");
                Ok(())
            }
        }
    }

    /// Makes sure that a change of at most `bytes` fits in the batch, and the batch in the segment.
    fn make_room(&mut self, bytes: usize) -> io::Result<()> {
        let padded = |bytes: usize| bytes.next_multiple_of(ALIGN);
        if !self.batch.changes.is_empty() {
            let length = padded(self.batch.buffer.len() + bytes);
            if length <= BATCH_BYTES_MAX && self.tail.fits(length) {
                return Ok(());
            }
            self.flush()?;
        }
        let length = padded(FRAME_HEAD + bytes);
        if !self.tail.fits(length) {
            self.roll(length)?;
        }
        Ok(())
    }

    /// Writes the batch, if it holds anything, and tells who waits for it.
    fn flush(&mut self) -> io::Result<()> {
        if !self.batch.changes.is_empty() {
            let count = u32::try_from(self.batch.changes.len()).expect("a batch is a few MiB");
            let mut buffer = mem::take(&mut self.batch.buffer);
            let (at, number) = (self.tail.end, self.tail.number);
            frame::seal(&mut buffer, Kind::Batch, number, count, at, at);
            self.write(&buffer)?;
            self.batch.keep(buffer);
            let gone = self.shared.durable(self.batch.changes.drain(..));
            if let Some(keeper) = &self.keeper {
                keeper.remove(gone);
                keeper.go_on(self.tail.end.offset, self.tail.length);
            }
        }
        self.batch.reset();
        for done in self.batch.dones.drain(..) {
            done(Ok(()));
        }
        Ok(())
    }

    /// Writes a frame where the last one ends, and syncs it.
    fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        let tail = &mut self.tail;
        if cfg!(halley_bug = "ack_before_fsync") {
            // Planted: see docs/internals/planted-bugs.md.
            tail.file.sync_data()?;
            tail.file.write_at(bytes, tail.end.offset)?;
        } else {
            write_synced(&*tail.file, bytes, tail.end.offset, self.clock.as_deref())?;
        }
        tail.end.offset += bytes.len() as u64;
        tail.number += 1;
        self.shared.note_progress();
        Ok(())
    }

    /// Goes on in the next segment, where a frame of `bytes` fits. Its start is synced before the old one says that
    /// the log goes on there, and that before anything else.
    fn roll(&mut self, bytes: usize) -> io::Result<()> {
        let keeper = self.keeper.as_ref().expect("a closed log is not written");
        let (old, number) = (self.tail.end, self.tail.number);
        let segment = old.segment + 1;
        let changes = self.shared.state().index.checkpoint();
        let mut start = checkpoint(&changes, segment, number, old);
        let end = End {
            segment,
            offset: start.len() as u64,
        };
        let length_min = start.len() + bytes + FRAME_HEAD;
        let (file, length) = keeper.take(segment, length_min as u64)?;
        self.shared.note_progress();
        start[..SEGMENT_HEAD].copy_from_slice(&frame::segment_head(segment, length));
        let clock = self.clock.as_deref();
        write_synced(&*file, &start, 0, clock)?;
        self.shared.note_progress();
        let mark = frame::mark(Kind::Roll, number, old, end);
        write_synced(&*self.tail.file, &mark, old.offset, clock)?;
        self.shared.note_progress();
        self.hold_open(segment, &file);
        self.tail = Tail {
            file,
            length,
            end,
            number: number + 1,
        };
        let old = segment.checked_sub(CACHED_SEGMENTS + 1);
        keeper.uncache(old.and_then(|old| self.shared.state().file_of(old)));
        keeper.want(segment + 1);
        Ok(())
    }

    /// Takes the newest `segment` among the open ones, in the place of the oldest.
    fn hold_open(&self, segment: u64, file: &Arc<dyn DiskFile>) {
        let mut state = self.shared.state();
        state.files.insert(segment, Some(Arc::clone(file)));
        let oldest = state.files.get_mut(&segment.saturating_sub(OPEN_MAX));
        let _closed_without_the_lock = oldest.and_then(Option::take);
        drop(state);
    }

    /// Writes the mark of a clean end.
    fn close(&mut self) -> io::Result<()> {
        if let Some(keeper) = &self.keeper {
            keeper.want_nothing();
        }
        if !self.tail.fits(FRAME_HEAD) {
            self.roll(FRAME_HEAD)?;
        }
        let (at, number) = (self.tail.end, self.tail.number);
        self.write(&frame::mark(Kind::Close, number, at, at))?;
        self.shared.state().closed_at = Some(at);
        Ok(())
    }
}

impl Batch {
    fn clear(&mut self) {
        self.changes.clear();
        self.reset();
    }

    /// Takes the buffer of a frame that was written for the next one, unless the buffer is long and the frame was short.
    fn keep(&mut self, buffer: Vec<u8>) {
        if buffer.capacity() <= BUFFER_KEPT_MAX || buffer.len() > SHORT_FRAME_MAX {
            self.buffer = buffer;
        }
    }

    /// Makes the buffer ready for a frame.
    fn reset(&mut self) {
        self.buffer.clear();
        self.buffer.resize(FRAME_HEAD, 0);
    }
}

/// The start of `segment`: room for its head, and a checkpoint of what the log holds there.
pub(super) fn checkpoint(
    changes: &[(GroupId, Change)],
    segment: u64,
    number: u64,
    synced: End,
) -> Vec<u8> {
    let mut buffer = vec![0; FRAME_HEAD];
    for (group, change) in changes {
        change.encode(&mut buffer, *group);
    }
    let at = End {
        segment,
        offset: SEGMENT_HEAD as u64,
    };
    let count = u32::try_from(changes.len()).expect("groups and slots are few");
    frame::seal(&mut buffer, Kind::Checkpoint, number, count, at, synced);
    let mut start = vec![0; SEGMENT_HEAD];
    start.append(&mut buffer);
    start
}

fn read_one(opener: &mut Opener<'_>, place: Place, held: &Held) -> io::Result<Bytes> {
    let file = opener.file(place.segment.into(), held)?;
    let entries = reading::read_places(&*file, &[place])?;
    entries
        .into_iter()
        .next()
        .ok_or_else(|| io::ErrorKind::InvalidData.into())
}

/// Writes and syncs, and counts both.
fn write_synced(
    file: &dyn DiskFile,
    bytes: &[u8],
    offset: u64,
    clock: Option<&dyn Clock>,
) -> io::Result<()> {
    file.write_at(bytes, offset)?;
    let began = clock.map(|clock| (clock, clock.monotonic()));
    file.sync_data()?;
    if let Some((clock, began)) = began {
        let took = clock.monotonic().saturating_sub(began);
        metrics::histogram!("halley_wal_fsync_duration_seconds").record(took.as_secs_f64());
    }
    metrics::counter!("halley_store_log_bytes_total").increment(bytes.len() as u64);
    metrics::counter!("halley_store_log_syncs_total").increment(1);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_buffer_is_kept_until_a_frame_is_short() {
        let mut batch = Batch::default();
        let mut room_after = |frame: usize| {
            let mut buffer = mem::take(&mut batch.buffer);
            buffer.resize(frame, 0);
            batch.keep(buffer);
            batch.reset();
            assert_eq!(batch.buffer.len(), FRAME_HEAD);
            batch.buffer.capacity()
        };
        assert!(room_after(BATCH_BYTES_MAX) >= BATCH_BYTES_MAX);
        assert!(room_after(60_000) >= BATCH_BYTES_MAX);
        assert!(room_after(100) < SHORT_FRAME_MAX);
        assert!(room_after(60_000) >= 60_000);
        assert!(room_after(100) >= 60_000, "a usual one stays");
    }
}
