//! One replica: its disk, its process as it comes and goes, and what clients see of it.
//!
//! Invariant: what a process that has gone would still have said or written is never heard and never on its disk.

use std::{
    cell::{Cell, RefCell},
    fmt,
    rc::Rc,
    sync::Arc,
    time::Duration,
};

use halley_checker::history::Because;
use halley_env::{Clock, Disk, Env, MemoryDisk, Rng as _};
use halley_hub::{Hub, HubConfig};
use halley_log::{ClusterAdmin, ClusterStatus, Publisher, ShardLog};
use halley_replica::{Addresses, Bootstrap, DiskBounds, Replica, ReplicaConfig};
use halley_session::Sessions;
use tokio::time::Instant;

use crate::{
    lineage::{self, DATA, Lineage},
    link::Link,
    net::{Cable, Net, address},
    numbered::Service,
    plan::Plan,
    process::{Crash, Crashed, Process},
    recorder::Recorder,
    seeded::{self, Machine, SeededRng},
    trace::Trace,
};

/// Longest that handing leadership over may take, as in the composed node.
const HAND_OVER_WITHIN: Duration = Duration::from_secs(2);
/// A clean end that takes longer hangs.
const STOP_WITHIN: Duration = Duration::from_secs(60);
/// A status that takes longer is none.
pub(crate) const STATUS_WITHIN: Duration = Duration::from_secs(2);
/// Proposals stop below so many free bytes.
pub(crate) const FREE_MIN: u64 = 256 * 1024;
/// Bytes of a disk on which there is room.
pub(crate) const ROOMY: u64 = 1 << 40;

/// One role of the broker: what readers read and publishers publish through.
#[derive(Clone, Debug)]
pub(crate) struct Role {
    /// Its node in the history.
    pub(crate) node: u32,
    pub(crate) hub: Hub,
    pub(crate) publisher: Publisher,
    pub(crate) sessions: Sessions,
    pub(crate) service: Service,
    /// The process behind it.
    pub(crate) process: Arc<Process>,
    pub(crate) clock: Arc<dyn Clock>,
}

impl Role {
    /// One over `log`.
    pub(crate) fn new(node: u32, log: Arc<dyn ShardLog>, env: Env, process: Arc<Process>) -> Self {
        let hub = Hub::start(Arc::clone(&log), env.clone(), hub_config());
        let publisher = Publisher::new(log, env.clone());
        Self {
            node,
            clock: Arc::clone(&env.clock),
            service: Service::new(hub.clone(), publisher.clone(), env.clone()),
            sessions: Sessions::new(hub.clone(), publisher.clone(), env),
            hub,
            publisher,
            process,
        }
    }
}

#[derive(Clone, Debug)]
struct Running {
    replica: Arc<Replica>,
    role: Role,
    draining: bool,
}

/// One place where a replica runs, stops, and runs again on the same disk.
pub(crate) struct Node {
    index: usize,
    plan: Plan,
    trace: Trace,
    recorder: Recorder,
    net: Arc<Net>,
    /// The ways from the edges to it.
    links: Vec<Arc<Link>>,
    pub(crate) machine: Arc<Machine>,
    rng: SeededRng,
    disk: RefCell<Arc<MemoryDisk>>,
    running: RefCell<Option<Running>>,
    starts: Cell<u64>,
    /// It is about to run.
    starting: Cell<bool>,
    /// What is known of its disk.
    pub(crate) lineage: Lineage,
    /// It is not started again before this.
    down_until: Cell<Instant>,
    /// Nor before its end is complete.
    stopping: Cell<bool>,
    /// Its disk is about to fail or has failed: that it ends is no news.
    failing: Cell<bool>,
    /// What is wrong with its disk, damage and want of room, each counted: that it ends is no news while anything is.
    suffering: Cell<u32>,
    /// Why it ended by itself, its disk being ill.
    pub(crate) gave_up: RefCell<Vec<String>>,
    /// Why it ended by itself without reason.
    pub(crate) fatals: RefCell<Vec<String>>,
}

impl fmt::Debug for Node {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "n{}", self.index + 1)
    }
}

