//! Frames of WebSockets (RFC 6455, 5.2) beside tungstenite, which serves one socket at a time.
//!
//! Invariant: what others take over begins between two messages, either way.

use std::{
    io::{self, Cursor, IoSlice},
    pin::Pin,
    task::{Context, Poll, ready},
};

use bytes::Bytes;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_tungstenite::tungstenite::protocol::frame::{
    Frame, FrameHeader,
    coding::{Control, Data, OpCode},
};

/// Bytes of the longest head of a frame.
const HEAD_MAX: usize = 14;

/// Appends a message to the client as one frame.
pub(crate) fn text(message: &[u8], frames: &mut Vec<u8>) {
    text_of(&[message], frames);
}

/// The same of one in parts.
pub(crate) fn text_of(parts: &[&[u8]], frames: &mut Vec<u8>) {
    let head = FrameHeader {
        opcode: OpCode::Data(Data::Text),
        ..FrameHeader::default()
    };
    let length = parts.iter().map(|part| part.len() as u64).sum();
    head.format(length, frames).expect("memory takes it");
    parts.iter().for_each(|part| frames.extend_from_slice(part));
}

/// Appends a ping.
pub(crate) fn ping(frames: &mut Vec<u8>) {
    let ping = Frame::ping(Vec::new());
    ping.format(frames).expect("memory takes it");
}

/// Whether all of `said` by a client are answers to pings.
pub(crate) fn are_pongs(mut said: &[u8]) -> bool {
    while !said.is_empty() {
        let mut head = Cursor::new(said);
        let Ok(Some((frame, length))) = FrameHeader::parse(&mut head) else {
            return false;
        };
        let end = head.position().saturating_add(length);
        let is_pong = frame.opcode == OpCode::Control(Control::Pong)
            && frame.is_final
            && frame.mask.is_some()
            && !(frame.rsv1 || frame.rsv2 || frame.rsv3);
        let rest = usize::try_from(end).ok().and_then(|end| said.get(end..));
        match rest.filter(|_| is_pong) {
            Some(rest) => said = rest,
            None => return false,
        }
    }
    true
}

/// The message of text that is all of `said` by a client, if that is one frame; it is unmasked into `room`.
pub(crate) fn message<'a>(said: &[u8], room: &'a mut Vec<u8>) -> Option<&'a [u8]> {
    let mut head = Cursor::new(said);
    let (frame, length) = FrameHeader::parse(&mut head).ok()??;
    let masked = said.get(usize::try_from(head.position()).ok()?..)?;
    let is_whole = frame.opcode == OpCode::Data(Data::Text)
        && frame.is_final
        && !(frame.rsv1 || frame.rsv2 || frame.rsv3)
        && masked.len() as u64 == length;
    let mask = frame.mask.filter(|_| is_whole)?;
    masked.clone_into(room);
    let (words, rest) = room.as_chunks_mut();
    for word in words {
        *word = (u32::from_ne_bytes(*word) ^ u32::from_ne_bytes(mask)).to_ne_bytes();
    }
    rest.iter_mut()
        .zip(mask)
        .for_each(|(byte, mask)| *byte ^= mask);
    Some(room)
}

/// Where among a client's frames its bytes have come to.
#[derive(Debug, Default)]
struct Place {
    head: [u8; HEAD_MAX],
    /// Bytes of a head that are there.
    headed: usize,
    /// Bytes that are left of a frame.
    left: u64,
    /// A message goes on in the next frame.
    is_open: bool,
    /// These are no frames.
    is_broken: bool,
    /// One of them closes the socket.
    closes: bool,
}

impl Place {
    fn read(&mut self, mut said: &[u8]) {
        while let [first, rest @ ..] = said {
            if self.is_broken {
                return;
            }
            if self.left > 0 {
                let taken = usize::try_from(self.left).unwrap_or(usize::MAX);
                let taken = taken.min(said.len());
                self.left -= taken as u64;
                said = &said[taken..];
                continue;
            }
            self.head[self.headed] = *first;
            self.headed += 1;
            said = rest;
            match FrameHeader::parse(&mut Cursor::new(&self.head[..self.headed])) {
                Ok(Some((frame, length))) => {
                    (self.headed, self.left) = (0, length);
                    self.closes |= frame.opcode == OpCode::Control(Control::Close);
                    if matches!(frame.opcode, OpCode::Data(_)) {
                        self.is_open = !frame.is_final;
                    }
                }
                Ok(None) if self.headed < HEAD_MAX => {}
                Ok(None) | Err(_) => self.is_broken = true,
            }
        }
    }

    fn is_between(&self) -> bool {
        self.headed == 0 && self.left == 0 && !self.is_open && !self.is_broken
    }
}

/// A stream that knows whether a message of its client is under way, and ends what others have begun to write.
#[derive(Debug)]
pub(crate) struct Watched<S> {
    stream: S,
    place: Place,
    first: Bytes,
}

