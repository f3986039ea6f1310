//! Events stay for as long as the settings say: from a cluster's first moment on, and under a leader whose clock is late.

use std::{sync::atomic::Ordering, time::Duration};

use tokio::time::sleep;

use crate::{cluster::Cluster, own_publishes::events};

const WITHIN: Duration = Duration::from_secs(30);

#[tokio::test(start_paused = true)]
async fn the_first_events_of_a_cluster_are_kept_by_its_settings() {
    for (count, at) in [(1, 0), (3, 0), (3, 1), (3, 2)] {
        let mut cluster = Cluster::new(count, 3);
        cluster.shards = 1;
        let by_default = cluster.settings.retention.bytes_max;
        cluster.settings.retention.bytes_max *= 10;
        cluster.start_all().await;
        cluster.log(at).formed().await;
        for _ in 0..10 {
            cluster
                .publish(at, usize::try_from(by_default / 8).expect("small"))
                .await;
        }
        assert_eq!(events(&cluster, at, WITHIN).await, 10, "at {at} of {count}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_leader_whose_clock_is_behind_does_not_make_events_old() {
    lead_with_a_late_clock(3, false).await;
    lead_with_a_late_clock(5, true).await;
}

async fn lead_with_a_late_clock(count: usize, one_is_silent: bool) {
    const HOUR_MS: u64 = 3_600_000;
    let mut cluster = Cluster::new(count, 4);
    cluster.shards = 1;
    cluster.settings.retention.age_max_ms = Some(HOUR_MS / 2);
    cluster.start_all().await;
    cluster.served(0).await;
    let before = cluster.leader().await;
    cluster.replica(before).hand_over(WITHIN).await;
    sleep(Duration::from_secs(1)).await;
    let late = cluster.leader().await;
    assert_ne!(late, before);
    if one_is_silent {
        cluster.net.silence(&cluster.address(before));
    }
    // An hour has passed without an entry, but not on the new leader's clock.
    let set_right = |node: usize| {
        cluster.places[node]
            .ahead_ms
            .store(HOUR_MS, Ordering::Relaxed)
    };
    (0..count).filter(|node| *node != late).for_each(set_right);
    cluster.publish(late, 10).await;

    set_right(late);
    sleep(Duration::from_secs(5)).await;
    assert_eq!(events(&cluster, late, WITHIN).await, 1, "of {count}");
}
