//! A leader's messages on their way into a follower's Raft.
//!
//! Raft takes 64 messages of a stream before the first is on the disk. A follower whose syncs take longer than the majority's
//! would fall behind for good if each had one entry, so those that have arrived together are given to it as one.
//!
//! Invariant: entries keep their order, and no message waits for another to come.

use std::sync::Arc;

use futures_util::{Stream, StreamExt as _, future::poll_immediate, stream};
use halley_env::Clock;
use openraft::{EntryPayload, raft::AppendEntriesRequest};

use super::{Entry, Types, unwritten::Unwritten};
use crate::limits;

type Request = AppendEntriesRequest<Types>;

/// `requests`, each with entries once there is room among the `unwritten`. They are joined only for a leader that
/// `may_lack_answers`: one of an earlier release waits for an answer to each.
pub(crate) fn for_raft(
    requests: impl Stream<Item = Request> + Send + Unpin + 'static,
    may_lack_answers: bool,
    unwritten: Arc<Unwritten>,
    clock: Arc<dyn Clock>,
) -> impl Stream<Item = Request> + Send {
    let arriving = Box::new(Arriving {
        requests: requests.fuse(),
        held: None,
        may_lack_answers,
        unwritten,
        clock,
    });
    stream::unfold(arriving, async |mut arriving| {
        Some((arriving.next().await?, arriving))
    })
}

struct Arriving<S> {
    requests: stream::Fuse<S>,
    /// It did not continue the one before it.
    held: Option<Request>,
    may_lack_answers: bool,
    unwritten: Arc<Unwritten>,
    clock: Arc<dyn Clock>,
}

impl<S: Stream<Item = Request> + Unpin> Arriving<S> {
    async fn next(&mut self) -> Option<Request> {
        let mut request = match self.held.take() {
            Some(held) => held,
            None => self.requests.next().await?,
        };
        if self.may_lack_answers {
            self.join(&mut request).await;
        }
        if !request.entries.is_empty() && self.unwritten.is_full() {
            tokio::select! {
                biased;
                () = self.unwritten.room() => {}
                // The leader may have given the stream up by then, which only reading it would show.
                () = self.clock.sleep(limits::APPEND_ANSWER_MAX) => return None,
            }
        }
        Some(request)
    }

    /// Adds to `request` those that have arrived and continue it.
    async fn join(&mut self, request: &mut Request) {
        let mut bytes = bytes_of(request);
        while bytes < limits::READ_BYTES
            && (request.entries.len() as u64) < limits::APPEND_ENTRIES_MAX
            && let Some(Some(next)) = poll_immediate(self.requests.next()).await
        {
            let last = request.entries.last().map(|entry| entry.log_id);
            if (next.vote, next.prev_log_id) != (request.vote, last.or(request.prev_log_id)) {
                self.held = Some(next);
                return;
            }
            bytes += bytes_of(&next);
            request.entries.extend(next.entries);
            request.leader_commit = request.leader_commit.max(next.leader_commit);
        }
    }
}

/// Of its entries' commands.
pub(super) fn bytes_of(request: &Request) -> usize {
    let bytes = |entry: &Entry| match &entry.payload {
        EntryPayload::Normal(payload) => payload.0.len(),
        _ => 0,
    };
    request.entries.iter().map(bytes).sum()
}

#[cfg(test)]
mod tests;
