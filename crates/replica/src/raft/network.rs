//! openraft's network over [`crate::Peers`]: one append stream per group and peer, the rest as questions.
//!
//! Invariant: answers of a stream come in the order of its requests; a stream that leaves a request unanswered
//! for too long ends, so that its owner opens another.

mod search;
mod snapshot;

use std::{
    collections::BTreeMap,
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use bytes::Bytes;
use futures_util::{FutureExt as _, Stream, StreamExt as _, TryStreamExt as _, stream};
use halley_env::{BoxFuture, Clock, Env, Spawn};
use halley_store::GroupId;
use openraft::{
    EmptyNode, RaftNetworkFactory, RaftNetworkV2,
    base::BoxStream,
    errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable},
    network::{Backoff, RPCOption},
    raft::{
        AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderError,
        TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse,
    },
};

use super::{
    Types, Vote,
    answered::Answered,
    heartbeat::Heartbeats,
    lagging::Lagging,
    log::GroupLog,
    machine::{RaftSnapshot, SnapshotData, file_of},
    message::{self, AppendForm, AppendedForm},
    pauses::Pauses,
    replicating::{Readers, together},
    spare::Spare,
    unanswered::Unanswered,
    voting::Voting,
};
use crate::{
    PeerError, Timing,
    admission::LogMark,
    asker::Asker,
    identity::NodeId,
    limits,
    meta::Process,
    peers::Lane,
    question::{Ask, LaneHead, Say},
};

/// Makes links of one group.
#[derive(Debug)]
pub(crate) struct Links {
    asker: Asker,
    group: GroupId,
    /// Whether an entry is about to be proposed.
    more: Arc<AtomicBool>,
    lagging: Arc<Lagging>,
    log: GroupLog,
    clock: Arc<dyn Clock>,
    spawn: Arc<dyn Spawn>,
    /// How long the answer to a heartbeat is waited for.
    heartbeat_within: Duration,
    pub(crate) answered: Arc<Answered>,
    /// By follower.
    readers: BTreeMap<u64, Arc<Readers>>,
}

impl Links {
    pub(crate) fn new(
        asker: Asker,
        group: GroupId,
        more: Arc<AtomicBool>,
        lagging: Arc<Lagging>,
        log: GroupLog,
        env: &Env,
        timing: Timing,
    ) -> Self {
        Self {
            asker,
            group,
            more,
            lagging,
            log,
            clock: Arc::clone(&env.clock),
            spawn: Arc::clone(&env.spawn),
            // From a distant site it comes after the next heartbeat is due. That one is still in time: nobody stands within
            // `election_max`.
            heartbeat_within: timing.election_min,
            answered: Arc::default(),
            readers: BTreeMap::new(),
        }
    }
}

impl RaftNetworkFactory<Types> for Links {
    type Network = Link;

    async fn new_client(&mut self, target: u64, _node: &EmptyNode) -> Link {
        Link {
            asker: self.asker.clone(),
            group: self.group,
            target: NodeId::new(target).expect("Raft is given ids of nodes only"),
            more: Arc::clone(&self.more),
            lagging: Arc::clone(&self.lagging),
            answered: Arc::clone(&self.answered),
            voting: self.log.voting(),
            log: self.log.clone(),
            pauses: Pauses::default(),
            clock: Arc::clone(&self.clock),
            spawn: Arc::clone(&self.spawn),
            readers: Arc::clone(self.readers.entry(target).or_default()),
            heartbeats: Mutex::default(),
            beat_within: limits::APPEND_ANSWER_MAX,
        }
    }

    async fn new_heartbeat_client(&mut self, target: u64, node: &EmptyNode) -> Link {
        Link {
            beat_within: self.heartbeat_within,
            ..self.new_client(target, node).await
        }
    }
}

/// One group's way to one peer.
#[derive(Debug)]
pub(crate) struct Link {
    asker: Asker,
    group: GroupId,
    target: NodeId,
    more: Arc<AtomicBool>,
    lagging: Arc<Lagging>,
    answered: Arc<Answered>,
    voting: Arc<Voting>,
    log: GroupLog,
    pauses: Pauses,
    clock: Arc<dyn Clock>,
    spawn: Arc<dyn Spawn>,
    /// Whether anybody reads there; heartbeats have a way of their own, and tell it too.
    readers: Arc<Readers>,
    /// Open once this way has had a heartbeat.
    heartbeats: Mutex<Option<Heartbeats>>,
    /// How long an answer on that stream is waited for. Raft sends nothing more on this way meanwhile, and has no deadline.
    beat_within: Duration,
}

