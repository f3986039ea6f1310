//! What a directory of segments says, read in order; nothing is changed here.
//!
//! Invariant: only what can be the newest frame, torn by a loss of power, is ever given up. Everything else that
//! is not as it was written, or is missing, is an error.
//!
//! What can be torn follows from the order of writing. Every frame is synced before the next is written; a
//! segment's start before the mark in the old segment that the log goes on there; that mark before the next
//! frame. So a frame with anything written behind it was whole once, and so was a start that a mark names.

use std::{
    io,
    ops::Range,
    path::{Path, PathBuf},
};

use halley_env::Disk;

use super::{
    OpenError, change, closed_at,
    frame::{self, BadHead, End, FRAME_HEAD, Found, Frame, Kind, SEGMENT_HEAD},
    index::Index,
    scan::Scan,
    segment,
};
use crate::Reading;

/// A log as it was found.
#[derive(Debug)]
pub(super) struct Recovered {
    pub(super) index: Index,
    /// All segments in use, the newest last.
    pub(super) segments: Vec<u64>,
    /// Bytes of the newest segment's file.
    pub(super) length: u64,
    /// Where the last frame ends.
    pub(super) end: End,
    /// Number of the next frame.
    pub(super) number: u64,
    /// Whether nothing follows the mark of a clean end.
    pub(super) clean: bool,
    pub(super) repairs: Repairs,
}

/// What has to be made good before the log goes on.
#[derive(Debug, Default)]
pub(super) struct Repairs {
    /// A segment that was never begun.
    pub(super) unused: Option<u64>,
    /// The mark that the segment before the newest has to end with, and lacks, or nothing says that it was synced.
    pub(super) roll: Option<(End, Vec<u8>)>,
    /// Bytes of the newest segment that were torn.
    pub(super) torn: Option<Range<u64>>,
    /// The last frame, which nothing says was synced, and where it lies.
    pub(super) last: Option<(End, Vec<u8>)>,
}

/// Reads the log in `directory`; `None` when there is none.
///
/// # Errors
/// [`OpenError`]
pub(super) fn read(
    disk: &dyn Disk,
    directory: &Path,
    reading: &Reading,
) -> Result<Option<Recovered>, OpenError> {
    let names = match disk.list(directory) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
        names => names?,
    };
    let mut segments: Vec<u64> = names
        .iter()
        .filter_map(|name| segment::number(name))
        .collect();
    segments.sort_unstable();
    let (mut walk, closed_at) = (Walk::new(directory), closed_at::read(disk, directory));
    let Some(&newest) = segments.last() else {
        let missing = |end: End| Err(walk.corrupt(end.segment, 0, "the segment is missing"));
        return closed_at.map_or(Ok(None), missing);
    };
    if let Some(pair) = segments.windows(2).find(|pair| pair[0] + 1 != pair[1]) {
        return Err(walk.corrupt(pair[0] + 1, 0, "the segment is missing"));
    }
    let mut spare_torn = false;
    if segments.len() > 1 {
        let mut scan = Scan::open(disk, directory, newest)?;
        if walk.is_unused(&mut scan)? {
            spare_torn = scan.last_nonzero(0)?.is_some();
            walk.repairs.unused = segments.pop();
        }
    }
    reading.begin(segments.len());
    for (at, &number) in segments.iter().enumerate() {
        let mut scan = Scan::open(disk, directory, number)?;
        walk.segment(&mut scan, at + 1 == segments.len())?;
        reading.note();
    }
    if spare_torn && walk.repairs.torn.is_some() {
        return Err(walk.corrupt(newest, 0, "it was begun, and the segment before is torn"));
    }
    if let Some(end) = closed_at.filter(|end| walk.end < *end) {
        let End { segment, offset } = walk.end;
        let reason =
            format!("it was closed here, and is whole only to {offset} of segment {segment}");
        return Err(walk.corrupt(end.segment, end.offset as usize, reason));
    }
    walk.finish(segments).map(Some)
}

/// The reading of one segment after the other.
struct Walk<'a> {
    directory: &'a Path,
    /// What the frames so far say; none before the first checkpoint.
    index: Option<Index>,
    /// Number of the next frame.
    number: u64,
    /// Where the last frame ended, but for a mark that the log goes on.
    end: End,
    /// What the segment before says about this one.
    roll: Option<Frame>,
    length: u64,
    clean: bool,
    repairs: Repairs,
}

