//! The order of the requests of a client that neither confirms nor numbers them, and the batch that each is the receipt of.
//!
//! Invariant: a request gives way once the log has the batch of a later one, and confirms none that its first record did not have.

use halley_log::LogError;
use halley_shard::{Given, Received, Revision};

use super::Connecting;
use crate::{Refused, limits::CLOCKS_APART_MS, recalling::OwnWord, sessions::Record};

impl Connecting {
    /// When the request came whose batch this one confirms. The first record decides that, and when this one came.
    ///
    /// # Errors
    /// This request is not its client's last one: another one came later, elsewhere. Should its client read the answer all the same,
    /// it must not take that for one which confirms anything. Or a later batch has the number of the one that it confirms.
    pub(super) fn confirmed(&mut self, record: &Record) -> Result<Received, Refused> {
        let last = record.last_given().unwrap_or_default();
        let Some((received, confirmed)) = self.received else {
            // The record may have taken longer than its client's next request.
            if self.has_come_since(last) {
                return Err(LogError::UnknownOutcome.into());
            }
            self.received = Some((came(record.as_of, self.node_ms, last), last));
            self.confirms_by_own_word = self.word == OwnWord::Taken;
            return Ok(last);
        };
        let Some(given) = record.given().filter(|_| last != confirmed) else {
            return Ok(confirmed);
        };
        // A repeat may have its revision from an old copy. Where a clock is ahead, the client only repeats once more.
        let is_repeated = self.is_same(given) && last.node_ms > received.node_ms;
        // The request before it was repeated, and the copy may have had only its first batch, which the client did not hear.
        let was_outdated = self.confirms_by_own_word && self.is_next(record);
        // Planted: see docs/internals/planted-bugs.md.
        let was_outdated = was_outdated && !cfg!(halley_bug = "outdated_batch_confirmed");
        match last > received || self.has_come_since(last) || is_repeated || was_outdated {
            true => Err(LogError::UnknownOutcome.into()),
            false => Ok(confirmed),
        }
    }

    /// Whether `given` is for another copy of this request.
    pub(super) fn is_same(&self, given: &Given) -> bool {
        !given.request.is_empty() && given.request == self.asked.request
    }

    /// Whether by the clocks the request that was `received` then came while this one was here. A time that lies further in the future
    /// is that of a wrong clock, and says nothing.
    fn has_come_since(&self, received: Received) -> bool {
        let now_ms = self.sessions.env().clock.wall_ms();
        let meanwhile = self.node_ms + CLOCKS_APART_MS..=now_ms + CLOCKS_APART_MS;
        now_ms >= self.node_ms + 2 * CLOCKS_APART_MS && meanwhile.contains(&received.node_ms)
    }
}

/// When a request came that finds its session's shard at `revision`: later than the one `before` it.
pub(crate) fn came(revision: Revision, node_ms: u64, before: Received) -> Received {
    let next = Received {
        revision: before.revision,
        node_ms: before.node_ms + 1,
    };
    next.max(Received { revision, node_ms })
}
