//! What nodes show at `/metrics`, held against docs/metrics.md.

mod support;

use std::{collections::BTreeMap, path::Path};

use serde_json::{Value, json};
use support::{
    http,
    process::{Addresses, Node},
    sse, until,
};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpListener,
};

/// Those of the page that a replica by itself does not show, or not on every file system.
const SELDOM: [&str; 4] = [
    "halley_certificate_end_time_seconds",
    "halley_raft_follower_lag",
    "halley_disk_free_inodes",
    "halley_quota_exceeded_total",
];

/// Names and kinds.
type Shown = BTreeMap<String, String>;

/// What the page promises.
fn promised() -> Shown {
    let page = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/metrics.md");
    let page = std::fs::read_to_string(page).expect("the page is there");
    let row = |line: &str| {
        let mut cells = line.strip_prefix("| `")?.split(" | ");
        let name = cells.next()?.strip_suffix('`')?;
        let kind = cells.next()?;
        ["counter", "gauge", "histogram"]
            .contains(&kind)
            .then(|| (name.to_owned(), kind.to_owned()))
    };
    page.lines().filter_map(row).collect()
}

/// What a node shows.
async fn shown(at: Addresses) -> Shown {
    let answer = http::get(at.ops, "/metrics", &[]).await.expect("an answer");
    let text = String::from_utf8(answer.body.to_vec()).expect("text");
    let kinds = text.lines().filter_map(|line| line.strip_prefix("# TYPE "));
    let kinds = kinds.filter_map(|line| line.split_once(' '));
    kinds
        .map(|(name, kind)| (name.to_owned(), kind.to_owned()))
        .collect()
}

/// A server that publishes a key, and allows nothing when it is asked who may do what.
async fn authority() -> String {
    const SAYS: &str = r#"{"allow":false,"keys":[{"kty":"OKP","crv":"Ed25519","x":"11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo"}]}"#;
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let url = format!("http://{}/", listener.local_addr().expect("it is bound"));
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            let mut asked = [0; 4_096];
            let _any = stream.read(&mut asked).await;
            let length = SAYS.len();
            let answer = format!(
                "HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: {length}\r\n\r\n{SAYS}"
            );
            let _gone = stream.write_all(answer.as_bytes()).await;
        }
    });
    url
}

/// A node that asks who may do what, and has refused something and somebody.
async fn guarded() -> Node {
    let url = authority().await;
    let node = Node::replica(&["--auth-jwks-url", &url, "--auth-hook-url", &url]).await;
    let status = |path| http::status(node.at.http, path);
    assert_eq!(status("/v1/poll/a?wait=0&token=a.b.c").await, Some(401));
    assert_eq!(status("/v1/poll/a?wait=0").await, Some(403));
    node
}

