//! Raft's own fields as protobuf, for the wire and the log: what survives mixed versions.
//!
//! Invariant: decoding what was encoded gives the same; unknown fields are ignored, missing ones refused.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use openraft::{
    EmptyNode, EntryPayload,
    raft::{
        AppendEntriesRequest, AppendError, AppendResult, ConflictHint, TransferLeaderRequest,
        VoteRequest, VoteResponse,
    },
    vote::RaftLeaderId as _,
};

use crate::{malformed::Malformed, meta::Process};

use super::{
    Entry, LeaderId, LogId, Membership, Payload, SnapshotMeta, StoredMembership, Types, Vote,
};

impl From<Malformed> for std::io::Error {
    fn from(error: Malformed) -> Self {
        Self::new(std::io::ErrorKind::InvalidData, error)
    }
}

/// `bytes` as a message.
pub(crate) fn decode<M: prost::Message + Default>(
    what: &'static str,
    bytes: Bytes,
) -> Result<M, Malformed> {
    M::decode(bytes).map_err(|error| Malformed::new(what, error))
}

/// `message` as bytes.
pub(crate) fn encode(message: &impl prost::Message) -> Bytes {
    Bytes::from(message.encode_to_vec())
}

/// Where an entry lies, and who put it there.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct PlaceForm {
    #[prost(uint64, tag = "1")]
    pub(crate) term: u64,
    #[prost(fixed64, tag = "2")]
    pub(crate) leader: u64,
    #[prost(uint64, tag = "3")]
    pub(crate) index: u64,
}

impl From<LogId> for PlaceForm {
    fn from(id: LogId) -> Self {
        Self {
            term: id.leader_id.term,
            leader: id.leader_id.node_id,
            index: id.index,
        }
    }
}

impl From<PlaceForm> for LogId {
    fn from(form: PlaceForm) -> Self {
        Self::new(LeaderId::new(form.term, form.leader), form.index)
    }
}

/// A vote, granted or asked for.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct VoteForm {
    #[prost(uint64, tag = "1")]
    pub(crate) term: u64,
    #[prost(fixed64, tag = "2")]
    pub(crate) node: u64,
    #[prost(bool, tag = "3")]
    pub(crate) committed: bool,
}

impl From<Vote> for VoteForm {
    fn from(vote: Vote) -> Self {
        Self {
            term: vote.leader_id.term,
            node: vote.leader_id.node_id,
            committed: vote.committed,
        }
    }
}

impl From<VoteForm> for Vote {
    fn from(form: VoteForm) -> Self {
        Self {
            leader_id: LeaderId::new(form.term, form.node),
            committed: form.committed,
        }
    }
}

/// Who votes, and who only learns.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct MembershipForm {
    #[prost(message, repeated, tag = "1")]
    configs: Vec<NodesForm>,
    #[prost(fixed64, repeated, tag = "2")]
    nodes: Vec<u64>,
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct NodesForm {
    #[prost(fixed64, repeated, tag = "1")]
    nodes: Vec<u64>,
}

impl From<&Membership> for MembershipForm {
    fn from(membership: &Membership) -> Self {
        let config = |nodes: &BTreeSet<u64>| NodesForm {
            nodes: nodes.iter().copied().collect(),
        };
        Self {
            configs: membership.get_joint_config().iter().map(config).collect(),
            nodes: membership.nodes().map(|(id, _)| *id).collect(),
        }
    }
}

impl From<MembershipForm> for Membership {
    fn from(form: MembershipForm) -> Self {
        let configs = form.configs.into_iter();
        let configs: Vec<BTreeSet<u64>> = configs
            .map(|config| config.nodes.into_iter().collect())
            .collect();
        let nodes = form.nodes.into_iter().map(|id| (id, EmptyNode {}));
        // Learners, which are in no set of voters, are only among the nodes.
        let nodes: BTreeMap<u64, EmptyNode> = nodes.collect();
        Self::new(configs.clone(), nodes).unwrap_or_else(|_| Self::new_with_defaults(configs, []))
    }
}

