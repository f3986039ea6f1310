//! What this node's readers read: windows of the channels that somebody here follows, interest in them,
//! wake-ups, and subscriptions as cursors.
//!
//! Invariant: nobody downstream has a queue. A subscription is a selection and a cursor; a slow one costs its
//! own lag and nothing else.

mod cluster_copy;
mod cohort;
mod copy;
mod delivery;
mod entry;
mod follower;
mod history;
mod hub;
mod interests;
mod limits;
mod live;
mod lookout;
mod part;
mod placing;
mod rhythm;
mod shared_event;
mod sharing;
mod subscription;
mod sweeper;
mod waves;

pub use cohort::{Cohort, Found, Leaver, Numbered, Place, Written};
pub use delivery::{Delivery, EndReason, SubscribeError, SubscribeRequest};
pub use history::{History, HistoryError, HistoryRequest};
pub use hub::{Hub, HubConfig};
pub use lookout::{Lookout, News, Told};
pub use shared_event::SharedEvent;
pub use sharing::Sharer;
pub use subscription::Subscription;

#[cfg(test)]
mod tests;
