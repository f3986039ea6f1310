//! Which entries of a feed somebody may still ask for.
//!
//! Invariant: an entry that a follower has not had is needed, however old it is, unless that follower has fallen off the feed.

use std::{
    ops::Range,
    sync::{
        Arc, Weak,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use crate::limits::FEED_TOLD_KEPT;

/// The places of a feed's followers, and where the feed ended a while ago.
#[derive(Debug, Default)]
pub(super) struct Needed {
    places: Vec<Weak<AtomicU64>>,
    /// The entries before this number are older than [`FEED_TOLD_KEPT`].
    old_end: u64,
    /// The feed's end at `noted_at`.
    noted_end: u64,
    noted_at: Duration,
}

/// Number of the first entry that a follower has not had. It counts for as long as this lives.
#[derive(Debug)]
pub(super) struct Place(Arc<AtomicU64>);

impl Place {
    pub(super) fn set(&self, next: u64) {
        self.0.store(next, Ordering::Relaxed);
    }
}

impl Needed {
    /// The place of a new follower, which needs the entries from number `next` on.
    pub(super) fn follow(&mut self, next: u64) -> Place {
        self.places.retain(|place| place.strong_count() > 0);
        let place = Arc::new(AtomicU64::new(next));
        self.places.push(Arc::downgrade(&place));
        Place(place)
    }

    /// Number of the first entry that is needed at `now`, of a feed with the entries `kept` and the places of `listings`.
    pub(super) fn first(&mut self, now: Duration, kept: Range<u64>, listings: &[u64]) -> u64 {
        if now >= self.noted_at + FEED_TOLD_KEPT {
            self.old_end = self.noted_end;
            (self.noted_end, self.noted_at) = (kept.end, now);
        }
        let places = self.places.iter().filter_map(Weak::upgrade);
        places
            .map(|place| place.load(Ordering::Relaxed))
            .chain(listings.iter().copied())
            .filter(|place| *place >= kept.start)
            .fold(self.old_end, u64::min)
    }
}