impl Node {
    /// A place with an empty disk, nobody running.
    pub(crate) fn new(
        index: usize,
        plan: Plan,
        trace: Trace,
        recorder: Recorder,
        net: Arc<Net>,
    ) -> Rc<Self> {
        let number = number(index);
        let machine = Machine::new();
        let link = |edge: u64| {
            let seed = plan.seed ^ (0x6c69_6e6b + number + 0x1_0000_0000_0000 * edge);
            Link::new(Arc::new(SeededRng::new(seed)), &plan)
        };
        let edges = plan.edges as u64;
        Rc::new(Self {
            index,
            links: (0..edges).map(link).collect(),
            rng: SeededRng::new(plan.seed ^ (0x6e6f_6465_0000 + number)),
            plan,
            trace,
            recorder,
            net,
            machine,
            disk: RefCell::new(MemoryDisk::with_capacity(ROOMY)),
            running: RefCell::default(),
            starts: Cell::new(0),
            starting: Cell::new(false),
            lineage: Lineage::default(),
            down_until: Cell::new(Instant::now()),
            stopping: Cell::new(false),
            failing: Cell::new(false),
            suffering: Cell::new(0),
            gave_up: RefCell::default(),
            fatals: RefCell::default(),
        })
    }

    /// The ways from the edges to it.
    pub(crate) fn links(&self) -> &[Arc<Link>] {
        &self.links
    }

    /// How many times it was started.
    pub(crate) fn starts(&self) -> u64 {
        self.starts.get()
    }

    /// Its disk as it is now.
    pub(crate) fn disk(&self) -> Arc<MemoryDisk> {
        Arc::clone(&self.disk.borrow())
    }

    /// How an operator reaches it, while it runs.
    pub(crate) fn admin(&self) -> Option<(Arc<dyn ClusterAdmin>, Arc<Process>)> {
        let running = self.running.borrow();
        let running = running.as_ref()?;
        Some((running.replica.admin(), Arc::clone(&running.role.process)))
    }

    /// The cluster as it sees it, while it runs.
    pub(crate) async fn status(&self) -> Option<ClusterStatus> {
        let (admin, process) = self.admin()?;
        let asked = process.does(admin.status(STATUS_WITHIN));
        tokio::time::timeout(STATUS_WITHIN, asked).await.ok()?.ok()
    }

    /// Its groups' terms, while it runs and is not stopped.
    pub(crate) fn terms(&self) -> Option<Vec<(String, u64)>> {
        let running = self.running.borrow();
        let running = running.as_ref()?;
        (!running.role.process.is_stopped()).then(|| running.replica.terms())
    }

    /// An operator replaces `old` by `new` through it, if it runs.
    pub(crate) async fn replace(&self, old: &str, new: &str) {
        let Some((admin, process)) = self.admin() else {
            return;
        };
        let asked = process.does(admin.replace(old, new, STATUS_WITHIN));
        let outcome = tokio::time::timeout(STATUS_WITHIN, asked).await;
        self.say(&format!("is asked to replace {old} by {new}: {outcome:?}"));
    }

    /// Whether something is wrong with its disk.
    pub(crate) fn suffering(&self) -> bool {
        self.suffering.get() > 0
    }

    /// Ends it at once and gives it another disk, which may be an old one put `back`.
    pub(crate) fn swap_disk(&self, disk: Arc<MemoryDisk>, down: Duration, back: bool) {
        self.crash(Crash::Killed, down);
        self.lineage.swapped(&disk, back);
        *self.disk.borrow_mut() = disk;
    }

    /// A disk that nothing but losses of power, failures and want of room have struck is never put aside.
    fn look_aside(&self) {
        if self.lineage.wrongly_aside(&self.disk()) {
            self.recorder.breach(format!(
                "{self:?} puts a disk aside that nobody damaged, at its start {}",
                self.starts.get()
            ));
        }
    }

    /// One thing more is wrong with its disk, or one less: that it ends by itself is no news while anything is.
    pub(crate) fn suffers(&self, suffers: bool) {
        let before = self.suffering.get();
        let now = if suffers { before + 1 } else { before - 1 };
        self.suffering.set(now);
    }

