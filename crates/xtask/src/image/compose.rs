//! `deploy/compose` as it is, run by podman, and struck: containers are killed, paused, cut off and asked to go, beside a witness.
//!
//! Invariant: all of it happens in namespaces of its own, which end with it, and with a store of its own: containers and volumes that
//! somebody runs by the same compose file are never seen.

use std::{fs, path::PathBuf, process::Command, time::Duration};

use anyhow::{Context as _, ensure};

use super::{HALLEY, WITNESS, archive_of, runtime};
use crate::{
    deployment,
    download::{download, pip},
    run::{output, present, root, run, target},
    witness::{self, Course, Witness, until},
};

/// Says to this program that it is in namespaces of its own.
const INSIDE: &str = "HALLEY_INSIDE";
const FILE: &str = "deploy/compose/compose.yaml";
/// Runs compose files by podman; a Python package.
const COMPOSE: (&str, &str) = ("podman_compose", "podman-compose==1.6.0");
/// The network of the compose file, as podman calls it.
const NETWORK: &str = "halley_halley";
const PROXY: &str = "localhost/haproxy:here";
const PROXY_NAME: &str = "haproxy";
/// Where podman keeps what it has.
const STORE: &str = "/var/lib/containers";
const REPLICAS: [&str; 3] = ["n1", "n2", "n3"];
const EDGES: [&str; 2] = ["e1", "e2"];
/// How long a paused or cut off container stays so.
const AWAY: Duration = Duration::from_secs(10);
/// How long it may take until all are ready.
const READY_WITHIN: Duration = Duration::from_secs(90);

/// Whether this is the inner process.
pub(super) fn is_inside() -> bool {
    std::env::var_os(INSIDE).is_some()
}

/// Runs this program again in namespaces of its own; gives what was skipped.
pub(super) fn run_apart() -> anyhow::Result<Vec<String>> {
    let mut missing = vec!["podman", "runc", "unshare"];
    missing.retain(|program| !present(program));
    if !deployment::has_haproxy() {
        missing.push("haproxy");
    }
    if !missing.is_empty() {
        let missing = missing.join(", ");
        let skipped = format!("a cluster of containers: not installed: {missing}");
        return Ok(vec![skipped]);
    }
    install()?;
    pack_proxy()?;
    let mut apart = Command::new("unshare");
    apart.args([
        "--mount",
        "--net",
        "--pid",
        "--fork",
        "--kill-child",
        "--mount-proc",
    ]);
    apart
        .arg(std::env::current_exe()?)
        .arg("image")
        .env(INSIDE, "1");
    // One that was interrupted has left its own.
    forget()?;
    let struck = run(&mut apart);
    let forgotten = forget();
    struck?;
    forgotten.map(|()| Vec::new())
}

fn forget() -> anyhow::Result<()> {
    if store().exists() {
        fs::remove_dir_all(store())?;
    }
    Ok(())
}

/// What podman keeps: images, containers and volumes.
fn store() -> PathBuf {
    folder().join("store")
}

/// Hides this machine's containers behind a store of our own, and loads the images into it.
fn keep_apart(podman: impl Fn(&[&str]) -> Command) -> anyhow::Result<()> {
    fs::create_dir_all(store())?;
    fs::create_dir_all(STORE)?;
    run(Command::new("mount").arg("--bind").arg(store()).arg(STORE))?;
    run(Command::new("mount").args(["-t", "tmpfs", "tmpfs", "/run"]))?;
    for image in [HALLEY.name, WITNESS.name, PROXY_NAME] {
        let archive = folder().join(format!("{image}.tar"));
        run(podman(&["load", "--quiet", "--input"]).arg(archive))?;
    }
    Ok(())
}

fn folder() -> PathBuf {
    target().join("image")
}

fn python() -> PathBuf {
    target().join("tools/compose")
}

fn install() -> anyhow::Result<()> {
    let (module, package) = COMPOSE;
    if python().join(format!("{module}.py")).exists() {
        return Ok(());
    }
    download(pip(&python()).arg(package))
}

