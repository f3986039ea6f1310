//! One reader: a selection and a cursor over this node's windows.
//!
//! Invariant: all that it is, is a place in each of its shards; whatever it has not taken stays in the
//! windows that everybody shares.

mod passing;

use std::{collections::BTreeSet, fmt, sync::Arc, time::Duration};

use futures_util::future::join_all;
use halley_env::BoxFuture;
use halley_log::{LogError, quotas::Counted};
use halley_shard::{
    Budget, ChannelName, Cursor, Gap, GapReason, Interest, Item, Retained, Revision, ShardId,
};
use metrics::{Gauge, counter};
use tracing::error;

use crate::{
    Delivery, EndReason, SharedEvent,
    cluster_copy::ClusterCopy,
    entry::Signal,
    hub::Shared,
    limits::ASKING_PART,
    part::{Part, Standing, Taken},
};

/// A reader's place. Dropping it ends the interest.
#[derive(Debug)]
pub struct Subscription {
    /// `None` where the readers that share it are counted one by one.
    presence: Option<Presence>,
    shared: Arc<Shared>,
    copy: Arc<ClusterCopy>,
    parts: Box<[Part]>,
    signal: Signal,
    /// The parts' positions, as they were given out last.
    cursor: Cursor,
    /// The notice that is still to be told.
    foreign: Option<Box<Foreign>>,
    /// This node is behind one of the parts.
    behind: Option<Box<Behind>>,
    end: Option<EndReason>,
    /// The part that is read first next time, so that none starves.
    first: u8,
    /// Nothing was left at the last reading; what has come since is on `signal`.
    dry: bool,
    /// The last reading was cut short before it found anything.
    in_vain: bool,
    /// It came with a cursor and has not been given anything yet.
    recovers: bool,
    /// Its place in the quota of its client.
    counted: Option<Box<Counted>>,
}

/// Since when a node is behind a reader, and what the leaders say to that.
#[derive(Default)]
struct Behind {
    since: Duration,
    /// Asked, and not answered yet. Whoever waits for it may be called away again and again.
    asking: Option<BoxFuture<'static, Heads>>,
}

/// How far the leaders are of shards of which this node lacks what the reader has.
type Heads = Vec<(ShardId, Result<Revision, LogError>)>;

impl fmt::Debug for Behind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Behind")
            .field("since", &self.since)
            .finish_non_exhaustive()
    }
}

/// A cursor that was foreign or unreadable.
#[derive(Debug)]
pub(crate) struct Foreign {
    /// What it was for.
    pub(crate) subjects: Vec<Interest>,
    /// It, or another foreign one if it could not be read: whoever comes back with this is told the same.
    pub(crate) cursor: Cursor,
}

impl Subscription {
    pub(crate) fn new(
        shared: Arc<Shared>,
        copy: Arc<ClusterCopy>,
        parts: Box<[Part]>,
        signal: Signal,
        foreign: Option<Box<Foreign>>,
        recovers: bool,
    ) -> Self {
        let cursor = Cursor::new(copy.cluster().id, []);
        Self {
            presence: Some(Presence::new(&shared)),
            shared,
            copy,
            parts,
            signal,
            cursor,
            foreign,
            behind: None,
            end: None,
            first: 0,
            dry: false,
            in_vain: false,
            recovers,
            counted: None,
        }
    }

    /// Counts in the quota of its client from now on.
    pub(crate) fn count(&mut self, counted: Option<Counted>) {
        self.counted = counted.map(Box::new);
    }

    /// What counts in the quota of its client, for whoever outlives this subscription.
    pub fn take_counted(&mut self) -> Option<Box<Counted>> {
        self.counted.take()
    }

    /// It counts there again.
    pub fn give_counted(&mut self, counted: Option<Box<Counted>>) {
        self.counted = counted;
    }

    pub(crate) fn shared(&self) -> &Arc<Shared> {
        &self.shared
    }

    pub(crate) fn shard_of(&self, channel: &ChannelName) -> ShardId {
        self.copy.cluster().shards.shard_of(channel.hash64())
    }

    pub(crate) fn signal(&self) -> &Signal {
        &self.signal
    }

    pub(crate) fn parts_mut(&mut self) -> &mut [Part] {
        &mut self.parts
    }

    /// Takes the cursor over from the parts.
    pub(crate) fn note_positions(&mut self) {
        let places = self
            .parts
            .iter()
            .map(|part| (part.shard(), part.position()));
        self.cursor = Cursor::new(self.copy.cluster().id, places);
        for part in &self.parts {
            self.cursor
                .set_as_of(part.shard(), part.as_of(part.position()));
        }
    }

