//! How long a subscription of a socket is allowed.
//!
//! Invariant: a question that was begun is waited for, whatever else happens on the socket.

use std::{
    task::{Context, Poll},
    time::Duration,
};

use futures_util::FutureExt as _;
use halley_auth::{Access, Caller, Ended, Lease};
use halley_env::BoxFuture;

use super::opening::Leased;

/// The right to one subscription.
pub(super) enum Right {
    /// It has no end.
    Endless,
    /// It counts until that completes, and is looked at again then.
    Leased(Box<Lease>, BoxFuture<'static, ()>),
    /// It is looked at.
    Asked(BoxFuture<'static, Result<Box<Lease>, Ended>>),
    /// It has ended; another token may give a new one.
    Over,
}

impl Right {
    pub(super) fn new(lease: Leased) -> Self {
        match lease {
            Some(lease) => {
                let due = Box::pin(lease.falls_due());
                Self::Leased(lease, due)
            }
            None => Self::Endless,
        }
    }

    /// Whether it counts, and nobody is asked about it just now.
    pub(super) fn is_settled(&self) -> bool {
        !matches!(self, Self::Asked(_) | Self::Over)
    }

    /// Whether nothing may be delivered: it is over, or [`Right::poll_over`] has to look at it.
    pub(super) fn is_due(&mut self, now: Duration) -> bool {
        match self {
            Self::Leased(lease, _) => !lease.lasts(now),
            Self::Endless | Self::Asked(_) => false,
            Self::Over => true,
        }
    }

    /// Whether the token of `caller`, by which it was given, has been revoked.
    pub(super) fn is_revoked(&mut self, access: &Access, caller: &Caller) -> bool {
        match self {
            Self::Leased(lease, _) => lease.is_revoked(),
            Self::Asked(_) => access.ended(caller).is_some(),
            Self::Endless | Self::Over => false,
        }
    }

    /// It, for others to look after; to be called only while it is settled.
    pub(super) fn into_lease(self) -> Leased {
        match self {
            Self::Endless => None,
            Self::Leased(lease, _) => Some(lease),
            Self::Asked(_) | Self::Over => unreachable!("it is settled"),
        }
    }

    /// Completes when it has ended, and never again.
    pub(super) fn poll_over(&mut self, cx: &mut Context<'_>) -> Poll<Ended> {
        loop {
            match std::mem::replace(self, Self::Over) {
                same @ (Self::Endless | Self::Over) => {
                    *self = same;
                    return Poll::Pending;
                }
                Self::Leased(lease, mut due) => {
                    if due.poll_unpin(cx).is_pending() {
                        *self = Self::Leased(lease, due);
                        return Poll::Pending;
                    }
                    *self = Self::Asked(Box::pin(renewed(lease)));
                }
                Self::Asked(mut answer) => match answer.poll_unpin(cx) {
                    Poll::Pending => {
                        *self = Self::Asked(answer);
                        return Poll::Pending;
                    }
                    Poll::Ready(Ok(lease)) => *self = Self::new(Some(lease)),
                    Poll::Ready(Err(ended)) => return Poll::Ready(ended),
                },
            }
        }
    }
}

/// The same lease, if it goes on.
async fn renewed(mut lease: Box<Lease>) -> Result<Box<Lease>, Ended> {
    lease.renew().await?;
    Ok(lease)
}
