//! Raft as this room uses it: openraft's types made concrete, and its three sides (log, state, network)
//! put over the store, a [`machine::Machine`] and [`crate::Peers`].
//!
//! Invariant: nothing of openraft's leaves this module and [`crate::group`].

pub(crate) mod answered;
pub(crate) mod arriving;
mod flag;
mod heartbeat;
pub(crate) mod lagging;
pub(crate) mod log;
pub(crate) mod machine;
pub(crate) mod message;
pub(crate) mod network;
mod ordered_watch;
mod patience;
mod pauses;
mod replicating;
mod runtime;
mod spare;
mod told;
mod unanswered;
pub(crate) mod unwritten;
pub(crate) mod voting;

use std::fmt;

use bytes::Bytes;
use halley_shard::Reply;
use openraft::{
    AnyError, ChangeMembers, EmptyNode, EntryPayload, RaftTypeConfig,
    impls::{InlineBatch, leader_id_adv},
};

pub(crate) use runtime::Runtime;
pub(crate) use told::Told;

use crate::meta::MetaReply;

pub(crate) type LeaderId = leader_id_adv::LeaderId<u64, u64>;
pub(crate) type LogId = openraft::LogId<LeaderId>;
pub(crate) type Vote = openraft::Vote<LeaderId>;
pub(crate) type Membership = openraft::Membership<u64, EmptyNode>;
pub(crate) type StoredMembership = openraft::StoredMembership<LeaderId, Membership>;
pub(crate) type Content = EntryPayload<Payload, Membership>;
pub(crate) type Entry = openraft::Entry<LeaderId, Content>;
pub(crate) type SnapshotMeta = openraft::SnapshotMeta<LeaderId, Membership>;

/// openraft's types, made concrete.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Types;

impl RaftTypeConfig for Types {
    type D = Payload;
    type R = Answer;
    type NodeId = u64;
    type Node = EmptyNode;
    type Term = u64;
    type LeaderId = LeaderId;
    type Vote = Vote;
    type Membership = Membership;
    type MembershipEdit = ChangeMembers<u64, EmptyNode>;
    type Payload = Content;
    type Entry = Entry;
    type AsyncRuntime = Runtime;
    type Responder<T>
        = Told<T>
    where
        T: Send + 'static;
    type Batch<T>
        = InlineBatch<T>
    where
        T: Send + 'static;
    type ErrorSource = AnyError;
}

/// What an entry carries: bytes of `shard::codec` (an entry of packed commands) or of [`crate::meta`].
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Payload(pub(crate) Bytes);

impl fmt::Debug for Payload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Payload({} bytes)", self.0.len())
    }
}

impl fmt::Display for Payload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", self.0.len())
    }
}

/// What applying an entry answers.
#[derive(Clone, Debug)]
pub(crate) enum Answer {
    /// Blank entries and membership.
    None,
    /// One for each packed command, in order.
    Shard(Vec<Reply>),
    /// Of the cluster's own group.
    Meta(MetaReply),
}
