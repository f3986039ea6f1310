//! The machine as a seed makes it: a generator, a calendar that follows tokio's paused clock, and blocking work that
//! takes as long as its disk.

use std::{
    sync::{
        Arc, Mutex, MutexGuard, PoisonError, TryLockError, Weak,
        atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering},
    },
    time::Duration,
};

use halley_env::{
    BoxFuture, Clock, Env, Gate, Gated, InlineSpawn, Rng, Spawn, Step, SystemClock, Task, Worker,
};

use crate::process::Process;

/// `SplitMix64` (Steele, Lea, Flood: Fast splittable pseudorandom number generators, 2014).
#[derive(Debug)]
pub(crate) struct SeededRng(Mutex<u64>);

impl SeededRng {
    /// The generator of `seed`.
    pub(crate) fn new(seed: u64) -> Self {
        Self(Mutex::new(seed))
    }

    /// A number in `0..100`.
    pub(crate) fn below_100(&self) -> u64 {
        self.below(100)
    }

    /// Whether something of `percent` in a hundred happens.
    pub(crate) fn chance(&self, percent: u64) -> bool {
        self.below_100() < percent
    }

    /// A number in `from..=to`.
    pub(crate) fn between(&self, from: u64, to: u64) -> u64 {
        from + self.below(to - from + 1)
    }

    /// A number in `from..=to` in `percent` of a hundred cases, else zero.
    pub(crate) fn now_and_then(&self, percent: u64, from: u64, to: u64) -> u64 {
        if self.chance(percent) {
            self.between(from, to)
        } else {
            0
        }
    }

    /// A time in `from..=to` milliseconds.
    pub(crate) fn millis(&self, from: u64, to: u64) -> Duration {
        Duration::from_millis(self.between(from, to))
    }

    /// A place among `count`.
    pub(crate) fn place(&self, count: usize) -> usize {
        usize::try_from(self.below(count as u64)).expect("below a count")
    }
}

impl Rng for SeededRng {
    fn fill(&self, bytes: &mut [u8]) {
        for chunk in bytes.chunks_mut(8) {
            let word = self.next_u64().to_le_bytes();
            chunk.copy_from_slice(&word[..chunk.len()]);
        }
    }

    fn next_u64(&self) -> u64 {
        let mut state = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        *state = state.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = *state;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }
}

/// What stays of a machine while processes come and go: its calendar, and how fast its disk is.
#[derive(Debug)]
pub(crate) struct Machine {
    /// Since the run began.
    running: SystemClock,
    /// How far its calendar is off, milliseconds.
    off_ms: AtomicI64,
    /// How long its disk takes for a piece of work by each fault that slows it, milliseconds. The longest counts.
    slow_ms: Mutex<Vec<Weak<u64>>>,
    slowed: AtomicU64,
    misread: AtomicU64,
}

impl Machine {
    /// A machine whose clock is right and whose disk takes no time.
    pub(crate) fn new() -> Arc<Self> {
        Arc::new(Self {
            running: SystemClock::new(),
            off_ms: AtomicI64::new(0),
            slow_ms: Mutex::default(),
            slowed: AtomicU64::new(0),
            misread: AtomicU64::new(0),
        })
    }

    /// Sets the calendar by so much off what is right, milliseconds.
    pub(crate) fn set_off(&self, off_ms: i64) {
        self.off_ms.store(off_ms, Ordering::Relaxed);
    }

    /// The disk takes at least so many milliseconds while what is returned lives.
    #[must_use]
    pub(crate) fn slow_down(&self, slow_ms: u64) -> Arc<u64> {
        let fault = Arc::new(slow_ms);
        self.slow_ms().push(Arc::downgrade(&fault));
        fault
    }

    /// The disk takes no time, whatever has slowed it so far.
    pub(crate) fn speed_up(&self) {
        self.slow_ms().clear();
    }

    fn slow_ms(&self) -> MutexGuard<'_, Vec<Weak<u64>>> {
        self.slow_ms.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Pieces of work that its disk took time for so far.
    pub(crate) fn slowed(&self) -> u64 {
        self.slowed.load(Ordering::Relaxed)
    }

    /// Readings of its calendar so far that were wrong.
    pub(crate) fn misread(&self) -> u64 {
        self.misread.load(Ordering::Relaxed)
    }

    /// Whether the disk takes time for its work.
    pub(crate) fn is_slow(&self) -> bool {
        !self.slow().is_zero()
    }

