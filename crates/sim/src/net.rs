//! The network between replicas: delay, loss, cuts in one or both directions and broken connections, drawn from the
//! seed.
//!
//! Invariant: a stream's messages arrive in order and without a hole, or it ends; what a node that has gone was about
//! to say is never heard.

mod dropped;

use std::{
    collections::BTreeMap,
    pin::pin,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use bytes::Bytes;
use futures_util::{StreamExt as _, stream::BoxStream};
use halley_env::{BoxFuture, Rng as _};
use halley_replica::{Answering, Lane, PeerError, Peers, Stream};
use tokio::{sync::Notify, time::Instant};

use crate::{process::Process, seeded::SeededRng};

/// A connection over which nothing has passed for this long is given up.
pub(crate) const KEEP_ALIVE: Duration = Duration::from_secs(3);
/// Messages of one stream under way at once.
const UNDER_WAY_MAX: usize = 64;

/// The network. One for all replicas of a run.
#[derive(Debug)]
pub(crate) struct Net {
    state: Mutex<State>,
    changed: Notify,
    rng: SeededRng,
    delay_ms: u64,
    /// Messages lost, in a thousand.
    loss: u64,
    /// Questions that arrive twice, in a thousand.
    repeats: u64,
}

#[derive(Debug, Default)]
struct State {
    plugged: BTreeMap<usize, Plug>,
    plugs: u64,
    /// Directed ways that are not as all others: from, to.
    ways: BTreeMap<(usize, usize), Way>,
    /// Times that the connections between two nodes broke.
    breaks: BTreeMap<(usize, usize), u64>,
    calm: bool,
    /// Messages that a cut stopped, by way, and those that came late.
    stopped: BTreeMap<(usize, usize), u64>,
    late: BTreeMap<(usize, usize), u64>,
    /// Streams and questions that found their connection broken, by pair.
    ended: BTreeMap<(usize, usize), u64>,
}

#[derive(Debug)]
struct Plug {
    number: u64,
    answering: Arc<dyn Answering>,
    /// Whoever answers may be stopped.
    process: Arc<Process>,
}

/// Faults overlap: each takes back only what it did itself.
#[derive(Debug, Default)]
struct Way {
    /// Since when it is cut, and by how many faults.
    cut: Option<(Instant, u32)>,
    slow_ms: u64,
}

/// Both ends of a connection and how often it broke: another one when any of it has changed.
type Line = (Option<u64>, Option<u64>, u64);

impl State {
    fn line(&self, a: usize, b: usize) -> Line {
        let (a, b) = (a.min(b), a.max(b));
        let number = |end| self.plugged.get(&end).map(|plug| plug.number);
        let breaks = self.breaks.get(&(a, b));
        (number(a), number(b), breaks.copied().unwrap_or(0))
    }

    fn cut(&self, from: usize, to: usize) -> Option<Instant> {
        let (since, _) = self.ways.get(&(from, to))?.cut?;
        Some(since)
    }
}

impl Net {
    /// A network with one-way delays of up to `delay_ms`, losing `loss` messages in a thousand, and bringing
    /// `repeats` questions in a thousand twice.
    pub(crate) fn new(rng: SeededRng, delay_ms: u64, loss: u64, repeats: u64) -> Arc<Self> {
        Arc::new(Self {
            state: Mutex::default(),
            changed: Notify::new(),
            rng,
            delay_ms,
            loss,
            repeats,
        })
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn change(&self, change: impl FnOnce(&mut State)) {
        change(&mut self.state());
        self.changed.notify_waiters();
    }

    /// `node` answers from now on.
    pub(crate) fn plug(&self, node: usize, answering: Arc<dyn Answering>, process: &Arc<Process>) {
        self.change(|state| {
            state.plugs += 1;
            let number = state.plugs;
            let process = Arc::clone(process);
            let plug = Plug {
                number,
                answering,
                process,
            };
            state.plugged.insert(node, plug);
        });
    }

    /// `node` has gone.
    pub(crate) fn unplug(&self, node: usize) {
        self.change(|state| {
            state.plugged.remove(&node);
        });
    }

    /// Nothing passes from `from` to `to` any more.
    pub(crate) fn cut(&self, from: usize, to: usize) {
        self.change(|state| {
            let way = state.ways.entry((from, to)).or_default();
            let (_, faults) = way.cut.get_or_insert_with(|| (Instant::now(), 0));
            *faults += 1;
        });
    }

    /// Whatever passes from `from` to `to` takes up to `slow_ms` longer.
    pub(crate) fn slow(&self, from: usize, to: usize, slow_ms: u64) {
        self.change(|state| state.ways.entry((from, to)).or_default().slow_ms += slow_ms);
    }

    /// Takes back one [`Net::slow`].
    pub(crate) fn speed_up(&self, from: usize, to: usize, slow_ms: u64) {
        self.change(|state| state.ways.entry((from, to)).or_default().slow_ms -= slow_ms);
    }

    /// Takes back one [`Net::cut`].
    pub(crate) fn heal(&self, from: usize, to: usize) {
        self.change(|state| {
            let way = state.ways.entry((from, to)).or_default();
            let (since, faults) = way.cut.expect("only what was cut is healed");
            way.cut = (faults > 1).then_some((since, faults - 1));
        });
    }

    /// All connections between two nodes break once.
    pub(crate) fn break_between(&self, a: usize, b: usize) {
        self.change(|state| *state.breaks.entry((a.min(b), a.max(b))).or_default() += 1);
    }

    /// Nothing is lost or repeated any more.
    pub(crate) fn calm(&self) {
        self.change(|state| state.calm = true);
    }

    /// Messages that cuts of these ways stopped so far.
    pub(crate) fn stopped(&self, ways: &[(usize, usize)]) -> u64 {
        let state = self.state();
        ways.iter().filter_map(|way| state.stopped.get(way)).sum()
    }

    /// Messages that came late on this way so far.
    pub(crate) fn late(&self, from: usize, to: usize) -> u64 {
        self.state().late.get(&(from, to)).copied().unwrap_or(0)
    }

    /// Streams and questions between two nodes that found their connection broken so far.
    pub(crate) fn ended(&self, a: usize, b: usize) -> u64 {
        let pair = (a.min(b), a.max(b));
        self.state().ended.get(&pair).copied().unwrap_or(0)
    }

    fn delay(&self, from: usize, to: usize) -> Duration {
        let slow = {
            let mut state = self.state();
            let slow = state.ways.get(&(from, to)).map_or(0, |way| way.slow_ms);
            if slow > 0 {
                *state.late.entry((from, to)).or_default() += 1;
            }
            slow
        };
        self.rng.millis(0, self.delay_ms + slow)
    }

    fn loses(&self) -> bool {
        self.loss > 0 && self.rng.below(1_000) < self.loss && !self.state().calm
    }

    fn repeats(&self) -> bool {
        self.repeats > 0 && self.rng.below(1_000) < self.repeats && !self.state().calm
    }

    /// Whether a cut stops what arrives now.
    fn stops(&self, from: usize, to: usize) -> bool {
        let mut state = self.state();
        let cut = state.cut(from, to).is_some();
        if cut {
            *state.stopped.entry((from, to)).or_default() += 1;
        }
        cut
    }

    /// One message of a question or an answer: whether it arrives.
    async fn passes(&self, from: usize, to: usize) -> bool {
        let delay = self.delay(from, to);
        tokio::time::sleep(delay).await;
        !self.stops(from, to) && !self.loses()
    }

    /// Completes once what held on `line` does not any more.
    async fn broken(&self, a: usize, b: usize, line: Line) {
        loop {
            let mut changed = pin!(self.changed.notified());
            changed.as_mut().enable();
            let cut = {
                let mut state = self.state();
                if state.line(a, b) != line {
                    *state.ended.entry((a.min(b), a.max(b))).or_default() += 1;
                    return;
                }
                state.cut(a, b).into_iter().chain(state.cut(b, a)).min()
            };
            match cut {
                Some(since) => tokio::select! {
                    biased;
                    () = changed => {}
                    () = tokio::time::sleep_until(since + KEEP_ALIVE) => return,
                },
                None => changed.await,
            }
        }
    }

    /// A message of a stream: it arrives late, and not while the way is cut.
    async fn carried(
        self: Arc<Self>,
        from: usize,
        to: usize,
        arrival: Instant,
        message: Bytes,
    ) -> Result<Bytes, PeerError> {
        tokio::time::sleep_until(arrival).await;
        loop {
            let mut changed = pin!(self.changed.notified());
            changed.as_mut().enable();
            if !self.stops(from, to) {
                return Ok(message);
            }
            changed.await;
        }
    }

    /// `stream` from `from` to `to`, until their connection breaks.
    fn carry(
        self: &Arc<Self>,
        from: usize,
        to: usize,
        line: Line,
        stream: BoxStream<'static, Bytes>,
    ) -> Stream {
        let (net, watching) = (Arc::clone(self), Arc::clone(self));
        let carried = stream.map(move |message| {
            if net.loses() {
                net.break_between(from, to);
            }
            let arrival = Instant::now() + net.delay(from, to);
            Arc::clone(&net).carried(from, to, arrival, message)
        });
        let broken = async move { watching.broken(from, to, line).await };
        carried
            .buffered(UNDER_WAY_MAX)
            .take_until(Box::pin(broken))
            .boxed()
    }
}

/// One replica's way into the network.
#[derive(Debug)]
pub(crate) struct Cable {
    net: Arc<Net>,
    own: usize,
    process: Arc<Process>,
}

/// Who is asked.
struct There {
    answering: Arc<dyn Answering>,
    process: Arc<Process>,
    line: Line,
}

impl There {
    async fn ask(&self, question: Bytes) -> Bytes {
        self.process.does(self.answering.ask(question)).await
    }
}

impl Cable {
    /// The way of node `own`.
    pub(crate) fn new(net: &Arc<Net>, own: usize, process: &Arc<Process>) -> Arc<Self> {
        let (net, process) = (Arc::clone(net), Arc::clone(process));
        Arc::new(Self { net, own, process })
    }

    /// Who answers at `to`, and over which line.
    fn find(&self, to: usize) -> Result<Arc<There>, PeerError> {
        let state = self.net.state();
        let there = state.plugged.get(&to);
        let there = there.ok_or_else(|| PeerError::Unreachable(address(to)))?;
        Ok(Arc::new(There {
            answering: Arc::clone(&there.answering),
            process: Arc::clone(&there.process),
            line: state.line(self.own, to),
        }))
    }

    /// Completes once `to` has got a message that is sent when this is first polled, or has lost the connection.
    fn noticed(&self, to: usize, there: &There) -> BoxFuture<'static, ()> {
        let (net, own, line) = (Arc::clone(&self.net), self.own, there.line);
        Box::pin(there.process.does(async move {
            let arrival = Instant::now() + net.delay(own, to);
            tokio::select! {
                biased;
                () = net.broken(own, to, line) => {}
                _ = Arc::clone(&net).carried(own, to, arrival, Bytes::new()) => {}
            }
        }))
    }

    /// The question arrives once more, later; nobody hears the answer.
    fn repeat(&self, to: usize, there: &Arc<There>, question: Bytes) {
        let (net, there, own) = (Arc::clone(&self.net), Arc::clone(there), self.own);
        let delay = net.delay(own, to) * 3;
        // Ends by itself: whoever is asked answers or goes.
        tokio::spawn(async move {
            tokio::time::sleep(delay).await;
            if net.state().line(own, to) == there.line {
                drop(there.ask(question).await);
            }
        });
    }
}

/// The address of a node, by its number from 0.
pub(crate) fn address(node: usize) -> String {
    format!("n{}:7400", node + 1)
}

fn number(address: &str) -> Result<usize, PeerError> {
    let number = address
        .strip_prefix('n')
        .and_then(|rest| rest.strip_suffix(":7400"));
    let number = number.and_then(|number| number.parse::<usize>().ok());
    let number = number.and_then(|number| number.checked_sub(1));
    number.ok_or_else(|| PeerError::Unreachable(format!("{address} is no address")))
}

impl Peers for Cable {
    fn ask(
        &self,
        to: &str,
        question: Bytes,
        deadline: Duration,
    ) -> BoxFuture<'_, Result<Bytes, PeerError>> {
        let to = number(to);
        Box::pin(async move {
            let to = to?;
            let asking = async {
                let arrives = self.net.passes(self.own, to).await;
                let there = self.find(to)?;
                if !arrives {
                    return std::future::pending().await;
                }
                if self.net.repeats() {
                    self.repeat(to, &there, question.clone());
                }
                let answering = async {
                    let answer = there.ask(question).await;
                    if self.net.passes(to, self.own).await {
                        return Ok(answer);
                    }
                    std::future::pending().await
                };
                tokio::select! {
                    biased;
                    () = self.net.broken(self.own, to, there.line) => {
                        Err(PeerError::NoAnswer("the connection broke".to_owned()))
                    }
                    answer = answering => answer,
                }
            };
            tokio::time::timeout(deadline, asking)
                .await
                .unwrap_or_else(|_| Err(PeerError::NoAnswer("silence".to_owned())))
        })
    }

    fn open(
        &self,
        to: &str,
        lane: Lane,
        up: BoxStream<'static, Bytes>,
    ) -> BoxFuture<'_, Result<Stream, PeerError>> {
        let to = number(to);
        Box::pin(async move {
            let to = to?;
            if !self.net.passes(self.own, to).await {
                tokio::time::sleep(KEEP_ALIVE).await;
                return Err(PeerError::Unreachable("silence".to_owned()));
            }
            let there = self.find(to)?;
            let up = self.process.makes(up).boxed();
            let up = self.net.carry(self.own, to, there.line, up);
            let opening = async { there.answering.open(lane, up) };
            let down = there.process.does(opening).await;
            let down = there.process.makes(down).boxed();
            let down = dropped::served_until(down, self.noticed(to, &there));
            Ok(self.net.carry(to, self.own, there.line, down))
        })
    }

    fn is_gone(&self, to: &str) -> BoxFuture<'_, bool> {
        let to = number(to);
        Box::pin(async move {
            let Ok(to) = to else { return false };
            let arrives = self.net.passes(self.own, to).await;
            let is_gone = arrives && self.find(to).is_err();
            is_gone && self.net.passes(to, self.own).await
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_way_is_cut_until_the_last_of_its_cuts_has_ended() {
        let net = Net::new(SeededRng::new(1), 0, 0, 0);
        net.cut(0, 1);
        net.cut(0, 1);
        net.slow(0, 1, 100);
        net.speed_up(0, 1, 100);
        net.heal(0, 1);
        assert!(net.stops(0, 1));
        net.heal(0, 1);
        assert!(!net.stops(0, 1));
    }
}
