//! Long polls of sessions on their way into a [cohort](crate::session_cohort), and out of it.

use std::sync::Arc;

use super::{Held, Repeated, Waiting, goes_on};
use crate::{
    front::{Client, HeldConnect, Manner},
    heard,
    session_cohort::{Comer, Leaver, Way},
};

/// What a cohort keeps of such a connection.
pub(crate) struct Polls {
    pub(crate) client: Client,
    /// The head of its requests.
    repeated: Arc<Repeated<Manner>>,
}

impl Held {
    /// Whether it has taken up a request that a cohort might answer. Each request is asked once.
    pub(super) fn may_join(&mut self) -> bool {
        let Waiting::Connect(held) = &mut self.waiting else {
            return false;
        };
        if !held.connect.offer() {
            return false;
        }
        if self.client.alone > 0 {
            self.client.alone -= 1;
            return false;
        }
        self.client.front.config().streams_together_from > 0
            && held.repeated.is_some()
            && !self.line.is_tls()
            && goes_on(&self.client)
    }

    /// Has others take care of one that [may join](Held::may_join); given back where there are none, unless its client has gone.
    pub(super) async fn join(mut self: Box<Self>) -> Option<Box<Self>> {
        let Waiting::Connect(held) = &mut self.waiting else {
            return Some(self);
        };
        let kind = tokio::select! {
            biased;
            kind = held.connect.kind() => kind,
            () = heard::gone(&mut self.line, &mut self.heard) => return None,
        };
        let front = &self.client.front;
        let kind = kind.filter(|_| self.heard.is_empty() && !self.line.has_heard());
        let Some(way_in) = kind.and_then(|kind| front.session_cohorts().way_in(kind, front)) else {
            return Some(self);
        };
        let Waiting::Connect(HeldConnect {
            repeated: Some(repeated),
            connect,
            ..
        }) = self.waiting
        else {
            unreachable!("it may join");
        };
        let client = self.client;
        way_in.take(Comer {
            line: self.line,
            place: self.place,
            connect,
            way: Way::Polls(Polls { client, repeated }),
        });
        None
    }
}

impl Polls {
    /// How its requests are answered.
    pub(crate) fn manner(&self) -> &Manner {
        &self.repeated.meaning
    }

    /// The body of the request that is all of `heard`, and its browser, if its head is that of the last one.
    pub(crate) fn next<'a>(&self, heard: &'a [u8]) -> Option<(&'a [u8], Option<String>)> {
        let next = self.repeated.next(heard)?;
        (next.end == heard.len()).then(|| (&heard[next.body], next.browser))
    }

    /// Has it go on by itself.
    pub(crate) fn go_on(self, leaver: Leaver) {
        let Self { client, repeated } = self;
        let waiting = match leaver.connect {
            Some(connect) => Waiting::Connect(HeldConnect {
                manner: Arc::clone(&repeated.meaning),
                repeated: Some(repeated),
                connect,
            }),
            None => Waiting::Told(Some(repeated), leaver.unwritten),
        };
        let tasks = client.front.tasks().clone();
        let mut held = Held::new(leaver.line, client, leaver.place, waiting);
        held.heard = leaver.heard;
        tasks.hold(held);
    }
}
