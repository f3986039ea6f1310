//! What a seed makes of the cluster: sizes, timing, load, retention, faults.

use std::{fmt, time::Duration};

use halley_log::quotas::QuotaConfig;
use halley_replica::{Keeping, Timing};
use halley_rpc::GrpcConfig;
use halley_shard::{Retention, Settings, ShardCount};

use crate::{seeded::SeededRng, storm::FAULTS};

/// More than the events of a whole run have.
const AMPLE_BYTES: u64 = 64 << 20;
/// The last kinds of [`FAULTS`], `install` and `lag`, need a short log: what seeds each one's own generator, and how many of a
/// hundred runs have it.
const SNAPSHOT_FAULTS: [(u64, u64); 2] = [(0x696e_7374, 25), (0x6c61_6767, 15)];
/// Seeds that are multiples of this have many shards. Such a run takes several times as long as another.
const MANY_SHARDS_EVERY: u64 = 25;
/// Seeds that are multiples of this have clients of `PublishStream`.
const NUMBERED_EVERY: u64 = 7;

/// Everything that is decided before a run begins.
#[derive(Clone, Debug)]
pub(crate) struct Plan {
    /// The seed.
    pub seed: u64,
    /// Replicas: three to five, or one.
    pub replicas: usize,
    /// Edges: one or two.
    pub edges: usize,
    /// Shards of the cluster.
    pub shards: ShardCount,
    /// Heartbeats and elections.
    pub timing: Timing,
    /// How long nothing is heard of a lost disk before it is replaced.
    pub replace_after: Duration,
    /// Retention and channel bounds, small enough that readers fall behind them.
    pub settings: Settings,
    /// Nothing but the count of a channel's events trims it, and no channel is erased.
    pub by_count: bool,
    /// An operator raises that count during the faults.
    pub raises: bool,
    /// Channels that are published to.
    pub channels: u64,
    /// Concurrent publishers.
    pub publishers: u64,
    /// Publishes of each.
    pub publishes: u64,
    /// One in a hundred publishes is followed by an earlier one's repetition, so many times.
    pub again_percent: u64,
    /// Longest pause between two publishes of one publisher, milliseconds.
    pub pause_ms: u64,
    /// Subscribers that hop.
    pub subscribers: u64,
    /// Clients with a session.
    pub sessions: u64,
    /// Longest pause between two readings of history or figures, milliseconds.
    pub read_pause_ms: u64,
    /// Longest one-way delay of the links between replicas and edges, milliseconds.
    pub delay_ms: u64,
    /// Longest one-way delay between replicas, milliseconds.
    pub peer_delay_ms: u64,
    /// Messages lost, in a thousand.
    pub loss: u64,
    /// Questions that arrive twice, in a thousand.
    pub repeats: u64,
    /// How often something bad happens, in a hundred chances.
    pub fault_percent: u64,
    /// How often each kind of fault is chosen, compared to the others ([`crate::storm::FAULTS`]).
    pub weights: Vec<u64>,
    /// What a replica keeps, small enough that files and snapshots come and go.
    pub keeping: Keeping,
    /// One in so many publishes is followed by a deletion; zero: never.
    pub delete_one_in: u64,
    /// How long faults go on.
    pub stormy: Duration,
    /// Of a hundred subscribers, those that read through streams, in cohorts wherever they can.
    pub streamed_percent: u64,
    /// In the end all replicas are gone for so long.
    pub outage: Option<Duration>,
    /// Clients of `PublishStream`.
    pub numbered: Option<Numbered>,
}

/// The clients of `PublishStream`, and what nodes allow them.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Numbered {
    /// How many there are.
    pub clients: u64,
    /// Publishes of each.
    pub publishes: u64,
    /// Those of them that may be unanswered at a time.
    pub in_flight: u64,
    /// How long a node tries to store one.
    pub deadline: Duration,
    /// Of each address at each node.
    pub quotas: QuotaConfig,
}

impl Numbered {
    fn of(rng: &SeededRng) -> Self {
        let quota = |from, to| u32::try_from(rng.now_and_then(30, from, to)).expect("small");
        Self {
            clients: rng.between(1, 3),
            publishes: rng.between(50, 200),
            in_flight: 1 << rng.between(1, 6),
            deadline: match rng.chance(50) {
                true => rng.millis(500, 5_000),
                false => GrpcConfig::default().deadline,
            },
            quotas: QuotaConfig {
                publishes_per_second: quota(10, 100),
                channels_per_minute: quota(8, 30),
                ..QuotaConfig::default()
            },
        }
    }
}

impl Plan {
    /// The plan of a seed.
    pub(crate) fn of(seed: u64) -> Self {
        let mut plan = Self::without_snapshot_faults(seed);
        for (salt, percent) in SNAPSHOT_FAULTS {
            let rng = SeededRng::new(seed ^ salt);
            if !rng.chance(percent) {
                plan.weights.push(0);
                continue;
            }
            plan.weights.push(rng.between(5, 20));
            // Snapshots are sent to whoever was away for a few seconds.
            plan.keeping.log_entries = rng.between(1, 8);
            plan.keeping.snapshot_bytes = 512;
        }
        let rng = SeededRng::new(seed ^ 0x6f75_7461);
        if rng.chance(3) {
            plan.outage = Some(Duration::from_secs(rng.between(21 * 60, 24 * 60)));
        }
        if seed.is_multiple_of(MANY_SHARDS_EVERY) {
            // A cut reaches 3 to 15 revisions then, and several clients of a node need a new one at the same time.
            let rng = SeededRng::new(seed ^ 0x6d61_6e79);
            let shards = u16::try_from(rng.between(8, 16)).expect("at most 16");
            plan.shards = ShardCount::new(shards).expect("8 to 16 shards");
            plan.sessions = 21;
        }
        if seed.is_multiple_of(NUMBERED_EVERY) {
            plan.numbered = Some(Numbered::of(&SeededRng::new(seed ^ 0x6e75_6d62)));
        }
        plan
    }

