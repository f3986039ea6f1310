//! The parts of all tests, in their order: one list for `cargo xtask test`, CI and `cargo xtask long`.
//!
//! Invariant: whatever a part builds, the first part has built already, so that each one's time is its own.

#![allow(
    clippy::disallowed_methods,
    reason = "what a program of tests took is measured by the wall"
)]

use std::time::Instant;

use anyhow::{Context as _, bail};
use serde_json::Value;

use super::setup::Needed;
use crate::{
    chaos, clients, deployment, earlier, npm,
    run::{cargo, of_all, output, root, run, run_tests},
    sim,
};

/// The part without which there is nothing to test.
pub(super) const BUILD: &str = "build";
const DEPLOYMENT: &str = "deployment";
const PACKAGES: &str = "packages";
const BROWSERS: &str = "browsers";
/// The parts that begin before their turn: they download and compile while the tests before them wait for their nodes. They use
/// neither cargo nor a port, and have no deadline.
const EARLY: [&str; 2] = [DEPLOYMENT, PACKAGES];

/// Something to test, by itself.
#[derive(Debug)]
pub(crate) struct Part {
    pub(super) name: &'static str,
    /// How long it usually takes on two cores, after the parts before it and with none beside it.
    pub(super) minutes: u64,
    /// For people.
    pub(super) what: &'static str,
    /// Programs of the system that it runs.
    pub(super) needs: &'static [Needed],
    /// Runs it, strictly or with what this machine can do; gives what was skipped.
    run: fn(bool) -> anyhow::Result<Vec<String>>,
}

/// Every part there is.
pub(super) const ALL: &[Part] = &[
    Part {
        name: BUILD,
        minutes: 11,
        what: "every program and every test, and the first release's program",
        needs: &[("cc", "gcc")],
        run: |_| build(),
    },
    Part {
        name: "unit and model",
        minutes: 6,
        what: "every room by itself",
        needs: &[],
        run: |_| unit(),
    },
    Part {
        name: "power cuts",
        minutes: 1,
        what: "file systems lose their power under the log",
        needs: DISKS,
        run: |_| power(&[]),
    },
    Part {
        name: "cluster tests",
        minutes: 8,
        what: "real nodes, their command line, their members and their surroundings",
        needs: DISKS,
        run: |_| cluster(&[]),
    },
    Part {
        name: DEPLOYMENT,
        minutes: 4,
        what: "the chart by every current Helm, the service of systemd, the proxy of the compose file",
        needs: &[("/usr/sbin/haproxy", "haproxy")],
        run: |_| deployment::all(),
    },
    Part {
        name: "simulation",
        minutes: 4,
        what: "a whole broker in one process, from 500 seeds and more",
        needs: &[],
        run: |strict| sim::run(&sim::Arguments::tests(strict)).map(|()| Vec::new()),
    },
    Part {
        name: "chaos",
        minutes: 4,
        what: "every fault of machines, disks and networks, under load",
        needs: DISKS,
        run: |strict| chaos::strike(&chaos::Arguments::tests(strict)),
    },
    Part {
        name: PACKAGES,
        minutes: 2,
        what: "the clients of Node, Python, Go and Java are installed for the next part",
        needs: &[clients::JDK, clients::MAVEN],
        run: |_| Ok(clients::install()),
    },
    Part {
        name: BROWSERS,
        minutes: 5,
        what: "browsers, proxies and clients that others wrote",
        needs: clients::PROGRAMS,
        run: |_| browsers(&[]),
    },
];

/// What cuts the power of a disk.
const DISKS: &[Needed] = &[
    ("/usr/sbin/mkfs.ext4", "e2fsprogs"),
    ("ip", "iproute2"),
    ("perl", "perl"),
];

/// Test programs of the rooms that have a part of their own.
const APART: &[&str] = &["power"];

/// Test programs over real processes.
const CLUSTER: &[&str] = &[
    "access",
    "cli",
    "path",
    "edge",
    "slow",
    "hostile",
    "operators",
    "surroundings",
    "members",
    "metrics",
    "releases",
];

