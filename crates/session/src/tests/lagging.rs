//! Clients that go from a node that knows of a loss to one that does not yet.

use std::sync::{
    Mutex,
    atomic::{AtomicBool, AtomicUsize, Ordering},
};

use bytes::Bytes;
use halley_env::BoxFuture;
use halley_hub::SubscribeRequest;
use halley_log::{Cluster, FollowEnd, Following, LogError, ReadAnswer, ReadQuery, follow::Down};
use halley_shard::{Reply, Retention, Revision, ShardId, Since, level};
use tokio::sync::Notify;

use super::*;

/// Stops what is followed, for as long as it is closed.
#[derive(Debug, Default)]
pub(super) struct Gate {
    closed: AtomicBool,
    opened: Notify,
    /// What is read meanwhile, where the node cannot ask for more either.
    read: Mutex<Option<ReadAnswer>>,
    /// What is read of a session by whoever asks for nothing newer.
    kept: Mutex<Option<ReadAnswer>>,
    /// How long reading takes, as on an edge.
    away: Duration,
    /// How often it was asked which sessions have changed.
    looks: AtomicUsize,
    /// Each command waits so long, and fails then or goes on.
    commands: Mutex<Option<(Duration, Result<(), LogError>)>>,
}

/// Two nodes, the first of which is so far `away` from the log, and hears of nothing while its gate is closed.
pub(super) fn nodes_behind(away: Duration, settings: Settings) -> (Nodes, Arc<Gate>) {
    let mut nodes = nodes_with(1, settings);
    let gate = Gate::away(away);
    nodes.each[0] = node_behind(&nodes, &gate);
    (nodes, gate)
}

/// One more node over their log, which hears of nothing while `gate` is closed.
pub(super) fn node_behind(nodes: &Nodes, gate: &Arc<Gate>) -> Sessions {
    let (log, env) = (nodes.each[1].hub().log(), nodes.each[1].env());
    let far = Arc::new(Lagging(Arc::clone(log), Arc::clone(gate)));
    let publisher = Publisher::new(far.clone(), env.clone());
    let hub = Hub::start(far, env.clone(), HubConfig::default());
    Sessions::new(hub, publisher, env.clone())
}

impl Gate {
    /// Of a node whose questions to the log take so long.
    pub(super) fn away(away: Duration) -> Arc<Self> {
        Arc::new(Self {
            away,
            ..Self::default()
        })
    }

    /// The node's copy of this session stays as it is now, unless a later one is waited for.
    pub(super) async fn keep(&self, nodes: &Nodes, name: &Name) {
        let (log, query) = (nodes.each[1].hub().log(), ReadQuery::Session(name.id));
        let shard = log.formed().await.shards.shard_of(name.id.hash64());
        let now = log.read(shard, query, Revision::ZERO, LONG).await;
        *self.kept.lock().expect("a lock") = Some(now.expect("it is read"));
    }

    pub(super) fn delay_commands(&self, delay: Duration, then: Result<(), LogError>) {
        *self.commands.lock().expect("a lock") = Some((delay, then));
    }

    async fn travel(&self) {
        if !self.away.is_zero() {
            tokio::time::sleep(self.away).await;
        }
    }

    pub(super) fn set_closed(&self, closed: bool) {
        self.closed.store(closed, Ordering::Release);
        self.opened.notify_waiters();
    }
}

/// A node's way to the log, of which it hears nothing new while the gate is closed.
#[derive(Debug)]
struct Lagging(Arc<dyn ShardLog>, Arc<Gate>);

#[derive(Debug)]
struct Gated {
    inner: Box<dyn Following>,
    gate: Arc<Gate>,
    /// What has come, and waits for the gate.
    held: Option<Vec<Down>>,
}

impl ShardLog for Lagging {
    fn cluster(&self) -> Option<Cluster> {
        self.0.cluster()
    }

    fn feature_level(&self) -> u32 {
        level::KNOWN
    }

