//! Requests as hyper hands them over: each is answered, or its connection is taken over for what it waits for.

use std::{pin::Pin, sync::Arc};

use hyper::{
    HeaderMap, Method, Request, StatusCode, Version,
    body::{Body as _, Incoming},
    header::{CONNECTION, HeaderValue},
};

use crate::{
    answer::Answer,
    carrier::alone::Taken,
    front::Client,
    held::Waiting,
    pulse::Pulse,
    reply::Reply,
    route::Route,
    sockets::{Next, Sockets},
    unread::Unread,
};

/// A connection's view of the front, as hyper calls it.
#[derive(Clone, Debug)]
pub(crate) struct Service {
    pub(crate) client: Client,
    pub(crate) pulse: Arc<Pulse>,
    pub(crate) sockets: Sockets,
}

/// Instead of an answer: the connection is taken over for it.
#[derive(Clone, Copy, Debug, thiserror::Error)]
#[error("the connection is taken over")]
pub(crate) struct TakenOver;

impl hyper::service::Service<Request<Incoming>> for Service {
    type Response = Answer;
    type Error = TakenOver;
    type Future = Pin<Box<dyn Future<Output = Result<Answer, TakenOver>> + Send>>;

    fn call(&self, mut request: Request<Incoming>) -> Self::Future {
        // Others are answered as soon as can be.
        let held = Route::find(request.uri().path()).is_some();
        let mut busy = Pulse::begin(&self.pulse, !held);
        let Self {
            client,
            pulse,
            sockets,
        } = self.clone();
        request.extensions_mut().insert(Arc::clone(&pulse));
        Box::pin(async move {
            let upgrade = hyper::upgrade::on(&mut request);
            let shares_connection = request.version() >= Version::HTTP_2;
            let is_11 = request.version() == Version::HTTP_11;
            let is_10 = request.version() == Version::HTTP_10;
            let may_go_on = is_11 && request.method() == Method::GET;
            // Of a POST the whole body is read before it waits. Who wants his connection closed behind the answer, or its head
            // alone, is left to hyper.
            let is_whole = request.method() == Method::POST || request.body().is_end_stream();
            let is_plain = request.method() != Method::HEAD && !wants_end(request.headers());
            let may_wait = is_11 && is_whole && is_plain;
            let now_ms = client.front.env().clock.wall_ms();
            let (request, unread) = Unread::watch(request);
            let mut answer = match client.clone().answer(request).await {
                Reply::Now(answer) => answer,
                reply if may_wait => {
                    // Answers to earlier requests may wait in hyper, which would keep them.
                    pulse.flushed().await;
                    let waiting = Waiting::of(reply, b"", &client.front);
                    sockets.take_over(Next::Held(waiting));
                    return Err(TakenOver);
                }
                Reply::Later(waiting) => {
                    busy.hold();
                    waiting.await
                }
                Reply::Poll(poll) => poll.answer(&client.front).await,
                Reply::Connect(mut held) => {
                    busy.hold();
                    let answered = held.connect.wait().await;
                    let list = held.connect.list(&client.front, answered);
                    held.manner.told(&client.front, list)
                }
            };
            if let Some(opened) = answer.body_mut().take_socket() {
                sockets.take(opened, upgrade, Pulse::begin(&pulse, false));
            }
            if may_go_on && let Some(reader) = answer.body_mut().take_reader() {
                pulse.flushed().await;
                sockets.take_over(Next::Stream(Taken::new(&answer, reader, now_ms)));
                return Err(TakenOver);
            }
            let goes_on = answer.status() != StatusCode::SWITCHING_PROTOCOLS;
            // Nothing but its end tells where a body ends that goes on.
            let is_endless = is_10 && answer.body().size_hint().exact().is_none();
            let is_cut = goes_on && unread.ends_connection(&answer, &client.front).await;
            if is_endless || is_cut || (!shares_connection && goes_on && client.is_last()) {
                let headers = answer.headers_mut();
                headers.insert(CONNECTION, HeaderValue::from_static("close"));
            }
            Ok(answer.map(|body| {
                let body = body.keeping(busy);
                match shares_connection {
                    true => body.in_pieces(),
                    false => body,
                }
            }))
        })
    }
}

/// Whether a request is its connection's last.
fn wants_end(headers: &HeaderMap) -> bool {
    let fields = headers.get_all(CONNECTION).iter();
    let mut options = fields.flat_map(|field| field.as_bytes().split(|byte| *byte == b','));
    options.any(|option| option.trim_ascii().eq_ignore_ascii_case(b"close"))
}
