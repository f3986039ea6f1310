//! Publishers as tasks, counted in the same way whoever is published to.
#![allow(
    dead_code,
    reason = "each benchmark is a program of its own and uses its share"
)]

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use tokio::task::JoinSet;

/// What publishers are given to come up to speed.
pub(crate) const WARM: Duration = Duration::from_millis(750);
/// What they are given to end.
const END: Duration = Duration::from_secs(60);

/// What publishers count, and whether they go on.
#[derive(Clone, Default)]
pub(crate) struct Count {
    acknowledged: Arc<AtomicU64>,
    over: Arc<AtomicBool>,
}

impl Count {
    pub(crate) fn note(&self) {
        self.acknowledged.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn is_over(&self) -> bool {
        self.over.load(Ordering::Relaxed)
    }

    fn get(&self) -> u64 {
        self.acknowledged.load(Ordering::Relaxed)
    }
}

/// Publishes a second of those that `publish` begins, and what each costs by `cpu`.
pub(crate) async fn rate(
    publish: impl FnOnce(&Count) -> JoinSet<()>,
    time: Duration,
    cpu: impl Fn() -> Duration,
) -> (f64, Duration) {
    let count = Count::default();
    let publishers = publish(&count);
    tokio::time::sleep(WARM).await;
    let (begin, before, spent) = (Instant::now(), count.get(), cpu());
    tokio::time::sleep(time).await;
    let published = count.get() - before;
    let rate = published as f64 / begin.elapsed().as_secs_f64();
    let cpu = (cpu() - spent).div_f64(published.max(1) as f64);
    count.over.store(true, Ordering::Relaxed);
    let ended = tokio::time::timeout(END, publishers.join_all()).await;
    ended.expect("no publisher waits for an answer that was lost");
    (rate, cpu)
}
