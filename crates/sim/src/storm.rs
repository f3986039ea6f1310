//! Faults for as long as the plan says, then none: what happens to replicas, their disks, and the ways between them.
//!
//! Invariant: when the storm is over, everything that it broke has been mended, and whoever is down comes back.

use std::rc::Rc;

use halley_env::Rng as _;
use tokio::task::JoinSet;

use crate::{
    broker::Broker,
    deposing, lagging,
    losses::{self, Loss},
    raising, receiving,
    seeded::SeededRng,
    strikes,
};

/// A kind of fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    /// Processes are killed; what they wrote is there.
    Kill,
    /// Machines lose power: what was not synced may be gone.
    Power,
    /// A disk fails.
    Disk,
    /// A disk is slow.
    SlowDisk,
    /// A disk is full.
    Full,
    /// A disk is emptied.
    Wipe,
    /// An old copy of a disk is put in its place.
    Old,
    /// A bit of a stopped replica's disk flips.
    Flip,
    /// An operator restarts a replica.
    Restart,
    /// A replica's process is stopped for a while, and goes on as if no time had passed.
    Pause,
    /// The calendar of a replica is wrong.
    Clock,
    /// Nothing passes between two replicas.
    Cut,
    /// Nothing passes from one replica to another; it does the other way.
    OneWay,
    /// Two parts of the cluster do not reach each other.
    Split,
    /// Two parts of the cluster reach each other through one replica only.
    Bridge,
    /// A leader reaches nobody.
    Isolate,
    /// A leader reaches nobody, and who takes part in the election loses power right then.
    Vote,
    /// A leader gets its last answers when another one has been elected.
    Depose,
    /// What one replica tells another takes long.
    Slow,
    /// The connections between two replicas break.
    Break,
    /// An edge is restarted.
    Edge,
    /// The edges lose their upstreams.
    Cable,
    /// A leader that was cut off goes between receiving a snapshot and installing it.
    Install,
    /// A follower falls far behind while its connections hold.
    Lag,
}

/// All kinds, with their names in the figures.
pub(crate) const FAULTS: &[(Fault, &str)] = &[
    (Fault::Kill, "kill"),
    (Fault::Power, "power"),
    (Fault::Disk, "disk"),
    (Fault::SlowDisk, "slow-disk"),
    (Fault::Full, "full"),
    (Fault::Wipe, "wipe"),
    (Fault::Old, "old"),
    (Fault::Flip, "flip"),
    (Fault::Restart, "restart"),
    (Fault::Pause, "pause"),
    (Fault::Clock, "clock"),
    (Fault::Cut, "cut"),
    (Fault::OneWay, "one-way"),
    (Fault::Split, "split"),
    (Fault::Bridge, "bridge"),
    (Fault::Isolate, "isolate"),
    (Fault::Vote, "vote"),
    (Fault::Depose, "depose"),
    (Fault::Slow, "slow"),
    (Fault::Break, "break"),
    (Fault::Edge, "edge"),
    (Fault::Cable, "cable"),
    (Fault::Install, "install"),
    (Fault::Lag, "lag"),
];

/// Blows until it is over and everything is mended.
pub(crate) async fn blow(broker: Rc<Broker>) -> Result<(), String> {
    let rng = Rc::new(SeededRng::new(broker.plan.seed ^ 0x7374_6f72));
    let end = tokio::time::Instant::now() + broker.plan.stormy;
    let mut under_way = JoinSet::new();
    if broker.plan.raises {
        under_way.spawn_local(raising::strike(Rc::clone(&broker)));
    }
    while tokio::time::Instant::now() < end {
        tokio::time::sleep(rng.millis(50, 400)).await;
        if broker.ready() {
            broker.formed.set(true);
        }
        if let Some((fault, name)) = chosen(&broker, &rng) {
            under_way.spawn_local(strike(Rc::clone(&broker), Rc::clone(&rng), fault, name));
        }
    }
    while let Some(struck) = under_way.join_next().await {
        struck.map_err(|error| error.to_string())??;
    }
    if let Some(time) = broker.plan.outage {
        strikes::outage(&broker, time).await;
    }
    broker.net.calm();
    for node in &broker.nodes {
        node.links().iter().for_each(|link| link.calm());
    }
    broker.over.set(true);
    Ok(())
}

