//! The task of one cohort.
//!
//! Invariant: others have their turn after a slice of its work; when it ends, every member goes on by itself.

use std::{future::pending, io, sync::Arc, task::Waker, time::Duration};

use halley_net::Gathering;
use halley_session::{Apart, Batch, Cohort, Fit, Kind};
use halley_wire::bayeux::Wording;
use tokio::sync::mpsc::UnboundedReceiver;

use super::{
    Tally,
    member::{self, Comer, Member, Way},
};
use crate::{
    carrier::cohort::Ears,
    front::Front,
    limits::{
        AHEAD_LOOK, AHEAD_LOOKS, ANSWERS_FIRST_TIME, GATHERED_FROM, LOOKED_AT, MOVED_AT,
        SESSIONS_FEW, SESSIONS_FEW_TIME, STUCK_TIME,
    },
};

type Comers = UnboundedReceiver<Box<Comer>>;

/// A cohort with its connections.
pub(super) struct Open {
    pub(super) front: Arc<Front>,
    pub(super) cohort: Cohort<Member>,
    pub(super) gathering: Gathering,
    /// How its members word their requests.
    pub(super) wording: Wording,
    /// Whose session has changed.
    ears: Arc<Ears>,
    /// Has come, and was not looked at yet.
    comer: Option<Box<Comer>>,
    /// Those that wait for it to come as far as they are, each with the looks that it has left; and when the next one is.
    ahead: Vec<(u8, Box<Comer>)>,
    looks_ahead: Duration,
    /// Those of keys and revocations that its members' rights were held against.
    changes: u64,
    /// Until when it reads no requests, as some of its members still wait for the events that others have been given.
    answers_until: Duration,
    /// Until when requests gather, since it has read all.
    pub(super) gathers_until: Duration,
    /// When it last had members enough to be worth its descriptors.
    was_worth: Duration,
    /// When its WebSockets are looked at next, once it has had any.
    pub(super) pings: Option<Duration>,
}

/// Why a cohort ends: its members go on by themselves.
pub(super) struct End;

impl From<Apart> for End {
    fn from(Apart: Apart) -> Self {
        Self
    }
}

impl From<io::Error> for End {
    fn from(error: io::Error) -> Self {
        tracing::warn!(%error, "sessions cannot be served together");
        Self
    }
}

/// Serves those of a kind who come, until nobody is left.
pub(super) async fn serve(front: Arc<Front>, kind: Kind, mut comers: Comers, members: Tally) {
    let Some(mut first) = comers.recv().await else {
        return;
    };
    let mut open = Open::begin(&front, &kind, &mut first).await;
    match &mut open {
        Some(open) => {
            open.comer = Some(first);
            while open.step(&mut comers, &members).await.is_ok() {
                tokio::task::consume_budget().await;
            }
        }
        None => {
            first.way.stay_alone();
            first.go_on();
        }
    }
    turn_away(&mut comers).await;
    front.session_cohorts().forget(&kind);
    if let Some(open) = open {
        open.scatter().await;
    }
}

/// Nobody comes any more, and those who have go on by themselves.
async fn turn_away(comers: &mut Comers) {
    comers.close();
    while let Some(comer) = comers.recv().await {
        comer.go_on();
    }
}

impl Open {
    async fn begin(front: &Arc<Front>, kind: &Kind, first: &mut Comer) -> Option<Self> {
        Some(Self {
            front: Arc::clone(front),
            changes: front.access().changes(),
            gathering: Gathering::new(front.seats()).ok()?,
            cohort: Cohort::begin(kind.clone(), first.connect.connecting()).await?,
            wording: Wording::default(),
            ears: Arc::default(),
            comer: None,
            ahead: Vec::new(),
            looks_ahead: Duration::ZERO,
            pings: None,
            answers_until: Duration::ZERO,
            gathers_until: Duration::ZERO,
            was_worth: front.env().clock.monotonic(),
        })
    }

    /// Does what there is to do, or waits for something.
    async fn step(&mut self, comers: &mut Comers, members: &Tally) -> Result<(), End> {
        self.front.admit().map_err(|_| End)?;
        self.cohort.take()?;
        self.admit_all(comers).await;
        let now = self.front.env().clock.monotonic();
        let mut has_heard = false;
        if now >= self.answers_until {
            has_heard = self.hear().await?;
            self.answers_until = now + ANSWERS_FIRST_TIME;
        }
        self.look();
        self.ping().await;
        let has_answered = self.answer_some(comers).await?;
        if !self.cohort.has_more() {
            self.answers_until = Duration::ZERO;
        }
        self.let_go().await;
        members.set(self.cohort.len());
        if comers.is_closed() || comers.is_empty() && self.ahead.is_empty() && !self.is_worth() {
            return Err(End);
        }
        let expects = self.cohort.answered() >= GATHERED_FROM && (has_heard || has_answered);
        self.wait(comers, expects).await
    }

    /// Whether it has members enough, or had them lately.
    fn is_worth(&mut self) -> bool {
        let now = self.front.env().clock.monotonic();
        if self.cohort.len() > SESSIONS_FEW || self.front.config().streams_together_from == 1 {
            self.was_worth = now;
        }
        !self.cohort.is_empty()
            && !self.cohort.is_sparse()
            && now < self.was_worth + SESSIONS_FEW_TIME
    }

