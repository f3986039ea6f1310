//! Readers that ask again after each answer: long polls beside nchan, and CometD's clients beside their own server.

use std::{io, time::Duration};

use halley_load::{Moment, Transport, take_turns};

use crate::{
    comet,
    crowd::{Crowd, Shape},
    options::Options,
    sides::Side,
    sitting::{Meter, Sitting, Turn, figures},
    table::{self, thousands},
    targets::{Measured, judge},
};

/// Users of the experiment of 2007, who get a message a second.
const USERS: u32 = 1_000;
/// How long a Java program is given to compile what it does often.
const WARM: Duration = Duration::from_secs(40);
/// For so long the servers have taken less than a tenth of their core before a turn begins, unless that was looked for so often.
const QUIET: Duration = Duration::from_millis(250);
const QUIET_LOOKS: u32 = 20;

/// A cluster serves sessions a moment after it is there.
fn is_ready(side: &Side) -> io::Result<()> {
    let shape = Shape {
        name: "first",
        channels: 1,
        readers: 1,
        lanes: 1,
    };
    for _ in 0..100 {
        if Crowd::gather(side, shape).is_ok() {
            return Ok(());
        }
        Moment::now().after(Duration::from_millis(100)).wait()?;
    }
    Crowd::gather(side, shape).map(drop)
}

/// Long polls.
pub(crate) fn polls(options: &Options) -> io::Result<()> {
    table::heading(&["Halley", "nchan"]);
    let nchan = Side::nchan()?.map(|side| side.by(Transport::NchanPoll));
    let halley = Side::halley()?.by(Transport::Poll);
    let sides: Vec<Side> = [halley].into_iter().chain(nchan).collect();
    clients(options, "long polls", &sides).map(drop)
}

/// Clients with the extension by which they confirm what they got.
pub(crate) fn confirming(options: &Options) -> io::Result<()> {
    beside_cometd(options, "confirming clients", true)
}

/// Clients without it, as CometD's are by default.
pub(crate) fn plain(options: &Options) -> io::Result<()> {
    beside_cometd(options, "plain clients", false)
}

fn beside_cometd(options: &Options, what: &str, confirms: bool) -> io::Result<()> {
    let measured = clients(options, what, &comets(confirms)?)?;
    let edge_bytes = at_an_edge(options, Transport::Bayeux { confirms })?;
    judge(options, &measured.missed_by_polls(edge_bytes))
}

/// What a reader takes in the memory of an edge, which has no record of its session.
fn at_an_edge(options: &Options, transport: Transport) -> io::Result<f64> {
    let edge = Side::cluster(1)?.remove(1).by(transport);
    is_ready(&edge)?;
    let (_users, before) = gather(&edge, "many", USERS)?;
    let (_others, after) = gather(&edge, "more", options.readers)?;
    let bytes = after.saturating_sub(before) as f64 / f64::from(options.readers);
    table::row("memory each, at an edge", " B", &[vec![bytes]]);
    Ok(bytes)
}

/// Both kinds by WebSocket.
pub(crate) fn sockets(options: &Options) -> io::Result<()> {
    table::heading(&["Halley"]);
    let mut missed = Vec::new();
    for (confirms, what) in [(true, "confirming sockets"), (false, "plain sockets")] {
        let side = Side::halley()?.by(Transport::BayeuxSocket { confirms });
        is_ready(&side)?;
        missed.extend(clients(options, what, &[side])?.missed());
    }
    judge(options, &missed)
}

/// Halley and CometD's own server, which is warm.
fn comets(confirms: bool) -> io::Result<Vec<Side>> {
    table::heading(&["Halley", "CometD"]);
    let transport = Transport::Bayeux { confirms };
    let mut sides = vec![Side::halley()?.by(transport)];
    is_ready(&sides[0])?;
    match comet::is_installed() {
        false => println!("CometD's packages are not installed"),
        true => {
            let comet = Side::cometd()?.by(transport);
            let shape = Shape {
                name: "warm",
                channels: 1,
                readers: USERS,
                lanes: 1,
            };
            Crowd::gather(&comet, shape)?.closed(1, WARM)?;
            sides.push(comet);
        }
    }
    Ok(sides)
}

/// So many readers of a channel of this name, who have had an event; and the server's memory with them.
fn gather(side: &Side, name: &'static str, readers: u32) -> io::Result<(Sitting, u64)> {
    let shape = Shape {
        name,
        channels: 1,
        readers,
        lanes: 1,
    };
    let mut crowd = Crowd::gather(side, shape)?;
    crowd.closed(1, Duration::ZERO)?;
    let sitting = Sitting {
        servers: vec![side.process],
        crowds: vec![crowd],
    };
    Ok((sitting, side.process.settled_memory()?.proportional))
}

/// Takes turns as [`take_turns`] does, each once the servers are done with the one before: they share a core, and after its last
/// delivery a server still has the next requests to read, and its garbage to collect.
fn take_quiet_turns(
    rounds: usize,
    sides: &[Side],
    mut turn: impl FnMut(usize) -> io::Result<Turn>,
) -> io::Result<Vec<Vec<Turn>>> {
    take_turns(rounds, sides.len(), |side| {
        for _ in 0..QUIET_LOOKS {
            let servers = Meter::start(sides.iter().map(|side| side.process))?;
            Moment::now().after(QUIET).wait()?;
            if servers.spent()?.total < QUIET / 10 {
                break;
            }
        }
        turn(side)
    })
}

/// What a reader costs, and a delivery to it.
fn clients(options: &Options, clients: &str, sides: &[Side]) -> io::Result<Measured> {
    let users = sides.iter().map(|side| Ok(gather(side, "many", USERS)?.0));
    let mut sittings = users.collect::<io::Result<Vec<_>>>()?;
    let what = format!("{} {clients}", thousands(USERS));
    let turns = take_quiet_turns(options.pairs, sides, |side| {
        sittings[side].turn(|_, crowd| crowd.closed(1, options.time))
    })?;
    let cost = figures(&turns, Turn::cost);
    table::row(&format!("CPU a delivery, {what}"), " µs", &cost);
    table::row("… deliveries/s", "", &figures(&turns, Turn::rate));
    let turns = take_quiet_turns(options.few(), sides, |side| {
        sittings[side].turn(|_, crowd| crowd.open(1.0, options.time * 8))
    })?;
    let share = figures(&turns, |turn| turn.share() * 100.0);
    let paced = format!("share of a core, {what}, a message a second");
    table::row(&paced, " %", &share);
    let median = |turn: &Turn| turn.crowds[0].1.delays.percentile(0.5).as_secs_f64() * 1e3;
    table::row("… delivery, p50", " ms", &figures(&turns, median));
    // Last, because a server has work with so many sessions for long after their readers have gone.
    let (mut more, mut bytes) = (Vec::new(), Vec::new());
    for side in sides {
        let before = side.process.settled_memory()?.proportional;
        let (others, after) = gather(side, "more", options.readers)?;
        bytes.push(vec![
            after.saturating_sub(before) as f64 / f64::from(options.readers),
        ]);
        more.push(others);
    }
    let others = thousands(options.readers);
    table::row(&format!("memory each, {others} more"), " B", &bytes);
    let turns = take_quiet_turns(options.pairs, sides, |side| {
        more[side].turn(|_, crowd| crowd.closed(1, options.time))
    })?;
    let rate = figures(&turns, Turn::rate);
    table::row(&format!("deliveries/s, {others} {clients}"), "", &rate);
    Ok(Measured {
        bytes,
        cost,
        rate,
        share,
    })
}
