//! A flag for whose clearing tasks can wait. Setting it wakes nobody.

use std::sync::atomic::{AtomicBool, Ordering};

use tokio::sync::Notify;

/// At first it is not set.
#[derive(Debug, Default)]
pub(super) struct Flag {
    is_set: AtomicBool,
    cleared: Notify,
}

impl Flag {
    pub(super) fn set(&self, value: bool) {
        if self.is_set.swap(value, Ordering::AcqRel) && !value {
            self.cleared.notify_waiters();
        }
    }

    pub(super) fn is_set(&self) -> bool {
        self.is_set.load(Ordering::Acquire)
    }

    /// Completes once it is not set.
    pub(super) async fn cleared(&self) {
        let cleared = self.cleared.notified();
        if self.is_set() {
            cleared.await;
        }
    }
}
