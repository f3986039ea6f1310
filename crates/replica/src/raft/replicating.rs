//! What a leader's messages to a follower carry.
//!
//! Invariant: a follower is sent every entry and every commit, at most [`limits::COMMIT_WAITS_MAX`] late.

use std::{
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use futures_util::{Stream, StreamExt as _, future::poll_immediate, stream};
use halley_env::Clock;
use openraft::raft::AppendEntriesRequest;

use super::{Types, arriving::bytes_of, flag::Flag, spare::Spare};
use crate::limits;

type Request = AppendEntriesRequest<Types>;

/// Whether anybody reads the group at a follower, as that has said.
#[derive(Debug, Default)]
pub(super) struct Readers {
    none: Flag,
}

impl Readers {
    /// The follower has said it again.
    pub(super) fn note(&self, is_unread: bool) {
        self.none.set(is_unread);
    }

    fn are_none(&self) -> bool {
        self.none.is_set()
    }

    /// Completes once there are some.
    async fn come(&self) {
        self.none.cleared().await;
    }
}

/// `requests`, of which one without entries, which only tells what is committed, goes together with the next where `more`
/// says that an entry is about to be proposed, or while there are no `readers`. A `spare` follower without readers also gets
/// its entries together.
pub(super) fn together(
    requests: impl Stream<Item = Request> + Send + Unpin + 'static,
    more: Arc<AtomicBool>,
    readers: Arc<Readers>,
    spare: Arc<Spare>,
    clock: Arc<dyn Clock>,
) -> impl Stream<Item = Request> + Send {
    let sending = Box::new(Sending {
        requests: requests.fuse(),
        held: None,
        may_pause_until: None,
        more,
        readers,
        spare,
        clock,
    });
    stream::unfold(sending, async |mut sending| {
        Some((sending.next().await?, sending))
    })
}

struct Sending<S> {
    requests: stream::Fuse<S>,
    /// It did not continue the one before it.
    held: Option<Request>,
    /// On the monotonic clock.
    may_pause_until: Option<Duration>,
    more: Arc<AtomicBool>,
    readers: Arc<Readers>,
    spare: Arc<Spare>,
    clock: Arc<dyn Clock>,
}

impl<S: Stream<Item = Request> + Unpin> Sending<S> {
    async fn next(&mut self) -> Option<Request> {
        let request = if let Some(held) = self.held.take() {
            self.with_entries(held).await
        } else if let Some(gathered) = self.gather().await {
            gathered
        } else {
            let request = self.requests.next().await?;
            self.with_entries(request).await
        };
        self.may_pause_until =
            has_newest_entries(&request).then(|| self.clock.monotonic() + limits::COMMIT_WAITS_MAX);
        Some(request)
    }

    /// Pauses where nobody waits for the follower; the one request that Raft then makes of what has come meanwhile.
    async fn gather(&mut self) -> Option<Request> {
        if !(self.spare.is_spare() && self.readers.are_none()) {
            return None;
        }
        let left = self.may_pause_until?.checked_sub(self.clock.monotonic())?;
        tokio::select! {
            biased;
            () = self.spare.needed() => {}
            () = self.readers.come() => {}
            () = self.clock.sleep(left) => {}
        }
        poll_immediate(self.requests.next()).await?
    }

    /// `request`, or, if that has no entries, one that comes in time and says all that it says.
    async fn with_entries(&mut self, mut request: Request) -> Request {
        if !request.entries.is_empty() {
            return request;
        }
        let (more_come, is_unread) = (self.more.load(Ordering::Acquire), self.readers.are_none());
        let mut late = match more_come || is_unread {
            true => self.clock.sleep(limits::COMMIT_WAITS_MAX),
            // Publishers are answered first.
            false => Box::pin(tokio::task::yield_now()),
        };
        let mut come = pin!(self.readers.come());
        while request.entries.is_empty() {
            let next = tokio::select! {
                biased;
                next = self.requests.next() => next,
                () = &mut late => None,
                () = &mut come, if is_unread && !more_come => None,
            };
            let Some(next) = next else { break };
            if (next.vote, next.prev_log_id) != (request.vote, request.prev_log_id) {
                self.held = Some(next);
                break;
            }
            request = next;
        }
        request
    }
}

/// Whether it probably has all that the log had. A follower that catches up gets no pauses.
fn has_newest_entries(request: &Request) -> bool {
    let last = request.entries.last().map(|entry| entry.log_id);
    // A large one may have been cut short.
    last.is_some() && last >= request.leader_commit && bytes_of(request) < limits::READ_BYTES / 2
}

#[cfg(test)]
pub(super) mod tests;
