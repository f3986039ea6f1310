//! All cohorts of a listener, and who joins which. What a cohort does is in [`open`].
//!
//! Invariant: a reader is served by one task, its own or its cohort's. Whoever cannot join goes on by itself.

mod ears;
mod kind;
mod open;
mod streams;

use std::{
    collections::BTreeMap,
    future::pending,
    sync::{Arc, Mutex, MutexGuard, PoisonError, Weak},
};

use halley_env::BoxFuture;
use halley_hub::Subscription;
use halley_shard::Interest;
use tokio::sync::{Semaphore, SemaphorePermit};

use super::websocket::Sockets;
use crate::{front::Front, limits::COHORT_MEMBERS};
use open::Open;

pub(crate) use ears::{Ear, Ears};
pub(crate) use kind::Kind;
pub(crate) use streams::{Streams, write};

/// What its members have in common: the form of their frames, and what they read.
type Key<K> = (<K as Kind>::Form, Vec<Interest>);

/// The cohorts of each key; they belong to their tasks.
type ByKey<K> = BTreeMap<Key<K>, Vec<Weak<Open<K>>>>;

/// All cohorts of a listener.
#[derive(Debug)]
pub(crate) struct Cohorts {
    streams: Known<Streams>,
    pub(super) sockets: Known<Sockets>,
    /// Who holds one may write for a slice; one for each worker.
    turns: Semaphore,
    workers: usize,
}

/// Those of one kind.
#[derive(Debug)]
pub(crate) struct Known<K: Kind>(Mutex<ByKey<K>>);

/// A reader that goes on by itself.
pub(crate) struct Refused<K: Kind> {
    pub(crate) alone: K::Alone,
    /// Completes when others may have come to where it is; never where that is not what it lacks.
    pub(crate) again: BoxFuture<'static, ()>,
}

impl Cohorts {
    /// None yet.
    pub(crate) fn new() -> Self {
        let runtime = tokio::runtime::Handle::try_current();
        let workers = runtime.map_or(1, |runtime| runtime.metrics().num_workers());
        Self {
            streams: Known(Mutex::default()),
            sockets: Known(Mutex::default()),
            turns: Semaphore::new(workers),
            workers,
        }
    }

    /// So many may write at a time.
    pub(crate) fn workers(&self) -> usize {
        self.workers
    }

    /// Waits until it may be written for a slice.
    pub(crate) async fn turn(&self) -> Option<SemaphorePermit<'_>> {
        self.turns.acquire().await.ok()
    }
}

impl<K: Kind> Known<K> {
    /// Those of `key` that have not ended.
    fn of(&self, key: &Key<K>) -> Vec<Arc<Open<K>>> {
        let open = self.lock();
        let known = open.get(key).into_iter().flatten();
        let known = known.filter_map(Weak::upgrade);
        known.filter(|cohort| !cohort.has_ended()).collect()
    }

    fn add(&self, key: Key<K>, cohort: &Arc<Open<K>>) {
        self.lock()
            .entry(key)
            .or_default()
            .push(Arc::downgrade(cohort));
    }

    fn remove(&self, key: &Key<K>, cohort: &Arc<Open<K>>) {
        let mut open = self.lock();
        if let Some(known) = open.get_mut(key) {
            known.retain(|other| !std::ptr::eq(other.as_ptr(), Arc::as_ptr(cohort)));
            if known.is_empty() {
                open.remove(key);
            }
        }
    }

    fn lock(&self) -> MutexGuard<'_, ByKey<K>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<K: Kind> Refused<K> {
    fn for_now(alone: K::Alone) -> Self {
        let again = Box::pin(pending());
        Self { alone, again }
    }
}

/// Whether others read what `subscription` does, or it is to be served like many even so.
pub(crate) fn has_company(front: &Front, subscription: &Subscription) -> bool {
    match front.config().streams_together_from {
        0 => false,
        1 => true,
        _ => subscription.company() > 1,
    }
}

/// Has others take care of a reader that is told what they are told; given back where there are none, or where it is not
/// level with them right now.
pub(crate) fn join<K: Kind>(mut alone: K::Alone) -> Result<(), Refused<K>> {
    let (front, subscription) = K::parts(&mut alone);
    let front = Arc::clone(front);
    let from = front.config().streams_together_from;
    let company = subscription.company();
    let interests = match has_company(&front, subscription) {
        true => subscription.interests(),
        false => return Err(Refused::for_now(alone)),
    };
    if !K::may_join(&alone, from == 1) {
        return Err(Refused::for_now(alone));
    }
    let key = (K::form(&alone), interests);
    let others = K::all(front.cohorts()).of(&key);
    let smallest = others.iter().min_by_key(|other| other.members());
    if let Some(smallest) = smallest
        && (smallest.members() < COHORT_MEMBERS || others.len() >= front.cohorts().workers)
    {
        return smallest.admit(alone);
    }
    if smallest.is_none() && company < from {
        return Err(Refused::for_now(alone));
    }
    let cohort = Arc::new(Open::<K>::new(alone));
    K::all(front.cohorts()).add(key.clone(), &cohort);
    let tasks = front.tasks().clone();
    tasks.spawn(async move {
        cohort.run(&front).await;
        K::all(front.cohorts()).remove(&key, &cohort);
    });
    Ok(())
}
