//! How a run gets a world of its own: this program runs itself again in namespaces for mounts, network and processes.
//!
//! Invariant: whatever happens inside, with the outer process the kernel ends every process inside, and with them every
//! mount and every namespace; what then is left is named in the run file.

use std::{
    fs,
    os::unix::process::ExitStatusExt as _,
    path::{Path, PathBuf},
    process::{Command, ExitCode},
};

use anyhow::{Context as _, Result};

use super::{
    command::run,
    run_file::{self, RunFile},
};

/// Says to the inner process that it is, and which run file is the run's.
pub(crate) const INSIDE: &str = "HLY_CHAOS_INSIDE";
/// The code of a program of tests in which one has panicked.
const PANICKED: i32 = 101;
const UNSHARE: [&str; 6] = [
    "--mount",
    "--net",
    "--pid",
    "--fork",
    "--kill-child",
    "--mount-proc",
];

/// Gets inside. `Some`: this is the outer process, the inner one has ended so; to be called before any thread is
/// started. `None`: this process is inside, or this machine does not permit any of it.
///
/// # Errors
/// What the machine says.
pub fn inside() -> Result<Option<ExitCode>> {
    let arguments: Vec<_> = std::env::args_os().skip(1).collect();
    let inner = |command: &mut Command| {
        command.args(arguments);
    };
    let code = inside_with(inner)?;
    Ok(code.map(|code| ExitCode::from(u8::try_from(code).unwrap_or(1))))
}

/// The same with other arguments for the inner process; gives its exit code.
///
/// # Errors
/// What the machine says.
fn inside_with(arguments: impl FnOnce(&mut Command)) -> Result<Option<i32>> {
    if std::env::var_os(INSIDE).is_some() {
        settle()?;
        return Ok(None);
    }
    if !permitted() {
        return Ok(None);
    }
    run_file::remove_leftovers()?;
    let file = RunFile::begin()?;
    let mut command = Command::new("setpriv");
    command
        .args(["--pdeathsig", "KILL", "unshare"])
        .args(UNSHARE);
    command.arg(std::env::current_exe().context("this program")?);
    arguments(&mut command);
    command.env(INSIDE, file.path());
    let status = command.status().context("setpriv, unshare")?;
    let code = status
        .code()
        .or_else(|| status.signal().map(|signal| 128 + signal));
    Ok(Some(code.unwrap_or(1)))
}

/// Whether this process may have namespaces of its own.
pub(crate) fn permitted() -> bool {
    let arguments: Vec<&str> = UNSHARE.into_iter().chain(["true"]).collect();
    rustix::process::geteuid().is_root()
        && run("unshare", &arguments).is_ok()
        && run("setpriv", &["--version"]).is_ok()
}

/// The run file that the outer process holds; `None` outside.
pub(crate) fn file() -> Option<Result<RunFile>> {
    let path = std::env::var_os(INSIDE)?;
    Some(RunFile::of(Path::new(&path)))
}

/// Runs `body` of the test called `name` inside, with a directory of its own: the test runs itself again. Where that is not
/// permitted it is skipped, and says so.
///
/// # Panics
/// The test failed inside.
pub fn test_inside(name: &str, body: impl FnOnce(&Path)) {
    let again = |command: &mut Command| {
        command.args([name, "--exact", "--nocapture", "--include-ignored"]);
    };
    if let Some(code) = inside_with(again).expect("this machine runs its own programs") {
        if code == PANICKED {
            // Without a second message, which would take the place of the reason at the end of a log.
            std::panic::resume_unwind(Box::new(()));
        }
        assert_eq!(code, 0, "{name} failed inside");
        return;
    }
    let Some(file) = file() else {
        println!("SKIPPED {name}: no namespaces of our own");
        return;
    };
    let file = file.expect("the outer process holds it");
    let directory = std::env::temp_dir().join(format!("hly-{}", file.id()));
    fs::create_dir_all(&directory).expect("a directory");
    let scratch = Scratch(directory);
    body(&scratch.0);
}

/// A directory that goes with its value.
struct Scratch(PathBuf);

impl Drop for Scratch {
    fn drop(&mut self) {
        drop(fs::remove_dir_all(&self.0));
    }
}

fn settle() -> Result<()> {
    fs::create_dir_all("/run/netns").context("/run/netns")?;
    // Handles of namespaces are files; these go with the mount.
    run("mount", &["-t", "tmpfs", "halley-chaos", "/run/netns"])?;
    run("ip", &["link", "set", "lo", "up"]).map(drop)
}
