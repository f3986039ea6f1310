//! Bounds, with their units.

use std::time::Duration;

/// How long the log may take to remember what a client asks.
pub(crate) const CHANGE_TIME: Duration = Duration::from_secs(8);
/// How long a question to this node's own copy of the log may take.
pub(crate) const READ_TIME: Duration = Duration::from_secs(2);
/// For how long a publish waits to learn whether its session is over.
pub(crate) const GLANCE_TIME: Duration = Duration::from_millis(500);
/// For how long a session that has ended may still publish, in milliseconds.
pub(crate) const PARTING_MS: u64 = 10_000;
/// For how long whoever subscribes waits for a shard's next leader, and one question more: CometD's clients wait for 10 s.
pub(crate) const LEADER_TIME: Duration = Duration::from_secs(4);
/// How often at most it is looked for changes of the sessions that somebody waits for.
pub(crate) const WATCH_EVERY: Duration = Duration::from_millis(100);
/// A copy of the log that is behind for so many looks in a row has another history.
pub(crate) const BEHIND_MAX: u32 = 100;
/// How long a node that starts may take to learn that there are sessions.
pub(crate) const STARTED_WITHIN: Duration = Duration::from_secs(5);
/// A client that confirms events has gone if it does not ask again within this time, and any member leaves its cohort then.
pub(crate) const GONE_AFTER: Duration = Duration::from_secs(1);
/// How long a node knows up to where there was nothing for a client that confirms nothing, until that asks again.
pub(crate) const QUIET_TIME: Duration = Duration::from_secs(60);
/// Where such a client is the log is told again after so long, in milliseconds, if it gets on.
pub(crate) const NOTED_EVERY_MS: u64 = 30_000;
/// Those who have gone that are noted at a time: other changes wait in the same queue.
pub(crate) const GONE_NOTED_MAX: usize = 500;
/// Clients of one shard of which a node knows where they were when they were answered last.
pub(crate) const ANSWERED_MAX: usize = 65_536;
/// Seats of one shard's sessions for which there stays room when all have gone.
pub(crate) const SEATS_KEPT: usize = 1_024;
/// Changes of one shard's sessions that wait for the log: so many whose outcome is waited for, and as many others.
pub(crate) const CHANGES_MAX: usize = 10_000;
/// Bytes of changes from which on a command takes no more.
pub(crate) const CHANGES_BYTES: usize = 256 * 1024;
/// Revisions that the remembered place of a quiet client may lie behind the log: reading them again takes no time.
pub(crate) const LAG_MAX: u64 = 10_000;
/// After an error it is tried again in so long.
pub(crate) const AGAIN: Duration = Duration::from_millis(200);
/// Clocks that differ by fewer milliseconds order the requests of a client that pauses for twice as long after a failure.
pub(crate) const CLOCKS_APART_MS: u64 = 50;
/// Places come by themselves, or are looked at again after so long.
pub(crate) const LOOK_EVERY: Duration = Duration::from_millis(5);
/// A batch has arrived once its client has waited for the next one for so long.
pub(crate) const SETTLED: Duration = Duration::from_secs(1);
/// How long nodes go on with a cut once there is a newer one.
pub(crate) const CUT_TIME: Duration = Duration::from_secs(10 * 60);
/// Time between two cuts that a node asks for.
pub(crate) const CUT_EVERY: Duration = Duration::from_millis(50);
/// From so many shards on a shard can pass the reach of a cut within [`CUT_EVERY`], and answers share their cuts.
pub(crate) const CUTS_SHARED_FROM: usize = 3;
/// Shared cuts that an answer outside a cohort waits for, before it asks for its own.
pub(crate) const CUTS_AWAITED_MAX: u8 = 3;
/// Cuts that a node knows: sessions that are far apart need one each.
pub(crate) const CUTS_KNOWN: usize = 256;
/// A cohort with room for more members than this ends when few are left, which gives its memory back.
pub(crate) const COHORT_PLACES_KEPT: usize = 1_024;
/// Few: less than one in so many.
pub(crate) const COHORT_PLACES_USED: usize = 8;

const _: () = assert!(
    CUT_TIME.as_millis() as u64 + halley_shard::limits::SESSION_MS < halley_shard::limits::CUT_MS
);
