//! The right to go on reading, for as long as it lasts.
//!
//! Invariant: it is looked at again whenever it may have ended: with its token, with the answer of a hook, and when keys or
//! revocations have changed.

use std::time::Duration;

use futures_util::future::join_all;
use halley_env::Clock;
use halley_shard::Interest;

use crate::{access::Access, caller::Caller};

/// Why a right has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ended {
    /// Its token has.
    Expired,
    /// Its token was revoked, or the key of it counts no more.
    Revoked,
    /// The hook says so.
    Forbidden,
    /// The hook says nothing.
    Unanswered,
}

impl Ended {
    /// The reason, as clients hear it.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Expired => "token_expired",
            Self::Revoked => "token_revoked",
            Self::Forbidden => "forbidden",
            Self::Unanswered => "overloaded",
        }
    }
}

/// A right that may end.
#[derive(Debug)]
pub struct Lease {
    access: Access,
    caller: Caller,
    /// What only a hook allows.
    asked: Vec<Interest>,
    /// When it must be looked at again, on the monotonic clock.
    due: Duration,
    /// The changes that were looked at.
    seen: u64,
}

impl Lease {
    pub(crate) fn new(access: Access, caller: Caller, asked: Vec<Interest>) -> Self {
        Self {
            access,
            caller,
            asked,
            due: Duration::ZERO,
            seen: 0,
        }
    }

    /// When it must be looked at again at the latest.
    #[must_use]
    pub fn due(&self) -> Duration {
        self.due
    }

    /// Whether it lasts for now, as far as that is known without asking anybody. Costs nothing while nothing has changed.
    pub fn lasts(&mut self, now: Duration) -> bool {
        now < self.due && !self.is_revoked()
    }

    /// Whether keys or revocations have changed, and its token counts no more.
    pub fn is_revoked(&mut self) -> bool {
        let changes = self.access.changes();
        if changes != self.seen {
            if self.access.left(&self.caller).is_err() {
                return true;
            }
            self.seen = changes;
        }
        false
    }

    /// Looks at it, and asks the hook again where its answers are over.
    ///
    /// # Errors
    /// It has ended.
    pub async fn renew(&mut self) -> Result<(), Ended> {
        let Some(env) = self.access.env() else {
            return Ok(());
        };
        let clock = env.clock.clone();
        self.seen = self.access.changes();
        let left = self.access.left(&self.caller)?;
        let mut due = left.map_or(Duration::MAX, |left| clock.monotonic() + left);
        if !self.asked.is_empty() {
            // Most leases never need its room.
            due = due.min(Box::pin(self.ask_again(due, clock.as_ref())).await?);
        }
        self.due = due;
        Ok(())
    }

    /// Until when the hook allows it. Its reader may be served meanwhile, but not beyond a revocation or `token_ends`.
    async fn ask_again(&self, token_ends: Duration, clock: &dyn Clock) -> Result<Duration, Ended> {
        let (access, asked, mut seen) = (&self.access, self.asked.iter(), self.seen);
        // All at once: whoever reads waits for it.
        let mut answers = join_all(asked.map(|interest| access.asked(&self.caller, interest)));
        let answers = loop {
            tokio::select! {
                biased;
                () = access.changed(seen) => seen = access.changes(),
                answers = &mut answers => break answers,
                () = clock.sleep(token_ends.saturating_sub(clock.monotonic())) => return Err(Ended::Expired),
            }
            access.left(&self.caller)?;
        };
        answers
            .into_iter()
            .try_fold(Duration::MAX, |due, until| Ok(due.min(until?)))
    }

    /// Completes when it must be looked at again.
    pub fn falls_due(&self) -> impl Future<Output = ()> + Send + use<> {
        let (access, due, seen) = (self.access.clone(), self.due, self.seen);
        async move {
            let Some(env) = access.env() else {
                return std::future::pending().await;
            };
            let left = due.saturating_sub(env.clock.monotonic());
            tokio::select! {
                () = env.clock.sleep(left) => {}
                () = access.changed(seen) => {}
            }
        }
    }

    /// Completes when it has ended.
    pub async fn over(mut self: Box<Self>) -> Ended {
        loop {
            self.falls_due().await;
            if let Err(ended) = self.renew().await {
                return ended;
            }
        }
    }
}
