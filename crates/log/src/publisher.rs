//! Publishes for everybody who publishes on this node: which shard, what it costs, what came of each.
//!
//! Invariant: each publication has one result, in its place.

mod batch;
mod command;
mod numbered;
mod recall;
mod submission;

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use futures_util::future::join_all;
use halley_env::Env;
use halley_shard::{
    ChannelName, ClientAddress, Command, Cursor, ProducerId, Publication, Published, Refusal,
    Reply, Revision, ShardId, Stamp, codec, level,
};
use metrics::{Counter, Histogram, counter, histogram};
use thiserror::Error;

pub use batch::{BatchError, BatchItem};
pub use numbered::{Admission, Stream};
use submission::Submission;

use crate::{
    Cluster, LogError, ReadAnswer, ReadQuery, ShardLog, limits,
    quotas::{Exceeded, Quotas},
    route::Minter,
};

/// Publishes for everybody who publishes on this node; cheap to clone.
#[derive(Clone, Debug)]
pub struct Publisher {
    log: Arc<dyn ShardLog>,
    env: Env,
    minter: Arc<Minter>,
    quotas: Quotas,
    /// Publishes that were stored, and how long each took: asked for by name they would cost each of them more.
    stored: Counter,
    abandoned: Counter,
    took: Histogram,
}

/// Why one publication has no place. A whole command's failure is given to each of its publications.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum PublishError {
    /// The shard refused it.
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// The log did not answer.
    #[error(transparent)]
    Log(#[from] LogError),
    /// Its client has published too much.
    #[error(transparent)]
    Exceeded(#[from] Exceeded),
}

/// What a deletion did.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeleteOutcome {
    /// The channel existed.
    pub existed: bool,
    /// A cursor behind the deletion.
    pub cursor: Cursor,
}

/// One publication's result.
type PublishResult = Result<(Published, Cursor), PublishError>;

impl Publisher {
    /// A publisher over `log`; draws its producer ids from `env.rng`.
    #[must_use]
    pub fn new(log: Arc<dyn ShardLog>, env: Env) -> Self {
        Self {
            log,
            env,
            minter: Arc::new(Minter::new()),
            quotas: Quotas::default(),
            stored: counter!("halley_publish_total", "result" => "ok"),
            abandoned: counter!("halley_publish_total", "result" => "abandoned"),
            took: histogram!("halley_publish_duration_seconds"),
        }
    }

    /// The same for clients who have these quotas.
    #[must_use]
    pub fn within(self, quotas: Quotas) -> Self {
        Self { quotas, ..self }
    }

    /// The quotas of its clients.
    #[must_use]
    pub fn quotas(&self) -> &Quotas {
        &self.quotas
    }

    /// Everything that a client publishes in batches passes here, before anything of it is begun: why each that it may not is
    /// refused.
    async fn admit(
        &self,
        client: ClientAddress,
        publications: &[Publication],
        cluster: Cluster,
    ) -> Result<BTreeMap<u64, Exceeded>, Exceeded> {
        let bytes = publications.iter().map(|one| one.content.data.len()).sum();
        self.quotas.publish(client, publications.len(), bytes)?;
        let mut refused = BTreeMap::new();
        for channel in self.new_channels(client, publications, cluster).await {
            if let Err(exceeded) = self.quotas.begin_channel(client, channel) {
                refused.insert(channel, exceeded);
            }
        }
        Ok(refused)
    }

    /// The channels that are not there yet, as far as anybody can tell; none where they are not counted.
    async fn new_channels(
        &self,
        client: ClientAddress,
        publications: &[Publication],
        cluster: Cluster,
    ) -> Vec<u64> {
        if !self.quotas.counts_channels(client) {
            return Vec::new();
        }
        let named = publications.iter().map(|one| (one.channel.hash64(), one));
        let mut unknown: BTreeMap<_, _> = named.collect();
        unknown.retain(|name, _| !self.quotas.is_known(*name));
        let asked = unknown.into_iter().map(async |(name, one)| {
            let query = ReadQuery::Channel(one.channel.clone());
            let shard = cluster.shards.shard_of(name);
            let read = self
                .log
                .read(shard, query, Revision::ZERO, limits::ATTEMPT_MAX);
            if let Ok(ReadAnswer::Channel(Some(_))) = read.await {
                self.quotas.note_known(name);
                return None;
            }
            Some(name)
        });
        join_all(asked).await.into_iter().flatten().collect()
    }

    /// Whether a command may say whom it is from.
    fn tells_clients_apart(&self) -> bool {
        self.log.feature_level() >= level::SHARES
    }

