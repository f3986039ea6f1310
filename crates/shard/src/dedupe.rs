//! Recognising what was sent before by its producer's numbers.
//!
//! Invariant: what is remembered is bounded in count, bytes and time, and is part of the state, so that a
//! retry meets the same answer on every node. What a client's stream has stored first stands in the order of
//! its numbers, whatever arrives when.

use std::sync::Arc;

use xxhash_rust::xxh3::xxh3_64;

use crate::{
    ClientAddress, Origin, ProducerId, Published, Refusal, Reply, Shard, Shares, Stamp, Time,
    cow::{Keyed, Ordered, Table},
    limits,
    usage::Usage,
};

/// Everything remembered of one producer.
#[derive(Clone, Debug)]
pub(crate) struct Producer {
    pub(crate) id: ProducerId,
    /// Numbered by its client rather than by a node.
    pub(crate) client: bool,
    /// Answers by sequence.
    pub(crate) answers: Ordered<Answer>,
    /// Results within `answers`.
    pub(crate) results: u64,
    /// About what `answers` take in a snapshot.
    pub(crate) bytes: u64,
    /// Sequences below this one are not remembered any more; they may begin at zero.
    pub(crate) stale: u64,
    pub(crate) touched: Time,
    /// Whose share it takes.
    pub(crate) from: ClientAddress,
    /// Its client has all answers and ended it: it takes nobody's share any more, and is forgotten early.
    pub(crate) ended: bool,
}

/// One remembered answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Answer {
    pub(crate) said: Said,
    /// Which sending of the client's was applied.
    pub(crate) submission: Option<u64>,
}

/// An answer as it is made and kept: there are very many to single events, and those allocate nothing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Said {
    One(Published),
    Other(Box<Reply>),
}

// A client's stream has a thousand of them.
const _: () = assert!(size_of::<(u64, Answer)>() <= 56);

impl From<Reply> for Said {
    fn from(reply: Reply) -> Self {
        if let Reply::Published(results) = &reply
            && let [Ok(one)] = results[..]
        {
            return Self::One(one);
        }
        Self::Other(Box::new(reply))
    }
}

impl Said {
    pub(crate) fn into_reply(self) -> Reply {
        match self {
            Self::One(one) => Reply::Published(vec![Ok(one)]),
            Self::Other(reply) => *reply,
        }
    }
}

impl Answer {
    /// How many results it counts for.
    pub(crate) fn results(&self) -> u64 {
        match &self.said {
            Said::One(_) => 1,
            Said::Other(reply) => match &**reply {
                Reply::Published(results) => results.len() as u64,
                Reply::Deleted { .. }
                | Reply::Done
                | Reply::Refused(_)
                | Reply::Sessions(_)
                | Reply::Common(_) => 1,
            },
        }
    }

    /// About what it takes in a snapshot.
    fn estimated_bytes(&self) -> u64 {
        const RESULT_BYTES: u64 = 24;
        let outcomes = match &self.said {
            Said::Other(reply) if let Reply::Sessions(outcomes) = &**reply => outcomes.len(),
            Said::One(_) | Said::Other(_) => 0,
        };
        self.results() * RESULT_BYTES + outcomes as u64
    }
}

impl Producer {
    /// Remembers the answer to a `sequence` that has none yet.
    pub(crate) fn keep(&mut self, sequence: u64, answer: Answer) {
        self.results += answer.results();
        self.bytes += answer.estimated_bytes();
        self.answers.insert(sequence, answer);
    }

    fn is_old(&self, now: Time) -> bool {
        if self.ended {
            self.touched.get().saturating_add(limits::ENDED_MS) <= now.get()
        } else {
            is_old(self.touched, now)
        }
    }

    /// The lowest number that may be applied for the first time.
    ///
    /// A node's own commands are independent of each other: one may come late. A client's numbers only rise: one
    /// below the newest is of a link that the client has given up with it, and would stand behind its successors.
    fn floor(&self) -> u64 {
        // Planted: see docs/internals/planted-bugs.md.
        let only_rises = self.client && !cfg!(halley_bug = "given_up_stored_late");
        let newest = self.answers.last().filter(|_| only_rises);
        newest.map_or(self.stale, |(newest, _)| newest.max(self.stale))
    }
}

