//! Snapshots of a whole shard, read: the mirror of [`super::snapshot`].
//!
//! Invariant: what comes back has every invariant that the state's own code relies on, whatever the bytes
//! claim; a snapshot of the result is the same bytes again.

use std::{iter, sync::Arc};

use bytes::Bytes;

use super::{
    Codec, DecodeError, Form,
    event::take_event_content,
    pieces::{CHECKSUM_BYTES, Pieces},
    primitive::{take_count, take_fixed, take_flag, take_number},
    sessions::take_sessions,
};
use crate::{
    ChannelName, ClientAddress, Event, Floor, Forgotten, IdempotencyKey, Offset, ProducerId,
    Published, Reply, Revision, Settings, Shard, Shares, Time,
    cow::{Keyed, Ordered},
    dedupe::{Answer, Producer, Producers},
    event::Place,
    keys::{KeyId, Keys},
    level,
    windows::{Tombstone, Tombstones},
};

/// Events and channels that are read before those channels are inserted, all at once. A channel's entry is about as large as an
/// event and stays when its events expire: if entries were allocated among events, each would keep a page of the allocator.
const READ_AHEAD: usize = 65_536;

/// The state that a snapshot holds; its chunks may have been cut anywhere, `bytes` are all of them.
///
/// # Errors
///
/// [`DecodeError`] for damaged bytes and anything that [`super::encode_snapshot`] does not make.
pub fn decode_snapshot(bytes: &Bytes) -> Result<Shard, DecodeError> {
    read_snapshot(bytes.len() as u64, iter::once(bytes.clone()))
}

/// The same of a snapshot of `length` bytes that come in `pieces`, cut anywhere. Each is let go once it has been read.
///
/// # Errors
///
/// As there; also when the pieces end before that length.
pub fn read_snapshot(
    length: u64,
    pieces: impl Iterator<Item = Bytes>,
) -> Result<Shard, DecodeError> {
    read(length, &mut pieces.filter(|piece| !piece.is_empty()))
}

fn read(length: u64, pieces: &mut dyn Iterator<Item = Bytes>) -> Result<Shard, DecodeError> {
    let what = Form::SNAPSHOT.what;
    let first = pieces.next().unwrap_or_default();
    let later = [Form::SNAPSHOT_2, Form::SNAPSHOT_3];
    let later = later
        .into_iter()
        .find(|form| first.first() == Some(&form.version));
    let form = later.unwrap_or(Form::SNAPSHOT);
    // A newer version says so, rather than being called damaged.
    form.open(&mut &first[..])?;
    if length <= CHECKSUM_BYTES {
        return Err(DecodeError::Ended { what });
    }
    let mut pieces = iter::once(first).chain(pieces);
    let mut input = Pieces::new(length - CHECKSUM_BYTES, &mut pieces);
    let shard = take_all(&mut input, form);
    // Damage says so, whatever it has made of the bytes.
    input.verify(what)?;
    shard
}

fn take_all(input: &mut Pieces<'_>, form: Form) -> Result<Shard, DecodeError> {
    input.take(|input| form.open(input))?;
    let whole = form.version != Form::SNAPSHOT.version;
    let mut shard = take_shard(input, whole)?;
    let has_sessions = form.version == Form::SNAPSHOT_3.version;
    ensure(
        has_sessions == (shard.level >= level::SESSIONS),
        "feature level",
    )?;
    if has_sessions {
        take_sessions(input, &mut shard.sessions)?;
    }
    let head = shard.windows.head();
    shard.sessions.begin_at(head);
    match input.left() {
        0 => Ok(shard),
        bytes => Err(DecodeError::Trailing {
            what: form.what,
            bytes,
        }),
    }
}

/// What stands before the channels.
fn take_head(input: &mut Bytes, whole: bool) -> Result<Shard, DecodeError> {
    let above_first = whole.then(|| take_above_first(input)).transpose()?;
    let mut shard = Shard::new(Settings::take(input)?);
    if let Some((level, shares, ahead_ms)) = above_first {
        (shard.level, shard.shares, shard.ahead_ms) = (level, shares, ahead_ms);
    }
    shard.time = Time::take(input)?;
    for scan in &mut shard.expiry.0 {
        scan.through = Revision::take(input)?;
    }
    let head = Revision::take(input)?;
    shard.windows.advance(head);
    shard.windows.forget(Forgotten::take(input)?);
    Ok(shard)
}

