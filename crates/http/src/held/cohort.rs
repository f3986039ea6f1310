//! Connections whose sessions read the same and ask again after each answer, served by one task: the sockets of
//! [`halley_session::Cohort`]. This file has who joins which.
//!
//! Invariant: a connection is served by one task, its own or its cohort's. Whoever cannot join, or needs anything but the next
//! events, goes on by itself with every byte that it has said and is still to be told.

mod answering;
mod hearing;
mod member;
mod open;

use std::{
    collections::BTreeMap,
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
};

use halley_session::Kind;
use metrics::Gauge;
use tokio::sync::mpsc;

use super::{Held, Waiting, goes_on};
use crate::{
    front::Front,
    heard,
    limits::{COHORT_MEMBERS, SESSIONS_TOGETHER_FROM},
};

/// All such cohorts of a listener.
#[derive(Debug, Default)]
pub(crate) struct SessionCohorts(Mutex<BTreeMap<Kind, Vec<Entrance>>>);

/// The way into one. There are never more on it than there are connections.
#[derive(Debug)]
struct Entrance {
    comers: mpsc::UnboundedSender<Box<Held>>,
    /// How many members it has had lately.
    members: Arc<AtomicUsize>,
}

/// Says how many members one has: to those who look for the smallest, and to operators.
struct Tally(Arc<AtomicUsize>, Gauge);

impl Tally {
    fn set(&self, members: usize) {
        let before = self.0.swap(members, Relaxed);
        self.1.increment(members as f64 - before as f64);
    }
}

impl Drop for Tally {
    fn drop(&mut self) {
        self.set(0);
    }
}

impl SessionCohorts {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<Kind, Vec<Entrance>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Hands `held` to a cohort of its kind, or to a new one where enough of them are `alone`; else gives it back.
    fn join(
        &self,
        (kind, alone): (Kind, usize),
        held: Box<Held>,
        front: &Arc<Front>,
    ) -> Option<Box<Held>> {
        let mut all = self.lock();
        let others = all.get(&kind).map_or(&[][..], Vec::as_slice);
        let open = others.iter().filter(|other| !other.comers.is_closed());
        let members = |other: &&Entrance| other.members.load(Relaxed);
        let smallest = open.clone().min_by_key(members);
        if let Some(smallest) = smallest
            && (members(&smallest) < COHORT_MEMBERS || open.count() >= front.cohorts().workers())
        {
            return smallest.comers.send(held).err().map(|ended| ended.0);
        }
        let from = match front.config().streams_together_from {
            1 => 1,
            from => from.max(SESSIONS_TOGETHER_FROM),
        };
        if smallest.is_none() && alone < from {
            return Some(held);
        }
        let (comers, come) = mpsc::unbounded_channel();
        let members = Arc::<AtomicUsize>::default();
        let tally = Tally(
            Arc::clone(&members),
            front.meters().sessions_together.clone(),
        );
        let serving = open::serve(Arc::clone(front), kind.clone(), held, come, tally);
        all.entry(kind)
            .or_default()
            .push(Entrance { comers, members });
        front.tasks().spawn(serving);
        None
    }

    /// How many members all have had lately.
    pub(crate) fn members(&self) -> usize {
        let all = self.lock();
        all.values()
            .flatten()
            .map(|one| one.members.load(Relaxed))
            .sum()
    }

    /// Forgets those of this kind that have ended.
    fn forget(&self, kind: &Kind) {
        let mut all = self.lock();
        if let Some(known) = all.get_mut(kind) {
            known.retain(|one| !one.comers.is_closed());
            if known.is_empty() {
                all.remove(kind);
            }
        }
    }
}

impl Held {
    /// Whether it has taken up a request that a cohort might answer. Each request is asked once.
    pub(super) fn may_join(&mut self) -> bool {
        let Waiting::Connect(held) = &mut self.waiting else {
            return false;
        };
        if !held.connect.offer() {
            return false;
        }
        if self.client.alone > 0 {
            self.client.alone -= 1;
            return false;
        }
        self.client.front.config().streams_together_from > 0
            && held.repeated.is_some()
            && !self.line.is_tls()
            && goes_on(&self.client)
    }

    /// Has others take care of one that [may join](Held::may_join); given back where there are none, unless its client has gone.
    pub(super) async fn join(mut self: Box<Self>) -> Option<Box<Self>> {
        let Waiting::Connect(held) = &mut self.waiting else {
            return Some(self);
        };
        let kind = tokio::select! {
            biased;
            kind = held.connect.kind() => kind,
            () = heard::gone(&mut self.line, &mut self.heard) => return None,
        };
        let front = Arc::clone(&self.client.front);
        match kind {
            Some(kind) => front.session_cohorts().join(kind, self, &front),
            None => Some(self),
        }
    }
}
