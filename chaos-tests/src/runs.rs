//! The runs that there are: what each is for, which faults it deals, and under which load.
//!
//! Invariant: every run is judged by the same checker, whatever becomes of it; a composed run that may skip nothing has
//! struck with every kind of fault by its end.

mod course;
mod drives;
mod witness;

use std::{collections::BTreeSet, path::Path, time::Duration};

use anyhow::{Context as _, bail};
use clap::ValueEnum;

use crate::{
    dice::Dice,
    fault::{ALL, Kind},
    load,
    plan::Plan,
    report,
    story::Stage,
    world::capability::{Matrix, Means},
};

use course::{Course, Drive};
pub(crate) use course::{KEYS_KEPT, SETTLES_WITHIN, terms};
pub use witness::Witness;

/// Newest events of a channel that a run retains, where nothing is meant to be trimmed.
const KEPT: u64 = 200_000;
/// Newest events of `/load/trim/N` that are retained.
const TRIMMED: u64 = 40;
/// More bytes than any channel or shard of a run ever has: only the count of its events trims a channel.
const BYTES_MAX: u64 = 1 << 40;
/// More bytes than the keys of ten minutes of `pressure` have. All its publishers have one address, and use up a client's usual share.
const KEY_BYTES_MAX: u64 = 1 << 32;
/// Room for the logs and snapshots of shards with those keys (docs/disks.md, "How much it needs").
const PRESSURE_DISK_BYTES: u64 = 4 << 30;

/// A kind of run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Which {
    /// All faults, composed, on three nodes and then on five.
    Composed,
    /// The power of all nodes is cut, again and again, under load.
    Power,
    /// The same on disks that claim to have synced and have not: the control, in which something must be found.
    Lying,
    /// One file of a stopped node is damaged, again and again.
    Corruption,
    /// Subscribers move as fast as they can, and are killed off now and then.
    Moves,
    /// More than a node with little of a processor can take, large commands, many snapshots.
    Pressure,
    /// All faults on a cluster of 8 to 16 shards, half of whose subscribers have a session.
    Shards,
}

/// What the command line asks for.
#[derive(Clone, Debug)]
pub struct Wanted {
    /// Which run.
    pub which: Which,
    /// How long faults go on.
    pub time: Duration,
    /// The same as it was given, minutes.
    pub minutes: f64,
    /// What everything is drawn from.
    pub seed: u64,
    /// Only clusters of so many replicas, where a run has several sizes.
    pub size: Option<usize>,
    /// Of each replica, instead of the run's own.
    pub disk_bytes: Option<u64>,
    /// A fault that this machine cannot do is an error.
    pub strict: bool,
}

/// Does it.
///
/// # Errors
/// What was broken, could not be done or did not recover.
pub async fn run(stage: &Stage, wanted: &Wanted) -> anyhow::Result<()> {
    std::fs::create_dir_all(&stage.directory)?;
    let matrix = Matrix::probe(&stage.directory);
    let Some(can) = permitted(&matrix, wanted.strict)? else {
        return Ok(());
    };
    let all: BTreeSet<Kind> = can.iter().copied().collect();
    let mut struck = BTreeSet::new();
    for course in courses(wanted, &can) {
        let owed = all.difference(&struck).copied().collect();
        struck.extend(course.run(stage, owed).await?);
    }
    let missing: Vec<_> = all.difference(&struck).map(|kind| kind.name()).collect();
    if wanted.which == Which::Composed && wanted.strict && !missing.is_empty() {
        bail!("in all its time this run never struck with {missing:?}");
    }
    Ok(())
}

/// Judges a history that was kept.
///
/// # Errors
/// It cannot be read, or breaks a rule.
pub fn judge(path: &Path) -> anyhow::Result<()> {
    let history = load::read_lines(path).with_context(|| path.display().to_string())?;
    report::sound(&report::verdict(&history), &[])
}