type Rpc<T> = Result<T, RPCError<Types>>;
type Appended = Rpc<AppendResult<Types>>;

/// A peer that does not answer is left alone for a while, whatever the reason.
fn rpc_error(error: &PeerError) -> RPCError<Types> {
    Unreachable::new(error).into()
}

impl Link {
    async fn ask(&self, ask: Ask, option: &RPCOption) -> Rpc<Say> {
        let deadline = option.hard_ttl().max(match ask {
            Ask::Vote(_) => limits::VOTE_ANSWER_MAX,
            _ => limits::ASK_MIN,
        });
        let asked = self.asker.ask(self.target, self.group.0, ask, deadline);
        asked.await.map_err(|error| rpc_error(&error))
    }

    fn note(&self, form: &AppendedForm) {
        self.readers.note(form.is_unread);
        noted(&self.asker, self.target, self.group, form);
    }

    /// What is done with each answer on a stream of entries.
    fn noting_answers(&self, spare: Arc<Spare>) -> impl Fn(&AppendedForm) + use<> {
        let readers = Arc::clone(&self.readers);
        let (asker, target, group) = (self.asker.clone(), self.target, self.group);
        move |form: &AppendedForm| {
            readers.note(form.is_unread);
            spare.note_answered(form.acknowledged().map(Into::into));
            noted(&asker, target, group, form);
        }
    }

    fn unexpected<T>(&self) -> Rpc<T> {
        let error = format!("{} answered something else", self.target);
        Err(NetworkError::from_string(error).into())
    }

    fn head(&self) -> LaneHead {
        LaneHead {
            cluster: self.asker.cluster(),
            from: self.asker.me().get(),
            to: self.target.get(),
            group: u32::from(self.group.0),
            ..LaneHead::default()
        }
    }

    async fn open(
        &self,
        lane: Lane,
        up: stream::BoxStream<'static, Bytes>,
    ) -> Result<crate::Stream, PeerError> {
        let address = self.asker.address(self.target).ok_or_else(|| {
            PeerError::Unreachable(format!("{} has no known address", self.target))
        })?;
        let opening = self.asker.peers().open(&address, lane, up);
        let opening = opening.inspect(|opened| self.pauses.note(opened));
        let (answered, clock) = (Arc::clone(&self.answered), Arc::clone(&self.clock));
        let target = self.target;
        let note = move |_: &Bytes| answered.note(target, clock.monotonic());
        tokio::select! {
            biased;
            opened = opening => Ok(opened?.inspect_ok(note).boxed()),
            () = self.clock.sleep(limits::OPEN_MAX) => {
                Err(PeerError::Unreachable(format!("{address} did not take a stream")))
            }
        }
    }

    /// The next answer of an append stream; none for long is its end, once its requests are `exhausted`.
    async fn answer(
        clock: &dyn Clock,
        down: &mut crate::Stream,
        unanswered: &Unanswered,
        exhausted: &AtomicBool,
        note: impl Fn(&AppendedForm),
    ) -> Option<Appended> {
        loop {
            // What is sent meanwhile has its own time.
            let left = || match unanswered.since() {
                Some(since) => (since + unanswered.patience()).saturating_sub(clock.monotonic()),
                None => limits::APPEND_ANSWER_MAX,
            };
            let next = tokio::select! {
                biased;
                next = down.next() => next,
                () = clock.sleep(left()) => {
                    if unanswered.since().is_none() && exhausted.load(Ordering::Acquire) {
                        return None;
                    }
                    if !left().is_zero() {
                        continue;
                    }
                    Some(Err(PeerError::NoAnswer("an append was left unanswered".into())))
                }
            };
            let answer = next?.and_then(appended);
            return Some(match answer {
                Ok(form) => {
                    note(&form);
                    let appended: AppendResult<Types> = form.into();
                    if let Ok(matched) = &appended {
                        unanswered.note_answered(*matched, clock.monotonic());
                    }
                    Ok(appended)
                }
                Err(error) => Err(rpc_error(&error)),
            });
        }
    }

