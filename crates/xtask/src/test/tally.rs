//! What the lines of a part's programs say of its tests.
//!
//! Invariant: why a part failed is kept, however much its programs print behind it: their last lines, and the panics before.

use std::collections::{BTreeSet, VecDeque};

use crate::run::GOES_ON;

/// The word by which every program of tests tells what it does not test.
pub(super) const SKIPPED: &str = "SKIPPED";

/// How Node's tests tell one that failed, with its number and name.
const OF_SCRIPT: &str = "not ok ";

/// Of a failed part, so many of its last lines are shown again: what a run of faults came to, fits.
const LAST: usize = 40;
/// So many of its panics are shown, too.
const PANICS: usize = 10;
/// Lines of a panic: its place, both sides of an equation, and some of what a script said.
const OF_PANIC: usize = 12;

/// Tests that passed, failed and were skipped, and the lines that say why.
#[derive(Debug, Default)]
pub(super) struct Tally {
    /// The program of tests that speaks now.
    program: String,
    /// Whether its failed tests are being listed.
    is_list: bool,
    /// Programs of tests that run within each other: some tests start themselves anew, in a world of their own.
    running: usize,
    passed: usize,
    failed: Vec<String>,
    skipped: BTreeSet<String>,
    last: VecDeque<String>,
    panics: Vec<String>,
    /// Tests that were said to run for long, and have no result yet.
    unfinished: BTreeSet<String>,
    /// Panics there were before the last lines.
    panicked: usize,
    /// Lines that still belong to the newest of them.
    more: usize,
}

impl Tally {
    /// Tests that passed.
    pub(super) fn passed(&self) -> usize {
        self.passed
    }

    /// Names of tests that failed, with their programs.
    pub(super) fn failed(&self) -> impl Iterator<Item = &str> {
        self.failed.iter().map(String::as_str)
    }

    /// Tests that ran for long and never came to a result.
    pub(super) fn unfinished(&self) -> impl Iterator<Item = &str> {
        self.unfinished.iter().map(String::as_str)
    }

    /// What was skipped, each with its reason.
    pub(super) fn skipped(&self) -> impl Iterator<Item = &str> {
        self.skipped.iter().map(String::as_str)
    }

    /// The lines that say why it failed. Panics come last, since often only the end of a long output is kept.
    pub(super) fn why(&self) -> impl Iterator<Item = &str> {
        self.last.iter().chain(&self.panics).map(String::as_str)
    }

    /// Takes the next line.
    pub(super) fn hear(&mut self, line: String) {
        // Where a part hangs, these would take the place of its last lines.
        if line.ends_with(GOES_ON) {
            return;
        }
        self.count(&line);
        self.last.push_back(line);
        if self.last.len() > LAST
            && let Some(line) = self.last.pop_front()
        {
            self.leave(line);
        }
    }

    fn count(&mut self, line: &str) {
        if let Some(program) = program(line) {
            program.clone_into(&mut self.program);
            self.running = 0;
        }
        if is_begin(line) {
            self.running += 1;
        }
        if let Some((test, said)) = line.strip_prefix("test ").and_then(|it| it.split_once(' ')) {
            if said.starts_with("has been running for") {
                self.unfinished.insert(test.to_owned());
            } else {
                self.unfinished.remove(test);
            }
        }
        let name = line.strip_prefix("    ").filter(|_| self.is_list);
        if let Some(name) = name.filter(|name| !name.trim().is_empty()) {
            self.fail(format!("{} {}", self.program, name.trim()));
            return;
        }
        if let Some(end) = ended_by_signal(line) {
            self.fail(end);
        }
        if let Some((_, name)) = line
            .strip_prefix(OF_SCRIPT)
            .and_then(|it| it.split_once(" - "))
        {
            self.fail(format!("{} {name}", self.program));
        }
        self.is_list = line == "failures:";
        if let Some(result) = line.strip_prefix("test result: ") {
            self.running = self.running.saturating_sub(1);
            if self.running == 0 {
                self.passed += passed(result).unwrap_or(0);
                self.unfinished.clear();
            }
        }
        if let Some((_, what)) = line.split_once(SKIPPED) {
            let what = what.trim_start_matches([':', ',', ' ']).trim();
            self.skipped.insert(what.to_owned());
        }
    }

    fn fail(&mut self, test: String) {
        if !self.failed.contains(&test) {
            self.failed.push(test);
        }
    }

    /// A line that is none of the last any more.
    fn leave(&mut self, line: String) {
        if line.contains("panicked at ") || line.starts_with(OF_SCRIPT) {
            self.panicked += 1;
            self.more = if self.panicked > PANICS { 0 } else { OF_PANIC };
        }
        if self.more > 0 {
            self.more -= 1;
            self.panics.push(line);
        }
    }
}

/// The program of tests that cargo says it runs: its name without the hash behind it.
fn program(line: &str) -> Option<&str> {
    if let Some(room) = line.trim_start().strip_prefix("Doc-tests ") {
        return Some(room);
    }
    let (_, path) = line
        .trim_start()
        .strip_prefix("Running ")?
        .split_once('(')?;
    let name = path.trim_end_matches(')').rsplit('/').next()?;
    Some(name.rsplit_once('-').map_or(name, |(name, _)| name))
}

/// `running 12 tests`.
fn is_begin(line: &str) -> bool {
    let count = line
        .strip_prefix("running ")
        .and_then(|rest| rest.split(' ').next());
    count.is_some_and(|count| count.parse::<usize>().is_ok())
}

