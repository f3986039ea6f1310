//! A stream whose publishes become late: what is given up, what is told, and what goes on.

use std::sync::Arc;

use halley_env::Clock as _;

use super::{
    broker::{Broker, Fate, Fate::*},
    clock::Held as HeldClock,
    *,
};
use crate::{Publish, PublishStream, Receipt};

const DEADLINE: Duration = Duration::from_secs(30);

/// A client whose time stands still until the test moves it.
fn client_at(clock: &HeldClock, endpoints: &[SocketAddr]) -> Client {
    let config = ClientConfig {
        deadline: DEADLINE,
        attempt: Duration::from_secs(1_000),
        backoff_first: Duration::from_millis(1),
        backoff_last: Duration::from_millis(10),
        in_flight: 16,
        ..ClientConfig::default()
    };
    let env = Env {
        clock: Arc::new(clock.clone()),
        ..Env::system()
    };
    let endpoints = endpoints.iter().map(SocketAddr::to_string);
    Client::with_config(endpoints, config, env).expect("addresses")
}

async fn send(stream: &PublishStream, data: &str) -> Receipt {
    let sending = stream.send(Publish::json("/a", data.to_owned()));
    within("room", sending).await.expect("handed over")
}

async fn code(receipt: Receipt) -> String {
    match within("a receipt", receipt).await {
        Ok(_) => "ok".to_owned(),
        Err(error) => error.code().to_owned(),
    }
}

