//! Requests that come late, and nodes whose copy of a session is an old one.

use super::{
    lagging::{Gate, node_behind, nodes_behind},
    publishers::Following,
    unheard::heard_by_faye,
    *,
};

/// A session that confirms nothing, reads `/a` and has had one event of it, by its second request.
pub(super) async fn regular(nodes: &Nodes) -> Name {
    let name = nodes.open(false).await;
    nodes.subscribe(1, &name, &["/a"]).await;
    let greeted = nodes.connect(1, asked(&name, 1, 0, Duration::ZERO)).await;
    greeted.expect("an answer");
    nodes.publish("/a", 1).await;
    assert_eq!(told(nodes, (1, &name), 2, LONG).await, ["/a=1"]);
    name
}

pub(super) async fn told(
    nodes: &Nodes,
    (node, name): (usize, &Name),
    request: u64,
    wait: Duration,
) -> Vec<String> {
    let answered = nodes.connect(node, asked(name, request, 0, wait)).await;
    words(&answered.expect("an answer"))
}

/// As [`nodes_behind`], with a calendar that follows the time of the test.
fn dated_behind(away: Duration, in_cohorts: bool) -> (Nodes, Arc<Gate>) {
    let mut env = Env::system();
    env.clock = Arc::new(Following(env.clock));
    let (mut nodes, gate) = (nodes_on(&env, 1, Settings::default()), Gate::away(away));
    nodes.each[0] = node_behind(&nodes, &gate);
    nodes.cohorts = in_cohorts.then(Default::default);
    (nodes, gate)
}

/// The requests 3 to 5 of a [`regular`] get an event each at the first node, in a cohort if there are any.
async fn stay(nodes: &Nodes, name: &Name) {
    for request in 3..=5 {
        let publishing = async {
            settle().await;
            nodes.publish("/a", request).await;
        };
        tokio::join!(told(nodes, (0, name), request, LONG), publishing);
    }
    assert!(nodes.cohorts.is_none() || nodes.counted().stayed > 0);
}

/// Its first record has the batch of the next request already.
#[tokio::test(start_paused = true)]
async fn a_request_at_a_slow_node_takes_no_event_from_its_clients_next() {
    // Faye's repeats it; CometD's sends one that does not wait.
    for (next, wait) in [(3, LONG), (4, Duration::ZERO)] {
        for in_cohorts in [false, true] {
            let (nodes, _) = dated_behind(Duration::from_millis(600), in_cohorts);
            let name = regular(&nodes).await;
            nodes.publish("/a", 2).await;
            let given_up = nodes.connect(0, asked(&name, 3, 0, LONG));
            let client = async {
                tokio::time::sleep(Duration::from_millis(300)).await;
                let heard = told(&nodes, (1, &name), next, wait).await;
                assert_eq!(heard.last().map(String::as_str), Some("/a=2"));
                nodes.publish("/a", 3).await;
                tokio::time::sleep(Duration::from_secs(5)).await;
                told(&nodes, (1, &name), next + 1, LONG).await
            };
            let (_, heard) = tokio::join!(given_up, client);
            assert_eq!(heard, ["/a=3"], "next: {next}, in cohorts: {in_cohorts}");
        }
    }
}

/// Faye sends its first request beside its first subscription. The repeat of both finds no session in which it could be noted.
#[tokio::test(start_paused = true)]
async fn a_first_request_at_a_slow_node_takes_no_event_of_the_subscription_behind_it() {
    let (nodes, _) = dated_behind(Duration::from_millis(600), false);
    let name = nodes.open(false).await;
    let first = || Asked {
        is_alone: false,
        ..asked(&name, 2, 0, Duration::ZERO)
    };
    let client = async {
        tokio::time::sleep(Duration::from_millis(300)).await;
        nodes.connect(1, first()).await.expect("an answer");
        nodes.subscribe(1, &name, &["/a"]).await;
        nodes.publish("/a", 1).await;
    };
    let (_unheard, ()) = tokio::join!(nodes.connect(0, first()), client);
    assert_eq!(told(&nodes, (1, &name), 4, LONG).await, ["/a=1"]);
}

/// Its first record is newer than that of the next request, whose answer is not noted yet.
#[tokio::test(start_paused = true)]
async fn a_request_at_a_slow_node_gives_way_to_a_next_one_that_is_noted_later() {
    let (mut nodes, _) = dated_behind(Duration::from_millis(600), false);
    let name = regular(&nodes).await;
    let gate = Arc::<Gate>::default();
    nodes.each[1] = node_behind(&nodes, &gate);
    gate.delay_commands(Duration::from_millis(500), Ok(()));
    let given_up = nodes.connect(0, asked(&name, 3, 0, LONG));
    let client = async {
        tokio::time::sleep(Duration::from_millis(300)).await;
        let others = async {
            settle().await;
            nodes.publish("/other", 1).await;
        };
        tokio::join!(told(&nodes, (1, &name), 4, Duration::ZERO), others);
        nodes.publish("/a", 2).await;
        tokio::time::sleep(Duration::from_secs(5)).await;
        told(&nodes, (1, &name), 5, LONG).await
    };
    assert_eq!(tokio::join!(given_up, client).1, ["/a=2"]);
}

