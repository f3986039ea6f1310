//! Clients that this project did not write: curl, the npm package `eventsource`, Node's fetch, Python's grpcio by
//! reflection only, nginx and HAProxy, Chromium and Firefox, makers of tokens; and back ends as the documentation writes them.
//!
//! `cargo xtask test` installs them and names their folder in `HALLEY_TEST_CLIENTS`; without it, or without a
//! program, a test says so and passes.

#![allow(clippy::print_stdout, reason = "what is skipped is said")]

#[path = "clients/back_ends.rs"]
mod back_ends;
mod support;
#[path = "clients/tokens.rs"]
mod tokens;

use std::{
    path::{Path, PathBuf},
    process::{Output, Stdio},
};

use serde_json::{Value, json};
use support::{
    http, ports,
    process::{Node, stderr, stdout},
    within,
};
use tokio::{
    io::{AsyncBufReadExt as _, BufReader, Lines},
    process::{Child, ChildStdout, Command},
};

const CHROMIUM: &str = "/usr/bin/chromium";
const FIREFOX: &str = "/usr/bin/firefox-esr";
/// How long a script over a cluster may run: more than twice what the longest takes.
const SCRIPT_SECONDS: u64 = 600;
/// By which a long run makes scripts wait.
const LONGER: [&str; 3] = [
    "HALLEY_BAYEUX_SECONDS",
    "HALLEY_BAYEUX_AWAY_SECONDS",
    "HALLEY_IDLE_SECONDS",
];

/// The folder with the installed clients; `None`, and a line that says why, when the test cannot run.
fn folder(test: &str, programs: &[&str]) -> Option<PathBuf> {
    let skip = |reason: String| {
        println!("SKIPPED {test}: {reason}");
        None
    };
    let Some(folder) = std::env::var_os("HALLEY_TEST_CLIENTS").map(PathBuf::from) else {
        return skip("HALLEY_TEST_CLIENTS is not set; `cargo xtask test` sets it".into());
    };
    for program in programs {
        let version = std::process::Command::new(program)
            .arg("--version")
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .status();
        if version.is_err() {
            return skip(format!("`{program}` is not installed"));
        }
    }
    Some(folder)
}

fn script(name: &str) -> String {
    format!("{}/tests/clients/{name}", env!("CARGO_MANIFEST_DIR"))
}

fn command(program: &str, folder: &Path) -> Command {
    let mut command = Command::new(program);
    command
        .env("HALLEY_TEST_CLIENTS", folder)
        .env("HALLEY_TEST_CHROMIUM", CHROMIUM)
        .env("HALLEY_TEST_FIREFOX", FIREFOX)
        .env("PYTHONPATH", folder.join("python"))
        .stdin(Stdio::null())
        .kill_on_drop(true);
    command
}

async fn run(program: &str, folder: &Path, arguments: &[&str]) -> Output {
    let mut command = command(program, folder);
    command.args(arguments);
    finish(command).await
}

async fn finish(command: Command) -> Output {
    let line = format!("{:?}", command.as_std());
    within(&line, succeed(command)).await
}

/// The same for whatever bounds its own steps.
async fn succeed(mut command: Command) -> Output {
    let line = format!("{:?}", command.as_std());
    let output = command.output().await.expect("the program starts");
    assert!(
        output.status.success(),
        "{line} ({}):\n{}",
        output.status,
        reason_first(&stdout(&output), &stderr(&output))
    );
    output
}

/// What a script has printed, with its error first and the log of its nodes last: a summary shows only the first lines.
fn reason_first(stdout: &str, stderr: &str) -> String {
    let is_log = |line: &&str| {
        let (node, rest) = line.split_once(' ').unwrap_or_default();
        let is_node = node.len() == 2 && node.starts_with(['n', 'e']);
        is_node && (rest.starts_with("| ") || rest.starts_with("ended ("))
    };
    let (log, own): (Vec<_>, Vec<_>) = stderr.lines().partition(is_log);
    let all: Vec<_> = own.into_iter().chain(stdout.lines()).chain(log).collect();
    all.join("\n")
}

#[test]
fn the_error_of_a_script_stands_before_the_log_of_its_nodes() {
    let log = "n1 | WARN\nn1 ended (signal: 9 (SIGKILL))\ne1 | WARN";
    let told = reason_first("3 clients\n", &format!("{log}\nAssertionError: faye\n"));
    assert_eq!(told, format!("AssertionError: faye\n3 clients\n{log}"));
}

