//! `grpc.health.v1`: whether this node should be given work, as `/readyz` says it.
//!
//! Invariant: all watches share one look at the node. They end when their listener stops, which would otherwise wait for them;
//! those of tonic-health's own service do not.

use std::sync::{Arc, Mutex};

use futures_util::stream::{self, BoxStream, StreamExt as _};
use halley_env::Clock;
use halley_log::NodeView;
use tokio::sync::{Notify, watch};
use tonic::{Request, Response, Status};
use tonic_health::pb::{
    HealthCheckRequest, HealthCheckResponse, health_check_response::ServingStatus, health_server,
};

use crate::limits;

/// What a node is doing; it never comes back from the last two.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Phase {
    Ready,
    NotReady,
    Draining,
    Stopping,
}

/// The service of one node.
#[derive(Debug)]
pub(crate) struct Health {
    /// Without it the node counts as ready. One looks at a time, so that an older look replaces no newer one.
    view: Mutex<Option<Arc<dyn NodeView>>>,
    phase: watch::Sender<Phase>,
    /// A watch has begun.
    watched: Notify,
}

impl Health {
    pub(crate) fn new(view: Option<Arc<dyn NodeView>>) -> Self {
        Self {
            view: Mutex::new(view),
            phase: watch::Sender::new(Phase::Ready),
            watched: Notify::new(),
        }
    }

    /// Tells all who watch, unless that would take back a drain or a stop.
    pub(crate) fn enter(&self, next: Phase) {
        self.phase.send_if_modified(|phase| {
            let may_change = next > *phase || *phase < Phase::Draining;
            may_change && std::mem::replace(phase, next) != next
        });
    }

    /// Looks at the node now and then while anybody watches, once for all of them.
    pub(crate) async fn keep_looking(self: Arc<Self>, clock: Arc<dyn Clock>) {
        loop {
            self.watched.notified().await;
            while !self.phase.is_closed() {
                clock.sleep(limits::HEALTH_EVERY).await;
                self.look();
            }
        }
    }

    fn look(&self) {
        let view = self.view.lock().expect("nobody panics while looking");
        let is_ready = view.as_ref().is_none_or(|view| view.status().ready());
        self.enter(if is_ready {
            Phase::Ready
        } else {
            Phase::NotReady
        });
    }
}

/// The last phase in which a service serves; the empty one is the node.
fn last_serving(request: &Request<HealthCheckRequest>) -> Result<Phase, Status> {
    match request.get_ref().service.as_str() {
        "" | "halley.v1.Broker" => Ok(Phase::Ready),
        // Operators need it most where a node is not ready.
        "halley.v1.Cluster" => Ok(Phase::NotReady),
        _ => Err(Status::not_found("service not registered")),
    }
}

fn response(serves: bool) -> HealthCheckResponse {
    let status = match serves {
        true => ServingStatus::Serving,
        false => ServingStatus::NotServing,
    };
    HealthCheckResponse {
        status: status.into(),
    }
}

#[tonic::async_trait]
impl health_server::Health for Health {
    type WatchStream = BoxStream<'static, Result<HealthCheckResponse, Status>>;

    async fn check(
        &self,
        request: Request<HealthCheckRequest>,
    ) -> Result<Response<HealthCheckResponse>, Status> {
        let last = last_serving(&request)?;
        self.look();
        Ok(Response::new(response(*self.phase.borrow() <= last)))
    }

    async fn watch(
        &self,
        request: Request<HealthCheckRequest>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        let (last, phases) = (last_serving(&request)?, self.phase.subscribe());
        self.look();
        self.watched.notify_one();
        let changes = stream::unfold((phases, None), move |(mut phases, told)| async move {
            let is_news = |phase: &Phase| told != Some(*phase <= last) || *phase == Phase::Stopping;
            let serves = *phases.wait_for(is_news).await.ok()? <= last;
            (told != Some(serves)).then(|| (Ok(response(serves)), (phases, Some(serves))))
        });
        Ok(Response::new(changes.boxed()))
    }
}
