//! The packets of an edge at its upstream.

use bytes::Bytes;
use futures_util::{FutureExt as _, StreamExt as _, TryStreamExt as _, stream};
use halley_log::{Patience, RemoteLog, Upstream, UpstreamError};
use halley_shard::{Command, ShardId, codec};

use super::{packets::Counting, *};
use crate::{
    GrpcUpstream, PeerConfig, PeerServer,
    limits::{PENDING_TOLD_EVERY, STREAM_PACKET_MAX, SUBMITTED_PACKET_BYTES, UNSENT_BYTES_MAX},
    listening::Guests,
    peer::{Peer, submissions::answers},
    proto::peer::{self, submit_response::Outcome},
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

/// In which packets a log gets what was `sent` (shard, command, whether the next belongs to it), and which of it is stored. The
/// stream `ends` behind it, or stays open.
async fn taken(sent: Vec<(u32, Bytes, bool)>, ends: bool) -> (Vec<usize>, Vec<bool>) {
    let log = Counting::new(memory(Settings::default()));
    let (cluster, count) = (log.formed().await.id.get(), sent.len());
    let request = move |(id, (shard, command, with_next))| peer::SubmitRequest {
        target: Some(peer::Target { cluster, shard }),
        command,
        id,
        within_ms: 30_000,
        queued_ms: 0,
        with_next,
    };
    let rest = stream::pending().take(usize::from(!ends));
    let requests = stream::iter((0..).zip(sent).map(request).map(Ok)).chain(rest);
    let stays = std::future::pending().boxed().shared();
    let peer = Peer::new(log.clone(), PATIENCE, Guests::of(1), stays, Env::system());
    let answers = answers(peer, requests.boxed()).take(count).try_collect();
    let mut answers: Vec<_> = within("answers", answers).await.expect("no error");
    answers.sort_by_key(|answer| answer.id);
    let stored = (answers.iter()).map(|answer| matches!(answer.outcome, Some(Outcome::Reply(_))));
    (log.packets(), stored.collect())
}

#[tokio::test]
async fn packets_are_cut_at_their_bounds() {
    let many = vec![(0, tick(), true); STREAM_PACKET_MAX + 5];
    assert_eq!(taken(many, true).await.0, [STREAM_PACKET_MAX, 5]);
    let large = Bytes::from(vec![0xff; SUBMITTED_PACKET_BYTES * 2 / 5]);
    assert_eq!(taken(vec![(0, large, true); 5], true).await.0, [2, 2, 1]);
}

#[tokio::test]
async fn a_packet_ends_with_its_shard_and_with_what_has_arrived() {
    // The first two are as an earlier release sends them. There is no shard 9.
    let sent = (0..).zip([0, 0, 0, 9, 1, 1]);
    let sent = sent.map(|(place, shard)| (shard, tick(), place >= 2));
    for ends in [true, false] {
        let (packets, stored) = taken(sent.clone().collect(), ends).await;
        assert_eq!(packets, [1, 1, 1, 2]);
        assert_eq!(stored, [true, true, true, false, true, true]);
    }
}

#[tokio::test(start_paused = true)]
async fn only_an_edge_that_understands_it_is_told_what_is_pending() {
    for (queued_ms, told) in [(0, vec![]), (30_000, vec![(7, true); 3])] {
        let log = Counting::new(memory(Settings::default()));
        let cluster = log.formed().await.id.get();
        let request = peer::SubmitRequest {
            target: Some(peer::Target { cluster, shard: 0 }),
            command: tick(),
            id: 7,
            within_ms: 2_000,
            queued_ms,
            with_next: false,
        };
        let requests = stream::iter([Ok(request)]).chain(stream::pending());
        let stays = std::future::pending().boxed().shared();
        let peer = Peer::new(log.clone(), PATIENCE, Guests::of(1), stays, Env::system());
        let mut answers = answers(peer, requests.boxed()).map_ok(|it| (it.id, it.pending));
        let mut for_a_while = async || {
            let over = tokio::time::sleep(PENDING_TOLD_EVERY * 7 / 2);
            let heard = answers.by_ref().take_until(over).try_collect::<Vec<_>>();
            heard.await.expect("no error")
        };
        let held = log.gate.write().await;
        assert_eq!(for_a_while().await, told);
        drop(held);
        assert_eq!(for_a_while().await, [(7, false)]);
    }
}

#[tokio::test]
async fn what_is_unsent_is_bounded_and_what_was_given_up_stays_unsent() {
    // Nobody serves it yet, so the first packet fills the window.
    let listener = listener().await;
    let address = listener.local_addr().expect("bound").to_string();
    let upstream = GrpcUpstream::new(&address, None).expect("an address");
    let (log, env) = (Counting::new(memory(Settings::default())), Env::system());
    let cluster = log.formed().await;
    let large = Bytes::from(vec![0xff; UNSENT_BYTES_MAX / 16]);
    let mut given_up = 0;
    let refused = loop {
        let moment = Duration::from_millis(1);
        match upstream.submit(cluster, SHARD, large.clone(), moment).await {
            Err(UpstreamError::NoAnswer(_)) if given_up < 32 => given_up += 1,
            other => break other,
        }
    };
    let has_no_room = |answer: &Result<Bytes, UpstreamError>| match answer {
        Err(UpstreamError::Log(error)) => error.is_of_the_moment(),
        _ => false,
    };
    assert!(given_up >= 16 && has_no_room(&refused), "{refused:?}");

    let _server = PeerServer::start(listener, log.clone(), None, PeerConfig::default(), env);
    within("room", async {
        while upstream
            .submit(cluster, SHARD, tick(), PATIENCE)
            .await
            .is_err()
        {
            tokio::task::yield_now().await;
        }
    })
    .await;
    let packets = log.packets();
    assert!(packets.len() <= given_up - 16 + 1, "{packets:?}");
}

#[tokio::test]
async fn a_packet_on_its_way_is_answered_by_an_upstream_that_stops() {
    let (log, server, upstream) = upstream().await;
    let cluster = log.formed().await;
    let following = within("opening", upstream.follow(cluster, SHARD)).await;
    let mut following = following.expect("let in");
    let held = log.gate.write().await;
    let clock = Env::system().clock;
    let patience = Patience {
        attempt: PATIENCE,
        queued: PATIENCE,
        unsent: PATIENCE,
    };
    let submitting = upstream.submit_all(cluster, SHARD, vec![tick(); 2], patience, &*clock);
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
