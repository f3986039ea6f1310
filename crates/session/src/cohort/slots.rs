//! Room for the members of a cohort, by number. It grows in small steps, and nothing in it is moved: one list would be copied
//! whole each time, and be half empty then.

use std::ops::{Index, IndexMut};

/// Slots that are added at a time.
const STEP: usize = 32;

/// See the module.
#[derive(Debug)]
pub(super) struct Slots<T>(Vec<Box<[Option<T>]>>);

impl<T> Slots<T> {
    pub(super) fn new() -> Self {
        Self(Vec::new())
    }

    /// Makes sure that there is one of this number.
    pub(super) fn reach(&mut self, number: usize) {
        while self.0.len() <= number / STEP {
            self.0.push((0..STEP).map(|_| None).collect());
        }
    }

    /// What is there, of any number.
    pub(super) fn get(&mut self, number: usize) -> Option<&mut T> {
        self.0.get_mut(number / STEP)?[number % STEP].as_mut()
    }

    /// Takes that out.
    pub(super) fn take(&mut self, number: usize) -> Option<T> {
        self.0.get_mut(number / STEP)?[number % STEP].take()
    }
}

impl<T> Index<usize> for Slots<T> {
    type Output = Option<T>;

    fn index(&self, number: usize) -> &Option<T> {
        &self.0[number / STEP][number % STEP]
    }
}

impl<T> IndexMut<usize> for Slots<T> {
    fn index_mut(&mut self, number: usize) -> &mut Option<T> {
        &mut self.0[number / STEP][number % STEP]
    }
}
