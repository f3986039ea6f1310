//! The chart on a real Kubernetes, whichever `kubectl` finds: installed, tested, struck beside a witness, upgraded, removed and installed again.
//!
//! Invariant: it works in a namespace of its own, which ends with it; what it cannot do there it names.

mod cluster;

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};

use crate::{
    chart,
    image::{self, HALLEY, VERSION},
    run::{root, run, target},
    witness::{self, Course, until},
};

use cluster::{Cluster, Pod, WITNESS};

const RELEASE: &str = "proof";
const REPLICAS: usize = 3;
const EDGES: usize = 2;
/// How long a machine is off, or its cable out.
const AWAY: Duration = Duration::from_secs(20);
/// Longest time for Helm to wait.
const TIMEOUT: &str = "5m";

/// Against which cluster, and what can be done to it.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Arguments {
    /// Command that brings image archives, given as its last arguments, onto the cluster's nodes, such as
    /// `kind load image-archive`; without it the nodes must have them.
    #[arg(long, value_name = "COMMAND")]
    load: Option<String>,
    /// Command that takes the name of a machine and `off`, `on` (its power), `cut` or `join` (its cable); without it these
    /// steps are skipped.
    #[arg(long, value_name = "COMMAND")]
    node: Option<String>,
    /// Only with this Helm: 3 or 4.
    #[arg(long, value_name = "MAJOR")]
    helm: Option<u8>,
    /// Builds the image as `cargo xtask image --guided` does.
    #[arg(long)]
    guided: bool,
}

/// Proves the chart with every Helm; gives what was skipped.
pub(crate) fn run_all(arguments: &Arguments) -> anyhow::Result<Vec<String>> {
    let (mut helms, mut skipped) = chart::helms();
    if let Some(major) = arguments.helm {
        let (only, all) = (format!("helm{major}"), helms.len());
        helms.retain(|helm| helm.ends_with(&only));
        ensure!(!helms.is_empty(), "none of the {all} Helms here is {only}");
    }
    ensure!(
        !helms.is_empty(),
        "there is no Helm: nothing would be proven"
    );
    let images = image::archives(&[HALLEY, image::WITNESS], arguments.guided)?;
    if let Some(load) = &arguments.load {
        run(shell(load).args(&images))?;
    }
    if arguments.node.is_none() {
        skipped.push("SKIPPED power and cables of machines: no --node".to_owned());
    }
    for helm in helms {
        let name = helm
            .file_name()
            .and_then(|name| name.to_str())
            .context("a Helm has a name")?;
        println!("== {name}");
        let cluster = Cluster {
            namespace: format!("halley-proof-{name}"),
            pods: REPLICAS + EDGES,
        };
        let proof = Proof {
            helm: &helm,
            node: arguments.node.as_deref(),
            cluster,
        };
        proof.run().with_context(|| name.to_owned())?;
    }
    Ok(skipped)
}

/// A command that somebody gave as one text.
fn shell(text: &str) -> Command {
    let mut words = text.split_whitespace();
    let mut command = Command::new(words.next().unwrap_or_default());
    command.args(words);
    command
}

struct Proof<'a> {
    helm: &'a Path,
    node: Option<&'a str>,
    cluster: Cluster,
}

