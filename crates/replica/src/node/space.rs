//! What a running node does for its disk: it looks at the room, and keeps the logs short.
//!
//! Invariant: proposals stop before the log fails for want of room; nothing is let go of that a damaged snapshot would
//! need, unless room is scarce.

use std::{
    collections::BTreeMap,
    sync::{Arc, atomic::Ordering},
};

use futures_util::future::join_all;
use halley_env::Task;
use halley_log::LogError;
use halley_shard::Command;
use halley_store::GroupId;

use super::{Node, begin::META, copying::Copying, due_snapshots::Turns, held};
use crate::{
    group::{Group, OldFiles},
    limits,
    meta::MetaCommand,
    raft::machine::away,
    room::{Fill, Seen},
    shard::Shard,
};

/// What the groups' logs were asked to let go when they were looked at last.
#[derive(Debug, Default)]
pub(super) struct Asked {
    /// Through which entry each was asked to be purged last.
    upto: BTreeMap<GroupId, u64>,
    /// What each had applied then.
    applied: BTreeMap<GroupId, u64>,
    /// Whose old files were looked after last.
    last: Option<GroupId>,
    copying: Copying,
    snapshots: Turns,
    /// Frees older snapshots, which takes long where they are large.
    removing: Option<Task>,
    /// Whether the disk was short of room for the next snapshots.
    was_short_of_room: bool,
    /// Whether it was that, or full.
    was_scarce: bool,
}

/// When it is a group's turn: behind whoever had the `last` one.
pub(super) fn turn(last: Option<GroupId>, group: GroupId) -> (bool, GroupId) {
    (last >= Some(group), group)
}

impl Node {
    /// Whether proposals may go on.
    ///
    /// # Errors
    /// The disk is full.
    pub(super) fn proposals_may_go_on(&self) -> Result<(), LogError> {
        let Some(scarce) = held(&self.disk_seen).scarce else {
            return Ok(());
        };
        let (value, limit) = scarce.in_use();
        Err(LogError::Overloaded {
            what: "the disk",
            value,
            limit,
        })
    }

    /// The same for the next entry of a `shard`, which is handed over where another replica may have room.
    ///
    /// # Errors
    /// The disk is full, or its commands are to go to the next leader.
    pub(super) async fn has_room_for_entry(&self, shard: &Shard) -> Result<(), LogError> {
        let Err(full) = self.proposals_may_go_on() else {
            return Ok(());
        };
        let (group, term) = (&shard.group, shard.group.told().term);
        // Asking the others takes time, so further tries are left to the looks at the disk.
        let is_first = shard.full_in_term.swap(term, Ordering::AcqRel) != term;
        if is_first && self.relieved.load(Ordering::Acquire) {
            self.hand_group_over(group).await;
        }
        if group.hands_over() || !group.leads() {
            return Err(LogError::NoLeader { shard: shard.id });
        }
        Err(full)
    }

    /// Whether the disk has no room for what some leader sends.
    pub(super) fn refuses_entries(&self) -> bool {
        self.ground.brim.load(Ordering::Acquire)
            || self.groups().iter().any(|group| group.refuses_entries())
    }

