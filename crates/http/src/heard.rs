//! Requests that were heard whole, read without hyper: those for streams, polls and WebSockets, as plain as browsers write them.
//!
//! Invariant: whatever hyper might see anything else in is left to it.

use std::{future::poll_fn, ops::Range, sync::Arc, task::Poll};

use bytes::Bytes;
use halley_net::Line;
use hyper::{
    HeaderMap, Method, Request, Uri, Version,
    header::{
        CONNECTION, CONTENT_LENGTH, EXPECT, HeaderName, HeaderValue, TRANSFER_ENCODING, UPGRADE,
    },
};

use crate::{
    front::{Answering, Client, Front},
    limits::HALF_CLOSED_TIME,
    received::Received,
    route::Route,
};

/// Bytes that are kept of what comes before its turn.
const HEARD_MAX: usize = 16 * 1024;

/// Fields of a head that is read here.
const FIELDS_MAX: usize = 48;

/// Digits of the size of a chunk that is read here.
const CHUNK_DIGITS_MAX: usize = 4;

/// The request that `heard` begins with, and its length.
pub(crate) fn request(heard: &Bytes, front: &Front) -> Option<(Request<Received>, usize)> {
    let mut fields = [httparse::EMPTY_HEADER; FIELDS_MAX];
    let mut head = httparse::Request::new(&mut fields);
    let Ok(httparse::Status::Complete(begin)) = head.parse(heard) else {
        return None;
    };
    let method = match head.method {
        Some("GET") => Method::GET,
        Some("POST") => Method::POST,
        _ => return None,
    };
    let target = head.path?.as_bytes();
    let uri = Uri::from_maybe_shared(heard.slice_ref(target)).ok()?;
    let path = uri.path();
    let is_route = Route::find(path).is_some();
    let is_ours = is_route || front.config().bayeux.has(path);
    if head.version != Some(1) || !target.starts_with(b"/") || !is_ours {
        return None;
    }
    let mut headers = HeaderMap::with_capacity(head.headers.len());
    for field in head.headers.iter() {
        let name = HeaderName::from_bytes(field.name.as_bytes()).ok()?;
        let value = HeaderValue::from_maybe_shared(heard.slice_ref(field.value)).ok()?;
        headers.append(name, value);
    }
    // As CometD's client for Node sends its messages.
    let is_chunked = !is_route && method == Method::POST && is_only_chunked(&headers);
    if headers.contains_key(TRANSFER_ENCODING) && !is_chunked || headers.contains_key(EXPECT) {
        return None;
    }
    let upgrades = is_upgrade(&method, &headers)?;
    let keeps = |word: &[u8]| {
        let word = word.trim_ascii();
        word.eq_ignore_ascii_case(b"keep-alive")
            || upgrades && word.eq_ignore_ascii_case(b"upgrade")
    };
    let mut connection = headers.get_all(CONNECTION).iter();
    if !connection.all(|value| value.as_bytes().split(|byte| *byte == b',').all(keeps)) {
        return None;
    }
    let length = if is_chunked {
        None
    } else {
        Some(length(&headers)?)
    };
    let (body, end) = body(heard, begin, length)?;
    let body = (!body.is_empty()).then(|| heard.slice(body));
    let mut request = Request::new(Received::Whole(body));
    *request.method_mut() = method;
    *request.uri_mut() = uri;
    *request.version_mut() = Version::HTTP_11;
    *request.headers_mut() = headers;
    Some((request, end))
}

/// Where the body is that stands in `heard` from `begin` on, and where its request ends, if all of it is there. Without a `length` it is
/// one chunk, written plainly.
pub(crate) fn body(
    heard: &[u8],
    begin: usize,
    length: Option<usize>,
) -> Option<(Range<usize>, usize)> {
    if let Some(length) = length {
        let end = begin.checked_add(length)?;
        return (end <= heard.len()).then_some((begin..end, end));
    }
    let rest = heard.get(begin..)?;
    let digits = rest
        .iter()
        .take(CHUNK_DIGITS_MAX)
        .take_while(|byte| byte.is_ascii_hexdigit());
    let (size, rest) = rest.split_at(digits.count());
    let size = usize::from_str_radix(str::from_utf8(size).ok()?, 16).ok()?;
    let rest = rest.strip_prefix(b"\r\n").filter(|_| size > 0)?;
    let behind = rest.get(size..)?.strip_prefix(b"\r\n0\r\n\r\n")?;
    let begin = heard.len() - rest.len();
    Some((begin..begin + size, heard.len() - behind.len()))
}

