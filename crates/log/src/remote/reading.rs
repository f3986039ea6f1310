//! One reading at one upstream, with the revision that later readings must not be behind.
//!
//! Invariant: a copy that has reached that revision has had every event that this answer gives or counts.

use std::time::Duration;

use halley_shard::{Budget, ChannelName, Next, Revision, ShardId};

use super::{Upstream, UpstreamError};
use crate::{Cluster, HistoryStart, LogError, ReadAnswer, ReadQuery};

/// Where to read, and how far the copy there must be.
pub(super) struct Reading<'a> {
    pub(super) upstream: &'a dyn Upstream,
    pub(super) cluster: Cluster,
    pub(super) shard: ShardId,
    pub(super) at_least: Revision,
    pub(super) patience: Duration,
}

impl Reading<'_> {
    /// The answer to `query`, and its revision where it is a history or has figures of channels.
    pub(super) async fn answer(
        self,
        query: &ReadQuery,
    ) -> Result<(ReadAnswer, Option<Revision>), UpstreamError> {
        let answer = self.ask(query).await?;
        let revision = match &answer {
            // Figures name no revision. The head that the same upstream has afterwards is not behind them.
            ReadAnswer::Channel(_) | ReadAnswer::Channels(_) => through(&self.ask(&head()).await?),
            other => through(other),
        };
        Ok((answer, revision))
    }

    async fn ask(&self, query: &ReadQuery) -> Result<ReadAnswer, UpstreamError> {
        let Self {
            upstream,
            cluster,
            shard,
            at_least,
            patience,
        } = *self;
        let read = upstream.read(cluster, shard, query.encode(), at_least, patience);
        ReadAnswer::decode(&read.await?)
            .map_err(|error| LogError::Unreadable(error.to_string()).into())
    }
}

/// A question that every release answers with the shard's head, whatever the channel.
fn head() -> ReadQuery {
    ReadQuery::History {
        channel: ChannelName::parse("/any").expect("a name"),
        start: HistoryStart::Latest,
        budget: Budget {
            items: 1,
            bytes: 1,
            scanned: 1,
        },
    }
}

fn through(answer: &ReadAnswer) -> Option<Revision> {
    match answer {
        ReadAnswer::History(Next::Items { through, .. }) => Some(*through),
        _ => None,
    }
}
