//! What a session reads, each of its subscriptions from a place of its own.
//!
//! Invariant: what was given up to some place is not given again, and nothing behind it is passed over.

use std::time::Duration;

use halley_env::Env;
use halley_hub::{
    Delivery, EndReason, Hub, Lookout, SubscribeError, SubscribeRequest, Subscription,
};
use halley_log::Cluster;
use halley_shard::{
    Budget, ClientAddress, Cursor, Given, Interest, Places, Received, Retained as _, Revision,
    Session, ShardId, Since, level,
};

use crate::{connect::Begin, limits::LOOK_EVERY};

/// A place in all shards.
#[derive(Clone, Debug, Default)]
pub(crate) struct Place {
    /// None where a shard is not read.
    pub(crate) each: Vec<Option<Revision>>,
    /// Gaps behind it are still to be told: a copy older than this node's might pass over what is gone.
    pub(crate) owes_gaps: bool,
}

impl Place {
    /// A batch that ends here, and is nobody's yet.
    pub(crate) fn as_batch(&self) -> Given {
        let each = self.each.iter().map(|at| at.unwrap_or_default());
        Given {
            request: String::new(),
            received: Received::default(),
            from: Places::new(),
            to: each
                .chain(self.owes_gaps.then_some(Revision::ZERO))
                .collect(),
        }
    }

    /// As it is remembered of a client that was told nothing up to here, behind the batch for the request `received` then.
    pub(crate) fn to_remember(&self, received: Received) -> Option<Box<Given>> {
        (!self.owes_gaps).then(|| {
            Box::new(Given {
                received,
                ..self.as_batch()
            })
        })
    }
}

/// What is read, and from where.
#[derive(Clone, Debug)]
pub(crate) struct Wants {
    list: Vec<Want>,
    /// Where the client is.
    from: Option<Places>,
    /// Behind what the next answer must end: where the client is, or where it may be.
    until: Option<Places>,
    /// How far this node must be to go on from where the client is.
    as_of: Places,
    /// The shard of the session, and where in it the last of the subscriptions came that the client's last answer did not know: a
    /// place that tells of them lies behind it.
    own: ShardId,
    last: Revision,
}

/// What the client's last answer did not know of.
#[derive(Clone, Debug)]
pub(crate) struct New {
    list: Vec<Want>,
    /// Where in the shard of the session the first and the last of these subscriptions came.
    came: Option<(Revision, Revision)>,
}

impl New {
    pub(crate) fn is_empty(&self) -> bool {
        self.list.is_empty()
    }
}

/// One of a session's subscriptions.
#[derive(Clone, Debug)]
struct Want {
    interest: Interest,
    /// It has given nothing from here on.
    after: Places,
    /// The client's last answer knew of it.
    is_known: bool,
}

impl Want {
    fn after(&self, shard: ShardId) -> Revision {
        let place = self.after.get(usize::from(shard.get()));
        place.copied().unwrap_or_default()
    }

    fn is_in(&self, shard: ShardId, cluster: Cluster) -> bool {
        match &self.interest {
            Interest::Channel(name) => cluster.shards.shard_of(name.hash64()) == shard,
            Interest::Pattern(_) => true,
        }
    }
}

impl Wants {
    /// Of a session whose client is at `begin`: those subscriptions that its last answer knew of, and those that it did not.
    pub(crate) fn of(session: &Session, begin: &Begin, own: ShardId) -> (Self, New) {
        let from = begin.from.as_ref();
        let place = |places: &Places| places.get(usize::from(own.get())).copied();
        let known = from.and_then(place).unwrap_or_default();
        let (mut old, mut new) = (Vec::with_capacity(session.subscriptions.len()), Vec::new());
        let mut came: Option<(Revision, Revision)> = None;
        for one in &session.subscriptions {
            let interest = one.interest.clone();
            match from.filter(|_| one.revision <= known) {
                Some(from) => old.push(Want {
                    interest,
                    after: later(from, &one.starts),
                    is_known: true,
                }),
                None => {
                    let (first, last) = came.unwrap_or((one.revision, one.revision));
                    came = Some((first.min(one.revision), last.max(one.revision)));
                    new.push(Want {
                        interest,
                        after: one.starts.clone(),
                        is_known: false,
                    });
                }
            }
        }
        let old = Self {
            list: old,
            from: begin.from.clone(),
            until: begin.until.clone(),
            as_of: begin.as_of.clone(),
            own,
            last: Revision::ZERO,
        };
        (old, New { list: new, came })
    }

    /// Both together.
    pub(crate) fn and(mut self, new: New) -> Self {
        self.list.extend(new.list);
        self.last = new.came.map_or(Revision::ZERO, |(_, last)| last);
        self
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.list.is_empty()
    }

