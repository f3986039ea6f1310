//! Feature levels: announced by every member, raised by people, followed by every shard.
//!
//! Invariant: what an earlier program cannot read is written only once every member has announced that it can.

use std::{sync::Arc, time::Duration};

use futures_util::future::join_all;
use halley_log::{AdminError, Standing};
use halley_shard::{Command, Shares, Time, codec, level};

use super::{Node, held, proposing};
use crate::{
    group::Group,
    identity::{Identity, NodeId},
    limits,
    meta::{ChangeKind, Meta, MetaCommand, MetaReply},
    question::{Ask, Say},
    shard::Shard,
};

impl Node {
    /// The feature level of the cluster, as this node knows it.
    pub(crate) fn feature_level(&self) -> u32 {
        let raised = self.meta().map(|meta| meta.machine.with(Meta::level));
        raised.unwrap_or_default().max(level::FIRST)
    }

    /// Raises the level to what this program knows, if the programs of all members know it: each is asked, since an earlier one
    /// may have been put back a moment ago. A learner that does not answer counts for nothing: its disk may be gone for good.
    /// A replaced node counts for as long as it votes in a group.
    ///
    /// # Errors
    /// [`AdminError::Refused`] names those that do not.
    pub(super) async fn finalize(&self, deadline: Duration) -> Result<u32, AdminError> {
        let clock = &self.env.clock;
        let ends = clock.monotonic().saturating_add(deadline);
        let state = self.state()?;
        if state.level() >= level::KNOWN {
            return Ok(state.level());
        }
        let members = state.nodes().iter();
        let members = members.filter(|(node, record)| {
            record.standing != Standing::Retired || self.still_votes(**node)
        });
        let others = members.filter(|(node, _)| **node != self.me());
        let asked = others.map(async |(node, record)| match self.level_of(*node).await {
            Some(known) if known >= level::KNOWN => None,
            Some(known) => Some(format!("{} ({node}) knows {known}", record.name)),
            None if record.standing == Standing::Learner => None,
            None => Some(format!("{} ({node}) does not answer", record.name)),
        });
        let behind: Vec<String> = join_all(asked).await.into_iter().flatten().collect();
        if !behind.is_empty() {
            return Err(AdminError::Refused(format!(
                "feature level {} needs every member's program to know it: {}",
                level::KNOWN,
                behind.join(", ")
            )));
        }
        let command = MetaCommand::RaiseLevel {
            level: level::KNOWN,
        };
        let left = ends.saturating_sub(clock.monotonic());
        let decided = self.propose_meta(&command, left).await?;
        proposing::decided(decided).map(|()| level::KNOWN)
    }

    fn still_votes(&self, retired: NodeId) -> bool {
        let votes = |group: &Arc<Group>| group.known_voters().contains(&retired);
        !self.is_let_go(retired) && self.groups().iter().any(votes)
    }

    /// Which level the program of `node` knows; `None` when it does not answer.
    async fn level_of(&self, node: NodeId) -> Option<u32> {
        let address = self.asker.address(node)?;
        let ask = Ask::Level(());
        let asked = self
            .asker
            .ask_at(&address, node.get(), 0, ask, limits::ASK_MAX);
        let said = asked.await.ok().filter(|said| said.from == node.get())?;
        match said.say {
            Some(Say::Level(known)) => Some(known),
            _ => Some(level::FIRST),
        }
    }

    /// What people may be told about levels: that there is a later one for them to switch on.
    pub(super) fn level_notice(state: &Meta) -> Option<String> {
        let formed = state.cluster().is_some();
        let mut below = state.below(level::KNOWN);
        let known = below.all(|(_, record)| record.standing == Standing::Learner);
        let change = state.change();
        let replaces = change.is_some_and(|it| matches!(it.kind, ChangeKind::Replace { .. }));
        let waits = formed && state.level() < level::KNOWN && known && !replaces;
        waits.then(|| {
            format!(
                "every member's program knows feature level {}: `halley cluster finalize` switches it on, after which \
                 no earlier program can come back",
                level::KNOWN
            )
        })
    }

