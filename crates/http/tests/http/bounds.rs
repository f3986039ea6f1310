//! Time limits, bounds of connections, slow readers and going down.

use std::{sync::Arc, time::Duration};

use halley_env::Env;
use halley_http::HttpConfig;
use halley_shard::Settings;

use crate::harness::{Leaping, Node, Socket, Stream};

const SHORT: Duration = Duration::from_millis(100);

#[tokio::test]
async fn a_head_that_does_not_come_is_answered_408() {
    let node = Node::configured(HttpConfig {
        head_time: SHORT,
        ..HttpConfig::default()
    })
    .await;
    let mut client = node.connect().await;
    client.send(b"GET /v1/poll/a HTTP/1.1\r\nhost: a\r\n").await;
    let answer = client.answer().await;
    assert_eq!((answer.status, &*answer.code()), (408, "request_timeout"));
    assert!(client.closed().await);
    let mut silent = node.connect().await;
    assert!(
        silent.closed().await,
        "a connection without a request ends as well"
    );
}

#[tokio::test]
async fn a_second_head_has_its_time_from_its_first_byte() {
    let node = Node::configured(HttpConfig {
        head_time: SHORT,
        ..HttpConfig::default()
    })
    .await;
    let mut client = node.connect().await;
    client
        .send(b"GET /v1/nowhere HTTP/1.1\r\nhost: a\r\n\r\n")
        .await;
    assert_eq!(client.answer().await.status, 404);
    client.send(b"G").await;
    assert_eq!(client.answer().await.status, 408);
}

#[tokio::test]
async fn a_body_that_does_not_come_is_answered_408() {
    let node = Node::configured(HttpConfig {
        body_time: SHORT,
        ..HttpConfig::default()
    })
    .await;
    let mut client = node.connect().await;
    client
        .send(b"POST /v1/publish/a HTTP/1.1\r\nhost: a\r\ncontent-length: 5\r\n\r\n12")
        .await;
    let answer = client.answer().await;
    assert_eq!((answer.status, &*answer.code()), (408, "request_timeout"));
    assert!(client.closed().await);
}

#[tokio::test]
async fn an_idle_connection_ends_quietly() {
    let node = Node::configured(HttpConfig {
        idle_time: SHORT,
        ..HttpConfig::default()
    })
    .await;
    let mut client = node.connect().await;
    client
        .send(b"GET /v1/nowhere HTTP/1.1\r\nhost: a\r\n\r\n")
        .await;
    assert_eq!(client.answer().await.status, 404);
    assert!(client.closed().await);
}

#[tokio::test]
async fn a_body_beyond_the_limit_is_refused_before_it_is_read() {
    let node = Node::start().await;
    let mut client = node.connect().await;
    client
        .send(b"POST /v1/publish/a HTTP/1.1\r\nhost: a\r\ncontent-length: 1048577\r\n\r\n")
        .await;
    assert_eq!(client.answer().await.code(), "payload_too_large");

    let mut client = node.connect().await;
    client
        .send(b"POST /v1/publish/a HTTP/1.1\r\nhost: a\r\ntransfer-encoding: chunked\r\n\r\n")
        .await;
    let mut chunk = b"10000\r\n".to_vec();
    chunk.resize(chunk.len() + 0x1_0000, b'x');
    chunk.extend_from_slice(b"\r\n");
    for _ in 0..20 {
        client.send(&chunk).await;
    }
    let answer = client.answer().await;
    assert_eq!(
        (answer.status, &*answer.code()),
        (413, "payload_too_large"),
        "never ended, read so far"
    );
    let problem = answer.json();
    let words = problem["detail"].as_str().expect("a text").split(' ');
    let numbers: Vec<u64> = words.filter_map(|word| word.parse().ok()).collect();
    assert!(
        matches!(numbers[..], [0x10_0001..=0x11_0000, 0x10_0000]),
        "{problem}"
    );
}

#[tokio::test]
async fn connections_beyond_the_bound_are_told_to_come_back() {
    let config = HttpConfig {
        connections_max: 1,
        ..HttpConfig::default()
    };
    let node = Node::configured(config).await;
    let stream = Stream::open(&node, "/v1/sse/a", "").await;
    let mut client = node.connect().await;
    client
        .send(b"GET /v1/poll/a HTTP/1.1\r\nhost: a\r\n\r\n")
        .await;
    let answer = client.answer().await;
    assert_eq!((answer.status, &*answer.code()), (503, "overloaded"));
    assert!(!answer.header("retry-after").is_empty());
    assert!(client.closed().await);
    let mut refused = Stream::open(&node, "/v1/sse/a", "").await;
    assert_eq!(
        refused.head.status, 200,
        "an EventSource would give up at 503"
    );
    assert!(
        refused
            .head
            .header("content-length")
            .parse::<usize>()
            .is_ok_and(|bytes| bytes > 0)
    );
    drop(stream);
    let mut status = 503;
    while status == 503 {
        status = node.get("/v1/poll/a?wait=0", "").await.status;
    }
    assert_eq!(status, 200, "the place is free again");
    assert!(refused.block_at_end().await);
}

