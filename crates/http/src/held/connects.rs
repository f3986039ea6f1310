//! Requests for events that the clients of sessions send one behind the other: their heads are understood once.
//!
//! Invariant: a head is kept only where nothing in it says who asks, or for whom a proxy does.

use std::{future::ready, ops::Range, sync::Arc};

use halley_auth::{Caller, Who};
use halley_wire::bayeux;

use super::{
    Held, Waiting,
    asked::{Questions, Repeated},
    words::{Blank, Takes, Words},
};
use crate::{
    endpoint::bayeux::{Exchange, arrival, browser_of},
    front::{Front, HeldConnect, Manner},
    heard,
};

/// Fields that say something of whoever asks, or that a body is none of JSON.
const TELLING: [&str; 4] = [
    "authorization",
    "forwarded",
    "x-forwarded-for",
    "content-encoding",
];
const FORM: &[u8] = b"application/x-www-form-urlencoded";

/// The next request, as it came.
pub(super) struct Heard {
    pub(super) browser: Option<String>,
    pub(super) body: Range<usize>,
    pub(super) end: usize,
}

impl Questions<Manner> {
    /// Notes in which words a session's client asked, unless the next request may mean something else by them.
    pub(super) fn note_connect(&self, request: &[u8], connect: &mut HeldConnect, front: &Front) {
        let words = words(request).filter(|_| front.access().knows_by_tokens_alone());
        let asked = words.map(|words| self.note(words, &connect.manner, |_| true));
        if let Some(asked) = &asked {
            connect.manner = Arc::clone(&asked.meaning);
        }
        connect.repeated = asked;
    }
}

impl Repeated<Manner> {
    /// The request that `heard` begins with, if all of it is there and its head is this one.
    pub(super) fn next(&self, heard: &[u8]) -> Option<Heard> {
        let (mut browser, mut length) = (None, None);
        let begin = self.again(heard, |what, text| {
            let text = std::str::from_utf8(text).unwrap_or_default();
            match what {
                Takes::Cookies => browser = browser_of(text),
                Takes::Length => length = Some(text.parse().unwrap_or(usize::MAX)),
                Takes::Cursor => {}
            }
        })?;
        let (body, end) = heard::body(heard, begin, length)?;
        Some(Heard { browser, body, end })
    }
}

impl Held {
    /// Takes up the next request, if a session's client asks for more as it did before.
    pub(super) async fn is_asked_for_more(&mut self) -> bool {
        let Waiting::Told(Some(asked), _) = &self.waiting else {
            return false;
        };
        let (asked, front) = (Arc::clone(asked), Arc::clone(&self.client.front));
        let is_served = self.client.exceeded.is_none()
            && front.admit().is_ok()
            && front.sessions().is_ready().is_ok();
        let Some(next) = asked.next(&self.heard).filter(|_| is_served) else {
            return false;
        };
        let message =
            match bayeux::parse(&self.heard.slice(next.body.clone()), &front.config().limits) {
                Ok(mut messages) if messages.len() == 1 => messages.remove(0),
                _ => return false,
            };
        if !message.waits() {
            return false;
        }
        drop(self.heard.split_to(next.end));
        let who = Who {
            address: self.client.from.into(),
            caller: Caller::default(),
        };
        let exchange = Exchange::new(&front, who.into(), Ok(())).of(next.browser);
        let manner = Arc::clone(&asked.meaning);
        let refused = match exchange.take_up(message, arrival(&front)).await {
            Ok(Ok(connect)) => {
                self.waiting = Waiting::Connect(HeldConnect {
                    manner,
                    repeated: Some(asked),
                    connect,
                });
                return true;
            }
            Ok(Err(refused)) => Ok(refused),
            Err(rejection) => Err(rejection),
        };
        self.waiting = Waiting::Once(Box::pin(ready(manner.told(&front, refused))));
        true
    }
}

