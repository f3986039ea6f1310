//! A follower that commits do not wait for gets its entries together, until somebody needs it.

use std::time::Duration;

use futures_util::future::join_all;
use halley_log::Standing;
use halley_replica::Timing;
use halley_shard::{ChannelName, Interest, ShardId};
use tokio::time::{Instant, sleep};

use crate::{
    cluster::{self, Cluster},
    own_publishes::events,
};

const PUBLISHES: u64 = 50;
/// By how much a spare follower's entries may be late.
const PAUSE: Duration = Duration::from_millis(5);
/// How much longer its syncs take here, in milliseconds.
const SLOWER_MS: u64 = 1;
/// By how much one follower notices later than the other that the leader has ended.
const NOTICED_LATER: Duration = Duration::from_millis(3);
/// The messages and syncs of an election take 15 ms here. Waiting for a turn takes at least 6 more.
const ELECTED_WITHIN: Duration = Duration::from_millis(18);

/// So many replicas of one shard, and its leader.
async fn started(count: usize, seed: u64) -> (Cluster, usize) {
    let mut cluster = Cluster::new(count, seed);
    cluster.shards = 1;
    cluster.net.buffer();
    cluster.start_all().await;
    for index in 0..count {
        cluster.served(index).await;
    }
    let leader = cluster.leader().await;
    (cluster, leader)
}

/// Three replicas right after many publishes: the leader, the quicker follower, and the spare one.
async fn with_spare(seed: u64) -> (Cluster, [usize; 3]) {
    let (cluster, leader) = started(3, seed).await;
    let steps = [[0, 1, 2], [0, 2, 1]][usize::from(seed % 2 == 1)];
    let nodes @ [_, _, spare] = steps.map(|step| (leader + step) % 3);
    cluster.places[spare].hang.delay_syncs(SLOWER_MS);
    assert_is_spare(&cluster, leader, spare).await;
    (cluster, nodes)
}

async fn assert_is_spare(cluster: &Cluster, leader: usize, follower: usize) {
    let answers = answers_of(cluster, leader, follower).await;
    assert!(answers < PUBLISHES * 2 / 3, "{answers} answers");
}

async fn assert_gets_each_entry(cluster: &Cluster, leader: usize, follower: usize) {
    let answers = answers_of(cluster, leader, follower).await;
    assert!(answers >= PUBLISHES - 1, "{answers} answers");
}

/// How often `follower` answers the leader during [`PUBLISHES`] publishes.
async fn answers_of(cluster: &Cluster, leader: usize, follower: usize) -> u64 {
    let answers = || cluster.net.appends(&cluster.address(follower)).1;
    let before = answers();
    for _ in 0..PUBLISHES {
        cluster.publish(leader, 10).await;
    }
    answers() - before
}

async fn time_of_publish(cluster: &Cluster, node: usize) -> Duration {
    let began = Instant::now();
    cluster.publish(node, 10).await;
    began.elapsed()
}

/// Publishes until `spare` was not sent the newest event, whose offset this gives.
async fn leave_behind(cluster: &Cluster, leader: usize, spare: usize) -> u64 {
    let sent = || cluster.net.appends(&cluster.address(spare)).0;
    for _ in 0..PUBLISHES {
        let before = sent();
        let offset = cluster.publish(leader, 10).await;
        if sent() == before {
            return offset;
        }
    }
    panic!("it was sent each entry at once");
}

#[tokio::test(start_paused = true)]
async fn a_spare_follower_gets_the_last_entries_too() {
    let (cluster, [leader, _, spare]) = with_spare(110).await;
    let stored = leave_behind(&cluster, leader, spare).await;
    sleep(PAUSE).await;
    assert_eq!(events(&cluster, spare, Duration::ZERO).await, stored);
}

#[tokio::test(start_paused = true)]
async fn a_follower_that_was_read_lately_gets_each_entry_by_itself() {
    let (cluster, [leader, _, spare]) = with_spare(111).await;
    events(&cluster, spare, Duration::ZERO).await;
    let _until_it_has_said_so = answers_of(&cluster, leader, spare).await;
    assert_gets_each_entry(&cluster, leader, spare).await;
}

#[tokio::test(start_paused = true)]
async fn a_follower_with_subscribers_gets_each_entry_by_itself() {
    let (cluster, [leader, _, spare]) = with_spare(111).await;
    let mut following = cluster.log(spare).follow(ShardId::new(0));
    let channel = Interest::Channel(ChannelName::parse("/a").expect("a name"));
    following.interest(vec![channel], Vec::new());
    let mut reading = tokio::task::JoinSet::new();
    reading.spawn(async move { while following.next().await.is_ok() {} });
    // For so long any reading counts, also without subscribers.
    sleep(Duration::from_secs(10)).await;
    let _until_it_has_said_so = answers_of(&cluster, leader, spare).await;
    assert_gets_each_entry(&cluster, leader, spare).await;
}

