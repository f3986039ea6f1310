//! Bounds that are no settings, with their units.

use std::time::Duration;

use halley_shard::{
    Budget,
    limits::{ANSWER_BYTES_MAX, ANSWER_EVENTS_MAX, DEDUPE_MS, SUBSCRIPTION_CHANNELS_MAX},
};
use halley_wire::limits::Limits;

/// Bytes that one reading of a stream may take: about what a socket swallows at once.
pub(crate) const STREAM_BYTES: usize = 64 * 1024;
/// Events that one reading of a stream may take.
pub(crate) const STREAM_ITEMS: usize = 512;
/// Gaps that a poll's answer may have beside as many events as were asked for: two of each channel.
pub(crate) const ANSWER_GAPS_MAX: usize = 2 * SUBSCRIPTION_CHANNELS_MAX;
/// Events looked at by one reading, those of other channels included.
pub(crate) const SCANNED_MAX: usize = 10_000;
/// Bytes that hyper may hold of one connection, either way. Above a request head's own limit, so that heads
/// moderately too long are still read and get a problem of ours.
pub(crate) const CONNECTION_BUFFER_BYTES: usize = 128 * 1024;
/// How long an answer waits for a body that it did not need, so that its connection can go on.
pub(crate) const UNREAD_BODY_TIME: Duration = Duration::from_millis(50);
/// Bytes that an HTTP/2 stream may send before they are read.
pub(crate) const STREAM_WINDOW_BYTES: u32 = 256 * 1024;
/// The same of all streams of a connection together: one that is not read leaves room for others.
pub(crate) const CONNECTION_WINDOW_BYTES: u32 = 4 * 1024 * 1024;
/// An answer over HTTP/2 is given in pieces of so many bytes, so that one of which nothing is taken is noticed.
pub(crate) const PIECE_BYTES: usize = 16 * 1024;
/// Requests at a time on one HTTP/2 connection.
pub(crate) const STREAMS_MAX: u32 = 250;
/// Streams of an HTTP/2 connection that may be reset before they were taken up; more end the connection.
pub(crate) const RESETS_MAX: usize = 64;
/// Time between pings of an HTTP/2 connection, and time for their answer.
pub(crate) const H2_PING: Duration = Duration::from_secs(30);
/// Whoever has been connected for this long and said nothing makes room for others.
pub(crate) const SPEAKS_SOON: Duration = Duration::from_secs(1);
/// Whoever has closed his own half may still read an answer that comes within this.
pub(crate) const HALF_CLOSED_TIME: Duration = Duration::from_secs(2);
/// How long an HTTP/2 connection lasts of a client that is told why it is not served.
pub(crate) const REFUSED_TIME: Duration = Duration::from_secs(1);
/// After the last answer a client is read on until it has said nothing for so long, so that it sees that answer.
pub(crate) const LINGER_TIME: Duration = Duration::from_secs(2);
/// The same in all, for one that goes on.
pub(crate) const LINGER_TIME_MAX: Duration = Duration::from_secs(30);
/// Bytes of the same.
pub(crate) const LINGER_BYTES_MAX: usize = 64 * 1024 * 1024;
/// How much longer than the limit for whoever takes nothing a connection may stand still before the system ends it: so who
/// merely stalls is told first.
pub(crate) const VANISHED_AFTER_STALL: Duration = Duration::from_secs(30);
/// How long a poll that brought no cursor waits for its channels to be known here, whatever its `wait`.
pub(crate) const HOLDING_TIME: Duration = Duration::from_secs(2);
/// Seconds that a refused client is told to wait: 1 to this, drawn for each.
pub(crate) const RETRY_AFTER_SECONDS_MAX: u64 = 5;
/// Milliseconds before an EventSource reconnects: from, and how much is drawn on top for each, at least and at most up to
/// [`BACK_AT_ONCE`].
const RETRY_MS: (u64, usize, usize) = (100, 100, 800);
/// Connections that come back together within that; for each time as many more it takes a second longer, so that others can
/// accept them.
const BACK_AT_ONCE: usize = 10_000;

/// When an EventSource of a node with so many connections reconnects, should that node die.
pub(crate) fn retry_range(connections: usize) -> (u64, u64) {
    let (from, least, most) = RETRY_MS;
    let usual = most * connections.min(BACK_AT_ONCE) / BACK_AT_ONCE;
    let beyond = connections.saturating_sub(BACK_AT_ONCE) * 1_000 / BACK_AT_ONCE;
    (from, (usual.max(least) + beyond) as u64)
}

