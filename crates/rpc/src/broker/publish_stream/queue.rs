//! The publishes of one stream from when they are taken until they are answered, in their order.
//!
//! Each names the stream's previous publish to the same shard. Those that are there go as one packet, which waits for no answer,
//! so on their way they may overtake, or find no room at their shard's leader. When the turn of such a one comes to be answered, it is handed on
//! again, and with it all behind it that was refused for its sake; [fewer](Pace) may go at a time then. Until then nothing behind it goes: that
//! would be refused as well, and so on for as long as the client has more.
//!
//! Invariant: every publish is answered, in its place; nothing waits for one behind it but in its packet. One whose outcome was unknown once
//! is never said not to be stored, unless it is refused for good.

mod lookups;
mod repeats;

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    convert::Infallible,
    future::pending,
    sync::Arc,
    time::Duration,
};

use futures_util::{
    future::OptionFuture,
    stream::{FuturesUnordered, StreamExt as _},
};
use halley_env::BoxFuture;
use halley_log::{Admission, LogError, PublishError, Stream};
use halley_shard::{ClientAddress, Cursor, Publication, Published, Refusal, ShardId};
use halley_wire::Rejection;
use tokio::{sync::oneshot, task::unconstrained};

use self::{lookups::Lookups, repeats::Repeats};
use super::{
    allowance::{self, Spending},
    pace::Pace,
};
use crate::{broker::Broker, limits, status};

/// What a client is told of one of its publishes.
pub(super) struct Answered {
    pub(super) sequence: u64,
    pub(super) channel: String,
    pub(super) answer: Result<(Published, Cursor), Rejection>,
    /// No shard was asked.
    pub(super) refused_here: bool,
    /// Its shard would never store it under this number.
    pub(super) refused_for_good: bool,
}

/// What a shard is asked to store.
pub(super) struct Order {
    pub(super) shard: ShardId,
    pub(super) stream: Stream,
    pub(super) publication: Publication,
}

type Outcome = Result<(Published, Cursor), PublishError>;

const UNKNOWN: PublishError = PublishError::Log(LogError::UnknownOutcome);

/// Those that go to their shard together.
#[derive(Default)]
struct Packet {
    /// Each with its place.
    orders: Vec<(u64, Order)>,
    admissions: Vec<Admission>,
    /// What it takes of its shard's allowance.
    cost: u64,
    /// When the first of them has to be answered.
    ends: Option<Duration>,
    /// Where a quota has held it back: until when it and those behind it have time.
    prolongs_until: Option<Duration>,
    /// One of them may be stored, and so gets no more time.
    may_be_stored: bool,
    /// Where it is one publish that may wait for its quota: what its shard remembers of it.
    recalled: Option<oneshot::Receiver<Outcome>>,
}

impl Packet {
    /// Whether one that has to be answered at `ends` loses little of its time by going with these, or these of theirs.
    fn has_time_for(&self, ends: Option<Duration>) -> bool {
        match (self.ends, ends) {
            (Some(own), Some(other)) => own.abs_diff(other) <= limits::STREAM_PACKET_SLACK,
            (own, other) => own == other,
        }
    }
}

/// A packet that was handed on, and what came of each in it.
type HandedOn = BoxFuture<'static, (Packet, Vec<Outcome>)>;

struct Entry {
    sequence: u64,
    channel: String,
    bytes: usize,
    state: State,
    /// When it has to be answered, where it could not be handed on for good at once.
    ends: Option<Duration>,
    /// A copy of it may have been stored, or still be.
    may_be_stored: bool,
    /// It was refused for now, and has gone or will go again.
    was_taken_back: bool,
}

enum State {
    /// To be handed on; what it was refused with last.
    Waits(Order, Option<PublishError>),
    OnItsWay,
    Back(Order, Outcome),
    RefusedHere(Rejection),
}

