//! Replicas that all run, of which some do not reach some others: firewalls, names that lead elsewhere, broken links.

use std::time::Duration;

use halley_env::Rng as _;
use tokio::time::sleep;

use crate::cluster::{self, Cluster, Seeded};

/// By then, leaders have moved and are spread again.
const SETTLED: Duration = Duration::from_secs(30);

/// Who calls whom.
type Way = (usize, usize);

fn ways(count: usize) -> impl Iterator<Item = Way> {
    let all = (0..count).flat_map(move |from| (0..count).map(move |to| (from, to)));
    all.filter(|(from, to)| from != to)
}

fn refuse(cluster: &Cluster, refused: &[Way]) {
    for (from, to) in refused {
        let net = &cluster.net;
        net.refuse(&cluster.address(*from), &cluster.address(*to));
    }
}

/// Whether `node` is ready, and takes a publish for each shard.
async fn serves(cluster: &Cluster, node: usize) -> bool {
    cluster.is_ready(node) && cluster.stores(node).await
}

/// What is wrong while these ways are refused. Leaders must come to rest. Whoever reaches a majority and is in contact with all
/// the best connected replicas must serve, unless there may be a leader that reaches none of these: only among five.
async fn faults(count: usize, seed: u64, refused: &[Way]) -> Vec<String> {
    let in_contact = |a: usize, b: usize| !refused.contains(&(a, b)) && !refused.contains(&(b, a));
    let contacts = |node: usize| (0..count).filter(|other| in_contact(node, *other)).count();
    let most = (0..count).map(contacts).max().expect("there are nodes");
    if 2 * most <= count {
        return Vec::new();
    }
    let best: Vec<_> = (0..count).filter(|node| contacts(*node) == most).collect();
    let reaches = |from: usize, to: &usize| !refused.contains(&(from, *to));
    let reaches_most =
        |node: &usize| 2 * (0..count).filter(|to| reaches(*node, to)).count() > count;
    let mut serving: Vec<_> = (0..count).filter(reaches_most).collect();
    let finds_best = |node: &usize| best.iter().any(|best| reaches(*node, best));
    let all_find_best = serving.iter().all(finds_best);
    serving.retain(|node| all_find_best && best.iter().all(|best| in_contact(*node, *best)));
    assert!(count > 3 || serving.len() == most);

    let mut cluster = Cluster::spread(count, seed).await;
    refuse(&cluster, refused);
    sleep(SETTLED).await;
    let mut faults = Vec::new();
    let before = cluster.leaders(best[0]).await;
    for node in serving {
        if !serves(&cluster, node).await {
            faults.push(format!("{seed}: {node} does not serve without {refused:?}"));
        }
    }
    sleep(SETTLED / 2).await;
    if cluster.leaders(best[0]).await != before {
        faults.push(format!("{seed}: leaders keep moving without {refused:?}"));
    }
    cluster.net.heal();
    cluster.all_lead().await;
    cluster.assert_nobody_ended();
    for node in 0..count {
        cluster.cut_power(node).await;
    }
    faults
}

#[tokio::test(start_paused = true)]
async fn replicas_in_contact_serve_whichever_connections_are_refused() {
    let mut all = Vec::new();
    for chosen in 0..64 {
        let refused = ways(3).zip(0..).filter(|(_, bit)| chosen >> bit & 1 == 1);
        let refused: Vec<_> = refused.map(|(way, _)| way).collect();
        all.extend(faults(3, chosen, &refused).await);
    }
    assert!(all.is_empty(), "{all:#?}");
}

#[tokio::test(start_paused = true)]
async fn so_do_those_of_five() {
    let mut all = Vec::new();
    for seed in cluster::seeds(0..10) {
        let rng = Seeded::new(seed);
        let is_refused = |_: &Way| {
            let mut byte = [0];
            rng.fill(&mut byte);
            byte[0] < 56
        };
        let refused: Vec<_> = ways(5).filter(is_refused).collect();
        all.extend(faults(5, seed, &refused).await);
    }
    assert!(all.is_empty(), "{all:#?}");
}

#[tokio::test(start_paused = true)]
async fn all_serve_within_ten_seconds_of_a_link_between_two_breaking() {
    for (a, b) in ways(3) {
        let cluster = Cluster::spread(3, 70).await;
        cluster.net.cut(&cluster.address(a), &cluster.address(b));
        sleep(Duration::from_secs(9)).await;
        for node in 0..3 {
            let served = tokio::time::timeout(Duration::from_millis(300), serves(&cluster, node));
            assert_eq!(served.await, Ok(true), "{node} without {a} to {b}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_replica_that_is_not_reached_stays_unready_under_leaders_it_never_heard_of() {
    let mut cluster = Cluster::three(71).await;
    sleep(SETTLED).await;
    for other in [1, 2] {
        cluster.replica(other).hand_over(SETTLED).await;
    }
    refuse(&cluster, &[(1, 0), (2, 0)]);
    for other in [1, 2] {
        cluster.stop(other).await;
    }
    for other in [1, 2] {
        cluster.start(other).await;
    }
    sleep(SETTLED).await;
    assert!(serves(&cluster, 1).await && serves(&cluster, 2).await);
    let checks = cluster.replica(0).checks();
    assert!(!checks[0].ok, "{checks:?}");
    assert!(checks[0].detail.contains("do not reach it"), "{checks:?}");
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_is_not_reached_stays_where_nobody_else_has_a_majority() {
    let mut cluster = Cluster::spread(3, 72).await;
    cluster.stop(2).await;
    sleep(SETTLED).await;
    let own = async || {
        let mut leaders = cluster.leaders(0).await;
        leaders.retain(|(leader, _)| leader == "n1");
        leaders
    };
    let before = own().await;
    refuse(&cluster, &[(1, 0)]);
    sleep(SETTLED).await;
    let after = own().await;
    assert!(!before.is_empty());
    assert!(before.iter().all(|led| after.contains(led)), "{after:?}");
}

#[tokio::test(start_paused = true)]
async fn a_replica_that_ends_moves_no_leadership_but_its_own() {
    let mut cluster = Cluster::spread(3, 73).await;
    let before = cluster.leaders(0).await;
    cluster.cut_power(2).await;
    sleep(SETTLED).await;
    for (before, after) in before.iter().zip(cluster.leaders(0).await) {
        assert_eq!(*before == after, before.0 != "n3", "{before:?} {after:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn leaderships_are_spread_among_those_in_contact_with_all() {
    for seed in 74..77 {
        let cluster = Cluster::spread(5, seed).await;
        refuse(&cluster, &[(0, 1)]);
        sleep(SETTLED).await;
        let leaders = cluster.leaders(2).await;
        let led = |name| leaders.iter().filter(|(leader, _)| leader == name).count();
        let mut counts = ["n3", "n4", "n5"].map(led);
        counts.sort_unstable();
        assert_eq!(counts, [1, 2, 2], "{leaders:?}");
    }
}
