//! When a leader holds its next entry back: for its own disk, for its followers', or for its successor.
//!
//! Invariant: nothing is held back by a node that knows that it does not lead.

use std::time::Duration;

use openraft::{Instant as _, async_runtime::WatchReceiver as _};

use super::Group;
use crate::{identity::NodeId, limits};

impl Group {
    /// Completes once an entry should be proposed. Cancel-safe.
    pub(crate) async fn ready_for_entry(&self) {
        let is_held =
            || self.unwritten.is_full() || self.hands_over() || self.wait_for_majority().is_some();
        if !self.leads() || !is_held() {
            return;
        }
        let ready = async {
            self.unwritten.room().await;
            self.majority_heard().await;
            self.handed_over().await;
        };
        tokio::select! {
            biased;
            () = ready => {}
            _ = self.leader_changed(Some(self.ground.me)) => {}
        }
    }

    /// Whether this node leads, and has begun to hand that over.
    pub(crate) fn hands_over(&self) -> bool {
        self.leadership.heard().hands_over_since.is_some()
    }

    /// Completes unless a hand-over has just begun. Raft would refuse all that waits, which would come here again and fill the
    /// lines that the successor needs for its election.
    async fn handed_over(&self) {
        let Some(since) = self.leadership.heard().hands_over_since else {
            return;
        };
        let left = (since + limits::SUCCESSOR_AWAITED_MAX).saturating_sub(self.clock().monotonic());
        tokio::select! {
            biased;
            _ = self.leadership.changed(Some(since), |heard| heard.hands_over_since) => {}
            () = self.clock().sleep(left) => {}
        }
    }

    /// Bytes of entries that wait for this node's disk.
    pub(crate) fn unwritten_bytes(&self) -> u64 {
        self.unwritten.bytes()
    }

    /// Whether this node's disk has held entries back since the last call.
    pub(crate) fn has_waited_for_disk(&self) -> bool {
        self.unwritten.was_full()
    }

    /// Whether `leader` leads and was heard lately; where it is this node, whether a majority was.
    pub(crate) fn is_led_by(&self, leader: NodeId) -> bool {
        let silence = match leader == self.ground.me {
            true if self.known_voters().len() <= 1 => Duration::ZERO,
            true => self.since_any_answer().unwrap_or(Duration::MAX),
            false => self.silence_of_leaders(),
        };
        let longest = limits::LEADER_SILENT_MAX.max(self.ground.timing.election_max);
        self.likely_leader() == Some(leader) && silence < longest
    }

    /// How long ago this leader sent the last that a majority has answered.
    fn silence_of_majority(&self) -> Option<Duration> {
        let heard = self.raft.metrics().borrow_watched().last_quorum_acked;
        heard.map(|heard| heard.elapsed())
    }

    /// How long ago a majority has last answered anything, however late.
    fn since_any_answer(&self) -> Option<Duration> {
        let answered = self.answered.by_majority(&self.known_voters())?;
        Some(self.clock().monotonic().saturating_sub(answered))
    }

    async fn majority_heard(&self) {
        let mut metrics = self.raft.metrics();
        while let Some(left) = self.wait_for_majority() {
            tokio::select! {
                biased;
                Ok(()) = metrics.changed() => {}
                () = self.clock().sleep(left) => {}
            }
        }
    }

    /// How much longer the majority's next answer is waited for, if it is late.
    ///
    /// Raft refuses entries once the majority has answered nothing that was sent within `election_max`, as on full lines, or
    /// behind long syncs. So it does between an election and the first answers. Refused publishes come again in any order,
    /// which slows their streams down for long.
    fn wait_for_majority(&self) -> Option<Duration> {
        let refused_after = self.ground.timing.election_max;
        let (silence, awaited) = match self.silence_of_majority() {
            Some(silence) => (silence, limits::MAJORITY_AWAITED_MAX),
            None => {
                let led_for = self.leadership.led_for(self.clock().monotonic());
                (refused_after + led_for, limits::FIRST_MAJORITY_AWAITED_MAX)
            }
        };
        // The entry takes a moment to get there.
        if silence < refused_after * 7 / 8 || self.known_voters().len() <= 1 {
            return None;
        }
        // Answers that come late are in time again once the lines have brought here all that waits.
        let unheard = silence.min(self.since_any_answer().unwrap_or(Duration::MAX));
        let for_any = (refused_after + awaited).saturating_sub(unheard);
        let in_all = (refused_after + limits::LATE_MAJORITY_AWAITED_MAX).saturating_sub(silence);
        Some(for_any.min(in_all)).filter(|left| !left.is_zero())
    }
}
