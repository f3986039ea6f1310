//! Requests that wait for events, without hyper: meanwhile a connection takes little more than its socket and what it waits
//! for.
//!
//! A connection comes here once all of such a request is there. The next ones are read here as well, if they are as plain as
//! browsers write them and of the same kind; any other goes back, byte for byte.

mod asked;
mod connects;
mod joining;
mod words;

use std::{sync::Arc, task::Poll, time::Duration};

use bytes::{Buf as _, Bytes};
use halley_env::BoxFuture;
use halley_net::Line;
use halley_session::Answered;
use halley_shard::Since;
use hyper::{
    Request, StatusCode,
    header::{CONNECTION, HeaderValue, UPGRADE},
};

pub(crate) use asked::{Questions, Repeated};
pub(crate) use joining::Polls;

use crate::{
    answer::Answer,
    bare,
    carrier::{
        alone::{Place, write},
        once::Given,
    },
    connection,
    endpoint::bayeux::Wrong,
    front::{Answering, Client, Front, HeldConnect, HeldPoll, Manner, Question},
    heard,
    linger::linger,
    pulse,
    received::Received,
    reject::Reject,
    reply::Reply,
    route::Route,
};

/// A request that waits.
pub(crate) enum Waiting {
    /// For an answer.
    Once(BoxFuture<'static, Answer>),
    /// A poll, and how it was asked where the next one may be asked in the same way.
    Poll(HeldPoll, Option<Arc<Repeated<Question>>>),
    /// For events of a session.
    Connect(HeldConnect),
    /// For nothing: such a client was answered. It may ask again as soon as it reads that, and by another connection.
    /// Of one that has left a cohort, these bytes are still to be written.
    Told(Option<Arc<Repeated<Manner>>>, Bytes),
}

/// What waiting came to.
enum Came {
    Answer(Answer),
    Given(Result<Given, Reject>),
    Answered(Result<Answered, Wrong>),
    Rest(Bytes),
}

/// A connection with the request that it waits for.
pub(crate) struct Held {
    line: Line,
    client: Client,
    place: Place,
    waiting: Waiting,
    /// Read, and not yet looked at.
    heard: Bytes,
    /// When it began to wait.
    began: Duration,
}

/// The next request on a connection.
enum Next {
    /// It is waited for.
    Waits,
    /// Its client has left.
    Gone,
    /// Others are to answer it.
    OfOthers,
}

/// Answers a request and those that follow it, until others are to go on with the connection.
pub(crate) async fn serve(mut held: Box<Held>) {
    loop {
        if held.may_join() {
            let Some(refused) = Box::pin(held.join()).await else {
                return;
            };
            held = refused;
        }
        held.began = held.client.front.env().clock.monotonic();
        let Some((bytes, goes_on)) = held.answer().await else {
            return;
        };
        if !write(&mut held.line, bytes, &held.client.front).await {
            return;
        }
        if !goes_on || !Box::pin(held.hears_more()).await {
            return Box::pin(linger(held.line, &held.client.front)).await;
        }
        if held.is_asked_again() {
            continue;
        }
        match Box::pin(held.take_next()).await {
            Next::Waits => {}
            Next::Gone => return,
            Next::OfOthers => {
                let (line, client, place) = held.into_parts();
                return connection::go_on(line, client, place).await;
            }
        }
    }
}

impl Waiting {
    /// For what a request comes to; `words`: all of it, where they are known.
    pub(crate) fn of(reply: Answering, words: &[u8], front: &Front) -> Self {
        match reply {
            Reply::Now(answer) => Self::Once(Box::pin(std::future::ready(answer))),
            Reply::Later(answer) => Self::Once(answer),
            Reply::Poll(mut poll) => {
                let asked = front.questions().note_poll(words, &mut poll, front);
                Self::Poll(poll, asked)
            }
            Reply::Connect(mut connect) => {
                front.manners().note_connect(words, &mut connect, front);
                Self::Connect(connect)
            }
        }
    }

