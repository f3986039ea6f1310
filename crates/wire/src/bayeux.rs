//! Bayeux 1.0, the language of CometD's and Faye's clients: their messages, read.
//!
//! Invariant: whatever is an object has an answer of its own; a member of another kind than expected counts as missing, as
//! these clients add members of theirs.

mod answer;
mod answers;
mod publishes;
mod signs;
mod steps;
mod turns;
mod usual;
mod wishes;

use std::{
    borrow::{Borrow, Cow},
    collections::BTreeMap,
};

use bytes::Bytes;
/// JSON as it was written.
pub use serde_json::value::RawValue;

use crate::{Code, Rejection, json, limits::Limits};

pub use answer::{Acks, Advice, Answer, FROM_ELSEWHERE, Reconnect, TYPES, delivery, error, gap};
pub use answers::{Answers, Circumstances, Refusal, Told};
pub use publishes::{Publishes, lacks_room_for_key};
pub use signs::Signs;
pub use steps::{Step, Steps};
pub use turns::Turns;
pub use usual::{Usual, UsualAnswer, Wording};
pub use wishes::Replay;

/// Where clients shake hands.
pub const HANDSHAKE: &str = "/meta/handshake";
/// Where they wait for events.
pub const CONNECT: &str = "/meta/connect";
/// Where they leave.
pub const DISCONNECT: &str = "/meta/disconnect";
/// Where they subscribe.
pub const SUBSCRIBE: &str = "/meta/subscribe";
/// Where they unsubscribe.
pub const UNSUBSCRIBE: &str = "/meta/unsubscribe";

/// One message.
#[derive(Clone, Debug)]
pub struct Message {
    /// Its channel; empty where it names none.
    pub channel: String,
    /// Its number, as it is given back.
    pub id: Option<Box<RawValue>>,
    /// The session that it names.
    pub client: Option<String>,
    /// What it asks for.
    pub asked: Asked,
    /// A token, where CometD's authentication has it.
    pub token: Option<String>,
    /// What the extension for clocks asks, to be given back with the time here.
    pub clocks: Option<Box<RawValue>>,
}

/// What a message asks for.
#[derive(Clone, Debug)]
pub enum Asked {
    /// A session.
    Handshake {
        /// By what it can come again; none where it does not say.
        types: Option<Vec<String>>,
        /// Its client confirms what it gets.
        acks: bool,
        /// Its client sends again what has no answer: Faye's, which do not say by which version they could also speak. Nor
        /// does CometD's in Java, which counts as one of them.
        repeats: bool,
        /// Its client wants to know offsets, as Salesforce's do.
        replays: bool,
    },
    /// Events.
    Connect {
        /// How long it waits for them at most, in milliseconds.
        timeout_ms: Option<u64>,
        /// The number that came last with events, of a client that confirms.
        ack: Option<i64>,
    },
    /// These channels or patterns.
    Subscribe(Named),
    /// No more of these.
    Unsubscribe(Named),
    /// Nothing any more.
    Disconnect,
    /// An event.
    Publish {
        /// JSON.
        data: Option<Bytes>,
    },
    /// Something of a channel that only servers know.
    Unknown,
}

/// Channels and patterns as they were named: one, or a list.
#[derive(Clone, Debug, Default)]
pub struct Named {
    /// One by one.
    pub names: Vec<String>,
    /// As they are given back.
    pub written: Option<Box<RawValue>>,
    /// From where on each is read, if not from now on: behind this offset, or [`OLDEST`].
    pub replays: BTreeMap<String, i64>,
}

/// Stands for the offset of whoever wants what is published from now on.
pub const NEWEST: i64 = -1;
/// Stands for the offset of whoever wants everything that is kept.
pub const OLDEST: i64 = -2;

impl Message {
    /// A request for events, as far as its answer depends on it.
    #[must_use]
    pub fn connect(id: Option<Box<RawValue>>, clocks: Option<Box<RawValue>>) -> Self {
        Self {
            channel: CONNECT.to_owned(),
            id,
            client: None,
            asked: Asked::Connect {
                timeout_ms: None,
                ack: None,
            },
            token: None,
            clocks,
        }
    }

    /// Its number as a text, to tell requests apart; empty where it has none.
    #[must_use]
    pub fn id_text(&self) -> &str {
        let text = self.id.as_deref().map_or("", RawValue::get);
        if text == "null" { "" } else { text }
    }

    /// Whether it asks for events, and may be kept waiting for them.
    #[must_use]
    pub fn waits(&self) -> bool {
        matches!(self.asked, Asked::Connect { timeout_ms, .. } if timeout_ms != Some(0))
    }

