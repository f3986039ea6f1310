//! Many plain connections of one task, which asks at its own pace who has said something. The runtime's own sockets wake a
//! thread for each message, and that costs more than reading it.
//!
//! Invariant: whatever comes to a connection is told by a later [`Gathering::take`].

use std::{io, mem::MaybeUninit, net::TcpStream, os::fd::OwnedFd};

use rustix::event::{
    Timespec,
    epoll::{self, CreateFlags, Event, EventData, EventFlags},
};
use tokio::io::{Interest, unix::AsyncFd};

use crate::{Seat, Seats};

/// Connections that are told at a time.
const TAKEN_MAX: usize = 256;

/// See the module.
#[derive(Debug)]
pub struct Gathering {
    connections: OwnedFd,
    /// Has `connections` in it, and tells the runtime of them while it `listens`. Taking them out of the runtime and putting them
    /// back would have the kernel visit each.
    bell: AsyncFd<OwnedFd>,
    listens: bool,
    /// Its descriptors count as connections.
    _seats: [Seat; 2],
}

/// A connection with news.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Spoke {
    /// Which.
    pub number: usize,
    /// The other side has closed its half, or the connection is broken.
    pub ends: bool,
}

impl Gathering {
    /// Without connections.
    ///
    /// # Errors
    /// There is no room among `seats`, or what the operating system says.
    pub fn new(seats: &Seats) -> io::Result<Self> {
        let seats = [seats.take(), seats.take()];
        if seats.iter().any(Seat::is_refused) {
            return Err(io::ErrorKind::QuotaExceeded.into());
        }
        let connections = epoll::create(CreateFlags::CLOEXEC)?;
        let bell = epoll::create(CreateFlags::CLOEXEC)?;
        let silent = EventFlags::empty();
        epoll::add(&bell, &connections, EventData::new_u64(0), silent)?;
        #[expect(
            deprecated,
            reason = "only for descriptors that it does not own; its successor is unsafe"
        )]
        let bell = AsyncFd::with_interest(bell, Interest::READABLE)?;
        Ok(Self {
            connections,
            bell,
            listens: false,
            _seats: seats,
        })
    }

    /// Tells of a connection by this number from now on, also of what has come already, until it is removed or closed.
    ///
    /// # Errors
    /// What the operating system says.
    pub fn add(&self, stream: &TcpStream, number: usize) -> io::Result<()> {
        let flags = EventFlags::IN | EventFlags::RDHUP | EventFlags::ET;
        let number = EventData::new_u64(number as u64);
        Ok(epoll::add(&self.connections, stream, number, flags)?)
    }

    /// Tells of it no more.
    pub fn remove(&self, stream: &TcpStream) {
        let _never_added = epoll::delete(&self.connections, stream);
    }

    /// Some of those to whom something has come since they were told last; whether there may be more.
    ///
    /// # Errors
    /// What the operating system says.
    pub fn take(&self, spoke: &mut Vec<Spoke>) -> io::Result<bool> {
        let mut room = [MaybeUninit::<Event>::uninit(); TAKEN_MAX];
        let at_once = Timespec::default();
        let (events, _) = epoll::wait(&self.connections, &mut room, Some(&at_once))?;
        spoke.clear();
        spoke.extend(events.iter().map(|event| {
            let (flags, number) = (event.flags, event.data.u64());
            Spoke {
                number: usize::try_from(number).unwrap_or(usize::MAX),
                ends: flags.intersects(EventFlags::RDHUP | EventFlags::HUP | EventFlags::ERR),
            }
        }));
        Ok(spoke.len() == TAKEN_MAX)
    }

    /// Waits until there may be something to take, where all was taken. Cancel-safe.
    ///
    /// # Errors
    /// What the operating system says.
    pub async fn ready(&mut self) -> io::Result<()> {
        if !self.listens {
            self.listen(true)?;
            // What came during a rest may ring no bell.
            let mut room = [MaybeUninit::<Event>::uninit()];
            let (rung, _) = epoll::wait(&self.bell, &mut room, Some(&Timespec::default()))?;
            if !rung.is_empty() {
                return Ok(());
            }
        }
        self.bell.readable().await?.clear_ready();
        Ok(())
    }

    /// Nobody is woken until [`Gathering::ready`] is asked again.
    ///
    /// # Errors
    /// What the operating system says.
    pub fn rest(&mut self) -> io::Result<()> {
        self.listen(false)
    }

    fn listen(&mut self, listens: bool) -> io::Result<()> {
        if self.listens != listens {
            let flags = match listens {
                true => EventFlags::IN,
                false => EventFlags::empty(),
            };
            epoll::modify(&self.bell, &self.connections, EventData::new_u64(0), flags)?;
            self.listens = listens;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