    /// Whether this node, whose shards are at `head`, has come to where each of them begins that does so behind the `first`.
    pub(crate) fn are_reached(
        &self,
        cluster: Cluster,
        first: &Cursor,
        head: impl Fn(ShardId) -> Revision,
    ) -> bool {
        let is_held = |want: &Want| {
            let mut shards = cluster.shards.ids().filter(|id| want.is_in(*id, cluster));
            shards.all(|shard| {
                let after = want.after(shard);
                first.get(shard) == Some(after) || head(shard) >= after
            })
        };
        self.list.iter().all(is_held)
    }

    /// Where the first of them begins.
    pub(crate) fn begin(&self, cluster: Cluster) -> Cursor {
        let first = |shard: ShardId| {
            let here = self.list.iter().filter(|want| want.is_in(shard, cluster));
            let first = here.map(|want| want.after(shard)).min();
            (shard, first.unwrap_or_default())
        };
        let mut cursor = Cursor::new(cluster.id, cluster.shards.ids().map(first));
        for (shard, head) in cluster.shards.ids().zip(&self.as_of) {
            let is_more = cursor.get(shard) < Some(*head);
            cursor.set_as_of(shard, is_more.then_some(*head));
        }
        cursor
    }

    /// What the hub is asked: everything from the `first` of them on.
    pub(crate) fn request(&self, first: Cursor, client: ClientAddress) -> SubscribeRequest {
        let interests = self.list.iter().map(|want| want.interest.clone());
        SubscribeRequest {
            interests: interests.collect(),
            since: Since::Cursor(first),
            tell_foreign: false,
            client,
            unreadable: false,
        }
    }

    /// Whether whoever has all their events behind `since` and up to `now` can serve them, and tell their client that it is there.
    pub(crate) fn lie_between(&self, cluster: Cluster, since: &Cursor, now: &Cursor) -> bool {
        let first = self.begin(cluster);
        let is_kept = |(shard, at): &(ShardId, Revision)| first.get(*shard) >= Some(*at);
        since.positions().iter().all(is_kept) && !self.are_ahead_of(cluster, now)
    }

    /// Whether one of them begins behind `now`, or their client cannot be told that it is there.
    pub(crate) fn are_ahead_of(&self, cluster: Cluster, now: &Cursor) -> bool {
        let has_begun = |want: &Want| {
            let mut shards = cluster.shards.ids().filter(|id| want.is_in(*id, cluster));
            shards.all(|shard| now.get(shard) >= Some(want.after(shard)))
        };
        !(self.list.iter().all(has_begun) && self.is_reached(&place_of(cluster, now)))
    }

    /// Whether this was not given before.
    pub(crate) fn is_new(&self, delivery: &Delivery, cluster: Cluster) -> bool {
        let (channel, revision) = match delivery {
            Delivery::Event { event, .. } => (event.event().channel(), event.event().revision()),
            Delivery::Gap { gap, .. } => match &gap.subject {
                Interest::Channel(name) => (name, gap.revision),
                // It may be of any shard.
                Interest::Pattern(_) => return true,
            },
        };
        let shard = cluster.shards.shard_of(channel.hash64());
        let place = |from: &Places| from.get(usize::from(shard.get())).copied();
        let from = self.from.as_ref().and_then(place).unwrap_or_default();
        let mut is_new = false;
        for want in self
            .list
            .iter()
            .filter(|want| want.interest.matches(channel))
        {
            let is_behind = revision > want.after(shard);
            // One that begins behind where the client is says nothing of what lies before.
            if want.is_known && (is_behind || want.after(shard) <= from) {
                return is_behind;
            }
            is_new |= is_behind;
        }
        is_new
    }

    /// Whether a client may be told to be at `place`: behind what it had, or may have had, and where its session is known.
    fn is_reached(&self, place: &Place) -> bool {
        let at = |shard: usize| place.each.get(shard).copied().flatten();
        let until = self.until.iter().flatten().enumerate();
        let mut ahead = until.filter(|(shard, until)| at(*shard).is_some_and(|at| at < **until));
        let knows = at(usize::from(self.own.get())).is_none_or(|at| at >= self.last);
        ahead.next().is_none() && knows
    }
}

/// The later of two places in each shard. A client may know of a subscription before its first events were looked for.
fn later(from: &Places, starts: &Places) -> Places {
    let starts = starts
        .iter()
        .copied()
        .chain(std::iter::repeat(Revision::ZERO));
    from.iter()
        .zip(starts)
        .map(|(at, start)| start.max(*at))
        .collect()
}

/// The place that a cursor names.
pub(crate) fn place_of(cluster: Cluster, cursor: &Cursor) -> Place {
    Place {
        each: cluster.shards.ids().map(|id| cursor.get(id)).collect(),
        owes_gaps: !cursor.is_plain(),
    }
}

