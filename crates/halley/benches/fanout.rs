//! One event for many readers: `cargo xtask bench fanout`.
//!
//! The real program beside a bare loop, and beside nchan where it is installed, in turn within one sitting; the server on
//! one core, readers and publishers on another. A row alone: its name as an argument; `--pairs` says how often servers take
//! turns, `--seconds` how long one turn is; with `--targets` the rows of sessions fail where a figure is missed.
#![allow(clippy::print_stdout, reason = "a benchmark prints its table")]

mod support;

#[path = "fanout/arriving.rs"]
mod arriving;
#[path = "fanout/beside.rs"]
mod beside;
#[path = "fanout/comet.rs"]
mod comet;
#[path = "fanout/cost.rs"]
mod cost;
#[path = "fanout/crowd.rs"]
mod crowd;
#[path = "fanout/memory.rs"]
mod memory;
#[path = "fanout/nchan.rs"]
mod nchan;
#[path = "fanout/options.rs"]
mod options;
#[path = "fanout/sessions.rs"]
mod sessions;
#[path = "fanout/sides.rs"]
mod sides;
#[path = "fanout/sitting.rs"]
mod sitting;
#[path = "fanout/table.rs"]
mod table;
#[path = "fanout/targets.rs"]
mod targets;

use std::{io, process::ExitCode};

use options::Options;

/// What makes one row or a few that belong together.
type Row = fn(&Options) -> io::Result<()>;

const ROWS: &[(&str, Row)] = &[
    ("one", cost::one),
    ("sixteen", cost::sixteen),
    ("full", cost::full),
    ("edges", cost::edges),
    ("memory", memory::memory),
    ("sockets", cost::sockets),
    ("acks", beside::acks),
    ("small", beside::small),
    ("many", beside::many),
    ("arriving", arriving::arriving),
    ("polls", sessions::polls),
    ("sessions", sessions::confirming),
    ("plain", sessions::plain),
    ("session-sockets", sessions::sockets),
];

fn main() -> ExitCode {
    if let Some(role) = halley_load::play_role() {
        return role;
    }
    let options = match Options::read(ROWS.iter().map(|(name, _)| *name)) {
        Ok(options) => options,
        Err(error) => {
            println!("{error}");
            return ExitCode::FAILURE;
        }
    };
    let begun = halley_load::raise_file_limit().and_then(|_| halley_load::stay_on(sides::LOAD));
    if let Err(error) = begun {
        println!(
            "fanout needs two cores, {} and {}: {error}",
            sides::SERVER,
            sides::LOAD
        );
        return ExitCode::FAILURE;
    }
    if !nchan::is_installed() {
        println!("nchan is not installed (Debian's packages nginx and libnginx-mod-nchan)");
    }
    table::heading(&["Halley", "bare loop", "nchan"]);
    let mut outcome = ExitCode::SUCCESS;
    for (name, row) in ROWS.iter().filter(|(name, _)| options.wants(name)) {
        if let Err(error) = row(&options) {
            println!("| {name} failed: {error} |");
            outcome = ExitCode::FAILURE;
        }
    }
    outcome
}
