//! Rights to publish many events at once.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use futures_util::future::join_all;
use halley_log::BatchItem;
use halley_shard::{ChannelName, Interest};
use halley_wire::{Code, Rejection};

use crate::{access::Access, caller::Caller, grants::Verb, in_time::for_rights};

/// Channels of one batch that the hook is asked for at a time.
const ASKED_TOGETHER: usize = 8;
/// A hook that took so long over those, and left one without an answer, is not asked for the rest. One that answers amiss at once is.
const PATIENCE: Duration = Duration::from_secs(1);
/// For a batch whose rights are waited for to the end.
const LONG_ENOUGH: Duration = Duration::from_hours(24);

impl Access {
    /// Refuses what `caller` may not publish of `batch`. Each channel is asked for once.
    pub async fn allow_batch(&self, caller: &Caller, batch: &mut [BatchItem<Rejection>]) {
        self.allow_batch_within(LONG_ENOUGH, caller, batch).await;
    }

    /// The same for a request that has `time`; what is left of it. Channels that are not allowed in nine tenths of the time are refused
    /// as `overloaded`, so that the others can still be stored.
    pub async fn allow_batch_within(
        &self,
        time: Duration,
        caller: &Caller,
        batch: &mut [BatchItem<Rejection>],
    ) -> Duration {
        if self.is_open() {
            return time;
        }
        let came = self.now();
        let left = || self.left_of(for_rights(time), came);
        let publications = batch
            .iter()
            .filter_map(|item| item.publication.as_ref().ok());
        let channels: BTreeSet<ChannelName> = publications.map(|it| it.channel.clone()).collect();
        let channels: Vec<_> = channels.into_iter().collect();
        let mut refused = BTreeMap::new();
        let mut unanswered = None::<Rejection>;
        for some in channels.chunks(ASKED_TOGETHER) {
            let (began, wait) = (self.now(), left());
            let asked = some.iter().map(async |channel| {
                let wanted = Interest::Channel(channel.clone());
                // A hook that does not answer is not waited for again and again.
                let is_unsettled = || self.is_unsettled(caller, Verb::Publish, &wanted);
                let rejection = match unanswered.clone().filter(|_| is_unsettled()) {
                    None => {
                        let allowed = self.allow(caller, Verb::Publish, &wanted);
                        self.at_most(wait, allowed).await.err()
                    }
                    known => known,
                };
                Some((channel.clone(), rejection?))
            });
            let refusals = join_all(asked).await;
            for (channel, rejection) in refusals.into_iter().flatten() {
                let is_late = || self.now() >= began + PATIENCE || left().is_zero();
                if rejection.code == Code::Overloaded && is_late() {
                    unanswered = Some(rejection.clone());
                }
                refused.insert(channel, rejection);
            }
        }
        for item in batch {
            let channel = item.publication.as_ref().ok().map(|it| &it.channel);
            if let Some(rejection) = channel.and_then(|channel| refused.get(channel)) {
                item.publication = Err(rejection.clone());
            }
        }
        self.left_of(time, came)
    }
}
