//! What is retained of one channel, without a subscription.
//!
//! Invariant: an answer is never older than what this node's readers have been given.

use std::{sync::Arc, time::Duration};

use halley_log::{Cluster, HistoryStart, LogError, ReadAnswer, ReadQuery};
use halley_shard::{Budget, ChannelName, Cursor, Event, Item, Next, Revision, ShardId, Since};
use thiserror::Error;

use crate::{Hub, SubscribeError, limits::HISTORY_GAPS_MAX, placing::check};

/// What somebody asks of a channel's past.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HistoryRequest {
    /// The channel.
    pub channel: ChannelName,
    /// From where.
    pub since: Since,
    /// With everything that was acknowledged before the question, on whichever node.
    pub linearizable: bool,
    /// How much at most; its items are events, and gaps come beside them.
    pub budget: Budget,
    /// How long this node may take to get as far as is asked for, and its leader to say how far that is.
    pub patience: Duration,
}

/// What is retained of a channel, from where it was asked.
#[derive(Clone, Debug)]
pub struct History {
    /// Events and gaps, each at its revision.
    pub items: Vec<Item<Arc<Event>>>,
    /// Everything up to here is in `items`: the asker's own cursor where this node lags behind that.
    pub cursor: Cursor,
    cluster: Cluster,
    shard: ShardId,
    start: HistoryStart,
    /// When the asker's patience ends, on the monotonic clock.
    due: Duration,
}

