//! The packets of one stream that have no outcome yet. A leader answers command by command, in any order, and one of an earlier
//! release may take some of a packet and refuse the rest.
//!
//! Invariant: a packet is said not to be stored only where that was said of every command in it.

use std::collections::{BTreeMap, btree_map::Entry};

use halley_log::LogError;
use halley_shard::codec;
use tokio::sync::oneshot;

use crate::{
    group::Unanswered,
    identity::NodeId,
    limits,
    packer::Outcome,
    packet::Packet,
    question::{Fate, Submitted},
};

/// Those of one stream.
#[derive(Default)]
pub(super) struct Awaited {
    /// The newest id of a command.
    newest: u64,
    /// By the id of their first command.
    packets: BTreeMap<u64, Sent>,
    bytes: u64,
    /// Whether the stream has taken a packet.
    has_taken: bool,
    pub(super) ended: bool,
}

/// A packet that was sent.
pub(super) struct Sent {
    cost: u64,
    /// Of each command.
    fates: Vec<Option<Fate>>,
    missing: usize,
    pub(super) answer: oneshot::Sender<Outcome>,
}

impl Awaited {
    /// Gives the commands of `packet` ids that follow each other: the first, and where its outcome will be.
    ///
    /// # Errors
    /// Too much has no outcome yet.
    pub(super) fn add(
        &mut self,
        packet: &Packet,
    ) -> Result<(u64, oneshot::Receiver<Outcome>), LogError> {
        let (cost, count) = (packet.cost(), packet.commands.len());
        if self.bytes + cost > limits::SUBMITTED_BYTES_MAX {
            return Err(LogError::Overloaded {
                what: "requests in flight",
                value: self.bytes,
                limit: limits::SUBMITTED_BYTES_MAX,
            });
        }
        let (answer, outcome) = oneshot::channel();
        let first = self.newest + 1;
        self.newest += count as u64;
        self.bytes += cost;
        let sent = Sent {
            cost,
            fates: vec![None; count],
            missing: count,
            answer,
        };
        self.packets.insert(first, sent);
        Ok((first, outcome))
    }

    /// Whether the packet that begins with `first`, and was not sent yet, is still waited for: the stream takes it then. One that is not is
    /// forgotten.
    pub(super) fn keeps(&mut self, first: u64) -> bool {
        let (false, Entry::Occupied(packet)) = (self.ended, self.packets.entry(first)) else {
            return false;
        };
        let is_given_up = packet.get().answer.is_closed();
        if is_given_up {
            self.bytes -= packet.remove().cost;
        }
        self.has_taken |= !is_given_up;
        !is_given_up
    }

    /// Notes what became of a command; its packet, if that was the last.
    pub(super) fn note(&mut self, Submitted { id, fate }: Submitted) -> Option<Sent> {
        let (&first, sent) = self.packets.range_mut(..=id).next_back()?;
        let place = sent.fates.get_mut(usize::try_from(id - first).ok()?)?;
        if place.is_none() {
            *place = Some(fate.unwrap_or(Fate::Unknown(())));
            sent.missing -= 1;
        }
        if sent.missing > 0 {
            return None;
        }
        self.bytes -= sent.cost;
        self.packets.remove(&first)
    }

    /// Lets the stream take nothing from now on, unless it has taken something; whether it has not.
    pub(super) fn end_if_unused(&mut self) -> bool {
        self.ended |= !self.has_taken;
        !self.has_taken
    }

    /// Nothing more is answered: those that are left.
    pub(super) fn end(&mut self) -> impl Iterator<Item = Sent> + use<> {
        self.ended = true;
        std::mem::take(&mut self.packets).into_values()
    }
}

impl Sent {
    /// Tells whoever waits what became of it.
    pub(super) fn answer(self) {
        let outcome = outcome(&self.fates).unwrap_or(Outcome::Unanswered(Unanswered::Unknown));
        let _gone = self.answer.send(outcome);
    }
}

