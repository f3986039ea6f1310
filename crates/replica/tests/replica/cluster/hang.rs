//! A disk that hangs: work that may block is not begun until the disk goes on. Or one whose log takes long to sync.

use std::{
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use halley_env::{BoxFuture, InlineSpawn, Spawn, Step, Task, Worker};
use tokio::sync::watch;

use super::pause::{Pause, Within};

/// The tasks of one place, and whether its disk hangs.
#[derive(Clone, Debug, Default)]
pub(crate) struct Hang {
    hangs: watch::Sender<bool>,
    sync_ms: Arc<AtomicU64>,
    holds_snapshots: watch::Sender<bool>,
    pub(crate) pause: Pause,
}

impl Hang {
    /// The log writes all that waits so long after the first of it came.
    pub(crate) fn delay_syncs(&self, ms: u64) {
        self.sync_ms.store(ms, Relaxed);
    }

    /// Snapshots are written, but their writers do not return meanwhile, as when freeing an old one takes long.
    pub(crate) fn hold_snapshots(&self, holds: bool) {
        self.holds_snapshots.send_replace(holds);
    }

    pub(crate) fn set(&self, hangs: bool) {
        self.hangs.send_replace(hangs);
    }

    fn is_set(&self) -> bool {
        *self.hangs.borrow()
    }

    /// Does `work` once the disk goes on.
    fn later(&self, work: impl FnOnce() + Send + 'static) -> tokio::task::JoinHandle<()> {
        let mut hangs = self.hangs.subscribe();
        tokio::spawn(async move {
            if hangs.wait_for(|hangs| !hangs).await.is_ok() {
                work();
            }
        })
    }
}

impl Spawn for Hang {
    fn spawn(&self, name: &'static str, future: BoxFuture<'static, ()>) -> Task {
        InlineSpawn.spawn(name, future)
    }

    fn worker(&self, name: &'static str, step: Step) -> Worker {
        let (hang, step) = (self.clone(), Arc::new(Mutex::new(step)));
        let step = move || {
            // It is locked where a worker is dropped within its own step.
            if let Ok(mut step) = step.try_lock() {
                step();
            }
        };
        let is_syncing = Arc::new(AtomicBool::new(false));
        let begin = move || {
            let delay = Duration::from_millis(hang.sync_ms.load(Relaxed));
            if hang.is_set() {
                drop(hang.later(step.clone()));
            } else if name != "log" || delay.is_zero() {
                step();
            } else if !is_syncing.swap(true, Relaxed) {
                let (is_syncing, step) = (Arc::clone(&is_syncing), step.clone());
                tokio::spawn(async move {
                    tokio::time::sleep(delay).await;
                    is_syncing.store(false, Relaxed);
                    step();
                });
            }
        };
        InlineSpawn.worker(name, Box::new(begin))
    }

    fn blocking(&self, work: Box<dyn FnOnce() + Send>) -> BoxFuture<'static, ()> {
        if self.pause.is(Within::Installing) {
            return self.pause.run(Within::Installing, work);
        }
        if !self.is_set() {
            return InlineSpawn.blocking(work);
        }
        let done = self.later(work);
        Box::pin(async move { done.await.expect("it does not panic") })
    }

    fn unhurried(&self, _: &'static str, work: Box<dyn FnOnce() + Send>) -> BoxFuture<'static, ()> {
        if self.pause.is(Within::Writing) {
            return self.pause.run(Within::Writing, work);
        }
        let (done, mut holds) = (self.blocking(work), self.holds_snapshots.subscribe());
        Box::pin(async move {
            done.await;
            let _released_or_ended = holds.wait_for(|holds| !holds).await;
        })
    }
}