    /// Whether it waits for events.
    #[must_use]
    pub fn is_connect(&self) -> bool {
        matches!(self.asked, Asked::Connect { .. })
    }
}

type Members<'a> = BTreeMap<Key<'a>, &'a RawValue>;

/// The name of a member, where it stands as far as it is written plainly.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, serde::Deserialize)]
struct Key<'a>(#[serde(borrow)] Cow<'a, str>);

impl Borrow<str> for Key<'_> {
    fn borrow(&self) -> &str {
        &self.0
    }
}

/// Reads what came together: a list of messages, or one.
///
/// # Errors
/// `body_invalid` for what is no JSON, or no object in it; `payload_too_large` for too many messages or bytes.
pub fn parse(body: &Bytes, limits: &Limits) -> Result<Vec<Message>, Rejection> {
    if body.len() > limits.body_bytes {
        let detail = format!(
            "the body has {} bytes, at most {} are allowed",
            body.len(),
            limits.body_bytes
        );
        return Err(Rejection::beyond("body", Code::PayloadTooLarge, detail));
    }
    let text = json::text(body)?;
    let unreadable = |error: serde_json::Error| json::unreadable("Bayeux messages", &error);
    if !text.trim_ascii_start().starts_with('[') {
        let members: Members<'_> = serde_json::from_str(text).map_err(unreadable)?;
        return Ok(vec![message(body, &members)]);
    }
    let all: Vec<Members<'_>> = serde_json::from_str(text).map_err(unreadable)?;
    check_count(all.len(), limits)?;
    Ok(all.iter().map(|members| message(body, members)).collect())
}

/// Whether a list has one message, found without taking anything apart.
#[must_use]
pub fn is_one(body: &Bytes) -> bool {
    serde_json::from_slice::<[&RawValue; 1]>(body).is_ok()
}

/// Whether so many messages may come together.
///
/// # Errors
/// [`Code::PayloadTooLarge`]
pub fn check_count(messages: usize, limits: &Limits) -> Result<(), Rejection> {
    if messages <= limits.batch_events {
        return Ok(());
    }
    let most = limits.batch_events;
    let detail = format!("{messages} messages, at most {most} are allowed");
    Err(Rejection::beyond("batch", Code::PayloadTooLarge, detail))
}

fn message(body: &Bytes, members: &Members<'_>) -> Message {
    let channel: String = read(members, "channel").unwrap_or_default();
    let ext: Members<'_> = read(members, "ext").unwrap_or_default();
    let advice: Members<'_> = read(members, "advice").unwrap_or_default();
    let authentication: Members<'_> = read(&ext, "authentication").unwrap_or_default();
    let named = || {
        let written = members.get("subscription").copied();
        let one: Option<String> = read(members, "subscription");
        let names = one
            .map(|one| vec![one])
            .or_else(|| read(members, "subscription"));
        Named {
            names: names.unwrap_or_default(),
            written: written.map(ToOwned::to_owned),
            replays: replays(&ext),
        }
    };
    let asked = match channel.as_str() {
        HANDSHAKE => Asked::Handshake {
            types: read(members, "supportedConnectionTypes"),
            repeats: !members.contains_key("minimumVersion"),
            replays: read(&ext, "replay").unwrap_or_default(),
            // CometD's own clients say it in one of two ways.
            acks: read(&ext, "ack").unwrap_or_else(|| {
                let detailed: Members<'_> = read(&ext, "ack").unwrap_or_default();
                read(&detailed, "enabled").unwrap_or_default()
            }),
        },
        CONNECT => Asked::Connect {
            timeout_ms: read(&advice, "timeout"),
            // Older clients of CometD begin with -1.
            ack: read(&ext, "ack").filter(|ack| *ack != -1),
        },
        SUBSCRIBE => Asked::Subscribe(named()),
        UNSUBSCRIBE => Asked::Unsubscribe(named()),
        DISCONNECT => Asked::Disconnect,
        meta if meta == "/meta" || meta.starts_with("/meta/") => Asked::Unknown,
        _ => Asked::Publish {
            data: members
                .get("data")
                .map(|data| body.slice_ref(data.get().as_bytes())),
        },
    };
    Message {
        id: members.get("id").map(|id| (*id).to_owned()),
        client: read(members, "clientId"),
        token: read(&authentication, "token"),
        clocks: ext.get("timesync").map(|clocks| (*clocks).to_owned()),
        channel,
        asked,
    }
}

/// From where on each channel is read. Pages keep offsets where only text is kept, and give what is none where they have
/// kept nothing.
fn replays(ext: &Members<'_>) -> BTreeMap<String, i64> {
    let given: Members<'_> = read(ext, "replay").unwrap_or_default();
    let offset = |Key(name): &Key<'_>| {
        let text = || read::<String>(&given, name)?.trim().parse().ok();
        let offset = read(&given, name).or_else(text)?;
        Some((name.clone().into_owned(), offset))
    };
    given.keys().filter_map(offset).collect()
}