fn take_shard(input: &mut Pieces<'_>, whole: bool) -> Result<Shard, DecodeError> {
    let mut shard = input.take(|input| take_head(input, whole))?;
    take_channels(input, &mut shard)?;
    take_tombstones(input, &mut shard)?;
    take_keys(input, &mut shard, whole)?;
    take_producers(input, &mut shard, whole)?;
    if cfg!(halley_bug = "dedupe_not_in_snapshot") {
        // Planted: see docs/internals/planted-bugs.md.
        (shard.keys, shard.producers) = (Keys::new(), Producers::new());
    }
    Ok(shard)
}

/// What stands first of a shard above the first feature level.
fn take_above_first(input: &mut Bytes) -> Result<(u32, Shares, u64), DecodeError> {
    const WHAT: &str = "feature level";
    let level = u32::take(input)?;
    ensure(level > level::FIRST, WHAT)?;
    if level > level::KNOWN {
        return Err(DecodeError::TooMuch {
            what: WHAT,
            value: level.into(),
            limit: level::KNOWN.into(),
        });
    }
    Ok((
        level,
        Shares::take(input)?,
        take_number(input, "time ahead")?,
    ))
}

fn take_channels(input: &mut Pieces<'_>, shard: &mut Shard) -> Result<(), DecodeError> {
    let count = input.count("channels")?;
    let (mut events, mut floors, mut last) = (0, 0, None);
    let (mut read, mut ahead) = (Vec::new(), 0);
    for left in (0..count).rev() {
        let name = input.take(ChannelName::take)?;
        let place = (name.hash64(), name.clone());
        ensure(
            last.as_ref().is_none_or(|last| *last < place),
            "order of channels",
        )?;
        last = Some(place);
        let floor = input.take(Floor::take)?;
        let window = take_events(input, &name, floor, shard.windows.head())?;
        events += window.len();
        ahead += window.len() + 1;
        read.push((name, floor, window));
        if ahead >= READ_AHEAD || left == 0 {
            ahead = 0;
            for (name, floor, window) in read.drain(..) {
                floors += usize::from(is_new_floor(shard, floor));
                if window.is_empty() {
                    shard.empties.insert(floor.revision.get(), name.clone());
                }
                shard.windows.insert(name, floor, window);
            }
        }
    }
    // One revision is one event's: else the index would have lost some.
    ensure(
        shard.windows.events_after(Revision::ZERO).count() == events,
        "revisions of events",
    )?;
    ensure(
        shard.windows.floors_after(Revision::ZERO).count() == floors,
        "revisions of floors",
    )
}

/// Whether a channel with this floor adds to those that are known: two erased names with one hash went on from one floor.
fn is_new_floor(shard: &Shard, floor: Floor) -> bool {
    let before = Revision::new(floor.revision.get().saturating_sub(1));
    let known = shard.windows.floors_after(before).next();
    let is_known = known.is_some_and(|(at, _)| at == floor.revision);
    floor.revision > Revision::ZERO && !is_known
}

fn take_events(
    input: &mut Pieces<'_>,
    name: &ChannelName,
    floor: Floor,
    head: Revision,
) -> Result<Vec<Arc<Event>>, DecodeError> {
    let count = input.count("events")?;
    let mut events = Vec::with_capacity(count.min(input.left() / size_of::<Arc<Event>>()));
    let (mut offset, mut revision, mut time) = (floor.offset, floor.revision, Time::new(0));
    ensure(floor.revision <= head, "floor")?;
    for _ in 0..count {
        let event = input.take(|input| {
            let offset = later(offset.get(), 1, "offset")?;
            let revision = rising(revision.get(), take_number(input, "revision")?, "revision")?;
            ensure(revision <= head.get(), "revision")?;
            let time = later(time.get(), take_number(input, "time")?, "time")?;
            let place = Place {
                channel: name.clone(),
                offset: Offset::new(offset),
                revision: Revision::new(revision),
                time: Time::new(time),
                recreated: take_flag(input, "recreated")?,
            };
            take_event_content(input, place)
        })?;
        (offset, revision, time) = (event.offset(), event.revision(), event.time());
        events.push(Arc::new(event));
    }
    Ok(events)
}

