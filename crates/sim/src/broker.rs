//! The composition under test: replicas, edges that follow them, and the story of one run.
//!
//! Invariant: faults end before anything is judged.

use std::{
    cell::{Cell, RefCell},
    collections::BTreeMap,
    fmt::Write as _,
    rc::Rc,
    sync::Arc,
    time::Duration,
};

use halley_log::ShardLog;
use halley_shard::{ChannelName, Cursor, Revision, ShardId};
use tokio::task::{JoinHandle, LocalSet};

use crate::{
    agreement,
    edges::Edge,
    losses::Losses,
    net::Net,
    node::{Node, Role},
    numbered,
    plan::Plan,
    publishers, readers,
    recorder::Recorder,
    seeded::SeededRng,
    sessions,
    silence::{self, Silence},
    storm,
    streams::Streams,
    subscribers,
    trace::Trace,
    witness,
};

/// A cluster that is not whole this long after the last fault hangs.
const WHOLE_WITHIN: Duration = Duration::from_secs(180);
/// Violations that the line of a failed run names.
const NAMED: usize = 3;

/// Everything of one run.
#[derive(Debug)]
pub(crate) struct Broker {
    pub(crate) plan: Plan,
    pub(crate) trace: Trace,
    pub(crate) recorder: Recorder,
    pub(crate) net: Arc<Net>,
    pub(crate) nodes: Vec<Rc<Node>>,
    pub(crate) losses: Losses,
    /// Of all replicas, then edges.
    names: Vec<String>,
    edges: RefCell<Vec<Edge>>,
    /// Of every process that served any.
    streams: RefCell<Vec<Rc<Streams>>>,
    /// All replicas were ready at once.
    pub(crate) formed: Cell<bool>,
    /// No new fault begins.
    pub(crate) over: Cell<bool>,
    /// Some replica's calendar is wrong.
    pub(crate) stepped: Cell<bool>,
    /// A fault keeps one replica away, and needs the others as a majority.
    pub(crate) away: Cell<bool>,
    /// The value that a fault publishes next.
    pub(crate) fault_value: Cell<u64>,
    pub(crate) silence: Silence,
    /// The highest revision of each shard that was acknowledged.
    acknowledged: RefCell<BTreeMap<ShardId, Revision>>,
    /// The revision of each event that was acknowledged, by its channel and offset.
    pub(crate) stored: RefCell<BTreeMap<(ChannelName, u64), Revision>>,
    /// Faults so far that had an effect, by kind, and those that had none.
    faults: RefCell<BTreeMap<&'static str, u64>>,
    missed: RefCell<BTreeMap<&'static str, u64>>,
}

/// Runs a plan; figures, or what was broken.
pub(crate) async fn run(plan: &Plan, trace: &Trace) -> Result<String, String> {
    let start = tokio::time::Instant::now();
    let broker = Rc::new(Broker::new(plan.clone(), trace.clone()));
    let actors = LocalSet::new();
    // Virtual time: a run that needs an hour of it hangs.
    let bounded = tokio::time::timeout(Duration::from_secs(3_600), story(&broker, &actors));
    let result = actors.run_until(bounded).await;
    if let Some(breach) = broker.recorder.breached() {
        return Err(breach);
    }
    result.map_err(|_| "hangs".to_owned())??;
    let verdict = halley_checker::check(&broker.recorder.take());
    if !verdict.is_good() {
        let named = verdict.violations.iter().take(NAMED);
        let named: Vec<_> = named
            .map(|broken| format!("{}: {}", broken.rule, broken.what))
            .collect();
        return Err(format!(
            "{} breaches: {}",
            verdict.total(),
            named.join("; ")
        ));
    }
    let figures = &verdict.figures;
    let gaps: u64 = figures.gaps.values().sum();
    let mut line = format!(
        "acked={} delivered={} gaps={gaps} virtual={}ms",
        figures.acknowledged,
        figures.deliveries,
        start.elapsed().as_millis()
    );
    let joined = broker
        .streams
        .borrow()
        .iter()
        .map(|streams| streams.joined())
        .sum::<u64>();
    let _ = write!(line, " joined={joined} struck={}", broker.struck());
    let _ = write!(line, " missed={}", counted(&broker.missed.borrow()));
    Ok(line)
}

