//! Who may do what over HTTP, on every transport: what a token grants, for as long as it is good, and nothing else.

use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use halley_auth::{
    Access, AuthConfig, Grants, KeySet, Keyring, Minted, SigningKey, Template, Templates, Verb,
};
use halley_env::{Clock as _, Env, SystemClock};
use halley_http::HttpConfig;
use halley_wire::request::interest;
use serde_json::{Value, json};

use crate::harness::{Growing, HANDSHAKE, Node, Socket, Stream};

pub(crate) const SECRET: &str =
    r#"{"kty":"oct","k":"AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8"}"#;

/// A node that knows the key of [`token`]; `/news` may be read by everybody.
pub(crate) async fn guarded(cookie: Option<&str>, origins: &[&str]) -> Node {
    Node::configured(config(cookie, origins)).await
}

pub(crate) fn config(cookie: Option<&str>, origins: &[&str]) -> HttpConfig {
    let keys = Keyring::default();
    let _slot = keys.add(KeySet::parse(SECRET).expect("a secret"));
    let news = Template::parse("/news").expect("a channel");
    let config = AuthConfig {
        keys,
        anonymous: Templates([vec![news], Vec::new(), Vec::new()]),
        cookie: cookie.map(str::to_owned),
        ..AuthConfig::default()
    };
    HttpConfig {
        access: Access::new(config, Env::system()),
        cors_origins: origins.iter().map(ToString::to_string).collect(),
        ..HttpConfig::default()
    }
}

/// A token of `subject` for so many seconds, with rights such as `subscribe /a/**`.
pub(crate) fn token(subject: &str, seconds: u64, rights: &[&str]) -> String {
    let now = SystemClock::new().wall_ms() / 1_000;
    token_between(subject, (now, now + seconds), rights)
}

/// The same, issued and ending at these seconds since the Unix epoch.
pub(crate) fn token_between(subject: &str, (issued, ends): (u64, u64), rights: &[&str]) -> String {
    let mut grants = Grants::default();
    for right in rights {
        let (verb, text) = right.split_once(' ').expect("a verb and a channel");
        let verb = Verb::ALL.into_iter().find(|known| known.as_str() == verb);
        grants.add(verb.expect("a verb"), interest(text).expect("an interest"));
    }
    let minted = Minted {
        subject: Some(subject.into()),
        issued,
        ends,
        grants,
        ..Minted::default()
    };
    let key = SigningKey::parse(SECRET).expect("a secret");
    key.sign(&minted).expect("signed")
}

pub(crate) fn bearer(token: &str) -> String {
    format!("authorization: Bearer {token}\r\n")
}

#[tokio::test]
async fn every_path_asks_for_its_right_and_names_what_is_missing() {
    let node = guarded(None, &[]).await;
    let wrong = token("anna", 60, &["subscribe /b", "publish /b", "manage /b"]);
    let broken = format!("{wrong}x");
    let right = token("anna", 60, &["subscribe /a", "publish /a", "manage /a"]);
    let upgrade = format!("GET /v1/ws/a HTTP/1.1\r\nhost: a\r\n{HANDSHAKE}");
    let asked = [
        ("subscribe", "GET /v1/poll/a?wait=0 HTTP/1.1\r\nhost: a\r\n"),
        (
            "subscribe",
            "GET /v1/poll?channel=/b&channel=/a&wait=0 HTTP/1.1\r\nhost: a\r\n",
        ),
        ("subscribe", "GET /v1/history/a HTTP/1.1\r\nhost: a\r\n"),
        ("subscribe", "GET /v1/sse/a HTTP/1.1\r\nhost: a\r\n"),
        ("subscribe", "GET /v1/stream/a HTTP/1.1\r\nhost: a\r\n"),
        ("subscribe", "GET /v1/multipart/a HTTP/1.1\r\nhost: a\r\n"),
        (
            "subscribe",
            "GET /v1/iframe/a?callback=x HTTP/1.1\r\nhost: a\r\n",
        ),
        ("subscribe", &upgrade),
        (
            "publish",
            "POST /v1/publish/a HTTP/1.1\r\nhost: a\r\ncontent-length: 0\r\ncontent-type: text/plain\r\n",
        ),
        ("manage", "DELETE /v1/channels/a HTTP/1.1\r\nhost: a\r\n"),
    ];
    for (verb, head) in asked {
        let ask = async |shown: &str| {
            let mut client = node.connect().await;
            client.send(format!("{head}{shown}\r\n").as_bytes()).await;
            client.head().await
        };
        let nobody = ask("").await;
        assert_eq!(
            (nobody.status, nobody.header("www-authenticate")),
            (401, "Bearer"),
            "{head}"
        );
        let bad = ask(&bearer(&broken)).await;
        let challenge = bad.header("www-authenticate");
        assert_eq!(
            (bad.status, challenge),
            (401, "Bearer error=\"invalid_token\""),
            "{head}"
        );
        assert_eq!(ask(&bearer(&wrong)).await.status, 403, "{head}");
        let mut client = node.connect().await;
        client
            .send(format!("{head}{}\r\n", bearer(&wrong)).as_bytes())
            .await;
        let detail = client.answer().await.json()["detail"].to_string();
        assert!(detail.contains(verb) && detail.contains("/a"), "{detail}");
        let status = ask(&bearer(&right)).await.status;
        let has_b = head.contains("/b&");
        assert!(
            [101, 200, 204, 403].contains(&status) && (status == 403) == has_b,
            "{head}{status}"
        );
    }
    for open in [
        "/halley.js",
        "/halley.mjs",
        "/halley/1/halley.js",
        "/halley/1/halley.d.ts",
    ] {
        assert_eq!(node.get(open, "").await.status, 200, "{open}");
    }
    let preflight = "OPTIONS /v1/channels/a HTTP/1.1\r\nhost: a\r\n\r\n";
    assert_eq!(node.request(preflight).await.status, 204);
}

