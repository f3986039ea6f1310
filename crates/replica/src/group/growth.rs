//! How much a group's log has grown since its newest snapshot, and when that makes this replica's next one due.
//!
//! All replicas have the same log. If they counted it in the same way they would write their snapshots, and remove old files, at the
//! same moments, and every majority would be slow. So each has a different head start on its first snapshot after a start.
//!
//! Invariant: a snapshot is never due later than it would be without a head start.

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
            *self = Self {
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

    /// The lengths of a log at which snapshots are due, where the interval is as long as the log, from 64 to 256.
    fn snapshots(head_start: f64) -> Vec<u64> {
        let (mut growth, mut all) = (Growth::default(), Vec::new());
        for log in 1..1_000 {
            let interval = log.clamp(64, 256);
            let bytes = growth.note(all.len() as u64, log);
            let due = growth.due(interval, head_start);
            assert!(due <= interval);
            if bytes > due {
                all.push(log);
            }
        }
        all
    }

    #[test]
    fn replicas_are_a_third_apart_once_their_state_has_grown() {
        let mut all = [0.0, 1.0 / 3.0, 2.0 / 3.0].map(snapshots).concat();
        all.retain(|log| *log > 256);
        all.sort_unstable();
        assert_eq!(all.len(), 8, "{all:?}");
        let are_apart = |two: &[u64]| (75..=95).contains(&(two[1] - two[0]));
        assert!(all.windows(2).all(are_apart), "{all:?}");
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
