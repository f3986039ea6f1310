//! The bytes of a connection, plain or through TLS.

use std::{
    fmt, io,
    mem::MaybeUninit,
    pin::Pin,
    task::{Context, Poll, Waker, ready},
};

use bytes::Bytes;
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    net::TcpStream,
};
use tokio_rustls::TlsStream;

use crate::tls::ALPN_H2;

/// First byte of a TLS alert; nothing else that is spoken here begins with it.
const TLS_ALERT: u8 = 0x15;
/// Bytes that are heard at a time: a browser's request with its cookies.
const HEARD_BYTES: usize = 4 * 1024;

/// One connection.
pub struct Line {
    io: Io,
    /// Of its beginning only: most of its life there is none.
    beginning: Option<Box<Beginning>>,
}

enum Io {
    Plain(TcpStream),
    Tls(Box<Secured>),
}

/// Through TLS. Dropping it says that it ends, which tells the other side from a connection whose process was killed.
struct Secured(TlsStream<TcpStream>);

impl Drop for Secured {
    fn drop(&mut self) {
        // Only HTTP/2 says itself what is whole: an answer of HTTP/1.1 that was cut must not look like one that has ended.
        if self.0.get_ref().1.alpn_protocol() == Some(ALPN_H2) {
            // As far as the socket has room for it: nobody waits.
            let mut context = Context::from_waker(Waker::noop());
            let _gone_already = Pin::new(&mut self.0).poll_shutdown(&mut context);
        }
    }
}

enum Beginning {
    /// Read already, and to be read first.
    Heard(Bytes),
    /// The other side may turn out to speak TLS.
    Unheard,
}

impl Line {
    /// Plain text.
    #[must_use]
    pub fn plain(stream: TcpStream) -> Self {
        let io = Io::Plain(stream);
        let beginning = None;
        Self { io, beginning }
    }

    /// Plain text, to a listener that may turn out to speak TLS.
    #[must_use]
    pub fn plain_out(stream: TcpStream) -> Self {
        let beginning = Some(Box::new(Beginning::Unheard));
        let Self { io, .. } = Self::plain(stream);
        Self { io, beginning }
    }

    /// Through TLS; `early` was read from it.
    #[must_use]
    pub fn tls(stream: TlsStream<TcpStream>, early: Bytes) -> Self {
        let heard = (!early.is_empty()).then(|| Box::new(Beginning::Heard(early)));
        Self {
            io: Io::Tls(Box::new(Secured(stream))),
            beginning: heard,
        }
    }

    /// Waits until the other side has said `beginning`, or something else; nothing of it is lost. `false` when it has gone.
    pub async fn hear(&mut self, beginning: &[u8]) -> bool {
        let mut heard = Bytes::new();
        while heard.len() < beginning.len() && beginning.starts_with(&heard) {
            if !std::future::poll_fn(|cx| self.poll_hear(&mut heard, cx)).await {
                return false;
            }
        }
        self.beginning = Some(Box::new(Beginning::Heard(heard)));
        true
    }

    /// Adds to `heard` what comes, which takes no more room than it has bytes; `false` at the end.
    pub fn poll_hear(&mut self, heard: &mut Bytes, cx: &mut Context<'_>) -> Poll<bool> {
        let mut space = [MaybeUninit::uninit(); HEARD_BYTES];
        let mut buffer = ReadBuf::uninit(&mut space);
        let read = ready!(Pin::new(self).poll_read(cx, &mut buffer));
        let more = buffer.filled();
        *heard = match &heard[..] {
            [] => Bytes::copy_from_slice(more),
            before => [before, more].concat().into(),
        };
        Poll::Ready(read.is_ok() && !more.is_empty())
    }

    /// Takes what was heard and not read yet.
    pub fn take_heard(&mut self) -> Bytes {
        match self.beginning.take().map(|beginning| *beginning) {
            Some(Beginning::Heard(heard)) => heard,
            unheard => {
                self.beginning = unheard.map(Box::new);
                Bytes::new()
            }
        }
    }

    /// Takes back what was read last, for the next who reads.
    pub fn unread(&mut self, heard: Bytes) {
        if heard.is_empty() {
            return;
        }
        let behind = match self.beginning.as_deref() {
            Some(Beginning::Heard(behind)) => &behind[..],
            _ => &[],
        };
        let all = match behind {
            [] => heard,
            behind => [&heard, behind].concat().into(),
        };
        self.beginning = Some(Box::new(Beginning::Heard(all)));
    }

    /// Whether something was heard and not read yet.
    #[must_use]
    pub fn has_heard(&self) -> bool {
        matches!(self.beginning.as_deref(), Some(Beginning::Heard(heard)) if !heard.is_empty())
    }

