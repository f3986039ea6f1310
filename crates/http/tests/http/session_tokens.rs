//! Sessions of Bayeux's clients where tokens are needed.

use std::{sync::Arc, time::Duration};

use halley_auth::{Access, AuthConfig, KeySet, Keyring, Template, Templates};
use halley_env::{Clock as _, Env, SystemClock};
use halley_http::HttpConfig;
use halley_log::quotas::QuotaConfig;
use serde_json::{Value, json};
use tokio::sync::watch;

use crate::{
    access::{SECRET, bearer, guarded, token, token_between},
    harness::{Leaping, Node, Stream, Traffic},
    regulars::{Regular, until_together},
};

/// For nodes that know the key of [`token`], and where anybody may publish to `/a`.
fn auth(keys: Keyring) -> AuthConfig {
    let anybody = Template::parse("/a").expect("a channel");
    AuthConfig {
        keys,
        anonymous: Templates([Vec::new(), vec![anybody], Vec::new()]),
        ..AuthConfig::default()
    }
}

/// The request stands still while its token is in question, and the renewal asks the log the same as that request did.
#[tokio::test]
async fn a_token_may_end_while_its_request_waits_for_the_log() {
    let (keys, clock) = (Keyring::default(), Arc::new(Leaping::new()));
    let _slot = keys.add(KeySet::parse(SECRET).expect("a secret"));
    let env = Env {
        clock: clock.clone(),
        ..Env::system()
    };
    let config = HttpConfig {
        access: Access::new(auth(keys), env),
        streams_together_from: 0,
        ..HttpConfig::default()
    };
    let (traffic, mut seen) = watch::channel(Traffic::default());
    let node = Node::distant(config, traffic.clone());
    let now = clock.wall_ms() / 1_000;
    let long = token_between("anna", (now - 60, now + 6_000), &["subscribe /a"]);
    let (shown, short) = (bearer(&long), token("anna", 300, &["subscribe /a"]));
    let post = async |message: Value| {
        let answer = node.post("/bayeux", &shown, &message.to_string()).await;
        answer.json()[0].clone()
    };
    let handshake = json!({
        "channel": "/meta/handshake", "ext": {"ack": true, "authentication": {"token": short}},
    });
    let client = post(handshake).await["clientId"].clone();
    let subscribe = json!({"channel": "/meta/subscribe", "clientId": client, "subscription": "/a"});
    assert_eq!(post(subscribe).await["successful"], true);
    let waits = post(json!({"channel": "/meta/connect", "clientId": client}));
    let ends = async {
        while node.subscriptions().await == 0 {
            tokio::task::yield_now().await;
        }
        traffic.send_modify(|traffic| (traffic.is_held, traffic.questions) = (true, 0));
        node.publish("/a", "1").await;
        drop(seen.wait_for(|traffic| traffic.questions > 0).await);
        traffic.send_modify(|traffic| traffic.barriers = 0);
        clock.leap_in_calendar(600);
        // The session has the other token now, and whoever waits for it is to hear of that.
        drop(seen.wait_for(|traffic| traffic.barriers > 0).await);
        traffic.send_modify(|traffic| traffic.is_held = false);
        std::future::pending().await
    };
    let told = tokio::select! {
        told = waits => told,
        never = ends => never,
    };
    assert_eq!(told["data"], 1, "{told}");
}

/// A session that reads `/a` and confirms nothing, at a node where requests wait for 100 s by a clock that only leaps.
struct Plain {
    node: Node,
    traffic: watch::Sender<Traffic>,
    clock: Arc<Leaping>,
    client: Value,
}

impl Plain {
    async fn open(token: &str) -> Self {
        let start = |env, config| Node::held_back(env, (config, QuotaConfig::default()));
        Self::open_at(start, token).await
    }

    async fn open_at(
        start: impl FnOnce(Env, HttpConfig) -> (Node, watch::Sender<Traffic>),
        token: &str,
    ) -> Self {
        let (keys, clock) = (Keyring::default(), Arc::new(Leaping::new()));
        let _slot = keys.add(KeySet::parse(SECRET).expect("a secret"));
        clock.stop();
        let env = Env {
            clock: clock.clone(),
            ..Env::system()
        };
        let mut config = HttpConfig {
            access: Access::new(auth(keys), env.clone()),
            streams_together_from: 0,
            ..HttpConfig::default()
        };
        config.bayeux.timeout = Duration::from_secs(100);
        let (node, traffic) = start(env, config);
        traffic.send_modify(|traffic| traffic.commands_max = None);
        let mut plain = Self {
            node,
            traffic,
            clock,
            client: Value::Null,
        };
        let handshake = json!({"channel": "/meta/handshake"});
        plain.client = plain.say(handshake, token).await["clientId"].take();
        let subscribe = json!({"channel": "/meta/subscribe", "subscription": "/a"});
        plain.say(subscribe, token).await;
        plain
    }

