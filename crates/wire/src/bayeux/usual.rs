//! The usual request for events and its answer, read and written without allocating: they are most of what clients say.
//!
//! Invariant: what is read here means the same to [`super::parse`], and what is written is what [`Answer`] writes.

mod wording;

use serde::Deserialize;
use serde_json::value::RawValue;

use super::{Acks, Advice, Answer, CONNECT};
use crate::json;

pub use wording::Wording;

/// A request for events that came alone, has a number, wants to wait for as long as it may, and does not ask for the time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Usual<'a> {
    /// Its number, as it was written.
    pub id: &'a str,
    /// Its session.
    pub client: &'a str,
    /// What it confirms; zero for nothing.
    pub ack: i64,
    /// The token that it shows.
    pub token: Option<&'a str>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Members<'a> {
    channel: &'a str,
    id: &'a RawValue,
    client_id: &'a str,
    #[serde(borrow)]
    ext: Option<&'a RawValue>,
    #[serde(default)]
    advice: Absent,
}

#[derive(Default, Deserialize)]
struct Ext<'a> {
    #[serde(borrow)]
    ack: Option<&'a RawValue>,
    #[serde(borrow)]
    authentication: Option<&'a RawValue>,
    #[serde(default)]
    timesync: Absent,
}

#[derive(Default, Deserialize)]
struct Authentication<'a> {
    token: Option<&'a str>,
}

/// A member that must not be there.
#[derive(Default)]
struct Absent;

impl<'de> Deserialize<'de> for Absent {
    fn deserialize<D: serde::Deserializer<'de>>(_: D) -> Result<Self, D::Error> {
        Err(serde::de::Error::custom("it is there"))
    }
}

impl<'a> Usual<'a> {
    /// Reads a body; nothing where it is anything else, or written unusually.
    #[must_use]
    pub fn read(body: &'a [u8]) -> Option<Self> {
        Self::read_text(std::str::from_utf8(body).ok()?).map(|(usual, _)| usual)
    }

    /// The same of a text; and what it confirms as that is written there.
    fn read_text(text: &'a str) -> Option<(Self, Option<&'a str>)> {
        let listed = text.strip_prefix('[').and_then(|one| one.strip_suffix(']'));
        let Members {
            channel,
            id,
            client_id,
            ext,
            advice: Absent,
        } = object(listed.unwrap_or(text))?;
        let Ext {
            ack,
            authentication,
            timesync: Absent,
        } = member(ext)?;
        let Authentication { token } = member(authentication)?;
        let ack = ack.map(RawValue::get);
        let number: Option<i64> = ack.map(serde_json::from_str).transpose().ok()?;
        let usual = Self {
            id: id.get(),
            client: client_id,
            ack: number.filter(|ack| *ack != -1).unwrap_or_default(),
            token,
        };
        (channel == CONNECT && usual.id != "null").then_some((usual, ack))
    }
}

fn object<'a, T: Deserialize<'a>>(text: &'a str) -> Option<T> {
    json::is_object(text).then(|| serde_json::from_str(text).ok())?
}

fn member<'a, T: Deserialize<'a> + Default>(member: Option<&'a RawValue>) -> Option<T> {
    member.map_or_else(|| Some(T::default()), |member| object(member.get()))
}

/// The answer to many such requests: it differs in their numbers alone.
#[derive(Clone, Debug)]
pub struct UsualAnswer {
    before: Vec<u8>,
    behind: Vec<u8>,
}

impl UsualAnswer {
    /// With this advice, and this to confirm.
    #[must_use]
    pub fn new(advice: Advice, ack: Option<i64>) -> Self {
        let answer = Answer {
            channel: CONNECT,
            advice: Some(advice),
            acks: ack.map(Acks::Number),
            ..Answer::default()
        };
        let mut before = Vec::new();
        answer.write(&mut before);
        let channel = before.iter().position(|byte| *byte == b',');
        let behind = before.split_off(channel.expect("something follows the channel"));
        before.extend_from_slice(b",\"id\":");
        Self { before, behind }
    }

    /// The list for the request `id`, in parts: `events`, if there are any, and the answer.
    #[must_use]
    pub fn list<'a>(&'a self, events: &'a [u8], id: &'a str) -> [&'a [u8]; 7] {
        let comma: &[u8] = if events.is_empty() { b"" } else { b"," };
        let Self { before, behind } = self;
        [b"[", events, comma, before, id.as_bytes(), behind, b"]"]
    }
}

#[cfg(test)]
mod tests;
