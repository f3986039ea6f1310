//! A `halley dev` for a chore.
//!
//! Invariant: when its [`Dev`] has been dropped, it has ended, and its nodes too.

use std::{
    io::{BufRead as _, BufReader},
    net::TcpListener,
    process::{Child, Command, Stdio},
};

use anyhow::Context as _;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

/// Where ports of nodes are looked for: below those that clients are given.
const PORTS: std::ops::Range<u16> = 12_000..32_000;
/// Ports of one node, as `--base-port` counts.
const NODE_PORTS: u16 = 10;

/// See the module.
pub(crate) struct Dev {
    child: Child,
    /// As they were announced.
    nodes: Vec<Value>,
}

impl Dev {
    /// Has `halley`, a command without arguments, start so many replicas and edges, and waits until they are ready.
    pub(crate) fn start(mut halley: Command, replicas: u16, edges: u16) -> anyhow::Result<Self> {
        let base = free_ports((replicas + edges) * NODE_PORTS)?;
        halley.args(["dev", "--output=json", "--no-stocks"]).args([
            format!("--nodes={replicas}"),
            format!("--edges={edges}"),
            format!("--base-port={base}"),
        ]);
        halley.env("HALLEY_LOG_LEVEL", "error");
        let child = halley.stdout(Stdio::piped()).spawn();
        let mut dev = Self {
            child: child.context("cannot start `halley dev`")?,
            nodes: Vec::new(),
        };
        let mut line = String::new();
        BufReader::new(dev.child.stdout.take().context("no pipe")?).read_line(&mut line)?;
        let announced: Value = serde_json::from_str(&line).context("halley dev did not start")?;
        let nodes = announced["nodes"].as_array().context("no nodes")?;
        dev.nodes.clone_from(nodes);
        Ok(dev)
    }

    /// The addresses of this listener at all nodes of these roles, with commas between them.
    pub(crate) fn addresses(&self, roles: &[&str], listener: &str) -> String {
        let is_meant = |node: &&Value| roles.iter().any(|role| node["role"] == *role);
        let nodes = self.nodes.iter().filter(is_meant);
        let addresses: Vec<&str> = nodes.filter_map(|node| node[listener].as_str()).collect();
        addresses.join(",")
    }

    /// The processes that its nodes began as.
    pub(crate) fn processes(&self) -> Vec<u64> {
        self.nodes
            .iter()
            .filter_map(|node| node["pid"].as_u64())
            .collect()
    }
}

impl Drop for Dev {
    fn drop(&mut self) {
        // Not killed: it ends its nodes, and removes what they stored.
        let _gone_already = kill_process(Pid::from_child(&self.child), Signal::INT);
        let _gone_already = self.child.wait();
    }
}

/// The first of so many ports in a row that are all free now.
fn free_ports(count: u16) -> anyhow::Result<u16> {
    let is_free = |port| TcpListener::bind(("127.0.0.1", port)).is_ok();
    let mut firsts = PORTS.step_by(count.into());
    let first = firsts.find(|first| (*first..first + count).all(is_free));
    first.with_context(|| format!("no {count} free ports in a row among {PORTS:?}"))
}