    async fn say(&self, mut message: Value, token: &str) -> Value {
        message["ext"] = json!({"authentication": {"token": token}});
        if !self.client.is_null() {
            message["clientId"] = self.client.clone();
        }
        let answer = self.node.post("/bayeux", "", &message.to_string()).await;
        let told = answer.json()[0].take();
        assert_eq!(told["successful"], true, "{told}");
        told
    }
}

/// Otherwise it would count as later than its client's next request, and outlast it.
#[tokio::test]
async fn a_request_counts_from_before_its_rights_were_known() {
    let plain = Plain::open(&token("anna", 6_000, &["subscribe /a"])).await;
    let renewed = token("anna", 7_000, &["subscribe /a"]);
    let (mut seen, before) = (plain.traffic.subscribe(), plain.traffic.borrow().commands);
    (plain.traffic).send_modify(|traffic| traffic.commands_max = Some(before));
    let slow = async {
        drop(seen.wait_for(|traffic| traffic.commands > before).await);
        plain.clock.leap(Duration::from_secs(100));
        (plain.traffic).send_modify(|traffic| traffic.commands_max = None);
    };
    let waits = plain.say(json!({"channel": "/meta/connect", "id": "1"}), &renewed);
    let (told, ()) = tokio::join!(waits, slow);
    assert_eq!(told["channel"], "/meta/connect");
}

#[tokio::test]
async fn a_request_counts_from_before_its_node_was_ready() {
    let token = token("anna", 6_000, &["subscribe /a"]);
    let (traffic, mut seen) = watch::channel(Traffic::default());
    let start = |env, config| (Node::distant_on(env, config, traffic.clone()), traffic);
    let plain = Plain::open_at(start, &token).await;
    (plain.traffic).send_modify(|traffic| traffic.lacks_level = true);
    let starting = async {
        drop(seen.wait_for(|traffic| traffic.was_early).await);
        (plain.traffic).send_modify(|traffic| traffic.lacks_level = false);
        plain.clock.leap(Duration::from_secs(100));
    };
    let waits = plain.say(json!({"channel": "/meta/connect", "id": "1"}), &token);
    let (told, ()) = tokio::join!(waits, starting);
    assert_eq!(told["channel"], "/meta/connect");
}

#[tokio::test]
async fn a_request_behind_a_slow_publish_leaves_its_repeat_waiting() {
    let token = token("anna", 6_000, &["subscribe /a", "publish /a"]);
    let plain = Plain::open(&token).await;
    let (client, ext) = (&plain.client, json!({"authentication": {"token": token}}));
    let connect = json!({"channel": "/meta/connect", "id": "2", "clientId": client, "ext": ext});
    let publish = json!({"channel": "/a", "data": 1, "id": "1", "clientId": client, "ext": ext});
    let (both, mut seen) = (
        json!([publish, connect]).to_string(),
        plain.traffic.subscribe(),
    );
    (plain.traffic).send_modify(|traffic| traffic.holds_publishes = true);
    let repeat = async {
        drop(seen.wait_for(|traffic| traffic.publishes > 0).await);
        plain.clock.leap(Duration::from_secs(1));
        let released = async {
            while plain.node.subscriptions().await == 0 {
                tokio::task::yield_now().await;
            }
            (plain.traffic).send_modify(|traffic| traffic.holds_publishes = false);
        };
        let connect = connect.to_string();
        tokio::join!(plain.node.post("/bayeux", "", &connect), released).0
    };
    let (given_up, repeat) = tokio::join!(plain.node.post("/bayeux", "", &both), repeat);
    assert_eq!(repeat.json()[0]["data"], 1, "{}", repeat.text());
    assert_eq!(given_up.code(), "unknown_outcome");
}

/// A request that was given up may wait for longer at another node.
#[tokio::test]
async fn an_empty_answer_before_a_right_ends_is_noted() {
    for (lasts, waits, noted) in [(6_000, 100, 0), (90, 85, 1)] {
        let token = token("anna", lasts, &["subscribe /a"]);
        let plain = Plain::open(&token).await;
        let passing = async {
            while plain.node.subscriptions().await == 0 {
                tokio::task::yield_now().await;
            }
            plain.clock.leap(Duration::from_secs(waits));
            plain.traffic.borrow().commands
        };
        let connect = json!({"channel": "/meta/connect", "id": "1"});
        let (_, before) = tokio::join!(plain.say(connect, &token), passing);
        assert_eq!(plain.traffic.borrow().commands - before, noted, "{lasts} s");
    }
}

