//! Commands.

use bytes::{Buf, BufMut, Bytes, BytesMut};

use super::{
    Codec, DecodeError, Form,
    position::take_producer,
    primitive::{
        put_number, take_bounded, take_byte, take_fixed, take_flag, take_number, take_text,
    },
    publish::{self, put_publish, read_publish},
    sessions::{pass_change, take_fixed_16, take_places},
};
use crate::{
    ChannelName, Command, IdempotencyKey, Origin, ProducerId, SessionChange, SessionId, Settings,
    Shares, Stamp, Time, level, limits, offer::Head,
};

/// Bytes of a small command, or of one change of a session, in most cases.
const PART_BYTES: usize = 96;

/// Encodes a command; every retry sends the same bytes.
#[must_use]
pub fn encode_command(command: &Command) -> Bytes {
    Form::COMMAND.encode(capacity(command), |out| match command {
        Command::Publish {
            stamp,
            publications,
        } => put_publish(None, stamp, publications, out),
        Command::Delete { stamp, channel } => {
            2_u8.put(out);
            put_stamp(stamp, out);
            channel.put(out);
        }
        Command::Configure { settings } => {
            3_u8.put(out);
            settings.put(out);
        }
        Command::Tick => 4_u8.put(out),
        Command::Raise { level } => {
            5_u8.put(out);
            level.put(out);
        }
        Command::PublishFrom {
            client,
            stamp,
            publications,
        } => put_publish(Some(*client), stamp, publications, out),
        Command::EndStream { producer, last } => {
            7_u8.put(out);
            producer.put(out);
            last.put(out);
        }
        Command::Share { shares } => {
            8_u8.put(out);
            shares.put(out);
        }
        Command::SetBack { to } => {
            9_u8.put(out);
            to.put(out);
        }
        Command::Sessions { stamp, changes } => put_sessions(stamp, changes, out),
        Command::Cut { secret, places } => {
            11_u8.put(out);
            out.put_slice(secret);
            places.put(out);
        }
    })
}

/// One change of [`Command::Sessions`].
type OfSession = (SessionId, SessionChange);

/// Encodes [`Command::Sessions`] for whoever keeps its `changes`.
#[must_use]
pub fn encode_sessions(stamp: &Stamp, changes: &[(SessionId, SessionChange)]) -> Bytes {
    let capacity = PART_BYTES * (1 + changes.len());
    Form::COMMAND.encode(capacity, |out| put_sessions(stamp, changes, out))
}

/// What stands before so many changes of sessions.
pub(super) fn put_sessions_head(stamp: &Stamp, count: usize, out: &mut BytesMut) {
    10_u8.put(out);
    put_stamp(stamp, out);
    put_number(count as u64, out);
}

fn put_sessions(stamp: &Stamp, changes: &[(SessionId, SessionChange)], out: &mut BytesMut) {
    put_sessions_head(stamp, changes.len(), out);
    for (session, change) in changes {
        session.put(out);
        change.put(out);
    }
}

/// Decodes a command, copying nothing out of `bytes` that can be shared: payloads are slices of it.
///
/// # Errors
///
/// [`DecodeError`] for anything that [`encode_command`] does not make of a command within [`limits`].
pub fn decode_command(bytes: &Bytes) -> Result<Command, DecodeError> {
    let mut publications = Vec::new();
    let head = read_publish(bytes, |offer| {
        publications.push(offer.to_publication(bytes.slice_ref(offer.data)));
    })?;
    let Some(Head { client, stamp, .. }) = head else {
        return decode_other(bytes);
    };
    Ok(match client {
        None => Command::Publish {
            stamp,
            publications,
        },
        Some(client) => Command::PublishFrom {
            client,
            stamp,
            publications,
        },
    })
}

/// Whether [`decode_command`] would take `bytes`. Nothing is made of events for that.
///
/// # Errors
///
/// As there.
pub fn check_command(bytes: &Bytes) -> Result<(), DecodeError> {
    match read_publish(bytes, drop)? {
        Some(_) => Ok(()),
        None => read_other(bytes, pass_changes).map(drop),
    }
}

/// Decodes a command that does not publish.
pub(super) fn decode_other(bytes: &Bytes) -> Result<Command, DecodeError> {
    read_other(bytes, take_changes)
}

