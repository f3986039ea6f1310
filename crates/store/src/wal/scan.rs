//! A segment's file, read a piece or a frame at a time. A whole one in memory would leave its pages to small things that last,
//! and the allocator could never give those back.
//!
//! Invariant: the bytes of a frame that are given out are those whose checksums were tested, never a second reading of them.

use std::{io, path::Path, sync::Arc};

use halley_env::{Disk, DiskFile};

use super::{
    frame::{self, ALIGN, End, FRAME_HEAD, Found, SEGMENT_HEAD},
    segment,
};

/// Bytes that are read at once, unless a frame is longer. In tests, frames lie across the ends of pieces.
const PIECE: usize = if cfg!(test) { 200 } else { 256 * 1024 };

/// A segment that is being read.
pub(super) struct Scan {
    pub(super) number: u64,
    /// Bytes of the file.
    pub(super) length: usize,
    file: Arc<dyn DiskFile>,
    /// What was read last, and where in the file it begins.
    piece: Vec<u8>,
    from: usize,
}

impl Scan {
    /// Opens the segment `number`.
    ///
    /// # Errors
    /// What the operating system says, here and in all that follows.
    pub(super) fn open(disk: &dyn Disk, directory: &Path, number: u64) -> io::Result<Self> {
        let file = disk.open(&segment::path(directory, number))?;
        let length = usize::try_from(file.length()?).map_err(|_| io::ErrorKind::FileTooLarge)?;
        Ok(Self {
            number,
            length,
            file,
            piece: Vec::new(),
            from: 0,
        })
    }

    /// The bytes of the segment's head; fewer where the file is shorter.
    pub(super) fn head(&mut self) -> io::Result<Vec<u8>> {
        let bytes = self.bytes(0, SEGMENT_HEAD)?;
        Ok(bytes[..bytes.len().min(SEGMENT_HEAD)].to_vec())
    }

    /// What lies at `offset`.
    pub(super) fn find(&mut self, offset: usize) -> io::Result<Found<'_>> {
        let at = self.place(offset);
        let Some(head) = frame::read_head(self.bytes(offset, FRAME_HEAD)?, at) else {
            return Ok(Found::Nothing);
        };
        Ok(frame::find(self.bytes(offset, head.len())?, at))
    }

    /// The offset of the first frame head that lies behind `offset`, whatever is around it.
    pub(super) fn next_head(&mut self, offset: usize) -> io::Result<Option<usize>> {
        for offset in ((offset + 1).next_multiple_of(ALIGN)..self.length).step_by(ALIGN) {
            let at = self.place(offset);
            if frame::read_head(self.bytes(offset, FRAME_HEAD)?, at).is_some() {
                return Ok(Some(offset));
            }
        }
        Ok(None)
    }

    /// The end of what is not zero from `offset` on; `None` when all of it is zero.
    pub(super) fn last_nonzero(&mut self, mut offset: usize) -> io::Result<Option<usize>> {
        let mut last = None;
        while offset < self.length {
            let bytes = self.bytes(offset, 1)?;
            if let Some(end) = frame::last_nonzero(bytes, 0) {
                last = Some(offset + end);
            }
            offset += bytes.len();
        }
        Ok(last)
    }

    fn place(&self, offset: usize) -> End {
        End {
            segment: self.number,
            offset: offset as u64,
        }
    }

    /// At least `count` bytes from `offset` on, or all up to the file's end.
    fn bytes(&mut self, offset: usize, count: usize) -> io::Result<&[u8]> {
        let left = self.length.saturating_sub(offset);
        if left == 0 {
            return Ok(&[]);
        }
        if offset < self.from || offset + count.min(left) > self.from + self.piece.len() {
            let mut piece = std::mem::take(&mut self.piece);
            piece.resize(count.max(PIECE).min(left), 0);
            self.file.read_at(&mut piece, offset as u64)?;
            (self.piece, self.from) = (piece, offset);
        }
        Ok(&self.piece[offset - self.from..])
    }
}

#[cfg(test)]
mod tests {
    use halley_env::MemoryDisk;

    use super::*;
    use crate::wal::frame::Kind;

    /// A segment of four pieces, with `bytes` at `offset` among zeros.
    fn scan(offset: usize, bytes: &[u8]) -> Scan {
        let (disk, directory) = (MemoryDisk::new(), Path::new("/log"));
        disk.create_dir(directory).unwrap();
        let file = disk.open(&segment::path(directory, 1)).unwrap();
        file.write_at(bytes, offset as u64).unwrap();
        file.set_len(4 * PIECE as u64).unwrap();
        Scan::open(&*disk, directory, 1).unwrap()
    }

    #[test]
    fn one_byte_is_found_wherever_it_lies() {
        for at in 0..4 * PIECE {
            let mut scan = scan(at, &[1]);
            for from in [at + 1, at, 0, at / 2, 5 * PIECE] {
                let last = (from <= at).then_some(at + 1);
                assert_eq!(scan.last_nonzero(from).unwrap(), last, "{at} from {from}");
            }
        }
    }

    #[test]
    fn a_frame_is_found_wherever_it_lies_and_is_broken_where_the_file_ends() {
        for offset in (ALIGN..=4 * PIECE).step_by(ALIGN) {
            for body in [0, 8, 2 * PIECE] {
                let at = End {
                    segment: 1,
                    offset: offset as u64,
                };
                let mut bytes = vec![7; FRAME_HEAD + body];
                frame::seal(&mut bytes, Kind::Batch, 2, 1, at, at);
                let mut scan = scan(offset, &bytes);
                let left = 4 * PIECE - offset;
                let head = (left >= FRAME_HEAD).then_some(offset);
                assert_eq!(scan.next_head(0).unwrap(), head);
                match scan.find(offset).unwrap() {
                    Found::Whole(_, found) => assert_eq!(found, bytes),
                    Found::Broken(_) => assert!((FRAME_HEAD..bytes.len()).contains(&left)),
                    Found::Nothing => assert!(left < FRAME_HEAD),
                }
                assert_eq!(scan.next_head(offset).unwrap(), None);
            }
        }
    }
}
