//! The right to vote, and the announcement of a start.
//!
//! Invariant: a started disk votes only after the others said that they know none newer; a disk that was
//! replaced, or of which a later start is known, does not vote at all, and a start that finds that out is not counted on the disk.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use halley_shard::level;
use halley_store::{GroupId, Snapshots, Wal};
use openraft::EntryPayload;

use super::{Node, begin::META, held};
use crate::{
    admission::{Admission, Known, LogMark, Verdict},
    identity::{Incarnation, NodeId},
    limits,
    meta::{About, Change, ChangeKind, MetaCommand, MetaRefusal, MetaReply},
    question::{Ask, Say, StartForm},
    raft::{Entry, log::GroupLog, machine::described},
    voters::Voters,
};

impl Node {
    /// The places of the newest entries of all groups on this disk. Those of an installed snapshot are acknowledged before the log
    /// says that it goes on behind it.
    ///
    /// # Errors
    /// One cannot be read. Without it the disk would pass for an old copy.
    pub(super) fn log_ends(
        wal: &Wal,
        snapshots: &Snapshots,
    ) -> std::io::Result<BTreeMap<u16, LogMark>> {
        let mut ends = BTreeMap::new();
        for group in 0..=halley_shard::limits::SHARDS_MAX {
            let log = GroupLog::new(wal.clone(), GroupId(group));
            let snapshot = snapshots.newest(GroupId(group));
            let in_snapshot = snapshot.and_then(|file| described(file).ok()?.meta.last_log_id);
            if let Some(last) = log.furthest()?.max(in_snapshot) {
                let (term, index) = (last.leader_id.term, last.index);
                ends.insert(group, LogMark { term, index });
            }
        }
        Ok(ends)
    }

    /// Asks the voters that this disk knows whether they know a newer one; then lets this node vote.
    pub(super) async fn be_admitted(self: Arc<Self>) {
        let incarnation = held(&self.identity).incarnation;
        let clock = Arc::clone(&self.env.clock);
        if incarnation > Incarnation::ZERO.next() {
            let meta = self.meta().expect("admission follows opening");
            let voters = self.voters_to_ask().await;
            let now = clock.monotonic();
            let ends = self.ends.clone();
            let admission = Admission::new(self.me(), incarnation, ends, voters, now);
            let admission = Arc::new(std::sync::Mutex::new(admission));
            loop {
                let now = clock.monotonic();
                let verdict = held(&admission).verdict(now);
                match verdict {
                    Verdict::MayVote => break,
                    // Said where the answer came.
                    Verdict::OldDisk(_) => return,
                    Verdict::Waiting(why) => self.notice("vote", why),
                }
                let voters = meta.group.voters().await;
                let due = {
                    let mut admission = held(&admission);
                    if !voters.is_empty() {
                        admission.follow(voters);
                    }
                    admission.hear_of(held(&self.newest_voters).clone());
                    admission.ask(now)
                };
                for voter in due {
                    let asking = Arc::clone(&self).ask_known(voter, Arc::clone(&admission));
                    self.spawn("admission-question", asking);
                }
                clock.sleep(limits::FORM_EVERY).await;
            }
            self.notice("vote", "");
        }
        self.give_vote();
        self.stand_in_new_groups().await;
    }

    /// The voters that this disk knows. One that knows its cluster and no voter has lost something: it waits for what
    /// the others send it.
    async fn voters_to_ask(&self) -> Voters {
        let meta = self.meta().expect("admission follows opening");
        loop {
            let mut voters = meta.group.voters().await;
            if voters.is_empty() {
                let record = held(&self.identity).formation.clone();
                let founders = record.into_iter().flat_map(|record| record.members);
                voters = Voters::founders(founders.map(|(_, id)| id));
            }
            if !voters.is_empty() {
                return voters;
            }
            self.notice("vote", "this disk knows no voter of its cluster yet");
            self.env.clock.sleep(limits::FORM_EVERY).await;
        }
    }

