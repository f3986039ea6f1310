//! A node over the in-memory log with a real listener, and a client that speaks HTTP byte by byte.
#![allow(
    dead_code,
    unused_imports,
    reason = "each test program uses its own part of this"
)]

mod clock;
mod distant;
mod leaderless;
mod line;
mod socket;
mod streams;

use std::{collections::BTreeMap, net::SocketAddr, str::FromStr, sync::Arc, time::Duration};

use halley_env::Env;
use halley_http::{HttpConfig, HttpServer};
use halley_hub::{Hub, HubConfig, SubscribeRequest};
use halley_log::{
    MemoryConfig, MemoryLog, Publisher, ShardLog,
    quotas::{QuotaConfig, Quotas},
};
use halley_shard::{
    ChannelName, ClientAddress, ClusterId, Interest, Retention, Settings, ShardCount, Since,
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpSocket, TcpStream},
    sync::watch,
};

pub(crate) use clock::Leaping;
use distant::Distant;
pub(crate) use distant::Traffic;
use leaderless::Leaderless;
pub(crate) use line::{Asked, Http, Line, Reply, Sender, connect_h2};
pub(crate) use socket::{HANDSHAKE, Socket};
pub(crate) use streams::{Block, Growing, Stream};

/// What no answer of a working node takes.
pub(crate) const PATIENCE: Duration = Duration::from_secs(30);
/// What the kernel keeps of a connection's answers: with its usual megabytes a reader would be slow only after thousands
/// of events.
const SEND_BUFFER_BYTES: u32 = 128 * 1024;

/// A node.
pub(crate) struct Node {
    pub(crate) server: HttpServer,
    pub(crate) hub: Hub,
    pub(crate) address: SocketAddr,
    log: Arc<MemoryLog>,
    env: Env,
}

impl Node {
    /// With the contract's settings and one shard.
    pub(crate) async fn start() -> Self {
        Self::with(HttpConfig::default(), 1, Settings::default()).await
    }

    /// That keeps only the newest `events` of a channel.
    pub(crate) async fn keeping(events: u32) -> Self {
        let retention = Retention {
            events_max: events,
            ..Retention::default()
        };
        let settings = Settings {
            retention,
            ..Settings::default()
        };
        Self::with(HttpConfig::default(), 1, settings).await
    }

    /// With settings of its own.
    pub(crate) async fn configured(config: HttpConfig) -> Self {
        Self::with(config, 1, Settings::default()).await
    }

    /// With everything of its own.
    pub(crate) async fn with(config: HttpConfig, shards: u16, settings: Settings) -> Self {
        Self::on(Env::system(), config, shards, settings).await
    }

    /// The same on a machine of its own.
    pub(crate) async fn on(env: Env, config: HttpConfig, shards: u16, settings: Settings) -> Self {
        let memory = MemoryConfig {
            cluster: ClusterId::new(0xabc),
            shards: ShardCount::new(shards).expect("a test's shard count"),
            settings,
        };
        Self::over(MemoryLog::start(memory, env.clone()), env, config)
    }

    /// Whose publishes wait for a leader that never comes, each for so long.
    pub(crate) async fn without_leader(publish_time: Duration) -> Self {
        Self::led(publish_time, watch::channel(false).1).await
    }

    /// Whose publishes wait while nobody leads its shard.
    pub(crate) async fn led(publish_time: Duration, is_led: watch::Receiver<bool>) -> Self {
        let config = HttpConfig {
            publish_time,
            ..HttpConfig::default()
        };
        Self::led_with(config, is_led)
    }

    /// The same with settings of its own.
    pub(crate) fn led_with(config: HttpConfig, is_led: watch::Receiver<bool>) -> Self {
        Self::led_on(Env::system(), config, is_led)
    }

    /// The same on a machine of its own.
    pub(crate) fn led_on(env: Env, config: HttpConfig, is_led: watch::Receiver<bool>) -> Self {
        let log = one_shard(&env);
        let stuck = Arc::new(Leaderless(log.clone(), is_led));
        let quotas = QuotaConfig::default();
        Self::publishing(log.clone(), [log, stuck], env, (config, quotas))
    }

