//! A partial copy gives up interests, and the windows that nothing holds any more.

use std::{collections::BTreeSet, ops::Bound};

use super::{Tombstones, Windows};
use crate::{ChannelName, Interest, Retained};

/// How far the windows of an interest have been looked through by [`Windows::sweep`].
#[derive(Clone, Debug)]
pub struct Sweep {
    interest: Interest,
    /// The last name that was looked at.
    after: Option<ChannelName>,
}

impl Sweep {
    /// Before the first window of `interest`.
    #[must_use]
    pub fn new(interest: Interest) -> Self {
        Self {
            interest,
            after: None,
        }
    }

    /// Whose windows they are.
    #[must_use]
    pub fn interest(&self) -> &Interest {
        &self.interest
    }

    /// The next of `names` that may be one of them.
    fn next<'a>(&self, names: &'a BTreeSet<ChannelName>) -> Option<&'a ChannelName> {
        let prefix = match &self.interest {
            Interest::Channel(name) => return names.get(name).filter(|_| self.after.is_none()),
            Interest::Pattern(pattern) => pattern.prefix(),
        };
        let after = self.after.as_ref().map_or(prefix, ChannelName::as_str);
        let mut behind = names.range::<str, _>((Bound::Excluded(after), Bound::Unbounded));
        behind
            .next()
            .filter(|name| name.as_str().starts_with(prefix))
    }
}

impl<E: Retained> Windows<E> {
    /// Partial copies: drops `interest` and every window that no other interest holds.
    pub fn release(&mut self, interest: &Interest) {
        self.release_all(std::slice::from_ref(interest));
    }

    /// The same of many.
    pub fn release_all(&mut self, interests: &[Interest]) {
        let mut budget = usize::MAX;
        for mut sweep in self.give_up(interests) {
            self.sweep(&mut sweep, &mut budget, |_| false);
        }
    }

    /// Partial copies: drops `interests`, and leaves their windows to [`Windows::sweep`]. Nothing keeps those current, so sweep
    /// any interest before it is asked for while some are left.
    #[must_use]
    pub fn give_up(&mut self, interests: &[Interest]) -> Vec<Sweep> {
        let (Some(held), Tombstones::Held(tombstones)) = (&mut self.held, &mut self.tombstones)
        else {
            return Vec::new();
        };
        let mut sweeps = Vec::new();
        for interest in interests {
            match interest {
                Interest::Channel(name) if held.channels.remove(name) => {
                    tombstones.remove(name);
                    let entry = self.channels.get(name.hash64(), name.as_str());
                    held.unnamed.extend(entry.map(|entry| entry.name.clone()));
                }
                Interest::Pattern(pattern) if held.patterns.remove(pattern) => {}
                Interest::Channel(_) | Interest::Pattern(_) => continue,
            }
            sweeps.push(Sweep::new(interest.clone()));
        }
        sweeps
    }

    /// Partial copies: drops windows of `sweep` that are neither held nor to `keep`; whether it has come to their end. Each name
    /// looked at and each event dropped takes one from `budget`, and it stops when none is left.
    pub fn sweep(
        &mut self,
        sweep: &mut Sweep,
        budget: &mut usize,
        keep: impl Fn(&ChannelName) -> bool,
    ) -> bool {
        while *budget > 0 {
            *budget -= 1;
            let next = self
                .held
                .as_ref()
                .and_then(|held| sweep.next(&held.unnamed));
            let Some(name) = next.cloned() else {
                return true;
            };
            if sweep.interest.matches(&name) && !self.wants(&name) && !keep(&name) {
                let events = self.count();
                self.close(&name);
                *budget = budget.saturating_sub(events - self.count());
            }
            sweep.after = Some(name);
        }
        false
    }
}
