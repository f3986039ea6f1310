//! A broker of one channel that remembers what it was sent and fails as its script says.

use std::{
    collections::{HashMap, VecDeque},
    net::SocketAddr,
    sync::{Arc, Mutex, MutexGuard},
};

use futures_util::{StreamExt, stream, stream::BoxStream};
use tokio::{net::TcpListener, sync::watch};
use tonic::{Code, Request, Response, Status, Streaming, transport::Server};
use tonic_types::{ErrorDetails, StatusExt};

use crate::proto::v1::{
    self, broker_server, publish_outcome::Outcome, subscribe_response::Delivery,
};

/// Events of 64 KiB, 2 MiB together, that a subscription has before it with [`Broker::fall_behind`].
const BACKLOG: u64 = 32;

/// What a refused event is asked to wait: longer than any test does.
pub(super) const RETRY_MS: u64 = 600_000;

/// What befalls one call, or one event of a batch or stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fate {
    /// Carried out.
    Well,
    /// Refused under this code.
    Refused(&'static str),
    /// Of a stream: it ends with a refusal under this code, and nothing behind this one is read.
    Ended(&'static str),
    /// Carried out, and the answer is lost.
    Lost,
    /// Of a stream: this and all behind it is taken and kept, without an answer, until [`Broker::release`].
    Held,
}

#[derive(Debug, Default)]
struct State {
    fates: VecDeque<Fate>,
    keys_seen: Vec<String>,
    /// What is stored, by key or number: its offset.
    stored: HashMap<String, u64>,
    log: Vec<String>,
    subscribed_since: Vec<String>,
    /// With a backlog: how many of its events each subscription has taken.
    taken: Option<Vec<u64>>,
    /// Events with a key of their own are refused, each time, for want of room for this.
    full_of: Option<&'static str>,
    /// Kept back, with its producer.
    held: Vec<(String, v1::PublishRequest)>,
    /// Nothing is read behind a publish that is kept back.
    stops_reading: watch::Sender<bool>,
    /// Each stream of publishes has a clone.
    streams: Arc<()>,
    /// How many of them their client has ended in order.
    closed: usize,
}

/// The broker; clones are one.
#[derive(Clone, Debug, Default)]
pub(super) struct Broker(Arc<Mutex<State>>);

impl Broker {
    /// Serves on a port of its own, as long as its runtime lives.
    pub(super) async fn start(fates: &[Fate]) -> (Self, SocketAddr) {
        Self::serve(fates, Server::builder()).await
    }

    /// The same with a transport of the caller's.
    pub(super) async fn serve(fates: &[Fate], server: Server) -> (Self, SocketAddr) {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let address = listener.local_addr().expect("bound");
        (Self::serve_at(listener, fates, server), address)
    }

    /// The same at a port that may have had connections before.
    pub(super) fn serve_at(listener: TcpListener, fates: &[Fate], mut server: Server) -> Self {
        let broker = Self::default();
        broker.state().fates.extend(fates);
        let service = broker_server::BrokerServer::new(broker.clone());
        let incoming = tokio_stream::wrappers::TcpListenerStream::new(listener);
        tokio::spawn(server.add_service(service).serve_with_incoming(incoming));
        broker
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().expect("not poisoned")
    }

    /// Payloads in the order in which they were stored.
    pub(super) fn log(&self) -> Vec<String> {
        self.state().log.clone()
    }

    /// Keys in the order in which they came.
    pub(super) fn keys_seen(&self) -> Vec<String> {
        self.state().keys_seen.clone()
    }

    /// `since` of each subscription.
    pub(super) fn subscribed_since(&self) -> Vec<String> {
        self.state().subscribed_since.clone()
    }

    /// Has a long backlog for each subscription from now on.
    pub(super) fn fall_behind(&self) {
        self.state().taken = Some(Vec::new());
    }

    /// How many events of its backlog each subscription has taken, read or not.
    pub(super) fn taken(&self) -> Vec<u64> {
        self.state().taken.clone().unwrap_or_default()
    }

    /// The backlog of the next subscription, if there is one.
    fn backlog(&self) -> Option<BoxStream<'static, Result<v1::SubscribeResponse, Status>>> {
        let mut state = self.state();
        let taken = state.taken.as_mut()?;
        let number = taken.len();
        taken.push(0);
        drop(state);
        let broker = self.clone();
        let events = (1..=BACKLOG).map(move |offset| {
            if let Some(taken) = &mut broker.state().taken {
                taken[number] = offset;
            }
            Delivery::Event(v1::Event {
                channel: "/a".to_owned(),
                offset,
                cursor: format!("c.{offset}"),
                data: vec![b'0'; 64 * 1024].into(),
                ..Default::default()
            })
        });
        let deliveries = std::iter::once(progress(0)).chain(events);
        Some(stream::iter(deliveries.map(sent)).boxed())
    }

    /// Has no room for `what` from now on.
    pub(super) fn crowd(&self, what: &'static str) {
        self.state().full_of = Some(what);
    }

    /// How many fates are still to be met.
    pub(super) fn fates(&self) -> usize {
        self.state().fates.len()
    }

    /// How many streams of publishes are open.
    pub(super) fn streams(&self) -> usize {
        Arc::strong_count(&self.state().streams) - 1
    }

    /// How many were ended in order: a node lets those be forgotten early.
    pub(super) fn closed(&self) -> usize {
        self.state().closed
    }

    /// How many numbered publishes are kept back.
    pub(super) fn held(&self) -> usize {
        self.state().held.len()
    }

    /// Reads nothing behind a publish that is kept back, or reads on.
    pub(super) fn stop_reading(&self, stops: bool) {
        self.state().stops_reading.send_replace(stops);
    }

    /// Carries out what was kept back, as a shard would: no number is put behind a later one of its producer.
    pub(super) fn release(&self) {
        let held = std::mem::take(&mut self.state().held);
        for (producer, request) in held {
            let is_late = self.state().stored.keys().any(|key| {
                let (of, number) = key.split_once(' ').expect("a number's key");
                of == producer && number.parse::<u64>().expect("a number") > request.sequence
            });
            if !is_late {
                self.store(&format!("{producer} {}", request.sequence), &request);
            }
        }
    }

    async fn hold(
        &self,
        producer: &str,
        mut request: v1::PublishRequest,
        requests: &mut Streaming<v1::PublishRequest>,
    ) {
        let mut stops = self.state().stops_reading.subscribe();
        loop {
            self.state().held.push((producer.to_owned(), request));
            stops.wait_for(|stops| !stops).await.expect("it is there");
            match requests.message().await {
                Ok(Some(next)) => request = next,
                _ => return,
            }
        }
    }

    fn fate(&self) -> Fate {
        self.state().fates.pop_front().unwrap_or(Fate::Well)
    }

    fn store(&self, key: &str, request: &v1::PublishRequest) -> v1::PublishResult {
        let mut state = self.state();
        state.keys_seen.push(key.to_owned());
        let known = state.stored.get(key).copied();
        let offset = known.unwrap_or_else(|| {
            state
                .log
                .push(String::from_utf8_lossy(&request.data).into_owned());
            let offset = state.log.len() as u64;
            state.stored.insert(key.to_owned(), offset);
            offset
        });
        v1::PublishResult {
            channel: request.channel.clone(),
            offset,
            cursor: format!("c.{offset}"),
            duplicate: known.is_some(),
        }
    }
}

