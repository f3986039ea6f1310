//! How much of a node one client may use: the operator's quotas, each off unless it is set.
//!
//! Invariant: what is refused was not begun. A client is an address; who has none, a part of this program, has no quota.

mod numbered;

use std::{
    collections::{BTreeSet, HashMap},
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use halley_env::Clock;
use halley_shard::{
    ClientAddress,
    limits::{BATCH_BYTES_MAX, BATCH_EVENTS_MAX},
};
use thiserror::Error;

use numbered::Unanswered;
pub(crate) use numbered::{Fate, Numbered, Paid};

/// Channels that are known to be there, at most: then they are looked up again.
const KNOWN_MAX: usize = 65_536;
/// Accounts before those that say nothing any more are closed.
const ACCOUNTS_MIN: usize = 1_024;

/// What is counted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(usize)]
pub enum Quota {
    /// Connections at a time.
    Connections,
    /// Subscriptions at a time.
    Subscriptions,
    /// Events published a second.
    Publishes,
    /// Bytes of their payloads a second.
    Bytes,
    /// Channels begun a minute.
    Channels,
    /// Sessions begun a minute.
    Sessions,
}

/// How much one client may use of each; 0: any.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct QuotaConfig {
    /// Connections at a time.
    pub connections: u32,
    /// Subscriptions at a time.
    pub subscriptions: u32,
    /// Events published a second; twice as many at once, and at least one full batch.
    pub publishes_per_second: u32,
    /// Bytes of their payloads a second; likewise.
    pub bytes_per_second: u32,
    /// Channels begun a minute, all of them at once if need be.
    pub channels_per_minute: u32,
}

/// A client has used up one of its quotas.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("{client} may have {limit} {} on this node, and asks for more", quota.in_words())]
pub struct Exceeded {
    /// Who.
    pub client: ClientAddress,
    /// Which.
    pub quota: Quota,
    /// How much it is.
    pub limit: u32,
    /// When there will be room again, where that can be told.
    pub retry_after: Option<Duration>,
}

/// The quotas of a node; cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct Quotas(Option<Arc<Inner>>);

#[derive(Debug)]
struct Inner {
    config: QuotaConfig,
    sessions_per_minute: u32,
    clock: Arc<dyn Clock>,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    accounts: HashMap<ClientAddress, Account>,
    /// Accounts at which they are looked through.
    crowded: usize,
    /// Hashes of names.
    known: BTreeSet<u64>,
    /// Channels that a client has paid for, and from when on it may begin them.
    begun: HashMap<(ClientAddress, u64), Duration>,
    unanswered: Unanswered,
}

/// Of one client: how many there are, and until when what it has used will be paid off, on the monotonic clock.
#[derive(Clone, Copy, Debug, Default)]
struct Account {
    here: [u32; 2],
    paid: [Duration; 4],
}

/// Counts as one connection or subscription of its client until it is dropped.
#[derive(Debug)]
pub struct Counted {
    inner: Arc<Inner>,
    client: ClientAddress,
    quota: Quota,
}

impl Quota {
    fn in_words(self) -> &'static str {
        match self {
            Self::Connections => "connections",
            Self::Subscriptions => "subscriptions",
            Self::Publishes => "publishes a second",
            Self::Bytes => "bytes of payloads a second",
            Self::Channels => "new channels a minute",
            Self::Sessions => "new sessions a minute",
        }
    }

    fn label(self) -> &'static str {
        match self {
            Self::Connections => "connections",
            Self::Subscriptions => "subscriptions",
            Self::Publishes => "publishes",
            Self::Bytes => "bytes",
            Self::Channels => "channels",
            Self::Sessions => "sessions",
        }
    }
}

impl Quotas {
    /// Those of `config`; none if all are off.
    #[must_use]
    pub fn new(config: QuotaConfig, clock: Arc<dyn Clock>) -> Self {
        Self::with_sessions(config, 0, clock)
    }

    /// The same, where a client may begin so many sessions a minute, all of them at once if need be; 0: any.
    #[must_use]
    pub fn with_sessions(
        config: QuotaConfig,
        sessions_per_minute: u32,
        clock: Arc<dyn Clock>,
    ) -> Self {
        let is_set = config != QuotaConfig::default() || sessions_per_minute > 0;
        Self(is_set.then(|| {
            Arc::new(Inner {
                config,
                sessions_per_minute,
                clock,
                state: Mutex::default(),
            })
        }))
    }

    /// One more connection of `client`.
    ///
    /// # Errors
    /// [`Exceeded`]
    pub fn connect(&self, client: ClientAddress) -> Result<Option<Counted>, Exceeded> {
        self.count(client, Quota::Connections, |config| config.connections)
    }

