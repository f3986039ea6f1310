//! One run: a cluster under load, struck, then left in peace and read out.
//!
//! Invariant: faults end before anything is judged; whatever comes between, [`end`] gives the history.

mod ends;
mod state;
pub(crate) mod storm;

use std::{
    path::PathBuf,
    sync::Arc,
    time::{Duration, Instant},
};

use anyhow::{Context as _, bail};
use halley_checker::history::History;

use crate::{
    cluster::Operator,
    load::{Door, Key, Load, LoadPlan, Tokens},
    plan::Plan,
    strike::Field,
    world::{Settings, World},
};

pub(crate) use ends::PUT_ASIDE;

/// How long a cluster may take to form.
const FORMS_WITHIN: Duration = Duration::from_secs(90);
/// How long it may take to be whole after the last fault.
const WHOLE_WITHIN: Duration = Duration::from_secs(180);
/// How long nodes may take to be read out after a run that did not come to its end.
const SALVAGED_WITHIN: Duration = Duration::from_secs(15);
/// How long a node may take to end when it is asked to.
const ENDS_WITHIN: Duration = Duration::from_secs(60);
/// Bytes of a replica's disk, as a rule; a sparse file.
pub(crate) const DISK: u64 = 1 << 30;

/// What every node of a run is told.
const ARGUMENTS: &[&str] = &[
    "--drain-max-seconds=2",
    "--replace-after-seconds=4",
    "--log-level=info,openraft=warn",
    "--demos=false",
    "--disk-free-min-bytes=33554432",
];

/// Where a run finds its program and keeps what it leaves behind.
#[derive(Clone, Debug)]
pub struct Stage {
    /// The `halley` program.
    pub halley: PathBuf,
    /// Logs and, of a run that failed, its history.
    pub directory: PathBuf,
}

/// What every node is told, and `more`, which wins: a flag is given once.
fn arguments(plan: &Plan, more: &[String]) -> Vec<String> {
    let flag = |argument: &str| argument.split('=').next().unwrap_or_default().to_owned();
    let told = ARGUMENTS.iter().map(ToString::to_string);
    let told = told.chain([format!("--shards={}", plan.shards)]);
    let told = told.filter(|own| more.iter().all(|other| flag(other) != flag(own)));
    told.chain(more.iter().cloned()).collect()
}

/// Starts a cluster of this plan with its clients; its nodes are told `more`, too.
///
/// # Errors
/// What this machine or the cluster did not do.
pub(crate) async fn begin(
    stage: &Stage,
    plan: &Plan,
    load: impl FnOnce(Vec<Door>) -> LoadPlan,
    more: &[String],
    disk_bytes: u64,
) -> anyhow::Result<Arc<Field>> {
    let key = Key::create(&stage.halley, &stage.directory)?;
    let mut arguments = arguments(plan, more);
    arguments.extend(key.arguments());
    let world = World::create(Settings {
        seed: plan.seed,
        halley: stage.halley.clone(),
        directory: stage.directory.clone(),
        replicas: u8::try_from(plan.replicas).expect("a few"),
        edges: u8::try_from(plan.edges).expect("a few"),
        disk_bytes,
        arguments,
    })?;
    for node in world.nodes() {
        node.supervise(true);
        node.start()?;
    }
    for node in world.nodes() {
        node.until_ready(FORMS_WITHIN)
            .await
            .with_context(|| format!("{} at the start", node.name()))?;
    }
    let addresses: Vec<_> = world
        .replicas()
        .iter()
        .map(|node| (node.name().to_owned(), node.at().grpc.to_string()))
        .collect();
    let tokens = Tokens::start(&stage.halley, &key)?;
    let load = Load::start(LoadPlan {
        tokens: Some(Arc::new(tokens)),
        ..load(world.doors())
    })?;
    let operator = Operator::new(&addresses)?;
    Ok(Field::new(world, load, operator, plan.ahead_max))
}

/// Peace: everything is whole again, every subscriber has read everything, every node has said what it holds. Nobody waits
/// longer than `within` for those who read.
///
/// # Errors
/// What did not recover, or whom nothing reached.
pub(crate) async fn settle(field: &Field, within: Duration) -> anyhow::Result<()> {
    field.world.switch().heal();
    let deadline = Instant::now() + WHOLE_WITHIN;
    for node in field.world.nodes() {
        let left = deadline.saturating_duration_since(Instant::now());
        node.until_ready(left)
            .await
            .with_context(|| format!("{} after the last fault", node.name()))?;
    }
    if let Some(missing) = read_everything(&field.load, within).await? {
        // What they hold is read by `salvage`.
        state::note(field.world.nodes().map(Arc::as_ref)).await;
        bail!(missing);
    }
    field.load.finals(within).await
}

/// Nothing strikes a whole cluster any more, and every subscriber reads everything; what is missing of that.
async fn read_everything(load: &Load, within: Duration) -> anyhow::Result<Option<String>> {
    load.stop_publishing().await;
    load.recorder().healed();
    let healed = Instant::now();
    let settled = load.settle(within).await?;
    println!("  clients: {}", load.figures());
    println!("  settled in {:.1?}: {settled}", healed.elapsed());
    Ok(settled.missing())
}

/// The same, and every node says what it holds.
///
/// # Errors
/// Whom nothing reached, or who did not answer.
async fn conclude(load: &Load, within: Duration) -> anyhow::Result<()> {
    let missing = read_everything(load, within).await?;
    load.finals(within).await?;
    missing.map_or(Ok(()), |missing| bail!(missing))
}

/// [`conclude`], whatever comes of it, and the end of all clients: what they saw, and what was wrong beside that.
pub(crate) async fn finish(load: &Load, within: Duration) -> (History, Vec<String>) {
    let peace = conclude(load, within).await;
    load.stop().await;
    let problems = peace.err().map(|error| format!("{error:#}"));
    (load.take(), problems.into_iter().collect())
}

/// What can still be learnt of a run that did not come to its end: faults are taken back, and every node that answers
/// says what it holds.
pub(crate) async fn salvage(field: &Field) {
    field.world.switch().heal();
    for node in field.world.nodes() {
        node.relieve();
    }
    let read = field.load.finals(SALVAGED_WITHIN).await;
    if let Err(error) = read {
        println!("  not everything was read out: {error:#}");
    }
}

/// Ends clients and nodes and gives the history, with what was wrong about how the nodes ended.
pub(crate) async fn end(field: &Field) -> (History, Vec<String>) {
    let mut wrong = Vec::new();
    for node in field.world.nodes() {
        node.supervise(false);
    }
    field.load.stop().await;
    for node in field.world.nodes().filter(|node| node.runs()) {
        match node.terminate(ENDS_WITHIN).await {
            Ok(exit) if exit.code == Some(0) => {}
            other => wrong.push(format!(
                "{} was asked to end and did so with {other:?}",
                node.name()
            )),
        }
    }
    wrong.extend(ends::told(field));
    (field.load.take(), wrong)
}

#[cfg(test)]
mod tests {
    use super::{Plan, arguments};

    #[test]
    fn a_flag_is_given_once() {
        let more = ["--replace-after-seconds=1".to_owned(), "--x".to_owned()];
        let told = arguments(&Plan::of(1, 3), &more);
        let given = told.iter().filter(|own| own.contains("replace-after"));
        assert_eq!(given.collect::<Vec<_>>(), ["--replace-after-seconds=1"]);
        assert!(told.iter().any(|own| own.starts_with("--shards=")));
        assert_eq!(told.last().map(String::as_str), Some("--x"));
    }
}
