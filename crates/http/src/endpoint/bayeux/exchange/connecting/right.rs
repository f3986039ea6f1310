//! For how long a session may read while a request of it waits.
//!
//! Invariant: nothing is given while that is in question.

use std::{
    future::poll_fn,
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
use halley_shard::{Interest, Revision, Session};

use crate::{
    endpoint::{
        bayeux::exchange::{Wrong, caller_of},
        poll::over,
    },
    front::Front,
    reject::Reject,
};

/// See the module; by default that of a node where everybody may do everything.
#[derive(Default)]
pub(super) struct Right(Option<Box<Judged>>);

struct Judged {
    front: Arc<Front>,
    /// The token that was shown with the request.
    shown: Caller,
    name: Name,
    /// The session's subscriptions up to here are covered.
    revision: Revision,
    state: State,
}

enum State {
    /// Nobody has waited with it yet, or it has no end.
    Found(Option<Box<Lease>>),
    /// Its end is waited for; and whether it is in question just now.
    Watched(BoxFuture<'static, Ended>, Arc<AtomicBool>),
}

impl Right {
    /// One to what a session read at `revision`. It lasts as long as `lease`, or as a newer token of the session.
    pub(super) fn judged(
        front: &Arc<Front>,
        (shown, name): (Caller, Name),
        revision: Revision,
        lease: Option<Box<Lease>>,
    ) -> Self {
        Self(Some(Box::new(Judged {
            front: Arc::clone(front),
            shown,
            name,
            revision,
            state: State::Found(lease),
        })))
    }

    /// Whether it lasts from `now` on for so much `more`, as far as that is known without asking anybody.
    pub(super) fn lasts(&mut self, now: Duration, more: Duration) -> bool {
        match self.0.as_deref_mut().map(|judged| &mut judged.state) {
            None | Some(State::Found(None)) => true,
            Some(State::Found(Some(lease))) => lease.lasts(now) && lease.due() >= now + more,
            Some(State::Watched(..)) => false,
        }
    }

    /// Ready with nothing while something may be given.
    pub(super) fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Ended>> {
        let Some(judged) = self.0.as_deref_mut() else {
            return Poll::Ready(Ok(()));
        };
        if let State::Found(lease @ Some(_)) = &mut judged.state {
            let in_question = Arc::<AtomicBool>::default();
            let (front, reader) = (
                Arc::clone(&judged.front),
                (judged.shown.clone(), judged.name),
            );
            let over = may_read(front, reader, lease.take(), Arc::clone(&in_question));
            // Else a task that has run for long is told to wait, which looks like a right that lasts.
            judged.state = State::Watched(Box::pin(tokio::task::unconstrained(over)), in_question);
        }
        let State::Watched(over, in_question) = &mut judged.state else {
            return Poll::Ready(Ok(()));
        };
        match over.as_mut().poll(cx) {
            Poll::Ready(ended) => Poll::Ready(Err(ended)),
            Poll::Pending if in_question.load(Relaxed) => Poll::Pending,
            Poll::Pending => Poll::Ready(Ok(())),
        }
    }

    /// Whether the events that were read for `session` may be given. A revocation may have come with them, and it may have
    /// subscribed to more while its request waited, by another token.
    pub(super) async fn check_answer(&mut self, session: Option<&Session>) -> Result<(), Wrong> {
        poll_fn(|cx| self.poll(cx)).await.map_err(Reject::from)?;
        let (Some(judged), Some(session)) = (self.0.as_deref_mut(), session) else {
            return Ok(());
        };
        let all = session.subscriptions.iter();
        let added = all.filter(|one| one.revision > judged.revision);
        let added: Vec<_> = added.map(|one| one.interest.clone()).collect();
        // No hook is asked while the token counts: this older request may lack the header fields of the one that subscribed.
        let access = judged.front.access();
        let counts = |caller| added.iter().all(|one| access.could_read(&caller, one));
        if added.is_empty() || access.recall(&session.who, &judged.shown).is_ok_and(counts) {
            return Ok(());
        }
        Box::pin(allow(&judged.front, &judged.shown, &judged.name, &added)).await
    }
}

/// Whether a session may read `wanted` by the token that it has now.
async fn allow(
    front: &Front,
    shown: &Caller,
    name: &Name,
    wanted: &[Interest],
) -> Result<(), Wrong> {
    let (told, _) = front.sessions().look(name).await?;
    let caller = caller_of(front, name, &told, shown).await?;
    front.access().subscribe(&caller, wanted).await?;
    Ok(())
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
