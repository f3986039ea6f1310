//! The figures of docs/benchmarks.md: `cargo xtask bench`.

use std::path::{Path, absolute};

use anyhow::Context as _;
use clap::builder::PossibleValuesParser;

use crate::{
    clients, program,
    run::{self, cargo},
};

/// Which figures.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Arguments {
    /// Only the benchmark of this name.
    #[arg(value_parser = PossibleValuesParser::new(BENCHES.iter().map(|(_, name)| name)))]
    name: Option<String>,
    /// What that benchmark is given: its tables or rows, and its options.
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    arguments: Vec<String>,
}

impl Arguments {
    /// What CometD's clients cost, held against its targets.
    pub(crate) fn sessions() -> Self {
        let arguments = ["sessions", "plain", "session-sockets", "--targets"];
        Self {
            name: Some("fanout".to_owned()),
            arguments: arguments.map(str::to_owned).into(),
        }
    }
}

/// Names the `halley` that benchmarks measure.
const PROGRAM: &str = "HALLEY_BENCH_PROGRAM";

/// (package, program): each prints its own table.
const BENCHES: &[(&str, &str)] = &[
    ("halley-shard", "apply_and_read"),
    ("halley-shard", "full_shard"),
    ("halley-wire", "encode"),
    ("halley-hub", "idle"),
    ("halley-store", "append"),
    ("halley", "compare"),
    ("halley", "connections"),
    ("halley", "fanout"),
    ("halley", "large"),
    ("halley", "latency"),
    ("halley", "publish"),
    ("halley", "replicated"),
];

/// Runs them one after another. Those of the whole program measure its guided build, unless the environment names another.
pub(crate) fn run(arguments: &Arguments) -> anyhow::Result<()> {
    let wanted = |name: &str| match &arguments.name {
        Some(only) => only == name,
        // It has no table without another program.
        None => name != "compare",
    };
    if wanted("fanout")
        && let Err(error) = clients::cometd(Path::new(clients::FOLDER))
    {
        println!("not compared with CometD: {error:#}");
    }
    let mut halley = std::env::var_os(PROGRAM).map(absolute).transpose()?;
    for (package, bench) in BENCHES.iter().filter(|(_, bench)| wanted(bench)) {
        if *package == "halley" && halley.is_none() {
            let another = || format!("nothing to measure: {PROGRAM} may name a built `halley`");
            halley = Some(program::for_this_machine().with_context(another)?);
        }
        let mut command = cargo(&["bench", "--profile", "image"]);
        command.envs(halley.iter().map(|halley| (PROGRAM, halley)));
        command.args(["--quiet", "--package", package, "--bench", bench]);
        run::run(command.arg("--").args(&arguments.arguments))?;
    }
    Ok(())
}
