//! A disk that is full, has no inodes left, or fails: proposals stop before the log does, leadership moves, and the node comes
//! back; by itself, but for a disk that fails or hangs for long, which must end it. Slow disks stop nothing.

use std::{fs, time::Duration};

use halley_chaos::{
    Clients,
    world::{Node, Shutdown, World},
};

use crate::{
    cluster::calm,
    support::until,
    world::{self, sees_of},
};

const FULL: &str = "the disk is full";
const MIB: u64 = 1 << 20;
/// A node takes no proposals when fewer than a tenth of its inodes are free: 819 on these disks.
const INODES_LEFT: u64 = 400;
/// The code of a node that cannot go on.
const INTERNAL: i32 = 70;

#[test]
fn disks_fill_up_and_fail() {
    let name = "disk::disks_fill_up_and_fail";
    world::test(name, 0, &[], async |world: World| {
        world::start(&world).await;
        let clients = world::clients(&world);
        let pid = world.replicas()[0].pid();
        a_full_disk_stops_proposals_and_recovers_by_itself(&world, &clients).await;
        a_disk_without_free_inodes_stops_proposals_and_recovers_by_itself(&world, &clients).await;
        assert_eq!(world.replicas()[0].pid(), pid, "by itself");
        a_node_whose_disk_fails_ends(&world, &clients).await;
        clients.judge().await;
    });
}

#[test]
fn a_node_whose_disk_hangs_steps_back_and_ends() {
    let name = "disk::a_node_whose_disk_hangs_steps_back_and_ends";
    world::test(name, 0, &[], async |world: World| {
        world::start(&world).await;
        let clients = world::clients(&world);
        let node = &world.replicas()[0];
        leads_until(&world, &clients, &["the disk hangs"], || {
            node.delay_syncs(3_600_000).expect("it is told");
        })
        .await;
        let exit = until("the end of the node", async || node.last_exit()).await;
        assert_eq!(exit.code, Some(INTERNAL), "{exit:?}");
        node.delay_syncs(0).expect("it is told");
        node.start().expect("it starts");
        goes_on(&world).await;
        clients.judge().await;
    });
}

#[test]
fn nodes_whose_syncs_take_longer_than_an_election_replace_their_leader() {
    let name = "disk::nodes_whose_syncs_take_longer_than_an_election_replace_their_leader";
    world::test(name, 0, &[], async |world: World| {
        world::start(&world).await;
        let clients = world::clients(&world);
        let (node, others) = world.replicas().split_first().expect("three");
        let delay = |ms| (others.iter()).try_for_each(|other| other.delay_syncs(ms));
        let it_leads = |status: &_| leads(status).then_some(());
        sees_of(&others[0], "n1 leads something", it_leads).await;
        delay(400).expect("they are told");
        node.kill();
        sees_of(&others[0], "n1 leads nothing", others_lead).await;
        clients.more(20).await;
        delay(0).expect("they are told");
        node.start().expect("it starts");
        goes_on(&world).await;
        // The least that the checker judges.
        clients.more(100).await;
        clients.judge().await;
    });
}

async fn a_full_disk_stops_proposals_and_recovers_by_itself(world: &World, clients: &Clients) {
    let disk = world.disk(0);
    // To below the threshold, and to the brim.
    for left in [30 * MIB, 4 * MIB] {
        leads_until(world, clients, &[FULL, "bytes are free"], || {
            disk.fill(left).expect("it has room");
        })
        .await;
        disk.release().expect("it was filled");
        goes_on(world).await;
    }
}

/// Plenty of bytes are free all the time.
async fn a_disk_without_free_inodes_stops_proposals_and_recovers_by_itself(
    world: &World,
    clients: &Clients,
) {
    let (disk, node) = (world.disk(0), &world.replicas()[0]);
    let before = usize::try_from(node.log_length()).expect("a log in memory");
    // To below a tenth, and to none at all.
    for left in [INODES_LEFT, 0] {
        leads_until(world, clients, &[FULL, "inodes are free"], || {
            disk.fill_inodes(left).expect("it has some");
        })
        .await;
        disk.release_inodes().expect("they were taken");
        goes_on(world).await;
    }
    let said = fs::read(node.log()).expect("it has said something");
    let said = String::from_utf8_lossy(&said[before..]);
    for news in [FULL, "there is room on the disk again"] {
        let told = said.lines().filter(|line| line.contains(news));
        let warnings = told.filter(|line| line.contains("WARN")).count();
        assert_eq!(warnings, 2, "{news}");
    }
}

/// Every write fails from one moment on.
async fn a_node_whose_disk_fails_ends(world: &World, clients: &Clients) {
    let (disk, node) = (world.disk(0), &world.replicas()[0]);
    let cutter = disk.arm(Shutdown::Lose).expect("it could before");
    cutter.cut().expect("it could before");
    let exit = until("the end of the node", async || node.last_exit()).await;
    assert_eq!(exit.code, Some(INTERNAL), "{exit:?}");
    clients.more(50).await;
    disk.remount().expect("its journal is replayed");
    node.start().expect("it starts");
    goes_on(world).await;
}

/// Waits until n1 leads something, lets `strike` hit its disk, and waits until it leads nothing and says why; the others go on.
async fn leads_until(world: &World, clients: &Clients, why: &[&str], strike: impl FnOnce()) {
    let (node, other) = (&world.replicas()[0], &world.replicas()[1]);
    clients.more(50).await;
    sees_of(other, "n1 leads something", |status| {
        leads(status).then_some(())
    })
    .await;
    strike();
    until("n1 is not ready, and says why", async || {
        let (status, told) = node.ops("/readyz").await.ok()?;
        let told = why.iter().all(|why| told.contains(why));
        (status == 503 && told).then_some(())
    })
    .await;
    sees_of(other, "n1 leads nothing", others_lead).await;
    clients.more(100).await;
    let still = sees_of(other, "the cluster", |status| Some(leads(status)));
    assert!(!still.await, "n1 leads though {why:?}");
}

async fn goes_on(world: &World) {
    let node: &Node = &world.replicas()[0];
    let ready = node.until_ready(Duration::from_secs(60)).await;
    ready.expect("there is room again");
    sees_of(node, "peace", calm).await;
}

fn others_lead(status: &halley_client::ClusterStatus) -> Option<()> {
    let all_are_led = status.groups.iter().all(|group| group.leader.is_some());
    (all_are_led && !leads(status)).then_some(())
}

fn leads(status: &halley_client::ClusterStatus) -> bool {
    let mut groups = status.groups.iter();
    groups.any(|group| group.leader.as_deref() == Some("n1"))
}
