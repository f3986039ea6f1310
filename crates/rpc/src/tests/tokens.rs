//! Tokens that end, or may have, between the check of a right and the reading of events.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use halley_auth::{
    Access, AuthConfig, KeySet, Minted, REVOCATIONS_OUTDATED, SigningKey, Template, Templates,
};
use halley_env::{BoxFuture, Clock, SystemClock};
use halley_shard::{ChannelName, Revision, ShardId};

use super::{delegating::delegate, *};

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

/// A log that has every event, and cannot learn which tokens were revoked.
#[derive(Debug)]
struct Outdated(Arc<MemoryLog>);

impl ShardLog for Outdated {
    delegate!(0: cluster, formed, submit, follow, read, barrier);

    fn is_current(&self) -> bool {
        false
    }

    fn current(&self) -> BoxFuture<'_, ()> {
        Box::pin(std::future::pending())
    }
}

/// Settings by which anybody may publish, and read `/a`; a request with a token, which may read more; and what ends that token.
fn guarded<T>(
    message: T,
) -> (
    GrpcConfig,
    tonic::Request<T>,
    impl Fn() + Send + Sync + 'static,
) {
    let open = |name| vec![Template::parse(name).expect("a channel or pattern")];
    let auth = AuthConfig {
        anonymous: Templates([open("/a"), open("/*"), Vec::new()]),
        everyone: Templates([open("/*"), Vec::new(), Vec::new()]),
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
    (config, request, move || clock.1.store(6_000, Relaxed))
}

#[tokio::test]
async fn a_subscribers_token_is_checked_once_its_events_are_there() {
    let asked = |since| v1::SubscribeRequest {
        channels: vec!["/a".into()],
        since,
    };
    let (config, request, end_token) = guarded(asked(String::new()));
    let mut node = Node::with(config, Settings::default()).await;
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

fn history_of(channel: &str) -> v1::HistoryRequest {
    v1::HistoryRequest {
        channel: channel.into(),
        ..Default::default()
    }
}

#[tokio::test]
async fn a_token_is_checked_again_once_its_history_is_read() {
    let (config, request, end_token) = guarded(history_of("/b"));
    let mut node = Node::with(config, Settings::default()).await;
    // From then on only the history makes the hub call back.
    within("the first batches", async {
        for shard in [0, 1].map(ShardId::new) {
            let shards = node.log.formed().await.shards;
            let mut names = (0..100).filter_map(|n| ChannelName::parse(&format!("/{n}")).ok());
            let name = names.find(|name| shards.shard_of(name.hash64()) == shard);
            publish(&mut node.client, name.expect("one of them").as_str(), "1").await;
            while node.hub.delivered(shard) == Revision::ZERO {
                tokio::task::yield_now().await;
            }
        }
    })
    .await;
    node.hub.before_events(end_token);
    let answer = within("a history", node.client.history(request)).await;
    let refused = answer.expect_err("its token has ended");
    assert_eq!(refused.code(), Code::Unauthenticated);
    node.stop().await;
}

#[tokio::test]
async fn a_node_that_cannot_learn_of_revocations_gives_tokens_only_public_histories() {
    let refusal = (Code::Unavailable, REVOCATIONS_OUTDATED);
    for (channel, expected) in [("/a", Ok(1)), ("/b", Err(refusal))] {
        let (mut config, request, _) = guarded(history_of(channel));
        config.patience = Duration::from_millis(200);
        let log = memory(Settings::default());
        let mut node = Node::over(Arc::new(Outdated(log.clone())), log, config).await;
        publish(&mut node.client, channel, "1").await;
        let answer = within("a history", node.client.history(request)).await;
        let told = match &answer {
            Ok(history) => Ok(history.get_ref().events.len()),
            Err(status) => Err((status.code(), status.message())),
        };
        assert_eq!(told, expected);
        node.stop().await;
    }
}
