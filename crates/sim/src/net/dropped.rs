//! That a stream was dropped by the node that opened it takes as long as a message to reach the other one, which serves it until
//! then. So messages of a stream that was given up arrive beside those of the next one.
//!
//! Invariant: nobody hears what is answered meanwhile.

use std::task::{Poll, ready};

use bytes::Bytes;
use futures_util::{
    StreamExt as _, future,
    stream::{self, BoxStream},
};
use halley_env::BoxFuture;

/// `answers`, which are still made when they have been dropped, until that is `noticed`.
pub(super) fn served_until(
    answers: BoxStream<'static, Bytes>,
    noticed: BoxFuture<'static, ()>,
) -> BoxStream<'static, Bytes> {
    let mut served = Served(Some((answers, noticed)));
    let answers = stream::poll_fn(move |context| {
        let Some((answers, _)) = &mut served.0 else {
            return Poll::Ready(None);
        };
        let answer = ready!(answers.poll_next_unpin(context));
        if answer.is_none() {
            served.0 = None;
        }
        Poll::Ready(answer)
    });
    answers.boxed()
}

/// Empty once the answers have ended.
struct Served(Option<(BoxStream<'static, Bytes>, BoxFuture<'static, ()>)>);

impl Drop for Served {
    fn drop(&mut self) {
        // There is no runtime when the run is over.
        if let (Some((answers, noticed)), Ok(runtime)) =
            (self.0.take(), tokio::runtime::Handle::try_current())
        {
            // Ends by itself: the news arrives, or the connection breaks.
            runtime.spawn(answers.take_until(noticed).for_each(|_| future::ready(())));
        }
    }
}
