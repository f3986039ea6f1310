//! A whole `halley dev` for a benchmark, started as tests start theirs.
#![allow(
    dead_code,
    unused_imports,
    reason = "each benchmark is a program of its own and uses its share"
)]

#[path = "../../tests/support/mod.rs"]
mod tests;

use std::{
    ffi::{OsStr, OsString},
    fs,
    path::{Path, PathBuf},
};

use halley_client::{Client, ClientConfig};
use halley_env::Env;
use tests::process;

pub(crate) use tests::{http, ports, process::Announced, until, within};

/// Ends `dev` with the benchmark, and with it its nodes.
pub(crate) struct Dev {
    /// There until it is dropped.
    dev: Option<process::Dev>,
    /// The nodes that `dev` announces. A load for a single node goes to the first.
    pub(crate) nodes: Vec<Announced>,
}

/// Which replica is published to. A follower hands each publish on, which takes two messages more.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum At {
    Leader,
    Follower,
}

impl At {
    pub(crate) const BOTH: [Self; 2] = [Self::Leader, Self::Follower];

    /// Rotates `nodes` so that the leader, or a follower, is first; `leader` is its index.
    pub(crate) fn put_first<T>(self, nodes: &mut [T], leader: usize) {
        nodes.rotate_left(leader + usize::from(self == Self::Follower));
    }
}

/// Runs something on this thread, and so on its core.
fn here<T>(future: impl Future<Output = T>) -> T {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    runtime.expect("a runtime").block_on(future)
}

/// The `halley` that is measured: that of `HALLEY_BENCH_PROGRAM`, or else the one that was built with the benchmark.
pub(crate) fn measured() -> OsString {
    std::env::var_os("HALLEY_BENCH_PROGRAM").unwrap_or_else(|| process::PROGRAM.into())
}

/// The `halley` to compare with that an `argument` names.
pub(crate) fn other_program(argument: impl Into<PathBuf>) -> Result<PathBuf, String> {
    let path = argument.into();
    if path.is_file() {
        return Ok(path);
    }
    let (path, from) = (path.display(), env!("CARGO_MANIFEST_DIR"));
    Err(format!(
        "{path} is no file: give the path of a Halley, absolute or from {from}"
    ))
}

/// The number in the variable `name` of the environment.
pub(crate) fn number(name: &str, otherwise: u64) -> u64 {
    std::env::var(name).map_or(otherwise, |text| {
        let parsed = text.trim().parse();
        parsed.unwrap_or_else(|_| panic!("{name} is {text:?}, a whole number is needed"))
    })
}

impl Dev {
    /// Starts so many replicas and edges and waits until every node is ready.
    pub(crate) fn start(replicas: u16, edges: u16, more: &[&str]) -> Self {
        Self::start_with(&measured(), (replicas, edges), more, &[])
    }

    /// Three replicas with nothing but their own work, anew below `data`. The first is a follower.
    pub(crate) fn replicas(data: &Path, shards: u32) -> Self {
        Self::replicas_of(None, data, shards)
    }

    /// The same by another program than the one that is measured.
    pub(crate) fn replicas_of(program: Option<&Path>, data: &Path, shards: u32) -> Self {
        let _ = fs::remove_dir_all(data);
        let data = data.to_str().expect("a path of text");
        let shards = shards.to_string();
        let more = ["--no-stocks", "--data", data];
        let program = program.map_or_else(measured, OsString::from);
        let mut dev = Self::start_with(&program, (3, 0), &more, &[("HALLEY_SHARDS", &shards)]);
        dev.put_first(At::Follower);
        dev
    }

    /// Makes the first of its replicas one that leads, or follows, in the first shard.
    pub(crate) fn put_first(&mut self, at: At) {
        let (leader, _) = self.leadership();
        at.put_first(&mut self.nodes, leader);
    }

    /// The first shard's term, which rises with each election.
    pub(crate) fn term(&self) -> u64 {
        self.leadership().1
    }

    /// Which of its nodes leads the first shard, and in which term.
    fn leadership(&self) -> (usize, u64) {
        here(until("a leader", async || {
            let client = Client::with_config(self.grpc(), ClientConfig::default(), Env::system());
            let groups = client.ok()?.cluster_status().await.ok()?.groups;
            let shard = groups.into_iter().find(|it| it.name == "shard 0")?;
            let name = shard.leader?;
            let leader = self.nodes.iter().position(|node| node.name == name)?;
            Some((leader, shard.term))
        }))
    }

    /// One replica with what is in `data`.
    pub(crate) fn one(data: &Path) -> Self {
        let data = data.to_str().expect("a path of text");
        Self::start(1, 0, &["--no-stocks", "--data", data])
    }

    /// So many replicas and edges of `program`, with `more` arguments and `own` variables.
    pub(crate) fn start_with(
        program: &OsStr,
        nodes: (u16, u16),
        more: &[&str],
        own: &[(&str, &str)],
    ) -> Self {
        // Settings of nodes may be given to a benchmark; its own are none, and a node refuses what it does not know.
        let given: Vec<(String, String)> = std::env::vars()
            .filter(|(name, _)| name.starts_with("HALLEY_") && !name.starts_with("HALLEY_BENCH_"))
            .collect();
        let mut variables: Vec<(&str, &str)> = (given.iter())
            .map(|(name, value)| (name.as_str(), value.as_str()))
            .collect();
        variables.extend(own);
        let dev = here(process::Dev::of(program, nodes, more, &variables));
        Self {
            nodes: dev.nodes.clone(),
            dev: Some(dev),
        }
    }

    /// Their names.
    pub(crate) fn names(&self) -> Vec<String> {
        self.nodes.iter().map(|node| node.name.clone()).collect()
    }

    /// The gRPC addresses of all but the node `name`.
    pub(crate) fn others(&self, name: &str) -> Vec<String> {
        let others = self.nodes.iter().filter(|node| node.name != name);
        others.map(|node| node.grpc.to_string()).collect()
    }

    /// Those of all.
    pub(crate) fn grpc(&self) -> Vec<String> {
        self.others("")
    }

    /// The process of the node `name` now: a node that ended has been started again as another.
    pub(crate) fn pid(&self, name: &str) -> i32 {
        let dev = self.dev.as_ref().expect("it runs");
        let parent = dev.process.pid().to_string();
        let named = format!("--node-name={name}");
        let processes = fs::read_dir("/proc").expect("a process table");
        processes
            .filter_map(|entry| entry.ok()?.file_name().to_str()?.parse::<i32>().ok())
            .find(|pid| {
                let read = |file: &str| fs::read_to_string(format!("/proc/{pid}/{file}"));
                let Ok(stat) = read("stat") else { return false };
                let fields = stat.rsplit_once(')').map_or("", |(_, fields)| fields);
                fields.split_whitespace().nth(1) == Some(&*parent)
                    && read("cmdline").is_ok_and(|line| line.split('\0').any(|word| word == named))
            })
            .expect("the node runs")
    }
}

impl Drop for Dev {
    fn drop(&mut self) {
        if let Some(dev) = self.dev.take() {
            // Not killed: it removes what its nodes stored.
            here(dev.stop());
        }
    }
}
