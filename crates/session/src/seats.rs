//! Who waits for events of a session on this node, and hears when the session changes.
//!
//! Invariant: a session has one that waits here; a newer one takes its place.

use std::{
    collections::{BTreeMap, HashMap},
    future::poll_fn,
    hash::{BuildHasherDefault, DefaultHasher},
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{
            AtomicU8, AtomicU64,
            Ordering::{AcqRel, Acquire, Relaxed},
        },
    },
    task::{Context, Poll, Waker},
    time::Duration,
};

use futures_util::task::AtomicWaker;
use halley_env::Env;
use halley_log::{LogError, ReadAnswer, ReadQuery, ShardLog};
use halley_shard::{Given, Received, Revision, SessionChange, SessionId, ShardId};
use tokio::sync::{self, Notify};

use crate::{
    changes::Changes,
    limits::{ANSWERED_MAX, BEHIND_MAX, GONE_NOTED_MAX, READ_TIME, SEATS_KEPT, WATCH_EVERY},
    numbers::Shown,
};

/// The seats of one shard's sessions.
#[derive(Debug, Default)]
pub(crate) struct Seats {
    state: Mutex<State>,
    /// Somebody sits again, or was answered.
    come: Notify,
    /// Held while it is asked how far changes are told.
    asking: sync::Mutex<()>,
}

#[derive(Debug, Default)]
struct State {
    /// In one piece: the nodes of a tree would each keep a page of what many requests needed for a moment. Nodes draw the ids.
    seats: HashMap<SessionId, Arc<Seat>, BuildHasherDefault<DefaultHasher>>,
    /// Clients that have been answered, and have not asked again yet.
    answered: BTreeMap<SessionId, Answered>,
    /// Changes up to here were told.
    told: Revision,
}

/// What is told to whoever waits.
#[derive(Debug, Default)]
pub(crate) struct Seat {
    /// When his last request came, in [`micros`], or [`TAKEN`]. One atomic update decides whether he keeps the seat.
    came: AtomicU64,
    /// What he has not heard yet.
    told: AtomicU8,
    waker: AtomicWaker,
    /// What his client confirmed last, of one who keeps his seat from request to request.
    place: Mutex<Option<Arc<Shown>>>,
}

/// Why somebody waits no longer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum Word {
    /// Somebody else waits in his place, or this node leaves.
    Released = 1,
    /// The session has changed.
    Changed = 2,
}

/// In place of a time: another request has taken the seat.
const TAKEN: u64 = 0;

/// A time of the monotonic clock, in microseconds from 1.
fn micros(time: Duration) -> u64 {
    u64::try_from(time.as_micros() + 1).unwrap_or(u64::MAX)
}

impl Seat {
    /// He keeps it for a request that `came` then; `false` where it has been taken, even if he was not told yet.
    #[must_use]
    pub(crate) fn keep(&self, came: Duration) -> bool {
        let kept = |last| (last != TAKEN).then_some(micros(came));
        self.came.try_update(Relaxed, Relaxed, kept).is_ok()
    }

    /// He gives it up for a request that `came` then; `false` where his own came later.
    fn give_up(&self, came: Duration) -> bool {
        let taken = |last| (last <= micros(came)).then_some(TAKEN);
        self.came.try_update(Relaxed, Relaxed, taken).is_ok()
    }

    fn tell(&self, word: Word) {
        self.told.fetch_or(word as u8, AcqRel);
        self.waker.wake();
    }

    /// Whether this was told, and is still to be taken.
    pub(crate) fn has(&self, word: Word) -> bool {
        self.told.load(Acquire) & word as u8 != 0
    }

    /// The same of any word.
    pub(crate) fn has_any(&self) -> bool {
        self.told.load(Acquire) != 0
    }

    /// Has `waker` woken by the next word.
    pub(crate) fn listen(&self, waker: &Waker) {
        self.waker.register(waker);
    }

    /// His client has confirmed this: whoever takes his seat is told.
    pub(crate) fn note_place(&self, place: &Arc<Shown>) {
        *self.place.lock().unwrap_or_else(PoisonError::into_inner) = Some(Arc::clone(place));
    }

    fn place(&self) -> Option<Box<Given>> {
        let place = self.place.lock().unwrap_or_else(PoisonError::into_inner);
        let places = &place.as_ref()?.places;
        Some(Box::new(Given {
            request: String::new(),
            received: Received::default(),
            from: places.clone(),
            to: places.clone(),
        }))
    }

    /// Whether this was told since it was asked last.
    fn takes(&self, word: Word) -> bool {
        self.told.fetch_and(!(word as u8), AcqRel) & word as u8 != 0
    }

