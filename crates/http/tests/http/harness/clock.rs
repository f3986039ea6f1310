//! A clock that a test can set forward.

use std::{
    sync::{
        OnceLock,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use halley_env::{BoxFuture, Clock, SystemClock};
use tokio::sync::watch;

/// The machine's, and what was added to it.
#[derive(Debug)]
pub(crate) struct Leaping {
    machine: SystemClock,
    added: watch::Sender<Duration>,
    stopped: OnceLock<Duration>,
    /// What was added to the calendar.
    added_ms: AtomicU64,
}

impl Leaping {
    pub(crate) fn new() -> Self {
        Self {
            machine: SystemClock::new(),
            added: watch::Sender::new(Duration::ZERO),
            stopped: OnceLock::new(),
            added_ms: AtomicU64::new(0),
        }
    }

    /// From now on it only leaps, so that nothing falls due because the machine is slow. Sleeping ends as before.
    pub(crate) fn stop(&self) {
        self.stopped.get_or_init(|| self.machine.monotonic());
    }

    /// So much time has passed at once.
    pub(crate) fn leap(&self, time: Duration) {
        self.added.send_modify(|added| *added += time);
    }

    /// The same in the calendar too, by which tokens end.
    pub(crate) fn leap_in_calendar(&self, seconds: u64) {
        self.added_ms.fetch_add(1_000 * seconds, Relaxed);
        self.leap(Duration::from_secs(seconds));
    }
}

impl Clock for Leaping {
    fn monotonic(&self) -> Duration {
        let stopped = self.stopped.get().copied();
        stopped.unwrap_or_else(|| self.machine.monotonic()) + *self.added.borrow()
    }

    fn wall_ms(&self) -> u64 {
        self.machine.wall_ms() + self.added_ms.load(Relaxed)
    }

    fn sleep(&self, duration: Duration) -> BoxFuture<'static, ()> {
        let slept = self.machine.sleep(duration);
        let mut added = self.added.subscribe();
        let until = *added.borrow() + duration;
        Box::pin(async move {
            tokio::select! {
                () = slept => {}
                _ = added.wait_for(|added| *added >= until) => {}
            }
        })
    }
}