fn take_tombstones(input: &mut Pieces<'_>, shard: &mut Shard) -> Result<(), DecodeError> {
    const WHAT: &str = "tombstones";
    shard.graves.made = input.take(|input| take_number(input, WHAT))?;
    let count = input.count(WHAT)?;
    let Tombstones::All(stones) = shard.windows.tombstones_mut() else {
        unreachable!("a shard's copy is a complete one");
    };
    let mut age = 0;
    for _ in 0..count {
        age = rising(
            age,
            input.take(|input| take_number(input, "age of a tombstone"))?,
            "age of a tombstone",
        )?;
        let hash = input.take(|input| take_fixed(input, "hash of a tombstone"))?;
        let stone = Tombstone {
            hash,
            floor: input.take(Floor::take)?,
            age,
        };
        ensure(stones.insert(stone).is_none(), "hash of a tombstone")?;
        shard.graves.by_age.insert(age, hash);
    }
    ensure(age <= shard.graves.made, "age of a tombstone")
}

fn take_keys(input: &mut Pieces<'_>, shard: &mut Shard, whole: bool) -> Result<(), DecodeError> {
    let mut last = 0;
    for _ in 0..input.count("keys")? {
        let (client, id, fingerprint, published) = input.take(|input| {
            let IdempotencyKey { scope, key } = IdempotencyKey::take(input)?;
            let id = KeyId::new((&scope, &key), ChannelName::take(input)?);
            let (low, high) = (
                take_fixed(input, "fingerprint")?,
                take_fixed(input, "fingerprint")?,
            );
            let published = Published::take(input)?;
            ensure(published.revision.get() > last, "order of keys")?;
            let fingerprint = u128::from(low) | u128::from(high) << 64;
            Ok((take_client(input, whole)?, id, fingerprint, published))
        })?;
        last = published.revision.get();
        shard.keys.put(client, id, fingerprint, published);
    }
    Ok(())
}

fn take_producers(
    input: &mut Pieces<'_>,
    shard: &mut Shard,
    whole: bool,
) -> Result<(), DecodeError> {
    let mut last = None;
    for _ in 0..input.count("producers")? {
        let producer = Arc::new(input.take(|input| take_producer(input, whole))?);
        let place = (Keyed::hash(&producer), producer.id);
        ensure(last.is_none_or(|last| last < place), "order of producers")?;
        last = Some(place);
        shard.producers.insert(producer);
    }
    Ok(())
}

fn take_client(input: &mut Bytes, whole: bool) -> Result<ClientAddress, DecodeError> {
    if !whole {
        return Ok(ClientAddress::UNKNOWN);
    }
    take_fixed(input, "client address").map(ClientAddress::new)
}

fn take_producer(input: &mut Bytes, whole: bool) -> Result<Producer, DecodeError> {
    let mut producer = Producer {
        id: ProducerId::take(input)?,
        client: take_flag(input, "client")?,
        answers: Ordered::new(),
        results: 0,
        bytes: 0,
        stale: take_number(input, "stale sequence")?,
        touched: Time::take(input)?,
        from: take_client(input, whole)?,
        ended: whole && take_flag(input, "ended")?,
    };
    let mut sequence = 0;
    for index in 0..take_count(input, "answers")? {
        let step = take_number(input, "sequence")?;
        // The lowest may be numbered zero.
        sequence = if index == 0 {
            step
        } else {
            rising(sequence, step, "sequence")?
        };
        let submission = Codec::take(input)?;
        let said = Reply::take(input)?.into();
        producer.keep(sequence, Answer { said, submission });
    }
    Ok(producer)
}

fn ensure(holds: bool, what: &'static str) -> Result<(), DecodeError> {
    if holds {
        Ok(())
    } else {
        Err(DecodeError::Inconsistent { what })
    }
}

fn later(before: u64, step: u64, what: &'static str) -> Result<u64, DecodeError> {
    before
        .checked_add(step)
        .ok_or(DecodeError::Inconsistent { what })
}

fn rising(before: u64, step: u64, what: &'static str) -> Result<u64, DecodeError> {
    ensure(step > 0, what)?;
    later(before, step, what)
}
