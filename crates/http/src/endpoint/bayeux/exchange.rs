//! One client's messages and their answers, whatever they travel by.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use halley_auth::{Caller, Verb, Who};
use halley_log::PublishError;
use halley_session::{Begins, Habits, Name, Refused};
use halley_shard::{ChannelName, Interest, Offset, Revision};
use halley_wire::{
    Code, Rejection,
    bayeux::{self, Acks, Advice, Answer, Message, Named, Reconnect},
    request,
};

use crate::{
    carrier::streamed::retry_ms,
    front::Front,
    limits::RETRY_LATER_MS,
    reject::{Reject, rejection_of_publish},
    who,
};

mod connecting;
mod publishing;

pub(crate) use connecting::{Came, Connect, Offered, Regular, usual_answer, write_events};

/// Channels between a client and a server: nobody else reads them, and here nobody does.
const SERVICE: &str = "/service/";

/// Answers in JSON; or why a request for events cannot be answered now.
pub(crate) type List = Result<Vec<u8>, Rejection>;

/// What answers the messages of one request, or of one socket.
#[derive(Clone, Debug)]
pub(crate) struct Exchange {
    front: Arc<Front>,
    /// Who asks, or what is wrong with the token that was shown.
    who: Result<Who, Box<Rejection>>,
    /// Why the page that asks may not publish.
    publishes: Result<(), Box<Rejection>>,
    /// The page is of another origin that may call this node.
    is_elsewhere: bool,
    way: Way,
}

/// By what a client asks.
#[derive(Clone, Debug)]
enum Way {
    Socket {
        /// So many requests for events are not offered to a cohort; none is, without this.
        alone: Option<u8>,
    },
    /// Requests: of this browser, where only so many of its requests may wait.
    Requests(Option<String>),
}

/// What a session reads, and since when; nothing where everybody may do everything.
type Reads = Option<(Vec<Interest>, Revision)>;

/// Why a message is refused.
pub(crate) enum Wrong {
    /// Its session is none.
    Session,
    /// It names no channel.
    Channel,
    /// Its token has more rights than a session can keep.
    Rights(Rejection),
    Rejected(Rejection),
}

/// Whether a refusal passes by itself.
fn passes(rejection: &Rejection) -> bool {
    matches!(
        rejection.code,
        Code::Overloaded
            | Code::NoLeader
            | Code::Draining
            | Code::UnknownOutcome
            | Code::RateLimited
    )
}

impl From<Rejection> for Wrong {
    fn from(rejection: Rejection) -> Self {
        Self::Rejected(rejection)
    }
}

impl From<Box<Rejection>> for Wrong {
    fn from(rejection: Box<Rejection>) -> Self {
        Self::Rejected(*rejection)
    }
}

impl From<Reject> for Wrong {
    fn from(reject: Reject) -> Self {
        Self::Rejected(reject.rejection)
    }
}

impl From<Refused> for Wrong {
    fn from(refused: Refused) -> Self {
        let detail = refused.to_string();
        Self::Rejected(match refused {
            Refused::Unknown => return Self::Session,
            Refused::Level { .. } | Refused::Full => Rejection::new(Code::Overloaded, detail),
            Refused::TooMany => Rejection::beyond("channels", Code::TooManyChannels, detail),
            Refused::Exceeded(exceeded) => Reject::from(exceeded).rejection,
            Refused::Log(error) => rejection_of_publish(&PublishError::Log(error)),
        })
    }
}

/// What a message came to.
#[derive(Default)]
pub(crate) struct Told {
    /// Events that stand before its answer.
    events: Bytes,
    client: Option<String>,
    acks: Option<Acks>,
    replays: bool,
    advice: Option<Advice>,
}

impl Exchange {
    pub(crate) fn new(
        front: &Arc<Front>,
        who: Result<Who, Reject>,
        publishes: Result<(), Reject>,
    ) -> Self {
        Self {
            front: Arc::clone(front),
            who: who.map_err(|reject| Box::new(reject.rejection)),
            publishes: publishes.map_err(|reject| Box::new(reject.rejection)),
            is_elsewhere: false,
            way: Way::Requests(None),
        }
    }

    /// The same, for a page that is of another origin or not, and may call this node.
    pub(crate) fn for_page(self, is_elsewhere: bool) -> Self {
        Self {
            is_elsewhere,
            ..self
        }
    }

