//! How deliveries travel: in one answer, in a body that goes on, or by WebSocket. A carrier knows no endpoint.

pub(crate) mod alone;
pub(crate) mod bayeux;
pub(crate) mod cohort;
pub(crate) mod once;
pub(crate) mod streamed;
pub(crate) mod websocket;

use alone::Place;
use bytes::Bytes;
use halley_env::BoxFuture;
use halley_net::Line;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_tungstenite::{
    WebSocketStream,
    tungstenite::protocol::{Role, WebSocketConfig},
};

/// A WebSocket that was agreed upon, by what is spoken on it.
pub(crate) enum Opened {
    /// Halley's own messages.
    Plain(websocket::Opened),
    /// Those of CometD's and Faye's clients.
    Bayeux(bayeux::Opened),
}

impl Opened {
    /// Serves one that is its connection to its end, or until others take care of it; `read` is what came behind the request.
    pub(crate) fn serve_whole(
        self,
        line: Line,
        read: Bytes,
        place: Place,
    ) -> BoxFuture<'static, ()> {
        match self {
            Self::Plain(opened) => Box::pin(opened.serve_whole(line, read, place)),
            Self::Bayeux(opened) => opened.serve_whole(line, read, place),
        }
    }

    /// Serves it to its end; `read` is what came behind the request. The stream, to be closed.
    pub(crate) async fn serve<S>(self, stream: S, read: Bytes) -> S
    where
        S: AsyncRead + AsyncWrite + Unpin + Send,
    {
        match self {
            Self::Plain(opened) => opened.serve(stream, read).await,
            Self::Bayeux(opened) => opened.serve(stream, read).await,
        }
    }
}

/// This node's end of a WebSocket whose messages have `message_bytes` at most, and of which `buffer_bytes` are read at a time.
async fn server_end<S>(
    stream: S,
    read: Bytes,
    message_bytes: usize,
    buffer_bytes: usize,
) -> WebSocketStream<S>
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    let config = WebSocketConfig::default()
        .read_buffer_size(buffer_bytes)
        .write_buffer_size(0)
        .max_message_size(Some(message_bytes))
        .max_frame_size(Some(message_bytes));
    WebSocketStream::from_partially_read(stream, read.into(), Role::Server, Some(config)).await
}
