//! WebSockets in cohorts: a socket that only reads one subscription is told what others are told, and is heard all the same.
//!
//! Invariant: whoever says anything but an answer to a ping goes on by itself, with every byte that it has said.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering::Relaxed},
    },
    task::{Context, Waker},
    time::Duration,
};

use bytes::Bytes;
use halley_auth::Who;
use halley_hub::{Delivery, Found, Leaver, Numbered, Subscription, Written};
use halley_log::quotas::Counted;
use halley_net::Line;
use halley_wire::{
    limits::SOCKET_QUIET_MAX,
    socket::{self, Id},
};
use tokio::net::TcpStream;

use super::{Socket, alone::Alone, frames, opening::Leased, readings::told};
use crate::{
    carrier::{
        alone::Place,
        cohort::{Cohorts, Ear, Ears, Kind, Known, write},
    },
    frame::Encoded,
    front::Front,
    limits::{ALONE_TIME, DISCARDED_BYTES, SPOKE_LATELY},
    meters::{self, Held, Meters},
};

/// Sockets that know what they read by the same number.
#[derive(Debug)]
pub(crate) struct Sockets {
    id: Id,
    /// Pings so far.
    pings: AtomicU32,
}

/// One of them.
pub(crate) struct Member {
    stream: TcpStream,
    ear: Arc<Ear>,
    /// What came that others cannot answer.
    said: Bytes,
    /// The last ping that it answered, or that was before it.
    answered: u32,
    who: Who,
    held: Held,
    place: Place,
    /// When it should end because of its age.
    old_from: Option<Duration>,
    /// How long it may be told anything, where that has an end.
    lease: Leased,
    counted: Option<Box<Counted>>,
}

impl Numbered for Member {
    fn number(&mut self, number: usize) {
        self.ear.set_number(number);
    }
}

impl Member {
    /// Reads what has come, and has the ear told of what comes next.
    fn listen(&mut self, pings: u32) -> Found {
        let waker = Waker::from(Arc::clone(&self.ear));
        let mut cx = Context::from_waker(&waker);
        loop {
            let mut said = [0; DISCARDED_BYTES];
            match self.stream.try_read(&mut said) {
                Ok(0) => return Found::Gone,
                // Who sends pongs by the dozen is heard by himself.
                Ok(count) if count < said.len() && frames::are_pongs(&said[..count]) => {
                    self.answered = pings
                }
                Ok(count) => {
                    self.said = Bytes::copy_from_slice(&said[..count]);
                    return Found::Leaves;
                }
                Err(error) if error.kind() == std::io::ErrorKind::WouldBlock => {}
                Err(_) => return Found::Gone,
            }
            if self.stream.poll_read_ready(&mut cx).is_pending() {
                return Found::Here;
            }
        }
    }
}

impl Kind for Sockets {
    type Form = Id;
    type Alone = Box<Alone>;
    type Member = Member;

    fn all(cohorts: &Cohorts) -> &Known<Self> {
        &cohorts.sockets
    }

    fn parts(alone: &mut Box<Alone>) -> (&Arc<Front>, &mut Subscription) {
        let Socket {
            front, readings, ..
        } = &mut alone.socket;
        (front, &mut readings.only_mut().1.subscription)
    }

    fn may_join(alone: &Box<Alone>, forced: bool) -> bool {
        let socket = &alone.socket;
        let now = socket.front.env().clock.monotonic();
        socket.readings.is_idle()
            && now.saturating_sub(socket.spoke) < SPOKE_LATELY
            && (forced || alone.until <= now)
    }

    fn is_revoked(alone: &mut Box<Alone>) -> bool {
        let socket = &mut alone.socket;
        let right = &mut socket.readings.only_mut().1.right;
        right.is_revoked(socket.front.access(), &socket.who.caller)
    }

    fn form(alone: &Box<Alone>) -> Id {
        alone.socket.readings.only().0
    }

    fn like(alone: &Box<Alone>) -> (Self, Duration) {
        let kind = Self {
            id: Self::form(alone),
            pings: AtomicU32::new(0),
        };
        (kind, alone.socket.spoke)
    }