#[tokio::test]
async fn curl_publishes_polls_and_streams() {
    let Some(folder) = folder("curl", &["curl"]) else {
        return;
    };
    let node = Node::replica(&[]).await;
    let base = format!("http://{}", node.at.http);
    let curl = async |arguments: &[&str]| {
        let fixed = [
            "--silent",
            "--show-error",
            "--fail-with-body",
            "--max-time",
            "20",
        ];
        let all: Vec<&str> = fixed.iter().chain(arguments).copied().collect();
        stdout(&run("curl", &folder, &all).await)
    };
    let target = format!("{base}/v1/publish/curl/a");
    let published: Value =
        serde_json::from_str(&curl(&["-d", "{\"n\":1}", &target]).await).expect("one line of JSON");
    assert_eq!(published["offset"], 1);

    let poll = format!("{base}/v1/poll/curl/a?since=earliest");
    for version in ["--http1.1", "--http2-prior-knowledge", "--http1.0"] {
        let answer: Value = serde_json::from_str(&curl(&[version, &poll]).await).expect("JSON");
        assert_eq!(answer["events"][0]["data"], json!({"n": 1}), "{version}");
        let unchanged = [
            version,
            "--output",
            "/dev/null",
            "--write-out",
            "%{http_code}",
        ];
        let tag = format!(
            "If-None-Match: \"{}\"",
            answer["cursor"].as_str().expect("a cursor")
        );
        let poll = format!("{base}/v1/poll/curl/a?wait=0");
        let all: Vec<&str> = unchanged
            .iter()
            .copied()
            .chain(["-H", &tag, &poll])
            .collect();
        assert_eq!(curl(&all).await, "304", "{version}");
    }
    for version in ["--http1.1", "--http2-prior-knowledge"] {
        let target = format!("{base}/v1/sse/curl/a?since=earliest");
        assert!(
            stream(version, &target).await.contains("\"offset\":1"),
            "{version}"
        );
    }
    let target = format!("{base}/v1/channels/curl/a");
    let deleted = curl(&["-X", "DELETE", "--write-out", "%{http_code}", &target]).await;
    assert_eq!(deleted, "204");
}

/// What `curl -N` prints of a stream up to the first event's data.
async fn stream(version: &str, target: &str) -> String {
    let mut command = Command::new("curl");
    command.args(["-N", "--silent", "--max-time", "60", version, target]);
    let (_curl, mut lines) = spawn(command);
    let mut said = String::new();
    within("an event by curl -N", async {
        while !said.contains("\"offset\":1") {
            let line = lines
                .next_line()
                .await
                .expect("text")
                .expect("the stream goes on");
            said.push_str(&line);
            said.push('\n');
        }
    })
    .await;
    said
}

fn spawn(mut command: Command) -> (Child, Lines<BufReader<ChildStdout>>) {
    command
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .kill_on_drop(true);
    let mut child = command.spawn().expect("the program starts");
    let stdout = child.stdout.take().expect("a pipe was asked for");
    (child, BufReader::new(stdout).lines())
}

#[tokio::test]
async fn nodes_fetch_finds_everything_as_documented() {
    let Some(folder) = folder("Node's fetch", &["node"]) else {
        return;
    };
    let node = Node::replica(&[]).await;
    let base = format!("http://{}", node.at.http);
    run("node", &folder, &[&script("fetch.mjs"), &base]).await;
}

#[tokio::test]
async fn the_eventsource_package_resumes_by_itself() {
    const EVENTS: usize = 200;
    let Some(folder) = folder("eventsource", &["node"]) else {
        return;
    };
    if !folder.join("node_modules/eventsource").exists() {
        println!("SKIPPED eventsource: the package is not installed");
        return;
    }
    let replica = Node::replica(&[]).await;
    let mut edge = Node::edge(&replica, &[]).await;
    let url = format!("http://{}/v1/sse/npm/a?since=earliest", edge.at.http);
    let mut command = Command::new("node");
    command.args([&script("eventsource.mjs"), &url, &EVENTS.to_string()]);
    command.env("HALLEY_TEST_CLIENTS", &folder);
    let (mut client, mut lines) = spawn(command);
    let publish = async |n: usize| {
        let headers = [
            ("content-type", "application/json"),
            ("halley-event-type", "tick"),
        ];
        let body = json!({"n": n}).to_string();
        let request = http::request("POST", replica.at.http, "/v1/publish/npm/a", &headers, body);
        assert_eq!(
            http::ask(replica.at.http, request)
                .await
                .expect("an answer")
                .status,
            200
        );
    };
    let (mut published, mut next, mut opened) = (0, 1, 0);
    while next <= EVENTS {
        let line = within("a line of the client", lines.next_line()).await;
        let line = line
            .expect("text")
            .expect("the client goes on until it has seen everything");
        let line: Value = serde_json::from_str(&line).expect("a line of JSON");
        match line["kind"].as_str().expect("a kind") {
            // Half of the rest comes while it is connected, half while it is away.
            "open" => {
                opened += 1;
                let goal = if opened > 3 { EVENTS } else { published + 30 };
                while published < goal {
                    publish(published + 1).await;
                    published += 1;
                }
            }
            "tick" => {
                assert_eq!(line["data"]["offset"], next, "{line}");
                next += 1;
                if next > published && published < EVENTS {
                    edge.process.kill();
                    for _ in 0..10 {
                        publish(published + 1).await;
                        published += 1;
                    }
                    edge.start_again();
                }
            }
            "cursor" | "reconnecting" => {}
            other => panic!("{other}: {line}"),
        }
    }
    let status = within("the end of the client", client.wait())
        .await
        .expect("it is ours");
    assert!(
        status.success() && opened > 3,
        "{status}, opened {opened} times"
    );
}

