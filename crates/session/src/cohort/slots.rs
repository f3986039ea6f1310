//! Room for the members of a cohort, by number. It grows in small steps, and nothing in it is moved: one list would be copied
//! whole each time, and be half empty then.

use std::ops::{Index, IndexMut};

/// Bytes that are added at a time, at most: allocators round other sizes up, by as much as a quarter.
const STEP_BYTES: usize = 16 * 1024;

/// See the module.
#[derive(Debug)]
pub(super) struct Slots<T>(Vec<Box<[Option<T>]>>);

impl<T> Slots<T> {
    /// Slots that are added at a time.
    const STEP: usize = STEP_BYTES / size_of::<Option<T>>();

    pub(super) fn new() -> Self {
        Self(Vec::new())
    }

    /// Makes sure that there is one of this number.
    pub(super) fn reach(&mut self, number: usize) {
        while self.0.len() <= number / Self::STEP {
            self.0.push((0..Self::STEP).map(|_| None).collect());
        }
    }

    /// What is there, of any number.
    pub(super) fn get(&mut self, number: usize) -> Option<&mut T> {
        self.0.get_mut(number / Self::STEP)?[number % Self::STEP].as_mut()
    }

    /// The same, to be read.
    pub(super) fn peek(&self, number: usize) -> Option<&T> {
        self.0.get(number / Self::STEP)?[number % Self::STEP].as_ref()
    }

    /// Takes that out.
    pub(super) fn take(&mut self, number: usize) -> Option<T> {
        self.0.get_mut(number / Self::STEP)?[number % Self::STEP].take()
    }
}

impl<T> Index<usize> for Slots<T> {
    type Output = Option<T>;

    fn index(&self, number: usize) -> &Option<T> {
        &self.0[number / Self::STEP][number % Self::STEP]
    }
}

impl<T> IndexMut<usize> for Slots<T> {
    fn index_mut(&mut self, number: usize) -> &mut Option<T> {
        &mut self.0[number / Self::STEP][number % Self::STEP]
    }
}
