//! Every metric of a node: name, labels and what it says. Rooms count by these names; nothing else is shown.
//!
//! `docs/metrics.md` is made from this table. Invariant: labels are bounded (transport, reason, code, role…): never a channel,
//! a user or an address.

use metrics::{counter, describe_counter, describe_gauge, describe_histogram};

/// Buckets of durations, in seconds.
pub(crate) const SECONDS: [f64; 16] = [
    0.000_25, 0.000_5, 0.001, 0.002_5, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0,
    10.0, 30.0,
];
/// Buckets of counts.
pub(crate) const COUNTS: [f64; 8] = [1.0, 4.0, 16.0, 64.0, 256.0, 1_024.0, 16_384.0, 131_072.0];

/// What kind of number it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// It only rises.
    Counter,
    /// As it is now.
    Gauge,
    /// How many there were of each size.
    Histogram,
}

/// One metric.
#[derive(Debug)]
pub(crate) struct Metric {
    pub(crate) name: &'static str,
    pub(crate) kind: Kind,
    /// Separated by commas.
    pub(crate) labels: &'static str,
    pub(crate) help: &'static str,
}

macro_rules! metrics {
    ($($name:literal $kind:ident $labels:literal $help:literal)*) => {
        &[$(Metric { name: $name, kind: Kind::$kind, labels: $labels, help: $help },)*]
    };
}

