//! How deliveries travel: in one answer, in a body that goes on, or by WebSocket. A carrier knows no endpoint.

pub(crate) mod alone;
pub(crate) mod bayeux;
pub(crate) mod cohort;
pub(crate) mod messages;
pub(crate) mod once;
pub(crate) mod streamed;
pub(crate) mod websocket;

use alone::Place;
use bytes::Bytes;
use halley_env::BoxFuture;
use halley_net::Line;
use messages::Duplex;

use crate::session_cohort;

/// A WebSocket that was agreed upon, by what is spoken on it.
pub(crate) enum Opened {
    /// Halley's own messages.
    Plain(websocket::Opened),
    /// Those of CometD's and Faye's clients.
    Bayeux(bayeux::Kept),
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
            Self::Bayeux(kept) => session_cohort::serve_socket(kept, line, read, place),
        }
    }

    /// Serves it to its end; `read` is what came behind the request. The stream, to be closed.
    pub(crate) async fn serve<S: Duplex>(self, stream: S, read: Bytes) -> S {
        match self {
            Self::Plain(opened) => opened.serve(stream, read).await,
            Self::Bayeux(kept) => {
                // What is needed to begin and to end is given back in between.
                let mut socket = Box::pin(kept.open(stream, read)).await;
                let Err(closing) = socket.live().await else {
                    unreachable!("none of its requests is offered");
                };
                Box::pin(socket.end(closing)).await
            }
        }
    }
}
