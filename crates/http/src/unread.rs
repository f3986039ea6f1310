//! Bodies of HTTP/1 that their answer did not need. hyper closes the connection where one is not there at once, after an answer
//! that does not say so: the next request of a pool would get none.

use http_body_util::{BodyExt as _, Limited};
use hyper::{
    Request, Version,
    body::{Body as _, Incoming},
    header::{CONNECTION, EXPECT},
};
use tokio::sync::oneshot;

use crate::{
    answer::Answer,
    front::Front,
    limits::{CONNECTION_BUFFER_BYTES, UNREAD_BODY_TIME},
    received::Received,
};

/// What will be left of a request's body.
#[derive(Debug, Default)]
pub(crate) struct Unread {
    body: Option<oneshot::Receiver<Incoming>>,
    /// Reading it would tell its client to send it.
    expects: bool,
}

impl Unread {
    /// The request for whoever answers it.
    pub(crate) fn watch(request: Request<Incoming>) -> (Request<Received>, Self) {
        if request.version() >= Version::HTTP_2 || request.body().is_end_stream() {
            return (request.map(Received::Coming), Self::default());
        }
        let (parts, body) = request.into_parts();
        let (lent, body) = Received::lend(body);
        let unread = Self {
            body: Some(body),
            expects: parts.headers.contains_key(EXPECT),
        };
        (Request::from_parts(parts, lent), unread)
    }

    /// Whether `answer` has to be the last one because of it.
    pub(crate) fn ends_connection<'a>(
        self,
        answer: &Answer,
        front: &'a Front,
    ) -> impl Future<Output = bool> + use<'a> {
        let is_last = self.expects || answer.headers().contains_key(CONNECTION);
        async move {
            match self.body.and_then(|mut body| body.try_recv().ok()) {
                Some(body) => is_last || !Box::pin(discard(front, body)).await,
                None => false,
            }
        }
    }
}

/// Reads a body that its answer did not need, if it is small and comes at once; whether it did.
async fn discard(front: &Front, body: Incoming) -> bool {
    tokio::select! {
        biased;
        read = Limited::new(body, CONNECTION_BUFFER_BYTES).collect() => read.is_ok(),
        () = front.env().clock.sleep(UNREAD_BODY_TIME) => false,
    }
}
