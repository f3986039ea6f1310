//! A leader's signs of life to one follower, on a stream that stays open. It outlasts answers that come too late: another one
//! would cost a round trip more, just when the line is slow.
//!
//! Invariant: each heartbeat has one answer, in their order, and is never given that of an earlier one.

use std::fmt;

use bytes::Bytes;
use futures_util::{
    StreamExt as _,
    stream::{self, BoxStream},
};
use tokio::sync::mpsc;

use super::message::{self, AppendedForm};
use crate::{PeerError, Stream, limits::HEARTBEATS_LATE_MAX};

/// The stream.
pub(super) struct Heartbeats {
    up: mpsc::Sender<Bytes>,
    down: Stream,
    unanswered: usize,
    /// Heartbeats since the last one that was answered in time.
    late: usize,
}

impl fmt::Debug for Heartbeats {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Heartbeats").finish_non_exhaustive()
    }
}

impl Heartbeats {
    /// What it sends, `head` first, and what makes it of the answers to that.
    pub(super) fn new(head: Bytes) -> (BoxStream<'static, Bytes>, impl FnOnce(Stream) -> Self) {
        let (up, mut messages) = mpsc::channel(HEARTBEATS_LATE_MAX);
        let messages = stream::poll_fn(move |context| messages.poll_recv(context));
        let sent = stream::iter([head]).chain(messages).boxed();
        (sent, |down| Self {
            up,
            down,
            unanswered: 0,
            late: 0,
        })
    }

    /// Sends a message and waits for its answer. Cancel-safe; after an error the stream is of no more use.
    pub(super) async fn beat(&mut self, message: Bytes) -> Result<AppendedForm, PeerError> {
        if self.late == HEARTBEATS_LATE_MAX {
            return Err(PeerError::NoAnswer(
                "no heartbeat was answered in time".into(),
            ));
        }
        let ended = || PeerError::NoAnswer("the peer ended the stream".into());
        self.up.try_send(message).map_err(|_gone| ended())?;
        self.unanswered += 1;
        self.late += 1;
        loop {
            let answer = self.down.next().await.ok_or_else(ended)??;
            self.unanswered -= 1;
            // Planted: see docs/internals/planted-bugs.md.
            if self.unanswered == 0 || cfg!(halley_bug = "old_answer_confirms_read") {
                self.late = 0;
                return message::decode("answer to a heartbeat", answer)
                    .map_err(|error| PeerError::NoAnswer(error.to_string()));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use futures_util::FutureExt as _;
    use tokio::sync::Semaphore;

    use super::*;

    /// A message that serves as its own answer.
    fn numbered(process: u64) -> Bytes {
        let mut answer = AppendedForm::default();
        answer.process = process;
        message::encode(&answer)
    }

    /// A stream whose follower answers one heartbeat for each permit.
    fn answered() -> (Heartbeats, Arc<Semaphore>) {
        let permits = Arc::new(Semaphore::new(0));
        let (up, answered_by) = Heartbeats::new(Bytes::new());
        let given = Arc::clone(&permits);
        let down = up.skip(1).then(move |message| {
            let permit = Arc::clone(&given).acquire_owned();
            permit.map(|permit| {
                permit.unwrap().forget();
                Ok(message)
            })
        });
        (answered_by(down.boxed()), permits)
    }

    #[test]
    fn a_late_answer_does_not_count_for_the_next_heartbeat() {
        let (mut heartbeats, permits) = answered();
        for _ in 0..2 * HEARTBEATS_LATE_MAX {
            assert!(heartbeats.beat(numbered(1)).now_or_never().is_none());
            permits.add_permits(2);
            let answer = heartbeats.beat(numbered(2)).now_or_never();
            assert_eq!(answer.unwrap().unwrap().process, 2);
        }
    }

    #[test]
    fn a_stream_ends_whose_answers_all_come_too_late() {
        let (mut heartbeats, permits) = answered();
        for _ in 0..HEARTBEATS_LATE_MAX {
            assert!(heartbeats.beat(numbered(1)).now_or_never().is_none());
            permits.add_permits(1);
        }
        let one_more = heartbeats.beat(numbered(1)).now_or_never();
        assert!(matches!(one_more, Some(Err(_))));
    }
}
