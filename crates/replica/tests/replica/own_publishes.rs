//! Publishing through a follower, and reading there next without a cursor.

use std::time::Duration;

use futures_util::FutureExt as _;
use halley_log::{HistoryStart, ReadAnswer, ReadQuery, ShardLog as _, follow::Down};
use halley_shard::{Budget, ChannelName, Command, Interest, Revision, ShardId, codec};
use tokio::time::Instant;

use crate::cluster::Cluster;

const SHARD: ShardId = ShardId::new(0);
const DEADLINE: Duration = Duration::from_secs(10);
const COMMANDS: u64 = 50;

fn channel() -> ChannelName {
    ChannelName::parse("/a").expect("a name")
}

/// A cluster where nobody reads, and one of its followers.
async fn with_follower(seed: u64) -> (Cluster, usize) {
    let cluster = Cluster::three(seed).await;
    let follower = (cluster.leader().await + 1) % 3;
    (cluster, follower)
}

/// How many events a node says that the channel has.
pub(crate) async fn events(cluster: &Cluster, node: usize, deadline: Duration) -> u64 {
    let (replica, query) = (cluster.replica(node), ReadQuery::Channel(channel()));
    match replica.read(SHARD, query, Revision::ZERO, deadline).await {
        Ok(ReadAnswer::Channel(info)) => info.map_or(0, |info| info.events),
        other => panic!("{other:?}"),
    }
}

/// How many messages a follower is sent for each `command`. Heartbeats are too few to count.
async fn messages_each(cluster: &Cluster, follower: usize, command: impl AsyncFn()) -> u64 {
    let messages = || cluster.net.appends(&cluster.address(follower)).0;
    let before = messages();
    for _ in 0..COMMANDS {
        command().await;
    }
    let count = messages() - before;
    let each = (count + COMMANDS / 2) / COMMANDS;
    assert!(count.abs_diff(each * COMMANDS) < COMMANDS / 4, "{count}");
    each
}

#[tokio::test(start_paused = true)]
async fn commits_of_publishes_have_their_own_message_only_after_somebody_has_read() {
    let (cluster, follower) = with_follower(1).await;
    let publish = async || _ = cluster.publish(follower, 10).await;
    assert_eq!(messages_each(&cluster, follower, publish).await, 1);
    events(&cluster, follower, DEADLINE).await;
    assert_eq!(messages_each(&cluster, follower, publish).await, 2);
    tokio::time::sleep(Duration::from_secs(10)).await;
    assert_eq!(messages_each(&cluster, follower, publish).await, 1);
}

#[tokio::test(start_paused = true)]
async fn commits_of_other_commands_always_have_their_own_message() {
    let (cluster, follower) = with_follower(2).await;
    let tick = async || {
        let command = codec::encode_command(&Command::Tick);
        let submitting = cluster.replica(follower).submit(SHARD, command, DEADLINE);
        submitting.await.expect("it is applied");
    };
    assert_eq!(messages_each(&cluster, follower, tick).await, 2);
}

#[tokio::test(start_paused = true)]
async fn the_first_readers_find_what_was_published_there() {
    let (cluster, follower) = with_follower(3).await;
    for _ in 0..3 {
        cluster.publish(follower, 10).await;
    }
    let (began, read) = (Instant::now(), || events(&cluster, follower, DEADLINE));
    assert_eq!(tokio::join!(read(), read()), (3, 3));
    assert!(began.elapsed() < Duration::from_millis(10));
}

#[tokio::test(start_paused = true)]
async fn later_readers_find_it_too_and_nothing_that_was_deleted_there() {
    let (cluster, follower) = with_follower(9).await;
    let (leader, late) = (cluster.leader().await, Duration::from_millis(20));
    // The follower is answered before it has the entry.
    cluster.net.slow_down(&cluster.address(follower), late);
    for count in 1..=3 {
        cluster.publish(follower, 60_000).await;
        assert_eq!(events(&cluster, follower, DEADLINE).await, count);
    }
    cluster.publish(leader, 60_000).await;
    let deleted = cluster
        .publisher(follower)
        .delete(channel(), DEADLINE)
        .await;
    assert!(deleted.expect("it is applied").existed);
    assert_eq!(events(&cluster, follower, DEADLINE).await, 0);
}

