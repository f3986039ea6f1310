//! The cluster's endpoints: one is used until it fails, then the next; behind the only one, the next node.

mod line;

use std::{
    fmt,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use halley_env::Names;
use tonic::codegen::http::HeaderValue;

use crate::{
    ClientConfig, ClientError, Mismatch, Unusable,
    listener::{Answers, Listener},
    proto::v1::{broker_client::BrokerClient, cluster_client::ClusterClient},
};
use line::Line;

/// The generated client of one endpoint.
pub(crate) type Broker = BrokerClient<Answers>;

/// The generated client of one endpoint's cluster service.
pub(crate) type Cluster = ClusterClient<Answers>;

/// Bytes of one answer that are accepted: 1,000 events or 1 MiB and one event, with room for what surrounds them.
const ANSWER_BYTES_MAX: usize = 16 * 1024 * 1024;

/// The services of one endpoint, over one connection.
#[derive(Clone)]
pub(crate) struct Stubs {
    /// Events.
    pub(crate) broker: Broker,
    /// The cluster itself.
    pub(crate) cluster: Cluster,
    /// For any other service.
    pub(crate) connection: Answers,
    /// What is known of its listener.
    pub(crate) listener: Listener,
}

impl Stubs {
    fn new(answers: Answers, listener: Listener) -> Self {
        let broker = BrokerClient::new(answers.clone());
        let cluster = ClusterClient::new(answers.clone());
        Self {
            broker: broker.max_decoding_message_size(ANSWER_BYTES_MAX),
            cluster: cluster.max_decoding_message_size(ANSWER_BYTES_MAX),
            connection: answers,
            listener,
        }
    }
}

/// Which way a call has taken: the numbers of its endpoint and of the connection there.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Route {
    endpoint: usize,
    link: u64,
}

/// All endpoints, and which one is in use.
pub(crate) struct Endpoints {
    /// Shared with those who show other tokens.
    lines: Arc<[Line]>,
    /// What is shown with every call.
    token: Option<HeaderValue>,
    names: Vec<String>,
    current: AtomicUsize,
}

impl Endpoints {
    /// Connects to none yet. Must be called within a tokio runtime.
    pub(crate) fn new(names: Vec<String>, config: &ClientConfig) -> Result<Self, ClientError> {
        Self::among(&Names::new(), names, config)
    }

    /// The same, with their hosts where `hosts` says.
    pub(crate) fn among(
        hosts: &Names,
        names: Vec<String>,
        config: &ClientConfig,
    ) -> Result<Self, ClientError> {
        if names.is_empty() {
            return Err(ClientError::Endpoint {
                endpoint: String::new(),
                detail: "at least one is needed".to_owned(),
            });
        }
        let lines = names.iter().map(|name| Line::new(name, config, hosts));
        let lines: Result<Arc<[Line]>, _> = lines.collect();
        Ok(Self {
            lines: lines?,
            token: None,
            names,
            current: AtomicUsize::new(0),
        })
    }

    /// The same, over the same connections, with a token in every call.
    pub(crate) fn with_token(&self, token: &str) -> Result<Self, ClientError> {
        let token = token.trim();
        let is_token = !token.is_empty() && token.bytes().all(|byte| byte.is_ascii_graphic());
        let value = HeaderValue::try_from(format!("Bearer {token}")).ok();
        let Some(mut value) = value.filter(|_| is_token) else {
            return Err(ClientError::Endpoint {
                endpoint: self.names.join(", "),
                detail: "the token is empty, or has characters that none has".to_owned(),
            });
        };
        value.set_sensitive(true);
        Ok(Self {
            lines: Arc::clone(&self.lines),
            token: Some(value),
            names: self.names.clone(),
            current: AtomicUsize::new(self.current.load(Ordering::Relaxed)),
        })
    }

    /// The one in use, and the way there.
    pub(crate) fn current(&self) -> (Route, Stubs) {
        let endpoint = self.current.load(Ordering::Relaxed);
        let link = self.lines[endpoint].link();
        let route = Route {
            endpoint,
            link: link.number,
        };
        let answers = Answers::of(link.channel, self.token.clone());
        (route, Stubs::new(answers, link.listener))
    }

    /// Goes on to the next one, or to the next node behind the only one, unless somebody else has left `failed` already.
    pub(crate) fn move_on(&self, failed: Route, now: Duration) {
        let from = failed.endpoint;
        if self.lines.len() == 1 {
            self.lines[from].turn(failed.link, now);
            return;
        }
        let next = (from + 1) % self.lines.len();
        let moved = self
            .current
            .compare_exchange(from, next, Ordering::Relaxed, Ordering::Relaxed);
        if moved.is_ok() {
            tracing::debug!(
                from = self.names[from],
                to = self.names[next],
                "another endpoint"
            );
        }
    }

    /// How many there are.
    pub(crate) fn count(&self) -> u32 {
        u32::try_from(self.lines.len()).unwrap_or(u32::MAX)
    }

    /// The name of the one that `route` leads to.
    pub(crate) fn name(&self, route: Route) -> &str {
        &self.names[route.endpoint]
    }

    /// Whether none of them can be the right one, however long one waits.
    pub(crate) fn are_all_wrong(&self) -> bool {
        let unusable = self.unusable();
        let wrong = |one: &Unusable| one.mismatch.is_some_and(Mismatch::is_lasting);
        unusable.len() == self.lines.len() && unusable.iter().all(wrong)
    }

    /// Whether there is one whose last call had an answer, or that was never called.
    pub(crate) fn any_answers(&self) -> bool {
        self.unusable().len() < self.lines.len()
    }

    /// Those whose last call had no answer.
    pub(crate) fn unusable(&self) -> Vec<Unusable> {
        let each = self.names.iter().zip(&*self.lines);
        let unusable = each.filter_map(|(name, line)| {
            let (detail, mismatch) = line.link().listener.failure()?;
            Some(Unusable {
                endpoint: name.clone(),
                detail,
                mismatch,
            })
        });
        unusable.collect()
    }
}

impl fmt::Debug for Endpoints {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(&self.names).finish()
    }
}
