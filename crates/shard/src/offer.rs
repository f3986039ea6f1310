//! Publishes as a shard applies them: borrowed from the bytes of their entry, so that nothing is copied but into the event.
//!
//! Invariant: an [`Offer`] is within [`crate::limits`], and its channel is a name.

use crate::{ChannelName, ClientAddress, Content, IdempotencyKey, Publication, Stamp, event::Said};

/// A [`Publication`], borrowed.
#[derive(Debug)]
pub(crate) struct Offer<'a> {
    pub(crate) channel: &'a str,
    /// Scope and key.
    pub(crate) key: Option<(&'a str, &'a str)>,
    pub(crate) event_type: Option<&'a str>,
    pub(crate) id: Option<&'a str>,
    pub(crate) content_type: &'a str,
    pub(crate) headers: Vec<(&'a str, &'a str)>,
    pub(crate) data: &'a [u8],
}

/// What a command that publishes says before its events.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Head {
    /// `None` in [`crate::Command::Publish`].
    pub(crate) client: Option<ClientAddress>,
    pub(crate) stamp: Stamp,
    /// Events of the command.
    pub(crate) count: usize,
}

/// Commands that publish, and follow each other in an entry; for [`crate::Shard::apply_publishes`].
#[derive(Debug, Default)]
pub struct Publishes<'a> {
    pub(crate) heads: Vec<Head>,
    /// Those of all heads, in order.
    pub(crate) offers: Vec<Offer<'a>>,
}

impl<'a> Offer<'a> {
    pub(crate) fn of(publication: &'a Publication) -> Self {
        let Publication {
            channel,
            content,
            key,
        } = publication;
        let headers = content.headers.iter();
        Self {
            channel: channel.as_str(),
            key: key.as_ref().map(|key| (&*key.scope, &*key.key)),
            event_type: content.event_type.as_deref(),
            id: content.id.as_deref(),
            content_type: &content.content_type,
            headers: headers.map(|(name, value)| (&**name, &**value)).collect(),
            data: &content.data,
        }
    }

    /// The same, owned; `data` has its payload.
    pub(crate) fn to_publication(&self, data: bytes::Bytes) -> Publication {
        let owned = |(name, value): &(&str, &str)| ((*name).to_owned(), (*value).to_owned());
        Publication {
            channel: self.name(),
            content: Content {
                event_type: self.event_type.map(str::to_owned),
                content_type: self.content_type.to_owned(),
                id: self.id.map(str::to_owned),
                headers: self.headers.iter().map(owned).collect(),
                data,
            },
            key: self.owned_key(),
        }
    }

    pub(crate) fn name(&self) -> ChannelName {
        ChannelName::of_checked(self.channel)
    }

    fn owned_key(&self) -> Option<IdempotencyKey> {
        self.key.map(|(scope, key)| IdempotencyKey {
            scope: scope.to_owned(),
            key: key.to_owned(),
        })
    }

    pub(crate) fn said(
        &self,
    ) -> Said<'a, impl ExactSizeIterator<Item = (&'a str, &'a str)> + Clone> {
        Said {
            event_type: self.event_type,
            id: self.id,
            content_type: self.content_type,
            headers: self.headers.iter().copied(),
            data: self.data,
        }
    }
}
