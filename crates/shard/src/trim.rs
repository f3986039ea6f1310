//! Retention: by count and bytes of a channel, by bytes of the shard, by age.

use std::{collections::BTreeMap, sync::Arc};

use crate::{
    Change, ChannelName, Event, Floor, Retention, Revision, Settings, Shard, Time, Window, limits,
    state::News,
};

/// Events that one tick may look at, whether they go or stay.
const LOOKED_AT_PER_TICK_MAX: usize = 100_000;

/// What was old for so long should be gone, in milliseconds.
const LAG_MS: u64 = 1_000;

/// How far each rule with an age has looked: every event is looked at once per rule.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Expiry(pub(crate) Vec<Scan>);

/// One rule's progress.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Scan {
    /// The rule's place among the settings; `None` is the default.
    pub(crate) rule: Option<usize>,
    pub(crate) age_max_ms: u64,
    /// Everything up to here has been looked at.
    pub(crate) through: Revision,
}

impl Expiry {
    /// Nothing looked at yet.
    pub(crate) fn new(settings: &Settings) -> Self {
        let rules = settings.rules.iter().enumerate();
        let rules = rules.map(|(index, rule)| (Some(index), rule.retention));
        let all = rules.chain([(None, settings.retention)]);
        let scans = all.filter_map(|(rule, retention)| {
            let age_max_ms = retention.age_max_ms?;
            Some(Scan {
                rule,
                age_max_ms,
                through: Revision::ZERO,
            })
        });
        Self(scans.collect())
    }
}

impl Shard {
    /// Whether a `Tick` stamped `running`, in running time, would change anything.
    #[must_use]
    pub fn is_due(&self, running: Time) -> bool {
        let now = self.told(self.time.max(running));
        let aged = self.expiry.0.iter().any(|scan| {
            let next = self.windows.events_after(scan.through).next();
            next.is_some_and(|event| is_past(event.time(), scan.age_max_ms, now))
        });
        let passed_ms = running.get().saturating_sub(self.time.get());
        let sessions = self.sessions.is_due(passed_ms);
        aged || sessions || self.keys.is_due(now) || self.producers.is_due(now)
    }

    /// Whether something is still there that was old a second ago: one `Tick` lets go of so much only.
    #[must_use]
    pub fn lags(&self) -> bool {
        let then = Time::new(self.now().get().saturating_sub(LAG_MS));
        let aged = self.expiry.0.iter().any(|scan| {
            let next = self.windows.events_after(scan.through).next();
            next.is_some_and(|event| is_past(event.time(), scan.age_max_ms, then))
        });
        aged || self.keys.is_due(then)
    }

    /// Whether there is anything that time alone will make old.
    #[must_use]
    pub fn ages(&self) -> bool {
        let events = || self.windows.oldest().is_some() && !self.expiry.0.is_empty();
        self.keys.by_revision.len() > 0 || self.producers.all.len() > 0 || events()
    }

    /// Lets go of what its age, or ten idle minutes, have made old.
    pub(crate) fn expire(&mut self, news: &mut News) {
        let mut floors: BTreeMap<ChannelName, Floor> = BTreeMap::new();
        let mut left = limits::EXPIRED_PER_TICK_MAX;
        let mut looked = LOOKED_AT_PER_TICK_MAX;
        let now = self.now();
        let mut scans = std::mem::take(&mut self.expiry.0);
        for scan in &mut scans {
            for event in self.windows.events_after(scan.through) {
                if left == 0 || looked == 0 || !is_past(event.time(), scan.age_max_ms, now) {
                    break;
                }
                looked -= 1;
                scan.through = event.revision();
                // Its own rule first: every scan looks at every event.
                let own = scan.rule.and_then(|rule| self.settings.rules.get(rule));
                if own.is_none_or(|rule| rule.channels.matches(event.channel()))
                    && self.settings.rule_of(event.channel()) == scan.rule
                {
                    left -= 1;
                    floors.insert(event.channel().clone(), floor_at(event));
                }
            }
        }
        self.expiry.0 = scans;
        for (channel, floor) in floors {
            self.raise(&channel, floor, news);
        }
        self.keys.expire(now);
        self.producers.expire(now);
        self.sessions.expire();
    }