async fn story(broker: &Rc<Broker>, actors: &LocalSet) -> Result<(), String> {
    let plan = &broker.plan;
    let keepers: Vec<_> = broker
        .nodes
        .iter()
        .map(|node| actors.spawn_local(Rc::clone(node).keep()))
        .collect();
    let mut publishing = Vec::new();
    for index in 0..plan.publishers {
        publishing.push(actors.spawn_local(publishers::run(Rc::clone(broker), index)));
    }
    if let Some(of_streams) = plan.numbered {
        let client = |index| numbered::run(Rc::clone(broker), of_streams, index);
        publishing.extend((0..of_streams.clients).map(|index| actors.spawn_local(client(index))));
    }
    let storm = actors.spawn_local(storm::blow(Rc::clone(broker)));
    let mut reading = vec![actors.spawn_local(readers::run(Rc::clone(broker)))];
    for index in 0..plan.subscribers {
        reading.push(actors.spawn_local(subscribers::run(Rc::clone(broker), index)));
    }
    for number in 0..plan.sessions {
        reading.push(actors.spawn_local(sessions::run(Rc::clone(broker), number)));
    }
    let mut watching = vec![actors.spawn_local(witness::barriers(Rc::clone(broker)))];
    for index in 0..plan.replicas {
        watching.push(actors.spawn_local(witness::terms(Rc::clone(broker), index)));
        watching.push(actors.spawn_local(witness::first_answers(Rc::clone(broker), index)));
    }
    ended(storm).await?;
    broker.say("is over");
    broker.losses.mended().await?;
    broker.whole().await?;
    for task in publishing {
        ended(task).await?;
    }
    broker.recorder.healed();
    broker.silence.begins();
    silence::speak(broker).await?;
    for task in reading.into_iter().chain(watching) {
        ended(task).await?;
    }
    subscribers::late(broker).await?;
    agreement::reached(broker).await?;
    broker.stop(keepers).await
}

fn counted(faults: &BTreeMap<&'static str, u64>) -> String {
    let counted = faults.iter().map(|(kind, count)| format!("{kind}:{count}"));
    counted.collect::<Vec<_>>().join(",")
}

async fn ended(task: JoinHandle<Result<(), String>>) -> Result<(), String> {
    task.await.map_err(|error| error.to_string())?
}

impl Broker {
    fn new(plan: Plan, trace: Trace) -> Self {
        let rng = SeededRng::new(plan.seed ^ 0x6e65_7477);
        let net = Net::new(rng, plan.peer_delay_ms, plan.loss, plan.repeats);
        let channels = (0..plan.channels).map(|index| publishers::channel(index).to_string());
        let replicas = (1..=plan.replicas).map(|number| format!("n{number}"));
        let names = replicas.chain((1..=plan.edges).map(|number| format!("e{number}")));
        let names: Vec<_> = names.collect();
        let recorder = Recorder::new(&plan, channels.collect(), names.clone());
        let node = |index| {
            let (plan, trace, recorder) = (plan.clone(), trace.clone(), recorder.clone());
            Node::new(index, plan, trace, recorder, Arc::clone(&net))
        };
        let nodes: Vec<_> = (0..plan.replicas).map(node).collect();
        let edge = |index: usize| {
            let seed = plan.seed ^ 0x6564_6765 ^ ((index as u64) << 40);
            Edge::start(index, &nodes, seed)
        };
        let edges = RefCell::new((0..plan.edges).map(edge).collect());
        Self {
            plan,
            trace,
            recorder,
            net,
            nodes,
            losses: Losses::default(),
            names,
            edges,
            streams: RefCell::default(),
            formed: Cell::new(false),
            over: Cell::new(false),
            stepped: Cell::new(false),
            away: Cell::new(false),
            fault_value: Cell::new(publishers::FAULT_VALUES_FROM),
            silence: Silence::default(),
            acknowledged: RefCell::default(),
            stored: RefCell::default(),
            faults: RefCell::default(),
            missed: RefCell::default(),
        }
    }

    /// Somebody who serves, an edge more often than each of the others.
    pub(crate) fn pick(&self, rng: &SeededRng) -> Option<Role> {
        if rng.chance(40) {
            let edges = self.edges.borrow();
            return Some(edges[rng.place(edges.len())].role.clone());
        }
        let serving: Vec<_> = self.nodes.iter().filter_map(|node| node.role()).collect();
        let drawn = rng.place(serving.len().max(1));
        serving.into_iter().nth(drawn)
    }

    /// All that serve.
    pub(crate) fn serving(&self) -> Vec<Role> {
        let edges = self.edges.borrow();
        let edges = edges.iter().map(|edge| edge.role.clone());
        let replicas = self.nodes.iter().filter_map(|node| node.role());
        edges.chain(replicas).collect()
    }

    /// The streams of a process.
    pub(crate) fn streams(&self, role: &Role) -> Rc<Streams> {
        let mut streams = self.streams.borrow_mut();
        let mut known = streams.iter();
        if let Some(known) = known.find(|known| known.are_of(&role.process)) {
            return Rc::clone(known);
        }
        let seed = self.plan.seed ^ (0x7374_7265 + ((streams.len() as u64) << 40));
        let process = (&role.process, self.names[role.node as usize].clone());
        let (recorder, trace) = (self.recorder.clone(), self.trace.clone());
        let new = Streams::new(process, SeededRng::new(seed), recorder, trace);
        streams.push(Rc::clone(&new));
        new
    }