    /// By what its client may come.
    fn types(&self) -> &'static [&'static str] {
        const ALL: [&str; 4] = {
            let [socket, polls, scripts] = bayeux::TYPES;
            [socket, polls, scripts, bayeux::FROM_ELSEWHERE]
        };
        match self.is_elsewhere {
            true => &ALL,
            false => &bayeux::TYPES,
        }
    }

    /// The same, on a WebSocket.
    pub(crate) fn on_socket(self) -> Self {
        let way = Way::Socket { alone: None };
        Self { way, ..self }
    }

    /// The same, for a browser.
    pub(crate) fn of(self, browser: Option<String>) -> Self {
        let browser = browser.filter(|_| self.front.config().bayeux.polls_per_browser > 0);
        let way = Way::Requests(browser);
        Self { way, ..self }
    }

    pub(crate) fn front(&self) -> &Arc<Front> {
        &self.front
    }

    /// Whether a session is asked for with nothing but the token of a socket that is older than it: a browser may have a newer
    /// one, which it shows with the next socket alone.
    pub(crate) fn is_outdated(&self, messages: &[Message]) -> bool {
        let asks = |one: &Message| one.channel == bayeux::HANDSHAKE && one.token.is_none();
        let access = self.front.access();
        let is_over = |who: &Who| access.may_go_on(&who.caller).is_err();
        messages.iter().any(asks) && self.who.as_ref().is_ok_and(is_over)
    }

    /// The answers to messages that came together, as one list.
    ///
    /// # Errors
    /// Why a request for events cannot be answered now. Its client must not take that for an answer: it would confirm the
    /// one before.
    pub(crate) async fn answer_all(&self, messages: &[Message]) -> Result<Vec<u8>, Rejection> {
        let mut told = vec![b'['];
        // Whoever shakes hands has no session for what stands beside it.
        let handshake = messages.iter().find(|one| one.channel == bayeux::HANDSHAKE);
        let messages = handshake.map_or(messages, std::slice::from_ref);
        let is_publish = |one: &Message| matches!(one.asked, bayeux::Asked::Publish { .. });
        // Publishes of one session that follow each other go together.
        let together = |one: &Message, next: &Message| {
            is_publish(one) && is_publish(next) && one.client == next.client && next.token.is_none()
        };
        let mut connects = 0;
        for some in messages.chunk_by(together) {
            let mut stored = match some {
                [_, _, ..] => Box::pin(self.publish_all(some)).await,
                _ => Vec::new(),
            }
            .into_iter();
            for message in some {
                if told.len() > 1 {
                    told.push(b',');
                }
                let mut stored = stored.next();
                if message.is_connect() {
                    connects += 1;
                    if connects > 1 {
                        let detail = "one request for events is answered at a time";
                        let rejection = Rejection::new(Code::BodyInvalid, detail);
                        stored = Some(Err(rejection.into()));
                    }
                }
                self.answer(message, messages.len() == 1, stored, &mut told)
                    .await?;
            }
        }
        told.push(b']');
        Ok(told)
    }

    /// Appends the answer to a message; to one that is `done` already, what became of it.
    async fn answer(
        &self,
        message: &Message,
        is_alone: bool,
        done: Option<Result<Told, Wrong>>,
        out: &mut Vec<u8>,
    ) -> Result<(), Rejection> {
        let came = present(&self.front);
        let told = match done {
            Some(done) => done,
            None => Box::pin(self.told(message, is_alone)).await,
        };
        write(&self.front, message, told, came, self.types(), out)
    }

    async fn told(&self, message: &Message, is_alone: bool) -> Result<Told, Wrong> {
        if let bayeux::Asked::Handshake {
            types,
            acks,
            repeats,
            replays,
        } = &message.asked
        {
            let habits = Habits {
                acks: *acks,
                repeats: *repeats,
                replays: *replays,
            };
            let who = self.who.clone()?;
            let shaking = self.shake_hands(who, message, types.as_deref(), habits);
            return shaking.await;
        }
        if message.is_connect() {
            let mut connect = self.begin(message, is_alone).await?;
            let answered = connect.wait().await?;
            return Ok(connect.answered(&self.front, &answered));
        }
        let (who, name, _) = self.session_of(message).await?;
        match &message.asked {
            bayeux::Asked::Subscribe(named) => self.subscribe(&who, &name, named).await,
            bayeux::Asked::Unsubscribe(named) => {
                let interests = self.interests(named)?;
                self.front.sessions().unsubscribe(&name, interests).await?;
                Ok(Told::default())
            }
            bayeux::Asked::Disconnect => {
                self.front.sessions().end(&name).await?;
                Ok(Told::default())
            }
            bayeux::Asked::Publish { .. } => Box::pin(self.publish(&who, &name, message)).await,
            bayeux::Asked::Handshake { .. }
            | bayeux::Asked::Connect { .. }
            | bayeux::Asked::Unknown => {
                let detail = "only servers know this channel";
                Err(Rejection::new(Code::Forbidden, detail).into())
            }
        }
    }

    /// Whose message it is, in which session, and what that reads.
    async fn session_of(&self, message: &Message) -> Result<(Who, Name, Reads), Wrong> {
        let who = self.who.clone()?;
        if message.channel.is_empty() {
            return Err(Wrong::Channel);
        }
        let name = message.client.as_deref().ok_or(Wrong::Session)?;
        let name = self.front.sessions().find(name).await?;
        let (who, reads) = self.who_of(who, &name, message).await?;
        Ok((who, name, reads))
    }

    async fn shake_hands(
        &self,
        mut who: Who,
        message: &Message,
        types: Option<&[String]>,
        habits: Habits,
    ) -> Result<Told, Wrong> {
        let known = self.types();
        if types.is_some_and(|types| !types.iter().any(|name| known.contains(&name.as_str()))) {
            let detail = format!(
                "none of the connection types is one of {}",
                known.join(", ")
            );
            return Err(Rejection::new(Code::ParameterInvalid, detail).into());
        }
        let access = self.front.access();
        if let Some(token) = &message.token {
            if access.is_open() {
                return Err(who::means_nothing().into());
            }
            who.caller = access.renewed(&who.caller, token)?;
        }
        access.may_go_on(&who.caller)?;
        let told = access.remember(&who.caller).map_err(Wrong::Rights)?;
        let sessions = self.front.sessions();
        let client = sessions.open(habits).await?;
        if !told.is_empty() {
            let name = sessions.find(&client).await?;
            sessions.identify(&name, told).await?;
        }
        Ok(Told {
            client: Some(client),
            acks: habits.acks.then_some(Acks::Agreed),
            replays: habits.replays,
            advice: Some(advice(&self.front, Reconnect::Retry, 0)),
            ..Told::default()
        })
    }

    /// In whose name a message counts: its session's. A newer token of the same subject takes the place of the one before.
    async fn who_of(
        &self,
        who: Who,
        name: &Name,
        message: &Message,
    ) -> Result<(Who, Reads), Wrong> {
        match self.front.access().is_open() {
            true => Ok((who, None)),
            false => Box::pin(self.recall(who, name, message)).await,
        }
    }

    /// The same where not everybody may do everything.
    async fn recall(
        &self,
        who: Who,
        name: &Name,
        message: &Message,
    ) -> Result<(Who, Reads), Wrong> {
        let (told, interests, revision) = self.front.sessions().look_at(name).await?;
        let shown = self.shown(message)?;
        let caller = caller_of(&self.front, name, &told, &shown).await?;
        Ok((Who { caller, ..who }, Some((interests, revision))))
    }

    /// Who asks by the token that a message shows, or else its request.
    fn shown(&self, message: &Message) -> Result<Caller, Wrong> {
        let Who { caller, .. } = self.who.clone()?;
        match &message.token {
            Some(token) => Ok(self.front.access().renewed(&caller, token)?),
            None => Ok(caller),
        }
    }

    fn interests(&self, named: &Named) -> Result<Vec<Interest>, Rejection> {
        let names = named.names.iter().map(String::as_str);
        request::interests(names, &self.front.config().limits)
    }

    async fn subscribe(&self, who: &Who, name: &Name, named: &Named) -> Result<Told, Wrong> {
        // Nobody publishes there; it is agreed to, and nothing is remembered.
        let is_service = |name: &String| name.starts_with(SERVICE);
        if !named.names.is_empty() && named.names.iter().all(is_service) {
            return Ok(Told::default());
        }
        let interests = self.interests(named)?;
        let access = self.front.access();
        for interest in &interests {
            access.allow(&who.caller, Verb::Subscribe, interest).await?;
        }
        let (mut from_now, mut earlier) = (Vec::new(), Vec::new());
        for interest in interests {
            match begins(named, &interest)? {
                None => from_now.push(interest),
                Some(replayed) => earlier.push(replayed),
            }
        }
        let sessions = self.front.sessions();
        if !from_now.is_empty() {
            sessions.subscribe(name, from_now).await?;
        }
        for (channel, begins) in earlier {
            sessions.replay(name, channel, begins).await?;
        }
        Ok(Told::default())
    }
}