    /// Holds the shard to its bytes: its oldest events go first, the newest stays.
    pub(crate) fn bound_bytes(&mut self, news: &mut News) {
        let mut over = self
            .windows
            .bytes()
            .saturating_sub(self.settings.shard_bytes_max);
        if over == 0 {
            return;
        }
        // Mostly one goes for the one that came.
        if let Some(oldest) = self.windows.oldest()
            && oldest.retained_bytes() as u64 >= over
            && self.windows.count() > 1
        {
            let (channel, floor) = (oldest.channel().clone(), floor_at(oldest));
            return self.raise(&channel, floor, news);
        }
        let mut floors: BTreeMap<ChannelName, Floor> = BTreeMap::new();
        let mut oldest = self.windows.events_after(Revision::ZERO).peekable();
        while over > 0
            && let Some(event) = oldest.next()
            && oldest.peek().is_some()
        {
            over = over.saturating_sub(event.retained_bytes() as u64);
            floors.insert(event.channel().clone(), floor_at(event));
        }
        drop(oldest);
        for (channel, floor) in floors {
            self.raise(&channel, floor, news);
        }
    }

    /// Raises a channel's floor and tells of it; a channel left empty joins the empty ones.
    pub(crate) fn raise(&mut self, channel: &ChannelName, floor: Floor, news: &mut News) {
        let is_emptied = self.windows.trim(channel, floor);
        self.take_revision();
        if is_emptied {
            self.empties.insert(floor.revision.get(), channel.clone());
        }
        news.0.push(Change::Trimmed {
            channel: channel.clone(),
            floor,
        });
    }
}

/// Up to where a channel's events have to go for its count and bytes. The newest one stays unless none may be kept.
pub(crate) fn surplus(window: &Window<Arc<Event>>, retention: Retention) -> Option<Floor> {
    let (mut events, mut bytes) = (window.events().len(), window.bytes());
    let events_max = usize::try_from(retention.events_max).unwrap_or(usize::MAX);
    let mut floor = None;
    for event in window.events() {
        let too_many = events > events_max;
        let too_large = bytes > retention.bytes_max && events > 1;
        if !too_many && !too_large {
            break;
        }
        events -= 1;
        bytes -= event.retained_bytes() as u64;
        floor = Some(floor_at(event));
    }
    floor
}

fn is_past(time: Time, age_max_ms: u64, now: Time) -> bool {
    time.get().saturating_add(age_max_ms) <= now.get()
}

fn floor_at(event: &Arc<Event>) -> Floor {
    Floor {
        offset: event.offset(),
        revision: event.revision(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Command, Content, Origin, ProducerId, Publication, Retention, Stamp};

    #[test]
    fn what_one_tick_leaves_is_left_for_the_next() {
        let retention = Retention {
            events_max: u32::MAX,
            bytes_max: u64::MAX,
            age_max_ms: Some(5_000),
        };
        let settings = Settings {
            retention,
            ..Settings::default()
        };
        let mut shard = Shard::new(settings);
        let publication = Publication {
            channel: ChannelName::parse("/a").expect("a name"),
            content: Content::default(),
            key: None,
        };
        let each = 500;
        for sequence in 0..=limits::EXPIRED_PER_TICK_MAX / each {
            let stamp = Stamp {
                producer: ProducerId([1; 16]),
                sequence: sequence as u64 + 1,
                previous: None,
                origin: Origin::Node,
            };
            let publications = vec![publication.clone(); each];
            let command = Command::Publish {
                stamp,
                publications,
            };
            shard.apply(Time::new(1), command);
        }
        shard.apply(Time::new(5_001), Command::Tick);
        assert!(shard.is_due(Time::new(5_001)) && !shard.lags(), "not yet");
        shard.apply(Time::new(20_000), Command::Tick);
        assert!(!shard.lags());
    }
}
