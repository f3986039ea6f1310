//! Problem details for requests that hyper refuses by itself, before this room sees them: it answers those
//! with a status alone.
//!
//! Invariant: no answer of this room looks like one of those: refusals of ours always have a body.

use std::time::{Duration, SystemTime};

use halley_wire::{Code, Rejection, answer::problem};
use httpdate::HttpDate;
use hyper::{
    Response,
    header::{CONNECTION, HeaderName, HeaderValue},
};

use crate::{HeadLimits, meters};

/// The start of a bare refusal, up to the status.
const START: &[u8] = b"HTTP/1.1 ";
/// What says that it has no body.
const EMPTY: &[u8] = b"content-length: 0\r\n";
/// A bare refusal is never longer.
const BARE_BYTES_MAX: usize = 256;

/// The `Date` of an answer given at `now_ms` since the Unix epoch (RFC 9110, 6.6.1).
pub(crate) fn date(now_ms: u64) -> HttpDate {
    HttpDate::from(SystemTime::UNIX_EPOCH + Duration::from_millis(now_ms))
}

/// The head of an answer that hyper does not write, up to what says how long it is; `closes`: its connection ends behind it.
pub(crate) fn head(answer: &Response<impl Sized>, closes: bool, now_ms: u64) -> Vec<u8> {
    let mut head = undated_head(answer, closes);
    head.extend_from_slice(date_line(now_ms).as_bytes());
    head
}

/// The field that says when an answer is given.
pub(crate) fn date_line(now_ms: u64) -> String {
    format!("date: {}\r\n", date(now_ms))
}

/// Appends an answer: this head, its [date](date_line), its length, and the parts of its body.
pub(crate) fn write_with_body(undated_head: &[u8], date: &str, body: &[&[u8]], out: &mut Vec<u8>) {
    const LENGTH_BYTES: usize = 32;
    let length: usize = body.iter().map(|part| part.len()).sum();
    out.reserve(undated_head.len() + date.len() + LENGTH_BYTES + length);
    out.extend_from_slice(undated_head);
    out.extend_from_slice(date.as_bytes());
    out.extend_from_slice(b"content-length: ");
    out.extend_from_slice(itoa::Buffer::new().format(length).as_bytes());
    out.extend_from_slice(b"\r\n\r\n");
    body.iter().for_each(|part| out.extend_from_slice(part));
}

/// What [`head`] gives, but for the date.
pub(crate) fn undated_head(answer: &Response<impl Sized>, closes: bool) -> Vec<u8> {
    let status = answer.status();
    let reason = status.canonical_reason().unwrap_or_default();
    let mut head = format!("HTTP/1.1 {} {reason}\r\n", status.as_str()).into_bytes();
    let headers = answer.headers().iter();
    // What others say of the connection may be older than what is decided now.
    let is_said = |(name, value): &(&HeaderName, &HeaderValue)| {
        *name != CONNECTION || !closes && *value != "close"
    };
    for (name, value) in headers.filter(is_said) {
        for part in [name.as_str().as_bytes(), b": ", value.as_bytes(), b"\r\n"] {
            head.extend_from_slice(part);
        }
    }
    if closes {
        head.extend_from_slice(b"connection: close\r\n");
    }
    head
}

/// The answer to send in place of `bytes`, if they are a bare refusal.
pub(crate) fn substitute(
    bytes: &[u8],
    limits: HeadLimits,
    now_ms: impl FnOnce() -> u64,
) -> Option<Vec<u8>> {
    if bytes.len() > BARE_BYTES_MAX || !bytes.ends_with(b"\r\n\r\n") {
        return None;
    }
    let status = bytes.strip_prefix(START)?.get(..3)?;
    let HeadLimits {
        line_bytes,
        bytes: head_bytes,
        fields,
    } = limits;
    let (status, rejection) = match status {
        b"400" => {
            let detail = "this is no HTTP request: its version, a header, or a character that must be percent-encoded";
            (400, Rejection::new(Code::ParameterInvalid, detail))
        }
        b"414" => {
            let detail =
                format!("the request line is far too long, at most {line_bytes} bytes are allowed");
            let code = Code::UriTooLong;
            (414, Rejection::beyond("request_line", code, detail))
        }
        b"431" => {
            let detail = format!(
                "the request head is far too large, at most {head_bytes} bytes in {fields} fields are allowed"
            );
            let code = Code::HeadersTooLarge;
            (431, Rejection::beyond("head", code, detail))
        }
        _ => return None,
    };
    bytes
        .windows(EMPTY.len())
        .find(|window| window.eq_ignore_ascii_case(EMPTY))?;
    meters::note_limit(&rejection);
    Some(refusal(rejection.code, status, &rejection.detail, now_ms()))
}

/// A whole refusal in bytes, ending its connection.
pub(crate) fn refusal(code: Code, status: u16, detail: &str, now_ms: u64) -> Vec<u8> {
    let body = problem(code, status, detail);
    let reason = hyper::StatusCode::from_u16(status).ok();
    let reason = reason
        .and_then(|status| status.canonical_reason())
        .unwrap_or_default();
    let mut answer = format!(
        "HTTP/1.1 {status} {reason}\r\ncontent-type: application/problem+json\r\n\
         content-length: {}\r\ncache-control: no-store\r\nx-content-type-options: nosniff\r\n\
         connection: close\r\ndate: {}\r\n\r\n",
        body.len(),
        date(now_ms)
    )
    .into_bytes();
    answer.extend_from_slice(&body);
    answer
}

#[cfg(test)]
mod tests {
    use super::*;

    fn substitute(bytes: &[u8], now_ms: impl FnOnce() -> u64) -> Option<Vec<u8>> {
        super::substitute(bytes, HeadLimits::CONTRACT, now_ms)
    }

    #[test]
    fn refusals_name_what_is_allowed() {
        for (status, told) in [
            ("414", "at most 8192 bytes"),
            ("431", "16384 bytes in 64 fields"),
        ] {
            let bare = format!("HTTP/1.1 {status} No\r\ncontent-length: 0\r\n\r\n");
            let ours = substitute(bare.as_bytes(), || 0).expect("a bare refusal");
            let ours = String::from_utf8(ours).expect("text");
            assert!(ours.contains(told), "{ours}");
        }
    }

    #[test]
    fn only_bare_refusals_are_replaced() {
        let bare = b"HTTP/1.1 400 Bad Request\r\ncontent-length: 0\r\ndate: x\r\n\r\n";
        let ours = substitute(bare, || 0).expect("a bare refusal");
        assert!(ours.ends_with(b"}") && substitute(&ours, || 0).is_none());
        let date = b"\r\ndate: Thu, 01 Jan 1970 00:00:00 GMT\r\n";
        assert!(ours.windows(date.len()).any(|part| part == date));
        for other in [
            &b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n"[..],
            b"HTTP/1.1 400 Bad Request\r\ncontent-length: 10\r\n\r\n",
            b"data: HTTP/1.1 400\r\ncontent-length: 0\r\n\r\n",
            b"",
        ] {
            assert!(substitute(other, || 0).is_none());
        }
    }
}
