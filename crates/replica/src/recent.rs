//! A map that keeps the keys that were set last. Each disk that was ever in a cluster has another id, and maybe another address.

use std::{borrow::Borrow, collections::BTreeMap};

use crate::limits::NODES_REMEMBERED_MAX;

/// At most [`NODES_REMEMBERED_MAX`] values.
#[derive(Debug)]
pub(crate) struct Recent<K, V> {
    /// With the number of the insertion.
    values: BTreeMap<K, (u64, V)>,
    inserted: u64,
}

impl<K, V> Default for Recent<K, V> {
    fn default() -> Self {
        Self {
            values: BTreeMap::new(),
            inserted: 0,
        }
    }
}

impl<K: Ord, V> Recent<K, V> {
    pub(crate) fn insert(&mut self, key: K, value: V) {
        self.inserted += 1;
        self.values.insert(key, (self.inserted, value));
        if self.values.len() > NODES_REMEMBERED_MAX {
            let oldest = self.values.values().map(|(number, _)| *number).min();
            self.values.retain(|_, (number, _)| Some(*number) != oldest);
        }
    }

    pub(crate) fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        self.values.get(key).map(|(_, value)| value)
    }

    pub(crate) fn values(&self) -> impl Iterator<Item = &V> {
        self.values.values().map(|(_, value)| value)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_was_not_set_for_longest_is_forgotten() {
        let mut recent = Recent::default();
        recent.insert(0, "first");
        for key in 1..NODES_REMEMBERED_MAX {
            recent.insert(key, "once");
        }
        recent.insert(0, "again");
        recent.insert(NODES_REMEMBERED_MAX, "one more");
        assert_eq!(recent.values().count(), NODES_REMEMBERED_MAX);
        let kept = [0, 1, 2].map(|key| recent.get(&key).copied());
        assert_eq!(kept, [Some("again"), None, Some("once")]);
    }
}
