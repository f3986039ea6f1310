//! Changes of sessions that are gathered for one command, each encoded as it comes: none takes memory of its own.

use bytes::{BufMut as _, Bytes, BytesMut};

use super::{Codec as _, Form, command::put_sessions_head};
use crate::{SessionChange, SessionId, Stamp};

/// Bytes of a command before its changes, and of one change, in most cases.
const PART_BYTES: usize = 64;

/// See the module.
#[derive(Clone, Debug, Default)]
pub struct ChangeList {
    count: usize,
    bytes: BytesMut,
}

impl ChangeList {
    /// With room for so many usual ones.
    #[must_use]
    pub fn with_capacity(count: usize) -> Self {
        let bytes = BytesMut::with_capacity(PART_BYTES * count);
        Self { count: 0, bytes }
    }

    /// Adds one.
    pub fn push(&mut self, session: SessionId, change: &SessionChange) {
        session.put(&mut self.bytes);
        change.put(&mut self.bytes);
        self.count += 1;
    }

    /// Adds those of another.
    pub fn append(&mut self, other: &Self) {
        self.bytes.put_slice(&other.bytes);
        self.count += other.count;
    }

    /// How many it has.
    #[must_use]
    pub fn count(&self) -> usize {
        self.count
    }

    /// How many bytes they are.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.bytes.len()
    }

    /// Encodes [`crate::Command::Sessions`] of them.
    #[must_use]
    pub fn command(&self, stamp: &Stamp) -> Bytes {
        Form::COMMAND.encode(PART_BYTES + self.bytes.len(), |out| {
            put_sessions_head(stamp, self.count, out);
            out.put_slice(&self.bytes);
        })
    }
}

impl<'a> FromIterator<&'a (SessionId, SessionChange)> for ChangeList {
    fn from_iter<I: IntoIterator<Item = &'a (SessionId, SessionChange)>>(changes: I) -> Self {
        let mut list = Self::default();
        for (session, change) in changes {
            list.push(*session, change);
        }
        list
    }
}