/// A program of tests that could name none of them any more, as cargo tells it.
fn ended_by_signal(line: &str) -> Option<String> {
    let (_, rest) = line.split_once("process didn't exit successfully: `")?;
    let (command, how) = rest.split_once("` (signal")?;
    let path = command.split(' ').next()?;
    let name = path.rsplit('/').next()?;
    let name = name.rsplit_once('-').map_or(name, |(name, _)| name);
    Some(format!(
        "{name} ended by a signal{}",
        how.trim_end_matches(')')
    ))
}

fn passed(result: &str) -> Option<usize> {
    let (before, _) = result.split_once(" passed")?;
    before.rsplit(' ').next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::{GOES_ON, LAST, OF_PANIC, PANICS, Tally};

    fn told(printed: impl IntoIterator<Item = String>) -> Tally {
        let mut tally = Tally::default();
        printed.into_iter().for_each(|line| tally.hear(line));
        tally
    }

    #[test]
    fn failed_and_skipped_tests_have_their_names() {
        let printed = "     Running unittests src/lib.rs (target/debug/deps/halley_hub-0123)\n\
                       test result: ok. 12 passed; 0 failed; 0 ignored\n\
                       \x20    Running tests/members.rs (target/debug/deps/members-4567)\n\
                       test clock ... SKIPPED clock: no faketime\n\
                       SKIPPED clock: no faketime\n\
                       failures:\n\n---- wiped::twice stdout ----\n    an indented word\n\n\
                       failures:\n    wiped::twice\n    old::back\n\n\
                       test result: FAILED. 3 passed; 2 failed; 0 ignored\n\
                       \x20  Doc-tests halley_client\n\
                       failures:\n    src/lib.rs - (line 5)\n\n";
        let tally = told(printed.lines().map(str::to_owned));
        assert_eq!(tally.passed(), 15);
        let failed = [
            "members wiped::twice",
            "members old::back",
            "halley_client src/lib.rs - (line 5)",
        ];
        assert_eq!(tally.failed().collect::<Vec<_>>(), failed);
        let skipped = ["clock: no faketime"];
        assert_eq!(tally.skipped().collect::<Vec<_>>(), skipped);
    }

    #[test]
    fn tests_within_tests_count_once_and_killed_programs_have_names() {
        let inner = "running 1 test\ntest a ... FAILED\nfailures:\n    a\n\n\
                     test result: FAILED. 0 passed; 1 failed; 0 ignored\n";
        let printed = format!(
            "     Running tests/members.rs (target/debug/deps/members-4567)\nrunning 3 tests\n{inner}\
             failures:\n    a\n\ntest result: FAILED. 2 passed; 1 failed; 0 ignored\n\
             \x20 process didn't exit successfully: `/t/deps/edge-89ab --nocapture` (signal: 9, SIGKILL: kill)\n"
        );
        let tally = told(printed.lines().map(str::to_owned));
        assert_eq!(tally.passed(), 2);
        let failed = ["members a", "edge ended by a signal: 9, SIGKILL: kill"];
        assert_eq!(tally.failed().collect::<Vec<_>>(), failed);
    }

    #[test]
    fn failed_tests_of_scripts_are_told_with_their_errors() {
        let printed = "     Running tests/clients.rs (target/debug/deps/clients-4567)\n\
                       thread 'halley_js' panicked at clients.rs:1:2:\n\
                       TAP version 13\n";
        let passed = (0..50).map(|test| format!("ok {test} - it works"));
        let error = ["not ok 51 - it comes in order", "  error: 'not within 9 s'"];
        let lines = printed.lines().map(str::to_owned).chain(passed);
        let lines = lines.chain(error.map(str::to_owned));
        let tally = told(lines.chain((0..50).map(|line| line.to_string())));
        let failed = ["clients it comes in order"];
        assert_eq!(tally.failed().collect::<Vec<_>>(), failed);
        assert!(tally.panics.iter().any(|line| line == error[1]));
    }

    #[test]
    fn a_part_that_hangs_keeps_its_last_lines_and_names_the_test() {
        let printed = [
            "test slow has been running for over 60 seconds",
            "test hangs has been running for over 60 seconds",
            "test slow ... ok",
        ];
        let silence = (0..2 * LAST).map(|_| format!("(60 {GOES_ON}"));
        let tally = told(printed.map(str::to_owned).into_iter().chain(silence));
        assert_eq!(tally.why().collect::<Vec<_>>(), printed);
        assert_eq!(tally.unfinished().collect::<Vec<_>>(), ["hangs"]);
    }

    #[test]
    fn a_failed_part_tells_its_panics_and_its_end() {
        let panic = ["thread 'a' panicked at src/a.rs:1:2:", "it broke"].map(String::from);
        let lines = (0..500).map(|line| line.to_string());
        let tally = told(panic.iter().cloned().chain(lines));
        assert_eq!(tally.panics[..2], panic);
        assert_eq!(tally.panics.len(), OF_PANIC);
        assert_eq!(tally.why().nth(LAST), Some(&*panic[0]));
        assert_eq!(tally.last.len(), LAST);
        assert_eq!(tally.last.back().map(String::as_str), Some("499"));

        let short = told(panic.clone());
        assert_eq!((short.last.len(), short.panics.len()), (2, 0), "told once");
        let many = told((0..500).map(|_| panic[0].clone()));
        assert_eq!(many.panics.len(), PANICS);
    }
}
