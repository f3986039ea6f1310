//! Clusters form, answer, and go on after restarts.

use std::{net::IpAddr, path::PathBuf, sync::Arc, time::Duration};

use halley_env::{Disk as _, MemoryDisk};
use halley_log::{PublishError, Publisher, Standing};
use halley_shard::{ChannelName, Content, IdempotencyKey, Publication, ShardId, Shares, level};

use crate::cluster::{self, Cluster};

fn publication(channel: &str, text: &str) -> Publication {
    let data = bytes::Bytes::copy_from_slice(text.as_bytes());
    Publication {
        channel: ChannelName::parse(channel).expect("a name"),
        content: Content {
            content_type: "text/plain".into(),
            data,
            ..Content::default()
        },
        key: None,
    }
}

async fn publish(
    cluster: &Cluster,
    index: usize,
    channel: &str,
    text: &str,
) -> Result<u64, PublishError> {
    let publisher = cluster.publisher(index);
    let results = publisher
        .publish(vec![publication(channel, text)], Duration::from_secs(30))
        .await;
    let result = results.into_iter().next().expect("one result");
    result.map(|published| published.0.offset.get())
}

#[tokio::test(start_paused = true)]
async fn one_node_forms_and_answers() {
    let mut cluster = Cluster::new(1, 1);
    cluster.start(0).await;
    cluster.log(0).formed().await;
    assert_eq!(publish(&cluster, 0, "/a", "one").await, Ok(1));
    assert_eq!(publish(&cluster, 0, "/a", "two").await, Ok(2));
    cluster.stop(0).await;
    cluster.start(0).await;
    assert_eq!(publish(&cluster, 0, "/a", "three").await, Ok(3));
    cluster.cut_power(0).await;
    cluster.start(0).await;
    assert_eq!(publish(&cluster, 0, "/a", "four").await, Ok(4));
    cluster.assert_nobody_ended();
}

#[tokio::test(start_paused = true)]
async fn one_node_does_not_wake_for_heartbeats() {
    let mut cluster = Cluster::new(1, 1);
    cluster.start(0).await;
    cluster.served(0).await;
    let runtime = tokio::runtime::Handle::current().metrics();
    let before = runtime.worker_park_count(0);
    tokio::time::sleep(Duration::from_secs(100)).await;
    let each_second = (runtime.worker_park_count(0) - before) / 100;
    // For heartbeats alone it would be 20.
    assert!(each_second < 20, "{each_second}");
    assert_eq!(publish(&cluster, 0, "/a", "one").await, Ok(1));
    cluster.assert_nobody_ended();
}

#[tokio::test(start_paused = true)]
async fn three_nodes_form_and_any_of_them_answers() {
    let mut cluster = Cluster::new(3, 2);
    cluster.start_all().await;
    for index in 0..3 {
        cluster.log(index).formed().await;
        let offset = index as u64 + 1;
        assert_eq!(publish(&cluster, index, "/a", "x").await, Ok(offset));
    }
    cluster.assert_nobody_ended();
}

