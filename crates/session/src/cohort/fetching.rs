//! Has the processor fetch members that are about to be looked at, many at once. Between two events they leave its caches, and
//! one by one, waiting for the memory takes most of the time that is not the kernel's.
//!
//! Invariant: nothing is changed.

use std::hint::black_box;

use super::{Cohort, Duty};

impl<T> Cohort<T> {
    /// Members that are worth being fetched together: more would push each other out.
    pub const FETCHED_TOGETHER: usize = 32;

    /// Reads something of each part of these members that a request or an answer needs; `with` does so of what they have with
    /// them.
    pub fn fetch(&self, numbers: impl IntoIterator<Item = usize>, with: impl Fn(&T)) {
        let members = numbers.into_iter().map(|number| self.members.peek(number));
        for member in members.flatten() {
            let (connecting, asked) = (&member.connecting, &member.connecting.asked);
            black_box((
                connecting.seated.seat.has_any(),
                asked.request.bytes().next(),
                asked.name.id,
                asked.wait,
                connecting.shown.is_some(),
                connecting.received.is_some(),
                connecting.node_ms,
                connecting.is_answered,
                member.number,
                matches!(member.duty, Duty::None),
                member.reads.is_some(),
            ));
            with(&member.with);
        }
    }
}