    fn kept(&mut self) -> &mut Option<Heartbeats> {
        let kept = self.heartbeats.get_mut();
        kept.unwrap_or_else(PoisonError::into_inner)
    }

    /// Sends a heartbeat over the stream that is kept for them; where that has ended meanwhile, over a new one.
    async fn beat(
        &mut self,
        request: &AppendEntriesRequest<Types>,
    ) -> Result<AppendedForm, PeerError> {
        let message = message::encode(&AppendForm::from(request));
        if let Some(kept) = self.kept()
            && let Ok(answer) = kept.beat(message.clone()).await
        {
            return Ok(answer);
        }
        *self.kept() = None;
        let head = message::encode(&self.head());
        let (up, answered_by) = Heartbeats::new(head);
        // The time is up here where the line is too slow for any answer to count. The follower then hears nothing, and may
        // elect a leader that is nearer.
        let opened = answered_by(self.open(Lane::Append, up).await?);
        let answer = self.kept().insert(opened).beat(message).await;
        answer.inspect_err(|_| *self.kept() = None)
    }

    /// The answer to a `request` that may be all of its stream, unless its entries have to be sent. Raft sends each heartbeat so, and
    /// each step of its [search]. What else the stream had, it sends again.
    async fn without_entries(
        &mut self,
        request: &mut AppendEntriesRequest<Types>,
    ) -> Option<Appended> {
        if !request.entries.is_empty() {
            let answer = self.ask_before(request).await.transpose()?;
            let answer = answer.map_err(|error| rpc_error(&error));
            return told(Some(answer), &self.lagging, false);
        }
        let late = self.clock.sleep(self.beat_within);
        let answer = tokio::select! {
            biased;
            answer = self.beat(request) => answer.inspect(|form| self.note(form)),
            () = late => Err(PeerError::NoAnswer("a heartbeat was left unanswered".into())),
        };
        Some(answer.map(Into::into).map_err(|error| rpc_error(&error)))
    }
}

fn appended(answer: Bytes) -> Result<AppendedForm, PeerError> {
    message::decode("answer to an append", answer)
        .map_err(|error| PeerError::NoAnswer(error.to_string()))
}

/// What Raft is told of the answer to an append; nothing at the end of a stream that was `exhausted`.
fn told(answer: Option<Appended>, lagging: &Lagging, exhausted: bool) -> Option<Appended> {
    let why = match answer {
        // Raft purges what this one still reads once its stream has failed, and sends it a snapshot.
        Some(Ok(Ok(matched))) if lagging.concerns(matched) => "it lags too far",
        None if exhausted => return None,
        // Said as an error, or Raft opens the next stream without a pause.
        None => "the peer ended the stream",
        answer => return answer,
    };
    Some(Err(rpc_error(&PeerError::NoAnswer(why.into()))))
}

/// Remembers what a follower has acknowledged, and as which process.
fn noted(asker: &Asker, target: NodeId, group: GroupId, form: &AppendedForm) {
    if let Some(place) = form.acknowledged() {
        let mark = LogMark {
            term: place.term,
            index: place.index,
        };
        asker
            .memory()
            .logged(target, Process(form.process), group.0, mark);
    }
}

impl RaftNetworkV2<Types> for Link {
    type SnapshotData = SnapshotData;

