//! What each kind of fault does to processes, disks, calendars and ways, and what proves that it did.
//!
//! Invariant: a fault is told once its effect was seen; one that had none is counted apart, and is no fault of the
//! history.

use std::{cell::Cell, sync::Arc, time::Duration};

use halley_env::{Disk as _, Rng as _};

use crate::{
    broker::Broker,
    lineage::DATA,
    net::KEEP_ALIVE,
    node::{FREE_MIN, ROOMY},
    process::Crash,
    seeded::SeededRng,
    storm::Fault,
    witness,
};

/// Parts of the cluster lose each other for a while.
pub(crate) async fn part(
    broker: &Broker,
    rng: &SeededRng,
    name: &'static str,
    fault: Fault,
    (a, b): (usize, usize),
) {
    let one_side: Vec<bool> = broker.nodes.iter().map(|_| rng.chance(50)).collect();
    let ways = match fault {
        Fault::Cut => vec![(a, b), (b, a)],
        Fault::OneWay => vec![(a, b)],
        Fault::Split => ways(broker, |from, to| one_side[from] != one_side[to]),
        Fault::Bridge => ways(broker, |from, to| {
            one_side[from] != one_side[to] && from != a && to != a
        }),
        _ => {
            let Some(led) = leader(broker, rng, a).await else {
                return;
            };
            ways(broker, |from, to| from == led || to == led)
        }
    };
    if ways.is_empty() {
        return;
    }
    let told: Vec<_> = ways
        .iter()
        .map(|(from, to)| format!("n{}>n{}", from + 1, to + 1))
        .collect();
    // At times long enough for leaderships to move to whoever is in contact with most.
    let longest = if rng.chance(25) { 16_000 } else { 6_000 };
    let stopped = cut(broker, &ways, rng.millis(100, longest)).await;
    let proof = (stopped > 0).then(|| format!("messages were stopped {stopped} times"));
    broker.struck_by(name, told.join(" "), proof);
}

/// The leader of a group, as far as replica `a` knows.
pub(crate) async fn leader(broker: &Broker, rng: &SeededRng, a: usize) -> Option<usize> {
    let groups = broker.nodes[a].status().await?.groups;
    let leaders: Vec<_> = groups
        .into_iter()
        .filter_map(|group| group.leader)
        .collect();
    let leader = leaders.get(rng.place(leaders.len().max(1)))?;
    let mut nodes = broker.nodes.iter();
    nodes.position(|node| format!("{node:?}") == *leader)
}

/// A leader is cut off; the first who is seen in the next term loses power, at times with all others.
pub(crate) async fn strike_voter(broker: &Broker, rng: &SeededRng, name: &'static str, a: usize) {
    let Some(led) = leader(broker, rng, a).await else {
        return;
    };
    let ways = ways(broker, |from, to| from == led || to == led);
    for (from, to) in &ways {
        broker.net.cut(*from, *to);
    }
    if let Some(voter) = witness::election(broker, led).await {
        let all = rng.chance(30);
        for (index, node) in broker.nodes.iter().enumerate() {
            if index == voter || all && index != led {
                let crashed = node.crash(Crash::PowerLost, rng.millis(0, 1_000));
                let proof = crashed.proof();
                let proof = proof.map(|proof| format!("n{} had begun a term: {proof}", voter + 1));
                broker.struck_by(name, format!("n{}", index + 1), proof);
            }
        }
    } else {
        broker.struck_by(name, format!("n{}", led + 1), None);
    }
    for (from, to) in ways {
        broker.net.heal(from, to);
    }
}

/// All ways between replicas that are meant.
pub(crate) fn ways(broker: &Broker, meant: impl Fn(usize, usize) -> bool) -> Vec<(usize, usize)> {
    let all = 0..broker.nodes.len();
    let pairs = all
        .clone()
        .flat_map(|from| all.clone().map(move |to| (from, to)));
    pairs
        .filter(|(from, to)| from != to && meant(*from, *to))
        .collect()
}

