//! How far a shard's leader is, asked once for all who want to know at the same time.
//!
//! Invariant: whoever asks is told of a question that went out after he came.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering::Relaxed},
};

use halley_env::Env;
use halley_log::{LogError, ShardLog};
use halley_shard::{Revision, ShardId};
use tokio::sync::Mutex;

use crate::limits::READ_TIME;

/// Questions about one shard.
#[derive(Debug, Default)]
pub(crate) struct Heads {
    /// How many have gone out.
    asked: AtomicU64,
    last: Mutex<Last>,
}

/// The last answer.
#[derive(Debug)]
struct Last {
    /// To which question.
    question: u64,
    head: Result<Revision, LogError>,
}

impl Default for Last {
    fn default() -> Self {
        Self {
            question: 0,
            head: Ok(Revision::ZERO),
        }
    }
}

impl Heads {
    /// What was acknowledged before this was called lies at or below it.
    pub(crate) async fn head(
        self: &Arc<Self>,
        log: &Arc<dyn ShardLog>,
        shard: ShardId,
        env: &Env,
    ) -> Result<Revision, LogError> {
        let next = self.asked.load(Relaxed) + 1;
        let (heads, log) = (Arc::clone(self), Arc::clone(log));
        let asking = async move {
            let mut last = heads.last.lock().await;
            if last.question < next {
                let question = heads.asked.fetch_add(1, Relaxed) + 1;
                let head = log.barrier(shard, READ_TIME).await;
                *last = Last { question, head };
            }
            last.head.clone()
        };
        env.unattended("session-head", Box::pin(asking)).await
    }
}
