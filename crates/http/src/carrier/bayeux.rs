//! The carrier of Bayeux by WebSocket. [`Turns`] says what is answered when, and [`Signs`] when the socket is pinged or ends.
//!
//! Invariant: the socket's task owns everything of it, and ends with it, unless a [cohort](crate::session_cohort) takes care of
//! it. What was published before a socket ends is stored.

use std::{
    convert::Infallible,
    future::{pending, ready},
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use futures_util::{
    FutureExt as _, StreamExt as _,
    future::{Fuse, OptionFuture},
    stream::FuturesUnordered,
};
use halley_env::BoxFuture;
use halley_wire::{
    bayeux::{Signs, Turns},
    closing::Closing,
};
use tokio_tungstenite::tungstenite::Message;

use super::messages::{self, Duplex, Heard, Messages};
use crate::{
    endpoint::bayeux::{Came, Exchange, List, Offered, arrival},
    limits::{BAYEUX_BUFFER_BYTES, BAYEUX_MESSAGE_BYTES, LINGER_TIME, SOCKET_LAST_WRITE_TIME},
};

/// For how long a socket that ends is still heard.
const LAST_TIME: Duration = Duration::from_millis(10);
/// How long requests for events may take to be answered whose session has ended.
const PARTING_TIME: Duration = Duration::from_secs(5);

/// What lasts of a socket from when it is agreed upon, whoever serves it.
pub(crate) struct Kept {
    pub(crate) exchange: Box<Exchange>,
    pub(crate) signs: Signs,
}

/// One that is served by itself.
pub(crate) struct Socket<S> {
    pub(crate) stream: Messages<S>,
    pub(crate) kept: Kept,
    pub(crate) connects: FuturesUnordered<BoxFuture<'static, Came>>,
    pub(crate) turns: Turns,
    /// To what has its turn.
    answers: Fuse<BoxFuture<'static, List>>,
    /// Completes when it is to end, once its node goes down.
    leaves: Option<BoxFuture<'static, ()>>,
    is_ending: bool,
}

impl Kept {
    pub(crate) fn new(exchange: Box<Exchange>) -> Self {
        let front = exchange.front();
        let now = front.env().clock.monotonic();
        let signs = Signs::new(now, front.age(), front.drain().begun());
        Self { exchange, signs }
    }

    /// Serves it by itself from now on; `read` is what has come already.
    pub(crate) async fn open<S: Duplex>(self, stream: S, read: Bytes) -> Box<Socket<S>> {
        let limits = &self.exchange.front().config().limits;
        let message_bytes = limits.body_bytes.max(BAYEUX_MESSAGE_BYTES);
        Box::new(Socket {
            stream: messages::open(stream, read, message_bytes, BAYEUX_BUFFER_BYTES).await,
            kept: self,
            connects: FuturesUnordered::new(),
            turns: Turns::default(),
            answers: Fuse::terminated(),
            leaves: None,
            is_ending: false,
        })
    }
}

impl<S: Duplex> Socket<S> {
    /// Serves it until it ends, or until a request for events is offered to a cohort.
    pub(crate) async fn live(&mut self) -> Result<Box<Offered>, Closing> {
        let front = Arc::clone(self.kept.exchange.front());
        let (clock, keepalive) = (&front.env().clock, front.config().keepalive);
        loop {
            let (now, has_room) = (clock.monotonic(), self.has_room());
            if self.leaves.is_none() {
                self.leaves = front.drain().turn_now().map(|left| clock.sleep(left));
            }
            // Requests for events are answered when the drain begins: where one waits, nobody need listen for that.
            let listens = self.leaves.is_none() && self.connects.is_empty();
            let begins = OptionFuture::from(listens.then(|| front.drain().begins()));
            tokio::select! {
                biased;
                list = &mut self.answers => Box::pin(self.answered(list)).await?,
                Some(came) = self.connects.next() => match came {
                    Came::Told(list) => Box::pin(self.say(list)).await?,
                    Came::Offered(offered) => return Ok(offered),
                },
                Some(()) = OptionFuture::from(self.leaves.as_mut()) => return Err(Closing::Drain),
                Some(_) = begins => {}
                // Before what there is to hear: there may always be more.
                () = async {}, if self.kept.signs.is_old(now) => return Err(Closing::Recycle),
                heard = self.stream.next(), if has_room => self.hear(heard)?,
                () = clock.sleep(self.kept.signs.pause(now, keepalive)) => {
                    self.kept.signs.alarm(clock.monotonic(), keepalive)?;
                    Box::pin(self.send(Some(Message::Ping(Bytes::new())))).await?;
                }
            }
        }
    }

    fn has_room(&self) -> bool {
        let limits = &self.kept.exchange.front().config().limits;
        self.turns.has_room(self.connects.len(), limits)
    }

    pub(crate) fn hear(&mut self, heard: Heard) -> Result<(), Closing> {
        let Kept { exchange, signs } = &mut self.kept;
        signs.note_heard(exchange.front().env().clock.monotonic());
        let Some(text) = messages::text_of(heard)? else {
            return Ok(());
        };
        let said = Turns::read(&text, &exchange.front().config().limits)?;
        if exchange.is_outdated(&said) {
            return Err(Closing::Outdated);
        }
        if exchange.is_unchecked() {
            return Err(Closing::Later);
        }
        let connect = self.turns.take(said, text.len());
        self.connects
            .extend(connect.map(|one| exchange.connect(one)));
        self.begin();
        Ok(())
    }

    /// Begins to answer what has its turn now, if anything has.
    fn begin(&mut self) {
        if let Some(said) = self.turns.begin() {
            let exchange = self.kept.exchange.clone();
            let begun = arrival(exchange.front());
            let answers = async move { exchange.answer_all(&said, begun).await };
            self.answers = answers.boxed().fuse();
        }
    }

    /// Says the answers to what had its turn.
    async fn answered(&mut self, list: List) -> Result<(), Closing> {
        if self.turns.end() {
            let mut patience = self.kept.exchange.front().env().clock.sleep(PARTING_TIME);
            while let Some(came) = within(&mut patience, self.connects.next()).await.flatten() {
                match came {
                    Came::Told(list) => self.say(list).await?,
                    Came::Offered(offered) => self.connects.push(offered.declined()),
                }
            }
        }
        self.begin();
        self.say(list).await
    }

    async fn say(&mut self, list: List) -> Result<(), Closing> {
        let list = list.map_err(|_| Closing::Later)?;
        self.send(Some(messages::text(list))).await
    }

    /// Writes what is still to be written, and `message` behind it.
    pub(crate) async fn send(&mut self, message: Option<Message>) -> Result<(), Closing> {
        let Kept { exchange, signs } = &mut self.kept;
        if message.is_some() {
            signs.note_spoke(exchange.front().env().clock.monotonic());
        }
        let patience = match self.is_ending {
            true => SOCKET_LAST_WRITE_TIME,
            false => exchange.front().config().stall_time,
        };
        tokio::select! {
            biased;
            sent = messages::send(&mut self.stream, message, (exchange.front(), patience)) => sent,
            never = go_on(&mut self.answers) => match never {},
        }
    }

    /// Brings it to its end. The stream, to be closed.
    pub(crate) async fn end(mut self: Box<Self>, closing: Closing) -> S {
        let front = Arc::clone(self.kept.exchange.front());
        let clock = &front.env().clock;
        self.is_ending = true;
        if !closing.is_for_a_message() {
            within(&mut clock.sleep(LAST_TIME), self.hear_last()).await;
        }
        let finishing = self.finish(closing.is_heard());
        within(&mut clock.sleep(front.time_to_finish()), finishing).await;
        if let Some(frame) = closing.frame() {
            messages::close(&mut self.stream, None, frame, (&front, LINGER_TIME)).await;
        }
        self.stream.into_inner().into_inner()
    }

    /// Takes what has come and was not read, as while a cohort waited for the log.
    async fn hear_last(&mut self) -> Option<()> {
        for _ in 0..Turns::WAITING_MAX {
            let heard = self.has_room().then(|| self.stream.next())?.await;
            self.hear(heard).ok()?;
        }
        None
    }

    /// Answers what came before the end; that is said for as long as the client `hears`.
    async fn finish(&mut self, mut hears: bool) {
        while !self.turns.is_idle() {
            if !hears {
                self.connects.clear();
                self.turns.keep_what_outlives();
            }
            self.begin();
            let list = (&mut self.answers).await;
            if !hears {
                self.turns.end();
            } else if let Err(closing) = self.answered(list).await {
                hears = closing.is_heard();
            }
        }
    }
}

/// Makes `answers` ready while nothing can be said. A publish that stood still would keep its room and its turn from everybody else.
async fn go_on(answers: &mut Fuse<BoxFuture<'static, List>>) -> Infallible {
    let list = (&mut *answers).await;
    *answers = ready(list).boxed().fuse();
    pending().await
}

/// What `work` comes to, unless the `time` is over before.
async fn within<T>(time: &mut BoxFuture<'static, ()>, work: impl Future<Output = T>) -> Option<T> {
    tokio::select! {
        biased;
        done = work => Some(done),
        () = time => None,
    }
}
