//! What each kind of client is told of each kind of refusal.

use std::time::Duration;

use serde_json::{Value, json};

use super::*;
use crate::{
    bayeux::{TYPES, parse},
    limits::Limits,
};

const AT: Circumstances<'static> = Circumstances {
    received_ms: 1,
    waited_ms: 2,
    timeout_ms: 25_000,
    retry_ms: 700,
    types: &TYPES,
};

/// The error, what to do next and when; nothing where there is no answer.
fn told(message: &Value, refusal: &Refusal) -> Option<Value> {
    let messages = parse(&message.to_string().into(), &Limits::default()).expect("a message");
    let mut answers = Answers::default();
    answers.add(&messages[0], Err(refusal), &AT).ok()?;
    let list: Value = serde_json::from_slice(&answers.list()).expect("JSON");
    let advice = &list[0]["advice"];
    Some(json!([
        list[0]["error"],
        advice["reconnect"],
        advice["interval"]
    ]))
}

#[test]
fn a_refusal_says_how_to_go_on() {
    let rejected = |code| Refusal::Rejected(Rejection::new(code, "why"));
    let (forbidden, leaderless) = (rejected(Code::Forbidden), rejected(Code::NoLeader));
    let limited = Refusal::Rejected(Rejection {
        retry_after: Some(Duration::from_secs(6)),
        ..Rejection::new(Code::RateLimited, "why")
    });
    let by =
        |types: &[&str]| json!({"channel": "/meta/handshake", "supportedConnectionTypes": types});
    let faye = by(&["in-process", "websocket", "long-polling"]);
    let java = by(&["long-polling"]);
    let cometd = json!({"channel": "/meta/handshake", "minimumVersion": "1.0"});
    let connect = json!({"channel": "/meta/connect"});
    let subscribe = json!({"channel": "/meta/subscribe", "subscription": ["/a", "/b"]});
    let publish = json!({"channel": "/a", "data": 1});
    for (message, refusal, expected) in [
        (&cometd, &forbidden, json!(["403::forbidden", "none", 0])),
        (
            &faye,
            &limited,
            json!(["429::rate_limited", "retry", 6_000]),
        ),
        (&java, &forbidden, json!(["403::forbidden", "none", 0])),
        (
            &java,
            &leaderless,
            json!(["503::no_leader", "handshake", 700]),
        ),
        (&faye, &forbidden, json!(["403::forbidden", "retry", 700])),
        (
            &cometd,
            &leaderless,
            json!(["503::no_leader", "handshake", 700]),
        ),
        (
            &cometd,
            &limited,
            json!(["429::rate_limited", "handshake", 6_000]),
        ),
        (
            &connect,
            &forbidden,
            json!(["403::forbidden", "handshake", 0]),
        ),
        (
            &connect,
            &Refusal::Session,
            json!(["402::session_unknown", "handshake", 0]),
        ),
        (
            &publish,
            &Refusal::Session,
            json!(["402::session_unknown", null, null]),
        ),
        (
            &publish,
            &leaderless,
            json!(["503:/a:no_leader", null, null]),
        ),
        (
            &subscribe,
            &forbidden,
            json!(["403:/a /b:forbidden", null, null]),
        ),
    ] {
        assert_eq!(told(message, refusal), Some(expected), "{message}");
    }
    assert_eq!(told(&connect, &leaderless), None);
    assert_eq!(Answers::default().list(), b"[]");
}
