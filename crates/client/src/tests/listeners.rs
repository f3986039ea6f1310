//! Endpoints where no broker answers: how soon that is told, and that nothing was sent there.

use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpListener,
};
use tonic::transport::Server;

use super::{
    broker::{Broker, Fate},
    *,
};
use crate::{ClientError, Connection, Mismatch, Publish, Since};

/// A client that gives up on endpoints where nobody was reached, and on others only after an hour.
fn hasty(endpoints: &[SocketAddr]) -> Client {
    let config = ClientConfig {
        deadline: Duration::from_secs(3600),
        attempt: Duration::from_millis(200),
        backoff_first: Duration::from_millis(1),
        ..ClientConfig::default()
    };
    let endpoints = endpoints.iter().map(SocketAddr::to_string);
    Client::impatient(endpoints, config, Duration::ZERO, Env::system()).expect("addresses")
}

fn is_unreachable<T>(answer: Result<T, ClientError>) {
    let error = answer.err().expect("nobody is there");
    assert!(matches!(error, ClientError::Unreachable { .. }), "{error}");
}

#[tokio::test]
async fn nobody_there_is_told_once_every_endpoint_was_tried() {
    let client = hasty(&[nobody().await, nobody().await]);
    let event = || Publish::json("/a", "1");
    is_unreachable(within("a publish", client.publish(event())).await);
    assert_eq!(client.unusable().len(), 2);
    let batch = client.publish_batch(vec![event()]);
    is_unreachable(within("a batch", batch).await);
    let stream = client.publish_stream();
    for _ in 0..2 {
        let receipt = stream.send(event()).await.expect("is taken");
        is_unreachable(within("a receipt", receipt).await);
    }
    let mut subscription = client.subscribe(["/a"], Since::Latest);
    is_unreachable(within("a subscription", subscription.next()).await);

    let (broker, address) = Broker::start(&[]).await;
    let client = hasty(&[nobody().await, nobody().await, address]);
    let published = within("a publish", client.publish(event())).await;
    published.expect("the last one answers");
    assert_eq!(broker.log(), ["1"]);
    assert_eq!(client.unusable().len(), 2);
}

#[tokio::test]
async fn what_the_only_node_left_has_said_is_told_whichever_was_tried_last() {
    let (_broker, left) = Broker::start(&[Fate::Refused("no_leader"); 10_000]).await;
    let mut endpoints = [left, nobody().await, nobody().await];
    for _ in 0..endpoints.len() {
        endpoints.rotate_left(1);
        let config = ClientConfig {
            deadline: Duration::from_secs(2),
            ..ClientConfig::default()
        };
        let names = endpoints.iter().map(SocketAddr::to_string);
        let client = || Client::with_config(names.clone(), config.clone(), Env::system());
        let [calls, streams] = [client(), client()].map(|client| client.expect("addresses"));
        let event = || Publish::json("/a", "1");
        let stream = streams.publish_stream();
        let receipt = stream.send(event()).await.expect("is taken");
        let called = within("a publish", calls.publish(event())).await;
        for answer in [called, within("a receipt", receipt).await] {
            let error = answer.expect_err("there is no leader");
            // The deadline may come in the middle of an attempt.
            let told = ["no_leader", "unknown_outcome"];
            assert!(told.contains(&error.code()), "{error}");
        }
    }
}

/// A listener that answers each connection with `words`, and hands out what it was sent.
async fn stranger(words: &'static [u8]) -> (SocketAddr, tokio::task::JoinHandle<Vec<u8>>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let address = listener.local_addr().expect("bound");
    let heard = tokio::spawn(async move {
        let (mut stream, _) = listener.accept().await.expect("a connection");
        stream.write_all(words).await.expect("is read");
        let mut heard = Vec::new();
        let _reset = stream.read_to_end(&mut heard).await;
        heard
    });
    (address, heard)
}

#[tokio::test]
async fn nothing_is_sent_to_who_does_not_begin_http_2() {
    for (words, mismatch) in [
        (&b""[..], None),
        (b"HTTP/1.1 400 Bad Request\r\n\r\n", Some(Mismatch::Http)),
        (b"\x15\x03\x03\x00\x02\x02\x32", Some(Mismatch::Tls)),
        (b"SSH-2.0-OpenSSH_9.2\r\n", Some(Mismatch::Other)),
    ] {
        let (address, heard) = stranger(words).await;
        let client = hasty(&[address]);
        let event = Publish::json("/secret", "1");
        is_unreachable(within("a publish", client.publish(event)).await);
        assert_eq!(client.unusable()[0].mismatch, mismatch);
        drop(client);
        let heard = within("the end of the connection", heard)
            .await
            .expect("no panic");
        // Preface and settings: six bytes each, behind a head of nine that begins with their length.
        let settings = usize::from(*heard.get(26).expect("a length"));
        assert_eq!(heard.len(), 24 + 9 + settings, "{heard:?}");
    }
}

#[tokio::test]
async fn who_hangs_up_at_once_is_told_so() {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let client = hasty(&[listener.local_addr().expect("bound")]);
    tokio::spawn(async move { while listener.accept().await.is_ok() {} });
    let event = Publish::json("/a", "1");
    is_unreachable(within("a publish", client.publish(event)).await);
    assert_eq!(client.unusable()[0].mismatch, Some(Mismatch::HangsUp));
}

#[tokio::test]
async fn what_is_told_as_never_sent_is_not_stored_once_the_node_begins() {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let address = listener.local_addr().expect("bound");
    let config = ClientConfig {
        deadline: Duration::from_millis(500),
        backoff_first: Duration::from_millis(1),
        ..ClientConfig::default()
    };
    let client = Client::with_config([address.to_string()], config, Env::system());
    let client = client.expect("an address");
    let event = Publish::json("/a", "1");
    is_unreachable(within("a publish", client.publish(event)).await);

    let broker = Broker::serve_at(listener, &[], Server::builder());
    // Over the same connection, or one after it.
    let next = Publish::json("/a", "2").with_key("next");
    let stored = async { while client.publish(next.clone()).await.is_err() {} };
    within("the next one", stored).await;
    assert_eq!(broker.log(), ["2"]);
}

#[tokio::test]
async fn a_subscription_tells_where_it_is_connected() {
    let (_broker, address) = Broker::start(&[]).await;
    let client = hasty(&[nobody().await, address]);
    let mut subscription = client.subscribe(["/a"], Since::Latest);
    let (to, mut told) = tokio::sync::mpsc::unbounded_channel();
    subscription.on_connection(move |connection| to.send(connection).expect("is read"));
    within("a subscription", subscription.opened())
        .await
        .expect("opens");
    let expected = Connection::Open {
        endpoint: address.to_string(),
        address: Some(address),
    };
    assert_eq!(told.recv().await, Some(expected));
}
