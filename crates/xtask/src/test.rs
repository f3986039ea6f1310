//! All tests: `cargo xtask test`. People and `.ci/run` call the same list of parts.
//!
//! Invariant: a part that fails ends no other, and the last lines name every test that failed and everything that was
//! skipped, with its reason.

#![allow(
    clippy::disallowed_methods,
    reason = "a part's time is measured by the wall"
)]

mod background;
mod deadline;
pub(crate) mod parts;
pub(crate) mod setup;
mod tally;

use std::{
    collections::BTreeMap,
    net::TcpListener,
    process::Command,
    time::{Duration, Instant},
};

use anyhow::bail;
use rustix::process::getpid;

use self::{background::Background, deadline::Deadline, parts::Part, tally::Tally};
use crate::run::run_and_follow;

/// Where Halley listens when nobody says otherwise. They are taken while tests run: no test may need them to be free.
const USUAL_PORTS: [u16; 4] = [8080, 9090, 7400, 9100];

/// Whoever runs what a test leaves out: then nothing is missing.
const LATER: &str = "cargo xtask long";

/// How long all parts together may take with `--strict`, in minutes.
const ALL_MINUTES: u64 = 60;
/// After so many minutes `--strict` ends what still runs: CI would end it after 90, and not say what it was.
const DEADLINE_MINUTES: u64 = 75;

/// All tests, or some parts of them.
#[derive(Clone, Debug, Default, clap::Args)]
pub(crate) struct Arguments {
    /// Only this part; may be repeated. `--list` shows them.
    #[arg(long = "part", value_name = "NAME")]
    parts: Vec<String>,
    /// Shows the parts, and how long each takes on two cores.
    #[arg(long)]
    list: bool,
    /// Fails for what had to be skipped, too, and when everything together takes more than an hour: for CI. What still runs
    /// after 75 minutes is named and ended.
    #[arg(long)]
    strict: bool,
}

/// One part, and what came of it.
struct Told {
    part: &'static Part,
    took: Duration,
    tally: Tally,
    /// Whether it ran to its end and succeeded.
    is_good: bool,
}

/// Installs what the tests need, runs them, and tells the result.
pub(crate) fn run(arguments: &Arguments) -> anyhow::Result<()> {
    if arguments.list {
        for part in parts::ALL {
            println!("{:<16} {:>2} min  {}", part.name, part.minutes, part.what);
        }
        return Ok(());
    }
    let wanted = parts::wanted(&arguments.parts)?;
    let time = Duration::from_secs(DEADLINE_MINUTES * 60);
    let deadline = arguments.strict.then(|| Deadline::watch(getpid(), time));
    let ended = || deadline.as_ref().and_then(Deadline::ended);
    setup::install(&wanted);
    let _taken: Vec<_> = USUAL_PORTS
        .iter()
        .filter_map(|port| TcpListener::bind(("127.0.0.1", *port)).ok())
        .collect();
    let minutes: u64 = wanted.iter().map(|part| part.minutes).sum();
    println!("{} parts, about {minutes} min on two cores", wanted.len());
    let mut told: Vec<Told> = Vec::new();
    let mut background = BTreeMap::new();
    for (place, part) in wanted.iter().enumerate() {
        if ended().is_some() {
            break;
        }
        println!(
            "\n== {} ({} of {}, about {} min): {}",
            part.name,
            told.len() + 1,
            wanted.len(),
            part.minutes,
            part.what
        );
        for early in parts::begins_early(&wanted[place..]) {
            background.entry(early.name).or_insert_with(|| {
                println!("{} begins meanwhile, at the lowest priority", early.name);
                Background::start(process(early, arguments.strict))
            });
        }
        let begun = background.remove(part.name);
        told.push(follow(part, arguments.strict, begun));
        // What does not build cannot be tested.
        if part.name == parts::BUILD && told.last().is_some_and(|told| !told.is_good) {
            break;
        }
    }
    let tested = report(&told, wanted.len(), arguments.strict);
    if let Some(programs) = ended() {
        let programs = programs.join("\n");
        bail!("after {DEADLINE_MINUTES} min these programs still ran, and were ended:\n{programs}");
    }
    tested
}

