//! Changes of leader that take seconds, because each vote waits for a slow disk; and that quick disks do not wait so long.

use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::{Instant, sleep, timeout};

use crate::cluster::{self, Cluster};

fn delay_all_syncs(cluster: &Cluster, ms: u64) {
    for place in &cluster.places {
        place.hang.delay_syncs(ms);
    }
}

/// Its replicas would go on working beside those of the next case.
async fn end(mut cluster: Cluster) {
    for node in 0..cluster.places.len() {
        if cluster.places[node].replica.is_some() {
            cluster.cut_power(node).await;
        }
    }
}

/// Publishes 500 events at `node` within 10 s, of which none waits for another; their offsets.
async fn publish_steadily(cluster: &Cluster, node: usize, channel: &str) -> Vec<u64> {
    let publishes = (0..500).map(async |number| {
        sleep(Duration::from_millis(20 * number)).await;
        let published = cluster.publish_to(node, channel, 10).await;
        published.expect("it is stored")
    });
    join_all(publishes).await
}

/// Whether each replica is among the `leaders` of the shards, which come behind that of meta.
fn is_spread(cluster: &Cluster, leaders: &[(String, u64)]) -> bool {
    let leads = |name: &String| leaders[1..].iter().any(|(leader, _)| leader == name);
    cluster.places.iter().all(|place| leads(&place.name))
}