/// All metrics, by what they are about.
#[rustfmt::skip]
pub(crate) const TABLE: &[(&str, &[Metric])] = &[
    ("The node", metrics! {
        "halley_build_info" Gauge "version"
            "Always 1; `version` is the release"
        "halley_node_info" Gauge "node, role"
            "1; who this node is"
        "halley_ready" Gauge ""
            "1 while `/readyz` succeeds"
        "halley_draining" Gauge ""
            "1 while the node shuts down"
        "halley_uptime_seconds" Gauge ""
            "Time since the node started"
        "process_cpu_seconds_total" Counter ""
            "User and system CPU time"
        "process_resident_memory_bytes" Gauge ""
            "Resident memory"
        "process_virtual_memory_bytes" Gauge ""
            "Virtual memory"
        "process_start_time_seconds" Gauge ""
            "Start, since the Unix epoch"
        "halley_certificate_end_time_seconds" Gauge "listener"
            "When the certificate of `tls.….certificate` ends, since the Unix epoch"
        "process_open_fds" Gauge ""
            "Files and connections open"
        "process_max_fds" Gauge ""
            "Most files and connections that may be open"
        "process_threads" Gauge ""
            "Threads"
        "halley_log_lines_dropped_total" Counter ""
            "Log lines that were dropped because nobody read them"
    }),
    ("Clients", metrics! {
        "halley_connections" Gauge "transport"
            "Open connections of subscribers"
        "halley_connections_opened_total" Counter "transport"
            "Connections of subscribers that were opened"
        "halley_connections_closed_total" Counter "transport, reason"
            "Connections of subscribers that were closed"
        "halley_connection_rejected_total" Counter "reason"
            "Connections refused"
        "halley_http_requests_total" Counter "route, status"
            "HTTP requests answered"
        "halley_http_rejected_total" Counter "code"
            "HTTP requests refused"
        "halley_limit_exceeded_total" Counter "limit"
            "Refusals because of one of the settings `limits.…`"
        "halley_quota_exceeded_total" Counter "quota"
            "Connections, subscriptions, sessions and publishes that were refused, or had to wait, because a client had used up its quota"
        "halley_session_changes_total" Counter "change"
            "What this node had remembered of the sessions of CometD's and Faye's clients"
        "halley_sessions_together" Gauge ""
            "Sessions of CometD's and Faye's clients that are served together with others"
        "halley_notices_total" Counter "notice"
            "Requests with an unknown parameter (`parameter`) or with JSON sent as plain text (`text`) or a form in parts (`form`), which `Halley-Notice` names in the answer; token topics that mean nothing here (`mercure_topic`)"
        "halley_tokens_refused_total" Counter "reason"
            "Tokens refused; clients are not told the reason"
        "halley_forbidden_total" Counter "verb"
            "Requests refused for a missing right"
        "halley_token_key_fetches_total" Counter "result"
            "Times that `auth.jwks_url` was asked for keys"
        "halley_auth_hook_calls" Gauge ""
            "Requests to `auth.hook_url` that wait for an answer"
        "halley_auth_hook_calls_total" Counter "result"
            "Requests to `auth.hook_url`, by result"
        "halley_grpc_handled_total" Counter "method, code"
            "gRPC calls that ended"
        "halley_grpc_duration_seconds" Histogram "method"
            "Time of unary gRPC calls"
        "halley_subscriptions" Gauge ""
            "Subscriptions open now"
        "halley_channels" Gauge ""
            "Channels and patterns that this node follows"
        "halley_subscribe_total" Counter "result"
            "Requests to subscribe, by result"
        "halley_recover_total" Counter "result"
            "Subscriptions that began at a cursor, by result"
        "halley_cursor_ahead_total" Counter ""
            "Cursors beyond the newest event: history was lost, or the cursor was forged"
    }),
    ("Events", metrics! {
        "halley_publish_total" Counter "result"
            "Publishes through this node, one for each event, by result; refused ones count too, also those of a stream or a WebSocket that the node then sends again. `abandoned`: the caller left or the node stopped before there was a result; it may be stored"
        "halley_publish_duration_seconds" Histogram ""
            "Time from a publish to its acknowledgement"
        "halley_publish_to_deliver_seconds" Histogram ""
            "Time from an event's timestamp until it is handed to the socket of a reader that waited for it by a stream, a WebSocket or a poll; readers over gRPC and clients of CometD and Faye are not counted"
        "halley_deliveries_total" Counter "transport"
            "Events handed over to sockets"
        "halley_delivered_bytes_total" Counter "transport"
            "Bytes of events handed over to sockets"
        "halley_retained_bytes" Gauge "shard"
            "Bytes of the events that a shard keeps"
        "halley_retained_channels" Gauge "shard"
            "Channels that a shard knows"
    }),
    ("The cluster, as a replica sees it", metrics! {
        "halley_members" Gauge ""
            "Members of the cluster that vote or learn"
        "halley_members_heard" Gauge ""
            "Members that answered within the last three seconds, this one included"
        "halley_raft_has_leader" Gauge "group"
            "1 while this node hears a leader of the group; without one nothing is stored"
        "halley_raft_is_leader" Gauge "group"
            "1 while this node leads the group"
        "halley_raft_term" Gauge "group"
            "The group's Raft term, which rises with each election"
        "halley_raft_follower_lag" Gauge "group, peer"
            "Entries missing in a member's log, shown by the leader; 0 on other nodes"
        "halley_raft_proposals_pending" Gauge "group"
            "Publishes that wait at this node, and entries on their way to a majority"
        "halley_raft_proposals_failed_total" Counter "group"
            "Entries that were not committed, or whose outcome is unknown"
        "halley_replica_snapshots_written_total" Counter ""
            "Snapshots that this node wrote of its own state"
        "halley_replica_snapshots_installed_total" Counter ""
            "Snapshots that this node installed from a leader"
        "halley_replica_snapshots_sent_total" Counter ""
            "Snapshots that this node began to send to a follower"
        "halley_replica_idempotency_keys" Gauge "shard"
            "Idempotency keys that a shard remembers"
        "halley_replica_idempotency_key_bytes" Gauge "shard"
            "Bytes of the idempotency keys that a shard remembers"
        "halley_replica_publish_streams" Gauge "shard"
            "Numbered publish streams that a shard remembers and that did not end in order"
        "halley_replica_clock_refused_total" Counter ""
            "Proposals refused because this node's clock jumped and a majority disagrees with it"
    }),
    ("The disk of a replica", metrics! {
        "halley_wal_fsync_duration_seconds" Histogram ""
            "Time of a sync of the log: every publish waits for one on a majority of the disks"
        "halley_store_log_syncs_total" Counter ""
            "Syncs of the log: one may carry entries of all groups"
        "halley_store_log_bytes_total" Counter ""
            "Bytes written to the log and synced"
        "halley_disk_free_bytes" Gauge ""
            "Bytes that may still be written"
        "halley_disk_free_inodes" Gauge ""
            "Files that may still be created, where the file system counts them"
        "halley_replica_disk_short_of_room" Gauge ""
            "1 while the disk is short of room for the next snapshots, or full"
        "halley_replica_disk_shortages_total" Counter ""
            "Times that the disk became short of room or full, if only for a moment"
        "halley_replica_disk_full" Gauge ""
            "1 while the disk is too full to take publishes"
        "halley_replica_disk_became_full_total" Counter ""
            "Times that the disk became too full to take publishes, if only for a moment"
        "halley_replica_disk_hangs" Gauge ""
            "1 while a write of the log has not ended for 5 s"
        "halley_replica_too_slow" Gauge ""
            "1 while this node is 5 s behind the others, or its disk takes less than is published"
        "halley_replica_disks_set_aside_total" Counter ""
            "Starts that found a damaged disk, put it aside and began as a new node"
        "halley_replica_old_disk_total" Counter ""
            "Starts that found an old disk: this node may not vote until an operator wipes it"
        "halley_store_log_torn_total" Counter ""
            "Starts that dropped the newest write of the log: torn by an unclean end, or damaged"
        "halley_store_snapshots_damaged_total" Counter ""
            "Snapshots that were set aside as damaged, or could not be read later"
    }),
    ("The upstream of an edge", metrics! {
        "halley_peer_up" Gauge "peer"
            "1 while this edge follows that replica: `upstream-0` is the first address of its setting `upstream`, `upstream-1` the second, and so on"
        "halley_edge_upstream_lag_seconds" Gauge ""
            "Time since the upstream was last heard"
        "halley_edge_upstream_reconnects_total" Counter ""
            "Times that this edge followed a replica again after a break"
    }),
];