    /// Answers the next batch, and those that the log notes meanwhile; whether there was any.
    async fn answer_some(&mut self, comers: &mut Comers) -> Result<bool, End> {
        let mut has_answered = false;
        while let Some(batch) = self.next(comers).await? {
            let now = self.front.env().clock.monotonic();
            let may_not = |member: &mut Member| member.is_unusual(now);
            let has_more = now < self.answers_until && self.cohort.note_more(&batch, may_not);
            self.answer(batch).await?;
            has_answered = true;
            if !has_more {
                break;
            }
        }
        Ok(has_answered)
    }

    /// Those who are to be answered next. Where the log takes long over that, all others go on by themselves: nobody reads their
    /// connections meanwhile.
    async fn next(&mut self, comers: &mut Comers) -> Result<Option<Batch>, Apart> {
        let clock = &self.front.env().clock;
        let now = clock.monotonic();
        let may_not = |member: &mut Member| member.is_unusual(now);
        tokio::select! {
            biased;
            next = self.cohort.next(may_not) => return next,
            () = async { clock.sleep(STUCK_TIME).await } => {}
        }
        turn_away(comers).await;
        self.ahead.drain(..).for_each(|(_, comer)| comer.go_on());
        self.cohort.release_others();
        self.let_go().await;
        self.cohort.next(may_not).await
    }

    /// Takes care of all who have come; of those that are ahead of it now and then.
    async fn admit_all(&mut self, comers: &mut Comers) {
        let now = self.front.env().clock.monotonic();
        let mut all = Vec::new();
        if now >= self.looks_ahead {
            (all, self.looks_ahead) = (std::mem::take(&mut self.ahead), now + AHEAD_LOOK);
        }
        let new = (0..comers.len()).map_while(|_| comers.try_recv().ok());
        let new = self.comer.take().into_iter().chain(new);
        all.extend(new.map(|comer| (AHEAD_LOOKS, comer)));
        for (count, (looks, mut comer)) in (1..).zip(all) {
            let connecting = comer.connect.connecting();
            if looks > 0 && self.cohort.is_behind(connecting) {
                self.ahead.push((looks - 1, comer));
            } else if let Some(fit) = self.cohort.fit(connecting) {
                self.admit(*comer, fit);
            } else {
                comer.go_on();
            }
            if count % MOVED_AT == 0 {
                tokio::task::yield_now().await;
            }
        }
    }

    /// Waits for more to do. While it `expects` many requests, these are left to gather for a moment.
    async fn wait(&mut self, comers: &mut Comers, expects: bool) -> Result<(), End> {
        let (front, gathering) = (&self.front, &mut self.gathering);
        let requests = async {
            if !expects {
                return gathering.ready().await;
            }
            gathering.rest()?;
            let clock = &front.env().clock;
            let left = self.gathers_until.saturating_sub(clock.monotonic());
            if !left.is_zero() {
                clock.sleep(left).await;
            }
            Ok(())
        };
        let clock = &front.env().clock;
        let pings = async {
            match self.pings {
                Some(due) => clock.sleep(due.saturating_sub(clock.monotonic())).await,
                None => pending().await,
            }
        };
        let ahead = match self.ahead.is_empty() {
            true => Box::pin(pending()),
            false => clock.sleep(self.looks_ahead.saturating_sub(clock.monotonic())),
        };
        tokio::select! {
            biased;
            () = self.cohort.ready() => {}
            () = pings => {}
            Some(comer) = comers.recv() => self.comer = Some(comer),
            () = ahead => self.looks_ahead = Duration::ZERO,
            () = self.ears.came() => {}
            () = front.access().changed(self.changes) => {}
            heard = requests => heard?,
        }
        Ok(())
    }

    /// Takes care of one more.
    fn admit(&mut self, comer: Comer, fit: Fit) {
        if matches!(comer.way, Way::Socket(_)) && self.pings.is_none() {
            self.pings = Some(self.next_pings());
        }
        let Some((connecting, mut member)) = comer.into_member() else {
            return tracing::warn!("a connection could not be moved, and is closed");
        };
        // Keys and revocations may have changed since its right was looked at.
        let is_unusual = member.is_unusual(self.front.env().clock.monotonic());
        let ear = self.ears.ear();
        let number = self.cohort.admit((connecting, fit), member, |number| {
            ear.set_number(number);
            Waker::from(ear)
        });
        if let Some(member) = self.cohort.with(number)
            && (is_unusual || self.gathering.add(&member.stream, number).is_err())
        {
            self.cohort.release(number);
        }
    }

    /// Lets those leave whose session has changed, whose time is over, or whose right may be.
    fn look(&mut self) {
        loop {
            let told = self.ears.take(LOOKED_AT);
            told.iter()
                .for_each(|ear| self.cohort.look_at(ear.number()));
            if told.len() < LOOKED_AT {
                break;
            }
        }
        self.cohort.look();
        let changes = self.front.access().changes();
        if std::mem::replace(&mut self.changes, changes) == changes {
            return;
        }
        let now = self.front.env().clock.monotonic();
        for number in self.cohort.numbers() {
            let member = self.cohort.with(number);
            if member.is_some_and(|member| member.is_unusual(now)) {
                self.cohort.release(number);
            }
        }
    }

    /// Has those who have left go on by themselves.
    pub(super) async fn let_go(&mut self) {
        for (count, left) in (1..).zip(self.cohort.left()) {
            member::go_on(left, &self.gathering);
            if count % MOVED_AT == 0 {
                tokio::task::yield_now().await;
            }
        }
    }

    /// The same of all.
    async fn scatter(mut self) {
        if let Some(comer) = self.comer.take() {
            comer.go_on();
        }
        self.ahead.drain(..).for_each(|(_, comer)| comer.go_on());
        for number in self.cohort.numbers() {
            self.cohort.release(number);
        }
        self.let_go().await;
    }
}
