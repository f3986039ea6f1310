//! The operator's own server, asked for whatever no right settles.
//!
//! Invariant: an answer counts for exactly what was asked, with everything that it was asked with, and for as long as it says.
//! No answer is no leave.

use std::{
    collections::BTreeMap,
    fmt,
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use halley_env::Env;
use halley_shard::Interest;
use metrics::{Gauge, counter, gauge};
use reqwest::{Client, header::CONTENT_TYPE};
use ring::hmac;
use serde::{Deserialize, Serialize};
use tokio::sync::Semaphore;

use crate::{client, grants::Verb, kept::Kept};

/// How long an answer may take.
const WITHIN: Duration = Duration::from_secs(2);
/// How long a question may wait for its turn. Were this part of [`WITHIN`], a long queue would leave no question time for its answer.
const TURN_WITHIN: Duration = Duration::from_secs(2);
/// Questions at a time, of either kind.
const ASKED_MAX: usize = 64;
/// Bytes of questions that are remembered with their answers.
const ANSWERS_BYTES_MAX: usize = 32 * 1024 * 1024;
/// What an answer takes beside its question.
const ANSWER_BYTES: usize = 64;
/// Longest that an answer counts: a day.
const SECONDS_MAX: f64 = 24.0 * 60.0 * 60.0;

/// Names the signature of a question.
const SIGNATURE: &str = "halley-signature";

/// How the server is asked.
#[derive(Clone, PartialEq, Eq)]
pub struct HookConfig {
    /// Where.
    pub url: String,
    /// Headers of a client's request that it is told, in lower case.
    pub headers: Vec<String>,
    /// What questions are signed with.
    pub secret: Option<String>,
}

impl fmt::Debug for HookConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("HookConfig")
            .field("headers", &self.headers)
            .finish_non_exhaustive()
    }
}

/// A question, as it is sent.
#[derive(Serialize)]
struct Question<'a> {
    subject: Option<&'a str>,
    verb: &'static str,
    channel: &'a str,
    headers: &'a BTreeMap<String, String>,
}

#[derive(Deserialize)]
struct Reply {
    allow: bool,
    /// Some languages write whole numbers with a point.
    #[serde(default)]
    seconds: f64,
}

/// Whose turn it is to ask: newcomers take no place from those who are there.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Turn {
    /// For something new.
    First,
    /// For what goes on.
    Again,
}

/// Counts a question for as long as it is under way, however that ends.
struct UnderWay(Gauge);

impl UnderWay {
    fn begin() -> Self {
        let gauge = gauge!("halley_auth_hook_calls");
        gauge.increment(1.0);
        Self(gauge)
    }
}

impl Drop for UnderWay {
    fn drop(&mut self) {
        self.0.decrement(1.0);
    }
}

/// What was answered, and until when that counts on the monotonic clock.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Answer {
    pub(crate) allow: bool,
    pub(crate) until: Duration,
}

/// The server could not be asked, or said nothing that can be understood.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Unanswered;

pub(crate) struct Hook {
    config: HookConfig,
    key: Option<hmac::Key>,
    client: Client,
    env: Env,
    turns: [Semaphore; 2],
    answers: Mutex<Kept<String, Answer>>,
}

impl Hook {
    pub(crate) fn new(config: HookConfig, env: Env) -> Self {
        let key = config.secret.as_ref();
        let key = key.map(|secret| hmac::Key::new(hmac::HMAC_SHA256, secret.as_bytes()));
        Self {
            config,
            key,
            client: client::client(WITHIN),
            env,
            turns: [ASKED_MAX; 2].map(Semaphore::new),
            answers: Mutex::new(Kept::new(ANSWERS_BYTES_MAX)),
        }
    }

    /// The headers of a client's request that are told.
    pub(crate) fn headers(&self) -> &[String] {
        &self.config.headers
    }

    /// Asks, unless the same was asked and is still answered.
    pub(crate) async fn ask(
        self: &Arc<Self>,
        subject: Option<&str>,
        headers: &BTreeMap<String, String>,
        verb: Verb,
        wanted: &Interest,
        turn: Turn,
    ) -> Result<Answer, Unanswered> {
        let question = question(subject, headers, verb, wanted);
        if let Some(answer) = self.remembered(&question) {
            return Ok(answer);
        }
        let asking = Arc::clone(self).ask_in_turn(question, turn);
        self.env.unattended("hook", Box::pin(asking)).await
    }

