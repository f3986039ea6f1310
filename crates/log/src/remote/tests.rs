//! Upstreams that come late, go, and come back as another cluster.

mod changing;

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use halley_shard::{
    Budget, ChannelName, ClusterId, Command, Content, Origin, ProducerId, Publication, Settings,
    ShardCount, Stamp, codec,
};

use super::*;
use crate::{
    HistoryStart, MemoryConfig, MemoryLog, conformance,
    revocations::{Revocation, Revoked},
};

fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

fn memory(id: u64) -> Arc<dyn ShardLog> {
    let config = MemoryConfig {
        cluster: ClusterId::new(id),
        shards: ShardCount::new(2).unwrap(),
        settings: Settings::default(),
    };
    MemoryLog::start(config, Env::system())
}

fn linked(ids: &[u64]) -> (Arc<RemoteLog>, Vec<Arc<conformance::Link>>) {
    let link = |id: &u64| conformance::Link::new(memory(*id), Env::system());
    let links: Vec<_> = ids.iter().map(link).collect();
    let upstreams = links
        .iter()
        .map(|link| Arc::new(Arc::clone(link)) as Arc<dyn Upstream>);
    (RemoteLog::new(upstreams.collect(), Env::system()), links)
}

const SHARD: ShardId = ShardId::new(0);

fn tick() -> Bytes {
    codec::encode_command(&Command::Tick)
}

#[tokio::test(start_paused = true)]
async fn an_edge_without_upstream_is_not_formed_and_has_no_leader() {
    let (log, links) = linked(&[1]);
    links[0].replace(None);
    assert_eq!(log.cluster(), None);
    let no_leader = LogError::NoLeader { shard: SHARD };
    assert_eq!(
        log.submit(SHARD, tick(), ms(500)).await,
        Err(no_leader.clone())
    );
    assert_eq!(log.barrier(SHARD, ms(500)).await, Err(no_leader));
    assert!(!log.is_connected());
    links[0].replace(Some(memory(1)));
    assert_eq!(log.formed().await.id, ClusterId::new(1));
    assert_eq!(log.submit(SHARD, tick(), ms(500)).await, Ok(Reply::Done));
    assert!(log.is_connected());
}

#[tokio::test(start_paused = true)]
async fn nobody_waits_for_upstreams_that_are_gone() {
    let (log, links) = linked(&[1, 1]);
    log.formed().await;
    links.iter().for_each(|link| link.replace(None));
    let began = tokio::time::Instant::now();
    let lost = Err(LogError::NoMajority { shard: SHARD });
    assert_eq!(log.submit(SHARD, tick(), ms(60_000)).await, lost);
    let first = began.elapsed();
    assert!(first < ms(12_000), "{first:?}");
    assert_eq!(log.submit(SHARD, tick(), ms(60_000)).await, lost);
    assert!(began.elapsed() - first < ms(1_000));
    links[1].replace(Some(memory(1)));
    assert_eq!(log.submit(SHARD, tick(), ms(60_000)).await, Ok(Reply::Done));
}

#[tokio::test(start_paused = true)]
async fn another_upstream_takes_over() {
    let (log, links) = linked(&[1, 1]);
    log.formed().await;
    links[0].replace(None);
    assert_eq!(log.submit(SHARD, tick(), ms(5_000)).await, Ok(Reply::Done));
    assert_eq!(log.barrier(SHARD, ms(5_000)).await, Ok(Revision::ZERO));
}

#[tokio::test(start_paused = true)]
async fn one_upstream_of_another_cluster_is_passed_over() {
    let (log, links) = linked(&[1, 1]);
    log.formed().await;
    links[0].replace(Some(memory(2)));
    assert_eq!(log.submit(SHARD, tick(), ms(5_000)).await, Ok(Reply::Done));
    tokio::time::sleep(ms(60_000)).await;
    assert_eq!(
        log.cluster().map(|cluster| cluster.id),
        Some(ClusterId::new(1))
    );
}

