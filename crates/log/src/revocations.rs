//! Tokens that count no more, although their signature and their end would still have them count.
//!
//! The cluster's own state has one list of them for all nodes. Invariant: equal histories of [`Revocations::add`] make equal
//! lists, to the byte; a list that is full takes nothing more, and what ends all tokens is always taken.

use std::collections::BTreeMap;

use bytes::{Bytes, BytesMut};
use halley_shard::codec::{Codec, DecodeError};
use thiserror::Error;

use crate::follow::message::{self, MessageError};

/// Most revocations of single tokens and subjects that are kept.
pub const REVOCATIONS_MAX: usize = 10_000;
/// Longest id of a token, or name of a subject, in bytes.
pub const SUBJECT_BYTES_MAX: usize = 255;

/// Whose tokens are revoked. Times are seconds since the Unix epoch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Revoked {
    /// The one token of this id (`jti`).
    Token(String),
    /// Those of this subject (`sub`) that were issued until then (`iat`).
    Subject(String, u64),
    /// All that were issued until then.
    All(u64),
}

/// One revocation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Revocation {
    /// Of which tokens.
    pub revoked: Revoked,
    /// When it was asked for, in seconds since the Unix epoch: what is over then is forgotten.
    pub at: u64,
    /// Until when it is kept: none of these tokens is good for longer.
    pub kept_until: u64,
}

/// How long tokens are revoked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Until {
    /// Those issued until then.
    issued: u64,
    kept: u64,
}

/// No more is kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error(
    "{REVOCATIONS_MAX} revocations are kept, and no more; one of all tokens issued until {EARLY} s from now takes their place"
)]
pub struct Full;

/// All revocations that the cluster has decided, as far as they still matter.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Revocations {
    number: u64,
    /// Until when each is kept.
    tokens: BTreeMap<String, u64>,
    subjects: BTreeMap<String, Until>,
    all: Option<Until>,
}

/// By how many seconds the clock of whoever issues tokens may be ahead.
const EARLY: u64 = 5;

impl Revocations {
    /// The number of no list: whoever has none yet.
    pub const NONE: u64 = u64::MAX;

    /// How many have been decided so far: names this list.
    #[must_use]
    pub const fn number(&self) -> u64 {
        self.number
    }

    /// Whether a token is revoked that has this id and subject, and was issued then.
    #[must_use]
    pub fn cover(&self, id: Option<&str>, subject: Option<&str>, issued: u64) -> bool {
        let until = |until: &Until| issued <= until.issued;
        self.all.as_ref().is_some_and(until)
            || id.is_some_and(|id| self.tokens.contains_key(id))
            || subject.is_some_and(|subject| self.subjects.get(subject).is_some_and(until))
    }

    /// Adds one; what is over by then is forgotten.
    ///
    /// # Errors
    /// [`Full`]; nothing has changed then.
    pub fn add(&mut self, revocation: &Revocation) -> Result<(), Full> {
        let Revocation {
            revoked,
            at,
            kept_until,
        } = revocation;
        if !self.has_room(revoked, *at) {
            return Err(Full);
        }
        // Looking is quicker than `retain`, and a node that starts may add thousands in a row.
        if self.is_any_over(*at) {
            self.tokens.retain(|_, kept| *kept >= *at);
            self.subjects.retain(|_, until| until.kept >= *at);
        }
        self.all = self.all.filter(|until| until.kept >= *at);
        let later = |before: Option<&Until>, issued: u64| Until {
            issued: before.map_or(issued, |before| before.issued.max(issued)),
            kept: before.map_or(*kept_until, |before| before.kept.max(*kept_until)),
        };
        match revoked {
            Revoked::Token(id) => {
                let kept = self.tokens.entry(id.clone()).or_default();
                *kept = (*kept).max(*kept_until);
            }
            Revoked::Subject(subject, issued) => {
                let until = later(self.subjects.get(subject), *issued);
                self.subjects.insert(subject.clone(), until);
            }
            Revoked::All(issued) => {
                let all = later(self.all.as_ref(), *issued);
                self.subjects.retain(|_, until| until.issued > all.issued);
                if all.issued >= *at + EARLY {
                    // All that can be good now are covered.
                    self.tokens.clear();
                }
                self.all = Some(all);
            }
        }
        self.number += 1;
        Ok(())
    }

    /// Whether `revoked` fits once what is over `at` that time is forgotten.
    fn has_room(&self, revoked: &Revoked, at: u64) -> bool {
        let takes_none = match revoked {
            Revoked::Token(id) => self.tokens.contains_key(id),
            Revoked::Subject(subject, _) => self.subjects.contains_key(subject),
            Revoked::All(_) => true,
        };
        takes_none
            || self.tokens.len() + self.subjects.len() < REVOCATIONS_MAX
            || self.is_any_over(at)
    }

    fn is_any_over(&self, at: u64) -> bool {
        self.tokens.values().any(|kept| *kept < at)
            || self.subjects.values().any(|until| until.kept < at)
    }

    /// Its bytes.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let mut out = message::begin();
        self.number.put(&mut out);
        (self.tokens.len() as u64).put(&mut out);
        for (id, kept) in &self.tokens {
            id.put(&mut out);
            kept.put(&mut out);
        }
        (self.subjects.len() as u64).put(&mut out);
        for (subject, until) in &self.subjects {
            subject.put(&mut out);
            until.put(&mut out);
        }
        self.all.put(&mut out);
        out.freeze()
    }

    /// Reads what [`Revocations::encode`] wrote.
    ///
    /// # Errors
    /// [`MessageError`]
    pub fn decode(bytes: &Bytes) -> Result<Self, MessageError> {
        let mut input = message::open(bytes)?;
        let mut list = Self {
            number: u64::take(&mut input)?,
            ..Self::default()
        };
        // A count beyond the bytes that follow ends with the first entry that is missing.
        for _ in 0..u64::take(&mut input)? {
            let id = String::take(&mut input)?;
            list.tokens.insert(id, u64::take(&mut input)?);
        }
        for _ in 0..u64::take(&mut input)? {
            let subject = String::take(&mut input)?;
            list.subjects.insert(subject, Until::take(&mut input)?);
        }
        list.all = <Option<Until> as Codec>::take(&mut input)?;
        message::end(list, &input)
    }
}

