//! A connection while it is a cohort's, and its ways in and out.

use std::{net::TcpStream, sync::Arc, time::Duration};

use bytes::Bytes;
use halley_net::{Gathering, Line};
use halley_session::{Connecting, Left};

use crate::{
    carrier::alone::Place,
    endpoint::bayeux::{Connect, Regular},
    front::{Client, HeldConnect, Manner},
    held::{Held, Repeated, Waiting},
};

/// See the module.
pub(super) struct Member {
    pub(super) stream: TcpStream,
    pub(super) client: Client,
    place: Place,
    /// The head of its requests.
    pub(super) repeated: Arc<Repeated<Manner>>,
    pub(super) regular: Regular,
    /// Of one that leaves.
    rest: Option<Box<Rest>>,
}

/// What one that leaves takes along.
enum Rest {
    /// Read, and not looked at.
    Heard(Bytes),
    /// Of its answer.
    Unwritten(Bytes),
    /// Nothing: it has gone.
    Gone,
}

impl Member {
    /// Of a connection with a request that [may join](Held::may_join), and of which nothing else was heard; nothing where its
    /// socket is lost on the way.
    pub(super) fn of(held: Held) -> Option<(Connecting, Self)> {
        let Waiting::Connect(HeldConnect {
            repeated, connect, ..
        }) = held.waiting
        else {
            return None;
        };
        let (connecting, regular) = connect.into_regular()?;
        let member = Self {
            stream: held.line.into_tcp()?.into_std().ok()?,
            client: held.client,
            place: held.place,
            repeated: repeated?,
            regular,
            rest: None,
        };
        Some((connecting, member))
    }

    /// Whether an answer that it is given `now` would have to be another than the usual one.
    pub(super) fn is_unusual(&mut self, now: Duration) -> bool {
        self.client.old_from.is_some_and(|from| from <= now) || !self.regular.may_read(now)
    }

    /// It leaves, and has said this.
    pub(super) fn has_said(&mut self, heard: &[u8]) {
        self.rest = Some(Box::new(Rest::Heard(Bytes::copy_from_slice(heard))));
    }

    /// It leaves, and is still to be told this.
    pub(super) fn lacks(&mut self, rest: &[u8]) {
        self.rest = Some(Box::new(Rest::Unwritten(Bytes::copy_from_slice(rest))));
    }

    /// Its client has gone.
    pub(super) fn has_gone(&mut self) {
        self.rest = Some(Box::new(Rest::Gone));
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
    let stream = match tokio::net::TcpStream::from_std(with.stream) {
        Ok(stream) => stream,
        Err(error) => {
            return tracing::warn!(%error, "a connection cannot be listened to, and is closed");
        }
    };
    let waiting = match connecting {
        Some(connecting) => Waiting::Connect(HeldConnect {
            manner: Arc::clone(&with.repeated.meaning),
            repeated: Some(with.repeated),
            connect: Connect::of_regular(connecting, with.regular, may_return),
        }),
        None => Waiting::Told(Some(with.repeated), unwritten),
    };
    let tasks = with.client.front.tasks().clone();
    let mut held = Held::new(Line::plain(stream), with.client, with.place, waiting);
    held.heard = heard;
    tasks.hold(held);
}
