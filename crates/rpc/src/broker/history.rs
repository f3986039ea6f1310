//! `History`: what is retained of one channel, never behind what this node has delivered.

use std::time::Duration;

use bytes::Bytes;
use halley_auth::{REVOCATIONS_OUTDATED, Verb, Who};
use halley_hub::{History, HistoryRequest};
use halley_shard::{Budget, Cursor, Interest, Item, Since};
use halley_wire::{Code, Rejection, cursor, request};

use super::{Broker, channel, forms, page};
use crate::{limits, proto::v1, status};

pub(super) async fn history(
    broker: &Broker,
    who: &Who,
    asked: &v1::HistoryRequest,
    deadline: Duration,
) -> Result<v1::HistoryResponse, Rejection> {
    let channel = channel(&asked.channel)?;
    let wanted = Interest::Channel(channel.clone());
    let access = &broker.config.access;
    let allowed = access.allow(&who.caller, Verb::Subscribe, &wanted);
    let ((), deadline) = access.within(deadline, allowed).await?;
    let limit = page("limit", asked.limit, broker.config.limits.answer_events)?;
    let since = match asked.since.as_str() {
        "" => Since::Earliest,
        text => request::since(text, &broker.config.limits)?,
    };
    let asked = HistoryRequest {
        channel,
        since,
        linearizable: asked.consistency() == v1::Consistency::Linearizable,
        budget: Budget {
            items: limit as usize,
            bytes: broker.config.limits.answer_bytes,
            scanned: limits::HISTORY_SCANNED,
        },
        patience: deadline.min(broker.config.patience),
    };
    let refused = |error| status::of_history(&error);
    let history = broker.hub.history(asked).await.map_err(refused)?;
    if access.is_revocable(&who.caller, &wanted) {
        let learnt = broker.hub.await_decisions(&history).await;
        learnt.map_err(|_behind| Rejection::new(Code::NoLeader, REVOCATIONS_OUTDATED))?;
        access.is_good(&who.caller)?;
    }
    Ok(response(history))
}

/// An answer has its gaps before its events; a gap that belongs behind one of them begins the next answer.
fn response(mut history: History) -> v1::HistoryResponse {
    let text = |place: &Cursor| cursor::format(place);
    let mut reached = None;
    let (mut events, mut gaps): (Vec<v1::Event>, Vec<v1::Gap>) = (Vec::new(), Vec::new());
    for item in std::mem::take(&mut history.items) {
        match item {
            Item::Gap(_) if !events.is_empty() => {
                let cursor = reached.expect("an event came before");
                return v1::HistoryResponse {
                    cursor,
                    events,
                    gaps,
                };
            }
            Item::Gap(gap) => {
                let cursor = text(&history.cursor_at(gap.revision));
                gaps.push(forms::gap(&gap, cursor));
            }
            Item::Event(event) => {
                let cursor = text(&history.cursor_at(event.revision()));
                let data = Bytes::copy_from_slice(event.data());
                events.push(forms::event(&event, data, cursor.clone()));
                reached = Some(cursor);
            }
        }
    }
    v1::HistoryResponse {
        cursor: text(&history.cursor),
        events,
        gaps,
    }
}