/// A log entry.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct EntryForm {
    #[prost(message, required, tag = "1")]
    pub(crate) place: PlaceForm,
    #[prost(oneof = "ContentForm", tags = "2, 3")]
    content: Option<ContentForm>,
}

#[derive(Clone, PartialEq, Eq, prost::Oneof)]
enum ContentForm {
    #[prost(bytes = "bytes", tag = "2")]
    Normal(Bytes),
    #[prost(message, tag = "3")]
    Membership(MembershipForm),
}

impl From<&Entry> for EntryForm {
    fn from(entry: &Entry) -> Self {
        Self {
            place: entry.log_id.into(),
            content: match &entry.payload {
                EntryPayload::Blank => None,
                EntryPayload::Normal(payload) => Some(ContentForm::Normal(payload.0.clone())),
                EntryPayload::Membership(membership) => {
                    Some(ContentForm::Membership(membership.into()))
                }
            },
        }
    }
}

impl From<EntryForm> for Entry {
    fn from(form: EntryForm) -> Self {
        let payload = match form.content {
            None => EntryPayload::Blank,
            Some(ContentForm::Normal(bytes)) => EntryPayload::Normal(Payload(bytes)),
            Some(ContentForm::Membership(membership)) => {
                EntryPayload::Membership(membership.into())
            }
        };
        Self {
            log_id: form.place.into(),
            payload,
        }
    }
}

/// Entries for a follower.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct AppendForm {
    #[prost(message, required, tag = "1")]
    vote: VoteForm,
    #[prost(message, optional, tag = "2")]
    prev: Option<PlaceForm>,
    #[prost(message, repeated, tag = "3")]
    entries: Vec<EntryForm>,
    #[prost(message, optional, tag = "4")]
    commit: Option<PlaceForm>,
}

impl From<&AppendEntriesRequest<Types>> for AppendForm {
    fn from(request: &AppendEntriesRequest<Types>) -> Self {
        Self {
            vote: request.vote.into(),
            prev: request.prev_log_id.map(Into::into),
            entries: request.entries.iter().map(Into::into).collect(),
            commit: request.leader_commit.map(Into::into),
        }
    }
}

impl From<AppendForm> for AppendEntriesRequest<Types> {
    fn from(form: AppendForm) -> Self {
        Self {
            vote: form.vote.into(),
            prev_log_id: form.prev.map(Into::into),
            entries: form.entries.into_iter().map(Into::into).collect(),
            leader_commit: form.commit.map(Into::into),
        }
    }
}

/// What became of entries: `matched` (absent: nothing), or why not.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct AppendedForm {
    #[prost(message, optional, tag = "1")]
    matched: Option<PlaceForm>,
    #[prost(message, optional, tag = "2")]
    conflict: Option<PlaceForm>,
    #[prost(message, optional, tag = "3")]
    higher: Option<VoteForm>,
    /// Which process of the follower's says so.
    #[prost(fixed64, tag = "4")]
    pub(crate) process: u64,
    /// Nobody reads there: what is committed may be told together with the next entry.
    #[prost(bool, tag = "5")]
    pub(crate) is_unread: bool,
    /// With a conflict. Where an earlier release leaves it out, the leader bisects its log.
    #[prost(message, optional, tag = "6")]
    log: Option<LogOutlineForm>,
}

/// Some places of a follower's log, the last of them its end. They say where to try next, and acknowledge nothing.
#[derive(Clone, PartialEq, Eq, prost::Message)]
struct LogOutlineForm {
    #[prost(message, repeated, tag = "1")]
    places: Vec<PlaceForm>,
}

impl AppendedForm {
    /// This, said by `process`, which has readers or not.
    pub(crate) fn by(self, process: Process, is_read: bool) -> Self {
        Self {
            process: process.0,
            is_unread: !is_read,
            ..self
        }
    }