    async fn ask_in_turn(
        self: Arc<Self>,
        question: String,
        turn: Turn,
    ) -> Result<Answer, Unanswered> {
        let clock = &self.env.clock;
        let _turn = tokio::select! {
            biased;
            turn = self.turns[turn as usize].acquire() => turn.expect("it is never closed"),
            () = clock.sleep(TURN_WITHIN) => return self.remembered(&question).ok_or(Unanswered),
        };
        let asked = async {
            // Somebody else may have asked the same meanwhile.
            if let Some(answer) = self.remembered(&question) {
                return Ok(answer);
            }
            let under_way = UnderWay::begin();
            let replied = self.call(&question).await;
            drop(under_way);
            let result = match &replied {
                Ok(Reply { allow: true, .. }) => "allowed",
                Ok(_) => "refused",
                Err(_) => "unanswered",
            };
            counter!("halley_auth_hook_calls_total", "result" => result).increment(1);
            let Reply { allow, seconds } = replied.map_err(|reason| {
                tracing::debug!(reason, "auth.hook_url: no answer");
                Unanswered
            })?;
            let answer = Answer {
                allow,
                until: clock.monotonic() + Duration::from_secs_f64(seconds.min(SECONDS_MAX)),
            };
            if seconds > 0.0 {
                let mut answers = self.answers.lock().unwrap_or_else(PoisonError::into_inner);
                let weight = question.len() + ANSWER_BYTES;
                answers.keep(question.clone(), answer, weight);
            }
            Ok(answer)
        };
        tokio::select! {
            biased;
            answer = asked => answer,
            () = clock.sleep(WITHIN) => Err(Unanswered),
        }
    }

    /// Whether that was asked and is still answered.
    pub(crate) fn knows(
        &self,
        subject: Option<&str>,
        headers: &BTreeMap<String, String>,
        verb: Verb,
        wanted: &Interest,
    ) -> bool {
        let question = question(subject, headers, verb, wanted);
        self.remembered(&question).is_some()
    }

    fn remembered(&self, question: &str) -> Option<Answer> {
        let now = self.env.clock.monotonic();
        let mut answers = self.answers.lock().unwrap_or_else(PoisonError::into_inner);
        answers.get(question, |answer| now < answer.until)
    }

    async fn call(&self, question: &str) -> Result<Reply, String> {
        let mut request = self
            .client
            .post(&self.config.url)
            .header(CONTENT_TYPE, "application/json");
        if let Some(key) = &self.key {
            let signature = hmac::sign(key, question.as_bytes());
            let digits = signature.as_ref().iter().map(|byte| format!("{byte:02x}"));
            request = request.header(SIGNATURE, digits.collect::<String>());
        }
        let answer = request.body(question.to_owned()).send().await;
        let answer = answer.map_err(|error| client::in_words(&error))?;
        if matches!(answer.status().as_u16(), 401 | 403) {
            return Ok(Reply {
                allow: false,
                seconds: 0.0,
            });
        }
        let text = client::text(answer).await?;
        let reply: Reply = serde_json::from_str(&text)
            .map_err(|_| "it answered no {\"allow\": …, \"seconds\": …}".to_owned())?;
        match reply {
            Reply { seconds, .. } if seconds < 0.0 => Err("its `seconds` are below 0".into()),
            // Whoever may go on for no time at all may not.
            Reply {
                allow: true,
                seconds: 0.0,
            } => Err("it allows something for 0 seconds".into()),
            reply => Ok(reply),
        }
    }
}

impl fmt::Debug for Hook {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Hook")
            .field("config", &self.config)
            .finish_non_exhaustive()
    }
}

fn question(
    subject: Option<&str>,
    headers: &BTreeMap<String, String>,
    verb: Verb,
    wanted: &Interest,
) -> String {
    let question = Question {
        subject,
        verb: verb.as_str(),
        channel: wanted.as_str(),
        headers,
    };
    serde_json::to_string(&question).expect("texts are JSON")
}
