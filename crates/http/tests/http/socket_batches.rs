//! Publishes that wait on a WebSocket are stored together, and each is answered as it would be alone.

use std::sync::Arc;

use halley_auth::{Access, AuthConfig, KeySet, Keyring};
use halley_env::Env;
use halley_http::HttpConfig;
use halley_log::quotas::QuotaConfig;
use serde_json::{Value, json};

use crate::{
    access::{SECRET, config, token},
    harness::{Leaping, Node, Socket},
    leaving::nearly_drained,
};

fn publish(channel: &str) -> Value {
    json!({"publish": {"channel": channel, "data": 1}})
}

/// A socket of which `node` has read `messages`, with ids from 1 on. What was answered meanwhile is passed over.
async fn piled_up(node: &Node, messages: &[Value]) -> Socket {
    let mut socket = Socket::open(node, "/v1/ws").await;
    for (id, mut message) in (1..).zip(messages.iter().cloned()) {
        message["id"] = json!(id);
        socket.ask(message).await;
    }
    socket.ask(json!({"id": 9_999, "ping": {}})).await;
    while socket.told_of("ok").await["id"] != 9_999 {}
    socket
}

/// The offsets or codes of the next `count` answers, whose ids must rise.
async fn answers(socket: &mut Socket, count: usize) -> String {
    let (mut answers, mut last) = (Vec::new(), None);
    for _ in 0..count {
        let told = socket.told().await;
        assert!(last < told["id"].as_u64(), "{told}");
        last = told["id"].as_u64();
        let code = told["error"]["code"].as_str();
        answers.push(code.map_or_else(|| told["ok"]["offset"].to_string(), str::to_owned));
    }
    answers.join(" ")
}

#[tokio::test]
async fn a_refused_publish_refuses_none_behind_it() {
    let (node, traffic) = Node::held_back(Env::system(), Default::default());
    let keyed = |key: &str, data| json!({"publish": {"channel": "/a", "key": key, "data": data}});
    let mut messages = vec![publish("/a"); 14];
    (messages[3], messages[4], messages[5]) = (keyed("k", 1), keyed("k", 1), keyed("k", 2));
    (messages[8], messages[11]) = (keyed(&"k".repeat(2_000), 1), publish("/b"));
    let mut socket = piled_up(&node, &messages).await;
    traffic.send_modify(|traffic| traffic.commands_max = None);
    let expected = "1 2 3 4 4 key_conflict 5 6 parameter_invalid 7 8 1 9 10";
    assert_eq!(answers(&mut socket, 14).await, expected);
}

#[tokio::test]
async fn each_publish_is_judged_by_its_own_channel_and_token() {
    let (node, traffic) =
        Node::held_back(Env::system(), (config(None, &[]), QuotaConfig::default()));
    let showing = |right| json!({"token": token("anna", 600, &[right])});
    let mut messages = vec![showing("publish /a")];
    messages.extend(["/a", "/a", "/b", "/a", "/a"].map(publish));
    messages.extend([showing("publish /b"), publish("/a"), publish("/b")]);
    let mut socket = piled_up(&node, &messages).await;
    traffic.send_modify(|traffic| traffic.commands_max = None);
    assert_eq!(
        answers(&mut socket, 7).await,
        "1 2 forbidden 3 4 forbidden 1"
    );
}

#[tokio::test]
async fn a_quota_is_used_up_before_a_publish_is_refused() {
    let quotas = QuotaConfig {
        publishes_per_second: 1,
        ..QuotaConfig::default()
    };
    let (node, traffic) = Node::held_back(Env::system(), (HttpConfig::default(), quotas));
    let mut socket = piled_up(&node, &vec![publish("/a"); 700]).await;
    traffic.send_modify(|traffic| traffic.commands_max = None);
    let told = answers(&mut socket, 700).await;
    let first_refused = told.split(' ').position(|it| it == "rate_limited");
    assert!(first_refused >= Some(512), "{first_refused:?}");
}

#[tokio::test]
async fn all_of_a_batch_that_is_given_up_have_an_unknown_outcome() {
    let clock = Arc::new(Leaping::new());
    clock.stop();
    let env = Env {
        clock: clock.clone(),
        ..Env::system()
    };
    let (node, traffic) = Node::held_back(env, Default::default());
    let mut socket = piled_up(&node, &vec![publish("/a"); 4]).await;
    traffic.send_modify(|traffic| traffic.commands_max = Some(1));
    assert_eq!(answers(&mut socket, 1).await, "1");
    drop(traffic.subscribe().wait_for(|it| it.commands == 2).await);
    nearly_drained(node, &clock).await;
    assert_eq!(
        answers(&mut socket, 3).await,
        "unknown_outcome unknown_outcome draining"
    );
}

#[tokio::test]
async fn a_batch_that_finds_no_room_goes_again_in_smaller_ones() {
    let (node, traffic) = Node::held_back(Env::system(), Default::default());
    let mut socket = piled_up(&node, &vec![publish("/a"); 500]).await;
    traffic.send_modify(|traffic| (traffic.commands_max, traffic.refused) = (None, Some(5)));
    let offsets: Vec<_> = (1..=500).map(|offset| offset.to_string()).collect();
    assert_eq!(answers(&mut socket, 500).await, offsets.join(" "));
    assert!(traffic.borrow().commands < 20, "{traffic:?}");
}

#[tokio::test]
async fn the_first_of_a_batch_that_goes_again_alone_is_not_judged_again() {
    let clock = Arc::new(Leaping::new());
    let env = Env {
        clock: clock.clone(),
        ..Env::system()
    };
    let keys = Keyring::default();
    let _slot = keys.add(KeySet::parse(SECRET).expect("a secret"));
    let auth = AuthConfig {
        keys,
        ..AuthConfig::default()
    };
    let config = HttpConfig {
        access: Access::new(auth, env),
        ..HttpConfig::default()
    };
    let (node, traffic) = Node::held_back(Env::system(), (config, QuotaConfig::default()));
    let showing = |seconds| json!({"token": token("anna", seconds, &["publish /a"])});
    let mut messages = vec![showing(600)];
    messages.extend(["/a"; 3].map(publish));
    messages.push(showing(6_000));
    let mut socket = piled_up(&node, &messages).await;
    traffic.send_modify(|traffic| (traffic.commands_max, traffic.refused) = (Some(1), Some(2)));
    assert_eq!(answers(&mut socket, 1).await, "1");
    drop(traffic.subscribe().wait_for(|it| it.commands == 2).await);
    clock.leap_in_calendar(1_200);
    traffic.send_modify(|traffic| traffic.commands_max = None);
    assert_eq!(answers(&mut socket, 2).await, "2 3");
}