    /// Whether what was heard and not read yet begins so.
    #[must_use]
    pub fn begins_with(&self, words: &[u8]) -> bool {
        let heard = self.beginning.as_deref();
        matches!(heard, Some(Beginning::Heard(heard)) if heard.starts_with(words))
    }

    /// Whether it goes through TLS.
    #[must_use]
    pub fn is_tls(&self) -> bool {
        matches!(self.io, Io::Tls(_))
    }

    /// The socket below.
    #[must_use]
    pub fn tcp(&self) -> &TcpStream {
        match &self.io {
            Io::Plain(stream) => stream,
            Io::Tls(stream) => stream.0.get_ref().0,
        }
    }

    /// The socket of plain text, without what was heard and not read yet; `None` through TLS.
    #[must_use]
    pub fn into_tcp(self) -> Option<TcpStream> {
        match self.io {
            Io::Plain(stream) => Some(stream),
            Io::Tls(_) => None,
        }
    }

    /// Reads what was heard; `false` when there is nothing of it.
    fn read_heard(&mut self, buffer: &mut ReadBuf<'_>) -> bool {
        let Some(Beginning::Heard(heard)) = self.beginning.as_deref_mut() else {
            return false;
        };
        let taken = heard.split_to(heard.len().min(buffer.remaining()));
        buffer.put_slice(&taken);
        if heard.is_empty() {
            self.beginning = None;
        }
        !taken.is_empty()
    }
}

impl fmt::Debug for Line {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Line")
            .field("tcp", self.tcp())
            .field("tls", &self.is_tls())
            .finish_non_exhaustive()
    }
}

/// The same call on whichever stream there is.
macro_rules! either {
    ($line:expr, $stream:ident => $call:expr) => {
        match &mut $line.io {
            Io::Plain($stream) => {
                let $stream = Pin::new($stream);
                $call
            }
            Io::Tls($stream) => {
                let $stream = Pin::new(&mut $stream.0);
                $call
            }
        }
    };
}

impl AsyncRead for Line {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.beginning.is_some() && self.read_heard(buffer) {
            return Poll::Ready(Ok(()));
        }
        let before = buffer.filled().len();
        let read = either!(self, stream => stream.poll_read(cx, buffer));
        if self.beginning.is_some()
            && let Some(first) = buffer.filled().get(before)
        {
            self.beginning = None;
            if *first == TLS_ALERT {
                return Poll::Ready(Err(io::Error::new(
                    io::ErrorKind::InvalidData,
                    "the listener there expects TLS, and this is plain text",
                )));
            }
        }
        read
    }
}

impl AsyncWrite for Line {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        either!(self, stream => stream.poll_write(cx, bytes))
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        either!(self, stream => stream.poll_write_vectored(cx, slices))
    }

    fn is_write_vectored(&self) -> bool {
        match &self.io {
            Io::Plain(stream) => stream.is_write_vectored(),
            Io::Tls(stream) => stream.0.is_write_vectored(),
        }
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        either!(self, stream => stream.poll_flush(cx))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        either!(self, stream => stream.poll_shutdown(cx))
    }
}

#[cfg(test)]
mod tests {
    use rcgen::generate_simple_self_signed;
    use tokio::{io::AsyncReadExt as _, net::TcpListener};
    use tokio_rustls::TlsConnector;

    use super::*;
    use crate::{ClientSide, ServerSide, TlsClient, TlsServer};

    #[tokio::test]
    async fn a_dropped_line_says_that_it_ends() {
        let own = generate_simple_self_signed(["halley.test".to_owned()]).expect("a name");
        let certificate = own.cert.pem().into_bytes();
        let client = ClientSide::new(&TlsClient {
            authority: certificate.clone(),
            certificate: None,
            key: None,
            server_name: Some("halley.test".to_owned()),
        });
        let server = ServerSide::new(&TlsServer {
            certificate,
            key: own.signing_key.serialize_pem().into_bytes(),
            client_authority: None,
        });
        let (trust, acceptor) = (client.unwrap().trust(), server.unwrap().acceptor());
        let connector = TlsConnector::from(std::sync::Arc::clone(&trust.config));
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let (accepted, connected) = tokio::join!(
            async { acceptor.accept(listener.accept().await.unwrap().0).await },
            async {
                let stream = TcpStream::connect(address).await.unwrap();
                let name = trust.name_of("").unwrap();
                connector.connect(name, stream).await
            }
        );
        drop(Line::tls(accepted.unwrap().into(), Bytes::new()));
        // Without that word this is an error.
        assert_eq!(connected.unwrap().read(&mut [0; 8]).await.unwrap(), 0);
    }
}