/// The same, with the changes of sessions that `take_changes` keeps.
fn read_other(
    bytes: &Bytes,
    take_changes: fn(&mut Bytes) -> Result<Vec<OfSession>, DecodeError>,
) -> Result<Command, DecodeError> {
    Form::COMMAND.decode(bytes, |input| match take_byte(input, "command")? {
        2 => Ok(Command::Delete {
            stamp: take_stamp(input)?,
            channel: ChannelName::take(input)?,
        }),
        3 => Ok(Command::Configure {
            settings: Settings::take(input)?,
        }),
        4 => Ok(Command::Tick),
        5 => {
            let level = take_bounded(input, "feature level", level::KNOWN as usize)?;
            Ok(Command::Raise {
                level: u32::try_from(level).expect("bounded by one"),
            })
        }
        7 => Ok(Command::EndStream {
            producer: ProducerId::take(input)?,
            last: take_number(input, "sequence")?,
        }),
        8 => Ok(Command::Share {
            shares: Shares::take(input)?,
        }),
        9 => Ok(Command::SetBack {
            to: Time::take(input)?,
        }),
        10 => Ok(Command::Sessions {
            stamp: take_stamp(input)?,
            changes: take_changes(input)?,
        }),
        11 => Ok(Command::Cut {
            secret: take_fixed_16(input, "secret")?,
            places: take_places(input)?,
        }),
        found => Err(DecodeError::Variant {
            what: "command",
            found,
        }),
    })
}

/// About how many bytes `command` takes: one allocation in most cases.
fn capacity(command: &Command) -> usize {
    match command {
        Command::Publish { publications, .. } | Command::PublishFrom { publications, .. } => {
            publish::capacity(publications)
        }
        Command::Delete { channel, .. } => PART_BYTES + channel.as_str().len(),
        Command::Configure { .. } | Command::Share { .. } => PART_BYTES,
        Command::Tick => 1,
        Command::Sessions { changes, .. } => PART_BYTES * (1 + changes.len()),
        Command::Raise { .. } | Command::EndStream { .. } | Command::SetBack { .. } => 32,
        Command::Cut { .. } => PART_BYTES,
    }
}

fn take_changes(input: &mut Bytes) -> Result<Vec<OfSession>, DecodeError> {
    let count = count_changes(input)?;
    // A change takes several times its bytes, and a list that grows is copied.
    let mut changes = Vec::with_capacity(count.min(input.len() / size_of::<SessionId>()));
    for _ in 0..count {
        changes.push((SessionId::take(input)?, SessionChange::take(input)?));
    }
    Ok(changes)
}

/// Reads them and keeps none.
fn pass_changes(input: &mut Bytes) -> Result<Vec<OfSession>, DecodeError> {
    for _ in 0..count_changes(input)? {
        SessionId::take(input)?;
        pass_change(input)?;
    }
    Ok(Vec::new())
}

fn count_changes(input: &mut Bytes) -> Result<usize, DecodeError> {
    take_bounded(input, "changes of sessions", limits::SESSION_CHANGES_MAX)
}

pub(super) fn put_stamp(stamp: &Stamp, out: &mut BytesMut) {
    let Stamp {
        producer,
        sequence,
        previous,
        origin,
    } = stamp;
    producer.put(out);
    sequence.put(out);
    previous.put(out);
    match origin {
        Origin::Node => 1_u8.put(out),
        Origin::Client { submission } => {
            2_u8.put(out);
            out.put_u64_le(*submission);
        }
    }
}

pub(super) fn take_stamp(input: &mut impl Buf) -> Result<Stamp, DecodeError> {
    Ok(Stamp {
        producer: take_producer(input)?,
        sequence: take_number(input, "sequence")?,
        previous: match take_flag(input, "option")? {
            true => Some(take_number(input, "u64")?),
            false => None,
        },
        origin: match take_byte(input, "origin")? {
            1 => Origin::Node,
            2 => Origin::Client {
                submission: take_fixed(input, "submission")?,
            },
            found => {
                return Err(DecodeError::Variant {
                    what: "origin",
                    found,
                });
            }
        },
    })
}

impl Codec for IdempotencyKey {
    fn put(&self, out: &mut BytesMut) {
        let Self { scope, key } = self;
        scope.put(out);
        key.put(out);
    }

    fn take(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self {
            scope: take_text(input, "key scope", limits::SCOPE_BYTES_MAX)?,
            key: take_text(input, "key", limits::KEY_BYTES_MAX)?,
        })
    }
}
