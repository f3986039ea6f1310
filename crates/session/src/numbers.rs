//! Places as numbers: the cuts by which this node writes them, and those by which others did.
//!
//! Invariant: a client's numbers never fall, whichever nodes give them: each is made with the cut of the one before, or a
//! later one.

use std::{
    collections::VecDeque,
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicU64, Ordering::SeqCst},
    },
    time::Duration,
};

use halley_env::Env;
use halley_hub::Hub;
use halley_log::{LogError, Publisher, ReadAnswer, ReadQuery, ShardLog};
use halley_shard::{
    ClusterId, Command, Common, Cut, Places, Reply, Revision, ShardId, limits::CUT_MARKS,
};
use halley_wire::number;
use tokio::sync;

use crate::{
    changes::ordered,
    limits::{CUT_EVERY, CUT_TIME, CUTS_KNOWN, CUTS_SHARED_FROM, LAG_MAX, READ_TIME},
    name::Prover,
};

/// The shard that has the cuts.
const FIRST: ShardId = ShardId::new(0);

/// A number that was read.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Shown {
    /// With one more where gaps behind them are still to be told, as the log notes it.
    pub(crate) places: Places,
    /// The cut that it was made with.
    pub(crate) cut: u64,
}

/// Reads and writes them.
#[derive(Debug)]
pub(crate) struct Numbers {
    log: Arc<dyn ShardLog>,
    publisher: Publisher,
    env: Env,
    known: Mutex<Known>,
    /// When a cut was asked for last; held while one is.
    asked: sync::Mutex<Option<Duration>>,
    /// Answers that need a cut of their own queue here before `asked`, so that a shared cut waits behind one of them at most.
    own: sync::Mutex<()>,
    /// How many shared cuts were asked for.
    shared_count: AtomicU64,
    /// The last shared cut, and which one of these it was; locked while the next is made.
    shared: sync::Mutex<(Places, u64)>,
}

#[derive(Debug, Default)]
struct Known {
    cluster: Option<ClusterId>,
    prover: Option<Prover>,
    /// Each with until when numbers are made with it: the log remembers it for longer than that and a session's life together.
    cuts: VecDeque<(Cut, Duration)>,
}

impl Numbers {
    pub(crate) fn new(log: Arc<dyn ShardLog>, publisher: Publisher, env: Env) -> Self {
        Self {
            log,
            publisher,
            env,
            known: Mutex::default(),
            asked: sync::Mutex::new(None),
            own: sync::Mutex::default(),
            shared_count: AtomicU64::new(0),
            shared: sync::Mutex::default(),
        }
    }

