//! The life of one process: whether it is stopped, whether it says that it must end, and whether it has gone.
//!
//! Invariant: whoever waits for its end is woken by it, also when it came before the waiting; and nothing of a process
//! goes on while it is stopped, but for what has gone, which nobody hears.

use std::{
    any::Any,
    mem::take,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    task::{Context, Poll, Waker, ready},
};

use futures_util::{Stream, StreamExt as _, stream};
use halley_env::{Gate, Gated};
use tokio::sync::Notify;

/// The life of one process.
#[derive(Debug, Default)]
pub(crate) struct Process {
    state: Mutex<Ended>,
    changed: Notify,
    stop: Mutex<Stop>,
}

/// Whether it is stopped, as by SIGSTOP.
#[derive(Debug, Default)]
struct Stop {
    stopped: bool,
    /// How often it was.
    times: u64,
    /// Who waits for it to go on, in the order in which they came.
    waiting: Vec<Waker>,
    /// What others have let go of meanwhile: it is cleaned up when the process goes on.
    left: Vec<Box<dyn Any + Send>>,
}

#[derive(Clone, Debug, Default)]
struct Ended {
    /// Why it says that it must end.
    fatal: Option<String>,
    gone: bool,
}

impl Process {
    fn change(&self, change: impl FnOnce(&mut Ended)) {
        change(&mut self.state.lock().unwrap_or_else(PoisonError::into_inner));
        self.changed.notify_waiters();
    }

    /// Completes with what `read` finds.
    async fn when<T>(&self, read: impl Fn(&Ended) -> Option<T>) -> T {
        loop {
            let mut changed = std::pin::pin!(self.changed.notified());
            changed.as_mut().enable();
            let found = read(&self.state.lock().unwrap_or_else(PoisonError::into_inner));
            if let Some(found) = found {
                return found;
            }
            changed.await;
        }
    }

    /// It has gone.
    pub(crate) fn goes(&self) {
        self.change(|ended| ended.gone = true);
        self.goes_on();
    }

    fn stop(&self) -> MutexGuard<'_, Stop> {
        self.stop.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Nothing of it goes on from now on; whether anything did before.
    pub(crate) fn stops(&self) -> bool {
        let mut stop = self.stop();
        stop.times += 1;
        !std::mem::replace(&mut stop.stopped, true)
    }

    /// Everything goes on; how often something had wanted to.
    pub(crate) fn goes_on(&self) -> usize {
        let (waiting, left) = {
            let mut stop = self.stop();
            stop.stopped = false;
            (take(&mut stop.waiting), take(&mut stop.left))
        };
        drop(left);
        let count = waiting.len();
        waiting.into_iter().for_each(Waker::wake);
        count
    }

    pub(crate) fn is_stopped(&self) -> bool {
        self.stop().stopped
    }

    /// How often it was stopped.
    pub(crate) fn stopped_times(&self) -> u64 {
        self.stop().times
    }

    /// `future`, as the process does it: not while it is stopped.
    pub(crate) fn does<F>(self: &Arc<Self>, future: F) -> Gated<F> {
        Gated::new(Arc::<Self>::clone(self), future)
    }

    /// What comes out of `stream`, as the process makes it.
    pub(crate) fn makes<S>(self: &Arc<Self>, stream: S) -> impl Stream<Item = S::Item> + use<S>
    where
        S: Stream + Unpin + Send + 'static,
    {
        let gate: Arc<dyn Gate> = Arc::<Self>::clone(self);
        let mut made = Made {
            process: Arc::clone(self),
            stream: Some(stream),
        };
        stream::poll_fn(move |context| {
            ready!(gate.poll_open(context));
            let stream = made.stream.as_mut().expect("there until it is dropped");
            halley_env::behind(&gate, || stream.poll_next_unpin(context))
        })
    }

    /// Completes once the process has gone.
    pub(crate) async fn gone(&self) {
        self.when(|ended| ended.gone.then_some(())).await;
    }

    /// It says that it must end, and why: the first reason counts.
    pub(crate) fn fails(&self, why: String) {
        self.change(|ended| ended.fatal = ended.fatal.take().or(Some(why)));
    }

    /// Completes once it says that it must end.
    pub(crate) async fn failed(&self) -> String {
        self.when(|ended| ended.fatal.clone()).await
    }
}

/// A stream that a process makes. Whoever hears it lets go of it in another process.
struct Made<S: Send + 'static> {
    process: Arc<Process>,
    stream: Option<S>,
}

impl<S: Send + 'static> Drop for Made<S> {
    fn drop(&mut self) {
        let mut stop = self.process.stop();
        if stop.stopped
            && let Some(stream) = self.stream.take()
        {
            stop.left.push(Box::new(stream));
        }
    }
}

impl Gate for Process {
    fn poll_open(&self, context: &mut Context<'_>) -> Poll<()> {
        let mut stop = self.stop();
        if !stop.stopped {
            return Poll::Ready(());
        }
        stop.waiting.push(context.waker().clone());
        Poll::Pending
    }
}

/// How a process ends without being asked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Crash {
    /// The process alone: what was written is there.
    Killed,
    /// The machine: what was not synced may be gone.
    PowerLost,
}

/// What a crash did.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Crashed {
    /// It ran.
    pub(crate) ran: bool,
    /// It was about to run.
    pub(crate) starting: bool,
    /// Pieces of 512 bytes of files that are not what was written, or gone.
    pub(crate) lost: usize,
}

impl Crashed {
    /// What proves that it had an effect.
    pub(crate) fn proof(self) -> Option<String> {
        let Self {
            ran,
            starting,
            lost,
        } = self;
        let process = match (ran, starting) {
            (true, _) => "its process is gone",
            (false, true) => "its start was cut off",
            (false, false) if lost == 0 => return None,
            (false, false) => "nobody ran",
        };
        Some(format!("{process}, {lost} sectors lost"))
    }
}
