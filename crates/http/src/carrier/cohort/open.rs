//! One cohort: readers that are told the same, written to by one task. The sockets of [`halley_hub::Cohort`].
//!
//! Invariant: between two looks at the network each worker writes for at most [`SLICE_TIME`], however many cohorts wait, so
//! that nobody else waits for a pass over all members.

use std::{
    fmt,
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use bytes::Bytes;
use futures_util::FutureExt as _;
use halley_env::BoxFuture;
use halley_hub::{Cohort, Leaver};
use halley_wire::cursor::format;
use tokio::sync::Notify;

use super::{Refused, ears::Ears, kind::Kind};
use crate::{
    HttpConfig,
    frame::Encoded,
    front::Front,
    limits::{
        LOOK_EVERY, LOOK_FOR_EACH, LOOKED_AT, PAUSE_MIN, PAUSE_PART, PAUSE_PART_OF_MANY,
        PAUSES_MAX, SLICE_TIME, STREAM_BUDGET,
    },
};

/// A cohort that can be joined.
pub(super) struct Open<K: Kind> {
    kind: K,
    ears: Arc<Ears>,
    /// How many it has had lately; more than anybody once it has ended.
    members: AtomicUsize,
    /// It has come as far as this node is, and writes that.
    began: Arc<Notify>,
    /// None once it has ended.
    state: Mutex<Option<State<K>>>,
}

struct State<K: Kind> {
    cohort: Cohort<K::Member>,
    /// What is being written, without its bytes.
    saying: Encoded,
    /// When something was said last.
    spoke: Duration,
    /// When the first of those was opened who wait for their first sign of life.
    newest: Option<Duration>,
}

impl<K: Kind> State<K> {
    /// Whether a sign of life is due.
    fn is_due(&self, now: Duration, config: &HttpConfig) -> bool {
        let is_over = |since: Duration, time| now.saturating_sub(since) >= time;
        is_over(self.spoke, config.keepalive)
            || (self.newest).is_some_and(|since| is_over(since, config.keepalive_first()))
    }
}

impl<K: Kind> fmt::Debug for Open<K> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Open")
            .field("kind", &self.kind)
            .field("members", &self.members)
            .finish_non_exhaustive()
    }
}

/// What the task of a cohort does next.
enum Next {
    /// Writes what was begun.
    Write,
    /// Asks again.
    Again,
    /// Waits.
    Wait,
    /// Each goes on by itself.
    Scatter,
    /// Nobody is there.
    End,
}

impl<K: Kind> Open<K> {
    /// With one member, who is idle.
    pub(super) fn new(alone: K::Alone) -> Self {
        let (kind, spoke) = K::like(&alone);
        let newest = K::new_since(&alone);
        let ears = Arc::default();
        let (member, subscription) = kind.member(alone, &ears);
        let state = State {
            cohort: Cohort::new(member, subscription),
            saying: Encoded::plain(Bytes::new()),
            spoke,
            newest,
        };
        Self {
            kind,
            ears,
            members: AtomicUsize::new(1),
            began: Arc::default(),
            state: Mutex::new(Some(state)),
        }
    }

    fn lock(&self) -> MutexGuard<'_, Option<State<K>>> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// How many it has had lately.
    pub(super) fn members(&self) -> usize {
        self.members.load(Relaxed)
    }

    pub(super) fn has_ended(&self) -> bool {
        self.members() == usize::MAX
    }

    fn count(&self, state: Option<&State<K>>) {
        let members = state.map_or(usize::MAX, |state| state.cohort.len());
        self.members.store(members, Relaxed);
    }

    /// Takes care of one more, if it is level with the others.
    pub(super) fn admit(&self, mut alone: K::Alone) -> Result<(), Refused<K>> {
        let mut held = self.lock();
        let Some(state) = &mut *held else {
            return Err(Refused::for_now(alone));
        };
        // The members may have been checked for that revocation already.
        if K::is_revoked(&mut alone) {
            return Err(Refused::for_now(alone));
        }
        let Some(place) = state.cohort.place_for(K::parts(&mut alone).1) else {
            // It heard of the newest event at once, and these pause before they write it.
            let again = Box::pin(Arc::clone(&self.began).notified_owned());
            return Err(Refused { alone, again });
        };
        if let Some(since) = K::new_since(&alone) {
            state.newest.get_or_insert(since);
        }
        let (member, subscription) = self.kind.member(alone, &self.ears);
        place.take(member, subscription);
        self.count(Some(state));
        Ok(())
    }

