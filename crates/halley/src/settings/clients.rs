//! What clients may send, ask for and use.

use std::time::Duration;

use halley_http::{BayeuxConfig, HeadLimits};
use halley_log::quotas::QuotaConfig;
use halley_shard::limits as shard;
use halley_wire::limits::{CALLBACK_BYTES_MAX, CURSOR_BYTES_LEAST, CURSOR_BYTES_MAX, Limits};

use super::{
    SettingsError,
    layer::Layer,
    typed::{bounded, invalid, list},
};

const MEBIBYTE: usize = 1024 * 1024;
/// Most bytes of a request's head.
const HEAD_BYTES_MAX: usize = 64 * 1024;
/// Largest quota.
const QUOTA_MAX: u64 = 1_000_000_000;

/// One of the limits.
fn limit(layer: &Layer, key: &str, least: usize, most: usize) -> Result<usize, SettingsError> {
    let given = bounded(layer, key, least as u64, most as u64)?;
    Ok(usize::try_from(given).expect("at most a usize"))
}

/// What clients may send and ask for. Nodes of one cluster read what others let in, so events have the ceilings of their codec.
pub(super) fn limits(layer: &Layer) -> Result<Limits, SettingsError> {
    let limit = |key, least, most| limit(layer, key, least, most);
    let payload = shard::PAYLOAD_BYTES_CEILING;
    Ok(Limits {
        payload_bytes: limit("limits.payload_bytes_max", 1, payload)?,
        body_bytes: limit("limits.body_bytes_max", 1_024, MEBIBYTE)?,
        batch_events: limit("limits.batch_events_max", 1, shard::BATCH_EVENTS_MAX)?,
        answer_events: limit("limits.answer_events_max", 100, shard::ANSWER_EVENTS_MAX)?,
        answer_bytes: limit("limits.answer_bytes_max", 1_024, shard::ANSWER_BYTES_MAX)?,
        channels: limit("limits.channels_max", 1, 1_024)?,
        patterns: limit("limits.patterns_max", 0, 256)?,
        socket_subscriptions: limit("limits.socket_subscriptions_max", 1, 1_024)?,
        message_bytes: limit("limits.message_bytes_max", 1_024, MEBIBYTE)?,
        type_bytes: limit("limits.type_bytes_max", 1, shard::TYPE_BYTES_MAX)?,
        id_bytes: limit("limits.id_bytes_max", 1, shard::ID_BYTES_MAX)?,
        headers: limit("limits.event_headers_max", 0, shard::HEADERS_MAX)?,
        header_bytes: limit("limits.event_header_bytes_max", 0, shard::HEADER_BYTES_MAX)?,
        key_bytes: limit("limits.key_bytes_max", 64, shard::KEY_BYTES_MAX)?,
        callback_bytes: limit("limits.callback_bytes_max", CALLBACK_BYTES_MAX, 256)?,
        cursor_bytes: limit(
            "limits.cursor_bytes_max",
            CURSOR_BYTES_LEAST,
            CURSOR_BYTES_MAX,
        )?,
    })
}

pub(super) fn head(layer: &Layer) -> Result<HeadLimits, SettingsError> {
    let limit = |key, least, most| limit(layer, key, least, most);
    Ok(HeadLimits {
        line_bytes: limit("limits.request_line_bytes_max", 1_024, HEAD_BYTES_MAX)?,
        bytes: limit("limits.head_bytes_max", 1_024, HEAD_BYTES_MAX)?,
        fields: limit("limits.head_fields_max", 16, 96)?,
    })
}

/// How CometD's and Faye's clients are served.
pub(super) fn bayeux(layer: &Layer) -> Result<BayeuxConfig, SettingsError> {
    let key = "bayeux.paths";
    let path = |given: &String| {
        let path = given.trim().trim_end_matches('/');
        let taken = ["/v1", "/halley", "/demo"];
        let taken = taken
            .into_iter()
            .find(|own| path == *own || path.starts_with(&format!("{own}/")));
        let reason = match taken {
            Some(own) => format!("`{own}` has another use"),
            None if !path.starts_with('/') || path.contains(['?', '#', '%', ' ', '*']) => {
                "a path such as `/cometd` is needed".to_owned()
            }
            None => return Ok(path.to_owned()),
        };
        Err(invalid(layer, key, given, reason))
    };
    let seconds = bounded(layer, "bayeux.timeout_seconds", 1, 300)?;
    let polls = bounded(layer, "bayeux.polls_per_browser", 0, 1_000)?;
    Ok(BayeuxConfig {
        paths: list(layer, key)
            .iter()
            .map(path)
            .collect::<Result<_, _>>()?,
        timeout: Duration::from_secs(seconds),
        polls_per_browser: polls as usize,
    })
}

/// How much one client may use of what `key` names.
pub(super) fn quota(layer: &Layer, key: &'static str) -> Result<u32, SettingsError> {
    let given = bounded(layer, key, 0, QUOTA_MAX)?;
    Ok(u32::try_from(given).expect("at most QUOTA_MAX"))
}

/// How much one client may use of a node.
pub(super) fn quotas(layer: &Layer) -> Result<QuotaConfig, SettingsError> {
    let quota = |key| quota(layer, key);
    Ok(QuotaConfig {
        connections: quota("quota.connections")?,
        subscriptions: quota("quota.subscriptions")?,
        publishes_per_second: quota("quota.publishes_per_second")?,
        bytes_per_second: quota("quota.bytes_per_second")?,
        channels_per_minute: quota("quota.channels_per_minute")?,
    })
}
