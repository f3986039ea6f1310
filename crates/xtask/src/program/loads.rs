//! What the counting build is given to do: every way to publish and to read that `halley bench` knows.
//!
//! Invariant: where they succeed, every node has run through all of them and has written its counts.

use std::{fs, path::Path, process::Command};

use anyhow::ensure;

use crate::{dev::Dev, run::output};

/// Replicas and edges of the clusters that are loaded.
const CLUSTERS: &[(u16, u16)] = &[(3, 1), (1, 0)];
/// What each is loaded with. Publishing comes first: a new cluster serves sessions only after a moment.
const LOADS: &[&str] = &[
    "publish --connections=16 --in-flight=64 --channels=1000",
    "publish --connections=16",
    "publish --connections=1",
    "publish --connections=16 --by=http",
    "subscribe --readers=1000 --transport=sse --window=1",
    "subscribe --readers=1000 --transport=sse --window=16",
    "subscribe --readers=1000 --transport=sse --window=16 --channels=200",
    "subscribe --readers=1000 --transport=ws --window=1",
    "subscribe --readers=1000 --transport=stream --window=1",
    "subscribe --readers=1000 --transport=poll --window=1",
    "subscribe --readers=1000 --transport=bayeux --window=1",
    "subscribe --readers=1000 --transport=bayeux-no-ack --window=1",
    "subscribe --readers=1000 --transport=bayeux-ws --window=1",
    "subscribe --readers=1000 --transport=bayeux-ws-no-ack --window=1",
    "connect --readers=1000 --missed=20",
    // So few readers are served one by one.
    "latency --rate=200 --transport=sse,ws,stream,poll,bayeux,bayeux-no-ack,bayeux-ws,bayeux-ws-no-ack",
];
/// How long one load lasts.
const SECONDS: &str = "--seconds=3";

/// A text that changes with them.
pub(super) fn describe() -> String {
    format!("{CLUSTERS:?} {LOADS:?} {SECONDS}")
}

/// Runs them all by the program `counting`, which leaves its counts in `folder`.
pub(super) fn run_all(counting: &Path, folder: &Path) -> anyhow::Result<()> {
    for &(replicas, edges) in CLUSTERS {
        println!("== counting under load: halley dev --nodes={replicas} --edges={edges}");
        // `%p` stands for the process; with `%m` all processes add to one file.
        let dev = Dev::start(halley(counting, folder, "%p"), replicas, edges)?;
        for load in LOADS {
            println!("halley bench {load}");
            let mut bench = halley(counting, folder, "bench-%m");
            bench.arg("bench").args(load.split(' '));
            bench.args([SECONDS, "--output=json"]);
            bench.args(["--server", &dev.addresses(&["replica"], "grpc")]);
            bench.args(["--http", &dev.addresses(&["replica", "edge"], "http")]);
            output(&mut bench)?;
        }
        let nodes = dev.processes();
        drop(dev);
        for node in nodes {
            let counts = fs::metadata(folder.join(format!("{node}.profraw")));
            ensure!(
                counts.is_ok_and(|counts| counts.len() > 0),
                "the node of process {node} has left no counts: it has crashed or was killed"
            );
        }
    }
    Ok(())
}

/// The program `counting`, without the settings of this environment. When it ends it writes its counts into `folder`, by this `name`.
fn halley(counting: &Path, folder: &Path, name: &str) -> Command {
    let mut command = Command::new(counting);
    for (variable, _) in std::env::vars_os() {
        if variable.to_string_lossy().starts_with("HALLEY_") {
            command.env_remove(variable);
        }
    }
    // Not in the variable: a `%` of the folder's path would be read as a pattern.
    command.current_dir(folder);
    command.env("LLVM_PROFILE_FILE", format!("{name}.profraw"));
    command
}
