//! What a running node does from time to time: space, snapshots, time, settings, members, leaders.
//!
//! Invariant: every step is small and can be repeated; who leads a group looks after that group, and after
//! nothing else.

use std::{
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use futures_util::future::join_all;
use halley_log::{settings, shares};
use halley_shard::level;

use super::{
    Node, begin::META, forgetting::Forgetting, held, members::Waits, space::Asked, spreading::Moves,
};
use crate::{
    group::Group,
    identity::NodeId,
    limits,
    meta::{Meta, MetaCommand},
    question::{Ask, ProgressForm, Say},
    rejoin::{self, GroupOutlook, Judgement},
    shard::Shard,
};

impl Node {
    /// Keeps the node, for as long as it is polled.
    pub(super) async fn keep(self: Arc<Self>) {
        let clock = Arc::clone(&self.env.clock);
        let started = clock.monotonic();
        let (mut ticked, mut spread) = (started, started);
        let mut compared = false;
        let (mut asked, mut logged) = (Asked::default(), 0);
        let (mut waits, mut forgetting) = (Waits::default(), Forgetting::default());
        let mut moves = Moves::default();
        loop {
            self.look_at_disk().await;
            self.keep_logs(&mut asked).await;
            self.keep_members(&mut waits).await;
            let is_out = self.is_replaced() || self.is_old();
            // Whoever leads brings a newcomer up to date, and a node that is to go may not reach the one in its place.
            if is_out || self.handing_over.load(Ordering::Acquire) {
                for group in self.groups().iter().filter(|group| group.leads()) {
                    self.hand_group_over(group).await;
                }
            }
            let now = clock.monotonic();
            forgetting.step(self.shards(), |it, bytes| it.source.forget_told(now, bytes));
            if self.is_calm() || now >= ticked + limits::TICK_EVERY {
                ticked = now;
                for shard in self.shards().iter().filter(|shard| shard.group.leads()) {
                    self.keep_shard(shard);
                }
                self.keep_settings();
                if is_out {
                    self.let_readers_go();
                }
                self.watch_shards();
                self.keep_table().await;
                if !compared && self.shards().iter().all(|shard| shard.gate().is_open()) {
                    compared = true;
                    self.compare_settings();
                }
            } else if self.shards().iter().any(|it| self.awaits_settings(it)) {
                self.keep_settings();
            }
            self.catch_up_with_age();
            if now >= spread + limits::SPREAD_EVERY {
                spread = now;
                self.spread_leaders(&mut moves).await;
            }
            self.choose_pace(&mut logged);
            self.next_look().await;
        }
    }

    /// Warns where this node's file seeds settings that the cluster does not have any more: they count for nothing.
    fn compare_settings(&self) {
        let Some(meta) = self.meta() else { return };
        let (mut cluster, told) = meta.machine.with(|state| {
            let told = (state.level() >= level::SHARES).then(|| shares::list(state.shares()));
            (settings::list(state.settings()), told)
        });
        let mut own = settings::list(&self.config.bootstrap.settings);
        if let (Some(told), Some(first)) = (told, self.first_shares.get()) {
            cluster.extend(told);
            own.extend(shares::list(first));
        }
        for ((key, cluster), (_, own)) in cluster.iter().zip(&own) {
            if cluster != own {
                tracing::warn!(
                    key,
                    %own,
                    %cluster,
                    "a setting of this node's is not the cluster's, which holds; `halley cluster set` changes it"
                );
            }
        }
    }

    /// Lets time pass in a shard that this node leads, and brings it the cluster's feature level.
    fn keep_shard(&self, shard: &Shard) {
        if let Some(command) = self.due_in(shard) {
            // Nobody waits for it; it is looked at again.
            shard.packer.push_own(&command);
        }
    }

    /// As leader of the cluster's own group: ends changes that every group has reached, and replaces wiped disks.
    async fn keep_table(&self) {
        let Some(meta) = self.meta() else {
            return;
        };
        let state = meta.machine.with(Meta::clone);
        if !meta.group.leads() {
            // Whoever leads says why a node waits.
            return self.notice("learner", "");
        }
        if let Some(change) = state.change() {
            let (voters, learners) = (state.voters(), state.learners());
            let reached = |group: &Arc<Group>| {
                let standing = group.standing();
                !standing.changing() && standing.voters == voters && standing.learners == learners
            };
            if self.groups().iter().all(reached) {
                let number = change.number;
                let done = MetaCommand::ChangeDone { number };
                let _again = self.soon(self.propose_meta_here(done.encode())).await;
            }
        }
        let mut waiting = Vec::new();
        for candidate in state.learners() {
            if meta.group.deaf().contains(&candidate)
                && self.is_heard(candidate) != Some(true)
                && !self.asks(candidate)
            {
                self.dismiss(&meta.group, candidate).await;
                continue;
            }
            let old = rejoin::predecessor(&state, candidate).ok();
            let outlooks = match old {
                Some(old) => self.outlooks(old).await,
                None => Vec::new(),
            };
            let there = old.and_then(|old| self.who_is_in_place_of(&state, old, candidate));
            let after = self.config.replace_after;
            match rejoin::judge(&state, candidate, there, &outlooks, after) {
                Judgement::Replace { old } => {
                    tracing::warn!(%old, new = %candidate, "a member without its disk is replaced");
                    let replace = MetaCommand::Replace {
                        old,
                        new: candidate,
                    };
                    let _again = self.soon(self.propose_meta_here(replace.encode())).await;
                    return self.notice("learner", "");
                }
                Judgement::NotYet(why) => waiting.push(why),
            }
        }
        self.notice("learner", waiting.join("; "));
    }

    /// Whether a learner has asked for something lately: nobody reaches it, but it is there, and would only begin anew.
    fn asks(&self, node: NodeId) -> bool {
        let now = self.env.clock.monotonic();
        let asked = held(&self.asking).get(&node).copied();
        asked.is_some_and(|asked| now < asked + limits::LEARNER_SILENT_MAX)
    }

    /// Lets go of a learner that has not been heard for long: whoever it was begins anew when it comes back.
    async fn dismiss(&self, meta: &Group, node: NodeId) {
        let is_over = meta
            .silence(node)
            .is_some_and(|it| it >= limits::LEARNER_SILENT_MAX);
        if is_over && self.feature_level() >= level::DISMISSALS {
            tracing::warn!(%node, "a learner that is not heard any more is let go");
            let dismiss = MetaCommand::Dismiss { node };
            let _again = self.soon(self.propose_meta_here(dismiss.encode())).await;
        }
    }

    /// What `step` comes to, unless it takes long: it is tried again, and the disk is looked at meanwhile.
    pub(super) async fn soon<T>(&self, step: impl Future<Output = T>) -> Option<T> {
        self.within(limits::ASK_MAX, step).await
    }

    /// What `step` comes to, unless it takes longer than `time`.
    pub(super) async fn within<T>(
        &self,
        time: Duration,
        step: impl Future<Output = T>,
    ) -> Option<T> {
        tokio::select! {
            biased;
            result = step => Some(result),
            () = self.env.clock.sleep(time) => None,
        }
    }

    /// Who answered lately where `old` was. A founder that was lost before it told its address was at one of `bootstrap.peers`.
    fn who_is_in_place_of(&self, state: &Meta, old: NodeId, candidate: NodeId) -> Option<NodeId> {
        let address = &state.nodes()[&old].addresses.peer;
        if !address.is_empty() {
            return self.who_is_at(address);
        }
        let peers = self.config.peers.iter();
        let there: Vec<_> = peers.filter_map(|peer| self.who_is_at(peer)).collect();
        [old, candidate].into_iter().find(|it| there.contains(it))
    }

    /// Who answered at `address` lately.
    fn who_is_at(&self, address: &str) -> Option<NodeId> {
        let now = self.env.clock.monotonic();
        let (node, when) = *held(&self.whereabouts).get(address)?;
        (when + limits::HEARD_WITHIN >= now).then_some(node)
    }

    /// All groups as their leaders see them, with an eye on `old`.
    async fn outlooks(&self, old: NodeId) -> Vec<Option<GroupOutlook>> {
        let mut outlooks = Vec::new();
        for group in self.groups() {
            let progress = self.progress_of(&group).await;
            outlooks.push(progress.map(|progress| outlook(&group, &progress, old)));
        }
        outlooks
    }

    /// How far everybody is in `group`, as its leader says.
    pub(super) async fn progress_of(&self, group: &Group) -> Option<ProgressForm> {
        let leader = group.leader()?;
        if leader == self.me() {
            return group.progress();
        }
        let asked = self
            .asker
            .ask(leader, group.id().0, Ask::Progress(()), limits::ASK_MAX);
        match asked.await {
            Ok(Say::Progress(progress)) => Some(progress),
            _ => None,
        }
    }

    /// Whether `node` answers and takes leaderships over: a started disk that is not admitted, an old or full one, or a
    /// node that goes down may not lead.
    pub(super) async fn may_lead(&self, node: NodeId) -> bool {
        if node == self.me() {
            let votes = self.voting.load(Ordering::Acquire);
            return votes && self.takes_leaderships().is_ok();
        }
        let asked = self
            .asker
            .ask(node, META.0, Ask::Votes(()), limits::ASK_MIN);
        matches!(asked.await, Ok(Say::Done(())))
    }

    /// Hands a group to the successor that it has, or else to whoever has most of it, among those that may lead it.
    pub(super) async fn hand_group_over(&self, group: &Group) {
        let mut voters = group.standing().voters;
        let mut chosen = group.successor();
        while let Some(other) = chosen.take().or_else(|| group.most_current(&voters)) {
            if self.may_lead(other).await && group.transfer(other).await.is_ok() {
                return;
            }
            group.forget_successor(other);
            voters.remove(&other);
        }
    }

    /// A node that goes down stands for election only where the others have elected nobody: it may have an entry that they lack,
    /// and then votes for none of them. What it wins is handed over again.
    async fn stand_where_needed(self: Arc<Self>) {
        let patience = 3 * self.ground.timing.election_max;
        loop {
            self.env.clock.sleep(limits::KEEP_EVERY).await;
            self.stand_in(|group| !group.leads() && !group.had_leader_within(patience));
        }
    }

    /// Hands over whatever this node leads, for at most `deadline`.
    pub(crate) async fn hand_over(self: &Arc<Self>, deadline: Duration) {
        self.groups().iter().for_each(|group| group.may_not_elect());
        if !self.handing_over.swap(true, Ordering::AcqRel) {
            self.spawn("last-candidate", Arc::clone(self).stand_where_needed());
        }
        let handing = async {
            loop {
                let groups = self.groups();
                let led: Vec<_> = groups.iter().filter(|group| group.leads()).collect();
                let alone = |group: &&Arc<Group>| group.standing().voters.len() <= 1;
                if led.iter().all(alone) {
                    return;
                }
                // Together, since each may wait for a node that does not answer.
                join_all(led.into_iter().map(|group| self.hand_group_over(group))).await;
                self.env.clock.sleep(limits::ASK_AGAIN).await;
            }
        };
        tokio::select! {
            biased;
            () = handing => {}
            () = self.env.clock.sleep(deadline) => {}
        }
    }
}

fn outlook(group: &Group, progress: &ProgressForm, old: NodeId) -> GroupOutlook {
    let silence = progress.nodes.iter().find(|known| known.node == old.get());
    let (voters, leader) = (group.standing().voters, group.leader());
    let behind = progress.nodes.iter().filter_map(|known| {
        let node = NodeId::new(known.node)?;
        let lacks = known.index + limits::KEEP_ENTRIES < progress.newest;
        // Whoever is not heard cannot be counted on, however current it was.
        let silent = Duration::from_millis(known.silent_ms) >= limits::TICK_EVERY;
        let gone = silent && leader != Some(node);
        ((lacks || gone) && voters.contains(&node)).then_some(node)
    });
    GroupOutlook {
        name: group.name().to_owned(),
        silence: Duration::from_millis(silence.map_or(0, |known| known.silent_ms)),
        behind: behind.collect(),
        idle: !progress.changing,
    }
}
