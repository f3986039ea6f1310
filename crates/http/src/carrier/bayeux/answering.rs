//! Answers to what a socket's client says beside its requests for events.
//!
//! Invariant: they are made one after the other. What was published before a socket ends is stored.

use std::time::Duration;

use futures_util::{FutureExt as _, StreamExt as _};
use halley_env::BoxFuture;
use halley_wire::{
    Rejection,
    bayeux::{self, Message as Asked},
};
use tokio::io::{AsyncRead, AsyncWrite};

use super::{End, Socket, waiting::Came};
use crate::endpoint::bayeux::Exchange;

/// Requests for events that may wait at a time: a newer one ends the one before.
const CONNECTS_MAX: usize = 4;
/// Lists of messages that wait for those before them.
const WAITING_MAX: usize = 64;
/// For how long a socket that ends is still heard.
const LAST_TIME: Duration = Duration::from_millis(10);
/// How long requests for events may take to be answered whose session has ended.
const PARTING_TIME: Duration = Duration::from_secs(5);

impl<S: AsyncRead + AsyncWrite + Unpin + Send> Socket<S> {
    /// Whether there is room for more of what its client says.
    pub(super) fn is_free(&self) -> bool {
        let bytes = self.waiting.iter().map(|(bytes, _)| bytes).sum::<usize>();
        self.connects.len() < CONNECTS_MAX
            && self.waiting.len() < WAITING_MAX
            && bytes < self.kept.exchange.front().config().limits.body_bytes
    }

    /// Takes what has come and was not read, as while a cohort waited for the log.
    pub(super) async fn hear_last(&mut self) {
        let mut over = self.kept.exchange.front().env().clock.sleep(LAST_TIME);
        for _ in 0..WAITING_MAX {
            let message = tokio::select! {
                biased;
                message = self.stream.next(), if self.is_free() => message,
                () = &mut over => return,
            };
            if self.hear(message).is_err() {
                return;
            }
        }
    }

    /// Begins to answer what does not wait for events.
    pub(super) fn begin(&mut self, messages: Vec<Asked>) {
        let takes_leave = |one: &Asked| matches!(one.asked, bayeux::Asked::Disconnect);
        self.parts = messages.iter().any(takes_leave);
        self.answers = Some(answers_to(&self.kept.exchange, messages));
    }

    /// Says what was answered, and goes on with the next of what waits.
    pub(super) async fn answered(&mut self, told: Result<Vec<u8>, Rejection>) -> Result<(), End> {
        self.answers = None;
        if self.parts {
            self.answer_connects().await?;
        }
        self.begin_next();
        self.say(told).await
    }

    fn begin_next(&mut self) {
        if self.answers.is_none()
            && let Some((_, next)) = self.waiting.pop_front()
        {
            self.begin(next);
        }
    }

    /// Finishes what came before the end, within the time that a publish may take: CometD's clients do not say it again. What
    /// becomes of it is said for as long as the client `hears`.
    pub(super) async fn finish(&mut self, mut hears: bool) {
        let front = self.kept.exchange.front().clone();
        let finishing = async {
            loop {
                if !hears {
                    self.connects.clear();
                    self.waiting
                        .iter_mut()
                        .for_each(|(_, messages)| messages.retain(outlives));
                }
                self.begin_next();
                let Some(answers) = &mut self.answers else {
                    return;
                };
                let told = answers.await;
                if !hears {
                    self.answers = None;
                } else if let Err(end) = self.answered(told).await {
                    hears = end.is_heard();
                }
            }
        };
        tokio::select! {
            biased;
            () = finishing => {}
            () = front.env().clock.sleep(front.time_to_finish()) => {}
        }
    }

    /// Answers those that wait for events of a session that has ended: CometD's client closes its socket only where nothing is
    /// left to be answered when it hears that it may go.
    async fn answer_connects(&mut self) -> Result<(), End> {
        let mut patience = self.kept.exchange.front().env().clock.sleep(PARTING_TIME);
        while !self.connects.is_empty() {
            tokio::select! {
                biased;
                Some(came) = self.connects.next() => match came {
                    Came::Told(told) => self.say(told).await?,
                    Came::Offered(offered) => self.wait_for(offered.0, false),
                },
                () = &mut patience => break,
            }
        }
        Ok(())
    }
}

/// Whether a message counts whose client has gone. Of subscriptions it may have said something newer elsewhere, and events would
/// be given to nobody.
fn outlives(message: &Asked) -> bool {
    matches!(
        message.asked,
        bayeux::Asked::Publish { .. } | bayeux::Asked::Disconnect
    )
}

fn answers_to(
    exchange: &Exchange,
    messages: Vec<Asked>,
) -> BoxFuture<'static, Result<Vec<u8>, Rejection>> {
    let exchange = exchange.clone();
    async move { exchange.answer_all(&messages).await }.boxed()
}
