//! A program that runs on the processor time that others leave.
//!
//! Invariant: nothing that it prints is shown before it is followed, and then all of it, in its order.

use std::{
    process::Command,
    sync::mpsc::{self, Receiver},
    thread::{self, JoinHandle},
};

use anyhow::{Context as _, anyhow};

use crate::run::run_and_show;

/// As `nice` counts.
const LOWEST_PRIORITY: i32 = 19;
/// Lines that are kept; a program that prints more waits until it is followed.
const LINES_KEPT: usize = 16_384;

/// A program that was started and is still to be followed.
#[derive(Debug)]
pub(super) struct Background {
    lines: Receiver<String>,
    thread: JoinHandle<anyhow::Result<()>>,
}

impl Background {
    pub(super) fn start(mut command: Command) -> Self {
        let (kept, lines) = mpsc::sync_channel(LINES_KEPT);
        let thread = thread::spawn(move || {
            // On Linux this holds for the calling thread alone, and for the programs that it starts.
            rustix::process::setpriority_process(None, LOWEST_PRIORITY)
                .context("cannot lower the priority")?;
            run_and_show(&mut command, |line| drop(kept.send(line.to_owned())), drop)
        });
        Self { lines, thread }
    }

    /// Shows what it has printed and still prints, and gives each line to `hear`; an error when it fails.
    pub(super) fn follow(self, mut hear: impl FnMut(String)) -> anyhow::Result<()> {
        for line in self.lines {
            println!("{line}");
            hear(line);
        }
        let ended = self.thread.join();
        ended.map_err(|_| anyhow!("the thread that ran it panicked"))?
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn followed(script: &str) -> (anyhow::Result<()>, Vec<String>) {
        let mut shell = Command::new("sh");
        shell.args(["-c", script]);
        let mut heard = Vec::new();
        let result = Background::start(shell).follow(|line| heard.push(line));
        (result, heard)
    }

    #[test]
    fn only_the_program_has_the_lowest_priority() {
        let own = || rustix::process::getpriority_process(None).expect("a priority");
        let before = own();
        let (result, heard) = followed("nice");
        result.expect("it succeeds");
        assert_eq!(heard, ["19"]);
        assert_eq!(own(), before);
    }

    #[test]
    fn a_failure_is_told_with_all_that_was_printed() {
        let (result, heard) = followed("echo one; echo two >&2; echo three; exit 3");
        assert_eq!(heard, ["one", "two", "three"]);
        let error = result.expect_err("it fails").to_string();
        assert!(error.ends_with("exit status: 3"), "{error}");
    }
}
