//! The task behind a stream of publishes: what is unanswered, in order, and the link it is sent over.
//!
//! Invariant: what is unanswered stays in the order of its numbers, and every link begins with all of it.
//!
//! What is given up as late may still lie at a node behind an earlier link. The stream goes on under the same producer
//! all the same, because that is what lets a shard see that it is late: with a later number of its producer stored, it
//! is refused. Under another producer nobody could tell, and it would be stored behind what was sent after it.

use std::{collections::VecDeque, sync::Arc, time::Duration};

use halley_env::{BoxFuture, Clock};
use halley_wire::Code;
use tokio::sync::{mpsc, oneshot};

use super::{Order, link::Link};
use crate::{
    ClientError, Published,
    error::Harm,
    message,
    moment::{Moment, REMEMBERED},
    proto::v1,
    retry::{Shared, Tried},
};

/// How long the end of a stream with nothing unanswered may take; it costs nobody anything to miss it.
const END_WITHIN: Duration = Duration::from_secs(1);
/// Publishes on their way, at most: a shard remembers so many numbers of a stream.
const IN_FLIGHT_MAX: usize = 1_024;
/// How often an event with a key of its own is tried while its shard has no room for another stream.
const CROWDED_TRIES: u32 = 3;
/// For how long at least: room comes with time.
const CROWDED_TIME: Duration = Duration::from_secs(5);
/// A node may be silent for a second more for so many bytes of the oldest publish: the line may be slow.
const BYTES_A_SECOND_MIN: u64 = 16 * 1024;
/// How long an idle link is kept waiting when nothing is due.
const IDLE: Duration = Duration::from_secs(3600);

/// A numbered publish without an answer.
struct Unanswered {
    request: v1::PublishRequest,
    own_key: bool,
    harm: Harm,
    since: Duration,
    /// When it was first sent over a link.
    sent: Option<Moment>,
    receipt: oneshot::Sender<Result<Published, ClientError>>,
    /// Sent over the link there is, which has not answered it.
    on_link: bool,
    /// A link before it ended without answering it, and may have stored it.
    may_be_stored: bool,
    /// How often there was no room for it, and since when.
    crowded: Option<(u32, Duration)>,
}

impl Unanswered {
    /// `error` as its answer, as far as it is the whole truth.
    fn last(&self, error: ClientError, clock: &dyn Clock) -> ClientError {
        if self.on_link || self.may_be_stored {
            error.after_unknown(self.harm.given(self.is_forgotten(clock)))
        } else {
            error
        }
    }

    fn is_forgotten(&self, clock: &dyn Clock) -> bool {
        self.sent
            .is_some_and(|sent| sent.remembered_for(clock).is_zero())
    }

    /// Whether it has been said for long enough, this time included, that there is no room for it.
    fn has_no_room(&mut self, now: Duration) -> bool {
        let (tries, since) = self.crowded.get_or_insert((0, now));
        *tries += 1;
        *tries >= CROWDED_TRIES && now >= *since + CROWDED_TIME
    }
}

impl Unanswered {
    /// When it is given up: at the deadline, and before the cluster forgets that it has stored it.
    fn late_at(&self, deadline: Duration) -> Duration {
        let forgotten = self.sent.map(|sent| sent.monotonic + REMEMBERED);
        let deadline = self.since + deadline;
        forgotten.map_or(deadline, |forgotten| forgotten.min(deadline))
    }
}

/// The stream's state.
pub(super) struct Sender {
    shared: Arc<Shared>,
    /// What comes of the owner's publishing an event with a key again.
    harm_with_key: Harm,
    /// `None` once the owner has handed over all.
    orders: Option<mpsc::Receiver<Order>>,
    producer: String,
    sequence: u64,
    unanswered: VecDeque<Unanswered>,
    link: Option<Link>,
    /// A link was given up with publishes that its node may not have read. That node may stand still, and hand them on minutes
    /// later: the shards must know the stream then.
    has_leftovers: bool,
    alarm: Option<Alarm>,
    /// Why there is no link, once the last one was lost or none could be opened.
    obstacle: Option<ClientError>,
    failures: u32,
    /// Since the stream began.
    tried: Tried,
}

