//! The carrier of Bayeux by WebSocket: lists of messages either way, and one request for events that waits beside the others.
//!
//! Invariant: messages are answered one after the other, except for those that wait for events. The socket's task owns
//! everything of it, and ends with it, unless a cohort takes care of it.

mod answering;
mod opening;
mod waiting;

use std::{collections::VecDeque, sync::Arc, time::Duration};

use bytes::Bytes;
use futures_util::{SinkExt as _, StreamExt as _, stream::FuturesUnordered};
use halley_env::BoxFuture;
use halley_wire::{
    Code, Rejection,
    bayeux::{self, Message as Asked},
    limits::Limits,
};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_tungstenite::{
    WebSocketStream,
    tungstenite::{
        Error, Message, Utf8Bytes,
        protocol::{CloseFrame, frame::coding::CloseCode},
    },
};

use super::websocket::frames::Watched;
use crate::{
    endpoint::bayeux::Connect,
    limits::{LINGER_TIME, SOCKET_QUIET_MAX},
    meters,
    session_cohort::WayIn,
};

pub(crate) use opening::{Kept, Opened};
use waiting::Came;

/// A socket that begins while the node goes down ends once nothing has happened on it for so long: its client has its answers
/// then, and the node need not wait for its turn.
const LATE_TIME: Duration = Duration::from_secs(1);

/// Why a socket ends whose client takes nothing, and one whose client has said nothing for too long.
const SLOW: &str = "slow";
const SILENT: &str = "silent";
/// The same of one whose request for events cannot be answered now.
const LATER: &str = "later";

/// Why a socket ends.
enum End {
    Gone,
    Close(CloseCode, &'static str),
}

impl End {
    /// Whether its client may still be told something.
    fn is_heard(&self) -> bool {
        !matches!(self, Self::Gone | Self::Close(_, SLOW | SILENT))
    }

    /// Whether it is because of something that its client said: nothing behind that counts.
    fn is_for_a_message(&self) -> bool {
        !matches!(
            self,
            Self::Gone | Self::Close(CloseCode::Away, _) | Self::Close(_, LATER | SLOW | SILENT)
        )
    }
}

struct Socket<S> {
    stream: WebSocketStream<Watched<S>>,
    kept: Kept,
    /// It is a plain connection, which a cohort could take.
    joins: bool,
    connects: FuturesUnordered<BoxFuture<'static, Came>>,
    /// The answers to the first of what came and does not wait for events.
    answers: Option<BoxFuture<'static, Result<Vec<u8>, Rejection>>>,
    /// Its client takes its leave with what is answered now.
    parts: bool,
    /// The others, in their order, each with the bytes that it came in.
    waiting: VecDeque<(usize, Vec<Asked>)>,
}

impl<S: AsyncRead + AsyncWrite + Unpin + Send> Socket<S> {
    /// Brings it to its `end`. The stream, to be closed.
    async fn end(mut self: Box<Self>, end: End) -> S {
        if !end.is_for_a_message() {
            Box::pin(self.hear_last()).await;
        }
        Box::pin(self.finish(end.is_heard())).await;
        if let End::Close(code, reason) = end {
            let reason = Utf8Bytes::from_static(reason);
            let clock = Arc::clone(&self.kept.exchange.front().env().clock);
            let goodbye = async {
                self.stream.close(Some(CloseFrame { code, reason })).await?;
                // The client's own close.
                while let Some(Ok(_)) = self.stream.next().await {}
                Ok::<_, Error>(())
            };
            tokio::select! {
                _said_or_gone = goodbye => {}
                () = clock.sleep(LINGER_TIME) => {}
            }
        }
        self.stream.into_inner().into_inner()
    }