    /// One more subscription of `client`.
    ///
    /// # Errors
    /// [`Exceeded`]
    pub fn subscribe(&self, client: ClientAddress) -> Result<Option<Counted>, Exceeded> {
        self.count(client, Quota::Subscriptions, |config| config.subscriptions)
    }

    /// `client` begins one more session.
    ///
    /// # Errors
    /// [`Exceeded`]
    pub fn begin_session(&self, client: ClientAddress) -> Result<(), Exceeded> {
        let Some(inner) = self.of(client) else {
            return Ok(());
        };
        let price = Price {
            quota: Quota::Sessions,
            limit: inner.sessions_per_minute,
            ..inner.beginning()
        };
        inner.pay(client, &[price], true)
    }

    /// So many events with so many bytes from `client`.
    ///
    /// # Errors
    /// [`Exceeded`]; nothing was used then.
    pub fn publish(
        &self,
        client: ClientAddress,
        events: usize,
        bytes: usize,
    ) -> Result<(), Exceeded> {
        let Some(inner) = self.of(client) else {
            return Ok(());
        };
        inner.pay(client, &inner.publishing(events, bytes), true)
    }

    /// Whether [`Quotas::publish`] can refuse `client` anything.
    #[must_use]
    pub fn counts_publishes(&self, client: ClientAddress) -> bool {
        let prices = self.of(client).map(|inner| inner.publishing(0, 0));
        prices.iter().flatten().any(|price| price.limit > 0)
    }

    /// Whether channels are counted that `client` begins.
    pub(crate) fn counts_channels(&self, client: ClientAddress) -> bool {
        let inner = self.of(client);
        inner.is_some_and(|inner| inner.config.channels_per_minute > 0)
    }

    /// Whether a channel is known to be there.
    pub(crate) fn is_known(&self, name: u64) -> bool {
        let inner = self.0.as_ref();
        inner.is_some_and(|inner| inner.state().known.contains(&name))
    }

    /// It is there.
    pub(crate) fn note_known(&self, name: u64) {
        if let Some(inner) = &self.0 {
            inner.state().note_known(name);
        }
    }

    /// `client` begins one more channel, unless it has paid for it before, or somebody has while it was looked for.
    pub(crate) fn begin_channel(&self, client: ClientAddress, name: u64) -> Result<(), Exceeded> {
        let Some(inner) = self.of(client) else {
            return Ok(());
        };
        let (mut state, now) = (inner.state(), inner.clock.monotonic());
        match state.left_of(client, name, now) {
            Some(Duration::ZERO) => Ok(()),
            Some(left) => {
                let limit = inner.config.channels_per_minute;
                Err(Exceeded::new(client, Quota::Channels, limit, Some(left)))
            }
            None => state.pay(client, &[inner.beginning()], true, now),
        }?;
        state.note_known(name);
        Ok(())
    }

    /// The same of publishes that have an order of their own: how long this one has to wait.
    pub(crate) fn wait_to_begin_channel(&self, client: ClientAddress, name: u64) -> Duration {
        let Some(inner) = self.of(client) else {
            return Duration::ZERO;
        };
        let (mut state, now) = (inner.state(), inner.clock.monotonic());
        if let Some(left) = state.left_of(client, name, now) {
            return left;
        }
        let over = state.pay(client, &[inner.beginning()], false, now).err();
        let wait = over.and_then(|over| over.retry_after).unwrap_or_default();
        state.note_begun(client, name, wait, now);
        wait
    }

    fn of(&self, client: ClientAddress) -> Option<&Arc<Inner>> {
        self.0.as_ref().filter(|_| client.is_known())
    }

    fn count(
        &self,
        client: ClientAddress,
        quota: Quota,
        limit: impl Fn(&QuotaConfig) -> u32,
    ) -> Result<Option<Counted>, Exceeded> {
        let counted = self.of(client).map(|inner| (inner, limit(&inner.config)));
        let Some((inner, limit)) = counted.filter(|(_, limit)| *limit > 0) else {
            return Ok(None);
        };
        let mut state = inner.state();
        let here = &mut state.account(client, inner.clock.monotonic()).here[quota as usize];
        if *here >= limit {
            return Err(Exceeded::new(client, quota, limit, None));
        }
        *here += 1;
        Ok(Some(Counted {
            inner: Arc::clone(inner),
            client,
            quota,
        }))
    }
}

