//! Programs that install from a registry, which may fail for a moment.
//!
//! Invariant: the error has the program's last lines, as often only the end of a long output is kept.

#![allow(
    clippy::disallowed_methods,
    reason = "a registry is waited for by the wall"
)]

use std::{
    collections::VecDeque,
    path::Path,
    process::Command,
    thread,
    time::{Duration, Instant},
};

use anyhow::anyhow;

use crate::run::{describe, run_and_follow, tell_time};

/// Before the second try, and before the third.
const PAUSES: [Duration; 2] = [Duration::from_secs(2), Duration::from_secs(15)];
/// Lines of the program that an error has.
const LAST_LINES: usize = 8;

/// Runs a program that may be run again, until it succeeds or has failed three times.
pub(crate) fn download(command: &mut Command) -> anyhow::Result<()> {
    let (shown, start) = (describe(command), Instant::now());
    println!("$ {shown}");
    let result = download_with(command, &PAUSES);
    tell_time(&shown, start);
    result
}

/// `pip install` into `folder`, in place of what a failed try has left there.
pub(crate) fn pip(folder: &Path) -> Command {
    let mut pip = Command::new("python3");
    pip.args(["-m", "pip", "install", "--quiet", "--upgrade"]);
    pip.args(["--disable-pip-version-check", "--target"]);
    pip.arg(folder);
    pip
}

fn download_with(command: &mut Command, pauses: &[Duration]) -> anyhow::Result<()> {
    let mut pauses = pauses.iter();
    loop {
        let mut last = VecDeque::new();
        let hear = |line: String| {
            last.extend(Some(line.trim().to_owned()).filter(|line| !line.is_empty()));
            last.drain(..last.len().saturating_sub(LAST_LINES));
        };
        let Err(error) = run_and_follow(command, hear) else {
            return Ok(());
        };
        let has_run = !error.is::<std::io::Error>();
        let Some(pause) = pauses.next().filter(|_| has_run) else {
            last.push_front(format!("{error:#}"));
            // What was skipped is told in one line.
            return Err(anyhow!(Vec::from(last).join(" | ")));
        };
        println!("{error:#}; trying again in {} s", pause.as_secs());
        thread::sleep(*pause);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// What comes of a program that fails so often, and how often it ran.
    fn failing(times: usize) -> (anyhow::Result<()>, usize) {
        let name = format!("halley-download-{}-{times}", std::process::id());
        let runs = std::env::temp_dir().join(name);
        let script =
            r#"echo >> "$0"; n=$(wc -l < "$0"); seq 20; echo; echo "try $n" >&2; [ $n -gt $1 ]"#;
        let mut shell = Command::new("sh");
        shell.args(["-c", script]).arg(&runs).arg(times.to_string());
        let result = download_with(&mut shell, &[Duration::ZERO; 2]);
        let count = std::fs::read(&runs).expect("it ran").len();
        std::fs::remove_file(runs).expect("it goes");
        (result, count)
    }

    #[test]
    fn a_download_is_tried_until_it_succeeds() {
        for times in 0..3 {
            let (result, runs) = failing(times);
            assert_eq!((result.is_ok(), runs), (true, times + 1));
        }
    }

    #[test]
    fn the_third_failure_is_told_with_the_programs_last_lines() {
        let error = failing(3).0.expect_err("it fails").to_string();
        let end = "exit status: 1 | 14 | 15 | 16 | 17 | 18 | 19 | 20 | try 3";
        assert!(error.ends_with(end), "{error}");
    }
}
