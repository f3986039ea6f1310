//! The public gRPC listener: `halley.v1.Broker`, `halley.v1.Cluster`, health and reflection.

use std::{net::SocketAddr, sync::Arc, time::Duration};

use futures_util::FutureExt as _;
use halley_auth::Access;
use halley_env::{Env, Task};
use halley_hub::Hub;
use halley_log::{ClusterAdmin, NodeView, Publisher};
use halley_net::{DrainSwitch, Proxies, ServerSide};
use halley_wire::limits::Limits;
use prost::Message as _;
use prost_types::FileDescriptorSet;
use tokio::net::TcpListener;
use tonic::{service::Routes, transport::Server};
use tonic_health::pb::health_server::HealthServer;

use crate::{
    broker::Broker,
    cluster::Cluster,
    health::{Health, Phase},
    limits,
    listening::{Listening, by_age},
    observe::Observe,
    proto::{
        PUBLIC_DESCRIPTORS,
        v1::{broker_server::BrokerServer, cluster_server::ClusterServer},
    },
};

/// Bounds of the public services.
#[derive(Clone, Debug)]
pub struct GrpcConfig {
    /// What clients may send and ask for at a time. The contract's.
    pub limits: Limits,
    /// How long a call may take that does not say so itself, and the most it may ask for. 30 s.
    pub deadline: Duration,
    /// A subscriber hears of its cursor at least this often. 15 s.
    pub progress_every: Duration,
    /// How long history waits for a cursor that this node has not reached. 10 s.
    pub patience: Duration,
    /// How long calls that run may take to end when the listener stops. 10 s.
    pub grace: Duration,
    /// TLS; plain text without it. None.
    pub tls: Option<ServerSide>,
    /// Proxies that may say whose a call is. None.
    pub proxies: Proxies,
    /// Who may do what. Everybody everything.
    pub access: Access,
    /// Connections served at a time; those beyond are told that they were refused. Any number.
    pub connections_max: usize,
    /// How old a connection may become, about: then it is told to go (GOAWAY), and a subscription that it carries ends with a
    /// time to come back. Any age.
    pub connection_age_max: Option<Duration>,
}

impl Default for GrpcConfig {
    fn default() -> Self {
        Self {
            limits: Limits::CONTRACT,
            deadline: Duration::from_secs(30),
            progress_every: Duration::from_secs(15),
            patience: Duration::from_secs(10),
            grace: Duration::from_secs(10),
            tls: None,
            proxies: Proxies::default(),
            access: Access::default(),
            connections_max: usize::MAX,
            connection_age_max: None,
        }
    }
}

/// The running listener; dropping it cuts every connection, [`GrpcServer::stop`] ends it properly.
#[derive(Debug)]
pub struct GrpcServer {
    listening: Listening,
    health: Arc<Health>,
    _looking: Task,
    grace: Duration,
}

impl GrpcServer {
    /// Serves on `listener`. Without `admin` every call of `halley.v1.Cluster` is refused as `unsupported`. Must be called
    /// within a tokio runtime.
    ///
    /// # Panics
    /// When the descriptors built into this program are unreadable, which its tests exclude.
    pub fn start(
        listener: TcpListener,
        hub: Hub,
        publisher: Publisher,
        admin: Option<Arc<dyn ClusterAdmin>>,
        config: GrpcConfig,
        env: Env,
    ) -> Self {
        Self::start_for(None, listener, hub, publisher, admin, config, env)
    }

