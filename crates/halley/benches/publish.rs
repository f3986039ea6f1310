//! Durable publishes beside JetStream's: `cargo xtask bench publish`.
//!
//! Three Halley replicas and three `nats-server` processes (the first on the `PATH`; left out where there is none) take
//! turns on this machine: each begins anew, is published to in every shape, and ends before the next begins. Halley
//! answers after `fdatasync` by a majority, JetStream (a stream of three replicas, in files) from the page cache.
//! From 2.15 on it has a second turn, in which it syncs before it answers too.
//! The [`floor`] shows what the syncs alone cost a single publisher here, and [`grpc_floor`] what they cost together with gRPC.
//! Loads for one node have a row for the leader and one for a follower.
//!
//! `HALLEY_BENCH_DIR` and `HALLEY_BENCH_SECONDS` are those of `replicated`; `HALLEY_BENCH_TURNS` is how often each has its
//! turn (5). An argument is the path of another Halley to compare with. A row has medians over the turns.
#![allow(
    clippy::disallowed_methods,
    clippy::print_stdout,
    reason = "a benchmark measures time, and prints its table"
)]

mod support;

#[path = "publish/count.rs"]
mod count;
#[path = "publish/floor.rs"]
mod floor;
#[path = "publish/grpc_floor.rs"]
mod grpc_floor;
#[path = "publish/halley.rs"]
mod halley;
#[path = "publish/jetstream.rs"]
mod jetstream;
#[path = "replicated/load.rs"]
mod load;
#[path = "publish/sides.rs"]
mod sides;
#[path = "publish/streams.rs"]
mod streams;

use std::{collections::BTreeMap, path::PathBuf, time::Duration};

use jetstream::Syncs;
use sides::{Row, Side};
use support::{number, other_program};

/// As `halley` itself, whose publishers these are.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> Result<(), String> {
    let root = std::env::var_os("HALLEY_BENCH_DIR").map_or_else(std::env::temp_dir, PathBuf::from);
    let root = root.join(format!("halley-publish-{}", std::process::id()));
    let time = Duration::from_secs(number("HALLEY_BENCH_SECONDS", 4));
    // `--bench` is cargo's own.
    let others = std::env::args_os().skip(1).filter(|it| it != "--bench");
    let others: Vec<_> = others.map(other_program).collect::<Result<_, _>>()?;
    let mut sides: Vec<Side> = [Side::Halley(None)]
        .into_iter()
        .chain(
            others
                .into_iter()
                .map(|program| Side::Halley(Some(program))),
        )
        .chain([Side::Floor, Side::GrpcFloor])
        .collect();
    if let Some(version) = jetstream::version() {
        println!("{version}");
        sides.push(Side::JetStream(Syncs::Later));
        match jetstream::syncs_like_halley(&version) {
            true => sides.push(Side::JetStream(Syncs::Always)),
            false => println!("not compared with a JetStream that syncs: that takes 2.15 or later"),
        }
    } else {
        println!("not compared with JetStream: nats-server is not installed");
    }
    let mut measured: BTreeMap<(Row, usize), Vec<sides::Measured>> = BTreeMap::new();
    for turn in 0..number("HALLEY_BENCH_TURNS", 5) {
        let mut order: Vec<_> = sides.iter().enumerate().collect();
        // The place in a turn changes rates by a few per cent.
        if turn % 2 == 1 {
            order.reverse();
        }
        for (place, side) in order {
            for (row, result) in side.turn(&root, time) {
                println!("turn {}, {side}, {row}: {result}", turn + 1);
                measured.entry((row, place)).or_default().push(result);
            }
        }
    }
    let _ = std::fs::remove_dir_all(&root);
    println!("\nmedians; CPU is that of all nodes (and of a floor's publisher), for one publish");
    for ((row, place), results) in &measured {
        println!(
            "{row:<34} {:<24} {}",
            sides[*place].to_string(),
            sides::median(results)
        );
    }
    Ok(())
}
