//! `grpc.health.v1`: whether this node should be given work, as `/readyz` says it.
//!
//! Invariant: a watch ends when its listener stops, which would otherwise wait for it.

use std::sync::Arc;

use futures_util::stream::{self, BoxStream, StreamExt as _};
use halley_env::Clock;
use halley_log::NodeView;
use halley_net::Drain;
use tokio::sync::watch;
use tonic::{Request, Response, Status};
use tonic_health::pb::{
    HealthCheckRequest, HealthCheckResponse, health_check_response::ServingStatus, health_server,
};

use crate::limits;

/// The service of one node.
#[derive(Clone, Debug)]
pub(crate) struct Health {
    /// Without it the node counts as ready.
    pub(crate) view: Option<Arc<dyn NodeView>>,
    pub(crate) drains: watch::Receiver<bool>,
    /// Begins when the listener stops, which is after it `drains`.
    pub(crate) stopping: Drain,
    pub(crate) clock: Arc<dyn Clock>,
}

impl Health {
    /// That of the service which is asked for; the empty one is the node.
    fn of(&self, request: &Request<HealthCheckRequest>) -> Result<Self, Status> {
        match request.get_ref().service.as_str() {
            "" | "halley.v1.Broker" => Ok(self.clone()),
            // Operators need it most where a node is not ready.
            "halley.v1.Cluster" => Ok(Self {
                view: None,
                ..self.clone()
            }),
            _ => Err(Status::not_found("service not registered")),
        }
    }

    fn now(&self) -> HealthCheckResponse {
        let is_ready = self.view.as_ref().is_none_or(|view| view.status().ready());
        let status = match is_ready && !*self.drains.borrow() {
            true => ServingStatus::Serving,
            false => ServingStatus::NotServing,
        };
        HealthCheckResponse {
            status: status.into(),
        }
    }

    /// The next that differs from what was `told`; `None` once the listener stops.
    async fn next(&mut self, told: Option<HealthCheckResponse>) -> Option<HealthCheckResponse> {
        loop {
            let (stops, now) = (self.stopping.begun(), self.now());
            if told != Some(now) {
                return Some(now);
            }
            if stops {
                return None;
            }
            tokio::select! {
                Ok(()) = self.drains.changed() => {}
                _ = self.stopping.begins() => {}
                () = self.clock.sleep(limits::HEALTH_EVERY) => {}
            }
        }
    }
}

#[tonic::async_trait]
impl health_server::Health for Health {
    type WatchStream = BoxStream<'static, Result<HealthCheckResponse, Status>>;

    async fn check(
        &self,
        request: Request<HealthCheckRequest>,
    ) -> Result<Response<HealthCheckResponse>, Status> {
        Ok(Response::new(self.of(&request)?.now()))
    }

    async fn watch(
        &self,
        request: Request<HealthCheckRequest>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        let first = (self.of(&request)?, None);
        let changes = stream::unfold(first, |(mut health, told)| async move {
            let next = health.next(told).await?;
            Some((Ok(next), (health, Some(next))))
        });
        Ok(Response::new(changes.boxed()))
    }
}