    /// What clients reach, while it runs and is not going down.
    pub(crate) fn role(&self) -> Option<Role> {
        let running = self.running.borrow();
        let running = running.as_ref().filter(|running| !running.draining);
        running.map(|running| running.role.clone())
    }

    /// Its process, while it runs.
    pub(crate) fn process(&self) -> Option<Arc<Process>> {
        let running = self.running.borrow();
        Some(Arc::clone(&running.as_ref()?.role.process))
    }

    /// Its log, while it runs.
    pub(crate) fn log(&self) -> Option<Arc<dyn ShardLog>> {
        let running = self.running.borrow();
        running
            .as_ref()
            .map(|running| Arc::clone(&running.replica) as _)
    }

    /// Whether it says that it counts in a majority.
    pub(crate) fn votes(&self) -> bool {
        let running = self.running.borrow();
        running.as_ref().is_some_and(|running| {
            let mut checks = running.replica.checks().into_iter();
            let vote = checks.find(|check| check.name == "vote");
            vote.expect("a replica says whether it votes").ok
        })
    }

    /// What it waits for to be ready; `None` when it is.
    pub(crate) fn waits_for(&self) -> Option<String> {
        let running = self.running.borrow();
        let Some(running) = running.as_ref() else {
            return Some("does not run".to_owned());
        };
        let checks = running
            .replica
            .checks()
            .into_iter()
            .filter(|check| !check.ok);
        let failed: Vec<_> = checks
            .map(|check| format!("{}: {}", check.name, check.detail))
            .collect();
        (!failed.is_empty()).then(|| failed.join("; "))
    }