/// An image of this machine's HAProxy with its libraries: no registry is needed.
fn pack_proxy() -> anyhow::Result<()> {
    let program = output(Command::new("which").arg("haproxy"))?;
    let program = program.trim();
    let context = folder().join(PROXY_NAME);
    if context.exists() {
        fs::remove_dir_all(&context)?;
    }
    let libraries = output(Command::new("ldd").arg(program))?;
    let libraries = libraries
        .split_whitespace()
        .filter(|word| word.starts_with('/'));
    for file in libraries.chain([program]) {
        let to = context.join(file.trim_start_matches('/'));
        fs::create_dir_all(to.parent().context("a file has a folder")?)?;
        fs::copy(file, to)?;
    }
    let containerfile = folder().join("haproxy.Containerfile");
    let text = format!(
        "FROM scratch\nCOPY . /\nENTRYPOINT [\"{program}\", \"-W\", \"-db\", \"-f\", \"/usr/local/etc/haproxy/haproxy.cfg\"]\n"
    );
    fs::write(&containerfile, text)?;
    let archive = folder().join(format!("{PROXY_NAME}.tar"));
    archive_of(PROXY, &containerfile, &context, &archive)
}

/// Begins the cluster, strikes it, and ends it whatever comes.
pub(super) fn strike() -> anyhow::Result<()> {
    run(Command::new("ip").args(["link", "set", "lo", "up"]))?;
    let settings = runtime::configure(&folder())?;
    let more = folder().join("witnessed.yaml");
    fs::write(&more, witnessed())?;
    let containers = Containers { settings, more };
    keep_apart(|arguments| containers.podman(arguments))?;
    let struck = containers.strike();
    if struck.is_err() {
        containers.tell();
    }
    containers.end();
    struck
}

/// Settings of a cluster that is witnessed, for all replicas, beside the compose file's own.
fn witnessed() -> String {
    let mut text = "services:\n".to_owned();
    for replica in REPLICAS {
        text.push_str(&format!("  {replica}:\n    environment:\n"));
        for (key, value) in witness::settings() {
            let key = key.replace('.', "_").to_uppercase();
            text.push_str(&format!("      HALLEY_{key}: {value:?}\n"));
        }
    }
    text
}

/// The cluster of the compose file.
#[derive(Clone, Debug)]
struct Containers {
    /// Podman's.
    settings: PathBuf,
    more: PathBuf,
}

impl Containers {
    fn podman(&self, arguments: &[&str]) -> Command {
        let mut podman = Command::new("podman");
        podman.args(arguments);
        podman.env("CONTAINERS_CONF", &self.settings);
        podman
    }

    fn compose(&self, arguments: &[&str]) -> Command {
        let mut compose = Command::new("python3");
        compose
            .args(["-m", COMPOSE.0, "--file"])
            .arg(root().join(FILE));
        compose.arg("--file").arg(&self.more).args(arguments);
        compose.env("CONTAINERS_CONF", &self.settings);
        compose.env("PYTHONPATH", python());
        compose.env("HALLEY_IMAGE", HALLEY.reference());
        compose.env("HAPROXY_IMAGE", PROXY);
        compose
    }

    /// The container of a service.
    fn of(&self, service: &str) -> anyhow::Result<String> {
        let label = format!("label=com.docker.compose.service={service}");
        let arguments = ["ps", "--all", "--format", "{{.Names}}", "--filter", &label];
        let name = output(&mut self.podman(&arguments))?.trim().to_owned();
        ensure!(!name.is_empty(), "there is no container of {service}");
        Ok(name)
    }

    /// Does something to the containers of these services.
    fn to(&self, verb: &[&str], services: &[&str]) -> anyhow::Result<()> {
        let mut podman = self.podman(verb);
        for service in services {
            podman.arg(self.of(service)?);
        }
        output(&mut podman).map(drop)
    }

    /// A bridge takes its address from its ports, so with every container that comes or goes it may get another one, and the
    /// others ask the name server at its old one for half a minute; unless it is given the one that it has.
    fn keep_address(&self) -> anyhow::Result<()> {
        let inspect = [
            "network",
            "inspect",
            "--format",
            "{{.NetworkInterface}}",
            NETWORK,
        ];
        let bridge = output(&mut self.podman(&inspect))?;
        let bridge = bridge.trim();
        let shown = output(Command::new("ip").args(["-oneline", "link", "show", "dev", bridge]))?;
        let mut words = shown
            .split_whitespace()
            .skip_while(|word| *word != "link/ether");
        let address = words.nth(1).context("a bridge has an address")?;
        let set = ["link", "set", "dev", bridge, "address", address];
        run(Command::new("ip").args(set))
    }

