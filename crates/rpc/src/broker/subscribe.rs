//! `Subscribe`: a subscription of the hub as a stream of messages. A reader that does not read is not asked.

use std::{collections::VecDeque, sync::Arc, time::Duration};

use bytes::Bytes;
use futures_util::stream::{self, BoxStream, StreamExt};
use halley_auth::{Access, Caller, Ended, Who};
use halley_env::{BoxFuture, Env};
use halley_hub::{Delivery, EndReason, SharedEvent, SubscribeRequest, Subscription};
use halley_shard::{Budget, Retained, Since};
use halley_wire::{Code, Rejection, cursor, request};
use tonic::Status;

use super::{
    Broker, forms,
    waves::{Readership, Waves},
};
use crate::{
    limits,
    proto::v1::{self, subscribe_response::Delivery as Message},
    status::{self, Refuser},
};

/// What an event remembers its payload as.
const PAYLOAD: &str = "payload";

const BUDGET: Budget = Budget {
    items: limits::TAKE_ITEMS,
    bytes: limits::TAKE_BYTES,
    scanned: limits::TAKE_SCANNED,
};

/// What a subscriber is told, the opening cursor first.
pub(super) async fn deliveries(
    broker: &Broker,
    who: &Who,
    asked: &v1::SubscribeRequest,
) -> Result<BoxStream<'static, Result<v1::SubscribeResponse, Status>>, Rejection> {
    let interests = request::interests(
        asked.channels.iter().map(String::as_str),
        &broker.config.limits,
    )?;
    let since = match asked.since.as_str() {
        "" => Since::Latest,
        text => request::since(text, &broker.config.limits)?,
    };
    let access = &broker.config.access;
    let lease = access.subscribe(&who.caller, &interests).await?;
    let readership = Readership::of(&asked.channels);
    let asked = SubscribeRequest {
        interests,
        since,
        tell_foreign: false,
        client: who.address,
        unreadable: false,
    };
    let subscribed = broker.hub.subscribe(asked).await;
    let mut subscription = subscribed.map_err(|error| status::of_subscribe(&error))?;
    let opening = progress(&mut subscription);
    let env = &broker.env;
    let old_from = broker.config.connection_age_max.map(|most| {
        let tenth = u64::try_from(most.as_millis() / 10).unwrap_or(u64::MAX);
        env.clock.monotonic() + most + Duration::from_millis(env.rng.below(tenth.max(1)))
    });
    let reading = Reading {
        subscription: Some(subscription),
        waiting: VecDeque::from([Ok(opening)]),
        every: broker.config.progress_every,
        env: broker.env.clone(),
        refuser: broker.refuser.clone(),
        waves: Arc::clone(&broker.waves),
        readership,
        old_from,
        over: lease.map(|lease| Box::pin(lease.over()) as _),
        access: access.clone(),
        caller: who.caller.clone(),
    };
    let messages = stream::unfold(reading, |mut reading| async move {
        let message = reading.next().await?;
        Some((
            message.map(|delivery| v1::SubscribeResponse {
                delivery: Some(delivery),
            }),
            reading,
        ))
    });
    Ok(messages.boxed())
}

struct Reading {
    /// `None` once the subscription has ended.
    subscription: Option<Subscription>,
    /// Taken, not sent yet: at most what one taking gives.
    waiting: VecDeque<Result<Message, Status>>,
    every: Duration,
    env: Env,
    refuser: Refuser,
    waves: Arc<Waves>,
    readership: Readership,
    /// When it should end because of its age, on the monotonic clock.
    old_from: Option<Duration>,
    /// Completes when it is not allowed any more.
    over: Option<BoxFuture<'static, Ended>>,
    access: Access,
    caller: Caller,
}

