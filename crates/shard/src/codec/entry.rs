//! Entries: the leader's time and the commands that it packed.

use bytes::Bytes;

use super::{
    Codec, DecodeError, Form,
    command::decode_other,
    primitive::{
        borrow_bytes, put_bytes, put_number, reserve, take_bytes, take_count, take_number,
    },
    publish::read_publish,
};
use crate::{Command, Publishes, Time};

/// Commands of an entry, read for a shard to apply them.
#[derive(Debug)]
pub enum Part<'a> {
    /// Some that publish.
    Publishes(Publishes<'a>),
    /// One that does not.
    Other(Command),
}

/// Encodes an entry: the leader's time and the commands that it packed, unread.
#[must_use]
pub fn encode_entry(time: Time, commands: &[Bytes]) -> Bytes {
    encode_entry_of(time, commands.iter())
}

/// As [`encode_entry`], of commands that lie apart.
#[must_use]
pub fn encode_entry_of<'a>(time: Time, commands: impl Iterator<Item = &'a Bytes> + Clone) -> Bytes {
    const NUMBER_BYTES: usize = 10;
    let commands_bytes: usize = commands.clone().map(|one| one.len() + NUMBER_BYTES).sum();
    Form::ENTRY.encode(commands_bytes + 2 * NUMBER_BYTES, |out| {
        time.put(out);
        put_number(commands.clone().count() as u64, out);
        for command in commands {
            put_bytes(command, out);
        }
    })
}

/// Splits an entry into its time and its commands, which are slices of `bytes`.
///
/// # Errors
///
/// [`DecodeError`] for anything that [`encode_entry`] does not make.
pub fn decode_entry(bytes: &Bytes) -> Result<(Time, Vec<Bytes>), DecodeError> {
    Form::ENTRY.decode(bytes, |input| {
        let time = Time::take(input)?;
        let count = take_count(input, "commands")?;
        let mut commands = reserve(count, input);
        for _ in 0..count {
            commands.push(take_bytes(input, "packed command", usize::MAX)?);
        }
        Ok((time, commands))
    })
}

/// Reads an entry with all its commands, in their order. Events stay where they are, in `bytes`.
///
/// # Errors
///
/// [`DecodeError`] for whatever [`decode_entry`] refuses, or [`super::decode_command`] of one of its commands.
pub fn read_entry(bytes: &Bytes) -> Result<(Time, Vec<Part<'_>>), DecodeError> {
    let mut input = &bytes[..];
    Form::ENTRY.open(&mut input)?;
    let time = Time::new(take_number(&mut input, "time")?);
    let count = take_count(&mut input, "commands")?;
    let mut parts = Vec::new();
    let mut publishes = Publishes {
        heads: reserve(count, &input),
        offers: reserve(count, &input),
    };
    for _ in 0..count {
        let command = borrow_bytes(&mut input, "packed command", usize::MAX)?;
        if let Some(head) = read_publish(command, |offer| publishes.offers.push(offer))? {
            publishes.heads.push(head);
            continue;
        }
        if !publishes.heads.is_empty() {
            parts.push(Part::Publishes(std::mem::take(&mut publishes)));
        }
        parts.push(Part::Other(decode_other(&bytes.slice_ref(command))?));
    }
    Form::ENTRY.close(input)?;
    if !publishes.heads.is_empty() {
        parts.push(Part::Publishes(publishes));
    }
    Ok((time, parts))
}
