//! Nothing from outside brings a node down: few descriptors, a log that nobody reads, signals,
//! a client that publishes without end. And what a node takes of its machine when it is left alone.

#[path = "surroundings/descriptors.rs"]
mod descriptors;
#[path = "surroundings/memory.rs"]
mod memory;
#[path = "surroundings/publishers.rs"]
mod publishers;
#[path = "surroundings/reader.rs"]
mod reader;
#[path = "surroundings/signals.rs"]
mod signals;
mod support;

use std::net::SocketAddr;

use support::http;

/// A sample of the node's metrics; zero where there is none.
async fn metric(ops: SocketAddr, name: &str) -> f64 {
    let answer = http::get(ops, "/metrics", &[]).await.expect("an answer");
    let text = String::from_utf8(answer.body.to_vec()).expect("text");
    let sample = text.lines().find_map(|line| line.strip_prefix(name));
    sample.map_or(0.0, |value| value.trim().parse().expect("a number"))
}
