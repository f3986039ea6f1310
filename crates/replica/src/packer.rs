//! Turns the publishes that wait at a shard's leader into entries: one at once when none is in flight, and beside
//! others only one that is worth it. So entries pace themselves: what comes while one is on its way to the disks goes
//! together with the next. That one waits a moment for publishers who were just answered, where they come back at once.
//!
//! Invariant: commands are proposed in the order in which they were taken; what waits and is in flight is
//! within its byte budget; every command taken is answered, by whoever applies its entry.

mod returning;

use std::{
    collections::VecDeque,
    fmt, mem,
    sync::{
        Arc, Mutex, MutexGuard,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use bytes::Bytes;
use halley_env::Clock;
use halley_log::LogError;
use halley_shard::{Command, Reply, codec};
use metrics::Counter;
use tokio::sync::{Notify, oneshot};

use crate::{
    group::{Group, Unanswered},
    limits,
    node::ShardTime,
    packet::{Packet, Size},
    raft::Answer,
};
use returning::Returning;

/// What became of a packet at one node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    /// The shard answered each of its commands.
    Replies(Vec<Reply>),
    /// Nothing was stored here.
    Failed(LogError),
    /// It has no answer.
    Unanswered(Unanswered),
    /// It did not get there.
    NotSent,
}

/// The commands of one shard that wait at this node.
pub(crate) struct Packer {
    queue: Mutex<Queue>,
    filled: Notify,
    more: Arc<AtomicBool>,
    clock: Arc<dyn Clock>,
}

#[derive(Default)]
struct Queue {
    waiting: VecDeque<Waiting>,
    /// Packets taken so far.
    taken: u64,
    /// Commands that wait.
    commands: usize,
    /// Publishes that wait.
    publishes: usize,
    /// Bytes of the commands that wait.
    packable: usize,
    /// Entries in flight.
    flying: usize,
    /// Of what waits and what is in flight.
    bytes: u64,
    /// Publishers who were just answered.
    returning: Returning,
    closed: bool,
}

impl Queue {
    /// A packet waits no more.
    fn leave(&mut self, packet: &Packet) {
        self.commands -= packet.commands.len();
        self.publishes -= packet.size.publishes;
        self.packable -= packet.size.bytes;
    }

    /// The same of one that will not be proposed.
    fn give_back(&mut self, packet: &Packet) {
        self.leave(packet);
        self.bytes = self.bytes.saturating_sub(packet.cost());
    }

    /// Whether another entry should be proposed `now`.
    fn is_worth_an_entry(&mut self, now: Duration) -> bool {
        let many = self.publishes >= limits::PACK_PUBLISHES_WORTH;
        let large = self.packable >= limits::PACK_BYTES_MAX;
        match self.flying {
            0 => many || large || !self.returning.are_missing(self.commands, now),
            flying => flying < limits::IN_FLIGHT_MAX && (many || large),
        }
    }
}

struct Waiting {
    /// Rises with every packet.
    number: u64,
    /// It is not proposed after this, on the monotonic clock.
    ends: Duration,
    packet: Packet,
    answer: oneshot::Sender<Outcome>,
}

impl Waiting {
    fn end(self, outcome: Outcome) {
        // Whoever gave up waiting does not want it.
        let _gone = self.answer.send(outcome);
    }
}

impl fmt::Debug for Packer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Packer").finish_non_exhaustive()
    }
}

impl Packer {
    /// An empty one. `more` says from now on whether another entry is about to be proposed.
    pub(crate) fn new(more: Arc<AtomicBool>, clock: Arc<dyn Clock>) -> Arc<Self> {
        Arc::new(Self {
            queue: Mutex::default(),
            filled: Notify::new(),
            more,
            clock,
        })
    }

