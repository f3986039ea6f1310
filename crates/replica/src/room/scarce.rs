//! What a look at the disk came to, and in words what there is too little of.

use std::fmt;

use halley_env::Space;

use super::{Fill, INODES_MIN};

/// What a look at the disk came to.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Seen {
    pub(crate) fill: Fill,
    /// Bytes that may still be written, at most.
    pub(crate) free: u64,
    /// With fewer the disk is full.
    pub(crate) full_bytes: u64,
    /// With fewer the disk is at the brim, even once the ballast has gone.
    pub(crate) brim_bytes: u64,
    /// Files that may still be made, where the file system counts them.
    pub(crate) inodes: Option<u64>,
    /// What there is least of, unless the disk is free.
    pub(crate) scarce: Option<Scarce>,
    /// What the inodes alone ask for.
    pub(crate) by_inodes: Fill,
    /// What a quota alone asks for. Unless that is `Free`, nobody knows how much of `free` is there.
    pub(crate) by_quota: Fill,
    /// Whether it is known that no quota hides a lower limit.
    pub(crate) has_no_quota: bool,
}

impl Seen {
    /// Whether the disk is full, and nothing is scarcer than its bytes.
    pub(crate) const fn lacks_bytes(&self) -> bool {
        matches!(self.scarce, Some(Scarce::Bytes { .. }))
    }

    /// Files that can be made without coming near to where proposals stop.
    pub(crate) fn spare_inodes(&self) -> u64 {
        self.inodes
            .map_or(u64::MAX, |free| free.saturating_sub(2 * INODES_MIN))
    }

    /// Whether new files can use the bytes that are free.
    pub(crate) fn takes_new_files(&self) -> bool {
        self.by_quota == Fill::Free && self.by_inodes != Fill::Brim
    }

    /// Bytes that a log may still take which has so many unused `in_its_files`, and grows by a `segment` at a time.
    pub(crate) fn room_for_log(&self, in_its_files: u64, segment: u64) -> u64 {
        // Some file systems need free space also to overwrite.
        let in_its_files = in_its_files.min(self.free);
        match self.scarce {
            _ if self.by_quota == Fill::Brim => 0,
            _ if self.by_inodes == Fill::Brim => in_its_files,
            None | Some(Scarce::Quota { .. }) => u64::MAX,
            Some(_) => self.room_by_bytes(in_its_files, segment),
        }
    }

    /// The same for what leaders send, which can be more than the threshold from one look to the next.
    pub(crate) fn room_for_entries(&self, in_its_files: u64, segment: u64) -> u64 {
        match self.scarce {
            None => self.room_by_bytes(in_its_files, segment),
            Some(_) => self.room_for_log(in_its_files, segment),
        }
    }

    fn room_by_bytes(&self, in_its_files: u64, segment: u64) -> u64 {
        in_its_files.clamp(self.free - self.free % segment, self.free)
    }

    /// Takes `fill` for the whole when it is worse, and why.
    pub(super) fn worse(&mut self, fill: Fill, scarce: Scarce) {
        if fill > self.fill {
            (self.fill, self.scarce) = (fill, Some(scarce));
        }
    }
}

/// What there is too little of, and how much would be enough.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Scarce {
    /// The file system has not enough of them.
    Bytes { space: Space, needed: u64 },
    /// It has, and no files can be made for them.
    Inodes { inodes: Space, needed: u64 },
    /// It has, and this user may not write them.
    Quota { space: Space, needed: u64 },
}

impl Scarce {
    /// How much is in use, and how much may be.
    pub(crate) const fn in_use(self) -> (u64, u64) {
        let (Self::Bytes { space, needed }
        | Self::Quota { space, needed }
        | Self::Inodes {
            inodes: space,
            needed,
        }) = self;
        let used = space.total.saturating_sub(space.available);
        (used, space.total.saturating_sub(needed))
    }
}

impl fmt::Display for Scarce {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the disk is full: ")?;
        match self {
            Self::Bytes { space, needed } => {
                let free = space.available;
                write!(f, "{free} bytes are free, and {needed} are needed")
            }
            Self::Inodes { inodes, needed } => {
                let free = inodes.available;
                write!(f, "{free} inodes are free, and {needed} are needed")
            }
            Self::Quota { needed, .. } => {
                write!(
                    f,
                    "a quota leaves fewer than the {needed} bytes that are needed"
                )
            }
        }
    }
}
