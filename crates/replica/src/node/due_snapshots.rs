//! Which of the shards' snapshots begin now. Each takes room until it has replaced an older one, so on a small disk they take turns.
//!
//! Invariant: one waits only for this node's own snapshots, which then hurry. While it stays due, no shard begins two before it.

use std::sync::Arc;

use halley_store::GroupId;

use super::{Node, held, space::turn};
use crate::shard::Shard;

/// What the last looks came to.
#[derive(Debug, Default)]
pub(super) struct Turns {
    /// Whose snapshot was begun last.
    last: Option<GroupId>,
    /// From when one has to wait until none is under way: the last keeps the old files of all.
    pub(super) hurry: bool,
}

/// How many of the snapshots that are `due`, in this order, begin beside so many bytes of those `under_way`, where all have so much `room`.
/// One that would be alone always does.
fn how_many_begin(due: &[u64], mut under_way: u64, room: u64) -> usize {
    let begins = |bytes: &&u64| {
        let is_alone = under_way == 0;
        under_way += **bytes;
        is_alone || under_way <= room
    };
    // None passes one that waits: small ones could keep a large one waiting for ever.
    due.iter().take_while(begins).count()
}

impl Node {
    /// Begins the snapshots that are `due`, as far as that does not make the disk short of room. The others are due again at the next look.
    pub(super) async fn begin_snapshots(&self, due: &[GroupId], turns: &mut Turns) {
        // Meta's state is small.
        if let Some(meta) = self.meta().filter(|meta| due.contains(&meta.group.id())) {
            meta.group.begin_snapshot().await;
        }
        // One that pauses for want of room or of a descriptor cannot begin, and must not use up a turn.
        let is_due =
            |it: &&Arc<Shard>| due.contains(&it.group.id()) && !it.group.snapshot_room.is_pausing();
        let mut shards: Vec<_> = self.shards().iter().filter(is_due).collect();
        shards.sort_by_key(|shard| turn(turns.last, shard.group.id()));
        let size = |it: &&Arc<Shard>| it.source.with(|feed| feed.shard().stored_bytes());
        let sizes: Vec<_> = shards.iter().map(size).collect();
        let seen = *held(&self.disk_seen);
        let space = self.snapshot_space(seen);
        let taken = space.margin.saturating_add(space.arriving);
        // A look passes between two turns, in which the log can grow by more than small snapshots take.
        let room = (space.free.saturating_sub(taken)).max(self.config.keeping.segment_bytes);
        let count = how_many_begin(&sizes, space.writing, room);
        let goes_on = space.writing > 0 || count > 0;
        turns.hurry = count < shards.len() || (turns.hurry && goes_on);
        for shard in &shards[..count] {
            shard.group.begin_snapshot().await;
            turns.last = Some(shard.group.id());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn as_many_begin_as_fit_beside_those_under_way() {
        assert_eq!(how_many_begin(&[], 0, 100), 0);
        assert_eq!(how_many_begin(&[30, 30, 40], 0, 100), 3);
        assert_eq!(how_many_begin(&[30, 30, 40], 1, 100), 2);
        assert_eq!(how_many_begin(&[30], 71, 100), 0);
    }

    #[test]
    fn one_that_would_be_alone_does_not_wait() {
        assert_eq!(how_many_begin(&[500, 1], 0, 100), 1);
    }

    #[test]
    fn a_small_one_does_not_pass_a_large_one() {
        assert_eq!(how_many_begin(&[90, 1], 20, 100), 0);
    }
}
