//! The usual request and its answer, held against those of any message.

use bytes::Bytes;
use proptest::{prelude::*, test_runner::RngSeed};

use super::*;
use crate::{
    bayeux::{Asked, Reconnect, parse},
    limits::Limits,
};

/// Holds what is read here against what is read of any message; whether it is read here.
fn is_read_alike(body: &str) -> bool {
    let Some(usual) = Usual::read(body.as_bytes()) else {
        return false;
    };
    let messages = parse(&Bytes::from(body.to_owned()), &Limits::default()).expect(body);
    let [message] = &messages[..] else {
        panic!("{body}")
    };
    let Asked::Connect {
        timeout_ms: None,
        ack,
    } = message.asked
    else {
        panic!("{body}")
    };
    let whole = Usual {
        id: message.id_text(),
        client: message.client.as_deref().expect(body),
        ack: ack.unwrap_or_default(),
        token: message.token.as_deref(),
    };
    assert_eq!(usual, whole, "{body}");
    assert!(message.clocks.is_none() && !usual.id.is_empty(), "{body}");
    true
}

#[test]
fn what_clients_write_is_usual() {
    for body in [
        r#"[{"id":"7","channel":"/meta/connect","connectionType":"long-polling","clientId":"c","ext":{"ack":17179869185}}]"#,
        r#"[{"channel":"/meta/connect","clientId":"c","connectionType":"long-polling","id":"a"}]"#,
        r#"{"id":7,"channel":"/meta/connect","clientId":"c","ext":{"authentication":{"token":"t"},"own":[1]}}"#,
    ] {
        assert!(is_read_alike(body), "{body}");
    }
}

#[test]
fn answers_are_those_of_any_message() {
    let advice = Advice {
        reconnect: Reconnect::Retry,
        interval_ms: 0,
        timeout_ms: 25_000,
        is_one_of_many: false,
    };
    for (id, ack) in [("\"7\"", Some(1 << 40)), ("12", None)] {
        let answer = Answer {
            channel: CONNECT,
            id: Some(serde_json::from_str(id).expect("JSON")),
            advice: Some(advice),
            acks: ack.map(Acks::Number),
            ..Answer::default()
        };
        for events in ["", "{},{}"] {
            let mut whole = format!("[{events}{}", &","[..events.len().min(1)]).into_bytes();
            answer.write(&mut whole);
            whole.push(b']');
            let usual = UsualAnswer::new(advice, ack);
            assert_eq!(usual.list(events.as_bytes(), id).concat(), whole);
        }
    }
}

const ODD: &[&str] = &[
    r#""id":null"#,
    r#""id":[1, 2]"#,
    r#""channel":"/meta/disconnect""#,
    r#""channel":"\/meta\/connect""#,
    r#""client\u0049d":"other""#,
    r#""clientId":7"#,
    r#""advice":{"timeout":0}"#,
    r#""advice":null"#,
    r#""ext":null"#,
    r#""ext":[5]"#,
    r#""ext":{"ack":-1}"#,
    r#""ext":{"ack":-9}"#,
    r#""ext":{"ack":1.5}"#,
    r#""ext":{"ack":"3"}"#,
    r#""ext":{"ack":3,"ack":4}"#,
    r#""ext":{"timesync":null}"#,
    r#""ext":{"authentication":["t"]}"#,
    r#""ext":{"authentication":{"token":"\u0074"}}"#,
    r#""ext":{"authentication":{"token":"t"}}"#,
    r#""data":{"id":"9"}"#,
    r#""\ud800":1"#,
    r#""x":"\ud800""#,
];

proptest! {
    #![proptest_config(ProptestConfig { cases: 2_000, rng_seed: RngSeed::Fixed(25), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn nothing_is_read_otherwise_than_of_any_message(
        usual in proptest::sample::subsequence(vec![r#""id":"1""#, r#""channel":"/meta/connect""#, r#""clientId":"c""#], 2..=3),
        odd in proptest::collection::vec(proptest::sample::select(ODD), 0..3),
        (before, behind) in proptest::sample::select(vec![("[{", "}]"), ("[{", "}]"), ("{", "}"), ("[ {", "} ]"), ("[{", "},{}]"), ("[[{", "}]]"), ("[{", "}"), ("[\u{c}{", "}]")]),
    ) {
        is_read_alike(&format!("{before}{}{behind}", [usual, odd].concat().join(",")));
    }
}
