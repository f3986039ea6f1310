//! How the streams of this node divide a shard that has more publishes than it can take.
//!
//! Were each held back by its own refusals alone, those that came first would keep the shard full and the others would starve.
//! So after a refusal they have one allowance for what is on its way there. It is halved by each refusal and grows in equal
//! steps, which also evens out the allowances of several nodes.
//!
//! Invariant: a stream may always have an equal part of the allowance on its way, and at least one publish: it waits for its own
//! answers only, never for another stream.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use halley_env::Clock;
use halley_shard::{ShardId, limits::SHARDS_MAX};

/// The largest allowance: twice what a leader replicates at a time. Three of them leave room there for single publishes.
const MOST_BYTES: u64 = 2 * 1024 * 1024;
/// The least allowance, and by how much one grows each time that all of it was stored: an entry of the log.
const STEP_BYTES: u64 = 256 * 1024;
/// What a publish is charged beyond its data.
const OVERHEAD_BYTES: u64 = 320;
/// How long after the last refusal an allowance ends.
const LASTS: Duration = Duration::from_secs(60);
const UNLIMITED: u64 = u64::MAX;

/// Those of all shards.
#[derive(Debug, Default)]
pub(in crate::broker) struct Allowances([Allowance; SHARDS_MAX as usize]);

#[derive(Debug)]
struct Allowance {
    bytes: AtomicU64,
    /// The second of the monotonic clock at which it ends.
    ends: AtomicU64,
    /// Bytes on their way.
    away: AtomicU64,
    /// Streams that have any.
    streams: AtomicU64,
}

impl Default for Allowance {
    fn default() -> Self {
        Self {
            bytes: UNLIMITED.into(),
            ends: 0.into(),
            away: 0.into(),
            streams: 0.into(),
        }
    }
}

impl Allowances {
    fn of(&self, shard: ShardId) -> &Allowance {
        &self.0[usize::from(shard.get())]
    }

    /// `shard` had no room for a packet.
    pub(super) fn note_refused(&self, shard: ShardId, clock: &dyn Clock) {
        let allowance = self.of(shard);
        let ends = clock.monotonic() + LASTS;
        allowance.ends.store(ends.as_secs(), Relaxed);
        let half = (allowance.bytes.load(Relaxed) / 2).clamp(STEP_BYTES, MOST_BYTES);
        allowance.bytes.fetch_min(half, Relaxed);
    }

    /// It has stored one of this `cost`.
    pub(super) fn note_stored(&self, shard: ShardId, cost: u64, clock: &dyn Clock) {
        let allowance = self.of(shard);
        let grown = |bytes| match bytes {
            UNLIMITED => None,
            _ if clock.monotonic().as_secs() >= allowance.ends.load(Relaxed) => Some(UNLIMITED),
            _ => {
                // Streams may exceed an allowance with one publish each.
                let all = allowance.away.load(Relaxed).max(bytes);
                Some((bytes + STEP_BYTES * cost / all).min(MOST_BYTES))
            }
        };
        let _unlimited = allowance.bytes.try_update(Relaxed, Relaxed, grown);
    }
}

/// What a publish with so many bytes of data counts for.
pub(super) const fn cost(bytes: usize) -> u64 {
    bytes as u64 + OVERHEAD_BYTES
}

/// What one stream has on its way; dropping it gives that back.
pub(super) struct Spending {
    allowances: Arc<Allowances>,
    /// No entry is zero.
    away: BTreeMap<ShardId, u64>,
}

impl Spending {
    pub(super) const fn new(allowances: Arc<Allowances>) -> Self {
        let away = BTreeMap::new();
        Self { allowances, away }
    }

    /// Whether another publish may go to `shard`. What other streams leave of the allowance may be used too.
    pub(super) fn allows(&self, shard: ShardId) -> bool {
        let allowance = self.allowances.of(shard);
        let bytes = allowance.bytes.load(Relaxed);
        let within_part = |own: &u64| *own < bytes / allowance.streams.load(Relaxed).max(1);
        allowance.away.load(Relaxed) < bytes || self.away.get(&shard).is_none_or(within_part)
    }

    /// So much goes to `shard`.
    pub(super) fn add(&mut self, shard: ShardId, cost: u64) {
        let allowance = self.allowances.of(shard);
        allowance.away.fetch_add(cost, Relaxed);
        *self.away.entry(shard).or_insert_with(|| {
            allowance.streams.fetch_add(1, Relaxed);
            0
        }) += cost;
    }

    /// So much of that is back.
    pub(super) fn remove(&mut self, shard: ShardId, cost: u64) {
        let allowance = self.allowances.of(shard);
        allowance.away.fetch_sub(cost, Relaxed);
        let own = self.away.get_mut(&shard).expect("it was added");
        *own -= cost;
        if *own == 0 {
            self.away.remove(&shard);
            allowance.streams.fetch_sub(1, Relaxed);
        }
    }
}

impl Drop for Spending {
    fn drop(&mut self) {
        while let Some((&shard, &cost)) = self.away.first_key_value() {
            self.remove(shard, cost);
        }
    }
}

#[cfg(test)]
mod tests {
    use halley_env::SystemClock;

    use super::*;

    const SHARD: ShardId = ShardId::new(0);

    /// Has `stream` send publishes of [`STEP_BYTES`] while it may, at most a hundred; how many.
    fn fill(stream: &mut Spending, shard: ShardId) -> usize {
        let sent = (0..100).map_while(|_| {
            let may = stream.allows(shard);
            may.then(|| stream.add(shard, STEP_BYTES))
        });
        sent.count()
    }

    #[tokio::test]
    async fn one_that_came_first_makes_room_for_another() {
        let allowances = Arc::<Allowances>::default();
        let [mut first, mut second] = [(); 2].map(|()| Spending::new(Arc::clone(&allowances)));
        allowances.note_refused(SHARD, &SystemClock::new());
        assert_eq!((fill(&mut first, SHARD), fill(&mut second, SHARD)), (8, 4));
        first.remove(SHARD, MOST_BYTES);
        assert_eq!((fill(&mut first, SHARD), fill(&mut second, SHARD)), (4, 0));
        assert_eq!(fill(&mut first, ShardId::new(1)), 100, "another shard");
        drop(first);
        assert_eq!(fill(&mut second, SHARD), 4);
    }

    #[tokio::test(start_paused = true)]
    async fn an_allowance_halves_grows_by_steps_and_ends() {
        let (allowances, clock) = (Arc::<Allowances>::default(), SystemClock::new());
        let steps = || fill(&mut Spending::new(Arc::clone(&allowances)), SHARD);
        for left in [8, 4, 2, 1, 1] {
            allowances.note_refused(SHARD, &clock);
            assert_eq!(steps(), left);
        }
        for (stored, grown) in [(1, 2), (2, 3), (3, 4), (100, 8)] {
            allowances.note_stored(SHARD, stored * STEP_BYTES, &clock);
            assert_eq!(steps(), grown);
        }
        tokio::time::advance(LASTS).await;
        allowances.note_stored(SHARD, 1, &clock);
        assert_eq!(steps(), 100);
    }
}
