//! How long a leader pauses before it sends to a follower again that has failed. Raft may pause once more between the first append
//! that gets through and the second, and a majority that has come back then waits for both.
//!
//! Invariant: pauses grow only where a try may have taken the line.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

use openraft::network::Backoff;

use crate::{PeerError, limits};

/// Of one way to a follower: whether its last stream found no connection.
#[derive(Debug, Default)]
pub(super) struct Pauses(Arc<AtomicBool>);

impl Pauses {
    /// A stream was `opened`, or could not be.
    pub(super) fn note<T>(&self, opened: &Result<T, PeerError>) {
        let is_unreached = matches!(opened, Err(PeerError::Unreachable(_)));
        self.0.store(is_unreached, Ordering::Relaxed);
    }

    /// Those of one run of failures.
    pub(super) fn begin(&self) -> Backoff {
        let (is_unreached, mut next) = (Arc::clone(&self.0), limits::SEND_AGAIN_MIN);
        Backoff::new(std::iter::repeat_with(move || {
            if is_unreached.load(Ordering::Relaxed) {
                next = limits::SEND_AGAIN_MIN;
                return next;
            }
            let pause = next;
            next = (pause * 2).min(limits::SEND_AGAIN_MAX);
            pause
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn they_grow_only_while_the_follower_is_reached() {
        let pauses = Pauses::default();
        let mut each = pauses.begin().map(|pause| pause.as_millis());
        for (opened, expected) in [
            (
                Err(PeerError::NoAnswer(String::new())),
                [200, 400, 800, 1_000],
            ),
            (Err(PeerError::Unreachable(String::new())), [200; 4]),
            (Ok(()), [200, 400, 800, 1_000]),
        ] {
            pauses.note(&opened);
            assert_eq!(each.by_ref().take(4).collect::<Vec<_>>(), expected);
        }
    }
}
