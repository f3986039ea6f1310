//! What takes longer than CI allows: `cargo xtask long`.
//!
//! Invariant: every part but the containers is one that CI runs too, with a larger number; each number is named and printed,
//! and can be given by the environment. (Of fuzzing CI replays the inputs that are kept.)

mod million;

use anyhow::bail;

use crate::{
    bench, bugs, chaos, fuzz, image,
    run::{of_all, run},
    sim,
    test::{self, parts},
};

/// A number that a program of tests reads from the environment: its name, its value here, what is counted.
type Count = (&'static str, &'static str, &'static str);

/// Random histories of the log with crashes.
const WAL: &[Count] = &[(
    "HALLEY_WAL_RUNS",
    "400",
    "random histories of the write-ahead log, each crashed at every kind of moment",
)];

/// Cuts of a real file system's power.
const POWER: &[Count] = &[(
    "HALLEY_POWER_CUTS",
    "200",
    "power cuts of an ext4 file system under the log's load",
)];

/// Faults and membership of real clusters.
const CLUSTER: &[Count] = &[(
    "HALLEY_MEMBER_ROUNDS",
    "5",
    "times the usual rounds of membership: leader gone, disk wiped, old disk put back, formation killed, network cut, slow node",
)];

/// Clients behind proxies.
const CLIENTS: &[Count] = &[
    (
        "HALLEY_BAYEUX_SECONDS",
        "120",
        "seconds in which a node is killed every five under CometD's and Faye's clients",
    ),
    (
        "HALLEY_BAYEUX_AWAY_SECONDS",
        "630",
        "seconds for which some of these clients reach no node, so that their sessions end",
    ),
    (
        "HALLEY_IDLE_SECONDS",
        "300",
        "seconds for which a stream behind nginx and HAProxy is idle before it must deliver",
    ),
];

/// All of it, or one part that is not among all.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Arguments {
    #[command(subcommand)]
    part: Option<Part>,
}

#[derive(Clone, Debug, clap::Subcommand)]
enum Part {
    /// A million subscribers of one cluster on this machine, each of whom gets every event.
    Million(million::Arguments),
    /// Memory and processor time of CometD's clients, beside CometD's own server: fails where a target is missed.
    Sessions,
}

/// Runs what was asked for.
pub(crate) fn run_part(arguments: &Arguments) -> anyhow::Result<()> {
    match &arguments.part {
        None => all(),
        Some(Part::Million(arguments)) => million::run_all(arguments),
        Some(Part::Sessions) => bench::run(&bench::Arguments::sessions()),
    }
}

/// Runs all of it, goes on after a failure, and names at the end what failed and what was skipped.
fn all() -> anyhow::Result<()> {
    parts::build()?;
    let mut failed = Vec::new();
    let mut skipped = Vec::new();
    let mut note = |name: &'static str, result: anyhow::Result<Vec<String>>| match result {
        Ok(lines) => skipped.extend(lines),
        Err(error) => {
            eprintln!("{name}: {error:#}");
            failed.push(name);
        }
    };
    note("log histories", histories());
    println!("== every fuzz target for a minute");
    note("fuzzing", fuzz::run(&fuzz::Arguments::long()));
    note("power cuts", power());
    note("cluster tests", parts::cluster(&announce(CLUSTER)));
    note("browsers", parts::browsers(&announce(CLIENTS)));
    println!("== 2,000 seeds of the simulation");
    note("simulation", sim::long().map(|()| Vec::new()));
    for arguments in chaos::Arguments::long() {
        note("chaos", chaos::strike(&arguments));
    }
    println!("== the image, and a cluster of its containers");
    note("containers", image::run_all(&image::Arguments::default()));
    println!("== every planted bug looked for");
    note("planted bugs", bugs::all().map(|()| Vec::new()));
    test::tell_skipped(&skipped);
    if !failed.is_empty() {
        bail!("failed: {}", failed.join(", "));
    }
    Ok(())
}

fn histories() -> anyhow::Result<Vec<String>> {
    let mut tests = of_all("test");
    tests.args(["--lib", "crashes"]);
    tests.envs(announce(WAL));
    run(&mut tests).map(|()| Vec::new())
}

fn power() -> anyhow::Result<Vec<String>> {
    parts::power(&announce(POWER))
}

/// Says what each number counts; those of the environment win.
fn announce(counts: &[Count]) -> Vec<(&'static str, String)> {
    counts
        .iter()
        .map(|(name, here, what)| {
            let value = std::env::var(name).unwrap_or_else(|_| (*here).to_owned());
            println!("== {name}={value}: {what}");
            (*name, value)
        })
        .collect()
}
