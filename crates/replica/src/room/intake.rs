//! How many bytes of entries a node may take from leaders until its next look at the disk. A follower that catches up takes them
//! as fast as they come, and could fill a small disk between two looks.
//!
//! Invariant: what is taken during a look counts against the room that this look finds.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// Of one disk.
#[derive(Debug)]
pub(crate) struct Intake {
    /// Since the node's start.
    taken: AtomicU64,
    /// Of what may have been taken.
    limit: AtomicU64,
}

impl Default for Intake {
    fn default() -> Self {
        Self {
            taken: AtomicU64::new(0),
            limit: AtomicU64::new(u64::MAX),
        }
    }
}

impl Intake {
    /// Takes `bytes`, if they are left.
    pub(crate) fn take(&self, bytes: u64) -> bool {
        let limit = self.limit.load(Relaxed);
        let add = |taken: u64| taken.checked_add(bytes).filter(|sum| *sum <= limit);
        self.taken.try_update(Relaxed, Relaxed, add).is_ok()
    }

    pub(crate) fn left(&self) -> u64 {
        let (limit, taken) = (self.limit.load(Relaxed), self.taken.load(Relaxed));
        limit.saturating_sub(taken)
    }

    /// A look begins; what to call with the bytes that it finds room for.
    pub(crate) fn renewing(&self) -> impl FnOnce(u64) {
        let before = self.taken.load(Relaxed);
        move |room| self.limit.store(before.saturating_add(room), Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_comes_during_a_look_counts_against_what_it_finds() {
        let intake = Intake::default();
        assert!(intake.take(1_000));
        let renew = intake.renewing();
        assert!(intake.take(30));
        renew(100);
        assert_eq!(intake.left(), 70);
        assert!(!intake.take(71));
        assert!(intake.take(70));
    }
}
