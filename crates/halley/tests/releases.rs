//! Neighbouring releases in one cluster: the first one's program and this one, under load, with readers that hop.
//!
//! Rolled there, back and there again, then finalized; one edge of each program all the while. The earlier program is built
//! by `cargo xtask`, which names it in `HALLEY_TEST_EARLIER`.

#[path = "members/cluster.rs"]
#[allow(dead_code, reason = "shared with the tests of members")]
mod cluster;
mod support;

use std::{net::SocketAddr, time::Duration};

use cluster::{Cluster, Replica, calm, client, wrapped};
use halley_chaos::Clients;
use halley_client::Publish;
use rustix::process::Signal;
use support::{
    http, ports,
    process::{Addresses, Process, halley, run, stdout},
    sse, until, within,
};

/// What this program can do.
const LEVEL: u32 = 6;
/// Acknowledgements between two steps.
const BETWEEN: u64 = 200;
/// Events of a channel that fit in.
const RETAINED: u64 = 1_000_000;
const RETENTION: [&str; 2] = [
    "--retention-events-max=1000000",
    "--retention-bytes-max=1000000000",
];

/// Says what was measured.
#[allow(clippy::print_stderr, reason = "figures are read by people")]
fn report(what: &str) {
    eprintln!("{what}");
}

/// What runs `halley …` by the earlier program instead.
fn earlier() -> Option<Vec<String>> {
    let program = std::env::var("HALLEY_TEST_EARLIER").ok()?;
    let instead = format!("shift; exec '{program}' \"$@\"");
    Some(vec!["sh".into(), "-c".into(), instead, "sh".into()])
}

/// An edge of all `replicas`.
fn edge(name: &str, at: Addresses, replicas: &[SocketAddr], wrapper: &[String]) -> Process {
    let upstreams: Vec<_> = replicas.iter().map(ToString::to_string).collect();
    let arguments = [
        "serve".into(),
        "--role=edge".into(),
        format!("--node-name={name}"),
        format!("--upstream={}", upstreams.join(",")),
        format!("--listen-http={}", at.http),
        format!("--listen-grpc={}", at.grpc),
        format!("--listen-ops={}", at.ops),
        "--log-level=warn".into(),
    ];
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    let plain = halley(&arguments);
    let command = match wrapper.split_first() {
        None => plain,
        Some((program, first)) => wrapped(&plain, program, first),
    };
    Process::start(command)
}

/// Starts every replica again, one after the other, each by the program that `wrapper` runs.
async fn roll(cluster: &mut Cluster, wrapper: &[String], clients: &Clients) {
    for node in &mut cluster.nodes {
        let ended = node.stop().await;
        assert!(ended.success(), "{} ended: {ended}", node.name);
        node.wrapper = wrapper.to_vec();
        node.start();
        node.ready().await;
        clients.more(BETWEEN).await;
    }
}

/// What a node says to a handshake of Bayeux.
async fn handshake(at: SocketAddr) -> http::Answer {
    let request = http::request(
        "POST",
        at,
        "/bayeux",
        &[],
        r#"{"channel":"/meta/handshake"}"#,
    );
    http::ask(at, request).await.expect("it answers")
}