/// Has a client of CometD's kind subscribe.
async fn subscribe_by_bayeux(at: Addresses) {
    let tell = async |message: Value| {
        let headers = [("content-type", "application/json")];
        let request = http::request("POST", at.http, "/bayeux", &headers, message.to_string());
        let answer = http::ask(at.http, request).await.expect("an answer").json();
        (answer[0]["successful"] == true).then(|| answer[0].clone())
    };
    let handshake = json!({"channel": "/meta/handshake"});
    // A node that has just started has yet to hear of the feature level.
    let opened = until("a session", async || tell(handshake.clone()).await).await;
    let client = &opened["clientId"];
    let subscribe =
        json!({"channel": "/meta/subscribe", "clientId": client, "subscription": "/metrics/a"});
    until("a subscription", async || tell(subscribe.clone()).await).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_metric_is_on_the_page_and_the_other_way_round() {
    let replica = Node::replica(&[]).await;
    let edge = Node::edge(&replica, &[]).await;
    for at in [replica.at, edge.at] {
        let channel = "/metrics/a";
        let mut stream = sse::Stream::open(at.http, "/v1/sse/metrics/a?sinse=x", None)
            .await
            .expect("it opens");
        let key = at.http.to_string();
        http::publish(at.http, channel, &key, &json!(1))
            .await
            .expect("it is stored");
        let event = until("an event", async || {
            stream.next().await.filter(|it| it.kind == "message")
        });
        let cursor = event.await.id;
        let again = format!("/v1/poll{channel}?wait=0&since={cursor}");
        http::get(at.http, &again, &[]).await.expect("an answer");
    }
    subscribe_by_bayeux(replica.at).await;
    let guarded = guarded().await;
    let client = halley_client::Client::new([replica.at.grpc.to_string()]).expect("an endpoint");
    client.cluster_status().await.expect("an answer");
    // A connection without a request ends unserved.
    let refused = http::raw(replica.at.http, b"no request\r\n\r\n").await;
    assert_eq!(
        http::status(replica.at.http, "/v1/nowhere").await,
        Some(404)
    );
    assert!(refused.is_ok());
    let long = format!("/v1/jsonp/a?callback={}", "a".repeat(65));
    assert_eq!(http::status(replica.at.http, &long).await, Some(400));

    let promised = promised();
    assert!(promised.len() > 60, "{promised:?}");
    // Some are measured once a second.
    until("all that is on the page", async || {
        let mut all = Shown::new();
        for at in [replica.at, edge.at, guarded.at] {
            all.extend(shown(at).await);
        }
        for (name, kind) in &all {
            assert_eq!(
                promised.get(name),
                Some(kind),
                "{name} is not so on the page"
            );
        }
        let missing = promised.keys().filter(|name| !all.contains_key(*name));
        let missing: Vec<_> = missing
            .filter(|name| !SELDOM.contains(&name.as_str()))
            .collect();
        if !missing.is_empty() {
            println!("not shown: {missing:?}");
        }
        missing.is_empty().then_some(())
    })
    .await;
}

#[tokio::test]
async fn requests_are_counted_by_their_route_whether_served_or_refused() {
    let requests = [
        ("POST", "/v1/publish/a", "publish", 200),
        ("POST", "/v1/publish/", "publish", 400),
        ("POST", "/v1/publish/a?token=a.b.c", "publish", 400),
        ("GET", "/v1/publish?token=a.b.c", "publish", 405),
        ("OPTIONS", "/v1/publish/a", "publish", 204),
        ("GET", "/v1/history/a", "history", 200),
        ("GET", "/v1/history/a?token=a.b.c", "history", 400),
        ("DELETE", "/v1/channels/a?token=a.b.c", "channels", 400),
        ("POST", "/demo", "demo", 405),
        ("GET", "/halley/1/halley.js?token=a.b.c", "script", 200),
        ("POST", "/halley.js", "script", 405),
        ("POST", "/", "index", 405),
        ("POST", "/v1/publisher", "none", 404),
        ("GET", "/halley.js/", "none", 404),
    ];
    let node = Node::replica(&[]).await;
    let mut expected = BTreeMap::new();
    for (method, path, route, status) in requests {
        let body = if method == "POST" { "1" } else { "" };
        let request = http::request(method, node.at.http, path, &[], body);
        let answer = http::ask(node.at.http, request).await.expect("an answer");
        assert_eq!(answer.status, status, "{method} {path}");
        let labels = format!("{{route=\"{route}\",status=\"{status}\"}}");
        *expected.entry(labels).or_insert(0) += 1;
    }
    let answer = http::get(node.at.ops, "/metrics", &[]).await;
    let text = String::from_utf8(answer.expect("an answer").body.to_vec()).expect("text");
    let counted = text.lines().filter_map(|line| {
        let sample = line.strip_prefix("halley_http_requests_total")?;
        let (labels, count) = sample.split_once(' ')?;
        Some((labels.to_owned(), count.parse().expect("a count")))
    });
    assert_eq!(counted.collect::<BTreeMap<_, u64>>(), expected);
}
