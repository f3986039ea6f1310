//! Leaders whose process has ended. A node sees that by its connections, long before it would miss a heartbeat.
//!
//! Invariant: this only has somebody stand for election earlier, and votes decide as ever. Where the leader's machine does not
//! refuse connections, nothing happens.

use std::{
    collections::{BTreeMap, BTreeSet},
    mem,
    sync::{Arc, Mutex, Weak},
};

use bytes::Bytes;
use futures_util::{
    StreamExt as _,
    stream::{BoxStream, FuturesUnordered},
};
use tokio::sync::Notify;

use super::{Node, held};
use crate::{identity::NodeId, limits};

/// Who sends entries here.
#[derive(Debug, Default)]
pub(super) struct Senders {
    state: Mutex<State>,
    ended: Notify,
}

#[derive(Debug, Default)]
struct State {
    /// Streams of each that are open.
    open: BTreeMap<NodeId, usize>,
    /// Whose last one has ended.
    ended: BTreeSet<NodeId>,
}

/// Belongs to one of these streams.
struct Open {
    node: Weak<Node>,
    from: NodeId,
}

impl Drop for Open {
    fn drop(&mut self) {
        let Some(node) = self.node.upgrade() else {
            return;
        };
        let mut state = held(&node.senders.state);
        let open = state.open.entry(self.from).or_default();
        *open = open.saturating_sub(1);
        if *open == 0 {
            state.open.remove(&self.from);
            state.ended.insert(self.from);
            drop(state);
            node.senders.ended.notify_one();
        }
    }
}

impl Node {
    /// `lane`, what this node says to the entries of `from`. Once all such have ended, that one is looked at.
    pub(super) fn watched(
        self: &Arc<Self>,
        from: u64,
        lane: BoxStream<'static, Bytes>,
    ) -> BoxStream<'static, Bytes> {
        let Some(from) = NodeId::new(from) else {
            return lane;
        };
        *held(&self.senders.state).open.entry(from).or_default() += 1;
        let node = Arc::downgrade(self);
        let open = Open { node, from };
        lane.scan(open, |_, said| std::future::ready(Some(said)))
            .boxed()
    }

    /// Has leaders replaced that are gone, for as long as it is polled.
    pub(super) async fn replace_the_gone(self: Arc<Self>) {
        let mut looking = FuturesUnordered::new();
        loop {
            tokio::select! {
                biased;
                () = self.senders.ended.notified() => {
                    let ended = mem::take(&mut held(&self.senders.state).ended);
                    looking.extend(ended.into_iter().map(|node| self.replace_if_gone(node)));
                }
                Some(()) = looking.next() => {}
            }
        }
    }

    async fn replace_if_gone(&self, leader: NodeId) {
        let Some(address) = self.asker.address(leader) else {
            return;
        };
        for look in 0..limits::GONE_LOOKS {
            let mut groups = self.groups();
            groups.retain(|group| group.leader() == Some(leader));
            // Its streams also end when others lead.
            if groups.is_empty() || held(&self.senders.state).open.contains_key(&leader) {
                return;
            }
            if self.asker.peers().is_gone(&address).await {
                let name = self.name_of(leader);
                tracing::info!(name, "the process of a leader has ended");
                let may = || self.is_fit_to_lead().is_ok();
                let replacing = groups.iter().map(|group| group.replace(leader, may));
                futures_util::future::join_all(replacing).await;
                return;
            }
            // Its listener may close a moment later.
            let pause = limits::GONE_PAUSE_MIN * 2_u32.pow(look);
            self.env.clock.sleep(pause).await;
        }
    }
}
