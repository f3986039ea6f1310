//! A node whose log lines nobody takes: the pipe is closed, the disk is full, or the reader stalls.

use std::{
    io::{BufRead as _, BufReader, PipeReader, PipeWriter, pipe},
    net::SocketAddr,
    process::Stdio,
};

use halley_client::{Client, ClientConfig};
use halley_env::Env;
use rustix::process::Signal;
use serde_json::json;

use crate::{
    metric,
    support::{
        http, ports,
        process::{Node, Process, Scratch, by_shell, halley},
        until, within,
    },
};

const DROPPED: &str = "halley_log_lines_dropped_total";

async fn replica(stderr: PipeWriter, level: &str) -> Node {
    let launch = |all: &[&str]| Process::start_into(halley(all), stderr);
    Node::replica_by(launch, &["--log-level", level]).await
}

async fn serves_and_ends(mut node: Node) {
    let published = http::publish(node.at.http, "/a", "a", &json!(1)).await;
    assert_eq!(published.expect("is stored"), 1);
    assert!(metric(node.at.ops, DROPPED).await > 0.0);
    node.process.signal(Signal::TERM);
    assert_eq!(node.process.end().await.code(), Some(0));
}

#[tokio::test]
async fn a_closed_pipe_and_a_full_disk_end_no_node() {
    let (reader, writer) = pipe().expect("a pipe");
    drop(reader);
    serves_and_ends(replica(writer, "info").await).await;
    let full = |all: &[&str]| Process::start(by_shell("exec \"$0\" \"$@\" 2>/dev/full", all));
    serves_and_ends(Node::replica_by(full, &["--log-level=info"]).await).await;
}

/// Has a node that tells everything say more than a pipe holds: calls by gRPC are told frame by frame, polls not at all. Every
/// answer is one of a node that waits for nobody.
async fn chat(http: SocketAddr, grpc: SocketAddr) {
    let client = Client::with_config([grpc.to_string()], ClientConfig::default(), Env::system());
    let client = client.expect("an endpoint");
    for _ in 0..100 {
        let status = within("a status", client.cluster_status()).await;
        status.expect("it is answered");
        let status = within("a poll", http::status(http, "/v1/poll/a?wait=0")).await;
        assert_eq!(status, Some(200));
    }
}

/// Reads until a line says that others were dropped.
fn read_on(mut reader: BufReader<PipeReader>) -> BufReader<PipeReader> {
    let mut line = String::new();
    while !line.contains("lines were dropped") {
        line.clear();
        let count = reader.read_line(&mut line).expect("text");
        assert!(count > 0, "it ended without a word about them");
    }
    reader
}

#[tokio::test]
async fn a_reader_that_stalls_stops_nothing_and_hears_what_it_missed() {
    let (reader, writer) = pipe().expect("a pipe");
    let mut node = replica(writer, "trace").await;
    until("lines that are dropped", async || {
        chat(node.at.http, node.at.grpc).await;
        (metric(node.at.ops, DROPPED).await > 0.0).then_some(())
    })
    .await;
    let reading = tokio::task::spawn_blocking(|| read_on(BufReader::new(reader)));
    let _stalls_again = within("a word about them", reading)
        .await
        .expect("no panic");
    // More than the pipe holds.
    chat(node.at.http, node.at.grpc).await;
    node.process.signal(Signal::TERM);
    assert_eq!(node.process.end().await.code(), Some(0));
}

#[tokio::test]
async fn dev_and_its_nodes_go_on_when_nobody_reads() {
    let (_stalls, writer) = pipe().expect("a pipe");
    let base = ports::free(1);
    let arguments = [
        "dev",
        "--nodes=1",
        "--no-stocks",
        "--base-port",
        &base.to_string(),
    ];
    let mut command = halley(&arguments);
    // Its announcement finds the pipe full.
    let stdout = writer.try_clone().expect("a descriptor");
    command
        .env("HALLEY_LOG_LEVEL", "trace")
        .stdout(Stdio::from(stdout));
    let mut dev = Process::start_into(command, writer);
    let at = |offset| ([127, 0, 0, 1], base + offset).into();
    until("a node", async || {
        assert!(dev.ended().is_none());
        http::status(at(3), "/readyz")
            .await
            .filter(|status| *status == 200)
    })
    .await;
    // More than the pipes of both hold.
    chat(at(0), at(1)).await;
    chat(at(0), at(1)).await;
    dev.signal(Signal::INT);
    assert_eq!(dev.end().await.code(), Some(0));
}

#[tokio::test]
async fn dev_needs_no_room_for_its_announcement() {
    let base = ports::free(1).to_string();
    let arguments = ["dev", "--nodes=1", "--no-stocks", "--base-port", &base];
    let said = Scratch::new();
    let script = format!("exec \"$0\" \"$@\" >/dev/full 2>{}", said.text());
    let mut dev = Process::start(by_shell(&script, &arguments));
    until("a word about it", async || {
        let text = std::fs::read_to_string(said.path()).ok()?;
        text.contains("standard output").then_some(())
    })
    .await;
    dev.signal(Signal::INT);
    assert_eq!(dev.end().await.code(), Some(0));
    std::fs::remove_file(said.path()).expect("cleans up");
}
