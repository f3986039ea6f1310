//! What one subscription reads of one shard.
//!
//! Invariant: `position` never goes back, and everything of the selection up to it has been given. A part
//! that is caught up stands, without being touched, at its copy's head for as long as nothing of its
//! selection happens: what others erase meanwhile is no loss to it.

use std::{num::NonZeroU64, sync::Arc};

use halley_shard::{
    Budget, Event, Interest, Item, Next, Reader, Revision, Selection, ShardId, Time,
};

use crate::{
    SharedEvent,
    copy::{AheadKey, CopyState, ShardCopy},
    entry::{Entry, Signal},
    limits::CURSOR_SCAN_MAX,
    live::Live,
};

/// A selection of one shard and the place in it.
#[derive(Debug)]
pub(crate) struct Part {
    copy: Arc<ShardCopy>,
    readings: Box<[Reading]>,
    /// Of all readings; `None` for a single one, which has it.
    selection: Option<Box<Selection>>,
    position: Revision,
    /// The head that a copy must have reached to be read from here ([`halley_shard::Cursor::as_of`]).
    least: Revision,
    /// Up to where gaps are still to be told, as of `least`.
    settled: Revision,
    /// Up to where it came for what is retained: of what is gone there it is given nothing, live or not.
    retained: Revision,
    /// The copy's generation in which everything up to its head had been given.
    caught_up: Option<NonZeroU64>,
    waiting: Option<AheadKey>,
}

#[derive(Debug)]
struct Reading {
    entry: Arc<Entry>,
    place: u32,
}

/// What a part had to give.
#[derive(Debug)]
pub(crate) enum Taken {
    /// This copy is behind: wait.
    Behind,
    /// In revision order; empty when caught up. The place before them comes with them.
    Items {
        before: Revision,
        items: Vec<Item<SharedEvent>>,
        more: bool,
    },
}

/// How a part stands to its copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Standing {
    /// It can be read.
    Level,
    /// The copy has not got all of it.
    NotHeld,
    /// It has seen more than the copy.
    Ahead,
}

impl Part {
    /// Registers `signal` for all `interests`, which are of this shard and differ; to be placed next.
    pub(crate) fn new(copy: Arc<ShardCopy>, interests: &[&Interest], signal: &Signal) -> Self {
        let join = |interest: &&Interest| {
            let (entry, place) = copy.join(interest, signal);
            Reading { entry, place }
        };
        let readings: Box<[Reading]> = interests.iter().map(join).collect();
        let many = || {
            Box::new(Selection::new(
                interests.iter().map(|interest| (*interest).clone()),
            ))
        };
        let selection = (readings.len() != 1).then(many);
        Self {
            copy,
            readings,
            selection,
            position: Revision::ZERO,
            least: Revision::ZERO,
            settled: Revision::ZERO,
            retained: Revision::ZERO,
            caught_up: None,
            waiting: None,
        }
    }

    pub(crate) fn shard(&self) -> ShardId {
        self.copy.shard()
    }

    pub(crate) fn position(&self) -> Revision {
        self.position
    }

    /// The head that a copy must have reached to be read from `position`, where that is more.
    pub(crate) fn as_of(&self, position: Revision) -> Option<Revision> {
        // Planted: see docs/internals/planted-bugs.md.
        let told = cfg!(halley_bug = "gap_unremembered");
        (!told && position < self.settled && position < self.least).then_some(self.least)
    }

    /// The least head of a leader to which this part's cursor can belong.
    pub(crate) fn wanted(&self) -> Revision {
        self.position.max(self.least)
    }

    /// Puts a part that has not been read yet behind `revision`, for copies that have reached `least`.
    pub(crate) fn place(&mut self, revision: Revision, least: Revision) {
        self.position = revision;
        self.least = least;
        self.settled = least;
    }

    /// Puts a part that has not been read yet behind `revision`, for what is retained as of `head` and all that follows.
    pub(crate) fn place_in_past(&mut self, revision: Revision, head: Revision) {
        self.place(revision, revision);
        self.retained = head;
    }

    /// Whether it reads a channel by its name, and nothing else.
    pub(crate) fn reads_one_channel(&self) -> bool {
        let selection = self.selection();
        selection.patterns().is_empty() && selection.channels().len() == 1
    }

    /// How far its copy is.
    pub(crate) fn head(&self) -> Revision {
        self.copy.lock().windows.head()
    }

    /// Puts a part that has not been read yet at its copy's head; `false` while that is not known.
    pub(crate) fn place_at_head(&mut self) -> bool {
        let copy = Arc::clone(&self.copy);
        let state = copy.lock();
        let held = self.is_held();
        if held {
            self.position = state.windows.head();
            self.note_read(&state, false);
        }
        held
    }

    /// The newest `count` events and the head as of them; `None` while not all is held.
    pub(crate) fn newest(&self, count: usize) -> Option<(Vec<(Time, Revision)>, Revision)> {
        let state = self.copy.lock();
        if !self.is_held() {
            return None;
        }
        let newest = Reader::newest(&state.windows, self.selection(), count)?;
        Some((newest, state.windows.head()))
    }

