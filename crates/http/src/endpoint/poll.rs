//! `/v1/poll`: long polling. Invariant: every answer names a cursor, in the body or as its tag.

use std::{future::poll_fn, pin::pin, sync::Arc, task::Poll, time::Duration};

use halley_auth::{Caller, Ended, Lease, Who};
use halley_env::BoxFuture;
use halley_hub::{Lookout, News, SubscribeRequest};
use halley_shard::{ClientAddress, Cursor, Since};
use halley_wire::{
    answer::with_next,
    cursor::{format, parse},
    limits::WAIT_SECONDS_DEFAULT,
    request::{SinceSource, SubscribeForm},
};
use hyper::{
    Method, StatusCode,
    header::{CACHE_CONTROL, ETAG, HeaderValue},
    http::request::Parts,
};

use crate::{
    answer::{Answer, JSON, X_ACCEL_BUFFERING, empty, whole},
    carrier::once::{self, Failure, Given, Wanted},
    front::{Front, NEXT, Replied},
    limits::answer_budget,
    meters::{ANSWERED, Held},
    plain::{self, Kind},
    received::Received,
    reject::Reject,
    reply::Reply,
};

/// A poll that is held until there is something, at most for its `wait`; and what it `kept` as well.
pub(crate) async fn poll(
    front: &Arc<Front>,
    who: Who,
    parts: &Parts,
    path: &str,
    body: Option<&[u8]>,
    kept: Option<Received>,
) -> Result<Replied, Reject> {
    let form = plain::understand(parts, path, Kind::Once, body, &front.config().limits)?;
    front.admit_from(parts)?;
    let wait = match parts.method {
        Method::HEAD => Duration::ZERO,
        _ => Duration::from_secs(form.wait_seconds.unwrap_or(WAIT_SECONDS_DEFAULT)),
    };
    let reader = Reader {
        since: form.since.clone(),
        address: who.address,
    };
    let polling = Polling {
        asked: Asked::new(front, &form, Kind::Once, wait, who.address),
        caller: who.caller,
        // Of other methods a 304 says nothing (RFC 9110, 13.1.2).
        has_tag: form.source == SinceSource::IfNoneMatch && parts.method != Method::POST,
        has_since: form.source == SinceSource::Since,
        tells_next: form.tells_next,
        _kept: kept,
    };
    Ok(match wait.is_zero() {
        true => {
            let given = give(front, &polling.caller, &polling.asked).await;
            Reply::Now(given.map(|given| polling.told(front, &reader, given)))
        }
        false => Reply::Poll(Box::new((polling, reader))),
    })
}

/// Who polls.
pub(crate) struct Reader {
    /// From where it reads on.
    pub(crate) since: Since,
    address: ClientAddress,
}

/// A poll, understood: the same for all who ask it.
pub(crate) struct Polling {
    caller: Caller,
    asked: Asked,
    /// It brought its cursor as a tag: a status says that nothing is new.
    has_tag: bool,
    /// It said where its reader is by `since`.
    has_since: bool,
    tells_next: bool,
    _kept: Option<Received>,
}

impl Polling {
    /// What `reader` is given, or what it waits for.
    pub(crate) async fn begin(&self, front: &Front, reader: &Reader) -> Result<Begun, Reject> {
        begin(front, &self.caller, &self.asked_by(reader)).await
    }

    /// What `reader` is given that has waited for nothing.
    pub(crate) async fn end(
        &self,
        front: &Front,
        reader: &Reader,
        vigil: Vigil,
    ) -> Result<Given, Reject> {
        vigil.end(front, &self.caller, &self.asked_by(reader)).await
    }

    fn asked_by(&self, reader: &Reader) -> Asked {
        let request = SubscribeRequest {
            since: reader.since.clone(),
            client: reader.address,
            ..self.asked.request.clone()
        };
        Asked {
            request,
            ..self.asked
        }
    }

    /// What it was given, as an answer.
    pub(crate) fn told(&self, front: &Front, reader: &Reader, mut given: Given) -> Answer {
        let next_ms = self.tells_next.then(|| {
            let next = front.hub().next_try(&self.asked.request.interests);
            u64::try_from(next.as_millis()).unwrap_or(u64::MAX)
        });
        let tag = reader.cursor().filter(|_| self.has_tag && given.is_empty);
        let answer = match tag.filter(|tag| names_all_shards(tag, &given.cursor)) {
            Some(tag) => tagged(empty(StatusCode::NOT_MODIFIED), &format(tag)),
            None => {
                if let Some(next_ms) = next_ms {
                    given.body = with_next(&given.body, next_ms).into();
                }
                let meters = &front.meters().poll;
                meters.note_delivered(given.events, given.body.len());
                tagged(whole(StatusCode::OK, JSON, given.body), &given.cursor)
            }
        };
        match next_ms {
            Some(next_ms) => telling(answer, next_ms),
            None => answer,
        }
    }

