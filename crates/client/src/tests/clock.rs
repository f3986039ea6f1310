//! A clock that goes on when a test says so.

use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

use halley_env::{BoxFuture, Clock};
use tokio::sync::watch;

/// Clones are one clock.
#[derive(Clone, Debug)]
pub(super) struct Held {
    now: Arc<watch::Sender<Duration>>,
    slept: Arc<Mutex<Duration>>,
}

impl Held {
    pub(super) fn new() -> Self {
        Self {
            now: Arc::new(watch::Sender::new(Duration::ZERO)),
            slept: Arc::default(),
        }
    }

    pub(super) fn advance(&self, by: Duration) {
        self.now.send_modify(|now| *now += by);
    }

    /// Only the time of day goes on, as while a machine sleeps.
    pub(super) fn suspend(&self, time: Duration) {
        *self.slept.lock().expect("no panic") += time;
    }
}

impl Clock for Held {
    fn monotonic(&self) -> Duration {
        *self.now.borrow()
    }

    fn wall_ms(&self) -> u64 {
        let wall = self.monotonic() + *self.slept.lock().expect("no panic");
        u64::try_from(wall.as_millis()).unwrap_or(u64::MAX)
    }

    fn sleep(&self, duration: Duration) -> BoxFuture<'static, ()> {
        let until = self.monotonic() + duration;
        let mut now = self.now.subscribe();
        Box::pin(async move {
            now.wait_for(|now| *now >= until)
                .await
                .map(drop)
                .unwrap_or_default();
        })
    }
}
