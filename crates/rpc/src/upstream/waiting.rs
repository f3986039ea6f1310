//! The packets of one stream to an upstream that wait for answers, which come by id and in any order.
//!
//! Invariant: whoever waits gets one answer for each command, and keeps those that came where the others do not. What is
//! refused here is never sent.

use std::{
    collections::{BTreeMap, btree_map::Entry},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use bytes::Bytes;
use halley_log::{LogError, Patience, UpstreamError, limits::ATTEMPT_MAX};
use tokio::{
    sync::oneshot,
    time::{Instant, timeout},
};

use crate::limits::SENT_MAX;

pub(super) type Answer = Result<Bytes, UpstreamError>;

/// `None` once the stream has ended.
pub(super) struct Waiting(Mutex<Option<Open>>);

struct Open {
    /// By the id of their first command.
    packets: BTreeMap<u64, Packet>,
    /// When the last answer came.
    heard: Option<Instant>,
    /// When a packet had last waited a whole attempt without any.
    found_silent: Option<Instant>,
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
    /// When it was sent, or last heard of since.
    sent: Option<Instant>,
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
    /// The answers. An upstream answers each command within an attempt's time of reading it, or says that it is pending. So while it
    /// answers any, these wait for their turn: the attempt's time counts from its last answer, within `patience` and [`SENT_MAX`].
    pub(super) async fn answers(mut self, patience: Patience) -> Vec<Answer> {
        let began = Instant::now();
        let mut left = patience.attempt;
        loop {
            if let Ok(answers) = timeout(left, &mut self.answers).await {
                return answers.expect("no packet is dropped without its answers");
            }
            left = self.time_left(began, patience);
        }
    }

    /// How much longer to wait. Where that is nothing, the packet has been given its answers.
    fn time_left(&self, began: Instant, patience: Patience) -> Duration {
        // Held until the packet is removed: it must not be sent after it was refused.
        let mut open = self.waiting.open();
        let Some(Open {
            packets,
            heard,
            found_silent,
        }) = open.as_mut()
        else {
            return Duration::ZERO;
        };
        let Entry::Occupied(packet) = packets.entry(self.first) else {
            return Duration::ZERO;
        };
        let waited = began.elapsed();
        let silence = heard.map_or(Duration::MAX, |heard| heard.elapsed());
        let of_attempt = patience.attempt.saturating_sub(silence.min(waited));
        let of_caller = patience.queued.saturating_sub(waited);
        // A caller that had little time left proves nothing against the upstream.
        let is_silent = of_attempt.is_zero() && (silence >= ATTEMPT_MAX || !of_caller.is_zero());
        let sent = packet.get().sent;
        let own = match sent {
            Some(sent) => SENT_MAX.saturating_sub(sent.elapsed()),
            None => patience.unsent.saturating_sub(waited),
        };
        let error = match sent {
            _ if is_silent => none_within(patience.attempt),
            _ if !own.min(of_caller).is_zero() => return of_attempt.min(own).min(of_caller),
            None => unsent(waited, patience.unsent),
            Some(_) if own.is_zero() => none_within(SENT_MAX),
            // No reason to leave this upstream.
            Some(_) => LogError::UnknownOutcome.into(),
        };
        if silence.min(waited) >= ATTEMPT_MAX {
            *found_silent = Some(Instant::now());
        }
        packet.remove().fail(&error);
        Duration::ZERO
    }
}

fn none_within(time: Duration) -> UpstreamError {
    UpstreamError::NoAnswer(format!("none within {} ms", time.as_millis()))
}

fn never_sent() -> UpstreamError {
    UpstreamError::Unreachable("it has fallen silent".into())
}

fn unsent(waited: Duration, limit: Duration) -> UpstreamError {
    let ms = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
    UpstreamError::Log(LogError::Overloaded {
        what: LogError::UNSENT,
        value: ms(waited),
        limit: ms(limit),
    })
}

impl Waiting {
    pub(super) fn new() -> Self {
        Self(Mutex::new(Some(Open {
            packets: BTreeMap::new(),
            heard: None,
            found_silent: None,
        })))
    }

    pub(super) fn has_ended(&self) -> bool {
        self.open().is_none()
    }

    /// The packet that begins with `first` is sent now; `false` where it was given up, and must not be.
    pub(super) fn note_sent(&self, first: u64) -> bool {
        let mut open = self.open();
        let packet = open.as_mut().and_then(|open| open.packets.get_mut(&first));
        packet.map(|it| it.sent = Some(Instant::now())).is_some()
    }

    /// Gives up the packet that begins with `first`, and was not sent yet, if nobody waits for it any more.
    pub(super) fn give_up_if_abandoned(&self, first: u64) {
        if let Some(open) = self.open().as_mut()
            && let Entry::Occupied(packet) = open.packets.entry(first)
            && packet.get().told.is_closed()
        {
            packet.remove();
        }
    }

    /// Adds `count` commands (at least one) from the id `first` on, unless the stream has ended.
    pub(super) fn add(self: &Arc<Self>, first: u64, count: usize) -> Option<Awaited> {
        let (told, answers) = oneshot::channel();
        let packet = Packet {
            answers: vec![None; count],
            missing: count,
            sent: None,
            told,
        };
        self.open().as_mut()?.packets.insert(first, packet);
        Some(Awaited {
            waiting: Arc::clone(self),
            first,
            answers,
        })
    }

    /// The upstream will answer the commands up to `id` that were sent.
    pub(super) fn note_pending(&self, id: u64) {
        if let Some(Open { packets, heard, .. }) = self.open().as_mut() {
            *heard = Some(Instant::now());
            for (_, packet) in packets.range_mut(..=id) {
                packet.sent = packet.sent.and(*heard);
            }
        }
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
        let Open { packets, heard, .. } = open.as_mut()?;
        *heard = Some(Instant::now());
        let (&first, packet) = packets.range_mut(..=id).next_back()?;
        let place = packet.answers.get_mut(usize::try_from(id - first).ok()?)?;
        if place.is_none() {
            *place = Some(answer);
            packet.missing -= 1;
            packet.sent = *heard;
        }
        (packet.missing == 0).then(|| packets.remove(&first))?
    }

    /// Ends the wait of all packets, oldest first, where one has found the upstream silent and nothing was heard since. They would
    /// else follow each in its own time, and a stream's later publishes would wait for the last of them.
    pub(super) fn give_up_if_silent(&self) {
        let mut open = self.open();
        let Some(open) = open.as_mut().filter(|open| open.found_silent > open.heard) else {
            return;
        };
        let (sent, unsent) = (none_within(ATTEMPT_MAX), never_sent());
        for packet in std::mem::take(&mut open.packets).into_values() {
            let error = if packet.sent.is_some() {
                &sent
            } else {
                &unsent
            };
            packet.fail(error);
        }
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
    use halley_log::limits::UNSENT_MAX;
    use tokio::time::sleep;

    use super::*;

    const PATIENCE: Patience = Patience {
        attempt: Duration::from_secs(2),
        queued: Duration::from_secs(30),
        unsent: UNSENT_MAX,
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
            assert!(waiting.note_sent(1));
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
    async fn what_is_pending_is_waited_for_until_the_upstream_falls_silent() {
        let (waiting, began) = (Arc::new(Waiting::new()), Instant::now());
        let sent = async |id| {
            let awaited = waiting.add(id, 1).expect("open");
            waiting.note_sent(id);
            (awaited.answers(PATIENCE).await, began.elapsed().as_secs())
        };
        let upstream = async {
            for _ in 0..20 {
                sleep(Duration::from_secs(1)).await;
                waiting.note_pending(1);
            }
        };
        let (pending, not_arrived, ()) = tokio::join!(sent(1), sent(2), upstream);
        assert_eq!(pending, (vec![Err(silence())], 22));
        assert_eq!(not_arrived, (vec![Err(none_within(SENT_MAX))], 8));
    }

    #[tokio::test(start_paused = true)]
    async fn packets_are_given_up_together_only_while_the_upstream_is_found_silent() {
        let waiting = Arc::new(Waiting::new());
        let add = |id, count| waiting.add(id, count).expect("open");
        let (sent, unsent) = (add(1, 2), add(3, 1));
        waiting.give_up_if_silent();
        add(4, 1).answers(PATIENCE).await;
        waiting.tell(1, Ok(reply(1)));
        waiting.give_up_if_silent();
        assert!(waiting.note_sent(1), "it still waits");
        add(5, 1).answers(PATIENCE).await;
        let began = Instant::now();
        waiting.give_up_if_silent();
        assert_eq!(sent.answers(PATIENCE).await, [Ok(reply(1)), Err(silence())]);
        assert_eq!(unsent.answers(PATIENCE).await, [Err(never_sent())]);
        assert!(began.elapsed().is_zero() && !waiting.note_sent(3));
    }

    #[tokio::test(start_paused = true)]
    async fn what_was_not_sent_is_not_pending() {
        let waiting = Arc::new(Waiting::new());
        let awaited = waiting.add(1, 1).expect("open");
        let upstream = async {
            for _ in 0..10 {
                waiting.note_pending(u64::MAX);
                sleep(Duration::from_secs(1)).await;
            }
        };
        let (answers, ()) = tokio::join!(awaited.answers(PATIENCE), upstream);
        assert_eq!(answers, [Err(unsent(UNSENT_MAX, UNSENT_MAX))]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_short_deadline_between_two_answers_is_no_silence() {
        let waiting = Arc::new(Waiting::new());
        waiting.tell(0, Ok(reply(0)));
        let short = Duration::from_millis(50);
        let patience = Patience {
            attempt: short,
            queued: short,
            unsent: short,
        };
        let answers = |id| waiting.add(id, 1).expect("open").answers(patience);
        assert_eq!(answers(1).await, [Err(unsent(short, short))]);
        sleep(ATTEMPT_MAX).await;
        assert_eq!(answers(2).await, [Err(none_within(short))]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_command_waits_for_its_turn_while_others_are_answered() {
        // Its id; whether it is sent; how many are answered, one a second; its deadline; its answer, and when.
        for (id, is_sent, answered, deadline, answer, seconds) in [
            (7, true, 7, 30, Ok(reply(7)), 7),
            (7, true, 0, 30, Err(silence()), 2),
            (7, false, 0, 30, Err(silence()), 2),
            (7, true, 4, 30, Err(silence()), 6),
            (7, true, 7, 5, Err(LogError::UnknownOutcome.into()), 5),
            (20, true, 20, 30, Err(none_within(SENT_MAX)), 8),
            (7, false, 6, 30, Err(unsent(UNSENT_MAX, UNSENT_MAX)), 4),
        ] {
            let waiting = Arc::new(Waiting::new());
            sleep(Duration::from_secs(60)).await;
            let (awaited, began) = (waiting.add(id, 1).expect("open"), Instant::now());
            assert!(!is_sent || waiting.note_sent(id));
            let queued = Duration::from_secs(deadline);
            let patience = Patience { queued, ..PATIENCE };
            let answering = async {
                for id in 1..=answered {
                    sleep(Duration::from_secs(1)).await;
                    waiting.tell(id, Ok(reply(id)));
                }
            };
            let timed = async { (awaited.answers(patience).await, began.elapsed().as_secs()) };
            assert_eq!(tokio::join!(timed, answering).0, (vec![answer], seconds));
            assert!(!waiting.note_sent(id));
        }
    }
}
