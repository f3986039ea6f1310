//! `Publish`, `PublishBatch`, `DeleteChannel`.

use std::time::Duration;

use halley_auth::{Verb, Who};
use halley_log::{BatchError, BatchItem};
use halley_shard::{ChannelName, Interest, Publication};
use halley_wire::{Code, Rejection};
use prost::Message;

use super::{Broker, channel, forms};
use crate::{
    proto::v1::{self, publish_outcome::Outcome},
    status,
};

/// Refuses a request beyond what a publish body may be.
pub(super) fn check_size(broker: &Broker, request: &impl Message) -> Result<(), Rejection> {
    let (bytes, most) = (request.encoded_len(), broker.config.limits.body_bytes);
    if bytes > most {
        let detail = format!("the request has {bytes} bytes, at most {most} are allowed");
        return Err(Rejection::beyond("body", Code::PayloadTooLarge, detail));
    }
    Ok(())
}

/// As [`forms::publication`], of a publish outside of a stream.
fn check(
    broker: &Broker,
    who: &Who,
    request: v1::PublishRequest,
) -> (String, Result<Publication, Rejection>) {
    if request.sequence != 0 {
        let detail = "sequence is given outside of PublishStream";
        let rejection = Rejection::new(Code::ParameterInvalid, detail);
        return (request.channel, Err(rejection));
    }
    forms::publication(request, who, &broker.config.limits)
}

pub(super) async fn one(
    broker: &Broker,
    who: &Who,
    request: v1::PublishRequest,
    deadline: Duration,
) -> Result<v1::PublishResult, Rejection> {
    check_size(broker, &request)?;
    let (channel, checked) = check(broker, who, request);
    let publication = checked?;
    let wanted = Interest::Channel(publication.channel.clone());
    let access = &broker.config.access;
    let allowed = access.allow(&who.caller, Verb::Publish, &wanted);
    let ((), deadline) = access.within(deadline, allowed).await?;
    let mut results = broker
        .publisher
        .publish_from(who.address, vec![publication], deadline)
        .await;
    let result = results.pop().expect("a result for each publication");
    let (published, place) = result.map_err(|error| status::of_publish(&error))?;
    Ok(forms::result(channel, published, &place))
}

pub(super) async fn batch(
    broker: &Broker,
    who: &Who,
    request: v1::PublishBatchRequest,
    deadline: Duration,
) -> Result<v1::PublishBatchResponse, Rejection> {
    check_size(broker, &request)?;
    let count = request.events.len();
    if count == 0 {
        return Err(Rejection::new(Code::BodyInvalid, "the batch is empty"));
    }
    let most = broker.config.limits.batch_events;
    if count > most {
        let detail = format!("{count} events in one batch, at most {most} are allowed");
        return Err(Rejection::beyond("batch", Code::PayloadTooLarge, detail));
    }
    let names: Vec<_> = request.events.iter().map(|it| it.channel.clone()).collect();
    let item = |event: v1::PublishRequest| {
        let (mut channel, publication) = check(broker, who, event);
        // A name that is none has no order to keep.
        if publication.is_err() && ChannelName::parse(&channel).is_err() {
            channel.clear();
        }
        BatchItem {
            channel,
            publication,
        }
    };
    let mut batch: Vec<_> = request.events.into_iter().map(item).collect();
    let access = &broker.config.access;
    let allowing = access.allow_batch_within(deadline, &who.caller, &mut batch);
    let deadline = allowing.await;
    let published = broker.publisher.publish_batch(who.address, batch, deadline);
    let results = names.into_iter().zip(published.await);
    let in_answer = broker.refuser.in_answer();
    let results = results.map(|(channel, published)| {
        let outcome = match published {
            Ok((published, place)) => {
                Outcome::Result(forms::result(channel.clone(), published, &place))
            }
            Err(BatchError::Asked(rejection)) => Outcome::Error(in_answer(rejection)),
            Err(BatchError::Publish(error)) => {
                Outcome::Error(in_answer(status::of_publish(&error)))
            }
        };
        v1::PublishOutcome {
            outcome: Some(outcome),
            channel,
        }
    });
    Ok(v1::PublishBatchResponse {
        results: results.collect(),
    })
}

pub(super) async fn delete(
    broker: &Broker,
    who: &Who,
    request: &v1::DeleteChannelRequest,
    deadline: Duration,
) -> Result<v1::DeleteChannelResponse, Rejection> {
    let channel = channel(&request.channel)?;
    let wanted = Interest::Channel(channel.clone());
    let access = &broker.config.access;
    let allowed = access.allow(&who.caller, Verb::Manage, &wanted);
    let ((), deadline) = access.within(deadline, allowed).await?;
    let deleted = broker.publisher.delete(channel, deadline).await;
    let deleted = deleted.map_err(|error| status::of_publish(&error))?;
    Ok(v1::DeleteChannelResponse {
        existed: deleted.existed,
        cursor: halley_wire::cursor::format(&deleted.cursor),
    })
}
