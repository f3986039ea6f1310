//! Lower limits are reached in steps: a `Configure` drops all that is beyond them at once, and nothing else is applied meanwhile.

use std::collections::BTreeSet;

use crate::{Revision, Settings, Shard, limits::DROPPED_PER_STEP_MAX};

impl Shard {
    /// The next settings on the way to `wanted`: the same, with higher limits of bytes and channels where those would drop much.
    #[must_use]
    pub fn step_towards(&self, wanted: &Settings) -> Settings {
        let channels = self.windows.len().saturating_sub(self.channels_of_a_step());
        let channels = u32::try_from(channels).unwrap_or(u32::MAX);
        // Channels go first, as in a single step: what they leave may be within the limit of bytes.
        let bytes = if channels > wanted.channels_max {
            self.settings.shard_bytes_max
        } else {
            let oldest = self
                .windows
                .events_after(Revision::ZERO)
                .take(DROPPED_PER_STEP_MAX);
            let dropped: u64 = oldest.map(|event| event.retained_bytes() as u64).sum();
            self.windows.bytes() - dropped
        };
        Settings {
            shard_bytes_max: wanted.shard_bytes_max.max(bytes),
            channels_max: wanted.channels_max.max(channels),
            ..wanted.clone()
        }
    }

    /// How many channels one step erases, in the order of [`Shard::make_room`]; at least one if there is any.
    fn channels_of_a_step(&self) -> usize {
        let empty = self.empties.len().min(DROPPED_PER_STEP_MAX);
        let (mut dropped, mut others) = (empty, BTreeSet::new());
        for event in self.windows.events_after(Revision::ZERO) {
            if dropped >= DROPPED_PER_STEP_MAX {
                break;
            }
            if others.insert(event.channel()) {
                let window = self.windows.window(event.channel());
                dropped += 1 + window.map_or(0, |window| window.events().len());
            }
        }
        empty + others.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ChannelName, Command, Content, Origin, ProducerId, Publication, Stamp, Time};

    /// With 20,000 events, given to `channels` in turn.
    fn filled(channels: u64) -> Shard {
        let mut shard = Shard::new(Settings::default());
        for batch in 0..40 {
            let publication = |number: u64| Publication {
                channel: ChannelName::parse(&format!("/{}", number % channels)).expect("a name"),
                content: Content::default(),
                key: None,
            };
            let stamp = Stamp {
                producer: ProducerId([1; 16]),
                sequence: batch + 1,
                previous: None,
                origin: Origin::Node,
            };
            let publications = (batch * 500..(batch + 1) * 500).map(publication).collect();
            shard.apply(
                Time::new(1),
                Command::Publish {
                    stamp,
                    publications,
                },
            );
        }
        shard
    }

    fn configure(shard: &mut Shard, settings: Settings) {
        shard.apply(Time::new(1), Command::Configure { settings });
    }

    fn kept(shard: &Shard) -> Vec<Revision> {
        let events = shard.windows.newest_first();
        events.map(|event| event.revision()).collect()
    }

    #[test]
    fn small_steps_keep_what_one_large_step_keeps() {
        let ample = Settings::default();
        for channels in [40, 7_000, 20_000] {
            for (shard_bytes_max, channels_max) in [
                (100_000, ample.channels_max),
                (ample.shard_bytes_max, 3),
                (100_000, 3),
                (100_000, 3_000),
            ] {
                let wanted = Settings {
                    shard_bytes_max,
                    channels_max,
                    ..ample.clone()
                };
                let mut shard = filled(channels);
                let mut at_once = shard.clone();
                configure(&mut at_once, wanted.clone());
                let size = |shard: &Shard| shard.windows.count() + shard.windows.len();
                for _ in 0..12 {
                    let (before, step) = (size(&shard), shard.step_towards(&wanted));
                    configure(&mut shard, step);
                    let dropped = before - size(&shard);
                    assert!(
                        dropped < 2 * DROPPED_PER_STEP_MAX + 500,
                        "{dropped}, {channels}: {wanted:?}"
                    );
                }
                assert_eq!(*shard.settings(), wanted);
                assert!(kept(&shard) == kept(&at_once), "{channels}: {wanted:?}");
            }
        }
    }

    #[test]
    fn limits_that_drop_little_take_one_step() {
        let shard = filled(7_000);
        let wanted = Settings {
            shard_bytes_max: shard.windows.bytes() - 1_000,
            channels_max: 6_900,
            ..Settings::default()
        };
        assert_eq!(shard.step_towards(&wanted), wanted);
    }
}