#[tokio::test(start_paused = true)]
async fn a_replaced_history_is_followed_and_ends_what_followed_the_old_one() {
    let (log, links) = linked(&[1]);
    log.formed().await;
    let mut following = log.follow(SHARD);
    following.next().await.expect("where the head is");
    links[0].replace(Some(memory(2)));
    while let Ok(_batch) = following.next().await {}
    let mut stale = log.follow(SHARD);
    while log.cluster().map(|cluster| cluster.id) != Some(ClusterId::new(2)) {
        tokio::time::sleep(ms(50)).await;
    }
    assert!(
        matches!(stale.next().await, Err(FollowEnd::Lost(_))),
        "it was of the old history"
    );
    log.follow(SHARD)
        .next()
        .await
        .expect("the new one is followed");
}

#[tokio::test(start_paused = true)]
async fn a_lost_answer_is_an_unknown_outcome() {
    let (log, links) = linked(&[1]);
    log.formed().await;
    let weather = conformance::Weather {
        answers_lost_percent: 100,
        ..Default::default()
    };
    links[0].set_weather(weather);
    assert_eq!(
        log.submit(SHARD, tick(), ms(800)).await,
        Err(LogError::UnknownOutcome)
    );
}

#[tokio::test(start_paused = true)]
async fn closing_ends_followers() {
    let (log, _links) = linked(&[1]);
    log.formed().await;
    let mut following = log.follow(SHARD);
    following.next().await.expect("where the head is");
    let (ended, ()) = tokio::join!(following.next(), log.close());
    assert!(matches!(ended, Err(FollowEnd::Lost(_))));
}

/// An upstream that lags: the leader that it asks is at 5, and it has nothing yet.
#[derive(Debug)]
struct Lagging {
    link: Arc<conformance::Link>,
    barriers: AtomicUsize,
    /// The next barrier finds the leader at 0, and its answer is slow.
    is_slow: AtomicBool,
    is_leaving: AtomicBool,
    hellos: AtomicUsize,
    /// After how long each of the next follow streams is refused.
    refusals: Mutex<Vec<Duration>>,
}

impl Lagging {
    fn new() -> Arc<Self> {
        Arc::new(Self {
            link: conformance::Link::new(memory(1), Env::system()),
            barriers: AtomicUsize::new(0),
            is_slow: AtomicBool::new(false),
            is_leaving: AtomicBool::new(false),
            hellos: AtomicUsize::new(0),
            refusals: Mutex::default(),
        })
    }
}

impl Upstream for Arc<Lagging> {
    fn is_leaving(&self) -> bool {
        self.is_leaving.load(Ordering::Relaxed)
    }

    fn hello(&self, deadline: Duration) -> BoxFuture<'_, Result<Cluster, UpstreamError>> {
        self.hellos.fetch_add(1, Ordering::Relaxed);
        Upstream::hello(&self.link, deadline)
    }

    fn standing(
        &self,
        cluster: Cluster,
        deadline: Duration,
    ) -> BoxFuture<'_, Result<UpstreamStanding, UpstreamError>> {
        Upstream::standing(&self.link, cluster, deadline)
    }

    fn submit(
        &self,
        cluster: Cluster,
        shard: ShardId,
        command: Bytes,
        deadline: Duration,
    ) -> BoxFuture<'_, Result<Bytes, UpstreamError>> {
        Upstream::submit(&self.link, cluster, shard, command, deadline)
    }

    fn read(
        &self,
        cluster: Cluster,
        shard: ShardId,
        query: Bytes,
        at_least: Revision,
        deadline: Duration,
    ) -> BoxFuture<'_, Result<Bytes, UpstreamError>> {
        Upstream::read(&self.link, cluster, shard, query, at_least, deadline)
    }

    fn barrier(
        &self,
        _: Cluster,
        _: ShardId,
        _: Duration,
    ) -> BoxFuture<'_, Result<Revision, UpstreamError>> {
        self.barriers.fetch_add(1, Ordering::Relaxed);
        Box::pin(async {
            if self.is_slow.swap(false, Ordering::Relaxed) {
                tokio::time::sleep(ms(100)).await;
                return Ok(Revision::ZERO);
            }
            Ok(Revision::new(5))
        })
    }

    fn follow(
        &self,
        cluster: Cluster,
        shard: ShardId,
    ) -> BoxFuture<'_, Result<Box<dyn UpstreamFollow>, FollowEnd>> {
        let Some(after) = self.refusals.lock().unwrap().pop() else {
            return Upstream::follow(&self.link, cluster, shard);
        };
        Box::pin(async move {
            tokio::time::sleep(after).await;
            Err(FollowEnd::Lost("refused".into()))
        })
    }
}

