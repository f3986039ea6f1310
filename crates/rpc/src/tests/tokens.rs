//! Tokens that end between the check of a right and the reading of events.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use halley_auth::{Access, AuthConfig, KeySet, Minted, SigningKey, Template, Templates};
use halley_env::{BoxFuture, Clock, SystemClock};

use super::*;

const SECRET: &str = r#"{"kty":"oct","k":"AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8"}"#;

/// A clock whose calendar is ahead by so many seconds. A change of that wakes nobody.
#[derive(Debug)]
struct Ahead(SystemClock, AtomicU64);

impl Clock for Ahead {
    fn monotonic(&self) -> Duration {
        self.0.monotonic()
    }

    fn wall_ms(&self) -> u64 {
        self.0.wall_ms() + 1_000 * self.1.load(Relaxed)
    }

    fn sleep(&self, duration: Duration) -> BoxFuture<'static, ()> {
        self.0.sleep(duration)
    }
}

/// A node where anybody may use `/a`, a request with a token, and what ends that token.
async fn guarded<T>(message: T) -> (Node, tonic::Request<T>, impl Fn() + Send + Sync + 'static) {
    let open = vec![Template::parse("/a").expect("a channel")];
    let auth = AuthConfig {
        anonymous: Templates([open.clone(), open, Vec::new()]),
        ..AuthConfig::default()
    };
    let _slot = auth.keys.add(KeySet::parse(SECRET).expect("a secret"));
    let clock = Arc::new(Ahead(SystemClock::new(), AtomicU64::new(0)));
    let env = Env {
        clock: clock.clone(),
        ..Env::system()
    };
    let config = GrpcConfig {
        access: Access::new(auth, env),
        ..GrpcConfig::default()
    };
    let now = clock.wall_ms() / 1_000;
    let minted = Minted {
        subject: Some("reader".into()),
        issued: now,
        ends: now + 600,
        ..Minted::default()
    };
    let token = SigningKey::parse(SECRET).expect("a secret").sign(&minted);
    let bearer = format!("Bearer {}", token.expect("signed"));
    let mut request = tonic::Request::new(message);
    let bearer = bearer.parse().expect("a field");
    request.metadata_mut().insert("authorization", bearer);
    let node = Node::with(config, Settings::default()).await;
    (node, request, move || clock.1.store(6_000, Relaxed))
}

#[tokio::test]
async fn a_subscribers_token_is_checked_once_its_events_are_there() {
    let asked = |since| v1::SubscribeRequest {
        channels: vec!["/a".into()],
        since,
    };
    let (mut node, request, end_token) = guarded(asked(String::new())).await;
    let opened = within("a subscription", node.client.subscribe(request)).await;
    let mut deliveries = opened.expect("opened").into_inner();
    subscribe::opening(&mut deliveries).await;
    end_token();
    publish(&mut node.client, "/a", "1").await;
    let v1::subscribe_response::Delivery::End(end) = subscribe::next(&mut deliveries).await else {
        panic!("it was given the event");
    };
    assert_eq!(end.reason, "token_expired");
    let opened = within("another", node.client.subscribe(asked(end.cursor))).await;
    deliveries = opened.expect("opened").into_inner();
    subscribe::opening(&mut deliveries).await;
    match subscribe::next(&mut deliveries).await {
        v1::subscribe_response::Delivery::Event(event) => assert_eq!(event.offset, 1),
        other => panic!("{other:?}"),
    }
    drop(deliveries);
    node.stop().await;
}

#[tokio::test]
async fn a_token_is_checked_again_once_its_history_is_read() {
    let asked = v1::HistoryRequest {
        channel: "/a".into(),
        ..Default::default()
    };
    let (mut node, request, end_token) = guarded(asked).await;
    node.hub.before_events(end_token);
    let answer = within("a history", node.client.history(request)).await;
    let refused = answer.expect_err("its token has ended");
    assert_eq!(refused.code(), Code::Unauthenticated);
    node.stop().await;
}