#[tokio::test]
async fn quiet_streams_give_signs_of_life_that_carry_the_cursor() {
    let node = Node::configured(HttpConfig {
        keepalive: SHORT,
        ..HttpConfig::default()
    })
    .await;
    let mut stream = Stream::open(&node, "/v1/sse/a?padding=100", "").await;
    stream.block().await.expect("an opening");
    let first = stream.block().await.expect("a cursor at once");
    let elsewhere = node.publish("/b", "1").await;
    let mut last = first.clone();
    while last.id == first.id {
        last = stream.block().await.expect("a sign of life");
        assert_eq!(last.event, "cursor");
    }
    assert_eq!(last.id, elsewhere, "it moves on in quiet channels too");
}

#[tokio::test]
async fn the_first_sign_of_life_comes_within_15_seconds_whatever_is_set() {
    for together in [0, 1] {
        let clock = Arc::new(Leaping::new());
        let env = Env {
            clock: clock.clone(),
            ..Env::system()
        };
        let config = HttpConfig {
            keepalive: Duration::from_secs(30),
            streams_together_from: together,
            ..HttpConfig::default()
        };
        let node = Node::on(env, config, 1, Settings::default()).await;
        let mut socket = Socket::open(&node, "/v1/ws/a").await;
        socket.told_of("cursor").await;
        let mut stream = Stream::open(&node, "/v1/sse/a?padding=9", "").await;
        stream.block().await.expect("an opening");
        stream.block().await.expect("a cursor at once");
        clock.leap(Duration::from_secs(15));
        let sign = stream.block().await.expect("a first sign of life");
        assert_eq!(sign.event, "cursor");
        socket.told_of("cursor").await;
        // The second one comes after the time that is set: an event comes before it.
        clock.leap(Duration::from_secs(16));
        node.publish("/a", "1").await;
        let event = stream.block().await.expect("an event");
        assert!(event.data.contains("\"data\":1"), "{event:?}");
        let told = socket.told().await;
        assert_eq!(told["events"][0]["data"], 1, "{told}");
        clock.leap(Duration::from_secs(30));
        let sign = stream.block().await.expect("a second sign of life");
        assert_eq!(sign.event, "cursor");
        socket.told_of("cursor").await;
    }
}

#[tokio::test]
async fn a_reader_that_stops_does_not_hold_up_others_and_is_told_what_it_missed() {
    let node = Node::keeping(20).await;
    let mut slow = Stream::open(&node, "/v1/sse/a?since=earliest", "").await;
    let mut fast = Stream::open(&node, "/v1/sse/a?since=earliest", "").await;
    slow.block().await.expect("an opening");
    let data = format!("\"{}\"", "x".repeat(50 * 1024));
    for offset in 1..=400_u64 {
        node.publish("/a", &data).await;
        let news = fast.news().await;
        assert!(
            news.data.contains(&format!("\"offset\":{offset},")),
            "{offset}"
        );
    }
    // Sockets hold some of the first events; then comes the gap, and then the newest to the end.
    let mut seen = 0;
    let mut gaps = 0;
    while seen < 400 {
        let news = slow.news().await;
        let value: serde_json::Value = serde_json::from_str(&news.data).expect("JSON");
        if news.event == "gap" {
            gaps += 1;
            assert_eq!(value["gap"]["reason"], "trimmed");
            let next = value["gap"]["next"].as_u64().expect("an offset");
            assert!(next > seen + 1, "a gap of nothing");
            seen = next - 1;
        } else {
            assert_eq!(value["offset"].as_u64(), Some(seen + 1));
            seen += 1;
        }
    }
    assert!(gaps >= 1, "20 MB do not fit into two sockets");
}

