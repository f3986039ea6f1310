//! Keeps a stream's packets in order while the log is asked whether a channel is new, which takes a round trip at an edge.
//! A packet that went ahead meanwhile would be refused as out of sequence.

use std::{collections::BTreeMap, convert::Infallible};

use halley_shard::ShardId;
use tokio::sync::oneshot::{self, error::TryRecvError};

/// By shard: the place of the last packet that waits for a lookup, its own or an earlier one, and what closes when it goes on.
#[derive(Default)]
pub(super) struct Lookups(BTreeMap<ShardId, (u64, oneshot::Receiver<Infallible>)>);

/// One packet's place among these. Dropping it lets the next one go on.
pub(super) struct Turn {
    before: Option<oneshot::Receiver<Infallible>>,
    _next: oneshot::Sender<Infallible>,
}

impl Lookups {
    /// That of the packet for `shard` that begins at `place`; none where it has no lookup to wait for, or goes again and so is
    /// older than those that wait. If the quotas have forgotten such a one's channel meanwhile, it may be overtaken.
    pub(super) fn turn(&mut self, shard: ShardId, place: u64, needs_lookup: bool) -> Option<Turn> {
        if let Some((last, closes)) = self.0.get_mut(&shard)
            && place < *last
            && closes.try_recv() == Err(TryRecvError::Empty)
        {
            return None;
        }
        let mut before = self.0.remove(&shard).map(|(_, closes)| closes);
        before.take_if(|before| before.try_recv() == Err(TryRecvError::Closed));
        (needs_lookup || before.is_some()).then(|| {
            let (next, closes) = oneshot::channel();
            self.0.insert(shard, (place, closes));
            Turn {
                before,
                _next: next,
            }
        })
    }
}

impl Turn {
    /// Until the packet before has gone on. The next one is polled by the same task, so after this one's next step.
    pub(super) async fn come(mut self) {
        if let Some(before) = &mut self.before {
            let Err(_closed) = before.await;
        }
    }
}
