//! Requests of one browser that wait here. Over HTTP/1.1 a browser has six connections to a host, for all of its pages:
//! when each of them waits for events, nothing else gets through.
//!
//! Invariant: a session counts once, and only while a request of it waits.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use halley_env::Env;
use halley_shard::SessionId;
use hyper::{
    Version,
    header::{HeaderMap, HeaderValue, ORIGIN, REFERER, SET_COOKIE},
    http::request::Parts,
};

use crate::who;

/// It tells a browser from others, and gives no right to anything.
const COOKIE: &str = "BAYEUX_BROWSER";
/// Longest one that is believed; ours have 32 characters.
const COOKIE_MAX: usize = 64;

/// Who waits, by browser.
#[derive(Clone, Debug, Default)]
pub(crate) struct Browsers(Arc<Mutex<Waiting>>);

type Waiting = BTreeMap<String, BTreeMap<SessionId, usize>>;

/// A request that waits.
#[derive(Debug)]
pub(crate) struct Held {
    browsers: Browsers,
    browser: String,
    session: SessionId,
}

impl Browsers {
    fn waiting(&self) -> MutexGuard<'_, Waiting> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Lets a request of `session` wait; `None` where `most` other sessions of its browser do.
    pub(super) fn hold(&self, browser: &str, session: SessionId, most: usize) -> Option<Held> {
        let mut waiting = self.waiting();
        let sessions = waiting.entry(browser.to_owned()).or_default();
        if sessions.len() >= most && !sessions.contains_key(&session) {
            return None;
        }
        *sessions.entry(session).or_default() += 1;
        Some(Held {
            browsers: self.clone(),
            browser: browser.to_owned(),
            session,
        })
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        let mut waiting = self.browsers.waiting();
        let Some(sessions) = waiting.get_mut(&self.browser) else {
            return;
        };
        if let Some(count) = sessions.get_mut(&self.session) {
            *count -= 1;
            if *count == 0 {
                sessions.remove(&self.session);
            }
        }
        if sessions.is_empty() {
            waiting.remove(&self.browser);
        }
    }
}

/// The browser of a request, if its connections are few and it says which one it is.
pub(super) fn browser(parts: &Parts) -> Option<String> {
    let told = who::cookie(parts, COOKIE).filter(|_| parts.version < Version::HTTP_2);
    named(told)
}

/// The same by its `cookies`.
pub(crate) fn browser_of(cookies: &str) -> Option<String> {
    named(who::one_of(cookies, COOKIE))
}

fn named(told: Option<String>) -> Option<String> {
    told.filter(|told| (1..=COOKIE_MAX).contains(&told.len()))
}

/// Gives a browser its name, if it has none, for as long as it is open. Programs of another kind have connections enough,
/// and many clients in one of them may share their cookies.
pub(super) fn name(parts: &Parts, headers: &mut HeaderMap, env: &Env) {
    let is_page = parts.headers.contains_key(ORIGIN) || parts.headers.contains_key(REFERER);
    if !is_page || parts.version >= Version::HTTP_2 || who::cookie(parts, COOKIE).is_some() {
        return;
    }
    let name = u128::from(env.rng.next_u64()) << 64 | u128::from(env.rng.next_u64());
    // Without a path it is that of the request, as the browser sees it: a proxy may serve it elsewhere.
    let cookie = format!("{COOKIE}={name:032x}; HttpOnly; SameSite=Lax");
    let cookie = HeaderValue::from_str(&cookie).expect("ASCII");
    headers.append(SET_COOKIE, cookie);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sessions_beyond_the_bound_do_not_wait() {
        let browsers = Browsers::default();
        let hold = |browser, session| browsers.hold(browser, SessionId([session; 16]), 2);
        let (one, again) = (hold("a", 1), hold("a", 1));
        let two = hold("a", 2);
        assert!(one.is_some() && again.is_some() && two.is_some());
        assert!(hold("a", 3).is_none() && hold("b", 3).is_some());
        drop(one);
        assert!(hold("a", 3).is_none(), "the other request of it waits");
        drop(again);
        assert!(hold("a", 3).is_some());
        drop(two);
        assert!(browsers.waiting().is_empty());
    }
}