/// What happens next, if anything.
fn chosen(broker: &Broker, rng: &SeededRng) -> Option<(Fault, &'static str)> {
    // What needs others, and the calendar, which alone is a majority.
    let alone = |fault| {
        use Fault::{
            Break, Bridge, Clock, Cut, Depose, Flip, Install, Isolate, Lag, Old, OneWay, Slow,
            Split, Vote, Wipe,
        };
        matches!(
            fault,
            Cut | OneWay
                | Slow
                | Break
                | Split
                | Bridge
                | Isolate
                | Vote
                | Depose
                | Wipe
                | Old
                | Flip
                | Clock
                | Install
                | Lag
        )
    };
    let weighed = FAULTS.iter().zip(&broker.plan.weights);
    let weighed: Vec<_> = weighed
        .filter(|((fault, _), _)| broker.nodes.len() > 1 || !alone(*fault))
        .collect();
    let sum: u64 = weighed.iter().map(|(_, weight)| **weight).sum();
    if sum == 0 || !rng.chance(broker.plan.fault_percent) {
        return None;
    }
    let mut drawn = rng.below(sum);
    for (fault, weight) in weighed {
        if drawn < *weight {
            return Some(*fault);
        }
        drawn -= *weight;
    }
    None
}

async fn strike(
    broker: Rc<Broker>,
    rng: Rc<SeededRng>,
    fault: Fault,
    name: &'static str,
) -> Result<(), String> {
    let a = rng.place(broker.nodes.len());
    let b = (a + 1 + rng.place(broker.nodes.len().max(2) - 1)) % broker.nodes.len();
    match fault {
        Fault::Kill | Fault::Power => strikes::crash(&broker, &rng, name, fault, a),
        Fault::Disk => strikes::fail_disk(&broker, &rng, name, a).await,
        Fault::SlowDisk => strikes::slow_disk(&broker, &rng, name, a).await,
        Fault::Full => strikes::fill_disk(&broker, &rng, name, a).await,
        Fault::Wipe => losses::begin(&broker, a, Loss::Wipe, rng.next_u64()),
        Fault::Old => losses::begin(&broker, a, Loss::Old, rng.next_u64()),
        Fault::Flip => losses::begin(&broker, a, Loss::Flip, rng.next_u64()),
        Fault::Restart => {
            let closed = broker.nodes[a].stop(rng.millis(0, 3_000)).await?;
            let proof = closed.then(|| "it handed over and closed its disk".to_owned());
            broker.struck_by(name, format!("n{}", a + 1), proof);
        }
        Fault::Pause => strikes::pause(&broker, &rng, name, a).await,
        Fault::Clock => strikes::step_clock(&broker, &rng, name, a).await,
        Fault::Cut | Fault::OneWay | Fault::Split | Fault::Bridge | Fault::Isolate => {
            strikes::part(&broker, &rng, name, fault, (a, b)).await;
        }
        Fault::Vote => strikes::strike_voter(&broker, &rng, name, a).await,
        Fault::Depose => deposing::strike(&broker, &rng, name, a).await,
        Fault::Slow => strikes::slow_way(&broker, &rng, name, (a, b)).await,
        Fault::Break => strikes::break_way(&broker, name, (a, b)).await,
        Fault::Edge => {
            let index = rng.place(broker.plan.edges);
            broker.restart_edge(index, rng.next_u64()).await;
            let proof = Some("its process went, and another began".to_owned());
            broker.struck_by(name, format!("e{}", index + 1), proof);
        }
        Fault::Cable => strikes::pull_cables(&broker, &rng, name, a).await,
        Fault::Lag => lagging::strike(&broker, &rng, name, a).await,
        Fault::Install => receiving::strike(&broker, &rng, name, a).await,
    }
    Ok(())
}