    fn formed(&self) -> BoxFuture<'_, Cluster> {
        self.0.formed()
    }

    fn submit(
        &self,
        shard: ShardId,
        command: Bytes,
        deadline: Duration,
    ) -> BoxFuture<'_, Result<Reply, LogError>> {
        let delayed = self.1.commands.lock().expect("a lock").clone();
        Box::pin(async move {
            if let Some((delay, then)) = delayed {
                tokio::time::sleep(delay).await;
                then?;
            }
            self.0.submit(shard, command, deadline).await
        })
    }

    fn follow(&self, shard: ShardId) -> Box<dyn Following> {
        Box::new(Gated {
            inner: self.0.follow(shard),
            gate: Arc::clone(&self.1),
            held: None,
        })
    }

    fn read(
        &self,
        shard: ShardId,
        query: ReadQuery,
        at_least: Revision,
        deadline: Duration,
    ) -> BoxFuture<'_, Result<ReadAnswer, LogError>> {
        if matches!(query, ReadQuery::SessionsChanged(_)) {
            self.1.looks.fetch_add(1, Ordering::Relaxed);
        }
        if let Some(kept @ ReadAnswer::Session { as_of, .. }) =
            &*self.1.kept.lock().expect("a lock")
            && matches!(query, ReadQuery::Session(_))
            && *as_of >= at_least
        {
            return Box::pin(std::future::ready(Ok(kept.clone())));
        }
        if let Some(known) = &*self.1.read.lock().expect("a lock") {
            let known = match known {
                ReadAnswer::Session { as_of, .. } if *as_of >= at_least => Ok(known.clone()),
                _ => Err(LogError::UnknownOutcome),
            };
            return Box::pin(async { known });
        }
        Box::pin(async move {
            self.1.travel().await;
            self.0.read(shard, query, at_least, deadline).await
        })
    }

    fn moved(&self, shard: ShardId, revision: Revision) -> BoxFuture<'_, ()> {
        match self.1.away.is_zero() {
            true => self.0.moved(shard, revision),
            false => Box::pin(async {}),
        }
    }

    fn barrier(
        &self,
        shard: ShardId,
        deadline: Duration,
    ) -> BoxFuture<'_, Result<Revision, LogError>> {
        if self.1.read.lock().expect("a lock").is_some() {
            return Box::pin(async move { Err(LogError::NoLeader { shard }) });
        }
        Box::pin(async move {
            self.1.travel().await;
            self.0.barrier(shard, deadline).await
        })
    }
}

impl Following for Gated {
    fn interest(&mut self, add: Vec<Interest>, remove: Vec<Interest>) {
        self.inner.interest(add, remove);
    }

    fn next(&mut self) -> BoxFuture<'_, Result<Vec<Down>, FollowEnd>> {
        Box::pin(async {
            if self.held.is_none() {
                self.held = Some(self.inner.next().await?);
            }
            while self.gate.closed.load(Ordering::Acquire) {
                self.gate.opened.notified().await;
            }
            Ok(self.held.take().expect("it has just come"))
        })
    }
}

/// Of `/b` the events 1 and 2 are gone. Whoever has read past 1 where that is known would be given 2 where it is not, and
/// never hear that 1 is lost.
#[tokio::test(start_paused = true)]
async fn a_loss_is_told_by_a_node_that_hears_of_it_late() {
    for acks in [true, false] {
        let env = Env::system();
        let config = MemoryConfig {
            cluster: ClusterId::new(7),
            shards: ShardCount::new(1).expect("a count"),
            settings: Settings {
                retention: Retention {
                    events_max: 1,
                    ..Retention::default()
                },
                ..Settings::default()
            },
        };
        let log: Arc<dyn ShardLog> = MemoryLog::start(config, env.clone());
        let publisher = Publisher::new(Arc::clone(&log), env.clone());
        let gate = Arc::<Gate>::default();
        let late = Lagging(Arc::clone(&log), Arc::clone(&gate));
        let node = |log| {
            let hub = Hub::start(log, env.clone(), HubConfig::default());
            Sessions::new(hub, publisher.clone(), env.clone())
        };
        // The first node begins to read what is left: of what it has seen come, nothing would be lost yet.
        let greeting = node(Arc::clone(&log));
        let nodes = Nodes {
            cohorts: None,
            each: [node(log), node(Arc::new(late))],
            publisher: publisher.clone(),
        };
        let name = nodes.open(acks).await;
        nodes.subscribe(0, &name, &["/a", "/b"]).await;
        let greeted = greeting.connect(asked(&name, 1, 0, Duration::ZERO)).await;
        let shown = greeted.expect("an answer").number.unwrap_or_default();
        // The late node has both channels, as somebody reads them there.
        let request = SubscribeRequest {
            interests: vec![interest("/a"), interest("/b")],
            since: Since::Latest,
            tell_foreign: false,
            client: ClientAddress::UNKNOWN,
            unreadable: false,
        };
        let _reader = nodes.each[1].hub().subscribe(request).await.expect("room");
        for (channel, data) in [("/b", 1), ("/a", 1), ("/b", 2)] {
            nodes.publish(channel, data).await;
        }
        settle().await;
        gate.closed.store(true, Ordering::Release);
        nodes.publish("/b", 3).await;
        settle().await;
        let first = Asked {
            budget: Budget { items: 1, ..ALL },
            ..asked(&name, 2, shown, LONG)
        };
        let first = nodes.connect(0, first).await.expect("an answer");
        assert_eq!(words(&first), ["/a=1"], "{acks}");
        let shown = first.number.unwrap_or_default();
        assert_eq!(shown < 0, acks);
        let opens = async {
            tokio::time::sleep(Duration::from_secs(1)).await;
            gate.closed.store(false, Ordering::Release);
            gate.opened.notify_waiters();
        };
        let next = nodes.connect(1, asked(&name, 3, shown, LONG));
        let (next, ()) = tokio::join!(next, opens);
        let next = next.expect("an answer");
        assert_eq!(words(&next), ["/b!", "/b=3"], "{acks}");
        assert!(next.number.is_none_or(|number| number > 0));
    }
}