#[tokio::test(start_paused = true)]
async fn a_started_edge_reads_nothing_behind_the_leader_and_asks_it_once() {
    let lagging = Lagging::new();
    let log = RemoteLog::new(vec![Arc::new(Arc::clone(&lagging))], Env::system());
    for _ in 0..2 {
        let query = ReadQuery::Channels {
            after: None,
            pattern: None,
            count: 1,
        };
        let read = log.read(SHARD, query, Revision::ZERO, ms(500)).await;
        assert!(matches!(read, Err(LogError::Behind { .. })), "{read:?}");
    }
    assert_eq!(lagging.barriers.load(Ordering::Relaxed), 1);
}

#[tokio::test(start_paused = true)]
async fn a_slow_first_reading_does_not_let_later_ones_go_back() {
    let lagging = Lagging::new();
    lagging.is_slow.store(true, Ordering::Relaxed);
    let log = RemoteLog::new(vec![Arc::new(Arc::clone(&lagging))], Env::system());
    let query = ReadQuery::Channel(ChannelName::parse("/a").unwrap());
    let read = || log.read(SHARD, query.clone(), Revision::ZERO, ms(500));
    let _first_ones = tokio::join!(read(), read());
    assert_eq!(lagging.barriers.load(Ordering::Relaxed), 2);
    let later = read().await;
    assert!(matches!(later, Err(LogError::Behind { .. })), "{later:?}");
}

#[tokio::test(start_paused = true)]
async fn no_history_is_older_than_one_that_another_upstream_gave() {
    is_not_answered_by_one_that_is_behind(ReadQuery::History {
        channel: ChannelName::parse("/a").unwrap(),
        start: HistoryStart::Latest,
        budget: Budget {
            items: 1,
            bytes: 1,
            scanned: 1,
        },
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn no_figures_are_older_than_those_that_another_upstream_gave() {
    let channel = ChannelName::parse("/a").unwrap();
    is_not_answered_by_one_that_is_behind(ReadQuery::Channel(channel)).await;
    is_not_answered_by_one_that_is_behind(ReadQuery::Channels {
        after: None,
        pattern: None,
        count: 1,
    })
    .await;
}

async fn is_not_answered_by_one_that_is_behind(query: ReadQuery) {
    let (log, links) = linked(&[1, 1]);
    let read = || log.read(SHARD, query.clone(), Revision::ZERO, ms(5_000));
    assert!(read().await.is_ok());
    publish(&*log).await;
    let newer = read().await.unwrap();
    assert_ne!(next_offset(&newer), Some(1));
    links[0].replace(None);
    let older = read().await;
    assert!(matches!(older, Err(LogError::Behind { .. })), "{older:?}");
    // The other one catches up.
    publish(&*log).await;
    assert_eq!(next_offset(&read().await.unwrap()), next_offset(&newer));
}

/// Of the one channel, where `answer` has figures.
fn next_offset(answer: &ReadAnswer) -> Option<u64> {
    let info = match answer {
        ReadAnswer::Channel(info) => info.as_ref(),
        ReadAnswer::Channels(page) => page.channels.first(),
        _ => return None,
    };
    Some(info.map_or(1, |info| info.next_offset.get()))
}

/// An event of `/a`, at the one upstream that is asked.
async fn publish(log: &dyn ShardLog) {
    let command = codec::encode_command(&Command::Publish {
        stamp: Stamp {
            producer: ProducerId([1; 16]),
            sequence: 1,
            previous: None,
            origin: Origin::Node,
        },
        publications: vec![Publication {
            channel: ChannelName::parse("/a").unwrap(),
            content: Content::default(),
            key: None,
        }],
    });
    let made = log.submit(SHARD, command, ms(5_000)).await;
    assert!(matches!(made, Ok(Reply::Published(_))), "{made:?}");
}

/// A log whose cluster has revoked something, and which may be cut off from it.
#[derive(Debug)]
struct Deciding {
    log: Arc<dyn ShardLog>,
    revocations: Mutex<Revocations>,
    is_cut_off: AtomicBool,
}

impl ShardLog for Deciding {
    fn cluster(&self) -> Option<Cluster> {
        self.log.cluster()
    }

    fn formed(&self) -> BoxFuture<'_, Cluster> {
        self.log.formed()
    }

    fn revocations(&self, known: u64) -> BoxFuture<'_, Arc<Revocations>> {
        let list = self.revocations.lock().unwrap().clone();
        match list.number() == known {
            true => Box::pin(std::future::pending()),
            false => Box::pin(std::future::ready(Arc::new(list))),
        }
    }

    fn is_current(&self) -> bool {
        !self.is_cut_off.load(Ordering::Relaxed)
    }

    fn submit(
        &self,
        shard: ShardId,
        command: Bytes,
        deadline: Duration,
    ) -> BoxFuture<'_, Result<Reply, LogError>> {
        self.log.submit(shard, command, deadline)
    }

    fn follow(&self, shard: ShardId) -> Box<dyn Following> {
        self.log.follow(shard)
    }

    fn read(
        &self,
        shard: ShardId,
        query: ReadQuery,
        at_least: Revision,
        deadline: Duration,
    ) -> BoxFuture<'_, Result<ReadAnswer, LogError>> {
        self.log.read(shard, query, at_least, deadline)
    }

    fn barrier(
        &self,
        shard: ShardId,
        deadline: Duration,
    ) -> BoxFuture<'_, Result<Revision, LogError>> {
        self.log.barrier(shard, deadline)
    }
}

