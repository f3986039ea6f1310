//! A leader that stands still or is cut off from the others, in both directions and in one: the majority goes on, the node
//! alone never acknowledges anything, and once it is back it has exactly what the others have. Where only two
//! are cut off from each other, the third leads, and all go on.

use std::{collections::BTreeSet, time::Duration};

use halley_chaos::{
    Clients,
    world::{Node, Place, Rule, World},
};
use halley_client::{ClusterStatus, Publish};
use halley_shard::ChannelName;

use crate::{
    cluster::payload,
    rounds,
    support::{PATIENCE, until},
    world::{self, client_of, sees_of},
};

/// How long a node is cut off.
const CUT: Duration = Duration::from_secs(4);

/// Which frames between a node and the others are lost.
#[derive(Clone, Copy, Debug)]
enum Cut {
    /// It hears nobody, and nobody hears it.
    Both,
    /// It hears the others, and nobody hears it.
    Mute,
    /// It hears nobody, and the others hear it.
    Deaf,
}

impl Cut {
    fn links(self, world: &World, alone: Place) -> Vec<(Place, Place)> {
        let others = world.replicas().iter().map(|node| node.place());
        let others = others.filter(|place| *place != alone);
        others
            .flat_map(|other| match self {
                Self::Both => vec![(alone, other), (other, alone)],
                Self::Mute => vec![(alone, other)],
                Self::Deaf => vec![(other, alone)],
            })
            .collect()
    }
}

#[test]
fn a_leader_that_is_cut_off_acknowledges_nothing_alone() {
    let name = "partition::a_leader_that_is_cut_off_acknowledges_nothing_alone";
    world::test(name, 0, &[], cut_off);
}

async fn cut_off(world: World) {
    world::start(&world).await;
    let clients = world::clients(&world);
    for cut in [Cut::Both, Cut::Mute, Cut::Deaf].repeat(rounds() as usize) {
        clients.more(50).await;
        // The one that has most to lose.
        let leader = sees_of(&world.replicas()[0], "a leader of shard 0", |status| {
            let shard = status.groups.iter().find(|group| group.name == "shard 0")?;
            shard.leader.clone()
        });
        let leader = leader.await;
        let mut nodes = world.replicas().iter();
        let alone = nodes.find(|node| node.name() == leader).expect("a member");
        let lost = Rule {
            cut: true,
            ..Rule::default()
        };
        let links = cut.links(&world, alone.place());
        let imposed = world.switch().impose(&links, lost);
        never_alone(alone, &clients, cut).await;
        drop(imposed);
        clients.more(50).await;
        world::ready(&world).await;
    }
    clients.judge().await;
}

#[test]
fn all_go_on_while_two_are_cut_off_from_each_other() {
    let name = "partition::all_go_on_while_two_are_cut_off_from_each_other";
    world::test(name, 0, &[], joined_by_the_third);
}

async fn joined_by_the_third(world: World) {
    world::start(&world).await;
    let clients = world::clients(&world);
    let nodes = world.replicas();
    let spread = |status: &ClusterStatus| {
        let leaders = status.groups.iter().flat_map(|group| &group.leader);
        (leaders.collect::<BTreeSet<_>>().len() == 3).then_some(())
    };
    sees_of(&nodes[0], "that each leads a group", spread).await;
    let lost = Rule {
        cut: true,
        ..Rule::default()
    };
    let (a, b) = (nodes[0].place(), nodes[1].place());
    let _imposed = world.switch().impose(&[(a, b), (b, a)], lost);
    let third_leads = |status: &ClusterStatus| {
        let mut leaders = status.groups.iter().map(|group| group.leader.as_deref());
        leaders.all(|it| it == Some(nodes[2].name())).then_some(())
    };
    sees_of(&nodes[2], "that it leads all groups", third_leads).await;
    for (node, shard) in nodes.iter().flat_map(|node| [(node, 0), (node, 1)]) {
        let event = || Publish::json(of_shard(shard), payload(node.name(), shard).to_string());
        until("a publish", async || {
            client_of(node).publish(event()).await.ok()
        })
        .await;
    }
    for node in nodes {
        node.until_ready(PATIENCE).await.expect("it is ready");
    }
    let says_why = |status: &ClusterStatus| {
        let why = "connections between this node and n2 fail";
        status
            .notices
            .iter()
            .any(|it| it.contains(why))
            .then_some(())
    };
    sees_of(&nodes[0], "why it leads nothing", says_why).await;
    // The cut lasts.
    clients.judge().await;
}

/// A channel of one of the two shards.
pub(crate) fn of_shard(shard: u64) -> String {
    let mut names = (0..).map(|number| format!("/alone/{number}"));
    let is_there = |name: &String| {
        let name = ChannelName::parse(name).expect("a name");
        name.hash64() % 2 == shard
    };
    names.find(is_there).expect("one of two has it")
}

/// While it is cut off, the others go on, and it acknowledges nothing.
async fn never_alone(node: &Node, clients: &Clients, cut: Cut) {
    let until = tokio::time::Instant::now() + CUT;
    let channels = [of_shard(0), of_shard(1)];
    let client = client_of(node);
    let publish = |channel: &str, number| {
        let event = Publish::json(channel, payload("alone", number).to_string());
        client.publish(event)
    };
    let mut number = 0;
    let trying = async {
        while tokio::time::Instant::now() < until {
            number += 1;
            let (a, b) = tokio::join!(publish(&channels[0], number), publish(&channels[1], number));
            let alone = a.is_ok() || b.is_ok();
            assert!(!alone, "{cut:?}: {} acknowledged alone", node.name());
        }
    };
    tokio::join!(trying, clients.more(200));
}
