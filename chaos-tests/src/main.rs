//! Real nodes, real faults, and a history that is checked: `cargo xtask chaos`.

#![allow(clippy::print_stderr, reason = "a command-line program")]

use std::{path::PathBuf, process::ExitCode, time::Duration};

use anyhow::Context as _;
use clap::Parser;
use halley_chaos::{Stage, Wanted, Which, Witness, judge, run, world};

/// Strikes real clusters and judges what was seen of them.
#[derive(Debug, Parser)]
#[command(name = "halley-chaos")]
struct Arguments {
    /// What to run.
    #[arg(long, value_enum, default_value = "composed")]
    run: Which,
    /// How long faults go on, minutes.
    #[arg(long, default_value_t = 5.0)]
    minutes: f64,
    /// What everything is drawn from.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Of a composed run only the part with so many replicas, 3 or 5.
    #[arg(long)]
    replicas: Option<usize>,
    /// The size of each replica's disk, MiB, instead of the run's own.
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..))]
    disk_mib: Option<u32>,
    /// Fail when this machine cannot do one of the faults.
    #[arg(long)]
    strict: bool,
    /// Run nothing; judge this history of a failed run again.
    #[arg(long)]
    judge: Option<PathBuf>,
    /// The `halley` program; the one beside this program without it.
    #[arg(long)]
    halley: Option<PathBuf>,
    /// Where logs and the histories of failed runs are kept; `target/chaos` without it.
    #[arg(long)]
    keep: Option<PathBuf>,
    #[command(flatten)]
    witness: Witness,
}

fn main() -> ExitCode {
    let done = || {
        let arguments = Arguments::parse();
        if let Some(history) = &arguments.judge {
            return judge(history).map(|()| ExitCode::SUCCESS);
        }
        if arguments.witness.is_wanted() {
            let witnessed = runtime()?.block_on(arguments.witness.run(arguments.seed));
            return witnessed.map(|()| ExitCode::SUCCESS);
        }
        match world::inside()? {
            Some(code) => Ok(code),
            None => strike(arguments).map(|()| ExitCode::SUCCESS),
        }
    };
    done().unwrap_or_else(|error: anyhow::Error| {
        eprintln!("{error:#}");
        ExitCode::FAILURE
    })
}

fn strike(arguments: Arguments) -> anyhow::Result<()> {
    let program = std::env::current_exe()?;
    let folder = program.parent().context("a program has a folder")?;
    let stage = Stage {
        halley: arguments.halley.unwrap_or_else(|| folder.join("halley")),
        directory: arguments.keep.unwrap_or_else(|| folder.join("../chaos")),
    };
    let wanted = Wanted {
        which: arguments.run,
        time: Duration::from_secs_f64(arguments.minutes * 60.0),
        minutes: arguments.minutes,
        seed: arguments.seed,
        size: arguments.replicas,
        disk_bytes: arguments.disk_mib.map(|mib| u64::from(mib) << 20),
        strict: arguments.strict,
    };
    runtime()?.block_on(run(&stage, &wanted))
}

fn runtime() -> std::io::Result<tokio::runtime::Runtime> {
    tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()
}
