//! Many windows and the order across them: what a [`crate::Reader`] reads.
//!
//! A shard has one of all its channels; a hub has one of the channels that somebody reads. Both are moved
//! by the same calls in revision order, so that a reader cannot tell them apart. (A hub's newest events are in
//! another one, a loose one.) Invariant: `index` holds every retained event once, by revision; `floors` every
//! window whose floor is above zero.

mod release;

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Bound,
    sync::Arc,
};

pub use self::release::Sweep;
use crate::{
    Change, Changes, ChannelName, ChannelPattern, Event, Floor, Forgotten, Interest, Retained,
    Revision, Selection, Window,
    cow::{Keyed, Ordered, Table},
    name::hash_of,
};

/// Windows by channel, their events in revision order, and what is known of channels without a window.
#[derive(Clone, Debug)]
pub struct Windows<E> {
    /// `None`: a complete copy, which holds everything.
    held: Option<Held>,
    channels: Table<Arc<Entry<E>>>,
    index: Ordered<E>,
    floors: Ordered<ChannelName>,
    /// Floors of names without a window.
    tombstones: Tombstones,
    head: Revision,
    forgotten: Forgotten,
    bytes: u64,
}

/// What a partial copy holds.
#[derive(Clone, Debug, Default)]
struct Held {
    channels: BTreeSet<ChannelName>,
    patterns: BTreeSet<ChannelPattern>,
    /// Those with a window that are not among `channels`. In this order a pattern's stand together.
    unnamed: BTreeSet<ChannelName>,
}

/// A complete copy knows hashes, of all names; a partial one names, of those held by name.
#[derive(Clone, Debug)]
pub(crate) enum Tombstones {
    All(Table<Tombstone>),
    Held(BTreeMap<ChannelName, Floor>),
}

#[derive(Clone, Debug)]
pub(crate) struct Tombstone {
    pub(crate) hash: u64,
    pub(crate) floor: Floor,
    /// Its place among all tombstones, oldest first.
    pub(crate) age: u64,
}

impl Keyed for Tombstone {
    type Key = u64;
    fn hash(&self) -> u64 {
        self.hash
    }
    fn key(&self) -> &u64 {
        &self.hash
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Entry<E> {
    pub(crate) name: ChannelName,
    pub(crate) window: Window<E>,
}

impl<E> Keyed for Arc<Entry<E>> {
    type Key = str;
    fn hash(&self) -> u64 {
        self.name.hash64()
    }
    fn key(&self) -> &str {
        self.name.as_str()
    }
}

/// What a copy knows of a name.
#[derive(Debug)]
pub enum Lookup<'a, E> {
    /// The channel exists here.
    Window(&'a Window<E>),
    /// It does not exist; this much of it is gone.
    Tombstone(Floor),
    /// It does not exist and nothing is remembered of it.
    Absent,
    /// This copy does not hold that name (yet).
    NotHeld,
}

impl<E: Retained> Windows<E> {
    fn new(held: Option<Held>, tombstones: Tombstones) -> Self {
        Self {
            held,
            channels: Table::new(),
            index: Ordered::new(),
            floors: Ordered::new(),
            tombstones,
            head: Revision::ZERO,
            forgotten: Forgotten::default(),
            bytes: 0,
        }
    }

    /// A copy of everything, empty.
    #[must_use]
    pub fn complete() -> Self {
        Self::new(None, Tombstones::All(Table::new()))
    }

    /// A copy of what is held only, holding nothing yet.
    #[must_use]
    pub fn partial() -> Self {
        Self::new(Some(Held::default()), Tombstones::Held(BTreeMap::new()))
    }

    /// A copy of whatever is added to it, which tells of no gaps.
    #[must_use]
    pub fn loose() -> Self {
        Self::new(None, Tombstones::Held(BTreeMap::new()))
    }

    /// Everything up to here has been applied to this copy.
    #[must_use]
    pub fn head(&self) -> Revision {
        self.head
    }

    /// What is known of names without a window.
    #[must_use]
    pub fn forgotten(&self) -> Forgotten {
        self.forgotten
    }

    /// Bytes of all retained events.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// How many events are retained.
    #[must_use]
    pub fn count(&self) -> usize {
        self.index.len()
    }

    /// Channels with a window.
    #[must_use]
    pub fn len(&self) -> usize {
        self.channels.len()
    }

    /// Whether no channel has a window.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub(crate) fn window(&self, name: &ChannelName) -> Option<&Window<E>> {
        self.channels
            .get(name.hash64(), name.as_str())
            .map(|entry| &entry.window)
    }

    /// The same with the name that the channel keeps: whatever is kept beside it shares it.
    pub(crate) fn window_of(&self, name: &str) -> Option<(&ChannelName, &Window<E>)> {
        let entry = self.channels.get(hash_of(name), name)?;
        Some((&entry.name, &entry.window))
    }

    /// What is known of `name`.
    #[must_use]
    pub fn lookup(&self, name: &ChannelName) -> Lookup<'_, E> {
        if !self.wants(name) {
            return Lookup::NotHeld;
        }
        if let Some(window) = self.window(name) {
            return Lookup::Window(window);
        }
        let floor = match &self.tombstones {
            Tombstones::All(all) => all
                .get(name.hash64(), &name.hash64())
                .map(|stone| stone.floor),
            Tombstones::Held(held) => held.get(name).copied(),
        };
        floor.map_or(Lookup::Absent, Lookup::Tombstone)
    }