    /// Waits for what there is to say.
    async fn wait(&mut self, client: &Client) -> Came {
        match self {
            Self::Once(answer) => Came::Answer(answer.await),
            Self::Poll(poll, _) => Came::Given(poll.given(&client.front).await),
            Self::Connect(held) => Came::Answered(held.connect.wait().await),
            Self::Told(_, rest) => Came::Rest(std::mem::take(rest)),
        }
    }

    /// The answer in bytes, and whether another one may follow; nothing of one that goes on.
    fn write(&mut self, came: Came, client: &Client) -> Option<(Bytes, bool)> {
        match (self, came) {
            (Self::Poll(poll, _), Came::Given(given)) => write_given(poll, given, client),
            (waiting, Came::Answered(answered)) => {
                let Self::Connect(held) = waiting else {
                    return None;
                };
                let front = &client.front;
                let written = match held.connect.list(front, answered) {
                    Ok(list) if goes_on(client) => Some((held.manner.written(front, &list), true)),
                    list => written(held.manner.told(front, list), client),
                };
                *waiting = Self::Told(held.repeated.take(), Bytes::new());
                written
            }
            (_, Came::Answer(answer)) => written(answer, client),
            (_, Came::Rest(rest)) => Some((rest, true)),
            (_, Came::Given(_)) => None,
        }
    }
}

/// What `poll` was given, in bytes.
fn write_given(
    poll: &HeldPoll,
    given: Result<Given, Reject>,
    client: &Client,
) -> Option<(Bytes, bool)> {
    let front = &client.front;
    let news = given.as_ref().ok().and_then(|given| given.news.clone());
    let (Some(news), Some((form, page)), true) = (news, poll.form(front), goes_on(client)) else {
        return written(poll.told(front, given), client);
    };
    // Whoever is given the same is told the same, to the byte.
    let size = given.as_ref().map(|given| (given.events, given.body.len()));
    let size = size.unwrap_or_default();
    let mut is_first = false;
    let bytes = news.form_for(form, page, |_| {
        is_first = true;
        bytes_of(poll.told(front, given), false, front.env().clock.wall_ms()).unwrap_or_default()
    });
    if !is_first {
        poll.note_answered(front, size);
    }
    Some((bytes, true))
}

impl Held {
    pub(crate) fn new(line: Line, client: Client, place: Place, waiting: Waiting) -> Box<Self> {
        Box::new(Self {
            line,
            client,
            place,
            waiting,
            heard: Bytes::new(),
            began: Duration::ZERO,
        })
    }

    fn into_parts(self: Box<Self>) -> (Line, Client, Place) {
        let Self {
            line,
            client,
            place,
            ..
        } = *self;
        (line, client, place)
    }

    /// The answer in bytes, and whether another one may follow; nothing when the client has gone. What it says already is
    /// kept, for when it has its answer.
    async fn answer(&mut self) -> Option<(Bytes, bool)> {
        let came = tokio::select! {
            biased;
            came = self.waiting.wait(&self.client) => came,
            () = heard::gone(&mut self.line, &mut self.heard) => return None,
        };
        self.waiting.write(came, &self.client)
    }

    /// Waits for more; `false` when there is none.
    async fn hear(&mut self) -> bool {
        std::future::poll_fn(|cx| self.line.poll_hear(&mut self.heard, cx)).await
    }

    /// Whether a request has begun to come. Empty lines before one say nothing (RFC 9112, 2.2).
    fn has_heard(&mut self) -> bool {
        let is_empty = |byte: &u8| matches!(byte, b'\r' | b'\n');
        let empty = self.heard.iter().take_while(|byte| is_empty(byte)).count();
        match empty == self.heard.len() {
            // An empty rest would keep the whole.
            true => self.heard = Bytes::new(),
            false => self.heard.advance(empty),
        }
        !self.heard.is_empty()
    }

