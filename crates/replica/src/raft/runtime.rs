//! The runtime of Raft: tokio's, with every draw decided by a seed and every waiter woken in the order in which it
//! came. A node seeds it from its generator, which the operating system seeds; a simulation seeds that too. So what a
//! simulation runs is what a node runs, to the instruction.
//!
//! Invariant: on one thread under paused time the same seed gives the same run. (Tokio's own watch channels wake in
//! an order of their own random choice, which no seed decides.)

use std::{
    cell::Cell,
    future::Future,
    io,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use halley_env::{Clock, Gated};
use openraft::{AsyncRuntime, Instant as _, OptionalSend};
use openraft_rt::deterministic_rng::DeterministicRng;
use openraft_rt_tokio::TokioRuntime;

use super::ordered_watch::OrderedWatch;
use crate::limits;

type Seeded = DeterministicRng<TokioRuntime>;
pub(super) type Instant = <Seeded as AsyncRuntime>::Instant;

/// What is due within this is due now: timers are no finer.
const AT_ONCE: Duration = Duration::from_millis(1);

tokio::task_local! {
    static TICKS: Ticks;
    /// Whether the task has ever waited for longer than that: Raft's ticker has, and does so again and again.
    static TICKS_TOO: Cell<bool>;
}

/// When a group looks at its timers: all groups of a node at the same moments, or an idle node would wake for each of them; and
/// a follower only where its leader may be missed.
#[derive(Clone, Debug)]
pub(crate) struct Ticks {
    /// One of these moments.
    origin: Instant,
    /// Between two of them.
    every: Duration,
    /// Nobody is missed for so long after he was heard.
    quiet: Duration,
    /// How long Raft would wait for a vote.
    election_min: Duration,
    /// When a leader was heard last, in milliseconds since the origin.
    heard_ms: Arc<AtomicU64>,
}

impl Ticks {
    /// Of a group whose leader is heard every `heartbeat` on `clock`, and is not missed before `election_min` has passed.
    pub(crate) fn new(clock: &dyn Clock, heartbeat: Duration, election_min: Duration) -> Self {
        Self {
            origin: Instant::now() - clock.monotonic(),
            every: heartbeat / 2,
            // Whoever is made the leader meanwhile is to send a heartbeat in time.
            quiet: election_min.saturating_sub(heartbeat),
            election_min,
            heard_ms: Arc::default(),
        }
    }

    /// A leader has said something.
    pub(crate) fn note_heard(&self) {
        let now_ms = u64::try_from((Instant::now() - self.origin).as_millis()).unwrap_or(u64::MAX);
        self.heard_ms.store(now_ms, Relaxed);
    }

    /// For how long no leader has said anything.
    pub(crate) fn silence(&self) -> Duration {
        let heard = Duration::from_millis(self.heard_ms.load(Relaxed));
        (Instant::now() - self.origin).saturating_sub(heard)
    }

    /// How long an answer is waited for that Raft would give `duration`.
    fn patience(&self, duration: Duration) -> Duration {
        if duration == self.election_min {
            // A vote is synced before it is given: a slow disk's would never count. The network has its own deadlines.
            return duration.max(limits::VOTE_ANSWER_MAX);
        }
        // Raft waits for the answer to a heartbeat until the next one is due. From a distant site it comes later, and without
        // any a leader would soon take no proposal. The next one is still in time: nobody stands within `election_max`.
        duration.max(self.election_min)
    }

    /// The first of the moments at which something may be due, and that is not before `moment`.
    fn from(&self, moment: Instant) -> Instant {
        let heard = Duration::from_millis(self.heard_ms.load(Relaxed));
        let moment = moment.max(self.origin + heard + self.quiet);
        let every = self.every.as_nanos().max(1);
        let past = (moment - self.origin).as_nanos() % every;
        let left = if past == 0 { 0 } else { every - past };
        moment + Duration::from_nanos(u64::try_from(left).unwrap_or(0))
    }
}

/// The runtime.
#[derive(Debug)]
pub(crate) struct Runtime(Seeded);

impl Runtime {
    /// `future`, whose draws, and those of the tasks that it spawns, come of `seed`. Raft is called within this alone:
    /// outside there is nothing to draw from.
    pub(crate) async fn within<F: Future>(seed: u64, future: F) -> F::Output {
        Seeded::scope(seed, future).await
    }

    /// `future`, whose tasks look at their timers at `ticks`.
    pub(crate) async fn ticking<F: Future>(ticks: Ticks, future: F) -> F::Output {
        TICKS.scope(ticks, future).await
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
        match TICKS.try_with(Ticks::clone) {
            Ok(ticks) => spawn(TICKS.scope(ticks, TICKS_TOO.scope(Cell::default(), future))),
            Err(_none) => spawn(future),
        }
    }

    fn sleep(duration: Duration) -> Self::Sleep {
        Seeded::sleep(duration)
    }

    /// For Raft's ticks, and for a microsecond in which it gathers what the disk has done: with a timer that would become one
    /// or two milliseconds of a publish.
    fn sleep_until(deadline: Self::Instant) -> Self::Sleep {
        let now = Instant::now();
        let is_soon = deadline <= now + AT_ONCE;
        let ticks = TICKS_TOO.try_with(|ticks| {
            ticks.set(ticks.get() || !is_soon);
            ticks.get()
        });
        match TICKS.try_with(|ticks| ticks.from(deadline)) {
            Ok(tick) if ticks == Ok(true) => Seeded::sleep_until(tick),
            _ if is_soon => Seeded::sleep_until(now - AT_ONCE * 1_000),
            _ => Seeded::sleep_until(deadline),
        }
    }

    fn timeout<R, F: Future<Output = R> + OptionalSend>(
        duration: Duration,
        future: F,
    ) -> Self::Timeout<R, F> {
        let patience = TICKS.try_with(|ticks| ticks.patience(duration));
        Seeded::timeout(patience.unwrap_or(duration), future)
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

fn spawn<T>(future: T) -> <Runtime as AsyncRuntime>::JoinHandle<T::Output>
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

#[cfg(test)]
mod tests {
    use halley_env::SystemClock;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn tasks_with_timers_of_their_own_wake_together() {
        let clock = SystemClock::new();
        clock.sleep(Duration::from_millis(20)).await;
        let every = Duration::from_millis(50);
        let ticks = Ticks::new(&clock, every * 2, Duration::ZERO);
        let woken = |after| {
            let due = Instant::now() + Duration::from_millis(after);
            Runtime::spawn(async move {
                Runtime::sleep_until(due).await;
                // Once more, for a moment that is almost there: only the next tick counts.
                Runtime::sleep_until(Instant::now() + Duration::from_nanos(1)).await;
            })
        };
        let all = async { [5, 29, 30, 31].map(woken) };
        let mut took = Vec::new();
        for task in Runtime::within(1, Runtime::ticking(ticks, all)).await {
            task.await.expect("it wakes");
            took.push(clock.monotonic().as_millis());
        }
        assert_eq!(took, [100, 100, 100, 150]);
        clock.next(every).await;
        assert_eq!(clock.monotonic().as_millis(), 200);
    }

    #[tokio::test(start_paused = true)]
    async fn a_follower_ticks_where_its_leader_may_be_missed() {
        let ms = Duration::from_millis;
        let clock = SystemClock::new();
        let ticks = Ticks::new(&clock, ms(100), ms(250));
        clock.sleep(ms(1_010)).await;
        let next_ms = || (ticks.from(Instant::now()) - ticks.origin).as_millis();
        assert_eq!(next_ms(), 1_050, "nobody was heard lately");
        ticks.note_heard();
        assert_eq!(next_ms(), 1_200);
        clock.sleep(ms(200)).await;
        assert_eq!(next_ms(), 1_250);
    }

    #[tokio::test(start_paused = true)]
    async fn an_answer_may_take_longer_than_a_heartbeat() {
        let ms = Duration::from_millis;
        let clock = SystemClock::new();
        let ticks = Ticks::new(&clock, ms(100), ms(350));
        let answered = Runtime::ticking(ticks, async {
            Runtime::timeout(ms(90), clock.sleep(ms(340))).await.is_ok()
        });
        assert!(answered.await);
    }

    #[tokio::test(start_paused = true)]
    async fn a_microsecond_takes_no_millisecond() {
        let clock = SystemClock::new();
        Runtime::sleep_until(Instant::now() + Duration::from_micros(1)).await;
        assert_eq!(clock.monotonic(), Duration::ZERO);
    }
}
