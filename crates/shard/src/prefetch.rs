//! Loads into the processor's cache what the next publishes will touch.
//!
//! A shard is far larger than the cache, and a publish follows a dozen pointers through it, waiting for each. Here one loop follows the
//! same pointer of several publishes, so those waits overlap. The loops must stay short, and must not be joined into one.
//!
//! Invariant: it only reads; without it a shard does the same, more slowly.

use std::{hint::black_box, sync::Arc};

use crate::{Event, Revision, Shard, Window, limits, name::hash_of, offer::Offer, windows::Entry};

/// Publishes that are prepared for at a time: what they touch fits the nearest caches.
pub(crate) const TOGETHER: usize = 64;
/// Fewer have too little to overlap.
const TOGETHER_MIN: usize = 4;

impl Shard {
    /// Prepares for `offers`: their keys and channels, and the events that will probably go for them.
    pub(crate) fn prefetch(&self, offers: &[Offer<'_>]) {
        if offers.len() < TOGETHER_MIN {
            return;
        }
        self.keys.prefetch(offers);
        let channels = self.prefetch_channels(offers.iter().map(|offer| offer.channel));
        for channel in &channels {
            black_box(channel.window.newest().map(Arc::as_ptr));
        }
        let coming: u64 = offers.iter().map(bytes_of).sum();
        let each = coming / offers.len() as u64;
        // The narrowest bounds of any rule: finding each channel's own would cost more than it saves.
        let mut kept = self.settings.retention;
        for rule in &self.settings.rules {
            kept.events_max = kept.events_max.min(rule.retention.events_max);
            kept.bytes_max = kept.bytes_max.min(rule.retention.bytes_max);
        }
        let windows = channels.iter().map(|channel| &channel.window);
        let full = windows.filter(|window| {
            window.events().len() as u64 >= kept.events_max.into()
                || window.bytes() + each > kept.bytes_max
        });
        prefetch_events(full.filter_map(Window::oldest));

        if self.windows.bytes() + coming > self.settings.shard_bytes_max {
            let oldest = self.windows.events_after(Revision::ZERO);
            let oldest = prefetch_events(oldest.take(offers.len()));
            for event in &oldest {
                black_box(event.channel().as_str().bytes().next());
            }
            let names = oldest.iter().map(|event| event.channel().as_str());
            for channel in self.prefetch_channels(names) {
                black_box(channel.window.oldest().map(Arc::as_ptr));
            }
        }
    }

    /// The channels with the hashes of these names, as far as there are any.
    fn prefetch_channels<'a>(
        &self,
        names: impl Iterator<Item = &'a str>,
    ) -> Vec<&Entry<Arc<Event>>> {
        let table = self.windows.table();
        let mut hashes: Vec<u64> = names.map(hash_of).collect();
        hashes.dedup();
        table.fetch(hashes.iter().copied());
        let mut channels = Vec::with_capacity(hashes.len());
        channels.extend(hashes.iter().filter_map(|hash| table.any_of(*hash)));
        for channel in &channels {
            let window = &channel.window;
            black_box((Arc::strong_count(channel), window.floor(), window.bytes()));
        }
        for channel in &channels {
            black_box(channel.name.as_str().bytes().next());
            black_box(channel.window.events().len());
        }
        channels.into_iter().map(Arc::as_ref).collect()
    }
}

/// Events that will be freed; their memory then goes to new ones.
fn prefetch_events<'a>(events: impl Iterator<Item = &'a Arc<Event>>) -> Vec<&'a Arc<Event>> {
    let events: Vec<_> = events.collect();
    for event in &events {
        black_box(Arc::strong_count(event));
    }
    Event::fetch(events.iter().copied().map(Arc::as_ref));
    events
}

/// About what it will count for retention.
fn bytes_of(offer: &Offer<'_>) -> u64 {
    (offer.data.len() + offer.content_type.len() + limits::EVENT_OVERHEAD_BYTES) as u64
}
