//! One connection: which HTTP it speaks, its time limits, and its end.
//!
//! Invariant: a request is read and answered by hyper or without it, never by both; a connection ends with everything it
//! started; a client that was answered can read the answer.

use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use bytes::Bytes;
use futures_util::FutureExt;
use halley_env::BoxFuture;
use halley_net::{Drain, Entered, Guest, Line};
use halley_wire::Code;
use hyper::{
    Request,
    server::conn::{http1, http2},
};
use hyper_util::rt::TokioTimer;
use tokio::io::AsyncWriteExt;

use crate::{
    bare,
    carrier::{
        Opened,
        alone::{Place, Taken, write},
    },
    front::{Client, Front},
    heard,
    held::{Held, Waiting},
    limits,
    linger::linger,
    meters,
    pulse::{Overdue, Pulse},
    received::Received,
    reject::status,
    reply::Reply,
    service::{Service, TakenOver},
    socket::Socket,
    sockets::{Next, Sockets, Streams},
};

/// What an HTTP/2 client begins with (RFC 9113, 3.4); whoever stops within it has said nothing yet.
const H2_BEGINNING: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
/// A watch looks again after this long even if no limit counts.
const WATCH_EVERY: Duration = Duration::from_secs(60);

/// Serves a connection to its end, or until others take care of it; the second front has those beyond the bound.
pub(crate) async fn serve(guest: Guest, (front, refusing): (Arc<Front>, Arc<Front>)) {
    let entered = tokio::select! {
        biased;
        entered = Box::pin(guest.enter(H2_BEGINNING)) => entered,
        () = front.drain().last_word() => None,
    };
    let Some(Entered {
        line,
        from,
        mut seat,
    }) = entered
    else {
        return;
    };
    let front = if seat.is_refused() {
        meters::note_connection_rejected("overloaded");
        refusing
    } else {
        front
    };
    // Many clients share the connections of a proxy.
    let counted = match front.config().proxies.trust(from.ip()) {
        true => Ok(None),
        false => front.publisher().quotas().connect(from.ip().into()),
    };
    let exceeded = counted.as_ref().err().copied().map(Box::new);
    if exceeded.is_some() {
        seat.refuse();
        if front.has_refused_enough() {
            return;
        }
    }
    let place = (seat, counted.ok().flatten().map(Box::new));
    let now = front.env().clock.monotonic();
    let client = Client {
        from: from.ip(),
        exceeded,
        old_from: front.age().map(|age| now + age),
        alone: 0,
        front,
    };
    go_on(line, client, place).await;
}

/// Serves what comes next on a connection.
pub(crate) fn go_on(line: Line, client: Client, place: Place) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        // What requests need is given back before a stream begins, or before one waits: these need little, and last.
        match Box::pin(serve_requests(line, client)).await {
            None => {}
            Some((line, Left::Stream(taken))) => {
                let alone = Box::pin(taken.begin(line, place)).await;
                alone.serve().await;
            }
            Some((line, Left::Socket(of, opened, read))) => {
                let tasks = of.front.tasks().clone();
                tasks.run(opened.serve_whole(line, read, place));
            }
            Some((line, Left::Held(of, waiting))) => {
                let tasks = of.front.tasks().clone();
                tasks.hold(Held::new(line, of, place, waiting));
            }
        }
    })
}

/// What a connection is left to.
enum Left {
    /// The stream that is its last answer.
    Stream(Taken),
    /// Requests that wait for events.
    Held(Client, Waiting),
    /// A WebSocket, and what was read of it.
    Socket(Client, Box<Opened>, Bytes),
}

/// Serves a connection to its end, or until it is left to something else than hyper.
async fn serve_requests(mut line: Line, client: Client) -> Option<(Line, Left)> {
    if line.begins_with(H2_BEGINNING) {
        Box::pin(serve_h2(line, client)).await;
        return None;
    }
    let heard = line.take_heard();
    match heard::request(&heard, &client.front) {
        Some((request, bytes)) => {
            let parts = (heard.slice(..bytes), heard.slice(bytes..));
            serve_heard(line, client, request, parts).await
        }
        None => {
            line.unread(heard);
            Box::pin(serve_h1(line, client)).await
        }
    }
}

