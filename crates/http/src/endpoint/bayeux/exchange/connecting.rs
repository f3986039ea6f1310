//! Requests for events.
//!
//! Invariant: one that waits holds little beside its session's place among those that wait for the same.

mod offering;
mod regular;
mod right;

use std::{future::poll_fn, pin::pin, task::ready, time::Duration};

use bytes::Bytes;
use halley_hub::{Delivery, Told as Given};
use halley_session::{Answered, Asked, Connecting};
use halley_shard::Retained as _;
use halley_wire::{
    Rejection,
    bayeux::{self, Acks, Answers, Message, RawValue, Reconnect, Refusal, Told},
};

use super::{Exchange, Way, Wrong, add, advice, present};
use crate::{
    carrier::streamed::retry_ms,
    endpoint::bayeux::browsers::Held,
    front::Front,
    limits::{RENEWAL_TIME, RETRY_LATER_MS, bayeux_budget},
    meters::{self, ANSWERED},
    reject::Reject,
};

pub(crate) use offering::{Came, Offered};
use regular::Same;
pub(crate) use regular::{Regular, usual_answer};
use right::Right;

/// After how many milliseconds a client asks again whose requests do not wait.
const CROWDED_MS: u64 = 2_000;

/// A request for events that may be answered.
pub(crate) struct Connect {
    waits: Box<Waits>,
    /// Its number, as it is given back.
    id: Option<Box<RawValue>>,
    clocks: Option<Box<Clocks>>,
    /// It counts among those of its browser; or it must not wait, as too many of these do.
    held: Result<Option<Box<Held>>, ()>,
}

/// Most of it.
struct Waits {
    connecting: Connecting,
    right: Right,
    /// Of a usual one, until somebody waits for it.
    same: Option<Box<Same>>,
    counted: meters::Held,
}

/// What the extension for clocks asked, and when.
struct Clocks {
    asked: Box<RawValue>,
    came: (u64, Duration),
}

impl Exchange {
    /// Takes up a request that `arrived` alone; or gives the list of answers that says why not.
    ///
    /// # Errors
    /// As [`Exchange::answer_all`].
    pub(crate) async fn take_up(
        &self,
        mut message: Message,
        arrived: halley_session::Came,
    ) -> Result<Result<Connect, Vec<u8>>, Rejection> {
        let came = present(&self.front);
        let mut connect = match self.begin(&message, true, arrived).await {
            Ok(connect) => connect,
            Err(wrong) => return listed(&self.front, &message, &Err(wrong), came).map(Err),
        };
        connect.id = message.id.take();
        let clocks = message.clocks.take();
        connect.clocks = clocks.map(|asked| Box::new(Clocks { asked, came }));
        Ok(Ok(connect))
    }

    /// Takes up a request that `came` then, if it may be answered.
    pub(super) async fn begin(
        &self,
        message: &Message,
        is_alone: bool,
        came: halley_session::Came,
    ) -> Result<Connect, Wrong> {
        let bayeux::Asked::Connect { timeout_ms, ack } = &message.asked else {
            return Err(Refusal::Channel.into());
        };
        let (who, name, reads) = self.session_of(message).await?;
        let wait = match is_alone {
            true => timeout_ms.map_or(Duration::MAX, Duration::from_millis),
            false => Duration::ZERO,
        };
        let config = self.front.config();
        let mut asked = Asked {
            name,
            request: message.id_text().to_owned(),
            shown: ack.unwrap_or_default(),
            wait: wait.min(config.bayeux.timeout),
            is_alone,
            holds: is_alone && !wait.is_zero(),
            client: who.address,
            budget: bayeux_budget(&config.limits, matches!(self.way, Way::Socket { .. })),
        };
        // Also of a session that reads nothing yet, a token ends.
        let access = self.front.access();
        let lease = match &reads {
            Some((interests, _)) => Box::pin(access.subscribe(&who.caller, interests)).await?,
            None => None,
        };
        let due = lease.as_ref().map(|lease| lease.due());
        let judged = reads.map(|(_, revision)| revision);
        let mut right = match judged {
            Some(at) => Right::judged(&self.front, (self.shown(message)?, name), at, lease),
            None => Right::default(),
        };
        let now = self.front.env().clock.monotonic();
        let is_usual = right.lasts(now, config.bayeux.timeout + RENEWAL_TIME);
        let same = is_usual.then(|| Same::of(message, judged)).flatten();
        let held = self.hold(&mut asked);
        let counted = self.front.meters().bayeux.open();
        let mut connecting = self.front.sessions().take_up_since(asked, came).await?;
        if let Some(ends) = due.and_then(|due| in_time(due, now)) {
            connecting.wait_at_most(ends - came.monotonic);
        }
        Ok(Connect {
            waits: Box::new(Waits {
                connecting,
                right,
                same,
                counted,
            }),
            id: None,
            clocks: None,
            held,
        })
    }

