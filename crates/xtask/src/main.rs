//! The project's own chores: `cargo xtask check | fix | test | sim | bugs | chaos | fuzz | chart | program | image | k8s | npm | bench | long`.
//!
//! Invariant: `check` only reads; `fix` is its writing twin; `.ci/run` calls `test` and `check`, and nothing that a developer
//! cannot run alone.

#![allow(
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "a command-line program"
)]

mod bench;
mod bugs;
mod chaos;
mod chart;
mod check;
mod clients;
mod deployment;
mod dev;
mod download;
mod earlier;
mod fuzz;
mod image;
mod k8s;
mod long;
mod npm;
mod program;
mod run;
mod sim;
mod test;
mod witness;

use std::process::ExitCode;

use clap::{Parser, Subcommand};

/// The project's own chores.
#[derive(Debug, Parser)]
#[command(name = "cargo xtask")]
struct Arguments {
    #[command(subcommand)]
    chore: Chore,
}

#[derive(Debug, Subcommand)]
enum Chore {
    /// Format, lints, docs, arrows between rooms, sizes, and what the docs promise. Changes nothing.
    Check,
    /// Formats, and applies what clippy can mend by itself.
    Fix,
    /// Installs what the tests need, having said so, runs them all, and names at the end what failed and what was skipped.
    #[command(alias = "ci")]
    Test(test::Arguments),
    /// One part of the tests, in this process.
    #[command(hide = true)]
    RunPart {
        /// Its name.
        name: String,
        /// See `cargo xtask test --strict`.
        #[arg(long)]
        strict: bool,
    },
    /// Seeded simulation of a whole broker, one process a seed.
    Sim(sim::Arguments),
    /// Looks with the simulator for every bug that is planted behind `--cfg halley_bug`.
    Bugs(bugs::Arguments),
    /// Real nodes, real faults, and a history that is checked.
    Chaos(chaos::Arguments),
    /// Looks for requests and messages that break what wire promises of them.
    Fuzz(fuzz::Arguments),
    /// Lints and renders the Helm chart with the current Helms, and holds its README against its values.
    Chart(chart::Arguments),
    /// Makes the guided build of `halley` for this machine, `target/program/halley`: twice, with loads between that guide the compiler.
    Program,
    /// Builds the image, and strikes a cluster of its containers: the one of `deploy/compose`.
    Image(image::Arguments),
    /// Installs the chart on the Kubernetes of KUBECONFIG, and strikes it.
    K8s(k8s::Arguments),
    /// Makes `halley-client`, the package of the browser client for npm, in `target/npm`.
    Npm,
    /// Prints the figures of docs/benchmarks.md: of the `halley` of `cargo xtask program`, or of the one that HALLEY_BENCH_PROGRAM names.
    Bench(bench::Arguments),
    /// What takes longer than CI allows: full counts of faults, power cuts and membership, 2,000 seeds, fuzzing, containers.
    Long(long::Arguments),
}

fn main() -> ExitCode {
    if let Some(error) = image::stand_in() {
        eprintln!("{error:#}");
        return ExitCode::FAILURE;
    }
    match chore() {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{error:#}");
            ExitCode::FAILURE
        }
    }
}

fn chore() -> anyhow::Result<()> {
    std::env::set_current_dir(run::root())?;
    match Arguments::parse().chore {
        Chore::Check => check::all(),
        Chore::Fix => check::fix(),
        Chore::Test(arguments) => test::run(&arguments),
        Chore::RunPart { name, strict } => test::parts::run_alone(&name, strict),
        Chore::Sim(arguments) => sim::run(&arguments),
        Chore::Bugs(arguments) => bugs::run(&arguments),
        Chore::Chaos(arguments) => {
            chaos::strike(&arguments).map(|skipped| test::tell_skipped(&skipped))
        }
        Chore::Fuzz(arguments) => fuzz::run(&arguments).map(|skipped| test::tell_skipped(&skipped)),
        Chore::Chart(arguments) => {
            chart::run_all(&arguments).map(|skipped| test::tell_skipped(&skipped))
        }
        Chore::Program => program::for_this_machine().map(drop),
        Chore::Image(arguments) => {
            image::run_all(&arguments).map(|skipped| test::tell_skipped(&skipped))
        }
        Chore::K8s(arguments) => {
            k8s::run_all(&arguments).map(|skipped| test::tell_skipped(&skipped))
        }
        Chore::Bench(arguments) => bench::run(&arguments),
        Chore::Npm => npm::make(),
        Chore::Long(arguments) => long::run_part(&arguments),
    }
}
