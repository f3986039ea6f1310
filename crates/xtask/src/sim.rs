//! Seeded simulation: `cargo xtask sim`, and the ledger of recorded seeds in `docs/internals/reliability.md`.

use std::{fs, ops::Range, process::Command};

use anyhow::{Context as _, bail};

use crate::run::{Build, built, root};

/// Where recorded ranges are written down.
const LEDGER: &str = "docs/internals/reliability.md";
const SECTION: &str = "## Seeds";
const HEAD: &str = "\
| date | commit | seeds | runs | failures | acknowledged | deliveries | faults | virtual hours |
| --- | --- | --- | ---: | ---: | ---: | ---: | ---: | ---: |
";

/// What to simulate.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Arguments {
    /// How many seeds, counted up from `--from`.
    #[arg(long, default_value_t = 500)]
    seeds: u64,
    /// The first seed.
    #[arg(long, default_value_t = 1)]
    from: u64,
    /// One seed only.
    #[arg(long, conflicts_with_all = ["seeds", "from"])]
    seed: Option<u64>,
    /// One line an event (with `--seed`).
    #[arg(long, requires = "seed")]
    trace: bool,
    /// Runs an optimised build, and adds a row to the ledger in docs/internals/reliability.md.
    #[arg(long, conflicts_with = "seed")]
    record: bool,
    /// After this many seeds, begin further ones only within `--within` seconds.
    #[arg(long, requires = "within")]
    at_least: Option<u64>,
    /// See `--at-least`.
    #[arg(long)]
    within: Option<u64>,
}

impl Arguments {
    /// The share of `cargo xtask test`: 500 seeds, and where it is `strict`, as in CI, as many more as begin within three and a half
    /// minutes.
    pub(crate) fn tests(strict: bool) -> Self {
        Self {
            within: Some(if strict { 210 } else { 0 }),
            ..Self::endless()
        }
    }

    fn endless() -> Self {
        Self {
            seeds: 1_000_000,
            from: 1,
            seed: None,
            trace: false,
            record: false,
            at_least: Some(500),
            within: None,
        }
    }

    /// The share of `cargo xtask long`.
    pub(crate) fn long() -> Self {
        Self {
            seeds: 2_000,
            from: 10_000_000,
            at_least: None,
            within: None,
            ..Self::endless()
        }
    }

    fn range(&self) -> Range<u64> {
        self.from..self.from + self.seeds
    }
}

/// Runs the simulator, built if need be.
pub(crate) fn run(arguments: &Arguments) -> anyhow::Result<()> {
    if arguments.record {
        return record(arguments);
    }
    let mut simulator = simulator(Build::Dev)?;
    if let Some(seed) = arguments.seed {
        simulator.arg("--seed").arg(seed.to_string());
        if arguments.trace {
            simulator.arg("--trace");
        }
    } else {
        sweep(&mut simulator, arguments);
    }
    crate::run::run(&mut simulator)
}

/// Runs the share of `cargo xtask long`, optimised.
pub(crate) fn long() -> anyhow::Result<()> {
    let mut simulator = simulator(Build::Proof)?;
    sweep(&mut simulator, &Arguments::long());
    crate::run::run(&mut simulator)
}

fn simulator(build: Build) -> anyhow::Result<Command> {
    built(build, &["halley-sim"])
}

fn sweep(simulator: &mut Command, arguments: &Arguments) {
    let Range { start, end } = arguments.range();
    simulator.arg("--seeds").arg(format!("{start}..{end}"));
    if let Some(seconds) = arguments.within {
        let least = arguments.at_least.unwrap_or(0);
        simulator.args(["--within", &seconds.to_string()]);
        simulator.args(["--at-least", &least.to_string()]);
    }
}

