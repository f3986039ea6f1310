//! A node whose process may have few files and connections open.

use std::net::SocketAddr;

use serde_json::json;
use tokio::net::TcpStream;

use crate::support::{
    http::{self, request},
    process::{Node, Process, by_shell, run, stderr},
    until, within,
};

/// How many of a limit of 256 are connections of browsers: see `Shares::of`.
const SERVED: usize = 101;
/// More than one segment of the log, which has 16 MiB.
const EVENTS: usize = 300;
const EVENT_BYTES: usize = 60_000;

/// A replica that `script` starts.
async fn replica(script: &str, more: &[&str]) -> Node {
    Node::replica_by(|all| Process::start(by_shell(script, all)), more).await
}

fn limits(node: &Node) -> Vec<String> {
    let limits = std::fs::read_to_string(format!("/proc/{}/limits", node.process.pid()));
    let limits = limits.expect("it lives");
    let line = limits
        .lines()
        .find_map(|line| line.strip_prefix("Max open files"));
    let numbers = line.expect("every process has it").split_whitespace();
    numbers.take(2).map(String::from).collect()
}

#[tokio::test]
async fn the_soft_limit_is_raised_to_the_hard_one() {
    let node = replica(
        "ulimit -S -n 200; exec \"$0\" \"$@\"",
        &["--log-level=info"],
    )
    .await;
    let limits = limits(&node);
    assert_eq!(limits[0], limits[1]);
    says(&node, &format!("descriptors={}", limits[1])).await;
}

async fn says(node: &Node, text: &str) {
    let said = async || node.process.said().contains(text).then_some(());
    until(&format!("`{text}` in its log"), said).await;
}

async fn silent(at: SocketAddr, count: usize) -> Vec<TcpStream> {
    let mut crowd = Vec::new();
    for _ in 0..count {
        crowd.push(TcpStream::connect(at).await.expect("the listener is there"));
    }
    crowd
}

#[tokio::test]
async fn a_crowd_takes_no_descriptor_from_the_log_or_from_probes() {
    let mut node = replica("ulimit -n 256; exec \"$0\" \"$@\"", &[]).await;
    for number in ["16384", &SERVED.to_string(), "256"] {
        says(&node, number).await;
    }
    let (http, grpc, ops) = (node.at.http, node.at.grpc, node.at.ops);
    let mut readers = Vec::new();
    let refused = loop {
        let stream = request("GET", http, "/v1/stream/crowd", &[], "");
        let stream = within("a stream", http::open(http, stream))
            .await
            .expect("an answer");
        if stream.status() != 200 {
            break stream;
        }
        readers.push(stream);
    };
    assert_eq!((refused.status().as_u16(), readers.len()), (503, SERVED));
    let told = |name: &str| {
        refused
            .headers()
            .get(name)
            .and_then(|value| value.to_str().ok())
    };
    assert!(told("retry-after").is_some() && told("connection") == Some("close"));

    let _silent = (
        silent(grpc, 300).await,
        silent(node.at.peer, 300).await,
        silent(ops, 300).await,
    );
    let filler = "x".repeat(EVENT_BYTES);
    for number in 0..EVENTS {
        let event = json!({"filler": filler});
        let key = format!("log-{number}");
        let published = http::publish(http, "/log", &key, &event);
        let offset = within("a publish", published).await.expect("is stored");
        assert_eq!(offset, number as u64 + 1);
    }
    assert_eq!(http::status(ops, "/readyz").await, Some(200));
    let grpc = grpc.to_string();
    let output = run(&["publish", "/crowd", "1", "--server", &grpc]).await;
    assert_eq!(output.status.code(), Some(0), "{}", stderr(&output));
    assert!(node.process.ended().is_none());
    drop(readers);
    until("a place that is free again", async || {
        http::status(http, "/v1/poll/crowd?wait=0")
            .await
            .filter(|status| *status == 200)
    })
    .await;
}
