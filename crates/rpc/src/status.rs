//! The one table from errors to what a gRPC caller sees: a status, and the code in `google.rpc.ErrorInfo`.

use std::{cell::LazyCell, collections::HashMap, sync::Arc, time::Duration};

use halley_env::Rng;
use halley_hub::{HistoryError, SubscribeError};
use halley_log::{AdminError, LogError, PublishError, quotas::Exceeded};
use halley_shard::Refusal;
use halley_wire::{Code, Rejection};
use tonic::{Status, metadata::MetadataMap};
use tonic_types::{ErrorDetails, StatusExt};

use crate::{limits, proto::v1};

/// Domain of every code.
pub(crate) const DOMAIN: &str = "halley";

/// Turns refusals into statuses; draws the jitter of `RetryInfo`.
#[derive(Clone, Debug)]
pub(crate) struct Refuser {
    rng: Arc<dyn Rng>,
}

impl Refuser {
    pub(crate) fn new(rng: Arc<dyn Rng>) -> Self {
        Self { rng }
    }

    /// The status of a refusal.
    pub(crate) fn status(&self, rejection: &Rejection) -> Status {
        note_limit(rejection);
        let retry = rejection.retry_after;
        status(rejection, retry.or_else(|| self.retry(rejection.code)))
    }

    /// When to try again, spread so that those refused together do not come back together.
    pub(crate) fn retry(&self, code: Code) -> Option<Duration> {
        retry(code, || self.rng.next_u64())
    }

    /// Makes the errors inside one answer. One draw gives their times to try again, so that their events keep their order.
    pub(crate) fn in_answer(&self) -> impl Fn(Rejection) -> v1::Error {
        let drawn = LazyCell::new(|| self.rng.next_u64());
        move |rejection| {
            note_limit(&rejection);
            let (code, known) = (rejection.code, rejection.retry_after);
            v1::Error {
                code: code.as_str().to_owned(),
                detail: rejection.detail,
                retry_ms: known.or_else(|| retry(code, || *drawn)).map_or(0, ms_above),
            }
        }
    }
}

/// When to try again after a refusal that passes.
fn retry(code: Code, draw: impl FnOnce() -> u64) -> Option<Duration> {
    let (least, spread) = match code {
        Code::Draining => (20, 480),
        Code::NoLeader => (200, 800),
        Code::Overloaded | Code::RateLimited => (250, 1_750),
        _ => return None,
    };
    Some(Duration::from_millis(least + draw() % spread))
}

/// The next whole number of milliseconds, so that nobody comes too early.
fn ms_above(time: Duration) -> u64 {
    u64::try_from(time.as_millis() + 1).unwrap_or(u64::MAX)
}

fn status(rejection: &Rejection, retry: Option<Duration>) -> Status {
    let mut details =
        ErrorDetails::with_error_info(rejection.code.as_str(), DOMAIN, HashMap::new());
    if retry.is_some() {
        details.set_retry_info(retry);
    }
    let mut metadata = MetadataMap::new();
    // Clients that try again by themselves wait for so long.
    if let Some(retry) = retry.filter(|_| rejection.code == Code::RateLimited) {
        metadata.insert("grpc-retry-pushback-ms", ms_above(retry).into());
    }
    Status::with_error_details_and_metadata(
        grpc_code(rejection.code),
        rejection.detail.as_str(),
        details,
        metadata,
    )
}

/// The status of a code: what a caller that knows gRPC but not Halley should do is right.
fn grpc_code(code: Code) -> tonic::Code {
    match code {
        Code::ChannelInvalid
        | Code::PatternInvalid
        | Code::CursorInvalid
        | Code::ParameterInvalid
        | Code::BodyInvalid
        | Code::TooManyChannels
        | Code::UriTooLong => tonic::Code::InvalidArgument,
        Code::Unauthenticated => tonic::Code::Unauthenticated,
        Code::Forbidden => tonic::Code::PermissionDenied,
        Code::NotFound => tonic::Code::NotFound,
        Code::MethodNotAllowed | Code::Unsupported | Code::UpgradeRequired => {
            tonic::Code::Unimplemented
        }
        Code::CursorAhead => tonic::Code::OutOfRange,
        Code::KeyConflict => tonic::Code::AlreadyExists,
        Code::StaleKey | Code::CursorForeign | Code::Refused => tonic::Code::FailedPrecondition,
        Code::OutOfSequence | Code::Aborted => tonic::Code::Aborted,
        Code::PayloadTooLarge | Code::RateLimited | Code::HeadersTooLarge => {
            tonic::Code::ResourceExhausted
        }
        Code::Internal => tonic::Code::Internal,
        Code::Overloaded | Code::NoLeader | Code::Draining => tonic::Code::Unavailable,
        Code::UnknownOutcome | Code::RequestTimeout => tonic::Code::DeadlineExceeded,
    }
}

