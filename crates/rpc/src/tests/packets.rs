//! Which publishes of a stream reach the log together.

use std::{
    collections::VecDeque,
    sync::{
        Mutex,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
};

use bytes::Bytes;
use futures_util::future::{OptionFuture, join_all};
use halley_env::BoxFuture;
use halley_log::{
    LogError, ReadAnswer, ReadQuery,
    quotas::{QuotaConfig, Quotas},
};
use halley_shard::{
    ChannelName, Command, Reply, Revision, ShardId, codec, limits::BATCH_EVENTS_MAX,
};
use tokio::sync::{Notify, RwLock};

use super::{delegating::delegate, *};
use crate::limits::STREAM_PACKET_MAX;

/// What becomes of a packet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fate {
    Answered,
    NoRoom,
    /// It is applied all the same.
    AnswerLost,
    /// It is applied so much later, behind those that come meanwhile.
    Late(Duration),
}

/// Notes how many commands it is given at a time.
#[derive(Debug)]
pub(crate) struct Counting {
    pub(super) log: Arc<MemoryLog>,
    packets: Mutex<Vec<usize>>,
    /// It was given a packet.
    pub(super) given: Notify,
    /// Packets wait while somebody holds it for writing.
    pub(crate) gate: RwLock<()>,
    /// Of the next packets. Those after them are answered.
    fates: Mutex<VecDeque<Fate>>,
    /// Those of [`Publisher::recall`], which take none of the fates.
    refuses_questions: AtomicBool,
    /// As over a network, others go on before the answer to a read arrives.
    pub(crate) delays_reads: AtomicBool,
    /// How long the answer to a packet takes.
    round_trip: Mutex<Option<Duration>>,
}

impl Counting {
    pub(crate) fn new(log: Arc<MemoryLog>) -> Arc<Self> {
        Arc::new(Self {
            log,
            packets: Mutex::default(),
            given: Notify::new(),
            gate: RwLock::default(),
            fates: Mutex::default(),
            refuses_questions: AtomicBool::new(false),
            delays_reads: AtomicBool::new(false),
            round_trip: Mutex::default(),
        })
    }

    pub(crate) fn plan(&self, fates: &[Fate]) {
        *self.fates.lock().expect("no panic") = fates.iter().copied().collect();
    }

    pub(crate) fn delay_answers(&self, round_trip: Duration) {
        *self.round_trip.lock().expect("no panic") = Some(round_trip);
    }

    pub(crate) fn refuse_questions(&self, refuses: bool) {
        self.refuses_questions.store(refuses, Relaxed);
    }

    fn fate_of(&self, command: &Bytes) -> Option<Fate> {
        match codec::decode_command(command) {
            Ok(Command::Publish { stamp, .. }) if stamp.previous == Some(stamp.sequence) => {
                self.refuses_questions.load(Relaxed).then_some(Fate::NoRoom)
            }
            _ => self.fates.lock().expect("no panic").pop_front(),
        }
    }

    pub(crate) fn packets(&self) -> Vec<usize> {
        self.packets.lock().expect("no panic").clone()
    }
}

impl ShardLog for Counting {
    delegate!(log: cluster, formed, submit, follow, barrier);

    fn submit_all<'a>(
        &'a self,
        shard: ShardId,
        commands: Vec<Bytes>,
        deadline: Duration,
        _: &'a Env,
    ) -> BoxFuture<'a, Vec<Result<Reply, LogError>>> {
        self.packets.lock().expect("no panic").push(commands.len());
        self.given.notify_one();
        Box::pin(async move {
            drop(self.gate.read().await);
            let fate = self.fate_of(&commands[0]);
            if fate == Some(Fate::NoRoom) {
                let (what, value, limit) = ("proposals", 1, 1);
                return vec![Err(LogError::Overloaded { what, value, limit }); commands.len()];
            }
            if let Some(Fate::Late(time)) = fate {
                tokio::time::sleep(time).await;
            }
            let each = |command| self.submit(shard, command, deadline);
            let mut replies = join_all(commands.into_iter().map(each)).await;
            let round_trip = *self.round_trip.lock().expect("no panic");
            OptionFuture::from(round_trip.map(tokio::time::sleep)).await;
            if fate == Some(Fate::AnswerLost) {
                replies.fill(Err(LogError::UnknownOutcome));
            }
            replies
        })
    }

    fn read(
        &self,
        shard: ShardId,
        query: ReadQuery,
        at_least: Revision,
        deadline: Duration,
    ) -> BoxFuture<'_, Result<ReadAnswer, LogError>> {
        Box::pin(async move {
            let answer = self.log.read(shard, query, at_least, deadline).await;
            if self.delays_reads.load(Relaxed) {
                tokio::task::yield_now().await;
            }
            answer
        })
    }
}

#[tokio::test]
async fn publishes_that_come_together_go_together() {
    let log = memory(Settings::default());
    let counting = Counting::new(Arc::clone(&log));
    let node = Node::over(counting.clone(), log, GrpcConfig::default()).await;
    stream::publish_many(&node).await;
    let packets = counting.packets();
    assert!(packets.len() < 3_000 / 10, "{packets:?}");
    assert!(packets.iter().all(|count| *count <= STREAM_PACKET_MAX));
    node.stop().await;
}

#[tokio::test]
async fn one_that_waits_for_its_quota_holds_up_none_before_it() {
    let (log, env) = (memory(Settings::default()), Env::system());
    let config = QuotaConfig {
        publishes_per_second: 1,
        ..QuotaConfig::default()
    };
    let quotas = Quotas::new(config, Arc::clone(&env.clock));
    let publisher = Publisher::new(log.clone(), env.clone()).within(quotas);
    let node = Node::publishing_by(publisher, log.clone(), log, None, GrpcConfig::default()).await;
    let mut client = node.client.clone();
    let name = ChannelName::parse("/a").expect("a name");
    // The first ones may go at once, one after a second, and the last later than anybody waits here.
    let (free, all) = (BATCH_EVENTS_MAX as u64, STREAM_PACKET_MAX as u64);
    let mut requests: Vec<_> = (1..=free + all)
        .map(|it| stream::numbered("/a", it))
        .collect();
    requests[0] = stream::first(requests[0].clone());
    let requests = futures_util::stream::iter(requests);
    let opened = within("a stream", client.publish_stream(requests)).await;
    let mut answers = opened.expect("opened").into_inner();
    for number in 1..=free + 1 {
        let answer = within("an answer", answers.message()).await;
        let answer = answer.expect("the stream goes on").expect("an answer");
        let outcome = answer.outcome.and_then(|outcome| outcome.outcome);
        let Some(v1::publish_outcome::Outcome::Result(stored)) = outcome else {
            panic!("{number}: {outcome:?}");
        };
        assert_eq!(stored.offset, number);
    }
    let shard = node.log.formed().await.shards.shard_of(name.hash64());
    let head = node.log.barrier(shard, PATIENCE).await.expect("a head");
    assert!(head.get() < free + all, "the others are still held back");
    drop(answers);
    node.stop().await;
}
