//! Snapshots of a whole shard, written: in order settings and time, channels with their events, tombstones,
//! keys, producers, and a checksum (xxh3-64 of everything before it, little-endian).
//!
//! A shard above the first feature level begins with another version byte, its level, its [`crate::Shares`] and how far its
//! time is ahead; its keys and producers tell whose share they take. From [`level::SESSIONS`] on its sessions stand last.
//! A shard at the first level is written as the first release does, to the byte.
//!
//! Invariant: only the contents of a state decide its bytes, never how it came about: everything is written
//! in the order of hashes or numbers, and what follows from the rest is left out. [`super::restore`] reads
//! what stands here; the two change together.

use std::{collections::VecDeque, iter, sync::Arc};

use bytes::{BufMut, Bytes, BytesMut};
use xxhash_rust::xxh3::Xxh3;

use super::{
    Codec, Form,
    event::put_event_content,
    primitive::{put_bytes, put_number},
    reply::put_published,
    sessions::{put_session, put_sessions},
};
use crate::{
    ChannelName, Event, Floor, Revision, Session, Shard, Time, Window,
    dedupe::{Answer, Producer, Said},
    keys::Key,
    level,
    sessions::Sessions,
    windows::{Tombstone, Tombstones},
};

/// Bytes after which a chunk is given out; one record more at most.
const CHUNK_BYTES: usize = 64 * 1024;
/// Room for a chunk, and for the record that goes beyond it unless that is very large.
const BUFFER_BYTES: usize = CHUNK_BYTES + CHUNK_BYTES / 4;
/// Records whose events are fetched together. Events lie all over the memory: one by one, waiting for each takes most of a
/// snapshot's time.
const FETCHED_TOGETHER: usize = 64;

/// The snapshot of a frozen view, as chunks of about 64 KiB to be written one after another; equal states
/// give equal bytes. Made as it is asked for: no more than a chunk is in memory.
pub fn encode_snapshot(view: &Shard) -> impl Iterator<Item = Bytes> + '_ {
    Chunks {
        whole: is_whole(view),
        records: records(view).fuse(),
        fetched: VecDeque::with_capacity(FETCHED_TOGETHER),
        buffer: BytesMut::new(),
        checksum: Xxh3::new(),
        ended: false,
    }
}

/// The least that is written at once.
enum Record<'a> {
    Head(&'a Shard),
    Channel(&'a ChannelName, &'a Window<Arc<Event>>),
    /// An event, behind another of its channel or behind the floor.
    Event {
        before: Option<&'a Event>,
        floor: Revision,
        event: &'a Event,
    },
    Tombstones {
        made: u64,
        count: usize,
    },
    Tombstone {
        after: u64,
        stone: &'a Tombstone,
    },
    Keys {
        count: usize,
    },
    Key(&'a Key),
    Producers {
        count: usize,
    },
    Producer(&'a Producer),
    /// What stands before the sessions; from their feature level on.
    Sessions(&'a Sessions),
    Session(&'a Session),
    /// An answer, behind another of its producer or behind zero.
    Answer {
        after: u64,
        sequence: u64,
        answer: &'a Answer,
    },
}

/// Whether it has what the first feature level does not know.
fn is_whole(view: &Shard) -> bool {
    view.level > level::FIRST
}

/// Whether sessions stand at its end.
fn has_sessions(view: &Shard) -> bool {
    view.level >= level::SESSIONS
}

struct Chunks<'a, I> {
    whole: bool,
    records: I,
    /// The next ones.
    fetched: VecDeque<Record<'a>>,
    buffer: BytesMut,
    checksum: Xxh3,
    ended: bool,
}

impl<'a, I: Iterator<Item = Record<'a>>> Chunks<'a, I> {
    fn next_record(&mut self) -> Option<Record<'a>> {
        if self.fetched.is_empty() {
            let next = self.records.by_ref().take(FETCHED_TOGETHER);
            self.fetched.extend(next);
            Event::fetch(self.fetched.iter().filter_map(|record| match record {
                Record::Event { event, .. } => Some(*event),
                _ => None,
            }));
        }
        self.fetched.pop_front()
    }
}

impl<'a, I: Iterator<Item = Record<'a>>> Iterator for Chunks<'a, I> {
    type Item = Bytes;

    fn next(&mut self) -> Option<Bytes> {
        if self.ended {
            return None;
        }
        // This takes the memory of the chunk before, if that has been dropped.
        self.buffer.reserve(BUFFER_BYTES);
        while self.buffer.len() < CHUNK_BYTES && !self.ended {
            match self.next_record() {
                Some(record) => record.put(self.whole, &mut self.buffer),
                None => self.ended = true,
            }
        }
        self.checksum.update(&self.buffer);
        if self.ended {
            self.buffer.put_u64_le(self.checksum.digest());
        }
        Some(self.buffer.split().freeze())
    }
}

fn records(view: &Shard) -> impl Iterator<Item = Record<'_>> {
    let (graves, keys, producers) = (&view.graves, &view.keys.by_revision, &view.producers.all);
    let tombstones = Record::Tombstones {
        made: graves.made,
        count: graves.by_age.len(),
    };
    iter::once(Record::Head(view))
        .chain(
            view.windows
                .all()
                .flat_map(|(name, window)| channel(name, window)),
        )
        .chain(iter::once(tombstones))
        .chain(stones(view))
        .chain(iter::once(Record::Keys { count: keys.len() }))
        .chain(keys.after(0).map(|(_, key)| Record::Key(key)))
        .chain(iter::once(Record::Producers {
            count: producers.len(),
        }))
        .chain(producers.iter().flat_map(|producer| answers(producer)))
        .chain(sessions(view))
}

