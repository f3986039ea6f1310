//! A network in memory between replicas: whoever is plugged in is reached, unless a cable is cut.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use bytes::Bytes;
use futures_util::{FutureExt as _, StreamExt as _, stream::BoxStream};
use halley_env::BoxFuture;
use halley_replica::{Answering, Lane, PeerError, Peers, Stream};
use tokio::sync::Notify;

use super::offers::{Fate, Offers};

/// The network. One for all replicas of a test.
#[derive(Debug, Default)]
pub(crate) struct Net {
    state: Mutex<State>,
    changed: Notify,
    healed: Notify,
    pub(crate) offers: Offers,
}

#[derive(Debug, Default)]
struct State {
    plugged: BTreeMap<String, Arc<dyn Answering>>,
    /// From, to.
    cut: BTreeSet<(String, String)>,
    /// Whose connections are refused, and where.
    refused: BTreeSet<(String, String)>,
    /// Whose machine is gone: nothing comes from there, not even an error.
    silent: BTreeSet<String>,
    delay: Duration,
    /// To whom large messages take longer.
    slow: BTreeMap<String, Duration>,
    /// From whom to whom questions take longer.
    queued: BTreeMap<(String, String), Duration>,
    /// Whether streams are sent on while their receiver does not read.
    is_buffered: bool,
    /// How much later the answers on such streams arrive.
    answers_late: Duration,
    /// On whose streams, and to whom, answers stand still.
    held: BTreeSet<(String, String)>,
    /// Questions so far, by whom they were for.
    asked: BTreeMap<String, u64>,
    /// Snapshots on their way or gone so far, by whom they were for.
    snapshots: BTreeMap<String, u64>,
    /// How often each piece of the next snapshot arrives, where that is not once.
    piece_copies: Option<usize>,
    /// Messages with entries or commits so far, and answers to them, by whom they were for.
    appends: BTreeMap<String, (u64, u64)>,
    /// The bytes of these messages.
    appended: BTreeMap<String, usize>,
    /// Bytes of commands so far, by whom they were for.
    submitted: BTreeMap<String, usize>,
}

/// Messages of streams over so many bytes are large: entries and snapshots, and no signs of life.
const LARGE: usize = 1_000;

impl Net {
    pub(crate) fn new(delay: Duration) -> Arc<Self> {
        let net = Self::default();
        net.state().delay = delay;
        Arc::new(net)
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("a state")
    }

    pub(crate) fn plug(&self, address: &str, answering: Arc<dyn Answering>) {
        self.state().plugged.insert(address.into(), answering);
    }

    pub(crate) fn unplug(&self, address: &str) {
        self.state().plugged.remove(address);
        self.changed.notify_waiters();
    }

    /// Nothing passes from `from` to `to` any more.
    pub(crate) fn cut(&self, from: &str, to: &str) {
        self.state().cut.insert((from.into(), to.into()));
        self.changed.notify_waiters();
    }

    /// Connections that `from` opens to `to` break and are refused, as by a firewall. Those that `to` opens work.
    pub(crate) fn refuse(&self, from: &str, to: &str) {
        self.state().refused.insert((from.into(), to.into()));
        self.changed.notify_waiters();
    }

    /// Nothing reaches `address` or leaves it ever again, and nobody is told.
    pub(crate) fn silence(&self, address: &str) {
        self.state().silent.insert(address.into());
    }

    /// Never completes where one of the two is silent.
    async fn carry(&self, from: &str, to: &str) {
        let is_silent = |address| self.state().silent.contains(address);
        if is_silent(from) || is_silent(to) {
            std::future::pending::<()>().await;
        }
    }

    /// Questions of `from` to `to` take so much longer from now on, as behind entries on a full line.
    pub(crate) fn queue_questions(&self, from: &str, to: &str, time: Duration) {
        self.state().queued.insert((from.into(), to.into()), time);
    }

    /// Streams that are opened from now on hold what is not read yet, as the windows of HTTP/2 do.
    pub(crate) fn buffer(&self) {
        self.state().is_buffered = true;
    }

    /// The answers on [such streams](Self::buffer) arrive so much later from now on, as behind publishes on a full line.
    pub(crate) fn queue_answers(&self, time: Duration) {
        self.state().answers_late = time;
    }

    /// The next answer on each stream of `from` to `to` stands still just before it arrives, or goes on.
    pub(crate) fn hold_answers(&self, from: &str, to: &str, holds: bool) {
        let way = (from.into(), to.into());
        match holds {
            true => self.state().held.insert(way),
            false => self.state().held.remove(&way),
        };
        self.changed.notify_waiters();
    }

    /// `answer`, once those of its `way` are not held.
    async fn released<T>(self: Arc<Self>, way: (String, String), answer: T) -> T {
        while self.state().held.contains(&way) {
            self.changed.notified().await;
        }
        answer
    }

