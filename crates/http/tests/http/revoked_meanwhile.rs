//! A revocation and a newer event come while a reader's task is in the middle of its work.
//!
//! The listener's clock stops the thread that uses it for the n-th time, for one n after the other.

use std::{
    fmt,
    future::poll_fn,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicU32, Ordering::SeqCst},
    },
    time::Duration,
};

use halley_auth::{Access, AuthConfig, KeySet};
use halley_env::{BoxFuture, Clock, Env, SystemClock};
use halley_http::HttpConfig;
use halley_hub::{Hub, SubscribeRequest};
use halley_log::Publisher;
use halley_shard::{ChannelName, ClientAddress, Content, Interest, Publication, ShardId, Since};
use serde_json::{Value, json};
use tokio::{io::AsyncReadExt as _, runtime::Handle, sync::watch, task::block_in_place};

use crate::{
    access::{SECRET, bearer, token},
    harness::{HANDSHAKE, Node, PATIENCE},
};

/// So many uses of the clock are tried that come after a reader's first event.
const USES_AFTER: u32 = 80;

type Call = Box<dyn Fn() + Send + Sync>;

/// A clock that makes a call whenever it is read, or one of its sleeps is begun or polled.
struct Calling(SystemClock, Arc<OnceLock<Call>>);

fn call(set: &OnceLock<Call>) {
    if let Some(call) = set.get() {
        call();
    }
}

impl fmt::Debug for Calling {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl Clock for Calling {
    fn monotonic(&self) -> Duration {
        call(&self.1);
        self.0.monotonic()
    }

    fn wall_ms(&self) -> u64 {
        call(&self.1);
        self.0.wall_ms()
    }

    fn sleep(&self, duration: Duration) -> BoxFuture<'static, ()> {
        call(&self.1);
        let (mut slept, set) = (self.0.sleep(duration), Arc::clone(&self.1));
        Box::pin(poll_fn(move |cx| {
            call(&set);
            slept.as_mut().poll(cx)
        }))
    }
}

fn channel() -> ChannelName {
    ChannelName::parse("/a").expect("a name")
}

/// Publishes, and waits until readers can take it.
async fn publish(hub: &Hub, data: &'static str) {
    let publication = Publication {
        channel: channel(),
        content: Content {
            content_type: "text/plain".into(),
            data: data.into(),
            ..Content::default()
        },
        key: None,
    };
    let (shard, log) = (ShardId::new(0), hub.log());
    let publisher = Publisher::new(Arc::clone(log), Env::system());
    assert!(publisher.publish(vec![publication], PATIENCE).await[0].is_ok());
    let head = log.barrier(shard, PATIENCE).await.expect("a head");
    while hub.delivered(shard) < head {
        tokio::task::yield_now().await;
    }
}

/// What `read` gets with a token that is revoked at the `last` use of the clock. It reads until it is refused.
async fn told(last: u32, together: usize, read: impl AsyncFn(&Node, &str) -> String) -> String {
    let (auth, set) = (AuthConfig::default(), Arc::<OnceLock<Call>>::default());
    let add = |secret: &str| auth.keys.add(KeySet::parse(secret).expect("a secret"));
    let (key, other) = (add(SECRET), add(&SECRET.replace("AAEC", "CAEC")));
    let env = Env {
        clock: Arc::new(Calling(SystemClock::new(), Arc::clone(&set))),
        ..Env::system()
    };
    let config = HttpConfig {
        access: Access::new(auth, env.clone()),
        streams_together_from: together,
        ..HttpConfig::default()
    };
    let node = Node::listening_on(env, config).await;
    let request = SubscribeRequest {
        interests: vec![Interest::Channel(channel())],
        since: Since::Latest,
        tell_foreign: false,
        client: ClientAddress::UNKNOWN,
        unreadable: false,
    };
    let _followed = node.hub.subscribe(request).await.expect("a hub");
    let (hub, uses) = (node.hub.clone(), Arc::new(AtomicU32::new(0)));
    let (counted, (published, mut is_published)) = (Arc::clone(&uses), watch::channel(false));
    set.get_or_init(|| {
        Box::new(
            move || match last.checked_sub(counted.fetch_add(1, SeqCst)) {
                // Only after a change does the check of a right read the clock: twice, the second time when it has found the key.
                Some(2) => other.renew(KeySet::default()),
                Some(0) => {
                    key.renew(KeySet::default());
                    block_in_place(|| Handle::current().block_on(publish(&hub, "secret")));
                    published.send_replace(true);
                }
                _ => {}
            },
        )
    });
    let publishing = async {
        while uses.load(SeqCst) <= last {
            publish(&node.hub, "public").await;
            tokio::task::yield_now().await;
        }
        drop(is_published.wait_for(|is| *is).await);
    };
    let shown = bearer(&token("anna", 600, &["subscribe /a"]));
    let both = async { tokio::join!(read(&node, &shown), publishing).0 };
    let told = tokio::time::timeout(PATIENCE, both).await;
    told.unwrap_or_else(|_| panic!("use {last}: the reader was not refused"))
}

