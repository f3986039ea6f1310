//! Two nodes over one log, and clients that wander between them. Time is paused.

mod clocks;
mod cohort;
mod far_back;
mod giving_up;
mod lagging;
mod late;
mod many_shards;
mod model;
mod numbered;
mod publishers;
mod reloaded;
mod seats;
mod standing;
mod unheard;

use std::{sync::Arc, time::Duration};

use futures_util::future::join_all;
use halley_env::Env;
use halley_hub::{Delivery, Hub, HubConfig};
use halley_log::{MemoryConfig, MemoryLog, Publisher, ShardLog};
use halley_shard::{
    Budget, ChannelName, ChannelPattern, ClientAddress, ClusterId, Content, Interest, Offset,
    Publication, Retained as _, Settings, ShardCount,
};

use crate::{Answered, Asked, Begins, Habits, Name, Refused, Sessions};

const ALL: Budget = Budget {
    items: 1_000,
    bytes: 1 << 20,
    scanned: 10_000,
};
const LONG: Duration = Duration::from_secs(25);

struct Nodes {
    publisher: Publisher,
    each: [Sessions; 2],
    /// Where requests are served in cohorts.
    cohorts: Option<[cohort::Serving; 2]>,
}

fn nodes(shards: u16) -> Nodes {
    nodes_with(shards, Settings::default())
}

fn nodes_with(shards: u16, settings: Settings) -> Nodes {
    nodes_on(&Env::system(), shards, settings)
}

fn nodes_on(env: &Env, shards: u16, settings: Settings) -> Nodes {
    let config = MemoryConfig {
        cluster: ClusterId::new(7),
        shards: ShardCount::new(shards).expect("a count"),
        settings,
    };
    let log: Arc<dyn ShardLog> = MemoryLog::start(config, env.clone());
    let publisher = Publisher::new(Arc::clone(&log), env.clone());
    let node = || {
        let hub = Hub::start(Arc::clone(&log), env.clone(), HubConfig::default());
        Sessions::new(hub, publisher.clone(), env.clone())
    };
    Nodes {
        each: [node(), node()],
        cohorts: None,
        publisher,
    }
}

impl Nodes {
    fn in_cohorts(self) -> Self {
        let cohorts = Some(Default::default());
        Self { cohorts, ..self }
    }

    /// What the first node's cohorts have answered.
    fn counted(&self) -> cohort::Counted {
        self.cohorts.as_ref().expect("there are some")[0].counted()
    }

    async fn publish(&self, channel: &str, data: u64) {
        let publication = Publication {
            channel: ChannelName::parse(channel).expect("a name"),
            content: Content {
                content_type: "application/json".into(),
                data: data.to_string().into(),
                ..Content::default()
            },
            key: None,
        };
        let mut published = self.publisher.publish(vec![publication], LONG).await;
        published.pop().expect("one result").expect("it is stored");
    }

    async fn open(&self, acks: bool) -> Name {
        let habits = Habits {
            acks,
            ..Habits::default()
        };
        let name = self.each[0].open(habits).await.expect("a name");
        self.each[1].find(&name).await.expect("every node knows it")
    }

    /// As Faye's client does.
    async fn open_numbered(&self) -> Name {
        let name = self.each[0].open_numbered(Habits::default()).await;
        let name = name.expect("a name");
        self.each[1].find(&name).await.expect("every node knows it")
    }

    /// Asks a node for events.
    async fn connect(&self, node: usize, asked: Asked) -> Result<Answered, Refused> {
        match &self.cohorts {
            Some(cohorts) => cohorts[node].connect(&self.each[node], asked).await,
            None => self.each[node].connect(asked).await,
        }
    }

    async fn subscribe(&self, node: usize, name: &Name, to: &[&str]) {
        let interests = to.iter().map(|name| interest(name)).collect();
        let subscribed = self.each[node].subscribe(name, interests).await;
        subscribed.expect("a subscription");
    }
}

fn interest(name: &str) -> Interest {
    match ChannelName::parse(name) {
        Ok(name) => Interest::Channel(name),
        Err(_) => Interest::Pattern(ChannelPattern::parse(name).expect("a pattern")),
    }
}

fn asked(name: &Name, request: u64, shown: i64, wait: Duration) -> Asked {
    Asked {
        name: *name,
        request: request.to_string(),
        shown,
        wait,
        is_alone: true,
        holds: !wait.is_zero(),
        client: ClientAddress::UNKNOWN,
        budget: ALL,
    }
}

