//! A connection that its listener can cut.
//!
//! tonic runs connections on tasks of its own; this is how whoever stops the listener still ends them.

use std::{
    fmt, io,
    pin::Pin,
    task::{Context, Poll},
};

use halley_env::{BoxFuture, JoinedWrites};
use halley_net::{Line, Seat};
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    time::{Sleep, sleep},
};
use tonic::transport::server::{Connected, TcpConnectInfo};

use crate::{
    limits,
    listening::{Entered, PREFACE},
};

/// A connection until `cut` completes, a broken one from then on.
pub(crate) struct Socket {
    line: JoinedWrites<Line>,
    cut: BoxFuture<'static, ()>,
    is_cut: bool,
    /// Its place among the connections of its listener.
    _place: (Seat, Option<Entered>),
    /// What it has not yet said of what every client begins with, in bytes, and how long it may take to.
    unsaid: usize,
    patience: Option<Pin<Box<Sleep>>>,
}

impl Socket {
    pub(crate) fn new(
        line: Line,
        place: (Seat, Option<Entered>),
        cut: BoxFuture<'static, ()>,
    ) -> Self {
        Self {
            line: JoinedWrites::new(line),
            cut,
            is_cut: false,
            _place: place,
            unsaid: PREFACE.len(),
            patience: Some(Box::pin(sleep(limits::SPEAKS_WITHIN))),
        }
    }

    /// Whether it has taken too long to begin; if not, this task is woken when it has.
    fn poll_silent(&mut self, context: &mut Context<'_>) -> bool {
        let patience = self.patience.as_mut();
        patience.is_some_and(|patience| patience.as_mut().poll(context).is_ready())
    }

    /// It has said so many bytes.
    fn note_heard(&mut self, count: usize) {
        self.unsaid = self.unsaid.saturating_sub(count);
        if self.unsaid == 0 {
            self.patience = None;
        }
    }

    /// Whether it was cut; if not, this task is woken when it is.
    fn poll_cut(&mut self, context: &mut Context<'_>) -> bool {
        if !self.is_cut {
            self.is_cut = self.cut.as_mut().poll(context).is_ready();
        }
        self.is_cut
    }

    /// `polled`, which waits for the other side only until it is cut.
    fn until_cut(
        &mut self,
        polled: Poll<io::Result<()>>,
        context: &mut Context<'_>,
    ) -> Poll<io::Result<()>> {
        match polled {
            Poll::Pending if self.poll_cut(context) => Poll::Ready(Err(aborted())),
            polled => polled,
        }
    }
}

fn aborted() -> io::Error {
    io::Error::new(io::ErrorKind::ConnectionAborted, "this listener has ended")
}

impl fmt::Debug for Socket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.line.fmt(f)
    }
}

impl Connected for Socket {
    type ConnectInfo = TcpConnectInfo;

    fn connect_info(&self) -> TcpConnectInfo {
        self.line.get_ref().tcp().connect_info()
    }
}

impl AsyncRead for Socket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.poll_cut(context) {
            return Poll::Ready(Err(aborted()));
        }
        if self.poll_silent(context) {
            return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
        }
        let before = buffer.filled().len();
        let read = Pin::new(&mut self.line).poll_read(context, buffer);
        self.note_heard(buffer.filled().len() - before);
        read
    }
}

impl AsyncWrite for Socket {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        if self.poll_cut(context) {
            return Poll::Ready(Err(aborted()));
        }
        Pin::new(&mut self.line).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        if self.poll_cut(context) {
            return Poll::Ready(Err(aborted()));
        }
        Pin::new(&mut self.line).poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.line.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let flushed = Pin::new(&mut self.line).poll_flush(context);
        self.until_cut(flushed, context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let ended = Pin::new(&mut self.line).poll_shutdown(context);
        self.until_cut(ended, context)
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;
    use halley_net::Seats;
    use tokio::{
        io::AsyncWriteExt as _,
        net::{TcpListener, TcpStream},
        sync::oneshot,
        task::unconstrained,
    };

    use super::*;

    #[tokio::test]
    async fn a_cut_ends_the_wait_for_a_client_that_reads_nothing() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let _client = TcpStream::connect(listener.local_addr().unwrap()).await;
        let line = Line::plain(listener.accept().await.unwrap().0);
        let (cutter, cut) = oneshot::channel::<()>();
        let mut socket = Socket::new(line, (Seats::new(1).take(), None), cut.map(drop).boxed());
        while let Some(written) = unconstrained(socket.write(&[0; 1_000])).now_or_never() {
            written.unwrap();
        }
        assert!(socket.flush().now_or_never().is_none());
        drop(cutter);
        for ended in [
            socket.flush().now_or_never(),
            socket.shutdown().now_or_never(),
        ] {
            let error = ended.expect("it waits no more").unwrap_err();
            assert_eq!(error.kind(), io::ErrorKind::ConnectionAborted);
        }
    }
}
