//! `halley.v1.Broker`: decodes, asks the rooms below, encodes. Decides nothing about events.

mod channels;
mod forms;
mod history;
mod publish;
mod publish_stream;
mod subscribe;
mod waves;

use std::{
    pin::{Pin, pin},
    time::Duration,
};

use futures_util::stream::BoxStream;
use halley_auth::Who;
use halley_env::Env;
use halley_hub::Hub;
use halley_log::{Cluster, LogError, Publisher, ShardLog};
use halley_net::Drain;
use halley_shard::{ChannelName, ClientAddress, Interest};
use halley_wire::{Code, Rejection, request};
use std::sync::Arc;
use tonic::{
    Request, Response, Status, Streaming,
    codegen::http::{HeaderMap, HeaderValue},
};

use self::{publish_stream::Allowances, waves::Waves};
use crate::{
    GrpcConfig,
    caller::caller,
    deadline, limits,
    proto::v1::{self, broker_server},
    status::{self, Refuser},
};

/// The service of one node.
#[derive(Clone, Debug)]
pub(crate) struct Broker {
    hub: Hub,
    publisher: Publisher,
    config: Arc<GrpcConfig>,
    env: Env,
    refuser: Refuser,
    waves: Arc<Waves>,
    allowances: Arc<Allowances>,
    /// Begins when the listener stops.
    stopping: Drain,
}

impl Broker {
    pub(crate) fn new(
        hub: Hub,
        publisher: Publisher,
        config: GrpcConfig,
        stopping: Drain,
        env: Env,
    ) -> Self {
        let refuser = Refuser::new(Arc::clone(&env.rng));
        Self {
            hub,
            publisher,
            config: Arc::new(config),
            waves: Arc::new(Waves::start(&env)),
            allowances: Arc::default(),
            stopping,
            env,
            refuser,
        }
    }

    fn deadline<T>(&self, request: &Request<T>) -> Duration {
        deadline::of(request, self.config.deadline)
    }

    /// Who asks.
    ///
    /// # Errors
    /// Its token is not good.
    fn who<T>(&self, request: &Request<T>) -> Result<Who, Status> {
        let caller = caller(&self.config.access, request);
        Ok(Who {
            address: self.address(request),
            caller: caller.map_err(|rejection| self.refuser.status(&rejection))?,
        })
    }

    /// Whose a request is, as far as proxies may say that.
    fn address<T>(&self, request: &Request<T>) -> ClientAddress {
        let Some(from) = request.remote_addr() else {
            return ClientAddress::UNKNOWN;
        };
        let headers: &HeaderMap = request.metadata().as_ref();
        let fields = |name| headers.get_all(name).iter().map(HeaderValue::as_bytes);
        let proxies = &self.config.proxies;
        let client = proxies.client(from.ip(), fields("x-forwarded-for"), fields("forwarded"));
        client.into()
    }

    fn log(&self) -> &dyn ShardLog {
        &**self.hub.log()
    }

    fn cluster(&self) -> Result<Cluster, Rejection> {
        self.log().cluster().ok_or_else(|| {
            Rejection::new(Code::NoLeader, "this node has not reached its cluster yet")
        })
    }

    /// The answer to a call that changes something. It is given before a listener that stops cuts its connections: that would be
    /// UNAVAILABLE, after which many clients call again by themselves.
    async fn answer_change<T>(
        &self,
        change: Pin<&mut impl Future<Output = Result<T, Rejection>>>,
    ) -> Result<Response<T>, Status> {
        let answer = self.stopping.in_time(change).await;
        self.answer(answer.unwrap_or_else(|| Err(status::of_log(&LogError::UnknownOutcome))))
    }

    fn answer<T>(&self, answer: Result<T, Rejection>) -> Result<Response<T>, Status> {
        answer
            .map(Response::new)
            .map_err(|rejection| self.refuser.status(&rejection))
    }
}

