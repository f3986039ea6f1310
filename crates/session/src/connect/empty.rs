//! Answers without events, to a client that confirms nothing. Its next request counts as the receipt of whatever batch the log has
//! then, and a request that it has given up may still wait at another node.
//!
//! Invariant: an answer before its time is noted, after which no older request is given a batch. One that has waited to its end has
//! outlasted the older ones that wait as long, and the leader says that they were given none.

use halley_log::LogError;

use super::{Begin, Connecting};
use crate::{Refused, limits::READ_TIME, reading::Place, sessions::Record, settling::Settling};

impl Connecting {
    /// Whether the log notes its answer even without events.
    pub(super) fn notes_empty(&self, record: &Record) -> bool {
        // Planted: see docs/internals/planted-bugs.md.
        let is_final = self.is_numbered() && !cfg!(halley_bug = "empty_answer_unnoted");
        self.is_early(record) || (is_final && record.session.is_some())
    }

    /// Whether it is answered while an older request of its client may still wait.
    fn is_early(&self, record: &Record) -> bool {
        let session = record.session.as_deref();
        let holds = session.is_some_and(|session| session.holds || self.asked.holds);
        holds && (self.asked.wait.is_zero() || self.is_shortened || self.sessions.leaves())
    }

    /// Has the log note that the client stays where it is, as nothing could be read for it.
    ///
    /// # Errors
    /// It may lack a batch.
    pub(super) async fn note_nothing(
        &mut self,
        record: &Record,
        begin: &Begin,
        settling: Option<Box<Settling>>,
    ) -> Result<(), Refused> {
        if begin.again {
            return Err(LogError::UnknownOutcome.into());
        }
        // The next request of its client may be here already.
        let is_replaced = !self.seated.is_newest() && !self.is_numbered();
        if record.session.is_none() || is_replaced {
            return Ok(());
        }
        let place = Place {
            each: begin.from.iter().flatten().copied().map(Some).collect(),
            owes_gaps: false,
        };
        if let Some(mut settling) = settling {
            settling.forget();
        }
        // A node that stops does not wait for a leader.
        let patience = self.sessions.env().clock.sleep(READ_TIME);
        let is_noted = tokio::select! {
            biased;
            is_noted = self.note_given(begin, &place) => is_noted?,
            () = patience => false,
        };
        match is_noted {
            true => Ok(()),
            false => Err(LogError::UnknownOutcome.into()),
        }
    }

    /// Asks the shard's leader, behind a wait in which this node may have lagged.
    ///
    /// # Errors
    /// Another request was given a batch since `record`, or may have been.
    pub(super) async fn check_no_batch_since(&self, record: &Record) -> Result<(), Refused> {
        if self.asked.wait.is_zero() {
            return Ok(());
        }
        let (sessions, kept) = (&self.sessions, &self.kept);
        let head = sessions.head(kept).await?;
        if record.as_of < head {
            let now = sessions.read_record(kept, self.asked.name.id, head).await?;
            if now.last_given() != record.last_given() {
                return Err(LogError::UnknownOutcome.into());
            }
        }
        Ok(())
    }
}
