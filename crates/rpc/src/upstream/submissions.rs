//! All commands to one upstream on one stream, so that none overtakes another; answers by number.
//!
//! Invariant: whoever waits for an answer is told when the stream that its command was queued on ends.

use std::{
    fmt,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use halley_env::{Spawn, Task, TokioSpawn};
use halley_log::{LogError, UpstreamError};
use tokio::sync::{mpsc, oneshot};
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::{Status, transport::Channel};

use super::waiting::{Answer, Waiting};
use crate::{
    peer_status,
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
    /// Each with the id of its first command. As bounded as the callers' submissions are.
    packets: mpsc::UnboundedSender<(u64, Packet)>,
    next_id: u64,
    waiting: Arc<Waiting>,
    reader: Task,
}

/// Commands that go together.
struct Packet {
    target: peer::Target,
    commands: Vec<Bytes>,
    within_ms: u64,
}

impl Packet {
    /// Its messages, with the ids from `first` on.
    fn requests(self, first: u64) -> impl Iterator<Item = peer::SubmitRequest> {
        let end = first + self.commands.len() as u64;
        let each = (first..).zip(self.commands);
        each.map(move |(id, command)| peer::SubmitRequest {
            target: Some(self.target),
            command,
            id,
            within_ms: self.within_ms,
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

    /// Sends `commands` as one packet and waits for their answers, one for each.
    pub(super) async fn submit(
        &self,
        target: peer::Target,
        commands: Vec<Bytes>,
        deadline: Duration,
    ) -> Vec<Answer> {
        let count = commands.len();
        if count == 0 {
            return Vec::new();
        }
        let left = deadline.saturating_sub(RETURN_MAX.min(deadline / 10));
        let (waiting, first, mut answers) = self.queue(Packet {
            target,
            commands,
            within_ms: u64::try_from(left.as_millis()).unwrap_or(u64::MAX),
        });
        let answers = match tokio::time::timeout(deadline, &mut answers).await {
            Ok(answers) => answers,
            Err(_) => {
                let late = format!("none within {} ms", deadline.as_millis());
                waiting.give_up(first, &UpstreamError::NoAnswer(late));
                answers.await
            }
        };
        let ended = || UpstreamError::NoAnswer("the stream has ended".to_owned());
        answers.unwrap_or_else(|_| vec![Err(ended()); count])
    }

    /// Numbers and queues a packet on the stream, on a new one if there is none.
    fn queue(&self, packet: Packet) -> (Arc<Waiting>, u64, oneshot::Receiver<Vec<Answer>>) {
        let mut place = lock(&self.stream);
        loop {
            let stream = place.get_or_insert_with(|| self.open());
            let (first, count) = (stream.next_id, packet.commands.len());
            if let Some(answers) = stream.waiting.add(first, count) {
                stream.next_id += count as u64;
                // The reader, which outlives the receiving end, has just said that it is there.
                let _ended = stream.packets.send((first, packet));
                return (Arc::clone(&stream.waiting), first, answers);
            }
            *place = None;
        }
    }

    fn open(&self) -> Stream {
        let (packets, queued) = mpsc::unbounded_channel();
        let waiting = Arc::new(Waiting::new());
        let reading = read(self.client.clone(), queued, Arc::clone(&waiting));
        let reader = TokioSpawn.spawn("submissions to an upstream", Box::pin(reading));
        Stream {
            packets,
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

/// Opens the stream and hands its answers to whoever waits for them, until it ends.
async fn read(
    mut client: PeerClient<Channel>,
    queued: mpsc::UnboundedReceiver<(u64, Packet)>,
    waiting: Arc<Waiting>,
) {
    let packets = UnboundedReceiverStream::new(queued);
    let requests = packets.flat_map(|(first, packet)| stream::iter(packet.requests(first)));
    let ended = match client.submit(requests).await {
        Ok(answers) => {
            let mut answers = answers.into_inner();
            loop {
                match answers.message().await {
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
