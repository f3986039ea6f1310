//! Subscribers: each carries one cursor between all replicas and the edge, reads a little, lingers, leaves, comes
//! back.
//!
//! Invariant: a cursor outlives whoever gave it out.

mod calm;
mod choosing;
mod reading;

use std::{
    cell::{Cell, RefCell},
    collections::BTreeMap,
    rc::Rc,
};

use halley_checker::history::{self, End, Session};
use halley_env::Rng as _;
use halley_hub::{Delivery, EndReason, SubscribeError, SubscribeRequest};
use halley_shard::{
    Budget, ChannelName, ChannelPattern, ClientAddress, Gap, Interest, Retained as _, Since,
};
use tokio::time::Instant;

pub(crate) use calm::late;
use reading::Reading;

use crate::{broker::Broker, node::Role, plan::Plan, publishers, seeded::SeededRng};

/// Of a hundred answers, those after which a subscriber leaves though there may be more.
const LEAVES_MIDWAY: u64 = 10;
/// The same of one that hops.
const HOPS: u64 = 50;

/// One subscriber's whole life; `Ok` when it saw everything, in order, or was told.
pub(crate) async fn run(broker: Rc<Broker>, index: u64) -> Result<(), String> {
    let mut life = Life::new(broker, index);
    let mut open = None;
    while open.is_none() && !life.broker.calm() {
        if let Some(role) = life.choose().await {
            open = life.visit(&role).await?;
        }
        let hops = life.hops && life.midway;
        if open.is_none() && !hops {
            tokio::time::sleep(life.rng.millis(0, 300)).await;
            if life.hops && life.rng.chance(30) {
                // So long that what it comes back for is being trimmed.
                tokio::time::sleep(life.rng.millis(300, 2_000)).await;
            }
        }
    }
    // Faults are over: everything must come, through whomever, without coming back for it. But whoever waits at an edge
    // without upstream, or at a replica that is cut off, is sent on after 10 s, and the storm may have had most of them.
    let mut excused = open.is_some();
    let mut stay = match open {
        Some(stay) => stay,
        None => life.settle().await?,
    };
    loop {
        let mut end = life.wait(&mut stay).await?;
        if end.is_none() {
            end = life.finish(&mut stay).await?;
        }
        let Some(end) = end else { return Ok(()) };
        life.say(&format!("is sent on by node {}: {end:?}", stay.role.node));
        let has_waited = matches!(end, EndReason::Behind | EndReason::NoLeader);
        if !has_waited || !std::mem::take(&mut excused) {
            return Err(format!("{} ended in calm: {end:?}", life.name));
        }
        life.leave(stay.session, &mut stay.subscription, End::Ended)?;
        stay = life.settle().await?;
    }
}

/// The channels that any of the plan's subscribers has asked for.
pub(crate) fn heard_channels(plan: &Plan) -> Vec<ChannelName> {
    let interests = (0..plan.subscribers).flat_map(|index| born(plan, index).2);
    let interests: Vec<_> = interests.collect();
    let channels = (0..plan.channels).map(publishers::channel);
    channels
        .filter(|channel| interests.iter().any(|interest| interest.matches(channel)))
        .collect()
}

/// Whether a subscriber reads through streams.
fn is_streamed(plan: &Plan, index: u64) -> bool {
    let rng = SeededRng::new(plan.seed ^ (0x6279_7465 + index));
    rng.chance(plan.streamed_percent)
}

/// A subscriber's generator, where it begins, and what it asks for.
fn born(plan: &Plan, index: u64) -> (SeededRng, Since, Vec<Interest>) {
    let rng = SeededRng::new(plan.seed ^ (0x7375_6200 + index));
    let since = if rng.chance(60) {
        Since::Earliest
    } else {
        Since::Latest
    };
    let interests = interests(&rng, plan.channels);
    // Those who read through streams share two selections, so that they meet.
    match index % 2 {
        leader if leader != index && is_streamed(plan, index) => (rng, since, born(plan, leader).2),
        _ => (rng, since, interests),
    }
}

/// An open session.
struct Stay {
    role: Role,
    session: Session,
    subscription: Reading,
}

struct Life {
    broker: Rc<Broker>,
    rng: SeededRng,
    index: u64,
    name: String,
    interests: Vec<Interest>,
    since: Since,
    /// Whether it left while there was more to read.
    midway: bool,
    /// It leaves after as little as it can, and goes on at once at the copy that is the least ahead of it.
    hops: bool,
    /// It reads through streams of its nodes.
    streamed: bool,
    /// Up to where everything of a channel came or was told to be gone.
    heard: RefCell<BTreeMap<ChannelName, u64>>,
    /// It was told that nothing is known of a pattern.
    vague: Cell<bool>,
}