#[tokio::test]
async fn going_down_answers_polls_ends_streams_and_refuses_what_is_new() {
    let node = Node::start().await;
    let cursor = node.publish("/a", "1").await;
    let mut stream = Stream::open(&node, "/v1/sse/a", "").await;
    stream.block().await.expect("an opening");
    stream.block().await.expect("a cursor");
    let mut poll = node.connect().await;
    let request = format!("GET /v1/poll/a?wait=120&since={cursor} HTTP/1.1\r\nhost: a\r\n\r\n");
    poll.send(request.as_bytes()).await;
    let mut idle = node.connect().await;
    idle.send(b"GET /v1/nowhere HTTP/1.1\r\nhost: a\r\n\r\n")
        .await;
    assert_eq!(idle.answer().await.status, 404);

    let address = node.address;
    let drained = tokio::spawn(node.server.drain(Duration::from_secs(2)));
    let answer = poll.answer().await;
    assert_eq!(
        (answer.status, answer.json()["cursor"].as_str()),
        (200, Some(&*cursor))
    );
    assert!(idle.closed().await);
    // The stream's turn comes within the drain's time; until then the listener answers.
    let mut late = crate::harness::Client::to(address).await;
    late.send(b"GET /v1/poll/a HTTP/1.1\r\nhost: a\r\n\r\n")
        .await;
    let ending = stream.block().await.expect("a time to come back");
    assert!(!ending.retry.is_empty());
    assert!(stream.block().await.is_none());
    drained.await.expect("the drain ends");
}

#[tokio::test]
async fn a_request_that_comes_while_going_down_is_answered() {
    let node = Node::start().await;
    let address = node.address;
    let mut idle = node.connect().await;
    let mut busy = node.connect().await;
    for client in [&mut idle, &mut busy] {
        client
            .send(b"GET /v1/nowhere HTTP/1.1\r\nhost: a\r\n\r\n")
            .await;
        assert_eq!(client.answer().await.status, 404);
    }
    busy.send(b"POST /v1/publish/a HTTP/1.1\r\nhost: a\r\n")
        .await;
    let drained = tokio::spawn(node.server.drain(Duration::from_secs(3_600)));
    // What says nothing is closed, what has begun to speak is heard out.
    assert!(idle.closed().await);
    let mut json = crate::harness::Client::to(address).await;
    json.send(b"POST /v1/publish HTTP/1.1\r\nhost: a\r\ncontent-length: 25\r\n\r\n{\"channel\":\"/a\",\"data\":1}")
        .await;
    busy.send(b"content-length: 1\r\n\r\n1").await;
    let mut late = crate::harness::Client::to(address).await;
    late.send(b"POST /v1/publish/a HTTP/1.1\r\nhost: a\r\ncontent-length: 1\r\n\r\n1")
        .await;
    for client in [&mut busy, &mut late, &mut json] {
        let answer = client.answer().await;
        assert_eq!((answer.status, &*answer.code()), (503, "draining"));
        assert_eq!(answer.header("connection"), "close");
        assert!(client.closed().await);
    }
    drained.await.expect("the drain ends");
}

#[tokio::test]
async fn who_publishes_comes_in_where_readers_have_all_places() {
    let config = HttpConfig {
        connections_max: 1,
        ..HttpConfig::default()
    };
    let node = Node::configured(config).await;
    let mut stream = Stream::open(&node, "/v1/sse/a", "").await;
    while stream.block().await.expect("it opens").id.is_empty() {}
    let answer = node.post("/v1/publish/a", "", "1").await;
    assert_eq!(answer.status, 200, "{answer:?}");
    assert_eq!(
        answer.header("connection"),
        "close",
        "the place is for the next one"
    );
    let event = stream.block().await.expect("it goes on");
    assert!(event.data.contains("\"data\":1"), "{}", event.data);
}

#[tokio::test]
async fn the_bound_of_connections_changes_while_they_are_served() {
    let config = HttpConfig {
        connections_max: 1,
        ..HttpConfig::default()
    };
    let node = Node::configured(config).await;
    let _stream = Stream::open(&node, "/v1/sse/a", "").await;
    assert_eq!(node.get("/v1/poll/a?wait=0", "").await.status, 503);
    node.server.set_connections_max(2);
    // Whoever was refused may still hold a place.
    while node.get("/v1/poll/a?wait=0", "").await.status == 503 {}
}

#[tokio::test]
async fn who_says_nothing_keeps_nobody_out() {
    let config = HttpConfig {
        connections_max: 2,
        refusals_max: 2,
        ..HttpConfig::default()
    };
    let node = Node::configured(config).await;
    let mut crowd = Vec::new();
    for _ in 0..20 {
        crowd.push(node.connect().await);
    }
    while node.get("/v1/poll/a?wait=0", "").await.status == 503 {}
    assert!(crowd[0].closed().await);
}