    /// As [`GrpcServer::start`]; its health is `NOT_SERVING` also while the node of `view` is not ready.
    ///
    /// # Panics
    /// As there.
    pub fn start_for(
        view: Option<Arc<dyn NodeView>>,
        listener: TcpListener,
        hub: Hub,
        publisher: Publisher,
        admin: Option<Arc<dyn ClusterAdmin>>,
        config: GrpcConfig,
        env: Env,
    ) -> Self {
        let (health, grace) = (Arc::new(Health::new(view)), config.grace);
        let looking = Arc::clone(&health).keep_looking(Arc::clone(&env.clock));
        let looking = env.spawn.spawn("grpc-health", Box::pin(looking));
        let (tls, served) = (config.tls.clone(), (config.connections_max, None));
        let (age_max, progress_every) = (config.connection_age_max, config.progress_every);
        let observe = Observe::new(Arc::clone(&env.clock));
        let access = config.access.clone();
        let (name, own) = ("grpc listener", env.clone());
        let listening = Listening::start(name, listener, tls, served, own, |incoming, stopping| {
            let leave = stopping.begins().map(drop).boxed();
            let cluster = Cluster::new(admin, access, config.deadline, stopping.clone(), &env);
            let readable = "built-in descriptors are readable";
            let routes = routes_of(Broker::new(hub, publisher, config, stopping, env))
                .add_service(ClusterServer::new(cluster))
                .add_service(HealthServer::from_arc(Arc::clone(&health)))
                .add_service(reflection().build_v1().expect(readable))
                .add_service(reflection().build_v1alpha().expect(readable));
            by_age(incoming, leave, age_max, move |incoming, leave, age| {
                builder(age, progress_every)
                    .layer(observe.clone())
                    .add_routes(routes.clone())
                    .serve_with_incoming_shutdown(incoming, leave)
            })
        });
        Self {
            listening,
            health,
            _looking: looking,
            grace,
        }
    }

    /// Where it listens.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.listening.address()
    }

    /// Says `NOT_SERVING` from now on, and goes on serving: callers that look elsewhere have time to.
    pub async fn drain(&self) {
        self.health.enter(Phase::Draining);
    }

    /// Ends it: no new calls, `grace` for those that run, then connections are cut. Subscriptions end early only if
    /// the hub was drained before. Streams of publishes end once what they have read is answered.
    pub async fn stop(self) {
        self.health.enter(Phase::Stopping);
        self.listening.stop(self.grace).await;
    }
}

/// `halley.v1.Broker` without a listener, for callers in the same process. It never drains.
#[doc(hidden)]
#[must_use]
pub fn broker_service(hub: Hub, publisher: Publisher, config: GrpcConfig, env: Env) -> Routes {
    let (_, never) = DrainSwitch::new(&env);
    routes_of(Broker::new(hub, publisher, config, never, env))
}

fn routes_of(broker: Broker) -> Routes {
    Routes::new(BrokerServer::new(broker).max_decoding_message_size(limits::DECODED_BYTES_MAX))
}

/// The listener's transport, for connections that may become so old.
fn builder(age: Option<Duration>, progress_every: Duration) -> Server {
    let server = match age {
        None => Server::builder(),
        // Subscriptions that began just before end by themselves, with a sign of life at the latest; a stream of publishes is cut, and its client sends again
        // what was not answered.
        Some(age) => Server::builder()
            .max_connection_age(age)
            .max_connection_age_grace(age + age / 4 + progress_every * 2),
    };
    server
        .initial_stream_window_size(limits::WINDOW_BYTES)
        .initial_connection_window_size(limits::CONNECTION_WINDOW_BYTES)
        .max_concurrent_streams(limits::STREAMS_MAX)
        .http2_max_pending_accept_reset_streams(Some(limits::RESETS_MAX))
        .http2_keepalive_interval(Some(limits::KEEP_ALIVE_EVERY))
        .http2_keepalive_timeout(Some(limits::KEEP_ALIVE_WITHIN))
}

fn reflection() -> tonic_reflection::server::Builder<'static> {
    tonic_reflection::server::Builder::configure()
        .register_encoded_file_descriptor_set(PUBLIC_DESCRIPTORS)
        .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
        .register_file_descriptor_set(error_details())
}

/// The messages in which refusals carry their reasons, so that tools show them in words. tonic-types names their files
/// without the folder by which everybody imports them.
fn error_details() -> FileDescriptorSet {
    let mut files = FileDescriptorSet::decode(tonic_types::pb::FILE_DESCRIPTOR_SET)
        .expect("built-in descriptors are readable");
    for file in &mut files.file {
        if file.package() == "google.rpc" {
            file.name = Some(format!("google/rpc/{}", file.name()));
        }
    }
    files
}
