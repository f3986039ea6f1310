//! Recognising what was sent before by its publisher's key.
//!
//! Invariant: what is remembered is bounded in bytes, all together and of one client address, and no key is forgotten
//! before its time.

use std::{borrow::Cow, hint::black_box, sync::Arc};

use xxhash_rust::xxh3::{Xxh3, xxh3_64_with_seed};

use crate::{
    ChannelName, ClientAddress, Published, Refusal, Shares, Time,
    cow::{Keyed, Ordered, Table},
    dedupe::is_old,
    level, limits,
    name::hash_of,
    offer::Offer,
    prefetch,
    usage::Usage,
};

/// Bytes that a remembered key is charged beyond its own.
const KEY_OVERHEAD_BYTES: u64 = 160;
/// The same in a snapshot: three lengths, the fingerprint, the event's place and time, and the client.
const KEY_STORED_OVERHEAD_BYTES: u64 = 48;

/// A key in its scope and channel.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct KeyId {
    hash: u64,
    /// The scope, then the key.
    text: Box<str>,
    scope_bytes: usize,
    pub(crate) channel: ChannelName,
}

impl KeyId {
    pub(crate) fn new((scope, key): (&str, &str), channel: ChannelName) -> Self {
        Self {
            hash: key_hash((scope, key), channel.as_str()),
            text: [scope, key].concat().into(),
            scope_bytes: scope.len(),
            channel,
        }
    }

    pub(crate) fn scope_and_key(&self) -> (&str, &str) {
        self.text.split_at(self.scope_bytes)
    }

    fn bytes(&self) -> u64 {
        KEY_OVERHEAD_BYTES + (self.text.len() + self.channel.as_str().len()) as u64
    }
}

/// Where a key lies in the table. It is never stored, and orders nothing that is.
fn key_hash((scope, key): (&str, &str), channel: &str) -> u64 {
    let seed = xxh3_64_with_seed(scope.as_bytes(), hash_of(channel));
    xxh3_64_with_seed(key.as_bytes(), seed)
}

/// One remembered key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Key {
    pub(crate) id: KeyId,
    /// xxh3-128 of everything that makes content the same.
    pub(crate) fingerprint: u128,
    pub(crate) published: Published,
    /// Whose share it takes.
    pub(crate) client: ClientAddress,
}

impl Keyed for Arc<Key> {
    type Key = KeyId;
    fn hash(&self) -> u64 {
        self.id.hash
    }
    fn key(&self) -> &KeyId {
        &self.id
    }
}

/// All keys remembered, and the order in which they go: that of their events.
#[derive(Clone, Debug)]
pub(crate) struct Keys {
    all: Table<Arc<Key>>,
    pub(crate) by_revision: Ordered<Arc<Key>>,
    /// Bytes.
    pub(crate) usage: Usage,
}

impl Keys {
    /// How many there are.
    pub(crate) fn len(&self) -> usize {
        self.all.len()
    }

    /// About what they take in a snapshot.
    pub(crate) fn stored_bytes(&self) -> u64 {
        let in_memory_only = self.len() as u64 * (KEY_OVERHEAD_BYTES - KEY_STORED_OVERHEAD_BYTES);
        self.usage.total().saturating_sub(in_memory_only)
    }

    pub(crate) fn new() -> Self {
        Self {
            all: Table::new(),
            by_revision: Ordered::new(),
            usage: Usage::new(),
        }
    }

    /// The first result of this key; a conflict when it had another content.
    pub(crate) fn find(
        &self,
        id: &KeyId,
        offer: &Offer<'_>,
        now: Time,
        level: u32,
    ) -> Result<Option<Published>, Refusal> {
        let known = self.all.get(id.hash, id);
        let Some(known) = known.filter(|known| !is_old(known.published.time, now)) else {
            return Ok(None);
        };
        // It may have been remembered before the level was raised.
        let is_same_at = |level| known.fingerprint == fingerprint(offer, level);
        if !is_same_at(level) && !is_same_at(level::FIRST) {
            return Err(Refusal::KeyConflict {
                offset: known.published.offset,
            });
        }
        Ok(Some(Published {
            duplicate: true,
            ..known.published
        }))
    }

