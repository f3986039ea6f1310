//! What clients publish whose node goes down, or who go themselves: it is stored, as they cannot say it again.

use std::{sync::Arc, time::Duration};

use futures_util::{FutureExt as _, SinkExt as _, StreamExt as _};
use halley_env::Env;
use halley_http::HttpConfig;
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio_tungstenite::tungstenite::Message;

use crate::harness::{Answer, Client, HANDSHAKE, Leaping, Node, PATIENCE, Socket};

/// What no test waits for.
const LONG: Duration = Duration::from_secs(360_000);

/// A socket of CometD's client, and its session.
async fn session(socket: &mut Socket) -> Value {
    socket.ask(json!([{"channel": "/meta/handshake"}])).await;
    socket.told().await[0]["clientId"].clone()
}

fn publish(client: &Value, number: u64) -> Value {
    json!([{"id": number, "channel": "/a", "clientId": client, "data": number}])
}

async fn post(mut client: Client, messages: &Value) -> Answer {
    let body = messages.to_string();
    let length = body.len();
    let head = format!("POST /bayeux HTTP/1.1\r\nhost: a\r\ncontent-length: {length}\r\n\r\n");
    client.send((head + &body).as_bytes()).await;
    client.answer().await
}

#[tokio::test]
async fn who_cannot_repeat_a_publish_is_served_while_the_node_goes_down() {
    let node = Node::start().await;
    let address = node.address;
    let mut socket = Socket::open(&node, "/bayeux").await;
    let mut own = Socket::open(&node, "/v1/ws").await;
    let client = session(&mut socket).await;
    let connect = json!([{"id": 1, "channel": "/meta/connect", "clientId": client}]);
    socket.ask(connect).await;
    let drained = tokio::spawn(node.server.drain(LONG));
    let told = socket.told().await;
    assert!(told[0]["advice"]["interval"].as_u64() > Some(0), "{told}");

    socket.ask(publish(&client, 2)).await;
    assert_eq!(socket.told().await[0]["successful"], true);
    own.ask(json!({"id": 3, "publish": {"channel": "/a", "data": 3}}))
        .await;
    assert_eq!(own.told().await["ok"]["offset"], 2);
    let handshake = json!([{"channel": "/meta/handshake"}]);
    for messages in [handshake, publish(&client, 4)] {
        let answer = post(Client::to(address).await, &messages).await;
        assert_eq!(answer.status, 200, "{answer:?}");
        assert_eq!(answer.json()[0]["successful"], true, "{answer:?}");
        assert_eq!(answer.header("connection"), "close");
    }

    // A page whose first socket is refused never tries another one.
    let mut late = Client::to(address).await;
    let request = format!("GET /bayeux HTTP/1.1\r\nhost: a\r\n{HANDSHAKE}\r\n");
    late.send(request.as_bytes()).await;
    let agreed = late.head().await;
    assert_eq!(agreed.status, 101);
    assert_eq!(agreed.header("connection"), "upgrade");
    let mut late = Socket::from(late).await;
    let client = session(&mut late).await;
    late.ask(publish(&client, 5)).await;
    assert_eq!(late.told().await[0]["successful"], true);
    assert_eq!(late.closed().await, (1001, "drain".to_owned()));
    drop((socket, own, late));
    drained.await.expect("nobody is left");
}

/// Publishes that wait behind one another, on a socket of either kind.
async fn three_waiting(node: &Node, target: &str) -> Socket {
    let mut socket = Socket::open(node, target).await;
    let client = match target {
        "/bayeux" => session(&mut socket).await,
        _ => Value::Null,
    };
    for number in 1..=3 {
        let message = match target {
            "/bayeux" => publish(&client, number),
            _ => json!({"id": number, "publish": {"channel": "/a", "data": number}}),
        };
        socket.ask(message).await;
    }
    socket
}

async fn stored(node: &Node) -> Vec<Value> {
    let answer = node.get("/v1/poll/a?since=earliest&wait=0", "").await;
    let events = answer.json()["events"].as_array().cloned();
    let data = events.into_iter().flatten().map(|one| one["data"].clone());
    data.collect()
}

#[tokio::test]
async fn what_was_published_before_a_client_goes_is_stored() {
    for target in ["/bayeux", "/v1/ws"] {
        let (leads, is_led) = watch::channel(true);
        let node = Node::led(LONG, is_led).await;
        // What a session needs is there from the first one on.
        session(&mut Socket::open(&node, "/bayeux").await).await;
        leads.send_replace(false);
        let mut socket = three_waiting(&node, target).await;
        socket.0.close(None).await.expect("it is open");
        // The answer to the close: it was read.
        while !matches!(socket.next().await, Message::Close(_)) {}
        leads.send_replace(true);
        let all = async { while stored(&node).await.len() < 3 {} };
        let all = tokio::time::timeout(PATIENCE, all).await;
        assert!(all.is_ok(), "{target} lost some");
        assert_eq!(stored(&node).await, [1, 2, 3], "{target}");
    }
}

#[tokio::test]
async fn who_is_sent_away_and_reads_nothing_has_its_publishes_stored() {
    reads_nothing(false).await;
}

#[tokio::test]
async fn who_reads_nothing_has_its_publishes_stored_when_its_node_goes() {
    reads_nothing(true).await;
}