    pub(super) async fn look_at_disk(&self) {
        let Some(mut room) = held(&self.room).take() else {
            return;
        };
        let was_full = self.full.load(Ordering::Acquire);
        room.skip(self.steps_of_a_look() - 1);
        // Read before the look, so that nothing that is written meanwhile counts as room.
        let renew = self.ground.intake.renewing();
        let unwritten = self.groups().iter().map(|it| it.unwritten_bytes()).sum();
        let in_files = self.ground.wal.room();
        let looking = move || (room.look(was_full), room);
        let (looked, room) = away(self.env.spawn.as_ref(), looking).await;
        *held(&self.room) = Some(room);
        let seen = match looked {
            Ok(seen) => seen,
            Err(error) => {
                // The log frees what it takes, so the last limit would stop a node that has room.
                renew(u64::MAX);
                held(&self.disk_seen).has_no_quota = false;
                if !was_full {
                    held(&self.disk_seen).free = u64::MAX;
                }
                return self.notice("disk", format!("the disk cannot be looked at: {error}"));
            }
        };
        renew(
            self.room_for_entries(seen, in_files)
                .saturating_sub(unwritten),
        );
        metrics::gauge!("halley_disk_free_bytes").set(seen.free as f64);
        if let Some(inodes) = seen.inodes {
            metrics::gauge!("halley_disk_free_inodes").set(inodes as f64);
        }
        *held(&self.disk_seen) = seen;
        self.full.store(seen.scarce.is_some(), Ordering::Release);
        let brim = seen.fill == Fill::Brim;
        self.ground.brim.store(brim, Ordering::Release);
        metrics::gauge!("halley_replica_disk_full").set(u8::from(seen.scarce.is_some()));
        let Some(scarce) = seen.scarce else {
            if was_full {
                for shard in self.shards() {
                    shard.full_in_term.store(0, Ordering::Release);
                }
                tracing::warn!(
                    free_bytes = seen.free,
                    "there is room on the disk again: proposals may go on"
                );
            }
            self.relieved.store(true, Ordering::Release);
            return self.notice("disk", "");
        };
        if !was_full {
            metrics::counter!("halley_replica_disk_became_full_total").increment(1);
            tracing::warn!("{scarce}: proposals have stopped, and leaderships are handed over");
        }
        // Its figures change all the time.
        self.notice_quietly("disk", format!("{scarce}; proposals have stopped"));
        for group in self.groups().iter().filter(|group| group.leads()) {
            self.hand_group_over(group).await;
        }
        let relieved = self.others_have_room().await;
        self.relieved.store(relieved, Ordering::Release);
    }

    /// Bytes of leaders' entries that fit in what was `seen` and what is unused `in_files` of the log. A part is left for purges,
    /// votes and the unused ends of segments.
    fn room_for_entries(&self, mut seen: Seen, in_files: u64) -> u64 {
        seen.free = seen.free.saturating_sub(self.ground.bookings.bytes());
        let segment = self.config.keeping.segment_bytes.max(1);
        let room = seen.room_for_entries(in_files, segment);
        room.saturating_sub(room.max(segment) / limits::RESERVED_PART_OF_SEGMENT)
    }

    /// Whether another replica may store what this one cannot.
    async fn others_have_room(&self) -> bool {
        let Some(meta) = self.meta() else {
            return false;
        };
        let mut others = meta.group.standing().voters;
        others.remove(&self.me());
        let asked = others.into_iter().map(|other| self.may_lead(other));
        join_all(asked).await.contains(&true)
    }

    /// Bytes of a group's own log after which a snapshot is due: as many as its state has, but not few.
    pub(super) fn snapshot_due(&self, id: GroupId) -> u64 {
        self.snapshot_bytes(id, halley_shard::Shard::estimated_bytes)
    }

    /// The same, unless the disk is full and may have no room for it.
    pub(super) fn snapshot_fits(&self, id: GroupId) -> Option<u64> {
        let events = self.due_by_events(id);
        let full = self.full.load(Ordering::Acquire);
        let free = held(&self.disk_seen).free;
        let needed = self.ground.bookings.bytes().saturating_add(2 * events);
        (!full || needed < free).then(|| self.snapshot_due(id))
    }

    /// The same of one that this node writes. Meta's state is small, and a snapshot that waits for room is measured at each try.
    fn own_snapshot_fits(&self, group: &Group) -> Option<u64> {
        let brim = self.ground.brim.load(Ordering::Acquire);
        match !brim && (group.id() == META || group.snapshot_room.is_awaited()) {
            true => Some(self.snapshot_due(group.id())),
            false => self.snapshot_fits(group.id()),
        }
    }

    /// As [`Node::snapshot_due`], for a full disk. The estimate for keys and sessions is generous, and could keep it from the snapshot
    /// that frees its log.
    fn due_by_events(&self, id: GroupId) -> u64 {
        self.snapshot_bytes(id, |shard| shard.windows().bytes())
    }

