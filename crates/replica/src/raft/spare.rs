//! A *spare* follower is one that the newest commits did not wait for.
//!
//! Invariant: the majority that made the newest commit has no spare follower, since each of them had answered before it.
//! One that repeats its answer, to say that readers have come, counts as spare until its next answer.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};

use openraft::LogIdOptionExt as _;

use super::{LogId, flag::Flag};

/// How many entries of a group this node knows to be committed.
#[derive(Debug, Default)]
pub(super) struct Committed(AtomicU64);

impl Committed {
    pub(super) fn note(&self, newest: Option<LogId>) {
        self.0.store(newest.next_index(), Ordering::Release);
    }
}

/// Whether the follower of one stream is spare. At first it is not.
#[derive(Debug, Default)]
pub(super) struct Spare {
    committed: Arc<Committed>,
    is_spare: Flag,
}

impl Spare {
    pub(super) fn new(committed: Arc<Committed>) -> Self {
        Self {
            committed,
            ..Self::default()
        }
    }

    /// The follower has everything up to `matched`, which Raft is about to be told.
    pub(super) fn note_answered(&self, matched: Option<LogId>) {
        let is_spare = matched.next_index() <= self.committed.0.load(Ordering::Acquire);
        self.is_spare.set(is_spare);
    }

    pub(super) fn is_spare(&self) -> bool {
        self.is_spare.is_set()
    }

    /// Completes once it is not spare.
    pub(super) async fn needed(&self) {
        self.is_spare.cleared().await;
    }
}