    fn new_since(alone: &Box<Alone>) -> Option<Duration> {
        alone.socket.is_new.then_some(alone.socket.spoke)
    }

    fn member(&self, alone: Box<Alone>, ears: &Arc<Ears>) -> (Member, Subscription) {
        let Alone { socket, place, .. } = *alone;
        let (_, reading) = socket.readings.into_only();
        let mut subscription = reading.subscription;
        let line = socket.stream.into_inner().into_inner();
        let member = Member {
            stream: line.into_tcp().expect("only plain text is asked for"),
            ear: ears.ear(),
            said: Bytes::new(),
            answered: self.pings.load(Relaxed).wrapping_sub(socket.unanswered),
            who: socket.who,
            held: socket.held,
            place,
            old_from: socket.old_from,
            lease: reading.right.into_lease(),
            counted: subscription.take_counted(),
        };
        // Whatever has come already is heard with the next turn.
        Waker::from(Arc::clone(&member.ear)).wake();
        (member, subscription)
    }

    fn say(&self, deliveries: &[Delivery]) -> Encoded {
        let told = told(self.id, deliveries);
        let mut bytes = Vec::with_capacity(told.bytes + 16 * told.messages.len());
        for message in &told.messages {
            frames::text(message, &mut bytes);
        }
        Encoded {
            bytes: bytes.into(),
            length: told.bytes,
            events: told.events,
            stamped_ms: told.stamped_ms,
        }
    }

    fn sign_of_life(&self, cursor: &str) -> Bytes {
        self.pings.fetch_add(1, Relaxed);
        let mut bytes = Vec::new();
        frames::text(&socket::progress(self.id, cursor), &mut bytes);
        frames::ping(&mut bytes);
        bytes.into()
    }

    fn counted<'a>(&self, meters: &'a Meters) -> &'a meters::Transport {
        &meters.ws
    }

    fn write(&self, member: &mut Member, frame: &[u8]) -> Written {
        write(&member.stream, frame)
    }

    fn look(&self, member: &mut Member, now: Duration) -> Found {
        let unanswered = self.pings.load(Relaxed).wrapping_sub(member.answered);
        let is_old = member.old_from.is_some_and(|from| from <= now);
        let lease = member.lease.as_mut();
        // By itself it waits for the answer of whoever is asked: nobody would wake it here.
        let is_due = lease.is_some_and(|lease| !lease.lasts(now));
        match is_old || is_due || unanswered >= SOCKET_QUIET_MAX {
            true => Found::Leaves,
            false => Found::Here,
        }
    }

    fn hear(&self, member: &mut Member, ear: &Arc<Ear>) -> Found {
        match Arc::ptr_eq(&member.ear, ear) {
            true => member.listen(self.pings.load(Relaxed)),
            false => Found::Here,
        }
    }

    fn release(&self, front: &Arc<Front>, leaver: Leaver<Member>, spoke: Duration) {
        let (member, mut subscription) = (leaver.member, leaver.subscription);
        subscription.give_counted(member.counted);
        let unanswered = self.pings.load(Relaxed).wrapping_sub(member.answered);
        let (front, id, rest) = (Arc::clone(front), self.id, leaver.rest);
        let tasks = front.tasks().clone();
        let until = front.env().clock.monotonic() + ALONE_TIME;
        tasks.spawn(async move {
            let line = Line::plain(member.stream);
            let begun = (member.who, member.held, member.old_from);
            let socket = Socket::new(&front, line, member.said, begun);
            let mut socket = Box::pin(socket).await;
            socket.stream.get_mut().write_first(rest);
            (socket.unanswered, socket.spoke) = (unanswered, spoke);
            // Not before whatever made it leave was seen to.
            (socket.joins, socket.has_asked, socket.is_new) = (true, true, false);
            socket
                .readings
                .resume(id, subscription, member.lease, spoke);
            let alone = Alone {
                socket,
                place: member.place,
                until,
            };
            Box::new(alone).go_on().await;
        });
    }
}