    /// Waits for the next request; `false` when there will be none.
    async fn hears_more(&mut self) -> bool {
        let front = Arc::clone(&self.client.front);
        let clock = &front.env().clock;
        let held = clock.monotonic().saturating_sub(self.began);
        let idle_time = front.config().idle_time.saturating_sub(pulse::beyond(held));
        let mut idle: Option<BoxFuture<'static, ()>> = None;
        while !self.has_heard() {
            let quick =
                std::future::poll_fn(|cx| Poll::Ready(self.line.poll_hear(&mut self.heard, cx)));
            match quick.await {
                Poll::Ready(true) => continue,
                Poll::Ready(false) => return false,
                Poll::Pending => {}
            }
            let idle = idle.get_or_insert_with(|| clock.sleep(idle_time));
            let more = tokio::select! {
                biased;
                more = self.hear() => more,
                () = idle => false,
                () = front.drain().last_word() => false,
            };
            if !more {
                return false;
            }
        }
        true
    }

    /// Whether the next request is the last one once more, but for its cursor; then that is waited for.
    fn is_asked_again(&mut self) -> bool {
        let Waiting::Poll(poll, Some(asked)) = &mut self.waiting else {
            return false;
        };
        let Some((cursor, bytes)) = asked.next(&self.heard) else {
            return false;
        };
        let front = &self.client.front;
        if front.admit().is_err() || !poll.is_good(front) {
            return false;
        }
        poll.reader.since = Since::Cursor(cursor);
        // What is left of it keeps nothing of this request.
        drop(self.heard.split_to(bytes));
        true
    }

    /// Waits for the next request from now on, if it was heard whole and is as plain as can be.
    async fn take_next(&mut self) -> Next {
        match self.is_asked_for_more().await {
            true => Next::Waits,
            false => Box::pin(self.take_any()).await,
        }
    }

    /// The same, whatever was asked before.
    async fn take_any(&mut self) -> Next {
        let front = &self.client.front;
        let heard = heard::request(&self.heard, front).filter(|(request, _)| waits(request));
        let Some((request, bytes)) = heard else {
            self.line.unread(std::mem::take(&mut self.heard));
            return Next::OfOthers;
        };
        let words = self.heard.split_to(bytes);
        let answer = heard::answer(request, &self.client, &mut self.line, &mut self.heard);
        let Some(reply) = answer.await else {
            return Next::Gone;
        };
        self.waiting = Waiting::of(reply, &words, &self.client.front);
        Next::Waits
    }
}

/// Whether a request is one of those that may wait for events, and are answered whole.
fn waits(request: &Request<Received>) -> bool {
    let found = Route::find(request.uri().path());
    let is_whole = matches!(found, None | Some((Route::Poll | Route::Jsonp, _)));
    is_whole && !request.headers().contains_key(UPGRADE)
}

/// Whether another answer may follow the next one.
fn goes_on(client: &Client) -> bool {
    !client.is_last() && client.front.admit().is_ok()
}

/// An answer in bytes, and whether another one may follow; nothing of one that goes on.
fn written(answer: Answer, client: &Client) -> Option<(Bytes, bool)> {
    let close = HeaderValue::from_static("close");
    let closes = answer.headers().get(CONNECTION) == Some(&close) || client.is_last();
    let now_ms = client.front.env().clock.wall_ms();
    Some((bytes_of(answer, closes, now_ms)?, !closes))
}

/// All of an answer behind which its connection `closes` or not.
fn bytes_of(mut answer: Answer, closes: bool, now_ms: u64) -> Option<Bytes> {
    let body = answer.body_mut().take_whole()?;
    let mut bytes = bare::head(&answer, closes, now_ms);
    if answer.status() != StatusCode::NOT_MODIFIED {
        bytes.extend_from_slice(format!("content-length: {}\r\n", body.len()).as_bytes());
    }
    bytes.extend_from_slice(b"\r\n");
    bytes.extend_from_slice(&body);
    Some(bytes.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Bytes of the future that `make` gives.
    fn size<A, F: Future>(_make: impl Fn(A) -> F) -> usize {
        size_of::<F>()
    }

    #[test]
    fn a_request_that_waits_is_small() {
        let bytes = size_of::<Held>() + size(serve);
        assert!(bytes <= 664, "{bytes}");
        // With more, the task takes 128 bytes more.
        assert!(size(serve) <= 408, "{}", size(serve));
    }
}
