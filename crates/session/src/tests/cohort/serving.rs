//! Serves requests in cohorts wherever they may be, as a listener does whose clients keep their connections.

use std::{collections::BTreeMap, sync::Mutex, task::Waker, time::Duration};

use halley_hub::Told;
use halley_shard::SessionId;
use tokio::sync::{mpsc, oneshot};

use crate::{Answered, Apart, Asked, Batch, Cohort, Connecting, Kind, Left, Refused, Sessions};

/// The cohorts of one node.
#[derive(Default)]
pub(crate) struct Serving {
    cohorts: Mutex<BTreeMap<Kind, mpsc::UnboundedSender<Comes>>>,
    /// Where each was answered last, and its number there.
    members: Mutex<BTreeMap<SessionId, (mpsc::UnboundedSender<Comes>, usize)>>,
    counted: Mutex<Counted>,
}

/// Answers that cohorts have given.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Counted {
    pub(crate) all: usize,
    /// To who had joined by an earlier request.
    pub(crate) stayed: usize,
    /// Where there were other members.
    pub(crate) among_others: usize,
}

enum Comes {
    Joins(Box<Connecting>, Member),
    Asks(usize, Asked, oneshot::Sender<Came>),
}

enum Came {
    /// With its number, and how many members there are.
    Answered(Answered, usize, usize),
    Left(Box<Connecting>),
}

struct Member {
    id: SessionId,
    waits: Option<oneshot::Sender<Came>>,
}

impl Serving {
    pub(crate) fn counted(&self) -> Counted {
        *self.counted.lock().unwrap()
    }

    /// As [`Sessions::connect`].
    pub(crate) async fn connect(&self, node: &Sessions, asked: Asked) -> Result<Answered, Refused> {
        let id = asked.name.id;
        let known = self.members.lock().unwrap().remove(&id);
        if let Some((cohort, number)) = known.filter(|_| !asked.wait.is_zero()) {
            let (waits, came) = oneshot::channel();
            drop(cohort.send(Comes::Asks(number, asked.clone(), waits)));
            if let Ok(came) = came.await {
                return self.answer(id, came, cohort, true).await;
            }
        }
        let mut connecting = node.take_up(asked).await?;
        let Some((kind, _)) = connecting.kind(None).await else {
            return connecting.answer().await;
        };
        let known = self.cohorts.lock().unwrap().get(&kind).cloned();
        let cohort = match known.filter(|cohort| !cohort.is_closed()) {
            Some(known) => known,
            None => {
                let Some(cohort) = Cohort::begin(kind.clone(), &mut connecting).await else {
                    return connecting.answer().await;
                };
                let (comes, come) = mpsc::unbounded_channel();
                tokio::spawn(serve(cohort, come));
                self.cohorts.lock().unwrap().insert(kind, comes.clone());
                comes
            }
        };
        let (waits, came) = oneshot::channel();
        let waits = Some(waits);
        let joins = Comes::Joins(Box::new(connecting), Member { id, waits });
        assert!(cohort.send(joins).is_ok());
        let came = came.await.expect("it is told");
        self.answer(id, came, cohort, false).await
    }

    async fn answer(
        &self,
        id: SessionId,
        came: Came,
        cohort: mpsc::UnboundedSender<Comes>,
        has_stayed: bool,
    ) -> Result<Answered, Refused> {
        match came {
            Came::Left(mut connecting) => connecting.answer().await,
            Came::Answered(answered, number, members) => {
                self.members.lock().unwrap().insert(id, (cohort, number));
                let mut counted = self.counted.lock().unwrap();
                counted.all += 1;
                counted.stayed += usize::from(has_stayed);
                counted.among_others += usize::from(members > 1);
                Ok(answered)
            }
        }
    }
}

async fn serve(mut cohort: Cohort<Member>, mut come: mpsc::UnboundedReceiver<Comes>) {
    let mut comes = Vec::new();
    come.recv_many(&mut comes, usize::MAX).await;
    while step(&mut cohort, &mut comes).await.is_ok() && !cohort.is_empty() {
        let_go(&mut cohort);
        tokio::select! {
            biased;
            1.. = come.recv_many(&mut comes, usize::MAX) => {}
            () = cohort.ready() => {}
            // In place of wakers, and of sockets that are closed.
            () = tokio::time::sleep(Duration::from_millis(20)) => {}
        }
    }
    cohort.numbers().for_each(|number| cohort.release(number));
    let_go(&mut cohort);
    for comes in comes
        .into_iter()
        .chain(std::iter::from_fn(|| come.try_recv().ok()))
    {
        if let Comes::Joins(connecting, member) = comes {
            member.tell(Came::Left(connecting));
        }
    }
}

fn take_up(cohort: &mut Cohort<Member>, comes: Comes) {
    match comes {
        Comes::Joins(mut connecting, member) => match cohort.fit(&mut connecting) {
            Some(fit) => {
                cohort.admit((*connecting, fit), member, |_| Waker::noop().clone());
            }
            None => member.tell(Came::Left(connecting)),
        },
        Comes::Asks(number, asked, waits) => {
            let is_member = cohort
                .with(number)
                .is_some_and(|one| one.id == asked.name.id);
            if is_member && cohort.ask(number, &asked.request, asked.shown) {
                cohort.with(number).expect("it stays").waits = Some(waits);
            } else if is_member {
                cohort.release(number);
            }
        }
    }
}

async fn step(cohort: &mut Cohort<Member>, comes: &mut Vec<Comes>) -> Result<(), Apart> {
    cohort.take()?;
    comes.drain(..).for_each(|comes| take_up(cohort, comes));
    for number in cohort.numbers() {
        cohort.look_at(number);
        let waits = cohort.with(number).and_then(|one| one.waits.as_ref());
        if waits.is_some_and(oneshot::Sender::is_closed) {
            cohort.release(number);
        }
    }
    cohort.look();
    while let Some(batch) = cohort.next(|_| false).await? {
        let has_more = cohort.note_more(&batch, |_| false);
        answer(cohort, &batch);
        if !has_more {
            break;
        }
    }
    Ok(())
}

fn answer(cohort: &mut Cohort<Member>, batch: &Batch) {
    let members = cohort.len();
    for number in batch.members.iter().copied() {
        if let Some((_, had, member)) = cohort.give(batch, number) {
            let answered = Answered {
                given: Told::Own(batch.events[had..].to_vec()),
                number: batch.number,
                ..Answered::default()
            };
            let waits = member.waits.take().expect("it waits");
            let _gone = waits.send(Came::Answered(answered, number, members));
        }
    }
}

fn let_go(cohort: &mut Cohort<Member>) {
    for Left {
        connecting, with, ..
    } in cohort.left()
    {
        if let Some(connecting) = connecting {
            with.tell(Came::Left(Box::new(connecting)));
        }
    }
}

impl Member {
    fn tell(self, came: Came) {
        let _gone = self.waits.expect("it waits").send(came);
    }
}
