//! Readers that are told the same from now on: one place in the log for all of them, one frame, a write each.
//!
//! Invariant: whoever is here has been given everything up to the shared place, or lacks exactly the frame that is being
//! written. Who leaves takes along what it lacks of that frame, and a subscription of its own behind it.

use std::fmt;

use bytes::Bytes;
use halley_shard::Budget;

use crate::{Delivery, EndReason, Subscription, subscription::Presence};

/// Whoever can be a member.
pub trait Numbered {
    /// [`Cohort::look_at`] finds it by this number, until it is told another one.
    fn number(&mut self, _number: usize) {}
}

/// Members of whatever kind: the bytes go to them by [`Cohort::serve`]. Knows no socket and no time.
pub struct Cohort<M> {
    subscription: Subscription,
    members: Vec<(M, Presence)>,
    frame: Bytes,
    /// So many of the members, the first ones, have not got the frame.
    unserved: usize,
    ahead: Option<Box<Ahead>>,
}

/// What [`Cohort::read_ahead`] has read, and the place behind it.
struct Ahead {
    taken: Result<Vec<Delivery>, EndReason>,
    behind: Subscription,
}

/// One that goes on by itself.
#[derive(Debug)]
pub struct Leaver<M> {
    /// It.
    pub member: M,
    /// What it must be given first.
    pub rest: Bytes,
    /// What comes behind that.
    pub subscription: Subscription,
}

/// What became of a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Written {
    /// So many bytes were taken; fewer than there were make the member leave.
    Bytes(usize),
    /// Nobody is there any more.
    Gone,
}

/// What a look at a member found.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Found {
    /// It is there.
    Here,
    /// It has gone.
    Gone,
    /// It is there, and has to go on by itself.
    Leaves,
}

impl<M: Numbered> Cohort<M> {
    /// One member, who reads `subscription`, which must be idle.
    #[must_use]
    pub fn new(mut member: M, subscription: Subscription) -> Self {
        let (subscription, presence) = subscription.uncounted();
        member.number(0);
        Self {
            subscription,
            members: vec![(member, presence)],
            frame: Bytes::new(),
            unserved: 0,
            ahead: None,
        }
    }

    /// How many there are.
    #[must_use]
    pub fn len(&self) -> usize {
        self.members.len()
    }

    /// Whether all have gone.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    /// The place that all have come to once the frame is written.
    pub fn subscription(&mut self) -> &mut Subscription {
        &mut self.subscription
    }