    async fn ask_known(
        self: Arc<Self>,
        voter: NodeId,
        admission: Arc<std::sync::Mutex<Admission>>,
    ) {
        let start = StartForm {
            incarnation: held(&self.identity).incarnation.get(),
            process: self.asker.process().0,
        };
        let asked = self
            .asker
            .ask(voter, 0, Ask::Known(start), limits::ASK_MAX)
            .await;
        let now = self.env.clock.monotonic();
        let Ok(Say::Known(form)) = asked else {
            return held(&admission).failed(voter, now);
        };
        let last = form.last.iter().map(|known| {
            let mark = LogMark {
                term: known.term,
                index: known.index,
            };
            (u16::try_from(known.group).unwrap_or(u16::MAX), mark)
        });
        let known = Known {
            incarnation: form.incarnation.map(Incarnation::new),
            last: last.collect(),
        };
        held(&admission).answered(voter, &known);
        let Verdict::OldDisk(why) = held(&admission).verdict(now) else {
            return held(&self.disk_age).note_no_objection(voter);
        };
        // Also where the answer is late, and this node votes by now.
        self.note_old();
        self.write_identity().await;
        if self.noticed("vote").as_ref() != Some(&why) {
            tracing::error!("{why}");
            self.notice("vote", why);
        }
    }

    /// Notes the starts that the cluster's own log on this disk tells of, also those that may not be committed.
    pub(super) fn remember_announcements(&self) -> std::io::Result<()> {
        let log = GroupLog::new(self.ground.wal.clone(), META);
        for command in log.kept()?.iter().filter_map(announced) {
            if let MetaCommand::Announce { node, about } | MetaCommand::Join { node, about } =
                command
            {
                self.asker
                    .memory()
                    .started(node, about.incarnation, about.process);
            }
        }
        Ok(())
    }

    /// Has this start written into the node table, and again where this node may not have heard of its replacement.
    pub(super) async fn announce_again(self: Arc<Self>) {
        let clock = Arc::clone(&self.env.clock);
        let meta = self.meta().expect("an announcement follows opening");
        Arc::clone(&self).announce().await;
        let mut said = clock.monotonic();
        while !self.is_replaced() {
            clock.next(limits::TICK_EVERY).await;
            // A learner that was out of reach for long may have been let go, and a voter replaced: they hear of nothing.
            let learns = meta
                .machine
                .with(|state| state.learners().contains(&self.me()));
            let is_due = clock.monotonic() >= said + limits::START_SAID_EVERY;
            if is_due && (learns || self.is_out_of_touch()) {
                said = clock.monotonic();
                self.say_start().await;
            }
        }
        // It is refused for good, and ends, once every group has somebody in its place: its own state may not tell it.
        loop {
            clock.sleep(limits::RETIRE_EVERY).await;
            self.say_start().await;
        }
    }

    /// Whether no leader was heard for long, or none of those that this node leads.
    fn is_out_of_touch(&self) -> bool {
        let meta = self.meta().expect("an announcement follows opening");
        let silence = match meta.group.leads() {
            true => {
                let since = self.reach.sight(META).alone_since;
                since.map_or(Duration::ZERO, |since| {
                    self.env.clock.monotonic().saturating_sub(since)
                })
            }
            false => meta.group.silence_of_leaders(),
        };
        silence >= limits::START_SAID_EVERY
    }

    /// Has this start written into the node table.
    async fn announce(self: Arc<Self>) {
        let meta = self.meta().expect("an announcement follows opening");
        loop {
            let row = meta.machine.with(|state| state.node(self.me()).cloned());
            if row.is_some_and(|row| row.process == self.asker.process()) {
                return self.notice("membership", "");
            }
            self.say_start().await;
            // It would never see its row.
            if self.is_old() || self.is_replaced() {
                return;
            }
            self.env.clock.next(limits::KEEP_EVERY).await;
        }
    }

    async fn say_start(&self) {
        let node = self.me();
        let about = About {
            name: self.config.name.clone(),
            addresses: self.config.addresses.clone(),
            incarnation: held(&self.identity).incarnation,
            process: self.asker.process(),
            level: level::KNOWN,
        };
        let meta = self.meta().expect("an announcement follows opening");
        let is_known = meta.machine.with(|state| state.node(node).is_some());
        let command = if is_known {
            MetaCommand::Announce { node, about }
        } else {
            MetaCommand::Join { node, about }
        };
        let decided = self.propose_meta(&command, limits::ASK_MAX).await;
        let Ok(MetaReply::Refused(refusal)) = decided else {
            return;
        };
        if matches!(refusal, MetaRefusal::OldIncarnation { .. }) && self.note_old() {
            self.write_identity().await;
        }
        match &refusal {
            MetaRefusal::Retired { .. } => self.end_if_let_go().await,
            // No change holds up an announcement but that of a retired node.
            MetaRefusal::Busy { .. } if is_known => self.note_replaced(),
            MetaRefusal::Busy {
                change:
                    Change {
                        kind: ChangeKind::Replace { new, .. },
                        ..
                    },
            } => {
                let way_out = "only an empty node with its name can join and take its place";
                let text = format!("{refusal}; if the disk of {new} is lost, {way_out}");
                self.notice("membership", text);
            }
            _ => self.notice("membership", refusal.to_string()),
        }
    }
}

