//! Limits and quotas of clients, and whose a request is that comes from a proxy.

use halley_http::HttpConfig;
use halley_log::quotas::QuotaConfig;
use halley_net::Proxies;
use halley_wire::limits::Limits;

use serde_json::json;

use crate::harness::{Answer, Node, Socket, Stream};

/// Refused for a while, and told for how long.
fn is_limited(answer: &Answer) -> bool {
    let seconds = answer.header("retry-after").parse::<u64>();
    answer.status == 429
        && answer.code() == "rate_limited"
        && seconds.is_ok_and(|seconds| seconds > 0)
}

fn behind_proxies() -> HttpConfig {
    HttpConfig {
        proxies: Proxies::read(["127.0.0.0/8"]).expect("a network"),
        ..HttpConfig::default()
    }
}

#[tokio::test]
async fn connections_beyond_a_quota_are_told_so_until_one_ends() {
    let quotas = QuotaConfig {
        connections: 1,
        ..QuotaConfig::default()
    };
    let node = Node::limited(HttpConfig::default(), quotas);
    let mut stream = Stream::open(&node, "/v1/sse/a", "").await;
    stream.block().await.expect("an opening");
    for path in ["/v1/poll/a?wait=0", "/v1/history/a", "/v1/stream/a"] {
        let mut client = node.connect().await;
        let request = format!("GET {path} HTTP/1.1\r\nhost: a\r\n\r\n");
        client.send(request.as_bytes()).await;
        let answer = client.answer().await;
        assert!(is_limited(&answer), "{path} {answer:?}");
        assert!(client.closed().await);
    }
    let mut later = Stream::open(&node, "/v1/sse/a", "").await;
    assert_eq!(later.head.status, 200, "an EventSource would give up");
    assert!(later.block_at_end().await, "it says when to come back");
    drop(stream);
    while node.get("/v1/poll/a?wait=0", "").await.status == 429 {}
}

#[tokio::test]
async fn subscriptions_count_for_whom_a_trusted_proxy_names() {
    let quotas = QuotaConfig {
        subscriptions: 1,
        connections: 1,
        ..QuotaConfig::default()
    };
    let node = Node::limited(behind_proxies(), quotas);
    let of = |last: u8| format!("x-forwarded-for: 6.6.6.6, 192.0.2.{last}\r\n");
    let mut first = Stream::open(&node, "/v1/sse/a", &of(1)).await;
    first.block().await.expect("an opening");
    let second = node.get("/v1/poll/a?wait=0", &of(1)).await;
    assert!(is_limited(&second), "{second:?}");
    assert_eq!(node.get("/v1/poll/a?wait=0", &of(2)).await.status, 200);
    node.publish("/a", "1").await;
    assert!(first.news().await.data.contains("\"data\":1"));
    drop(first);
    while node.get("/v1/poll/a?wait=0", &of(1)).await.status == 429 {}
}

