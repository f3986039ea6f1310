//! The carrier of polls: waits until there is something, gives all of it at once, and ends. Those that wait for the same
//! wait together.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use halley_auth::Ended;
use halley_hub::{
    Delivery, EndReason, Lookout, News, SubscribeError, SubscribeRequest, Subscription,
};
use halley_shard::{Budget, Cursor, Retained, Since};
use halley_wire::{cursor::format, framing::Json};

use crate::{
    batch::Batch,
    frame::frame,
    front::Front,
    limits::{ANSWER_GAPS_MAX, HOLDING_TIME},
};

/// What there was.
#[derive(Debug)]
pub(crate) struct Given {
    /// How many events.
    pub(crate) events: usize,
    /// Neither events nor gaps.
    pub(crate) is_empty: bool,
    /// All of it, as JSON.
    pub(crate) body: Bytes,
    /// The cursor behind it; the client's own while this node is behind it.
    pub(crate) cursor: String,
    /// The newest event was waited for: when it was stamped.
    pub(crate) stamped_ms: Option<u64>,
    /// Others are given exactly this.
    pub(crate) news: Option<Arc<News>>,
}

/// Why there is no answer.
#[derive(Debug)]
pub(crate) enum Failure {
    /// No subscription.
    Refused(SubscribeError),
    /// It ended.
    Ended(EndReason),
    /// The right to read has.
    Over(Ended),
}

/// What reading came to at first.
pub(crate) enum Begun {
    Given(Given),
    /// There is nothing yet, and others wait for the same.
    Waits(Lookout),
}

/// How much is wanted, and in which form.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Wanted {
    /// How long to wait for the first delivery.
    pub(crate) wait: Duration,
    /// At most; its items are events.
    pub(crate) budget: Budget,
    /// Payloads alone.
    pub(crate) data_only: bool,
    /// Whoever does not wait for events still waits, for a moment, until this node knows whether there are any.
    pub(crate) settles: bool,
}

/// Reads what others did not, or learns how far it is.
pub(crate) async fn end(
    front: &Front,
    request: &SubscribeRequest,
    wanted: Wanted,
    ends: Duration,
) -> Result<Given, Failure> {
    let wanted = Wanted {
        wait: ends.saturating_sub(front.env().clock.monotonic()),
        settles: false,
        ..wanted
    };
    match alone(front, request, wanted, false).await? {
        Begun::Given(given) => Ok(given),
        Begun::Waits(_) => Err(Failure::Ended(EndReason::Behind)),
    }
}

/// Gives what there is, or finds others to wait with.
pub(crate) async fn begin(
    front: &Front,
    request: &SubscribeRequest,
    wanted: Wanted,
) -> Result<Begun, Failure> {
    let may_wait = !wanted.wait.is_zero();
    if may_wait {
        let lookout = front.hub().lookout(request, wanted.budget);
        if let Some(lookout) = lookout.map_err(Failure::Refused)? {
            return Ok(Begun::Waits(lookout));
        }
    }
    alone(front, request, wanted, may_wait).await
}

/// What all who waited together are given; nothing where it does not fit into one answer.
pub(crate) fn shared(front: &Front, news: Arc<News>, data_only: bool) -> Option<Given> {
    let cursor = format(news.cursor());
    let form = if data_only { "poll data" } else { "poll" };
    let body = news.form(form, |deliveries| {
        let mut batch = Batch::new(data_only, front.config().limits.answer_bytes);
        match fill(&mut batch, deliveries) {
            Some(_stopped) => Bytes::new(),
            None => batch.finish(&cursor).into(),
        }
    });
    if body.is_empty() {
        return None;
    }
    let deliveries = news.deliveries();
    Some(Given {
        events: deliveries.len(),
        is_empty: false,
        body,
        cursor,
        stamped_ms: deliveries.last().and_then(stamped),
        news: Some(news),
    })
}

/// When an event was stamped.
fn stamped(delivery: &Delivery) -> Option<u64> {
    match delivery {
        Delivery::Event { event, .. } => Some(event.event().time().get()),
        Delivery::Gap { .. } => None,
    }
}

/// Reads by a subscription of its own, which others may wait with where it `shares`.
async fn alone(
    front: &Front,
    request: &SubscribeRequest,
    wanted: Wanted,
    shares: bool,
) -> Result<Begun, Failure> {
    let clock = &front.env().clock;
    let began = clock.monotonic();
    let has_own = matches!(request.since, Since::Cursor(_)) && !request.unreadable;
    let subscribing = front.hub().subscribe(request.clone());
    let mut subscription = subscribing.await.map_err(Failure::Refused)?;
    let left = wanted
        .wait
        .saturating_sub(clock.monotonic().saturating_sub(began));
    let how = How {
        patience: left,
        gather: !has_own || wanted.settles,
        shares: shares && has_own,
    };
    let taken = match wait_for(front, &mut subscription, how, wanted.budget).await {
        Ok(taken) => taken,
        Err(EndReason::Behind) => Taken::default(),
        Err(EndReason::Draining) if has_own => Taken::default(),
        Err(reason) => return Err(Failure::Ended(reason)),
    };
    if taken.shares
        && let Since::Cursor(begin) = &request.since
    {
        let lookout = subscription.into_lookout_since(begin, wanted.budget);
        return Ok(Begun::Waits(lookout));
    }
    let mut batch = Batch::new(wanted.data_only, front.config().limits.answer_bytes);
    let stopped = fill(&mut batch, &taken.deliveries);
    let cursor = format(&stopped.unwrap_or_else(|| subscription.cursor()));
    let newest = taken.deliveries.last().filter(|_| taken.waited);
    Ok(Begun::Given(Given {
        events: batch.events(),
        is_empty: batch.is_empty(),
        body: batch.finish(&cursor).into(),
        cursor,
        stamped_ms: newest.and_then(stamped),
        news: None,
    }))
}