#[tokio::test(start_paused = true)]
async fn the_first_history_or_listing_is_as_the_leaders() {
    let history = ReadQuery::History {
        channel: channel(),
        start: HistoryStart::Last(1),
        budget: Budget {
            items: 1,
            scanned: 10,
            bytes: 1_000,
        },
    };
    let listing = ReadQuery::Channels {
        after: None,
        pattern: None,
        count: 1,
    };
    for query in [history, listing] {
        let (cluster, follower) = with_follower(6).await;
        let leader = cluster.leader().await;
        cluster.publish(follower, 10).await;
        let read = |node| {
            cluster
                .replica(node)
                .read(SHARD, query.clone(), Revision::ZERO, DEADLINE)
        };
        let answer = read(follower).await.expect("it answers");
        assert_eq!(Ok(answer), read(leader).await);
    }
}

#[tokio::test(start_paused = true)]
async fn a_query_about_sessions_counts_as_a_reader_once_it_has_to_wait() {
    let (cluster, follower) = with_follower(7).await;
    let publish = async || _ = cluster.publish(follower, 10).await;
    for (at_least, messages) in [(Revision::ZERO, 1), (Revision::new(1_000_000), 2)] {
        let (replica, query) = (cluster.replica(follower), ReadQuery::Common(None));
        let _maybe_behind = replica.read(SHARD, query, at_least, Duration::ZERO).await;
        assert_eq!(messages_each(&cluster, follower, publish).await, messages);
    }
}

#[tokio::test(start_paused = true)]
async fn a_new_interest_never_holds_up_a_node_that_has_subscribers() {
    let (cluster, follower) = with_follower(8).await;
    let mut following = cluster.replica(follower).follow(SHARD);
    let other = ChannelName::parse("/b").expect("a name");
    following.interest(vec![Interest::Channel(other)], Vec::new());
    following.next().await.expect("it is held");
    tokio::time::sleep(Duration::from_secs(10)).await;
    // The follower lags: it is answered before it has the entry.
    cluster
        .net
        .slow_down(&cluster.address(follower), Duration::from_secs(1));
    cluster.publish(follower, 60_000).await;
    following.interest(vec![Interest::Channel(channel())], Vec::new());
    assert!(following.next().now_or_never().is_some());
    assert_eq!(events(&cluster, follower, DEADLINE).await, 0);
}

#[tokio::test(start_paused = true)]
async fn the_first_subscriber_begins_behind_what_was_published_there() {
    let (cluster, follower) = with_follower(4).await;
    let mut following = cluster.replica(follower).follow(SHARD);
    following.next().await.expect("where the shard is");
    cluster.publish(follower, 10).await;
    following.interest(vec![Interest::Channel(channel())], Vec::new());
    // A hub gives this wait up whenever it has something else to do.
    assert!(following.next().now_or_never().is_none());
    let told = following.next().await.expect("the channel's window");
    let has_it = |down: &Down| matches!(down, Down::Window { events, .. } if events.len() == 1);
    assert!(told.iter().any(has_it), "{told:?}");
}

#[tokio::test(start_paused = true)]
async fn a_follower_that_never_hears_of_the_commit_answers_with_what_it_has() {
    let (cluster, follower) = with_follower(5).await;
    cluster.publish(follower, 10).await;
    cluster.net.silence(&cluster.address(follower));
    let (began, ms) = (Instant::now(), Duration::from_millis);
    for (deadline, answered) in [(ms(7), ms(7)), (DEADLINE, ms(50)), (DEADLINE, ms(50))] {
        assert_eq!(events(&cluster, follower, deadline).await, 0);
        assert_eq!(began.elapsed(), answered);
    }
}
