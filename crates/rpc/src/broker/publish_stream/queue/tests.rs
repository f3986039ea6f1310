//! The time and the room that publishes have while they wait.

mod overtaking;

use std::{net::IpAddr, sync::atomic::Ordering::Relaxed};

use futures_util::FutureExt as _;
use halley_env::{Clock, Env, SystemClock};
use halley_hub::{Hub, HubConfig};
use halley_log::{
    MemoryConfig, MemoryLog, Publisher,
    quotas::{QuotaConfig, Quotas},
};
use halley_shard::{ChannelName, ClusterId, Content, ProducerId, Settings, ShardCount};
use proptest::{
    collection::vec,
    sample::select,
    test_runner::{Config, RngAlgorithm, TestRng, TestRunner},
};

use super::*;
use crate::{
    GrpcConfig,
    tests::packets::{Counting, Fate},
};

#[test]
fn one_whose_time_is_nearly_over_takes_no_fresh_one_along() {
    let at = |ms| Some(Duration::from_millis(ms));
    let ending = |ends| Packet {
        ends,
        ..Packet::default()
    };
    assert!(ending(None).has_time_for(None) && ending(at(1_000)).has_time_for(at(1_010)));
    assert!(!ending(at(1_000)).has_time_for(None) && !ending(None).has_time_for(at(1_000)));
    assert!(!ending(at(1_000)).has_time_for(at(9_000)));
}

/// Its wall time follows the paused one, so that shards forget what is old.
#[derive(Debug)]
struct Paused(SystemClock);

impl Clock for Paused {
    fn monotonic(&self) -> Duration {
        self.0.monotonic()
    }

    fn wall_ms(&self) -> u64 {
        1_800_000_000_000 + u64::try_from(self.monotonic().as_millis()).expect("a short test")
    }

    fn sleep(&self, duration: Duration) -> BoxFuture<'static, ()> {
        self.0.sleep(duration)
    }
}

/// It has two shards. A client may begin one channel a minute: that is longer than the deadline.
struct Node {
    log: Arc<Counting>,
    broker: Arc<Broker>,
}

fn client() -> ClientAddress {
    IpAddr::from([127, 0, 0, 1]).into()
}

fn shards() -> ShardCount {
    ShardCount::new(2).expect("a shard count")
}

/// Even channels are of one shard, odd ones of the other.
fn publication(channel: u16) -> Publication {
    let names = (0..100).map(|it| ChannelName::parse(&format!("/{channel}/{it}")));
    let is_of_shard = |name: &ChannelName| shards().shard_of(name.hash64()).get() == channel % 2;
    Publication {
        channel: names.flatten().find(is_of_shard).expect("a name"),
        content: Content {
            content_type: "text/plain".into(),
            ..Content::default()
        },
        key: None,
    }
}

impl Node {
    /// Channels 0 and 1 have one event each. The next new channel has to wait for so many `minutes`.
    async fn new(minutes: u16, fates: &[Fate]) -> Self {
        let env = Env {
            clock: Arc::new(Paused(SystemClock::new())),
            ..Env::system()
        };
        let config = MemoryConfig {
            cluster: ClusterId::new(7),
            shards: shards(),
            settings: Settings::default(),
        };
        let log = Counting::new(MemoryLog::start(config, env.clone()));
        let quotas = QuotaConfig {
            channels_per_minute: 1,
            publishes_per_second: 1,
            ..QuotaConfig::default()
        };
        let quotas = Quotas::new(quotas, Arc::clone(&env.clock));
        let publisher = Publisher::new(log.clone(), env.clone()).within(quotas);
        let hub = Hub::start(log.clone(), env.clone(), HubConfig::default());
        let (_, never) = halley_net::DrainSwitch::new(&env);
        let broker = Arc::new(Broker::new(
            hub,
            publisher,
            GrpcConfig::default(),
            never,
            env,
        ));
        let node = Self { log, broker };
        for channel in [0, 1] {
            node.publish_without_quota(channel).await;
        }
        let mut earlier = node.queue(1, &Vec::from_iter(100..100 + minutes));
        let _given_up = tokio::time::timeout(Duration::from_millis(1), earlier.go_on()).await;
        node.log.plan(fates);
        node
    }

    /// The event's offset.
    async fn publish_without_quota(&self, channel: u16) -> u64 {
        let (events, deadline) = (vec![publication(channel)], self.broker.config.deadline);
        let mut results = self.broker.publisher.publish(events, deadline).await;
        results.remove(0).expect("stored").0.offset.get()
    }

