//! What is done for messages that came together, one step after the other. Whoever takes a step has it
//! [answered](super::Answers) before the next one.
//!
//! Invariant: each message is in one step, in the order of their coming, unless it stands beside a handshake.

use super::{Asked, HANDSHAKE, Message};
use crate::{Code, Rejection};

/// See the module.
#[derive(Debug)]
pub struct Steps<'a> {
    rest: &'a [Message],
    is_alone: bool,
    has_connected: bool,
}

/// One of them.
#[derive(Debug)]
pub enum Step<'a> {
    /// What a message asks for.
    One {
        /// Which.
        message: &'a Message,
        /// Only then may it be kept waiting for events.
        is_alone: bool,
    },
    /// Two or more publishes of one session, by one token: they are stored together.
    Publishes(&'a [Message]),
    /// Nothing, and why.
    Refuse(&'a Message, Rejection),
}

impl<'a> Steps<'a> {
    /// Those for `messages`.
    #[must_use]
    pub fn new(messages: &'a [Message]) -> Self {
        // Whoever shakes hands has no session for what stands beside it.
        let handshake = messages.iter().find(|one| one.channel == HANDSHAKE);
        let rest = handshake.map_or(messages, std::slice::from_ref);
        Self {
            rest,
            is_alone: rest.len() == 1,
            has_connected: false,
        }
    }
}

impl<'a> Iterator for Steps<'a> {
    type Item = Step<'a>;

    fn next(&mut self) -> Option<Step<'a>> {
        let some = self.rest.chunk_by(go_together).next()?;
        self.rest = &self.rest[some.len()..];
        let [message] = some else {
            return Some(Step::Publishes(some));
        };
        if message.is_connect() && std::mem::replace(&mut self.has_connected, true) {
            let detail = "one request for events is answered at a time";
            let rejection = Rejection::new(Code::BodyInvalid, detail);
            return Some(Step::Refuse(message, rejection));
        }
        let is_alone = self.is_alone;
        Some(Step::One { message, is_alone })
    }
}

fn go_together(one: &Message, next: &Message) -> bool {
    let is_publish =
        |one: &Message| matches!(one.asked, Asked::Publish { .. }) && !one.channel.is_empty();
    is_publish(one) && is_publish(next) && one.client == next.client && next.token.is_none()
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::{bayeux::parse, limits::Limits};

    fn steps(messages: &Value) -> Vec<String> {
        let messages = parse(&messages.to_string().into(), &Limits::default()).expect("a list");
        let word = |step| match step {
            Step::One { message, is_alone } => format!("{} {is_alone}", message.channel),
            Step::Publishes(some) => format!("{} publishes", some.len()),
            Step::Refuse(message, _) => format!("not {}", message.channel),
        };
        Steps::new(&messages).map(word).collect()
    }

    #[test]
    fn messages_keep_their_order_and_a_handshake_stands_alone() {
        let by = |client: &str| json!({"channel": "/a", "clientId": client, "data": 1});
        let mut renews = by("b");
        renews["ext"] = json!({"authentication": {"token": "t"}});
        let connect = json!({"channel": "/meta/connect"});
        assert_eq!(
            steps(&json!([
                by("a"),
                by("a"),
                by("b"),
                renews,
                by("b"),
                connect,
                connect
            ])),
            [
                "2 publishes",
                "/a false",
                "2 publishes",
                "/meta/connect false",
                "not /meta/connect"
            ]
        );
        let nowhere = json!([by("a"), {"clientId": "a", "data": 1}]);
        assert_eq!(steps(&nowhere), ["/a false", " false"]);
        assert_eq!(steps(&connect), ["/meta/connect true"]);
        let beside = json!([by("a"), {"channel": "/meta/handshake"}, connect]);
        assert_eq!(steps(&beside), ["/meta/handshake true"]);
    }
}
