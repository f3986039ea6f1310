//! What the members of a cohort say.
//!
//! Invariant: a request is taken up here only if all of it is there, nothing is behind it, and it differs from the last one in its
//! number, what it confirms, and its cookies alone.

use std::io::{ErrorKind, Read as _};

use halley_net::Spoke;
use halley_wire::bayeux::Usual;

use super::{
    member::Way,
    open::{End, Open},
};
use crate::{carrier::websocket::frames, limits::REQUEST_BYTES};

impl Open {
    /// Looks at all who have said something, or gone; whether there were any.
    pub(super) async fn hear(&mut self) -> Result<bool, End> {
        let (mut spoke, mut heard) = (Vec::new(), 0);
        loop {
            let has_more = self.gathering.take(&mut spoke)?;
            heard += spoke.len();
            self.hear_each(&spoke);
            // Whoever has gone may be asking by another connection already.
            self.let_go().await;
            if !has_more {
                return Ok(heard > 0);
            }
            tokio::task::yield_now().await;
            if heard > self.cohort.numbers().len() {
                // Some speak without end. After a rest the others are told of again.
                self.gathering.rest()?;
                return Ok(true);
            }
        }
    }

    fn hear_each(&mut self, spoke: &[Spoke]) {
        let now = self.front.env().clock.monotonic();
        let (mut room, mut unmasked) = ([0; REQUEST_BYTES], Vec::new());
        for Spoke { number, ends } in spoke.iter().copied() {
            let Some(member) = self.cohort.with(number) else {
                continue;
            };
            let heard = match member.stream.read(&mut room) {
                Ok(count) => &room[..count],
                Err(error) if error.kind() == ErrorKind::WouldBlock => continue,
                Err(_) => &[],
            };
            // Of its end, and of what did not fit, nothing more would be told.
            let is_all = !heard.is_empty() && !ends && heard.len() < REQUEST_BYTES;
            let next = match &mut member.way {
                _ if !is_all => None,
                Way::Polls(polls) => polls.next(heard),
                Way::Socket(kept) => {
                    kept.signs.note_heard(now);
                    if frames::are_pongs(heard) {
                        continue;
                    }
                    frames::message(heard, &mut unmasked).map(|message| (message, None))
                }
            };
            if self.take_up(number, next).is_none() {
                if let Some(member) = self.cohort.with(number) {
                    member.has_said(heard);
                }
                self.cohort.release(number);
            }
        }
    }

    /// Has a member wait for its `next` message, of this browser; nothing where it has to go on by itself.
    fn take_up(&mut self, number: usize, next: Option<(&[u8], Option<String>)>) -> Option<()> {
        let front = &self.front;
        let member = self.cohort.with(number)?;
        let (body, browser) = next.unzip();
        let body = body.filter(|body| body.len() <= front.config().limits.body_bytes);
        let usual = body.and_then(Usual::read);
        let Some(usual) = usual.filter(|usual| member.regular.is_like(usual)) else {
            // Others may share its connection, as behind a proxy: coming and going would cost more than is saved.
            if matches!(member.way, Way::Polls(_)) {
                member.way.stay_alone();
            }
            return None;
        };
        let counted = member.regular.may_wait(front, browser.flatten())?;
        self.cohort.ask(number, usual.id, usual.ack).then_some(())?;
        self.cohort.with(number)?.regular.wait(front, counted);
        Some(())
    }
}