    fn backoff(&self) -> Option<Backoff> {
        Some(self.pauses.begin())
    }

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Types>,
        option: RPCOption,
    ) -> Appended {
        match self.ask(Ask::Heartbeat((&request).into()), &option).await? {
            Say::Appended(form) => {
                self.note(&form);
                Ok(form.into())
            }
            _ => self.unexpected(),
        }
    }

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        _option: RPCOption,
    ) -> BoxFuture<'s, Rpc<BoxStream<'s, Appended>>>
    where
        S: Stream<Item = AppendEntriesRequest<Types>> + Send + Unpin + 'static,
    {
        let mut input = input.fuse();
        Box::pin(async move {
            let unanswered = Arc::new(Unanswered::default());
            let (sent, now) = (Arc::clone(&unanswered), Arc::clone(&self.clock));
            let Some(mut request) = input.next().await else {
                let nothing: BoxStream<'s, Appended> = Box::pin(stream::empty());
                return Ok(nothing);
            };
            // A read of the disk that was begun here would not be polled while the stream opens, and Raft waits for it before it purges.
            let last = request.entries.last();
            let is_far_behind =
                last.is_some_and(|it| self.log.is_only_on_disk(it.log_id.index + 1));
            let second = match is_far_behind {
                true => None,
                false => input.next().now_or_never(),
            };
            if (is_far_behind || matches!(second, Some(None)))
                && let Some(answer) = self.without_entries(&mut request).await
            {
                let answers: BoxStream<'s, Appended> = Box::pin(stream::iter([Ok(answer?)]));
                return Ok(answers);
            }
            let input = stream::iter([request])
                .chain(stream::iter(second.flatten()))
                .chain(input);
            let readers = Arc::clone(&self.readers);
            let (more, clock) = (Arc::clone(&self.more), Arc::clone(&self.clock));
            let spare = Arc::new(Spare::new(self.log.committed()));
            let input = together(input, more, readers, Arc::clone(&spare), clock);
            let requests = input.map(move |request| {
                sent.note_sent(&request, now.monotonic());
                message::encode(&AppendForm::from(&request))
            });
            let exhausted = Arc::new(AtomicBool::new(false));
            let ending = Arc::clone(&exhausted);
            let end = stream::poll_fn(move |_| {
                ending.store(true, Ordering::Release);
                std::task::Poll::Ready(None)
            });
            let mut head = self.head();
            head.only_news = true;
            let first = stream::iter([message::encode(&head)]);
            let up = first.chain(requests).chain(end).boxed();
            let opened = self.open(Lane::Append, up).await;
            let down = opened.map_err(|error| rpc_error(&error))?;
            let clock = Arc::clone(&self.clock);
            let note = self.noting_answers(spare);
            let lagging = Arc::clone(&self.lagging);
            let state = Some((down, unanswered, clock, note, exhausted, lagging));
            let answers = stream::unfold(state, async |state| {
                let (mut down, unanswered, clock, note, exhausted, lagging) = state?;
                let answer =
                    Self::answer(clock.as_ref(), &mut down, &unanswered, &exhausted, &note).await;
                let answer = told(answer, &lagging, exhausted.load(Ordering::Acquire))?;
                let goes_on = matches!(answer, Ok(Ok(_)));
                Some((
                    answer,
                    goes_on.then_some((down, unanswered, clock, note, exhausted, lagging)),
                ))
            });
            let answers: BoxStream<'s, Appended> = Box::pin(answers);
            Ok(answers)
        })
    }

    async fn vote(
        &mut self,
        request: VoteRequest<Types>,
        option: RPCOption,
    ) -> Rpc<VoteResponse<Types>> {
        let asked = self.ask(Ask::Vote((&request).into()), &option);
        match self.voting.asking(self.target, asked).await? {
            Say::Voted(form) => Ok(form.into()),
            _ => self.unexpected(),
        }
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<Types>,
        option: RPCOption,
    ) -> Rpc<VoteResponse<Types>> {
        if self.voting.is_under_way(self.target) {
            return Err(NetworkError::from_string("the last election waits for a disk").into());
        }
        match self.ask(Ask::PreVote((&request).into()), &option).await? {
            Say::Voted(form) => Ok(form.into()),
            _ => self.unexpected(),
        }
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: RaftSnapshot,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        metrics::counter!("halley_replica_snapshots_sent_total").increment(1);
        let file = file_of(snapshot.snapshot);
        let _on_its_way = self.lagging.send(&file);
        tokio::select! {
            biased;
            closed = cancel => Err(closed.into()),
            sent = self.send_snapshot(vote, &snapshot.meta, file) => match sent {
                Ok(vote) => Ok(SnapshotResponse::new(vote)),
                Err(error) => Err(Unreachable::new(&error).into()),
            },
        }
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<Types>,
        option: RPCOption,
    ) -> Rpc<TransferLeaderResponse<Types>> {
        self.voting.note_handing_over(*request.from_leader());
        match self.ask(Ask::Transfer((&request).into()), &option).await? {
            Say::Transferred(true) => Ok(Ok(())),
            Say::Transferred(false) => Ok(Err(TransferLeaderError::LogNotFlushed {
                expected: request.last_log_id().copied(),
                actual: None,
            })),
            _ => self.unexpected(),
        }
    }
}

#[cfg(test)]
mod tests;
