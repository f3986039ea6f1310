//! A subscription that outlives its connection: the cursor is all it needs to go on elsewhere.

use std::{
    fmt,
    net::SocketAddr,
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use halley_env::BoxFuture;
use tonic::{Request, Streaming};

use crate::{
    ClientError, Delivery, Event, Gap, Since,
    endpoints::{Route, Stubs},
    listener::Listener,
    proto::v1::{self, subscribe_response::Delivery as Message},
    retry::{Shared, Tried},
};

/// How long opening a stream may take: a node that is behind the cursor waits 10 s before it says so.
const OPEN_WITHIN: Duration = Duration::from_secs(15);

/// What becomes of a subscription's connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Connection {
    /// There is one; what is published from now on will be given.
    Open {
        /// The endpoint, as the client was given it.
        endpoint: String,
        /// Where that leads.
        address: Option<SocketAddr>,
    },
    /// It has ended; the subscription goes on with whichever endpoint answers.
    Lost {
        /// The endpoint that it led to.
        endpoint: String,
        /// Why.
        why: ClientError,
    },
}

type Told = Box<dyn Fn(Connection) + Send + Sync>;
type ToldWhy = Box<dyn Fn(&str, &ClientError) + Send + Sync>;

/// Every event of its channels once and in order, or an explicit gap; reconnects by itself.
pub struct Subscription {
    shared: Arc<Shared>,
    channels: Vec<String>,
    since: Since,
    stream: Option<Link>,
    /// A stream that is being opened. Whoever waits for it may stop and come back.
    opening: Option<Opening>,
    /// Nothing is tried before this moment.
    rests_until: Duration,
    /// When something was heard last.
    heard: Duration,
    /// The broker has named a cursor: from now on it is worth waiting for any endpoint, however long.
    is_opened: bool,
    tried: Tried,
    told: Option<Told>,
    told_why: Option<ToldWhy>,
    failures: u32,
    /// When the first of them was.
    failing_since: Option<Duration>,
    ended: Option<ClientError>,
}

/// An attempt, and the way that it takes.
struct Opening {
    route: Route,
    listener: Listener,
    /// Polled by one only: the lock is there for subscriptions that are shared.
    opened: Mutex<BoxFuture<'static, Opened>>,
    /// When it is given up.
    ends: Duration,
}

/// A stream and its opening cursor.
type Opened = Result<(String, Streaming<v1::SubscribeResponse>), ClientError>;

/// One stream, and the way that it takes.
struct Link {
    route: Route,
    listener: Listener,
    messages: Streaming<v1::SubscribeResponse>,
}

impl fmt::Debug for Subscription {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Subscription")
            .field("channels", &self.channels)
            .field("since", &self.since)
            .finish_non_exhaustive()
    }
}

impl Subscription {
    pub(crate) fn new(shared: Arc<Shared>, channels: Vec<String>, since: Since) -> Self {
        Self {
            shared,
            channels,
            since,
            stream: None,
            opening: None,
            rests_until: Duration::ZERO,
            heard: Duration::ZERO,
            is_opened: false,
            tried: Tried::default(),
            told: None,
            told_why: None,
            failures: 0,
            failing_since: None,
            ended: None,
        }
    }

    /// Tells `told` whenever a connection opens or is lost, while the subscription is asked for something.
    pub fn on_connection(&mut self, told: impl Fn(Connection) + Send + Sync + 'static) {
        self.told = Some(Box::new(told));
    }

    /// Tells `told` why, once a connection was lost and no endpoint has given a new one: the last endpoint that was tried, and
    /// what was wrong.
    pub fn on_obstacle(&mut self, told: impl Fn(&str, &ClientError) + Send + Sync + 'static) {
        self.told_why = Some(Box::new(told));
    }

    fn tell(&self, connection: impl FnOnce() -> Connection) {
        if let Some(told) = &self.told {
            told(connection());
        }
    }

    /// The place behind everything given so far, to go on from in another process; `None` before it has opened,
    /// unless it began with one.
    #[must_use]
    pub fn cursor(&self) -> Option<&str> {
        match &self.since {
            Since::Cursor(cursor) => Some(cursor),
            Since::Latest | Since::Earliest | Since::Last(_) => None,
        }
    }

    /// Waits until the subscription is open: what is published from then on will be given. Returns the opening
    /// cursor. Cancel-safe.
    ///
    /// # Errors
    /// As [`Subscription::next`].
    pub async fn opened(&mut self) -> Result<&str, ClientError> {
        while self.stream.is_none() {
            self.fail_if_ended()?;
            self.open().await?;
        }
        Ok(self.cursor().unwrap_or_default())
    }

    /// The next event or gap; waits for it, through reconnections, without bound once it has been open. Cancel-safe.
    ///
    /// # Errors
    /// [`ClientError`], for good: refused, or nobody reached before it was open. The deadline for that counts from the first
    /// attempt that fails, and is looked at after each; one attempt may take 15 s.
    pub async fn next(&mut self) -> Result<Delivery, ClientError> {
        loop {
            self.fail_if_ended()?;
            let Some(link) = &mut self.stream else {
                self.open().await?;
                continue;
            };
            let clock = &self.shared.env.clock;
            let silent_at = self.heard + self.shared.config.silence;
            let silence = silent_at.saturating_sub(clock.monotonic());
            let message = tokio::select! {
                biased;
                message = link.messages.message() => message,
                () = clock.sleep(silence) => Ok(None),
            };
            self.heard = clock.monotonic();
            match message {
                Ok(Some(message)) => {
                    if let Some(delivery) = self.take(message) {
                        return Ok(delivery);
                    }
                }
                Ok(None) => self.lost(ClientError::no_answer("the stream ended"))?,
                Err(status) => {
                    let error = link.listener.error_of(&status);
                    self.lost(error)?;
                }
            }
        }
    }

