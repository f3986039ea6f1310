//! The newest events of a cohort, numbered: as many as one answer may have, for as long as a member lacks them.
//!
//! Invariant: they are all events of the subscription between `since` and its cursor, and no gap lies there, until one is found.

use std::collections::VecDeque;

use halley_hub::{Delivery, Subscription};
use halley_log::Cluster;
use halley_shard::{Budget, Cursor, Event, Retained as _};

use super::Apart;
use crate::reading::{Place, Wants, place_of};

#[derive(Debug)]
pub(super) struct Recent {
    pub(super) subscription: Subscription,
    pub(super) cluster: Cluster,
    since: Cursor,
    events: VecDeque<Delivery>,
    /// The number of the first.
    first: u64,
    bytes: usize,
    /// The subscription has passed a gap, and events behind it that are not among these.
    has_gap: bool,
}

impl Recent {
    /// Of a subscription that begins at `since`.
    pub(super) fn new(subscription: Subscription, cluster: Cluster, since: Cursor) -> Self {
        Self {
            subscription,
            cluster,
            since,
            events: VecDeque::new(),
            first: 0,
            bytes: 0,
            has_gap: false,
        }
    }

    /// The number of the oldest.
    pub(super) fn first(&self) -> u64 {
        self.first
    }

    /// That of the next one to come.
    pub(super) fn end(&self) -> u64 {
        self.first + self.events.len() as u64
    }

    /// Those from this number on.
    pub(super) fn from(&self, number: u64) -> impl Iterator<Item = &Delivery> {
        let passed = usize::try_from(number - self.first).expect("so many are kept");
        self.events.range(passed..)
    }

    /// Takes what has come; older ones make room for it.
    pub(super) fn take(&mut self, budget: Budget) -> Result<(), Apart> {
        for delivery in self.subscription.take(budget).map_err(|_| Apart)? {
            // What is gone may differ from reader to reader.
            let Some(event) = event(&delivery) else {
                self.has_gap = true;
                return Err(Apart);
            };
            self.bytes += event.retained_bytes();
            self.events.push_back(delivery);
        }
        while self.events.len() > budget.items.max(1)
            || self.events.len() > 1 && self.bytes > budget.bytes
        {
            self.forget_first();
        }
        Ok(())
    }

    /// Up to where there is nothing for whoever lacks those from this `number` on; nothing where there is something.
    pub(super) fn quiet_until(&mut self, number: u64) -> Option<Place> {
        let is_quiet = number == self.end() && !self.has_gap;
        is_quiet.then(|| place_of(self.cluster, &self.subscription.cursor()))
    }

    /// Lets go of those before this number.
    pub(super) fn forget(&mut self, number: u64) {
        while self.first < number.min(self.end()) {
            self.forget_first();
        }
        self.events.shrink_to(2 * self.events.len());
    }

    fn forget_first(&mut self) {
        let first = self.events.pop_front();
        let Some(event) = first.as_ref().and_then(event) else {
            return;
        };
        let shard = self.cluster.shards.shard_of(event.channel().hash64());
        self.since.set(shard, event.revision());
        self.bytes -= event.retained_bytes();
        self.first += 1;
    }

    /// The number from which on these are just what somebody `wants`; nothing where there is none.
    pub(super) fn place_of(&mut self, wants: &Wants) -> Option<u64> {
        let now = self.subscription.cursor();
        if !wants.lie_between(self.cluster, &self.since, &now) {
            return None;
        }
        let is_new = |delivery: &Delivery| wants.is_new(delivery, self.cluster);
        let had = self.events.iter().take_while(|one| !is_new(one)).count();
        let is_whole = self.events.range(had..).all(is_new);
        is_whole.then_some(self.first + had as u64)
    }
}

fn event(delivery: &Delivery) -> Option<&Event> {
    match delivery {
        Delivery::Event { event, .. } => Some(event.event()),
        Delivery::Gap { .. } => None,
    }
}
