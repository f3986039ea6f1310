//! What the replicas of one test log.

use std::{
    fmt,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use tracing::{
    Dispatch, Event, Metadata, Subscriber,
    field::{Field, Visit},
    span,
    subscriber::{self, DefaultGuard, NoSubscriber},
};

/// Lines that this thread logs while the value lives.
pub(crate) struct Logged {
    lines: Arc<AtomicU64>,
    /// With only one subscriber, tracing turns a line off for all threads if another test's thread logs it first.
    _second: Dispatch,
    _counting: DefaultGuard,
}

impl Logged {
    /// Those that have `text`.
    pub(crate) fn with(text: &'static str) -> Self {
        let lines = Arc::<AtomicU64>::default();
        Self {
            lines: Arc::clone(&lines),
            _second: Dispatch::new(NoSubscriber::default()),
            _counting: subscriber::set_default(Counting { text, lines }),
        }
    }

    pub(crate) fn count(&self) -> u64 {
        self.lines.load(Ordering::Relaxed)
    }
}

/// Counts the lines of the log that have `text`.
struct Counting {
    text: &'static str,
    lines: Arc<AtomicU64>,
}

impl Subscriber for Counting {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        metadata.target().starts_with("halley")
    }

    fn new_span(&self, _: &span::Attributes<'_>) -> span::Id {
        span::Id::from_u64(1)
    }

    fn record(&self, _: &span::Id, _: &span::Record<'_>) {}

    fn record_follows_from(&self, _: &span::Id, _: &span::Id) {}

    fn event(&self, event: &Event<'_>) {
        let mut line = Line(String::new());
        event.record(&mut line);
        let counts = line.0.contains(self.text);
        self.lines.fetch_add(counts.into(), Ordering::Relaxed);
    }

    fn enter(&self, _: &span::Id) {}

    fn exit(&self, _: &span::Id) {}
}

/// What an event says.
struct Line(String);

impl Visit for Line {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        if field.name() == "message" {
            self.0 = format!("{value:?}");
        }
    }
}
