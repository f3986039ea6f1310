//! A disk that hangs: work that may block is not begun until the disk goes on.

use std::sync::{Arc, Mutex};

use halley_env::{BoxFuture, InlineSpawn, Spawn, Step, Task, Worker};
use tokio::sync::watch;

/// The tasks of one place, and whether its disk hangs.
#[derive(Clone, Debug, Default)]
pub(crate) struct Hang(watch::Sender<bool>);

impl Hang {
    pub(crate) fn set(&self, hangs: bool) {
        self.0.send_replace(hangs);
    }

    fn is_set(&self) -> bool {
        *self.0.borrow()
    }

    /// Does `work` once the disk goes on.
    fn later(&self, work: impl FnOnce() + Send + 'static) -> tokio::task::JoinHandle<()> {
        let mut hangs = self.0.subscribe();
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
        let begin = move || match hang.is_set() {
            true => drop(hang.later(step.clone())),
            false => step(),
        };
        InlineSpawn.worker(name, Box::new(begin))
    }

    fn blocking(&self, work: Box<dyn FnOnce() + Send>) -> BoxFuture<'static, ()> {
        if !self.is_set() {
            return InlineSpawn.blocking(work);
        }
        let done = self.later(work);
        Box::pin(async move { done.await.expect("it does not panic") })
    }
}
