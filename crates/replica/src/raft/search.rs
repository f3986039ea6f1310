//! How much of a new leader's log a follower has. Raft bisects the whole log for that, with a round trip and up to a megabyte of
//! entries a step, and commits nothing meanwhile. Most followers lack a few entries at most. So appends without entries ask about
//! the newest places, all at once, and the steps up to there need no entries, most of them no message.
//!
//! Invariant: Raft is told only of places that the follower has confirmed to this leader, and of none beyond the step. Without a
//! message it is told only the place before the step's entries, which it does not take for a sign of life.

use openraft::{
    RaftLogReader as _,
    raft::{AppendEntriesRequest, StreamAppendError, StreamAppendResult},
};

use super::{LogId, Types, log::GroupLog};

type Request = AppendEntriesRequest<Types>;
type Answer = StreamAppendResult<Types>;

/// How far before the end of the log the places lie that are asked about. A follower answers until it lacks one.
const BEFORE_END: [u64; 9] = [256, 64, 16, 8, 5, 4, 3, 2, 1];

/// That of one leader at one follower.
#[derive(Debug)]
pub(super) struct Search {
    log: GroupLog,
    /// Where the log ended when Raft began with this follower.
    end: u64,
    /// The places before that, once they were read.
    newest: Option<Vec<LogId>>,
    /// The newest place that the follower has confirmed in this search.
    found: Option<LogId>,
    /// What Raft was told last.
    told: Option<LogId>,
}

/// What to do with a step.
#[derive(Debug)]
pub(super) enum Next {
    /// Answer it with this place.
    Tell(LogId),
    /// Send these instead, and give their answers to [`Search::answer`].
    Ask(Vec<Request>),
    /// Send what is left of it.
    Send,
}

impl Search {
    pub(super) fn new(log: GroupLog) -> Self {
        Self {
            end: log.end(),
            log,
            newest: None,
            found: None,
            told: None,
        }
    }

    /// Entries are sent. Where Raft searches again, the follower may have lost some.
    pub(super) fn forget(&mut self) {
        self.found = None;
    }

    /// What to do with `step`. Entries that the follower has are taken out of one that is to be sent.
    pub(super) async fn next(&mut self, step: &mut Request) -> Next {
        let Some(before) = step.prev_log_id else {
            return Next::Send;
        };
        if (self.told..=self.found).contains(&Some(before)) {
            if self.told.replace(before) != Some(before) {
                return Next::Tell(before);
            }
            let has = (step.entries).partition_point(|it| Some(it.log_id) <= self.found);
            if has < step.entries.len() {
                step.entries.drain(..has);
                step.prev_log_id = self.found;
                return Next::Send;
            }
        }
        self.forget();
        self.questions(step).await.map_or(Next::Send, Next::Ask)
    }

    /// About the places of `step` and the newest ones; `None` where the log may be another leader's by now.
    async fn questions(&mut self, step: &Request) -> Option<Vec<Request>> {
        let newest = self.newest.get_or_insert_with(|| {
            let place = |before: &u64| self.log.place(self.end.checked_sub(*before)?).ok()?;
            BEFORE_END.iter().filter_map(place).collect()
        });
        // Another leader's entries come into the log only behind its vote.
        let vote = self.log.read_vote().await.ok()??;
        let last = step.entries.last()?.log_id;
        let own = step.entries.iter().map(|it| it.log_id);
        let later = newest.iter().copied().filter(|it| *it > last);
        let places = step.prev_log_id.into_iter().chain(own).chain(later);
        let questions = places.map(|place| Request {
            vote: step.vote,
            prev_log_id: Some(place),
            entries: Vec::new(),
            leader_commit: step.leader_commit,
        });
        (vote.leader_id == step.vote.leader_id).then(|| questions.collect())
    }

    /// The answer to `step`, from the `answers` to its questions; `None` where there are none.
    pub(super) fn answer(&mut self, step: &Request, answers: Vec<Answer>) -> Option<Answer> {
        let mut found = None;
        for answer in answers {
            match answer {
                Ok(place) => found = place,
                Err(StreamAppendError::Conflict(_)) if found.is_some() => break,
                Err(refusal) => return Some(Err(refusal)),
            }
        }
        self.found = found;
        self.told = found.min(step.entries.last().map(|it| it.log_id));
        self.told.map(|place| Ok(Some(place)))
    }
}

#[cfg(test)]
mod tests;
