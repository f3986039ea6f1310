//! The bytes that a node's snapshots have yet to write, its own and those from leaders.
//!
//! Invariant: no two of them count on the same free space.

use std::{
    io,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::SeqCst},
    },
};

/// The sum of one disk's bookings.
#[derive(Clone, Debug, Default)]
pub(crate) struct Bookings(Arc<AtomicU64>);

/// What one snapshot has yet to write. Dropping it leaves the rest to others.
#[derive(Debug)]
pub(crate) struct Booking {
    all: Bookings,
    bytes: u64,
}

impl Bookings {
    pub(crate) fn bytes(&self) -> u64 {
        self.0.load(SeqCst)
    }

    /// Books `bytes`, if `to_leave` more are `free` beside the other bookings.
    ///
    /// # Errors
    /// `StorageFull`, with what is needed and what is free.
    pub(crate) fn book(&self, bytes: u64, to_leave: u64, free: u64) -> io::Result<Booking> {
        let needed = bytes.saturating_add(to_leave);
        let add = |others: u64| (needed <= free.saturating_sub(others)).then(|| others + bytes);
        if let Err(others) = self.0.try_update(SeqCst, SeqCst, add) {
            let mut why = format!("{needed} bytes are needed, and {free} are free");
            if others > 0 {
                why += &format!(", of which other snapshots need {others}");
            }
            return Err(io::Error::new(io::ErrorKind::StorageFull, why));
        }
        let all = self.clone();
        Ok(Booking { all, bytes })
    }
}

impl Booking {
    /// The disk no longer shows these `bytes` as free.
    pub(crate) fn note_written(&mut self, bytes: u64) {
        let bytes = bytes.min(self.bytes);
        self.bytes -= bytes;
        self.all.0.fetch_sub(bytes, SeqCst);
    }
}

impl Drop for Booking {
    fn drop(&mut self) {
        self.note_written(self.bytes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_booking_counts_until_it_is_written_or_dropped() {
        let bookings = Bookings::default();
        let mut first = bookings.book(60, 10, 100).expect("it fits");
        let refused = bookings.book(31, 10, 100).expect_err("one too many");
        let why = "41 bytes are needed, and 100 are free, of which other snapshots need 60";
        assert_eq!(refused.to_string(), why);
        first.note_written(50);
        let second = bookings.book(30, 10, 50).expect("it fits");
        first.note_written(50);
        assert_eq!(bookings.bytes(), 30);
        drop((first, second));
        assert_eq!(bookings.bytes(), 0);
        assert!(bookings.book(u64::MAX, 1, 100).is_err());
    }
}