    /// Whether every channel of `interest` is known here.
    #[must_use]
    pub fn holds(&self, interest: &Interest) -> bool {
        match (&self.held, interest) {
            (None, _) => true,
            (Some(held), Interest::Pattern(pattern)) => held.patterns.contains(pattern),
            // Under a pattern alone, what a name without a window left behind is not known.
            (Some(held), Interest::Channel(name)) => {
                held.channels.contains(name) || self.window(name).is_some()
            }
        }
    }

    /// Whether some held interest matches.
    fn wants(&self, name: &ChannelName) -> bool {
        self.held.as_ref().is_none_or(|held| {
            held.channels.contains(name) || ChannelPattern::any_matches(&held.patterns, name)
        })
    }

    /// Channels with a window that match, by hash of the name.
    pub fn matching<'a>(
        &'a self,
        interest: &'a Interest,
    ) -> impl Iterator<Item = (&'a ChannelName, &'a Window<E>)> {
        let (one, many) = match interest {
            Interest::Channel(name) => (self.channels.get(name.hash64(), name.as_str()), None),
            Interest::Pattern(pattern) => (None, Some(pattern)),
        };
        let many = many.into_iter().flat_map(|pattern: &ChannelPattern| {
            self.channels
                .iter()
                .filter(|entry| pattern.matches(&entry.name))
        });
        one.into_iter()
            .chain(many)
            .map(|entry| (&entry.name, &entry.window))
    }

    /// Partial copies: the channels that only patterns of `selection` match, each once; some may have no window. `None` where that
    /// takes a look at more than `most` names.
    pub(crate) fn few_matched(
        &self,
        selection: &Selection,
        most: usize,
    ) -> Option<Vec<&ChannelName>> {
        let held = self.held.as_ref()?;
        let mut found = Vec::new();
        for prefix in selection.patterns().iter().map(ChannelPattern::prefix) {
            for names in [&held.channels, &held.unnamed] {
                let behind = names.range::<str, _>((Bound::Excluded(prefix), Bound::Unbounded));
                let below = behind.take_while(|name| name.as_str().starts_with(prefix));
                found.extend(below.take(most + 1 - found.len()));
                if found.len() > most {
                    return None;
                }
            }
        }
        found.retain(|name| {
            selection.matches(name) && selection.channels().binary_search(name).is_err()
        });
        found.sort_unstable();
        found.dedup();
        Some(found)
    }

    /// The channels with a window in one of many small parts, numbered from 0 on; `None` behind the last part.
    pub fn part(&self, number: usize) -> Option<impl Iterator<Item = &ChannelName>> {
        let entries = self.channels.bucket(number)?;
        Some(entries.map(|entry| &entry.name))
    }

    /// All channels with a window, by hash of the name.
    pub(crate) fn all(&self) -> impl Iterator<Item = (&ChannelName, &Window<E>)> {
        self.channels
            .iter()
            .map(|entry| (&entry.name, &entry.window))
    }

    /// Retained events above `revision`, in order.
    pub(crate) fn events_after(&self, revision: Revision) -> impl Iterator<Item = &E> {
        self.index.after(revision.get()).map(|(_, held)| held)
    }

    /// The retained event that stands at `revision`.
    #[must_use]
    pub fn at(&self, revision: Revision) -> Option<&E> {
        self.index.get(revision.get())
    }

    /// Retained events, the newest first.
    pub fn newest_first(&self) -> impl Iterator<Item = &E> {
        self.index.newest_first().map(|(_, held)| held)
    }

    /// Channels whose floor stands above `revision`, in order of their floors.
    pub(crate) fn floors_after(
        &self,
        revision: Revision,
    ) -> impl Iterator<Item = (Revision, &ChannelName)> {
        self.floors
            .after(revision.get())
            .map(|(floor, name)| (Revision::new(floor), name))
    }

    /// The highest floor of any channel with a window; zero when no window has one.
    pub(crate) fn highest_floor(&self) -> Revision {
        self.floors
            .last()
            .map_or(Revision::ZERO, |(floor, _)| Revision::new(floor))
    }

    /// The oldest retained event.
    pub(crate) fn oldest(&self) -> Option<&E> {
        self.index.first().map(|(_, held)| held)
    }

    /// Partial copies: declares `interest` held, its windows having been given.
    pub fn hold(&mut self, interest: Interest, as_of: Revision, forgotten: Forgotten) {
        if let Some(held) = &mut self.held {
            match interest {
                Interest::Channel(name) => {
                    held.unnamed.remove(&name);
                    held.channels.insert(name)
                }
                Interest::Pattern(pattern) => held.patterns.insert(pattern),
            };
        }
        self.forget(forgotten);
        self.advance(as_of);
    }

    /// Partial copies: what a name without a window left behind.
    pub fn remember(&mut self, name: &ChannelName, floor: Floor) {
        if let Tombstones::Held(held) = &mut self.tombstones {
            held.insert(name.clone(), floor);
        }
    }

    /// Partial copies: forgets everything, head included: a new upstream begins afresh.
    pub fn clear(&mut self) {
        *self = if self.held.is_some() {
            Self::partial()
        } else {
            Self::complete()
        };
    }

    /// Puts a channel's window in place of what was there; `events` continue `floor` without a hole.
    pub fn insert(&mut self, channel: ChannelName, floor: Floor, events: Vec<E>) {
        self.close(&channel);
        for held in &events {
            self.index
                .insert(held.event().revision().get(), held.clone());
        }
        let window = Window::new(floor, events);
        self.bytes += window.bytes();
        if floor.revision > Revision::ZERO {
            self.floors.insert(floor.revision.get(), channel.clone());
        }
        if let Tombstones::Held(held) = &mut self.tombstones {
            held.remove(&channel);
        }
        if let Some(held) = &mut self.held
            && !held.channels.contains(&channel)
        {
            held.unnamed.insert(channel.clone());
        }
        self.channels.insert(Arc::new(Entry {
            name: channel,
            window,
        }));
    }

    /// Applies a follower's changes in order; `wrap` makes this copy's own wrapping of a shared event.
    /// What concerns nobody here, or is older than a window already here, is passed over.
    pub fn apply(&mut self, changes: &Changes, mut wrap: impl FnMut(&Arc<Event>) -> E) {
        for change in &changes.list {
            match change {
                Change::Opened { channel, floor } if self.wants(channel) => {
                    if self
                        .window(channel)
                        .is_none_or(|window| window.floor().offset < floor.offset)
                    {
                        self.insert(channel.clone(), *floor, Vec::new());
                    }
                }
                Change::Event(event) => {
                    let due = self.window(event.channel());
                    if due.is_some_and(|window| window.next_offset() == event.offset()) {
                        self.push(wrap(event));
                    }
                }
                Change::Trimmed { channel, floor } => _ = self.trim(channel, *floor),
                Change::Erased { channel, floor } => {
                    if self
                        .window(channel)
                        .is_some_and(|window| window.end().offset <= floor.offset)
                    {
                        self.close(channel);
                        if self
                            .held
                            .as_ref()
                            .is_some_and(|held| held.channels.contains(channel))
                        {
                            self.remember(channel, *floor);
                        }
                    }
                }
                Change::Forgotten(forgotten) => self.forget(*forgotten),
                Change::Opened { .. } => {}
            }
        }
        self.advance(changes.through);
    }

    /// Raises the head: nothing of what is held happened up to `head`.
    pub fn advance(&mut self, head: Revision) {
        self.head = self.head.max(head);
    }

    /// Raises what is known of names without a window.
    pub(crate) fn forget(&mut self, forgotten: Forgotten) {
        let known = &mut self.forgotten;
        known.revision = known.revision.max(forgotten.revision);
        known.offset = known.offset.max(forgotten.offset);
        known.erased = known.erased.max(forgotten.erased);
    }

    /// Appends an event to its channel, which has a window; that window.
    pub(crate) fn push(&mut self, held: E) -> &Window<E> {
        let name = held.event().channel();
        self.bytes += held.event().retained_bytes() as u64;
        self.index
            .insert(held.event().revision().get(), held.clone());
        let entry = self
            .channels
            .get_mut(name.hash64(), name.as_str())
            .expect("a window to append to");
        let entry = Arc::make_mut(entry);
        entry.window.push(held);
        &entry.window
    }

    /// Loose copies: appends an event, whether or not there are those before it.
    pub fn add(&mut self, held: E) {
        let event = held.event();
        let due = self.window(event.channel()).map(Window::next_offset);
        if due != Some(event.offset()) {
            let floor = Floor {
                offset: event.offset().before(),
                revision: Revision::ZERO,
            };
            self.insert(event.channel().clone(), floor, Vec::new());
        }
        self.push(held);
    }

    /// Loose copies: drops the oldest event of all, if it stands at or below `through`.
    pub fn shed(&mut self, through: Revision) -> Option<E> {
        let oldest = self.oldest()?.clone();
        let event = oldest.event();
        if event.revision() > through {
            return None;
        }
        let floor = Floor {
            offset: event.offset(),
            revision: event.revision(),
        };
        if self.trim(event.channel(), floor) {
            self.close(event.channel());
        }
        Some(oldest)
    }

    /// Drops a channel's events up to `floor`; whether none is left.
    pub(crate) fn trim(&mut self, channel: &ChannelName, floor: Floor) -> bool {
        let Some(entry) = self.channels.get_mut(channel.hash64(), channel.as_str()) else {
            return false;
        };
        let window = &mut Arc::make_mut(entry).window;
        let before = window.floor();
        if floor.offset <= before.offset {
            return window.oldest().is_none();
        }
        while window.floor().offset < floor.offset
            && let Some(held) = window.pop()
        {
            self.bytes -= held.event().retained_bytes() as u64;
            self.index.remove(held.event().revision().get());
        }
        window.raise(floor);
        let is_empty = window.oldest().is_none();
        let (before, now) = (before.revision.get(), floor.revision.get());
        self.floors.move_last(before, now, channel);
        is_empty
    }

    /// Drops a channel's window, leaving nothing behind; what it would leave as a tombstone.
    pub fn close(&mut self, channel: &ChannelName) -> Option<Floor> {
        let entry = self.channels.remove(channel.hash64(), channel.as_str())?;
        for held in entry.window.events() {
            self.index.remove(held.event().revision().get());
        }
        if let Some(held) = &mut self.held {
            held.unnamed.remove(channel);
        }
        self.bytes -= entry.window.bytes();
        self.floors.remove(entry.window.floor().revision.get());
        Some(entry.window.end())
    }

    pub(crate) fn table(&self) -> &Table<Arc<Entry<E>>> {
        &self.channels
    }

    pub(crate) fn tombstones(&self) -> &Tombstones {
        &self.tombstones
    }

    pub(crate) fn tombstones_mut(&mut self) -> &mut Tombstones {
        &mut self.tombstones
    }
}
