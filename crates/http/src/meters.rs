//! What this room counts. Handles are made once: an update is one atomic operation.

use std::{
    collections::BTreeMap,
    sync::{Arc, PoisonError, RwLock},
};

use crate::endpoint::stream;
use halley_log::quotas::Counted;
use halley_wire::Rejection;
use metrics::{Counter, Gauge, Histogram, counter, gauge, histogram};

/// Why most polls end.
pub(crate) const ANSWERED: &str = "answered";
/// Why a reader ends, unless another reason is given.
const BY_CLIENT: &str = "client";

/// Everything counted per transport, and the way of events to it.
#[derive(Clone, Debug)]
pub(crate) struct Meters {
    /// Long polls.
    pub(crate) poll: Transport,
    /// Polls by script.
    pub(crate) jsonp: Transport,
    /// WebSockets.
    pub(crate) ws: Transport,
    /// Sessions of CometD's and Faye's clients that wait for events.
    pub(crate) bayeux: Transport,
    /// Those of them that are members of cohorts.
    pub(crate) sessions_together: Gauge,
    /// Bodies that go on, by who reads them.
    streamed: [Transport; 4],
    requests: Requests,
    /// Seconds from an event's stamp to its handing over to a socket; of readers that were waiting for it.
    pub(crate) publish_to_deliver: Histogram,
}

/// Answers by route and status.
type Requests = Arc<RwLock<BTreeMap<(&'static str, u16), Counter>>>;

/// One transport.
#[derive(Clone, Debug)]
pub(crate) struct Transport(Arc<Handles>);

#[derive(Debug)]
struct Handles {
    name: &'static str,
    connections: Gauge,
    opened: Counter,
    deliveries: Counter,
    delivered_bytes: Counter,
    /// Readers that ended because they were answered.
    answered: Counter,
}

/// A reader that is there; dropping it counts its end.
#[derive(Debug)]
pub(crate) struct Held {
    transport: Transport,
    /// Why it will end; nothing once that is counted.
    reason: Option<&'static str>,
    /// Its place in the quota of its client, where its subscription may be given up for another one.
    counted: Option<Box<Counted>>,
}

/// What many readers of one transport have done, to be [counted](Transport::note_sums) at once.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Sums {
    opened: u64,
    answered: u64,
    events: usize,
    bytes: usize,
}

impl Meters {
    /// Registers with the recorder that is installed by now.
    pub(crate) fn new() -> Self {
        Self {
            poll: Transport::new("poll"),
            jsonp: Transport::new("jsonp"),
            ws: Transport::new("ws"),
            bayeux: Transport::new("bayeux"),
            sessions_together: gauge!("halley_sessions_together"),
            streamed: [
                stream::Transport::Sse,
                stream::Transport::Stream,
                stream::Transport::Multipart,
                stream::Transport::Frame,
            ]
            .map(|transport| Transport::new(transport.label())),
            requests: Requests::default(),
            publish_to_deliver: histogram!("halley_publish_to_deliver_seconds"),
        }
    }

    /// A request was answered.
    pub(crate) fn note_request(&self, route: &'static str, status: u16) {
        self.note_requests(route, status, 1);
    }

    /// So many were.
    pub(crate) fn note_requests(&self, route: &'static str, status: u16, count: u64) {
        let known = self.requests.read().unwrap_or_else(PoisonError::into_inner);
        if let Some(counter) = known.get(&(route, status)) {
            return counter.increment(count);
        }
        drop(known);
        let counter = counter!("halley_http_requests_total", "route" => route, "status" => status.to_string());
        counter.increment(count);
        let mut known = self
            .requests
            .write()
            .unwrap_or_else(PoisonError::into_inner);
        known.insert((route, status), counter);
    }

    /// Those that read a body that goes on.
    pub(crate) fn streamed(&self, transport: stream::Transport) -> &Transport {
        &self.streamed[transport as usize]
    }

    /// Counts an event's way to a reader that was waiting for it. Clocks of two machines: never below zero.
    pub(crate) fn note_trip(&self, now_ms: u64, stamped_ms: u64) {
        self.note_trips(now_ms, stamped_ms, 1);
    }

