//! Leaderships are spread with few elections, and only a replica that has lost one is passed over.

use std::{sync::atomic::Ordering, time::Duration};

use futures_util::future::join_all;
use tokio::time::{Instant, sleep, timeout};

use crate::{
    cluster::{self, Cluster, Place, logged::Logged, offers::Fate},
    slow_elections::{delay_all_syncs, end, publish_steadily, stores_soon},
};

/// Of the warning that a pause begins.
const PAUSE: &str = "has not won the leadership";
/// Less than the shortest pause; enough for two moves and a look that came too early.
const NO_PAUSE: Duration = Duration::from_secs(17);

/// Three replicas of three shards that have just begun to serve.
async fn three_shards(seed: u64) -> Cluster {
    let mut cluster = Cluster::new(3, seed);
    cluster.shards = 3;
    cluster.start_all().await;
    cluster.served(0).await;
    cluster
}

/// Whether `witness` sees within [`NO_PAUSE`] that `node` `leads` some group, or none.
async fn sees_soon(cluster: &Cluster, witness: usize, node: usize, leads: bool) -> bool {
    let name = &cluster.places[node].name;
    let seeing = async {
        while cluster
            .leaders(witness)
            .await
            .iter()
            .any(|it| it.0 == *name)
            != leads
        {
            sleep(Duration::from_millis(50)).await;
        }
    };
    timeout(NO_PAUSE, seeing).await.is_ok()
}

/// Who leads `group`, once somebody does in a later term than this one.
async fn winner(cluster: &Cluster, group: usize, term: u64) -> String {
    let winning = async {
        loop {
            match cluster.leaders(0).await.swap_remove(group) {
                (leader, its) if !leader.is_empty() && its > term => return leader,
                _ => sleep(Duration::from_millis(50)).await,
            }
        }
    };
    let won = timeout(Duration::from_secs(30), winning).await;
    won.expect("the election ends")
}

