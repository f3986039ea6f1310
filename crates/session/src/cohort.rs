//! Sessions that read the same, and whose clients ask this node again after each answer: they share one subscription, and
//! what an answer needs is found out once for all.
//!
//! Invariant: a member is told what it would be told by itself. Whoever needs anything but the next events leaves, and its
//! request goes on as one that [was taken up](crate::Sessions::take_up).

pub(crate) mod alone;
mod answering;
mod asking;
mod fetching;
mod joining;
mod noting;
mod recent;
mod slots;
mod watching;

use std::{ops::Range, sync::Arc, time::Duration};

use halley_log::LogError;
use halley_shard::{Received, Revision};

use crate::{
    Connecting, Sessions,
    changes::Outcome,
    connect::Quiet,
    limits::{COHORT_PLACES_KEPT, COHORT_PLACES_USED},
    numbers::Shown,
    seats::Word,
    sessions::Kept,
    settling::Settling,
};

pub use answering::Batch;
pub use asking::Came;
pub use joining::{Fit, Kind};
use noting::Noting;
use recent::Recent;
use slots::Slots;

/// See the module. Each member has a `T` with it, by which it is answered, and a number for as long as it is one.
#[derive(Debug)]
pub struct Cohort<T> {
    sessions: Sessions,
    kept: Arc<Kept>,
    kind: Kind,
    recent: Recent,
    members: Slots<Member<T>>,
    /// Of each member what is looked at for all of them.
    turns: Vec<Turn>,
    /// Numbers that nobody has.
    free: Vec<usize>,
    /// Members that confirm nothing and have asked, of whose requests it is not known yet when they came.
    unplaced: Vec<usize>,
    noting: Option<Noting>,
    left: Vec<Left<T>>,
    /// How many members have been answered, and have not asked again.
    answered: usize,
    /// Somebody may have to be answered.
    has_work: bool,
    /// The next batch has waited for a shared cut.
    has_awaited_cut: bool,
    /// With whom the next batch begins.
    next: usize,
    /// When somebody's time is over, at the earliest.
    looks: Duration,
    /// No number may name an earlier place; see [`Connecting::least`].
    least: Vec<Option<Revision>>,
    /// The newest cut of any member's number.
    cut: u64,
    /// The newest place at which a member's record was read.
    as_of: Revision,
}

/// A member that is none any more.
#[derive(Debug)]
pub struct Left<T> {
    /// Its request, if that is still to be answered.
    pub connecting: Option<Connecting>,
    /// It left because its session may have changed, and may join a cohort again.
    pub may_return: bool,
    /// What it had with it.
    pub with: T,
}

/// Its members cannot be served together any more.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Apart;

#[derive(Debug)]
struct Member<T> {
    /// Its last request.
    connecting: Connecting,
    /// Where its client is once it has the last answer.
    at: Arc<Shown>,
    /// What that answer gave it to confirm.
    number: i64,
    /// When the request came of which the log knows last.
    after: Received,
    duty: Duty,
    /// It counts as a reader while it waits.
    reads: Option<halley_hub::Sharer>,
    with: T,
}

/// What the log is still to be told of a member.
#[derive(Debug)]
enum Duty {
    /// Where a client is that confirms, at this time; and what became of the last note.
    Note(Duration, Option<Outcome>),
    /// That the last batch has arrived.
    Settle,
    None,
}

#[derive(Clone, Copy, Debug)]
struct Turn {
    state: State,
    /// The number of the first event that it has not been given.
    lacks: u64,
    /// When it is to be looked at.
    due: Duration,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Nobody,
    Answered,
    /// It has asked, and is among the unplaced; `follows`: for nothing else since the last batch.
    Asked {
        follows: bool,
    },
    Waits,
    /// Its time is over.
    Overdue,
    /// The log was asked to note its batch.
    Noted,
}

impl<T> Cohort<T> {
    /// How many members it has.
    #[must_use]
    pub fn len(&self) -> usize {
        self.turns.len() - self.free.len()
    }

    /// Whether it has none.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Whether most of its memory is that of members who have left.
    #[must_use]
    pub fn is_sparse(&self) -> bool {
        let places = self.turns.len();
        places > COHORT_PLACES_KEPT && self.len() < places / COHORT_PLACES_USED
    }

    /// How many have been answered, and have not asked again.
    #[must_use]
    pub fn answered(&self) -> usize {
        self.answered
    }

    /// Whether somebody may be waiting for the [next](Cohort::next) batch.
    #[must_use]
    pub fn has_more(&self) -> bool {
        self.has_work
    }

    /// What a member has with it.
    pub fn with(&mut self, member: usize) -> Option<&mut T> {
        Some(&mut self.members.get(member)?.with)
    }

    /// Has a member go on by itself.
    pub fn release(&mut self, number: usize) {
        let Some(member) = self.members.take(number) else {
            return;
        };
        let state = std::mem::replace(&mut self.turns[number].state, State::Nobody);
        let lacks = self.turns[number].lacks;
        self.free.push(number);
        let Member {
            mut connecting,
            at,
            after,
            duty,
            with,
            ..
        } = member;
        if matches!(state, State::Waits | State::Overdue)
            && let Some(to) = self.recent.quiet_until(lacks)
        {
            connecting.quiet = Quiet::of(self.kind.interests.iter(), &at.places, to);
        }
        if matches!(duty, Duty::Settle) {
            let name = connecting.asked.name;
            drop(Settling::new(&self.kept.changes, name, after));
        }
        if state == State::Noted {
            connecting.refuse(LogError::UnknownOutcome.into());
        }
        let is_answered = state == State::Answered;
        self.answered -= usize::from(is_answered);
        if is_answered && connecting.seated.seat.has(Word::Released) {
            // Its next request is here already, and knows where it is.
            connecting.leaves_behind = None;
        }
        let may_return = connecting.seated.seat.has(Word::Changed) && connecting.looked.is_none();
        self.left.push(Left {
            connecting: (!is_answered).then_some(connecting),
            may_return,
            with,
        });
    }

    /// The numbers that members may have.
    #[must_use]
    pub fn numbers(&self) -> Range<usize> {
        0..self.turns.len()
    }

    /// Those who have left since this was asked last.
    pub fn left(&mut self) -> Vec<Left<T>> {
        std::mem::take(&mut self.left)
    }

    fn now(&self) -> Duration {
        self.sessions.env().clock.monotonic()
    }

    fn member(&mut self, number: usize) -> &mut Member<T> {
        let member = self.members[number].as_mut();
        member.expect("whoever has a turn is a member")
    }

    /// Gives a member its turn.
    fn set(&mut self, number: usize, state: State, due: Duration) {
        let turn = &mut self.turns[number];
        self.answered -= usize::from(turn.state == State::Answered);
        self.answered += usize::from(state == State::Answered);
        (turn.state, turn.due) = (state, due);
        self.has_work |= turn.is_due(self.recent.end());
        self.looks = self.looks.min(due);
    }
}

impl Turn {
    /// Whether it is to be answered where events have come up to the number `end`.
    fn is_due(&self, end: u64) -> bool {
        self.state == State::Overdue || self.state == State::Waits && self.lacks < end
    }
}
