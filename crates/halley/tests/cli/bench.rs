//! `halley bench` against a real cluster: its numbers agree with each other.

use super::{
    support::process::{Addresses, Announced},
    *,
};

/// Runs a bench that must succeed. Gives its one object.
async fn bench(arguments: &[&str], dev: &Dev) -> Value {
    let grpc = dev.nodes[0].grpc.to_string();
    let nodes: Vec<String> = dev.nodes.iter().map(|node| node.http.to_string()).collect();
    let http = nodes.join(",");
    let more = ["--server", &grpc, "--http", &http, "--seconds", "1"];
    let given = [&["bench"], arguments, &more, &["--output", "json"]].concat();
    let output = run(&given).await;
    let said = (output.status.code(), stderr(&output));
    assert_eq!(said, (Some(0), String::new()), "{arguments:?}");
    let measured = line(&stdout(&output));
    for wrong in ["lost", "doubled", "out_of_order"] {
        let none = measured.get(wrong).is_none_or(|count| *count == 0);
        assert!(none, "{wrong}: {measured}");
    }
    let pids: Vec<_> = dev.nodes.iter().map(|node| json!(node.pid)).collect();
    let measured_nodes = measured["nodes"].as_array().expect("nodes");
    let found: Vec<_> = measured_nodes.iter().map(|node| &node["pid"]).collect();
    assert!(pids.iter().eq(found), "{measured}");
    measured
}

fn number(measured: &Value, member: &str) -> u64 {
    let number = measured[member].as_u64();
    number.unwrap_or_else(|| panic!("{member} is no number: {measured}"))
}

pub(super) async fn sessions_are_served(node: &Announced) {
    until(
        "sessions, which a new cluster has after a while",
        async || {
            let hello = json!([{"channel": "/meta/handshake", "version": "1.0"}]).to_string();
            let path = format!("/bayeux?jsonp=f&message={}", hello.replace('"', "%22"));
            let answer = http::get(node.http, &path, &[]).await.ok()?;
            (answer.status == 200).then_some(())
        },
    )
    .await;
}

#[tokio::test]
async fn every_bench_counts_what_it_did_and_leaves_nothing() {
    let dev = Dev::start(1, &["--no-stocks"]).await;
    for node in &dev.nodes {
        sessions_are_served(node).await;
    }
    let (rate, window, grpc, paced, http, storm, latency) = tokio::join!(
        bench(
            &[
                "subscribe",
                "--readers=20",
                "--channels=2",
                "--transport=ws",
                "--rate=40"
            ],
            &dev
        ),
        bench(
            &["subscribe", "--readers=9", "--transport=poll", "--window=4"],
            &dev
        ),
        bench(&["publish", "--connections=2", "--in-flight=8"], &dev),
        bench(&["publish", "--connections=1", "--rate=300"], &dev),
        bench(
            &["publish", "--connections=2", "--by=http", "--rate=30"],
            &dev
        ),
        bench(
            &[
                "connect",
                "--readers=30",
                "--missed=5",
                "--transport=stream"
            ],
            &dev
        ),
        bench(&["latency", "--readers=3", "--rate=20"], &dev),
    );
    assert_eq!(number(&rate, "publishes"), 40);
    assert_eq!(number(&rate, "deliveries"), 40 * 20 / 2);
    let publishes = number(&window, "publishes");
    assert!(publishes > 0 && publishes.is_multiple_of(4));
    assert_eq!(number(&window, "deliveries"), 9 * publishes);
    assert!(number(&grpc, "publishes") > 0);
    assert_eq!(number(&paced, "publishes"), 300);
    assert_eq!(number(&http, "publishes"), 30);
    assert_eq!(number(&storm, "connections"), 30);
    assert_eq!(number(&storm, "deliveries"), 30 * 5);
    assert_eq!(
        number(&latency, "deliveries"),
        3 * number(&latency, "publishes")
    );
    for row in latency["transports"].as_array().expect("rows") {
        let times = ["median", "p90", "p99", "p999", "longest"];
        let times = times.map(|time| row["delivery_ms"][time].as_f64().expect("a time"));
        assert!(times[0] > 0.0 && times.is_sorted(), "{row}");
    }

    let server = ["--server", &dev.nodes[0].grpc.to_string()];
    let channels = run(&[&["channels", "/bench/**", "--output=json"], &server[..]].concat()).await;
    assert_eq!(
        (stdout(&channels), stderr(&channels)),
        (String::new(), String::new())
    );
    assert_eq!(dev.stop().await.code(), Some(0));
}