/// Its socket ends because its node `goes`, or because of a message.
async fn reads_nothing(goes: bool) {
    let (leads, is_led) = watch::channel(true);
    let node = Node::led(LONG, is_led).await;
    let mut line = node.connect_narrowly().await;
    let request = format!("GET /bayeux HTTP/1.1\r\nhost: a\r\n{HANDSHAKE}\r\n");
    line.send(request.as_bytes()).await;
    assert_eq!(line.head().await.status, 101);
    let mut socket = Socket::from(line).await;
    let client = session(&mut socket).await;
    leads.send_replace(false);
    // Its number is given back, and there is no room for that.
    let large = json!([{"id": "x".repeat(900_000), "channel": "/meta/other"}]);
    for message in [
        publish(&client, 1),
        large,
        publish(&client, 2),
        publish(&client, 3),
    ] {
        socket.ask(message).await;
    }
    // Its answer shows that all is read.
    let ping = Message::Ping("?".into());
    socket.0.feed(ping).await.expect("it is open");
    if !goes {
        let binary = Message::Binary("?".into());
        socket.0.feed(binary).await.expect("it is open");
    }
    socket.0.flush().await.expect("it is open");
    let pong = socket.0.next().await.expect("it is open");
    assert_eq!(pong.expect("a frame"), Message::Pong("?".into()));
    leads.send_replace(true);
    let beside = node.beside();
    if goes {
        // It waits for its client by then.
        while stored(&beside).await.is_empty() {}
        tokio::spawn(node.server.drain(PATIENCE * 2));
    }
    let all = async { while stored(&beside).await.len() < 3 {} };
    let all = tokio::time::timeout(PATIENCE, all).await;
    assert!(all.is_ok(), "only {:?}", stored(&beside).await);
}

#[tokio::test]
async fn who_is_sent_away_first_hears_what_became_of_its_publishes() {
    for target in ["/bayeux", "/v1/ws"] {
        let (leads, is_led) = watch::channel(true);
        let node = Node::led(LONG, is_led).await;
        session(&mut Socket::open(&node, "/bayeux").await).await;
        leads.send_replace(false);
        let mut socket = three_waiting(&node, target).await;
        let binary = Message::Binary("not understood".into());
        socket.0.send(binary).await.expect("it is open");
        // By now the node has most likely read that.
        stored(&node).await;
        leads.send_replace(true);
        for number in 1..=3 {
            let told = socket.told().await;
            let answer = told.get(0).unwrap_or(&told);
            assert_eq!(answer["id"], number, "{told}");
            let is_stored = answer["successful"] == true || answer["ok"]["offset"] == number;
            assert!(is_stored, "{told}");
        }
        assert_eq!(socket.closed().await, (1003, "binary".to_owned()));
    }
}

/// A node without a leader whose time passes only by leaps, and what counts the commands that wait.
fn leaderless() -> (Node, Arc<Leaping>, watch::Sender<bool>) {
    let (clock, (leads, is_led)) = (Arc::new(Leaping::new()), watch::channel(false));
    clock.stop();
    let env = Env {
        clock: clock.clone(),
        ..Env::system()
    };
    let config = HttpConfig {
        publish_time: LONG,
        ..HttpConfig::default()
    };
    (Node::led_on(env, config, is_led), clock, leads)
}

/// Begins a drain, and lets nine tenths of its time pass.
pub(crate) async fn nearly_drained(node: Node, clock: &Leaping) {
    let address = node.address;
    let mut drained = Box::pin(node.server.drain(Duration::from_secs(10)));
    assert!(drained.as_mut().now_or_never().is_none());
    tokio::spawn(drained);
    // By this answer, those that were there have heard of it.
    let mut late = Client::to(address).await;
    late.send(b"GET /v1/poll/a HTTP/1.1\r\nhost: a\r\n\r\n")
        .await;
    assert_eq!(late.answer().await.code(), "draining");
    clock.leap(Duration::from_secs(9));
}

#[tokio::test]
async fn a_request_that_still_waits_when_its_node_goes_is_told_that_the_outcome_is_unknown() {
    for (request, body) in [
        ("POST /v1/publish/a", "1"),
        ("POST /v1/publish", r#"[{"channel":"/a","data":1}]"#),
        ("DELETE /v1/channels/a", ""),
    ] {
        let (node, clock, leads) = leaderless();
        let (mut client, idle, length) = (node.connect().await, leads.receiver_count(), body.len());
        let whole =
            format!("{request} HTTP/1.1\r\nhost: a\r\ncontent-length: {length}\r\n\r\n{body}");
        client.send(whole.as_bytes()).await;
        let submitted = async {
            while leads.receiver_count() == idle {
                tokio::task::yield_now().await;
            }
        };
        tokio::time::timeout(PATIENCE, submitted)
            .await
            .expect("it waits for a leader");
        nearly_drained(node, &clock).await;
        let answer = client.answer().await;
        assert_eq!(
            (answer.status, &*answer.code()),
            (504, "unknown_outcome"),
            "{request}"
        );
    }
}

#[tokio::test]
async fn a_socket_that_ends_answers_the_publishes_that_it_cannot_wait_for() {
    for (refusal, close) in [("draining", 1001), ("draining", 1003), ("overloaded", 1003)] {
        let (node, clock, _leads) = leaderless();
        let mut socket = three_waiting(&node, "/v1/ws").await;
        // Its answer shows that all is read.
        socket
            .0
            .feed(Message::Ping("?".into()))
            .await
            .expect("it is open");
        if close == 1003 {
            socket
                .0
                .feed(Message::Binary("?".into()))
                .await
                .expect("it is open");
        }
        socket.0.flush().await.expect("it is open");
        let pong = socket.0.next().await.expect("it is open");
        assert_eq!(pong.expect("a frame"), Message::Pong("?".into()));
        match refusal {
            "draining" => nearly_drained(node, &clock).await,
            _ => clock.leap(LONG),
        }
        for (id, code) in (1..).zip(["unknown_outcome", refusal, refusal]) {
            let told = socket.told().await;
            assert!(told["id"] == id && told["error"]["code"] == code, "{told}");
        }
        assert_eq!(socket.closed().await.0, close);
    }
}
