//! When an entry is proposed, and what goes into it.

use halley_shard::{ChannelName, Content, Origin, ProducerId, Publication, Stamp};

use super::*;

fn packer() -> Arc<Packer> {
    Packer::new(Arc::default(), Arc::new(halley_env::SystemClock::new()))
}

fn tick() -> Packet {
    Packet::of(codec::encode_command(&Command::Tick))
}

/// What goes beside so many entries in flight.
fn take(packer: &Packer, flying: usize) -> Vec<Waiting> {
    packer.queue().flying = flying;
    packer.take()
}

#[test]
fn small_ones_go_together_and_many_do_not_wait() {
    let packer = packer();
    let take = |flying| take(&packer, flying);
    let push = |count: usize| {
        for _ in 0..count {
            packer.push_own(&Command::Tick);
        }
    };
    push(1);
    assert_eq!(take(0).len(), 1, "at once where none is in flight");
    push(limits::PACK_PUBLISHES_WORTH - 1);
    assert!(take(1).is_empty(), "what is in flight is waited for");
    push(1);
    let worth = limits::PACK_PUBLISHES_WORTH;
    assert_eq!(take(1).len(), worth, "unless many wait");
    push(limits::PACK_PUBLISHES_MAX + 3);
    assert!(take(limits::IN_FLIGHT_MAX).is_empty());
    assert_eq!(take(1).len(), limits::PACK_PUBLISHES_MAX);
    assert!(take(1).is_empty());
    assert_eq!(take(0).len(), 3);
    assert!(take(0).is_empty());
}

#[tokio::test(start_paused = true)]
async fn publishers_have_longer_to_come_back_where_entries_are_slow() {
    for (entry_ms, waited_ms) in [(0, 1), (1, 2), (50, 2)] {
        let packer = packer();
        let proposed = packer.clock.monotonic();
        tokio::time::advance(Duration::from_millis(entry_ms)).await;
        let way = proposed..packer.clock.monotonic();
        packer.queue().returning.answered(16, 0, way);
        packer.push_own(&Command::Tick);
        assert!(packer.take().is_empty());
        packer.wait(proposed).await;
        let both = Duration::from_millis(entry_ms + waited_ms);
        assert_eq!(packer.clock.monotonic(), proposed + both);
        assert_eq!(packer.take().len(), 1);
    }
}

#[test]
fn what_is_not_on_its_way_can_be_withdrawn() {
    let packer = packer();
    let push = || packer.push(tick()).expect("room");
    let (first, _) = push();
    assert_eq!(take(&packer, 0).len(), 1);
    let (second, _) = push();
    let (third, _outcome) = push();
    assert!(!packer.withdraw(first) && packer.withdraw(second) && !packer.withdraw(second));
    let taken = take(&packer, 0);
    assert_eq!(
        taken.iter().map(|it| it.number).collect::<Vec<_>>(),
        [third]
    );
    packer.land(taken[0].packet.cost() * 2, Duration::ZERO, 0);
    let queue = packer.queue();
    assert_eq!((queue.bytes, queue.publishes, queue.packable), (0, 0, 0));
}

#[tokio::test(start_paused = true)]
async fn what_has_waited_too_long_is_given_back() {
    let packer = packer();
    let (_, mut late) = packer.push(tick()).expect("room");
    tokio::time::advance(Duration::from_millis(1)).await;
    let (in_time, _) = packer.push(tick()).expect("room");
    tokio::time::advance(limits::PACKET_WAITS_MAX).await;
    assert!(packer.take().iter().map(|it| it.number).eq([in_time]));
    let not_stored = Outcome::Unanswered(Unanswered::Elsewhere(None));
    assert_eq!(late.try_recv(), Ok(not_stored));
    packer.land(tick().cost(), Duration::ZERO, 0);
    assert_eq!(packer.pending(), 0);
    assert_eq!(packer.queue().bytes, 0);
}

#[test]
fn who_finds_no_room_may_try_again_at_once() {
    let packer = packer();
    packer.queue().bytes = limits::PROPOSALS_BYTES_MAX;
    let refused = packer.push(tick());
    assert!(refused.is_err_and(|error| error.is_of_the_moment()));
}

#[test]
fn large_ones_do_not_wait_for_others() {
    let packer = packer();
    let stamp = Stamp {
        producer: ProducerId([1; 16]),
        sequence: 1,
        previous: None,
        origin: Origin::Client { submission: 1 },
    };
    let publication = Publication {
        channel: ChannelName::parse("/a").expect("a name"),
        content: Content {
            content_type: "text/plain".into(),
            data: vec![b'x'; limits::PACK_BYTES_MAX / 4].into(),
            ..Content::default()
        },
        key: None,
    };
    let command = codec::encode_command(&Command::Publish {
        stamp,
        publications: vec![publication],
    });
    let push = || drop(packer.push(Packet::of(command.clone())));
    (0..3).for_each(|_| push());
    assert!(take(&packer, 1).is_empty());
    push();
    assert_eq!(take(&packer, 1).len(), 3, "as many as fit one entry");
}

/// Steps of time from the proposal of an entry to its answers.
const ENTRY_STEPS: usize = 4;

/// The sizes of 1,000 entries, where no timer ends a wait. `arriving` is asked in each step how many publishes come, and told
/// how many were answered.
async fn entries(mut arriving: impl FnMut(usize) -> usize) -> Vec<usize> {
    let packer = packer();
    let (mut sizes, mut flying) = (Vec::new(), VecDeque::<(usize, Duration, usize)>::new());
    for step in 0..1_000 * 10 * ENTRY_STEPS {
        let mut answered = 0;
        if let Some((_, proposed, size)) = flying.pop_front_if(|(lands, ..)| *lands == step) {
            packer.land(tick().cost() * size as u64, proposed, size);
            answered = size;
        }
        (0..arriving(answered)).for_each(|_| drop(packer.push(tick()).expect("room")));
        let size = packer.take().len();
        if size > 0 {
            flying.push_back((step + ENTRY_STEPS, packer.clock.monotonic(), size));
            sizes.push(size);
        }
        if sizes.len() == 1_000 {
            return sizes;
        }
        tokio::time::advance(Duration::from_micros(25)).await;
    }
    panic!("entries have stopped: {sizes:?}")
}

#[tokio::test(start_paused = true)]
async fn few_quick_entries_wait_for_publishes_that_come_at_a_steady_rate() {
    for each_step in 1..=2 {
        let sizes = entries(|_| each_step).await;
        let waited = sizes.iter().filter(|size| **size > each_step * ENTRY_STEPS);
        assert!(waited.count() < 60, "{each_step}: {sizes:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn publishers_who_wait_for_each_answer_are_gathered_in_one_entry() {
    for publishers in [16, 32, 48] {
        // How many come in each of the next steps: at first one after the other, then after ways of different lengths.
        let mut coming = VecDeque::from(vec![1; publishers]);
        let sizes = entries(|answered| {
            coming.resize(coming.len().max(12), 0);
            (0..answered).for_each(|place| coming[8 + place % 4] += 1);
            coming.pop_front().expect("it was filled")
        })
        .await;
        let is_full = |size: &usize| 4 * size >= 3 * publishers;
        assert!(sizes[500..].iter().all(is_full), "{publishers}: {sizes:?}");
    }
}
