//! Answers to the members of a cohort.
//!
//! Invariant: as for a request by itself, nothing is given before the log, or the client's number, says up to where; and the
//! place that is named lies behind no change of a session that its member has not heard of.

use std::{sync::Arc, time::Duration};

use halley_hub::Delivery;
use halley_shard::{SessionChange, limits::SESSION_CHANGES_MAX};

use super::{Apart, Cohort, Duty, State};
use crate::{
    Asked,
    confirming::raise,
    limits::{CUTS_SHARED_FROM, GONE_AFTER, NOTED_EVERY_MS, READ_TIME},
    numbers::Shown,
    reading::{Place, place_of},
};

/// Members that are to be answered now, each with the events that it lacks of these.
#[derive(Debug)]
pub struct Batch {
    /// Their numbers.
    pub members: Vec<usize>,
    /// The oldest that one of them lacks, and all behind it.
    pub events: Vec<Delivery>,
    /// What they are to confirm, if they can.
    pub number: Option<i64>,
    /// The number of the first event.
    first: u64,
    at: Arc<Shown>,
    /// When it was made.
    made: Duration,
}

impl<T> Cohort<T> {
    /// Takes what has come.
    ///
    /// # Errors
    /// [`Apart`]
    pub fn take(&mut self) -> Result<(), Apart> {
        let end = self.recent.end();
        self.recent.take(self.kind.budget())?;
        if self.recent.end() > end {
            self.has_work = true;
            let new = self.recent.from(end.max(self.recent.first()));
            raise(&mut self.least, new, self.recent.cluster);
        }
        match self.recent.subscription.is_behind() || self.sessions.leaves() {
            true => Err(Apart),
            false => Ok(()),
        }
    }

    /// Those that are to be answered next, if there are any; each is to be [given](Cohort::give) its events before anything
    /// else is done. Whoever `may_not` be answered here leaves. After `None`, take and ask again while it [has more](Cohort::has_more).
    ///
    /// Whoever gives up waiting for it must [release the others](Cohort::release_others), and may then ask once more.
    ///
    /// # Errors
    /// [`Apart`]
    pub async fn next(
        &mut self,
        may_not: impl FnMut(&mut T) -> bool,
    ) -> Result<Option<Batch>, Apart> {
        if self.noting.is_none() {
            self.place_requests().await?;
            let (next, members) = (self.next, self.due());
            if members.is_empty() {
                self.has_awaited_cut = false;
                return Ok(None);
            }
            let place = self.place_for_all().await?;
            if self.kind.acks {
                if self.await_shared_cut(&place).await? {
                    // Their batch is made again, with what has come meanwhile: that mostly ends within the cut's reach.
                    (self.next, self.has_work) = (next, true);
                    return Ok(None);
                }
                let (at, number) = self.number(&place).await?;
                return Ok(self.batch(members, at, Some(number)));
            }
            self.begin_noting(members, &place, may_not);
        }
        let (members, at) = self.noted().await?;
        Ok(self.batch(members, at, None))
    }

    /// Has the log note the batch of further members while those of `batch` are given theirs; whether there are any. Then they
    /// are the [next](Cohort::next) ones, and nothing else is done before they are asked for.
    pub fn note_more(&mut self, batch: &Batch, may_not: impl FnMut(&mut T) -> bool) -> bool {
        if self.kind.acks || self.noting.is_some() {
            return self.noting.is_some();
        }
        let members = self.due();
        if members.is_empty() {
            return false;
        }
        let place = Place {
            each: batch.at.places.iter().copied().map(Some).collect(),
            owes_gaps: false,
        };
        self.begin_noting(members, &place, may_not);
        true
    }

    fn batch(&self, members: Vec<usize>, at: Shown, number: Option<i64>) -> Option<Batch> {
        let lacks = members.iter().map(|number| self.turns[*number].lacks);
        let first = lacks.min()?;
        Some(Batch {
            members,
            events: self.recent.from(first).cloned().collect(),
            number,
            first,
            at: Arc::new(at),
            made: self.now(),
        })
    }

