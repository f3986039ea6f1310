//! The image: one static program, built here and packed without a daemon; then a cluster of its containers is struck.
//!
//! Invariant: an archive that is there is whole, and was made from the programs beside it.

mod compose;
mod runtime;

use std::{
    env::consts::ARCH,
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context as _, ensure};

use crate::{
    download::download,
    program,
    run::{cargo, output, present, root, run, target},
};

pub(crate) use runtime::stand_in;

/// The image's tag: the version of every crate.
pub(crate) const VERSION: &str = env!("CARGO_PKG_VERSION");
/// Largest size that an image may have, bytes.
const BYTES_MAX: u64 = 30_000_000;

/// An image of one program.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Image {
    /// Its name without registry and tag.
    pub(crate) name: &'static str,
    program: &'static str,
    /// What it is built by.
    file: &'static str,
}

/// What people run.
pub(crate) const HALLEY: Image = Image {
    name: "halley",
    program: "halley",
    file: "deploy/image/Containerfile",
};
/// The clients that witness what happens to a cluster.
pub(crate) const WITNESS: Image = Image {
    name: "halley-witness",
    program: "halley-chaos",
    file: "chaos-tests/Containerfile",
};

/// What to do with the image.
#[derive(Clone, Debug, Default, clap::Args)]
pub(crate) struct Arguments {
    /// Only builds it.
    #[arg(long)]
    build: bool,
    /// Builds as `cargo xtask program` does: twice, with loads between. The program is quicker, and larger.
    #[arg(long)]
    guided: bool,
}

/// Builds the image, and strikes a cluster of its containers; gives what was skipped.
pub(crate) fn run_all(arguments: &Arguments) -> anyhow::Result<Vec<String>> {
    if compose::is_inside() {
        return compose::strike().map(|()| Vec::new());
    }
    if arguments.build {
        return archives(&[HALLEY], arguments.guided).map(|_| Vec::new());
    }
    archives(&[HALLEY, WITNESS], arguments.guided)?;
    compose::run_apart()
}

impl Image {
    /// By what containers are begun from it.
    pub(crate) fn reference(self) -> String {
        format!("localhost/{}:{VERSION}", self.name)
    }
}

/// Builds the programs, and images of them; gives an archive of each (the form of `docker save`).
pub(crate) fn archives(images: &[Image], guided: bool) -> anyhow::Result<Vec<PathBuf>> {
    let musl = format!("{ARCH}-unknown-linux-musl");
    find_tools(&musl)?;
    let names: Vec<&str> = images.iter().map(|image| image.program).collect();
    let programs = match guided {
        true => program::guided(&musl, &names)?,
        false => program::unguided(&musl, &names)?,
    };
    let pack = |image: &Image| pack(*image, &programs.join(image.program));
    images.iter().map(pack).collect()
}

/// Looks for what an image is made with, before the build that takes many minutes. `musl` is a target of rustc.
fn find_tools(musl: &str) -> anyhow::Result<()> {
    ensure!(present("buildah"), "buildah is needed (Debian: buildah)");
    let installed = output(Command::new("rustup").args(["target", "list", "--installed"]));
    if installed.is_ok_and(|installed| !installed.lines().any(|line| line == musl)) {
        download(Command::new("rustup").args(["target", "add", musl]))?;
    }
    // A compiler can be named in many ways, so a small library of C is built with it.
    run(cargo(&["check", "--package", "libmimalloc-sys"]).args(["--target", musl]))
        .context("a C compiler for musl is needed (Debian: musl-tools)")
}

fn pack(image: Image, program: &Path) -> anyhow::Result<PathBuf> {
    let folder = target().join("image");
    // Not the name itself: cargo puts the program there.
    let context = folder.join(format!("{}.context", image.name));
    fs::create_dir_all(context.join("data"))?;
    let packed = context.join(image.program);
    // As a link, the program may be one file with cargo's.
    if fs::symlink_metadata(&packed).is_ok() {
        fs::remove_file(&packed)?;
    }
    fs::copy(program, &packed)?;
    let reference = image.reference();
    let archive = folder.join(format!("{}.tar", image.name));
    archive_of(&reference, &root().join(image.file), &context, &archive)?;
    let bytes = fs::metadata(&archive)?.len();
    let megabytes = bytes as f64 / 1e6;
    println!("{reference}: {megabytes:.1} MB, {}", archive.display());
    ensure!(
        bytes <= BYTES_MAX,
        "the image {reference} has {bytes} bytes, more than {BYTES_MAX}"
    );
    Ok(archive)
}

/// Builds an image of what is in `context`. It has no name but in its archive: whoever has one of that name keeps it.
fn archive_of(
    reference: &str,
    containerfile: &Path,
    context: &Path,
    archive: &Path,
) -> anyhow::Result<()> {
    let version = format!("org.opencontainers.image.version={VERSION}");
    let mut build = Command::new("buildah");
    build.args(["build", "--quiet", "--label", &version, "--file"]);
    let built = output(build.arg(containerfile).arg(context))?;
    let built = built.trim();
    // The archive of an earlier build would be refused, or added to.
    if archive.exists() {
        fs::remove_file(archive)?;
    }
    let to = format!("docker-archive:{}:{reference}", archive.display());
    run(Command::new("buildah").args(["push", "--quiet", built, &to]))?;
    run(Command::new("buildah").args(["rmi", built]))
}
