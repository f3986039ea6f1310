//! What is in `deploy/`, read by the programs that it is for: Helm, systemd, HAProxy.
//!
//! Invariant: a program that is missing is named, never passed over in silence.

use std::{fs, process::Command};

use crate::{
    chart,
    run::{output, present, root, run, target},
};

const UNIT: &str = "deploy/systemd/etc/systemd/system/halley.service";
/// Where the unit expects the program.
const PROGRAM: &str = "/usr/local/bin/halley";
const PROXY: &str = "deploy/compose/haproxy.cfg";

/// Holds all of it; gives what was skipped.
pub(crate) fn all() -> anyhow::Result<Vec<String>> {
    let mut skipped = chart::run_all(&chart::Arguments::default())?;
    if present("systemd-analyze") {
        unit()?;
    } else {
        skipped.push(format!("{UNIT}: systemd-analyze is not installed"));
    }
    if has_haproxy() {
        run(Command::new("haproxy").args(["-c", "-f", PROXY]))?;
    } else {
        skipped.push(format!("{PROXY}: haproxy is not installed"));
    }
    Ok(skipped)
}

/// Whether it is there; it knows no `--version`.
pub(crate) fn has_haproxy() -> bool {
    output(Command::new("haproxy").arg("-v")).is_ok()
}

/// The unit, with a program that is there.
fn unit() -> anyhow::Result<()> {
    let unit = fs::read_to_string(root().join(UNIT))?;
    let unit = unit.replace(PROGRAM, "/bin/true");
    let there = target().join("tools/halley.service");
    fs::write(&there, unit)?;
    run(Command::new("systemd-analyze").arg("verify").arg(there))
}