    /// That of a stream with a publish to each of `channels`.
    fn queue(&self, producer: u8, channels: &[u16]) -> Queue {
        let mut queue = Queue::new(Arc::clone(&self.broker), client());
        let mut newest = BTreeMap::new();
        for (sequence, channel) in (1..).zip(channels) {
            let shard = ShardId::new(channel % 2);
            let order = Order {
                shard,
                stream: Stream {
                    producer: ProducerId([producer; 16]),
                    sequence,
                    previous: newest.insert(shard, sequence),
                },
                publication: publication(*channel),
            };
            let name = order.publication.channel.as_str().to_owned();
            queue.push(sequence, name, 0, Ok(order));
        }
        queue
    }

    /// Takes the quota of a quarter of an hour, for numbers from 2 on.
    fn use_quota(&self, producer: u8) -> Vec<Admission> {
        let (publisher, publication) = (&self.broker.publisher, publication(0));
        let admit = |sequence| {
            let stream = Stream {
                producer: ProducerId([producer; 16]),
                sequence,
                previous: None,
            };
            publisher.admit_numbered(client(), stream, &publication)
        };
        (2..1_500).map(admit).collect()
    }

    async fn stream(&self, channels: &[u16]) -> Vec<Result<u64, &'static str>> {
        answers(self.queue(2, channels)).await
    }
}

/// What each publish is answered: its offset, or a code.
async fn answers(mut queue: Queue) -> Vec<Result<u64, &'static str>> {
    let mut answers = Vec::new();
    while !queue.is_empty() {
        for answered in queue.next().await {
            assert_eq!(answered.sequence, answers.len() as u64 + 1);
            let answer = answered.answer.map_err(|refused| refused.code.as_str());
            answers.push(answer.map(|(stored, _)| stored.offset.get()));
        }
    }
    answers
}

#[tokio::test(start_paused = true)]
async fn none_is_late_because_another_waited_for_its_quota() {
    let node = Node::new(0, &[]).await;
    assert_eq!(node.stream(&[2, 4, 2, 6, 2]).await, [1, 1, 2, 1, 3].map(Ok));
}

#[tokio::test(start_paused = true)]
async fn one_that_has_waited_for_its_quota_has_time_to_go_again() {
    let node = Node::new(1, &[Fate::Answered, Fate::AnswerLost]).await;
    assert_eq!(node.stream(&[0, 2]).await, [Ok(2), Ok(1)]);
}

#[tokio::test(start_paused = true)]
async fn one_that_may_be_stored_does_not_go_again_once_its_shard_has_forgotten_it() {
    let node = Node::new(1, &[Fate::NoRoom, Fate::AnswerLost]).await;
    node.log.refuse_questions(true);
    // Fifteen new channels stand between the one that finds no room and the one whose answer is lost.
    let mut queue = node.queue(2, &Vec::from_iter((0..=30).step_by(2).chain([1])));
    // Both fates have come before the first is handed on again.
    let _busy = tokio::time::timeout(Duration::from_millis(1), queue.go_on()).await;
    assert_eq!(answers(queue).await[15..], [Ok(1), Err("unknown_outcome")]);
    assert_eq!(node.publish_without_quota(1).await, 3);
}

#[tokio::test(start_paused = true)]
async fn waits_behind_one_that_finds_no_room_give_it_no_time() {
    let node = Node::new(1, &[Fate::NoRoom; 10_000]).await;
    // The wait of the second ends while the first still has time.
    tokio::time::advance(Duration::from_secs(45)).await;
    let began = tokio::time::Instant::now();
    let first = node.queue(2, &[0, 3]).next().await.remove(0);
    assert_eq!(
        first.answer.expect_err("no room").code.as_str(),
        "overloaded"
    );
    let most = Duration::from_secs(1) + node.broker.config.deadline;
    assert!(began.elapsed() < most, "{:?}", began.elapsed());
}

#[tokio::test(start_paused = true)]
async fn one_that_may_be_stored_gains_no_time_by_a_wait_of_its_own() {
    let node = Node::new(0, &[Fate::Answered, Fate::AnswerLost]).await;
    let mut queue = node.queue(2, &[0, 0]);
    let _busy = tokio::time::timeout(Duration::from_millis(1), queue.go_on()).await;
    node.log.refuse_questions(true);
    // Another stream takes what was paid for it, too.
    let _paid = node.use_quota(2);
    assert_eq!(answers(queue).await, [Ok(2), Err("unknown_outcome")]);
    assert_eq!(node.publish_without_quota(0).await, 4);
}