impl Codec for Until {
    fn put(&self, out: &mut BytesMut) {
        self.issued.put(out);
        self.kept.put(out);
    }

    fn take(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self {
            issued: u64::take(input)?,
            kept: u64::take(input)?,
        })
    }
}

impl Revocation {
    /// Its bytes.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let mut out = message::begin();
        let (kind, text, issued) = match &self.revoked {
            Revoked::Token(id) => (1_u8, id.as_str(), 0),
            Revoked::Subject(subject, issued) => (2, subject.as_str(), *issued),
            Revoked::All(issued) => (3, "", *issued),
        };
        kind.put(&mut out);
        text.to_owned().put(&mut out);
        issued.put(&mut out);
        self.at.put(&mut out);
        self.kept_until.put(&mut out);
        out.freeze()
    }

    /// Reads what [`Revocation::encode`] wrote.
    ///
    /// # Errors
    /// [`MessageError`]
    pub fn decode(bytes: &Bytes) -> Result<Self, MessageError> {
        let mut input = message::open(bytes)?;
        let kind = u8::take(&mut input)?;
        let text = String::take(&mut input)?;
        let issued = u64::take(&mut input)?;
        let revoked = match kind {
            1 => Revoked::Token(text),
            2 => Revoked::Subject(text, issued),
            3 => Revoked::All(issued),
            other => return Err(MessageError::Kind(other)),
        };
        let revocation = Self {
            revoked,
            at: u64::take(&mut input)?,
            kept_until: u64::take(&mut input)?,
        };
        message::end(revocation, &input)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn add(list: &mut Revocations, revoked: Revoked, at: u64) -> Result<(), Full> {
        list.add(&Revocation {
            revoked,
            at,
            kept_until: at + 100,
        })
    }

    #[test]
    fn each_revocation_covers_its_tokens_and_no_others() {
        let mut list = Revocations::default();
        add(&mut list, Revoked::Token("t1".into()), 10).expect("room");
        add(&mut list, Revoked::Subject("anna".into(), 20), 20).expect("room");
        assert!(list.cover(Some("t1"), None, 99));
        assert!(list.cover(None, Some("anna"), 20));
        assert!(!list.cover(None, Some("anna"), 21));
        assert!(!list.cover(Some("t2"), Some("bert"), 5));
        assert!(!list.cover(None, None, 0));
        // An earlier time takes nothing back.
        add(&mut list, Revoked::Subject("anna".into(), 5), 30).expect("room");
        assert!(list.cover(None, Some("anna"), 20));
        add(&mut list, Revoked::All(30), 30).expect("room");
        assert!(list.cover(None, None, 30) && !list.cover(None, None, 31));
        assert_eq!(list.number(), 4);
    }

    #[test]
    fn what_is_over_is_forgotten_and_a_full_list_is_refused() {
        let mut list = Revocations::default();
        for number in 0..REVOCATIONS_MAX {
            list.tokens.insert(number.to_string(), 100);
        }
        let before = list.clone();
        let one_more = Revoked::Subject("anna".into(), 50);
        assert_eq!(add(&mut list, one_more.clone(), 50), Err(Full));
        assert_eq!(list, before);
        add(&mut list, Revoked::All(50), 50).expect("it is always taken");
        // One that was issued by a clock ahead of this one stays revoked.
        assert!(list.cover(Some("1"), None, 53));
        add(&mut list, Revoked::All(55), 50).expect("it makes room");
        add(&mut list, one_more.clone(), 51).expect("there is room");
        add(&mut list, Revoked::Token("x".into()), 200).expect("room");
        assert_eq!((list.tokens.len(), list.subjects.len()), (1, 0));
        assert!(list.all.is_none());
    }

    #[test]
    fn a_full_list_takes_whom_it_has_and_others_in_the_place_of_one_that_is_over() {
        let (token, subject) = (Revoked::Token("t".into()), Revoked::Subject("s".into(), 1));
        let other = Revoked::Token("other".into());
        for last in [token, subject] {
            let mut list = Revocations::default();
            list.tokens
                .extend((1..REVOCATIONS_MAX).map(|number| (number.to_string(), 900)));
            add(&mut list, last.clone(), 0).expect("the last place");
            add(&mut list, last, 10).expect("its own place");
            assert_eq!(add(&mut list, other.clone(), 110), Err(Full));
            add(&mut list, other.clone(), 111).expect("the place that is free now");
            assert_eq!(list.tokens.len() + list.subjects.len(), REVOCATIONS_MAX);
        }
    }

    #[test]
    fn bytes_read_back() {
        let mut list = Revocations::default();
        let all = [
            Revoked::Token("t1".into()),
            Revoked::Subject("änna".into(), 7),
            Revoked::All(3),
        ];
        for revoked in all {
            let one = Revocation {
                revoked: revoked.clone(),
                at: 5,
                kept_until: 9,
            };
            assert_eq!(Revocation::decode(&one.encode()), Ok(one));
            add(&mut list, revoked, 5).expect("room");
        }
        let bytes = list.encode();
        assert_eq!(Revocations::decode(&bytes), Ok(list));
        for cut in 0..bytes.len() {
            assert!(Revocations::decode(&bytes.slice(..cut)).is_err(), "{cut}");
        }
    }
}