    /// The same place once more, for a reader that `signal` wakes; it waits for nothing yet.
    pub(crate) fn fork(&self, signal: &Signal) -> Self {
        let join = |reading: &Reading| {
            let (entry, place) = self.copy.join(reading.entry.interest(), signal);
            Reading { entry, place }
        };
        Self {
            copy: Arc::clone(&self.copy),
            readings: self.readings.iter().map(join).collect(),
            selection: self.selection.clone(),
            position: self.position,
            least: self.least,
            settled: self.settled,
            retained: self.retained,
            caught_up: self.caught_up,
            waiting: None,
        }
    }

    /// Whether both are told the same from now on: they read the same of one copy, from places between which nothing of
    /// it lies. Both are moved as far as [`Part::settle`] moves one that is caught up.
    pub(crate) fn is_level_with(&mut self, other: &mut Self) -> bool {
        if !Arc::ptr_eq(&self.copy, &other.copy) || !self.reads_like(other) {
            return false;
        }
        let copy = Arc::clone(&self.copy);
        let state = copy.lock();
        self.stands_at_head(&state);
        other.stands_at_head(&state);
        let owes = |part: &Self| part.waiting.is_some() || !part.is_told_of_the_past();
        self.is_held()
            && (self.position, self.caught_up) == (other.position, other.caught_up)
            && !owes(self)
            && !owes(other)
    }

    fn reads_like(&self, other: &Self) -> bool {
        let has = |entry: &Arc<Entry>| {
            let mut readings = other.readings.iter();
            readings.any(|reading| Arc::ptr_eq(&reading.entry, entry))
        };
        self.readings.len() == other.readings.len()
            && self.readings.iter().all(|reading| has(&reading.entry))
    }

    /// What it reads.
    pub(crate) fn interests(&self) -> impl Iterator<Item = &Interest> {
        self.readings.iter().map(|reading| reading.entry.interest())
    }

    /// How many readers are woken by the least read of its interests, itself among them.
    pub(crate) fn company(&self) -> usize {
        let readings = self.readings.iter();
        let woken = readings.map(|reading| reading.entry.readers_count());
        woken.min().unwrap_or(0)
    }

    /// What comes next. When it is behind, `signal` is notified as soon as it may be no more.
    pub(crate) fn take(&mut self, budget: Budget, signal: &Signal) -> Taken {
        let copy = Arc::clone(&self.copy);
        let mut state = copy.lock();
        self.wait_no_more(&mut state);
        let quiet = self.stands_at_head(&state);
        let before = self.position;
        if quiet {
            return Taken::Items {
                before,
                items: Vec::new(),
                more: false,
            };
        }
        match self.read(&state, budget) {
            Next::NotHeld => Taken::Behind,
            // Planted: see docs/internals/planted-bugs.md.
            Next::Ahead { head } if cfg!(halley_bug = "cursor_ahead_is_latest") => {
                self.place(head, head);
                Taken::Items {
                    before,
                    items: Vec::new(),
                    more: false,
                }
            }
            Next::Ahead { .. } => {
                self.waiting = Some(state.wait_for(self.wanted(), signal));
                Taken::Behind
            }
            Next::Items {
                items,
                through,
                more,
            } => {
                self.note_gaps(&state);
                self.position = self.position.max(through);
                self.note_read(&state, more);
                Taken::Items {
                    before,
                    items,
                    more,
                }
            }
        }
    }

    /// Puts back what [`Part::take`] has just given from behind `before`.
    pub(crate) fn put_back(&mut self, before: Revision) {
        self.position = before;
        self.caught_up = None;
    }

    /// Moves the place as far as it goes without giving anything.
    pub(crate) fn settle(&mut self) {
        let copy = Arc::clone(&self.copy);
        let state = copy.lock();
        if self.stands_at_head(&state) {
            return;
        }
        let probe = Budget {
            items: 1,
            bytes: 1,
            scanned: CURSOR_SCAN_MAX,
        };
        if let Next::Items {
            items,
            through,
            more,
        } = self.read(&state, probe)
            && items.is_empty()
        {
            self.note_gaps(&state);
            self.position = self.position.max(through);
            self.note_read(&state, more);
        }
    }

    /// See [`crate::Subscription::pass_over`].
    pub(crate) fn pass_over(&mut self, starts: &[(&Interest, Revision)], scanned: usize) -> bool {
        let copy = Arc::clone(&self.copy);
        let state = copy.lock();
        let is_ahead = self.position < self.settled && state.windows.head() < self.least;
        // Whoever keeps up is not far back, and is owed events that may not be retained.
        // A part that was caught up stays where it was: only from there does `stands_at_head` know what came first.
        if !self.is_held() || is_ahead || self.keeps_up() || self.caught_up.is_some() {
            return false;
        }
        while !self.keeps_up() {
            let position = self.position;
            let later = starts.iter().map(|(_, start)| *start);
            let Some(until) = later.filter(|start| *start > position).min() else {
                break;
            };
            let way = usize::try_from(until.get() - position.get()).unwrap_or(usize::MAX);
            let probe = Budget {
                items: 1,
                bytes: 1,
                scanned: scanned.min(way),
            };
            let begun = starts.iter().filter(|(_, start)| *start <= position);
            let begun = Selection::new(begun.map(|(interest, _)| (*interest).clone()));
            let Next::Items { items, through, .. } =
                Reader::next(&state.windows, &begun, position, probe)
            else {
                break;
            };
            let quiet = match items.first() {
                Some(Item::Event(event)) => event.revision().before(),
                Some(Item::Gap(gap)) => gap.revision.before(),
                None => through,
            };
            self.note_gaps(&state);
            self.position = position.max(quiet.min(until));
            if self.position < until {
                break;
            }
        }
        true
    }

