//! What is done for Faye's clients that name `halley-numbered` in their handshake, and for no other.

use halley_http::HttpConfig;
use serde_json::{Value, json};
use tokio::sync::watch;

use crate::harness::{Answer, Node};

const PLAIN: &[&str] = &["in-process", "websocket", "long-polling"];
const NUMBERED: &[&str] = &["in-process", "websocket", "long-polling", "halley-numbered"];
const AS_TYPED: &[&str] = &[" Halley-Numbered", "long-polling"];

async fn say(node: &Node, message: Value) -> Answer {
    let headers = "content-type: application/json\r\n";
    node.post("/bayeux", headers, &message.to_string()).await
}

async fn open(node: &Node, types: &[&str]) -> Value {
    let handshake = json!({"channel": "/meta/handshake", "supportedConnectionTypes": types});
    say(node, handshake).await.json()[0]["clientId"].take()
}

async fn subscribe(node: &Node, client: &Value, to: &str) -> Answer {
    let message = json!({"channel": "/meta/subscribe", "clientId": client, "subscription": to});
    say(node, message).await
}

/// The last event that a connect is answered with.
async fn heard(node: &Node, client: &Value, id: &str) -> Option<u64> {
    let connect = json!({"channel": "/meta/connect", "clientId": client, "id": id});
    let answers = say(node, connect).await.json();
    let mut answers = answers.as_array().expect("a list").iter().rev();
    answers.find_map(|answer| answer["data"].as_u64())
}

#[tokio::test]
async fn a_numbered_connect_with_an_older_id_gets_no_event() {
    let node = Node::start().await;
    for types in [NUMBERED, AS_TYPED] {
        let client = open(&node, types).await;
        subscribe(&node, &client, "/a").await;
        node.publish("/a", "1").await;
        for (id, event) in [("10", None), ("z", None), ("11", Some(1))] {
            assert_eq!(heard(&node, &client, id).await, event, "{id}");
        }
    }
}

#[tokio::test]
async fn a_client_that_copies_fayes_handshake_gets_events_under_any_ids() {
    let node = Node::start().await;
    let client = open(&node, PLAIN).await;
    subscribe(&node, &client, "/a").await;
    for (event, id) in (1..).zip(["9", "5", "7", "3"]) {
        node.publish("/a", &event.to_string()).await;
        assert_eq!(heard(&node, &client, id).await, Some(event), "{id}");
    }
}

/// Its ids begin again when its page is reloaded.
#[tokio::test]
async fn cometd_is_not_numbered_even_where_it_says_so() {
    let node = Node::start().await;
    let handshake = json!({"channel": "/meta/handshake", "minimumVersion": "1.0", "supportedConnectionTypes": NUMBERED});
    let client = say(&node, handshake).await.json()[0]["clientId"].take();
    for _page in 0..2 {
        let publish = json!({"channel": "/a", "clientId": client, "id": "2", "data": 1});
        say(&node, publish).await;
    }
    assert_eq!(node.get("/v1/history/a", "").await.offsets(), [1, 2]);
}

#[tokio::test]
async fn a_subscription_without_a_leader_has_no_answer_so_that_faye_repeats_it() {
    let (leads, is_led) = watch::channel(true);
    let node = Node::led_with(HttpConfig::default(), is_led);
    let (faye, other) = (open(&node, NUMBERED).await, open(&node, PLAIN).await);
    leads.send_replace(false);
    let (unanswered, refused, wrong) = tokio::join!(
        subscribe(&node, &faye, "/a"),
        subscribe(&node, &other, "/a"),
        subscribe(&node, &faye, "a"),
    );
    assert_eq!(unanswered.json(), json!([]));
    for answer in [refused, wrong] {
        assert_eq!(answer.json()[0]["successful"], false);
    }
    leads.send_replace(true);
    let repeated = subscribe(&node, &faye, "/a").await;
    assert_eq!(repeated.json()[0]["successful"], true);
}
