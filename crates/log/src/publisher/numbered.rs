//! The publishes of a client's numbered stream. Those that need not wait go to their shard together.
//!
//! Invariant: none is refused for a quota, since all behind it would miss it: it waits for its turn. One whose outcome
//! is unknown here comes again without charge for ten minutes.

use std::{borrow::Borrow, mem, time::Duration};

use halley_shard::{
    ChannelName, ClientAddress, Origin, ProducerId, Publication, Refusal, Stamp, codec,
};

use super::{PublishError, PublishResult, Publisher, Submission, add_results};
use crate::{
    LogError,
    quotas::{Fate, Numbered, Paid},
};

/// What a publish of a numbered stream says of itself (`PublishStream`, docs/protocols/grpc.md).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stream {
    /// The stream's id.
    pub producer: ProducerId,
    /// This publish's number.
    pub sequence: u64,
    /// Number of the stream's previous publish to the same shard.
    pub previous: Option<u64>,
}

/// A numbered publish that its client has paid for; dropped unpublished, it gets back what it has paid itself.
#[derive(Debug)]
pub struct Admission {
    client: ClientAddress,
    stream: Stream,
    paid: Paid,
    /// When its client's quota has room for it, on the monotonic clock, if it had none.
    due: Option<Duration>,
    /// It may begin a channel, and those of its client are counted.
    may_begin_channel: bool,
    /// It does, and has paid for that.
    begins_channel: bool,
    /// Tells its client's sending of it from any other.
    sending: Option<u64>,
}

impl Admission {
    /// For whoever may publish it more than once although its client sent it once: under the same `sending`, a random number,
    /// it is not answered as a duplicate.
    #[must_use]
    pub fn of_sending(mut self, sending: u64) -> Self {
        self.sending = Some(sending);
        self
    }

    /// Whether it goes at once. One that does not holds up all that are published together with it.
    #[must_use]
    pub fn is_immediate(&self) -> bool {
        self.due.is_none() && !self.may_begin_channel && !self.begins_channel
    }

    /// Whether [`Publisher::look_up_channels`] has to ask the log about its channel.
    #[must_use]
    pub fn needs_lookup(&self) -> bool {
        self.may_begin_channel
    }
}

impl Publisher {
    /// Publishes one event of a client's numbered stream.
    ///
    /// # Errors
    /// [`PublishError`]; `OutOfSequence` and `StaleKey` are refusals of the stream's number.
    pub async fn publish_numbered(
        &self,
        stream: Stream,
        publication: Publication,
        deadline: Duration,
    ) -> PublishResult {
        self.publish_numbered_from(ClientAddress::UNKNOWN, stream, publication, deadline)
            .await
    }

    /// As [`Publisher::publish_numbered`]; what shards remember of it takes the share of `client`.
    ///
    /// # Errors
    /// As there.
    pub async fn publish_numbered_from(
        &self,
        client: ClientAddress,
        stream: Stream,
        publication: impl Borrow<Publication>,
        deadline: Duration,
    ) -> PublishResult {
        let publication = publication.borrow();
        let admitted = (
            self.admit_numbered(client, stream, publication),
            publication,
        );
        let mut results = self.publish_admitted(vec![admitted], deadline).await;
        results.pop().expect("as many results as publications")
    }

    /// Has `client` pay for an event of its stream, which [`Publisher::publish_admitted`] takes then.
    #[must_use]
    pub fn admit_numbered(
        &self,
        client: ClientAddress,
        stream: Stream,
        publication: &Publication,
    ) -> Admission {
        let quotas = &self.quotas;
        let (wait, paid) = quotas.wait_to_publish(client, || Numbered {
            producer: stream.producer,
            sequence: stream.sequence,
            channel: publication.channel.hash64(),
            bytes: publication.content.data.len(),
        });
        Admission {
            client,
            stream,
            paid,
            due: self.due_in(wait),
            may_begin_channel: quotas.counts_channels(client)
                && !quotas.is_known(publication.channel.hash64()),
            begins_channel: false,
            sending: None,
        }
    }

    fn due_in(&self, wait: Duration) -> Option<Duration> {
        (!wait.is_zero()).then(|| self.env.clock.monotonic().saturating_add(wait))
    }

