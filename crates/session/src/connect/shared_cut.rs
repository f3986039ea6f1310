//! Of many busy shards a cut serves only for a moment, and a node makes few cuts. So answers wait for the next one together, and
//! each is extended up to there.
//!
//! Invariant: what is added is the beginning of what the client's next request would have been given.

use halley_hub::{Delivery, Told};
use halley_log::LogError;
use halley_shard::{Places, Session};

use super::{Answered, Begin, Connecting};
use crate::{
    Refused,
    limits::CUTS_AWAITED_MAX,
    reading::{Place, Reading, Wants, room_after},
    sessions::Record,
};

impl Connecting {
    /// An answer that ends at `place`, or at the next shared cut, with its number.
    pub(super) async fn with_number(
        &self,
        (record, begin): (&Record, &Begin),
        mut answered: Answered,
        mut place: Place,
    ) -> Result<Answered, Refused> {
        let numbers = self.sessions.numbers();
        let mut least = self.least(record, begin, answered.given.iter());
        for _ in 0..CUTS_AWAITED_MAX {
            if !numbers.needs_shared_cut(&place.each, &least, begin.cut) {
                break;
            }
            let cut = numbers.shared_cut(self.sessions.hub(), &place.each, &least, begin.cut);
            let reading = Box::pin(self.read_to_cut(record, &answered.given, &place, cut));
            let Some((more, mut end)) = reading.await? else {
                break;
            };
            if !self.knows(record, &mut end).await? {
                // The session has changed, as when a page subscribes beside its first request. That answer is not worth a cut.
                if answered.given.is_empty() && self.asked.shown == 0 {
                    return Ok(self.nothing());
                }
                break;
            }
            if !more.is_empty() {
                answered.given = Told::Own(answered.given.iter().cloned().chain(more).collect());
            }
            (place, least) = (end, self.least(record, begin, answered.given.iter()));
        }
        answered.number = Some(self.number(&place, &least, begin).await?);
        Ok(answered)
    }

    /// The events from `place` to the `cut` that is to come, and where they end; nothing where they cannot follow what is `given`.
    async fn read_to_cut(
        &self,
        record: &Record,
        given: &[Delivery],
        place: &Place,
        cut: impl Future<Output = Result<Option<Places>, LogError>>,
    ) -> Result<Option<(Vec<Delivery>, Place)>, Refused> {
        let hub = self.sessions.hub();
        let Some(room) = room_after(given, self.asked.budget) else {
            return Ok(None);
        };
        let begin = Begin {
            from: Some(place.as_batch().to),
            ..Begin::default()
        };
        let none = Session::new(self.asked.name.id);
        let session = record.session.as_deref().unwrap_or(&none);
        let (wants, new) = Wants::of(session, &begin, self.kept.shard);
        if place.owes_gaps || !new.is_empty() {
            return Ok(None);
        }
        let mut reading = None;
        if !wants.is_empty() {
            // Before the wait: a reader of a pattern that begins later hears of what others have deleted meanwhile.
            match Reading::begin(hub, self.sessions.cluster()?, wants, self.asked.client).await {
                Ok(begun) => reading = Some(begun),
                Err(_) => return Ok(None),
            }
        }
        // All that this node has now lies before the cut: an answer that cannot take that has no use for it.
        if let Some(reading) = &mut reading
            && !reading.take_within(room).unwrap_or(false)
        {
            return Ok(None);
        }
        let Some(cut) = cut.await? else {
            return Ok(None);
        };
        let mut end = place.clone();
        for (at, cut) in end.each.iter_mut().zip(cut) {
            *at = at.map(|at| at.max(cut));
        }
        let more = reading.map_or(Some(Vec::new()), |reading| reading.up_to(&end, room));
        Ok(more.map(|more| (more, end)))
    }
}
