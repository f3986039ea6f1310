//! Commands on their way to a leader on another node: one ordered stream per peer. [`taking`] is its other end.
//!
//! Invariant: commands reach the leader in the order in which they were sent; one whose stream broke is
//! unknown, never "not stored".

mod awaited;
mod taking;

use std::{
    collections::BTreeMap,
    fmt,
    sync::{Arc, Mutex, MutexGuard},
};

use bytes::Bytes;
use futures_util::{
    StreamExt as _,
    stream::{self, BoxStream},
};
use halley_env::{Clock, Env, Task};
use tokio::sync::{mpsc, oneshot};

use crate::{
    PeerError,
    asker::Asker,
    identity::NodeId,
    limits,
    packer::Outcome,
    packet::{Packet, Size},
    peers::Lane,
    question::{LaneHead, Outcomes, Submission, Submissions},
    raft::message,
};
use awaited::{Awaited, Sent};
pub(crate) use taking::{Taken, submit_lane};

/// The ways to all leaders there may be.
pub(crate) struct Submitter {
    asker: Asker,
    env: Env,
    lanes: Mutex<BTreeMap<NodeId, SubmitLane>>,
}

/// One open stream, and the task that reads its answers.
struct SubmitLane {
    up: mpsc::UnboundedSender<Sending>,
    waiting: Arc<Mutex<Awaited>>,
    _reader: Task,
}

/// A packet on its way into the stream.
struct Sending {
    /// The id of its first command.
    first: u64,
    group: u16,
    packet: Packet,
}

/// What waits for the stream.
struct Queued {
    packets: mpsc::UnboundedReceiver<Sending>,
    /// It did not fit the last message.
    held: Option<Sending>,
    waiting: Arc<Mutex<Awaited>>,
}

impl fmt::Debug for Submitter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Submitter").finish_non_exhaustive()
    }
}

fn awaited(waiting: &Mutex<Awaited>) -> MutexGuard<'_, Awaited> {
    waiting
        .lock()
        .expect("nobody panics while holding what is awaited")
}

impl Submitter {
    pub(crate) fn new(asker: Asker, env: Env) -> Self {
        Self {
            asker,
            env,
            lanes: Mutex::default(),
        }
    }

    /// Sends `packet` to `to`, in order of the calls. The receiver has its outcome, or is closed when it may have been
    /// stored.
    ///
    /// # Errors
    /// Why nothing was sent.
    pub(crate) fn send(
        &self,
        to: NodeId,
        group: u16,
        packet: Packet,
    ) -> Result<oneshot::Receiver<Outcome>, Outcome> {
        let address = self.asker.address(to).ok_or(Outcome::NotSent)?;
        let mut lanes = self
            .lanes
            .lock()
            .expect("nobody panics while holding the lanes");
        if lanes
            .get(&to)
            .is_some_and(|lane| awaited(&lane.waiting).ended)
        {
            lanes.remove(&to);
        }
        let lane = lanes.entry(to).or_insert_with(|| self.open(to, address));
        let (first, outcome) = {
            let mut waiting = awaited(&lane.waiting);
            if waiting.ended {
                return Err(Outcome::NotSent);
            }
            waiting.add(&packet).map_err(Outcome::Failed)?
        };
        // A reader that has ended closes what is awaited.
        let _ended = lane.up.send(Sending {
            first,
            group,
            packet,
        });
        Ok(outcome)
    }

    fn open(&self, to: NodeId, address: String) -> SubmitLane {
        let head = LaneHead {
            cluster: self.asker.cluster(),
            from: self.asker.me().get(),
            to: to.get(),
            ..LaneHead::default()
        };
        let (up, packets) = mpsc::unbounded_channel();
        let waiting = Arc::new(Mutex::new(Awaited::default()));
        let queued = Queued {
            packets,
            held: None,
            waiting: Arc::clone(&waiting),
        };
        let first = stream::iter([message::encode(&head)]);
        let rest = stream::unfold(queued, async |mut queued| {
            let submissions = waiting_in(&mut queued).await?;
            Some((message::encode(&submissions), queued))
        });
        let reading = read(
            Arc::clone(self.asker.peers()),
            Arc::clone(&self.env.clock),
            address,
            first.chain(rest).boxed(),
            Arc::clone(&waiting),
        );
        SubmitLane {
            up,
            waiting,
            _reader: self.env.spawn.spawn("submit-lane", Box::pin(reading)),
        }
    }

    /// Ends all streams.
    pub(crate) fn close(&self) {
        let mut lanes = self
            .lanes
            .lock()
            .expect("nobody panics while holding the lanes");
        for lane in std::mem::take(&mut *lanes).into_values() {
            awaited(&lane.waiting).end().for_each(drop);
        }
    }
}