/// Lets what was published come to every node.
async fn settle() {
    tokio::time::sleep(Duration::from_millis(100)).await;
}

/// `/a=1` for each event, `/a!` for each gap.
fn words(answered: &Answered) -> Vec<String> {
    let word = |delivery: &Delivery| match delivery {
        Delivery::Event { event, .. } => {
            let event = event.event();
            let data = std::str::from_utf8(event.data()).expect("a number");
            format!("{}={data}", event.channel())
        }
        Delivery::Gap { gap, .. } => format!("{}!", gap.subject.as_str()),
    };
    answered.given.iter().map(word).collect()
}

#[tokio::test(start_paused = true)]
async fn whoever_confirms_is_given_everything_once_by_any_node() {
    let nodes = nodes(2);
    let name = nodes.open(true).await;
    nodes.publish("/a", 0).await;
    nodes.subscribe(0, &name, &["/a", "/*"]).await;
    let ask = async |node: usize, shown, wait| {
        let answered = nodes.connect(node, asked(&name, 1, shown, wait)).await;
        let answered = answered.expect("an answer");
        (words(&answered), answered.number.expect("a number"))
    };
    let (given, first) = ask(1, 0, Duration::ZERO).await;
    assert!(given.is_empty());
    nodes.publish("/a", 1).await;
    nodes.publish("/a", 2).await;
    settle().await;
    let (given, second) = ask(0, first, LONG).await;
    assert_eq!(given, ["/a=1", "/a=2"]);
    // The answer was lost.
    let (again, repeated) = ask(1, first, Duration::ZERO).await;
    assert_eq!(again, given);
    assert!(second > first && repeated > first);
    let (given, third) = ask(1, second, Duration::ZERO).await;
    assert!(given.is_empty() && third >= second);
}

#[tokio::test(start_paused = true)]
async fn a_node_that_waits_hears_of_what_was_asked_elsewhere() {
    let nodes = nodes(2);
    for acks in [true, false] {
        let name = nodes.open(acks).await;
        nodes.subscribe(0, &name, &["/a"]).await;
        let waits = nodes.connect(1, asked(&name, 1, 0, LONG));
        let asks = async {
            tokio::time::sleep(Duration::from_secs(1)).await;
            nodes.subscribe(0, &name, &["/b", "/c/*"]).await;
            tokio::time::sleep(Duration::from_secs(1)).await;
            nodes.publish("/c/d", 3).await;
        };
        let (answered, ()) = tokio::join!(waits, asks);
        let answered = answered.expect("an answer");
        assert_eq!(words(&answered), ["/c/d=3"], "{acks}");
        let shown = answered.number.unwrap_or_default();
        let ends = async {
            tokio::time::sleep(Duration::from_secs(1)).await;
            nodes.each[0].end(&name).await.expect("it ends");
        };
        let waits = nodes.connect(1, asked(&name, 2, shown, LONG));
        let (answered, ()) = tokio::join!(waits, ends);
        let released = answered.expect("it is released");
        assert!(words(&released).is_empty());
        let again = nodes.connect(1, asked(&name, 3, shown, LONG)).await;
        assert_eq!(again.map(drop), Err(Refused::Unknown), "{acks}");
    }
}

#[tokio::test(start_paused = true)]
async fn of_two_that_wait_the_newer_one_is_answered() {
    let nodes = nodes(1);
    let name = nodes.open(true).await;
    nodes.subscribe(0, &name, &["/a"]).await;
    let older = nodes.connect(0, asked(&name, 1, 0, LONG));
    let newer = async {
        tokio::time::sleep(Duration::from_secs(1)).await;
        nodes.connect(0, asked(&name, 2, 0, LONG)).await
    };
    let publishes = async {
        tokio::time::sleep(Duration::from_secs(2)).await;
        nodes.publish("/a", 1).await;
    };
    let (older, newer, ()) = tokio::join!(older, newer, publishes);
    assert!(words(&older.expect("an answer")).is_empty());
    assert_eq!(words(&newer.expect("an answer")), ["/a=1"]);
}

