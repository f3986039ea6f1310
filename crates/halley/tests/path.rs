//! The whole path: in by gRPC and HTTP through a node and an edge, out by every transport through both, with subscribers that
//! hop between nodes and transports. Every offset once, in order.

mod support;

use halley_chaos::{Clients, load::LoadPlan};
use halley_client::{Client, ClientConfig, ClientError, Publish};
use halley_env::Env;
use serde_json::json;
use support::{
    http,
    process::{Announced, Dev, Node},
};

/// Fewer events than a channel retains, so that nobody is ever told of a gap.
const EVENTS: u64 = 1_000;
/// What a node retains of a channel when nobody says anything else.
const RETAINED: u64 = 1_000;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_offset_once_in_order_on_every_way() {
    let dev = Dev::start(1, &["--no-stocks"]).await;
    let doors = dev.nodes.iter().map(Announced::door).collect();
    let clients = Clients::start(LoadPlan {
        rate: 400,
        subscribers: 24,
        sessions: 4,
        ..Clients::plan(doors, RETAINED)
    });
    clients.more(EVENTS).await;
    let figures = clients.judge().await;
    for (transport, delivered) in &figures.deliveries {
        assert!(*delivered > 0, "nothing came by {transport}: {figures}");
    }
    assert_eq!(dev.stop().await.code(), Some(0));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_was_published_here_is_read_there() {
    let dev = Dev::start(1, &["--no-stocks"]).await;
    let (node, edge) = (&dev.nodes[0], &dev.nodes[1]);
    for n in 0..50 {
        let (at, other) = if n % 2 == 0 {
            (node, edge)
        } else {
            (edge, node)
        };
        let channel = format!("/ryw/{}", n % 3);
        let path = format!("/v1/publish{channel}");
        let request = http::request("POST", at.http, &path, &[], json!({"n": n}).to_string());
        let published = http::ask(at.http, request).await.expect("an answer").json();
        let offset = published["offset"].as_u64().expect("an offset");
        let cursor = published["cursor"].as_str().expect("a cursor");
        let path = format!("/v1/history{channel}?since=last:1&consistency=linearizable");
        let history = http::get(other.http, &path, &[])
            .await
            .expect("an answer")
            .json();
        assert_eq!(history["events"][0]["offset"], offset, "{history}");
        let path = format!("/v1/poll{channel}?since={cursor}&wait=0");
        let poll = http::get(other.http, &path, &[])
            .await
            .expect("an answer")
            .json();
        assert_eq!(poll["events"], json!([]), "{poll}");
    }
    assert_eq!(dev.stop().await.code(), Some(0));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_batch_that_is_sent_again_stores_nothing_behind_a_refused_event() {
    let node = Node::replica(&["--quota-publishes-per-second=256"]).await;
    let endpoints = [node.at.grpc.to_string()];
    let client = Client::with_config(endpoints, ClientConfig::default(), Env::system());
    let client = client.expect("an address");
    let mut events = vec![Publish::json("/other", "0"); 512];
    // It uses the quota up, so that the next one is sent twice.
    client.publish_batch(events.clone()).await.expect("results");
    events.splice(..3, ["1", "{", "3"].map(|data| Publish::json("/a", data)));
    let results = client.publish_batch(events).await.expect("results");
    let codes = results[..4].iter();
    let codes = codes.map(|result| result.as_ref().map_or_else(ClientError::code, |_| "ok"));
    assert_eq!(
        Vec::from_iter(codes),
        ["ok", "body_invalid", "aborted", "ok"]
    );
}
