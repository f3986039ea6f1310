//! Passes the log's list of revocations on to whoever checks tokens.
//!
//! Invariant: no list takes the place of a newer one, whichever threads pass them on.

use std::{
    fmt,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use futures_util::FutureExt as _;
use halley_log::{ShardLog, revocations::Revocations};

pub(crate) struct RevocationRelay {
    log: Arc<dyn ShardLog>,
    learn: Box<dyn Fn(Arc<Revocations>) + Send + Sync>,
    /// The list that was passed on last. Locked from the reading of the next one until that is passed on.
    last: Mutex<Option<Arc<Revocations>>>,
}

impl RevocationRelay {
    pub(crate) fn new(
        log: Arc<dyn ShardLog>,
        learn: impl Fn(Arc<Revocations>) + Send + Sync + 'static,
    ) -> Arc<Self> {
        let (learn, last) = (Box::new(learn), Mutex::default());
        Arc::new(Self { log, learn, last })
    }

    /// Passes on each list as it comes, for ever.
    pub(crate) async fn run(self: Arc<Self>) {
        let mut known = Revocations::NONE;
        loop {
            let list = self.log.revocations(known).await;
            let mut last = self.last();
            let list = self.other_than(Revocations::NONE).unwrap_or(list);
            known = list.number();
            if last.as_ref().is_none_or(|last| !Arc::ptr_eq(last, &list)) {
                (self.learn)(Arc::clone(last.insert(list)));
            }
        }
    }

    /// Passes on a new list now, without waiting for [`Self::run`] to have its turn.
    pub(crate) fn refresh(&self) {
        let mut last = self.last();
        let known = last.as_ref().map_or(Revocations::NONE, |it| it.number());
        if let Some(list) = self.other_than(known) {
            (self.learn)(Arc::clone(last.insert(list)));
        }
    }

    /// The log's list, if it has one of another number.
    fn other_than(&self, known: u64) -> Option<Arc<Revocations>> {
        // Else a task that has run for long may be told to wait for what is there.
        tokio::task::unconstrained(self.log.revocations(known)).now_or_never()
    }

    fn last(&self) -> MutexGuard<'_, Option<Arc<Revocations>>> {
        self.last.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl fmt::Debug for RevocationRelay {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RevocationRelay").finish_non_exhaustive()
    }
}