fn bytes_of(given: &[Delivery]) -> usize {
    let bytes = given.iter().map(|delivery| match delivery {
        Delivery::Event { event, .. } => event.event().retained_bytes(),
        Delivery::Gap { .. } => 0,
    });
    bytes.sum()
}

/// What is left of `budget` after what is `given`, if anything.
pub(crate) fn room_after(given: &[Delivery], budget: Budget) -> Option<Budget> {
    let left = Budget {
        items: budget.items.saturating_sub(given.len()),
        bytes: budget.bytes.saturating_sub(bytes_of(given)),
        ..budget
    };
    (left.items > 0 && left.bytes > 0).then_some(left)
}

/// Reads what somebody wants.
#[derive(Debug)]
pub(crate) struct Reading {
    wants: Wants,
    subscription: Subscription,
    cluster: Cluster,
    given: Vec<Delivery>,
    /// Something was taken, if only to be left out, or may have been passed over.
    has_taken: bool,
    /// Passing over stops right before gaps, so places must be able to say that some are owed.
    may_pass_over: bool,
}

impl Reading {
    /// Begins where the first of the subscriptions does.
    pub(crate) async fn begin(
        hub: &Hub,
        cluster: Cluster,
        wants: Wants,
        client: ClientAddress,
    ) -> Result<Self, SubscribeError> {
        let request = wants.request(wants.begin(cluster), client);
        let subscription = hub.subscribe(request).await?;
        Ok(Self {
            wants,
            subscription,
            cluster,
            given: Vec::new(),
            has_taken: false,
            may_pass_over: hub.log().feature_level() >= level::OWED_GAPS,
        })
    }

    /// Takes what there is now; whether there is something to give.
    pub(crate) fn look(&mut self, budget: Budget) -> Result<bool, EndReason> {
        if !(self.may_pass_over && self.pass_over(budget)) {
            let taken = self.subscription.take(budget)?;
            self.keep_new(taken);
            return Ok(self.has_any());
        }
        // Few at a time, while few are new: between two events of a replay may lie millions that nobody wants.
        let (mut left, mut items) = (budget, 1);
        loop {
            let step = Budget { items, ..left };
            let taken = match left.bytes < budget.bytes {
                true => self.subscription.take_more(step)?,
                false => self.subscription.take(step)?,
            };
            let count = taken.len();
            let new = self.keep_new(taken);
            left.items = left.items.saturating_sub(count);
            left.bytes = left.bytes.saturating_sub(bytes_of(new));
            if count == 0 || left.items == 0 || left.bytes == 0 {
                break;
            }
            items = match new.len() {
                // Passing over does not help here.
                0 => left.items,
                new => left.items.min(2 * new),
            };
            self.pass_over(budget);
        }
        Ok(self.has_any())
    }

    /// Moves past what only subscriptions have that begin later; false where there is no use in that.
    fn pass_over(&mut self, budget: Budget) -> bool {
        let mut is_far = false;
        for shard in self.cluster.shards.ids() {
            let here = self
                .wants
                .list
                .iter()
                .filter(|want| want.is_in(shard, self.cluster));
            let starts = here.map(|want| (&want.interest, want.after(shard)));
            let mut places = starts.clone().map(|(_, start)| start);
            if places
                .next()
                .is_some_and(|first| places.any(|start| start != first))
            {
                is_far |= self
                    .subscription
                    .pass_over(shard, &starts.collect::<Vec<_>>(), budget);
            }
        }
        self.has_taken |= is_far;
        is_far
    }

    /// Keeps what is new of `taken`, and shows it.
    fn keep_new(&mut self, taken: Vec<Delivery>) -> &[Delivery] {
        let before = self.given.len();
        self.has_taken |= !taken.is_empty();
        let (wants, cluster) = (&self.wants, self.cluster);
        let new = taken
            .into_iter()
            .filter(|delivery| wants.is_new(delivery, cluster));
        self.given.extend(new);
        &self.given[before..]
    }

    /// Whether there is something to give.
    pub(crate) fn has_any(&self) -> bool {
        !self.given.is_empty()
    }

    /// Up to where there is nothing to give, unless there is something.
    pub(crate) fn quiet_until(&mut self) -> Option<Place> {
        (!self.has_any()).then(|| place_of(self.cluster, &self.subscription.cursor()))
    }

    /// Whether this node has yet to look at all that it has, to get what is read, or to come as far as the client is.
    pub(crate) fn is_behind(&self) -> bool {
        !self.subscription.is_idle()
    }

    /// Completes when there may be more.
    pub(crate) async fn ready(&mut self) {
        self.subscription.ready().await;
    }

    /// Whether others may wait with it.
    pub(crate) fn is_in_company(&self) -> bool {
        self.subscription.is_in_company()
    }

