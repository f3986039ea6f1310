//! What a socket publishes: one after the other, so that its events keep their order, beside everything else.
//!
//! Invariant: what waits is within its bounds.

use std::{fmt, sync::Arc};

use halley_auth::Who;
use halley_env::BoxFuture;
use halley_wire::{
    publish::PublishForm,
    socket::{self, Id, Refused},
};

use super::waiting::Waiting;
use crate::{
    endpoint::publish,
    front::Front,
    meters,
    reject::{Reject, advise_retry},
};

/// Publishes that wait, and the one that is under way.
pub(super) struct Publishing {
    front: Arc<Front>,
    waiting: Waiting<(Id, Who, PublishForm)>,
    under_way: Option<BoxFuture<'static, Vec<u8>>>,
}

impl Publishing {
    pub(super) fn new(front: &Arc<Front>) -> Self {
        Self {
            front: Arc::clone(front),
            waiting: Waiting::default(),
            under_way: None,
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

    /// Takes on one more, whose message has so many bytes.
    ///
    /// # Errors
    /// Too many wait.
    pub(super) fn push(
        &mut self,
        id: Id,
        who: Who,
        form: PublishForm,
        bytes: usize,
    ) -> Result<(), Reject> {
        self.waiting.push((id, who, form), bytes)
    }

    /// The next result, as a message; never while there is nothing to publish. Cancel-safe.
    pub(super) async fn next(&mut self) -> Vec<u8> {
        loop {
            if let Some(publishing) = &mut self.under_way {
                let result = publishing.await;
                self.under_way = None;
                return result;
            }
            let Some(((id, who, form), _)) = self.waiting.pop() else {
                return std::future::pending().await;
            };
            let front = Arc::clone(&self.front);
            self.under_way = Some(Box::pin(async move {
                let rng = front.env().rng.as_ref();
                match publish::stored(&front, &who, form).await {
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
            }));
        }
    }
}

impl fmt::Debug for Publishing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Publishing")
            .field("waiting", &self.waiting.len())
            .field("under_way", &self.under_way.is_some())
            .finish_non_exhaustive()
    }
}