/// One to three channels, sometimes a pattern beside or instead of them.
fn interests(rng: &SeededRng, channels: u64) -> Vec<Interest> {
    let pattern = |text: &str| Interest::Pattern(ChannelPattern::parse(text).expect("valid"));
    let mut interests = Vec::new();
    if rng.chance(40) {
        interests.push(pattern(
            ["/**", "/c0/*", "/c1/*", "/c2/**"][rng.below(4) as usize],
        ));
    }
    if interests.is_empty() || rng.chance(30) {
        let count = rng.between(1, 3);
        interests.extend(
            (0..count).map(|_| Interest::Channel(publishers::channel(rng.below(channels)))),
        );
    }
    interests
}

impl Life {
    fn new(broker: Rc<Broker>, index: u64) -> Self {
        let (rng, since, interests) = born(&broker.plan, index);
        let hops = rng.chance(30);
        Self {
            hops,
            streamed: is_streamed(&broker.plan, index),
            interests,
            since,
            index,
            name: format!("s{index}"),
            midway: false,
            heard: RefCell::default(),
            vague: Cell::new(false),
            broker,
            rng,
        }
    }

    fn budget(&self) -> Budget {
        Budget {
            items: self.rng.between(1, if self.hops { 2 } else { 12 }) as usize,
            bytes: self.rng.between(1, 4_000) as usize,
            scanned: self.rng.between(1, 100) as usize,
        }
    }

    /// Opens a subscription with the cursor in hand.
    async fn open(&mut self, role: &Role) -> (Session, Result<Reading, Option<SubscribeError>>) {
        let request = SubscribeRequest {
            interests: self.interests.clone(),
            since: self.since.clone(),
            tell_foreign: false,
            client: ClientAddress::UNKNOWN,
            unreadable: false,
        };
        let since = match &self.since {
            Since::Earliest => history::Since::Earliest,
            Since::Cursor(_) => history::Since::Resume,
            _ => history::Since::Latest,
        };
        let recorder = &self.broker.recorder;
        let session = recorder.opens(self.index, role.node, since, &self.interests);
        let opened = tokio::select! {
            biased;
            () = role.process.gone() => Err(None),
            opened = self.subscribe(role, request) => opened.map_err(Some),
        };
        if opened.is_ok() {
            recorder.placed(session);
        }
        (session, opened)
    }

    async fn subscribe(
        &self,
        role: &Role,
        request: SubscribeRequest,
    ) -> Result<Reading, SubscribeError> {
        let opening = role.process.does(role.hub.subscribe(request));
        if !self.streamed {
            return Ok(Reading::Direct(Box::new(opening.await?)));
        }
        let room = match self.rng.chance(25) {
            true => self.rng.between(8, 200),
            false => self.rng.between(300, 6_000),
        };
        let streams = self.broker.streams(role);
        let mut stream = streams.serve(&self.name, opening.await?, room as usize);
        match stream.opens().await {
            true => Ok(Reading::Streamed(Box::new(stream))),
            false => Err(SubscribeError::NotReady),
        }
    }

    /// Opens a subscription with the cursor in hand, reads for a while, takes the cursor away; the open session if
    /// calm came meanwhile.
    async fn visit(&mut self, role: &Role) -> Result<Option<Stay>, String> {
        let (session, opened) = self.open(role).await;
        let mut subscription = match opened {
            Ok(subscription) => subscription,
            Err(error) => {
                self.say(&format!("not subscribed: {error:?}"));
                self.broker
                    .recorder
                    .closes(session, refused(error.as_ref()));
                return Ok(None);
            }
        };
        let Some(end) = self.read(role, session, &mut subscription).await else {
            let role = role.clone();
            return Ok(Some(Stay {
                role,
                session,
                subscription,
            }));
        };
        self.leave(session, &mut subscription, end)?;
        Ok(None)
    }

    /// Takes the cursor away, as text.
    fn leave(
        &mut self,
        session: Session,
        subscription: &mut Reading,
        end: End,
    ) -> Result<(), String> {
        self.broker.recorder.closes(session, end);
        let text = halley_wire::cursor::format(&subscription.cursor());
        let cursor = halley_wire::cursor::parse(&text).map_err(|error| error.to_string())?;
        self.say(&format!("leaves with {text}"));
        self.since = Since::Cursor(cursor);
        Ok(())
    }

