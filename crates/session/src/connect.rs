//! A client that asks for events, and waits for them.
//!
//! Invariant: nothing is given before the log, or the client's own number, says up to where. Whoever fails to hear an answer
//! and asks again, wherever, is given the same once more.

mod begin;
mod empty;
mod numbered;
mod order;
mod quiet;
mod shared_cut;

use std::{sync::Arc, time::Duration};

use halley_hub::{SubscribeError, Told};
use halley_log::LogError;
use halley_shard::{
    Budget, ClientAddress, Given, Places, Received, Revision, Session, SessionChange,
    SessionOutcome, limits::REQUEST_BYTES_MAX,
};

use crate::{
    Came, Name, Refused, Sessions,
    cohort::alone::Counted,
    limits::{GONE_AFTER, NOTED_EVERY_MS, QUIET_TIME, READ_TIME},
    numbers::Shown,
    reading::Place,
    recalling::OwnWord,
    seats::Seated,
    sessions::{Kept, Record},
    settling::Settling,
    waiting::{By, Waited},
};

pub(crate) use begin::Begin;
use begin::is_far;
pub(crate) use order::came;
pub(crate) use quiet::Quiet;

/// A request for events.
#[derive(Clone, Debug)]
pub struct Asked {
    /// Whose.
    pub name: Name,
    /// The client's name for it; empty, or too long to be remembered, where requests cannot be told apart by it.
    pub request: String,
    /// The number that the client confirms; zero before the first.
    pub shown: i64,
    /// How long it may be kept waiting.
    pub wait: Duration,
    /// Nothing came with it. Such a request that does not want to wait follows one that failed.
    pub is_alone: bool,
    /// Its client keeps requests open, whether this one may wait or not.
    pub holds: bool,
    /// From where it comes.
    pub client: ClientAddress,
    /// How much may be given.
    pub budget: Budget,
}

/// What there was.
#[derive(Clone, Debug, Default)]
pub struct Answered {
    /// Events and gaps, maybe none.
    pub given: Told,
    /// What the client is to confirm, if it can; a negative one where gaps behind its place are still to be told.
    pub number: Option<i64>,
    /// The client may have had these before.
    pub again: bool,
    /// The session has ended meanwhile: its client wants nothing more.
    pub is_over: bool,
}

/// A request for events under way. While it waits, this is most of what it takes in memory.
#[derive(Debug)]
pub struct Connecting {
    pub(crate) sessions: Sessions,
    pub(crate) asked: Asked,
    pub(crate) kept: Arc<Kept>,
    pub(crate) seated: Seated,
    /// When it came, by the clocks of this node.
    pub(crate) began: Duration,
    pub(crate) node_ms: u64,
    /// The place that the client's number names.
    pub(crate) shown: Option<Shown>,
    /// When it came, and when the one before it did that it confirms, if its client says no numbers: known with the first
    /// record.
    pub(crate) received: Option<(Received, Received)>,
    /// The number of that one, if its client [numbers its requests](numbered).
    confirms: Option<u32>,
    /// What was found of its session already, and is not asked again.
    pub(crate) looked: Option<Box<Result<Record, Refused>>>,
    /// How far it had waited in vain when it had to begin again.
    pub(crate) quiet: Option<Box<Quiet>>,
    /// It counts among those of its kind that are in no cohort.
    pub(crate) alone: Option<Counted>,
    /// There was a session when it came.
    pub(crate) is_known: bool,
    /// Whether this node's own word counts for what the client was given last.
    pub(crate) word: OwnWord,
    /// It did for the batch that this request confirms, which may so be an older one than the log had.
    pub(crate) confirms_by_own_word: bool,
    pub(crate) is_answered: bool,
    /// It [waits less](Self::wait_at_most) than its client asked for.
    is_shortened: bool,
    /// Its session, as that was when events were last read for an answer.
    read_for: Option<Arc<Session>>,
    /// If its client goes, the log is to remember where that was, behind what it has.
    pub(crate) leaves_behind: Option<Received>,
}

/// What a request waits for.
struct Begun {
    record: Record,
    /// See [`Begin::as_of`].
    as_of: Places,
    settling: Option<Box<Settling>>,
    by: By,
}