/// The same for a reader whose stream is as old as may be: nothing is amiss.
pub(crate) const RETRY_SOON_MS: (u64, u64) = (100, 400);
/// The same when a whole node's streams end together.
pub(crate) const RETRY_LATER_MS: (u64, u64) = (1_000, 4_000);
/// So long before its right to read ends, a session's request is answered: the next one may show a newer token.
pub(crate) const RENEWAL_TIME: Duration = Duration::from_secs(5);
/// Milliseconds that a script-tag poll is held: from, and how much is drawn on top for each. The classic client gives one up
/// after 45 s and begins another.
pub(crate) const SCRIPT_WAIT_MS: (u64, u64) = (60_000, 5_000);
/// Messages of one WebSocket that wait for what was asked before.
pub(crate) const SOCKET_WAITING_MAX: usize = 1_024;
/// Bytes of these; the last one may go beyond.
pub(crate) const SOCKET_WAITING_BYTES: usize = 1024 * 1024;
/// With more nothing is read, for so long at most: then it is, and refused.
pub(crate) const SOCKET_FULL_TIME: Duration = Duration::from_secs(5);
/// Publishes of one WebSocket that are stored together.
pub(crate) const SOCKET_BATCH_MAX: usize = 128;
/// Bytes of their messages; a single one may have more.
pub(crate) const SOCKET_BATCH_BYTES: usize = 64 * 1024;
/// How long a publish with a key may wait on a WebSocket: half of the time for which keys are remembered.
pub(crate) const SOCKET_KEY_WAITS_MAX: Duration = Duration::from_millis(DEDUPE_MS / 2);
/// How long the client of a WebSocket that ends, or whose node does, may take over an answer: what it has published is not to wait for it.
pub(crate) const SOCKET_LAST_WRITE_TIME: Duration = Duration::from_secs(1);
/// Bytes that are read of a WebSocket at a time.
pub(crate) const SOCKET_BUFFER_BYTES: usize = 4 * 1024;
/// The largest message that is written through the buffer which a WebSocket keeps.
pub(crate) const SOCKET_KEPT_BYTES: usize = 2 * 1024;
/// The same of one with CometD's or Faye's client, which says little at a time, and keeps them.
pub(crate) const BAYEUX_BUFFER_BYTES: usize = 1024;
/// Bytes of a message that is read of such a client, if only to be refused.
pub(crate) const BAYEUX_MESSAGE_BYTES: usize = 4 * 1024 * 1024;
/// Bytes that a frame begins with: browsers of its time show nothing of less.
pub(crate) const FRAME_PADDING_BYTES: usize = 2_048;
/// Bytes after which a frame is asked to load again: its document only grows.
pub(crate) const FRAME_BYTES_MAX: usize = 4 * 1024 * 1024;

/// Bytes of what a reader of a stream says that are read, and discarded, at a time.
pub(crate) const DISCARDED_BYTES: usize = 512;
/// Members of a cohort from which on another one begins, as long as there are fewer than workers: these share a channel that
/// many read.
pub(crate) const COHORT_MEMBERS: usize = 4_096;
/// How long a cohort may write before others have their turn.
pub(crate) const SLICE_TIME: Duration = Duration::from_micros(200);
/// Before it writes to all, a cohort pauses for this part of the time that it took last, so that what is published together
/// goes out in one write.
pub(crate) const PAUSE_PART: u32 = 32;
/// The same after a frame of several events.
pub(crate) const PAUSE_PART_OF_MANY: u32 = 12;
/// It pauses again while more comes, so many times at most.
pub(crate) const PAUSES_MAX: usize = 4;
/// Shorter pauses are none: timers have steps of a millisecond.
pub(crate) const PAUSE_MIN: Duration = Duration::from_millis(1);
/// How long what has changed about tokens is gathered, before every stream is woken for it.
pub(crate) const CHANGES_GATHERED: Duration = Duration::from_millis(500);
/// How often a quiet cohort asks which of its clients have gone, at most.
pub(crate) const LOOK_EVERY: Duration = Duration::from_secs(1);
/// A large one takes its time: so much for each member, a few hundred times of what asking costs.
pub(crate) const LOOK_FOR_EACH: Duration = Duration::from_micros(50);
/// Members asked before others have their turn.
pub(crate) const LOOKED_AT: usize = 512;
/// Only streams that were told something so lately join a cohort: its signs of life come in time for them.
pub(crate) const SPOKE_LATELY: Duration = Duration::from_secs(1);
/// How long a stream that left a cohort, mostly for being slow, stays by itself.
pub(crate) const ALONE_TIME: Duration = Duration::from_secs(10);
/// Requests that wait for the same, from which on their sessions become a cohort: that takes two descriptors.
pub(crate) const SESSIONS_TOGETHER_FROM: usize = 16;
/// Such a cohort ends that has had no more members than this, for so long.
pub(crate) const SESSIONS_FEW: usize = 7;
pub(crate) const SESSIONS_FEW_TIME: Duration = Duration::from_secs(30);
/// How long it waits for the log before those go on by themselves who need not wait.
pub(crate) const STUCK_TIME: Duration = Duration::from_secs(1);
/// Requests for which a session's connection stays by itself that left a cohort for asking otherwise, or for being slow.
pub(crate) const ALONE_REQUESTS: u8 = 8;
/// How often a request that is ahead of such a cohort is looked at: a node hears within 50 ms how far the log is.
pub(crate) const AHEAD_LOOK: Duration = Duration::from_millis(10);
/// After so many looks it goes on by itself.
pub(crate) const AHEAD_LOOKS: u8 = 20;
/// Connections that join or leave such a cohort before others have their turn.
pub(crate) const MOVED_AT: usize = 32;
/// Bytes of a request that such a cohort reads: a browser's with its cookies, and a token.
pub(crate) const REQUEST_BYTES: usize = 4 * 1024;
/// It makes so many answers before it writes them: what runs between two calls of the kernel finds the processor's caches cold.
pub(crate) const ANSWERS_TOGETHER: usize = 8;
/// Bytes of such answers after which it makes no more, and of requests that it reads before it looks at them.
pub(crate) const TOGETHER_BYTES: usize = 16 * 1024;
/// For how long it reads no requests while members wait for events that are there.
pub(crate) const ANSWERS_FIRST_TIME: Duration = Duration::from_millis(200);
/// For so many of them it stops reading those that have come.
pub(crate) const ANSWERS_FIRST_FROM: usize = 4_096;
/// While it expects so many requests, it reads them together.
pub(crate) const GATHERED_FROM: usize = 16;
/// For how long they gather then, unless an event comes.
pub(crate) const GATHERED_FOR: Duration = Duration::from_millis(2);

