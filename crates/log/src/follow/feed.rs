//! A shard's state together with its newest changes, for those who follow it.
//!
//! Invariant: the changes kept are the newest, without a hole, and end at the state's head; they are
//! numbered from the feed's beginning on, so that a follower's place is one number.

use std::{collections::VecDeque, hint::black_box, ops::Range, sync::Arc};

use halley_shard::{Change, Changes, Command, Reply, Revision, Shard, Time, codec::Part};

use crate::limits;

/// A shard and the changes of its newest commands, bounded by [`limits::FEED_ENTRIES_MAX`] and
/// [`limits::FEED_BYTES_MAX`].
#[derive(Debug)]
pub struct Feed {
    shard: Shard,
    entries: VecDeque<Entry>,
    /// Number of the oldest entry kept.
    begin: u64,
    bytes: usize,
    bounds: Bounds,
}

#[derive(Debug)]
struct Entry {
    changes: Arc<Changes>,
    bytes: usize,
}

/// How much a feed keeps for its followers.
#[derive(Clone, Copy, Debug)]
struct Bounds {
    entries: usize,
    bytes: usize,
}

impl Feed {
    /// A feed of `shard` from its present head on.
    #[must_use]
    pub fn new(shard: Shard) -> Self {
        let bounds = Bounds {
            entries: limits::FEED_ENTRIES_MAX,
            bytes: limits::FEED_BYTES_MAX,
        };
        Self {
            shard,
            entries: VecDeque::new(),
            begin: 0,
            bytes: 0,
            bounds,
        }
    }

    /// This feed with room for at most `entries`, for tests of followers that fall behind.
    #[must_use]
    pub fn keeping(mut self, entries: usize) -> Self {
        self.bounds.entries = entries.clamp(1, limits::FEED_ENTRIES_MAX);
        self
    }

    /// The state.
    #[must_use]
    pub fn shard(&self) -> &Shard {
        &self.shard
    }

    /// The state's newest revision.
    #[must_use]
    pub fn head(&self) -> Revision {
        self.shard.windows().head()
    }

    /// Applies a command proposed at `now` and keeps what it changed.
    pub fn apply(&mut self, now: Time, command: Command) -> Reply {
        let before = self.head();
        let dates_anew = matches!(command, Command::SetBack { .. });
        let applied = self.shard.apply(now, command);
        if dates_anew {
            // Whoever follows takes the events afresh.
            self.restart();
        }
        if applied.changes.through > before || !applied.changes.list.is_empty() {
            self.push(applied.changes);
        }
        applied.reply
    }

    /// Applies the commands of an entry that was proposed at `now`, and keeps what they changed; a reply for each.
    pub fn apply_entry(&mut self, now: Time, parts: Vec<Part<'_>>) -> Vec<Reply> {
        let mut replies = Vec::new();
        for part in parts {
            match part {
                Part::Other(command) => replies.push(self.apply(now, command)),
                Part::Publishes(publishes) => {
                    let (answered, changes) = self.shard.apply_publishes(now, &publishes);
                    replies.extend(answered);
                    if !changes.list.is_empty() {
                        self.push(changes);
                    }
                }
            }
        }
        replies
    }

    /// The same where nobody waits for the replies.
    pub fn apply_entry_unanswered(&mut self, now: Time, parts: Vec<Part<'_>>) {
        for part in parts {
            match part {
                Part::Other(command) => drop(self.apply(now, command)),
                Part::Publishes(publishes) => {
                    let changes = self.shard.apply_publishes_unanswered(now, &publishes);
                    if !changes.list.is_empty() {
                        self.push(changes);
                    }
                }
            }
        }
    }

    /// Puts another state in place, as after a snapshot: every follower is behind then.
    pub fn replace(&mut self, shard: Shard) {
        drop(self.exchange(shard));
    }

    /// The same, and gives the feed as it was: that may take long to free, so drop it where nobody waits for this one.
    #[must_use]
    pub fn exchange(&mut self, shard: Shard) -> Self {
        let next = Self {
            begin: self.end() + 1,
            bounds: self.bounds,
            ..Self::new(shard)
        };
        std::mem::replace(self, next)
    }

    fn restart(&mut self) {
        self.begin = self.end() + 1;
        self.entries.clear();
        self.bytes = 0;
    }

    /// The number that the next entry will have.
    #[must_use]
    pub fn end(&self) -> u64 {
        let kept = u64::try_from(self.entries.len()).expect("a count of entries in memory fits");
        self.begin + kept
    }

    /// The numbers of the entries that it keeps.
    pub(super) fn kept(&self) -> Range<u64> {
        self.begin..self.end()
    }

    /// The entries from number `next` on, oldest first; `None` when that one is not kept any more.
    pub(crate) fn since(&self, next: u64) -> Option<impl Iterator<Item = &Arc<Changes>>> {
        let skip = usize::try_from(next.checked_sub(self.begin)?).ok()?;
        (next <= self.end()).then(|| self.entries.range(skip..).map(|entry| &entry.changes))
    }

    /// Takes out the oldest entries before number `before`, until they have `bytes`; with them, how many they have. Drop them where
    /// nobody waits for the feed.
    pub(super) fn take_oldest(&mut self, before: u64, bytes: usize) -> (Vec<Arc<Changes>>, usize) {
        let (mut taken, had) = (Vec::new(), self.bytes);
        while self.begin < before && had - self.bytes < bytes {
            let Some(oldest) = self.pop() else { break };
            taken.push(oldest);
        }
        if self.entries.len() < self.entries.capacity() / 8 {
            self.entries.shrink_to(2 * self.entries.len());
        }
        (taken, had - self.bytes)
    }

    fn pop(&mut self) -> Option<Arc<Changes>> {
        let oldest = self.entries.pop_front()?;
        self.bytes -= oldest.bytes;
        self.begin += 1;
        Some(oldest.changes)
    }

    fn push(&mut self, changes: Changes) {
        let bytes = changes.list.iter().map(change_bytes).sum();
        self.bytes += bytes;
        self.entries.push_back(Entry {
            changes: Arc::new(changes),
            bytes,
        });
        while self.entries.len() > self.bounds.entries
            || (self.bytes > self.bounds.bytes && self.entries.len() > 1)
        {
            let oldest = self.pop().expect("there are more than the bound");
            prefetch_counts(&oldest);
        }
    }
}

/// Loads the counts of events that are about to be let go into the processor's cache. These loads overlap; lowering a count waits for each.
fn prefetch_counts(changes: &Changes) {
    for change in &changes.list {
        if let Change::Event(event) = change {
            black_box(Arc::strong_count(event));
        }
    }
}

/// What a change is charged against the bounds of feeds and batches.
pub(crate) fn change_bytes(change: &Change) -> usize {
    let event = match change {
        Change::Event(event) => event.retained_bytes(),
        Change::Opened { .. }
        | Change::Trimmed { .. }
        | Change::Erased { .. }
        | Change::Forgotten(_) => 0,
    };
    event + limits::CHANGE_OVERHEAD_BYTES
}