    /// That has every event, and cannot learn which tokens were revoked.
    pub(crate) fn outdated(config: HttpConfig) -> Self {
        let env = Env::system();
        let log = one_shard(&env);
        let followed = Arc::new(Leaderless(log.clone(), watch::channel(false).1));
        let quotas = QuotaConfig::default();
        Self::publishing(log.clone(), [followed, log], env, (config, quotas))
    }

    /// That reads of a log which is not its own.
    pub(crate) fn distant(config: HttpConfig, traffic: watch::Sender<Traffic>) -> Self {
        Self::distant_on(Env::system(), config, traffic)
    }

    /// The same on a machine of its own.
    pub(crate) fn distant_on(
        env: Env,
        config: HttpConfig,
        traffic: watch::Sender<Traffic>,
    ) -> Self {
        let log = one_shard(&env);
        let distant = Arc::new(Distant(log.clone(), traffic));
        let quotas = QuotaConfig::default();
        Self::publishing(log.clone(), [distant, log], env, (config, quotas))
    }

    /// That publishes to such a log, where no command passes yet.
    pub(crate) fn held_back(
        env: Env,
        settings: (HttpConfig, QuotaConfig),
    ) -> (Self, watch::Sender<Traffic>) {
        let (log, traffic) = (one_shard(&env), watch::Sender::<Traffic>::default());
        traffic.send_modify(|traffic| traffic.commands_max = Some(0));
        let distant = Arc::new(Distant(log.clone(), traffic.clone()));
        (
            Self::publishing(log.clone(), [log, distant], env, settings),
            traffic,
        )
    }

    /// Whose clients have these quotas.
    pub(crate) fn limited(config: HttpConfig, quotas: QuotaConfig) -> Self {
        let env = Env::system();
        let log = one_shard(&env);
        Self::publishing(log.clone(), [log.clone(), log], env, (config, quotas))
    }

    /// Whose listener alone is on a machine of its own.
    pub(crate) async fn listening_on(env: Env, config: HttpConfig) -> Self {
        let node = Self::start().await;
        let publisher = Publisher::new(node.log.clone(), Env::system());
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let server = HttpServer::start(listener, node.hub.clone(), publisher, config, env);
        Self {
            address: server.local_addr(),
            server,
            ..node
        }
    }

    /// Another node of the same cluster: a listener and a hub of its own that follow the same log.
    pub(crate) fn beside(&self) -> Self {
        let log = Arc::clone(&self.log);
        Self::over(log, self.env.clone(), HttpConfig::default())
    }

    /// `cargo xtask test` runs these tests once more with every stream served together with others, and with none, through
    /// buffers that take hardly anything: what a node writes is cut anywhere then.
    fn over(log: Arc<MemoryLog>, env: Env, config: HttpConfig) -> Self {
        Self::publishing(
            log.clone(),
            [log.clone(), log],
            env,
            (config, QuotaConfig::default()),
        )
    }

    fn publishing(
        log: Arc<MemoryLog>,
        [followed, published]: [Arc<dyn ShardLog>; 2],
        env: Env,
        (mut config, quotas): (HttpConfig, QuotaConfig),
    ) -> Self {
        let usual = HttpConfig::default().streams_together_from;
        if let Some(from) = given("HALLEY_STREAMS_TOGETHER_FROM")
            && config.streams_together_from == usual
        {
            config.streams_together_from = from;
        }
        let send_buffer = given("HALLEY_TEST_SEND_BUFFER_BYTES").unwrap_or(SEND_BUFFER_BYTES);
        let following = HubConfig {
            stays_current: !config.access.is_open(),
            ..HubConfig::default()
        };
        let hub = Hub::start(followed, env.clone(), following);
        let quotas = Quotas::new(quotas, Arc::clone(&env.clock));
        hub.limit(quotas.clone());
        let publisher = Publisher::new(published, env.clone()).within(quotas);
        let socket = TcpSocket::new_v4().expect("a socket");
        // Its connections inherit it.
        socket
            .set_send_buffer_size(send_buffer)
            .expect("a small buffer");
        let any = SocketAddr::from(([127, 0, 0, 1], 0));
        socket.bind(any).expect("a free port");
        let listener = socket.listen(1_024).expect("a listener");
        let server = HttpServer::start(listener, hub.clone(), publisher, config, env.clone());
        let address = server.local_addr();
        Self {
            server,
            hub,
            address,
            log,
            env,
        }
    }

