//! How much a group's log has grown since its newest snapshot, and when that makes this replica's next one due.
//!
//! All replicas have the same log. If they counted it in the same way they would write their snapshots, and remove old files, at the
//! same moments, and every majority would be slow. So each has a different head start on its first snapshot after a start.
//!
//! Invariant: a snapshot is never due later than it would be without a head start.

/// A snapshot that comes for another reason, after so much of an interval, stands for the one that was nearly due.
const NEARLY_DUE: f64 = 0.9;

/// The count of one group.
#[derive(Debug, Default)]
pub(super) struct Growth {
    /// Index of the newest snapshot.
    snapshot: u64,
    /// Bytes of the log that are older than it.
    older: u64,
    /// Bytes since then, and how many of them are in `progress`.
    bytes: u64,
    counted: u64,
    /// From 0 to 1 between two snapshots. Bytes count by the interval that held when they came, so that replicas stay apart while
    /// their state grows, and the interval with it.
    progress: f64,
    /// Bytes beyond which the next one is due, once it is.
    due: Option<u64>,
    head_start_used: bool,
}

impl Growth {
    /// Notes the newest snapshot's index and the bytes of the whole log; the bytes since that snapshot.
    pub(super) fn note(&mut self, snapshot: u64, log_bytes: u64) -> u64 {
        if self.snapshot != snapshot {
            // One that was received, or came because the state shrank or files had to go, may have come to all replicas at once.
            let was_due = self.due.is_some() || self.progress > NEARLY_DUE;
            *self = Self {
                progress: if was_due { 0.0 } else { self.progress },
                snapshot,
                older: log_bytes,
                head_start_used: self.head_start_used,
                ..Self::default()
            };
        }
        // What is older than the snapshot is purged after it was first seen.
        self.older = self.older.min(log_bytes);
        self.bytes = log_bytes - self.older;
        self.bytes
    }

    /// Bytes beyond which a snapshot is due: `interval`, or fewer. `head_start` is a part of the interval.
    pub(super) fn due(&mut self, interval: u64, head_start: f64) -> u64 {
        let added = self.bytes.saturating_sub(self.counted);
        self.counted = self.bytes;
        self.progress += added as f64 / interval.max(1) as f64;
        let needed = match self.head_start_used {
            true => 1.0,
            false => 1.0 - head_start,
        };
        if self.due.is_none() && self.progress > needed {
            self.due = Some(self.bytes.saturating_sub(1));
            self.head_start_used = true;
        }
        self.due.map_or(interval, |due| due.min(interval))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The lengths of a log at which snapshots are due, where the interval depends on that length.
    fn snapshots(head_start: f64, interval: fn(u64) -> u64) -> Vec<u64> {
        let (mut growth, mut all) = (Growth::default(), Vec::new());
        for log in 1..1_000 {
            let interval = interval(log);
            let bytes = growth.note(all.len() as u64, log);
            let due = growth.due(interval, head_start);
            assert!(due <= interval);
            if bytes > due {
                all.push(log);
            }
        }
        all
    }

    /// The least distance between the snapshots of three replicas, once their log is longer than `from`.
    fn least_apart(from: u64, interval: fn(u64) -> u64) -> u64 {
        let each = [0.0, 1.0, 2.0].map(|rank| snapshots(rank / 3.0, interval));
        let mut all = each.concat();
        all.retain(|log| *log > from);
        all.sort_unstable();
        all.windows(2).map(|two| two[1] - two[0]).min().unwrap()
    }

    #[test]
    fn replicas_stay_apart_when_their_state_grows_or_shrinks() {
        assert!(least_apart(256, |log| log.clamp(64, 256)) > 256 / 4);
        // For one interval all catch up on what is overdue.
        assert!(least_apart(450 + 64, |log| if log < 450 { 256 } else { 64 }) > 64 / 4);
    }

    #[test]
    fn a_state_that_shrinks_a_little_costs_no_further_snapshot() {
        assert_eq!(snapshots(0.0, |log| 256 - log / 50).len(), 4);
    }

    #[test]
    fn an_early_one_is_late_from_when_it_was_due() {
        let mut growth = Growth::default();
        // As after a start: the snapshot that is found does not use the head start.
        growth.note(7, 1_000);
        for (log, due) in [(1_050, 100), (1_051, 50), (1_090, 50)] {
            growth.note(7, log);
            assert_eq!(growth.due(100, 0.5), due);
        }
        assert_eq!(growth.due(20, 0.5), 20, "the state has shrunk");
    }
}
