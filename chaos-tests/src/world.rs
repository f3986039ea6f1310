//! What a chaos run stands on: namespaces and a switch, disks whose power can be cut, real nodes, and ways to strike them.
//!
//! Invariant: whatever is made here has an owner that removes it, also after a panic; if this program is killed, the
//! kernel ends what ran inside ([`inside`]) and the next run removes what is left.

#![allow(clippy::disallowed_methods, reason = "real time, real processes")]

pub(crate) mod capability;
mod cgroup;
pub(crate) mod command;
mod cutter;
pub(crate) mod damage;
pub(crate) mod disk;
mod enter;
pub(crate) mod finding;
pub(crate) mod identity;
pub(crate) mod link;
pub(crate) mod names;
pub(crate) mod net;
pub(crate) mod node;
pub(crate) mod probe;
mod reset;
mod run_file;
pub(crate) mod shim;
pub(crate) mod switch;
#[cfg(test)]
mod tests;

use std::{
    fs,
    path::{Path, PathBuf},
    sync::{
        Arc,
        mpsc::{RecvTimeoutError, Sender, channel},
    },
    thread::JoinHandle,
    time::{Duration, Instant},
};

use crate::load::Door;
use anyhow::{Context as _, Result, bail};
use capability::{Matrix, Means};
use cgroup::Cgroup;
use names::name_of;
use net::Net;
use node::{Blueprint, Role};
use run_file::RunFile;

pub use cutter::{Cutter, Shutdown};
pub use disk::Disk;
pub use enter::{inside, test_inside};
pub use link::Rule;
pub use names::Names;
pub use net::Place;
pub use node::{Addresses, Excuse, Exit, Node, Wish};
pub use shim::{Library, Shim};
pub use switch::{Imposed, Switch};

/// How often ended nodes are looked for.
const WATCH: Duration = Duration::from_millis(50);
/// Longest that processes take to stop.
const STOP: Duration = Duration::from_secs(20);

/// What a world consists of.
#[derive(Clone, Debug)]
pub struct Settings {
    /// What the switch draws from.
    pub seed: u64,
    /// The program under test.
    pub halley: PathBuf,
    /// Where logs of nodes stay, and disks are while the world stands.
    pub directory: PathBuf,
    /// Replicas, `n1` and so on.
    pub replicas: u8,
    /// Edges, `e1` and so on.
    pub edges: u8,
    /// Bytes of a replica's disk; a sparse file.
    pub disk_bytes: u64,
    /// Flags for every node.
    pub arguments: Vec<String>,
}

/// A cluster that does not run yet, and all around it. Fields are dropped in this order.
#[derive(Debug)]
pub struct World {
    watcher: Watcher,
    replicas: Vec<Arc<Node>>,
    edges: Vec<Arc<Node>>,
    disks: Vec<Disk>,
    names: Names,
    net: Net,
    _file: RunFile,
}

impl World {
    /// Makes namespaces, switch, disks and libraries; no node is started.
    ///
    /// # Errors
    /// What this machine lacks.
    pub fn create(settings: Settings) -> Result<Self> {
        let file = enter::file().context("namespaces of our own are not permitted here")??;
        fs::create_dir_all(&settings.directory).context("directory of the run")?;
        let directory = settings
            .directory
            .canonicalize()
            .context("directory of the run")?;
        let matrix = Matrix::probe(&directory);
        for needed in [Means::Tap, Means::PowerCut] {
            if let Some(missing) = matrix.missing(needed) {
                bail!("{}: {missing}", needed.name());
            }
        }
        let count = settings.replicas + settings.edges;
        let places: Vec<Place> = (1..=count).map(Place).collect();
        let net = Net::create(&file, settings.seed, &places)?;
        let library = matrix
            .can(Means::Shim)
            .then(|| Library::build(&directory))
            .transpose()?;
        let builder = Builder {
            settings,
            directory: &directory,
            file: &file,
            net: &net,
            library: library.as_ref(),
        };
        let (mut replicas, mut edges, mut disks) = (Vec::new(), Vec::new(), Vec::new());
        for (index, place) in (0..count).zip(places) {
            if index < builder.settings.replicas {
                let (node, disk) = builder.replica(place)?;
                disks.push(disk);
                replicas.push(Arc::new(node));
            } else {
                edges.push(Arc::new(builder.edge(place)?));
            }
        }
        let all = || replicas.iter().chain(&edges);
        let namespaces: Vec<_> = all().map(|node| net.namespace(node.place())).collect();
        let places: Vec<_> = all()
            .map(|node| (node.name().to_owned(), node.place()))
            .collect();
        Ok(Self {
            names: Names::start(&directory, &namespaces, &places)?,
            watcher: Watcher::start(all().cloned().collect())?,
            replicas,
            edges,
            disks,
            net,
            _file: file,
        })
    }

    /// Where clients come in.
    pub fn doors(&self) -> Vec<Door> {
        let doors = self.nodes().map(|node| Door {
            name: node.name().to_owned(),
            balanced: false,
            http: node.at().http.to_string(),
            grpc: node.at().grpc.to_string(),
        });
        doors.collect()
    }

    /// Replicas, in the order of their names.
    pub fn replicas(&self) -> &[Arc<Node>] {
        &self.replicas
    }

    /// Replicas, then edges.
    pub fn nodes(&self) -> impl Iterator<Item = &Arc<Node>> {
        self.replicas.iter().chain(&self.edges)
    }

    /// The links between all of them.
    pub fn switch(&self) -> &Switch {
        self.net.switch()
    }

    /// Where nodes ask for each other.
    pub fn names(&self) -> &Names {
        &self.names
    }

