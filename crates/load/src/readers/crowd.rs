//! The sockets of all readers: one thread, one `epoll`, one buffer.
//!
//! Invariant: a read is asked for only where the kernel has said that there is something, and a reader that has nothing to
//! say costs its socket and a few bytes.

use std::{
    collections::VecDeque,
    hint::black_box,
    io::{self, Read as _, Write as _},
    net::SocketAddr,
    os::fd::OwnedFd,
    time::Duration,
};

use rustix::event::epoll::{self, EventData, EventFlags};

use super::{
    Say,
    audience::{Audience, Report, Tally},
    pauses::{Pauses, spread},
    returning::Returning,
};
use crate::{
    Moment,
    access::Entry,
    mark::Mark,
    moment::nanoseconds,
    socket::Socket,
    stream::{Found, Stream},
};

/// Streams that are asked for at a time and not open yet: no more than a small queue of a listener holds.
const OPENING_MAX: usize = 128;
const READ_BYTES: usize = 64 * 1024;

/// All readers of this process.
#[derive(Debug)]
pub(super) struct Crowd {
    epoll: OwnedFd,
    /// Who they say they are.
    pub(super) entry: Entry,
    seats: Vec<Seat>,
    audiences: Vec<(Audience, Tally)>,
    /// Audiences of which readers are still to connect, and how many of each.
    coming: VecDeque<(usize, u32)>,
    opening: usize,
    /// Those whose stream has ended; `None` where that is the end of all.
    pub(super) returning: Option<Returning>,
    report: Report,
    buffer: Vec<u8>,
    /// What a reader answers.
    say: Vec<u8>,
    /// Those that stay away for a while.
    pub(super) pauses: Pauses,
}

#[derive(Debug)]
struct Seat {
    socket: Socket,
    stream: Stream,
    audience: u32,
    number: u32,
    /// When it connected.
    began: Moment,
}

impl Seat {
    /// Says what is in `say`, and empties it; how much it was.
    fn say(&mut self, say: &mut Vec<u8>) -> Result<u64, String> {
        // Few bytes, which the server reads before it answers: there is always room for them.
        let said = (self.socket.write_all(say)).and_then(|()| self.socket.flush());
        let bytes = say.len() as u64;
        say.clear();
        said.map_err(|error| error.to_string())?;
        Ok(bytes)
    }
}

impl Crowd {
    /// Nobody yet. Events of `epoll` for this are numbered from 0.
    pub(super) fn new(epoll: OwnedFd) -> Self {
        Self {
            epoll,
            entry: Entry::default(),
            seats: Vec::new(),
            audiences: Vec::new(),
            coming: VecDeque::new(),
            opening: 0,
            returning: None,
            report: Report::default(),
            buffer: vec![0; READ_BYTES],
            say: Vec::new(),
            pauses: Pauses::default(),
        }
    }

    pub(super) fn epoll(&self) -> &OwnedFd {
        &self.epoll
    }

    /// Takes an audience in; [`Crowd::connect`] opens its streams.
    pub(super) fn join(&mut self, audience: Audience) {
        self.coming.push_back((self.audiences.len(), 0));
        let tally = Tally::new(&audience);
        self.audiences.push((audience, tally));
    }

    /// All streams that were asked for are open.
    pub(super) fn is_whole(&self) -> bool {
        self.coming.is_empty() && self.opening == 0
    }

    /// Connects as many readers as may be at a time.
    pub(super) fn connect(&mut self) -> io::Result<()> {
        while self.opening < OPENING_MAX
            && let Some((audience, number)) = self.coming.front_mut()
        {
            let (audience, number) = (*audience, number);
            if *number == self.audiences[audience].0.readers {
                self.coming.pop_front();
                continue;
            }
            let reader = *number;
            *number += 1;
            let index = self.seats.len();
            let (own, _) = &self.audiences[audience];
            let began = Moment::now();
            let host = self.entry.host(own.server);
            let (stream, asks) = Stream::open(own.transport, &host, &own.path);
            let socket = self.open(index, own.server, &asks)?;
            self.opening += usize::from(!stream.is_open());
            self.seats.push(Seat {
                socket,
                stream,
                audience: audience as u32,
                number: reader,
                began,
            });
        }
        Ok(())
    }

    /// Opens a connection for the seat `index`, on which it `asks` this first.
    fn open(&self, index: usize, server: SocketAddr, asks: &[u8]) -> io::Result<Socket> {
        let socket = Socket::open(server, &self.entry, asks)?;
        socket.tcp().set_nonblocking(true)?;
        // Ends without the minute in which a port cannot be used again.
        rustix::net::sockopt::set_socket_linger(socket.tcp(), Some(Duration::ZERO))?;
        let flags = EventFlags::IN | EventFlags::RDHUP | EventFlags::ET;
        epoll::add(
            &self.epoll,
            &socket,
            EventData::new_u64(index as u64),
            flags,
        )?;
        Ok(socket)
    }

