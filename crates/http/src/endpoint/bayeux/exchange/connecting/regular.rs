//! A session's client that asks for events again and again in the same words: what is known of it is not found out anew.
//!
//! Invariant: a request counts as the last one did only where it names the same session and shows the same token, and where the
//! right that was found then lasts for longer than it may wait.

use std::{
    hash::{DefaultHasher, Hash as _, Hasher as _},
    hint::black_box,
    time::Duration,
};

use halley_session::{Connecting, Kind};
use halley_shard::{Revision, SessionId};
use halley_wire::bayeux::{Asked, Message, RawValue, Reconnect, Usual, UsualAnswer};

use super::{Connect, Waits, right::Right};
use crate::{
    endpoint::bayeux::{browsers, exchange::advice},
    front::Front,
    limits::RENEWAL_TIME,
    meters::{self, Sums},
};

/// Characters of a session's name.
const NAME_BYTES: usize = 40;

/// What its requests have in common.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Same {
    client: [u8; NAME_BYTES],
    /// A hash. Another token with the same would be passed over, and the session go on with the right that it has.
    token: Option<u64>,
    /// The session was as of this revision when its right was found.
    judged: Option<Revision>,
    /// Somebody has asked whether it may be served with others.
    is_offered: bool,
}

/// See the module.
pub(crate) struct Regular {
    same: Same,
    session: SessionId,
    right: Right,
    /// Open while a request waits.
    counted: meters::Held,
    held: Option<Box<browsers::Held>>,
}

/// A request's place among those of its browser.
pub(crate) struct Counted(Option<Box<browsers::Held>>);

impl Same {
    /// Of a request that is as [`Usual`] has it.
    pub(super) fn of(message: &Message, judged: Option<Revision>) -> Option<Box<Self>> {
        let waits = matches!(
            message.asked,
            Asked::Connect {
                timeout_ms: None,
                ..
            }
        );
        let same = Self {
            client: message.client.as_deref()?.as_bytes().try_into().ok()?,
            token: message.token.as_deref().map(hash),
            judged,
            is_offered: false,
        };
        (waits && message.clocks.is_none()).then(|| Box::new(same))
    }
}

fn hash(token: &str) -> u64 {
    let mut hasher = DefaultHasher::new();
    token.hash(&mut hasher);
    hasher.finish()
}

impl Connect {
    /// Whether it is a usual request that nobody has waited for, nor asked this of.
    pub(crate) fn offer(&mut self) -> bool {
        let same = self.waits.same.as_mut();
        same.is_some_and(|same| !std::mem::replace(&mut same.is_offered, true))
    }

    /// See [`Connecting::kind`].
    pub(crate) async fn kind(&mut self) -> Option<(Kind, usize)> {
        let judged = self.waits.same.as_ref()?.judged;
        self.waits.connecting.kind(judged).await
    }

    /// As its session sees it.
    pub(crate) fn connecting(&mut self) -> &mut Connecting {
        &mut self.waits.connecting
    }

    /// Takes one apart that was [offered](Connect::offer).
    pub(crate) fn into_regular(self) -> Option<(Connecting, Regular)> {
        let Waits {
            connecting,
            right,
            same,
            counted,
        } = *self.waits;
        let regular = Regular {
            same: *same?,
            session: connecting.asked().name.id,
            right,
            counted,
            held: self.held.ok()?,
        };
        Some((connecting, regular))
    }

    /// Puts one together again that waits, and is offered once more if it `may_return`.
    pub(crate) fn of_regular(connecting: Connecting, regular: Regular, may_return: bool) -> Self {
        let same = Same {
            is_offered: false,
            ..regular.same
        };
        Self {
            id: RawValue::from_string(connecting.asked().request.clone()).ok(),
            clocks: None,
            held: Ok(regular.held),
            waits: Box::new(Waits {
                connecting,
                right: regular.right,
                same: may_return.then(|| Box::new(same)),
                counted: regular.counted,
            }),
        }
    }
}

impl Regular {
    /// Whether a request is by the same client, with the same token.
    pub(crate) fn is_like(&self, next: &Usual<'_>) -> bool {
        next.client.as_bytes() == self.same.client && next.token.map(hash) == self.same.token
    }

    /// Whether it may be given events `now`, as far as that is known without asking anybody.
    pub(crate) fn may_read(&mut self, now: Duration) -> bool {
        self.right.lasts(now, Duration::ZERO)
    }

    /// Whether its next request, which comes `now` from this `browser`, may wait for as long as any.
    pub(crate) fn may_wait(
        &mut self,
        front: &Front,
        browser: Option<String>,
        now: Duration,
    ) -> Option<Counted> {
        let config = &front.config().bayeux;
        if !self.right.lasts(now, config.timeout + RENEWAL_TIME) {
            return None;
        }
        let most = config.polls_per_browser;
        let Some(browser) = browser.filter(|_| most > 0) else {
            return Some(Counted(None));
        };
        let held = front.browsers().hold(&browser, self.session, most)?;
        Some(Counted(Some(Box::new(held))))
    }

    /// It does, which counts among `sums`.
    pub(crate) fn wait(&mut self, Counted(held): Counted, sums: &mut Sums) {
        self.counted.open_again(sums);
        self.held = held;
    }

    /// It is answered with so many events of so many bytes, which counts among `sums`.
    pub(crate) fn answered(&mut self, delivered: (usize, usize), sums: &mut Sums) {
        self.counted.answer(delivered, sums);
        self.held = None;
    }

    /// Has the processor fetch its parts.
    pub(crate) fn fetch(&self) {
        let Same { client, token, .. } = &self.same;
        let ends = (client[0], client[NAME_BYTES - 1], token.is_some());
        black_box((ends, self.counted.is_open(), self.held.is_some()));
    }
}

/// What stands behind the events of such clients, who are to confirm `number` if they can.
pub(crate) fn usual_answer(front: &Front, number: Option<i64>) -> UsualAnswer {
    UsualAnswer::new(advice(front, Reconnect::Retry, 0), number)
}
