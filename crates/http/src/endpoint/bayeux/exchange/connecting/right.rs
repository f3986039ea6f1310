//! For how long a session may read while a request of it waits.
//!
//! Invariant: nothing is given while that is in question.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    task::{Context, Poll},
    time::Duration,
};

use halley_auth::{Caller, Ended, Lease};
use halley_env::BoxFuture;
use halley_session::Name;

use crate::{
    endpoint::{bayeux::exchange::caller_of, poll::over},
    front::Front,
};

/// See the module; one without an end by default.
#[derive(Default)]
pub(super) struct Right(Option<Box<State>>);

enum State {
    /// Nobody has waited with it yet: the token that was shown with the request, its session, and the lease.
    Found(Arc<Front>, (Caller, Name), Box<Lease>),
    /// Its end is waited for; and whether it is in question just now.
    Watched(BoxFuture<'static, Ended>, Arc<AtomicBool>),
}

impl Right {
    /// One that lasts as long as `lease`, or as a newer token of the session.
    pub(super) fn leased(front: &Arc<Front>, reader: (Caller, Name), lease: Box<Lease>) -> Self {
        Self(Some(Box::new(State::Found(
            Arc::clone(front),
            reader,
            lease,
        ))))
    }

    /// Whether it lasts from `now` on for so much `more`, as far as that is known without asking anybody.
    pub(super) fn lasts(&mut self, now: Duration, more: Duration) -> bool {
        match self.0.as_deref_mut() {
            None => true,
            Some(State::Found(_, _, lease)) => lease.lasts(now) && lease.due() >= now + more,
            Some(State::Watched(..)) => false,
        }
    }

    /// Ready with nothing while something may be given.
    pub(super) fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Ended>> {
        let Some(state) = self.0.take() else {
            return Poll::Ready(Ok(()));
        };
        let state = match *state {
            State::Found(front, reader, lease) => {
                let in_question = Arc::<AtomicBool>::default();
                let over = may_read(front, reader, Some(lease), Arc::clone(&in_question));
                Box::new(State::Watched(Box::pin(over), in_question))
            }
            State::Watched(..) => state,
        };
        let State::Watched(over, in_question) = &mut **self.0.insert(state) else {
            unreachable!("it is watched from now on");
        };
        match over.as_mut().poll(cx) {
            Poll::Ready(ended) => Poll::Ready(Err(ended)),
            Poll::Pending if in_question.load(Relaxed) => Poll::Pending,
            Poll::Pending => Poll::Ready(Ok(())),
        }
    }
}

/// Completes when a session may read no longer. Its token being over while a request waits, another message may have brought a
/// newer one, or the one that was `shown` with the request still counts: while that is `in_question`, nothing is given.
async fn may_read(
    front: Arc<Front>,
    (shown, name): (Caller, Name),
    mut lease: Option<Box<Lease>>,
    in_question: Arc<AtomicBool>,
) -> Ended {
    loop {
        let ended = over(lease).await;
        if !matches!(ended, Ended::Expired | Ended::Revoked) {
            return ended;
        }
        in_question.store(true, Relaxed);
        lease = match Box::pin(renewed(&front, &shown, &name)).await {
            Some(renewed) => renewed,
            None => return ended,
        };
        in_question.store(false, Relaxed);
    }
}

/// For how long a session goes on reading by the token that it has now.
async fn renewed(front: &Front, shown: &Caller, name: &Name) -> Option<Option<Box<Lease>>> {
    let (told, interests) = front.sessions().look(name).await.ok()?;
    let caller = caller_of(front, name, &told, shown).await.ok()?;
    let access = front.access();
    access.may_go_on(&caller).ok()?;
    access.subscribe(&caller, &interests).await.ok()
}
