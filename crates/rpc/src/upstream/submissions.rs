//! All commands to one upstream on one stream, so that none overtakes another; answers by number.
//!
//! Invariant: whoever waits for an answer is told when the stream that its command was queued on ends.

use std::{
    fmt,
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use halley_env::{Spawn, Task, TokioSpawn};
use halley_log::{LogError, Patience, UpstreamError};
use halley_shard::codec;
use tokio::{sync::mpsc, time::Instant};
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::{Status, transport::Channel};

use super::waiting::{Answer, Awaited, Waiting};
use crate::{
    limits, peer_status,
    proto::peer::{self, peer_client::PeerClient, submit_response::Outcome},
};

/// How much earlier than its caller stops listening the upstream is to answer, at most.
const RETURN_MAX: Duration = Duration::from_millis(100);

/// The commands of one node to one upstream; opens a stream when first used, and again when it has ended.
pub(super) struct Submissions {
    client: PeerClient<Channel>,
    stream: Mutex<Option<Stream>>,
    /// Readers of streams that take no more commands, which end with their last answer or their connection.
    closed: Mutex<Vec<(Arc<Waiting>, Task)>>,
}

/// One stream; dropping it ends it.
struct Stream {
    /// Each with the id of its first command.
    packets: mpsc::UnboundedSender<(u64, Packet)>,
    /// What these cost; no more are taken beyond [`limits::UNSENT_BYTES_MAX`].
    unsent: Arc<AtomicUsize>,
    next_id: u64,
    waiting: Arc<Waiting>,
    reader: Task,
}

/// Commands that go together.
struct Packet {
    target: peer::Target,
    commands: Vec<Bytes>,
    within_ms: u64,
    queued_ms: u64,
    came: Instant,
}

impl Packet {
    /// About the memory that it takes while it waits.
    fn cost(&self) -> usize {
        let bytes: usize = self.commands.iter().map(Bytes::len).sum();
        bytes + self.commands.len() * limits::UNSENT_OVERHEAD_BYTES
    }

    /// Its messages, with the ids from `first` on.
    fn requests(self, first: u64) -> impl Iterator<Item = peer::SubmitRequest> {
        let end = first + self.commands.len() as u64;
        let each = (first..).zip(self.commands);
        each.map(move |(id, command)| peer::SubmitRequest {
            target: Some(self.target),
            command,
            id,
            within_ms: self.within_ms,
            queued_ms: self.queued_ms,
            with_next: id + 1 < end,
        })
    }
}

impl Submissions {
    pub(super) fn new(client: PeerClient<Channel>) -> Self {
        Self {
            client,
            stream: Mutex::new(None),
            closed: Mutex::default(),
        }
    }

    /// Sends no more on the present stream, whose node goes down. What was sent is still answered; later commands open
    /// another stream, and may overtake it.
    pub(super) fn close_stream(&self) {
        let stream = lock(&self.stream).take();
        let mut closed = lock(&self.closed);
        closed.retain(|(waiting, _)| !waiting.has_ended());
        closed.extend(stream.map(|stream| (stream.waiting, stream.reader)));
    }

    /// See [`Waiting::give_up_if_silent`].
    pub(super) fn give_up_if_silent(&self) {
        if let Some(stream) = lock(&self.stream).as_ref() {
            stream.waiting.give_up_if_silent();
        }
    }

    /// Sends `commands` as one packet and waits for their answers, one for each.
    pub(super) async fn submit(
        &self,
        target: peer::Target,
        commands: Vec<Bytes>,
        patience: Patience,
    ) -> Vec<Answer> {
        let count = commands.len();
        if count == 0 {
            return Vec::new();
        }
        let attempt = patience.attempt;
        let left = attempt.saturating_sub(RETURN_MAX.min(attempt / 10));
        let ms = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        let queued = self.queue(Packet {
            target,
            commands,
            within_ms: ms(left),
            queued_ms: ms(patience.queued),
            came: Instant::now(),
        });
        match queued {
            Ok(awaited) => awaited.answers(patience).await,
            Err(error) => vec![Err(error.into()); count],
        }
    }

    /// Numbers and queues a packet on the stream, on a new one if there is none.
    ///
    /// # Errors
    /// Too much waits to be sent.
    fn queue(&self, packet: Packet) -> Result<Awaited, LogError> {
        let mut place = lock(&self.stream);
        loop {
            let stream = place.get_or_insert_with(|| self.open());
            let unsent = stream.unsent.load(Relaxed);
            if unsent >= limits::UNSENT_BYTES_MAX && !stream.waiting.has_ended() {
                return Err(LogError::Overloaded {
                    what: "proposals",
                    value: unsent as u64,
                    limit: limits::UNSENT_BYTES_MAX as u64,
                });
            }
            let (first, count) = (stream.next_id, packet.commands.len());
            if let Some(awaited) = stream.waiting.add(first, count) {
                stream.next_id += count as u64;
                stream.unsent.fetch_add(packet.cost(), Relaxed);
                // The reader, which outlives the receiving end, has just said that it is there.
                let _ended = stream.packets.send((first, packet));
                return Ok(awaited);
            }
            *place = None;
        }
    }

    fn open(&self) -> Stream {
        let (packets, queued) = mpsc::unbounded_channel();
        let waiting = Arc::new(Waiting::new());
        let unsent = Arc::default();
        let requests = requests(queued, Arc::clone(&unsent), Arc::clone(&waiting));
        let reading = read(self.client.clone(), requests, Arc::clone(&waiting));
        let reader = TokioSpawn.spawn("submissions to an upstream", Box::pin(reading));
        Stream {
            packets,
            unsent,
            next_id: 1,
            waiting,
            reader,
        }
    }
}

impl fmt::Debug for Submissions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Submissions").finish_non_exhaustive()
    }
}

