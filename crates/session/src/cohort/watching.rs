//! What happens to the members of a cohort while nothing comes: their sessions change, and their time passes.

use std::time::Duration;

use super::{Cohort, Duty, State};
use crate::{limits::WATCH_EVERY, settling::Settling};

impl<T> Cohort<T> {
    /// Waits until there may be something to [take](Cohort::take), to [look](Cohort::look) at or to answer. Cancel-safe.
    pub async fn ready(&mut self) {
        if self.has_work || !self.unplaced.is_empty() {
            return;
        }
        let left = self.looks.saturating_sub(self.now());
        tokio::select! {
            biased;
            () = self.recent.subscription.ready() => {}
            () = self.sessions.env().clock.sleep(left) => {}
        }
    }

    /// Lets a member leave if its session has changed, or another request has taken its place.
    pub fn look_at(&mut self, number: usize) {
        let member = self.members.get(number);
        if member.is_some_and(|member| member.connecting.seated.seat.has_any()) {
            self.release(number);
        }
    }

    /// Looks at those whose time is over, ten times a second at most.
    pub fn look(&mut self) {
        let now = self.now();
        if now < self.looks {
            return;
        }
        let (mut looks, mut lacked) = (Duration::MAX, u64::MAX);
        for number in 0..self.turns.len() {
            if self.turns[number].due <= now {
                self.time_is_over(number, now);
            }
            let turn = self.turns[number];
            if turn.state != State::Nobody {
                (looks, lacked) = (looks.min(turn.due), lacked.min(turn.lacks));
            }
        }
        self.looks = looks.max(now + WATCH_EVERY);
        self.recent.forget(lacked);
    }

    fn time_is_over(&mut self, number: usize, now: Duration) {
        let state = self.turns[number].state;
        match state {
            State::Nobody | State::Overdue | State::Noted => {}
            State::Answered | State::Asked { .. } => self.release(number),
            State::Waits if now < self.member(number).connecting.ends() => {
                // The last batch has arrived.
                let member = self.member(number);
                let (name, after) = (member.connecting.asked.name, member.after);
                member.duty = Duty::None;
                drop(Settling::new(&self.kept.changes, name, after));
                self.wait(number);
            }
            State::Waits => self.set(number, State::Overdue, now),
        }
    }
}
