//! Leaderships go to the replica that is in contact with most. Two replicas are in contact when each reaches the other.
//!
//! Raft keeps a leader that reaches a majority. That is not enough: a replica that does not reach the leader cannot publish, and
//! one that the leader does not reach gets no events.
//!
//! Invariant: a leadership is handed only to a replica in contact with a majority, and with more voters than this one. While
//! this one is in contact with all, nobody is asked anything.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use futures_util::future::join_all;

use super::{Node, begin::META, held};
use crate::{
    group::Group,
    identity::NodeId,
    limits,
    meta::Meta,
    question::{Ask, ContactsForm, Say},
};

/// Who reaches this node, and what follows from it.
#[derive(Debug, Default)]
pub(super) struct Contacts {
    /// When each node of the cluster has greeted this one last, on the monotonic clock.
    greeted: Mutex<BTreeMap<NodeId, Duration>>,
    are_too_few: AtomicBool,
}

impl Contacts {
    /// `node` reaches this one `now`.
    pub(super) fn note(&self, node: NodeId, now: Duration) {
        let mut greeted = held(&self.greeted);
        greeted.retain(|_, when| *when + limits::HEARD_WITHIN >= now);
        greeted.insert(node, now);
    }

    /// Whether this node has had too few for long enough to leave leaderships to others.
    pub(super) fn are_too_few(&self) -> bool {
        self.are_too_few.load(Ordering::Acquire)
    }
}

/// What the other voters say of their contacts.
#[derive(Clone, Copy, Debug)]
enum Comparison {
    /// This one has most, more than the node that asked, and could lead.
    Better(NodeId),
    NobodyBetter,
    /// Nobody of those that answered is better, but not all did.
    Unknown,
}

impl Node {
    /// The nodes that have lately both answered and greeted this one, and this one.
    fn contacts(&self) -> BTreeSet<NodeId> {
        let now = self.env.clock.monotonic();
        let mut nodes = self.answering_nodes();
        let me = self.me();
        let greeted = held(&self.contacts.greeted);
        let is_recent = |when: &Duration| *when + limits::HEARD_WITHIN >= now;
        nodes.retain(|node| *node == me || greeted.get(node).is_some_and(is_recent));
        nodes
    }

    /// The answer to [`Ask::Contacts`].
    pub(super) fn say_contacts(&self) -> Say {
        if let Err(why) = self.is_fit_to_lead() {
            return Say::Refused(why);
        }
        if self.shards().is_empty() {
            return Say::Refused("its shards are not open yet".into());
        }
        let nodes = self.contacts().into_iter().map(NodeId::get).collect();
        Say::Contacts(ContactsForm { nodes })
    }

    /// Hands over what this node leads while another one is in contact with more, for as long as it is polled.
    pub(super) async fn watch_contacts(self: Arc<Self>) {
        // Looks in a row that found a better one, and that found no majority in contact.
        let (mut worse, mut alone) = (0_u64, 0_u64);
        loop {
            self.env.clock.next(limits::FIND_EVERY).await;
            let Some(meta) = self.meta() else { continue };
            let voters = meta.machine.with(Meta::voters);
            let own = self.contacts();
            let compared = self.compare_contacts(&voters, &own).await;
            worse = match compared {
                Comparison::Better(_) => worse + 1,
                Comparison::NobodyBetter => 0,
                Comparison::Unknown => worse,
            };
            let has_majority = 2 * own.intersection(&voters).count() > voters.len();
            alone = if has_majority { 0 } else { alone + 1 };
            let too_few = worse.max(alone) >= limits::FEW_CONTACTS_LOOKS;
            self.contacts.are_too_few.store(too_few, Ordering::Release);
            if worse < limits::FEW_CONTACTS_LOOKS {
                self.notice("contacts", "");
            } else if let Comparison::Better(better) = compared {
                self.leave_leading_to(better, &(&voters - &own)).await;
            }
        }
    }

