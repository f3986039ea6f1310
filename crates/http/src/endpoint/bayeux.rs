//! `/bayeux`: messages of CometD's and Faye's clients, by long polls, by scripts and by WebSocket.
//!
//! Invariant: every message has its answer, in order, and what is wrong with it is in that answer: these clients take any
//! status but 200 for a broken connection.

mod browsers;
mod credentials;
mod exchange;

use std::sync::Arc;

use bytes::Bytes;
use halley_wire::{Code, answer, bayeux, limits::Limits};
use hyper::{
    Method, StatusCode,
    header::{CONTENT_TYPE, HeaderValue, REFERER},
    http::request::Parts,
};
use percent_encoding::percent_decode;

use crate::{
    answer::{Answer, JSON, RESOURCE_POLICY, X_ACCEL_BUFFERING, whole},
    body,
    carrier::{self, bayeux::Kept},
    endpoint::ws,
    front::{Front, Replied, check_quota, now},
    received::Received,
    reject::Reject,
    reply::Reply,
    who::Cookies,
};
use credentials::Credentials;

pub(crate) use browsers::{Browsers, browser_of};
pub(crate) use exchange::{
    Came, Connect, Exchange, List, Offered, Regular, Wrong, usual_answer, write_events,
};

/// What its answers are counted as.
pub(crate) const LABEL: &str = "bayeux";

/// The methods that are served.
pub(crate) const METHODS: &str = "GET, POST, CONNECT, OPTIONS";
const JAVASCRIPT: HeaderValue = HeaderValue::from_static("text/javascript; charset=utf-8");
/// Characters of the function that a script is to call.
const CALLBACK_MAX: usize = 64;

/// Answers the messages of one request, or agrees to a WebSocket.
pub(crate) async fn bayeux(
    front: &Arc<Front>,
    parts: Parts,
    incoming: Option<Received>,
) -> Result<Replied, Reject> {
    let (parts, arrived) = (&parts, arrival(front));
    front.sessions().ready().await.map_err(|refused| {
        // Clients come back by themselves.
        Reject::new(Code::Overloaded, refused.to_string())
    })?;
    match (&parts.method, incoming) {
        _ if ws::is_asked(parts) => socket(front, parts).map(now),
        (&Method::POST, Some(incoming)) => {
            front.cors().check_page(parts)?;
            admit(front, parts)?;
            let body = body::read(front, parts, incoming).await?;
            let limits = &front.config().limits;
            let is_form = parts.headers.get(CONTENT_TYPE).is_some_and(|given| {
                let form = b"application/x-www-form-urlencoded";
                let given = given.as_bytes();
                given.len() >= form.len() && given[..form.len()].eq_ignore_ascii_case(form)
            });
            // Unless it is told otherwise, curl calls JSON a form.
            let is_json = matches!(body.trim_ascii_start().first(), Some(b'[' | b'{'));
            // From pages of other origins Faye's client sends a form as plain text. No JSON begins so.
            let mut messages = match is_form && !is_json || body.starts_with(b"message=") {
                true => in_pairs(&body, limits)?,
                false => bayeux::parse(&body, limits)?,
            };
            let who = Credentials::read(front, parts, Cookies::Count);
            let exchange = Exchange::new(front, who, Ok(())).of(browsers::browser(parts));
            if matches!(&messages[..], [one] if one.waits()) {
                return Ok(match exchange.take_up(messages.remove(0), arrived).await? {
                    Ok(connect) => Reply::Connect(connect),
                    Err(refused) => now(in_json(refused)),
                });
            }
            let told = exchange.answer_all(&messages, arrived).await?;
            let answer = whole(StatusCode::OK, JSON, told);
            Ok(now(finished(front, parts, &messages, answer)))
        }
        (&Method::GET, kept) => Box::pin(script(front, parts, kept, arrived)).await,
        (method, _) => Err(Reject::method(method, METHODS)),
    }
}

/// The time of messages that arrive now. By it a request for events gives way to its client's next one, however long it is held up.
pub(crate) fn arrival(front: &Front) -> halley_session::Came {
    halley_session::Came::now(front.env().clock.as_ref())
}

/// Whether a request is taken on, also by a node that goes down: CometD's clients repeat no publish, and take a refusal for a
/// transport that does not work. The bound of connections does not matter then, as each is closed behind its answer.
fn admit(front: &Front, parts: &Parts) -> Result<(), Reject> {
    match front.drain().begun() {
        true => check_quota(parts),
        false => front.admit_from(parts),
    }
}

/// A list of answers, to whoever did not ask for a script.
pub(crate) fn in_json(told: Vec<u8>) -> Answer {
    unbuffered(whole(StatusCode::OK, JSON, told))
}

