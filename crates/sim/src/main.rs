//! Seeded simulation of a whole cluster in one process: replicas on disks and a network in memory, each with its hub,
//! an edge behind bad links, publishers that retry and subscribers that hop.
//!
//! Invariant: runs share nothing, and everything that happens is drawn from it: the same seed gives the same
//! trace. `docs/internals/simulation.md` has the legend of a trace line.

#![allow(
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "a command-line program"
)]

mod agreement;
mod broker;
mod deposing;
mod edges;
mod entries;
mod lagging;
mod lineage;
mod link;
mod losses;
mod net;
mod node;
mod numbered;
mod plan;
mod process;
mod publishers;
mod raising;
mod readers;
mod receiving;
mod recorder;
mod regular;
mod seeded;
mod sessions;
mod silence;
mod storm;
mod streams;
mod strikes;
mod subscribers;
mod sweep;
mod trace;
mod witness;

use std::{cell::RefCell, panic, process::ExitCode};

use clap::Parser;

/// A run makes and drops small things all the time.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Runs one seed, or many.
#[derive(Debug, Parser)]
#[command(name = "halley-sim")]
struct Arguments {
    /// The one seed to run.
    #[arg(long, conflicts_with = "seeds", required_unless_present = "seeds")]
    seed: Option<u64>,
    /// Seeds to run: `FROM..TO`, TO excluded.
    #[arg(long, value_parser = sweep::range)]
    seeds: Option<std::ops::Range<u64>>,
    /// Seeds that are run however long it takes; with `--within`.
    #[arg(long, default_value_t = u64::MAX)]
    at_least: u64,
    /// No further seed is begun after so many seconds.
    #[arg(long, requires = "seeds")]
    within: Option<u64>,
    /// Print every event of the one seed.
    #[arg(long, requires = "seed")]
    trace: bool,
}

thread_local! {
    /// Where a task of this thread's run fell. Its runtime goes on without it, so it must be looked for.
    static FELL: RefCell<Option<String>> = const { RefCell::new(None) };
}

fn main() -> ExitCode {
    panic::set_hook(Box::new(|panic| {
        eprintln!("{panic}");
        FELL.set(Some(panic.to_string()));
    }));
    let arguments = Arguments::parse();
    let outcome = match (arguments.seed, arguments.seeds) {
        (Some(seed), _) => one(seed, arguments.trace),
        (None, Some(seeds)) => sweep::run(seeds, arguments.at_least, arguments.within),
        (None, None) => Err("either --seed or --seeds".to_owned()),
    };
    match outcome {
        Ok(line) => {
            println!("{line}");
            ExitCode::SUCCESS
        }
        Err(why) => {
            eprintln!("{why}");
            ExitCode::FAILURE
        }
    }
}

/// Runs one seed under paused time and gives its line: figures, and the hash of its trace.
fn one(seed: u64, shown: bool) -> Result<String, String> {
    let plan = plan::Plan::of(seed);
    let trace = trace::Trace::new(shown);
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .start_paused(true)
        .build()
        .map_err(|error| error.to_string())?;
    let result = runtime.block_on(broker::run(&plan, &trace));
    let line = format!("seed {seed} trace {:016x} {plan}", trace.hash());
    let fell = FELL.take().map(|panic| format!("a task {panic}"));
    match fell.map_or(result, Err) {
        Ok(figures) => Ok(format!("{line} {figures}")),
        Err(why) => Err(format!("{line}\nseed {seed} FAILED: {why}")),
    }
}
