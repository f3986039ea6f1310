//! Disks that are lost: emptied, brought back from a copy, or damaged; and the way back of their nodes.
//!
//! Invariant: at no time is more than a minority of disks lost, and a disk counts as lost until the node that took its
//! place votes in every group.

mod findings;
mod old;

use std::{
    cell::{Cell, RefCell},
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
    rc::Rc,
    time::Duration,
};

use halley_checker::history::{Disk as Lost, Finding};
use halley_env::{Disk as _, MemoryDisk, Rng as _};
use halley_log::{ClusterStatus, Standing};
use tokio::{task::JoinHandle, time::Instant};

use crate::{
    broker::Broker,
    lineage::{self, DATA},
    node::ROOMY,
    process::Crash,
    seeded::SeededRng,
};

/// A lost disk that is not replaced this long after the storm hangs.
const MENDED_WITHIN: Duration = Duration::from_secs(300);
/// An operator replaces by hand what was not replaced this long after it could have been.
const BY_HAND_AFTER: Duration = Duration::from_secs(20);
/// How often somebody looks who waits for a change of who votes.
const CHANGE_LOOK_EVERY: Duration = Duration::from_millis(20);
/// How often a replica takes the next step of such a change.
const STEP_EVERY: Duration = Duration::from_millis(250);
const LOOK_EVERY: Duration = Duration::from_millis(300);
/// A node has this long to say what it makes of its disk.
const FOUND_WITHIN: Duration = Duration::from_secs(15);

/// Which disks are lost.
#[derive(Debug, Default)]
pub(crate) struct Losses {
    lost: RefCell<BTreeSet<usize>>,
    under_way: RefCell<Vec<JoinHandle<Result<(), String>>>>,
}

impl Losses {
    /// Takes the permission to lose the disk of `node`; `None` when too many are lost.
    fn permit(&self, node: usize, replicas: usize) -> bool {
        let mut lost = self.lost.borrow_mut();
        lost.len() < (replicas - 1) / 2 && lost.insert(node)
    }

    fn give_back(&self, node: usize) {
        self.lost.borrow_mut().remove(&node);
    }

    /// Waits until every lost disk was replaced.
    pub(crate) async fn mended(&self) -> Result<(), String> {
        loop {
            let Some(task) = self.under_way.borrow_mut().pop() else {
                return Ok(());
            };
            task.await.map_err(|error| error.to_string())??;
        }
    }
}

/// How a disk is lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Loss {
    /// An empty one is put in its place.
    Wipe,
    /// An earlier copy of it is put in its place.
    Old,
    /// A bit of it flips while nobody runs on it.
    Flip,
}

/// Begins to lose the disk of replica `node`, as soon as that is permitted while the storm lasts.
pub(crate) fn begin(broker: &Rc<Broker>, node: usize, loss: Loss, seed: u64) {
    let losing = Losing {
        broker: Rc::clone(broker),
        node,
        rng: SeededRng::new(seed),
        last_terms: RefCell::default(),
        acted: Cell::new(false),
    };
    let task = tokio::task::spawn_local(losing.run(loss));
    broker.losses.under_way.borrow_mut().push(task);
}

struct Losing {
    broker: Rc<Broker>,
    node: usize,
    rng: SeededRng,
    /// The terms that it was in when it lost its memory, by group, until somebody else has its name.
    last_terms: RefCell<Option<BTreeMap<String, u64>>>,
    /// It was seen to lead without its memory.
    acted: Cell<bool>,
}

impl Losing {
    async fn run(self, loss: Loss) -> Result<(), String> {
        let Some(old) = self.permission().await else {
            return Ok(());
        };
        match loss {
            Loss::Wipe => self.wipe("wipe").await,
            Loss::Old => {
                if !self.bring_back(old).await {
                    self.broker.losses.give_back(self.node);
                    return Ok(());
                }
                self.wipe("wipe-old").await;
            }
            Loss::Flip => match self.flip(old).await? {
                None => {
                    self.broker.losses.give_back(self.node);
                    return Ok(());
                }
                Some((lost, Some(Finding::Refused))) => {
                    self.reborn(lost, Finding::Refused, false);
                    self.wipe("wipe-flip").await;
                    self.broker.nodes[self.node].suffers(false);
                }
                Some((lost, Some(Finding::New))) => {
                    self.replaced(old).await?;
                    self.reborn(lost, Finding::New, self.acted.get());
                    self.broker.losses.give_back(self.node);
                    return Ok(());
                }
                // What was not noticed yet may be noticed later: the permission is kept.
                Some((lost, Some(Finding::Unnoticed))) => {
                    self.reborn(lost, Finding::Unnoticed, false);
                    return Ok(());
                }
                Some((lost, None)) => {
                    self.undecided(lost);
                    return Ok(());
                }
            },
        }
        self.replaced(old).await?;
        let found = match lineage::id(&self.broker.nodes[self.node].disk()) {
            Some(id) if id == old => Finding::Unnoticed,
            _ => Finding::New,
        };
        let acted = self.acted.get() || found == Finding::Unnoticed;
        self.reborn(Lost::Wiped, found, acted);
        self.broker.losses.give_back(self.node);
        Ok(())
    }

