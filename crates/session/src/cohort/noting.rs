//! The batch of members that confirm nothing, on its way to the log.
//!
//! Invariant: whoever's batch may be in the log is given it, or is told that its request has failed. An answer without it would
//! have its client confirm what it has not got.

use std::{fmt, sync::Arc};

use halley_env::BoxFuture;
use halley_log::LogError;
use halley_shard::{SessionChange, SessionId, SessionOutcome};

use super::{Apart, Cohort, Duty};
use crate::{Refused, numbers::Shown, reading::Place, recalling::OwnWord};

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
            let member = self.members[number].as_ref();
            if member.is_some_and(|member| !matches!(member.duty, Duty::Give)) {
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
        let mut changes = Vec::with_capacity(members.len());
        members.retain(|number| {
            let change = self.change(*number, place, &mut may_not);
            let stays = change.is_some();
            match change {
                Some(change) => changes.push(change),
                None => self.release(*number),
            }
            stays
        });
        let (queue, env) = (Arc::clone(&self.kept.changes), self.sessions.env().clone());
        let places = place.each.iter().map(|at| at.unwrap_or_default());
        self.noting = Some(Noting {
            members,
            at: Shown {
                places: places.collect(),
                cut: 0,
            },
            outcomes: Box::pin(async move { queue.make_all(changes, &env).await }),
        });
    }

    /// What the log is told of a member; nothing where that is to leave.
    fn change(
        &mut self,
        number: usize,
        place: &Place,
        may_not: impl FnOnce(&mut T) -> bool,
    ) -> Option<(SessionId, SessionChange)> {
        let lacks_any = self.turns[number].lacks < self.recent.end();
        let member = self.member(number);
        let (connecting, after) = (&mut member.connecting, member.after);
        if connecting.seated.seat.has_any() || may_not(&mut member.with) {
            return None;
        }
        if !lacks_any {
            // It has waited in vain. From where it came, it would hear of what others have deleted meanwhile.
            connecting.seated.was = place.to_remember(after);
            return None;
        }
        member.duty = Duty::Give;
        let given = connecting.batch(Some(&member.at.places), place);
        Some((
            connecting.asked.name.id,
            SessionChange::Give { given, after },
        ))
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
            member.duty = Duty::None;
            self.release(number);
        }
        match has_failed && noted.is_empty() {
            // Each of the others would wait for as long again.
            true => Err(Apart),
            false => Ok((noted, at)),
        }
    }
}
