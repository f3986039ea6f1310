//! Sends a command again for a log that gives up at its first failure. Replicas and edges do not: each has a [`crate::route`].
//!
//! Invariant: what is sent again has the same bytes.

use std::time::Duration;

use bytes::Bytes;
use halley_env::Env;
use halley_shard::{Reply, ShardId};

use crate::{LogError, ShardLog, backoff::Backoff, limits, route};

/// Has `log` take `command`, again and again where that is safe, for at most `deadline`.
pub(crate) async fn repeated<L: ShardLog + ?Sized>(
    log: &L,
    shard: ShardId,
    command: Bytes,
    deadline: Duration,
    env: &Env,
) -> Result<Reply, LogError> {
    let ends = env.clock.monotonic().saturating_add(deadline);
    let cluster = log.cluster();
    let mut backoff = Backoff::new(limits::BACKOFF_LAST);
    let mut may_be_stored = false;
    loop {
        let left = ends.saturating_sub(env.clock.monotonic());
        let error = match log.submit(shard, command.clone(), left).await {
            Ok(reply) => return route::result_of(reply, may_be_stored),
            Err(error) => error,
        };
        may_be_stored |= error == LogError::UnknownOutcome;
        let passing = match error {
            LogError::UnknownOutcome | LogError::NoLeader { .. } | LogError::Behind { .. } => true,
            LogError::NoMajority { .. }
            | LogError::Overloaded { .. }
            | LogError::Unreadable(_)
            | LogError::Draining => may_be_stored,
        };
        let wait = backoff.next(env.rng.as_ref());
        let late = env.clock.monotonic() + wait >= ends;
        if late || !passing || log.cluster() != cluster {
            return Err(if may_be_stored {
                LogError::UnknownOutcome
            } else {
                error
            });
        }
        env.clock.sleep(wait).await;
    }
}