    /// Serves it until everybody has gone, or goes on by himself.
    pub(super) async fn run(&self, front: &Arc<Front>) {
        let clock = &front.env().clock;
        let ends = front.config().connection_age_max.is_some() || !front.access().is_open();
        let (mut pause, mut looked) = (Duration::ZERO, clock.monotonic());
        let mut changes = 0;
        loop {
            self.hear(front).await;
            let members = u32::try_from(self.members()).unwrap_or(u32::MAX);
            let look = LOOK_EVERY.max(LOOK_FOR_EACH.saturating_mul(members));
            // Who has gone shows in writing; who is old, or may not be told more, does not.
            if changes != front.access().changes() || (ends && clock.monotonic() >= looked + look) {
                changes = front.access().changes();
                self.look(front).await;
                looked = clock.monotonic();
            }
            if changes != front.access().changes() {
                // Revocations may go on for ever. Only those before the events count for them.
                if let Some(state) = &mut *self.lock() {
                    state.cohort.read_ahead(STREAM_BUDGET);
                }
                changes = front.access().changes();
                self.look(front).await;
            }
            match self.next(front, changes) {
                Next::Write => {
                    let began = clock.monotonic();
                    self.write(front).await;
                    // Who has published together does so again as soon as all have heard it.
                    let part = if self.said_many() {
                        PAUSE_PART_OF_MANY
                    } else {
                        PAUSE_PART
                    };
                    pause = (clock.monotonic() - began) / part;
                }
                Next::Again => tokio::task::yield_now().await,
                Next::Wait => {
                    let Some((news, quiet)) = self.waiting(front) else {
                        break;
                    };
                    let life = front.config().keepalive.saturating_sub(quiet);
                    tokio::select! {
                        biased;
                        () = self.ears.came() => continue,
                        () = news => {}
                        () = clock.sleep(life.min(look)) => {
                            self.look(front).await;
                            continue;
                        }
                    }
                }
                Next::Scatter => {
                    self.scatter(front).await;
                    break;
                }
                Next::End => break,
            }
            // What is published together is written together.
            for _ in 0..PAUSES_MAX {
                if pause < PAUSE_MIN {
                    break;
                }
                clock.sleep(pause).await;
                if !self.has_news() {
                    break;
                }
            }
        }
    }

    /// Takes what there is for everybody, and begins to write it. Their rights were checked after so many `changes`.
    fn next(&self, front: &Front, changes: u64) -> Next {
        let mut held = self.lock();
        let Some(state) = &mut *held else {
            return Next::End;
        };
        self.count(Some(state));
        if state.cohort.is_empty() {
            *held = None;
            self.count(None);
            return Next::End;
        }
        if front.drain().begun() {
            return Next::Scatter;
        }
        let live = state.cohort.subscription().is_idle();
        let mut may = || changes == front.access().changes();
        let Ok(deliveries) = state.cohort.take_if(STREAM_BUDGET, &mut may) else {
            return Next::Scatter;
        };
        let now = front.env().clock.monotonic();
        let mut said = if !deliveries.is_empty() {
            self.kind.say(&deliveries)
        } else if !state.cohort.subscription().is_idle() {
            return match state.cohort.subscription().is_behind() {
                true => Next::Scatter,
                false => Next::Again,
            };
        } else if state.is_due(now, front.config()) {
            let cursor = format(&state.cohort.subscription().cursor());
            let progress = self.kind.sign_of_life(&cursor);
            // It is no delivery.
            Encoded {
                length: 0,
                ..Encoded::plain(progress)
            }
        } else {
            return Next::Wait;
        };
        said.stamped_ms = said.stamped_ms.filter(|_| live);
        (state.spoke, state.newest) = (now, None);
        state.cohort.begin(std::mem::take(&mut said.bytes));
        state.saying = said;
        self.began.notify_waiters();
        Next::Write
    }

    fn waiting(&self, front: &Front) -> Option<(BoxFuture<'static, ()>, Duration)> {
        let mut held = self.lock();
        let state = held.as_mut()?;
        let now = front.env().clock.monotonic();
        let news = Box::pin(state.cohort.subscription().news());
        Some((news, now.saturating_sub(state.spoke)))
    }

