//! The packets of an edge at its upstream.

use bytes::Bytes;
use futures_util::{TryStreamExt as _, stream};
use halley_log::{RemoteLog, Upstream};
use halley_shard::{Command, ShardId, codec};

use super::{packets::Counting, *};
use crate::{
    GrpcUpstream, PeerConfig, PeerServer,
    limits::{STREAM_PACKET_MAX, SUBMITTED_PACKET_BYTES},
    proto::peer::{self, peer_client::PeerClient, submit_response::Outcome},
};

const SHARD: ShardId = ShardId::new(0);

/// A log, its peer listener, and the way there.
async fn upstream() -> (Arc<Counting>, PeerServer, GrpcUpstream) {
    let log = Counting::new(memory(Settings::default()));
    let config = PeerConfig {
        grace: PATIENCE * 10,
        ..PeerConfig::default()
    };
    let server = PeerServer::start(listener().await, log.clone(), None, config, Env::system());
    let server = server.expect("no TLS");
    let upstream = GrpcUpstream::new(&server.address().to_string(), None);
    (log, server, upstream.expect("an address"))
}

fn tick() -> Bytes {
    codec::encode_command(&Command::Tick)
}

#[tokio::test]
async fn publishes_that_come_to_an_edge_together_reach_the_log_together() {
    let (log, _server, upstream) = upstream().await;
    let remote = RemoteLog::new(vec![Arc::new(upstream)], Env::system());
    within("the cluster", remote.formed()).await;
    let edge = Node::over(remote, log.log.clone(), GrpcConfig::default()).await;
    super::stream::publish_many(&edge).await;
    let packets = log.packets();
    assert!(packets.iter().sum::<usize>() >= 3_000, "{packets:?}");
    assert!(packets.len() < 3_000 / 10, "{packets:?}");
    edge.stop().await;
}

#[tokio::test]
async fn packets_are_not_joined_and_are_cut_at_their_bounds() {
    let (log, _server, upstream) = upstream().await;
    let cluster = log.formed().await;
    let submit = |commands| upstream.submit_all(cluster, SHARD, commands, PATIENCE);
    let large = Bytes::from(vec![0xff; SUBMITTED_PACKET_BYTES / 2]);
    let (few, none, many, unreadable) = tokio::join!(
        biased;
        submit(vec![tick(); 3]),
        submit(Vec::new()),
        submit(vec![tick(); STREAM_PACKET_MAX + 5]),
        submit(vec![large; 3]),
    );
    assert_eq!(log.packets(), [3, STREAM_PACKET_MAX, 5, 2, 1]);
    let stored = [few, none, many, unreadable].map(|all| all.iter().flatten().count());
    assert_eq!(stored, [3, 0, STREAM_PACKET_MAX + 5, 0]);
}

#[tokio::test]
async fn a_packet_ends_with_its_shard_and_with_its_stream() {
    let (log, server, _) = upstream().await;
    let cluster = log.formed().await.id.get();
    // The first two are as an earlier release sends them. There is no shard 9.
    let sent = [
        (0, false),
        (0, false),
        (0, true),
        (9, true),
        (1, true),
        (1, true),
    ];
    let requests = (0..)
        .zip(sent)
        .map(move |(id, (shard, with_next))| peer::SubmitRequest {
            target: Some(peer::Target { cluster, shard }),
            command: tick(),
            id,
            within_ms: 30_000,
            with_next,
        });
    let channel = Channel::from_shared(format!("http://{}", server.address()));
    let mut client = PeerClient::new(channel.expect("an address").connect_lazy());
    let opened = within("a stream", client.submit(stream::iter(requests))).await;
    let answers = opened.expect("opened").into_inner().try_collect();
    let mut answers: Vec<_> = within("answers", answers).await.expect("no error");
    answers.sort_by_key(|answer| answer.id);
    let stored = (answers.iter()).map(|answer| matches!(answer.outcome, Some(Outcome::Reply(_))));
    assert!(
        stored.eq([true, true, true, false, true, true]),
        "{answers:?}"
    );
    assert_eq!(log.packets(), [1, 1, 1, 2]);
}

#[tokio::test]
async fn a_packet_on_its_way_is_answered_by_an_upstream_that_stops() {
    let (log, server, upstream) = upstream().await;
    let cluster = log.formed().await;
    let following = within("opening", upstream.follow(cluster, SHARD)).await;
    let mut following = following.expect("let in");
    let held = log.gate.write().await;
    let submitting = upstream.submit_all(cluster, SHARD, vec![tick(); 2], PATIENCE);
    let stopping = async {
        log.given.notified().await;
        server.stop().await;
    };
    let leaving = async move {
        // Its end closes the stream of commands.
        while following.next().await.is_ok() {}
        drop((following, held));
    };
    let all = async { tokio::join!(submitting, stopping, leaving) };
    let (answers, (), ()) = within("the end", all).await;
    assert!(matches!(answers[..], [Ok(_), Ok(_)]), "{answers:?}");
}
