//! Answers that are given whole: publishing, the past of channels, deleting, files. axum finds what a request is for; streams
//! are served below it, by their carriers.
//!
//! Invariant: every handler under `/v1` calls [`who()`] first. No middleware does that: a layer allocates for every request.

use std::{
    pin::pin,
    sync::{Arc, LazyLock},
};

use axum::{
    Extension, Router,
    extract::Request,
    response::{IntoResponse, Response},
    routing::{MethodRouter, delete, get, post},
};
use halley_wire::Code;
use hyper::{StatusCode, header::ALLOW, http::request::Parts};
use tower::Service as _;

use crate::{
    answer::{Answer, AnswerBody},
    body, demo, endpoint,
    front::{Front, check_quota},
    reject::Reject,
    script::{Script, scripts},
    who::{Cookies, who},
};

const PUBLISH: &str = "/v1/publish";
const HISTORY: &str = "/v1/history";
const CHANNELS: &str = "/v1/channels";
const DEMO: &str = "/demo";

/// Its name in metrics, its path prefix, and its handlers.
type Place = (&'static str, &'static str, fn() -> MethodRouter);

/// Paths that are served with everything below them.
const PLACES: [Place; 4] = [
    ("publish", PUBLISH, || post(publish)),
    ("history", HISTORY, || get(history)),
    ("channels", CHANNELS, || delete(forget)),
    ("demo", DEMO, || get(demo)),
];

static ROUTER: LazyLock<Router> = LazyLock::new(router);

/// The answer to a request, and what its place is called.
pub(crate) async fn answer(
    front: &Arc<Front>,
    mut request: Request,
) -> (&'static str, Result<Answer, Reject>) {
    let (method, label) = (request.method().clone(), label(request.uri().path()));
    request.extensions_mut().insert(Arc::clone(front));
    let Ok(mut answer) = ROUTER.clone().call(request).await;
    if let Some(reject) = answer.extensions_mut().remove::<Reject>() {
        return (label, Err(reject));
    }
    if answer.status() == StatusCode::METHOD_NOT_ALLOWED {
        let methods = answer.headers().get(ALLOW);
        let methods = methods.and_then(|methods| methods.to_str().ok());
        let methods = methods.unwrap_or_default().replace(',', ", ");
        return (label, Err(Reject::method(&method, methods + ", OPTIONS")));
    }
    (label, Ok(answer.map(AnswerBody::routed)))
}

fn router() -> Router {
    let files = scripts().fold(Router::new(), |files, (path, script)| {
        let handler = get(async move |front, request| file(script, front, request).await);
        files.route(path, handler)
    });
    let places = PLACES.iter().fold(files, |router, (_, path, methods)| {
        router
            .route(path, methods())
            .route(&format!("{path}/"), methods())
            .route(&format!("{path}/{{*rest}}"), methods())
    });
    // Until it is given its state, axum builds a handler's service anew for every request.
    places
        .route("/", get(index))
        .fallback(nothing)
        .with_state(())
}

/// What the place of `path` is called in metrics.
fn label(path: &str) -> &'static str {
    let is_in = |place| {
        let rest = path.strip_prefix(place);
        rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
    };
    match PLACES.iter().find(|(_, place, _)| is_in(place)) {
        Some((label, ..)) => label,
        None if path == "/" => "index",
        None if scripts().any(|(script, _)| script == path) => "script",
        None => "none",
    }
}

/// A refusal is made an answer of where all answers are finished.
impl IntoResponse for Reject {
    fn into_response(self) -> Response {
        let mut answer = Response::default();
        answer.extensions_mut().insert(self);
        answer
    }
}

type Given = Extension<Arc<Front>>;

/// What stands behind `place` in the path.
fn below<'a>(parts: &'a Parts, place: &str) -> &'a str {
    parts.uri.path().strip_prefix(place).unwrap_or_default()
}

async fn publish(Extension(front): Given, request: Request) -> Result<Answer, Reject> {
    let (parts, body) = request.into_parts();
    let who = who(&front, &parts, Cookies::Count)?;
    front.cors().check_page(&parts)?;
    check_quota(&parts)?;
    let body = body::read(&front, &parts, body).await?;
    let publishing = pin!(async {
        match below(&parts, PUBLISH) {
            "" => endpoint::publish::json(&front, &who, &parts.headers, body).await,
            path => endpoint::publish::single(&front, &who, &parts.headers, path, body).await,
        }
    });
    let answer = front.drain().in_time(publishing).await;
    answer.ok_or_else(Reject::unknown_outcome)?
}

async fn history(Extension(front): Given, request: Request) -> Result<Answer, Reject> {
    // Who lets go of a body does not see its client leave.
    let (parts, _body) = request.into_parts();
    let who = who(&front, &parts, Cookies::Count)?;
    check_quota(&parts)?;
    endpoint::history::history(&front, &who, &parts, below(&parts, HISTORY)).await
}

async fn forget(Extension(front): Given, request: Request) -> Result<Answer, Reject> {
    let (parts, _body) = request.into_parts();
    let who = who(&front, &parts, Cookies::Count)?;
    check_quota(&parts)?;
    let deleting = endpoint::channels::delete(&front, &who, below(&parts, CHANNELS));
    let answer = front.drain().in_time(pin!(deleting)).await;
    answer.ok_or_else(Reject::unknown_outcome)?
}

async fn file(script: Script, Extension(front): Given, request: Request) -> Result<Answer, Reject> {
    front.admit()?;
    Ok(script.answer(request.headers()))
}

async fn demo(Extension(front): Given, request: Request) -> Result<Answer, Reject> {
    front.admit()?;
    let path = request.uri().path();
    demo::page(front.config(), path.strip_prefix(DEMO).unwrap_or_default())
}

async fn index(Extension(front): Given) -> Result<Answer, Reject> {
    front.admit()?;
    Ok(demo::index(front.config()))
}

async fn nothing() -> Reject {
    Reject::new(Code::NotFound, "nothing is served at this path")
}
