//! What the quotas of a client allow, and when.

use std::net::{IpAddr, Ipv4Addr};

use halley_env::SystemClock;
use halley_shard::ProducerId;

use super::*;

const FIRST: Numbered = Numbered {
    producer: ProducerId([1; 16]),
    sequence: 1,
    channel: 1,
    bytes: 1,
};

fn quotas() -> Quotas {
    let config = QuotaConfig {
        connections: 2,
        subscriptions: 0,
        publishes_per_second: 1_000,
        bytes_per_second: 0,
        channels_per_minute: 6,
    };
    Quotas::new(config, Arc::new(SystemClock::new()))
}

fn client(last: u8) -> ClientAddress {
    IpAddr::from(Ipv4Addr::new(192, 0, 2, last)).into()
}

#[tokio::test(start_paused = true)]
async fn what_is_there_counts_until_it_goes() {
    let quotas = quotas();
    let connect = |last| quotas.connect(client(last));
    let first = connect(1).expect("one");
    let _second = connect(1).expect("two");
    let third = connect(1).expect_err("three");
    assert_eq!(
        third.to_string(),
        "192.0.2.1 may have 2 connections on this node, and asks for more"
    );
    connect(2).expect("somebody else");
    drop(first);
    connect(1).expect("there is room again");
    assert!(quotas.subscribe(client(1)).expect("any").is_none());
    let own = quotas.connect(ClientAddress::UNKNOWN);
    assert!(own.expect("no client").is_none());
}

#[tokio::test(start_paused = true)]
async fn rates_allow_what_they_say_and_tell_when_to_come_back() {
    let quotas = quotas();
    let publish = |events| quotas.publish(client(1), events, 1_000_000_000);
    publish(2_000).expect("two seconds' worth at once");
    let over = publish(100).expect_err("too much");
    assert_eq!((over.quota, over.limit), (Quota::Publishes, 1_000));
    let wait = over.retry_after.expect("a time");
    assert_eq!(wait.as_millis(), 100);
    publish(512).expect_err("so is a batch");
    quotas.publish(client(2), 512, 1).expect("not of others");
    tokio::time::advance(wait).await;
    publish(100).expect("as it was told");
    publish(1).expect_err("nothing is left");
    // Those that have an order wait for one another.
    let waits = [(); 3].map(|()| {
        let (wait, mut paid) = quotas.wait_to_publish(client(1), || FIRST);
        paid.fate = Fate::Done;
        wait.as_millis()
    });
    assert_eq!(waits, [1, 2, 3]);
    let begin = |name| quotas.begin_channel(client(1), name);
    for name in 0..6 {
        begin(name).expect("six a minute");
    }
    let over = begin(6).expect_err("too many");
    assert_eq!(over.retry_after.expect("a time").as_secs(), 10);
}

/// Whether `publish` is charged, which then ends as `fate` says.
fn is_charged(quotas: &Quotas, publish: Numbered, fate: Fate) -> bool {
    // From here on, what is charged has to wait.
    while quotas.publish(client(1), 1, 0).is_ok() {}
    let (wait, mut paid) = quotas.wait_to_publish(client(1), || publish);
    paid.fate = fate;
    !wait.is_zero()
}

#[tokio::test(start_paused = true)]
async fn only_the_same_publish_comes_again_for_free() {
    let quotas = quotas();
    assert!(is_charged(&quotas, FIRST, Fate::Unknown));
    let larger = Numbered { bytes: 2, ..FIRST };
    assert!(is_charged(&quotas, larger, Fate::Done));
    let elsewhere = Numbered {
        channel: 2,
        ..FIRST
    };
    assert!(is_charged(&quotas, elsewhere, Fate::Done));
    assert!(!is_charged(&quotas, FIRST, Fate::Done));
    assert!(is_charged(&quotas, FIRST, Fate::Done), "it had its answer");
}

#[tokio::test(start_paused = true)]
async fn a_publish_is_charged_again_once_its_shard_may_have_forgotten_it() {
    let quotas = quotas();
    let mut charged = Vec::new();
    for _ in 0..4 {
        charged.push(is_charged(&quotas, FIRST, Fate::Unknown));
        tokio::time::advance(Duration::from_secs(4 * 60)).await;
    }
    assert_eq!(charged, [true, false, false, true]);
}

#[tokio::test(start_paused = true)]
async fn a_refused_copy_does_not_get_back_what_the_first_one_has_paid() {
    let quotas = quotas();
    let publish = |fate| quotas.wait_to_publish(client(1), || FIRST).1.fate = fate;
    quotas.publish(client(1), 1_999, 0).expect("all but one");
    publish(Fate::Refused);
    publish(Fate::Unknown);
    publish(Fate::Refused);
    quotas.publish(client(1), 1, 0).expect_err("one is paid");
    assert!(!is_charged(&quotas, FIRST, Fate::Done));
    tokio::time::advance(Duration::from_millis(1)).await;
    quotas.publish(client(1), 1, 0).expect("and only one");
}

#[tokio::test(start_paused = true)]
async fn a_channel_that_waits_is_begun_by_no_other_way() {
    let quotas = quotas();
    let wait = |name| quotas.wait_to_begin_channel(client(1), name).as_secs();
    let waits: Vec<u64> = (0..9).map(wait).collect();
    assert_eq!(waits, [0, 0, 0, 0, 0, 0, 10, 20, 30]);
    assert_eq!(wait(8), 30, "it is paid for once");
    let over = quotas.begin_channel(client(1), 8).expect_err("not yet");
    assert_eq!(over.retry_after.expect("a time").as_secs(), 30);
    quotas
        .begin_channel(client(2), 7)
        .expect("it is not theirs");
    tokio::time::advance(Duration::from_secs(30)).await;
    quotas.begin_channel(client(1), 8).expect("as it was told");
}

#[tokio::test(start_paused = true)]
async fn a_channel_that_was_just_begun_costs_nothing_by_either_way() {
    let quotas = quotas();
    for name in 0..6 {
        for _ in 0..2 {
            quotas.begin_channel(client(1), name).expect("six a minute");
        }
        assert!(quotas.wait_to_begin_channel(client(1), name).is_zero());
    }
    quotas.begin_channel(client(1), 6).expect_err("seven");
}

#[tokio::test(start_paused = true)]
async fn accounts_of_those_who_have_gone_are_closed() {
    let quotas = quotas();
    for number in 0..10 * ACCOUNTS_MIN as u32 {
        let address = IpAddr::from(Ipv4Addr::from_bits(number + 1));
        quotas.publish(address.into(), 1, 1).expect("the first");
        tokio::time::advance(Duration::from_millis(1)).await;
    }
    let inner = quotas.0.as_ref().expect("it is on");
    let accounts = inner.state().accounts.len();
    assert!(accounts <= 2 * ACCOUNTS_MIN, "{accounts}");
}
