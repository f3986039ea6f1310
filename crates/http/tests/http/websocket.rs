//! What only WebSockets have: the handshake byte by byte, subscriptions by number, publishes, close codes. What they
//! promise as all transports do is in `matrix.rs`.

use std::{sync::Arc, time::Duration};

use futures_util::{SinkExt, StreamExt};
use halley_env::Env;
use halley_http::HttpConfig;
use halley_shard::Settings;
use serde_json::json;
use tokio::{io::AsyncReadExt as _, time::timeout};
use tokio_tungstenite::tungstenite::Message;

use crate::harness::{HANDSHAKE, Leaping, Node, PATIENCE, Socket};

#[tokio::test]
async fn each_subscription_has_its_own_number_and_cursor() {
    let node = Node::start().await;
    let mut socket = Socket::open(&node, "/v1/ws/url?since=latest").await;
    let first = socket.told().await;
    assert_eq!(first["subscription"], 0);
    let before = node.publish("/a", "1").await;
    socket
        .ask(json!({"id":1,"subscribe":{"channels":["/a"],"since":"earliest"}}))
        .await;
    let opened = socket.told().await;
    assert_eq!(opened["id"], 1);
    assert!(opened["ok"]["cursor"].is_string());
    let given = socket.told_of("events").await;
    assert_eq!(
        (&given["subscription"], &given["events"][0]["data"]),
        (&json!(1), &json!(1))
    );
    assert_eq!(given["cursor"], json!(before));

    socket
        .ask(json!({"id":7,"subscribe":{"channels":["/a","/url"]}}))
        .await;
    assert_eq!(socket.told_of("id").await["id"], 7);
    let cursor = node.publish("/url", "\"x\"").await;
    let mut heard = [
        socket.told_of("events").await,
        socket.told_of("events").await,
    ];
    heard.sort_by_key(|told| told["subscription"].as_u64());
    for (told, number) in heard.iter().zip([0, 7]) {
        assert_eq!(told["subscription"], number);
        assert_eq!(told["cursor"], json!(cursor));
    }
    socket
        .ask(json!({"id":8,"unsubscribe":{"subscription":7}}))
        .await;
    assert_eq!(socket.told_of("id").await, json!({"id":8,"ok":{}}));
    // On another node (here: another transport) any of these cursors goes on.
    let since = given["cursor"].as_str().expect("a cursor");
    node.publish("/a", "2").await;
    let answer = node.get(&format!("/v1/poll/a?since={since}"), "").await;
    assert_eq!(answer.offsets(), [2]);
}

#[tokio::test]
async fn publishes_are_answered_by_number_and_keep_their_order() {
    let node = Node::start().await;
    let mut socket = Socket::open(&node, "/v1/ws").await;
    for number in 1..=20 {
        let publish = json!({"channel":"/a","data":number,"id":format!("mine-{number}")});
        socket.ask(json!({"id":number,"publish":publish})).await;
    }
    socket.ask(json!({"id":99,"ping":{}})).await;
    let mut pinged = false;
    let mut next = 1;
    while next <= 20 || !pinged {
        let told = socket.told_of("id").await;
        if told["id"] == 99 {
            assert_eq!(told["ok"], json!({}));
            pinged = true;
        } else {
            assert_eq!(
                (&told["id"], &told["ok"]["offset"]),
                (&json!(next), &json!(next))
            );
            next += 1;
        }
    }
    let answer = node.get("/v1/history/a", "").await;
    assert_eq!(answer.json()["events"][19]["id"], "mine-20");
    socket
        .ask(json!({"id":100,"publish":{"channel":"/a b","data":1}}))
        .await;
    assert_eq!(
        socket.told_of("id").await["error"]["code"],
        "channel_invalid"
    );
}

