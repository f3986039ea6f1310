//! The Rust programs of docs/back-ends.md, as a crate outside of the workspace that depends on the client and tokio alone.
//!
//! Such a crate chooses other features of the libraries, and cargo would compile a hundred of them anew for it. So cargo
//! resolves its manifest, offline and with the workspace's lock file; and the compiler is given the two libraries that
//! the workspace has built, and no other by name.

use std::{collections::BTreeSet, fs, path::Path, process::Stdio};

use serde_json::Value;
use tokio::process::Command;

use super::{Programs, Section, WORKSPACE, finish, folder, stdout};

const MANIFEST: &str = r#"[package]
name = "shop"
edition = "2024"

[dependencies]
halley-client = { path = "WORKSPACE/crates/client" }
tokio = { version = "1", features = ["macros", "rt-multi-thread"] }

[workspace]
"#;

#[tokio::test]
async fn back_ends_in_rust() {
    let Some(clients) = folder("Rust", &["cargo", "rustc"]) else {
        return;
    };
    let section = Section::read("Rust");
    let (programs, _built_otherwise) = Programs::of(clients, "Rust", &section);
    section.write(&programs.folder);
    resolves(&programs.folder).await;
    let libraries = libraries().await;
    fs::create_dir_all(programs.folder.join("target/debug")).expect("creates");
    for program in ["publish", "subscribe"] {
        let mut rustc = Command::new("rustc");
        rustc.args(["--edition", "2024", "-D", "warnings"]);
        rustc.args(&libraries);
        rustc.args(["-o", &format!("target/debug/{program}")]);
        rustc.arg(format!("src/bin/{program}.rs"));
        finish(quiet(rustc, &programs.folder)).await;
    }
    programs.keep_their_word().await;
}

/// The crate's dependencies are found with nothing but what the workspace has.
async fn resolves(folder: &Path) {
    let manifest = MANIFEST.replace("WORKSPACE", WORKSPACE);
    fs::write(folder.join("Cargo.toml"), manifest).expect("writes");
    let lock = Path::new(WORKSPACE).join("Cargo.lock");
    fs::copy(lock, folder.join("Cargo.lock")).expect("copies");
    let mut tree = cargo(&["tree", "--offline", "--depth", "1", "--prefix", "none"]);
    tree.current_dir(folder);
    let tree = stdout(&finish(tree).await);
    let found: Vec<_> = tree
        .lines()
        .filter_map(|line| line.split(' ').next())
        .collect();
    assert_eq!(found, ["shop", "halley-client", "tokio"], "{tree}");
}

/// What tells the compiler of the client and tokio, as they were built for the test that runs, and of what they depend on.
async fn libraries() -> BTreeSet<String> {
    let mut build = cargo(&["test", "--workspace", "--no-run", "--test", "clients"]);
    build.args(["--offline", "--message-format", "json"]);
    build.current_dir(WORKSPACE);
    let messages = stdout(&finish(build).await);
    let built = (messages.lines()).filter_map(|line| serde_json::from_str::<Value>(line).ok());
    let mut arguments = BTreeSet::new();
    for message in built {
        let name = message["target"]["name"].as_str();
        let files = message["filenames"].as_array().into_iter().flatten();
        for file in files.filter_map(Value::as_str) {
            // Each library has a folder of its own, and may have its metadata in a second file.
            let folder = Path::new(file).parent().expect("a folder");
            arguments.insert(format!("-Ldependency={}", folder.display()));
            if let Some(name @ ("halley_client" | "tokio")) = name {
                arguments.insert(format!("--extern={name}={file}"));
            }
        }
    }
    arguments
}

/// `cargo` as outside of a test: what it says to its programs would have some libraries built anew.
fn cargo(arguments: &[&str]) -> Command {
    let mut cargo = Command::new("cargo");
    for (name, _) in std::env::vars_os() {
        let name = name.to_string_lossy();
        if name.starts_with("CARGO_MANIFEST_") || name.starts_with("CARGO_PKG_") {
            cargo.env_remove(&*name);
        }
    }
    cargo.args(arguments);
    quiet(cargo, Path::new(WORKSPACE))
}

fn quiet(mut command: Command, folder: &Path) -> Command {
    command
        .current_dir(folder)
        .stdin(Stdio::null())
        .kill_on_drop(true);
    command
}
