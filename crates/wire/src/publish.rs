//! Publishes as clients write them, turned into [`Publication`]s and checked against every limit.
//!
//! Invariant: what [`check`] lets through can be framed by every framing without another check: JSON is one
//! compact value, text is UTF-8, and nothing that becomes a line of its own has a control character.

mod body;
mod scope;

use bytes::Bytes;
use halley_shard::{ChannelName, Content, IdempotencyKey, Publication, limits as shard_limits};

use crate::{
    Code, Rejection, json,
    limits::{BODY_BYTES_MAX, Limits},
    media::{self, Kind},
    request::{self, shorten},
};

pub use body::{channels_named, parse_json, parse_one};

/// Types that mean something of ours on one transport or another.
const TYPES_RESERVED: [&str; 7] = [
    "cursor",
    "gap",
    "error",
    "open",
    "message",
    "keepalive",
    "end",
];

/// One publish as it came, from whatever surface; absent members are `None` or empty.
#[derive(Clone, Debug, Default)]
pub struct PublishForm {
    /// Channel name, percent-decoded.
    pub channel: String,
    /// Payload.
    pub data: Bytes,
    /// Media type; decides how `data` is checked and shown. `None`: JSON.
    pub content_type: Option<String>,
    /// Type.
    pub event_type: Option<String>,
    /// Event id.
    pub id: Option<String>,
    /// Headers, in order.
    pub headers: Vec<(String, String)>,
    /// Idempotency key (quotes around it are not part of it).
    pub key: Option<String>,
    /// Scope of the key (`Halley-Producer`).
    pub producer: Option<String>,
    /// Who publishes it, as a token proves; never what a body says.
    pub subject: Option<String>,
}

/// Checks one publish. JSON comes out compact, header names in lower
/// case, a payload without a type of its own as `application/json`.
///
/// # Errors
/// `channel_invalid`; `body_invalid` for JSON or text that is none; `payload_too_large` (of JSON, once compact);
/// `unsupported` for a charset other than UTF-8 or ASCII; `parameter_invalid` for everything beside the payload.
pub fn check(form: PublishForm, limits: &Limits) -> Result<Publication, Rejection> {
    check_for(request::channel(&form.channel)?, form, limits)
}

/// As [`check`], for a `channel` that is parsed already; `form.channel` is not read.
///
/// # Errors
/// Those of [`check`] other than `channel_invalid`.
pub fn check_for(
    channel: ChannelName,
    form: PublishForm,
    limits: &Limits,
) -> Result<Publication, Rejection> {
    let event_type = form
        .event_type
        .map(|text| event_type(text, limits.type_bytes));
    let event_type = event_type.transpose()?;
    let id = form
        .id
        .map(|id| text("id", id, limits.id_bytes))
        .transpose()?;
    let headers = headers(form.headers, limits)?;
    let scope = (form.subject, form.producer);
    let key = key(form.key, scope, limits.key_bytes)?;
    let content_type = content_type(form.content_type)?;
    let data = data(&form.data, &content_type, limits.payload_bytes)?;
    let content = Content {
        event_type,
        content_type,
        id,
        headers,
        data,
    };
    Ok(Publication {
        channel,
        content,
        key,
    })
}

fn invalid(detail: impl Into<String>) -> Rejection {
    Rejection::new(Code::ParameterInvalid, detail)
}

/// `text` if it has 1 to `bytes_max` bytes and no control characters.
fn text(what: &'static str, text: String, bytes_max: usize) -> Result<String, Rejection> {
    let bytes = text.len();
    if bytes == 0 || bytes > bytes_max {
        let detail = format!("{what} has {bytes} bytes, 1 to {bytes_max} are allowed");
        return Err(Rejection::beyond(what, Code::ParameterInvalid, detail));
    }
    if text.contains(char::is_control) {
        return Err(invalid(format!("{what} has a control character")));
    }
    Ok(text)
}

fn event_type(event_type: String, bytes_max: usize) -> Result<String, Rejection> {
    let event_type = text("type", event_type, bytes_max)?;
    if TYPES_RESERVED.contains(&event_type.as_str()) {
        return Err(invalid(format!("type {event_type:?} is reserved")));
    }
    Ok(event_type)
}