/// One channel by name; a pattern is none.
fn channel(text: &str) -> Result<ChannelName, Rejection> {
    match request::interest(text)? {
        Interest::Channel(name) => Ok(name),
        Interest::Pattern(pattern) => Err(Rejection::new(
            Code::ChannelInvalid,
            format!("channel {pattern}: a pattern, where one channel is asked for"),
        )),
    }
}

/// The size of a page: 1 to `most`, 0 is 100 or as many as there may be.
fn page(what: &str, asked: u32, most: usize) -> Result<u32, Rejection> {
    let most = u32::try_from(most).unwrap_or(u32::MAX);
    match asked {
        0 => Ok(limits::PAGE_DEFAULT.min(most)),
        _ if asked <= most => Ok(asked),
        _ => {
            let detail = format!("{what} is {asked}, 1 to {most} are allowed");
            Err(Rejection::new(Code::ParameterInvalid, detail))
        }
    }
}

#[tonic::async_trait]
impl broker_server::Broker for Broker {
    type PublishStreamStream = BoxStream<'static, Result<v1::PublishStreamResponse, Status>>;
    type SubscribeStream = BoxStream<'static, Result<v1::SubscribeResponse, Status>>;

    async fn publish(
        &self,
        request: Request<v1::PublishRequest>,
    ) -> Result<Response<v1::PublishResult>, Status> {
        let deadline = self.deadline(&request);
        let who = self.who(&request)?;
        let request = request.into_inner();
        self.answer_change(pin!(publish::one(self, &who, request, deadline)))
            .await
    }

    async fn publish_batch(
        &self,
        request: Request<v1::PublishBatchRequest>,
    ) -> Result<Response<v1::PublishBatchResponse>, Status> {
        let deadline = self.deadline(&request);
        let who = self.who(&request)?;
        let request = request.into_inner();
        self.answer_change(pin!(publish::batch(self, &who, request, deadline)))
            .await
    }

    async fn publish_stream(
        &self,
        request: Request<Streaming<v1::PublishRequest>>,
    ) -> Result<Response<Self::PublishStreamStream>, Status> {
        Ok(Response::new(publish_stream::results(
            self.clone(),
            self.who(&request)?,
            request.into_inner(),
        )))
    }

    async fn subscribe(
        &self,
        request: Request<v1::SubscribeRequest>,
    ) -> Result<Response<Self::SubscribeStream>, Status> {
        let who = self.who(&request)?;
        self.answer(subscribe::deliveries(self, &who, &request.into_inner()).await)
    }

    async fn history(
        &self,
        request: Request<v1::HistoryRequest>,
    ) -> Result<Response<v1::HistoryResponse>, Status> {
        let deadline = self.deadline(&request);
        let who = self.who(&request)?;
        self.answer(history::history(self, &who, &request.into_inner(), deadline).await)
    }

    async fn get_channel(
        &self,
        request: Request<v1::GetChannelRequest>,
    ) -> Result<Response<v1::ChannelInfo>, Status> {
        let deadline = self.deadline(&request);
        let who = self.who(&request)?;
        self.answer(channels::get(self, &who, &request.into_inner(), deadline).await)
    }

    async fn list_channels(
        &self,
        request: Request<v1::ListChannelsRequest>,
    ) -> Result<Response<v1::ListChannelsResponse>, Status> {
        let deadline = self.deadline(&request);
        let who = self.who(&request)?;
        self.answer(channels::list(self, &who, &request.into_inner(), deadline).await)
    }

    async fn delete_channel(
        &self,
        request: Request<v1::DeleteChannelRequest>,
    ) -> Result<Response<v1::DeleteChannelResponse>, Status> {
        let deadline = self.deadline(&request);
        let who = self.who(&request)?;
        let request = request.into_inner();
        self.answer_change(pin!(publish::delete(self, &who, &request, deadline)))
            .await
    }
}
