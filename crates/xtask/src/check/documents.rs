//! What the documents say that a program can hold against the code.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::Path,
};

use anyhow::{Context as _, bail};

use crate::{chart, run::files};

/// Entries that the top of the checkout may have.
const TOP: &[&str] = &[
    ".cargo",
    ".ci",
    ".gitignore",
    "CHANGELOG.md",
    "Cargo.lock",
    "Cargo.toml",
    "LICENSE",
    "README.md",
    "chaos-tests",
    "clippy.toml",
    "crates",
    "deploy",
    "docs",
    "proto",
    "rustfmt.toml",
];

/// The page that describes every planted bug.
const PLANTED_BUGS: &str = "docs/internals/planted-bugs.md";

/// All of it.
pub(super) fn check() -> anyhow::Result<()> {
    let mut wrong = Vec::new();
    wrong.extend(top_level()?);
    wrong.extend(dependencies()?);
    wrong.extend(guarantees()?);
    wrong.extend(planted_bugs()?);
    wrong.extend(headings()?);
    wrong.extend(chart::made(false).err().map(|error| error.to_string()));
    if !wrong.is_empty() {
        bail!("{}", wrong.join("\n  "));
    }
    println!(
        "documents: top level, dependencies, guarantees, planted bugs, headings, links, chart"
    );
    Ok(())
}

fn top_level() -> anyhow::Result<Vec<String>> {
    let top: BTreeSet<String> = files("")?
        .iter()
        .filter_map(|path| path.components().next())
        .map(|part| part.as_os_str().to_string_lossy().into_owned())
        .collect();
    let strange = top.iter().filter(|name| !TOP.contains(&name.as_str()));
    Ok(strange
        .map(|name| format!("`{name}` does not belong at the top of the checkout"))
        .collect())
}

/// Every outside library is justified in docs/dependencies.md.
fn dependencies() -> anyhow::Result<Vec<String>> {
    let justified = fs::read_to_string("docs/dependencies.md").context("docs/dependencies.md")?;
    let mut names = BTreeSet::new();
    for manifest in ["Cargo.toml", crate::fuzz::MANIFEST] {
        let manifest = fs::read_to_string(manifest).context(manifest)?;
        let (_, section) = manifest
            .split_once("dependencies]")
            .context("dependencies")?;
        let section = section.split("\n[").next().unwrap_or_default();
        let lines = section.lines().filter_map(|line| line.split_once(" = "));
        names.extend(lines.map(|(name, _)| name.to_owned()));
    }
    Ok(names
        .into_iter()
        .filter(|name| !name.starts_with("halley-") && !justified.contains(&format!("`{name}`")))
        .map(|name| format!("docs/dependencies.md does not justify `{name}`"))
        .collect())
}

/// Every guarantee has a number of its own and names tests, and they exist.
fn guarantees() -> anyhow::Result<Vec<String>> {
    let text = fs::read_to_string("docs/guarantees.md").context("docs/guarantees.md")?;
    let mut code = String::new();
    for path in files(".rs")? {
        code.push_str(&fs::read_to_string(path)?);
    }
    let (mut wrong, mut numbers) = (Vec::new(), BTreeSet::new());
    for line in text.lines().filter(|line| line.starts_with("| G")) {
        let cells: Vec<&str> = line.split('|').map(str::trim).collect();
        let [_, number, _, tests, _] = cells[..] else {
            wrong.push(format!(
                "guarantees.md: not `| number | sentence | tests |`: {line}"
            ));
            continue;
        };
        if !numbers.insert(number) {
            wrong.push(format!("guarantees.md: two guarantees are {number}"));
        }
        let named: Vec<&str> = tests.split('`').skip(1).step_by(2).collect();
        if named.is_empty() {
            wrong.push(format!("guarantees.md: {number} names no test"));
        }
        for test in named {
            let function = test.rsplit("::").next().unwrap_or(test);
            if !code.contains(&format!("fn {function}(")) {
                wrong.push(format!(
                    "guarantees.md: {number} names `{test}`, which does not exist"
                ));
            }
        }
    }
    Ok(wrong)
}

/// Every planted bug is described once; none is described that is not there.
fn planted_bugs() -> anyhow::Result<Vec<String>> {
    let text = fs::read_to_string(PLANTED_BUGS).context(PLANTED_BUGS)?;
    let rows = text.lines().filter_map(|line| line.strip_prefix("| `"));
    let mut described: BTreeMap<&str, usize> = BTreeMap::new();
    for name in rows.filter_map(|row| row.split('`').next()) {
        *described.entry(name).or_default() += 1;
    }
    let planted = crate::bugs::planted()?;
    let missing = planted
        .iter()
        .filter(|name| described.get(name.as_str()) != Some(&1))
        .map(|name| format!("planted-bugs.md does not have one row for `{name}`"));
    let strange = described
        .keys()
        .filter(|name| !planted.contains(**name))
        .map(|name| format!("planted-bugs.md describes `{name}`, which is not planted"));
    Ok(missing.chain(strange).collect())
}

/// One H1 a document; relative links lead somewhere.
fn headings() -> anyhow::Result<Vec<String>> {
    let mut wrong = Vec::new();
    for path in files(".md")? {
        let text = fs::read_to_string(&path)?;
        let shown = path.display();
        let mut fenced = false;
        let mut titles = 0;
        for line in text.lines() {
            fenced ^= line.starts_with("```");
            titles += usize::from(!fenced && line.starts_with("# "));
        }
        if titles != 1 {
            wrong.push(format!("{shown} has {titles} titles, it should have one"));
        }
        let folder = path.parent().unwrap_or(Path::new(""));
        for link in text
            .split("](")
            .skip(1)
            .filter_map(|rest| rest.split(')').next())
        {
            let target = link.split('#').next().unwrap_or_default();
            let outside = target.is_empty() || target.contains("://") || target.contains(' ');
            if !outside && !folder.join(target).exists() {
                wrong.push(format!("{shown} links to {target}, which does not exist"));
            }
        }
    }
    Ok(wrong)
}
