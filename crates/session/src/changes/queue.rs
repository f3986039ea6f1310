//! Changes of sessions that wait for the log, in the commands that they will go in: a rush takes no one large piece of memory.
//!
//! Invariant: they keep their order, and no command is empty.

use std::{collections::VecDeque, ops::Range};

use halley_shard::{
    Interest, SessionChange, SessionId, SessionOutcome, limits::SESSION_CHANGES_MAX,
};
use tokio::sync::{OwnedSemaphorePermit, oneshot};

use super::Result;
use crate::limits::CHANGES_BYTES;

/// Where the outcome of one change goes.
pub(super) type Answer = oneshot::Sender<Result>;

/// See the module.
#[derive(Debug, Default)]
pub(super) struct Queue {
    commands: VecDeque<Together>,
    /// So many changes have not waited for room.
    pushed: usize,
}

/// The changes of one command, and who waits for them.
#[derive(Debug, Default)]
pub(super) struct Together {
    changes: Vec<(SessionId, SessionChange)>,
    /// Of all of them, about.
    bytes: usize,
    /// That of those which have waited for room.
    room: Option<OwnedSemaphorePermit>,
    /// Who waits for one of them, by its index; and who for several.
    single: Vec<(usize, Answer)>,
    several: Vec<(Range<usize>, oneshot::Sender<Vec<Result>>)>,
}

impl Queue {
    /// How many changes wait that have not waited for room.
    pub(super) fn pushed(&self) -> usize {
        self.pushed
    }

    /// Adds one; with its `room`, if it has waited for that.
    pub(super) fn add(
        &mut self,
        id: SessionId,
        change: SessionChange,
        answer: Option<Answer>,
        room: Option<OwnedSemaphorePermit>,
    ) {
        self.pushed += usize::from(room.is_none());
        let last = self.last_for(&change);
        last.single
            .extend(answer.map(|answer| (last.changes.len(), answer)));
        last.changes.push((id, change));
        last.keep(room);
    }

    /// Adds several with their `room`; their outcomes, in parts.
    pub(super) fn add_all(
        &mut self,
        changes: Vec<(SessionId, SessionChange)>,
        mut room: OwnedSemaphorePermit,
    ) -> Vec<oneshot::Receiver<Vec<Result>>> {
        let (mut changes, mut outcomes) = (changes.into_iter().peekable(), Vec::new());
        while let Some(first) = changes.next() {
            let last = self.last_for(&first.1);
            let begin = last.changes.len();
            last.changes
                .reserve_exact((1 + changes.len()).min(SESSION_CHANGES_MAX - begin));
            last.changes.push(first);
            while let Some(next) = changes.next_if(|(_, change)| last.make_room(change)) {
                last.changes.push(next);
            }
            let (answer, outcome) = oneshot::channel();
            last.several.push((begin..last.changes.len(), answer));
            last.keep(room.split(last.changes.len() - begin));
            outcomes.push(outcome);
        }
        outcomes
    }

    /// The command that `change` is to be added to; it counts there already.
    fn last_for(&mut self, change: &SessionChange) -> &mut Together {
        if !self
            .commands
            .back_mut()
            .is_some_and(|last| last.make_room(change))
        {
            self.commands.push_back(Together {
                bytes: size(change),
                ..Together::default()
            });
        }
        self.commands.back_mut().expect("there is one")
    }

    /// The next command; others may have its room.
    pub(super) fn take(&mut self) -> Option<Together> {
        let mut next = self.commands.pop_front()?;
        let waited = next.room.take().map_or(0, |room| room.num_permits());
        self.pushed -= next.changes.len() - waited;
        Some(next)
    }
}

impl Together {
    /// What it changes.
    pub(super) fn changes(&self) -> &[(SessionId, SessionChange)] {
        &self.changes
    }

    /// Counts one more, if that fits.
    fn make_room(&mut self, change: &SessionChange) -> bool {
        let bytes = self.bytes + size(change);
        let fits = self.changes.len() < SESSION_CHANGES_MAX && bytes <= CHANGES_BYTES;
        if fits {
            self.bytes = bytes;
        }
        fits
    }

    fn keep(&mut self, room: Option<OwnedSemaphorePermit>) {
        match (&mut self.room, room) {
            (Some(kept), Some(room)) => kept.merge(room),
            (kept @ None, room) => *kept = room,
            (Some(_), None) => {}
        }
    }

    /// Tells whoever waits: there is one of `outcomes` for each change.
    pub(super) fn answer(self, outcomes: &Result<Vec<SessionOutcome>>) {
        let of = |index: usize| match outcomes {
            Ok(outcomes) => Ok(outcomes[index]),
            Err(error) => Err(error.clone()),
        };
        for (index, answer) in self.single {
            let _nobody_waits = answer.send(of(index));
        }
        for (indexes, answer) in self.several {
            let _nobody_waits = answer.send(indexes.map(of).collect());
        }
    }
}

/// Bytes of a change, about.
fn size(change: &SessionChange) -> usize {
    const OWN_BYTES: usize = 64;
    const PLACE_BYTES: usize = 10;
    let names = |interests: &[Interest]| {
        let names = interests.iter().map(|one| one.as_str().len() + 2);
        names.sum::<usize>()
    };
    OWN_BYTES
        + match change {
            SessionChange::Identify { who } => who.len(),
            SessionChange::Attach { interests, starts } => {
                names(interests) + PLACE_BYTES * starts.len()
            }
            SessionChange::Detach { interests } => names(interests),
            SessionChange::Give { given, .. } => {
                given.request.len() + PLACE_BYTES * (given.from.len() + given.to.len())
            }
            SessionChange::Touch
            | SessionChange::Settle { .. }
            | SessionChange::Hold
            | SessionChange::End => 0,
        }
}

#[cfg(test)]
mod tests;