#[tokio::test(start_paused = true)]
async fn one_that_is_late_behind_a_slow_one_is_told_of_overload() {
    let node = Node::new(0, &[Fate::NoRoom]).await;
    let mut queue = node.queue(2, &[0, 0]);
    let _busy = tokio::time::timeout(Duration::from_millis(1), queue.go_on()).await;
    let closed = node.log.gate.write().await;
    let _slow = tokio::time::timeout(node.broker.config.deadline, queue.next()).await;
    drop(closed);
    let mut answers = Vec::new();
    while !queue.is_empty() {
        answers.extend(queue.next().await.into_iter().map(|it| it.answer));
    }
    let [Ok((stored, _)), Err(refused)] = &answers[..] else {
        panic!("{answers:?}");
    };
    assert_eq!(stored.offset.get(), 2);
    assert_eq!(refused.code.as_str(), "overloaded");
    assert_eq!(
        refused.detail,
        "milliseconds behind earlier publishes of its stream: 30000 of 30000 in use"
    );
}

/// None is stored twice, and all are stored in order up to the first whose answer was lost.
async fn assert_stored(node: &Node, fates: &[Fate], channels: &[u16]) {
    node.log.plan(fates);
    let answers = node.stream(channels).await;
    node.log.plan(&[]);
    for channel in BTreeSet::from_iter(channels) {
        let own = channels
            .iter()
            .zip(&answers)
            .filter(|(it, _)| *it == channel);
        let most = own.filter(|(_, it)| matches!(it, Ok(_) | Err("unknown_outcome")));
        let stored = node.publish_without_quota(*channel).await - 1 - u64::from(*channel < 2);
        assert!(stored <= most.count() as u64, "{channel}: {answers:?}");
    }
    let mut offsets = BTreeMap::from([(0, 1), (1, 1)]);
    for (channel, answer) in channels.iter().zip(&answers) {
        if *answer == Err("unknown_outcome") && fates.contains(&Fate::AnswerLost) {
            return;
        }
        let offset = offsets.entry(*channel).or_default();
        *offset += 1;
        assert_eq!(*answer, Ok(*offset), "{answers:?}");
    }
}

/// Checks so many streams, each at the node that `prepare` makes of some minutes and the stream's channels.
fn check_streams(count: u32, prepare: &impl AsyncFn(u16, &[u16]) -> (Node, Vec<Admission>)) {
    use Fate::{AnswerLost, Answered, NoRoom};
    const LATE: Fate = Fate::Late(Duration::from_secs(2));
    let fates = select(&[
        Answered, Answered, Answered, NoRoom, NoRoom, AnswerLost, LATE,
    ]);
    let cases = (select(&[0, 1, 15]), vec(fates, 0..12), vec(0..6_u16, 1..16));
    let rng = TestRng::deterministic_rng(RngAlgorithm::default());
    let mut runner = TestRunner::new_with_rng(Config::with_cases(count), rng);
    let run = runner.run(&cases, |(minutes, fates, channels)| {
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        let runtime = runtime.enable_time().start_paused(true).build()?;
        runtime.block_on(async {
            let (node, _paid) = prepare(minutes, &channels).await;
            assert_stored(&node, &fates, &channels).await;
        });
        Ok(())
    });
    run.expect("every case holds");
}

#[test]
fn no_wait_for_a_quota_has_a_publish_refused_or_stored_twice() {
    for (count, refuses) in [(256, true), (64, false)] {
        check_streams(count, &async |minutes, _| {
            let node = Node::new(minutes, &[]).await;
            node.log.refuse_questions(refuses);
            (node, Vec::new())
        });
    }
}

#[test]
fn a_stream_whose_first_half_is_sent_again_under_a_quota_is_stored_once() {
    check_streams(64, &async |_, channels| {
        let node = Node::new(0, &[]).await;
        node.stream(&channels[..channels.len() / 2]).await;
        let paid = node.use_quota(3);
        (node, paid)
    });
}

#[tokio::test(start_paused = true)]
async fn names_that_were_refused_take_room_until_they_are_answered() {
    let node = Node::new(1, &[]).await;
    let mut queue = node.queue(2, &[]);
    for sequence in 1..=4 {
        assert!(queue.has_room());
        let name = "x".repeat(limits::STREAM_BYTES_MAX / 4);
        let refused = halley_wire::request::channel(&name).expect_err("it is too long");
        assert!(refused.detail.len() < 1_000);
        queue.push(sequence, name, 0, Err(refused));
    }
    assert!(!queue.has_room());
    assert_eq!(queue.next().await.len(), 4);
    assert_eq!(queue.bytes, 0);
}