#[tokio::test(start_paused = true)]
async fn only_one_publish_waits_for_the_spare_follower_when_another_disk_hangs() {
    // The leader's disk or the other follower's, at each point of a pause.
    for (hanging, before) in [0, 1]
        .into_iter()
        .flat_map(|it| [(it, 0), (it, 1), (it, 2)])
    {
        let (cluster, nodes @ [leader, ..]) = with_spare(112).await;
        let usual = time_of_publish(&cluster, leader).await + Duration::from_millis(SLOWER_MS);
        for _ in 0..before {
            cluster.publish(leader, 10).await;
        }
        cluster.places[nodes[hanging]].hang.set(true);
        for most in [usual + PAUSE, usual, usual, usual] {
            let took = time_of_publish(&cluster, leader).await;
            assert!(took <= most, "{hanging}, {before}: {took:?}, not {most:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn what_a_spare_follower_lacks_outlasts_the_leader_and_does_not_delay_the_next() {
    // Either follower may have the first turn, and either may notice first.
    for (seed, late) in cluster::seeds(113..119).flat_map(|seed| [(seed, 1), (seed, 2)]) {
        let (mut cluster, nodes @ [leader, quick, spare]) = with_spare(seed).await;
        let (from, to) = (cluster.address(nodes[late]), cluster.address(leader));
        cluster.net.queue_questions(&from, &to, NOTICED_LATER);
        let submitted = cluster.net.submitted(&cluster.address(quick));
        let stored = leave_behind(&cluster, leader, spare).await;
        let began = Instant::now();
        cluster.cut_power(leader).await;
        // The publish is sent on as soon as the winner is known.
        let elected = async {
            while cluster.net.submitted(&cluster.address(quick)) == submitted {
                assert!(began.elapsed() < ELECTED_WITHIN, "{seed}, {late}");
                sleep(Duration::from_millis(1)).await;
            }
        };
        let (offset, ()) = tokio::join!(cluster.publish(spare, 10), elected);
        assert_eq!(offset, stored + 1);
        let took = began.elapsed();
        assert!(took < Timing::default().election_min / 2, "{took:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn two_of_five_are_spare_and_what_one_lacks_outlasts_two_other_replicas() {
    for seed in cluster::seeds(120..124) {
        let (mut cluster, leader) = started(5, seed).await;
        let mut followers = [1, 2, 3, 4].map(|step| (leader + step) % 5);
        followers.rotate_left((seed % 4) as usize);
        let [lost, quick, spares @ ..] = followers;
        for spare in spares {
            cluster.places[spare].hang.delay_syncs(SLOWER_MS);
        }
        for spare in spares {
            assert_is_spare(&cluster, leader, spare).await;
        }
        for needed in [lost, quick] {
            assert_gets_each_entry(&cluster, leader, needed).await;
        }
        let stored = leave_behind(&cluster, leader, spares[0]).await;
        let began = Instant::now();
        cluster.cut_power(leader).await;
        cluster.cut_power(lost).await;
        assert_eq!(cluster.publish(spares[0], 10).await, stored + 1);
        let took = began.elapsed();
        assert!(took < Timing::default().election_min / 2, "{took:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_leader_hands_over_to_a_spare_follower_that_lacks_entries() {
    for seed in cluster::seeds(124..126) {
        let (cluster, [leader, quick, spare]) = with_spare(seed).await;
        let deadline = Duration::from_secs(3);
        // Whoever has handed over takes nothing.
        cluster.replica(quick).hand_over(deadline).await;
        let stored = leave_behind(&cluster, leader, spare).await;
        let publishing = async {
            for offset in (stored + 1)..=(stored + PUBLISHES) {
                let began = Instant::now();
                assert_eq!(cluster.publish(leader, 10).await, offset);
                let took = began.elapsed();
                assert!(took < Timing::default().election_min / 2, "{took:?}");
            }
        };
        tokio::join!(cluster.replica(leader).hand_over(deadline), publishing);
        assert_eq!(cluster.leader().await, spare);
    }
}

#[tokio::test(start_paused = true)]
async fn publishes_go_on_while_either_follower_is_replaced() {
    for old in [1, 2] {
        let (mut cluster, nodes @ [leader, ..]) = with_spare(126).await;
        let new = cluster.join(leader).await;
        assert_is_spare(&cluster, leader, nodes[2]).await;
        let replacing = async {
            cluster.replace(leader, nodes[old], new).await;
            cluster.wait_until_is(leader, new, Standing::Voter).await;
        };
        let publishing = async {
            loop {
                let took = time_of_publish(&cluster, leader).await;
                assert!(took < PAUSE * 2, "{old}: {took:?}");
            }
        };
        tokio::select! {
            biased;
            () = replacing => {}
            () = publishing => {}
        }
        cluster.stop(nodes[old]).await;
        let stored = cluster.publish(leader, 10).await;
        cluster.cut_power(leader).await;
        assert_eq!(cluster.publish(new, 10).await, stored + 1);
    }
}

#[tokio::test(start_paused = true)]
async fn a_spare_follower_has_a_burst_of_large_events_right_after_it() {
    let (cluster, [leader, _, spare]) = with_spare(127).await;
    let publisher = async |_| {
        for _ in 0..PUBLISHES / 2 {
            cluster.publish(leader, 256 * 1024).await;
        }
    };
    join_all((0..4).map(publisher)).await;
    sleep(PAUSE * 2).await;
    assert_eq!(cluster.lacks(leader, spare).await, 0);
}