    /// Whether the faults are over, and everything that was published in them has its outcome.
    pub(crate) fn calm(&self) -> bool {
        self.silence.has_begun()
    }

    /// A publish was acknowledged with this cursor.
    pub(crate) fn acknowledges(&self, cursor: &Cursor) {
        let mut acknowledged = self.acknowledged.borrow_mut();
        for (shard, revision) in cursor.positions() {
            let highest = acknowledged.entry(*shard).or_insert(*revision);
            *highest = (*revision).max(*highest);
        }
    }

    /// The highest revision of `shard` that was acknowledged so far.
    pub(crate) fn acknowledged(&self, shard: ShardId) -> Revision {
        let acknowledged = self.acknowledged.borrow();
        acknowledged.get(&shard).copied().unwrap_or(Revision::ZERO)
    }

    /// An edge.
    pub(crate) fn edge(&self, index: usize) -> Role {
        self.edges.borrow()[index].role.clone()
    }

    /// A fault of this kind is over, or has done what it does at once, to `target`; what proves that it had an effect.
    pub(crate) fn struck_by(&self, kind: &'static str, target: String, proof: Option<String>) {
        let Some(proof) = proof else {
            self.say(&format!("{kind}: {target}: no effect"));
            *self.missed.borrow_mut().entry(kind).or_default() += 1;
            return;
        };
        self.say(&format!("{kind}: {target}: {proof}"));
        *self.faults.borrow_mut().entry(kind).or_default() += 1;
        self.recorder.fault(kind, target, proof);
    }

    /// A line of the storm in the trace.
    pub(crate) fn say(&self, what: &str) {
        self.trace
            .say(format_args!("storm"), format_args!("{what}"));
    }

    /// An edge is started again.
    pub(crate) async fn restart_edge(&self, index: usize, seed: u64) {
        let before = {
            let mut edges = self.edges.borrow_mut();
            let started = Edge::start(index, &self.nodes, seed);
            std::mem::replace(&mut edges[index], started)
        };
        before.close().await;
    }

    /// The logs of all replicas and edges, in the order of the history's nodes; `None` while a replica does not run.
    pub(crate) fn logs(&self) -> Option<Vec<Arc<dyn ShardLog>>> {
        let mut logs = Vec::new();
        for node in &self.nodes {
            logs.push(node.log()?);
        }
        let edges = self.edges.borrow();
        logs.extend(edges.iter().map(|edge| Arc::clone(&edge.log) as _));
        Some(logs)
    }

    /// The log's heads in the shards that `cursor` names.
    pub(crate) async fn heads(&self, cursor: &Cursor) -> Option<Cursor> {
        let log = self.nodes.iter().find_map(|node| node.log())?;
        let mut heads = cursor.clone();
        for (shard, _) in cursor.positions() {
            heads.set(
                *shard,
                log.barrier(*shard, Duration::from_secs(1)).await.ok()?,
            );
        }
        Some(heads)
    }

    /// Whether every replica is ready.
    pub(crate) fn ready(&self) -> bool {
        self.nodes.iter().all(|node| node.waits_for().is_none())
    }

    /// Waits until every replica is ready.
    async fn whole(&self) -> Result<(), String> {
        let deadline = tokio::time::Instant::now() + WHOLE_WITHIN;
        while !self.ready() {
            if tokio::time::Instant::now() > deadline {
                let mut waiting = String::new();
                for node in &self.nodes {
                    if let Some(why) = node.waits_for() {
                        let _ = write!(waiting, " {node:?} ({why})");
                    }
                }
                return Err(format!("hangs: not ready after the storm:{waiting}"));
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        self.trace
            .say(format_args!("all"), format_args!("are ready"));
        Ok(())
    }

    /// Faults by kind, for the line of a run.
    fn struck(&self) -> String {
        let counted = counted(&self.faults.borrow());
        let counted = (!counted.is_empty()).then_some(counted);
        let fatals = self.nodes.iter().map(|node| node.fatals.borrow().len());
        let fatals: usize = fatals.sum();
        let fatals = (fatals > 0).then(|| format!("fatal:{fatals}"));
        let counted: Vec<_> = counted.into_iter().chain(fatals).collect();
        counted.join(",")
    }

    async fn stop(&self, keepers: Vec<JoinHandle<()>>) -> Result<(), String> {
        for keeper in keepers {
            keeper.abort();
        }
        let edges: Vec<_> = self.edges.borrow().clone();
        for edge in edges {
            edge.close().await;
        }
        for node in &self.nodes {
            node.stop(Duration::ZERO).await?;
        }
        Ok(())
    }
}