impl<'a> Walk<'a> {
    fn new(directory: &'a Path) -> Self {
        Self {
            directory,
            index: None,
            number: 0,
            end: End {
                segment: 0,
                offset: 0,
            },
            roll: None,
            length: 0,
            clean: false,
            repairs: Repairs::default(),
        }
    }

    fn corrupt(&self, segment: u64, offset: usize, reason: impl AsRef<str>) -> OpenError {
        let name = segment::path(Path::new(""), segment);
        OpenError::Corrupt {
            directory: PathBuf::from(self.directory),
            reason: format!("{} at {offset}: {}", name.display(), reason.as_ref()),
        }
    }

    /// Whether the newest segment, not the only one, was never begun, or its start is torn.
    fn is_unused(&self, scan: &mut Scan) -> Result<bool, OpenError> {
        let number = scan.number;
        let begun = frame::read_segment_head(&scan.head()?);
        let start = scan.find(SEGMENT_HEAD)?;
        if let (Ok(_), Found::Whole(..)) | (Err(BadHead::Version(_)), _) = (begun, &start) {
            return Ok(false);
        }
        let after = match start {
            Found::Whole(frame, _) | Found::Broken(frame) => {
                scan.last_nonzero(SEGMENT_HEAD + frame.len())?
            }
            Found::Nothing => scan.next_head(SEGMENT_HEAD)?,
        };
        match after {
            Some(at) => Err(self.corrupt(number, 0, format!("its start is damaged before {at}"))),
            None => Ok(true),
        }
    }

    fn segment(&mut self, scan: &mut Scan, newest: bool) -> Result<(), OpenError> {
        let number = scan.number;
        if self.roll.is_none() && self.index.is_some() && !newest {
            return Err(self.corrupt(number - 1, self.end.offset as usize, "damaged"));
        }
        let mut offset = self.start(scan)?;
        if self.roll.take().is_none() && self.repairs.roll.is_some() {
            // The segment before lacks its mark: then nothing was written here but the start.
            if scan.last_nonzero(offset)?.is_some() {
                return Err(self.corrupt(number - 1, 0, "its end is damaged"));
            }
        }
        loop {
            match scan.find(offset)? {
                Found::Whole(frame, _) if frame.kind == Kind::Roll => {
                    return self.rolled(scan, offset, frame, newest);
                }
                Found::Whole(frame, bytes) => {
                    self.frame(number, offset, frame, &bytes[FRAME_HEAD..])?;
                    self.ended(number, offset, bytes.to_vec());
                    offset += frame.len();
                }
                Found::Broken(frame) => return self.tail(scan, offset, Some(frame), newest),
                Found::Nothing => return self.tail(scan, offset, None, newest),
            }
        }
    }

    /// The head and the checkpoint of a segment; where they end.
    fn start(&mut self, scan: &mut Scan) -> Result<usize, OpenError> {
        let (number, have, head) = (scan.number, scan.length, scan.head()?);
        let (named, length) = match frame::read_segment_head(&head) {
            Ok(head) => head,
            Err(BadHead::Damaged) => return Err(self.corrupt(number, 0, "its head is damaged")),
            Err(BadHead::Version(version)) => {
                let reason = format!("it is of version {version}, which is not known here");
                return Err(self.corrupt(number, 0, reason));
            }
        };
        if named != number || length != have as u64 {
            let reason = format!("its head names segment {named} of {length} bytes, not {have}");
            return Err(self.corrupt(number, 0, reason));
        }
        let at = SEGMENT_HEAD;
        let Found::Whole(frame, bytes) = scan.find(at)? else {
            return Err(self.corrupt(number, at, "its checkpoint is damaged"));
        };
        let end = at + frame.len();
        let base = (at + FRAME_HEAD) as u64;
        let changes = change::decode(&bytes[FRAME_HEAD..], frame.count, number, base);
        let changes = changes.filter(|_| frame.kind == Kind::Checkpoint);
        let changes = changes.ok_or_else(|| self.corrupt(number, at, "no checkpoint"))?;
        if let Some(index) = &self.index {
            let named = End {
                segment: number,
                offset: end as u64,
            };
            let fits = frame.number == self.number
                && frame.synced == self.end
                && self.roll.is_none_or(|roll| roll.synced == named)
                && changes == index.checkpoint();
            if !fits {
                return Err(self.corrupt(number, at, "it does not follow the segment before"));
            }
            let mark = frame::mark(Kind::Roll, frame.number, self.end, named);
            self.repairs.roll = Some((self.end, mark));
        } else {
            let index = Index::from_checkpoint(changes);
            self.index = Some(index.map_err(|reason| self.corrupt(number, at, reason))?);
        }
        self.number = frame.number + 1;
        self.length = length;
        self.ended(number, 0, [&head, bytes].concat());
        Ok(end)
    }

