//! An old copy of a disk is put back.
//!
//! Invariant: only a copy of whose later start every replica knows, which therefore must be noticed.

use std::time::Duration;

use futures_util::future::join_all;
use halley_checker::history::{Disk as Lost, Finding};
use halley_env::Rng as _;
use tokio::time::Instant;

use super::{FOUND_WITHIN, Losing, led};
use crate::{node::ROOMY, process::Crash, publishers, strikes};

/// A start that goes on for this long has been told to the cluster.
const KNOWN_WITHIN: Duration = Duration::from_secs(3);

impl Losing {
    /// A copy of an earlier start of the disk is put back and found out; whether that happened.
    pub(super) async fn bring_back(&self, id: u64) -> bool {
        let node = &self.broker.nodes[self.node];
        let Some(before) = self.incarnation(id).await else {
            return false;
        };
        let copy = node.disk().copy();
        // Whatever fills the disk now is gone by the time that the copy is put back.
        copy.set_capacity(ROOMY);
        if self.rng.chance(50) {
            copy.power_cut(&self.rng);
        }
        // The copy must be of an earlier start, and everybody must know of a later one: any other copy
        // may pass for the disk itself (guarantees.md).
        if !node.stop(self.rng.millis(0, 1_000)).await.unwrap_or(false) {
            return false;
        }
        let deadline = Instant::now() + FOUND_WITHIN;
        let known = loop {
            let starts = node.starts();
            tokio::time::sleep(KNOWN_WITHIN).await;
            let known = self.incarnation(id).await.filter(|now| *now > before);
            if let Some(known) = known
                && self.all_know(id, before + 1).await
                && starts == node.starts()
            {
                break known;
            }
            if Instant::now() > deadline {
                return false;
            }
        };
        let cut = self.cut_off_a_leader().await;
        tokio::time::sleep(self.rng.millis(0, 3_000)).await;
        self.loses_its_memory().await;
        node.swap_disk(copy, self.rng.millis(0, 1_000), true);
        // That leader meets the copy first, which has forgotten that there is another.
        let (to_copy, to_others): (Vec<_>, _) = cut
            .into_iter()
            .partition(|(from, to)| [from, to].contains(&&self.node));
        let apart = self.cut_off_the_copy(&to_copy);
        self.heal(&to_copy);
        let proof = format!("start {known} of it is known, the copy is of start {before}");
        self.broker.struck_by("old", self.name(), Some(proof));
        let mut finding = self.found_old(id).await;
        if !apart.is_empty() {
            tokio::time::sleep(self.rng.millis(1_000, 4_000)).await;
            self.heal(&apart);
        }
        // An operator tries restarts, at times enough to pass the start that is known.
        for _ in 0..self.rng.between(0, known - before + 1) {
            if finding == Some(Finding::Refused) {
                self.restart();
                finding = self.found_old(id).await;
            }
        }
        match finding {
            Some(finding) => {
                let acted = self.acted.get() || finding == Finding::Unnoticed;
                self.reborn(Lost::Old, finding, acted);
            }
            None if self.acted.get() => self.reborn(Lost::Old, Finding::Unnoticed, true),
            None => self.undecided(Lost::Old),
        }
        if !to_others.is_empty() {
            tokio::time::sleep(self.rng.millis(0, 3_000)).await;
            self.heal(&to_others);
        }
        true
    }

    /// Restarts the copy, and as often as not all others, which then forget how long its log was.
    fn restart(&self) {
        let all = self.rng.chance(50);
        for (index, node) in self.broker.nodes.iter().enumerate() {
            if all || index == self.node {
                let crashed = node.crash(Crash::PowerLost, self.rng.millis(0, 1_000));
                self.broker
                    .struck_by("power", format!("{node:?}"), crashed.proof());
            }
        }
    }

    /// Mostly, another replica that leads a group reaches no majority from now on; the ways that were cut.
    async fn cut_off_a_leader(&self) -> Vec<(usize, usize)> {
        let leader = strikes::leader(&self.broker, &self.rng, self.node).await;
        let Some(led) = leader.filter(|led| *led != self.node && self.rng.chance(70)) else {
            return Vec::new();
        };
        self.broker
            .say(&format!("n{} leads and is cut off", led + 1));
        // Of five, one stays with it: with the copy they would be a majority.
        let count = self.broker.nodes.len();
        let others = (0..count).filter(|it| ![led, self.node].contains(it));
        let side: Vec<_> = others
            .take(count.saturating_sub(3) / 2)
            .chain([led])
            .collect();
        let ways = strikes::ways(&self.broker, |from, to| {
            side.contains(&from) != side.contains(&to)
        });
        for (from, to) in &ways {
            self.broker.net.cut(*from, *to);
        }
        // Entries that nobody else has, which it could commit with the copy.
        let channels =
            [(); 3].map(|()| publishers::channel(self.rng.below(self.broker.plan.channels)));
        let publish = |channel| publishers::for_fault(&self.broker, led, channel);
        join_all(channels.iter().map(publish)).await;
        ways
    }

    /// Where there are ways to a former leader's side, cuts all others of the copy: by these it would hear of the later term.
    fn cut_off_the_copy(&self, to_leader: &[(usize, usize)]) -> Vec<(usize, usize)> {
        if to_leader.is_empty() {
            return Vec::new();
        }
        let ways = strikes::ways(&self.broker, |from, to| {
            [from, to].contains(&self.node) && !to_leader.contains(&(from, to))
        });
        for (from, to) in &ways {
            self.broker.net.cut(*from, *to);
        }
        ways
    }

    fn heal(&self, ways: &[(usize, usize)]) {
        for (from, to) in ways {
            self.broker.net.heal(*from, *to);
        }
    }

    /// Whether every replica has this start of the disk in its table, or a later one.
    async fn all_know(&self, id: u64, start: u64) -> bool {
        for node in &self.broker.nodes {
            let status = node.status().await;
            let mut members = status.iter().flat_map(|status| &status.members);
            if !members.any(|member| member.id == id && member.incarnation >= start) {
                return false;
            }
        }
        true
    }

    /// The newest start of the disk that the leader of the cluster's own group has in its table.
    async fn incarnation(&self, id: u64) -> Option<u64> {
        let status = led(&self.broker).await?;
        let mut members = status.members.iter();
        Some(members.find(|member| member.id == id)?.incarnation)
    }
}