#[tokio::test(start_paused = true)]
async fn repeats_that_wait_for_their_quota_are_answered_before_they_are_forgotten() {
    let node = Node::new(0, &[]).await;
    node.stream(&[0; 200]).await;
    let _paid = node.use_quota(3);
    let began = tokio::time::Instant::now();
    let (mut queue, mut answers) = (node.queue(2, &[0; 201]), Vec::new());
    while !queue.is_empty() {
        for answered in queue.next().await {
            let (stored, _) = answered.answer.expect("stored");
            let expected = if stored.duplicate { 0..2 } else { 900..1_800 };
            assert!(expected.contains(&began.elapsed().as_secs()), "{stored:?}");
            answers.push((stored.offset.get(), stored.duplicate));
        }
    }
    assert_eq!(answers, Vec::from_iter((2..=202).map(|it| (it, it < 202))));
}

#[tokio::test(start_paused = true)]
async fn a_repeat_behind_others_that_wait_for_their_quota_is_stored_once() {
    use Fate::{Answered, NoRoom};
    // The first waits for a quarter of an hour, and the second for it. The third is of the other shard.
    let node = Node::new(15, &[]).await;
    let mut broken = node.queue(2, &[2, 0, 1]);
    let _busy = tokio::time::timeout(Duration::from_millis(1), broken.go_on()).await;
    drop(broken);
    node.log.plan(&[Answered, NoRoom]);
    assert_eq!(node.stream(&[2, 0, 1]).await, [1, 2, 2].map(Ok));
    assert_eq!(node.publish_without_quota(1).await, 3);
}

#[tokio::test(start_paused = true)]
async fn a_stream_without_repeats_asks_each_shard_one_question_at_a_time() {
    let node = Node::new(0, &[]).await;
    let (_paid, before) = (node.use_quota(3), node.log.packets().len());
    let mut queue = node.queue(2, &[0, 1].repeat(100));
    let _held = tokio::time::timeout(Duration::from_secs(60), queue.go_on()).await;
    assert_eq!(node.log.packets()[before..], [1; 6]);
    assert_eq!(node.publish_without_quota(0).await, 2);
}

#[tokio::test(start_paused = true)]
async fn a_new_channel_counts_once_for_publishes_that_come_together() {
    let Node { log, broker } = Node::new(0, &[]).await;
    log.delays_reads.store(true, Relaxed);
    let is_stored = async |channel| {
        let (events, deadline) = (vec![publication(channel)], broker.config.deadline);
        broker
            .publisher
            .publish_from(client(), events, deadline)
            .await[0]
            .is_ok()
    };
    assert_eq!(tokio::join!(is_stored(2), is_stored(2)), (true, true));
    assert!(!is_stored(3).await);
}

#[tokio::test(start_paused = true)]
async fn none_overtakes_one_whose_channel_is_looked_up() {
    let node = Node::new(0, &[]).await;
    assert_eq!(node.stream(&[0]).await, [Ok(2)]);
    // They are there, which the quotas do not know. So many packets use up a task's budget in tokio.
    let unknown = (2..400).step_by(2);
    for channel in unknown.clone() {
        node.publish_without_quota(channel).await;
    }
    node.log.delays_reads.store(true, Relaxed);
    let sent = || node.log.packets().iter().sum::<usize>();
    let (before, channels) = (sent(), Vec::from_iter(unknown.flat_map(|it| [it, 0])));
    assert!(
        answers(node.queue(3, &channels))
            .await
            .iter()
            .all(Result::is_ok)
    );
    assert_eq!(sent() - before, channels.len(), "some were sent again");
}

#[tokio::test(start_paused = true)]
async fn the_time_of_a_lookup_counts_towards_the_wait_for_a_quota() {
    let node = Node::new(0, &[]).await;
    let (publication, mut taken) = (publication(0), node.use_quota(5));
    let earlier = taken.pop().expect("there are many");
    tokio::time::sleep(Duration::from_secs(2)).await;
    let later = node.use_quota(6).swap_remove(0);
    let goes = async |admission| {
        let admitted = &mut [(admission, &publication)];
        assert!(node.broker.publisher.wait_for_turns(admitted).await);
        tokio::time::Instant::now()
    };
    let (earlier, later) = tokio::join!(goes(earlier), goes(later));
    assert!(earlier < later, "overtaken by {:?}", earlier - later);
}

#[test]
fn one_that_goes_again_waits_for_no_lookup_behind_it() {
    let (mut lookups, shard) = (Lookups::default(), ShardId::new(0));
    let under_way = lookups.turn(shard, 50, true);
    assert!(lookups.turn(shard, 1, false).is_none());
    let behind = lookups.turn(shard, 51, false).expect("it has to wait");
    let mut behind = Box::pin(behind.come());
    assert!(behind.as_mut().now_or_never().is_none());
    drop(under_way);
    assert!(behind.now_or_never().is_some());
    // Once none waits, any place begins a new line.
    assert!(lookups.turn(shard, 2, true).is_some());
}
