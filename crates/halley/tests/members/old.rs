//! A disk put back from a copy has forgotten votes and entries: it counts in no majority.

use std::{path::Path, process::Command, time::Duration};

use rustix::process::Signal;

use crate::{
    cluster::{Cluster, Replica, calm, clients, payload},
    support,
};

const KEPT: &str = "/members/kept";

fn copy(from: &Path, to: &Path) {
    let status = Command::new("cp").arg("-a").arg(from).arg(to).status();
    assert!(status.expect("cp runs").success());
}

#[tokio::test]
async fn an_old_copy_of_a_disk_is_refused_a_vote_and_nothing_is_lost() {
    let mut cluster = Cluster::start(3, &[]).await;
    // What the third node holds in the end is no copy of theirs.
    let clients = clients(&cluster.nodes[..2]);
    clients.more(50).await;
    assert!(cluster.nodes[2].stop().await.success());
    let aside = cluster.root.path().join("n3.copy");
    copy(&cluster.nodes[2].data, &aside);
    for _ in 0..2 {
        cluster.nodes[2].start();
        cluster.nodes[2].ready().await;
        cluster.nodes[0].sees("peace", calm).await;
        clients.more(50).await;
        assert!(cluster.nodes[2].stop().await.success());
    }
    cluster.nodes[2].wipe();
    std::fs::rename(&aside, &cluster.nodes[2].data).expect("the copy is put back");
    cluster.nodes[2].start();
    cluster.nodes[2].says("an old copy of the disk").await;
    cluster.nodes[2]
        .sees("that it does not vote", |status| {
            let said = |text: &String| text.contains("does not vote");
            status.notices.iter().any(said).then_some(())
        })
        .await;
    let (ready, why) = cluster.nodes[2].readiness().await.expect("it answers");
    assert_eq!(ready, 503, "{why}");
    assert!(why.contains("an old copy of the disk"), "{why}");
    clients.more(100).await;

    // Of the others one alone is left, which must be elected anew: the old disk neither leads nor lets it.
    cluster.nodes[0].kill();
    cluster.nodes[1].kill();
    cluster.nodes[1].start();
    let until = tokio::time::Instant::now() + Duration::from_secs(9);
    while tokio::time::Instant::now() < until {
        for node in &cluster.nodes[1..] {
            let published = node.try_publish("/members/old", &payload("old", 1)).await;
            assert!(
                published.is_err(),
                "{}: acknowledged by an old disk's vote",
                node.name
            );
        }
    }
    cluster.nodes[0].start();
    cluster.nodes[0].ready().await;
    cluster.nodes[1].ready().await;
    support::until("a publish: two good disks are a majority", async || {
        let event = payload("on", 1);
        let published = cluster.nodes[0].try_publish("/members/on", &event);
        published.await.ok()
    })
    .await;
    clients.more(50).await;
    clients.judge().await;
}

#[tokio::test]
async fn an_old_copy_of_a_disk_gets_no_vote_by_being_restarted() {
    let mut cluster = Cluster::start(3, &[]).await;
    let [first, second, third] = three(&mut cluster);
    back_up(third, second).await;
    assert!(second.stop().await.success());
    let acknowledged = publish(first).await;
    first.kill();
    restore(third);

    // Neither of these two has the event, and they would be a majority.
    second.start();
    for _ in 0..3 {
        third.start();
        is_refused(third).await;
        third.kill();
    }
    first.start();
    assert!(publish(second).await > acknowledged);
}

#[tokio::test]
async fn an_old_copy_of_a_disk_makes_no_majority_for_a_former_leader() {
    let mut cluster = Cluster::planned(3, &[]);
    for node in &mut cluster.nodes {
        node.tell("shards", "1");
        node.start();
    }
    cluster.ready().await;
    // A node that leads both would soon give one away.
    let leader = cluster.nodes[0].sees("a leader that stays", |status| {
        let of_meta = status.groups.first()?.leader.as_ref()?;
        status
            .groups
            .get(1)?
            .leader
            .clone()
            .filter(|it| it != of_meta)
    });
    let leader = leader.await;
    cluster.nodes.sort_by_key(|node| node.name != leader);
    let [former, second, third] = three(&mut cluster);
    back_up(third, former).await;
    former.signal(Signal::STOP);
    let acknowledged = publish(second).await;
    second.kill();
    restore(third);

    // Neither of these two knows of the election.
    third.start();
    support::until("an answer", async || third.readiness().await).await;
    former.signal(Signal::CONT);
    let event = payload("lost", 1);
    let before = former.try_publish(KEPT, &event).await;
    is_refused(third).await;
    let after = former.try_publish(KEPT, &event).await;
    assert!(before.is_err() && after.is_err(), "{before:?}, {after:?}");
    // It still says why, now that it has sent its readers away.
    is_refused(third).await;
    second.start();
    assert!(publish(second).await > acknowledged);
}

/// As docs/disks.md tells it.
#[tokio::test]
async fn a_whole_cluster_comes_back_from_copies_taken_one_after_the_other() {
    let mut cluster = Cluster::start(3, &[]).await;
    let [first, second, newest] = three(&mut cluster);
    back_up(first, newest).await;
    back_up(second, newest).await;
    // So that the event is on the disk of the newest copy.
    first.kill();
    let acknowledged = publish(newest).await;
    back_up(newest, second).await;
    [&mut *first, second, newest].into_iter().for_each(restore);

    newest.start();
    second.start();
    is_refused(second).await;
    newest.kill();
    second.kill();
    second.start();
    second.sees("its cluster", |_| Some(())).await;
    second.kill();
    newest.start();
    second.start();
    assert!(publish(second).await > acknowledged);
}

fn three(cluster: &mut Cluster) -> &mut [Replica; 3] {
    cluster.nodes.first_chunk_mut().expect("three were started")
}

/// Copies the disk of `node` between its first start and its second, which `witness` gets to know.
async fn back_up(node: &mut Replica, witness: &Replica) {
    assert!(node.stop().await.success());
    copy(&node.data, &node.data.with_extension("copy"));
    node.start();
    node.ready().await;
    let knows = witness.sees("the later start", |status| {
        let row = status.members.iter().find(|row| row.name == node.name)?;
        (row.incarnation == 2).then_some(())
    });
    knows.await;
}

fn restore(node: &mut Replica) {
    if node.runs() {
        node.kill();
    }
    node.wipe();
    std::fs::rename(node.data.with_extension("copy"), &node.data).expect("the copy is put back");
}

async fn is_refused(node: &Replica) {
    support::until("a verdict on the disk", async || {
        let (ready, why) = node.readiness().await?;
        assert_eq!(ready, 503, "{} passes for its own disk", node.name);
        why.contains("an old copy of the disk").then_some(())
    })
    .await;
}

/// The offset of one more event.
async fn publish(node: &Replica) -> u64 {
    let event = payload("kept", 1);
    support::until("a publish", async || {
        node.try_publish(KEPT, &event).await.ok()
    })
    .await
}
