//! Changes of sessions on their way to the log. Those of a shard that come while others are under way go together.
//!
//! Invariant: the changes of one session keep the order in which they came into the queue. One that waits for room has not.

mod queue;

use std::{
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use halley_env::Env;
use halley_log::{LogError, Publisher};
use halley_shard::{Reply, SessionChange, SessionId, SessionOutcome, ShardId};
use metrics::counter;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, oneshot};

use crate::limits::{AGAIN, CHANGE_TIME, CHANGES_MAX};
pub(crate) use queue::Several;
use queue::{Answer, Queue};

type Result<T = SessionOutcome> = std::result::Result<T, LogError>;
/// What will become of a change.
pub(crate) type Outcome = oneshot::Receiver<Result>;

/// What metrics call [`SessionChange::Give`].
const GIVE: &str = "give";

/// Those of one shard.
#[derive(Debug)]
pub(crate) struct Changes {
    queue: Mutex<Queue>,
    come: Notify,
    /// For those whose outcome is waited for. An event may have all sessions of a node answered at once: they wait instead of being
    /// refused.
    room: Arc<Semaphore>,
}

impl Default for Changes {
    fn default() -> Self {
        Self {
            queue: Mutex::default(),
            come: Notify::default(),
            room: Arc::new(Semaphore::new(CHANGES_MAX)),
        }
    }
}

impl Changes {
    /// Has a change made, if there is room for it now, of whose outcome nobody is told.
    pub(crate) fn tell(&self, id: SessionId, change: &SessionChange) {
        self.add_unless_full(id, change, None);
    }

    /// The same of one whose outcome can be looked at later.
    pub(crate) fn push(&self, id: SessionId, change: &SessionChange) -> Outcome {
        let (answer, outcome) = oneshot::channel();
        self.add_unless_full(id, change, Some(answer));
        outcome
    }

    fn add_unless_full(&self, id: SessionId, change: &SessionChange, answer: Option<Answer>) {
        note_made(word(change), 1);
        let mut queue = self.queue();
        if queue.pushed() < CHANGES_MAX {
            queue.add(id, change, answer, None);
            self.come.notify_one();
        } else if let Some(answer) = answer {
            let _nobody_waits = answer.send(Err(overloaded()));
        }
    }

    /// Has a change made, as soon as there is room for it.
    pub(crate) async fn make(&self, id: SessionId, change: SessionChange, env: &Env) -> Result {
        let room = match Arc::clone(&self.room).try_acquire_owned() {
            Ok(room) => room,
            Err(_) => Box::pin(self.wait_for_room(1, env)).await?,
        };
        note_made(word(&change), 1);
        let (answer, outcome) = oneshot::channel();
        self.queue().add(id, &change, Some(answer), Some(room));
        self.come.notify_one();
        outcome.await.unwrap_or(Err(LogError::Draining))
    }

    /// The same of [`halley_shard::limits::SESSION_CHANGES_MAX`] at most, which go together: each [gives](SessionChange::Give) a
    /// batch.
    pub(crate) async fn give_all(&self, changes: Several, env: &Env) -> Vec<Result> {
        let count = changes.count();
        let room = match self.wait_for_room(count, env).await {
            Ok(room) => room,
            Err(error) => return vec![Err(error); count],
        };
        note_made(GIVE, count);
        let outcomes = self.queue().add_all(changes, room);
        self.come.notify_one();
        let mut made = Vec::with_capacity(count);
        for some in outcomes {
            let Ok(some) = some.await else { break };
            made.extend(some);
        }
        made.resize(count, Err(LogError::Draining));
        made
    }