/// Answers a request of which all was heard, without hyper; `words` are its bytes, and `behind` them others came.
async fn serve_heard(
    mut line: Line,
    client: Client,
    request: Request<Received>,
    (words, mut behind): (Bytes, Bytes),
) -> Option<(Line, Left)> {
    let front = Arc::clone(&client.front);
    let mut reply = heard::answer(request, &client, &mut line, &mut behind).await?;
    if let Reply::Now(answer) = &mut reply {
        let now_ms = front.env().clock.wall_ms();
        if let Some(reader) = answer.body_mut().take_reader() {
            return Some((line, Left::Stream(Taken::new(answer, reader, now_ms))));
        }
        if let Some(opened) = answer.body_mut().take_socket() {
            let mut head = bare::head(answer, false, now_ms);
            head.extend_from_slice(b"\r\n");
            let is_written = write(&mut line, head.into(), &front).await;
            return is_written.then_some((line, Left::Socket(client, opened, behind)));
        }
    }
    line.unread(behind);
    let waiting = Waiting::of(reply, &words, &front);
    Some((line, Left::Held(client, waiting)))
}

async fn serve_h1(stream: Line, client: Client) -> Option<(Line, Left)> {
    let front = &Arc::clone(&client.front);
    let pulse = Pulse::new(Arc::clone(&front.env().clock), true, client.old_from);
    let socket = Socket::new(stream, front.config().head, Arc::clone(&pulse));
    let service = Service {
        client: client.clone(),
        pulse: Arc::clone(&pulse),
        sockets: Sockets::whole(),
    };
    let sockets = service.sockets.clone();
    let mut builder = http1::Builder::new();
    builder.max_buf_size(limits::CONNECTION_BUFFER_BYTES);
    let mut connection = H1(builder.serve_connection(socket, service));
    let overdue = watch(&mut connection, &pulse, front).await;
    let parts = connection.0.into_parts();
    let mut stream = parts.io.into_stream();
    match sockets.next() {
        Some(Next::Stream(taken)) => return Some((stream, Left::Stream(taken))),
        Some(Next::Held(held)) => {
            stream.unread(parts.read_buf);
            return Some((stream, Left::Held(client, held)));
        }
        Some(Next::Socket(opened)) => {
            return Some((stream, Left::Socket(client, opened, parts.read_buf)));
        }
        None => {}
    }
    match overdue {
        None => {}
        Some(Overdue::Head) => {
            // A client that cannot be written to now is not waited for.
            let now_ms = front.env().clock.wall_ms();
            let answer = head_timeout(front.config().head_time, now_ms);
            let sent = async {
                stream.write_all(&answer).await?;
                stream.flush().await
            };
            let sent = sent.now_or_never();
            tracing::debug!(?sent, "a request head did not come in time");
        }
        Some(Overdue::Idle) => {}
        Some(Overdue::Stalled) => return None,
    }
    linger(stream, front).await;
    None
}

async fn serve_h2(stream: Line, client: Client) {
    let front = &Arc::clone(&client.front);
    let clock = &front.env().clock;
    // Whoever is refused tries again by another one.
    let is_refused = client.exceeded.is_some() || front.admit().is_err();
    let old_from = match is_refused {
        true => Some(clock.monotonic() + limits::REFUSED_TIME),
        false => client.old_from,
    };
    let pulse = Pulse::new(Arc::clone(clock), false, old_from);
    let streams = Streams::new(Arc::clone(clock), front.config().stall_time);
    let socket = Socket::new(stream, front.config().head, Arc::clone(&pulse));
    let service = Service {
        client,
        pulse: Arc::clone(&pulse),
        sockets: Sockets::Streams(streams.clone()),
    };
    let head_bytes = u32::try_from(front.config().head.bytes).unwrap_or(u32::MAX);
    let mut builder = http2::Builder::new(streams);
    builder
        .timer(TokioTimer::new())
        .enable_connect_protocol()
        .initial_stream_window_size(limits::STREAM_WINDOW_BYTES)
        .initial_connection_window_size(limits::CONNECTION_WINDOW_BYTES)
        .max_concurrent_streams(limits::STREAMS_MAX)
        // Somewhat more than is allowed, so that a problem of ours can say what the limit is.
        .max_header_list_size(head_bytes.saturating_mul(2))
        .max_pending_accept_reset_streams(limits::RESETS_MAX)
        .max_local_error_reset_streams(limits::RESETS_MAX)
        .keep_alive_interval(limits::H2_PING)
        .keep_alive_timeout(limits::H2_PING);
    let mut connection = H2(Box::pin(builder.serve_connection(socket, service)));
    if watch(&mut connection, &pulse, front).await == Some(Overdue::Idle) {
        connection.leave();
        let goodbye = std::future::poll_fn(|cx| connection.poll(cx));
        tokio::select! {
            () = goodbye => {}
            () = front.env().clock.sleep(limits::LINGER_TIME) => {}
        }
    }
}

