//! Publishers: through any replica or the edge, with and without keys, patient.
//!
//! Invariant: a publish whose node went before it answered is one of unknown outcome.

use std::{net::IpAddr, rc::Rc, time::Duration};

use bytes::Bytes;
use halley_checker::history::Outcome;
use halley_env::Rng as _;
use halley_log::{LogError, PublishError};
use halley_shard::{ChannelName, Content, IdempotencyKey, Publication, Published, Refusal};

use crate::{broker::Broker, node::Role, seeded::SeededRng};

const DEADLINE: Duration = Duration::from_secs(5);
/// Values of the events that faults publish: those of no publisher.
pub(crate) const FAULT_VALUES_FROM: u64 = 500_000_000;

/// Publishes what the plan says; ends once everything has an outcome.
pub(crate) async fn run(broker: Rc<Broker>, index: u64) -> Result<(), String> {
    let plan = broker.plan.clone();
    let rng = SeededRng::new(plan.seed ^ (0x7075_6200 + index));
    let mut keyed = Vec::new();
    for number in 0..plan.publishes {
        tokio::time::sleep(rng.millis(0, plan.pause_ms)).await;
        let channel = channel(rng.below(plan.channels));
        let value = index * 1_000_000 + number + 1;
        let key = rng.chance(50).then(|| value.to_string());
        if key.is_some() {
            keyed.push((channel.clone(), value));
        }
        publish(&broker, &rng, &channel, value, key).await?;
        if rng.chance(plan.again_percent) {
            again(&broker, &rng, &keyed).await?;
        }
        if plan.delete_one_in > 0 && rng.below(plan.delete_one_in) == 0 {
            broker
                .trace
                .say(format_args!("p{index}"), format_args!("deletes {channel}"));
            if let Some(role) = broker.pick(&rng) {
                broker.recorder.deletes(&channel);
                // Its outcome does not matter: whoever reads is told of a gap or of nothing.
                tokio::select! {
                    biased;
                    () = role.process.gone() => {}
                    _ = role.process.does(role.publisher.delete(channel, DEADLINE)) => {}
                }
            }
        }
    }
    // Once more after all restarts.
    while !broker.over.get() {
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    if plan.again_percent > 0 {
        for _ in 0..3 {
            again(&broker, &rng, &keyed).await?;
        }
    }
    Ok(())
}

/// Sends something once more under its key, acknowledged or not.
async fn again(
    broker: &Broker,
    rng: &SeededRng,
    keyed: &[(ChannelName, u64)],
) -> Result<(), String> {
    let Some((channel, value)) = keyed.get(rng.place(keyed.len().max(1))) else {
        return Ok(());
    };
    let again = publish(broker, rng, channel, *value, Some(value.to_string()));
    again.await.map(drop)
}

/// The channel of a number.
pub(crate) fn channel(index: u64) -> ChannelName {
    ChannelName::parse(&format!("/c{}/{index}", index % 3)).expect("a valid name")
}

/// Publishes one value until it has an outcome; its offset, unless that is unknown: one without a key is not sent
/// again once it may have been stored.
pub(crate) async fn publish(
    broker: &Broker,
    rng: &SeededRng,
    channel: &ChannelName,
    value: u64,
    key: Option<String>,
) -> Result<Option<u64>, String> {
    loop {
        let Some(role) = broker.pick(rng) else {
            tokio::time::sleep(rng.millis(50, 500)).await;
            continue;
        };
        let result = attempt(broker, &role, channel, value, key.clone()).await;
        let who = format_args!("pub");
        match result {
            Some(Ok(published)) => {
                let offset = published.offset.get();
                broker
                    .trace
                    .say(who, format_args!("{channel} {offset} = {value}"));
                return Ok(Some(offset));
            }
            Some(Err(PublishError::Log(LogError::UnknownOutcome))) if key.is_none() => {
                broker.trace.say(who, format_args!("{channel} ? = {value}"));
                return Ok(None);
            }
            Some(Err(error)) => {
                broker
                    .trace
                    .say(who, format_args!("{channel} {value}: {error}"));
                tokio::time::sleep(rng.millis(1, 200)).await;
            }
            None => return Err("a publish without a result".to_owned()),
        }
    }
}

/// Publishes once at a replica, for a fault that needs an entry there; whether that was acknowledged.
pub(crate) async fn for_fault(broker: &Broker, node: usize, channel: &ChannelName) -> bool {
    let Some(role) = broker.nodes[node].role() else {
        return false;
    };
    let value = broker.fault_value.replace(broker.fault_value.get() + 1);
    let result = attempt(broker, &role, channel, value, None).await;
    matches!(result, Some(Ok(_)))
}

/// Publishes one value once, and records that.
async fn attempt(
    broker: &Broker,
    role: &Role,
    channel: &ChannelName,
    value: u64,
    key: Option<String>,
) -> Option<Result<Published, PublishError>> {
    let content = Content {
        content_type: "application/json".to_owned(),
        data: Bytes::from(value.to_string()),
        ..Content::default()
    };
    let key = key.map(|key| IdempotencyKey {
        scope: String::new(),
        key,
    });
    let publication = Publication {
        channel: channel.clone(),
        content,
        key: key.clone(),
    };
    let recorder = &broker.recorder;
    let attempt = recorder.publishes(value, channel, role.node, key.is_some());
    // A few addresses that publish by every node.
    let client = IpAddr::from([203, 0, 113, (value % 5) as u8]).into();
    let publications = vec![publication];
    let publishing = role.publisher.publish_from(client, publications, DEADLINE);
    let publishing = role.process.does(publishing);
    let result = tokio::select! {
        biased;
        () = role.process.gone() => Some(Err(PublishError::Log(LogError::UnknownOutcome))),
        mut results = publishing => results.pop(),
    };
    let result = result.map(|result| {
        result.map(|(published, cursor)| {
            broker.acknowledges(&cursor);
            let event = (channel.clone(), published.offset.get());
            broker.stored.borrow_mut().insert(event, published.revision);
            published
        })
    });
    recorder.published(attempt, outcome(result.as_ref()));
    result
}

/// What the checker is told of a result.
fn outcome(result: Option<&Result<Published, PublishError>>) -> Outcome {
    match result {
        Some(Ok(published)) => Outcome::Ok {
            offset: published.offset.get(),
            duplicate: published.duplicate,
        },
        Some(Err(PublishError::Log(LogError::UnknownOutcome))) | None => Outcome::Unknown,
        Some(Err(PublishError::Refused(Refusal::KeyConflict { .. }))) => Outcome::KeyConflict,
        Some(Err(PublishError::Refused(
            Refusal::StaleKey { .. } | Refusal::OutOfSequence { .. },
        ))) => Outcome::Stale,
        Some(Err(_)) => Outcome::Failed,
    }
}
