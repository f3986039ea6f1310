//! A reader whose interests begin at different places.

use halley_shard::{Budget, Interest, Revision, ShardId};

use super::Subscription;
use crate::{Delivery, EndReason};

impl Subscription {
    /// Moves towards the next item of `shard` that is wanted, without giving anything. `starts` has each of its interests there, and the
    /// place up to which nothing of that one is wanted. Its reader must still leave out what it does not want.
    ///
    /// False, and nothing is done, where one reading of `budget` would come to the last of `starts`, where this node is behind, and for a
    /// reader that keeps up or was caught up.
    pub fn pass_over(
        &mut self,
        shard: ShardId,
        starts: &[(&Interest, Revision)],
        budget: Budget,
    ) -> bool {
        let Some(part) = self.parts.iter_mut().find(|part| part.shard() == shard) else {
            return false;
        };
        let near = part.position().get().saturating_add(budget.items as u64);
        if starts.iter().all(|(_, start)| start.get() <= near)
            || !part.pass_over(starts, budget.scanned)
        {
            return false;
        }
        self.cursor.set(shard, part.position());
        self.cursor.set_as_of(shard, part.as_of(part.position()));
        true
    }

    /// [`Subscription::take`] for a batch that has items already: it gives no event that is larger than what is `left`.
    ///
    /// # Errors
    /// As `take`.
    pub fn take_more(&mut self, left: Budget) -> Result<Vec<Delivery>, EndReason> {
        self.take_within(left, true, &mut || true)
    }
}