    /// Counts a request that wants to wait; it must not where too many of its browser do.
    fn hold(&self, asked: &mut Asked) -> Result<Option<Box<Held>>, ()> {
        let Way::Requests(Some(browser)) = &self.way else {
            return Ok(None);
        };
        if asked.wait.is_zero() {
            return Ok(None);
        }
        let (front, session) = (&self.front, asked.name.id);
        let most = front.config().bayeux.polls_per_browser;
        if let Some(held) = front.browsers().hold(browser, session, most) {
            return Ok(Some(Box::new(held)));
        }
        // Answered as if something had come with it: its client does not take that for a failure.
        (asked.wait, asked.is_alone) = (Duration::ZERO, false);
        Err(())
    }
}

/// When a request ends whose right to read is `due` then. Where too little is left `now`, it was asked with no newer token, and
/// does not end early.
fn in_time(due: Duration, now: Duration) -> Option<Duration> {
    Some(due.saturating_sub(RENEWAL_TIME)).filter(|ends| *ends > now)
}

impl Connect {
    /// Waits for events. To be called once.
    pub(crate) async fn wait(&mut self) -> Result<Answered, Wrong> {
        self.waits.same = None;
        let answered = {
            let Waits {
                connecting, right, ..
            } = &mut *self.waits;
            let mut answering = pin!(connecting.answer());
            poll_fn(move |cx| {
                ready!(right.poll(cx)).map_err(Reject::from)?;
                answering.as_mut().poll(cx).map_err(Wrong::from)
            })
            .await
        };
        // What waits stays small.
        Box::pin(self.allowed(answered)).await
    }

    async fn allowed(&mut self, answered: Result<Answered, Wrong>) -> Result<Answered, Wrong> {
        let (answered, waits) = (answered?, &mut *self.waits);
        if !answered.given.is_empty() {
            let read_for = waits.connecting.read_for();
            waits.right.check_answer(read_for.as_deref()).await?;
        }
        Ok(answered)
    }

    /// What waiting came to, as it is told.
    pub(super) fn answered(&mut self, front: &Front, answered: &Answered) -> Told {
        self.waits.counted.because(ANSWERED);
        let habits = self.waits.connecting.asked().name.habits;
        let events = written(&answered.given, answered.again, habits.replays);
        let meters = &front.meters().bayeux;
        meters.note_delivered(answered.given.len(), events.len());
        let interval_ms = match front.drain().begun() {
            true => retry_ms(front, RETRY_LATER_MS),
            false => 0,
        };
        let reconnect = match answered.is_over {
            // The Java client waits for that when it disconnects.
            true => Reconnect::Never,
            false => Reconnect::Retry,
        };
        let mut advice = advice(front, reconnect, interval_ms);
        if self.held.is_err() {
            advice.is_one_of_many = true;
            advice.interval_ms = advice.interval_ms.max(CROWDED_MS);
        }
        Told {
            events,
            acks: answered.number.map(Acks::Number),
            advice: Some(advice),
            ..Told::default()
        }
    }

    /// What waiting came to, as a list of answers.
    ///
    /// # Errors
    /// As [`Exchange::answer_all`].
    pub(crate) fn list(
        &mut self,
        front: &Front,
        answered: Result<Answered, Wrong>,
    ) -> Result<Vec<u8>, Rejection> {
        let told = answered.map(|answered| self.answered(front, &answered));
        let (clocks, came) = match self.clocks.take().map(|clocks| *clocks) {
            Some(Clocks { asked, came }) => (Some(asked), came),
            None => (None, present(front)),
        };
        listed(
            front,
            &Message::connect(self.id.take(), clocks),
            &told,
            came,
        )
    }
}

/// The answer to one message, as a list.
fn listed(
    front: &Front,
    message: &Message,
    told: &Result<Told, Wrong>,
    came: (u64, Duration),
) -> Result<Vec<u8>, Rejection> {
    let mut answers = Answers::default();
    add(front, message, told, (came, &bayeux::TYPES), &mut answers)?;
    Ok(answers.list())
}

/// Events and gaps as clients read them, a comma between each two; `starts` is told where each begins.
pub(crate) fn write_events(
    deliveries: &[Delivery],
    again: bool,
    numbered: bool,
    mut starts: impl FnMut(usize),
) -> Vec<u8> {
    let mut events = Vec::new();
    for delivery in deliveries {
        if !events.is_empty() {
            events.push(b',');
        }
        starts(events.len());
        match delivery {
            Delivery::Event { event, .. } => {
                bayeux::delivery(event.event(), again, numbered, &mut events);
            }
            Delivery::Gap { gap, .. } => bayeux::gap(gap, &mut events),
        }
    }
    events
}

/// The same of what was `given`, made once for all who are given it.
fn written(given: &Given, again: bool, numbered: bool) -> Bytes {
    let write = |deliveries: &[Delivery]| write_events(deliveries, again, numbered, drop).into();
    match given {
        Given::Same(news) if !again => {
            let form = if numbered { "bayeux offsets" } else { "bayeux" };
            news.form(form, write)
        }
        given => write(given),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_ends_while_the_next_one_can_show_a_newer_token() {
        let s = Duration::from_secs;
        for (due, ends) in [
            (160, Some(155)),
            (116, Some(111)),
            (105, None),
            (100, None),
            (0, None),
        ] {
            assert_eq!(in_time(s(due), s(100)), ends.map(s), "{due} s");
        }
        assert!(in_time(Duration::MAX, s(100)) > Some(s(1_000_000)));
    }
}
