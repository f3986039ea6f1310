//! How often a node looks at its disk, its logs and its groups. One that has no peers is woken by nothing else, and waking is
//! most of what it takes while little happens.
//!
//! Invariant: it looks less often only where its own writing cannot fill its disk in a second, and its last look left nothing to do.
//! What begins in between, as a node that comes, waits for a second at most.

use std::sync::{Arc, atomic::Ordering};

use super::{Node, held};
use crate::{limits, room::DataRoom, shard::Shard};

impl Node {
    /// Whether it looks less often, as it was found last.
    pub(super) fn is_calm(&self) -> bool {
        self.calm.load(Ordering::Acquire)
    }

    /// For how many times [`limits::KEEP_EVERY`] one look stands.
    pub(super) fn steps_of_a_look(&self) -> u32 {
        match self.is_calm() {
            true => limits::CALM_STEPS,
            false => 1,
        }
    }

    /// Finds out anew whether it is calm. `logged` has the bytes of its logs at the last look.
    pub(super) fn choose_pace(&self, logged: &mut u64) {
        let groups = self.groups();
        let logs = groups.iter().map(|group| self.ground.wal.state(group.id()));
        let before = std::mem::replace(logged, logs.map(|log| log.bytes).sum());
        let little = self.config.keeping.snapshot_bytes / limits::CALM_PART_OF_SNAPSHOT;
        let little = little * u64::from(self.steps_of_a_look()) / u64::from(limits::CALM_STEPS);
        let is_served = |shard: &Arc<Shard>| {
            shard.gate().is_open()
                && !self.awaits_settings(shard)
                && !shard.source.with(|feed| feed.shard().lags())
        };
        let is_calm = self.has_no_peers()
            && groups.iter().all(|group| group.leads())
            && !self.shards().is_empty()
            && self.shards().iter().all(is_served)
            && logged.abs_diff(before) < little
            && held(&self.room).as_ref().is_some_and(DataRoom::is_ample);
        self.calm.store(is_calm, Ordering::Release);
    }

    /// Whether it is the only member of its cluster, and no change is under way.
    fn has_no_peers(&self) -> bool {
        self.meta().is_some_and(|meta| {
            meta.machine.with(|state| {
                state.change().is_none() && state.voters().len() == 1 && state.learners().is_empty()
            })
        })
    }

    /// Completes when the next look is due.
    pub(super) async fn next_look(&self) {
        let every = limits::KEEP_EVERY * self.steps_of_a_look();
        self.env.clock.next(every).await;
    }
}
