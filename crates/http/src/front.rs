//! The way of one request through the room: limits, admission, endpoint, and the headers of every answer.

mod connects;

use std::{net::IpAddr, sync::Arc, time::Duration};

use axum::body::Body;
use halley_auth::Access;
use halley_env::Env;
use halley_hub::Hub;
use halley_log::{Publisher, quotas::Exceeded};
use halley_net::{Drain, Proxies, Seats};
use halley_session::Sessions;
use halley_shard::{ClientAddress, Cursor};
use hyper::{
    HeaderMap, Method, Request, StatusCode, Version,
    header::{ALLOW, CONNECTION, HeaderName, HeaderValue, ORIGIN},
    http::request::Parts,
};

use crate::{
    HttpConfig,
    answer::{self, Answer},
    body,
    carrier::{cohort::Cohorts, once::Given},
    cors::Cors,
    endpoint::{
        self,
        bayeux::{Browsers, Connect},
        poll::{Begun, Polling, Reader},
    },
    head,
    held::Questions,
    meters::{self, Meters},
    received::Received,
    reject::Reject,
    reply::Reply,
    route::{self, Route},
    session_cohort::SessionCohorts,
    tasks::Tasks,
    who::{self, Cookies},
    whole,
};

pub(crate) use connects::{HeldConnect, Manner};

const NOSNIFF: HeaderName = HeaderName::from_static("x-content-type-options");
/// What the one who asks may want to change.
pub(crate) const NOTICE: HeaderName = HeaderName::from_static("halley-notice");

/// Milliseconds until whoever polls had best ask again.
pub(crate) const NEXT: HeaderName = HeaderName::from_static("halley-next-ms");

/// Everything that answers need; one of a listener, and a variant of it for connections beyond the bound.
#[derive(Clone, Debug)]
pub(crate) struct Front {
    hub: Hub,
    publisher: Publisher,
    sessions: Sessions,
    browsers: Browsers,
    config: Arc<HttpConfig>,
    cors: Arc<Cors>,
    meters: Meters,
    drain: Drain,
    cohorts: Arc<Cohorts>,
    session_cohorts: Arc<SessionCohorts>,
    questions: Questions<Question>,
    manners: Questions<Manner>,
    tasks: Tasks,
    seats: Seats,
    env: Env,
    overloaded: bool,
}

impl Front {
    pub(crate) fn new(
        hub: Hub,
        publisher: Publisher,
        config: HttpConfig,
        (drain, tasks, seats): (Drain, Tasks, Seats),
        env: Env,
    ) -> Self {
        let cors = Arc::new(Cors::new(&config.cors_origins));
        let (config, meters) = (Arc::new(config), Meters::new());
        let sessions = Sessions::new(hub.clone(), publisher.clone(), env.clone());
        Self {
            sessions,
            browsers: Browsers::default(),
            hub,
            publisher,
            config,
            cors,
            meters,
            drain,
            cohorts: Arc::new(Cohorts::new()),
            session_cohorts: Arc::default(),
            questions: Questions::default(),
            manners: Questions::default(),
            tasks,
            seats,
            env,
            overloaded: false,
        }
    }

    /// The same for connections beyond the bound: publishes are served, and everybody else is told to come back.
    pub(crate) fn refusing(&self) -> Self {
        Self {
            overloaded: true,
            ..self.clone()
        }
    }

    pub(crate) fn hub(&self) -> &Hub {
        &self.hub
    }

    pub(crate) fn publisher(&self) -> &Publisher {
        &self.publisher
    }

    pub(crate) fn sessions(&self) -> &Sessions {
        &self.sessions
    }

    /// Those whose Bayeux clients wait here.
    pub(crate) fn browsers(&self) -> &Browsers {
        &self.browsers
    }

    pub(crate) fn config(&self) -> &HttpConfig {
        &self.config
    }

    pub(crate) fn access(&self) -> &Access {
        &self.config.access
    }

    pub(crate) fn meters(&self) -> &Meters {
        &self.meters
    }

    pub(crate) fn cors(&self) -> &Cors {
        &self.cors
    }

    pub(crate) fn drain(&self) -> &Drain {
        &self.drain
    }

    pub(crate) fn cohorts(&self) -> &Cohorts {
        &self.cohorts
    }

    pub(crate) fn session_cohorts(&self) -> &Arc<SessionCohorts> {
        &self.session_cohorts
    }

    pub(crate) fn seats(&self) -> &Seats {
        &self.seats
    }

    /// Polls that are asked again and again.
    pub(crate) fn questions(&self) -> &Questions<Question> {
        &self.questions
    }

    /// Requests of sessions that are asked again and again.
    pub(crate) fn manners(&self) -> &Questions<Manner> {
        &self.manners
    }

    pub(crate) fn tasks(&self) -> &Tasks {
        &self.tasks
    }

