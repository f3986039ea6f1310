//! The upper end of one following: what a follower wants, how far it has been told, what to say next.
//!
//! Invariant: everything said is in revision order. Changes are told up to the feed's end before windows
//! are taken from its state, so windows and `Held` stand exactly at the place that has been told. While
//! the windows of patterns are on their way, changes of the windows already given go on, those of channels
//! still pending are left out: their window, taken later, has them. Until a pattern's channels are listed, all are pending.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    time::Duration,
};

use halley_shard::Shard;
use halley_shard::{
    Change, Changes, ChannelName, ChannelPattern, Floor, Interest, Lookup, Revision,
};

use super::{Down, Feed, feed::change_bytes};
use crate::{FollowEnd, limits};

/// The upper end of one following; driven by [`Upper::poll`].
#[derive(Debug)]
pub struct Upper {
    held: Wanted,
    /// Channels asked for, in the order in which they came. They wait for no pattern.
    channels: VecDeque<ChannelName>,
    /// Patterns asked for that have not been begun.
    patterns: Pending,
    transit: Transit,
    /// The last poll has told all changes, and left something that was asked for.
    has_turn: bool,
    /// Number of the next entry of the feed.
    next: u64,
    /// The follower knows all that it wants up to here...
    position: Revision,
    /// ...and has been told that it does up to here.
    told: Option<Revision>,
    /// When it must be told of progress.
    due: Option<Duration>,
}

/// What comes next.
#[derive(Debug, PartialEq, Eq)]
pub enum Poll {
    /// Say this, in this order; never empty.
    Messages(Vec<Down>),
    /// Nothing to say yet, but there is more to look at: poll again.
    Again,
    /// Nothing to say until the feed or the interest moves, or this time has come.
    Wait(Option<Duration>),
}

/// A set of interests.
#[derive(Debug, Default)]
struct Wanted {
    channels: BTreeSet<ChannelName>,
    patterns: BTreeSet<ChannelPattern>,
}

/// Patterns with those of their channels whose window has not been given.
type Pending = BTreeMap<ChannelPattern, BTreeSet<ChannelName>>;

/// Patterns whose windows are on their way, begun together: that looks at every channel of the shard.
#[derive(Debug, Default)]
struct Transit {
    /// The state at the place where they were begun, until its names have been listed, and the part that is next.
    view: Option<(Shard, usize)>,
    /// A pending channel stands with every pattern that it matches.
    patterns: Pending,
}

impl Transit {
    /// Whether the window of `channel` has still to be given; `None` when no pattern matches it.
    fn awaits(&self, channel: &ChannelName) -> Option<bool> {
        ChannelPattern::find_over(channel, |text| {
            let pending = self.patterns.get(text)?;
            Some(self.view.is_some() || pending.contains(channel))
        })
    }

    /// The pattern that comes next: the last in order, so that each comes before those that have all of its channels and more.
    /// Only `/a/*` stands before `/a/**`.
    fn next(&self) -> Option<(&ChannelPattern, &BTreeSet<ChannelName>)> {
        let last = self.patterns.last_key_value()?;
        let part = last.0.as_str().strip_suffix('*');
        let part = part.and_then(|part| self.patterns.get_key_value(part));
        Some(part.unwrap_or(last))
    }

    fn expect(&mut self, channel: &ChannelName) {
        self.change(channel, |pending| _ = pending.insert(channel.clone()));
    }

    fn given(&mut self, channel: &ChannelName) {
        self.change(channel, |pending| _ = pending.remove(channel));
    }

    /// Changes what is pending of every pattern that `channel` matches.
    fn change(&mut self, channel: &ChannelName, change: impl Fn(&mut BTreeSet<ChannelName>)) {
        ChannelPattern::find_over(channel, |text| {
            if let Some(pending) = self.patterns.get_mut(text) {
                change(pending);
            }
            None::<()>
        });
    }
}

impl Wanted {
    fn is_empty(&self) -> bool {
        self.channels.is_empty() && self.patterns.is_empty()
    }

    fn matches(&self, channel: &ChannelName) -> bool {
        self.channels.contains(channel) || ChannelPattern::any_matches(&self.patterns, channel)
    }

    fn insert(&mut self, interest: Interest) {
        match interest {
            Interest::Channel(name) => self.channels.insert(name),
            Interest::Pattern(pattern) => self.patterns.insert(pattern),
        };
    }

    fn remove(&mut self, interest: &Interest) {
        match interest {
            Interest::Channel(name) => self.channels.remove(name),
            Interest::Pattern(pattern) => self.patterns.remove(pattern),
        };
    }
}

/// One step's messages and what they weigh.
#[derive(Default)]
struct Batch {
    messages: Vec<Down>,
    bytes: usize,
}

