//! Requests of a client that numbers them, and repeats each under its number until it has an answer: Faye's. Their numbers give
//! their order, however late one arrives.
//!
//! Invariant: once a session has a record, the first answer that the log notes for a number is the only one for it, be it empty.

use std::cmp::Ordering;

use halley_hub::{Delivery, Told};
use halley_log::{Cluster, LogError};
use halley_shard::{ChannelName, GapReason, Interest, Retained as _, Revision};

use super::{Answered, Begin, Connecting, came};
use crate::{
    Refused,
    limits::READ_TIME,
    reading::{Place, Reading, Wants},
    sessions::Record,
};

impl Connecting {
    pub(super) fn number_of_request(&self) -> Option<u32> {
        let name = &self.asked.name;
        let is_numbered = name.is_numbered() && !name.habits.acks;
        is_numbered.then(|| number(&self.asked.request))?
    }

    /// Whether it is such a request.
    pub(crate) fn is_numbered(&self) -> bool {
        self.number_of_request().is_some()
    }

    /// Whether it is one, and its client sent it after the request `other`.
    pub(crate) fn was_sent_after(&self, other: &str) -> bool {
        self.compared_with(other) == Some(Ordering::Greater)
    }

    fn compared_with(&self, other: &str) -> Option<Ordering> {
        let ahead = self.number_of_request()?.wrapping_sub(number(other)?);
        Some(ahead.cast_signed().cmp(&0))
    }

    /// Whether it is one, and a later one was answered already.
    pub(crate) fn is_late(&self, record: &Record) -> bool {
        // Planted: see docs/internals/planted-bugs.md.
        if cfg!(halley_bug = "late_number_served") {
            return false;
        }
        let order = |request| self.compared_with(request);
        record.given().and_then(|given| order(&given.request)) == Some(Ordering::Less)
    }

    /// Whether it is one, and its number was answered last.
    pub(super) fn is_repeat(&self, record: &Record) -> bool {
        let last = record.given().map(|given| &given.request);
        self.is_numbered() && last == Some(&self.asked.request)
    }

    /// Whether it is one, and the first that the log notes. Its answer is empty, like any that it had before there was a record.
    pub(crate) fn is_first_numbered(&self, record: &Record) -> bool {
        self.is_numbered() && record.given().is_none()
    }

    /// Where its client is, unless it [is late](Self::is_late).
    pub(super) fn begin_numbered(&mut self, record: &Record) -> Begin {
        let (given, after) = (record.given(), record.last_given().unwrap_or_default());
        let noted = given.and_then(|given| number(&given.request));
        if self.received.is_none() {
            self.confirms = noted;
        }
        self.received = Some((came(record.as_of, self.node_ms, after), after));
        // An older number that was noted since this request came had an answer without a note before.
        let unheard = given.filter(|_| self.is_repeat(record) || noted != self.confirms);
        let quiet = self.quiet_since(after).filter(|_| unheard.is_none());
        let until = given.map(|given| quiet.unwrap_or_else(|| given.to.clone()));
        Begin {
            from: unheard.map_or_else(|| until.clone(), |given| Some(given.from.clone())),
            until,
            again: unheard.is_some(),
            // A later number is all the receipt that a node needs.
            is_settled: true,
            after,
            ..Begin::default()
        }
    }

    /// The events that its number was answered with, and no others: its client may have heard that answer, and not hear this one.
    /// Nothing where another request was noted meanwhile.
    pub(super) async fn answer_again(
        &mut self,
        record: &Record,
        begin: &Begin,
    ) -> Result<Option<Answered>, Refused> {
        let cluster = self.sessions.cluster()?;
        let shards = usize::from(cluster.shards.get());
        let to = begin.until.as_deref().unwrap_or_default();
        let (mut given, reached) = self.read_until(record, begin, to).await?;
        given.retain_mut(|delivery| keep_until(delivery, to, cluster));
        let place = Place {
            each: to.iter().take(shards).copied().map(Some).collect(),
            owes_gaps: to.len() > shards || (reached.owes_gaps && self.sessions.may_owe()),
        };
        // Noted again for those gaps, and for nodes that go by when requests came.
        let is_noted = self.note_given(begin, &place).await?;
        Ok(is_noted.then(|| Answered {
            given: Told::Own(given),
            again: true,
            ..Answered::default()
        }))
    }

    /// Reads up to `to` at least, for the subscriptions that an answer up to there knew of.
    async fn read_until(
        &self,
        record: &Record,
        begin: &Begin,
        to: &[Revision],
    ) -> Result<(Vec<Delivery>, Place), Refused> {
        let (sessions, own) = (&self.sessions, self.kept.shard);
        let known = to.get(usize::from(own.get())).copied().unwrap_or_default();
        let mut session = record.session.as_deref().ok_or(Refused::Unknown)?.clone();
        session.subscriptions.retain(|one| one.revision <= known);
        if session.subscriptions.is_empty() {
            return Ok(Default::default());
        }
        let (old, new) = Wants::of(&session, begin, own);
        let (client, budget) = (self.asked.client, self.asked.budget);
        let reading = Reading::begin(sessions.hub(), sessions.cluster()?, old.and(new), client);
        let mut reading = reading.await?;
        reading.look(budget).or(Err(LogError::UnknownOutcome))?;
        let read = reading.finish(budget, READ_TIME, sessions.env(), sessions.may_owe());
        Ok(read.await.ok().flatten().ok_or(LogError::UnknownOutcome)?)
    }
}

/// Faye writes it as text in base 36, and begins again at 2³².
fn number(request: &str) -> Option<u32> {
    u32::from_str_radix(request.trim_matches('"'), 36).ok()
}

/// Whether it belongs into an answer that ends at `to`. A gap behind that does, as it may stand for events of the first answer; but
/// without its end, as the next node may still have the events from `to` on.
fn keep_until(delivery: &mut Delivery, to: &[Revision], cluster: Cluster) -> bool {
    let is_after = |channel: &ChannelName, revision| {
        let shard = cluster.shards.shard_of(channel.hash64());
        Some(&revision) > to.get(usize::from(shard.get()))
    };
    match delivery {
        // Planted: see docs/internals/planted-bugs.md.
        Delivery::Event { .. } if cfg!(halley_bug = "repeat_reads_on") => true,
        Delivery::Event { event, .. } => {
            !is_after(event.event().channel(), event.event().revision())
        }
        Delivery::Gap { gap, .. } => {
            if matches!(&gap.subject, Interest::Channel(name) if is_after(name, gap.revision)) {
                (gap.next, gap.reason) = (None, GapReason::Unknown);
            }
            true
        }
    }
}
