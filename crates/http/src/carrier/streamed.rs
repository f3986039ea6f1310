//! The carrier of event streams: what one reader is told, chunk by chunk, whenever its socket wants more.
//!
//! Invariant: at most one chunk of a subscriber exists at a time, so a slow reader costs its lag in the
//! windows that everybody shares, and nothing else. Dropping the reader ends the subscription.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use futures_util::Stream;
use halley_auth::{Ended, Lease};
use halley_env::BoxFuture;
use halley_hub::{Delivery, EndReason, SubscribeRequest, Subscription};
use halley_shard::{ClientAddress, Since};
use halley_wire::{
    chunk,
    cursor::format,
    framing::{Ending, Framing},
};

use crate::{
    endpoint::stream::Transport,
    frame::{Encoded, encode},
    front::Front,
    limits::{RETRY_LATER_MS, RETRY_SOON_MS, STREAM_BUDGET, retry_range},
    meters::Held,
    reject::Reject,
};

/// Why a stream ends that has grown, or is as old as may be: its reader comes back at once.
const RECYCLE: &str = "recycle";
const TOKEN_EXPIRED: &str = Ended::Expired.as_str();

/// What a stream is made of.
#[derive(Debug)]
pub(crate) struct Opening {
    /// The subscription.
    pub(crate) subscription: Subscription,
    /// How long it is allowed, where that has an end.
    pub(crate) lease: Option<Box<Lease>>,
    /// How deliveries look.
    pub(crate) framing: Arc<dyn Framing>,
    /// Bytes of padding.
    pub(crate) padding: usize,
    /// A cursor beyond the head is told as a gap, and reading starts over; else it is an error, and the end.
    pub(crate) tells_gaps: bool,
    /// Bytes after which the reader should begin another stream.
    pub(crate) bytes_max: Option<usize>,
    /// Where it is counted.
    pub(crate) transport: Transport,
}

/// The chunks of a stream, for hyper to frame.
pub(crate) fn chunks(reader: Reader) -> impl Stream<Item = Bytes> + Send {
    futures_util::stream::unfold(reader, |mut reader| async move {
        loop {
            if reader.is_over() {
                return None;
            }
            if let Some(chunk) = reader.say().await {
                return Some((chunk, reader));
            }
            reader.listen().await;
        }
    })
}

/// Milliseconds until an EventSource should come back, drawn for each.
pub(crate) fn retry_ms(front: &Front, (least, spread): (u64, u64)) -> u64 {
    least + front.env().rng.below(spread)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// Nothing was said yet; so many bytes of padding come first.
    Opening(usize),
    /// Nothing but its opening was said.
    Opened,
    Live,
    Over,
}

/// One reader of a stream.
pub(crate) struct Reader {
    pub(super) front: Arc<Front>,
    pub(super) subscription: Subscription,
    pub(super) framing: Arc<dyn Framing>,
    pub(super) transport: Transport,
    pub(super) held: Held,
    /// How long it may be told anything, where that has an end.
    pub(super) lease: Option<Box<Lease>>,
    /// Whether it frames its chunks itself, as HTTP/1.1 has them.
    framed: bool,
    tells_gaps: bool,
    /// Bytes that may still be given.
    bytes_left: Option<usize>,
    phase: Phase,
    /// Nothing was left at the last reading: what comes next is live.
    caught_up: bool,
    /// When bytes were given last.
    pub(super) spoke: Duration,
    /// Completes at the earliest moment at which something can be due that no event brings.
    alarm: BoxFuture<'static, ()>,
    /// When this stream should end because the node does.
    leaves: Option<Duration>,
    /// When it should because of its age.
    pub(super) old_from: Option<Duration>,
}

impl Reader {
    /// One that has been told nothing yet.
    pub(crate) fn new(front: &Arc<Front>, opening: Opening) -> Self {
        let mut subscription = opening.subscription;
        let mut held = front.meters().streamed(opening.transport).open();
        held.count(subscription.take_counted());
        let parts = (opening.transport, opening.framing, held);
        let now = front.env().clock.monotonic();
        let mut reader = Self::resumed(front, subscription, parts, now);
        reader.phase = Phase::Opening(opening.padding);
        reader.tells_gaps = opening.tells_gaps;
        reader.bytes_left = opening.bytes_max;
        reader.framed = false;
        reader.old_from = front.age().map(|age| now + age);
        reader.set_alarm();
        reader.leased(opening.lease)
    }