/// Every piece of work of its disk takes long for a while.
pub(crate) async fn slow_disk(broker: &Broker, rng: &SeededRng, name: &'static str, a: usize) {
    // At times long enough for the replica to step back, never for it to end.
    let slow_ms = match rng.chance(15) {
        true => rng.between(6_000, 10_000),
        false => rng.between(2, 400),
    };
    let machine = &broker.nodes[a].machine;
    let before = machine.slowed();
    let slow = machine.slow_down(slow_ms);
    tokio::time::sleep(rng.millis(100, 4_000)).await;
    drop(slow);
    let late = machine.slowed() - before;
    // The fault is not over before the last piece that it holds has been done.
    tokio::time::sleep(Duration::from_millis(slow_ms)).await;
    let proof = (late > 0).then(|| format!("{late} pieces of work were late"));
    broker.struck_by(name, format!("n{} {slow_ms} ms", a + 1), proof);
}

/// Its disk has little or no room for a while.
pub(crate) async fn fill_disk(broker: &Broker, rng: &SeededRng, name: &'static str, a: usize) {
    let node = &broker.nodes[a];
    if node.suffering() {
        return;
    }
    node.suffers(true);
    let free = rng.between(0, 2 * FREE_MIN);
    node.disk().fill(free);
    let space = node.disk().space(DATA.as_ref()).ok();
    let space = space.filter(|_| node.process().is_some());
    let proof = space.map(|space| format!("{} bytes are free", space.available));
    broker.struck_by(name, format!("n{} with {free} bytes left", a + 1), proof);
    tokio::time::sleep(rng.millis(100, 4_000)).await;
    // It may be another disk by now.
    node.disk().set_capacity(ROOMY);
    tokio::time::sleep(Duration::from_millis(500)).await;
    node.disk().set_capacity(ROOMY);
    node.suffers(false);
}

/// A process is stopped, a leader's as often as not, and goes on with what it believed. Whoever is connected to it gives
/// up after a while.
pub(crate) async fn pause(broker: &Broker, rng: &SeededRng, name: &'static str, a: usize) {
    let led = if rng.chance(50) {
        leader(broker, rng, a).await
    } else {
        None
    };
    let a = led.unwrap_or(a);
    let node = &broker.nodes[a];
    let Some(process) = node.process() else {
        return;
    };
    if !process.stops() {
        return;
    }
    let (disk, operations) = (node.disk(), node.disk().operations());
    let time = rng.millis(100, 5_000);
    tokio::time::sleep(time.min(KEEP_ALIVE)).await;
    if time > KEEP_ALIVE {
        let others = (0..broker.nodes.len()).filter(|other| *other != a);
        others.for_each(|other| broker.net.break_between(a, other));
        node.links().iter().for_each(|link| link.break_off());
        tokio::time::sleep(time - KEEP_ALIVE).await;
    }
    if Arc::ptr_eq(&disk, &node.disk()) && disk.operations() != operations {
        let what = format!("{node:?} was stopped, and its disk went on: the simulation is wrong");
        broker.recorder.breach(what);
    }
    node.lineage.stalled();
    let held = process.goes_on();
    let proof = (held > 0).then(|| format!("a task was held up {held} times"));
    let target = format!("n{} for {} ms", a + 1, time.as_millis());
    broker.struck_by(name, target, proof);
}

/// Its calendar is wrong by more than one clock alone may move the time. One at a time: two that are wrong alike
/// are a majority of three.
pub(crate) async fn step_clock(broker: &Broker, rng: &SeededRng, name: &'static str, a: usize) {
    if broker.stepped.replace(true) {
        return;
    }
    let off_ms = i64::try_from(rng.between(11_000, 3_600_000)).expect("an hour");
    let off_ms = if rng.chance(50) { off_ms } else { -off_ms };
    broker.recorder.calendar_stepped();
    let machine = &broker.nodes[a].machine;
    let before = machine.misread();
    machine.set_off(off_ms);
    tokio::time::sleep(rng.millis(100, 5_000)).await;
    machine.set_off(0);
    broker.stepped.set(false);
    let wrong = machine.misread() - before;
    let proof = (wrong > 0).then(|| format!("it was read {wrong} times"));
    broker.struck_by(name, format!("n{} by {off_ms} ms", a + 1), proof);
}