    /// A group's state by this `measure`, but not less than the least log that makes a snapshot due.
    fn snapshot_bytes(&self, id: GroupId, measure: fn(&halley_shard::Shard) -> u64) -> u64 {
        let shard = self.shards().iter().find(|shard| shard.group.id() == id);
        let state = shard.map(|shard| shard.source.with(|feed| measure(feed.shard())));
        state.unwrap_or(0).max(self.config.keeping.snapshot_bytes)
    }

    pub(super) async fn keep_logs(&self, asked: &mut Asked) {
        for group in self.groups() {
            group.forget_applied(asked.applied.entry(group.id()).or_default());
        }
        let full = self.full.load(Ordering::Acquire);
        let short_of_room = self.is_short_of_room(asked.was_short_of_room);
        asked.was_short_of_room = short_of_room;
        let scarce = full || short_of_room;
        metrics::gauge!("halley_replica_disk_short_of_room").set(u8::from(scarce));
        // What is given up often ends a shortage before the gauge is read.
        if scarce && !asked.was_scarce {
            metrics::counter!("halley_replica_disk_shortages_total").increment(1);
        }
        asked.was_scarce = scarce;
        let of_all_shards = self.segments_of_all_shards();
        let is_late = |group: &Arc<Group>| {
            let due = self.snapshot_due(group.id());
            group.snapshot_overdue(due) > limits::SNAPSHOT_LATE_BYTES
                || self.outgrows_longer_log(group, of_all_shards)
        };
        // Only behind a snapshot that is whole can the log be cut.
        let late = self.groups().iter().any(is_late);
        let is_urgent = scarce || late || asked.snapshots.hurry;
        self.ground.snapshots.hurry(is_urgent);
        if scarce && asked.removing.as_ref().is_none_or(Task::is_finished) {
            asked.removing = self.remove_useless_snapshots();
        }
        // A purge is itself written to the log.
        if self.ground.brim.load(Ordering::Acquire) && !self.log_may_take(0, 0) {
            return;
        }
        let mut due = Vec::new();
        for group in self.groups() {
            let asked = asked.upto.entry(group.id()).or_default();
            group.purge_behind_snapshot(scarce, asked).await;
            let interval = self.own_snapshot_fits(&group);
            if interval.is_some_and(|interval| group.needs_snapshot(interval)) {
                due.push(group.id());
            }
        }
        // Under a quota nobody knows how many bytes there are for copies.
        let lacks_bytes = (short_of_room && !full) || held(&self.disk_seen).lacks_bytes();
        if !asked.copying.is_under_way() {
            let early = lacks_bytes.then(|| self.early_snapshot(&due)).flatten();
            due.extend(early.map(|group| group.id()));
            // One that found no room may be pausing, and must not hold up copies.
            if early.is_none_or(|group| group.snapshot_room.is_awaited()) {
                // On a full disk, too: leaders go on sending entries, and one old entry keeps every file behind it.
                let going = self.let_old_files_go(full, lacks_bytes, of_all_shards, asked);
                due.extend(going.await);
            }
        }
        self.begin_snapshots(&due, &mut asked.snapshots).await;
    }

    /// Begins to remove the older snapshots to which their logs no longer reach back: no start can use them.
    fn remove_useless_snapshots(&self) -> Option<Task> {
        let (spawn, snapshots) = (Arc::clone(&self.env.spawn), self.ground.snapshots.clone());
        let mut useless = Vec::new();
        for id in self.groups().iter().map(|group| group.id()) {
            let purged = self.ground.wal.state(id).first.saturating_sub(1);
            if snapshots.older(id).is_some_and(|older| older < purged) {
                useless.push((id, purged));
            }
        }
        if useless.is_empty() {
            return None;
        }
        let remove = move || {
            for (id, purged) in useless {
                snapshots.remove_older(id, purged);
            }
        };
        let removing = async move { away(spawn.as_ref(), remove).await };
        Some(self.env.spawn.spawn("snapshot-removal", Box::pin(removing)))
    }

    /// Whether so many `bytes` may be written to the log once `others` have taken so many. They must leave a part of a
    /// segment for purges and votes.
    pub(super) fn log_may_take(&self, bytes: u64, others: u64) -> bool {
        let mut seen = *held(&self.disk_seen);
        seen.free = seen.free.saturating_sub(others);
        let segment = self.config.keeping.segment_bytes.max(1);
        let room = seen.room_for_entries(self.ground.wal.room(), segment);
        bytes + segment / limits::RESERVED_PART_OF_SEGMENT <= room
    }

