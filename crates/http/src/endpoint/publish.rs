//! `/v1/publish`: one event as the body, or one or many as JSON.
//!
//! Invariant: every item has its own result, in order. A node that goes down refuses requests, whose clients find another node,
//! but nothing that comes by a socket or from Bayeux's clients: who has left, and who says a thing once, cannot repeat it.

use std::time::Duration;

use bytes::Bytes;
use halley_auth::{Verb, Who};
use halley_log::{BatchError, BatchItem};
use halley_shard::{ChannelName, Cursor, Interest, Publication, Published};
use halley_wire::{
    Rejection,
    answer::{ResultForm, result, results},
    cursor::format,
    publish::{PublishForm, channels_named, check, check_for, parse_json},
    request::channel_in_path,
};
use hyper::{HeaderMap, StatusCode, header::CONTENT_TYPE};

use crate::{
    answer::{Answer, JSON, whole},
    front::{Front, NOTICE},
    meters,
    reject::{Reject, advise_retry, rejection_of_publish},
};

mod fields;

use fields::Fields;

/// `POST /v1/publish/<channel>`: the body is the data.
pub(crate) async fn single(
    front: &Front,
    who: &Who,
    headers: &HeaderMap,
    path: &str,
    data: Bytes,
) -> Result<Answer, Reject> {
    let channel = channel_in_path(path)?;
    let fields = Fields::read(headers)?;
    let form = PublishForm {
        // `check_for` is given the parsed name instead.
        channel: String::new(),
        data,
        content_type: fields::text(headers, &CONTENT_TYPE)?,
        event_type: fields.event_type,
        id: fields.id,
        headers: fields.headers,
        key: fields.key,
        producer: fields.producer,
        subject: who.caller.subject().map(str::to_owned),
    };
    let notice = fields::notice(&form);
    front.admit_publish()?;
    let publication = check_for(channel, form, &front.config().limits)?;
    let mut answer = answer_one(store_checked(front, who, publication).await?)?;
    if let Some(notice) = notice {
        answer.headers_mut().insert(NOTICE, notice);
    }
    Ok(answer)
}

/// `POST /v1/publish`: the body is a JSON object, or an array of them.
pub(crate) async fn json(
    front: &Front,
    who: &Who,
    headers: &HeaderMap,
    body: Bytes,
) -> Result<Answer, Reject> {
    fields::check_json(headers)?;
    let fields = Fields::read(headers)?;
    let (mut items, is_array) = parse_json(&body, &front.config().limits)?;
    fields.merge(&mut items, is_array)?;
    if is_array {
        return many(front, who, &body, items).await;
    }
    let form = items.pop().expect("what is no array is one object")?;
    front.admit_publish()?;
    answer_one(stored(front, who, form).await?)
}

/// Publishes one event; a refused one is in the result, unless nothing was tried.
pub(crate) async fn stored(
    front: &Front,
    who: &Who,
    form: PublishForm,
) -> Result<ResultForm, Reject> {
    store_checked(front, who, checked(front, who, form)?).await
}

/// As [`stored`], for an event that is checked.
async fn store_checked(
    front: &Front,
    who: &Who,
    publication: Publication,
) -> Result<ResultForm, Reject> {
    let allowed = Allowed::to(front, who, &publication.channel).await?;
    let stored = allowed.store(vec![publication]).await.next();
    Ok(stored.expect("one publication has one result"))
}

/// Somebody who was allowed to publish to a channel.
pub(crate) struct Allowed<'a> {
    front: &'a Front,
    who: &'a Who,
    channel: Interest,
    /// What was left then of the time until an answer.
    time: Duration,
}

impl<'a> Allowed<'a> {
    /// Asks whether `who` may publish to `channel`.
    pub(crate) async fn to(
        front: &'a Front,
        who: &'a Who,
        channel: &ChannelName,
    ) -> Result<Self, Reject> {
        let channel = Interest::Channel(channel.clone());
        let allowed = front.access().allow(&who.caller, Verb::Publish, &channel);
        let time = front.config().publish_time;
        let ((), time) = front.access().within(time, allowed).await?;
        Ok(Self {
            front,
            who,
            channel,
            time,
        })
    }