    /// Whether the leader must hear this after the answer `before` it. That readers have gone can wait for the next entry: a
    /// publisher at a follower counts as one from each publish to its answer.
    pub(crate) fn is_news_after(&self, before: Option<&Self>) -> bool {
        before.is_none_or(|before| {
            let is_unread = before.is_unread || self.is_unread;
            *self
                != Self {
                    is_unread,
                    ..before.clone()
                }
        })
    }

    /// The place up to which the follower has everything, where it says so.
    pub(crate) fn acknowledged(&self) -> Option<PlaceForm> {
        self.matched
            .filter(|_| self.conflict.is_none() && self.higher.is_none())
    }
}

impl From<AppendResult<Types>> for AppendedForm {
    fn from(appended: AppendResult<Types>) -> Self {
        match appended {
            Ok(matched) => Self {
                matched: matched.map(Into::into),
                ..Self::default()
            },
            Err(AppendError::Conflict { log_id, hint }) => Self {
                conflict: Some(log_id.into()),
                log: hint.map(|hint| LogOutlineForm {
                    places: hint.log_ids.into_iter().map(Into::into).collect(),
                }),
                ..Self::default()
            },
            Err(AppendError::HigherVote(vote)) => Self {
                higher: Some(vote.into()),
                ..Self::default()
            },
        }
    }
}

impl From<AppendedForm> for AppendResult<Types> {
    fn from(form: AppendedForm) -> Self {
        if let Some(vote) = form.higher {
            return Err(AppendError::HigherVote(vote.into()));
        }
        if let Some(conflict) = form.conflict {
            let places = |log: LogOutlineForm| log.places.into_iter().map(Into::into).collect();
            return Err(AppendError::Conflict {
                log_id: conflict.into(),
                hint: form.log.map(places).map(ConflictHint::new),
            });
        }
        Ok(form.matched.map(Into::into))
    }
}

/// Asks for a vote, or whether one would be granted.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct VoteRequestForm {
    #[prost(message, required, tag = "1")]
    pub(crate) vote: VoteForm,
    #[prost(message, optional, tag = "2")]
    pub(crate) last: Option<PlaceForm>,
    /// The leader of the term before has handed over to the candidate.
    #[prost(bool, tag = "3")]
    pub(crate) transfer: bool,
}

impl From<&VoteRequest<Types>> for VoteRequestForm {
    fn from(request: &VoteRequest<Types>) -> Self {
        Self {
            vote: request.vote.into(),
            last: request.last_log_id.map(Into::into),
            transfer: request.leadership_transfer_from.is_some(),
        }
    }
}

impl VoteRequestForm {
    /// The request as a voter takes it whose vote is `own`. Raft overlooks that a leader was heard only if the request names that
    /// leader as the one who hands over. The message names none, so any of an earlier term counts.
    pub(crate) fn for_voter(self, own: Option<Vote>) -> VoteRequest<Types> {
        let mut request = VoteRequest::new(self.vote.into(), self.last.map(Into::into));
        request.leadership_transfer_from =
            own.filter(|own| self.transfer && own.leader_id.term < self.vote.term);
        request
    }
}

/// A vote's answer.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct VotedForm {
    #[prost(message, required, tag = "1")]
    vote: VoteForm,
    #[prost(bool, tag = "2")]
    granted: bool,
    #[prost(message, optional, tag = "3")]
    last: Option<PlaceForm>,
}

impl From<VoteResponse<Types>> for VotedForm {
    fn from(response: VoteResponse<Types>) -> Self {
        Self {
            vote: response.vote.into(),
            granted: response.vote_granted,
            last: response.last_log_id.map(Into::into),
        }
    }
}

impl From<VotedForm> for VoteResponse<Types> {
    fn from(form: VotedForm) -> Self {
        Self {
            vote: form.vote.into(),
            vote_granted: form.granted,
            last_log_id: form.last.map(Into::into),
        }
    }
}