#[tokio::test]
async fn readers_of_bayeux_ask_and_confirm_as_their_transport_says() {
    let dev = Dev::start(0, &["--no-stocks"]).await;
    sessions_are_served(&dev.nodes[0]).await;
    let given = r#"halley_session_changes_total{change="give"}"#;
    let polled = r#"halley_http_requests_total{route="bayeux",status="200"}"#;
    for transport in ["bayeux", "bayeux-ws", "bayeux-no-ack", "bayeux-ws-no-ack"] {
        let before = sessions::metric(&dev.nodes[0], given).await;
        let polls_before = sessions::metric(&dev.nodes[0], polled).await;
        let by = format!("--transport={transport}");
        let measured = bench(&["subscribe", "--readers=5", "--window=1", &by], &dev).await;
        assert_eq!(measured["transport"], transport);
        let deliveries = number(&measured, "deliveries");
        assert!(deliveries > 0 && deliveries == 5 * number(&measured, "publishes"));
        let noted = sessions::metric(&dev.nodes[0], given).await - before;
        // The log notes each answer to a client that confirms nothing; of another, where it begins and where it leaves.
        match transport.ends_with("no-ack") {
            true => assert!(noted >= deliveries, "{noted} noted: {measured}"),
            false => assert!(noted <= 20, "{noted} noted: {measured}"),
        }
        let polls = sessions::metric(&dev.nodes[0], polled).await - polls_before;
        match transport.contains("-ws") {
            true => assert_eq!(polls, 0, "{measured}"),
            false => assert!(polls >= deliveries, "{polls} polls: {measured}"),
        }
    }
    assert_eq!(dev.stop().await.code(), Some(0));
}

#[tokio::test]
async fn readers_of_a_node_that_goes_lose_nothing_and_ctrl_c_ends_a_bench_with_its_result() {
    // Killed, it says nothing; told to end, it ends its streams in order.
    for signal in [Signal::KILL, Signal::TERM] {
        outlive(signal, "sse").await;
    }
}

#[tokio::test]
async fn readers_of_bayeux_go_on_with_their_sessions_at_another_node() {
    tokio::join!(
        outlive(Signal::KILL, "bayeux"),
        outlive(Signal::KILL, "bayeux-ws-no-ack")
    );
    tokio::join!(
        outlive(Signal::TERM, "bayeux-ws"),
        outlive(Signal::TERM, "bayeux-no-ack")
    );
}

async fn outlive(signal: Signal, transport: &str) {
    let dev = Dev::start(1, &["--no-stocks", "--restart-after-ms", "600000"]).await;
    let [replica, edge] = &dev.nodes[..] else {
        panic!("{:?}", dev.nodes);
    };
    sessions_are_served(replica).await;
    sessions_are_served(edge).await;
    let (grpc, http) = (
        replica.grpc.to_string(),
        format!("{},{}", replica.http, edge.http),
    );
    let result = Scratch::new();
    let mut command = halley(&[
        "bench",
        "subscribe",
        "--readers=10",
        "--rate=100",
        "--seconds=60",
    ]);
    command.args(["--transport", transport, "--server", &grpc, "--http", &http]);
    command.stdout(std::fs::File::create(result.path()).expect("creates"));
    let mut bench = Process::start(command);
    until("publishes", async || {
        bench.said().contains("published").then_some(())
    })
    .await;
    send(edge.pid, signal);
    until("its end", async || (!lives(edge.pid)).then_some(())).await;
    // Five of ten read there. The bench ends only when they have these too.
    let delivered = async || sessions::metric(replica, "halley_deliveries_total").await;
    let before = delivered().await;
    until("further events", async || {
        (delivered().await >= before + 200).then_some(())
    })
    .await;
    bench.signal(Signal::INT);
    assert_eq!(bench.end().await.code(), Some(0), "{}", bench.said());
    let text = std::fs::read_to_string(result.path()).expect("reads");
    let said = |row: &str| {
        let line = text.lines().find(|line| line.starts_with(row));
        let number = line.and_then(|line| line[row.len()..].split_whitespace().next());
        number
            .unwrap_or_else(|| panic!("{row} is missing in:\n{text}"))
            .to_owned()
    };
    assert_eq!((&*said("lost"), &*said("doubled")), ("0", "0"));
    let returns: u64 = said("came back").parse().expect("a count");
    // A node that is told to end still answers requests of Bayeux, each by a connection of its own.
    let again = signal == Signal::TERM && transport != "sse";
    assert!(returns == 5 || again && returns > 5, "{text}");
    assert_eq!(dev.stop().await.code(), Some(0));
}

