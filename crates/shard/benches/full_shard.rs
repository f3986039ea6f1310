//! What an event costs a shard that lets go of one for each that it takes, and what it costs in a snapshot. Events come as a
//! replica gets them, in entries of several streams' commands, and most of the state is not in the processor's cache.
//!
//! Prints figures and judges none: `cargo xtask bench full_shard`, on a quiet machine.
#![allow(
    clippy::disallowed_methods,
    clippy::print_stdout,
    clippy::unwrap_used,
    reason = "a benchmark measures time, and prints it"
)]

use std::{
    hint::black_box,
    time::{Duration, Instant},
};

use bytes::Bytes;
use halley_shard::{
    ChannelName, Command, Content, IdempotencyKey, Origin, ProducerId, Publication, Retention,
    Settings, Shard, Stamp, Time,
    codec::{self, Part},
};
use xxhash_rust::xxh3::{Xxh3, xxh3_64};

/// As in `halley` itself.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

const STREAMS: u8 = 16;
/// Events of one stream in an entry.
const EACH: u64 = 4;
/// Entries that fill a shard twice; then so many are timed.
const FILLING: u64 = 25_000;
const TIMED: u64 = 10_000;
/// Milliseconds between entries with keys: the shard remembers those of 4,000 entries, nearly all that one client may have.
const KEYED_MS: u64 = 150;

fn command(stream: u8, sequence: u64, channels: u64, keyed: bool) -> Bytes {
    let hash = xxh3_64(&(sequence << 8 | u64::from(stream)).to_le_bytes());
    let channel = hash % channels;
    let publication = Publication {
        channel: ChannelName::parse(&format!("/bench/{channel}")).unwrap(),
        content: Content {
            content_type: "application/json".into(),
            data: Bytes::from_static(&[b'1'; 256]),
            ..Content::default()
        },
        key: keyed.then(|| IdempotencyKey {
            scope: "orders".into(),
            key: format!("{hash:032x}"),
        }),
    };
    codec::encode_command(&Command::Publish {
        stamp: Stamp {
            producer: ProducerId([stream; 16]),
            sequence,
            previous: sequence.checked_sub(1),
            origin: Origin::Client { submission: 1 },
        },
        publications: vec![publication],
    })
}

/// Applies the entry of this `number`; the time of one of its events.
fn apply(shard: &mut Shard, number: u64, channels: u64, keyed: bool) -> Duration {
    let of = |stream| {
        (0..EACH).map(move |place| command(stream, number * EACH + place, channels, keyed))
    };
    let commands: Vec<_> = (0..STREAMS).flat_map(of).collect();
    let time = Time::new(number * if keyed { KEYED_MS } else { 1 });
    let entry = codec::encode_entry(time, &commands);
    let begin = Instant::now();
    let (time, parts) = codec::read_entry(&entry).unwrap();
    let [Part::Publishes(publishes)] = &parts[..] else {
        unreachable!("all of them publish");
    };
    black_box(shard.apply_publishes(time, publishes));
    if keyed {
        black_box(shard.apply(time, Command::Tick));
    }
    begin.elapsed().div_f64(commands.len() as f64)
}

/// Encodes a snapshot; the time of one of its events.
fn snapshot(shard: &Shard) -> Duration {
    let begin = Instant::now();
    codec::encode_snapshot(shard).for_each(|chunk| drop(black_box(chunk)));
    begin.elapsed().div_f64(shard.windows().count() as f64)
}

fn median(times: impl Iterator<Item = Duration>) -> u128 {
    let mut times: Vec<_> = times.collect();
    times.sort_unstable();
    times[times.len() / 2].as_nanos()
}

fn measure(channels: u64, events_max: u32, keyed: bool) {
    let mut shard = Shard::new(Settings {
        retention: Retention {
            events_max,
            ..Retention::default()
        },
        ..Settings::default()
    });
    for number in 0..FILLING {
        apply(&mut shard, number, channels, keyed);
    }
    let timed = FILLING..FILLING + TIMED;
    let applied = median(timed.map(|number| apply(&mut shard, number, channels, keyed)));
    let encoded = median((0..3).map(|_| snapshot(&shard)));
    // Two builds that are compared must come to the same state.
    let mut state = Xxh3::new();
    codec::encode_snapshot(&shard).for_each(|chunk| state.update(&chunk));
    let keys = if keyed { " with keys" } else { "" };
    println!(
        "{channels} channels of at most {events_max} events{keys}: {applied} ns to apply one, {encoded} ns in a snapshot (state {:016x})",
        state.digest()
    );
}

fn main() {
    // The shard's bytes are the bound.
    measure(1_000, 1_000, false);
    measure(10_000, 1_000, false);
    measure(100_000, 1_000, false);
    // A channel's count is.
    measure(1, 1_000, false);
    measure(8, 1_000, false);
    measure(500, 1_000, false);
    measure(5_000, 100, false);
    // One key is forgotten for each that comes.
    measure(1_000, 1_000, true);
}
