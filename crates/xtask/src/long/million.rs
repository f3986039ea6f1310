//! A million subscribers who are all served by one cluster of this machine: `cargo xtask long million`.
//!
//! As many edges as the limit of open files asks for, each with a port of its own, and `halley bench subscribe`, which counts that
//! every subscriber gets every event. Invariant: no more subscribers are tried than fit, and what stops the next one is said.

use std::{fs, path::PathBuf, process::Command};

use anyhow::{Context as _, bail, ensure};

use crate::{dev::Dev, program, run::output};

/// Memory of a subscriber: both ends of its connection in the kernel, its node's and its reader's share.
const SUBSCRIBER_BYTES: u64 = 12 * 1024;
/// Of an edge, and of the process of readers that it needs.
const EDGE_BYTES: u64 = 64 << 20;
/// Memory that is left to everything else.
const OTHERS_BYTES: u64 = 1 << 30;
/// Of five files that an edge may open, four are for subscribers.
const FILES_PART: (u64, u64) = (4, 5);
/// Edges that `halley dev` starts beside one replica.
const EDGES_MAX: u64 = 63;
/// Seconds between two signs of life: with so many streams these are most of what an idle cluster does.
const KEEPALIVE_SECONDS: &str = "30";

/// How many, and for how long.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Arguments {
    /// Subscribers.
    #[arg(long, default_value_t = 1_000_000, value_parser = clap::value_parser!(u64).range(1..=1_000_000))]
    subscribers: u64,
    /// How long events are published, each when all subscribers have the last one.
    #[arg(long, default_value_t = 60, value_parser = clap::value_parser!(u64).range(1..=3_600))]
    seconds: u64,
    /// A halley that is built already, instead of the one of `cargo xtask program`.
    #[arg(long)]
    program: Option<PathBuf>,
}

/// What this machine has room for.
#[derive(Clone, Copy, Debug)]
struct Room {
    /// Bytes.
    memory: u64,
    /// Files that a process may open.
    files: u64,
    /// Ports that clients are given, for each address that they connect to.
    ports: u64,
}

impl Room {
    fn look() -> anyhow::Result<Self> {
        let memory = fs::read_to_string("/proc/meminfo")?;
        let memory = number_behind(&memory, "MemAvailable:").context("no MemAvailable")? * 1024;
        let limits = fs::read_to_string("/proc/self/limits")?;
        // The soft limit, then the hard one, to which every process raises it.
        let files = limits
            .lines()
            .find(|line| line.starts_with("Max open files"));
        let files = files.and_then(|line| line.split_whitespace().nth(4)?.parse().ok());
        let ports = fs::read_to_string("/proc/sys/net/ipv4/ip_local_port_range")?;
        let ports: Vec<u64> = ports.split_whitespace().flat_map(str::parse).collect();
        let [first, last] = ports[..] else {
            bail!("no range of ports");
        };
        Ok(Self {
            memory,
            files: files.unwrap_or(u64::MAX),
            ports: last.saturating_sub(first) + 1,
        })
    }

    /// Subscribers of one edge.
    fn each(&self) -> u64 {
        let (part, all) = FILES_PART;
        (self.files / all * part).min(self.ports)
    }

    /// How many subscribers fit, and what stops the next one.
    fn fits(&self) -> (u64, String) {
        let each = self.each();
        let by_edges = each * EDGES_MAX;
        let shared = SUBSCRIBER_BYTES + EDGE_BYTES.div_ceil(each.max(1));
        let by_memory = self.memory.saturating_sub(OTHERS_BYTES) / shared;
        if by_memory < by_edges {
            let memory = self.memory >> 20;
            return (by_memory, format!("memory: {memory} MiB are free"));
        }
        let why = match each < self.ports {
            true => format!("descriptors: a process may open {} files", self.files),
            false => format!("ports: clients have {} for each edge", self.ports),
        };
        (
            by_edges,
            format!("{why}, and there are at most {EDGES_MAX} edges"),
        )
    }
}

/// Runs it.
pub(crate) fn run_all(arguments: &Arguments) -> anyhow::Result<()> {
    let room = Room::look()?;
    let (fits, why) = room.fits();
    let subscribers = arguments.subscribers.min(fits);
    println!("== {fits} subscribers fit; what stops the next one is {why}");
    ensure!(subscribers > 0, "not a single subscriber fits");
    let edges = subscribers.div_ceil(room.each());
    let program = match &arguments.program {
        Some(program) => program.clone(),
        None => program::for_this_machine()
            .context("nothing to measure: --program may name a built `halley`")?,
    };
    println!(
        "== {subscribers} subscribers of one channel at {edges} edges, http.keepalive_seconds={KEEPALIVE_SECONDS}"
    );
    let mut command = Command::new(&program);
    command.env("HALLEY_HTTP_KEEPALIVE_SECONDS", KEEPALIVE_SECONDS);
    command.env(
        "HALLEY_HTTP_CONNECTIONS_MAX",
        (room.each() + 100).to_string(),
    );
    let dev = Dev::start(command, 1, u16::try_from(edges)?)?;
    let mut bench = Command::new(&program);
    bench.args(["bench", "subscribe", "--window", "1"]);
    bench.args(["--readers", &subscribers.to_string()]);
    bench.args(["--seconds", &arguments.seconds.to_string()]);
    bench.args(["--server", &dev.addresses(&["replica"], "grpc")]);
    bench.args(["--http", &dev.addresses(&["edge"], "http")]);
    println!("{}", output(&mut bench)?);
    let left = Room::look()?.memory >> 20;
    println!("== everybody got everything; {left} MiB of memory were free afterwards");
    Ok(())
}

fn number_behind(text: &str, name: &str) -> Option<u64> {
    let line = text.lines().find_map(|line| line.strip_prefix(name))?;
    line.split_whitespace().next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_stops_the_next_subscriber_is_named() {
        let room = Room {
            memory: 22 << 30,
            files: 20_000,
            ports: 28_232,
        };
        let (fits, why) = room.fits();
        assert!(
            fits >= 1_000_000 && why.starts_with("descriptors"),
            "{fits}: {why}"
        );
        let small = Room {
            memory: 4 << 30,
            ..room
        };
        let (fits, why) = small.fits();
        assert!(fits < 300_000 && why.starts_with("memory"), "{fits}: {why}");
        let few = Room {
            ports: 1_000,
            ..room
        };
        assert_eq!(few.fits().0, 63_000);
        assert!(few.fits().1.starts_with("ports"));
    }
}