    /// Waits for the permission; the id of the disk that will be lost. `None` when the storm ended before.
    async fn permission(&self) -> Option<u64> {
        let (broker, node) = (&self.broker, self.node);
        // A formation that lost a disk is mended by a person.
        while !broker.formed.get() || !broker.losses.permit(node, broker.nodes.len()) {
            if broker.over.get() {
                return None;
            }
            tokio::time::sleep(LOOK_EVERY).await;
        }
        while !broker.over.get() {
            if let Some(old) = led(broker).await.and_then(|status| self.voter(&status)) {
                return Some(old);
            }
            tokio::time::sleep(LOOK_EVERY).await;
        }
        broker.losses.give_back(node);
        None
    }

    fn name(&self) -> String {
        format!("n{}", self.node + 1)
    }

    /// The id of the voter of this node's name.
    fn voter(&self, status: &ClusterStatus) -> Option<u64> {
        let name = self.name();
        let mut named = status.members.iter();
        let voter =
            named.find(|member| member.name == name && member.standing == Standing::Voter)?;
        Some(voter.id)
    }

    /// An empty disk takes the place of the node's.
    async fn wipe(&self, kind: &'static str) {
        let empty = MemoryDisk::with_capacity(ROOMY);
        let down = self.rng.millis(0, 3_000);
        // Of an old copy the terms are those of the disk whose place it took.
        if kind == "wipe" {
            self.loses_its_memory().await;
        }
        let node = &self.broker.nodes[self.node];
        let files = node.disk().files().len();
        node.swap_disk(empty, down, false);
        let left = node.disk().files().len();
        let proof = (left < files).then(|| format!("{files} files were there, {left} are"));
        self.broker.struck_by(kind, self.name(), proof);
    }

    /// After a clean end every byte that was written is under a checksum, and all before the closing mark is named as
    /// durable: a flip is damage.
    async fn flip(&self, id: u64) -> Result<Option<(Lost, Option<Finding>)>, String> {
        let node = &self.broker.nodes[self.node];
        if !node.stop(self.rng.millis(500, 2_000)).await? {
            return Ok(None);
        }
        let disk = node.disk();
        let Some((path, bit, lost)) = self.chosen(&disk) else {
            return Ok(None);
        };
        let known = (self.set_aside(), node.gave_up.borrow().len());
        let before = lineage::contents(&disk);
        disk.flip_bit(&path, bit)
            .map_err(|error| error.to_string())?;
        let damaged = lineage::lost(&before, &lineage::contents(&disk));
        node.suffers(true);
        node.lineage.damaged();
        let target = format!("{} {} bit {bit}", self.name(), path.display());
        let proof = (damaged == 1).then(|| "one sector is not what it was".to_owned());
        self.broker.struck_by("flip", target, proof);
        let finding = self.found_damage(id, known).await;
        if finding == Some(Finding::New) {
            node.suffers(false);
        }
        Ok(Some((lost, finding)))
    }

    /// A bit of what the node keeps, of any kind of file.
    fn chosen(&self, disk: &MemoryDisk) -> Option<(PathBuf, u64, Lost)> {
        let files = disk.files().into_iter();
        let files: Vec<_> = files
            .filter(|(path, length)| path.starts_with(format!("{DATA}/node")) && *length > 0)
            .collect();
        let kinds: BTreeSet<_> = files.iter().map(|(path, _)| kind(path)).collect();
        let drawn = kinds.iter().nth(self.rng.place(kinds.len().max(1)))?;
        let of_kind: Vec<_> = files
            .iter()
            .filter(|(path, _)| kind(path) == *drawn)
            .collect();
        let (path, length) = of_kind[self.rng.place(of_kind.len())];
        let file = disk.open(path).ok()?;
        let mut bytes = vec![0; usize::try_from(*length).ok()?];
        file.read_at(&mut bytes, 0).ok()?;
        // What was reserved and never written holds nothing.
        let written = bytes.iter().rposition(|byte| *byte != 0)? + 1;
        let bit = self.rng.below(written as u64 * 8);
        // Of two snapshots the newer one is opened. The mark of a clean end holds nothing: without it the log is as
        // whole as one that was not closed.
        let marks = *drawn == "wal" && closing_mark(&bytes).is_some_and(|at| bit / 8 >= at);
        let slack = marks || !["wal", "identity"].contains(drawn);
        let lost = if slack {
            Lost::DamagedSlack
        } else {
            Lost::Damaged
        };
        Some((path.clone(), bit, lost))
    }