async fn gets_no_secret(together: usize, read: impl AsyncFn(&Node, &str) -> String) {
    let mut after = 0;
    for last in 0..1_000 {
        let told = told(last, together, &read).await;
        assert!(!told.contains("secret"), "use {last}: {told}");
        after += u32::from(told.contains("public"));
        if after == USES_AFTER {
            return;
        }
    }
    panic!("only {after} revocations came after the first event");
}

/// What comes over one connection.
async fn streamed(node: &Node, path: &str, fields: &str) -> String {
    let mut client = node.connect().await;
    let request = format!("GET {path} HTTP/1.1\r\nhost: a\r\n{fields}\r\n");
    client.send(request.as_bytes()).await;
    let (mut stream, mut read) = client.into_parts();
    loop {
        let count = stream.read_buf(&mut read).await.expect("it is open");
        let told = String::from_utf8_lossy(&read);
        if count == 0 || told.contains("token_revoked") || told.contains("unauthenticated") {
            return told.into_owned();
        }
    }
}

/// The answers to one request after the other.
async fn repeated(node: &Node, path: &str, fields: &str) -> String {
    let mut told = String::new();
    loop {
        let answer = node.get(path, fields).await;
        if answer.status == 401 {
            return told;
        }
        assert_eq!(answer.status, 200, "{answer:?}");
        told += answer.text();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn no_stream_gets_an_event_that_follows_its_revocation() {
    for together in [0, 1] {
        gets_no_secret(together, async |node, shown| {
            streamed(node, "/v1/sse/a", shown).await
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn no_socket_gets_an_event_that_follows_its_revocation() {
    for together in [0, 1] {
        gets_no_secret(together, async |node, shown| {
            streamed(node, "/v1/ws/a", &format!("{shown}{HANDSHAKE}")).await
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn no_poll_gets_an_event_that_follows_its_revocation() {
    for path in ["/v1/poll/a", "/v1/poll/a?since=last:5"] {
        gets_no_secret(1, async |node, shown| repeated(node, path, shown).await).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn no_session_gets_an_event_that_follows_its_revocation() {
    gets_no_secret(0, async |node, shown| {
        let mut message = json!({"channel": "/meta/handshake", "ext": {"ack": true}});
        let (mut told, mut client) = (String::new(), Value::Null);
        loop {
            let answer = node.post("/bayeux", shown, &message.to_string()).await;
            told += answer.text();
            let list = answer.json();
            let mut replies = list.as_array().into_iter().flatten();
            let Some(reply) = replies.find(|reply| reply["successful"] == true) else {
                return told;
            };
            message = if client.is_null() {
                client = reply["clientId"].clone();
                json!({"channel": "/meta/subscribe", "clientId": client, "subscription": "/a"})
            } else {
                let ack = reply["ext"]["ack"].as_u64().unwrap_or(0);
                json!({"channel": "/meta/connect", "clientId": client, "ext": {"ack": ack}})
            };
        }
    })
    .await;
}
