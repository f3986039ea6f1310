//! `PublishStream`: numbered publishes, answered in order, resent over another stream.

use futures_util::stream;
use halley_log::RemoteLog;
use halley_shard::{Command, ShardId, Shares, codec};
use tonic::Streaming;

use super::*;
use crate::{GrpcUpstream, PeerConfig, PeerServer, proto::v1::publish_outcome::Outcome};

const PRODUCER: &str = "000102030405060708090a0b0c0d0e0f";

pub(super) fn numbered(channel: &str, sequence: u64) -> v1::PublishRequest {
    v1::PublishRequest {
        sequence,
        ..json(channel, "1")
    }
}

pub(super) fn first(request: v1::PublishRequest) -> v1::PublishRequest {
    v1::PublishRequest {
        producer: PRODUCER.into(),
        ..request
    }
}

/// The answers as text, and how the stream ended.
pub(super) async fn answers(
    client: &mut Client,
    requests: Vec<v1::PublishRequest>,
) -> (Vec<String>, Result<(), Status>) {
    let opened = within("a stream", client.publish_stream(stream::iter(requests))).await;
    let mut answers: Streaming<_> = opened.expect("opened").into_inner();
    let mut told = Vec::new();
    loop {
        match within("an answer", answers.message()).await {
            Ok(Some(answer)) => told.push(text(&answer)),
            Ok(None) => return (told, Ok(())),
            Err(status) => return (told, Err(status)),
        }
    }
}

pub(super) fn text(answer: &v1::PublishStreamResponse) -> String {
    let outcome = answer
        .outcome
        .as_ref()
        .and_then(|outcome| outcome.outcome.as_ref());
    match outcome.expect("an outcome") {
        Outcome::Result(stored) => {
            let duplicate = if stored.duplicate { " again" } else { "" };
            format!(
                "{}: {} {}{duplicate}",
                answer.sequence, stored.channel, stored.offset
            )
        }
        Outcome::Error(error) => format!("{}: {}", answer.sequence, error.code),
    }
}

/// Many publishes to seven channels: each has its answer, in its place.
pub(super) async fn publish_many(node: &Node) {
    let mut client = node.client.clone();
    let mut requests: Vec<_> = (1..=3_000)
        .map(|number| numbered(&format!("/s/{}", number % 7), number))
        .collect();
    requests[0].producer = PRODUCER.into();
    let (told, ended) = answers(&mut client, requests).await;
    ended.expect("a proper end");
    let expected: Vec<_> = (1_u64..=3_000)
        .map(|number| format!("{number}: /s/{} {}", number % 7, number.div_ceil(7)))
        .collect();
    assert_eq!(told, expected);
}

