//! What work on a very large shard costs everybody else: `cargo xtask bench large`.
//!
//! Starts `halley dev` of three replicas anew for every table. A table alone: its name as an argument, `channels`, `bytes` or `ages`.
//! It fails where a reader misses an event or gets one twice.
#![allow(
    clippy::disallowed_methods,
    clippy::print_stdout,
    reason = "a benchmark measures time, and prints its tables"
)]

#[path = "large/bystander.rs"]
mod bystander;
mod support;

use std::{collections::BTreeMap, time::Duration};

use bystander::{client, row};
use halley_client::{Client, Delivery, Publish, Since, Subscription};
use support::{Dev, http, until, within};
use tokio::{task::JoinSet, time::sleep};

const TABLES: [&str; 3] = ["channels", "bytes", "ages"];
/// Nearly as many as a shard has by default.
const CHANNELS: u32 = 990_000;
/// Longer than a node follows a pattern that nobody reads any more.
const LINGERING: Duration = Duration::from_secs(40);

fn main() -> Result<(), String> {
    let mut asked: Vec<String> = std::env::args().skip(1).collect();
    asked.retain(|argument| !argument.starts_with('-'));
    if let Some(unknown) = asked.iter().find(|it| !TABLES.contains(&it.as_str())) {
        let names = TABLES.join(", ");
        return Err(format!("no table is called {unknown}; there are {names}"));
    }
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    for name in TABLES {
        if asked.is_empty() || asked.iter().any(|asked| asked == name) {
            let mut dev = Dev::start(3, 0, &["--no-stocks"]);
            dev.put_first(support::At::Leader);
            bystander::print_head(name);
            match name {
                "channels" => runtime.block_on(channels(&dev)),
                "bytes" => runtime.block_on(bytes(&dev)),
                _ => runtime.block_on(ages(&dev)),
            }
        }
    }
    Ok(())
}

async fn channels(dev: &Dev) {
    let client = client(dev);
    let name = |number| format!("/u/{number}/in");
    row(
        dev,
        "990,000 channels are begun",
        fill(&client, (0..CHANNELS).map(name)),
    )
    .await;
    row(dev, "nothing", sleep(Duration::from_secs(5))).await;
    row(dev, "10 new patterns, one after the other", async {
        for number in 0..10 {
            read(
                client.subscribe([format!("/u/{number}/*")], Since::Earliest),
                1,
            )
            .await;
        }
    })
    .await;
    row(
        dev,
        "a pattern reads all, while 99,000 get an event",
        async {
            let all = client.subscribe(["/u/**"], Since::Earliest);
            let some = (0..CHANNELS).step_by(10).map(name);
            tokio::join!(read(all, CHANNELS + CHANNELS / 10), fill(&client, some));
        },
    )
    .await;
    row(dev, "the node lets go of that pattern", sleep(LINGERING)).await;
    row(dev, "all are listed", async {
        assert_eq!(listed(&client).await, CHANNELS as usize);
    })
    .await;
    row(dev, "their limit is lowered to 1,000", async {
        set(&client, "retention.shard_channels_max", "1000").await;
        falls_to(dev, "halley_retained_channels", 1e3).await;
    })
    .await;
}

async fn bytes(dev: &Dev) {
    let client = client(dev);
    let names = (0..2_000_000).map(|number| format!("/b/{}", number % 10_000));
    row(dev, "2,000,000 events are published", fill(&client, names)).await;
    fill(&client, (0..200).map(|number| format!("/q/{number}/a"))).await;
    let mut all = client.subscribe(["/b/**"], Since::Last(1));
    row(dev, "a pattern over all of them begins", async {
        within("an event", all.next()).await.expect("an event");
    })
    .await;
    row(dev, "200 small patterns read from the earliest", async {
        let each =
            (0..200).map(|number| client.subscribe([format!("/q/{number}/*")], Since::Earliest));
        each.map(|one| read(one, 1))
            .collect::<JoinSet<()>>()
            .join_all()
            .await;
    })
    .await;
    row(dev, "the limit is lowered from 256 to 16 MB", async {
        set(&client, "retention.shard_bytes_max", "16000000").await;
        falls_to(dev, "halley_retained_bytes", 16e6).await;
    })
    .await;
}

async fn ages(dev: &Dev) {
    let client = client(dev);
    let rules = (0..64).map(|rule| format!("/r/{rule}/*?age_max_seconds=2 "));
    set(&client, "retention.rules", &rules.collect::<String>()).await;
    let names = (0..300_000).map(|number| format!("/r/{}/{}", number % 64, number % 101));
    row(
        dev,
        "300,000 events under 64 rules with an age of 2 s",
        fill(&client, names),
    )
    .await;
    row(
        dev,
        "until they have gone",
        falls_to(dev, "halley_retained_bytes", 2e5),
    )
    .await;
}

/// Publishes 64 bytes to each of `channels`.
async fn fill(client: &Client, channels: impl Iterator<Item = String>) {
    let (stream, data) = (client.publish_stream(), format!("\"{}\"", "x".repeat(62)));
    let mut receipts = std::collections::VecDeque::new();
    for channel in channels {
        let sent = stream.send(Publish::json(channel, data.clone())).await;
        receipts.push_back(sent.expect("the stream is there"));
        if receipts.len() > 1_000
            && let Some(receipt) = receipts.pop_front()
        {
            receipt.await.expect("it is stored");
        }
    }
    for receipt in receipts {
        receipt.await.expect("it is stored");
    }
    stream.finish().await;
}

/// Reads so many events, which must be the first ones of their channels, each once and in order.
async fn read(mut subscription: Subscription, count: u32) {
    let mut offsets = BTreeMap::<String, u64>::new();
    for _ in 0..count {
        match within("an event", subscription.next()).await {
            Ok(Delivery::Event(event)) => {
                let before = offsets.insert(event.channel.clone(), event.offset);
                assert_eq!(event.offset, before.unwrap_or(0) + 1, "{}", event.channel);
            }
            other => panic!("no event: {other:?}"),
        }
    }
}

async fn listed(client: &Client) -> usize {
    let (mut count, mut next) = (0, None::<String>);
    loop {
        let page = client.channels(Some("/u/**"), next.as_deref(), 1_000).await;
        let page = page.expect("a page");
        (count, next) = (count + page.channels.len(), page.next_page);
        if next.is_none() {
            return count;
        }
    }
}

async fn set(client: &Client, key: &str, value: &str) {
    client.cluster_set(key, value).await.expect("it is set");
}

/// Until a `metric` of the first node's first shard is at most `limit`.
async fn falls_to(dev: &Dev, metric: &str, limit: f64) {
    until(metric, async || {
        sleep(Duration::from_millis(200)).await;
        let answer = http::get(dev.nodes[0].ops, "/metrics", &[]).await.ok()?;
        let text = String::from_utf8_lossy(&answer.body);
        let line = text.lines().find(|line| line.starts_with(metric))?;
        (line.rsplit(' ').next()?.parse::<f64>().ok()? <= limit).then_some(())
    })
    .await;
}