impl Begun {
    /// For nothing but a newer record: another request was given something first.
    fn overtaken(record: Record) -> Box<Self> {
        Box::new(Self {
            record,
            as_of: Places::new(),
            settling: None,
            by: By::Nothing(Box::new(Waited::Changed)),
        })
    }
}

impl Drop for Connecting {
    /// A page that is loaded again goes on with its session, but has forgotten its number. It may be gone also where it was
    /// answered, and tells nobody.
    fn drop(&mut self) {
        let (id, seats) = (self.asked.name.id, Arc::clone(&self.kept.seats));
        let now = self.sessions.env().clock.monotonic();
        let Some((was, after)) = self.leaving() else {
            // Nobody but this node knows it.
            if let (None, Some(was)) = (&self.shown, self.seated.was.take()) {
                let confirms = self.asked.name.habits.acks;
                let due = if confirms { GONE_AFTER } else { QUIET_TIME };
                seats.remember(id, was, now + due, confirms);
            }
            return;
        };
        let known = self.until_noted(after);
        if !self.is_answered || known.is_zero() {
            let given = was.clone();
            let noted = SessionChange::Give { given, after };
            self.kept.changes.tell(id, &noted);
        }
        let due = if self.is_answered { known } else { GONE_AFTER };
        seats.remember(id, Box::new(was), now + due.max(GONE_AFTER), true);
    }
}

impl Sessions {
    /// Gives a session's client what there is, as soon as there is something; nothing once this node [leaves](Sessions::leave).
    ///
    /// # Errors
    /// [`Refused`]
    pub async fn connect(&self, asked: Asked) -> Result<Answered, Refused> {
        self.take_up(asked).await?.answer().await
    }

    /// Takes up such a request, to be answered next: it takes the place of the one before.
    ///
    /// # Errors
    /// [`Refused`]
    pub async fn take_up(&self, asked: Asked) -> Result<Connecting, Refused> {
        let came = Came::now(self.env().clock.as_ref());
        self.take_up_since(asked, came).await
    }

    /// The same of one that `came` earlier, as where its rights had to be asked for. Its wait counts from then.
    ///
    /// # Errors
    /// [`Refused`], also where a later request waits here already, of a client that says no numbers.
    pub async fn take_up_since(&self, asked: Asked, came: Came) -> Result<Connecting, Refused> {
        self.check_level()?;
        let shown = match asked.shown {
            0 => None,
            shown => self.numbers().read(shown).await?,
        };
        let kept = self.kept(asked.name.id)?;
        // Numbers say which of two requests counts, so these take the seat from any.
        let since = match asked.name.habits.acks || asked.name.is_numbered() {
            true => Duration::MAX,
            false => came.monotonic,
        };
        let seated = kept.seats.sit(asked.name.id, since, || self.leaves());
        let mut seated = seated.ok_or(LogError::UnknownOutcome)?;
        if shown.is_some() {
            // Its number says it.
            seated.was = None;
        }
        Ok(Connecting {
            sessions: self.clone(),
            seated,
            asked,
            kept,
            began: came.monotonic,
            node_ms: came.wall_ms,
            shown,
            received: None,
            confirms: None,
            looked: None,
            quiet: None,
            alone: None,
            is_known: false,
            word: OwnWord::default(),
            confirms_by_own_word: false,
            is_answered: false,
            is_shortened: false,
            read_for: None,
            leaves_behind: None,
        })
    }
}

impl Connecting {
    /// What its client asked for.
    #[must_use]
    pub fn asked(&self) -> &Asked {
        &self.asked
    }

    /// Ends its wait earlier than another node might, as where a right ends that each node keeps for itself.
    pub fn wait_at_most(&mut self, wait: Duration) {
        self.is_shortened |= wait < self.asked.wait;
        self.asked.wait = self.asked.wait.min(wait);
    }

    /// Answers it, as soon as there is something to give. To be called once.
    ///
    /// # Errors
    /// [`Refused`]
    pub async fn answer(&mut self) -> Result<Answered, Refused> {
        loop {
            if let Some(answered) = self.attempt().await.transpose() {
                self.is_answered = true;
                return answered;
            }
        }
    }