    /// The disk of a replica, by its place in [`World::replicas`].
    pub fn disk(&self, replica: usize) -> &Disk {
        &self.disks[replica]
    }

    /// Takes the power from the disks of these replicas at once. All their threads are stopped first: what was
    /// acknowledged was so before the cut. Their processes are gone then, and their disks are up again with what was
    /// durable. Gives what proves it.
    ///
    /// # Errors
    /// A process does not stop within 20 s, or a disk goes on after its cut.
    pub(crate) async fn cut_power(&self, replicas: &[usize]) -> Result<String> {
        let cutters = replicas
            .iter()
            .map(|replica| self.disks[*replica].arm(Shutdown::Lose));
        let cutters = cutters.collect::<Result<Vec<Cutter>>>()?;
        self.stop(replicas).await?;
        cutters.into_iter().try_for_each(Cutter::cut)?;
        let dead: Vec<&str> = (replicas.iter())
            .filter(|replica| self.disks[**replica].is_dead())
            .map(|replica| self.replicas[*replica].name())
            .collect();
        for replica in replicas {
            self.replicas[*replica].kill();
        }
        for replica in replicas {
            self.disks[*replica].remount()?;
        }
        if dead.len() != replicas.len() {
            bail!("of {replicas:?} only the disks of {dead:?} lost power");
        }
        Ok(format!("writes failed on {}", dead.join(", ")))
    }

    async fn stop(&self, replicas: &[usize]) -> Result<()> {
        let nodes: Vec<&Arc<Node>> = replicas
            .iter()
            .map(|replica| &self.replicas[*replica])
            .collect();
        nodes.iter().for_each(|node| node.pause());
        let end = Instant::now() + STOP;
        while !nodes.iter().all(|node| node.is_stopped()) {
            if Instant::now() > end {
                bail!("a process does not stop");
            }
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
        Ok(())
    }
}

impl Drop for World {
    fn drop(&mut self) {
        // Somebody else may hold a node; none may run when the disks go.
        self.watcher.end();
        self.nodes().for_each(|node| node.kill());
    }
}

/// Makes nodes.
struct Builder<'a> {
    settings: Settings,
    directory: &'a Path,
    file: &'a RunFile,
    net: &'a Net,
    library: Option<&'a Library>,
}

impl Builder<'_> {
    fn names(&self) -> String {
        let names: Vec<_> = (1..=self.settings.replicas)
            .map(|number| format!("n{number}"))
            .collect();
        names.join(",")
    }

    /// Where other nodes find the one called `name` at a place: by name, as in most clusters.
    fn peer(name: &str, place: Place) -> String {
        format!("{}:{}", name_of(name), Addresses::of(place).peer.port())
    }

    fn peers(&self) -> String {
        let peers = (1..=self.settings.replicas)
            .map(|place| Self::peer(&format!("n{place}"), Place(place)));
        peers.collect::<Vec<_>>().join(",")
    }

    fn replica(&self, place: Place) -> Result<(Node, Disk)> {
        let name = format!("n{}", place.0);
        let cgroup = Arc::new(Cgroup::create(self.file, &name)?);
        let bytes = self.settings.disk_bytes;
        let disk = Disk::create(self.file, self.directory, &name, bytes)?;
        let own = vec![
            format!("--bootstrap-members={}", self.names()),
            format!("--bootstrap-peers={}", self.peers()),
            format!("--advertise-peer={}", Self::peer(&name, place)),
        ];
        let node = self.node(name, Role::Replica, place, disk.data(), own, cgroup)?;
        Ok((node, disk))
    }

    fn edge(&self, place: Place) -> Result<Node> {
        let name = format!("e{}", place.0 - self.settings.replicas);
        let cgroup = Arc::new(Cgroup::create(self.file, &name)?);
        let own = vec![format!("--upstream={}", self.peers())];
        let data = self.directory.join(&name);
        self.node(name, Role::Edge, place, data, own, cgroup)
    }

    fn node(
        &self,
        name: String,
        role: Role,
        place: Place,
        data: PathBuf,
        mut arguments: Vec<String>,
        cgroup: Arc<Cgroup>,
    ) -> Result<Node> {
        arguments.extend(self.settings.arguments.iter().cloned());
        let shim = Shim::new(self.library, self.directory, &name, &data)?;
        Ok(Node::new(Blueprint {
            halley: self.settings.halley.clone(),
            role,
            place,
            namespace: self.net.namespace(place),
            log: self.directory.join(format!("{name}.log")),
            name,
            data,
            arguments,
            cgroup,
            shim,
        }))
    }
}

/// A thread that looks after supervised nodes; ended when dropped.
#[derive(Debug)]
struct Watcher {
    open: Option<Sender<()>>,
    thread: Option<JoinHandle<()>>,
}

impl Watcher {
    fn start(nodes: Vec<Arc<Node>>) -> Result<Self> {
        let (open, closed) = channel::<()>();
        let watch = move || {
            while closed.recv_timeout(WATCH) == Err(RecvTimeoutError::Timeout) {
                nodes.iter().for_each(|node| node.watch());
            }
        };
        let thread = std::thread::Builder::new()
            .name("watcher".into())
            .spawn(watch);
        Ok(Self {
            open: Some(open),
            thread: Some(thread.context("thread")?),
        })
    }
}

impl Watcher {
    fn end(&mut self) {
        drop(self.open.take());
        if let Some(thread) = self.thread.take() {
            drop(thread.join());
        }
    }
}

impl Drop for Watcher {
    fn drop(&mut self) {
        self.end();
    }
}
