//! Streams that are told the same, written to by one task: what `crates/http/src/carrier/cohort.rs` does, with pauses in
//! which anything may happen.
//!
//! Invariant: a member is served here or alone, never both.

use std::{
    cell::RefCell,
    rc::{Rc, Weak},
};

use halley_hub::{Cohort, Found, Leaver, Numbered};
use tokio::time::Instant;

use super::{ALONE_MS, Alone, KEEPALIVE, Member, Selection, Streams, encode, progress};

/// Of a hundred slices of a pass, those before which somebody must leave.
const LEAVES: u64 = 6;
/// Of a hundred readings, those that are made some time before they are written.
const READS_AHEAD: u64 = 10;
/// Of a hundred readers that are not level with the others, those that begin a cohort of their own.
const BEGINS: u64 = 10;

/// A cohort that can be joined.
#[derive(Debug)]
pub(super) struct Company(RefCell<Option<State>>);

impl Numbered for Member {}

#[derive(Debug)]
struct State {
    cohort: Cohort<Member>,
    spoke: Instant,
}

/// What the task of a cohort does next.
enum Next<F> {
    /// Writes what was begun.
    Write,
    /// Asks again.
    Again,
    /// Waits for news, or until a sign of life is due.
    Wait(F, Instant),
    /// Nobody is there any more.
    End,
}

impl Streams {
    /// Has others take care of a reader that is told what they are told, or begins with it; given back where it is not level
    /// with them.
    pub(super) fn join(self: &Rc<Self>, mut alone: Alone) -> Option<Alone> {
        if !alone.subscription.is_idle() || Instant::now() < alone.until {
            return Some(alone);
        }
        let selection: Selection = alone.subscription.interests().into_iter().collect();
        let mut cohorts = self.cohorts.borrow_mut();
        let open = cohorts.entry(selection.clone()).or_default();
        open.retain(|company| company.strong_count() > 0);
        for company in open.iter().filter_map(Weak::upgrade) {
            if let Some(state) = &mut *company.0.borrow_mut()
                && let Some(place) = state.cohort.place_for(&mut alone.subscription)
            {
                self.say(&alone.member, "joins others");
                place.take(alone.member, alone.subscription);
                self.joined.set(self.joined.get() + 1);
                return None;
            }
        }
        if !open.is_empty() && !self.rng.chance(BEGINS) {
            return Some(alone);
        }
        let company = Rc::new(Company(RefCell::new(Some(State {
            cohort: Cohort::new(alone.member, alone.subscription),
            spoke: alone.spoke,
        }))));
        open.push(Rc::downgrade(&company));
        self.begin(Rc::clone(self).together(company, selection));
        None
    }

    async fn together(self: Rc<Self>, company: Rc<Company>, selection: Selection) {
        let mut woken = true;
        loop {
            if woken && self.rng.chance(READS_AHEAD) {
                self.read_ahead(&company).await;
            }
            let next = self.next(&company, woken);
            woken = true;
            match next {
                Next::Write => self.write(&company).await,
                Next::Again => tokio::task::yield_now().await,
                Next::Wait(news, until) => {
                    woken = tokio::select! {
                        biased;
                        () = news => true,
                        () = tokio::time::sleep_until(until) => false,
                    };
                }
                Next::End => break,
            }
        }
        if let Some(open) = self.cohorts.borrow_mut().get_mut(&selection) {
            open.retain(|other| !std::ptr::eq(other.as_ptr(), &*company));
        }
    }

    /// As while tokens are being revoked: time passes between reading and writing, and a member may have to leave.
    async fn read_ahead(self: &Rc<Self>, company: &Company) {
        if let Some(state) = &mut *company.0.borrow_mut() {
            state.cohort.read_ahead(self.budget());
        }
        tokio::time::sleep(self.rng.millis(0, 50)).await;
        if let Some(state) = &mut *company.0.borrow_mut()
            && self.rng.chance(30)
            && let Some(leaver) = state.cohort.leave()
        {
            self.release(leaver);
        }
    }

    /// Takes what there is for everybody, and begins to write it.
    fn next(
        self: &Rc<Self>,
        company: &Company,
        woken: bool,
    ) -> Next<impl Future<Output = ()> + use<>> {
        let mut held = company.0.borrow_mut();
        let Some(state) = held.as_mut().filter(|state| !state.cohort.is_empty()) else {
            *held = None;
            return Next::End;
        };
        let cohort = &mut state.cohort;
        let given = cohort.take(self.budget());
        self.look_at(woken, given.as_deref().unwrap_or_default());
        let subscription = cohort.subscription();
        let frame = match &given {
            Ok(given) if !given.is_empty() => encode(given),
            Ok(_) if subscription.is_idle() => {
                let due = state.spoke + KEEPALIVE;
                if Instant::now() < due {
                    return Next::Wait(subscription.news(), due);
                }
                let mut leavers = Vec::new();
                cohort.look(0, cohort.len(), &mut leavers, |member| {
                    match member.socket.has_gone() {
                        true => Found::Gone,
                        false => Found::Here,
                    }
                });
                progress(&cohort.subscription().cursor())
            }
            Ok(_) if !subscription.is_behind() => return Next::Again,
            Ok(_) | Err(_) => {
                while let Some(leaver) = cohort.leave() {
                    self.release(leaver);
                }
                *held = None;
                return Next::End;
            }
        };
        cohort.begin(frame);
        state.spoke = Instant::now();
        Next::Write
    }

    /// Writes to all, a few at a time.
    async fn write(self: &Rc<Self>, company: &Company) {
        loop {
            if let Some(state) = &mut *company.0.borrow_mut() {
                if self.rng.chance(LEAVES)
                    && let Some(leaver) = state.cohort.leave()
                {
                    self.release(leaver);
                }
                for _ in 0..=self.rng.place(2) {
                    let write = |member: &mut Member, bytes: &[u8]| member.socket.write(bytes);
                    if let Some(leaver) = state.cohort.serve(write) {
                        self.release(leaver);
                    }
                }
                if !state.cohort.is_writing() {
                    return;
                }
            }
            match self.rng.chance(50) {
                true => tokio::task::yield_now().await,
                false => tokio::time::sleep(self.rng.millis(0, 5)).await,
            }
        }
    }

    /// Serves a member alone from now on.
    fn release(self: &Rc<Self>, leaver: Leaver<Member>) {
        let lacks = leaver.rest.len();
        self.say(
            &leaver.member,
            &format!("leaves others, {lacks} bytes short,"),
        );
        let now = Instant::now();
        let alone = Alone {
            member: leaver.member,
            subscription: leaver.subscription,
            rest: leaver.rest,
            spoke: now,
            until: now + self.rng.millis(0, ALONE_MS),
        };
        self.begin(Rc::clone(self).alone(alone));
    }
}
