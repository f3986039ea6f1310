//! Clients that can hold no cursor: they have a session, and ask a replica or an edge for its events, each time another one, or
//! mostly the same.
//!
//! Invariant: of each channel every event comes once and in order, or its loss is told; a client that confirms nothing may
//! be given one again, marked. No session ends by itself.

use std::{collections::BTreeMap, rc::Rc, time::Duration};

use halley_env::Rng as _;
use halley_hub::Delivery;
use halley_log::{ReadAnswer, ReadQuery, ShardLog};
use halley_session::{Answered, Asked, Cohort, Habits, Name, Refused};
use halley_shard::{
    Budget, ChannelName, ChannelPattern, ClientAddress, Interest, Retained as _, Revision,
};

use crate::{broker::Broker, node::Role, publishers, readers, regular, seeded::SeededRng};

/// Of a hundred answers, those that do not arrive.
const LOST: u64 = 15;
/// Of a hundred requests of a regular client, those that go where the last one went.
const SAME_NODE: u64 = 85;
/// How long a client waits for events, at most.
const WAIT: Duration = Duration::from_secs(2);

/// One client's whole life, until it has seen everything.
pub(crate) async fn run(broker: Rc<Broker>, number: u64) -> Result<(), String> {
    let confirms = number.is_multiple_of(2);
    let rng = SeededRng::new(broker.plan.seed ^ (0x7365_7373 + number));
    let mut client = Client::begin(Rc::clone(&broker), rng, (confirms, number >= 2)).await;
    while !broker.silence.is_over() {
        client.ask(WAIT).await?;
        client.pause().await;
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
    confirms: bool,
    /// It keeps its connection; and the node at which it is a cohort's member.
    is_regular: bool,
    member: Option<(Role, Cohort<()>)>,
    shown: i64,
    requests: u64,
    /// The last answer did not arrive.
    failed: bool,
    /// It has waited, and had an answer.
    has_waited: bool,
    /// The newest event of each channel, or what was told to be gone.
    heard: BTreeMap<ChannelName, u64>,
    /// It was told of a gap whose end is not known.
    has_open_gap: bool,
}

impl Client {
    async fn begin(
        broker: Rc<Broker>,
        rng: SeededRng,
        (confirms, is_regular): (bool, bool),
    ) -> Self {
        // All of a run read the same, so that some wait together.
        let common = SeededRng::new(broker.plan.seed ^ 0x7265_6164);
        let pattern = ["/**", "/c0/*", "/c1/*"][common.place(3)];
        let pattern = ChannelPattern::parse(pattern).expect("valid");
        let channel = publishers::channel(common.below(broker.plan.channels));
        let interests = vec![Interest::Pattern(pattern), Interest::Channel(channel)];
        let name = open(&broker, &rng, confirms, &interests).await;
        Self {
            broker,
            rng,
            name,
            interests,
            items: common.between(1, 20) as usize,
            confirms,
            is_regular,
            member: None,
            shown: 0,
            requests: 0,
            failed: true,
            has_waited: false,
            heard: BTreeMap::new(),
            has_open_gap: false,
        }
    }

    fn who(&self) -> &'static str {
        match (self.is_regular, self.confirms) {
            (false, true) => "a session that confirms",
            (false, false) => "a session",
            (true, true) => "a regular session that confirms",
            (true, false) => "a regular session",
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
        let (role, cohort) = member.unzip();
        let Some(role) = role.or_else(|| self.broker.pick(&self.rng)) else {
            tokio::time::sleep(Duration::from_millis(100)).await;
            return Ok(false);
        };
        self.requests += 1;
        // After a failure clients do not want to wait.
        let wait = if self.failed { Duration::ZERO } else { wait };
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
        let answered = self.connect(&role, cohort, asked).await;
        let is_lost = !self.broker.calm() && self.rng.chance(LOST);
        let node = role.node;
        let told = match &answered {
            None => "nothing: it went".to_owned(),
            Some(Err(refused)) => refused.to_string(),
            Some(Ok(answered)) => {
                let marked = if answered.again { " again" } else { "" };
                format!("{}{marked} up to {:?}", told(answered), answered.number)
            }
        };
        let what = format_args!(
            "asks {node} for what follows {} within {wait:?}: {told}{}",
            self.shown,
            if is_lost { ", which is lost" } else { "" }
        );
        self.broker.trace.say(format_args!("{}", self.who()), what);
        match answered {
            Some(Err(Refused::Unknown)) => return Err(format!("{} is over", self.who())),
            Some(Ok(answered)) if !is_lost => {
                self.failed = false;
                self.has_waited |= !wait.is_zero();
                self.shown = answered.number.unwrap_or_default();
                let is_quiet = answered.given.is_empty() && !wait.is_zero();
                self.take(&answered)?;
                return Ok(is_quiet);
            }
            _ => self.failed = true,
        }
        if !self.confirms && !self.has_waited {
            // Before it has ever waited it cannot say that an answer did not arrive: it begins anew.
            let (rng, habits) = (
                SeededRng::new(self.rng.next_u64()),
                (false, self.is_regular),
            );
            self.member = None;
            *self = Self::begin(Rc::clone(&self.broker), rng, habits).await;
        }
        Ok(false)
    }

    /// What a node answers; nothing where it goes first.
    async fn connect(
        &mut self,
        role: &Role,
        mut cohort: Option<Cohort<()>>,
        asked: Asked,
    ) -> Option<Result<Answered, Refused>> {
        let asking = Box::pin(async {
            match self.is_regular {
                true => regular::connect(&role.sessions, &mut cohort, asked).await,
                false => role.sessions.connect(asked).await,
            }
        });
        let answered = tokio::select! {
            biased;
            () = role.process.gone() => return None,
            answered = role.process.does(asking) => answered,
        };
        self.member = cohort.map(|cohort| (role.clone(), cohort));
        Some(answered)
    }

    fn take(&mut self, answered: &Answered) -> Result<(), String> {
        for delivery in answered.given.iter() {
            match delivery {
                Delivery::Event { event, .. } => {
                    let event = event.event();
                    let (channel, offset) = (event.channel(), event.offset().get());
                    let last = self.heard.get(channel).copied();
                    if answered.again && last.is_some_and(|last| offset <= last) {
                        continue;
                    }
                    if last.is_some_and(|last| offset != last + 1) {
                        let who = self.who();
                        let last = last.unwrap_or_default();
                        return Err(format!("{who} got {channel} {offset} after {last}"));
                    }
                    self.heard.insert(channel.clone(), offset);
                }
                Delivery::Gap { gap, .. } => match (&gap.subject, gap.next) {
                    (Interest::Channel(name), Some(next)) => {
                        let gone = next.get() - 1;
                        let heard = self.heard.entry(name.clone()).or_insert(gone);
                        *heard = gone.max(*heard);
                    }
                    (subject, _) => {
                        self.heard.retain(|channel, _| match subject {
                            Interest::Channel(name) => name != channel,
                            Interest::Pattern(_) => false,
                        });
                        self.has_open_gap = true;
                    }
                },
            }
        }
        Ok(())
    }

    /// Whether it has heard of the newest event of every channel that it reads, unless that is older than its subscription.
    async fn has_all(&self) -> Result<(), String> {
        let Some(log) = self.broker.nodes.iter().find_map(|node| node.log()) else {
            return Ok(());
        };
        let (who, shards) = (self.who(), self.broker.plan.shards);
        let reads = |channel: &ChannelName| self.interests.iter().any(|one| one.matches(channel));
        if let Some(channel) = self.heard.keys().find(|channel| !reads(channel)) {
            return Err(format!("{who} got {channel}"));
        }
        let starts = self.starts(log.as_ref()).await;
        let channels = (0..self.broker.plan.channels).map(publishers::channel);
        for channel in channels.filter(reads) {
            let shard = shards.shard_of(channel.hash64());
            let at_least = log.barrier(shard, WAIT).await.unwrap_or(Revision::ZERO);
            let all = readers::history(log.as_ref(), shard, &channel, at_least, WAIT).await;
            let all = all.ok().flatten().unwrap_or_default();
            let Some(newest) = all.into_iter().rev().find_map(|item| match item {
                halley_shard::Item::Event(event) => Some(event),
                halley_shard::Item::Gap(_) => None,
            }) else {
                continue;
            };
            let start = starts.get(usize::from(shard.get()));
            let is_new = start.is_some_and(|start| newest.revision() > *start);
            let newest = newest.offset().get();
            match self.heard.get(&channel) {
                Some(heard) if newest > *heard => {
                    return Err(format!("{who} heard {channel} up to {heard}, not {newest}"));
                }
                None if is_new && !self.has_open_gap => {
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
async fn open(broker: &Broker, rng: &SeededRng, confirms: bool, interests: &[Interest]) -> Name {
    loop {
        if let Some(role) = broker.pick(rng)
            && let Some(name) = opened(&role, confirms, interests).await
        {
            return name;
        }
        tokio::time::sleep(rng.millis(50, 300)).await;
    }
}

async fn opened(role: &Role, confirms: bool, interests: &[Interest]) -> Option<Name> {
    let habits = Habits {
        acks: confirms,
        ..Habits::default()
    };
    let opening = async {
        let name = role.sessions.open(habits).await.ok()?;
        let name = role.sessions.find(&name).await.ok()?;
        let subscribed = role.sessions.subscribe(&name, interests.to_vec()).await;
        subscribed.ok().map(|()| name)
    };
    tokio::select! {
        biased;
        () = role.process.gone() => None,
        opened = role.process.does(opening) => opened,
    }
}
