//! Many messages in one request: gRPC batches and HTTP arrays.
//!
//! Invariant: every item is an attempt of its own, with its own outcome.

use halley_checker::history::{Attempt, Outcome};

use super::{ANSWER_MAX, Letter, PRODUCER, REPEATS, attempt, until_known};
use crate::{
    dice::Dice,
    load::{
        envelope::ResultForm,
        http::{self, Request},
        scene::{CALL, Heard, Scene, Target},
    },
};

/// Most bytes of one request: the contract's bound is 1 MiB.
const REQUEST_BYTES: usize = 700 * 1024;

/// How a message is published.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Form {
    Http,
    HttpKeyed,
    Grpc,
    GrpcKeyed,
}

impl Form {
    pub(super) fn draw(dice: &mut Dice) -> Self {
        const ALL: [Form; 4] = [Form::Http, Form::HttpKeyed, Form::Grpc, Form::GrpcKeyed];
        *dice.pick(&ALL).expect("there are forms")
    }

    pub(super) fn has_key(self) -> bool {
        matches!(self, Self::HttpKeyed | Self::GrpcKeyed)
    }

    pub(super) fn is_grpc(self) -> bool {
        matches!(self, Self::Grpc | Self::GrpcKeyed)
    }
}

/// Publishes so many messages at once; those with keys whose outcome stays open are repeated one by one.
pub(super) async fn publish(scene: &Scene, dice: &mut Dice, form: Form, count: u64) {
    let mut bytes = 0;
    let mut letters = Vec::new();
    for _ in 0..count {
        let letter = Letter::draw(scene, dice, form.has_key());
        bytes += scene.payloads.bytes(letter.message).len() + letter.name.len() + 64;
        letters.push(letter);
        if bytes > REQUEST_BYTES {
            break;
        }
    }
    let target = scene.target(dice);
    let begin = |letter: &Letter| {
        scene.begin(
            letter.message,
            letter.channel,
            target.node,
            letter.key,
            None,
        )
    };
    let attempts: Vec<Attempt> = letters.iter().map(begin).collect();
    let heard = if form.is_grpc() {
        batch(scene, target, &letters).await
    } else {
        array(scene, target, &letters).await
    };
    let mut open = Vec::new();
    for ((letter, attempt), heard) in letters.into_iter().zip(attempts).zip(heard) {
        scene.end(attempt, letter.channel, &heard);
        if letter.key.is_some() && matches!(heard.outcome, Outcome::Unknown | Outcome::Failed) {
            open.push(letter);
        }
    }
    for letter in open {
        until_known(scene, dice, &letter, REPEATS).await;
        if !*scene.publishing.borrow() {
            return;
        }
    }
}

async fn batch(scene: &Scene, target: &Target, letters: &[Letter]) -> Vec<Heard> {
    let events = letters
        .iter()
        .map(|letter| attempt::publish(scene, letter))
        .collect();
    match target.client.publish_batch(events).await {
        Ok(results) => results.into_iter().map(attempt::heard).collect(),
        Err(error) => {
            let all = attempt::heard(Err(error));
            vec![all; letters.len()]
        }
    }
}

async fn array(scene: &Scene, target: &Target, letters: &[Letter]) -> Vec<Heard> {
    let mut body = Vec::new();
    for (place, letter) in letters.iter().enumerate() {
        body.push(if place == 0 { b'[' } else { b',' });
        body.extend_from_slice(format!("{{\"channel\":\"{}\",", letter.name).as_bytes());
        if let Some(key) = letter.key_text() {
            let key = format!("\"key\":\"{key}\",\"producer\":\"{PRODUCER}\",");
            body.extend_from_slice(key.as_bytes());
        }
        body.extend_from_slice(b"\"data\":");
        body.extend_from_slice(&scene.payloads.bytes(letter.message));
        body.push(b'}');
    }
    body.push(b']');
    let request = Request {
        method: "POST",
        target: "/v1/publish",
        headers: &[("Content-Type", "application/json")],
        body: &body,
    };
    let answer = http::call(&target.door.http, &request, CALL, ANSWER_MAX).await;
    if let Ok((200, body)) = &answer {
        let forms = serde_json::from_slice::<Vec<ResultForm<'_>>>(body);
        return match forms {
            Ok(forms) if forms.len() == letters.len() => {
                forms.iter().map(attempt::result).collect()
            }
            _ => vec![Heard::unreadable(); letters.len()],
        };
    }
    vec![attempt::refusal(&answer); letters.len()]
}
