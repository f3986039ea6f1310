//! Sessions that are served together are told what each would be told by itself.

mod serving;

use halley_shard::{Retention, limits::SESSION_MS};

use super::*;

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
        let nodes = nodes_with(1, settings).in_cohorts();
        let mut client = Client::new(&nodes, acks).await;
        for data in 1..=5 {
            nodes.publish("/a", data).await;
        }
        // A node has events for a while beyond what is kept.
        tokio::time::sleep(Duration::from_secs(120)).await;
        assert_eq!(client.ask(&nodes, 0, LONG).await, ["/a!", "/a=4", "/a=5"]);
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
