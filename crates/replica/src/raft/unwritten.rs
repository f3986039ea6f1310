//! Entries of a group that wait in memory for this node's disk. Raft goes on with the disks of a majority, so nothing in it
//! bounds them.
//!
//! Invariant: whoever brings new entries waits for room first. Those that are with Raft already may exceed the bound.

use std::{
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use openraft::Instant as _;
use tokio::sync::Notify;

use super::runtime::Instant;
use crate::limits::UNWRITTEN_BYTES_MAX;

/// Of one group.
#[derive(Debug, Default)]
pub(crate) struct Unwritten {
    bytes: AtomicU64,
    /// Since it was asked last.
    was_full: AtomicBool,
    fell: Notify,
    last_wait_ms: AtomicU64,
}

impl Unwritten {
    /// Counts `bytes` for as long as what is returned lives.
    pub(super) fn count(self: &Arc<Self>, bytes: u64) -> Counted {
        self.bytes.fetch_add(bytes, Ordering::AcqRel);
        Counted(Arc::clone(self), bytes, Instant::now())
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::Acquire)
    }

    /// How long those have waited that were written last.
    pub(crate) fn last_wait(&self) -> Duration {
        Duration::from_millis(self.last_wait_ms.load(Ordering::Relaxed))
    }

    pub(crate) fn is_full(&self) -> bool {
        self.bytes() >= UNWRITTEN_BYTES_MAX
    }

    /// Whether it was full at some time since the last call.
    pub(crate) fn was_full(&self) -> bool {
        self.was_full.swap(false, Ordering::AcqRel) || self.is_full()
    }

    /// Completes once it is not full. Cancel-safe.
    pub(crate) async fn room(&self) {
        loop {
            let mut fell = pin!(self.fell.notified());
            fell.as_mut().enable();
            if !self.is_full() {
                return;
            }
            fell.await;
        }
    }
}

/// Bytes that are not durable yet, and since when.
pub(super) struct Counted(Arc<Unwritten>, u64, Instant);

impl Drop for Counted {
    fn drop(&mut self) {
        let Self(all, own, since) = self;
        let waited = u64::try_from(since.elapsed().as_millis()).unwrap_or(u64::MAX);
        all.last_wait_ms.store(waited, Ordering::Relaxed);
        if all.bytes.fetch_sub(*own, Ordering::AcqRel) >= UNWRITTEN_BYTES_MAX {
            all.was_full.store(true, Ordering::Release);
            all.fell.notify_waiters();
        }
    }
}