    /// Segments that a group with a short log may keep where bytes are scarce: as many as long logs keep anyway, or as copies of all short
    /// ones would take twice. Without that they would be copied for ever.
    fn segments_of_a_short_log(&self) -> u64 {
        let (mut kept_anyway, mut copies) = (0, 0);
        for group in self.groups() {
            let state = self.ground.wal.state(group.id());
            match state.bytes <= limits::COPY_FORWARD_BYTES_MAX {
                true => copies += state.copy_bytes(),
                false => kept_anyway = state.segments.max(kept_anyway),
            }
        }
        kept_anyway.max(1 + 2 * copies / self.config.keeping.segment_bytes.max(1))
    }

    /// Has the entries that keep old files of the log copied or purged; the groups that need a snapshot for that.
    async fn let_old_files_go(
        &self,
        full: bool,
        lacks_bytes: bool,
        of_all_shards: u64,
        asked: &mut Asked,
    ) -> Vec<GroupId> {
        let (mut groups, mut to_copy, mut to_snapshot) = (self.groups(), Vec::new(), Vec::new());
        groups.sort_by_key(|group| turn(asked.last, group.id()));
        for group in groups {
            let state = self.ground.wal.state(group.id());
            // Its own log alone may be as long as makes a snapshot due.
            let due = match full {
                true => self.due_by_events(group.id()),
                false => self.snapshot_due(group.id()),
            };
            let is_short = state.bytes <= limits::COPY_FORWARD_BYTES_MAX;
            let most = match is_short {
                true if lacks_bytes => self.segments_of_a_short_log(),
                true => self.segments_for(due),
                false => self.segments_for(due).max(of_all_shards),
            };
            if state.segments <= most {
                asked.copying.forget(group.id());
                continue;
            }
            asked.last = Some(group.id());
            let is_unreadable = asked.copying.is_unreadable(group.id());
            let asked = asked.upto.entry(group.id()).or_default();
            if lacks_bytes && !is_short && group.bytes_freed_by_a_snapshot() <= state.bytes / 2 {
                // A purge frees the rest, and a second snapshot would take the room of another shard's first.
                continue;
            } else if is_short && !is_unreadable {
                if self.log_may_take(state.copy_bytes(), self.ground.bookings.bytes()) {
                    to_copy.push(group.id());
                }
            } else if self.own_snapshot_fits(&group).is_some() {
                match group.let_files_go(asked).await {
                    OldFiles::Going => {}
                    OldFiles::NeedSnapshot => to_snapshot.push(group.id()),
                    OldFiles::NothingNew => self.move_on(&group, asked).await,
                }
            }
            if full || lacks_bytes {
                // What it takes is seen before the next one takes more.
                break;
            }
        }
        asked.copying.begin(to_copy, &self.ground);
        to_snapshot
    }

    /// A group to which nothing happens any more keeps old files: with one entry more it can be snapshotted again. Where
    /// another node leads, that one has what a damaged snapshot would cost here.
    async fn move_on(&self, group: &Group, asked: &mut u64) {
        if !group.leads() {
            return group.purge_all(asked).await;
        }
        let mut shards = self.shards().iter();
        let told = group.told();
        // Nobody waits for the entry; the group is looked at again.
        if let Some(shard) = shards.find(|shard| shard.group.id() == group.id()) {
            shard.packer.push_own(&Command::Tick);
        } else if told.newest == told.applied {
            // Changes are numbered from 1, so this does nothing.
            let nothing = MetaCommand::ChangeDone { number: 0 };
            group.propose(nothing.encode(), drop).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_group_has_its_turn() {
        let mut last = None;
        let mut groups = [0, 1, 2].map(GroupId);
        for expected in [0, 1, 2, 0, 1].map(GroupId) {
            groups.sort_by_key(|group| turn(last, *group));
            assert_eq!(groups[0], expected);
            last = Some(groups[0]);
        }
    }
}