#[tokio::test(start_paused = true)]
async fn an_edge_soon_knows_the_feature_level_of_a_new_cluster() {
    let (log, links) = linked(&[1]);
    links[0].replace(Some(Arc::new(Deciding {
        log: memory(1),
        revocations: Mutex::default(),
        is_cut_off: AtomicBool::new(false),
    })));
    log.formed().await;
    tokio::time::sleep(ms(100)).await;
    assert_eq!(log.feature_level(), level::FIRST);
    links[0].replace(Some(memory(1)));
    tokio::time::sleep(ms(1_000)).await;
    assert_eq!(log.feature_level(), level::KNOWN);
}

#[tokio::test(start_paused = true)]
async fn an_edge_knows_what_was_decided_only_by_an_upstream_that_knows() {
    let upper = Arc::new(Deciding {
        log: memory(1),
        revocations: Mutex::default(),
        is_cut_off: AtomicBool::new(false),
    });
    let revoke = |revoked| {
        let revocation = Revocation {
            revoked,
            at: 1,
            kept_until: 9,
        };
        upper.revocations.lock().unwrap().add(&revocation).unwrap();
    };
    let link = conformance::Link::new(Arc::clone(&upper) as Arc<dyn ShardLog>, Env::system());
    let upstream = Arc::new(Arc::clone(&link)) as Arc<dyn Upstream>;
    let log = RemoteLog::new(vec![upstream], Env::system());
    assert!(log.is_current(), "nobody has asked");
    log.keep_current();
    assert!(!log.is_current());
    log.current().await;

    revoke(Revoked::Subject("anna".into(), 1));
    let list = log.revocations(0).await;
    assert!(list.cover(None, Some("anna"), 1));
    // An upstream that is cut off itself makes nobody current.
    upper.is_cut_off.store(true, Ordering::Relaxed);
    tokio::time::sleep(limits::CURRENT_FOR + limits::CURRENT_EVERY * 2).await;
    assert!(!log.is_current());
    upper.is_cut_off.store(false, Ordering::Relaxed);
    log.current().await;
    // One that is away does not either; what was decided meanwhile is known first.
    link.replace(None);
    revoke(Revoked::Token("t1".into()));
    tokio::time::sleep(limits::CURRENT_FOR + limits::CURRENT_EVERY * 2).await;
    assert!(!log.is_current());
    link.replace(Some(Arc::clone(&upper) as Arc<dyn ShardLog>));
    log.current().await;
    let list = log.revocations(0).await;
    assert!(list.cover(Some("t1"), None, 9));
    // One that is behind tells an older list, which takes nothing back.
    *upper.revocations.lock().unwrap() = Revocations::default();
    tokio::time::sleep(limits::CURRENT_EVERY * 3).await;
    let list = log.revocations(0).await;
    assert!(list.cover(Some("t1"), None, 9));
}