#[tokio::test]
async fn the_first_token_counts_and_nobody_with_a_bad_one_is_nobody() {
    let node = guarded(None, &[]).await;
    let good = token("anna", 60, &["subscribe /a"]);
    let poll = |query: String| format!("/v1/poll/a?wait=0{query}");
    let status = async |query: String, headers: &str| node.get(&poll(query), headers).await.status;
    assert_eq!(status(format!("&token={good}"), "").await, 200);
    assert_eq!(status(format!("&tok%65n={good}"), "").await, 200);
    assert_eq!(status(format!("&token={good}&token={good}"), "").await, 401);
    assert_eq!(status(format!("&token={good}"), &bearer("bad")).await, 401);
    assert_eq!(status("&token=bad".into(), &bearer(&good)).await, 200);
    assert_eq!(
        status(String::new(), &format!("authorization: bearer  {good}\r\n")).await,
        200
    );
    let two = format!("{}{}", bearer(&good), bearer(&good));
    assert_eq!(status(String::new(), &two).await, 401);
    // A proxy's own business.
    let basic = "authorization: Basic dTpw\r\n";
    assert_eq!(node.get("/v1/poll/news?wait=0", basic).await.status, 200);
    assert_eq!(node.get("/v1/poll/news?wait=0", "").await.status, 200);
    assert_eq!(
        node.get("/v1/poll/news?wait=0", &bearer("bad"))
            .await
            .status,
        401
    );
    assert_eq!(
        node.get("/v1/poll/news?wait=0&token=", "").await.status,
        401
    );
    let script = node
        .get(&format!("/v1/jsonp/a?wait=0&token={good}"), "")
        .await;
    assert!(
        script.text().contains("\"status\":\"unchanged\""),
        "{script:?}"
    );
    let script = node.get("/v1/jsonp/a?wait=0", "").await;
    assert!(
        script.text().contains("\"code\":\"unauthenticated\""),
        "{script:?}"
    );
}

