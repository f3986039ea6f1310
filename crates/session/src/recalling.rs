//! What the log has of a session whose client asks for events.
//!
//! Invariant: what another node has given or changed before the client asked is known, or noticed before anything is given.

use halley_shard::{Given, Places, Received, Revision, SessionChange, limits::SESSION_MS};

use crate::{Refused, connect::Connecting, sessions::Record};

/// Whether a node's own word counts for what a client was given last, or the shard's leader has to be asked how far that is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum OwnWord {
    /// Where the client's request follows that batch.
    #[default]
    MayCount,
    /// It was taken: only an answer that the log notes may rest on it. The request may be one that comes again.
    Taken,
    /// It no longer does.
    Refused,
}

impl Record {
    /// The batch that the log has.
    pub(crate) fn given(&self) -> Option<&Given> {
        self.session.as_deref()?.given.as_ref()
    }

    /// When the request came whose batch the log has.
    pub(crate) fn last_given(&self) -> Option<Received> {
        Some(self.given()?.received)
    }

    /// What the log has to be told so that a session lasts whose client is there, and whose name is so old.
    pub(crate) fn sign_of_life(&self, age_ms: u64) -> Result<Option<SessionChange>, Refused> {
        Ok(match &self.session {
            Some(session) if session.ended => return Err(Refused::Unknown),
            Some(_) => (self.idle_ms > SESSION_MS / 10).then_some(SessionChange::Touch),
            None => (age_ms > SESSION_MS / 2).then(|| SessionChange::Attach {
                interests: Vec::new(),
                starts: Places::new(),
            }),
        })
    }
}

impl Connecting {
    /// The session as it is, or why it is none.
    pub(crate) async fn record(&mut self) -> Result<Record, Refused> {
        let (sessions, kept, name) = (&self.sessions, &self.kept, &self.asked.name);
        let own = usize::from(kept.shard.get());
        let known = self.shown.as_ref().and_then(|shown| shown.places.get(own));
        let mut at_least = kept.seats.told().max(known.copied().unwrap_or_default());
        let barrier = || sessions.head(kept);
        // Another node may have given something a moment ago, or noted where the page was that this one takes the place of.
        let asks = self.shown.is_none();
        let may_know = !name.habits.acks && self.word != OwnWord::Refused;
        if asks && !may_know {
            at_least = at_least.max(barrier().await?);
        }
        let mut record = sessions.read_record(kept, name.id, at_least).await?;
        if asks && may_know {
            if self.is_next(&record) {
                self.word = OwnWord::Taken;
            } else {
                at_least = at_least.max(barrier().await?);
                if record.as_of < at_least {
                    record = sessions.read_record(kept, name.id, at_least).await?;
                }
            }
        }
        let age_ms = sessions.own_age_ms(name);
        if record.session.is_none() && (age_ms >= SESSION_MS || sessions.is_old(name)) {
            // Only a majority knows that it is gone.
            let head: Revision = barrier().await?;
            record = sessions.read_record(kept, name.id, head).await?;
            if record.session.is_none() && sessions.is_old(name) {
                return Err(Refused::Unknown);
            }
        }
        if let Some(change) = record.sign_of_life(age_ms)? {
            kept.changes.tell(name.id, &change);
        }
        let holds = record.session.as_ref().is_none_or(|session| session.holds);
        let waits = !name.habits.acks && self.asked.holds;
        if waits && !holds {
            // Until the log knows that, a request that follows a failure counts as a receipt.
            let noting = kept
                .changes
                .make(name.id, SessionChange::Hold, sessions.env());
            Box::pin(noting).await?;
        }
        Ok(record)
    }

    /// Whether the client has asked for nothing since the batch of this record, of all nodes: clients who confirm nothing
    /// number what they send.
    pub(crate) fn is_next(&self, record: &Record) -> bool {
        let session = record.session.as_deref();
        let given = session.and_then(|session| session.given.as_ref());
        given.is_some_and(|given| follows(&given.request, &self.asked.request))
    }
}

/// Whether a client that numbers its messages sent `next` right behind `last`, whatever the base of its numbers: the last digit
/// is one more, and all others are the same.
pub(crate) fn follows(last: &str, next: &str) -> bool {
    // As they came: some write them as text.
    let [last, next] = [last, next].map(|id| id.strip_suffix('"').unwrap_or(id).as_bytes());
    let (Some((digit, last)), Some((one_more, next))) = (last.split_last(), next.split_last())
    else {
        return false;
    };
    last == next && (b'0'..=b'8').contains(digit) && *one_more == digit + 1
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_follows_another_in_any_base() {
        for (last, next) in [("0", "1"), ("18", "19"), ("\"a8\"", "\"a9\"")] {
            assert!(follows(last, next), "{next} follows {last}");
        }
        // In base 36, `10` comes long after `9`.
        for (last, next) in [
            ("", ""),
            ("", "1"),
            ("9", "10"),
            ("8", "10"),
            ("1", "1"),
            ("9", ":"),
            ("a", "b"),
        ] {
            assert!(
                !follows(last, next),
                "{next} may follow another than {last}"
            );
        }
    }
}