/// Names in lower case, each once.
fn headers(
    mut headers: Vec<(String, String)>,
    limits: &Limits,
) -> Result<Vec<(String, String)>, Rejection> {
    let beyond = |detail| Rejection::beyond("headers", Code::ParameterInvalid, detail);
    let (count, count_max) = (headers.len(), limits.headers);
    if count > count_max {
        return Err(beyond(format!(
            "{count} headers, at most {count_max} are allowed"
        )));
    }
    let bytes: usize = headers
        .iter()
        .map(|(name, value)| name.len() + value.len())
        .sum();
    let bytes_max = limits.header_bytes;
    if bytes > bytes_max {
        return Err(beyond(format!(
            "headers have {bytes} bytes, at most {bytes_max} are allowed"
        )));
    }
    for index in 0..headers.len() {
        let (seen, rest) = headers.split_at_mut(index);
        let (name, value) = &mut rest[0];
        if !media::is_token(name) {
            return Err(invalid(format!(
                "header name {:?} is no token",
                shorten(name)
            )));
        }
        name.make_ascii_lowercase();
        if seen.iter().any(|(other, _)| other == name) {
            return Err(invalid(format!(
                "header {:?} is given twice",
                shorten(name)
            )));
        }
        if value.contains(char::is_control) {
            return Err(invalid(format!(
                "header {:?} has a control character",
                shorten(name)
            )));
        }
    }
    Ok(headers)
}

fn key(
    key: Option<String>,
    (subject, producer): (Option<String>, Option<String>),
    bytes_max: usize,
) -> Result<Option<IdempotencyKey>, Rejection> {
    let scope = producer.map(|scope| text("producer", scope, shard_limits::SCOPE_BYTES_MAX));
    let scope = scope.transpose()?.unwrap_or_default();
    let Some(key) = key else {
        return Ok(None);
    };
    let bare = key
        .strip_prefix('"')
        .and_then(|key| key.strip_suffix('"'))
        .map(str::to_owned);
    let key = text("key", bare.unwrap_or(key), bytes_max)?;
    let scope = scope::scope(subject.as_deref(), scope);
    Ok(Some(IdempotencyKey { scope, key }))
}

/// The media type as given; JSON for none and for what simple clients say of any body.
fn content_type(content_type: Option<String>) -> Result<String, Rejection> {
    let Some(content_type) = content_type else {
        return Ok(media::JSON.to_owned());
    };
    let content_type = text(
        "content_type",
        content_type,
        shard_limits::CONTENT_TYPE_BYTES_MAX,
    )?;
    if !media::is_well_formed(&content_type) {
        return Err(invalid(format!(
            "content_type {:?} is no media type",
            shorten(&content_type)
        )));
    }
    if media::essence(&content_type).eq_ignore_ascii_case(media::FORM) {
        return Ok(media::JSON.to_owned());
    }
    Ok(content_type)
}

fn data(data: &Bytes, content_type: &str, bytes_max: usize) -> Result<Bytes, Rejection> {
    let kind = Kind::of(content_type);
    if kind != Kind::Binary
        && let Some(charset) = media::charset(content_type)
    {
        check_charset(charset, data)?;
    }
    // Nothing is scanned that no white space could explain.
    size("payload", data.len(), BODY_BYTES_MAX)?;
    let data = match kind {
        Kind::Json => json::compact(data)?,
        Kind::Text => {
            json::utf8(data)?;
            data.clone()
        }
        Kind::Binary => data.clone(),
    };
    size("payload", data.len(), bytes_max)?;
    Ok(data)
}

/// Text is UTF-8, of which ASCII is a part.
fn check_charset(charset: &str, data: &[u8]) -> Result<(), Rejection> {
    let is = |names: [&str; 2]| names.iter().any(|name| charset.eq_ignore_ascii_case(name));
    if is(["utf-8", "utf8"]) {
        return Ok(());
    }
    if !is(["us-ascii", "ascii"]) {
        let detail = format!("charset {:?}: only utf-8 is supported", shorten(charset));
        return Err(Rejection::new(Code::Unsupported, detail));
    }
    // What is longer is refused for its size.
    let mut bytes = data.iter().take(BODY_BYTES_MAX);
    bytes
        .position(|byte| !byte.is_ascii())
        .map_or(Ok(()), |at| {
            let detail = format!("charset {charset:?}: byte {at} is not ASCII, send it as utf-8");
            Err(Rejection::new(Code::Unsupported, detail))
        })
}

fn size(what: &'static str, bytes: usize, bytes_max: usize) -> Result<(), Rejection> {
    if bytes <= bytes_max {
        return Ok(());
    }
    let detail = format!("{what} has {bytes} bytes, at most {bytes_max} are allowed");
    Err(Rejection::beyond(what, Code::PayloadTooLarge, detail))
}

#[cfg(test)]
mod tests;
