//! Whether every reader sees every number of a lane once and in order.
//!
//! Invariant: whatever was lost, doubled or disordered is counted, and nothing is counted as two of them.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

/// Numbers missing at a time that are remembered one by one; what is missing beyond stays lost if it comes late after all.
const MISSING_MAX: usize = 100_000;

/// What went wrong, in deliveries.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Faults {
    /// Never came, though a later one did.
    pub lost: u64,
    /// Came again.
    pub doubled: u64,
    /// Came after a later one.
    pub disordered: u64,
}

impl Faults {
    /// Nothing went wrong.
    #[must_use]
    pub fn none(&self) -> bool {
        *self == Self::default()
    }

    /// Takes in what another reader has counted.
    pub fn add(&mut self, other: &Self) {
        self.lost += other.lost;
        self.doubled += other.doubled;
        self.disordered += other.disordered;
    }
}

/// The numbers that a set of readers should see next.
#[derive(Debug, Default)]
pub(crate) struct Order {
    next: Vec<u32>,
    missing: BTreeSet<(usize, u32)>,
    faults: Faults,
}

impl Order {
    /// Makes room for `places` more: a place is one lane as one reader sees it.
    pub(crate) fn grow(&mut self, places: usize) {
        self.next.resize(self.next.len() + places, 0);
    }

    /// Whether `number` has come at `place`.
    pub(crate) fn has(&self, place: usize, number: u32) -> bool {
        number < self.next[place] && !self.missing.contains(&(place, number))
    }

    /// `number` has come at `place`; whether it is its first time.
    pub(crate) fn note(&mut self, place: usize, number: u32) -> bool {
        let next = self.next[place];
        if number >= next {
            for lost in next..number {
                self.faults.lost += 1;
                if self.missing.len() < MISSING_MAX {
                    self.missing.insert((place, lost));
                }
            }
            self.next[place] = number + 1;
            return true;
        }
        let late = self.missing.remove(&(place, number));
        if late {
            self.faults.lost -= 1;
            self.faults.disordered += 1;
        } else {
            self.faults.doubled += 1;
        }
        late
    }

    /// All faults up to now.
    pub(crate) fn faults(&self) -> Faults {
        self.faults
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn faults(numbers: &[u32]) -> (u64, u64, u64) {
        let mut order = Order::default();
        order.grow(2);
        for number in numbers {
            order.note(1, *number);
        }
        let Faults {
            lost,
            doubled,
            disordered,
        } = order.faults();
        (lost, doubled, disordered)
    }

    #[test]
    fn a_lost_a_doubled_and_a_swapped_number_are_each_found() {
        assert_eq!(faults(&[0, 1, 2, 3]), (0, 0, 0));
        assert_eq!(faults(&[0, 2, 3]), (1, 0, 0));
        assert_eq!(faults(&[3]), (3, 0, 0));
        assert_eq!(faults(&[0, 1, 1, 2]), (0, 1, 0));
        assert_eq!(faults(&[0, 2, 1, 3]), (0, 0, 1));
        assert_eq!(faults(&[0, 2, 1, 1, 3]), (0, 1, 1));
    }

    #[test]
    fn only_the_first_time_counts_as_a_delivery() {
        let mut order = Order::default();
        order.grow(1);
        let first: Vec<bool> = [0, 2, 2, 1, 1].map(|number| order.note(0, number)).into();
        assert_eq!(first, [true, true, false, true, false]);
    }
}
