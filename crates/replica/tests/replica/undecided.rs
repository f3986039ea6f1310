//! What an operator is told of a change that is not decided in time.

use std::time::Duration;

use halley_log::AdminError;
use tokio::time::{Instant, sleep};

use crate::cluster::Cluster;

const KEY: &str = "retention.events_max";
const WITHIN: Duration = Duration::from_secs(10);

/// Whether the change to 7 holds, once the replicas that were `stopped` are back.
async fn holds_later(mut cluster: Cluster, stopped: [usize; 2]) -> bool {
    for index in stopped {
        cluster.start(index).await;
        cluster.served(index).await;
    }
    sleep(WITHIN).await;
    let settings = cluster.status(0).await.settings;
    settings.contains(&(KEY.into(), "7".into()))
}

#[tokio::test(start_paused = true)]
async fn a_change_that_a_lost_leader_has_stored_is_not_said_to_have_found_none() {
    let mut cluster = Cluster::three(4).await;
    let [leader, asked, third] = cluster.spread_leaders().await;
    cluster.stop(third).await;
    let admin = cluster.replica(asked).admin();
    // The leader hears the change, and cannot send its entry.
    let (from, to) = (cluster.address(leader), cluster.address(asked));
    cluster.net.refuse(&from, &to);
    let (told, ()) = tokio::join!(admin.set(KEY, "7", WITHIN), async {
        sleep(Duration::from_millis(100)).await;
        cluster.stop(leader).await;
    });
    cluster.net.heal();
    assert!(holds_later(cluster, [leader, third]).await);
    assert_eq!(told, Err(AdminError::UnknownOutcome));
}

#[tokio::test(start_paused = true)]
async fn a_change_that_reached_nobody_is_said_to_have_found_no_leader() {
    let mut cluster = Cluster::three(4).await;
    let [leader, asked, third] = cluster.spread_leaders().await;
    cluster.stop(third).await;
    cluster.stop(leader).await;
    let told = cluster.replica(asked).admin().set(KEY, "7", WITHIN).await;
    assert!(!holds_later(cluster, [leader, third]).await);
    assert_eq!(told, Err(AdminError::NoLeader));
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_cannot_decide_a_change_answers_by_its_deadline() {
    let cluster = Cluster::three(4).await;
    let [leader, ..] = cluster.spread_leaders().await;
    cluster.net.silence(&cluster.address(leader));
    let (admin, began) = (cluster.replica(leader).admin(), Instant::now());
    let within = Duration::from_millis(300);
    let told = admin.set(KEY, "7", within).await;
    assert_eq!(told, Err(AdminError::UnknownOutcome));
    assert_eq!(began.elapsed(), within);
}

/// As when a node sends the command again because the answer was lost.
#[tokio::test(start_paused = true)]
async fn a_node_that_has_not_heard_of_a_replacement_does_not_call_it_refused() {
    let mut cluster = Cluster::three(20).await;
    let new = cluster.join(0).await;
    let [leader, asked, old] = cluster.spread_leaders().await;
    for from in [leader, old, new] {
        cluster
            .net
            .refuse(&cluster.address(from), &cluster.address(asked));
    }
    cluster.replace(leader, old, new).await;
    let [old, new] = [old, new].map(|index| &cluster.places[index].name);
    let told = cluster
        .replica(asked)
        .admin()
        .replace(old, new, WITHIN)
        .await;
    assert_eq!(told, Err(AdminError::UnknownOutcome));

    // A client then asks the next node.
    let admin = cluster.replica(leader).admin();
    let retired = AdminError::Refused(format!("{old} is retired already"));
    assert_eq!(admin.replace(old, new, WITHIN).await, Err(retired));
    let mistyped = admin.replace("nobody", new, WITHIN).await;
    assert!(matches!(mistyped, Err(AdminError::Invalid(_))));
}
