//! Sessions, their changes and outcomes, and cuts.

use std::sync::Arc;

use bytes::{Buf as _, BufMut, Bytes, BytesMut};

use super::{
    Codec, DecodeError,
    pieces::Pieces,
    primitive::{
        borrow_text, put_bytes, put_number, reserve, take_bounded, take_byte, take_bytes,
        take_fixed, take_flag, take_number, take_text,
    },
};
use crate::{
    Common, Cut, Given, Interest, Places, Received, Revision, Session, SessionChange, SessionId,
    SessionOutcome, Subscribed, limits,
    sessions::{Sessions, Touched},
};

const INTERESTS_MAX: usize = limits::SUBSCRIPTION_CHANNELS_MAX + limits::SUBSCRIPTION_PATTERNS_MAX;
/// Places of a batch, which may have one more than there are shards.
const GIVEN_PLACES_MAX: usize = limits::SHARDS_MAX as usize + 1;
/// The variant of [`SessionChange::Give`].
const GIVE: u8 = 5;

pub(super) fn put_fixed_16(bytes: &[u8; 16], out: &mut BytesMut) {
    out.put_slice(bytes);
}

pub(super) fn take_fixed_16(
    input: &mut Bytes,
    what: &'static str,
) -> Result<[u8; 16], DecodeError> {
    let (low, high) = (take_fixed(input, what)?, take_fixed(input, what)?);
    Ok((u128::from(low) | u128::from(high) << 64).to_le_bytes())
}

impl Codec for SessionId {
    fn put(&self, out: &mut BytesMut) {
        put_fixed_16(&self.0, out);
    }

    fn take(input: &mut Bytes) -> Result<Self, DecodeError> {
        take_fixed_16(input, "session").map(Self)
    }
}

/// Places of all shards.
pub(super) fn take_places(input: &mut Bytes) -> Result<Places, DecodeError> {
    take_list(input, "places", usize::from(limits::SHARDS_MAX))
}

/// The same of a batch.
fn take_given(input: &mut Bytes) -> Result<Places, DecodeError> {
    take_list(input, "places", GIVEN_PLACES_MAX)
}

fn take_list<T: Codec>(
    input: &mut Bytes,
    what: &'static str,
    most: usize,
) -> Result<Vec<T>, DecodeError> {
    let count = take_bounded(input, what, most)?;
    let mut list = reserve(count, input);
    for _ in 0..count {
        list.push(T::take(input)?);
    }
    Ok(list)
}

fn take_interests(input: &mut Bytes) -> Result<Vec<Interest>, DecodeError> {
    take_list(input, "interests of a session", INTERESTS_MAX)
}

fn take_who(input: &mut Bytes) -> Result<Vec<u8>, DecodeError> {
    let who = take_bytes(input, "whose a session is", limits::SESSION_WHO_BYTES_MAX)?;
    Ok(who.to_vec())
}

impl Codec for Subscribed {
    fn put(&self, out: &mut BytesMut) {
        let Self {
            interest,
            revision,
            starts,
        } = self;
        interest.put(out);
        revision.put(out);
        starts.put(out);
    }

    fn take(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self {
            interest: Interest::take(input)?,
            revision: Revision::take(input)?,
            starts: take_places(input)?,
        })
    }
}

impl Codec for Received {
    fn put(&self, out: &mut BytesMut) {
        let Self { revision, node_ms } = self;
        revision.put(out);
        node_ms.put(out);
    }

    fn take(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self {
            revision: Revision::take(input)?,
            node_ms: take_number(input, "received")?,
        })
    }
}

impl Codec for Given {
    fn put(&self, out: &mut BytesMut) {
        let Self {
            request,
            received,
            from,
            to,
        } = self;
        request.put(out);
        received.put(out);
        from.put(out);
        to.put(out);
    }

    fn take(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self {
            request: take_text(input, "request", limits::REQUEST_BYTES_MAX)?,
            received: Received::take(input)?,
            from: take_given(input)?,
            to: take_given(input)?,
        })
    }
}

impl Codec for SessionChange {
    fn put(&self, out: &mut BytesMut) {
        match self {
            Self::Touch => 1_u8.put(out),
            Self::Identify { who } => {
                2_u8.put(out);
                put_bytes(who, out);
            }
            Self::Attach { interests, starts } => {
                3_u8.put(out);
                interests.put(out);
                starts.put(out);
            }
            Self::Detach { interests } => {
                4_u8.put(out);
                interests.put(out);
            }
            Self::Give { given, after } => {
                GIVE.put(out);
                given.put(out);
                after.put(out);
            }
            Self::Settle { received } => {
                6_u8.put(out);
                received.put(out);
            }
            Self::Hold => 7_u8.put(out),
            Self::End => 8_u8.put(out),
        }
    }

    fn take(input: &mut Bytes) -> Result<Self, DecodeError> {
        const WHAT: &str = "change of a session";
        Ok(match take_byte(input, WHAT)? {
            1 => Self::Touch,
            2 => Self::Identify {
                who: take_who(input)?,
            },
            3 => Self::Attach {
                interests: take_interests(input)?,
                starts: take_places(input)?,
            },
            4 => Self::Detach {
                interests: take_interests(input)?,
            },
            GIVE => Self::Give {
                given: Given::take(input)?,
                after: Received::take(input)?,
            },
            6 => Self::Settle {
                received: Received::take(input)?,
            },
            7 => Self::Hold,
            8 => Self::End,
            found => return Err(DecodeError::Variant { what: WHAT, found }),
        })
    }
}

