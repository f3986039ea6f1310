//! The news that this node goes down, as every connection and stream hears it.

use std::{pin::Pin, sync::Arc, time::Duration};

use halley_env::{BoxFuture, Env};
use tokio::sync::watch;

/// How long a connection without a request is kept after the drain began, at most.
const IDLE_TIME: Duration = Duration::from_secs(1);

/// The times of a drain, on the monotonic clock.
#[derive(Clone, Copy, Debug)]
struct Times {
    /// When what still waits is answered: a tenth of the time is left for the answers' way.
    waits_until: Duration,
    /// When the node's time is over.
    ends: Duration,
}

/// Says it.
#[derive(Debug)]
pub struct DrainSwitch {
    said: watch::Sender<Option<Times>>,
    env: Env,
}

/// Hears it; cheap to clone.
#[derive(Clone, Debug)]
pub struct Drain {
    heard: watch::Receiver<Option<Times>>,
    env: Env,
}

impl DrainSwitch {
    /// A switch and its hearers.
    #[must_use]
    pub fn new(env: &Env) -> (Self, Drain) {
        let (said, heard) = watch::channel(None);
        let (own, env) = (env.clone(), env.clone());
        (Self { said, env: own }, Drain { heard, env })
    }

    /// The node goes down within `max`.
    pub fn begin(&self, max: Duration) {
        let ends = self.env.clock.monotonic().saturating_add(max);
        let waits_until = ends.saturating_sub(max / 10);
        self.said.send_replace(Some(Times { waits_until, ends }));
    }
}

impl Drain {
    /// Whether it has begun.
    #[must_use]
    pub fn begun(&self) -> bool {
        self.heard.borrow().is_some()
    }

    /// How much of its time is left to the node, once it has begun.
    #[must_use]
    pub fn left(&self) -> Option<Duration> {
        let times = *self.heard.borrow();
        times.map(|times| times.ends.saturating_sub(self.env.clock.monotonic()))
    }

    /// Completes when it begins, with the time that everything has; never if it never does.
    pub fn begins(&self) -> BoxFuture<'static, Duration> {
        Box::pin(self.clone().beginning())
    }

    async fn beginning(mut self) -> Duration {
        if self.heard.wait_for(Option::is_some).await.is_ok()
            && let Some(left) = self.left()
        {
            return left;
        }
        std::future::pending().await
    }

    /// Completes when that time is over, and when nobody is there any more who could say that it begins.
    pub fn is_over(&self) -> BoxFuture<'static, ()> {
        let mut drain = self.clone();
        Box::pin(async move {
            let _begun_or_nobody_there = drain.heard.wait_for(Option::is_some).await.is_ok();
            let left = drain.left().unwrap_or_default();
            drain.env.clock.sleep(left).await;
        })
    }

    /// What `work` comes to; `None` once nine tenths of that time are over, so that its caller can still be told.
    pub async fn in_time<F: Future>(&self, work: Pin<&mut F>) -> Option<F::Output> {
        tokio::select! {
            biased;
            done = work => Some(done),
            () = self.is_nearly_over() => None,
        }
    }

    async fn is_nearly_over(&self) {
        let (mut heard, clock) = (self.heard.clone(), &self.env.clock);
        let times = heard.wait_for(Option::is_some).await.map(|times| *times);
        match times {
            Ok(Some(times)) => {
                clock
                    .sleep(times.waits_until.saturating_sub(clock.monotonic()))
                    .await
            }
            _ => std::future::pending().await,
        }
    }

    /// Completes when a connection without a request should be closed: after a while in which a busy client's next request
    /// comes, whose answer tells it.
    pub fn last_word(&self) -> BoxFuture<'static, ()> {
        let (begins, clock) = (self.clone().beginning(), Arc::clone(&self.env.clock));
        Box::pin(async move {
            let half = begins.await / 2;
            clock.sleep(half.min(IDLE_TIME)).await;
        })
    }

    /// How long one stream may go on, once the drain has begun: as with [`Drain::turn`].
    #[must_use]
    pub fn turn_now(&self) -> Option<Duration> {
        self.left().map(|left| self.draw(left))
    }

    /// Completes when one stream should end: at a random moment of the first three quarters of that time,
    /// so that not all clients come to the other nodes at once.
    pub fn turn(&self) -> BoxFuture<'static, ()> {
        let drain = self.clone();
        Box::pin(async move {
            let turn = drain.draw(drain.begins().await);
            drain.env.clock.sleep(turn).await;
        })
    }

    fn draw(&self, max: Duration) -> Duration {
        let spread = u64::try_from(max.as_millis() * 3 / 4).unwrap_or(u64::MAX);
        Duration::from_millis(self.env.rng.below(spread))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn who_comes_late_has_his_turn_before_the_end() {
        let env = Env::system();
        let (switch, drain) = DrainSwitch::new(&env);
        assert_eq!((drain.left(), drain.turn_now()), (None, None));
        let second = Duration::from_secs(1);
        switch.begin(60 * second);
        env.clock.sleep(40 * second).await;
        assert_eq!(drain.left(), Some(20 * second));
        let turns = (0..100).map(|_| drain.turn_now().expect("it has begun"));
        assert!(turns.max() <= Some(15 * second));
        drain.is_over().await;
        assert_eq!(drain.left(), Some(Duration::ZERO));
    }
}
