//! Ends the programs of a run that hangs, so that its last lines can still say where.
//!
//! Invariant: only what was started by the watched process, or by its programs, is ended.

use std::{
    fs,
    sync::{
        Arc, OnceLock,
        mpsc::{self, RecvTimeoutError, Sender},
    },
    thread,
    time::Duration,
};

use rustix::process::{Pid, Signal, kill_process};

/// So many programs are named, each with so many characters of its command line.
const PROGRAMS_SHOWN: usize = 20;
const CHARACTERS_SHOWN: usize = 200;

/// Watches until it is dropped.
#[derive(Debug)]
pub(super) struct Deadline {
    ended: Arc<OnceLock<Vec<String>>>,
    _watching: Sender<()>,
}

impl Deadline {
    /// Ends all programs below `parent` once `time` has passed.
    pub(super) fn watch(parent: Pid, time: Duration) -> Self {
        let (watching, dropped) = mpsc::channel();
        let ended = Arc::new(OnceLock::new());
        let names = Arc::clone(&ended);
        thread::spawn(move || {
            if dropped.recv_timeout(time) == Err(RecvTimeoutError::Timeout) {
                let programs = below(parent);
                let shown = programs.iter().take(PROGRAMS_SHOWN);
                names.get_or_init(|| shown.copied().map(command_line).collect());
                for program in programs {
                    let _gone_already = kill_process(program, Signal::KILL);
                }
            }
        });
        Self {
            ended,
            _watching: watching,
        }
    }

    /// The programs that were ended; `None` while there is time.
    pub(super) fn ended(&self) -> Option<&[String]> {
        self.ended.get().map(Vec::as_slice)
    }
}

/// Its children, then theirs, and so on.
fn below(parent: Pid) -> Vec<Pid> {
    let mut found = children(parent);
    let mut next = 0;
    while let Some(&one) = found.get(next) {
        found.extend(children(one));
        next += 1;
    }
    found
}

fn children(parent: Pid) -> Vec<Pid> {
    let threads = fs::read_dir(format!("/proc/{}/task", parent.as_raw_pid()));
    let mut found = Vec::new();
    for thread in threads.into_iter().flatten().flatten() {
        let numbers = fs::read_to_string(thread.path().join("children")).unwrap_or_default();
        let numbers = numbers.split_whitespace();
        found.extend(numbers.filter_map(|number| Pid::from_raw(number.parse().ok()?)));
    }
    found
}

fn command_line(program: Pid) -> String {
    let words = fs::read(format!("/proc/{}/cmdline", program.as_raw_pid())).unwrap_or_default();
    let line = String::from_utf8_lossy(&words).replace('\0', " ");
    line.trim_end().chars().take(CHARACTERS_SHOWN).collect()
}

#[cfg(test)]
mod tests {
    use std::{
        io::{BufRead as _, BufReader},
        process::{Command, Stdio},
    };

    use super::*;

    #[test]
    fn programs_are_named_and_ended_with_their_own_programs() {
        let inner = "(sleep 120 & echo started; wait; echo survived) & wait";
        let mut shell = Command::new("sh");
        shell.args(["-c", &format!("sh -c '{inner}'; echo ended with $?")]);
        let mut shell = shell.stdout(Stdio::piped()).spawn().expect("a shell");
        let output = BufReader::new(shell.stdout.take().expect("a pipe"));
        let mut lines = output.lines().map_while(Result::ok);
        assert_eq!(lines.next().as_deref(), Some("started"));
        let parent = Pid::from_child(&shell);

        let deadline = Deadline::watch(parent, Duration::ZERO);
        assert_eq!(lines.collect::<Vec<_>>(), ["ended with 137"]);
        let ended = deadline.ended().expect("the time has passed");
        assert_eq!((ended.len(), &ended[0]), (3, &format!("sh -c {inner}")));
        assert!(shell.wait().expect("it is ours").success());
    }
}
