//! Finds the publishes that were stored before, while a quota holds their stream back.
//!
//! That wait can be longer than shards remember a stream, and they would store a repeated publish again. So they are asked
//! meanwhile, and what they know is answered without its turn.

use std::{collections::BTreeMap, future::pending, mem, sync::Arc, time::Duration};

use halley_env::BoxFuture;
use halley_shard::ProducerId;
use halley_wire::request;
use tokio::sync::oneshot;

use super::{Entry, Outcome, Queue, State, refused_for_now};
use crate::limits;

/// What shards remember, by number.
type Recalled = BTreeMap<u64, Outcome>;

#[derive(Default)]
pub(super) struct Repeats {
    /// By place: those that may wait for their quota, and how to answer each of them.
    held: BTreeMap<u64, (ProducerId, oneshot::Sender<Outcome>)>,
    step: Option<BoxFuture<'static, Step>>,
}

pub(super) enum Step {
    TimeToAsk,
    Recalled(Recalled),
}

impl Repeats {
    /// Never, unless a quota has held the stream back. Cancel-safe.
    pub(super) async fn next(&mut self) -> Step {
        let Some(step) = &mut self.step else {
            return pending().await;
        };
        let step = step.await;
        self.step = None;
        step
    }

    /// The one at `place` waits for no quota any more.
    pub(super) fn note_back(&mut self, place: u64) {
        self.held.remove(&place);
    }
}

impl Queue {
    /// The one at `place` may have to wait for its quota; its outcome, should its shard remember one.
    pub(super) fn hold(&mut self, place: u64, producer: ProducerId) -> oneshot::Receiver<Outcome> {
        let (tell, told) = oneshot::channel();
        self.repeats.held.insert(place, (producer, tell));
        self.ask_after(limits::STREAM_RECALL_AFTER);
        told
    }

    pub(super) fn take_step(&mut self, step: Step) {
        match step {
            Step::TimeToAsk => self.ask(),
            Step::Recalled(recalled) => {
                // More repeats may be unread, behind those that make room now.
                self.ask_after(match recalled.is_empty() {
                    true => limits::STREAM_RECALL_EVERY,
                    false => limits::STREAM_RECALL_AFTER,
                });
                self.note_recalled(recalled);
            }
        }
    }

    /// Unless a question is planned, or on its way.
    fn ask_after(&mut self, pause: Duration) {
        self.repeats.step.get_or_insert_with(|| {
            let pause = self.broker.env.clock.sleep(pause);
            Box::pin(async {
                pause.await;
                Step::TimeToAsk
            })
        });
    }

    /// Asks about all that have no answer, not only those that are held: the others may wait behind these.
    fn ask(&mut self) {
        let Some(&(producer, _)) = self.repeats.held.values().next() else {
            return;
        };
        let number = |it: &Entry| Some((it.sequence, request::channel(&it.channel).ok()?));
        let open = self.entries.iter().filter(|it| is_open(&it.state));
        let numbers = open.filter_map(number).collect();
        let (broker, sending) = (Arc::clone(&self.broker), self.sending);
        self.repeats.step = Some(Box::pin(async move {
            let (publisher, deadline) = (&broker.publisher, broker.config.deadline);
            Step::Recalled(publisher.recall(producer, sending, numbers, deadline).await)
        }));
    }

    fn note_recalled(&mut self, mut recalled: Recalled) {
        for (place, entry) in (self.first..).zip(&mut self.entries) {
            let outcome = recalled.remove(&entry.sequence);
            let Some(outcome) = outcome.filter(|_| is_open(&entry.state)) else {
                continue;
            };
            if let State::Waits(order, _) | State::Back(order, _) =
                mem::replace(&mut entry.state, State::OnItsWay)
            {
                self.broker.publisher.count_recalled(&outcome);
                entry.state = State::Back(order, outcome);
                self.doubtful.remove(&place);
                if let Ok(index) = self.waiting.binary_search(&place) {
                    self.waiting.remove(index);
                }
            } else if let Some((_, tell)) = self.repeats.held.remove(&place) {
                // One whose turn has come meanwhile hears the same from its shard.
                let _has_gone = tell.send(outcome);
            }
        }
    }
}

/// Whether it may still go to its shard, or is on its way there.
fn is_open(state: &State) -> bool {
    match state {
        State::Waits(..) | State::OnItsWay => true,
        State::Back(_, Err(error)) => refused_for_now(error).is_some(),
        State::Back(_, Ok(_)) | State::RefusedHere(_) => false,
    }
}
