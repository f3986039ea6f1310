//! What a client is to confirm that can: a number that stands for where it is in every shard.
//!
//! Invariant: it names no place before what the client has, and none behind what it has not.

use halley_hub::Delivery;
use halley_log::Cluster;
use halley_shard::{Interest, Retained as _, Revision, Subscribed};

use crate::{
    Refused,
    connect::{Begin, Connecting},
    reading::Place,
    sessions::Record,
};

impl Connecting {
    /// From where on in each shard it is the same to a client where it is, up to its place: behind what it had, and behind what
    /// it is `given` now, and where each of its subscriptions starts; in the session's own shard behind the newest of them.
    pub(crate) fn least<'a>(
        &self,
        record: &Record,
        begin: &Begin,
        given: impl Iterator<Item = &'a Delivery>,
    ) -> Vec<Option<Revision>> {
        let Ok(cluster) = self.sessions.cluster() else {
            return Vec::new();
        };
        let count = usize::from(cluster.shards.get());
        let from = begin.from.iter().flatten().copied().map(Some);
        let mut least: Vec<_> = from.chain(std::iter::repeat(None)).take(count).collect();
        let own = &mut least[usize::from(self.kept.shard.get())];
        let session = record.session.as_deref();
        let subscriptions = session.map_or(&[][..], |one| &one.subscriptions);
        let is_pattern = |one: &Subscribed| matches!(one.interest, Interest::Pattern(_));
        if subscriptions.iter().any(is_pattern) {
            // Whatever was erased behind its place may have been one of a pattern's channels: it would be told of a gap.
            return vec![None; count];
        }
        let known = subscriptions.iter().map(|one| one.revision);
        *own = (*own).max(known.max());
        // What was there before a subscription is not for it.
        for one in subscriptions {
            for (least, start) in least.iter_mut().zip(&one.starts) {
                *least = least.map(|least| least.max(*start));
            }
        }
        raise(&mut least, given, cluster);
        least
    }

    pub(crate) async fn number(
        &self,
        place: &Place,
        least: &[Option<Revision>],
        begin: &Begin,
    ) -> Result<i64, Refused> {
        let heads = |shard| self.sessions.hub().delivered(shard);
        let numbers = self.sessions.numbers();
        let number = numbers.write(&place.each, least, begin.cut, heads).await?;
        let number = i64::try_from(number).expect("it has 53 bits");
        Ok(if place.owes_gaps { -number } else { number })
    }
}

/// Has `least` lie behind what is `given`.
pub(crate) fn raise<'a>(
    least: &mut [Option<Revision>],
    given: impl Iterator<Item = &'a Delivery>,
    cluster: Cluster,
) {
    for delivery in given {
        let (channel, revision) = match delivery {
            Delivery::Event { event, .. } => (event.event().channel(), event.event().revision()),
            Delivery::Gap { gap, .. } => match &gap.subject {
                Interest::Channel(name) => (name, gap.revision),
                // It may be of any shard.
                Interest::Pattern(_) => return least.fill(None),
            },
        };
        let shard = cluster.shards.shard_of(channel.hash64());
        let least = &mut least[usize::from(shard.get())];
        *least = least.map(|least| least.max(revision));
    }
}
