//! The time that publishes have while they wait.

use std::net::IpAddr;

use halley_env::Env;
use halley_hub::{Hub, HubConfig};
use halley_log::{
    MemoryConfig, MemoryLog, Publisher,
    quotas::{QuotaConfig, Quotas},
};
use halley_shard::{ChannelName, ClusterId, Content, ProducerId, Settings, ShardCount};

use super::*;
use crate::GrpcConfig;

#[test]
fn one_whose_time_is_nearly_over_takes_no_fresh_one_along() {
    let at = |ms| Some(Duration::from_millis(ms));
    let ending = |ends| Packet {
        ends,
        ..Packet::default()
    };
    assert!(ending(None).has_time_for(None) && ending(at(1_000)).has_time_for(at(1_010)));
    assert!(!ending(at(1_000)).has_time_for(None) && !ending(None).has_time_for(at(1_000)));
    assert!(!ending(at(1_000)).has_time_for(at(9_000)));
}

#[tokio::test(start_paused = true)]
async fn none_is_late_because_another_waited_for_its_quota() {
    let (env, shards) = (Env::system(), ShardCount::new(1).expect("a shard count"));
    let config = MemoryConfig {
        cluster: ClusterId::new(7),
        shards,
        settings: Settings::default(),
    };
    let log = MemoryLog::start(config, env.clone());
    // A minute is longer than the deadline.
    let quotas = QuotaConfig {
        channels_per_minute: 1,
        ..QuotaConfig::default()
    };
    let quotas = Quotas::new(quotas, Arc::clone(&env.clock));
    let publisher = Publisher::new(log.clone(), env.clone()).within(quotas);
    let hub = Hub::start(log, env.clone(), HubConfig::default());
    let broker = Broker::new(hub, publisher, GrpcConfig::default(), env);
    let mut queue = Queue::new(Arc::new(broker), IpAddr::from([127, 0, 0, 1]).into());
    for (sequence, name) in (1..).zip(["/a", "/b", "/a", "/c", "/a"]) {
        let channel = ChannelName::parse(name).expect("a name");
        let content = Content {
            content_type: "text/plain".into(),
            ..Content::default()
        };
        let order = Order {
            shard: shards.shard_of(channel.hash64()),
            stream: Stream {
                producer: ProducerId([1; 16]),
                sequence,
                previous: (sequence > 1).then(|| sequence - 1),
            },
            publication: Publication {
                channel,
                content,
                key: None,
            },
        };
        queue.push(sequence, name.into(), 0, Ok(order));
    }
    let mut stored = Vec::new();
    while !queue.is_empty() {
        for answered in queue.next().await {
            answered.answer.expect("it is stored");
            stored.push(answered.sequence);
        }
    }
    assert_eq!(stored, [1, 2, 3, 4, 5]);
}