#[tokio::test(start_paused = true)]
async fn a_new_cluster_switches_on_what_all_its_members_know() {
    let mut cluster = Cluster::new(3, 3);
    cluster.start_all().await;
    for index in 0..3 {
        cluster.log(index).formed().await;
        while cluster.log(index).feature_level() < level::KNOWN {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }
    // From an address, under a key: what only the second level can read, on every disk.
    let publisher = Publisher::new(cluster.log(0), cluster::env(98));
    let client = IpAddr::from([203, 0, 113, 7]).into();
    let mut keyed = publication("/a", "x");
    keyed.key = Some(IdempotencyKey {
        scope: String::new(),
        key: "once".into(),
    });
    for duplicate in [false, true] {
        let results = publisher
            .publish_from(client, vec![keyed.clone()], Duration::from_secs(30))
            .await;
        let (published, _) = results[0].clone().expect("stored");
        assert_eq!(
            (published.offset.get(), published.duplicate),
            (1, duplicate)
        );
    }
    for index in 0..3 {
        cluster.cut_power(index).await;
    }
    cluster.start_all().await;
    assert_eq!(publish(&cluster, 1, "/a", "y").await, Ok(2));
    cluster.assert_nobody_ended();
}

#[tokio::test(start_paused = true)]
async fn a_founder_that_is_started_again_leaves_the_shares_as_they_were_set() {
    const KEY: &str = "retention.client_streams_max";
    let default = Shares::default();
    let told = Shares {
        client_streams_max: default.client_streams_max + 1,
        ..default
    };
    let mut cluster = Cluster::new(1, 7);
    let start = async |cluster: &mut Cluster| {
        cluster.start(0).await;
        let replica = cluster.places[0].replica.as_ref().expect("it runs");
        replica.share_at_first(told);
        cluster.served(0).await;
    };
    let present = async |cluster: &Cluster| {
        let replica = cluster.places[0].replica.as_ref().expect("it runs");
        let status = replica.admin().status(Duration::from_secs(5)).await;
        let settings = status.expect("it has a cluster").settings;
        let found = settings.into_iter().find(|(key, _)| key == KEY);
        found.map(|(_, value)| value)
    };
    start(&mut cluster).await;
    let first = Some(told.client_streams_max.to_string());
    while present(&cluster).await != first {
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    // What is brought in is noted at once.
    tokio::time::sleep(Duration::from_secs(1)).await;
    let replica = cluster.places[0].replica.as_ref().expect("it runs");
    let value = default.client_streams_max.to_string();
    let admin = replica.admin();
    let set = admin.set(KEY, &value, Duration::from_secs(5)).await;
    set.expect("it may be set");
    for _ in 0..2 {
        cluster.stop(0).await;
        start(&mut cluster).await;
        assert_eq!(present(&cluster).await, Some(value.clone()));
    }
    cluster.assert_nobody_ended();
}

/// As where a directory is renamed by mistake, and put back.
#[tokio::test(start_paused = true)]
async fn a_member_that_never_voted_and_is_gone_is_let_go() {
    let mut cluster = Cluster::new(3, 4);
    cluster.start_all().await;
    for index in 0..3 {
        cluster.served(index).await;
    }
    let learners = async |cluster: &Cluster| {
        let replica = cluster.places[1].replica.as_ref().expect("it runs");
        let status = replica.admin().status(Duration::from_secs(5)).await;
        let members = status.expect("it has a cluster").members;
        let learners = members
            .iter()
            .filter(|one| one.standing == Standing::Learner);
        learners.count()
    };
    cluster.stop(0).await;
    let disk = std::mem::replace(&mut cluster.places[0].disk, MemoryDisk::new());
    cluster.start(0).await;
    while learners(&cluster).await == 0 {
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    cluster.stop(0).await;
    cluster.places[0].disk = disk;
    cluster.start(0).await;
    cluster.served(0).await;
    tokio::time::sleep(Duration::from_secs(300)).await;
    assert_eq!(learners(&cluster).await, 1, "it may come back");
    tokio::time::sleep(Duration::from_secs(400)).await;
    assert_eq!(learners(&cluster).await, 0);
    assert_eq!(publish(&cluster, 0, "/a", "x").await, Ok(1));
    cluster.assert_nobody_ended();
}

#[tokio::test(start_paused = true)]
async fn nobody_looks_for_a_node_that_was_replaced() {
    let mut cluster = Cluster::new(3, 8);
    cluster.start_all().await;
    for index in 0..3 {
        cluster.served(index).await;
    }
    let replica = cluster.places[0].replica.as_ref().expect("it runs");
    let admin = replica.admin();
    let within = Duration::from_secs(30);
    // The second newcomer takes the place of the first, whose address nobody was told but by the node table.
    for old in [2, 3] {
        let new = cluster.add();
        cluster.start(new).await;
        let names = [old, new].map(|index| cluster.places[index].name.clone());
        while admin.replace(&names[0], &names[1], within).await.is_err() {
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
        let ended = Arc::clone(&cluster.places[old].ended);
        while ended.lock().expect("a list").is_empty() {
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
        cluster.stop(old).await;
    }
    let gone = cluster.address(3);
    // Whatever was under way to it is over.
    tokio::time::sleep(Duration::from_secs(10)).await;
    let before = cluster.net.asked(&gone);
    tokio::time::sleep(Duration::from_secs(60)).await;
    assert_eq!(cluster.net.asked(&gone), before);
}

/// It runs on, and nobody sends it anything: readers at it would wait for ever.
#[tokio::test(start_paused = true)]
async fn who_is_replaced_while_it_is_cut_off_learns_it_afterwards() {
    // One of them leads.
    for old in 0..3 {
        let mut cluster = Cluster::new(3, 5);
        cluster.start_all().await;
        for index in 0..3 {
            cluster.served(index).await;
        }
        let (new, other) = (cluster.add(), (old + 1) % 3);
        let (old_name, new_name) = (cluster.places[old].name.clone(), "n4");
        for index in (0..=new).filter(|index| *index != old) {
            let (cut, from) = (cluster.address(old), cluster.address(index));
            cluster.net.cut(&cut, &from);
            cluster.net.cut(&from, &cut);
        }
        cluster.start(new).await;
        let replica = cluster.places[other].replica.as_ref().expect("it runs");
        let admin = replica.admin();
        let is = async |standing: Standing| {
            let status = admin.status(Duration::from_secs(5)).await;
            let mut members = status.expect("it has a cluster").members.into_iter();
            members.any(|one| one.name == new_name && one.standing == standing)
        };
        let within = Duration::from_secs(30);
        while admin.replace(&old_name, new_name, within).await.is_err() {
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
        while !is(Standing::Voter).await {
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
        tokio::time::sleep(Duration::from_secs(60)).await;
        cluster.net.heal();
        tokio::time::sleep(Duration::from_secs(150)).await;
        let ended = std::mem::take(&mut *cluster.places[old].ended.lock().expect("a list"));
        let is_told = |why: &String| why.contains("was replaced");
        assert!(ended.iter().any(is_told), "{old_name}: {ended:?}");
        cluster.assert_nobody_ended();
    }
}

/// Another member is down: without the vote of the one that is replaced nothing could be stored, and nobody take its place.
#[tokio::test(start_paused = true)]
async fn who_is_replaced_goes_on_until_its_successor_has_everything() {
    let mut cluster = Cluster::new(3, 6);
    cluster.shards = 2;
    cluster.start_all().await;
    for index in 0..3 {
        cluster.served(index).await;
    }
    let busy = ChannelName::parse("/a").expect("a name").hash64() % 2;
    let quiet = ShardId::new(u16::from(busy == 0));
    let mut reading = cluster.log(2).follow(quiet);
    let new = cluster.add();
    cluster.start(new).await;
    let replica = cluster.places[0].replica.as_ref().expect("it runs");
    let admin = replica.admin();
    let learns = async || {
        let status = admin.status(Duration::from_secs(5)).await;
        let status = status.expect("it has a cluster");
        let mut members = status.members.iter();
        let learner = members.any(|one| one.name == "n4" && one.standing == Standing::Learner);
        learner && !status.notices.iter().any(|one| one.contains("under way"))
    };
    while !learns().await {
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    cluster.stop(1).await;
    // What has no event in it still arrives there.
    let address = cluster.address(new);
    cluster.net.slow_down(&address, Duration::from_secs(3_600));
    for _ in 0..1_100 {
        cluster.publish(0, 1_100).await;
    }
    let within = Duration::from_secs(30);
    while admin.replace("n3", "n4", within).await.is_err() {
        tokio::time::sleep(Duration::from_secs(1)).await;
    }

    let ended = Arc::clone(&cluster.places[2].ended);
    let ended = || std::mem::take(&mut *ended.lock().expect("a list"));
    let left = async { while reading.next().await.is_ok() {} };
    let left = tokio::time::timeout(Duration::from_secs(60), left).await;
    assert!(left.is_ok(), "nothing of a shard comes that was moved");
    let replaced = cluster.places[2].replica.as_ref().expect("it runs");
    let replaced = tokio::time::timeout(Duration::from_secs(1), replaced.replaced());
    replaced.await.expect("its readers are sent elsewhere");
    tokio::time::sleep(Duration::from_secs(60)).await;
    assert_eq!(ended(), Vec::<String>::new());
    cluster.publish(0, 10).await;
    // Nor does it end when it is started again.
    cluster.stop(2).await;
    cluster.start(2).await;
    while publish(&cluster, 0, "/a", "x").await.is_err() {
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    tokio::time::sleep(Duration::from_secs(60)).await;
    assert_eq!(ended(), Vec::<String>::new());

    cluster.net.heal();
    let told = tokio::time::timeout(Duration::from_secs(120), async {
        loop {
            tokio::time::sleep(Duration::from_millis(100)).await;
            if let Some(why) = ended().pop() {
                return why;
            }
        }
    });
    let told = told.await.expect("its place is taken");
    assert!(told.contains("was replaced"), "{told}");
    cluster.publish(0, 10).await;
    ended();
    cluster.assert_nobody_ended();
}

#[tokio::test(start_paused = true)]
async fn what_was_acknowledged_survives_the_loss_of_power_everywhere() {
    for seed in 10..14 {
        let mut cluster = Cluster::new(3, seed);
        cluster.start_all().await;
        for number in 1..=20 {
            let index = number as usize % 3;
            assert_eq!(publish(&cluster, index, "/a", "x").await, Ok(number));
        }
        for index in 0..3 {
            cluster.cut_power(index).await;
        }
        cluster.start_all().await;
        let next = publish(&cluster, 0, "/a", "x").await;
        assert_eq!(next, Ok(21), "seed {seed}");
        cluster.assert_nobody_ended();
    }
}

#[tokio::test(start_paused = true)]
async fn any_one_of_three_may_die() {
    for seed in 20..22 {
        let mut cluster = Cluster::new(3, seed);
        cluster.start_all().await;
        let mut next = 1;
        for round in 0..6 {
            let victim = round % 3;
            assert_eq!(publish(&cluster, victim, "/a", "x").await, Ok(next));
            cluster.cut_power(victim).await;
            let other = (victim + 1) % 3;
            assert_eq!(publish(&cluster, other, "/a", "x").await, Ok(next + 1));
            next += 2;
            cluster.start(victim).await;
        }
        cluster.assert_nobody_ended();
    }
}

#[tokio::test(start_paused = true)]
async fn a_lost_log_is_a_damaged_disk() {
    let mut cluster = Cluster::new(3, 30);
    cluster.start_all().await;
    assert_eq!(publish(&cluster, 0, "/a", "x").await, Ok(1));
    cluster.stop(1).await;
    let disk = Arc::clone(&cluster.places[1].disk);
    let below = |directory: &str| -> Vec<PathBuf> {
        let files = disk.files().into_iter().map(|(path, _)| path);
        files.filter(|path| path.starts_with(directory)).collect()
    };
    for path in below("/data/node/log") {
        disk.remove(&path).expect("it is there");
    }
    cluster.start(1).await;
    // Its identity has acknowledged what this disk does not have: it votes no more, and a new node begins.
    assert!(!below("/data/node.damaged-1").is_empty());
    assert_eq!(publish(&cluster, 1, "/a", "y").await, Ok(2));
    cluster.assert_nobody_ended();
}

/// Whoever subscribes asks how far a shard is.
#[tokio::test(start_paused = true)]
async fn who_has_asked_a_leader_that_is_cut_off_asks_the_next_one() {
    let mut cluster = Cluster::new(3, 6);
    cluster.start_all().await;
    for index in 0..3 {
        cluster.served(index).await;
    }
    let old = cluster.leader().await;
    for index in (0..3).filter(|index| *index != old) {
        // Questions still reach it, and nothing comes back.
        let (from, to) = (cluster.address(old), cluster.address(index));
        cluster.net.cut(&from, &to);
    }
    let log = cluster.log((old + 1) % 3);
    let head = log.barrier(ShardId::new(0), Duration::from_secs(2)).await;
    assert!(head.is_ok(), "{head:?}");
    cluster.assert_nobody_ended();
}