/// By which token a session goes on that `told` tells of: by its own, unless the one that is `shown` takes the place of that.
async fn caller_of(
    front: &Front,
    name: &Name,
    told: &[u8],
    shown: &Caller,
) -> Result<Caller, Wrong> {
    let access = front.access();
    if !shown.has_token() || !access.replaces(told, shown)? {
        return Ok(access.recall(told, shown)?);
    }
    let told = access.remember(shown).map_err(Wrong::Rights)?;
    front.sessions().identify(name, told).await?;
    Ok(shown.clone())
}

/// The time, by the calendar and by a clock that does not jump.
fn present(front: &Front) -> (u64, Duration) {
    let clock = &front.env().clock;
    (clock.wall_ms(), clock.monotonic())
}

/// Appends what a message that `came` then is told.
fn write(
    front: &Front,
    message: &Message,
    told: Result<Told, Wrong>,
    (received_ms, began): (u64, Duration),
    types: &[&str],
    out: &mut Vec<u8>,
) -> Result<(), Rejection> {
    let waited = front.env().clock.monotonic().saturating_sub(began);
    let (told, error) = match told {
        Ok(told) => (told, None),
        Err(Wrong::Rejected(rejection)) if message.is_connect() && passes(&rejection) => {
            return Err(rejection);
        }
        Err(wrong) => refused(front, message, &wrong),
    };
    if !told.events.is_empty() {
        out.extend_from_slice(&told.events);
        out.push(b',');
    }
    let subscription = match &message.asked {
        bayeux::Asked::Subscribe(named) | bayeux::Asked::Unsubscribe(named) => {
            named.written.as_deref()
        }
        _ => None,
    };
    let waited_ms = u64::try_from(waited.as_millis()).unwrap_or(u64::MAX);
    let clocks = message.clocks.as_deref();
    let answer = Answer {
        channel: &message.channel,
        id: message.id.as_deref(),
        client: told.client.as_deref(),
        subscription,
        error: error.as_deref(),
        advice: told.advice,
        acks: told.acks,
        replays: told.replays,
        clocks: clocks.map(|clocks| (clocks, received_ms, waited_ms)),
    };
    answer.write_with(types, out);
    Ok(())
}

