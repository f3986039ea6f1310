//! What the members of a cohort say.
//!
//! Invariant: a request is taken up here only if all of it is there, nothing is behind it, and it differs from the last one in its
//! number, what it confirms, and its cookies alone.

use std::io::{ErrorKind, Read as _};

use halley_net::Spoke;
use halley_wire::bayeux::Usual;

use super::open::{End, Open};
use crate::limits::{ALONE_REQUESTS, REQUEST_BYTES};

impl Open {
    /// Looks at all who have said something, or gone; whether there were any.
    pub(super) async fn hear(&mut self) -> Result<bool, End> {
        let (mut spoke, mut has_heard) = (Vec::new(), false);
        loop {
            let has_more = self.gathering.take(&mut spoke)?;
            has_heard |= !spoke.is_empty();
            self.hear_each(&spoke);
            // Whoever has gone may be asking by another connection already.
            self.let_go().await;
            if !has_more {
                return Ok(has_heard);
            }
            tokio::task::yield_now().await;
        }
    }

    fn hear_each(&mut self, spoke: &[Spoke]) {
        let mut room = [0; REQUEST_BYTES];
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
            if is_all && self.take_up(number, heard).is_some() {
                continue;
            }
            if let Some(member) = self.cohort.with(number) {
                match heard {
                    [] => member.has_gone(),
                    heard => member.has_said(heard),
                }
            }
            self.cohort.release(number);
        }
    }

    /// Has a member wait for the request that was `heard`; nothing where it has to go on by itself.
    fn take_up(&mut self, number: usize, heard: &[u8]) -> Option<()> {
        let front = &self.front;
        let member = self.cohort.with(number)?;
        let next = member.repeated.next(heard);
        let next = next.filter(|next| next.body.end == heard.len());
        let body = next.as_ref().map(|next| &heard[next.body.clone()]);
        let body = body.filter(|body| body.len() <= front.config().limits.body_bytes);
        let usual = body.and_then(Usual::read);
        let Some(usual) = usual.filter(|usual| member.regular.is_like(usual)) else {
            // Others may share its connection, as behind a proxy: coming and going would cost more than is saved.
            member.client.alone = ALONE_REQUESTS;
            return None;
        };
        let counted = member.regular.may_wait(front, next?.browser)?;
        self.cohort.ask(number, usual.id, usual.ack).then_some(())?;
        self.cohort.with(number)?.regular.wait(front, counted);
        Some(())
    }
}
