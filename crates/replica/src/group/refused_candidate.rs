//! That this node has refused a pre-vote to a candidate that cannot win without it. It need not leave the election to that one.
//!
//! Invariant: a refusal ends one wait at most, and none once its candidate would have asked again.

use std::{
    sync::{Mutex, MutexGuard},
    time::Duration,
};

use halley_env::Clock;
use tokio::sync::Notify;

use crate::limits;

/// The newest one of a group.
#[derive(Debug, Default)]
pub(super) struct RefusedCandidate {
    /// On the monotonic clock.
    counts_until: Mutex<Option<Duration>>,
    noted: Notify,
}

impl RefusedCandidate {
    fn counts_until(&self) -> MutexGuard<'_, Option<Duration>> {
        self.counts_until.lock().expect("nobody panics holding it")
    }

    /// A candidate was refused in a group of so many `voters`.
    pub(super) fn note(&self, voters: usize, clock: &dyn Clock) {
        // Among more it may win all the same, and several may have refused it.
        if voters == 3 {
            *self.counts_until() = Some(clock.monotonic() + limits::STAND_EVERY);
            self.noted.notify_waiters();
        }
    }

    /// Waits for `time`, or until a candidate is refused; not at all where one just was.
    pub(super) async fn wait(&self, time: Duration, clock: &dyn Clock) {
        let noted = self.noted.notified();
        if self.counts_until().take() > Some(clock.monotonic()) {
            return;
        }
        tokio::select! {
            biased;
            () = noted => *self.counts_until() = None,
            () = clock.sleep(time) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use halley_env::SystemClock;

    use super::*;

    /// How long each of two waits of 10 ms takes. They begin at 100 ms, and a candidate is refused `at` so many.
    async fn waits(voters: usize, at: u64) -> [u128; 2] {
        let (refusal, clock) = (RefusedCandidate::default(), SystemClock::new());
        let refusing = async {
            clock.sleep(Duration::from_millis(at)).await;
            refusal.note(voters, &clock);
        };
        let wait = async || {
            let began = tokio::time::Instant::now();
            refusal.wait(Duration::from_millis(10), &clock).await;
            began.elapsed().as_millis()
        };
        let waiting = async {
            clock.sleep(Duration::from_millis(100)).await;
            [wait().await, wait().await]
        };
        tokio::join!(refusing, waiting).1
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_recent_refusal_among_three_ends_a_wait_and_only_one() {
        assert_eq!(waits(3, 104).await, [4, 10]);
        assert_eq!(waits(3, 95).await, [0, 10]);
        assert_eq!(waits(3, 70).await, [10, 10]);
        assert_eq!(waits(4, 104).await, [10, 10]);
        assert_eq!(waits(5, 104).await, [10, 10]);
    }
}
