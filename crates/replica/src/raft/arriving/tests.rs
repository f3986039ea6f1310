//! What a follower's Raft is given of the messages that have arrived, and when.

use std::pin::pin;

use futures_util::FutureExt as _;
use halley_env::SystemClock;

use super::*;
use crate::raft::{Payload, replicating::tests::request};

/// (entry before, entries, committed) of what Raft is given, of a stream that stays open.
fn given(
    requests: Vec<Request>,
    may_lack_answers: bool,
    unwritten: Arc<Unwritten>,
) -> impl Stream<Item = (u64, usize, u64)> {
    let requests = stream::iter(requests).chain(stream::pending());
    let clock = Arc::new(SystemClock::new());
    for_raft(requests, may_lack_answers, unwritten, clock).map(|request| {
        let places = [request.prev_log_id, request.leader_commit];
        let [prev, commit] = places.map(|place| place.expect("a place").index);
        (prev, request.entries.len(), commit)
    })
}

fn at_once(requests: Vec<Request>, may_lack_answers: bool) -> Vec<(u64, usize, u64)> {
    let mut given = pin!(given(requests, may_lack_answers, Arc::default()));
    std::iter::from_fn(|| given.next().now_or_never().flatten()).collect()
}

#[test]
fn messages_that_continue_each_other_are_joined_unless_each_needs_an_answer() {
    let requests = || vec![request(7, 0, 6), request(7, 2, 7), request(9, 0, 9)];
    assert_eq!(at_once(requests(), true), [(7, 2, 9)]);
    assert_eq!(
        at_once(requests(), false),
        [(7, 0, 6), (7, 2, 7), (9, 0, 9)]
    );
}

#[test]
fn a_hole_a_repetition_and_another_vote_each_begin_a_message() {
    let mut later = request(10, 1, 3);
    later.vote.leader_id.term += 1;
    let requests = vec![request(7, 1, 1), request(9, 1, 2), request(9, 1, 2), later];
    let apart = [(7, 1, 1), (9, 1, 2), (9, 1, 2), (10, 1, 3)];
    assert_eq!(at_once(requests, true), apart);
}

#[test]
fn a_joined_message_is_bounded_in_entries_and_bytes() {
    let many = (0..300).map(|prev| request(prev, 1, 0));
    assert_eq!(at_once(many.collect(), true), [(0, 256, 0), (256, 44, 0)]);
    let large = (0..3).map(|prev| {
        let mut request = request(prev, 1, 0);
        let half = vec![0; limits::READ_BYTES / 2];
        request.entries[0].payload = EntryPayload::Normal(Payload(half.into()));
        request
    });
    assert_eq!(at_once(large.collect(), true), [(0, 2, 0), (2, 1, 0)]);
}

#[tokio::test(start_paused = true)]
async fn entries_wait_for_the_disk_for_a_while_and_heartbeats_do_not() {
    let unwritten = Arc::<Unwritten>::default();
    let requests = vec![request(7, 0, 7), request(7, 1, 7), request(8, 1, 7)];
    let mut given = pin!(given(requests, false, Arc::clone(&unwritten)));
    let full = unwritten.count(limits::UNWRITTEN_BYTES_MAX);
    assert_eq!(given.next().now_or_never(), Some(Some((7, 0, 7))));
    assert_eq!(given.next().now_or_never(), None);
    drop(full);
    assert_eq!(given.next().now_or_never(), Some(Some((7, 1, 7))));
    let _full = unwritten.count(limits::UNWRITTEN_BYTES_MAX);
    assert_eq!(given.next().await, None);
}