    /// The cursor now: everything up to here has been given by `take`/`next`. In quiet channels it moves on
    /// with the node's progress; while this node is behind the client's own cursor, it is the client's own.
    /// It names all shards of the subscription, except while a foreign cursor has not been told yet: then
    /// it is that one, or another foreign one in place of an unreadable one.
    pub fn cursor(&mut self) -> Cursor {
        if let Some(foreign) = &self.foreign {
            return foreign.cursor.clone();
        }
        for part in &mut self.parts {
            part.settle();
            self.cursor.set(part.shard(), part.position());
            self.cursor
                .set_as_of(part.shard(), part.as_of(part.position()));
        }
        self.cursor.clone()
    }

    /// What there is right now, at most `budget` but at least one item if there is one; empty when caught
    /// up. Never waits. The notice of a foreign cursor comes whole, whatever the budget.
    ///
    /// # Errors
    /// [`EndReason`], then and ever after; the cursor stays good.
    pub fn take(&mut self, budget: Budget) -> Result<Vec<Delivery>, EndReason> {
        self.take_if(budget, &mut || true)
    }

    /// The same for a reader whose right may end at any moment. `may` is asked after items were found in a shard, so it knows of
    /// whatever happened before they came. Items that it refuses stay for the next reading, and `ready` does not wait then.
    ///
    /// # Errors
    /// As `take`.
    pub fn take_if(
        &mut self,
        budget: Budget,
        may: &mut dyn FnMut() -> bool,
    ) -> Result<Vec<Delivery>, EndReason> {
        self.take_within(budget, false, may)
    }

    fn take_within(
        &mut self,
        budget: Budget,
        has_begun: bool,
        may: &mut dyn FnMut() -> bool,
    ) -> Result<Vec<Delivery>, EndReason> {
        if let Some(end) = self.ended() {
            return Err(end);
        }
        let mut given = Vec::new();
        self.tell_foreign(&mut given);
        let mut left = budget;
        let mut behind = false;
        let mut more = false;
        let mut seen = 0;
        let count = self.parts.len();
        for step in 0..count {
            let index = (usize::from(self.first) + step) % count;
            if step > 0 && (left.items == 0 || left.bytes == 0) {
                self.start_with(index);
                more = true;
                break;
            }
            seen += 1;
            let has_begun = has_begun || left.items < budget.items;
            match self.parts[index].take(left, &self.signal) {
                Taken::Behind => behind = true,
                Taken::Items { before, items, .. }
                    if (has_begun && overdraws(&items, left)) || (!items.is_empty() && !may()) =>
                {
                    self.parts[index].put_back(before);
                    self.start_with(index);
                    more = true;
                    break;
                }
                Taken::Items {
                    before,
                    items,
                    more: cut,
                } => {
                    more |= cut;
                    self.deliver(index, before, items, &mut left, &mut given);
                }
            }
        }
        self.dry = !more;
        self.in_vain = more && given.is_empty();
        if behind || seen == count {
            self.note_standing(behind, &given);
        }
        Ok(given)
    }

    /// Waits until `take` may have something (or an end). Cancel-safe.
    pub async fn ready(&mut self) {
        if std::mem::take(&mut self.in_vain) {
            // There may be far to go to the next event of its own, and others have theirs to give.
            tokio::task::yield_now().await;
        }
        if !self.dry || self.ended().is_some() {
            return;
        }
        if self.behind.is_none() {
            self.signal.notified().await;
            self.dry = false;
            return;
        }
        // Seldom, and larger than all the rest.
        Box::pin(self.ready_behind()).await;
    }

    /// The same while this node is behind.
    async fn ready_behind(&mut self) {
        let Some(behind) = &mut self.behind else {
            return;
        };
        let patience = self.shared.config().patience;
        let clock = &self.shared.env().clock;
        let asking_at = behind.since + (patience - patience / ASKING_PART);
        let Behind { asking, .. } = &mut **behind;
        let told = async {
            if asking.is_none() {
                let left = asking_at.saturating_sub(clock.monotonic());
                clock.sleep(left).await;
            }
            let asking = asking.get_or_insert_with(|| ask_heads(&self.shared, &self.parts));
            asking.await
        };
        let heads = tokio::select! {
            biased;
            () = self.signal.notified() => None,
            heads = told => Some(heads),
        };
        self.dry = false;
        let Some(heads) = heads else { return };
        behind.asking = None;
        self.end = self.judged(&heads);
        if let Some(end) = self.end {
            self.count_recovery(end_label(end));
        }
    }

    /// `ready` and `take` until there is something. Cancel-safe.
    ///
    /// # Errors
    /// As `take`.
    pub async fn next(&mut self, budget: Budget) -> Result<Vec<Delivery>, EndReason> {
        loop {
            let given = self.take(budget)?;
            if !given.is_empty() {
                return Ok(given);
            }
            self.ready().await;
        }
    }

