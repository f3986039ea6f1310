//! What one client's messages ask for is done here, whatever they travel by: with its rights, its session and the log. In which
//! [`Steps`], and what the [`Answers`] say, is `wire`'s.

use std::{sync::Arc, time::Duration};

use halley_auth::{Caller, Verb, Who};
use halley_log::PublishError;
use halley_session::{Begins, Habits, Name, Refused};
use halley_shard::{Interest, Revision};
use halley_wire::{
    Code, Rejection,
    bayeux::{
        self, Acks, Advice, Answers, Asked, Circumstances, Message, Named, Reconnect, Refusal,
        Replay, Step, Steps, Told,
    },
};

use super::Credentials;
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

/// Answers in JSON; or why a request for events cannot be answered now.
pub(crate) type List = Result<Vec<u8>, Rejection>;

/// What answers the messages of one request, or of one socket.
#[derive(Clone, Debug)]
pub(crate) struct Exchange {
    front: Arc<Front>,
    credentials: Credentials,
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

/// Why a message is refused, of whatever can go wrong here.
pub(crate) struct Wrong(Refusal);

impl From<Refusal> for Wrong {
    fn from(refusal: Refusal) -> Self {
        Self(refusal)
    }
}

impl From<Rejection> for Wrong {
    fn from(rejection: Rejection) -> Self {
        Self(Refusal::Rejected(rejection))
    }
}

impl From<Box<Rejection>> for Wrong {
    fn from(rejection: Box<Rejection>) -> Self {
        Self::from(*rejection)
    }
}

impl From<Reject> for Wrong {
    fn from(reject: Reject) -> Self {
        Self::from(reject.rejection)
    }
}

impl From<Refused> for Wrong {
    fn from(refused: Refused) -> Self {
        let detail = refused.to_string();
        Self::from(match refused {
            Refused::Unknown => return Self(Refusal::Session),
            Refused::Level { .. } | Refused::Full => Rejection::new(Code::Overloaded, detail),
            Refused::TooMany => Rejection::beyond("channels", Code::TooManyChannels, detail),
            Refused::Exceeded(exceeded) => Reject::from(exceeded).rejection,
            Refused::Log(error) => rejection_of_publish(&PublishError::Log(error)),
        })
    }
}

impl Exchange {
    pub(crate) fn new(
        front: &Arc<Front>,
        credentials: Credentials,
        publishes: Result<(), Reject>,
    ) -> Self {
        Self {
            front: Arc::clone(front),
            credentials,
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
        messages.iter().any(asks) && self.credentials.proven().is_some_and(is_over)
    }

    /// Whether its token came when none could be checked: a socket would refuse every message for as long as it lasts.
    pub(crate) fn is_unchecked(&self) -> bool {
        self.credentials.is_unchecked()
    }

    /// The answers to messages that `arrived` together, as one list.
    ///
    /// # Errors
    /// Why a request for events cannot be answered now. Its client must not take that for an answer: it would confirm the
    /// one before.
    pub(crate) async fn answer_all(
        &self,
        messages: &[Message],
        arrived: halley_session::Came,
    ) -> Result<Vec<u8>, Rejection> {
        let mut answers = Answers::default();
        for step in Steps::new(messages) {
            let came = present(&self.front);
            let mut add = |message, told| {
                add(
                    &self.front,
                    message,
                    &told,
                    (came, self.types()),
                    &mut answers,
                )
            };
            match step {
                Step::One { message, is_alone } => {
                    let told = Box::pin(self.told(message, is_alone, arrived)).await;
                    if let Err(Wrong(Refusal::Rejected(rejection))) = &told
                        && Box::pin(self.is_to_be_repeated(message, rejection)).await
                    {
                        crate::meters::note_reject(rejection);
                        continue;
                    }
                    add(message, told)?;
                }
                Step::Refuse(message, rejection) => add(message, Err(rejection.into()))?,
                Step::Publishes(some) => {
                    let mut stored = Box::pin(self.publish_all(some))
                        .await
                        .unwrap_or_default()
                        .into_iter();
                    for message in some {
                        match stored.next() {
                            Some(stored) => add(message, stored)?,
                            None => add(message, Box::pin(self.publish(message)).await)?,
                        }
                    }
                }
            }
        }
        Ok(answers.list())
    }

    /// Whether it is a subscription of a numbered session that the log could not take just now. After a new handshake Faye
    /// subscribes by itself: it tells nobody of a refusal, but repeats a message that has no answer.
    async fn is_to_be_repeated(&self, message: &Message, rejection: &Rejection) -> bool {
        use Code::{Draining, NoLeader, Overloaded, UnknownOutcome};
        matches!(message.asked, Asked::Subscribe(_))
            && matches!(
                rejection.code,
                NoLeader | Draining | Overloaded | UnknownOutcome
            )
            && (self.name_of(message).await).is_ok_and(|(_, name)| name.is_numbered())
    }

    /// Does what a message asks for, whose list `arrived` then.
    async fn told(
        &self,
        message: &Message,
        is_alone: bool,
        arrived: halley_session::Came,
    ) -> Result<Told, Wrong> {
        let (sessions, limits) = (self.front.sessions(), &self.front.config().limits);
        match &message.asked {
            &Asked::Handshake {
                acks,
                repeats,
                replays,
                ..
            } => {
                let habits = Habits {
                    acks,
                    repeats,
                    replays,
                };
                return self.shake_hands(message, habits).await;
            }
            Asked::Connect { .. } => {
                let mut connect = self.begin(message, is_alone, arrived).await?;
                let answered = connect.wait().await?;
                return Ok(connect.answered(&self.front, &answered));
            }
            Asked::Publish { .. } => return Box::pin(self.publish(message)).await,
            Asked::Subscribe(named) => {
                let (who, name, _) = self.session_of(message).await?;
                self.subscribe(&who, &name, named).await?;
            }
            Asked::Unsubscribe(named) => {
                let (_, name, _) = self.session_of(message).await?;
                let interests = named.interests(limits)?;
                if !interests.is_empty() {
                    sessions.unsubscribe(&name, interests).await?;
                }
            }
            Asked::Disconnect => sessions.end(&self.session_of(message).await?.1).await?,
            Asked::Unknown => {
                self.session_of(message).await?;
                let detail = "only servers know this channel";
                return Err(Rejection::new(Code::Forbidden, detail).into());
            }
        }
        Ok(Told::default())
    }

    /// Who sent a message, and in which session.
    async fn name_of(&self, message: &Message) -> Result<(Who, Name), Wrong> {
        let who = self.credentials.of(&self.front, message)?;
        if message.channel.is_empty() {
            return Err(Refusal::Channel.into());
        }
        let name = message.client.as_deref().ok_or(Refusal::Session)?;
        Ok((who, self.front.sessions().find(name).await?))
    }

    /// In whose name it counts: its session's, unless it shows a newer token of the same subject. And what that session reads.
    async fn session_of(&self, message: &Message) -> Result<(Who, Name, Reads), Wrong> {
        let (who, name) = self.name_of(message).await?;
        let (who, reads) = match self.front.access().is_open() {
            true => (who, None),
            false => Box::pin(self.recall(who, &name, message)).await?,
        };
        Ok((who, name, reads))
    }

    async fn shake_hands(&self, message: &Message, habits: Habits) -> Result<Told, Wrong> {
        let mut who = self.credentials.of(&self.front, message)?;
        message.check_types(self.types())?;
        let access = self.front.access();
        if let Some(token) = &message.token {
            if access.is_open() {
                return Err(who::means_nothing().into());
            }
            who.caller = access.renewed(&who.caller, token)?;
        }
        access.may_go_on(&who.caller)?;
        let told = access.remember(&who.caller).map_err(Refusal::Rights)?;
        let quotas = self.front.publisher().quotas();
        quotas.begin_session(who.address).map_err(Reject::from)?;
        let sessions = self.front.sessions();
        let client = match message.numbers_messages() {
            true => sessions.open_numbered(habits).await?,
            false => sessions.open(habits).await?,
        };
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

    /// In whose name a message counts where not everybody may do everything, and what its session reads.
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
        let Who { caller, .. } = self.credentials.of(&self.front, message)?;
        match &message.token {
            Some(token) => Ok(self.front.access().renewed(&caller, token)?),
            None => Ok(caller),
        }
    }

    async fn subscribe(&self, who: &Who, name: &Name, named: &Named) -> Result<(), Wrong> {
        let interests = named.interests(&self.front.config().limits)?;
        let access = self.front.access();
        for interest in &interests {
            access.allow(&who.caller, Verb::Subscribe, interest).await?;
        }
        let (mut from_now, mut earlier) = (Vec::new(), Vec::new());
        for interest in interests {
            match named.replay(&interest)? {
                None => from_now.push(interest),
                Some(replay) => earlier.push(replay),
            }
        }
        let sessions = self.front.sessions();
        if !from_now.is_empty() {
            sessions.subscribe(name, from_now).await?;
        }
        for Replay { channel, behind } in earlier {
            let begins = behind.map_or(Begins::Oldest, Begins::Behind);
            sessions.replay(name, channel, begins).await?;
        }
        Ok(())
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
    let told = access.remember(shown).map_err(Refusal::Rights)?;
    front.sessions().identify(name, told).await?;
    Ok(shown.clone())
}

/// The time, by the calendar and by a clock that does not jump.
fn present(front: &Front) -> (u64, Duration) {
    let clock = &front.env().clock;
    (clock.wall_ms(), clock.monotonic())
}

/// Adds what a message is told that `came` then, whose client may come by these `types`.
fn add(
    front: &Front,
    message: &Message,
    told: &Result<Told, Wrong>,
    ((received_ms, began), types): ((u64, Duration), &[&str]),
    answers: &mut Answers,
) -> Result<(), Rejection> {
    let told = told.as_ref().map_err(|Wrong(refusal)| refusal);
    let at = Circumstances {
        received_ms,
        waited_ms: ms(front.env().clock.monotonic().saturating_sub(began)),
        timeout_ms: ms(front.config().bayeux.timeout),
        retry_ms: told.map_or_else(|_| retry_ms(front, RETRY_LATER_MS), |_| 0),
        types,
    };
    answers.add(message, told, &at)?;
    if let Some(rejection) = told.err().and_then(Refusal::rejection) {
        crate::meters::note_reject(rejection);
    }
    Ok(())
}

fn advice(front: &Front, reconnect: Reconnect, interval_ms: u64) -> Advice {
    Advice {
        reconnect,
        interval_ms,
        timeout_ms: ms(front.config().bayeux.timeout),
        is_one_of_many: false,
    }
}

fn ms(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}
