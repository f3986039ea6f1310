//! Who leads a group, as this node has heard: from its Raft, and a moment earlier from a new leader's appends. Raft names a new
//! leader only once this node has synced its vote.
//!
//! Invariant: of the two, the higher vote counts. This says whom to ask, never who decides.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use tokio::sync::Notify;

use crate::{identity::NodeId, limits, raft::Vote};

/// Of one group.
#[derive(Debug)]
pub(super) struct Leadership {
    me: NodeId,
    heard: Mutex<Heard>,
    changed: Notify,
}

/// What is known at one moment. Times are of the monotonic clock.
#[derive(Debug, Default)]
pub(super) struct Heard {
    /// Whom Raft names.
    pub(super) leader: Option<NodeId>,
    pub(super) voters: Arc<[NodeId]>,
    /// Raft's vote.
    vote: Option<Vote>,
    /// That of an append, while it is higher.
    higher: Option<Vote>,
    /// The last term in which each voter was heard to lead.
    terms_led: BTreeMap<NodeId, u64>,
    /// When the last append came, of whichever leader.
    pub(super) appended_at: Duration,
    /// Since when this node leads.
    pub(super) led_since: Option<Duration>,
    /// When it last ceased to.
    pub(super) led_until: Option<Duration>,
    /// Since when it hands over. Raft then takes no entries for the rest of the term.
    pub(super) hands_over_since: Option<Duration>,
    /// To whom.
    pub(super) successor: Option<NodeId>,
}

impl Heard {
    /// Whom Raft names, or is about to.
    pub(super) fn likely_leader(&self) -> Option<NodeId> {
        self.higher
            .map_or(self.leader, |vote| NodeId::new(vote.leader_id.node_id))
    }

    /// Whether `node` has led in a term after this one, however briefly; nothing while nobody has.
    pub(super) fn has_led_after(&self, node: NodeId, term: u64) -> Option<bool> {
        let is_later = |led: &u64| *led > term;
        let has_winner = self.terms_led.values().any(is_later);
        has_winner.then(|| self.terms_led.get(&node).is_some_and(is_later))
    }

    fn note_winner(&mut self, vote: Vote) {
        if let Some(winner) = NodeId::new(vote.leader_id.node_id).filter(|_| vote.committed) {
            self.terms_led.retain(|node, _| self.voters.contains(node));
            let led = self.terms_led.entry(winner).or_default();
            *led = vote.leader_id.term.max(*led);
        }
    }
}

impl Leadership {
    pub(super) fn new(me: NodeId) -> Self {
        Self {
            me,
            heard: Mutex::default(),
            changed: Notify::new(),
        }
    }

