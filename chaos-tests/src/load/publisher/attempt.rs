//! One attempt at one message, and what its answer means.
//!
//! Invariant: only what the broker definitely refused, or was never sent, counts as failed.

use halley_checker::history::Outcome;
use halley_client::{ClientError, Publish, Published};

use super::{ANSWER_MAX, Letter, PRODUCER};
use crate::load::{
    envelope::{ResultForm, problem},
    http::{self, Request, Trouble},
    scene::{CALL, Heard, Scene, Target},
};

/// Sends a letter through a node, and records it.
pub(super) async fn single(
    scene: &Scene,
    target: &Target,
    letter: &Letter,
    by_grpc: bool,
) -> Outcome {
    let Letter {
        message, channel, ..
    } = *letter;
    let attempt = scene.begin(message, channel, target.node, letter.key, None);
    let heard = if by_grpc {
        heard(target.client.publish(publish(scene, letter)).await)
    } else {
        post(scene, target, letter).await
    };
    scene.end(attempt, channel, &heard);
    heard.outcome
}

/// A letter as the Rust client wants it.
pub(super) fn publish(scene: &Scene, letter: &Letter) -> Publish {
    let key = letter.key_text();
    Publish {
        producer: key.is_some().then(|| PRODUCER.to_owned()),
        key,
        ..Publish::json(letter.name.as_str(), scene.payloads.bytes(letter.message))
    }
}

async fn post(scene: &Scene, target: &Target, letter: &Letter) -> Heard {
    let key = letter.key_text();
    let mut headers = vec![("Content-Type", "application/json")];
    if let Some(key) = &key {
        headers.push(("Idempotency-Key", key));
        headers.push(("Halley-Producer", PRODUCER));
    }
    let request = Request {
        method: "POST",
        target: &format!("/v1/publish{}", letter.name),
        headers: &headers,
        body: &scene.payloads.bytes(letter.message),
    };
    match http::call(&target.door.http, &request, CALL, ANSWER_MAX).await {
        Ok((200, body)) => match serde_json::from_slice::<ResultForm<'_>>(&body) {
            Ok(form) => result(&form),
            Err(_) => Heard::unreadable(),
        },
        other => refusal(&other),
    }
}

/// What an answer that is no result means.
pub(super) fn refusal(answer: &Result<(u16, Vec<u8>), Trouble>) -> Heard {
    match answer {
        Ok((_, body)) => match problem(body) {
            Some(code) => Heard::of(of_code(&code), &code),
            None => Heard::unreadable(),
        },
        Err(Trouble::Unsent) => Heard::of(Outcome::Failed, "not sent"),
        Err(Trouble::Broken) => Heard::of(Outcome::Unknown, "no answer"),
    }
}

/// What a result says, alone or as an item.
pub(super) fn result(form: &ResultForm<'_>) -> Heard {
    match (form.offset, &form.error) {
        (Some(offset), None) => Heard {
            outcome: Outcome::Ok {
                offset,
                duplicate: form.duplicate,
            },
            cursor: form.cursor.as_deref().map(str::to_owned),
            cause: None,
        },
        (_, Some(error)) => Heard::of(of_code(&error.code), &error.code),
        (None, None) => Heard::unreadable(),
    }
}

/// What a code of the contract says about an attempt.
fn of_code(code: &str) -> Outcome {
    match code {
        "key_conflict" => Outcome::KeyConflict,
        "stale_key" | "out_of_sequence" => Outcome::Stale,
        "unknown_outcome" | "internal" => Outcome::Unknown,
        _ => Outcome::Failed,
    }
}

/// What the Rust client says. It tries again by itself, so a refusal that may pass is only its last word: an earlier
/// try of the same attempt may have been stored.
pub(super) fn heard(answer: Result<Published, ClientError>) -> Heard {
    match answer {
        Ok(published) => Heard {
            outcome: Outcome::Ok {
                offset: published.offset,
                duplicate: published.duplicate,
            },
            cursor: Some(published.cursor),
            cause: None,
        },
        Err(error) if error.is_retryable() => Heard::of(Outcome::Unknown, error.code()),
        Err(error) => match of_code(error.code()) {
            // An earlier try may have been stored before its number grew too old.
            Outcome::Stale => Heard::of(Outcome::Unknown, error.code()),
            other => Heard::of(other, error.code()),
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_definite_refusals_are_failures() {
        let told = |code: &str| {
            let body = format!(r#"{{"type":"urn:halley:error:{code}"}}"#);
            let heard = refusal(&Ok((503, body.into_bytes())));
            assert_eq!(heard.cause.as_deref(), Some(code));
            heard.outcome
        };
        assert_eq!(told("no_leader"), Outcome::Failed);
        assert_eq!(told("unknown_outcome"), Outcome::Unknown);
        assert_eq!(told("key_conflict"), Outcome::KeyConflict);
        assert_eq!(told("stale_key"), Outcome::Stale);
        assert_eq!(
            refusal(&Ok((502, b"bad gateway".to_vec()))).outcome,
            Outcome::Unknown
        );
        assert_eq!(refusal(&Err(Trouble::Unsent)).outcome, Outcome::Failed);
        assert_eq!(refusal(&Err(Trouble::Broken)).outcome, Outcome::Unknown);
        let refused = |code: &str| {
            let error = ClientError::Refused {
                code: code.to_owned(),
                detail: String::new(),
                retry: None,
            };
            heard(Err(error)).outcome
        };
        assert_eq!(refused("overloaded"), Outcome::Unknown);
        assert_eq!(refused("payload_too_large"), Outcome::Failed);
    }
}
