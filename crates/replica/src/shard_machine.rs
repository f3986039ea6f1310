//! A shard as a Raft group moves it: its state, its newest changes, and whoever follows them.

use std::{io, sync::Arc};

use bytes::Bytes;
use halley_env::Clock;
use halley_log::follow::Source;
use halley_shard::{Settings, Shard, codec, level};

use crate::{
    malformed::Malformed,
    own_publishes::OwnPublishes,
    raft::{
        Answer,
        machine::{Frozen, Machine},
    },
};

/// The state of one shard on this node.
pub(crate) struct ShardMachine {
    source: Arc<Source>,
    own_publishes: Arc<OwnPublishes>,
    clock: Arc<dyn Clock>,
}

impl ShardMachine {
    pub(crate) fn new(
        source: Arc<Source>,
        own_publishes: Arc<OwnPublishes>,
        clock: Arc<dyn Clock>,
    ) -> Self {
        Self {
            source,
            own_publishes,
            clock,
        }
    }
}

impl Machine for ShardMachine {
    fn apply(&self, payload: Bytes) -> Answer {
        let (time, parts) =
            codec::read_entry(&payload).unwrap_or_else(|error| unreachable_entry(&error));
        Answer::Shard(self.source.change(|feed| feed.apply_entry(time, parts)))
    }

    fn apply_unanswered(&self, payload: Bytes) {
        let (time, parts) =
            codec::read_entry(&payload).unwrap_or_else(|error| unreachable_entry(&error));
        self.source
            .change(|feed| feed.apply_entry_unanswered(time, parts));
    }

    fn is_read(&self) -> bool {
        self.source.is_read() || self.own_publishes.was_read_lately(self.clock.monotonic())
    }

    fn freeze(&self) -> Box<dyn Frozen> {
        Box::new(FrozenShard(self.source.with(|feed| feed.shard().clone())))
    }

    fn restore(
        &self,
        length: u64,
        content: &mut dyn Iterator<Item = Bytes>,
    ) -> Result<(), Malformed> {
        let shard = codec::read_snapshot(length, content)
            .map_err(|error| Malformed::new("snapshot of a shard", error))?;
        drop(self.source.change(|feed| feed.exchange(shard)));
        Ok(())
    }
}

/// Every command is read before it is proposed, by a node that knows its form, and a new form is proposed only once every
/// voter has announced it: either this program is older than what the cluster was finalized for, or the log is damaged in a
/// way that its checksums did not show.
fn unreachable_entry(error: &codec::DecodeError) -> ! {
    panic!(
        "a committed entry cannot be read: {error}. This program knows feature level {}; if the cluster was finalized for a \
         later one, install its release here",
        level::KNOWN
    )
}

/// The state that a shard begins with: the same on every node and in every release, since the log is applied to
/// it. The cluster's settings come in by the first command.
pub(crate) fn beginning() -> Shard {
    Shard::new(Settings::default())
}

struct FrozenShard(Shard);

impl Frozen for FrozenShard {
    fn estimated_bytes(&self) -> u64 {
        self.0.estimated_bytes()
    }

    fn stored_bytes(&self) -> u64 {
        self.0.stored_bytes()
    }

    fn write(&self, out: &mut dyn FnMut(&[u8]) -> io::Result<()>) -> io::Result<()> {
        codec::encode_snapshot(&self.0).try_for_each(|piece| out(&piece))
    }
}
