//! Bounds of the gRPC listeners, with their units.

use std::time::Duration;

use halley_shard::limits as shard_limits;

/// Bytes of one request of the public services.
pub(crate) const REQUEST_BYTES_MAX: usize = halley_wire::limits::BODY_BYTES_MAX;
/// Bytes that are still decoded, so that a request slightly too large gets an answer that names its size.
pub(crate) const DECODED_BYTES_MAX: usize = REQUEST_BYTES_MAX + 256 * 1024;
/// Bytes of one message to another node.
pub(crate) const PEER_MESSAGE_BYTES_MAX: usize = 256 * 1024 * 1024;
/// Bytes of one message to whoever follows a shard: all that a channel keeps may be one. The most that gRPC can tell.
pub(crate) const PEER_WINDOW_MESSAGE_BYTES_MAX: usize = u32::MAX as usize;
/// Bytes of one message between replicas.
pub(crate) const RAFT_MESSAGE_BYTES_MAX: usize = 16 * 1024 * 1024;
/// The same with its protobuf around it.
pub(crate) const RAFT_FRAME_BYTES_MAX: usize = RAFT_MESSAGE_BYTES_MAX + 64;
/// Events of one page, when the request does not say.
pub(crate) const PAGE_DEFAULT: u32 = 100;
/// Events, or channels, of one page.
pub(crate) const PAGE_MAX: u32 = 1_000;
/// Publishes of one stream that are on their way; then no more are read.
pub(crate) const STREAM_IN_FLIGHT_MAX: usize = shard_limits::CLIENT_RESULTS_MAX;
/// Bytes of payloads and channel names of one stream that are on their way; then no more are read.
pub(crate) const STREAM_BYTES_MAX: usize = 4 * 1024 * 1024;
/// Publishes of a stream that go to their shard together, and are answered together: its client goes on while the others are stored.
pub(crate) const STREAM_PACKET_MAX: usize = 128;
/// Once a quota has held a stream back for so long, its shards are asked what they have of it; again so soon if they had some.
pub(crate) const STREAM_RECALL_AFTER: Duration = Duration::from_secs(1);
/// Otherwise they are asked so often: well within the minute for which they remember a stream that was closed.
pub(crate) const STREAM_RECALL_EVERY: Duration = Duration::from_secs(20);
/// A packet has one deadline; those of its publishes lie no further apart.
pub(crate) const STREAM_PACKET_SLACK: Duration = Duration::from_millis(50);
/// A stream's work stands still for once to twice this long when the other side stops reading.
pub(crate) const STAND_IN_AFTER: Duration = Duration::from_millis(100);
/// Commands of one node that are on their way in the log of another; then no more are read from it.
pub(crate) const SUBMISSIONS_MAX: usize = 16_384;
/// Bytes of another node's commands that go to the log together, unless it is a single one: what fits a replica's entry.
pub(crate) const SUBMITTED_PACKET_BYTES: usize = 256 * 1024;
/// Bytes of commands that wait to be sent to an upstream; then no more are taken.
pub(crate) const UNSENT_BYTES_MAX: usize = 16 * 1024 * 1024;
/// What each of them is charged beyond its bytes.
pub(crate) const UNSENT_OVERHEAD_BYTES: usize = 128;
/// A packet whose publishers have hung up is still sent so long after it came: some never wait for an answer. Later ones would keep the
/// line from those who wait.
pub(crate) const ABANDONED_UNSENT_MAX: Duration = Duration::from_secs(1);
/// How long a packet that was sent may stay without any answer while the upstream answers others; then the line counts as broken.
pub(crate) const SENT_MAX: Duration = Duration::from_secs(8);
/// How often an edge whose commands have no answer yet is told that they are not lost.
pub(crate) const PENDING_TOLD_EVERY: Duration = Duration::from_millis(500);
/// Bytes to another node that the kernel takes beyond those on the line: every heartbeat and call waits behind them.
pub(crate) const KERNEL_UNSENT_BYTES: u32 = 64 * 1024;
/// Items that a subscription takes at once.
pub(crate) const TAKE_ITEMS: usize = 256;
/// Bytes of events that a subscription takes at once.
pub(crate) const TAKE_BYTES: usize = 256 * 1024;
/// Events that a subscription looks at at once, those of other channels included.
pub(crate) const TAKE_SCANNED: usize = 4_096;
/// Events that one history answer looks at.
pub(crate) const HISTORY_SCANNED: usize = 1_000_000;
/// How often the node's readiness is looked at for whoever watches its health.
pub(crate) const HEALTH_EVERY: Duration = Duration::from_secs(1);
/// Streams of one connection.
pub(crate) const STREAMS_MAX: u32 = 4_096;
/// Subscribers that are woken at a time. With their connections they must be fewer than the 61 tasks after which tokio lets the next wave come.
pub(crate) const WAVE_SUBSCRIBERS: usize = 16;
/// Streams of a member that it has given up and this node has not looked at yet, before the connection is ended.
pub(crate) const RESETS_MAX: usize = 1_024;
/// HTTP/2 window of one stream on the public listener, in bytes.
pub(crate) const WINDOW_BYTES: u32 = 256 * 1024;
/// HTTP/2 window of one connection on the public listener, in bytes.
pub(crate) const CONNECTION_WINDOW_BYTES: u32 = 16 * 1024 * 1024;
// h2 ends a connection once its unread frames of data lack more to 256 bytes each than half the connection's window. A publish
// may be one frame, and a stream that is not read on must fill its own window before that. (Half a dozen such streams on one
// connection may still end it: h2's own bound cannot be set through hyper.)
const _: () = {
    // With what gRPC puts before it: channel `/a`, a digit, and its number.
    let smallest = 14;
    assert!(WINDOW_BYTES / smallest * (256 - smallest) <= CONNECTION_WINDOW_BYTES / 2);
};
/// Bytes of one HTTP/2 frame to the peer listener. Each frame is a write of its own, and a heartbeat waits for the one that has begun.
pub(crate) const PEER_HTTP2_FRAME_BYTES_MAX: u32 = 64 * 1024;
/// HTTP/2 window of one stream between nodes, in bytes.
pub(crate) const PEER_WINDOW_BYTES: u32 = 4 * 1024 * 1024;
/// HTTP/2 window of one connection between nodes, in bytes. An edge reads no shard on until it has heard of what was revoked, by
/// the same connection: the windows of all shards together leave room for that.
pub(crate) const PEER_CONNECTION_WINDOW_BYTES: u32 = 80 * 1024 * 1024;
const _: () = assert!(
    PEER_CONNECTION_WINDOW_BYTES > (shard_limits::SHARDS_MAX as u32 + 2) * PEER_WINDOW_BYTES
);
/// How often a silent connection is asked for a sign of life.
pub(crate) const KEEP_ALIVE_EVERY: Duration = Duration::from_secs(30);
/// How often a silent connection between nodes is.
pub(crate) const PEER_KEEP_ALIVE_EVERY: Duration = Duration::from_secs(2);
/// How long it may take to give one.
pub(crate) const KEEP_ALIVE_WITHIN: Duration = Duration::from_secs(20);
/// How long it may take between nodes.
pub(crate) const PEER_KEEP_ALIVE_WITHIN: Duration = Duration::from_secs(3);
/// How often a silent connection between replicas is asked for a sign of life: elections do not wait for it, yet an
/// append stream to a host that is gone ends within this and [`RAFT_KEEP_ALIVE_WITHIN`], and its owner reconnects.
pub(crate) const RAFT_KEEP_ALIVE_EVERY: Duration = Duration::from_secs(1);
/// How long it may take between replicas; longer than a noisy host pauses a process.
pub(crate) const RAFT_KEEP_ALIVE_WITHIN: Duration = Duration::from_secs(2);
/// How long it may take where snapshots are sent: a slow line carries megabytes before the question.
pub(crate) const SNAPSHOT_KEEP_ALIVE_WITHIN: Duration = Duration::from_secs(8);
/// How long the machine of another replica may take to say that nobody listens there.
pub(crate) const RAFT_GONE_WITHIN: Duration = Duration::from_millis(200);
/// How long connecting to another replica may take.
pub(crate) const RAFT_CONNECT_WITHIN: Duration = Duration::from_secs(1);
/// How long a connection between replicas may take to say why it has ended, once its streams have.
pub(crate) const RAFT_ENDED_WITHIN: Duration = Duration::from_millis(100);
/// A connection between replicas that was not used for this long is closed.
pub(crate) const RAFT_UNUSED_MAX: Duration = Duration::from_secs(300);
/// How long a TLS handshake may take for whoever begins it.
pub(crate) const TLS_CONNECT_WITHIN: Duration = Duration::from_secs(5);
/// How long a caller may take nothing and answer nothing before the system ends its connection.
pub(crate) const VANISHED_WITHIN: Duration = Duration::from_secs(150);
/// How long a connection may take to speak HTTP/2, its TLS handshake included.
pub(crate) const SPEAKS_WITHIN: Duration = Duration::from_secs(10);
/// Whoever has been there for this long and said nothing makes room for others.
pub(crate) const SPEAKS_SOON: Duration = Duration::from_millis(50);
/// The same of a TLS handshake that is not done.
pub(crate) const TLS_ACCEPTS_SOON: Duration = Duration::from_millis(250);
/// How long a client that is refused may take to read why.
pub(crate) const REFUSED_WITHIN: Duration = Duration::from_secs(2);
/// Connections of one listener that have not said what they are, at most.
const ARRIVALS_MAX: usize = 1_024;
/// How long the end of a publish stream waits for shards to be told of it; whoever is not told remembers it longer.
pub(crate) const STREAM_END_WITHIN: Duration = Duration::from_secs(1);
/// Connections of a peer listener that edges leave to replicas, unless there are fewer than twice as many.
pub(crate) const MEMBER_CONNECTIONS: usize = 32;
/// How long an edge that is refused may take to read why.
pub(crate) const GUEST_REFUSED_WITHIN: Duration = Duration::from_millis(100);
/// How long connecting to another node may take.
pub(crate) const CONNECT_WITHIN: Duration = Duration::from_secs(2);
/// How long connections may take to end once they have been cut.
pub(crate) const CUT_WITHIN: Duration = Duration::from_secs(2);
/// Connections that may be there beside `connections_max` that are served: those that have not said what they are.
pub(crate) fn arrivals_max(connections_max: usize) -> usize {
    (connections_max / 4).clamp(4, ARRIVALS_MAX)
}

const _: () = assert!(REQUEST_BYTES_MAX < DECODED_BYTES_MAX);
const _: () = assert!(PAGE_MAX as usize == shard_limits::ANSWER_EVENTS_MAX);