#[tokio::test(flavor = "multi_thread")]
async fn results_come_in_order_whatever_the_shard() {
    let node = Node::start().await;
    publish_many(&node).await;
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn results_come_in_order_through_an_edge() {
    let log = memory(Settings::default());
    let config = PeerConfig {
        grace: Duration::from_millis(20),
        ..PeerConfig::default()
    };
    let peer = PeerServer::start(listener().await, log.clone(), None, config, Env::system())
        .expect("no TLS");
    let upstream = GrpcUpstream::new(&peer.address().to_string(), None).expect("an address");
    let remote = RemoteLog::new(vec![Arc::new(upstream)], Env::system());
    within("the cluster", remote.formed()).await;
    let node = Node::over(remote.clone(), log, GrpcConfig::default()).await;
    // On their way they overtake each other.
    publish_many(&node).await;
    remote.close().await;
    peer.stop().await;
    node.stop().await;
}

#[tokio::test]
async fn what_is_sent_again_is_answered_as_the_first_time() {
    let node = Node::start().await;
    let mut client = node.client.clone();
    let requests = vec![
        first(numbered("/a", 1)),
        numbered("/a", 2),
        numbered("/a", 3),
    ];
    let (told, ended) = answers(&mut client, requests).await;
    ended.expect("a proper end");
    assert_eq!(told, ["1: /a 1", "2: /a 2", "3: /a 3"]);
    let requests = vec![
        first(numbered("/a", 2)),
        numbered("/a", 3),
        numbered("/a", 4),
    ];
    let (told, ended) = answers(&mut client, requests).await;
    ended.expect("a proper end");
    assert_eq!(told, ["2: /a 2 again", "3: /a 3 again", "4: /a 4"]);
    node.stop().await;
}

#[tokio::test]
async fn an_event_that_is_refused_does_not_end_the_stream() {
    let node = Node::start().await;
    let mut client = node.client.clone();
    let broken = v1::PublishRequest {
        sequence: 2,
        ..json("/a", "{")
    };
    let requests = vec![first(numbered("/a", 1)), broken, numbered("/a", 3)];
    let (told, ended) = answers(&mut client, requests).await;
    ended.expect("a proper end");
    assert_eq!(told, ["1: /a 1", "2: body_invalid", "3: /a 2"]);
    node.stop().await;
}

#[tokio::test]
async fn a_number_that_comes_too_late_holds_up_none_behind_it() {
    let node = Node::start().await;
    let mut client = node.client.clone();
    let requests = |numbers: &[u64]| {
        let each = numbers.iter().map(|number| first(numbered("/a", *number)));
        each.collect()
    };
    let (told, _) = answers(&mut client, requests(&[1, 4])).await;
    assert_eq!(told, ["1: /a 1", "4: /a 2"]);
    let (told, ended) = answers(&mut client, requests(&[2, 3, 5, 6])).await;
    ended.expect("a proper end");
    assert_eq!(told, ["2: stale_key", "3: stale_key", "5: /a 3", "6: /a 4"]);
    let (told, _) = answers(&mut client, requests(&[3, 5, 7])).await;
    assert_eq!(told, ["3: stale_key", "5: /a 3 again", "7: /a 5"]);
    node.stop().await;
}

#[tokio::test]
async fn a_stream_that_breaks_its_form_is_ended() {
    let node = Node::start().await;
    let mut client = node.client.clone();
    let other = v1::PublishRequest {
        producer: "f".repeat(32),
        ..numbered("/a", 2)
    };
    let short = v1::PublishRequest {
        producer: "0102".into(),
        ..numbered("/a", 1)
    };
    for (requests, stored) in [
        (vec![numbered("/a", 1)], 0),
        (vec![short], 0),
        (vec![first(json("/a", "1"))], 0),
        (vec![first(numbered("/a", 1)), other], 1),
        (vec![first(numbered("/a", 5)), numbered("/a", 5)], 1),
    ] {
        let (told, ended) = answers(&mut client, requests).await;
        assert_eq!(told.len(), stored);
        assert_eq!(
            refused(ended),
            (Code::InvalidArgument, "parameter_invalid".into())
        );
    }
    node.stop().await;
}

#[tokio::test]
async fn a_stream_is_forgotten_early_only_if_its_client_ended_it() {
    let node = Node::start().await;
    let mut client = node.client.clone();
    let remembered = || -> Vec<_> {
        let shards = node.log.remembered().into_iter();
        shards.filter_map(|shard| shard.most_streams).collect()
    };
    let address: halley_shard::ClientAddress = std::net::IpAddr::from([127, 0, 0, 1]).into();
    let (requests, waiting) = tokio::sync::mpsc::unbounded_channel();
    let waiting = tokio_stream::wrappers::UnboundedReceiverStream::new(waiting);
    requests.send(first(numbered("/a", 1))).expect("it is read");
    let opened = within("a stream", client.publish_stream(waiting)).await;
    let mut answers = opened.expect("opened").into_inner();
    let answer = within("an answer", answers.message()).await;
    assert_eq!(text(&answer.expect("an answer").expect("one")), "1: /a 1");
    // Its client may break off and send the same again.
    assert_eq!(remembered(), [(address, 1)]);
    drop(requests);
    let end = within("the end", answers.message()).await;
    assert!(end.expect("a proper end").is_none());
    assert_eq!(remembered(), []);
    node.stop().await;
}

/// A cancelled call may read as one that was closed. hyper drops its answers before it polls them again, as this test does.
#[tokio::test]
async fn a_stream_is_not_forgotten_early_where_its_end_was_a_cancellation() {
    let node = Node::start().await;
    let publisher = Publisher::new(node.log.clone(), Env::system());
    let (hub, config) = (node.hub.clone(), GrpcConfig::default());
    let routes = crate::broker_service(hub, publisher, config, Env::system());
    let mut client = BrokerClient::new(routes);
    let (requests, waiting) = tokio::sync::mpsc::unbounded_channel();
    let waiting = tokio_stream::wrappers::UnboundedReceiverStream::new(waiting);
    requests.send(first(numbered("/a", 1))).expect("it is read");
    let opened = within("a stream", client.publish_stream(waiting)).await;
    let mut answers = opened.expect("opened").into_inner();
    let answer = within("an answer", answers.message()).await;
    assert_eq!(text(&answer.expect("an answer").expect("one")), "1: /a 1");
    drop(requests);
    let _unread = futures_util::future::poll_immediate(answers.message()).await;
    drop(answers);
    // Applied behind whatever the stream has submitted.
    share(&node, Shares::default()).await;
    let shards = node.log.remembered().into_iter();
    assert_eq!(shards.map(|shard| shard.streams).sum::<u64>(), 1);
    node.stop().await;
}

async fn share(node: &Node, shares: Shares) {
    for shard in [0, 1].map(ShardId::new) {
        let command = codec::encode_command(&Command::Share { shares });
        let shared = node.log.submit(shard, command, Duration::from_secs(10));
        shared.await.expect("it is applied");
    }
}

#[tokio::test]
async fn a_time_to_wait_is_named_only_where_the_same_number_can_be_stored() {
    let (mut no_keys, mut no_streams) = (Shares::default(), Shares::default());
    (no_keys.client_key_bytes_max, no_streams.client_streams_max) = (0, 0);
    for (shares, passes, expected) in [
        (no_keys, false, ["1: overloaded", "2: /a 1"]),
        (no_streams, true, ["1: /a 1", "2: /a 1 again"]),
    ] {
        let node = Node::start().await;
        let mut client = node.client.clone();
        let keyed = |sequence| v1::PublishRequest {
            idempotency_key: "k".into(),
            ..first(numbered("/a", sequence))
        };
        share(&node, shares).await;
        let opened = within("a stream", client.publish_stream(stream::iter([keyed(1)]))).await;
        let answer = within("an answer", opened.expect("opened").into_inner().message()).await;
        let outcome = answer
            .expect("an answer")
            .and_then(|it| it.outcome?.outcome);
        let Some(Outcome::Error(error)) = outcome else {
            panic!("{outcome:?}");
        };
        assert_eq!((&*error.code, error.retry_ms > 0), ("overloaded", passes));
        share(&node, Shares::default()).await;
        let (told, _) = answers(&mut client, vec![keyed(1), keyed(2)]).await;
        assert_eq!(told, expected);
        node.stop().await;
    }
}
