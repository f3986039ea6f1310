//! The Helm chart: its README, and what the real Helm makes of it, for every scenario and several versions of Kubernetes.
//!
//! Invariant: what is refused is refused for the reason that its file names.

mod readme;
mod schema;

use std::{
    ffi::OsString,
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context as _, bail, ensure};

use crate::{
    download::{download, pip},
    run::{output, run, target},
};

pub(crate) const CHART: &str = "deploy/helm/halley";
/// Where the validator of Kubernetes' own objects is installed, with the schemas of all versions.
const VALIDATOR: &str = "tools/python";
/// Versions of Kubernetes for which it must render: the oldest that it allows, one between, the newest known here.
const KUBERNETES: [&str; 3] = ["1.29", "1.33", "1.37"];
/// Current Helms, as Go modules.
const HELMS: [(&str, &str); 2] = [
    ("helm3", "helm.sh/helm/v3/cmd/helm@v3.22.2"),
    ("helm4", "helm.sh/helm/v4/cmd/helm@v4.3.3"),
];
/// It runs for less than a second: time spent to make it quicker is lost.
const HELM_COMPILE: &str = "-gcflags=all=-N -l -dwarf=false";
/// What a built Helm 3 would otherwise believe of Kubernetes: that it is 1.20.
const HELM3_LINK: &str = "-X helm.sh/helm/v3/pkg/chartutil.k8sVersionMajor=1 -X helm.sh/helm/v3/pkg/chartutil.k8sVersionMinor=37 \
                          -X helm.sh/helm/v3/pkg/lint/rules.k8sVersionMajor=1 -X helm.sh/helm/v3/pkg/lint/rules.k8sVersionMinor=37";

/// What to do with the chart.
#[derive(Clone, Debug, Default, clap::Args)]
pub(crate) struct Arguments {
    /// Writes README.md and the expected renderings anew.
    #[arg(long)]
    write: bool,
}

/// Lints and renders it with every Helm that can be had; gives what was skipped.
pub(crate) fn run_all(arguments: &Arguments) -> anyhow::Result<Vec<String>> {
    made(arguments.write)?;
    let (helms, mut skipped) = helms();
    if let Err(error) = validator() {
        skipped.push(format!(
            "SKIPPED validating what the chart renders: {error:#}"
        ));
    }
    for helm in &helms {
        run(Command::new(helm).args(["lint", "--strict", CHART]))?;
        scenarios(helm, arguments.write)?;
        refusals(helm)?;
    }
    println!("chart: {} Helms agree", helms.len());
    Ok(skipped)
}

/// Holds what is made from other files against them, or writes it.
pub(crate) fn made(write: bool) -> anyhow::Result<()> {
    let chart = Path::new(CHART);
    let from_values = chart.join("values.yaml");
    let settings = Path::new("docs/configuration.md");
    made_from(
        &from_values,
        &chart.join("README.md"),
        readme::with_values,
        write,
    )?;
    made_from(
        settings,
        &chart.join("values.schema.json"),
        schema::with_settings,
        write,
    )
}

fn made_from(
    source: &Path,
    path: &Path,
    make: impl Fn(&str, &str) -> Option<String>,
    write: bool,
) -> anyhow::Result<()> {
    let there = fs::read_to_string(path)?;
    let wanted = make(&there, &fs::read_to_string(source)?);
    let wanted = wanted.with_context(|| format!("{} has no place for it", path.display()))?;
    if write {
        fs::write(path, wanted)?;
        return Ok(());
    }
    let (path, source) = (path.display(), source.display());
    ensure!(
        there == wanted,
        "{path} is not what {source} says: `cargo xtask chart --write`"
    );
    Ok(())
}

/// Helms, built where Go is there, and why others are not.
pub(crate) fn helms() -> (Vec<PathBuf>, Vec<String>) {
    let folder = target().join("tools");
    let mut skipped = Vec::new();
    let mut found = Vec::new();
    for (name, module) in HELMS {
        match helm(&folder, name, module) {
            Ok(path) => found.push(path),
            Err(error) => skipped.push(format!("SKIPPED the chart with {module}: {error:#}")),
        }
    }
    (found, skipped)
}