    /// A connection.
    pub(crate) async fn connect(&self) -> Client {
        Client::to(self.address).await
    }

    /// A connection whose client has hardly any room for what comes.
    pub(crate) async fn connect_narrowly(&self) -> Client {
        let socket = TcpSocket::new_v4().expect("a socket");
        socket
            .set_recv_buffer_size(4 * 1024)
            .expect("a small buffer");
        let stream = socket.connect(self.address).await;
        Client {
            stream: stream.expect("the listener is there"),
            read: Vec::new(),
        }
    }

    /// One request on a connection of its own.
    pub(crate) async fn request(&self, request: &str) -> Answer {
        let mut client = self.connect().await;
        client.send(request.as_bytes()).await;
        client.answer().await
    }

    /// A GET with more header lines (each ending in CRLF).
    pub(crate) async fn get(&self, target: &str, headers: &str) -> Answer {
        self.request(&format!(
            "GET {target} HTTP/1.1\r\nhost: a\r\n{headers}\r\n"
        ))
        .await
    }

    /// A POST.
    pub(crate) async fn post(&self, target: &str, headers: &str, body: &str) -> Answer {
        let length = body.len();
        self.request(&format!(
            "POST {target} HTTP/1.1\r\nhost: a\r\ncontent-length: {length}\r\n{headers}\r\n{body}"
        ))
        .await
    }

    /// How many subscriptions of `/a` there are: readers that are served together have one.
    pub(crate) async fn subscriptions(&self) -> usize {
        let request = SubscribeRequest {
            interests: vec![Interest::Channel(ChannelName::parse("/a").expect("a name"))],
            since: Since::Latest,
            tell_foreign: false,
            client: ClientAddress::UNKNOWN,
            unreadable: false,
        };
        let another = self.hub.subscribe(request).await.expect("the hub is there");
        another.company() - 1
    }

    /// Publishes JSON; the result's cursor.
    pub(crate) async fn publish(&self, channel: &str, data: &str) -> String {
        let answer = self.post(&format!("/v1/publish{channel}"), "", data).await;
        assert_eq!(answer.status, 200, "{answer:?}");
        answer.json()["cursor"]
            .as_str()
            .expect("a result names its cursor")
            .to_owned()
    }
}

/// A log with the contract's settings.
fn one_shard(env: &Env) -> Arc<MemoryLog> {
    let memory = MemoryConfig {
        cluster: ClusterId::new(0xabc),
        shards: ShardCount::new(1).expect("a shard count"),
        settings: Settings::default(),
    };
    MemoryLog::start(memory, env.clone())
}

/// A number from the environment, if it has one of this name.
fn given<T: FromStr>(name: &str) -> Option<T> {
    std::env::var(name).ok()?.parse().ok()
}

/// An answer, read to its end.
#[derive(Clone, Debug)]
pub(crate) struct Answer {
    pub(crate) status: u16,
    pub(crate) headers: BTreeMap<String, String>,
    pub(crate) body: Vec<u8>,
}

impl Answer {
    pub(crate) fn text(&self) -> &str {
        std::str::from_utf8(&self.body).expect("bodies are UTF-8")
    }

    pub(crate) fn json(&self) -> serde_json::Value {
        serde_json::from_slice(&self.body).unwrap_or_else(|error| panic!("{error}: {self:?}"))
    }

    pub(crate) fn header(&self, name: &str) -> &str {
        self.headers.get(name).map_or("", String::as_str)
    }

    /// The code of a problem; empty for anything else.
    pub(crate) fn code(&self) -> String {
        if self.header("content-type") != "application/problem+json" {
            return String::new();
        }
        let problem = self.json();
        assert_eq!(problem["status"], self.status);
        assert!(problem["title"].is_string() && problem["detail"].is_string());
        let code = problem["type"]
            .as_str()
            .and_then(|urn| urn.strip_prefix("urn:halley:error:"));
        code.expect("a problem has a type").to_owned()
    }

    /// Offsets of a poll's events.
    pub(crate) fn offsets(&self) -> Vec<u64> {
        let json = self.json();
        let events = json["events"].as_array().expect("a poll has events").iter();
        events
            .map(|event| event["offset"].as_u64().expect("an offset"))
            .collect()
    }
}