#[tokio::test]
async fn what_cannot_be_done_is_refused_under_its_number_and_the_socket_goes_on() {
    let node = Node::start().await;
    let mut socket = Socket::open(&node, "/v1/ws").await;
    let cases = [
        (
            json!({"id":1,"subscribe":{"channels":["/a"],"since":"zzzz.0-1"}}),
            "cursor_foreign",
        ),
        (
            json!({"id":1,"subscribe":{"channels":["/a"],"since":"?"}}),
            "cursor_invalid",
        ),
        (
            json!({"id":1,"subscribe":{"channels":[]}}),
            "parameter_invalid",
        ),
        (
            json!({"id":1,"unsubscribe":{"subscription":5}}),
            "not_found",
        ),
        (json!({"id":1,"x":1}), "body_invalid"),
        (json!([1]), "body_invalid"),
        (json!({"ping":{}}), "parameter_invalid"),
    ];
    for (message, code) in cases {
        socket.ask(message.clone()).await;
        assert_eq!(socket.told().await["error"]["code"], code, "{message}");
    }
    socket
        .ask(json!({"id":1,"subscribe":{"channels":["/a"]}}))
        .await;
    assert!(socket.told_of("id").await["error"].is_null());
    socket
        .ask(json!({"id":1,"subscribe":{"channels":["/b"]}}))
        .await;
    assert_eq!(
        socket.told_of("id").await["error"]["code"],
        "parameter_invalid"
    );
    for id in 2..=128 {
        socket
            .ask(json!({"id":id,"subscribe":{"channels":["/a"]}}))
            .await;
        assert!(socket.told_of("id").await["error"].is_null(), "{id}");
    }
    socket
        .ask(json!({"id":129,"subscribe":{"channels":["/a"]}}))
        .await;
    assert_eq!(
        socket.told_of("id").await["error"]["code"],
        "too_many_channels"
    );
    node.publish("/a", "1").await;
    for _ in 1..=128 {
        socket.told_of("events").await;
    }
}

#[tokio::test]
async fn a_subscription_beyond_the_head_ends_and_the_others_go_on() {
    let node = Node::start().await;
    let cursor = node.publish("/a", "1").await;
    let (cluster, _) = cursor.split_once('.').expect("a cursor names its cluster");
    let mut socket = Socket::open(&node, "/v1/ws").await;
    let ahead = format!("{cluster}.0-zz");
    socket
        .ask(json!({"id":1,"subscribe":{"channels":["/a"],"since":ahead}}))
        .await;
    socket
        .ask(json!({"id":2,"subscribe":{"channels":["/a"]}}))
        .await;
    let error = socket.told_of("error").await;
    assert_eq!(
        (&error["subscription"], &error["error"]["code"]),
        (&json!(1), &json!("cursor_ahead"))
    );
    let end = socket.told_of("end").await;
    assert_eq!(
        (&end["subscription"], &end["cursor"]),
        (&json!(1), &json!(ahead))
    );
    node.publish("/a", "2").await;
    let given = socket.told_of("events").await;
    assert_eq!(
        (&given["subscription"], &given["events"][0]["offset"]),
        (&json!(2), &json!(2))
    );
}

#[tokio::test]
async fn a_socket_is_closed_with_a_code_that_says_why() {
    let node = Node::start().await;
    for (message, expected) in [
        (Message::binary("{}"), (1003, "binary")),
        (
            Message::text("x".repeat(1024 * 1024 + 1)),
            (1009, "too_big"),
        ),
    ] {
        let mut socket = Socket::open(&node, "/v1/ws/a").await;
        socket.0.send(message).await.expect("the socket is open");
        let told = socket.told_of("end").await;
        assert_eq!(told["end"]["reason"], expected.1);
        assert_eq!(socket.closed().await, (expected.0, expected.1.to_owned()));
    }
    // A text frame of one byte that is no UTF-8, masked with zeroes.
    let mut client = node.connect().await;
    client
        .send(format!("GET /v1/ws HTTP/1.1\r\nhost: a\r\n{HANDSHAKE}\r\n").as_bytes())
        .await;
    assert_eq!(client.head().await.status, 101);
    client.send(&[0x81, 0x81, 0, 0, 0, 0, 0xff]).await;
    assert_eq!(Socket::from(client).await.closed().await.0, 1007);

    let mut socket = Socket::open(&node, "/v1/ws/a").await;
    socket.told_of("subscription").await;
    let drained = tokio::spawn(node.server.drain(Duration::from_secs(2)));
    let told = socket.told_of("end").await;
    assert_eq!(told["end"]["reason"], "drain");
    assert!(told["end"]["retry_ms"].as_u64() >= Some(1_000) && told["cursor"].is_null());
    assert_eq!(socket.closed().await, (1001, "drain".to_owned()));
    drained.await.expect("the server ends");
}

