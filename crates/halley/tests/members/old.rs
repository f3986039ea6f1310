//! A disk put back from a copy has forgotten votes and entries: it gets no vote.

use std::{path::Path, process::Command, time::Duration};

use crate::{
    cluster::{Cluster, Replica, calm, clients, payload},
    support,
};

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
    let aside = cluster.root.path().join("n3.copy");
    let [first, second, third] = &mut cluster.nodes[..] else {
        panic!("three were started");
    };
    assert!(third.stop().await.success());
    copy(&third.data, &aside);
    third.start();
    third.ready().await;
    let knows = second.sees("the later start", |status| {
        let mut members = status.members.iter();
        members.any(|member| member.incarnation == 2).then_some(())
    });
    knows.await;
    assert!(second.stop().await.success());
    let acknowledged = publish(first).await;
    first.kill();
    third.kill();
    third.wipe();
    std::fs::rename(&aside, &third.data).expect("the copy is put back");

    // Neither of these two has the event, and they would be a majority.
    second.start();
    for start in 1..=3 {
        third.start();
        let (ready, why) = support::until("a verdict on the disk", async || {
            let (ready, why) = third.readiness().await?;
            (ready == 200 || why.contains("an old copy of the disk")).then_some((ready, why))
        })
        .await;
        assert_eq!(ready, 503, "start {start}: {why}");
        third.kill();
    }
    first.start();
    assert!(publish(second).await > acknowledged);
}

/// The offset of one more event.
async fn publish(node: &Replica) -> u64 {
    let event = payload("kept", 1);
    let published = async || node.try_publish("/members/kept", &event).await.ok();
    support::until("a publish", published).await
}
