//! A request's body, by whomever its head was read.

use std::{
    pin::Pin,
    task::{Context, Poll, ready},
};

use bytes::Bytes;
use hyper::body::{Body, Frame, Incoming, SizeHint};
use tokio::sync::oneshot;

/// See the module.
#[derive(Debug)]
pub(crate) enum Received {
    /// On its way, by hyper.
    Coming(Incoming),
    /// The same, and given back unless it is read to its end; nothing after that end.
    Lent(Option<Box<(Incoming, oneshot::Sender<Incoming>)>>),
    /// All there; nothing once it was taken.
    Whole(Option<Bytes>),
}

impl Received {
    /// One that is lent, and where it comes back.
    pub(crate) fn lend(body: Incoming) -> (Self, oneshot::Receiver<Incoming>) {
        let (back, unread) = oneshot::channel();
        (Self::Lent(Some(Box::new((body, back)))), unread)
    }
}

impl Drop for Received {
    fn drop(&mut self) {
        if let Self::Lent(lent) = self
            && let Some(lent) = lent.take()
        {
            let (body, back) = *lent;
            drop(back.send(body));
        }
    }
}

impl Body for Received {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, hyper::Error>>> {
        match self.get_mut() {
            Self::Coming(body) => Poll::Ready(ready!(Pin::new(body).poll_frame(cx))),
            Self::Lent(lent) => {
                let Some((body, _)) = lent.as_deref_mut() else {
                    return Poll::Ready(None);
                };
                let frame = ready!(Pin::new(body).poll_frame(cx));
                if frame.is_none() {
                    *lent = None;
                }
                Poll::Ready(frame)
            }
            Self::Whole(bytes) => Poll::Ready(bytes.take().map(Frame::data).map(Ok)),
        }
    }

    fn is_end_stream(&self) -> bool {
        match self {
            Self::Coming(body) => body.is_end_stream(),
            Self::Lent(lent) => lent.is_none(),
            Self::Whole(bytes) => bytes.is_none(),
        }
    }

    fn size_hint(&self) -> SizeHint {
        match self {
            Self::Coming(body) => body.size_hint(),
            Self::Lent(Some(lent)) => lent.0.size_hint(),
            Self::Lent(None) => SizeHint::with_exact(0),
            Self::Whole(bytes) => SizeHint::with_exact(bytes.as_ref().map_or(0, Bytes::len) as u64),
        }
    }
}
