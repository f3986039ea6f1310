//! Waking subscribers some at a time, so that no publish waits behind all of them. The hub does the same, but at the pace of its
//! own threads, and a replica's listener has others.
//!
//! Invariant: whoever was to be woken is woken; subscribers of different channels take turns.

use std::{
    collections::{BTreeMap, VecDeque},
    future::poll_fn,
    hash::{DefaultHasher, Hash as _, Hasher as _},
    pin::pin,
    sync::{Arc, Mutex, MutexGuard},
    task::{Context, Wake, Waker},
};

use halley_env::{Env, Task};
use tokio::sync::Notify;

use crate::limits::WAVE_SUBSCRIBERS;

/// The subscribers who have asked for the same channels.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Readership(u64);

impl Readership {
    pub(super) fn of(channels: &[String]) -> Self {
        let mut hasher = DefaultHasher::new();
        channels.hash(&mut hasher);
        Self(hasher.finish())
    }
}

/// The waves of one listener.
#[derive(Debug)]
pub(super) struct Waves {
    shared: Arc<Shared>,
    _making: Task,
}

#[derive(Debug, Default)]
struct Shared {
    waiting: Mutex<Waiting>,
    work: Notify,
}

/// Bounded by the subscribers: nothing wakes one a second time before it has run.
#[derive(Debug, Default)]
struct Waiting {
    /// None of them is empty.
    tasks: BTreeMap<Readership, VecDeque<Waker>>,
    /// Each of those once.
    turns: VecDeque<Readership>,
}

impl Waiting {
    fn push(&mut self, readership: Readership, task: Waker) {
        let tasks = self.tasks.entry(readership).or_default();
        if tasks.is_empty() {
            self.turns.push_back(readership);
        }
        tasks.push_back(task);
    }

    fn pop(&mut self) -> Option<Waker> {
        let readership = self.turns.pop_front()?;
        let tasks = self.tasks.get_mut(&readership).expect("it has a turn");
        let task = tasks.pop_front();
        if tasks.is_empty() {
            self.tasks.remove(&readership);
        } else {
            self.turns.push_back(readership);
        }
        task
    }
}

impl Shared {
    fn waiting(&self) -> MutexGuard<'_, Waiting> {
        self.waiting
            .lock()
            .expect("nobody panics while holding the waves")
    }

    async fn make_waves(self: Arc<Self>) {
        loop {
            let wave = std::iter::from_fn(|| self.waiting().pop()).take(WAVE_SUBSCRIBERS);
            let wave: Vec<Waker> = wave.collect();
            if wave.is_empty() {
                self.work.notified().await;
                continue;
            }
            wave.into_iter().for_each(Waker::wake);
            tokio::task::yield_now().await;
        }
    }
}

/// Puts a task in line instead of waking it.
struct InTurn {
    shared: Arc<Shared>,
    readership: Readership,
    task: Waker,
}

impl Wake for InTurn {
    fn wake(self: Arc<Self>) {
        self.shared
            .waiting()
            .push(self.readership, self.task.clone());
        self.shared.work.notify_one();
    }
}

impl Waves {
    /// Makes them where the tasks of `env` run.
    pub(super) fn start(env: &Env) -> Self {
        let shared = Arc::<Shared>::default();
        let making = Box::pin(Arc::clone(&shared).make_waves());
        Self {
            shared,
            _making: env.spawn.spawn("grpc-wake", making),
        }
    }

    /// What `future` gives; where it has to wait, its task is woken with a wave.
    pub(super) async fn in_turn<F: Future>(&self, readership: Readership, future: F) -> F::Output {
        let mut future = pin!(future);
        poll_fn(|context| {
            let waker = Waker::from(Arc::new(InTurn {
                shared: Arc::clone(&self.shared),
                readership,
                task: context.waker().clone(),
            }));
            future.as_mut().poll(&mut Context::from_waker(&waker))
        })
        .await
    }
}

#[cfg(test)]
mod tests {
    use tokio::{sync::oneshot, task::JoinSet};

    use super::*;

    #[tokio::test]
    async fn neither_a_publish_nor_another_channel_waits_behind_a_crowd() {
        let waves = Arc::new(Waves::start(&Env::system()));
        let (mut tasks, mut events) = (JoinSet::new(), Vec::new());
        let crowd = 20 * WAVE_SUBSCRIBERS + 1;
        for channel in std::iter::repeat_n("/crowd", crowd).chain(["/quiet"]) {
            let ((event, come), (begin, begun)) = (oneshot::channel(), oneshot::channel());
            let (waves, readership) = (Arc::clone(&waves), Readership::of(&[channel.into()]));
            tasks.spawn(async move {
                begin.send(()).unwrap();
                waves.in_turn(readership, come).await.unwrap();
                channel
            });
            begun.await.unwrap();
            events.push(event);
        }
        for event in events {
            event.send(()).unwrap();
        }
        tasks.spawn(async { "publish" });
        let order = tasks.join_all().await;
        let first = &order[..=WAVE_SUBSCRIBERS];
        assert!(first.contains(&"publish"), "{first:?}");
        assert!(first.contains(&"/quiet"), "{first:?}");
        assert!(waves.shared.waiting().tasks.is_empty());
    }
}
