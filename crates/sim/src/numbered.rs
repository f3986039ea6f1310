//! Clients of gRPC's `PublishStream`: many numbered publishes on their way, sent again at other nodes, and some given up.
//!
//! Invariant: they do what docs/protocols/grpc.md asks. Each call begins with all that is unanswered, in order, and each sending
//! is an attempt of its own for the checker.

mod call;
mod service;

use std::{collections::VecDeque, rc::Rc, time::Duration};

use halley_checker::history::{Attempt, Outcome};
use halley_env::Rng as _;
use halley_proto::v1::{self, publish_outcome};
use halley_shard::ChannelName;
use halley_wire::Code;
use tokio::{
    task::JoinSet,
    time::{Instant, sleep, sleep_until, timeout},
};

use self::call::Call;
pub(crate) use self::service::Service;
use crate::{broker::Broker, plan::Numbered, publishers, seeded::SeededRng};

/// Values of their events: those of no other publisher.
const VALUES_FROM: u64 = 100_000_000;
/// A publish is not sent again after so long: its shard may forget it soon.
const REPEATED_FOR: Duration = Duration::from_secs(8 * 60);
/// After the faults a node is given so long for an answer. A quota may take longer, and the client then asks anew.
const PATIENCE_IN_CALM: Duration = Duration::from_secs(40);

/// A publish without a final answer.
struct Unanswered {
    sequence: u64,
    channel: ChannelName,
    since: Instant,
    /// Its sending in the current call.
    attempt: Option<Attempt>,
    /// An earlier sending was not refused.
    may_be_stored: bool,
}

struct Client {
    broker: Rc<Broker>,
    plan: Numbered,
    index: u64,
    rng: SeededRng,
    /// The newest number.
    sequence: u64,
    unanswered: VecDeque<Unanswered>,
    next_burst: Instant,
}

/// Publishes what the plan says; ends once everything is answered or given up, and no node goes on with a call.
pub(crate) async fn run(broker: Rc<Broker>, plan: Numbered, index: u64) -> Result<(), String> {
    let mut client = Client {
        rng: SeededRng::new(broker.plan.seed ^ (0x6e75_6d00 + (index << 40))),
        broker,
        plan,
        index,
        sequence: 0,
        unanswered: VecDeque::new(),
        next_burst: Instant::now(),
    };
    let mut serving = JoinSet::new();
    while !client.is_done() {
        let mut pause = client.rng.millis(0, 200);
        if let Some(role) = client.broker.pick(&client.rng) {
            let call = Call::open(&client.broker.plan, &role, index, &client.rng, &mut serving);
            client.say(format_args!("calls node {}", role.node + 1));
            pause += client.publish_in(call).await?;
        }
        client.leave()?;
        sleep(pause).await;
    }
    // What was given up may be stored until then.
    serving.join_all().await;
    Ok(())
}

impl Client {
    fn is_done(&self) -> bool {
        self.sequence == self.plan.publishes && self.unanswered.is_empty()
    }

    fn has_more(&self) -> bool {
        self.sequence < self.plan.publishes && (self.unanswered.len() as u64) < self.plan.in_flight
    }

    /// Uses one call for as long as it is of use; how long the node asks to wait before the next.
    async fn publish_in(&mut self, mut call: Call) -> Result<Duration, String> {
        for place in 0..self.unanswered.len() {
            self.send(&mut call, place);
        }
        let is_stormy = !self.broker.over.get();
        let patience = match is_stormy {
            true if self.rng.chance(50) => self.rng.millis(200, 1_000),
            true => self.rng.millis(1_000, 6_000),
            false => PATIENCE_IN_CALM,
        };
        let breaks = (is_stormy && self.rng.chance(50)).then(|| self.rng.millis(10, 3_000));
        let (began, mut heard) = (Instant::now(), Instant::now());
        while !self.is_done() {
            tokio::select! {
                biased;
                answer = call.next() => {
                    let Some(answer) = answer? else { return Ok(Duration::ZERO) };
                    if let Some(wait) = self.hear(0, answer)? {
                        if is_stormy && self.rng.chance(50) {
                            timeout(patience, self.hear_the_rest(&mut call)).await.unwrap_or(Ok(()))?;
                        }
                        return Ok(wait);
                    }
                    self.unanswered.pop_front();
                    heard = Instant::now();
                }
                () = sleep_until(began + breaks.unwrap_or_default()), if breaks.is_some() => return Ok(Duration::ZERO),
                () = sleep_until(heard + patience), if !self.unanswered.is_empty() => return Ok(Duration::ZERO),
                () = sleep_until(self.next_burst), if self.has_more() => {
                    if self.unanswered.is_empty() {
                        heard = Instant::now();
                    }
                    self.send_burst(&mut call);
                }
            }
        }
        call.close().await?;
        Ok(Duration::ZERO)
    }

    fn send_burst(&mut self, call: &mut Call) {
        let count = self.rng.between(1, self.plan.in_flight);
        let mut sent = 0;
        while sent < count && self.has_more() {
            self.sequence += 1;
            sent += 1;
            self.unanswered.push_back(Unanswered {
                sequence: self.sequence,
                channel: publishers::channel(self.rng.below(self.broker.plan.channels)),
                since: Instant::now(),
                attempt: None,
                may_be_stored: false,
            });
            self.send(call, self.unanswered.len() - 1);
        }
        // On average all are sent when the faults end; half of the bursts follow the one before at once.
        let each = self.broker.plan.stormy.div_f64(self.plan.publishes as f64);
        let longest = u64::try_from(each.as_millis()).expect("seconds") * sent * 4;
        let pause = self.rng.now_and_then(50, 0, longest);
        self.next_burst = Instant::now() + Duration::from_millis(pause);
    }

