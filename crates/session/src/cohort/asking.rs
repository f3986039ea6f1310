//! The next request of a cohort's member.
//!
//! Invariant: it is taken up here only if it confirms the last answer, and nothing else was given to its client since.

use std::time::Duration;

use futures_util::{FutureExt as _, future::join_all};
use halley_env::Clock;
use halley_shard::{
    Revision, SessionOutcome,
    limits::{REQUEST_BYTES_MAX, SESSION_CHANGES_MAX},
};
use tokio::sync::oneshot::error::TryRecvError;

use super::{Apart, Cohort, Duty, Member, State};
use crate::{
    changes::Outcome,
    connect::came,
    limits::SETTLED,
    recalling::{OwnWord, follows},
    sessions::Record,
};

/// When requests came that were read together, by the clocks of this node.
#[derive(Clone, Copy, Debug)]
pub struct Came {
    /// See [`Clock::monotonic`].
    pub monotonic: Duration,
    pub(crate) wall_ms: u64,
}

impl Came {
    /// Just now.
    #[must_use]
    pub fn now(clock: &dyn Clock) -> Self {
        Self {
            monotonic: clock.monotonic(),
            wall_ms: clock.wall_ms(),
        }
    }
}

impl<T> Member<T> {
    /// Whether the log has taken what it was told of this client, as far as that is known.
    fn is_noted(&mut self) -> bool {
        let Duty::Note(_, noting) = &mut self.duty else {
            return true;
        };
        match noting.as_mut().map(Outcome::try_recv) {
            None | Some(Err(TryRecvError::Empty)) => true,
            Some(outcome) => {
                *noting = None;
                matches!(outcome, Ok(Ok(SessionOutcome::Done)))
            }
        }
    }
}

impl<T> Cohort<T> {
    /// Takes up the next request of a member that was answered: it has the name `request`, confirms `shown`, and is otherwise
    /// like the last one. `false` where it has to be taken up by itself.
    pub fn ask(&mut self, number: usize, request: &str, shown: i64) -> bool {
        let came = Came::now(self.sessions.env().clock.as_ref());
        self.ask_at(number, request, shown, came)
    }

    /// The same of one of several that `came` a moment ago.
    pub fn ask_at(&mut self, number: usize, request: &str, shown: i64, came: Came) -> bool {
        let turn = self.turns.get(number);
        let is_next = turn
            .is_some_and(|turn| turn.state == State::Answered && turn.lacks >= self.recent.first());
        let Some(member) = self.members.get(number) else {
            return false;
        };
        let acks = self.kind.acks;
        let last = &member.connecting.asked.request;
        let is_usual = is_next
            && (1..=REQUEST_BYTES_MAX).contains(&request.len())
            && shown == member.number
            && (acks || request != last)
            && !member.connecting.was_sent_after(request)
            && !member.connecting.seated.seat.has_any();
        let follows = follows(last, request);
        if !is_usual || !member.is_noted() {
            return false;
        }
        let Ok(reads) = self.sessions.hub().share(member.connecting.asked.client) else {
            return false;
        };
        // Another thread may have taken the seat just now.
        if !member.connecting.seated.seat.keep(came.monotonic) {
            return false;
        }
        member.reads = Some(reads);
        let connecting = &mut member.connecting;
        connecting.ask_again(request, shown, came);
        if let Some(shown) = &mut connecting.shown {
            shown.places.clone_from(&member.at.places);
            shown.cut = member.at.cut;
            connecting.leaves_behind = Some(member.after);
            connecting.seated.seat.note_place(&member.at);
            self.wait(number);
        } else {
            let due = connecting.ends();
            self.unplaced.push(number);
            self.set(number, State::Asked { follows }, due);
        }
        true
    }

    /// Has a member wait from now on.
    pub(super) fn wait(&mut self, number: usize) {
        let member = self.member(number);
        let ends = member.connecting.ends();
        let due = match member.duty {
            Duty::Settle => ends.min(member.connecting.began + SETTLED),
            Duty::Note(..) | Duty::None => ends,
        };
        self.set(number, State::Waits, due);
    }

    /// Finds out when the requests came of those who confirm nothing; the leader is asked only for those whose clients may have
    /// been elsewhere in between.
    pub(super) async fn place_requests(&mut self) -> Result<(), Apart> {
        let unplaced = std::mem::take(&mut self.unplaced);
        let those = |follows| {
            let is = |number: &usize| self.turns[*number].state == State::Asked { follows };
            unplaced.iter().copied().filter(is).collect::<Vec<_>>()
        };
        let (next, doubtful) = (those(true), those(false));
        if let Some(first) = next.first() {
            let as_of = self.record(*first, Revision::ZERO).await?.as_of;
            next.into_iter()
                .for_each(|number| self.place(number, as_of, true));
        }
        if doubtful.is_empty() {
            return Ok(());
        }
        let head = self.sessions.head(&self.kept).await.map_err(|_| Apart)?;
        for some in doubtful.chunks(SESSION_CHANGES_MAX) {
            for (number, as_of) in self.last_given_here(some, head).await {
                match as_of {
                    Some(as_of) => self.place(number, as_of, false),
                    None => self.release(number),
                }
            }
        }
        Ok(())
    }

    /// Of each of these members as of when its record is, from `head` on, if that has the batch that it was given here last.
    async fn last_given_here(
        &mut self,
        numbers: &[usize],
        head: Revision,
    ) -> Vec<(usize, Option<Revision>)> {
        let (mut found, mut asked) = (Vec::with_capacity(numbers.len()), Vec::new());
        for number in numbers.iter().copied() {
            let after = self.members.peek(number).map(|member| member.after);
            let record = self.record(number, head);
            let mut as_of = Box::pin(async move {
                let record = record.await.ok();
                let record = record.filter(|record| record.last_given() == after);
                (number, record.map(|record| record.as_of))
            });
            // A replica answers at once. On an edge each is a question to another node, and all are asked together.
            match as_of.as_mut().now_or_never() {
                Some(as_of) => found.push(as_of),
                None => asked.push(as_of),
            }
        }
        found.extend(join_all(asked).await);
        found
    }

    fn record(
        &self,
        number: usize,
        at_least: Revision,
    ) -> impl Future<Output = Result<Record, Apart>> + use<'_, T> {
        let member = self.members[number].as_ref().expect("it has asked");
        let (id, at_least) = (
            member.connecting.asked.name.id,
            at_least.max(self.kept.seats.told()),
        );
        let record = self.sessions.read_record(&self.kept, id, at_least);
        async { record.await.map_err(|_| Apart) }
    }

    /// A request came when its shard was `as_of` there, and confirms the last batch.
    fn place(&mut self, number: usize, as_of: Revision, is_own_word: bool) {
        let member = self.member(number);
        let connecting = &mut member.connecting;
        let received = came(as_of, connecting.node_ms, member.after);
        connecting.received = Some((received, member.after));
        connecting.confirms_by_own_word = is_own_word;
        if is_own_word {
            connecting.word = OwnWord::Taken;
        }
        if !connecting.is_numbered() {
            member.duty = Duty::Settle;
        }
        self.wait(number);
    }
}
