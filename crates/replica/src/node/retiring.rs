//! The end of a node that is replaced: how long the others count on it, and how it learns that they no longer do.
//!
//! Invariant: it gives its disk up only once no group needs its vote.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

use futures_util::future::join_all;

use super::{Node, begin::META, held};
use crate::{
    group::Group,
    identity::{Identity, NodeId},
    limits,
    meta::{Change, ChangeKind, MetaRefusal, MetaReply},
    question::{Ask, Say},
    shard::Shard,
};

/// How far the replacement of this node has come.
#[derive(Debug, Default)]
pub(super) struct Retiring {
    /// Another node has said that this one is replaced. Its own node table may never get that entry.
    is_told: AtomicBool,
    /// Another node has its place in a shard.
    has_left: AtomicBool,
}

impl Node {
    fn is_retired(&self, node: NodeId) -> bool {
        let meta = self.meta();
        meta.is_some_and(|meta| meta.machine.with(|state| state.is_retired(node)))
    }

    /// The replacement under way. It may need the vote of any retired node: a newcomer that was replaced in turn is not named in
    /// it, and may vote in a group of which this node knows little yet.
    fn replacement(&self) -> Option<Change> {
        let change = self.meta()?.machine.with(|state| state.change().cloned());
        change.filter(|change| matches!(change.kind, ChangeKind::Replace { .. }))
    }

    /// Whether `node` is retired, and no group needs it any more.
    pub(super) fn is_let_go(&self, node: NodeId) -> bool {
        self.is_retired(node) && self.replacement().is_none()
    }

    /// `reply`, unless it would end a node that was replaced and whose vote may still count in some group: that one is told of the
    /// change, and asks again. The state's own reply must be the same in every release; what is passed on need not be.
    pub(super) fn not_before_its_time(&self, reply: MetaReply) -> MetaReply {
        if let MetaReply::Refused(MetaRefusal::Retired { .. }) = reply
            && let Some(change) = self.replacement()
        {
            return MetaReply::Refused(MetaRefusal::Busy { change });
        }
        reply
    }

    /// Whether another node has the place of this one, or is to have it.
    pub(super) fn is_replaced(&self) -> bool {
        self.retiring.is_told.load(Ordering::Acquire) || self.is_retired(self.me())
    }

    /// This node is replaced, and may still be needed.
    pub(super) fn note_replaced(&self) {
        self.retiring.is_told.store(true, Ordering::Release);
        self.notice(
            "membership",
            "this node was replaced, and goes on until no group needs it",
        );
    }

    /// The leader calls this node retired. One of an earlier release does so from the beginning of the change, but refuses the
    /// other questions of the node that the change names only after its end.
    pub(super) async fn end_if_let_go(&self) {
        let me = self.me();
        let others = self.answering_nodes().into_iter();
        let asked = others.filter(|node| *node != me).map(|node| {
            self.asker
                .answer_or_refusal(node, META.0, Ask::Clock(()), limits::ASK_MAX)
        });
        let said = join_all(asked).await;
        if !said.iter().any(|said| matches!(said, Ok(Say::Refused(_)))) {
            return self.note_replaced();
        }
        let why = MetaRefusal::Retired { node: me }.to_string();
        self.notice("membership", why.clone());
        // Noted on the disk: it is put aside at the next start, which begins a new node.
        let identity = held(&self.identity).clone();
        self.save(Identity {
            retired: true,
            ..identity
        })
        .await;
        (self.ground.fatal)(why);
    }

    /// Nothing new comes to an old copy of a disk, nor of a shard that has another node in the place of this one: readers go on elsewhere.
    /// Nor may they be given anything once this node, out of the cluster's own group, cannot tell which tokens are revoked.
    pub(super) fn let_readers_go(&self) {
        let is_out =
            |group: &Group| !group.leads() && group.silence_of_leaders() > group.patience();
        let cannot_tell = !self.is_current() && self.meta().is_some_and(|meta| is_out(&meta.group));
        let left =
            |shard: &&Arc<Shard>| is_out(&shard.group) || (cannot_tell && !shard.group.leads());
        for shard in self.shards().iter().filter(left) {
            shard.source.close();
            self.retiring.has_left.store(true, Ordering::Release);
            self.moved.notify_waiters();
        }
    }

    /// Whether that has happened.
    pub(crate) fn has_left(&self) -> bool {
        self.retiring.has_left.load(Ordering::Acquire)
    }
}