    /// Waits for a word. Cancel-safe.
    pub(crate) async fn word(&self) -> Word {
        poll_fn(|cx| self.poll_word(cx)).await
    }

    /// The same, for a future that waits for more.
    pub(crate) fn poll_word(&self, cx: &Context<'_>) -> Poll<Word> {
        self.waker.register(cx.waker());
        let mut words = [Word::Released, Word::Changed].into_iter();
        let told = words.find(|word| self.takes(*word));
        told.map_or(Poll::Pending, Poll::Ready)
    }
}

/// Where a client was when it was answered last. Of one that confirms events, a page that is loaded again has forgotten it; one
/// that confirms nothing was told nothing since the batch that the log knows of.
#[derive(Debug)]
struct Answered {
    was: Box<Given>,
    /// When it is forgotten here.
    due: Duration,
    /// The log is to know then.
    is_to_be_noted: bool,
}

/// A seat, for as long as it is held.
#[derive(Debug)]
pub(crate) struct Seated {
    id: SessionId,
    seats: Arc<Seats>,
    pub(crate) seat: Arc<Seat>,
    /// Where its client was when it was answered here last.
    pub(crate) was: Option<Box<Given>>,
}

impl Seated {
    /// Whether it was told that its session has changed, since that was asked last.
    pub(crate) fn was_told(&self) -> bool {
        self.seat.takes(Word::Changed)
    }

    /// Whether its session has changed, if that was not asked before, or it would not have heard: only the newest who sits for a
    /// session does.
    pub(crate) fn has_changed(&self) -> bool {
        !self.is_newest() || self.was_told()
    }

    /// Whether no later request of its session has come to this node.
    pub(crate) fn is_newest(&self) -> bool {
        let state = self.seats.state();
        let newest = state.seats.get(&self.id);
        newest.is_some_and(|seat| Arc::ptr_eq(seat, &self.seat))
    }
}

impl Seats {
    /// Sits down; not for long where this node `leaves`. Changes up to [`Seats::told`] are not told any more: they have to be
    /// read. Nothing where a request sits that `came` later than this one.
    pub(crate) fn sit(
        self: &Arc<Self>,
        id: SessionId,
        came: Duration,
        leaves: impl Fn() -> bool,
    ) -> Option<Seated> {
        let seat = Arc::new(Seat {
            came: micros(came).into(),
            ..Seat::default()
        });
        let mut state = self.state();
        if state
            .seats
            .get(&id)
            .is_some_and(|other| !other.give_up(came))
        {
            return None;
        }
        let before = state.seats.insert(id, Arc::clone(&seat));
        let was = state.answered.remove(&id).map(|answered| answered.was);
        drop(state);
        let was = before.as_ref().and_then(|before| before.place()).or(was);
        match before {
            Some(before) => before.tell(Word::Released),
            None => self.come.notify_one(),
        }
        if leaves() {
            seat.tell(Word::Released);
        }
        Some(Seated {
            id,
            seats: Arc::clone(self),
            seat,
            was,
        })
    }

    /// Remembers where a client `was` that has been answered, or broke off, until it asks again, or until `due`; the log is to
    /// know then, if that `is_to_be_noted`.
    pub(crate) fn remember(
        &self,
        id: SessionId,
        was: Box<Given>,
        due: Duration,
        is_to_be_noted: bool,
    ) {
        let mut state = self.state();
        if state.answered.len() < ANSWERED_MAX {
            let answered = Answered {
                was,
                due,
                is_to_be_noted,
            };
            state.answered.insert(id, answered);
        }
        drop(state);
        self.come.notify_one();
    }

    /// Has the log remember where those were who did not come again, unless it knows that they got further elsewhere.
    async fn note_gone(
        &self,
        shard: ShardId,
        changes: &Changes,
        log: &dyn ShardLog,
        now: Duration,
    ) {
        let gone: Vec<_> = {
            let mut state = self.state();
            let gone = state.answered.extract_if(.., |_, one| one.due <= now);
            let gone = gone.take(GONE_NOTED_MAX);
            gone.filter(|(_, one)| one.is_to_be_noted).collect()
        };
        for (id, Answered { was, .. }) in gone {
            let query = ReadQuery::Session(id);
            let read = log.read(shard, query, Revision::ZERO, READ_TIME).await;
            let Ok(ReadAnswer::Session {
                session: Some(session),
                ..
            }) = read
            else {
                continue;
            };
            let noted = session.given.as_ref();
            if noted.is_some_and(|noted| way(noted) >= way(&was)) {
                continue;
            }
            let after = noted.map(|noted| noted.received).unwrap_or_default();
            let mut given = *was;
            given.received = given.received.max(Received {
                revision: after.revision,
                node_ms: after.node_ms + 1,
            });
            changes.tell(id, &SessionChange::Give { given, after });
        }
    }

