//! Real processes and real faults: `cargo xtask chaos`.

use std::{fs, process::Command};

use anyhow::Context as _;

use crate::run::{Build, built, output, root, run_and_hear};

/// Where runs are written down, and under which heading.
const LEDGER: &str = "docs/internals/reliability.md";
const SECTION: &str = "## Chaos runs\n";
/// What a line for the ledger begins with.
const ROW: &str = "ledger: |";

/// What to strike, and for how long.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Arguments {
    /// The run: `composed` (all faults, 3 and 5 nodes), `power`, `lying` (the control), `corruption`, `moves`,
    /// `pressure` or `shards`.
    #[arg(long, default_value = "composed")]
    run: String,
    /// How long faults go on, minutes.
    #[arg(long, default_value_t = 5.0)]
    minutes: f64,
    /// What everything is drawn from.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Of a composed run only the part with so many replicas, 3 or 5.
    #[arg(long)]
    replicas: Option<u8>,
    /// The size of each replica's disk, MiB, instead of the run's own.
    #[arg(long)]
    disk_mib: Option<u32>,
    /// Optimised nodes and clients, with the checks of debug builds (cargo's profile `proof`).
    #[arg(long)]
    proof: bool,
    /// Add the run to the ledger in docs/internals/reliability.md.
    #[arg(long)]
    record: bool,
    /// Fail when this machine cannot do one of the faults, or when a composed run did not strike with each.
    #[arg(long)]
    strict: bool,
}

impl Arguments {
    /// CI's share: its part has six minutes, of which starting, settling, checking, and what a run adds until every kind
    /// of fault has struck take some.
    fn ci() -> Self {
        Self {
            run: "composed".to_owned(),
            minutes: 3.0,
            seed: 1,
            replicas: None,
            disk_mib: None,
            proof: false,
            record: false,
            strict: true,
        }
    }

    /// The share of `cargo xtask test`: as CI's, but unless it is `strict`, what this machine cannot do is named and skipped.
    pub(crate) fn tests(strict: bool) -> Self {
        Self {
            strict,
            ..Self::ci()
        }
    }

    /// The share of `cargo xtask long`: every run there is.
    pub(crate) fn long() -> [Self; 7] {
        let runs = [
            ("composed", 30.0),
            ("power", 15.0),
            ("lying", 1.0),
            ("corruption", 15.0),
            ("moves", 10.0),
            ("pressure", 30.0),
            ("shards", 15.0),
        ];
        runs.map(|(run, minutes)| Self {
            run: run.to_owned(),
            minutes,
            seed: 2,
            proof: true,
            ..Self::ci()
        })
    }
}

/// Strikes; gives the faults that this machine cannot do.
pub(crate) fn strike(arguments: &Arguments) -> anyhow::Result<Vec<String>> {
    let build = if arguments.proof {
        Build::Proof
    } else {
        Build::Dev
    };
    let mut chaos = built(build, &["halley-chaos", "halley"])?;
    chaos.args(["--run", &arguments.run]);
    chaos.args(["--minutes", &arguments.minutes.to_string()]);
    chaos.args(["--seed", &arguments.seed.to_string()]);
    if let Some(replicas) = arguments.replicas {
        chaos.args(["--replicas", &replicas.to_string()]);
    }
    if let Some(mib) = arguments.disk_mib {
        chaos.args(["--disk-mib", &mib.to_string()]);
    }
    if arguments.strict {
        chaos.arg("--strict");
    }
    // A run that found something is written down too.
    let (result, heard) = run_and_hear(&mut chaos, &["SKIPPED", ROW]);
    let (rows, skipped): (Vec<_>, Vec<_>) =
        heard.into_iter().partition(|line| line.starts_with(ROW));
    if arguments.record {
        record(&rows)?;
    }
    result?;
    Ok(skipped)
}

/// Adds the rows to the ledger's table, with the day and the commit.
fn record(rows: &[String]) -> anyhow::Result<()> {
    let said = |program: &str, arguments: &[&str]| {
        let text = output(Command::new(program).args(arguments))?;
        anyhow::Ok(text.trim().to_owned())
    };
    let commit = said("git", &["describe", "--always", "--dirty"])?;
    let date = said("date", &["-u", "+%Y-%m-%d"])?;
    let path = root().join(LEDGER);
    let mut text = fs::read_to_string(&path).context(LEDGER)?;
    for row in rows {
        let row = row.trim_start_matches(ROW);
        text = with_row(&text, &format!("| {date} | {commit} |{row}\n"))
            .with_context(|| format!("{LEDGER} has no table under {SECTION:?}"))?;
    }
    fs::write(&path, text)?;
    Ok(())
}

/// The page with one more row at the end of the section's table.
fn with_row(text: &str, row: &str) -> Option<String> {
    let section = text.find(SECTION)? + SECTION.len();
    let table = section + text[section..].find("\n|")? + 1;
    let length: usize = text[table..]
        .split_inclusive('\n')
        .take_while(|line| line.starts_with('|'))
        .map(str::len)
        .sum();
    let (before, after) = text.split_at(table + length);
    Some(format!("{before}{row}{after}"))
}

#[cfg(test)]
mod tests {
    use super::with_row;

    #[test]
    fn a_row_goes_to_the_end_of_its_table() {
        let page = "# R\n\n| a |\n\n## Chaos runs\n\nWords.\n\n| b |\n| --- |\n| 1 |\n\n## Next\n";
        let with = with_row(page, "| 2 |\n").expect("there is a table");
        assert_eq!(with, page.replace("| 1 |\n", "| 1 |\n| 2 |\n"));
        assert_eq!(with_row("# R\n", "| 2 |\n"), None);
    }
}