#[tokio::test]
async fn handshakes_that_are_none_are_refused_by_their_status() {
    let node = Node::configured(HttpConfig {
        cors_origins: vec!["https://good.example".to_owned()],
        ..HttpConfig::default()
    })
    .await;
    let plain = node.get("/v1/ws/a", "").await;
    assert_eq!(
        (plain.status, plain.code().as_str()),
        (426, "upgrade_required")
    );
    assert_eq!(plain.header("upgrade"), "websocket");
    let old = node.get("/v1/ws/a", &HANDSHAKE.replace("13", "8")).await;
    assert_eq!(
        (old.status, old.header("sec-websocket-version")),
        (426, "13")
    );
    for (lines, status, code) in [
        ("origin: https://evil.example\r\n", 403, "forbidden"),
        (
            "sec-websocket-protocol: soap, wamp\r\n",
            400,
            "parameter_invalid",
        ),
        ("authorization: Bearer x\r\n", 400, "parameter_invalid"),
    ] {
        let answer = node.get("/v1/ws/a", &format!("{HANDSHAKE}{lines}")).await;
        assert_eq!(
            (answer.status, answer.code().as_str()),
            (status, code),
            "{lines}"
        );
    }
    let short = HANDSHAKE.replace("dGhlIHNhbXBsZSBub25jZQ==", "c2hvcnQ=");
    assert_eq!(node.get("/v1/ws/a", &short).await.status, 400);
    for (target, code) in [
        ("/v1/ws/a?since=x", "cursor_invalid"),
        ("/v1/ws/a%20b", "channel_invalid"),
        ("/v1/ws?channel=/a&format=data", "parameter_invalid"),
    ] {
        let answer = node.get(target, HANDSHAKE).await;
        assert_eq!(
            (answer.status, answer.code().as_str()),
            (400, code),
            "{target}"
        );
    }
    for lines in [
        "origin: https://good.example\r\nsec-websocket-protocol: x, halley.v1.json\r\n",
        "origin: http://a\r\nsec-websocket-protocol: halley.v1.json\r\n",
    ] {
        let mut client = node.connect().await;
        let request = format!("GET /v1/ws/a HTTP/1.1\r\nhost: a\r\n{HANDSHAKE}{lines}\r\n");
        client.send(request.as_bytes()).await;
        let head = client.head().await;
        assert_eq!(
            (head.status, head.header("sec-websocket-protocol")),
            (101, "halley.v1.json")
        );
    }
}

#[tokio::test]
async fn pings_are_answered_while_publishes_wait_and_more_than_may_wait_are_refused() {
    const WAIT: u64 = 1_024;
    let node = Node::without_leader(Duration::from_secs(3_600)).await;
    let mut socket = Socket::open(&node, "/v1/ws").await;
    // One is under way, and as many wait as may.
    for id in 1..=WAIT + 1 {
        socket
            .ask(json!({"id": id, "publish": {"channel": "/a", "data": id}}))
            .await;
    }
    socket.ask(json!({"id": 5_000, "ping": {}})).await;
    assert_eq!(socket.told().await, json!({"id": 5_000, "ok": {}}));
    socket
        .ask(json!({"id": 5_001, "publish": {"channel": "/a", "data": 1}}))
        .await;
    let refused = socket.told().await;
    assert_eq!(
        (&refused["id"], &refused["error"]["code"]),
        (&json!(5_001), &json!("overloaded"))
    );
    let ping = Message::Ping("here?".into());
    socket.0.send(ping).await.expect("it is open");
    while !matches!(
        socket.0.next().await,
        Some(Ok(Message::Pong(said))) if said == "here?"
    ) {}
}

