//! What tests of this room share: keys, tokens, a clock that can be set forward, and a server by script.

#![allow(dead_code, reason = "every test program uses its own part")]

use std::{
    net::SocketAddr,
    sync::{Arc, Mutex},
    time::Duration,
};

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD as B64};
use bytes::Bytes;
use halley_auth::{Access, AuthConfig, KeySet, Keyring, Minted, SigningKey};
use halley_env::{BoxFuture, Clock, Env, SystemClock};
use halley_log::{
    Cluster, Following, LogError, ReadAnswer, ReadQuery, ShardLog, revocations::Revocations,
};
use halley_shard::{Reply, Revision, ShardId};
use halley_wire::Rejection;
use serde_json::{Value, json};
use tokio::{
    io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader},
    net::{TcpListener, TcpStream},
    sync::watch,
    task::JoinHandle,
};

/// The machine's clocks, and what was added to them.
#[derive(Debug)]
pub(crate) struct Leaping {
    machine: SystemClock,
    added: watch::Sender<Duration>,
}

impl Leaping {
    /// So much time has passed at once.
    pub(crate) fn leap(&self, seconds: u64) {
        self.added
            .send_modify(|added| *added += Duration::from_secs(seconds));
    }

    /// As rooms ask for it.
    pub(crate) fn monotonic_now(&self) -> Duration {
        self.monotonic()
    }

    /// Seconds since the Unix epoch.
    pub(crate) fn now(&self) -> u64 {
        self.wall_ms() / 1_000
    }
}

impl Clock for Leaping {
    fn monotonic(&self) -> Duration {
        self.machine.monotonic() + *self.added.borrow()
    }

    fn wall_ms(&self) -> u64 {
        self.machine.wall_ms() + u64::try_from(self.added.borrow().as_millis()).expect("short")
    }

    fn sleep(&self, duration: Duration) -> BoxFuture<'static, ()> {
        let slept = self.machine.sleep(duration);
        let mut added = self.added.subscribe();
        let until = added.borrow().saturating_add(duration);
        Box::pin(async move {
            tokio::select! {
                () = slept => {}
                _ = added.wait_for(|added| *added >= until) => {}
            }
        })
    }
}

/// A machine whose clocks leap.
pub(crate) fn machine() -> (Env, Arc<Leaping>) {
    let clock = Arc::new(Leaping {
        machine: SystemClock::new(),
        added: watch::Sender::new(Duration::ZERO),
    });
    let env = Env {
        clock: Arc::clone(&clock) as _,
        ..Env::system()
    };
    (env, clock)
}

/// Clocks that go on only by leaps.
#[derive(Debug)]
struct Standing(Arc<Leaping>);

impl Clock for Standing {
    fn monotonic(&self) -> Duration {
        *self.0.added.borrow()
    }

    fn wall_ms(&self) -> u64 {
        self.0.wall_ms()
    }

    fn sleep(&self, duration: Duration) -> BoxFuture<'static, ()> {
        let mut added = self.0.added.subscribe();
        let until = added.borrow().saturating_add(duration);
        Box::pin(async move { drop(added.wait_for(|added| *added >= until).await) })
    }
}

/// A machine on which time passes only by leaps.
pub(crate) fn standing_machine() -> (Env, Arc<Leaping>) {
    let (mut env, clock) = machine();
    env.clock = Arc::new(Standing(Arc::clone(&clock)));
    (env, clock)
}

/// A key pair: how it signs, and its public half.
pub(crate) fn pair() -> (SigningKey, String) {
    let pair = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).expect("a pair");
    let key = SigningKey::parse(&pair.serialize_pem()).expect("a private key");
    (key, pair.public_key_pem())
}

/// The public half as a JWK of this name.
pub(crate) fn jwk(public: &str, name: &str) -> Value {
    let der: String = public
        .lines()
        .filter(|line| !line.contains("-----"))
        .collect();
    let der = base64::engine::general_purpose::STANDARD
        .decode(der)
        .expect("PEM");
    let point = &der[der.len() - 64..];
    let half = |bytes: &[u8]| B64.encode(bytes);
    json!({"kty": "EC", "crv": "P-256", "kid": name, "use": "sig", "alg": "ES256",
           "x": half(&point[..32]), "y": half(&point[32..])})
}

/// A shared secret.
pub(crate) fn secret() -> String {
    json!({"kty": "oct", "k": B64.encode([7; 32])}).to_string()
}

pub(crate) fn keyring(text: &str) -> Keyring {
    let ring = Keyring::default();
    let _slot = ring.add(KeySet::parse(text).expect("keys"));
    ring
}

/// What may be said of a token at `now` that is good for ten minutes.
pub(crate) fn minted(now: u64) -> Minted {
    Minted {
        subject: Some("anna".into()),
        issued: now,
        ends: now + 600,
        ..Minted::default()
    }
}

/// What `access` says of a token.
pub(crate) fn shown(access: &Access, token: &str) -> Result<Option<String>, Rejection> {
    let caller = access.caller(Some(token), |_| None)?;
    Ok(caller.subject().map(str::to_owned))
}

