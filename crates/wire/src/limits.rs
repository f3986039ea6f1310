//! Bounds of what clients send, with their units; docs/errors.md, Limits, lists them for users.

use halley_shard::limits as shard;

/// Bytes of a cursor.
pub const CURSOR_BYTES_MAX: usize = 1_024;
/// The longest that a node gives out has fewer.
pub const CURSOR_BYTES_LEAST: usize = 512;
/// Bytes of a publish body.
pub const BODY_BYTES_MAX: usize = 1024 * 1024;
/// Nesting of JSON.
pub const JSON_DEPTH_MAX: usize = 128;
/// Seconds that a poll may be held.
pub const WAIT_SECONDS_MAX: u64 = 120;
/// Seconds that a poll is held by default.
pub const WAIT_SECONDS_DEFAULT: u64 = 25;
/// Events of one poll answer by default.
pub const LIMIT_DEFAULT: usize = 100;
/// Bytes of a callback's name.
pub const CALLBACK_BYTES_MAX: usize = 64;
/// Bytes of what a script-tag poll wants echoed.
pub const SEQ_BYTES_MAX: usize = 64;
/// Bytes of an origin: scheme, a host name (RFC 1035, 2.3.4), port.
pub const ORIGIN_BYTES_MAX: usize = 8 + 255 + 6;
/// Bytes of a WebSocket message.
pub const MESSAGE_BYTES_MAX: usize = 1024 * 1024;
/// Pings of a WebSocket, one a quiet keep-alive time, that may stay without any answer.
pub const SOCKET_QUIET_MAX: u32 = 3;
/// Bytes of padding.
pub const PADDING_BYTES_MAX: usize = 4_096;

/// What an operator may set of them: how much clients may send and ask for at a time. What every node of a cluster must be able
/// to read has its ceiling in the contract's own limits.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Bytes of an event's payload.
    pub payload_bytes: usize,
    /// Bytes of a publish body, or of a request by gRPC.
    pub body_bytes: usize,
    /// Events of one batch.
    pub batch_events: usize,
    /// Events of one answer that a reader may ask for.
    pub answer_events: usize,
    /// Bytes of one answer; at least one event is always given.
    pub answer_bytes: usize,
    /// Channels of one subscription.
    pub channels: usize,
    /// Patterns of one subscription.
    pub patterns: usize,
    /// Subscriptions of one WebSocket.
    pub socket_subscriptions: usize,
    /// Bytes of a WebSocket message.
    pub message_bytes: usize,
    /// Bytes of an event's type.
    pub type_bytes: usize,
    /// Bytes of an event's id.
    pub id_bytes: usize,
    /// Headers of an event.
    pub headers: usize,
    /// Their bytes, names and values together.
    pub header_bytes: usize,
    /// Bytes of an idempotency key.
    pub key_bytes: usize,
    /// Bytes of a callback's name.
    pub callback_bytes: usize,
    /// Bytes of a cursor.
    pub cursor_bytes: usize,
}

impl Limits {
    /// Those of the public contract.
    pub const CONTRACT: Self = Self {
        payload_bytes: shard::PAYLOAD_BYTES_DEFAULT,
        body_bytes: BODY_BYTES_MAX,
        batch_events: shard::BATCH_EVENTS_MAX,
        answer_events: shard::ANSWER_EVENTS_MAX,
        answer_bytes: shard::ANSWER_BYTES_MAX,
        channels: shard::SUBSCRIPTION_CHANNELS_MAX,
        patterns: shard::SUBSCRIPTION_PATTERNS_MAX,
        socket_subscriptions: 128,
        message_bytes: MESSAGE_BYTES_MAX,
        type_bytes: shard::TYPE_BYTES_MAX,
        id_bytes: shard::ID_BYTES_MAX,
        headers: shard::HEADERS_MAX,
        header_bytes: shard::HEADER_BYTES_MAX,
        key_bytes: shard::KEY_BYTES_MAX,
        callback_bytes: CALLBACK_BYTES_MAX,
        cursor_bytes: CURSOR_BYTES_MAX,
    };
}

impl Default for Limits {
    fn default() -> Self {
        Self::CONTRACT
    }
}