    pub(crate) fn env(&self) -> &Env {
        &self.env
    }

    /// How old a connection or stream that begins now may become: a tenth more or less than is set, drawn for each, so that
    /// those who came together do not go together.
    pub(crate) fn age(&self) -> Option<Duration> {
        let most = self.config.connection_age_max?;
        let tenth = u64::try_from(most.as_millis() / 10).unwrap_or(u64::MAX / 4);
        let more = Duration::from_millis(self.env.rng.below(2 * tenth + 1));
        Some(most - Duration::from_millis(tenth) + more)
    }

    /// How many connections there are.
    pub(crate) fn connections(&self) -> usize {
        self.seats.taken()
    }

    /// Whether as many connections as may be are only told why they are not served.
    pub(crate) fn has_refused_enough(&self) -> bool {
        self.seats.refused() > self.config.refusals_max
    }

    /// Whether new work is taken on.
    pub(crate) fn admit(&self) -> Result<(), Reject> {
        self.admit_publish()?;
        if self.overloaded {
            return Err(Reject::overloaded(self.seats.max()));
        }
        Ok(())
    }

    /// How long a socket that ends may finish what was published on it: its client is to hear of the end before the node's.
    pub(crate) fn time_to_finish(&self) -> Duration {
        let left = self.drain.left().map(|left| left * 3 / 4);
        left.map_or(self.config.publish_time, |left| {
            left.min(self.config.publish_time)
        })
    }

    /// The same of the connection that a request came by.
    pub(crate) fn admit_from(&self, parts: &Parts) -> Result<(), Reject> {
        self.admit()?;
        check_quota(parts)
    }

    /// Whether publishes are: readers, who stay, cannot keep those out who only bring something.
    pub(crate) fn admit_publish(&self) -> Result<(), Reject> {
        if self.drain.begun() {
            return Err(Reject::draining());
        }
        Ok(())
    }

    /// The answer to a request; refusals are answers too.
    pub(crate) async fn answer(self: Arc<Self>, request: Request<Received>) -> Answering {
        let path = request.uri().path();
        let (is_api, is_bayeux) = (self.is_api(path), self.config.bayeux.has(path));
        let asked = Asked {
            version: request.version(),
            is_head: request.method() == Method::HEAD,
            is_api,
            is_bayeux,
            origin: request.headers().get(ORIGIN).and_then(own),
            notice: is_api
                .then(|| head::notice(request.uri()).map(Box::new))
                .flatten(),
        };
        let (label, replied) = self.dispatch(request).await;
        match replied {
            Reply::Now(answered) => Reply::Now(self.finish(&asked, label, answered)),
            Reply::Later(waiting) => Reply::later(async move {
                let answered = waiting.await;
                self.finish(&asked, label, answered)
            }),
            Reply::Poll(poll) => {
                let (polling, reader) = *poll;
                let question = Arc::new(Question { asked, polling });
                Reply::Poll(HeldPoll { question, reader })
            }
            Reply::Connect(connect) => {
                let manner = Manner::new(asked);
                Reply::Connect(HeldConnect {
                    manner,
                    repeated: None,
                    connect,
                })
            }
        }
    }

    /// The answer that becomes of what an endpoint came to, counted.
    fn finish(
        &self,
        asked: &Asked,
        label: &'static str,
        answered: Result<Answer, Reject>,
    ) -> Answer {
        let answer = answered.unwrap_or_else(|reject| {
            meters::note_reject(&reject.rejection);
            reject.answer(self.env.rng.as_ref())
        });
        self.meters.note_request(label, answer.status().as_u16());
        self.complete(asked, answer)
    }

    /// Gives an answer the headers that all have.
    fn complete(&self, asked: &Asked, mut answer: Answer) -> Answer {
        let headers = answer.headers_mut();
        if asked.is_api {
            self.cors
                .apply(asked.origin.as_deref(), asked.is_bayeux, headers);
        }
        if let Some(notice) = &asked.notice {
            headers.append(NOTICE, HeaderValue::clone(notice));
        }
        headers.insert(NOSNIFF, HeaderValue::from_static("nosniff"));
        if asked.version >= Version::HTTP_2 {
            headers.remove(CONNECTION);
            if asked.is_head {
                return answer::head_only(answer);
            }
        } else if answer.status() != StatusCode::SWITCHING_PROTOCOLS && self.admit().is_err() {
            let headers = answer.headers_mut();
            headers.insert(CONNECTION, HeaderValue::from_static("close"));
        }
        answer
    }

