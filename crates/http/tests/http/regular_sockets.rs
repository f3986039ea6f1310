//! WebSockets of sessions that read the same: served together, and nobody can tell.

use std::time::Duration;

use futures_util::{SinkExt as _, StreamExt as _, future::join_all};
use halley_http::HttpConfig;
use serde_json::{Value, json};
use tokio_tungstenite::tungstenite::Message;

use crate::{
    harness::{HANDSHAKE, Node, PATIENCE, Socket},
    regulars::{from, leaping, until_any_together, until_together},
};

/// A client of `/a`.
struct Regular {
    socket: Socket,
    client: Value,
    sent: u64,
    ack: Value,
}

impl Regular {
    async fn new(node: &Node, confirms: bool) -> Self {
        Self::on(Socket::open(node, "/bayeux").await, confirms).await
    }

    async fn on(socket: Socket, confirms: bool) -> Self {
        let mut one = Self {
            socket,
            client: Value::Null,
            sent: 0,
            ack: confirms.into(),
        };
        one.client = one.ask(json!({"channel": "/meta/handshake"})).await["clientId"].clone();
        let subscribe = json!({"channel": "/meta/subscribe", "subscription": "/a"});
        assert_eq!(one.ask(subscribe).await["successful"], true);
        let greeting = json!({"channel": "/meta/connect", "advice": {"timeout": 0}});
        one.ack = one.ask(greeting).await["ext"]["ack"].clone();
        one
    }

    fn message(&mut self, mut message: Value) -> Message {
        self.sent += 1;
        message["id"] = self.sent.to_string().into();
        (message["clientId"], message["ext"]) = (self.client.clone(), json!({"ack": self.ack}));
        Message::text(json!([message]).to_string())
    }

    async fn say(&mut self, message: Value) {
        let message = self.message(message);
        self.socket.0.send(message).await.expect("it is open");
    }

    async fn ask(&mut self, message: Value) -> Value {
        self.say(message).await;
        self.socket.told().await[0].clone()
    }

    async fn wait(&mut self) {
        self.say(json!({"channel": "/meta/connect"})).await;
    }

    /// The data of the next answer to that; those to publishes are passed over.
    async fn hears(&mut self) -> Vec<Value> {
        loop {
            let Value::Array(mut all) = self.socket.told().await else {
                panic!("answers are lists")
            };
            let last = all.pop().expect("an answer");
            assert_eq!(last["successful"], true, "{last}");
            if last["channel"] == "/meta/connect" {
                self.ack = last["ext"]["ack"].clone();
                return all.iter().map(|event| event["data"].clone()).collect();
            }
        }
    }
}

#[tokio::test]
async fn answers_are_the_same_to_the_byte() {
    for confirms in [true, false] {
        let mut told = Vec::new();
        for together in [0, 1] {
            let (node, clock) = leaping(from(together)).await;
            let mut one = Regular::new(&node, confirms).await;
            clock.stop();
            let mut answers = Vec::new();
            for number in 0..12 {
                one.wait().await;
                until_together(&node, together).await;
                // Should it leave, there is no room for another cohort.
                node.server.set_connections_max(1);
                node.publish("/a", &json!("x".repeat(number * 20)).to_string())
                    .await;
                let answer = one.socket.next().await.into_text().expect("text");
                let list: Value = serde_json::from_str(&answer).expect("JSON");
                one.ack = list[1]["ext"]["ack"].clone();
                answers.push(answer);
            }
            told.push(answers);
        }
        assert_eq!(told[0], told[1]);
    }
}

