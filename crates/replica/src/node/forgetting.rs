//! How a node's shards share the bytes that may be let go at one look of the keeper.
//!
//! Invariant: each shard comes first in turn, so that busy ones cannot make another keep its memory.

use crate::limits::FORGET_BYTES;

/// Which shard comes first at the next look.
#[derive(Debug, Default)]
pub(super) struct Forgetting {
    first: usize,
}

impl Forgetting {
    /// Calls `forget` for every shard with the bytes that are left of the step; it gives how many it let go.
    pub(super) fn step<T>(&mut self, shards: &[T], mut forget: impl FnMut(&T, usize) -> usize) {
        let first = self.first.checked_rem(shards.len()).unwrap_or(0);
        self.first = first + 1;
        let mut left = FORGET_BYTES;
        for shard in shards[first..].iter().chain(&shards[..first]) {
            left = left.saturating_sub(forget(shard, left));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// What each of the shards lets go at the next look, of so many `old` bytes.
    fn gone<const N: usize>(forgetting: &mut Forgetting, old: [usize; N]) -> [usize; N] {
        let mut gone = [None; N];
        let shards: Vec<_> = (0..N).collect();
        forgetting.step(&shards, |shard, left| {
            *gone[*shard].insert(old[*shard].min(left))
        });
        gone.map(|it| it.expect("every shard is looked at"))
    }

    #[test]
    fn one_busy_shard_has_all_that_the_others_leave() {
        let mut forgetting = Forgetting::default();
        let old = [0, 10, usize::MAX];
        assert_eq!(gone(&mut forgetting, old), [0, 10, FORGET_BYTES - 10]);
    }

    #[test]
    fn a_quiet_shard_has_its_turn_among_busy_ones() {
        let mut forgetting = Forgetting::default();
        // Before a node has begun it has no shards.
        gone(&mut forgetting, []);
        let old = [usize::MAX, usize::MAX, 10];
        let looks = [(); 3].map(|()| gone(&mut forgetting, old));
        for look in [
            [FORGET_BYTES, 0, 0],
            [0, FORGET_BYTES, 0],
            [FORGET_BYTES - 10, 0, 10],
        ] {
            assert!(looks.contains(&look), "{look:?} in {looks:?}");
        }
    }
}
