//! `/v1/history/{channel}`: what is retained of a channel, without a subscription.

use halley_auth::{REVOCATIONS_OUTDATED, Verb, Who};
use halley_hub::{History, HistoryRequest};
use halley_shard::{Cursor, Interest, Item};
use halley_wire::{
    Code,
    cursor::format,
    framing::{Framing, Json},
    request::{RequestParts, cursor_in_tags, parse_history},
};
use hyper::{StatusCode, header::IF_NONE_MATCH, http::request::Parts};

use super::poll::tagged;
use crate::{
    answer::{Answer, JSON, empty, whole},
    batch::Batch,
    front::Front,
    limits::answer_budget,
    plain::joined,
    reject::Reject,
};

/// Answers like a poll that does not wait for anything to happen.
pub(crate) async fn history(
    front: &Front,
    who: &Who,
    parts: &Parts,
    path: &str,
) -> Result<Answer, Reject> {
    let query = parts.uri.query().unwrap_or_default();
    let form = parse_history(RequestParts {
        path,
        query,
        limits: Some(&front.config().limits),
        ..RequestParts::default()
    })?;
    let wanted = Interest::Channel(form.channel.clone());
    let allowed = front.access().allow(&who.caller, Verb::Subscribe, &wanted);
    allowed.await?;
    front.admit()?;
    let asked = HistoryRequest {
        channel: form.channel,
        since: form.since,
        linearizable: form.linearizable,
        budget: answer_budget(&front.config().limits, form.limit),
        patience: front.config().history_time,
    };
    let history = front.hub().history(asked).await?;
    if front.access().is_revocable(&who.caller, &wanted) {
        let learnt = front.hub().await_decisions(&history).await;
        learnt.map_err(|_behind| Reject::new(Code::NoLeader, REVOCATIONS_OUTDATED))?;
        front.access().is_good(&who.caller)?;
    }
    let known = joined(&parts.headers, &IF_NONE_MATCH);
    Ok(answer(
        front,
        &history,
        known.and_then(|tags| cursor_in_tags(&tags)),
    ))
}

/// As much as fits, unless it says no more than the answer whose cursor is `known`.
fn answer(front: &Front, history: &History, known: Option<Cursor>) -> Answer {
    let mut batch = Batch::new(false, front.config().limits.answer_bytes);
    let (mut reached, mut is_whole) = (None, true);
    for item in &history.items {
        let (fits, cursor) = match item {
            Item::Event(event) => {
                let cursor = history.cursor_at(event.revision());
                let envelope = Json.event(event).fill(&format(&cursor));
                (batch.event(event, &envelope), cursor)
            }
            Item::Gap(gap) => {
                let cursor = history.cursor_at(gap.revision);
                (batch.gaps(&[(gap, format(&cursor))]), cursor)
            }
        };
        if !fits {
            is_whole = false;
            break;
        }
        reached = Some(cursor);
    }
    let end = reached.filter(|_| !is_whole);
    let end = end.as_ref().unwrap_or(&history.cursor);
    if let Some(known) = known.filter(|known| history.is_known(known, end)) {
        return tagged(empty(StatusCode::NOT_MODIFIED), &format(&known));
    }
    let cursor = format(end);
    tagged(whole(StatusCode::OK, JSON, batch.finish(&cursor)), &cursor)
}
