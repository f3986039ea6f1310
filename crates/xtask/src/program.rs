//! The guided build of `halley`, which the benchmarks measure: `cargo xtask program`.
//!
//! It is built twice. The first build counts how often each branch is taken under the [`loads`], and by these counts the compiler
//! lays out the second (profile-guided optimisation).
//!
//! Invariant: counts are taken anew whenever the first build or the loads have changed. They decide how quick the program is, never
//! what it does.

mod loads;
mod symbols;

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context as _, ensure};
use serde_json::json;

use crate::{
    download::download,
    run::{of_all, output, run, target},
};

/// Cargo's profile of both builds. They must not differ in anything that cargo makes names of functions from.
const PROFILE: &str = "image";
/// The variable by which cargo takes flags for rustc that may hold spaces, and what stands between them.
const ENCODED_FLAGS: &str = "CARGO_ENCODED_RUSTFLAGS";
const FLAG_SEPARATOR: &str = "\x1f";
/// What is said where the compiler cannot be guided.
const WITHOUT: &str = "no guided build; `cargo build --profile image` builds without counts";

/// Builds it for this machine; gives its path.
pub(crate) fn for_this_machine() -> anyhow::Result<PathBuf> {
    let system = rustc_says("host-tuple")?;
    let built = guided(&system, &["halley"])?.join("halley");
    let program = target().join("program/halley");
    // A program that runs cannot be written to, but it can be replaced.
    let new = program.with_extension("new");
    fs::copy(built, &new)?;
    fs::rename(new, &program)?;
    println!("the program: {}", program.display());
    Ok(program)
}

/// Builds these programs once for `system`, a target of rustc; gives their folder.
pub(crate) fn unguided(system: &str, programs: &[&str]) -> anyhow::Result<PathBuf> {
    cargo_build(system, programs, &target(), None)
}

/// The same by counts. Programs for `system` must run here.
pub(crate) fn guided(system: &str, programs: &[&str]) -> anyhow::Result<PathBuf> {
    let profdata = llvm_tool("llvm-profdata").context(WITHOUT)?;
    let objcopy = llvm_tool("llvm-objcopy").context(WITHOUT)?;
    let nm = llvm_tool("llvm-nm").context(WITHOUT)?;
    let folder = target().join("program");
    let _alone = lock(&folder)?;
    let counting = cargo_build(system, &["halley"], &folder, Some("-Cprofile-generate"))?;
    let counts =
        counts(&counting.join("halley"), &folder.join(system), &profdata).context(WITHOUT)?;
    let guided = format!("-Cprofile-use={}", counts.display());
    let built = cargo_build(system, programs, &target(), Some(&guided))?;
    for program in programs {
        symbols::shorten(&built.join(program), &nm, &objcopy, &folder)?;
    }
    Ok(built)
}

/// Waits until no other guided build uses `folder`, and keeps them out until the file is closed: all write the same counts.
fn lock(folder: &Path) -> anyhow::Result<fs::File> {
    fs::create_dir_all(folder)?;
    let lock = fs::File::create(folder.join("lock"))?;
    if lock.try_lock().is_err() {
        println!("waiting for another guided build in {}", folder.display());
        lock.lock()?;
    }
    Ok(lock)
}

/// Builds below `folder`, perhaps with one more flag for rustc; gives the folder of the programs.
fn cargo_build(
    system: &str,
    programs: &[&str],
    folder: &Path,
    flag: Option<&str>,
) -> anyhow::Result<PathBuf> {
    let mut cargo = of_all("build");
    // With a target, build scripts and macros are not given the flag.
    cargo.args(["--profile", PROFILE, "--target", system]);
    cargo.arg("--target-dir").arg(folder);
    for program in programs {
        cargo.args(["--bin", program]);
    }
    if let Some(flag) = flag {
        let [encoded, plain] = [ENCODED_FLAGS, "RUSTFLAGS"].map(|name| std::env::var(name).ok());
        // Where the environment has flags, cargo takes none of its configuration.
        match with_flag(encoded.as_deref(), plain.as_deref(), flag) {
            Some(flags) => cargo.env(ENCODED_FLAGS, flags),
            None => cargo.arg(format!(
                "--config=target.{system}.rustflags={}",
                json!([flag])
            )),
        };
    }
    run(&mut cargo)?;
    Ok(folder.join(system).join(PROFILE))
}

/// The flags that cargo would take from the environment and `flag`, encoded; nothing where it would take none.
fn with_flag(encoded: Option<&str>, plain: Option<&str>, flag: &str) -> Option<String> {
    let mut flags: Vec<&str> = match encoded {
        Some(encoded) => encoded.split_terminator(FLAG_SEPARATOR).collect(),
        None => plain?.split_whitespace().collect(),
    };
    flags.push(flag);
    Some(flags.join(FLAG_SEPARATOR))
}

/// The file in `folder` with what `counting` counts under the loads. It is made anew only when the program or the loads have
/// changed: new counts have everything built again.
fn counts(counting: &Path, folder: &Path, profdata: &Path) -> anyhow::Result<PathBuf> {
    let (counts, made_from) = (folder.join("counts.profdata"), folder.join("counts.from"));
    let from = format!(
        "{:?} {}",
        fs::metadata(counting)?.modified()?,
        loads::describe()
    );
    if counts.exists() && fs::read_to_string(&made_from).is_ok_and(|kept| kept == from) {
        return Ok(counts);
    }
    fs::write(&made_from, "")?;
    let raw = folder.join("counts.raw");
    if raw.exists() {
        fs::remove_dir_all(&raw)?;
    }
    fs::create_dir_all(&raw)?;
    loads::run_all(counting, &raw)?;
    let mut merge = Command::new(profdata);
    // Sparse: a function that no load reaches is built as without counts, and not for size.
    merge.args(["merge", "--sparse", "--output"]);
    run(merge.arg(&counts).arg(&raw))?;
    fs::remove_dir_all(raw)?;
    fs::write(made_from, from)?;
    Ok(counts)
}

/// A tool of this rustc's LLVM, which rustup installs where it is missing: another's files may not be understood.
fn llvm_tool(name: &str) -> anyhow::Result<PathBuf> {
    let tools = Path::new(&rustc_says("target-libdir")?).with_file_name("bin");
    let tool = tools.join(name);
    let needed = || format!("{} is needed (rustup: llvm-tools)", tool.display());
    if !tool.exists() {
        download(Command::new("rustup").args(["component", "add", "llvm-tools"]))
            .with_context(needed)?;
    }
    ensure!(tool.exists(), needed());
    Ok(tool)
}

fn rustc_says(what: &str) -> anyhow::Result<String> {
    let mut rustc = Command::new(std::env::var_os("RUSTC").unwrap_or_else(|| "rustc".into()));
    Ok(output(rustc.args(["--print", what]))?.trim().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flags_of_the_environment_are_kept_as_cargo_reads_them() {
        let flags = |encoded, plain| {
            let flags = with_flag(encoded, plain, "-Cx=a b").expect("there are some");
            flags.replace(FLAG_SEPARATOR, "|")
        };
        assert_eq!(with_flag(None, None, "-Cx"), None);
        assert_eq!(flags(None, Some(" -C  y ")), "-C|y|-Cx=a b");
        assert_eq!(flags(Some("-Lc d\x1f-g"), Some("-Cy")), "-Lc d|-g|-Cx=a b");
        assert_eq!(flags(Some(""), Some("-Cy")), "-Cx=a b");
    }
}