/// However much is published in the shard that has the session.
#[tokio::test(start_paused = true)]
async fn numbers_go_on_with_one_cut_where_the_client_reads_elsewhere() {
    let nodes = nodes(16);
    let busy: Vec<String> = (0..64).map(|number| format!("/busy/{number}")).collect();
    let mut cuts = Vec::new();
    for _ in 0..8 {
        let name = nodes.open(true).await;
        nodes.subscribe(0, &name, &["/quiet"]).await;
        let mut shown = 0;
        for request in 0..20 {
            for channel in &busy {
                nodes.publish(channel, 0).await;
            }
            settle().await;
            let wait = Duration::from_millis(1);
            let answered = nodes.connect(0, asked(&name, request, shown, wait)).await;
            let next = answered.expect("an answer").number.expect("a number");
            assert!(next >= shown);
            shown = next;
        }
        cuts.push(nodes.each[0].numbers().cuts());
    }
    assert!(cuts.last() <= Some(&20), "{cuts:?}");
}

#[tokio::test(start_paused = true)]
async fn a_pattern_has_no_gap_where_channels_of_others_are_erased() {
    for acks in [true, false] {
        others_are_erased(&nodes(16), acks).await;
        others_are_erased(&nodes(16).in_cohorts(), acks).await;
    }
}

async fn others_are_erased(nodes: &Nodes, acks: bool) {
    let name = nodes.open(acks).await;
    nodes.subscribe(0, &name, &["/mine/*"]).await;
    nodes.publish("/mine/a", 1).await;
    let answered = nodes.connect(0, asked(&name, 0, 0, LONG)).await;
    let answered = answered.expect("an answer");
    assert_eq!(words(&answered), ["/mine/a=1"]);
    let mut shown = answered.number.unwrap_or_default();
    for round in 1..=6 {
        let others: Vec<_> = (0..64)
            .map(|one| format!("/theirs/{round}-{one}"))
            .collect();
        let erasing = async {
            for channel in &others {
                nodes.publish(channel, 0).await;
            }
            settle().await;
            for channel in &others {
                let channel = ChannelName::parse(channel).expect("a name");
                let deleted = nodes.publisher.delete(channel, LONG).await;
                assert!(deleted.expect("an answer").existed);
            }
        };
        let connecting = nodes.connect(0, asked(&name, round, shown, LONG));
        // While it waits, or between two requests.
        let answered = match round % 2 {
            0 => tokio::join!(connecting, erasing).0,
            _ => {
                erasing.await;
                connecting.await
            }
        };
        let answered = answered.expect("an answer");
        assert_eq!(words(&answered), [""; 0], "{acks}, {round}");
        shown = answered.number.unwrap_or_default();
    }
}

#[tokio::test(start_paused = true)]
async fn a_lost_answer_is_given_again_to_whoever_confirms_nothing() {
    let nodes = nodes(2);
    let name = nodes.open(false).await;
    nodes.subscribe(0, &name, &["/a"]).await;
    let ask = async |node: usize, request, wait| {
        let answered = nodes.connect(node, asked(&name, request, 0, wait)).await;
        let answered = answered.expect("an answer");
        (words(&answered), answered.again)
    };
    assert_eq!(ask(0, 1, Duration::ZERO).await, (vec![], false));
    nodes.publish("/a", 1).await;
    assert_eq!(ask(0, 2, LONG).await, (vec!["/a=1".into()], false));
    // It failed: the next request does not want to wait.
    assert_eq!(ask(1, 3, Duration::ZERO).await, (vec!["/a=1".into()], true));
    nodes.publish("/a", 2).await;
    assert_eq!(ask(0, 4, LONG).await, (vec!["/a=2".into()], false));
    // Others ask the same once more.
    assert_eq!(ask(1, 4, LONG).await, (vec!["/a=2".into()], true));
    // This one waits for long enough to have had it, and fails then.
    assert_eq!(ask(0, 5, Duration::from_secs(5)).await, (vec![], false));
    nodes.publish("/a", 3).await;
    settle().await;
    assert_eq!(ask(1, 6, Duration::ZERO).await, (vec!["/a=3".into()], true));
}