#[tokio::test]
async fn a_cookie_counts_for_own_pages_only() {
    let node = guarded(Some("session"), &["https://app.example"]).await;
    let good = token("anna", 60, &["subscribe /a", "publish /a"]);
    let cookie = format!("cookie: x=1; session={good}; session=bad\r\n");
    let ways = [
        ("sec-fetch-site: same-origin\r\n", true),
        (
            "origin: https://app.example\r\nsec-fetch-site: cross-site\r\n",
            true,
        ),
        ("origin: http://a\r\n", true),
        // The same host by another scheme.
        ("origin: https://a\r\nsec-fetch-site: cross-site\r\n", false),
        ("", false),
        ("sec-fetch-site: none\r\n", false),
        ("sec-fetch-site: same-site\r\n", false),
        ("origin: null\r\n", false),
        ("origin: null\r\nsec-fetch-site: same-origin\r\n", false),
        (
            "origin: https://evil.example\r\nsec-fetch-site: cross-site\r\n",
            false,
        ),
    ];
    for (headers, counts) in ways {
        let answer = node
            .get("/v1/poll/a?wait=0", &format!("{cookie}{headers}"))
            .await;
        assert_eq!(answer.status, if counts { 200 } else { 401 }, "{headers}");
        let socket = format!("{HANDSHAKE}{cookie}{headers}");
        let mut client = node.connect().await;
        client
            .send(format!("GET /v1/ws/a HTTP/1.1\r\nhost: a\r\n{socket}\r\n").as_bytes())
            .await;
        let status = client.head().await.status;
        assert_eq!(status == 101, counts, "{headers}{status}");
        assert!([101, 401, 403].contains(&status), "{headers}{status}");
        let form = format!("{cookie}{headers}content-type: text/plain\r\n");
        let status = node.post("/v1/publish/a", &form, "x").await.status;
        assert_eq!(status == 200, counts, "{headers}{status}");
    }
    // Every page can load a script, with all cookies.
    let own = format!("{cookie}sec-fetch-site: same-origin\r\n");
    let script = node.get("/v1/jsonp/a?wait=0", &own).await;
    assert!(script.text().contains("unauthenticated"), "{script:?}");
    // Browsers send other cookies of the domain as they were set: here in UTF-8, and in Latin-1.
    for other in [&b"Z\xc3\xbcrich"[..], b"Z\xfcrich"] {
        let before = b"GET /v1/poll/a?wait=0 HTTP/1.1\r\nhost: a\r\ncookie: city=";
        let behind = format!("; session={good}\r\nsec-fetch-site: same-origin\r\n\r\n");
        let mut client = node.connect().await;
        client
            .send(&[before, other, behind.as_bytes()].concat())
            .await;
        assert_eq!(client.answer().await.status, 200, "{other:?}");
    }
    // One that was taken back is none.
    let cleared = "cookie: session=\r\nsec-fetch-site: same-origin\r\n";
    assert_eq!(node.get("/v1/poll/news?wait=0", cleared).await.status, 200);
    // A bad token before it is not replaced by it.
    let both = format!("{own}{}", bearer("bad"));
    assert_eq!(node.get("/v1/poll/a?wait=0", &both).await.status, 401);
}

