//! A replica that reaches the others, and is not reached by them: a firewall, or a name that leads elsewhere.

use std::{net::SocketAddr, time::Duration};

use halley_client::{ClusterStatus, Delivery, Since};
use serde_json::json;
use tokio::{
    net::{TcpListener, TcpStream},
    task::JoinSet,
};

use crate::{cluster::Cluster, partition::of_shard, support::until};

/// Hands connections on, until it is dropped.
struct Door(tokio::task::JoinHandle<()>);

impl Door {
    async fn open(at: SocketAddr, to: SocketAddr) -> Self {
        let listener = TcpListener::bind(at).await.expect("a free port");
        Self(tokio::spawn(async move {
            let mut through = JoinSet::new();
            while let Ok((mut from, _)) = listener.accept().await {
                through.spawn(async move {
                    if let Ok(mut to) = TcpStream::connect(to).await {
                        let _ended = tokio::io::copy_bidirectional(&mut from, &mut to).await;
                    }
                });
            }
        }))
    }
}

impl Drop for Door {
    fn drop(&mut self) {
        self.0.abort();
    }
}

#[tokio::test]
async fn a_replica_that_is_not_reached_says_so_and_goes_on_once_it_is() {
    let mut cluster = Cluster::planned(4, &[]);
    // The place of a fourth node is where the third one is found.
    let spare = cluster.nodes.pop().expect("four").at.peer;
    let peers = [cluster.nodes[0].at.peer, cluster.nodes[1].at.peer, spare];
    let peers = peers.map(|peer| peer.to_string()).join(",");
    for node in &mut cluster.nodes {
        node.tell("bootstrap-peers", &peers);
        node.tell("bootstrap-members", "n1,n2,n3");
    }
    cluster.nodes[2].tell("advertise-peer", &spare.to_string());
    let behind = cluster.nodes[2].at.peer;
    let door = Door::open(spare, behind).await;
    cluster.nodes.iter_mut().for_each(|node| node.start());
    cluster.ready().await;
    // The others will not be able to bring it anything, so it must hand over what it leads.
    let leads = |status: &ClusterStatus| {
        let mut groups = status.groups.iter();
        let leads = groups.any(|group| group.leader.as_deref() == Some("n3"));
        leads.then_some(())
    };
    cluster.nodes[2].sees("that it leads", leads).await;

    let client = cluster.nodes[2].client();
    let channels = [of_shard(0), of_shard(1)];
    let mut events = client.subscribe(channels.clone(), Since::Latest);
    events.opened().await.expect("it is ready");
    drop(door);
    let published = async |channel: &str, number: u64| {
        let event = json!({ "number": number });
        until("a publish", async || {
            cluster.nodes[0].try_publish(channel, &event).await.ok()
        })
        .await
    };
    // Where it has heard of a commit that it lacks, it may first say that it is behind.
    let expected = format!("they do not reach it at {spare}");
    until("it says so", async || {
        let (status, why) = cluster.nodes[2].readiness().await?;
        (status == 503 && why.contains(&expected)).then_some(())
    })
    .await;
    for channel in &channels {
        published(channel, 1).await;
    }
    let early = tokio::time::timeout(Duration::from_millis(200), events.next());
    assert!(early.await.is_err(), "nobody can have brought it");

    let _door = Door::open(spare, behind).await;
    for _ in channels {
        let event = tokio::time::timeout(crate::support::PATIENCE, events.next());
        let event = event.await.expect("it goes on").expect("an event");
        assert!(matches!(event, Delivery::Event(_)), "{event:?}");
    }
    cluster.nodes[2].ready().await;
}