#[tokio::test]
async fn grpcio_needs_nothing_but_reflection() {
    let Some(folder) = folder("grpcio", &["python3"]) else {
        return;
    };
    if !folder.join("python/grpc_reflection").exists() {
        println!("SKIPPED grpcio: the packages are not installed");
        return;
    }
    let replica = Node::replica(&[]).await;
    let edge = Node::edge(&replica, &[]).await;
    for node in [&replica, &edge] {
        let address = node.at.grpc.to_string();
        run("python3", &folder, &[&script("reflection.py"), &address]).await;
    }
}

/// Runs a script that starts a cluster of its own, with this program and on ports that nobody uses, and prints what it
/// measured.
async fn over_a_cluster(test: &str, programs: &[&str], arguments: &[&str]) {
    let Some(folder) = folder(test, programs) else {
        return;
    };
    // Three nodes, and room for an edge, or for the proxies before them.
    let base = ports::free(4);
    let seconds = |name| std::env::var(name).ok()?.parse::<u64>().ok();
    let deadline = SCRIPT_SECONDS + 2 * LONGER.into_iter().filter_map(seconds).sum::<u64>();
    let mut command = command("node", &folder);
    command
        .args(arguments)
        .env("HALLEY_TEST_DEADLINE_SECONDS", deadline.to_string())
        .env("HALLEY_BINARY", env!("CARGO_BIN_EXE_halley"))
        .env("HALLEY_BASE_PORT", base.to_string())
        .env("HALLEY_PROXY_PORT", (base + 3 * ports::NODE).to_string());
    println!("{}", stdout(&succeed(command).await));
}

#[tokio::test]
async fn a_script_that_waits_in_vain_fails_and_ends_its_programs() {
    let Some(folder) = folder("the deadline of scripts", &["node"]) else {
        return;
    };
    // As long as `sleep` lives, the output has no end.
    let waits = r#"import(process.argv[1]).then(({ start }) => start("sleep", ["300"], { stdio: "inherit" }))"#;
    let mut node = command("node", &folder);
    node.args(["--eval", waits, &script("ending.mjs")])
        .env("HALLEY_TEST_DEADLINE_SECONDS", "1");
    let output = within("its end", node.output()).await.expect("it starts");
    let said = stderr(&output);
    assert_eq!(output.status.code(), Some(1), "{said}");
    assert!(said.contains("has not ended 1 s after its start"), "{said}");
}

#[tokio::test]
async fn halley_js_keeps_its_word_under_node() {
    let arguments = [
        "--test",
        &script("halley.test.mjs"),
        &script("loading.test.mjs"),
    ];
    over_a_cluster("halley.js", &["node"], &arguments).await;
}

#[tokio::test]
async fn chromium_is_given_everything_by_every_transport() {
    let arguments = [&script("browser.mjs"), "chromium"];
    over_a_cluster("chromium", &["node", CHROMIUM], &arguments).await;
}

#[tokio::test]
async fn firefox_is_given_everything_by_every_transport() {
    let arguments = [&script("browser.mjs"), "firefox"];
    over_a_cluster("firefox", &["node", FIREFOX], &arguments).await;
}

/// Seconds in which nodes are killed, and for which some clients reach none.
#[tokio::test]
async fn cometd_and_faye_do_not_notice_when_their_node_dies() {
    let seconds = std::env::var("HALLEY_BAYEUX_SECONDS").unwrap_or_else(|_| "16".to_owned());
    let seconds = format!("seconds={seconds}");
    let away = std::env::var("HALLEY_BAYEUX_AWAY_SECONDS").unwrap_or_else(|_| "3".to_owned());
    let away = format!("away={away}");
    let arguments = [&script("bayeux.mjs"), seconds.as_str(), away.as_str()];
    over_a_cluster("cometd and faye", &["node"], &arguments).await;
}

#[tokio::test]
async fn nor_do_those_that_are_served_in_cohorts() {
    let arguments = [&script("bayeux.mjs"), "together=1"];
    over_a_cluster("cometd and faye in cohorts", &["node"], &arguments).await;
}

#[tokio::test]
async fn any_node_goes_on_with_a_session_of_bayeux() {
    let arguments = ["--test", &script("sessions.test.mjs")];
    over_a_cluster("sessions of Bayeux", &["node"], &arguments).await;
}

#[tokio::test]
async fn every_node_speaks_bayeux_as_it_is_specified() {
    let arguments = ["--test", &script("dialect.test.mjs")];
    over_a_cluster("the dialect of Bayeux", &["node"], &arguments).await;
}

#[tokio::test]
async fn every_node_goes_by_the_rights_of_a_session() {
    let arguments = ["--test", &script("rights.test.mjs")];
    over_a_cluster("rights of sessions", &["node"], &arguments).await;
}

/// For how many seconds nothing is published; none in CI.
#[tokio::test]
async fn proxies_with_default_settings_let_every_transport_through() {
    let idle = std::env::var("HALLEY_IDLE_SECONDS").unwrap_or_else(|_| "0".to_owned());
    let idle = format!("idle={idle}");
    let arguments = [&script("proxies.mjs"), idle.as_str()];
    over_a_cluster("proxies", &["node"], &arguments).await;
}
