//! Who may be in a cohort, and how one begins.
//!
//! Invariant: a member lacks exactly the cohort's events from some number on. Whoever is refused has lost nothing.

use std::{sync::Arc, task::Waker, time::Duration};

use halley_hub::Sharer;
use halley_shard::{Budget, ClientAddress, Interest, Revision, ShardId, limits::REQUEST_BYTES_MAX};

use super::{Cohort, Duty, Member, State, Turn, recent::Recent, slots::Slots};
use crate::{
    Connecting, Habits, connect::Begin, limits::AGAIN, numbers::Shown, reading::Wants,
    sessions::Record,
};

/// What the members of a cohort have in common.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Kind {
    /// Sorted.
    pub(super) interests: Vec<Interest>,
    /// Where their records are.
    shard: ShardId,
    pub(super) acks: bool,
    replays: bool,
    /// Of an answer: items, bytes, and events looked at.
    budget: (usize, usize, usize),
}

/// How a request joins a cohort, until that takes more events.
#[derive(Debug)]
pub struct Fit {
    record: Record,
    begin: Begin,
    lacks: u64,
    reads: Sharer,
}

impl Kind {
    /// Whether their clients are told offsets.
    #[must_use]
    pub fn replays(&self) -> bool {
        self.replays
    }

    pub(super) fn budget(&self) -> Budget {
        let (items, bytes, scanned) = self.budget;
        Budget {
            items,
            bytes,
            scanned,
        }
    }
}

impl Connecting {
    /// Of what kind a cohort is that it may join, and how many of that kind are outside of any, itself among them; nothing where
    /// it must be by itself. To be asked before it is answered. Where its client's rights were `judged` by its session
    /// [as it was](crate::Sessions::look_at) at some revision, that must not have changed.
    pub async fn kind(&mut self, judged: Option<Revision>) -> Option<(Kind, usize)> {
        let Habits { acks, replays, .. } = self.asked.name.habits;
        let is_usual = self.asked.is_alone
            && !self.left().is_zero()
            && (1..=REQUEST_BYTES_MAX).contains(&self.asked.request.len())
            && self.shown.is_some() == acks;
        if !is_usual {
            return None;
        }
        // What it was told of is read now.
        self.seated.was_told();
        let record = self.record().await;
        let record = self.looked.insert(Box::new(record));
        let session = record.as_ref().as_ref().ok()?.session.as_deref()?;
        if judged.is_some_and(|judged| judged != session.revision) {
            return None;
        }
        let interests = session.subscriptions.iter().map(|one| one.interest.clone());
        let mut interests: Vec<_> = interests.collect();
        interests.sort_unstable();
        let budget = self.asked.budget;
        let kind = (!interests.is_empty()).then_some(Kind {
            interests,
            shard: self.kept.shard,
            acks,
            replays,
            budget: (budget.items, budget.bytes, budget.scanned),
        })?;
        let (counted, count) = self.kept.alone.count(&kind);
        self.alone = Some(counted);
        Some((kind, count))
    }

    /// Where its client is and what it wants, by the record that its kind was found by, if it only wants what follows.
    fn wants(&mut self) -> Option<(Record, Begin, Wants)> {
        let record = self.looked.as_deref()?.as_ref().ok()?.clone();
        if self.is_late(&record) || self.is_first_numbered(&record) {
            return None;
        }
        let begin = self.begin(&record).ok()?;
        let shards = usize::from(self.sessions.cluster().ok()?.shards.get());
        let owes_gaps = begin.from.as_ref().is_some_and(|from| from.len() > shards);
        if begin.again || begin.from != begin.until || owes_gaps {
            return None;
        }
        let (old, new) = Wants::of(record.session.as_deref()?, &begin, self.kept.shard);
        Some((record, begin, old.and(new)))
    }
}