    /// Who asks.
    pub(crate) fn caller(&self) -> &Caller {
        &self.caller
    }

    /// Whether the token that was shown with it is still good.
    pub(crate) fn is_good(&self, front: &Front) -> bool {
        front.access().is_still_good(&self.caller)
    }

    /// Whether its answers have payloads alone.
    pub(crate) fn is_data_only(&self) -> bool {
        self.asked.wanted.data_only
    }

    /// The form of its answers, where they depend on nothing else but what it is given.
    pub(crate) fn form(&self) -> Option<&'static str> {
        match self.asked.wanted.data_only {
            _ if self.tells_next => None,
            true => Some("answer with data"),
            false => Some("answer"),
        }
    }

    /// Whether `since` said where its reader is.
    pub(crate) fn has_since(&self) -> bool {
        self.has_since
    }
}

/// Whether a reader may keep `tag` in place of `cursor`: in a shard that it does not name, each poll would begin at the head.
fn names_all_shards(tag: &Cursor, cursor: &str) -> bool {
    parse(cursor).is_ok_and(|cursor| {
        let mut shards = cursor.positions().iter();
        shards.all(|(shard, _)| tag.get(*shard).is_some())
    })
}

impl Reader {
    /// Where it is, if it said that.
    pub(crate) fn cursor(&self) -> Option<&Cursor> {
        match &self.since {
            Since::Cursor(cursor) => Some(cursor),
            _ => None,
        }
    }
}

/// What a poll asks for, of whichever transport.
pub(crate) struct Asked {
    request: SubscribeRequest,
    wanted: Wanted,
    is_script: bool,
}

impl Asked {
    pub(crate) fn new(
        front: &Front,
        form: &SubscribeForm,
        kind: Kind,
        wait: Duration,
        client: ClientAddress,
    ) -> Self {
        Self {
            request: plain::request(form, kind, client),
            wanted: Wanted {
                wait,
                budget: answer_budget(&front.config().limits, form.limit),
                data_only: form.data_only,
                settles: wait.is_zero(),
            },
            is_script: kind == Kind::Script,
        }
    }
}

/// What reading came to at first.
pub(crate) enum Begun {
    /// There was something, or its time is over.
    Given(Given),
    /// There is nothing yet.
    Waits(Vigil),
}

/// A poll that waits with others for the same: all that lasts of it.
pub(crate) struct Vigil {
    lookout: Lookout,
    /// Its right to read.
    over: BoxFuture<'static, Ended>,
    held: Held,
    ends: Duration,
}

/// What it is given, if it may read that until then.
pub(crate) async fn give(front: &Front, caller: &Caller, asked: &Asked) -> Result<Given, Reject> {
    match Box::pin(begin(front, caller, asked)).await? {
        Begun::Given(given) => Ok(given),
        Begun::Waits(mut vigil) => {
            let news = vigil.news(front).await;
            match vigil.given(front, caller, news, asked.wanted.data_only)? {
                Some(given) => Ok(given),
                None => Box::pin(vigil.end(front, caller, asked)).await,
            }
        }
    }
}

async fn begin(front: &Front, caller: &Caller, asked: &Asked) -> Result<Begun, Reject> {
    let ends = front.env().clock.monotonic() + asked.wanted.wait;
    let subscribing = front.access().subscribe(caller, &asked.request.interests);
    let mut over = over(subscribing.await?);
    let transport = match asked.is_script {
        true => &front.meters().jsonp,
        false => &front.meters().poll,
    };
    let mut held = transport.open();
    let begun = tokio::select! {
        biased;
        ended = &mut over => Err(Failure::Over(ended)),
        begun = once::begin(front, &asked.request, asked.wanted) => begun,
    };
    match begun {
        Ok(once::Begun::Waits(lookout)) => Ok(Begun::Waits(Vigil {
            lookout,
            over,
            held,
            ends,
        })),
        Ok(once::Begun::Given(given)) => {
            answered(front, caller, &mut held, Ok(given)).map(Begun::Given)
        }
        Err(failure) => answered(front, caller, &mut held, Err(failure)).map(Begun::Given),
    }
}