pub(crate) fn access(config: AuthConfig, env: &Env) -> Access {
    Access::new(config, env.clone())
}

/// A request as it came.
#[derive(Clone, Debug)]
pub(crate) struct Asked {
    pub(crate) head: String,
    pub(crate) body: String,
}

/// What a server by script does.
#[derive(Clone, Debug)]
pub(crate) enum Answer {
    /// A status, and a body.
    Say(u16, String),
    /// A redirect to there.
    Elsewhere(String),
    /// Nothing, for ever.
    Nothing,
}

/// A server of one's own on loopback.
#[derive(Debug)]
pub(crate) struct Server {
    pub(crate) at: SocketAddr,
    reply: Arc<Mutex<Answer>>,
    asked: Arc<Mutex<Vec<Asked>>>,
    task: JoinHandle<()>,
}

impl Server {
    pub(crate) async fn start(reply: Answer) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let at = listener.local_addr().expect("bound");
        let reply = Arc::new(Mutex::new(reply));
        let asked = Arc::<Mutex<Vec<Asked>>>::default();
        let (replies, heard) = (Arc::clone(&reply), Arc::clone(&asked));
        let task = tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let (reply, heard) = (Arc::clone(&replies), Arc::clone(&heard));
                tokio::spawn(async move { serve(stream, &reply, &heard).await });
            }
        });
        Self {
            at,
            reply,
            asked,
            task,
        }
    }

    /// Does this from now on.
    pub(crate) fn reply(&self, reply: Answer) {
        *self.reply.lock().expect("no panic") = reply;
    }

    pub(crate) fn asked(&self) -> Vec<Asked> {
        self.asked.lock().expect("no panic").clone()
    }

    pub(crate) fn url(&self) -> String {
        format!("http://{}/rights?key=marked", self.at)
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn serve(stream: TcpStream, reply: &Mutex<Answer>, heard: &Mutex<Vec<Asked>>) -> Option<()> {
    let mut stream = BufReader::new(stream);
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        if stream.read_line(&mut head).await.ok()? == 0 {
            return None;
        }
    }
    let length = head.lines().find_map(|line| {
        let (name, value) = line.split_once(':')?;
        let is_length = name.eq_ignore_ascii_case("content-length");
        is_length.then(|| value.trim().parse::<usize>().ok())?
    });
    let mut body = vec![0; length.unwrap_or(0)];
    stream.read_exact(&mut body).await.ok()?;
    let body = String::from_utf8(body).expect("text");
    heard.lock().expect("no panic").push(Asked { head, body });
    let reply = reply.lock().expect("no panic").clone();
    let (status, more, body) = match reply {
        Answer::Say(status, body) => (status, String::new(), body),
        Answer::Elsewhere(url) => (302, format!("location: {url}\r\n"), String::new()),
        Answer::Nothing => return std::future::pending().await,
    };
    let length = body.len();
    let head = format!(
        "HTTP/1.1 {status} X\r\n{more}content-length: {length}\r\nconnection: close\r\n\r\n"
    );
    stream.write_all(head.as_bytes()).await.ok()?;
    stream.write_all(body.as_bytes()).await.ok()
}

/// Asks again until the answer is `Some`.
pub(crate) async fn until<T>(what: &str, mut ask: impl AsyncFnMut() -> Option<T>) -> T {
    let asking = async {
        loop {
            if let Some(found) = ask().await {
                return found;
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    let found = tokio::time::timeout(Duration::from_secs(60), asking).await;
    found.unwrap_or_else(|_| panic!("{what}: not within a minute"))
}

/// A log without events, which revokes what a test says.
#[derive(Debug, Default)]
pub(crate) struct Deciding {
    pub(crate) list: watch::Sender<Arc<Revocations>>,
}

impl ShardLog for Deciding {
    fn revocations(&self, known: u64) -> BoxFuture<'_, Arc<Revocations>> {
        let mut list = self.list.subscribe();
        Box::pin(async move {
            let newer = list.wait_for(|list| list.number() != known).await;
            Arc::clone(&newer.expect("the sender lives"))
        })
    }

    fn cluster(&self) -> Option<Cluster> {
        None
    }

    fn formed(&self) -> BoxFuture<'_, Cluster> {
        Box::pin(std::future::pending())
    }

    fn submit(&self, _: ShardId, _: Bytes, _: Duration) -> BoxFuture<'_, Result<Reply, LogError>> {
        unreachable!("rights are no events")
    }

    fn follow(&self, _: ShardId) -> Box<dyn Following> {
        unreachable!("rights are no events")
    }

    fn read(
        &self,
        _: ShardId,
        _: ReadQuery,
        _: Revision,
        _: Duration,
    ) -> BoxFuture<'_, Result<ReadAnswer, LogError>> {
        unreachable!("rights are no events")
    }

    fn barrier(&self, _: ShardId, _: Duration) -> BoxFuture<'_, Result<Revision, LogError>> {
        unreachable!("rights are no events")
    }
}
