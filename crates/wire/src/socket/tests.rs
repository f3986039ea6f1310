//! Messages as clients write them, and as they read them.

use super::*;

fn read(text: &str) -> Result<Question, Refused> {
    parse(&Bytes::copy_from_slice(text.as_bytes()), &Limits::CONTRACT)
}

fn refusal(text: &str) -> (Option<Id>, Code) {
    let refused = read(text).unwrap_err();
    (refused.id, refused.rejection.code)
}

fn text(bytes: Vec<u8>) -> String {
    String::from_utf8(bytes).unwrap()
}

#[test]
fn questions() {
    let question =
        read(r#"{"id":1,"subscribe":{"channels":["/a","/b/**","/a"],"since":"last:3"}}"#);
    let question = question.unwrap();
    assert_eq!(question.id, 1);
    let Asked::Subscribe { interests, since } = question.asked else {
        panic!("{question:?}");
    };
    assert_eq!((interests.len(), since), (2, Since::Last(3)));
    let latest = read(r#" {"subscribe":{"channels":["/a"]},"id":9007199254740991}"#).unwrap();
    assert!(matches!(
        latest.asked,
        Asked::Subscribe {
            since: Since::Latest,
            ..
        }
    ));
    let leaves = read(r#"{"id":2,"unsubscribe":{"subscription":0}}"#).unwrap();
    assert!(matches!(
        leaves.asked,
        Asked::Unsubscribe { subscription: 0 }
    ));
    let publish = read(r#"{"id":3,"publish":{"channel":"/a","data": [1, 2],"key":"k"}}"#).unwrap();
    let Asked::Publish(form) = publish.asked else {
        panic!("{publish:?}");
    };
    assert_eq!(
        (form.channel.as_str(), &form.data[..]),
        ("/a", &b"[1, 2]"[..])
    );
    assert!(matches!(
        read(r#"{"id":4,"ping":{}}"#).unwrap().asked,
        Asked::Ping
    ));
    let token = read(r#"{"id":5,"token":"a.b.c"}"#).unwrap().asked;
    assert!(
        matches!(&token, Asked::Token(token) if token == "a.b.c"),
        "{token:?}"
    );
}

#[test]
fn what_cannot_be_read_is_refused_under_its_number_if_it_has_one() {
    for nameless in [
        "",
        "[]",
        "1",
        "{",
        "\u{feff}{}",
        r#"{"x":{}}"#,
        r#"{"id":5,"id":6,"ping":{}}"#,
        r#"{"id":5,"id":{},"ping":{}}"#,
        r#"{"ping":{"id":5},"x":{}}"#,
        r#"{"x":,"id":5}"#,
    ] {
        assert_eq!(refusal(nameless), (None, Code::BodyInvalid), "{nameless}");
    }
    for named in [
        r#"{"id":5,"frobnicate":{}}"#,
        r#"{"frobnicate":{"id":6},"id":5}"#,
        r#"{"id":5} {}"#,
        r#"{"id":5,"ping":{}"#,
        r#"{"id":5,"ping":{},"ping":{}}"#,
        "\u{feff}{\"id\":5,\"ping\":{}}",
    ] {
        assert_eq!(refusal(named), (Some(5), Code::BodyInvalid), "{named}");
    }
    for number in ["0", "-1", "1.5", "9007199254740992", "1e3"] {
        let text = format!(r#"{{"id":{number},"ping":{{}}}}"#);
        assert_eq!(refusal(&text), (None, Code::ParameterInvalid), "{text}");
    }
    assert_eq!(refusal(r#"{"ping":{}}"#), (None, Code::ParameterInvalid));
    let cases = [
        (r#"{"id":5}"#, Code::BodyInvalid),
        (
            r#"{"id":5,"ping":{},"unsubscribe":{"subscription":1}}"#,
            Code::BodyInvalid,
        ),
        (r#"{"id":5,"ping":[]}"#, Code::BodyInvalid),
        (
            r#"{"id":5,"subscribe":{"channels":[]}}"#,
            Code::ParameterInvalid,
        ),
        (
            r#"{"id":5,"subscribe":{"channels":["a"]}}"#,
            Code::ChannelInvalid,
        ),
        (
            r#"{"id":5,"subscribe":{"channels":["/a*"]}}"#,
            Code::PatternInvalid,
        ),
        (
            r#"{"id":5,"subscribe":{"channels":["/a"],"since":"x"}}"#,
            Code::CursorInvalid,
        ),
        (
            r#"{"id":5,"unsubscribe":{"subscription":-1}}"#,
            Code::BodyInvalid,
        ),
        (
            r#"{"id":5,"publish":[{"channel":"/a","data":1}]}"#,
            Code::BodyInvalid,
        ),
        (r#"{"id":5,"publish":{"channel":"/a"}}"#, Code::BodyInvalid),
    ];
    for (text, code) in cases {
        assert_eq!(refusal(text), (Some(5), code), "{text}");
    }
}

#[test]
fn answers() {
    assert_eq!(
        text(subscribed(1, "a.0-1")),
        r#"{"id":1,"ok":{"cursor":"a.0-1"}}"#
    );
    assert_eq!(text(done(2)), r#"{"id":2,"ok":{}}"#);
    let form = ResultForm {
        channel: "/a".to_owned(),
        outcome: Ok((7, "a.0-9".to_owned(), true)),
    };
    assert_eq!(
        text(published(3, &form)),
        r#"{"id":3,"ok":{"channel":"/a","offset":7,"cursor":"a.0-9","duplicate":true}}"#
    );
    let rejection = Rejection::new(Code::Overloaded, "busy");
    let form = ResultForm {
        outcome: Err(rejection.clone()),
        ..form
    };
    let told = r#"{"id":3,"error":{"code":"overloaded","detail":"busy"}}"#;
    assert_eq!(text(published(3, &form)), told);
    let nameless = Refused {
        id: None,
        rejection,
    };
    assert_eq!(
        text(refused(&nameless)),
        r#"{"error":{"code":"overloaded","detail":"busy"}}"#
    );
}

#[test]
fn deliveries() {
    assert_eq!(
        text(events(1, br#"{"offset":1},{"offset":2}"#, "a.0-2")),
        r#"{"subscription":1,"events":[{"offset":1},{"offset":2}],"cursor":"a.0-2"}"#
    );
    assert_eq!(
        text(gap(0, br#"{"gap":{"channel":"/a"},"cursor":"a.0-3"}"#)),
        r#"{"subscription":0,"gap":{"channel":"/a"},"cursor":"a.0-3"}"#
    );
    assert_eq!(
        text(progress(1, "a.0-4")),
        r#"{"subscription":1,"cursor":"a.0-4"}"#
    );
    let error = Rejection::new(Code::CursorAhead, "ahead");
    let ending = Ending {
        error: Some(&error),
        reason: "cursor_ahead",
        retry_ms: 1_000,
        cursor: Some("a.0-4"),
    };
    let told: Vec<_> = ended(1, &ending).into_iter().map(text).collect();
    assert_eq!(
        told,
        [
            r#"{"subscription":1,"error":{"code":"cursor_ahead","detail":"ahead"}}"#,
            r#"{"subscription":1,"end":{"reason":"cursor_ahead","retry_ms":1000},"cursor":"a.0-4"}"#
        ]
    );
    assert_eq!(
        text(closing("drain", 5)),
        r#"{"end":{"reason":"drain","retry_ms":5}}"#
    );
}
