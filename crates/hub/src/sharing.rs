//! Readers that share one subscription, and are counted one by one.

use halley_log::quotas::Counted;
use halley_shard::ClientAddress;

use crate::{Hub, SubscribeError, SubscribeRequest, Subscription, subscription::Presence};

/// One of them: counts among the readers of this node, and in the quota of its client.
#[derive(Debug)]
pub struct Sharer {
    _presence: Presence,
    _counted: Option<Box<Counted>>,
}

impl Sharer {
    pub(crate) fn new(presence: Presence, counted: Option<Box<Counted>>) -> Self {
        Self {
            _presence: presence,
            _counted: counted,
        }
    }
}

impl Hub {
    /// Opens a subscription that counts as no reader; as [`Hub::subscribe`] otherwise.
    ///
    /// # Errors
    /// [`SubscribeError`]
    pub async fn subscribe_for_many(
        &self,
        request: SubscribeRequest,
    ) -> Result<Subscription, SubscribeError> {
        Ok(self.subscribe(request).await?.uncounted().0)
    }

    /// One more reader of such a subscription.
    ///
    /// # Errors
    /// Its client reads too much.
    pub fn share(&self, client: ClientAddress) -> Result<Sharer, SubscribeError> {
        let counted = self.admit(client)?.map(Box::new);
        Ok(Sharer::new(Presence::new(self.shared()), counted))
    }
}
