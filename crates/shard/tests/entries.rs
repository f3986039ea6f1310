//! An entry that is applied from its bytes does what its commands do one by one.
#![allow(clippy::unwrap_used, reason = "a test")]

use bytes::Bytes;
use halley_shard::{
    Change, ChannelName, ClientAddress, Command, Content, IdempotencyKey, Origin, ProducerId,
    Publication, Reply, Retention, Settings, Shard, Stamp, Time, codec, level,
};
use proptest::{collection::vec, option, prelude::*};

// Few of everything: numbers and keys come again, and channels make room for each other.
fn names() -> impl Strategy<Value = ChannelName> {
    "/[a-d]".prop_map(|text| ChannelName::parse(&text).unwrap())
}

fn publications() -> impl Strategy<Value = Publication> {
    let texts = (option::of("[aé]"), "[ab]?", option::of("[aé]"));
    let content = (texts, vec(("[ab]?", "[ab]?"), 0..3), vec(0..2_u8, 0..2));
    let content = content.prop_map(|((event_type, content_type, id), headers, data)| Content {
        event_type,
        content_type,
        id,
        headers,
        data: data.into(),
    });
    let key = ("s?", "[kl]").prop_map(|(scope, key)| IdempotencyKey { scope, key });
    (names(), content, option::of(key)).prop_map(|(channel, content, key)| Publication {
        channel,
        content,
        key,
    })
}

fn stamps() -> impl Strategy<Value = Stamp> {
    let parts = (
        0..6_u8,
        1..12_u64,
        option::weighted(0.2, 1..12_u64),
        0..2_u64,
    );
    parts.prop_map(|(producer, sequence, previous, submission)| Stamp {
        producer: ProducerId([producer; 16]),
        sequence,
        previous,
        origin: match producer {
            0..3 => Origin::Node,
            _ => Origin::Client { submission },
        },
    })
}

fn publish(client: Option<ClientAddress>, stamp: Stamp, publications: Vec<Publication>) -> Command {
    match client {
        None => Command::Publish {
            stamp,
            publications,
        },
        Some(client) => Command::PublishFrom {
            client,
            stamp,
            publications,
        },
    }
}

fn clients() -> impl Strategy<Value = Option<ClientAddress>> {
    option::of((1..3_u8).prop_map(|last| std::net::IpAddr::from([192, 0, 2, last]).into()))
}

fn commands() -> impl Strategy<Value = Command> {
    prop_oneof![
        8 => (clients(), stamps(), vec(publications(), 0..4))
            .prop_map(|(client, stamp, publications)| publish(client, stamp, publications)),
        1 => (stamps(), names()).prop_map(|(stamp, channel)| Command::Delete { stamp, channel }),
        1 => Just(Command::Tick),
        1 => Just(Command::Raise { level: level::KNOWN }),
    ]
}

fn shard() -> Shard {
    Shard::new(Settings {
        retention: Retention {
            events_max: 3,
            ..Retention::default()
        },
        channels_max: 3,
        ..Settings::default()
    })
}

/// What is said and told, in order.
#[derive(Debug, Default, PartialEq)]
struct Told(Vec<Reply>, Vec<Change>);

impl Told {
    fn apply(&mut self, shard: &mut Shard, time: Time, command: Command) {
        let applied = shard.apply(time, command);
        self.0.push(applied.reply);
        self.1.extend(applied.changes.list);
    }
}

fn from_bytes(shard: &mut Shard, entry: &Bytes) -> Told {
    let (time, parts) = codec::read_entry(entry).unwrap();
    let mut told = Told::default();
    for part in parts {
        match part {
            codec::Part::Other(command) => told.apply(shard, time, command),
            codec::Part::Publishes(publishes) => {
                // The leader gives the replies, and what comes next is applied to a follower's state.
                let (replies, changes) = shard.clone().apply_publishes(time, &publishes);
                assert_eq!(shard.apply_publishes_unanswered(time, &publishes), changes);
                assert_eq!(changes.through, shard.windows().head());
                assert!(changes.list.capacity() <= 2 * changes.list.len());
                told.0.extend(replies);
                told.1.extend(changes.list);
            }
        }
    }
    told
}

