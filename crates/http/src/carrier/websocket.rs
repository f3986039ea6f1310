//! The carrier of WebSockets (RFC 6455): one socket, any number of subscriptions, questions and publishes between them.
//!
//! Invariant: what is not written yet is not taken yet. The socket's task owns everything of it, and ends with it; nothing
//! that it waits for keeps it from answering a ping.

mod alone;
pub(crate) mod frames;
mod opening;
mod publishing;
mod readings;
mod right;
mod telling;
mod together;
mod waiting;

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use futures_util::{FutureExt as _, StreamExt};
use halley_auth::{Ended, Who};
use halley_env::BoxFuture;
use halley_hub::{SubscribeRequest, Subscription};
use halley_wire::{
    closing::Closing,
    cursor::format,
    limits::SOCKET_QUIET_MAX,
    socket::{self, Asked, Id, Question},
};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_tungstenite::tungstenite::{Message, protocol::frame::coding::CloseCode};

use super::{
    cohort::has_company,
    messages::{self, Heard, Messages},
};
use crate::{
    front::Front,
    limits::{SOCKET_BUFFER_BYTES, SOCKET_FULL_TIME, SOCKET_WAITING_MAX},
    meters::{self, Held},
    reject::Reject,
    who,
};
use opening::{Done, Leased, Opening};
use publishing::Publishing;
use readings::Readings;

pub(crate) use together::Sockets;
use waiting::Arrival;

/// The number of the subscription of the URL's own channels.
const OF_URL: Id = 0;
/// Why a socket ends that is as old as may be.
const RECYCLE: &str = "recycle";
/// How a socket is closed whose token counts no more.
const TOKEN_OVER: CloseCode = CloseCode::Library(4401);
const TOKEN_EXPIRED: &str = Ended::Expired.as_str();

/// A socket that was agreed upon and is not there yet.
pub(crate) struct Opened {
    front: Arc<Front>,
    who: Who,
    first: Option<(Subscription, Leased)>,
    held: Held,
}

