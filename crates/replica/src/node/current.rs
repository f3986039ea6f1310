//! Whether this node knows what the cluster has decided: asked of the leader of the cluster's own group, all the time.
//!
//! Invariant: what was decided before a question was asked is known here once it is answered. Nobody asks where nobody
//! wants to know.

use std::{
    sync::{Arc, Mutex, atomic::AtomicBool, atomic::Ordering},
    time::Duration,
};

use halley_env::BoxFuture;
use halley_log::{
    AdminError,
    limits::{CURRENT_EVERY, CURRENT_FOR},
    revocations::{Revocation, Revocations},
};
use halley_shard::level;
use tokio::sync::Notify;

use super::{Node, begin::META, held, proposing};
use crate::{
    limits,
    meta::{Meta, MetaCommand},
    question::{Ask, Say},
};

/// What a release without revocations says to the question: it takes the cluster's own group for a shard.
const EARLIER_REFUSAL: &str = "no such shard here yet";

/// Up to when this node knows what was decided.
#[derive(Debug, Default)]
pub(super) struct Current {
    is_wanted: AtomicBool,
    /// On the monotonic clock: when the last question was asked that has been answered.
    since: Mutex<Option<Duration>>,
    moved: Notify,
}

impl Node {
    /// Keeps this node current from now on.
    pub(crate) fn keep_current(self: &Arc<Self>) {
        if !self.current.is_wanted.swap(true, Ordering::AcqRel) {
            self.spawn("current", Arc::clone(self).stay_current());
        }
    }

    /// Whether it knows what was decided a moment ago.
    pub(crate) fn is_current(&self) -> bool {
        if !self.current.is_wanted.load(Ordering::Acquire) {
            return true;
        }
        let now = self.env.clock.monotonic();
        held(&self.current.since).is_some_and(|since| now <= since + CURRENT_FOR)
    }

    /// Completes once it does. Cancel-safe.
    pub(crate) async fn when_current(&self) {
        loop {
            let mut moved = std::pin::pin!(self.current.moved.notified());
            moved.as_mut().enable();
            if self.is_current() {
                return;
            }
            moved.await;
        }
    }

    async fn stay_current(self: Arc<Self>) {
        self.when(|node| node.meta().map(drop)).await;
        loop {
            let asked = self.env.clock.monotonic();
            let known = tokio::select! {
                biased;
                known = self.learn_decisions() => known,
                () = self.env.clock.sleep(limits::ASK_MAX) => false,
            };
            if known {
                *held(&self.current.since) = Some(asked);
                self.current.moved.notify_waiters();
            }
            let pause = if known {
                CURRENT_EVERY
            } else {
                limits::ASK_AGAIN
            };
            self.env.clock.sleep(pause).await;
        }
    }

    /// Learns whatever was decided before now; `false` when nobody can tell.
    async fn learn_decisions(&self) -> bool {
        let Some(meta) = self.meta() else {
            return false;
        };
        let number = match meta.group.leader() {
            Some(leader) if leader == self.me() => match self.decisions_here().await {
                Say::Revision(number) => number,
                _ => return false,
            },
            Some(leader) => {
                let ask = Ask::Barrier(());
                let asked = self
                    .asker
                    .answer_or_refusal(leader, META.0, ask, limits::ASK_MAX);
                let said = tokio::select! {
                    biased;
                    said = asked => said,
                    // The one before may never answer.
                    _ = meta.group.leader_changed(Some(leader)) => return false,
                };
                match said {
                    Ok(Say::Revision(number)) => number,
                    // A program of a release that revokes nothing, in a cluster that cannot either.
                    Ok(Say::Refused(why)) if why == EARLIER_REFUSAL => {
                        return self.feature_level() < level::REVOCATIONS;
                    }
                    _ => return false,
                }
            }
            None => return false,
        };
        let known = |state: &Meta| (state.revocations().number() >= number).then_some(());
        meta.machine.when(known).await;
        true
    }

    /// How many revocations were decided before now, if this node leads the cluster's own group.
    pub(super) async fn decisions_here(&self) -> Say {
        let Some(meta) = self.meta() else {
            return Say::Elsewhere(0);
        };
        match meta.group.read_index().await {
            Ok(()) => Say::Revision(meta.machine.with(|state| state.revocations().number())),
            Err(_) => Say::Elsewhere(0),
        }
    }

    /// The revocations, once they are others than those of this number.
    pub(crate) fn revocations(&self, known: u64) -> BoxFuture<'_, Arc<Revocations>> {
        Box::pin(async move {
            self.when(|node| node.meta().map(drop)).await;
            let meta = self.meta().expect("it was just there");
            let newer = |state: &Meta| {
                let list = state.revocations();
                (list.number() != known).then(|| Arc::clone(list))
            };
            meta.machine.when(newer).await
        })
    }

    /// Has tokens revoked on every node.
    ///
    /// # Errors
    /// [`AdminError`]
    pub(super) async fn revoke(
        &self,
        revocation: Revocation,
        deadline: Duration,
    ) -> Result<(), AdminError> {
        self.state()?;
        self.needs(level::REVOCATIONS, "revoking tokens")?;
        let command = MetaCommand::Revoke(revocation);
        let decided = self.propose_meta(&command, deadline).await?;
        proposing::decided(decided)
    }
}
