//! Answers to the members of a cohort: the events are written down once, and each answer is one write.
//!
//! Invariant: a member is told, to the byte, what it would be told by itself. One that takes less than all of it leaves with the
//! rest.

use std::{mem::take, time::Duration};

use halley_session::{Batch, Cohort};
use halley_wire::bayeux::UsualAnswer;

use super::{
    member::{Member, Way},
    open::{End, Open},
};
use crate::{
    bare,
    carrier::websocket::frames,
    endpoint::bayeux::{usual_answer, write_events},
    front::Manner,
    limits::{ANSWERS_TOGETHER, SLICE_TIME, TOGETHER_BYTES},
    meters::Sums,
};

const FETCHED_TOGETHER: usize = Cohort::<Member>::FETCHED_TOGETHER;

/// What the answers of a batch are made of.
struct Parts {
    events: Vec<u8>,
    /// Where each of them begins.
    starts: Vec<usize>,
    answer: UsualAnswer,
    /// Answers that are made and not written yet, one behind the other.
    whole: Vec<u8>,
    /// Whose each is, and where it ends.
    made: Vec<(usize, usize)>,
    /// What they count for, and how many of them are those of long polls.
    sums: Sums,
    polls: u64,
}

impl Open {
    /// Answers the members of `batch`.
    pub(super) async fn answer(&mut self, batch: Batch) -> Result<(), End> {
        let front = self.front.clone();
        let clock = &front.env().clock;
        self.gathering.rest()?;
        let mut starts = Vec::with_capacity(batch.events.len());
        let replays = self.cohort.kind().replays();
        let mut parts = Parts {
            events: write_events(&batch.events, false, replays, |start| starts.push(start)),
            starts,
            answer: usual_answer(&front, batch.number),
            whole: Vec::new(),
            made: Vec::with_capacity(ANSWERS_TOGETHER),
            sums: Sums::default(),
            polls: 0,
        };
        let mut members = batch.members.iter().copied().enumerate();
        while members.len() > 0 {
            let turn = front.cohorts().turn().await;
            let (now, date) = (clock.monotonic(), bare::date_line(clock.wall_ms()));
            for (count, (index, number)) in (1..).zip(&mut members) {
                if index % FETCHED_TOGETHER == 0 {
                    let next = batch.members[index..].iter().take(FETCHED_TOGETHER);
                    self.cohort.fetch(next.copied(), Member::fetch);
                }
                let is_unusual = |member: &mut Member| match batch.number {
                    Some(_) => member.is_unusual(now),
                    // The log has noted its batch: only the end of its right keeps it from that.
                    None => !member.regular.may_read(now),
                };
                match self.cohort.with(number).is_none_or(is_unusual) {
                    true => self.cohort.release(number),
                    false => self.make(&batch, number, &date, &mut parts),
                }
                if count % ANSWERS_TOGETHER == 0 || parts.whole.len() >= TOGETHER_BYTES {
                    self.write(&mut parts, now);
                    if clock.monotonic() >= now + SLICE_TIME {
                        break;
                    }
                }
            }
            self.write(&mut parts, now);
            // The log's threads may share this processor, and a publisher waits for them.
            std::thread::yield_now();
            self.let_go().await;
            tokio::task::yield_now().await;
            drop(turn);
        }
        Ok(())
    }

    /// Makes the answer to a member.
    fn make(&mut self, batch: &Batch, number: usize, date: &str, parts: &mut Parts) {
        let Some((asked, had, member)) = self.cohort.give(batch, number) else {
            return;
        };
        let start = parts.starts.get(had);
        let events = start.map_or(&[][..], |start| &parts.events[*start..]);
        let list = parts.answer.list(events, &asked.request);
        let (front, whole) = (&self.front, &mut parts.whole);
        match &member.way {
            Way::Polls(polls) => polls.manner().write(front, date, &list, whole),
            Way::Socket(_) => frames::text_of(&list, whole),
        }
        let delivered = (parts.starts.len() - had, events.len());
        member.regular.answered(delivered, &mut parts.sums);
        parts.polls += u64::from(matches!(member.way, Way::Polls(_)));
        parts.made.push((number, whole.len()));
    }

    /// Writes the answers that are made.
    fn write(&mut self, parts: &mut Parts, now: Duration) {
        let meters = self.front.meters();
        meters.bayeux.note_sums(take(&mut parts.sums));
        if parts.polls > 0 {
            Manner::note_written(&self.front, take(&mut parts.polls));
        }
        let mut begin = 0;
        for (number, end) in parts.made.drain(..) {
            let answer = &parts.whole[std::mem::replace(&mut begin, end)..end];
            let member = self.cohort.with(number);
            if member.is_some_and(|member| !member.write(answer, now)) {
                self.cohort.release(number);
            }
        }
        parts.whole.clear();
    }
}
