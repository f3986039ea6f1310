//! The answers to a leader's last entries are held up until the others have elected another one and stored more. They arrive while
//! it is asked for its head.
//!
//! Invariant: it is asked only after a publish was acknowledged that it cannot have.

use std::time::Duration;

use futures_util::{StreamExt as _, stream::FuturesUnordered};
use halley_env::Rng as _;
use halley_shard::ShardId;
use tokio::time::{Instant, sleep, sleep_until};

use crate::{
    broker::Broker,
    net::KEEP_ALIVE,
    publishers::{self, for_fault},
    seeded::SeededRng,
    witness,
};

/// How long replicas are waited for that other faults have struck.
const READY_WITHIN: Duration = Duration::from_secs(5);
/// Between two looks at the replicas, and two publishes at the others.
const TRY_EVERY: Duration = Duration::from_millis(200);

/// The leader of a shard is struck, as far as replica `a` knows it, up to three times. One at a time: the others must be a majority.
pub(crate) async fn strike(broker: &Broker, rng: &SeededRng, name: &'static str, a: usize) {
    if !broker.away.replace(true) {
        for _ in 0..rng.between(1, 3) {
            strike_leader(broker, rng, name, a).await;
        }
        broker.away.set(false);
    }
}

async fn strike_leader(broker: &Broker, rng: &SeededRng, name: &'static str, a: usize) {
    let ends = Instant::now() + READY_WITHIN;
    while !broker.ready() && Instant::now() < ends {
        sleep(TRY_EVERY).await;
    }
    let channel = publishers::channel(rng.below(broker.plan.channels));
    let shard = broker.plan.shards.shard_of(channel.hash64());
    let Some(led) = leader(broker, a, shard).await else {
        return broker.struck_by(name, "no leader".to_owned(), None);
    };
    // The first entry of its term may need the others' clocks.
    for_fault(broker, led, &channel).await;
    let others: Vec<_> = (0..broker.nodes.len()).filter(|it| *it != led).collect();
    let (net, round_ms) = (&broker.net, 20 + 2 * broker.plan.peer_delay_ms);
    let answers_lost = Instant::now() + KEEP_ALIVE;
    let mut publishing = FuturesUnordered::new();

    others.iter().for_each(|other| net.cut(*other, led));
    let unanswered = for_fault(broker, led, &channel);
    let striking = async {
        sleep(rng.millis(round_ms, 400)).await;
        others.iter().for_each(|other| net.cut(led, *other));
        // One that was passed on to the former leader waits for long.
        let is_deposed = loop {
            tokio::select! {
                biased;
                Some(true) = publishing.next() => break true,
                () = sleep_until(answers_lost) => break false,
                () = sleep(TRY_EVERY) => {}
            }
            publishing.push(for_fault(broker, others[rng.place(others.len())], &channel));
        };
        let asking = async {
            if is_deposed {
                witness::barrier(broker, led, shard).await;
            }
        };
        let answering = async {
            for other in &others {
                sleep(rng.millis(1, round_ms)).await;
                net.heal(*other, led);
            }
            sleep(rng.millis(0, round_ms)).await;
            others.iter().for_each(|other| net.heal(led, *other));
        };
        tokio::join!(biased; asking, answering, publishing.count());
        is_deposed
    };
    let (_, is_deposed) = tokio::join!(biased; unanswered, striking);
    let proof = is_deposed.then(|| "a publish was acknowledged without it".to_owned());
    broker.struck_by(name, format!("n{}", led + 1), proof);
}

/// Who leads `shard`, as far as the replica `asked` knows.
pub(crate) async fn leader(broker: &Broker, asked: usize, shard: ShardId) -> Option<usize> {
    let groups = broker.nodes[asked].status().await?.groups;
    // The first is the cluster's own.
    let leader = groups.get(1 + usize::from(shard.get()))?.leader.as_ref()?;
    let mut nodes = broker.nodes.iter();
    nodes.position(|node| format!("{node:?}") == *leader)
}
