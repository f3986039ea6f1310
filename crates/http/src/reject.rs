//! The one table from errors to answers: every refusal leaves as RFC 9457 problem details.

use std::{cell::LazyCell, time::Duration};

use bytes::Bytes;
use halley_auth::{Ended, TOKEN_INVALID};
use halley_env::Rng;
use halley_hub::{EndReason, HistoryError, SubscribeError};
use halley_log::{LogError, PublishError, quotas::Exceeded};
use halley_shard::Refusal;
use halley_wire::{Code, Rejection, answer::problem};
use hyper::{
    StatusCode,
    header::{
        ALLOW, CONNECTION, HeaderValue, RETRY_AFTER, SEC_WEBSOCKET_VERSION, UPGRADE,
        WWW_AUTHENTICATE,
    },
};

use crate::{
    answer::{Answer, whole},
    limits::RETRY_AFTER_SECONDS_MAX,
};

/// A time to wait, so that clients do not come back together.
fn draw_wait(rng: &dyn Rng) -> Duration {
    Duration::from_secs(1 + rng.below(RETRY_AFTER_SECONDS_MAX))
}

/// When to come again after a refusal that passes: `otherwise` where that is not known.
fn retry_after(rejection: &Rejection, otherwise: impl FnOnce() -> Duration) -> Option<Duration> {
    let passes = matches!(
        status(rejection.code),
        StatusCode::SERVICE_UNAVAILABLE | StatusCode::TOO_MANY_REQUESTS
    );
    passes.then(|| rejection.retry_after.unwrap_or_else(otherwise))
}

/// Has refusals within an answer say what `Retry-After` would. One time is drawn for all, so that their events keep their order.
pub(crate) fn advise_retry<'a>(
    refusals: impl IntoIterator<Item = &'a mut Rejection>,
    rng: &dyn Rng,
) {
    let drawn = LazyCell::new(|| draw_wait(rng));
    for rejection in refusals {
        rejection.retry_after = retry_after(rejection, || *drawn);
    }
}

/// A request that is refused.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Reject {
    /// Code and sentence.
    pub(crate) rejection: Rejection,
    /// The methods that would do (405 only).
    pub(crate) allow: Option<String>,
    /// The request was not read to its end, so the connection cannot go on.
    pub(crate) close: bool,
}

impl Reject {
    /// A refusal under `code`.
    pub(crate) fn new(code: Code, detail: impl Into<String>) -> Self {
        Rejection::new(code, detail).into()
    }

    /// A method that this path does not have; `allow` lists those that it has.
    pub(crate) fn method(method: &hyper::Method, allow: impl Into<String>) -> Self {
        let allow = allow.into();
        let detail = format!("{method} is not allowed here, {allow} are");
        Self {
            allow: Some(allow),
            ..Self::new(Code::MethodNotAllowed, detail)
        }
    }

    /// The same, ending the connection.
    pub(crate) fn closing(self) -> Self {
        Self {
            close: true,
            ..self
        }
    }

    /// The refusal of a node that is going down.
    pub(crate) fn draining() -> Self {
        Self::new(
            Code::Draining,
            "this node is going down, another one serves the same",
        )
        .closing()
    }

    /// The answer to a change whose result cannot be waited for any longer.
    pub(crate) fn unknown_outcome() -> Self {
        rejection_of_log(&LogError::UnknownOutcome).into()
    }

    /// The refusal of a node that serves as many connections as it may.
    pub(crate) fn overloaded(limit: usize) -> Self {
        let detail = format!("all {limit} connections of this node are in use");
        Self::new(Code::Overloaded, detail).closing()
    }

