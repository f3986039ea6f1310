//! The publishers of `halley bench` at a fixed rate, against real nodes.

use std::{io, sync::Arc, time::Duration};

use halley_client::{Client, ClientConfig};
use halley_env::Env;
use halley_load::{Channel, Lane, Moment, Progress, Published, open};
use tokio::task::{JoinHandle, spawn_blocking};

use super::{
    support::{process::Announced, within},
    *,
};

const BYTES: usize = 64;
const SECOND: Duration = Duration::from_secs(1);
const HOUR: Duration = Duration::from_secs(3_600);

fn channel(path: &str) -> Vec<Channel> {
    vec![Channel {
        path: path.to_owned(),
        lane: 0,
        messages: 0,
    }]
}

/// A lane whose stream is full after few messages.
fn stream(node: &Announced, path: &str) -> Lane {
    let config = ClientConfig {
        in_flight: 8,
        ..ClientConfig::default()
    };
    let client = Client::with_config([node.grpc.to_string()], config, Env::system());
    Lane::by_grpc(client.expect("an address"), channel(path), BYTES)
}

/// What was published, and how many messages each lane has sent.
fn start<const LANES: usize>(
    mut lanes: [Lane; LANES],
    rate: f64,
    time: Duration,
) -> JoinHandle<(io::Result<Published>, [u32; LANES])> {
    spawn_blocking(move || {
        let published = open(&mut lanes, rate, time);
        (published, lanes.map(|lane| lane.channels()[0].messages))
    })
}

/// Is called when it is dropped, by a test that fails too.
struct Finally<F: Fn()>(F);

impl<F: Fn()> Drop for Finally<F> {
    fn drop(&mut self) {
        (self.0)();
    }
}

#[tokio::test]
async fn a_node_that_stands_still_holds_up_only_its_own_lane_and_shows_in_the_times() {
    let dev = Dev::start(1, &["--no-stocks"]).await;
    let (replica, edge) = (&dev.nodes[0], &dev.nodes[1]);
    let other = Arc::new(Progress::default());
    let lanes = [stream(edge, "/a"), stream(replica, "/b").watched(&other)];
    send(edge.pid, Signal::STOP);
    let resuming = Finally(|| send(edge.pid, Signal::CONT));
    let running = start(lanes, 400.0, 2 * SECOND);
    until("the other lane", async || {
        (other.published() == 400).then_some(())
    })
    .await;
    drop(resuming);
    let (published, _) = within("the end", running).await.expect("no panic");
    let times = published.expect("all is stored").acknowledgements;
    assert_eq!(times.count(), 800);
    // A quarter of all were due at the edge in the first second. Its stream had room for less than a tenth.
    assert!(times.percentile(0.8) >= SECOND);
    assert_eq!(dev.stop().await.code(), Some(0));
}

#[tokio::test]
async fn lanes_of_both_kinds_share_one_rate_and_a_stream_is_not_early() {
    let dev = Dev::start(0, &["--no-stocks"]).await;
    let by_http = Lane::new(dev.nodes[0].http, channel("/v1/publish/b"), BYTES);
    let (lanes, began) = ([stream(&dev.nodes[0], "/a"), by_http], Moment::now());
    let ended = within("the end", start(lanes, 1.0, 3 * SECOND)).await;
    assert!(began.elapsed() >= 2 * SECOND, "the last is the stream's");
    let (published, sent) = ended.expect("no panic");
    assert_eq!(
        (published.expect("all is stored").messages, sent),
        (3, [2, 1])
    );
    assert_eq!(dev.stop().await.code(), Some(0));
}

#[tokio::test]
async fn a_refusal_ends_all_lanes_with_its_reason() {
    let dev = Dev::start(0, &["--no-stocks"]).await;
    let progress = Arc::new(Progress::default());
    let lanes = ["/no//name", "/a"].map(|path| stream(&dev.nodes[0], path).watched(&progress));
    let _ending = Finally(|| progress.end());
    let ended = within("the end", start(lanes, 0.001, HOUR)).await;
    let (published, sent) = ended.expect("no panic");
    let error = published.expect_err("it is refused").to_string();
    assert!(error.contains("channel_invalid"), "{error}");
    assert_eq!(sent, [1, 0]);
    assert_eq!(dev.stop().await.code(), Some(0));
}

#[tokio::test]
async fn all_that_was_sent_before_an_early_end_is_acknowledged() {
    let dev = Dev::start(0, &["--no-stocks"]).await;
    let progress = Arc::new(Progress::default());
    let lanes = ["/a", "/b"].map(|path| stream(&dev.nodes[0], path).watched(&progress));
    let ending = Finally(|| progress.end());
    let running = start(lanes, 100_000.0, HOUR);
    until("publishes", async || {
        (progress.published() >= 100).then_some(())
    })
    .await;
    drop(ending);
    let (published, [a, b]) = within("the end", running).await.expect("no panic");
    assert_eq!(published.expect("all is stored").messages, u64::from(a + b));
    assert_eq!(dev.stop().await.code(), Some(0));
}