/// Hands leadership over.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct TransferForm {
    #[prost(message, required, tag = "1")]
    from: VoteForm,
    #[prost(fixed64, tag = "2")]
    to: u64,
    #[prost(message, optional, tag = "3")]
    last: Option<PlaceForm>,
}

impl From<&TransferLeaderRequest<Types>> for TransferForm {
    fn from(request: &TransferLeaderRequest<Types>) -> Self {
        Self {
            from: (*request.from_leader()).into(),
            to: *request.to_node_id(),
            last: request.last_log_id().copied().map(Into::into),
        }
    }
}

impl From<TransferForm> for TransferLeaderRequest<Types> {
    fn from(form: TransferForm) -> Self {
        Self::new(form.from.into(), form.to, form.last.map(Into::into))
    }
}

/// What stands before a snapshot's content, on the disk and on the wire.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct SnapshotForm {
    #[prost(message, optional, tag = "1")]
    last: Option<PlaceForm>,
    #[prost(message, optional, tag = "2")]
    membership_at: Option<PlaceForm>,
    #[prost(message, required, tag = "3")]
    membership: MembershipForm,
}

impl From<&SnapshotMeta> for SnapshotForm {
    fn from(meta: &SnapshotMeta) -> Self {
        Self {
            last: meta.last_log_id.map(Into::into),
            membership_at: (*meta.last_membership.log_id()).map(Into::into),
            membership: meta.last_membership.membership().into(),
        }
    }
}

impl From<SnapshotForm> for SnapshotMeta {
    fn from(form: SnapshotForm) -> Self {
        Self {
            last_log_id: form.last.map(Into::into),
            last_membership: StoredMembership::new(
                form.membership_at.map(Into::into),
                form.membership.into(),
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn conflict(log_id: LogId, places: Option<Vec<LogId>>) -> AppendError<Types> {
        let hint = places.map(ConflictHint::new);
        AppendError::Conflict { log_id, hint }
    }

    #[test]
    fn an_empty_log_is_told_from_one_that_the_follower_says_nothing_of() {
        let place = |term, index| LogId::new(LeaderId::new(term, 1), index);
        for places in [None, Some(vec![]), Some(vec![place(0, 0), place(2, 5)])] {
            let answer = Err(conflict(place(3, 7), places));
            let sent = encode(&AppendedForm::from(answer.clone()));
            let form: AppendedForm = decode("answer", sent).unwrap();
            assert!(form.acknowledged().is_none());
            assert_eq!(AppendResult::from(form), answer);
        }
    }

    #[test]
    fn a_hand_over_passes_only_a_leader_of_an_earlier_term() {
        let passes = |transfer, own_term| {
            let (vote, last) = (Vote::new(6, 3).into(), None);
            let form = VoteRequestForm {
                vote,
                last,
                transfer,
            };
            let own = Some(Vote::new_committed(own_term, 2));
            form.for_voter(own).leadership_transfer_from == own
        };
        assert!(passes(true, 5));
        assert!(!passes(true, 6) && !passes(false, 5));
    }

    #[test]
    fn entries_and_readers_who_come_are_news_and_readers_who_go_are_not() {
        let answer = |index, is_read| {
            let matched: AppendResult<Types> = Ok(Some(LogId::new(LeaderId::new(1, 1), index)));
            AppendedForm::from(matched).by(Process(1), is_read)
        };
        for (was_read, is_read) in [(false, false), (false, true), (true, false), (true, true)] {
            let before = answer(7, was_read);
            let have_come = is_read && !was_read;
            assert_eq!(answer(7, is_read).is_news_after(Some(&before)), have_come);
            assert!(answer(8, is_read).is_news_after(Some(&before)));
            assert!(answer(7, is_read).is_news_after(None));
        }
    }
}
