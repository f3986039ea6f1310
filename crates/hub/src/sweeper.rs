//! Drops the windows of interests that were given up, a few at a time: all of a shard's readers wait while its copy is locked.
//!
//! Invariant: the upstream is asked for an interest only when no window that was left behind matches it. Such a window is out
//! of date, and would stay if its channel has been erased since.

use std::{
    collections::{BTreeSet, VecDeque},
    sync::Arc,
};

use halley_shard::{ChannelName, Event, Interest, Sweep, Windows};

use crate::{
    interests::{Interests, Turnover},
    limits::SWEPT_MAX,
};

/// What is left to drop in one shard's copy.
#[derive(Debug, Default)]
pub(crate) struct Sweeper {
    given_up: VecDeque<Sweep>,
    /// Those of `waiting`. They take turns, so that a small one does not wait for the end of a large one.
    new: VecDeque<Sweep>,
    /// New interests that the upstream has not been asked for. They count as asked among the [`Interests`], so that nothing that
    /// overlaps them is given up behind their sweep.
    waiting: BTreeSet<Interest>,
}

impl Sweeper {
    /// Whether nothing is left for [`Sweeper::step`].
    pub(crate) fn is_done(&self) -> bool {
        self.given_up.is_empty()
    }

    /// Gives up what `turnover` removes, and drops some windows. What it adds is held back as the invariant requires, and added
    /// to a later one.
    pub(crate) fn step(
        &mut self,
        windows: &mut Windows<Arc<Event>>,
        interests: &Interests,
        turnover: &mut Turnover,
    ) {
        self.given_up.extend(windows.give_up(&turnover.remove));
        if self.is_done() {
            return;
        }
        for interest in turnover.add.drain(..) {
            self.waiting.insert(interest.clone());
            self.new.push_back(Sweep::new(interest));
        }
        let mut budget = SWEPT_MAX;
        while let Some(mut sweep) = self.given_up.pop_front() {
            let keep = |name: &ChannelName| self.is_asked_for(name, interests);
            if !windows.sweep(&mut sweep, &mut budget, keep) {
                self.given_up.push_front(sweep);
                break;
            }
        }
        if self.is_done() {
            self.new.clear();
            turnover.add.extend(std::mem::take(&mut self.waiting));
        }
        let mut budget = SWEPT_MAX;
        while let Some(mut sweep) = self.new.pop_front() {
            let keep = |name: &ChannelName| self.is_asked_for(name, interests);
            if !windows.sweep(&mut sweep, &mut budget, keep) {
                self.new.push_back(sweep);
                break;
            }
            turnover.add.extend(self.waiting.take(sweep.interest()));
        }
    }

    /// Whether the upstream has been asked for `channel`: its window comes before its interest is held.
    fn is_asked_for(&self, channel: &ChannelName, interests: &Interests) -> bool {
        let mut any = false;
        interests.matching(channel, |entry| {
            any |= !self.waiting.contains(entry.interest());
        });
        any
    }
}