fn unbuffered(mut answer: Answer) -> Answer {
    let no = HeaderValue::from_static("no");
    answer.headers_mut().insert(X_ACCEL_BUFFERING, no);
    answer
}

fn finished(front: &Front, parts: &Parts, messages: &[bayeux::Message], answer: Answer) -> Answer {
    let mut answer = unbuffered(answer);
    let headers = answer.headers_mut();
    let is_handshake = |one: &bayeux::Message| one.channel == bayeux::HANDSHAKE;
    if front.config().bayeux.polls_per_browser > 0 && messages.iter().any(is_handshake) {
        browsers::name(parts, headers, front.env());
    }
    answer
}

/// Any page can have this loaded, with all cookies of this node.
async fn script(
    front: &Arc<Front>,
    parts: &Parts,
    kept: Option<Received>,
    arrived: halley_session::Came,
) -> Result<Replied, Reject> {
    admit(front, parts)?;
    let query = parts.uri.query().unwrap_or_default().as_bytes();
    let callback = pairs(query).find(|(name, _)| name == "jsonp");
    let is_name = |callback: &String| {
        let is_part = |byte: u8| byte.is_ascii_alphanumeric() || b"._$".contains(&byte);
        (1..=CALLBACK_MAX).contains(&callback.len()) && callback.bytes().all(is_part)
    };
    let callback = callback.map(|(_, callback)| callback).filter(is_name);
    let callback = callback.ok_or_else(|| {
        let detail = "by GET, `jsonp` names the function to call, and `message` has the messages";
        Reject::new(Code::ParameterInvalid, detail)
    })?;
    let mut messages = in_pairs(query, &front.config().limits)?;
    let who = Credentials::read(front, parts, Cookies::Ignored);
    let may_call = front.cors().check_script(parts);
    // One that hides where it is may be without an origin: browsers let it show no credentials, as Faye's client does.
    let is_elsewhere = may_call.is_ok() && parts.headers.contains_key(REFERER);
    let exchange = Exchange::new(front, who, may_call).for_page(is_elsewhere);
    let exchange = exchange.of(browsers::browser(parts));
    let called = move |told: &[u8]| {
        let mut answer = whole(StatusCode::OK, JAVASCRIPT, answer::call(&callback, told));
        let policy = HeaderValue::from_static("cross-origin");
        answer.headers_mut().insert(RESOURCE_POLICY, policy);
        answer
    };
    if matches!(&messages[..], [one] if one.waits()) {
        let mut connect = match exchange.take_up(messages.remove(0), arrived).await? {
            Ok(connect) => connect,
            Err(refused) => return Ok(now(unbuffered(called(&refused)))),
        };
        let front = Arc::clone(front);
        return Ok(Reply::later(async move {
            let _kept = kept;
            let answered = connect.wait().await;
            Ok(unbuffered(called(&connect.list(&front, answered)?)))
        }));
    }
    let told = exchange.answer_all(&messages, arrived).await?;
    Ok(now(finished(front, parts, &messages, called(&told))))
}

/// The messages in each `message=` of a form or an address.
fn in_pairs(pairs: &[u8], limits: &Limits) -> Result<Vec<bayeux::Message>, Reject> {
    let mut messages = Vec::new();
    for (name, value) in self::pairs(pairs) {
        if name == "message" {
            messages.extend(bayeux::parse(&Bytes::from(value), limits)?);
            bayeux::check_count(messages.len(), limits)?;
        }
    }
    Ok(messages)
}

fn pairs(text: &[u8]) -> impl Iterator<Item = (String, String)> {
    let decode = |part: &[u8]| {
        let spaced: Vec<u8> = part
            .iter()
            .map(|byte| if *byte == b'+' { b' ' } else { *byte })
            .collect();
        percent_decode(&spaced).decode_utf8_lossy().into_owned()
    };
    text.split(|byte| *byte == b'&').map(move |pair| {
        let cut = pair.iter().position(|byte| *byte == b'=');
        let (name, value) = pair.split_at(cut.unwrap_or(pair.len()));
        (decode(name), decode(value.get(1..).unwrap_or_default()))
    })
}

fn socket(front: &Arc<Front>, parts: &Parts) -> Result<Answer, Reject> {
    let accept = ws::accept(parts)?;
    front.cors().check_page(parts)?;
    admit(front, parts)?;
    let exchange = Exchange::new(
        front,
        Credentials::read(front, parts, Cookies::Count),
        Ok(()),
    );
    let opened = carrier::Opened::Bayeux(Kept::new(Box::new(exchange.on_socket())));
    Ok(ws::agreed(accept, opened))
}