/// What it comes to; nothing when its client leaves before that is known. What else is said meanwhile is added to `behind`.
pub(crate) async fn answer(
    request: Request<Received>,
    client: &Client,
    line: &mut Line,
    behind: &mut Bytes,
) -> Option<Answering> {
    let is_bayeux = Route::find(request.uri().path()).is_none();
    let answer = client.clone().answer(request);
    if is_bayeux {
        // What it says may be stored already: its client is to learn that, however long it took.
        return Some(answer.await);
    }
    let clock = Arc::clone(&client.front.env().clock);
    let left = async {
        gone(line, behind).await;
        clock.sleep(HALF_CLOSED_TIME).await;
    };
    tokio::select! {
        biased;
        reply = answer => Some(reply),
        () = left => None,
    }
}

/// Completes when nothing more comes; adds to `heard` what does until then.
pub(crate) fn gone(line: &mut Line, heard: &mut Bytes) -> impl Future<Output = ()> {
    poll_fn(|cx| {
        while heard.len() < HEARD_MAX {
            match line.poll_hear(heard, cx) {
                Poll::Ready(true) => {}
                Poll::Ready(false) => return Poll::Ready(()),
                Poll::Pending => break,
            }
        }
        Poll::Pending
    })
}

/// Whether it asks for a WebSocket; nothing where it asks for something else than HTTP/1.1 otherwise.
fn is_upgrade(method: &Method, headers: &HeaderMap) -> Option<bool> {
    let mut upgrades = headers.get_all(UPGRADE).iter();
    match (upgrades.next(), upgrades.next()) {
        (None, _) => Some(false),
        (Some(one), None) if one.as_bytes().eq_ignore_ascii_case(b"websocket") => {
            (method == Method::GET).then_some(true)
        }
        _ => None,
    }
}

/// Whether its body comes in chunks, and nothing else is said of how it ends.
fn is_only_chunked(headers: &HeaderMap) -> bool {
    let codings = headers.get_all(TRANSFER_ENCODING);
    codings.iter().eq(["chunked"]) && !headers.contains_key(CONTENT_LENGTH)
}

/// Bytes of a body; nothing where that is not said plainly.
fn length(headers: &HeaderMap) -> Option<usize> {
    let mut lengths = headers.get_all(CONTENT_LENGTH).iter();
    match (lengths.next(), lengths.next()) {
        (None, _) => Some(0),
        (Some(length), None) if length.as_bytes().iter().all(u8::is_ascii_digit) => {
            length.to_str().ok()?.parse().ok()
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_one_plain_chunk_is_read_here() {
        let whole = "head1A\r\nabcdefghijklmnopqrstuvwxyz\r\n0\r\n\r\n";
        let read = |heard: &str| body(heard.as_bytes(), 4, None);
        assert_eq!(read(&format!("{whole}next")), Some((8..34, whole.len())));
        for cut in 0..whole.len() {
            assert_eq!(read(&whole[..cut]), None, "{cut}");
        }
        for (plain, odd) in [
            ("1A", "19"),
            ("1A", "+1A"),
            ("1A", "1A "),
            ("1A", "1A;a=b"),
            ("1A", "0001A"),
            ("1A\r", "1A"),
            ("z\r\n", "z\r\n1\r\nx\r\n"),
            ("0\r\n", "0\r\ntrailer: a\r\n"),
            (&whole[4..], "0\r\n\r\n0\r\n\r\n"),
        ] {
            assert_eq!(read(&whole.replace(plain, odd)), None, "{odd:?}");
        }
    }
}