    fn queue(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn wait_for_room(&self, count: usize, env: &Env) -> Result<OwnedSemaphorePermit> {
        let count = u32::try_from(count).map_err(|_| overloaded())?;
        tokio::select! {
            biased;
            room = Arc::clone(&self.room).acquire_many_owned(count) => Ok(room.expect("it is never closed")),
            () = env.clock.sleep(CHANGE_TIME) => Err(overloaded()),
        }
    }

    /// Brings them to the log, for as long as it is asked to.
    pub(crate) async fn bring(self: Arc<Self>, shard: ShardId, publisher: Publisher, env: Env) {
        loop {
            let Some(together) = self.queue().take() else {
                self.come.notified().await;
                continue;
            };
            let order = |left| publisher.change_listed_sessions(shard, together.changes(), left);
            let outcomes = match ordered(&env, shard, order).await {
                Ok(Reply::Sessions(outcomes)) if outcomes.len() == together.changes().count() => {
                    Ok(outcomes)
                }
                Ok(_) => Err(LogError::UnknownOutcome),
                Err(error) => Err(error),
            };
            together.answer(&outcomes);
        }
    }
}

fn note_made(word: &'static str, count: usize) {
    counter!("halley_session_changes_total", "change" => word).increment(count as u64);
}

fn overloaded() -> LogError {
    LogError::Overloaded {
        what: "changes of sessions",
        value: CHANGES_MAX as u64,
        limit: CHANGES_MAX as u64,
    }
}

/// Has a command of sessions ordered and applied. A shard learns of the feature level a moment after the cluster: until then
/// it has no answer to them.
pub(crate) async fn ordered<Ordering>(
    env: &Env,
    shard: ShardId,
    order: impl Fn(Duration) -> Ordering,
) -> std::result::Result<Reply, LogError>
where
    Ordering: Future<Output = std::result::Result<Reply, LogError>>,
{
    let ends = env.clock.monotonic() + CHANGE_TIME;
    loop {
        let left = ends.saturating_sub(env.clock.monotonic());
        match order(left).await? {
            Reply::Done if left > AGAIN => env.clock.sleep(AGAIN).await,
            Reply::Done => return Err(LogError::NoLeader { shard }),
            reply => return Ok(reply),
        }
    }
}

fn word(change: &SessionChange) -> &'static str {
    match change {
        SessionChange::Touch => "touch",
        SessionChange::Identify { .. } => "identify",
        SessionChange::Attach { .. } => "attach",
        SessionChange::Detach { .. } => "detach",
        SessionChange::Give { .. } => GIVE,
        SessionChange::Settle { .. } => "settle",
        SessionChange::Hold => "hold",
        SessionChange::End => "end",
    }
}

#[cfg(test)]
mod tests {
    use futures_util::{FutureExt as _, future::join_all};
    use halley_log::{MemoryConfig, MemoryLog};
    use halley_shard::{ClusterId, Places, Settings, ShardCount};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn more_than_there_is_room_for_wait_and_are_all_made() {
        let env = Env::system();
        let config = MemoryConfig {
            cluster: ClusterId::new(7),
            shards: ShardCount::new(1).expect("a count"),
            settings: Settings::default(),
        };
        let publisher = Publisher::new(MemoryLog::start(config, env.clone()), env.clone());
        let changes = Arc::new(Changes::default());
        let attach = || SessionChange::Attach {
            interests: Vec::new(),
            starts: Places::new(),
        };
        let id = |number: usize| SessionId((number as u128).to_le_bytes());
        let asked = (0..CHANGES_MAX + 2_000).map(|one| changes.make(id(one), attach(), &env));
        let mut asked = Box::pin(join_all(asked));
        assert!((&mut asked).now_or_never().is_none());
        // Those that do not wait have as much room of their own.
        let mut pushed: Vec<_> = (0..=CHANGES_MAX)
            .map(|one| changes.push(id(one), &SessionChange::Touch))
            .collect();
        let refused = pushed.pop().expect("one too many").await;
        assert!(matches!(refused, Ok(Err(LogError::Overloaded { .. }))));
        let bringing = Arc::clone(&changes).bring(ShardId::new(0), publisher, env.clone());
        let bringing = tokio::spawn(bringing);
        assert!(asked.await.iter().all(Result::is_ok));
        let outcomes = join_all(pushed).await;
        assert!(outcomes.iter().all(|outcome| matches!(outcome, Ok(Ok(_)))));
        bringing.abort();
    }
}
