//! `PublishStream`: a client's numbered publishes (docs/protocols/grpc.md), answered in order.
//!
//! This reads and answers; [`queue`] has what is between.

mod allowance;
mod compact;
mod pace;
mod queue;

use std::{collections::BTreeMap, mem, pin::pin, sync::Arc, time::Duration};

use futures_util::{
    future::poll_immediate,
    stream::{self, BoxStream, StreamExt},
};
use halley_auth::{Verb, Who};
use halley_env::BoxFuture;
use halley_log::Stream;
use halley_shard::{ChannelName, Interest, ProducerId, Publication, ShardId};
use halley_wire::{Code, Rejection};
use tonic::{Status, Streaming};

pub(super) use self::allowance::Allowances;
use self::{
    compact::Compactor,
    queue::{Answered, Order, Queue},
};
use super::{Broker, forms, publish as unary};
use crate::{
    limits,
    proto::v1::{self, publish_outcome::Outcome},
    stand_in::{self, Reader},
    status,
};

/// The answers to `requests`, in their order.
pub(super) fn results(
    broker: Broker,
    who: Who,
    requests: Streaming<v1::PublishRequest>,
) -> BoxStream<'static, Result<v1::PublishStreamResponse, Status>> {
    let broker = Arc::new(broker);
    stand_in::answers(&broker.env, |reader| {
        // It goes from answer to answer, and is large.
        let state = Box::new(Publishing {
            queue: Queue::new(Arc::clone(&broker), who.address),
            stops: broker.stopping.begins(),
            broker: Arc::clone(&broker),
            who,
            reader,
            requests: Some(requests),
            compactor: Compactor::default(),
            producer: None,
            last: 0,
            sent: BTreeMap::new(),
            in_doubt: false,
            ended_by: None,
        });
        stream::unfold(state, |mut state| async move {
            let answers = state.next().await?;
            Some((stream::iter(answers), state))
        })
        .flatten()
        .boxed()
    })
}

struct Publishing {
    broker: Arc<Broker>,
    who: Who,
    reader: Reader,
    /// `None` once the client has said all, or something that ends the stream.
    requests: Option<Streaming<v1::PublishRequest>>,
    /// Completes when the listener stops.
    stops: BoxFuture<'static, Duration>,
    compactor: Compactor,
    producer: Option<ProducerId>,
    /// Number of the newest request.
    last: u64,
    /// Newest number handed on, by shard.
    sent: BTreeMap<ShardId, u64>,
    queue: Queue,
    /// Something was not answered for certain, or the stream did not end in order.
    in_doubt: bool,
    /// Told once everything before has been answered.
    ended_by: Option<Status>,
}

impl Publishing {
    /// The next answers, at least one; `None` at the end.
    async fn next(&mut self) -> Option<Vec<Result<v1::PublishStreamResponse, Status>>> {
        loop {
            if self.requests.is_none() && self.queue.is_empty() {
                self.forget().await;
                return self.ended_by.take().map(|status| vec![Err(status)]);
            }
            let (room, reads) = (self.queue.has_room(), self.requests.is_some());
            let requests = self.requests.as_mut().filter(|_| room);
            tokio::select! {
                biased;
                answered = self.queue.next(), if !self.queue.is_empty() => {
                    return Some(answered.into_iter().map(|it| Ok(self.answer(it))).collect());
                }
                _ = &mut self.stops, if reads => {
                    let detail = "this node goes down: send what has no answer to another one";
                    self.end(Some(self.broker.refuser.status(&Rejection::new(Code::Draining, detail))));
                }
                request = receive(requests, &self.reader) => self.take_all(request).await,
            }
        }
    }

    /// Takes what was received, and all that has come behind it: they go on together.
    async fn take_all(&mut self, received: Result<Option<v1::PublishRequest>, Status>) {
        let mut next = Some(received);
        while let Some(received) = next {
            match received {
                Ok(Some(request)) => {
                    let (taken, at_once) = at_once(self.take(request)).await;
                    if let Err(rejection) = taken {
                        self.end(Some(self.broker.refuser.status(&rejection)));
                    }
                    if !at_once {
                        // A back end was asked about its rights, and may be about the next one's.
                        return;
                    }
                }
                Ok(None) => {
                    // Whoever still waits for answers may break off before it has them.
                    self.in_doubt |= !self.queue.is_empty();
                    self.end(None);
                }
                Err(status) => {
                    let ours = status::of_transport(&status).unwrap_or(status);
                    self.end(Some(ours));
                }
            }
            let room = self.queue.has_room();
            let requests = self.requests.as_mut().filter(|_| room);
            next = poll_immediate(receive(requests, &self.reader)).await;
        }
    }

    /// Lets the shards forget a stream early that its client ended in order, with every answer in its hands.
    async fn forget(&mut self) {
        if self.in_doubt || self.ended_by.is_some() {
            return;
        }
        if let Some(producer) = self.producer.take() {
            // tonic tells a cancellation as an orderly end. hyper then drops this stream before it polls it again.
            tokio::task::yield_now().await;
            let sent = mem::take(&mut self.sent);
            let publisher = &self.broker.publisher;
            let ending = publisher.end_stream(producer, sent, limits::STREAM_END_WITHIN);
            ending.await;
        }
    }

