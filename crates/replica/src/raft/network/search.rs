//! Raft looks for the end of a follower's log by *steps*: single appends, each with up to a megabyte of entries. Where the first
//! one was lost, it bisects, and the follower has most of what it is sent. So it is asked first, by appends without entries.
//!
//! Invariant: Raft is told only what the follower has answered since the step was made.

use futures_util::{StreamExt as _, stream};
use openraft::raft::{AppendEntriesRequest, AppendError, AppendResult};

use super::{Link, appended};
use crate::{
    PeerError, limits,
    peers::Lane,
    raft::{
        LogId, Types,
        arriving::bytes_of,
        message::{self, AppendForm},
    },
};

type Request = AppendEntriesRequest<Types>;

impl Link {
    /// The answer to `step`, unless it has to be sent. It may then have fewer entries.
    pub(super) async fn ask_before(
        &self,
        step: &mut Request,
    ) -> Result<Option<AppendResult<Types>>, PeerError> {
        if bytes_of(step) < limits::SEARCH_STEP_UNASKED_BYTES {
            return Ok(None);
        }
        let last = step.entries.last().map(|entry| entry.log_id);
        let question = |prev_log_id| {
            message::encode(&AppendForm::from(&Request {
                vote: step.vote,
                prev_log_id,
                entries: Vec::new(),
                leader_commit: step.leader_commit,
            }))
        };
        let head = message::encode(&self.head());
        let up = stream::iter([head, question(step.prev_log_id), question(last)]);
        let down = self.open(Lane::Append, up.boxed()).await?;
        let mut down = down.take_until(self.clock.sleep(limits::APPEND_ANSWER_MAX));
        let mut answer = async || {
            let unanswered =
                || PeerError::NoAnswer("a step of the search was left unanswered".into());
            let form = appended(down.next().await.ok_or_else(unanswered)??)?;
            self.note(&form);
            Ok::<_, PeerError>(AppendResult::from(form))
        };
        if let refused @ Err(_) = answer().await? {
            return Ok(Some(refused));
        }
        match answer().await? {
            Err(AppendError::Conflict { hint, .. }) => {
                if let Some(end) = hint.and_then(|mut hint| hint.log_ids.pop()) {
                    begin_behind(step, end);
                }
                Ok(None)
            }
            answer => Ok(Some(answer)),
        }
    }
}

/// Takes the entries through `end` out of `step`, if that is one of them.
fn begin_behind(step: &mut Request, end: LogId) {
    if let Some(at) = step.entries.iter().position(|entry| entry.log_id == end) {
        step.entries.drain(..=at);
        step.prev_log_id = Some(end);
    }
}
