//! Sessions that read the same and keep their connections: served together, and nobody can tell.

use std::{sync::Arc, time::Duration};

use futures_util::future::join_all;
use halley_env::Env;
use halley_http::HttpConfig;
use halley_log::quotas::QuotaConfig;
use halley_shard::Settings;
use serde_json::{Value, json};

use crate::harness::{Answer, Client, Leaping, Node, PATIENCE};

/// As CometD's client for Node has it.
const CHUNKED: &str = "Transfer-Encoding: chunked\r\n";

/// A client of `/a` on a connection of its own.
pub(crate) struct Regular {
    line: Client,
    client: Value,
    sent: u64,
    /// What its messages have there.
    pub(crate) ext: Value,
    headers: &'static str,
}

impl Regular {
    async fn new(node: &Node, confirms: bool) -> Self {
        Self::on(node.connect().await, json!({"ack": confirms})).await
    }

    /// That has shaken hands with this `ext`, has subscribed, and was greeted.
    pub(crate) async fn on(line: Client, ext: Value) -> Self {
        let mut one = Self {
            line,
            client: Value::Null,
            sent: 0,
            ext,
            headers: "cookie: a=b\r\n",
        };
        one.client = one.ask(json!({"channel": "/meta/handshake"})).await["clientId"].clone();
        one.ext["ack"] = Value::Null;
        let subscribe = json!({"channel": "/meta/subscribe", "subscription": "/a"});
        assert_eq!(one.ask(subscribe).await["successful"], true);
        let greeting = json!({"channel": "/meta/connect", "advice": {"timeout": 0}});
        one.ext["ack"] = one.ask(greeting).await["ext"]["ack"].clone();
        one
    }

    fn request(&mut self, mut message: Value) -> String {
        self.sent += 1;
        message["id"] = self.sent.to_string().into();
        (message["clientId"], message["ext"]) = (self.client.clone(), self.ext.clone());
        let (body, headers) = (json!([message]).to_string(), self.headers);
        let length = body.len();
        let head = format!("POST /bayeux HTTP/1.1\r\nhost: a\r\n{headers}");
        match headers {
            CHUNKED => format!("{head}\r\n{length:x}\r\n{body}\r\n0\r\n\r\n"),
            _ => format!("{head}content-length: {length}\r\n\r\n{body}"),
        }
    }

    async fn ask(&mut self, message: Value) -> Value {
        let request = self.request(message);
        self.line.send(request.as_bytes()).await;
        self.line.answer().await.json()[0].clone()
    }

    /// Asks for events.
    pub(crate) async fn wait(&mut self) {
        let request = self.request(json!({"channel": "/meta/connect"}));
        self.line.send(request.as_bytes()).await;
    }

    /// The data of the next answer, and what stands behind them.
    pub(crate) async fn told(&mut self) -> (Vec<Value>, Value, Answer) {
        let answer = self.line.answer().await;
        let Value::Array(mut all) = answer.json() else {
            panic!("{answer:?}")
        };
        let last = all.pop().expect("an answer");
        assert_eq!(last["id"], self.sent.to_string(), "{answer:?}");
        self.ext["ack"] = last["ext"]["ack"].clone();
        let data = all.iter().map(|event| event["data"].clone());
        (data.collect(), last, answer)
    }

    pub(crate) async fn hears(&mut self) -> Vec<Value> {
        let (data, last, _) = self.told().await;
        assert_eq!(last["successful"], true, "{last}");
        data
    }
}

/// Waits until so many sessions are served together.
pub(crate) async fn until_together(node: &Node, count: usize) {
    until(node, |together| together == count).await;
}

/// The same of any.
pub(crate) async fn until_any_together(node: &Node) {
    until(node, |together| together > 0).await;
}

