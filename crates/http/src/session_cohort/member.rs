//! A connection while it is a cohort's, and its ways in and out.

use std::{hint::black_box, net::TcpStream, os::fd::AsRawFd as _, time::Duration};

use bytes::Bytes;
use halley_net::{Gathering, Line};
use halley_session::{Connecting, Left};

use crate::{
    carrier::{alone::Place, bayeux::Kept},
    endpoint::bayeux::{Connect, Regular},
    held::Polls,
    limits::ALONE_REQUESTS,
};

/// By what its client asks.
pub(crate) enum Way {
    Polls(Polls),
    Socket(Kept),
}

/// A plain connection with a request that was [offered](Connect::offer), of which nothing else was heard.
pub(crate) struct Comer {
    pub(crate) line: Line,
    pub(crate) place: Place,
    pub(crate) connect: Connect,
    pub(crate) way: Way,
}

/// One that goes on by itself.
pub(crate) struct Leaver {
    pub(crate) line: Line,
    pub(crate) place: Place,
    /// Its request, if that is still to be answered.
    pub(crate) connect: Option<Connect>,
    /// Read, and not looked at.
    pub(crate) heard: Bytes,
    /// To be written before anything else.
    pub(crate) unwritten: Bytes,
}

/// See the module.
pub(super) struct Member {
    pub(super) stream: TcpStream,
    place: Place,
    pub(super) way: Way,
    pub(super) regular: Regular,
    /// Of one that leaves.
    rest: Option<Box<Rest>>,
}

/// What one that leaves takes along.
enum Rest {
    Heard(Bytes),
    Unwritten(Bytes),
    /// Nothing: it has gone.
    Gone,
}

impl Way {
    /// For some requests it joins no cohort.
    pub(super) fn stay_alone(&mut self) {
        match self {
            Self::Polls(polls) => polls.client.alone = ALONE_REQUESTS,
            Self::Socket(kept) => kept.exchange.stay_alone(),
        }
    }

    fn go_on(self, leaver: Leaver) {
        match self {
            Self::Polls(polls) => polls.go_on(leaver),
            Self::Socket(kept) => {
                let tasks = kept.exchange.front().tasks().clone();
                tasks.run(super::sockets::go_on(kept, leaver));
            }
        }
    }
}

impl Comer {
    /// Has it go on by itself.
    pub(super) fn go_on(self) {
        self.way.go_on(Leaver {
            line: self.line,
            place: self.place,
            connect: Some(self.connect),
            heard: Bytes::new(),
            unwritten: Bytes::new(),
        });
    }

    /// Nothing where its socket is lost on the way.
    pub(super) fn into_member(self) -> Option<(Connecting, Member)> {
        let (connecting, regular) = self.connect.into_regular()?;
        let member = Member {
            stream: self.line.into_tcp()?.into_std().ok()?,
            place: self.place,
            way: self.way,
            regular,
            rest: None,
        };
        Some((connecting, member))
    }
}

impl Member {
    /// Has the processor fetch its parts; see [`halley_session::Cohort::fetch`].
    pub(super) fn fetch(&self) {
        let way = match &self.way {
            Way::Polls(polls) => polls.client.old_from.is_some(),
            Way::Socket(kept) => kept.signs.is_old(Duration::ZERO),
        };
        black_box((self.stream.as_raw_fd(), way));
        self.regular.fetch();
    }

    /// Whether an answer that it is given `now` would have to be another than the usual one.
    pub(super) fn is_unusual(&mut self, now: Duration) -> bool {
        let is_old = match &self.way {
            Way::Polls(polls) => polls.client.old_from.is_some_and(|from| from <= now),
            Way::Socket(kept) => kept.signs.is_old(now),
        };
        is_old || !self.regular.may_read(now)
    }

    /// Writes `now` what is taken at once; `false` where that is not all, and it has to leave.
    #[inline]
    pub(super) fn write(&mut self, bytes: &[u8], now: Duration) -> bool {
        if let Way::Socket(kept) = &mut self.way {
            kept.signs.note_spoke(now);
        }
        // Of an error it learns again by itself, and reads what its client has said before.
        let count = halley_net::send(&self.stream, bytes).unwrap_or(0);
        if count == bytes.len() {
            return true;
        }
        self.rest = Some(Box::new(Rest::Unwritten(Bytes::copy_from_slice(
            &bytes[count..],
        ))));
        self.way.stay_alone();
        false
    }

    /// It leaves, and has said this; nothing where its client has gone.
    pub(super) fn has_said(&mut self, heard: &[u8]) {
        self.rest = Some(Box::new(match heard {
            [] => Rest::Gone,
            heard => Rest::Heard(Bytes::copy_from_slice(heard)),
        }));
    }
}

/// Has one that has left go on by itself.
pub(super) fn go_on(left: Left<Member>, gathering: &Gathering) {
    let Left {
        connecting,
        may_return,
        with,
    } = left;
    let (heard, unwritten) = match with.rest.map(|rest| *rest) {
        Some(Rest::Gone) => return,
        Some(Rest::Heard(heard)) => (heard, Bytes::new()),
        Some(Rest::Unwritten(rest)) => (Bytes::new(), rest),
        None => (Bytes::new(), Bytes::new()),
    };
    gathering.remove(&with.stream);
    let line = match tokio::net::TcpStream::from_std(with.stream) {
        Ok(stream) => Line::plain(stream),
        Err(error) => {
            return tracing::warn!(%error, "a connection cannot be listened to, and is closed");
        }
    };
    let connect = |connecting| Connect::of_regular(connecting, with.regular, may_return);
    with.way.go_on(Leaver {
        line,
        place: with.place,
        connect: connecting.map(connect),
        heard,
        unwritten,
    });
}
