//! Waiting for events of a session, and for a reason not to wait longer.

use std::{future::poll_fn, pin::pin, sync::Arc, task::Poll};

use halley_env::BoxFuture;
use halley_hub::{Delivery, EndReason, Lookout, News, Told};
use halley_log::Cluster;
use halley_shard::{Places, Revision, Session};

use crate::{
    Refused,
    connect::{Begin, Connecting},
    limits::{AGAIN, READ_TIME, SETTLED},
    reading::{New, Place, Reading, Wants, place_of},
    seats::Word,
    sessions::Record,
    settling::Settling,
};

/// By what a client waits.
pub(crate) enum By {
    /// With others that wait for the same.
    Others(Box<Lookout>),
    /// By what it reads itself, if it reads anything.
    Itself(Option<Box<Reading>>),
    /// Not at all.
    Nothing(Box<Waited>),
}

/// What waiting came to.
#[derive(Default)]
pub(crate) enum Waited {
    /// There is something, up to this place.
    Given(Told, Place),
    /// The session is another one now.
    #[default]
    Changed,
    /// Nothing came, up to this place, if there is one.
    Over(Option<Place>),
}

impl By {
    /// Up to where there was nothing for whoever has waited by it, if that is known.
    pub(crate) fn quiet_until(&mut self, cluster: Cluster) -> Option<Place> {
        match self {
            Self::Others(lookout) => lookout.place().map(|place| place_of(cluster, &place)),
            Self::Itself(reading) => reading.as_mut()?.quiet_until(),
            Self::Nothing(_) => None,
        }
    }
}

impl From<Word> for Waited {
    fn from(word: Word) -> Self {
        match word {
            Word::Released => Self::Over(None),
            Word::Changed => Self::Changed,
        }
    }
}

impl Connecting {
    /// Finds others, where the client has got everything that its session had up to one place; else it begins to read.
    pub(crate) async fn look_out(&self, record: &Record, begin: &Begin) -> Result<By, Refused> {
        let (hub, client, budget) = (self.sessions.hub(), self.asked.client, self.asked.budget);
        let waits = !self.left().is_zero() && begin.from == begin.until;
        let Some(session) = record.session.as_deref().filter(|_| waits) else {
            return Box::pin(self.read(record, begin)).await;
        };
        let (wants, new) = Wants::of(session, begin, self.kept.shard);
        if wants.is_empty() || !new.is_empty() {
            return Box::pin(self.read(record, begin)).await;
        }
        let cluster = self.sessions.cluster()?;
        let first = wants.begin(cluster);
        if !wants.are_reached(cluster, &first, |shard| hub.delivered(shard)) {
            // What comes here next may be older than a subscription.
            return Box::pin(self.read(record, begin)).await;
        }
        if let Some(lookout) = hub.lookout(&wants.request(first, client), budget)? {
            return Ok(By::Others(Box::new(lookout)));
        }
        let mut reading = Box::pin(Reading::begin(hub, cluster, wants, client)).await?;
        match reading.look(budget) {
            Ok(false) if reading.is_in_company() => {
                Ok(By::Others(Box::new(reading.into_lookout(budget))))
            }
            Ok(_) => Ok(By::Itself(Some(Box::new(reading)))),
            Err(_) => Box::pin(self.read(record, begin)).await,
        }
    }

    /// Waits with others; nothing where these are told nothing.
    pub(crate) async fn with_others(
        &self,
        lookout: &Lookout,
        settling: &mut Option<Box<Settling>>,
    ) -> Option<Waited> {
        let mut patience = self.patience(settling);
        let mut news = pin!(lookout.news());
        // All that lasts of a client that waits: `select!` would need a third more.
        poll_fn(move |cx| {
            if let Poll::Ready(news) = news.as_mut().poll(cx) {
                return Poll::Ready(news.and_then(|news| self.given(news)));
            }
            if let Poll::Ready(word) = self.seated.seat.poll_word(cx) {
                return Poll::Ready(Some(word.into()));
            }
            while patience.as_mut().poll(cx).is_ready() {
                if settling.is_none() || self.left().is_zero() {
                    return Poll::Ready(None);
                }
                // The last batch has arrived.
                *settling = None;
                patience = self.patience(settling);
            }
            Poll::Pending
        })
        .await
    }

