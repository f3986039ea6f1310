//! Which reads each follower has confirmed this leader for.
//!
//! Raft matches answers with requests by their last entry. So it takes the answer to an entry also for that to a later request that
//! only tells a commit, and an answer from before an election would confirm a read after it.
//!
//! Invariant: a read is confirmed only by answers to messages that were sent after it began.

use std::{
    collections::VecDeque,
    sync::{
        Arc, Mutex, MutexGuard,
        atomic::{AtomicU64, Ordering},
    },
};

use openraft::raft::AppendEntriesRequest;
use tokio::sync::Notify;

use super::Types;
use crate::{identity::NodeId, recent::Recent, voters::Voters};

/// Messages of one stream that are remembered until they are answered. Later ones confirm no further reads.
const REMEMBERED_MAX: usize = 4_096;

/// A term, and how many reads had begun on this node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ReadMark {
    pub(crate) term: u64,
    pub(crate) count: u64,
}

/// Of one group.
#[derive(Debug, Default)]
pub(crate) struct Confirmed {
    begun: AtomicU64,
    by_follower: Mutex<Recent<NodeId, ReadMark>>,
    changed: Notify,
}

impl Confirmed {
    fn by_follower(&self) -> MutexGuard<'_, Recent<NodeId, ReadMark>> {
        self.by_follower.lock().expect("nobody panics holding it")
    }

    /// A read begins; how many have with it.
    pub(crate) fn begin_read(&self) -> u64 {
        self.begun.fetch_add(1, Ordering::SeqCst) + 1
    }

    /// What the answer to a `request` that is about to be sent will confirm.
    pub(super) fn reads_before(&self, request: &AppendEntriesRequest<Types>) -> ReadMark {
        ReadMark {
            term: request.vote.leader_id.term,
            count: self.begun.load(Ordering::SeqCst),
        }
    }

    /// `follower` knew of no later term after these `reads` had begun.
    pub(super) fn note(&self, follower: NodeId, reads: ReadMark) {
        let mut known = self.by_follower();
        if known.get(&follower) < Some(&reads) {
            known.insert(follower, reads);
            drop(known);
            self.changed.notify_waiters();
        }
    }

    /// Completes once a majority of the `voters`, their `leader` counted, has confirmed `reads`. Cancel-safe.
    pub(crate) async fn by_majority(
        &self,
        reads: ReadMark,
        leader: NodeId,
        voters: impl Fn() -> Voters,
    ) {
        // In a later term of this node's, another one may have led in between.
        let covers = |known: &ReadMark| known.term == reads.term && known.count >= reads.count;
        let agrees =
            |node: &NodeId| *node == leader || self.by_follower().get(node).is_some_and(covers);
        loop {
            let changed = self.changed.notified();
            if voters().has_majority(agrees) {
                return;
            }
            changed.await;
        }
    }
}

/// Confirms reads by the answers on one stream of entries. Behind slow syncs those of heartbeats come too late to count.
#[derive(Debug)]
pub(super) struct StreamConfirmations {
    confirmed: Arc<Confirmed>,
    follower: NodeId,
    sent: Mutex<Sent>,
}

#[derive(Debug, Default)]
struct Sent {
    newest: ReadMark,
    /// With the index of the first entry that was sent after them.
    unanswered: VecDeque<(u64, ReadMark)>,
}

impl StreamConfirmations {
    pub(super) fn new(confirmed: Arc<Confirmed>, follower: NodeId) -> Self {
        Self {
            confirmed,
            follower,
            sent: Mutex::default(),
        }
    }

    fn sent(&self) -> MutexGuard<'_, Sent> {
        self.sent.lock().expect("nobody panics holding it")
    }

    /// `request` is about to be sent.
    pub(super) fn note_sent(&self, request: &AppendEntriesRequest<Types>) {
        let Some(first) = request.entries.first() else {
            return;
        };
        let (reads, mut sent) = (self.confirmed.reads_before(request), self.sent());
        if reads > sent.newest && sent.unanswered.len() < REMEMBERED_MAX {
            sent.newest = reads;
            sent.unanswered.push_back((first.log_id.index, reads));
        }
    }

    /// The follower has taken the stream's entries through `index`.
    pub(super) fn note_answered(&self, index: u64) {
        let unanswered = &mut self.sent().unanswered;
        let answered = unanswered.partition_point(|(first, _)| *first <= index);
        if let Some((_, reads)) = unanswered.drain(..answered).next_back() {
            self.confirmed.note(self.follower, reads);
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;
    use crate::raft::unanswered::tests::request;

    fn node(id: u64) -> NodeId {
        NodeId::new(id).expect("not zero")
    }

    fn is_confirmed(confirmed: &Confirmed, count: u64, voters: u64) -> bool {
        let voters = || Voters::founders((1..=voters).map(node));
        let waiting = confirmed.by_majority(ReadMark { term: 1, count }, node(1), voters);
        waiting.now_or_never().is_some()
    }

    #[test]
    fn only_entries_that_were_sent_after_a_read_confirm_it() {
        let confirmed = Arc::new(Confirmed::default());
        let stream = StreamConfirmations::new(Arc::clone(&confirmed), node(2));
        stream.note_sent(&request(Some(7), 1));
        let first = confirmed.begin_read();
        stream.note_sent(&request(Some(8), 0));
        stream.note_sent(&request(Some(8), 2));
        let second = confirmed.begin_read();
        stream.note_sent(&request(Some(10), 1));
        for (index, expected) in [(8, [false, false]), (10, [true, false]), (11, [true, true])] {
            stream.note_answered(index);
            let both = [first, second].map(|read| is_confirmed(&confirmed, read, 3));
            assert_eq!(both, expected, "through {index}");
        }
    }

    #[test]
    fn it_takes_a_majority_of_voters_in_the_term_of_the_read() {
        let confirmed = Confirmed::default();
        let count = confirmed.begin_read();
        assert!(is_confirmed(&confirmed, count, 1));
        for (follower, term) in [(2, 1), (3, 0), (4, 2), (6, 1)] {
            confirmed.note(node(follower), ReadMark { term, count });
        }
        assert!(!is_confirmed(&confirmed, count, 5));
        confirmed.note(node(3), ReadMark { term: 1, count });
        assert!(is_confirmed(&confirmed, count, 5));
    }
}
