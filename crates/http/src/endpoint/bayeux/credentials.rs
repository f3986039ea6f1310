//! Who sends the messages of a request, or of a socket.
//!
//! Invariant: where the request's token is not good, nothing is done but by a token that a message shows. A page cannot change
//! the address that it was configured with: the token there ends while its messages have newer ones.

use halley_auth::Who;
use halley_wire::{Code, Rejection, bayeux::Message};
use hyper::http::request::Parts;

use crate::{
    front::Front,
    who::{self, Cookies},
};

/// See the module.
#[derive(Clone, Debug)]
pub(crate) struct Credentials(Result<Who, Box<Unproven>>);

#[derive(Clone, Debug)]
struct Unproven {
    /// What is wrong with the token that was shown.
    rejection: Rejection,
    /// Who asks without it, where another token may take its place.
    otherwise: Option<Who>,
}

impl From<Who> for Credentials {
    fn from(who: Who) -> Self {
        Self(Ok(who))
    }
}

impl Credentials {
    /// Those of a request.
    pub(super) fn read(front: &Front, parts: &Parts, cookies: Cookies) -> Self {
        Self(who::who(front, parts, cookies).map_err(|reject| {
            let rejection = reject.rejection;
            let otherwise = match rejection.code {
                Code::Unauthenticated => who::showing(front, parts, cookies, None).ok(),
                _ => None,
            };
            Box::new(Unproven {
                rejection,
                otherwise,
            })
        }))
    }

    /// Who asks by the request alone, if nothing is wrong with that.
    pub(super) fn proven(&self) -> Option<&Who> {
        self.0.as_ref().ok()
    }

    /// Whether the request's token came when none could be checked.
    pub(super) fn is_unchecked(&self) -> bool {
        matches!(&self.0, Err(unproven) if unproven.rejection.code == Code::Overloaded)
    }

    /// Who sends `message`, before its own token is looked at.
    pub(super) fn of(&self, front: &Front, message: &Message) -> Result<Who, Rejection> {
        let mut who = self.0.clone().or_else(|unproven| {
            let otherwise = unproven.otherwise.filter(|_| message.token.is_some());
            otherwise.ok_or(unproven.rejection)
        })?;
        // A socket may outlast its token.
        if message.token.is_some() && front.access().may_go_on(&who.caller).is_err() {
            who.caller = who.caller.without_token();
        }
        Ok(who)
    }
}
