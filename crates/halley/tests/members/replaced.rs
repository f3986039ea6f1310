//! A node that runs and is replaced, and one that comes from elsewhere.

use std::collections::BTreeSet;

use halley_client::{ClusterStanding, ClusterStatus};

use crate::{
    cluster::{Cluster, calm, standing},
    support::{
        process::{run, stderr},
        until,
    },
};

/// The place among the nodes of the one that leads `meta`, once the leaders are spread and it stays there.
async fn leader(cluster: &Cluster, among: &[usize]) -> usize {
    let seen = cluster.nodes[among[0]].sees("a leader of `meta`", |status| {
        let meta = status.groups.iter().find(|group| group.name == "meta")?;
        let leaders = status
            .groups
            .iter()
            .filter_map(|group| group.leader.as_ref());
        let each_leads = leaders.collect::<BTreeSet<_>>().len() == 3;
        meta.leader.clone().filter(|_| each_leads)
    });
    let name = seen.await;
    let found = cluster.nodes.iter().position(|node| node.name == name);
    found.expect("a node of this cluster")
}

#[tokio::test]
async fn a_leader_that_is_replaced_ends_and_a_newcomer_finds_the_next_one() {
    let mut cluster = Cluster::planned(5, &[]);
    let peers: Vec<_> = (cluster.nodes[..3].iter())
        .map(|node| node.at.peer.to_string())
        .collect();
    for node in &mut cluster.nodes {
        node.tell("bootstrap-peers", &peers.join(","));
        node.tell("bootstrap-members", "n1,n2,n3");
    }
    for newcomer in &mut cluster.nodes[3..] {
        let founds = |argument: &String| argument.starts_with("--bootstrap-members");
        newcomer.arguments.retain(|argument| !founds(argument));
    }
    for node in &mut cluster.nodes[..3] {
        node.start();
    }
    for node in &mut cluster.nodes[..3] {
        node.ready().await;
    }
    cluster.nodes[3].start();
    let learner = cluster.nodes[0]
        .sees("the newcomer", |status| {
            let mut members = status.members.iter();
            let newcomer = members.find(|member| member.name == "n4")?;
            (newcomer.heard == Some(true)).then(|| newcomer.id.clone())
        })
        .await;

    let old = leader(&cluster, &[0]).await;
    let others: Vec<usize> = (0..3).filter(|node| *node != old).collect();
    let server = cluster.nodes[others[0]].at.grpc.to_string();
    let old_name = cluster.nodes[old].name.clone();
    until("the newcomer may take its place", async || {
        // Another change of who is in the cluster may be under way.
        let output = run(&["cluster", "replace", &old_name, "n4", "--server", &server]).await;
        output.status.success().then_some(())
    })
    .await;
    let ended = until("the replaced leader ends", async || {
        cluster.nodes[old].ended()
    });
    assert_eq!(ended.await.code(), Some(70));
    cluster.nodes[others[0]]
        .sees("the newcomer in its place", |status| {
            (standing(status, &learner) == Some(ClusterStanding::Voter)).then_some(())
        })
        .await;
    cluster.nodes[others[0]].sees("peace", calm).await;

    // It knows one node alone, and not the one that has to let it in.
    let leads = leader(&cluster, &others).await;
    let knows = *others.iter().find(|node| **node != leads).expect("another");
    let peer = cluster.nodes[knows].at.peer.to_string();
    cluster.nodes[4].tell("bootstrap-peers", &peer);
    cluster.nodes[4].start();
    let is_heard = |heard: bool| {
        move |status: &ClusterStatus| {
            let mut members = status.members.iter();
            let newcomer = members.find(|member| member.name == "n5")?;
            (newcomer.heard == Some(heard)).then(|| newcomer.id.clone())
        }
    };
    cluster.nodes[knows]
        .sees("the second newcomer", is_heard(true))
        .await;

    cluster.nodes[4].kill();
    let gone = cluster.nodes[knows].sees("that it is gone", is_heard(false));
    let id = gone.await;
    let server = cluster.nodes[knows].at.grpc.to_string();
    let output = run(&["cluster", "replace", "n4", &id, "--server", &server]).await;
    let told = stderr(&output);
    assert!(told.contains("is not heard"), "{told}");
}