    /// Whether the last frame had several events.
    fn said_many(&self) -> bool {
        let held = self.lock();
        held.as_ref().is_some_and(|state| state.saying.events > 1)
    }

    /// Whether more has come since that was asked last.
    fn has_news(&self) -> bool {
        let mut held = self.lock();
        let news = held
            .as_mut()
            .map(|state| state.cohort.subscription().news());
        news.is_some_and(|news| news.now_or_never().is_some())
    }

    /// Writes to all, a slice at a time.
    async fn write(&self, front: &Arc<Front>) {
        let clock = &front.env().clock;
        let mut writing = true;
        while writing {
            let turn = front.cohorts().turns.acquire().await;
            let mut leavers = Vec::new();
            writing = self.write_slice(front, &mut leavers);
            for leaver in leavers {
                // It was told something a moment ago, or will be at once.
                self.kind.release(front, leaver, clock.monotonic());
            }
            // The log's threads may share this processor, and a publisher waits for them.
            std::thread::yield_now();
            // The turn is given on only after the worker has looked at the network.
            tokio::task::yield_now().await;
            drop(turn);
            self.hear(front).await;
        }
    }

    /// Looks at those that have said something, or gone.
    async fn hear(&self, front: &Arc<Front>) {
        // Enough for all of them once: some may speak without end.
        for _ in 0..=self.members() / LOOKED_AT {
            let heard = self.ears.take(LOOKED_AT);
            if heard.is_empty() {
                return;
            }
            let mut leavers = Vec::new();
            let mut spoke = Duration::ZERO;
            if let Some(state) = &mut *self.lock() {
                spoke = state.spoke;
                for ear in heard {
                    let hear = |member: &mut K::Member| self.kind.hear(member, &ear);
                    leavers.extend(state.cohort.look_at(ear.number(), hear));
                }
            }
            for leaver in leavers {
                self.kind.release(front, leaver, spoke);
            }
            tokio::task::yield_now().await;
        }
    }

    /// Whether somebody is left.
    fn write_slice(&self, front: &Front, leavers: &mut Vec<Leaver<K::Member>>) -> bool {
        let clock = &front.env().clock;
        let until = clock.monotonic() + SLICE_TIME;
        let mut held = self.lock();
        let Some(state) = &mut *held else {
            return false;
        };
        let mut served = 0;
        while state.cohort.is_writing() {
            let write = |member: &mut K::Member, frame: &[u8]| self.kind.write(member, frame);
            leavers.extend(state.cohort.serve(write));
            served += 1;
            if served % 4 == 0 && clock.monotonic() >= until {
                break;
            }
        }
        let (said, meters) = (&state.saying, front.meters());
        let transport = self.kind.counted(meters);
        transport.note_delivered(said.events * served, said.length * served);
        if let Some(stamped) = said.stamped_ms {
            meters.note_trips(clock.wall_ms(), stamped, served);
        }
        state.cohort.is_writing()
    }

    /// Forgets clients that have gone, and lets those go that are as old as may be.
    async fn look(&self, front: &Arc<Front>) {
        let mut from = Some(0);
        while let Some(at) = from {
            let turn = front.cohorts().turns.acquire().await;
            let now = front.env().clock.monotonic();
            let ask = |member: &mut K::Member| self.kind.look(member, now);
            let mut leavers = Vec::new();
            let mut spoke = Duration::ZERO;
            from = match &mut *self.lock() {
                Some(state) => {
                    spoke = state.spoke;
                    state.cohort.look(at, LOOKED_AT, &mut leavers, ask)
                }
                None => None,
            };
            for leaver in leavers {
                self.kind.release(front, leaver, spoke);
            }
            tokio::task::yield_now().await;
            drop(turn);
        }
    }

    /// Ends the cohort: each goes on by itself.
    async fn scatter(&self, front: &Arc<Front>) {
        let Some(mut state) = self.lock().take() else {
            return;
        };
        self.count(None);
        while let Some(leaver) = state.cohort.leave() {
            self.kind.release(front, leaver, state.spoke);
            if state.cohort.len() % LOOKED_AT == 0 {
                tokio::task::yield_now().await;
            }
        }
    }
}

#[cfg(test)]
mod tests;
