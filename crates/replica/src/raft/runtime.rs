//! The runtime of Raft: tokio's, with every draw decided by a seed and every waiter woken in the order in which it
//! came. A node seeds it from its generator, which the operating system seeds; a simulation seeds that too. So what a
//! simulation runs is what a node runs, to the instruction.
//!
//! Invariant: on one thread under paused time the same seed gives the same run. (Tokio's own watch channels wake in
//! an order of their own random choice, which no seed decides.)

use std::{future::Future, io, time::Duration};

use halley_env::Gated;
use openraft::{AsyncRuntime, Instant as _, OptionalSend};
use openraft_rt::deterministic_rng::DeterministicRng;
use openraft_rt_tokio::TokioRuntime;

use super::ordered_watch::OrderedWatch;

type Seeded = DeterministicRng<TokioRuntime>;
pub(super) type Instant = <Seeded as AsyncRuntime>::Instant;

/// What is due within this is due now: timers are no finer.
const AT_ONCE: Duration = Duration::from_millis(1);

/// The runtime.
#[derive(Debug)]
pub(crate) struct Runtime(Seeded);

impl Runtime {
    /// `future`, whose draws, and those of the tasks that it spawns, come of `seed`. Raft is called within this alone:
    /// outside there is nothing to draw from.
    pub(crate) async fn within<F: Future>(seed: u64, future: F) -> F::Output {
        Seeded::scope(seed, future).await
    }
}

impl AsyncRuntime for Runtime {
    type JoinError = <Seeded as AsyncRuntime>::JoinError;
    type JoinHandle<T: OptionalSend + 'static> = <Seeded as AsyncRuntime>::JoinHandle<T>;
    type Sleep = <Seeded as AsyncRuntime>::Sleep;
    type Instant = <Seeded as AsyncRuntime>::Instant;
    type TimeoutError = <Seeded as AsyncRuntime>::TimeoutError;
    type Timeout<R, T: Future<Output = R> + OptionalSend> = <Seeded as AsyncRuntime>::Timeout<R, T>;
    type ThreadLocalRng = <Seeded as AsyncRuntime>::ThreadLocalRng;
    type Mpsc = <Seeded as AsyncRuntime>::Mpsc;
    type Watch = OrderedWatch;
    type Oneshot = <Seeded as AsyncRuntime>::Oneshot;
    type Mutex<T: OptionalSend + 'static> = <Seeded as AsyncRuntime>::Mutex<T>;

    fn spawn<T>(future: T) -> Self::JoinHandle<T::Output>
    where
        T: Future + OptionalSend + 'static,
        T::Output: OptionalSend + 'static,
    {
        // Only a simulation has a gate.
        match halley_env::passed() {
            None => Seeded::spawn(future),
            Some(gate) => Seeded::spawn(Gated::new(gate, future)),
        }
    }

    fn sleep(duration: Duration) -> Self::Sleep {
        Seeded::sleep(duration)
    }

    /// Raft gathers for a microsecond what the disk has done: with a timer that would become one or two milliseconds of a publish.
    fn sleep_until(deadline: Self::Instant) -> Self::Sleep {
        let now = Instant::now();
        match deadline <= now + AT_ONCE {
            true => Seeded::sleep_until(now - AT_ONCE * 1_000),
            false => Seeded::sleep_until(deadline),
        }
    }

    fn timeout<R, F: Future<Output = R> + OptionalSend>(
        duration: Duration,
        future: F,
    ) -> Self::Timeout<R, F> {
        Seeded::timeout(duration, future)
    }

    fn timeout_at<R, F: Future<Output = R> + OptionalSend>(
        deadline: Self::Instant,
        future: F,
    ) -> Self::Timeout<R, F> {
        Seeded::timeout_at(deadline, future)
    }

    fn is_panic(join_error: &Self::JoinError) -> bool {
        Seeded::is_panic(join_error)
    }

    fn thread_rng() -> Self::ThreadLocalRng {
        Seeded::thread_rng()
    }

    fn new(threads: usize) -> Self {
        Self(Seeded::new(threads))
    }

    fn block_on<F, T>(&mut self, future: F) -> T
    where
        F: Future<Output = T>,
    {
        self.0.block_on(future)
    }

    fn spawn_blocking<F, T>(f: F) -> impl Future<Output = Result<T, io::Error>> + Send
    where
        F: FnOnce() -> T + Send + 'static,
        T: Send + 'static,
    {
        Seeded::spawn_blocking(f)
    }
}

#[cfg(test)]
mod tests {
    use halley_env::{Clock as _, SystemClock};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_microsecond_takes_no_millisecond() {
        let clock = SystemClock::new();
        Runtime::sleep_until(Instant::now() + Duration::from_micros(1)).await;
        assert_eq!(clock.monotonic(), Duration::ZERO);
    }
}