    fn until_ready(&self) -> anyhow::Result<()> {
        for service in REPLICAS.into_iter().chain(EDGES) {
            let name = self.of(service)?;
            until(service, READY_WITHIN, || {
                let passes = |check| -> anyhow::Result<bool> {
                    let mut check = self.podman(&["exec", &name, "/halley", "check", check]);
                    Ok(check.output()?.status.success())
                };
                // A node that was ready says so also while it hears of nobody.
                Ok(passes("ready")? && passes("round-trip")?)
            })?;
        }
        Ok(())
    }

    fn strike(&self) -> anyhow::Result<()> {
        run(&mut self.compose(&["up", "--detach"]))?;
        self.keep_address()?;
        self.until_ready()?;
        let nodes = REPLICAS.into_iter().chain(EDGES);
        let nodes: Vec<_> = nodes
            .map(|name| (name.to_owned(), name.to_owned()))
            .collect();
        let mut witness = self.podman(&["run", "--detach", "--name", WITNESS.name]);
        witness.args(["--network", NETWORK, &WITNESS.reference()]);
        witness.args(witness::arguments(&nodes, ("proxy:8080", "n1:9090")));
        run(&mut witness)?;
        let mut course = Course::begin(self.clone())?;
        course.step("a replica killed, and started again", || {
            self.to(&["kill"], &["n1"])?;
            self.to(&["start"], &["n1"])?;
            self.until_ready()
        })?;
        course.step("a replica paused for 10 s", || {
            self.to(&["pause"], &["n2"])?;
            witness::hold(AWAY);
            self.to(&["unpause"], &["n2"])?;
            self.until_ready()
        })?;
        course.step("a replica cut off for 10 s", || {
            self.to(&["network", "disconnect", NETWORK], &["n3"])?;
            witness::hold(AWAY);
            self.to(&["network", "connect", "--alias", "n3", NETWORK], &["n3"])?;
            self.until_ready()
        })?;
        course.step("an edge asked to go, and started again", || {
            self.to(&["stop", "--time", "30"], &["e1"])?;
            self.to(&["start"], &["e1"])?;
            self.until_ready()
        })?;
        course.step("all replicas killed at once, and started again", || {
            self.to(&["kill"], &REPLICAS)?;
            self.to(&["start"], &REPLICAS)?;
            self.until_ready()
        })?;
        course.end()
    }

    /// What the nodes said last.
    fn tell(&self) {
        for service in REPLICAS.into_iter().chain(EDGES).chain(["proxy"]) {
            println!("== {service}");
            let logs = |name: &str| run(&mut self.podman(&["logs", "--tail", "15", name]));
            // It is told beside an error that says more.
            drop(self.of(service).and_then(|name| logs(&name)));
        }
    }

    /// Removes all of it; some may be missing.
    fn end(&self) {
        drop(
            self.podman(&["rm", "--force", "--time", "0", WITNESS.name])
                .output(),
        );
        drop(
            self.compose(&["down", "--volumes", "--timeout", "5"])
                .output(),
        );
    }
}

impl Witness for Containers {
    fn said(&self) -> anyhow::Result<String> {
        output(&mut self.podman(&["logs", WITNESS.name]))
    }

    fn over(&self) -> anyhow::Result<bool> {
        output(&mut self.podman(&["kill", "--signal", "TERM", WITNESS.name]))?;
        let code = output(&mut self.podman(&["wait", WITNESS.name]))?;
        Ok(code.trim() == "0")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_compose_file_has_what_is_struck() {
        let file = fs::read_to_string(root().join(FILE)).unwrap();
        for service in REPLICAS.into_iter().chain(EDGES) {
            assert!(file.contains(&format!("\n  {service}:\n")), "{service}");
        }
        let path = std::path::Path::new(FILE).with_file_name("haproxy.cfg");
        assert!(root().join(path).exists());
        assert!(file.contains(&HALLEY.reference()), "the image's version");
    }
}
