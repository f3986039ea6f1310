//! Witnesses of what no history shows: the leader's revision, the terms of elections, and a node's first answers after
//! each start.
//!
//! Invariant: whatever is held against an answer was known before its question.

use std::{rc::Rc, time::Duration};

use halley_env::Rng as _;
use halley_shard::ShardId;

use crate::{
    broker::Broker, lineage::WRITTEN_WITHIN, node::Role, publishers, readers, seeded::SeededRng,
};

/// Time for one question.
const PATIENCE: Duration = Duration::from_secs(2);
/// Between two looks at what is running.
const LOOK_EVERY: Duration = Duration::from_millis(25);
/// Looks after a start that come one after the other: a term that was forgotten is soon heard of again.
const FIRST_LOOKS: u32 = 40;
/// An election that does not begin by then is not waited for.
const ELECTION_WITHIN: Duration = Duration::from_secs(3);

/// Asks for the leaders' revisions, through anybody: what was acknowledged is never ahead of the answer.
pub(crate) async fn barriers(broker: Rc<Broker>) -> Result<(), String> {
    let rng = SeededRng::new(broker.plan.seed ^ 0x6261_7272);
    while !broker.calm() {
        tokio::time::sleep(rng.millis(20, 300)).await;
        let shards: Vec<_> = broker.plan.shards.ids().collect();
        let shard = shards[rng.place(shards.len())];
        barrier(&broker, rng.place(broker.nodes.len()), shard).await;
    }
    Ok(())
}

/// Asks one replica once.
pub(crate) async fn barrier(broker: &Broker, index: usize, shard: ShardId) {
    let node = &broker.nodes[index];
    let Some(role) = node.role() else { return };
    let due = broker.acknowledged(shard);
    let answer = tokio::select! {
        biased;
        () = role.process.gone() => return,
        answer = role.process.does(role.hub.log().barrier(shard, PATIENCE)) => answer,
    };
    if let Ok(head) = answer
        && head < due
    {
        broker.recorder.breach(format!(
            "{node:?} calls {head:?} the head of shard {}; {due:?} was acknowledged before",
            shard.get()
        ));
    }
}

/// Looks at a node's terms: on one disk they never go back, over whatever starts.
pub(crate) async fn terms(broker: Rc<Broker>, index: usize) -> Result<(), String> {
    let node = &broker.nodes[index];
    let (mut starts, mut looks) = (0, 0);
    while !broker.over.get() {
        let pause = if looks < FIRST_LOOKS {
            Duration::from_millis(1)
        } else {
            4 * LOOK_EVERY
        };
        tokio::time::sleep(pause).await;
        if starts != node.starts() && node.role().is_some() {
            (starts, looks) = (node.starts(), 0);
        }
        looks += 1;
        look(&broker, index);
    }
    Ok(())
}

/// Looks at a node's terms once.
fn look(broker: &Broker, index: usize) {
    let node = &broker.nodes[index];
    let Some(terms) = node.terms() else { return };
    let quick = !(node.machine.is_slow() || node.fails() || node.suffering());
    let rises = node.lineage.rises();
    if let Err(why) = node.lineage.terms(&terms, quick) {
        broker.recorder.breach(format!("{node:?} {why}"));
    }
    if rises < node.lineage.rises() {
        let terms: Vec<_> = terms.iter().map(|(_, term)| term).collect();
        broker
            .trace
            .say(format_args!("{node:?}"), format_args!("terms {terms:?}"));
    }
}

/// Waits for a node, but for `leader`, to take part in an election: whose term has risen. `None` when none does soon.
pub(crate) async fn election(broker: &Broker, leader: usize) -> Option<usize> {
    let others = || (0..broker.nodes.len()).filter(|index| *index != leader);
    let rises = |index: usize| broker.nodes[index].lineage.rises();
    let before: Vec<_> = (0..broker.nodes.len()).map(rises).collect();
    let looking = async {
        loop {
            tokio::time::sleep(WRITTEN_WITHIN).await;
            for index in others() {
                look(broker, index);
                if rises(index) > before[index] {
                    tokio::time::sleep(2 * WRITTEN_WITHIN).await;
                    look(broker, index);
                    return index;
                }
            }
        }
    };
    tokio::time::timeout(ELECTION_WITHIN, looking).await.ok()
}

/// Reads at a node as soon as it has started: it must not be behind what it served before.
pub(crate) async fn first_answers(broker: Rc<Broker>, index: usize) -> Result<(), String> {
    let rng = SeededRng::new(broker.plan.seed ^ (0x6669_7273 + index as u64));
    let node = &broker.nodes[index];
    let mut starts = 0;
    while !broker.calm() {
        tokio::time::sleep(LOOK_EVERY).await;
        let Some(role) = node.role().filter(|_| starts != node.starts()) else {
            continue;
        };
        starts = node.starts();
        tokio::select! {
            biased;
            () = role.process.gone() => {}
            () = role.process.does(first(&broker, &rng, &role)) => {}
        }
    }
    Ok(())
}

async fn first(broker: &Broker, rng: &SeededRng, role: &Role) {
    for _ in 0..3 {
        let channel = publishers::channel(rng.below(broker.plan.channels));
        let figures = rng.chance(50);
        // That it has no answer yet is right.
        let _answer = readers::read(broker, role, &channel, false, figures).await;
    }
}