/// The edges lose their cables to one replica, or to all.
pub(crate) async fn pull_cables(broker: &Broker, rng: &SeededRng, name: &'static str, one: usize) {
    let all = rng.chance(40);
    let to = if all {
        "all".to_owned()
    } else {
        format!("n{}", one + 1)
    };
    let nodes = broker.nodes.iter().enumerate();
    let nodes = nodes.filter(|(index, _)| all || *index == one);
    let nodes: Vec<_> = nodes.map(|(_, node)| node).collect();
    let links = || nodes.iter().flat_map(|node| node.links());
    let lost = || links().map(|link| link.lost()).sum::<u64>();
    let before = lost();
    links().for_each(|link| link.pull());
    tokio::time::sleep(rng.millis(0, 1_500)).await;
    links().for_each(|link| link.plug());
    let lost = lost() - before;
    let proof = (lost > 0).then(|| format!("{lost} calls and streams were lost"));
    broker.struck_by(name, to, proof);
}

/// One, most or all of the replicas go at once.
pub(crate) fn crash(
    broker: &Broker,
    rng: &SeededRng,
    name: &'static str,
    fault: Fault,
    first: usize,
) {
    let nodes = broker.nodes.len();
    let count = match rng.below(10) {
        0..6 => 1,
        6..8 => nodes.div_ceil(2),
        _ => nodes,
    };
    let crash = if fault == Fault::Power {
        Crash::PowerLost
    } else {
        Crash::Killed
    };
    for index in (first..first + count).map(|index| index % nodes) {
        let crashed = broker.nodes[index].crash(crash, rng.millis(0, 4_000));
        broker.struck_by(name, format!("n{}", index + 1), crashed.proof());
    }
}

/// All replicas go at once, for longer than keys and sessions are remembered.
pub(crate) async fn outage(broker: &Broker, time: Duration) {
    for (index, node) in broker.nodes.iter().enumerate() {
        let crashed = node.crash(Crash::Killed, time);
        broker.struck_by("outage", format!("n{}", index + 1), crashed.proof());
    }
    tokio::time::sleep(time).await;
}

/// The disk fails, and the process must end; idle, it may not notice.
pub(crate) async fn fail_disk(broker: &Broker, rng: &SeededRng, name: &'static str, a: usize) {
    let node = &broker.nodes[a];
    let operations = rng.below(60);
    let ends = node.gave_up.borrow().len();
    node.fail_disk(operations);
    let left = Cell::new(300);
    while node.fails() && left.replace(left.get() - 1) > 0 {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    if node.fails() {
        node.crash(Crash::Killed, rng.millis(0, 2_000));
    }
    let why = node.gave_up.borrow().get(ends).cloned();
    let proof = why.map(|why| format!("it ended: {why}"));
    let target = format!("n{} after {operations} operations", a + 1);
    broker.struck_by(name, target, proof);
}

/// What one replica tells another takes long for a while.
pub(crate) async fn slow_way(
    broker: &Broker,
    rng: &SeededRng,
    name: &'static str,
    (a, b): (usize, usize),
) {
    let slow_ms = rng.between(20, 800);
    let before = broker.net.late(a, b);
    broker.net.slow(a, b, slow_ms);
    tokio::time::sleep(rng.millis(100, 5_000)).await;
    broker.net.speed_up(a, b, slow_ms);
    let late = broker.net.late(a, b) - before;
    let proof = (late > 0).then(|| format!("{late} messages were late"));
    let target = format!("n{} hears n{} {slow_ms} ms late", b + 1, a + 1);
    broker.struck_by(name, target, proof);
}

/// The connections between two replicas break.
pub(crate) async fn break_way(broker: &Broker, name: &'static str, (a, b): (usize, usize)) {
    let before = broker.net.ended(a, b);
    broker.net.break_between(a, b);
    // Whoever uses them finds out before any time passes.
    tokio::time::sleep(Duration::from_millis(1)).await;
    let ended = broker.net.ended(a, b) - before;
    let proof = (ended > 0).then(|| format!("{ended} streams and questions broke"));
    broker.struck_by(name, format!("n{} and n{}", a + 1, b + 1), proof);
}

/// How often a cut of these ways for a while stopped a message.
async fn cut(broker: &Broker, ways: &[(usize, usize)], time: Duration) -> u64 {
    let before = broker.net.stopped(ways);
    for (from, to) in ways {
        broker.net.cut(*from, *to);
    }
    tokio::time::sleep(time).await;
    for (from, to) in ways {
        broker.net.heal(*from, *to);
    }
    broker.net.stopped(ways) - before
}
