//! Batches that never reach a client who confirms nothing. Its next request after any answer counts as their receipt, so no node may
//! give it an empty one.

use halley_log::LogError;
use tokio::time::sleep;

use super::{
    lagging::{node_behind, nodes_behind},
    late::{regular, told},
    publishers::Following,
    *,
};

const SECOND: Duration = Duration::from_secs(1);

/// What Faye's client hears first, if its `request` came to `answered`: it repeats one that failed.
pub(super) async fn heard_by_faye(
    nodes: &Nodes,
    name: &Name,
    request: u64,
    answered: Result<Answered, Refused>,
) -> Vec<String> {
    match answered {
        Ok(answered) if !answered.given.is_empty() => words(&answered),
        Ok(_) => told(nodes, (1, name), request + 1, LONG).await,
        Err(_) => told(nodes, (1, name), request, LONG).await,
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_that_leaves_with_an_old_copy_confirms_no_batch() {
    let (nodes, gate) = nodes_behind(Duration::ZERO, Settings::default());
    let name = regular(&nodes).await;
    nodes.publish("/a", 2).await;
    assert_eq!(told(&nodes, (0, &name), 3, LONG).await, ["/a=2"]);
    gate.keep(&nodes, &name).await;
    gate.set_closed(true);
    nodes.publish("/a", 3).await;
    assert_eq!(told(&nodes, (1, &name), 4, LONG).await, ["/a=3"]);
    nodes.each[0].leave();
    let repeated = nodes.connect(0, asked(&name, 4, 0, LONG)).await;
    assert_eq!(heard_by_faye(&nodes, &name, 4, repeated).await, ["/a=3"]);
}

#[tokio::test(start_paused = true)]
async fn a_node_that_lags_confirms_no_batch_of_a_request_that_was_given_up() {
    for leaves in [false, true] {
        let (nodes, gate) = nodes_behind(Duration::ZERO, Settings::default());
        let name = regular(&nodes).await;
        let given_up = told(&nodes, (1, &name), 7, LONG);
        let repeated = async {
            sleep(5 * SECOND).await;
            nodes.connect(0, asked(&name, 7, 0, LONG)).await
        };
        let meanwhile = async {
            sleep(10 * SECOND).await;
            gate.set_closed(true);
            nodes.publish("/a", 2).await;
            settle().await;
            if leaves {
                nodes.each[0].leave();
            }
        };
        let (given_up, repeated, ()) = tokio::join!(given_up, repeated, meanwhile);
        assert_eq!(given_up, ["/a=2"]);
        let heard = heard_by_faye(&nodes, &name, 7, repeated).await;
        assert_eq!(heard, ["/a=2"], "leaves: {leaves}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_that_leaves_fails_no_request_that_has_missed_nothing() {
    let nodes = nodes(1);
    let name = regular(&nodes).await;
    let leaving = async {
        sleep(5 * SECOND).await;
        nodes.each[0].leave();
    };
    let (heard, ()) = tokio::join!(told(&nodes, (0, &name), 3, LONG), leaving);
    assert_eq!(heard, [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn a_greeting_that_another_request_overtakes_gives_its_batch() {
    let (nodes, gate) = nodes_behind(Duration::ZERO, Settings::default());
    let name = nodes.open(false).await;
    nodes.subscribe(1, &name, &["/a"]).await;
    let given_up = told(&nodes, (1, &name), 1, LONG);
    let greeted = async {
        sleep(SECOND).await;
        gate.delay_commands(2 * SECOND, Ok(()));
        told(&nodes, (0, &name), 2, Duration::ZERO).await
    };
    let meanwhile = async {
        sleep(2 * SECOND).await;
        nodes.publish("/a", 1).await;
    };
    let (given_up, greeted, ()) = tokio::join!(given_up, greeted, meanwhile);
    assert_eq!(given_up, ["/a=1"]);
    assert_eq!(greeted, ["/a=1"]);
}

#[tokio::test(start_paused = true)]
async fn no_batch_is_given_before_the_log_knows_that_its_client_waits() {
    let (nodes, gate) = nodes_behind(Duration::ZERO, Settings::default());
    let name = nodes.open(false).await;
    nodes.subscribe(1, &name, &["/a"]).await;
    assert_eq!(told(&nodes, (1, &name), 1, Duration::ZERO).await, [""; 0]);
    gate.delay_commands(Duration::ZERO, Err(LogError::Draining));
    let meanwhile = async {
        sleep(5 * SECOND).await;
        gate.delay_commands(Duration::ZERO, Ok(()));
        nodes.publish("/a", 1).await;
    };
    let (_unheard, ()) = tokio::join!(nodes.connect(0, asked(&name, 2, 0, LONG)), meanwhile);
    // As CometD's client does after a failure.
    assert_eq!(told(&nodes, (1, &name), 3, Duration::ZERO).await, ["/a=1"]);
}

/// By the old copy, the request that is repeated seems to have come before the one that was given up.
#[tokio::test(start_paused = true)]
async fn an_empty_answer_from_an_old_copy_ends_the_request_that_was_given_up() {
    let mut env = Env::system();
    env.clock = Arc::new(Following(env.clock));
    let (mut nodes, gate) = (nodes_on(&env, 1, Settings::default()), Arc::default());
    nodes.each[0] = node_behind(&nodes, &gate);
    let name = regular(&nodes).await;
    gate.keep(&nodes, &name).await;
    nodes.publish("/other", 1).await;
    let given_up = nodes.connect(1, asked(&name, 3, 0, LONG));
    let client = async {
        sleep(5 * SECOND).await;
        nodes.each[0].leave();
        let repeated = nodes.connect(0, asked(&name, 3, 0, LONG)).await;
        nodes.publish("/a", 2).await;
        settle().await;
        heard_by_faye(&nodes, &name, 3, repeated).await
    };
    assert_eq!(tokio::join!(given_up, client).1, ["/a=2"]);
}

#[tokio::test(start_paused = true)]
async fn a_node_that_leaves_does_not_wait_long_for_the_log() {
    let (nodes, gate) = nodes_behind(Duration::ZERO, Settings::default());
    let name = regular(&nodes).await;
    gate.delay_commands(LONG, Ok(()));
    nodes.each[0].leave();
    let answered = tokio::time::timeout(3 * SECOND, nodes.connect(0, asked(&name, 3, 0, LONG)));
    assert!(answered.await.expect("it is in time").is_err());
}

/// Told that it is unknown, its client would shake hands again.
#[tokio::test(start_paused = true)]
async fn a_session_that_ends_before_its_answer_is_noted_is_over() {
    let (nodes, gate) = nodes_behind(Duration::ZERO, Settings::default());
    let name = regular(&nodes).await;
    gate.delay_commands(2 * SECOND, Ok(()));
    let crowded = Asked {
        is_alone: false,
        ..asked(&name, 3, 0, Duration::ZERO)
    };
    let ends = async {
        sleep(SECOND).await;
        nodes.each[1].end(&name).await.expect("it ends");
    };
    let (answered, ()) = tokio::join!(nodes.connect(0, crowded), ends);
    assert!(answered.expect("an answer").is_over);
}