    /// Has the processor fetch the readers of these streams, all at once: one by one, each would be waited for.
    pub(super) fn fetch(&self, indexes: impl Iterator<Item = u64>) {
        for seat in indexes.filter_map(|index| self.seats.get(index as usize)) {
            black_box((seat.socket.is_plain(), seat.number));
            seat.stream.fetch();
        }
    }

    /// Reads what has come for the stream `index`, to its end where `ends`. What became whole by it goes to `say`.
    ///
    /// # Errors
    /// The stream ended for good, or is none.
    pub(super) fn hear(
        &mut self,
        index: usize,
        ends: bool,
        say: &mut Vec<Say>,
    ) -> Result<(), String> {
        let was_open = self.seats[index].stream.is_open();
        let heard = self.read(index, ends, say);
        let Seat { stream, began, .. } = &self.seats[index];
        let can_come_back = stream.can_come_back();
        let mut returning = self.returning.as_mut();
        let was_away = returning.as_ref().is_some_and(|all| all.is_away(index));
        if was_away && can_come_back && stream.is_open() {
            self.report.returns += 1;
            let away = returning.as_mut().and_then(|all| all.back(index));
            if let Some(away) = away {
                self.report.aways.note(away);
            }
        } else if !was_away && !was_open && stream.is_open() {
            self.opening -= 1;
            self.report.openings.note(began.elapsed());
        }
        match (heard, returning) {
            (Ok(()), _) => Ok(()),
            // Who was never let in is told why, and who has neither cursor nor session would miss something.
            (Err(why), Some(returning)) if (was_away || can_come_back) && !stream.is_refused() => {
                // The kernel may report one end several times: closed, then reset.
                epoll::delete(&self.epoll, &self.seats[index].socket)
                    .map_err(|error| error.to_string())?;
                returning.lost(index, stream.cursor(), &why)
            }
            (Err(why), _) => Err(why),
        }
    }

    /// Lets those come back whose time it is.
    ///
    /// # Errors
    /// One tried for too long.
    pub(super) fn come_back(&mut self) -> Result<(), String> {
        while let Some(attempt) = self.returning.as_mut().and_then(Returning::next) {
            let audience = self.seats[attempt.seat].audience as usize;
            // First where it was, which may have ended the stream for its age alone, then wherever the others are.
            let server = (audience + attempt.number) % self.audiences.len();
            let server = self.audiences[server].0.server;
            let (host, (own, _)) = (self.entry.host(server), &self.audiences[audience]);
            let stream = &mut self.seats[attempt.seat].stream;
            let asks = stream.come_back(own.transport, &host, &own.path, &attempt.cursor);
            match self.open(attempt.seat, server, &asks) {
                Ok(socket) => self.seats[attempt.seat].socket = socket,
                Err(error) => {
                    let returning = self.returning.as_mut();
                    returning
                        .map_or(Ok(()), |all| all.lost(attempt.seat, "", &error.to_string()))?;
                }
            }
        }
        Ok(())
    }

    fn read(&mut self, index: usize, ends: bool, say: &mut Vec<Say>) -> Result<(), String> {
        let seat = &mut self.seats[index];
        let was_open = seat.stream.is_open();
        loop {
            let is_back = seat.stream.is_back();
            let count = match seat.socket.read(&mut self.buffer) {
                Ok(0) if seat.stream.is_open() => return Err("a stream ended".to_owned()),
                Ok(0) => return Err("a server closed a connection without an answer".to_owned()),
                Ok(count) => count,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => break,
                Err(error) => return Err(error.to_string()),
            };
            let now = Moment::now();
            self.report.reads += 1;
            self.report.bytes += count as u64;
            let (_, tally) = &mut self.audiences[seat.audience as usize];
            let mut wrong = None;
            let mut found = |found: Found<'_>| {
                let counts = |mark: &Mark| !(found.may_be_repeated && tally.has(seat.number, mark));
                let Some(mark) = Mark::find(found.message).filter(counts) else {
                    return;
                };
                self.report.deliveries += 1;
                let delay = now.since(mark.due);
                self.report.delays.note(delay);
                self.report.delay += nanoseconds(delay);
                self.report.delay_away += if is_back { nanoseconds(delay) } else { 0 };
                match tally.note(seat.number, &mark) {
                    Ok(None) => {}
                    Ok(Some(messages)) => say.push(Say::Received {
                        audience: seat.audience,
                        lane: mark.lane,
                        messages,
                    }),
                    Err(error) => wrong = Some(error),
                }
            };
            let read = &self.buffer[..count];
            seat.stream.feed(read, &mut found, &mut self.say)?;
            if !self.say.is_empty() {
                self.report.said += seat.say(&mut self.say)?;
            }
            if let Some(pause) = seat.stream.take_pause() {
                // Those who come together at first do not stay so.
                let pause = match was_open {
                    true => pause,
                    false => pause.mul_f64(spread(index)),
                };
                self.pauses.add(now.after(pause), index);
            }
            if let Some(wrong) = wrong {
                return Err(wrong);
            }
            // Less than was asked for: the socket is empty, and the kernel speaks up when it is not.
            if count < self.buffer.len() && !ends && seat.socket.is_plain() {
                break;
            }
        }
        Ok(())
    }

    /// Lets those ask whose pause is over.
    ///
    /// # Errors
    /// A stream ended.
    pub(super) fn go_on(&mut self) -> Result<(), String> {
        while let Some(index) = self.pauses.next_due(Moment::now()) {
            let seat = &mut self.seats[index];
            seat.stream.go_on(&mut self.say);
            self.report.said += seat.say(&mut self.say)?;
        }
        Ok(())
    }

    /// What has come since the last report; faults are since the beginning.
    pub(super) fn report(&mut self) -> Report {
        let mut report = std::mem::take(&mut self.report);
        let away = self.returning.as_ref().map_or(0, Returning::count);
        report.open = (self.seats.len() - self.opening - away) as u64;
        for (_, tally) in &self.audiences {
            report.faults.add(&tally.order.faults());
        }
        report
    }
}

