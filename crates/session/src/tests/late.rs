//! Requests that come late, and nodes whose copy of a session is an old one.

use super::{
    lagging::{node_behind, nodes_behind},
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
        let mut env = Env::system();
        env.clock = Arc::new(Following(env.clock));
        let (mut nodes, gate) = (nodes_on(&env, 1, Settings::default()), Arc::default());
        nodes.each[0] = node_behind(&nodes, &gate);
        nodes.cohorts = in_cohorts.then(Default::default);
        let name = regular(&nodes).await;
        nodes.publish("/a", 2).await;
        let _unheard = told(&nodes, (0, &name), 3, LONG).await;
        settle().await;
        gate.keep(&nodes, &name).await;
        assert_eq!(told(&nodes, (1, &name), 3, LONG).await, ["/a=2"]);
        settle().await;
        let next = nodes.connect(0, asked(&name, 4, 0, LONG));
        let (next, ()) = tokio::join!(next, nodes.publish("/a", 3));
        let heard = heard_by_faye(&nodes, &name, 4, next).await;
        assert_eq!(heard, ["/a=3"], "in cohorts: {in_cohorts}");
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
