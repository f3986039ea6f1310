//! A leader's snapshot has come whole, and then the disk fails the replica that installs it.

use std::{sync::Arc, time::Duration};

use halley_log::{HistoryStart, ReadAnswer, ReadQuery, ShardLog as _};
use halley_shard::{Budget, ChannelName, Event, Item, Next, Revision, ShardId};
use tokio::time::sleep;

use crate::{
    cluster::{Cluster, pause::Within},
    replacing::until,
    shortages::{LATE, with_a_late_replica},
};

/// The late replica has the snapshot, and waits before reading it.
async fn about_to_install() -> Cluster {
    let cluster = with_a_late_replica(1, 3, 500_000_000).await;
    let pause = &cluster.places[LATE].hang.pause;
    pause.set(Within::Installing);
    until("it pauses", async || pause.count() == 1).await;
    cluster
}

/// Why the late replica has ended, once it has.
async fn its_end(cluster: &Cluster) -> String {
    let ended = || cluster.places[LATE].ended.lock().expect("a list");
    until("it ends", async || !ended().is_empty()).await;
    std::mem::take(&mut *ended()).concat()
}

/// The events that a replica itself has.
async fn events(cluster: &Cluster, node: usize) -> Vec<Item<Arc<Event>>> {
    let query = ReadQuery::History {
        channel: ChannelName::parse(&cluster.channel_of_each_shard()[0]).expect("a name"),
        start: HistoryStart::Last(u16::MAX),
        budget: Budget {
            items: 1_000,
            bytes: 100_000_000,
            scanned: 1_000,
        },
    };
    let (replica, deadline) = (cluster.replica(node), Duration::from_secs(10));
    let read = replica.read(ShardId::new(0), query, Revision::ZERO, deadline);
    match read.await {
        Ok(ReadAnswer::History(Next::Items { items, .. })) => items,
        other => panic!("{other:?}"),
    }
}

/// The late replica loses its power, starts again with the disk that it had, and comes to have the leader's events.
async fn catches_up_after_a_start(cluster: &mut Cluster) {
    cluster.cut_power(LATE).await;
    cluster.start(LATE).await;
    cluster.served(LATE).await;
    let aside = cluster.files(LATE, "/data/node.damaged-1");
    assert!(aside.is_empty(), "{aside:?}");
    let leader = cluster.leader().await;
    until("it lacks nothing", async || {
        cluster.lacks(leader, LATE).await == 0
    })
    .await;
    let wanted = events(cluster, leader).await;
    assert_eq!(wanted.len(), 100, "as many as a channel keeps");
    until("it has the same events", async || {
        events(cluster, LATE).await == wanted
    })
    .await;
    cluster.assert_nobody_ended();
}

#[tokio::test(start_paused = true)]
async fn a_leaders_snapshot_waits_for_a_descriptor() {
    let mut cluster = about_to_install().await;
    let place = &cluster.places[LATE];
    place.disk.run_out_of_descriptors(true);
    place.hang.pause.end();
    sleep(Duration::from_secs(5)).await;
    cluster.assert_nobody_ended();
    assert!(cluster.snapshots(LATE).is_empty());

    place.disk.run_out_of_descriptors(false);
    until("it counts", async || !cluster.snapshots(LATE).is_empty()).await;
    assert_eq!(cluster.net.snapshots(&cluster.address(LATE)), 1);
    cluster.assert_nobody_ended();
    catches_up_after_a_start(&mut cluster).await;
}

#[tokio::test(start_paused = true)]
async fn a_replica_that_gets_no_descriptor_for_a_leaders_snapshot_ends_and_comes_back() {
    let mut cluster = about_to_install().await;
    let place = &cluster.places[LATE];
    place.disk.run_out_of_descriptors(true);
    place.hang.pause.end();
    let why = its_end(&cluster).await;
    assert!(
        why.starts_with("the Raft core of shard 0 has ended: Too many open files"),
        "{why}"
    );

    place.disk.run_out_of_descriptors(false);
    catches_up_after_a_start(&mut cluster).await;
}

#[tokio::test(start_paused = true)]
async fn a_replica_that_has_closed_installs_nothing() {
    let mut cluster = about_to_install().await;
    cluster.places[LATE].disk.run_out_of_descriptors(true);
    cluster.places[LATE].hang.pause.end();
    sleep(Duration::from_secs(1)).await;
    cluster.stop(LATE).await;
    cluster.places[LATE].disk.run_out_of_descriptors(false);
    sleep(Duration::from_secs(1)).await;
    assert!(cluster.snapshots(LATE).is_empty() && cluster.unfinished(LATE).is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_leaders_snapshot_that_cannot_be_read_to_its_end_never_counts() {
    let mut cluster = about_to_install().await;
    let place = &cluster.places[LATE];
    // Behind the first pieces.
    let flipped = (place.disk).flip_bit(&cluster.unfinished(LATE)[0], 8 * 3_000_000);
    flipped.expect("it is there");
    place.hang.pause.end();
    let why = its_end(&cluster).await;
    let cause = "the snapshot's content at 2097152 is not what was written";
    assert_eq!(why, format!("the Raft core of shard 0 has ended: {cause}"));
    assert!(cluster.snapshots(LATE).is_empty());

    catches_up_after_a_start(&mut cluster).await;
}