/// What a log's error is called.
pub(crate) fn of_log(error: &LogError) -> Rejection {
    let code = match error {
        LogError::NoLeader { .. } | LogError::NoMajority { .. } | LogError::Behind { .. } => {
            Code::NoLeader
        }
        LogError::Overloaded { .. } => Code::Overloaded,
        LogError::UnknownOutcome => Code::UnknownOutcome,
        LogError::Unreadable(_) => Code::Internal,
        LogError::Draining => Code::Draining,
    };
    Rejection::new(code, error.to_string())
}

/// What a shard's refusal is called.
fn of_refusal(refusal: &Refusal) -> Rejection {
    let code = match refusal {
        Refusal::OutOfSequence { .. } => Code::OutOfSequence,
        Refusal::StaleKey { .. } => Code::StaleKey,
        Refusal::KeyConflict { .. } => Code::KeyConflict,
        Refusal::Overloaded { .. } => Code::Overloaded,
        Refusal::Aborted => Code::Aborted,
    };
    Rejection::new(code, refusal.to_string())
}

/// What a failed publish is called.
pub(crate) fn of_publish(error: &PublishError) -> Rejection {
    match error {
        PublishError::Refused(refusal) => of_refusal(refusal),
        PublishError::Log(error) => of_log(error),
        PublishError::Exceeded(exceeded) => of_quota(exceeded),
    }
}

fn of_quota(exceeded: &Exceeded) -> Rejection {
    Rejection {
        retry_after: exceeded.retry_after,
        ..Rejection::new(Code::RateLimited, exceeded.to_string())
    }
}

/// What a refused subscription is called.
pub(crate) fn of_subscribe(error: &SubscribeError) -> Rejection {
    let code = match error {
        SubscribeError::CursorForeign => Code::CursorForeign,
        SubscribeError::CursorInvalid(_) => Code::CursorInvalid,
        SubscribeError::NotReady => Code::NoLeader,
        SubscribeError::Draining => Code::Draining,
        SubscribeError::Exceeded(exceeded) => return of_quota(exceeded),
    };
    Rejection::new(code, error.to_string())
}

/// What a question about the past without an answer is called.
pub(crate) fn of_history(error: &HistoryError) -> Rejection {
    let code = match error {
        HistoryError::Refused(error) => return of_subscribe(error),
        HistoryError::Log(error) => return of_log(error),
        HistoryError::CursorAhead { .. } => Code::CursorAhead,
        HistoryError::NotHeld | HistoryError::Behind => Code::NoLeader,
    };
    Rejection::new(code, error.to_string())
}

/// What a refused command about the cluster is called.
pub(crate) fn of_admin(error: &AdminError) -> Rejection {
    let code = match error {
        AdminError::Refused(_) => Code::Refused,
        AdminError::Invalid(_) => Code::ParameterInvalid,
        AdminError::NoLeader => Code::NoLeader,
        AdminError::UnknownOutcome => Code::UnknownOutcome,
    };
    Rejection::new(code, error.to_string())
}

/// Counts which limit a refusal is for, if it is for one.
fn note_limit(rejection: &Rejection) {
    if let Some(limit) = rejection.limit {
        metrics::counter!("halley_limit_exceeded_total", "limit" => limit).increment(1);
    }
}

/// What tonic itself says of an unreadable request, in our words; `None` when the status is not tonic's.
///
/// Every status of ours has details. Without them, `OUT_OF_RANGE` is tonic's word for a message beyond the
/// decoder's bound, and `INTERNAL` for one that is not the protobuf asked for.
pub(crate) fn of_transport(theirs: &Status) -> Option<Status> {
    if !theirs.details().is_empty() {
        return None;
    }
    let rejection = match theirs.code() {
        tonic::Code::OutOfRange => {
            let mut words = theirs.message().split(' ');
            let bytes = words.find_map(|word| word.parse::<u64>().ok());
            let has = bytes.map_or("is too large".into(), |bytes| format!("has {bytes} bytes"));
            let most = limits::REQUEST_BYTES_MAX;
            let detail = format!("the request {has}, at most {most} bytes are allowed");
            Rejection::new(Code::PayloadTooLarge, detail)
        }
        tonic::Code::Internal => Rejection::new(Code::BodyInvalid, theirs.message()),
        _ => return None,
    };
    Some(status(&rejection, None))
}

#[cfg(test)]
mod tests;
