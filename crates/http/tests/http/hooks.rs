//! Rights that a server of the operator's gives for a while, and that go on when it says so again.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use halley_auth::{Access, AuthConfig, HookConfig};
use halley_env::{BoxFuture, Clock, Env};
use halley_http::HttpConfig;
use halley_shard::Settings;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpListener,
    sync::watch,
};

use crate::harness::{Leaping, Node, Socket, Stream};

/// Where a server is that allows everything for so many seconds, and keeps no connection; and how often it has said who may read.
pub(crate) async fn allowing(seconds: u64) -> (String, Arc<AtomicUsize>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let url = format!("http://{}/may", listener.local_addr().expect("bound"));
    let asked = Arc::<AtomicUsize>::default();
    let counted = Arc::clone(&asked);
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            let counted = Arc::clone(&counted);
            tokio::spawn(async move {
                let mut question = Vec::new();
                while !question.ends_with(b"\"headers\":{}}") {
                    match stream.read_buf(&mut question).await {
                        Ok(0) | Err(_) => return,
                        Ok(_) => {}
                    }
                }
                let head = "HTTP/1.1 200 OK\r\nconnection: close\r\n\r\n";
                let answer = format!("{head}{{\"allow\":true,\"seconds\":{seconds}}}");
                let _gone = stream.write_all(answer.as_bytes()).await;
                let _gone = stream.shutdown().await;
                // Whoever asked closes once he has read all of it.
                let _gone = stream.read_to_end(&mut Vec::new()).await;
                if String::from_utf8_lossy(&question).contains("\"verb\":\"subscribe\"") {
                    counted.fetch_add(1, Relaxed);
                }
            });
        }
    });
    (url, asked)
}

/// What the server at `url` says counts.
pub(crate) fn hooked(url: String) -> AuthConfig {
    let hook = HookConfig {
        url,
        headers: Vec::new(),
        secret: None,
    };
    AuthConfig {
        hook: Some(hook),
        ..AuthConfig::default()
    }
}

const HOUR: Duration = Duration::from_hours(1);

/// By this clock, waiting for the hook takes nearly an hour, and no timer ends that.
#[derive(Debug, Default)]
struct Slow {
    has_waited: AtomicBool,
}

impl Clock for Slow {
    fn monotonic(&self) -> Duration {
        let waited = HOUR.saturating_sub(Duration::from_millis(10));
        waited * self.has_waited.load(Relaxed).into()
    }

    fn wall_ms(&self) -> u64 {
        0
    }

    fn sleep(&self, _: Duration) -> BoxFuture<'static, ()> {
        self.has_waited.store(true, Relaxed);
        Box::pin(std::future::pending())
    }
}

#[tokio::test]
async fn a_leader_is_waited_for_only_as_long_as_the_hook_has_left_time() {
    let (url, _) = allowing(60).await;
    for call in ["single", "batch", "delete"] {
        let env = Env {
            clock: Arc::new(Slow::default()),
            ..Env::system()
        };
        let config = HttpConfig {
            access: Access::new(hooked(url.clone()), env),
            publish_time: HOUR,
            ..HttpConfig::default()
        };
        let node = Node::led_with(config, watch::channel(false).1);
        let batch = r#"[{"channel":"/a","data":1}]"#;
        let delete = "DELETE /v1/channels/a HTTP/1.1\r\nhost: a\r\n\r\n";
        let answer = match call {
            "single" => node.post("/v1/publish/a", "", "1").await,
            "batch" => node.post("/v1/publish", "", batch).await,
            _ => node.request(delete).await,
        };
        let told = answer.text();
        assert!(told.contains("no_leader"), "{call}: {told}");
    }
}

#[tokio::test]
async fn a_quiet_stream_has_its_signs_of_life_in_time_also_where_its_right_is_renewed() {
    let (url, answered) = allowing(60).await;
    let clock = Arc::new(Leaping::new());
    let env = Env {
        clock: clock.clone(),
        ..Env::system()
    };
    let config = HttpConfig {
        access: Access::new(hooked(url), env.clone()),
        streams_together_from: 1,
        keepalive: Duration::from_secs(300),
        ..HttpConfig::default()
    };
    let node = Node::on(env, config, 1, Settings::default()).await;
    let mut stream = Stream::open(&node, "/v1/sse/a", "").await;
    while stream.block().await.expect("it opens").id.is_empty() {}
    // The first sign comes early.
    clock.leap(Duration::from_secs(16));
    assert_eq!(stream.block().await.expect("a sign").event, "cursor");
    clock.leap(Duration::from_secs(100));
    while answered.load(Relaxed) < 2 {
        tokio::task::yield_now().await;
    }
    clock.leap(Duration::from_secs(210));
    assert_eq!(stream.block().await.expect("a sign").event, "cursor");
}

#[tokio::test]
async fn sockets_that_are_served_together_go_on_for_as_long_as_a_server_allows_it() {
    let (url, asked) = allowing(1).await;
    let node = Node::configured(HttpConfig {
        access: Access::new(hooked(url), Env::system()),
        streams_together_from: 1,
        ..HttpConfig::default()
    })
    .await;
    let mut sockets = Vec::new();
    for _ in 0..2 {
        let mut socket = Socket::open(&node, "/v1/ws/a").await;
        assert!(socket.told().await["cursor"].is_string());
        sockets.push(socket);
    }
    // Both may ask each time.
    let mut number = 0_u64;
    while asked.load(Relaxed) < 7 {
        number += 1;
        node.publish("/a", &number.to_string()).await;
        for socket in &mut sockets {
            let mut told = socket.told().await;
            while told["events"].is_null() {
                assert!(told["end"].is_null(), "{told}");
                told = socket.told().await;
            }
            assert_eq!(told["events"][0]["data"], number);
        }
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}
