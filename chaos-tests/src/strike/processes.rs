//! What happens to processes: killed, stopped, starved, restarted; and to all connections at once.
//!
//! Invariant: a process that was ended is running again when the strike returns.

use std::{sync::Arc, time::Duration};

use anyhow::{Context as _, bail};
use rustix::process::Signal;
use tokio::time::{Instant, sleep, sleep_until};

use super::{Field, PATIENCE, Struck, shown};
use crate::{
    dice::Dice,
    fault::Kind,
    plan::Strike,
    world::node::{Excuse, Node},
};

/// How long one connection of a crowd may take to open.
const OPENS_WITHIN: Duration = Duration::from_millis(200);
/// How many come at once.
const CROWD: usize = 20;
/// Shares of a processor that a node is given in turn; the kernel allows no less than the last.
const CPU_PERCENTS: [u32; 4] = [10, 5, 2, 1];
/// How long each is tried: three of the kernel's periods.
const CPU_LOWERED_EVERY: Duration = Duration::from_millis(300);
/// How often a limit of memory is brought down to what is used.
const SQUEEZED_EVERY: Duration = Duration::from_millis(100);
/// How long the kernel may take to tell whom it ends for want of memory.
const CHOSEN: Duration = Duration::from_secs(1);
/// Descriptors that a node without any left may have free for a moment.
const FEW: u64 = 4;
/// How often a node is asked whose log nobody reads.
const STALLED_EVERY: Duration = Duration::from_millis(100);
/// What a node says after a hangup.
const READ_AGAIN: &str = "settings and certificates read again";
/// How long a node that is asked to end may take.
const ENDS_WITHIN: Duration = Duration::from_secs(60);

pub(super) async fn strike(
    field: &Arc<Field>,
    strike: &Strike,
    dice: &mut Dice,
) -> anyhow::Result<Struck> {
    if strike.kind == Kind::KillAll {
        return kill_all(field, strike).await;
    }
    let found = match strike.kind {
        Kind::Descriptors | Kind::LogStall => field.node(dice),
        Kind::Cpu | Kind::Memory => field.replica(dice).map(|(node, _, claim)| (node, claim)),
        _ if dice.chance(75) => field.replica(dice).map(|(node, _, claim)| (node, claim)),
        _ => field.node(dice),
    };
    let Some((node, _claim)) = found else {
        return Ok(Struck::off());
    };
    // With too few descriptors to begin with, a process may end, and so it may by a hangup: only one that has begun must bear it.
    let begun = matches!(strike.kind, Kind::Descriptors | Kind::LogStall);
    if begun && node.until_ready(PATIENCE).await.is_err() {
        return Ok(Struck::off());
    }
    let proof = match strike.kind {
        Kind::Kill => kill(&node, strike.lasts).await?,
        Kind::SlowNames => {
            let late = Duration::from_millis(dice.between(1_100, 4_000));
            without_names(field, &node, late).await?
        }
        Kind::Restart => restart(&node, strike.lasts).await?,
        Kind::Pause => pause(&node, strike.lasts).await?,
        Kind::Cpu => starve(&node, strike.lasts).await?,
        Kind::Memory => squeeze(&node, strike.lasts).await?,
        Kind::LogStall => stall(&node, strike.lasts).await?,
        _ => exhaust(&node, strike.lasts).await?,
    };
    Ok(Struck::new(node.name(), proof))
}

/// What lasts no time.
pub(super) async fn all_at_once(
    field: &Arc<Field>,
    kind: Kind,
    dice: &mut Dice,
) -> anyhow::Result<Struck> {
    if kind == Kind::Storm {
        let dropped = field.load.storm().await;
        let all = field.load.subscribers();
        let most = 2 * dropped > all;
        let proof = most.then(|| format!("{dropped} of {all} subscribers came back at once"));
        return Ok(Struck::new("all subscribers", proof));
    }
    let Some((node, _claim)) = field.node(dice) else {
        return Ok(Struck::off());
    };
    let mut closed = 0;
    // A node that has just started may have none yet.
    let end = Instant::now() + PATIENCE;
    while closed == 0 && Instant::now() < end {
        closed = node.reset_connections()?;
        sleep(Duration::from_millis(100)).await;
    }
    let proof = (closed > 0).then(|| format!("{closed} connections closed"));
    Ok(Struck::new(node.name(), proof))
}

