//! What the members of a cohort say.
//!
//! Invariant: a request is taken up here only if all of it is there, nothing is behind it, and it differs from the last one in its
//! number, what it confirms, and its cookies alone.

use std::io::ErrorKind;

use halley_net::Spoke;
use halley_session::{Came, Cohort};

use super::{
    member::{Member, Way},
    open::{End, Open},
};
use crate::{
    carrier::websocket::frames,
    limits::{ANSWERS_FIRST_FROM, GATHERED_FOR, REQUEST_BYTES, TOGETHER_BYTES},
    meters::Sums,
};

/// Requests that were read together.
struct Together {
    came: Came,
    sums: Sums,
}

impl Open {
    /// Looks at all who have said something, or gone, unless many wait for events that are there; whether there were any.
    pub(super) async fn hear(&mut self) -> Result<bool, End> {
        let (mut spoke, mut heard) = (Vec::new(), 0);
        loop {
            let has_more = self.gathering.take(&mut spoke)?;
            heard += spoke.len();
            self.hear_each(&spoke);
            // Whoever has gone may be asking by another connection already.
            self.let_go().await;
            if !has_more {
                self.gathers_until = self.front.env().clock.monotonic() + GATHERED_FOR;
                return Ok(heard > 0);
            }
            tokio::task::yield_now().await;
            self.cohort.take()?;
            let waiting = self.cohort.len() - self.cohort.answered();
            let are_due = self.cohort.has_more() && waiting >= ANSWERS_FIRST_FROM;
            // Some may speak without end.
            if are_due || heard > self.cohort.numbers().len() {
                // After a rest the others are told of again.
                self.gathering.rest()?;
                return Ok(true);
            }
        }
    }

    /// Reads what several have said, and then looks at that.
    fn hear_each(&mut self, spoke: &[Spoke]) {
        let (mut read, mut unmasked) = (Vec::new(), Vec::new());
        let mut room = [0; TOGETHER_BYTES + REQUEST_BYTES];
        for some in spoke.chunks(Cohort::<Member>::FETCHED_TOGETHER) {
            let numbers = some.iter().map(|spoke| spoke.number);
            self.cohort.fetch(numbers, Member::fetch);
            let mut some = some.iter().copied();
            while some.len() > 0 {
                let mut begin = 0;
                while begin <= TOGETHER_BYTES
                    && let Some(spoke) = some.next()
                {
                    let room = &mut room[begin..][..REQUEST_BYTES];
                    if let Some(count) = self.read(spoke.number, room) {
                        read.push((spoke, begin..begin + count));
                        begin += count;
                    }
                }
                let mut together = Together {
                    came: Came::now(self.front.env().clock.as_ref()),
                    sums: Sums::default(),
                };
                for (spoke, heard) in read.drain(..) {
                    self.look_into(spoke, &room[heard], &mut unmasked, &mut together);
                }
                self.front.meters().bayeux.note_sums(together.sums);
            }
        }
    }

    /// How much a member has said, if there is any news: nothing at all at its end.
    fn read(&mut self, number: usize, room: &mut [u8]) -> Option<usize> {
        match halley_net::receive(&self.cohort.with(number)?.stream, room) {
            Err(error) if error.kind() == ErrorKind::WouldBlock => None,
            read => Some(read.unwrap_or(0)),
        }
    }

    /// Takes up what was `heard` of a member, or has it leave with that.
    fn look_into(
        &mut self,
        spoke: Spoke,
        heard: &[u8],
        unmasked: &mut Vec<u8>,
        together: &mut Together,
    ) {
        let Spoke { number, ends } = spoke;
        let Some(member) = self.cohort.with(number) else {
            return;
        };
        // Of its end, and of what did not fit, nothing more would be told.
        let is_all = !heard.is_empty() && !ends && heard.len() < REQUEST_BYTES;
        let next = match &mut member.way {
            _ if !is_all => None,
            Way::Polls(polls) => polls.next(heard),
            Way::Socket(kept) => {
                kept.signs.note_heard(together.came.monotonic);
                if frames::are_pongs(heard) {
                    return;
                }
                frames::message(heard, unmasked).map(|message| (message, None))
            }
        };
        if self.take_up(number, next, together).is_none() {
            if let Some(member) = self.cohort.with(number) {
                member.has_said(heard);
            }
            self.cohort.release(number);
        }
    }

    /// Has a member wait for its `next` message, of this browser; nothing where it has to go on by itself.
    fn take_up(
        &mut self,
        number: usize,
        next: Option<(&[u8], Option<String>)>,
        Together { came, sums }: &mut Together,
    ) -> Option<()> {
        let front = &self.front;
        let member = self.cohort.with(number)?;
        let (body, browser) = next.unzip();
        let body = body.filter(|body| body.len() <= front.config().limits.body_bytes);
        let usual = body.and_then(|body| self.wording.read(body));
        let Some(usual) = usual.filter(|usual| member.regular.is_like(usual)) else {
            // Others may share its connection, as behind a proxy: coming and going would cost more than is saved.
            if matches!(member.way, Way::Polls(_)) {
                member.way.stay_alone();
            }
            return None;
        };
        let counted = member
            .regular
            .may_wait(front, browser.flatten(), came.monotonic)?;
        let is_taken = self.cohort.ask_at(number, usual.id, usual.ack, *came);
        is_taken.then_some(())?;
        self.cohort.with(number)?.regular.wait(counted, sums);
        Some(())
    }
}