    /// What to say to a reader that will wait no longer: `None` when this node is not behind its cursor,
    /// else why it must be sent away, having asked the leaders (a tenth of the hub's patience each).
    /// Cancel-safe.
    pub async fn verdict(&mut self) -> Option<EndReason> {
        let heads = ask_heads(&self.shared, &self.parts).await;
        self.judged(&heads)
    }

    fn judged(&self, heads: &Heads) -> Option<EndReason> {
        let mut verdict = None;
        for part in &self.parts {
            match part.standing() {
                Standing::Level => continue,
                Standing::NotHeld => {
                    verdict = verdict.or(Some(EndReason::Behind));
                    continue;
                }
                Standing::Ahead => {}
            }
            let head = heads.iter().find(|(shard, _)| *shard == part.shard());
            match head.map(|(_, head)| head) {
                Some(Ok(head)) if *head < part.wanted() => {
                    report_ahead(part.shard(), part.wanted(), *head);
                    return Some(EndReason::CursorAhead);
                }
                Some(Err(_)) => verdict = Some(EndReason::NoLeader),
                Some(Ok(_)) | None => verdict = verdict.or(Some(EndReason::Behind)),
            }
        }
        verdict
    }

    /// Whether all of it lies in one shard: then its frames are the same for every such subscriber, cursor
    /// included.
    #[must_use]
    pub fn single_shard(&self) -> bool {
        self.parts.len() == 1
    }

    /// What it reads, sorted, each once.
    #[must_use]
    pub fn interests(&self) -> Vec<Interest> {
        // A pattern is read of every shard.
        let interests: BTreeSet<_> = self.parts.iter().flat_map(Part::interests).collect();
        interests.into_iter().cloned().collect()
    }

    /// Of the subscriptions on this node that have one of its interests, itself among them, those of the least wanted one.
    #[must_use]
    pub fn company(&self) -> usize {
        self.parts.iter().map(Part::company).min().unwrap_or(0)
    }

    /// Whether nothing of it is pending: everything that this node has was given, and nothing is waited for but news.
    #[must_use]
    pub fn is_idle(&self) -> bool {
        self.dry && self.behind.is_none() && self.foreign.is_none() && self.ended().is_none()
    }

    /// Whether it waits for this node to come as far as its cursor, or to hold its channels.
    #[must_use]
    pub fn is_behind(&self) -> bool {
        self.behind.is_some()
    }

    /// As [`Subscription::ready`] of one that is idle, without holding on to it.
    pub fn news(&self) -> impl Future<Output = ()> + Send + use<> {
        let signal = Arc::clone(&self.signal);
        async move { signal.notified().await }
    }

    /// Whether both are told the same from now on.
    pub(crate) fn is_level_with(&mut self, other: &mut Self) -> bool {
        let owes =
            |one: &Self| one.foreign.is_some() || one.behind.is_some() || one.ended().is_some();
        // Parts have the order of their shards.
        let level = Arc::ptr_eq(&self.copy, &other.copy)
            && !owes(self)
            && !owes(other)
            && self.parts.len() == other.parts.len()
            && std::iter::zip(&mut self.parts, &mut other.parts)
                .all(|(one, other)| one.is_level_with(other));
        if level {
            // The other's reader may have been told these places, and must not be told earlier ones.
            self.note_positions();
        }
        level
    }

    /// Another subscription at the same place, of one that owes no notice. It never waits, and what comes from now on
    /// comes to both.
    pub(crate) fn fork(&self) -> Self {
        let signal = Signal::default();
        let parts = self.parts.iter().map(|part| part.fork(&signal)).collect();
        Self {
            presence: Some(Presence::new(&self.shared)),
            shared: Arc::clone(&self.shared),
            copy: Arc::clone(&self.copy),
            parts,
            signal,
            cursor: self.cursor.clone(),
            foreign: None,
            behind: self.behind.as_ref().map(|behind| {
                Box::new(Behind {
                    since: behind.since,
                    asking: None,
                })
            }),
            end: self.end,
            first: self.first,
            dry: false,
            in_vain: false,
            recovers: false,
            counted: None,
        }
    }

    /// Leaves its readers to be counted one by one.
    pub(crate) fn uncounted(mut self) -> (Self, Presence) {
        let presence = self.presence.take();
        let presence = presence.unwrap_or_else(|| Presence::new(&self.shared));
        (self, presence)
    }

    fn ended(&self) -> Option<EndReason> {
        self.copy.ended().or(self.end)
    }

    fn start_with(&mut self, index: usize) {
        self.first = u8::try_from(index).expect("a subscription has at most 16 parts");
    }