    /// Completes when its time is over, or when the last batch has arrived, if that is still to be noted.
    fn patience(&self, settling: &Option<Box<Settling>>) -> BoxFuture<'static, ()> {
        let left = match settling {
            Some(_) => self.left().min(SETTLED),
            None => self.left(),
        };
        self.sessions.env().clock.sleep(left)
    }

    /// What others are given as well.
    fn given(&self, news: Arc<News>) -> Option<Waited> {
        let place = place_of(self.sessions.cluster().ok()?, news.cursor());
        Some(Waited::Given(Told::Same(news), place))
    }

    /// Where a client goes on that waited with `others` who are told nothing, or nothing that is the same for all.
    pub(crate) async fn read_on(
        &mut self,
        record: &Record,
        as_of: &Places,
        mut others: By,
    ) -> Result<By, Refused> {
        let cluster = self.sessions.cluster()?;
        let place = others.quiet_until(cluster);
        // Those that wait for the same go on.
        drop(others);
        if place.is_some() && self.left().is_zero() {
            return Ok(By::Nothing(Box::new(Waited::Over(place))));
        }
        let mut begin = self.begin(record)?;
        begin.as_of.clone_from(as_of);
        if let Some(place) = place {
            // From where it came, it would hear of what others have deleted meanwhile.
            begin.move_on(&place);
        }
        self.read(record, &begin).await
    }

    /// Completes when the last batch has arrived, if that is still to be noted.
    fn settles(&self, settling: &Option<Box<Settling>>) -> BoxFuture<'static, ()> {
        match settling {
            Some(_) => self.sessions.env().clock.sleep(SETTLED),
            None => Box::pin(std::future::pending()),
        }
    }

    /// Begins to read what the session reads.
    pub(crate) async fn read(&self, record: &Record, begin: &Begin) -> Result<By, Refused> {
        let cluster = self.sessions.cluster()?;
        let none = Session::new(self.asked.name.id);
        let session = record.session.as_deref().unwrap_or(&none);
        let (old, new) = Wants::of(session, begin, self.kept.shard);
        // Of a batch that comes again, the client would else be told to be behind what is left out of it.
        if begin.from == begin.until
            && !old.is_empty()
            && !new.is_empty()
            && let Some((given, place)) = self.catch_up(cluster, &old, &new).await?
        {
            let given = Waited::Given(Told::Own(given), place);
            return Ok(By::Nothing(Box::new(given)));
        }
        let (hub, wants) = (self.sessions.hub(), old.and(new));
        if wants.is_empty() {
            return Ok(By::Itself(None));
        }
        let reading = Reading::begin(hub, cluster, wants, self.asked.client);
        Ok(By::Itself(Some(Box::new(reading.await?))))
    }

    /// Waits by itself, with a record `as_of` there.
    pub(crate) async fn by_itself(
        &self,
        reading: &mut Option<Box<Reading>>,
        as_of: Revision,
        settling: &mut Option<Box<Settling>>,
    ) -> Result<Box<Waited>, Refused> {
        if let Some(waited) = self.events(reading, settling).await {
            return Ok(Box::new(waited));
        }
        let Some(reading) = reading.take() else {
            let places = self.sessions.cluster()?.shards.ids();
            let here = self.kept.seats.told().max(as_of);
            let place = places.map(|shard| (shard == self.kept.shard).then_some(here));
            return Ok(Box::new(Waited::Over(Some(Place {
                each: place.collect(),
                owes_gaps: false,
            }))));
        };
        let env = self.sessions.env();
        let may_owe = self.sessions.may_owe();
        let finishing = reading.finish(self.asked.budget, READ_TIME, env, may_owe);
        Ok(Box::new(match Box::pin(finishing).await {
            Ok(Some((given, place))) if given.is_empty() => Waited::Over(Some(place)),
            Ok(Some((given, place))) => Waited::Given(Told::Own(given), place),
            // This node is behind the client, who is given nothing by it.
            Ok(None) | Err(_) => Waited::Over(None),
        }))
    }

    /// Waits for events, or until its time is over; or why there is no more to wait for.
    async fn events(
        &self,
        reading: &mut Option<Box<Reading>>,
        settling: &mut Option<Box<Settling>>,
    ) -> Option<Waited> {
        let (clock, left) = (&self.sessions.env().clock, self.left());
        let (mut is_over, mut patience) = (false, clock.sleep(left));
        let mut settles = self.settles(settling);
        loop {
            let has_any = match reading {
                // Looked at before.
                Some(reading) if reading.has_any() => Ok(true),
                Some(reading) => reading.look(self.asked.budget),
                None => Ok(false),
            };
            match has_any {
                Ok(false) => {}
                Ok(true) => return None,
                Err(EndReason::Draining) => return Some(Waited::Over(None)),
                Err(_) => {
                    clock.sleep(AGAIN).await;
                    return Some(match left.is_zero() {
                        true => Waited::Over(None),
                        false => Waited::Changed,
                    });
                }
            }
            let ready = async {
                match reading {
                    Some(reading) => reading.ready().await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                biased;
                () = ready => {}
                word = self.seated.seat.word() => return Some(word.into()),
                () = &mut settles, if settling.is_some() => *settling = None,
                () = &mut patience => {
                    let is_behind = reading.as_ref().is_some_and(|reading| reading.is_behind());
                    if is_over || !is_behind {
                        return None;
                    }
                    // Whoever does not want to wait still wants what there is.
                    (is_over, patience) = (true, clock.sleep(READ_TIME));
                }
            }
        }
    }

    /// What subscriptions have that the client knows of, up to where it would have to know of the new ones: so much may have
    /// come while it was away that all together would be too much.
    async fn catch_up(
        &self,
        cluster: Cluster,
        old: &Wants,
        new: &New,
    ) -> Result<Option<(Vec<Delivery>, Place)>, Refused> {
        let (hub, client) = (self.sessions.hub(), self.asked.client);
        let mut reading = Reading::begin(hub, cluster, old.clone(), client).await?;
        match reading.look(self.asked.budget) {
            Ok(true) => Ok(reading.before(new, self.sessions.may_owe())),
            Ok(false) | Err(_) => Ok(None),
        }
    }
}
