//! Clients that can hold no cursor: they have a session, and ask a replica or an edge for its events, each time another one, or
//! mostly the same.
//!
//! Invariant: of each channel every event comes once and in order, or its loss is told; a client that neither confirms nor
//! repeats its requests may be given one again, marked. No session ends by itself.

mod heard;
mod late;

use std::{rc::Rc, time::Duration};

use halley_env::Rng as _;
use halley_hub::Delivery;
use halley_log::{ReadAnswer, ReadQuery, ShardLog};
use halley_session::{Answered, Asked, Cohort, Habits, Name, Refused};
use halley_shard::{
    Budget, ChannelName, ChannelPattern, ClientAddress, Interest, Retained as _, Revision,
};

use crate::{broker::Broker, node::Role, publishers, readers, regular, seeded::SeededRng};

use heard::Heard;
use late::Late;

/// Of a hundred numbered requests, those that arrive late; and those that do not wait, as beside other messages.
const LATE: u64 = 20;
const NOT_WAITING: u64 = 15;
/// And those whose wait may end between two events.
const SHORT: u64 = 70;
/// Of a hundred that have waited in vain, those of which a copy arrives before the next request.
const COPIED: u64 = 20;
/// Of a hundred answers, those that do not arrive.
const LOST: u64 = 15;
/// Of a hundred requests of a regular client, those that go where the last one went.
const SAME_NODE: u64 = 85;
/// How long a client waits for events, at most.
const WAIT: Duration = Duration::from_secs(2);

/// How a client tells that an answer has arrived.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    /// By the answer's number: CometD with the ack extension.
    Confirms,
    /// By a request that waits: CometD without it.
    Plain,
    /// By a request with a higher number: Faye with `halley-numbered`.
    Numbered,
    /// By a request with another number: Faye without it. None of its requests arrives late.
    Repeats,
}

impl Kind {
    /// Whether it sends a request again, under its number, until it has an answer.
    fn repeats(self) -> bool {
        matches!(self, Self::Numbered | Self::Repeats)
    }
}

/// One client's whole life, until it has seen everything.
pub(crate) async fn run(broker: Rc<Broker>, number: u64) -> Result<(), String> {
    let rng = SeededRng::new(broker.plan.seed ^ (0x7365_7373 + number));
    let habits = match number {
        1 | 3 => (Kind::Plain, number == 3),
        4 => (Kind::Numbered, rng.chance(50)),
        5 => (Kind::Repeats, rng.chance(50)),
        _ => (Kind::Confirms, number % 3 == 2),
    };
    let mut client = Client::begin(Rc::clone(&broker), rng, habits).await;
    if client.kind == Kind::Numbered {
        client.give_up_first().await;
    }
    while !broker.silence.is_over() {
        let is_short = client.kind == Kind::Numbered && client.rng.chance(SHORT);
        let wait = if is_short {
            client.rng.millis(10, 300)
        } else {
            WAIT
        };
        let was_in_vain = client.ask(wait).await?;
        if was_in_vain && client.kind == Kind::Numbered && client.rng.chance(COPIED) {
            client.let_copy_arrive().await;
        }
        client.pause().await;
    }
    if client.kind == Kind::Numbered {
        // Its cohort would keep a short wait.
        client.member = None;
        client.late.end().await;
    }
    // Faults are over, and nothing more is published: everything comes.
    while !client.ask(2 * WAIT).await? || client.failed {}
    client.member = None;
    client.has_all().await
}

struct Client {
    broker: Rc<Broker>,
    rng: SeededRng,
    name: Name,
    interests: Vec<Interest>,
    /// Most of an answer.
    items: usize,
    kind: Kind,
    /// It keeps its connection; and the node at which it is a cohort's member.
    is_regular: bool,
    member: Option<(Role, Cohort<()>)>,
    shown: i64,
    requests: u64,
    /// The request that Faye's client repeats until it has an answer.
    unanswered: Option<Asked>,
    late: Late,
    /// The last answer did not arrive.
    failed: bool,
    /// It has waited, and had an answer.
    has_waited: bool,
    heard: Heard,
}

