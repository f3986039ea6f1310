//! A connection in plain text or through TLS, whose user blocks or is woken.
//!
//! Invariant: opening one waits for the server's kernel alone; a TLS handshake goes on with the first reads.

use std::{
    io::{self, Read, Write},
    net::{IpAddr, Ipv4Addr, SocketAddr, TcpStream},
    os::fd::{AsFd, BorrowedFd},
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering},
    },
};

use rustix::net::{
    AddressFamily, RecvFlags, SendFlags, SocketFlags, SocketType, bind, recv, send, socket_with,
};
use rustls::{ClientConfig, ClientConnection, StreamOwned, pki_types::ServerName};

use crate::access::Entry;

/// TLS as clients of one load speak it.
#[derive(Clone, Debug)]
pub(crate) struct Security(Arc<ClientConfig>);

impl Security {
    pub(crate) fn new(config: ClientConfig) -> Self {
        Self(Arc::new(config))
    }
}

#[derive(Debug)]
pub(crate) enum Socket {
    Plain(TcpStream),
    Tls(Box<StreamOwned<ClientConnection, TcpStream>>),
}

impl Socket {
    /// Connects to `server`, and says `first` as soon as that can be said.
    pub(crate) fn open(server: SocketAddr, entry: &Entry, first: &[u8]) -> io::Result<Self> {
        let mut socket = connect(server).map_err(|error| unreachable(server, &error))?;
        socket.set_nodelay(true)?;
        let Some((Security(config), name)) = entry.security(server) else {
            socket.write_all(first)?;
            return Ok(Self::Plain(socket));
        };
        let name = ServerName::try_from(name).map_err(io::Error::other)?;
        let tls = ClientConnection::new(Arc::clone(config), name).map_err(io::Error::other)?;
        let mut tls = StreamOwned::new(tls, socket);
        tls.conn.writer().write_all(first)?;
        tls.conn.write_tls(&mut tls.sock)?;
        Ok(Self::Tls(Box::new(tls)))
    }

    pub(crate) fn tcp(&self) -> &TcpStream {
        match self {
            Self::Plain(socket) => socket,
            Self::Tls(tls) => &tls.sock,
        }
    }

    /// A read that brings less than was asked for means that the kernel has no more.
    pub(crate) fn is_plain(&self) -> bool {
        matches!(self, Self::Plain(_))
    }
}

/// Connections of this process that leave from the same address of its machine.
///
/// Linux gives those from one address to one server every second port first. Once these are taken, it looks at all of them again
/// before each further connection: at the usual range of ports from the 14,117th on.
const FROM_ONE_ADDRESS: u32 = 8_192;

/// Connects, from several addresses where there are many connections within the machine: it has 16 million.
fn connect(server: SocketAddr) -> io::Result<TcpStream> {
    static MADE: AtomicU32 = AtomicU32::new(0);
    let part = MADE.fetch_add(1, Ordering::Relaxed) / FROM_ONE_ADDRESS;
    if part == 0 || !matches!(server.ip(), IpAddr::V4(ip) if ip.is_loopback()) {
        return TcpStream::connect(server);
    }
    let [.., high, low] = std::process::id().to_be_bytes();
    let last = u8::try_from(1 + part % 250).unwrap_or(1);
    match connect_from(Ipv4Addr::new(127, 1 + high % 127, low, last), server) {
        // It has fewer ports than that, or is none of this machine.
        Err(error)
            if matches!(
                error.kind(),
                io::ErrorKind::AddrInUse | io::ErrorKind::AddrNotAvailable
            ) =>
        {
            TcpStream::connect(server)
        }
        connected => connected,
    }
}

fn connect_from(own: Ipv4Addr, server: SocketAddr) -> io::Result<TcpStream> {
    let family = AddressFamily::INET;
    let socket = socket_with(family, SocketType::STREAM, SocketFlags::CLOEXEC, None)?;
    bind(&socket, &SocketAddr::from((own, 0)))?;
    rustix::net::connect(&socket, &server)?;
    Ok(socket.into())
}

/// Why no connection could be made, with what helps where the machine has no port left for it.
fn unreachable(server: SocketAddr, error: &io::Error) -> io::Error {
    let advice = match error.kind() {
        io::ErrorKind::AddrNotAvailable => {
            ". All ports for connections from here to there are taken: use more nodes, or widen net.ipv4.ip_local_port_range"
        }
        _ => "",
    };
    io::Error::new(error.kind(), format!("{server}: {error}{advice}"))
}

impl AsFd for Socket {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.tcp().as_fd()
    }
}

impl Read for Socket {
    #[inline]
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match self {
            Self::Plain(socket) => Ok(recv(socket, buffer, RecvFlags::empty())?.0),
            Self::Tls(tls) => match tls.read(buffer) {
                // A server that goes without a word of TLS is as gone as one that says it.
                Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(0),
                read => read,
            },
        }
    }
}

impl Write for Socket {
    #[inline]
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Self::Plain(socket) => Ok(send(socket, bytes, SendFlags::NOSIGNAL)?),
            Self::Tls(tls) => tls.write(bytes),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        match self {
            Self::Plain(_) => Ok(()),
            Self::Tls(tls) => tls.flush(),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;

    #[test]
    fn a_connection_may_leave_from_another_address_of_this_machine() {
        let listener = TcpListener::bind(("127.0.0.1", 0)).expect("a port");
        let own = Ipv4Addr::new(127, 9, 8, 7);
        let server = listener.local_addr().expect("it is bound");
        let connected = connect_from(own, server).expect("it listens");
        let (_, from) = listener.accept().expect("somebody has come");
        assert_eq!(from, connected.local_addr().expect("it is connected"));
        assert_eq!(from.ip(), own);
    }
}