/// As in the fifth page of a browser, whose requests do not wait.
#[tokio::test(start_paused = true)]
async fn a_lost_answer_is_given_again_to_whoever_may_not_wait() {
    let nodes = nodes(2);
    let name = nodes.open(false).await;
    nodes.subscribe(0, &name, &["/a"]).await;
    for number in 0..3 {
        let crowded = |request| Asked {
            is_alone: false,
            holds: true,
            ..asked(&name, 10 * number + request, 0, Duration::ZERO)
        };
        let answered = nodes.connect(0, crowded(1)).await.expect("an answer");
        assert!(words(&answered).is_empty());
        nodes.publish("/a", number).await;
        settle().await;
        let lost = nodes.connect(0, crowded(2)).await.expect("an answer");
        let expected = [format!("/a={number}")];
        assert_eq!(words(&lost), expected);
        let after = asked(&name, 10 * number + 3, 0, Duration::ZERO);
        let answered = nodes.connect(1, after).await.expect("an answer");
        assert_eq!((words(&answered), answered.again), (expected.into(), true));
    }
}

#[tokio::test(start_paused = true)]
async fn who_waits_is_answered_at_once_when_the_session_ends() {
    let nodes = nodes(2);
    let name = nodes.open(true).await;
    nodes.subscribe(0, &name, &["/a"]).await;
    let ends = async {
        tokio::time::sleep(Duration::from_secs(1)).await;
        nodes.each[0].end(&name).await.expect("it ends");
        tokio::time::Instant::now()
    };
    let waits = async {
        let answered = nodes.connect(0, asked(&name, 1, 0, LONG)).await;
        let answered = answered.expect("an answer");
        assert!(words(&answered).is_empty() && answered.is_over);
        tokio::time::Instant::now()
    };
    let (ended, answered) = tokio::join!(ends, waits);
    assert!(answered.saturating_duration_since(ended) < Duration::from_millis(50));
}

/// As pages do that take one view for another.
#[tokio::test(start_paused = true)]
async fn what_is_unsubscribed_and_subscribed_again_gives_each_event_once() {
    for acks in [true, false] {
        let nodes = nodes(2);
        let name = nodes.open(acks).await;
        let (mut shown, mut got) = (0, Vec::new());
        nodes.subscribe(0, &name, &["/a"]).await;
        for number in 0..10 {
            let ask = nodes.connect(0, asked(&name, number + 1, shown, LONG));
            let remounts = async {
                tokio::time::sleep(Duration::from_millis(250)).await;
                let interests = vec![interest(if number % 2 == 0 { "/a" } else { "/*" })];
                let left = nodes.each[0].unsubscribe(&name, interests).await;
                left.expect("it was subscribed to");
                let next = if number % 2 == 0 { "/*" } else { "/a" };
                nodes.subscribe(0, &name, &[next]).await;
                nodes.publish("/a", number).await;
            };
            let (answered, ()) = tokio::join!(ask, remounts);
            let answered = answered.expect("an answer");
            shown = answered.number.unwrap_or_default();
            got.extend(words(&answered));
        }
        let expected: Vec<_> = (0..10).map(|number| format!("/a={number}")).collect();
        assert_eq!(got, expected, "{acks}");
    }
}

#[tokio::test(start_paused = true)]
async fn what_only_an_older_request_was_given_comes_again() {
    let nodes = nodes(2);
    let name = nodes.open(false).await;
    nodes.subscribe(0, &name, &["/a"]).await;
    for number in 0..8 {
        // Both wait; whoever answers first, the client reads the newer one.
        let older = nodes.connect(0, asked(&name, 10 + 3 * number, 0, LONG));
        let newer = async {
            tokio::time::sleep(Duration::from_millis(600)).await;
            nodes
                .connect(1, asked(&name, 11 + 3 * number, 0, LONG))
                .await
        };
        let publishes = async {
            tokio::time::sleep(Duration::from_secs(2)).await;
            nodes.publish("/a", number).await;
        };
        let (_, newer, ()) = tokio::join!(older, newer, publishes);
        assert_eq!(words(&newer.expect("an answer")), [format!("/a={number}")]);
    }
}

