//! The shards that a node leads follow the cluster's settings and shares.
//!
//! Invariant: a shard is given only what the cluster's own group has confirmed since this node began to lead that shard. This node's
//! copy of the cluster's state may be older than the shard's settings, and a lower limit deletes events for good.

use std::sync::{Arc, atomic::Ordering};

use halley_shard::{Command, Settings, Shares, level};

use super::Node;
use crate::{
    limits,
    meta::{MetaCommand, MetaReply},
    shard::Shard,
};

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
        if let Some(differing) = shards.find_map(|shard| self.differing(shard))
            && !self.confirming.swap(true, Ordering::AcqRel)
        {
            self.spawn("settings", Arc::clone(self).bring_in(differing));
        }
    }

    async fn bring_in(self: Arc<Self>, differing: Differing) {
        let term_of = |shard: &Arc<Shard>| {
            let lacks = self.differing(shard).as_ref() == Some(&differing);
            lacks.then(|| shard.group.told().term)
        };
        let terms: Vec<_> = self.shards().iter().map(term_of).collect();
        let confirmation = differing.clone().confirmation();
        let reply = self.propose_meta(&confirmation, limits::ASK_MAX).await;
        if matches!(reply, Some(MetaReply::Done)) {
            for (shard, term) in self.shards().iter().zip(terms) {
                if term.is_some() && term == term_of(shard) {
                    shard.packer.push_own(&differing.clone().command());
                }
            }
        }
        self.confirming.store(false, Ordering::Release);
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
            if state.level() < level {
                return None;
            }
            if *state.settings() != settings {
                return Some(Differing::Settings(settings));
            }
            (level >= level::SHARES && *state.shares() != shares)
                .then_some(Differing::Shares(shares))
        })
    }
}
