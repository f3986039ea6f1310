//! This node's copy of one shard: windows of what is read here, and who waits for what.
//!
//! Invariant: windows, interests and the waiting change only together, under one lock that is never held
//! across an await; whoever must wake up is woken after it is released.

use std::{
    collections::BTreeMap,
    fmt,
    num::NonZeroU64,
    sync::{
        Arc, Mutex, MutexGuard,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use halley_env::Clock;
use halley_log::follow::Down;
use halley_shard::{Change, Event, Interest, Retained as _, Revision, ShardId, Windows};
use metrics::gauge;
use tokio::sync::Notify;

use crate::{
    SharedEvent,
    entry::{Entry, Signal, Touch},
    interests::{Interests, Turnover},
    limits::{LIVE_AGED_MAX, TURN_MIN},
    live::Live,
    sweeper::Sweeper,
    waves::Waves,
};

/// One shard, as far as it is read here.
pub(crate) struct ShardCopy {
    shard: ShardId,
    clock: Arc<dyn Clock>,
    linger: Duration,
    state: Mutex<CopyState>,
    /// Interest has changed: the follower must look.
    work: Notify,
    waves: Waves,
    delivered: AtomicU64,
    /// How far this copy was when this node last knew what the cluster had decided.
    current: AtomicU64,
}

/// What a copy's lock guards.
pub(crate) struct CopyState {
    /// What is retained of the channels read here.
    pub(crate) windows: Windows<Arc<Event>>,
    /// What came last, for those that keep up.
    pub(crate) live: Live,
    /// Rises whenever the copy begins anew.
    pub(crate) generation: NonZeroU64,
    /// The head that the generation before this one ended with.
    pub(crate) last_head: Revision,
    interests: Interests,
    sweeper: Sweeper,
    /// Readers that have seen more elsewhere, by what they wait for.
    ahead: BTreeMap<AheadKey, Signal>,
    waited: u64,
}

/// Where a reader ahead of this copy waits.
pub(crate) type AheadKey = (Revision, u64);

/// Who is to be woken once the lock is released.
#[derive(Default)]
struct Wake {
    entries: Vec<Arc<Entry>>,
    signals: Vec<Signal>,
}

impl ShardCopy {
    pub(crate) fn new(shard: ShardId, clock: Arc<dyn Clock>, linger: Duration) -> Self {
        let state = CopyState {
            windows: Windows::partial(),
            live: Live::new(),
            generation: NonZeroU64::MIN,
            last_head: Revision::ZERO,
            interests: Interests::default(),
            sweeper: Sweeper::default(),
            ahead: BTreeMap::new(),
            waited: 0,
        };
        Self {
            shard,
            clock,
            linger,
            state: Mutex::new(state),
            work: Notify::new(),
            waves: Waves::default(),
            delivered: AtomicU64::new(0),
            current: AtomicU64::new(0),
        }
    }

    pub(crate) fn shard(&self) -> ShardId {
        self.shard
    }

    /// Up to where readers may have been given events, whatever this copy has lost since.
    pub(crate) fn delivered(&self) -> Revision {
        Revision::new(self.delivered.load(Ordering::Acquire))
    }

    /// This node knows now what the cluster has decided.
    pub(crate) fn note_current(&self) {
        let head = self.lock().windows.head();
        self.current.fetch_max(head.get(), Ordering::AcqRel);
    }

    /// The head that it had then.
    pub(crate) fn current_head(&self) -> Revision {
        Revision::new(self.current.load(Ordering::Acquire))
    }

    /// Whether there are events in `batch` that came since then.
    pub(crate) fn is_newer(&self, batch: &[Down]) -> bool {
        let current = self.current_head();
        let newest = batch.iter().filter_map(|down| match down {
            Down::Window { events, .. } => events.last().map(|event| event.revision()),
            Down::Changes(changes) => changes.list.iter().rev().find_map(|change| match change {
                Change::Event(event) => Some(event.revision()),
                _ => None,
            }),
            Down::Held { .. } | Down::Progress(_) => None,
        });
        newest.max().is_some_and(|newest| newest > current)
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, CopyState> {
        self.state
            .lock()
            .expect("nobody panics while holding a copy")
    }

    /// Completes when the follower must call [`ShardCopy::turn_over`]. Cancel-safe.
    pub(crate) async fn work(&self) {
        self.work.notified().await;
    }

    /// Who is to be woken, where they are many.
    pub(crate) fn waves(&self) -> &Waves {
        &self.waves
    }

    /// Registers a reader.
    pub(crate) fn join(&self, interest: &Interest, signal: &Signal) -> (Arc<Entry>, u32) {
        let (entry, place, new) = self.lock().interests.join(interest, signal);
        if new {
            gauge!("halley_channels").increment(1.0);
            self.work.notify_one();
        }
        (entry, place)
    }

    /// Takes a reader of one interest back.
    pub(crate) fn leave(&self, entry: &Arc<Entry>, place: u32) {
        let until = self.clock.monotonic() + self.linger;
        if self.lock().interests.leave(entry, place, until) {
            self.work.notify_one();
        }
    }

    /// What to tell the upstream, and when to look again at the latest.
    pub(crate) fn turn_over(&self) -> (Turnover, Option<Duration>) {
        let now = self.clock.monotonic();
        let mut state = self.lock();
        state.age_live(now);
        let turnover = state.turn_over(now);
        let sweeping = (!state.sweeper.is_done()).then_some(now);
        let due = [state.interests.next_due(), state.live.due(), sweeping];
        let due = due.into_iter().flatten().min();
        let due = due.map(|due| due.saturating_sub(now).max(TURN_MIN));
        drop(state);
        gauge!("halley_channels").decrement(turnover.remove.len() as f64);
        (turnover, due)
    }

    /// Takes what the upstream says, in order, and wakes whom it concerns.
    pub(crate) fn receive(&self, batch: Vec<Down>) {
        let mut wake = Wake::default();
        let mut state = self.lock();
        for down in batch {
            state.receive(down, &mut wake);
        }
        let head = state.windows.head();
        state.bound_live();
        while let Some(first) = state.ahead.first_entry()
            && first.key().0 <= head
        {
            wake.signals.push(first.remove());
        }
        // Before a reader can see it: history must not answer below what a reader was given.
        self.delivered.fetch_max(head.get(), Ordering::AcqRel);
        drop(state);
        wake.all(&self.waves);
    }

    /// The upstream is gone: this copy knows nothing more, and its readers keep their cursors and wait. Gives the windows
    /// that it had, which may take long to free.
    pub(crate) fn begin_anew(&self) -> Windows<Arc<Event>> {
        let mut wake = Wake::default();
        let mut state = self.lock();
        state.last_head = state.windows.head();
        state.generation = state.generation.saturating_add(1);
        let windows = std::mem::replace(&mut state.windows, Windows::partial());
        state.sweeper = Sweeper::default();
        state.live = Live::new();
        let followed = state.interests.len();
        state.interests.begin_anew();
        let forgotten = followed - state.interests.len();
        state
            .interests
            .entries()
            .for_each(|entry| entry.queue(&mut wake.entries));
        drop(state);
        gauge!("halley_channels").decrement(forgotten as f64);
        wake.all(&self.waves);
        windows
    }

    /// Wakes everybody: something concerns all readers of this node.
    pub(crate) fn wake_all(&self) {
        let entries: Vec<_> = self.lock().interests.entries().cloned().collect();
        entries.iter().for_each(|entry| entry.wake_all());
    }
}

impl Drop for ShardCopy {
    fn drop(&mut self) {
        let state = self.state.get_mut();
        let followed = state.map_or(0, |state| state.interests.len());
        gauge!("halley_channels").decrement(followed as f64);
    }
}

impl CopyState {
    /// Has `signal` woken once the head has reached `revision`.
    pub(crate) fn wait_for(&mut self, revision: Revision, signal: &Signal) -> AheadKey {
        let key = (revision, self.waited);
        self.waited += 1;
        self.ahead.insert(key, Arc::clone(signal));
        key
    }

    /// Takes [`CopyState::wait_for`] back.
    pub(crate) fn wait_no_more(&mut self, key: AheadKey) {
        self.ahead.remove(&key);
    }

    fn turn_over(&mut self, now: Duration) -> Turnover {
        let mut turnover = self.interests.turn_over(now);
        self.sweeper
            .step(&mut self.windows, &self.interests, &mut turnover);
        turnover
    }

    fn receive(&mut self, down: Down, wake: &mut Wake) {
        match down {
            Down::Window {
                channel,
                floor,
                events,
                as_of: _,
            } => {
                if !self.interests.any_matching(&channel) {
                    return; // given up while it was on its way
                }
                if let Some(newest) = events.last() {
                    let newest = newest.revision();
                    self.interests.matching(&channel, |entry| {
                        entry.touch_up_to(newest, &mut wake.entries)
                    });
                }
                self.windows.insert(channel, floor, events);
            }
            Down::Held {
                interest,
                as_of,
                forgotten,
                tombstone,
            } => {
                let Some(entry) = self.interests.held(&interest) else {
                    return;
                };
                entry.begin_live(as_of);
                entry.queue(&mut wake.entries);
                self.windows.hold(interest.clone(), as_of, forgotten);
                if let (Interest::Channel(channel), Some(floor)) = (interest, tombstone) {
                    self.windows.remember(&channel, floor);
                }
            }
            Down::Changes(changes) => {
                for change in &changes.list {
                    self.note(change, wake);
                }
                self.windows.apply(&changes, Arc::clone);
            }
            Down::Progress(head) => self.windows.advance(head),
        }
    }

    /// Keeps what is live in step, and notes whom a change concerns.
    fn note(&mut self, change: &Change, wake: &mut Wake) {
        match change {
            Change::Event(event) => {
                let touch = touch_of(event);
                self.interests.matching(event.channel(), |entry| {
                    entry.touch(touch, &mut wake.entries);
                });
                self.live.add(event);
            }
            // Who has not had all of it is told so.
            Change::Erased { channel, floor } => {
                let let_go = |entry: &Arc<Entry>| entry.let_go(floor.revision);
                self.interests.matching(channel, let_go);
                self.live.erase(channel);
            }
            // Whoever keeps up loses nothing by retention.
            Change::Trimmed { .. } | Change::Opened { .. } | Change::Forgotten(_) => {}
        }
    }

    /// Brings what is live up to the copy's head, and within its bounds.
    fn bound_live(&mut self) {
        self.live.advance(self.windows.head());
        while let Some(gone) = self.live.surplus() {
            self.let_go(&gone);
        }
    }

    /// Lets go of what has been live for long enough: not of all at once, as readers wait meanwhile.
    fn age_live(&mut self, now: Duration) {
        for _ in 0..LIVE_AGED_MAX {
            let Some(gone) = self.live.outdated(now) else {
                return;
            };
            self.let_go(&gone);
        }
    }

    /// Who has not had this event finds it among what is retained, or is told that it is gone.
    fn let_go(&self, gone: &SharedEvent) {
        let event = gone.event();
        let let_go = |entry: &Arc<Entry>| entry.let_go(event.revision());
        self.interests.matching(event.channel(), let_go);
    }
}

fn touch_of(event: &Event) -> Touch {
    let at = event.revision();
    let before = if event.recreated() {
        at.before().before()
    } else {
        at.before()
    };
    Touch { at, before }
}

impl Wake {
    fn all(self, waves: &Waves) {
        self.entries.iter().for_each(|entry| entry.wake(waves));
        self.signals.iter().for_each(|signal| signal.notify_one());
    }
}

impl fmt::Debug for ShardCopy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ShardCopy")
            .field("shard", &self.shard)
            .finish_non_exhaustive()
    }
}