/// Lets time go by until `what` is there.
async fn in_time<T>(clock: &HeldClock, what: impl Future<Output = T>) -> T {
    let moving = async {
        loop {
            clock.advance(Duration::from_millis(100));
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    };
    tokio::select! {
        there = what => there,
        () = moving => unreachable!("it goes on for ever"),
    }
}

#[tokio::test]
async fn what_a_stalled_link_holds_does_not_come_behind_what_followed() {
    let (broker, address) = Broker::start(&[Well, Held]).await;
    let clock = HeldClock::new();
    let stream = client_at(&clock, &[address]).publish_stream();
    let first = send(&stream, "0").await;
    assert_eq!(code(first).await, "ok");
    let given_up = [send(&stream, "1").await, send(&stream, "2").await];
    until("the node to hold them", || broker.held() == 2).await;
    clock.advance(DEADLINE / 2);
    let in_time = send(&stream, "3").await;
    until("the node to hold it too", || broker.held() == 3).await;

    clock.advance(DEADLINE / 2);
    for receipt in given_up {
        assert_eq!(code(receipt).await, "unknown_outcome");
    }
    assert_eq!(code(in_time).await, "ok");
    let last = send(&stream, "4").await;
    assert_eq!(code(last).await, "ok");
    // Now the first node gets on: by their producer's numbers it is seen that they are late.
    broker.release();
    assert_eq!(broker.log(), ["0", "3", "4"]);
    let keys = broker.keys_seen();
    let numbers: Vec<_> = keys.iter().map(|key| key.split_once(' ')).collect();
    let numbers: Vec<_> = numbers.into_iter().map(|key| key.expect("two")).collect();
    assert!(numbers.iter().all(|key| key.0 == numbers[0].0), "{keys:?}");
    let sequences: Vec<_> = numbers.iter().map(|key| key.1).collect();
    assert_eq!(sequences, ["1", "4", "5"]);
    within("the end", stream.finish()).await;
}

/// A stream whose first link meets `fate` with two publishes: whether it is closed in order once a third one is stored.
async fn is_closed_after(fate: Fate) -> bool {
    let (broker, address) = Broker::start(&[fate]).await;
    let clock = HeldClock::new();
    let stream = client_at(&clock, &[address]).publish_stream();
    let receipts = [send(&stream, "0").await, send(&stream, "1").await];
    if !matches!(fate, Well | Ended(_)) {
        let is_over = || broker.held() == 2 || (broker.fates() == 0 && broker.streams() == 0);
        until("the link to meet its fate", is_over).await;
        clock.advance(DEADLINE);
    }
    for receipt in receipts {
        code(receipt).await;
    }
    assert_eq!(code(send(&stream, "2").await).await, "ok");
    within("the end", stream.finish()).await;
    until("the end of all links", || broker.streams() == 0).await;
    broker.closed() > 0
}

/// The shards would forget it after a minute, and store again what the node of an earlier link hands on later.
#[tokio::test]
async fn a_stream_is_not_closed_in_order_while_a_node_may_hold_what_it_did_not_answer() {
    for fate in [Held, Lost, Refused("no_leader"), Refused("overloaded")] {
        assert!(!is_closed_after(fate).await, "{fate:?}");
    }
}

#[tokio::test]
async fn a_stream_is_closed_in_order_where_no_node_can_hold_any_of_it() {
    for fate in [Well, Ended("unauthenticated")] {
        assert!(is_closed_after(fate).await, "{fate:?}");
    }
}

/// Otherwise it would keep its room in a shard, just when there is too little.
#[tokio::test]
async fn a_stream_that_has_found_no_room_is_closed_in_order() {
    let (broker, address) = Broker::start(&[]).await;
    broker.crowd("publish streams remembered by the shard");
    let clock = HeldClock::new();
    let stream = client_at(&clock, &[address]).publish_stream();
    let keyed = stream.send(Publish::json("/a", "0").with_key("k"));
    let keyed = within("room", keyed).await.expect("taken");
    let receipts = [keyed, send(&stream, "1").await];
    let is_over = || !broker.log().is_empty() && broker.streams() == 0;
    until("the link to be given up", is_over).await;
    clock.advance(DEADLINE);
    for receipt in receipts {
        code(receipt).await;
    }
    assert_eq!(code(send(&stream, "2").await).await, "ok");
    within("the end", stream.finish()).await;
    until("the end of all links", || broker.streams() == 0).await;
    assert_eq!(broker.closed(), 1);
}

/// As where a quota holds the stream back: what was given up would use it up, beside the next link.
#[tokio::test]
async fn what_a_stalled_link_has_not_sent_is_dropped_with_it() {
    const WINDOW_BYTES: u32 = 256 * 1024;
    let server = tonic::transport::Server::builder().initial_stream_window_size(WINDOW_BYTES);
    let (broker, address) = Broker::serve(&[Held], server).await;
    broker.stop_reading(true);
    let clock = HeldClock::new();
    let stream = client_at(&clock, &[address]).publish_stream();
    let data = "0".repeat(WINDOW_BYTES as usize);
    let mut given_up = Vec::new();
    for _ in 0..16 {
        given_up.push(send(&stream, &data).await);
    }
    until("the node to hold one", || broker.held() == 1).await;
    for receipt in given_up {
        assert_eq!(in_time(&clock, code(receipt)).await, "unknown_outcome");
    }
    broker.stop_reading(false);
    until("the end of the link", || broker.streams() == 0).await;
    // The one that was read, one in the window, and two in the client's connection.
    assert!(broker.held() <= 4, "{}", broker.held());
    assert_eq!(code(send(&stream, "1").await).await, "ok");
    within("the end", stream.finish()).await;
}

#[tokio::test]
async fn what_is_refused_after_it_may_have_been_stored_is_of_unknown_outcome() {
    let mut fates = vec![Lost];
    fates.extend([Refused("overloaded"); 1_000]);
    let (broker, address) = Broker::start(&fates).await;
    let clock = HeldClock::new();
    let stream = client_at(&clock, &[address]).publish_stream();
    let receipt = send(&stream, "0").await;
    until("it to be stored", || broker.log().len() == 1).await;
    let told = in_time(&clock, code(receipt)).await;
    assert_eq!(told, "unknown_outcome");
    within("the end", stream.finish()).await;
}

#[tokio::test]
async fn a_last_word_does_not_deny_what_an_earlier_link_may_have_stored() {
    let (broker, address) =
        Broker::start(&[Lost, Refused("forbidden"), Refused("forbidden")]).await;
    let stream = client(&[address]).publish_stream();
    let told = code(send(&stream, "0").await).await;
    assert_eq!((told.as_str(), broker.log().len()), ("unknown_outcome", 1));
    assert_eq!(code(send(&stream, "1").await).await, "forbidden");
    within("the end", stream.finish()).await;
}

/// As when its token ends: each link is refused from then on.
#[tokio::test]
async fn what_a_node_did_not_take_is_told_as_refused() {
    let ended = Ended("unauthenticated");
    let (broker, address) = Broker::start(&[Well, ended, ended, ended]).await;
    let stream = client(&[address]).publish_stream();
    let mut receipts = Vec::new();
    for number in 0..4 {
        receipts.push(send(&stream, &number.to_string()).await);
    }
    let mut told = Vec::new();
    for receipt in receipts {
        told.push(code(receipt).await);
    }
    let refused = "unauthenticated";
    assert_eq!(told, ["ok", refused, refused, refused]);
    assert_eq!(broker.log(), ["0"]);
    within("the end", stream.finish()).await;
}

#[tokio::test]
async fn what_an_earlier_link_may_have_stored_stays_unknown_when_a_node_takes_no_more() {
    let ended = Ended("unauthenticated");
    let (broker, address) = Broker::start(&[Lost, ended, ended]).await;
    let stream = client(&[address]).publish_stream();
    let told = code(send(&stream, "0").await).await;
    assert_eq!((told.as_str(), broker.log().len()), ("unknown_outcome", 1));
    assert_eq!(code(send(&stream, "1").await).await, "unauthenticated");
    within("the end", stream.finish()).await;
}

/// A shard repeats what it has said of a number.
#[tokio::test]
async fn an_event_whose_key_has_no_room_does_not_hold_up_the_others() {
    let (broker, address) = Broker::start(&[]).await;
    broker.crowd("bytes of idempotency keys");
    let clock = HeldClock::new();
    let stream = client_at(&clock, &[address]).publish_stream();
    let keyed = Publish {
        key: Some("k".into()),
        ..Publish::json("/a", "0")
    };
    let keyed = within("room", stream.send(keyed)).await.expect("taken");
    let other = send(&stream, "1").await;
    let told = async { (code(keyed).await, code(other).await) };
    let told = within("answers while no time passes", told).await;
    assert_eq!((told.0.as_str(), told.1.as_str()), ("overloaded", "ok"));
    assert_eq!(broker.log(), ["1"]);
}

#[tokio::test]
async fn a_keyed_event_waits_a_while_where_its_stream_has_no_room() {
    let (broker, address) = Broker::start(&[]).await;
    broker.crowd("publish streams remembered by the shard");
    let clock = HeldClock::new();
    let stream = client_at(&clock, &[address]).publish_stream();
    let keyed = Publish {
        key: Some("k".into()),
        ..Publish::json("/a", "0")
    };
    let keyed = within("room", stream.send(keyed)).await.expect("taken");
    assert_eq!(in_time(&clock, code(keyed)).await, "overloaded");
    let waited = clock.monotonic();
    assert!(
        (Duration::from_secs(5)..DEADLINE).contains(&waited),
        "{waited:?}"
    );
}

#[tokio::test]
async fn one_event_is_on_its_way_where_none_may_be() {
    let (_broker, address) = Broker::start(&[]).await;
    let config = ClientConfig {
        in_flight: 0,
        ..ClientConfig::default()
    };
    let client = Client::with_config([address.to_string()], config, Env::system());
    let stream = client.expect("an address").publish_stream();
    assert_eq!(code(send(&stream, "0").await).await, "ok");
}

#[tokio::test]
async fn who_takes_connections_and_is_silent_holds_no_event_beyond_its_deadline() {
    let silent = tokio::net::TcpListener::bind("127.0.0.1:0").await;
    let silent = silent.expect("a free port");
    let clock = HeldClock::new();
    let address = silent.local_addr().expect("bound");
    let stream = client_at(&clock, &[address]).publish_stream();
    let late = send(&stream, "0").await;
    in_time(&clock, clock.sleep(DEADLINE / 2)).await;
    let other = send(&stream, "1").await;
    assert_eq!(in_time(&clock, code(late)).await, "unreachable");
    let waited = clock.monotonic();
    assert!(waited < DEADLINE * 5 / 4, "{waited:?}");
    // The other one still has time.
    let broker = Broker::serve_at(silent, &[], tonic::transport::Server::builder());
    assert_eq!(code(other).await, "ok");
    assert_eq!(broker.log(), ["1"]);
    within("the end", stream.finish()).await;
}

#[tokio::test]
async fn a_stream_ends_once_its_last_event_is_late() {
    let silent = tokio::net::TcpListener::bind("127.0.0.1:0").await;
    let silent = silent.expect("a free port");
    let clock = HeldClock::new();
    let address = silent.local_addr().expect("bound");
    let stream = client_at(&clock, &[address]).publish_stream();
    let late = send(&stream, "0").await;
    in_time(&clock, stream.finish()).await;
    assert_eq!(code(late).await, "unreachable");
    let waited = clock.monotonic();
    assert!(waited < DEADLINE * 5 / 4, "{waited:?}");
}

#[tokio::test]
async fn all_that_waits_for_a_node_that_is_gone_is_late_together() {
    let gone = SocketAddr::from(([127, 0, 0, 1], 1));
    let clock = HeldClock::new();
    let stream = client_at(&clock, &[gone]).publish_stream();
    let mut receipts = Vec::new();
    for number in 0..16 {
        receipts.push(send(&stream, &number.to_string()).await);
    }
    let told = tokio::spawn(async move {
        for receipt in receipts {
            assert_eq!(code(receipt).await, "unreachable");
        }
    });
    let mut waited = Duration::ZERO;
    while !told.is_finished() {
        clock.advance(DEADLINE / 30);
        waited += DEADLINE / 30;
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    told.await.expect("all are unreachable");
    assert!(waited < 8 * DEADLINE, "one after the other: {waited:?}");
}

#[tokio::test]
async fn nothing_is_sent_again_once_the_cluster_may_have_forgotten_it() {
    let fates = [&[Lost][..], &[Refused("no_leader"); 4_000]].concat();
    let (_broker, address) = Broker::start(&fates).await;
    let clock = HeldClock::new();
    let config = ClientConfig {
        deadline: Duration::from_secs(24 * 3_600),
        ..ClientConfig::default()
    };
    let env = Env {
        clock: Arc::new(clock.clone()),
        ..Env::system()
    };
    let client = Client::with_config([address.to_string()], config, env).expect("an address");
    let publish = tokio::spawn(async move { client.publish(Publish::json("/a", "1")).await });
    let mut waited = Duration::ZERO;
    while !publish.is_finished() {
        clock.advance(Duration::from_secs(1));
        waited += Duration::from_secs(1);
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    let told = publish.await.expect("no panic").expect_err("given up");
    assert_eq!(told.code(), "unknown_outcome");
    assert!(waited < Duration::from_secs(3_600), "{waited:?}");
}

#[tokio::test]
async fn an_idle_link_is_given_up_and_the_next_publish_opens_another() {
    let (broker, address) = Broker::start(&[]).await;
    let clock = HeldClock::new();
    let stream = client_at(&clock, &[address]).publish_stream();
    assert_eq!(code(send(&stream, "0").await).await, "ok");
    assert_eq!(broker.streams(), 1);
    until("the link to end", || {
        clock.advance(Duration::from_secs(600));
        broker.streams() == 0
    })
    .await;
    assert!(clock.monotonic() >= Duration::from_secs(3_600));
    assert_eq!(code(send(&stream, "1").await).await, "ok");
    assert_eq!(broker.log(), ["0", "1"]);
}

#[tokio::test]
async fn nothing_is_sent_again_from_a_machine_that_has_slept_for_as_long() {
    for (minutes, told, sent) in [(5, "ok", 4), (10, "unknown_outcome", 2)] {
        let (broker, address) = Broker::start(&[Lost, Lost]).await;
        let clock = HeldClock::new();
        let client = client_at(&clock, &[address]);
        let stream = client.publish_stream();
        let receipt = send(&stream, "0").await;
        let call = tokio::spawn(async move { client.publish(Publish::json("/a", "1")).await });
        until("both to be stored", || broker.log().len() == 2).await;
        clock.suspend(Duration::from_secs(60 * minutes));
        assert_eq!(in_time(&clock, code(receipt)).await, told);
        let called = in_time(&clock, call).await.expect("no panic");
        assert_eq!(called.as_ref().map_or_else(|it| it.code(), |_| "ok"), told);
        assert_eq!(broker.keys_seen().len(), sent);
        assert_eq!(code(send(&stream, "2").await).await, "ok");
    }
}

#[tokio::test]
async fn an_import_does_not_deny_what_may_be_stored_under_a_key() {
    let ended = Ended("unauthenticated");
    let (_broker, address) = Broker::start(&[Lost, ended, Lost, ended]).await;
    let client = client(&[address]);
    for (stream, told) in [
        (client.import_stream(), "unknown_outcome"),
        (client.publish_stream(), "unauthenticated"),
    ] {
        let sent = stream.send(Publish::json("/a", "0").with_key("k")).await;
        assert_eq!(code(sent.expect("handed over")).await, told);
    }
}