impl Proof<'_> {
    fn run(&self) -> anyhow::Result<()> {
        let namespace = &self.cluster.namespace;
        let remove = [
            "delete",
            "namespace",
            namespace,
            "--ignore-not-found",
            "--wait",
        ];
        run(&mut self.cluster.kubectl(&remove))?;
        self.cluster.apply(&json!({
            "apiVersion": "v1", "kind": "Namespace",
            "metadata": {"name": namespace, "labels": {"pod-security.kubernetes.io/enforce": "restricted"}},
        }))?;
        let proven = self.strike();
        if proven.is_err() {
            // It is told beside an error that says more.
            drop(run(&mut self.cluster.kubectl(&[
                "get",
                "pods,events",
                "--output",
                "wide",
            ])));
        }
        // What it began belongs to it; only this namespace does.
        run(&mut self.cluster.kubectl(&remove))?;
        proven
    }

    fn strike(&self) -> anyhow::Result<()> {
        let cluster = &self.cluster;
        self.install()?;
        run(self.helm(&["test", RELEASE]).args(["--timeout", TIMEOUT]))?;
        let pods = cluster.pods()?;
        let on = |pod: &str| {
            pods.get(pod)
                .map(|pod| pod.node.clone())
                .context("no such replica")
        };
        let (calm, drained, struck) = (
            on("proof-halley-0")?,
            on("proof-halley-1")?,
            on("proof-halley-2")?,
        );
        ensure!(
            calm != drained && calm != struck,
            "three machines are needed"
        );
        self.witness(&calm)?;
        let mut course = Course::begin(cluster.clone())?;
        course.step("a replica's pod deleted", || {
            self.delete(&["proof-halley-0"], &[])
        })?;
        course.step("an edge's pod deleted", || {
            let pods = cluster.pods()?;
            let edge = pods.keys().find(|name| name.contains("-edge-"));
            self.delete(&[edge.context("no edge")?], &[])
        })?;
        course.step("a machine drained", || self.drain(&drained))?;
        if let Some(node) = self.node {
            self.strike_machine(&mut course, node, &struck)?;
        }
        let upgraded = [
            "--set-string",
            "core.podAnnotations.proof=2,edge.podAnnotations.proof=2",
        ];
        course.step("`helm upgrade` of every pod", || {
            self.roll(
                self.helm(&["upgrade", RELEASE, chart::CHART, "--hide-notes"])
                    .arg("--values")
                    .arg(values()?)
                    .args(upgraded),
            )
        })?;
        course.step("`helm rollback`", || {
            self.roll(&mut self.helm(&["rollback", RELEASE]))
        })?;
        course.step("`helm uninstall`, and installed again", || {
            run(&mut self.helm(&["uninstall", RELEASE]))?;
            until("the pods are gone", Duration::from_secs(180), || {
                Ok(cluster.pods()?.is_empty())
            })?;
            self.install()
        })?;
        course.end()
    }

    /// Takes a machine's power, and then its cable, by `node`.
    fn strike_machine(
        &self,
        course: &mut Course<Cluster>,
        node: &str,
        struck: &str,
    ) -> anyhow::Result<()> {
        course.step("a machine's power cut for 20 s", || {
            let (before, there) = self.on(struck)?;
            run(shell(node).args([struck, "off"]))?;
            witness::hold(AWAY);
            run(shell(node).args([struck, "on"]))?;
            let there: Vec<_> = there.iter().map(String::as_str).collect();
            self.cluster.until_well(&before, &there)
        })?;
        course.step("a machine's cable out for 20 s", || {
            run(shell(node).args([struck, "cut"]))?;
            witness::hold(AWAY);
            run(shell(node).args([struck, "join"]))?;
            self.until_whole()
        })
    }

    fn helm(&self, arguments: &[&str]) -> Command {
        let mut helm = Command::new(self.helm);
        helm.args(["--namespace", &self.cluster.namespace])
            .args(arguments);
        helm
    }

    fn install(&self) -> anyhow::Result<()> {
        let mut install = self.helm(&[
            "install",
            RELEASE,
            chart::CHART,
            "--wait",
            "--timeout",
            TIMEOUT,
        ]);
        run(install.arg("--hide-notes").arg("--values").arg(values()?))
    }

    /// An upgrade or a rollback that begins every pod anew.
    fn roll(&self, helm: &mut Command) -> anyhow::Result<()> {
        let before = self.cluster.pods()?;
        run(helm.args(["--wait", "--timeout", TIMEOUT]))?;
        let all: Vec<_> = before.keys().map(String::as_str).collect();
        self.cluster.until_well(&before, &all)
    }

    fn delete(&self, pods: &[&str], how: &[&str]) -> anyhow::Result<()> {
        let before = self.cluster.pods()?;
        run(self
            .cluster
            .kubectl(&["delete", "pod"])
            .args(pods)
            .args(how))?;
        self.cluster.until_well(&before, pods)
    }

    fn drain(&self, machine: &str) -> anyhow::Result<()> {
        let (before, there) = self.on(machine)?;
        // Whatever else is there stays.
        let mine = format!("app.kubernetes.io/name=halley,app.kubernetes.io/instance={RELEASE}");
        let how = ["--pod-selector", &mine, "--timeout", TIMEOUT];
        let drained = run(self.cluster.kubectl(&["drain", machine]).args(how));
        run(&mut self.cluster.kubectl(&["uncordon", machine]))?;
        drained?;
        let there: Vec<_> = there.iter().map(String::as_str).collect();
        self.cluster.until_well(&before, &there)
    }

    /// All pods, and the names of those on this machine.
    fn on(
        &self,
        machine: &str,
    ) -> anyhow::Result<(std::collections::BTreeMap<String, Pod>, Vec<String>)> {
        let pods = self.cluster.pods()?;
        let there = pods.iter().filter(|(_, pod)| pod.node == machine);
        let there = there.map(|(name, _)| name.clone()).collect();
        Ok((pods, there))
    }

    /// Nothing began anew: whether nodes found each other again is asked of them.
    fn until_whole(&self) -> anyhow::Result<()> {
        self.cluster.until_well(&self.cluster.pods()?, &[])?;
        for replica in 0..REPLICAS {
            let pod = format!("{RELEASE}-halley-{replica}");
            let check = ["exec", &pod, "--", "/halley", "check", "round-trip"];
            until("an event comes back", Duration::from_secs(60), || {
                Ok(self.cluster.kubectl(&check).output()?.status.success())
            })?;
        }
        Ok(())
    }

    /// Begins the witness, on a machine that is left alone.
    fn witness(&self, machine: &str) -> anyhow::Result<()> {
        let domain = format!("{}.svc.cluster.local", self.cluster.namespace);
        let nodes = (0..REPLICAS).map(|number| {
            let name = format!("{RELEASE}-halley-{number}");
            let host = format!("{name}.{RELEASE}-halley-peer.{domain}");
            (name, host)
        });
        let http = format!("{RELEASE}-halley-http.{domain}:80");
        let grpc = format!("{RELEASE}-halley-grpc.{domain}:9090");
        let told = witness::arguments(&nodes.collect::<Vec<_>>(), (&http, &grpc));
        self.cluster.apply(&pod(machine, &told))?;
        let ready = ["wait", "--for=condition=Ready", "--timeout=60s"];
        run(self.cluster.kubectl(&ready).arg(format!("pod/{WITNESS}")))
    }
}