    /// One that has been told everything up to where `subscription` stands, at `spoke`, and frames its chunks itself.
    pub(super) fn resumed(
        front: &Arc<Front>,
        subscription: Subscription,
        (transport, framing, held): (Transport, Arc<dyn Framing>, Held),
        spoke: Duration,
    ) -> Self {
        let clock = &front.env().clock;
        let quiet = clock.monotonic().saturating_sub(spoke);
        let life = front.config().keepalive.saturating_sub(quiet);
        Self {
            front: Arc::clone(front),
            subscription,
            framing,
            transport,
            held,
            lease: None,
            framed: true,
            tells_gaps: transport.tells_gaps(),
            bytes_left: None,
            phase: Phase::Live,
            caught_up: false,
            spoke,
            alarm: clock.sleep(life),
            leaves: None,
            old_from: None,
        }
    }

    /// It may be told something for so long.
    pub(super) fn leased(mut self, lease: Option<Box<Lease>>) -> Self {
        if lease.is_some() {
            self.lease = lease;
            self.set_alarm();
        }
        self
    }

    /// Whether the right to be told anything has ended.
    async fn is_over_for(&mut self, now: Duration) -> Option<Ended> {
        let lease = self.lease.as_mut()?;
        if lease.lasts(now) {
            return None;
        }
        // Seldom, and larger than all the rest.
        let renewed = Box::pin(lease.renew()).await;
        self.set_alarm();
        renewed.err()
    }

    /// From now on it frames its chunks itself.
    pub(super) fn framing_chunks(mut self) -> Self {
        self.framed = true;
        self
    }

    pub(crate) fn is_over(&self) -> bool {
        self.phase == Phase::Over
    }

    /// Whether it is told nothing but what everybody is told who reads the same.
    pub(super) fn is_like_others(&self) -> bool {
        matches!(self.phase, Phase::Opened | Phase::Live)
            && self.bytes_left.is_none()
            && self.leaves.is_none()
            && self.subscription.is_idle()
    }

    /// Whether it waits for its first sign of life.
    pub(super) fn is_new(&self) -> bool {
        matches!(self.phase, Phase::Opening(_) | Phase::Opened)
    }

    /// The time between two signs of life.
    fn life(&self) -> Duration {
        let config = self.front.config();
        match self.is_new() {
            true => config.keepalive_first(),
            false => config.keepalive,
        }
    }

    /// For how long nothing was said.
    pub(super) fn quiet(&self) -> Duration {
        let clock = &self.front.env().clock;
        clock.monotonic().saturating_sub(self.spoke)
    }

    /// What there is to say now, if there is anything.
    pub(crate) async fn say(&mut self) -> Option<Bytes> {
        let said = match self.phase {
            Phase::Opening(padding) => {
                let opening = self.opening(padding);
                self.own(opening)
            }
            Phase::Opened | Phase::Live => {
                let said = self.live().await?;
                if self.phase == Phase::Opened {
                    self.phase = Phase::Live;
                }
                said
            }
            Phase::Over => return None,
        };
        if let Some(left) = &mut self.bytes_left {
            *left = left.saturating_sub(said.length);
        }
        self.spoke = self.front.env().clock.monotonic();
        Some(said.bytes)
    }

    /// Waits until there may be something to say. Cancel-safe.
    pub(crate) async fn listen(&mut self) {
        tokio::select! {
            biased;
            () = self.subscription.ready() => {}
            () = &mut self.alarm => self.set_alarm(),
        }
    }

    fn opening(&mut self, padding: usize) -> Bytes {
        self.phase = Phase::Opened;
        let range = retry_range(self.front.connections());
        let retry_ms = retry_ms(&self.front, range);
        let opening = self.framing.opening(padding, retry_ms);
        let progress = self.framing.progress(&format(&self.subscription.cursor()));
        [opening, progress].concat().into()
    }

