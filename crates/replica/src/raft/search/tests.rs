//! What is asked in place of a step, and what Raft is told.

use openraft::{
    EntryPayload,
    storage::{IOFlushed, RaftLogStorage as _},
    vote::RaftLeaderId as _,
};

use super::*;
use crate::raft::{Entry, LeaderId, Vote, log::tests::empty};

/// The term changes shortly before the end of the log, which has 100 entries.
fn place(index: u64) -> LogId {
    LogId::new(LeaderId::new(1 + index / 97, 1), index)
}

fn entry(index: u64) -> Entry {
    Entry {
        log_id: place(index),
        payload: EntryPayload::Blank,
    }
}

fn step(behind: u64) -> Request {
    Request {
        vote: Vote::new_committed(3, 1),
        prev_log_id: Some(place(behind)),
        entries: (behind + 1..100).take(8).map(entry).collect(),
        leader_commit: None,
    }
}

async fn search() -> Search {
    let (_, mut log, _) = empty();
    let appended = log.append((0..100).map(entry), IOFlushed::noop()).await;
    appended.expect("entries in order");
    log.save_vote(&step(0).vote).await.expect("a vote");
    Search::new(log)
}

/// What comes of the step `behind` that index, at a follower that `has` the log up to another.
async fn take(search: &mut Search, behind: u64, has: u64) -> (&'static str, u64) {
    let mut step = step(behind);
    let questions = match search.next(&mut step).await {
        Next::Tell(place) => return ("known", place.index),
        Next::Ask(questions) => questions,
        Next::Send => {
            let first = step.entries[0].log_id.index;
            assert_eq!(step.prev_log_id, Some(place(first - 1)));
            return ("sent from", first);
        }
    };
    assert!(questions.iter().all(|it| it.entries.is_empty()));
    let places = questions.iter().filter_map(|it| it.prev_log_id);
    let answers = places.map(|it| match it.index <= has {
        true => Ok(Some(it)),
        false => Err(StreamAppendError::Conflict(it)),
    });
    match search.answer(&step, answers.collect()) {
        Some(Ok(Some(place))) => ("confirmed", place.index),
        Some(Err(StreamAppendError::Conflict(place))) => ("lacks", place.index),
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn only_what_the_follower_lacks_is_sent() {
    let mut search = search().await;
    assert_eq!(take(&mut search, 47, 97).await, ("confirmed", 55));
    assert_eq!(take(&mut search, 71, 97).await, ("known", 71));
    assert_eq!(take(&mut search, 87, 97).await, ("known", 87));
    assert_eq!(take(&mut search, 87, 97).await, ("confirmed", 95));
    assert_eq!(take(&mut search, 95, 97).await, ("sent from", 98));
}

#[tokio::test]
async fn one_that_is_far_behind_is_sent_nothing_until_its_end_is_found() {
    let mut search = search().await;
    assert_eq!(take(&mut search, 47, 26).await, ("lacks", 47));
    assert_eq!(take(&mut search, 23, 26).await, ("confirmed", 26));
    assert_eq!(take(&mut search, 34, 26).await, ("lacks", 34));
    assert_eq!(take(&mut search, 26, 26).await, ("confirmed", 26));
    assert_eq!(take(&mut search, 26, 26).await, ("sent from", 27));
}

#[tokio::test]
async fn what_was_found_does_not_count_in_another_search() {
    let mut search = search().await;
    take(&mut search, 47, 99).await;
    assert_eq!(take(&mut search, 23, 10).await, ("lacks", 23));
    assert_eq!(take(&mut search, 71, 10).await, ("lacks", 71));
    take(&mut search, 47, 99).await;
    search.forget();
    assert_eq!(take(&mut search, 71, 10).await, ("lacks", 71));
}

#[tokio::test]
async fn a_newer_vote_ends_it() {
    let mut search = search().await;
    let vote = Vote::new_committed(4, 2);
    let newer = || Err(StreamAppendError::HigherVote(vote));
    let answers = vec![Ok(Some(place(47))), newer()];
    assert_eq!(search.answer(&step(47), answers), Some(newer()));
    search.log.save_vote(&vote).await.expect("a vote");
    assert_eq!(take(&mut search, 47, 99).await, ("sent from", 48));
}