/// What is run, one after another.
fn courses(wanted: &Wanted, can: &[Kind]) -> Vec<Course> {
    let seed = wanted.seed;
    match wanted.which {
        Which::Composed => {
            let all = [composed(wanted, 0, 3, can), composed(wanted, 1, 5, can)];
            let fits = |course: &Course| {
                let size = course.plan.replicas;
                wanted.size.is_none_or(|only| only == size)
            };
            all.into_iter().filter(fits).collect()
        }
        Which::Power => vec![power("power", wanted)],
        Which::Lying => vec![Course {
            lying: true,
            ..power("lying", wanted)
        }],
        Which::Corruption => vec![corruption(wanted)],
        Which::Moves => {
            let kinds = [
                Kind::Kill,
                Kind::Restart,
                Kind::Storm,
                Kind::Pause,
                Kind::Reset,
                Kind::Partition,
            ];
            vec![Course {
                plan: Plan {
                    rate: 250,
                    subscribers: 150,
                    channels: 12,
                    ..Plan::of(seed, 3)
                },
                padding_max: Some(256),
                stay_ms: Some((50, 1_200)),
                ..Course::new("moves", wanted, Drive::Storm(kinds.into()))
            }]
        }
        // The load under which openraft #2116 ended cores: snapshots and purges beside appends, on a node that lags.
        Which::Pressure => {
            let kinds = [Kind::Cpu, Kind::Cpu, Kind::Cpu, Kind::Pause, Kind::Delay];
            vec![Course {
                plan: Plan {
                    publishers: 32,
                    rate: 20_000,
                    subscribers: 4,
                    channels: 32,
                    ..Plan::of(seed, 3)
                },
                padding_max: Some(1_024),
                retained: (2_000, 2_000),
                arguments: vec![
                    format!("--retention-client-key-bytes-max={KEY_BYTES_MAX}"),
                    format!("--retention-shard-key-bytes-max={KEY_BYTES_MAX}"),
                ],
                disk_bytes: PRESSURE_DISK_BYTES,
                ..Course::new("pressure", wanted, Drive::Storm(kinds.into()))
            }]
        }
        Which::Shards => vec![shards(wanted, can)],
    }
}

/// Every fault comes upon many leaders and many streams of an edge at once, and sessions read from many shards.
fn shards(wanted: &Wanted, can: &[Kind]) -> Course {
    let shards = Dice::new(wanted.seed, "shards").between(8, 16);
    Course {
        plan: Plan {
            shards: u16::try_from(shards).expect("at most 16"),
            subscribers: 48,
            sessions: 24,
            channels: 64,
            ..Plan::of(wanted.seed, 3)
        },
        ..Course::new("shards", wanted, Drive::Storm(can.to_vec()))
    }
}

/// Every power cut comes upon many publishes on their way.
fn power(name: &'static str, wanted: &Wanted) -> Course {
    Course {
        plan: Plan {
            publishers: 16,
            rate: 3_000,
            subscribers: 8,
            channels: 16,
            ..Plan::of(wanted.seed, 3)
        },
        padding_max: Some(128),
        ..Course::new(name, wanted, Drive::PowerCuts)
    }
}

/// Enough is written that there are several segments of log and snapshots to be damaged: [`drives`] waits for these.
fn corruption(wanted: &Wanted) -> Course {
    Course {
        plan: Plan {
            rate: drives::RATE,
            shards: 1,
            subscribers: 12,
            channels: 8,
            ..Plan::of(wanted.seed, 5)
        },
        padding_max: Some(48 * 1024),
        // What is retained fits into a snapshot that is written and sent in a moment.
        retained: (300, TRIMMED),
        arguments: vec!["--replace-after-seconds=1".to_owned()],
        ..Course::new("corruption", wanted, Drive::Damage)
    }
}

/// All that the machine can do, on one size of cluster, for its half of the time.
fn composed(wanted: &Wanted, part: u64, replicas: usize, can: &[Kind]) -> Course {
    let seed = wanted.seed.wrapping_mul(2).wrapping_add(part);
    Course {
        seed,
        plan: Plan::of(seed, replicas),
        time: wanted.time / 2,
        makes_up: part == 1 || wanted.size.is_some(),
        // Streams are written to together in one half, and each by itself in the other.
        arguments: vec![format!("--streams-together-from={}", 1 - part.min(1))],
        ..Course::new("composed", wanted, Drive::Storm(can.to_vec()))
    }
}

/// The kinds of fault that this machine can do; says what it cannot. `None`: not even a cluster can be run here.
fn permitted(matrix: &Matrix, strict: bool) -> anyhow::Result<Option<Vec<Kind>>> {
    let base = [Means::Root, Means::Namespaces, Means::Tap, Means::PowerCut];
    let lacking = |means: &[Means]| means.iter().find_map(|means| matrix.missing(*means));
    if let Some(why) = lacking(&base) {
        println!("SKIPPED chaos: {why}");
        if strict {
            bail!("chaos cannot be run here: {why}");
        }
        return Ok(None);
    }
    let mut can = Vec::new();
    for kind in ALL {
        match lacking(kind.needs()) {
            None => can.push(*kind),
            Some(why) => println!("SKIPPED chaos fault {}: {why}", kind.name()),
        }
    }
    if strict && can.len() < ALL.len() {
        bail!(
            "{} kinds of fault cannot be done here",
            ALL.len() - can.len()
        );
    }
    Ok(Some(can))
}

/// What tells a cluster to retain so many events of `/load/keep/N` and of `/load/trim/N`, whatever their bytes and age.
fn retention((keep, trim): (u64, u64)) -> Vec<String> {
    vec![
        format!("--retention-events-max={keep}"),
        format!("--retention-bytes-max={BYTES_MAX}"),
        "--retention-age-max-seconds=0".to_owned(),
        format!("--retention-shard-bytes-max={BYTES_MAX}"),
        format!("--retention-rules=/load/trim/*?events_max={trim}"),
    ]
}
