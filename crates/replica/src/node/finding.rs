//! Where the other nodes are: every address that this one knows is asked who is there.
//!
//! Invariant: who cannot be reached, and why, is told to people for as long as it is so.

use std::{collections::BTreeSet, sync::Arc};

use super::{Node, held};
use crate::{
    PeerError,
    formation::{Greeting, Hello},
    identity::NodeId,
    limits,
    question::{Ask, Say},
};

impl Node {
    /// Asks every address who is there, each in a task of its own.
    pub(super) fn greet_all(self: &Arc<Self>, greeting: &Greeting) {
        let mut addresses: BTreeSet<_> = self.config.peers.iter().cloned().collect();
        let members = self.table_addresses().into_iter();
        let members = members.filter(|(node, _)| !self.is_let_go(*node));
        addresses.extend(members.map(|(_, address)| address));
        addresses.remove("");
        held(&self.unreached).retain(|address, _| addresses.contains(address));
        let now = self.env.clock.monotonic();
        addresses.retain(|address| {
            let there = held(&self.whereabouts).get(address).copied();
            !there.is_some_and(|(node, when)| node == self.me() && now < when + limits::OWN_FOR)
        });
        for address in addresses {
            let hello = self.hello(greeting);
            self.spawn("greeting", Arc::clone(self).greet(address, hello));
        }
    }

    /// What this node says of itself when it asks who is there.
    pub(super) fn hello(&self, greeting: &Greeting) -> Hello {
        let voters = self.meta().map(|meta| meta.group.told_voters());
        Hello {
            greeting: greeting.clone(),
            offer: None,
            address: self.config.addresses.peer.clone(),
            voters: voters.unwrap_or_default(),
        }
    }

    /// Takes from a node of its cluster what this one may have missed: where that node is, and who votes.
    pub(super) fn note_hello(&self, hello: &Hello) {
        let Greeting { node, cluster, .. } = hello.greeting;
        if cluster.is_none_or(|cluster| cluster.get() != self.asker.cluster()) {
            return;
        }
        self.contacts.note(node, self.env.clock.monotonic());
        if self.is_heard(node) != Some(true) {
            self.asker.set_address(node, &hello.address);
        }
        let mut newest = held(&self.newest_voters);
        if hello.voters.since > newest.since {
            newest.clone_from(&hello.voters);
        }
    }

    pub(super) async fn greet(self: Arc<Self>, address: String, hello: Hello) {
        let ask = Ask::Greet(hello.encode());
        let within = match self.meta() {
            // It may wait behind entries on a full line.
            Some(_) => limits::HEARD_WITHIN,
            None => limits::GREET_MAX,
        };
        let asked = self.asker.ask_at(&address, 0, 0, ask, within).await;
        let said = match asked {
            Ok(said) => said,
            Err(error) => return self.not_reached(&address, &error),
        };
        held(&self.unreached).remove(&address);
        let Some(Say::Greeting(bytes)) = said.say else {
            return;
        };
        let Ok(greeting) = Greeting::decode(&bytes) else {
            return;
        };
        if greeting.node == self.me() {
            // Its signs of life would wake both ends each second.
            self.asker.peers().let_go(&address);
        }
        let now = self.env.clock.monotonic();
        self.asker.set_address(greeting.node, &address);
        let was_missed =
            self.reach.is_any_alone() && !self.answering_nodes().contains(&greeting.node);
        held(&self.whereabouts).insert(address.clone(), (greeting.node, now));
        if was_missed {
            self.reach.returned.notify_one();
        }
        held(&self.formation).heard(Some(&address), &greeting, now);
    }

    /// Keeps knowing where the others are, also after the cluster is formed.
    pub(super) async fn find(self: Arc<Self>) {
        loop {
            // Publishes are refused until a majority is found again.
            let every = match self.reach.is_any_alone() {
                true => limits::KEEP_EVERY,
                false => limits::FIND_EVERY,
            };
            self.env.clock.next(every).await;
            if self.meta().is_some() {
                self.note_addresses();
                let greeting = held(&self.formation).greeting();
                self.greet_all(&greeting);
            }
        }
    }

    fn table_addresses(&self) -> Vec<(NodeId, String)> {
        let Some(meta) = self.meta() else {
            return Vec::new();
        };
        meta.machine.with(|state| {
            let nodes = state.nodes().iter();
            nodes
                .map(|(node, record)| (*node, record.addresses.peer.clone()))
                .collect()
        })
    }

    /// Takes the addresses of the node table; those of founders came with their greetings.
    pub(super) fn note_addresses(&self) {
        for (node, address) in self.table_addresses() {
            if self.asker.address(node).is_none() && !self.is_let_go(node) {
                self.asker.set_address(node, &address);
            }
        }
    }

    /// Remembers why nobody answers at `address`, and says each reason once until somebody does.
    fn not_reached(&self, address: &str, error: &PeerError) {
        let why = error.to_string();
        let why = why.trim_start_matches("not reached: ").to_owned();
        let mut unreached = held(&self.unreached);
        let reasons = unreached.entry(address.to_owned()).or_default();
        match reasons.iter().position(|reason| *reason == why) {
            Some(place) => drop(reasons.remove(place)),
            None => tracing::info!(address, why, "a replica is not reached"),
        }
        reasons.truncate(limits::REASONS_MAX);
        // The newest is the last.
        reasons.push(why);
    }

    /// Who is not reached, and why, as the end of a sentence; empty when everybody is.
    pub(super) fn obstacles(&self) -> String {
        let unreached = held(&self.unreached);
        let told = unreached.iter();
        let newest = told.filter_map(|(address, reasons)| Some((address, reasons.last()?)));
        newest
            .map(|(address, why)| format!("; {address} is not reached: {why}"))
            .collect()
    }
}
