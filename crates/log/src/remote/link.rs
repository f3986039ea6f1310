//! Which upstream answers, and which cluster it belongs to.
//!
//! Invariant: once known, the cluster stays, until a whole round of asking has found every upstream in
//! another one: then the upstream's history was replaced, and this log follows it.

use std::{
    collections::BTreeMap,
    pin::pin,
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use halley_env::{BoxFuture, Clock, Env};
use halley_shard::level;
use metrics::{counter, gauge};
use tokio::sync::{Notify, futures::Notified};
use tracing::{debug, error, info, warn};

use super::{Upstream, UpstreamError, UpstreamStanding};
use crate::{Cluster, LogError, backoff::Backoff, limits, route::Leaderless};

/// How much longer than told an upstream may take to say that time is up.
const GRACE: Duration = Duration::from_millis(250);
/// A call that had less time may get no answer from a healthy upstream.
const HASTY_BELOW: Duration = Duration::from_secs(1);

/// The upstreams and what is known of them.
#[derive(Debug)]
pub(super) struct Link {
    upstreams: Vec<Arc<dyn Upstream>>,
    env: Env,
    state: Mutex<State>,
    changed: Notify,
    pub(super) leaderless: Leaderless,
}

/// A call or a stream to an upstream, as it began.
#[derive(Clone, Copy, Debug)]
pub(super) struct Call {
    pub(super) upstream: usize,
    /// [`Link::finds`] then.
    finds: u64,
}

#[derive(Debug, Default)]
struct State {
    cluster: Option<Cluster>,
    /// How things stand in this cluster, as an upstream has told last.
    told: Option<UpstreamStanding>,
    /// When an upstream was heard last.
    heard: Duration,
    /// The upstream that has answered, and has not failed since.
    up: Option<usize>,
    /// How often one was found.
    finds: u64,
    /// Counts the answers of whichever upstream is `up`.
    answers: u64,
    /// A call to that one has failed that proves nothing: the next question of how things stand decides.
    is_suspected: bool,
    /// The one that was kept to until it left in order, and how that looked; until another round of asking is over.
    left: Option<(usize, String)>,
    /// The one to ask first.
    preferred: usize,
    /// Why upstreams did not answer when they were asked last.
    silent: BTreeMap<usize, String>,
    closed: bool,
}

impl Link {
    pub(super) fn new(upstreams: Vec<Arc<dyn Upstream>>, env: Env) -> Self {
        assert!(!upstreams.is_empty(), "an edge has at least one upstream");
        Self {
            upstreams,
            env,
            state: Mutex::default(),
            changed: Notify::new(),
            leaderless: Leaderless::default(),
        }
    }

    pub(super) fn env(&self) -> &Env {
        &self.env
    }

    pub(super) fn upstreams(&self) -> usize {
        self.upstreams.len()
    }

    pub(super) fn upstream(&self, index: usize) -> &dyn Upstream {
        self.upstreams[index].as_ref()
    }

    pub(super) fn cluster(&self) -> Option<Cluster> {
        self.state().cluster
    }

    /// How things stand in the cluster, as told last.
    pub(super) fn told(&self) -> Option<UpstreamStanding> {
        self.state().told.clone()
    }

    /// The upstream `index` has said something.
    pub(super) fn note_heard(&self, index: usize) {
        let (now, mut state) = (self.env.clock.monotonic(), self.state());
        state.heard = now;
        if state.up == Some(index) {
            state.answers += 1;
        }
    }

    /// Whether no upstream has answered for so long that nobody should wait for one.
    pub(super) fn is_lost(&self) -> bool {
        let (now, state) = (self.env.clock.monotonic(), self.state());
        state.up.is_none() && state.heard + limits::LOST_AFTER <= now
    }

    pub(super) fn up(&self) -> Option<usize> {
        self.state().up
    }

    /// Rises whenever an upstream is found, also the same one again.
    pub(super) fn finds(&self) -> u64 {
        self.state().finds
    }

    /// A call to `upstream` that begins now.
    pub(super) fn call(&self, upstream: usize) -> Call {
        let finds = self.finds();
        Call { upstream, finds }
    }

    /// Whether an upstream was found since `call` began. Calls of one broken connection fail one by one, and none may end the next.
    fn is_old(&self, call: Call) -> bool {
        call.finds != self.finds()
    }

    /// Who does not answer, and why, as the end of a sentence.
    pub(super) fn obstacles(&self) -> String {
        let silent = self.state().silent.clone();
        let silent = silent.iter();
        silent
            .map(|(index, why)| format!("; {}: {why}", self.name(*index)))
            .collect()
    }

    pub(super) fn preferred(&self) -> usize {
        self.state().preferred
    }

    pub(super) fn closed(&self) -> bool {
        self.state().closed
    }

    pub(super) fn close(&self) {
        self.change(|state| state.closed = true);
    }

    /// The cluster, once it is known.
    pub(super) async fn formed(&self) -> Cluster {
        self.once(|state| state.cluster).await
    }

    /// The cluster, if it is known within `deadline`.
    pub(super) async fn formed_within(&self, deadline: Duration) -> Option<Cluster> {
        if let Some(cluster) = self.cluster() {
            return Some(cluster);
        }
        tokio::select! {
            biased;
            cluster = self.formed() => Some(cluster),
            () = self.env.clock.sleep(deadline) => None,
        }
    }

    /// Completes after the next change; to be enabled before what it waits for is looked at.
    pub(super) fn changed(&self) -> Notified<'_> {
        self.changed.notified()
    }

    /// An answer within `patience`, or none.
    pub(super) async fn guarded<T>(
        &self,
        call: BoxFuture<'_, Result<T, UpstreamError>>,
        patience: Duration,
    ) -> Result<T, UpstreamError> {
        guarded(call, patience, self.env.clock.as_ref()).await
    }

    /// Takes note of a failed call: unless the upstream itself answered, another one is looked for.
    fn failed(&self, index: usize, error: &UpstreamError) {
        match error {
            UpstreamError::Log(LogError::Draining) => self.part(index, error, true),
            UpstreamError::Log(_) => {}
            UpstreamError::Unreachable(_)
            | UpstreamError::NoAnswer(_)
            | UpstreamError::OtherCluster => self.doubt(index, error),
        }
    }

    /// The same of a call that had so much `time`. All subscribers pay for a change, so one caller's haste causes none.
    pub(super) fn failed_within(&self, call: Call, error: &UpstreamError, time: Duration) {
        let proves_nothing = match error {
            UpstreamError::NoAnswer(_) => time < HASTY_BELOW || self.is_old(call),
            UpstreamError::Unreachable(_) | UpstreamError::OtherCluster => self.is_old(call),
            UpstreamError::Log(_) => false,
        };
        if !(proves_nothing && self.suspect(call.upstream)) {
            self.failed(call.upstream, error);
        }
    }

    /// Takes note of a stream that was lost.
    pub(super) fn lost(&self, stream: Call, why: &dyn std::fmt::Display) {
        if !(self.is_old(stream) && self.suspect(stream.upstream)) {
            self.doubt(stream.upstream, why);
        }
    }

    /// Has `index` asked at once how things stand, and left unless it is heard meanwhile; `false` where it is not kept to.
    pub(super) fn suspect(&self, index: usize) -> bool {
        let mut state = self.state();
        let is_up = state.up == Some(index);
        if is_up && !std::mem::replace(&mut state.is_suspected, true) {
            drop(state);
            self.changed.notify_waiters();
        }
        is_up
    }

    /// Looks for another upstream than `index`, if that one is still kept to.
    pub(super) fn doubt(&self, index: usize, why: &dyn std::fmt::Display) {
        self.part(index, why, self.upstream(index).is_leaving());
    }

    /// The same where it is known whether that one leaves in order: nothing is amiss then, if another round finds one.
    fn part(&self, index: usize, why: &dyn std::fmt::Display, is_leaving: bool) {
        let mut state = self.state();
        if state.preferred == index {
            state.preferred = (index + 1) % self.upstreams.len();
        }
        let was_up = state.up == Some(index);
        if was_up {
            state.up = None;
            state.left = is_leaving.then(|| (index, why.to_string()));
        }
        drop(state);
        if was_up {
            if !is_leaving {
                warn!(upstream = self.name(index), %why, "an upstream failed");
            }
            gauge!("halley_peer_up", "peer" => self.name(index)).set(0.0);
            self.changed.notify_waiters();
        }
    }

    /// Asks until an upstream answers, keeps to it until it fails, and so on.
    pub(super) async fn keep(self: Arc<Self>) {
        let mut backoff = Backoff::new(limits::HELLO_BACKOFF_LAST);
        loop {
            let found = self.ask_all().await;
            self.tell_left(found.is_some());
            let Some((index, cluster)) = found else {
                self.tell_lag();
                self.env
                    .clock
                    .sleep(backoff.next(self.env.rng.as_ref()))
                    .await;
                continue;
            };
            if self.finds() > 0 {
                counter!("halley_edge_upstream_reconnects_total").increment(1);
            }
            info!(
                upstream = self.name(index),
                cluster = %cluster.id,
                "following"
            );
            gauge!("halley_peer_up", "peer" => self.name(index)).set(1.0);
            let now = self.env.clock.monotonic();
            self.change(|state| {
                if state.cluster != Some(cluster) {
                    state.told = None;
                }
                state.cluster = Some(cluster);
                (state.up, state.is_suspected) = (Some(index), false);
                state.finds += 1;
                state.heard = now;
                state.preferred = index;
            });
            let others = (0..self.upstreams.len()).filter(|other| *other != index);
            others.for_each(|other| self.upstream(other).note_left());
            let since = self.env.clock.monotonic();
            self.keep_to(index, cluster).await;
            if self.env.clock.monotonic().saturating_sub(since) > limits::HELLO_BACKOFF_LAST {
                backoff = Backoff::new(limits::HELLO_BACKOFF_LAST);
            }
            self.env
                .clock
                .sleep(backoff.next(self.env.rng.as_ref()))
                .await;
        }
    }

    /// Until the upstream fails; asks it now and then how things stand.
    async fn keep_to(&self, index: usize, cluster: Cluster) {
        let failed = self.once(|state| state.up.is_none().then_some(()));
        let mut failed = pin!(failed);
        let seconds = limits::STANDING_EVERY.as_secs();
        let is_new_until = self.env.clock.monotonic() + limits::STANDING_EVERY;
        loop {
            let answers = self.state().answers;
            let asking = self.upstream(index).standing(cluster, limits::HELLO_MAX);
            tokio::select! {
                biased;
                () = &mut failed => return,
                told = self.guarded(asking, limits::HELLO_MAX) => match told {
                    Ok(told) => {
                        self.note_heard(index);
                        let (amiss, lags) = (amiss(&told), told.lag.is_some());
                        self.state().told = Some(told);
                        self.state().is_suspected = false;
                        if let Some(why) = amiss
                            && let Some(better) = self.better(index, cluster, lags).await
                        {
                            return self.leave(index, better, &why);
                        }
                    }
                    Err(why) => {
                        debug!(upstream = self.name(index), %why, "no standing");
                        let is_suspected = std::mem::take(&mut self.state().is_suspected);
                        // On a full line this question may be late while publishes are answered.
                        if is_suspected && self.state().answers == answers {
                            self.failed(index, &why);
                        }
                    }
                },
            }
            // A new cluster raises its feature level a moment after it has begun.
            let is_low = |told: &UpstreamStanding| told.level < level::KNOWN;
            let may_rise = self.env.clock.monotonic() < is_new_until
                && self.state().told.as_ref().is_none_or(is_low);
            for _ in 0..if may_rise { 1 } else { seconds } {
                tokio::select! {
                    biased;
                    () = &mut failed => return,
                    () = self.once(|state| state.is_suspected.then_some(())) => {
                        self.tell_lag();
                        break;
                    }
                    () = self.env.clock.sleep(Duration::from_secs(1)) => {}
                }
                self.tell_lag();
            }
        }
    }

    /// Another one that gets what is stored; where this one does not, nothing more is asked of it.
    async fn better(&self, index: usize, cluster: Cluster, lags: bool) -> Option<usize> {
        let is_better =
            |told: &UpstreamStanding| told.lag.is_none() && (lags || told.obstacle.is_none());
        let others = (1..self.upstreams.len()).map(|step| (index + step) % self.upstreams.len());
        for other in others {
            let asking = self.upstream(other).standing(cluster, limits::HELLO_MAX);
            let told = self.guarded(asking, limits::HELLO_MAX).await;
            if told.as_ref().is_ok_and(is_better) {
                return Some(other);
            }
        }
        None
    }

    fn leave(&self, index: usize, better: usize, why: &str) {
        self.doubt(index, &why);
        self.state().preferred = better;
    }

    /// Says what became of an upstream that left in order, now that it is known whether there `is_one` to go on with.
    fn tell_left(&self, is_one: bool) {
        let Some((index, why)) = self.state().left.take() else {
            return;
        };
        let upstream = self.name(index);
        match is_one {
            true => info!(upstream, "an upstream was shut down"),
            false => warn!(upstream, %why, "an upstream failed"),
        }
    }

    fn tell_lag(&self) {
        let (now, heard) = (self.env.clock.monotonic(), self.state().heard);
        let lag = now.saturating_sub(heard).as_secs_f64();
        gauge!("halley_edge_upstream_lag_seconds").set(lag);
    }

    /// One round: the first upstream of the known cluster; or, when every single one answers and belongs
    /// to another cluster, the first of those.
    async fn ask_all(&self) -> Option<(usize, Cluster)> {
        let (known, first) = {
            let state = self.state();
            (state.cluster, state.preferred)
        };
        let mut other = None;
        let mut all_answered = true;
        for step in 0..self.upstreams.len() {
            let index = (first + step) % self.upstreams.len();
            let hello = self.upstream(index).hello(limits::HELLO_MAX);
            match self.guarded(hello, limits::HELLO_MAX).await {
                Ok(cluster) if known.is_none_or(|known| known == cluster) => {
                    self.state().silent.clear();
                    return Some((index, cluster));
                }
                Ok(cluster) => {
                    let known = known.map(|known| known.id.to_string());
                    error!(upstream = self.name(index), is = %cluster.id, known, "of another cluster");
                    let why = UpstreamError::OtherCluster.to_string();
                    self.state().silent.insert(index, why);
                    other.get_or_insert((index, cluster));
                }
                Err(why) => {
                    self.note_silent(index, &why.to_string());
                    all_answered = false;
                }
            }
        }
        let replaced = other.filter(|_| all_answered)?;
        self.state().silent.clear();
        error!("every upstream belongs to another cluster: its history was replaced, following it");
        Some(replaced)
    }

    /// Says why an upstream does not answer, once until that changes.
    fn note_silent(&self, index: usize, why: &str) {
        let before = self.state().silent.insert(index, why.to_owned());
        if before.as_deref() != Some(why) {
            info!(upstream = self.name(index), why, "no answer");
        }
    }

    fn name(&self, index: usize) -> String {
        let name = self.upstreams[index].name();
        if name.is_empty() {
            format!("upstream-{index}")
        } else {
            name
        }
    }

    async fn once<T>(&self, mut look: impl FnMut(&State) -> Option<T>) -> T {
        loop {
            let mut changed = pin!(self.changed.notified());
            changed.as_mut().enable();
            let found = look(&self.state());
            match found {
                Some(found) => return found,
                None => changed.await,
            }
        }
    }

    fn change(&self, change: impl FnOnce(&mut State)) {
        change(&mut self.state());
        self.changed.notify_waiters();
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state
            .lock()
            .expect("nobody panics while holding the link's state")
    }
}

/// An answer within `patience` by this `clock`, or none.
pub(super) async fn guarded<T>(
    call: BoxFuture<'_, Result<T, UpstreamError>>,
    patience: Duration,
    clock: &dyn Clock,
) -> Result<T, UpstreamError> {
    tokio::select! {
        biased;
        result = call => result,
        () = clock.sleep(patience + GRACE) => Err(UpstreamError::NoAnswer("silence".into())),
    }
}

/// Why an upstream does not get what may be stored elsewhere.
fn amiss(told: &UpstreamStanding) -> Option<String> {
    told.lag.clone().or_else(|| told.obstacle.clone())
}
