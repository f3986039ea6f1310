//! Changes of sessions that wait for the log, in the commands that they will go in: a rush takes no one large piece of memory.
//!
//! Invariant: they keep their order, and no command is empty.

use std::{collections::VecDeque, ops::Range};

use halley_shard::{
    Given, Received, SessionChange, SessionId, SessionOutcome, codec::ChangeList,
    limits::SESSION_CHANGES_MAX,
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
    changes: ChangeList,
    /// That of those which have waited for room.
    room: Option<OwnedSemaphorePermit>,
    /// Who waits for one of them, by its index; and who for several.
    single: Vec<(usize, Answer)>,
    several: Vec<(Range<usize>, oneshot::Sender<Vec<Result>>)>,
}

/// Changes whose outcomes one waits for, in parts that each fit into a command.
#[derive(Debug)]
pub(crate) struct Several(Vec<ChangeList>);

impl Several {
    /// With room for so many.
    pub(crate) fn with_capacity(count: usize) -> Self {
        Self(vec![ChangeList::with_capacity(count)])
    }

    /// Adds [`SessionChange::Give`], and hands its batch back to become the next one.
    pub(crate) fn give(&mut self, id: SessionId, given: Given, after: Received) -> Given {
        let change = SessionChange::Give { given, after };
        self.push(id, &change);
        let SessionChange::Give { given, .. } = change else {
            unreachable!("it was just made");
        };
        given
    }

    fn push(&mut self, id: SessionId, change: &SessionChange) {
        if !self.0.last().is_some_and(|last| has_room(last, (1, 0))) {
            self.0.push(ChangeList::default());
        }
        self.0.last_mut().expect("there is one").push(id, change);
    }

    pub(super) fn count(&self) -> usize {
        self.0.iter().map(ChangeList::count).sum()
    }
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
        change: &SessionChange,
        answer: Option<Answer>,
        room: Option<OwnedSemaphorePermit>,
    ) {
        self.pushed += usize::from(room.is_none());
        let last = self.last_for((1, 0));
        last.single
            .extend(answer.map(|answer| (last.changes.count(), answer)));
        last.changes.push(id, change);
        last.keep(room);
    }

    /// Adds several with their `room`; their outcomes, in parts.
    pub(super) fn add_all(
        &mut self,
        Several(parts): Several,
        mut room: OwnedSemaphorePermit,
    ) -> Vec<oneshot::Receiver<Vec<Result>>> {
        let add = |part: ChangeList| {
            let last = self.last_for((part.count(), part.bytes()));
            let (begin, count) = (last.changes.count(), part.count());
            match begin {
                0 => last.changes = part,
                _ => last.changes.append(&part),
            }
            let (answer, outcome) = oneshot::channel();
            last.several.push((begin..begin + count, answer));
            last.keep(room.split(count));
            outcome
        };
        let parts = parts.into_iter().filter(|part| part.count() > 0);
        parts.map(add).collect()
    }

    /// The command that so many `more` changes of so many bytes are to be added to.
    fn last_for(&mut self, more: (usize, usize)) -> &mut Together {
        let last = self.commands.back();
        if !last.is_some_and(|last| has_room(&last.changes, more)) {
            self.commands.push_back(Together::default());
        }
        self.commands.back_mut().expect("there is one")
    }

    /// The next command; others may have its room.
    pub(super) fn take(&mut self) -> Option<Together> {
        let mut next = self.commands.pop_front()?;
        let waited = next.room.take().map_or(0, |room| room.num_permits());
        self.pushed -= next.changes.count() - waited;
        Some(next)
    }
}

impl Together {
    /// What it changes.
    pub(super) fn changes(&self) -> &ChangeList {
        &self.changes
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

/// Whether a command with these `changes` takes so many more, of so many bytes as far as those are known.
fn has_room(changes: &ChangeList, (count, bytes): (usize, usize)) -> bool {
    changes.count() + count <= SESSION_CHANGES_MAX && changes.bytes() + bytes < CHANGES_BYTES
}

#[cfg(test)]
mod tests;
