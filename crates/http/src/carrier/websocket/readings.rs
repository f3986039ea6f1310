//! The subscriptions of one socket, each with its own cursor.
//!
//! Invariant: messages of a subscription stand in the order of its deliveries, and each names the cursor behind it.

use std::{
    collections::BTreeMap, fmt, future::poll_fn, ops::Bound, sync::Arc, task::Poll, time::Duration,
};

use futures_util::FutureExt as _;
use halley_auth::{Caller, Ended};
use halley_hub::{Delivery, EndReason, Subscription};
use halley_shard::{Interest, Retained};
use halley_wire::{
    Code, Rejection,
    cursor::format,
    framing::{Ending, Framing, Json},
    socket::{self, Id},
};

use super::{opening::Leased, right::Right};
use crate::{
    carrier::streamed::retry_ms,
    frame::frame,
    front::Front,
    limits::{RETRY_LATER_MS, STREAM_BUDGET},
    reject::Reject,
};

/// Subscriptions by their numbers.
#[derive(Debug)]
pub(super) struct Readings {
    front: Arc<Front>,
    open: BTreeMap<Id, Reading>,
}

pub(super) struct Reading {
    pub(super) subscription: Subscription,
    pub(super) right: Right,
    /// Nothing was left at the last reading: what comes next is live.
    caught_up: bool,
    /// When its client heard of it last.
    told: Duration,
}

impl fmt::Debug for Reading {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Reading")
            .field("subscription", &self.subscription)
            .finish_non_exhaustive()
    }
}

impl Readings {
    pub(super) fn new(front: &Arc<Front>) -> Self {
        Self {
            front: Arc::clone(front),
            open: BTreeMap::new(),
        }
    }

    /// Reads this one too.
    pub(super) fn add(&mut self, id: Id, subscription: Subscription, lease: Leased) {
        let reading = Reading {
            subscription,
            right: Right::new(lease),
            caught_up: false,
            told: self.front.env().clock.monotonic(),
        };
        self.open.insert(id, reading);
    }

    /// Reads it on: its client has been told everything up to where it is, last at `told`.
    pub(super) fn resume(
        &mut self,
        id: Id,
        subscription: Subscription,
        lease: Leased,
        told: Duration,
    ) {
        let reading = Reading {
            subscription,
            right: Right::new(lease),
            caught_up: true,
            told,
        };
        self.open.insert(id, reading);
    }

    /// Whether there is one, which waits for nothing but news.
    pub(super) fn is_idle(&self) -> bool {
        let mut open = self.open.values();
        let is_idle = |one: &Reading| one.right.is_settled() && one.subscription.is_idle();
        open.next().is_some_and(is_idle) && open.next().is_none()
    }

    /// Whether no right waits for an answer.
    pub(super) fn are_settled(&self) -> bool {
        self.open.values().all(|one| one.right.is_settled())
    }

    /// The only one; to be asked only where there is one.
    pub(super) fn only(&self) -> (Id, &Reading) {
        let (id, reading) = self.open.first_key_value().expect("there is one");
        (*id, reading)
    }

    pub(super) fn only_mut(&mut self) -> (Id, &mut Reading) {
        let (id, reading) = self.open.iter_mut().next().expect("there is one");
        (*id, reading)
    }

    pub(super) fn into_only(mut self) -> (Id, Reading) {
        self.open.pop_first().expect("there is one")
    }

    /// Whether one more may be opened under this number.
    pub(super) fn check(&self, id: Id) -> Result<(), Reject> {
        if self.open.contains_key(&id) {
            let detail = format!("subscription {id} is open already");
            return Err(Reject::new(Code::ParameterInvalid, detail));
        }
        let most = self.front.config().limits.socket_subscriptions;
        if self.open.len() >= most {
            let detail = format!("{most} subscriptions are open, no more are allowed");
            let code = Code::TooManyChannels;
            return Err(Rejection::beyond("socket_subscriptions", code, detail).into());
        }
        Ok(())
    }

    /// What each of them reads.
    pub(super) fn interests(&self) -> Vec<(Id, Vec<Interest>)> {
        let open = self.open.iter();
        open.map(|(id, reading)| (*id, reading.subscription.interests()))
            .collect()
    }

    /// Goes by another token from now on; what it does not allow ends, and is told so.
    pub(super) fn judged(&mut self, judged: Vec<(Id, Result<Leased, Reject>)>) -> Vec<Vec<u8>> {
        let mut told = Vec::new();
        for (id, allowed) in judged {
            match (allowed, self.open.get_mut(&id)) {
                (_, None) => {}
                (Ok(lease), Some(reading)) => reading.right = Right::new(lease),
                (Err(Reject { rejection, .. }), Some(_)) => {
                    told.extend(self.end(id, rejection.code.as_str(), Some(&rejection)));
                }
            }
        }
        told
    }

    /// Ends all of them for one reason.
    pub(super) fn end_all(&mut self, reason: &'static str) -> Vec<Vec<u8>> {
        let all: Vec<Id> = self.open.keys().copied().collect();
        let ended = all.into_iter().map(|id| self.end(id, reason, None));
        ended.collect::<Vec<_>>().concat()
    }

    /// Ends a subscription, and says why.
    pub(super) fn end(
        &mut self,
        id: Id,
        reason: &'static str,
        error: Option<&Rejection>,
    ) -> Vec<Vec<u8>> {
        let Some(mut reading) = self.open.remove(&id) else {
            return Vec::new();
        };
        ended(&self.front, id, &mut reading.subscription, reason, error)
    }

    /// Ends a subscription.
    pub(super) fn remove(&mut self, id: Id) -> Result<(), Reject> {
        match self.open.remove(&id) {
            Some(_) => Ok(()),
            None => Err(Reject::new(
                Code::NotFound,
                format!("there is no subscription {id}"),
            )),
        }
    }

