//! The packets of one stream to an upstream that wait for answers, which come by id and in any order.
//!
//! Invariant: whoever waits gets one answer for each command, and keeps those that came where the others do not.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use bytes::Bytes;
use halley_log::{LogError, Patience, UpstreamError};
use tokio::{
    sync::oneshot,
    time::{Instant, timeout},
};

pub(super) type Answer = Result<Bytes, UpstreamError>;

/// `None` once the stream has ended.
pub(super) struct Waiting(Mutex<Option<Open>>);

struct Open {
    /// By the id of their first command.
    packets: BTreeMap<u64, Packet>,
    /// When the last answer came; before the first, when the stream was opened.
    heard: Instant,
}

/// The answers to one packet, still to come.
pub(super) struct Awaited {
    waiting: Arc<Waiting>,
    first: u64,
    answers: oneshot::Receiver<Vec<Answer>>,
}

struct Packet {
    answers: Vec<Option<Answer>>,
    missing: usize,
    told: oneshot::Sender<Vec<Answer>>,
}

impl Packet {
    /// Tells its answers, and `error` for those that are missing.
    fn fail(mut self, error: &UpstreamError) {
        for answer in &mut self.answers {
            answer.get_or_insert_with(|| Err(error.clone()));
        }
        self.tell();
    }

    fn tell(self) {
        // Whoever has stopped waiting does not want to know.
        let _unwanted = self.told.send(self.answers.into_iter().flatten().collect());
    }
}

impl Awaited {
    /// The answers. An upstream answers each command within an attempt's time of reading it, so while it answers any, these
    /// wait for their turn: the attempt's time counts from its last answer.
    pub(super) async fn answers(mut self, patience: Patience) -> Vec<Answer> {
        let began = Instant::now();
        let mut left = patience.attempt;
        loop {
            if let Ok(answers) = timeout(left, &mut self.answers).await {
                return answers.expect("no packet is dropped without its answers");
            }
            let heard = self.waiting.open().as_ref().map(|open| open.heard);
            let silence = heard.map_or(began, |heard| heard.max(began)).elapsed();
            let of_attempt = patience.attempt.saturating_sub(silence);
            left = of_attempt.min(patience.queued.saturating_sub(began.elapsed()));
            if of_attempt.is_zero() {
                let late = format!("none within {} ms", patience.attempt.as_millis());
                self.give_up(&UpstreamError::NoAnswer(late));
            } else if left.is_zero() {
                // No reason to leave this upstream.
                self.give_up(&LogError::UnknownOutcome.into());
            }
        }
    }

    /// Has `error` be the answer of the commands that have none.
    fn give_up(&self, error: &UpstreamError) {
        let remove = |open: &mut Open| open.packets.remove(&self.first);
        let packet = self.waiting.open().as_mut().and_then(remove);
        if let Some(packet) = packet {
            packet.fail(error);
        }
    }
}

impl Waiting {
    pub(super) fn new() -> Self {
        Self(Mutex::new(Some(Open {
            packets: BTreeMap::new(),
            heard: Instant::now(),
        })))
    }

    pub(super) fn has_ended(&self) -> bool {
        self.open().is_none()
    }

    /// Whether the packet that begins with `first` still waits.
    pub(super) fn has(&self, first: u64) -> bool {
        let open = self.open();
        (open.as_ref()).is_some_and(|open| open.packets.contains_key(&first))
    }

    /// Adds `count` commands (at least one) from the id `first` on, unless the stream has ended.
    pub(super) fn add(self: &Arc<Self>, first: u64, count: usize) -> Option<Awaited> {
        let (told, answers) = oneshot::channel();
        let packet = Packet {
            answers: vec![None; count],
            missing: count,
            told,
        };
        self.open().as_mut()?.packets.insert(first, packet);
        Some(Awaited {
            waiting: Arc::clone(self),
            first,
            answers,
        })
    }

    /// Takes the answer to one command.
    pub(super) fn tell(&self, id: u64, answer: Answer) {
        if let Some(packet) = self.note(id, answer) {
            packet.tell();
        }
    }

    /// The packet that this answer completes.
    fn note(&self, id: u64, answer: Answer) -> Option<Packet> {
        let mut open = self.open();
        let Open { packets, heard } = open.as_mut()?;
        *heard = Instant::now();
        let (&first, packet) = packets.range_mut(..=id).next_back()?;
        let place = packet.answers.get_mut(usize::try_from(id - first).ok()?)?;
        if place.is_none() {
            *place = Some(answer);
            packet.missing -= 1;
        }
        (packet.missing == 0).then(|| packets.remove(&first))?
    }

    /// The stream has ended.
    pub(super) fn end(&self, error: &UpstreamError) {
        let open = self.open().take();
        for packet in open.into_iter().flat_map(|open| open.packets.into_values()) {
            packet.fail(error);
        }
    }

    /// The lock holds over a few lines that cannot panic halfway.
    fn open(&self) -> MutexGuard<'_, Option<Open>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::time::sleep;

    use super::*;

    const PATIENCE: Patience = Patience {
        attempt: Duration::from_secs(2),
        queued: Duration::from_secs(30),
    };

    fn reply(id: u64) -> Bytes {
        id.to_string().into()
    }

    fn silence() -> UpstreamError {
        UpstreamError::NoAnswer("none within 2000 ms".into())
    }

    #[tokio::test(start_paused = true)]
    async fn answers_find_their_places_in_any_order_and_count_once() {
        let waiting = Arc::new(Waiting::new());
        let awaited = waiting.add(1, 3).expect("open");
        for id in [3, 0, 3, 4, u64::MAX, 1, 2] {
            assert!(waiting.has(1));
            waiting.tell(id, Ok(reply(id)));
        }
        assert_eq!(
            awaited.answers(PATIENCE).await,
            [1, 2, 3].map(reply).map(Ok)
        );
    }

    #[tokio::test(start_paused = true)]
    async fn answers_that_came_are_kept_and_late_ones_reach_nobody() {
        let waiting = Arc::new(Waiting::new());
        let ended = waiting.add(1, 2).expect("open");
        let late = waiting.add(3, 2).expect("open");
        waiting.tell(4, Ok(reply(4)));
        assert_eq!(late.answers(PATIENCE).await, [Err(silence()), Ok(reply(4))]);
        waiting.tell(3, Ok(reply(3)));
        waiting.tell(1, Ok(reply(1)));
        let end = UpstreamError::OtherCluster;
        waiting.end(&end);
        assert_eq!(ended.answers(PATIENCE).await, [Ok(reply(1)), Err(end)]);
        assert!(waiting.add(5, 1).is_none());
    }

    #[tokio::test(start_paused = true)]
    async fn a_command_waits_for_its_turn_while_others_are_answered() {
        // Its id; how many are answered, one a second; its answer; and after how many seconds.
        for (id, answered, answer, seconds) in [
            (9, 9, Ok(reply(9)), 9),
            (9, 0, Err(silence()), 2),
            (9, 5, Err(silence()), 7),
            (40, 40, Err(LogError::UnknownOutcome.into()), 30),
        ] {
            let waiting = Arc::new(Waiting::new());
            sleep(Duration::from_secs(60)).await;
            let (awaited, began) = (waiting.add(id, 1).expect("open"), Instant::now());
            let answering = async {
                for id in 1..=answered {
                    sleep(Duration::from_secs(1)).await;
                    waiting.tell(id, Ok(reply(id)));
                }
            };
            let timed = async { (awaited.answers(PATIENCE).await, began.elapsed().as_secs()) };
            assert_eq!(tokio::join!(timed, answering).0, (vec![answer], seconds));
        }
    }
}