/// A member, if it is there and of its kind.
fn read<'a, T: serde::Deserialize<'a>>(members: &Members<'a>, name: &str) -> Option<T> {
    serde_json::from_str(members.get(name)?.get()).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn all(text: &str) -> Vec<Message> {
        parse(&Bytes::from(text.to_owned()), &Limits::default()).expect("messages")
    }

    #[test]
    fn clients_are_understood_as_they_write() {
        let cometd = all(
            "[{\"id\":\"1\",\"version\":\"1.0\",\"minimumVersion\":\"1.0\",\"channel\":\"/meta/handshake\",\
             \"supportedConnectionTypes\":[\"long-polling\"],\"advice\":{\"timeout\":60000,\"interval\":0},\
             \"ext\":{\"ack\":true,\"authentication\":{\"token\":\"t\"},\"timesync\":{\"tc\":5,\"l\":0,\"o\":0}}}]",
        );
        let [handshake] = &cometd[..] else {
            panic!("{cometd:?}")
        };
        assert!(
            matches!(&handshake.asked, Asked::Handshake { types: Some(types), acks: true, repeats: false, replays: false }
            if types[..] == ["long-polling"])
        );
        assert_eq!(
            (handshake.id_text(), handshake.token.as_deref()),
            ("\"1\"", Some("t"))
        );
        let faye = all(
            "[{\"channel\":\"/meta/connect\",\"clientId\":\"c\",\"connectionType\":\"websocket\",\"id\":\"a\",\
             \"advice\":{\"timeout\":0}},{\"channel\":\"/a\",\"clientId\":\"c\",\"data\":{\"n\": 1.50},\"id\":7},\
             {\"channel\":\"/meta/subscribe\",\"subscription\":[\"/a\",\"/b/*\"]}]",
        );
        assert!(matches!(
            faye[0].asked,
            Asked::Connect {
                timeout_ms: Some(0),
                ack: None
            }
        ));
        assert!(
            matches!(&faye[1].asked, Asked::Publish { data: Some(data) } if &data[..] == b"{\"n\": 1.50}")
        );
        assert_eq!(faye[1].id_text(), "7");
        assert!(matches!(&faye[2].asked, Asked::Subscribe(named) if named.names == ["/a", "/b/*"]));
        let detailed = all(
            "{\"channel\":\"/meta/handshake\",\"ext\":{\"ack\":{\"enabled\":true,\"batch\":3}}}",
        );
        assert!(matches!(
            detailed[0].asked,
            Asked::Handshake {
                types: None,
                acks: true,
                ..
            }
        ));
    }

    #[test]
    fn odd_members_count_as_missing_and_null_is_data() {
        let odd =
            all("{\"channel\":7,\"clientId\":[],\"ext\":\"x\",\"advice\":null,\"data\":null}");
        assert_eq!((odd[0].channel.as_str(), &odd[0].client), ("", &None));
        assert!(
            matches!(&odd[0].asked, Asked::Publish { data: Some(data) } if &data[..] == b"null")
        );
        assert!(matches!(
            all("{\"channel\":\"/meta/x\"}")[0].asked,
            Asked::Unknown
        ));
        assert!(all("[]").is_empty());
    }

    #[test]
    fn offsets_may_be_text_and_what_is_none_is_left_out() {
        let subscribe = all("{\"channel\":\"/meta/subscribe\",\"subscription\":\"/a\",\
             \"ext\":{\"replay\":{\"/a\":\"3\",\"/b\":-2,\"/c\":2.5,\"/d\":null,\"/e\":\"x\"}}}");
        let Asked::Subscribe(named) = &subscribe[0].asked else {
            panic!("{subscribe:?}")
        };
        let offsets: Vec<_> = named.replays.values().copied().collect();
        assert_eq!(offsets, [3, OLDEST]);
    }

    #[test]
    fn what_is_no_message_is_refused() {
        for text in ["", "x", "7", "[7]", "[{}", "\"a\""] {
            let refused = parse(&Bytes::from(text), &Limits::default());
            assert_eq!(
                refused.map(drop).map_err(|error| error.code),
                Err(Code::BodyInvalid),
                "{text}"
            );
        }
        let many = format!("[{}{{}}]", "{},".repeat(512));
        let refused = parse(&Bytes::from(many), &Limits::default());
        assert_eq!(
            refused.map(drop).map_err(|error| error.code),
            Err(Code::PayloadTooLarge)
        );
    }
}
