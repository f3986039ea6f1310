//! What handshakes and subscriptions ask for, in the words of the rest of Halley.
//!
//! Invariant: a channel of services is agreed to, and is no part of what is asked for.

use halley_shard::{ChannelName, Interest, Offset};

use super::{Asked, Message, NEWEST, Named, OLDEST};
use crate::{Code, Rejection, limits::Limits, request};

/// Channels between a client and a server: nobody else reads them, and here nobody does.
const SERVICE: &str = "/service/";
/// What a client adds to the connection types of its handshake to have its messages ordered by their ids.
const NUMBERED: &str = "halley-numbered";

/// A channel that is to be read from an earlier place on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Replay {
    /// Which.
    pub channel: ChannelName,
    /// Behind which event; without one, all that is kept.
    pub behind: Option<Offset>,
}

impl Message {
    /// What it subscribes to, or unsubscribes from.
    #[must_use]
    pub fn named(&self) -> Option<&Named> {
        match &self.asked {
            Asked::Subscribe(named) | Asked::Unsubscribe(named) => Some(named),
            _ => None,
        }
    }

    /// Whether it is for a service: that is acknowledged, and not stored.
    #[must_use]
    pub fn is_for_a_service(&self) -> bool {
        self.channel.starts_with(SERVICE)
    }

    /// Whether it is a handshake whose client says that it counts its messages, and repeats each under its number until it has an
    /// answer. Faye's does so, but others have the same handshake and do not. A handshake with `minimumVersion` or the ack
    /// extension is not believed: those are CometD's, which repeats nothing.
    #[must_use]
    pub fn numbers_messages(&self) -> bool {
        let Asked::Handshake {
            types,
            acks: false,
            repeats: true,
            ..
        } = &self.asked
        else {
            return false;
        };
        let mut types = types.iter().flatten();
        types.any(|name| name.trim().eq_ignore_ascii_case(NUMBERED))
    }

    /// Refuses a handshake whose client can come by none of the `known` types.
    ///
    /// # Errors
    /// `parameter_invalid`
    pub fn check_types(&self, known: &[&str]) -> Result<(), Rejection> {
        let Asked::Handshake {
            types: Some(types), ..
        } = &self.asked
        else {
            return Ok(());
        };
        if types.iter().any(|name| known.contains(&name.as_str())) {
            return Ok(());
        }
        let detail = format!(
            "none of the connection types is one of {}",
            known.join(", ")
        );
        Err(Rejection::new(Code::ParameterInvalid, detail))
    }
}

impl Named {
    /// Its channels and patterns; none where it names only those of services.
    ///
    /// # Errors
    /// Those of [`request::interests`].
    pub fn interests(&self, limits: &Limits) -> Result<Vec<Interest>, Rejection> {
        let names = self.names.iter().map(String::as_str);
        let names: Vec<_> = names.filter(|name| !name.starts_with(SERVICE)).collect();
        match names.is_empty() && !self.names.is_empty() {
            true => Ok(Vec::new()),
            false => request::interests(names, limits),
        }
    }

    /// From where on one of them is to be read, if not from now on.
    ///
    /// # Errors
    /// `parameter_invalid`
    pub fn replay(&self, interest: &Interest) -> Result<Option<Replay>, Rejection> {
        let refuse = |detail: &str| Rejection::new(Code::ParameterInvalid, detail);
        let behind = match self.replays.get(interest.as_str()).copied() {
            None | Some(NEWEST) => return Ok(None),
            Some(OLDEST) => None,
            Some(offset) => Some(u64::try_from(offset).map(Offset::new).map_err(|_| {
                refuse("`replay` takes an offset, -1 for new events, or -2 for all that are kept")
            })?),
        };
        let Interest::Channel(channel) = interest.clone() else {
            return Err(refuse("only channels are replayed, no patterns"));
        };
        Ok(Some(Replay { channel, behind }))
    }
}
