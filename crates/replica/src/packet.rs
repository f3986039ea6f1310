//! Commands that go to their shard's leader together, and into one entry: they have one outcome, and one who waits for it.
//!
//! Invariant: a packet fits an entry, unless it is a single command.

use std::sync::Arc;

use bytes::Bytes;
use halley_shard::codec;

use crate::limits;

/// A packet; cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct Packet {
    pub(crate) commands: Arc<[Bytes]>,
    pub(crate) size: Size,
}

/// How much of an entry commands take.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Size {
    pub(crate) publishes: usize,
    pub(crate) bytes: usize,
}

impl Size {
    fn of(command: &Bytes) -> Self {
        Self {
            // Even a command without events takes a place.
            publishes: codec::count_publishes(command).max(1),
            bytes: command.len(),
        }
    }

    /// Adds `more` if both fit one entry, or this is nothing yet; whether it did.
    pub(crate) fn grow(&mut self, more: Self) -> bool {
        let both = Self {
            publishes: self.publishes + more.publishes,
            bytes: self.bytes + more.bytes,
        };
        let fits =
            both.publishes <= limits::PACK_PUBLISHES_MAX && both.bytes <= limits::PACK_BYTES_MAX;
        let grows = fits || *self == Self::default();
        if grows {
            *self = both;
        }
        grows
    }
}

impl Packet {
    /// The packet of one command.
    pub(crate) fn of(command: Bytes) -> Self {
        Self {
            size: Size::of(&command),
            commands: Arc::new([command]),
        }
    }

    /// `commands` in their order, in as few packets as may be.
    pub(crate) fn cut(commands: Vec<Bytes>) -> impl Iterator<Item = Self> + Send {
        let mut commands = commands.into_iter();
        std::iter::from_fn(move || {
            let mut size = Size::default();
            let left = commands.as_slice().iter();
            let count = left.take_while(|one| size.grow(Size::of(one))).count();
            (count > 0).then(|| Self {
                commands: commands.by_ref().take(count).collect(),
                size,
            })
        })
    }

    /// Whether it has no other commands than publishes.
    pub(crate) fn only_publishes(&self) -> bool {
        self.commands.iter().all(|one| codec::is_publish(one))
    }

    /// What it counts for against the bounds of what waits.
    pub(crate) fn cost(&self) -> u64 {
        self.size.bytes as u64 + self.commands.len() as u64 * limits::PROPOSAL_OVERHEAD_BYTES
    }
}

#[cfg(test)]
mod tests {
    use halley_shard::{ChannelName, Command, Content, Origin, ProducerId, Publication, Stamp};

    use super::*;

    fn counts(commands: &[Bytes]) -> Vec<usize> {
        let packets: Vec<_> = Packet::cut(commands.to_vec()).collect();
        let again = packets.iter().flat_map(|packet| packet.commands.iter());
        assert!(again.eq(commands), "all of them, in order");
        packets.iter().map(|packet| packet.commands.len()).collect()
    }

    #[test]
    fn one_other_command_among_publishes_is_noticed() {
        let publish = codec::encode_command(&Command::Publish {
            stamp: Stamp {
                producer: ProducerId([1; 16]),
                sequence: 1,
                previous: None,
                origin: Origin::Node,
            },
            publications: vec![Publication {
                channel: ChannelName::parse("/a").expect("a name"),
                content: Content::default(),
                key: None,
            }],
        });
        let only_publishes = |commands| Packet::cut(commands).all(|it| it.only_publishes());
        assert!(only_publishes(vec![publish.clone(); 3]));
        for place in 0..3 {
            let mut commands = vec![publish.clone(); 3];
            commands[place] = codec::encode_command(&Command::Tick);
            assert!(!only_publishes(commands), "at {place}");
        }
    }

    #[test]
    fn commands_are_cut_where_an_entry_is_full() {
        let most = limits::PACK_PUBLISHES_MAX;
        let tick = codec::encode_command(&Command::Tick);
        assert_eq!(counts(&vec![tick; 2 * most + 1]), [most, most, 1]);
        let of = |bytes: usize| Bytes::from(vec![0; bytes]);
        let half = limits::PACK_BYTES_MAX / 2;
        let mixed = [of(half), of(half), of(1), of(3 * half), of(0), of(0)];
        assert_eq!(counts(&mixed), [2, 1, 1, 2]);
        assert_eq!(counts(&[]), [0; 0]);
    }
}
