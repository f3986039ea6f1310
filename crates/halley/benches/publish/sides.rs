//! Who takes turns, what each is asked to do, and what came of it.

use std::{
    fmt,
    path::{Path, PathBuf},
    time::Duration,
};

use crate::{
    floor, grpc_floor, halley,
    jetstream::{self, Syncs},
    load::{By, Shape},
    support::At,
};

/// One of those that are compared.
pub(crate) enum Side {
    /// This Halley, or another program.
    Halley(Option<PathBuf>),
    /// Two files that are written and synced, and nothing else.
    Floor,
    /// The same with gRPC to the leader and to its follower.
    GrpcFloor,
    /// Three `nats-server`.
    JetStream(Syncs),
}

impl fmt::Display for Side {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Halley(None) => f.pad("Halley"),
            Self::Halley(Some(program)) => f.pad(&program.to_string_lossy()),
            Self::Floor => f.pad("floor"),
            Self::GrpcFloor => f.pad("floor with gRPC"),
            Self::JetStream(Syncs::Later) => f.pad("JetStream"),
            Self::JetStream(Syncs::Always) => f.pad("JetStream that syncs"),
        }
    }
}

impl Side {
    /// Begins anew, does every row it can, and ends.
    pub(crate) fn turn(&self, root: &Path, time: Duration) -> Vec<(Row, Measured)> {
        match self {
            Self::Halley(program) => halley::turn(program.as_deref(), root, time),
            Self::Floor => floor::turn(floor::measure, root, time),
            Self::GrpcFloor => floor::turn(grpc_floor::measure, root, time),
            Self::JetStream(syncs) => jetstream::turn(*syncs, root, time),
        }
    }
}

/// A way to publish.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Row {
    /// One publisher with one publish in flight.
    Single(At),
    /// So many publishers, over all nodes, with so many publishes in flight each.
    Stream(usize, usize),
    /// So many kept connections of HTTP, one publish at a time on each.
    Http(usize, At),
    /// At half of what 16 × 64 gives.
    Paced,
}

/// Publishers, and publishes that each has in flight.
pub(crate) const SHAPES: [(usize, usize); 2] = [(16, 1), (16, 64)];

impl Row {
    /// What the publishers do.
    pub(crate) fn shape((publishers, in_flight): (usize, usize)) -> Shape {
        Shape {
            publishers,
            in_flight,
            channels: 1_000,
            by: By::Streams,
        }
    }
}

impl fmt::Display for Row {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let node = |at: &At| match at {
            At::Leader => "the leader",
            At::Follower => "a follower",
        };
        f.pad(&match self {
            Self::Single(at) => format!("1 publisher x 1, at {}", node(at)),
            Self::Stream(publishers, in_flight) => {
                format!("{publishers} publishers x {in_flight} in flight")
            }
            Self::Http(connections, at) => {
                format!("HTTP, {connections} connections to {}", node(at))
            }
            Self::Paced => "at half load, 16 publishers".to_owned(),
        })
    }
}

/// What a row came to.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Measured {
    /// Publishes a second, and the nodes' processor time for each.
    Rate(f64, Duration),
    /// From when a publish was due until it was acknowledged: median and 99th in a hundred.
    Wait(Duration, Duration),
}

impl fmt::Display for Measured {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Rate(rate, cpu) => write!(f, "{rate:>8.0}/s, {:>6} us CPU", cpu.as_micros()),
            Self::Wait(median, late) => write!(f, "p50 {median:.1?}, p99 {late:.1?}"),
        }
    }
}

fn middle<T: Copy + PartialOrd>(values: impl Iterator<Item = T>) -> T {
    let mut values: Vec<T> = values.collect();
    values.sort_by(|one, other| one.partial_cmp(other).expect("numbers"));
    values[values.len() / 2]
}

/// Each figure's median.
pub(crate) fn median(results: &[Measured]) -> Measured {
    let pair = |result: &Measured| match *result {
        Measured::Rate(rate, cpu) => (rate, cpu),
        Measured::Wait(median, late) => (median.as_secs_f64(), late),
    };
    let first = middle(results.iter().map(|result| pair(result).0));
    let second = middle(results.iter().map(|result| pair(result).1));
    match results[0] {
        Measured::Rate(..) => Measured::Rate(first, second),
        Measured::Wait(..) => Measured::Wait(Duration::from_secs_f64(first), second),
    }
}

/// Processor time that these processes have used.
pub(crate) fn processor_time(processes: &[i32]) -> Duration {
    let ticks = processes.iter().map(|pid| {
        let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).expect("the node runs");
        let (_, fields) = stat.rsplit_once(')').expect("a name in brackets");
        let fields = fields.split_whitespace().skip(11).take(2);
        let counted = fields.map(|field| field.parse::<u64>().expect("a number"));
        counted.sum::<u64>()
    });
    // The kernel counts in hundredths of a second.
    Duration::from_millis(ticks.sum::<u64>() * 10)
}
