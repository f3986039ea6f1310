//! Subscribers in calm: they wait in open sessions for what is said into the silence, and read up to the head.
//!
//! Invariant: nothing but its node wakes who waits.

use std::{rc::Rc, time::Duration};

use futures_util::{FutureExt as _, StreamExt as _, stream::FuturesUnordered};
use halley_checker::history::End;
use halley_env::Rng as _;
use halley_hub::EndReason;
use halley_shard::{ChannelName, Cursor, Since};
use tokio::{sync::Notify, time::Instant};

use super::{Life, Stay, reading::Reading};
use crate::{broker::Broker, node::Role, seeded::SeededRng};

/// Once nothing is published any more, somebody new begins at the beginning: at an edge that was just started, and
/// at a replica.
pub(crate) async fn late(broker: &Rc<Broker>) -> Result<(), String> {
    let rng = SeededRng::new(broker.plan.seed ^ 0x6c61_7465);
    let edge = rng.place(broker.plan.edges);
    broker.restart_edge(edge, rng.next_u64()).await;
    let replica = &broker.nodes[rng.place(broker.nodes.len())];
    let replica = replica.role().ok_or("somebody does not run in calm")?;
    let roles = [broker.edge(edge), replica];
    for (index, role) in (broker.plan.subscribers..).zip(roles) {
        let mut life = Life::new(Rc::clone(broker), index);
        life.since = Since::Earliest;
        let mut stay = life.settle_at(&role).await?;
        if let Some(end) = life.finish(&mut stay).await? {
            return Err(format!("{} ended in calm: {end:?}", life.name));
        }
    }
    Ok(())
}

impl Life {
    /// Opens a session in calm, at whomever.
    pub(super) async fn settle(&mut self) -> Result<Stay, String> {
        let role = self.broker.pick(&self.rng);
        self.settle_at(&role.ok_or("nobody serves in calm")?).await
    }

    /// Opens a session in calm, where nobody may refuse it.
    pub(super) async fn settle_at(&mut self, role: &Role) -> Result<Stay, String> {
        let (session, opened) = self.open(role).await;
        let subscription = opened.map_err(|error| format!("{}: {error:?}", self.name))?;
        let role = role.clone();
        Ok(Stay {
            role,
            session,
            subscription,
        })
    }

    /// Waits in an open session for what is said into the silence. Whoever listens is woken by the node alone: only
    /// what has been woken is looked at. Gives why the session ended, if its node ended it before all was said.
    pub(super) async fn wait(&self, stay: &mut Stay) -> Result<Option<EndReason>, String> {
        let (since, stop) = (Instant::now(), Notify::new());
        let Stay {
            role,
            session,
            subscription,
        } = stay;
        let listening = async {
            loop {
                let next = tokio::select! {
                    biased;
                    () = stop.notified() => return Ok(None),
                    () = role.process.gone() => return Err(format!("{}: its node went in calm", self.name)),
                    next = subscription.next(self.budget()) => next,
                };
                match next {
                    Ok(deliveries) => self.take(*session, deliveries),
                    Err(end) => return Ok(Some(end)),
                }
            }
        };
        let watching = async {
            self.broker.silence.end().await;
            loop {
                let has = |channel: &ChannelName, offset| self.has(channel, offset);
                let (all, until) = self.broker.silence.all_of(since, has);
                if all || until.is_none_or(|until| until < Instant::now()) {
                    break;
                }
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
            stop.notify_one();
            Ok(None)
        };
        let both = [listening.boxed_local(), watching.boxed_local()];
        let mut both: FuturesUnordered<_> = both.into_iter().collect();
        while let Some(ended) = both.next().await {
            if let Some(end) = ended? {
                return Ok(Some(end));
            }
        }
        Ok(None)
    }

    /// Whether it was given this, told that it is gone, or never asked for it.
    fn has(&self, channel: &ChannelName, offset: u64) -> bool {
        let asked = self.interests.iter();
        let heard = self.heard.borrow().get(channel).copied();
        self.vague.get()
            || heard.is_some_and(|heard| heard >= offset)
            || !asked.into_iter().any(|interest| interest.matches(channel))
    }

    /// Reads until this copy has reached the log's head and there is nothing more. Gives why the session ended, if its node ended it.
    pub(super) async fn finish(&self, stay: &mut Stay) -> Result<Option<EndReason>, String> {
        let (session, subscription) = (stay.session, &mut stay.subscription);
        let deadline = Instant::now() + Duration::from_secs(60);
        let mut due = None;
        loop {
            let budget = self.budget();
            let taken = match subscription.take(budget) {
                Ok(taken) => taken,
                Err(end) => return Ok(Some(end)),
            };
            if taken.is_empty() && subscription.rests().await {
                if self.held(subscription, &mut due).await {
                    break;
                }
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
            self.take(session, taken);
            if Instant::now() > deadline {
                return Err(format!("{} did not settle within 60 s", self.name));
            }
            tokio::task::yield_now().await;
        }
        self.broker.recorder.closes(session, End::Left);
        self.broker.recorder.settled(self.index);
        Ok(None)
    }

    /// Whether the subscription has reached the heads that were `due` when it was quiet first. Those of the moment would run
    /// away from it: what sessions note moves them without any publish.
    async fn held(&self, subscription: &mut Reading, due: &mut Option<Cursor>) -> bool {
        let cursor = subscription.cursor();
        if due.is_none() {
            *due = self.broker.heads(&cursor).await;
        }
        let reaches = |due: &Cursor| {
            let mut heads = due.positions().iter();
            heads.all(|(shard, head)| cursor.get(*shard) >= Some(*head))
        };
        due.as_ref().is_some_and(reaches)
    }
}