/// What became of a packet; `None` where some of it may be stored.
fn outcome(fates: &[Option<Fate>]) -> Option<Outcome> {
    if let [Some(Fate::Reply(_)), ..] = fates {
        let mut replies = Vec::with_capacity(fates.len());
        for fate in fates {
            let Some(Fate::Reply(bytes)) = fate else {
                return None;
            };
            replies.push(codec::decode_reply(bytes).ok()?);
        }
        return Some(Outcome::Replies(replies));
    }
    let refusals = fates.iter().map(|fate| match fate.as_ref()? {
        Fate::Elsewhere(leader) => Some(Outcome::Unanswered(Unanswered::Elsewhere(NodeId::new(
            *leader,
        )))),
        Fate::Failed(bytes) => match LogError::decode(bytes).ok()? {
            LogError::UnknownOutcome => None,
            error => Some(Outcome::Failed(error)),
        },
        Fate::Reply(_) | Fate::Unknown(()) => None,
    });
    refusals.collect::<Option<Vec<_>>>()?.into_iter().next()
}

#[cfg(test)]
mod tests {
    use halley_shard::{Command, Reply};

    use super::*;

    /// What a packet of three comes to, between two others, whose commands are answered so and in this order.
    fn answered(fates: [(u64, Fate); 3]) -> Outcome {
        let tick = codec::encode_command(&Command::Tick);
        let packet = Packet::cut(vec![tick; 3]).next().expect("one");
        let mut awaited = Awaited::default();
        let [_before, (first, mut outcome), _behind] =
            [(); 3].map(|()| awaited.add(&packet).expect("room"));
        for (place, fate) in fates {
            assert!(outcome.try_recv().is_err(), "some are missing");
            // What is said twice counts once.
            for _ in 0..2 {
                let (id, fate) = (first + place, Some(fate.clone()));
                if let Some(sent) = awaited.note(Submitted { id, fate }) {
                    sent.answer();
                }
            }
        }
        assert_eq!(
            (awaited.bytes, awaited.end().count()),
            (2 * packet.cost(), 2)
        );
        outcome.try_recv().expect("all are answered")
    }

    /// Another task may still take from a stream that was given up.
    #[test]
    fn a_stream_is_either_ended_as_unused_or_takes_a_packet() {
        let packet = Packet::of(codec::encode_command(&Command::Tick));
        let [mut ended, mut taking] = [(); 2].map(|()| Awaited::default());
        let (first, _outcome) = ended.add(&packet).expect("room");
        assert!(ended.end_if_unused() && !ended.keeps(first));
        let (first, _outcome) = taking.add(&packet).expect("room");
        assert!(taking.keeps(first) && !taking.end_if_unused() && !taking.ended);
    }

    #[test]
    fn a_packet_is_stored_or_refused_only_as_a_whole() {
        let reply = |reply: &Reply| Fate::Reply(codec::encode_reply(reply));
        let replies = vec![Reply::Done, Reply::Done, Reply::Published(Vec::new())];
        let in_any_order = [2, 0, 1].map(|place| (place as u64, reply(&replies[place])));
        assert_eq!(answered(in_any_order), Outcome::Replies(replies));
        let (done, full) = (
            reply(&Reply::Done),
            Fate::Failed(LogError::Draining.encode()),
        );
        let of = |fates: [&Fate; 3]| answered([0, 1, 2].map(|at| (at as u64, fates[at].clone())));
        let refused = of([&full, &Fate::Elsewhere(0), &full]);
        assert_eq!(refused, Outcome::Failed(LogError::Draining));
        let unknown = Outcome::Unanswered(Unanswered::Unknown);
        assert_eq!(of([&done, &full, &full]), unknown);
        assert_eq!(of([&full, &full, &done]), unknown);
        assert_eq!(of([&full, &Fate::Unknown(()), &full]), unknown);
        let lost = Fate::Failed(LogError::UnknownOutcome.encode());
        assert_eq!(of([&full, &full, &lost]), unknown);
    }
}