    /// Starts it, and again whenever it has ended.
    pub(crate) async fn keep(self: Rc<Self>) {
        loop {
            while self.stopping.get() || Instant::now() < self.down_until.get() {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
            let ended = match self.start().await {
                Ok(None) => None,
                Ok(Some(process)) => {
                    tokio::select! {
                        biased;
                        () = process.gone() => None,
                        why = process.failed() => Some(why),
                    }
                }
                Err(why) => Some(why),
            };
            if let Some(why) = ended {
                self.say(&format!("ends: {why}"));
                let because = if self.failing.get() || self.suffering() {
                    self.gave_up.borrow_mut().push(why);
                    Because::DiskError
                } else {
                    self.fatals.borrow_mut().push(why);
                    Because::Unknown
                };
                self.recorder.ended(self.node(), because);
                let down = self.rng.millis(100, 2_000);
                self.crash(Crash::Killed, down);
            }
        }
    }

    /// `None` when it crashed on its way.
    async fn start(&self) -> Result<Option<Arc<Process>>, String> {
        self.look_aside();
        self.starts.set(self.starts.get() + 1);
        let seed = self.rng.next_u64() ^ number(self.index);
        let process = Arc::<Process>::default();
        let env = seeded::env(&self.machine, &process, seed);
        let told = Arc::clone(&process);
        let fatal = Arc::new(move |why: String| {
            told.fails(why);
        });
        let disk = Arc::clone(&self.disk.borrow());
        let cable = Cable::new(&self.net, self.index, &process);
        self.say("starts");
        let seen = Arc::clone(&disk) as Arc<dyn Disk>;
        let starting = Replica::start(self.config(), env.clone(), seen, cable, fatal);
        self.starting.set(true);
        let replica = process.does(starting).await;
        if !Arc::ptr_eq(&disk, &self.disk.borrow()) {
            return Ok(None);
        }
        self.starting.set(false);
        self.look_aside();
        let replica = replica.map_err(|error| error.to_string())?;
        self.net.plug(self.index, replica.answering(), &process);
        let log: Arc<dyn ShardLog> = Arc::<Replica>::clone(&replica);
        for link in &self.links {
            link.serves(Some((Arc::clone(&log), Arc::clone(&process))));
        }
        let role = Role::new(self.node(), log, env, Arc::clone(&process));
        *self.running.borrow_mut() = Some(Running {
            replica,
            role,
            draining: false,
        });
        Ok(Some(process))
    }

    fn config(&self) -> ReplicaConfig {
        let plan = &self.plan;
        let all = 0..plan.replicas;
        ReplicaConfig {
            name: format!("n{}", self.index + 1),
            addresses: Addresses {
                peer: address(self.index),
                ..Addresses::default()
            },
            data: DATA.into(),
            bootstrap: Bootstrap {
                members: all.clone().map(|index| format!("n{}", index + 1)).collect(),
                shards: plan.shards,
                settings: plan.settings.clone(),
            },
            peers: all.map(address).collect(),
            timing: plan.timing,
            replace_after: plan.replace_after,
            disk: DiskBounds {
                ballast_max: 0,
                free_min: FREE_MIN,
            },
            keeping: plan.keeping,
            reading: Arc::default(),
            catalogue: false,
        }
    }

    /// Ends it at once; it is started again after `down`.
    pub(crate) fn crash(&self, crash: Crash, down: Duration) -> Crashed {
        self.down_until.set(Instant::now() + down);
        // What happens to the old disk from here on is seen by the process that has gone, and by nobody else.
        let left = self.disk.borrow().copy();
        self.disk.borrow().fail_after(0);
        let mut lost = 0;
        if crash == Crash::PowerLost {
            let before = lineage::contents(&left);
            left.power_cut(&self.rng);
            lost = lineage::lost(&before, &lineage::contents(&left));
        }
        *self.disk.borrow_mut() = left;
        self.failing.set(false);
        let running = self.leave();
        let crashed = Crashed {
            ran: running.is_some(),
            starting: self.starting.replace(false),
            lost,
        };
        if let Some(running) = running {
            // Its memory is let go when it pleases.
            tokio::spawn(async move {
                running.role.hub.close().await;
                running.replica.close().await;
            });
        }
        crashed
    }

    /// Its disk fails after `operations` more of them: the process must end by itself.
    pub(crate) fn fail_disk(&self, operations: u64) {
        self.failing.set(true);
        self.disk.borrow().fail_after(operations);
    }

    /// Whether its disk fails, or is about to, and it has not ended yet.
    pub(crate) fn fails(&self) -> bool {
        self.failing.get()
    }

    /// Nobody reaches it any more.
    fn leave(&self) -> Option<Running> {
        let running = self.running.borrow_mut().take()?;
        self.net.unplug(self.index);
        self.links.iter().for_each(|link| link.serves(None));
        running.role.process.goes();
        Some(running)
    }

    /// Ends it as an operator would; it is started again after `down`. Whether it ran, and ended that way.
    pub(crate) async fn stop(&self, down: Duration) -> Result<bool, String> {
        let Some((replica, process)) = self.drains() else {
            return Ok(false);
        };
        let disk = self.disk();
        self.machine.speed_up();
        let stopping = async {
            process.does(replica.hand_over(HAND_OVER_WITHIN)).await;
            let running = self.leave();
            if let Some(running) = &running {
                running.role.hub.close().await;
                replica.close().await;
            }
            running.is_some() && !self.failing.get() && Arc::ptr_eq(&disk, &self.disk())
        };
        self.stopping.set(true);
        let stopped = tokio::time::timeout(STOP_WITHIN, stopping).await;
        self.down_until.set(Instant::now() + down);
        self.stopping.set(false);
        stopped.map_err(|_| format!("{self:?} hangs while it is stopped"))
    }

    fn drains(&self) -> Option<(Arc<Replica>, Arc<Process>)> {
        let mut running = self.running.borrow_mut();
        let running = running.as_mut().filter(|running| !running.draining)?;
        running.draining = true;
        running.role.hub.drain();
        let process = Arc::clone(&running.role.process);
        Some((Arc::clone(&running.replica), process))
    }

    /// Its place in the history.
    pub(crate) fn node(&self) -> u32 {
        u32::try_from(self.index).expect("a few nodes")
    }

    fn say(&self, what: &str) {
        self.trace
            .say(format_args!("{self:?}"), format_args!("{what}"));
    }
}

fn number(index: usize) -> u64 {
    u64::try_from(index).expect("a few nodes")
}

/// Hubs of this size of cluster.
pub(crate) fn hub_config() -> HubConfig {
    HubConfig {
        patience: Duration::from_secs(10),
        ..HubConfig::default()
    }
}
