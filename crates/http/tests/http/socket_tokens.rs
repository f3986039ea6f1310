//! WebSockets that outlast the token that they were opened with.

use std::sync::Arc;

use futures_util::SinkExt as _;
use halley_auth::{Access, AuthConfig, KeySet, Keyring, Slot};
use halley_env::Env;
use halley_http::HttpConfig;
use serde_json::json;
use tokio::sync::watch;
use tokio_tungstenite::tungstenite::Message;

use crate::{
    access::{SECRET, token},
    harness::{Leaping, Node, Socket},
};

/// Settings with the key of [`token`], the place of that key, and the clock by which tokens end.
fn guarded() -> (HttpConfig, Slot, Arc<Leaping>) {
    let (keys, clock) = (Keyring::default(), Arc::new(Leaping::new()));
    let slot = keys.add(KeySet::parse(SECRET).expect("a secret"));
    let auth = AuthConfig {
        keys,
        ..AuthConfig::default()
    };
    let env = Env {
        clock: clock.clone(),
        ..Env::system()
    };
    let config = HttpConfig {
        access: Access::new(auth, env),
        ..HttpConfig::default()
    };
    (config, slot, clock)
}

#[tokio::test]
async fn a_socket_that_keeps_sending_is_cut_off_with_its_token() {
    const PINGS: u64 = 1_500;
    let (config, key, _) = guarded();
    let node = Node::configured(config).await;
    let shown = token("anna", 600, &["subscribe /a"]);
    let mut socket = Socket::open(&node, &format!("/v1/ws/a?token={shown}")).await;
    socket.told_of("cursor").await;
    for id in 1..=PINGS {
        let ping = Message::text(json!({"id": id, "ping": {}}).to_string());
        socket.0.feed(ping).await.expect("it is open");
    }
    socket.0.flush().await.expect("it is open");
    // The node shares this thread: it has the pings to read before it learns of the key.
    tokio::task::yield_now().await;
    key.renew(KeySet::parse(&SECRET.replace("AAEC", "BAEC")).expect("another secret"));
    loop {
        let told = socket.told().await;
        if told["end"]["reason"] == "token_revoked" {
            break;
        }
        assert!(told["ok"].is_object() && told["id"] != PINGS, "{told}");
    }
    assert_eq!(socket.closed().await, (4401, "token_revoked".to_owned()));
}

#[tokio::test]
async fn publishes_that_wait_go_on_with_the_next_token() {
    let ((config, _key, clock), (leads, is_led)) = (guarded(), watch::channel(false));
    let node = Node::led_with(config, is_led);
    let first = token("anna", 300, &["publish /a", "publish /b"]);
    let mut socket = Socket::open(&node, &format!("/v1/ws?token={first}")).await;
    for (id, channel) in [(1, "/a"), (2, "/a"), (3, "/b")] {
        socket
            .ask(json!({"id": id, "publish": {"channel": channel, "data": id}}))
            .await;
    }
    socket
        .ask(json!({"id": 4, "token": token("anna", 6_000, &["publish /a"])}))
        .await;
    assert_eq!(socket.told().await, json!({"id": 4, "ok": {}}));
    clock.leap_in_calendar(600);
    leads.send_replace(true);
    for offset in [1, 2] {
        let told = socket.told().await;
        assert_eq!(told["ok"]["offset"], offset, "{told}");
    }
    assert_eq!(socket.told().await["error"]["code"], "forbidden");
}

#[tokio::test]
async fn a_token_that_is_over_gets_one_answer_whatever_it_granted() {
    let (config, _key, clock) = guarded();
    let node = Node::configured(config).await;
    let shown = token("anna", 300, &["subscribe /a"]);
    let mut socket = Socket::open(&node, &format!("/v1/ws?token={shown}")).await;
    clock.leap_in_calendar(600);
    for channel in ["/a", "/b"] {
        socket
            .ask(json!({"id": 1, "subscribe": {"channels": [channel]}}))
            .await;
        assert_eq!(
            socket.told().await["error"]["code"],
            "unauthenticated",
            "{channel}"
        );
    }
}

#[tokio::test]
async fn a_bayeux_socket_whose_token_could_not_be_checked_is_closed() {
    // Nobody asks for these keys.
    let auth = AuthConfig {
        jwks_url: Some("http://localhost/keys".into()),
        ..AuthConfig::default()
    };
    let access = Access::new(auth, Env::system());
    let node = Node::configured(HttpConfig {
        access,
        ..HttpConfig::default()
    })
    .await;
    let path = format!("/bayeux?token={}", token("anna", 600, &[]));
    let mut socket = Socket::open(&node, &path).await;
    socket.ask(json!([{"channel": "/meta/handshake"}])).await;
    assert_eq!(socket.closed().await, (1013, "later".to_owned()));
}

#[tokio::test]
async fn a_bayeux_socket_whose_token_is_over_does_not_refuse_the_next_user() {
    let (config, _key, clock) = guarded();
    let node = Node::configured(config).await;
    let path = format!("/bayeux?token={}", token("anna", 300, &[]));
    let handshake = |subject| {
        let ext = json!({"authentication": {"token": token(subject, 6_000, &[])}});
        json!([{"channel": "/meta/handshake", "ext": ext}])
    };
    let mut socket = Socket::open(&node, &path).await;
    socket.ask(handshake("ben")).await;
    assert_eq!(socket.told().await[0]["successful"], false);
    clock.leap_in_calendar(600);
    for subject in ["anna", "ben"] {
        socket.ask(handshake(subject)).await;
        let told = socket.told().await;
        assert_eq!(told[0]["successful"], true, "{told}");
        let ext = &handshake(subject)[0]["ext"];
        let (client, now) = (&told[0]["clientId"], json!({"timeout": 0}));
        let mut connect =
            json!({"channel": "/meta/connect", "clientId": client, "advice": now, "ext": ext});
        socket.ask(json!([connect])).await;
        assert_eq!(socket.told().await[0]["successful"], true);
        // A session stays its subject's.
        connect["ext"] = handshake("carl")[0]["ext"].take();
        socket.ask(json!([connect])).await;
        assert_eq!(socket.told().await[0]["successful"], false);
    }
}
