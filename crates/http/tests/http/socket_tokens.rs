//! Readers, most of them WebSockets, that outlast the token that they were opened with.

use std::sync::Arc;

use halley_auth::{Access, AuthConfig, KeySet, Keyring, Slot, Template, Templates};
use halley_env::Env;
use halley_http::HttpConfig;
use halley_log::Publisher;
use halley_shard::{ChannelName, Content, Publication, Settings};
use serde_json::json;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{TcpListener, TcpStream},
    sync::watch,
};

use crate::{
    access::{SECRET, token},
    harness::{HANDSHAKE, Leaping, Node, PATIENCE, Socket, Stream},
    hooks::hooked,
};

/// Settings with the key of [`token`], the place of that key, and the clock by which tokens end. Anybody may publish to `/*`.
fn guarded() -> (HttpConfig, Slot, Arc<Leaping>) {
    guarded_beside(AuthConfig::default())
}

fn guarded_beside(rest: AuthConfig) -> (HttpConfig, Slot, Arc<Leaping>) {
    let (keys, clock) = (rest.keys.clone(), Arc::new(Leaping::new()));
    let slot = keys.add(KeySet::parse(SECRET).expect("a secret"));
    let open = Template::parse("/*").expect("a pattern");
    let auth = AuthConfig {
        keys,
        anonymous: Templates([Vec::new(), vec![open], Vec::new()]),
        ..rest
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

/// Revokes every [`token`].
fn withdraw(key: &Slot) {
    key.renew(KeySet::parse(&SECRET.replace("AAEC", "BAEC")).expect("another secret"));
}

/// A socket with two subscriptions, whose node waits to write events of the first.
async fn stalled(config: HttpConfig, clock: Arc<Leaping>) -> (Node, Socket) {
    let env = Env {
        clock,
        ..Env::system()
    };
    let node = Node::on(env, config, 1, Settings::default()).await;
    let (mut client, shown) = (
        node.connect_narrowly().await,
        token("anna", 100, &["subscribe /*"]),
    );
    let request = format!("GET /v1/ws/a?token={shown} HTTP/1.1\r\nhost: a\r\n{HANDSHAKE}\r\n");
    client.send(request.as_bytes()).await;
    assert_eq!(client.head().await.status, 101);
    let mut socket = Socket::from(client).await;
    socket
        .ask(json!({"id": 1, "subscribe": {"channels": ["/b"]}}))
        .await;
    socket.told_of("ok").await;
    let data = format!("\"{}\"", "x".repeat(60_000));
    // More than a connection holds.
    for _ in 0..100 {
        node.publish("/a", &data).await;
    }
    (node, socket)
}

#[tokio::test]
async fn a_slow_reader_is_given_nothing_that_is_newer_than_its_revocation() {
    let (config, key, clock) = guarded();
    let (node, mut socket) = stalled(config, clock).await;
    withdraw(&key);
    node.publish("/b", "1").await;
    let mut told = socket.told().await;
    while told["subscription"] != 1 || (told["end"].is_null() && told["events"].is_null()) {
        told = socket.told().await;
    }
    assert_eq!(told["end"]["reason"], "token_revoked", "{told}");
}

#[tokio::test]
async fn a_token_that_a_slow_reader_sent_in_time_counts() {
    let (config, _key, clock) = guarded();
    let (node, mut socket) = stalled(config, Arc::clone(&clock)).await;
    socket
        .ask(json!({"id": 2, "token": token("anna", 6_000, &["subscribe /*"])}))
        .await;
    clock.leap_in_calendar(100);
    assert_eq!(socket.told_of("id").await, json!({"id": 2, "ok": {}}));
    node.publish("/b", "1").await;
    while socket.told_of("events").await["subscription"] != 1 {}
}

#[tokio::test]
async fn a_slow_reader_is_given_nothing_that_its_next_token_does_not_grant() {
    let (config, _key, clock) = guarded();
    let (_node, mut socket) = stalled(config, Arc::clone(&clock)).await;
    socket
        .ask(json!({"id": 2, "token": token("anna", 6_000, &["subscribe /b"])}))
        .await;
    clock.leap_in_calendar(100);
    // It has fallen behind retention: whatever is taken for it from now on begins with a gap.
    let mut told = socket.told().await;
    while told["end"].is_null() {
        assert!(told["gap"].is_null(), "{told}");
        told = socket.told().await;
    }
    assert_eq!(told["end"]["reason"], "forbidden");
}

/// A hook that the test answers for, and its URL.
async fn hook() -> (TcpListener, String) {
    let hook = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let url = format!("http://{}/may", hook.local_addr().expect("bound"));
    (hook, url)
}

async fn asked(hook: &TcpListener) -> TcpStream {
    let (mut stream, mut question) = (hook.accept().await.expect("a node").0, Vec::new());
    while !question.ends_with(b"}}") {
        assert_ne!(stream.read_buf(&mut question).await.expect("a question"), 0);
    }
    stream
}

async fn allow(mut stream: TcpStream) {
    let answer = b"HTTP/1.1 200 OK\r\nconnection: close\r\n\r\n{\"allow\":true,\"seconds\":60}";
    let _too_late = stream.write_all(answer).await;
}

#[tokio::test]
async fn a_poll_is_given_nothing_newer_than_a_revocation_while_the_hook_is_asked_again() {
    let (hook, url) = hook().await;
    let (config, key, clock) = guarded_beside(hooked(url));
    let node = Node::configured(config).await;
    let path = format!("/v1/poll/a?token={}", token("anna", 600, &[]));
    let (answer, ()) = tokio::join!(node.get(&path, ""), async {
        allow(asked(&hook).await).await;
        while node.subscriptions().await != 1 {
            tokio::task::yield_now().await;
        }
        clock.leap_in_calendar(61);
        let again = asked(&hook).await;
        withdraw(&key);
        node.publish("/a", "1").await;
        allow(again).await;
    });
    assert!(answer.json()["events"][0].is_null(), "{answer:?}");
}

/// A socket for whose right the hook is being asked again, and that question.
async fn asked_again() -> (Node, Socket, Slot, TcpListener, TcpStream) {
    let (hook, url) = hook().await;
    let (config, key, clock) = guarded_beside(hooked(url));
    let node = Node::configured(config).await;
    let path = format!("/v1/ws/a?token={}", token("anna", 600, &[]));
    let (mut socket, ()) = tokio::join!(Socket::open(&node, &path), async {
        allow(asked(&hook).await).await
    });
    socket.pile_up_pings(1).await;
    clock.leap_in_calendar(61);
    let again = asked(&hook).await;
    (node, socket, key, hook, again)
}

#[tokio::test]
async fn a_revocation_counts_while_the_hook_is_asked_again() {
    let (node, mut socket, key, _hook, again) = asked_again().await;
    withdraw(&key);
    node.publish("/a", "1").await;
    allow(again).await;
    let mut told = socket.told().await;
    while told["end"].is_null() {
        assert!(told["events"].is_null(), "{told}");
        told = socket.told().await;
    }
}

#[tokio::test]
async fn readers_that_are_served_together_are_given_nothing_newer_than_their_revocation() {
    let (config, key, _) = guarded();
    let node = Node::configured(HttpConfig {
        streams_together_from: 1,
        ..config
    })
    .await;
    let shown = token("anna", 600, &["subscribe /*"]);
    let (mut sockets, mut streams) = (Vec::new(), Vec::new());
    for _ in 0..3 {
        let mut socket = Socket::open(&node, &format!("/v1/ws/a?token={shown}")).await;
        socket.told_of("cursor").await;
        sockets.push(socket);
        let mut stream = Stream::open(&node, &format!("/v1/sse/a?token={shown}"), "").await;
        while stream.block().await.expect("it opens").id.is_empty() {}
        streams.push(stream);
    }
    while node.subscriptions().await != 2 {
        tokio::task::yield_now().await;
    }
    withdraw(&key);
    node.publish("/a", "\"secret\"").await;
    for (mut socket, mut stream) in sockets.into_iter().zip(streams) {
        while let Some(block) = stream.block().await {
            assert!(!block.data.contains("secret"), "{}", block.data);
        }
        let mut told = socket.told().await;
        while told["end"].is_null() {
            assert!(told["events"].is_null(), "{told}");
            told = socket.told().await;
        }
    }
}

/// Two sockets in one cohort.
async fn two_together(config: HttpConfig) -> (Node, [Socket; 2]) {
    let node = Node::configured(HttpConfig {
        streams_together_from: 1,
        ..config
    })
    .await;
    let path = format!("/v1/ws/a?token={}", token("anna", 600, &["subscribe /*"]));
    let sockets = tokio::join!(Socket::open(&node, &path), Socket::open(&node, &path));
    while node.subscriptions().await != 1 {
        tokio::task::yield_now().await;
    }
    (node, sockets.into())
}

#[tokio::test]
async fn revocations_without_a_pause_hold_up_no_other_readers() {
    let (keys, other) = (Keyring::default(), SECRET.replace("AAEC", "CAEC"));
    let parse = |secret: &str| KeySet::parse(secret).expect("a secret");
    let changing = keys.add(parse(&other));
    let (config, key, _) = guarded_beside(AuthConfig {
        keys,
        ..AuthConfig::default()
    });
    let (node, [mut socket, _second]) = two_together(config).await;
    let revoking = tokio::spawn(async move {
        for secret in [other.replace("CAEC", "DAEC"), other]
            .iter()
            .cycle()
            .take(100_000)
        {
            changing.renew(parse(secret));
            // Ready again before any task that has yielded.
            tokio::spawn(async {}).await.expect("it does nothing");
        }
    });
    for number in 0..5 {
        node.publish("/a", &number.to_string()).await;
        assert_eq!(socket.told_of("events").await["events"][0]["data"], number);
    }
    assert!(
        !revoking.is_finished(),
        "events have waited for the revocations"
    );

    withdraw(&key);
    node.publish("/a", "5").await;
    let mut told = socket.told().await;
    while told["end"].is_null() {
        assert!(told["events"].is_null(), "{told}");
        told = socket.told().await;
    }
}

#[tokio::test]
async fn a_revocation_counts_that_comes_while_a_cohort_looks_after_the_one_before() {
    // One of them falls between that look and the cohort's next reading.
    for steps in 0..8 {
        let (keys, other) = (Keyring::default(), SECRET.replace("AAEC", "CAEC"));
        let other = keys.add(KeySet::parse(&other).expect("a secret"));
        let (config, key, _) = guarded_beside(AuthConfig {
            keys,
            ..AuthConfig::default()
        });
        let (node, [mut socket, _second]) = two_together(config).await;
        let publisher = Publisher::new(Arc::clone(node.hub.log()), Env::system());
        let publishing = tokio::spawn(async move {
            for (key, data) in [(other, "public"), (key, "secret")] {
                withdraw(&key);
                let publication = Publication {
                    channel: ChannelName::parse("/a").expect("a name"),
                    content: Content {
                        content_type: "text/plain".into(),
                        data: data.into(),
                        ..Content::default()
                    },
                    key: None,
                };
                assert!(publisher.publish(vec![publication], PATIENCE).await[0].is_ok());
                for _ in 0..steps {
                    tokio::spawn(async {}).await.expect("it does nothing");
                }
            }
        });
        let mut told = socket.told().await;
        while told["end"].is_null() {
            assert!(!told.to_string().contains("secret"), "{steps}: {told}");
            told = socket.told().await;
        }
        publishing.await.expect("both are stored");
    }
}

#[tokio::test]
async fn a_token_that_is_being_judged_prolongs_no_right_of_the_one_before() {
    let (node, mut socket, _key, _hook, _again) = asked_again().await;
    socket
        .ask(json!({"id": 2, "token": token("anna", 6_000, &[])}))
        .await;
    for id in 3..6 {
        socket.ask(json!({"id": id, "ping": {}})).await;
        let mut told = socket.told().await;
        while told["id"] != id {
            assert!(told["events"].is_null(), "{told}");
            told = socket.told().await;
        }
        node.publish("/a", "1").await;
    }
}

#[tokio::test]
async fn a_socket_that_keeps_sending_is_cut_off_with_its_token() {
    const PINGS: u64 = 1_500;
    let (config, key, _) = guarded();
    let node = Node::configured(config).await;
    let shown = token("anna", 600, &["subscribe /a"]);
    let mut socket = Socket::open(&node, &format!("/v1/ws/a?token={shown}")).await;
    socket.told_of("cursor").await;
    socket.pile_up_pings(PINGS).await;
    withdraw(&key);
    loop {
        let told = socket.told().await;
        if told["end"]["reason"] == "token_revoked" {
            break;
        }
        assert_ne!(told["id"], PINGS);
    }
    assert_eq!(socket.closed().await, (4401, "token_revoked".to_owned()));
}

#[tokio::test]
async fn publishes_that_wait_go_on_with_the_next_token() {
    let ((config, _key, clock), (leads, is_led)) = (guarded(), watch::channel(false));
    let node = Node::led_with(config, is_led);
    let first = token("anna", 300, &["publish /own/a", "publish /own/b"]);
    let mut socket = Socket::open(&node, &format!("/v1/ws?token={first}")).await;
    for (id, channel) in [(1, "/own/a"), (2, "/own/a"), (3, "/own/b")] {
        socket
            .ask(json!({"id": id, "publish": {"channel": channel, "data": id}}))
            .await;
    }
    socket
        .ask(json!({"id": 4, "token": token("anna", 6_000, &["publish /own/a"])}))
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
    // Within the seconds by which a token may be late for a single request.
    clock.leap_in_calendar(300);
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
