//! Bytes of a log's error, for a transport that has no words of its own for it.

use bytes::Bytes;
use halley_shard::codec::Codec;

use crate::{
    LogError,
    follow::{MessageError, message},
};

/// What may be full, by the names under which it passes between nodes.
const FULL: [&str; 6] = [
    "the log",
    "proposals",
    "requests in flight",
    "connections",
    "the disk",
    LogError::UNSENT,
];

impl LogError {
    /// What is full where a command has waited too long to be sent to an upstream.
    pub const UNSENT: &'static str = "milliseconds in the queue to the upstream";
    /// What is full where no more publishes may wait for a leader. Other nodes are not told so: they may find one elsewhere.
    pub const LEADERLESS: &'static str = "bytes that wait for a leader";
    /// What is full where a stream's publish has spent its time behind earlier ones. Only its client is told so.
    pub const HELD_BACK: &'static str = "milliseconds behind earlier publishes of its stream";

    /// Whether there was no room for what is on its way to a shard; there is some as soon as others are answered.
    #[must_use]
    pub fn is_of_the_moment(&self) -> bool {
        let what = match self {
            Self::Overloaded { what, .. } => *what,
            _ => return false,
        };
        matches!(
            what,
            "proposals" | "requests in flight" | Self::UNSENT | Self::LEADERLESS | Self::HELD_BACK
        )
    }

    /// Its bytes, for another node.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let mut out = message::begin();
        match self {
            // Earlier releases know the first one only; what tells them apart comes beside it.
            Self::NoLeader { shard } | Self::NoMajority { shard } => {
                0_u8.put(&mut out);
                shard.put(&mut out);
            }
            Self::Overloaded { what, value, limit } => {
                1_u8.put(&mut out);
                (*what).to_owned().put(&mut out);
                value.put(&mut out);
                limit.put(&mut out);
            }
            Self::UnknownOutcome => 2_u8.put(&mut out),
            Self::Behind { wanted, head } => {
                3_u8.put(&mut out);
                wanted.put(&mut out);
                head.put(&mut out);
            }
            Self::Unreadable(why) => {
                4_u8.put(&mut out);
                why.put(&mut out);
            }
            Self::Draining => 5_u8.put(&mut out),
        }
        out.freeze()
    }

    /// The error that `bytes` hold.
    ///
    /// # Errors
    /// [`MessageError`] when they hold none.
    pub fn decode(bytes: &Bytes) -> Result<Self, MessageError> {
        let mut input = message::open(bytes)?;
        let error = match u8::take(&mut input)? {
            0 => Self::NoLeader {
                shard: Codec::take(&mut input)?,
            },
            1 => {
                let named = String::take(&mut input)?;
                let known = FULL.into_iter().find(|what| *what == named);
                let (value, limit) = (u64::take(&mut input)?, u64::take(&mut input)?);
                Self::Overloaded {
                    what: known.unwrap_or(FULL[0]),
                    value,
                    limit,
                }
            }
            2 => Self::UnknownOutcome,
            3 => Self::Behind {
                wanted: Codec::take(&mut input)?,
                head: Codec::take(&mut input)?,
            },
            4 => Self::Unreadable(Codec::take(&mut input)?),
            5 => Self::Draining,
            kind => return Err(MessageError::Kind(kind)),
        };
        message::end(error, &input)
    }
}
