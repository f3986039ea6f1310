//! A node's own `halley.v1.Broker`, called without a socket.
//!
//! Invariant: a process has one, from its first call on, so that its streams share its quotas.

use std::{
    net::SocketAddr,
    sync::{Arc, OnceLock},
};

use futures_util::{
    Stream, StreamExt as _, TryStreamExt as _,
    stream::{self, BoxStream},
};
use halley_env::Env;
use halley_hub::Hub;
use halley_log::{Publisher, quotas::Quotas};
use halley_proto::v1::{PublishRequest, PublishStreamResponse, broker_client::BrokerClient};
use halley_rpc::GrpcConfig;
use halley_shard::limits::BATCH_EVENTS_MAX;
use tonic::{Request, Status, service::Routes, transport::server::TcpConnectInfo};

use crate::plan::Plan;

/// Clones are the same service.
#[derive(Clone, Debug)]
pub(crate) struct Service {
    hub: Hub,
    publisher: Publisher,
    env: Env,
    started: Arc<OnceLock<(Routes, Quotas)>>,
}

impl Service {
    pub(crate) fn new(hub: Hub, publisher: Publisher, env: Env) -> Self {
        Self {
            hub,
            publisher,
            env,
            started: Arc::default(),
        }
    }

    /// The answers to the `requests` of client number `client`.
    pub(super) fn publish_stream(
        &self,
        plan: &Plan,
        client: u64,
        requests: impl Stream<Item = PublishRequest> + Send + 'static,
    ) -> BoxStream<'static, Result<PublishStreamResponse, Status>> {
        let (routes, quotas) = self.started.get_or_init(|| self.start(plan));
        // The third client has the address of the first.
        let from = SocketAddr::from(([198, 51, 100, u8::from(client == 1)], 1));
        // A quota lets a full batch pass at once. This uses that up, or no stream here would ever wait.
        let _used_or_not = quotas.publish(from.ip().into(), BATCH_EVENTS_MAX, 0);
        let mut request = Request::new(requests);
        request.extensions_mut().insert(TcpConnectInfo {
            local_addr: None,
            remote_addr: Some(from),
        });
        let mut stub = BrokerClient::new(routes.clone());
        let calling =
            async move { Ok::<_, Status>(stub.publish_stream(request).await?.into_inner()) };
        stream::once(calling).try_flatten().boxed()
    }

    fn start(&self, plan: &Plan) -> (Routes, Quotas) {
        let numbered = plan.numbered.expect("only such a plan has these clients");
        let quotas = Quotas::new(numbered.quotas, Arc::clone(&self.env.clock));
        let publisher = self.publisher.clone().within(quotas.clone());
        let config = GrpcConfig {
            deadline: numbered.deadline,
            ..GrpcConfig::default()
        };
        let routes =
            halley_rpc::broker_service(self.hub.clone(), publisher, config, self.env.clone());
        (routes, quotas)
    }
}