impl Reading {
    async fn next(&mut self) -> Option<Result<Message, Status>> {
        while self.waiting.is_empty() {
            let subscription = self.subscription.as_mut()?;
            // Asked at each sign of life at least.
            let now = self.env.clock.monotonic();
            if self.old_from.is_some_and(|from| from <= now) {
                let last = ended_by("recycle", subscription);
                self.subscription = None;
                return Some(Ok(last));
            }
            let over = async {
                match &mut self.over {
                    Some(over) => over.await,
                    None => std::future::pending().await,
                }
            };
            let taken = tokio::select! {
                biased;
                ended = over => Err(Stop::Right(ended)),
                taken = self.waves.in_turn(self.readership, take(subscription, &self.access, &self.caller)) => taken,
                () = self.env.clock.sleep(self.every) => {
                    return Some(Ok(progress(subscription)));
                }
            };
            match taken {
                Ok(deliveries) => {
                    count(&deliveries);
                    self.waiting
                        .extend(deliveries.iter().map(|delivery| Ok(message(delivery))));
                }
                Err(stop) => {
                    let last = match stop {
                        Stop::Right(ended) => Ok(ended_by(ended.as_str(), subscription)),
                        Stop::Hub(reason) => end(reason, subscription, &self.refuser),
                    };
                    self.subscription = None;
                    return Some(last);
                }
            }
        }
        self.waiting.pop_front()
    }
}

/// What ends a subscription.
enum Stop {
    Right(Ended),
    Hub(EndReason),
}

/// The next deliveries, if the token of `caller` still counts once they are there. Cancel-safe.
async fn take(
    subscription: &mut Subscription,
    access: &Access,
    caller: &Caller,
) -> Result<Vec<Delivery>, Stop> {
    loop {
        let mut ended = None;
        let taken = subscription.take_if(BUDGET, &mut || {
            ended = access.ended(caller);
            ended.is_none()
        });
        match (taken.map_err(Stop::Hub)?, ended) {
            (deliveries, _) if !deliveries.is_empty() => return Ok(deliveries),
            (_, Some(ended)) => return Err(Stop::Right(ended)),
            (_, None) => subscription.ready().await,
        }
    }
}

fn progress(subscription: &mut Subscription) -> Message {
    Message::Progress(v1::Progress {
        cursor: cursor::format(&subscription.cursor()),
    })
}

fn message(delivery: &Delivery) -> Message {
    match delivery {
        Delivery::Event { event, cursor } => Message::Event(forms::event(
            event.event(),
            payload(event),
            cursor::format(cursor),
        )),
        Delivery::Gap { gap, cursor } => Message::Gap(forms::gap(gap, cursor::format(cursor))),
    }
}

fn payload(event: &SharedEvent) -> Bytes {
    event
        .memo(PAYLOAD, |event| Bytes::copy_from_slice(event.data()))
        .clone()
}

fn count(deliveries: &[Delivery]) {
    let (mut events, mut bytes) = (0_u64, 0_u64);
    for delivery in deliveries {
        if let Delivery::Event { event, .. } = delivery {
            events += 1;
            bytes += event.event().data().len() as u64;
        }
    }
    metrics::counter!("halley_deliveries_total", "transport" => "grpc").increment(events);
    metrics::counter!("halley_delivered_bytes_total", "transport" => "grpc").increment(bytes);
}

/// The last message of a subscription that is as old as may be, or not allowed any more: its reader may come back at once,
/// maybe to another node.
fn ended_by(reason: &str, subscription: &mut Subscription) -> Message {
    Message::End(v1::End {
        reason: reason.to_owned(),
        retry_ms: 0,
        cursor: cursor::format(&subscription.cursor()),
    })
}

/// The last message: what will pass is an `end`, what will not is an error.
fn end(
    reason: EndReason,
    subscription: &mut Subscription,
    refuser: &Refuser,
) -> Result<Message, Status> {
    let (reason, code) = match reason {
        EndReason::Draining => ("draining", Code::Draining),
        EndReason::Behind => ("behind", Code::Draining),
        EndReason::NoLeader => ("no_leader", Code::NoLeader),
        EndReason::CursorAhead => {
            let detail = "the cursor is beyond the newest event of its shard's leader";
            return Err(refuser.status(&Rejection::new(Code::CursorAhead, detail)));
        }
    };
    let retry = refuser.retry(code).unwrap_or_default();
    Ok(Message::End(v1::End {
        reason: reason.to_owned(),
        retry_ms: u64::try_from(retry.as_millis()).unwrap_or(u64::MAX),
        cursor: cursor::format(&subscription.cursor()),
    }))
}
