//! Appending events: the only place where offsets and revisions of events are born.

use std::{collections::BTreeSet, sync::Arc};

use crate::{
    Change, ChannelName, ClientAddress, Event, Floor, Lookup, Offset, Published, Refusal, Reply,
    Shard, dedupe::Said, event::Place, keys::KeyId, offer::Offer, state::News, trim::surplus,
};

impl Shard {
    /// Publishes a batch, in order; after a channel's first refusal its later events are aborted.
    pub(crate) fn publish(
        &mut self,
        client: ClientAddress,
        offers: &[Offer<'_>],
        news: &mut News,
    ) -> Said {
        if let [offer] = offers {
            let result = self.publish_one(client, offer, news);
            return result.map_or_else(
                |refusal| Reply::Published(vec![Err(refusal)]).into(),
                Said::One,
            );
        }
        let mut failed = BTreeSet::new();
        let results = offers.iter().map(|offer| {
            if failed.contains(offer.channel) {
                return Err(Refusal::Aborted);
            }
            let result = self.publish_one(client, offer, news);
            if result.is_err() {
                failed.insert(offer.channel);
            }
            result
        });
        Reply::Published(results.collect()).into()
    }

    fn publish_one(
        &mut self,
        client: ClientAddress,
        offer: &Offer<'_>,
        news: &mut News,
    ) -> Result<Published, Refusal> {
        let Some(key) = offer.key else {
            return Ok(self.append(offer, news));
        };
        let known = self.windows.window_of(offer.channel);
        let channel = known.map_or_else(|| offer.name(), |(name, _)| name.clone());
        let id = KeyId::new(key, channel);
        if let Some(published) = self.keys.find(&id, offer, self.now(), self.level)? {
            return Ok(published);
        }
        self.keys.room_for(client, &id, &self.shares)?;
        let published = self.append(offer, news);
        self.keys.remember(client, id, offer, published, self.level);
        Ok(published)
    }

    fn append(&mut self, offer: &Offer<'_>, news: &mut News) -> Published {
        let (channel, offset, first) = self.place(offer, news);
        let recreated = first && offset > Offset::new(1);
        if recreated {
            // The mark of a name used again stands right before its first event.
            self.take_revision();
        }
        let (revision, time) = (self.take_revision(), self.now());
        let retention = self.settings.retention(&channel);
        let place = Place {
            channel,
            offset,
            revision,
            time,
            recreated,
        };
        let event = Arc::new(Event::at(place, offer.said()));
        let window = self.windows.push(Arc::clone(&event));
        let surplus = surplus(window, retention).map(|floor| (event.channel().clone(), floor));
        news.0.push(Change::Event(event));
        if let Some((channel, floor)) = surplus {
            self.raise(&channel, floor, news);
        }
        self.bound_bytes(news);
        Published {
            offset,
            revision,
            time,
            duplicate: false,
        }
    }

    /// The channel's own name, the offset of its next event, and whether the channel begins with it.
    fn place(&mut self, offer: &Offer<'_>, news: &mut News) -> (ChannelName, Offset, bool) {
        if let Some((name, window)) = self.windows.window_of(offer.channel) {
            if window.oldest().is_none() {
                self.empties.remove(window.floor().revision.get());
            }
            return (name.clone(), window.next_offset(), false);
        }
        let channel = offer.name();
        let floor = match self.windows.lookup(&channel) {
            Lookup::Tombstone(floor) => floor,
            _ => Floor {
                offset: self.windows.forgotten().offset,
                ..Floor::default()
            },
        };
        self.make_room(1, news);
        self.windows.insert(channel.clone(), floor, Vec::new());
        news.0.push(Change::Opened {
            channel: channel.clone(),
            floor,
        });
        (channel, floor.offset.next(), true)
    }
}
