//! What publishers meet at a listener that stops.

use futures_util::{
    FutureExt as _, StreamExt as _,
    stream::{iter, pending},
};
use tokio::net::TcpStream;

use super::{
    packets::Counting,
    stream::{first, numbered, text},
    *,
};

#[tokio::test]
async fn a_stream_of_publishes_has_its_answers_and_is_told_that_its_node_goes_down() {
    stop_with_a_publish_under_way(None).await;
}

#[tokio::test]
async fn a_listener_whose_connections_age_takes_no_more_once_it_stops() {
    stop_with_a_publish_under_way(Some(Duration::from_secs(3_600))).await;
}

async fn stop_with_a_publish_under_way(connection_age_max: Option<Duration>) {
    let log = memory(Settings::default());
    let counting = Counting::new(Arc::clone(&log));
    let config = GrpcConfig {
        connection_age_max,
        grace: 10 * PATIENCE,
        ..GrpcConfig::default()
    };
    let node = Node::over(counting.clone(), log, config).await;
    let (address, mut client) = (node.server.address(), node.client.clone());
    let gate = counting.gate.write().await;
    let requests = iter([first(numbered("/a", 1))]).chain(pending());
    let mut answers = client
        .publish_stream(requests)
        .await
        .expect("opened")
        .into_inner();
    counting.given.notified().await;

    let stopped = tokio::spawn(node.stop());
    within("the port to close", async {
        while TcpStream::connect(address).await.is_ok() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    })
    .await;
    drop(gate);
    let answer = within("the answer", answers.message())
        .await
        .expect("no error");
    assert_eq!(text(&answer.expect("an answer")), "1: /a 1");
    let end = refused(within("the stream's end", answers.message()).await);
    assert_eq!(end, (Code::Unavailable, "draining".to_owned()));
    within("the node's end", stopped).await.expect("no panic");
}

#[tokio::test]
async fn of_a_stream_that_keeps_sending_exactly_what_is_answered_is_stored() {
    let config = GrpcConfig {
        grace: 10 * PATIENCE,
        ..GrpcConfig::default()
    };
    let mut node = Node::with(config, Settings::default()).await;
    let mut other = Node::over(node.log.clone(), node.log.clone(), GrpcConfig::default()).await;
    let requests = iter(1..200_000).map(|number| first(numbered("/a", number)));
    let mut answers = node
        .client
        .publish_stream(requests)
        .await
        .expect("opened")
        .into_inner();
    let (mut answer, mut answered) = (within("an answer", answers.message()).await, 0);
    let stopped = tokio::spawn(node.server.stop());
    while let Ok(Some(_)) = answer {
        (answer, answered) = (within("an answer", answers.message()).await, answered + 1);
    }
    assert_eq!(refused(answer), (Code::Unavailable, "draining".to_owned()));
    within("the node's end", stopped).await.expect("no panic");
    assert_eq!(
        publish(&mut other.client, "/a", "1").await.offset,
        answered + 1
    );
    other.stop().await;
}

#[tokio::test]
async fn a_call_that_still_waits_when_its_listener_ends_is_told_that_the_outcome_is_unknown() {
    for call in ["publish", "batch", "delete"] {
        let (log, grace) = (memory(Settings::default()), 10 * PATIENCE);
        let counting = Counting::new(Arc::clone(&log));
        let config = GrpcConfig {
            grace,
            ..GrpcConfig::default()
        };
        let node = Node::over(counting.clone(), log, config).await;
        let (_gate, mut client) = (counting.gate.write().await, node.client.clone());
        let answer = tokio::spawn(async move {
            let (events, channel) = (vec![json("/a", "1")], "/a".to_owned());
            match call {
                "publish" => refused(client.publish(json("/a", "1")).await),
                "batch" => refused(
                    client
                        .publish_batch(v1::PublishBatchRequest { events })
                        .await,
                ),
                _ => refused(
                    client
                        .delete_channel(v1::DeleteChannelRequest { channel })
                        .await,
                ),
            }
        });
        within("the command", counting.given.notified()).await;
        let mut stopped = Box::pin(node.stop());
        assert!(stopped.as_mut().now_or_never().is_none());
        leap(grace * 9 / 10).await;
        let answer = within("the answer", answer).await.expect("no panic");
        assert_eq!(
            answer,
            (Code::DeadlineExceeded, "unknown_outcome".into()),
            "{call}"
        );
        within("the node's end", stopped).await;
    }
}
