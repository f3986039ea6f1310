//! The shards that a node leads follow the cluster's settings and shares.
//!
//! Invariant: a shard is given only what the cluster's own group has confirmed since this node began to lead that shard, or higher limits on the way there.
//! This node's copy of the cluster's state may be older than the shard's settings, and a lower limit deletes events for good. For the same reason a new
//! shard takes nothing from clients before it has the cluster's settings.

use std::sync::{Arc, atomic::Ordering};

use futures_util::future::join_all;
use halley_shard::{Command, Revision, Settings, Shares, level};

use super::Node;
use crate::{
    limits,
    meta::{Meta, MetaCommand, MetaReply},
    shard::Shard,
};

const UNCONFIRMED: &str = "the shards that this node leads keep their settings, and a new one takes no publish: the leader of meta has not confirmed those that this node knows";

/// What this node's copy of the cluster's state has, where a shard has something else.
#[derive(Clone, PartialEq)]
enum Differing {
    Settings(Settings),
    Shares(Shares),
}

impl Differing {
    /// Changes nothing, and is refused unless the cluster has just this: in every release.
    fn confirmation(self) -> MetaCommand {
        match self {
            Self::Settings(settings) => MetaCommand::SetSettings {
                instead_of: settings.clone(),
                settings,
            },
            Self::Shares(shares) => MetaCommand::SetShares {
                instead_of: shares,
                shares,
            },
        }
    }

    fn is_in(&self, state: &Meta) -> bool {
        match self {
            Self::Settings(settings) => state.settings() == settings,
            Self::Shares(shares) => state.shares() == shares,
        }
    }

    /// What `shard` is given next on the way to this.
    fn step_for(&self, shard: &Shard) -> Self {
        match self {
            Self::Settings(wanted) => {
                Self::Settings(shard.source.with(|feed| feed.shard().step_towards(wanted)))
            }
            Self::Shares(_) => self.clone(),
        }
    }

    fn command(self) -> Command {
        match self {
            Self::Settings(settings) => Command::Configure { settings },
            Self::Shares(shares) => Command::Share { shares },
        }
    }
}

impl Node {
    /// Begins to bring in one thing that differs, unless another is under way. Whatever fails is found again by the next call.
    pub(super) fn keep_settings(self: &Arc<Self>) {
        let mut shards = self.shards().iter();
        let Some(differing) = shards.find_map(|shard| self.differing(shard)) else {
            return self.notice("settings", "");
        };
        if !self.confirming.swap(true, Ordering::AcqRel) {
            self.spawn("settings", Arc::clone(self).bring_in(differing));
        }
    }

    /// Whether this node leads `shard`, which has never had an event and would keep its first ones by other settings than the cluster's.
    pub(super) fn awaits_settings(&self, shard: &Shard) -> bool {
        let is_new = shard.source.with(|feed| {
            feed.head() == Revision::ZERO && *feed.shard().settings() == Settings::default()
        });
        is_new && matches!(self.differing(shard), Some(Differing::Settings(_)))
    }

    async fn bring_in(self: Arc<Self>, differing: Differing) {
        let term_of = |shard: &Arc<Shard>| self.term_lacking(shard, &differing);
        let terms: Vec<_> = self.shards().iter().map(term_of).collect();
        let meta = self.meta().expect("shards follow it");
        // Planted: see docs/internals/planted-bugs.md.
        let is_confirmed = cfg!(halley_bug = "settings_unconfirmed")
            || tokio::select! {
                biased;
                () = meta.machine.when(|state| (!differing.is_in(state)).then_some(())) => false,
                // The one before may never answer.
                _ = meta.group.leader_changed(meta.group.leader()) => false,
                is_confirmed = self.confirm(differing.clone().confirmation()) => is_confirmed,
            };
        if is_confirmed {
            let led = self.shards().iter().zip(terms);
            let giving = led.filter_map(|(shard, term)| Some(self.give(shard, term?, &differing)));
            join_all(giving).await;
        }
        self.confirming.store(false, Ordering::Release);
    }

    /// The term in which this node leads `shard`, if that is what differs there.
    fn term_lacking(&self, shard: &Shard, differing: &Differing) -> Option<u64> {
        let lacks = self.differing(shard).as_ref() == Some(differing);
        lacks.then(|| shard.group.told().term)
    }

    /// Gives `shard` what was confirmed in its `term`. Limits that drop much come in steps, with time for publishes between them.
    async fn give(&self, shard: &Shard, term: u64, confirmed: &Differing) {
        while self.term_lacking(shard, confirmed) == Some(term) {
            let step = confirmed.step_for(shard);
            if step == *confirmed {
                return shard.packer.push_own(&step.command());
            }
            if !self.apply_step(shard, &step.command()).await {
                return;
            }
        }
    }

    /// Each try may take twice as long as the one before, since disks may be slow.
    async fn confirm(&self, confirmation: MetaCommand) -> bool {
        let mut patience = limits::ASK_MAX;
        while patience <= limits::CONFIRM_MAX {
            let reply = self
                .propose_meta_within(&confirmation, patience, patience)
                .await;
            if matches!(reply, Ok(MetaReply::Done)) {
                return true;
            }
            self.notice("settings", UNCONFIRMED);
            if reply.is_ok() {
                // Every try is an entry, and this one's answer will hardly change.
                self.env.clock.sleep(limits::CONFIRM_MAX).await;
                break;
            }
            patience *= 2;
        }
        false
    }

    /// The first thing that differs in `shard`, if this node leads it.
    fn differing(&self, shard: &Shard) -> Option<Differing> {
        let meta = self.meta().filter(|_| shard.group.leads())?;
        let (level, settings, shares) = meta.machine.with(|state| {
            let settings = state.settings().clone();
            (state.level(), settings, *state.shares())
        });
        shard.source.with(|feed| {
            let state = feed.shard();
            if level > level::KNOWN {
                // The cluster has refused this program; it decides nothing here.
                return None;
            }
            if *state.settings() != settings {
                return Some(Differing::Settings(settings));
            }
            (level.min(state.level()) >= level::SHARES && *state.shares() != shares)
                .then_some(Differing::Shares(shares))
        })
    }
}