#[test]
fn both_ways_give_the_same_of_long_entries_in_a_full_shard() {
    let mut one = Shard::new(Settings {
        retention: Retention {
            events_max: 8,
            ..Retention::default()
        },
        shard_bytes_max: 10_000,
        ..Settings::default()
    });
    let mut other = one.clone();
    // One busy channel among many, and some events for which several others must go.
    let mut events = (0..).map(|number: usize| Publication {
        channel: ChannelName::parse(&format!("/{}", number % 2 * number % 41)).unwrap(),
        content: Content {
            data: vec![0; (number % 7).pow(3)].into(),
            ..Content::default()
        },
        key: None,
    });
    let (mut told, mut encoded) = (Told::default(), Vec::new());
    for (count, sequence) in [0, 63, 1, 0, 64, 65, 200, 3, 0].into_iter().zip(1..) {
        let stamp = Stamp {
            producer: ProducerId([1; 16]),
            sequence,
            previous: None,
            origin: Origin::Node,
        };
        let command = publish(None, stamp, events.by_ref().take(count).collect());
        encoded.push(codec::encode_command(&command));
        told.apply(&mut one, Time::ZERO, command);
    }
    assert!((9_500..=10_000).contains(&one.windows().bytes()));
    let entry = codec::encode_entry(Time::ZERO, &encoded);
    assert_eq!(from_bytes(&mut other, &entry), told);
    assert!(codec::encode_snapshot(&one).eq(codec::encode_snapshot(&other)));
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 128, failure_persistence: None, ..Default::default() })]

    #[test]
    fn both_ways_give_the_same(entries in vec((0..900_000_u64, vec(commands(), 0..10)), 1..6)) {
        let (mut one, mut other) = (shard(), shard());
        for (time, commands) in entries {
            let time = Time::new(time);
            let encoded: Vec<_> = commands.iter().map(codec::encode_command).collect();
            let mut told = Told::default();
            for command in commands {
                told.apply(&mut one, time, command);
            }
            prop_assert_eq!(from_bytes(&mut other, &codec::encode_entry(time, &encoded)), told);
        }
        prop_assert!(codec::encode_snapshot(&one).eq(codec::encode_snapshot(&other)));
    }

    /// What a leader lets through must not end those who apply it.
    #[test]
    fn what_is_checked_can_be_read(command in commands(), at: prop::sample::Index, byte: u8) {
        let mut bytes = codec::encode_command(&command).to_vec();
        *at.get_mut(&mut bytes) = byte;
        let bytes = Bytes::from(bytes);
        let checked = codec::check_command(&bytes);
        prop_assert_eq!(&checked, &codec::decode_command(&bytes).map(drop));
        let entry = codec::encode_entry(Time::ZERO, &[bytes]);
        prop_assert_eq!(checked, codec::read_entry(&entry).map(drop));
    }

    #[test]
    fn many_are_encoded_as_each_alone(all in vec((clients(), stamps(), publications()), 0..5)) {
        let borrowed: Vec<_> = all.iter().map(|(client, stamp, one)| (*client, *stamp, one)).collect();
        let together = codec::encode_publishes(&borrowed);
        let alone = all.into_iter().map(|(client, stamp, one)| publish(client, stamp, vec![one]));
        let alone: Vec<_> = alone.map(|command| codec::encode_command(&command)).collect();
        prop_assert_eq!(together, alone);
    }

    #[test]
    fn events_are_counted_by_the_head(client in clients(), stamp in stamps(), all in vec(publications(), 0..5)) {
        let count = all.len();
        let bytes = codec::encode_command(&publish(client, stamp, all));
        prop_assert_eq!(codec::count_publishes(&bytes), count);
        prop_assert!(codec::is_publish(&bytes));
        prop_assert!(!codec::is_publish(&codec::encode_sessions(&stamp, &[])));
    }
}