/// Why there is no answer.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum HistoryError {
    /// As of a subscription.
    #[error(transparent)]
    Refused(#[from] SubscribeError),
    /// This node was not given the channel yet.
    #[error("this node does not have the channel yet")]
    NotHeld,
    /// This node did not get as far in time, with its events or with what the cluster has decided.
    #[error("this node lags behind what was asked for")]
    Behind,
    /// No node has ever given the cursor out.
    #[error("the cursor is at {seen} of shard {shard}, whose leader is at {head}")]
    CursorAhead {
        /// Where the cursor is.
        seen: Revision,
        /// The channel's shard.
        shard: ShardId,
        /// How far its leader is.
        head: Revision,
    },
    /// The log has none.
    #[error(transparent)]
    Log(#[from] LogError),
}

impl History {
    /// The cursor behind the item at `revision`.
    #[must_use]
    pub fn cursor_at(&self, revision: Revision) -> Cursor {
        Cursor::single(self.cluster.id, self.shard, revision)
    }

    /// Whether these items up to `cursor` say no more than an answer that ended with `known`. Other channels of the shard may
    /// have moved it on. A gap does not show when it came: whoever has `known` may have been given what is gone since.
    #[must_use]
    pub fn is_known(&self, known: &Cursor, cursor: &Cursor) -> bool {
        let (Some(seen), Some(end)) = (known.get(self.shard), cursor.get(self.shard)) else {
            return false;
        };
        let is_older = |item: &Item<Arc<Event>>| matches!(item, Item::Event(event) if event.revision() <= seen);
        let all_there = match self.start {
            HistoryStart::After(_) => true,
            HistoryStart::Last(count) => self.items.len() == usize::from(count),
            HistoryStart::Latest => false,
        };
        known.cluster() == self.cluster.id
            && seen <= end
            && (seen == end || all_there && self.items.iter().all(is_older))
    }
}

impl Hub {
    /// What is retained of a channel. Cancel-safe.
    ///
    /// # Errors
    /// [`HistoryError`]
    pub async fn history(&self, asked: HistoryRequest) -> Result<History, HistoryError> {
        let log = self.log();
        let due = (self.shared().env().clock.monotonic()).saturating_add(asked.patience);
        let cluster = tokio::select! {
            biased;
            cluster = log.formed() => cluster,
            () = self.shared().env().clock.sleep(asked.patience) => {
                return Err(SubscribeError::NotReady.into());
            }
        };
        let shard = cluster.shards.shard_of(asked.channel.hash64());
        let (start, seen) = place(&asked.since, cluster, shard)?;
        let mut at_least = self.delivered(shard);
        if asked.linearizable {
            at_least = at_least.max(log.barrier(shard, asked.patience).await?);
        }
        let query = ReadQuery::History {
            channel: asked.channel,
            start,
            budget: Budget {
                items: asked.budget.items.saturating_add(HISTORY_GAPS_MAX),
                ..asked.budget
            },
        };
        let read = log.read(shard, query, at_least.max(seen), asked.patience);
        let (items, cursor) = match read.await {
            Ok(ReadAnswer::History(Next::Items {
                mut items, through, ..
            })) => {
                let through = end_with(&mut items, asked.budget.items).unwrap_or(through);
                (items, Cursor::single(cluster.id, shard, through))
            }
            Ok(ReadAnswer::History(Next::Ahead { .. })) | Err(LogError::Behind { .. }) => {
                let own = match asked.since {
                    Since::Cursor(cursor) if seen > at_least => cursor,
                    _ => return Err(HistoryError::Behind),
                };
                self.check_given_out(shard, seen, asked.patience).await?;
                (Vec::new(), own)
            }
            Ok(ReadAnswer::History(Next::NotHeld)) => return Err(HistoryError::NotHeld),
            Ok(_) => {
                let why = "the answer to another question".to_owned();
                return Err(LogError::Unreadable(why).into());
            }
            Err(error) => return Err(error.into()),
        };
        Ok(History {
            items,
            cursor,
            cluster,
            shard,
            start,
            due,
        })
    }

    /// Does for `history` what is done before subscriptions get events: [keeps it back](crate::HubConfig::stays_current) within its
    /// patience, and runs the [callback](Hub::before_events). A right that can be revoked is to be checked after it. Cancel-safe.
    ///
    /// # Errors
    /// `Behind`
    pub async fn await_decisions(&self, history: &History) -> Result<(), HistoryError> {
        let (shared, log) = (self.shared(), self.log());
        if shared.config().stays_current && !log.is_current() {
            let copies = shared
                .current()
                .filter(|it| it.cluster() == history.cluster);
            let copy = copies.as_ref().and_then(|it| it.shard(history.shard));
            let head = copy.map_or(Revision::ZERO, |copy| copy.current_head());
            let is_newer = |item: &Item<Arc<Event>>| matches!(item, Item::Event(event) if event.revision() > head);
            if history.items.iter().any(is_newer) {
                let clock = &shared.env().clock;
                let left = history.due.saturating_sub(clock.monotonic());
                tokio::select! {
                    biased;
                    () = log.current() => {}
                    () = clock.sleep(left) => return Err(HistoryError::Behind),
                }
            }
        }
        shared.call_before_events();
        match log.cluster() {
            // Its decisions say nothing about these events.
            Some(other) if other != history.cluster => Err(HistoryError::Behind),
            _ => Ok(()),
        }
    }

    /// Refuses a place that this node did not reach in time, and that the shard's leader has not reached either.
    async fn check_given_out(
        &self,
        shard: ShardId,
        seen: Revision,
        patience: Duration,
    ) -> Result<(), HistoryError> {
        let head = self.log().barrier(shard, patience).await?;
        if seen <= head {
            return Ok(());
        }
        metrics::counter!("halley_cursor_ahead_total").increment(1);
        tracing::error!(%shard, cursor = %seen, %head, "a reader has seen more than the leader has");
        Err(HistoryError::CursorAhead { seen, shard, head })
    }
}

/// Ends `items` with the event that makes `count`; where it is, if anything was behind it.
fn end_with(items: &mut Vec<Item<Arc<Event>>>, count: usize) -> Option<Revision> {
    let mut events = items
        .iter()
        .enumerate()
        .filter_map(|(index, item)| match item {
            Item::Event(event) => Some((index + 1, event.revision())),
            Item::Gap(_) => None,
        });
    let (end, revision) = events.nth(count.saturating_sub(1))?;
    let is_cut = end < items.len();
    items.truncate(end);
    is_cut.then_some(revision)
}

/// Where reading starts, and the least head of a copy that may answer.
fn place(
    since: &Since,
    cluster: Cluster,
    shard: ShardId,
) -> Result<(HistoryStart, Revision), SubscribeError> {
    let start = match since {
        Since::Latest => HistoryStart::Latest,
        Since::Earliest => HistoryStart::After(Revision::ZERO),
        Since::Last(count) => HistoryStart::Last(*count),
        Since::Cursor(cursor) => {
            check(cursor, cluster)?;
            let seen = cursor.get(shard);
            let start = seen.map_or(HistoryStart::Latest, HistoryStart::After);
            return Ok((start, cursor.least(shard)));
        }
    };
    Ok((start, Revision::ZERO))
}