    /// Its session, as that was when the events of its answer were read.
    #[must_use]
    pub fn read_for(&self) -> Option<Arc<Session>> {
        self.read_for.clone()
    }

    /// This is what it is answered with.
    pub(crate) fn refuse(&mut self, refused: Refused) {
        self.looked = Some(Box::new(Err(refused)));
    }

    /// Becomes the next request of its client, which `came` then and is like this one otherwise.
    pub(crate) fn ask_again(&mut self, request: &str, shown: i64, came: Came) {
        self.confirms = self.number_of_request();
        request.clone_into(&mut self.asked.request);
        (self.asked.shown, self.quiet) = (shown, None);
        (self.began, self.node_ms) = (came.monotonic, came.wall_ms);
        (self.received, self.word, self.is_answered) = (None, OwnWord::default(), false);
    }

    /// After how long the log is to be told again where its client is, of which it was told last by the request `after`.
    pub(crate) fn until_noted(&self, after: Received) -> Duration {
        // A session of which nothing was noted yet is no older than its name.
        let age_ms = self.sessions.own_age_ms(&self.asked.name);
        let past_ms = self.node_ms.saturating_sub(after.node_ms).min(age_ms);
        Duration::from_millis(NOTED_EVERY_MS.saturating_sub(past_ms))
    }

    /// Where its client is, once, if the log is to remember that should it go; and what that follows.
    fn leaving(&mut self) -> Option<(Given, Received)> {
        let after = self.leaves_behind.take()?;
        Some((self.place_behind(after)?, after))
    }

    /// Where a client is that confirms, as the log notes it behind what it has of the request `after`.
    pub(crate) fn place_behind(&self, after: Received) -> Option<Given> {
        let places = self.noted(&self.shown.as_ref()?.places);
        Some(Given {
            request: String::new(),
            received: Received {
                revision: after.revision,
                node_ms: self.node_ms.max(after.node_ms + 1),
            },
            from: places.clone(),
            to: places,
        })
    }

    /// Answers by the record as it is now; nothing where that has changed meanwhile. What waits is small.
    async fn attempt(&mut self) -> Result<Option<Answered>, Refused> {
        let mut begun = match Box::pin(self.look()).await? {
            Ok(begun) => begun,
            Err(answered) => return Ok(Some(answered)),
        };
        // What is waited for stays in its box: this future is part of a connection's task.
        let waited = loop {
            match &mut begun.by {
                By::Nothing(waited) => break std::mem::take(waited),
                By::Others(lookout) => {
                    let waiting = self.with_others(lookout, &mut begun.settling);
                    if let Some(waited) = waiting.await {
                        break Box::new(waited);
                    }
                }
                By::Itself(reading) => {
                    let as_of = begun.record.as_of;
                    let waiting = self.by_itself(reading, as_of, &mut begun.settling);
                    break Box::pin(waiting).await?;
                }
            }
            let others = std::mem::replace(&mut begun.by, By::Itself(None));
            let reading = Box::pin(self.read_on(&begun.record, &begun.as_of, others));
            begun.by = reading.await?;
        };
        Box::pin(self.finish(*begun, *waited)).await
    }

    /// Finds out what there is to wait for, or answers at once.
    async fn look(&mut self) -> Result<Result<Box<Begun>, Answered>, Refused> {
        let record = match self.looked.take() {
            Some(looked) => *looked,
            None => self.record().await,
        };
        let record = match record {
            // Its client has left meanwhile, and nothing is amiss.
            Err(Refused::Unknown) if self.is_known => return Ok(Err(self.over())),
            record => record?,
        };
        self.is_known = true;
        if self.is_late(&record) {
            return Ok(Err(self.nothing()));
        }
        self.leaves_behind = self.forgets(&record);
        let mut begin = self.begin(&record)?;
        let shards = usize::from(self.sessions.cluster()?.shards.get());
        if let Some(session) = record.session.as_deref()
            && begin.from.as_ref().is_some_and(|from| from.len() > shards)
        {
            let interests = session.subscriptions.iter().map(|one| one.interest.clone());
            let interests: Vec<_> = interests.collect();
            begin.as_of = self.sessions.starts(&interests).await?;
        }
        if self.is_repeat(&record) {
            self.read_for.clone_from(&record.session);
            let answered = Box::pin(self.answer_again(&record, &begin)).await?;
            return Ok(answered.map_or_else(|| Ok(Begun::overtaken(record)), Err));
        }
        let greets =
            !self.asked.name.habits.acks && begin.from.is_none() && self.asked.wait.is_zero();
        if (greets || self.is_first_numbered(&record)) && record.session.is_some() {
            // If it were given something and did not hear it, nobody would know.
            if Box::pin(self.note_given(&begin, &Place::default())).await? {
                return Ok(Err(Answered::default()));
            }
            return Ok(Ok(Begun::overtaken(record)));
        }
        let settling = self.settling(&begin);
        if let (Some(quiet), Some(session)) = (&self.quiet, record.session.as_deref()) {
            quiet.move_on(&mut begin, session, self.kept.shard);
        }
        let by = self.look_out(&record, &begin).await?;
        Ok(Ok(Box::new(Begun {
            record,
            as_of: begin.as_of,
            settling,
            by,
        })))
    }

