//! What a request's head may be: its size, one host; and what is said of one that is odd.

use halley_wire::{Code, Rejection, request::misspelt};
use hyper::{
    Uri, Version,
    header::{COOKIE, HOST, HeaderName, HeaderValue},
    http::request::Parts,
};

use crate::{HeadLimits, meters, reject::Reject};

/// Blanks and version of a request line.
const LINE_SYNTAX_BYTES: usize = " ".len() + " HTTP/1.1".len();
const LINE_END_BYTES: usize = "\r\n".len();
/// Colon, blank and line end of a header.
const HEADER_SYNTAX_BYTES: usize = ": ".len() + "\r\n".len();
/// Semicolon and blank between two cookies.
const COOKIE_SYNTAX_BYTES: usize = "; ".len();

/// Parameters of one request that are told of.
const NOTICES_MAX: usize = 3;
/// Characters that are repeated of each.
const NOTICE_CHARS_MAX: usize = 64;

/// Refuses heads beyond the limits. HTTP/2 heads are measured as if they had come by HTTP/1.1.
pub(crate) fn check_size(parts: &Parts, limits: HeadLimits) -> Result<(), Reject> {
    let line = parts.method.as_str().len() + target_bytes(&parts.uri) + LINE_SYNTAX_BYTES;
    let limit = limits.line_bytes;
    if line > limit {
        let detail = format!("the request line has {line} bytes, at most {limit} are allowed");
        return Err(
            Reject::from(Rejection::beyond("request_line", Code::UriTooLong, detail)).closing(),
        );
    }
    // HTTP/2 may give each cookie a field of its own (RFC 9113, 8.2.3).
    let cookies = parts.headers.get_all(COOKIE).iter().count();
    let split = cookies.saturating_sub(1);
    let (count, limit) = (parts.headers.len() - split, limits.fields);
    if count > limit {
        let detail = format!("{count} header fields, at most {limit} are allowed");
        return Err(Reject::from(Rejection::beyond(
            "head_fields",
            Code::HeadersTooLarge,
            detail,
        ))
        .closing());
    }
    let field = |(name, value): (&HeaderName, &HeaderValue)| {
        name.as_str().len() + value.len() + HEADER_SYNTAX_BYTES
    };
    let bytes = line + LINE_END_BYTES + parts.headers.iter().map(field).sum::<usize>();
    let bytes = bytes - split * (COOKIE.as_str().len() + HEADER_SYNTAX_BYTES - COOKIE_SYNTAX_BYTES);
    let limit = limits.bytes;
    if bytes > limit {
        let detail = format!("the request head has {bytes} bytes, at most {limit} are allowed");
        return Err(
            Reject::from(Rejection::beyond("head", Code::HeadersTooLarge, detail)).closing(),
        );
    }
    Ok(())
}

/// Refuses what names no host or several (RFC 9112, 3.2): whoever forwarded it may have understood another one.
pub(crate) fn check_host(parts: &Parts) -> Result<(), Reject> {
    let mut hosts = parts.headers.get_all(HOST).iter();
    if hosts.any(|host| host.as_bytes().iter().any(u8::is_ascii_whitespace)) {
        let detail = "there is a blank in the Host field";
        return Err(Reject::new(Code::ParameterInvalid, detail).closing());
    }
    let count = parts.headers.get_all(HOST).iter().count();
    if count == 1 || (count == 0 && parts.version != Version::HTTP_11) {
        return Ok(());
    }
    let detail = format!("the request has {count} Host fields, one is needed");
    Err(Reject::new(Code::ParameterInvalid, detail).closing())
}

/// What is said of parameters that nobody knows and that resemble known ones: they count for nothing, and refusing them
/// would break programs that run.
pub(crate) fn notice(uri: &Uri) -> Option<HeaderValue> {
    let query = uri.query()?;
    let told = misspelt(query).take(NOTICES_MAX).map(|(written, meant)| {
        let written: String = written.chars().take(NOTICE_CHARS_MAX).collect();
        format!("unknown parameter \"{written}\" ignored, did you mean \"{meant}\"?")
    });
    let told: Vec<_> = told.collect();
    if told.is_empty() {
        return None;
    }
    meters::note_notice("parameter");
    // As bytes, since a name may be written with more than ASCII.
    HeaderValue::from_bytes(told.join("; ").as_bytes()).ok()
}

fn target_bytes(uri: &Uri) -> usize {
    uri.path_and_query()
        .map_or(1, |target| target.as_str().len())
}