/// An answer without events would confirm the one that was lost.
#[tokio::test(start_paused = true)]
async fn who_repeats_a_request_is_not_told_of_nothing_by_a_node_that_is_cut_off() {
    let env = Env::system();
    let config = MemoryConfig {
        cluster: ClusterId::new(7),
        shards: ShardCount::new(1).expect("a count"),
        settings: Settings::default(),
    };
    let log: Arc<dyn ShardLog> = MemoryLog::start(config, env.clone());
    let publisher = Publisher::new(Arc::clone(&log), env.clone());
    let gate = Arc::<Gate>::default();
    let cut_off = Lagging(Arc::clone(&log), Arc::clone(&gate));
    let node = |log| {
        let hub = Hub::start(log, env.clone(), HubConfig::default());
        Sessions::new(hub, publisher.clone(), env.clone())
    };
    let nodes = Nodes {
        cohorts: None,
        each: [node(Arc::clone(&log)), node(Arc::new(cut_off))],
        publisher: publisher.clone(),
    };
    let name = nodes.open(false).await;
    nodes.subscribe(0, &name, &["/a"]).await;
    let told = async |node: usize, request| {
        let answered = nodes.connect(node, asked(&name, request, 0, LONG)).await;
        answered.map(|answered| words(&answered))
    };
    nodes.publish("/a", 1).await;
    assert_eq!(told(0, 1).await.expect("an answer"), ["/a=1"]);
    nodes.publish("/a", 2).await;
    assert_eq!(told(1, 2).await.expect("an answer"), ["/a=2"]);
    settle().await;

    let known = log.read(
        ShardId::new(0),
        ReadQuery::Session(name.id),
        Revision::ZERO,
        LONG,
    );
    *gate.read.lock().expect("a lock") = Some(known.await.expect("it is there"));
    gate.closed.store(true, Ordering::Release);
    nodes.publish("/a", 3).await;
    assert_eq!(told(0, 3).await.expect("an answer"), ["/a=3"]);
    let repeated = told(1, 3).await;
    assert!(repeated.is_err(), "{repeated:?}");
    *gate.read.lock().expect("a lock") = None;
    gate.closed.store(false, Ordering::Release);
    gate.opened.notify_waiters();
    assert_eq!(told(1, 3).await.expect("an answer"), ["/a=3"]);
}

#[tokio::test(start_paused = true)]
async fn a_node_with_a_copy_looks_for_changes_only_once_that_has_moved() {
    for (away, looks) in [(0, 0..=0), (1, 99..=101)] {
        let (nodes, gate) = nodes_behind(Duration::from_millis(away), Settings::default());
        let name = nodes.open(true).await;
        nodes.subscribe(1, &name, &["/a"]).await;
        let waits = async {
            let released = nodes.connect(0, asked(&name, 1, 0, LONG)).await;
            released.expect("it is released");
            tokio::time::Instant::now()
        };
        let ends = async {
            tokio::time::sleep(Duration::from_secs(1)).await;
            gate.looks.store(0, Ordering::Relaxed);
            tokio::time::sleep(Duration::from_secs(10)).await;
            let looked = gate.looks.load(Ordering::Relaxed);
            assert!(looks.contains(&looked), "{looked} looks, {away} ms away");
            nodes.each[1].end(&name).await.expect("it ends");
            tokio::time::Instant::now()
        };
        let (released, ended) = tokio::join!(waits, ends);
        assert!(released - ended < 2 * crate::limits::WATCH_EVERY);
    }
}

/// Its client would shake hands again, and lose what came meanwhile.
#[tokio::test(start_paused = true)]
async fn a_node_that_is_cut_off_calls_no_session_unknown() {
    let (nodes, gate) = nodes_behind(Duration::ZERO, Settings::default());
    let name = nodes.open(true).await;
    let old = Name {
        born_s: name.born_s - 3_600,
        ..name
    };
    *gate.read.lock().expect("a lock") = Some(ReadAnswer::Session {
        session: None,
        idle_ms: 0,
        as_of: Revision::new(u64::MAX),
    });
    let node = &nodes.each[0];
    let refusals = async || {
        let connected = node.connect(asked(&old, 1, 0, Duration::ZERO)).await;
        let subscribed = node.subscribe(&old, vec![interest("/a")]).await;
        [
            connected.err(),
            subscribed.err(),
            node.look(&old).await.err(),
        ]
    };
    let cut_off = Some(Refused::Log(LogError::NoLeader {
        shard: ShardId::new(0),
    }));
    assert_eq!(refusals().await, [(); 3].map(|()| cut_off.clone()));
    *gate.read.lock().expect("a lock") = None;
    assert_eq!(refusals().await, [(); 3].map(|()| Some(Refused::Unknown)));
}
