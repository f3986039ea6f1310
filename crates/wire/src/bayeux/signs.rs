//! Signs of life on a WebSocket: when it is pinged, and when it ends because of silence or age. All times are those of a clock
//! that does not jump.

use std::time::Duration;

use crate::{closing::Closing, limits::SOCKET_QUIET_MAX};

/// A socket that begins while its node goes down ends once nothing has happened on it for so long: its client has its answers
/// then, and the node need not wait for its turn.
const LATE_TIME: Duration = Duration::from_secs(1);

/// See the module. Times are kept in microseconds: there is one of these for each socket.
#[derive(Clone, Copy, Debug)]
pub struct Signs {
    old_from: u64,
    heard: u64,
    spoke: u64,
    is_late: bool,
}

fn micros(time: Duration) -> u64 {
    u64::try_from(time.as_micros()).unwrap_or(u64::MAX)
}

impl Signs {
    /// Of one that begins `now` and may reach this `age`; it `is_late` if its node goes down already.
    #[must_use]
    pub fn new(now: Duration, age: Option<Duration>, is_late: bool) -> Self {
        Self {
            old_from: age.map_or(u64::MAX, |age| micros(now.saturating_add(age))),
            heard: micros(now),
            spoke: micros(now),
            is_late,
        }
    }

    /// Its client has said something.
    pub fn note_heard(&mut self, now: Duration) {
        self.heard = micros(now);
    }

    /// Its client is told something.
    pub fn note_spoke(&mut self, now: Duration) {
        self.spoke = micros(now);
    }

    /// Whether it should have ended by `then`.
    #[must_use]
    pub fn is_old(&self, then: Duration) -> bool {
        self.old_from <= micros(then)
    }

    /// Whether its client has let too many pings go unanswered, which come every `keepalive`.
    #[must_use]
    pub fn is_silent(&self, now: Duration, keepalive: Duration) -> bool {
        micros(now).saturating_sub(self.heard) > micros(keepalive * SOCKET_QUIET_MAX)
    }

    /// Whether its client will have been told nothing for `keepalive` by `then`.
    #[must_use]
    pub fn needs_ping(&self, then: Duration, keepalive: Duration) -> bool {
        self.spoke.saturating_add(micros(keepalive)) <= micros(then)
    }

    /// How long it is until the [alarm](Signs::alarm), if nothing happens.
    #[must_use]
    pub fn pause(&self, now: Duration, keepalive: Duration) -> Duration {
        let quiet = micros(if self.is_late { LATE_TIME } else { keepalive });
        let due = self.spoke.max(self.heard).saturating_add(quiet);
        Duration::from_micros(due.min(self.old_from).saturating_sub(micros(now)))
    }

    /// Nothing has happened for that long: it is to be pinged.
    ///
    /// # Errors
    /// Why it ends instead.
    pub fn alarm(&self, now: Duration, keepalive: Duration) -> Result<(), Closing> {
        match () {
            () if self.is_late => Err(Closing::Drain),
            () if self.is_old(now) => Err(Closing::Recycle),
            () if self.is_silent(now, keepalive) => Err(Closing::Silent),
            () => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEEPALIVE: Duration = Duration::from_secs(10);

    /// The seconds at which it is pinged, and when and why it ends, of one whose client `answers` pings or not.
    fn life(age: Option<u64>, is_late: bool, answers: bool) -> (Vec<u64>, u64, Closing) {
        let (mut now, mut pings) = (Duration::from_secs(100), Vec::new());
        let mut signs = Signs::new(now, age.map(Duration::from_secs), is_late);
        loop {
            now += signs.pause(now, KEEPALIVE);
            if let Err(closing) = signs.alarm(now, KEEPALIVE) {
                return (pings, now.as_secs() - 100, closing);
            }
            assert!(signs.needs_ping(now, KEEPALIVE));
            signs.note_spoke(now);
            pings.push(now.as_secs() - 100);
            if answers {
                signs.note_heard(now);
            }
        }
    }

    #[test]
    fn a_quiet_socket_is_pinged_until_it_is_silent_or_old() {
        let silent = (vec![10, 20, 30], 40, Closing::Silent);
        assert_eq!(life(None, false, false), silent);
        let old = (vec![10, 20, 30, 40], 45, Closing::Recycle);
        assert_eq!(life(Some(45), false, true), old);
        assert_eq!(life(Some(45), true, true), (vec![], 1, Closing::Drain));
    }
}
