//! Changes of sessions on their way to the log. Those of a shard that come while others are under way go together.
//!
//! Invariant: the changes of one session keep the order in which they came into the queue. One that waits for room has not.

use std::{
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use halley_env::Env;
use halley_log::{LogError, Publisher};
use halley_shard::{
    Command, Interest, Reply, SessionChange, SessionId, SessionOutcome, ShardId,
    limits::SESSION_CHANGES_MAX,
};
use metrics::counter;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, oneshot};

use crate::limits::{AGAIN, CHANGE_TIME, CHANGES_BYTES, CHANGES_MAX};

type Result<T = SessionOutcome> = std::result::Result<T, LogError>;
/// What will become of a change.
pub(crate) type Outcome = oneshot::Receiver<Result>;

/// Those of one shard.
#[derive(Debug)]
pub(crate) struct Changes {
    queue: Mutex<Queue>,
    come: Notify,
    /// For those whose outcome is waited for. An event may have all sessions of a node answered at once: they wait instead of being
    /// refused.
    room: Arc<Semaphore>,
}

#[derive(Debug, Default)]
struct Queue {
    waiting: Vec<Waiting>,
    /// So many of them were pushed, and have no place in `room`.
    pushed: usize,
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

#[derive(Debug)]
struct Waiting {
    id: SessionId,
    change: SessionChange,
    answer: oneshot::Sender<Result>,
    /// None of one that was pushed.
    room: Option<OwnedSemaphorePermit>,
}

impl Changes {
    /// Has a change made, if there is room for it now; whoever does not wait for its outcome, drops it.
    pub(crate) fn push(&self, id: SessionId, change: SessionChange) -> Outcome {
        self.add(id, change, None)
    }

    /// Has a change made, as soon as there is room for it.
    pub(crate) async fn make(&self, id: SessionId, change: SessionChange, env: &Env) -> Result {
        let room = match Arc::clone(&self.room).try_acquire_owned() {
            Ok(room) => room,
            Err(_) => Box::pin(self.wait_for_room(1, env)).await?,
        };
        let outcome = self.add(id, change, Some(room)).await;
        outcome.unwrap_or(Err(LogError::Draining))
    }

    /// The same of [`SESSION_CHANGES_MAX`] at most, which go together.
    pub(crate) async fn make_all(
        &self,
        changes: Vec<(SessionId, SessionChange)>,
        env: &Env,
    ) -> Vec<Result> {
        let count = changes.len();
        let mut room = match self.wait_for_room(count, env).await {
            Ok(room) => room,
            Err(error) => return vec![Err(error); count],
        };
        for same in changes.chunk_by(|one, next| word(&one.1) == word(&next.1)) {
            note_made(&same[0].1, same.len());
        }
        let mut outcomes = Vec::with_capacity(count);
        let waiting = changes.into_iter().map(|(id, change)| {
            let (answer, outcome) = oneshot::channel();
            outcomes.push(outcome);
            Waiting {
                id,
                change,
                answer,
                room: room.split(1),
            }
        });
        self.queue().waiting.extend(waiting);
        self.come.notify_one();
        let mut made = Vec::with_capacity(count);
        for outcome in outcomes {
            made.push(outcome.await.unwrap_or(Err(LogError::Draining)));
        }
        made
    }

    fn queue(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn add(
        &self,
        id: SessionId,
        change: SessionChange,
        room: Option<OwnedSemaphorePermit>,
    ) -> Outcome {
        note_made(&change, 1);
        let (answer, outcome) = oneshot::channel();
        let mut queue = self.queue();
        if room.is_none() && queue.pushed >= CHANGES_MAX {
            let _nobody_waits = answer.send(Err(overloaded()));
            return outcome;
        }
        queue.pushed += usize::from(room.is_none());
        queue.waiting.push(Waiting {
            id,
            change,
            answer,
            room,
        });
        self.come.notify_one();
        outcome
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
            let together = self.take();
            if together.is_empty() {
                self.come.notified().await;
                continue;
            }
            let apart = together.into_iter();
            let (changes, answers): (Vec<_>, Vec<_>) =
                apart.map(|one| ((one.id, one.change), one.answer)).unzip();
            let reply = ordered(&env, shard, |left| {
                let changes = changes.clone();
                let command = |stamp| Command::Sessions { stamp, changes };
                publisher.command_once(shard, command, left)
            });
            let reply = reply.await;
            let outcomes = match reply {
                Ok(Reply::Sessions(outcomes)) if outcomes.len() == answers.len() => {
                    outcomes.into_iter().map(Ok).collect()
                }
                Ok(_) => vec![Err(LogError::UnknownOutcome); answers.len()],
                Err(error) => vec![Err(error); answers.len()],
            };
            for (answer, outcome) in answers.into_iter().zip(outcomes) {
                let _nobody_waits = answer.send(outcome);
            }
        }
    }

    fn take(&self) -> Vec<Waiting> {
        let mut queue = self.queue();
        let Queue { waiting, pushed } = &mut *queue;
        let mut bytes = 0;
        let fits = |one: &&Waiting| {
            bytes += size(&one.change);
            bytes <= CHANGES_BYTES
        };
        let count = waiting.iter().take_while(fits).count();
        let count = count.clamp(1, SESSION_CHANGES_MAX).min(waiting.len());
        let taken: Vec<_> = waiting.drain(..count).collect();
        if waiting.is_empty() {
            // After a rush.
            waiting.shrink_to_fit();
        }
        *pushed -= taken.iter().filter(|one| one.room.is_none()).count();
        taken
    }
}

fn note_made(change: &SessionChange, count: usize) {
    counter!("halley_session_changes_total", "change" => word(change)).increment(count as u64);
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

/// Bytes of a change, about.
fn size(change: &SessionChange) -> usize {
    const OWN_BYTES: usize = 64;
    const PLACE_BYTES: usize = 10;
    let names = |interests: &[Interest]| {
        let names = interests.iter().map(|one| one.as_str().len() + 2);
        names.sum::<usize>()
    };
    OWN_BYTES
        + match change {
            SessionChange::Identify { who } => who.len(),
            SessionChange::Attach { interests, starts } => {
                names(interests) + PLACE_BYTES * starts.len()
            }
            SessionChange::Detach { interests } => names(interests),
            SessionChange::Give { given, .. } => {
                given.request.len() + PLACE_BYTES * (given.from.len() + given.to.len())
            }
            SessionChange::Touch
            | SessionChange::Settle { .. }
            | SessionChange::Hold
            | SessionChange::End => 0,
        }
}

fn word(change: &SessionChange) -> &'static str {
    match change {
        SessionChange::Touch => "touch",
        SessionChange::Identify { .. } => "identify",
        SessionChange::Attach { .. } => "attach",
        SessionChange::Detach { .. } => "detach",
        SessionChange::Give { .. } => "give",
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
            .map(|one| changes.push(id(one), SessionChange::Touch))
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
