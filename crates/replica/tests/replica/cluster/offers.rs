//! What the network does to the questions by which the leader of meta has a leadership moved.

use std::{
    sync::{
        Mutex,
        atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use bytes::Bytes;
use prost::Message as _;
use tokio::sync::watch;

/// What becomes of such a question.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fate {
    Late(Duration),
    Lost,
    AnswerLost,
    /// It arrives without its successor, so that the leader refuses it.
    Refused,
}

/// Of one network.
#[derive(Debug, Default)]
pub(crate) struct Offers {
    next: Mutex<Option<Fate>>,
    /// The id of the successor that the planned one has named.
    sent: watch::Sender<Option<u64>>,
    hides_disks: AtomicBool,
    hidden: AtomicUsize,
}

/// The field of a question that asks for it, in wire 1.
#[derive(Clone, PartialEq, prost::Message)]
struct Question {
    #[prost(fixed64, optional, tag = "25")]
    hand_over_to: Option<u64>,
}

/// The field of one that asks about a disk beforehand.
#[derive(Clone, PartialEq, prost::Message)]
struct DiskQuestion {
    #[prost(message, optional, tag = "33")]
    slow_disk: Option<()>,
}

impl Fate {
    /// What arrives of `question`.
    pub(super) fn arriving(self, question: &Bytes) -> Bytes {
        let mut arriving = question.to_vec();
        if self == Self::Refused {
            // The last value of a field counts.
            let hand_over_to = Some(0);
            arriving.extend(Question { hand_over_to }.encode_to_vec());
        }
        arriving.into()
    }
}

impl Offers {
    /// That of the next one.
    pub(crate) fn plan(&self, fate: Fate) {
        self.sent.send_replace(None);
        *self.next.lock().expect("no panic") = Some(fate);
    }

    /// Completes once the planned one has been sent, with the id of its successor.
    pub(crate) async fn sent(&self) -> u64 {
        let mut sent = self.sent.subscribe();
        let sent = tokio::time::timeout(Duration::from_secs(30), sent.wait_for(Option::is_some));
        let sent = sent.await.ok().and_then(|it| *it.ok()?);
        sent.expect("a leadership is moved")
    }

    pub(crate) fn is_sent(&self) -> bool {
        self.sent.borrow().is_some()
    }

    /// Questions about disks arrive without that field from now on, which is how an earlier release reads them.
    pub(crate) fn hide_disks(&self) {
        self.hides_disks.store(true, Relaxed);
    }

    /// How many have.
    pub(crate) fn hidden(&self) -> usize {
        self.hidden.load(Relaxed)
    }

    /// What is read of `question`.
    pub(super) fn read(&self, mut question: Bytes) -> Bytes {
        if self.hides_disks.load(Relaxed)
            && let Ok(field) = DiskQuestion::decode(&question[..])
            && field.slow_disk.is_some()
        {
            // It is the last one.
            question.truncate(question.len() - field.encoded_len());
            self.hidden.fetch_add(1, Relaxed);
        }
        question
    }

    pub(super) fn fate_of(&self, question: &Bytes) -> Option<Fate> {
        let mut next = self.next.lock().expect("no panic");
        let to = next.and_then(|_| Question::decode(&question[..]).ok()?.hand_over_to)?;
        self.sent.send_replace(Some(to));
        next.take()
    }
}