    /// The answer; waiting times are drawn from `rng`, so that clients do not come back together.
    pub(crate) fn answer(&self, rng: &dyn Rng) -> Answer {
        let code = self.rejection.code;
        let is_of_token = self.rejection.detail == TOKEN_INVALID;
        let status = status(code);
        let body = Bytes::from(problem(code, status.as_u16(), &self.rejection.detail));
        let content_type = HeaderValue::from_static("application/problem+json");
        let mut answer = whole(status, content_type, body);
        let headers = answer.headers_mut();
        if let Some(wait) = retry_after(&self.rejection, || draw_wait(rng)) {
            let seconds = wait.as_secs_f64().ceil() as u64;
            headers.insert(RETRY_AFTER, HeaderValue::from(seconds));
        }
        let allow = self.allow.as_deref().map(HeaderValue::from_str);
        if let Some(Ok(allow)) = allow {
            headers.insert(ALLOW, allow);
        }
        if code == Code::Unauthenticated {
            // RFC 6750, 3: whoever has shown no token made no mistake.
            let challenge = match is_of_token {
                true => "Bearer error=\"invalid_token\"",
                false => "Bearer",
            };
            headers.insert(WWW_AUTHENTICATE, HeaderValue::from_static(challenge));
        }
        if code == Code::UpgradeRequired {
            // RFC 9110, 15.5.22, and RFC 6455, 4.4.
            headers.insert(UPGRADE, HeaderValue::from_static("websocket"));
            headers.insert(CONNECTION, HeaderValue::from_static("upgrade"));
            headers.insert(SEC_WEBSOCKET_VERSION, HeaderValue::from_static("13"));
        }
        if self.close {
            headers.insert(CONNECTION, HeaderValue::from_static("close"));
        }
        answer
    }
}

/// The status of a code, as in the table of docs/errors.md.
pub(crate) fn status(code: Code) -> StatusCode {
    match code {
        Code::ChannelInvalid
        | Code::PatternInvalid
        | Code::CursorInvalid
        | Code::ParameterInvalid
        | Code::BodyInvalid
        | Code::TooManyChannels => StatusCode::BAD_REQUEST,
        Code::Unauthenticated => StatusCode::UNAUTHORIZED,
        Code::Forbidden => StatusCode::FORBIDDEN,
        Code::NotFound => StatusCode::NOT_FOUND,
        Code::MethodNotAllowed => StatusCode::METHOD_NOT_ALLOWED,
        Code::RequestTimeout => StatusCode::REQUEST_TIMEOUT,
        Code::CursorAhead
        | Code::KeyConflict
        | Code::StaleKey
        | Code::OutOfSequence
        | Code::Aborted
        | Code::Refused => StatusCode::CONFLICT,
        Code::CursorForeign => StatusCode::GONE,
        Code::PayloadTooLarge => StatusCode::PAYLOAD_TOO_LARGE,
        Code::UriTooLong => StatusCode::URI_TOO_LONG,
        Code::Unsupported => StatusCode::UNSUPPORTED_MEDIA_TYPE,
        Code::UpgradeRequired => StatusCode::UPGRADE_REQUIRED,
        Code::RateLimited => StatusCode::TOO_MANY_REQUESTS,
        Code::HeadersTooLarge => StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE,
        Code::Internal => StatusCode::INTERNAL_SERVER_ERROR,
        Code::Overloaded | Code::NoLeader | Code::Draining => StatusCode::SERVICE_UNAVAILABLE,
        Code::UnknownOutcome => StatusCode::GATEWAY_TIMEOUT,
    }
}

impl From<Rejection> for Reject {
    fn from(rejection: Rejection) -> Self {
        Self {
            rejection,
            allow: None,
            close: false,
        }
    }
}

impl From<SubscribeError> for Reject {
    fn from(error: SubscribeError) -> Self {
        let code = match error {
            SubscribeError::CursorForeign => Code::CursorForeign,
            SubscribeError::CursorInvalid(_) => Code::CursorInvalid,
            SubscribeError::NotReady => Code::NoLeader,
            SubscribeError::Draining => return Self::draining(),
            SubscribeError::Exceeded(exceeded) => return exceeded.into(),
        };
        Self::new(code, error.to_string())
    }
}