    /// Waits until another id votes in the place of `old`; an operator helps where the cluster does not by itself.
    async fn replaced(&self, old: u64) -> Result<(), String> {
        let mut by_hand = self.rng.chance(30).then(Instant::now);
        let mut over = None;
        let mut seen = 0;
        // Strikes at leaders in the middle of the change.
        let mut strikes = self.rng.now_and_then(50, 1, 3);
        while seen < 3 {
            if strikes > 0 {
                strikes -= u64::from(self.strike_change(old).await);
            } else {
                tokio::time::sleep(LOOK_EVERY).await;
            }
            self.look(old).await;
            seen = if self.votes_instead(old).await {
                seen + 1
            } else {
                0
            };
            if !self.broker.over.get() {
                continue;
            }
            let over = *over.get_or_insert_with(Instant::now);
            let help = over + self.broker.plan.replace_after + BY_HAND_AFTER;
            if by_hand.unwrap_or(help) <= Instant::now() && seen == 0 {
                self.replace_by_hand(old).await;
                by_hand = Some(Instant::now() + Duration::from_secs(5));
            }
            if Instant::now() > over + MENDED_WITHIN {
                let status = led(&self.broker).await;
                let notices = status.map(|status| status.notices);
                return Err(format!(
                    "hangs: {} is not replaced: {notices:?}",
                    self.name()
                ));
            }
        }
        Ok(())
    }

    /// Waits a little for a change of who votes; if one is under way, the leader of a group goes in the middle of it.
    async fn strike_change(&self, old: u64) -> bool {
        let deadline = Instant::now() + LOOK_EVERY;
        while Instant::now() < deadline {
            tokio::time::sleep(CHANGE_LOOK_EVERY).await;
            let Some(status) = led(&self.broker).await.filter(changing) else {
                continue;
            };
            // Most strikes are saved for when the vote moves: until then a learner is added.
            let moves_vote = self.voter(&status) != Some(old);
            if !moves_vote && !self.rng.chance(5) {
                continue;
            }
            let group = &status.groups[self.rng.place(status.groups.len())];
            let mut nodes = self.broker.nodes.iter();
            let led = nodes.find(|node| group.leader == Some(format!("{node:?}")));
            let Some(node) = led else { continue };
            let Some(clock) = node.role().map(|role| role.clock) else {
                continue;
            };
            // For a vote the leader's first step is to see whether the new node answers. The next takes two round trips.
            for _ in 0..=u8::from(moves_vote) {
                clock.next(STEP_EVERY).await;
            }
            let takes_ms = 4 * self.broker.plan.peer_delay_ms.max(1);
            tokio::time::sleep(self.rng.millis(0, takes_ms)).await;
            let crash = if self.rng.chance(50) {
                Crash::Killed
            } else {
                Crash::PowerLost
            };
            let proof = node.crash(crash, self.rng.millis(0, 2_000)).proof();
            let proof = proof.map(|proof| format!("{} was changing: {proof}", group.name));
            self.broker.struck_by("change", format!("{node:?}"), proof);
            return true;
        }
        false
    }

    async fn votes_instead(&self, old: u64) -> bool {
        let Some(status) = led(&self.broker).await else {
            return false;
        };
        !changing(&status) && self.voter(&status).is_some_and(|voter| voter != old)
    }

    async fn replace_by_hand(&self, old: u64) {
        let Some(status) = led(&self.broker).await else {
            return;
        };
        let name = self.name();
        let learner = |standing| standing == Standing::Learner;
        let candidates = status.members.iter();
        let candidate = candidates
            .filter(|member| member.name == name && learner(member.standing))
            .max_by_key(|member| member.heard == Some(true));
        if let (Some(candidate), true) = (candidate, self.voter(&status) == Some(old)) {
            let through = self
                .broker
                .nodes
                .iter()
                .filter(|node| node.role().is_some());
            let through: Vec<_> = through.collect();
            let node = through[self.rng.place(through.len().max(1))];
            node.replace(&format!("{old:016x}"), &candidate.id_text())
                .await;
        }
    }
}

/// Whether who votes is being changed.
fn changing(status: &ClusterStatus) -> bool {
    let mut notices = status.notices.iter();
    notices.any(|notice| notice.contains("change"))
}

/// The status of the node that leads the cluster's own group, as far as anybody can tell.
async fn led(broker: &Broker) -> Option<ClusterStatus> {
    for node in &broker.nodes {
        let Some(status) = node.status().await else {
            continue;
        };
        let leader = status.groups.first().and_then(|group| group.leader.clone());
        if leader.as_ref() == Some(&status.answered_by) {
            return Some(status);
        }
    }
    None
}

/// Where the mark of a clean end begins, if the last frame of this segment of the log is one (`wal/frame.rs`).
fn closing_mark(segment: &[u8]) -> Option<u64> {
    let frames = segment.as_chunks::<8>().0.iter();
    let last = frames.rev().position(|chunk| chunk.starts_with(b"HWfr"))?;
    let at = segment.len() - segment.len() % 8 - 8 * (last + 1);
    (segment.get(at + 8) == Some(&4)).then_some(at as u64)
}

/// Identity, log, or the name of the directory that holds it.
fn kind(path: &std::path::Path) -> &str {
    let directory = path.parent().and_then(|directory| directory.file_name());
    match path.extension().and_then(|extension| extension.to_str()) {
        Some("wal") => "wal",
        _ if path.ends_with("identity") => "identity",
        _ => directory.and_then(|name| name.to_str()).unwrap_or_default(),
    }
}
