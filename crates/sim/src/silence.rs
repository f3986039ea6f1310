//! After the faults: messages into the silence, and subscribers that wait for them in sessions that are open.
//!
//! Invariant: nothing but its node wakes who waits, so that a wake-up that was lost shows as time that passes.

use std::{
    cell::{Cell, RefCell},
    pin::pin,
    rc::Rc,
    time::Duration,
};

use halley_shard::ChannelName;
use tokio::{sync::Notify, time::Instant};

use crate::{broker::Broker, publishers, seeded::SeededRng, subscribers};

/// What is acknowledged after the faults reaches every open session within this time; so does every subscriber the
/// head of its log.
pub(crate) const LIVENESS: Duration = Duration::from_secs(5);
/// The values of these messages begin here: those of a run's publishers are below.
const VALUES_FROM: u64 = 900_000_000;
/// About how long everything takes that is said, milliseconds.
const SAID_WITHIN_MS: u64 = 1_200;

/// One message that was acknowledged into the silence.
#[derive(Clone, Debug)]
struct Said {
    channel: ChannelName,
    offset: u64,
    begun: Instant,
    acknowledged: Instant,
}

/// What is said after the faults.
#[derive(Debug, Default)]
pub(crate) struct Silence {
    begun: Cell<bool>,
    said: RefCell<Vec<Said>>,
    over: Cell<bool>,
    changed: Notify,
}

impl Silence {
    /// Faults are over, and everything that was published in them has its outcome.
    pub(crate) fn begins(&self) {
        self.begun.set(true);
        self.changed.notify_waiters();
    }

    /// Whether it has begun.
    pub(crate) fn has_begun(&self) -> bool {
        self.begun.get()
    }

    /// Whether everything was said and acknowledged.
    pub(crate) fn is_over(&self) -> bool {
        self.over.get()
    }

    /// Completes once it has begun.
    pub(crate) async fn beginning(&self) {
        self.when(&self.begun).await;
    }

    /// Completes once everything was said and acknowledged.
    pub(crate) async fn end(&self) {
        self.when(&self.over).await;
    }

    async fn when(&self, holds: &Cell<bool>) {
        loop {
            let mut changed = pin!(self.changed.notified());
            changed.as_mut().enable();
            if holds.get() {
                return;
            }
            changed.await;
        }
    }

    /// Of what was said since `since`: whether all of it `arrived`, and until when it must have.
    pub(crate) fn all_of(
        &self,
        since: Instant,
        arrived: impl Fn(&ChannelName, u64) -> bool,
    ) -> (bool, Option<Instant>) {
        let said = self.said.borrow();
        let due = || said.iter().filter(|said| said.begun >= since);
        let all = due().all(|said| arrived(&said.channel, said.offset));
        let last = due().map(|said| said.acknowledged).max();
        (all, last.map(|last| last + LIVENESS))
    }
}

/// Publishes to every channel that somebody subscribes to, each message on its own.
pub(crate) async fn speak(broker: &Rc<Broker>) -> Result<(), String> {
    let rng = SeededRng::new(broker.plan.seed ^ 0x7369_6c65);
    let mut left = subscribers::heard_channels(&broker.plan);
    let pause_ms = 2 * SAID_WITHIN_MS / (left.len() as u64 + 1);
    for value in VALUES_FROM.. {
        tokio::time::sleep(rng.millis(pause_ms / 4, pause_ms)).await;
        if left.is_empty() {
            break;
        }
        let channel = left.swap_remove(rng.place(left.len()));
        let begun = Instant::now();
        let key = rng.chance(50).then(|| value.to_string());
        let offset = publishers::publish(broker, &rng, &channel, value, key).await?;
        // One of unknown outcome is nobody's to wait for.
        if let Some(offset) = offset {
            let acknowledged = Instant::now();
            broker.silence.said.borrow_mut().push(Said {
                channel,
                offset,
                begun,
                acknowledged,
            });
        }
    }
    broker.silence.over.set(true);
    broker.silence.changed.notify_waiters();
    Ok(())
}
