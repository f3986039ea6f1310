//! Three replicas on a network and disks of their own, for what needs them cut, filled or slow.
//!
//! Invariant: needs root; a test that cannot have it is skipped, and says so.

use std::{fs, path::Path, time::Duration};

use halley_chaos::{
    Clients,
    world::{Node, Settings, World, test_inside},
};
use halley_client::{Client, ClusterStatus};

use crate::{
    cluster::{RETAINED, calm, client, sees},
    report, skip,
    support::{PATIENCE, process::SHARDS},
};

/// A node takes no proposals below a tenth of this, and lets the ballast go below a quarter of that.
pub(crate) const DISK_BYTES: u64 = 400 << 20;

/// What nodes are told unless a test says otherwise.
const ALWAYS: [&str; 5] = [
    "--drain-max-seconds=1",
    "--retention-events-max=100000",
    // The checker is told that the count alone trims. The default would trim after three minutes of the clients' load.
    "--retention-bytes-max=16777216",
    "--log-level=info,openraft=warn",
    "--demos=false",
];

/// Runs the test called `name` (with its module) over three replicas and so many edges that do not run yet.
pub(crate) fn test<F: Future<Output = ()>>(
    name: &str,
    edges: u8,
    more: &[&str],
    test: impl FnOnce(World) -> F,
) {
    let counted = more.iter().any(|own| own.starts_with("--shards="));
    let shards = (!counted).then(|| format!("--shards={SHARDS}"));
    let told = ALWAYS.iter().chain(more).map(ToString::to_string);
    let arguments = told.chain(shards).collect();
    test_inside(name, |directory| {
        let world = World::create(Settings {
            seed: 1,
            halley: env!("CARGO_BIN_EXE_halley").into(),
            directory: directory.to_owned(),
            replicas: 3,
            edges,
            disk_bytes: DISK_BYTES,
            arguments,
        });
        let world = match world {
            Ok(world) => world,
            Err(why) => return skip(&format!("{name}: {why:#}")),
        };
        let _told = Told(directory);
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(2)
            .enable_all()
            .build();
        runtime.expect("a runtime").block_on(test(world));
    });
}

/// Shows what nodes said when their test fails.
struct Told<'a>(&'a Path);

impl Drop for Told<'_> {
    fn drop(&mut self) {
        if !std::thread::panicking() {
            return;
        }
        for entry in fs::read_dir(self.0).into_iter().flatten().flatten() {
            let path = entry.path();
            if path.extension().is_some_and(|extension| extension == "log") {
                let said = fs::read(&path).unwrap_or_default();
                let said = String::from_utf8_lossy(&said);
                report(&format!("=== {}:\n{said}===", path.display()));
            }
        }
    }
}

/// Starts all replicas and waits until they are ready.
pub(crate) async fn start(world: &World) {
    for node in world.replicas() {
        node.start().expect("it starts");
    }
    ready(world).await;
}

/// Waits until all replicas are ready and nothing waits.
pub(crate) async fn ready(world: &World) {
    for node in world.replicas() {
        node.until_ready(PATIENCE).await.expect("it comes back");
    }
    sees_of(&world.replicas()[0], "peace", calm).await;
}

/// Clients of all nodes.
pub(crate) fn clients(world: &World) -> Clients {
    Clients::start(Clients::plan(world.doors(), RETAINED))
}

/// A client of this node alone that gives up after a few seconds.
pub(crate) fn client_of(node: &Node) -> Client {
    client([node.at().grpc], Duration::from_secs(4))
}

/// Waits until the cluster, as this node sees it, gives an answer to `ask`.
pub(crate) async fn sees_of<T>(
    node: &Node,
    what: &str,
    ask: impl FnMut(&ClusterStatus) -> Option<T>,
) -> T {
    let what = format!("{} sees {what}", node.name());
    sees(&client_of(node), &what, ask).await
}
