//! How many requests of each kind wait outside of cohorts: with enough of them one is worth it.

use std::{
    collections::{BTreeMap, btree_map::Entry},
    hash::{DefaultHasher, Hash as _, Hasher as _},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use super::Kind;

/// By a hash of their kind: two kinds with the same only have their cohorts sooner.
#[derive(Debug, Default)]
pub(crate) struct Alone(Mutex<BTreeMap<u64, usize>>);

/// One of them, for as long as this is held.
#[derive(Debug)]
pub(crate) struct Counted(Arc<Alone>, u64);

impl Alone {
    /// One more; and how many there are with it.
    pub(super) fn count(self: &Arc<Self>, kind: &Kind) -> (Counted, usize) {
        let mut hasher = DefaultHasher::new();
        kind.hash(&mut hasher);
        let hash = hasher.finish();
        let mut all = self.lock();
        let count = all.entry(hash).or_default();
        *count += 1;
        (Counted(Arc::clone(self), hash), *count)
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<u64, usize>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        if let Entry::Occupied(mut count) = self.0.lock().entry(self.1) {
            *count.get_mut() -= 1;
            if *count.get() == 0 {
                count.remove();
            }
        }
    }
}