#[tokio::test]
async fn a_publisher_that_has_said_all_gets_its_answer_and_a_poll_that_has_is_gone() {
    let node = Node::without_leader(Duration::from_millis(300)).await;
    let mut publisher = node.connect().await;
    publisher
        .send(b"POST /v1/publish/a HTTP/1.1\r\nhost: a\r\ncontent-length: 1\r\n\r\n1")
        .await;
    publisher.say_no_more().await;
    let answer = publisher.answer().await;
    assert_eq!((answer.status, &*answer.code()), (503, "no_leader"));
    assert!(publisher.closed().await);

    let mut torn = node.connect().await;
    torn.send(b"POST /v1/publish/a HTTP/1.1\r\nhost: a\r\ncontent-length: 5\r\n\r\n1")
        .await;
    torn.say_no_more().await;
    assert_eq!(torn.answer().await.code(), "body_invalid");
    assert!(torn.closed().await);

    let mut poll = node.connect().await;
    poll.send(b"GET /v1/poll/a?wait=120 HTTP/1.1\r\nhost: a\r\n\r\n")
        .await;
    poll.say_no_more().await;
    assert!(poll.closed().await, "nobody waits for it");
}

#[tokio::test]
async fn events_of_a_batch_or_a_socket_are_told_when_to_come_back() {
    let node = Node::without_leader(SHORT).await;
    let batch = serde_json::json!([{"channel": "/a", "data": 1}, {"channel": "/a b", "data": 2}]);
    let typed = "content-type: application/json\r\n";
    let results = node
        .post("/v1/publish", typed, &batch.to_string())
        .await
        .json();
    let mut socket = Socket::open(&node, "/v1/ws").await;
    let mut answers = Vec::new();
    for index in 0..2 {
        socket
            .ask(serde_json::json!({"id": index + 1, "publish": batch[index]}))
            .await;
        answers.push(socket.told_of("id").await);
    }
    for told in [results, answers.into()] {
        let (passes, stays) = (&told[0]["error"], &told[1]["error"]);
        assert_eq!(passes["code"], "no_leader");
        assert!(
            matches!(passes["retry_ms"].as_u64(), Some(1_000..=5_000)),
            "{told}"
        );
        assert_eq!(stays["code"], "channel_invalid");
        assert!(stays["retry_ms"].is_null(), "{told}");
    }
    let event = |number| serde_json::json!({"channel": format!("/{number}"), "data": 1});
    let many: serde_json::Value = (0..20).map(event).collect();
    let answer = node.post("/v1/publish", typed, &many.to_string()).await;
    let wait = |index: usize| answer.json()[index]["error"]["retry_ms"].as_u64();
    assert!(wait(0).is_some() && (1..20).all(|index| wait(index) == wait(0)));
}

#[tokio::test]
async fn connections_and_streams_go_when_they_are_old() {
    for together in [0, 1] {
        let node = Node::configured(HttpConfig {
            connection_age_max: Some(Duration::from_millis(1_000)),
            keepalive: SHORT,
            streams_together_from: together,
            ..HttpConfig::default()
        })
        .await;
        let mut stream = Stream::open(&node, "/v1/sse/a", "").await;
        let mut client = node.connect().await;
        let mut answers = 0;
        loop {
            client
                .send(b"GET /v1/nowhere HTTP/1.1\r\nhost: a\r\n\r\n")
                .await;
            let answer = client.answer().await;
            assert_eq!(answer.status, 404);
            answers += 1;
            if answer.header("connection") == "close" {
                break;
            }
        }
        assert!(answers > 1 && client.closed().await);
        // A socket goes on, however old its connection is.
        let mut socket = node.connect().await;
        let began = tokio::time::Instant::now();
        while began.elapsed() < 2 * Duration::from_millis(1_000) {
            tokio::time::sleep(SHORT / 2).await;
        }
        let asks =
            "GET /v1/ws HTTP/1.1\r\nhost: a\r\nconnection: upgrade\r\nupgrade: websocket\r\n";
        let key =
            "sec-websocket-version: 13\r\nsec-websocket-key: AAAAAAAAAAAAAAAAAAAAAA==\r\n\r\n";
        socket.send(format!("{asks}{key}").as_bytes()).await;
        let agreed = socket.head().await;
        assert_eq!(
            (agreed.status, agreed.header("connection")),
            (101, "upgrade")
        );
        let mut last = stream.block().await.expect("an opening");
        while let Some(block) = stream.block().await {
            last = block;
        }
        let retry: u64 = last.retry.parse().expect("a time to come back");
        assert!(retry < 1_000, "{retry} ms");
    }
}