/// Tests of `http` in which streams are read, run once more with all of them served together, and with none, by sockets that
/// cut everything.
const STREAMS: &[&str] = &[
    "bounds::",
    "company::",
    "cursors::",
    "endpoints::",
    "matrix::",
    "together::",
    "transports::",
    "websocket::",
];
const EVERY_STREAM_AND_NONE: [&str; 2] = ["1", "0"];

/// Cuts of the power that CI's minutes hold.
const POWER_CUTS: &str = "50";

/// The parts of these names; all where none is given.
pub(super) fn wanted(names: &[String]) -> anyhow::Result<Vec<&'static Part>> {
    if names.is_empty() {
        return Ok(ALL.iter().collect());
    }
    names.iter().map(|name| named(name)).collect()
}

/// Which of the parts that are `left` may run beside the first of them. None whose turn comes after a build, which takes all
/// cores and may end the run, or after the browsers, which install packages too.
pub(super) fn begins_early(left: &[&'static Part]) -> impl Iterator<Item = &'static Part> {
    let sure = left
        .iter()
        .copied()
        .take_while(|part| ![BUILD, BROWSERS].contains(&part.name));
    // One that is named twice must not run beside itself.
    sure.filter(|part| part.name != left[0].name && EARLY.contains(&part.name))
}

fn named(name: &str) -> anyhow::Result<&'static Part> {
    let found = ALL
        .iter()
        .find(|part| part.name.eq_ignore_ascii_case(name.trim()));
    found.with_context(|| {
        let names: Vec<_> = ALL.iter().map(|part| part.name).collect();
        format!("no part is named {name:?}; there are {}", names.join(", "))
    })
}

/// Runs one part in this process, and says what it skipped.
pub(crate) fn run_alone(name: &str, strict: bool) -> anyhow::Result<()> {
    super::tell_skipped(&(named(name)?.run)(strict)?);
    Ok(())
}

/// Builds every program that the parts below run.
pub(crate) fn build() -> anyhow::Result<Vec<String>> {
    run(cargo(&["build", "--workspace"]).args(["--bins", "--tests"]))?;
    if let Err(error) = earlier::program() {
        println!("{error:#}: the tests that need it will fail");
    }
    Ok(Vec::new())
}

/// Unit, model, golden and conformance tests: every room by itself, and the examples of its documentation.
fn unit() -> anyhow::Result<Vec<String>> {
    let mut failed = Vec::new();
    failed.extend(run(of_all("test").args(["--no-fail-fast", "--doc"])).err());
    let mut tests = of_all("test");
    tests.args(["--no-fail-fast", "--lib", "--bins"]);
    for program in programs()? {
        tests.args(["--test", &program]);
    }
    // So that what a test skips is heard.
    tests.args(["--", "--show-output"]);
    failed.extend(run(&mut tests).err());
    for from in EVERY_STREAM_AND_NONE {
        let mut tests = of_all("test");
        tests.args(["--no-fail-fast", "--test", "http", "--"]);
        tests.args(STREAMS);
        tests.env("HALLEY_STREAMS_TOGETHER_FROM", from);
        // The least that Linux gives.
        tests.env("HALLEY_TEST_SEND_BUFFER_BYTES", "4608");
        failed.extend(run(&mut tests).err());
    }
    all_good(&failed).map(|()| Vec::new())
}

/// Test programs of all rooms but the program and but those that stand apart.
fn programs() -> anyhow::Result<Vec<String>> {
    let text = output(&mut cargo(&[
        "metadata",
        "--format-version",
        "1",
        "--no-deps",
    ]))?;
    let metadata: Value = serde_json::from_str(&text).context("cargo metadata")?;
    let mut found = Vec::new();
    for package in metadata["packages"].as_array().context("packages")? {
        if package["name"] == "halley" {
            continue;
        }
        for target in package["targets"].as_array().context("targets")? {
            let test = target["kind"]
                .as_array()
                .is_some_and(|kinds| kinds.iter().any(|kind| kind == "test"));
            let name = target["name"].as_str().context("a target's name")?;
            if test && !APART.contains(&name) {
                found.push(name.to_owned());
            }
        }
    }
    found.sort();
    found.dedup();
    Ok(found)
}

/// The power of real file systems is cut under the log. Gives what could not be had.
pub(crate) fn power(variables: &[(&str, String)]) -> anyhow::Result<Vec<String>> {
    let cuts = std::env::var("HALLEY_POWER_CUTS").unwrap_or_else(|_| POWER_CUTS.to_owned());
    let mut log = of_all("test");
    log.args(["--test", "power"])
        .env("HALLEY_POWER_CUTS", cuts)
        .envs(variables.iter().map(|(name, value)| (*name, value)));
    run_tests(&mut log)
}

/// Real processes, real sockets; every program alone, because its nodes take both cores. Variables
/// say how many rounds there are. Gives what could not be had.
pub(crate) fn cluster(variables: &[(&str, String)]) -> anyhow::Result<Vec<String>> {
    let mut skipped = Vec::new();
    let mut took = Vec::new();
    let mut failed = Vec::new();
    let earlier = match earlier::program() {
        Ok(earlier) => earlier,
        Err(error) => {
            failed.push(error);
            None
        }
    };
    for program in CLUSTER {
        let mut tests = of_all("test");
        tests.args(["--no-fail-fast", "--test", program, "--", "--nocapture"]);
        // Without it the test says that it is skipped.
        tests.envs(earlier.iter().map(|program| (earlier::VARIABLE, program)));
        tests.envs(variables.iter().map(|(name, value)| (*name, value)));
        let start = Instant::now();
        match run_tests(&mut tests) {
            Ok(lines) => skipped.extend(lines),
            Err(error) => failed.push(error),
        }
        took.push((program, start.elapsed()));
    }
    for (program, time) in took {
        println!("cluster tests: {program:<12} {:>6.1} s", time.as_secs_f64());
    }
    all_good(&failed).map(|()| skipped)
}

/// Real browsers and clients that this project did not write. Gives what could not be had.
pub(crate) fn browsers(variables: &[(&str, String)]) -> anyhow::Result<Vec<String>> {
    let mut skipped = clients::install();
    let folder = root().join(clients::FOLDER);
    let mut tests = of_all("test");
    tests.args(["--test", "clients", "--", "--nocapture"]);
    tests.envs(variables.iter().map(|(name, value)| (*name, value)));
    let mut failed = Vec::new();
    for tried in [
        npm::check(),
        run_tests(tests.env("HALLEY_TEST_CLIENTS", folder)),
    ] {
        match tried {
            Ok(lines) => skipped.extend(lines),
            Err(error) => failed.push(error),
        }
    }
    all_good(&failed).map(|()| skipped)
}

fn all_good(failed: &[anyhow::Error]) -> anyhow::Result<()> {
    if failed.is_empty() {
        return Ok(());
    }
    let told: Vec<_> = failed.iter().map(|error| format!("{error:#}")).collect();
    bail!("{}", told.join("\n"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_part_begins_early_only_where_its_turn_is_sure_to_come() {
        let early = |names: &[&str]| {
            let left: Vec<_> = names
                .iter()
                .map(|name| named(name).expect("a part"))
                .collect();
            let early = begins_early(&left);
            early.map(|part| part.name).collect::<Vec<_>>()
        };
        assert_eq!(early(&["power cuts", DEPLOYMENT]), [DEPLOYMENT]);
        assert_eq!(
            early(&["power cuts", DEPLOYMENT, "chaos", PACKAGES]),
            [DEPLOYMENT, PACKAGES]
        );
        assert_eq!(early(&[BUILD, PACKAGES]), [""; 0]);
        assert_eq!(early(&[BROWSERS, PACKAGES]), [""; 0]);
        assert_eq!(early(&[PACKAGES, PACKAGES]), [""; 0]);
        assert_eq!(early(&["power cuts", BUILD, DEPLOYMENT]), [""; 0]);
        assert_eq!(early(&[DEPLOYMENT, "chaos"]), [""; 0]);
        assert_eq!(early(&["power cuts", "chaos"]), [""; 0]);
    }
}