impl Keyed for Arc<Producer> {
    type Key = ProducerId;
    fn hash(&self) -> u64 {
        xxh3_64(&self.id.0)
    }
    fn key(&self) -> &ProducerId {
        &self.id
    }
}

/// All producers remembered.
#[derive(Clone, Debug)]
pub(crate) struct Producers {
    pub(crate) all: Table<Arc<Producer>>,
    /// Clients' streams that did not end in order.
    pub(crate) usage: Usage,
    /// Those that did.
    ended: u64,
    /// About what the answers of all take in a snapshot.
    bytes: u64,
}

impl Producers {
    pub(crate) fn new() -> Self {
        Self {
            all: Table::new(),
            usage: Usage::new(),
            ended: 0,
            bytes: 0,
        }
    }

    /// About what they take in a snapshot.
    pub(crate) fn estimated_bytes(&self) -> u64 {
        const PRODUCER_BYTES: u64 = 48;
        self.all.len() as u64 * PRODUCER_BYTES + self.bytes
    }

    pub(crate) fn is_due(&self, now: Time) -> bool {
        self.all.iter().any(|producer| producer.is_old(now))
    }

    pub(crate) fn expire(&mut self, now: Time) {
        let old: Vec<ProducerId> = self
            .all
            .iter()
            .filter(|producer| producer.is_old(now))
            .map(|producer| producer.id)
            .collect();
        for id in old {
            self.remove(id);
        }
    }

    /// Puts a producer there that is not there yet.
    pub(crate) fn insert(&mut self, producer: Arc<Producer>) {
        self.count(&producer, Usage::add);
        self.ended += u64::from(producer.ended);
        self.bytes += producer.bytes;
        self.all.insert(producer);
    }

    fn remove(&mut self, id: ProducerId) -> Option<Arc<Producer>> {
        let producer = self.all.remove(xxh3_64(&id.0), &id)?;
        self.count(&producer, Usage::take);
        self.ended -= u64::from(producer.ended);
        self.bytes -= producer.bytes;
        Some(producer)
    }

    fn count(&mut self, producer: &Producer, change: impl FnOnce(&mut Usage, ClientAddress, u64)) {
        if producer.client && !producer.ended {
            change(&mut self.usage, producer.from, 1);
        }
    }

    /// Notes that the client's stream `id` ended in order, if `last` is its newest number and fewer than `bound` such are
    /// remembered.
    pub(crate) fn end(&mut self, id: ProducerId, last: u64, bound: u64) {
        let ends = self.find(id).is_some_and(|producer| {
            let newest = producer.answers.last().map(|(newest, _)| newest);
            producer.client && !producer.ended && newest == Some(last)
        });
        if ends && self.ended < bound {
            let producer = self.remove(id).expect("just found");
            let producer = Producer {
                ended: true,
                ..Arc::unwrap_or_clone(producer)
            };
            self.insert(Arc::new(producer));
        }
    }

    /// Nothing was touched later than `to`.
    pub(crate) fn set_back(&mut self, to: Time) {
        let later = self.all.iter().filter(|producer| producer.touched > to);
        let later: Vec<ProducerId> = later.map(|producer| producer.id).collect();
        for id in later {
            let producer = self.all.get_mut(xxh3_64(&id.0), &id).expect("just seen");
            Arc::make_mut(producer).touched = to;
        }
    }

    fn find(&self, id: ProducerId) -> Option<&Arc<Producer>> {
        self.all.get(xxh3_64(&id.0), &id)
    }

    /// What a stamp that was seen before is answered, or why one is refused.
    fn known(&self, stamp: Stamp) -> Option<Reply> {
        let producer = self.find(stamp.producer);
        let answer = producer.and_then(|producer| producer.answers.get(stamp.sequence));
        if let Some(answer) = answer {
            let again = match stamp.origin {
                Origin::Node => false,
                Origin::Client { submission } => answer.submission != Some(submission),
            };
            let reply = answer.said.clone().into_reply();
            return Some(if again { repeated(reply) } else { reply });
        }
        let floor = producer.map_or(0, |producer| producer.floor());
        if stamp.sequence < floor {
            let refusal = Refusal::StaleKey {
                sequence: stamp.sequence,
                oldest: floor - 1,
            };
            return Some(Reply::Refused(refusal));
        }
        // Planted: see docs/internals/planted-bugs.md.
        if cfg!(halley_bug = "previous_unchecked") {
            return None;
        }
        let previous = stamp.previous?;
        let seen = producer.is_some_and(|producer| {
            previous < producer.stale || producer.answers.get(previous).is_some()
        });
        (!seen).then_some(Reply::Refused(Refusal::OutOfSequence {
            sequence: stamp.sequence,
            previous,
        }))
    }