#[tokio::test]
async fn publishes_and_new_channels_have_rates() {
    let quotas = QuotaConfig {
        publishes_per_second: 1,
        channels_per_minute: 2,
        ..QuotaConfig::default()
    };
    let node = Node::limited(behind_proxies(), quotas);
    let of = |last: u8| format!("forwarded: for=192.0.2.{last}\r\n");
    let batch = vec![r#"{"channel":"/a","data":1}"#; 512].join(",");
    let all = node
        .post("/v1/publish", &of(1), &format!("[{batch}]"))
        .await;
    assert_eq!(all.json().as_array().map(Vec::len), Some(512));
    let more = node.post("/v1/publish/a", &of(1), "1").await;
    assert!(is_limited(&more), "{more:?}");
    for (channel, status) in [("b", 200), ("a", 200), ("c", 200), ("d", 429), ("b", 200)] {
        let answer = node
            .post(&format!("/v1/publish/{channel}"), &of(2), "1")
            .await;
        assert_eq!(answer.status, status, "{channel} {answer:?}");
    }
    let batch = ["a", "e", "a"].map(|name| format!(r#"{{"channel":"/{name}","data":1}}"#));
    let batch = node
        .post("/v1/publish", &of(2), &format!("[{}]", batch.join(",")))
        .await;
    let refused = batch.json();
    let refused = refused.as_array().expect("a result for each");
    let wait = refused[1]["error"]["retry_ms"].as_u64();
    assert!(
        wait.is_some_and(|ms| (1..=30_000).contains(&ms)),
        "{wait:?}"
    );
    let refused: Vec<_> = refused
        .iter()
        .map(|one| one["error"]["code"].as_str())
        .collect();
    assert_eq!(refused, [None, Some("rate_limited"), None]);
}

#[tokio::test]
async fn who_has_too_many_connections_takes_no_place_from_others() {
    let config = HttpConfig {
        proxy_protocol: true,
        connections_max: 2,
        refusals_max: 4,
        ..HttpConfig::default()
    };
    let quotas = QuotaConfig {
        connections: 1,
        ..QuotaConfig::default()
    };
    let node = Node::limited(config, quotas);
    let said =
        |last: u8, words: &str| format!("PROXY TCP4 192.0.2.{last} 10.0.0.1 5000 80\r\n{words}");
    let mut crowd = Vec::new();
    for _ in 0..8 {
        let mut client = node.connect().await;
        client
            .send(said(1, "GET /v1/poll/a HTTP/1.1\r\n").as_bytes())
            .await;
        crowd.push(client);
    }
    let mut other = node.connect().await;
    let request = "GET /v1/poll/a?wait=0 HTTP/1.1\r\nhost: a\r\n\r\n";
    other.send(said(2, request).as_bytes()).await;
    assert_eq!(other.answer().await.status, 200);
}

#[tokio::test]
async fn the_proxy_protocol_is_all_or_nothing() {
    let config = HttpConfig {
        proxy_protocol: true,
        ..HttpConfig::default()
    };
    let quotas = QuotaConfig {
        subscriptions: 1,
        ..QuotaConfig::default()
    };
    let node = Node::limited(config, quotas);
    let mut held = Vec::new();
    for (last, status) in [(1, 200), (1, 429), (2, 200)] {
        let mut client = node.connect().await;
        let request = "GET /v1/stream/a HTTP/1.1\r\nhost: a\r\n\r\n";
        let request = format!("PROXY TCP4 192.0.2.{last} 10.0.0.1 5000 80\r\n{request}");
        client.send(request.as_bytes()).await;
        assert_eq!(client.head().await.status, status);
        held.push(client);
    }
    let mut bare = node.connect().await;
    bare.send(b"GET /v1/poll/a?wait=0 HTTP/1.1\r\nhost: a\r\n\r\n")
        .await;
    assert!(bare.closed().await);
}

#[tokio::test]
async fn limits_are_the_operators_and_errors_name_them() {
    let limits = Limits {
        payload_bytes: 5,
        body_bytes: 100,
        batch_events: 2,
        answer_events: 3,
        channels: 1,
        patterns: 0,
        socket_subscriptions: 1,
        type_bytes: 4,
        id_bytes: 4,
        headers: 1,
        key_bytes: 4,
        callback_bytes: 8,
        ..Limits::CONTRACT
    };
    let node = Node::configured(HttpConfig {
        limits,
        ..HttpConfig::default()
    })
    .await;
    for (headers, body, status, told) in [
        ("", "123456", 413, "at most 5"),
        ("", &*"1".repeat(101), 413, "at most 100"),
        ("halley-event-type: quote\r\n", "1", 400, "1 to 4"),
        ("halley-event-id: 12345\r\n", "1", 400, "1 to 4"),
        ("idempotency-key: 12345\r\n", "1", 400, "1 to 4"),
        (
            "halley-header-a: 1\r\nhalley-header-b: 1\r\n",
            "1",
            400,
            "at most 1",
        ),
    ] {
        let answer = node.post("/v1/publish/a", headers, body).await;
        let detail = answer.json()["detail"].to_string();
        assert!(
            answer.status == status && detail.contains(told),
            "{answer:?}"
        );
    }
    let three = r#"[{"channel":"/a","data":1},{"channel":"/a","data":1},{}]"#;
    assert_eq!(node.post("/v1/publish", "", three).await.status, 413);
    for (path, told) in [
        ("/v1/poll?wait=0&channel=/a&channel=/b", "at most 1"),
        ("/v1/poll?wait=0&channel=/a/*", "at most 0"),
        ("/v1/poll/a?wait=0&limit=4", "from 1 to 3"),
        ("/v1/history/a?limit=4", "from 1 to 3"),
        ("/v1/jsonp/a?wait=0&callback=longer.name", "at most 8"),
    ] {
        let answer = node.get(path, "").await;
        let detail = answer.json()["detail"].to_string();
        assert!(
            answer.status == 400 && detail.contains(told),
            "{path} {answer:?}"
        );
    }
    node.post("/v1/publish/a", "", "1").await;
    let mut socket = Socket::open(&node, "/v1/ws/a").await;
    let second = json!({"id": 1, "subscribe": {"channels": ["/a"]}});
    socket.ask(second).await;
    let refused = socket.told_of("error").await;
    let detail = refused["error"]["detail"].to_string();
    assert!(detail.contains("1 subscriptions are open"), "{refused}");
}

#[tokio::test]
async fn clients_of_bayeux_have_the_same_quotas() {
    let quotas = QuotaConfig {
        channels_per_minute: 1,
        subscriptions: 1,
        ..QuotaConfig::default()
    };
    let node = Node::limited(HttpConfig::default(), quotas);
    let post =
        async |message: serde_json::Value| node.post("/bayeux", "", &message.to_string()).await;
    let client = post(json!({"channel": "/meta/handshake"})).await.json()[0]["clientId"].clone();
    let publish = |channel| json!({"channel": channel, "clientId": client, "data": 1});
    assert_eq!(post(publish("/a")).await.json()[0]["successful"], true);
    let told = post(publish("/b")).await.json();
    assert_eq!(told[0]["error"], "429:/b:rate_limited");
    post(json!({"channel": "/meta/subscribe", "clientId": client, "subscription": "/a"})).await;
    let mut stream = Stream::open(&node, "/v1/sse/a", "").await;
    stream.block().await.expect("an opening");
    // An answer in its place would confirm the one before.
    let refused = post(json!({"channel": "/meta/connect", "clientId": client})).await;
    assert_eq!(
        (refused.status, refused.code().as_ref()),
        (429, "rate_limited")
    );
}
