//! The bound on publishes that have found no leader and wait for one. No queue holds them, so no other bound does.
//!
//! Invariant: they are counted from their first wait until they have their results, so later ones never take their room.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use bytes::Bytes;
use halley_shard::codec;

use super::Route;
use crate::{LogError, limits::LEADERLESS_BYTES_MAX};

/// What a command is charged beyond its bytes.
const OVERHEAD_BYTES: u64 = 256;

/// Their bytes.
#[derive(Debug, Default)]
pub struct Leaderless(AtomicU64);

/// The bytes of one route among them, until this is dropped.
#[derive(Debug)]
pub struct Charge<'a> {
    among: &'a Leaderless,
    bytes: u64,
}

impl Leaderless {
    /// For a route that has not waited yet.
    pub const fn charge(&self) -> Charge<'_> {
        Charge {
            among: self,
            bytes: 0,
        }
    }
}

impl Charge<'_> {
    /// Lets the `commands` of `route` wait. Those that may be stored cannot be refused, and others than publishes have nobody who could
    /// slow down: neither are counted.
    ///
    /// # Errors
    /// Too much waits already.
    pub fn admit(&mut self, route: &Route, commands: &[Bytes]) -> Result<(), LogError> {
        if self.bytes > 0
            || route.may_be_stored()
            || !commands.iter().all(|it| codec::is_publish(it))
        {
            return Ok(());
        }
        let each = commands.iter().map(|it| it.len() as u64 + OVERHEAD_BYTES);
        let bytes: u64 = each.sum();
        let with_them = |all: u64| Some(all + bytes).filter(|all| *all <= LEADERLESS_BYTES_MAX);
        let added = self.among.0.try_update(Relaxed, Relaxed, with_them);
        added.map_err(|value| LogError::Overloaded {
            what: LogError::LEADERLESS,
            value,
            limit: LEADERLESS_BYTES_MAX,
        })?;
        self.bytes = bytes;
        Ok(())
    }
}

impl Drop for Charge<'_> {
    fn drop(&mut self) {
        if self.bytes > 0 {
            self.among.0.fetch_sub(self.bytes, Relaxed);
        }
    }
}
