//! What the rooms ask before they do anything for a client.
//!
//! Invariant: a token that is shown counts, good or bad: nobody who shows a bad one is taken for somebody without. Clients hear
//! the same of every bad token.

mod lasting;

use std::{
    collections::BTreeMap,
    fmt,
    sync::{Arc, Mutex, PoisonError, RwLock},
    time::Duration,
};

use futures_util::future::join_all;
use halley_env::Env;
use halley_log::{ShardLog, revocations::Revocations};
use halley_shard::{ChannelPattern, Interest};
use halley_wire::{Code, Rejection};
use metrics::counter;

use crate::{
    caller::Caller,
    grants::{Grants, Templates, Verb},
    hook::{Hook, HookConfig, Turn, Unanswered},
    kept::Kept,
    keys::{KeySet, Keyring},
    lease::{Ended, Lease},
    revocation_relay::RevocationRelay,
    served::Served,
    token::{Broken, LEEWAY, Rules, Token},
    upkeep::Upkeep,
};

/// What clients hear of every token that is not good.
pub const TOKEN_INVALID: &str = "the token is not valid";
/// What clients hear when a node keeps events back from their token.
pub const REVOCATIONS_OUTDATED: &str =
    "this node could not learn which tokens were revoked before these events";
/// Bytes of good tokens that are remembered, as texts and as what was read of them: some 50,000 of the usual size.
const KNOWN_BYTES_MAX: usize = 64 * 1024 * 1024;
/// What a token takes beside its text.
const KNOWN_BYTES_MORE: usize = 512;

/// Why no token counts just after the start.
const UNKNOWN: &str = "which tokens were revoked is not known yet";

/// How tokens are checked, and what may be done without.
#[derive(Clone, Debug, Default)]
pub struct AuthConfig {
    /// Keys in files.
    pub keys: Keyring,
    /// Where a server tells more of them.
    pub jwks_url: Option<String>,
    /// What is asked of tokens.
    pub rules: Rules,
    /// What may be done without a token, and with any.
    pub anonymous: Templates,
    /// What may be done with any good token.
    pub everyone: Templates,
    /// The cookie that may hold a token.
    pub cookie: Option<String>,
    /// Whom to ask for the rest.
    pub hook: Option<HookConfig>,
}

/// Who may do what on this node; cheap to clone. Open to all where nothing is configured.
#[derive(Clone, Default)]
pub struct Access(Option<Arc<Inner>>);

struct Inner {
    config: AuthConfig,
    /// What may be done without a token.
    of_anonymous: Grants,
    served: Option<Arc<Served>>,
    hook: Option<Arc<Hook>>,
    /// By their texts: a hash that nobody could forge takes longer than comparing them.
    known: Mutex<Kept<Box<str>, Arc<Token>>>,
    /// None until the cluster's are known.
    revocations: RwLock<Option<Arc<Revocations>>>,
    env: Env,
}

/// Why a caller may not.
enum Refused {
    No,
    Unanswered,
}

impl Access {
    /// One by these rules.
    #[must_use]
    pub fn new(config: AuthConfig, env: Env) -> Self {
        let mut of_anonymous = Grants::default();
        config.anonymous.fill(None, &mut of_anonymous);
        let served = config.jwks_url.clone();
        let served = served.map(|url| Served::new(url, config.keys.add(KeySet::default())));
        let hook = config
            .hook
            .clone()
            .map(|hook| Arc::new(Hook::new(hook, env.clone())));
        Self(Some(Arc::new(Inner {
            config,
            of_anonymous,
            served,
            hook,
            known: Mutex::new(Kept::new(KNOWN_BYTES_MAX)),
            revocations: RwLock::new(Some(Arc::default())),
            env,
        })))
    }

    /// Keeps its keys and its revocations up to date from now on; the latter are `log`'s.
    #[must_use]
    pub fn keep(&self, log: Arc<dyn ShardLog>) -> Upkeep {
        let Some(inner) = &self.0 else {
            return Upkeep::default();
        };
        let env = &inner.env;
        let mut tasks = Vec::new();
        if let Some(served) = &inner.served {
            let asking = Arc::clone(served).keep_asking(env.clone());
            tasks.push(env.spawn.spawn("token-keys", Box::pin(asking)));
        }
        // No token counts before that: it may be among them.
        inner.learn(None);
        let inner = Arc::clone(inner);
        let relay = RevocationRelay::new(log, move |list| inner.learn(Some(list)));
        let (listening, relay) = (Arc::clone(&relay).run(), Arc::downgrade(&relay));
        tasks.push(env.spawn.spawn("revocations", Box::pin(listening)));
        Upkeep { tasks, relay }
    }