    /// Whether another key of `client` fits.
    pub(crate) fn room_for(
        &self,
        client: ClientAddress,
        id: &KeyId,
        shares: &Shares,
    ) -> Result<(), Refusal> {
        let own = self.usage.of(client) + id.bytes();
        if client.is_known() && own > shares.client_key_bytes_max {
            return Err(Refusal::Overloaded {
                what: "bytes of idempotency keys from one client address",
                value: own,
                limit: shares.client_key_bytes_max,
            });
        }
        let (value, limit) = if client.is_known() {
            (self.usage.total() + id.bytes(), shares.key_bytes_max)
        } else {
            // Whoever is not told apart has one share together.
            let limit = shares.client_key_bytes_max.min(shares.key_bytes_max);
            (own, limit)
        };
        if value > limit {
            return Err(Refusal::Overloaded {
                what: "bytes of idempotency keys",
                value,
                limit,
            });
        }
        Ok(())
    }

    pub(crate) fn remember(
        &mut self,
        client: ClientAddress,
        id: KeyId,
        offer: &Offer<'_>,
        published: Published,
        level: u32,
    ) {
        self.put(client, id, fingerprint(offer, level), published);
    }

    pub(crate) fn put(
        &mut self,
        client: ClientAddress,
        id: KeyId,
        fingerprint: u128,
        published: Published,
    ) {
        self.usage.add(client, id.bytes());
        let key = Arc::new(Key {
            id,
            fingerprint,
            published,
            client,
        });
        self.by_revision
            .insert(published.revision.get(), Arc::clone(&key));
        self.all.insert(key);
    }

    /// Puts `key` of another copy here, its time at most `latest`.
    pub(crate) fn put_again(&mut self, key: &Key, latest: Time) {
        let published = Published {
            time: key.published.time.min(latest),
            ..key.published
        };
        self.put(key.client, key.id.clone(), key.fingerprint, published);
    }

    pub(crate) fn is_due(&self, now: Time) -> bool {
        self.by_revision
            .first()
            .is_some_and(|(_, key)| is_old(key.published.time, now))
    }

    pub(crate) fn expire(&mut self, now: Time) {
        for gone in 0..limits::EXPIRED_PER_TICK_MAX {
            if !self.is_due(now) {
                return;
            }
            if gone % prefetch::TOGETHER == 0 {
                self.prefetch_oldest();
            }
            let (_, key) = self.by_revision.pop_first().expect("something is due");
            self.usage.take(key.client, key.id.bytes());
            // Used again since its time was over, it belongs to the newer event.
            if self
                .all
                .get(key.id.hash, &key.id)
                .is_some_and(|known| Arc::ptr_eq(known, &key))
            {
                self.all.remove(key.id.hash, &key.id);
            }
        }
    }

    /// Prepares for the keys of `offers`; see [`crate::prefetch`].
    pub(crate) fn prefetch(&self, offers: &[Offer<'_>]) {
        let hash = |offer: &Offer<'_>| Some(key_hash(offer.key?, offer.channel));
        self.prefetch_places(&offers.iter().filter_map(hash).collect::<Vec<_>>());
    }

    fn prefetch_oldest(&self) {
        let oldest = self.by_revision.after(0).take(prefetch::TOGETHER);
        let oldest: Vec<_> = oldest.map(|(_, key)| key).collect();
        let hashes: Vec<_> = oldest.iter().map(|key| key.id.hash).collect();
        for key in oldest {
            black_box((Arc::strong_count(key), key.id.text.bytes().next()));
        }
        self.prefetch_places(&hashes);
    }

    fn prefetch_places(&self, hashes: &[u64]) {
        self.all.fetch(hashes.iter().copied());
        for hash in hashes {
            black_box(self.all.any_of(*hash));
        }
    }
}

/// What must be the same where a key comes again: data bytes, content type, type, id, headers.
fn fingerprint(offer: &Offer<'_>, level: u32) -> u128 {
    // Clients and proxies that keep headers in a map send them in another order each time.
    let mut headers = Cow::from(&offer.headers);
    if level >= level::ANY_HEADER_ORDER && !headers.is_sorted() {
        headers.to_mut().sort_unstable();
    }
    let mut hasher = Xxh3::new();
    let mut part = |bytes: &[u8]| {
        hasher.update(&(bytes.len() as u64).to_le_bytes());
        hasher.update(bytes);
    };
    part(offer.data);
    part(offer.content_type.as_bytes());
    for text in [offer.event_type, offer.id] {
        part(&[u8::from(text.is_some())]);
        part(text.unwrap_or_default().as_bytes());
    }
    for (name, value) in headers.iter() {
        part(name.as_bytes());
        part(value.as_bytes());
    }
    hasher.digest128()
}
