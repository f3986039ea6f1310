//! The usual request and its answer, held against those of any message.

use bytes::Bytes;
use proptest::{
    prelude::*,
    sample::{Index, select},
    test_runner::RngSeed,
};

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
        r#"{"id":7,"channel":"/meta/connect","clientId":"c","ext":{"ack":null}}"#,
        r#"{"id":7,"channel":"/meta/connect","clientId":"c","ext":{"ack": -9 }}"#,
    ] {
        assert!(is_read_alike(body), "{body}");
    }
}

/// How clients word a request, with `ID`, `CLIENT`, `ACK` and `TOKEN` for its values.
const WORDINGS: [&str; 4] = [
    r#"[{"id":ID,"channel":"/meta/connect","connectionType":"long-polling","clientId":CLIENT,"ext":{"ack":ACK}}]"#,
    r#"[{"channel":"/meta/connect","clientId":CLIENT,"connectionType":"long-polling","id":ID}]"#,
    r#"{"ext":{"authentication":{"token":TOKEN},"ack":ACK},"clientId":CLIENT,"channel":"/meta/connect","id":ID}"#,
    r#"[{ "id": ID , "größe": "ID", "channel": "/meta/connect", "clientId": CLIENT }]"#,
];

fn worded(wording: &str, values: [&str; 4]) -> String {
    let names = ["ID", "CLIENT", "ACK", "TOKEN"].into_iter().zip(values);
    names.fold(wording.to_owned(), |text, (name, value)| {
        text.replacen(name, value, 1)
    })
}

#[test]
fn the_next_request_of_any_client_is_not_parsed() {
    for words in WORDINGS {
        let mut wording = Wording::default();
        let first = worded(words, [r#""9""#, r#""c""#, "-1", r#""t""#]);
        assert!(wording.compare(&first).is_none());
        assert!(wording.read(first.as_bytes()).is_some(), "{first}");
        for id in [r#""10""#, "10"] {
            let next = worded(words, [id, r#""other""#, "17179869185", r#""a.b-c_d""#]);
            let parsed = Usual::read(next.as_bytes()).expect(&next);
            assert_eq!(wording.compare(&next), Some(parsed), "{next}");
        }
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

const TEXTS: &[&str] = &[r#""7""#, r#""""#, r#""größe""#, r#""a.b-c""#];
const NUMBERS: &[&str] = &["0", "7", "17179869185", "999999999999999999"];
const ODD_VALUES: &[&str] = &[
    "",
    "-1",
    "-0",
    "07",
    "1.5",
    "1e3",
    "9223372036854775807",
    "9223372036854775808",
    "99999999999999999999999999",
    "null",
    "[1]",
    "\"",
    "\"\t\"",
    r#""\u0037""#,
    r#""a\"""#,
    r#""a\""#,
    r#""a","id":"b""#,
    r#""a","advice":{},"b":"""#,
    r#"7,"timesync":7"#,
];

/// One that is `usual` in its place, mostly.
fn value(usual: &'static [&str]) -> impl Strategy<Value = &'static str> {
    let any = [TEXTS, NUMBERS, ODD_VALUES].concat();
    prop_oneof![4 => select(usual), 1 => select(any)]
}

fn request() -> impl Strategy<Value = String> {
    let values = [value(TEXTS), value(TEXTS), value(NUMBERS), value(TEXTS)];
    let behind = prop_oneof![9 => Just(""), 1 => select(&[" ", "]", ",{}"][..])];
    (select(&WORDINGS[..]), values, behind)
        .prop_map(|(wording, values, behind)| worded(wording, values) + behind)
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 2_000, rng_seed: RngSeed::Fixed(25), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn nothing_is_read_otherwise_than_of_any_message(
        usual in proptest::sample::subsequence(vec![r#""id":"1""#, r#""channel":"/meta/connect""#, r#""clientId":"c""#], 2..=3),
        odd in proptest::collection::vec(select(ODD), 0..3),
        (before, behind) in select(vec![("[{", "}]"), ("[{", "}]"), ("{", "}"), ("[ {", "} ]"), ("[{", "},{}]"), ("[[{", "}]]"), ("[{", "}"), ("[\u{c}{", "}]")]),
    ) {
        is_read_alike(&format!("{before}{}{behind}", [usual, odd].concat().join(",")));
    }

    #[test]
    fn no_request_is_read_otherwise_for_those_before_it(requests in proptest::collection::vec(request(), 20)) {
        let mut wording = Wording::default();
        for request in &requests {
            prop_assert_eq!(wording.read(request.as_bytes()), Usual::read(request.as_bytes()), "{}", request);
        }
    }

    #[test]
    fn nor_one_that_differs_in_any_byte(request in request(), at: Index, byte: u8) {
        let (mut wording, mut body) = (Wording::default(), request.into_bytes());
        wording.read(&body);
        *at.get_mut(&mut body) = byte;
        prop_assert_eq!(wording.read(&body), Usual::read(&body));
    }
}
