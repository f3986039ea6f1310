//! Why a WebSocket ends, and what its client is told of that (RFC 6455, 7.4).

/// See the module.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Closing {
    /// Its client went, or cannot be written to any more.
    Gone,
    /// Its client takes nothing.
    Slow,
    /// Its client has said nothing for too long.
    Silent,
    /// What came are no frames.
    Protocol,
    /// A message is binary.
    Binary,
    /// A message is no UTF-8.
    NotUtf8,
    /// A message has too many bytes.
    TooBig,
    /// A text is no Bayeux.
    NoMessages,
    /// A text has too many Bayeux messages.
    TooMany,
    /// Its client is to come back with the token that it has now.
    Outdated,
    /// A request for events cannot be answered now: its client comes back and asks again.
    Later,
    /// The node goes down.
    Drain,
    /// The socket is as old as may be.
    Recycle,
}

impl Closing {
    /// Code and reason of the frame that closes the socket; nothing where nobody would read it.
    #[must_use]
    pub fn frame(self) -> Option<(u16, &'static str)> {
        Some(match self {
            Self::Gone => return None,
            Self::Drain => (1001, "drain"),
            Self::Recycle => (1001, "recycle"),
            Self::Protocol => (1002, "protocol"),
            Self::Binary => (1003, "binary"),
            Self::NotUtf8 => (1007, "not_utf8"),
            Self::NoMessages => (1007, "no Bayeux messages"),
            Self::TooBig => (1009, "too_big"),
            Self::TooMany => (1009, "too many messages"),
            Self::Slow => (1013, "slow"),
            Self::Silent => (1013, "silent"),
            Self::Outdated => (1013, "token_expired"),
            Self::Later => (1013, "later"),
        })
    }

    /// Whether its client may still be told something.
    #[must_use]
    pub fn is_heard(self) -> bool {
        !matches!(
            self,
            Self::Gone | Self::Slow | Self::Silent | Self::Protocol
        )
    }

    /// Whether it is because of a message of its client: nothing behind that counts.
    #[must_use]
    pub fn is_for_a_message(self) -> bool {
        self.is_heard() && !matches!(self, Self::Later | Self::Drain | Self::Recycle)
    }
}