    async fn live(&mut self) -> Option<Encoded> {
        loop {
            if self.should_leave() {
                return Some(self.ending("drain", None));
            }
            // Asked at each sign of life at least.
            let now = self.front.env().clock.monotonic();
            if self.bytes_left == Some(0) || self.old_from.is_some_and(|from| from <= now) {
                return Some(self.ending(RECYCLE, None));
            }
            if self.lease.is_some()
                && let Some(ended) = self.is_over_for(now).await
            {
                return Some(self.ending(ended.as_str(), None));
            }
            let mut may = || !self.lease.as_deref_mut().is_some_and(Lease::is_revoked);
            match self.subscription.take_if(STREAM_BUDGET, &mut may) {
                Ok(deliveries) if !deliveries.is_empty() => return Some(self.encode(&deliveries)),
                Ok(_) => {
                    self.caught_up = true;
                    return self.sign_of_life();
                }
                // Seldom, and larger than all the rest.
                Err(EndReason::CursorAhead)
                    if self.tells_gaps && Box::pin(self.start_over()).await => {}
                Err(reason @ EndReason::CursorAhead) => {
                    return Some(self.ending(reason.as_str(), Some(reason)));
                }
                // The stream's own turn comes later than the hub's word: whoever drains the hub at once
                // wants the streams to end at once.
                Err(reason) => return Some(self.ending(reason.as_str(), None)),
            }
        }
    }

    /// Whether its turn has come after the drain began. The listener stirs the hub then, so that everybody asks.
    fn should_leave(&mut self) -> bool {
        let now = || self.front.env().clock.monotonic();
        match self.leaves {
            Some(at) => at <= now(),
            None => {
                let Some(turn) = self.front.drain().turn_now() else {
                    return false;
                };
                self.leaves = Some(now() + turn);
                self.set_alarm();
                turn.is_zero()
            }
        }
    }

    fn set_alarm(&mut self) {
        let clock = &self.front.env().clock;
        let (now, every) = (clock.monotonic(), self.life());
        let life = match self.spoke + every {
            due if due > now => due,
            _ => now + every,
        };
        let leased = self.lease.as_ref().map(|lease| lease.due());
        let due = [self.leaves, leased]
            .into_iter()
            .flatten()
            .fold(life, Duration::min);
        self.alarm = clock.sleep(due.saturating_sub(now));
    }

    /// The sign of life, if nothing was said for long enough.
    fn sign_of_life(&mut self) -> Option<Encoded> {
        (self.quiet() >= self.life()).then(|| {
            let cursor = format(&self.subscription.cursor());
            self.own(self.framing.progress(&cursor))
        })
    }

    fn encode(&mut self, deliveries: &[Delivery]) -> Encoded {
        let encoded = encode(deliveries, self.framing.as_ref(), self.framed);
        let transport = self.front.meters().streamed(self.transport);
        transport.note_delivered(encoded.events, encoded.length);
        if std::mem::take(&mut self.caught_up)
            && let Some(stamped) = encoded.stamped_ms
        {
            let now = self.front.env().clock.wall_ms();
            self.front.meters().note_trips(now, stamped, 1);
        }
        encoded
    }

    /// What is said to this reader alone.
    fn own(&self, said: Bytes) -> Encoded {
        match self.framed && !said.is_empty() {
            true => Encoded {
                length: said.len(),
                ..Encoded::plain(chunk::chunk(&[said]))
            },
            false => Encoded::plain(said),
        }
    }

    /// An EventSource sends its cursor for ever: one beyond the head is told as a gap, and reading starts
    /// with the oldest retained event.
    async fn start_over(&mut self) -> bool {
        let request = SubscribeRequest {
            interests: self.subscription.interests(),
            since: Since::Earliest,
            tell_foreign: true,
            client: ClientAddress::UNKNOWN,
            unreadable: true,
        };
        match self.front.hub().subscribe(request).await {
            Ok(subscription) => {
                self.subscription = subscription;
                true
            }
            Err(_) => false,
        }
    }

    fn ending(&mut self, reason: &'static str, error: Option<EndReason>) -> Encoded {
        self.phase = Phase::Over;
        self.held.because(reason);
        let rejection = error.map(|error| Reject::from(error).rejection);
        let cursor = format(&self.subscription.cursor());
        self.own(self.framing.ending(&Ending {
            error: rejection.as_ref(),
            reason,
            retry_ms: match reason {
                RECYCLE if self.bytes_left == Some(0) => 0,
                // With another token it goes on at once.
                RECYCLE | TOKEN_EXPIRED => retry_ms(&self.front, RETRY_SOON_MS),
                _ => retry_ms(&self.front, RETRY_LATER_MS),
            },
            cursor: Some(&cursor),
        }))
    }
}
