//! Every bound of replication, with its unit.

use std::time::Duration;

use halley_shard::ShardCount;

/// Bytes of entries read from the log at a time, and so about the most of one append message; one entry may be larger.
pub(crate) const READ_BYTES: usize = 1024 * 1024;
/// Entries of one append message.
pub(crate) const APPEND_ENTRIES_MAX: u64 = 256;
/// Publishes packed into one entry, unless one command alone has more.
pub(crate) const PACK_PUBLISHES_MAX: usize = 512;
/// Publishes that wait for which another entry is proposed beside one in flight.
pub(crate) const PACK_PUBLISHES_WORTH: usize = 64;
/// How long an entry may wait for publishers who were just answered, where entries are quick and where they are slow.
pub(crate) const RETURN_WITHIN_MIN: Duration = Duration::from_millis(1);
pub(crate) const RETURN_WITHIN_MAX: Duration = Duration::from_millis(2);
/// Bytes packed into one entry, unless one command alone is larger.
pub(crate) const PACK_BYTES_MAX: usize = 256 * 1024;
/// How long a packet may wait at its leader. Clients send a publish again until a minute before it is forgotten; a copy that was
/// proposed after that would be stored once more.
pub(crate) const PACKET_WAITS_MAX: Duration = Duration::from_secs(30);
/// Entries of one shard proposed and not yet answered.
pub(crate) const IN_FLIGHT_MAX: usize = 4;
/// How long a follower may be told later what is committed, so that it goes with the next entry. A spare follower's entries
/// wait as long.
pub(crate) const COMMIT_WAITS_MAX: Duration = Duration::from_millis(5);
/// How long after a publish was answered here a reader waits for a commit that is told so late.
pub(crate) const OWN_COMMIT_AWAITED_MAX: Duration = Duration::from_millis(50);
/// How long after a reading a follower asks for each entry and each commit at once.
pub(crate) const READERS_EXPECTED_FOR: Duration = Duration::from_secs(10);
/// Bytes of commands of one shard that wait or are in flight.
pub(crate) const PROPOSALS_BYTES_MAX: u64 = 8 * 1024 * 1024;
/// What a waiting command is charged beyond its bytes.
pub(crate) const PROPOSAL_OVERHEAD_BYTES: u64 = 256;
/// Bytes of entries of one group that may wait for this node's disk; then it proposes and takes no more.
pub(crate) const UNWRITTEN_BYTES_MAX: u64 = 16 * 1024 * 1024;
/// What such an entry is charged beyond its bytes.
pub(crate) const UNWRITTEN_OVERHEAD_BYTES: u64 = 256;
/// How much longer than Raft a leader waits for the majority's answer before it refuses entries.
pub(crate) const MAJORITY_AWAITED_MAX: Duration = Duration::from_secs(1);
/// The same, while answers keep coming that are too late for Raft.
pub(crate) const LATE_MAJORITY_AWAITED_MAX: Duration = Duration::from_secs(5);
/// How long a new leader waits for it: its followers sync a vote and then its first entry, each perhaps behind another sync.
pub(crate) const FIRST_MAJORITY_AWAITED_MAX: Duration = APPEND_ANSWER_MAX;
/// How long a leader that hands over waits for its successor before it refuses entries.
pub(crate) const SUCCESSOR_AWAITED_MAX: Duration = Duration::from_secs(2);
/// Bytes of one message of a snapshot on its way.
pub(crate) const SNAPSHOT_CHUNK_BYTES: usize = 512 * 1024;
/// Bytes of entries kept behind a snapshot for followers that lag.
pub(crate) const KEEP_BYTES: u64 = 16 * 1024 * 1024;
/// Entries of a shard kept behind its newest snapshot for followers that lag.
pub(crate) const KEEP_ENTRIES: u64 = 1_024;
/// On a full disk this part of a segment is kept for purges and votes.
pub(crate) const RESERVED_PART_OF_SEGMENT: u64 = 16;
/// Largest tail copied forward to let an old segment go, in bytes.
pub(crate) const COPY_FORWARD_BYTES_MAX: u64 = 4 * 1024 * 1024;
/// Segments of the log behind the newest one that a group may pin for each of its two snapshots before its tail is copied
/// or it is snapshotted.
pub(crate) const PINNED_SEGMENTS_MAX: u64 = 4;
/// Bytes of old changes that all shards together let go at one look of the keeper, and one entry or listing more: others on its thread hardly wait.
pub(crate) const FORGET_BYTES: usize = 2 * 1024 * 1024;
/// How often the keeper of a node looks at what is due.
pub(crate) const KEEP_EVERY: Duration = Duration::from_millis(250);
/// A node without peers looks so many times less often while it is calm.
pub(crate) const CALM_STEPS: u32 = 4;
/// Its logs change by less than this part of what makes a snapshot due then, from one such look to the next.
pub(crate) const CALM_PART_OF_SNAPSHOT: u64 = 64;
/// And its disk has so many bytes more than must be free.
pub(crate) const CALM_FREE_BYTES: u64 = 1024 * 1024 * 1024;
/// Least time that one question to another node may take.
pub(crate) const ASK_MIN: Duration = Duration::from_millis(500);
/// How long opening a stream may take.
pub(crate) const OPEN_MAX: Duration = Duration::from_secs(2);
/// How long a snapshot may be on its way without another piece of it being taken; installing it may take as long.
pub(crate) const SNAPSHOT_WITHIN: Duration = Duration::from_secs(600);
/// Shards of a new cluster where its settings name none: the default of `shards` in the program's table.
pub(crate) const SHARDS_DEFAULT: ShardCount =
    ShardCount::new(1).expect("one is a number of shards");
