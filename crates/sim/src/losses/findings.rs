//! What a node makes of its disk, as it is seen from outside.
//!
//! Invariant: what was not to be seen is not recorded.

use std::{collections::BTreeSet, path::PathBuf, time::Duration};

use halley_checker::history::{Disk as Lost, Finding};
use halley_env::Disk as _;
use tokio::time::Instant;

use super::{FOUND_WITHIN, LOOK_EVERY, Losing};
use crate::lineage::DATA;

const VOTE_LOOK_EVERY: Duration = Duration::from_millis(10);

impl Losing {
    /// Notes the node's own terms: its disk is lost right after. A node that does not answer has none that are known.
    pub(super) async fn loses_its_memory(&self) {
        let status = self.broker.nodes[self.node].status().await;
        let terms = status.map(|status| {
            let groups = status.groups.into_iter();
            groups.map(|group| (group.name, group.term)).collect()
        });
        self.acted.set(false);
        *self.last_terms.borrow_mut() = terms;
    }

    /// Looks whether the node, of which nobody knows another id than `old`, leads in a term that it was never in before
    /// it lost its memory. Only its own word counts: others may hear late of an election in its last moment.
    pub(super) async fn look(&self, old: u64) {
        let Some(last) = self.last_terms.borrow().clone() else {
            return;
        };
        let name = self.name();
        for node in &self.broker.nodes {
            let status = node.status().await;
            let members = status.iter().flat_map(|status| &status.members);
            let mut named = members.filter(|member| member.name == name);
            if named.any(|member| member.id != old) {
                // Whoever takes its place may lead.
                *self.last_terms.borrow_mut() = None;
                return;
            }
        }
        let status = self.broker.nodes[self.node].status().await;
        let led = status
            .iter()
            .flat_map(|status| &status.groups)
            .find(|group| {
                let last = last.get(&group.name);
                group.leader.as_ref() == Some(&name) && last.is_some_and(|last| group.term > *last)
            });
        if let Some(group) = led {
            let (group, term) = (&group.name, group.term);
            let what = format!("{name} leads {group} in term {term} without its memory");
            self.broker.say(&what);
            self.acted.set(true);
        }
    }

    /// What a node made of its disk was not to be seen, and is not recorded.
    pub(super) fn undecided(&self, lost: Lost) {
        let target = format!("n{}: what it makes of its {lost:?} disk", self.node + 1);
        self.broker.struck_by("finding", target, None);
    }

    pub(super) fn reborn(&self, lost: Lost, finding: Finding, acted: bool) {
        let node = self.broker.nodes[self.node].node();
        self.broker.say(&format!(
            "n{}'s disk, {lost:?}: {finding:?}, acted: {acted}",
            self.node + 1
        ));
        self.broker.recorder.reborn(node, lost, finding, acted);
    }

    /// What the node makes of the copy at its next start; `None` while that is open, as when there is nobody to ask.
    pub(super) async fn found_old(&self, id: u64) -> Option<Finding> {
        let node = &self.broker.nodes[self.node];
        let start = node.starts() + 1;
        // A copy that was let vote loses its vote again when it announces itself: one election may lie between.
        let votes = async {
            while !node.votes() {
                tokio::time::sleep(VOTE_LOOK_EVERY).await;
            }
        };
        let finding = tokio::select! {
            biased;
            () = votes => Some(Finding::Unnoticed),
            refused = self.is_refused(id) => refused.then_some(Finding::Refused),
        };
        // A start that another fault ended before its verdict has counted: the copy may pass then (guarantees.md).
        finding.filter(|_| node.starts() == start)
    }

    /// Whether the node says in time that its disk is an old copy.
    async fn is_refused(&self, id: u64) -> bool {
        let deadline = Instant::now() + FOUND_WITHIN;
        let node = &self.broker.nodes[self.node];
        while Instant::now() < deadline {
            self.look(id).await;
            let status = node.status().await;
            let mut notices = status.iter().flat_map(|status| &status.notices);
            if notices.any(|notice| notice.contains("an old copy of the disk")) {
                return true;
            }
            tokio::time::sleep(LOOK_EVERY).await;
        }
        false
    }

    /// What the node has put aside of its disk so far.
    pub(super) fn set_aside(&self) -> BTreeSet<PathBuf> {
        let disk = self.broker.nodes[self.node].disk();
        let names = disk.list(DATA.as_ref()).unwrap_or_default();
        let aside = |name: &PathBuf| name.to_string_lossy().contains("damaged-");
        names.into_iter().filter(aside).collect()
    }

    /// What the node makes of it, which had put so much aside before, and given up so many times; `None` when that is not
    /// to be seen.
    pub(super) async fn found_damage(
        &self,
        id: u64,
        (aside, ends): (BTreeSet<PathBuf>, usize),
    ) -> Option<Finding> {
        let deadline = Instant::now() + FOUND_WITHIN;
        let node = &self.broker.nodes[self.node];
        loop {
            if !self.set_aside().is_subset(&aside) {
                return Some(Finding::New);
            }
            if let Some(status) = node.status().await
                && node.waits_for().is_none()
                && self.voter(&status) == Some(id)
            {
                return Some(Finding::Unnoticed);
            }
            if Instant::now() > deadline {
                let refuses = node.gave_up.borrow().len() > ends && node.process().is_none();
                return refuses.then_some(Finding::Refused);
            }
            tokio::time::sleep(LOOK_EVERY).await;
        }
    }
}