/// Publishes the numbers from `first` on until `is_over`; the last one.
async fn publishing(node: &Node, first: u64, is_over: impl Fn() -> bool) -> u64 {
    let publisher = bearer(&token("back end", 60, &["publish /a"]));
    let mut number = first;
    while !is_over() {
        let answer = node
            .post("/v1/publish/a", &publisher, &number.to_string())
            .await;
        assert_eq!(answer.status, 200, "{answer:?}");
        number += 1;
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    number - 1
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_is_open_ends_with_its_token_and_goes_on_with_another() {
    let node = Arc::new(guarded(None, &[]).await);
    let ended = Arc::new(AtomicUsize::new(0));
    const READERS: usize = 12;
    let mut readers = Vec::new();
    for reader in 0..READERS {
        let (node, ended) = (Arc::clone(&node), Arc::clone(&ended));
        readers.push(tokio::spawn(async move {
            // Some read through a stream, some through polls; all at the same time.
            let mut numbers = Vec::new();
            let mut cursor = "earliest".to_owned();
            for life in 0..3 {
                let token = token(&format!("u{reader}"), 4, &["subscribe /a"]);
                let target = format!("/v1/stream/a?since={cursor}");
                let text = Growing::open(&node, &target, &bearer(&token)).await;
                assert_eq!(text.head.status, 200);
                let text = text.rest().await;
                let lines = text
                    .lines()
                    .map(|line| serde_json::from_str(line).expect("JSON"));
                let lines: Vec<Value> = lines.collect();
                let last = lines.last().expect("it says why it ends");
                assert_eq!(last["end"]["reason"], "token_expired", "{life}: {last}");
                cursor = last["cursor"].as_str().expect("a cursor").to_owned();
                numbers.extend(lines.iter().filter_map(|line| line["data"].as_u64()));
            }
            ended.fetch_add(1, Relaxed);
            numbers
        }));
    }
    let all = || ended.load(Relaxed) == READERS;
    let last = publishing(&node, 1, all).await;
    for reader in readers {
        let numbers = reader.await.expect("no panic");
        let told = *numbers.last().expect("events");
        assert_eq!(numbers, (1..=told).collect::<Vec<_>>());
        assert!(told > last / 2, "{told} of {last}");
    }
}

#[tokio::test]
async fn a_held_poll_and_an_event_stream_end_with_their_token() {
    let node = guarded(None, &[]).await;
    let shown = bearer(&token("anna", 4, &["subscribe /a"]));
    let mut stream = Stream::open(&node, "/v1/sse/a", &shown).await;
    let poll = node.get("/v1/poll/a?wait=60", &shown).await;
    assert_eq!(
        (poll.status, poll.code().as_str()),
        (401, "unauthenticated")
    );
    while stream.block().await.is_some() {}
    assert_eq!(node.get("/v1/sse/a", &shown).await.status, 401);
}

#[tokio::test]
async fn who_comes_before_tokens_can_be_checked_is_told_when_to_come_back() {
    // Whose keys nobody has asked for yet.
    let auth = AuthConfig {
        jwks_url: Some("http://localhost/keys".into()),
        ..AuthConfig::default()
    };
    let node = Node::configured(HttpConfig {
        access: Access::new(auth, Env::system()),
        ..HttpConfig::default()
    })
    .await;
    let good = token("anna", 60, &["subscribe /a"]);
    let ask = async |path: &str| node.get(&format!("{path}token={good}"), "").await;
    let stream = ask("/v1/sse/a?").await;
    assert_eq!(stream.status, 200, "{stream:?}");
    assert!(stream.text().starts_with("retry: "), "{stream:?}");
    let frame = ask("/v1/iframe/a?callback=x&").await;
    assert_eq!(frame.status, 200, "{frame:?}");
    assert!(frame.text().contains("\"retry_ms\":"), "{frame:?}");
    // Whoever can read a status is told by it, and so is whoever asks for what can never be.
    assert_eq!(ask("/v1/stream/a?").await.status, 503);
    assert_eq!(ask("/v1/sse/a?padding=x&").await.status, 400);
}

#[tokio::test]
async fn a_poll_that_is_asked_again_shows_its_token_again() {
    let keys = Keyring::default();
    let slot = keys.add(KeySet::parse(SECRET).expect("a secret"));
    let auth = AuthConfig {
        keys,
        ..AuthConfig::default()
    };
    let node = Node::configured(HttpConfig {
        access: Access::new(auth, Env::system()),
        ..HttpConfig::default()
    })
    .await;
    let shown = bearer(&token("anna", 600, &["subscribe /b"]));
    let ask = format!("GET /v1/poll/a?since=z.0-1&wait=20 HTTP/1.1\r\nhost: a\r\n{shown}\r\n");
    let mut client = node.connect().await;
    for _ in 0..3 {
        client.send(ask.as_bytes()).await;
        assert_eq!(client.answer().await.status, 403);
    }
    slot.renew(KeySet::default());
    client.send(ask.as_bytes()).await;
    assert_eq!(client.answer().await.status, 401);
}

#[tokio::test]
async fn a_socket_goes_on_with_another_token_of_the_same_subject() {
    let node = guarded(None, &[]).await;
    let first = token("anna", 6, &["subscribe /a", "subscribe /b", "publish /a"]);
    let mut socket = Socket::open(&node, &format!("/v1/ws?token={first}")).await;
    let subscribe =
        |id: u64, channel: &str| json!({"id": id, "subscribe": {"channels": [channel]}});
    socket.ask(subscribe(1, "/a")).await;
    assert!(socket.told().await["ok"]["cursor"].is_string());
    socket.ask(subscribe(2, "/b")).await;
    assert!(socket.told().await["ok"]["cursor"].is_string());
    socket.ask(subscribe(3, "/c")).await;
    assert_eq!(socket.told().await["error"]["code"], "forbidden");

    let shown = |id: u64, token: &str| json!({"id": id, "token": token});
    socket.ask(shown(4, "bad")).await;
    assert_eq!(socket.told().await["error"]["code"], "unauthenticated");
    socket
        .ask(shown(5, &token("bert", 60, &["subscribe /a"])))
        .await;
    assert_eq!(socket.told().await["error"]["code"], "forbidden");
    // What the new one does not cover ends, the rest goes on beyond the end of the old one.
    socket
        .ask(shown(
            6,
            &token("anna", 60, &["subscribe /a", "publish /a"]),
        ))
        .await;
    let error = socket.told().await;
    assert_eq!(
        (&error["subscription"], &error["error"]["code"]),
        (&json!(2), &json!("forbidden"))
    );
    let end = socket.told().await;
    assert_eq!(end["end"]["reason"], "forbidden");
    assert!(end["cursor"].is_string(), "{end}");
    assert_eq!(socket.told().await, json!({"id": 6, "ok": {}}));
    // Until the first one would have ended.
    let old = bearer(&first);
    while node.get("/v1/poll/a?wait=0", &old).await.status == 200 {
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    socket
        .ask(json!({"id": 7, "publish": {"channel": "/a", "data": 1}}))
        .await;
    let events = socket.told_of("events").await;
    assert_eq!(events["events"][0]["data"], 1);
    socket
        .ask(json!({"id": 8, "publish": {"channel": "/b", "data": 1}}))
        .await;
    assert_eq!(socket.told_of("error").await["error"]["code"], "forbidden");

    // Whoever has shown nothing but a bad one is not taken for somebody without.
    let mut socket = Socket::open(&node, "/v1/ws").await;
    for (id, message) in [(1, shown(1, "bad")), (2, subscribe(2, "/news"))] {
        socket.ask(message).await;
        let told = socket.told().await;
        let code = (&told["id"], &told["error"]["code"]);
        assert_eq!(code, (&json!(id), &json!("unauthenticated")));
    }
    socket.ask(shown(3, &token("anna", 60, &[]))).await;
    assert_eq!(socket.told().await, json!({"id": 3, "ok": {}}));
    socket.ask(subscribe(4, "/news")).await;
    assert!(socket.told().await["ok"]["cursor"].is_string());

    // One that nobody renews tells each subscription where it was, and ends.
    let short = token("anna", 4, &["subscribe /a"]);
    let mut socket = Socket::open(&node, &format!("/v1/ws/a?token={short}")).await;
    let end = socket.told_of("end").await;
    assert_eq!(
        (&end["subscription"], &end["end"]["reason"]),
        (&json!(0), &json!("token_expired"))
    );
    assert!(end["cursor"].is_string());
    assert_eq!(socket.closed().await, (4401, "token_expired".to_owned()));
}

#[tokio::test]
async fn each_event_of_a_batch_needs_its_right_and_keys_are_a_subject_s_own() {
    let node = guarded(None, &[]).await;
    let anna = bearer(&token("anna", 60, &["publish /a"])) + "content-type: application/json\r\n";
    let batch =
        r#"[{"channel":"/a","data":1},{"channel":"/b","data":2},{"channel":"/a","data":3}]"#;
    let results = node.post("/v1/publish", &anna, batch).await.json();
    assert_eq!(
        (&results[0]["offset"], &results[2]["offset"]),
        (&json!(1), &json!(2))
    );
    assert_eq!(results[1]["error"]["code"], "forbidden");
    let bert = bearer(&token("bert", 60, &["publish /a"]));
    for (who, offset, duplicate) in [(&anna, 3, false), (&anna, 3, true), (&bert, 4, false)] {
        let keyed = format!("{who}idempotency-key: k\r\n");
        let result = node.post("/v1/publish/a", &keyed, "1").await.json();
        assert_eq!(
            (&result["offset"], &result["duplicate"]),
            (&json!(offset), &json!(duplicate))
        );
        // A user's keys are the same in JSON.
        let body = r#"{"channel":"/a","data":1,"key":"k"}"#;
        let again = node.post("/v1/publish", who, body).await.json();
        assert_eq!(
            (&again["offset"], &again["duplicate"]),
            (&json!(offset), &json!(true))
        );
    }
}

#[tokio::test]
async fn streams_with_tokens_of_their_own_are_still_served_together() {
    const STREAMS: usize = 20;
    let node = Node::configured(HttpConfig {
        streams_together_from: 1,
        ..config(None, &[])
    })
    .await;
    let mut streams = Vec::new();
    for number in 0..STREAMS {
        // One of them ends soon, and concerns nobody else.
        let seconds = if number == 7 { 6 } else { 60 };
        let shown = bearer(&token(&format!("u{number}"), seconds, &["subscribe /a"]));
        let mut stream = Stream::open(&node, "/v1/sse/a", &shown).await;
        while stream.block().await.expect("it opens").id.is_empty() {}
        streams.push(stream);
    }
    while node.subscriptions().await != 1 {
        tokio::task::yield_now().await;
    }
    let mut short = streams.remove(7);
    while short.block().await.is_some() {}
    let publisher = bearer(&token("back end", 60, &["publish /a"]));
    node.post("/v1/publish/a", &publisher, "1").await;
    for stream in &mut streams {
        assert!(stream.news().await.data.contains("\"data\":1"));
    }
    assert_eq!(node.subscriptions().await, 1);
}