    /// Publishes one or more checked events of that channel. Those behind a refused one may be `aborted`.
    pub(crate) async fn store(
        &self,
        publications: Vec<Publication>,
    ) -> impl Iterator<Item = ResultForm> {
        let publisher = self.front.publisher();
        let published = publisher.publish_from(self.who.address, publications, self.time);
        published.await.into_iter().map(|published| ResultForm {
            channel: self.channel.as_str().to_owned(),
            outcome: published
                .map(placed)
                .map_err(|error| rejection_of_publish(&error)),
        })
    }
}

/// A publish within all limits, in the name of whoever asks.
pub(crate) fn checked(
    front: &Front,
    who: &Who,
    form: PublishForm,
) -> Result<Publication, Rejection> {
    let subject = who.caller.subject().map(str::to_owned);
    check(PublishForm { subject, ..form }, &front.config().limits)
}

fn answer_one(form: ResultForm) -> Result<Answer, Reject> {
    match form.outcome {
        Ok(_) => Ok(whole(StatusCode::OK, JSON, result(&form))),
        Err(rejection) => Err(rejection.into()),
    }
}

async fn many(
    front: &Front,
    who: &Who,
    body: &Bytes,
    items: Vec<Result<PublishForm, Rejection>>,
) -> Result<Answer, Reject> {
    front.admit_publish()?;
    let items = names(body, &items).into_iter().zip(items).collect();
    let mut forms = stored_all(front, who, items).await?;
    let refusals = forms.iter_mut().filter_map(|it| it.outcome.as_mut().err());
    advise_retry(refusals, front.env().rng.as_ref());
    Ok(whole(StatusCode::OK, JSON, results(&forms)))
}

/// Publishes events at once, each with its channel as it was written and a result of its own, in order.
pub(crate) async fn stored_all(
    front: &Front,
    who: &Who,
    items: Vec<(String, Result<PublishForm, Rejection>)>,
) -> Result<Vec<ResultForm>, Reject> {
    let names: Vec<_> = items.iter().map(|(name, _)| name.clone()).collect();
    let batch = items.into_iter().map(|(channel, item)| BatchItem {
        channel,
        publication: item.and_then(|form| checked(front, who, form)),
    });
    let mut batch: Vec<_> = batch.collect();
    let (access, time) = (front.access(), front.config().publish_time);
    let time = access
        .allow_batch_within(time, &who.caller, &mut batch)
        .await;
    let published = front
        .publisher()
        .publish_batch(who.address, batch, time)
        .await;
    let forms = names
        .into_iter()
        .zip(published)
        .map(|(channel, published)| {
            let published = published.map_err(|error| match error {
                BatchError::Asked(rejection) => rejection,
                BatchError::Publish(error) => rejection_of_publish(&error),
            });
            let outcome = published.map(placed).inspect_err(meters::note_limit);
            ResultForm { channel, outcome }
        });
    Ok(forms.collect())
}

/// What is told of a place.
fn placed((place, cursor): (Published, Cursor)) -> (u64, String, bool) {
    (place.offset.get(), format(&cursor), place.duplicate)
}

/// The channel of each item as it was written, for the results; empty where an item names none.
fn names(body: &Bytes, items: &[Result<PublishForm, Rejection>]) -> Vec<String> {
    // Only a refused item hides its channel.
    let mut written = if items.iter().all(Result::is_ok) {
        Vec::new()
    } else {
        channels_named(body)
    };
    let name = |(index, item): (usize, &Result<PublishForm, Rejection>)| match item {
        Ok(form) => form.channel.clone(),
        Err(_) => written
            .get_mut(index)
            .map(std::mem::take)
            .unwrap_or_default(),
    };
    items.iter().enumerate().map(name).collect()
}