    /// Answers with what waiting has come to.
    async fn finish(&mut self, begun: Begun, waited: Waited) -> Result<Option<Answered>, Refused> {
        let Begun {
            record,
            as_of,
            mut settling,
            mut by,
        } = begun;
        let quiet = match waited {
            Waited::Changed => by.quiet_until(self.sessions.cluster()?),
            Waited::Given(..) | Waited::Over(_) => None,
        };
        // Others that wait for the same go on.
        drop(by);
        let begin = Begin {
            as_of,
            ..self.begin(&record)?
        };
        self.note_quiet(&record, &begin, quiet);
        let confirms = self.asked.name.habits.acks;
        let (given, place) = match waited {
            Waited::Changed => return Ok(None),
            Waited::Given(given, place) => (given, Some(place)),
            Waited::Over(place) => (Told::default(), place),
        };
        let Some(mut place) = place else {
            if !confirms {
                self.note_nothing(&record, &begin, settling).await?;
            }
            return Ok(Some(self.nothing()));
        };
        // Whoever was only greeted is nowhere yet.
        let shards = usize::from(self.sessions.cluster()?.shards.get());
        place.each.resize(shards, None);
        place.owes_gaps &= self.sessions.may_owe();
        if !self.knows(&record, &mut place).await? {
            return Ok(None);
        }
        self.read_for.clone_from(&record.session);
        let answered = Answered {
            given,
            again: begin.again,
            ..Answered::default()
        };
        if confirms {
            let numbering = self.with_number((&record, &begin), answered, place);
            return numbering.await.map(Some);
        }
        let owes_no_more = !begin.as_of.is_empty() && !place.owes_gaps;
        let is_quiet = answered.given.is_empty() && !self.notes_empty(&record) && !owes_no_more;
        if is_quiet && !is_far(&record, &place) && !self.has_passed_erased(&record, &place) {
            self.seated.was = place.to_remember(begin.after);
            // The log will not speak against this answer.
            if self.word == OwnWord::Taken {
                self.word = OwnWord::Refused;
                return Ok(None);
            }
            // Before the client can ask again: it has the last batch, whatever becomes of this answer.
            if let Some(settling) = &mut settling {
                settling.settle().await;
            }
            self.check_no_batch_since(&record).await?;
            return Ok(Some(answered));
        }
        if let Some(settling) = &mut settling {
            settling.forget();
        }
        let noted = self.note_given(&begin, &place).await?;
        Ok(noted.then_some(answered))
    }

    /// It has waited in vain from `begin` up to `quiet`, if that is known, and begins again.
    fn note_quiet(&mut self, record: &Record, begin: &Begin, quiet: Option<Place>) {
        if let (Some(to), Some(from), Some(session)) = (quiet, &begin.from, &record.session) {
            let interests = session.subscriptions.iter().map(|one| &one.interest);
            self.quiet = Quiet::of(interests, from, to);
        }
    }

    /// When it came, once that is known; of a client that confirms it does not matter.
    pub(crate) fn received(&self) -> Received {
        self.received.unwrap_or_default().0
    }