    /// Serves it until it ends, or until a cohort is to take it with its request.
    async fn live(&mut self) -> Result<(WayIn, Box<Connect>), End> {
        let front = self.kept.exchange.front().clone();
        let clock = &front.env().clock;
        let Kept {
            is_late, old_from, ..
        } = self.kept;
        let keepalive = match is_late {
            true => LATE_TIME,
            false => front.config().keepalive,
        };
        let mut turn: BoxFuture<'static, ()> = Box::pin(std::future::pending());
        let mut leaves = false;
        loop {
            if let Some(left) = front.drain().turn_now().filter(|_| !leaves) {
                (leaves, turn) = (true, clock.sleep(left));
            }
            // Requests for events are answered when the drain begins: where one waits, nobody need listen for that.
            let mut begins = match leaves || !self.connects.is_empty() {
                true => Box::pin(std::future::pending()),
                false => front.drain().begins(),
            };
            let now = clock.monotonic();
            let left = old_from.map_or(Duration::MAX, |from| from.saturating_sub(now));
            let quiet = now.saturating_sub(self.kept.spoke.max(self.kept.heard));
            let (pause, is_free) = (keepalive.saturating_sub(quiet), self.is_free());
            let answers = async {
                match &mut self.answers {
                    Some(answers) => answers.await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                biased;
                told = answers => {
                    Box::pin(self.answered(told)).await?;
                }
                Some(came) = self.connects.next(), if !self.connects.is_empty() => {
                    if let Some(joins) = Box::pin(self.came(came)).await? {
                        return Ok(joins);
                    }
                }
                () = &mut turn => return Err(End::Close(CloseCode::Away, "drain")),
                _ = &mut begins => {}
                // Before what there is to hear: there may always be more.
                () = std::future::ready(()), if left.is_zero() => {
                    return Err(End::Close(CloseCode::Away, "recycle"));
                }
                message = self.stream.next(), if is_free => self.hear(message)?,
                () = clock.sleep(pause.min(left)) => {
                    if is_late {
                        return Err(End::Close(CloseCode::Away, "drain"));
                    }
                    if left <= pause {
                        continue;
                    }
                    if clock.monotonic().saturating_sub(self.kept.heard) > keepalive * SOCKET_QUIET_MAX {
                        return Err(End::Close(CloseCode::Again, SILENT));
                    }
                    Box::pin(self.send(Some(Message::Ping(Bytes::new())))).await?;
                }
            }
        }
    }

    fn hear(&mut self, message: Option<Result<Message, Error>>) -> Result<(), End> {
        self.kept.heard = self.kept.exchange.front().env().clock.monotonic();
        let text = match message {
            Some(Ok(Message::Text(text))) => Bytes::from(text),
            Some(Ok(Message::Binary(_))) => {
                return Err(End::Close(CloseCode::Unsupported, "binary"));
            }
            Some(Ok(_)) => return Ok(()),
            Some(Err(Error::Capacity(_))) => {
                meters::note_beyond("message");
                return Err(End::Close(CloseCode::Size, "too_big"));
            }
            Some(Err(_)) | None => return Err(End::Gone),
        };
        let limits = &self.kept.exchange.front().config().limits;
        let mut messages = read(&text, limits).map_err(|rejection| match rejection.code {
            Code::PayloadTooLarge => End::Close(CloseCode::Size, "too many messages"),
            _ => End::Close(CloseCode::Invalid, "no Bayeux messages"),
        })?;
        if self.kept.exchange.is_outdated(&messages) {
            // Its client comes back with the token that it has now.
            return Err(End::Close(CloseCode::Again, "token_expired"));
        }
        let waits = matches!(&messages[..], [one] if one.is_connect());
        if waits {
            self.take_up(messages.remove(0));
        } else if self.answers.is_some() {
            self.waiting.push_back((text.len(), messages));
        } else {
            self.begin(messages);
        }
        Ok(())
    }

    async fn say(&mut self, told: Result<Vec<u8>, Rejection>) -> Result<(), End> {
        // Its client comes back and asks again.
        let told = told.map_err(|_| End::Close(CloseCode::Again, LATER))?;
        let text = Utf8Bytes::try_from(Bytes::from(told)).expect("answers are UTF-8");
        self.send(Some(Message::Text(text))).await
    }

    /// Writes what is still to be written, and `message` behind it.
    async fn send(&mut self, message: Option<Message>) -> Result<(), End> {
        let front = self.kept.exchange.front().clone();
        if message.is_some() {
            self.kept.spoke = front.env().clock.monotonic();
        }
        let sending = async {
            match message {
                Some(message) => self.stream.send(message).await,
                None => self.stream.flush().await,
            }
        };
        tokio::select! {
            biased;
            sent = sending => sent.map_err(|_| End::Gone),
            () = front.env().clock.sleep(front.config().stall_time) => {
                Err(End::Close(CloseCode::Again, SLOW))
            }
        }
    }
}

/// Reads what came together. Beyond the limit that is an event that is too large as well: it is refused by its number, as Faye's
/// client sends again what has no answer.
fn read(text: &Bytes, limits: &Limits) -> Result<Vec<Asked>, Rejection> {
    if text.len() > limits.body_bytes && bayeux::is_one(text) {
        let wide = Limits {
            body_bytes: text.len(),
            ..limits.clone()
        };
        let messages = bayeux::parse(text, &wide)?;
        if let [one] = &messages[..]
            && let bayeux::Asked::Publish { data: Some(data) } = &one.asked
            && data.len() > limits.payload_bytes
        {
            return Ok(messages);
        }
    }
    bayeux::parse(text, limits)
}
