//! When the messages of a fixed rate are due. Lanes have them in turn.
//!
//! Invariant: there is one message at least, and the first is due at the start.

use std::time::Duration;

use crate::Moment;

/// When each message of one run is due.
#[derive(Clone, Copy, Debug)]
pub(super) struct Schedule {
    start: Moment,
    count: usize,
    per_second: f64,
    lanes: usize,
}

impl Schedule {
    pub(super) fn from_now(per_second: f64, time: Duration, lanes: usize) -> Self {
        Self {
            start: Moment::now(),
            count: (time.as_secs_f64() * per_second).round().max(1.0) as usize,
            per_second,
            lanes,
        }
    }

    /// When those of the lane at `place` are due.
    pub(super) fn of_lane(self, place: usize) -> impl Iterator<Item = Moment> {
        let after = move |message| Duration::from_secs_f64(message as f64 / self.per_second);
        let messages = (place..self.count).step_by(self.lanes);
        messages.map(move |message| self.start.after(after(message)))
    }
}
