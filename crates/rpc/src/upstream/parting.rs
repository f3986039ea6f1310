//! Whether an upstream has said that it goes: a node that is shut down does, one that was killed or cut off does not.

use std::{
    io,
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    task::{Context, Poll, ready},
};

use halley_net::Line;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// Bytes before what a frame of HTTP/2 carries (RFC 9113, section 4.1).
const HEAD_BYTES: usize = 9;
/// Type of a GOAWAY frame (section 6.8), which begins with the last stream and an error code.
const GOAWAY: u8 = 7;
const GOAWAY_BYTES: usize = HEAD_BYTES + 8;

/// What the newest connection has said of it.
#[derive(Clone, Debug, Default)]
pub(super) struct Parting(Arc<AtomicBool>);

/// A connection that is listened to.
#[derive(Debug)]
pub(super) struct Watched {
    line: Line,
    frames: Frames,
    parting: Parting,
}

/// The frames that come by.
#[derive(Debug, Default)]
struct Frames {
    /// How the one begins that is read, and how much of that is there.
    beginning: [u8; GOAWAY_BYTES],
    length: usize,
    /// What is still to come of the one before.
    rest: usize,
}

impl Parting {
    /// Listens to a new connection.
    pub(super) fn watch(&self, line: Line) -> Watched {
        self.0.store(false, Relaxed);
        Watched {
            line,
            frames: Frames::default(),
            parting: self.clone(),
        }
    }

    /// The upstream has said so at the end of a stream, which may come before its GOAWAY.
    pub(super) fn note_leaving(&self) {
        self.0.store(true, Relaxed);
    }

    /// Whether the upstream goes, or has gone, in order.
    pub(super) fn is_leaving(&self) -> bool {
        self.0.load(Relaxed)
    }
}

impl Frames {
    /// Whether a GOAWAY without an error is among what ends in `bytes`.
    fn part(&mut self, mut bytes: &[u8]) -> bool {
        let mut parts = false;
        loop {
            let passed = self.rest.min(bytes.len());
            self.rest -= passed;
            let Some((first, behind)) = bytes[passed..].split_first() else {
                return parts;
            };
            bytes = behind;
            self.beginning[self.length] = *first;
            self.length += 1;
            let says_more = self.length > 3 && self.beginning[3] == GOAWAY;
            let wanted = if says_more { GOAWAY_BYTES } else { HEAD_BYTES };
            if self.length == wanted {
                let [high, middle, low, ..] = self.beginning;
                let carried = u32::from_be_bytes([0, high, middle, low]) as usize;
                self.rest = (HEAD_BYTES + carried).saturating_sub(wanted);
                self.length = 0;
                parts |= says_more && self.beginning[HEAD_BYTES + 4..] == [0; 4];
            }
        }
    }
}

impl AsyncRead for Watched {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        ready!(Pin::new(&mut self.line).poll_read(context, buffer))?;
        if self.frames.part(&buffer.filled()[before..]) {
            self.parting.0.store(true, Relaxed);
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Watched {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.line).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.line).poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.line.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.line).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.line).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_goodbye_is_heard_however_it_is_cut_and_an_error_is_none() {
        let settings = [0, 0, 0, 4, 0, 0, 0, 0, 0];
        // What looks like a goodbye is carried by it.
        let data = [&[0, 0, 20, 0, 0, 0, 0, 0, 1][..], &goaway(0)].concat();
        let before = [&settings[..], &data, &settings].concat();
        for (code, parts) in [(0, true), (7, false)] {
            let said = [&before[..], &goaway(code), &settings].concat();
            for size in 1..=said.len() {
                let mut frames = Frames::default();
                let heard = said.chunks(size).map(|bytes| frames.part(bytes));
                assert_eq!(heard.fold(false, |one, other| one | other), parts, "{size}");
            }
        }
        assert!(!Frames::default().part(&before));
    }

    /// With a word of why.
    fn goaway(code: u8) -> Vec<u8> {
        let head = [0, 0, 11, GOAWAY, 0, 0, 0, 0, 0];
        [&head[..], &[0, 0, 0, 9, 0, 0, 0, code], b"why"].concat()
    }
}
