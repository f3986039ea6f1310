//! What the tests need of this machine: said first, then installed, where that is possible without asking anybody.
//!
//! Invariant: no service of the system is started by it, and only Debian's packages go outside the build directory.

use std::{
    collections::BTreeSet,
    fs::{self, OpenOptions},
    io::Write as _,
    os::unix::fs::OpenOptionsExt as _,
    process::Command,
};

use anyhow::{Context as _, ensure};

use super::parts::Part;
use crate::{
    download::download,
    run::{output, present},
};

/// Whom Debian's packages ask before they start a service.
const POLICY: &str = "/usr/sbin/policy-rc.d";
/// What it says while we install: no.
const NO_SERVICES: &str = "#!/bin/sh\n# Halley's tests install programs, not services. Remove this file if you find it.\nexit 101\n";

/// A program that tests run, by its path, or by its name where any will do; and Debian's package that has it.
pub(crate) type Needed = (&'static str, &'static str);

/// Installs what the parts need and this machine has not, having said so. What cannot be had, tests skip.
pub(super) fn install(parts: &[&'static Part]) {
    let needed = parts.iter().flat_map(|part| part.needs);
    let absent: BTreeSet<&str> = needed
        .filter(|(program, _)| !is_there(program))
        .map(|(_, package)| *package)
        .collect();
    if absent.is_empty() {
        return;
    }
    let absent: Vec<&str> = absent.into_iter().collect();
    let names = absent.join(" ");
    match may_install() {
        Ok(()) => {
            println!("installs Debian's packages, and starts none of their services: {names}");
            if let Err(error) = debian(&absent) {
                println!("not installed: {error:#}; what needs them is skipped");
            }
        }
        Err(why) => println!("not installed ({why}); what needs them is skipped: {names}"),
    }
}

fn is_there(program: &str) -> bool {
    // An absolute path takes the place of the folder that it is looked for in.
    let folders = std::env::var_os("PATH").unwrap_or_default();
    std::env::split_paths(&folders).any(|folder| folder.join(program).exists())
}

fn may_install() -> Result<(), &'static str> {
    let user = output(Command::new("id").arg("-u")).unwrap_or_default();
    if user.trim() != "0" {
        return Err("that takes root");
    }
    if !present("apt-get") {
        return Err("this system has no apt-get");
    }
    Ok(())
}

/// Installs Debian's packages.
pub(crate) fn debian(packages: &[&str]) -> anyhow::Result<()> {
    if let Err(why) = may_install() {
        anyhow::bail!("{} not installed: {why}", packages.join(", "));
    }
    let _quiet = NoServices::begin()?;
    let apt = || {
        let mut apt = Command::new("apt-get");
        apt.env("DEBIAN_FRONTEND", "noninteractive").arg("-qq");
        apt
    };
    // It would only warn of a list that it could not get.
    download(apt().args(["-o", "APT::Update::Error-Mode=any", "update"]))
        .unwrap_or_else(|error| println!("{error:#}; the other lists may do"));
    download(
        apt()
            .args(["install", "--yes", "--no-install-recommends"])
            .args(packages),
    )
}

/// While it lives, no package that is installed starts its service.
#[derive(Debug)]
struct NoServices {
    is_ours: bool,
}

impl NoServices {
    fn begin() -> anyhow::Result<Self> {
        let mut new = OpenOptions::new();
        match new.write(true).create_new(true).mode(0o755).open(POLICY) {
            Ok(mut policy) => {
                policy.write_all(NO_SERVICES.as_bytes()).context(POLICY)?;
                Ok(Self { is_ours: true })
            }
            // Left by a run that was killed, or somebody else's: whoever wrote it must say no as well.
            Err(_) => {
                let is_ours = fs::read_to_string(POLICY).is_ok_and(|text| text == NO_SERVICES);
                let said = Command::new(POLICY).args(["nginx", "start"]).status();
                let says_no = said.context(POLICY)?.code() == Some(101);
                ensure!(
                    is_ours || says_no,
                    "{POLICY} of this machine lets packages start services"
                );
                Ok(Self { is_ours })
            }
        }
    }
}

impl Drop for NoServices {
    fn drop(&mut self) {
        if self.is_ours {
            let _gone_already = fs::remove_file(POLICY);
        }
    }
}
