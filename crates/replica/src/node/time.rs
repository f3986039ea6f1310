//! The time that this node gives entries while it leads.
//!
//! Invariant: an entry is proposed with a time that `clock_rule` allows, or not at all.

use std::{
    collections::BTreeSet,
    sync::{Arc, Mutex, Weak},
    time::Duration,
};

use futures_util::{StreamExt as _, stream::FuturesUnordered};
use halley_log::LogError;
use halley_shard::{ShardId, Time};

use super::{Node, held};
use crate::{
    clock_rule::{Reading, Resolution, Stamp, Stamper, agreeing},
    identity::NodeId,
    limits,
    meta::Meta,
    question::{Ask, Say},
    shard::Shard,
};

/// The stampers of all shards, each of the term that it was made in.
#[derive(Debug)]
pub(crate) struct Clocks(Vec<Mutex<Option<(u64, Stamper)>>>);

impl Clocks {
    pub(crate) fn new() -> Self {
        Self(
            (0..halley_shard::limits::SHARDS_MAX)
                .map(|_| Mutex::default())
                .collect(),
        )
    }
}

/// The time of one shard's entries.
pub(crate) struct ShardTime {
    node: Weak<Node>,
    shard: ShardId,
}

impl ShardTime {
    /// The time of an entry proposed now, or why none may be.
    ///
    /// # Errors
    /// [`LogError`]
    pub(crate) async fn stamp(&self) -> Result<Time, LogError> {
        match self.node.upgrade() {
            Some(node) => node.stamp(self.shard).await,
            None => Err(LogError::Draining),
        }
    }
}

impl Node {
    /// What stamps a shard's entries.
    pub(super) fn time_of(self: &Arc<Self>, shard: ShardId) -> ShardTime {
        ShardTime {
            node: Arc::downgrade(self),
            shard,
        }
    }

    /// This node's clocks, the wall clock in the shard's running time.
    fn clocks_now(&self, shard: &Shard) -> (u64, Duration) {
        let clock = &self.env.clock;
        let ahead = shard.source.with(|feed| feed.shard().ahead_ms());
        (clock.wall_ms().saturating_add(ahead), clock.monotonic())
    }

    /// What `work` makes of the stamper of the present term; it begins where the shard is.
    fn with_stamper<T>(&self, shard: &Shard, work: impl FnOnce(&mut Stamper) -> T) -> T {
        let floor = shard.source.with(|feed| feed.shard().time());
        let term = shard.group.told().term;
        let mut slot = held(&self.clocks.0[usize::from(shard.id.get())]);
        if slot.as_ref().is_none_or(|(of, _)| *of != term) {
            *slot = Some((term, Stamper::new(floor, self.env.clock.monotonic())));
        }
        let (_, stamper) = slot.as_mut().expect("it was just made");
        work(stamper)
    }

    /// How late it is in a shard that this node leads, in the shard's running time, and whether only its leader knows: the
    /// wall clock stands behind it.
    pub(super) fn running(&self, shard: &Shard) -> (Time, bool) {
        let (wall, monotonic) = self.clocks_now(shard);
        let expected = self.with_stamper(shard, |stamper| stamper.expected(monotonic));
        let alone = Duration::from_millis(expected.saturating_sub(wall)) > limits::TICK_EVERY;
        (Time::new(wall.max(expected)), alone)
    }

    /// Whether a majority of `voters`, this node included, has the time of this node's clock.
    pub(super) async fn clock_is_right(&self, voters: &BTreeSet<NodeId>) -> bool {
        let readings = self.read_clocks(voters, limits::ASK_MAX).await;
        agreeing(&readings) + 1 > voters.len() / 2
    }

    /// Takes back what was said of this node's clock once a majority has its time: it has handed its shards over, and
    /// stamps nothing that would show it.
    pub(super) async fn watch_clock(self: Arc<Self>) {
        loop {
            self.env.clock.next(limits::TICK_EVERY).await;
            if self.noticed("clock").is_none() {
                continue;
            }
            let voters = self.meta().map(|meta| meta.machine.with(Meta::voters));
            if self.clock_is_right(&voters.unwrap_or_default()).await {
                self.notice("clock", "");
            }
        }
    }

    async fn stamp(&self, id: ShardId) -> Result<Time, LogError> {
        let no_leader = LogError::NoLeader { shard: id };
        let Some(shard) = self.shard(id) else {
            return Err(no_leader);
        };
        self.has_room_for_entry(shard).await?;
        let (wall, monotonic) = self.clocks_now(shard);
        let floor = shard.source.with(|feed| feed.shard().time());
        let (stamp, has_asked) = self.with_stamper(shard, |stamper| {
            (stamper.stamp(wall, monotonic), stamper.has_asked())
        });
        if let (Stamp::Use(time), true) = (stamp, has_asked) {
            return Ok(time.max(floor));
        }
        let voters = shard.group.standing().voters;
        if let Stamp::Use(_) = stamp {
            let readings = self.read_clocks(&voters, limits::ASK_MIN).await;
            let first = |it: &mut Stamper| it.catch_up(wall, monotonic, &readings, voters.len());
            return Ok(self.with_stamper(shard, first).max(floor));
        }
        let readings = self.read_clocks(&voters, limits::ASK_MAX).await;
        let (wall, monotonic) = self.clocks_now(shard);
        let resolution = self.with_stamper(shard, |stamper| {
            stamper.resolve(wall, monotonic, &readings, voters.len())
        });
        match resolution {
            Resolution::Taken(time) => {
                self.notice("clock", "");
                Ok(time.max(floor))
            }
            Resolution::Refused(why) => {
                metrics::counter!("halley_replica_clock_refused_total").increment(1);
                self.notice("clock", why);
                self.hand_group_over(&shard.group).await;
                Err(no_leader)
            }
        }
    }

    /// The clocks of other voters, until as many agree with this node's as make a majority with it.
    async fn read_clocks(&self, voters: &BTreeSet<NodeId>, patience: Duration) -> Vec<Reading> {
        let others = voters.iter().filter(|voter| **voter != self.me());
        let reading = others.map(async |voter| {
            let asked = self.asker.ask(*voter, 0, Ask::Clock(()), patience);
            match asked.await {
                Ok(Say::Clock(theirs_ms)) => Some(Reading {
                    theirs_ms,
                    ours_ms: self.env.clock.wall_ms(),
                }),
                _ => None,
            }
        });
        let mut asked: FuturesUnordered<_> = reading.collect();
        let mut readings = Vec::new();
        // Once a majority agrees, nobody else is waited for: the first to answer may have the only wrong clock.
        while agreeing(&readings) < voters.len() / 2
            && let Some(read) = asked.next().await
        {
            readings.extend(read);
        }
        readings
    }
}
