//! What a change does to a session.
//!
//! Invariant: one that is refused leaves everything as it was.

use std::{hint::black_box, sync::Arc};

use super::{Session, SessionChange, SessionId, SessionOutcome, Sessions, Subscribed, Touched};
use crate::{Interest, Revision, limits};

/// Sessions that are fetched together before they are changed.
pub(super) const FETCHED_TOGETHER: usize = 32;

/// What a change did.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Effect {
    /// The session is as it was.
    None,
    /// Something is known of its client that the next node needs: it takes a revision, so that nobody reads an older record.
    Noted,
    /// It reads something else, or is over: whoever waits for it has to look.
    Another,
}

impl Sessions {
    /// Has the processor fetch the sessions of these hashes, all at once. They lie all over the memory: one by one, waiting for
    /// each takes most of the time of a change.
    pub(super) fn fetch(&self, hashes: impl Iterator<Item = u64> + Clone) {
        self.all.fetch(hashes.clone());
        for session in hashes.filter_map(|hash| self.all.any_of(hash)) {
            let received = session.given.as_ref().map(|given| given.received);
            let holders = Arc::strong_count(session);
            black_box((
                holders,
                session.id,
                received,
                session.touched,
                session.ended,
            ));
        }
    }

    /// Makes a change that takes effect at `next`, and is a sign of life; what it did, or why it was not made.
    pub(super) fn change(
        &mut self,
        id: SessionId,
        change: SessionChange,
        next: Revision,
    ) -> Result<Effect, SessionOutcome> {
        let touched = Touched {
            turn: self.turns + 1,
            served_ms: self.served_ms,
        };
        let grows = matches!(
            change,
            SessionChange::Attach { .. } | SessionChange::Identify { .. }
        );
        let resizes = grows || matches!(change, SessionChange::Detach { .. } | SessionChange::End);
        let is_full = self.is_full();
        let mut added = None;
        let known = self.all.get_mut(id.hash64(), &id);
        let is_known = known.is_some();
        let session = match known {
            None if matches!(change, SessionChange::Touch | SessionChange::Settle { .. }) => {
                return Ok(Effect::None);
            }
            known if is_full && (known.is_none() || grows) => return Err(SessionOutcome::Full),
            Some(known) if known.ended => return Err(SessionOutcome::Ended),
            Some(known) => Arc::make_mut(known),
            None => added.insert(Session::new(id)),
        };
        let (bytes, turn) = (resizes.then(|| session.bytes()), session.touched.turn);
        let effect = session.change(change, next);
        if resizes {
            // Spare room is not counted among its bytes.
            session.subscriptions.shrink_to_fit();
        }
        let effect = effect?;
        if effect == Effect::Another {
            session.revision = next;
        }
        session.touched = touched;
        self.turns = touched.turn;
        if let Some(bytes) = bytes.filter(|_| is_known) {
            self.bytes = self.bytes - bytes + session.bytes();
        }
        match added {
            Some(added) => self.put(Arc::new(added)),
            None => self.by_turn.move_last(turn, touched.turn, &id),
        }
        Ok(effect)
    }
}

impl Session {
    /// Whether one more would be too many.
    fn is_full(&self) -> bool {
        let is_pattern = |one: &&Subscribed| matches!(one.interest, Interest::Pattern(_));
        let patterns = self.subscriptions.iter().filter(is_pattern).count();
        patterns > limits::SUBSCRIPTION_PATTERNS_MAX
            || self.subscriptions.len() - patterns > limits::SUBSCRIPTION_CHANNELS_MAX
    }

    /// Makes a change that takes effect at `next`; what it did, or why it was not made.
    fn change(&mut self, change: SessionChange, next: Revision) -> Result<Effect, SessionOutcome> {
        let before = self.subscriptions.len();
        match change {
            SessionChange::Touch => return Ok(Effect::None),
            SessionChange::Identify { who } => {
                let differs = self.who != who;
                self.who = who;
                return Ok(if differs {
                    Effect::Another
                } else {
                    Effect::None
                });
            }
            SessionChange::Attach { interests, starts } => {
                // Most subscribe once.
                self.subscriptions.reserve_exact(interests.len());
                for interest in interests {
                    let known = |one: &Subscribed| one.interest == interest;
                    if !self.subscriptions.iter().any(known) {
                        self.subscriptions.push(Subscribed {
                            interest,
                            revision: next,
                            starts: starts.clone(),
                        });
                    }
                }
                if self.is_full() {
                    self.subscriptions.truncate(before);
                    return Err(SessionOutcome::TooMany);
                }
            }
            SessionChange::Detach { interests } => {
                let stays = |one: &Subscribed| !interests.contains(&one.interest);
                self.subscriptions.retain(stays);
            }
            SessionChange::Give { given, after } => {
                let last = self.given.as_ref().map(|given| given.received);
                if last == Some(given.received) && self.given.as_ref() == Some(&given) {
                    return Ok(Effect::None);
                }
                if last.unwrap_or_default() != after {
                    return Err(SessionOutcome::Passed);
                }
                self.given = Some(given);
                return Ok(Effect::Noted);
            }
            SessionChange::Settle { received } => {
                let given = self.given.as_mut();
                if let Some(given) = given.filter(|given| given.received == received) {
                    given.from.clone_from(&given.to);
                }
                return Ok(Effect::Noted);
            }
            SessionChange::Hold => {
                self.holds = true;
                return Ok(Effect::Noted);
            }
            SessionChange::End => {
                self.ended = true;
                self.subscriptions.clear();
                return Ok(Effect::Another);
            }
        }
        Ok(match self.subscriptions.len() != before {
            true => Effect::Another,
            false => Effect::None,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ChannelName, Given, Received};

    #[test]
    fn what_sessions_take_is_counted_after_each_kind_of_change() {
        let interests = |names: &[&str]| {
            let names = names.iter().map(|name| ChannelName::parse(name).unwrap());
            names.map(Interest::Channel).collect()
        };
        let (starts, received) = (vec![Revision::ZERO; 2], Received::default());
        let given = Given {
            request: "1".into(),
            received,
            from: starts.clone(),
            to: starts.clone(),
        };
        let changes = [
            SessionChange::Attach {
                interests: interests(&["/a", "/bb", "/ccc"]),
                starts,
            },
            SessionChange::Identify { who: vec![1; 100] },
            SessionChange::Give {
                given,
                after: received,
            },
            SessionChange::Settle { received },
            SessionChange::Hold,
            SessionChange::Touch,
            SessionChange::Identify { who: vec![1; 10] },
            SessionChange::Detach {
                interests: interests(&["/bb"]),
            },
            SessionChange::End,
        ];
        let mut sessions = Sessions::new();
        // Each of them is the first of some session.
        for (first, id) in (0..changes.len()).zip(0..) {
            for change in changes[first..].iter().cloned() {
                let changed = sessions.change(SessionId([id; 16]), change, Revision::new(1));
                changed.unwrap();
                let each = sessions.all.iter().map(|session| session.bytes());
                assert_eq!(sessions.bytes, each.sum::<usize>());
                for Session { subscriptions, .. } in sessions.all.iter().map(Arc::as_ref) {
                    assert_eq!(subscriptions.capacity(), subscriptions.len());
                }
            }
        }
    }
}
