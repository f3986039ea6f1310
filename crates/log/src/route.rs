//! The life of one submission on its way to its shard's leader, and the stamps that make it repeatable.
//!
//! Pure: told what happened and the time, [`Route`] says what to do next. Invariant: every attempt sends the
//! same bytes; once an attempt may have been stored, the end is a reply that holds for every copy or
//! [`LogError::UnknownOutcome`], never an error that says nothing was stored.

mod leaderless;

use std::{
    collections::BTreeMap,
    sync::{Mutex, MutexGuard},
    time::Duration,
};

use halley_env::Rng;
use halley_shard::{Origin, ProducerId, Refusal, Reply, ShardId, Stamp};

use crate::{LogError, backoff::Backoff, limits};
pub use leaderless::{Charge, Leaderless};

/// Where a submission may be sent: one of the caller's targets, counted from 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Target(pub usize);

/// What to do next.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Send it there, and wait no longer than `patience` for the answer.
    Try {
        /// Where to.
        target: Target,
        /// How long.
        patience: Duration,
    },
    /// Ask again at this time.
    SleepUntil(Duration),
    /// It is over.
    Done(Result<Reply, LogError>),
}

/// What became of an attempt.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The shard answered.
    Reply(Reply),
    /// It was never sent.
    NotReached,
    /// It was sent, and the answer is missing.
    NoAnswer,
    /// Nothing was stored: somebody else leads, `Some` when it is known who.
    Elsewhere(Option<Target>),
    /// The target's log answered with an error.
    Failed(LogError),
}

/// One submission on its way.
#[derive(Clone, Debug)]
pub struct Route {
    shard: ShardId,
    targets: usize,
    target: Target,
    /// Targets tried since the last wait.
    tried: usize,
    hops: u32,
    ends: Duration,
    /// The last attempt's target, and when it began.
    attempt: (Target, Duration),
    /// How long an attempt may take at the targets where one ran out of time.
    longer: BTreeMap<usize, Duration>,
    backoff: Backoff,
    /// An attempt may have been stored.
    may_be_stored: bool,
    /// The last attempt was the second in a row at its target.
    is_second: bool,
    /// What this round of targets has said of a majority.
    round: Round,
    /// Why the last attempt failed.
    last: LogError,
    next: Next,
}

/// What the targets tried since the last wait have said.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Round {
    /// One of them reaches no majority.
    alone: bool,
    /// One of them may.
    hopeful: bool,
}

#[derive(Clone, Debug)]
enum Next {
    Try,
    Wait(Duration),
    Done(Result<Reply, LogError>),
}

impl Route {
    /// A submission to `shard` over `targets` (at least one), beginning with `first`, from `now` on for
    /// `deadline`.
    #[must_use]
    pub fn new(
        shard: ShardId,
        targets: usize,
        first: Target,
        now: Duration,
        deadline: Duration,
    ) -> Self {
        let targets = targets.max(1);
        Self {
            shard,
            targets,
            target: Target(first.0 % targets),
            tried: 0,
            hops: 0,
            ends: now.saturating_add(deadline),
            attempt: (first, now),
            longer: BTreeMap::new(),
            backoff: Backoff::new(limits::BACKOFF_LAST),
            may_be_stored: false,
            is_second: false,
            round: Round::default(),
            last: LogError::NoLeader { shard },
            next: Next::Try,
        }
    }

    /// What to do at `now`. After `Try` the caller reports with [`Route::outcome`].
    pub fn action(&mut self, now: Duration) -> Action {
        if let Next::Done(result) = &self.next {
            return Action::Done(result.clone());
        }
        let left = self.ends.saturating_sub(now);
        if left.is_zero() {
            return Action::Done(self.give_up());
        }
        if let Next::Wait(until) = self.next
            && now < until
        {
            return Action::SleepUntil(until.min(self.ends));
        }
        self.next = Next::Try;
        self.attempt = (self.target, now);
        Action::Try {
            target: self.target,
            patience: left.min(self.patience(self.target)),
        }
    }

    fn patience(&self, target: Target) -> Duration {
        *self.longer.get(&target.0).unwrap_or(&limits::ATTEMPT_MAX)
    }

    /// The last attempt has ended `now` at a target that is there. If it ran out of time, the next one there has longer.
    pub fn note_wait(&mut self, now: Duration) {
        if self.has_run_out(now) {
            let (target, _) = self.attempt;
            let longer = (self.patience(target) * 2).min(limits::LONG_ATTEMPT_MAX);
            self.longer.insert(target.0, longer);
        }
    }

    /// Whether the last attempt has had its time by `now`.
    fn has_run_out(&self, now: Duration) -> bool {
        let (target, began) = self.attempt;
        // A target that is told the time left may answer a little before.
        now >= began + self.patience(target) * 7 / 8
    }

    /// Goes on until `ends` at least.
    pub fn prolong(&mut self, ends: Duration) {
        self.ends = self.ends.max(ends);
    }

    /// Whether an attempt may have been stored: then its end is its reply, or unknown.
    #[must_use]
    pub const fn may_be_stored(&self) -> bool {
        self.may_be_stored
    }

    /// The result of a command to which the shard gave `reply` in the last attempt.
    ///
    /// # Errors
    /// [`LogError::UnknownOutcome`] where it was refused for now, and the copy of an earlier attempt may still be stored.
    pub fn result_of(&self, reply: Reply) -> Result<Reply, LogError> {
        result_of(reply, self.may_be_stored)
    }