/// Those of the head that `request` begins with.
fn words(request: &[u8]) -> Option<Words> {
    let (mut at, mut blanks, mut length) = (0, Vec::new(), None);
    let mut is_chunked = false;
    for line in request.split_inclusive(|byte| *byte == b'\n') {
        let is_first = at == 0;
        at += line.len();
        if line == b"\r\n" {
            break;
        }
        if is_first {
            // What stands behind the path may say anything.
            if line.contains(&b'?') {
                return None;
            }
            continue;
        }
        let colon = line.iter().position(|byte| *byte == b':')?;
        let name = std::str::from_utf8(&line[..colon]).ok()?;
        let value = line[colon + 1..].trim_ascii();
        let is = |other: &str| name.eq_ignore_ascii_case(other);
        let is_form = |value: &[u8]| {
            let begin = value.get(..FORM.len());
            begin.is_some_and(|begin| begin.eq_ignore_ascii_case(FORM))
        };
        if TELLING.into_iter().any(is) || is("content-type") && is_form(value) {
            return None;
        }
        is_chunked |= is("transfer-encoding") && value == b"chunked";
        let takes = match () {
            () if is("content-length") => Takes::Length,
            // CometD's client in Java sends the field where it has none.
            () if is("cookie") && !value.is_empty() => Takes::Cookies,
            () => continue,
        };
        if takes == Takes::Length {
            length = Some(std::str::from_utf8(value).ok()?.parse().ok()?);
        }
        let begin = at - line[colon + 1..].trim_ascii_start().len();
        blanks.push(Blank {
            at: begin..begin + value.len(),
            takes,
        });
    }
    let of = |takes| blanks.iter().filter(|blank| blank.takes == takes).count();
    let is_plain = of(Takes::Length) == usize::from(!is_chunked) && of(Takes::Cookies) <= 1;
    // Behind its body nothing is left.
    let is_whole = heard::body(request, at, length)?.1 == request.len();
    (is_plain && is_whole).then(|| Words::new(&request[..at], blanks))?
}

#[cfg(test)]
mod tests {
    use super::*;

    fn asked(headers: &str) -> String {
        let more = "POST /bayeux/connect HTTP/1.1\r\nhost: h\r\n".to_owned() + headers;
        more + "Content-Length: 12\r\nCookie: a=b; c=d\r\n\r\n[{\"id\":\"7\"}]"
    }

    #[test]
    fn only_cookies_and_lengths_may_differ() {
        let first = asked("");
        let words = words(first.as_bytes()).expect("a plain head");
        let again = |request: &str| {
            let mut filled = Vec::new();
            let take = |_, text: &[u8]| filled.push(String::from_utf8_lossy(text).into_owned());
            let head = words.again(request.as_bytes(), take)?;
            Some((head, filled))
        };
        let head = first.len() - 12;
        let filled =
            |length: &str, cookies: &str| Some(vec![length.to_owned(), cookies.to_owned()]);
        assert_eq!(again(&first), Some(head).zip(filled("12", "a=b; c=d")));
        let other = first.replace("a=b; c=d", "e=f").replace("12", "9");
        assert_eq!(again(&other), Some(head - 6).zip(filled("9", "e=f")));
        for other in [
            first.replace("host: h", "host: i"),
            first.replace("12", "123"),
            first.replace("12", "+2"),
            first.replace("c=d", "c=de"),
            first.replace("c=d", "c=\u{1}"),
            first.replace("/connect", "/connecT"),
        ] {
            assert_eq!(again(&other), None, "{other:?}");
        }
    }

    #[test]
    fn a_head_that_says_who_asks_is_read_each_time() {
        for telling in [
            "Authorization: Bearer x\r\n",
            "X-Forwarded-For: 192.0.2.1\r\n",
            "forwarded: for=192.0.2.1\r\n",
            "content-type: application/x-www-form-urlencoded; charset=utf-8\r\n",
            "content-length: 12\r\n",
            "transfer-encoding: chunked\r\n",
            "cookie: e=f\r\n",
        ] {
            assert!(words(asked(telling).as_bytes()).is_none(), "{telling}");
        }
        let plain = asked("content-type: application/json\r\n");
        assert!(words(plain.as_bytes()).is_some());
        for odd in [
            plain.replace("connect ", "connect?token=x "),
            plain.replace("\r\n", "\n"),
            plain.clone() + "more",
            plain.replace("12", "x"),
            String::new(),
        ] {
            assert!(words(odd.as_bytes()).is_none(), "{odd:?}");
        }
    }
}
