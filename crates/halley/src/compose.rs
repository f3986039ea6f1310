//! The one place that knows what a replica and an edge are made of.
//!
//! Both are the same rooms over another log: a replica's log is its own, an edge's lies behind the peer
//! listener of a replica. Invariant: nothing outside of this file asks for a node's role to decide anything.

use std::{
    io,
    net::SocketAddr,
    sync::{Arc, OnceLock, Weak},
    time::Duration,
};

use halley_auth::{Access, Upkeep};
use halley_env::{Disk, Env, Task};
use halley_http::{HttpConfig, HttpServer, OtherNode};
use halley_hub::{Hub, HubConfig};
use halley_log::{Check, ClusterAdmin, Publisher, RemoteLog, ShardLog, Upstream, quotas::Quotas};
use halley_net::{ClientSide, TlsError};
use halley_ops::{MetricsHandle, OpsServer};
use halley_replica::{
    Addresses, Answering, Bootstrap, Fatal, Keeping, Replica, ReplicaConfig, StartError,
};
use halley_rpc::{
    EndpointError, GrpcConfig, GrpcPeers, GrpcServer, GrpcUpstream, PeerConfig, PeerServer,
};
use halley_store::Reading;
use thiserror::Error;
use tokio::net::{TcpListener, TcpSocket};

use crate::{
    access,
    descriptors::Shares,
    exits::Exits,
    renewal::{FileError, Renewals, Renewing},
    settings::{DemoNode, ReplicaSettings, Settings},
    threads::Threads,
    tls::{self, Mutual},
    view::{Checked, View},
};

/// Longest that handing leadership over may take; it needs milliseconds when somebody can take it.
const HAND_OVER_WITHIN: Duration = Duration::from_secs(2);