/// What CometD's client in Java takes at a time, by WebSocket and by a long poll: with more it fails, and asks for the same again.
const COMETD_BYTES: [usize; 2] = [64 * 1024, 1024 * 1024];
/// Events of one answer to it, and their bytes.
const BAYEUX_SOCKET: (usize, usize) = (100, 32 * 1024);
const BAYEUX_POLL: (usize, usize) = (ANSWER_EVENTS_MAX, 700 * 1024);
/// What an event takes there beyond what it counts: the longest name of a channel, its offset, the mark of one that comes again.
const BAYEUX_AROUND_BYTES: usize = 290;
/// What stands around all of them.
const BAYEUX_ANSWER_BYTES: usize = 2 * 1024;

const fn bayeux_bytes((items, bytes): (usize, usize)) -> usize {
    bytes + items * BAYEUX_AROUND_BYTES + BAYEUX_ANSWER_BYTES
}

const _: () = assert!(bayeux_bytes(BAYEUX_SOCKET) <= COMETD_BYTES[0]);
const _: () = assert!(bayeux_bytes(BAYEUX_POLL) <= COMETD_BYTES[1]);
const _: () = assert!(STREAM_BYTES <= ANSWER_BYTES_MAX);
const _: () = assert!(STREAM_WINDOW_BYTES < CONNECTION_WINDOW_BYTES);
// h2 ends a connection once its unread frames of data lack more to 256 bytes each than half the connection's window. A message
// may be one frame, and a WebSocket that is not read on must fill its own window before that.
const _: () = {
    // `{"publish":{"channel":"/a","data":1}}` behind the head of its frame.
    let smallest = 43;
    assert!(STREAM_WINDOW_BYTES / smallest * (256 - smallest) <= CONNECTION_WINDOW_BYTES / 2);
};

#[test]
fn the_more_there_are_the_longer_they_take_to_come_back() {
    assert_eq!(retry_range(1), (100, 100));
    assert_eq!(retry_range(5_000), (100, 400));
    assert_eq!(retry_range(10_000), (100, 800));
    assert_eq!(retry_range(15_000), (100, 1_300));
    assert_eq!(retry_range(30_000), (100, 2_800));
}

/// How much a stream takes at a time.
pub(crate) const STREAM_BUDGET: Budget = Budget {
    items: STREAM_ITEMS,
    bytes: STREAM_BYTES,
    scanned: SCANNED_MAX,
};

/// How much one answer takes.
pub(crate) fn answer_budget(limits: &Limits, items: usize) -> Budget {
    Budget {
        items,
        bytes: limits.answer_bytes,
        scanned: SCANNED_MAX,
    }
}

/// How much one answer to CometD's and Faye's clients takes; the next request follows at once.
pub(crate) fn bayeux_budget(limits: &Limits, on_socket: bool) -> Budget {
    let (items, bytes) = if on_socket {
        BAYEUX_SOCKET
    } else {
        BAYEUX_POLL
    };
    Budget {
        bytes: bytes.min(limits.answer_bytes),
        ..answer_budget(limits, items)
    }
}