/// Why a socket ends.
enum End {
    /// Others may take care of it.
    Level,
    /// The client went, or nobody can be written to any more.
    Gone(&'static str),
    /// It is told why first.
    Close(CloseCode, &'static str),
}

impl From<Closing> for End {
    fn from(closing: Closing) -> Self {
        match closing.frame() {
            Some((code, reason)) => Self::Close(code.into(), reason),
            None => Self::Gone("client"),
        }
    }
}

impl Opened {
    /// A socket that begins with the subscription of its URL, if that names channels.
    pub(crate) fn new(front: &Arc<Front>, who: Who, first: Option<(Subscription, Leased)>) -> Self {
        Self {
            front: Arc::clone(front),
            who,
            first,
            held: front.meters().ws.open(),
        }
    }

    /// Serves it to its end; `read` is what came behind the request. The stream, to be closed.
    pub(crate) async fn serve<S>(self, stream: S, read: Bytes) -> S
    where
        S: AsyncRead + AsyncWrite + Unpin + Send,
    {
        let (mut socket, first) = self.socket(stream, read).await;
        let end = match socket.begin(first).await {
            Err(end) => end,
            Ok(()) => {
                let Err(end) = socket.live().await;
                end
            }
        };
        socket.end(end).await;
        socket.stream.into_inner().into_inner()
    }

    /// It, and the subscription that it begins with.
    async fn socket<S>(self, stream: S, read: Bytes) -> (Socket<S>, Option<(Subscription, Leased)>)
    where
        S: AsyncRead + AsyncWrite + Unpin + Send,
    {
        let now = self.front.env().clock.monotonic();
        let old_from = self.front.age().map(|age| now + age);
        let begun = (self.who, self.held, old_from);
        let socket = Socket::new(&self.front, stream, read, begun).await;
        (socket, self.first)
    }
}

struct Socket<S> {
    front: Arc<Front>,
    who: Who,
    /// It has shown nothing but a token that is not good.
    is_stranger: bool,
    stream: Messages<S>,
    readings: Readings,
    opening: Opening,
    publishing: Publishing,
    /// Since when as much waits as may, and nothing gets on.
    full_since: Option<Duration>,
    /// Completes when this socket should end because the node does.
    turn: BoxFuture<'static, ()>,
    /// Completes when it should because of its age, which is at `old_from`.
    old: BoxFuture<'static, ()>,
    old_from: Option<Duration>,
    /// Pings that were sent since something came last.
    unanswered: u32,
    /// Whether others may take care of it.
    joins: bool,
    /// That was asked since anything happened.
    has_asked: bool,
    /// Completes when others may have come to where it is.
    again: BoxFuture<'static, ()>,
    /// When something was sent last.
    spoke: Duration,
    /// It waits for its first sign of life.
    is_new: bool,
    held: Held,
}

/// What there is to do.
enum Woke {
    Message(Heard),
    Published(Vec<u8>),
    Done(Id, Done),
    /// A subscription is not allowed any more.
    Over(Id, Ended),
    /// There may be deliveries, or the client is listened to again.
    Look,
    Alarm,
    End(&'static str),
}

impl<S: AsyncRead + AsyncWrite + Unpin + Send> Socket<S> {
    /// One on which nothing was said yet; `read` is what came already.
    async fn new(
        front: &Arc<Front>,
        stream: S,
        read: Bytes,
        (who, held, old_from): (Who, Held, Option<Duration>),
    ) -> Self {
        let clock = &front.env().clock;
        let now = clock.monotonic();
        let message_bytes = front.config().limits.message_bytes;
        Self {
            stream: messages::open(stream, read, message_bytes, SOCKET_BUFFER_BYTES).await,
            readings: Readings::new(front),
            opening: Opening::default(),
            publishing: Publishing::new(front),
            is_stranger: false,
            full_since: None,
            turn: front.drain().turn(),
            old: match old_from {
                Some(from) => clock.sleep(from.saturating_sub(now)),
                None => Box::pin(std::future::pending()),
            },
            old_from,
            unanswered: 0,
            joins: false,
            has_asked: false,
            again: Box::pin(std::future::pending()),
            spoke: now,
            is_new: true,
            held,
            who,
            front: Arc::clone(front),
        }
    }

    /// Reads the channels of its URL, if that names any.
    async fn begin(&mut self, first: Option<(Subscription, Leased)>) -> Result<(), End> {
        if let Some((mut subscription, lease)) = first {
            let cursor = format(&subscription.cursor());
            self.tell(socket::progress(OF_URL, &cursor)).await?;
            self.readings.add(OF_URL, subscription, lease);
        }
        Ok(())
    }

    async fn live(&mut self) -> Result<std::convert::Infallible, End> {
        loop {
            // One after the other: what nobody reads is not taken for all of them.
            let (mut last, are_settled) = (None, self.readings.are_settled());
            while (are_settled || self.may_read())
                && let Some((id, messages)) = self.readings.take(last, &self.who.caller)
            {
                for message in messages {
                    self.tell(message).await?;
                }
                last = Some(id);
            }
            self.tell_overdue().await?;
            if self.is_like_others() && self.has_heard_all().await? {
                return Err(End::Level);
            }
            let woke = self.wakes().await;
            self.has_asked = false;
            match woke {
                Woke::Look => {}
                Woke::Published(result) => {
                    self.full_since = None;
                    self.tell(result).await?;
                    self.go_on().await?;
                }
                Woke::Done(id, done) => self.done(id, done).await?,
                Woke::Over(id, ended) => self.over(id, ended).await?,
                Woke::Message(message) => self.hear(message).await?,
                Woke::Alarm => self.sign_of_life().await?,
                Woke::End(reason) => return Err(End::Close(CloseCode::Away, reason)),
            }
            tokio::task::consume_budget().await;
        }
    }

    /// While the hook is asked again its last answer counts, but not beyond the end of the token. One that is still being judged
    /// says nothing of that.
    fn may_read(&self) -> bool {
        let is_good = || self.front.access().may_go_on(&self.who.caller).is_ok();
        self.readings.are_settled() || (!self.opening.is_judging() && is_good())
    }

    /// Whether it only reads, and only what others read too. Asked once, until something happens.
    fn is_like_others(&mut self) -> bool {
        self.joins
            && !std::mem::replace(&mut self.has_asked, true)
            && !self.is_stranger
            && self.unanswered < SOCKET_QUIET_MAX
            && self.publishing.is_idle()
            && !self.opening.is_waited_for()
            && !self.front.drain().begun()
            && self.readings.is_idle()
            && has_company(&self.front, &self.readings.only().1.subscription)
            && !self
                .readings
                .only_mut()
                .1
                .right
                .is_due(self.front.env().clock.monotonic())
    }

    /// Whether all that its client said was heard, to the last byte, and all that it was told was written.
    async fn has_heard_all(&mut self) -> Result<bool, End> {
        if let Some(message) = self.stream.next().now_or_never() {
            self.has_asked = false;
            self.hear(message).await?;
            return Ok(false);
        }
        Ok(messages::is_between(&mut self.stream))
    }

    async fn wakes(&mut self) -> Woke {
        let every = match self.is_new {
            true => self.front.config().keepalive_first(),
            false => self.front.config().keepalive,
        };
        let clock = &self.front.env().clock;
        let oldest = self
            .readings
            .quiet_since()
            .unwrap_or(self.spoke)
            .min(self.spoke);
        let quiet = clock.monotonic().saturating_sub(oldest);
        let alarm = clock.sleep(every.saturating_sub(quiet));
        let deaf = self.deaf_for();
        let listens = self.front.env().clock.sleep(deaf);
        let reads = self.may_read() && !self.opening.is_judging();
        let (over, news) = self.readings.waits();
        tokio::select! {
            biased;
            () = &mut self.turn => Woke::End("drain"),
            () = &mut self.old => Woke::End(RECYCLE),
            // Before whatever the client can keep ready for ever.
            (id, ended) = over, if !self.opening.is_judging() => Woke::Over(id, ended),
            result = self.publishing.next(&self.who) => Woke::Published(result),
            (id, done) = self.opening.next() => Woke::Done(id, done),
            message = self.stream.next(), if deaf.is_zero() => Woke::Message(message),
            () = news, if reads => Woke::Look,
            () = listens, if !deaf.is_zero() => Woke::Look,
            () = &mut self.again => {
                self.again = Box::pin(std::future::pending());
                Woke::Look
            }
            () = alarm => Woke::Alarm,
        }
    }

    /// For how long the client is not listened to: while as much of what it asked waits as may, it has to wait as well. But if
    /// nothing gets on, it is listened to all the same: its pings are answered, and whatever is too much is refused.
    fn deaf_for(&mut self) -> Duration {
        if !(self.publishing.is_full() || self.opening.is_full()) {
            self.full_since = None;
            return Duration::ZERO;
        }
        let now = self.front.env().clock.monotonic();
        let since = *self.full_since.get_or_insert(now);
        (since + SOCKET_FULL_TIME).saturating_sub(now)
    }

    async fn hear(&mut self, message: Heard) -> Result<(), End> {
        self.unanswered = 0;
        if matches!(message, Some(Ok(Message::Close(_)))) {
            // The answer to it, which a browser waits for.
            let _gone = self.written(None).await;
            return Err(Closing::Gone.into());
        }
        let Some(text) = messages::text_of(message)? else {
            return Ok(());
        };
        let question = match socket::parse(&text, &self.front.config().limits) {
            Ok(question) => question,
            Err(refused) => {
                meters::note_limit(&refused.rejection);
                return self.tell(socket::refused(&refused)).await;
            }
        };
        let arrival = Arrival {
            bytes: text.len(),
            at: self.front.env().clock.monotonic(),
        };
        if self.opening.is_waited_for() && !matches!(question.asked, Asked::Ping) {
            let id = question.id;
            return match self.opening.wait(question, arrival) {
                Ok(()) => Ok(()),
                Err(reject) => self.refuse(id, reject).await,
            };
        }
        self.answer(question, arrival).await
    }

    async fn done(&mut self, id: Id, done: Done) -> Result<(), End> {
        self.full_since = None;
        match done {
            Done::Opened(Ok((mut subscription, lease))) => {
                let cursor = format(&subscription.cursor());
                self.readings.add(id, subscription, lease);
                self.tell(socket::subscribed(id, &cursor)).await?;
            }
            Done::Opened(Err(reject)) => self.refuse(id, reject).await?,
            Done::Judged(judged) => {
                for message in self.readings.judged(judged) {
                    self.tell(message).await?;
                }
                self.tell(socket::done(id)).await?;
            }
        }
        self.go_on().await
    }

    /// Answers what has waited, as far as there is room for its publishes: one that was refused would be overtaken.
    async fn go_on(&mut self) -> Result<(), End> {
        while !self.publishing.is_full()
            && let Some((question, arrival)) = self.opening.next_question()
        {
            self.answer(question, arrival).await?;
        }
        Ok(())
    }

    /// Ends a subscription that is not allowed any more; all of them, and the socket, where its token counts no more.
    async fn over(&mut self, id: Id, ended: Ended) -> Result<(), End> {
        if ended == Ended::Expired && Box::pin(self.has_next_token()).await? {
            return Ok(());
        }
        let reason = ended.as_str();
        let is_of_token = matches!(ended, Ended::Expired | Ended::Revoked);
        let told = match is_of_token {
            true => self.readings.end_all(reason),
            false => self.readings.end(id, reason, None),
        };
        for message in told {
            self.tell(message).await?;
        }
        match is_of_token {
            true => Err(End::Close(TOKEN_OVER, reason)),
            false => Ok(()),
        }
    }

    /// Whether a good token is among what came unheard, as while the client read slowly. It then judges every subscription anew.
    async fn has_next_token(&mut self) -> Result<bool, End> {
        for _ in 0..SOCKET_WAITING_MAX {
            if self.opening.is_waited_for() || self.publishing.is_full() {
                break;
            }
            match tokio::task::unconstrained(self.stream.next()).now_or_never() {
                Some(message) => self.hear(message).await?,
                None => break,
            }
        }
        Ok(self.opening.is_judging())
    }

    /// Goes by another token from now on, if it is good.
    fn renew(&mut self, id: Id, token: &str) -> Result<(), Reject> {
        let access = self.front.access();
        if access.is_open() {
            return Err(who::means_nothing());
        }
        let renewed = access.renewed(&self.who.caller, token);
        // Nobody who shows a bad one is taken for somebody without.
        self.is_stranger = renewed.is_err() && (self.is_stranger || !self.who.caller.has_token());
        self.who.caller = renewed?;
        let (caller, all) = (self.who.caller.clone(), self.readings.interests());
        self.opening.judge(id, &self.front, caller, all);
        Ok(())
    }

    /// Answers a question, or begins to.
    async fn answer(
        &mut self,
        Question { id, asked }: Question,
        arrival: Arrival,
    ) -> Result<(), End> {
        let answered = match asked {
            Asked::Ping => Ok(socket::done(id)),
            Asked::Unsubscribe { subscription } => self
                .readings
                .remove(subscription)
                .map(|()| socket::done(id)),
            Asked::Token(token) => match self.renew(id, &token) {
                Ok(()) => return Ok(()),
                Err(reject) => Err(reject),
            },
            Asked::Publish(_) | Asked::Subscribe { .. } if self.is_stranger => Err(who::invalid()),
            Asked::Publish(form) => {
                match self.publishing.push(id, self.who.clone(), *form, arrival) {
                    Ok(()) => return Ok(()),
                    Err(reject) => Err(reject),
                }
            }
            Asked::Subscribe { interests, since } => {
                let request = SubscribeRequest {
                    interests,
                    since,
                    tell_foreign: false,
                    client: self.who.address,
                    unreadable: false,
                };
                match self.readings.check(id) {
                    Ok(()) => {
                        let caller = self.who.caller.clone();
                        self.opening.begin(id, &self.front, caller, request);
                        return Ok(());
                    }
                    Err(reject) => Err(reject),
                }
            }
        };
        match answered {
            Ok(message) => self.tell(message).await,
            Err(reject) => self.refuse(id, reject).await,
        }
    }
}