    /// Takes what a frame says.
    fn frame(
        &mut self,
        number: u64,
        offset: usize,
        frame: Frame,
        body: &[u8],
    ) -> Result<(), OpenError> {
        if frame.number != self.number || frame.synced != self.end {
            return Err(self.corrupt(number, offset, "a frame does not follow the one before"));
        }
        let base = (offset + FRAME_HEAD) as u64;
        let changes = match frame.kind {
            Kind::Batch => change::decode(body, frame.count, number, base),
            Kind::Close if body.is_empty() => Some(Vec::new()),
            Kind::Close | Kind::Checkpoint | Kind::Roll => None,
        };
        let changes = changes.ok_or_else(|| self.corrupt(number, offset, "no frame of a log"))?;
        let index = self
            .index
            .as_mut()
            .expect("a segment starts with a checkpoint");
        let mut taken = changes
            .into_iter()
            .map(|(group, change)| index.change(group, change));
        if let Err(reason) = taken.try_for_each(|result| result) {
            return Err(self.corrupt(number, offset, reason));
        }
        self.number += 1;
        self.clean = frame.kind == Kind::Close;
        // A frame behind the start says that the mark before was synced.
        self.repairs.roll = None;
        Ok(())
    }

    /// Notes that the log reaches to the end of `bytes`, which lie at `offset`.
    fn ended(&mut self, segment: u64, offset: usize, bytes: Vec<u8>) {
        let at = |offset: usize| End {
            segment,
            offset: offset as u64,
        };
        self.end = at(offset + bytes.len());
        self.repairs.last = Some((at(offset), bytes));
        if offset == 0 {
            self.clean = false;
        }
    }

    /// The mark at `offset` that the log goes on in the next segment.
    fn rolled(
        &mut self,
        scan: &mut Scan,
        offset: usize,
        frame: Frame,
        newest: bool,
    ) -> Result<(), OpenError> {
        let number = scan.number;
        if frame.number != self.number || frame.body != 0 || frame.synced.segment != number + 1 {
            return Err(self.corrupt(number, offset, "the mark of its end does not fit"));
        }
        if newest {
            return Err(self.corrupt(number + 1, 0, "the log goes on in it, and it is not there"));
        }
        if let Some(at) = scan.last_nonzero(offset + FRAME_HEAD)? {
            return Err(self.corrupt(number, at, "something follows the mark of its end"));
        }
        self.roll = Some(frame);
        Ok(())
    }

    /// What lies behind the last whole frame of a segment that has no mark of its end; `broken` is the head of a frame there.
    fn tail(
        &mut self,
        scan: &mut Scan,
        offset: usize,
        broken: Option<Frame>,
        newest: bool,
    ) -> Result<(), OpenError> {
        let number = scan.number;
        let Some(torn) = scan.last_nonzero(offset)? else {
            return Ok(());
        };
        if !newest {
            // Nothing but a torn mark of the end may lie here, and the next segment holds nothing but its start.
            return match torn <= offset + FRAME_HEAD {
                true => Ok(()),
                false => Err(self.corrupt(number, offset, "a frame is damaged")),
            };
        }
        let later = match broken {
            Some(frame) => scan.last_nonzero(offset + frame.len())?,
            None => scan.next_head(offset)?,
        };
        if let Some(later) = later {
            let reason = format!("a frame is damaged, and something was written up to {later}");
            return Err(self.corrupt(number, offset, reason));
        }
        self.repairs.torn = Some(offset as u64..torn as u64);
        Ok(())
    }

    fn finish(self, segments: Vec<u64>) -> Result<Recovered, OpenError> {
        let newest = self.end.segment;
        let index = self.index.as_ref().expect("there is a segment");
        if let Err(reason) = index.whole() {
            return Err(self.corrupt(newest, 0, reason));
        }
        Ok(Recovered {
            index: self.index.expect("there is a segment"),
            segments,
            length: self.length,
            end: self.end,
            number: self.number,
            clean: self.clean && self.repairs.torn.is_none(),
            repairs: self.repairs,
        })
    }
}
