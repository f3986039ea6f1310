//! Feature levels: what `apply` does is switched on by a command, once every voter's program knows it.
//!
//! Invariant: a shard at [`FIRST`] behaves, and writes its snapshots, as the first release did.

/// What every program knows.
pub const FIRST: u32 = 1;
/// From here on what is remembered of publishers is shared out by client address, streams that ended in order are
/// forgotten early, and a shard whose time is ahead can be set right.
pub const SHARES: u32 = 2;
/// From here on tokens can be revoked. Shards do nothing else than before.
pub const REVOCATIONS: u32 = 3;
/// From here on there are sessions of clients that cannot hold a cursor.
pub const SESSIONS: u32 = 4;
/// From here on the cluster lets go of members that never voted and are not heard any more. Shards do nothing else than before.
pub const DISMISSALS: u32 = 5;
/// From here on places that sessions are told say whether gaps behind them are still to be told.
pub const OWED_GAPS: u32 = 5;
/// From here on the order of an event's headers is no part of the content that its idempotency key stands for.
pub const ANY_HEADER_ORDER: u32 = 6;
/// From here on a replica that stops notes where its log ends. Shards do nothing else than before.
pub const NOTED_LOG_END: u32 = 6;
/// The highest that this program knows.
pub const KNOWN: u32 = ANY_HEADER_ORDER;
