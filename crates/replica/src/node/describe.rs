//! What is told of a node and its cluster, and what operators may change.

use std::{
    collections::BTreeMap,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use futures_util::future::join_all;
use halley_env::BoxFuture;
use halley_log::{
    AdminError, Check, ClusterAdmin, ClusterStatus, Group as GroupStatus, Member, Progress,
    Standing, revocations::Revocation, settings, shares,
};
use halley_shard::level;

use super::{Node, begin::META, held, proposing};
use crate::{
    group::Group,
    identity::NodeId,
    limits,
    meta::{Meta, MetaCommand, MetaRefusal, MetaReply},
    question::{Ask, Say},
    rejoin,
};

/// The operators' side of a node.
#[derive(Debug)]
pub(crate) struct NodeAdmin(pub(crate) Arc<Node>);

impl Node {
    /// What readiness asks of this node.
    pub(crate) fn checks(&self) -> Vec<Check> {
        let notice = |cause| self.noticed(cause);
        let shards = self.shards();
        let open = shards.iter().filter(|shard| shard.gate().is_open()).count();
        let served = !shards.is_empty() && open == shards.len();
        let waits = ["formation", "opening", "membership"]
            .into_iter()
            .find_map(notice);
        let serving = waits
            .filter(|_| shards.is_empty())
            .unwrap_or_else(|| format!("{open} of {} shards are served", shards.len()));
        let behind = shards.iter().filter(|shard| !shard.gate().is_open());
        let serving = behind.fold(serving, |told, shard| {
            let (name, told_of) = (shard.group.name(), shard.group.told());
            let (applied, newest) = (told_of.applied, told_of.newest);
            format!("{told}; {name} has applied {applied} of {newest} entries")
        });
        let replaced = || "another node has its place".to_owned();
        let unreached = self.unreached().or_else(|| self.has_left().then(replaced));
        let late = self.too_slow.behind();
        let is_left_out = late.is_some() && self.too_slow.others_go_on();
        let served = served && unreached.is_none() && !is_left_out;
        let serving = unreached.map_or(late.unwrap_or(serving), |why| {
            format!("this node gets no new events: {why}")
        });
        // Where no replica has room, all of them still serve readers; but for one that may lack what others took before.
        let brim = self.ground.brim.load(Ordering::Acquire);
        let full = self.full.load(Ordering::Acquire);
        let full = full && (brim || self.relieved.load(Ordering::Acquire));
        let disk = self.hung_disk.told().or_else(|| notice("disk"));
        let disk = disk.into_iter().chain(self.snapshots_without_room());
        let disk = disk.reduce(|one, more| format!("{one}; {more}"));
        let vote = self.vote();
        vec![
            Check {
                name: "shards",
                ok: served,
                detail: if served {
                    serving
                } else {
                    serving + &self.obstacles()
                },
            },
            Check {
                name: "vote",
                ok: vote.is_ok(),
                detail: vote.map_or_else(|why| why, |()| "it counts in a majority".into()),
            },
            Check {
                name: "disk",
                ok: !full && !self.hung_disk.others_go_on(),
                detail: disk.unwrap_or_else(|| "there is room".into()),
            },
        ]
    }

    pub(super) fn noticed(&self, cause: &str) -> Option<String> {
        held(&self.notices).get(cause).cloned()
    }

    /// Whether this node counts in a majority. Whoever restarts nodes one at a time, each when the last is ready, would
    /// else take the majority down with a node that is only learning.
    ///
    /// # Errors
    /// Why not, for people.
    fn vote(&self) -> Result<(), String> {
        let no_vote = || {
            let why = self.noticed("vote").or_else(|| self.noticed("membership"));
            Err(why.unwrap_or_else(|| "this node may not vote yet".into()))
        };
        // Its node table is as old as it is.
        if self.is_old() {
            return no_vote();
        }
        let me = self.me();
        let told = self.meta().map(|meta| {
            meta.machine.with(|state| {
                let standing = state.node(me).map(|row| row.standing);
                let arriving = state.change().filter(|change| change.brings(me));
                (standing, arriving.is_some(), rejoin::predecessor(state, me))
            })
        });
        let Some((Some(standing), arriving, predecessor)) = told else {
            return Err("the cluster does not count on this node yet".into());
        };
        match (standing, predecessor) {
            (Standing::Voter, _) if !self.voting.load(Ordering::Acquire) => no_vote(),
            (Standing::Voter, _) if arriving => {
                Err("it takes another node's place, which not every group knows yet".into())
            }
            (Standing::Voter, _) => Ok(()),
            (Standing::Learner, Ok(old)) => Err(format!(
                "a learner, which takes the place of {old}: the leader of `meta` says in `halley cluster status` what \
                 is missing"
            )),
            (Standing::Learner, Err(why)) => Err(why),
            (Standing::Retired, _) => {
                Err("this node was replaced, and its disk may not come back".into())
            }
        }
    }

    pub(super) fn name_of(&self, node: NodeId) -> String {
        let row = self
            .meta()
            .and_then(|meta| meta.machine.with(|state| state.node(node).cloned()));
        row.map_or_else(|| node.to_string(), |row| row.name)
    }

    async fn group_status(&self, group: &Group) -> GroupStatus {
        let told = group.told();
        let progress = match self.progress_of(group).await {
            Some(progress) => {
                let nodes = progress.nodes.iter().filter_map(|known| {
                    Some(Progress {
                        name: self.name_of(NodeId::new(known.node)?),
                        index: known.index,
                        lag: progress.newest.saturating_sub(known.index),
                    })
                });
                nodes.collect()
            }
            None => vec![Progress {
                name: self.config.name.clone(),
                index: told.newest,
                lag: told.newest.saturating_sub(told.applied),
            }],
        };
        let leaderless_since = self.reach.sight(group.id()).leaderless_since;
        let now = self.env.clock.monotonic();
        let leader = group.leader().filter(|_| leaderless_since.is_none());
        GroupStatus {
            name: group.name().to_owned(),
            leader: leader.map(|leader| self.name_of(leader)),
            leaderless: leaderless_since.map(|since| now.saturating_sub(since)),
            term: told.term,
            committed: told.committed,
            progress,
        }
    }

    /// The releases of the programs of those that answer.
    async fn versions(&self, state: &Meta) -> BTreeMap<NodeId, String> {
        let there = self.answering_nodes();
        let asked = state.nodes().keys().filter(|node| there.contains(node));
        let asked = asked.map(async |node| {
            if *node == self.me() {
                return Some((*node, env!("CARGO_PKG_VERSION").to_owned()));
            }
            let ask = Ask::Version(());
            match self.asker.ask(*node, META.0, ask, limits::ASK_MIN).await {
                Ok(Say::Version(version)) => Some((*node, version)),
                _ => None,
            }
        });
        join_all(asked).await.into_iter().flatten().collect()
    }

    /// Whether a node has answered lately; `None` where it never has.
    pub(super) fn is_heard(&self, node: NodeId) -> Option<bool> {
        if node == self.me() {
            return Some(true);
        }
        let now = self.env.clock.monotonic();
        let whereabouts = held(&self.whereabouts);
        let latest = whereabouts.values().filter(|(there, _)| *there == node);
        let latest = latest.map(|(_, when)| *when).max()?;
        Some(latest + limits::HEARD_WITHIN >= now)
    }

    /// Waits a moment for news of the node that `text` names: other nodes may know it already. Gives what is left of `deadline`.
    async fn wait_to_hear_of(
        &self,
        text: &str,
        deadline: Duration,
    ) -> Result<Duration, AdminError> {
        let clock = &self.env.clock;
        let began = clock.monotonic();
        loop {
            let waited = clock.monotonic().saturating_sub(began);
            let is_known = self
                .state()?
                .find(text)
                .is_ok_and(|node| self.is_heard(node).is_some());
            if is_known || waited >= limits::ASK_MAX.min(deadline / 2) {
                return Ok(deadline.saturating_sub(waited));
            }
            clock.sleep(limits::ASK_AGAIN).await;
        }
    }

    fn members(&self, state: &Meta, versions: &BTreeMap<NodeId, String>) -> Vec<Member> {
        let member = |(id, row): (&NodeId, &crate::meta::NodeRecord)| Member {
            name: row.name.clone(),
            id: id.get(),
            standing: row.standing,
            incarnation: row.incarnation.get(),
            peer: row.addresses.peer.clone(),
            grpc: row.addresses.grpc.clone(),
            http: row.addresses.http.clone(),
            heard: self.is_heard(*id),
            version: versions.get(id).cloned().unwrap_or_default(),
        };
        state.nodes().iter().map(member).collect()
    }

    async fn status(&self) -> ClusterStatus {
        let state = self
            .meta()
            .map(|meta| meta.machine.with(Meta::clone))
            .unwrap_or_default();
        let groups = self.groups();
        let groups = groups.iter().map(|group| self.group_status(group));
        let (groups, versions) = tokio::join!(join_all(groups), self.versions(&state));
        let members = self.members(&state, &versions);
        let mut notices: Vec<_> = held(&self.notices).values().cloned().collect();
        notices.extend(self.snapshots_without_room());
        // From the table itself: whoever reads that a node votes must not miss that not every group knows it yet.
        let change = state.change();
        notices.extend(change.map(|change| format!("a membership change is under way: {change}")));
        notices.extend(missing(&members, &groups));
        notices.extend(Self::level_notice(&state));
        ClusterStatus {
            cluster: self.cluster(),
            answered_by: self.config.name.clone(),
            feature_level: state.level(),
            settings: [settings::list(state.settings()), shares(&state)].concat(),
            members,
            groups,
            notices,
        }
    }

    async fn set_setting(
        &self,
        key: &str,
        value: &str,
        left: Duration,
    ) -> Result<MetaReply, AdminError> {
        let instead_of = self.state()?.settings().clone();
        let settings = settings::change(&instead_of, key, value)?;
        let command = MetaCommand::SetSettings {
            instead_of,
            settings,
        };
        self.propose_meta(&command, left).await
    }

    /// Whether `new` has taken the place of `old` since the node table was as `before`. Waits a moment for this node to hear of it.
    ///
    /// # Errors
    /// It has not heard what became of `old`.
    async fn is_replaced_since(
        &self,
        before: &Meta,
        old: NodeId,
        new: NodeId,
    ) -> Result<bool, AdminError> {
        let standings = |state: &Meta| [old, new].map(|node| Some(state.node(node)?.standing));
        let was_due = standings(before) == [Standing::Voter, Standing::Learner].map(Some);
        let Some(meta) = self.meta().filter(|_| was_due) else {
            return Ok(false);
        };
        let after = [Standing::Retired, Standing::Voter].map(Some);
        let heard = |state: &Meta| {
            let now = standings(state);
            (now[0] != Some(Standing::Voter)).then_some(now == after)
        };
        let heard = self.soon(meta.machine.when(heard)).await;
        heard.ok_or(AdminError::UnknownOutcome)
    }

    pub(super) fn state(&self) -> Result<Meta, AdminError> {
        let state = self.meta().map(|meta| meta.machine.with(Meta::clone));
        state
            .filter(|state| state.cluster().is_some())
            .ok_or(AdminError::NoLeader)
    }
}

/// The node that `text` names. One that is retired is no mistake of the caller, whose earlier attempt may have replaced it.
fn to_be_replaced(state: &Meta, text: &str) -> Result<NodeId, AdminError> {
    state.find(text).map_err(|why| {
        let named = || state.nodes().values().filter(|node| node.name == text);
        match named().count() > 0 && named().all(|node| node.standing == Standing::Retired) {
            true => AdminError::Refused(format!("{text} is retired already")),
            false => AdminError::Invalid(why),
        }
    })
}

/// What is remembered of publishers, once it can be set.
fn shares(state: &Meta) -> Vec<(String, String)> {
    if state.level() < level::SHARES {
        return Vec::new();
    }
    shares::list(state.shares())
}

/// What anybody can see to be amiss.
fn missing(members: &[Member], groups: &[GroupStatus]) -> Vec<String> {
    let silent = members.iter().filter(|member| {
        let counts = matches!(member.standing, Standing::Voter | Standing::Learner);
        counts && member.heard == Some(false)
    });
    let silent = silent.map(|member| format!("{} is not heard", member.name));
    let leaderless = groups.iter().filter(|group| group.leader.is_none());
    let leaderless = leaderless.map(|group| {
        let name = &group.name;
        match group.leaderless {
            Some(time) => format!("{name} has had no leader for {} s", time.as_secs()),
            None => format!("{name} has no leader"),
        }
    });
    silent.chain(leaderless).collect()
}

impl ClusterAdmin for NodeAdmin {
    fn status(&self, deadline: Duration) -> BoxFuture<'_, Result<ClusterStatus, AdminError>> {
        Box::pin(async move {
            tokio::select! {
                biased;
                status = self.0.status() => Ok(status),
                () = self.0.env.clock.sleep(deadline) => Err(AdminError::UnknownOutcome),
            }
        })
    }

    fn set(
        &self,
        key: &str,
        value: &str,
        deadline: Duration,
    ) -> BoxFuture<'_, Result<(), AdminError>> {
        let (key, value) = (key.to_owned(), value.to_owned());
        Box::pin(async move {
            let clock = &self.0.env.clock;
            let ends = clock.monotonic().saturating_add(deadline);
            let mut was_refused = false;
            loop {
                let left = ends.saturating_sub(clock.monotonic());
                let decided = if shares::KEYS.contains(&key.as_str()) {
                    self.0.set_share(&key, &value, left).await
                } else {
                    self.0.set_setting(&key, &value, left).await
                };
                let decided = match decided {
                    // What was refused may have been a second copy of one that was decided.
                    Err(AdminError::NoLeader) if was_refused => Err(AdminError::UnknownOutcome),
                    decided => decided,
                }?;
                // Others were decided that have not arrived here yet.
                was_refused = decided == MetaReply::Refused(MetaRefusal::OtherSettings);
                if !was_refused || left <= limits::ASK_AGAIN {
                    return proposing::decided(decided);
                }
                clock.sleep(limits::ASK_AGAIN).await;
            }
        })
    }

    fn replace(
        &self,
        old: &str,
        new: &str,
        deadline: Duration,
    ) -> BoxFuture<'_, Result<(), AdminError>> {
        let (old, new) = (old.to_owned(), new.to_owned());
        Box::pin(async move {
            let deadline = self.0.wait_to_hear_of(&new, deadline).await?;
            let state = self.0.state()?;
            let old = to_be_replaced(&state, &old)?;
            let name = new;
            let new = state.find(&name).map_err(AdminError::Invalid)?;
            if self.0.is_heard(new) != Some(true) {
                let why = format!("{name} is not heard: it takes no place before it runs");
                return Err(AdminError::Refused(why));
            }
            let command = MetaCommand::Replace { old, new };
            let decided = self.0.propose_meta(&command, deadline).await?;
            // A command that was sent again is refused while the first one is carried out.
            if matches!(decided, MetaReply::Refused(MetaRefusal::NotAVoter { .. }))
                && self.0.is_replaced_since(&state, old, new).await?
            {
                return Ok(());
            }
            proposing::decided(decided)
        })
    }

    fn finalize(&self, deadline: Duration) -> BoxFuture<'_, Result<u32, AdminError>> {
        Box::pin(self.0.finalize(deadline))
    }

    fn set_time_back(&self, deadline: Duration) -> BoxFuture<'_, Result<(), AdminError>> {
        Box::pin(self.0.set_time_back(deadline))
    }

    fn revoke(
        &self,
        revocation: Revocation,
        deadline: Duration,
    ) -> BoxFuture<'_, Result<(), AdminError>> {
        Box::pin(self.0.revoke(revocation, deadline))
    }
}
