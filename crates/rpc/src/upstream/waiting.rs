//! The packets of one stream to an upstream that wait for answers, which come by id and in any order.
//!
//! Invariant: whoever waits gets one answer for each command, and keeps those that came where the others do not.

use std::{
    collections::BTreeMap,
    sync::{Mutex, MutexGuard, PoisonError},
};

use bytes::Bytes;
use halley_log::UpstreamError;
use tokio::sync::oneshot;

pub(super) type Answer = Result<Bytes, UpstreamError>;

/// Packets by the id of their first command; `None` once the stream has ended.
pub(super) struct Waiting(Mutex<Option<BTreeMap<u64, Packet>>>);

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

impl Waiting {
    pub(super) fn new() -> Self {
        Self(Mutex::new(Some(BTreeMap::new())))
    }

    pub(super) fn has_ended(&self) -> bool {
        self.packets().is_none()
    }

    /// Waits for the answers to `count` commands (at least one) from the id `first` on, unless the stream has ended.
    pub(super) fn add(&self, first: u64, count: usize) -> Option<oneshot::Receiver<Vec<Answer>>> {
        let (told, answers) = oneshot::channel();
        let packet = Packet {
            answers: vec![None; count],
            missing: count,
            told,
        };
        self.packets().as_mut()?.insert(first, packet);
        Some(answers)
    }

    /// Takes the answer to one command.
    pub(super) fn tell(&self, id: u64, answer: Answer) {
        if let Some(packet) = self.note(id, answer) {
            packet.tell();
        }
    }

    /// The packet that this answer completes.
    fn note(&self, id: u64, answer: Answer) -> Option<Packet> {
        let mut packets = self.packets();
        let packets = packets.as_mut()?;
        let (&first, packet) = packets.range_mut(..=id).next_back()?;
        let place = packet.answers.get_mut(usize::try_from(id - first).ok()?)?;
        if place.is_none() {
            *place = Some(answer);
            packet.missing -= 1;
        }
        (packet.missing == 0).then(|| packets.remove(&first))?
    }

    /// Waits no longer for the packet that begins with `first`.
    pub(super) fn give_up(&self, first: u64, error: &UpstreamError) {
        let packet = self.packets().as_mut().and_then(|all| all.remove(&first));
        if let Some(packet) = packet {
            packet.fail(error);
        }
    }

    /// The stream has ended.
    pub(super) fn end(&self, error: &UpstreamError) {
        let all = self.packets().take();
        for packet in all.into_iter().flat_map(BTreeMap::into_values) {
            packet.fail(error);
        }
    }

    /// The lock holds over a few lines that cannot panic halfway.
    fn packets(&self) -> MutexGuard<'_, Option<BTreeMap<u64, Packet>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LOST: UpstreamError = UpstreamError::NoAnswer(String::new());

    fn reply(id: u64) -> Bytes {
        id.to_string().into()
    }

    #[test]
    fn answers_find_their_places_in_any_order_and_count_once() {
        let waiting = Waiting::new();
        let mut answers = waiting.add(1, 3).expect("open");
        for id in [3, 0, 3, 4, u64::MAX, 1] {
            waiting.tell(id, Ok(reply(id)));
        }
        assert!(answers.try_recv().is_err(), "one is missing");
        waiting.tell(2, Ok(reply(2)));
        let all = (1..=3).map(reply).map(Ok).collect();
        assert_eq!(answers.try_recv(), Ok(all));
    }

    #[test]
    fn answers_that_came_are_kept_and_late_ones_reach_nobody() {
        let waiting = Waiting::new();
        let mut ended = waiting.add(1, 2).expect("open");
        let mut given_up = waiting.add(3, 2).expect("open");
        waiting.tell(4, Ok(reply(4)));
        waiting.give_up(3, &LOST);
        assert_eq!(given_up.try_recv(), Ok(vec![Err(LOST), Ok(reply(4))]));
        waiting.tell(3, Ok(reply(3)));
        waiting.tell(1, Ok(reply(1)));
        waiting.end(&LOST);
        assert_eq!(ended.try_recv(), Ok(vec![Ok(reply(1)), Err(LOST)]));
        assert!(waiting.add(5, 1).is_none());
    }
}