async fn level(node: &Replica) -> u32 {
    node.sees("a calm cluster", |status| {
        let led = status.groups.iter().all(|group| group.leader.is_some());
        led.then_some(status.feature_level)
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rolled_there_and_back_and_finalized() {
    let Some(earlier) = earlier() else {
        return report("SKIPPED: releases: HALLEY_TEST_EARLIER names no earlier program");
    };
    let mut cluster = Cluster::planned(3, &RETENTION);
    for node in &mut cluster.nodes {
        node.wrapper = earlier.clone();
        node.start();
    }
    cluster.ready().await;
    let peers: Vec<_> = cluster.nodes.iter().map(|node| node.at.peer).collect();
    let base = ports::free(2);
    let edges = [base, base + ports::NODE].map(Addresses::from_base);
    let _edges = [
        edge("old-edge", edges[0], &peers, &earlier),
        edge("new-edge", edges[1], &peers, &[]),
    ];
    for edge in &edges {
        until("an edge is ready", async || {
            (http::status(edge.ops, "/readyz").await == Some(200)).then_some(())
        })
        .await;
    }
    let mut doors: Vec<_> = cluster.nodes.iter().map(Replica::door).collect();
    doors.extend([edges[0].door("old-edge"), edges[1].door("new-edge")]);
    let clients = Clients::start(Clients::plan(doors, RETAINED));

    roll(&mut cluster, &[], &clients).await;
    assert_eq!(level(&cluster.nodes[0]).await, 1, "until people decide");
    roll(&mut cluster, &earlier, &clients).await;
    let admin = client(cluster.endpoints(), Duration::from_secs(20));
    // By a node of this release among two of the earlier one.
    let newest = cluster.nodes.last_mut().expect("three");
    newest.stop().await;
    newest.wrapper.clear();
    newest.start();
    newest.ready().await;
    let refused = newest.client().cluster_finalize().await;
    let refused = refused.expect_err("two members know less").to_string();
    assert!(
        refused.contains("n1") && refused.contains("n2"),
        "{refused}"
    );
    assert!(!refused.contains("n3"), "{refused}");
    roll(&mut cluster, &[], &clients).await;

    cluster.nodes[1]
        .sees("the way to the next level", |status| {
            let told = |text: &String| text.contains("halley cluster finalize");
            status.notices.iter().any(told).then_some(())
        })
        .await;
    let newer = [cluster.nodes[0].at.http, edges[1].http];
    for at in newer {
        let told = handshake(at).await;
        let why = String::from_utf8_lossy(&told.body);
        assert_eq!(told.status, 503, "{why}");
        assert!(
            told.headers.contains_key("retry-after") && why.contains("finalize"),
            "{why}"
        );
    }
    let has_noted_end = |node: &Replica| node.data.join("node/log/closed-at").exists();
    assert!(!cluster.nodes.iter().any(has_noted_end), "not at level 1");
    let level = until("all know it", async || admin.cluster_finalize().await.ok()).await;
    assert_eq!(level, LEVEL);
    for node in &cluster.nodes {
        node.sees("the newest level, and nothing that waits", |status| {
            (status.feature_level == LEVEL)
                .then(|| calm(status))
                .flatten()
        })
        .await;
    }
    for at in newer {
        until("sessions are served", async || {
            let told = handshake(at).await;
            String::from_utf8_lossy(&told.body)
                .contains("clientId")
                .then_some(())
        })
        .await;
    }
    clients.more(3 * BETWEEN).await;
    // What only the second level has, written and read by every shard.
    let key = "retention.client_streams_max";
    admin
        .cluster_set(key, "20000")
        .await
        .expect("it counts now");
    until("the clocks agree", async || {
        admin.cluster_set_time_back().await.ok()
    })
    .await;
    let again = &mut cluster.nodes[0];
    again.stop().await;
    assert!(has_noted_end(again));
    again.start();
    again.ready().await;
    report(&format!("releases: {}", clients.judge().await));
}

/// Starts `n1` to `n3` by the earlier program, then one that does not lead `meta` by this one, told `more`; the places of the leader
/// and of that one.
async fn upgrade_one(cluster: &mut Cluster, earlier: &[String], more: &[String]) -> (usize, usize) {
    for node in &mut cluster.nodes[..3] {
        node.tell("bootstrap-members", "n1,n2,n3");
        node.wrapper = earlier.to_vec();
        node.start();
    }
    for node in &mut cluster.nodes[..3] {
        node.ready().await;
    }
    let leader = cluster.nodes[0].sees("a leader of `meta`", |status| {
        let name = status.groups.first()?.leader.as_ref()?;
        cluster.nodes.iter().position(|node| node.name == *name)
    });
    let leader = leader.await;
    let upgraded = (leader + 1) % 3;
    let node = &mut cluster.nodes[upgraded];
    node.stop().await;
    node.wrapper.clear();
    node.arguments.extend_from_slice(more);
    node.start();
    node.ready().await;
    (leader, upgraded)
}

/// It holds events back while it does not know which tokens are revoked, and the earlier program refuses that question.
#[tokio::test]
async fn a_node_with_tokens_delivers_under_an_earlier_leader() {
    let Some(earlier) = earlier() else {
        return report("SKIPPED: releases: HALLEY_TEST_EARLIER names no earlier program");
    };
    let mut cluster = Cluster::planned(3, &[]);
    std::fs::create_dir_all(cluster.root.path()).expect("a folder");
    let key = cluster.root.path().join("token.key").display().to_string();
    run(&["key", "new", &key, "--algorithm=hs256"]).await;
    let mint = ["token", "mint", "--subscribe=/a", "--key", &key];
    let token = stdout(&run(&mint).await);
    let told = [format!("--auth-keys={key}")];
    let (leader, upgraded) = upgrade_one(&mut cluster, &earlier, &told).await;

    let target = format!("/v1/sse/a?token={}", token.trim());
    let stream = sse::Stream::open(cluster.nodes[upgraded].at.http, &target, None);
    let mut stream = stream.await.expect("it opens");
    let published = cluster.nodes[leader]
        .try_publish("/a", &"news".into())
        .await;
    assert_eq!(published, Ok(1));
    within("the event", async {
        while !stream
            .next()
            .await
            .expect("it goes on")
            .data
            .contains("news")
        {}
    })
    .await;
}

/// The earlier program says `retired` from the beginning of the change.
#[tokio::test]
async fn a_node_replaced_under_an_earlier_leader_waits_for_its_successor() {
    let Some(earlier) = earlier() else {
        return report("SKIPPED: releases: HALLEY_TEST_EARLIER names no earlier program");
    };
    let mut cluster = Cluster::planned(4, &[]);
    let (leader, old) = upgrade_one(&mut cluster, &earlier, &[]).await;
    cluster.nodes[3].tell("bootstrap-members", "n1,n2,n3");
    cluster.nodes[3].start();
    let has_joined = cluster.nodes[leader].sees("the newcomer", |status| {
        let is_changing = status.notices.iter().any(|one| one.contains("under way"));
        (status.members.len() == 4 && !is_changing).then_some(())
    });
    has_joined.await;
    cluster.nodes[3].signal(Signal::STOP);
    // More entries than the earlier program lets a new voter lack.
    let client = client([cluster.nodes[leader].at.grpc], Duration::from_secs(20));
    for _ in 0..1_100 {
        let published = client.publish(Publish::json("/a", "0")).await;
        published.expect("it is stored");
    }
    let replaced = client.cluster_replace(&cluster.nodes[old].name, "n4").await;
    replaced.expect("it is decided");
    until("it has asked whether it may end", async || {
        let node = &mut cluster.nodes[old];
        assert_eq!(node.ended(), None);
        node.said().contains("goes on until").then_some(())
    })
    .await;

    cluster.nodes[3].signal(Signal::CONT);
    let ended = until("it ends", async || cluster.nodes[old].ended()).await;
    assert_eq!(ended.code(), Some(70));
}
