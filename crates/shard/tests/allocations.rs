//! How often a replica allocates for an event: to check its command, to apply it, and to put it into a snapshot.

use allocation_counter::measure;
use bytes::Bytes;
use halley_shard::{
    ChannelName, Command, Content, IdempotencyKey, Origin, ProducerId, Publication, Settings,
    Shard, Stamp, Time,
    codec::{self, Part},
};

/// Events of an entry.
const EVENTS: u64 = 500;
/// What lists that grow, and the entry itself, may add for so many.
const SHARED_MAX: u64 = EVENTS / 5;

/// The publishes of a stream from number `first` on.
fn commands(first: u64) -> Vec<Bytes> {
    commands_with(first, |_| None)
}

fn commands_with(first: u64, key: fn(u64) -> Option<IdempotencyKey>) -> Vec<Bytes> {
    let publish = |sequence| Command::Publish {
        stamp: Stamp {
            producer: ProducerId([1; 16]),
            sequence,
            previous: None,
            origin: Origin::Client { submission: 7 },
        },
        publications: vec![Publication {
            channel: ChannelName::parse("/prices").expect("a name"),
            content: Content {
                event_type: Some("price".into()),
                content_type: "text/plain".into(),
                data: vec![b'x'; 256].into(),
                ..Content::default()
            },
            key: key(sequence),
        }],
    };
    let commands = (first..first + EVENTS).map(publish);
    commands.map(|it| codec::encode_command(&it)).collect()
}

fn entry(first: u64) -> Bytes {
    codec::encode_entry(Time::new(1), &commands(first))
}

fn apply(shard: &mut Shard, entry: &Bytes) {
    let (time, parts) = codec::read_entry(entry).expect("an entry");
    let [Part::Publishes(publishes)] = &parts[..] else {
        panic!("other commands than publishes: {parts:?}");
    };
    let before = shard.windows().head().get();
    let (_replies, changes) = shard.apply_publishes(time, publishes);
    assert_eq!(changes.through.get() - before, EVENTS);
}

fn shard_after_one_entry() -> Shard {
    let mut shard = Shard::new(Settings::default());
    apply(&mut shard, &entry(1));
    shard
}

#[test]
fn the_leaders_check_allocates_nothing() {
    let commands = commands(1);
    let made = measure(|| {
        for command in &commands {
            assert_eq!(codec::count_publishes(command), 1);
            codec::check_command(command).expect("a command");
        }
    });
    assert_eq!(made.count_total, 0);
}

#[test]
fn applying_allocates_the_event_its_bytes_and_the_reply() {
    let (mut shard, entry) = (shard_after_one_entry(), entry(EVENTS + 1));
    let made = measure(|| apply(&mut shard, &entry)).count_total;
    assert!(made <= 3 * EVENTS + SHARED_MAX, "{made} for {EVENTS}");
}

/// How often a follower allocates to apply `commands`.
fn at_a_follower(shard: &mut Shard, commands: &[Bytes]) -> u64 {
    let entry = codec::encode_entry(Time::new(1), commands);
    let made = measure(|| {
        let (time, parts) = codec::read_entry(&entry).expect("an entry");
        let [Part::Publishes(publishes)] = &parts[..] else {
            panic!("other commands than publishes: {parts:?}");
        };
        let changes = shard.apply_publishes_unanswered(time, publishes);
        assert!(changes.list.len() >= commands.len());
    });
    made.count_total
}

#[test]
fn a_follower_allocates_no_reply() {
    let made = at_a_follower(&mut shard_after_one_entry(), &commands(EVENTS + 1));
    assert!(made <= 2 * EVENTS + SHARED_MAX, "{made} for {EVENTS}");
}

#[test]
fn a_key_allocates_its_record_and_its_text() {
    let key = |number: u64| {
        let (scope, key) = ("orders".into(), number.to_string());
        Some(IdempotencyKey { scope, key })
    };
    let mut shard = Shard::new(Settings::default());
    // The table of keys grows in ever larger steps.
    let mut made = 0;
    for entry in 0..300 {
        made = at_a_follower(&mut shard, &commands_with(entry * EVENTS + 1, key));
    }
    assert!(made <= 4 * EVENTS + 3 * SHARED_MAX, "{made} for {EVENTS}");
}

#[test]
fn a_snapshot_allocates_neither_by_event_nor_by_chunk() {
    let mut shard = shard_after_one_entry();
    let write = |shard: &Shard| {
        let mut chunks = 0;
        let made = measure(|| chunks = codec::encode_snapshot(shard).count());
        (chunks, made.count_total)
    };
    let (few, for_few) = write(&shard);
    apply(&mut shard, &entry(EVENTS + 1));
    let (more, for_more) = write(&shard);
    assert!(more > few, "{more} and {few} chunks");
    assert_eq!(for_more, for_few);
}