/// Rings when a publish is late, which may have its answer by then.
struct Alarm {
    at: Duration,
    rung: BoxFuture<'static, ()>,
}

enum Woken {
    Order(Option<Order>),
    Answer(Result<v1::PublishStreamResponse, ClientError>),
    Late,
}

impl Sender {
    pub(super) fn new(
        shared: Arc<Shared>,
        harm_with_key: Harm,
        orders: mpsc::Receiver<Order>,
    ) -> Self {
        let producer = shared.random_hex(2);
        Self {
            shared,
            harm_with_key,
            orders: Some(orders),
            producer,
            sequence: 0,
            unanswered: VecDeque::new(),
            link: None,
            has_leftovers: false,
            alarm: None,
            obstacle: None,
            failures: 0,
            tried: Tried::default(),
        }
    }

    /// Runs until everything is handed over and answered.
    pub(super) async fn run(mut self) {
        while self.orders.is_some() || !self.unanswered.is_empty() {
            if self.link.is_none() && !self.unanswered.is_empty() {
                self.open().await;
                continue;
            }
            match self.wait().await {
                Woken::Order(order) => self.take(order),
                Woken::Answer(Ok(answer)) => self.answered(answer).await,
                Woken::Answer(Err(error)) => self.lost(error).await,
                Woken::Late => self.late(),
            }
        }
        // A link that is dropped is cancelled, and its stream remembered as long as a broken one.
        if let Some(link) = self.link.take().filter(|_| !self.has_leftovers) {
            tokio::select! {
                () = link.end() => {}
                () = self.shared.env.clock.sleep(END_WITHIN) => {}
            }
        }
    }

    async fn wait(&mut self) -> Woken {
        let room = self.has_room();
        let clock = &self.shared.env.clock;
        let due = match self.unanswered.front() {
            Some(oldest) => oldest.late_at(self.shared.config.deadline),
            None => clock.monotonic() + IDLE,
        };
        let patience = self.unanswered.front().map(|oldest| {
            let sending = oldest.request.data.len() as u64 / BYTES_A_SECOND_MIN;
            self.shared.config.attempt + Duration::from_secs(sending)
        });
        loop {
            // Later ones are late later, so an alarm serves many.
            if self.alarm.as_ref().is_none_or(|alarm| alarm.at > due) {
                let rung = clock.sleep(due.saturating_sub(clock.monotonic()));
                self.alarm = Some(Alarm { at: due, rung });
            }
            let orders = self.orders.as_mut().filter(|_| room);
            tokio::select! {
                biased;
                answer = next(self.link.as_mut(), patience) => return Woken::Answer(answer),
                order = receive(orders) => return Woken::Order(order),
                at = rung(self.alarm.as_mut()) => {
                    self.alarm = None;
                    if due <= at {
                        return Woken::Late;
                    }
                }
            }
        }
    }

    fn has_room(&self) -> bool {
        self.unanswered.len() < self.shared.config.in_flight.clamp(1, IN_FLIGHT_MAX)
    }

    /// What `future` gives, or nothing after `within`, or once nobody waits for it any more. Orders are taken meanwhile: their
    /// time runs, and whoever hands them over is not held up. What becomes late is answered, and the others go on waiting: a
    /// node that takes longer than the oldest one has left would never be reached otherwise.
    async fn meanwhile<T>(
        &mut self,
        within: Duration,
        future: impl Future<Output = T>,
    ) -> Option<T> {
        let clock = Arc::clone(&self.shared.env.clock);
        let (mut future, mut over) = (std::pin::pin!(future), clock.sleep(within));
        loop {
            let room = self.has_room();
            let late = self.time_left();
            let orders = self.orders.as_mut().filter(|_| room);
            tokio::select! {
                biased;
                given = &mut future => return Some(given),
                () = &mut over => return None,
                () = clock.sleep(late) => {
                    let why = self.obstacle.clone().unwrap_or_else(not_in_time);
                    self.expire(&why);
                    if self.unanswered.is_empty() {
                        return None;
                    }
                }
                order = receive(orders) => self.take(order),
            }
        }
    }

