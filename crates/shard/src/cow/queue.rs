//! A queue whose copy shares all but its two ends.
//!
//! The first write to a channel after a snapshot began copies its window, and that happens to all busy channels at once.
//!
//! Invariant: neither end has more than [`CHUNK`] entries; where there are older ones, neither is empty.

use std::{array, collections::VecDeque, mem, sync::Arc};

/// Entries of one shared part. A copy costs one count for each part, and one for each entry at the ends.
const CHUNK: usize = 32;

/// Entries in the order in which they came.
#[derive(Clone, Debug)]
pub(crate) struct Queue<T> {
    /// Boxed, since most channels have few events.
    older: Option<Box<Older<T>>>,
    newest: VecDeque<T>,
}

#[derive(Clone, Debug)]
struct Older<T> {
    oldest: VecDeque<T>,
    middle: VecDeque<Arc<[T; CHUNK]>>,
}

impl<T: Clone> Queue<T> {
    pub(crate) fn len(&self) -> usize {
        let older = self.older.as_ref();
        self.newest.len() + older.map_or(0, |it| it.oldest.len() + it.middle.len() * CHUNK)
    }

    /// The entry behind so many others, which is there.
    fn at(&self, place: usize) -> &T {
        let Some(older) = &self.older else {
            return &self.newest[place];
        };
        let Some(place) = place.checked_sub(older.oldest.len()) else {
            return &older.oldest[place];
        };
        match older.middle.get(place / CHUNK) {
            Some(chunk) => &chunk[place % CHUNK],
            None => &self.newest[place - older.middle.len() * CHUNK],
        }
    }

    pub(crate) fn front(&self) -> Option<&T> {
        let older = self.older.as_ref();
        older.map_or(&self.newest, |it| &it.oldest).front()
    }

    pub(crate) fn back(&self) -> Option<&T> {
        self.newest.back()
    }

    /// All but the first `skipped`.
    pub(crate) fn iter_from(
        &self,
        skipped: usize,
    ) -> impl DoubleEndedIterator<Item = &T> + ExactSizeIterator {
        (skipped..self.len()).map(|place| self.at(place))
    }

    /// How many entries `is_before` holds for; they stand before all others.
    pub(crate) fn partition_point(&self, is_before: impl Fn(&T) -> bool) -> usize {
        let (mut low, mut high) = (0, self.len());
        while low < high {
            let middle = low.midpoint(high);
            match is_before(self.at(middle)) {
                true => low = middle + 1,
                false => high = middle,
            }
        }
        low
    }

    pub(crate) fn push_back(&mut self, entry: T) {
        if self.newest.len() == CHUNK {
            if let Some(older) = &mut self.older {
                let chunk = array::from_fn(|_| self.newest.pop_front().expect("it is full"));
                older.middle.push_back(Arc::new(chunk));
            } else {
                self.older = Some(Box::new(Older {
                    oldest: mem::take(&mut self.newest),
                    middle: VecDeque::new(),
                }));
            }
        }
        self.newest.push_back(entry);
    }

    /// Removes the oldest entry; a queue left empty gives its room back.
    pub(crate) fn pop_front(&mut self) -> Option<T> {
        let Some(older) = &mut self.older else {
            let entry = self.newest.pop_front();
            if self.newest.is_empty() {
                self.newest = VecDeque::new();
            }
            return entry;
        };
        let entry = older.oldest.pop_front();
        if older.oldest.is_empty() {
            match older.middle.pop_front() {
                Some(chunk) => older.oldest.extend(Arc::unwrap_or_clone(chunk)),
                None => self.older = None,
            }
        }
        entry
    }
}

impl<T: Clone> From<Vec<T>> for Queue<T> {
    fn from(entries: Vec<T>) -> Self {
        let mut queue = Self {
            older: None,
            newest: VecDeque::with_capacity(entries.len().min(CHUNK)),
        };
        entries.into_iter().for_each(|entry| queue.push_back(entry));
        queue
    }
}