    async fn dispatch(self: &Arc<Self>, request: Request<Received>) -> (&'static str, Replied) {
        let (parts, incoming) = request.into_parts();
        let checked = head::check_size(&parts, self.config.head);
        if let Err(reject) = checked.and_then(|()| head::check_host(&parts)) {
            return ("none", Reply::Now(Err(reject)));
        }
        // What nobody reads would keep others on its connection from sending. By HTTP/1.1 there are none, and who lets go of a
        // body does not see its client leave.
        let is_kept = parts.method == Method::POST || parts.version < Version::HTTP_2;
        let incoming = is_kept.then_some(incoming);
        // Also where nothing is: whoever asks first would never learn that from an answer that browsers keep to themselves.
        let options = (parts.method == Method::OPTIONS).then(|| self.options(&parts));
        let (label, replied) = match Route::find(parts.uri.path()) {
            None if self.config.bayeux.has(parts.uri.path()) => {
                let replied = match options {
                    Some(_) => Err(Reject::method(&parts.method, endpoint::bayeux::METHODS)),
                    None => Box::pin(endpoint::bayeux::bayeux(self, parts, incoming)).await,
                };
                (endpoint::bayeux::LABEL, replied)
            }
            Some((route, _)) if options.is_some() => {
                let refused = Reject::method(&parts.method, route.methods());
                (route.label(), Err(refused))
            }
            Some((route, rest)) => {
                let rest = rest.to_owned();
                let replied = Box::pin(self.serve(route, rest, parts, incoming)).await;
                (route.label(), replied)
            }
            None => {
                let body = incoming.map_or_else(Body::empty, Body::new);
                let request = Request::from_parts(parts, body);
                let (label, answered) = Box::pin(whole::answer(self, request)).await;
                (label, answered.map(now))
            }
        };
        let Some(mut options) = options else {
            return (
                label,
                replied.unwrap_or_else(|reject| Reply::Now(Err(reject))),
            );
        };
        let allow = replied.err().and_then(|reject| reject.allow);
        if let Some(allow) = allow.and_then(|allow| HeaderValue::try_from(allow).ok()) {
            options.headers_mut().insert(ALLOW, allow);
        }
        (label, now(options))
    }

    /// Whether `path` belongs to the interface for programs.
    fn is_api(&self, path: &str) -> bool {
        route::is_api(path) || self.config.bayeux.has(path)
    }

    fn options(&self, parts: &Parts) -> Answer {
        match self.is_api(parts.uri.path()) {
            true => self.cors.preflight(&parts.headers),
            false => answer::empty(StatusCode::NO_CONTENT),
        }
    }

    /// Gives a stream, or a poll.
    async fn serve(
        self: &Arc<Self>,
        route: Route,
        rest: String,
        parts: Parts,
        incoming: Option<Received>,
    ) -> Result<Replied, Reject> {
        route.check(&parts.method)?;
        if route == Route::Jsonp {
            // A script learns of no status: its endpoint tells it by a call who may not.
            let front = Arc::clone(self);
            return Ok(Reply::later(async move {
                let _kept = incoming;
                endpoint::jsonp::jsonp(&front, &parts, &rest).await
            }));
        }
        let who = who::who(self, &parts, Cookies::Count);
        match (route, incoming) {
            (Route::Poll, Some(incoming)) if parts.method == Method::POST => {
                let who = who?;
                let body = body::read(self, &parts, incoming).await?;
                endpoint::poll::poll(self, who, &parts, &rest, Some(&body), None).await
            }
            (Route::Poll | Route::Jsonp, kept) => {
                endpoint::poll::poll(self, who?, &parts, &rest, None, kept).await
            }
            (Route::Stream(transport), _kept) => {
                let opened = endpoint::stream::stream(self, who, transport, &parts, &rest);
                opened.await.map(now)
            }
            (Route::Ws, _kept) => endpoint::ws::ws(self, &who?, &parts, &rest).await.map(now),
        }
    }
}

/// What an endpoint comes to.
pub(crate) type Replied = Reply<Result<Answer, Reject>, Box<(Polling, Reader)>, Connect>;

/// What a request comes to.
pub(crate) type Answering = Reply<Answer, HeldPoll, HeldConnect>;

/// A copy of a field that is kept while its request waits: one that is a part of the request keeps all of that.
fn own(field: &HeaderValue) -> Option<Box<HeaderValue>> {
    let copied = HeaderValue::from_bytes(field.as_bytes());
    copied.ok().map(Box::new)
}

/// An answer that is there.
pub(crate) fn now(answer: Answer) -> Replied {
    Reply::Now(Ok(answer))
}

/// What a request was, as far as every answer depends on it.
struct Asked {
    version: Version,
    is_head: bool,
    is_api: bool,
    is_bayeux: bool,
    origin: Option<Box<HeaderValue>>,
    /// What it may want to change.
    notice: Option<Box<HeaderValue>>,
}

/// A poll that waits for events.
pub(crate) struct HeldPoll {
    /// Others may ask the same.
    pub(crate) question: Arc<Question>,
    pub(crate) reader: Reader,
}