#[tokio::test(start_paused = true)]
async fn requests_without_a_number_are_told_apart() {
    let nodes = nodes(1);
    let name = nodes.open(false).await;
    nodes.subscribe(0, &name, &["/a"]).await;
    for number in 0..3 {
        nodes.publish("/a", number).await;
        settle().await;
        let mut asked = asked(&name, 0, 0, LONG);
        asked.request.clear();
        let answered = nodes.connect(0, asked).await.expect("an answer");
        assert_eq!(
            (words(&answered), answered.again),
            (vec![format!("/a={number}")], false)
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_name_without_a_session_is_forgotten_in_time() {
    let nodes = nodes(2);
    let name = nodes.open(true).await;
    let old = Name {
        born_s: name.born_s - 3_600,
        ..name
    };
    let answered = nodes.connect(0, asked(&old, 1, 0, Duration::ZERO)).await;
    assert_eq!(answered.map(drop), Err(Refused::Unknown));
    // Nor does it begin anew, with nothing of what it was.
    let subscribed = nodes.each[0].subscribe(&old, vec![interest("/a")]).await;
    assert_eq!(subscribed, Err(Refused::Unknown));
    let answered = nodes.connect(0, asked(&name, 1, 0, Duration::ZERO)).await;
    assert!(words(&answered.expect("an answer")).is_empty());
    assert_eq!(nodes.each[0].find("made up").await, Err(Refused::Unknown));
}

#[tokio::test(start_paused = true)]
async fn who_needs_a_cut_of_numbers_waits_for_no_other() {
    let nodes = nodes(16);
    let names = join_all((0..20).map(|_| nodes.open(true))).await;
    for name in &names {
        nodes.subscribe(0, name, &["/a"]).await;
    }
    for number in 0..200 {
        nodes.publish("/a", number).await;
    }
    settle().await;
    let began = tokio::time::Instant::now();
    // Each gets so much that none is near another, and a number of many shards does not reach far.
    let answers = names.iter().zip(1..).map(async |(name, tens)| {
        let mut asked = asked(name, 1, 0, LONG);
        asked.budget.items = 10 * tens;
        let answered = nodes.connect(0, asked).await.expect("an answer");
        assert_eq!(words(&answered).len(), 10 * tens);
        began.elapsed()
    });
    let mut took = join_all(answers).await;
    took.sort_unstable();
    assert!(took[5] < took[19] / 2, "{took:?}");
}

#[tokio::test(start_paused = true)]
async fn a_subscription_begins_where_it_is_asked_to() {
    let nodes = nodes(2);
    for number in 1..=5 {
        nodes.publish("/a", number).await;
    }
    let channel = ChannelName::parse("/a").expect("a name");
    for (begins, first) in [
        (Begins::Oldest, 1),
        (Begins::Behind(Offset::new(3)), 4),
        (Begins::Behind(Offset::new(5)), 6),
        (Begins::Behind(Offset::new(0)), 1),
    ] {
        let name = nodes.open(true).await;
        let replayed = nodes.each[0].replay(&name, channel.clone(), begins);
        replayed.await.expect("a subscription");
        let answered = nodes.connect(1, asked(&name, 1, 0, Duration::ZERO)).await;
        let expected: Vec<_> = (first..=5).map(|number| format!("/a={number}")).collect();
        assert_eq!(words(&answered.expect("an answer")), expected, "{begins:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn who_has_all_that_is_gone_misses_nothing() {
    let mut settings = Settings::default();
    settings.retention.events_max = 0;
    let nodes = nodes_with(2, settings);
    for number in 1..=5 {
        nodes.publish("/a", number).await;
    }
    let channel = ChannelName::parse("/a").expect("a name");
    for (last, expected) in [(5, vec![]), (4, vec!["/a!"])] {
        let name = nodes.open(true).await;
        let begins = Begins::Behind(Offset::new(last));
        let replayed = nodes.each[0].replay(&name, channel.clone(), begins);
        replayed.await.expect("a subscription");
        let answered = nodes.connect(1, asked(&name, 1, 0, Duration::ZERO)).await;
        assert_eq!(words(&answered.expect("an answer")), expected, "{last}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_replay_of_several_answers_has_no_hole_where_a_pattern_began_later() {
    let nodes = nodes(2);
    for number in 1..=800 {
        nodes.publish("/c/a", number).await;
        nodes.publish("/c/b", number).await;
    }
    let name = nodes.open(true).await;
    nodes.subscribe(0, &name, &["/c/*"]).await;
    for channel in ["/c/a", "/c/b"] {
        let channel = ChannelName::parse(channel).expect("a name");
        let replayed = nodes.each[0].replay(&name, channel, Begins::Oldest);
        replayed.await.expect("a subscription");
    }
    let (mut shown, mut count) = (0, 0);
    for request in 1..=5 {
        let asked = asked(&name, request, shown, Duration::ZERO);
        let answered = nodes.connect(1, asked).await.expect("an answer");
        (shown, count) = (
            answered.number.unwrap_or(shown),
            count + words(&answered).len(),
        );
    }
    assert_eq!(count, 1_600);
}
