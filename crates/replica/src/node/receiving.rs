//! Whether the disk has room for a snapshot that a leader begins to send.
//!
//! One that cannot fit would fill the disk, be given up, and come again. It is refused before anything is written.

use std::{collections::BTreeMap, io, sync::Arc, time::Duration};

use bytes::Bytes;
use futures_util::{StreamExt as _, stream, stream::BoxStream};
use halley_store::GroupId;

use super::{Node, held};
use crate::{
    Stream,
    group::Group,
    limits,
    question::LaneHead,
    raft::machine::away,
    room::{Booking, Fill},
};

/// A refusal is shown for so long. By then a leader that still has a snapshot to send has tried again.
const SHOWN_FOR: Duration = limits::SEND_AGAIN_MAX.saturating_mul(5);

/// The last refusal of a group's snapshot.
#[derive(Debug)]
pub(super) struct Refusal {
    at: Duration,
    bytes: u64,
    why: String,
}

impl Refusal {
    fn is_recent(&self, now: Duration) -> bool {
        self.at + SHOWN_FOR > now
    }
}

/// By the name of the group.
pub(super) type Refusals = BTreeMap<String, Refusal>;

impl Node {
    /// As [`Group::snapshot_lane`], if there is room.
    pub(super) fn snapshot_lane(
        self: Arc<Self>,
        group: Arc<Group>,
        head: LaneHead,
        up: Stream,
    ) -> BoxStream<'static, Bytes> {
        let opening = async move {
            match self.book(group.id(), head.snapshot_bytes).await {
                Ok(booking) => {
                    held(&self.refused_snapshots).remove(group.name());
                    group.snapshot_lane(head, up, booking)
                }
                Err(error) => {
                    self.note_no_room(group.name(), head.snapshot_bytes.unwrap_or(0), &error);
                    stream::empty().boxed()
                }
            }
        };
        stream::once(opening).flatten().boxed()
    }

    async fn book(&self, group: GroupId, bytes: Option<u64>) -> io::Result<Booking> {
        let seen = *held(&self.disk_seen);
        // An earlier release does not tell its snapshot's bytes, nor a quota how many it leaves.
        let is_quota = seen.by_quota != Fill::Free;
        if (bytes.is_none() || is_quota) && self.snapshot_fits(group).is_none() {
            return Err(io::Error::other("the disk is full"));
        }
        let (ground, bytes) = (self.ground.clone(), bytes.unwrap_or(0));
        let for_log = ground.segment_bytes.min(bytes);
        let to_leave = seen.brim_bytes.max(for_log);
        let booking = move || {
            let free = ground.snapshots.free_bytes().unwrap_or(u64::MAX);
            ground.bookings.book(bytes, to_leave, free)
        };
        away(self.env.spawn.as_ref(), booking).await
    }

    fn note_no_room(&self, name: &str, bytes: u64, error: &io::Error) {
        let why = format!("the leader's snapshot of {name} waits for room: {error}");
        let at = self.env.clock.monotonic();
        let refusal = Refusal {
            at,
            bytes,
            why: why.clone(),
        };
        let before = held(&self.refused_snapshots).insert(name.to_owned(), refusal);
        if before.is_none_or(|before| !before.is_recent(at)) {
            tracing::warn!("{why}");
        }
    }

    /// Which snapshots are being refused, and why.
    pub(super) fn snapshots_without_room(&self) -> Vec<String> {
        let (now, refusals) = (self.env.clock.monotonic(), held(&self.refused_snapshots));
        let recent = refusals.values().filter(|it| it.is_recent(now));
        recent.map(|it| it.why.clone()).collect()
    }

    /// Bytes of the snapshot that this group's leader is sending, or would if there were room; else 0.
    pub(super) fn bytes_of_leaders_snapshot(&self, group: &Group) -> u64 {
        let (now, refusals) = (self.env.clock.monotonic(), held(&self.refused_snapshots));
        let refused = refusals.get(group.name()).filter(|it| it.is_recent(now));
        let refused = refused.map_or(0, |it| it.bytes);
        refused.max(group.snapshot_room.arriving())
    }
}