/// A poll, and what all its answers depend on.
pub(crate) struct Question {
    asked: Asked,
    polling: Polling,
}

impl Question {
    /// Whether whoever asked it may still do so.
    pub(crate) fn is_good(&self, front: &Front) -> bool {
        self.polling.is_good(front)
    }
}

impl HeldPoll {
    /// Its answer.
    pub(crate) async fn answer(&self, front: &Front) -> Answer {
        let given = self.given(front).await;
        self.told(front, given)
    }

    /// What it is given, as soon as there is something. What lasts while it waits is small.
    pub(crate) fn given(
        &self,
        front: &Front,
    ) -> impl Future<Output = Result<Given, Reject>> + Send {
        // An `async fn` would keep its arguments twice.
        let poll = self;
        async move {
            let Self { question, reader } = poll;
            let mut vigil = match Box::pin(question.polling.begin(front, reader)).await? {
                Begun::Given(given) => return Ok(given),
                Begun::Waits(vigil) => vigil,
            };
            let news = vigil.news(front).await;
            let polling = &poll.question.polling;
            if let Some(given) =
                vigil.given(front, polling.caller(), news, polling.is_data_only())?
            {
                return Ok(given);
            }
            Box::pin(polling.end(front, &poll.reader, vigil)).await
        }
    }

    /// What it was given, as an answer.
    pub(crate) fn told(&self, front: &Front, given: Result<Given, Reject>) -> Answer {
        let Question { asked, polling } = &*self.question;
        let answered = given.map(|given| polling.told(front, &self.reader, given));
        front.finish(asked, Route::Poll.label(), answered)
    }

    /// What its answers depend on besides what it is given: their form, and the page that asks; nothing where that is not all.
    pub(crate) fn form(&self, front: &Front) -> Option<(&'static str, &[u8])> {
        let Question { asked, polling } = &*self.question;
        let form = polling.form().filter(|_| asked.notice.is_none())?;
        let origin = asked.origin.as_deref().filter(|_| !front.cors.is_open());
        let origin = origin.map(HeaderValue::as_bytes);
        Some((form, origin.unwrap_or_default()))
    }

    /// Where its reader is, if `since` said that.
    pub(crate) fn since(&self) -> Option<&Cursor> {
        let cursor = self.reader.cursor();
        cursor.filter(|_| self.question.polling.has_since())
    }

    /// Whether it may be asked again without a look at who asks.
    pub(crate) fn is_good(&self, front: &Front) -> bool {
        self.question.is_good(front)
    }

    /// Counts an answer that was made for another one.
    pub(crate) fn note_answered(&self, front: &Front, (events, bytes): (usize, usize)) {
        front.meters.poll.note_delivered(events, bytes);
        let status = StatusCode::OK.as_u16();
        front.meters.note_request(Route::Poll.label(), status);
    }
}

/// Refuses what comes by a connection that its client has beyond its quota.
pub(crate) fn check_quota(parts: &Parts) -> Result<(), Reject> {
    match parts.extensions.get::<Exceeded>() {
        Some(exceeded) => Err(Reject::from(*exceeded).closing()),
        None => Ok(()),
    }
}

/// The client of a connection from `from`, as far as proxies may say who that is.
fn client_of(proxies: &Proxies, from: IpAddr, headers: &HeaderMap) -> ClientAddress {
    let fields = |name| headers.get_all(name).iter().map(HeaderValue::as_bytes);
    let client = proxies.client(from, fields("x-forwarded-for"), fields("forwarded"));
    client.into()
}

/// The other end of a connection.
#[derive(Clone, Debug)]
pub(crate) struct Client {
    pub(crate) from: IpAddr,
    /// It is beyond its quota, as few are.
    pub(crate) exceeded: Option<Box<Exceeded>>,
    /// From when on the connection should end because of its age, on the monotonic clock.
    pub(crate) old_from: Option<Duration>,
    /// For so many requests it joins no cohort of sessions.
    pub(crate) alone: u8,
    pub(crate) front: Arc<Front>,
}

impl Client {
    /// The answer to one of its requests.
    pub(crate) fn answer(
        self,
        mut request: Request<Received>,
    ) -> impl Future<Output = Answering> + Send + use<> {
        let client = client_of(&self.front.config.proxies, self.from, request.headers());
        request.extensions_mut().insert(client);
        if let Some(exceeded) = self.exceeded {
            request.extensions_mut().insert(*exceeded);
        }
        self.front.answer(request)
    }

    /// Whether the next answer is the connection's last.
    pub(crate) fn is_last(&self) -> bool {
        let is_old = |from| from <= self.front.env.clock.monotonic();
        self.exceeded.is_some() || self.old_from.is_some_and(is_old)
    }
}
