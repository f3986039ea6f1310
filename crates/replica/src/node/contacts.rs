//! Leaderships go to the replica that is in contact with most. Two replicas are in contact when each reaches the other.
//!
//! Raft keeps a leader that reaches a majority. That is not enough: a replica that does not reach the leader cannot publish, and
//! one that the leader does not reach gets no events.
//!
//! Invariant: a leadership is handed only to a replica in contact with a majority, and with more voters than this one. While
//! this one is in contact with all, nobody is asked anything.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex},
    time::Duration,
};

use futures_util::future::join_all;

use super::{Node, begin::META, held};
use crate::{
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
    /// How many looks in a row have found that it has too few.
    too_few: Mutex<u32>,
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
        *held(&self.too_few) >= limits::FEW_CONTACTS_LOOKS
    }

    fn note_look(&self, too_few: bool) {
        let mut looks = held(&self.too_few);
        *looks = if too_few { looks.saturating_add(1) } else { 0 };
    }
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
        let nodes = self.contacts().into_iter().map(NodeId::get).collect();
        Say::Contacts(ContactsForm { nodes })
    }

    /// Hands over what this node leads while another one is in contact with more, for as long as it is polled.
    pub(super) async fn watch_contacts(self: Arc<Self>) {
        loop {
            self.env.clock.next(limits::FIND_EVERY).await;
            let Some(meta) = self.meta() else { continue };
            let voters = meta.machine.with(Meta::voters);
            let own = self.contacts();
            let better = self.better_connected(&voters, &own).await;
            let is_alone = 2 * own.intersection(&voters).count() <= voters.len();
            self.contacts.note_look(better.is_some() || is_alone);
            let Some(better) = better.filter(|_| self.contacts.are_too_few()) else {
                self.notice("contacts", "");
                continue;
            };
            let missed = voters.difference(&own).map(|node| self.name_of(*node));
            let missed = missed.collect::<Vec<_>>().join(", ");
            let why = format!(
                "connections between this node and {missed} fail, in one direction or both: it leaves leading to others"
            );
            self.notice("contacts", why);
            for group in self.groups().iter().filter(|group| group.leads()) {
                let _again = group.transfer(better).await;
            }
        }
    }

    /// Who is in contact with most of `voters`, if those are more than of this node's `own` contacts, and it could lead.
    async fn better_connected(
        &self,
        voters: &BTreeSet<NodeId>,
        own: &BTreeSet<NodeId>,
    ) -> Option<NodeId> {
        if voters.is_subset(own) {
            return None;
        }
        let mut others = self.answering_nodes();
        others.retain(|node| *node != self.me() && voters.contains(node));
        let asked = others.iter().map(async |node| {
            let contacts = self.contacts_of(*node).await?;
            let count = contacts.intersection(voters).count();
            self.could_lead(*node, &contacts).then_some((count, *node))
        });
        let (count, best) = join_all(asked).await.into_iter().flatten().max()?;
        (count > own.intersection(voters).count()).then_some(best)
    }

    /// `None` where `node` does not answer, may not lead, or is of an earlier release.
    async fn contacts_of(&self, node: NodeId) -> Option<BTreeSet<NodeId>> {
        let ask = Ask::Contacts(());
        match self.asker.ask(node, META.0, ask, limits::ASK_MIN).await {
            Ok(Say::Contacts(form)) => form.nodes.into_iter().map(NodeId::new).collect(),
            _ => None,
        }
    }

    /// Whether `node` votes in every group, and its `contacts` are a majority of each.
    fn could_lead(&self, node: NodeId, contacts: &BTreeSet<NodeId>) -> bool {
        self.groups().iter().all(|group| {
            let voters = group.told_voters();
            voters.iter().any(|voter| voter == node)
                && voters.has_majority(|voter| contacts.contains(voter))
        })
    }
}