impl<S> Watched<S> {
    /// One of which `read` was read already.
    pub(crate) fn new(stream: S, read: &[u8]) -> Self {
        let mut place = Place::default();
        place.read(read);
        Self {
            stream,
            place,
            first: Bytes::new(),
        }
    }

    /// Writes this before anything else.
    pub(crate) fn write_first(&mut self, first: Bytes) {
        self.first = first;
    }

    /// Whether all that was read of it are whole messages.
    pub(crate) fn is_between(&self) -> bool {
        self.place.is_between()
    }

    /// Whether its client has begun to close it: no message may follow the answer to that.
    pub(crate) fn closes(&self) -> bool {
        self.place.closes
    }

    pub(crate) fn into_inner(self) -> S {
        self.stream
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Watched<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        ready!(Pin::new(&mut self.stream).poll_read(cx, buffer))?;
        self.place.read(&buffer.filled()[before..]);
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> Watched<S> {
    fn poll_first(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.first.is_empty() {
            let written = ready!(Pin::new(&mut self.stream).poll_write(cx, &self.first))?;
            if written == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
            // Unlike `advance`, this frees the bytes with the last of them.
            self.first = self.first.slice(written..);
        }
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Watched<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        ready!(self.poll_first(cx))?;
        Pin::new(&mut self.stream).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        ready!(self.poll_first(cx))?;
        Pin::new(&mut self.stream).poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_first(cx))?;
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A client's frame.
    fn frame(opcode: OpCode, is_final: bool, length: usize) -> Vec<u8> {
        let head = FrameHeader {
            is_final,
            opcode,
            mask: Some([1, 2, 3, 4]),
            ..FrameHeader::default()
        };
        let mut bytes = Vec::new();
        head.format(length as u64, &mut bytes).expect("a frame");
        bytes.resize(bytes.len() + length, 7);
        bytes
    }

    #[test]
    fn a_place_is_between_messages_only_where_they_end() {
        let (text, more) = (OpCode::Data(Data::Text), OpCode::Data(Data::Continue));
        let ping = OpCode::Control(Control::Ping);
        let all = [
            (frame(text, true, 0), true),
            (frame(text, true, 125), true),
            (frame(text, false, 126), false),
            (frame(ping, true, 4), false),
            (frame(more, false, 3), false),
            (frame(more, true, 70_000), true),
            (frame(ping, true, 0), true),
        ];
        for step in [1, 2, 3, 5, 1_000, usize::MAX] {
            let mut place = Place::default();
            for (bytes, is_between) in &all {
                let (last, rest) = bytes.split_last().expect("a frame has a head");
                for part in rest.chunks(step) {
                    place.read(part);
                    assert!(!place.is_between());
                }
                place.read(&[*last]);
                assert_eq!(place.is_between(), *is_between, "{bytes:?}");
            }
        }
    }

    #[test]
    fn what_is_no_frame_is_no_place_to_go_on_from() {
        let mut place = Place::default();
        place.read(&[0x8f; 40]);
        place.read(&frame(OpCode::Data(Data::Text), true, 3));
        assert!(!place.is_between());
    }

    #[test]
    fn pongs_are_told_from_everything_else() {
        let pong = frame(OpCode::Control(Control::Pong), true, 0);
        let long = frame(OpCode::Control(Control::Pong), true, 9);
        assert!(are_pongs(&pong));
        assert!(are_pongs(&[&pong[..], &long, &pong].concat()));
        assert!(!are_pongs(&long[..long.len() - 1]));
        assert!(!are_pongs(&pong[..1]));
        let ping = frame(OpCode::Control(Control::Ping), true, 0);
        assert!(!are_pongs(&[pong, ping].concat()));
    }

    #[test]
    fn only_a_whole_text_by_itself_is_a_message() {
        let text = OpCode::Data(Data::Text);
        let read = |said: &[u8]| message(said, &mut Vec::new()).map(<[u8]>::to_vec);
        let whole = frame(text, true, 5);
        assert_eq!(read(&whole), Some(vec![6, 5, 4, 3, 6]));
        for length in (0..9).chain([200]) {
            let unmasked = [6, 5, 4, 3].into_iter().cycle().take(length).collect();
            assert_eq!(read(&frame(text, true, length)), Some(unmasked));
        }
        for other in [
            whole[..whole.len() - 1].to_vec(),
            whole.repeat(2),
            frame(text, false, 5),
            frame(OpCode::Data(Data::Binary), true, 5),
            b"\x81\x02{}".to_vec(),
            [&[0xc1], &whole[1..]].concat(),
        ] {
            assert_eq!(read(&other), None, "{other:?}");
        }
    }

    #[test]
    fn frames_are_written_as_browsers_read_them() {
        let mut frames = Vec::new();
        text(b"{}", &mut frames);
        ping(&mut frames);
        assert_eq!(frames, b"\x81\x02{}\x89\x00");
        let mut long = Vec::new();
        text(&[b'a'; 300], &mut long);
        assert_eq!(&long[..5], b"\x81\x7e\x01\x2ca");
    }
}
