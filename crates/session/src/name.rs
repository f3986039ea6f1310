//! Names of sessions, as clients are given them.
//!
//! Invariant: a name that is read was written by a node of this cluster, so that nobody asks the log about one that he made up.

use base64::{Engine as _, prelude::BASE64_URL_SAFE_NO_PAD};
use halley_env::Env;
use halley_shard::{ClusterId, SessionId};
use ring::hmac;

/// What begins every name, and changes when anything behind it does.
const VERSION: u8 = 1;
const ACKS: u8 = 1;
const REPEATS: u8 = 2;
const REPLAYS: u8 = 4;
/// Version, flags, time, id.
const OPEN_BYTES: usize = 1 + 1 + 4 + 16;
/// Of a proof of 32 bytes.
const PROOF_BYTES: usize = 8;
/// What begins the id of a session whose client numbers its requests. A random id does so once in four billion.
const NUMBERED: [u8; 4] = *b"nmbr";

/// What a client does by itself.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Habits {
    /// It confirms what it gets.
    pub acks: bool,
    /// It sends again what has no answer.
    pub repeats: bool,
    /// It remembers offsets, to begin behind them when it subscribes again.
    pub replays: bool,
}

/// A session's name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Name {
    /// What it names.
    pub id: SessionId,
    /// What its client does.
    pub habits: Habits,
    /// When it was given, in seconds since the Unix epoch.
    pub born_s: u32,
}

/// What a cluster's nodes prove names with.
#[derive(Clone, Debug)]
pub(crate) struct Prover(hmac::Key);

impl Prover {
    pub(crate) fn new(secret: [u8; 16], cluster: ClusterId) -> Self {
        let key = [&secret[..], &cluster.get().to_le_bytes()].concat();
        Self(hmac::Key::new(hmac::HMAC_SHA256, &key))
    }
}

impl Name {
    /// A new one, given at this time.
    pub(crate) fn new(habits: Habits, env: &Env, now_ms: u64) -> Self {
        let mut id = [0; 16];
        env.rng.fill(&mut id);
        Self {
            id: SessionId(id),
            habits,
            born_s: u32::try_from(now_ms / 1_000).unwrap_or(u32::MAX),
        }
    }

    /// The same for a client that numbers its requests.
    pub(crate) fn numbered(mut self) -> Self {
        self.id.0[..NUMBERED.len()].copy_from_slice(&NUMBERED);
        self.habits.repeats = true;
        self
    }

    /// Whether it was given by [`Sessions::open_numbered`](crate::Sessions::open_numbered).
    #[must_use]
    pub fn is_numbered(&self) -> bool {
        self.habits.repeats && self.id.0.starts_with(&NUMBERED)
    }

    /// How long ago it was given, in milliseconds.
    pub(crate) fn age_ms(&self, now_ms: u64) -> u64 {
        let now_s = now_ms / 1_000;
        now_s.saturating_sub(self.born_s.into()) * 1_000
    }

    /// As clients have it.
    pub(crate) fn write(&self, prover: &Prover) -> String {
        let Habits {
            acks,
            repeats,
            replays,
        } = self.habits;
        let flag = |is_set: bool, flag| if is_set { flag } else { 0 };
        let flags = flag(acks, ACKS) | flag(repeats, REPEATS) | flag(replays, REPLAYS);
        let mut bytes = vec![VERSION, flags];
        bytes.extend_from_slice(&self.born_s.to_be_bytes());
        bytes.extend_from_slice(&self.id.0);
        let proof = hmac::sign(&prover.0, &bytes);
        bytes.extend_from_slice(&proof.as_ref()[..PROOF_BYTES]);
        BASE64_URL_SAFE_NO_PAD.encode(bytes)
    }

    /// Reads one; none that no node of this cluster gave.
    pub(crate) fn read(text: &str, prover: &Prover) -> Option<Self> {
        let bytes = BASE64_URL_SAFE_NO_PAD.decode(text).ok()?;
        let (open, proof) = bytes.split_at_checked(OPEN_BYTES)?;
        let right = hmac::sign(&prover.0, open);
        let differs = right.as_ref()[..PROOF_BYTES]
            .iter()
            .zip(proof)
            .fold(0, |differs, (one, other)| differs | (one ^ other));
        if proof.len() != PROOF_BYTES || differs != 0 || open[0] != VERSION {
            return None;
        }
        Some(Self {
            habits: Habits {
                acks: open[1] & ACKS != 0,
                repeats: open[1] & REPEATS != 0,
                replays: open[1] & REPLAYS != 0,
            },
            born_s: u32::from_be_bytes(open[2..6].try_into().ok()?),
            id: SessionId(open[6..].try_into().ok()?),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_names_of_the_same_cluster_are_read() {
        let env = Env::system();
        let prover = Prover::new([7; 16], ClusterId::new(1));
        for acks in [false, true] {
            let habits = Habits {
                acks,
                repeats: !acks,
                replays: acks,
            };
            let name = Name::new(habits, &env, env.clock.wall_ms());
            let text = name.write(&prover);
            assert_eq!(Name::read(&text, &prover), Some(name));
            let other = Prover::new([7; 16], ClusterId::new(2));
            assert_eq!(Name::read(&text, &other), None);
            for index in 0..text.len() {
                let mut wrong = text.clone().into_bytes();
                wrong[index] = if wrong[index] == b'A' { b'B' } else { b'A' };
                let wrong = String::from_utf8(wrong).expect("ASCII");
                assert_eq!(Name::read(&wrong, &prover), None, "{index}");
            }
        }
        for text in ["", "x", "AAAA", "ä"] {
            assert_eq!(Name::read(text, &prover), None);
        }
    }
}
