//! The quotas of publishes that have an order of their own, and cannot be refused one by one.
//!
//! Invariant: what may be stored stays paid for. Only the same publish comes again for free: after it had no answer, and for
//! about as long as its shard recognises it.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use halley_shard::{ClientAddress, ProducerId, limits::DEDUPE_MS};

use super::{Inner, Quotas};

/// Publishes without an answer that are remembered, at most: then they are charged again.
const UNANSWERED_MAX: usize = 65_536;
/// How long after it first had no answer a publish comes again for free.
const FREE_FOR: Duration = Duration::from_millis(DEDUPE_MS);

/// What is the same where a publish comes again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Numbered {
    pub(crate) producer: ProducerId,
    pub(crate) sequence: u64,
    /// Hash of its name: each shard has its own numbers.
    pub(crate) channel: u64,
    /// Of its payload.
    pub(crate) bytes: usize,
}

/// Publishes that were paid for and have no answer, and until when they come again for free, on the monotonic clock.
#[derive(Debug, Default)]
pub(super) struct Unanswered(BTreeMap<Numbered, Duration>);

impl Unanswered {
    fn note(&mut self, publish: Numbered, free_until: Duration) {
        if self.0.len() >= UNANSWERED_MAX {
            self.0.clear();
        }
        self.0.insert(publish, free_until);
    }
}

/// What was paid for a numbered publish, until it is known what became of that.
#[derive(Debug)]
pub(crate) struct Paid {
    /// `None` where publishes are not counted.
    payment: Option<Payment>,
    pub(crate) fate: Fate,
}

#[derive(Debug)]
struct Payment {
    quotas: Arc<Inner>,
    client: ClientAddress,
    publish: Numbered,
    /// Set where an earlier copy has paid, which may be stored.
    free_until: Option<Duration>,
}

/// What became of a publish that was paid for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fate {
    /// It has its answer.
    Done,
    /// Nothing of this copy was stored, or sent yet: it gets back what it has paid itself.
    Refused,
    /// It may be stored, as where its caller went away. Should it come again, it is not charged.
    Unknown,
}

impl Quotas {
    /// As [`Quotas::publish`], but nothing is refused: how long `publish` has to wait for those before it, and what it has paid.
    pub(crate) fn wait_to_publish(
        &self,
        client: ClientAddress,
        publish: impl FnOnce() -> Numbered,
    ) -> (Duration, Paid) {
        let paid = |payment| Paid {
            payment,
            fate: Fate::Refused,
        };
        let Some(inner) = self.of(client).filter(|_| self.counts_publishes(client)) else {
            return (Duration::ZERO, paid(None));
        };
        let (publish, now) = (publish(), inner.clock.monotonic());
        let mut state = inner.state();
        let free_until = state.unanswered.0.remove(&publish);
        let free_until = free_until.filter(|until| now < *until);
        let mut wait = Duration::ZERO;
        if free_until.is_none() {
            let over = state.pay(client, &inner.publishing(1, publish.bytes), false, now);
            wait = over.err().and_then(|it| it.retry_after).unwrap_or_default();
        }
        let payment = Payment {
            quotas: Arc::clone(inner),
            client,
            publish,
            free_until,
        };
        (wait, paid(Some(payment)))
    }
}

impl Drop for Paid {
    fn drop(&mut self) {
        let Some(payment) = &self.payment else {
            return;
        };
        let (quotas, publish) = (&payment.quotas, payment.publish);
        let free_until = match (self.fate, payment.free_until) {
            (Fate::Done, _) => return,
            (Fate::Refused, None) => {
                return quotas.give_back(payment.client, &quotas.publishing(1, publish.bytes));
            }
            (Fate::Unknown, None) => quotas.clock.monotonic() + FREE_FOR,
            (Fate::Refused | Fate::Unknown, Some(until)) => until,
        };
        quotas.state().unanswered.note(publish, free_until);
    }
}