/// One connection.
pub(crate) struct Client {
    pub(crate) stream: TcpStream,
    read: Vec<u8>,
}

impl Client {
    pub(crate) async fn to(address: SocketAddr) -> Self {
        let stream = TcpStream::connect(address)
            .await
            .expect("the listener is there");
        stream.set_nodelay(true).expect("a socket");
        Self {
            stream,
            read: Vec::new(),
        }
    }

    /// Sends; a server that has answered and closed already is not this call's business.
    pub(crate) async fn send(&mut self, bytes: &[u8]) {
        let _ = self.stream.write_all(bytes).await;
    }

    /// Closes its sending half.
    pub(crate) async fn say_no_more(&mut self) {
        self.stream.shutdown().await.expect("it is open");
    }

    /// The next answer.
    pub(crate) async fn answer(&mut self) -> Answer {
        tokio::time::timeout(PATIENCE, self.read_answer())
            .await
            .expect("an answer in time")
    }

    /// The head of the next answer.
    pub(crate) async fn head(&mut self) -> Answer {
        let end = self.position(b"\r\n\r\n").await.expect("a head");
        let head: Vec<u8> = self.read.drain(..end + 4).collect();
        let head = String::from_utf8(head).expect("heads are ASCII");
        let mut lines = head.lines();
        let status = lines
            .next()
            .and_then(|line| line.split(' ').nth(1)?.parse().ok());
        let headers = lines.filter_map(|line| line.split_once(": "));
        let headers = headers.map(|(name, value)| (name.to_ascii_lowercase(), value.to_owned()));
        let status = status.expect("a status");
        Answer {
            status,
            headers: headers.collect(),
            body: Vec::new(),
        }
    }

    async fn read_answer(&mut self) -> Answer {
        let mut answer = self.head().await;
        self.content(&mut answer).await;
        answer
    }

    /// Reads the whole body behind a head.
    pub(crate) async fn content(&mut self, answer: &mut Answer) {
        if answer.status == 204 || answer.status == 304 {
            return;
        }
        if answer.header("transfer-encoding") == "chunked" {
            while let Some(chunk) = self.chunk().await {
                answer.body.extend_from_slice(&chunk);
            }
        } else if let Ok(length) = answer.header("content-length").parse::<usize>() {
            while self.read.len() < length && self.more().await {}
            answer.body = self.read.drain(..length.min(self.read.len())).collect();
        } else {
            while self.more().await {}
            answer.body = std::mem::take(&mut self.read);
        }
    }

    /// The next chunk of a streamed body; `None` at its end.
    pub(crate) async fn chunk(&mut self) -> Option<Vec<u8>> {
        let end = self.position(b"\r\n").await?;
        let line: Vec<u8> = self.read.drain(..end + 2).collect();
        let length = std::str::from_utf8(&line[..end]).expect("a length");
        let length = usize::from_str_radix(length, 16).expect("a length");
        while self.read.len() < length + 2 {
            if !self.more().await {
                return None;
            }
        }
        let chunk: Vec<u8> = self.read.drain(..length).collect();
        self.read.drain(..2);
        (length > 0).then_some(chunk)
    }

    /// The connection, and what was read of it beyond the last answer.
    pub(crate) fn into_parts(self) -> (TcpStream, Vec<u8>) {
        (self.stream, self.read)
    }

    /// Whether the server has closed.
    pub(crate) async fn closed(&mut self) -> bool {
        let ended = async { while self.more().await {} };
        tokio::time::timeout(PATIENCE, ended).await.is_ok()
    }

    async fn position(&mut self, end: &[u8]) -> Option<usize> {
        loop {
            if let Some(at) = self
                .read
                .windows(end.len())
                .position(|window| window == end)
            {
                return Some(at);
            }
            if !self.more().await {
                return None;
            }
        }
    }

    async fn more(&mut self) -> bool {
        let mut buffer = vec![0; 64 * 1024];
        match self.stream.read(&mut buffer).await {
            Ok(0) | Err(_) => false,
            Ok(count) => {
                self.read.extend_from_slice(&buffer[..count]);
                true
            }
        }
    }
}
