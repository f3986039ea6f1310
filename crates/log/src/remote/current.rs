//! What the cluster has decided, as a node knows it that follows others: asked of its upstream all the time, and of the
//! others while that one cannot tell.
//!
//! Invariant: an upstream that is not current itself makes nobody current, and takes no revocation back.

use std::{
    sync::{
        Arc, Mutex, MutexGuard,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use futures_util::future::join_all;
use halley_env::Task;
use tokio::sync::Notify;
use tracing::debug;

use super::{UpstreamError, link::Link};
use crate::{Cluster, limits, revocations::Revocations};

/// What an upstream says of decisions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Decisions {
    /// Whether it knows what its cluster had decided a moment ago.
    pub is_current: bool,
    /// The revocations, where they are others than those that were known.
    pub revocations: Option<Revocations>,
}

impl Default for Decisions {
    /// Those of a cluster that revokes nothing.
    fn default() -> Self {
        Self {
            is_current: true,
            revocations: None,
        }
    }
}

/// What is known here.
#[derive(Debug, Default)]
pub(super) struct Current {
    is_wanted: AtomicBool,
    state: Mutex<State>,
    moved: Notify,
}

#[derive(Debug, Default)]
struct State {
    /// When the last question was asked that a current upstream has answered, and of which cluster.
    since: Option<(Duration, Cluster)>,
    /// What was revoked last, and by which cluster.
    revocations: Option<(Cluster, Arc<Revocations>)>,
    /// The upstream has not answered the last question, or was not current.
    asks_others: bool,
    task: Option<Task>,
}

impl State {
    /// The number of the list that is known of `cluster`.
    fn number(&self, cluster: Cluster) -> u64 {
        let known = self.revocations.as_ref().filter(|(of, _)| *of == cluster);
        known.map_or(Revocations::NONE, |(_, list)| list.number())
    }

    /// Takes a list that an upstream of `cluster` tells. One that is behind may tell an older one.
    fn learn(&mut self, cluster: Cluster, told: Option<Revocations>) {
        let known = self.number(cluster);
        let list = match told {
            Some(list) if known == Revocations::NONE || list.number() > known => list,
            // One of a release that revokes nothing.
            None if known == Revocations::NONE => Revocations::default(),
            _ => return,
        };
        self.revocations = Some((cluster, Arc::new(list)));
    }
}

impl Current {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state
            .lock()
            .expect("nobody panics while holding what is known")
    }

    /// Asks from now on.
    pub(super) fn keep(self: &Arc<Self>, link: &Arc<Link>) {
        if self.is_wanted.swap(true, Ordering::AcqRel) {
            return;
        }
        let asking = Arc::clone(self).ask(Arc::clone(link));
        let task = link.env().spawn.spawn("current", Box::pin(asking));
        self.state().task = Some(task);
    }

    /// Asks no more.
    pub(super) async fn close(&self) {
        let task = self.state().task.take();
        if let Some(task) = task {
            task.stop().await;
        }
    }

    /// Whether this node knows what was decided a moment ago.
    pub(super) fn is(&self, link: &Link) -> bool {
        let (now, cluster) = (link.env().clock.monotonic(), link.cluster());
        let lately = |(since, of)| now <= since + limits::CURRENT_FOR && Some(of) == cluster;
        !self.is_wanted.load(Ordering::Acquire) || self.state().since.is_some_and(lately)
    }

    /// Completes once it does. Cancel-safe.
    pub(super) async fn when(&self, link: &Link) {
        self.once(|| self.is(link).then_some(())).await;
    }

    /// The revocations, once they are others than those of this number, or of another cluster than now.
    pub(super) async fn revocations(&self, known: u64) -> Arc<Revocations> {
        let before = self.state().revocations.as_ref().map(|(of, _)| *of);
        self.once(|| {
            let state = self.state();
            let (of, list) = state.revocations.as_ref()?;
            let is_other = list.number() != known || before.is_some_and(|before| before != *of);
            is_other.then(|| Arc::clone(list))
        })
        .await
    }

    async fn once<T>(&self, look: impl Fn() -> Option<T>) -> T {
        loop {
            let mut moved = std::pin::pin!(self.moved.notified());
            moved.as_mut().enable();
            if let Some(found) = look() {
                return found;
            }
            moved.await;
        }
    }

    async fn ask(self: Arc<Self>, link: Arc<Link>) {
        tokio::join!(biased; self.ask_upstream(&link), self.ask_others(&link));
    }

    async fn ask_upstream(&self, link: &Link) {
        let clock = &link.env().clock;
        loop {
            let cluster = link.formed().await;
            let (asked, upstream) = (clock.monotonic(), link.preferred());
            let is_known = match self.decisions(link, upstream, cluster).await {
                Ok(Decisions {
                    is_current,
                    revocations,
                }) => {
                    let mut state = self.state();
                    state.learn(cluster, revocations);
                    if is_current {
                        state.since = Some((asked, cluster));
                    }
                    is_current
                }
                Err(why) => {
                    debug!(%why, "no decisions");
                    // A hub that waits to be current reads no stream that could fail.
                    if !self.is(link) {
                        link.suspect(upstream);
                    }
                    false
                }
            };
            self.state().asks_others = !is_known;
            self.moved.notify_waiters();
            let pause = match is_known {
                true => limits::CURRENT_EVERY,
                false => limits::BACKOFF_LAST.min(limits::CURRENT_EVERY / 4),
            };
            clock.sleep(pause).await;
        }
    }

    /// They add revocations, and make nobody current: the events come from the upstream, which may be ahead of them.
    async fn ask_others(&self, link: &Link) {
        loop {
            self.once(|| self.state().asks_others.then_some(())).await;
            let (cluster, upstream) = (link.formed().await, link.preferred());
            let others = (0..link.upstreams()).filter(|other| *other != upstream);
            let asking = others.map(async |other| {
                if let Ok(told) = self.decisions(link, other, cluster).await
                    && (told.is_current || self.state().number(cluster) != Revocations::NONE)
                    && told.revocations.is_some()
                    && link.cluster() == Some(cluster)
                {
                    self.state().learn(cluster, told.revocations);
                    self.moved.notify_waiters();
                }
            });
            tokio::join!(biased; join_all(asking), link.env().clock.sleep(limits::CURRENT_EVERY));
        }
    }

    async fn decisions(
        &self,
        link: &Link,
        of: usize,
        cluster: Cluster,
    ) -> Result<Decisions, UpstreamError> {
        let known = self.state().number(cluster);
        let asking = link
            .upstream(of)
            .decisions(cluster, known, limits::HELLO_MAX);
        link.guarded(asking, limits::HELLO_MAX).await
    }
}
