//! Messages on a WebSocket (subprotocol `halley.v1.json`): what clients ask, and what they are told.
//!
//! Invariant: every message that can be read has an answer with its `id`; every delivery names its subscription, and the
//! cursors of different subscriptions never meet.

use bytes::Bytes;
use halley_shard::{Interest, Since};
use serde::{
    Deserialize, Deserializer as _,
    de::{IgnoredAny, MapAccess, Visitor},
};
use serde_json::value::RawValue;

use crate::{
    Code, Rejection,
    answer::ResultForm,
    framing::{self, Ending},
    json::{self, number, string},
    limits::Limits,
    publish::{self, PublishForm},
    request,
};

/// The name of this language in `Sec-WebSocket-Protocol`.
pub const SUBPROTOCOL: &str = "halley.v1.json";

/// What names a question, and a subscription for as long as it lives: 1 to 2^53 - 1, so that scripts can hold it.
/// The subscription of the URL's own channels is number 0.
pub type Id = u64;

const ID_MAX: Id = (1 << 53) - 1;

/// A question.
#[derive(Clone, Debug)]
pub struct Question {
    /// Its number.
    pub id: Id,
    /// What it asks.
    pub asked: Asked,
}

/// What a client asks.
#[derive(Clone, Debug)]
pub enum Asked {
    /// Deliveries of these from there on, under the question's own number.
    Subscribe {
        /// Channels and patterns.
        interests: Vec<Interest>,
        /// From where.
        since: Since,
    },
    /// No more deliveries of this subscription.
    Unsubscribe {
        /// Its number.
        subscription: Id,
    },
    /// One event.
    Publish(Box<PublishForm>),
    /// This token counts from now on.
    Token(String),
    /// A sign of life.
    Ping,
}

