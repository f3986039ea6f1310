//! A socket's requests for events: they wait beside everything else, or in a [cohort](crate::session_cohort).
//!
//! Invariant: a socket joins between two messages only, either way, and with nothing else under way.

use std::sync::Arc;

use futures_util::{FutureExt as _, SinkExt as _, StreamExt as _};
use halley_session::Kind;
use halley_wire::{Rejection, bayeux::Message};
use tokio::io::{AsyncRead, AsyncWrite};

use super::{End, Socket};
use crate::{endpoint::bayeux::Connect, front::Front, session_cohort::WayIn};

/// What a request came to.
pub(super) enum Came {
    Told(Result<Vec<u8>, Rejection>),
    /// It might wait in a cohort of this kind, of which so many are in none.
    Offered(Box<(Box<Connect>, (Kind, usize))>),
}

impl<S: AsyncRead + AsyncWrite + Unpin + Send> Socket<S> {
    /// Has a request wait that has come.
    pub(super) fn take_up(&mut self, message: Message) {
        let offers = self.joins && self.kept.alone == 0;
        self.kept.alone = self.kept.alone.saturating_sub(1);
        let exchange = self.kept.exchange.clone();
        let front = Arc::clone(exchange.front());
        // What is needed until then is given back before it waits.
        let taking = Box::pin(async move {
            let taken = exchange.take_up(message).await;
            taken.map(|taken| taken.map(Box::new))
        });
        self.connects.push(Box::pin(async move {
            let connect = match taking.await {
                Ok(Ok(connect)) => connect,
                Ok(Err(refused)) => return Came::Told(Ok(refused)),
                Err(rejection) => return Came::Told(Err(rejection)),
            };
            wait(front, connect, offers).await
        }));
    }

    /// The same of one that was taken up; whether it `offers` that to a cohort first.
    pub(super) fn wait_for(&mut self, connect: Box<Connect>, offers: bool) {
        let front = Arc::clone(self.kept.exchange.front());
        self.connects.push(Box::pin(wait(front, connect, offers)));
    }

    /// Goes on with what a request came to; or gives it back with the way into its cohort.
    pub(super) async fn came(&mut self, came: Came) -> Result<Option<(WayIn, Box<Connect>)>, End> {
        let (connect, kind) = match came {
            Came::Told(told) => return self.say(told).await.map(|()| None),
            Came::Offered(offered) => *offered,
        };
        let front = Arc::clone(self.kept.exchange.front());
        // A cohort looks at the age of its sockets only when it pings them.
        let is_young = !self
            .kept
            .is_old(front.env().clock.monotonic() + front.config().keepalive);
        let way_in = match is_young && front.admit().is_ok() && self.is_at_rest()? {
            true => front.session_cohorts().way_in(kind, &front),
            false => None,
        };
        let Some(way_in) = way_in else {
            self.wait_for(connect, false);
            return Ok(None);
        };
        Ok(Some((way_in, connect)))
    }

    /// Whether all that was said is answered, and all that was answered is written.
    fn is_at_rest(&mut self) -> Result<bool, End> {
        if !self.connects.is_empty() || self.answers.is_some() || !self.waiting.is_empty() {
            return Ok(false);
        }
        if let Some(message) = self.stream.next().now_or_never() {
            return self.hear(message).map(|()| false);
        }
        let is_written = matches!(self.stream.flush().now_or_never(), Some(Ok(())));
        Ok(is_written && self.stream.get_ref().is_between())
    }
}

async fn wait(front: Arc<Front>, mut connect: Box<Connect>, offers: bool) -> Came {
    if offers
        && connect.offer()
        && let Some(kind) = Box::pin(connect.kind()).await
    {
        return Came::Offered(Box::new((connect, kind)));
    }
    let answered = connect.wait().await;
    Came::Told(connect.list(&front, answered))
}
