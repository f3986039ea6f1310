//! What the quotas of a client allow, and when.

use std::net::{IpAddr, Ipv4Addr};

use halley_env::SystemClock;

use super::*;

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
        let (wait, mut paid) = quotas.wait_to_publish(client(1), (ProducerId([1; 16]), 1), 1);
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

#[tokio::test(start_paused = true)]
async fn a_number_that_comes_again_is_paid_for_only_with_the_same_size() {
    const RATE: usize = BATCH_BYTES_MAX;
    let config = QuotaConfig {
        bytes_per_second: RATE.try_into().expect("it fits"),
        ..QuotaConfig::default()
    };
    let quotas = Quotas::new(config, Arc::new(SystemClock::new()));
    quotas.publish(client(1), 1, 2 * RATE).expect("all at once");
    let unanswered = |bytes| {
        let (wait, mut paid) = quotas.wait_to_publish(client(1), (ProducerId([1; 16]), 1), bytes);
        paid.fate = Fate::Unknown;
        wait.as_secs()
    };
    assert_eq!([0, RATE, RATE].map(unanswered), [0, 1, 0]);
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
