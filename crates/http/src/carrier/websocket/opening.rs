//! What a socket has asked that may take a while, a subscription or another token, and what was asked behind it.
//!
//! Invariant: what comes behind it is done behind it, so that nothing is missed of what a client publishes next, and nothing is
//! judged by a token that it has replaced.

use std::{fmt, sync::Arc};

use futures_util::future::join_all;
use halley_auth::{Caller, Lease};
use halley_env::BoxFuture;
use halley_hub::{SubscribeRequest, Subscription};
use halley_shard::Interest;
use halley_wire::socket::{Id, Question};

use super::waiting::{Arrival, Waiting};
use crate::{front::Front, reject::Reject};

/// How long something is allowed, where that has an end.
pub(super) type Leased = Option<Box<Lease>>;

/// What became of it.
pub(super) enum Done {
    /// A subscription.
    Opened(Result<(Subscription, Leased), Reject>),
    /// What another token says of each subscription that there is.
    Judged(Vec<(Id, Result<Leased, Reject>)>),
}

/// At most one at a time.
#[derive(Default)]
pub(super) struct Opening {
    under_way: Option<(Id, BoxFuture<'static, Done>)>,
    /// Whether that is another token.
    is_judging: bool,
    behind: Waiting<Question>,
}

impl Opening {
    /// Whether something is under way.
    pub(super) fn is_under_way(&self) -> bool {
        self.under_way.is_some()
    }

    /// Whether whatever is asked now has to wait.
    pub(super) fn is_waited_for(&self) -> bool {
        self.is_under_way() || self.behind.len() > 0
    }

    /// Whether another token is asked about. What the one before it allowed goes on, or ends, with the answer.
    pub(super) fn is_judging(&self) -> bool {
        self.is_judging
    }

    /// Whether no more can wait behind it.
    pub(super) fn is_full(&self) -> bool {
        self.behind.is_full()
    }

    /// Begins a subscription.
    pub(super) fn begin(
        &mut self,
        id: Id,
        front: &Arc<Front>,
        caller: Caller,
        request: SubscribeRequest,
    ) {
        let front = Arc::clone(front);
        let opening = async move {
            let access = front.access();
            let lease = access.subscribe(&caller, &request.interests).await?;
            Ok((front.hub().subscribe(request).await?, lease))
        };
        let opening = async move { Done::Opened(opening.await) };
        self.under_way = Some((id, Box::pin(opening)));
    }

    /// Begins to ask what `caller` may still read of `all`.
    pub(super) fn judge(
        &mut self,
        id: Id,
        front: &Arc<Front>,
        caller: Caller,
        all: Vec<(Id, Vec<Interest>)>,
    ) {
        let front = Arc::clone(front);
        let judging = async move {
            let judged = join_all(all.iter().map(async |(id, interests)| {
                let allowed = front.access().subscribe(&caller, interests).await;
                (*id, allowed.map_err(Reject::from))
            }));
            Done::Judged(judged.await)
        };
        self.is_judging = true;
        self.under_way = Some((id, Box::pin(judging)));
    }

    /// Has a question wait until it is done.
    ///
    /// # Errors
    /// Too many do.
    pub(super) fn wait(&mut self, question: Question, arrival: Arrival) -> Result<(), Reject> {
        self.behind.push(question, arrival)
    }

    /// The next question that has waited; none while something is under way.
    pub(super) fn next_question(&mut self) -> Option<(Question, Arrival)> {
        match self.under_way {
            None => self.behind.pop(),
            Some(_) => None,
        }
    }

    /// Gives up what is under way.
    pub(super) fn give_up(&mut self) {
        (self.under_way, self.is_judging) = (None, false);
    }

    /// What was begun; never while there is nothing. Cancel-safe.
    pub(super) async fn next(&mut self) -> (Id, Done) {
        let Some((id, opening)) = &mut self.under_way else {
            return std::future::pending().await;
        };
        let done = (*id, opening.await);
        self.under_way = None;
        self.is_judging = false;
        done
    }
}

impl fmt::Debug for Opening {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Opening")
            .field("under_way", &self.under_way.as_ref().map(|(id, _)| id))
            .field("behind", &self.behind.len())
            .finish_non_exhaustive()
    }
}
