//! The leader of meta spreads the leaderships over the replicas, one at a time.
//!
//! Invariant: a shard moves only from a node that leads two shards more than another, since its publishers wait meanwhile.
//! Where one leadership is too many and the shards are even, meta moves.

use std::time::Duration;

use futures_util::future::join_all;

use super::Node;
use crate::{group::Group, identity::NodeId, limits, meta::Meta, question::Ask};

impl Node {
    /// As leader of meta: moves one leadership from a node that has two more than another, if any.
    pub(super) async fn spread_leaders(&self) {
        let Some(meta) = self.meta().filter(|meta| meta.group.leads()) else {
            return;
        };
        if meta.machine.with(|state| state.change().is_some()) {
            return;
        }
        let me = self.me();
        let count = |node| self.shards_led_by(node).count();
        let mut voters: Vec<_> = meta.machine.with(Meta::voters).into_iter().collect();
        voters.sort_by_cached_key(|node| (count(*node), *node == me));
        let Some(&most) = voters.last() else { return };
        for &node in &voters {
            let (from, group) = match self.shards_led_by(most).next() {
                Some(shard) if count(most) >= count(node) + 2 => (most, shard),
                _ if count(me) > count(node) => (me, meta.group.as_ref()),
                _ => continue,
            };
            // This one has meta. The shard that it would take besides is left for a replica that is missing.
            let needs_all = node == me && count(most) == count(me) + 2;
            let needed = voters.iter().filter(|voter| needs_all || **voter == node);
            let asked = needed.map(async |&voter| {
                let mut led = self.shards_led_by(me).chain([meta.group.as_ref()]);
                let keeps_up = voter == me || led.all(|group| is_current(group, voter));
                keeps_up && self.may_lead(voter).await
            });
            if !join_all(asked).await.contains(&false) {
                return self.move_leadership(group, from, node).await;
            }
        }
    }

    fn shards_led_by(&self, node: NodeId) -> impl Iterator<Item = &Group> {
        let groups = self.shards().iter().map(|shard| shard.group.as_ref());
        groups.filter(move |group| group.leader() == Some(node))
    }

    async fn move_leadership(&self, group: &Group, from: NodeId, to: NodeId) {
        if from == self.me() {
            let _again = group.transfer(to).await;
        } else {
            let ask = Ask::HandOver(to.get());
            let asked = self.asker.ask(from, group.id().0, ask, limits::ASK_MAX);
            let _again = asked.await;
        }
    }
}

/// Whether this leader of `group` hears `node`, which lacks little.
fn is_current(group: &Group, node: NodeId) -> bool {
    group.silence(node).unwrap_or(Duration::MAX) < limits::TICK_EVERY
        && group.lacks(node).unwrap_or(u64::MAX) <= limits::KEEP_ENTRIES
}