async fn kill(node: &Node, down: Duration) -> anyhow::Result<Option<String>> {
    node.kill();
    let proof = ended_by_kill(node).await;
    sleep(down / 2).await;
    node.start()?;
    Ok(proof)
}

/// It knows nobody's address when it comes back, and is told each of them late. What others know of it serves them.
async fn without_names(
    field: &Field,
    node: &Node,
    late: Duration,
) -> anyhow::Result<Option<String>> {
    let names = field.world.names();
    let before = names.late();
    names.delay(late);
    node.kill();
    node.start()?;
    let ready = node.until_ready(PATIENCE).await.is_ok();
    let answers = || names.late().saturating_sub(before);
    let proof = shown(|| {
        let answers = answers();
        let late = late.as_millis();
        (answers > 0)
            .then(|| format!("{answers} answers came {late} ms late, ready by then: {ready}"))
    })
    .await;
    names.delay(Duration::ZERO);
    Ok(proof)
}

async fn ended_by_kill(node: &Node) -> Option<String> {
    shown(|| {
        let exit = node.exits().pop().filter(|_| !node.runs())?;
        (exit.signal == Some(9)).then(|| "ended by signal 9".to_owned())
    })
    .await
}

async fn kill_all(field: &Field, strike: &Strike) -> anyhow::Result<Struck> {
    let mut held = field.free_replicas();
    held.retain(|(_, node, _)| node.runs());
    if held.len() < field.world.replicas().len() {
        return Ok(Struck::off());
    }
    for (_, node, _) in &held {
        node.kill();
    }
    let mut ended = 0;
    for (_, node, _) in &held {
        ended += usize::from(ended_by_kill(node).await.is_some());
    }
    sleep(strike.lasts / 3).await;
    for (_, node, _) in &held {
        node.start()?;
    }
    let all = ended == held.len();
    let proof = all.then(|| format!("{ended} ended by signal 9"));
    Ok(Struck::new("all replicas", proof))
}

async fn restart(node: &Node, down: Duration) -> anyhow::Result<Option<String>> {
    let exit = node.terminate(ENDS_WITHIN).await?;
    if exit.code != Some(0) {
        bail!("{} was asked to end and did so with {exit:?}", node.name());
    }
    sleep(down / 3).await;
    node.start()?;
    Ok(Some("ended with exit code 0".to_owned()))
}

async fn pause(node: &Node, lasts: Duration) -> anyhow::Result<Option<String>> {
    let process = node.pid();
    node.pause();
    // Of a process that is gone no thread runs either.
    let stopped = || {
        let same = process.is_some() && node.pid() == process;
        (same && node.is_stopped()).then(|| "every thread is stopped".to_owned())
    };
    let proof = shown(stopped).await;
    sleep(lasts).await;
    let still = proof.filter(|_| stopped().is_some());
    node.resume();
    Ok(still)
}

/// A tenth of a processor, and less until that is too little: an optimised node under a light load needs no tenth.
async fn starve(node: &Node, lasts: Duration) -> anyhow::Result<Option<String>> {
    let (before, ends) = (node.throttled(), Instant::now() + lasts);
    let periods = || node.throttled().saturating_sub(before);
    let mut given = 0;
    for percent in CPU_PERCENTS {
        node.limit_cpu(Some(percent))?;
        given = percent;
        sleep(CPU_LOWERED_EVERY).await;
        if periods() > 0 {
            break;
        }
    }
    sleep_until(ends).await;
    let told = |periods| format!("throttled to {given} % in {periods} periods");
    let proof = shown(|| Some(periods()).filter(|periods| *periods > 0).map(told)).await;
    node.limit_cpu(None)?;
    Ok(proof)
}

