//! Whether a right that was given still lasts.

use std::time::Duration;

use halley_shard::Interest;

use super::{Access, Broken, Caller, Ended, Refused, Turn, Verb};

impl Access {
    /// How often keys or revocations have changed.
    #[must_use]
    pub fn changes(&self) -> u64 {
        let inner = self.0.as_ref();
        inner.map_or(0, |inner| *inner.config.keys.changes().borrow())
    }

    /// Completes once that is another number than `known`. Cancel-safe.
    pub async fn changed(&self, known: u64) {
        let Some(inner) = &self.0 else {
            return std::future::pending().await;
        };
        let mut changes = inner.config.keys.changes().subscribe();
        let _never_closed = changes.wait_for(|changes| *changes != known).await;
    }

    /// Until when the hook lets `caller` read `wanted`.
    pub(crate) async fn asked(
        &self,
        caller: &Caller,
        wanted: &Interest,
    ) -> Result<Duration, Ended> {
        let Some(inner) = &self.0 else {
            return Ok(Duration::MAX);
        };
        match inner
            .ask(caller, Verb::Subscribe, wanted, Turn::Again)
            .await
        {
            Ok(until) => Ok(until),
            Err(Refused::No) => Err(Ended::Forbidden),
            Err(Refused::Unanswered) => Err(Ended::Unanswered),
        }
    }

    /// Whether the token of `caller` has not ended, and reading `wanted` is granted or left to a hook, which is not asked.
    #[must_use]
    pub fn could_read(&self, caller: &Caller, wanted: &Interest) -> bool {
        let Some(inner) = &self.0 else { return true };
        self.left(caller).is_ok()
            && (inner.hook.is_some() || inner.grants(caller).cover(Verb::Subscribe, wanted))
    }

    /// Whether a revocation could keep `wanted` from `caller`: it shows a token, and not everybody may read that without one.
    #[must_use]
    pub fn is_revocable(&self, caller: &Caller, wanted: &Interest) -> bool {
        let Some(inner) = &self.0 else { return false };
        caller.has_token() && !inner.of_anonymous.cover(Verb::Subscribe, wanted)
    }

    /// Why the token of `caller` lets it read no longer, if that is so.
    #[must_use]
    pub fn ended(&self, caller: &Caller) -> Option<Ended> {
        self.left(caller).err()
    }

    /// How long the token of `caller` is still good, if it has one.
    pub(crate) fn left(&self, caller: &Caller) -> Result<Option<Duration>, Ended> {
        let (Some(inner), Some(token)) = (&self.0, caller.token()) else {
            return Ok(None);
        };
        match inner.still(token) {
            Err(Broken::Expired) => return Err(Ended::Expired),
            Err(_) => return Err(Ended::Revoked),
            Ok(()) => {}
        }
        let left = (token.ends * 1_000).saturating_sub(inner.env.clock.wall_ms());
        match left {
            // Whatever goes on ends with its token; only what is done at once has the leeway.
            0 => Err(Ended::Expired),
            left => Ok(Some(Duration::from_millis(left))),
        }
    }
}
