//! The writes of an HTTP/2 connection, joined. Its streams are tasks, and tokio runs the connection right after each of them: so
//! each small message would be a system call here, and wake a thread there.
//!
//! Invariant: bytes leave once and in their order. They wait until their thread next looks at the network, as bytes that come in do:
//! when it has no task to run, and after some dozens of them.

use std::{
    fmt,
    io::{self, IoSlice},
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    task::{Context, Poll, Wake, Waker, ready},
};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::BoxFuture;

/// Bytes that wait, at most.
const JOINED_BYTES_MAX: usize = 64 * 1024;
/// After so many writes in a row that nothing has joined, they leave at once: the pause costs a system call.
const LONE_WRITES_MAX: u64 = 8;
/// One in so many still waits then.
const TRIAL_EVERY: u64 = 64;

/// A stream whose writes wait until the other tasks of the thread have run.
///
/// A flush may complete before they have left. Its task is woken then, and must read or flush again, as that of an HTTP/2
/// connection does whenever it is woken. A shutdown writes everything.
pub struct JoinedWrites<S: AsyncWrite + Unpin> {
    stream: S,
    waiting: Vec<u8>,
    /// How many of them have left.
    written: usize,
    /// From the first byte that waits until they begin to leave.
    pause: Option<Pause>,
    /// Writes since two were joined last.
    lone_writes: u64,
    /// Nothing is written after it: TLS may have taken the bytes of a write that failed.
    failure: Option<io::Error>,
}

/// Lasts until the other tasks have run, however often its own is woken meanwhile.
struct Pause {
    end: Arc<PauseEnd>,
    _yielding: BoxFuture<'static, ()>,
}

struct PauseEnd {
    has_come: AtomicBool,
    task: Waker,
}

impl Wake for PauseEnd {
    fn wake(self: Arc<Self>) {
        self.has_come.store(true, Ordering::Release);
        self.task.wake_by_ref();
    }
}

impl Pause {
    fn begin(task: &Waker) -> Option<Self> {
        let end = Arc::new(PauseEnd {
            has_come: AtomicBool::new(false),
            task: task.clone(),
        });
        let mut yielding = Box::pin(tokio::task::yield_now());
        let waker = Waker::from(Arc::clone(&end));
        let polled = yielding.as_mut().poll(&mut Context::from_waker(&waker));
        polled.is_pending().then(|| Self {
            end,
            _yielding: yielding,
        })
    }

    /// Whether `task` is yet to be woken by its end. A connection moves to another task after its handshake.
    fn will_wake(&self, task: &Waker) -> bool {
        !self.end.has_come.load(Ordering::Acquire) && self.end.task.will_wake(task)
    }
}

impl<S: AsyncWrite + Unpin> JoinedWrites<S> {
    /// Joins the writes to `stream`.
    pub fn new(stream: S) -> Self {
        Self {
            stream,
            waiting: Vec::new(),
            written: 0,
            pause: None,
            lone_writes: 0,
            failure: None,
        }
    }

    /// The stream.
    pub fn get_ref(&self) -> &S {
        &self.stream
    }

    /// The stream, whose writes overtake what waits.
    pub fn get_mut(&mut self) -> &mut S {
        &mut self.stream
    }

    fn is_worth_a_pause(&self) -> bool {
        self.lone_writes <= LONE_WRITES_MAX || self.lone_writes.is_multiple_of(TRIAL_EVERY)
    }

    /// Writes all that waits.
    fn poll_write_waiting(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.pause = None;
        while self.failure.is_none() && self.written < self.waiting.len() {
            let rest = &self.waiting[self.written..];
            match ready!(Pin::new(&mut self.stream).poll_write(context, rest)) {
                Ok(0) => self.failure = Some(io::ErrorKind::WriteZero.into()),
                Ok(count) => self.written += count,
                Err(error) => self.failure = Some(error),
            }
        }
        // A quiet connection keeps no buffer.
        (self.waiting, self.written) = (Vec::new(), 0);
        Poll::Ready(self.check())
    }

    fn check(&self) -> io::Result<()> {
        match &self.failure {
            Some(error) => Err(io::Error::new(error.kind(), error.to_string())),
            None => Ok(()),
        }
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for JoinedWrites<S> {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(context, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.check()?;
        let count: usize = slices.iter().map(|slice| slice.len()).sum();
        if self.waiting.len() + count > JOINED_BYTES_MAX {
            ready!(self.poll_write_waiting(context))?;
        }
        if self.waiting.is_empty() {
            self.lone_writes += 1;
            if count > JOINED_BYTES_MAX || !self.is_worth_a_pause() {
                return Pin::new(&mut self.stream).poll_write_vectored(context, slices);
            }
            self.pause = Pause::begin(context.waker());
        } else {
            self.lone_writes = 0;
        }
        self.waiting.reserve(count);
        for slice in slices {
            self.waiting.extend_from_slice(slice);
        }
        Poll::Ready(Ok(count))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let pause = self.pause.as_ref();
        if pause.is_some_and(|pause| pause.will_wake(context.waker())) {
            return Poll::Ready(Ok(()));
        }
        ready!(self.poll_write_waiting(context))?;
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_write_waiting(context))?;
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncRead for JoinedWrites<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if !self.waiting.is_empty()
            && let Poll::Ready(Err(error)) = self.as_mut().poll_flush(context)
        {
            // What the other side said before it hung up is still to be read.
            self.failure = Some(error);
        }
        Pin::new(&mut self.stream).poll_read(context, buffer)
    }
}

impl<S: AsyncWrite + Unpin> Drop for JoinedWrites<S> {
    fn drop(&mut self) {
        // As far as the socket has room for it: nobody waits.
        let _gone_already = self.poll_write_waiting(&mut Context::from_waker(Waker::noop()));
    }
}

impl<S: AsyncWrite + Unpin + fmt::Debug> fmt::Debug for JoinedWrites<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.stream.fmt(f)
    }
}

#[cfg(test)]
mod tests;