fn channel<'a>(
    name: &'a ChannelName,
    window: &'a Window<Arc<Event>>,
) -> impl Iterator<Item = Record<'a>> {
    let (floor, mut last) = (window.floor().revision, None);
    let events = window.events().map(move |event| Record::Event {
        before: last.replace(&**event),
        floor,
        event,
    });
    iter::once(Record::Channel(name, window)).chain(events)
}

fn stones(view: &Shard) -> impl Iterator<Item = Record<'_>> {
    let Tombstones::All(stones) = view.windows.tombstones() else {
        unreachable!("a shard's copy is a complete one");
    };
    let stones = view
        .graves
        .by_age
        .after(0)
        .map(|(_, hash)| stones.get(*hash, hash).expect("every grave has its stone"));
    let ages = view.graves.by_age.after(0).map(|(age, _)| age);
    iter::once(0)
        .chain(ages)
        .zip(stones)
        .map(|(after, stone)| Record::Tombstone { after, stone })
}

fn sessions(view: &Shard) -> impl Iterator<Item = Record<'_>> {
    let sessions = has_sessions(view).then_some(&view.sessions);
    let each = sessions.into_iter().flat_map(|sessions| {
        let ids = sessions.by_turn.after(0);
        ids.map(|(_, id)| sessions.all.get(id.hash64(), id).expect("it has a turn"))
    });
    let head = sessions.into_iter().map(Record::Sessions);
    head.chain(each.map(|session| Record::Session(session)))
}

fn answers(producer: &Producer) -> impl Iterator<Item = Record<'_>> {
    // Sequences may begin at zero, so that the lowest stands alone.
    let lowest = producer.answers.get(0).map(|answer| (0, answer));
    let answers = || lowest.into_iter().chain(producer.answers.after(0));
    let sequences = iter::once(0).chain(answers().map(|(sequence, _)| sequence));
    let records = sequences
        .zip(answers())
        .map(|(after, (sequence, answer))| Record::Answer {
            after,
            sequence,
            answer,
        });
    iter::once(Record::Producer(producer)).chain(records)
}

impl Record<'_> {
    fn put(self, whole: bool, out: &mut BytesMut) {
        match self {
            Self::Head(shard) => put_head(shard, out),
            Self::Channel(name, window) => {
                name.put(out);
                window.floor().put(out);
                put_number(window.events().len() as u64, out);
            }
            Self::Event {
                before,
                floor,
                event,
            } => {
                let place = |event: &Event| (event.revision(), event.time());
                let (revision, time) = before.map_or((floor, Time::ZERO), place);
                put_number(event.revision().get() - revision.get(), out);
                put_number(event.time().get() - time.get(), out);
                event.recreated().put(out);
                put_event_content(event, out);
            }
            Self::Tombstones { made, count } => {
                made.put(out);
                put_number(count as u64, out);
            }
            Self::Tombstone {
                after,
                stone: Tombstone { hash, floor, age },
            } => {
                put_number(age - after, out);
                out.put_u64_le(*hash);
                Floor::put(floor, out);
            }
            Self::Keys { count } | Self::Producers { count } => put_number(count as u64, out),
            Self::Key(Key {
                id,
                fingerprint,
                published,
                client,
            }) => {
                let (scope, key) = id.scope_and_key();
                put_bytes(scope.as_bytes(), out);
                put_bytes(key.as_bytes(), out);
                id.channel.put(out);
                out.put_u128_le(*fingerprint);
                published.put(out);
                if whole {
                    out.put_u64_le(client.get());
                }
            }
            Self::Producer(producer) => put_producer(producer, whole, out),
            Self::Sessions(sessions) => put_sessions(sessions, out),
            Self::Session(session) => put_session(session, out),
            Self::Answer {
                after,
                sequence,
                answer,
            } => {
                put_number(sequence - after, out);
                answer.submission.put(out);
                match &answer.said {
                    Said::One(one) => put_published(&[Ok(*one)], out),
                    Said::Other(reply) => reply.put(out),
                }
            }
        }
    }
}

fn put_head(shard: &Shard, out: &mut BytesMut) {
    let windows = &shard.windows;
    if is_whole(shard) {
        let form = match has_sessions(shard) {
            true => Form::SNAPSHOT_3,
            false => Form::SNAPSHOT_2,
        };
        form.version.put(out);
        shard.level.put(out);
        shard.shares.put(out);
        shard.ahead_ms.put(out);
    } else {
        Form::SNAPSHOT.version.put(out);
    }
    shard.settings.put(out);
    shard.time.put(out);
    for scan in &shard.expiry.0 {
        scan.through.put(out);
    }
    if cfg!(halley_bug = "head_goes_back") {
        // Planted: see docs/internals/planted-bugs.md.
        let newest = windows.newest_first().next().map(|event| event.revision());
        windows
            .highest_floor()
            .max(newest.unwrap_or_default())
            .put(out);
    } else {
        windows.head().put(out);
    }
    windows.forgotten().put(out);
    put_number(windows.len() as u64, out);
}

fn put_producer(producer: &Producer, whole: bool, out: &mut BytesMut) {
    // How many results the answers have follows from them.
    let Producer {
        id,
        client,
        answers,
        results: _,
        bytes: _,
        stale,
        touched,
        from,
        ended,
    } = producer;
    id.put(out);
    client.put(out);
    stale.put(out);
    touched.put(out);
    if whole {
        out.put_u64_le(from.get());
        ended.put(out);
    }
    put_number(answers.len() as u64, out);
}

#[cfg(test)]
mod tests;