/// Why there is no node.
#[derive(Debug, Error)]
pub(crate) enum ComposeError {
    /// A listener cannot be opened.
    #[error("the {listener} listener cannot be opened on {address}: {reason}")]
    Listener {
        /// Which.
        listener: &'static str,
        /// Where.
        address: SocketAddr,
        /// What the system says.
        reason: io::Error,
    },
    /// An upstream has no address that can be.
    #[error("upstream {address}: {reason}")]
    Upstream {
        /// The address.
        address: String,
        /// Why.
        reason: EndpointError,
    },
    /// A certificate or key cannot be read.
    #[error("TLS: {0}")]
    TlsFile(#[from] FileError),
    /// A file of keys that tokens are checked with.
    #[error("auth.keys: {0}")]
    Keys(FileError),
    /// A certificate or key is none.
    #[error("the {listener} listener: {reason}")]
    Tls {
        /// For which listener.
        listener: &'static str,
        /// What is wrong.
        reason: TlsError,
    },
    /// The machine has no thread left, or nothing to watch sockets with.
    #[error("the threads for replication or gRPC cannot be set up: {0}")]
    Threads(io::Error),
    /// The disk cannot be used.
    #[error(transparent)]
    Replica(#[from] StartError),
}

/// A node with all its rooms. [`Node::drain`] ends it; dropping it cuts everything off.
#[derive(Debug)]
pub(crate) struct Node {
    log: OwnLog,
    hub: Hub,
    http: HttpServer,
    grpc: GrpcServer,
    peer: Option<PeerServer>,
    ops: OpsServer,
    view: Arc<View>,
    _leaving: Option<Task>,
    /// Renews TLS when its files change.
    certificates: Renewing,
    /// Keeps keys from elsewhere and revocations up to date.
    rights: Upkeep,
    listeners: Vec<(&'static str, SocketAddr)>,
    /// An edge has none: its way to the replicas is on the threads for browsers.
    _grpc_threads: Option<Threads>,
}

/// The log, as the one who ends it knows it.
#[derive(Debug)]
enum OwnLog {
    Replica(Arc<Replica>, Threads),
    Remote(Arc<RemoteLog>),
}

impl OwnLog {
    /// Lets it grow with all shards if the `settings` say so.
    fn allow_longer(&self, settings: &Settings) {
        if let (Self::Replica(replica, _), Some(own)) = (self, &settings.replica) {
            replica.allow_longer_log(own.longer_log);
        }
    }

    fn seam(&self) -> Arc<dyn ShardLog> {
        match self {
            Self::Replica(log, _) => Arc::clone(log) as _,
            Self::Remote(log) => Arc::clone(log) as _,
        }
    }

    fn admin(&self, settings: &Settings) -> Arc<dyn ClusterAdmin> {
        match self {
            Self::Replica(replica, _) => replica.admin(),
            Self::Remote(log) => log.admin(settings.name.clone(), &settings.upstream),
        }
    }

    fn answering(&self) -> Option<Arc<dyn Answering>> {
        match self {
            Self::Replica(replica, _) => Some(replica.answering()),
            Self::Remote(_) => None,
        }
    }

    fn checked(&self) -> Option<Arc<dyn Checked>> {
        match self {
            Self::Replica(replica, _) => Some(Arc::clone(replica) as _),
            Self::Remote(_) => None,
        }
    }

    /// Sends readers elsewhere once another node has the place of this one, which goes on until it is not needed any more.
    fn let_readers_go(&self, hub: &Hub, env: &Env) -> Option<Task> {
        let Self::Replica(replica, _) = self else {
            return None;
        };
        let (replica, hub) = (Arc::clone(replica), hub.clone());
        let leaving = async move {
            replica.replaced().await;
            hub.drain();
        };
        Some(env.spawn.spawn("leaving", Box::pin(leaving)))
    }

    async fn hand_over(&self) {
        if let Self::Replica(replica, _) = self {
            replica.hand_over(HAND_OVER_WITHIN).await;
        }
    }

    async fn close(&self) {
        match self {
            Self::Replica(log, _) => log.close().await,
            Self::Remote(log) => log.close().await,
        }
    }
}

impl Checked for Replica {
    fn checks(&self) -> Vec<Check> {
        self.checks()
    }
}

async fn replica(
    settings: &Settings,
    own: &ReplicaSettings,
    bound: &Listening,
    tls: Option<&ClientSide>,
    (reading, exits): (Arc<Reading>, Arc<Exits>),
    disk: Arc<dyn Disk>,
    env: &Env,
) -> Result<OwnLog, ComposeError> {
    let told = |given: &Option<String>, bound: Option<&Bound>| {
        let bound = bound.map(|(_, address, _)| address.to_string());
        given.clone().or(bound).unwrap_or_default()
    };
    let config = ReplicaConfig {
        name: settings.name.clone(),
        addresses: Addresses {
            peer: told(&own.advertise.peer, bound.peer.as_ref()),
            grpc: told(&own.advertise.grpc, Some(&bound.grpc)),
            http: told(&own.advertise.http, Some(&bound.http)),
        },
        data: own.data.clone(),
        bootstrap: Bootstrap {
            members: own.members.clone(),
            shards: settings.shards,
            settings: settings.shard.clone(),
        },
        peers: own.peers.clone(),
        timing: own.timing,
        replace_after: own.replace_after,
        disk: own.disk,
        keeping: Keeping::default(),
        reading,
        catalogue: true,
    };
    let threads = Threads::for_replication(env).map_err(ComposeError::Threads)?;
    let (tls, env) = (tls.cloned(), threads.env(env));
    let started: Arc<OnceLock<Weak<Replica>>> = Arc::default();
    let known = Arc::clone(&started);
    let fatal: Fatal = Arc::new(move |reason| {
        // What keeps a cluster from beginning lies in somebody's settings, and is over once those are right.
        let replica = known.get().and_then(Weak::upgrade);
        let counts = replica.is_none_or(|replica| replica.is_member());
        exits.end(&reason, counts)
    });
    let starting = async move {
        let peers = Arc::new(GrpcPeers::new(tls));
        Replica::start(config, env, disk, peers, fatal).await
    };
    let replica = threads.run(starting).await?;
    let _set_once = started.set(Arc::downgrade(&replica));
    replica.share_at_first(settings.shares);
    Ok(OwnLog::Replica(replica, threads))
}

fn remote(
    settings: &Settings,
    tls: Option<&ClientSide>,
    env: &Env,
) -> Result<OwnLog, ComposeError> {
    let upstream = |address: &String| {
        let upstream =
            GrpcUpstream::new(address, tls).map_err(|reason| ComposeError::Upstream {
                address: address.clone(),
                reason,
            })?;
        Ok(Arc::new(upstream) as Arc<dyn Upstream>)
    };
    let upstreams = settings.upstream.iter().map(upstream);
    let upstreams = upstreams.collect::<Result<_, ComposeError>>()?;
    Ok(OwnLog::Remote(RemoteLog::new(upstreams, env.clone())))
}

fn of_tls(listener: &'static str, reason: TlsError) -> ComposeError {
    ComposeError::Tls { listener, reason }
}

impl Node {
    /// Reads certificates, opens the listeners, then starts the rooms, from the log upward. An end for an error inside is noted in `exits`.
    ///
    /// # Errors
    /// [`ComposeError`]
    pub(crate) async fn start(
        settings: &Settings,
        shares: Shares,
        exits: Arc<Exits>,
        disk: Arc<dyn Disk>,
        metrics: MetricsHandle,
        env: &Env,
    ) -> Result<Self, ComposeError> {
        // Files first: a mistake in them does not go away, a taken port may.
        let mut renewals = Renewals::default();
        let mutual = settings.tls.peer.as_ref();
        let mutual = mutual.map(|files| tls::mutual(files, &mut renewals));
        let mutual = mutual.transpose()?;
        let access = access::read(settings.auth.as_ref(), &mut renewals, env);
        let access = access.map_err(ComposeError::Keys)?;
        let for_back_ends = grpc_config(settings, shares, &access, &mut renewals)?;
        let for_browsers = http_config(settings, shares, &access, &mut renewals)?;
        let (bound, ops) = Listening::open(settings)?;
        let listeners = bound.addresses(&ops);
        let client = mutual.as_ref().map(|mutual| &mutual.client);
        let first = Arc::clone(&exits) as _;
        let view = Arc::new(View::new(settings.name.clone(), settings.role, first));
        let seen = Arc::clone(&view) as _;
        // Before the disk is opened: a long log is no reason to end the process.
        let ops = OpsServer::start_for(shares.ops, ops.2, seen, metrics, env.clone());
        let log = match &settings.replica {
            Some(own) => {
                let watched = (view.reading(), Arc::clone(&exits));
                replica(settings, own, &bound, client, watched, disk, env).await?
            }
            None => remote(settings, client, env)?,
        };
        log.allow_longer(settings);
        view.opened(log.seam(), log.checked());
        let peer = match bound.peer {
            Some(listener) => Some(peer(listener, &log, mutual, shares, env)?),
            None => None,
        };
        let following = HubConfig {
            // Whoever may read something can be denied it again.
            stays_current: !access.is_open(),
            ..HubConfig::default()
        };
        let hub = Hub::start(log.seam(), env.clone(), following);
        view.guarded(access.clone());
        let rights = access.keep(log.seam());
        hub.before_events(rights.refresher());
        let sessions = settings.sessions_per_minute;
        let quotas = Quotas::with_sessions(settings.quotas, sessions, Arc::clone(&env.clock));
        hub.limit(quotas.clone());
        let publisher = Publisher::new(log.seam(), env.clone()).within(quotas);
        let (said, admin) = (publisher.clone(), Some(log.admin(settings)));
        let (of_grpc, of_http) = (bound.grpc.2, bound.http.2);
        let threads = settings.replica.as_ref().map(|_| Threads::for_grpc(env));
        let threads = threads.transpose().map_err(ComposeError::Threads)?;
        let grpc = serve_on(threads.as_ref(), of_grpc, env, |listener, env| {
            let view = Some(Arc::clone(&view) as _);
            GrpcServer::start_for(view, listener, hub.clone(), said, admin, for_back_ends, env)
        })?;
        let http = HttpServer::start(of_http, hub.clone(), publisher, for_browsers, env.clone());
        view.started();
        Ok(Self {
            _leaving: log.let_readers_go(&hub, env),
            log,
            hub,
            http,
            grpc,
            peer,
            ops,
            view,
            certificates: renewals.keep(env),
            rights,
            listeners,
            _grpc_threads: threads,
        })
    }

    /// Where it listens, by name.
    pub(crate) fn listeners(&self) -> &[(&'static str, SocketAddr)] {
        &self.listeners
    }

    /// Goes by `settings` from now on, as far as a running node can.
    pub(crate) fn read_again(&self, settings: &Settings) {
        let shares = Shares::again(settings);
        self.http.set_connections_max(shares.http);
        self.certificates.look_now();
    }

    /// Goes down in order: not ready at once; leadership to others, so that publishes go on there; subscribers over
    /// HTTP told to come back elsewhere within `max`, running calls answered within their grace; then the rooms are
    /// ended from the top downward, the disk last.
    pub(crate) async fn drain(self, max: Duration) {
        self.view.drain();
        self.grpc.drain().await;
        tokio::join!(self.log.hand_over(), self.http.drain(max));
        self.hub.drain();
        self.grpc.stop().await;
        self.hub.close().await;
        if let Some(peer) = self.peer {
            peer.stop().await;
        }
        self.log.close().await;
        self.ops.stop().await;
        self.certificates.stop().await;
        self.rights.stop().await;
    }
}

fn peer(
    listener: Bound,
    log: &OwnLog,
    mutual: Option<Mutual>,
    shares: Shares,
    env: &Env,
) -> Result<PeerServer, ComposeError> {
    let config = PeerConfig {
        tls: mutual.map(|mutual| mutual.server),
        connections_max: served(shares.peer),
        ..PeerConfig::default()
    };
    let threads = match log {
        OwnLog::Replica(_, threads) => Some(threads),
        OwnLog::Remote(_) => None,
    };
    let started = serve_on(threads, listener.2, env, |listener, env| {
        PeerServer::start(listener, log.seam(), log.answering(), config, env)
    })?;
    started.map_err(|reason| of_tls("peer", reason))
}

/// The server that `start` makes of `listener`: on `threads`, or else on those for browsers.
fn serve_on<S>(
    threads: Option<&Threads>,
    listener: TcpListener,
    env: &Env,
    start: impl FnOnce(TcpListener, Env) -> S,
) -> Result<S, ComposeError> {
    let Some(threads) = threads else {
        return Ok(start(listener, env.clone()));
    };
    let listener = threads.take_over(listener).map_err(ComposeError::Threads)?;
    let _entered = threads.enter();
    Ok(start(listener, threads.env(env)))
}

/// The listeners of a node beside that of the platform, open and not served yet.
struct Listening {
    http: Bound,
    grpc: Bound,
    peer: Option<Bound>,
}

impl Listening {
    /// Opens all of them, and the platform's.
    fn open(settings: &Settings) -> Result<(Self, Bound), ComposeError> {
        let listen = settings.listen;
        let open = Self {
            http: bind("http", listen.http)?,
            grpc: bind("grpc", listen.grpc)?,
            peer: match settings.replica {
                Some(_) => Some(bind("peer", listen.peer)?),
                None => None,
            },
        };
        Ok((open, bind("ops", listen.ops)?))
    }

    fn addresses(&self, ops: &Bound) -> Vec<(&'static str, SocketAddr)> {
        let all = [
            Some(&self.http),
            Some(&self.grpc),
            self.peer.as_ref(),
            Some(ops),
        ];
        let all = all.into_iter().flatten();
        all.map(|(name, address, _)| (*name, *address)).collect()
    }
}
type Bound = (&'static str, SocketAddr, TcpListener);

/// How long somebody may take nothing and answer nothing who came while the node began; its rooms set their own limits.
const VANISHED_WITHIN: Duration = Duration::from_secs(150);

/// With room for as many connections that wait to be accepted as the system allows: a node that dies sends all of its own to
/// others at once.
fn listen(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = match address {
        SocketAddr::V4(_) => TcpSocket::new_v4()?,
        SocketAddr::V6(_) => TcpSocket::new_v6()?,
    };
    // A port is free again at once, though connections of before are still known.
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    // Whoever comes before the node is ready for him has what the listener has by then. It is set once more, and told if it
    // cannot be, when he is let in.
    let _set = halley_env::send_at_once(&socket);
    let _set = halley_env::end_vanished(&socket, VANISHED_WITHIN);
    socket.listen(i32::MAX.unsigned_abs())
}

fn bind(listener: &'static str, address: SocketAddr) -> Result<Bound, ComposeError> {
    let failed = |reason| ComposeError::Listener {
        listener,
        address,
        reason,
    };
    let bound = listen(address).map_err(failed)?;
    let address = bound.local_addr().map_err(failed)?;
    Ok((listener, address, bound))
}

/// Of so many descriptors a gRPC listener uses a fifth for connections that have not said anything yet.
fn served(share: usize) -> usize {
    share - share / 5
}

fn grpc_config(
    settings: &Settings,
    shares: Shares,
    access: &Access,
    renewals: &mut Renewals,
) -> Result<GrpcConfig, ComposeError> {
    let defaults = GrpcConfig::default();
    let tls = settings.tls.grpc.as_ref();
    let tls = tls.map(|files| tls::server(files, renewals));
    Ok(GrpcConfig {
        limits: settings.limits.clone(),
        grace: defaults.grace.min(settings.drain_max),
        tls: tls.transpose()?,
        proxies: settings.proxies.clone(),
        access: access.clone(),
        connections_max: served(shares.grpc),
        connection_age_max: settings.grpc_connection_age_max,
        ..defaults
    })
}

fn http_config(
    settings: &Settings,
    shares: Shares,
    access: &Access,
    renewals: &mut Renewals,
) -> Result<HttpConfig, ComposeError> {
    let tls = settings.tls.http.as_ref();
    let tls = tls.map(|files| tls::browsers(files, renewals));
    Ok(HttpConfig {
        tls: tls.transpose()?,
        node: settings.name.clone(),
        bayeux: settings.bayeux.clone(),
        cors_origins: settings.cors_origins.clone(),
        demos: settings.demos,
        nodes: settings.demos_nodes.iter().map(other).collect(),
        streams_together_from: settings.streams_together_from,
        limits: settings.limits.clone(),
        head: settings.head,
        proxy_protocol: settings.proxy_protocol,
        proxies: settings.proxies.clone(),
        access: access.clone(),
        connections_max: shares.http,
        connection_age_max: settings.http_connection_age_max,
        refusals_max: shares.refusals,
        keepalive: settings.http_keepalive,
        ..HttpConfig::default()
    })
}

fn other(node: &DemoNode) -> OtherNode {
    OtherNode {
        name: node.name.clone(),
        http: node.http,
    }
}

#[cfg(test)]
mod tests;
