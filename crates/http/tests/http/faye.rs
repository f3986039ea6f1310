//! What is done for Faye's clients alone, which are known by their handshake.

use halley_http::HttpConfig;
use serde_json::{Value, json};
use tokio::sync::watch;

use crate::harness::{Answer, Node};

const IN_NODE: &[&str] = &["in-process", "websocket", "long-polling"];
const IN_A_BROWSER: &[&str] = &[
    "websocket",
    "eventsource",
    "long-polling",
    "cross-origin-long-polling",
    "callback-polling",
];
const OTHER: &[&str] = &["in-process", "long-polling", "cross-origin-long-polling"];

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

#[tokio::test]
async fn a_connect_with_an_older_id_gets_no_event_unless_its_client_is_another() {
    let node = Node::start().await;
    for types in [IN_NODE, IN_A_BROWSER, OTHER] {
        let client = open(&node, types).await;
        subscribe(&node, &client, "/a").await;
        let heard = async |id: &str, timeout: u64| {
            let advice = json!({"timeout": timeout});
            let connect =
                json!({"channel": "/meta/connect", "clientId": client, "id": id, "advice": advice});
            say(&node, connect).await.json()[0]["data"].as_u64()
        };
        assert_eq!(heard("10", 0).await, None);
        node.publish("/a", "1").await;
        if types == OTHER {
            assert_eq!(heard("z", 20_000).await, Some(1));
        } else {
            assert_eq!(heard("z", 20_000).await, None);
            assert_eq!(heard("11", 20_000).await, Some(1));
        }
    }
}

#[tokio::test]
async fn a_subscription_without_a_leader_has_no_answer_so_that_faye_repeats_it() {
    let (leads, is_led) = watch::channel(true);
    let node = Node::led_with(HttpConfig::default(), is_led);
    let (faye, other) = (open(&node, IN_NODE).await, open(&node, OTHER).await);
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