async fn name_of(cluster: &Cluster, id: u64) -> String {
    let admin = cluster.replica(0).admin();
    let status = admin.status(Duration::from_secs(5)).await;
    let mut members = status.expect("it has a cluster").members.into_iter();
    members.find(|it| it.id == id).expect("a member").name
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
            let cluster = three_shards(seed).await;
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
        let pauses = Logged::with(PAUSE);
        let cluster = three_shards(seed).await;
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
        assert!(pauses.count() >= 2, "{case}");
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
        for round in 0..4 {
            cluster.replica(2).hand_over(Duration::from_secs(3)).await;
            cluster.stop(2).await;
            let case = format!("seed {seed}, round {round}");
            assert!(sees_soon(&cluster, 0, 2, false).await, "{case}");
            cluster.start(2).await;
            assert!(sees_soon(&cluster, 0, 2, true).await, "{case}");
        }
        end(cluster).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_successor_that_is_lost_during_a_move_is_not_waited_for_and_leads_once_it_is_back() {
    for seed in cluster::seeds(137..140) {
        let mut cluster = three_shards(seed).await;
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
async fn a_replica_is_not_passed_over_for_an_offer_that_a_lost_leader_never_made() {
    // In some of them it is asked before it is missed.
    for (seed, lost_after_ms) in (140..).zip((0..5_000).step_by(200)) {
        let pauses = Logged::with(PAUSE);
        let cluster = three_shards(seed).await;
        let leaders = cluster.leaders(0).await;
        let (meta, most) = (&leaders[0].0, &leaders[3].0);
        assert_ne!(meta, most, "seed {seed}");
        sleep(Duration::from_millis(lost_after_ms)).await;
        cluster.net.silence(&format!("{most}:7400"));
        sleep(NO_PAUSE).await;
        assert_eq!(pauses.count(), 0, "seed {seed}");
        end(cluster).await;
    }
}

#[tokio::test(start_paused = true)]
async fn an_offer_that_is_lost_is_waited_for_and_then_made_again() {
    for seed in cluster::seeds(168..171) {
        let cluster = three_shards(seed).await;
        let before = cluster.leaders(0).await;
        cluster.net.offers.plan(Fate::Lost);
        cluster.net.offers.sent().await;
        sleep(NO_PAUSE).await;
        assert_eq!(cluster.leaders(0).await, before, "seed {seed}");
        sleep(NO_PAUSE).await;
        let after = cluster.leaders(0).await;
        assert!(is_spread(&cluster, &after), "seed {seed}: {after:?}");
        end(cluster).await;
    }
}

#[tokio::test(start_paused = true)]
async fn an_offer_that_is_refused_is_not_waited_for() {
    for seed in cluster::seeds(175..178) {
        let cluster = three_shards(seed).await;
        cluster.net.offers.plan(Fate::Refused);
        cluster.net.offers.sent().await;
        sleep(NO_PAUSE).await;
        let after = cluster.leaders(0).await;
        assert!(is_spread(&cluster, &after), "seed {seed}: {after:?}");
        end(cluster).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_replica_is_not_passed_over_where_the_leader_has_chosen_another_successor() {
    for seed in cluster::seeds(171..175) {
        // The offer comes behind that hand-over, or in the middle of it.
        for (sync_ms, late_ms) in [(0, 1_500), (400, 200)] {
            let pauses = Logged::with(PAUSE);
            let cluster = three_shards(seed).await;
            let before = cluster.leaders(0).await;
            let most = cluster.places.iter().position(|it| it.name == before[3].0);
            let moved = (1..=3).find(|group| before[*group].0 == before[3].0);
            let moved = moved.expect("it leads a shard");
            delay_all_syncs(&cluster, sync_ms);
            let late = Fate::Late(Duration::from_millis(late_ms));
            cluster.net.offers.plan(late);
            let offered = name_of(&cluster, cluster.net.offers.sent().await).await;
            let most = cluster.replica(most.expect("a leader"));
            most.hand_over(Duration::from_secs(5)).await;
            let chosen = winner(&cluster, moved, before[moved].1).await;
            let case = format!("seed {seed}, {sync_ms} ms");
            assert_ne!(chosen, offered, "{case}");
            sleep(NO_PAUSE).await;
            assert_eq!(pauses.count(), 0, "{case}");
            end(cluster).await;
        }
    }
}

/// A replica that is given one shard too many has to give one up again.
#[tokio::test(start_paused = true)]
async fn no_shard_is_moved_while_the_election_of_the_last_move_goes_on() {
    for seed in cluster::seeds(165..168) {
        // The next look comes before the winner is heard, or before its vote is synced.
        let answered = [1_000, 1_300, 1_600, 1_900].map(|ms| (ms, false));
        for (sync_ms, is_answer_lost) in answered.into_iter().chain([(1_900, true)]) {
            let case = format!("seed {seed}, {sync_ms} ms, {is_answer_lost}");
            let cluster = three_shards(seed).await;
            if is_answer_lost {
                cluster.net.offers.plan(Fate::AnswerLost);
            }
            let (name, _) = cluster.leaders(0).await.swap_remove(0);
            let meta = cluster.places.iter().position(|it| it.name == name);
            let meta = meta.expect("a leader");
            let shards = async || cluster.leaders(meta).await.split_off(1);
            // Of each shard, the last term in which it was seen with a leader.
            let mut led = Vec::from_iter(shards().await.iter().map(|it| it.1));
            delay_all_syncs(&cluster, sync_ms);
            let channels = cluster.channel_of_each_shard();
            join_all(channels.iter().map(|it| cluster.publish_to(0, it, 10))).await;
            let (began, mut most) = (Instant::now(), 0);
            while !is_spread(&cluster, &cluster.leaders(0).await) {
                assert!(began.elapsed() < Duration::from_secs(120), "{case}");
                let (now, mut electing) = (shards().await, 0);
                for ((leader, term), led) in now.iter().zip(&mut led) {
                    match leader.is_empty() {
                        true => electing += usize::from(term > led),
                        false => *led = *term,
                    }
                }
                most = most.max(electing);
                let won = now.iter().filter(|it| it.1 > 1 && !it.0.is_empty());
                let winners = Vec::from_iter(won.map(|it| &it.0));
                assert!(
                    !matches!(winners[..], [one, other] if one == other),
                    "{case}: {now:?}"
                );
                sleep(Duration::from_millis(50)).await;
            }
            assert_eq!(most, 1, "elections at once, {case}");
            assert_eq!(cluster.net.offers.is_sent(), is_answer_lost, "{case}");
            end(cluster).await;
        }
    }
}

/// Leaders stay with syncs of this length, but none is elected.
const NO_ELECTION_MS: u64 = 3_500;

/// Three shards, of which one has been moved a minute ago. Who led before, and the groups that have no leader now.
async fn after_a_move_that_nobody_wins(seed: u64) -> (Cluster, Vec<(String, u64)>, Vec<usize>) {
    let cluster = three_shards(seed).await;
    let before = cluster.leaders(0).await;
    delay_all_syncs(&cluster, NO_ELECTION_MS);
    sleep(Duration::from_secs(65)).await;
    let after = cluster.leaders(0).await;
    let moved = (0..after.len()).filter(|group| after[*group] != before[*group]);
    let moved = moved.collect();
    (cluster, before, moved)
}

#[tokio::test(start_paused = true)]
async fn an_election_that_does_not_end_costs_no_second_shard_its_leader() {
    for seed in cluster::seeds(178..181) {
        let (cluster, before, moved) = after_a_move_that_nobody_wins(seed).await;
        assert_eq!(moved.len(), 1, "seed {seed}: {moved:?} of {before:?}");
        assert_eq!(cluster.leaders(0).await[moved[0]].0, "", "seed {seed}");
        delay_all_syncs(&cluster, 0);
        sleep(Duration::from_secs(60)).await;
        let after = cluster.leaders(0).await;
        assert!(is_spread(&cluster, &after), "seed {seed}: {after:?}");
        end(cluster).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_replica_that_loses_a_long_election_is_passed_over() {
    for seed in cluster::seeds(181..184) {
        let pauses = Logged::with(PAUSE);
        let (cluster, before, moved) = after_a_move_that_nobody_wins(seed).await;
        let has_led = |place: &&Place| before.iter().any(|it| it.0 == place.name);
        for place in cluster.places.iter().filter(has_led) {
            place.hang.delay_syncs(0);
        }
        let won = winner(&cluster, moved[0], before[moved[0]].1).await;
        assert!(before.iter().any(|it| it.0 == won), "seed {seed}: {won}");
        // One look, and too little for the next one.
        sleep(Duration::from_millis(5_500)).await;
        assert_eq!(pauses.count(), 1, "seed {seed}");
        end(cluster).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_busy_cluster_keeps_its_leaders_while_its_disks_are_too_slow_for_an_election() {
    for seed in cluster::seeds(184..187) {
        // After the restart meta is due to move among two shards, and a shard among three.
        for (shards, restarted, are_hidden) in [(2, 0, false), (3, 1, false), (3, 1, true)] {
            let mut cluster = Cluster::new(3, seed);
            cluster.shards = shards;
            cluster.start_all().await;
            cluster.served(0).await;
            sleep(NO_PAUSE).await;
            if are_hidden {
                cluster.net.offers.hide_disks();
            }
            let other = (restarted + 1) % 3;
            let case = format!("seed {seed}, {shards}, {are_hidden}");
            let leaving = cluster.replica(restarted);
            leaving.hand_over(Duration::from_secs(3)).await;
            cluster.stop(restarted).await;
            // The other two share what it has left.
            sleep(NO_PAUSE).await;
            delay_all_syncs(&cluster, NO_ELECTION_MS);
            cluster.places[restarted].hang.delay_syncs(0);
            // They learn of their disks by using them, whether that publish is in time or not.
            cluster.stores(other).await;
            let before = cluster.leaders(other).await;
            cluster.start(restarted).await;
            // The other shards are quiet.
            let channel = cluster.channel_of_each_shard().pop().expect("a shard");
            for _ in 0..12 {
                let published = cluster.publish_to(other, &channel, 10).await;
                assert!(published.is_ok(), "{case}: {published:?}");
            }
            assert_eq!(cluster.leaders(other).await, before, "{case}");
            delay_all_syncs(&cluster, 0);
            // Nothing is written that would tell of it.
            sleep(NO_PAUSE).await;
            assert!(sees_soon(&cluster, other, restarted, true).await, "{case}");
            end(cluster).await;
        }
    }
}

/// Three shards among two replicas, after the third has left. Who leads meta, who the other is, and who has left.
async fn after_one_has_left(seed: u64, left: usize) -> (Cluster, [usize; 3]) {
    let mut cluster = three_shards(seed).await;
    sleep(NO_PAUSE).await;
    cluster
        .replica(left)
        .hand_over(Duration::from_secs(3))
        .await;
    cluster.stop(left).await;
    sleep(NO_PAUSE).await;
    let [one, other] = [1, 2].map(|step| (left + step) % 3);
    let leads_meta = cluster.leaders(one).await[0].0 == cluster.places[one].name;
    match leads_meta {
        true => (cluster, [one, other, left]),
        false => (cluster, [other, one, left]),
    }
}

/// Publishes to one shard at `node` until `condition` has come.
async fn publishing_until<T>(
    cluster: &Cluster,
    node: usize,
    condition: impl Future<Output = T>,
) -> T {
    let channel = cluster.channel_of_each_shard().pop().expect("a shard");
    let publishing = async {
        loop {
            let published = cluster.publish_to(node, &channel, 10).await;
            assert!(published.is_ok(), "{published:?}");
            sleep(Duration::from_millis(100)).await;
        }
    };
    tokio::select! {
        biased;
        came = condition => came,
        never = publishing => never,
    }
}

#[tokio::test(start_paused = true)]
async fn a_quick_leader_of_meta_moves_nothing_while_the_other_disks_are_slow() {
    for seed in cluster::seeds(187..189) {
        for left in 0..3 {
            let (mut cluster, [meta, other, left]) = after_one_has_left(seed, left).await;
            for slow in [other, left] {
                cluster.places[slow].hang.delay_syncs(NO_ELECTION_MS);
            }
            let before = cluster.leaders(meta).await;
            cluster.start(left).await;
            publishing_until(&cluster, meta, sleep(Duration::from_secs(120))).await;
            let case = format!("seed {seed}, {left}");
            assert_eq!(cluster.leaders(meta).await, before, "{case}");
            delay_all_syncs(&cluster, 0);
            sleep(NO_PAUSE).await;
            assert!(sees_soon(&cluster, meta, left, true).await, "{case}");
            end(cluster).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn leaderships_are_spread_where_only_the_leader_of_meta_has_a_slow_disk() {
    for seed in cluster::seeds(189..191) {
        for left in 0..3 {
            let (mut cluster, [meta, other, left]) = after_one_has_left(seed, left).await;
            cluster.places[meta].hang.delay_syncs(NO_ELECTION_MS);
            publishing_until(&cluster, other, sleep(Duration::from_secs(10))).await;
            cluster.start(left).await;
            let spreading = async {
                cluster.served(left).await;
                sees_soon(&cluster, other, left, true).await
            };
            let leads = publishing_until(&cluster, other, spreading).await;
            assert!(leads, "seed {seed}, {left}");
            end(cluster).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_replica_that_is_too_slow_to_win_costs_no_election() {
    for seed in cluster::seeds(191..193) {
        for left in 0..3 {
            let (mut cluster, [meta, _, left]) = after_one_has_left(seed, left).await;
            cluster.places[left].hang.delay_syncs(NO_ELECTION_MS);
            let before = cluster.leaders(meta).await;
            cluster.start(left).await;
            publishing_until(&cluster, meta, sleep(Duration::from_secs(120))).await;
            let case = format!("seed {seed}, {left}");
            assert_eq!(cluster.leaders(meta).await, before, "{case}");
            delay_all_syncs(&cluster, 0);
            sleep(NO_PAUSE).await;
            assert!(sees_soon(&cluster, meta, left, true).await, "{case}");
            end(cluster).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn leaderships_are_spread_among_replicas_that_refuse_the_question_about_their_disks() {
    for seed in cluster::seeds(193..196) {
        let cluster = three_shards(seed).await;
        cluster.net.offers.hide_disks();
        sleep(NO_PAUSE).await;
        let after = cluster.leaders(0).await;
        assert!(is_spread(&cluster, &after), "seed {seed}: {after:?}");
        assert!(cluster.net.offers.hidden() > 0, "seed {seed}");
        end(cluster).await;
    }
}

#[tokio::test(start_paused = true)]
async fn no_move_counts_on_the_vote_of_an_old_copy() {
    for seed in cluster::seeds(196..199) {
        let mut cluster = three_shards(seed).await;
        cluster.stop(2).await;
        let copy = cluster.places[2].disk.copy();
        cluster.start(2).await;
        cluster.served(2).await;
        cluster.stop(2).await;
        cluster.places[2].disk = copy;
        cluster.start(2).await;
        // A replica whose clock is wrong leaves its shards to the other, once they are published to.
        let ahead_ms = &cluster.places[1].ahead_ms;
        sleep(NO_PAUSE).await;
        ahead_ms.store(3_600_000, Ordering::Relaxed);
        assert!(cluster.stores(0).await, "seed {seed}");
        sleep(NO_PAUSE).await;
        assert!(cluster.stores(0).await, "seed {seed}");
        let shards = cluster.leaders(0).await.split_off(1);
        let name = &cluster.places[0].name;
        assert!(
            shards.iter().all(|it| it.0 == *name),
            "seed {seed}: {shards:?}"
        );
        cluster.places[0].hang.delay_syncs(NO_ELECTION_MS);
        publishing_until(&cluster, 0, sleep(Duration::from_secs(10))).await;
        let before = cluster.leaders(0).await;
        ahead_ms.store(0, Ordering::Relaxed);
        publishing_until(&cluster, 0, sleep(Duration::from_secs(60))).await;
        assert_eq!(cluster.leaders(0).await, before, "seed {seed}");
        delay_all_syncs(&cluster, 0);
        sleep(2 * NO_PAUSE).await;
        let shards = cluster.leaders(0).await.split_off(1);
        assert!(shards.iter().any(|it| it.0 != *name), "seed {seed}");
        end(cluster).await;
    }
}
