//! Sessions that are served together are told what each would be told by itself.

mod serving;

use std::task::Waker;

use futures_util::{
    FutureExt as _,
    future::{BoxFuture, join_all},
};
use halley_log::limits::FEED_ENTRIES_MAX;
use halley_shard::{
    Retention,
    limits::{SESSION_CHANGES_MAX, SESSION_MS},
};

use super::*;
use crate::Cohort;

pub(super) use serving::{Counted, Serving};

/// A client of `/a` that has been greeted.
struct Client {
    name: Name,
    request: u64,
    shown: i64,
}

impl Client {
    async fn new(nodes: &Nodes, acks: bool) -> Self {
        let name = nodes.open(acks).await;
        nodes.subscribe(0, &name, &["/a"]).await;
        let mut client = Self {
            name,
            request: 0,
            shown: 0,
        };
        assert!(client.ask(nodes, 0, Duration::ZERO).await.is_empty());
        client
    }

    async fn ask(&mut self, nodes: &Nodes, node: usize, wait: Duration) -> Vec<String> {
        self.request += 1;
        let asked = asked(&self.name, self.request, self.shown, wait);
        let answered = nodes.connect(node, asked).await.expect("an answer");
        self.shown = answered.number.unwrap_or_default();
        words(&answered)
    }