#[tokio::test(start_paused = true)]
async fn an_upstream_that_gets_nothing_new_is_left_for_one_that_does() {
    let (log, links) = linked(&[1, 1]);
    log.formed().await;
    let mut following = log.follow(SHARD);
    following.next().await.expect("where the head is");
    let up = async |index: usize| {
        while log.link.up() != Some(index) {
            tokio::time::sleep(ms(50)).await;
        }
    };
    links[0].set_lag(Some("its disk is full".into()));
    assert!(matches!(following.next().await, Err(FollowEnd::Lost(_))));
    up(1).await;
    let mut following = log.follow(SHARD);
    following.next().await.expect("where the head is");
    // Now neither does: whoever still answers readers is kept.
    links[1].set_lag(Some("it catches up".into()));
    tokio::time::sleep(ms(60_000)).await;
    assert_eq!(log.link.up(), Some(1));
    links[0].set_lag(None);
    up(0).await;
    // One that has everything is better, though nothing can be stored.
    links[1].set_lag(None);
    links[1].set_obstacle(Some("no disk has room".into()));
    links[0].set_lag(Some("its disk is full".into()));
    up(1).await;
}

#[tokio::test(start_paused = true)]
async fn nobody_follows_one_that_is_not_asked_how_things_stand() {
    let (log, links) = linked(&[1, 1]);
    log.formed().await;
    let mut following = log.follow(SHARD);
    following.next().await.expect("where the head is");
    // A call was not answered in time; streams go on all the same.
    log.link.doubt(0, &"silence");
    let ended = following.next().await;
    assert!(matches!(ended, Err(FollowEnd::Lost(_))), "{ended:?}");
    links[0].set_lag(Some("its disk is full".into()));
    let mut following = log.follow(SHARD);
    following.next().await.expect("where the head is");
    assert_eq!(log.link.up(), Some(1));
}

#[tokio::test(start_paused = true)]
async fn whoever_follows_more_and_more_is_let_in() {
    let (log, links) = linked(&[1]);
    log.formed().await;
    links[0].set_weather(conformance::Weather {
        delay_min: ms(80),
        delay_max: ms(80),
        ..conformance::Weather::default()
    });
    let mut following = log.follow(SHARD);
    let began = tokio::time::Instant::now();
    loop {
        tokio::select! {
            biased;
            given = following.next() => break drop(given.expect("where the head is")),
            // A new channel each time.
            () = tokio::time::sleep(ms(5)) => {}
        }
        assert!(began.elapsed() < ms(1_000));
    }
}

#[tokio::test(start_paused = true)]
async fn one_that_knows_no_leader_is_not_the_last_that_is_asked() {
    let (log, links) = linked(&[1, 1]);
    log.formed().await;
    let shard = ShardId::new(1);
    links[0].replace(Some(memory(1)));
    assert_eq!(log.barrier(shard, ms(5_000)).await, Ok(Revision::ZERO));
}

#[tokio::test(start_paused = true)]
async fn a_question_whose_time_is_over_goes_to_no_upstream() {
    let (log, links) = linked(&[1]);
    log.formed().await;
    links[0].replace(None);
    let mut stands = log.barrier(SHARD, ms(5_000));
    assert!(tokio::time::timeout(ms(1), &mut stands).await.is_err());
    links[0].replace(Some(memory(1)));
    tokio::time::sleep(ms(60_000)).await;
    assert_eq!(stands.await, Err(LogError::NoLeader { shard: SHARD }));
    assert!(log.is_connected());
}
