//! Streams whose other side reads nothing: what they have under way goes on.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use bytes::Bytes;
use halley_env::BoxFuture;
use halley_log::{FollowEnd, Following, LogError, Upstream as _, follow};
use halley_shard::{ChannelName, Content, Interest, Publication, Reply, ShardId};
use tokio::sync::{Semaphore, mpsc, watch};
use tokio_stream::wrappers::UnboundedReceiverStream;

use super::{delegating::delegate, *};
use crate::{GrpcUpstream, PeerConfig, PeerServer, limits::PEER_WINDOW_BYTES};

/// Stores one command for each permit.
#[derive(Debug)]
struct Stepwise {
    log: Arc<MemoryLog>,
    steps: Semaphore,
    under_way: watch::Sender<u64>,
}

impl Stepwise {
    async fn has_under_way(&self, count: u64) {
        let mut under_way = self.under_way.subscribe();
        let reached = under_way.wait_for(|now| *now == count);
        let reached = within(&format!("{count} under way"), reached).await;
        reached.expect("it is there");
    }
}

impl ShardLog for Stepwise {
    delegate!(log: cluster, formed, follow, read, barrier);

    fn submit(
        &self,
        shard: ShardId,
        command: Bytes,
        deadline: Duration,
    ) -> BoxFuture<'_, Result<Reply, LogError>> {
        Box::pin(async move {
            self.under_way.send_modify(|count| *count += 1);
            self.steps.acquire().await.expect("never closed").forget();
            let reply = self.log.submit(shard, command, deadline).await;
            self.under_way.send_modify(|count| *count -= 1);
            reply
        })
    }
}

/// Publishes that stood still would keep their room and their turns from everybody else.
#[tokio::test]
async fn publishes_come_to_their_end_while_their_client_reads_no_answers() {
    const LAST: u64 = 8;
    let log = memory(Settings::default());
    let stepwise = Arc::new(Stepwise {
        log: Arc::clone(&log),
        steps: Semaphore::new(0),
        under_way: watch::Sender::new(0),
    });
    let node = Node::over(stepwise.clone(), log, GrpcConfig::default()).await;
    let endpoint = Channel::from_shared(format!("http://{}", node.server.address()));
    let endpoint = endpoint.expect("an address").initial_stream_window_size(16);
    let mut client = BrokerClient::new(endpoint.connect_lazy());
    let (requests, waiting) = mpsc::unbounded_channel();
    let opening = client.publish_stream(UnboundedReceiverStream::new(waiting));
    let opened = within("a stream", opening).await;
    let mut answers = opened.expect("opened").into_inner();
    let send = |number| {
        let request = stream::first(stream::numbered("/a", number));
        requests.send(request).expect("it is open");
    };
    for number in 1..=LAST {
        send(number);
        stepwise.has_under_way(number).await;
    }
    for left in (0..LAST).rev() {
        if left == 0 {
            // The window is full by now. This one is not taken, or answers could pile up without bound.
            send(LAST + 1);
            let behind_it = within("a refusal", client.publish(json("a", "1"))).await;
            assert_eq!(refused(behind_it).1, "channel_invalid");
            assert_eq!(*stepwise.under_way.borrow(), 1);
        }
        stepwise.steps.add_permits(1);
        stepwise.has_under_way(left).await;
    }

    stepwise.steps.add_permits(1);
    for number in 1..=LAST + 1 {
        let answer = within("an answer", answers.message()).await;
        let answer = answer.expect("the stream goes on").expect("an answer");
        assert_eq!(stream::text(&answer), format!("{number}: /a {number}"));
    }
    drop((answers, requests));
    node.stop().await;
}

/// Knows whether anybody follows it, and how many bytes it has given them.
#[derive(Debug)]
struct Followed {
    log: Arc<MemoryLog>,
    followers: watch::Sender<()>,
    given: Arc<AtomicUsize>,
}

#[derive(Debug)]
struct Follower {
    following: Box<dyn Following>,
    _counted: watch::Receiver<()>,
    given: Arc<AtomicUsize>,
}

impl ShardLog for Followed {
    delegate!(log: cluster, formed, submit, read, barrier);

    fn follow(&self, shard: ShardId) -> Box<dyn Following> {
        Box::new(Follower {
            following: self.log.follow(shard),
            _counted: self.followers.subscribe(),
            given: Arc::clone(&self.given),
        })
    }
}

impl Following for Follower {
    fn interest(&mut self, add: Vec<Interest>, remove: Vec<Interest>) {
        self.following.interest(add, remove);
    }

    fn next(&mut self) -> BoxFuture<'_, Result<Vec<follow::Down>, FollowEnd>> {
        Box::pin(async move {
            let downs = self.following.next().await?;
            let bytes = follow::encode_down(&downs).len();
            self.given.fetch_add(bytes, Relaxed);
            Ok(downs)
        })
    }
}

/// Each such stream would keep a part of its connection's window, until there is none for any shard.
#[tokio::test]
async fn a_follower_that_hangs_up_is_let_go_although_both_ways_are_full() {
    const BYTES: usize = 64 * 1024;
    let twice_the_window = 0..2 * PEER_WINDOW_BYTES as usize / BYTES;
    let (log, env) = (memory(Settings::default()), Env::system());
    let followed = Arc::new(Followed {
        log: Arc::clone(&log),
        followers: watch::Sender::new(()),
        given: Arc::default(),
    });
    let (listener, config) = (listener().await, PeerConfig::default());
    let server = PeerServer::start(listener, followed.clone(), None, config, env.clone());
    let server = server.expect("no TLS");
    let upstream = GrpcUpstream::new(&server.address().to_string(), None).expect("an address");
    let cluster = log.cluster().expect("formed");
    let channel = ChannelName::parse("/a").expect("a name");
    let opening = upstream.follow(cluster, cluster.shards.shard_of(channel.hash64()));
    let mut following = within("opening", opening).await.expect("let in");
    let wanted = Interest::Channel(channel.clone());
    following.send(follow::encode_interest(&[wanted], &[]));
    let is_held = |downs: Bytes| {
        let downs = follow::decode_down(&downs).expect("readable");
        downs
            .iter()
            .any(|down| matches!(down, follow::Down::Held { .. }))
    };
    while !is_held(
        within("the channel", following.next())
            .await
            .expect("there"),
    ) {}

    let publisher = Publisher::new(log.clone(), env);
    for _ in twice_the_window.clone() {
        let content = Content {
            content_type: "text/plain".into(),
            data: vec![b'x'; BYTES].into(),
            ..Default::default()
        };
        let publication = Publication {
            channel: channel.clone(),
            content,
            key: None,
        };
        let results = within("a publish", publisher.publish(vec![publication], PATIENCE)).await;
        assert!(results.iter().all(Result::is_ok), "{results:?}");
        // A round trip, in which the event is sent if there is room.
        within("hello", upstream.hello(PATIENCE)).await.expect("in");
    }
    let other = ChannelName::parse(&format!("/{}", "b".repeat(63))).expect("a name");
    let unwanted = follow::encode_interest(&[], &vec![Interest::Channel(other); BYTES / 64]);
    twice_the_window.for_each(|_| following.send(unwanted.clone()));
    drop(following);
    within("its end", followed.followers.closed()).await;
    let given = followed.given.load(Relaxed);
    let published = 2 * PEER_WINDOW_BYTES as usize;
    assert!(given < published, "{given} bytes were kept for it");
    server.stop().await;
    log.close().await;
}
