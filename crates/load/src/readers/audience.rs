//! Readers of one channel at one server, and what came to them.
//!
//! Invariant: a message counts as received by the audience once every reader has it, and not before.

use std::{collections::VecDeque, net::SocketAddr};

use serde::{Deserialize, Serialize};

use crate::{Faults, Histogram, mark::Mark, order::Order, stream::Transport};

/// Readers of one channel at one server.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Audience {
    /// Its number among those of the process, from 0 and without a hole.
    pub number: u32,
    /// Where they connect to.
    pub server: SocketAddr,
    /// Path and query of the stream.
    pub path: String,
    /// By what they read it.
    pub transport: Transport,
    /// How many they are.
    pub readers: u32,
    /// Lanes that publish to the channel.
    pub lanes: u32,
}

/// What came to all readers of a process.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Report {
    /// Messages, each counted once a reader.
    pub deliveries: u64,
    /// Reads that brought something.
    pub reads: u64,
    /// Bytes, heads and signs of life included.
    pub bytes: u64,
    /// Bytes that readers said.
    pub said: u64,
    /// From when a message was due to its arrival at a reader.
    pub delays: Histogram,
    /// All these times together, in nanoseconds.
    pub delay: u64,
    /// … those of messages that may have waited for a reader to come back.
    pub delay_away: u64,
    /// From connecting until the stream was open.
    pub openings: Histogram,
    /// Streams that ended, and whose readers came back.
    pub returns: u64,
    /// How long each of these was away.
    pub aways: Histogram,
    /// Streams that are open now.
    pub open: u64,
    /// What went wrong since these readers began.
    pub faults: Faults,
}

impl Report {
    /// Takes in what another process reports.
    pub fn add(&mut self, other: &Self) {
        self.deliveries += other.deliveries;
        self.reads += other.reads;
        self.bytes += other.bytes;
        self.said += other.said;
        self.delay += other.delay;
        self.delay_away += other.delay_away;
        self.delays.add(&other.delays);
        self.openings.add(&other.openings);
        self.returns += other.returns;
        self.aways.add(&other.aways);
        self.open += other.open;
        self.faults.add(&other.faults);
    }
}

/// An audience while messages come.
#[derive(Debug)]
pub(super) struct Tally {
    lanes: usize,
    readers: u32,
    pub(super) order: Order,
    received: Vec<Received>,
}

/// How far a lane has come.
#[derive(Clone, Debug, Default)]
struct Received {
    /// Messages that every reader has.
    whole: u32,
    /// How many readers have each of the next ones.
    partly: VecDeque<u32>,
}

impl Tally {
    pub(super) fn new(audience: &Audience) -> Self {
        let lanes = audience.lanes as usize;
        let mut order = Order::default();
        order.grow(lanes * audience.readers as usize);
        Self {
            lanes,
            readers: audience.readers,
            order,
            received: vec![Received::default(); lanes],
        }
    }

    /// Whether the reader on `seat` has had this message.
    pub(super) fn has(&self, seat: u32, mark: &Mark) -> bool {
        let lane = mark.lane as usize;
        let place = seat as usize * self.lanes + lane;
        lane < self.lanes && self.order.has(place, mark.number)
    }

    /// Notes a message of the reader on `seat`. Gives the number of messages of its lane that every reader has, if this one
    /// changed it.
    ///
    /// # Errors
    /// It is of a lane that does not publish here.
    pub(super) fn note(&mut self, seat: u32, mark: &Mark) -> Result<Option<u32>, String> {
        let lane = mark.lane as usize;
        let Some(received) = self.received.get_mut(lane) else {
            return Err(format!(
                "a message of lane {lane}, there are {}",
                self.lanes
            ));
        };
        if !self
            .order
            .note(seat as usize * self.lanes + lane, mark.number)
        {
            return Ok(None);
        }
        let ahead = mark.number.saturating_sub(received.whole) as usize;
        if received.partly.len() <= ahead {
            received.partly.resize(ahead + 1, 0);
        }
        received.partly[ahead] += 1;
        let before = received.whole;
        while received.partly.front() == Some(&self.readers) {
            received.partly.pop_front();
            received.whole += 1;
        }
        Ok((received.whole > before).then_some(received.whole))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Moment;

    #[test]
    fn a_message_is_received_when_the_last_reader_has_it() {
        let mut tally = Tally::new(&Audience {
            number: 0,
            server: ([127, 0, 0, 1], 1).into(),
            path: String::new(),
            transport: Transport::Sse,
            readers: 2,
            lanes: 2,
        });
        let mut note = |seat, lane, number| {
            let due = Moment(0);
            tally.note(seat, &Mark { lane, number, due })
        };
        assert_eq!(note(0, 1, 0), Ok(None));
        assert_eq!(note(0, 1, 1), Ok(None));
        assert_eq!(note(1, 0, 0), Ok(None));
        assert_eq!(note(1, 1, 0), Ok(Some(1)));
        assert_eq!(note(1, 1, 0), Ok(None), "twice");
        assert_eq!(note(1, 1, 1), Ok(Some(2)));
        assert!(note(1, 2, 0).is_err());
    }
}
