//! A follower stands still, again and again, while its connections hold and its leader decides many entries: the leader gives up
//! streams that are still read, purges its log and sends snapshots.
//!
//! Invariant: one follower at a time, so that the others are a majority.

use std::time::Duration;

use tokio::task::JoinSet;

use crate::{
    broker::Broker,
    entries::{Leader, leader, set},
    seeded::SeededRng,
};

/// A follower of the cluster's own group is struck; replica `a` is asked for the leader first.
pub(crate) async fn strike(broker: &Broker, rng: &SeededRng, name: &'static str, a: usize) {
    if !broker.away.replace(true) {
        strike_follower(broker, rng, name, a).await;
        broker.away.set(false);
    }
}

async fn strike_follower(broker: &Broker, rng: &SeededRng, name: &'static str, a: usize) {
    let Some(leader) = leader(broker, a).await else {
        return broker.struck_by(name, "no leader".to_owned(), None);
    };
    let replicas = broker.nodes.len();
    let place = (leader.place + 1 + rng.place(replicas - 1)) % replicas;
    let node = &broker.nodes[place];
    let mut missed = 0;
    for _ in 0..rng.between(1, 3) {
        // So that entries are under way when it stops: only for those does the leader miss an answer.
        broker.net.cut(leader.place, place);
        decide(broker, rng, &leader, rng.millis(10, 100)).await;
        broker.net.heal(leader.place, place);
        if let Some(process) = node.process()
            && process.stops()
        {
            // Shorter and longer than a leader waits for an answer.
            let decided = decide(broker, rng, &leader, rng.millis(1_000, 5_000)).await;
            node.lineage.stalled();
            // Another fault may have ended it.
            if process.goes_on() > 0 {
                missed += decided;
            }
        }
    }
    let proof = (missed > 0).then(|| format!("{missed} entries were decided without it"));
    broker.struck_by(name, format!("{node:?}"), proof);
}

/// Asks for entries for about `time`; how many were decided.
async fn decide(broker: &Broker, rng: &SeededRng, leader: &Leader, mut time: Duration) -> usize {
    let mut asked = JoinSet::new();
    while !time.is_zero() {
        asked.spawn_local(set(&broker.nodes[leader.place], &leader.setting));
        let pause = rng.millis(10, 60).min(time);
        tokio::time::sleep(pause).await;
        time -= pause;
    }
    let answers = std::iter::from_fn(|| asked.try_join_next());
    answers.filter(|answer| matches!(answer, Ok(true))).count()
}