/// Where another than the chosen replica wins, the leaderships are still uneven, and the next move stops publishers again.
#[tokio::test(start_paused = true)]
async fn spreading_moves_no_shard_twice() {
    for seed in cluster::seeds(120..123) {
        for (sync_ms, is_busy) in [(400, false), (400, true), (700, true)] {
            let mut cluster = Cluster::new(3, seed);
            cluster.shards = 3;
            cluster.start_all().await;
            cluster.served(0).await;
            let before = cluster.leaders(0).await;
            assert!(!is_spread(&cluster, &before), "{before:?}");
            delay_all_syncs(&cluster, sync_ms);
            let mut channels = cluster.channel_of_each_shard();
            // A node learns of its disk by using it.
            join_all(channels.iter().map(|it| cluster.publish_to(0, it, 10))).await;
            channels.retain(|_| is_busy);
            for _ in 0..3 {
                let publishers = channels.iter().map(|it| publish_steadily(&cluster, 0, it));
                tokio::join!(join_all(publishers), sleep(Duration::from_secs(10)));
            }
            let after = cluster.leaders(0).await;
            let case = format!("seed {seed}, {sync_ms} ms, {is_busy}: {after:?}");
            assert!(is_spread(&cluster, &after), "{case}");
            for ((_, before), (_, after)) in before.iter().zip(&after).skip(1) {
                assert!(*after <= before + 1, "{case}");
            }
            end(cluster).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn publishes_keep_their_order_through_a_hand_over() {
    for seed in cluster::seeds(123..126) {
        for sync_ms in [400, 700] {
            let cluster = Cluster::three(seed).await;
            let (leader, term) = (cluster.leader().await, cluster.term().await);
            delay_all_syncs(&cluster, sync_ms);
            let handing_over = async {
                sleep(Duration::from_secs(2)).await;
                let leader = cluster.replica(leader);
                leader.hand_over(Duration::from_secs(5)).await;
            };
            let publishers = (0..3).map(|node| publish_steadily(&cluster, node, "/a"));
            let (all, ()) = tokio::join!(join_all(publishers), handing_over);
            assert!(cluster.term().await > term);
            for (node, offsets) in all.iter().enumerate() {
                assert!(offsets.is_sorted(), "seed {seed}, {sync_ms} ms, at {node}");
            }
            end(cluster).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn publishes_keep_their_order_where_the_leader_is_lost() {
    for seed in cluster::seeds(126..129) {
        for sync_ms in [400, 700] {
            let cluster = Cluster::three(seed).await;
            let leader = cluster.leader().await;
            delay_all_syncs(&cluster, sync_ms);
            let others = [1, 2].map(|step| (leader + step) % 3);
            let losing = async {
                sleep(Duration::from_secs(2)).await;
                cluster.net.unplug(&cluster.address(leader));
                for other in others {
                    cluster.cut_between(leader, other);
                }
            };
            let publishers = others.map(|node| publish_steadily(&cluster, node, "/a"));
            let (all, ()) = tokio::join!(join_all(publishers), losing);
            for (node, offsets) in others.iter().zip(all) {
                assert!(offsets.is_sorted(), "seed {seed}, {sync_ms} ms, at {node}");
            }
            end(cluster).await;
        }
    }
}

/// How long each publish took, of one every 100 ms to each shard at `node` for so many `seconds`.
async fn waits_of_publishes(cluster: &Cluster, node: usize, seconds: u64) -> Vec<Duration> {
    let channels = cluster.channel_of_each_shard();
    let publish = async |number: u64, channel: &String| {
        sleep(Duration::from_millis(100 * number)).await;
        let began = Instant::now();
        let published = cluster.publish_to(node, channel, 10).await;
        published.expect("it is stored");
        began.elapsed()
    };
    let each = (0..10 * seconds).flat_map(|number| channels.iter().map(move |it| (number, it)));
    join_all(each.map(|(number, channel)| publish(number, channel))).await
}

#[tokio::test(start_paused = true)]
async fn a_replica_whose_disk_alone_is_slow_is_offered_a_shard_ever_less_often() {
    for seed in cluster::seeds(129..132) {
        let mut cluster = Cluster::new(3, seed);
        cluster.shards = 3;
        cluster.start_all().await;
        cluster.served(0).await;
        let before = cluster.leaders(0).await;
        let leads_none = |node: &usize| before.iter().all(|it| it.0 != cluster.places[*node].name);
        let slow = (0..3).find(leads_none).expect("they are not spread yet");
        cluster.places[slow].hang.delay_syncs(1_500);
        let quick = (slow + 1) % 3;
        let waits = waits_of_publishes(&cluster, quick, 90).await;
        let after = cluster.leaders(quick).await;
        let case = format!("seed {seed}: {before:?}, then {after:?}");
        let terms = |leaders: &[(String, u64)]| leaders[1..].iter().map(|it| it.1).sum::<u64>();
        // Each of the two others has its own pauses. Without them there is an election every 5 s.
        assert!(terms(&after) <= terms(&before) + 8, "{case}");
        // The quick voter does not wait for the slow successor.
        let longest = waits.into_iter().max().expect("some");
        assert!(longest < Duration::from_secs(1), "{case}: {longest:?}");
        cluster.places[slow].hang.delay_syncs(0);
        sleep(Duration::from_secs(100)).await;
        let after = cluster.leaders(quick).await;
        assert!(is_spread(&cluster, &after), "seed {seed}: {after:?}");
        end(cluster).await;
    }
}

/// As where its disk fills up, or it is restarted, just after it has won.
#[tokio::test(start_paused = true)]
async fn a_replica_that_soon_gives_up_what_it_has_won_is_not_passed_over() {
    for seed in cluster::seeds(134..137) {
        let mut cluster = Cluster::spread(3, seed).await;
        let name = cluster.places[2].name.clone();
        for round in 0..4 {
            cluster.replica(2).hand_over(Duration::from_secs(3)).await;
            cluster.stop(2).await;
            cluster.start(2).await;
            let leading = async {
                while cluster.leaders(0).await.iter().all(|it| it.0 != name) {
                    sleep(Duration::from_millis(50)).await;
                }
            };
            // Two moves and a look that came too early; less than a pause.
            let led = timeout(Duration::from_secs(17), leading).await;
            assert!(led.is_ok(), "seed {seed}, round {round}");
        }
        end(cluster).await;
    }
}

/// Asserts that `node` has a publish stored in each shard sooner than a successor is waited for.
async fn stores_soon(cluster: &Cluster, node: usize, case: &str) {
    let stored = timeout(Duration::from_millis(1_200), cluster.stores(node)).await;
    assert_eq!(stored, Ok(true), "{case}");
}

#[tokio::test(start_paused = true)]
async fn a_successor_that_is_lost_during_a_move_is_not_waited_for_and_leads_once_it_is_back() {
    for seed in cluster::seeds(137..140) {
        let mut cluster = Cluster::new(3, seed);
        cluster.shards = 3;
        cluster.start_all().await;
        cluster.served(0).await;
        let leading_none = async || {
            let leaders = cluster.leaders(0).await;
            let leads = |name: &String| leaders[1..].iter().any(|(leader, _)| leader == name);
            Vec::from_iter((0..3).filter(|node| !leads(&cluster.places[*node].name)))
        };
        let successor = loop {
            match leading_none().await[..] {
                [] => panic!("the last move was missed"),
                [last] => break last,
                _ => sleep(Duration::from_millis(10)).await,
            }
        };
        // The next move waits for this disk, and publishes wait for the move.
        cluster.places[successor].hang.delay_syncs(1_500);
        let other = (successor + 1) % 3;
        let moving = async {
            let moment = Duration::from_millis(100);
            while timeout(moment, cluster.stores(other)).await.is_ok() {
                sleep(Duration::from_millis(10)).await;
            }
        };
        let moved = timeout(Duration::from_secs(6), moving).await;
        assert!(moved.is_ok(), "seed {seed}: no shard is being moved");
        cluster.net.unplug(&cluster.address(successor));
        stores_soon(&cluster, other, &format!("seed {seed}")).await;
        cluster.places[successor].hang.delay_syncs(0);
        cluster.cut_power(successor).await;
        cluster.start(successor).await;
        sleep(Duration::from_secs(35)).await;
        let after = cluster.leaders(other).await;
        assert!(is_spread(&cluster, &after), "seed {seed}: {after:?}");
        end(cluster).await;
    }
}

#[tokio::test(start_paused = true)]
async fn nobody_waits_for_the_successor_of_a_leader_whose_process_has_ended() {
    // One of them is the successor.
    for step in 1..5 {
        let mut cluster = Cluster::new(5, 132);
        cluster.shards = 1;
        cluster.start_all().await;
        cluster.served(0).await;
        let leader = cluster.leader().await;
        let slow = (leader + step) % 5;
        cluster.places[slow].hang.delay_syncs(2_000);
        let moment = Duration::from_millis(50);
        cluster.replica(leader).hand_over(moment).await;
        cluster.net.unplug(&cluster.address(slow));
        cluster.cut_power(leader).await;
        let other = (0..5).find(|it| ![leader, slow].contains(it));
        stores_soon(&cluster, other.expect("three"), &format!("step {step}")).await;
        end(cluster).await;
    }
}

#[tokio::test(start_paused = true)]
async fn news_of_a_hand_over_that_is_past_delay_no_election() {
    // One of them is not the successor.
    for step in [1, 2] {
        let cluster = Cluster::three(133).await;
        let old = cluster.leader().await;
        let late = (old + step) % 3;
        let (from, to) = (cluster.address(old), cluster.address(late));
        let delay = Duration::from_millis(200);
        cluster.net.queue_questions(&from, &to, delay);
        cluster.replica(old).hand_over(Duration::from_secs(3)).await;
        sleep(delay * 2).await;
        cluster.net.heal();
        let (new, term) = (cluster.leader().await, cluster.term().await);
        cluster.net.silence(&cluster.address(new));
        let third = 3 - old - new;
        stores_soon(&cluster, third, &format!("step {step}")).await;
        // The one that goes down stands only where the third has not in time.
        let (leader, now) = cluster.leaders(third).await.swap_remove(1);
        assert_eq!((&leader, now), (&cluster.places[third].name, term + 1));
        end(cluster).await;
    }
}