    fn slow(&self) -> Duration {
        let longest = self.slow_ms().iter().filter_map(Weak::upgrade).max();
        Duration::from_millis(longest.map_or(0, |slow_ms| *slow_ms))
    }
}

/// Tokio's paused clock with a calendar that began in 2026 and now and then jumps, either way.
#[derive(Debug)]
struct SeededClock {
    monotonic: SystemClock,
    machine: Arc<Machine>,
    rng: Arc<SeededRng>,
}

impl Clock for SeededClock {
    fn monotonic(&self) -> Duration {
        self.monotonic.monotonic()
    }

    fn wall_ms(&self) -> u64 {
        let elapsed = self.machine.running.monotonic().as_millis();
        let elapsed = u64::try_from(elapsed).unwrap_or(u64::MAX);
        let jitter = if self.rng.chance(1) {
            self.rng.below(5_000)
        } else {
            2_500
        };
        let right = 1_767_225_600_000 + elapsed + jitter;
        let off_ms = self.machine.off_ms.load(Ordering::Relaxed);
        if off_ms != 0 {
            self.machine.misread.fetch_add(1, Ordering::Relaxed);
        }
        right.saturating_add_signed(off_ms)
    }

    fn sleep(&self, duration: Duration) -> BoxFuture<'static, ()> {
        self.monotonic.sleep(duration)
    }
}

/// Tasks of a process that may be stopped, and blocking work between them, begun as late as the machine's disk is slow.
#[derive(Debug)]
struct SlowSpawn {
    machine: Arc<Machine>,
    process: Arc<dyn Gate>,
}

fn step(work: &Mutex<Step>) {
    match work.try_lock() {
        Ok(mut work) => work(),
        // A worker that is dropped within its own step.
        Err(TryLockError::WouldBlock) => {}
        Err(TryLockError::Poisoned(_)) => panic!("a step that panics ends the program"),
    }
}

impl Spawn for SlowSpawn {
    fn spawn(&self, name: &'static str, future: BoxFuture<'static, ()>) -> Task {
        halley_env::behind(&self.process, || InlineSpawn.spawn(name, future))
    }

    fn worker(&self, name: &'static str, work: Step) -> Worker {
        let (work, waiting) = (Arc::new(Mutex::new(work)), Arc::new(AtomicBool::new(false)));
        let (machine, process) = (Arc::clone(&self.machine), Arc::clone(&self.process));
        let begin = move || {
            let slow = machine.slow();
            if slow.is_zero() {
                return step(&work);
            }
            if waiting.swap(true, Ordering::Relaxed) {
                return;
            }
            machine.slowed.fetch_add(1, Ordering::Relaxed);
            let (work, waiting) = (Arc::clone(&work), Arc::clone(&waiting));
            // Ends by itself; of a process that has gone it meets a disk that has failed.
            let stepping = async move {
                tokio::time::sleep(slow).await;
                waiting.store(false, Ordering::Relaxed);
                step(&work);
            };
            tokio::spawn(Gated::new(Arc::clone(&process), stepping));
        };
        halley_env::behind(&self.process, || InlineSpawn.worker(name, Box::new(begin)))
    }

    fn blocking(&self, work: Box<dyn FnOnce() + Send>) -> BoxFuture<'static, ()> {
        let slow = self.machine.slow();
        if slow.is_zero() {
            return halley_env::behind(&self.process, || InlineSpawn.blocking(work));
        }
        self.machine.slowed.fetch_add(1, Ordering::Relaxed);
        let working = async move {
            tokio::time::sleep(slow).await;
            work();
        };
        let done = tokio::spawn(Gated::new(Arc::clone(&self.process), working));
        Box::pin(async move { done.await.expect("blocking work does not panic") })
    }
}

/// What a process has of its machine: each has a generator of its own, so that one's draws do not move another's.
pub(crate) fn env(machine: &Arc<Machine>, process: &Arc<Process>, seed: u64) -> Env {
    let rng = Arc::new(SeededRng::new(seed));
    let clock = SeededClock {
        monotonic: SystemClock::new(),
        machine: Arc::clone(machine),
        rng: Arc::clone(&rng),
    };
    Env {
        clock: Arc::new(clock),
        rng,
        spawn: Arc::new(SlowSpawn {
            machine: Arc::clone(machine),
            process: Arc::<Process>::clone(process),
        }),
    }
}
