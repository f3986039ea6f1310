//! What a client says on a WebSocket, and when each of that has its turn.
//!
//! Invariant: what came together is answered together, and in the order in which it came. Only a request for events that came
//! alone waits beside the others.

use std::collections::VecDeque;

use bytes::Bytes;

use super::{Asked, Message, is_one, parse};
use crate::{Code, Rejection, closing::Closing, limits::Limits};

/// Requests for events that may wait at a time: a newer one ends the one before.
const CONNECTS_MAX: usize = 4;

/// See the module.
#[derive(Debug, Default)]
pub struct Turns {
    /// Each with the bytes that it came in.
    waiting: VecDeque<(usize, Vec<Message>)>,
    /// Something has its turn; and whether its client takes its leave with that.
    current: Option<bool>,
}

impl Turns {
    /// Lists of messages that may wait for those before them.
    pub const WAITING_MAX: usize = 64;

    /// Reads what came together.
    ///
    /// # Errors
    /// Why the socket ends.
    pub fn read(text: &Bytes, limits: &Limits) -> Result<Vec<Message>, Closing> {
        read(text, limits).map_err(|rejection| match rejection.code {
            Code::PayloadTooLarge => Closing::TooMany,
            _ => Closing::NoMessages,
        })
    }

    /// Whether there is room for more, while so many `connects` wait for events.
    #[must_use]
    pub fn has_room(&self, connects: usize, limits: &Limits) -> bool {
        let bytes = self.waiting.iter().map(|(bytes, _)| bytes).sum::<usize>();
        connects < CONNECTS_MAX
            && self.waiting.len() < Self::WAITING_MAX
            && bytes < limits.body_bytes
    }

    /// Has `messages` wait that came in so many `bytes`; gives back a request for events, which waits for no turn.
    pub fn take(&mut self, mut messages: Vec<Message>, bytes: usize) -> Option<Message> {
        if matches!(&messages[..], [one] if one.is_connect()) {
            return messages.pop();
        }
        self.waiting.push_back((bytes, messages));
        None
    }

    /// What is to be answered from now on; nothing until that before it [is](Turns::end).
    pub fn begin(&mut self) -> Option<Vec<Message>> {
        if self.current.is_some() {
            return None;
        }
        let (_, messages) = self.waiting.pop_front()?;
        if self.waiting.is_empty() {
            // Most of its life nothing waits.
            self.waiting = VecDeque::new();
        }
        let takes_leave = |one: &Message| matches!(one.asked, Asked::Disconnect);
        self.current = Some(messages.iter().any(takes_leave));
        Some(messages)
    }

    /// What had its turn is answered. Whether requests for events are to be answered first, as their session has ended: CometD's
    /// client closes its socket only where nothing is left to be answered when it hears that it may go.
    pub fn end(&mut self) -> bool {
        self.current.take().unwrap_or_default()
    }

    /// Whether everything is answered.
    #[must_use]
    pub fn is_idle(&self) -> bool {
        self.current.is_none() && self.waiting.is_empty()
    }

    /// Its client has gone: publishes still count, which CometD's clients do not say again, and its leave. Of subscriptions it
    /// may have said something newer elsewhere, and events would be given to nobody.
    pub fn keep_what_outlives(&mut self) {
        let outlives =
            |one: &Message| matches!(one.asked, Asked::Publish { .. } | Asked::Disconnect);
        for (_, messages) in &mut self.waiting {
            messages.retain(outlives);
        }
    }
}

/// Beyond the limit is an event that is too large as well: it is refused by its number, as Faye's client sends again what has no
/// answer.
fn read(text: &Bytes, limits: &Limits) -> Result<Vec<Message>, Rejection> {
    if text.len() > limits.body_bytes && is_one(text) {
        let wide = Limits {
            body_bytes: text.len(),
            ..limits.clone()
        };
        let messages = parse(text, &wide)?;
        if let [one] = &messages[..]
            && let Asked::Publish { data: Some(data) } = &one.asked
            && data.len() > limits.payload_bytes
        {
            return Ok(messages);
        }
    }
    parse(text, limits)
}

#[cfg(test)]
mod tests;