/// Why a message is not answered as it wanted, and under which number, as far as that could be read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refused {
    /// The question's number.
    pub id: Option<Id>,
    /// Why.
    pub rejection: Rejection,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Members<'a> {
    id: Option<serde_json::Number>,
    #[serde(borrow)]
    subscribe: Option<&'a RawValue>,
    #[serde(borrow)]
    unsubscribe: Option<&'a RawValue>,
    #[serde(borrow)]
    publish: Option<&'a RawValue>,
    #[serde(borrow)]
    ping: Option<&'a RawValue>,
    token: Option<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct SubscribeMembers {
    channels: Vec<String>,
    since: Option<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct UnsubscribeMembers {
    subscription: Id,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct PingMembers {}

/// Reads a message.
///
/// # Errors
/// `body_invalid` for what is no such object; `parameter_invalid` for a number out of its bounds, and the errors of
/// [`request::interests`], [`request::since`] and [`publish::parse_json`].
pub fn parse(message: &Bytes, limits: &Limits) -> Result<Question, Refused> {
    let broken = |rejection| Refused {
        id: id_in(message),
        rejection,
    };
    let text = json::text(message).map_err(broken)?;
    if !json::is_object(text) {
        return Err(broken(unreadable("an object is needed")));
    }
    let members: Members<'_> = from_json(text).map_err(broken)?;
    let id = id(members.id.as_ref()).map_err(broken)?;
    let asked = asked(message, &members, limits);
    let asked = asked.map_err(|rejection| Refused {
        id: Some(id),
        rejection,
    })?;
    Ok(Question { id, asked })
}

fn id(given: Option<&serde_json::Number>) -> Result<Id, Rejection> {
    match given.and_then(serde_json::Number::as_u64) {
        Some(id) if (1..=ID_MAX).contains(&id) => Ok(id),
        _ => {
            let given = given.map_or("missing".to_owned(), ToString::to_string);
            Err(invalid(format!(
                "id is {given}, a whole number from 1 to {ID_MAX} is needed"
            )))
        }
    }
}

/// The number of a message of which something else is wrong; none where it is given twice.
fn id_in(message: &[u8]) -> Option<Id> {
    let text = std::str::from_utf8(message).ok()?;
    let mut found = Found::default();
    let mut json = serde_json::Deserializer::from_str(text.trim_start_matches('\u{feff}'));
    // Whatever comes behind the number may be anything.
    let _broken = json.deserialize_map(&mut found);
    id(found.number.as_ref().filter(|_| found.times == 1)).ok()
}

/// What is called `id` in an object, as far as it can be read.
#[derive(Default)]
struct Found {
    number: Option<serde_json::Number>,
    times: usize,
}

impl<'de> Visitor<'de> for &mut Found {
    type Value = ();

    fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut members: A) -> Result<(), A::Error> {
        while let Some(name) = members.next_key::<String>()? {
            if name == "id" {
                self.times += 1;
                self.number = Some(members.next_value()?);
            } else {
                members.next_value::<IgnoredAny>()?;
            }
        }
        Ok(())
    }
}

fn asked(message: &Bytes, members: &Members<'_>, limits: &Limits) -> Result<Asked, Rejection> {
    match (
        members.subscribe,
        members.unsubscribe,
        members.publish,
        members.ping,
        &members.token,
    ) {
        (Some(subscribe), None, None, None, None) => {
            let SubscribeMembers { channels, since } = object(subscribe)?;
            Ok(Asked::Subscribe {
                interests: request::interests(channels.iter().map(String::as_str), limits)?,
                since: since.map_or(Ok(Since::Latest), |text| request::since(&text, limits))?,
            })
        }
        (None, Some(unsubscribe), None, None, None) => {
            let UnsubscribeMembers { subscription } = object(unsubscribe)?;
            Ok(Asked::Unsubscribe { subscription })
        }
        (None, None, Some(published), None, None) => {
            let body = message.slice_ref(published.get().as_bytes());
            let form = publish::parse_one(&body)?;
            Ok(Asked::Publish(Box::new(form)))
        }
        (None, None, None, Some(ping), None) => {
            let PingMembers {} = object(ping)?;
            Ok(Asked::Ping)
        }
        (None, None, None, None, Some(token)) => Ok(Asked::Token(token.clone())),
        _ => Err(unreadable(
            "one of subscribe, unsubscribe, publish, token and ping is needed",
        )),
    }
}

fn object<'a, T: Deserialize<'a>>(value: &'a RawValue) -> Result<T, Rejection> {
    if !json::is_object(value.get()) {
        return Err(unreadable("an object is needed"));
    }
    from_json(value.get())
}

fn from_json<'a, T: Deserialize<'a>>(text: &'a str) -> Result<T, Rejection> {
    serde_json::from_str(text).map_err(|error| json::unreadable("a message", &error))
}

fn unreadable(why: &str) -> Rejection {
    Rejection::new(Code::BodyInvalid, format!("not a message in JSON: {why}"))
}

fn invalid(detail: String) -> Rejection {
    Rejection::new(Code::ParameterInvalid, detail)
}

/// `{"id":1,"ok":{"cursor":"…"}}`.
#[must_use]
pub fn subscribed(id: Id, cursor: &str) -> Vec<u8> {
    let mut out = answer(id, b",\"ok\":{\"cursor\":");
    string(&mut out, cursor);
    out.extend_from_slice(b"}}");
    out
}

/// `{"id":2,"ok":{}}`.
#[must_use]
pub fn done(id: Id) -> Vec<u8> {
    answer(id, b",\"ok\":{}}")
}

/// `{"id":3,"ok":{"channel":…,"offset":…,"cursor":…,"duplicate":…}}`, or the refusal.
#[must_use]
pub fn published(id: Id, form: &ResultForm) -> Vec<u8> {
    if let Err(rejection) = &form.outcome {
        return refused(&Refused {
            id: Some(id),
            rejection: rejection.clone(),
        });
    }
    let mut out = answer(id, b",\"ok\":");
    out.extend_from_slice(&crate::answer::result(form));
    out.push(b'}');
    out
}

/// `{"id":n,"error":{"code":…,"detail":…}}`, without `id` where none could be read, and with `retry_ms` where that is known.
#[must_use]
pub fn refused(refused: &Refused) -> Vec<u8> {
    let mut out = refused.id.map_or_else(|| vec![b'{'], |id| answer(id, b","));
    crate::answer::error_member(&refused.rejection, &mut out);
    out.push(b'}');
    out
}

/// `{"subscription":1,"events":[…],"cursor":"…"}`; `events` are envelopes, their commas between them.
#[must_use]
pub fn events(subscription: Id, events: &[u8], cursor: &str) -> Vec<u8> {
    let mut out = of_subscription(subscription, events.len() + cursor.len());
    out.extend_from_slice(b",\"events\":[");
    out.extend_from_slice(events);
    out.extend_from_slice(b"],\"cursor\":");
    string(&mut out, cursor);
    out.push(b'}');
    out
}

/// `{"subscription":1,"gap":{…},"cursor":"…"}`; `gap` is what [`framing::Json`] writes.
#[must_use]
pub fn gap(subscription: Id, gap: &[u8]) -> Vec<u8> {
    let mut out = of_subscription(subscription, gap.len());
    out.push(b',');
    out.extend_from_slice(gap.strip_prefix(b"{").unwrap_or(gap));
    out
}

/// `{"subscription":1,"cursor":"…"}`: how far it is, and that the socket lives.
#[must_use]
pub fn progress(subscription: Id, cursor: &str) -> Vec<u8> {
    let mut out = of_subscription(subscription, cursor.len());
    out.extend_from_slice(b",\"cursor\":");
    string(&mut out, cursor);
    out.push(b'}');
    out
}

/// `{"subscription":1,"error":…}`, if there is one, and `{"subscription":1,"end":{…},"cursor":"…"}`: one subscription ends.
#[must_use]
pub fn ended(subscription: Id, ending: &Ending<'_>) -> Vec<Vec<u8>> {
    let tagged = |object: Vec<u8>| {
        let mut out = of_subscription(subscription, object.len());
        out.push(b',');
        out.extend_from_slice(&object[1..]);
        out
    };
    let mut objects = Vec::with_capacity(2);
    if let Some(error) = ending.error {
        let mut object = Vec::with_capacity(128);
        framing::error_object(error, &mut object);
        objects.push(tagged(object));
    }
    let mut object = Vec::with_capacity(128);
    framing::end_object(ending, &mut object);
    objects.push(tagged(object));
    objects
}

/// `{"end":{…}}`: the socket ends; each subscription's last cursor stands.
#[must_use]
pub fn closing(reason: &str, retry_ms: u64) -> Vec<u8> {
    let mut out = b"{\"end\":".to_vec();
    framing::end_member(reason, retry_ms, &mut out);
    out.push(b'}');
    out
}

fn answer(id: Id, rest: &[u8]) -> Vec<u8> {
    let mut out = Vec::with_capacity(64);
    out.extend_from_slice(b"{\"id\":");
    number(&mut out, id);
    out.extend_from_slice(rest);
    out
}

fn of_subscription(subscription: Id, more: usize) -> Vec<u8> {
    let mut out = Vec::with_capacity(64 + more);
    out.extend_from_slice(b"{\"subscription\":");
    number(&mut out, subscription);
    out
}

#[cfg(test)]
mod tests;
