//! Thousands of CometD's clients at one node, by `halley bench`: what they are given, and what they take.

use std::time::Duration;

use super::{support::process::Announced, *};

/// Users of the experiment of 2007.
const USERS: u64 = 1_000;
/// So many more tell what one takes.
const MORE: u64 = 10_000;
/// Of memory, for a session with its waiting request.
const BYTES_EACH: u64 = 2_048;

/// Clients that confirm, of a channel of their own, with events until they are told to end.
struct Crowd {
    bench: Process,
    result: Scratch,
}

impl Crowd {
    /// Waits until so many `events` were published for them, at this `pace`.
    async fn gather(node: &Announced, (readers, pace): (u64, &str), events: u64) -> Self {
        let mut command = halley(&["bench", "subscribe", "--transport=bayeux", "--output=json"]);
        command.args(["--seconds=600", pace]);
        command.args([
            format!("--readers={readers}"),
            format!("--below=/{readers}"),
        ]);
        command.args([
            "--server",
            &node.grpc.to_string(),
            "--http",
            &node.http.to_string(),
        ]);
        let result = Scratch::new();
        command.stdout(std::fs::File::create(result.path()).expect("creates"));
        let bench = Process::start(command);
        until("their events", async || {
            let (server, own) = (node.grpc.to_string(), format!("/{readers}/**"));
            let listed = run(&["channels", &own, "--output=json", "--server", &server]).await;
            let channel = stdout(&listed).lines().next().map(line)?;
            (channel["events"].as_u64().expect("a count") >= events).then_some(())
        })
        .await;
        Self { bench, result }
    }

    /// Ends it: each of its `readers` has had every event, once and in order. How many all have had.
    async fn end(mut self, readers: u64) -> u64 {
        self.bench.signal(Signal::INT);
        let ended = self.bench.end().await;
        assert_eq!(ended.code(), Some(0), "{}", self.bench.said());
        let measured = line(&std::fs::read_to_string(self.result.path()).expect("reads"));
        let number = |member: &str| measured[member].as_u64().expect(member);
        let wrong = ["lost", "doubled", "out_of_order"].map(number);
        assert_eq!(wrong, [0; 3], "{measured}");
        assert!(number("publishes") > 0, "{measured}");
        assert_eq!(number("deliveries"), readers * number("publishes"));
        number("deliveries")
    }
}

/// The sum of all metrics that begin with `name`.
pub(super) async fn metric(node: &Announced, name: &str) -> u64 {
    let metrics = http::get(node.ops, "/metrics", &[]).await.expect("metrics");
    let text = String::from_utf8_lossy(&metrics.body);
    let values = text.lines().filter(|line| line.starts_with(name));
    let values = values.filter_map(|line| line.rsplit_once(' '));
    values
        .map(|(_, value)| value.parse::<u64>().expect("a count"))
        .sum()
}

#[tokio::test]
async fn a_thousand_lose_nothing_and_ten_thousand_more_take_two_kibibytes_each() {
    let dev = Dev::told(1, 0, &["--no-stocks"], &[("HALLEY_SHARDS", "1")]).await;
    let node = &dev.nodes[0];
    bench::sessions_are_served(node).await;
    let process = halley_load::Process { pid: node.pid };
    let users = Crowd::gather(node, (USERS, "--rate=1"), 4).await;
    let settled = process.steady_memory(Duration::from_secs(1));
    let before = settled.expect("it runs").resident;
    let more = Crowd::gather(node, (MORE, "--rate=0.2"), 2).await;
    // What their coming took is given back by and by.
    until("no more than their share of memory", async || {
        let now = process.memory().expect("it runs").resident;
        let are_there = metric(node, "halley_sessions_together").await == USERS + MORE;
        (are_there && now <= before + MORE * BYTES_EACH).then_some(())
    })
    .await;
    more.end(MORE).await;
    users.end(USERS).await;
    assert_eq!(dev.stop().await.code(), Some(0));
}

#[tokio::test]
async fn a_thousand_events_for_a_thousand_that_confirm_add_nothing_to_the_log() {
    const EVENTS: u64 = 1_000;
    /// Of a client that is given events the log notes where it is, this often.
    const NOTED_SECONDS: u64 = 30;
    let dev = Dev::told(1, 0, &["--no-stocks"], &[]).await;
    let node = &dev.nodes[0];
    bench::sessions_are_served(node).await;
    let began = tokio::time::Instant::now();
    let users = Crowd::gather(node, (USERS, "--window=100"), EVENTS).await;
    let attached = metric(node, "halley_session_changes_total{change=\"attach\"}").await;
    let changes = metric(node, "halley_session_changes_total").await;
    // One whose next request overtakes its note is noted again.
    let notes = 3 * USERS * (began.elapsed().as_secs() / NOTED_SECONDS);
    assert_eq!(attached, USERS);
    assert!(changes <= attached + notes, "{changes} changes");
    users.end(USERS).await;
    assert_eq!(dev.stop().await.code(), Some(0));
}

#[tokio::test]
async fn those_that_are_served_together_are_each_counted() {
    const READERS: u64 = 50;
    const EVENT_BYTES_MIN: u64 = 64;
    let dev = Dev::told(1, 0, &["--no-stocks"], &[("HALLEY_SHARDS", "1")]).await;
    let node = &dev.nodes[0];
    bench::sessions_are_served(node).await;
    let of = async |name: &str| metric(node, &format!("halley_{name}{{transport=\"bayeux\"")).await;
    let users = Crowd::gather(node, (READERS, "--rate=5"), 10).await;
    until("all wait together", async || {
        let together = metric(node, "halley_sessions_together").await;
        (together == READERS && of("connections").await == READERS).then_some(())
    })
    .await;
    let deliveries = users.end(READERS).await;
    until("their end", async || {
        let (opened, closed) = (
            of("connections_opened_total"),
            of("connections_closed_total"),
        );
        (of("connections").await == 0 && opened.await == closed.await).then_some(())
    })
    .await;
    assert_eq!(of("deliveries_total").await, deliveries);
    assert!(of("delivered_bytes_total").await > EVENT_BYTES_MIN * deliveries);
    let answered = "halley_connections_closed_total{transport=\"bayeux\",reason=\"answered\"";
    let answered = metric(node, answered).await;
    assert!(answered > 2 * READERS, "{answered}");
    // Each has shaken hands and subscribed besides, and may have been greeted.
    let requests = "halley_http_requests_total{route=\"bayeux\",status=\"200\"";
    let others = metric(node, requests).await - answered;
    assert!((2 * READERS..4 * READERS).contains(&others), "{others}");
    assert_eq!(dev.stop().await.code(), Some(0));
}