    /// Until the oldest unanswered publish is late.
    fn time_left(&self) -> Duration {
        let now = self.shared.env.clock.monotonic();
        let deadline = self.shared.config.deadline;
        self.unanswered
            .front()
            .map_or(IDLE, |oldest| oldest.late_at(deadline).saturating_sub(now))
    }

    /// `None` says that there will be no more.
    fn take(&mut self, order: Option<Order>) {
        let Some(order) = order else {
            self.orders = None;
            return;
        };
        let now = Moment::now(self.shared.env.clock.as_ref());
        self.sequence += 1;
        let own_key = order.publish.has_key();
        let mut request = order.publish.into_request();
        request.sequence = self.sequence;
        let on_link = self.link.is_some();
        if let Some(link) = &mut self.link {
            link.send(request.clone());
        }
        self.unanswered.push_back(Unanswered {
            request,
            own_key,
            harm: if own_key {
                self.harm_with_key
            } else {
                Harm::Twice
            },
            since: now.monotonic,
            sent: on_link.then_some(now),
            receipt: order.receipt,
            on_link,
            may_be_stored: false,
            crowded: None,
        });
    }

    /// Opens a link and sends everything unanswered, or waits a while.
    async fn open(&mut self) {
        let (route, stubs) = self.shared.endpoints.current();
        let listener = stubs.listener.clone();
        let clock = Arc::clone(&self.shared.env.clock);
        let (began, within) = (clock.monotonic(), self.shared.config.attempt);
        let producer = self.producer.clone();
        let opening = Link::open(route, stubs, &producer, Arc::clone(&clock));
        let opened = self.meanwhile(within, opening);
        let opened = opened.await.unwrap_or_else(|| {
            let waited = clock.monotonic().saturating_sub(began);
            let detail = format!("none within {} ms", waited.as_millis());
            Err(listener.silent(ClientError::no_answer(detail)))
        });
        match opened {
            Ok(mut link) => {
                self.tried.note_success();
                let why = self.obstacle.take().unwrap_or_else(not_in_time);
                if self.give_up_forgotten(&why) {
                    // The owner may want nothing sent behind them.
                    return;
                }
                let now = Moment::now(clock.as_ref());
                for unanswered in &mut self.unanswered {
                    unanswered.on_link = true;
                    unanswered.sent.get_or_insert(now);
                    link.send(unanswered.request.clone());
                }
                self.link = Some(link);
            }
            Err(error) => {
                if error.is_of_this_endpoint() {
                    self.shared.move_on(route);
                }
                self.lost(error).await;
            }
        }
    }

    async fn answered(&mut self, answer: v1::PublishStreamResponse) {
        let Some(first) = self.unanswered.front_mut() else {
            return;
        };
        if answer.sequence < first.request.sequence {
            // Given up as late before.
            return;
        }
        if answer.sequence > first.request.sequence {
            self.lost(ClientError::no_answer("an answer out of order"))
                .await;
            return;
        }
        let outcome = message::outcome(answer.outcome, first.own_key);
        let is_full_of = |what| outcome.as_ref().is_err_and(|error| is_full_of(what, error));
        // A shard repeats that a number's key had no room, even when there is some again.
        let has_no_room = first.own_key
            && (is_full_of("idempotency keys")
                || (is_full_of("publish streams")
                    && first.has_no_room(self.shared.env.clock.monotonic())));
        if let Err(error) = &outcome
            && !has_no_room
            && (message::is_passing(&outcome) || error.code() == Code::OutOfSequence.as_str())
        {
            let error = error.clone();
            // Over this link it was not stored.
            first.on_link = error.is_unknown();
            self.lost(error).await;
            return;
        }
        self.failures = 0;
        // This link has not stored what it refuses; one before may have.
        first.on_link = false;
        let outcome = outcome.map_err(|error| first.last(error, self.shared.env.clock.as_ref()));
        self.answer_first(outcome);
    }

    fn answer_first(&mut self, outcome: Result<Published, ClientError>) {
        if let Some(first) = self.unanswered.pop_front() {
            // Whoever dropped the receipt does not want to know.
            let _unwanted = first.receipt.send(outcome);
        }
    }

