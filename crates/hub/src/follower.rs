//! The tasks that keep this node's copies moving: one that knows the cluster, one for each of its shards.
//!
//! Invariant: a copy only ever takes messages of its own cluster; when the log's cluster has become another
//! one, its readers are ended and everything begins anew.

use std::{sync::Arc, time::Duration};

use halley_env::BoxFuture;
use halley_log::{FollowEnd, Following, follow::Down};
use halley_shard::{Event, Windows};
use tracing::{debug, info, warn};

use crate::{
    cluster_copy::{ClusterCopy, Ending},
    copy::ShardCopy,
    hub::Shared,
    limits::{BACKOFF_MAX, BACKOFF_MIN, SWEPT_MAX},
};

/// Follows the log for as long as the hub lives.
pub(crate) async fn supervise(shared: Arc<Shared>) {
    while !shared.closing() {
        let Some(cluster) = shared.until_closing(shared.log().formed()).await else {
            return;
        };
        let copy = Arc::new(ClusterCopy::new(cluster, shared.env(), shared.config()));
        if !shared.install(&copy) {
            return;
        }
        info!(
            cluster = %cluster.id,
            shards = cluster.shards.get(),
            "following"
        );
        let begin = |shard: &Arc<ShardCopy>| {
            let follower = Follower {
                shared: Arc::clone(&shared),
                cluster: Arc::clone(&copy),
                copy: Arc::clone(shard),
            };
            let waking = Arc::clone(shard);
            let spawn = &shared.env().spawn;
            [
                spawn.spawn("hub-follow", Box::pin(follower.run())),
                spawn.spawn(
                    "hub-wake",
                    Box::pin(async move { waking.waves().run().await }),
                ),
            ]
        };
        let tasks: Vec<_> = copy.shards().iter().flat_map(begin).collect();
        let _ = shared.until_closing(Box::pin(copy.replaced())).await;
        copy.end(Ending::Replaced);
        for task in tasks {
            task.stop().await;
        }
    }
}

/// Keeps one shard's copy moving.
struct Follower {
    shared: Arc<Shared>,
    cluster: Arc<ClusterCopy>,
    copy: Arc<ShardCopy>,
}

/// Why a following is over.
enum Over {
    /// It is to begin anew.
    Ended(FollowEnd),
    /// The log has become another cluster's.
    OtherCluster,
}

impl Follower {
    async fn run(self) {
        let shard = self.copy.shard();
        let mut backoff = BACKOFF_MIN;
        loop {
            let mut following = self.shared.log().follow(shard);
            let mut moved = false;
            match self.follow(following.as_mut(), &mut moved).await {
                Over::Ended(FollowEnd::Behind) => warn!(%shard, "fell behind the upstream"),
                Over::Ended(FollowEnd::Lost(why)) => debug!(%shard, why, "lost the upstream"),
                Over::OtherCluster => {
                    warn!(%shard, "the log has become another cluster's");
                    self.cluster.replace();
                    return;
                }
            }
            drop(following);
            self.free(self.copy.begin_anew());
            backoff = if moved {
                BACKOFF_MIN
            } else {
                (backoff * 2).min(BACKOFF_MAX)
            };
            self.rest(backoff).await;
        }
    }

    /// Frees `windows`: many of them on another thread, so that this one goes on serving.
    fn free(&self, windows: Windows<Arc<Event>>) {
        if windows.len() + windows.count() > SWEPT_MAX {
            let _done_anyway = self.shared.env().spawn.blocking(Box::new(|| drop(windows)));
        }
    }

    /// Half of `backoff` for certain, the other half by lot, so that not all come back at once.
    async fn rest(&self, backoff: Duration) {
        let half = backoff / 2;
        let bound = u64::try_from(half.as_micros()).expect("a back-off is short");
        let jitter = Duration::from_micros(self.shared.env().rng.below(bound + 1));
        self.shared.env().clock.sleep(half + jitter).await;
    }

    async fn follow(&self, following: &mut dyn Following, moved: &mut bool) -> Over {
        let (mut held_back, mut awaits_current) = (None, false);
        loop {
            let (turnover, due) = self.copy.turn_over();
            if turnover.overgrown {
                let why = "too many interests wait for an answer".to_owned();
                return Over::Ended(FollowEnd::Lost(why));
            }
            if !turnover.remove.is_empty() {
                following.interest(Vec::new(), turnover.remove);
            }
            if !turnover.add.is_empty() {
                following.interest(turnover.add, Vec::new());
            }
            tokio::select! {
                biased;
                taken = self.take(following, &mut held_back) => match taken {
                    Ok(was_outdated) => (*moved, awaits_current) = (true, was_outdated),
                    Err(over) => return over,
                },
                // In a quiet shard no later batch would note it.
                () = async { self.shared.log().current().await }, if awaits_current => {
                    self.copy.note_current();
                    awaits_current = false;
                }
                () = self.copy.work() => {}
                () = self.due(due) => {}
            }
        }
    }

    /// Gives the copy its next batch. Where this node was cut off, one with events that came meanwhile is `held_back` until the
    /// node knows what else has. Cancel-safe, so that interests are given up in that time too. True where the node was not current
    /// when the copy got it.
    async fn take(
        &self,
        following: &mut dyn Following,
        held_back: &mut Option<Vec<Down>>,
    ) -> Result<bool, Over> {
        let (log, stays_current) = (self.shared.log(), self.shared.config().stays_current);
        if held_back.is_none() {
            let batch = following.next().await;
            // The log changes its cluster before it lets anything of the new one through.
            self.check_cluster()?;
            *held_back = Some(batch.map_err(Over::Ended)?);
        }
        let is_newer = |batch| self.copy.is_newer(batch);
        if stays_current && !log.is_current() && held_back.as_deref().is_some_and(is_newer) {
            log.current().await;
            // The decisions of another one say nothing about these events.
            self.check_cluster()?;
        }
        let is_current = stays_current && log.is_current();
        self.shared.call_before_events();
        self.copy.receive(held_back.take().unwrap_or_default());
        if is_current {
            self.copy.note_current();
        }
        Ok(stays_current && !is_current)
    }

    fn check_cluster(&self) -> Result<(), Over> {
        match self.shared.log().cluster() {
            Some(now) if now != self.cluster.cluster() => Err(Over::OtherCluster),
            _ => Ok(()),
        }
    }

    fn due(&self, due: Option<Duration>) -> BoxFuture<'static, ()> {
        match due {
            Some(due) => self.shared.env().clock.sleep(due),
            None => Box::pin(std::future::pending()),
        }
    }
}