    fn queue(&self) -> MutexGuard<'_, Queue> {
        self.queue
            .lock()
            .expect("nobody panics while holding the queue")
    }

    /// Takes a packet, and gives it a number. The receiver has its outcome, or is closed when it may have been stored.
    ///
    /// # Errors
    /// [`LogError`]; nothing was taken then.
    pub(crate) fn push(
        &self,
        packet: Packet,
    ) -> Result<(u64, oneshot::Receiver<Outcome>), LogError> {
        // An entry that cannot be read would end every node.
        let checked = packet.commands.iter().try_for_each(codec::check_command);
        checked.map_err(|error| LogError::Unreadable(error.to_string()))?;
        let (answer, outcome) = oneshot::channel();
        let now = self.clock.monotonic();
        let mut queue = self.queue();
        let number = queue.taken + 1;
        if queue.closed {
            return Err(LogError::Draining);
        }
        let bytes = queue.bytes + packet.cost();
        if bytes > limits::PROPOSALS_BYTES_MAX {
            return Err(LogError::Overloaded {
                what: "proposals",
                value: queue.bytes,
                limit: limits::PROPOSALS_BYTES_MAX,
            });
        }
        queue.taken = number;
        queue.bytes = bytes;
        queue.commands += packet.commands.len();
        queue.publishes += packet.size.publishes;
        queue.packable += packet.size.bytes;
        queue.waiting.push_back(Waiting {
            number,
            ends: now + limits::PACKET_WAITS_MAX,
            packet,
            answer,
        });
        self.tell_more(&queue);
        let worth = queue.is_worth_an_entry(now);
        drop(queue);
        if worth {
            self.filled.notify_one();
        }
        Ok((number, outcome))
    }

    /// Takes a command that nobody waits for, if it can.
    pub(crate) fn push_own(&self, command: &Command) {
        let _outcome = self.push(Packet::of(codec::encode_command(command)));
    }

    /// Gives a packet back that was not proposed yet: nothing was stored of it, and nothing will be. `false` when it has gone
    /// on its way, or was never there.
    pub(crate) fn withdraw(&self, number: u64) -> bool {
        let mut queue = self.queue();
        let found = queue.waiting.binary_search_by_key(&number, |it| it.number);
        let Some(waiting) = found.ok().and_then(|place| queue.waiting.remove(place)) else {
            return false;
        };
        queue.give_back(&waiting.packet);
        self.tell_more(&queue);
        true
    }

    fn tell_more(&self, queue: &Queue) {
        self.more
            .store(!queue.waiting.is_empty(), Ordering::Release);
    }

    /// Commands that wait, and entries on their way to a majority.
    pub(crate) fn pending(&self) -> usize {
        let queue = self.queue();
        queue.commands + queue.flying
    }

    /// Refuses commands from now on; those that wait are answered with `Draining`.
    pub(crate) fn close(&self) {
        let mut queue = self.queue();
        queue.closed = true;
        (queue.commands, queue.publishes, queue.packable) = (0, 0, 0);
        let waiting: Vec<_> = queue.waiting.drain(..).collect();
        self.tell_more(&queue);
        drop(queue);
        for waiting in waiting {
            waiting.end(Outcome::Failed(LogError::Draining));
        }
    }

    /// The next packets that fit one entry, which is in flight from now on; empty when none should be proposed.
    fn take(&self) -> Vec<Waiting> {
        let now = self.clock.monotonic();
        let mut queue = self.queue();
        let is_late = |oldest: &mut Waiting| oldest.ends < now;
        while let Some(late) = queue.waiting.pop_front_if(is_late) {
            queue.give_back(&late.packet);
            self.tell_more(&queue);
            // Whoever still has time for it sends it again.
            late.end(Outcome::Unanswered(Unanswered::Elsewhere(None)));
        }
        if !queue.is_worth_an_entry(now) {
            return Vec::new();
        }
        let mut size = Size::default();
        let waiting = queue.waiting.iter();
        let count = waiting.take_while(|it| size.grow(it.packet.size)).count();
        if count > 0 {
            queue.flying += 1;
            queue.returning.go_without();
        }
        let packed: Vec<_> = queue.waiting.drain(..count).collect();
        packed.iter().for_each(|it| queue.leave(&it.packet));
        packed
    }

    /// An entry with commands of `bytes`, `proposed` then, is in flight no more, and the publishers of so many were `answered`.
    fn land(&self, bytes: u64, proposed: Duration, answered: usize) {
        let now = self.clock.monotonic();
        let mut queue = self.queue();
        queue.bytes = queue.bytes.saturating_sub(bytes);
        queue.flying -= 1;
        let waiting = queue.commands;
        if queue.flying == 0 {
            queue.returning.answered(answered, waiting, proposed..now);
        }
        let worth = waiting > 0 && queue.is_worth_an_entry(now);
        // Whoever waits is told how long for.
        let woken = worth || queue.returning.are_awaited();
        drop(queue);
        if woken {
            self.filled.notify_one();
        }
    }

    /// Waits until another entry may be worth it; the last one was `proposed` then.
    async fn wait(&self, proposed: Duration) {
        if !self.queue().returning.are_awaited() {
            return self.filled.notified().await;
        }
        let within = returning::within(self.clock.monotonic().saturating_sub(proposed));
        tokio::select! {
            biased;
            () = self.filled.notified() => {}
            () = self.clock.sleep(within) => self.queue().returning.stay_away(),
        }
    }

    /// Proposes what is pushed, for as long as it is polled.
    pub(crate) async fn run(self: Arc<Self>, group: Arc<Group>, time: ShardTime) {
        let failed = metrics::counter!("halley_raft_proposals_failed_total", "group" => group.name().to_owned());
        let mut proposed = self.clock.monotonic();
        loop {
            group.ready_for_entry().await;
            let packed = self.take();
            if packed.is_empty() {
                self.wait(proposed).await;
                continue;
            }
            proposed = self.clock.monotonic();
            let flying = Flying {
                proposed,
                bytes: packed.iter().map(|it| it.packet.cost()).sum(),
                answered: 0,
                packed,
                packer: Arc::clone(&self),
                failed: failed.clone(),
            };
            propose(flying, &group, &time).await;
            self.tell_more(&self.queue());
        }
    }
}