/// A connection of either kind.
trait Served {
    /// Completes when it should leave, after the drain began or because of its age.
    fn leaves(drain: &Drain, pulse: &Pulse) -> BoxFuture<'static, ()>;
    /// Drives it; ready when it is over.
    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<()>;
    /// Ends it after the requests under way.
    fn leave(&mut self);
}

struct H1(http1::Connection<Socket, Service>);

impl Served for H1 {
    /// Closing an idle connection crosses the request that may be on its way, and nobody could tell whether that one
    /// was answered (RFC 9112, section 9.5). Every answer of a draining node closes its connection; only those that
    /// stay idle are closed without. The same holds of one that has become old, which idleness ends.
    fn leaves(drain: &Drain, _pulse: &Pulse) -> BoxFuture<'static, ()> {
        drain.last_word()
    }

    /// To the end of what is still to be written: only what looks like a shutdown to hyper waits for that. The socket is left
    /// open.
    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        Pin::new(&mut self.0).poll(cx).map(note_end)
    }

    fn leave(&mut self) {
        Pin::new(&mut self.0).graceful_shutdown();
    }
}

struct H2(Pin<Box<http2::Connection<Socket, Service, Streams>>>);

impl Served for H2 {
    /// At once: the last stream that will be answered is told (RFC 9113, section 6.8).
    fn leaves(drain: &Drain, pulse: &Pulse) -> BoxFuture<'static, ()> {
        let (begins, old) = (drain.begins(), pulse.is_old_later());
        Box::pin(async move {
            tokio::select! {
                _ = begins => {}
                () = old => {}
            }
        })
    }

    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        self.0.as_mut().poll(cx).map(note_end)
    }

    fn leave(&mut self) {
        self.0.as_mut().graceful_shutdown();
    }
}

fn note_end(ended: hyper::Result<()>) {
    if let Err(error) = ended
        && !is_taken_over(&error)
    {
        tracing::debug!(%error, "a connection broke off");
        if error.is_parse() {
            meters::note_connection_rejected("malformed");
        }
    }
}

/// Whether it is over because somebody else goes on with the connection.
fn is_taken_over(error: &hyper::Error) -> bool {
    std::error::Error::source(error).is_some_and(|source| source.is::<TakenOver>())
}

enum Woke {
    Over,
    Draining,
    Due,
    /// A nearer limit counts now.
    Nearer,
}

/// Drives a connection until it is over (`None`) or overdue.
async fn watch<S: Served>(connection: &mut S, pulse: &Pulse, front: &Front) -> Option<Overdue> {
    let (clock, config) = (&front.env().clock, front.config());
    let mut leaves = S::leaves(front.drain(), pulse);
    let mut leaving = false;
    loop {
        let now = clock.monotonic();
        let alarm = match pulse.due(config) {
            Some((due, why)) if due <= now => return Some(why),
            Some((due, _)) => due,
            None => now + WATCH_EVERY,
        };
        let mut timer = clock.sleep(alarm - now);
        let woke = std::future::poll_fn(|cx| {
            if connection.poll(cx).is_ready() {
                Poll::Ready(Woke::Over)
            } else if !leaving && leaves.as_mut().poll(cx).is_ready() {
                Poll::Ready(Woke::Draining)
            } else if timer.as_mut().poll(cx).is_ready() {
                Poll::Ready(Woke::Due)
            } else if pulse.due(config).is_some_and(|(due, _)| due < alarm) {
                Poll::Ready(Woke::Nearer)
            } else {
                Poll::Pending
            }
        });
        match woke.await {
            Woke::Over => return None,
            Woke::Draining => {
                leaving = true;
                // The answer to a request that has begun to come ends the connection.
                if !pulse.is_in_head() {
                    connection.leave();
                }
            }
            Woke::Due | Woke::Nearer => {}
        }
    }
}

/// A whole answer in bytes, for a client whose request nobody could read.
fn head_timeout(limit: Duration, now_ms: u64) -> Vec<u8> {
    let detail = format!("the request head did not come within {} s", limit.as_secs());
    let code = Code::RequestTimeout;
    bare::refusal(code, status(code).as_u16(), &detail, now_ms)
}
