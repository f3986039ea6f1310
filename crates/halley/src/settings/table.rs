//! Every setting of a node: its name in the file, in the environment and on the command line, its default and
//! its meaning.
//!
//! The one list: flags, strictness, and `docs/configuration.md` are made from it. Invariant: the environment's
//! name and the flag follow from the key (a test holds them to it), and a default reads back as written.

use halley_shard::limits;

/// What a setting's value looks like.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// Any text.
    Text,
    /// A whole number, zero or more.
    Integer,
    /// `true` or `false`.
    Switch,
    /// Texts; in the environment and on the command line separated by commas.
    List,
    /// Retention rules; in the environment and on the command line `PATTERN?events_max=N&…`, separated by
    /// white space.
    Rules,
}

/// One setting.
#[derive(Debug)]
pub(crate) struct Setting {
    /// Name in the file, tables separated by dots.
    pub(crate) key: &'static str,
    /// Name in the environment.
    pub(crate) env: &'static str,
    /// Name on the command line, without the dashes.
    pub(crate) flag: &'static str,
    /// Form of its value.
    pub(crate) kind: Kind,
    /// Default, as one would write it in the environment.
    pub(crate) default: &'static str,
    /// What stands for the value in help texts.
    pub(crate) value: &'static str,
    /// What it does, with unit and bounds.
    pub(crate) doc: &'static str,
}

macro_rules! settings {
    ($($key:literal $env:literal $flag:literal $kind:ident $default:literal $value:literal $doc:literal)*) => {
        &[$(Setting {
            key: $key, env: $env, flag: $flag, kind: Kind::$kind, default: $default, value: $value, doc: $doc,
        },)*]
    };
}