    /// One gap for each channel and pattern asked for; a reader coming back with the last one's cursor is not
    /// told again and reads from the oldest retained event on. The others have the foreign cursor.
    fn tell_foreign(&mut self, given: &mut Vec<Delivery>) {
        let Some(foreign) = self.foreign.take() else {
            return;
        };
        given.extend(foreign.subjects.into_iter().map(|subject| Delivery::Gap {
            gap: Gap {
                subject,
                next: None,
                reason: GapReason::ForeignCursor,
                revision: Revision::ZERO,
            },
            cursor: foreign.cursor.clone(),
        }));
        if let Some(Delivery::Gap { cursor, .. }) = given.last_mut() {
            cursor.clone_from(&self.cursor);
        }
    }

    /// Gives `items` of a part, each with the whole cursor behind it. Of items at one revision only the
    /// last one's cursor says so: whoever comes back from between them is told all of them again.
    fn deliver(
        &mut self,
        index: usize,
        before: Revision,
        items: Vec<Item<SharedEvent>>,
        left: &mut Budget,
        given: &mut Vec<Delivery>,
    ) {
        let shard = self.parts[index].shard();
        let mut place = before;
        let mut items = items.into_iter().peekable();
        while let Some(item) = items.next() {
            let revision = revision_of(&item);
            if items.peek().map(revision_of) != Some(revision) {
                place = revision;
            }
            self.cursor.set(shard, place);
            self.cursor.set_as_of(shard, self.parts[index].as_of(place));
            let cursor = self.cursor.clone();
            left.items = left.items.saturating_sub(1);
            left.bytes = left.bytes.saturating_sub(bytes_of(&item));
            given.push(match item {
                Item::Event(event) => Delivery::Event { event, cursor },
                Item::Gap(gap) => Delivery::Gap { gap, cursor },
            });
        }
        let position = self.parts[index].position();
        self.cursor.set(shard, position);
        self.cursor
            .set_as_of(shard, self.parts[index].as_of(position));
    }

    fn note_standing(&mut self, behind: bool, given: &[Delivery]) {
        if behind {
            let since = self.shared.env().clock.monotonic();
            let begun = || {
                Box::new(Behind {
                    since,
                    asking: None,
                })
            };
            self.behind.get_or_insert_with(begun);
        } else {
            self.behind = None;
        }
        if !behind {
            let gap = given
                .iter()
                .any(|delivery| matches!(delivery, Delivery::Gap { .. }));
            self.count_recovery(if gap { "gap" } else { "ok" });
        }
    }

    /// Counts, once, how a reader that came with a cursor was received.
    fn count_recovery(&mut self, result: &'static str) {
        if std::mem::take(&mut self.recovers) {
            counter!("halley_recover_total", "result" => result).increment(1);
        }
    }
}

/// Asks the leaders of all shards at once, each for a part of the hub's patience.
fn ask_heads(shared: &Arc<Shared>, parts: &[Part]) -> BoxFuture<'static, Heads> {
    let ahead = parts
        .iter()
        .filter(|part| part.standing() == Standing::Ahead);
    let asked: Vec<ShardId> = ahead.map(Part::shard).collect();
    let shared = Arc::clone(shared);
    let deadline = shared.config().patience / ASKING_PART;
    Box::pin(async move {
        let asking = asked.into_iter().map(async |shard| {
            let head = shared.log().barrier(shard, deadline).await;
            (shard, head)
        });
        join_all(asking).await
    })
}

/// A reader, as the metric of subscriptions counts it.
#[derive(Debug)]
pub(crate) struct Presence(Gauge);

impl Presence {
    pub(crate) fn new(shared: &Shared) -> Self {
        let readers = shared.readers().clone();
        readers.increment(1.0);
        Self(readers)
    }
}

impl Drop for Presence {
    fn drop(&mut self) {
        self.0.decrement(1.0);
    }
}

/// Whether `items` begin with more than is left: behind others, they wait for the next reading then.
fn overdraws(items: &[Item<SharedEvent>], left: Budget) -> bool {
    items.first().map_or(0, bytes_of) > left.bytes
}

fn bytes_of(item: &Item<SharedEvent>) -> usize {
    match item {
        Item::Event(event) => event.event().retained_bytes(),
        Item::Gap(_) => 0,
    }
}

fn revision_of(item: &Item<SharedEvent>) -> Revision {
    match item {
        Item::Event(event) => event.event().revision(),
        Item::Gap(gap) => gap.revision,
    }
}

fn end_label(end: EndReason) -> &'static str {
    match end {
        EndReason::Draining => "draining",
        EndReason::Behind => "behind",
        EndReason::CursorAhead => "ahead",
        EndReason::NoLeader => "no_leader",
    }
}

/// A cursor beyond the leader's head is evidence of a lost history, or of a forged cursor.
fn report_ahead(shard: ShardId, cursor: Revision, head: Revision) {
    counter!("halley_cursor_ahead_total").increment(1);
    error!(%shard, %cursor, %head, "a reader has seen more than the shard's leader has");
}