    /// What is known, of the present cluster.
    fn known(&self) -> MutexGuard<'_, Known> {
        let cluster = self.log.cluster().map(|cluster| cluster.id);
        let mut known = self.known.lock().unwrap_or_else(PoisonError::into_inner);
        if known.cluster != cluster {
            *known = Known {
                cluster,
                ..Known::default()
            };
        }
        known
    }

    /// What names are proved with.
    pub(crate) async fn prover(&self) -> Result<Prover, LogError> {
        let known = self.known().prover.clone();
        match known {
            Some(prover) => Ok(prover),
            None => Box::pin(self.learn_prover()).await,
        }
    }

    async fn learn_prover(&self) -> Result<Prover, LogError> {
        let secret = match self.common(None, Revision::ZERO).await? {
            Some(common) => common.secret,
            // Nobody has had a session yet, or this copy has not heard of it: the first secret counts.
            None => self.cut(self.nowhere()?).await?.secret,
        };
        let mut known = self.known();
        let Some(cluster) = known.cluster else {
            return Err(LogError::NoLeader { shard: FIRST });
        };
        Ok(known
            .prover
            .get_or_insert_with(|| Prover::new(secret, cluster))
            .clone())
    }

    fn nowhere(&self) -> Result<Places, LogError> {
        let cluster = self.log.cluster();
        let cluster = cluster.ok_or(LogError::NoLeader { shard: FIRST })?;
        Ok(vec![Revision::ZERO; usize::from(cluster.shards.get())])
    }

    /// The places that a client's number names; `None` where its cut is forgotten.
    pub(crate) async fn read(&self, shown: i64) -> Result<Option<Shown>, LogError> {
        let (shown, owes_gaps) = (shown.unsigned_abs(), shown < 0);
        let mark = number::mark(shown);
        if mark >= CUT_MARKS {
            return Ok(None);
        }
        let is_meant = |cut: &&Cut| cut.number % CUT_MARKS == mark;
        let cut = {
            let known = self.known();
            let mut cuts = known.cuts.iter().rev().map(|(cut, _)| cut);
            // Planted: see docs/internals/planted-bugs.md.
            match cfg!(halley_bug = "stale_cut") {
                true => cuts.next().cloned(),
                false => cuts.find(is_meant).cloned(),
            }
        };
        let cut = match cut {
            Some(cut) => cut,
            None => match Box::pin(self.find(mark)).await? {
                Some(cut) => cut,
                None => return Ok(None),
            },
        };
        let mut places = number::places(shown, &cut);
        places.extend(owes_gaps.then_some(Revision::ZERO));
        Ok(Some(Shown {
            places,
            cut: cut.number,
        }))
    }

    async fn find(&self, mark: u64) -> Result<Option<Cut>, LogError> {
        let mut found = self.common(Some(mark), Revision::ZERO).await?;
        if found.as_ref().is_none_or(|common| common.cut.is_none()) {
            // Another node may have made it a moment ago.
            let head = self.log.barrier(FIRST, READ_TIME).await?;
            found = self.common(Some(mark), head).await?;
        }
        self.learn(found.as_ref());
        Ok(found.and_then(|common| common.cut))
    }

    async fn common(
        &self,
        mark: Option<u64>,
        at_least: Revision,
    ) -> Result<Option<Common>, LogError> {
        let query = ReadQuery::Common(mark);
        match self.log.read(FIRST, query, at_least, READ_TIME).await? {
            ReadAnswer::Common(common) => Ok(common),
            _ => Err(LogError::UnknownOutcome),
        }
    }

    /// The number of `places`, for a client whose last one was made with the cut `after`. Of shards that it does not read,
    /// `heads` tells where they are. Where nothing lies between `least` and its place, a client may be told to be anywhere there.
    pub(crate) async fn write(
        self: &Arc<Self>,
        places: &[Option<Revision>],
        least: &[Option<Revision>],
        after: u64,
        heads: impl Fn(ShardId) -> Revision,
    ) -> Result<u64, LogError> {
        if let Some(number) = self.written(places, least, after) {
            return Ok(number);
        }
        let at = |(index, place): (usize, &Option<Revision>)| {
            let shard = ShardId::new(u16::try_from(index).unwrap_or(u16::MAX));
            place.unwrap_or_else(|| heads(shard))
        };
        let cut = places.iter().enumerate().map(at).collect();
        let (numbers, places, least) = (Arc::clone(self), places.to_vec(), least.to_vec());
        let writing = async move { numbers.write_anew(&places, &least, after, cut).await };
        self.env.unattended("session-cut", Box::pin(writing)).await
    }

    /// The same with a `cut` that is still to be made.
    async fn write_anew(
        &self,
        places: &[Option<Revision>],
        least: &[Option<Revision>],
        after: u64,
        cut: Places,
    ) -> Result<u64, LogError> {
        loop {
            let _own = self.own.lock().await;
            // Whoever was waited for may have asked for the same.
            if let Some(number) = self.written(places, least, after) {
                return Ok(number);
            }
            let mut asked = self.asked.lock().await;
            self.wait_until_due(&mut asked).await;
            self.cut(cut.clone()).await?;
            // Others wait for their turn, and would have it first.
            if let Some(number) = self.written(places, least, after) {
                return Ok(number);
            }
        }
    }

    /// Whether no cut serves for [`Numbers::write`], and others wait for cuts too: then a [shared](Numbers::shared_cut) one comes sooner.
    pub(crate) fn needs_shared_cut(
        &self,
        places: &[Option<Revision>],
        least: &[Option<Revision>],
        after: u64,
    ) -> bool {
        places.len() >= CUTS_SHARED_FROM
            && (self.own.try_lock().is_err() || self.shared.try_lock().is_err())
            && self.written(places, least, after).is_none()
    }

    /// The first cut that is asked for from now on for all who wait, at the places that `hub` has come to by then. `None` where an
    /// earlier one turns out to serve for [`Numbers::write`].
    pub(crate) async fn shared_cut(
        self: &Arc<Self>,
        hub: &Hub,
        places: &[Option<Revision>],
        least: &[Option<Revision>],
        after: u64,
    ) -> Result<Option<Places>, LogError> {
        let (numbers, hub) = (Arc::clone(self), hub.clone());
        let (places, least) = (places.to_vec(), least.to_vec());
        let before = self.shared_count.load(SeqCst);
        let sharing = async move {
            let mut shared = numbers.shared.lock().await;
            if shared.1 <= before {
                let mut asked = numbers.asked.lock().await;
                if numbers.written(&places, &least, after).is_some() {
                    return Ok(None);
                }
                numbers.wait_until_due(&mut asked).await;
                let count = numbers.shared_count.fetch_add(1, SeqCst) + 1;
                let mut heads = numbers.nowhere()?;
                for (shard, head) in (0..).map(ShardId::new).zip(&mut heads) {
                    *head = hub.delivered(shard);
                }
                numbers.cut(heads.clone()).await?;
                *shared = (heads, count);
            }
            Ok(Some(shared.0.clone()))
        };
        self.env.unattended("session-cut", Box::pin(sharing)).await
    }

    /// Until the next cut may be `asked` for.
    async fn wait_until_due(&self, asked: &mut Option<Duration>) {
        let clock = &self.env.clock;
        if let Some(last) = *asked {
            let due = last + CUT_EVERY;
            clock.sleep(due.saturating_sub(clock.monotonic())).await;
        }
        *asked = Some(clock.monotonic());
    }

    fn written(
        &self,
        places: &[Option<Revision>],
        least: &[Option<Revision>],
        after: u64,
    ) -> Option<u64> {
        let now = self.env.clock.monotonic();
        // Of many shards a cut does not reach far: what is published in them for others would need another one each time.
        let reach = number::reach(places.len());
        let near = |cut: &Cut| {
            let each = places.iter().zip(&cut.places).zip(least);
            let each = each.map(|((place, from), least)| {
                let place = (*place)?;
                let farthest = Revision::new(from.get().saturating_add(reach));
                let is_near = place.get().saturating_sub(farthest.get()) <= LAG_MAX;
                let may_wait = is_near && least.is_some_and(|least| least <= farthest);
                Some(if may_wait { place.min(farthest) } else { place })
            });
            each.collect::<Vec<_>>()
        };
        let known = self.known();
        let serves = |(cut, until): &&(Cut, Duration)| cut.number >= after && now < *until;
        let cuts = known.cuts.iter().filter(serves);
        let numbers =
            cuts.filter_map(|(cut, _)| Some((cut.number, number::number(cut, &near(cut))?)));
        numbers.max().map(|(_, number)| number)
    }

    /// How many are known.
    #[cfg(test)]
    pub(crate) fn cuts(&self) -> usize {
        self.known().cuts.len()
    }

    /// Has a cut made.
    async fn cut(&self, places: Places) -> Result<Common, LogError> {
        let mut secret = [0; 16];
        self.env.rng.fill(&mut secret);
        let command = Command::Cut { secret, places };
        let order = |left| self.publisher.command(FIRST, &command, left);
        let reply = ordered(&self.env, FIRST, order).await?;
        let Reply::Common(common) = reply else {
            return Err(LogError::UnknownOutcome);
        };
        self.learn(Some(&common));
        Ok(common)
    }

    fn learn(&self, common: Option<&Common>) {
        let Some(Common {
            cut: Some(cut),
            passed_ms,
            ..
        }) = common
        else {
            return;
        };
        let left = CUT_TIME.saturating_sub(Duration::from_millis(*passed_ms));
        let until = self.env.clock.monotonic() + left;
        let mut known = self.known();
        known.cuts.push_back((cut.clone(), until));
        if known.cuts.len() > CUTS_KNOWN {
            known.cuts.pop_front();
        }
    }
}