/// Reads a change as [`SessionChange::take`] does, and keeps nothing. Most give a batch: nothing is made of those.
pub(super) fn pass_change(input: &mut Bytes) -> Result<(), DecodeError> {
    let Some((&GIVE, mut rest)) = input.split_first() else {
        return SessionChange::take(input).map(drop);
    };
    borrow_text(&mut rest, "request", limits::REQUEST_BYTES_MAX)?;
    input.advance(input.len() - rest.len());
    Received::take(input)?;
    for _from_and_to in 0..2 {
        let count = take_bounded(input, "places", GIVEN_PLACES_MAX)?;
        (0..count).try_for_each(|_| Revision::take(input).map(drop))?;
    }
    Received::take(input).map(drop)
}

impl Codec for SessionOutcome {
    fn put(&self, out: &mut BytesMut) {
        let variant: u8 = match self {
            Self::Done => 1,
            Self::Ended => 2,
            Self::Passed => 3,
            Self::TooMany => 4,
            Self::Full => 5,
        };
        variant.put(out);
    }

    fn take(input: &mut Bytes) -> Result<Self, DecodeError> {
        const WHAT: &str = "outcome of a session's change";
        Ok(match take_byte(input, WHAT)? {
            1 => Self::Done,
            2 => Self::Ended,
            3 => Self::Passed,
            4 => Self::TooMany,
            5 => Self::Full,
            found => return Err(DecodeError::Variant { what: WHAT, found }),
        })
    }
}

impl Codec for Cut {
    fn put(&self, out: &mut BytesMut) {
        let Self { number, places } = self;
        number.put(out);
        places.put(out);
    }

    fn take(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self {
            number: take_number(input, "cut")?,
            places: take_places(input)?,
        })
    }
}

impl Codec for Common {
    fn put(&self, out: &mut BytesMut) {
        let Self {
            secret,
            cut,
            passed_ms,
        } = self;
        put_fixed_16(secret, out);
        cut.put(out);
        passed_ms.put(out);
    }

    fn take(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self {
            secret: take_fixed_16(input, "secret")?,
            cut: Codec::take(input)?,
            passed_ms: take_number(input, "passed time")?,
        })
    }
}

/// A session as it is read by other nodes: without when it was heard of.
impl Codec for Session {
    fn put(&self, out: &mut BytesMut) {
        let Self {
            id,
            subscriptions,
            given,
            holds,
            who,
            ended,
            revision,
            touched: _,
        } = self;
        id.put(out);
        subscriptions.put(out);
        given.put(out);
        holds.put(out);
        put_bytes(who, out);
        ended.put(out);
        revision.put(out);
    }

    fn take(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self {
            id: SessionId::take(input)?,
            subscriptions: take_list(input, "subscriptions of a session", INTERESTS_MAX)?,
            given: Codec::take(input)?,
            holds: take_flag(input, "holds")?,
            who: take_who(input)?,
            ended: take_flag(input, "ended")?,
            revision: Revision::take(input)?,
            touched: Touched::default(),
        })
    }
}

/// What stands before the sessions of a snapshot.
pub(super) fn put_sessions(sessions: &Sessions, out: &mut BytesMut) {
    sessions.served_ms.put(out);
    sessions.secret.is_some().put(out);
    if let Some(secret) = &sessions.secret {
        put_fixed_16(secret, out);
    }
    put_number(sessions.cuts.len() as u64, out);
    for (number, (made, places)) in sessions.cuts.after(0) {
        put_number(number, out);
        put_number(*made, out);
        places.put(out);
    }
    put_number(sessions.turns, out);
    put_number(sessions.all.len() as u64, out);
}

/// One session of a snapshot.
pub(super) fn put_session(session: &Session, out: &mut BytesMut) {
    put_number(session.touched.turn, out);
    put_number(session.touched.served_ms, out);
    session.put(out);
}

/// Reads all of them back.
pub(super) fn take_sessions(
    input: &mut Pieces<'_>,
    sessions: &mut Sessions,
) -> Result<(), DecodeError> {
    sessions.served_ms = next_number(input, "served time")?;
    if input.take(|input| take_flag(input, "secret"))? {
        sessions.secret = Some(input.take(|input| take_fixed_16(input, "secret"))?);
    }
    let mut last = 0;
    for _ in 0..input.count("cuts")? {
        let number = rising(&mut last, input, "cut")?;
        let made = next_number(input, "served time of a cut")?;
        ensure(made <= sessions.served_ms, "served time of a cut")?;
        sessions
            .cuts
            .insert(number, (made, input.take(take_places)?));
    }
    sessions.turns = next_number(input, "turns")?;
    last = 0;
    for _ in 0..input.count("sessions")? {
        let turn = rising(&mut last, input, "turn")?;
        let served_ms = next_number(input, "served time of a session")?;
        let mut session = input.take(Session::take)?;
        session.touched = Touched { turn, served_ms };
        if turn > sessions.turns
            || served_ms > sessions.served_ms
            || sessions.all.get(session.id.hash64(), &session.id).is_some()
        {
            return Err(DecodeError::Inconsistent { what: "session" });
        }
        sessions.put(Arc::new(session));
    }
    Ok(())
}

fn ensure(holds: bool, what: &'static str) -> Result<(), DecodeError> {
    match holds {
        true => Ok(()),
        false => Err(DecodeError::Inconsistent { what }),
    }
}

fn next_number(input: &mut Pieces<'_>, what: &'static str) -> Result<u64, DecodeError> {
    input.take(|input| take_number(input, what))
}

fn rising(last: &mut u64, input: &mut Pieces<'_>, what: &'static str) -> Result<u64, DecodeError> {
    let number = next_number(input, what)?;
    if number <= *last {
        return Err(DecodeError::Inconsistent { what });
    }
    *last = number;
    Ok(number)
}