    /// Publishes numbered events in their order, as one packet; a result for each, as by [`Publisher::publish_numbered`].
    /// `deadline` counts from when the last has had its turn. Where their channels are not all of one shard, as after an edge
    /// has found another cluster, none is sent: each is told [`LogError::NoLeader`].
    pub async fn publish_admitted(
        &self,
        mut admitted: Vec<(Admission, &Publication)>,
        deadline: Duration,
    ) -> Vec<PublishResult> {
        self.wait_for_turns(&mut admitted).await;
        for (admission, _) in &mut admitted {
            admission.paid.fate = Fate::Unknown;
        }
        let began = self.env.clock.monotonic();
        let unanswered = self.unanswered(admitted.len());
        let results = self.submit_admitted(&admitted, deadline).await;
        unanswered.answer();
        let results = results.unwrap_or_else(|error| vec![Err(error.into()); admitted.len()]);
        let took = self.env.clock.monotonic().saturating_sub(began);
        self.took.record_many(took.as_secs_f64(), results.len());
        for ((admission, _), result) in admitted.iter_mut().zip(&results) {
            self.count(result);
            admission.paid.fate = fate(result);
        }
        results
    }

    /// Waits until all of them go at once; whether a quota has held any back. [`Publisher::publish_admitted`] does so by itself.
    pub async fn wait_for_turns(&self, admitted: &mut [(Admission, &Publication)]) -> bool {
        let mut has_waited = false;
        for (admission, publication) in admitted {
            if admission.needs_lookup() {
                Box::pin(self.look_up_channel(admission, publication)).await;
            }
            if let Some(due) = admission.due {
                // One that is overdue does not wait for the timer's next step: a later one may need no timer at all.
                let left = due.saturating_sub(self.env.clock.monotonic());
                if !left.is_zero() {
                    self.env.clock.sleep(left).await;
                }
                (admission.due, has_waited) = (None, true);
            }
            if mem::take(&mut admission.begins_channel) {
                self.quotas.note_known(publication.channel.hash64());
            }
        }
        has_waited
    }

    /// The first part of [`Publisher::wait_for_turns`]: finds out which of them begin a channel. After it only a quota holds any back.
    pub async fn look_up_channels(&self, admitted: &mut [(Admission, &Publication)]) {
        for (admission, publication) in admitted {
            if admission.needs_lookup() {
                Box::pin(self.look_up_channel(admission, publication)).await;
            }
        }
    }

    async fn look_up_channel(&self, admission: &mut Admission, publication: &Publication) {
        if let Some(cluster) = self.log.cluster() {
            let (client, one) = (admission.client, std::slice::from_ref(publication));
            for channel in self.new_channels(client, one, cluster).await {
                let due = self.due_in(self.quotas.wait_to_begin_channel(client, channel));
                (admission.due, admission.begins_channel) = (admission.due.max(due), true);
            }
        }
        admission.may_begin_channel = false;
    }

    async fn submit_admitted(
        &self,
        admitted: &[(Admission, &Publication)],
        deadline: Duration,
    ) -> Result<Vec<PublishResult>, LogError> {
        let Some((_, first)) = admitted.first() else {
            return Ok(Vec::new());
        };
        let (cluster, ends) = self.begin(deadline).await?;
        let shard_of = |channel: &ChannelName| cluster.shards.shard_of(channel.hash64());
        let shard = shard_of(&first.channel);
        if admitted
            .iter()
            .any(|(_, one)| shard_of(&one.channel) != shard)
        {
            return Err(LogError::NoLeader { shard });
        }
        let submission = Submission {
            cluster,
            shard,
            ends,
        };
        // One draw tells this sending from any other of the same numbers.
        let drawn = self.env.rng.next_u64();
        let tells_clients = self.tells_clients_apart();
        let publishes = admitted.iter().map(|(admission, publication)| {
            let Admission { client, stream, .. } = *admission;
            let stamp = Stamp {
                producer: stream.producer,
                sequence: stream.sequence,
                previous: stream.previous,
                origin: Origin::Client {
                    submission: admission.sending.unwrap_or(drawn),
                },
            };
            let client = (tells_clients && client.is_known()).then_some(client);
            (client, stamp, *publication)
        });
        let commands = codec::encode_publishes(&publishes.collect::<Vec<_>>());
        let replies = self.submit_all(&submission, commands).await;
        let mut results = Vec::with_capacity(replies.len());
        for reply in replies {
            add_results(reply, 1, &submission, &mut results);
        }
        Ok(results)
    }
}

/// What was not stored comes again, and is paid for once.
fn fate(result: &PublishResult) -> Fate {
    match result {
        // What had no room comes again at once, and would have to wait for its turn behind others.
        Err(PublishError::Log(e)) if *e == LogError::UnknownOutcome || e.is_of_the_moment() => {
            Fate::Unknown
        }
        Err(
            PublishError::Log(_)
            | PublishError::Exceeded(_)
            | PublishError::Refused(Refusal::OutOfSequence { .. } | Refusal::Overloaded { .. }),
        ) => Fate::Refused,
        Ok(_) | Err(PublishError::Refused(_)) => Fate::Done,
    }
}
