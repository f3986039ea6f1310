//! Whether the groups of this node can decide anything: whether a majority of their voters answers, and their leader.
//!
//! Invariant: this decides what publishers and people are told, and whom they wait for; never what is stored.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex, MutexGuard, atomic::Ordering},
    time::Duration,
};

use futures_util::future::join_all;
use halley_env::Clock;
use halley_store::GroupId;
use tokio::sync::Notify;

use super::{Node, held};
use crate::{
    group::Group,
    identity::NodeId,
    limits,
    question::{Ask, Say},
};

/// What this node sees of each group.
#[derive(Debug, Default)]
pub(crate) struct Reach {
    groups: Mutex<BTreeMap<GroupId, Sight>>,
    changed: Notify,
    /// A node answers that did not.
    pub(super) returned: Notify,
    /// Since when people have been told that something is amiss.
    told: Mutex<Option<Duration>>,
}

/// Of one group, on the monotonic clock.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Sight {
    /// Since when no majority answers.
    pub(crate) alone_since: Option<Duration>,
    /// Since when no leader does.
    pub(crate) leaderless_since: Option<Duration>,
    /// Since when the leader answers this node, and says nothing to it by itself: it does not reach this node.
    pub(crate) unreached_since: Option<Duration>,
    /// That leader.
    unreached_by: Option<NodeId>,
}

impl Sight {
    /// The same, as it is `now`.
    fn now(
        self,
        now: Duration,
        alone: bool,
        leaderless: bool,
        unreached_by: Option<NodeId>,
    ) -> Self {
        let since = |is_so: bool, before: Option<Duration>| is_so.then(|| before.unwrap_or(now));
        Self {
            alone_since: since(alone, self.alone_since),
            leaderless_since: since(leaderless, self.leaderless_since),
            unreached_since: since(unreached_by.is_some(), self.unreached_since),
            unreached_by,
        }
    }
}

impl Reach {
    fn groups(&self) -> MutexGuard<'_, BTreeMap<GroupId, Sight>> {
        held(&self.groups)
    }

    pub(crate) fn sight(&self, group: GroupId) -> Sight {
        self.groups().get(&group).copied().unwrap_or_default()
    }

    /// Whether nothing can be decided in `group`, as far as is known.
    pub(crate) fn is_alone(&self, group: GroupId) -> bool {
        self.sight(group).alone_since.is_some()
    }

    /// The same of any group.
    pub(super) fn is_any_alone(&self) -> bool {
        self.groups()
            .values()
            .any(|sight| sight.alone_since.is_some())
    }

    /// Whether any group has no majority or no leader.
    fn is_amiss(&self) -> bool {
        let groups = self.groups();
        let mut sights = groups.values();
        sights.any(|sight| sight.alone_since.or(sight.leaderless_since).is_some())
    }

    /// Completes once that has been so for long enough to say so to whoever waits. Cancel-safe.
    pub(crate) async fn is_given_up(&self, group: GroupId, clock: &dyn Clock) {
        loop {
            let mut changed = std::pin::pin!(self.changed.notified());
            changed.as_mut().enable();
            let Some(since) = self.sight(group).alone_since else {
                changed.await;
                continue;
            };
            let left = (since + limits::GIVEN_UP_AFTER).saturating_sub(clock.monotonic());
            if left.is_zero() {
                return;
            }
            tokio::select! {
                () = changed => {}
                () = clock.sleep(left) => {}
            }
        }
    }
}

impl Node {
    /// The nodes that have answered lately, this one among them.
    pub(super) fn answering_nodes(&self) -> BTreeSet<NodeId> {
        let now = self.env.clock.monotonic();
        let whereabouts = held(&self.whereabouts);
        let lately = whereabouts.values();
        let lately = lately.filter(|(_, when)| *when + limits::HEARD_WITHIN >= now);
        let others = lately.map(|(node, _)| *node);
        others.chain([self.me()]).collect()
    }

    /// Looks at every group from time to time, and says when one cannot decide anything any more, and when all can again.
    pub(super) async fn watch_reach(self: Arc<Self>) {
        let began = self.env.clock.monotonic();
        loop {
            let there = self.answering_nodes();
            let now = self.env.clock.monotonic();
            // Nobody has had the time to answer before.
            let judges = now >= began + limits::HEARD_WITHIN;
            let groups = self.groups();
            let unreached = groups.iter().map(|group| self.silent_leader(group, &there));
            let unreached = join_all(unreached).await;
            for (group, unreached) in groups.iter().zip(unreached) {
                self.look_at_group(group, &there, unreached, judges.then_some(now));
            }
            self.count_members(&there);
            self.tell_obstacle(now);
            tokio::select! {
                biased;
                () = self.next_look() => {}
                () = self.reach.returned.notified() => {}
            }
        }
    }

