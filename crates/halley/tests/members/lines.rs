//! Nodes that are far from each other, and lines between them that carry less than is published.

use std::{sync::Arc, time::Duration};

use halley_chaos::world::{Imposed, Node, Rule, World};
use halley_client::{Client, ClientConfig, ClusterStatus, Publish};
use halley_env::Env;

use crate::{
    support::{PATIENCE, until},
    world::{self, sees_of},
};

/// Of 10 Mbit/s.
fn narrow() -> Rule {
    Rule {
        bits_per_second: 10_000_000,
        ..Rule::default()
    }
}

/// Imposes `rule` on all that one of `senders` sends to a replica.
fn impose(world: &World, senders: &[Arc<Node>], rule: Rule) -> Imposed {
    let to_all = |from| (world.replicas().iter()).map(move |to| (from, to.place()));
    let links = senders.iter().map(|node| node.place()).flat_map(to_all);
    world.switch().impose(&links.collect::<Vec<_>>(), rule)
}

/// Of the only shard.
fn leader_of(status: &ClusterStatus) -> Option<String> {
    status.groups.get(1)?.leader.clone()
}

/// Those of the only shard, once the leaders are spread.
async fn leader_and_follower(world: &World) -> (&Arc<Node>, &Arc<Node>) {
    let nodes = world.replicas();
    let spread = |status: &ClusterStatus| {
        let of_meta = status.groups.first()?.leader.as_ref()?;
        leader_of(status).filter(|leader| leader != of_meta)
    };
    let leader = sees_of(&nodes[0], "two leaders", spread).await;
    let leader = nodes.iter().position(|node| node.name() == leader);
    let leader = leader.expect("a member");
    (&nodes[leader], &nodes[(leader + 1) % nodes.len()])
}

#[test]
fn replicas_that_are_far_apart_work_with_the_usual_settings() {
    let name = "lines::replicas_that_are_far_apart_work_with_the_usual_settings";
    world::test(name, 0, &[], async |world: World| {
        let each_way = Rule {
            delay: Duration::from_millis(70),
            ..Rule::default()
        };
        let _far = impose(&world, world.replicas(), each_way);
        world::start(&world).await;
        let clients = world::clients(&world);
        for node in world.replicas() {
            clients.more(20).await;
            node.kill();
            clients.more(20).await;
            node.start().expect("it starts");
            world::ready(&world).await;
        }
        clients.judge().await;
    });
}

#[test]
fn a_leader_that_is_too_far_from_the_others_is_replaced() {
    let name = "lines::a_leader_that_is_too_far_from_the_others_is_replaced";
    world::test(name, 0, &["--shards=1"], async |world: World| {
        world::start(&world).await;
        let (leader, follower) = leader_and_follower(&world).await;
        let late = Rule {
            delay: Duration::from_millis(400),
            ..Rule::default()
        };
        let _far = impose(&world, std::slice::from_ref(leader), late);
        let another = |status: &ClusterStatus| leader_of(status).filter(|it| it != leader.name());
        sees_of(follower, "another leader", another).await;
        let client = world::client_of(follower);
        until("a publish", async || {
            client.publish(Publish::json("/a", "1")).await.ok()
        })
        .await;
    });
}

#[test]
fn a_burst_that_takes_the_lines_seconds_is_stored_in_order() {
    let name = "lines::a_burst_that_takes_the_lines_seconds_is_stored_in_order";
    world::test(name, 1, &["--shards=1"], async |world: World| {
        world::start(&world).await;
        let edge = world.nodes().last().expect("the edge");
        edge.start().expect("it starts");
        edge.until_ready(PATIENCE).await.expect("it is ready");
        let (_, follower) = leader_and_follower(&world).await;

        let between_replicas = impose(&world, world.replicas(), narrow());
        burst(follower, "follower").await;
        burst(edge, "edge").await;
        drop(between_replicas);
        let _from_the_edge = impose(&world, std::slice::from_ref(edge), narrow());
        burst(edge, "line").await;
    });
}

/// Publishes by eight streams at once what takes a narrow line six seconds.
async fn burst(node: &Node, name: &str) {
    let client = Client::new([node.at().grpc.to_string()]).expect("an endpoint");
    let streams = [(); 8].map(|()| client.publish_stream());
    let mut receipts = Vec::new();
    for (number, stream) in streams.iter().enumerate().cycle().take(8 * 56) {
        let event = Publish::new(
            format!("/{name}/{number}"),
            "text/plain",
            "x".repeat(16_000),
        );
        receipts.push(stream.send(event).await.expect("it is taken"));
    }
    for (place, receipt) in (0..).zip(receipts) {
        let stored = receipt.await.expect(name);
        assert_eq!(stored.offset, place / 8 + 1, "{name}");
        assert!(!stored.duplicate, "{name}: the client had to send it again");
    }
}

#[test]
fn a_publish_stream_leaves_a_silent_node_and_stays_with_a_slow_one() {
    let name = "lines::a_publish_stream_leaves_a_silent_node_and_stays_with_a_slow_one";
    world::test(name, 0, &["--shards=1"], async |world: World| {
        world::start(&world).await;
        let (leader, follower) = leader_and_follower(&world).await;
        let config = ClientConfig {
            attempt: Duration::from_secs(2),
            // HTTP/2's ping would fail later.
            deadline: Duration::from_secs(11),
            ..ClientConfig::default()
        };
        let endpoints = [follower, leader].map(|node| node.at().grpc.to_string());
        let client = Client::with_config(endpoints, config, Env::system()).expect("endpoints");
        let stream = client.publish_stream();
        let publish = async || stream.send(Publish::json("/a", "1")).await?.await;
        publish().await.expect("the first");

        let delay_syncs = |ms| {
            let mut nodes = world.replicas().iter();
            nodes.try_for_each(|node| node.delay_syncs(ms))
        };
        delay_syncs(4_000).expect("slow disks");
        let (slow, ()) = tokio::join!(publish(), async {
            tokio::time::sleep(Duration::from_secs(1)).await;
            delay_syncs(0).expect("quick disks");
        });
        assert!(!slow.expect("the second").duplicate, "it was sent again");

        world::ready(&world).await;
        publish().await.expect("the third");
        follower.pause();
        assert_eq!(publish().await.expect("at the other node").offset, 4);
    });
}