impl From<HistoryError> for Reject {
    fn from(error: HistoryError) -> Self {
        match error {
            HistoryError::Refused(error) => error.into(),
            HistoryError::Log(error) => error.into(),
            HistoryError::CursorAhead { .. } => EndReason::CursorAhead.into(),
            HistoryError::NotHeld | HistoryError::Behind => {
                Self::new(Code::NoLeader, error.to_string())
            }
        }
    }
}

impl From<Ended> for Reject {
    fn from(ended: Ended) -> Self {
        match ended {
            Ended::Expired | Ended::Revoked => Self::new(Code::Unauthenticated, TOKEN_INVALID),
            Ended::Forbidden => Self::new(Code::Forbidden, "this is not allowed any more"),
            Ended::Unanswered => Self::new(
                Code::Overloaded,
                "nobody can say whether this is still allowed",
            ),
        }
    }
}

impl From<EndReason> for Reject {
    fn from(reason: EndReason) -> Self {
        match reason {
            EndReason::Draining => Self::draining(),
            EndReason::Behind => Self::new(Code::NoLeader, "this node lags behind the cursor"),
            EndReason::CursorAhead => Self::new(
                Code::CursorAhead,
                "the cursor is beyond the newest event of its shard",
            ),
            EndReason::NoLeader => Self::new(
                Code::NoLeader,
                "the cursor is ahead of this node, and no leader answers",
            ),
        }
    }
}

impl From<Exceeded> for Reject {
    fn from(exceeded: Exceeded) -> Self {
        rejection_of_quota(&exceeded).into()
    }
}

impl From<LogError> for Reject {
    fn from(error: LogError) -> Self {
        rejection_of_log(&error).into()
    }
}

/// Why a publish or a deletion was not acknowledged.
pub(crate) fn rejection_of_publish(error: &PublishError) -> Rejection {
    match error {
        PublishError::Refused(refusal) => {
            let code = match refusal {
                Refusal::OutOfSequence { .. } => Code::OutOfSequence,
                Refusal::StaleKey { .. } => Code::StaleKey,
                Refusal::KeyConflict { .. } => Code::KeyConflict,
                Refusal::Overloaded { .. } => Code::Overloaded,
                Refusal::Aborted => Code::Aborted,
            };
            Rejection::new(code, refusal.to_string())
        }
        PublishError::Log(error) => rejection_of_log(error),
        PublishError::Exceeded(exceeded) => rejection_of_quota(exceeded),
    }
}

fn rejection_of_quota(exceeded: &Exceeded) -> Rejection {
    Rejection {
        retry_after: exceeded.retry_after,
        ..Rejection::new(Code::RateLimited, exceeded.to_string())
    }
}

fn rejection_of_log(error: &LogError) -> Rejection {
    let code = match error {
        LogError::NoLeader { .. } | LogError::NoMajority { .. } | LogError::Behind { .. } => {
            Code::NoLeader
        }
        LogError::Overloaded { .. } => Code::Overloaded,
        LogError::UnknownOutcome => Code::UnknownOutcome,
        LogError::Unreadable(_) => {
            return Rejection::new(Code::Internal, "a command of this node cannot be read");
        }
        LogError::Draining => Code::Draining,
    };
    Rejection::new(code, error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_code_has_an_error_status() {
        for code in Code::ALL {
            assert!(status(code).as_u16() >= 400, "{code:?}");
        }
    }

    #[test]
    fn only_what_passes_says_when_to_come_back() {
        let answer = Reject::draining().answer(&halley_env::SystemRng);
        let seconds: u64 = answer.headers()[RETRY_AFTER]
            .to_str()
            .unwrap()
            .parse()
            .unwrap();
        assert!((1..=RETRY_AFTER_SECONDS_MAX).contains(&seconds));
        let answer = Reject::new(Code::BodyInvalid, "x").answer(&halley_env::SystemRng);
        assert!(!answer.headers().contains_key(RETRY_AFTER));
    }
}