    /// A place, at any time, for who has read `subscription` so far; none where the others are told something else from
    /// now on.
    pub fn place_for(&mut self, subscription: &mut Subscription) -> Option<Place<'_, M>> {
        // It may have been told a later cursor than those that were read.
        if self.ahead.is_some() {
            return None;
        }
        // Planted: see docs/internals/planted-bugs.md.
        let early = cfg!(halley_bug = "cohort_joined_early");
        let level = early || self.subscription.is_level_with(subscription);
        level.then_some(Place(self))
    }

    /// What there is for all of them, to be given to [`Cohort::begin`] as bytes; nothing while a frame is being written.
    ///
    /// # Errors
    /// [`EndReason`]: all must leave.
    pub fn take(&mut self, budget: Budget) -> Result<Vec<Delivery>, EndReason> {
        self.take_if(budget, &mut || true)
    }

    /// The same by [`Subscription::take_if`]. What was [read ahead](Cohort::read_ahead) is given without asking `may`.
    ///
    /// # Errors
    /// As `take`.
    pub fn take_if(
        &mut self,
        budget: Budget,
        may: &mut dyn FnMut() -> bool,
    ) -> Result<Vec<Delivery>, EndReason> {
        if self.is_writing() {
            return Ok(Vec::new());
        }
        let Some(ahead) = self.ahead.take() else {
            return self.subscription.take_if(budget, may);
        };
        self.subscription = ahead.behind;
        ahead.taken
    }

    /// Decides now what the next [`Cohort::take`] gives, whatever comes meanwhile. Until then nobody joins, and who leaves
    /// has been given none of it.
    pub fn read_ahead(&mut self, budget: Budget) {
        let (mut behind, _) = self.subscription.fork().uncounted();
        let taken = behind.take(budget);
        self.ahead = Some(Box::new(Ahead { taken, behind }));
    }

    /// Begins to write `frame` to everybody.
    ///
    /// # Panics
    /// While another one is being written.
    pub fn begin(&mut self, frame: Bytes) {
        assert!(
            !self.is_writing(),
            "a frame is written to all before the next one"
        );
        self.frame = frame;
        self.unserved = self.members.len();
    }

    /// Whether somebody has not got the frame yet.
    #[must_use]
    pub fn is_writing(&self) -> bool {
        self.unserved > 0
    }

    /// Has `write` give the frame to the next member; who does not take all of it leaves.
    pub fn serve(&mut self, write: impl FnOnce(&mut M, &[u8]) -> Written) -> Option<Leaver<M>> {
        let index = self.unserved.checked_sub(1)?;
        let written = write(&mut self.members[index].0, &self.frame);
        self.unserved = index;
        match written {
            Written::Bytes(count) if count >= self.frame.len() => None,
            Written::Bytes(count) => {
                // Planted: see docs/internals/planted-bugs.md.
                let cut = cfg!(halley_bug = "frame_cut_in_its_chunk");
                let rest = self
                    .frame
                    .slice(if cut { self.frame.len() } else { count }..);
                let member = self.remove(index);
                Some(self.leaver(member, rest))
            }
            Written::Gone => {
                self.remove(index);
                None
            }
        }
    }

    /// Lets one go who has to, whoever is the easiest to find.
    pub fn leave(&mut self) -> Option<Leaver<M>> {
        let index = self.members.len().checked_sub(1)?;
        let lacks = index < self.unserved;
        // Planted: see docs/internals/planted-bugs.md.
        let late = cfg!(halley_bug = "cohort_left_late");
        let rest = if lacks && !late {
            self.frame.clone()
        } else {
            Bytes::new()
        };
        self.unserved = self.unserved.min(index);
        let member = self.remove(index);
        Some(self.leaver(member, rest))
    }

    /// Asks of `count` members from the number `from` on what has become of them, forgets those that have gone, and adds
    /// those to `leavers` that leave; where to go on, if there are more. Not while a frame is being written.
    pub fn look(
        &mut self,
        from: usize,
        count: usize,
        leavers: &mut Vec<Leaver<M>>,
        mut ask: impl FnMut(&mut M) -> Found,
    ) -> Option<usize> {
        let mut index = from;
        for _ in 0..count {
            if self.is_writing() || index >= self.members.len() {
                return None;
            }
            match ask(&mut self.members[index].0) {
                Found::Here => index += 1,
                Found::Gone => drop(self.remove(index)),
                Found::Leaves => {
                    let member = self.remove(index);
                    leavers.push(self.leaver(member, Bytes::new()));
                }
            }
        }
        (index < self.members.len()).then_some(index)
    }

    /// Asks the member of this number what has become of it, at any time. One that leaves takes along what it lacks of the
    /// frame.
    pub fn look_at(
        &mut self,
        number: usize,
        ask: impl FnOnce(&mut M) -> Found,
    ) -> Option<Leaver<M>> {
        let found = ask(&mut self.members.get_mut(number)?.0);
        if found == Found::Here {
            return None;
        }
        let rest = match number < self.unserved {
            true => self.frame.clone(),
            false => Bytes::new(),
        };
        let member = self.remove(number);
        (found == Found::Leaves).then(|| self.leaver(member, rest))
    }

    /// Another one takes its place, who has the frame if it had it, and lacks it if it did.
    fn remove(&mut self, index: usize) -> M {
        let mut index = index;
        if index < self.unserved {
            self.unserved -= 1;
            self.members.swap(index, self.unserved);
            self.renumber(index);
            index = self.unserved;
        }
        let (member, _) = self.members.swap_remove(index);
        self.renumber(index);
        member
    }

    fn renumber(&mut self, index: usize) {
        if let Some((member, _)) = self.members.get_mut(index) {
            member.number(index);
        }
    }

    fn leaver(&self, member: M, rest: Bytes) -> Leaver<M> {
        Leaver {
            member,
            rest,
            subscription: self.subscription.fork(),
        }
    }
}

/// A place in a cohort that nobody has yet.
#[derive(Debug)]
pub struct Place<'a, M>(&'a mut Cohort<M>);

impl<M: Numbered> Place<'_, M> {
    /// Takes it, with the subscription that it was made for: the others' serves from now on.
    pub fn take(self, mut member: M, subscription: Subscription) {
        let (_, presence) = subscription.uncounted();
        member.number(self.0.members.len());
        self.0.members.push((member, presence));
    }
}

impl<M> fmt::Debug for Cohort<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Cohort")
            .field("subscription", &self.subscription)
            .field("members", &self.members.len())
            .field("unserved", &self.unserved)
            .finish_non_exhaustive()
    }
}