    /// A cluster that was formed by programs of one release has none to go back to: its founders raise the level
    /// themselves, and bring in what they were told of shares. They may be started again before all have announced.
    pub(super) async fn finalize_new(self: Arc<Self>) {
        let identity = held(&self.identity).clone();
        let meta = self.meta().expect("founding follows opening");
        if identity.formation.is_none() || identity.formed_at < level::KNOWN {
            return;
        }
        loop {
            let state = meta.machine.with(Meta::clone);
            let mut below = state.below(level::KNOWN).peekable();
            if state.level() >= level::KNOWN {
                break;
            }
            if below.peek().is_none() {
                let _again = self.finalize(limits::ASK_MAX).await;
            } else if below.any(|(_, record)| record.level > 0) {
                // One founder's program is older: people decide when there is no way back to it.
                return;
            }
            self.env.clock.next(limits::KEEP_EVERY).await;
        }
        self.share_first().await;
    }

    /// Gives a new cluster the shares that this founder was told, unless somebody has changed them already. Once in the life of
    /// its disk: who sets the defaults later means them.
    async fn share_first(&self) {
        // By then the identity names the cluster: it is not written by two at a time.
        self.when(|node| node.shards.get().map(drop)).await;
        let instead_of = Shares::default();
        let Some(shares) = self.first_shares.get().copied() else {
            return;
        };
        if shares != instead_of {
            let command = MetaCommand::SetShares { instead_of, shares };
            while self.propose_meta(&command, limits::ASK_MAX).await.is_err() {
                self.env.clock.next(limits::KEEP_EVERY).await;
            }
        }
        let identity = held(&self.identity).clone();
        self.save(Identity {
            formed_at: 0,
            ..identity
        })
        .await;
    }

    /// Changes how much is remembered of publishers.
    pub(super) async fn set_share(
        &self,
        key: &str,
        value: &str,
        left: Duration,
    ) -> Result<MetaReply, AdminError> {
        let state = self.state()?;
        let instead_of = *state.shares();
        let shares = halley_log::shares::change(&instead_of, key, value)?;
        self.needs(level::SHARES, &format!("`{key}`"))?;
        let command = MetaCommand::SetShares { instead_of, shares };
        self.propose_meta(&command, left).await
    }

    /// Refuses `what` below `level`.
    pub(super) fn needs(&self, level: u32, what: &str) -> Result<(), AdminError> {
        let now = self.feature_level();
        if now >= level {
            return Ok(());
        }
        Err(AdminError::Refused(format!(
            "{what} needs feature level {level}, and the cluster is at {now}: `halley cluster finalize` raises it once \
             every member runs this release"
        )))
    }

    /// The feature level that a shard led by this node lacks, or what time has made due in it.
    pub(super) fn due_in(&self, shard: &Shard) -> Option<Command> {
        let (running, alone) = self.running(shard);
        let level = self.meta()?.machine.with(Meta::level);
        shard.source.with(|feed| {
            let state = feed.shard();
            if state.level() < level {
                // A cluster that is further than this program has refused it; it decides nothing here.
                return (level <= level::KNOWN).then_some(Command::Raise { level });
            }
            // What only the leader knows would be gone with it, and ages begin anew.
            let passed = Duration::from_millis(running.get().saturating_sub(state.time().get()));
            let keep = alone && passed >= limits::RUNNING_KEPT_EVERY && state.ages();
            let due = keep || state.is_due(running);
            due.then_some(Command::Tick)
        })
    }

    /// Gives every shard the time of this node's clock, if it is ahead.
    ///
    /// # Errors
    /// [`AdminError`]; also when the clocks of a majority do not agree with this node's.
    pub(super) async fn set_time_back(&self, deadline: Duration) -> Result<(), AdminError> {
        let clock = &self.env.clock;
        let ends = clock.monotonic().saturating_add(deadline);
        let state = self.state()?;
        self.needs(level::SHARES, "setting the time back")?;
        if !self.clock_is_right(&state.voters()).await {
            return Err(AdminError::Refused(
                "the clock of this node is not that of a majority: set the clocks right first"
                    .into(),
            ));
        }
        for shard in self.shards() {
            let to = Time::new(clock.wall_ms());
            let now = shard.source.with(|feed| feed.shard().now());
            if Duration::from_millis(now.get().saturating_sub(to.get())) < limits::AHEAD_MIN {
                // Its readers would take everything afresh for nothing.
                continue;
            }
            let command = codec::encode_command(&Command::SetBack { to });
            let left = ends.saturating_sub(clock.monotonic());
            let set = self.submit(shard.id, command, left).await;
            set.map_err(|error| match error {
                halley_log::LogError::UnknownOutcome => AdminError::UnknownOutcome,
                halley_log::LogError::NoLeader { .. } | halley_log::LogError::NoMajority { .. } => {
                    AdminError::NoLeader
                }
                other => AdminError::Refused(other.to_string()),
            })?;
        }
        Ok(())
    }
}
