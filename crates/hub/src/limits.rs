//! Every bound of a hub that is not a setting, with its unit.

use std::time::Duration;

use halley_shard::limits::BATCH_BYTES_MAX;

/// Interests that nobody reads any more and that a shard's copy still follows, to save the next reader the
/// fetching; beyond, the one idle longest goes.
pub(crate) const LINGERING_MAX: usize = 10_000;
/// Interests that wait to be given up until they are answered; beyond, as when an upstream is away for
/// long, the copy follows anew and forgets them.
pub(crate) const LEAVING_MAX: usize = 10_000;
/// Gaps that one channel's history can have before its events: what was trimmed, and that its name was used again.
pub(crate) const HISTORY_GAPS_MAX: usize = 2;
/// Events looked at to find how far a cursor may move without giving anything.
pub(crate) const CURSOR_SCAN_MAX: usize = 1_000;
/// Events of an interest whose revisions are remembered, of each burst the first one, so that a reader which had
/// been caught up is known to have been so right up to it.
pub(crate) const TOUCHES_MAX: usize = 16;
/// The newest events of a shard that are kept with their frames, whatever is retained: enough for whoever takes seconds to be
/// served.
pub(crate) const LIVE_EVENTS_MAX: usize = 32_768;
/// Bytes of these, as retention counts them. Each transport in use takes about twice as much again.
pub(crate) const LIVE_BYTES_MAX: u64 = 4 * 1024 * 1024;
/// How long they are kept at least, if they are not too many; at most twice as long.
pub(crate) const LIVE_FOR: Duration = Duration::from_secs(15);
/// So many of those that are too old go at a time.
pub(crate) const LIVE_AGED_MAX: usize = 1_000;
/// Names looked at and events dropped at a time, for interests that were given up, and as many for new ones; a window goes whole.
pub(crate) const SWEPT_MAX: usize = 2_048;
/// The soonest that a copy is looked through again for what is too old.
pub(crate) const TURN_MIN: Duration = Duration::from_millis(1);
/// Readers of one interest that are woken at a time: others that are ready wait behind so many writes, not behind all.
pub(crate) const WAVE_READERS: usize = 16;
/// Where readers wake each other and none has had its answer for so long, all are woken.
pub(crate) const WAVE_PATIENCE: Duration = Duration::from_millis(50);
/// Forms of one piece of news that are kept though not all readers share them.
pub(crate) const FORMS_MAX: usize = 32;
/// The first wait before following anew; doubles with every failure.
pub(crate) const BACKOFF_MIN: Duration = Duration::from_millis(50);
/// The longest wait before following anew.
pub(crate) const BACKOFF_MAX: Duration = Duration::from_secs(2);
/// This part of the patience with a reader ahead of this node is kept for asking the leader.
pub(crate) const ASKING_PART: u32 = 10;
/// The soonest that a reader which does not wait is asked back.
pub(crate) const NEXT_MIN: Duration = Duration::from_millis(500);
/// The latest.
pub(crate) const NEXT_MAX: Duration = Duration::from_secs(60);
/// When, of a channel whose events do not show how often they come.
pub(crate) const NEXT_UNKNOWN: Duration = Duration::from_secs(15);
/// Newest events that show it.
pub(crate) const RHYTHM_EVENTS: usize = 9;
/// Newest events of all channels that are looked at for those of a pattern.
pub(crate) const RHYTHM_SCAN_MAX: usize = 256;

const _: () = assert!(BACKOFF_MIN.as_millis() < BACKOFF_MAX.as_millis());
const _: () = assert!(ASKING_PART >= 2);
const _: () = assert!(LIVE_BYTES_MAX >= 4 * BATCH_BYTES_MAX as u64);
