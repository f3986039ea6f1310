//! The batch of members that confirm nothing, on its way to the log.
//!
//! Invariant: whoever's batch may be in the log is given it, or is told that its request has failed. An answer without it would
//! have its client confirm what it has not got.

use std::{fmt, future::ready, sync::Arc};

use futures_util::FutureExt as _;
use halley_env::BoxFuture;
use halley_log::LogError;
use halley_shard::SessionOutcome;

use super::{Apart, Cohort, Duty, State};
use crate::{Refused, changes::Several, numbers::Shown, reading::Place, recalling::OwnWord};

/// See the module.
pub(super) struct Noting {
    members: Vec<usize>,
    /// Where it ends.
    at: Shown,
    outcomes: BoxFuture<'static, Vec<Result<SessionOutcome, LogError>>>,
}

impl fmt::Debug for Noting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Noting").finish_non_exhaustive()
    }
}

impl<T> Cohort<T> {
    /// Has all go on by themselves but those whose batch is on its way to the log.
    pub fn release_others(&mut self) {
        for number in self.numbers() {
            if self.turns[number].state != State::Noted {
                self.release(number);
            }
        }
    }

    /// Asks the log to remember that `members` are given everything up to `place`.
    pub(super) fn begin_noting(
        &mut self,
        mut members: Vec<usize>,
        place: &Place,
        mut may_not: impl FnMut(&mut T) -> bool,
    ) {
        let mut changes = Several::with_capacity(members.len());
        let (mut given, most) = (place.as_batch(), self.sessions.places_noted());
        for (index, number) in members.iter().copied().enumerate() {
            if index % Self::FETCHED_TOGETHER == 0 {
                let next = members[index..].iter().take(Self::FETCHED_TOGETHER);
                self.fetch(next.copied(), |_| {});
            }
            if !self.is_given(number, place, &mut may_not) {
                self.release(number);
                continue;
            }
            self.turns[number].state = State::Noted;
            let member = self.member(number);
            member.duty = Duty::None;
            let (connecting, after) = (&mut member.connecting, member.after);
            connecting.address(&mut given, &member.at.places, most);
            given = changes.give(connecting.asked.name.id, given, after);
        }
        members.retain(|number| self.turns[*number].state == State::Noted);
        let (queue, env) = (Arc::clone(&self.kept.changes), self.sessions.env().clone());
        let mut outcomes = async move { queue.give_all(changes, &env).await }.boxed();
        // It is on its way before anybody waits for it.
        if let Some(done) = outcomes.as_mut().now_or_never() {
            outcomes = ready(done).boxed();
        }
        let at = Shown {
            places: given.to,
            cut: 0,
        };
        self.noting = Some(Noting {
            members,
            at,
            outcomes,
        });
    }

    /// Whether the log is told of a member's batch; it is to leave otherwise.
    fn is_given(
        &mut self,
        number: usize,
        place: &Place,
        may_not: impl FnOnce(&mut T) -> bool,
    ) -> bool {
        let lacks_any = self.turns[number].lacks < self.recent.end();
        let member = self.member(number);
        let (connecting, after) = (&mut member.connecting, member.after);
        if connecting.seated.seat.has_any() || may_not(&mut member.with) {
            return false;
        }
        if !lacks_any {
            // It has waited in vain. From where it came, it would hear of what others have deleted meanwhile.
            connecting.seated.was = place.to_remember(after);
            return false;
        }
        true
    }

    /// Those whose batch the log has taken, and where that ends; the others leave. Cancel-safe.
    pub(super) async fn noted(&mut self) -> Result<(Vec<usize>, Shown), Apart> {
        let outcomes = self.noting.as_mut().ok_or(Apart)?.outcomes.as_mut().await;
        let Noting { members, at, .. } = self.noting.take().ok_or(Apart)?;
        let (mut noted, mut has_failed) = (Vec::with_capacity(members.len()), false);
        for (number, outcome) in members.into_iter().zip(outcomes) {
            let member = self.member(number);
            let connecting = &mut member.connecting;
            has_failed |= outcome.is_err();
            match outcome {
                Ok(SessionOutcome::Done) => {
                    member.after = connecting.received();
                    noted.push(number);
                    continue;
                }
                Ok(SessionOutcome::Passed) => connecting.word = OwnWord::Refused,
                Ok(outcome) => connecting.refuse(outcome.into()),
                Err(error) => connecting.refuse(Refused::Log(error)),
            }
            self.turns[number].state = State::Waits;
            self.release(number);
        }
        match has_failed && noted.is_empty() {
            // Each of the others would wait for as long again.
            true => Err(Apart),
            false => Ok((noted, at)),
        }
    }
}
