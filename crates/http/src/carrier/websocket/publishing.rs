//! What a socket publishes: one batch after the other, so that its events keep their order, beside everything else. A batch is the
//! oldest publish and those to the same channel that wait right behind it.
//!
//! Invariant: what waits is within its bounds. No publish is refused because one before it in its batch was.

use std::{convert::Infallible, fmt, future::ready, iter, sync::Arc};

use halley_auth::Who;
use halley_env::BoxFuture;
use halley_shard::Publication;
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
    limits::{SOCKET_BATCH_BYTES, SOCKET_BATCH_MAX, SOCKET_KEY_WAITS_MAX},
    meters,
    reject::{Reject, advise_retry},
};

/// Publishes that wait, and the batch that is under way.
pub(super) struct Publishing {
    front: Arc<Front>,
    waiting: Waiting<(Id, Who, PublishForm)>,
    under_way: Option<Box<Batch>>,
    /// The next batch may have twice as many as the last one stored: those behind a refused one are sent in vain.
    stored: usize,
    has_given_up: bool,
}

type Outcome = Result<ResultForm, Reject>;

/// All but the first of it stay among those that wait until they are answered.
enum Batch {
    Sent {
        first: Id,
        count: usize,
        /// See [`store`].
        outcomes: BoxFuture<'static, Vec<Outcome>>,
    },
    /// The first was answered, and at least one outcome is left.
    Back(std::vec::IntoIter<Outcome>),
}

impl Publishing {
    pub(super) fn new(front: &Arc<Front>) -> Self {
        Self {
            front: Arc::clone(front),
            waiting: Waiting::default(),
            under_way: None,
            stored: 0,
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

    /// Waits for none any more: the outcome of those under way is unknown, and the others are refused.
    pub(super) fn give_up(&mut self) {
        self.has_given_up = true;
        if let Some(Batch::Sent {
            count, outcomes, ..
        }) = self.under_way.as_deref_mut()
        {
            let unknown = iter::repeat_with(|| Err(Reject::unknown_outcome()));
            *outcomes = Box::pin(ready(unknown.take(*count).collect()));
        }
    }

    /// Brings the batch that is under way to its end, while nobody can be answered. One that stood still would keep its room and
    /// its turn from everybody else. Cancel-safe.
    pub(super) async fn go_on(&mut self) -> Infallible {
        if let Some(Batch::Sent { outcomes, .. }) = self.under_way.as_deref_mut() {
            let back = outcomes.as_mut().await;
            *outcomes = Box::pin(ready(back));
        }
        std::future::pending().await
    }

    /// The next result, as a message; never while there is nothing to publish. One whose token has ended while it waited goes by the
    /// socket's `latest`. Cancel-safe.
    pub(super) async fn next(&mut self, latest: &Who) -> Vec<u8> {
        loop {
            if let Some(batch) = self.under_way.as_deref_mut() {
                let (id, mut outcomes) = match batch {
                    Batch::Sent {
                        first, outcomes, ..
                    } => (*first, outcomes.await.into_iter()),
                    Batch::Back(outcomes) => {
                        let ((id, ..), _) = self.waiting.pop().expect("it is of the batch");
                        (id, std::mem::take(outcomes))
                    }
                };
                let outcome = outcomes.next().expect("there is at least one");
                self.stored += usize::from(outcome.as_ref().is_ok_and(|it| it.outcome.is_ok()));
                match outcomes.len() {
                    0 => self.under_way = None,
                    _ => *batch = Batch::Back(outcomes),
                }
                return message(&self.front, id, outcome);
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
            let batch = match checked(&self.front, &who, form, arrival) {
                Ok(first) => self.batch(&who, first, arrival.bytes),
                Err(reject) => return message(&self.front, id, Err(reject)),
            };
            self.stored = 0;
            self.under_way = Some(Box::new(Batch::Sent {
                first: id,
                count: batch.len(),
                outcomes: Box::pin(store(Arc::clone(&self.front), who, batch)),
            }));
        }
    }

    /// `first`, whose message has so many `bytes`, and those that can go with it.
    fn batch(&self, who: &Who, first: Publication, mut bytes: usize) -> Vec<Publication> {
        let most = match self
            .front
            .publisher()
            .quotas()
            .counts_publishes(who.address)
        {
            // A quota would refuse a batch as a whole, and charge twice for what is sent again.
            true => 1,
            false => (2 * self.stored).clamp(1, SOCKET_BATCH_MAX),
        };
        let mut batch = vec![first];
        for ((_, other, form), arrival) in self.waiting.iter().take(most - 1) {
            bytes += arrival.bytes;
            let fits = bytes <= SOCKET_BATCH_BYTES
                && form.channel == batch[0].channel.as_str()
                && other.caller.is_same_as(&who.caller);
            match fits.then(|| checked(&self.front, who, form.clone(), *arrival)) {
                Some(Ok(next)) => batch.push(next),
                Some(Err(_)) | None => break,
            }
        }
        batch
    }
}

/// What a client is told of its publish.
fn message(front: &Front, id: Id, result: Outcome) -> Vec<u8> {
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

/// The outcomes of the first of `batch`, and of those behind it that are stored or may be. The others get another turn.
async fn store(front: Arc<Front>, who: Who, mut batch: Vec<Publication>) -> Vec<Outcome> {
    let code = |it: &ResultForm| it.outcome.as_ref().err().map(|why| why.code);
    let allowed = match publish::Allowed::to(&front, &who, &batch[0].channel).await {
        Ok(allowed) => allowed,
        Err(reject) => return vec![Err(reject)],
    };
    loop {
        let alone = (batch.len() > 1).then(|| batch[0].clone());
        let mut results = allowed.store(batch).await;
        let first = results.next().expect("each publication has a result");
        if let (Some(alone), Some(Code::Overloaded)) = (alone, code(&first)) {
            // There may be room for one.
            batch = vec![alone];
            continue;
        }
        let others = results.take_while(|it| matches!(code(it), None | Some(Code::UnknownOutcome)));
        return iter::once(first).chain(others).map(Ok).collect();
    }
}

/// One whose turn has come, unless it is beyond a limit, or its key may have been forgotten while it waited.
fn checked(
    front: &Front,
    who: &Who,
    form: PublishForm,
    arrival: Arrival,
) -> Result<Publication, Reject> {
    let waited = front.env().clock.monotonic().saturating_sub(arrival.at);
    if form.key.is_some() && waited > SOCKET_KEY_WAITS_MAX {
        let (waited, most) = (waited.as_secs(), SOCKET_KEY_WAITS_MAX.as_secs());
        let detail = format!(
            "the publish has waited {waited} s on this socket, one with a key may wait {most} s"
        );
        return Err(Reject::new(Code::Overloaded, detail));
    }
    Ok(publish::checked(front, who, form)?)
}

impl fmt::Debug for Publishing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Publishing")
            .field("waiting", &self.waiting.len())
            .field("under_way", &self.under_way.is_some())
            .finish_non_exhaustive()
    }
}
