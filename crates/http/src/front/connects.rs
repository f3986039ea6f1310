//! A session's request for events while it waits, and what all answers to its client have in common.

use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use halley_wire::Rejection;
use hyper::StatusCode;

use super::{Asked, Front};
use crate::{
    answer::Answer,
    bare,
    endpoint::bayeux::{Connect, LABEL, in_json},
    held::Repeated,
    reject::Reject,
};

/// See the module.
pub(crate) struct HeldConnect {
    /// Others may ask in the same way.
    pub(crate) manner: Arc<Manner>,
    /// The words by which the next one may be known.
    pub(crate) repeated: Option<Arc<Repeated<Manner>>>,
    pub(crate) connect: Connect,
}

/// How a request for events is asked, as far as its answer depends on it.
pub(crate) struct Manner {
    asked: Asked,
    /// The head of its answers, up to what tells one from another.
    head: OnceLock<Box<[u8]>>,
}

impl Manner {
    pub(super) fn new(asked: Asked) -> Arc<Self> {
        let head = OnceLock::new();
        Arc::new(Self { asked, head })
    }

    /// What waiting came to, as an answer.
    pub(crate) fn told(&self, front: &Front, list: Result<Vec<u8>, Rejection>) -> Answer {
        let answered = list.map(in_json).map_err(Reject::from);
        front.finish(&self.asked, LABEL, answered)
    }

    /// The same of a list, in bytes, for a connection that goes on.
    pub(crate) fn written(&self, front: &Front, list: &[u8]) -> Bytes {
        let (date, mut whole) = (bare::date_line(front.env.clock.wall_ms()), Vec::new());
        self.write(front, &date, &[list], &mut whole);
        Self::note_written(front, 1);
        whole.into()
    }

    /// Counts so many answers.
    pub(crate) fn note_written(front: &Front, count: u64) {
        let status = StatusCode::OK.as_u16();
        front.meters.note_requests(LABEL, status, count);
    }

    /// Appends that, of a list in parts; it is still to be [counted](Manner::note_written).
    pub(crate) fn write(&self, front: &Front, date: &str, list: &[&[u8]], out: &mut Vec<u8>) {
        let head = self.head.get_or_init(|| {
            let answer = front.complete(&self.asked, in_json(Vec::new()));
            bare::undated_head(&answer, false).into()
        });
        bare::write_with_body(head, date, list, out);
    }
}
