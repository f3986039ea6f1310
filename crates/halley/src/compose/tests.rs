//! A node whose disk takes its time, or whose threads for browsers do.

use std::{
    path::{Path, PathBuf},
    sync::{Condvar, LazyLock, Mutex},
};

use halley_client::{Client, ClientConfig, Publish};
use halley_env::{DiskFile, DiskLock, Space, SystemDisk};

use super::*;
use crate::{
    probe::{self, Answer},
    settings::{self, Flags},
};

/// A process has one recorder.
static METRICS: LazyLock<MetricsHandle> = LazyLock::new(halley_ops::install_metrics);

/// The machine's, once it is let go.
#[derive(Debug, Default)]
struct Stuck {
    free: Mutex<bool>,
    freed: Condvar,
}

impl Stuck {
    fn let_go(&self) {
        *self.free.lock().expect("nobody panics holding it") = true;
        self.freed.notify_all();
    }

    fn disk(&self) -> SystemDisk {
        let free = self.free.lock().expect("nobody panics holding it");
        let freed = self.freed.wait_while(free, |free| !*free);
        drop(freed.expect("nobody panics holding it"));
        SystemDisk
    }
}

impl Disk for Stuck {
    fn open(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        self.disk().open(path)
    }

    fn list(&self, directory: &Path) -> io::Result<Vec<PathBuf>> {
        self.disk().list(directory)
    }

    fn create_dir(&self, directory: &Path) -> io::Result<()> {
        self.disk().create_dir(directory)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.disk().rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.disk().remove(path)
    }

    fn sync_dir(&self, directory: &Path) -> io::Result<()> {
        self.disk().sync_dir(directory)
    }

    fn space(&self, directory: &Path) -> io::Result<Space> {
        self.disk().space(directory)
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn DiskLock>> {
        self.disk().lock(path)
    }
}

async fn ask(ops: SocketAddr, path: &str) -> Option<Answer> {
    let patience = Duration::from_secs(5);
    probe::get(&ops.to_string(), path, patience).await.ok()
}

async fn until(ops: SocketAddr, is_so: impl Fn(&Answer) -> bool) {
    let asking = async {
        while !ask(ops, "/readyz").await.as_ref().is_some_and(&is_so) {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    let asked = tokio::time::timeout(Duration::from_secs(60), asking).await;
    asked.expect("it says so in time");
}

/// A cluster of one replica.
async fn start(data: PathBuf, ops: SocketAddr, disk: Arc<dyn Disk>) -> Result<Node, ComposeError> {
    let flags = [
        format!("--data-directory={}", data.display()),
        format!("--listen-ops={ops}"),
        "--bootstrap-members=n1".to_owned(),
        "--node-name=n1".to_owned(),
        "--listen-http=127.0.0.1:0".to_owned(),
        "--listen-grpc=127.0.0.1:0".to_owned(),
        "--listen-peer=127.0.0.1:0".to_owned(),
    ];
    let flags = flags.each_ref().map(String::as_str);
    let settings = settings::load(None, [], &Flags::of(&flags)).expect("they are valid");
    let env = Env::system();
    let exits = Exits::open(None, Arc::new(SystemDisk), Arc::clone(&env.clock));
    let shares = Shares::again(&settings);
    Node::start(&settings, shares, exits, disk, METRICS.clone(), &env).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_is_alive_while_its_disk_is_opened() {
    let data = std::env::temp_dir().join(format!("halley-stuck-{}", std::process::id()));
    let free = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let ops = free.local_addr().expect("it is bound");
    drop(free);
    let disk = Arc::new(Stuck::default());
    let starting = tokio::spawn(start(data.clone(), ops, disk.clone()));
    let opening = |answer: &Answer| {
        answer.status == 503 && answer.body.contains("log: the disk is being opened")
    };
    until(ops, opening).await;
    assert_eq!(
        ask(ops, "/livez").await.map(|answer| answer.status),
        Some(200)
    );
    assert!(!starting.is_finished());
    disk.let_go();
    let node = starting.await.expect("no panic").expect("it starts");
    until(ops, |answer| answer.status == 200).await;
    node.drain(Duration::from_secs(1)).await;
    std::fs::remove_dir_all(data).expect("it is ours");
}

#[tokio::test]
async fn a_back_end_publishes_while_the_threads_for_browsers_are_busy() {
    let data = std::env::temp_dir().join(format!("halley-busy-{}", std::process::id()));
    let any = SocketAddr::from(([127, 0, 0, 1], 0));
    let node = start(data.clone(), any, Arc::new(SystemDisk)).await;
    let node = node.expect("it starts");
    let ops = node.listeners().iter().find(|(name, _)| *name == "ops");
    until(ops.expect("it has one").1, |answer| answer.status == 200).await;
    let grpc = [node.grpc.address().to_string()];
    let publishing = async {
        let client = Client::with_config(grpc, ClientConfig::default(), Env::system());
        let client = client.expect("an address");
        let called = client.publish(Publish::json("/a", "1")).await;
        let called = called.expect("a call is answered");
        let stream = client.publish_stream();
        let receipt = stream.send(Publish::json("/a", "2")).await.expect("taken");
        let streamed = receipt.await.expect("a stream is answered");
        assert_eq!(streamed.offset, called.offset + 1);
    };
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    // This thread is the node's only one for browsers.
    let published = std::thread::spawn(move || runtime.block_on(publishing)).join();
    node.drain(Duration::from_secs(1)).await;
    std::fs::remove_dir_all(data).expect("it is ours");
    published.expect("both are stored");
}

#[tokio::test]
async fn a_listener_has_room_for_a_storm() {
    let most = std::fs::read_to_string("/proc/sys/net/core/somaxconn").expect("Linux");
    let most: usize = most.trim().parse().expect("a number");
    let listener = listen(SocketAddr::from(([127, 0, 0, 1], 0))).expect("a free port");
    let address = listener.local_addr().expect("it is bound");
    // Nobody accepts them.
    let mut connections = Vec::new();
    for _ in 0..most.min(500) {
        connections.push(tokio::net::TcpStream::connect(address).await.expect("room"));
    }
}
