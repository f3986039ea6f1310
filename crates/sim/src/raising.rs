//! An operator raises how many events a channel keeps while one replica does not hear of it, and the shard's leader is restarted.
//!
//! Invariant: only that count trims channels in such a run, and it only rises; so no channel may ever hold fewer events than before.

use std::{rc::Rc, time::Duration};

use futures_util::future::join_all;
use halley_env::Rng as _;
use halley_log::{ReadAnswer, ReadQuery};
use halley_shard::{ChannelName, Revision, ShardId};
use tokio::time::{sleep, timeout};

use crate::{
    broker::Broker,
    deposing, entries,
    node::STATUS_WITHIN,
    publishers::{self, for_fault},
    seeded::SeededRng,
};

const NAME: &str = "raise";
/// By so many events.
const STEP: u64 = 5;
/// Between two publishes, each of which is followed by a look at every replica.
const PUBLISH_EVERY: Duration = Duration::from_millis(250);
/// So many of them before the restart, and after it. Leaders bring settings in once a second.
const PUBLISHES: u32 = 12;

/// One channel, and what was seen of it.
struct Watched<'a> {
    broker: &'a Broker,
    channel: ChannelName,
    shard: ShardId,
    /// The most events that it has held, and its next offset when that was first seen.
    most: (u64, u64),
}

/// Strikes once, beside the other faults.
pub(crate) async fn strike(broker: Rc<Broker>) -> Result<(), String> {
    let (plan, rng) = (&broker.plan, SeededRng::new(broker.plan.seed ^ 0x6b65_6570));
    let channel = publishers::channel(rng.below(plan.channels));
    let shard = plan.shards.shard_of(channel.hash64());
    sleep(rng.millis(2_000, 6_000)).await;
    let Some(of_meta) = entries::leader(&broker, 0).await.map(|it| it.place) else {
        broker.struck_by(NAME, "no leader".to_owned(), None);
        return Ok(());
    };
    let of_shard = deposing::leader(&broker, of_meta, shard)
        .await
        .unwrap_or(of_meta);
    let others: Vec<_> = (0..plan.replicas)
        .filter(|it| ![of_meta, of_shard].contains(it))
        .collect();
    let unaware = others[rng.place(others.len())];
    let before = u64::from(plan.settings.retention.events_max);
    join_all((0..before).map(|_| for_fault(&broker, of_shard, &channel))).await;

    broker.net.cut(of_meta, unaware);
    let setting = (
        "retention.events_max".to_owned(),
        (before + STEP).to_string(),
    );
    entries::set(&broker.nodes[of_meta], &setting).await;
    let mut watched = Watched {
        broker: &broker,
        channel,
        shard,
        most: (0, 0),
    };
    watched.publish_at(of_shard).await;
    let (held, _) = watched.most;
    broker.nodes[of_shard].stop(rng.millis(0, 500)).await?;
    watched.publish_at(unaware).await;
    broker.net.heal(of_meta, unaware);

    let proof = (held > before).then(|| format!("a channel has held {held} events, not {before}"));
    broker.struck_by(NAME, format!("n{}", unaware + 1), proof);
    Ok(())
}

impl Watched<'_> {
    async fn publish_at(&mut self, node: usize) {
        let (broker, channel) = (self.broker, self.channel.clone());
        let publishing = (0..PUBLISHES).map(async |number| {
            sleep(PUBLISH_EVERY * number).await;
            for_fault(broker, node, &channel).await
        });
        let looking = async {
            for _ in 0..PUBLISHES {
                sleep(PUBLISH_EVERY).await;
                let seen = join_all((0..broker.nodes.len()).map(|node| self.held_at(node))).await;
                seen.into_iter().flatten().for_each(|seen| self.judge(seen));
            }
        };
        tokio::join!(biased; join_all(publishing), looking);
    }

    /// How many events a replica holds of it, and its next offset there.
    async fn held_at(&self, node: usize) -> Option<(u64, u64)> {
        let role = self.broker.nodes[node].role()?;
        let query = ReadQuery::Channel(self.channel.clone());
        let reading = role
            .hub
            .log()
            .read(self.shard, query, Revision::ZERO, STATUS_WITHIN);
        let Ok(Ok(ReadAnswer::Channel(Some(info)))) =
            timeout(PUBLISH_EVERY / 10, role.process.does(reading)).await
        else {
            return None;
        };
        let next = info.next_offset.get();
        Some((next - info.first_offset.get(), next))
    }

    fn judge(&mut self, (held, next): (u64, u64)) {
        let (most, since) = self.most;
        if held > most {
            self.most = (held, next);
        } else if held < most && next >= since {
            let channel = &self.channel;
            self.broker.recorder.breach(format!(
                "{channel} has held {most} events, and later {held}: nobody lowered its retention"
            ));
        }
    }
}