    /// The same, without weights for [`SNAPSHOT_FAULTS`].
    fn without_snapshot_faults(seed: u64) -> Self {
        let rng = SeededRng::new(seed ^ 0x706c_616e);
        let replicas = match rng.below_100() {
            0..10 => 1,
            10..65 => 3,
            65..80 => 4,
            _ => 5,
        };
        let shards = u16::try_from(rng.between(1, 3)).expect("at most 3");
        let channels = rng.between(1, 24);
        let weights = (SNAPSHOT_FAULTS.len()..FAULTS.len()).map(|_| rng.now_and_then(50, 1, 10));
        let by_count = rng.chance(25);
        Self {
            seed,
            replicas,
            edges: if rng.chance(30) { 2 } else { 1 },
            shards: ShardCount::new(shards).expect("1 to 3 shards"),
            timing: timing(&rng),
            replace_after: rng.millis(2_000, 12_000),
            settings: settings(&rng, channels, by_count),
            by_count,
            raises: by_count && replicas > 1 && SeededRng::new(seed ^ 0x7261_6973).chance(50),
            channels,
            publishers: rng.between(1, 4),
            publishes: rng.between(20, 90),
            again_percent: rng.now_and_then(70, 2, 20),
            pause_ms: rng.between(1, 120),
            subscribers: rng.between(2, 8),
            sessions: 6,
            read_pause_ms: rng.between(50, 800),
            delay_ms: rng.between(0, 80),
            peer_delay_ms: rng.between(0, 20),
            loss: rng.now_and_then(40, 1, 20),
            repeats: rng.now_and_then(50, 1, 100),
            fault_percent: rng.between(0, 60),
            weights: weights.collect(),
            keeping: Keeping {
                segment_bytes: 1 << rng.between(16, 20),
                feed_entries: 1 << rng.between(3, 12),
                log_entries: if rng.chance(60) {
                    rng.between(1, 40)
                } else {
                    1_024
                },
                // Several snapshots of each shard in most runs, so that restarts begin with one.
                snapshot_bytes: 1
                    << if rng.chance(70) {
                        rng.between(9, 13)
                    } else {
                        rng.between(12, 18)
                    },
            },
            delete_one_in: if by_count {
                0
            } else {
                rng.now_and_then(50, 5, 60)
            },
            stormy: rng.millis(2_000, 8_000),
            streamed_percent: match rng.below_100() {
                0..30 => 0,
                30..70 => rng.between(30, 90),
                _ => 100,
            },
            outage: None,
            numbered: None,
        }
    }
}

/// The product's timing as often as one of a quick or a slow network.
fn timing(rng: &SeededRng) -> Timing {
    if rng.chance(50) {
        return Timing::default();
    }
    let heartbeat = rng.between(40, 250);
    let least = heartbeat * rng.between(25, 50) / 10;
    Timing {
        heartbeat: Duration::from_millis(heartbeat),
        election_min: Duration::from_millis(least),
        election_max: Duration::from_millis(least + rng.between(heartbeat / 2, least)),
    }
}

fn settings(rng: &SeededRng, channels: u64, by_count: bool) -> Settings {
    if by_count {
        let retention = Retention {
            events_max: u32::try_from(rng.between(1, 30)).expect("at most 30"),
            bytes_max: AMPLE_BYTES,
            age_max_ms: None,
        };
        return Settings {
            rules: Vec::new(),
            retention,
            shard_bytes_max: AMPLE_BYTES,
            channels_max: u32::try_from(channels).expect("a few channels"),
        };
    }
    let retention = Retention {
        events_max: u32::try_from(rng.between(1, 60)).expect("at most 60"),
        bytes_max: rng.between(300, 20_000),
        age_max_ms: rng.chance(40).then(|| rng.between(500, 20_000)),
    };
    Settings {
        rules: Vec::new(),
        retention,
        shard_bytes_max: rng.between(4_000, 200_000),
        channels_max: u32::try_from(rng.between(channels.div_ceil(2), 60)).expect("at most 60"),
    }
}

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "replicas={} edges={} shards={} channels={} pub={}x{} sub={} heartbeat={}ms delay<={}ms faults={}% keep={} streamed={}%",
            self.replicas,
            self.edges,
            self.shards.get(),
            self.channels,
            self.publishers,
            self.publishes,
            self.subscribers,
            self.timing.heartbeat.as_millis(),
            self.delay_ms,
            self.fault_percent,
            self.settings.retention.events_max,
            self.streamed_percent,
        )?;
        match self.numbered {
            Some(it) => write!(f, " numbered={}x{}", it.clients, it.publishes),
            None => Ok(()),
        }
    }
}