    fn value(&self, sequence: u64) -> u64 {
        VALUES_FROM + self.index * 1_000_000 + sequence
    }

    fn send(&mut self, call: &mut Call, place: usize) {
        let value = self.value(self.unanswered[place].sequence);
        let one = &mut self.unanswered[place];
        let (recorder, number) = (&self.broker.recorder, (self.index, one.sequence));
        one.attempt = Some(recorder.numbers(value, &one.channel, call.node(), number));
        call.send(v1::PublishRequest {
            channel: one.channel.to_string(),
            data: value.to_string().into(),
            producer: format!("{:032x}", self.index + 1),
            sequence: one.sequence,
            ..v1::PublishRequest::default()
        });
    }

    /// Hears what the node says of those behind one that it has not stored. They are sent again all the same.
    async fn hear_the_rest(&mut self, call: &mut Call) -> Result<(), String> {
        for place in 1..self.unanswered.len() {
            let Some(answer) = call.next().await? else {
                break;
            };
            self.hear(place, answer)?;
        }
        Ok(())
    }

    /// Takes the answer to the one at `place`; if it has to be sent again, after how long.
    fn hear(
        &mut self,
        place: usize,
        answer: v1::PublishStreamResponse,
    ) -> Result<Option<Duration>, String> {
        let sequence = answer.sequence;
        let one = self.unanswered.get_mut(place);
        let one = one.filter(|one| one.sequence == sequence);
        let one = one.ok_or_else(|| format!("number {sequence} is answered out of turn"))?;
        let attempt = one.attempt.take().expect("all were sent in this call");
        let error = match answer.outcome.and_then(|outcome| outcome.outcome) {
            Some(publish_outcome::Outcome::Result(result)) => {
                if result.duplicate && !one.may_be_stored {
                    return Err(format!("number {sequence} was refused, and is stored"));
                }
                one.may_be_stored = true;
                let channel = one.channel.clone();
                self.note_stored(attempt, channel, sequence, &result)?;
                return Ok(None);
            }
            Some(publish_outcome::Outcome::Error(error)) => error,
            None => return Err(format!("number {sequence} has an empty answer")),
        };
        let outcome = match Code::parse(&error.code) {
            Some(Code::UnknownOutcome) => Outcome::Unknown,
            Some(Code::OutOfSequence) => Outcome::Stale,
            _ if error.retry_ms > 0 => Outcome::Failed,
            _ => return Err(format!("number {sequence} is refused for good: {error:?}")),
        };
        one.may_be_stored |= outcome == Outcome::Unknown;
        self.broker.recorder.published(attempt, outcome);
        self.say(format_args!("{sequence}: {}: {}", error.code, error.detail));
        Ok(Some(Duration::from_millis(error.retry_ms)))
    }

    fn note_stored(
        &self,
        attempt: Attempt,
        channel: ChannelName,
        sequence: u64,
        result: &v1::PublishResult,
    ) -> Result<(), String> {
        let (offset, duplicate) = (result.offset, result.duplicate);
        let cursor = halley_wire::cursor::parse(&result.cursor).map_err(|it| it.to_string())?;
        let &[(_, revision)] = cursor.positions() else {
            return Err(format!("a publish has the cursor {}", result.cursor));
        };
        self.say(format_args!(
            "{channel} {offset} = {}",
            self.value(sequence)
        ));
        let broker = &self.broker;
        broker.acknowledges(&cursor);
        broker
            .stored
            .borrow_mut()
            .insert((channel, offset), revision);
        let outcome = Outcome::Ok { offset, duplicate };
        broker.recorder.published(attempt, outcome);
        Ok(())
    }

    /// The call is over. During the faults the oldest ones may be given up, while their node still has them.
    fn leave(&mut self) -> Result<(), String> {
        for one in &mut self.unanswered {
            if let Some(attempt) = one.attempt.take() {
                one.may_be_stored = true;
                self.broker.recorder.published(attempt, Outcome::Unknown);
            }
        }
        let is_old = |one: &&Unanswered| one.since.elapsed() > REPEATED_FOR;
        let mut count = self.unanswered.iter().take_while(is_old).count();
        if count > 0 && self.broker.plan.outage.is_none() {
            let sequence = self.unanswered[0].sequence;
            return Err(format!(
                "number {sequence} is not stored in {REPEATED_FOR:?}"
            ));
        }
        if self.broker.formed.get() && !self.broker.over.get() && self.rng.chance(50) {
            // In half of these cases all of them.
            let all = self.unanswered.len();
            count = self.rng.place(2 * all + 1).clamp(count, all);
        }
        if count > 0 {
            let (first, last) = (&self.unanswered[0], &self.unanswered[count - 1]);
            self.say(format_args!(
                "gives up {} to {}",
                first.sequence, last.sequence
            ));
            self.unanswered.drain(..count);
        }
        Ok(())
    }

    fn say(&self, what: std::fmt::Arguments<'_>) {
        self.broker.trace.say(format_args!("q{}", self.index), what);
    }
}
