//! Replicas on disks in memory and a network in memory, under paused time.

mod hang;
mod leaders;
pub(crate) mod logged;
pub(crate) mod net;
pub(crate) mod offers;
pub(crate) mod pause;

use std::{
    ops::Range,
    path::PathBuf,
    sync::{
        Arc, Mutex,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use halley_env::{BoxFuture, Clock, Env, InlineSpawn, MemoryDisk, Rng, SystemClock};
use halley_log::{Group, PublishError, Publisher, ShardLog};
use halley_replica::{Addresses, Bootstrap, DiskBounds, Keeping, Replica, ReplicaConfig, Timing};
use halley_shard::{ChannelName, Content, Publication, Settings, ShardCount};

use net::{Cable, Net};

/// A seeded generator (splitmix64).
#[derive(Debug)]
pub(crate) struct Seeded(AtomicU64);

impl Seeded {
    pub(crate) fn new(seed: u64) -> Arc<Self> {
        Arc::new(Self(AtomicU64::new(seed)))
    }
}

impl Rng for Seeded {
    fn fill(&self, bytes: &mut [u8]) {
        for chunk in bytes.chunks_mut(8) {
            let state = self.0.fetch_add(0x9e37_79b9_7f4a_7c15, Ordering::Relaxed);
            let mut z = state.wrapping_add(0x9e37_79b9_7f4a_7c15);
            z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
            z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
            chunk.copy_from_slice(&(z ^ (z >> 31)).to_le_bytes()[..chunk.len()]);
        }
    }
}

/// The `usual` seeds, unless `HALLEY_TEST_SEEDS=FROM..TO` names others.
pub(crate) fn seeds(usual: Range<u64>) -> Range<u64> {
    let Ok(seeds) = std::env::var("HALLEY_TEST_SEEDS") else {
        return usual;
    };
    let (from, to) = seeds.split_once("..").expect("FROM..TO");
    from.parse().expect("a number")..to.parse().expect("a number")
}

pub(crate) fn env(seed: u64) -> Env {
    Env {
        clock: Arc::new(SystemClock::new()),
        rng: Seeded::new(seed),
        spawn: Arc::new(InlineSpawn),
    }
}

/// The machine's clocks, the wall clock so many milliseconds ahead.
#[derive(Debug)]
struct Ahead {
    clock: SystemClock,
    ms: Arc<AtomicU64>,
}

impl Clock for Ahead {
    fn monotonic(&self) -> Duration {
        self.clock.monotonic()
    }

    fn wall_ms(&self) -> u64 {
        self.clock.wall_ms() + self.ms.load(Ordering::Relaxed)
    }

    fn sleep(&self, duration: Duration) -> BoxFuture<'static, ()> {
        self.clock.sleep(duration)
    }
}

/// One place where a replica runs, stops, and runs again on the same disk.
#[derive(Debug)]
pub(crate) struct Place {
    pub(crate) name: String,
    pub(crate) disk: Arc<MemoryDisk>,
    pub(crate) replica: Option<Arc<Replica>>,
    /// Why it ended by itself.
    pub(crate) ended: Arc<Mutex<Vec<String>>>,
    /// How far its wall clock is ahead, in milliseconds.
    pub(crate) ahead_ms: Arc<AtomicU64>,
    pub(crate) hang: hang::Hang,
    starts: u64,
}

impl Place {
    /// One with an empty disk, nobody running.
    fn new(name: &str) -> Self {
        Self {
            name: name.to_owned(),
            disk: MemoryDisk::new(),
            replica: None,
            ended: Arc::default(),
            ahead_ms: Arc::default(),
            hang: hang::Hang::default(),
            starts: 0,
        }
    }
}

/// The replicas of one test.
#[derive(Debug)]
pub(crate) struct Cluster {
    pub(crate) net: Arc<Net>,
    pub(crate) places: Vec<Place>,
    members: Vec<String>,
    seed: u64,
    /// Publishers so far.
    publishers: AtomicU64,
    pub(crate) shards: u16,
    pub(crate) settings: Settings,
    pub(crate) replace_after: Duration,
    pub(crate) keeping: Keeping,
    pub(crate) disk: DiskBounds,
}

impl Cluster {
    /// `count` places with empty disks, nobody running.
    pub(crate) fn new(count: usize, seed: u64) -> Self {
        let members: Vec<_> = (1..=count).map(|index| format!("n{index}")).collect();
        Self {
            net: Net::new(Duration::from_millis(1)),
            places: members.iter().map(|name| Place::new(name)).collect(),
            members,
            seed,
            publishers: AtomicU64::new(0),
            shards: 2,
            settings: Settings::default(),
            replace_after: Duration::from_secs(60),
            keeping: Keeping {
                segment_bytes: 2 * 1024 * 1024,
                ..Keeping::default()
            },
            disk: DiskBounds {
                ballast_max: 0,
                free_min: 0,
            },
        }
    }

    /// Another place, for one who is no member at first.
    pub(crate) fn add(&mut self) -> usize {
        let name = format!("n{}", self.places.len() + 1);
        self.places.push(Place::new(&name));
        self.places.len() - 1
    }

    pub(crate) fn address(&self, index: usize) -> String {
        format!("{}:7400", self.places[index].name)
    }

    pub(crate) async fn start(&mut self, index: usize) {
        self.try_start(index).await.expect("it starts");
    }

    pub(crate) async fn try_start(
        &mut self,
        index: usize,
    ) -> Result<(), halley_replica::StartError> {
        let peers = self.members.iter().map(|name| format!("{name}:7400"));
        let address = self.address(index);
        let place = &mut self.places[index];
        place.starts += 1;
        let config = ReplicaConfig {
            name: place.name.clone(),
            addresses: Addresses {
                peer: address.clone(),
                ..Addresses::default()
            },
            data: "/data".into(),
            bootstrap: Bootstrap {
                members: self.members.clone(),
                shards: ShardCount::new(self.shards).expect("a count"),
                settings: self.settings.clone(),
            },
            peers: peers.collect(),
            timing: Timing::default(),
            replace_after: self.replace_after,
            disk: self.disk,
            keeping: self.keeping,
            reading: Arc::default(),
            catalogue: false,
        };
        let seed = self.seed * 1_000 + place.starts * 10 + index as u64;
        let cable = Cable {
            net: Arc::clone(&self.net),
            own: address.clone(),
        };
        let ended = Arc::clone(&place.ended);
        let fatal = Arc::new(move |why: String| ended.lock().expect("a list").push(why));
        let disk = pause::PausingDisk(Arc::clone(&place.disk), place.hang.pause.clone());
        let disk = Arc::new(disk);
        let clock = Ahead {
            clock: SystemClock::new(),
            ms: Arc::clone(&place.ahead_ms),
        };
        let env = Env {
            clock: Arc::new(clock),
            spawn: Arc::new(place.hang.clone()),
            ..env(seed)
        };
        let started = Replica::start(config, env, disk, Arc::new(cable), fatal);
        let replica = started.await?;
        self.net.plug(&address, replica.answering());
        place.replica = Some(replica);
        Ok(())
    }

    /// Starts all at once.
    pub(crate) async fn start_all(&mut self) {
        for index in 0..self.places.len() {
            self.start(index).await;
        }
    }

    /// Ends a replica cleanly.
    pub(crate) async fn stop(&mut self, index: usize) {
        self.net.unplug(&self.address(index));
        let replica = self.places[index].replica.take().expect("it runs");
        replica.close().await;
    }

    /// Cuts its power: what was not synced may be gone.
    pub(crate) async fn cut_power(&mut self, index: usize) {
        self.net.unplug(&self.address(index));
        let rng = Seeded::new(self.seed ^ self.places[index].starts);
        let place = &mut self.places[index];
        place.disk.fail_after(0);
        let replica = place.replica.take().expect("it runs");
        replica.close().await;
        drop(replica);
        place.disk.power_cut(rng.as_ref());
        // A log without power has failed, which is no news.
        place.ended.lock().expect("a list").clear();
    }

    /// Waits until a replica serves every shard and the cluster's settings are in all of them.
    pub(crate) async fn served(&self, index: usize) {
        let replica = self.places[index].replica.as_ref().expect("it runs");
        let served = async {
            loop {
                tokio::time::sleep(Duration::from_millis(50)).await;
                let checks = replica.checks();
                if checks.iter().all(|check| check.ok) {
                    return;
                }
            }
        };
        let served = tokio::time::timeout(Duration::from_secs(60), served).await;
        assert!(served.is_ok(), "not served: {:?}", replica.checks());
        // Leaders bring settings in once a second.
        tokio::time::sleep(Duration::from_secs(3)).await;
    }

    /// Three replicas of one shard, each of which serves.
    pub(crate) async fn three(seed: u64) -> Self {
        let mut cluster = Self::new(3, seed);
        cluster.shards = 1;
        cluster.start_all().await;
        for index in 0..3 {
            cluster.served(index).await;
        }
        cluster
    }

    pub(crate) fn replica(&self, index: usize) -> &Replica {
        self.places[index].replica.as_ref().expect("it runs")
    }

    pub(crate) fn is_ready(&self, index: usize) -> bool {
        self.replica(index).checks().iter().all(|check| check.ok)
    }

    pub(crate) fn log(&self, index: usize) -> Arc<dyn ShardLog> {
        let replica = self.places[index].replica.as_ref().expect("it runs");
        Arc::clone(replica) as _
    }

    /// Publishes one event with so many bytes of data at a replica; its offset.
    pub(crate) async fn publish(&self, index: usize, bytes: usize) -> u64 {
        let published = self.publish_to(index, "/a", bytes).await;
        published.expect("it is stored")
    }

    /// The same to `channel`, where it may fail.
    pub(crate) async fn publish_to(
        &self,
        index: usize,
        channel: &str,
        bytes: usize,
    ) -> Result<u64, PublishError> {
        let publication = Publication {
            channel: ChannelName::parse(channel).expect("a name"),
            content: Content {
                content_type: "text/plain".into(),
                data: vec![b'x'; bytes].into(),
                ..Content::default()
            },
            key: None,
        };
        let published = self
            .publisher(index)
            .publish(vec![publication], Duration::from_secs(10))
            .await;
        let published = published.into_iter().next().expect("one result");
        Ok(published?.0.offset.get())
    }

    /// A new publisher at that replica, with ids of its own.
    pub(crate) fn publisher(&self, index: usize) -> Publisher {
        let seed = 99 + self.publishers.fetch_add(1, Ordering::Relaxed);
        Publisher::new(self.log(index), env(seed))
    }

    /// The first shard, as a replica sees it.
    async fn first_shard(&self, index: usize) -> Group {
        let replica = self.places[index].replica.as_ref().expect("it runs");
        let status = replica.admin().status(Duration::from_secs(5)).await;
        let mut groups = status.expect("it has a cluster").groups;
        groups.swap_remove(1)
    }

    /// Which replica leads the first shard, as the first one has heard.
    pub(crate) async fn leader(&self) -> usize {
        loop {
            let leader = self.first_shard(0).await.leader;
            let mut places = self.places.iter();
            if let Some(index) = places.position(|place| Some(&place.name) == leader.as_ref()) {
                return index;
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }

    /// How often the first shard has begun to look for a leader, as the first replica has heard.
    pub(crate) async fn term(&self) -> u64 {
        self.first_shard(0).await.term
    }

    /// Entries of the first shard that a replica lacks, as its leader knows.
    pub(crate) async fn lacks(&self, leader: usize, index: usize) -> u64 {
        let progress = self.first_shard(leader).await.progress;
        let name = &self.places[index].name;
        let known = progress.iter().find(|one| one.name == *name);
        known.expect("it leads").lag
    }

    /// Files below `directory` at a place.
    pub(crate) fn files(&self, index: usize, directory: &str) -> Vec<PathBuf> {
        let files = self.places[index].disk.files().into_iter();
        let files = files.map(|(path, _)| path);
        files.filter(|path| path.starts_with(directory)).collect()
    }

    /// Snapshots of the first shard at a place whose names end so, oldest first.
    fn of_first_shard(&self, index: usize, end: &str) -> Vec<PathBuf> {
        let mut files = self.files(index, "/data/node/snapshots/");
        files.retain(|path| {
            let name = path.file_name().map(|name| name.to_string_lossy());
            name.is_some_and(|name| name.starts_with("1-") && name.ends_with(end))
        });
        files
    }

    /// The first shard's whole snapshots at a place, oldest first.
    pub(crate) fn snapshots(&self, index: usize) -> Vec<PathBuf> {
        self.of_first_shard(index, ".snapshot")
    }

    /// The same that are being written.
    pub(crate) fn unfinished(&self, index: usize) -> Vec<PathBuf> {
        self.of_first_shard(index, ".tmp")
    }

    pub(crate) fn assert_nobody_ended(&self) {
        for place in &self.places {
            let ended = place.ended.lock().expect("a list");
            assert!(ended.is_empty(), "{}: {ended:?}", place.name);
        }
    }
}
