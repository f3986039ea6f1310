//! The state machine of one shard. Each verb is a function of its own module on this state.
//!
//! Invariant: `apply` reads its arguments and this state and nothing else; refusals are values; the same
//! commands give the same state, to the byte of its snapshot.

use std::sync::Arc;

use crate::{
    Change, Changes, ChannelInfo, ChannelName, ChannelPage, ChannelPattern, ClientAddress, Command,
    Event, Publication, Publishes, Reply, Revision, Settings, Shares, Stamp, Time, Window, Windows,
    cow::Ordered,
    dedupe::{Producers, Said},
    forget::Graves,
    keys::Keys,
    level,
    offer::Offer,
    prefetch,
    sessions::Sessions,
    trim::Expiry,
};

/// The state of one shard. Cloning freezes a view: everything large is shared until it is written.
#[derive(Clone, Debug)]
pub struct Shard {
    pub(crate) level: u32,
    pub(crate) settings: Settings,
    pub(crate) shares: Shares,
    /// Running time; see [`Shard::now`].
    pub(crate) time: Time,
    pub(crate) ahead_ms: u64,
    pub(crate) windows: Windows<Arc<Event>>,
    /// Channels without events, by the revision of the last one they had.
    pub(crate) empties: Ordered<ChannelName>,
    pub(crate) graves: Graves,
    pub(crate) expiry: Expiry,
    pub(crate) keys: Keys,
    pub(crate) producers: Producers,
    pub(crate) sessions: Sessions,
}

/// What a command did.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Applied {
    /// The answer to whoever sent it.
    pub reply: Reply,
    /// The news for whoever follows.
    pub changes: Changes,
}

/// The changes of a command being applied.
#[derive(Debug, Default)]
pub(crate) struct News(pub(crate) Vec<Change>);

impl Shard {
    /// An empty shard.
    #[must_use]
    pub fn new(settings: Settings) -> Self {
        let expiry = Expiry::new(&settings);
        Self {
            level: level::FIRST,
            settings,
            shares: Shares::BEFORE,
            time: Time::ZERO,
            ahead_ms: 0,
            windows: Windows::complete(),
            empties: Ordered::new(),
            graves: Graves::new(),
            expiry,
            keys: Keys::new(),
            producers: Producers::new(),
            sessions: Sessions::new(),
        }
    }

    /// Applies one command, stamped `now` by its proposer; time never goes back whatever `now` is.
    pub fn apply(&mut self, now: Time, command: Command) -> Applied {
        self.pass(now);
        let mut news = News::default();
        let reply = match command {
            Command::Publish {
                stamp,
                publications,
            } => self.publish_owned(ClientAddress::UNKNOWN, stamp, &publications, &mut news),
            Command::PublishFrom {
                client,
                stamp,
                publications,
            } => self.publish_owned(client, stamp, &publications, &mut news),
            Command::Delete { stamp, channel } => {
                let delete = |shard: &mut Self| shard.delete(&channel, &mut news).into();
                self.once(ClientAddress::UNKNOWN, stamp, delete)
                    .into_reply()
            }
            Command::Configure { settings } => {
                self.expiry = Expiry::new(&settings);
                self.settings = settings;
                self.make_room(0, &mut news);
                self.bound_bytes(&mut news);
                Reply::Done
            }
            Command::Tick => {
                self.expire(&mut news);
                Reply::Done
            }
            Command::Raise { level } => {
                self.raise_level(level);
                Reply::Done
            }
            // Whoever proposed these knew that every voter can read them; this shard may still have to be told.
            _ if self.level < level::SHARES => Reply::Done,
            Command::EndStream { producer, last } => {
                let bound = self.shares.streams_max;
                self.producers.end(producer, last, bound);
                Reply::Done
            }
            Command::Share { shares } => {
                self.shares = shares;
                Reply::Done
            }
            Command::SetBack { to } => {
                self.set_back(to);
                Reply::Done
            }
            _ if self.level < level::SESSIONS => Reply::Done,
            Command::Sessions { stamp, changes } => {
                let change = |shard: &mut Self| shard.change_sessions(changes).into();
                self.once(ClientAddress::UNKNOWN, stamp, change)
                    .into_reply()
            }
            Command::Cut { secret, places } => self.cut(secret, places),
        };
        Applied {
            reply,
            changes: self.changes(news),
        }
    }

    /// Does what [`Shard::apply`] does with each of these commands in turn: their replies, and the news of all.
    pub fn apply_publishes(
        &mut self,
        now: Time,
        publishes: &Publishes<'_>,
    ) -> (Vec<Reply>, Changes) {
        let mut replies = Vec::with_capacity(publishes.heads.len());
        let changes = self.publish_all(now, publishes, |said| replies.push(said.into_reply()));
        (replies, changes)
    }

    /// The same where nobody waits for the replies. They are remembered for repeats all the same.
    pub fn apply_publishes_unanswered(&mut self, now: Time, publishes: &Publishes<'_>) -> Changes {
        self.publish_all(now, publishes, drop)
    }