    fn fail_if_ended(&self) -> Result<(), ClientError> {
        self.ended.clone().map_or(Ok(()), Err)
    }

    fn take(&mut self, message: v1::SubscribeResponse) -> Option<Delivery> {
        let (cursor, delivery) = match message.delivery? {
            Message::Event(event) => (
                event.cursor.clone(),
                Some(Delivery::Event(Event::of(event))),
            ),
            Message::Gap(gap) => (gap.cursor.clone(), Some(Delivery::Gap(Gap::of(gap)))),
            Message::Progress(progress) => (progress.cursor, None),
            Message::End(end) => {
                self.hang_up(&ClientError::no_answer("the node ends its streams"));
                self.since = Since::Cursor(end.cursor);
                // Bounded: a broker cannot send its readers to sleep.
                let pause = Duration::from_millis(end.retry_ms).min(Duration::from_secs(30));
                self.rest(pause);
                return None;
            }
        };
        self.since = Since::Cursor(cursor);
        delivery
    }

    /// Nothing is tried for a while.
    fn rest(&mut self, pause: Duration) {
        self.rests_until = self.shared.env.clock.monotonic() + pause;
    }

    /// Tries once to open a stream, after the rest that is due. Cancel-safe.
    async fn open(&mut self) -> Result<(), ClientError> {
        let clock = Arc::clone(&self.shared.env.clock);
        let rest = self.rests_until.saturating_sub(clock.monotonic());
        if !rest.is_zero() {
            clock.sleep(rest).await;
        }
        let opening = self.opening.get_or_insert_with(|| {
            let (route, stubs) = self.shared.endpoints.current();
            let listener = stubs.listener.clone();
            let opened = open(stubs, self.channels.clone(), self.since.to_string());
            Opening {
                route,
                listener,
                opened: Mutex::new(Box::pin(opened)),
                ends: clock.monotonic() + OPEN_WITHIN,
            }
        });
        let left = opening.ends.saturating_sub(clock.monotonic());
        let opened = opening.opened.get_mut();
        let opened = tokio::select! {
            biased;
            opened = opened.unwrap_or_else(PoisonError::into_inner) => opened,
            () = clock.sleep(left) => {
                let error = ClientError::no_answer("no stream was opened in time");
                Err(opening.listener.silent(error))
            }
        };
        let Some(Opening {
            route, listener, ..
        }) = self.opening.take()
        else {
            return Ok(());
        };
        self.heard = clock.monotonic();
        match opened {
            Ok((cursor, messages)) => {
                self.since = Since::Cursor(cursor);
                self.tell(|| Connection::Open {
                    endpoint: self.shared.endpoints.name(route).to_owned(),
                    address: listener.address(),
                });
                self.stream = Some(Link {
                    route,
                    listener,
                    messages,
                });
                self.is_opened = true;
                self.tried.note_success();
                self.failures = 0;
                self.failing_since = None;
                Ok(())
            }
            Err(error) => {
                if let Some(told) = &self.told_why
                    && self.is_opened
                    && self.failures == self.shared.endpoints.count() + 2
                {
                    told(self.shared.endpoints.name(route), &error);
                }
                if error.is_of_this_endpoint() {
                    self.shared.move_on(route);
                }
                self.lost(error)
            }
        }
    }

    /// Leaves this endpoint.
    fn hang_up(&mut self, why: &ClientError) {
        if let Some(link) = self.stream.take() {
            self.tell(|| Connection::Lost {
                endpoint: self.shared.endpoints.name(link.route).to_owned(),
                why: why.clone(),
            });
            self.shared.move_on(link.route);
        }
    }

    /// Has the next attempt wait, or ends for good.
    fn lost(&mut self, error: ClientError) -> Result<(), ClientError> {
        self.hang_up(&error);
        let now = self.shared.env.clock.monotonic();
        let since = *self.failing_since.get_or_insert(now);
        let any_answers = self.shared.endpoints.any_answers();
        self.tried.note_failure(&error, any_answers);
        let patience = self.shared.patience(self.tried.reached, self.failures);
        let late = !self.is_opened && now.saturating_sub(since) >= patience;
        if late || !error.is_retryable() {
            let error = self.tried.cause(error);
            self.ended = Some(error.clone());
            return Err(error);
        }
        let pause = self
            .shared
            .backoff(self.failures)
            .max(error.retry().unwrap_or_default());
        self.failures += 1;
        tracing::debug!(%error, pause_ms = pause.as_millis(), "subscription lost its stream");
        self.rest(pause);
        Ok(())
    }
}

async fn open(stubs: Stubs, channels: Vec<String>, since: String) -> Opened {
    let request = Request::new(v1::SubscribeRequest { channels, since });
    let Stubs {
        mut broker,
        listener,
        ..
    } = stubs;
    let of_status = |status| listener.error_of(&status);
    let mut messages = broker
        .subscribe(request)
        .await
        .map_err(of_status)?
        .into_inner();
    let first = messages.message().await.map_err(of_status)?;
    match first.and_then(|first| first.delivery) {
        Some(Message::Progress(progress)) => {
            listener.is_well();
            Ok((progress.cursor, messages))
        }
        _ => Err(ClientError::no_answer(
            "the stream did not open with a cursor",
        )),
    }
}