fn helm(folder: &Path, name: &str, module: &str) -> anyhow::Result<PathBuf> {
    let path = folder.join(name);
    if path.exists() {
        return Ok(path);
    }
    let mut go = Command::new("go");
    ensure!(
        output(go.arg("version")).is_ok(),
        "Go is needed to build it"
    );
    // Each is called `helm`.
    let made = folder.join(format!("{name}.made"));
    let mut link = OsString::from("-ldflags=-s -w ");
    if name == "helm3" {
        link.push(HELM3_LINK);
    }
    let mut install = Command::new("go");
    install
        .args(["install", HELM_COMPILE])
        .arg(link)
        .arg(module);
    download(install.env("GOBIN", &made).env("CGO_ENABLED", "0"))?;
    fs::rename(made.join("helm"), &path)?;
    Ok(path)
}

/// The files of a folder of the chart's tests, by name.
fn files(folder: &str) -> anyhow::Result<Vec<PathBuf>> {
    let entries = fs::read_dir(Path::new(CHART).join("ci").join(folder))?;
    let paths: Result<Vec<_>, _> = entries
        .map(|entry| entry.map(|entry| entry.path()))
        .collect();
    let mut paths = paths?;
    paths.retain(|path| {
        path.extension()
            .is_some_and(|extension| extension == "yaml")
    });
    paths.sort();
    Ok(paths)
}

fn template(helm: &Path, values: &Path, kubernetes: &str) -> Command {
    let mut template = Command::new(helm);
    template.args(["template", "hy", CHART, "--namespace", "events"]);
    template.args(["--kube-version", &format!("{kubernetes}.0")]);
    template.arg("--values").arg(values);
    template
}

/// Renders every scenario for every Kubernetes; the newest is held against what is expected.
fn scenarios(helm: &Path, write: bool) -> anyhow::Result<()> {
    for scenario in files("")? {
        let name = scenario.file_name().context("a file has a name")?;
        for kubernetes in KUBERNETES {
            let rendered = output(&mut template(helm, &scenario, kubernetes))?;
            valid(&rendered, kubernetes).with_context(|| scenario.display().to_string())?;
            if Some(&kubernetes) != KUBERNETES.last() {
                continue;
            }
            let golden = Path::new(CHART).join("ci/expected").join(name);
            if write {
                fs::write(&golden, &rendered)?;
            }
            let expected = fs::read_to_string(&golden).unwrap_or_default();
            // Helms order objects of one kind differently.
            ensure!(
                documents(&rendered) == documents(&expected),
                "{} renders otherwise than {}: `cargo xtask chart --write`, and look at the difference",
                scenario.display(),
                golden.display()
            );
        }
    }
    Ok(())
}

fn documents(rendered: &str) -> Vec<&str> {
    let mut documents: Vec<_> = rendered.split("---\n").map(str::trim).collect();
    documents.sort_unstable();
    documents
}

/// Installs the validator where it is missing.
fn validator() -> anyhow::Result<()> {
    let folder = target().join(VALIDATOR);
    if folder.exists() {
        return Ok(());
    }
    // Under its last name only when it is whole.
    let made = folder.with_extension("made");
    download(pip(&made).arg("kubernetes-validate==1.37.0"))?;
    Ok(fs::rename(made, folder)?)
}

/// Strictly, by the schemas of that version; what it does not know (resources of others) it passes over.
fn valid(rendered: &str, kubernetes: &str) -> anyhow::Result<()> {
    let python = target().join(VALIDATOR);
    if !python.exists() {
        return Ok(());
    }
    let file = target().join("tools/rendered.yaml");
    fs::write(&file, rendered)?;
    let mut validate = Command::new("python3");
    validate.args([
        "-m",
        "kubernetes_validate",
        "--strict",
        "--quiet",
        "-k",
        kubernetes,
    ]);
    let validated = validate.arg(&file).env("PYTHONPATH", &python).output()?;
    if !validated.status.success() {
        let why = String::from_utf8_lossy(&validated.stdout).into_owned();
        bail!(
            "Kubernetes {kubernetes}: {why}{}",
            String::from_utf8_lossy(&validated.stderr)
        );
    }
    Ok(())
}

/// Values that must not install; the first line of each says with which words they are refused.
fn refusals(helm: &Path) -> anyhow::Result<()> {
    for refused in files("refused")? {
        let text = fs::read_to_string(&refused)?;
        let reason = text.lines().next().and_then(|line| line.strip_prefix("# "));
        let reason = reason.with_context(|| format!("{} names no reason", refused.display()))?;
        let rendered = template(helm, &refused, KUBERNETES[0]).output()?;
        let said = String::from_utf8_lossy(&rendered.stderr).into_owned();
        ensure!(
            !rendered.status.success() && said.contains(reason),
            "{} is to be refused with \"{reason}\", and Helm says: {said}",
            refused.display()
        );
    }
    Ok(())
}