    /// The command, with whom it is from where the shard would remember that.
    fn publishing(
        &self,
        client: ClientAddress,
        stamp: Stamp,
        publications: Vec<Publication>,
    ) -> Command {
        let remembered = publications.iter().any(|one| one.key.is_some());
        if remembered && client.is_known() && self.tells_clients_apart() {
            return Command::PublishFrom {
                client,
                stamp,
                publications,
            };
        }
        Command::Publish {
            stamp,
            publications,
        }
    }

    /// Publishes a batch (1 to 512), each publication with its own result, in order: events of one channel
    /// keep their order, and after the first failure of a channel its later events are `Aborted`. The
    /// result's cursor reads on right behind the event.
    pub async fn publish(
        &self,
        publications: Vec<Publication>,
        deadline: Duration,
    ) -> Vec<PublishResult> {
        self.publish_from(ClientAddress::UNKNOWN, publications, deadline)
            .await
    }

    /// As [`Publisher::publish`]; what shards remember of it takes the share of `client`.
    pub async fn publish_from(
        &self,
        client: ClientAddress,
        publications: Vec<Publication>,
        deadline: Duration,
    ) -> Vec<PublishResult> {
        let (count, start) = (publications.len(), self.env.clock.monotonic());
        let publishing = async {
            let (cluster, ends) = match self.begin(deadline).await {
                Ok(begun) => begun,
                Err(error) => return vec![Err(error.into()); count],
            };
            let refused = match self.admit(client, &publications, cluster).await {
                Ok(refused) => refused,
                Err(exceeded) => return vec![Err(exceeded.into()); count],
            };
            let mut allowed = publications;
            // Most batches are allowed whole.
            let mut why = Vec::new();
            if !refused.is_empty() {
                let refusal = |one: &Publication| refused.get(&one.channel.hash64()).copied();
                why = allowed.iter().map(refusal).collect();
                allowed.retain(|one| refusal(one).is_none());
            }
            let way = (cluster, ends);
            let published = self.publish_by_shard(client, way, allowed).await;
            if why.is_empty() {
                return published;
            }
            let mut published = published.into_iter();
            let results = why.into_iter().map(|why| match why {
                Some(exceeded) => Err(exceeded.into()),
                None => published.next().expect("a result for each publication"),
            });
            results.collect()
        };
        let unanswered = self.unanswered(count);
        let results = publishing.await;
        unanswered.answer();
        let took = self.env.clock.monotonic().saturating_sub(start);
        self.took.record(took.as_secs_f64());
        results.iter().for_each(|result| self.count(result));
        results
    }

    /// Notes that the client of a numbered stream has ended it in order, with `last` the newest number of each shard, all
    /// answered: the shards forget it early. Nothing is lost if they are not told.
    pub async fn end_stream(
        &self,
        producer: ProducerId,
        last: impl IntoIterator<Item = (ShardId, u64)>,
        deadline: Duration,
    ) {
        if self.log.feature_level() < level::SHARES {
            return;
        }
        let ends = last.into_iter().map(|(shard, last)| {
            let command = codec::encode_command(&Command::EndStream { producer, last });
            self.log.submit(shard, command, deadline)
        });
        let _told_or_not = join_all(ends).await;
    }

    /// Deletes a channel.
    ///
    /// # Errors
    /// [`PublishError`]
    pub async fn delete(
        &self,
        channel: ChannelName,
        deadline: Duration,
    ) -> Result<DeleteOutcome, PublishError> {
        let (cluster, ends) = self.begin(deadline).await?;
        let shard = cluster.shards.shard_of(channel.hash64());
        let submission = Submission {
            cluster,
            shard,
            ends,
        };
        let command = |stamp| Command::Delete { stamp, channel };
        match self.submit_minted(&submission, command).await? {
            Reply::Deleted { existed, revision } => {
                let cursor = Cursor::single(cluster.id, shard, revision);
                Ok(DeleteOutcome { existed, cursor })
            }
            Reply::Refused(refusal) => Err(refusal.into()),
            Reply::Published(_) | Reply::Done | Reply::Sessions(_) | Reply::Common(_) => {
                Err(LogError::UnknownOutcome.into())
            }
        }
    }

