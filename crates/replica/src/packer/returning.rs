//! Publishers who were just answered, and publish again at once: together with those that wait already they fill one entry, and
//! apart two, each of which costs as much.
//!
//! Invariant: nobody is waited for who was not seen to come back soon, but for a trial now and then.

use std::{ops::Range, time::Duration};

use crate::limits;

/// Fewer are not waited for.
const FEW: usize = 4;
/// One in so many may be slow: the next entry takes it along.
const SLOW: usize = 8;
/// How often in a row they may stay away until they are waited for no more, once they have come back as often.
const TRUST_MAX: u32 = 4;
/// Who comes later than so many times an entry's way has stayed away, even if the timer, which is coarse, has not said so yet.
/// Publishes at a steady rate fill each wait too, which makes the next one longer, up to `SLOW - 1` times that way.
const WAYS_MAX: u32 = 4;
/// After so many entries they are tried again.
const TRIAL_EVERY: u32 = 256;

/// How long at most they are waited for after an entry that `took` so long. Their way through a follower and back has four messages, an
/// entry's has two, and a busy machine slows both.
pub(super) fn within(took: Duration) -> Duration {
    (took * 2).clamp(limits::RETURN_WITHIN_MIN, limits::RETURN_WITHIN_MAX)
}

/// Who is expected back.
#[derive(Debug)]
pub(super) struct Returning {
    /// How many commands wait once they are there.
    complete: Option<usize>,
    /// When it is too late for that, on the monotonic clock.
    ends: Duration,
    trust: u32,
    /// Entries since they were waited for last.
    passed: u32,
}

impl Default for Returning {
    fn default() -> Self {
        Self {
            complete: None,
            ends: Duration::ZERO,
            trust: 1,
            passed: 0,
        }
    }
}

impl Returning {
    /// So many were answered by an entry that has just ended its `way`, while so many others wait.
    pub(super) fn answered(&mut self, count: usize, waiting: usize, way: Range<Duration>) {
        self.complete = None;
        if count < FEW {
            return;
        }
        if self.trust == 0 {
            self.passed += 1;
            if self.passed < TRIAL_EVERY {
                return;
            }
            (self.passed, self.trust) = (0, 1);
        }
        self.complete = Some(waiting + count - count / SLOW);
        self.ends = way.end + way.end.saturating_sub(way.start) * WAYS_MAX;
    }

    /// Whether some are still to come, where so many wait `now`.
    pub(super) fn are_missing(&mut self, waiting: usize, now: Duration) -> bool {
        if now > self.ends {
            self.stay_away();
        }
        match self.complete {
            Some(complete) if waiting < complete => return true,
            Some(_) => self.trust = (self.trust + 1).min(TRUST_MAX),
            None => {}
        }
        self.complete = None;
        false
    }

    /// Whether anybody is waited for.
    pub(super) fn are_awaited(&self) -> bool {
        self.complete.is_some()
    }

    /// The next entry goes, whoever is missing.
    pub(super) fn go_without(&mut self) {
        self.complete = None;
    }

    /// They did not come in time.
    pub(super) fn stay_away(&mut self) {
        if self.complete.take().is_some() {
            self.trust -= 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const WAY: Range<Duration> = Duration::ZERO..Duration::from_millis(1);

    #[test]
    fn who_comes_back_is_waited_for_and_nobody_else() {
        let mut returning = Returning::default();
        returning.answered(FEW - 1, 5, WAY);
        assert!(!returning.are_missing(0, WAY.end), "few are not worth it");
        returning.answered(8, 5, WAY);
        assert!(returning.are_missing(11, WAY.end) && returning.are_awaited());
        assert!(!returning.are_missing(12, WAY.end), "one may be slow");
        assert!(!returning.are_awaited());
        returning.answered(8, 5, WAY);
        returning.go_without();
        assert!(!returning.are_missing(0, WAY.end) && !returning.are_awaited());
        for _ in 0..2 {
            returning.answered(8, 0, WAY);
            assert!(returning.are_missing(0, WAY.end));
            returning.stay_away();
            assert!(!returning.are_missing(0, WAY.end));
        }
        for _ in 1..TRIAL_EVERY {
            returning.answered(8, 0, WAY);
            assert!(!returning.are_missing(0, WAY.end));
        }
        returning.answered(8, 0, WAY);
        assert!(returning.are_missing(0, WAY.end), "they are tried again");
    }
}