impl Vigil {
    /// Waits for what all others wait for as well; nothing where this one has to read by itself.
    pub(crate) fn news(
        &mut self,
        front: &Front,
    ) -> impl Future<Output = Result<Option<Arc<News>>, Ended>> + Send {
        // Small, as it lasts: an `async fn` would keep its arguments twice.
        let vigil = self;
        async move {
            let mut patience = front.env().clock.sleep(vigil.left(front));
            let Self { lookout, over, .. } = vigil;
            let mut news = pin!(lookout.news());
            poll_fn(move |cx| {
                if let Poll::Ready(ended) = over.as_mut().poll(cx) {
                    return Poll::Ready(Err(ended));
                }
                if let Poll::Ready(news) = news.as_mut().poll(cx) {
                    return Poll::Ready(Ok(news));
                }
                patience.as_mut().poll(cx).map(|()| Ok(None))
            })
            .await
        }
    }

    /// For how long it may still wait.
    fn left(&self, front: &Front) -> Duration {
        match front.drain().begun() {
            // Those that wait when the drain begins are told.
            true => Duration::ZERO,
            false => self.ends.saturating_sub(front.env().clock.monotonic()),
        }
    }

    /// What it is given that was told `news`; nothing where it has to read by itself.
    pub(crate) fn given(
        &mut self,
        front: &Front,
        caller: &Caller,
        news: Result<Option<Arc<News>>, Ended>,
        data_only: bool,
    ) -> Result<Option<Given>, Reject> {
        let given = match news {
            Ok(news) => news.and_then(|news| once::shared(front, news, data_only)),
            Err(ended) => {
                return answered(front, caller, &mut self.held, Err(Failure::Over(ended)))
                    .map(Some);
            }
        };
        let given = given.map(|given| answered(front, caller, &mut self.held, Ok(given)));
        given.transpose()
    }

    async fn end(self, front: &Front, caller: &Caller, asked: &Asked) -> Result<Given, Reject> {
        let Self {
            lookout,
            over,
            mut held,
            ends,
        } = self;
        // From where it came, it would be told of whatever was deleted meanwhile, its own or not.
        let place = lookout.place();
        let request = SubscribeRequest {
            since: Since::Cursor(place.unwrap_or_else(|| lookout.begin().clone())),
            ..asked.request.clone()
        };
        drop(lookout);
        let given = tokio::select! {
            biased;
            ended = over => Err(Failure::Over(ended)),
            given = once::end(front, &request, asked.wanted, ends) => given,
        };
        answered(front, caller, &mut held, given)
    }
}

/// Notes what became of a poll that was `held`. It is refused if its token has ended while its events were taken.
fn answered(
    front: &Front,
    caller: &Caller,
    held: &mut Held,
    given: Result<Given, Failure>,
) -> Result<Given, Reject> {
    let ended = front.access().ended(caller);
    let given = ended.map_or(given, |ended| Err(Failure::Over(ended)));
    let given = given.map_err(|failure| {
        held.because("refused");
        match failure {
            Failure::Refused(error) => error.into(),
            Failure::Ended(reason) => reason.into(),
            Failure::Over(ended) => Reject::from(ended),
        }
    })?;
    held.because(ANSWERED);
    if let Some(stamped) = given.stamped_ms {
        let now = front.env().clock.wall_ms();
        front.meters().note_trip(now, stamped);
    }
    Ok(given)
}

/// Completes when a right has ended.
pub(crate) fn over(lease: Option<Box<Lease>>) -> BoxFuture<'static, Ended> {
    match lease {
        Some(lease) => Box::pin(lease.over()),
        None => Box::pin(std::future::pending()),
    }
}

/// Adds when to ask again, for answers whose body has no place for it as well.
fn telling(mut answer: Answer, next_ms: u64) -> Answer {
    answer.headers_mut().insert(NEXT, next_ms.into());
    answer
}

/// Adds what every answer that names a cursor says.
pub(crate) fn tagged(mut answer: Answer, cursor: &str) -> Answer {
    let tag = HeaderValue::try_from(format!("\"{cursor}\"")).expect("cursors are URL-safe ASCII");
    let headers = answer.headers_mut();
    headers.insert(ETAG, tag);
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    headers.insert(X_ACCEL_BUFFERING, HeaderValue::from_static("no"));
    answer
}
