//! What the client of a session has heard, and whether that may follow what it heard before.

use std::collections::{BTreeMap, BTreeSet};

use halley_hub::Delivery;
use halley_shard::{ChannelName, Gap, Interest, Retained as _};

/// Offsets, by channel.
#[derive(Default)]
pub(super) struct Heard {
    /// Of the newest event, or of what was told to be gone; none behind a gap whose end is not known.
    pub(super) last: BTreeMap<ChannelName, u64>,
    /// Of the first event, where no gap came before it.
    pub(super) first: BTreeMap<ChannelName, u64>,
    /// Of the newest event, whatever gaps came since.
    newest: BTreeMap<ChannelName, u64>,
    /// What it was told a gap of whose end is not known.
    open_gaps: BTreeSet<Interest>,
}

impl Heard {
    /// Takes the next delivery; what is wrong with it.
    pub(super) fn take(&mut self, delivery: &Delivery, may_repeat: bool) -> Result<(), String> {
        let event = match delivery {
            Delivery::Event { event, .. } => event.event(),
            Delivery::Gap { gap, .. } => {
                self.take_gap(gap);
                return Ok(());
            }
        };
        let (channel, offset) = (event.channel(), event.offset().get());
        match self.last.get(channel) {
            Some(last) if may_repeat && offset <= *last => return Ok(()),
            Some(last) if offset != last + 1 => {
                return Err(format!("got {channel} {offset} after {last}"));
            }
            None if !self.has_open_gap(channel) => {
                self.first.insert(channel.clone(), offset);
            }
            _ => {}
        }
        let newest = self.newest.entry(channel.clone()).or_default();
        if offset <= *newest && !may_repeat {
            return Err(format!("got {channel} {offset} after {newest} and a gap"));
        }
        *newest = offset.max(*newest);
        self.last.insert(channel.clone(), offset);
        Ok(())
    }

    /// Whether it was told that it may lack any event of `channel`.
    pub(super) fn has_open_gap(&self, channel: &ChannelName) -> bool {
        self.open_gaps.iter().any(|gap| gap.matches(channel))
    }

    fn take_gap(&mut self, gap: &Gap) {
        if let (Interest::Channel(name), Some(next)) = (&gap.subject, gap.next) {
            let last = self.last.entry(name.clone()).or_default();
            *last = (next.get() - 1).max(*last);
        } else {
            self.last.retain(|channel, _| !gap.subject.matches(channel));
            self.open_gaps.insert(gap.subject.clone());
        }
    }
}