#[tokio::test]
async fn a_repeat_that_waits_on_its_socket_does_not_outlast_its_key() {
    for (seconds, code) in [(240, json!(null)), (660, json!("overloaded"))] {
        let (leads, is_led) = tokio::sync::watch::channel(true);
        let clock = Arc::new(Leaping::new());
        let env = Env {
            clock: clock.clone(),
            ..Env::system()
        };
        let config = HttpConfig {
            publish_time: Duration::from_secs(3_600),
            ..HttpConfig::default()
        };
        let node = Node::led_on(env, config, is_led);
        let mut socket = Socket::open(&node, "/v1/ws").await;
        let keyed = json!({"id": 1, "publish": {"channel": "/a", "data": 1, "key": "k"}});
        let plain = json!({"id": 2, "publish": {"channel": "/b", "data": 2}});
        socket.ask(keyed.clone()).await;
        assert_eq!(socket.told().await["ok"]["offset"], 1);
        leads.send_replace(false);
        for question in [plain.clone(), keyed, plain, json!({"id": 3, "ping": {}})] {
            socket.ask(question).await;
        }
        assert_eq!(socket.told().await["id"], 3);
        clock.leap_in_calendar(seconds);
        leads.send_replace(true);
        assert_eq!(socket.told_of("id").await["ok"]["offset"], 1);
        let repeat = socket.told_of("id").await;
        assert_eq!(repeat["error"]["code"], code, "{repeat}");
        assert_eq!(socket.told_of("id").await["ok"]["offset"], 2);
        assert_eq!(node.get("/v1/history/a", "").await.offsets(), [1]);
    }
}

#[tokio::test]
async fn publishes_behind_a_subscribe_wait_for_room() {
    let node = Node::without_leader(Duration::from_secs(3_600)).await;
    let mut socket = Socket::open(&node, "/v1/ws").await;
    let publish = |id: u64| json!({"id": id, "publish": {"channel": "/a", "data": id}});
    let began = tokio::time::Instant::now();
    for id in 1..=1_000 {
        socket.ask(publish(id)).await;
    }
    socket
        .ask(json!({"id": 2_000, "subscribe": {"channels": ["/b"]}}))
        .await;
    for id in 3_000..3_500 {
        socket.ask(publish(id)).await;
    }
    assert_eq!(socket.told().await["id"], json!(2_000));
    // Those that do not fit are not refused at once: others behind them would be stored first. Whatever is heard later may be, when
    // nothing has got on for five seconds.
    socket.ask(json!({"id": 5_000, "ping": {}})).await;
    let told = socket.told().await;
    let is_late = began.elapsed() >= Duration::from_secs(5);
    assert!(is_late || told == json!({"id": 5_000, "ok": {}}), "{told}");
}

#[tokio::test]
async fn what_comes_behind_a_subscribe_is_done_behind_it() {
    let node = Node::start().await;
    let mut socket = Socket::open(&node, "/v1/ws").await;
    for round in 0..50_u64 {
        let (subscribe, publish, leave) = (3 * round + 1, 3 * round + 2, 3 * round + 3);
        let channel = format!("/{round}");
        for question in [
            json!({"id": subscribe, "subscribe": {"channels": [channel]}}),
            json!({"id": publish, "publish": {"channel": channel, "data": 1}}),
        ] {
            socket.ask(question).await;
        }
        assert_eq!(socket.told().await["id"], subscribe);
        assert_eq!(
            socket.told_of("events").await["subscription"],
            subscribe,
            "none is missed"
        );
        socket
            .ask(json!({"id": leave, "unsubscribe": {"subscription": subscribe}}))
            .await;
        while socket.told().await["id"] != leave {}
    }
}

#[tokio::test]
async fn a_reader_that_stalls_is_told_so_once_it_reads_again() {
    // Whatever is not taken at once is not taken in time.
    let node = Node::configured(HttpConfig {
        stall_time: Duration::from_millis(1),
        ..HttpConfig::default()
    })
    .await;
    let mut socket = Socket::open(&node, "/v1/ws/a").await;
    let data = format!("\"{}\"", "x".repeat(60_000));
    // More than two sockets hold.
    for _ in 0..400 {
        node.publish("/a", &data).await;
    }
    assert_eq!(socket.closed().await, (1013, "slow".to_owned()));
}

#[tokio::test]
async fn a_message_far_beyond_the_bound_is_refused_and_not_left_unread() {
    let node = Node::start().await;
    let mut socket = Socket::open(&node, "/v1/ws").await;
    let sent = socket.0.send(Message::text("x".repeat(20 << 20))).await;
    assert!(sent.is_ok(), "{sent:?}");
    assert_eq!(socket.closed().await, (1009, "too_big".to_owned()));
}

#[tokio::test]
async fn whoever_answers_no_ping_is_let_go() {
    let node = Node::configured(HttpConfig {
        keepalive: Duration::from_millis(100),
        ..HttpConfig::default()
    })
    .await;
    // Nothing is read, hence no ping answered.
    let mut client = node.connect().await;
    client
        .send(format!("GET /v1/ws/a HTTP/1.1\r\nhost: a\r\n{HANDSHAKE}\r\n").as_bytes())
        .await;
    assert_eq!(client.head().await.status, 101);
    assert!(client.closed().await);
}