impl Batch {
    fn push(&mut self, message: Down) {
        let events = match &message {
            Down::Window { events, .. } => events.iter().map(|event| event.retained_bytes()).sum(),
            Down::Changes(changes) => changes.list.iter().map(change_bytes).sum(),
            Down::Held { .. } | Down::Progress(_) => 0,
        };
        self.bytes += events + limits::CHANGE_OVERHEAD_BYTES;
        self.messages.push(message);
    }

    fn is_full(&self) -> bool {
        self.bytes >= limits::FOLLOW_BATCH_BYTES
            || self.messages.len() >= limits::FOLLOW_WINDOWS_MAX
    }
}

impl Upper {
    /// A follower of `feed` from its present head on, without interests.
    #[must_use]
    pub fn new(feed: &Feed) -> Self {
        Self {
            held: Wanted::default(),
            channels: VecDeque::new(),
            patterns: Pending::new(),
            transit: Transit::default(),
            has_turn: false,
            next: feed.end(),
            position: feed.head(),
            told: None,
            due: None,
        }
    }

    /// Changes the interest: first `remove`, which stops at once, then `add`.
    pub fn interest(&mut self, add: Vec<Interest>, remove: &[Interest]) {
        if !self.channels.is_empty() && !remove.is_empty() {
            let removed: BTreeSet<_> = remove.iter().map(Interest::as_str).collect();
            self.channels
                .retain(|queued| !removed.contains(queued.as_str()));
        }
        for interest in remove {
            self.held.remove(interest);
            if let Interest::Pattern(pattern) = interest {
                self.patterns.remove(pattern);
                self.transit.patterns.remove(pattern);
            }
        }
        if self.transit.patterns.is_empty() {
            self.transit.view = None;
        }
        for interest in add {
            match interest {
                Interest::Channel(name) => self.channels.push_back(name),
                Interest::Pattern(pattern) => _ = self.patterns.insert(pattern, BTreeSet::new()),
            }
        }
    }

    /// Number of the first entry of the feed that it still needs.
    pub(super) fn place(&self) -> u64 {
        self.next
    }

    /// Whether it has any interest.
    pub(super) fn wants_something(&self) -> bool {
        !self.held.is_empty() || self.owes()
    }

    /// Whether something asked for is not held yet.
    fn owes(&self) -> bool {
        let patterns = !self.patterns.is_empty() || !self.transit.patterns.is_empty();
        patterns || !self.channels.is_empty()
    }

    /// Lists the channels of patterns just begun. [`Upper::poll`] does it otherwise; to be called where
    /// the feed is not locked, as it looks at every channel of the shard.
    pub fn settle(&mut self) {
        while self.settle_some() {}
    }

    /// One step of [`Upper::settle`], unless changes come first: the feed keeps only so many. True where it is in the middle of
    /// listing or giving windows, and other tasks are to run before the next poll.
    pub(super) fn settle_in_turn(&mut self) -> bool {
        let has_turn = std::mem::take(&mut self.has_turn);
        if has_turn {
            self.settle_some();
        }
        has_turn
    }

    /// One step of [`Upper::settle`]; whether there is more to list.
    fn settle_some(&mut self) -> bool {
        let Some((view, mut part)) = self.transit.view.take() else {
            return false;
        };
        let mut seen = 0;
        while seen < limits::FOLLOW_LIST_MAX {
            let Some(names) = view.windows().part(part) else {
                return false;
            };
            for name in names {
                seen += 1;
                if self.transit.awaits(name).is_some() && !self.held.matches(name) {
                    self.transit.expect(name);
                }
            }
            part += 1;
        }
        self.transit.view = Some((view, part));
        true
    }

    /// What to say at `now` (any monotonic clock).
    ///
    /// # Errors
    /// [`FollowEnd::Behind`] when the feed does not keep this follower's place any more.
    pub fn poll(&mut self, feed: &Feed, now: Duration) -> Result<Poll, FollowEnd> {
        self.settle();
        self.poll_unsettled(feed, now)
    }

    /// The same for a caller of [`Upper::settle_in_turn`]: only patterns wait until their channels are listed.
    pub(super) fn poll_unsettled(&mut self, feed: &Feed, now: Duration) -> Result<Poll, FollowEnd> {
        let mut batch = Batch::default();
        self.tell_changes(feed, &mut batch)?;
        let at_end = self.next == feed.end();
        if at_end {
            self.give_windows(feed, &mut batch);
        }
        self.has_turn = at_end && self.owes();
        Ok(self.conclude(batch, at_end, now))
    }

    fn tell_changes(&mut self, feed: &Feed, batch: &mut Batch) -> Result<(), FollowEnd> {
        let entries = feed.since(self.next).ok_or(FollowEnd::Behind)?;
        let mut list = Vec::new();
        let (mut bytes, mut seen) = (0, 0);
        for changes in entries {
            for change in &changes.list {
                if self.wants(change) {
                    bytes += change_bytes(change);
                    list.push(change.clone());
                }
            }
            self.next += 1;
            self.position = changes.through;
            seen += changes.list.len().max(1);
            if bytes >= limits::FOLLOW_BATCH_BYTES || seen >= limits::FOLLOW_SCAN_MAX {
                break;
            }
        }
        if !list.is_empty() {
            batch.push(Down::Changes(Changes {
                through: self.position,
                list,
            }));
            self.told = Some(self.position);
        }
        Ok(())
    }

