//! The bare loop that servers are compared with: one thread, one `write` a reader, and nothing else.
//!
//! Every `GET` becomes a stream of the channel that its path names, every `POST` is a message for all streams of one. What
//! has come when a pass begins goes out in one write a stream. Invariant: a stream costs this process 12 bytes of tables.

use std::{
    collections::BTreeMap,
    io::{self, BufRead as _, BufReader, Read as _, Write as _},
    net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream},
    os::fd::AsRawFd,
    process::Child,
};

use rustix::event::epoll::{self, CreateFlags, Event, EventData, EventFlags};

use crate::{connection::Request, process::Process, role::Role};

const OPENING: &[u8] =
    b"HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\nCache-Control: no-store\r\n\r\n";
const TAKEN: &[u8] = b"HTTP/1.1 204 No Content\r\n\r\n";
const STDIN: u64 = u64::MAX;
const READ_BYTES: usize = 64 * 1024;

/// The bare server, in a process of its own that ends with this.
#[derive(Debug)]
pub struct Floor {
    child: Child,
    /// Where it listens.
    pub address: SocketAddr,
}

impl Floor {
    /// Starts it on the core of the caller. Each frame that it writes has `frame_bytes` bytes, or as many as its message asks
    /// for.
    ///
    /// # Errors
    /// The machine's.
    pub fn start(frame_bytes: usize) -> io::Result<Self> {
        let mut child = Role::Floor(frame_bytes).start()?;
        let mut line = String::new();
        let said = child
            .stdout
            .take()
            .ok_or_else(|| io::Error::other("no pipe"))?;
        BufReader::new(said).read_line(&mut line)?;
        let address = line.trim().parse().map_err(io::Error::other)?;
        Ok(Self { child, address })
    }

    /// Its process.
    #[must_use]
    pub fn process(&self) -> Process {
        Process {
            pid: self.child.id(),
        }
    }
}

impl Drop for Floor {
    fn drop(&mut self) {
        drop(self.child.stdin.take());
        let _gone_already = self.child.wait();
    }
}

/// The server itself; returns when standard input ends.
pub(crate) fn serve(frame_bytes: usize) -> io::Result<()> {
    crate::raise_file_limit()?;
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    listener.set_nonblocking(true)?;
    writeln!(io::stdout(), "{}", listener.local_addr()?)?;
    let epoll = epoll::create(CreateFlags::CLOEXEC)?;
    let accepting = key(&listener);
    epoll::add(
        &epoll,
        &listener,
        EventData::new_u64(accepting),
        EventFlags::IN,
    )?;
    epoll::add(
        &epoll,
        io::stdin(),
        EventData::new_u64(STDIN),
        EventFlags::IN | EventFlags::HUP,
    )?;
    let mut server = Server::default();
    let mut buffer = vec![0; READ_BYTES];
    let mut events: Vec<Event> = Vec::with_capacity(1024);
    loop {
        events.clear();
        epoll::wait(&epoll, rustix::buffer::spare_capacity(&mut events), None)?;
        for event in &events {
            match event.data.u64() {
                STDIN => return Ok(()),
                key if key == accepting => {
                    while let Ok((socket, _)) = listener.accept() {
                        socket.set_nonblocking(true)?;
                        socket.set_nodelay(true)?;
                        let flags = EventFlags::IN | EventFlags::RDHUP | EventFlags::ET;
                        epoll::add(
                            &epoll,
                            &socket,
                            EventData::new_u64(self::key(&socket)),
                            flags,
                        )?;
                        server
                            .others
                            .insert(self::key(&socket), (socket, Vec::new()));
                    }
                }
                key => server.hear(key, frame_bytes, &mut buffer),
            }
        }
        server.pass();
    }
}

fn key(socket: &impl AsRawFd) -> u64 {
    u64::from(socket.as_raw_fd().unsigned_abs())
}

#[derive(Default)]
struct Server {
    /// By file number, so that an event finds its stream: the socket, and the place of its channel. 8 bytes each.
    streams: Vec<Option<(TcpStream, u32)>>,
    channels: Vec<Channel>,
    /// The places of those that have frames.
    pending: Vec<u32>,
    /// Where each channel is.
    places: BTreeMap<Vec<u8>, u32>,
    /// Who has not asked for a stream, and what they have said of their next request.
    others: BTreeMap<u64, (TcpStream, Vec<u8>)>,
}

#[derive(Default)]
struct Channel {
    /// File numbers of its streams: 4 bytes each.
    readers: Vec<u32>,
    /// What the next pass writes to them.
    frames: Vec<u8>,
}

impl Server {
    /// Reads what a connection says. One that has ended is forgotten.
    fn hear(&mut self, key: u64, frame_bytes: usize, buffer: &mut [u8]) {
        let Some((mut socket, mut said)) = self.others.remove(&key) else {
            // A stream says nothing more: this is its end.
            return self.forget(key);
        };
        loop {
            match socket.read(buffer) {
                Ok(count) if count > 0 => said.extend_from_slice(&buffer[..count]),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => break,
                _ => return,
            }
        }
        let mut answers = Vec::new();
        let mut from = 0;
        let mut stream = None;
        while let Some(request) = Request::parse(&said[from..]) {
            from += request.bytes;
            let place = self.place(request.path);
            if request.is_publish {
                let frames = &mut self.channels[place as usize].frames;
                if frames.is_empty() {
                    self.pending.push(place);
                }
                frame(request.body, frame_bytes, frames);
                answers.extend_from_slice(TAKEN);
            } else {
                answers.extend_from_slice(OPENING);
                stream = Some(place);
            }
        }
        said.drain(..from);
        if !answers.is_empty() && socket.write_all(&answers).is_err() {
            return;
        }
        let Some(place) = stream else {
            self.others.insert(key, (socket, said));
            return;
        };
        let number = key as usize;
        self.streams
            .resize_with(self.streams.len().max(number + 1), || None);
        self.streams[number] = Some((socket, place));
        self.channels[place as usize].readers.push(key as u32);
    }

    fn place(&mut self, path: &[u8]) -> u32 {
        if let Some(place) = self.places.get(path) {
            return *place;
        }
        let place = self.channels.len() as u32;
        self.channels.push(Channel::default());
        self.places.insert(path.to_owned(), place);
        place
    }

    fn forget(&mut self, key: u64) {
        let stream = self.streams.get_mut(key as usize);
        if let Some((_, place)) = stream.and_then(Option::take) {
            let readers = &mut self.channels[place as usize].readers;
            readers.retain(|reader| u64::from(*reader) != key);
        }
    }

    /// Writes what has come to every reader of its channel. One that does not take it whole is cut off, which it notices.
    fn pass(&mut self) {
        for place in self.pending.drain(..) {
            let channel = &mut self.channels[place as usize];
            let frames = &channel.frames;
            channel.readers.retain(|reader| {
                let stream = &mut self.streams[*reader as usize];
                let whole = stream.as_mut().is_some_and(
                    |(socket, _)| matches!(socket.write(frames), Ok(count) if count == frames.len()),
                );
                if !whole {
                    *stream = None;
                }
                whole
            });
            channel.frames.clear();
        }
    }
}

/// Appends an SSE frame of `bytes` bytes, its `id` as long as that takes.
fn frame(message: &[u8], bytes: usize, out: &mut Vec<u8>) {
    let others = b"id: \ndata: \n\n".len() + message.len();
    out.extend_from_slice(b"id: ");
    out.resize(out.len() + bytes.saturating_sub(others), b'0');
    out.extend_from_slice(b"\ndata: ");
    out.extend_from_slice(message);
    out.extend_from_slice(b"\n\n");
}
