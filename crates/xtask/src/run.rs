//! Running other programs and finding the checkout.

#![allow(
    clippy::disallowed_methods,
    reason = "how long a program ran is measured by the wall"
)]

use std::{
    io::{BufRead as _, BufReader},
    path::PathBuf,
    process::{Command, Stdio},
    sync::mpsc::{self, RecvTimeoutError},
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context as _, bail};

/// The top of the checkout.
pub(crate) fn root() -> PathBuf {
    let manifest = PathBuf::from(env!("CARGO_MANIFEST_DIR"));
    manifest
        .ancestors()
        .nth(2)
        .map_or(manifest.clone(), PathBuf::from)
}

/// From here on it is said how long a program ran, so that a part over its budget shows where the time went.
const LONG: Duration = Duration::from_secs(10);

/// When a program has ended and nothing was printed for so long, nobody waits for what it left behind.
const QUIET: Duration = Duration::from_secs(5);
/// When a program is silent for so long, it is said that it goes on.
const SILENT: Duration = Duration::from_secs(60);
/// How the line ends that says so.
pub(crate) const GOES_ON: &str = "s without a word; it goes on)";
/// Lines that may wait to be shown.
const LINES_WAITING: usize = 1_024;

/// Runs a program with its output shown; an error when it fails.
pub(crate) fn run(command: &mut Command) -> anyhow::Result<()> {
    let shown = describe(command);
    println!("$ {shown}");
    let start = Instant::now();
    let status = command
        .status()
        .with_context(|| format!("cannot start `{shown}`"))?;
    tell_time(&shown, start);
    if !status.success() {
        bail!("`{shown}` failed: {status}");
    }
    Ok(())
}

/// Says how long a program has run, if that was long.
pub(crate) fn tell_time(shown: &str, start: Instant) {
    let took = start.elapsed();
    if took >= LONG {
        println!("{} s for `{shown}`", took.as_secs());
    }
}

/// Runs a program with its output shown; whether it succeeded, and the lines that contain one of `words`.
pub(crate) fn run_and_hear(
    command: &mut Command,
    words: &[&str],
) -> (anyhow::Result<()>, Vec<String>) {
    println!("$ {}", describe(command));
    let mut heard = Vec::new();
    let result = run_and_follow(command, |line| {
        if words.iter().any(|word| line.contains(word)) {
            heard.push(line);
        }
    });
    (result, heard)
}

/// Runs a program, shows what it and its own programs print, in their order, and gives each line to `hear`.
pub(crate) fn run_and_follow(
    command: &mut Command,
    hear: impl FnMut(String),
) -> anyhow::Result<()> {
    run_and_show(command, |line| println!("{line}"), hear)
}

/// Like [`run_and_follow`], and `show` gets what that would print.
pub(crate) fn run_and_show(
    command: &mut Command,
    mut show: impl FnMut(&str),
    mut hear: impl FnMut(String),
) -> anyhow::Result<()> {
    let shown = describe(command);
    let (output, writer) = std::io::pipe()?;
    command.stdout(writer.try_clone()?).stderr(writer);
    let mut child = command
        .spawn()
        .with_context(|| format!("cannot start `{shown}`"))?;
    // It holds the writing end: without it, lines end with the last program that could print some.
    command.stdout(Stdio::null()).stderr(Stdio::null());
    let (line, lines) = mpsc::sync_channel(LINES_WAITING);
    thread::spawn(move || {
        let read = BufReader::new(output).split(b'\n').map_while(Result::ok);
        read.map(|bytes| String::from_utf8_lossy(&bytes).into_owned())
            .try_for_each(|text| line.send(text))
    });
    let mut silent = Duration::ZERO;
    loop {
        match lines.recv_timeout(QUIET) {
            Ok(line) => {
                silent = Duration::ZERO;
                show(&line);
                hear(line);
            }
            Err(RecvTimeoutError::Disconnected) => break,
            Err(RecvTimeoutError::Timeout) if child.try_wait()?.is_some() => {
                show(&format!("`{shown}` has ended, and left a program behind"));
                break;
            }
            Err(RecvTimeoutError::Timeout) => {
                silent += QUIET;
                if silent.as_secs().is_multiple_of(SILENT.as_secs()) {
                    show(&format!("({} {GOES_ON}", silent.as_secs()));
                }
            }
        }
    }
    let status = child.wait()?;
    if !status.success() {
        bail!("`{shown}` failed: {status}");
    }
    Ok(())
}

