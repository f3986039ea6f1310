//! Reads and writes for loops over many connections. They call the kernel where they stand: the C library's way has atomic
//! operations around it, and the processor mispredicts each return behind it.
//!
//! Invariant: they do what [`TcpStream`]'s own `read` and `write` do.

use std::{io, net::TcpStream};

use rustix::net::{RecvFlags, SendFlags};

/// How many bytes were read into `room`.
///
/// # Errors
/// What the operating system says.
#[inline]
pub fn receive(stream: &TcpStream, room: &mut [u8]) -> io::Result<usize> {
    Ok(rustix::net::recv(stream, room, RecvFlags::empty())?.0)
}

/// How many of `bytes` were written.
///
/// # Errors
/// What the operating system says.
#[inline]
pub fn send(stream: &TcpStream, bytes: &[u8]) -> io::Result<usize> {
    Ok(rustix::net::send(stream, bytes, SendFlags::NOSIGNAL)?)
}
