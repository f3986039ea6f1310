//! What the clients of a run did, in figures.
//!
//! Invariant: counts only rise.

use std::{
    collections::BTreeMap,
    fmt,
    sync::{
        Mutex, MutexGuard, PoisonError,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

use halley_checker::history::{Outcome, Transport};

/// All transports, with their names; a new one is added here and in `session`. Subscribers draw from all but the last, which
/// cannot go on with the cursor of another.
pub(super) const TRANSPORTS: [(Transport, &str); 9] = [
    (Transport::Poll, "poll"),
    (Transport::Jsonp, "jsonp"),
    (Transport::Sse, "sse"),
    (Transport::Stream, "stream"),
    (Transport::Multipart, "multipart"),
    (Transport::Iframe, "iframe"),
    (Transport::WebSocket, "ws"),
    (Transport::Grpc, "grpc"),
    (Transport::Bayeux, "bayeux"),
];

/// Counts of everybody.
#[derive(Debug, Default)]
pub(super) struct Counts {
    acknowledged: AtomicU64,
    unknown: AtomicU64,
    refused: AtomicU64,
    causes: Mutex<BTreeMap<String, u64>>,
    pub(super) gaps: AtomicU64,
    pub(super) node_moves: AtomicU64,
    pub(super) transport_moves: AtomicU64,
    /// Connections that broke in the middle of an event.
    pub(super) torn: AtomicU64,
    /// Reads of histories and figures that were answered.
    pub(super) reads: AtomicU64,
    sessions: [AtomicU64; TRANSPORTS.len()],
    deliveries: [AtomicU64; TRANSPORTS.len()],
}

/// One more.
pub(super) fn add(count: &AtomicU64) {
    count.fetch_add(1, Relaxed);
}

impl Counts {
    fn causes(&self) -> MutexGuard<'_, BTreeMap<String, u64>> {
        self.causes.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// An attempt has an outcome, and a `cause` unless it was acknowledged.
    pub(super) fn published(&self, outcome: &Outcome, cause: Option<&str>) {
        if let Some(cause) = cause {
            *self.causes().entry(cause.to_owned()).or_default() += 1;
        }
        add(match outcome {
            Outcome::Ok { .. } => &self.acknowledged,
            Outcome::Unknown => &self.unknown,
            Outcome::Failed | Outcome::KeyConflict | Outcome::Stale => &self.refused,
        });
    }

    /// A session begins.
    pub(super) fn session(&self, transport: Transport) {
        add(&self.sessions[place(transport)]);
    }

    /// An event was delivered.
    pub(super) fn delivery(&self, transport: Transport) {
        add(&self.deliveries[place(transport)]);
    }

    /// As they stand.
    pub(super) fn figures(&self) -> Figures {
        let all = |counts: &[AtomicU64; TRANSPORTS.len()]| {
            TRANSPORTS
                .iter()
                .zip(counts)
                .map(|((_, name), count)| (*name, count.load(Relaxed)))
                .collect()
        };
        Figures {
            acknowledged: self.acknowledged.load(Relaxed),
            unknown: self.unknown.load(Relaxed),
            refused: self.refused.load(Relaxed),
            causes: self.causes().clone(),
            gaps: self.gaps.load(Relaxed),
            node_moves: self.node_moves.load(Relaxed),
            transport_moves: self.transport_moves.load(Relaxed),
            torn: self.torn.load(Relaxed),
            reads: self.reads.load(Relaxed),
            sessions: all(&self.sessions),
            deliveries: all(&self.deliveries),
        }
    }
}

fn place(transport: Transport) -> usize {
    TRANSPORTS
        .iter()
        .position(|(known, _)| *known == transport)
        .expect("sessions draw from these transports")
}

/// What the clients did so far.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Figures {
    /// Attempts to publish that were acknowledged.
    pub acknowledged: u64,
    /// Attempts of unknown outcome.
    pub unknown: u64,
    /// Attempts that were refused.
    pub refused: u64,
    /// Those of unknown outcome and the refused ones, by their error's code or what else is known.
    pub causes: BTreeMap<String, u64>,
    /// Gaps that subscribers were told of.
    pub gaps: u64,
    /// Sessions that went on at another node than the one before.
    pub node_moves: u64,
    /// Sessions that went on over another transport than the one before.
    pub transport_moves: u64,
    /// Connections that broke in the middle of an event.
    pub torn: u64,
    /// Reads of histories and figures that were answered.
    pub reads: u64,
    /// Sessions by transport.
    pub sessions: Vec<(&'static str, u64)>,
    /// Events delivered by transport.
    pub deliveries: Vec<(&'static str, u64)>,
}

impl Figures {
    /// Events delivered.
    pub fn delivered(&self) -> u64 {
        self.deliveries.iter().map(|(_, count)| count).sum()
    }
}

impl fmt::Display for Figures {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} acknowledged, {} unknown, {} refused",
            self.acknowledged, self.unknown, self.refused
        )?;
        if !self.causes.is_empty() {
            let causes = self
                .causes
                .iter()
                .map(|(cause, count)| format!("{cause} {count}"));
            write!(f, " ({})", causes.collect::<Vec<_>>().join(", "))?;
        }
        write!(f, "; {} deliveries (", self.delivered())?;
        for (place, (name, count)) in self.deliveries.iter().enumerate() {
            write!(f, "{}{name} {count}", if place > 0 { ", " } else { "" })?;
        }
        write!(f, "), {} gaps; sessions (", self.gaps)?;
        for (place, (name, count)) in self.sessions.iter().enumerate() {
            write!(f, "{}{name} {count}", if place > 0 { ", " } else { "" })?;
        }
        write!(
            f,
            "), {} moves between nodes, {} between transports, {} torn; {} reads",
            self.node_moves, self.transport_moves, self.torn, self.reads
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn attempts_that_were_not_acknowledged_are_told_by_cause() {
        let counts = Counts::default();
        let told = || counts.figures().to_string();
        assert!(told().starts_with("0 acknowledged, 0 unknown, 0 refused; 0 deliveries"));
        counts.published(&Outcome::Failed, Some("overloaded"));
        counts.published(&Outcome::Unknown, Some("overloaded"));
        counts.published(&Outcome::Unknown, Some("no answer"));
        let expected = "2 unknown, 1 refused (no answer 1, overloaded 2); 0 deliveries";
        assert!(told().contains(expected), "{}", told());
    }
}