#[tokio::test]
async fn a_low_rate_publishes_something_and_is_counted_over_all_its_time() {
    let dev = Dev::start(0, &["--no-stocks"]).await;
    let (slow, slowest) = tokio::join!(
        bench(&["publish", "--rate=2"], &dev),
        bench(&["subscribe", "--readers=1", "--rate=0.1"], &dev),
    );
    assert_eq!(number(&slow, "publishes"), 2);
    let per_second = slow["publishes_per_second"].as_f64().expect("a rate");
    assert!(per_second <= 2.0, "{slow}");
    assert_eq!(number(&slowest, "deliveries"), 1);
    assert_eq!(dev.stop().await.code(), Some(0));
}

#[tokio::test]
async fn all_nodes_of_a_cluster_that_has_just_begun_are_loaded() {
    let base = ports::free(3);
    let grpc = Addresses::from_base(base).grpc.to_string();
    let (data, base) = (Scratch::new(), base.to_string());
    let mut command = halley(&["dev", "--data", data.text(), "--base-port", &base]);
    command.stdout(Stdio::null());
    let mut dev = Process::start(command);
    until("its listener", async || {
        tokio::net::TcpStream::connect(&grpc).await.ok()
    })
    .await;
    let asked = ["--rate=2", "--seconds=1", "--wait=60", "--output=json"];
    let output = run(&[&["bench", "publish", "--server", &grpc], &asked[..]].concat()).await;
    dev.signal(Signal::TERM);
    dev.end().await;
    assert_eq!(output.status.code(), Some(0), "{}", stderr(&output));
    let measured = line(&stdout(&output));
    assert_eq!(measured["nodes"].as_array().map(Vec::len), Some(3));
}

#[tokio::test]
async fn more_missed_events_than_a_channel_keeps_are_no_loss() {
    let dev = Dev::start(0, &["--no-stocks"]).await;
    let grpc = dev.nodes[0].grpc.to_string();
    let asked = ["--readers=3", "--missed=20", "--bytes=65536"];
    let output = run(&[&["bench", "connect", "--server", &grpc], &asked[..]].concat()).await;
    let said = "--missed 20: a channel of this cluster keeps 15 events of 65536 bytes";
    assert!(stderr(&output).contains(said), "{}", stderr(&output));
    assert_eq!(output.status.code(), Some(2));
    assert_eq!(dev.stop().await.code(), Some(0));
}

#[tokio::test]
async fn a_bench_that_is_ended_without_its_result_does_not_succeed() {
    let dev = Dev::start(0, &["--no-stocks"]).await;
    let grpc = dev.nodes[0].grpc.to_string();
    let command = halley(&["bench", "publish", "--seconds=60", "--server", &grpc]);
    let mut bench = Process::start(command);
    until("publishes", async || {
        bench.said().contains("published").then_some(())
    })
    .await;
    send(dev.nodes[0].pid, Signal::STOP);
    // Signals that come together count as one.
    let ended = until("its end", async || {
        let ended = bench.ended();
        if ended.is_none() {
            bench.signal(Signal::INT);
        }
        ended
    })
    .await;
    send(dev.nodes[0].pid, Signal::CONT);
    assert_eq!(ended.code(), Some(130));
    assert_eq!(dev.stop().await.code(), Some(0));
}

#[tokio::test]
async fn what_no_bench_can_do_is_told_at_once() {
    let nobody = format!("127.0.0.1:{}", ports::free(1));
    for (arguments, code, said) in [
        (&["subscribe", "--readers", "0"][..], 2, "1..=1000000"),
        (
            &["subscribe", "--readers", "2", "--channels", "3"],
            2,
            "--channels 3",
        ),
        (&["subscribe", "--rate", "0"], 2, "0.1 to 100000"),
        (&["subscribe", "--seconds", "9999"], 2, "1..=3600"),
        (
            &["connect", "--missed", "1", "--transport", "bayeux"],
            2,
            "cursor",
        ),
        (
            &["connect", "--missed=1", "--transport=bayeux-ws-no-ack"],
            2,
            "cursor",
        ),
        (&["latency", "--server", &nobody], 3, &nobody),
        (&["publish", "--server", &nobody], 3, &nobody),
    ] {
        let output = run(&[&["bench"], arguments].concat()).await;
        let text = stderr(&output);
        assert_eq!(output.status.code(), Some(code), "{arguments:?}: {text}");
        assert!(
            text.contains(said),
            "{arguments:?}: `{said}` is missing in:\n{text}"
        );
    }
}
