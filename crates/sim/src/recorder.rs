//! What was seen from outside, written down as the checker reads it.
//!
//! Invariant: whatever begins is written before it can have any effect, every answer once it was heard.

use std::{cell::RefCell, collections::BTreeMap, rc::Rc, time::Duration};

use halley_checker::history::{
    At, Attempt, Because, Channel, Consistency, Disk, End, Finding, Gap, History, Message, Node,
    Outcome, Reason, Record, Seen, Session, Since, Subscriber, Terms, Transport,
};
use halley_shard::{ChannelName, Event, GapReason, Interest, Offset};
use tokio::time::Instant;

use crate::{plan::Plan, silence::LIVENESS};

/// With what the program ends when a replica says that it cannot go on.
const EXIT_CODE: i32 = 70;
/// Keys are remembered for ten minutes of the log's time, of which the jumps of calendars take up to five seconds.
const KEYS_KEPT: Duration = Duration::from_secs(595);
/// How far a calendar that is wrong for a while may move the log's time: by ten seconds forward, and as far again with
/// the jumps of that calendar; or backward for as long as it leads alone.
const STEP_MOVES: Duration = Duration::from_secs(20);

/// The history of one run; clones write to the same.
#[derive(Clone, Debug)]
pub(crate) struct Recorder(Rc<RefCell<Inner>>);

#[derive(Debug)]
struct Inner {
    history: History,
    channels: BTreeMap<String, u32>,
    start: Instant,
    attempts: u64,
    sessions: u32,
    /// What no history can show, and no right broker does.
    breaches: Vec<String>,
}

impl Recorder {
    /// An empty history of a plan with these channels and nodes.
    pub(crate) fn new(plan: &Plan, channels: Vec<String>, nodes: Vec<String>) -> Self {
        let numbers = channels.iter().cloned().zip(0..).collect();
        let retained = plan.by_count.then(|| {
            let count = u64::from(plan.settings.retention.events_max);
            vec![Some(count); channels.len()]
        });
        let history = History {
            channels,
            nodes,
            terms: Terms {
                retained: retained.unwrap_or_default(),
                liveness: nanoseconds(LIVENESS),
                // More channels than a shard remembers.
                forgetting: plan.channels > u64::from(plan.settings.channels_max),
                keys_kept: nanoseconds(KEYS_KEPT),
                ..Terms::default()
            },
            records: Vec::new(),
        };
        Self(Rc::new(RefCell::new(Inner {
            history,
            channels: numbers,
            start: Instant::now(),
            attempts: 0,
            sessions: 0,
            breaches: Vec::new(),
        })))
    }

    fn add(&self, record: impl FnOnce(&Inner, At) -> Record) {
        let mut inner = self.0.borrow_mut();
        let record = record(&inner, inner.now());
        inner.history.records.push(record);
    }

    /// Records so far: where a question stands.
    pub(crate) fn len(&self) -> usize {
        self.0.borrow().history.records.len()
    }

    /// Somebody begins to publish `value`.
    pub(crate) fn publishes(
        &self,
        value: u64,
        channel: &ChannelName,
        node: u32,
        keyed: bool,
    ) -> Attempt {
        self.attempts(value, channel, node, keyed.then_some(value), None)
    }

    /// Somebody sends `value` in a stream, whose own number and that of the publish are `sequence`.
    pub(crate) fn numbers(
        &self,
        value: u64,
        channel: &ChannelName,
        node: u32,
        sequence: (u64, u64),
    ) -> Attempt {
        self.attempts(value, channel, node, None, Some(sequence))
    }

    fn attempts(
        &self,
        value: u64,
        channel: &ChannelName,
        node: u32,
        key: Option<u64>,
        sequence: Option<(u64, u64)>,
    ) -> Attempt {
        let attempt = {
            let mut inner = self.0.borrow_mut();
            inner.attempts += 1;
            Attempt(inner.attempts)
        };
        self.add(|inner, at| Record::Publish {
            at,
            attempt,
            message: Message(value),
            channel: inner.channel(channel.as_str()),
            node: Node(node),
            key,
            sequence,
        });
        attempt
    }

    /// What became of it.
    pub(crate) fn published(&self, attempt: Attempt, outcome: Outcome) {
        self.add(|_, at| Record::Published {
            at,
            attempt,
            outcome,
        });
    }

    /// Somebody begins to delete `channel`.
    pub(crate) fn deletes(&self, channel: &ChannelName) {
        self.add(|inner, at| Record::Delete {
            at,
            channel: inner.channel(channel.as_str()),
        });
    }

    /// A subscriber opens a session.
    pub(crate) fn opens(
        &self,
        subscriber: u64,
        node: u32,
        since: Since,
        selection: &[Interest],
    ) -> Session {
        let session = {
            let mut inner = self.0.borrow_mut();
            inner.sessions += 1;
            Session(inner.sessions)
        };
        let selection = selection.iter().map(subject).collect();
        self.add(|_, at| Record::Open {
            at,
            session,
            subscriber: number(subscriber),
            node: Node(node),
            transport: Transport::Direct,
            since,
            selection,
        });
        session
    }

    /// Its first cursor was heard.
    pub(crate) fn placed(&self, session: Session) {
        self.add(|_, at| Record::Placed { at, session });
    }

    /// It was given an event.
    pub(crate) fn event(&self, session: Session, event: &Event) {
        self.add(|inner, at| Record::Event {
            at,
            session,
            seen: inner.seen(event),
        });
    }

