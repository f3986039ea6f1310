//! Publishers of Halley, the same as those of `halley bench`: as fast as they are answered.
#![allow(
    dead_code,
    reason = "each benchmark is a program of its own and uses its share"
)]

use std::time::{Duration, Instant};

use halley_client::{Client, ClientConfig};
use halley_env::Env;
use halley_load::{Channel, Lane, full};
use tokio::runtime::Runtime;

use crate::support::Dev;

/// Bytes of an event.
pub(crate) const BYTES: usize = 256;
/// Publishers that share a connection.
const TOGETHER: usize = 16;
/// Channels of one publisher, of those that there are.
const OWN_CHANNELS: usize = 64;
/// What a row is given to come up to speed.
const WARM: Duration = Duration::from_millis(750);

/// How much is published at a time, and by what.
#[derive(Clone, Copy)]
pub(crate) struct Shape {
    pub(crate) publishers: usize,
    pub(crate) in_flight: usize,
    pub(crate) channels: usize,
    pub(crate) by: By,
}

/// By what events are published.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum By {
    /// gRPC streams to all nodes; publishers of one node share connections.
    Streams,
    /// gRPC calls to one node, from a client each.
    Calls,
    /// Kept connections of HTTP to one node.
    Http,
}

/// What was acknowledged in a while.
pub(crate) struct Counted {
    pub(crate) count: u64,
    /// A second.
    pub(crate) rate: f64,
    /// What `cpu` rose by.
    pub(crate) spent: Duration,
}

/// One for each publisher.
pub(crate) fn lanes(dev: &Dev, shape: Shape, runtime: &Runtime) -> Vec<Lane> {
    let _within = runtime.enter();
    let nodes = match shape.by {
        By::Streams => dev.grpc(),
        By::Calls | By::Http => vec![dev.grpc()[0].clone()],
    };
    let connections = match shape.by {
        By::Streams => shape.publishers.div_ceil(TOGETHER).max(nodes.len()),
        By::Calls | By::Http => shape.publishers,
    };
    let client = |number: usize| {
        let config = ClientConfig {
            in_flight: 1_024,
            ..ClientConfig::default()
        };
        let node = nodes[number % nodes.len()].clone();
        Client::with_config([node], config, Env::system()).expect("an address")
    };
    let clients: Vec<Client> = (0..connections).map(client).collect();
    let lane = |publisher: usize| {
        let place = match shape.by {
            By::Streams | By::Calls => "",
            By::Http => "/v1/publish",
        };
        let channel = |number: usize| Channel {
            path: format!(
                "{place}/bench/{}",
                (publisher * 61 + number) % shape.channels
            ),
            lane: publisher as u32,
            messages: 0,
        };
        let own = (0..shape.channels.min(OWN_CHANNELS)).map(channel).collect();
        let client = || clients[publisher % connections].clone();
        match shape.by {
            By::Streams => Lane::by_grpc(client(), own, BYTES),
            By::Calls => Lane::by_calls(client(), own, BYTES),
            By::Http => Lane::new(dev.nodes[0].http, own, BYTES),
        }
    };
    (0..shape.publishers).map(lane).collect()
}

/// Acknowledged publishes a second.
pub(crate) fn rate(dev: &Dev, shape: Shape, runtime: &Runtime, time: Duration) -> f64 {
    measured(dev, shape, runtime, time, Duration::default).rate
}

/// The same, with what it costs by `cpu`.
pub(crate) fn measured(
    dev: &Dev,
    shape: Shape,
    runtime: &Runtime,
    time: Duration,
    cpu: impl Fn() -> Duration,
) -> Counted {
    let mut lanes = lanes(dev, shape, runtime);
    full(&mut lanes, shape.in_flight, WARM).expect("all is acknowledged");
    let (begin, spent) = (Instant::now(), cpu());
    let published = full(&mut lanes, shape.in_flight, time).expect("all is acknowledged");
    Counted {
        count: published.messages,
        rate: published.messages as f64 / begin.elapsed().as_secs_f64(),
        spent: cpu().saturating_sub(spent),
    }
}