/// How a reader waits by itself.
struct How {
    patience: Duration,
    /// Channels that are not known here yet are waited for as well, for a moment.
    gather: bool,
    /// Not at all where there is nothing yet and others wait for the same.
    shares: bool,
}

#[derive(Debug, Default)]
struct Taken {
    deliveries: Vec<Delivery>,
    /// Nothing was there at first.
    waited: bool,
    /// Nothing is there, and it can wait with others.
    shares: bool,
}

/// Waits for the first delivery. Whoever brought no cursor has no lag of ours to wait for, but the channels
/// themselves may not be known here yet: with `gather`, those are waited for as well, for a moment.
async fn wait_for(
    front: &Front,
    subscription: &mut Subscription,
    How {
        patience,
        mut gather,
        shares,
    }: How,
    budget: Budget,
) -> Result<Taken, EndReason> {
    let clock = &front.env().clock;
    let mut patience = clock.sleep(patience);
    let mut gathering = clock.sleep(HOLDING_TIME);
    let mut drained = front.drain().begins();
    let mut over = false;
    let mut taken = Taken::default();
    loop {
        let more = match subscription.take(rest(budget, &taken.deliveries)) {
            Ok(more) => more,
            // What has been taken lies behind the cursor already: it is given, and the end told next time.
            Err(_) if !taken.deliveries.is_empty() => return Ok(taken),
            Err(reason) => return Err(reason),
        };
        let has_gap = more.iter().any(|one| matches!(one, Delivery::Gap { .. }));
        taken.deliveries.extend(more);
        let left = rest(budget, &taken.deliveries);
        let is_full = left.items == 0
            || left.bytes == 0
            || taken.deliveries.len() >= budget.items + ANSWER_GAPS_MAX;
        if has_gap && !is_full {
            // It took the place of an event that may be there.
            tokio::task::yield_now().await;
            continue;
        }
        let partial = gather && subscription.verdict().await == Some(EndReason::Behind);
        if is_full || !(partial || taken.deliveries.is_empty()) {
            return Ok(taken);
        }
        if shares && taken.deliveries.is_empty() && subscription.is_in_company() {
            taken.shares = true;
            return Ok(taken);
        }
        // Whoever does not want to wait still wants what there is, however far back it lies.
        let rests = subscription.is_idle() || subscription.is_behind();
        if over && !partial && rests {
            return subscription.verdict().await.map_or(Ok(taken), Err);
        }
        tokio::select! {
            biased;
            () = subscription.ready() => taken.waited = true,
            _ = &mut drained => return Ok(taken),
            () = &mut patience, if !over => over = true,
            () = &mut gathering, if gather => gather = false,
        }
        tokio::task::consume_budget().await;
    }
}

/// What `given` leaves of `budget`, whose items are events.
fn rest(budget: Budget, given: &[Delivery]) -> Budget {
    let events = given.iter().filter_map(|delivery| match delivery {
        Delivery::Event { event, .. } => Some(event.event().retained_bytes()),
        Delivery::Gap { .. } => None,
    });
    Budget {
        items: budget.items.saturating_sub(events.clone().count()),
        bytes: budget.bytes.saturating_sub(events.sum()),
        ..budget
    }
}

/// Fills the answer; when not everything fits, gives the cursor behind what did. Gaps that stand at one place are told
/// together or not at all: no cursor lies between them, and those of an answer that ended there would be told again.
fn fill(batch: &mut Batch, deliveries: &[Delivery]) -> Option<Cursor> {
    let mut behind = None;
    let one_place = |one: &Delivery, other: &Delivery| match (one, other) {
        (Delivery::Gap { gap: one, .. }, Delivery::Gap { gap: other, .. }) => {
            one.revision == other.revision
        }
        _ => false,
    };
    for together in deliveries.chunk_by(one_place) {
        let (fits, cursor) = match together {
            [Delivery::Event { event, cursor }] => {
                let envelope = frame(event, &Json, cursor, || format(cursor));
                (batch.event(event.event(), &envelope), Some(cursor))
            }
            gaps => {
                let told = gaps.iter().filter_map(|delivery| match delivery {
                    Delivery::Gap { gap, cursor } => Some((gap, cursor)),
                    Delivery::Event { .. } => None,
                });
                let last = told.clone().next_back().map(|(_, cursor)| cursor);
                let told: Vec<_> = told.map(|(gap, cursor)| (gap, format(cursor))).collect();
                (batch.gaps(&told), last)
            }
        };
        if !fits {
            return behind;
        }
        behind = cursor.cloned();
    }
    None
}
