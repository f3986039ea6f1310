//! Whoever publishes through a follower may read there next, and expects his event. The follower has it only once it hears of
//! the commit, and to tell it at once takes a message for each entry. That is asked for where somebody has read lately. The answer
//! may be quicker even then, so readers wait for the commit, unless the shard has subscribers here.
//!
//! Invariant: no reader waits beyond [`limits::OWN_COMMIT_AWAITED_MAX`] after a publish was answered. Only a cursor makes sure.

use std::{
    sync::{Mutex, MutexGuard},
    time::Duration,
};

use halley_env::Clock;
use halley_log::follow::Source;
use halley_shard::{Reply, Revision};

use crate::limits;

/// Of one shard on this node. Times are of the monotonic clock.
#[derive(Debug, Default)]
pub(crate) struct OwnPublishes(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    readers_expected_until: Duration,
    late: Option<LateCommit>,
}

/// The newest publish or deletion that was answered here, perhaps before its commit came.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LateCommit {
    revision: Revision,
    awaited_until: Duration,
}

impl OwnPublishes {
    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().expect("nobody panics holding it")
    }

    /// Whether somebody has begun to read lately.
    pub(crate) fn was_read_lately(&self, now: Duration) -> bool {
        now < self.state().readers_expected_until
    }

    /// Commands whose commit may come late are about to be answered with `replies`.
    pub(crate) fn note_answered(&self, replies: &[Reply], now: Duration) {
        let revisions = replies.iter().filter_map(|reply| match reply {
            Reply::Published(results) => results.iter().flatten().map(|it| it.revision).max(),
            Reply::Deleted { revision, .. } => Some(*revision),
            _ => None,
        });
        let Some(newest) = revisions.max() else {
            return;
        };
        let mut state = self.state();
        if state.late.is_none_or(|late| late.revision < newest) {
            state.late = Some(LateCommit {
                revision: newest,
                awaited_until: now + limits::OWN_COMMIT_AWAITED_MAX,
            });
        }
    }

    /// Somebody begins to read; what he should wait for first.
    pub(crate) fn note_reader(&self, now: Duration) -> Option<LateCommit> {
        let mut state = self.state();
        state.readers_expected_until = now + limits::READERS_EXPECTED_FOR;
        state.late.filter(|late| now < late.awaited_until)
    }
}

impl LateCommit {
    /// Waits until `source` has the event, for at most `deadline`. Cancel-safe.
    pub(crate) async fn wait(self, source: &Source, clock: &dyn Clock, deadline: Duration) {
        let left = self.awaited_until.saturating_sub(clock.monotonic());
        // A node that lags or is cut off still answers with what it has.
        let _behind = source.reach(self.revision, clock, left.min(deadline)).await;
    }
}