    fn end(&mut self, status: Option<Status>) {
        self.requests = None;
        self.ended_by = status;
    }

    /// Hands one request on. An error ends the stream: the numbers after it could not be trusted.
    async fn take(&mut self, mut request: v1::PublishRequest) -> Result<(), Rejection> {
        unary::check_size(&self.broker, &request)?;
        let producer = self.producer(&mem::take(&mut request.producer))?;
        let sequence = request.sequence;
        if sequence <= self.last {
            return Err(Rejection::new(
                Code::ParameterInvalid,
                format!("sequence {sequence} does not rise above {}", self.last),
            ));
        }
        self.last = sequence;
        self.compactor.compact(&mut request);
        let bytes = request.data.len();
        let (channel, checked) = forms::publication(request, &self.who, &self.broker.config.limits);
        let allowed = tokio::select! {
            biased;
            allowed = allow(&self.broker, &self.who, checked) => allowed,
            // Those before it do not wait for the back end that is asked about it.
            never = self.queue.go_on() => match never {},
        };
        let publication = match allowed {
            Ok(publication) => publication,
            // What passes, with another token or another try, ends the stream: behind a later number this one could not be sent again.
            Err(rejection)
                if matches!(rejection.code, Code::Unauthenticated | Code::Overloaded) =>
            {
                return Err(rejection);
            }
            Err(rejection) => {
                self.queue.push(sequence, channel, bytes, Err(rejection));
                return Ok(());
            }
        };
        let shard = self.shard_of(&publication.channel)?;
        let previous = self.sent.insert(shard, sequence);
        let stream = Stream {
            producer,
            sequence,
            previous,
        };
        let order = Order {
            shard,
            stream,
            publication,
        };
        self.queue.push(sequence, channel, bytes, Ok(order));
        Ok(())
    }

    fn shard_of(&self, channel: &ChannelName) -> Result<ShardId, Rejection> {
        Ok(self.broker.cluster()?.shards.shard_of(channel.hash64()))
    }

    /// The stream's id, named by its first request and by none in another way.
    fn producer(&mut self, text: &str) -> Result<ProducerId, Rejection> {
        let named = match (text, self.producer) {
            ("", Some(producer)) => return Ok(producer),
            (text, _) => parse_producer(text)?,
        };
        match self.producer.replace(named) {
            Some(before) if before != named => Err(Rejection::new(
                Code::ParameterInvalid,
                "a stream has one producer, named by its first message",
            )),
            _ => Ok(named),
        }
    }

    /// The answer as it is sent.
    fn answer(&mut self, answered: Answered) -> v1::PublishStreamResponse {
        let Answered {
            sequence,
            channel,
            answer,
            refused_here,
            refused_for_good,
        } = answered;
        if let Err(rejection) = &answer {
            self.in_doubt |= !refused_here && comes_again(rejection.code);
        }
        let outcome = match answer {
            Ok((published, place)) => {
                Outcome::Result(forms::result(channel.clone(), published, &place))
            }
            Err(rejection) => {
                let mut error = self.broker.refuser.in_answer()(rejection);
                if refused_for_good {
                    error.retry_ms = 0;
                }
                Outcome::Error(error)
            }
        };
        let outcome = v1::PublishOutcome {
            outcome: Some(outcome),
            channel,
        };
        v1::PublishStreamResponse {
            sequence,
            outcome: Some(outcome),
        }
    }
}

/// Whether a client sends a publish again that was answered so, with all behind it: by then the shards must know them still.
fn comes_again(code: Code) -> bool {
    matches!(
        code,
        Code::UnknownOutcome
            | Code::OutOfSequence
            | Code::Overloaded
            | Code::NoLeader
            | Code::Draining
            | Code::RateLimited
    )
}

/// The publish, if it passed its check and `who` may make it.
async fn allow(
    broker: &Broker,
    who: &Who,
    checked: Result<Publication, Rejection>,
) -> Result<Publication, Rejection> {
    let config = &broker.config;
    let publication = checked?;
    let wanted = Interest::Channel(publication.channel.clone());
    let allowed = config.access.allow(&who.caller, Verb::Publish, &wanted);
    allowed.await?;
    Ok(publication)
}

/// What `future` gives, and whether that was without a wait.
async fn at_once<T>(future: impl Future<Output = T>) -> (T, bool) {
    let mut future = pin!(future);
    match poll_immediate(&mut future).await {
        Some(given) => (given, true),
        None => (future.await, false),
    }
}

/// The next request, if any is to be read. None is while the `reader` takes no answers.
async fn receive(
    requests: Option<&mut Streaming<v1::PublishRequest>>,
    reader: &Reader,
) -> Result<Option<v1::PublishRequest>, Status> {
    match requests {
        Some(requests) => reader.while_there(requests.message()).await,
        None => std::future::pending().await,
    }
}

/// 32 hexadecimal digits.
fn parse_producer(text: &str) -> Result<ProducerId, Rejection> {
    let digits = text.len() == 32 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
    let number = u128::from_str_radix(text, 16).ok().filter(|_| digits);
    number
        .map(|number| ProducerId(number.to_be_bytes()))
        .ok_or_else(|| {
            Rejection::new(
                Code::ParameterInvalid,
                format!(
                    "the stream's producer has {} bytes, 32 hexadecimal digits are needed",
                    text.len()
                ),
            )
        })
}
