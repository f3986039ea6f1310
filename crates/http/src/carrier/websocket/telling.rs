//! What a socket's client is told: answers, signs of life, and why it ends.
//!
//! Invariant: a client that takes nothing for too long is not waited for.

use std::{pin::pin, sync::Arc};

use bytes::Bytes;
use halley_wire::{
    limits::SOCKET_QUIET_MAX,
    socket::{self, Asked, Id, Question, Refused},
};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_tungstenite::tungstenite::{Message, protocol::frame::coding::CloseCode};

use super::{End, RECYCLE, Socket, TOKEN_EXPIRED};
use crate::{
    carrier::{messages, streamed::retry_ms},
    limits::{
        LINGER_TIME, RETRY_LATER_MS, RETRY_SOON_MS, SOCKET_LAST_WRITE_TIME, VANISHED_AFTER_STALL,
    },
    meters,
    reject::Reject,
};

impl<S: AsyncRead + AsyncWrite + Unpin + Send> Socket<S> {
    pub(super) async fn refuse(
        &mut self,
        id: Id,
        Reject { rejection, .. }: Reject,
    ) -> Result<(), End> {
        meters::note_limit(&rejection);
        let id = Some(id);
        self.tell(socket::refused(&Refused { id, rejection })).await
    }

    /// After a quiet while: how far each quiet subscription is, and a ping, whose answer shows that somebody is there.
    pub(super) async fn sign_of_life(&mut self) -> Result<(), End> {
        self.is_new = false;
        if !self.deaf_for().is_zero() {
            // Whoever is not listened to cannot be heard.
            self.unanswered = 0;
        }
        if self.unanswered >= SOCKET_QUIET_MAX {
            // Or it has stopped reading, and hears this once it goes on.
            return Err(End::Close(CloseCode::Again, "silent"));
        }
        for message in self.readings.progress() {
            self.tell(message).await?;
        }
        self.unanswered += 1;
        self.send(Message::Ping(Bytes::new())).await
    }

    /// How far quiet subscriptions are, where the socket is too busy for [`Socket::sign_of_life`] to have its turn.
    pub(super) async fn tell_overdue(&mut self) -> Result<(), End> {
        let (now, every) = (
            self.front.env().clock.monotonic(),
            self.front.config().keepalive,
        );
        let quiet = now.saturating_sub(self.readings.quiet_since().unwrap_or(now));
        if quiet > every + every / 8 {
            for message in self.readings.progress() {
                self.tell(message).await?;
            }
        }
        Ok(())
    }

    pub(super) async fn tell(&mut self, message: Vec<u8>) -> Result<(), End> {
        self.send(messages::text(message)).await
    }

    async fn send(&mut self, message: Message) -> Result<(), End> {
        self.written(Some(message)).await
    }

    /// Writes what was begun, and a message, if the client takes it in time.
    pub(super) async fn written(&mut self, message: Option<Message>) -> Result<(), End> {
        let clock = Arc::clone(&self.front.env().clock);
        let (began, patience) = (clock.monotonic(), self.front.config().stall_time);
        let sent = tokio::select! {
            biased;
            sent = messages::send(&mut self.stream, message, (&self.front, patience)) => sent,
            never = self.publishing.go_on() => match never {},
        };
        self.spoke = clock.monotonic();
        if self.spoke > began + self.front.config().keepalive {
            // Who takes at last what was kept for it is there, and has yet to come to the pings among it.
            self.unanswered = 0;
        }
        Ok(sent?)
    }

    /// Publishes what came whole before the end, within the time that a publish may take, and refuses the rest. What becomes of each is
    /// said for as long as the client `hears`.
    async fn finish(&mut self, mut hears: bool) {
        let front = Arc::clone(&self.front);
        let clock = &front.env().clock;
        let time = pin!(clock.sleep(front.time_to_finish()));
        tokio::select! {
            biased;
            () = self.answer_publishes(&mut hears) => return,
            _ = front.drain().in_time(time) => {}
        }
        self.publishing.give_up();
        tokio::select! {
            biased;
            () = self.answer_publishes(&mut hears) => {}
            () = clock.sleep(SOCKET_LAST_WRITE_TIME) => {}
        }
    }

    /// Completes when no publish is left.
    async fn answer_publishes(&mut self, hears: &mut bool) {
        loop {
            self.take_up_publishes();
            if self.publishing.is_idle() {
                return;
            }
            let result = Some(messages::text(self.publishing.next(&self.who).await));
            let patience = (&*self.front, SOCKET_LAST_WRITE_TIME);
            let told = messages::send(&mut self.stream, result, patience);
            *hears = *hears && told.await.is_ok();
        }
    }

    /// Takes up those that wait for a subscription, or for what another token allows: nobody reads any more.
    fn take_up_publishes(&mut self) {
        self.opening.give_up();
        while !self.publishing.is_full()
            && let Some((Question { id, asked }, arrival)) = self.opening.next_question()
        {
            let refused = match asked {
                Asked::Publish(form) if !self.is_stranger => {
                    self.publishing.push(id, self.who.clone(), *form, arrival)
                }
                Asked::Token(token) => self.renew(id, &token),
                _ => Ok(()),
            };
            self.opening.give_up();
            if let Err(Reject { rejection, .. }) = refused {
                meters::note_limit(&rejection);
            }
        }
    }

    pub(super) async fn end(&mut self, end: End) {
        let (code, reason) = match end {
            End::Level => return,
            End::Gone(reason) => {
                self.held.because(reason);
                return self.finish(false).await;
            }
            End::Close(code, reason) => (code, reason),
        };
        self.held.because(reason);
        // Who stalls would keep what is still to be published from its turn.
        self.finish(code != CloseCode::Again).await;
        let retry = match reason {
            // With another token it goes on at once.
            RECYCLE | TOKEN_EXPIRED => RETRY_SOON_MS,
            _ => RETRY_LATER_MS,
        };
        let told = socket::closing(reason, retry_ms(&self.front, retry));
        // A slow reader has not read what came before: its buffers are full, and it is waited for once more.
        let patience = match code {
            CloseCode::Again => VANISHED_AFTER_STALL,
            _ => LINGER_TIME,
        };
        let (last, frame) = (Some(messages::text(told)), (code.into(), reason));
        messages::close(&mut self.stream, last, frame, (&self.front, patience)).await;
    }
}