    /// The same for `readers` of them at once.
    pub(crate) fn note_trips(&self, now_ms: u64, stamped_ms: u64, readers: usize) {
        let seconds = now_ms.saturating_sub(stamped_ms) as f64 / 1_000.0;
        self.publish_to_deliver.record_many(seconds, readers);
    }
}

impl Transport {
    fn new(name: &'static str) -> Self {
        let answered = [("transport", name), ("reason", ANSWERED)];
        Self(Arc::new(Handles {
            name,
            connections: gauge!("halley_connections", "transport" => name),
            opened: counter!("halley_connections_opened_total", "transport" => name),
            deliveries: counter!("halley_deliveries_total", "transport" => name),
            delivered_bytes: counter!("halley_delivered_bytes_total", "transport" => name),
            answered: counter!("halley_connections_closed_total", &answered),
        }))
    }

    /// A reader has come.
    pub(crate) fn open(&self) -> Held {
        self.0.opened.increment(1);
        self.0.connections.increment(1.0);
        Held {
            transport: self.clone(),
            reason: Some(BY_CLIENT),
            counted: None,
        }
    }

    /// Events and their bytes have been handed over.
    pub(crate) fn note_delivered(&self, events: usize, bytes: usize) {
        self.0.deliveries.increment(events as u64);
        self.0.delivered_bytes.increment(bytes as u64);
    }

    /// Counts `sums`.
    pub(crate) fn note_sums(&self, sums: Sums) {
        let Sums {
            opened,
            answered,
            events,
            bytes,
        } = sums;
        if opened > 0 {
            self.0.opened.increment(opened);
            self.0.connections.increment(opened as f64);
        }
        if answered > 0 {
            self.0.answered.increment(answered);
            self.0.connections.decrement(answered as f64);
            self.note_delivered(events, bytes);
        }
    }
}

impl Held {
    /// Counts in the quota of its client too.
    pub(crate) fn count(&mut self, counted: Option<Box<Counted>>) {
        self.counted = counted;
    }

    /// Why it will end, unless the client goes first.
    pub(crate) fn because(&mut self, reason: &'static str) {
        self.reason = Some(reason);
    }

    /// It has ended with an answer of so many events and bytes, which counts among `sums`.
    pub(crate) fn answer(&mut self, (events, bytes): (usize, usize), sums: &mut Sums) {
        sums.answered += u64::from(self.reason.take().is_some());
        sums.events += events;
        sums.bytes += bytes;
    }

    /// One that was [answered](Held::answer) is there again, which counts among `sums`.
    pub(crate) fn open_again(&mut self, sums: &mut Sums) {
        sums.opened += u64::from(self.reason.replace(BY_CLIENT).is_none());
    }

    /// Whether it counts as being there.
    pub(crate) fn is_open(&self) -> bool {
        self.reason.is_some()
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        let Some(reason) = self.reason else { return };
        let handles = &self.transport.0;
        handles.connections.decrement(1.0);
        if reason == ANSWERED {
            return handles.answered.increment(1);
        }
        let labels = [("transport", handles.name), ("reason", reason)];
        counter!("halley_connections_closed_total", &labels).increment(1);
    }
}

/// A connection was not served.
pub(crate) fn note_connection_rejected(reason: &'static str) {
    counter!("halley_connection_rejected_total", "reason" => reason).increment(1);
}

/// An answer said that something of its request counts for nothing.
pub(crate) fn note_notice(notice: &'static str) {
    counter!("halley_notices_total", "notice" => notice).increment(1);
}

/// A request was refused.
pub(crate) fn note_reject(rejection: &Rejection) {
    counter!("halley_http_rejected_total", "code" => rejection.code.as_str()).increment(1);
    note_limit(rejection);
}

/// Something was refused; counts which limit it was beyond, if it was.
pub(crate) fn note_limit(rejection: &Rejection) {
    rejection.limit.into_iter().for_each(note_beyond);
}

/// Something was beyond `limit`.
pub(crate) fn note_beyond(limit: &'static str) {
    counter!("halley_limit_exceeded_total", "limit" => limit).increment(1);
}