/// Bytes of a group's own log beyond those that made a snapshot due, after which it is written in a hurry.
pub(crate) const SNAPSHOT_LATE_BYTES: u64 = 48 * 1024 * 1024;
/// Segments by which the log may grow at least while snapshots are written before their time, without filling the disk.
pub(crate) const EARLY_SNAPSHOT_SEGMENTS: u64 = 2;
/// A snapshot before its time writes at most so many bytes for each that it frees.
pub(crate) const EARLY_SNAPSHOT_COST_MAX: u64 = 8;
/// How long a snapshot from a leader pauses at the brim before it is given up: a few looks at the disk.
pub(crate) const BRIM_AWAITED: Duration = Duration::from_secs(1);
/// The pause after old entries or a leader's snapshot found no descriptor.
pub(crate) const DESCRIPTOR_AGAIN: Duration = Duration::from_millis(100);
/// Where its own group cannot go on without them, a node tries so often, and then ends: 10 s.
pub(crate) const DESCRIPTOR_TRIES_MAX: u32 = 100;
/// The pause after a snapshot that found no room or no descriptor.
pub(crate) const SNAPSHOT_AGAIN: Duration = Duration::from_secs(2);
/// It doubles up to this.
pub(crate) const SNAPSHOT_AGAIN_MAX: Duration = Duration::from_secs(16);
/// How long a follower may leave an append unanswered before the stream is given up.
pub(crate) const APPEND_ANSWER_MAX: Duration = Duration::from_secs(3);
/// It has a second more for so many bytes of the append: all groups share the line to it.
pub(crate) const APPEND_BYTES_A_SECOND_MIN: u64 = 64 * 1024;
/// A step of the search in a follower's log with fewer bytes is sent without asking first whether the follower has them.
pub(crate) const SEARCH_STEP_UNASKED_BYTES: usize = 16 * 1024;
/// The first and the longest pause before a follower that has failed is sent to again.
pub(crate) const SEND_AGAIN_MIN: Duration = Duration::from_millis(200);
pub(crate) const SEND_AGAIN_MAX: Duration = Duration::from_secs(1);
/// Heartbeats in a row that may have no answer in time before their stream is given up.
pub(crate) const HEARTBEATS_LATE_MAX: usize = 12;
/// How long a voter may take to answer a candidate: it syncs its vote first.
pub(crate) const VOTE_ANSWER_MAX: Duration = APPEND_ANSWER_MAX;

