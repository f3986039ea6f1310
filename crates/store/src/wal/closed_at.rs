//! How far the log reached when it was last closed, in a file beside the segments. The mark of a clean end mostly lies in one block of
//! the disk with the last frames, and without that block the log looks like one that ends before them.
//!
//! Invariant: what is noted was synced before, and the log only grows: so an old note is still true, and none is ever removed.
//!
//! The file is a [`Record`] of segment (u64) and offset (u64), little-endian.

use std::{io, path::Path};

use halley_env::Disk;

use super::frame::End;
use crate::Record;

const FILE: &str = "closed-at";

/// Notes that the log in `directory` reaches to `end`.
///
/// # Errors
/// What the operating system says.
pub(super) fn write(disk: &dyn Disk, directory: &Path, end: End) -> io::Result<()> {
    let content = [end.segment, end.offset].map(u64::to_le_bytes);
    Record::write(disk, &directory.join(FILE), content.as_flattened())
}

/// What was noted last. A note that cannot be read counts as none: the log itself may be whole.
pub(super) fn read(disk: &dyn Disk, directory: &Path) -> Option<End> {
    let content = Record::read(disk, &directory.join(FILE))
        .inspect_err(|error| tracing::warn!(%error, "it is not known where the log was closed"))
        .ok()??;
    let ([segment, offset], []) = content.as_chunks() else {
        tracing::warn!(
            bytes = content.len(),
            "the log's {FILE} has a form that is not known"
        );
        return None;
    };
    Some(End {
        segment: u64::from_le_bytes(*segment),
        offset: u64::from_le_bytes(*offset),
    })
}