    /// Reads for a while; `None` when calm came meanwhile, and the session is open.
    async fn read(
        &mut self,
        role: &Role,
        session: Session,
        subscription: &mut Reading,
    ) -> Option<End> {
        self.midway = false;
        if self.rng.chance(25) {
            return self.look_away(role, session, subscription).await;
        }
        let stay = Instant::now() + self.rng.millis(0, 1_500);
        loop {
            let budget = self.budget();
            let next = tokio::select! {
                biased;
                () = role.process.gone() => {
                    self.say("is cut off");
                    return Some(End::Broken);
                }
                () = self.broker.silence.beginning() => return None,
                next = tokio::time::timeout_at(stay, role.process.does(subscription.next(budget))) => next,
            };
            match next {
                Ok(Ok(deliveries)) => self.take(session, deliveries),
                Ok(Err(EndReason::CursorAhead)) => return Some(End::CursorAhead),
                Ok(Err(end)) => {
                    self.say(&format!("ended: {end:?}"));
                    return Some(End::Ended);
                }
                Err(_) => return Some(End::Left),
            }
            let leaves = if self.hops { HOPS } else { LEAVES_MIDWAY };
            if self.rng.chance(leaves) {
                self.midway = true;
                return Some(End::Left);
            }
            // A slow reader, now and then.
            if !self.hops && self.rng.chance(20) {
                tokio::time::sleep(self.rng.millis(0, 800)).await;
            }
        }
    }

    /// Reads, does something else, and waits: what came meanwhile must not be waited for in vain.
    async fn look_away(
        &mut self,
        role: &Role,
        session: Session,
        subscription: &mut Reading,
    ) -> Option<End> {
        for _ in 0..self.rng.between(2, 12) {
            let stopped = role.process.stopped_times();
            let mut quiet = false;
            while !quiet {
                let taken = role
                    .process
                    .does(async { subscription.take(self.budget()) });
                match taken.await {
                    Ok(taken) => {
                        quiet = taken.is_empty();
                        self.take(session, taken);
                    }
                    Err(EndReason::CursorAhead) => return Some(End::CursorAhead),
                    Err(_) => return Some(End::Ended),
                }
            }
            tokio::time::sleep(self.rng.millis(0, 50)).await;
            if self.broker.calm() {
                return None;
            }
            let waiting = role.process.does(subscription.ready());
            let waiting = tokio::time::timeout(self.rng.millis(100, 3_000), waiting);
            let woken = tokio::select! {
                biased;
                () = role.process.gone() => return Some(End::Broken),
                () = self.broker.silence.beginning() => return None,
                woken = waiting => woken.is_ok(),
            };
            // Who was stopped since, or still is, could wake nobody.
            if woken || stopped != role.process.stopped_times() {
                continue;
            }
            // No time has passed since it was not woken.
            if let Ok(taken) = subscription.take(self.budget()) {
                if !taken.is_empty() {
                    let what = format!("{} was not woken for {} items", self.name, taken.len());
                    self.broker.recorder.breach(what);
                }
                self.take(session, taken);
            }
        }
        Some(End::Left)
    }

    fn take(&self, session: Session, deliveries: Vec<Delivery>) {
        let (recorder, trace) = (&self.broker.recorder, &self.broker.trace);
        let who = format_args!("{}", self.name);
        for delivery in deliveries {
            match delivery {
                Delivery::Event { event, .. } => {
                    let event = event.event();
                    recorder.event(session, event);
                    let data = String::from_utf8_lossy(event.data());
                    let (channel, offset) = (event.channel(), event.offset());
                    self.hears(channel, offset.get());
                    trace.say(who, format_args!("{channel} {offset} = {data}"));
                }
                Delivery::Gap { gap, .. } => {
                    recorder.gap(session, &gap);
                    self.is_told(&gap);
                    let (subject, reason, next) = (&gap.subject, gap.reason, gap.next);
                    trace.say(who, format_args!("gap {subject:?} {reason:?} {next:?}"));
                }
            }
        }
    }

    fn hears(&self, channel: &ChannelName, through: u64) {
        let mut heard = self.heard.borrow_mut();
        let highest = heard.entry(channel.clone()).or_default();
        *highest = through.max(*highest);
    }

    fn is_told(&self, gap: &Gap) {
        match &gap.subject {
            Interest::Channel(name) => {
                let gone = gap.next.map_or(u64::MAX, |next| next.get() - 1);
                self.hears(name, gone);
            }
            Interest::Pattern(_) => self.vague.set(true),
        }
    }

    fn say(&self, what: &str) {
        self.broker
            .trace
            .say(format_args!("{}", self.name), format_args!("{what}"));
    }
}

/// How a session ends that was never opened; without an error its node went.
fn refused(error: Option<&SubscribeError>) -> End {
    match error {
        None => End::Broken,
        Some(SubscribeError::CursorForeign | SubscribeError::CursorInvalid(_)) => {
            End::CursorRefused
        }
        Some(SubscribeError::NotReady | SubscribeError::Draining | SubscribeError::Exceeded(_)) => {
            End::Ended
        }
    }
}
