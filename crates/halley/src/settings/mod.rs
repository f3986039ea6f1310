//! What a node is told: settings from flags, environment and file, read once, checked as a whole.
//!
//! Invariant: a [`Settings`] is within every bound; nothing behind it reads the environment or a file.

mod auth;
mod clients;
mod environment;
mod examined;
mod file;
mod flags;
mod layer;
#[cfg(test)]
mod reference;
mod replica;
mod table;
#[cfg(test)]
mod tests;
mod text;
mod tls;
mod typed;

use std::{
    net::SocketAddr,
    path::{Path, PathBuf},
    time::Duration,
};

use halley_http::HeadLimits;
use halley_log::{Role, quotas::QuotaConfig};
use halley_net::Proxies;
use halley_shard::ShardCount;
use halley_wire::limits::Limits;
use thiserror::Error;

pub(crate) use auth::{AuthSettings, TOKEN_LIFETIME_MAX};
pub(crate) use environment::of_one_node;
pub(crate) use examined::{Examined, Said, examine};
pub(crate) use flags::{Flags, UnlistedFlags};
pub(crate) use layer::switch;
use layer::{Layer, Origin};
pub(crate) use replica::ReplicaSettings;
pub(crate) use tls::{BrowserTls, GrpcTls, PeerTls, Tls};
#[cfg(test)]
pub(crate) use typed::DRAIN_SECONDS_MAX;

/// Everything a node is told.
#[derive(Clone, Debug)]
pub(crate) struct Settings {
    /// Its name.
    pub(crate) name: String,
    /// What it is.
    pub(crate) role: Role,
    /// Peer addresses of replicas; only of an edge, then at least one.
    pub(crate) upstream: Vec<String>,
    /// What only a replica is told; `None` of an edge.
    pub(crate) replica: Option<ReplicaSettings>,
    /// Its listeners.
    pub(crate) listen: Listen,
    /// Certificates and keys, as files.
    pub(crate) tls: Tls,
    /// Who may do what; everybody everything where nothing is said.
    pub(crate) auth: Option<AuthSettings>,
    /// Shards of a cluster that this node begins.
    pub(crate) shards: ShardCount,
    /// What clients may send and ask for at a time.
    pub(crate) limits: Limits,
    /// How large heads of their requests may be.
    pub(crate) head: HeadLimits,
    /// Connections that the http listener should serve at a time.
    pub(crate) http_connections_max: usize,
    /// How old connections of the http listener may become, if that is bounded.
    pub(crate) http_connection_age_max: Option<Duration>,
    /// Time between the signs of life of its quiet streams.
    pub(crate) http_keepalive: Duration,
    /// How old connections of the grpc listener may become, if that is bounded.
    pub(crate) grpc_connection_age_max: Option<Duration>,
    /// Connections of the http listener begin with a header of the PROXY protocol.
    pub(crate) proxy_protocol: bool,
    /// Proxies that may say whose a request is.
    pub(crate) proxies: Proxies,
    /// How much one client may use.
    pub(crate) quotas: QuotaConfig,
    /// How many sessions it may begin; 0: any.
    pub(crate) sessions_per_minute: u32,
    /// From how many readers of the same on their streams are written to together; 1: all, 0: none.
    pub(crate) streams_together_from: usize,
    /// First settings of every shard of such a cluster.
    pub(crate) shard: halley_shard::Settings,
    /// How much every shard of such a cluster first remembers of publishers.
    pub(crate) shares: halley_shard::Shares,
    /// How the clients of CometD and Faye are served.
    pub(crate) bayeux: halley_http::BayeuxConfig,
    /// Origins whose pages may use this node.
    pub(crate) cors_origins: Vec<String>,
    /// Serve the demos.
    pub(crate) demos: bool,
    /// Nodes that demo pages go on with.
    pub(crate) demos_nodes: Vec<DemoNode>,
    /// Longest drain.
    pub(crate) drain_max: Duration,
    /// Form of log lines.
    pub(crate) log_format: LogFormat,
    /// Directives of the log filter.
    pub(crate) log_level: String,
    /// All of it as it was said.
    said: Layer,
}

/// Settings that count for a running node as soon as it is told to read them again.
const READ_AGAIN: [&str; 2] = ["http.connections_max", "log.level"];

impl Settings {
    /// Names of the settings that are others in `later`, and of no effect on a node that runs.
    pub(crate) fn not_read_again(&self, later: &Self) -> Vec<&'static str> {
        let keys = table::TABLE.iter().map(|setting| setting.key);
        keys.filter(|key| !READ_AGAIN.contains(key))
            .filter(|key| self.said.get(key).0 != later.said.get(key).0)
            .collect()
    }
}