/// The witness as a pod of the restricted profile.
fn pod(machine: &str, told: &[String]) -> Value {
    json!({
        "apiVersion": "v1", "kind": "Pod",
        "metadata": {"name": WITNESS},
        "spec": {
            "nodeName": machine,
            "restartPolicy": "Never",
            "automountServiceAccountToken": false,
            "securityContext": {"runAsNonRoot": true, "runAsUser": 65532, "seccompProfile": {"type": "RuntimeDefault"}},
            "containers": [{
                "name": WITNESS,
                "image": image::WITNESS.reference(),
                "imagePullPolicy": "IfNotPresent",
                "args": told,
                "securityContext": {
                    "allowPrivilegeEscalation": false,
                    "readOnlyRootFilesystem": true,
                    "capabilities": {"drop": ["ALL"]},
                },
            }],
        },
    })
}

/// Values of the release that is proven.
fn values() -> anyhow::Result<PathBuf> {
    let settings: serde_json::Map<_, _> = witness::settings()
        .into_iter()
        .map(|(key, value)| (key.to_owned(), Value::String(value)))
        .collect();
    let values = json!({
        "image": {"registry": "localhost", "repository": HALLEY.name, "tag": VERSION},
        "config": settings,
        "drainSeconds": 5,
        "core": {"antiAffinity": "hard", "persistence": {"size": "1Gi"}},
        "edge": {"replicas": EDGES},
    });
    let path = target().join("image/values.json");
    fs::write(&path, serde_json::to_vec(&values)?)?;
    // Shorter in what is shown, where the build's folder is the usual one.
    let short = path.strip_prefix(root()).map(Path::to_owned);
    Ok(short.unwrap_or(path))
}
