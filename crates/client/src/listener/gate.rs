//! A connection that lets no request out before its listener has begun HTTP/2.
//!
//! Invariant: until then only the client's own preface and settings leave. An HTTP/2 server speaks first, and in TLS 1.3 it
//! does so after it has looked at the client's certificate: whatever fails earlier cannot have carried out anything.

use std::{
    fmt, io,
    pin::Pin,
    task::{Context, Poll, Waker, ready},
    time::Duration,
};

use halley_env::JoinedWrites;
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    time::{Sleep, sleep},
};

use super::{Listener, Mismatch};

/// What a client of HTTP/2 begins with, in bytes.
const PREFACE: usize = 24;
/// Bytes before the payload of a frame; the first three are its length.
const FRAME_HEAD: usize = 9;
/// How many of the listener's bytes tell what it speaks.
const TELLING: usize = 4;

/// A TCP or TLS stream.
pub(super) trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Stream for S {}

/// One connection.
pub(crate) struct Gate {
    stream: JoinedWrites<Box<dyn Stream>>,
    listener: Listener,
    /// Calls that were given up before; one more, and something may wait here of which it was said that it was never sent.
    given_up: u64,
    is_open: bool,
    /// The first bytes of the listener, as far as they have come.
    heard: Vec<u8>,
    /// Preface and head of the settings, as far as they have left.
    begun: Vec<u8>,
    /// Bytes that have left.
    sent: usize,
    waits: Option<Waker>,
    /// When the listener must have begun. Without it a connection whose client is gone would wait for ever to say so.
    latest: Pin<Box<Sleep>>,
}

impl fmt::Debug for Gate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Gate")
            .field("is_open", &self.is_open)
            .finish_non_exhaustive()
    }
}

impl Gate {
    /// A closed one; its listener has `within` to begin.
    pub(super) fn new(stream: Box<dyn Stream>, listener: Listener, within: Duration) -> Self {
        Self {
            stream: JoinedWrites::new(stream),
            given_up: listener.given_up(),
            listener,
            is_open: false,
            heard: Vec::new(),
            begun: Vec::new(),
            sent: 0,
            waits: None,
            latest: Box::pin(sleep(within)),
        }
    }

    /// Fails once the listener is late.
    fn poll_late<T>(&mut self, context: &mut Context<'_>) -> Poll<io::Result<T>> {
        ready!(self.latest.as_mut().poll(context));
        let late = "it takes connections, and does not answer";
        Poll::Ready(Err(io::Error::new(io::ErrorKind::TimedOut, late)))
    }

    /// How many more bytes may leave before the listener speaks: up to the end of the client's settings.
    fn room(&self) -> usize {
        let until = match self.begun.get(PREFACE..PREFACE + 3) {
            Some([high, middle, low]) if self.begun.len() == PREFACE + FRAME_HEAD => {
                let payload = u32::from_be_bytes([0, *high, *middle, *low]);
                PREFACE + FRAME_HEAD + usize::try_from(payload).unwrap_or_default()
            }
            _ => PREFACE + FRAME_HEAD,
        };
        until - self.sent
    }

    /// Judges the first bytes, and opens for a listener that begins HTTP/2.
    fn hear(&mut self, bytes: &[u8]) -> io::Result<()> {
        if bytes.is_empty() {
            return Err(self.refuse(Mismatch::HangsUp));
        }
        let missing = TELLING - self.heard.len();
        self.heard.extend(bytes.iter().take(missing));
        if let Some(mismatch) = Mismatch::of_first_bytes(&self.heard) {
            return Err(self.refuse(mismatch));
        }
        if self.heard.len() == TELLING {
            if !self.listener.opens(self.given_up) {
                let late = "it has begun after a call was given up";
                return Err(io::Error::new(io::ErrorKind::TimedOut, late));
            }
            self.is_open = true;
            if let Some(waker) = self.waits.take() {
                waker.wake();
            }
        }
        Ok(())
    }

    fn refuse(&self, mismatch: Mismatch) -> io::Error {
        self.listener.is_no_match(mismatch);
        io::Error::other(mismatch)
    }
}

impl AsyncRead for Gate {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        let before = buffer.filled().len();
        let read = Pin::new(&mut this.stream).poll_read(context, buffer);
        if this.is_open {
            return read;
        }
        let Poll::Ready(read) = read else {
            return this.poll_late(context);
        };
        if let Err(error) = read {
            let mismatch = Mismatch::of_tls(&error).unwrap_or(Mismatch::HangsUp);
            this.listener.is_no_match(mismatch);
            return Poll::Ready(Err(error));
        }
        Poll::Ready(this.hear(&buffer.filled()[before..]))
    }
}

impl AsyncWrite for Gate {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        if this.is_open {
            return Pin::new(&mut this.stream).poll_write(context, bytes);
        }
        let room = this.room().min(bytes.len());
        if room == 0 && !bytes.is_empty() {
            this.waits = Some(context.waker().clone());
            return this.poll_late(context);
        }
        // Not joined, so that a failure shows here.
        let written = ready!(Pin::new(this.stream.get_mut()).poll_write(context, &bytes[..room]));
        let Ok(written) = written else {
            // What the listener said before it hung up is still to be read, and says more.
            this.waits = Some(context.waker().clone());
            return this.poll_late(context);
        };
        let missing = (PREFACE + FRAME_HEAD) - this.begun.len();
        this.begun.extend(bytes[..written].iter().take(missing));
        this.sent += written;
        Poll::Ready(Ok(written))
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffers: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        if self.is_open {
            return Pin::new(&mut self.get_mut().stream).poll_write_vectored(context, buffers);
        }
        let first = buffers.iter().find(|buffer| !buffer.is_empty());
        self.poll_write(context, first.map_or(&[][..], |buffer| &**buffer))
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().stream).poll_flush(context)
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().stream).poll_shutdown(context)
    }
}