async fn until(node: &Node, are: impl Fn(usize) -> bool) {
    let waits = async {
        while !are(node.server.sessions_together()) {
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    };
    let waited = tokio::time::timeout(PATIENCE, waits).await;
    assert!(waited.is_ok(), "{} are", node.server.sessions_together());
}

pub(crate) fn from(streams_together_from: usize) -> HttpConfig {
    HttpConfig {
        streams_together_from,
        ..HttpConfig::default()
    }
}

/// A node and its clock. Sessions cannot begin once that is stopped.
pub(crate) async fn leaping(config: HttpConfig) -> (Node, Arc<Leaping>) {
    let clock = Arc::new(Leaping::new());
    let env = Env {
        clock: clock.clone(),
        ..Env::system()
    };
    (Node::on(env, config, 1, Settings::default()).await, clock)
}

#[tokio::test]
async fn answers_are_the_same_to_the_byte() {
    for confirms in [true, false] {
        let mut told = Vec::new();
        for (together, headers) in [(0, ""), (1, ""), (1, CHUNKED), (1, "Cookie: \r\n")] {
            let (node, clock) = leaping(from(together)).await;
            let line = node.connect().await;
            let mut one = Regular::on(line, json!({"ack": confirms, "replay": true})).await;
            one.headers = headers;
            clock.stop();
            let mut answers = Vec::new();
            for number in 0..12 {
                one.wait().await;
                until_together(&node, together).await;
                // Should it leave, there is no room for another cohort.
                node.server.set_connections_max(1);
                node.publish("/a", &format!("{{\"n\":{number}}}")).await;
                let (_, _, mut answer) = one.told().await;
                assert!(answer.headers.remove("date").is_some());
                answers.push((answer.status, answer.text().to_owned(), answer.headers));
            }
            told.push(answers);
        }
        told.iter().for_each(|one| assert_eq!(one, &told[0]));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn many_become_a_cohort_and_each_gets_everything_once_at_its_own_pace() {
    const LAST: u64 = 200;
    let node = Node::with(HttpConfig::default(), 2, Settings::default()).await;
    let mut readers = Vec::new();
    let all = join_all((0..160).map(|number| Regular::new(&node, number % 2 == 0))).await;
    for (number, mut one) in (0_u64..).zip(all) {
        readers.push(tokio::spawn(async move {
            let mut all = Vec::new();
            while all.last() != Some(&json!(LAST)) {
                one.wait().await;
                all.extend(one.hears().await);
                tokio::time::sleep(Duration::from_millis(number % 7)).await;
                if (number + one.sent).is_multiple_of(29) {
                    let publish = json!({"channel": "/b", "data": 1});
                    assert_eq!(one.ask(publish).await["successful"], true);
                }
            }
            all
        }));
    }
    until_any_together(&node).await;
    for number in 1..=LAST {
        node.publish("/a", &number.to_string()).await;
        tokio::time::sleep(Duration::from_millis(number % 5 * 4)).await;
    }
    for reader in readers {
        let all = reader.await.expect("it has heard all");
        assert_eq!(all, (1..=LAST).map(Value::from).collect::<Vec<_>>());
    }
    until_together(&node, 0).await;
}

#[tokio::test]
async fn who_takes_a_part_of_an_answer_gets_the_rest_and_holds_nobody_up() {
    let (node, clock) = leaping(from(1)).await;
    let mut slow = Regular::on(node.connect_narrowly().await, json!({"ack": true})).await;
    let mut quick = Regular::new(&node, true).await;
    clock.stop();
    slow.wait().await;
    until_together(&node, 1).await;
    quick.wait().await;
    until_together(&node, 2).await;
    let large = json!("x".repeat(60_000));
    let event = json!({"channel": "/a", "data": large});
    let events = json!(vec![event; 10]).to_string();
    let published = node.post("/v1/publish", "", &events).await;
    assert_eq!(published.status, 200, "{published:?}");
    // Neither has room for it.
    until_together(&node, 0).await;
    for one in [&mut quick, &mut slow] {
        let mut all = one.hears().await;
        while all.len() < 10 {
            one.wait().await;
            all.extend(one.hears().await);
        }
        assert_eq!(all, vec![large.clone(); 10]);
    }
}

#[tokio::test]
async fn whatever_else_a_member_says_is_answered() {
    let connect = json!({"channel": "/meta/connect"});
    for way in 0..5 {
        let (node, clock) = leaping(from(1)).await;
        let other = Regular::new(&node, true).await.client;
        let mut one = Regular::new(&node, true).await;
        clock.stop();
        one.wait().await;
        until_together(&node, 1).await;
        node.publish("/a", "1").await;
        assert_eq!(one.hears().await, [1]);
        let shown = one.ext["ack"].clone();
        match way {
            // Another session by the same connection.
            0 => one.client = other,
            1 => one.headers = "accept: */*\r\n",
            2 => one.ext["long"] = "x".repeat(5_000).into(),
            _ => {}
        }
        let request = one.request(connect.clone());
        let (head, rest) = request.split_at(if way == 3 { 40 } else { request.len() });
        let behind = "GET /v1/history/a HTTP/1.1\r\nhost: a\r\n\r\n";
        let behind = if way == 4 { behind } else { "" };
        one.line.send(format!("{head}{behind}").as_bytes()).await;
        until_together(&node, 0).await;
        one.line.send(rest.as_bytes()).await;
        node.publish("/a", "2").await;
        assert_eq!(one.hears().await, [2], "{way}");
        assert!(one.ext["ack"].as_u64() > shown.as_u64());
        if way == 4 {
            assert_eq!(one.line.answer().await.offsets(), [1, 2]);
        }
    }
}

#[tokio::test]
async fn a_member_is_answered_when_its_session_changes_or_its_node_goes() {
    for confirms in [true, false] {
        let node = Node::configured(from(1)).await;
        let mut one = Regular::new(&node, confirms).await;
        let beside = async |client: &Value, mut message: Value| {
            until_together(&node, 1).await;
            message["clientId"] = client.clone();
            let told = node.post("/bayeux", "", &message.to_string()).await.json();
            assert_eq!(told[0]["successful"], true, "{told}");
        };
        one.wait().await;
        let subscribe = json!({"channel": "/meta/subscribe", "subscription": "/b"});
        beside(&one.client, subscribe).await;
        node.publish("/b", "1").await;
        assert_eq!(one.hears().await, [1]);
        one.wait().await;
        beside(&one.client, json!({"channel": "/meta/disconnect"})).await;
        assert_eq!(one.told().await.1["advice"]["reconnect"], "none");
        drop(one);

        until_together(&node, 0).await;
        let mut one = Regular::new(&node, confirms).await;
        one.wait().await;
        until_together(&node, 1).await;
        let leaves = async {
            let (data, last, answer) = one.told().await;
            assert!(data.is_empty() && last["successful"] == true, "{last}");
            assert_eq!(answer.header("connection"), "close");
            drop(one);
        };
        let gone = async { tokio::join!(node.server.drain(2 * PATIENCE), leaves) };
        assert!(tokio::time::timeout(PATIENCE, gone).await.is_ok());
    }
}

#[tokio::test]
async fn time_passes_for_members_too() {
    for confirms in [true, false] {
        let config = HttpConfig {
            connection_age_max: Some(Duration::from_secs(60)),
            ..from(1)
        };
        let (node, clock) = leaping(config).await;
        let mut one = Regular::new(&node, confirms).await;
        clock.stop();
        one.wait().await;
        until_together(&node, 1).await;
        clock.leap(Duration::from_secs(26));
        assert!(one.hears().await.is_empty());
        // It does not ask again.
        clock.leap(Duration::from_secs(24));
        until_together(&node, 0).await;
        one.wait().await;
        until_together(&node, 1).await;
        clock.leap(Duration::from_secs(17));
        node.publish("/a", "1").await;
        let (data, _, answer) = one.told().await;
        assert_eq!(
            (data, answer.header("connection")),
            (vec![json!(1)], "close")
        );
    }
}

#[tokio::test]
async fn a_member_counts_while_it_waits_and_not_when_it_has_gone() {
    let quotas = QuotaConfig {
        subscriptions: 1,
        ..QuotaConfig::default()
    };
    let node = Node::limited(from(1), quotas);
    let mut one = Regular::new(&node, true).await;
    let is = async |status| {
        let asks = async { while node.get("/v1/poll/c?wait=0", "").await.status != status {} };
        assert!(
            tokio::time::timeout(PATIENCE, asks).await.is_ok(),
            "{status}"
        );
    };
    one.wait().await;
    until_together(&node, 1).await;
    is(429).await;
    node.publish("/a", "1").await;
    assert_eq!(one.hears().await, [1]);
    assert_eq!(node.get("/v1/poll/c?wait=0", "").await.status, 200);
    one.wait().await;
    node.publish("/a", "2").await;
    assert_eq!(one.hears().await, [2]);
    one.wait().await;
    // Long before its time is over.
    let began = tokio::time::Instant::now();
    drop(one);
    until_together(&node, 0).await;
    is(200).await;
    assert!(began.elapsed() < Duration::from_secs(20));
}

#[tokio::test]
async fn a_member_counts_among_the_pages_of_its_browser() {
    let mut config = from(1);
    config.bayeux.polls_per_browser = 1;
    let node = Node::configured(config).await;
    let mut pages = [
        Regular::new(&node, true).await,
        Regular::new(&node, true).await,
    ];
    for (number, page) in pages.iter_mut().enumerate() {
        page.headers = [
            "cookie: BAYEUX_BROWSER=x\r\n",
            "cookie: BAYEUX_BROWSER=y\r\n",
        ][number];
        page.wait().await;
        until_together(&node, number + 1).await;
    }
    node.publish("/a", "1").await;
    for page in &mut pages {
        assert_eq!(page.hears().await, [1]);
        page.headers = "cookie: BAYEUX_BROWSER=x\r\n";
        page.wait().await;
    }
    // Both want to wait, and one may.
    let [one, other] = &mut pages;
    let (_, crowded, _) = tokio::select! {
        told = one.told() => told,
        told = other.told() => told,
    };
    assert_eq!(crowded["advice"]["multiple-clients"], true, "{crowded}");
}

#[tokio::test]
async fn nobody_waits_long_for_the_batch_of_another() {
    let (leads, is_led) = tokio::sync::watch::channel(true);
    let node = Node::led_with(from(1), is_led);
    let beside = node.beside();
    let mut all = [
        Regular::new(&node, false).await,
        Regular::new(&node, false).await,
    ];
    for (number, one) in all.iter_mut().enumerate() {
        one.wait().await;
        until_together(&node, number + 1).await;
    }
    beside.publish("/a", "1").await;
    let [waits, other] = &mut all;
    assert_eq!([waits.hears().await, other.hears().await], [[1], [1]]);
    leads.send_replace(false);
    waits.wait().await;
    beside.publish("/a", "2").await;
    // Any sooner it would be answered before the log is asked.
    tokio::time::sleep(Duration::from_millis(200)).await;
    let handshake = other.ask(json!({"channel": "/meta/handshake"})).await;
    assert_eq!(handshake["successful"], true);
    leads.send_replace(true);
    let (data, _, answer) = waits.told().await;
    assert!(
        data == [2] && !answer.text().contains("repeat"),
        "{answer:?}"
    );
}

#[tokio::test]
async fn a_cohort_of_few_gives_its_descriptors_back() {
    let (node, clock) = leaping(HttpConfig::default()).await;
    let mut all = Vec::new();
    for _ in 0..16 {
        let mut one = Regular::new(&node, true).await;
        one.wait().await;
        all.push(one);
    }
    // The last of them has begun it, and the others are to join with their next request.
    until_together(&node, 1).await;
    clock.leap(Duration::from_secs(31));
    until_together(&node, 0).await;
    for one in &mut all {
        assert!(one.hears().await.is_empty());
    }
}
