//! Connecting to another node, through TLS or not.
//!
//! Invariant: a connection that was made is one that the other side has agreed to; a certificate refused there is
//! a connection never made.

use std::{io, time::Duration};

use bytes::Bytes;
use halley_env::Names;
use halley_net::{ClientSide, Line, Trust, in_words};
use tokio::{io::AsyncReadExt, net::TcpStream, time::timeout};
use tokio_rustls::{TlsConnector, TlsStream};

use crate::limits;

/// Where to connect to, and how.
#[derive(Clone, Debug)]
pub(crate) struct Dial {
    address: String,
    tls: Option<ClientSide>,
    within: Duration,
    names: Names,
    unsent_max: Option<u32>,
}

impl Dial {
    /// To `address` (`host:port`), with at most `within` for TCP once the host is known.
    pub(crate) fn new(address: &str, tls: Option<ClientSide>, within: Duration) -> Self {
        Self {
            address: address.to_owned(),
            tls,
            within,
            names: Names::new(),
            unsent_max: None,
        }
    }

    /// The same with what others have learned of hosts.
    pub(crate) fn knowing(self, names: &Names) -> Self {
        let names = names.clone();
        Self { names, ..self }
    }

    /// The same where the kernel is to take at most so many `bytes` that it cannot send yet.
    pub(crate) fn queueing(self, bytes: u32) -> Self {
        let unsent_max = Some(bytes);
        Self { unsent_max, ..self }
    }

    /// Why there is no connection yet, where that is known.
    pub(crate) fn obstacle(&self) -> Option<String> {
        let unknown = self.names.is_unknown(&self.address);
        unknown.then(|| {
            let address = &self.address;
            format!("the name server has not said yet where {address} is")
        })
    }

    /// A connection.
    pub(crate) async fn connect(&self) -> io::Result<Line> {
        let stream = self.names.connect(&self.address, self.within).await?;
        stream.set_nodelay(true)?;
        if let Some(bytes) = self.unsent_max {
            bound_unsent(&stream, bytes);
        }
        let Some(tls) = &self.tls else {
            return Ok(Line::plain_out(stream));
        };
        let trust = tls.trust();
        let secured = timeout(limits::TLS_CONNECT_WITHIN, self.secure(&trust, stream)).await;
        secured.map_err(|_| {
            let within = limits::TLS_CONNECT_WITHIN.as_millis();
            timed_out(format!("no TLS within {within} ms"))
        })?
    }

    async fn secure(&self, trust: &Trust, stream: TcpStream) -> io::Result<Line> {
        let host = host(&self.address);
        let name = trust.name_of(host).map_err(io::Error::other)?;
        let connector = TlsConnector::from(std::sync::Arc::clone(&trust.config));
        let mut secured = connector.connect(name, stream).await.map_err(in_words)?;
        if secured.get_ref().1.alpn_protocol() != Some(b"h2") {
            return Err(io::Error::other("TLS without HTTP/2 there"));
        }
        // In TLS 1.3 the client is done before its certificate is looked at. An HTTP/2 server speaks first: once it
        // has, it has let us in.
        let mut early = vec![0; 1024];
        let read = secured.read(&mut early).await.map_err(in_words)?;
        if read == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        early.truncate(read);
        Ok(Line::tls(TlsStream::from(secured), Bytes::from(early)))
    }
}

#[cfg(target_os = "linux")]
fn bound_unsent(stream: &TcpStream, bytes: u32) {
    // Some sandboxes do not know the option; the connection works without it.
    let _unknown = socket2::SockRef::from(stream).set_tcp_notsent_lowat(bytes);
}

#[cfg(not(target_os = "linux"))]
const fn bound_unsent(_: &TcpStream, _: u32) {}

fn timed_out(text: String) -> io::Error {
    io::Error::new(io::ErrorKind::TimedOut, text)
}

/// The host of `host:port`, an IPv6 address without its brackets.
pub(crate) fn host(address: &str) -> &str {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    host.trim_start_matches('[').trim_end_matches(']')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_host_is_what_stands_before_the_port() {
        assert_eq!(host("n1.example:9092"), "n1.example");
        assert_eq!(host("10.0.0.1:9092"), "10.0.0.1");
        assert_eq!(host("[::1]:9092"), "::1");
    }
}