#[cfg(test)]
mod tests {
    use std::net::{Shutdown, TcpListener, TcpStream};

    use rustix::event::{PollFd, PollFlags, Timespec, poll};

    use super::*;
    use crate::Transport;

    const OPEN: &[u8] = b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n7\r\nid: c\n\n\r\n";
    const END: &[u8] = b"0\r\n\r\n";
    const PATIENCE: Timespec = Timespec {
        tv_sec: 60,
        tv_nsec: 0,
    };

    fn wait_until(socket: &impl std::os::fd::AsFd, ready: PollFlags) {
        let found = poll(&mut [PollFd::new(socket, ready)], Some(&PATIENCE));
        assert_eq!(found, Ok(1), "waited for {ready:?}");
    }

    /// Waits until the one reader's socket is `ready`, and has the crowd hear what `epoll` then reports.
    fn hear_when(crowd: &mut Crowd, ready: PollFlags) {
        wait_until(&crowd.seats[0].socket, ready);
        let mut events: Vec<epoll::Event> = Vec::with_capacity(1);
        let room = rustix::buffer::spare_capacity(&mut events);
        // A reset follows an end here, so `epoll` should have nothing to report.
        let moment = Timespec::try_from(Duration::from_millis(50)).expect("a time");
        let at_most = ready
            .contains(PollFlags::HUP)
            .then_some(&moment)
            .or(Some(&PATIENCE));
        epoll::wait(crowd.epoll(), room, at_most).expect("waits");
        for _ in events {
            crowd.hear(0, true, &mut Vec::new()).expect("goes on");
        }
    }

    fn let_in(crowd: &mut Crowd, listener: &TcpListener) -> TcpStream {
        wait_until(listener, PollFlags::IN);
        let (mut server, _) = listener.accept().expect("a reader");
        server.write_all(OPEN).expect("writes");
        hear_when(crowd, PollFlags::IN);
        server
    }

    #[test]
    fn a_reader_comes_back_once_when_its_stream_ends_and_then_its_connection() {
        comes_back_once(|crowd, mut server| {
            server.write_all(END).expect("writes");
            hear_when(crowd, PollFlags::IN);
        });
    }

    #[test]
    fn a_reader_comes_back_once_when_its_connection_is_closed_and_then_reset() {
        comes_back_once(|crowd, server| {
            server.shutdown(Shutdown::Write).expect("closes");
            hear_when(crowd, PollFlags::IN);
        });
    }

    /// A server lets a reader in, does what `end` says, and resets the connection.
    fn comes_back_once(end: impl FnOnce(&mut Crowd, &TcpStream)) {
        let listener = TcpListener::bind(("127.0.0.1", 0)).expect("a port");
        let mut crowd = Crowd::new(epoll::create(epoll::CreateFlags::CLOEXEC).expect("one"));
        crowd.returning = Some(Returning::default());
        crowd.join(Audience {
            number: 0,
            server: listener.local_addr().expect("it is bound"),
            path: "/v1/sse/a".into(),
            transport: Transport::Sse,
            readers: 1,
            lanes: 1,
        });
        crowd.connect().expect("connects");
        let first = let_in(&mut crowd, &listener);
        end(&mut crowd, &first);
        rustix::net::sockopt::set_socket_linger(&first, Some(Duration::ZERO)).expect("is set");
        drop(first);
        hear_when(&mut crowd, PollFlags::HUP);
        let away = crowd.report();
        assert_eq!((away.returns, away.open), (0, 0));

        while let Some(pause) = crowd.returning.as_ref().and_then(Returning::pause) {
            Moment::now().after(pause).wait().expect("the clock");
            crowd.come_back().expect("connects");
        }
        let _second = let_in(&mut crowd, &listener);
        let back = crowd.report();
        assert_eq!((back.returns, back.open), (1, 1));
    }
}
