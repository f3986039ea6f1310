//! Batches that have arrived at clients who do not say so: whoever asks for the next one has the last.
//!
//! Invariant: the log is told once, also where the request goes before it is answered.

use std::sync::Arc;

use halley_shard::{Received, SessionChange};

use crate::{Name, changes::Changes};

/// The last batch of a session, while its client waits for the next one.
#[derive(Debug)]
pub(crate) struct Settling {
    changes: Arc<Changes>,
    name: Name,
    /// When the request came that it answered, if the log is to be told.
    of: Option<Received>,
}

impl Settling {
    /// The batch for the request of `received` has arrived, if there was one.
    pub(crate) fn new(changes: &Arc<Changes>, name: Name, received: Received) -> Option<Self> {
        (received > Received::default()).then(|| Self {
            changes: Arc::clone(changes),
            name,
            of: Some(received),
        })
    }

    /// The log is told by what follows.
    pub(crate) fn forget(&mut self) {
        self.of = None;
    }

    /// Has the log remember it, and waits for that.
    pub(crate) async fn settle(&mut self) {
        if let Some(received) = self.of.take() {
            let settled = SessionChange::Settle { received };
            let _at_worst_it_comes_twice = self.changes.push(self.name.id, &settled).await;
        }
    }
}

impl Drop for Settling {
    fn drop(&mut self) {
        if let Some(received) = self.of {
            let settled = SessionChange::Settle { received };
            self.changes.tell(self.name.id, &settled);
        }
    }
}
