//! What an answer of Bayeux says. The readers of a channel mostly get the very same bytes, one after the other: these are
//! understood once, so that readers keep up with the server that they measure.
//!
//! Invariant: an answer is taken for the one before it only where all its bytes are the same.

use std::cell::RefCell;

use serde::Deserialize;
use serde_json::value::RawValue;

use crate::stream::Found;

thread_local! {
    static LATEST: RefCell<Option<Answer>> = const { RefCell::new(None) };
}

/// See the module.
pub(super) struct Answer {
    bytes: Vec<u8>,
    /// The data of each, and whether it is marked as one that may have come before.
    events: Vec<(Box<str>, bool)>,
    /// What it is confirmed by.
    pub(super) ack: Option<u64>,
    pub(super) client: Option<String>,
    pub(super) last: Last,
}

/// The last request that it answers.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Last {
    Handshake,
    Subscribe,
    Other,
}

/// What matters of a message: the answer to one of ours, or an event.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Message<'a> {
    channel: &'a str,
    successful: Option<bool>,
    client_id: Option<&'a str>,
    #[serde(borrow)]
    data: Option<&'a RawValue>,
    #[serde(borrow)]
    ext: Option<Ext<'a>>,
}

#[derive(Deserialize)]
struct Ext<'a> {
    #[serde(borrow)]
    ack: Option<&'a RawValue>,
    #[serde(default)]
    halley: HalleyExt,
}

/// What Halley adds to an event.
#[derive(Default, Deserialize)]
struct HalleyExt {
    #[serde(default)]
    repeat: bool,
}

impl Answer {
    /// What `take` makes of the one in `bytes`; a sentence for people where they are none, or refuse something.
    pub(super) fn with<T>(bytes: &[u8], take: impl FnOnce(&Self) -> T) -> Result<T, String> {
        let told = || format!("the server answered {}", String::from_utf8_lossy(bytes));
        LATEST.with_borrow_mut(|latest| match latest {
            Some(same) if same.bytes == bytes => Ok(take(same)),
            _ => Ok(take(latest.insert(Self::read(bytes).ok_or_else(told)?))),
        })
    }

    /// The data of each of its events.
    pub(super) fn events(&self) -> impl Iterator<Item = Found<'_>> {
        self.events.iter().map(|(data, is_marked)| Found {
            message: data.as_bytes(),
            may_be_repeated: *is_marked,
        })
    }

    fn read(bytes: &[u8]) -> Option<Self> {
        let messages: Vec<Message<'_>> = serde_json::from_str(str::from_utf8(bytes).ok()?).ok()?;
        let (mut events, mut ack, mut client, mut last) = (Vec::new(), None, None, None);
        for message in messages {
            if !message.channel.starts_with("/meta/") {
                let is_marked = message.ext.is_some_and(|ext| ext.halley.repeat);
                events.push((message.data.map_or("", RawValue::get).into(), is_marked));
                continue;
            }
            if message.successful != Some(true) {
                return None;
            }
            let number = message.ext.and_then(|ext| ext.ack?.get().parse().ok());
            (ack, client) = (number.or(ack), client.or(message.client_id));
            last = Some(match message.channel {
                "/meta/handshake" => Last::Handshake,
                "/meta/subscribe" => Last::Subscribe,
                _ => Last::Other,
            });
        }
        Some(Self {
            bytes: bytes.to_vec(),
            events,
            ack,
            client: client.map(str::to_owned),
            last: last?,
        })
    }
}