fn advice(front: &Front, reconnect: Reconnect, interval_ms: u64) -> Advice {
    let timeout = front.config().bayeux.timeout;
    Advice {
        reconnect,
        interval_ms,
        timeout_ms: u64::try_from(timeout.as_millis()).unwrap_or(u64::MAX),
        is_one_of_many: false,
    }
}

/// What is said of a refusal, and how to go on.
fn refused(front: &Front, message: &Message, wrong: &Wrong) -> (Told, Option<String>) {
    let is_handshake = message.channel == bayeux::HANDSHAKE;
    let (error, reconnect) = match wrong {
        Wrong::Session => ("402::session_unknown".to_owned(), Reconnect::Handshake),
        Wrong::Channel => ("400::channel_missing".to_owned(), Reconnect::Retry),
        Wrong::Rights(rejection) | Wrong::Rejected(rejection) => {
            crate::meters::note_reject(rejection);
            let of = match &message.asked {
                // No fault of what the message names.
                _ if matches!(wrong, Wrong::Rights(_)) => rejection.detail.clone(),
                bayeux::Asked::Subscribe(named) | bayeux::Asked::Unsubscribe(named) => {
                    named.names.join(" ")
                }
                bayeux::Asked::Publish { .. } => message.channel.clone(),
                _ => String::new(),
            };
            let reconnect = match (passes(rejection), is_handshake) {
                (true, _) => Reconnect::Retry,
                // With another token it may go on.
                (false, false) => Reconnect::Handshake,
                // Faye's client shakes hands again by itself, unless it is told never to: then it stays silent for good.
                (false, true) => match message.asked {
                    bayeux::Asked::Handshake { repeats: true, .. } => Reconnect::Retry,
                    _ => Reconnect::Never,
                },
            };
            (bayeux::error(rejection, &of), reconnect)
        }
    };
    let interval_ms = match reconnect {
        Reconnect::Retry => retry_ms(front, RETRY_LATER_MS),
        Reconnect::Handshake | Reconnect::Never => 0,
    };
    let goes_on = is_handshake || message.is_connect();
    let told = Told {
        advice: goes_on.then(|| advice(front, reconnect, interval_ms)),
        ..Told::default()
    };
    (told, Some(error))
}

/// A channel that is to be read from an earlier place on, and from where.
fn begins(named: &Named, interest: &Interest) -> Result<Option<(ChannelName, Begins)>, Rejection> {
    let from = named.replays.get(interest.as_str()).copied();
    let refuse = |detail: String| Err(Rejection::new(Code::ParameterInvalid, detail));
    let begins = match from.unwrap_or(bayeux::NEWEST) {
        bayeux::NEWEST => return Ok(None),
        bayeux::OLDEST => Begins::Oldest,
        offset => match u64::try_from(offset) {
            Ok(offset) => Begins::Behind(Offset::new(offset)),
            Err(_) => {
                let detail =
                    "`replay` takes an offset, -1 for new events, or -2 for all that are kept";
                return refuse(detail.into());
            }
        },
    };
    match interest {
        Interest::Channel(channel) => Ok(Some((channel.clone(), begins))),
        Interest::Pattern(_) => refuse("only channels are replayed, no patterns".into()),
    }
}
