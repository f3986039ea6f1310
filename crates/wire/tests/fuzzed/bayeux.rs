//! Messages of CometD's and Faye's clients.

use std::collections::BTreeMap;

use bytes::Bytes;
use halley_wire::{
    Code,
    bayeux::{Answer, Asked, Usual, Wording, parse},
    limits::Limits,
};
use serde_json::value::RawValue;

use super::refused;

/// Input: a body; and each of its lines, as bodies that come one after another.
pub fn bayeux(input: &[u8]) {
    is_answered(input);
    let mut wording = Wording::default();
    for body in input.split(|byte| *byte == b'\n').chain([input]) {
        let usual = wording.read(body);
        assert_eq!(usual, Usual::read(body));
        if let Some(usual) = usual {
            is_parsed_as(body, usual);
        }
    }
}

/// A usual request means the same where it is read as any other.
fn is_parsed_as(body: &[u8], usual: Usual<'_>) {
    let messages = parse(&Bytes::copy_from_slice(body), &Limits::CONTRACT).expect("it is usual");
    let [message] = &messages[..] else {
        panic!("{messages:?}");
    };
    let Asked::Connect {
        timeout_ms: None,
        ack,
    } = message.asked
    else {
        panic!("{message:?}");
    };
    let parsed = Usual {
        id: message.id_text(),
        client: message.client.as_deref().expect("it names a session"),
        ack: ack.unwrap_or_default(),
        token: message.token.as_deref(),
    };
    assert_eq!(usual, parsed);
    assert!(message.clocks.is_none());
}

/// Whatever is an object has an answer, which is JSON and has the object's own number.
fn is_answered(input: &[u8]) {
    let limits = Limits::CONTRACT;
    let messages = match parse(&Bytes::copy_from_slice(input), &limits) {
        Ok(messages) => messages,
        Err(refusal) => return refused(&refusal, &[Code::BodyInvalid, Code::PayloadTooLarge]),
    };
    assert!(messages.len() <= limits.batch_events);
    for message in &messages {
        let subscription = match &message.asked {
            Asked::Subscribe(named) | Asked::Unsubscribe(named) => named.written.as_deref(),
            _ => None,
        };
        let mut told = Vec::new();
        let answer = Answer {
            channel: &message.channel,
            id: message.id.as_deref(),
            client: message.client.as_deref(),
            subscription,
            clocks: message.clocks.as_deref().map(|clocks| (clocks, 1, 2)),
            ..Answer::default()
        };
        answer.write(&mut told);
        // As texts: what a client may write for a number need not fit any type, as half a surrogate pair does not.
        let told: BTreeMap<&str, &RawValue> = serde_json::from_slice(&told).expect("JSON");
        let channel: String = serde_json::from_str(told["channel"].get()).expect("a text");
        assert_eq!(channel, message.channel);
        let id = told.get("id").map(|id| id.get());
        assert_eq!(id, message.id.as_deref().map(RawValue::get));
    }
}