    /// Each large message on a stream to `to` takes so long from now on, one after the other.
    pub(crate) fn slow_down(&self, to: &str, each: Duration) {
        self.state().slow.insert(to.into(), each);
    }

    /// What a slow line holds arrives too: Raft opens no other stream while one that it gave up is not read on.
    pub(crate) fn heal(&self) {
        let mut state = self.state();
        state.cut.clear();
        state.refused.clear();
        state.slow.clear();
        state.queued.clear();
        self.healed.notify_waiters();
    }

    /// How many questions were sent to `to`.
    pub(crate) fn asked(&self, to: &str) -> u64 {
        self.state().asked.get(to).copied().unwrap_or_default()
    }

    /// Each large piece of the next snapshot that has any arrives so many times.
    pub(crate) fn repeat_pieces(&self, copies: usize) {
        self.state().piece_copies = Some(copies);
    }

    /// How many snapshots were sent to `to`.
    pub(crate) fn snapshots(&self, to: &str) -> u64 {
        self.state().snapshots.get(to).copied().unwrap_or_default()
    }

    /// How many messages with entries or commits were sent to `to`, and how many answers came.
    pub(crate) fn appends(&self, to: &str) -> (u64, u64) {
        self.state().appends.get(to).copied().unwrap_or_default()
    }

    /// How many bytes these messages had.
    pub(crate) fn appended(&self, to: &str) -> usize {
        self.state().appended.get(to).copied().unwrap_or_default()
    }

    /// Notes one of them, or an answer, where `lane` has such.
    fn note(&self, lane: Lane, to: &str, is_answer: bool) {
        if lane == Lane::Append {
            let mut state = self.state();
            let (messages, answers) = state.appends.entry(to.into()).or_default();
            *if is_answer { answers } else { messages } += 1;
        }
    }

    /// How many bytes of commands were sent to `to`.
    pub(crate) fn submitted(&self, to: &str) -> usize {
        self.state().submitted.get(to).copied().unwrap_or_default()
    }

    fn delay_to(&self, to: &str, message: &Bytes) -> Duration {
        let state = self.state();
        let slow = state.slow.get(to).filter(|_| message.len() > LARGE);
        slow.copied().unwrap_or(state.delay)
    }

    fn passes(&self, from: &str, to: &str) -> bool {
        !self.state().cut.contains(&(from.into(), to.into()))
    }

    fn connects(&self, from: &str, to: &str) -> bool {
        self.passes(from, to) && !self.state().refused.contains(&(from.into(), to.into()))
    }

    /// The two ends of a message's way, after its delay; `None` when it does not arrive.
    async fn reach(&self, from: &str, to: &str) -> Option<Arc<dyn Answering>> {
        let delay = self.state().delay;
        tokio::time::sleep(delay).await;
        self.carry(from, to).await;
        let passes = self.connects(from, to);
        self.state().plugged.get(to).cloned().filter(|_| passes)
    }

    /// Completes when nothing passes from `a` to `b` or back, or one of them is gone.
    async fn broken(&self, a: &str, b: &str) {
        loop {
            let mut changed = std::pin::pin!(self.changed.notified());
            changed.as_mut().enable();
            let there = [a, b]
                .iter()
                .all(|it| self.state().plugged.contains_key(*it));
            if !there || !self.connects(a, b) || !self.passes(b, a) {
                return;
            }
            changed.await;
        }
    }
}

/// One replica's way into the network.
#[derive(Debug)]
pub(crate) struct Cable {
    pub(crate) net: Arc<Net>,
    pub(crate) own: String,
}

