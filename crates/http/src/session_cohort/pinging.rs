//! Signs of life on the WebSockets of a cohort: whatever stands between would close one that is quiet for long.
//!
//! Invariant: none stays without a frame for longer than it would by itself.

use std::time::Duration;

use super::{member::Way, open::Open};
use crate::{carrier::websocket::frames, limits::MOVED_AT};

/// How often it is looked for those that are quiet, within the time that one may be.
const LOOKS: u32 = 3;

impl Open {
    /// When it is to be looked next.
    pub(super) fn next_pings(&self) -> Duration {
        self.front.env().clock.monotonic() + self.front.config().keepalive / LOOKS
    }

    /// Pings those that would be quiet for too long by the next look; whoever is silent, or would be old by then, leaves.
    pub(super) async fn ping(&mut self) {
        let now = self.front.env().clock.monotonic();
        if self.pings.is_none_or(|due| now < due) {
            return;
        }
        let next = *self.pings.insert(self.next_pings());
        let keepalive = self.front.config().keepalive;
        let mut ping = Vec::new();
        frames::ping(&mut ping);
        for number in self.cohort.numbers() {
            let Some(member) = self.cohort.with(number) else {
                continue;
            };
            let Way::Socket(kept) = &member.way else {
                continue;
            };
            let is_due = kept.signs.needs_ping(next, keepalive);
            if kept.signs.is_silent(now, keepalive)
                || kept.signs.is_old(next)
                || member.is_unusual(now)
                || is_due && !member.write(&ping, now)
            {
                self.cohort.release(number);
            }
            if number % MOVED_AT == 0 {
                tokio::task::yield_now().await;
            }
        }
    }
}