    /// Takes what became of the attempt.
    pub fn outcome(&mut self, outcome: Outcome, now: Duration, rng: &dyn Rng) {
        match outcome {
            Outcome::NotReached => {}
            Outcome::Failed(LogError::NoMajority { .. }) => self.round.alone = true,
            _ => self.round.hopeful = true,
        }
        match outcome {
            Outcome::Reply(reply) => self.next = Next::Done(self.result_of(reply)),
            Outcome::NotReached => self.try_next(now, rng),
            Outcome::NoAnswer => {
                self.may_be_stored = true;
                self.try_next(now, rng);
            }
            Outcome::Elsewhere(leader) => self.hop(leader, now, rng),
            Outcome::Failed(error) => self.failed(error, now, rng),
        }
    }

    /// Somebody was just heard to lead: `target` is tried at once, and hops are counted anew.
    pub fn lead(&mut self, target: Target) {
        if !matches!(self.next, Next::Done(_)) {
            self.hops = 0;
            self.tried = 0;
            self.round = Round::default();
            self.target = Target(target.0 % self.targets);
            self.next = Next::Try;
        }
    }

    /// There is one more target, behind the others.
    pub const fn add_target(&mut self) -> Target {
        self.targets += 1;
        Target(self.targets - 1)
    }

    /// Ends it here and now: nobody left can answer.
    ///
    /// # Errors
    /// Always: what is known of the submission.
    pub fn give_up(&mut self) -> Result<Reply, LogError> {
        // Planted: see docs/internals/planted-bugs.md.
        let error = if self.may_be_stored && !cfg!(halley_bug = "refused_after_lost_answer") {
            LogError::UnknownOutcome
        } else {
            self.last.clone()
        };
        self.next = Next::Done(Err(error.clone()));
        Err(error)
    }

    /// A stale leader must not send it round in circles.
    fn hop(&mut self, leader: Option<Target>, now: Duration, rng: &dyn Rng) {
        self.last = LogError::NoLeader { shard: self.shard };
        let Some(leader) = leader else {
            return self.try_next(now, rng);
        };
        self.hops += 1;
        if self.hops > limits::ROUTE_HOPS_MAX {
            let _ = self.give_up();
            return;
        }
        self.target = Target(leader.0 % self.targets);
    }

    fn failed(&mut self, error: LogError, now: Duration, rng: &dyn Rng) {
        match error {
            LogError::UnknownOutcome => {
                self.may_be_stored = true;
                // An early answer mostly follows a change of leader: this target works, and the next may be the one that is gone.
                if !self.is_second && !self.has_run_out(now) {
                    self.is_second = true;
                    return;
                }
                self.note_wait(now);
            }
            // The same bytes are refused everywhere (unless an attempt went to a newer node).
            LogError::Unreadable(_) if !self.may_be_stored => {
                self.next = Next::Done(Err(error));
                return;
            }
            // Said at once, so that its publisher slows down, unless that could be a lie.
            LogError::Overloaded { .. } if !self.may_be_stored => {
                self.next = Next::Done(Err(error));
                return;
            }
            LogError::Overloaded { .. }
            | LogError::NoMajority { .. }
            | LogError::Unreadable(_)
            | LogError::Draining
            | LogError::NoLeader { .. } => self.last = error,
            LogError::Behind { .. } => self.last = LogError::NoLeader { shard: self.shard },
        }
        self.try_next(now, rng);
    }

    /// On to the next target, at once while there is one that has not been tried since the last wait.
    fn try_next(&mut self, now: Duration, rng: &dyn Rng) {
        self.target = Target((self.target.0 + 1) % self.targets);
        self.is_second = false;
        self.tried += 1;
        if self.tried >= self.targets {
            self.tried = 0;
            let Round { alone, hopeful } = std::mem::take(&mut self.round);
            if alone && !hopeful && !self.may_be_stored {
                // They have waited for a majority already.
                self.next = Next::Done(Err(LogError::NoMajority { shard: self.shard }));
                return;
            }
            self.next = Next::Wait(now + self.backoff.next(rng));
        }
    }
}

/// [`Route::result_of`] for whoever has no route.
pub(crate) fn result_of(reply: Reply, may_be_stored: bool) -> Result<Reply, LogError> {
    match reply {
        // Shards do not remember these: a copy that arrives later is judged anew.
        Reply::Refused(Refusal::OutOfSequence { .. } | Refusal::Overloaded { .. })
            if may_be_stored =>
        {
            Err(LogError::UnknownOutcome)
        }
        reply => Ok(reply),
    }
}

/// Mints the stamps of this process's own commands: one producer id for each shard, numbers that rise.
///
/// A command that is given up changes nothing for those behind it, and the id stays: shards bound what they remember of
/// each, not how many there are.
#[derive(Debug, Default)]
pub struct Minter {
    producers: Mutex<BTreeMap<ShardId, (ProducerId, u64)>>,
}

impl Minter {
    /// One without producers; ids are drawn when they are needed.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// The next stamp of a command to `shard`.
    pub fn mint(&self, shard: ShardId, rng: &dyn Rng) -> Stamp {
        let mut producers = self.producers();
        let (producer, sequence) = producers
            .entry(shard)
            .or_insert_with(|| (draw_producer(rng), 0));
        *sequence += 1;
        Stamp {
            producer: *producer,
            sequence: *sequence,
            previous: None,
            origin: Origin::Node,
        }
    }

    /// Changes nothing: whoever gives a command up need not say so.
    #[deprecated]
    pub fn abandon(&self, _shard: ShardId, _stamp: &Stamp) {}

    fn producers(&self) -> MutexGuard<'_, BTreeMap<ShardId, (ProducerId, u64)>> {
        self.producers
            .lock()
            .expect("nobody panics while holding the producers")
    }
}

fn draw_producer(rng: &dyn Rng) -> ProducerId {
    let mut id = [0; 16];
    rng.fill(&mut id);
    ProducerId(id)
}

#[cfg(test)]
mod tests;