impl Peers for Cable {
    fn ask(
        &self,
        to: &str,
        question: Bytes,
        deadline: Duration,
    ) -> BoxFuture<'_, Result<Bytes, PeerError>> {
        let to = to.to_owned();
        *self.net.state().asked.entry(to.clone()).or_default() += 1;
        let way = (self.own.clone(), to.clone());
        let fate = self.net.offers.fate_of(&question);
        let question = fate.map(|it| it.arriving(&question)).unwrap_or(question);
        let question = self.net.offers.read(question);
        let queued = match fate {
            Some(Fate::Late(time)) => Some(time),
            Some(Fate::Lost) => Some(2 * deadline),
            _ => self.net.state().queued.get(&way).copied(),
        };
        Box::pin(async move {
            let asking = async {
                if let Some(time) = queued {
                    tokio::time::sleep(time).await;
                }
                let there = self.net.reach(&self.own, &to).await;
                let there = there.ok_or_else(|| PeerError::Unreachable(to.clone()))?;
                let answer = there.ask(question).await;
                self.net.reach(&to, &to).await;
                if self.net.passes(&to, &self.own) && fate != Some(Fate::AnswerLost) {
                    return Ok(answer);
                }
                std::future::pending().await
            };
            tokio::time::timeout(deadline, asking)
                .await
                .unwrap_or_else(|_| Err(PeerError::NoAnswer("silence".into())))
        })
    }

    fn open(
        &self,
        to: &str,
        lane: Lane,
        up: BoxStream<'static, Bytes>,
    ) -> BoxFuture<'_, Result<Stream, PeerError>> {
        let to = to.to_owned();
        Box::pin(async move {
            let there = self.net.reach(&self.own, &to).await;
            let there = there.ok_or_else(|| PeerError::Unreachable(to.clone()))?;
            if lane == Lane::Snapshot {
                *self.net.state().snapshots.entry(to.clone()).or_default() += 1;
            }
            let up = match lane {
                Lane::Snapshot => repeating_pieces(up, Arc::clone(&self.net)),
                _ => up,
            };
            let delay = self.net.state().delay;
            let late = move |message: Bytes| async move {
                tokio::time::sleep(delay).await;
                Ok(message)
            };
            let (net, own) = (Arc::clone(&self.net), self.own.clone());
            let (way, end) = (Arc::clone(&self.net), to.clone());
            let up = up.then(move |message| {
                let delay = way.delay_to(&end, &message);
                way.note(lane, &end, false);
                if lane == Lane::Submit {
                    *way.state().submitted.entry(end.clone()).or_default() += message.len();
                }
                if lane == Lane::Append {
                    *way.state().appended.entry(end.clone()).or_default() += message.len();
                }
                let way = Arc::clone(&way);
                async move {
                    let _either = tokio::time::timeout(delay, way.healed.notified()).await;
                    Ok(message)
                }
            });
            let is_buffered = self.net.state().is_buffered;
            let up = if is_buffered {
                buffered(up.boxed())
            } else {
                up.boxed()
            };
            let up = breaking(up, Arc::clone(&net), own.clone(), to.clone());
            let mut down = there.open(lane, up).then(late).boxed();
            if is_buffered {
                down = queued(down, Arc::clone(&net));
            }
            let (way, end) = (Arc::clone(&self.net), to.clone());
            let down = down.inspect(move |_| way.note(lane, &end, true)).boxed();
            let down = breaking(down, Arc::clone(&net), own.clone(), to.clone());
            let way = (own, to);
            let released = move |answer| Arc::clone(&net).released(way.clone(), answer);
            Ok(down.then(released).boxed())
        })
    }

    fn is_gone(&self, to: &str) -> BoxFuture<'_, bool> {
        let to = to.to_owned();
        let way = (self.own.clone(), to.clone());
        let queued = self.net.state().queued.get(&way).copied();
        Box::pin(async move {
            if let Some(time) = queued {
                tokio::time::sleep(time).await;
            }
            let is_there = self.net.reach(&self.own, &to).await.is_some();
            !is_there && self.net.passes(&self.own, &to) && self.net.passes(&to, &self.own)
        })
    }
}

/// `stream`, read ahead until what is returned is dropped.
fn buffered(stream: Stream) -> Stream {
    let (ahead, mut buffer) = tokio::sync::mpsc::unbounded_channel();
    tokio::spawn(async move {
        let messages = stream.take_until(ahead.closed());
        messages
            .for_each(async |message| drop(ahead.send(message)))
            .await;
    });
    futures_util::stream::poll_fn(move |context| buffer.poll_recv(context)).boxed()
}

/// `answers`, each as late as `net` says when it is given.
fn queued(answers: Stream, net: Arc<Net>) -> Stream {
    let late = answers.map(move |answer| {
        let time = net.state().answers_late;
        tokio::time::sleep(time).map(|()| answer)
    });
    late.buffered(1_024).boxed()
}

/// `stream` until the way between `a` and `b` breaks.
fn breaking(stream: Stream, net: Arc<Net>, a: String, b: String) -> Stream {
    let way = (Arc::clone(&net), a.clone(), b.clone());
    let carried = stream.then(move |message| {
        let (net, a, b) = way.clone();
        async move {
            net.carry(&a, &b).await;
            message
        }
    });
    let broken = async move { net.broken(&a, &b).await };
    carried.take_until(Box::pin(broken)).boxed()
}

/// A snapshot's stream, as [`Net::repeat_pieces`] wants it.
fn repeating_pieces(up: BoxStream<'static, Bytes>, net: Arc<Net>) -> BoxStream<'static, Bytes> {
    let mut copies = None;
    let repeated = up.flat_map(move |message| {
        let count = match message.len() > LARGE {
            true => *copies.get_or_insert_with(|| net.state().piece_copies.take().unwrap_or(1)),
            false => 1,
        };
        futures_util::stream::repeat(message).take(count)
    });
    repeated.boxed()
}
