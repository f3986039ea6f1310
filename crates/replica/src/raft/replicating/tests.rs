//! When a follower is sent what: a commit waits a moment for the next entry, and entries wait only at a spare follower.

use halley_env::SystemClock;
use openraft::{EntryPayload, vote::RaftLeaderId as _};
use tokio::{sync::mpsc, time::Instant};

use super::*;
use crate::raft::{Entry, LeaderId, LogId, Vote, spare::Committed};

fn place(index: u64) -> LogId {
    LogId::new(LeaderId::new(1, 1), index)
}

/// Behind entry `prev`, with `entries` new ones, when all through `commit` are committed.
pub(in crate::raft) fn request(prev: u64, entries: u64, commit: u64) -> Request {
    let entry = |index| Entry {
        log_id: place(index),
        payload: EntryPayload::Blank,
    };
    Request {
        vote: Vote {
            leader_id: LeaderId::new(1, 1),
            committed: true,
        },
        prev_log_id: Some(place(prev)),
        entries: (prev + 1..=prev + entries).map(entry).collect(),
        leader_commit: Some(place(commit)),
    }
}

/// (entry before, entries, committed) of what comes out, and milliseconds until then.
async fn sent(requests: Vec<Request>, more: bool) -> Vec<((u64, usize, u64), u128)> {
    sent_to(Arc::default(), Arc::default(), requests, more).await
}

async fn sent_to(
    readers: Arc<Readers>,
    spare: Arc<Spare>,
    requests: Vec<Request>,
    more: bool,
) -> Vec<((u64, usize, u64), u128)> {
    let (up, mut queued) = mpsc::unbounded_channel();
    for request in requests {
        up.send(request).expect("it is there");
    }
    let began = Instant::now();
    let queued = stream::poll_fn(move |context| queued.poll_recv(context));
    let out = together(
        queued,
        Arc::new(AtomicBool::new(more)),
        readers,
        spare,
        Arc::new(SystemClock::new()),
    );
    let mut out = std::pin::pin!(out);
    let mut seen = Vec::new();
    // The leader lives on: its stream does not end.
    while let Ok(Some(one)) = tokio::time::timeout(limits::COMMIT_WAITS_MAX * 10, out.next()).await
    {
        let index = |place: Option<LogId>| place.expect("there is one").index;
        let told = (
            index(one.prev_log_id),
            one.entries.len(),
            index(one.leader_commit),
        );
        seen.push((told, began.elapsed().as_millis()));
    }
    drop(up);
    seen
}

#[tokio::test(start_paused = true)]
async fn what_is_committed_goes_with_the_entry_that_is_about_to_come() {
    let commit_then_entry = || vec![request(7, 0, 7), request(7, 1, 7)];
    for more in [true, false] {
        assert_eq!(sent(commit_then_entry(), more).await, [((7, 1, 7), 0)]);
    }
    assert_eq!(
        sent(vec![request(7, 0, 7)], false).await,
        [((7, 0, 7), 0)],
        "none is about to come"
    );
}

#[tokio::test(start_paused = true)]
async fn it_does_not_wait_for_long_and_nothing_else_waits() {
    let late = limits::COMMIT_WAITS_MAX.as_millis();
    let seen = sent(vec![request(7, 0, 7)], true).await;
    assert!(
        matches!(seen[..], [((7, 0, 7), at)] if (late..=late + 1).contains(&at)),
        "{seen:?}"
    );
    // After a conflict the next one begins elsewhere: the follower must see both.
    let apart = vec![request(7, 0, 7), request(5, 2, 7)];
    assert_eq!(sent(apart, true).await, [((7, 0, 7), 0), ((5, 2, 7), 0)]);
}

#[tokio::test(start_paused = true)]
async fn where_nobody_reads_it_waits_until_somebody_does() {
    let readers = Arc::<Readers>::default();
    readers.note(true);
    let late = limits::COMMIT_WAITS_MAX.as_millis();
    let seen = sent_to(
        Arc::clone(&readers),
        Arc::default(),
        vec![request(7, 0, 7)],
        false,
    )
    .await;
    assert!(
        matches!(seen[..], [((7, 0, 7), at)] if at >= late),
        "{seen:?}"
    );
    let coming = async {
        tokio::time::sleep(limits::COMMIT_WAITS_MAX / 5).await;
        readers.note(false);
    };
    let sending = sent_to(
        Arc::clone(&readers),
        Arc::default(),
        vec![request(7, 0, 7)],
        false,
    );
    let (seen, ()) = tokio::join!(sending, coming);
    assert!(
        matches!(seen[..], [((7, 0, 7), at)] if at < late),
        "{seen:?}"
    );
}

/// A follower without readers that has answered entry 7 after its commit.
fn unread_and_spare() -> (Arc<Readers>, Arc<Spare>) {
    let (readers, committed) = (Readers::default(), Committed::default());
    readers.note(true);
    committed.note(Some(place(7)));
    let spare = Spare::new(Arc::new(committed));
    spare.note_answered(Some(place(7)));
    (Arc::new(readers), Arc::new(spare))
}

#[tokio::test(start_paused = true)]
async fn a_spare_follower_gets_no_pauses_while_it_catches_up_and_no_commit_waits_twice() {
    let (readers, spare) = unread_and_spare();
    let catching_up = [request(7, 1, 10), request(8, 1, 10), request(9, 1, 10)];
    let requests = [&catching_up[..], &[request(10, 1, 10), request(11, 0, 11)]].concat();
    let seen = sent_to(readers, spare, requests, false).await;
    let late = limits::COMMIT_WAITS_MAX.as_millis();
    let pauses: Vec<_> = seen.iter().map(|(_, at)| at / late).collect();
    assert_eq!(pauses, [0, 0, 0, 1, 2], "{seen:?}");
}

#[tokio::test(start_paused = true)]
async fn a_pause_ends_when_readers_come_or_a_commit_has_waited_for_the_follower() {
    for readers_come in [true, false] {
        let (readers, spare) = unread_and_spare();
        let answering = async {
            tokio::time::sleep(limits::COMMIT_WAITS_MAX / 5).await;
            match readers_come {
                true => readers.note(false),
                false => spare.note_answered(Some(place(8))),
            }
        };
        let requests = vec![request(7, 1, 7), request(8, 1, 7)];
        let sending = sent_to(Arc::clone(&readers), Arc::clone(&spare), requests, false);
        let (seen, ()) = tokio::join!(sending, answering);
        assert_eq!(seen, [((7, 1, 7), 0), ((8, 1, 7), 1)]);
    }
}
