//! The program of the first release, built from this repository's history: it must work in one cluster with the present
//! one.
//!
//! Invariant: it is built once and kept in the build directory, and leaves nothing of the present build stale.

use std::{
    fs,
    path::PathBuf,
    process::{Command, Stdio},
};

use anyhow::ensure;

use crate::run::{of_all, run, target};

/// The commit that the promises to users and the formats of disk and wire count from.
const RELEASE: &str = "dc7df08";
/// Where tests find the program.
pub(crate) const VARIABLE: &str = "HALLEY_TEST_EARLIER";
/// What that release optimises for its simulation. Here it serves a few events, and optimising would take half of the build.
const NOT_OPTIMISED: [&str; 9] = [
    "halley-env",
    "halley-hub",
    "halley-log",
    "halley-replica",
    "halley-shard",
    "halley-store",
    "halley-wire",
    "openraft",
    "tokio",
];

/// The program, built if it is not there yet; `None` where this copy of the repository has too little history.
///
/// # Errors
/// It does not build.
pub(crate) fn program() -> anyhow::Result<Option<PathBuf>> {
    let folder = std::path::absolute(target())?.join("earlier");
    let program = folder.join(format!("halley-{RELEASE}"));
    if program.exists() {
        return Ok(Some(program));
    }
    if !is_in_history() {
        return Ok(None);
    }
    let source = folder.join("source");
    if source.exists() {
        fs::remove_dir_all(&source)?;
    }
    fs::create_dir_all(&source)?;
    let archive = folder.join("source.tar");
    let mut git = Command::new("git");
    git.args(["archive", "--format=tar", "--output"]);
    run(git.arg(&archive).arg(RELEASE))?;
    run(Command::new("tar")
        .arg("-xf")
        .arg(&archive)
        .arg("-C")
        .arg(&source))?;
    fs::remove_file(&archive)?;
    tell_apart(&source)?;
    // Built like the present one, so that libraries with the same features are there already.
    let built = std::path::absolute(target())?;
    let mut cargo = of_all("build");
    cargo.args(["--test", "probes", "--bin", "halley"]);
    for package in NOT_OPTIMISED {
        cargo.arg(format!(
            "--config=profile.dev.package.{package}.opt-level=0"
        ));
    }
    run(cargo.current_dir(&source).env("CARGO_TARGET_DIR", &built))?;
    // Under its last name only when it is whole.
    let whole = folder.join("halley");
    fs::copy(built.join("debug/halley"), &whole)?;
    fs::rename(whole, &program)?;
    Ok(Some(program))
}

/// Not in a shallow clone, nor in an archive of the sources.
fn is_in_history() -> bool {
    let mut git = Command::new("git");
    git.args(["cat-file", "-e", &format!("{RELEASE}^{{commit}}")]);
    git.stderr(Stdio::null())
        .status()
        .is_ok_and(|found| found.success())
}

/// Gives the rooms another version: cargo knows them by that, and would take them for the present ones.
fn tell_apart(source: &std::path::Path) -> anyhow::Result<()> {
    const VERSION: &str = "version = \"0.1.0\"";
    let manifest = source.join("Cargo.toml");
    let text = fs::read_to_string(&manifest)?;
    let other = text.replacen(VERSION, "version = \"0.1.0-earlier\"", 1);
    ensure!(other != text, "{RELEASE} has no {VERSION}");
    fs::write(manifest, other)?;
    Ok(())
}
