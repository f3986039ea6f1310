//! Streams of HTTP/1.1 in cohorts: nothing that their readers say counts.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use halley_auth::Lease;
use halley_hub::{Delivery, Found, Leaver, Numbered, Subscription, Written};
use halley_net::Line;
use halley_wire::{chunk::chunk, framing::Framing};
use tokio::net::TcpStream;

use super::{
    Cohorts, Known,
    ears::{Ear, Ears},
    kind::Kind,
};
use crate::{
    carrier::{
        alone::{Alone, Place},
        streamed::Reader,
    },
    endpoint::stream::Transport,
    frame::{Encoded, encode},
    front::Front,
    limits::{ALONE_TIME, DISCARDED_BYTES, SPOKE_LATELY},
    meters::{self, Held, Meters},
};

/// Streams whose frames look the same.
#[derive(Debug)]
pub(crate) struct Streams {
    transport: Transport,
    framing: Arc<dyn Framing>,
}

#[derive(Debug)]
pub(crate) struct Member {
    stream: TcpStream,
    held: Held,
    place: Place,
    /// When it should end because of its age.
    old_from: Option<Duration>,
    /// How long it may be told anything, where that has an end.
    lease: Option<Box<Lease>>,
}

impl Numbered for Member {}

impl Member {
    /// Whether the client has gone; what it says is discarded. Asks the system only where it has reported something.
    fn has_gone(&mut self) -> bool {
        let mut discarded = [0; DISCARDED_BYTES];
        match self.stream.try_read(&mut discarded) {
            Ok(count) => count == 0,
            Err(error) => error.kind() != std::io::ErrorKind::WouldBlock,
        }
    }
}

/// Writes what is taken at once.
pub(crate) fn write(stream: &TcpStream, frame: &[u8]) -> Written {
    match stream.try_write(frame) {
        Ok(count) => Written::Bytes(count),
        Err(error) if error.kind() == std::io::ErrorKind::WouldBlock => Written::Bytes(0),
        Err(_) => Written::Gone,
    }
}

impl Kind for Streams {
    type Form = &'static str;
    type Alone = Box<Alone>;
    type Member = Member;

    fn all(cohorts: &Cohorts) -> &Known<Self> {
        &cohorts.streams
    }

    fn parts(alone: &mut Box<Alone>) -> (&Arc<Front>, &mut Subscription) {
        (&alone.reader.front, &mut alone.reader.subscription)
    }

    fn may_join(alone: &Box<Alone>, forced: bool) -> bool {
        !alone.line.is_tls()
            && alone.reader.is_like_others()
            && alone.reader.quiet() < SPOKE_LATELY
            && (forced || alone.until <= alone.reader.front.env().clock.monotonic())
    }

    fn is_revoked(alone: &mut Box<Alone>) -> bool {
        let lease = alone.reader.lease.as_deref_mut();
        lease.is_some_and(Lease::is_revoked)
    }

    fn form(alone: &Box<Alone>) -> &'static str {
        alone.reader.framing.form()
    }

    fn like(alone: &Box<Alone>) -> (Self, Duration) {
        let kind = Self {
            transport: alone.reader.transport,
            framing: Arc::clone(&alone.reader.framing),
        };
        (kind, alone.reader.spoke)
    }

    fn new_since(alone: &Box<Alone>) -> Option<Duration> {
        alone.reader.is_new().then_some(alone.reader.spoke)
    }

    fn member(&self, alone: Box<Alone>, _ears: &Arc<Ears>) -> (Member, Subscription) {
        let stream = alone.line.into_tcp().expect("only plain text is asked for");
        let Reader {
            held,
            subscription,
            old_from,
            lease,
            ..
        } = alone.reader;
        let member = Member {
            stream,
            held,
            place: alone.place,
            old_from,
            lease,
        };
        (member, subscription)
    }

    fn say(&self, deliveries: &[Delivery]) -> Encoded {
        encode(deliveries, self.framing.as_ref(), true)
    }

    fn sign_of_life(&self, cursor: &str) -> Bytes {
        chunk(&[self.framing.progress(cursor)])
    }

    fn counted<'a>(&self, meters: &'a Meters) -> &'a meters::Transport {
        meters.streamed(self.transport)
    }

    fn write(&self, member: &mut Member, frame: &[u8]) -> Written {
        match member.has_gone() {
            true => Written::Gone,
            false => write(&member.stream, frame),
        }
    }

    fn look(&self, member: &mut Member, now: Duration) -> Found {
        if member.has_gone() {
            return Found::Gone;
        }
        let is_old = member.old_from.is_some_and(|from| from <= now);
        let lease = member.lease.as_mut();
        match is_old || lease.is_some_and(|lease| !lease.lasts(now)) {
            true => Found::Leaves,
            false => Found::Here,
        }
    }

    fn hear(&self, _member: &mut Member, _ear: &Arc<Ear>) -> Found {
        Found::Here
    }

    fn release(&self, front: &Arc<Front>, leaver: Leaver<Member>, spoke: Duration) {
        let Member {
            stream,
            held,
            place,
            old_from,
            lease,
        } = leaver.member;
        let parts = (self.transport, Arc::clone(&self.framing), held);
        let mut reader = Reader::resumed(front, leaver.subscription, parts, spoke);
        reader.old_from = old_from;
        let reader = reader.leased(lease);
        let alone = Box::new(Alone {
            line: Line::plain(stream),
            place,
            reader,
            rest: leaver.rest,
            until: front.env().clock.monotonic() + ALONE_TIME,
        });
        front.tasks().spawn(alone.serve());
    }
}
