//! Events stay for as long as the settings say: from a cluster's first moment on, and under a leader whose clock is late.

use std::{
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use halley_log::follow::Down;
use halley_shard::{
    Change, ChannelName, ChannelPattern, Content, Interest, Publication, RetentionRule, ShardId,
};
use tokio::time::{sleep, timeout};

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

#[tokio::test(start_paused = true)]
async fn an_event_that_has_expired_leaves_the_memory_of_a_quiet_replica() {
    let mut cluster = Cluster::new(3, 3);
    cluster.shards = 1;
    cluster.settings.retention.age_max_ms = Some(2_000);
    cluster.start_all().await;
    cluster.served(0).await;
    cluster.publish(0, 10).await;
    let mut following = cluster.log(0).follow(ShardId::new(0));
    let channel = Interest::Channel(ChannelName::parse("/a").expect("a name"));
    following.interest(vec![channel], Vec::new());
    let event_of = |down| match down {
        Down::Window { events, .. } => events.first().map(Arc::downgrade),
        Down::Held { .. } | Down::Changes(_) | Down::Progress(_) => None,
    };
    let told = following.next().await.expect("it keeps up");
    let event = told.into_iter().find_map(event_of).expect("its window");
    assert!(event.strong_count() > 0);

    let reading = async { while following.next().await.is_ok() {} };
    let reading = timeout(WITHIN / 2, reading).await;
    reading.expect_err("its following goes on");
    assert_eq!(event.strong_count(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_much_lower_limit_is_reached_in_small_steps() {
    const CHANNELS: usize = 10_000;
    let mut cluster = Cluster::new(3, 3);
    cluster.shards = 1;
    cluster.start_all().await;
    cluster.served(0).await;
    for first in (0..CHANNELS).step_by(500) {
        let batch = (first..first + 500).map(|number| Publication {
            channel: ChannelName::parse(&format!("/{number}")).expect("a name"),
            content: Content::default(),
            key: None,
        });
        let published = cluster.publisher(0).publish(batch.collect(), WITHIN).await;
        assert!(published.iter().all(Result::is_ok));
    }
    let mut following = cluster.log(0).follow(ShardId::new(0));
    let all = Interest::Pattern(ChannelPattern::parse("/*").expect("a pattern"));
    following.interest(vec![all], Vec::new());
    let mut next = async || {
        let batch = timeout(Duration::from_secs(3), following.next()).await;
        batch.expect("in time").expect("it keeps up")
    };
    while !next()
        .await
        .iter()
        .any(|down| matches!(down, Down::Held { .. }))
    {}

    let admin = cluster.replica(0).admin();
    let set = admin
        .set("retention.shard_channels_max", "10", WITHIN)
        .await;
    set.expect("it is decided");
    let mut left = CHANNELS;
    while left > 10 {
        for down in next().await {
            let Down::Changes(changes) = down else {
                continue;
            };
            let is_erased = |change: &&Change| matches!(change, Change::Erased { .. });
            let erased = changes.list.iter().filter(is_erased).count();
            assert!(erased <= CHANNELS / 4, "{erased} at once");
            left -= erased;
        }
    }
    assert_eq!(left, 10);
}

/// Each rule looks at every event, and one tick at so many only.
#[tokio::test(start_paused = true)]
async fn the_last_of_many_ages_is_kept_in_time() {
    const AGE_MS: u64 = 10_000;
    let mut cluster = Cluster::new(1, 3);
    cluster.shards = 1;
    cluster.settings.retention.age_max_ms = Some(AGE_MS);
    let name = |text: String| ChannelName::parse(&text).expect("a name");
    let rules = (0..64).map(|number| RetentionRule {
        channels: Interest::Channel(name(format!("/ruled/{number}"))),
        retention: cluster.settings.retention,
    });
    cluster.settings.rules = rules.collect();
    cluster.start_all().await;
    cluster.served(0).await;
    for number in 0..80 {
        let publication = Publication {
            channel: name(format!("/{number}")),
            content: Content::default(),
            key: None,
        };
        let published = cluster
            .publisher(0)
            .publish(vec![publication; 500], WITHIN)
            .await;
        assert!(published.iter().all(Result::is_ok));
    }
    cluster.publish(0, 10).await;
    assert_eq!(events(&cluster, 0, WITHIN).await, 1);
    sleep(Duration::from_millis(AGE_MS + 4_000)).await;
    assert_eq!(events(&cluster, 0, WITHIN).await, 0);
}