/// Proposes one entry; whoever applies it answers its commands.
async fn propose(flying: Flying, group: &Group, time: &ShardTime) {
    let time = match time.stamp().await {
        Err(error) => return flying.fail(&Outcome::Failed(error)),
        Ok(_) if !group.leads() => {
            let elsewhere = Unanswered::Elsewhere(group.leader());
            return flying.fail(&Outcome::Unanswered(elsewhere));
        }
        Ok(time) => time,
    };
    let entry = codec::encode_entry_of(time, flying.commands());
    // Planted: see docs/internals/planted-bugs.md.
    if cfg!(halley_bug = "fanout_before_commit") {
        group.machine.apply(entry.clone());
    }
    group.propose(entry, |answer| flying.answer(answer)).await;
}

/// An entry's commands from when they were taken until they are answered. Dropped before, they may have been stored.
struct Flying {
    packed: Vec<Waiting>,
    bytes: u64,
    /// On the monotonic clock.
    proposed: Duration,
    /// How many of them have their own reply.
    answered: usize,
    packer: Arc<Packer>,
    failed: Counter,
}

impl Flying {
    fn commands(&self) -> impl Iterator<Item = &Bytes> + Clone {
        self.packed.iter().flat_map(|it| it.packet.commands.iter())
    }

    fn fail(mut self, outcome: &Outcome) {
        for waiting in mem::take(&mut self.packed) {
            waiting.end(outcome.clone());
        }
        self.failed.increment(1);
    }

    /// Ends each packet with the replies of its commands.
    fn answer(mut self, answer: Result<Answer, Unanswered>) {
        match answer {
            Ok(Answer::Shard(replies)) if replies.len() == self.commands().count() => {
                self.answered = replies.len();
                let mut replies = replies.into_iter();
                for waiting in mem::take(&mut self.packed) {
                    let own = replies.by_ref().take(waiting.packet.commands.len());
                    waiting.end(Outcome::Replies(own.collect()));
                }
            }
            Ok(_) => self.fail(&Outcome::Unanswered(Unanswered::Unknown)),
            Err(unanswered) => self.fail(&Outcome::Unanswered(unanswered)),
        }
    }
}

impl Drop for Flying {
    fn drop(&mut self) {
        if !self.packed.is_empty() {
            self.failed.increment(1);
        }
        self.packer.land(self.bytes, self.proposed, self.answered);
    }
}

#[cfg(test)]
mod tests;
