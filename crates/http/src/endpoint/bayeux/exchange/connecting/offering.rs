//! Requests for events that come by a WebSocket: each is offered to a [cohort](crate::session_cohort), or waits by itself.

use std::sync::Arc;

use halley_env::BoxFuture;
use halley_session::Kind;
use halley_wire::bayeux::Message;

use super::Connect;
use crate::{
    endpoint::bayeux::{
        arrival,
        exchange::{Exchange, List, Way},
    },
    front::Front,
    limits::ALONE_REQUESTS,
};

/// What one came to.
pub(crate) enum Came {
    Told(List),
    Offered(Box<Offered>),
}

/// One that might wait in a cohort.
pub(crate) struct Offered {
    pub(crate) front: Arc<Front>,
    pub(crate) connect: Box<Connect>,
    /// Of that cohort; and how many of this kind are in none.
    pub(crate) kind: (Kind, usize),
}

impl Exchange {
    /// Its socket is one that a cohort could take.
    pub(crate) fn offer_connects(&mut self) {
        if let Way::Socket { alone } = &mut self.way {
            alone.get_or_insert(0);
        }
    }

    /// The next few of its requests are not offered.
    pub(crate) fn stay_alone(&mut self) {
        if let Way::Socket { alone: Some(alone) } = &mut self.way {
            *alone = ALONE_REQUESTS;
        }
    }

    /// Takes one up, and waits for what it comes to.
    pub(crate) fn connect(&mut self, message: Message) -> BoxFuture<'static, Came> {
        let offers = match &mut self.way {
            Way::Socket { alone: Some(alone) } => {
                std::mem::replace(alone, alone.saturating_sub(1)) == 0
            }
            Way::Socket { alone: None } | Way::Requests(_) => false,
        };
        let (exchange, front) = (self.clone(), Arc::clone(&self.front));
        let arrived = arrival(&front);
        // What is needed until then is given back before it waits.
        let taking = Box::pin(async move {
            let taken = exchange.take_up(message, arrived).await;
            taken.map(|taken| taken.map(Box::new))
        });
        Box::pin(async move {
            let connect = match taking.await {
                Ok(Ok(connect)) => connect,
                Ok(Err(refused)) => return Came::Told(Ok(refused)),
                Err(rejection) => return Came::Told(Err(rejection)),
            };
            came(front, connect, offers).await
        })
    }
}

impl Connect {
    /// Waits for what it comes to; whether it `offers` itself first.
    pub(crate) fn came(
        self: Box<Self>,
        front: Arc<Front>,
        offers: bool,
    ) -> BoxFuture<'static, Came> {
        Box::pin(came(front, self, offers))
    }
}

impl Offered {
    /// No cohort takes it: it waits by itself.
    pub(crate) fn declined(self) -> BoxFuture<'static, Came> {
        self.connect.came(self.front, false)
    }
}

async fn came(front: Arc<Front>, mut connect: Box<Connect>, offers: bool) -> Came {
    if offers
        && connect.offer()
        && let Some(kind) = Box::pin(connect.kind()).await
    {
        return Came::Offered(Box::new(Offered {
            front,
            connect,
            kind,
        }));
    }
    let answered = connect.wait().await;
    Came::Told(connect.list(&front, answered))
}
