//! `/v1/channels/…`: deleting a channel. Its offsets never restart.

use halley_auth::{Verb, Who};
use halley_shard::Interest;
use halley_wire::request::channel_in_path;
use hyper::StatusCode;

use crate::{
    answer::{Answer, empty},
    front::Front,
    reject::{Reject, rejection_of_publish},
};

/// Deletes the channel; one that does not exist is as good as deleted.
pub(crate) async fn delete(front: &Front, who: &Who, path: &str) -> Result<Answer, Reject> {
    let channel = channel_in_path(path)?;
    let wanted = Interest::Channel(channel.clone());
    let allowed = front.access().allow(&who.caller, Verb::Manage, &wanted);
    let time = front.config().publish_time;
    let ((), time) = front.access().within(time, allowed).await?;
    front.admit()?;
    let deleted = front.publisher().delete(channel, time).await;
    deleted.map_err(|error| rejection_of_publish(&error))?;
    Ok(empty(StatusCode::NO_CONTENT))
}