    /// Gives the link up; what is unanswered is sent again over the next one. An error that will not pass is the
    /// oldest one's answer, so that the rest goes on.
    async fn lost(&mut self, error: ClientError) {
        self.give_link_up(error.is_of_this_endpoint());
        // That node has just answered. If each stream that finds no room kept its own for long, there would be ever less.
        if !is_full_of("publish streams", &error) {
            self.note_leftovers();
        }
        let out_of_sequence = error.code() == Code::OutOfSequence.as_str();
        if !error.is_retryable() && !out_of_sequence {
            self.refuse_first(error);
            return;
        }
        let any_answers = self.shared.endpoints.any_answers();
        self.tried.note_failure(&error, any_answers);
        self.expire(&error);
        if self.unanswered.is_empty() {
            return;
        }
        let pause = self
            .shared
            .backoff(self.failures)
            .max(error.retry().unwrap_or_default());
        self.failures += 1;
        self.obstacle = Some(error);
        self.meanwhile(pause, std::future::pending::<()>()).await;
    }

    /// The link has left the oldest one unanswered until its deadline.
    fn late(&mut self) {
        self.give_link_up(true);
        self.note_leftovers();
        self.expire(&ClientError::no_answer("none before the deadline"));
    }

    /// Ends the link, if there is one: what it has not answered may be stored, unless its node has said that it took no more.
    fn give_link_up(&mut self, go_elsewhere: bool) {
        let Some(link) = self.link.take() else {
            return;
        };
        if go_elsewhere {
            self.shared.move_on(link.route);
        }
        for unanswered in &mut self.unanswered {
            let was_on_link = std::mem::take(&mut unanswered.on_link);
            unanswered.may_be_stored |= was_on_link && !link.is_refused;
        }
    }

    fn note_leftovers(&mut self) {
        self.has_leftovers |= self.unanswered.iter().any(|it| it.may_be_stored);
    }

    /// Answers what is late.
    fn expire(&mut self, why: &ClientError) {
        let now = self.shared.env.clock.monotonic();
        let deadline = self.shared.patience(self.tried.reached, self.failures);
        while self
            .unanswered
            .front()
            .is_some_and(|first| now >= first.late_at(deadline))
        {
            self.refuse_first(why.clone());
        }
    }

    /// Answers all up to the last one that must not be sent again; whether there was one. No alarm tells of the time for which a
    /// machine has slept.
    fn give_up_forgotten(&mut self, why: &ClientError) -> bool {
        let clock = self.shared.env.clock.as_ref();
        let is_unsafe = |it: &Unanswered| it.may_be_stored && it.is_forgotten(clock);
        let Some(last) = self.unanswered.iter().rposition(is_unsafe) else {
            return false;
        };
        (0..=last).for_each(|_| self.refuse_first(why.clone()));
        true
    }

    fn refuse_first(&mut self, error: ClientError) {
        if let Some(first) = self.unanswered.front() {
            let error = match first.may_be_stored {
                true => error,
                false => self.tried.cause(error),
            };
            let error = first.last(error, self.shared.env.clock.as_ref());
            self.answer_first(Err(error));
        }
    }
}

/// Whether a shard remembers too many of `what` to take another one. There is room again after minutes only.
fn is_full_of(what: &str, error: &ClientError) -> bool {
    error.code() == Code::Overloaded.as_str() && error.detail().contains(what)
}

/// What an event is told that was late before the first attempt at a link had ended.
fn not_in_time() -> ClientError {
    ClientError::Unreachable {
        detail: "no stream was opened in time".to_owned(),
    }
}

async fn next(
    link: Option<&mut Link>,
    patience: Option<Duration>,
) -> Result<v1::PublishStreamResponse, ClientError> {
    match link {
        Some(link) => link.next(patience).await,
        None => std::future::pending().await,
    }
}

async fn rung(alarm: Option<&mut Alarm>) -> Duration {
    let Some(alarm) = alarm else {
        return std::future::pending().await;
    };
    alarm.rung.as_mut().await;
    alarm.at
}

async fn receive(orders: Option<&mut mpsc::Receiver<Order>>) -> Option<Order> {
    match orders {
        Some(orders) => orders.recv().await,
        None => std::future::pending().await,
    }
}