fn status(code: &str) -> Status {
    let details = ErrorDetails::with_error_info(code, "halley", HashMap::new());
    Status::with_error_details(Code::Unavailable, "by script", details)
}

fn refused(code: &str) -> Outcome {
    Outcome::Error(v1::Error {
        code: code.to_owned(),
        detail: "by script".to_owned(),
        retry_ms: RETRY_MS,
    })
}

/// As shards say it.
fn crowded(what: &str) -> Outcome {
    Outcome::Error(v1::Error {
        code: "overloaded".to_owned(),
        detail: format!("{what}: 9 of 8 in use"),
        retry_ms: RETRY_MS,
    })
}

fn progress(offset: u64) -> Delivery {
    Delivery::Progress(v1::Progress {
        cursor: format!("c.{offset}"),
    })
}

fn sent(delivery: Delivery) -> Result<v1::SubscribeResponse, Status> {
    Ok(v1::SubscribeResponse {
        delivery: Some(delivery),
    })
}

#[tonic::async_trait]
impl broker_server::Broker for Broker {
    type PublishStreamStream = BoxStream<'static, Result<v1::PublishStreamResponse, Status>>;
    type SubscribeStream = BoxStream<'static, Result<v1::SubscribeResponse, Status>>;

    async fn publish(
        &self,
        request: Request<v1::PublishRequest>,
    ) -> Result<Response<v1::PublishResult>, Status> {
        let request = request.into_inner();
        match self.fate() {
            Fate::Refused(code) => {
                self.state().keys_seen.push(request.idempotency_key);
                Err(status(code))
            }
            Fate::Lost => {
                self.store(&request.idempotency_key.clone(), &request);
                Err(Status::unavailable("reset"))
            }
            Fate::Well | Fate::Held | Fate::Ended(_) => Ok(Response::new(
                self.store(&request.idempotency_key.clone(), &request),
            )),
        }
    }

    async fn publish_batch(
        &self,
        request: Request<v1::PublishBatchRequest>,
    ) -> Result<Response<v1::PublishBatchResponse>, Status> {
        let mut has_failed = false;
        let mut results = Vec::new();
        for event in request.into_inner().events {
            let fate = if has_failed {
                Fate::Refused("aborted")
            } else {
                self.fate()
            };
            let outcome = match fate {
                Fate::Refused(code) => {
                    has_failed = true;
                    refused(code)
                }
                Fate::Well | Fate::Lost | Fate::Held | Fate::Ended(_) => {
                    Outcome::Result(self.store(&event.idempotency_key.clone(), &event))
                }
            };
            results.push(v1::PublishOutcome {
                outcome: Some(outcome),
                channel: event.channel,
            });
        }
        Ok(Response::new(v1::PublishBatchResponse { results }))
    }

