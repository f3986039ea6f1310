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
            let list = self.newest().unwrap_or(list);
            known = list.number();
            self.pass_on(list, &mut last);
        }
    }

    /// Passes on a new list now, without waiting for [`Self::run`] to have its turn.
    pub(crate) fn refresh(&self) {
        let mut last = self.last();
        if let Some(list) = self.newest() {
            self.pass_on(list, &mut last);
        }
    }

    fn pass_on(&self, list: Arc<Revocations>, last: &mut Option<Arc<Revocations>>) {
        // Not by its number, which the list of another cluster may have too.
        let is_same = |last: Arc<Revocations>| Arc::ptr_eq(&last, &list) || last == list;
        if !last.replace(Arc::clone(&list)).is_some_and(is_same) {
            (self.learn)(list);
        }
    }

    /// The log's list, if it has one.
    fn newest(&self) -> Option<Arc<Revocations>> {
        // Else a task that has run for long may be told to wait for what is there.
        tokio::task::unconstrained(self.log.revocations(Revocations::NONE)).now_or_never()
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
