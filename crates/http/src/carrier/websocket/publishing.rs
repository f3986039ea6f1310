//! What a socket publishes: one after the other, so that its events keep their order, beside everything else.
//!
//! Invariant: what waits is within its bounds.

use std::{fmt, future::ready, sync::Arc};

use halley_auth::Who;
use halley_env::BoxFuture;
use halley_wire::{
    Code,
    answer::ResultForm,
    publish::PublishForm,
    socket::{self, Id, Refused},
};

use super::waiting::{Arrival, Waiting};
use crate::{
    endpoint::publish,
    front::Front,
    limits::SOCKET_KEY_WAITS_MAX,
    meters,
    reject::{Reject, advise_retry},
};

/// Publishes that wait, and the one that is under way.
pub(super) struct Publishing {
    front: Arc<Front>,
    waiting: Waiting<(Id, Who, PublishForm)>,
    under_way: Option<(Id, BoxFuture<'static, Result<ResultForm, Reject>>)>,
    has_given_up: bool,
}

impl Publishing {
    pub(super) fn new(front: &Arc<Front>) -> Self {
        Self {
            front: Arc::clone(front),
            waiting: Waiting::default(),
            under_way: None,
            has_given_up: false,
        }
    }

    /// Whether there is nothing to publish.
    pub(super) fn is_idle(&self) -> bool {
        self.under_way.is_none() && self.waiting.len() == 0
    }

    /// Whether no more is taken on for now.
    pub(super) fn is_full(&self) -> bool {
        self.waiting.is_full()
    }

    /// Takes on one more.
    ///
    /// # Errors
    /// Too many wait.
    pub(super) fn push(
        &mut self,
        id: Id,
        who: Who,
        form: PublishForm,
        arrival: Arrival,
    ) -> Result<(), Reject> {
        self.waiting.push((id, who, form), arrival)
    }

    /// Waits for none any more: the outcome of the one under way is unknown, and the others are refused.
    pub(super) fn give_up(&mut self) {
        self.has_given_up = true;
        if let Some((_, publishing)) = &mut self.under_way {
            *publishing = Box::pin(ready(Err(Reject::unknown_outcome())));
        }
    }

    /// The next result, as a message; never while there is nothing to publish. One whose token has ended while it waited goes by the
    /// socket's `latest`. Cancel-safe.
    pub(super) async fn next(&mut self, latest: &Who) -> Vec<u8> {
        loop {
            if let Some((id, publishing)) = &mut self.under_way {
                let result = message(&self.front, *id, publishing.await);
                self.under_way = None;
                return result;
            }
            let Some(((id, mut who, form), arrival)) = self.waiting.pop() else {
                return std::future::pending().await;
            };
            if self.has_given_up {
                return message(&self.front, id, Err(too_late(&self.front)));
            }
            if !self.front.access().is_still_good(&who.caller) {
                who = latest.clone();
            }
            let front = Arc::clone(&self.front);
            let publishing = async move { stored(&front, &who, form, arrival).await };
            self.under_way = Some((id, Box::pin(publishing)));
        }
    }
}

/// What a client is told of its publish.
fn message(front: &Front, id: Id, result: Result<ResultForm, Reject>) -> Vec<u8> {
    let rng = front.env().rng.as_ref();
    match result {
        Ok(mut form) => {
            advise_retry(form.outcome.as_mut().err(), rng);
            socket::published(id, &form)
        }
        Err(Reject { mut rejection, .. }) => {
            advise_retry([&mut rejection], rng);
            meters::note_limit(&rejection);
            let id = Some(id);
            socket::refused(&Refused { id, rejection })
        }
    }
}

/// The refusal of one whose socket ends before its turn.
fn too_late(front: &Front) -> Reject {
    if front.drain().begun() {
        return Reject::draining();
    }
    let most = front.config().publish_time.as_secs();
    let detail = format!(
        "this socket ends, and the publishes before this one have used the {most} s that were left"
    );
    Reject::new(Code::Overloaded, detail)
}

/// Publishes one whose turn has come, unless its key may have been forgotten while it waited.
async fn stored(
    front: &Front,
    who: &Who,
    form: PublishForm,
    arrival: Arrival,
) -> Result<ResultForm, Reject> {
    let waited = front.env().clock.monotonic().saturating_sub(arrival.at);
    if form.key.is_some() && waited > SOCKET_KEY_WAITS_MAX {
        let (waited, most) = (waited.as_secs(), SOCKET_KEY_WAITS_MAX.as_secs());
        let detail = format!(
            "the publish has waited {waited} s on this socket, one with a key may wait {most} s"
        );
        return Err(Reject::new(Code::Overloaded, detail));
    }
    publish::stored(front, who, form).await
}

impl fmt::Debug for Publishing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Publishing")
            .field("waiting", &self.waiting.len())
            .field("under_way", &self.under_way.is_some())
            .finish_non_exhaustive()
    }
}