    /// Has everybody answered who waits.
    pub(crate) fn release(&self) {
        let state = self.state();
        let seats = state.seats.values();
        seats.for_each(|seat| seat.tell(Word::Released));
    }

    /// Whether somebody waits for a session here.
    pub(crate) fn is_taken(&self, id: SessionId) -> bool {
        self.state().seats.contains_key(&id)
    }

    /// Up to where changes were told.
    pub(crate) fn told(&self) -> Revision {
        self.state().told
    }

    /// Tells changes up to `at`, at least.
    pub(crate) async fn tell_until(
        self: &Arc<Self>,
        at: Revision,
        shard: ShardId,
        log: &Arc<dyn ShardLog>,
        env: &Env,
    ) -> Result<(), LogError> {
        if self.told() >= at {
            return Ok(());
        }
        let asking = Arc::clone(self).ask_until(at, shard, Arc::clone(log));
        env.unattended("session-changed", Box::pin(asking)).await
    }

    async fn ask_until(
        self: Arc<Self>,
        at: Revision,
        shard: ShardId,
        log: Arc<dyn ShardLog>,
    ) -> Result<(), LogError> {
        let _one_asks_for_all = self.asking.lock().await;
        let told = self.told();
        if told < at {
            let query = ReadQuery::SessionsChanged(told);
            let read = log.read(shard, query, at, READ_TIME).await?;
            if let ReadAnswer::SessionsChanged { changed, as_of } = read {
                self.note(changed, as_of);
            }
        }
        Ok(())
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Tells them of changes, for as long as it is asked to.
    pub(crate) async fn tell(
        self: Arc<Self>,
        shard: ShardId,
        changes: Arc<Changes>,
        log: Arc<dyn ShardLog>,
        env: Env,
    ) {
        let mut behind = 0;
        loop {
            let now = env.clock.monotonic();
            self.note_gone(shard, &changes, log.as_ref(), now).await;
            let (nobody, nobody_left) = {
                let state = self.state();
                (state.seats.is_empty(), state.answered.is_empty())
            };
            if nobody {
                match nobody_left {
                    true => self.come.notified().await,
                    false => env.clock.next(WATCH_EVERY).await,
                }
                continue;
            }
            let told = self.state().told;
            let query = ReadQuery::SessionsChanged(told);
            let read = log.read(shard, query, Revision::ZERO, READ_TIME).await;
            if let Ok(ReadAnswer::SessionsChanged { changed, as_of }) = read {
                behind = if as_of < told { behind + 1 } else { 0 };
                match behind {
                    0 => self.note(changed, as_of),
                    1..BEHIND_MAX => {}
                    // Another history begins anew.
                    _ => {
                        self.state().told = Revision::ZERO;
                        self.note(None, as_of);
                    }
                }
            }
            self.rest(shard, log.as_ref()).await;
            // All shards at once: nobody wakes for each of them.
            env.clock.next(WATCH_EVERY).await;
        }
    }

    /// Waits for as long as there can be nothing to tell, and nobody to note as gone.
    async fn rest(&self, shard: ShardId, log: &dyn ShardLog) {
        while self.state().answered.is_empty() {
            tokio::select! {
                biased;
                () = log.moved(shard, self.told()) => return,
                () = self.come.notified() => {}
            }
        }
    }

    fn note(&self, changed: Option<Vec<SessionId>>, as_of: Revision) {
        let mut state = self.state();
        state.told = state.told.max(as_of);
        let tell = |seat: &Arc<Seat>| seat.tell(Word::Changed);
        match changed {
            Some(changed) => changed
                .iter()
                .filter_map(|id| state.seats.get(id))
                .for_each(tell),
            None => state.seats.values().for_each(tell),
        }
    }
}

/// How far a client has got that was given this: of two places that it confirmed, the later one has more.
pub(crate) fn way(given: &Given) -> u64 {
    given.to.iter().map(|at| at.get()).sum()
}

impl Drop for Seated {
    fn drop(&mut self) {
        let mut state = self.seats.state();
        if state
            .seats
            .get(&self.id)
            .is_some_and(|seat| Arc::ptr_eq(seat, &self.seat))
        {
            state.seats.remove(&self.id);
            let room = 2 * state.seats.len() + SEATS_KEPT;
            if state.seats.capacity() > 4 * room {
                state.seats.shrink_to(room);
            }
        }
    }
}
