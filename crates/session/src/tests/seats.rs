//! A member's next request and an older one that was held up, each on a thread of its own: the later one has the seat.

use std::{
    hint::black_box,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::SeqCst},
    },
    thread,
    time::Duration,
};

use halley_shard::SessionId;

use crate::seats::{Seated, Seats};

const LAST: Duration = Duration::ZERO;
const HELD_UP: Duration = Duration::from_millis(1);
const NEXT: Duration = Duration::from_millis(2);

fn sit(seats: &Arc<Seats>, session: u128, came: Duration) -> Option<Seated> {
    seats.sit(SessionId(session.to_be_bytes()), came, || false)
}

#[test]
fn a_seat_that_is_kept_is_not_taken_by_an_older_request() {
    let seats = Arc::default();
    let member = sit(&seats, 1, LAST).expect("it is free");
    assert!(member.seat.keep(NEXT));
    assert!(sit(&seats, 1, HELD_UP).is_none());
    assert!(member.is_newest() && !member.seat.has_any());
}

#[test]
fn a_seat_that_was_taken_is_not_kept_but_taken_back() {
    let seats = Arc::default();
    let member = sit(&seats, 1, LAST).expect("it is free");
    let held_up = sit(&seats, 1, HELD_UP).expect("it is the newest so far");
    assert!(!member.seat.keep(NEXT));
    let next = sit(&seats, 1, NEXT).expect("it is the newest");
    assert!(next.is_newest() && held_up.seat.has_any());
}

/// Lets two threads go at the same instant. From a `Barrier`, one of them would wake microseconds later.
fn meet(arrivals: &AtomicUsize) {
    let both = (arrivals.fetch_add(1, SeqCst) + 1).next_multiple_of(2);
    for spins in 0.. {
        if arrivals.load(SeqCst) >= both {
            return;
        }
        if spins > 10_000 {
            thread::yield_now();
        }
    }
}

#[test]
fn of_two_requests_at_once_exactly_one_has_the_seat() {
    const SESSIONS: u128 = 2_000;
    let (seats, arrivals) = (Arc::default(), AtomicUsize::new(0));
    let members = (0..SESSIONS).map(|session| sit(&seats, session, LAST).expect("it is free"));
    let members: Vec<_> = members.collect();
    let (kept, taken) = thread::scope(|scope| {
        let taking = scope.spawn(|| {
            let take = |session| {
                meet(&arrivals);
                sit(&seats, session, HELD_UP).is_some()
            };
            (0..SESSIONS).map(take).collect::<Vec<_>>()
        });
        let keep = |(delay, member): (_, &Seated)| {
            meet(&arrivals);
            // The other thread has a longer way to the seat.
            (0..delay % 500).for_each(|step| _ = black_box(step));
            member.seat.keep(NEXT)
        };
        let kept: Vec<_> = members.iter().enumerate().map(keep).collect();
        (kept, taking.join().expect("it does not panic"))
    });
    let both_or_none = kept
        .iter()
        .zip(taken)
        .position(|(kept, taken)| *kept == taken);
    assert_eq!(both_or_none, None);
}