    /// It was told of a gap.
    pub(crate) fn gap(&self, session: Session, told: &halley_shard::Gap) {
        self.add(|_, at| Record::Gap {
            at,
            session,
            gap: gap(told),
        });
    }

    /// It is over.
    pub(crate) fn closes(&self, session: Session, end: End) {
        self.add(|_, at| Record::Close { at, session, end });
    }

    /// A node's answer to the question for a channel's history that was sent at `asked`.
    pub(crate) fn history<'e>(
        &self,
        asked: usize,
        node: u32,
        channel: &ChannelName,
        consistency: Consistency,
        events: impl IntoIterator<Item = &'e Event>,
        gaps: Vec<Gap>,
    ) {
        self.add(|inner, at| Record::History {
            asked,
            at,
            node: Node(node),
            channel: inner.channel(channel.as_str()),
            consistency,
            events: events.into_iter().map(|event| inner.seen(event)).collect(),
            gaps,
        });
    }

    /// A node's answer to the question for a channel's figures.
    pub(crate) fn figures(
        &self,
        asked: usize,
        node: u32,
        channel: &ChannelName,
        first: Offset,
        next: Offset,
    ) {
        self.add(|inner, at| Record::Figures {
            asked,
            at,
            node: Node(node),
            channel: inner.channel(channel.as_str()),
            first: first.get(),
            next: next.get(),
        });
    }

    /// Faults are over and everything is published.
    pub(crate) fn healed(&self) {
        self.add(|_, at| Record::Healed { at });
    }

    /// A subscriber has read everything.
    pub(crate) fn settled(&self, subscriber: u64) {
        self.add(|_, at| Record::Settled {
            at,
            subscriber: number(subscriber),
        });
    }

    /// All that a node holds of a channel in the end.
    pub(crate) fn final_of<'e>(
        &self,
        node: u32,
        channel: &str,
        figures: Option<(u64, u64)>,
        events: impl IntoIterator<Item = &'e Event>,
    ) {
        self.add(|inner, _| Record::Final {
            node: Node(node),
            channel: inner.channel(channel),
            figures,
            events: events.into_iter().map(|event| inner.seen(event)).collect(),
        });
    }

    /// A process ended by itself.
    pub(crate) fn ended(&self, node: u32, because: Because) {
        self.add(|_, at| Record::Ended {
            since: at,
            at: Some(at),
            node: Node(node),
            because,
            code: Some(EXIT_CODE),
        });
    }

    /// A node began anew on what had become of its disk.
    pub(crate) fn reborn(&self, node: u32, disk: Disk, finding: Finding, acted: bool) {
        self.add(|_, at| Record::Reborn {
            at,
            node: Node(node),
            disk,
            finding,
            acted,
        });
    }

    /// A fault, and what shows that it struck.
    pub(crate) fn fault(&self, kind: &str, target: String, proof: String) {
        self.add(|_, at| Record::Fault {
            at,
            kind: kind.to_owned(),
            target,
            proof: Some(proof),
        });
    }

    /// Something was seen that must not be, and that no record tells.
    pub(crate) fn breach(&self, what: String) {
        self.0.borrow_mut().breaches.push(what);
    }

    /// The first of what was seen that must not be.
    pub(crate) fn breached(&self) -> Option<String> {
        self.0.borrow().breaches.first().cloned()
    }

    /// A calendar is wrong from now on: keys may be forgotten sooner.
    pub(crate) fn calendar_stepped(&self) {
        let kept = &mut self.0.borrow_mut().history.terms.keys_kept;
        *kept = kept.saturating_sub(nanoseconds(STEP_MOVES));
    }

    /// The whole history; the recorder begins an empty one.
    pub(crate) fn take(&self) -> History {
        std::mem::take(&mut self.0.borrow_mut().history)
    }
}

impl Inner {
    fn now(&self) -> At {
        At(nanoseconds(self.start.elapsed()))
    }

    fn channel(&self, name: &str) -> Channel {
        let number = self.channels.get(name);
        Channel(*number.expect("nobody names a channel that the plan does not have"))
    }

    fn seen(&self, event: &Event) -> Seen {
        let text = std::str::from_utf8(event.data()).unwrap_or_default();
        let value = text.parse::<u64>().ok();
        // To the byte: other spellings of the same number are damage.
        let value = value.filter(|value| value.to_string() == text);
        Seen {
            channel: self.channel(event.channel().as_str()),
            offset: event.offset().get(),
            message: value.map(Message),
        }
    }
}

fn nanoseconds(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}

fn number(subscriber: u64) -> Subscriber {
    Subscriber(u32::try_from(subscriber).expect("a few subscribers"))
}

fn subject(interest: &Interest) -> String {
    match interest {
        Interest::Channel(name) => name.to_string(),
        Interest::Pattern(pattern) => pattern.to_string(),
    }
}

/// A gap as the checker reads it.
pub(crate) fn gap(told: &halley_shard::Gap) -> Gap {
    Gap {
        subject: subject(&told.subject),
        next: told.next.map(Offset::get),
        reason: match told.reason {
            GapReason::Trimmed => Reason::Trimmed,
            GapReason::Recreated => Reason::Recreated,
            GapReason::Unknown => Reason::Unknown,
            GapReason::ForeignCursor => Reason::ForeignCursor,
        },
    }
}
