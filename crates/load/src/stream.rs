//! From the bytes of a connection to messages, and what a reader says to get them: the seam between transports and sockets.
//!
//! Invariant: nothing here reads a socket or a clock, and it is all the same how the bytes were cut into reads.

mod bayeux;
mod body;
mod frames;
mod lines;
mod pace;
mod poll;
mod sse;
mod ws;

use std::time::Duration;

use serde::{Deserialize, Serialize};

pub(crate) use body::{field, head_end};

use bayeux::Bayeux;
use frames::Frames;
use lines::Lines;
pub use pace::Pace;
use poll::Poll;
use sse::Sse;
use ws::Ws;

/// By what readers are given messages.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Transport {
    /// Server-Sent Events.
    #[default]
    Sse,
    /// A line of JSON an event.
    Lines,
    /// WebSockets of Halley.
    Ws,
    /// Long polls.
    Poll,
    /// Polls with pauses between them.
    Pull(Pace),
    /// Long polls of nchan.
    NchanPoll,
    /// Long polls of Bayeux; the path's last part but `/` begins the channel's name: `/bayeux#/chat/lobby`.
    Bayeux {
        /// With the extension by which a client confirms what it got.
        confirms: bool,
    },
    /// The same by WebSocket.
    BayeuxSocket {
        /// As there.
        confirms: bool,
    },
}

/// A message that has come.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Found<'a> {
    pub(crate) message: &'a [u8],
    /// Its server says that it may have come before, as it does to clients of Bayeux that confirm nothing.
    pub(crate) may_be_repeated: bool,
}

/// One reader's connection.
#[derive(Debug)]
pub(crate) enum Stream {
    Sse(Sse),
    Lines(Lines),
    Ws(Box<Ws>),
    Poll(Box<Poll>),
    Bayeux(Box<Bayeux>),
}

impl Stream {
    /// A connection on which nothing has come yet, and what its reader says first.
    pub(crate) fn open(transport: Transport, host: &str, path: &str) -> (Self, Vec<u8>) {
        match transport {
            Transport::Sse => (Self::Sse(Sse::default()), Sse::request(host, path)),
            Transport::Lines => (Self::Lines(Lines::default()), Lines::request(host, path)),
            Transport::Ws => (Self::Ws(Box::new(Ws::new())), Frames::request(host, path)),
            Transport::Poll | Transport::Pull(_) | Transport::NchanPoll => {
                let (reader, asks) = match transport {
                    Transport::Poll => Poll::open(host, path, Pace::default()),
                    Transport::Pull(pace) => Poll::open(host, path, pace),
                    _ => Poll::open_nchan(host, path),
                };
                (Self::Poll(Box::new(reader)), asks)
            }
            Transport::Bayeux { confirms } => {
                let (reader, asks) = Bayeux::open(host, path, confirms);
                (Self::Bayeux(Box::new(reader)), asks)
            }
            Transport::BayeuxSocket { confirms } => {
                let (reader, asks) = Bayeux::open_socket(host, path, confirms);
                (Self::Bayeux(Box::new(reader)), asks)
            }
        }
    }

    /// Has a reader that [can](Self::can_come_back) go on by a new connection, behind `cursor` if it has no session; what it says there
    /// first.
    pub(crate) fn come_back(
        &mut self,
        transport: Transport,
        host: &str,
        path: &str,
        cursor: &str,
    ) -> Vec<u8> {
        if let Self::Bayeux(session) = self {
            return session.come_back(host, path);
        }
        let path = path.split('?').next().unwrap_or_default();
        let (stream, asks) = Self::open(transport, host, &format!("{path}?since={cursor}"));
        *self = stream;
        asks
    }

    /// Whether its session is over, so that no connection helps.
    pub(crate) fn is_refused(&self) -> bool {
        matches!(self, Self::Bayeux(session) if session.is_refused())
    }

    /// Whether it would miss nothing by another connection.
    pub(crate) fn can_come_back(&self) -> bool {
        match self {
            Self::Bayeux(session) => session.is_subscribed(),
            _ => !self.cursor().is_empty(),
        }
    }

    /// Takes the next bytes, gives every message that they complete to `found`, and appends to `say` what the reader answers.
    ///
    /// # Errors
    /// A sentence for people: the server refused, or speaks something else.
    pub(crate) fn feed(
        &mut self,
        bytes: &[u8],
        found: &mut impl FnMut(Found<'_>),
        say: &mut Vec<u8>,
    ) -> Result<(), String> {
        let unmarked = &mut |message: &[u8]| {
            found(Found {
                message,
                may_be_repeated: false,
            });
        };
        match self {
            Self::Sse(stream) => stream.feed(bytes, unmarked),
            Self::Lines(stream) => stream.feed(bytes, unmarked),
            Self::Ws(stream) => stream.feed(bytes, unmarked, say),
            Self::Poll(stream) => stream.feed(bytes, unmarked, say),
            Self::Bayeux(stream) => stream.feed(bytes, found, say),
        }
    }

    /// Has the processor fetch what is needed when something has come.
    pub(crate) fn fetch(&self) {
        if let Self::Bayeux(stream) = self {
            stream.fetch();
        }
    }

    /// Where a reader of Halley goes on that comes back; empty where it has none.
    pub(crate) fn cursor(&self) -> &str {
        match self {
            Self::Sse(stream) => stream.cursor(),
            Self::Lines(stream) => stream.cursor(),
            Self::Ws(stream) => stream.cursor(),
            Self::Poll(stream) => stream.cursor(),
            Self::Bayeux(_) => "",
        }
    }

    /// How long this reader stays away now, if it does; then it is to [go on](Self::go_on).
    pub(crate) fn take_pause(&mut self) -> Option<Duration> {
        match self {
            Self::Poll(stream) => stream.take_pause(),
            _ => None,
        }
    }

    /// Appends to `say` what a reader says that comes back.
    pub(crate) fn go_on(&mut self, say: &mut Vec<u8>) {
        if let Self::Poll(stream) = self {
            stream.go_on(say);
        }
    }

    /// Whether what comes next may have waited for this reader to come back.
    pub(crate) fn is_back(&self) -> bool {
        matches!(self, Self::Poll(stream) if stream.is_back())
    }

    /// Whether the server has agreed: from then on this reader gets what is published.
    pub(crate) fn is_open(&self) -> bool {
        match self {
            Self::Sse(stream) => stream.is_open(),
            Self::Lines(stream) => stream.is_open(),
            Self::Ws(stream) => stream.is_open(),
            Self::Poll(stream) => stream.is_open(),
            Self::Bayeux(stream) => stream.is_open(),
        }
    }
}
