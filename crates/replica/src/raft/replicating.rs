//! What a leader's messages to a follower carry.
//!
//! Invariant: a follower is told of everything that is committed, at most [`limits::COMMIT_WAITS_MAX`] late.

use std::{
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use futures_util::{Stream, StreamExt as _, stream};
use halley_env::Clock;
use openraft::raft::AppendEntriesRequest;
use tokio::sync::Notify;

use super::Types;
use crate::limits;

type Request = AppendEntriesRequest<Types>;

/// Whether anybody reads the group at a follower, as that has said.
#[derive(Debug, Default)]
pub(super) struct Readers {
    none: AtomicBool,
    come: Notify,
}

impl Readers {
    /// The follower has said it again.
    pub(super) fn note(&self, is_unread: bool) {
        if self.none.swap(is_unread, Ordering::AcqRel) && !is_unread {
            self.come.notify_waiters();
        }
    }
}

/// `requests`, of which one without entries, which only tells what is committed, goes together with the next where `more`
/// says that an entry is about to be proposed, or while there are no `readers`.
pub(super) fn together(
    requests: impl Stream<Item = Request> + Send + Unpin + 'static,
    more: Arc<AtomicBool>,
    readers: Arc<Readers>,
    clock: Arc<dyn Clock>,
) -> impl Stream<Item = Request> + Send {
    let state = (requests.fuse(), None, more, readers, clock);
    stream::unfold(state, async |(mut requests, held, more, readers, clock)| {
        let mut request: Request = match held {
            Some(held) => held,
            None => requests.next().await?,
        };
        let mut held = None;
        {
            let mut come = pin!(readers.come.notified());
            come.as_mut().enable();
            let (more_come, is_unread) = (
                more.load(Ordering::Acquire),
                readers.none.load(Ordering::Acquire),
            );
            if request.entries.is_empty() {
                let mut late = match more_come || is_unread {
                    true => clock.sleep(limits::COMMIT_WAITS_MAX),
                    // Publishers are answered first.
                    false => Box::pin(tokio::task::yield_now()),
                };
                while request.entries.is_empty() {
                    let next = tokio::select! {
                        biased;
                        next = requests.next() => next,
                        () = &mut late => None,
                        () = &mut come, if !more_come => None,
                    };
                    let Some(next) = next else { break };
                    if (next.vote, next.prev_log_id) != (request.vote, request.prev_log_id) {
                        held = Some(next);
                        break;
                    }
                    request = next;
                }
            }
        }
        Some((request, (requests, held, more, readers, clock)))
    })
}

#[cfg(test)]
pub(super) mod tests;