/// The messages of the packets that were not given up before their turn came.
fn requests(
    queued: mpsc::UnboundedReceiver<(u64, Packet)>,
    unsent: Arc<AtomicUsize>,
    waiting: Arc<Waiting>,
) -> impl stream::Stream<Item = peer::SubmitRequest> {
    UnboundedReceiverStream::new(queued).flat_map(move |(first, mut packet)| {
        unsent.fetch_sub(packet.cost(), Relaxed);
        let is_late = packet.came.elapsed() > limits::ABANDONED_UNSENT_MAX;
        if is_late && packet.commands.iter().all(|it| codec::is_publish(it)) {
            waiting.give_up_if_abandoned(first);
        }
        if !waiting.note_sent(first) {
            packet.commands.clear();
        }
        stream::iter(packet.requests(first))
    })
}

/// Opens the stream and hands its answers to whoever waits for them, until it ends.
async fn read(
    mut client: PeerClient<Channel>,
    requests: impl stream::Stream<Item = peer::SubmitRequest> + Send + 'static,
    waiting: Arc<Waiting>,
) {
    let ended = match client.submit(requests).await {
        Ok(answers) => {
            let mut answers = answers.into_inner();
            loop {
                match answers.message().await {
                    Ok(Some(answer)) if answer.pending => waiting.note_pending(answer.id),
                    Ok(Some(answer)) => waiting.tell(answer.id, to_answer(answer)),
                    Ok(None) => break Status::unavailable("the upstream ended the stream"),
                    Err(status) => break status,
                }
            }
        }
        Err(status) => status,
    };
    waiting.end(&peer_status::to_upstream_error(&ended));
}

fn to_answer(answer: peer::SubmitResponse) -> Answer {
    match answer.outcome {
        Some(Outcome::Reply(reply)) => Ok(reply),
        Some(Outcome::Error(error)) => Err(match LogError::decode(&error) {
            Ok(LogError::NoLeader { shard }) if answer.without_majority => {
                UpstreamError::Log(LogError::NoMajority { shard })
            }
            Ok(error) => UpstreamError::Log(error),
            Err(error) => UpstreamError::NoAnswer(error.to_string()),
        }),
        Some(Outcome::Refused(reason)) if reason == peer_status::OTHER_CLUSTER => {
            Err(UpstreamError::OtherCluster)
        }
        // Never handed to the log there.
        Some(Outcome::Refused(reason)) => Err(UpstreamError::Unreachable(reason)),
        None => Err(UpstreamError::NoAnswer(
            "an answer of a kind unknown here".to_owned(),
        )),
    }
}

/// These locks hold over a few lines that cannot panic halfway.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use halley_shard::{Command, Origin, ProducerId, Stamp};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn publishes_that_nobody_waits_for_are_sent_only_where_their_turn_comes_soon() {
        let stamp = Stamp {
            producer: ProducerId([1; 16]),
            sequence: 1,
            previous: None,
            origin: Origin::Node,
        };
        let publications = Vec::new();
        let publish = Command::Publish {
            stamp,
            publications,
        };
        let soon = limits::ABANDONED_UNSENT_MAX;
        let late = soon + Duration::from_millis(1);
        for (command, is_awaited, turn, is_sent) in [
            (&publish, false, soon, true),
            (&publish, false, late, false),
            (&publish, true, late, true),
            (&Command::Tick, false, late, true),
        ] {
            let waiting = Arc::new(Waiting::new());
            let _awaited = waiting.add(1, 1).filter(|_| is_awaited);
            let packet = Packet {
                target: peer::Target::default(),
                commands: vec![codec::encode_command(command)],
                within_ms: 1,
                queued_ms: 1,
                came: Instant::now(),
            };
            let unsent = Arc::new(AtomicUsize::new(packet.cost()));
            let (packets, queued) = mpsc::unbounded_channel();
            packets.send((1, packet)).expect("it is open");
            drop(packets);
            tokio::time::advance(turn).await;
            let sent = requests(queued, unsent, waiting).count().await;
            assert_eq!(sent == 1, is_sent, "{command:?}, {is_awaited}, {turn:?}");
        }
    }
}