impl<T> Cohort<T> {
    /// One without members, that begins where `first` is, which is of this `kind`.
    pub async fn begin(kind: Kind, first: &mut Connecting) -> Option<Self> {
        let (_, _, wants) = first.wants()?;
        let (sessions, kept) = (first.sessions.clone(), Arc::clone(&first.kept));
        let cluster = sessions.cluster().ok()?;
        let since = wants.begin(cluster);
        let request = wants.request(since.clone(), ClientAddress::UNKNOWN);
        let opening = async {
            let subscription = sessions.hub().subscribe_for_many(request).await.ok()?;
            let mut recent = Recent::new(subscription, cluster, since);
            recent.take(kind.budget()).ok()?;
            while recent.subscription.is_behind() {
                recent.subscription.ready().await;
                recent.take(kind.budget()).ok()?;
            }
            // Whoever lacks more than one answer would be left behind at once.
            recent.subscription.is_idle().then_some(recent)
        };
        let recent = tokio::select! {
            biased;
            recent = opening => recent?,
            () = sessions.env().clock.sleep(AGAIN) => return None,
        };
        Some(Self {
            least: vec![Some(Revision::ZERO); usize::from(cluster.shards.get())],
            sessions,
            kept,
            kind,
            recent,
            members: Slots::new(),
            turns: Vec::new(),
            free: Vec::new(),
            unplaced: Vec::new(),
            noting: None,
            left: Vec::new(),
            answered: 0,
            has_awaited_cut: false,
            has_work: false,
            next: 0,
            looks: Duration::MAX,
            cut: 0,
            as_of: Revision::ZERO,
        })
    }

    /// What its members have in common.
    #[must_use]
    pub fn kind(&self) -> &Kind {
        &self.kind
    }

    /// How a request of its kind joins it; nothing where that has to go on by itself.
    pub fn fit(&mut self, connecting: &mut Connecting) -> Option<Fit> {
        let (record, begin, wants) = connecting.wants()?;
        Some(Fit {
            lacks: self.recent.place_of(&wants)?,
            reads: self.sessions.hub().share(connecting.asked.client).ok()?,
            record,
            begin,
        })
    }

    /// Whether a request is further than this node has heard that the log is, as for a moment after it has subscribed. By itself
    /// it would be given nothing either, and it may [fit](Cohort::fit) soon.
    pub fn is_behind(&mut self, connecting: &mut Connecting) -> bool {
        let (cluster, now) = (self.recent.cluster, self.recent.subscription.cursor());
        let wants = connecting.wants();
        wants.is_some_and(|(_, _, wants)| wants.are_ahead_of(cluster, &now))
    }

    /// Makes it a member, and gives its number. What `waker` makes of that is woken when the member is to be
    /// [looked at](Cohort::look_at).
    pub fn admit(
        &mut self,
        (mut connecting, fit): (Connecting, Fit),
        with: T,
        waker: impl FnOnce(usize) -> Waker,
    ) -> usize {
        let Fit { record, begin, .. } = &fit;
        (connecting.looked, connecting.alone, connecting.is_known) = (None, None, true);
        connecting.leaves_behind = connecting.forgets(record);
        let at = Arc::new(Shown {
            places: begin.from.clone().unwrap_or_default(),
            cut: begin.cut,
        });
        let given = record.session.as_deref().and_then(|one| one.given.as_ref());
        let after = given.map(|given| given.received).unwrap_or_default();
        let duty = if self.kind.acks {
            let least = connecting.least(record, begin, self.recent.from(fit.lacks));
            for (all, own) in self.least.iter_mut().zip(least) {
                *all = all.zip(own).map(|(all, own)| all.max(own));
            }
            connecting.seated.seat.note_place(&at);
            Duty::Note(self.now() + connecting.until_noted(after), None)
        } else if begin.is_settled || given.is_none() {
            Duty::None
        } else {
            Duty::Settle
        };
        (self.cut, self.as_of) = (self.cut.max(begin.cut), self.as_of.max(record.as_of));
        let number = self.free.pop().unwrap_or_else(|| self.add_place());
        connecting.seated.seat.listen(&waker(number));
        self.turns[number].lacks = fit.lacks;
        self.members[number] = Some(Member {
            number: connecting.asked.shown,
            reads: Some(fit.reads),
            connecting,
            at,
            after,
            duty,
            with,
        });
        self.wait(number);
        self.look_at(number);
        number
    }

    fn add_place(&mut self) -> usize {
        let number = self.turns.len();
        self.members.reach(number);
        self.turns.push(Turn {
            state: State::Nobody,
            lacks: 0,
            due: Duration::MAX,
        });
        number
    }
}
