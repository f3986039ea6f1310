//! A node that still takes part in a shard, and no longer hears what the cluster decides.

use std::time::Duration;

use halley_log::{
    Standing,
    revocations::{Revocation, Revoked},
};
use halley_shard::level;
use tokio::time::{sleep, timeout};

use crate::{
    cluster::Cluster,
    own_publishes::events,
    replacing::{LARGE, NEVER, until},
};

const WITHIN: Duration = Duration::from_secs(30);

impl Cluster {
    /// Puts a new node in the place of `old`, which keeps its vote in the shard of `/a` until the network is healed.
    async fn begin_to_replace(&mut self, old: usize) -> usize {
        let new = self.join(0).await;
        self.net.slow_down(&self.address(new), NEVER);
        self.publish(0, LARGE).await;
        self.replace(0, old, new).await;
        sleep(Duration::from_secs(10)).await;
        new
    }

    async fn set(&self, at: usize, key: &str, value: &str) {
        let admin = self.replica(at).admin();
        admin.set(key, value, WITHIN).await.expect("it is decided");
        // Leaders bring settings in once a second.
        sleep(Duration::from_secs(3)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_missed_a_setting_does_not_undo_it() {
    lead_after_missing_a_setting(Cluster::cut_between).await;
}

/// It reaches the leader of `meta`, which cannot send it entries.
#[tokio::test(start_paused = true)]
async fn a_leader_whose_settings_are_refused_does_not_bring_them_in() {
    lead_after_missing_a_setting(|cluster, from, to| {
        cluster
            .net
            .refuse(&cluster.address(from), &cluster.address(to));
    })
    .await;
}

async fn lead_after_missing_a_setting(cut: fn(&Cluster, usize, usize)) {
    let mut cluster = Cluster::three(4).await;
    let [of_meta, of_shard, behind] = cluster.spread_leaders().await;
    cluster.set(of_meta, "retention.events_max", "2").await;
    cut(&cluster, of_meta, behind);
    cluster.set(of_meta, "retention.events_max", "100").await;
    for _ in 0..8 {
        cluster.publish(of_shard, 10).await;
    }
    // It has an event more than the other one that could lead.
    cluster.net.slow_down(&cluster.address(of_meta), NEVER);
    cluster.publish(of_shard, LARGE).await;
    cluster.replica(of_shard).hand_over(WITHIN).await;
    cluster.wait_until_leads(behind).await;
    sleep(Duration::from_secs(4)).await;
    cluster.publish(behind, 10).await;
    assert_eq!(events(&cluster, behind, WITHIN).await, 10);
    let notices = cluster.status(behind).await.notices.concat();
    assert!(notices.contains("keep their settings"), "{notices}");

    cluster.net.heal();
    cluster.stop(of_shard).await;
    cluster.served(behind).await;
    cluster.set(behind, "retention.events_max", "5").await;
    cluster.publish(behind, 10).await;
    assert_eq!(events(&cluster, behind, WITHIN).await, 5);
    let notices = cluster.status(behind).await.notices.concat();
    assert!(!notices.contains("keep their settings"), "{notices}");
}

#[tokio::test(start_paused = true)]
async fn no_level_is_raised_past_a_replaced_node_that_still_votes() {
    let mut cluster = Cluster::new(3, 5);
    cluster.shards = 1;
    cluster.start_all().await;
    cluster.log(2).formed().await;
    // Before the founders have raised it themselves.
    cluster.stop(2).await;
    cluster.served(0).await;
    assert_eq!(cluster.log(0).feature_level(), level::FIRST);
    let new = cluster.begin_to_replace(2).await;
    let admin = cluster.replica(0).admin();
    let refused = admin
        .finalize(WITHIN)
        .await
        .expect_err("it has not answered");
    assert!(refused.to_string().contains("n3"), "{refused}");
    let notices = cluster.status(0).await.notices;
    assert!(!notices.concat().contains("finalize"), "{notices:?}");

    cluster.net.heal();
    cluster.wait_until_is(0, new, Standing::Voter).await;
    assert_eq!(admin.finalize(WITHIN).await, Ok(level::KNOWN));
}

/// It holds new events back from then on.
#[tokio::test(start_paused = true)]
async fn a_replaced_node_that_misses_a_revocation_lets_its_readers_go() {
    let mut cluster = Cluster::three(6).await;
    cluster.log(2).keep_current();
    cluster.begin_to_replace(2).await;
    let revocation = Revocation {
        revoked: Revoked::All(1),
        at: 1,
        kept_until: u64::MAX,
    };
    let admin = cluster.replica(0).admin();
    admin
        .revoke(revocation, WITHIN)
        .await
        .expect("it is decided");
    until("it is not current", async || !cluster.log(2).is_current()).await;
    let left = timeout(Duration::from_secs(5), cluster.replica(2).replaced());
    left.await.expect("its readers are let go");

    // Its vote still counts.
    cluster.stop(1).await;
    assert_eq!(cluster.publish(0, 10).await, 2);
    cluster.assert_nobody_ended();
}

#[tokio::test(start_paused = true)]
async fn an_only_replica_keeps_every_group_until_its_successor_has_all() {
    let mut cluster = Cluster::new(1, 7);
    cluster.start_all().await;
    cluster.served(0).await;
    let lost = cluster.begin_to_replace(0).await;
    cluster.stop(lost).await;
    cluster.stop(0).await;
    cluster.net.heal();
    cluster.start(0).await;
    cluster.log(0).keep_current();
    sleep(Duration::from_secs(10)).await;
    assert!(cluster.replica(0).checks()[0].ok, "it serves readers");
    cluster.set(0, "retention.events_max", "100").await;
    assert_eq!(cluster.publish(0, 10).await, 2);

    cluster.places[lost].disk = halley_env::MemoryDisk::new();
    cluster.start(lost).await;
    let admin = cluster.replica(0).admin();
    until("the next disk takes the place", async || {
        let members = cluster.status(0).await.members;
        let id = |standing| {
            Some(
                members
                    .iter()
                    .find(|one| one.standing == standing)?
                    .id_text(),
            )
        };
        let Some((old, new)) = id(Standing::Voter).zip(id(Standing::Learner)) else {
            return false;
        };
        admin.replace(&old, &new, WITHIN).await.is_ok()
    })
    .await;
    cluster.wait_for_end(0).await;
    assert_eq!(cluster.publish(lost, 10).await, 3);
}

#[tokio::test(start_paused = true)]
async fn a_publish_that_waits_goes_to_a_leader_that_became_a_voter_meanwhile() {
    let mut cluster = Cluster::three(8).await;
    let new = cluster.join(0).await;
    let [of_meta, of_shard, at] = cluster.spread_leaders().await;
    for voter in [of_meta, of_shard] {
        cluster
            .net
            .refuse(&cluster.address(at), &cluster.address(voter));
    }
    let replacing = async {
        cluster.replace(of_meta, of_shard, new).await;
        cluster.wait_until_is(of_meta, new, Standing::Voter).await;
        cluster.replica(at).hand_over(WITHIN).await;
        cluster.replica(of_meta).hand_over(WITHIN).await;
        cluster.wait_until_leads(new).await;
    };
    let (offset, ()) = tokio::join!(biased; cluster.publish(at, 10), replacing);
    assert_eq!(offset, 1);
}

#[tokio::test(start_paused = true)]
async fn a_newcomer_is_no_typing_error_at_a_node_that_hears_of_it_a_moment_late() {
    let mut cluster = Cluster::three(4).await;
    let [of_meta, of_shard, behind] = cluster.spread_leaders().await;
    cluster.cut_between(of_meta, behind);
    let new = cluster.join(of_meta).await;
    cluster.net.heal();
    cluster.replace(behind, of_shard, new).await;
    cluster.wait_until_is(behind, new, Standing::Voter).await;
}
