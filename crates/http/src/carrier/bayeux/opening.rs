//! Where the task of a socket begins: when that is agreed upon, and when it has left a cohort.

use std::{collections::VecDeque, sync::Arc, time::Duration};

use bytes::Bytes;
use futures_util::stream::FuturesUnordered;
use halley_env::BoxFuture;
use halley_net::Line;
use tokio::io::{AsyncRead, AsyncWrite};

use super::Socket;
use crate::{
    carrier::{alone::Place, server_end, websocket::frames::Watched},
    endpoint::bayeux::Exchange,
    limits::{BAYEUX_BUFFER_BYTES, BAYEUX_MESSAGE_BYTES},
    linger::linger,
    session_cohort::{Comer, Leaver, Way},
};

/// A socket that was agreed upon and is not there yet.
pub(crate) struct Opened(Kept);

/// What lasts of a socket, whoever serves it.
pub(crate) struct Kept {
    pub(super) exchange: Box<Exchange>,
    /// It began while the node went down.
    pub(super) is_late: bool,
    /// From when on it should end because of its age.
    pub(crate) old_from: Option<Duration>,
    /// When its client said something last, and when it was told something.
    pub(crate) heard: Duration,
    pub(crate) spoke: Duration,
    /// For so many requests it joins no cohort.
    pub(crate) alone: u8,
}

impl Opened {
    pub(crate) fn new(exchange: Exchange) -> Self {
        let front = exchange.front();
        let now = front.env().clock.monotonic();
        Self(Kept {
            is_late: front.drain().begun(),
            old_from: front.age().map(|age| now + age),
            heard: now,
            spoke: now,
            alone: 0,
            exchange: Box::new(exchange),
        })
    }

    /// Serves it to its end; `read` is what came behind the request. The stream, to be closed.
    pub(crate) fn serve<S>(self, stream: S, read: Bytes) -> impl Future<Output = S> + Send
    where
        S: AsyncRead + AsyncWrite + Unpin + Send,
    {
        // What is needed to begin is given back then.
        let opening = Box::pin(self.0.open(stream, read, false));
        async move {
            let mut socket = opening.await;
            let Err(end) = socket.live().await else {
                unreachable!("it joins nobody");
            };
            Box::pin(socket.end(end)).await
        }
    }

    /// Serves one that is its connection to its end, or until others take care of it.
    pub(crate) fn serve_whole(
        self,
        line: Line,
        heard: Bytes,
        place: Place,
    ) -> BoxFuture<'static, ()> {
        self.0.serve(Leaver {
            line,
            place,
            connect: None,
            heard,
            unwritten: Bytes::new(),
        })
    }
}

impl Kept {
    /// Whether it should have ended by `then`.
    pub(crate) fn is_old(&self, then: Duration) -> bool {
        self.old_from.is_some_and(|from| from <= then)
    }

    /// Has one that has left a cohort go on by itself.
    pub(crate) fn go_on(self, leaver: Leaver) {
        let tasks = self.exchange.front().tasks().clone();
        tasks.run(self.serve(leaver));
    }

    fn serve(self, leaver: Leaver) -> BoxFuture<'static, ()> {
        let place = leaver.place;
        let opening = Box::pin(async move {
            let config = self.exchange.front().config();
            let joins = !leaver.line.is_tls() && config.streams_together_from > 0;
            let mut socket = self.open(leaver.line, leaver.heard, joins).await;
            socket.stream.get_mut().write_first(leaver.unwritten);
            if let Some(connect) = leaver.connect {
                socket.wait_for(Box::new(connect), true);
            }
            let written = socket.send(None).await;
            (socket, written)
        });
        Box::pin(async move {
            let (mut socket, written) = opening.await;
            let lived = match written {
                Ok(()) => socket.live().await,
                Err(end) => Err(end),
            };
            match lived {
                Ok((way_in, connect)) => way_in.take(Comer {
                    line: socket.stream.into_inner().into_inner(),
                    place,
                    connect: *connect,
                    way: Way::Socket(socket.kept),
                }),
                Err(end) => {
                    let front = Arc::clone(socket.kept.exchange.front());
                    let line = Box::pin(socket.end(end)).await;
                    Box::pin(linger(line, &front)).await;
                    drop(place);
                }
            }
        })
    }

    async fn open<S>(self, stream: S, read: Bytes, joins: bool) -> Box<Socket<S>>
    where
        S: AsyncRead + AsyncWrite + Unpin + Send,
    {
        let limits = &self.exchange.front().config().limits;
        let message_bytes = limits.body_bytes.max(BAYEUX_MESSAGE_BYTES);
        let stream = Watched::new(stream, &read);
        Box::new(Socket {
            stream: server_end(stream, read, message_bytes, BAYEUX_BUFFER_BYTES).await,
            kept: self,
            joins,
            connects: FuturesUnordered::new(),
            answers: None,
            parts: false,
            waiting: VecDeque::new(),
        })
    }
}