/// A part as a process of its own, so that all its programs are heard, whatever they write to.
fn process(part: &Part, strict: bool) -> Command {
    // This very program, even if cargo has built another one in its place meanwhile.
    let mut itself = Command::new("/proc/self/exe");
    itself.args(["run-part", part.name]);
    itself.args(strict.then_some("--strict"));
    itself
}

/// Runs a part, or waits for it where it has `begun`. Its time counts from here, so that all parts add up to the whole.
fn follow(part: &'static Part, strict: bool, begun: Option<Background>) -> Told {
    let start = Instant::now();
    let mut tally = Tally::default();
    let early = begun.map(|begun| begun.follow(|line| tally.hear(line)));
    // At the lowest priority a download may time out. A failure is never tried again.
    let result = match early {
        Some(result) if result.is_err() || tally.skipped().next().is_none() => result,
        _ => {
            if early.is_some() {
                println!("{} runs once more, for what it had to skip", part.name);
            }
            tally = Tally::default();
            run_and_follow(&mut process(part, strict), |line| tally.hear(line))
        }
    };
    let is_good = result.is_ok();
    if let Err(error) = result {
        tally.hear(format!("{error:#}"));
    }
    Told {
        part,
        took: start.elapsed(),
        tally,
        is_good,
    }
}

/// The last lines.
fn report(told: &[Told], wanted: usize, strict: bool) -> anyhow::Result<()> {
    for Told { part, tally, .. } in told.iter().filter(|told| !told.is_good) {
        println!("\n== why {} failed", part.name);
        tally.why().for_each(|line| println!("{line}"));
    }
    println!("\n== parts");
    let all: Duration = told.iter().map(|told| told.took).sum();
    for told in told {
        println!(
            "{:<16} {:>5.1} min, usually {:>2}  {}",
            told.part.name,
            told.took.as_secs_f64() / 60.0,
            told.part.minutes,
            if told.is_good { "good" } else { "FAILED" }
        );
    }
    let mut skipped = Vec::new();
    let mut failed = Vec::new();
    for told in told {
        let (name, before) = (told.part.name, failed.len());
        skipped.extend(told.tally.skipped().map(|what| format!("{name}: {what}")));
        failed.extend(told.tally.failed().map(|test| format!("{name}: {test}")));
        let unfinished = told.tally.unfinished().filter(|_| !told.is_good);
        failed.extend(unfinished.map(|test| format!("{name}: {test} did not end")));
        if !told.is_good && failed.len() == before {
            failed.push(format!("{name}: see above"));
        }
    }
    if told.len() < wanted {
        skipped.push("every other part: the build failed, or the time was over".to_owned());
    }
    for (title, lines) in [("skipped", &skipped), ("failed", &failed)] {
        if !lines.is_empty() {
            println!("\n== {title}");
            lines.iter().for_each(|line| println!("{line}"));
        }
    }
    let passed: usize = told.iter().map(|told| told.tally.passed()).sum();
    println!(
        "\n{passed} passed, {} failed, {} skipped",
        failed.len(),
        skipped.len()
    );
    if !failed.is_empty() {
        bail!("{} failed", failed.len());
    }
    let missing = skipped.iter().filter(|what| !what.contains(LATER)).count();
    if strict && missing > 0 {
        bail!("{missing} could not be tested, and --strict allows none");
    }
    if strict && all > Duration::from_secs(ALL_MINUTES * 60) {
        bail!(
            "{:.1} min, more than the {ALL_MINUTES} that --strict allows",
            all.as_secs_f64() / 60.0
        );
    }
    Ok(())
}

/// What a chore of its own says at its end: what it had to skip.
pub(crate) fn tell_skipped(skipped: &[String]) {
    if skipped.is_empty() {
        println!("nothing was skipped");
    }
    for what in skipped {
        // A program's own line says it in its own words.
        if what.contains(tally::SKIPPED) {
            println!("{what}");
        } else {
            println!("{} {what}", tally::SKIPPED);
        }
    }
}