impl Client {
    async fn begin(broker: Rc<Broker>, rng: SeededRng, (kind, is_regular): (Kind, bool)) -> Self {
        // All of a run read the same, so that some wait together.
        let common = SeededRng::new(broker.plan.seed ^ 0x7265_6164);
        let pattern = ["/**", "/c0/*", "/c1/*"][common.place(3)];
        let pattern = ChannelPattern::parse(pattern).expect("valid");
        let channel = publishers::channel(common.below(broker.plan.channels));
        let interests = vec![Interest::Pattern(pattern), Interest::Channel(channel)];
        let name = open(&broker, &rng, kind, &interests).await;
        Self {
            broker,
            rng,
            name,
            interests,
            items: common.between(1, 20) as usize,
            kind,
            is_regular,
            member: None,
            shown: 0,
            requests: 0,
            unanswered: None,
            late: Late::default(),
            failed: true,
            has_waited: false,
            heard: Heard::default(),
        }
    }

    fn who(&self) -> &'static str {
        match (self.is_regular, self.kind) {
            (false, Kind::Confirms) => "a session that confirms",
            (false, Kind::Plain) => "a session",
            (false, Kind::Numbered) => "a numbered session",
            (false, Kind::Repeats) => "a session that repeats",
            (true, Kind::Confirms) => "a regular session that confirms",
            (true, Kind::Plain) => "a regular session",
            (true, Kind::Numbered) => "a regular numbered session",
            (true, Kind::Repeats) => "a regular session that repeats",
        }
    }

    /// Faye connects before it subscribes. That request is late; its repeat was answered while the log had nothing of the session.
    async fn give_up_first(&mut self) {
        let asked = Asked {
            wait: WAIT,
            holds: true,
            ..self.next_request(WAIT)
        };
        self.unanswered = None;
        self.late.send(&self.broker, &self.rng, asked);
        tokio::time::sleep(self.rng.millis(0, 1_000)).await;
    }

    /// A copy of the last request arrives. Nobody reads its answer.
    async fn let_copy_arrive(&mut self) {
        self.requests -= 1;
        let asked = Asked {
            wait: WAIT,
            holds: true,
            ..self.next_request(WAIT)
        };
        (self.unanswered, self.member) = (None, None);
        if let Some(role) = self.broker.pick(&self.rng) {
            let answered = served(&role, None, asked).await;
            self.broker.trace.say(
                format_args!("the copy of request {} of a session", self.requests),
                format_args!("asks {}: {}", role.node, outcome(answered.as_ref())),
            );
        }
    }

    /// Between two requests; nothing is kept of a node that goes meanwhile.
    async fn pause(&mut self) {
        let pause = tokio::time::sleep(self.rng.millis(0, 200));
        let Some((role, _)) = &self.member else {
            return pause.await;
        };
        tokio::select! {
            biased;
            () = role.process.gone() => self.member = None,
            () = pause => {}
        }
    }

    /// Asks for events once; whether none came although it waited for them.
    async fn ask(&mut self, wait: Duration) -> Result<bool, String> {
        let member = self.member.take().filter(|_| self.rng.chance(SAME_NODE));
        let (role, mut cohort) = member.unzip();
        let Some(role) = role.or_else(|| self.broker.pick(&self.rng)) else {
            tokio::time::sleep(Duration::from_millis(100)).await;
            return Ok(false);
        };
        let is_repeat = self.unanswered.is_some();
        let asked = self.next_request(wait);
        let wait = asked.wait;
        if self.kind == Kind::Numbered && !self.broker.calm() && self.rng.chance(LATE) {
            self.late.send(&self.broker, &self.rng, asked);
            return Ok(false);
        }
        let answered = served(&role, self.is_regular.then_some(&mut cohort), asked).await;
        let cohort = cohort.filter(|_| answered.is_some());
        self.member = cohort.map(|cohort| (role.clone(), cohort));
        let is_lost = !self.broker.calm() && self.rng.chance(LOST);
        let (node, told) = (role.node, outcome(answered.as_ref()));
        let what = format_args!(
            "asks {node} by request {} for what follows {} within {wait:?}: {told}{}",
            self.requests,
            self.shown,
            if is_lost { ", which is lost" } else { "" }
        );
        self.broker.trace.say(format_args!("{}", self.who()), what);
        match answered {
            Some(Err(Refused::Unknown)) => return Err(format!("{} is over", self.who())),
            Some(Ok(answered)) if !is_lost => {
                (self.failed, self.unanswered) = (false, None);
                self.has_waited |= !wait.is_zero();
                self.shown = answered.number.unwrap_or_default();
                let is_quiet = answered.given.is_empty() && !wait.is_zero() && !is_repeat;
                self.take(&answered)?;
                return Ok(is_quiet);
            }
            _ => self.failed = true,
        }
        if self.kind == Kind::Plain && !self.has_waited {
            // Before it has ever waited it cannot say that an answer did not arrive: it begins anew.
            let (rng, habits) = (
                SeededRng::new(self.rng.next_u64()),
                (self.kind, self.is_regular),
            );
            self.member = None;
            *self = Self::begin(Rc::clone(&self.broker), rng, habits).await;
        }
        Ok(false)
    }

    fn next_request(&mut self, wait: Duration) -> Asked {
        if let Some(unanswered) = &self.unanswered {
            return unanswered.clone();
        }
        self.requests += 1;
        let is_numbered = self.kind == Kind::Numbered;
        // After a failure clients do not want to wait.
        let waits_not = self.failed || (is_numbered && self.rng.chance(NOT_WAITING));
        let wait = if waits_not { Duration::ZERO } else { wait };
        let asked = Asked {
            name: self.name,
            request: self.requests.to_string(),
            shown: self.shown,
            wait,
            is_alone: true,
            holds: !wait.is_zero(),
            client: ClientAddress::UNKNOWN,
            budget: Budget {
                items: self.items,
                bytes: 10_000,
                scanned: 1_000,
            },
        };
        self.unanswered = self.kind.repeats().then(|| asked.clone());
        asked
    }

    fn take(&mut self, answered: &Answered) -> Result<(), String> {
        let may_repeat = answered.again && !self.kind.repeats();
        for delivery in answered.given.iter() {
            let taken = self.heard.take(delivery, may_repeat);
            taken.map_err(|wrong| format!("{} {wrong}", self.who()))?;
        }
        Ok(())
    }

    /// Whether it has heard of the first and the newest event since its subscription, of every channel that it reads.
    async fn has_all(&self) -> Result<(), String> {
        let Some(log) = self.broker.nodes.iter().find_map(|node| node.log()) else {
            return Ok(());
        };
        let (who, shards) = (self.who(), self.broker.plan.shards);
        let reads = |channel: &ChannelName| self.interests.iter().any(|one| one.matches(channel));
        if let Some(channel) = self.heard.last.keys().find(|channel| !reads(channel)) {
            return Err(format!("{who} got {channel}"));
        }
        let starts = self.starts(log.as_ref()).await;
        let channels = (0..self.broker.plan.channels).map(publishers::channel);
        for channel in channels.filter(reads) {
            let shard = shards.shard_of(channel.hash64());
            let start = starts.get(usize::from(shard.get()));
            if let Some(first) = self.heard.first.get(&channel)
                && let Some(before) = self
                    .broker
                    .stored
                    .borrow()
                    .get(&(channel.clone(), first - 1))
                && start.is_some_and(|start| before > start)
            {
                return Err(format!("{who} heard {channel} only from {first} on"));
            }
            let at_least = log.barrier(shard, WAIT).await.unwrap_or(Revision::ZERO);
            let all = readers::history(log.as_ref(), shard, &channel, at_least, WAIT).await;
            let all = all.ok().flatten().unwrap_or_default();
            let Some(newest) = all.into_iter().rev().find_map(|item| match item {
                halley_shard::Item::Event(event) => Some(event),
                halley_shard::Item::Gap(_) => None,
            }) else {
                continue;
            };
            let is_new = start.is_some_and(|start| newest.revision() > *start);
            let newest = newest.offset().get();
            match self.heard.last.get(&channel) {
                Some(heard) if newest > *heard => {
                    return Err(format!("{who} heard {channel} up to {heard}, not {newest}"));
                }
                None if is_new && !self.heard.has_open_gap(&channel) => {
                    return Err(format!("{who} heard nothing of {channel}, not {newest}"));
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Behind what its subscriptions begin in each shard; nothing where that cannot be read.
    async fn starts(&self, log: &dyn ShardLog) -> Vec<Revision> {
        let shard = self.broker.plan.shards.shard_of(self.name.id.hash64());
        let at_least = log.barrier(shard, WAIT).await.unwrap_or(Revision::ZERO);
        let query = ReadQuery::Session(self.name.id);
        let Ok(ReadAnswer::Session {
            session: Some(session),
            ..
        }) = log.read(shard, query, at_least, WAIT).await
        else {
            return Vec::new();
        };
        let last = session.subscriptions.last();
        last.map(|one| one.starts.clone()).unwrap_or_default()
    }
}

/// What a node answers, by a `cohort` to a client that keeps its connection; nothing where it goes first.
async fn served(
    role: &Role,
    cohort: Option<&mut Option<Cohort<()>>>,
    asked: Asked,
) -> Option<Result<Answered, Refused>> {
    let asking = Box::pin(async {
        match cohort {
            Some(cohort) => regular::connect(&role.sessions, cohort, asked).await,
            None => role.sessions.connect(asked).await,
        }
    });
    tokio::select! {
        biased;
        () = role.process.gone() => None,
        answered = role.process.does(asking) => Some(answered),
    }
}

/// That, for the trace.
fn outcome(answered: Option<&Result<Answered, Refused>>) -> String {
    match answered {
        None => "nothing: it went".to_owned(),
        Some(Err(refused)) => refused.to_string(),
        Some(Ok(answered)) => {
            let marked = if answered.again { " again" } else { "" };
            format!("{}{marked} up to {:?}", told(answered), answered.number)
        }
    }
}

/// What came, in few words.
fn told(answered: &Answered) -> String {
    let word = |delivery: &Delivery| match delivery {
        Delivery::Event { event, .. } => {
            let event = event.event();
            format!(
                "{} {}@{}",
                event.channel(),
                event.offset(),
                event.revision()
            )
        }
        Delivery::Gap { gap, .. } => format!("{gap:?}"),
    };
    let words: Vec<_> = answered.given.iter().map(word).collect();
    words.join(", ")
}

/// Opens a session that reads `interests`, with patience.
async fn open(broker: &Broker, rng: &SeededRng, kind: Kind, interests: &[Interest]) -> Name {
    loop {
        if let Some(role) = broker.pick(rng)
            && let Some(name) = opened(&role, kind, interests).await
        {
            return name;
        }
        tokio::time::sleep(rng.millis(50, 300)).await;
    }
}

async fn opened(role: &Role, kind: Kind, interests: &[Interest]) -> Option<Name> {
    let habits = Habits {
        acks: kind == Kind::Confirms,
        ..Habits::default()
    };
    let opening = async {
        let name = match kind {
            Kind::Numbered => role.sessions.open_numbered(habits).await,
            Kind::Confirms | Kind::Plain | Kind::Repeats => role.sessions.open(habits).await,
        };
        let name = role.sessions.find(&name.ok()?).await.ok()?;
        let subscribed = role.sessions.subscribe(&name, interests.to_vec()).await;
        subscribed.ok().map(|()| name)
    };
    tokio::select! {
        biased;
        () = role.process.gone() => None,
        opened = role.process.does(opening) => opened,
    }
}
