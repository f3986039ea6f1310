//! Planted bugs, each looked for with the simulator: `cargo xtask bugs`.
//!
//! Invariant: a seed that finds a bug holds without it.

#![allow(
    clippy::disallowed_methods,
    reason = "how long a bug takes to find is measured by the wall"
)]

mod simulator;

use std::{
    collections::{BTreeSet, VecDeque},
    ffi::OsString,
    path::Path,
    process::{Child, Command, Stdio},
    time::{Duration, Instant},
};

use anyhow::{Context as _, bail};

use crate::run::files;

/// Processes at once.
const PROCESSES: usize = 2;
/// A run that takes longer by the wall proves nothing: it may go round in circles, or the machine may be busy.
const RUN_MAX: Duration = Duration::from_secs(180);
/// Characters of a message that are shown.
const SHOWN_MAX: usize = 110;

/// What to look for, and how long.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Arguments {
    /// These bugs only (may be given several times).
    #[arg(long)]
    only: Vec<String>,
    /// Seeds to run for each, from 1 on, until one fails.
    #[arg(long, default_value_t = 1_000)]
    seeds: u64,
}

/// A seed that failed, and how.
struct Found {
    seed: u64,
    message: String,
}

/// Looks for every bug among the usual number of seeds.
pub(crate) fn all() -> anyhow::Result<()> {
    run(&Arguments {
        only: Vec::new(),
        seeds: 1_000,
    })
}

/// Looks for every bug, then runs the same seeds without any.
pub(crate) fn run(arguments: &Arguments) -> anyhow::Result<()> {
    let planted = planted()?;
    if let Some(unknown) = arguments.only.iter().find(|name| !planted.contains(*name)) {
        bail!("no bug is called {unknown}; there are {planted:?}");
    }
    let chosen = |name: &&String| arguments.only.is_empty() || arguments.only.contains(*name);
    let simulator = simulator::build()?;
    let mut seeds = Vec::new();
    let mut missed = Vec::new();
    println!("name | seeds to find | found by | seconds");
    for bug in planted.iter().filter(chosen) {
        let start = Instant::now();
        let found = sweep(&simulator, Some(bug), arguments.seeds)?;
        let seconds = start.elapsed().as_secs_f64();
        match found {
            Some(Found { seed, message }) => {
                println!("{bug} | {seed} | {message} | {seconds:.1}");
                seeds.push(seed);
            }
            None => {
                println!(
                    "{bug} | not found | {} seeds hold | {seconds:.1}",
                    arguments.seeds
                );
                missed.push(bug.as_str());
            }
        }
    }
    seeds.sort_unstable();
    let last = seeds.last().copied().unwrap_or(0);
    if let Some(Found { seed, message }) = sweep(&simulator, None, last)? {
        bail!("seed {seed} fails without a bug: {message}");
    }
    println!("without a bug seeds 1 to {last} hold");
    if let Some(median) = seeds.get(seeds.len().saturating_sub(1) / 2) {
        println!("{} bugs found, median {median} seeds", seeds.len());
    }
    if missed.is_empty() {
        return Ok(());
    }
    bail!("not found: {}", missed.join(", "))
}

/// The names of all bugs, as the sources have them.
pub(crate) fn planted() -> anyhow::Result<BTreeSet<String>> {
    let mut names = BTreeSet::new();
    for path in files(".rs")? {
        if !may_have_bugs(&path) {
            continue;
        }
        let text = std::fs::read_to_string(&path)?;
        let after = text.split("halley_bug = \"").skip(1);
        names.extend(
            after
                .filter_map(|rest| rest.split('"').next())
                .map(str::to_owned),
        );
    }
    Ok(names)
}

fn may_have_bugs(path: &Path) -> bool {
    path.extension().is_some_and(|ending| ending == "rs") && !path.starts_with("crates/xtask")
}

/// Runs seeds from 1 to `last`, some at a time, until one fails: the first that does.
fn sweep(simulator: &Path, bug: Option<&str>, last: u64) -> anyhow::Result<Option<Found>> {
    let mut running = VecDeque::new();
    let mut waiting = 1..=last;
    loop {
        while running.len() < PROCESSES
            && let Some(seed) = waiting.next()
        {
            running.push_back((seed, Run::start(simulator, bug, seed)?));
        }
        let Some((seed, run)) = running.pop_front() else {
            return Ok(None);
        };
        if let Some(message) = run.wait()? {
            return Ok(Some(Found { seed, message }));
        }
    }
}

/// A run of one seed; dropping it ends it.
struct Run {
    child: Child,
    /// What it complains of: read away, so that it never waits for a reader.
    complaint: Option<std::thread::JoinHandle<String>>,
    started: Instant,
}

impl Run {
    fn start(simulator: &Path, bug: Option<&str>, seed: u64) -> anyhow::Result<Self> {
        let mut child = Command::new(simulator)
            .args([OsString::from("--seed"), seed.to_string().into()])
            .env(simulator::PLANTED, bug.unwrap_or_default())
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::piped())
            .spawn()
            .with_context(|| format!("cannot start {}", simulator.display()))?;
        let complaint = child.stderr.take().map(|stderr| {
            std::thread::spawn(move || std::io::read_to_string(stderr).unwrap_or_default())
        });
        Ok(Self {
            child,
            complaint,
            started: Instant::now(),
        })
    }

    /// How it failed; `None` when it did not, or did not come to an end in time.
    fn wait(mut self) -> anyhow::Result<Option<String>> {
        loop {
            if let Some(status) = self.child.try_wait()? {
                let said = self.complaint.take().map(std::thread::JoinHandle::join);
                let said = said.and_then(Result::ok).unwrap_or_default();
                return Ok((!status.success()).then(|| shortened(&said)));
            }
            if self.started.elapsed() > RUN_MAX {
                eprintln!("a run was ended after {} s", RUN_MAX.as_secs());
                return Ok(None);
            }
            std::thread::sleep(Duration::from_millis(5));
        }
    }
}

impl Drop for Run {
    fn drop(&mut self) {
        // One that has ended by itself cannot be ended again.
        let _ended = self.child.kill();
        let _ended = self.child.wait();
        if let Some(complaint) = self.complaint.take() {
            let _read = complaint.join();
        }
    }
}

/// The line of a complaint that says which promise was broken, or how the program fell.
fn shortened(said: &str) -> String {
    let verdict = said.lines().find_map(|line| line.split_once("FAILED: "));
    let mut rest = said
        .lines()
        .skip_while(|line| !line.contains("panicked at"));
    let panicked = rest.nth(1);
    let line = panicked
        .or(verdict.map(|(_, why)| why))
        .or(said.lines().last());
    let line = line.unwrap_or("it said nothing").trim().replace('|', "/");
    line.chars().take(SHOWN_MAX).collect()
}