    /// What there is for the first behind `last` that has something, as messages; one that ends is told so and is gone.
    pub(super) fn take(&mut self, last: Option<Id>, caller: &Caller) -> Option<(Id, Vec<Vec<u8>>)> {
        let behind = last.map_or(Bound::Unbounded, Bound::Excluded);
        let now = self.front.env().clock.monotonic();
        for (id, reading) in self.open.range_mut((behind, Bound::Unbounded)) {
            // A slow client may have taken minutes over the one before.
            if reading.right.is_due(now) {
                continue;
            }
            let mut may = || !reading.right.is_revoked(self.front.access(), caller);
            match reading.subscription.take_if(STREAM_BUDGET, &mut may) {
                Ok(deliveries) if deliveries.is_empty() => {
                    reading.caught_up = true;
                    continue;
                }
                Ok(deliveries) => {
                    let live = std::mem::take(&mut reading.caught_up);
                    reading.told = now;
                    let told = told(*id, &deliveries);
                    let meters = self.front.meters();
                    meters.ws.note_delivered(told.events, told.bytes);
                    if let Some(stamped) = told.stamped_ms.filter(|_| live) {
                        meters.note_trips(self.front.env().clock.wall_ms(), stamped, 1);
                    }
                    return Some((*id, told.messages));
                }
                Err(reason) => {
                    let id = *id;
                    let error =
                        (reason == EndReason::CursorAhead).then(|| Reject::from(reason).rejection);
                    return Some((id, self.end(id, reason.as_str(), error.as_ref())));
                }
            }
        }
        None
    }

    /// When the client of the quietest one heard of it last.
    pub(super) fn quiet_since(&self) -> Option<Duration> {
        self.open.values().map(|reading| reading.told).min()
    }

    /// How far those are of which nothing was told for half of the time between two signs of life: so that all of them
    /// come to be told together.
    pub(super) fn progress(&mut self) -> Vec<Vec<u8>> {
        let now = self.front.env().clock.monotonic();
        let half = self.front.config().keepalive / 2;
        let open = self.open.iter_mut();
        let quiet = open.filter(|(_, reading)| now.saturating_sub(reading.told) >= half);
        let progress = quiet.map(|(id, reading)| {
            reading.told = now;
            socket::progress(*id, &format(&reading.subscription.cursor()))
        });
        progress.collect()
    }

    /// Two waits: until one is not allowed any more (which, and why), and until `take` may have something. Both are cancel-safe.
    pub(super) fn waits(
        &mut self,
    ) -> (impl Future<Output = (Id, Ended)>, impl Future<Output = ()>) {
        let open = self.open.iter_mut();
        let parts = open.map(|(id, one)| ((*id, &mut one.right), &mut one.subscription));
        let (mut rights, subscriptions): (Vec<_>, Vec<_>) = parts.unzip();
        let over = poll_fn(move |cx| {
            for (id, right) in &mut rights {
                if let Poll::Ready(ended) = right.poll_over(cx) {
                    return Poll::Ready((*id, ended));
                }
            }
            Poll::Pending
        });
        let news = async move {
            let mut waiting = Vec::with_capacity(subscriptions.len());
            for subscription in subscriptions {
                waiting.push(Box::pin(subscription.ready()));
            }
            poll_fn(
                |cx| match waiting.iter_mut().any(|one| one.poll_unpin(cx).is_ready()) {
                    true => Poll::Ready(()),
                    false => Poll::Pending,
                },
            )
            .await;
        };
        (over, news)
    }
}

/// What a client is told of deliveries.
#[derive(Debug, Default)]
pub(super) struct Told {
    pub(super) messages: Vec<Vec<u8>>,
    /// Events among them.
    pub(super) events: usize,
    /// Bytes of the messages that have events.
    pub(super) bytes: usize,
    /// When the newest event was stamped, if that is the last thing said.
    pub(super) stamped_ms: Option<u64>,
}

/// Deliveries in order: runs of events together, each gap by itself.
pub(super) fn told(id: Id, deliveries: &[Delivery]) -> Told {
    let mut told = Told::default();
    let is_event = |delivery: &Delivery| matches!(delivery, Delivery::Event { .. });
    for run in deliveries.chunk_by(|one, other| is_event(one) && is_event(other)) {
        told.stamped_ms = None;
        let mut envelopes = Vec::new();
        for delivery in run {
            match delivery {
                Delivery::Event { event, cursor } => {
                    let separator: &[u8] = if envelopes.is_empty() { b"" } else { b"," };
                    envelopes.extend_from_slice(separator);
                    envelopes.extend_from_slice(&frame(event, &Json, cursor, || format(cursor)));
                }
                Delivery::Gap { gap, cursor } => {
                    let message = socket::gap(id, &Json.gap(gap, &format(cursor)));
                    told.messages.push(message);
                }
            }
        }
        if let Some(Delivery::Event { event, cursor }) = run.last() {
            let message = socket::events(id, &envelopes, &format(cursor));
            told.events += run.len();
            told.bytes += message.len();
            told.stamped_ms = Some(event.event().time().get());
            told.messages.push(message);
        }
    }
    told
}

/// That a subscription is over.
fn ended(
    front: &Front,
    id: Id,
    subscription: &mut Subscription,
    reason: &'static str,
    error: Option<&Rejection>,
) -> Vec<Vec<u8>> {
    let cursor = format(&subscription.cursor());
    let ending = Ending {
        error,
        reason,
        retry_ms: retry_ms(front, RETRY_LATER_MS),
        cursor: Some(&cursor),
    };
    socket::ended(id, &ending)
}
