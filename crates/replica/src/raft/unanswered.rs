//! What a follower still owes an answer to, on one stream of entries.
//!
//! Invariant: an answer settles every message whose entries it acknowledges. One that only tells what is committed is owed
//! none, unless it is the stream's first.

use std::{
    sync::{Mutex, MutexGuard},
    time::Duration,
};

use openraft::raft::AppendEntriesRequest;

use super::{LogId, Types, arriving::bytes_of};
use crate::limits;

/// Of one stream.
#[derive(Debug, Default)]
pub(super) struct Unanswered(Mutex<Owed>);

/// The furthest places, each one more than its index: 0 is none.
#[derive(Debug, Default)]
struct Owed {
    sent: u64,
    answered: u64,
    /// When something was sent while nothing was owed, or answered since.
    since: Duration,
    /// Bytes of the largest message since nothing was owed.
    largest: u64,
}

fn number(place: Option<LogId>) -> u64 {
    1 + place.map_or(0, |place| place.index)
}

impl Unanswered {
    fn owed(&self) -> MutexGuard<'_, Owed> {
        self.0.lock().expect("nobody panics holding it")
    }

    /// `request` is sent `now`.
    pub(super) fn note_sent(&self, request: &AppendEntriesRequest<Types>, now: Duration) {
        let last = request.entries.last().map(|entry| entry.log_id);
        let mut owed = self.owed();
        if last.is_some() || owed.sent == 0 {
            if owed.sent <= owed.answered {
                (owed.since, owed.largest) = (now, 0);
            }
            owed.largest = owed.largest.max(bytes_of(request) as u64);
            owed.sent = owed.sent.max(number(last.or(request.prev_log_id)));
        }
    }

    /// The follower says `now` that it has everything up to `matched`.
    pub(super) fn note_answered(&self, matched: Option<LogId>, now: Duration) {
        let mut owed = self.owed();
        owed.answered = owed.answered.max(number(matched));
        owed.since = now;
    }

    /// How long the next answer may take. A message that is given up on its way is sent again from its beginning, so a follower
    /// behind a narrow line would never get a large one that had no more time than a small one.
    pub(super) fn patience(&self) -> Duration {
        let on_the_line = self.owed().largest / limits::APPEND_BYTES_A_SECOND_MIN;
        limits::APPEND_ANSWER_MAX + Duration::from_secs(on_the_line)
    }

    /// Since when an answer is waited for, if one is.
    pub(super) fn since(&self) -> Option<Duration> {
        let owed = self.owed();
        (owed.sent > owed.answered).then_some(owed.since)
    }
}

#[cfg(test)]
mod tests {
    use openraft::{EntryPayload, vote::RaftLeaderId as _};

    use super::*;
    use crate::raft::{Entry, LeaderId, Vote};

    fn place(index: u64) -> LogId {
        LogId::new(LeaderId::new(1, 1), index)
    }

    /// With `entries` new ones behind `prev`.
    fn request(prev: Option<u64>, entries: u64) -> AppendEntriesRequest<Types> {
        let first = prev.map_or(0, |prev| prev + 1);
        let entry = |index| Entry {
            log_id: place(index),
            payload: EntryPayload::Blank,
        };
        AppendEntriesRequest {
            vote: Vote {
                leader_id: LeaderId::new(1, 1),
                committed: true,
            },
            prev_log_id: prev.map(place),
            entries: (first..first + entries).map(entry).collect(),
            leader_commit: None,
        }
    }

    fn ms(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    #[test]
    fn entries_and_the_first_message_are_owed_an_answer_and_commits_are_not() {
        for prev in [None, Some(0), Some(7)] {
            let unanswered = Unanswered::default();
            assert_eq!(unanswered.since(), None);
            unanswered.note_sent(&request(prev, 0), ms(1));
            assert_eq!(
                unanswered.since(),
                Some(ms(1)),
                "the first, behind {prev:?}"
            );
            unanswered.note_answered(prev.map(place), ms(2));
            unanswered.note_sent(&request(prev, 0), ms(3));
            assert_eq!(unanswered.since(), None, "a commit, behind {prev:?}");
        }
    }

    #[test]
    fn the_time_runs_from_the_first_that_is_owed_an_answer_and_anew_with_each_answer() {
        let unanswered = Unanswered::default();
        unanswered.note_sent(&request(Some(7), 2), ms(10));
        unanswered.note_sent(&request(Some(9), 1), ms(20));
        assert_eq!(unanswered.since(), Some(ms(10)));
        unanswered.note_answered(Some(place(9)), ms(30));
        assert_eq!(unanswered.since(), Some(ms(30)), "the tenth has none");
        unanswered.note_answered(Some(place(10)), ms(40));
        assert_eq!(unanswered.since(), None);
        unanswered.note_sent(&request(Some(10), 1), ms(5_000));
        assert_eq!(unanswered.since(), Some(ms(5_000)));
    }
}
