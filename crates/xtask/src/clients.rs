//! Third-party clients for the tests: installed into `target/clients`, or named when they cannot be.

use std::{
    path::{Path, PathBuf},
    process::Command,
};

use crate::{
    download::{download, pip},
    run::present,
    test::setup::Needed,
};

/// Where the tests find them.
pub(crate) const FOLDER: &str = "target/clients";
const SOURCE: &str = "crates/halley/tests/clients";

/// Clients and proxies that Debian's packages have.
pub(crate) const PROGRAMS: &[Needed] = &[
    ("curl", "curl"),
    ("/usr/bin/chromium", "chromium"),
    ("/usr/bin/firefox-esr", "firefox-esr"),
    ("/usr/sbin/nginx", "nginx-light"),
    ("/usr/sbin/haproxy", "haproxy"),
    ("protoc", "protobuf-compiler"),
    JDK,
    MAVEN,
];
pub(crate) const JDK: Needed = ("javac", "default-jdk-headless");
pub(crate) const MAVEN: Needed = ("mvn", "maven");

/// Without it Maven remembers for a day what it did not find.
const ASK_AGAIN: &str = "--update-snapshots";
/// Makes the Java code of the back ends.
const POM: &str = "docs/back-ends/pom.xml";
/// The least that it makes code of.
const EMPTY: &str = "syntax = \"proto3\";\nmessage Empty {}\n";

/// Installs packages of other languages; gives what could not be had, each with its reason.
pub(crate) fn install() -> Vec<String> {
    let folder = PathBuf::from(FOLDER);
    let mut missing = Vec::new();
    if let Err(error) = std::fs::create_dir_all(&folder) {
        return vec![format!("{FOLDER}: {error}")];
    }
    for (what, install) in [
        ("Node packages", node as fn(&Path) -> anyhow::Result<()>),
        ("Python packages", python),
        ("Go packages", go),
        ("Java packages", java),
        ("CometD's Java packages", cometd),
    ] {
        if let Err(error) = install(&folder) {
            missing.push(format!("{what}: {error:#}"));
        }
    }
    missing
}

fn node(folder: &Path) -> anyhow::Result<()> {
    anyhow::ensure!(
        present("node") && present("npm"),
        "Node.js 26 or newer with npm is needed"
    );
    let stamp = folder.join("node_modules/.installed");
    let wanted = std::fs::read(Path::new(SOURCE).join("package-lock.json"))?;
    if std::fs::read(&stamp).is_ok_and(|there| there == wanted) {
        return Ok(());
    }
    for file in ["package.json", "package-lock.json"] {
        std::fs::copy(Path::new(SOURCE).join(file), folder.join(file))?;
    }
    let mut npm = Command::new("npm");
    download(
        npm.args(["ci", "--no-audit", "--no-fund", "--ignore-scripts"])
            .current_dir(folder),
    )?;
    std::fs::write(stamp, wanted)?;
    Ok(())
}

fn python(folder: &Path) -> anyhow::Result<()> {
    anyhow::ensure!(present("python3"), "Python 3.15 or newer is needed");
    let target = folder.join("python");
    let requirements = Path::new(SOURCE).join("requirements.txt");
    let stamp = target.join("requirements.txt");
    let wanted = std::fs::read(&requirements)?;
    if std::fs::read(&stamp).is_ok_and(|there| there == wanted) {
        return Ok(());
    }
    download(pip(&target).arg("--requirement").arg(&requirements))?;
    std::fs::write(stamp, wanted)?;
    Ok(())
}

/// gRPC's library and its generators of code, compiled.
fn go(folder: &Path) -> anyhow::Result<()> {
    anyhow::ensure!(
        Command::new("go").arg("version").output().is_ok(),
        "Go 1.27 or newer is needed"
    );
    let target = std::path::absolute(folder.join("go"))?;
    let stamp = target.join("installed");
    let wanted = std::fs::read(Path::new(SOURCE).join("go.sum"))?;
    if std::fs::read(&stamp).is_ok_and(|there| there == wanted) {
        return Ok(());
    }
    std::fs::create_dir_all(&target)?;
    for file in ["go.mod", "go.sum"] {
        std::fs::copy(Path::new(SOURCE).join(file), target.join(file))?;
    }
    let libraries = ["google.golang.org/grpc", "github.com/golang-jwt/jwt/v5"];
    for arguments in [
        &["install", "tool"][..],
        &[&["build"], &libraries[..]].concat(),
    ] {
        let mut go = Command::new("go");
        go.args(arguments)
            .current_dir(&target)
            .env("GOMODCACHE", target.join("mod"))
            .env("GOCACHE", target.join("build"))
            .env("GOBIN", target.join("bin"))
            .env("GOFLAGS", "-buildvcs=false -modcacherw")
            .env("GOTOOLCHAIN", "local");
        download(&mut go)?;
    }
    std::fs::write(stamp, wanted)?;
    Ok(())
}

/// CometD's clients in Java, and the server that benchmarks compare with.
pub(crate) fn cometd(folder: &Path) -> anyhow::Result<()> {
    anyhow::ensure!(
        present("javac") && present("mvn"),
        "a JDK, 25 or newer, and Maven are needed"
    );
    let target = folder.join("cometd");
    let stamp = target.join("installed");
    let pom = Path::new(SOURCE).join("cometd/pom.xml");
    let wanted = std::fs::read(&pom)?;
    if std::fs::read(&stamp).is_ok_and(|there| there == wanted) {
        return Ok(());
    }
    let libraries = std::path::absolute(target.join("lib"))?;
    let repository = std::path::absolute(folder.join("maven"))?;
    let mut maven = Command::new("mvn");
    maven
        .args(["--quiet", "--batch-mode", ASK_AGAIN, "--file"])
        .arg(&pom)
        .arg("dependency:copy-dependencies")
        .arg(format!("-DoutputDirectory={}", libraries.display()))
        .arg(format!("-Dmaven.repo.local={}", repository.display()));
    download(&mut maven)?;
    std::fs::write(stamp, wanted)?;
    Ok(())
}

/// All that Maven asks for while it builds by the documentation's `pom.xml`: it is had by building nothing of one's own.
fn java(folder: &Path) -> anyhow::Result<()> {
    anyhow::ensure!(
        present("javac") && present("mvn"),
        "a JDK, 25 or newer, and Maven are needed"
    );
    let repository = std::path::absolute(folder.join("maven"))?;
    let target = folder.join("java");
    let stamp = target.join("installed");
    let wanted = std::fs::read(POM)?;
    if std::fs::read(&stamp).is_ok_and(|there| there == wanted) {
        return Ok(());
    }
    std::fs::create_dir_all(target.join("proto"))?;
    std::fs::copy(POM, target.join("pom.xml"))?;
    std::fs::write(target.join("proto/empty.proto"), EMPTY)?;
    let mut maven = Command::new("mvn");
    maven.args(["--quiet", "--batch-mode", ASK_AGAIN, "compile"]);
    // It lives too short to gain from being compiled ever better.
    maven.env(
        "JDK_JAVA_OPTIONS",
        "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC",
    );
    download(
        maven
            .arg(format!("-Dmaven.repo.local={}", repository.display()))
            .current_dir(&target),
    )?;
    std::fs::write(stamp, wanted)?;
    Ok(())
}