/// All settings, in the order of the reference.
#[rustfmt::skip]
pub(crate) const TABLE: &[Setting] = settings! {
    "node.name" "HALLEY_NODE_NAME" "node-name" Text "n1" "NAME"
        "Name of this node in logs and answers: 1 to 64 letters, digits, `-`, `_` and `.`"
    "role" "HALLEY_ROLE" "role" Text "replica" "replica|edge"
        "`replica` stores events; `edge` stores nothing, follows a replica and serves the same public API"
    "upstream" "HALLEY_UPSTREAM" "upstream" List "" "HOST:PORT,…"
        "Peer addresses of the replicas that an edge follows, tried in this order; an edge needs at least one, a replica has none"
    "data.directory" "HALLEY_DATA_DIRECTORY" "data-directory" Text "" "PATH"
        "Directory for the log and snapshots of a replica, used by no other process. A replica needs it; an edge stores nothing"
    "bootstrap.members" "HALLEY_BOOTSTRAP_MEMBERS" "bootstrap-members" List "" "NAME,…"
        "Names of the 1 to 7 replicas that form a new cluster; give all of them the same list. `n1` alone is a cluster of one. A replica that is not in it, or has none, joins an existing cluster. Read only while the disk is empty"
    "bootstrap.peers" "HALLEY_BOOTSTRAP_PEERS" "bootstrap-peers" List "" "HOST:PORT,…"
        "Peer addresses where a node looks for the other replicas; its own may be among them"
    "listen.http" "HALLEY_LISTEN_HTTP" "listen-http" Text "0.0.0.0:8080" "IP:PORT"
        "Address for browsers: every transport, HTTP publish, demos"
    "listen.grpc" "HALLEY_LISTEN_GRPC" "listen-grpc" Text "127.0.0.1:9090" "IP:PORT"
        "Address for back ends and operators: gRPC `halley.v1`, health, reflection"
    "listen.peer" "HALLEY_LISTEN_PEER" "listen-peer" Text "127.0.0.1:7400" "IP:PORT"
        "Address for other nodes; an edge has no such listener"
    "listen.ops" "HALLEY_LISTEN_OPS" "listen-ops" Text "127.0.0.1:9100" "IP:PORT"
        "Address for health checks and metrics: `/livez`, `/readyz`, `/metrics`"
    "advertise.peer" "HALLEY_ADVERTISE_PEER" "advertise-peer" Text "" "HOST:PORT"
        "Address at which other nodes find the peer listener of a replica. By default the address of `listen.peer`. Required if that is `0.0.0.0` or `[::]` and `bootstrap.peers` is set"
    "advertise.grpc" "HALLEY_ADVERTISE_GRPC" "advertise-grpc" Text "" "HOST:PORT"
        "Address at which back ends find the grpc listener of a replica. By default the address of `listen.grpc`. Required if that is `0.0.0.0` or `[::]` and `bootstrap.peers` is set"
    "advertise.http" "HALLEY_ADVERTISE_HTTP" "advertise-http" Text "" "HOST:PORT"
        "Address at which browsers find the http listener of a replica. By default the address of `listen.http`. Required if that is `0.0.0.0` or `[::]` and `bootstrap.peers` is set"
    "tls.peer.certificate" "HALLEY_TLS_PEER_CERTIFICATE" "tls-peer-certificate" Text "" "FILE"
        "PEM file of the certificate, with its chain, that this node shows to other nodes, as server and as client. When you replace certificate and key, the node reads both again"
    "tls.peer.key" "HALLEY_TLS_PEER_KEY" "tls-peer-key" Text "" "FILE"
        "PEM file of the private key of `tls.peer.certificate`"
    "tls.peer.authority" "HALLEY_TLS_PEER_AUTHORITY" "tls-peer-authority" Text "" "FILE"
        "PEM file of the authorities that sign the certificates of all nodes. Nodes without a certificate signed by one of them are refused"
    "tls.peer.server_name" "HALLEY_TLS_PEER_SERVER_NAME" "tls-peer-server-name" Text "" "NAME"
        "Name in the certificates of all nodes. By default each certificate must have the host by which its node is addressed"
    "tls.grpc.certificate" "HALLEY_TLS_GRPC_CERTIFICATE" "tls-grpc-certificate" Text "" "FILE"
        "PEM file of the certificate, with its chain, of the grpc listener. When you replace certificate and key, the node reads both again"
    "tls.grpc.key" "HALLEY_TLS_GRPC_KEY" "tls-grpc-key" Text "" "FILE"
        "PEM file of the private key of `tls.grpc.certificate`"
    "tls.grpc.client_authority" "HALLEY_TLS_GRPC_CLIENT_AUTHORITY" "tls-grpc-client-authority" Text "" "FILE"
        "PEM file of authorities. Only clients with a certificate signed by one of them may use the grpc listener. By default clients need no certificate"
    "tls.http.certificate" "HALLEY_TLS_HTTP_CERTIFICATE" "tls-http-certificate" Text "" "FILE"
        "PEM file of the certificate, with its chain, of the http listener. Browsers then speak HTTP/2 or HTTP/1.1 through TLS, and plain HTTP is refused. When you replace certificate and key, the node reads both again"
    "tls.http.key" "HALLEY_TLS_HTTP_KEY" "tls-http-key" Text "" "FILE"
        "PEM file of the private key of `tls.http.certificate`"
    "insecure" "HALLEY_INSECURE" "insecure" Switch "false" "BOOL"
        "Allows a peer or grpc listener beyond loopback without TLS"
    "shards" "HALLEY_SHARDS" "shards" Integer "1" "COUNT"
        "Number of independently ordered logs among which the channels are divided, 1 to 16. Fixed for the life of a cluster; an edge learns it from its upstream. One is quickest until its leader has no processor time left; where that may happen, and machines have 8 cores or more, take 2 to 4"
    "raft.heartbeat_ms" "HALLEY_RAFT_HEARTBEAT_MS" "raft-heartbeat-ms" Integer "100" "MILLISECONDS"
        "Milliseconds between two heartbeats of a leader, 10 to 10000 and less than `raft.election_min_ms`"
    "raft.election_min_ms" "HALLEY_RAFT_ELECTION_MIN_MS" "raft-election-min-ms" Integer "250" "MILLISECONDS"
        "Lower bound of a random wait before a replica stands for election: more than `raft.heartbeat_ms`, less than `raft.election_max_ms`. Replicas have to answer each other well within it, so distant sites need more"
    "raft.election_max_ms" "HALLEY_RAFT_ELECTION_MAX_MS" "raft-election-max-ms" Integer "350" "MILLISECONDS"
        "Upper bound of that wait, and the time without a leader after which it begins, at most 60000. A leader whose machine is gone is replaced after this time plus a random time between `raft.election_min_ms` and `raft.election_max_ms`; one whose process has ended, at once"
    "replace.after_seconds" "HALLEY_REPLACE_AFTER_SECONDS" "replace-after-seconds" Integer "60" "SECONDS"
        "Seconds of silence after which a new node of the same name and address takes the place of a replica that lost its disk, 1 to 86400"
    "disk.ballast_max_bytes" "HALLEY_DISK_BALLAST_MAX_BYTES" "disk-ballast-max-bytes" Integer "268435456" "BYTES"
        "Space reserved for when the disk is full: at most this many bytes, and at most 2 % of the disk"
    "disk.free_min_bytes" "HALLEY_DISK_FREE_MIN_BYTES" "disk-free-min-bytes" Integer "1073741824" "BYTES"
        "Below so many free bytes, or 10 % of the disk when that is less, a replica takes no publishes, leads nothing and is not ready, until there is space again"
    "disk.longer_log" "HALLEY_DISK_LONGER_LOG" "disk-longer-log" Switch "true" "BOOL"
        "Where the disk has room to spare, let the log of several shards grow to twice what all of them hold, which saves snapshots. Turn it off for a quicker start, or on a volume whose limit the file system does not show"
    "limits.payload_bytes_max" "HALLEY_LIMITS_PAYLOAD_BYTES_MAX" "limits-payload-bytes-max" Integer "65536" "BYTES"
        "Largest payload of an event, 1 to 262144 bytes"
    "limits.body_bytes_max" "HALLEY_LIMITS_BODY_BYTES_MAX" "limits-body-bytes-max" Integer "1048576" "BYTES"
        "Largest body of a publish, and largest request by gRPC, 1024 to 1048576 bytes"
    "limits.batch_events_max" "HALLEY_LIMITS_BATCH_EVENTS_MAX" "limits-batch-events-max" Integer "512" "COUNT"
        "Events of one batch, 1 to 512"
    "limits.answer_events_max" "HALLEY_LIMITS_ANSWER_EVENTS_MAX" "limits-answer-events-max" Integer "1000" "COUNT"
        "Events that a reader may ask for in one answer, 100 to 1000"
    "limits.answer_bytes_max" "HALLEY_LIMITS_ANSWER_BYTES_MAX" "limits-answer-bytes-max" Integer "1048576" "BYTES"
        "Bytes of one answer, 1024 to 1048576. A single event is given even if it is larger"
    "limits.channels_max" "HALLEY_LIMITS_CHANNELS_MAX" "limits-channels-max" Integer "64" "COUNT"
        "Channels of one subscription, 1 to 1024"
    "limits.patterns_max" "HALLEY_LIMITS_PATTERNS_MAX" "limits-patterns-max" Integer "16" "COUNT"
        "Patterns of one subscription, 0 to 256"
    "limits.socket_subscriptions_max" "HALLEY_LIMITS_SOCKET_SUBSCRIPTIONS_MAX" "limits-socket-subscriptions-max" Integer "128" "COUNT"
        "Subscriptions of one WebSocket, 1 to 1024"
    "limits.message_bytes_max" "HALLEY_LIMITS_MESSAGE_BYTES_MAX" "limits-message-bytes-max" Integer "1048576" "BYTES"
        "Largest message on a WebSocket, 1024 to 1048576 bytes"
    "limits.type_bytes_max" "HALLEY_LIMITS_TYPE_BYTES_MAX" "limits-type-bytes-max" Integer "64" "BYTES"
        "Longest type of an event, 1 to 64 bytes"
    "limits.id_bytes_max" "HALLEY_LIMITS_ID_BYTES_MAX" "limits-id-bytes-max" Integer "64" "BYTES"
        "Longest id of an event, 1 to 64 bytes"
    "limits.event_headers_max" "HALLEY_LIMITS_EVENT_HEADERS_MAX" "limits-event-headers-max" Integer "8" "COUNT"
        "Headers of an event, 0 to 8"
    "limits.event_header_bytes_max" "HALLEY_LIMITS_EVENT_HEADER_BYTES_MAX" "limits-event-header-bytes-max" Integer "1024" "BYTES"
        "Bytes of an event's headers, names and values together, 0 to 1024"
    "limits.key_bytes_max" "HALLEY_LIMITS_KEY_BYTES_MAX" "limits-key-bytes-max" Integer "128" "BYTES"
        "Longest idempotency key, 64 to 128 bytes"
    "limits.callback_bytes_max" "HALLEY_LIMITS_CALLBACK_BYTES_MAX" "limits-callback-bytes-max" Integer "64" "BYTES"
        "Longest name of a callback, 64 to 256 bytes"
    "limits.cursor_bytes_max" "HALLEY_LIMITS_CURSOR_BYTES_MAX" "limits-cursor-bytes-max" Integer "1024" "BYTES"
        "Longest cursor that is read, 512 to 1024 bytes; nodes give out shorter ones"
    "limits.request_line_bytes_max" "HALLEY_LIMITS_REQUEST_LINE_BYTES_MAX" "limits-request-line-bytes-max" Integer "8192" "BYTES"
        "Longest request line by HTTP, 1024 to 65536 bytes"
    "limits.head_bytes_max" "HALLEY_LIMITS_HEAD_BYTES_MAX" "limits-head-bytes-max" Integer "16384" "BYTES"
        "Largest head of a request by HTTP, its line included, 1024 to 65536 bytes"
    "limits.head_fields_max" "HALLEY_LIMITS_HEAD_FIELDS_MAX" "limits-head-fields-max" Integer "64" "COUNT"
        "Header fields of a request by HTTP, 16 to 96"
    "http.connections_max" "HALLEY_HTTP_CONNECTIONS_MAX" "http-connections-max" Integer "16384" "COUNT"
        "Connections that the http listener serves at a time, 1 to 1000000. Further clients may publish; for everything else they are told to come back later. The limit is lower if the process may not open so many files (`ulimit -n`); the log says how many it serves"
    "http.connection_age_max_seconds" "HALLEY_HTTP_CONNECTION_AGE_MAX_SECONDS" "http-connection-age-max-seconds" Integer "0" "SECONDS"
        "Age at which connections to the http listener are closed, plus or minus a tenth, so that clients spread to new nodes behind a balancer. The next answer is then the last one, and streams end with a time after which to reconnect. 0: never; at most 604800"
    "http.keepalive_seconds" "HALLEY_HTTP_KEEPALIVE_SECONDS" "http-keepalive-seconds" Integer "15" "SECONDS"
        "Time between two signs of life on a quiet stream or WebSocket of the http listener, 5 to 30 seconds. A longer time costs less with very many idle subscribers; proxies must not close connections that are silent for so long. The first sign comes after at most 15 seconds"
    "grpc.connection_age_max_seconds" "HALLEY_GRPC_CONNECTION_AGE_MAX_SECONDS" "grpc-connection-age-max-seconds" Integer "0" "SECONDS"
        "Age at which connections to the grpc listener are closed, plus or minus a tenth: the node sends GOAWAY, and subscriptions end with their cursor. 0: never; at most 604800"
    "http.proxy_protocol" "HALLEY_HTTP_PROXY_PROTOCOL" "http-proxy-protocol" Switch "false" "BOOL"
        "Every connection to the http listener begins with a header of the PROXY protocol, version 1 or 2, which has the client's address. Connections without it are refused"
    "trusted_proxies" "HALLEY_TRUSTED_PROXIES" "trusted-proxies" List "" "NETWORK,…"
        "Proxies whose `X-Forwarded-For` or `Forwarded` is believed, as addresses or networks: `10.0.0.0/8`. The client's address is the last one in that header that is not a trusted proxy"
    "quota.connections" "HALLEY_QUOTA_CONNECTIONS" "quota-connections" Integer "0" "COUNT"
        "Connections to the http listener that one client may have at a time, those through a trusted proxy not counted. A client is an IPv4 address or an IPv6 network of 64 bits. Quotas hold for each node; 0 means no quota, and the largest is 1000000000"
    "quota.subscriptions" "HALLEY_QUOTA_SUBSCRIPTIONS" "quota-subscriptions" Integer "0" "COUNT"
        "Subscriptions that one client may have at a time, waiting long polls included"
    "quota.publishes_per_second" "HALLEY_QUOTA_PUBLISHES_PER_SECOND" "quota-publishes-per-second" Integer "0" "COUNT"
        "Events a second that one client may publish. Bursts of twice as many are allowed, and of at least as many as a full batch has"
    "quota.bytes_per_second" "HALLEY_QUOTA_BYTES_PER_SECOND" "quota-bytes-per-second" Integer "0" "BYTES"
        "Payload bytes a second that one client may publish, with the same bursts"
    "quota.channels_per_minute" "HALLEY_QUOTA_CHANNELS_PER_MINUTE" "quota-channels-per-minute" Integer "0" "COUNT"
        "New channels that one client may create in a minute"
    "quota.sessions_per_minute" "HALLEY_QUOTA_SESSIONS_PER_MINUTE" "quota-sessions-per-minute" Integer "0" "COUNT"
        "Handshakes of CometD's and Faye's clients that one client may make in a minute. Each may leave a session that the cluster remembers for ten minutes"
    "streams.together_from" "HALLEY_STREAMS_TOGETHER_FROM" "streams-together-from" Integer "2" "COUNT"
        "From this many readers of the same channels on, their event streams and WebSockets are written together, which costs less; CometD's and Faye's clients from this many or 16, whichever is more. 1: always, 0: never; at most 1000000. Those through TLS or HTTP/2 are always written singly"
    "retention.events_max" "HALLEY_RETENTION_EVENTS_MAX" "retention-events-max" Integer "1000" "COUNT"
        "Newest events kept of a channel, 0 to 1000000, where no rule matches"
    "retention.bytes_max" "HALLEY_RETENTION_BYTES_MAX" "retention-bytes-max" Integer "1048576" "BYTES"
        "Bytes kept of a channel, where no rule matches; the newest event stays even if it is larger"
    "retention.age_max_seconds" "HALLEY_RETENTION_AGE_MAX_SECONDS" "retention-age-max-seconds" Integer "0" "SECONDS"
        "Seconds after which an event is removed, where no rule matches; 0 keeps events whatever their age"
    "retention.rules" "HALLEY_RETENTION_RULES" "retention-rules" Rules "" "PATTERN?events_max=N&…"
        "Retention of the channels that match; the first matching rule counts, at most 64 rules. In the file `[[retention.rules]]` tables with `channels`, `events_max`, `bytes_max`, `age_max_seconds`. What a rule leaves out is as set for all channels, such as `retention.events_max`, at the time at which the rules are set"
    "retention.shard_bytes_max" "HALLEY_RETENTION_SHARD_BYTES_MAX" "retention-shard-bytes-max" Integer "268435456" "BYTES"
        "Bytes kept of a whole shard. Beyond that, the oldest events of the shard are removed"
    "retention.shard_channels_max" "HALLEY_RETENTION_SHARD_CHANNELS_MAX" "retention-shard-channels-max" Integer "1000000" "COUNT"
        "Channels of a shard, 1 to 1000000. Beyond that, the channel that has been empty longest is removed; if none is empty, the channel with the shard's oldest event"
    "retention.client_key_bytes_max" "HALLEY_RETENTION_CLIENT_KEY_BYTES_MAX" "retention-client-key-bytes-max" Integer "67108864" "BYTES"
        "Bytes of idempotency keys that a shard remembers of one client address, 67108864 to 68719476736. Beyond that, its publishes with new keys are refused. An IPv6 network of 64 bits is one address"
    "retention.client_streams_max" "HALLEY_RETENTION_CLIENT_STREAMS_MAX" "retention-client-streams-max" Integer "16384" "COUNT"
        "Numbered publish streams that a shard remembers of one client address, 16384 to 4194304. Beyond that, its new ones are refused. A stream that ended in order is forgotten after a minute, any other after ten"
    "retention.shard_key_bytes_max" "HALLEY_RETENTION_SHARD_KEY_BYTES_MAX" "retention-shard-key-bytes-max" Integer "268435456" "BYTES"
        "Bytes of idempotency keys that a shard remembers of all clients together, 67108864 to 68719476736"
    "retention.shard_streams_max" "HALLEY_RETENTION_SHARD_STREAMS_MAX" "retention-shard-streams-max" Integer "65536" "COUNT"
        "Numbered publish streams that a shard remembers of all clients together, 16384 to 4194304"
    "auth.keys" "HALLEY_AUTH_KEYS" "auth-keys" List "" "FILE,…"
        "Files of the keys that tokens (JWT) are checked with: public keys as PEM, or JWK sets; a shared secret is a JWK of the type `oct` of at least 32 bytes. Changed files are read again. Without any setting below `auth`, everybody who reaches the node may do everything; with one, everybody may do only what is granted"
    "auth.jwks_url" "HALLEY_AUTH_JWKS_URL" "auth-jwks-url" Text "" "URL"
        "Address of a JWK set with more public keys, fetched every 30 seconds. While that fails, the keys known so far stay valid"
    "auth.issuer" "HALLEY_AUTH_ISSUER" "auth-issuer" Text "" "TEXT"
        "Required issuer (`iss`) of tokens. By default any issuer is accepted"
    "auth.audience" "HALLEY_AUTH_AUDIENCE" "auth-audience" Text "" "TEXT"
        "Required audience (`aud`) of tokens. By default tokens that name an audience are refused"
    "auth.lifetime_max" "HALLEY_AUTH_LIFETIME_MAX" "auth-lifetime-max" Text "24h" "TIME"
        "Longest lifetime of a token, from `iat` to `exp`: `15m`, `24h`, `7d`, at most 366 days"
    "auth.anonymous.subscribe" "HALLEY_AUTH_ANONYMOUS_SUBSCRIBE" "auth-anonymous-subscribe" List "" "CHANNEL,…"
        "Channels and patterns that may be read by everyone, with or without a token. `{sub}` stands for the subject of a token, as a whole segment: `/users/{sub}/**`"
    "auth.anonymous.publish" "HALLEY_AUTH_ANONYMOUS_PUBLISH" "auth-anonymous-publish" List "" "CHANNEL,…"
        "Channels and patterns that may be published into by everyone, with or without a token"
    "auth.anonymous.manage" "HALLEY_AUTH_ANONYMOUS_MANAGE" "auth-anonymous-manage" List "" "CHANNEL,…"
        "Channels and patterns that may be deleted by everyone, with or without a token; `/**` is also the right to run the cluster"
    "auth.everyone.subscribe" "HALLEY_AUTH_EVERYONE_SUBSCRIBE" "auth-everyone-subscribe" List "" "CHANNEL,…"
        "Channels and patterns that everyone with a valid token may read, in addition to what the token grants. `{sub}` stands for its subject"
    "auth.everyone.publish" "HALLEY_AUTH_EVERYONE_PUBLISH" "auth-everyone-publish" List "" "CHANNEL,…"
        "Channels and patterns that everyone with a valid token may publish into"
    "auth.everyone.manage" "HALLEY_AUTH_EVERYONE_MANAGE" "auth-everyone-manage" List "" "CHANNEL,…"
        "Channels and patterns that everyone with a valid token may delete; `/**` is also the right to run the cluster"
    "auth.cookie" "HALLEY_AUTH_COOKIE" "auth-cookie" Text "" "NAME"
        "Name of a cookie that may hold a token. It counts for pages of the node's own origin and of those in `cors.origins`, which must then not have `*`"
    "auth.hook_url" "HALLEY_AUTH_HOOK_URL" "auth-hook-url" Text "" "URL"
        "Your server, asked by POST about requests that no right allows. Without an answer within 2 seconds they are refused for the moment"
    "auth.hook_headers" "HALLEY_AUTH_HOOK_HEADERS" "auth-hook-headers" List "" "NAME,…"
        "Headers of a client's request that are passed on to `auth.hook_url`, such as `cookie`. Cookies are passed on only for the pages for which `auth.cookie` would count"
    "auth.hook_secret" "HALLEY_AUTH_HOOK_SECRET" "auth-hook-secret" Text "" "TEXT"
        "Secret that signs the requests to `auth.hook_url`: `Halley-Signature` is the HMAC-SHA-256 of the body, in hexadecimal digits"
    "bayeux.paths" "HALLEY_BAYEUX_PATHS" "bayeux-paths" List "/bayeux" "PATH,…"
        "Paths of the http listener at which the clients of CometD and Faye are served, with everything below them. `/bayeux,/cometd` also serves pages that were written for `/cometd`"
    "bayeux.timeout_seconds" "HALLEY_BAYEUX_TIMEOUT_SECONDS" "bayeux-timeout-seconds" Integer "25" "SECONDS"
        "Longest time that a request of such a client waits for events, 1 to 300. Proxies must allow more"
    "bayeux.polls_per_browser" "HALLEY_BAYEUX_POLLS_PER_BROWSER" "bayeux-polls-per-browser" Integer "4" "COUNT"
        "Tabs of one browser that may keep a request waiting at a time, for each node, up to 1000: browsers have six connections to a host over HTTP/1.1. Further tabs ask every 2 s. `0` for any number, for instance where a proxy speaks HTTP/2 with browsers"
    "cors.origins" "HALLEY_CORS_ORIGINS" "cors-origins" List "" "ORIGIN,…"
        "Origins whose pages may use this node, such as `https://example.org`; `https://*.example.org` stands for every host below a name, `null` for pages without an origin (files, sandboxed frames), `*` for all. Pages without an origin can never use cookies here, and with `*` no page of another origin can"
    "demos" "HALLEY_DEMOS" "demos" Switch "false" "BOOL"
        "Serves the demo pages below `/demo/` on the http listener"
    "demos_nodes" "HALLEY_DEMOS_NODES" "demos-nodes" List "" "NAME=IP:PORT,…"
        "Http listeners of the nodes to which demo pages switch when the node that served them is gone"
    "drain.max_seconds" "HALLEY_DRAIN_MAX_SECONDS" "drain-max-seconds" Integer "60" "SECONDS"
        "Longest time that a node that shuts down leaves to subscribers and requests over HTTP, 1 to 3600. Over three quarters of it, subscribers are told one by one to reconnect elsewhere. Calls over gRPC then have up to 10 seconds more"
    "log.format" "HALLEY_LOG_FORMAT" "log-format" Text "text" "text|json"
        "Form of the log lines on standard error"
    "log.level" "HALLEY_LOG_LEVEL" "log-level" Text "info" "LEVEL"
        "`error`, `warn`, `info`, `debug` or `trace`, also by module: `info,halley_http=debug`"
};