    /// How it stands to its copy now.
    pub(crate) fn standing(&self) -> Standing {
        let state = self.copy.lock();
        let probe = Budget {
            items: 1,
            bytes: 1,
            scanned: 1,
        };
        match self.read(&state, probe) {
            Next::NotHeld => Standing::NotHeld,
            Next::Ahead { .. } => Standing::Ahead,
            Next::Items { .. } => Standing::Level,
        }
    }

    /// Remembers up to where gaps are still to be told, before the place moves on below them.
    fn note_gaps(&mut self, state: &CopyState) {
        if self.keeps_up() {
            return; // it has lost nothing
        }
        let settled = Reader::settled(&state.windows, self.selection(), self.position);
        if settled > self.position {
            self.settled = settled;
            self.least = state.windows.head();
        }
    }

    fn read(&self, state: &CopyState, budget: Budget) -> Next<SharedEvent> {
        let head = state.windows.head();
        let (selection, position) = (self.selection(), self.position);
        if !self.is_held() {
            Next::NotHeld
        } else if position < self.settled && head < self.least {
            Next::Ahead { head }
        } else if self.keeps_up() {
            Reader::next_among(
                state.live.windows(),
                &state.windows,
                selection,
                position,
                budget,
            )
        } else {
            let retained = Reader::next(&state.windows, selection, position, budget);
            shared(retained, &state.live)
        }
    }

    /// Whether all that is still to be told to it is live, so that it loses nothing, however little is retained. Only with
    /// the copy locked.
    fn keeps_up(&self) -> bool {
        let mut entries = self.readings.iter().map(|reading| &reading.entry);
        self.is_told_of_the_past() && entries.all(|entry| entry.is_live_behind(self.position))
    }

    fn is_told_of_the_past(&self) -> bool {
        self.position >= self.settled.max(self.retained)
    }

    /// Only with the copy locked.
    fn is_held(&self) -> bool {
        self.readings.iter().all(|reading| reading.entry.is_held())
    }

    /// Notes whether everything up to the copy's head has been given, or there is `more`.
    fn note_read(&mut self, state: &CopyState, more: bool) {
        self.caught_up = (!more).then_some(state.generation);
        if !more {
            let entries = self.readings.iter().map(|reading| &reading.entry);
            entries.for_each(|entry| entry.note_caught_up());
        }
    }

    /// Whether nothing of the selection has happened since everything had been given; then the place is the
    /// copy's head. If something has, the place is right before the first of it, where that is known; of a
    /// generation that is over, at most the head which that one ended with.
    fn stands_at_head(&mut self, state: &CopyState) -> bool {
        let Some(generation) = self.caught_up else {
            return false;
        };
        let current = generation == state.generation;
        let mut reach = match current {
            true => state.windows.head(),
            false if generation.saturating_add(1) == state.generation => state.last_head,
            false => Revision::ZERO,
        };
        let mut quiet = true;
        for entry in self.readings.iter().map(|reading| &reading.entry) {
            if entry.touched_after(self.position) {
                quiet = false;
                let first = entry.first_after(self.position);
                reach = reach.min(first.map_or(Revision::ZERO, |touch| touch.before));
            }
        }
        self.position = self.position.max(reach);
        if !(quiet && current) {
            self.caught_up = None;
        }
        quiet && current
    }

    fn selection(&self) -> &Selection {
        match &self.selection {
            Some(selection) => selection,
            None => self.readings[0].entry.selection(),
        }
    }

    fn wait_no_more(&mut self, state: &mut CopyState) {
        if let Some(key) = self.waiting.take() {
            state.wait_no_more(key);
        }
    }
}

/// What is retained, with the frames of what is live.
fn shared(next: Next<Arc<Event>>, live: &Live) -> Next<SharedEvent> {
    let share = |item| match item {
        Item::Event(event) => Item::Event(live.share(event)),
        Item::Gap(gap) => Item::Gap(gap),
    };
    match next {
        Next::NotHeld => Next::NotHeld,
        Next::Ahead { head } => Next::Ahead { head },
        Next::Items {
            items,
            through,
            more,
        } => Next::Items {
            items: items.into_iter().map(share).collect(),
            through,
            more,
        },
    }
}

impl Drop for Part {
    fn drop(&mut self) {
        if self.waiting.is_some() {
            let copy = Arc::clone(&self.copy);
            self.wait_no_more(&mut copy.lock());
        }
        for reading in &self.readings {
            self.copy.leave(&reading.entry, reading.place);
        }
    }
}