    fn publish_all(
        &mut self,
        now: Time,
        publishes: &Publishes<'_>,
        mut answer: impl FnMut(Said),
    ) -> Changes {
        self.pass(now);
        let mut offers = &publishes.offers[..];
        let mut unprepared = offers;
        let mut news = News(Vec::with_capacity(offers.len()));
        for head in &publishes.heads {
            let own = offers
                .split_off(..head.count)
                .expect("as many as were read");
            while unprepared.len() > offers.len() {
                let (next, rest) = unprepared.split_at(unprepared.len().min(prefetch::TOGETHER));
                self.prefetch(next);
                unprepared = rest;
            }
            let client = head.client.unwrap_or(ClientAddress::UNKNOWN);
            answer(self.publish_once(client, head.stamp, own, &mut news));
        }
        // Repetitions are no news, and whoever keeps these counts them by their number.
        news.0.shrink_to(2 * news.0.len());
        self.changes(news)
    }

    fn pass(&mut self, now: Time) {
        let time = self.time.max(now);
        self.sessions.pass(time.get() - self.time.get());
        self.time = time;
    }

    fn changes(&self, news: News) -> Changes {
        Changes {
            through: self.windows.head(),
            list: news.0,
        }
    }

    fn raise_level(&mut self, level: u32) {
        if self.level < level::SHARES && level >= level::SHARES {
            self.shares = Shares::default();
        }
        self.level = self.level.max(level);
    }

    fn publish_owned(
        &mut self,
        client: ClientAddress,
        stamp: Stamp,
        publications: &[Publication],
        news: &mut News,
    ) -> Reply {
        let offers: Vec<_> = publications.iter().map(Offer::of).collect();
        self.publish_once(client, stamp, &offers, news).into_reply()
    }

    /// Below [`level::SHARES`] everybody shares one memory.
    fn publish_once(
        &mut self,
        client: ClientAddress,
        stamp: Stamp,
        offers: &[Offer<'_>],
        news: &mut News,
    ) -> Said {
        let client = if self.level < level::SHARES {
            ClientAddress::UNKNOWN
        } else {
            client
        };
        self.once(client, stamp, |shard| shard.publish(client, offers, news))
    }

    /// The feature level that is switched on.
    #[must_use]
    pub fn level(&self) -> u32 {
        self.level
    }

    /// How much is remembered of publishers.
    #[must_use]
    pub fn shares(&self) -> &Shares {
        &self.shares
    }

    /// What readers read.
    #[must_use]
    pub fn windows(&self) -> &Windows<Arc<Event>> {
        &self.windows
    }

    /// About what its events, keys, sessions and remembered answers take, in bytes.
    #[must_use]
    pub fn estimated_bytes(&self) -> u64 {
        let remembered = self.keys.usage.total() + self.producers.estimated_bytes();
        self.windows.bytes() + remembered + self.sessions.bytes as u64
    }

    /// About what its snapshot takes, in bytes. Keys and small events take much less there than they count for.
    #[must_use]
    pub fn stored_bytes(&self) -> u64 {
        /// Beyond an event's own bytes: its place and time, and some lengths.
        const EVENT_BYTES: usize = 16;
        /// A name of usual length, and a floor.
        const CHANNEL_BYTES: usize = 48;
        const TOMBSTONE_BYTES: usize = 20;
        let windows = &self.windows;
        let not_stored = windows.count() * (crate::limits::EVENT_OVERHEAD_BYTES - EVENT_BYTES);
        let names = windows.len() * CHANNEL_BYTES + self.graves.by_age.len() * TOMBSTONE_BYTES;
        let remembered = self.keys.stored_bytes() + self.producers.estimated_bytes();
        let events = windows.bytes().saturating_sub(not_stored as u64);
        events + remembered + (names + self.sessions.bytes) as u64
    }

    /// The stamp of the newest command: running time, which never goes back. Events tell [`Shard::now`].
    #[must_use]
    pub fn time(&self) -> Time {
        self.time
    }

    /// Its settings.
    #[must_use]
    pub fn settings(&self) -> &Settings {
        &self.settings
    }

    /// One channel in figures; `None` when it does not exist.
    #[must_use]
    pub fn channel(&self, name: &ChannelName) -> Option<ChannelInfo> {
        self.windows.window(name).map(|window| info(name, window))
    }

    /// Channels after `after` in name order, at most `count`, optionally only those that match.
    #[must_use]
    pub fn channels(
        &self,
        after: Option<&ChannelName>,
        pattern: Option<&ChannelPattern>,
        count: usize,
    ) -> ChannelPage {
        let mut found: Vec<_> = self
            .windows
            .all()
            .filter(|(name, _)| after.is_none_or(|after| *name > after))
            .filter(|(name, _)| pattern.is_none_or(|pattern| pattern.matches(name)))
            .collect();
        let more = found.len() > count;
        if more && count > 0 {
            found.select_nth_unstable_by_key(count, |(name, _)| *name);
        }
        found.truncate(count);
        found.sort_unstable_by_key(|(name, _)| *name);
        ChannelPage {
            channels: found
                .into_iter()
                .map(|(name, window)| info(name, window))
                .collect(),
            more,
        }
    }

    /// The next revision, taken.
    pub(crate) fn take_revision(&mut self) -> Revision {
        let next = self.windows.head().next();
        self.windows.advance(next);
        next
    }
}

fn info(name: &ChannelName, window: &Window<Arc<Event>>) -> ChannelInfo {
    ChannelInfo {
        name: name.clone(),
        first_offset: window.floor().offset.next(),
        next_offset: window.next_offset(),
        events: window.events().len() as u64,
        bytes: window.bytes(),
        last_time: window.newest().map(|event| event.time()),
    }
}
