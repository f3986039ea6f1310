//! The list of answers to messages, from what each of them came to: its error, and how its client is to go on.
//!
//! Invariant: a request for events that is refused for the moment has no answer: its client would confirm the one before.

use bytes::Bytes;

use super::{Acks, Advice, Answer, Asked, HANDSHAKE, Message, Reconnect, error};
use crate::{Code, Rejection};

/// Bytes of most answers without the events before them.
const ANSWER_BYTES: usize = 256;

/// See the module.
#[derive(Debug, Default)]
pub struct Answers(Vec<u8>);

/// What a message came to.
#[derive(Debug, Default)]
pub struct Told {
    /// Events that stand before its answer.
    pub events: Bytes,
    /// The session that it opened.
    pub client: Option<String>,
    /// What its client is to confirm.
    pub acks: Option<Acks>,
    /// It will be told offsets.
    pub replays: bool,
    /// How it is to go on.
    pub advice: Option<Advice>,
}

/// Why a message is refused.
#[derive(Debug)]
pub enum Refusal {
    /// Its session is none.
    Session,
    /// It names no channel.
    Channel,
    /// Its token has more rights than a session can keep.
    Rights(Rejection),
    /// As any request may be.
    Rejected(Rejection),
}

/// What an answer needs to know of its node.
#[derive(Clone, Copy, Debug)]
pub struct Circumstances<'a> {
    /// When its message came, in milliseconds since the Unix epoch.
    pub received_ms: u64,
    /// How long ago that was.
    pub waited_ms: u64,
    /// For how long requests for events are kept waiting.
    pub timeout_ms: u64,
    /// After how long a client that is refused for the moment asks again, at the earliest.
    pub retry_ms: u64,
    /// By what clients may come.
    pub types: &'a [&'a str],
}

/// Whether a refusal passes by itself.
pub(super) fn passes(rejection: &Rejection) -> bool {
    use Code::{Draining, NoLeader, Overloaded, RateLimited, UnknownOutcome};
    matches!(
        rejection.code,
        Overloaded | NoLeader | Draining | UnknownOutcome | RateLimited
    )
}

/// Whether it is the handshake of Faye's client. That of CometD's in Java differs only in naming no types but two.
fn is_fayes(message: &Message) -> bool {
    let Asked::Handshake { types, repeats, .. } = &message.asked else {
        return false;
    };
    let is_javas = |name: &String| matches!(name.as_str(), "websocket" | "long-polling");
    *repeats && !types.as_ref().is_some_and(|all| all.iter().all(is_javas))
}

impl Answers {
    /// Adds what `message` came to.
    ///
    /// # Errors
    /// It asks for events, and is refused for the moment: no answer of this list may be given.
    pub fn add(
        &mut self,
        message: &Message,
        told: Result<&Told, &Refusal>,
        at: &Circumstances<'_>,
    ) -> Result<(), Rejection> {
        let nothing = Told::default();
        let (told, error, advice) = match told {
            Ok(told) => (told, None, told.advice),
            Err(Refusal::Rejected(rejection)) if message.is_connect() && passes(rejection) => {
                return Err(rejection.clone());
            }
            Err(refusal) => (
                &nothing,
                Some(refusal.error(message)),
                refusal.advice(message, at),
            ),
        };
        let out = &mut self.0;
        out.reserve(ANSWER_BYTES + told.events.len());
        out.push(if out.is_empty() { b'[' } else { b',' });
        if !told.events.is_empty() {
            out.extend_from_slice(&told.events);
            out.push(b',');
        }
        let clocks = message.clocks.as_deref();
        let answer = Answer {
            channel: &message.channel,
            id: message.id.as_deref(),
            client: told.client.as_deref(),
            subscription: message.named().and_then(|named| named.written.as_deref()),
            error: error.as_deref(),
            advice,
            acks: told.acks,
            replays: told.replays,
            clocks: clocks.map(|clocks| (clocks, at.received_ms, at.waited_ms)),
        };
        answer.write_with(at.types, out);
        Ok(())
    }

    /// All of them, in JSON.
    #[must_use]
    pub fn list(mut self) -> Vec<u8> {
        let end: &[u8] = if self.0.is_empty() { b"[]" } else { b"]" };
        self.0.extend_from_slice(end);
        self.0
    }
}

impl Refusal {
    /// What is wrong, where other interfaces know that too.
    #[must_use]
    pub fn rejection(&self) -> Option<&Rejection> {
        match self {
            Self::Session | Self::Channel => None,
            Self::Rights(rejection) | Self::Rejected(rejection) => Some(rejection),
        }
    }

    fn error(&self, message: &Message) -> String {
        match (self, message.named()) {
            (Self::Session, _) => "402::session_unknown".to_owned(),
            (Self::Channel, _) => "400::channel_missing".to_owned(),
            // No fault of what the message names.
            (Self::Rights(rejection), _) => error(rejection, &rejection.detail),
            (Self::Rejected(rejection), Some(named)) => error(rejection, &named.names.join(" ")),
            (Self::Rejected(rejection), None) => match message.asked {
                Asked::Publish { .. } => error(rejection, &message.channel),
                _ => error(rejection, ""),
            },
        }
    }

    /// How to go on; clients look for that behind handshakes and requests for events alone.
    fn advice(&self, message: &Message, at: &Circumstances<'_>) -> Option<Advice> {
        let is_handshake = message.channel == HANDSHAKE;
        if !is_handshake && !message.is_connect() {
            return None;
        }
        let is_passing = self.rejection().is_some_and(passes);
        let reconnect = match self {
            // Faye's client shakes hands again by itself, unless it is told never to: then it stays silent for good.
            _ if is_fayes(message) => Reconnect::Retry,
            Self::Channel => Reconnect::Retry,
            _ if is_handshake && !is_passing => Reconnect::Never,
            // With another token it may go on; and CometD's clients take `retry` for a word about a session that they have.
            _ => Reconnect::Handshake,
        };
        let after = self.rejection().and_then(|rejection| rejection.retry_after);
        let after_ms = u64::try_from(after.unwrap_or_default().as_millis()).unwrap_or(u64::MAX);
        Some(Advice {
            reconnect,
            interval_ms: match is_passing || reconnect == Reconnect::Retry {
                true => at.retry_ms.max(after_ms),
                false => 0,
            },
            timeout_ms: at.timeout_ms,
            is_one_of_many: false,
        })
    }
}

#[cfg(test)]
mod tests;