#[tokio::test]
async fn a_session_whose_token_is_over_goes_on_by_that_of_its_requests() {
    let node = guarded(None, &[]).await;
    let now = SystemClock::new().wall_ms() / 1_000;
    // Older than the one of the handshake, and good for longer.
    let long = token_between("anna", (now - 60, now + 600), &["subscribe /a"]);
    let short = token("anna", 6, &["subscribe /a"]);
    let shown = bearer(&long);
    let post = async |message: Value| {
        let answer = node.post("/bayeux", &shown, &message.to_string()).await;
        answer.json()[0].clone()
    };
    let handshake = json!({
        "channel": "/meta/handshake", "ext": {"ack": true, "authentication": {"token": short}},
    });
    let client = post(handshake).await["clientId"].clone();
    let subscribe = json!({"channel": "/meta/subscribe", "clientId": client, "subscription": "/a"});
    let subscribed = post(subscribe).await;
    assert_eq!(subscribed["successful"], true, "{subscribed}");
    // Whoever waits is answered a while before, as there may be a newer token.
    let waits = async {
        loop {
            let told = post(json!({"channel": "/meta/connect", "clientId": client})).await;
            if told["successful"] != true {
                return told;
            }
        }
    };
    let over = async {
        let mut stream = Stream::open(&node, "/v1/sse/a", &bearer(&short)).await;
        while stream.block().await.is_some() {}
        let publisher = bearer(&token("back end", 60, &["publish /a"]));
        let published = node.post("/v1/publish/a", &publisher, "1").await;
        assert_eq!(published.status, 200, "{published:?}");
    };
    let (told, ()) = tokio::join!(waits, over);
    assert_eq!(told["data"], 1, "{told}");
}

#[tokio::test]
async fn a_messages_own_token_counts_where_that_of_the_address_is_over() {
    let node = guarded(None, &[]).await;
    let now = SystemClock::new().wall_ms() / 1_000;
    let over = token_between("anna", (now - 6_000, now - 3_000), &["subscribe /b"]);
    let (path, fresh) = (
        format!("/bayeux?token={over}"),
        token("anna", 600, &["subscribe /a"]),
    );
    let post = async |mut message: Value, token: Option<&str>| {
        if let Some(token) = token {
            message["ext"] = json!({"authentication": {"token": token}});
        }
        let answer = node.post(&path, "", &message.to_string()).await;
        answer.json()[0].clone()
    };
    let handshake = json!({"channel": "/meta/handshake"});
    let client = post(handshake.clone(), Some(&fresh)).await["clientId"].clone();
    let subscribe =
        |to| json!({"channel": "/meta/subscribe", "clientId": client, "subscription": to});
    let connect = json!({"channel": "/meta/connect", "clientId": client, "advice": {"timeout": 0}});
    for message in [handshake, subscribe("/a"), connect] {
        let told = post(message.clone(), Some(&fresh)).await;
        assert_eq!(told["successful"], true, "{told}");
        for token in [None, Some(&*over), Some("none")] {
            let told = post(message.clone(), token).await;
            let error = told["error"].as_str().expect("it is refused");
            assert!(error.ends_with(":unauthenticated"), "{told}");
        }
    }
    let told = post(subscribe("/b"), Some(&fresh)).await;
    assert_eq!(told["error"], "403:/b:forbidden");
}

/// Faye's client shakes hands again by itself, unless it is told never to: then its page is silent until it is loaded again.
#[tokio::test]
async fn a_refused_handshake_is_the_end_for_cometds_client_alone() {
    let node = guarded(None, &[]).await;
    let mut handshake = json!({
        "channel": "/meta/handshake", "ext": {"authentication": {"token": "none"}},
    });
    for reconnect in ["retry", "none"] {
        let answer = node.post("/bayeux", "", &handshake.to_string()).await;
        let told = &answer.json()[0];
        assert_eq!(told["successful"], false, "{told}");
        assert_eq!(told["advice"]["reconnect"], reconnect, "{told}");
        handshake["minimumVersion"] = json!("1.0");
    }
}

#[tokio::test]
async fn a_token_with_more_rights_than_a_session_keeps_is_refused_by_name() {
    let node = guarded(None, &[]).await;
    let rooms: Vec<_> = (0..200)
        .map(|room| format!("subscribe /rooms/of/many/{room}"))
        .collect();
    let rooms: Vec<_> = rooms.iter().map(String::as_str).collect();
    let shown = bearer(&token("anna", 60, &rooms));
    let handshake = json!({"channel": "/meta/handshake"}).to_string();
    let told = node.post("/bayeux", &shown, &handshake).await.json()[0].clone();
    let error = told["error"].as_str().expect("it is refused");
    let parts: Vec<_> = error.split(':').collect();
    let [number, detail, code] = parts[..] else {
        panic!("{error}");
    };
    assert_eq!((number, code), ("413", "payload_too_large"));
    for part in ["the rights of the token", " 2048 ", "patterns"] {
        assert!(detail.contains(part), "{error}");
    }
}

