//! Publishing by single requests to one node: HTTP over kept connections, and gRPC calls.

use std::time::Duration;

use crate::{
    Bench, SHARDS,
    load::{self, BYTES, By, Shape},
};

const PUBLISHERS: usize = 16;

/// The table.
pub(crate) fn run(bench: &Bench) {
    let dev = bench.cluster(SHARDS);
    println!("durable publishes/s by single requests to a follower, 3 replicas, {BYTES} B");
    let rate = |by, in_flight| {
        let shape = Shape {
            publishers: PUBLISHERS,
            in_flight,
            channels: 1_000,
            by,
        };
        let time = Duration::from_secs(bench.seconds);
        load::rate(&dev, shape, &bench.runtime, time)
    };
    println!(
        "  HTTP, {PUBLISHERS} kept connections      {:>9.0}",
        rate(By::Http, 1)
    );
    for in_flight in [1, 16] {
        println!(
            "  gRPC unary, {PUBLISHERS} x {in_flight:<2} in flight   {:>9.0}",
            rate(By::Calls, in_flight)
        );
    }
}