    /// Who has to be answered, as many as the log takes at a time; everybody has his turn.
    fn due(&mut self) -> Vec<usize> {
        let mut due = Vec::new();
        if !std::mem::take(&mut self.has_work) {
            return due;
        }
        let (first, end) = (self.recent.first(), self.recent.end());
        for number in (self.next..self.turns.len()).chain(0..self.next) {
            if !self.turns[number].is_due(end) {
                continue;
            }
            if due.len() == SESSION_CHANGES_MAX {
                (self.next, self.has_work) = (number, true);
                break;
            }
            match self.turns[number].lacks < first {
                true => self.release(number),
                false => due.push(number),
            }
        }
        due
    }

    /// The place behind all events, once all members have heard what became of their sessions up to there.
    async fn place_for_all(&mut self) -> Result<Place, Apart> {
        let mut place = place_of(self.recent.cluster, &self.recent.subscription.cursor());
        if place.owes_gaps {
            return Err(Apart);
        }
        let (seats, shard) = (&self.kept.seats, self.kept.shard);
        let mut newest = seats.told().max(self.as_of);
        if self.kind.acks && place.each.len() >= CUTS_SHARED_FROM {
            // Shared cuts lie there, and a cut numbers no place before itself.
            newest = newest.max(self.sessions.hub().delivered(shard));
        }
        let at = *place.each[usize::from(shard.get())].get_or_insert(newest);
        let (log, env) = (self.sessions.hub().log(), self.sessions.env());
        tokio::select! {
            biased;
            told = seats.tell_until(at, shard, log, env) => told.map_err(|_| Apart)?,
            () = env.clock.sleep(READ_TIME) => return Err(Apart),
        }
        Ok(place)
    }

    /// Waits for the next shared cut if none serves for `place`; whether the batch has to go on to that cut. A batch waits for one
    /// only: channels that outrun a cut while it is made outrun the next one too.
    async fn await_shared_cut(&mut self, place: &Place) -> Result<bool, Apart> {
        let (hub, numbers) = (self.sessions.hub(), self.sessions.numbers());
        if std::mem::take(&mut self.has_awaited_cut)
            || !numbers.needs_shared_cut(&place.each, &self.least, self.cut)
        {
            return Ok(false);
        }
        let sharing = numbers.shared_cut(hub, &place.each, &self.least, self.cut);
        self.has_awaited_cut = sharing.await.map_err(|_| Apart)?.is_some();
        Ok(self.has_awaited_cut)
    }

    /// The number of `place`, and what is read of it when it comes back.
    async fn number(&mut self, place: &Place) -> Result<(Shown, i64), Apart> {
        let (hub, numbers) = (self.sessions.hub(), self.sessions.numbers());
        let heads = |shard| hub.delivered(shard);
        let number = numbers.write(&place.each, &self.least, self.cut, heads);
        let number = number.await.map_err(|_| Apart)?;
        let number = i64::try_from(number).expect("it has 53 bits");
        let at = numbers.read(number).await.ok().flatten().ok_or(Apart)?;
        self.cut = at.cut;
        for (least, at) in self.least.iter_mut().zip(&at.places) {
            *least = least.map(|least| least.max(*at));
        }
        Ok((at, number))
    }

    /// A member of `batch` is answered now: its request, how many of the batch's events it has already, and what it has with
    /// it. Nothing where it has left instead.
    pub fn give(&mut self, batch: &Batch, number: usize) -> Option<(&Asked, usize, &mut T)> {
        let member = self.members.get(number)?;
        let connecting = &mut member.connecting;
        // Of those who confirm nothing this was asked before their batch was noted.
        if self.kind.acks && connecting.seated.seat.has_any() {
            self.release(number);
            return None;
        }
        if let Duty::Note(due, noting @ None) = &mut member.duty
            && *due <= batch.made
            && let Some(given) = connecting.place_behind(member.after)
        {
            let after = member.after;
            (member.after, connecting.leaves_behind) = (given.received, None);
            let noted = SessionChange::Give { given, after };
            *noting = Some(self.kept.changes.push(connecting.asked.name.id, &noted));
            *due = batch.made + Duration::from_millis(NOTED_EVERY_MS);
        }
        connecting.is_answered = true;
        member.at = Arc::clone(&batch.at);
        member.number = batch.number.unwrap_or_default();
        member.reads = None;
        let lacks = std::mem::replace(&mut self.turns[number].lacks, self.recent.end());
        let had = usize::try_from(lacks - batch.first).expect("so many are kept");
        self.set(number, State::Answered, batch.made + GONE_AFTER);
        let member = self.member(number);
        Some((&member.connecting.asked, had, &mut member.with))
    }
}