    /// Whether everybody may do everything.
    #[must_use]
    pub fn is_open(&self) -> bool {
        self.0.is_none()
    }

    /// The cookie that may hold a token.
    #[must_use]
    pub fn cookie(&self) -> Option<&str> {
        self.0.as_ref()?.config.cookie.as_deref()
    }

    /// Whether only a token can say who asks, and no cookie may hold it.
    #[must_use]
    pub fn knows_by_tokens_alone(&self) -> bool {
        let knows = |inner: &Arc<Inner>| inner.config.cookie.is_none() && inner.hook.is_none();
        self.0.as_ref().is_none_or(knows)
    }

    /// How long a token may be good here.
    #[must_use]
    pub fn lifetime_max(&self) -> Duration {
        let inner = self.0.as_ref();
        inner.map_or(Rules::LIFETIME_MAX, |inner| inner.config.rules.lifetime_max)
    }

    /// Whether tokens can be checked, and why not, for people.
    ///
    /// # Errors
    /// What is missing.
    pub fn is_ready(&self) -> Result<(), String> {
        let Some(inner) = &self.0 else {
            return Ok(());
        };
        if !inner.knows_revocations() {
            return Err(UNKNOWN.into());
        }
        match &inner.served {
            Some(served) if !served.has_answered() && inner.config.keys.is_empty() => Err(format!(
                "no keys for tokens yet from auth.jwks_url: {}",
                served.wrong().unwrap_or_else(|| "it is being asked".into())
            )),
            _ => Ok(()),
        }
    }

    /// What people should know of it.
    #[must_use]
    pub fn notice(&self) -> Option<String> {
        let Some(inner) = &self.0 else {
            return Some(
                "no `auth` is set: whoever reaches this node's listeners may read, publish and delete everything".into(),
            );
        };
        let wrong = inner.served.as_ref()?.wrong()?;
        Some(format!(
            "auth.jwks_url: {wrong}; the keys known so far go on to count"
        ))
    }

    /// Who asks, by the token that is shown; `header` gives the fields of the request.
    ///
    /// # Errors
    /// `unauthenticated` for every token that is not good.
    pub fn caller(
        &self,
        token: Option<&str>,
        header: impl Fn(&str) -> Option<String>,
    ) -> Result<Caller, Rejection> {
        let Some(inner) = &self.0 else {
            return Ok(Caller::default());
        };
        let told = inner.hook.as_ref().map(|hook| {
            let named = hook.headers().iter();
            let told = named.filter_map(|name| Some((name.clone(), header(name)?)));
            Arc::new(told.collect())
        });
        Ok(Caller {
            token: token.map(|token| inner.known(token)).transpose()?,
            headers: told,
        })
    }

    /// The same client with another token.
    ///
    /// # Errors
    /// `unauthenticated` for one that is not good, `forbidden` for one of another subject.
    pub fn renewed(&self, caller: &Caller, token: &str) -> Result<Caller, Rejection> {
        let Some(inner) = &self.0 else {
            return Ok(Caller::default());
        };
        let token = inner.known(token)?;
        if caller.has_token() && caller.subject() != token.subject.as_deref() {
            let detail = "a connection stays its subject's: the token is of another one";
            return Err(Rejection::new(Code::Forbidden, detail));
        }
        Ok(Caller {
            token: Some(token),
            headers: caller.headers.clone(),
        })
    }

    /// Whether `caller` may still do whatever it may.
    ///
    /// # Errors
    /// Its token is not good any more.
    pub fn is_good(&self, caller: &Caller) -> Result<(), Rejection> {
        match (&self.0, caller.token()) {
            (Some(inner), Some(token)) => {
                inner.still(token).map_err(|broken| inner.refused(&broken))
            }
            _ => Ok(()),
        }
    }

    /// The same, asked before anything is refused.
    #[must_use]
    pub fn is_still_good(&self, caller: &Caller) -> bool {
        match (&self.0, caller.token()) {
            (Some(inner), Some(token)) => inner.still(token).is_ok(),
            _ => true,
        }
    }

    /// Whether a hook has to be asked for `caller`: no right says it, nor an answer that still counts.
    pub(crate) fn is_unsettled(&self, caller: &Caller, verb: Verb, wanted: &Interest) -> bool {
        let Some(inner) = &self.0 else { return false };
        let none = BTreeMap::new();
        let headers = caller.headers.as_deref().unwrap_or(&none);
        let knows = |hook: &Hook| hook.knows(caller.subject(), headers, verb, wanted);
        !inner.grants(caller).cover(verb, wanted) && !inner.hook.as_deref().is_some_and(knows)
    }

    pub(crate) fn now(&self) -> Duration {
        let inner = self.0.as_ref();
        inner.map_or(Duration::ZERO, |inner| inner.env.clock.monotonic())
    }