    async fn publish_by_shard(
        &self,
        client: ClientAddress,
        (cluster, ends): (Cluster, Duration),
        publications: Vec<Publication>,
    ) -> Vec<PublishResult> {
        let to = |shard, share| {
            let submission = Submission {
                cluster,
                shard,
                ends,
            };
            self.publish_to(client, submission, share)
        };
        if let [one] = &publications[..] {
            return to(cluster.shards.shard_of(one.channel.hash64()), publications).await;
        }
        let mut places = Vec::with_capacity(publications.len());
        let mut shares = vec![Vec::new(); usize::from(cluster.shards.get())];
        for publication in publications {
            let shard = cluster.shards.shard_of(publication.channel.hash64());
            let share: &mut Vec<Publication> = &mut shares[usize::from(shard.get())];
            places.push(shard);
            share.push(publication);
        }
        let submissions = cluster.shards.ids().zip(shares);
        let submissions =
            submissions.map(async |(shard, share)| to(shard, share).await.into_iter());
        let mut results = join_all(submissions).await;
        let in_order = places.into_iter().map(|shard| {
            let of_shard = &mut results[usize::from(shard.get())];
            of_shard
                .next()
                .expect("as many results as publications of the shard")
        });
        in_order.collect()
    }

    /// Publishes what belongs to one shard.
    async fn publish_to(
        &self,
        client: ClientAddress,
        submission: Submission,
        publications: Vec<Publication>,
    ) -> Vec<PublishResult> {
        let count = publications.len();
        if count == 0 {
            return Vec::new();
        }
        let command = |stamp| self.publishing(client, stamp, publications);
        let reply = self.submit_minted(&submission, command).await;
        let mut results = Vec::with_capacity(count);
        add_results(reply, count, &submission, &mut results);
        results
    }

    /// The cluster, and when `deadline` ends.
    async fn begin(&self, deadline: Duration) -> Result<(Cluster, Duration), LogError> {
        let ends = self.env.clock.monotonic().saturating_add(deadline);
        if let Some(cluster) = self.log.cluster() {
            return Ok((cluster, ends));
        }
        tokio::select! {
            biased;
            cluster = self.log.formed() => Ok((cluster, ends)),
            () = self.env.clock.sleep(deadline) => {
                Err(LogError::NoLeader { shard: ShardId::new(0) })
            }
        }
    }

    fn unanswered(&self, count: usize) -> Unanswered<'_> {
        let abandoned = &self.abandoned;
        Unanswered { count, abandoned }
    }

    fn count(&self, result: &PublishResult) {
        match result {
            Ok((published, _)) if !published.duplicate => self.stored.increment(1),
            result => counter!("halley_publish_total", "result" => label(result)).increment(1),
        }
    }
}

/// Publications that wait for their results. They are counted as abandoned if their caller goes first.
struct Unanswered<'a> {
    count: usize,
    abandoned: &'a Counter,
}

impl Unanswered<'_> {
    fn answer(mut self) {
        self.count = 0;
    }
}

impl Drop for Unanswered<'_> {
    fn drop(&mut self) {
        if self.count > 0 {
            self.abandoned.increment(self.count as u64);
        }
    }
}

/// Adds a command's reply to `results`, as one result for each of its `count` publications.
fn add_results(
    reply: Result<Reply, LogError>,
    count: usize,
    submission: &Submission,
    results: &mut Vec<PublishResult>,
) {
    let with_cursor = |published: Published| {
        let (id, shard) = (submission.cluster.id, submission.shard);
        (published, Cursor::single(id, shard, published.revision))
    };
    let for_all: PublishError = match reply {
        Ok(Reply::Published(own)) if own.len() == count => {
            results.extend(own.into_iter().map(|result| Ok(with_cursor(result?))));
            return;
        }
        Ok(Reply::Refused(refusal)) => refusal.into(),
        Err(error) => error.into(),
        // No answer to this command.
        Ok(
            Reply::Published(_)
            | Reply::Deleted { .. }
            | Reply::Done
            | Reply::Sessions(_)
            | Reply::Common(_),
        ) => LogError::UnknownOutcome.into(),
    };
    results.extend(std::iter::repeat_n(Err(for_all), count));
}

/// A result for metrics.
fn label(result: &PublishResult) -> &'static str {
    match result {
        Ok((published, _)) if published.duplicate => "duplicate",
        Ok(_) => "ok",
        Err(PublishError::Refused(refusal)) => match refusal {
            Refusal::OutOfSequence { .. } => "out_of_sequence",
            Refusal::StaleKey { .. } => "stale_key",
            Refusal::KeyConflict { .. } => "key_conflict",
            Refusal::Overloaded { .. } => "overloaded",
            Refusal::Aborted => "aborted",
        },
        Err(PublishError::Exceeded(_)) => "quota",
        Err(PublishError::Log(error)) => match error {
            LogError::NoLeader { .. } | LogError::NoMajority { .. } | LogError::Behind { .. } => {
                "no_leader"
            }
            LogError::Overloaded { .. } => "overloaded",
            LogError::UnknownOutcome => "unknown_outcome",
            LogError::Unreadable(_) => "unreadable",
            LogError::Draining => "draining",
        },
    }
}

#[cfg(test)]
mod tests;