#[tokio::test]
async fn who_has_just_subscribed_joins_before_any_event() {
    for confirms in [true, false] {
        let (node, _clock) = leaping(from(1)).await;
        let mut all = Vec::new();
        for _ in 0..20 {
            let mut one = Regular::new(&node, confirms).await;
            one.wait().await;
            all.push(one);
        }
        until_together(&node, all.len()).await;
        node.publish("/a", "1").await;
        for one in &mut all {
            assert_eq!(one.hears().await, [1]);
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_get_everything_once_whatever_they_say_meanwhile() {
    const LAST: u64 = 200;
    let node = Node::start().await;
    let all = join_all((0..80).map(|number| Regular::new(&node, number % 2 == 0))).await;
    let read = |(number, mut one): (u64, Regular)| {
        tokio::spawn(async move {
            let (mut all, mut published) = (Vec::new(), 0);
            while all.last() != Some(&json!(LAST)) {
                let connect = one.message(json!({"channel": "/meta/connect"}));
                one.socket.0.feed(connect).await.expect("it is open");
                match (number + one.sent) % 23 {
                    // In one piece with it, or while it waits.
                    turn @ (0 | 1) => {
                        if turn == 1 {
                            one.socket.0.flush().await.expect("it is open");
                            tokio::time::sleep(Duration::from_millis(3)).await;
                        }
                        one.say(json!({"channel": format!("/b/{number}"), "data": 1}))
                            .await;
                        published += 1;
                    }
                    2 => one
                        .socket
                        .0
                        .send(Message::Ping("?".into()))
                        .await
                        .expect("it is open"),
                    _ => one.socket.0.flush().await.expect("it is open"),
                }
                all.extend(one.hears().await);
            }
            // Messages are answered in their order.
            one.say(json!({"channel": "/meta/disconnect"})).await;
            while one.socket.told().await[0]["channel"] != "/meta/disconnect" {}
            (all, published)
        })
    };
    let readers: Vec<_> = (0..).zip(all).map(read).collect();
    until_any_together(&node).await;
    for number in 1..=LAST {
        node.publish("/a", &number.to_string()).await;
        tokio::time::sleep(Duration::from_millis(number % 5 * 4)).await;
    }
    for (number, reader) in readers.into_iter().enumerate() {
        let (all, published) = reader.await.expect("it has heard all");
        assert_eq!(all, (1..=LAST).map(Value::from).collect::<Vec<_>>());
        let stored = node.get(&format!("/v1/history/b/{number}"), "").await;
        assert_eq!(stored.offsets().len(), published);
    }
}

#[tokio::test]
async fn who_takes_a_part_of_an_answer_gets_the_rest() {
    let mut config = from(1);
    config.limits.payload_bytes = 250_000;
    let (node, clock) = leaping(config).await;
    let mut line = node.connect_narrowly().await;
    let request = format!("GET /bayeux HTTP/1.1\r\nhost: a\r\n{HANDSHAKE}\r\n");
    line.send(request.as_bytes()).await;
    assert_eq!(line.head().await.status, 101);
    let mut one = Regular::on(Socket::from(line).await, true).await;
    clock.stop();
    // Six times as long in JSON.
    let large = "\u{1}".repeat(250_000);
    one.wait().await;
    until_together(&node, 1).await;
    let text = "content-type: text/plain\r\n";
    assert_eq!(node.post("/v1/publish/a", text, &large).await.status, 200);
    until_together(&node, 0).await;
    assert_eq!(one.hears().await, [large]);
    one.wait().await;
    node.publish("/a", "1").await;
    assert_eq!(one.hears().await, [1]);
}

#[tokio::test]
async fn a_quiet_member_is_pinged_and_stays_while_it_answers() {
    let config = HttpConfig {
        keepalive: Duration::from_secs(3),
        ..from(1)
    };
    let (node, clock) = leaping(config).await;
    let mut one = Regular::new(&node, true).await;
    clock.stop();
    one.wait().await;
    until_together(&node, 1).await;
    node.server.set_connections_max(1);
    for _ in 0..7 {
        clock.leap(Duration::from_secs(3));
        let ping = tokio::time::timeout(PATIENCE, one.socket.0.next()).await;
        assert!(matches!(ping, Ok(Some(Ok(Message::Ping(_))))), "{ping:?}");
        one.socket.0.flush().await.expect("its answer goes");
        node.publish("/b", "1").await;
    }
    node.publish("/a", "1").await;
    assert_eq!(one.hears().await, [1]);
    assert_eq!(node.server.sessions_together(), 1);
}

#[tokio::test]
async fn one_that_answers_no_ping_is_closed() {
    let config = HttpConfig {
        keepalive: Duration::from_secs(3),
        ..from(1)
    };
    let (node, clock) = leaping(config).await;
    let mut one = Regular::new(&node, true).await;
    clock.stop();
    one.wait().await;
    until_together(&node, 1).await;
    clock.leap(Duration::from_secs(10));
    assert_eq!(one.socket.closed().await, (1013, "silent".to_owned()));
}

#[tokio::test]
async fn a_member_is_closed_when_it_is_old_when_its_node_goes_and_when_it_says_so() {
    for why in ["recycle", "drain", "bye"] {
        let config = HttpConfig {
            connection_age_max: Some(Duration::from_secs(20)),
            ..from(1)
        };
        let (node, clock) = leaping(config).await;
        let mut one = Regular::new(&node, true).await;
        clock.stop();
        one.wait().await;
        until_together(&node, 1).await;
        match why {
            "recycle" => clock.leap(Duration::from_secs(23)),
            "drain" => drop(tokio::spawn(node.server.drain(Duration::from_secs(4)))),
            _ => {
                one.socket.0.close(None).await.expect("it is open");
                assert_eq!(one.socket.next().await, Message::Close(None));
                continue;
            }
        }
        assert_eq!(one.socket.closed().await, (1001, why.to_owned()));
    }
}

#[tokio::test]
async fn what_a_member_publishes_is_stored_though_its_batch_cannot_be_noted() {
    let (leads, is_led) = tokio::sync::watch::channel(true);
    let node = Node::led_with(from(1), is_led);
    let mut one = Regular::new(&node, false).await;
    one.wait().await;
    until_together(&node, 1).await;
    leads.send_replace(false);
    let beside = node.beside();
    beside.publish("/a", "1").await;
    // Any sooner it would leave before the log is asked.
    tokio::time::sleep(Duration::from_millis(200)).await;
    one.say(json!({"channel": "/b", "data": 2})).await;
    until_together(&node, 0).await;
    leads.send_replace(true);
    while one.socket.told().await[0]["channel"] != "/b" {}
    assert_eq!(beside.get("/v1/history/b", "").await.offsets(), [1]);
}