/// Gives every metric its help text. Counters that have no labels are shown from the first moment on: a rise from nothing is
/// none to whoever asks for a rate.
pub(crate) fn describe() {
    for metric in TABLE.iter().flat_map(|(_, metrics)| *metrics) {
        let help = match metric.labels {
            "" => metric.help.to_owned(),
            labels => format!("{} ({labels})", metric.help),
        };
        match metric.kind {
            Kind::Counter => describe_counter!(metric.name, help),
            Kind::Gauge => describe_gauge!(metric.name, help),
            Kind::Histogram => describe_histogram!(metric.name, help),
        }
        if metric.kind == Kind::Counter && metric.labels.is_empty() {
            counter!(metric.name).increment(0);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fmt::Write as _;

    use expect_test::expect_file;

    use super::*;

    const HEAD: &str = "\
# Metrics

```sh
curl http://127.0.0.1:9100/metrics
```

Every node has its metrics at `/metrics` of the ops listener, in the text format of Prometheus. By default only its own machine
reaches that; for a Prometheus elsewhere set [`listen.ops`](configuration.md#listenops), such as `0.0.0.0:9100`. A series with
labels appears when it first counts something. This page is made from the table that the program itself uses
(`crates/ops/src/catalogue.rs`).

Alerts, for every node:

| condition | what it means |
| --- | --- |
| `halley_raft_has_leader == 0` for a minute | nothing is stored in that group; `halley cluster status` says who is missing |
| `halley_members_heard < halley_members` for five minutes | one more loss may take the majority |
| `halley_replica_disk_full == 1`, `halley_replica_disk_became_full_total` rises, or little of `halley_disk_free_bytes` and `halley_disk_free_inodes` | the node takes no publishes, took none for a while, or soon will not |
| `halley_replica_disk_short_of_room == 1`, or `halley_replica_disk_shortages_total` rises | the disk is [too small](disks.md#full): the node gives up the older snapshots that would stand in for damaged ones |
| `halley_replica_disk_hangs == 1` | the node stores nothing, and [may end](disks.md#hung) |
| `halley_replica_too_slow == 1` for a minute | the node [does not keep up](disks.md#slow): its subscribers get events late |
| median of `halley_wal_fsync_duration_seconds` above 0.1 s | the disk is slow, and every publish with it |
| `halley_cursor_ahead_total` rises | a client sent a cursor beyond the newest event: history was lost, or the cursor was forged |
| `halley_certificate_end_time_seconds - time()` below a week | clients, or other nodes, will refuse this one then: [replace the files](cluster.md#certificates) |
| `halley_edge_upstream_lag_seconds` above 30 | this edge reaches no replica. It stays ready, since its clients would find nobody where all edges are concerned: take it out of the balancer if the others are well |
| `process_open_fds` near `process_max_fds` | new connections will be refused |
";

    fn reference() -> String {
        let mut page = HEAD.to_owned();
        for (title, metrics) in TABLE {
            let _ = write!(
                page,
                "\n## {title}\n\n| metric | kind | labels | |\n| --- | --- | --- | --- |\n"
            );
            for Metric {
                name,
                kind,
                labels,
                help,
            } in *metrics
            {
                let kind = format!("{kind:?}").to_lowercase();
                let _ = writeln!(page, "| `{name}` | {kind} | {labels} | {help} |");
            }
        }
        page
    }

    #[test]
    fn the_page_is_that_of_the_table() {
        expect_file!["../../../docs/metrics.md"].assert_eq(&reference());
    }

    #[test]
    fn names_say_their_kind() {
        for metric in TABLE.iter().flat_map(|(_, metrics)| *metrics) {
            let counts = metric.name.ends_with("_total");
            assert_eq!(counts, metric.kind == Kind::Counter, "{}", metric.name);
        }
    }
}
