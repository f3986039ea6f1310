//! Commands of another node, handed to the log in the order in which they come, and in the packets in which they were sent.

use std::{future::ready, time::Duration};

use bytes::Bytes;
use futures_util::stream::{self, BoxStream, FuturesUnordered, StreamExt};
use halley_env::BoxFuture;
use halley_log::LogError;
use halley_shard::{Reply, codec};
use tokio::time::{Instant, Interval, MissedTickBehavior, interval_at};
use tonic::Status;

use super::Peer;
use crate::{
    limits, peer_status,
    proto::peer::{self, submit_response::Outcome},
};

type Requests = BoxStream<'static, Result<peer::SubmitRequest, Status>>;

struct Submitting {
    peer: Peer,
    /// `None` once the other node has said all.
    requests: Option<Requests>,
    /// The packet of which more is to come.
    arriving: Option<Packet>,
    on_their_way: FuturesUnordered<BoxFuture<'static, Vec<peer::SubmitResponse>>>,
    /// How many commands these have.
    away: usize,
    /// The newest of them, where the other node wants to be told what is pending; and when that is due.
    newest: Option<u64>,
    telling: Interval,
}

/// Commands that go to the log together.
#[derive(Default)]
struct Packet {
    target: Option<peer::Target>,
    within_ms: u64,
    queued_ms: u64,
    ids: Vec<u64>,
    commands: Vec<Bytes>,
    bytes: usize,
}

/// The answers, those of each packet as soon as they are there.
pub(crate) fn answers(
    peer: Peer,
    requests: Requests,
) -> BoxStream<'static, Result<peer::SubmitResponse, Status>> {
    let every = limits::PENDING_TOLD_EVERY;
    let mut telling = interval_at(Instant::now() + every, every);
    telling.set_missed_tick_behavior(MissedTickBehavior::Delay);
    // It goes from answer to answer, and is large.
    let state = Box::new(Submitting {
        peer,
        requests: Some(requests),
        arriving: None,
        on_their_way: FuturesUnordered::new(),
        away: 0,
        newest: None,
        telling,
    });
    stream::unfold(state, |mut state| async move {
        let answers = state.next().await?;
        Some((stream::iter(answers), state))
    })
    .flatten()
    .boxed()
}

impl Submitting {
    async fn next(&mut self) -> Option<Vec<Result<peer::SubmitResponse, Status>>> {
        loop {
            if self.requests.is_none() && self.on_their_way.is_empty() {
                return None;
            }
            let room = self.away < limits::SUBMISSIONS_MAX;
            let requests = self.requests.as_mut().filter(|_| room);
            tokio::select! {
                biased;
                // Also what hands a new packet to the log: before the next one is read.
                Some(answers) = self.on_their_way.next() => {
                    self.away -= answers.len();
                    return Some(answers.into_iter().map(Ok).collect());
                }
                _ = self.telling.tick(), if self.away > 0 && self.newest.is_some() => {
                    // Those that are not read for want of room are not lost either.
                    let up_to = self.newest.filter(|_| room).unwrap_or(u64::MAX);
                    return Some(vec![Ok(pending(up_to))]);
                }
                request = receive(requests) => match request {
                    Ok(Some(request)) => self.take(request),
                    Ok(None) => {
                        self.requests = None;
                        self.hand_on();
                    }
                    Err(status) => return Some(vec![Err(status)]),
                },
                // On a slow line the rest may take long, and the other node goes by the answers that it gets.
                () = ready(()), if self.arriving.is_some() => self.hand_on(),
            }
        }
    }

    fn take(&mut self, request: peer::SubmitRequest) {
        let (target, within_ms) = (request.target, request.within_ms);
        let fits = |packet: &Packet| {
            (packet.target, packet.within_ms) == (target, within_ms)
                && packet.ids.len() < limits::STREAM_PACKET_MAX
                && packet.bytes + request.command.len() <= limits::SUBMITTED_PACKET_BYTES
        };
        if !self.arriving.as_ref().is_none_or(fits) {
            self.hand_on();
        }
        let packet = self.arriving.get_or_insert_with(|| Packet {
            target,
            within_ms,
            queued_ms: request.queued_ms,
            ..Packet::default()
        });
        packet.bytes += request.command.len();
        packet.ids.push(request.id);
        packet.commands.push(request.command);
        if !request.with_next {
            self.hand_on();
        }
    }

    /// Has what has arrived of a packet go to the log.
    fn hand_on(&mut self) {
        if let Some(packet) = self.arriving.take() {
            if self.away == 0 {
                self.telling.reset();
            }
            if packet.queued_ms > 0 {
                self.newest = packet.ids.last().copied();
            }
            self.away += packet.ids.len();
            let submitting = submit(self.peer.clone(), packet);
            self.on_their_way.push(Box::pin(submitting));
        }
    }
}

/// The answer to each command of `packet`.
async fn submit(peer: Peer, packet: Packet) -> Vec<peer::SubmitResponse> {
    let ids = packet.ids.into_iter();
    let shard = match peer.shard(packet.target) {
        Ok(shard) => shard,
        Err(status) => {
            let reason = peer_status::reason(&status).unwrap_or(status.message());
            let refused = |id| peer::SubmitResponse {
                id,
                outcome: Some(Outcome::Refused(reason.to_owned())),
                ..peer::SubmitResponse::default()
            };
            return ids.map(refused).collect();
        }
    };
    let time = |ms| Duration::from_millis(ms).min(peer.deadline);
    let (within, queued) = (time(packet.within_ms), time(packet.queued_ms));
    let submitting = (peer.log).submit_forwarded(shard, packet.commands, within, queued, &peer.env);
    ids.zip(submitting.await).map(answer).collect()
}

fn answer((id, result): (u64, Result<Reply, LogError>)) -> peer::SubmitResponse {
    peer::SubmitResponse {
        id,
        pending: false,
        without_majority: matches!(result, Err(LogError::NoMajority { .. })),
        outcome: Some(match result {
            Ok(reply) => Outcome::Reply(codec::encode_reply(&reply)),
            Err(error) => Outcome::Error(error.encode()),
        }),
    }
}

fn pending(id: u64) -> peer::SubmitResponse {
    peer::SubmitResponse {
        id,
        pending: true,
        ..peer::SubmitResponse::default()
    }
}

/// The next request, if any is to be read.
async fn receive(requests: Option<&mut Requests>) -> Result<Option<peer::SubmitRequest>, Status> {
    match requests {
        Some(requests) => requests.next().await.transpose(),
        None => std::future::pending().await,
    }
}