fn announced(entry: &Entry) -> Option<MetaCommand> {
    match &entry.payload {
        EntryPayload::Normal(payload) => MetaCommand::decode(&payload.0).ok(),
        EntryPayload::Blank | EntryPayload::Membership(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use halley_env::{Disk, InlineSpawn, MemoryDisk};
    use halley_store::WalConfig;
    use openraft::{
        storage::{IOFlushed, RaftLogStorage as _},
        vote::RaftLeaderId as _,
    };

    use super::*;
    use crate::raft::{
        LeaderId, LogId, SnapshotMeta, StoredMembership,
        message::{self, SnapshotForm},
    };

    #[tokio::test]
    async fn a_disk_is_as_far_as_the_snapshot_that_it_has_installed() {
        let disk: Arc<dyn Disk> = MemoryDisk::new();
        let config = WalConfig {
            directory: "/log".into(),
            segment_bytes: 1024 * 1024,
            cache_bytes: 1024,
        };
        let wal = Wal::open(Arc::clone(&disk), &InlineSpawn, config, Box::new(|_| ()));
        let wal = wal.expect("a new log opens");
        let snapshots = Snapshots::open(disk, "/snapshots".into()).expect("a directory");
        let place = |term, index| LogId::new(LeaderId::new(term, 1), index);
        let end = |group| {
            let mark = Node::log_ends(&wal, &snapshots)
                .expect("they are read")
                .remove(&group)?;
            Some((mark.term, mark.index))
        };
        // Group, entries of its log, its snapshot, and its end before and after that is installed.
        for (group, entries, at, before, after) in [
            (0, 6, place(2, 15), Some((1, 5)), (2, 15)),
            (1, 6, place(1, 3), Some((1, 5)), (1, 5)),
            (2, 0, place(1, 3), None, (1, 3)),
        ] {
            let entries = (0..entries).map(|index| Entry {
                log_id: place(1, index),
                payload: EntryPayload::Blank,
            });
            let mut log = GroupLog::new(wal.clone(), GroupId(group));
            let appended = log.append(entries, IOFlushed::noop()).await;
            appended.expect("entries in order");
            let head = SnapshotForm::from(&SnapshotMeta {
                last_log_id: Some(at),
                last_membership: StoredMembership::default(),
            });
            let writer = snapshots.create(GroupId(group), at.index, message::encode(&head));
            let received = writer.expect("begins").finish_beside().expect("ends");
            assert_eq!(end(group), before);
            let installed = snapshots.install(GroupId(group), &received);
            installed.expect("it counts");
            assert_eq!(end(group), Some(after));
        }
    }

    #[tokio::test]
    async fn an_end_that_cannot_be_read_is_not_taken_for_none() {
        let disk = MemoryDisk::new();
        let config = WalConfig {
            directory: "/log".into(),
            segment_bytes: 1024 * 1024,
            cache_bytes: 0,
        };
        let wal = Wal::open(disk.clone(), &InlineSpawn, config, Box::new(|_| ()));
        let wal = wal.expect("a new log opens");
        let snapshots = Snapshots::open(disk.clone(), "/snapshots".into()).expect("a directory");
        let (log, founders) = (
            GroupLog::new(wal.clone(), META),
            [NodeId::new(1).expect("an id")].into(),
        );
        log.begin_with(&founders).await.expect("it begins");
        assert!(Node::log_ends(&wal, &snapshots).is_ok_and(|ends| ends.len() == 1));
        disk.fail_after(0);
        disk.sync_dir("/log".as_ref()).expect_err("it has failed");
        assert!(Node::log_ends(&wal, &snapshots).is_err());
    }
}