    /// Whether another producer of `from` may be remembered.
    fn room_for(&self, from: ClientAddress, stamp: Stamp, shares: &Shares) -> Result<(), Refusal> {
        let known = self.find(stamp.producer);
        let counts = known.is_some_and(|producer| !producer.ended);
        if counts || !matches!(stamp.origin, Origin::Client { .. }) {
            return Ok(());
        }
        let own = self.usage.of(from);
        if from.is_known() && own >= shares.client_streams_max {
            return Err(Refusal::Overloaded {
                what: "publish streams remembered from one client address",
                value: own,
                limit: shares.client_streams_max,
            });
        }
        let (value, limit) = if from.is_known() {
            (self.usage.total(), shares.streams_max)
        } else {
            // Whoever is not told apart has one share together.
            (own, shares.client_streams_max.min(shares.streams_max))
        };
        if value >= limit {
            return Err(Refusal::Overloaded {
                what: "publish streams remembered by the shard",
                value,
                limit,
            });
        }
        Ok(())
    }

    fn remember(&mut self, from: ClientAddress, stamp: Stamp, said: Said, now: Time) {
        let hash = xxh3_64(&stamp.producer.0);
        match self.find(stamp.producer).map(|known| known.ended) {
            None => self.insert(Arc::new(Producer {
                id: stamp.producer,
                client: matches!(stamp.origin, Origin::Client { .. }),
                answers: Ordered::new(),
                results: 0,
                bytes: 0,
                stale: 0,
                touched: now,
                from,
                ended: false,
            })),
            // It goes on after all.
            Some(true) => {
                let producer = self.remove(stamp.producer).expect("just found");
                let producer = Producer {
                    ended: false,
                    from,
                    ..Arc::unwrap_or_clone(producer)
                };
                self.insert(Arc::new(producer));
            }
            Some(false) => {}
        }
        let producer = self
            .all
            .get_mut(hash, &stamp.producer)
            .expect("put there above");
        let producer = Arc::make_mut(producer);
        producer.touched = now;
        let submission = match stamp.origin {
            Origin::Node => None,
            Origin::Client { submission } => Some(submission),
        };
        self.bytes -= producer.bytes;
        producer.keep(stamp.sequence, Answer { said, submission });
        let bound = if producer.client {
            limits::CLIENT_RESULTS_MAX
        } else {
            limits::NODE_RESULTS_MAX
        };
        while producer.results > bound as u64
            && let Some((sequence, answer)) = producer.answers.pop_first()
        {
            producer.results -= answer.results();
            producer.bytes -= answer.estimated_bytes();
            producer.stale = producer.stale.max(sequence.saturating_add(1));
        }
        self.bytes += producer.bytes;
    }
}

impl Shard {
    /// Runs `work` unless the stamp was seen before; remembers its answer.
    pub(crate) fn once(
        &mut self,
        from: ClientAddress,
        stamp: Stamp,
        work: impl FnOnce(&mut Self) -> Said,
    ) -> Said {
        // Planted: see docs/internals/planted-bugs.md.
        if !cfg!(halley_bug = "producer_unchecked")
            && let Some(reply) = self.producers.known(stamp)
        {
            return reply.into();
        }
        if let Err(refusal) = self.producers.room_for(from, stamp, &self.shares) {
            return Reply::Refused(refusal).into();
        }
        let said = work(self);
        let now = self.now();
        self.producers.remember(from, stamp, said.clone(), now);
        said
    }
}

/// The same answer, to a client that sent the same again.
fn repeated(mut reply: Reply) -> Reply {
    if let Reply::Published(results) = &mut reply {
        for published in results.iter_mut().flatten() {
            published.duplicate = true;
        }
    }
    reply
}

pub(crate) fn is_old(touched: Time, now: Time) -> bool {
    touched.get().saturating_add(limits::DEDUPE_MS) <= now.get()
}