impl Inner {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state
            .lock()
            .expect("nobody panics holding the accounts")
    }

    fn beginning(&self) -> Price {
        Price {
            quota: Quota::Channels,
            limit: self.config.channels_per_minute,
            amount: 1,
            time: Duration::from_secs(60),
            least: 0,
        }
    }

    fn publishing(&self, events: usize, bytes: usize) -> [Price; 2] {
        let price = |quota, limit, amount, least| Price {
            quota,
            limit,
            amount,
            time: Duration::from_secs(1),
            least,
        };
        let QuotaConfig {
            publishes_per_second,
            bytes_per_second,
            ..
        } = self.config;
        [
            price(
                Quota::Publishes,
                publishes_per_second,
                events,
                BATCH_EVENTS_MAX,
            ),
            price(Quota::Bytes, bytes_per_second, bytes, BATCH_BYTES_MAX),
        ]
    }

    fn give_back(&self, client: ClientAddress, prices: &[Price]) {
        let now = self.clock.monotonic();
        let mut state = self.state();
        let account = state.account(client, now);
        for price in prices.iter().filter(|price| price.limit > 0) {
            let paid = &mut account.paid[price.quota as usize - 2];
            *paid = paid.saturating_sub(price.of(price.amount));
        }
    }

    /// Pays all of `prices`, or none of them if one is too high now and `may_refuse`.
    fn pay(
        &self,
        client: ClientAddress,
        prices: &[Price],
        may_refuse: bool,
    ) -> Result<(), Exceeded> {
        let now = self.clock.monotonic();
        self.state().pay(client, prices, may_refuse, now)
    }
}

/// What is paid for: `amount` of what there is `limit` of in each `time` (a leaky bucket; the cell rate algorithm of ITU-T I.371).
#[derive(Clone, Copy, Debug)]
struct Price {
    quota: Quota,
    limit: u32,
    amount: usize,
    time: Duration,
    /// So much may be used at once in any case.
    least: usize,
}

impl Price {
    fn of(&self, amount: usize) -> Duration {
        self.time.mul_f64(amount as f64 / f64::from(self.limit))
    }

    /// Until then may be paid in advance: twice what there is of a second, all that there is of a minute.
    fn at_once(&self) -> Duration {
        match self.quota {
            Quota::Channels | Quota::Sessions => self.time,
            _ => (self.time * 2).max(self.of(self.least)),
        }
    }
}

impl State {
    /// As [`Inner::pay`].
    fn pay(
        &mut self,
        client: ClientAddress,
        prices: &[Price],
        may_refuse: bool,
        now: Duration,
    ) -> Result<(), Exceeded> {
        let account = self.account(client, now);
        let mut after = *account;
        let mut over = Ok(());
        for price in prices.iter().filter(|price| price.limit > 0) {
            let paid = &mut after.paid[price.quota as usize - 2];
            *paid = (*paid).max(now) + price.of(price.amount);
            let left = paid.saturating_sub(now + price.at_once());
            if !left.is_zero()
                && over
                    .as_ref()
                    .err()
                    .is_none_or(|(_, longest)| left > *longest)
            {
                over = Err((price, left));
            }
        }
        if over.is_ok() || !may_refuse {
            *account = after;
        }
        over.map_err(|(price, left)| Exceeded::new(client, price.quota, price.limit, Some(left)))
    }

    fn note_known(&mut self, name: u64) {
        if self.known.len() >= KNOWN_MAX {
            self.known.clear();
        }
        self.known.insert(name);
    }

    /// How long `client` has to wait with a channel; `None` where it has yet to pay for it.
    fn left_of(&self, client: ClientAddress, name: u64, now: Duration) -> Option<Duration> {
        if self.known.contains(&name) {
            return Some(Duration::ZERO);
        }
        Some(self.begun.get(&(client, name))?.saturating_sub(now))
    }

    /// `client` has paid for a channel, and may begin it after `wait`.
    fn note_begun(&mut self, client: ClientAddress, name: u64, wait: Duration, now: Duration) {
        if self.begun.len() >= KNOWN_MAX {
            self.begun.retain(|_, from| *from > now);
        }
        if self.begun.len() >= KNOWN_MAX {
            self.begun.clear();
        }
        self.begun.insert((client, name), now + wait);
    }

    /// The account of `client`, opened if need be.
    fn account(&mut self, client: ClientAddress, now: Duration) -> &mut Account {
        if self.accounts.len() >= self.crowded.max(ACCOUNTS_MIN) {
            self.accounts.retain(|_, account| account.is_used(now));
            self.crowded = 2 * self.accounts.len();
        }
        self.accounts.entry(client).or_default()
    }
}

impl Account {
    fn is_used(&self, now: Duration) -> bool {
        self.here.iter().any(|here| *here > 0) || self.paid.iter().any(|paid| *paid > now)
    }
}

impl Exceeded {
    fn new(client: ClientAddress, quota: Quota, limit: u32, retry_after: Option<Duration>) -> Self {
        metrics::counter!("halley_quota_exceeded_total", "quota" => quota.label()).increment(1);
        Self {
            client,
            quota,
            limit,
            retry_after,
        }
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        let mut state = self.inner.state();
        if let Some(account) = state.accounts.get_mut(&self.client) {
            account.here[self.quota as usize] -= 1;
        }
    }
}

#[cfg(test)]
mod tests;
