//! How many publishes of a stream may be on their way: as many as a client may have unanswered, and fewer once a shard's leader had
//! no room for one, or one was refused after a missing answer, twice, or while as many were unanswered as the pace allows. So its
//! client is held back, and need not send anything again.
//!
//! Invariant: one may always be on its way.

use std::time::Duration;

use halley_env::Rng;

use crate::limits::STREAM_IN_FLIGHT_MAX;

/// So many must be stored until one more may be on its way. With more, a stream that was refused stays behind the others for long.
const STORED_EACH: usize = 4;
/// The first wait is at most so long, and each further one in a row at most twice as long as the one before.
const WAIT_FIRST: Duration = Duration::from_millis(10);
/// No wait is longer.
const WAIT_LAST: Duration = Duration::from_millis(200);

/// The pace of one stream.
#[derive(Debug)]
pub(super) struct Pace {
    most: usize,
    stored: usize,
    wait_max: Duration,
}

impl Default for Pace {
    fn default() -> Self {
        Self {
            most: STREAM_IN_FLIGHT_MAX,
            stored: 0,
            wait_max: WAIT_FIRST,
        }
    }
}

impl Pace {
    /// Whether another one may go beside so many.
    pub(super) fn allows(&self, on_their_way: usize) -> bool {
        on_their_way < self.most
    }

    /// One was stored.
    pub(super) fn stored(&mut self) {
        self.wait_max = WAIT_FIRST;
        self.stored += 1;
        if self.stored == STORED_EACH {
            self.stored = 0;
            self.most = (self.most + 1).min(STREAM_IN_FLIGHT_MAX);
        }
    }

    /// So many were too many.
    pub(super) fn slow_down(&mut self, on_their_way: usize) {
        self.most = (self.most.min(on_their_way) / 2).max(1);
    }

    /// How long to wait for room.
    pub(super) fn wait(&mut self, rng: &dyn Rng) -> Duration {
        let most = u64::try_from(self.wait_max.as_micros()).expect("a wait is short");
        self.wait_max = (self.wait_max * 2).min(WAIT_LAST);
        Duration::from_micros(rng.below(most)) + Duration::from_millis(1)
    }
}

#[cfg(test)]
mod tests {
    use halley_env::SystemRng;

    use super::*;

    #[test]
    fn it_halves_where_there_are_too_many_and_comes_back_by_and_by() {
        let rng = SystemRng;
        let mut pace = Pace::default();
        assert!(pace.allows(STREAM_IN_FLIGHT_MAX - 1) && !pace.allows(STREAM_IN_FLIGHT_MAX));
        pace.slow_down(100);
        assert!(pace.allows(49) && !pace.allows(50));
        for _ in 0..STORED_EACH {
            pace.stored();
        }
        assert!(pace.allows(50) && !pace.allows(51));
        for _ in 0..100 {
            pace.slow_down(1);
            assert!(pace.wait(&rng) <= WAIT_LAST + Duration::from_millis(1));
        }
        assert!(pace.allows(0), "one at least");
    }
}