    /// Whether `caller` may do this with all of `wanted`.
    ///
    /// # Errors
    /// `forbidden`, or `unauthenticated` where a token is missing; `overloaded` while nobody can say.
    pub async fn allow(
        &self,
        caller: &Caller,
        verb: Verb,
        wanted: &Interest,
    ) -> Result<(), Rejection> {
        let Some(inner) = &self.0 else {
            return Ok(());
        };
        self.is_good(caller)?;
        if inner.grants(caller).cover(verb, wanted) {
            return Ok(());
        }
        let asked = inner.ask(caller, verb, wanted, Turn::First).await;
        asked
            .map(drop)
            .map_err(|refused| inner.explain(caller, verb, wanted, &refused))
    }

    /// Whether `caller` may do this with everything: run the cluster.
    ///
    /// # Errors
    /// Those of [`Access::allow`].
    pub async fn allow_all(&self, caller: &Caller, verb: Verb) -> Result<(), Rejection> {
        self.allow(caller, verb, &everything()).await
    }

    /// Whether `caller` may read `wanted` from now on, and for how long; nothing where that has no end.
    ///
    /// # Errors
    /// Those of [`Access::allow`].
    pub async fn subscribe(
        &self,
        caller: &Caller,
        wanted: &[Interest],
    ) -> Result<Option<Box<Lease>>, Rejection> {
        let Some(inner) = &self.0 else {
            return Ok(None);
        };
        self.is_good(caller)?;
        let grants = inner.grants(caller);
        let unsettled = wanted
            .iter()
            .filter(|one| !grants.cover(Verb::Subscribe, one));
        let asked: Vec<Interest> = unsettled.cloned().collect();
        let answers = join_all(asked.iter().map(async |interest| {
            let answer = inner
                .ask(caller, Verb::Subscribe, interest, Turn::First)
                .await;
            answer.map_err(|refused| inner.explain(caller, Verb::Subscribe, interest, &refused))
        }));
        for answer in answers.await {
            answer?;
        }
        if !caller.has_token() && asked.is_empty() {
            return Ok(None);
        }
        let mut lease = Lease::new(self.clone(), caller.clone(), asked);
        match lease.renew().await {
            Ok(()) => Ok(Some(Box::new(lease))),
            Err(Ended::Expired | Ended::Revoked) => Err(refuse(&Broken::Expired)),
            Err(Ended::Forbidden | Ended::Unanswered) => Err(unanswered()),
        }
    }

    /// What of the channels that match `pattern`, or of all, `caller` may read: no channel belongs to two of these.
    ///
    /// # Errors
    /// Those of [`Access::allow`], where it may read none.
    pub async fn visible(
        &self,
        caller: &Caller,
        pattern: Option<ChannelPattern>,
    ) -> Result<Vec<Interest>, Rejection> {
        let wanted = pattern.map_or_else(everything, Interest::Pattern);
        let Some(inner) = &self.0 else {
            return Ok(vec![wanted]);
        };
        let granted = inner.grants(caller).of(Verb::Subscribe);
        let met = granted.iter().filter_map(|granted| granted.meet(&wanted));
        let met: Vec<Interest> = met.collect();
        let mut parts: Vec<Interest> = Vec::new();
        for (index, one) in met.iter().enumerate() {
            let wider = |(other_index, other): (usize, &Interest)| {
                other.covers(one) && (other != one || other_index < index)
            };
            if !met.iter().enumerate().any(wider) {
                parts.push(one.clone());
            }
        }
        if parts.is_empty() {
            self.allow(caller, Verb::Subscribe, &wanted).await?;
            parts.push(wanted);
        }
        Ok(parts)
    }

    pub(crate) fn env(&self) -> Option<&Env> {
        self.0.as_ref().map(|inner| &inner.env)
    }
}

/// All channels.
fn everything() -> Interest {
    Interest::Pattern(ChannelPattern::parse("/**").expect("it is one"))
}

/// What a client is told of a token that is not good.
fn refuse(broken: &Broken) -> Rejection {
    counter!("halley_tokens_refused_total", "reason" => broken.word()).increment(1);
    tracing::debug!(reason = broken.word(), "a token was refused");
    Rejection::new(Code::Unauthenticated, TOKEN_INVALID)
}

fn unanswered() -> Rejection {
    Rejection::new(
        Code::Overloaded,
        "nobody can say at the moment whether this is allowed",
    )
}

impl Inner {
    fn learn(&self, list: Option<Arc<Revocations>>) {
        *(self.revocations.write()).unwrap_or_else(PoisonError::into_inner) = list;
        let changes = self.config.keys.changes();
        changes.send_modify(|changes| *changes += 1);
    }

