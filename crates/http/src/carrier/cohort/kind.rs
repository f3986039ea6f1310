//! What cohorts are made of: readers of one kind, and what is spoken to them.

use std::{fmt, sync::Arc, time::Duration};

use bytes::Bytes;
use halley_hub::{Delivery, Found, Leaver, Numbered, Subscription, Written};

use super::{
    Cohorts, Known,
    ears::{Ear, Ears},
};
use crate::{
    frame::Encoded,
    front::Front,
    meters::{Meters, Transport},
};

/// A kind of readers.
pub(crate) trait Kind: fmt::Debug + Send + Sync + Sized + 'static {
    /// What their frames have in common, beside what they read.
    type Form: Clone + fmt::Debug + Ord + Send + Sync;
    /// A reader that has a task of its own.
    type Alone: Send;
    /// The same in a cohort.
    type Member: Numbered + Send;

    /// All cohorts of this kind.
    fn all(cohorts: &Cohorts) -> &Known<Self>;
    /// Whose reader it is, and what it reads.
    fn parts(alone: &mut Self::Alone) -> (&Arc<Front>, &mut Subscription);
    /// Whether it may join others now; `forced` where all are to.
    fn may_join(alone: &Self::Alone, forced: bool) -> bool;
    /// Whether its token has been revoked.
    fn is_revoked(alone: &mut Self::Alone) -> bool;
    /// The form of its frames.
    fn form(alone: &Self::Alone) -> Self::Form;
    /// What serves readers like it, and when it was told something last.
    fn like(alone: &Self::Alone) -> (Self, Duration);
    /// Since when it waits for its first sign of life, if it does.
    fn new_since(alone: &Self::Alone) -> Option<Duration>;
    /// It, in the care of others, whom `ears` tell what it says.
    fn member(&self, alone: Self::Alone, ears: &Arc<Ears>) -> (Self::Member, Subscription);

    /// Deliveries, as they are written to each.
    fn say(&self, deliveries: &[Delivery]) -> Encoded;
    /// A sign of life, for those that have been told everything up to `cursor`.
    fn sign_of_life(&self, cursor: &str) -> Bytes;
    /// Where they are counted.
    fn counted<'a>(&self, meters: &'a Meters) -> &'a Transport;
    /// Writes to one what it takes at once.
    fn write(&self, member: &mut Self::Member, frame: &[u8]) -> Written;
    /// What has become of one that need not have said anything.
    fn look(&self, member: &mut Self::Member, now: Duration) -> Found;
    /// What one has said, if it is the one whose `ear` was woken.
    fn hear(&self, member: &mut Self::Member, ear: &Arc<Ear>) -> Found;
    /// Gives one a task of its own; it was told something last at `spoke`.
    fn release(&self, front: &Arc<Front>, leaver: Leaver<Self::Member>, spoke: Duration);
}