    /// Lets others wait with it, if nothing was given yet.
    pub(crate) fn into_lookout(self, budget: Budget) -> Lookout {
        if self.has_taken {
            return self.subscription.into_lookout(budget);
        }
        let begin = self.wants.begin(self.cluster);
        self.subscription.into_lookout_since(&begin, budget)
    }

    /// Goes on until a client may be told where this is, for so long at most; then everything up to there. Where its place
    /// `may_owe` gaps, that is soon.
    pub(crate) async fn finish(
        mut self,
        budget: Budget,
        patience: Duration,
        env: &Env,
        may_owe: bool,
    ) -> Result<Option<(Vec<Delivery>, Place)>, EndReason> {
        let ends = env.clock.monotonic() + patience;
        loop {
            let cursor = self.subscription.cursor();
            let place = place_of(self.cluster, &cursor);
            let is_over = env.clock.monotonic() >= ends;
            // Where a place cannot say that gaps are still to be told: better none of those, but not at any price.
            let is_full = self.given.len() >= budget.items || bytes_of(&self.given) >= budget.bytes;
            let is_told = may_owe || cursor.is_plain() || is_over || is_full;
            if is_told && self.wants.is_reached(&place) {
                return Ok(Some((self.given, place)));
            }
            if is_over {
                return Ok(None);
            }
            tokio::task::consume_budget().await;
            tokio::select! {
                biased;
                () = self.subscription.ready() => {}
                () = env.clock.sleep(LOOK_EVERY) => {}
            }
            self.look(budget)?;
        }
    }

    /// Takes what there is now, for an answer that has so much `room` for this reading; whether that was all, and had no gap.
    pub(crate) fn take_within(&mut self, room: Budget) -> Result<bool, EndReason> {
        let Some(left) = room_after(&self.given, room) else {
            return Ok(false);
        };
        self.given.extend(self.subscription.take_more(left)?);
        let is_all = self.subscription.is_idle() || self.subscription.is_behind();
        let is_gap = |delivery: &Delivery| matches!(delivery, Delivery::Gap { .. });
        Ok(is_all && !self.given.iter().any(is_gap))
    }

    /// The events up to `end`, for the same answer; nothing where they do not fit, where this node is not that far, or where
    /// there is any gap to tell.
    pub(crate) fn up_to(mut self, end: &Place, room: Budget) -> Option<Vec<Delivery>> {
        // What does not fit may lie behind `end`.
        self.take_within(room).ok()?;
        let reached = place_of(self.cluster, &self.subscription.cursor());
        // Planted: see docs/internals/planted-bugs.md.
        let is_short = |(at, end): (&Option<Revision>, &Option<Revision>)| {
            at.is_some() && at < end && !cfg!(halley_bug = "extended_short_of_cut")
        };
        if reached.owes_gaps || reached.each.iter().zip(&end.each).any(is_short) {
            return None;
        }
        let mut events = Vec::new();
        for delivery in self.given {
            let Delivery::Event { event, .. } = &delivery else {
                return None;
            };
            let shard = self
                .cluster
                .shards
                .shard_of(event.event().channel().hash64());
            let end = (*end.each.get(usize::from(shard.get()))?)?;
            // Planted: see docs/internals/planted-bugs.md.
            let is_before =
                event.event().revision() <= end || cfg!(halley_bug = "extended_beyond_cut");
            if is_before && self.wants.is_new(&delivery, self.cluster) {
                events.push(delivery);
            }
        }
        Some(events)
    }

    /// What was taken so far and lies before the `new` ones came, if that is anything, and the place behind the last of it.
    pub(crate) fn before(self, new: &New, may_owe: bool) -> Option<(Vec<Delivery>, Place)> {
        let (own, (end, _)) = (self.wants.own, new.came?);
        let cursor_of = |delivery: &Delivery| match delivery {
            Delivery::Event { cursor, .. } | Delivery::Gap { cursor, .. } => cursor.clone(),
        };
        let is_before = |cursor: &Cursor| cursor.get(own).is_none_or(|at| at < end);
        let fits = |delivery: &&Delivery| is_before(&cursor_of(delivery));
        let count = self.given.iter().take_while(fits).count();
        let cursors = self.given[..count].iter().map(cursor_of).enumerate();
        let is_told = |(_, cursor): &(usize, Cursor)| {
            let is_plain = may_owe || cursor.is_plain();
            is_plain && self.wants.is_reached(&place_of(self.cluster, cursor))
        };
        let (last, cursor) = cursors.rev().find(is_told)?;
        let mut place = place_of(self.cluster, &cursor);
        let from = self.wants.until.as_ref();
        let index = usize::from(own.get());
        // Where that shard is not read, the client does not get on in it.
        let at = &mut place.each[index];
        *at = at.or_else(|| from?.get(index).copied());
        let given = self.given.into_iter().take(last + 1).collect();
        Some((given, place))
    }
}