    fn knows_revocations(&self) -> bool {
        let list = self.revocations.read();
        list.unwrap_or_else(PoisonError::into_inner).is_some()
    }

    /// The token that `text` is, with all that its bearer may do.
    fn known(&self, text: &str) -> Result<Arc<Token>, Rejection> {
        if !self.knows_revocations() {
            return Err(Rejection::new(Code::Overloaded, UNKNOWN));
        }
        let known = || self.known.lock().unwrap_or_else(PoisonError::into_inner);
        let remembered = known().get(text, |token: &Arc<Token>| self.still(token).is_ok());
        if let Some(token) = remembered {
            return Ok(token);
        }
        let sets = self.config.keys.sets();
        let sets = sets.iter().map(|set| &**set);
        let now = self.env.clock.wall_ms();
        let checked = Token::check(text, sets, &self.config.rules, now);
        let checked = checked.and_then(|token| self.still(&token).map(|()| token));
        let mut token = match checked {
            Ok(token) => token,
            Err(broken) => return Err(self.refused(&broken)),
        };
        if token.ignored > 0 {
            counter!("halley_notices_total", "notice" => "mercure_topic")
                .increment(token.ignored as u64);
        }
        let subject = token.subject.clone();
        for templates in [&self.config.anonymous, &self.config.everyone] {
            templates.fill(subject.as_deref(), &mut token.grants);
        }
        let token = Arc::new(token);
        // Rights are about as long as the text that they were read from.
        let weight = 2 * text.len() + KNOWN_BYTES_MORE;
        known().keep(text.into(), Arc::clone(&token), weight);
        Ok(token)
    }

    /// What a client is told of a token that is not good by the keys that are known.
    fn refused(&self, broken: &Broken) -> Rejection {
        let misses_keys = self.served.as_ref().is_some_and(|it| !it.has_answered());
        match broken {
            Broken::Key | Broken::Signature if misses_keys => {
                Rejection::new(Code::Overloaded, "the keys of tokens are not known yet")
            }
            _ => refuse(broken),
        }
    }

    /// Whether a token that was good still is.
    fn still(&self, token: &Token) -> Result<(), Broken> {
        let leeway = u64::try_from(LEEWAY.as_millis()).expect("it is short");
        if self.env.clock.wall_ms() >= token.ends * 1_000 + leeway {
            return Err(Broken::Expired);
        }
        if !self.config.keys.has(token.key) {
            return Err(Broken::Key);
        }
        let list = self
            .revocations
            .read()
            .unwrap_or_else(PoisonError::into_inner);
        let (id, subject) = (token.id.as_deref(), token.subject.as_deref());
        match &*list {
            Some(list) if list.cover(id, subject, token.issued) => Err(Broken::Revoked),
            _ => Ok(()),
        }
    }

    fn grants<'a>(&'a self, caller: &'a Caller) -> &'a Grants {
        match caller.token() {
            Some(token) => &token.grants,
            None => &self.of_anonymous,
        }
    }

    /// Asks the hook; until when it allows this.
    async fn ask(
        &self,
        caller: &Caller,
        verb: Verb,
        wanted: &Interest,
        turn: Turn,
    ) -> Result<Duration, Refused> {
        let Some(hook) = &self.hook else {
            return Err(Refused::No);
        };
        let none = BTreeMap::new();
        let headers = caller.headers.as_deref().unwrap_or(&none);
        match hook
            .ask(caller.subject(), headers, verb, wanted, turn)
            .await
        {
            Ok(answer) if answer.allow => Ok(answer.until),
            Ok(_) => Err(Refused::No),
            Err(Unanswered) => Err(Refused::Unanswered),
        }
    }

    fn explain(
        &self,
        caller: &Caller,
        verb: Verb,
        wanted: &Interest,
        refused: &Refused,
    ) -> Rejection {
        if matches!(refused, Refused::Unanswered) {
            return unanswered();
        }
        counter!("halley_forbidden_total", "verb" => verb.as_str()).increment(1);
        let channel = wanted.as_str();
        if caller.has_token() || self.hook.is_some() {
            let detail = format!("no right to {verb}: {channel}");
            return Rejection::new(Code::Forbidden, detail);
        }
        let detail = format!("no right to {verb} without a token: {channel}");
        Rejection::new(Code::Unauthenticated, detail)
    }
}

impl fmt::Debug for Access {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Access")
            .field("is_open", &self.is_open())
            .finish_non_exhaustive()
    }
}

impl PartialEq for Access {
    /// Whether they are the same one.
    fn eq(&self, other: &Self) -> bool {
        match (&self.0, &other.0) {
            (None, None) => true,
            (Some(one), Some(other)) => Arc::ptr_eq(one, other),
            _ => false,
        }
    }
}

impl Eq for Access {}
