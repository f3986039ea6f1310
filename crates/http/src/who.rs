//! Who asks: where a request comes from, and the token that it shows.
//!
//! Invariant: the first place that has a token counts: `Authorization`, then `token=`, then the cookie. A page that another one
//! could have sent here never counts by its cookie.

use halley_auth::{Caller, TOKEN_INVALID, Who, bearer};
use halley_wire::Code;
use hyper::{
    header::{AUTHORIZATION, COOKIE, HeaderName, HeaderValue},
    http::request::Parts,
};
use percent_encoding::percent_decode_str;

use crate::{front::Front, plain::joined, reject::Reject};

/// Whether a cookie may hold the token.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cookies {
    /// Where the request is of a page of this node, or of one that may use it.
    Count,
    /// Never: every page can have a script loaded.
    Ignored,
}

/// Reads who asks.
pub(crate) fn who(front: &Front, parts: &Parts, cookies: Cookies) -> Result<Who, Reject> {
    let fields = parts.headers.get_all(AUTHORIZATION).iter();
    let in_header = bearer(fields.map(HeaderValue::as_bytes));
    let access = front.access();
    if access.is_open() {
        return match (in_header, in_query(parts)) {
            (Ok(None), Ok(None)) => Ok(Who {
                address: parts.extensions.get().copied().unwrap_or_default(),
                caller: Caller::default(),
            }),
            _ => Err(means_nothing()),
        };
    }
    let in_header = in_header?.map(str::to_owned);
    let shown = in_header.or(in_query(parts)?);
    let shown = match (shown, cookies) {
        (None, Cookies::Count) => access
            .cookie()
            .and_then(|name| in_cookie(front, parts, name)),
        (shown, _) => shown,
    };
    showing(front, parts, cookies, shown.as_deref())
}

/// Who asks by this `token`, or by none, whatever other one the request has.
pub(crate) fn showing(
    front: &Front,
    parts: &Parts,
    cookies: Cookies,
    token: Option<&str>,
) -> Result<Who, Reject> {
    let address = parts.extensions.get().copied().unwrap_or_default();
    let own = cookies == Cookies::Count && front.cors().is_own_page(parts);
    let caller = front.access().caller(token, |name| {
        // Of another page they say who its visitor is, and not that he asks.
        let tells = own || !name.eq_ignore_ascii_case(COOKIE.as_str());
        tells.then(|| field(parts, name)).flatten()
    })?;
    Ok(Who { address, caller })
}

/// Refuses a token where everybody may do everything: whoever shows it must not believe that it protects anything.
pub(crate) fn means_nothing() -> Reject {
    let detail =
        "no `auth` is set on this node, so a token protects nothing here and none is accepted";
    Reject::new(Code::ParameterInvalid, detail)
}

/// Refuses a token that is not good.
pub(crate) fn invalid() -> Reject {
    Reject::new(Code::Unauthenticated, TOKEN_INVALID)
}

fn in_query(parts: &Parts) -> Result<Option<String>, Reject> {
    let pairs = parts.uri.query().unwrap_or_default().split('&');
    let mut tokens = pairs.filter_map(|pair| {
        let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
        let is_token = percent_decode_str(name).eq(b"token".iter().copied());
        is_token.then(|| percent_decode_str(value).decode_utf8())
    });
    match (tokens.next(), tokens.next()) {
        (None, _) => Ok(None),
        (Some(Ok(token)), None) => Ok(Some(token.into_owned())),
        _ => Err(invalid()),
    }
}

/// The token in a cookie, where that says something of whoever sends it: browsers add cookies to whatever any page asks for.
fn in_cookie(front: &Front, parts: &Parts, name: &str) -> Option<String> {
    if !front.cors().is_own_page(parts) {
        return None;
    }
    // One without a value was taken back.
    cookie(parts, name).filter(|token| !token.is_empty())
}

/// What a cookie says, whoever had it sent.
pub(crate) fn cookie(parts: &Parts, name: &str) -> Option<String> {
    let fields = parts.headers.get_all(COOKIE).iter();
    // Other cookies beside it may have any bytes.
    let mut fields = fields.map(|field| String::from_utf8_lossy(field.as_bytes()));
    fields.find_map(|field| one_of(&field, name))
}

/// What one of these `cookies` says.
pub(crate) fn one_of(cookies: &str, name: &str) -> Option<String> {
    cookies.split(';').find_map(|pair| {
        let (found, value) = pair.trim().split_once('=')?;
        (found == name).then(|| value.trim_matches('"').to_owned())
    })
}

/// All fields of a header, for the operator's server.
fn field(parts: &Parts, name: &str) -> Option<String> {
    let name = HeaderName::from_bytes(name.as_bytes()).ok()?;
    if let (&COOKIE, true) = (&name, parts.headers.contains_key(COOKIE)) {
        // HTTP/2 may give each cookie a field of its own (RFC 9113, 8.2.3).
        let fields = parts
            .headers
            .get_all(COOKIE)
            .iter()
            .map(HeaderValue::as_bytes);
        let all = fields.collect::<Vec<_>>().join(&b"; "[..]);
        return Some(String::from_utf8_lossy(&all).into_owned());
    }
    let all = joined(&parts.headers, &name)?;
    Some(String::from_utf8_lossy(&all).into_owned())
}
