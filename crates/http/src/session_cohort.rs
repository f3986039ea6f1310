//! Long polls and WebSockets whose sessions read the same and ask again after each answer, served by one task: the sockets of
//! [`halley_session::Cohort`]. This file has who joins which.
//!
//! Invariant: a connection is served by one task, its own or its cohort's. Whoever cannot join, or needs anything but the next
//! events, goes on by itself with every byte that it has said and is still to be told.

mod answering;
mod hearing;
mod member;
mod open;
mod pinging;
mod sockets;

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

use crate::{
    front::Front,
    limits::{COHORT_MEMBERS, SESSIONS_TOGETHER_FROM},
};

pub(crate) use member::{Comer, Leaver, Way};
pub(crate) use sockets::serve as serve_socket;

/// All such cohorts of a listener.
#[derive(Debug, Default)]
pub(crate) struct SessionCohorts(Mutex<BTreeMap<Kind, Vec<Entrance>>>);

/// The way into one. There are never more on it than there are connections.
#[derive(Clone, Debug)]
pub(crate) struct WayIn(mpsc::UnboundedSender<Box<Comer>>);

impl WayIn {
    /// Has the cohort take care of `comer`; that goes on by itself where it has ended meanwhile.
    pub(crate) fn take(self, comer: Comer) {
        if let Err(ended) = self.0.send(Box::new(comer)) {
            ended.0.go_on();
        }
    }
}

#[derive(Debug)]
struct Entrance {
    way: WayIn,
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

    /// The way into a cohort of this kind, or into a new one where enough of the kind are `alone`. Whoever is given it takes it.
    pub(crate) fn way_in(&self, (kind, alone): (Kind, usize), front: &Arc<Front>) -> Option<WayIn> {
        let mut all = self.lock();
        let others = all.get(&kind).map_or(&[][..], Vec::as_slice);
        let open = others.iter().filter(|other| !other.way.0.is_closed());
        let members = |other: &&Entrance| other.members.load(Relaxed);
        let smallest = open.clone().min_by_key(members);
        if let Some(smallest) = smallest
            && (members(&smallest) < COHORT_MEMBERS || open.count() >= front.cohorts().workers())
        {
            return Some(smallest.way.clone());
        }
        let from = match front.config().streams_together_from {
            1 => 1,
            from => from.max(SESSIONS_TOGETHER_FROM),
        };
        if smallest.is_none() && alone < from {
            return None;
        }
        let (comers, come) = mpsc::unbounded_channel();
        let members = Arc::<AtomicUsize>::default();
        let tally = Tally(
            Arc::clone(&members),
            front.meters().sessions_together.clone(),
        );
        let serving = open::serve(Arc::clone(front), kind.clone(), come, tally);
        let way = WayIn(comers);
        let entrance = Entrance {
            way: way.clone(),
            members,
        };
        all.entry(kind).or_default().push(entrance);
        front.tasks().spawn(serving);
        Some(way)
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
            known.retain(|one| !one.way.0.is_closed());
            if known.is_empty() {
                all.remove(kind);
            }
        }
    }
}