    /// The last batch, if it has arrived with this request, and does not follow a failure.
    fn settling(&self, begin: &Begin) -> Option<Box<Settling>> {
        let settling = || Settling::new(&self.kept.changes, self.asked.name, begin.after);
        if begin.is_settled {
            return None;
        }
        // Planted: see docs/internals/planted-bugs.md.
        if cfg!(halley_bug = "settle_at_receipt") {
            drop(settling());
            return None;
        }
        let settling = (!begin.again).then(settling).flatten();
        settling.map(Box::new)
    }

    /// When its time is over.
    pub(crate) fn ends(&self) -> Duration {
        self.began + self.asked.wait
    }

    /// For how long it may still wait.
    pub(crate) fn left(&self) -> Duration {
        let now = self.sessions.env().clock.monotonic();
        match self.sessions.leaves() {
            true => Duration::ZERO,
            false => self.ends().saturating_sub(now),
        }
    }

    /// Nothing: the client stays where it is.
    fn nothing(&self) -> Answered {
        Answered {
            number: self.asked.name.habits.acks.then_some(self.asked.shown),
            ..Answered::default()
        }
    }

    /// The same of a session that has ended.
    fn over(&self) -> Answered {
        Answered {
            is_over: true,
            ..self.nothing()
        }
    }

    /// Whether nothing was added to the session before `place` that the request did not know; gives the place one in the
    /// session's own shard.
    async fn knows(&self, record: &Record, place: &mut Place) -> Result<bool, Refused> {
        if self.seated.was_told() {
            return Ok(false);
        }
        let own = place.each.get_mut(usize::from(self.kept.shard.get()));
        let own = own.ok_or(LogError::UnknownOutcome)?;
        let at = *own.get_or_insert_with(|| self.kept.seats.told().max(record.as_of));
        if at <= record.as_of {
            return Ok(true);
        }
        let (seats, log) = (&self.kept.seats, self.sessions.hub().log());
        let told = seats.tell_until(at, self.kept.shard, log, self.sessions.env());
        tokio::select! {
            biased;
            told = told => told?,
            // Others may have asked in vain for as long.
            () = self.sessions.env().clock.sleep(READ_TIME) => {
                return Err(LogError::UnknownOutcome.into());
            }
        }
        Ok(!self.seated.has_changed())
    }

    /// `places` as the log may have them.
    fn noted(&self, places: &[Revision]) -> Places {
        places[..places.len().min(self.sessions.places_noted())].to_vec()
    }

    /// What a client that confirms nothing is about to be given, as the log notes it.
    fn batch(&mut self, from: Option<&[Revision]>, place: &Place) -> Given {
        let mut given = place.as_batch();
        let from = from.unwrap_or_default();
        self.address(&mut given, from, self.sessions.places_noted());
        given
    }

    /// Makes that of a batch that ends in the same place, and begins behind `from`, of which the log takes `most` places.
    pub(crate) fn address(&mut self, given: &mut Given, from: &[Revision], most: usize) {
        self.seated.was = None;
        let request = Some(&*self.asked.request).filter(|it| it.len() <= REQUEST_BYTES_MAX);
        request.unwrap_or_default().clone_into(&mut given.request);
        given.received = self.received();
        from[..from.len().min(most)].clone_into(&mut given.from);
    }

    /// Has the log remember that; whether it does.
    async fn note_given(&mut self, begin: &Begin, place: &Place) -> Result<bool, Refused> {
        let given = self.batch(begin.from.as_deref(), place);
        let after = begin.after;
        let noted = SessionChange::Give { given, after };
        let env = self.sessions.env();
        let changes = &self.kept.changes;
        match changes.make(self.asked.name.id, noted, env).await? {
            SessionOutcome::Done => Ok(true),
            SessionOutcome::Passed | SessionOutcome::Ended => {
                self.word = OwnWord::Refused;
                Ok(false)
            }
            outcome => Err(outcome.into()),
        }
    }
}

impl From<SubscribeError> for Refused {
    fn from(error: SubscribeError) -> Self {
        match error {
            SubscribeError::Exceeded(exceeded) => Self::Exceeded(exceeded),
            SubscribeError::Draining => Self::Log(LogError::Draining),
            SubscribeError::CursorForeign | SubscribeError::CursorInvalid(_) => Self::Unknown,
            SubscribeError::NotReady => Self::Log(LogError::UnknownOutcome),
        }
    }
}
