//! A leader that was cut off comes back with entries that nobody else has, is sent a snapshot that speaks against them,
//! and is killed between receiving it and installing it.
//!
//! Invariant: it is killed only once a whole snapshot of the others is on its disk.

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use halley_env::{Disk as _, MemoryDisk};
use tokio::{task::JoinSet, time::Instant};

use crate::{
    broker::Broker,
    entries::{Leader, leader, set},
    lineage::DATA,
    node::Node,
    process::Crash,
    seeded::SeededRng,
    strikes::ways,
};

/// Entries that the one who is cut off has for itself.
const ALONE: usize = 400;
/// Those that the others decide meanwhile: enough for two snapshots, behind which they purge.
const TOGETHER: usize = 120;
/// How often they are asked for one, at most: fewer than [`ALONE`], so that their snapshot stands among its entries as a rule.
const TOGETHER_TRIES: usize = 360;
/// Entries that it may have had decided beyond those that were known of.
const OWN: u64 = 5;
/// A snapshot that takes longer does not come.
const SENT_WITHIN: Duration = Duration::from_secs(5);
/// Last bytes of every snapshot (`snapshots/layout.rs`).
const END: &[u8] = b"NSYELLAH";

/// The leader of the cluster's own group is struck; replica `a` is asked for it first. One at a time: the others must be a
/// majority.
pub(crate) async fn strike(broker: &Broker, rng: &SeededRng, name: &'static str, a: usize) {
    if !broker.away.replace(true) {
        strike_leader(broker, rng, name, a).await;
        broker.away.set(false);
    }
}

async fn strike_leader(broker: &Broker, rng: &SeededRng, name: &'static str, a: usize) {
    let Some(leader) = leader(broker, a).await else {
        return broker.struck_by(name, "no leader".to_owned(), None);
    };
    let led = leader.place;
    let node = &broker.nodes[led];
    let ways = ways(broker, |from, to| from == led || to == led);
    for (from, to) in &ways {
        broker.net.cut(*from, *to);
    }
    let mut unheard = JoinSet::new();
    for _ in 0..ALONE {
        unheard.spawn_local(set(node, &leader.setting));
    }
    // What it had when it was cut off it may still write down as a snapshot of its own.
    let own = leader.committed + OWN;
    let decided = decide_without(broker, rng, &leader).await;
    // It may have been further than was known.
    let is_left_behind = decided && snapshot_above(node, own).is_none();
    let slow_ms = rng.between(20, 200);
    let _slow = node.machine.slow_down(slow_ms);
    for (from, to) in ways {
        broker.net.heal(from, to);
    }
    let mut proof = None;
    if is_left_behind && let Some(path) = received(node, own).await {
        tokio::time::sleep(rng.millis(0, slow_ms)).await;
        let crashed = node.crash(Crash::Killed, rng.millis(0, 1_000));
        let went = crashed.proof();
        proof = went.map(|went| format!("{} was received: {went}", path.display()));
    }
    broker.struck_by(name, format!("n{}", led + 1), proof);
}

/// Has the others decide [`TOGETHER`] entries; whether they did. Other faults may take their majority for a while.
async fn decide_without(broker: &Broker, rng: &SeededRng, leader: &Leader) -> bool {
    let others = (0..broker.nodes.len()).filter(|other| *other != leader.place);
    let others: Vec<_> = others.collect();
    let (mut asked, mut decided) = (JoinSet::new(), 0);
    for _ in 0..TOGETHER_TRIES {
        let other = others[rng.place(others.len())];
        asked.spawn_local(set(&broker.nodes[other], &leader.setting));
        tokio::time::sleep(rng.millis(20, 60)).await;
        while let Some(answer) = asked.try_join_next() {
            decided += usize::from(answer.unwrap_or(false));
        }
        if decided >= TOGETHER {
            return true;
        }
    }
    false
}

/// Waits for a whole snapshot of the cluster's own group, under whatever name, that stands above `own`.
async fn received(node: &Node, own: u64) -> Option<PathBuf> {
    let deadline = Instant::now() + SENT_WITHIN;
    while Instant::now() < deadline {
        if let Some(path) = snapshot_above(node, own) {
            return Some(path);
        }
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    None
}

fn snapshot_above(node: &Node, own: u64) -> Option<PathBuf> {
    let disk = node.disk();
    let files = disk.files().into_iter().map(|(path, _)| path);
    let mut above = files.filter(|path| index(path).is_some_and(|index| index > own));
    above.find(|path| is_whole(&disk, path).unwrap_or(false))
}

/// Where a snapshot of the cluster's own group stands, by the name of its file.
fn index(path: &Path) -> Option<u64> {
    let name = path.strip_prefix(DATA).ok()?;
    let name = name.strip_prefix("node/snapshots").ok()?.to_str()?;
    name.strip_prefix("0-")?.split('.').next()?.parse().ok()
}

fn is_whole(disk: &MemoryDisk, path: &Path) -> std::io::Result<bool> {
    let file = disk.open(path)?;
    let Some(at) = file.length()?.checked_sub(END.len() as u64) else {
        return Ok(false);
    };
    let mut end = [0; END.len()];
    file.read_at(&mut end, at)?;
    Ok(end == END)
}