const _: () = assert!(PACK_PUBLISHES_WORTH <= PACK_PUBLISHES_MAX);
const _: () = assert!(PACK_BYTES_MAX < READ_BYTES);
const _: () = assert!(KEEP_EVERY.as_millis() * CALM_STEPS as u128 == TICK_EVERY.as_millis());
const _: () = assert!(PROPOSALS_BYTES_MAX > (PACK_BYTES_MAX * IN_FLIGHT_MAX) as u64);
// A disk that the majority waits for never holds entries back.
const _: () = assert!(UNWRITTEN_BYTES_MAX > PROPOSALS_BYTES_MAX);
/// How long one question to a leader may take.
pub(crate) const ASK_MAX: Duration = Duration::from_secs(2);
/// How long to wait before asking again where nobody answered.
pub(crate) const ASK_AGAIN: Duration = Duration::from_millis(100);
/// The longest try to have settings confirmed, and the pause after a refusal.
pub(crate) const CONFIRM_MAX: Duration = Duration::from_secs(16);
/// The pause after a step that drops events is as long as the step took, and at most this: the rest was the disks' and the network's.
pub(crate) const STEP_PAUSE_MAX: Duration = Duration::from_millis(20);
/// How often nodes whose address is not known for certain are looked for; without a majority, each [`KEEP_EVERY`].
pub(crate) const FIND_EVERY: Duration = Duration::from_secs(1);
/// How long an address is not asked again at which this node itself has answered.
pub(crate) const OWN_FOR: Duration = Duration::from_secs(600);
/// Entries that a node may lack to which a leadership is handed over: it gets them within a moment.
pub(crate) const HANDED_OVER_LACKS_MAX: u64 = 256;
/// How long the cluster counts on a learner that is not heard.
pub(crate) const LEARNER_SILENT_MAX: Duration = Duration::from_secs(600);
/// How often a learner, or whoever hears of no leader, asks whether it still is a member.
pub(crate) const START_SAID_EVERY: Duration = Duration::from_secs(60);
/// How often the log's writes are looked at: the next five limits count these looks.
pub(crate) const WRITES_LOOKED_AT_EVERY: Duration = Duration::from_secs(1);
/// Looks that find a write of the log again, after which it counts as slow: every write that takes [`VOTE_ANSWER_MAX`] does.
pub(crate) const DISK_SLOW_SECONDS: u64 = 2;
/// For how long spreading counts on no vote of a node after such a write.
pub(crate) const DISK_SLOW_REMEMBERED_SECONDS: u64 = 15;
/// A node that waits so long for one write takes no leaderships. Less than the next limit: where all disks stop at once, none
/// counts on the others.
pub(crate) const DISK_LATE_SECONDS: u64 = 3;
/// After so long its disk is said to hang.
pub(crate) const DISK_HANGS_SECONDS: u64 = 5;
/// Once the others have gone on without it for so long, it ends.
pub(crate) const DISK_AWAITED_SECONDS: u64 = 25;
/// How often a node looks whether it keeps up with its shards.
pub(crate) const KEEPING_UP_LOOKED_AT_EVERY: Duration = Duration::from_secs(1);
/// It is behind once it has lacked a committed entry for so many of these looks.
pub(crate) const BEHIND_LOOKS: usize = 5;
/// How often the spread of leaders is looked at.
pub(crate) const SPREAD_EVERY: Duration = Duration::from_secs(5);
/// How long the next move of a leadership waits for the election of the last to begin.
pub(crate) const MOVE_AWAITED_MAX: Duration = Duration::from_secs(20);
/// The first and the longest pause before a leadership is moved again to a node that has not won the last one.
pub(crate) const SPREAD_AGAIN_MIN: Duration = Duration::from_secs(20);
pub(crate) const SPREAD_AGAIN_MAX: Duration = Duration::from_secs(600);
/// After so many looks, one each [`FIND_EVERY`], a node with too few contacts leaves leading to others. Nodes do not all notice
/// in the same second that one has ended or is back.
pub(crate) const FEW_CONTACTS_LOOKS: u64 = 4;
/// Whoever has answered within this is there.
pub(crate) const HEARD_WITHIN: Duration = FIND_EVERY.saturating_mul(3);
/// How long nobody who could store anything has been reached before those who wait are told.
pub(crate) const GIVEN_UP_AFTER: Duration = Duration::from_secs(2);
/// How long a majority may take to find a leader before people are told.
pub(crate) const ELECTED_WITHIN: Duration = Duration::from_secs(5);
/// How often a node that was replaced asks whether every group has somebody in its place.
pub(crate) const RETIRE_EVERY: Duration = Duration::from_secs(1);
/// How often a shard's leader lets time pass where something is due.
pub(crate) const TICK_EVERY: Duration = Duration::from_secs(1);
/// Commands go on waiting at a leader that was heard within this, or has heard its majority; and how often that is looked at.
pub(crate) const LEADER_SILENT_MAX: Duration = Duration::from_millis(1_500);
pub(crate) const LEADER_LOOKED_AT_EVERY: Duration = Duration::from_millis(500);
/// How long a packet waits for the first of those before it to go to the leader.
pub(crate) const TURN_AWAITED_MAX: Duration = Duration::from_millis(100);
/// How long a packet pauses before others may end its pause.
pub(crate) const TURN_PAUSE_MIN: Duration = Duration::from_millis(40);
const _: () = assert!(TURN_PAUSE_MIN.as_millis() * 2 < TURN_AWAITED_MAX.as_millis());
/// Bytes of commands sent to another node and not yet answered.
pub(crate) const SUBMITTED_BYTES_MAX: u64 = 2 * PROPOSALS_BYTES_MAX;
/// How many times a node looks whether the process of a leader has ended whose streams did, and its first pause, which doubles.
pub(crate) const GONE_LOOKS: u32 = 8;
pub(crate) const GONE_PAUSE_MIN: Duration = Duration::from_millis(1);
/// Those who stand for election in its place do so one after the other, each so often and for so long: then the leader is
/// missed as any other.
pub(crate) const STAND_AFTER: Duration = Duration::from_millis(10);
pub(crate) const STAND_EVERY: Duration = Duration::from_millis(20);
pub(crate) const STAND_FOR: Duration = Duration::from_millis(200);
/// Bytes of the newest entries of each group kept in memory for followers.
pub(crate) const CACHE_BYTES: usize = 8 * 1024 * 1024;
/// How often the formation is looked at.
pub(crate) const FORM_EVERY: Duration = Duration::from_millis(50);
/// How often the log says again what a cluster waits for that has not begun.
pub(crate) const FORMING_SAID_EVERY: Duration = Duration::from_secs(60);
/// How long a greeting may take while a cluster forms.
pub(crate) const GREET_MAX: Duration = Duration::from_secs(1);
/// How long one try of opening a shard to readers may take.
pub(crate) const GATE_TRY: Duration = Duration::from_secs(5);
/// How often a node that comes again and again although it is refused is named in the log.
pub(crate) const REFUSAL_TOLD_EVERY: Duration = Duration::from_secs(10);
/// Nodes whose address is remembered, and addresses at which somebody has answered.
pub(crate) const NODES_REMEMBERED_MAX: usize = 256;
/// Nodes whose refusal is remembered at once.
pub(crate) const REFUSED_MAX: usize = 64;
/// Hints at a leader that are followed one after the other before a pause.
pub(crate) const HINTS_MAX: u32 = 3;
/// Reasons remembered of why nobody answers at an address.
pub(crate) const REASONS_MAX: usize = 8;
/// How much running time of a shard may be lost with its leader, while its clocks stand behind it.
pub(crate) const RUNNING_KEPT_EVERY: Duration = Duration::from_secs(10);
/// A shard that is less ahead of the clock is right.
pub(crate) const AHEAD_MIN: Duration = Duration::from_secs(1);
/// A shard that is further ahead of the clock is told of.
pub(crate) const AHEAD_TOLD: Duration = Duration::from_secs(60);
/// From here on a memory of publishers is told of before it is full.
pub(crate) const NEARLY_FULL_PERCENT: u64 = 80;