/// The queue.
pub(super) struct Queue {
    broker: Arc<Broker>,
    client: ClientAddress,
    /// Tells this stream from others by which its client sends the same numbers.
    sending: u64,
    entries: VecDeque<Entry>,
    /// Place of the oldest one; each further one has the next.
    first: u64,
    /// Places of those that wait, in order.
    waiting: VecDeque<u64>,
    /// Places of those that may have to go again: refused for now, or on their way behind one that was.
    doubtful: BTreeSet<u64>,
    on_their_way: FuturesUnordered<HandedOn>,
    /// How many publishes these have.
    away: usize,
    /// Nobody is handed on before it is over.
    pause: Option<BoxFuture<'static, ()>>,
    /// Of the payloads and channel names of all.
    bytes: usize,
    pace: Pace,
    lookups: Lookups,
    repeats: Repeats,
    spending: Spending,
    /// Newest number that was stored or refused for good, by shard.
    settled: BTreeMap<ShardId, u64>,
}

impl Queue {
    pub(super) fn new(broker: Arc<Broker>, client: ClientAddress) -> Self {
        Self {
            spending: Spending::new(Arc::clone(&broker.allowances)),
            sending: broker.env.rng.next_u64(),
            broker,
            client,
            entries: VecDeque::new(),
            first: 0,
            waiting: VecDeque::new(),
            doubtful: BTreeSet::new(),
            on_their_way: FuturesUnordered::new(),
            away: 0,
            pause: None,
            bytes: 0,
            pace: Pace::default(),
            lookups: Lookups::default(),
            repeats: Repeats::default(),
            settled: BTreeMap::new(),
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Whether another one may be taken.
    pub(super) fn has_room(&self) -> bool {
        self.entries.len() < limits::STREAM_IN_FLIGHT_MAX && self.bytes < limits::STREAM_BYTES_MAX
    }

    /// Takes a publish, or why it may not be handed on. It goes once [`Queue::next`] or [`Queue::go_on`] is polled.
    pub(super) fn push(
        &mut self,
        sequence: u64,
        channel: String,
        bytes: usize,
        order: Result<Order, Rejection>,
    ) {
        // The name is kept for the answer, also one that was refused for its length.
        let bytes = bytes + channel.len();
        self.bytes += bytes;
        let place = self.first + self.entries.len() as u64;
        let state = match order {
            Ok(order) => {
                self.waiting.push_back(place);
                State::Waits(order, None)
            }
            Err(rejection) => State::RefusedHere(rejection),
        };
        self.entries.push_back(Entry {
            sequence,
            channel,
            bytes,
            state,
            ends: None,
            may_be_stored: false,
            was_taken_back: false,
        });
    }

    /// The answers to the oldest ones, once there is one. Cancel-safe.
    pub(super) async fn next(&mut self) -> Vec<Answered> {
        loop {
            self.hand_on();
            if self.oldest_comes_again() {
                self.take_back();
                continue;
            }
            let answered: Vec<_> = std::iter::from_fn(|| self.pop()).collect();
            if !answered.is_empty() {
                if self.is_empty() {
                    // An empty queue is not polled.
                    self.repeats = Repeats::default();
                }
                return answered;
            }
            self.wait().await;
        }
    }

    /// Hands on what was taken and notes what comes of it, for as long as it is polled: while nobody can be answered.
    pub(super) async fn go_on(&mut self) -> Infallible {
        loop {
            self.hand_on();
            self.wait().await;
        }
    }

    /// Until a packet is back, the pause is over, or the search for repeats goes on.
    async fn wait(&mut self) {
        tokio::select! {
            biased;
            Some((packet, outcomes)) = self.on_their_way.next() => self.note_outcomes(packet, outcomes),
            () = over(self.pause.as_mut()) => self.pause = None,
            step = self.repeats.next() => self.take_step(step),
        }
    }

    /// Notes what came of each publish of a packet.
    fn note_outcomes(&mut self, packet: Packet, outcomes: Vec<Outcome>) {
        let (first, Order { shard, .. }) = packet.orders[0];
        self.away -= packet.orders.len();
        self.repeats.note_back(first);
        self.note_back(shard, packet.cost, &outcomes);
        for ((place, order), outcome) in packet.orders.into_iter().zip(outcomes) {
            match outcome.as_ref().err().and_then(refused_for_now) {
                Some(_) => self.doubtful.insert(place),
                None => self.doubtful.remove(&place),
            };
            let entry = self.entry(place);
            if matches!(outcome, Err(UNKNOWN)) {
                (entry.may_be_stored, entry.ends) = (true, packet.ends);
            }
            entry.state = State::Back(order, outcome);
        }
        if let Some(ends) = packet.prolongs_until {
            self.prolong_from(first, ends);
        }
    }

    /// Tells the allowance of `shard` what came of a packet.
    fn note_back(&mut self, shard: ShardId, cost: u64, outcomes: &[Outcome]) {
        let (allowances, clock) = (&self.broker.allowances, self.broker.env.clock.as_ref());
        let mut errors = outcomes.iter().filter_map(|outcome| outcome.as_ref().err());
        if errors.any(|error| matches!(refused_for_now(error), Some(ForNow::NoRoom))) {
            allowances.note_refused(shard, clock);
        } else if outcomes.iter().any(Result::is_ok) {
            allowances.note_stored(shard, cost, clock);
        }
        if cost > 0 {
            self.spending.remove(shard, cost);
        }
    }

    /// Those from `place` on that have yet to go, or may go again, have time until `ends`. Not one that may be stored: its shard
    /// would forget it in the end, and store it again.
    fn prolong_from(&mut self, place: u64, ends: Duration) {
        let before = self.waiting.partition_point(|it| *it < place);
        for place in (self.waiting.range(before..)).chain(self.doubtful.range(place..)) {
            let entry = &mut self.entries[index(*place, self.first)];
            if !entry.may_be_stored {
                entry.ends = entry.ends.map(|own| own.max(ends));
            }
        }
    }

    fn entry(&mut self, place: u64) -> &mut Entry {
        &mut self.entries[index(place, self.first)]
    }

    fn ends(&self) -> Duration {
        self.broker.env.clock.monotonic() + self.broker.config.deadline
    }

    fn is_late(&self, ends: Option<Duration>) -> bool {
        ends.is_some_and(|ends| self.broker.env.clock.monotonic() >= ends)
    }

    /// Whether the oldest one was refused, and may not be any more.
    fn oldest_comes_again(&self) -> bool {
        let Some(Entry {
            state: State::Back(order, Err(error)),
            ends,
            ..
        }) = self.entries.front()
        else {
            return false;
        };
        match refused_for_now(error) {
            Some(ForNow::OutOfSequence) => self.follows(order),
            Some(ForNow::Unknown) => self.follows(order) && !self.is_late(*ends),
            Some(ForNow::NoRoom) => !self.is_late(*ends),
            None => false,
        }
    }

    /// The oldest one, if it has its answer.
    fn pop(&mut self) -> Option<Answered> {
        if self.oldest_comes_again() {
            return None;
        }
        let has_answer =
            |entry: &mut Entry| matches!(entry.state, State::Back(..) | State::RefusedHere(_));
        let oldest = self.entries.pop_front_if(has_answer)?;
        self.doubtful.remove(&self.first);
        self.first += 1;
        self.bytes -= oldest.bytes;
        let refused_for_good =
            matches!(&oldest.state, State::Back(_, Err(error)) if is_refused_for_good(error));
        let (answer, refused_here) = match oldest.state {
            State::Back(order, Ok(stored)) => {
                self.pace.stored();
                self.settled.insert(order.shard, oldest.sequence);
                (Ok(stored), false)
            }
            State::Back(order, Err(error)) if refused_for_good => {
                self.settled.insert(order.shard, oldest.sequence);
                (Err(status::of_publish(&error)), false)
            }
            State::Back(..) if oldest.may_be_stored => (Err(status::of_publish(&UNKNOWN)), false),
            State::Back(_, Err(error)) => (Err(status::of_publish(&error)), false),
            State::RefusedHere(rejection) => (Err(rejection), true),
            State::Waits(..) | State::OnItsWay => unreachable!("it has its answer"),
        };
        Some(Answered {
            sequence: oldest.sequence,
            channel: oldest.channel,
            answer,
            refused_here,
            refused_for_good,
        })
    }

    /// Whether the one before it has been stored, or refused for good.
    fn follows(&self, order: &Order) -> bool {
        let previous = order.stream.previous;
        previous.is_some() && self.settled.get(&order.shard).copied() == previous
    }

    /// Has the oldest one wait again, which was refused for now, and all behind it that were.
    fn take_back(&mut self) {
        let ends = self.ends();
        // Overtaking once, as during a hand-over, is no sign of too many, unless as many are unanswered as the pace allows.
        let (mut had_no_room, mut are_too_many) = (false, !self.pace.allows(self.entries.len()));
        for (place, entry) in (self.first..).zip(&mut self.entries) {
            entry.state = match std::mem::replace(&mut entry.state, State::OnItsWay) {
                State::Back(mut order, Err(error)) if refused_for_now(&error).is_some() => {
                    let why = refused_for_now(&error);
                    let has_no_room = matches!(why, Some(ForNow::NoRoom));
                    had_no_room |= has_no_room;
                    are_too_many |= !matches!(why, Some(ForNow::OutOfSequence));
                    are_too_many |= std::mem::replace(&mut entry.was_taken_back, true);
                    // Planted: see docs/internals/planted-bugs.md.
                    let is_next = place == self.first || cfg!(halley_bug = "all_resent_as_next");
                    if is_next && !has_no_room {
                        // The one before it is settled, whether the shard still remembers that or not.
                        order.stream.previous = None;
                    }
                    entry.ends.get_or_insert(ends);
                    self.waiting.push_back(place);
                    self.doubtful.remove(&place);
                    State::Waits(order, Some(error))
                }
                State::OnItsWay => {
                    self.doubtful.insert(place);
                    State::OnItsWay
                }
                other => other,
            };
        }
        self.waiting.make_contiguous().sort_unstable();
        if are_too_many {
            self.pace.slow_down(self.entries.len());
        }
        if had_no_room {
            let env = &self.broker.env;
            self.pause = Some(env.clock.sleep(self.pace.wait(env.rng.as_ref())));
        }
    }

    /// Hands on what waits, as far as may be: in one packet for each shard, but for those that have to wait for their quota.
    fn hand_on(&mut self) {
        let mut packets: BTreeMap<ShardId, Packet> = BTreeMap::new();
        while let Some((place, order, ends)) = self.next_to_go() {
            let publisher = &self.broker.publisher;
            let admission = publisher.admit_numbered(self.client, order.stream, &order.publication);
            let (shard, alone) = (order.shard, !admission.is_immediate());
            let joins = |before: &Packet| !alone && before.has_time_for(ends);
            if packets.get(&shard).is_some_and(|before| !joins(before)) {
                self.send(packets.remove(&shard).expect("just seen"));
            }
            let packet = packets.entry(shard).or_default();
            // One that waits for its quota is not charged: those behind it would run out of time meanwhile.
            if alone {
                packet.recalled = Some(self.hold(place, order.stream.producer));
            } else {
                let cost = allowance::cost(order.publication.content.data.len());
                self.spending.add(shard, cost);
                packet.cost += cost;
            }
            packet.orders.push((place, order));
            packet.may_be_stored |= self.entry(place).may_be_stored;
            packet.admissions.push(admission.of_sending(self.sending));
            packet.ends = packet.ends.into_iter().chain(ends).min();
            let is_full = alone || packet.orders.len() == limits::STREAM_PACKET_MAX;
            if is_full && let Some(packet) = packets.remove(&shard) {
                self.send(packet);
            }
        }
        packets.into_values().for_each(|packet| self.send(packet));
        if !self.doubtful.is_empty() {
            // One before them may wait for its quota, which must not cost them their time.
            return;
        }
        // The time of those that were taken last and stay behind runs from now.
        for index in (0..self.waiting.len()).rev() {
            let ends = self.ends();
            match &mut self.entry(self.waiting[index]).ends {
                Some(_) => break,
                none => *none = Some(ends),
            }
        }
    }

    /// The next one that may go, with its place and when it has to be answered. It is on its way from now on.
    fn next_to_go(&mut self) -> Option<(u64, Order, Option<Duration>)> {
        let doubtful = self.doubtful.first().copied().unwrap_or(u64::MAX);
        while self.pause.is_none()
            && let Some(&place) = self.waiting.front()
            && place < doubtful
            && self.may_go(place)
        {
            self.waiting.pop_front();
            let entry = self.entry(place);
            let ends = entry.ends;
            let State::Waits(order, refused) = std::mem::replace(&mut entry.state, State::OnItsWay)
            else {
                unreachable!("it waits");
            };
            if !self.is_late(ends) {
                self.away += 1;
                return Some((place, order, ends));
            }
            // The one that it missed may have been stored since.
            let refused =
                refused.filter(|it| !matches!(refused_for_now(it), Some(ForNow::OutOfSequence)));
            let error = refused.unwrap_or_else(|| self.held_back(ends).into());
            self.entry(place).state = State::Back(order, Err(error));
        }
        None
    }

    /// Whether one that waits may go beside those on their way.
    fn may_go(&mut self, place: u64) -> bool {
        let State::Waits(Order { shard, .. }, _) = self.entry(place).state else {
            unreachable!("it waits");
        };
        // The oldest waits for none behind it.
        place == self.first || (self.pace.allows(self.away) && self.spending.allows(shard))
    }

    fn send(&mut self, mut packet: Packet) {
        let broker = Arc::clone(&self.broker);
        let needs_lookup = packet.admissions.iter().any(Admission::needs_lookup);
        let (place, first) = &packet.orders[0];
        let turn = self.lookups.turn(first.shard, *place, needs_lookup);
        let sending = async move {
            let publications = packet.orders.iter().map(|(_, order)| &order.publication);
            let mut admitted: Vec<_> = packet.admissions.drain(..).zip(publications).collect();
            if let Some(turn) = turn {
                broker.publisher.look_up_channels(&mut admitted).await;
                turn.come().await;
            }
            let (recalled, has_waited) = tokio::select! {
                biased;
                Some(Ok(outcome)) = OptionFuture::from(packet.recalled.take()) => (Some(outcome), true),
                has_waited = broker.publisher.wait_for_turns(&mut admitted) => (None, has_waited),
            };
            let now = broker.env.clock.monotonic();
            packet.prolongs_until = has_waited.then(|| now + broker.config.deadline);
            if !packet.may_be_stored {
                packet.ends = packet.ends.max(packet.prolongs_until);
            }
            let ends = packet.ends.get_or_insert(now + broker.config.deadline);
            let left = ends.saturating_sub(now);
            let outcomes = match recalled {
                Some(outcome) => {
                    broker.publisher.count_recalled(&outcome);
                    vec![outcome]
                }
                None if left.is_zero() && packet.may_be_stored => {
                    vec![Err(UNKNOWN); admitted.len()]
                }
                None => broker.publisher.publish_admitted(admitted, left).await,
            };
            (packet, outcomes)
        };
        // Where tokio made a packet yield before it reaches the log, the next one could get there first.
        self.on_their_way.push(Box::pin(unconstrained(sending)));
    }

    /// Why one that had to be answered at `ends` has not been handed on.
    fn held_back(&self, ends: Option<Duration>) -> LogError {
        let ms = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        let now = self.broker.env.clock.monotonic();
        let late = ends.map_or(Duration::ZERO, |ends| now.saturating_sub(ends));
        let deadline = self.broker.config.deadline;
        LogError::Overloaded {
            what: LogError::HELD_BACK,
            value: ms(deadline + late),
            limit: ms(deadline),
        }
    }
}

/// Where the entry at `place` is among those that begin with `first`.
fn index(place: u64, first: u64) -> usize {
    usize::try_from(place - first).expect("there are few")
}

/// What may be otherwise when it is handed on again.
enum ForNow {
    OutOfSequence,
    /// Where time is left, it was probably out of sequence, after an attempt that had no answer.
    Unknown,
    NoRoom,
}

fn refused_for_now(error: &PublishError) -> Option<ForNow> {
    match error {
        PublishError::Refused(Refusal::OutOfSequence { .. }) => Some(ForNow::OutOfSequence),
        PublishError::Log(LogError::UnknownOutcome) => Some(ForNow::Unknown),
        PublishError::Log(error) if error.is_of_the_moment() => Some(ForNow::NoRoom),
        _ => None,
    }
}

/// Whether neither it nor one before it can be stored any more, so that those behind it may go on.
fn is_refused_for_good(error: &PublishError) -> bool {
    match error {
        PublishError::Refused(Refusal::KeyConflict { .. } | Refusal::StaleKey { .. }) => true,
        // The shard keeps this as the number's answer, and repeats it when there is room again.
        PublishError::Refused(Refusal::Overloaded { what, .. }) => {
            what.contains("idempotency keys")
        }
        _ => false,
    }
}

async fn over(pause: Option<&mut BoxFuture<'static, ()>>) {
    match pause {
        Some(pause) => pause.await,
        None => pending().await,
    }
}

#[cfg(test)]
mod tests;
