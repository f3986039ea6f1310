//! The two commands that publish. They are read where they lie: whoever wants them owned copies what is read here.

use bytes::{BufMut, Bytes, BytesMut};

use super::{
    Codec, DecodeError, Form,
    command::{put_stamp, take_stamp},
    event::{put_content, take_headers},
    primitive::{
        borrow_bytes, borrow_text, put_number, take_bounded, take_byte, take_fixed, take_flag,
    },
};
use crate::{
    ChannelName, ClientAddress, Publication, Stamp, limits,
    offer::{Head, Offer},
};

/// The variant [`crate::Command::Publish`].
const PUBLISH: u8 = 1;
/// The variant [`crate::Command::PublishFrom`].
const PUBLISH_FROM: u8 = 6;
/// About how many bytes a head takes, and an event beside its channel and payload.
const OVERHEAD_BYTES: usize = 96;

/// Encodes a command for each of `publishes`, all in one allocation: what [`super::encode_command`] makes of
/// [`crate::Command::PublishFrom`] where there is a client, and of [`crate::Command::Publish`] where there is none.
#[must_use]
pub fn encode_publishes(publishes: &[(Option<ClientAddress>, Stamp, &Publication)]) -> Vec<Bytes> {
    let sizes = publishes
        .iter()
        .map(|(_, _, one)| std::slice::from_ref(*one));
    let mut out = BytesMut::with_capacity(sizes.map(capacity).sum());
    let encoded = publishes.iter().map(|(client, stamp, publication)| {
        Form::COMMAND.version.put(&mut out);
        put_publish(*client, stamp, std::slice::from_ref(publication), &mut out);
        out.split().freeze()
    });
    encoded.collect()
}

/// How many events a command publishes, by its head; 1 for any other command, and for bytes that are none.
#[must_use]
pub fn count_publishes(command: &[u8]) -> usize {
    let head = take_head(&mut &*command).ok().flatten();
    head.map_or(1, |head| head.count)
}

/// Whether a command publishes, by its head.
#[must_use]
pub fn is_publish(command: &[u8]) -> bool {
    matches!(take_head(&mut &*command), Ok(Some(_)))
}

/// About how many bytes the command takes: one allocation in most cases.
pub(super) fn capacity(publications: &[Publication]) -> usize {
    let size = |one: &Publication| one.channel.as_str().len() + one.content.data.len();
    OVERHEAD_BYTES * (1 + publications.len()) + publications.iter().map(size).sum::<usize>()
}

pub(super) fn put_publish(
    client: Option<ClientAddress>,
    stamp: &Stamp,
    publications: &[Publication],
    out: &mut BytesMut,
) {
    match client {
        None => PUBLISH.put(out),
        Some(client) => {
            PUBLISH_FROM.put(out);
            out.put_u64_le(client.get());
        }
    }
    put_stamp(stamp, out);
    put_number(publications.len() as u64, out);
    for publication in publications {
        publication.channel.put(out);
        publication.key.put(out);
        put_content(&publication.content, out);
    }
}

/// Reads a whole command, and gives its events to `each`; `None` for a command that does not publish, which stays unread.
pub(super) fn read_publish<'a>(
    mut command: &'a [u8],
    mut each: impl FnMut(Offer<'a>),
) -> Result<Option<Head>, DecodeError> {
    let Some(head) = take_head(&mut command)? else {
        return Ok(None);
    };
    for _ in 0..head.count {
        each(take_offer(&mut command)?);
    }
    Form::COMMAND.close(command)?;
    Ok(Some(head))
}

fn take_head(input: &mut &[u8]) -> Result<Option<Head>, DecodeError> {
    Form::COMMAND.open(input)?;
    let client = match take_byte(input, "command")? {
        PUBLISH => None,
        PUBLISH_FROM => Some(ClientAddress::new(take_fixed(input, "client address")?)),
        _ => return Ok(None),
    };
    Ok(Some(Head {
        client,
        stamp: take_stamp(input)?,
        count: take_bounded(input, "publications", limits::BATCH_EVENTS_MAX)?,
    }))
}

fn take_offer<'a>(input: &mut &'a [u8]) -> Result<Offer<'a>, DecodeError> {
    let channel = borrow_text(input, "channel", limits::NAME_BYTES_MAX)?;
    ChannelName::check(channel)?;
    let key = match take_flag(input, "option")? {
        true => Some((
            borrow_text(input, "key scope", limits::SCOPE_BYTES_MAX)?,
            borrow_text(input, "key", limits::KEY_BYTES_MAX)?,
        )),
        false => None,
    };
    let mut optional = |what, limit| match take_flag(input, what)? {
        true => borrow_text(input, what, limit).map(Some),
        false => Ok(None),
    };
    Ok(Offer {
        channel,
        key,
        event_type: optional("type", limits::TYPE_BYTES_MAX)?,
        id: optional("id", limits::ID_BYTES_MAX)?,
        content_type: borrow_text(input, "content type", limits::CONTENT_TYPE_BYTES_MAX)?,
        headers: take_headers(input, |input| {
            borrow_text(input, "header", limits::HEADER_BYTES_MAX)
        })?,
        data: borrow_bytes(input, "data", limits::PAYLOAD_BYTES_CEILING)?,
    })
}