    /// Says that this node has no contact with the `missed`, and hands its groups to `better`.
    async fn leave_leading_to(&self, better: NodeId, missed: &BTreeSet<NodeId>) {
        let mut missed: Vec<_> = missed.iter().map(|node| self.name_of(*node)).collect();
        missed.sort_unstable();
        let missed = missed.join(", ");
        let why = format!(
            "connections between this node and {missed} fail, in one direction or both: it leaves leading to others"
        );
        self.notice("contacts", why);
        for group in self.groups().iter().filter(|group| group.leads()) {
            let _again = self.soon(group.transfer(better)).await;
        }
    }

    /// Whether somebody is in contact with more of `voters` than this node's `own` contacts are.
    async fn compare_contacts(
        &self,
        voters: &BTreeSet<NodeId>,
        own: &BTreeSet<NodeId>,
    ) -> Comparison {
        if voters.is_subset(own) {
            return Comparison::NobodyBetter;
        }
        let (fit, all_answered) = self.ask_for_contacts(voters).await;
        let able = fit
            .iter()
            .filter(|(node, contacts)| self.could_lead(**node, contacts));
        let counts = able.map(|(node, contacts)| (contacts.intersection(voters).count(), *node));
        match counts.max() {
            Some((count, best)) if count > own.intersection(voters).count() => {
                Comparison::Better(best)
            }
            _ if all_answered => Comparison::NobodyBetter,
            _ => Comparison::Unknown,
        }
    }

    /// The voters that could lead every group without this node: each is in contact with a majority that is fit to lead too.
    pub(super) async fn possible_successors(&self) -> BTreeSet<NodeId> {
        let voters = self.meta().map(|meta| meta.machine.with(Meta::voters));
        let (fit, _) = self.ask_for_contacts(&voters.unwrap_or_default()).await;
        let all: BTreeSet<_> = fit.keys().copied().collect();
        let is_able = |node: &NodeId| {
            let contacts = &fit[node] & &all;
            self.groups()
                .iter()
                .all(|group| elects(group, *node, &contacts))
        };
        all.iter().copied().filter(is_able).collect()
    }

    /// The contacts of the other `voters` that are fit to lead, and whether all that were asked have answered.
    async fn ask_for_contacts(
        &self,
        voters: &BTreeSet<NodeId>,
    ) -> (BTreeMap<NodeId, BTreeSet<NodeId>>, bool) {
        let mut others = self.answering_nodes();
        others.retain(|node| *node != self.me() && voters.contains(node));
        let asked = others.iter().map(|node| {
            let ask = Ask::Contacts(());
            self.asker
                .answer_or_refusal(*node, META.0, ask, limits::ASK_MAX)
        });
        let answers = join_all(asked).await;
        let fit = others.iter().zip(&answers).filter_map(|(node, answer)| {
            let Ok(Say::Contacts(form)) = answer else {
                return None;
            };
            let contacts = form.nodes.iter().copied().filter_map(NodeId::new);
            Some((*node, contacts.collect()))
        });
        (fit.collect(), answers.iter().all(Result::is_ok))
    }

    /// Whether its `contacts` could elect `node` in every group. Who answers this node but takes no entries from it would take
    /// none from `node` either: its disk is old or full.
    fn could_lead(&self, node: NodeId, contacts: &BTreeSet<NodeId>) -> bool {
        let there = self.answering_nodes();
        self.groups().iter().all(|group| {
            let deaf = group.deaf().into_iter().filter(|node| there.contains(node));
            elects(group, node, &(contacts - &deaf.collect()))
        })
    }
}

/// Whether `node` votes in `group`, and its `contacts` are a majority there.
fn elects(group: &Group, node: NodeId, contacts: &BTreeSet<NodeId>) -> bool {
    let voters = group.told_voters();
    voters.iter().any(|voter| voter == node)
        && voters.has_majority(|voter| contacts.contains(voter))
}