    pub(super) fn heard(&self) -> MutexGuard<'_, Heard> {
        self.heard.lock().expect("nobody panics holding it")
    }

    /// Raft has this `vote`, and names `leader`.
    pub(super) fn note_vote(&self, vote: Vote, leader: Option<NodeId>, now: Duration) {
        let mut heard = self.heard();
        heard.higher = heard.higher.filter(|higher| *higher > vote);
        heard.note_winner(vote);
        let before = heard.vote.replace(vote).map(|vote| vote.leader_id);
        if heard.leader != leader || before != Some(vote.leader_id) {
            heard.leader = leader;
            heard.led_until = heard.led_since.map(|_| now).or(heard.led_until);
            heard.led_since = (leader == Some(self.me)).then_some(now);
            (heard.hands_over_since, heard.successor) = (None, None);
        }
        drop(heard);
        self.changed.notify_waiters();
    }

    /// An append with this `vote` has come.
    pub(super) fn note_append(&self, vote: Vote, now: Duration) {
        let mut heard = self.heard();
        heard.appended_at = now;
        if Some(vote) > heard.higher.or(heard.vote) {
            heard.higher = Some(vote);
            heard.note_winner(vote);
            drop(heard);
            self.changed.notify_waiters();
        }
    }

    /// This node hands over, if it leads: to the `wanted` successor, unless it still waits for another. Two would both stand.
    pub(super) fn choose_successor(&self, wanted: NodeId, now: Duration) -> NodeId {
        let mut heard = self.heard();
        if heard.leader != Some(self.me) {
            return wanted;
        }
        if now >= *heard.hands_over_since.get_or_insert(now) + limits::SUCCESSOR_AWAITED_MAX {
            heard.successor = None;
        }
        *heard.successor.get_or_insert(wanted)
    }

    /// How long this node has led; nothing where it does not.
    pub(super) fn led_for(&self, now: Duration) -> Duration {
        now.saturating_sub(self.heard().led_since.unwrap_or(now))
    }

    /// Completes once `part` of what is heard is not the `known` one, with what it is then. Cancel-safe.
    pub(super) async fn changed<T: PartialEq>(&self, known: T, part: fn(&Heard) -> T) -> T {
        loop {
            let changed = self.changed.notified();
            let now = part(&self.heard());
            if now != known {
                return now;
            }
            changed.await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Duration = Duration::from_secs(1);

    /// That of node 1, where `leader` leads in term 5.
    fn led_by(leader: u64) -> Leadership {
        let leadership = Leadership::new(NodeId::new(1).expect("a node"));
        leadership.note_vote(Vote::new_committed(5, leader), NodeId::new(leader), NOW);
        leadership
    }

    #[test]
    fn the_higher_vote_names_the_likely_leader() {
        let leadership = led_by(2);
        let likely = || leadership.heard().likely_leader().map(NodeId::get);
        leadership.note_append(Vote::new_committed(4, 3), NOW);
        assert_eq!(likely(), Some(2), "the leader before is late");
        leadership.note_append(Vote::new_committed(6, 3), NOW);
        leadership.note_append(Vote::new_committed(5, 2), NOW);
        assert_eq!(likely(), Some(3));
        leadership.note_vote(Vote::new(6, 3), None, NOW);
        assert_eq!(likely(), Some(3), "Raft has yet to hear who has won");
        leadership.note_vote(Vote::new(7, 2), None, NOW);
        leadership.note_append(Vote::new_committed(6, 3), NOW);
        assert_eq!(likely(), None, "another election has begun");
    }

    #[test]
    fn a_winner_is_remembered_behind_the_next_and_a_candidate_is_none() {
        let leadership = led_by(2);
        let voters = [1, 2, 3].map(|id| NodeId::new(id).expect("a node"));
        leadership.heard().voters = voters.into();
        let have_led = || voters.map(|node| leadership.heard().has_led_after(node, 5));
        leadership.note_vote(Vote::new(6, 1), None, NOW);
        assert_eq!(have_led(), [None; 3], "the election is not over");
        leadership.note_append(Vote::new_committed(7, 3), NOW);
        assert_eq!(have_led(), [false, false, true].map(Some));
        leadership.note_vote(Vote::new_committed(8, 1), NodeId::new(1), NOW);
        assert_eq!(have_led(), [true, false, true].map(Some));
    }

    #[test]
    fn a_hand_over_lasts_from_its_first_try_until_the_term_ends() {
        let (follower, leader) = (led_by(2), led_by(1));
        let [second, third] = [2, 3].map(|id| NodeId::new(id).expect("a node"));
        follower.choose_successor(third, NOW);
        assert_eq!(follower.heard().hands_over_since, None);
        leader.choose_successor(second, NOW);
        leader.note_vote(Vote::new_committed(5, 1), NodeId::new(1), NOW);
        assert_eq!(leader.choose_successor(third, NOW), second);
        let late = NOW + limits::SUCCESSOR_AWAITED_MAX;
        assert_eq!(leader.choose_successor(third, late), third);
        assert_eq!(leader.heard().hands_over_since, Some(NOW));
        leader.note_vote(Vote::new_committed(7, 1), NodeId::new(1), late);
        assert_eq!(leader.heard().hands_over_since, None);
    }
}