/// Addresses to listen on.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Listen {
    /// Browsers.
    pub(crate) http: SocketAddr,
    /// Back ends.
    pub(crate) grpc: SocketAddr,
    /// Other nodes; not used by an edge.
    pub(crate) peer: SocketAddr,
    /// The platform.
    pub(crate) ops: SocketAddr,
}

/// A node as demo pages know it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct DemoNode {
    /// Its name.
    pub(crate) name: String,
    /// Its http listener.
    pub(crate) http: SocketAddr,
}

/// Form of log lines.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LogFormat {
    /// For people.
    Text,
    /// One JSON object a line.
    Json,
}

/// Why a node does not know what to do. All of them are mistakes in what it was told.
#[derive(Debug, Error)]
pub(crate) enum SettingsError {
    /// The file cannot be read.
    #[error("the settings file {} cannot be read: {reason}", path.display())]
    Unreadable {
        /// Which.
        path: PathBuf,
        /// What the system says, or what it is instead of text.
        reason: String,
    },
    /// The file is no TOML.
    #[error("{}, line {line}: {reason}", path.display())]
    Syntax {
        /// Which.
        path: PathBuf,
        /// Counted from 1.
        line: usize,
        /// What the parser says.
        reason: String,
    },
    /// The file names something that is no setting.
    #[error("{}, line {line}: there is no setting `{key}`{}", path.display(), hint(nearest.as_deref()))]
    UnknownKey {
        /// The key.
        key: String,
        /// Which file.
        path: PathBuf,
        /// Counted from 1.
        line: usize,
        /// What was probably meant.
        nearest: Option<String>,
    },
    /// The environment names something that is no setting.
    #[error("environment: there is no setting `{name}`{}", hint(nearest.as_deref()))]
    UnknownVariable {
        /// Its name.
        name: String,
        /// What was probably meant.
        nearest: Option<String>,
    },
    /// A value cannot be.
    #[error("`{key}` is `{value}` ({origin}): {reason}")]
    Invalid {
        /// Which setting.
        key: String,
        /// What was said.
        value: String,
        /// Where.
        origin: String,
        /// What would be right.
        reason: String,
    },
}

impl SettingsError {
    fn invalid(key: &str, value: &str, origin: &Origin, reason: String) -> Self {
        Self::Invalid {
            key: key.into(),
            value: auth::shown(key, value).into(),
            origin: origin.to_string(),
            reason,
        }
    }
}

fn hint(nearest: Option<&str>) -> String {
    nearest
        .map(|nearest| format!("; did you mean `{nearest}`?"))
        .unwrap_or_default()
}

/// Reads the settings: flag > environment > file > default.
///
/// # Errors
/// [`SettingsError`]: the first mistake.
pub(crate) fn load(
    path: Option<&Path>,
    variables: impl IntoIterator<Item = (String, String)>,
    flags: &Flags,
) -> Result<Settings, SettingsError> {
    Sources::read(path, variables, flags).settings()
}

/// What each source says, lowest first, and what is wrong with it.
struct Sources {
    layers: [Layer; 4],
    wrong: Vec<SettingsError>,
}

impl Sources {
    fn read(
        path: Option<&Path>,
        variables: impl IntoIterator<Item = (String, String)>,
        flags: &Flags,
    ) -> Self {
        let mut wrong = Vec::new();
        let file = match path.map(|path| (path, text::read(path))) {
            None => Layer::default(),
            Some((path, Ok(text))) => file::read(path, &text, &mut wrong),
            Some((_, Err(error))) => {
                wrong.push(error);
                Layer::default()
            }
        };
        let environment = environment::read(variables, &mut wrong);
        let flags = flags.layer(&mut wrong);
        Self {
            layers: [Layer::defaults(), file, environment, flags],
            wrong,
        }
    }

    /// All of them over each other, as far as they can be meant.
    fn together(&self) -> Layer {
        let mut all = Layer::default();
        for layer in &self.layers {
            all.over(layer.clone());
        }
        all
    }

    fn settings(mut self) -> Result<Settings, SettingsError> {
        if self.wrong.is_empty() {
            typed::build(&self.together())
        } else {
            Err(self.wrong.swap_remove(0))
        }
    }
}

/// The process's environment, as far as it is text.
pub(crate) fn variables() -> Vec<(String, String)> {
    std::env::vars_os()
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)))
        .collect()
}