#[tokio::test]
async fn sessions_that_are_served_together_read_for_as_long_as_their_tokens_count() {
    let keys = Keyring::default();
    let slot = keys.add(KeySet::parse(SECRET).expect("a secret"));
    let node = Node::configured(HttpConfig {
        access: Access::new(auth(keys), Env::system()),
        streams_together_from: 1,
        ..HttpConfig::default()
    })
    .await;
    let mut all = Vec::new();
    for (subject, seconds) in [("anna", 600), ("ben", 600), ("carl", 20)] {
        let token = token(subject, seconds, &["subscribe /a"]);
        let ext = json!({"ack": true, "authentication": {"token": token}});
        all.push(Regular::on(node.connect().await, ext).await);
    }
    for data in 0..3 {
        for one in &mut all {
            one.wait().await;
        }
        // Whose token ends within a request's time stays by himself.
        until_together(&node, 2).await;
        node.publish("/a", &data.to_string()).await;
        for one in &mut all {
            assert_eq!(one.hears().await, [data]);
        }
    }
    let [anna, ben, _] = &mut all[..] else {
        panic!("there are three")
    };
    ben.ext = anna.ext.clone();
    ben.wait().await;
    assert_eq!(ben.told().await.1["successful"], false, "another's token");
    anna.wait().await;
    until_together(&node, 1).await;
    slot.renew(KeySet::parse(&SECRET.replace("AAEC", "BAEC")).expect("another secret"));
    let (data, last, _) = anna.told().await;
    assert!(data.is_empty() && last["successful"] == false, "{last}");
}

#[tokio::test]
async fn a_token_that_comes_as_everywhere_else_is_kept_by_the_session() {
    let node = guarded(Some("token"), &[]).await;
    let token = token("anna", 600, &["subscribe /a"]);
    let cookie = format!("cookie: token={token}\r\nsec-fetch-site: same-origin\r\n");
    for (target, headers) in [
        (format!("/bayeux?token={token}"), String::new()),
        ("/bayeux".to_owned(), bearer(&token)),
        ("/bayeux".to_owned(), cookie),
    ] {
        let handshake = json!({"channel": "/meta/handshake"}).to_string();
        let told = node.post(&target, &headers, &handshake).await.json();
        let id = &told[0]["clientId"];
        let subscribe =
            |to| json!({"channel": "/meta/subscribe", "clientId": id, "subscription": to});
        let both = json!([subscribe("/a"), subscribe("/b")]).to_string();
        let told = node.post("/bayeux", "", &both).await.json();
        assert_eq!(told[0]["successful"], true, "{headers}: {told}");
        assert_eq!(told[1]["error"], "403:/b:forbidden", "{headers}");
    }
}

#[tokio::test]
async fn what_is_subscribed_to_while_a_request_waits_is_read_by_the_sessions_token() {
    let fates = ["kept", "revoked", "narrowed"].map(|fate| [(true, fate), (false, fate)]);
    for (acks, fate) in fates.concat() {
        let mut auth = auth(Keyring::default());
        let slot = auth.keys.add(KeySet::parse(SECRET).expect("a secret"));
        let open = |name| vec![Template::parse(name).expect("a channel")];
        auth.anonymous = Templates([open("/a"), open("/b"), Vec::new()]);
        let node = Node::configured(HttpConfig {
            access: Access::new(auth, Env::system()),
            ..HttpConfig::default()
        })
        .await;
        let post = async |shown: &str, message: Value| {
            node.post("/bayeux", shown, &message.to_string())
                .await
                .json()[0]
                .clone()
        };
        let handshake = json!({"channel": "/meta/handshake", "ext": {"ack": acks}});
        let client = post("", handshake).await["clientId"].clone();
        let subscribe =
            |to| json!({"channel": "/meta/subscribe", "clientId": client, "subscription": to});
        assert_eq!(post("", subscribe("/a")).await["successful"], true);
        let waits = post("", json!({"channel": "/meta/connect", "clientId": client}));
        let (told, ()) = tokio::join!(waits, async {
            while node.subscriptions().await == 0 {
                tokio::task::yield_now().await;
            }
            let shown = bearer(&token("anna", 600, &["subscribe /b"]));
            assert_eq!(post(&shown, subscribe("/b")).await["successful"], true);
            if fate == "revoked" {
                slot.renew(KeySet::default());
            } else if fate == "narrowed" {
                post(&bearer(&token("anna", 6_000, &[])), subscribe("/a")).await;
            }
            node.publish("/b", "1").await;
        });
        match fate {
            "kept" => assert_eq!(told["data"], 1, "{told}"),
            _ => assert_eq!(told["successful"], false, "{fate}: {told}"),
        }
    }
}