    fn wants(&mut self, change: &Change) -> bool {
        let (channel, opened) = match change {
            Change::Forgotten(_) => return true,
            // Without reading its channel's name, which is no longer in the processor's cache.
            Change::Event(_) if self.held.is_empty() && self.transit.patterns.is_empty() => {
                return false;
            }
            Change::Event(event) => (event.channel(), false),
            Change::Opened { channel, .. } => (channel, true),
            Change::Trimmed { channel, .. } | Change::Erased { channel, .. } => (channel, false),
        };
        if self.held.matches(channel) {
            return true;
        }
        if self.transit.patterns.is_empty() {
            return false;
        }
        if opened {
            // The lower end does not hold the pattern yet, so a window is what makes the channel known.
            self.transit.expect(channel);
        }
        self.transit.awaits(channel) == Some(false)
    }

    fn give_windows(&mut self, feed: &Feed, batch: &mut Batch) {
        while !batch.is_full() {
            if let Some(name) = self.channels.pop_front() {
                self.give_channel(feed, name, batch);
                continue;
            }
            if self.transit.view.is_some() {
                return;
            }
            let Some((pattern, pending)) = self.transit.next() else {
                self.begin_patterns(feed, batch);
                return;
            };
            if let Some(name) = pending.first().cloned() {
                self.give_window(feed, &name, batch);
            } else {
                let pattern = pattern.clone();
                self.transit.patterns.remove(&pattern);
                self.hold(feed, Interest::Pattern(pattern), None, batch);
            }
        }
    }

    /// Begins all patterns that wait. Their windows are given once [`Upper::settle`] has listed them.
    fn begin_patterns(&mut self, feed: &Feed, batch: &mut Batch) {
        if self.patterns.is_empty() {
            return;
        }
        let patterns = std::mem::take(&mut self.patterns);
        // Planted: see docs/internals/planted-bugs.md.
        if cfg!(halley_bug = "held_before_windows") {
            for pattern in patterns.keys() {
                self.hold(feed, Interest::Pattern(pattern.clone()), None, batch);
            }
        }
        self.transit = Transit {
            view: Some((feed.shard().clone(), 0)),
            patterns,
        };
    }

    fn give_channel(&mut self, feed: &Feed, name: ChannelName, batch: &mut Batch) {
        let is_there = self.held.matches(&name) || self.transit.awaits(&name) == Some(false);
        if !is_there {
            self.give_window(feed, &name, batch);
        }
        let tombstone = match feed.shard().windows().lookup(&name) {
            Lookup::Tombstone(floor) => Some(floor),
            Lookup::Window(_) | Lookup::Absent | Lookup::NotHeld => None,
        };
        self.hold(feed, Interest::Channel(name), tombstone, batch);
    }

    /// Gives the channel's window, if it (still) exists.
    fn give_window(&mut self, feed: &Feed, name: &ChannelName, batch: &mut Batch) {
        self.transit.given(name);
        if let Lookup::Window(window) = feed.shard().windows().lookup(name) {
            let floor = if cfg!(halley_bug = "floor_not_replicated") {
                // Planted: see docs/internals/planted-bugs.md.
                Floor {
                    revision: Revision::ZERO,
                    ..window.floor()
                }
            } else {
                window.floor()
            };
            batch.push(Down::Window {
                channel: name.clone(),
                floor,
                events: window.events().cloned().collect(),
                as_of: self.position,
            });
        }
    }

    fn hold(
        &mut self,
        feed: &Feed,
        interest: Interest,
        tombstone: Option<Floor>,
        batch: &mut Batch,
    ) {
        self.held.insert(interest.clone());
        let forgotten = feed.shard().windows().forgotten();
        batch.push(Down::Held {
            interest,
            as_of: self.position,
            forgotten,
            tombstone,
        });
        self.told = Some(self.position);
    }

    fn conclude(&mut self, mut batch: Batch, at_end: bool, now: Duration) -> Poll {
        let untold = self.told.is_none_or(|told| told < self.position);
        let due = untold.then(|| *self.due.get_or_insert(now + limits::PROGRESS_LATE_MAX));
        if untold && (!batch.messages.is_empty() || due.is_some_and(|due| due <= now)) {
            batch.push(Down::Progress(self.position));
            self.told = Some(self.position);
            self.due = None;
        } else if !untold {
            self.due = None;
        }
        if !batch.messages.is_empty() {
            return Poll::Messages(batch.messages);
        }
        if !at_end || self.owes() {
            return Poll::Again;
        }
        Poll::Wait(due)
    }
}

#[cfg(test)]
mod tests;