/// Runs a range that this commit has not run yet, and writes down what came of it, good or not.
fn record(arguments: &Arguments) -> anyhow::Result<()> {
    let commit = said(
        Command::new("git")
            .current_dir(root())
            .args(["describe", "--always", "--dirty"]),
    )?;
    let ledger = root().join(LEDGER);
    let text = fs::read_to_string(&ledger).unwrap_or_default();
    let wanted = arguments.range();
    let overlaps = |row: &&Row| {
        row.commit == commit && row.seeds.start < wanted.end && wanted.start < row.seeds.end
    };
    let before = rows(&text);
    if let Some(row) = before.iter().find(overlaps) {
        bail!("{commit} has run seeds {:?} already", row.seeds);
    }
    let mut simulator = simulator(Build::Proof)?;
    sweep(&mut simulator, arguments);
    simulator.stdout(std::process::Stdio::piped());
    let output = simulator.spawn()?.wait_with_output()?;
    let told = String::from_utf8_lossy(&output.stdout).into_owned();
    print!("{told}");
    let summary = told.lines().find_map(|line| line.strip_prefix("summary "));
    let summary = summary.context("the simulator gave no summary")?;
    let figure = |name: &str| {
        let mut words = summary.split_whitespace();
        let value = words.find_map(|word| word.strip_prefix(name)?.strip_prefix('='));
        value.and_then(|value| value.parse::<u64>().ok())
    };
    let figure = |name| figure(name).with_context(|| format!("no {name} in: {summary}"));
    let date = said(Command::new("date").args(["-u", "+%Y-%m-%d"]))?;
    let row = Row {
        date,
        commit,
        seeds: figure("from")?..figure("to")?,
        counts: [
            figure("runs")?,
            figure("failures")?,
            figure("acknowledged")?,
            figure("deliveries")?,
            figure("faults")?,
        ],
        tenths: figure("virtual_ms")? / 360_000,
    };
    // Read again: a run takes hours, and others write there too.
    let text = fs::read_to_string(&ledger).unwrap_or_default();
    fs::write(&ledger, with_row(&text, row))?;
    println!("recorded in {LEDGER}");
    if !output.status.success() {
        bail!("{} seeds failed", figure("failures")?);
    }
    Ok(())
}

fn said(command: &mut Command) -> anyhow::Result<String> {
    let output = command.output()?;
    Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

/// One recorded range.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Row {
    date: String,
    commit: String,
    seeds: Range<u64>,
    /// Runs, failures, acknowledged, deliveries, faults.
    counts: [u64; 5],
    /// Tenths of virtual hours.
    tenths: u64,
}

impl Row {
    fn read(line: &str) -> Option<Self> {
        let cells: Vec<_> = line.trim().trim_matches('|').split('|').collect();
        let [date, commit, seeds, counts @ .., hours] = cells.as_slice() else {
            return None;
        };
        let number = |cell: &str| cell.trim().replace([',', '.'], "").parse::<u64>().ok();
        let (from, to) = seeds.split_once("..")?;
        let counts: Option<Vec<_>> = counts.iter().map(|cell| number(cell)).collect();
        Some(Self {
            date: date.trim().to_owned(),
            commit: commit.trim().to_owned(),
            seeds: number(from)?..number(to)?,
            counts: counts?.try_into().ok()?,
            tenths: number(hours)?,
        })
    }

    fn line(&self) -> String {
        let counts: Vec<_> = self.counts.iter().map(u64::to_string).collect();
        format!(
            "| {} | {} | {}..{} | {} | {}.{} |\n",
            self.date,
            self.commit,
            self.seeds.start,
            self.seeds.end,
            counts.join(" | "),
            self.tenths / 10,
            self.tenths % 10
        )
    }
}

fn rows(text: &str) -> Vec<Row> {
    text.lines().filter_map(Row::read).collect()
}

/// The page with one more row, and the sum of all.
fn with_row(text: &str, row: Row) -> String {
    let mut rows = rows(text);
    rows.push(row);
    let sum = |place: usize| rows.iter().map(|row| row.counts[place]).sum::<u64>();
    let tenths: u64 = rows.iter().map(|row| row.tenths).sum();
    let lines: String = rows.iter().map(Row::line).collect();
    let section = format!(
        "{SECTION}\n\nRanges of seeds that `cargo xtask sim --record` has run, from the first up to, not including, the \
         last.\n\n{HEAD}{lines}\nIn all: {} runs, {} failures, {} acknowledged publishes, {} deliveries, {} faults, \
         {}.{} virtual hours.\n",
        sum(0),
        sum(1),
        sum(2),
        sum(3),
        sum(4),
        tenths / 10,
        tenths % 10
    );
    let page = if text.is_empty() {
        "# Reliability\n\n"
    } else {
        text
    };
    let Some(start) = page.find(SECTION) else {
        return format!("{}\n\n{section}", page.trim_end());
    };
    let rest = &page[start + SECTION.len()..];
    let end = rest.find("\n## ").map_or("", |end| &rest[end..]);
    format!("{}{section}{end}", &page[..start])
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row(from: u64) -> Row {
        Row {
            date: "2026-11-21".to_owned(),
            commit: "abc-dirty".to_owned(),
            seeds: from..from + 10,
            counts: [10, 0, 1_000, 2_000, 30],
            tenths: 12,
        }
    }

    #[test]
    fn rows_add_up_and_the_rest_of_the_page_stays() {
        let first = with_row("", row(1));
        let page = format!("{first}\n## Chaos\n\nMinutes.\n");
        let page = with_row(&page, row(11));
        assert_eq!(rows(&page), [row(1), row(11)]);
        assert!(page.contains("In all: 20 runs, 0 failures, 2000 acknowledged"));
        assert!(page.contains("2.4 virtual hours"));
        assert!(page.ends_with("## Chaos\n\nMinutes.\n"));
        assert_eq!(page.matches(SECTION).count(), 1);
    }
}
