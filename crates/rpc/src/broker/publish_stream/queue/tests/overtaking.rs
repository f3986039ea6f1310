//! What it costs a stream that its publishes overtake each other.

use tokio::time::{Instant, sleep_until};

use super::*;

/// As with disks that take 400 ms for a sync.
const ROUND_TRIP: Duration = Duration::from_millis(800);
const EVERY: Duration = Duration::from_millis(20);
/// Two publishes come meanwhile.
const OVERTAKEN: Fate = Fate::Late(Duration::from_millis(50));

/// What came of a stream that had a publish [`EVERY`] so often.
struct Steady {
    /// How long each waited for its answer.
    waits: Vec<Duration>,
    /// The fewest that its pace allowed on their way.
    fewest: usize,
}

/// Such a stream of `count` publishes, all of which are stored once and in order.
async fn publish_steadily(count: u32, fates: &[Fate]) -> Steady {
    let node = Node::new(0, fates).await;
    node.log.delay_answers(ROUND_TRIP);
    let began = Instant::now();
    let due = |sequence: u64| began + EVERY * u32::try_from(sequence).expect("few");
    // No quota holds it back.
    let mut queue = Queue::new(Arc::clone(&node.broker), ClientAddress::UNKNOWN);
    let (mut taken, mut waits, mut fewest) = (0, Vec::new(), limits::STREAM_IN_FLIGHT_MAX);
    while taken < u64::from(count) || !queue.is_empty() {
        tokio::select! {
            biased;
            answers = queue.next(), if !queue.is_empty() => for it in answers {
                assert_eq!(it.answer.expect("stored").0.offset.get(), it.sequence + 1);
                waits.push(due(it.sequence).elapsed());
            },
            () = sleep_until(due(taken + 1)), if taken < u64::from(count) && queue.has_room() => {
                taken += 1;
                let order = Order {
                    shard: ShardId::new(0),
                    stream: Stream {
                        producer: ProducerId([2; 16]),
                        sequence: taken,
                        previous: (taken > 1).then(|| taken - 1),
                    },
                    publication: publication(0),
                };
                queue.push(taken, String::new(), 0, Ok(order));
            }
        }
        fewest = (0..fewest).take_while(|it| queue.pace.allows(*it)).count();
    }
    Steady { waits, fewest }
}

/// That of the 100th packet, behind 99 that are answered.
fn hundredth(fate: Fate) -> Vec<Fate> {
    [vec![Fate::Answered; 99], vec![fate]].concat()
}

#[tokio::test(start_paused = true)]
async fn overtaking_now_and_then_costs_two_round_trips_and_no_pace() {
    for times in [1, 4] {
        let steady = publish_steadily(800, &hundredth(OVERTAKEN).repeat(times)).await;
        let late = Vec::from_iter(steady.waits.iter().filter(|it| **it > ROUND_TRIP + EVERY));
        assert!((times..100 * times).contains(&late.len()), "{late:?}");
        assert!(late.iter().all(|it| **it <= 3 * ROUND_TRIP), "{late:?}");
        assert_eq!(steady.fewest, limits::STREAM_IN_FLIGHT_MAX);
    }
}

#[tokio::test(start_paused = true)]
async fn copies_that_overtake_each_other_too_slow_their_stream_down() {
    let steady = publish_steadily(200, &[OVERTAKEN, Fate::Answered].repeat(200)).await;
    assert!(steady.fewest < 200, "{}", steady.fewest);
}

#[tokio::test(start_paused = true)]
async fn no_room_and_a_missing_answer_slow_a_stream_down_at_once() {
    for fate in [Fate::NoRoom, Fate::AnswerLost] {
        let fewest = publish_steadily(200, &hundredth(fate)).await.fewest;
        assert!(fewest <= 20, "of 40 in a round trip, {fate:?}: {fewest}");
    }
}

#[tokio::test(start_paused = true)]
async fn overtaking_slows_a_stream_down_only_while_it_is_held_back() {
    let before = publish_steadily(1_000, &hundredth(Fate::NoRoom)).await;
    for (between, is_held_back) in [(30, true), (600, false)] {
        let mut fates = hundredth(Fate::NoRoom);
        fates.extend([Fate::Answered].repeat(between));
        fates.push(OVERTAKEN);
        let Steady { waits, fewest } = publish_steadily(1_000, &fates).await;
        assert!(waits.iter().sum::<Duration>() > before.waits.iter().sum::<Duration>());
        assert_eq!(fewest < before.fewest, is_held_back, "{fewest}");
    }
}