    /// Who answers this node as the leader of `group`, and says nothing to it by itself.
    async fn silent_leader(&self, group: &Group, there: &BTreeSet<NodeId>) -> Option<NodeId> {
        let is_followed = group.leads() && !self.reach.is_alone(group.id());
        if is_followed || group.silence_of_leaders() <= group.patience() {
            return None;
        }
        // All are asked: a node that is not reached does not hear that another one leads.
        let others = there.iter().filter(|node| **node != self.me());
        let asked = others.map(async |node| {
            let ask = Ask::Progress(());
            let asked = self.asker.ask(*node, group.id().0, ask, limits::ASK_MIN);
            matches!(asked.await, Ok(Say::Progress(_))).then_some(*node)
        });
        join_all(asked).await.into_iter().flatten().next()
    }

    fn look_at_group(
        &self,
        group: &Group,
        there: &BTreeSet<NodeId>,
        unreached: Option<NodeId>,
        now: Option<Duration>,
    ) {
        let voters = group.told_voters();
        if voters.is_empty() {
            return;
        }
        let deaf = group.deaf();
        let alone = !voters.has_majority(|voter| there.contains(voter) && !deaf.contains(voter));
        let leads = |leader| there.contains(&leader) && !(alone && leader == self.me());
        let leaderless = !group.leader().is_some_and(leads);
        let before = self.reach.sight(group.id());
        let sight = now.map_or(before, |now| before.now(now, alone, leaderless, unreached));
        if sight != before {
            self.reach.groups().insert(group.id(), sight);
            self.reach.changed.notify_waiters();
        }
        let set = |name: &'static str, value: f64| {
            metrics::gauge!(name, "group" => group.name().to_owned()).set(value);
        };
        set("halley_raft_has_leader", f64::from(u8::from(!leaderless)));
        set(
            "halley_raft_is_leader",
            f64::from(u8::from(group.leads() && !alone)),
        );
        set("halley_raft_term", group.told().term as f64);
    }

    fn count_members(&self, there: &BTreeSet<NodeId>) {
        let Some(meta) = self.meta() else { return };
        let members = meta
            .machine
            .with(|state| [state.voters(), state.learners()]);
        let members = members.iter().flatten();
        let heard = members.clone().filter(|node| there.contains(node)).count();
        metrics::gauge!("halley_members").set(members.count() as f64);
        metrics::gauge!("halley_members_heard").set(heard as f64);
    }

    /// Why no event can be stored at the moment, for people; nothing where it can be. A leader that is being elected is none.
    pub(crate) fn obstacle(&self) -> Option<String> {
        let no_room = || {
            let is_full = self.full.load(Ordering::Acquire);
            let alone = is_full && !self.relieved.load(Ordering::Acquire);
            alone.then(|| "this disk is full, and no other replica takes over".to_owned())
        };
        let hangs = || {
            self.hung_disk
                .told()
                .filter(|_| !self.hung_disk.others_go_on())
        };
        self.undecided().or_else(no_room).or_else(hangs)
    }

    /// Which groups can decide nothing, and for how long.
    fn undecided(&self) -> Option<String> {
        let now = self.env.clock.monotonic();
        let groups = self.groups();
        let since = |sight: &Sight| sight.alone_since.or(sight.leaderless_since);
        let stuck = groups.iter().filter_map(|group| {
            let sight = self.reach.sight(group.id());
            let long = since(&sight)? + limits::ELECTED_WITHIN <= now;
            (sight.alone_since.is_some() || long).then_some((group.name(), sight))
        });
        let stuck: Vec<_> = stuck.collect();
        let first = stuck.iter().filter_map(|(_, sight)| since(sight)).min()?;
        let names: Vec<_> = stuck.iter().map(|(name, _)| *name).collect();
        let names = names.join(", ");
        let seconds = now.saturating_sub(first).as_secs();
        let alone = stuck.iter().any(|(_, sight)| sight.alone_since.is_some());
        let what = match alone {
            true => "no majority of the replicas has answered",
            false => "no leader has been heard",
        };
        Some(format!("{what} for {seconds} s: {names}{}", self.silent()))
    }

    /// Why this node does not get what others store, for people; nothing where it does.
    pub(crate) fn lag(&self) -> Option<String> {
        if self.refuses_entries() {
            return Some("its disk has no room for more".into());
        }
        if let Some(why) = self.hung_disk.told() {
            return Some(why);
        }
        let is_level = self.shards().iter().all(|shard| shard.gate().is_open());
        if !is_level {
            return Some("it has not caught up with the others yet".into());
        }
        self.unreached().or_else(|| self.too_slow.behind())
    }

    /// Which leaders do not reach this node, for people: it gets none of their events. No leader reaches an old copy of a disk.
    /// Nothing where all do, or where it takes none because its disk is full or hangs.
    pub(super) fn unreached(&self) -> Option<String> {
        if self.is_old() {
            return Some("its disk is an old copy".into());
        }
        let now = self.env.clock.monotonic();
        let mut groups = self.groups();
        groups.retain(|group| {
            let since = self.reach.sight(group.id()).unreached_since;
            since.is_some_and(|since| since + limits::ELECTED_WITHIN <= now)
        });
        let takes_none = self.refuses_entries() || self.hung_disk.is_late();
        if groups.is_empty() || takes_none {
            return None;
        }
        let led = |group: &Arc<Group>| {
            let leader = self.reach.sight(group.id()).unreached_by;
            let leader = leader.map(|leader| self.name_of(leader));
            format!("{} of {}", leader.unwrap_or_default(), group.name())
        };
        let leaders: Vec<_> = groups.iter().map(led).collect();
        let address = &self.config.addresses.peer;
        Some(format!(
            "it reaches its leaders, but they do not reach it at {address}: {}",
            leaders.join(", ")
        ))
    }

    /// The voters that do not answer, as the end of a sentence.
    fn silent(&self) -> String {
        let there = self.answering_nodes();
        let Some(meta) = self.meta() else {
            return String::new();
        };
        let voters = meta.machine.with(crate::meta::Meta::voters);
        let silent = voters.iter().filter(|voter| !there.contains(voter));
        let named = |nodes: Vec<NodeId>, what: &str| {
            let mut names: Vec<_> = nodes.into_iter().map(|node| self.name_of(node)).collect();
            names.sort_unstable();
            names.dedup();
            (!names.is_empty()).then(|| format!("{} {what}", names.join(", ")))
        };
        let groups = self.groups();
        let deaf = groups.iter().flat_map(|group| group.deaf());
        let deaf = deaf.filter(|node| there.contains(node)).collect();
        let silent = named(silent.copied().collect(), "not heard");
        let deaf = named(
            deaf,
            "takes no events: its disk may be full, or the line to it too slow",
        );
        let why: Vec<_> = silent.into_iter().chain(deaf).collect();
        match why.is_empty() {
            true => String::new(),
            false => format!(" ({})", why.join("; ")),
        }
    }

    fn tell_obstacle(&self, now: Duration) {
        let obstacle = self.obstacle();
        let mut told = held(&self.reach.told);
        match (obstacle, *told) {
            (Some(why), None) => {
                *told = Some(now);
                tracing::warn!("nothing can be published at the moment: {why}");
            }
            // With a majority comes an election.
            (None, Some(since)) if !self.reach.is_amiss() => {
                *told = None;
                let seconds = now.saturating_sub(since).as_secs();
                tracing::warn!("publishing goes on, after {seconds} s");
            }
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use halley_env::SystemClock;

    use super::*;

    #[test]
    fn what_goes_on_keeps_its_beginning() {
        let at = |seconds| Duration::from_secs(seconds);
        let sight = Sight::default().now(at(1), false, true, None);
        assert_eq!(sight.leaderless_since, Some(at(1)));
        let sight = sight.now(at(2), true, true, None);
        assert_eq!(
            (sight.alone_since, sight.leaderless_since),
            (Some(at(2)), Some(at(1)))
        );
        assert_eq!(sight.now(at(3), false, false, None), Sight::default());
    }

    #[tokio::test(start_paused = true)]
    async fn who_waits_is_given_up_after_a_while_unless_a_majority_comes_back() {
        let clock = SystemClock::new();
        let reach = Reach::default();
        let group = GroupId(1);
        let set = |alone| {
            let sight = reach
                .sight(group)
                .now(clock.monotonic(), alone, alone, None);
            reach.groups().insert(group, sight);
            reach.changed.notify_waiters();
        };
        let began = clock.monotonic();
        let changing = async {
            for _ in 0..3 {
                set(true);
                clock.sleep(limits::GIVEN_UP_AFTER / 2).await;
                set(false);
                clock.sleep(Duration::from_secs(100)).await;
            }
            set(true);
        };
        tokio::join!(reach.is_given_up(group, &clock), changing);
        let took = clock.monotonic() - began;
        let expected = 3 * (limits::GIVEN_UP_AFTER / 2 + Duration::from_secs(100));
        assert_eq!(
            took.as_secs(),
            (expected + limits::GIVEN_UP_AFTER).as_secs()
        );
    }
}
