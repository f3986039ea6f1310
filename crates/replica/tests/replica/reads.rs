//! Linearizable reads at a leader that has been replaced and does not know it yet.

use std::time::Duration;

use halley_log::ShardLog as _;
use halley_shard::ShardId;
use tokio::time::{sleep, timeout};

use crate::cluster::{self, Cluster};

const SHARD: ShardId = ShardId::new(0);
const WITHIN: Duration = Duration::from_secs(5);
/// Enough for a message and its answer, also at a spare follower.
const ROUND: Duration = Duration::from_millis(20);

#[tokio::test(start_paused = true)]
async fn answers_from_before_an_election_confirm_no_read_after_it() {
    for seed in cluster::seeds(300..304) {
        let mut cluster = Cluster::new(3, seed);
        cluster.shards = 1;
        cluster.net.buffer();
        cluster.start_all().await;
        for node in 0..3 {
            cluster.served(node).await;
        }
        let old = cluster.leader().await;
        let followers = [(old + 1) % 3, (old + 2) % 3];
        let hold = |follower, holds| {
            let (leader, follower) = (cluster.address(old), cluster.address(follower));
            cluster.net.hold_answers(&leader, &follower, holds);
        };
        let before = cluster.replica(old).barrier(SHARD, WITHIN).await;
        let before = before.expect("it leads");

        followers.into_iter().for_each(|it| hold(it, true));
        let unanswered = timeout(ROUND, cluster.publish(old, 1)).await;
        assert!(unanswered.is_err());
        cluster.net.silence(&cluster.address(old));
        assert_eq!(cluster.publish(followers[0], 1).await, 2);

        // The first answer commits the entry. The second comes after the leader has tried to tell that commit.
        let releasing = async {
            for follower in followers {
                sleep(ROUND).await;
                hold(follower, false);
            }
        };
        let (read, ()) = tokio::join!(cluster.replica(old).barrier(SHARD, WITHIN), releasing);
        let has_committed = timeout(ROUND, cluster.replica(old).moved(SHARD, before)).await;
        assert!(has_committed.is_ok(), "seed {seed}: no answer came");
        assert!(
            read.is_err(),
            "seed {seed}: {read:?} lacks the second event"
        );
    }
}