    async fn publish_stream(
        &self,
        request: Request<Streaming<v1::PublishRequest>>,
    ) -> Result<Response<Self::PublishStreamStream>, Status> {
        let state = Some((self.clone(), request.into_inner(), None::<String>, false));
        let answers = stream::unfold(state, |state| async move {
            let (broker, mut requests, mut producer, mut broken) = state?;
            let Some(request) = requests.message().await.ok()? else {
                // A cancellation reads the same, and is not polled again.
                tokio::task::yield_now().await;
                broker.state().closed += 1;
                return None;
            };
            let producer = producer
                .get_or_insert_with(|| request.producer.clone())
                .clone();
            assert_eq!(producer.len(), 32, "the first message names the producer");
            let sequence = request.sequence;
            let full_of = broker.state().full_of;
            // After one that could not be stored, its successors lack their predecessor.
            let is_crowded = !request.idempotency_key.is_empty() && full_of.is_some();
            let fate = if broken {
                Fate::Refused("out_of_sequence")
            } else if is_crowded {
                Fate::Refused("overloaded")
            } else {
                broker.fate()
            };
            broken |= !is_crowded && matches!(fate, Fate::Refused(code) if code != "body_invalid");
            let outcome = match fate {
                Fate::Well => {
                    let key = format!("{producer} {sequence}");
                    Outcome::Result(broker.store(&key, &request))
                }
                Fate::Lost => {
                    broker.store(&format!("{producer} {sequence}"), &request);
                    return Some((Err(Status::unavailable("reset")), None));
                }
                Fate::Held => {
                    broker.hold(&producer, request, &mut requests).await;
                    return None;
                }
                Fate::Ended(code) => return Some((Err(status(code)), None)),
                Fate::Refused(_) if is_crowded => crowded(full_of.expect("it is crowded")),
                Fate::Refused(code) => refused(code),
            };
            let outcome = v1::PublishOutcome {
                outcome: Some(outcome),
                channel: request.channel,
            };
            let answer = v1::PublishStreamResponse {
                sequence,
                outcome: Some(outcome),
            };
            Some((Ok(answer), Some((broker, requests, Some(producer), broken))))
        });
        let open = Arc::clone(&self.state().streams);
        let answers = answers.inspect(move |_| {
            let _for_as_long_as_it_lasts = &open;
        });
        Ok(Response::new(answers.boxed()))
    }

    /// Events 1 to 9 are there; each stream gives two of them and then meets its fate.
    async fn subscribe(
        &self,
        request: Request<v1::SubscribeRequest>,
    ) -> Result<Response<Self::SubscribeStream>, Status> {
        let since = request.into_inner().since;
        self.state().subscribed_since.push(since.clone());
        if let Some(backlog) = self.backlog() {
            return Ok(Response::new(backlog));
        }
        let place: u64 = since
            .strip_prefix("c.")
            .and_then(|place| place.parse().ok())
            .unwrap_or(0);
        let fate = self.fate();
        if let Fate::Refused(code) = fate {
            return Err(status(code));
        }
        let mut deliveries = vec![Ok(progress(place))];
        for offset in (place + 1..=9).take(2) {
            let event = v1::Event {
                channel: "/a".to_owned(),
                offset,
                cursor: format!("c.{offset}"),
                ..Default::default()
            };
            deliveries.push(Ok(Delivery::Event(event)));
        }
        let last = (place + 2).min(9);
        deliveries.push(match fate {
            Fate::Lost => Err(Status::unavailable("reset")),
            Fate::Well | Fate::Held | Fate::Refused(_) | Fate::Ended(_) => {
                Ok(Delivery::End(v1::End {
                    reason: "draining".to_owned(),
                    retry_ms: 1,
                    cursor: format!("c.{last}"),
                }))
            }
        });
        let deliveries = deliveries
            .into_iter()
            .map(|delivery| delivery.and_then(sent));
        Ok(Response::new(stream::iter(deliveries).boxed()))
    }

    async fn history(
        &self,
        _request: Request<v1::HistoryRequest>,
    ) -> Result<Response<v1::HistoryResponse>, Status> {
        Ok(Response::new(v1::HistoryResponse {
            cursor: "c.0".to_owned(),
            ..Default::default()
        }))
    }

    async fn get_channel(
        &self,
        request: Request<v1::GetChannelRequest>,
    ) -> Result<Response<v1::ChannelInfo>, Status> {
        let channel = request.into_inner().channel;
        Ok(Response::new(v1::ChannelInfo {
            channel,
            ..Default::default()
        }))
    }

    async fn list_channels(
        &self,
        _request: Request<v1::ListChannelsRequest>,
    ) -> Result<Response<v1::ListChannelsResponse>, Status> {
        Err(Status::unimplemented("not here"))
    }

    async fn delete_channel(
        &self,
        _request: Request<v1::DeleteChannelRequest>,
    ) -> Result<Response<v1::DeleteChannelResponse>, Status> {
        Err(status("channel_invalid"))
    }
}
