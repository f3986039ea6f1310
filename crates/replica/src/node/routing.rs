//! Commands and questions on their way to a shard's leader, wherever it is.
//!
//! Invariant: every attempt sends the same bytes; hops are bounded, waiting is bounded by the deadline.

use std::{
    ops::ControlFlow::{self, Break, Continue},
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use futures_util::future::join_all;
use halley_log::{
    LogError,
    limits::ROUTE_HOPS_MAX,
    route::{Action, Outcome, Route, Target},
};
use halley_shard::{Reply, Revision, ShardId};
use tokio::sync::oneshot;

use super::Node;
use crate::{
    group::Unanswered,
    identity::NodeId,
    limits,
    meta::Meta,
    packer,
    packet::Packet,
    question::{Ask, Say},
    shard::Shard,
    turns::Turn,
};

/// What has ended an attempt.
#[derive(Clone, Copy, PartialEq, Eq)]
enum End {
    Outcome,
    /// This other node is heard to lead.
    Leader(NodeId),
    Time,
}

/// The nodes that a packet may be sent to, as its [`Route`] counts them.
struct Targets(Arc<[NodeId]>);

impl Targets {
    fn node(&self, target: Target) -> NodeId {
        self.0[target.0]
    }

    fn place(&self, node: NodeId) -> Option<Target> {
        self.0.iter().position(|it| *it == node).map(Target)
    }

    /// Has `route` try `node` next, which may have become a voter since the route began.
    fn lead(&mut self, route: &mut Route, node: NodeId) {
        let target = self.place(node).unwrap_or_else(|| {
            self.0 = self.0.iter().copied().chain([node]).collect();
            route.add_target()
        });
        route.lead(target);
    }
}

impl Node {
    /// The voters of a shard, and this node.
    fn targets(&self, shard: &Shard) -> Targets {
        let mut voters = shard.group.known_voters();
        if voters.is_empty() {
            // The group has just begun; its first voters are the cluster's.
            let of_cluster = self.meta().map(|meta| meta.machine.with(Meta::voters));
            voters = of_cluster.into_iter().flatten().collect();
        }
        if voters.contains(&self.me()) {
            return Targets(voters);
        }
        Targets(voters.iter().copied().chain([self.me()]).collect())
    }

    /// Has `commands` ordered and applied by the shard's leader, in as few packets as may be; a result for each. Those
    /// that wait for their turn there have `queued` instead of `deadline`.
    pub(crate) async fn submit_all(
        &self,
        id: ShardId,
        commands: Vec<Bytes>,
        deadline: Duration,
        queued: Duration,
    ) -> Vec<Result<Reply, LogError>> {
        let route = async |packet: Packet| {
            let count = packet.commands.len();
            let routed = self.route(id, packet, deadline, queued).await;
            routed.unwrap_or_else(|error| vec![Err(error); count])
        };
        let count = commands.len();
        let mut packets = Packet::cut(commands).peekable();
        if let Some(only) = packets.next_if(|first| first.commands.len() == count) {
            return route(only).await;
        }
        let each = join_all(packets.map(route)).await;
        each.into_iter().flatten().collect()
    }

    /// The same of one command.
    ///
    /// # Errors
    /// [`LogError`]
    pub(crate) async fn submit(
        &self,
        id: ShardId,
        command: Bytes,
        deadline: Duration,
    ) -> Result<Reply, LogError> {
        let mut results = self
            .route(id, Packet::of(command), deadline, deadline)
            .await?;
        results.pop().unwrap_or(Err(LogError::UnknownOutcome))
    }

    /// Brings a packet to whoever leads: the one place on a replica where a command is sent again. The outer error is that of all its commands.
    async fn route(
        &self,
        id: ShardId,
        packet: Packet,
        deadline: Duration,
        queued: Duration,
    ) -> Result<Vec<Result<Reply, LogError>>, LogError> {
        let (clock, rng) = (&self.env.clock, self.env.rng.as_ref());
        let began = clock.monotonic();
        let [mut ends, queued_until] = [deadline, queued].map(|time| began.saturating_add(time));
        let shard = self.formed_shard(id, deadline).await?;
        let (mut turn, mut targets) = (shard.turns.take(), self.targets(&shard));
        let mut known = shard.group.likely_leader();
        let mut route = Route::new(id, targets.0.len(), Target(0), began, deadline);
        targets.lead(&mut route, known.unwrap_or(self.me()));
        // Nobody is tried twice on another's word before a wait: hints may be older than what they speak of.
        let mut tried: Vec<Target> = Vec::new();
        let mut charge = shard.leaderless.charge();
        loop {
            match route.action(clock.monotonic()) {
                Action::Done(result) => return result.map(|reply| vec![Ok(reply)]),
                Action::SleepUntil(until) => {
                    charge.admit(&route, &packet.commands)?;
                    known = self.pause(&shard, &route, &mut turn, known, until).await?;
                    tried.clear();
                    if clock.monotonic() < ends {
                        targets.lead(&mut route, known.unwrap_or(self.me()));
                    }
                }
                Action::Try { target, .. }
                    if !self.is_worth_trying(&shard, targets.node(target)) =>
                {
                    tried.push(target);
                    route.outcome(Outcome::NotReached, clock.monotonic(), rng);
                }
                Action::Try { target, patience } => {
                    tried.push(target);
                    let (to, times) = ((targets.node(target), known), (patience, queued_until));
                    let (outcome, end) = self.try_once(&shard, to, &packet, &mut turn, times).await;
                    let hinted = |node| {
                        targets
                            .place(node)
                            .filter(|_| self.is_worth_trying(&shard, node))
                    };
                    let outcome = match judged(outcome, hinted, &tried) {
                        Break(replies) => {
                            return Ok(replies.into_iter().map(|it| route.result_of(it)).collect());
                        }
                        Continue(outcome) => outcome,
                    };
                    let now = clock.monotonic();
                    route.outcome(outcome, now, rng);
                    if now >= ends && end != End::Time {
                        // Its time went by in a queue. It goes to the next leader with those behind it.
                        ends = queued_until.min(now.saturating_add(deadline));
                        route.prolong(ends);
                    }
                    if let End::Leader(newer) = end {
                        known = Some(newer);
                        tried.clear();
                        targets.lead(&mut route, newer);
                    } else if self.answering_nodes().contains(&to.0) {
                        route.note_wait(now);
                    }
                }
            }
        }
    }

    /// Whether a packet should be sent `to` this node now.
    fn is_worth_trying(&self, shard: &Shard, to: NodeId) -> bool {
        // Whoever leads could not bring it through: it would be neither stored nor refused.
        if self.reach.is_alone(shard.group.id()) {
            return false;
        }
        // Trying others during an election fills the lines, and brings packets to the winner in any order. A machine that is gone
        // would hold it for a whole attempt.
        let group = &shard.group;
        group.likely_leader() == Some(to)
            || (!group.hears_of_leaders() && self.answering_nodes().contains(&to))
    }

    /// Waits `until` then, for its `turn`, or for another leader than the `known` one; who is known then.
    ///
    /// # Errors
    /// There is no majority to wait for, and nothing was stored on this `route`.
    async fn pause(
        &self,
        shard: &Shard,
        route: &Route,
        turn: &mut Turn<'_>,
        known: Option<NodeId>,
        until: Duration,
    ) -> Result<Option<NodeId>, LogError> {
        let clock = self.env.clock.as_ref();
        let left = until.saturating_sub(clock.monotonic());
        tokio::select! {
            biased;
            leader = shard.group.likely_leader_changed(known) => Ok(leader),
            () = self.reach.is_given_up(shard.group.id(), clock), if !route.may_be_stored() => {
                Err(LogError::NoMajority { shard: shard.id })
            }
            () = turn.is_called(clock) => Ok(known),
            () = clock.sleep(left) => Ok(known),
        }
    }

    /// Tries one node until the attempt is over, or somebody else than it and the one known before is heard to lead.
    async fn try_once(
        &self,
        shard: &Arc<Shard>,
        (to, known): (NodeId, Option<NodeId>),
        packet: &Packet,
        turn: &mut Turn<'_>,
        (mut patience, ends): (Duration, Duration),
    ) -> (packer::Outcome, End) {
        let is_likely = || shard.group.likely_leader() == Some(to);
        if is_likely() {
            let waited = turn.wait(to, self.env.clock.as_ref(), patience).await;
            patience = patience.saturating_sub(waited);
            if patience.is_zero()
                || !is_likely()
                || (!waited.is_zero() && !self.is_worth_trying(shard, to))
            {
                return (packer::Outcome::NotSent, End::Time);
            }
        }
        let clock = &self.env.clock;
        // Subscribers would be held up with each reader that waits for a commit.
        let readers_wait = to != self.me() && !shard.source.has_interests();
        // While this lives, the leader is asked to tell this node of commits at once.
        let _expected =
            (!readers_wait || !packet.only_publishes()).then(|| shard.source.expect_readers());
        let sent = self.send(shard, to, packet.clone());
        turn.note_sent(to);
        let mut ended = |outcome: packer::Outcome| {
            if readers_wait && let packer::Outcome::Replies(replies) = &outcome {
                shard
                    .own_publishes
                    .note_answered(replies, clock.monotonic());
            }
            if keeps_its_turn(&outcome) {
                turn.note_returned();
            }
            if has_arrived(&outcome, to == self.me()) {
                turn.note_arrived();
            }
            (outcome, End::Outcome)
        };
        let (pushed, outcome) = match sent {
            Ok(sent) => sent,
            Err(outcome) => return ended(outcome),
        };
        let unknown = packer::Outcome::Unanswered(Unanswered::Unknown);
        let end = tokio::select! {
            biased;
            outcome = outcome => return ended(outcome.unwrap_or(unknown)),
            leader = newer(shard, known, to) => End::Leader(leader),
            () = self.attempt_over(shard, to, patience, ends) => End::Time,
        };
        if pushed.is_some_and(|number| shard.packer.withdraw(number)) {
            return (packer::Outcome::NotSent, end);
        }
        turn.note_arrived();
        (unknown, end)
    }

    /// Completes after `patience`, or later for as long as `to` is at work as the leader, up to `ends`. There the packet waits
    /// for its turn, and a copy would only make the queue longer.
    async fn attempt_over(&self, shard: &Shard, to: NodeId, patience: Duration, ends: Duration) {
        let (clock, group) = (&self.env.clock, &shard.group);
        clock.sleep(patience).await;
        loop {
            let left = ends.saturating_sub(clock.monotonic());
            let is_at_work = group.is_led_by(to) && !self.reach.is_alone(group.id());
            if left.is_zero() || !is_at_work {
                return;
            }
            clock.sleep(left.min(limits::LEADER_LOOKED_AT_EVERY)).await;
        }
    }

    /// Sends a packet `to` one node: its number if it waits here, and its outcome to come.
    ///
    /// # Errors
    /// Why it was not taken.
    fn send(
        &self,
        shard: &Shard,
        to: NodeId,
        packet: Packet,
    ) -> Result<(Option<u64>, oneshot::Receiver<packer::Outcome>), packer::Outcome> {
        if to != self.me() {
            let sent = self.submitter.send(to, shard.group.id().0, packet);
            sent.map(|outcome| (None, outcome))
        } else if self.awaits_settings(shard) {
            Err(packer::Outcome::Unanswered(Unanswered::Elsewhere(None)))
        } else if shard.group.leads() {
            let pushed = shard.packer.push(packet).map_err(packer::Outcome::Failed);
            pushed.map(|(number, outcome)| (Some(number), outcome))
        } else {
            let elsewhere = Unanswered::Elsewhere(shard.group.leader());
            Err(packer::Outcome::Unanswered(elsewhere))
        }
    }

    /// The leader's committed revision, asked for now.
    ///
    /// # Errors
    /// [`LogError`]
    pub(crate) async fn barrier(
        &self,
        id: ShardId,
        deadline: Duration,
    ) -> Result<Revision, LogError> {
        let shard = self.formed_shard(id, deadline).await?;
        let asking = async {
            loop {
                let leader = shard.group.likely_leader();
                let asked = match leader {
                    Some(leader) => tokio::select! {
                        biased;
                        revision = self.barrier_at(&shard, leader) => revision,
                        // The one before may never answer.
                        _ = newer(&shard, Some(leader), leader) => continue,
                    },
                    None => None,
                };
                if let Some(revision) = asked {
                    return revision;
                }
                tokio::select! {
                    biased;
                    _ = shard.group.likely_leader_changed(leader) => {}
                    () = self.env.clock.sleep(limits::ASK_AGAIN) => {}
                }
            }
        };
        tokio::select! {
            biased;
            revision = asking => Ok(revision),
            () = self.env.clock.sleep(deadline) => Err(LogError::NoLeader { shard: id }),
        }
    }

    async fn barrier_at(&self, shard: &Shard, leader: NodeId) -> Option<Revision> {
        if leader == self.me() {
            return shard.barrier().await.ok();
        }
        let group = shard.group.id().0;
        let asked = self
            .asker
            .ask(leader, group, Ask::Barrier(()), limits::ASK_MAX);
        match asked.await {
            Ok(Say::Revision(revision)) => Some(Revision::new(revision)),
            _ => None,
        }
    }
}

/// Whether later packets wait for one that has this `outcome` to be sent again. They do not for one that found no room.
const fn keeps_its_turn(outcome: &packer::Outcome) -> bool {
    use packer::Outcome::{Failed, Replies};
    !matches!(outcome, Replies(_) | Failed(LogError::Overloaded { .. }))
}

/// Whether a packet with this `outcome` has taken a line or a leader's time. This node says at no cost that it does not lead.
const fn has_arrived(outcome: &packer::Outcome, is_here: bool) -> bool {
    match outcome {
        packer::Outcome::NotSent => false,
        packer::Outcome::Unanswered(Unanswered::Elsewhere(_)) => !is_here,
        _ => true,
    }
}

/// What an attempt came to: its replies, or what the route is told.
fn judged(
    outcome: packer::Outcome,
    place: impl Fn(NodeId) -> Option<Target>,
    tried: &[Target],
) -> ControlFlow<Vec<Reply>, Outcome> {
    Continue(match outcome {
        packer::Outcome::NotSent => Outcome::NotReached,
        packer::Outcome::Replies(replies) => return Break(replies),
        packer::Outcome::Failed(error) => Outcome::Failed(error),
        packer::Outcome::Unanswered(Unanswered::Unknown) => Outcome::NoAnswer,
        packer::Outcome::Unanswered(Unanswered::Elsewhere(leader)) => {
            // With more hops the route would give up. Without, it tries all in turn, waits, and begins anew.
            let may_hop = tried.len() <= ROUTE_HOPS_MAX as usize;
            let leader = leader.and_then(place).filter(|_| may_hop);
            Outcome::Elsewhere(leader.filter(|leader| !tried.contains(leader)))
        }
    })
}

/// Completes when somebody other than `tried` is heard to lead.
async fn newer(shard: &Shard, known: Option<NodeId>, tried: NodeId) -> NodeId {
    let mut known = known;
    loop {
        known = shard.group.likely_leader_changed(known).await;
        if let Some(leader) = known.filter(|leader| *leader != tried) {
            return leader;
        }
    }
}