/// Runs a program of tests with its output shown, and gives the lines that say that something was skipped.
pub(crate) fn run_tests(command: &mut Command) -> anyhow::Result<Vec<String>> {
    let (result, skipped) = run_and_hear(command, &["SKIPPED"]);
    result.map(|()| skipped)
}

/// Runs a program and gives its standard output.
pub(crate) fn output(command: &mut Command) -> anyhow::Result<String> {
    let shown = describe(command);
    let output = command
        .stderr(Stdio::inherit())
        .output()
        .with_context(|| format!("cannot start `{shown}`"))?;
    if !output.status.success() {
        bail!("`{shown}` failed: {}", output.status);
    }
    String::from_utf8(output.stdout).with_context(|| format!("`{shown}` printed no UTF-8"))
}

/// Whether a program is there and answers `--version`.
pub(crate) fn present(program: &str) -> bool {
    let mut command = Command::new(program);
    command
        .arg("--version")
        .stdout(Stdio::null())
        .stderr(Stdio::null());
    command.status().is_ok_and(|status| status.success())
}

/// `cargo` with arguments.
pub(crate) fn cargo(arguments: &[&str]) -> Command {
    let mut command = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    command.args(arguments);
    // What `cargo run` says of this program. The build script of `ring` looks at it: everything above would be built anew after
    // every change between `cargo xtask` and `cargo` itself.
    for (name, _) in std::env::vars_os() {
        let name = name.to_string_lossy();
        if name.starts_with("CARGO_MANIFEST_") || name.starts_with("CARGO_PKG_") {
            command.env_remove(&*name);
        }
    }
    command
}

/// `cargo` with a command that is given every room of the workspace. Whatever is built, is built by this choice:
/// another choice of rooms unites other features of the libraries, and builds most of them once more.
pub(crate) fn of_all(command: &str) -> Command {
    cargo(&[command, "--workspace"])
}

/// A program of tests that costs little to build.
const SMALL_TEST: &str = "probes";

/// How a program is built.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Build {
    /// As tests are.
    Dev,
    /// Optimised, with the checks of [`Build::Dev`].
    Proof,
}

/// Builds programs of this workspace, and gives the first, to be run.
pub(crate) fn built(build: Build, programs: &[&str]) -> anyhow::Result<Command> {
    let mut cargo = of_all("build");
    // With a test among them, the features of what tests depend on are chosen too, as by every other part.
    cargo.args(["--test", SMALL_TEST]);
    for program in programs {
        cargo.args(["--bin", program]);
    }
    let folder = match build {
        Build::Dev => "debug",
        Build::Proof => {
            cargo.args(["--profile", "proof"]);
            "proof"
        }
    };
    run(&mut cargo)?;
    let first = programs.first().context("no program is named")?;
    Ok(Command::new(target().join(folder).join(first)))
}

/// Where cargo builds.
pub(crate) fn target() -> PathBuf {
    let target = std::env::var_os("CARGO_TARGET_DIR");
    root().join(target.unwrap_or_else(|| "target".into()))
}

/// A command as people would type it.
pub(crate) fn describe(command: &Command) -> String {
    let mut words = vec![command.get_program().to_string_lossy().into_owned()];
    words.extend(
        command
            .get_args()
            .map(|word| word.to_string_lossy().into_owned()),
    );
    words[0] = words[0].rsplit('/').next().unwrap_or_default().to_owned();
    words.join(" ")
}

/// All files that git knows or would take, with this ending.
pub(crate) fn files(ending: &str) -> anyhow::Result<Vec<PathBuf>> {
    let mut git = Command::new("git");
    git.args(["ls-files", "--cached", "--others", "--exclude-standard"]);
    let mut found: Vec<PathBuf> = output(&mut git)?
        .lines()
        .filter(|line| line.ends_with(ending))
        .map(PathBuf::from)
        .filter(|path| path.exists())
        .collect();
    found.sort();
    Ok(found)
}
