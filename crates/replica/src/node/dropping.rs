//! A shard that has much to drop does so in steps, with time for publishes between them.

use std::sync::{Arc, atomic::Ordering};

use halley_shard::{Command, codec};

use super::Node;
use crate::{limits, packer::Outcome, packet::Packet, shard::Shard};

impl Node {
    /// Has `shard` apply one step, and pauses; whether it was applied.
    pub(super) async fn apply_step(&self, shard: &Shard, step: &Command) -> bool {
        let clock = &self.env.clock;
        let began = clock.monotonic();
        let Ok((_, outcome)) = shard.packer.push(Packet::of(codec::encode_command(step))) else {
            return false;
        };
        let is_applied = tokio::select! {
            biased;
            outcome = outcome => matches!(outcome, Ok(Outcome::Replies(_))),
            () = clock.sleep(limits::CONFIRM_MAX) => false,
        };
        if is_applied {
            let took = clock.monotonic().saturating_sub(began);
            clock.sleep(took.min(limits::STEP_PAUSE_MAX)).await;
        }
        is_applied
    }

    /// Gives one tick after another to the shards that this node leads where one a second does not drop all that is old.
    pub(super) fn catch_up_with_age(self: &Arc<Self>) {
        for shard in self.shards() {
            if lags(shard) && !shard.is_expiring.swap(true, Ordering::AcqRel) {
                let (node, shard) = (Arc::clone(self), Arc::clone(shard));
                self.spawn("expiry", async move {
                    while lags(&shard) && node.apply_step(&shard, &Command::Tick).await {}
                    shard.is_expiring.store(false, Ordering::Release);
                });
            }
        }
    }
}

fn lags(shard: &Shard) -> bool {
    shard.group.leads() && shard.source.with(|feed| feed.shard().lags())
}