    /// Waits at the first node for an event that is published meanwhile.
    async fn hear(&mut self, nodes: &Nodes, data: u64) {
        let publishing = async {
            settle().await;
            nodes.publish("/a", data).await;
        };
        let (told, ()) = tokio::join!(self.ask(nodes, 0, LONG), publishing);
        assert_eq!(told, [format!("/a={data}")]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_member_stays_one_and_its_session_lives_on() {
    for acks in [true, false] {
        let nodes = nodes(2).in_cohorts();
        let mut client = Client::new(&nodes, acks).await;
        let events = 2 * SESSION_MS / 900;
        for data in 0..events {
            tokio::time::sleep(Duration::from_millis(800)).await;
            client.hear(&nodes, data).await;
        }
        assert_eq!(nodes.counted().stayed as u64, events - 1, "{acks}");
        assert!(client.ask(&nodes, 1, LONG).await.is_empty());
    }
}

#[tokio::test(start_paused = true)]
async fn who_waits_in_vain_is_answered_in_time_and_stays_if_it_confirms() {
    for acks in [true, false] {
        let nodes = nodes(1).in_cohorts();
        let mut client = Client::new(&nodes, acks).await;
        for _ in 0..2 * SESSION_MS / 25_000 {
            let began = tokio::time::Instant::now();
            assert!(client.ask(&nodes, 0, LONG).await.is_empty());
            let late = began.elapsed() - LONG;
            assert!(late <= Duration::from_millis(200), "{late:?}");
        }
        assert_eq!(nodes.counted().stayed > 0, acks);
        client.hear(&nodes, 1).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_page_that_is_loaded_again_gets_the_last_batch_at_most() {
    let nodes = nodes(1).in_cohorts();
    let mut client = Client::new(&nodes, true).await;
    let mut next = 0..;
    // While it is still a member, when it is none any more, and at the other node.
    for (node, away) in [(0, 50), (0, 1_500), (1, 32_000)] {
        let mut last = 0;
        for data in next.by_ref().take(5) {
            client.hear(&nodes, data).await;
            last = data;
        }
        tokio::time::sleep(Duration::from_millis(away)).await;
        client.shown = 0;
        let again = client.ask(&nodes, node, Duration::ZERO).await;
        assert_eq!(again, [format!("/a={last}")], "{away}");
    }
    assert_eq!(nodes.counted().all, 15);
}

#[tokio::test(start_paused = true)]
async fn the_last_batch_has_arrived_once_the_next_request_has_waited_or_gone() {
    for waits in [300, 1_500] {
        let nodes = nodes(1).in_cohorts();
        let mut client = Client::new(&nodes, false).await;
        client.hear(&nodes, 1).await;
        client.hear(&nodes, 2).await;
        let mut waiting = Box::pin(nodes.connect(0, asked(&client.name, 4, 0, LONG)));
        let waited = tokio::time::timeout(Duration::from_millis(waits), &mut waiting).await;
        assert!(waited.is_err());
        // Its node notices that it has gone, or never does.
        let _kept = (waits > 1_000).then_some(waiting);
        settle().await;
        client.request = 4;
        assert!(
            client.ask(&nodes, 1, Duration::ZERO).await.is_empty(),
            "{waits}"
        );
        assert_eq!(nodes.counted().stayed, 1);
    }
}

#[tokio::test(start_paused = true)]
async fn what_another_node_gave_in_between_is_not_given_again() {
    let nodes = nodes(1).in_cohorts();
    let mut client = Client::new(&nodes, false).await;
    client.hear(&nodes, 1).await;
    nodes.publish("/a", 2).await;
    assert_eq!(client.ask(&nodes, 1, LONG).await, ["/a=2"]);
    client.hear(&nodes, 3).await;
}

/// As Faye's client does where it had no answer.
#[tokio::test(start_paused = true)]
async fn a_request_that_comes_again_gets_its_batch_again() {
    for elsewhere in [false, true] {
        let nodes = nodes(1).in_cohorts();
        let mut client = Client::new(&nodes, false).await;
        client.hear(&nodes, 1).await;
        nodes.publish("/a", 2).await;
        assert_eq!(
            client.ask(&nodes, usize::from(elsewhere), LONG).await,
            ["/a=2"]
        );
        client.request -= 1;
        assert_eq!(client.ask(&nodes, 0, LONG).await, ["/a=2"], "{elsewhere}");
        client.hear(&nodes, 3).await;
    }
}

#[tokio::test(start_paused = true)]
async fn who_is_behind_by_more_than_one_answer_gets_all_in_several() {
    for acks in [true, false] {
        let nodes = nodes(2).in_cohorts();
        let mut client = Client::new(&nodes, acks).await;
        client.hear(&nodes, 0).await;
        for data in 1..=2_500 {
            nodes.publish("/a", data).await;
        }
        let mut all = Vec::new();
        while all.len() < 2_500 {
            let told = client.ask(&nodes, 0, LONG).await;
            assert!((1..=ALL.items).contains(&told.len()), "{}", told.len());
            all.extend(told);
        }
        assert!(
            all.into_iter()
                .eq((1..=2_500).map(|data| format!("/a={data}")))
        );
    }
}

#[tokio::test(start_paused = true)]
async fn what_is_gone_is_told() {
    let retention = Retention {
        events_max: 2,
        ..Retention::default()
    };
    for acks in [true, false] {
        let settings = Settings {
            retention,
            ..Settings::default()
        };
        let (nodes, gate) = lagging::nodes_behind(Duration::ZERO, settings);
        let nodes = nodes.in_cohorts();
        let mut client = Client::new(&nodes, acks).await;
        client.hear(&nodes, 0).await;
        let missing = async {
            settle().await;
            gate.set_closed(true);
            // More than is kept for a node that follows.
            for data in 1..=FEED_ENTRIES_MAX as u64 + 2_000 {
                nodes
                    .publish(if data <= 5 { "/a" } else { "/b" }, data)
                    .await;
            }
            gate.set_closed(false);
        };
        let (mut told, ()) = tokio::join!(client.ask(&nodes, 0, LONG), missing);
        while told.last().is_none_or(|last| last != "/a=5") {
            told.extend(client.ask(&nodes, 0, LONG).await);
        }
        assert!(
            told.ends_with(&["/a!", "/a=4", "/a=5"].map(String::from)),
            "{told:?}"
        );
    }
}

/// Faye's numbers seldom show that one follows the other.
#[tokio::test(start_paused = true)]
async fn the_log_is_asked_about_many_members_at_once() {
    let away = Duration::from_millis(20);
    let nodes = lagging::nodes_behind(away, Settings::default())
        .0
        .in_cohorts();
    let mut clients = join_all((0..200).map(|_| Client::new(&nodes, false))).await;
    tokio::time::sleep(Duration::from_secs(1)).await;
    for data in 0..4 {
        let began = tokio::time::Instant::now();
        nodes.publish("/a", data).await;
        let asks = clients.iter_mut().map(async |client| {
            client.request += 1;
            assert_eq!(client.ask(&nodes, 0, LONG).await, [format!("/a={data}")]);
        });
        join_all(asks).await;
        assert!(began.elapsed() <= 15 * away, "{:?}", began.elapsed());
    }
    assert!(nodes.counted().stayed >= 200, "{:?}", nodes.counted());
}

/// A cohort of so many clients that confirm nothing, which all wait for the event that is there.
async fn waiting(nodes: &Nodes, count: usize) -> (Vec<Client>, Cohort<()>) {
    let mut clients = join_all((0..count).map(|_| Client::new(nodes, false))).await;
    nodes.publish("/a", 1).await;
    settle().await;
    let mut cohort = None;
    for client in &mut clients {
        client.request += 1;
        let asked = asked(&client.name, client.request, 0, LONG);
        let mut connecting = nodes.each[0].take_up(asked).await.expect("it is taken up");
        let (kind, _) = connecting.kind(None).await.expect("it may join");
        if cohort.is_none() {
            cohort = Cohort::begin(kind, &mut connecting).await;
        }
        let cohort = cohort.as_mut().expect("a cohort");
        let fit = cohort.fit(&mut connecting).expect("it fits");
        cohort.admit((connecting, fit), (), |_| Waker::noop().clone());
    }
    (clients, cohort.expect("there are some"))
}

#[tokio::test(start_paused = true)]
async fn who_is_not_given_the_batch_that_the_log_has_noted_hears_that_he_failed() {
    let nodes = nodes(1);
    let (_, mut cohort) = waiting(&nodes, SESSION_CHANGES_MAX + 1).await;
    let batch = cohort.next(|()| false).await.ok().flatten();
    assert!(cohort.note_more(&batch.expect("a batch"), |()| false));
    cohort.release_others();
    assert!(cohort.left().is_empty());
    cohort.numbers().for_each(|number| cohort.release(number));
    let all = cohort.left();
    assert_eq!(all.len(), SESSION_CHANGES_MAX + 1);
    for left in all {
        let answered = left.connecting.expect("it waits").answer().await;
        assert!(matches!(answered, Err(Refused::Log(_))), "{answered:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_log_notes_the_next_batch_while_one_is_given() {
    let nodes = nodes(1);
    let count = 2 * SESSION_CHANGES_MAX + 1;
    let (mut clients, mut cohort) = waiting(&nodes, count).await;
    let (mut given, mut next) = (Vec::new(), cohort.next(|()| false).await);
    loop {
        let batch = next.ok().flatten().expect("a batch");
        let has_more = cohort.note_more(&batch, |()| false);
        settle().await;
        for number in batch.members.iter().copied() {
            let (_, had, ()) = cohort.give(&batch, number).expect("it stays");
            assert_eq!(batch.events.len() - had, 1);
            given.push(number);
        }
        if !has_more {
            break;
        }
        next = cohort.next(|()| false).now_or_never().expect("it is noted");
    }
    assert!(given.into_iter().eq(0..count));
    drop(cohort);
    // Another node knows what each was given.
    nodes.publish("/a", 2).await;
    settle().await;
    for client in clients.iter_mut().step_by(SESSION_CHANGES_MAX) {
        assert_eq!(client.ask(&nodes, 1, LONG).await, ["/a=2"]);
    }
}

#[tokio::test(start_paused = true)]
async fn nobody_joins_whose_session_has_changed_since_his_rights_were_found() {
    let nodes = nodes(1);
    let client = Client::new(&nodes, true).await;
    let (_, _, judged) = nodes.each[0]
        .look_at(&client.name)
        .await
        .expect("a session");
    for may_join in [true, false] {
        let asked = asked(&client.name, 2, client.shown, LONG);
        let mut connecting = nodes.each[0].take_up(asked).await.expect("it is taken up");
        assert_eq!(connecting.kind(Some(judged)).await.is_some(), may_join);
        nodes.subscribe(1, &client.name, &["/b"]).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_member_hears_of_what_was_asked_elsewhere_before_it_is_answered() {
    for acks in [true, false] {
        let nodes = nodes(1).in_cohorts();
        let mut client = Client::new(&nodes, acks).await;
        client.hear(&nodes, 1).await;
        let name = client.name;
        let elsewhere = async {
            settle().await;
            // All before the node looks for changes.
            nodes.subscribe(1, &name, &["/b"]).await;
            nodes.publish("/b", 2).await;
            nodes.publish("/a", 3).await;
        };
        let (mut told, ()) = tokio::join!(client.ask(&nodes, 0, LONG), elsewhere);
        told.extend(client.ask(&nodes, 0, LONG).await);
        assert_eq!(told, ["/b=2", "/a=3"], "{acks}");
    }
}

/// A pattern's reader is told of a gap if anything was deleted behind its cursor, so that has to keep up.
#[tokio::test(start_paused = true)]
async fn who_subscribes_while_he_waits_hears_of_nothing_that_others_have_deleted() {
    for acks in [true, false] {
        for shards in [1, 4] {
            subscribes_while_he_waits(&nodes(shards), acks, 1).await;
            subscribes_while_he_waits(&nodes(shards), acks, 3).await;
            subscribes_while_he_waits(&nodes(shards).in_cohorts(), acks, 3).await;
        }
    }
}

async fn subscribes_while_he_waits(nodes: &Nodes, acks: bool, count: usize) {
    let mut clients = Vec::new();
    for _ in 0..count {
        let client = Client::new(nodes, acks).await;
        nodes.subscribe(0, &client.name, &["/room/*"]).await;
        clients.push(client);
    }
    let names: Vec<_> = clients.iter().map(|client| client.name).collect();
    let mut all_hear = async |expected: &str, meanwhile: BoxFuture<'_, ()>| {
        let asking = clients.iter_mut().map(|client| client.ask(nodes, 0, LONG));
        let (told, ()) = tokio::join!(join_all(asking), settle().then(|()| meanwhile));
        assert_eq!(told, vec![[expected]; count], "{acks}");
    };
    for data in 1..=2 {
        let publishing = Box::pin(nodes.publish("/a", data).map(drop));
        all_hear(&format!("/a={data}"), publishing).await;
    }
    let meanwhile = async {
        for other in (0..64).map(|one| format!("/theirs/{one}")) {
            nodes.publish(&other, 0).await;
            let other = ChannelName::parse(&other).unwrap();
            nodes.publisher.delete(other, LONG).await.unwrap();
        }
        tokio::time::sleep(Duration::from_secs(2)).await;
        for name in &names {
            nodes.subscribe(1, name, &["/b"]).await;
        }
        // Before the node that they wait at has heard of that.
        nodes.publish("/b", 3).await;
    };
    all_hear("/b=3", Box::pin(meanwhile)).await;
}

#[tokio::test(start_paused = true)]
async fn who_has_waited_in_vain_hears_of_nothing_that_others_have_deleted_at_the_next_node() {
    for acks in [true, false] {
        for (shards, events) in [(1, 0), (1, 2), (4, 0), (4, 2)] {
            goes_elsewhere(&nodes(shards), acks, events).await;
            goes_elsewhere(&nodes(shards).in_cohorts(), acks, events).await;
        }
    }
}

async fn goes_elsewhere(nodes: &Nodes, acks: bool, events: u64) {
    let mut client = Client::new(nodes, acks).await;
    nodes.subscribe(0, &client.name, &["/room/*"]).await;
    for data in 0..events {
        client.hear(nodes, data).await;
    }
    let deleting = async {
        tokio::time::sleep(Duration::from_secs(2)).await;
        for other in (0..16).map(|one| format!("/theirs/{one}")) {
            nodes.publish(&other, 0).await;
            let other = ChannelName::parse(&other).unwrap();
            nodes.publisher.delete(other, LONG).await.unwrap();
        }
    };
    let (mut told, ()) = tokio::join!(client.ask(nodes, 0, LONG), deleting);
    told.extend(client.ask(nodes, 1, LONG).await);
    // The log is told once.
    let kept = nodes.each[0].kept(client.name.id).unwrap();
    let head = nodes.each[0].head(&kept).await.unwrap();
    told.extend(client.ask(nodes, 1, LONG).await);
    assert!(acks || head == nodes.each[0].head(&kept).await.unwrap());
    // As after a failure.
    told.extend(client.ask(nodes, 0, Duration::ZERO).await);
    assert!(told.is_empty(), "{acks}, {events}: {told:?}");
    client.hear(nodes, events).await;
}

#[tokio::test(start_paused = true)]
async fn a_gap_that_ends_a_cohort_is_told_with_what_is_behind_it() {
    for acks in [true, false] {
        let nodes = nodes(1).in_cohorts();
        let mut client = Client::new(&nodes, acks).await;
        nodes.subscribe(0, &client.name, &["/room/*"]).await;
        client.hear(&nodes, 1).await;
        client.hear(&nodes, 2).await;
        let anew = async {
            settle().await;
            let own = ChannelName::parse("/a").unwrap();
            nodes.publisher.delete(own, LONG).await.unwrap();
            nodes.publish("/a", 3).await;
        };
        let (mut told, ()) = tokio::join!(client.ask(&nodes, 0, LONG), anew);
        told.extend(client.ask(&nodes, 0, LONG).await);
        assert!(
            told.ends_with(&["/a!", "/a=3"].map(String::from)),
            "{told:?}"
        );
    }
}
