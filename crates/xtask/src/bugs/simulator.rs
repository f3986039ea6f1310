//! One simulator with all planted bugs in it, of which a variable of its environment chooses one.
//!
//! Invariant: it is built from a copy of the sources. No build of the checkout itself reads that variable.

use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
};

use anyhow::{Context as _, bail};

use crate::run::{cargo, files, root, target};

/// Names the bug to the simulator.
pub(super) const PLANTED: &str = "HALLEY_PLANTED_BUG";
/// What stands before and behind a bug's name in the sources.
const BEFORE: &str = "cfg!(halley_bug = \"";
const BEHIND: &str = "\")";

/// Builds it in a folder of its own, so that the usual builds stay as they are.
pub(super) fn build() -> anyhow::Result<PathBuf> {
    let folder = target().join("bugs");
    let sources = folder.join("sources");
    fs::create_dir_all(&sources)?;
    // Where git sees the folder of builds, the copy would be taken for sources.
    fs::write(folder.join(".gitignore"), "*\n")?;
    copy_sources(&sources)?;
    let mut building = cargo(&["build", "--quiet", "--profile", "proof"]);
    building.args(["--package", "halley-sim"]);
    building.args(["--config", "profile.proof.debug=0"]);
    // Raft's own assertions find some of them first.
    building.args([
        "--config",
        "profile.proof.package.openraft.debug-assertions=true",
    ]);
    building.current_dir(sources);
    building.env("CARGO_TARGET_DIR", &folder);
    building.env("CARGO_INCREMENTAL", "0");
    let status = building.status().context("cannot start cargo")?;
    if !status.success() {
        bail!("the simulator does not build with its planted bugs: {status}");
    }
    Ok(folder.join("proof/halley-sim"))
}

/// Files that have not changed are left alone, so that cargo does not build them again.
fn copy_sources(to: &Path) -> anyhow::Result<()> {
    let mut paths = files("")?;
    paths.retain(|path| path.is_file() && !root().join(path).starts_with(target()));
    remove_others(to, &paths.iter().map(|path| to.join(path)).collect())?;
    for path in paths {
        copy(&path, &to.join(&path)).with_context(|| format!("cannot copy {}", path.display()))?;
    }
    Ok(())
}

fn copy(from: &Path, to: &Path) -> anyhow::Result<()> {
    let content = if super::may_have_bugs(from) {
        with_switches(&fs::read_to_string(from)?)?.into_bytes()
    } else {
        fs::read(from)?
    };
    if !fs::read(to).is_ok_and(|there| there == content) {
        fs::create_dir_all(to.parent().expect("a file is in a folder"))?;
        fs::write(to, content)?;
    }
    Ok(())
}

/// Removes the files below `folder` that are not `kept`, and the folders that are empty then.
fn remove_others(folder: &Path, kept: &BTreeSet<PathBuf>) -> anyhow::Result<()> {
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        let path = entry.path();
        if entry.file_type()?.is_dir() {
            remove_others(&path, kept)?;
            if fs::read_dir(&path)?.next().is_none() {
                fs::remove_dir(path)?;
            }
        } else if !kept.contains(&path) {
            fs::remove_file(path)?;
        }
    }
    Ok(())
}

/// `source`, asking the environment wherever it asked the compiler for a bug. Lines keep their numbers.
fn with_switches(source: &str) -> anyhow::Result<String> {
    let mut parts = source.split(BEFORE);
    let mut text = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let (name, rest) = part.split_once(BEHIND).context("a bug's name has no end")?;
        let switch = format!("::std::env::var_os({PLANTED:?}).is_some_and(|bug| bug == {name:?})");
        text.extend([&switch, rest]);
    }
    if let Some(line) = text.lines().find(|line| line.contains("halley_bug")) {
        bail!(
            "`{}`: a bug is planted as `{BEFORE}name{BEHIND}`",
            line.trim()
        );
    }
    Ok(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_bug_gets_a_switch() {
        let source = "!cfg!(halley_bug = \"a\")\n|| cfg!(halley_bug = \"b\") || f(\"c\")";
        let asked = "::std::env::var_os(\"HALLEY_PLANTED_BUG\").is_some_and(|bug| bug ==";
        let expected = format!("!{asked} \"a\")\n|| {asked} \"b\") || f(\"c\")");
        assert_eq!(with_switches(source).unwrap(), expected);
    }

    #[test]
    fn a_bug_that_cannot_get_one_is_named() {
        let error = with_switches("#[cfg(halley_bug = \"a\")]\nf();").unwrap_err();
        assert!(
            error
                .to_string()
                .starts_with("`#[cfg(halley_bug = \"a\")]`")
        );
    }
}
