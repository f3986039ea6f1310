//! Faye's clients, whose requests arrive in any order and any number of times.

use halley_shard::Retention;
use tokio::time::sleep;

use super::{lagging::nodes_behind, late::told, *};

const NOTHING: [&str; 0] = [];

/// It reads `/a`, and has had one event by its second request.
async fn regular(nodes: &Nodes) -> Name {
    let name = nodes.open_numbered().await;
    nodes.subscribe(0, &name, &["/a"]).await;
    assert_eq!(told(nodes, (0, &name), 1, LONG).await, NOTHING);
    nodes.publish("/a", 1).await;
    assert_eq!(told(nodes, (0, &name), 2, LONG).await, ["/a=1"]);
    name
}

#[tokio::test(start_paused = true)]
async fn a_request_that_arrives_after_its_repeat_takes_no_event_away() {
    // 2 was answered with an event, 3 and 4 by waiting in vain.
    for (late, last) in [(1, 2), (2, 2), (2, 3), (3, 3), (3, 4)] {
        for nodes in [nodes(2), nodes(2).in_cohorts()] {
            let name = regular(&nodes).await;
            for request in 3..=last {
                assert_eq!(told(&nodes, (0, &name), request, LONG).await, NOTHING);
            }
            nodes.publish("/a", 2).await;
            settle().await;
            told(&nodes, (0, &name), late, LONG).await;
            let heard = told(&nodes, (1, &name), last + 1, LONG).await;
            assert_eq!(heard, ["/a=2"], "{late} after {last}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn nor_does_one_that_takes_the_place_of_its_repeat() {
    let nodes = nodes(1);
    let name = regular(&nodes).await;
    let late = async {
        sleep(Duration::from_secs(1)).await;
        told(&nodes, (0, &name), 3, LONG).await
    };
    let client = async {
        assert_eq!(told(&nodes, (0, &name), 3, LONG).await, NOTHING);
        nodes.publish("/a", 2).await;
        settle().await;
        told(&nodes, (1, &name), 4, LONG).await
    };
    assert_eq!(tokio::join!(late, client).1, ["/a=2"]);
}

#[tokio::test(start_paused = true)]
async fn nor_one_from_before_the_first_subscription() {
    for nodes in [nodes(1), nodes(1).in_cohorts()] {
        let name = nodes.open_numbered().await;
        assert_eq!(told(&nodes, (0, &name), 1, LONG).await, NOTHING);
        nodes.subscribe(0, &name, &["/a"]).await;
        nodes.publish("/a", 1).await;
        told(&nodes, (1, &name), 1, LONG).await;
        assert_eq!(told(&nodes, (0, &name), 3, LONG).await, ["/a=1"]);
    }
}

/// Faye gives a connect `timeout` 0 beside other messages, and keeps that when it repeats it alone.
#[tokio::test(start_paused = true)]
async fn a_new_number_confirms_the_last_batch_also_where_it_does_not_wait() {
    let nodes = nodes(1);
    let name = regular(&nodes).await;
    assert_eq!(told(&nodes, (1, &name), 4, Duration::ZERO).await, NOTHING);
}

#[tokio::test(start_paused = true)]
async fn a_repeat_has_nothing_of_a_newer_subscription() {
    let nodes = nodes(1);
    nodes.publish("/b", 1).await;
    let name = regular(&nodes).await;
    let channel = ChannelName::parse("/b").expect("a name");
    let replayed = nodes.each[0].replay(&name, channel, Begins::Oldest).await;
    replayed.expect("a subscription");
    assert_eq!(told(&nodes, (1, &name), 2, LONG).await, ["/a=1"]);
    assert_eq!(told(&nodes, (1, &name), 4, LONG).await, ["/b=1"]);
}

#[tokio::test(start_paused = true)]
async fn a_repeat_tells_a_gap_for_events_that_are_gone() {
    let settings = Settings {
        retention: Retention {
            events_max: 1,
            ..Retention::default()
        },
        ..Settings::default()
    };
    let nodes = nodes_with(1, settings);
    let name = regular(&nodes).await;
    nodes.publish("/a", 2).await;
    nodes.publish("/a", 3).await;
    settle().await;
    let repeated = nodes.connect(1, asked(&name, 2, 0, LONG)).await;
    let given = repeated.expect("an answer").given;
    let [Delivery::Gap { gap, .. }] = given.iter().collect::<Vec<_>>()[..] else {
        panic!("{given:?}")
    };
    assert_eq!((gap.subject.as_str(), gap.next), ("/a", None));
    // This node saw them come, and still has them.
    assert_eq!(told(&nodes, (0, &name), 3, LONG).await, ["/a=2", "/a=3"]);
}

#[tokio::test(start_paused = true)]
async fn numbers_are_in_base_36_and_begin_again() {
    let nodes = nodes(1);
    let name = regular(&nodes).await;
    let ask = async |number: &str| {
        let asked = Asked {
            request: format!("\"{number}\""),
            ..asked(&name, 0, 0, LONG)
        };
        words(&nodes.connect(0, asked).await.expect("an answer"))
    };
    let numbers = [
        "1", "2", "9", "a", "z", "10", "h00000", "z00000", "1h00000", "1z141z3", "0", "1",
    ];
    for (event, three) in (2..).zip(numbers.windows(3)) {
        nodes.publish("/a", event).await;
        assert_eq!(ask(three[0]).await, NOTHING, "{three:?}");
        assert_eq!(ask(three[2]).await, [format!("/a={event}")], "{three:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_pattern_has_no_gap_for_what_others_delete_while_it_waits() {
    for nodes in [nodes(1), nodes(1).in_cohorts(), nodes(4).in_cohorts()] {
        let name = nodes.open_numbered().await;
        nodes.subscribe(0, &name, &["/room/*"]).await;
        assert_eq!(told(&nodes, (0, &name), 1, LONG).await, NOTHING);
        let deleting = async {
            sleep(Duration::from_secs(2)).await;
            nodes.publish("/theirs", 0).await;
            let other = ChannelName::parse("/theirs").expect("a name");
            nodes.publisher.delete(other, LONG).await.expect("it goes");
        };
        let (heard, ()) = tokio::join!(told(&nodes, (0, &name), 2, LONG), deleting);
        assert_eq!(heard, NOTHING);
        assert_eq!(told(&nodes, (1, &name), 3, LONG).await, NOTHING);
    }
}

/// A node that does not know the mark notes no empty answer.
#[tokio::test(start_paused = true)]
async fn a_batch_for_an_older_number_is_not_confirmed_by_a_request_that_waited_already() {
    let (nodes, gate) = nodes_behind(Duration::ZERO, Settings::default());
    let name = regular(&nodes).await;
    let unmarked = Name {
        habits: Habits::default(),
        ..name
    };
    assert_eq!(told(&nodes, (1, &unmarked), 3, LONG).await, NOTHING);
    let late = async {
        sleep(Duration::from_secs(1)).await;
        gate.set_closed(true);
        nodes.publish("/a", 2).await;
        assert_eq!(told(&nodes, (1, &name), 3, LONG).await, ["/a=2"]);
        gate.set_closed(false);
    };
    let (heard, ()) = tokio::join!(told(&nodes, (0, &name), 4, LONG), late);
    assert_eq!(heard, ["/a=2"]);
}