#[tokio::test]
async fn a_busy_subscription_does_not_silence_a_quiet_one() {
    const EVENTS_MAX: usize = 20_000;
    let node = Node::configured(HttpConfig {
        keepalive: Duration::from_millis(100),
        ..HttpConfig::default()
    })
    .await;
    let mut socket = Socket::open(&node, "/v1/ws").await;
    for (id, channel) in [(1, "/busy"), (2, "/quiet")] {
        socket
            .ask(json!({"id": id, "subscribe": {"channels": [channel]}}))
            .await;
        assert_eq!(socket.told().await["id"], id);
    }
    for _ in 0..EVENTS_MAX {
        node.publish("/busy", "1").await;
        if socket.told().await["subscription"] == 2 {
            return;
        }
    }
    panic!("nothing was told of the quiet one beside {EVENTS_MAX} events");
}

#[tokio::test]
async fn whoever_only_listens_to_many_events_is_there_when_they_stop() {
    let keepalive = Duration::from_millis(100);
    let node = Node::configured(HttpConfig {
        keepalive,
        ..HttpConfig::default()
    })
    .await;
    let mut socket = Socket::open(&node, "/v1/ws/a").await;
    let ends = tokio::time::Instant::now() + keepalive * 8;
    while tokio::time::Instant::now() < ends {
        node.publish("/a", "1").await;
        socket.told_of("events").await;
    }
    // Signs of life, and no end.
    for _ in 0..4 {
        assert!(socket.told().await["cursor"].is_string());
    }
}

#[tokio::test]
async fn what_was_published_before_the_close_is_stored_and_the_close_is_answered() {
    let node = Node::start().await;
    let mut socket = Socket::open(&node, "/v1/ws").await;
    for number in 1..=20 {
        let publish = json!({"channel":"/a","data":number});
        socket.ask(json!({"id":number,"publish":publish})).await;
    }
    socket.0.close(None).await.expect("it is open");
    while let Some(message) = socket.0.next().await {
        message.expect("it ends as sockets do");
    }
    let mut offsets = Vec::new();
    while offsets.len() < 20 {
        let answer = node.get("/v1/poll/a?since=earliest", "").await;
        offsets = answer.offsets();
    }
    assert_eq!(offsets, (1..=20).collect::<Vec<u64>>());
}

#[tokio::test]
async fn a_client_that_keeps_asking_still_hears_of_its_quiet_subscription() {
    const PINGS: u64 = 1_500;
    let clock = Arc::new(Leaping::new());
    let env = Env {
        clock: clock.clone(),
        ..Env::system()
    };
    let node = Node::on(env, HttpConfig::default(), 1, Settings::default()).await;
    let mut socket = Socket::open(&node, "/v1/ws/quiet").await;
    socket.pile_up_pings(PINGS).await;
    clock.leap(Duration::from_secs(20));
    while let Some(id) = socket.told().await["id"].as_u64() {
        assert_ne!(id, PINGS);
    }
}

#[tokio::test]
async fn a_socket_stays_while_it_answers_pings_and_ends_after_three_without() {
    let keepalive = HttpConfig::default().keepalive;
    let (node, clock) = crate::regulars::leaping(HttpConfig::default()).await;
    let mut socket = Socket::open(&node, "/v1/ws").await;
    clock.stop();
    for (pings, answers) in [(5, true), (3, false)] {
        // All that was said before has been heard.
        socket.pile_up_pings(1).await;
        for _ in 0..pings {
            clock.leap(keepalive);
            // Past tungstenite, which would answer it.
            let ping = timeout(PATIENCE, socket.0.get_mut().read_u16()).await;
            assert_eq!(ping.expect("in time").expect("a frame"), 0x8900);
            if answers {
                socket
                    .0
                    .send(Message::Pong("".into()))
                    .await
                    .expect("it is open");
            }
        }
    }
    clock.leap(keepalive);
    let last = timeout(PATIENCE, socket.0.next()).await.expect("in time");
    assert!(matches!(last, Some(Ok(Message::Text(_)))), "{last:?}");
    assert_eq!(socket.closed().await, (1013, "silent".to_owned()));
}