/// Its repeat would be answered with nothing, and the next request would confirm its batch.
#[tokio::test(start_paused = true)]
async fn a_request_that_is_taken_up_late_leaves_its_repeat_waiting() {
    for in_cohorts in [false, true] {
        let (nodes, _) = dated_behind(Duration::ZERO, in_cohorts);
        let (name, node) = (regular(&nodes).await, &nodes.each[0]);
        stay(&nodes, &name).await;
        settle().await;
        let came = crate::Came::now(node.env().clock.as_ref());
        settle().await;
        let given_up = async {
            settle().await;
            let taken = node.take_up_since(asked(&name, 6, 0, LONG), came).await;
            nodes.publish("/a", 6).await;
            taken
        };
        let (heard, given_up) = tokio::join!(told(&nodes, (0, &name), 6, LONG), given_up);
        assert_eq!(heard, ["/a=6"], "in cohorts: {in_cohorts}");
        assert!(given_up.is_err());
    }
}

#[tokio::test(start_paused = true)]
async fn a_request_with_numbers_takes_the_seat_of_a_late_one() {
    let nodes = nodes(1);
    let node = &nodes.each[0];
    for name in [nodes.open(true).await, nodes.open_numbered().await] {
        let came = crate::Came::now(node.env().clock.as_ref());
        settle().await;
        let _late = node
            .take_up(asked(&name, 1, 0, LONG))
            .await
            .expect("it sits");
        let taken = node.take_up_since(asked(&name, 2, 0, LONG), came).await;
        assert!(taken.is_ok());
    }
}

#[tokio::test(start_paused = true)]
async fn a_request_that_was_given_up_ends_with_a_repeat_that_waits_less() {
    let (nodes, _) = dated_behind(Duration::ZERO, false);
    let name = regular(&nodes).await;
    let given_up = nodes.connect(0, asked(&name, 3, 0, LONG));
    let client = async {
        tokio::time::sleep(Duration::from_secs(1)).await;
        let repeat = nodes.each[1].take_up(asked(&name, 3, 0, LONG)).await;
        let mut repeat = repeat.expect("it is taken up");
        repeat.wait_at_most(Duration::from_secs(3));
        assert!(words(&repeat.answer().await.expect("an answer")).is_empty());
        nodes.publish("/a", 2).await;
        settle().await;
        told(&nodes, (1, &name), 4, LONG).await
    };
    assert_eq!(tokio::join!(given_up, client).1, ["/a=2"]);
}

/// The request that follows a failure has nothing to give, and must make the one before it void all the same.
#[tokio::test(start_paused = true)]
async fn a_request_that_its_client_has_given_up_takes_no_event_away() {
    let nodes = nodes(1);
    let name = regular(&nodes).await;
    let given_up = nodes.connect(0, asked(&name, 3, 0, LONG));
    let client = async {
        tokio::time::sleep(Duration::from_secs(2)).await;
        assert!(told(&nodes, (1, &name), 4, Duration::ZERO).await.is_empty());
        nodes.publish("/a", 2).await;
        settle().await;
        told(&nodes, (1, &name), 5, LONG).await
    };
    let (given_up, next) = tokio::join!(given_up, client);
    assert_eq!(next, ["/a=2"]);
    assert!(given_up.is_err(), "{given_up:?}");
}

#[tokio::test(start_paused = true)]
async fn a_node_with_an_old_copy_knows_what_another_one_has_just_given() {
    let (nodes, gate) = nodes_behind(Duration::ZERO, Settings::default());
    let name = regular(&nodes).await;
    gate.keep(&nodes, &name).await;
    nodes.publish("/a", 2).await;
    assert_eq!(told(&nodes, (1, &name), 3, LONG).await, ["/a=2"]);
    // The answer was lost. By the old copy the first event would come again.
    assert_eq!(told(&nodes, (0, &name), 4, Duration::ZERO).await, ["/a=2"]);
}

/// Both answers are noted under one number. The copy has the first, which the next request seems to confirm.
#[tokio::test(start_paused = true)]
async fn a_node_with_an_old_copy_does_not_give_again_what_a_repeat_was_given() {
    for in_cohorts in [false, true] {
        let (nodes, gate) = dated_behind(Duration::ZERO, in_cohorts);
        let name = regular(&nodes).await;
        // The last of these answers does not arrive.
        stay(&nodes, &name).await;
        settle().await;
        gate.keep(&nodes, &name).await;
        assert_eq!(told(&nodes, (1, &name), 5, LONG).await, ["/a=5"]);
        settle().await;
        let next = nodes.connect(0, asked(&name, 6, 0, LONG));
        let (next, ()) = tokio::join!(next, nodes.publish("/a", 6));
        let heard = heard_by_faye(&nodes, &name, 6, next).await;
        assert_eq!(heard, ["/a=6"], "in cohorts: {in_cohorts}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_with_an_old_copy_knows_whose_a_new_session_is() {
    let (nodes, gate) = nodes_behind(Duration::ZERO, Settings::default());
    let name = nodes.open(true).await;
    gate.keep(&nodes, &name).await;
    let identified = nodes.each[1].identify(&name, b"anna".into()).await;
    identified.expect("it is noted");
    let (who, _) = nodes.each[0].look(&name).await.expect("it is there");
    assert_eq!(who, b"anna");
}