const _: () = assert!(limits::PAYLOAD_BYTES_DEFAULT == 65_536);
const _: () = assert!(limits::PAYLOAD_BYTES_CEILING == 262_144);
const _: () = assert!(halley_http::HttpConfig::CONNECTIONS_MAX == 16_384);
const _: () = assert!(limits::SHARDS_MAX == 16);
const _: () = assert!(limits::RETAINED_EVENTS_DEFAULT == 1_000);
const _: () = assert!(limits::RETAINED_BYTES_DEFAULT == 1_048_576);
const _: () = assert!(limits::SHARD_BYTES_DEFAULT == 268_435_456);
const _: () = assert!(limits::SHARD_CHANNELS_DEFAULT == 1_000_000);
const _: () = assert!(limits::RETENTION_RULES_MAX == 64);
const _: () = assert!(limits::KEY_STORE_BYTES_MAX == 67_108_864);
const _: () = assert!(limits::KEY_STORE_BYTES_CEILING == 68_719_476_736);
const _: () = assert!(limits::CLIENT_PRODUCERS_MAX == 16_384);
const _: () = assert!(limits::CLIENT_PRODUCERS_CEILING == 4_194_304);
const _: () = assert!(limits::SHARES_DEFAULT == 4);

/// The setting called `key` in the file.
pub(crate) fn by_key(key: &str) -> Option<&'static Setting> {
    TABLE.iter().find(|setting| setting.key == key)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn environment_and_flag_follow_from_the_key() {
        for setting in TABLE {
            let env = format!("HALLEY_{}", setting.key.to_uppercase().replace('.', "_"));
            let flag = setting.key.replace(['.', '_'], "-");
            assert_eq!((setting.env, setting.flag), (env.as_str(), flag.as_str()));
        }
    }

    #[test]
    fn keys_are_listed_once() {
        let mut keys: Vec<_> = TABLE.iter().map(|setting| setting.key).collect();
        keys.sort_unstable();
        keys.dedup();
        assert_eq!(keys.len(), TABLE.len());
    }
}