/// No more than it uses, and less when it needs less, until that was too little once: the kernel takes back what it can,
/// or ends the process, and the supervisor starts it again.
async fn squeeze(node: &Node, lasts: Duration) -> anyhow::Result<Option<String>> {
    let _excused = node.excuse(Excuse::Memory);
    let (before, starts) = (node.memory_failures(), node.starts());
    let (kills, exits) = (node.memory_kills(), node.exits().len());
    let hit = || node.memory_failures().saturating_sub(before);
    let ends = Instant::now() + lasts;
    let gives_up = ends + PATIENCE;
    loop {
        let now = Instant::now();
        let is_hit = hit() > 0;
        if now > gives_up || (is_hit && now > ends) {
            break;
        }
        if !is_hit {
            // What it has given back since is room for what it takes next.
            tighten(node);
            // Whatever it answers takes memory; nobody may be publishing here.
            drop(node.ops("/metrics").await);
        }
        sleep(SQUEEZED_EVERY).await;
    }
    node.limit_memory(None)?;
    // Whom the kernel has chosen by then still ends, and a large process takes its time.
    sleep(CHOSEN).await;
    let gone = || {
        let killed = node.memory_kills().saturating_sub(kills);
        (node.exits().len() - exits) as u64 >= killed
    };
    shown(|| gone().then(String::new)).await;
    let failures = hit();
    let ended = node.starts() > starts || !node.runs();
    Ok((failures > 0).then(|| format!("limit hit {failures} times, ended by it: {ended}")))
}

/// Limits its memory to what it uses, or to as little more as the kernel allows.
fn tighten(node: &Node) {
    const STEP: u64 = 1 << 20;
    // What cannot be taken back at once cannot be forbidden.
    let used = node.memory_used();
    let _tight = (0..64).find(|step| node.limit_memory(Some(used + step * STEP)).is_ok());
}

/// Nobody reads what it says, and there is no room for more. It answers all the same, and is heard later.
async fn stall(node: &Node, lasts: Duration) -> anyhow::Result<Option<String>> {
    let (process, before) = (node.pid(), node.log_length());
    node.stall_reader(true);
    let ends = Instant::now() + lasts;
    node.fill_pipe()?;
    // It says that it has read its settings again.
    node.signal(Signal::HUP)?;
    let (mut answers, mut is_full) = (0, false);
    while Instant::now() < ends || (!is_full && Instant::now() < ends + PATIENCE) {
        let answer = node.ops("/livez").await;
        answers += u32::from(answer.is_ok_and(|(status, _)| status == 200));
        sleep(STALLED_EVERY).await;
        // What the reader had begun to read makes room once more, on a busy machine after a while.
        is_full = node.fill_pipe().is_ok_and(|room| room == 0);
    }
    node.stall_reader(false);
    let heard = shown(|| node.said_since(before, READ_AGAIN).then(String::new)).await;
    let held = is_full && heard.is_some() && node.pid() == process;
    Ok((held && answers > 0).then(|| format!("{answers} answers while its pipe was full")))
}

/// Fewer descriptors than it has: nothing new can be opened until many are closed.
async fn exhaust(node: &Node, lasts: Duration) -> anyhow::Result<Option<String>> {
    let now = node
        .descriptors()
        .context("a running process has descriptors")?;
    let limit = u64::try_from(now).expect("a count") / 2;
    node.limit_descriptors(Some(limit))?;
    let ends = Instant::now() + lasts.max(Duration::from_secs(3));
    let gives_up = ends + PATIENCE;
    // What it closes meanwhile is taken up again, as a crowd at the door would.
    let mut crowd = Vec::new();
    // Its probes are answered all the same, as long as a connection can make room for them.
    let (mut refused, mut full) = (0, 0);
    while Instant::now() < ends || (refused + full == 0 && Instant::now() < gives_up) {
        // From beside it: a link that is cut keeps no crowd away.
        crowd.extend(node.crowd(CROWD, OPENS_WITHIN).await);
        // A connection to its ops listener needs one too.
        let answer = node.ops("/livez").await;
        refused += u32::from(!answer.is_ok_and(|(status, _)| status == 200));
        full += u32::from(node.descriptors_left(limit).is_some_and(|left| left < FEW));
        sleep(Duration::from_millis(100)).await;
    }
    drop(crowd);
    node.limit_descriptors(None)?;
    Ok((refused + full > 0).then(|| {
        format!("limit of {limit}, none left {full} times, {refused} new connections refused")
    }))
}