/// Opens the stream and hands its answers to those who wait, until it ends.
async fn read(
    peers: Arc<dyn crate::Peers>,
    clock: Arc<dyn Clock>,
    address: String,
    up: BoxStream<'static, Bytes>,
    waiting: Arc<Mutex<Awaited>>,
) {
    let opened = tokio::select! {
        biased;
        opened = peers.open(&address, Lane::Submit, up) => opened,
        error = given_up_unused(clock.as_ref(), &waiting) => Err(error),
    };
    let never_sent = match opened {
        Ok(mut down) => {
            while let Some(Ok(bytes)) = down.next().await {
                let Ok(said) = message::decode::<Outcomes>("outcomes", bytes) else {
                    break;
                };
                let answered: Vec<_> = {
                    let mut waiting = awaited(&waiting);
                    let each = said.outcomes.into_iter();
                    each.filter_map(|one| waiting.note(one)).collect()
                };
                answered.into_iter().for_each(Sent::answer);
            }
            false
        }
        Err(PeerError::Unreachable(_)) => true,
        Err(PeerError::NoAnswer(_)) => false,
    };
    let left = awaited(&waiting).end();
    if never_sent {
        for sent in left {
            let _gone = sent.answer.send(Outcome::NotSent);
        }
    }
}

/// Completes once a stream has not opened in time, and has taken nothing. One that has taken something may be on a full line, where a
/// copy would only wait behind it.
async fn given_up_unused(clock: &dyn Clock, waiting: &Mutex<Awaited>) -> PeerError {
    clock.sleep(limits::OPEN_MAX).await;
    if !awaited(waiting).end_if_unused() {
        std::future::pending::<()>().await;
    }
    PeerError::Unreachable("it did not take a stream".into())
}

/// The oldest that wait to be sent, as many as fit one entry: so its leader takes each packet as a whole. `None` once nobody sends
/// any more. What was given up meanwhile, as for another leader, does not take the line.
async fn waiting_in(queued: &mut Queued) -> Option<Submissions> {
    let is_wanted = |sending: &Sending| awaited(&queued.waiting).keeps(sending.first);
    let mut next = queued.held.take().filter(is_wanted);
    while next.is_none() {
        next = Some(queued.packets.recv().await?).filter(is_wanted);
    }
    let (mut submissions, mut size) = (Vec::new(), Size::default());
    while let Some(sending) = next.take_if(|sending| size.grow(sending.packet.size)) {
        let each = (sending.first..).zip(sending.packet.commands.iter());
        submissions.extend(each.map(|(id, command)| Submission {
            id,
            group: u32::from(sending.group),
            command: command.clone(),
        }));
        next = std::iter::from_fn(|| queued.packets.try_recv().ok()).find(is_wanted);
    }
    queued.held = next;
    Some(Submissions { submissions })
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use halley_env::BoxFuture;
    use tokio::time::{Instant, timeout};

    use super::*;
    use crate::{
        Peers,
        limits::{OPEN_MAX, PACK_BYTES_MAX, SUBMITTED_BYTES_MAX},
        meta::Process,
    };

    /// A leader that takes so many messages of a stream, and never says that it is open.
    #[derive(Debug)]
    struct Unopened(usize);

    impl Peers for Unopened {
        fn ask(&self, _: &str, _: Bytes, _: Duration) -> BoxFuture<'_, Result<Bytes, PeerError>> {
            Box::pin(std::future::pending())
        }

        fn open(
            &self,
            _: &str,
            _: Lane,
            mut up: BoxStream<'static, Bytes>,
        ) -> BoxFuture<'_, Result<crate::Stream, PeerError>> {
            Box::pin(async move {
                up.by_ref().take(self.0).count().await;
                std::future::pending().await
            })
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_stream_that_does_not_open_is_given_up_unless_it_has_taken_a_command() {
        let [me, leader] = [1, 2].map(|id| NodeId::new(id).expect("an id"));
        // The first message is the stream's head.
        for (taken, is_given_up) in [(0, true), (1, true), (2, false)] {
            let asker = Asker::new(Arc::new(Unopened(taken)), me, Process(1));
            asker.set_address(leader, "leader");
            let submitter = Submitter::new(asker, Env::system());
            // The second goes into a new stream, where the first was given up.
            for _ in 0..2 {
                let began = Instant::now();
                let sent = submitter.send(leader, 1, Packet::of(Bytes::from_static(b"x")));
                let outcome = timeout(10 * OPEN_MAX, sent.expect("room")).await.ok();
                let expected = is_given_up.then_some((Ok(Outcome::NotSent), OPEN_MAX));
                assert_eq!(outcome.map(|it| (it, began.elapsed())), expected, "{taken}");
            }
        }
    }

    #[tokio::test]
    async fn what_was_given_up_is_not_sent_and_leaves_its_room() {
        let (up, packets) = mpsc::unbounded_channel();
        let waiting = Arc::<Mutex<Awaited>>::default();
        let send = || {
            let packet = Packet::of(vec![0; PACK_BYTES_MAX].into());
            let (first, outcome) = awaited(&waiting).add(&packet).expect("room");
            assert!(
                up.send(Sending {
                    first,
                    group: 1,
                    packet
                })
                .is_ok()
            );
            (first, outcome)
        };
        let mut queued = Queued {
            packets,
            held: None,
            waiting: Arc::clone(&waiting),
        };
        for _ in 0..4 {
            for _ in 0..SUBMITTED_BYTES_MAX / PACK_BYTES_MAX as u64 / 2 {
                drop(send());
            }
            let ((wanted, _outcome), _given_up_once_it_is_held) = (send(), send());
            let sent = waiting_in(&mut queued).await.expect("a message");
            assert!(sent.submissions.iter().map(|it| it.id).eq([wanted]));
        }
    }
}
