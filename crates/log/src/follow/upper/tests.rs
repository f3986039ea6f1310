//! The upper end, driven by hand against a real shard and a partial copy.

use std::{collections::BTreeSet, sync::Arc};

use bytes::Bytes;
use halley_shard::{
    Command, Content, Event, Origin, ProducerId, Publication, Retention, Settings, Stamp, Time,
    Windows,
};

use super::*;

const NOW: Duration = Duration::from_secs(9);

fn name(text: &str) -> ChannelName {
    ChannelName::parse(text).expect("a name")
}

fn channel(text: &str) -> Interest {
    Interest::Channel(name(text))
}

fn pattern(text: &str) -> Interest {
    Interest::Pattern(ChannelPattern::parse(text).expect("a pattern"))
}

/// A feed with a publisher and one follower's two ends.
struct Bench {
    feed: Feed,
    upper: Upper,
    lower: Windows<Arc<Event>>,
    published: u64,
}

impl Bench {
    fn new(feed: Feed) -> Self {
        let upper = Upper::new(&feed);
        Self {
            feed,
            upper,
            lower: Windows::partial(),
            published: 0,
        }
    }

    fn plain() -> Self {
        let retention = Retention {
            events_max: 5,
            ..Retention::default()
        };
        let settings = Settings {
            retention,
            ..Settings::default()
        };
        Self::new(Feed::new(Shard::new(settings)))
    }

    fn stamp(&mut self) -> Stamp {
        self.published += 1;
        let (producer, sequence) = (ProducerId([7; 16]), self.published);
        Stamp {
            producer,
            sequence,
            previous: None,
            origin: Origin::Node,
        }
    }

    fn publish(&mut self, channel: &str, bytes: usize) {
        let data = Bytes::from(vec![b'x'; bytes]);
        let content = Content {
            content_type: "text/plain".into(),
            data,
            ..Content::default()
        };
        let publications = vec![Publication {
            channel: name(channel),
            content,
            key: None,
        }];
        let stamp = self.stamp();
        self.feed.apply(
            Time::new(1),
            Command::Publish {
                stamp,
                publications,
            },
        );
    }

    fn delete(&mut self, channel: &str) {
        let stamp = self.stamp();
        self.feed.apply(
            Time::new(1),
            Command::Delete {
                stamp,
                channel: name(channel),
            },
        );
    }

    fn poll(&mut self, now: Duration) -> Poll {
        let poll = self.upper.poll(&self.feed, now).expect("not behind");
        if let Poll::Messages(messages) = &poll {
            assert!(!messages.is_empty());
            messages.iter().for_each(|message| self.take(message));
        }
        poll
    }

    /// Polls until there is nothing to say.
    fn settle(&mut self) {
        while !matches!(self.poll(NOW), Poll::Wait(_)) {}
    }

    fn take(&mut self, message: &Down) {
        match message.clone() {
            Down::Window {
                channel,
                floor,
                events,
                as_of,
            } => {
                assert!(as_of >= self.lower.head());
                self.lower.insert(channel, floor, events);
            }
            Down::Held {
                interest,
                as_of,
                forgotten,
                tombstone,
            } => {
                assert!(as_of >= self.lower.head());
                self.lower.hold(interest.clone(), as_of, forgotten);
                if let (Interest::Channel(name), Some(floor)) = (interest, tombstone) {
                    self.lower.remember(&name, floor);
                }
            }
            Down::Changes(changes) => {
                assert!(changes.through > self.lower.head());
                self.lower.apply(&changes, Arc::clone);
            }
            Down::Progress(head) => {
                assert!(head >= self.lower.head());
                self.lower.advance(head);
            }
        }
    }

    /// The lower copy of `interest` is the shard's.
    fn check(&self, interest: &Interest) {
        let list = |windows: &Windows<Arc<Event>>| {
            let windows = windows.matching(interest);
            let events = |window: &halley_shard::Window<Arc<Event>>| {
                window
                    .events()
                    .map(|event| event.revision())
                    .collect::<Vec<_>>()
            };
            let windows =
                windows.map(|(name, window)| (name.clone(), window.floor(), events(window)));
            windows.collect::<Vec<_>>()
        };
        assert_eq!(
            list(&self.lower),
            list(self.feed.shard().windows()),
            "{interest:?}"
        );
        assert!(self.lower.holds(interest), "{interest:?}");
    }
}

#[test]
fn progress_is_told_fifty_milliseconds_late_and_once() {
    let mut bench = Bench::plain();
    let due = NOW + limits::PROGRESS_LATE_MAX;
    bench.publish("/unwanted", 1);
    assert_eq!(bench.poll(NOW), Poll::Wait(Some(due)));
    assert_eq!(
        bench.poll(due - Duration::from_millis(1)),
        Poll::Wait(Some(due))
    );
    let progress = Poll::Messages(vec![Down::Progress(bench.feed.head())]);
    assert_eq!(bench.poll(due), progress);
    assert_eq!(bench.poll(due * 2), Poll::Wait(None));
}

#[test]
fn a_channel_without_anything_is_held_at_once() {
    let mut bench = Bench::plain();
    bench.upper.interest(vec![channel("/a")], &[]);
    let Poll::Messages(messages) = bench.poll(NOW) else {
        panic!("an answer")
    };
    assert!(
        matches!(
            &messages[..],
            [Down::Held {
                tombstone: None,
                ..
            }]
        ),
        "{messages:?}"
    );
    bench.publish("/a", 1);
    let Poll::Messages(messages) = bench.poll(NOW) else {
        panic!("a change")
    };
    let [Down::Changes(changes)] = &messages[..] else {
        panic!("{messages:?}")
    };
    assert!(
        matches!(&changes.list[..], [Change::Opened { .. }, Change::Event(_)]),
        "{changes:?}"
    );
    bench.check(&channel("/a"));
}

#[test]
fn an_erased_channel_leaves_its_floor() {
    let mut bench = Bench::plain();
    bench.publish("/a", 1);
    bench.delete("/a");
    bench.upper.interest(vec![channel("/a")], &[]);
    bench.settle();
    let Lookup::Tombstone(floor) = bench.lower.lookup(&name("/a")) else {
        panic!("a tombstone")
    };
    assert_eq!(floor.offset.get(), 1);
}

#[test]
fn windows_come_in_bounded_batches_while_changes_go_on() {
    let mut bench = Bench::plain();
    for number in 0..60 {
        bench.publish(&format!("/many/{number:02}"), 30_000);
    }
    bench.upper.interest(vec![pattern("/many/*")], &[]);
    let mut batches = 0;
    loop {
        match bench.poll(NOW) {
            Poll::Messages(messages) => {
                let bytes = |message: &Down| match message {
                    Down::Window { events, .. } => {
                        events.iter().map(|event| event.retained_bytes()).sum()
                    }
                    _ => 0,
                };
                let bytes: usize = messages.iter().map(bytes).sum();
                assert!(
                    bytes <= limits::FOLLOW_BATCH_BYTES + 31_000,
                    "{bytes} bytes"
                );
                batches += 1;
                // Of windows given, of some not given, and of channels that begin on both sides.
                bench.publish(&format!("/many/{batches:02}"), 10);
                bench.publish(&format!("/many/{:02}", 59 - batches), 10);
                bench.publish(&format!("/many/{batches:02}-later"), 10);
                bench.delete(&format!("/many/{:02}", 30 + batches));
                assert!(batches < 1_000, "it never ends");
            }
            Poll::Again => {}
            Poll::Wait(_) => break,
        }
        if bench.lower.holds(&pattern("/many/*")) {
            break;
        }
    }
    assert!(batches > 3, "{batches} batches for 1.8 MB");
    bench.settle();
    bench.check(&pattern("/many/*"));
}

#[test]
fn channels_come_first_and_patterns_together() {
    let mut bench = Bench::plain();
    let names: Vec<_> = (0..40)
        .map(|user| name(&format!("/users/{user}/news")))
        .collect();
    for name in &names {
        bench.publish(name.as_str(), 1);
    }
    let mut asked: Vec<_> = (0..40)
        .map(|user| pattern(&format!("/users/{user}/**")))
        .collect();
    asked.extend([pattern("/**"), pattern("/*"), channel("/users/7/news")]);
    bench.upper.interest(asked.clone(), &[]);
    let (mut polls, mut given, mut held) = (0, Vec::new(), Vec::new());
    loop {
        polls += 1;
        let messages = match bench.poll(NOW) {
            Poll::Messages(messages) => messages,
            Poll::Again => continue,
            Poll::Wait(_) => break,
        };
        for message in messages {
            match message {
                Down::Window { channel, .. } => given.push(channel),
                Down::Held { interest, .. } => {
                    let mut wanted = names.iter().filter(|name| interest.matches(name));
                    assert!(wanted.all(|name| given.contains(name)), "{interest:?}");
                    held.push(interest);
                }
                Down::Changes(_) | Down::Progress(_) => {}
            }
        }
    }
    assert!(
        polls < 10,
        "{polls} polls: each pattern was begun by itself"
    );
    assert_eq!(held.first(), asked.last(), "the channel waited");
    asked.iter().for_each(|interest| bench.check(interest));
    assert_eq!(held.len(), asked.len());
    assert_eq!(given.len(), names.len(), "a window came twice");
}

#[test]
fn very_many_channels_are_listed_in_steps() {
    let mut bench = Bench::plain();
    for number in 0..limits::FOLLOW_LIST_MAX + 1_000 {
        bench.publish(&format!("/{number}"), 1);
    }
    bench.upper.interest(vec![pattern("/**")], &[]);
    while bench.upper.transit.view.is_none() {
        bench.poll(NOW);
    }
    assert!(bench.upper.settle_some(), "one step looked at all");
    bench.settle();
    bench.check(&pattern("/**"));
}

/// With channels `/many/0` and so on, which take three steps to list.
fn crowded() -> Bench {
    let mut bench = Bench::plain();
    for number in 0..2 * limits::FOLLOW_LIST_MAX + 1_000 {
        bench.publish(&format!("/many/{number}"), 1);
    }
    bench
}

#[tokio::test(start_paused = true)]
async fn channels_are_served_while_those_of_a_pattern_are_listed() {
    let mut bench = crowded();
    let source = crate::follow::Source::new(Feed::new(Shard::new(Settings::default())));
    // The feed is the bench's to publish, and the source's to be followed.
    let swap = |bench: &mut Bench| source.change(|feed| std::mem::swap(feed, &mut bench.feed));
    swap(&mut bench);
    let mut following = source.follow(Arc::new(halley_env::SystemClock::new()));
    swap(&mut bench);
    following.interest(vec![channel("/other"), pattern("/many/*")], Vec::new());
    for step in 0..100 {
        // Channels that are listed already and channels that are not: asked for, grown, erased, begun anew, and new.
        let mut named = vec![channel("/other")];
        for number in (step * 40..).step_by(4).take(10) {
            let [asked, grown, erased, anew] =
                [0, 1, 2, 3].map(|it| format!("/many/{}", number + it));
            bench.delete(&erased);
            bench.delete(&anew);
            for name in [&asked, &grown, &anew, &format!("{anew}-new"), "/other"] {
                bench.publish(name, 1);
            }
            named.push(channel(&asked));
        }
        following.interest(named[1..].to_vec(), Vec::new());
        swap(&mut bench);
        let messages = following.next().await.expect("it keeps up");
        swap(&mut bench);
        messages.iter().for_each(|message| bench.take(message));
        named.iter().for_each(|interest| bench.check(interest));
        assert!(
            step > 2 || bench.lower.len() < 50,
            "all were listed before step {step}"
        );
        if bench.lower.holds(&pattern("/many/*")) {
            break;
        }
    }
    bench.check(&pattern("/many/*"));
}

#[tokio::test(start_paused = true)]
async fn other_tasks_run_between_batches_of_windows() {
    let source = crate::follow::Source::new(crowded().feed);
    let mut following = source.follow(Arc::new(halley_env::SystemClock::new()));
    following.interest(vec![pattern("/many/*")], Vec::new());
    for _ in 0..5 {
        let other = tokio::spawn(async {});
        let batch = following.next().await.expect("it keeps up");
        assert!(matches!(batch[0], Down::Window { .. }) && other.is_finished());
    }
}

#[test]
fn listing_waits_for_the_changes_and_ends_with_its_pattern() {
    let mut bench = crowded();
    bench.upper.interest(vec![pattern("/many/*")], &[]);
    while bench.upper.transit.view.is_none() {
        bench.poll(NOW);
    }
    assert!(bench.upper.settle_in_turn());
    (0..=limits::FOLLOW_SCAN_MAX).for_each(|_| bench.publish("/many/0", 1));
    assert_eq!(
        bench.upper.poll_unsettled(&bench.feed, NOW),
        Ok(Poll::Again)
    );
    assert!(!bench.upper.settle_in_turn() && bench.upper.transit.view.is_some());
    bench.upper.interest(Vec::new(), &[pattern("/many/*")]);
    assert!(bench.upper.transit.view.is_none());
}

#[test]
fn a_channel_does_not_wait_for_a_pattern_on_its_way() {
    let mut bench = Bench::plain();
    for number in 0..60 {
        bench.publish(&format!("/many/{number:02}"), 30_000);
    }
    let windows = |poll: &Poll| match poll {
        Poll::Messages(messages) => {
            let is_window = |message: &&Down| matches!(message, Down::Window { .. });
            messages.iter().filter(is_window).count()
        }
        Poll::Again | Poll::Wait(_) => 0,
    };
    bench.upper.interest(vec![pattern("/many/*")], &[]);
    let mut given = 0;
    while given == 0 {
        given = windows(&bench.poll(NOW));
    }
    // The window of one has been given, that of the other not.
    let late = [channel("/many/00"), channel("/many/59")];
    bench.upper.interest(late.to_vec(), &[]);
    given += windows(&bench.poll(NOW));
    late.iter().for_each(|interest| bench.check(interest));
    assert!(!bench.lower.holds(&pattern("/many/*")));
    loop {
        let poll = bench.poll(NOW);
        given += windows(&poll);
        if matches!(poll, Poll::Wait(_)) {
            break;
        }
    }
    bench.check(&pattern("/many/*"));
    assert_eq!(given, 60, "each window comes once");
}

#[test]
fn a_follower_behind_the_feed_is_ended() {
    let mut bench = Bench::new(Feed::new(Shard::new(Settings::default())).keeping(2));
    for _ in 0..2 {
        bench.publish("/a", 1);
    }
    assert!(bench.upper.poll(&bench.feed, NOW).is_ok());
    for _ in 0..3 {
        bench.publish("/a", 1);
    }
    assert_eq!(bench.upper.poll(&bench.feed, NOW), Err(FollowEnd::Behind));
}

#[test]
fn a_replaced_state_ends_every_follower() {
    let mut bench = Bench::plain();
    bench.feed.replace(Shard::new(Settings::default()));
    assert_eq!(bench.upper.poll(&bench.feed, NOW), Err(FollowEnd::Behind));
    assert!(Upper::new(&bench.feed).poll(&bench.feed, NOW).is_ok());
}

#[test]
fn removing_stops_at_once_and_counts_before_adding() {
    let mut bench = Bench::plain();
    bench.publish("/a", 1);
    bench.upper.interest(vec![pattern("/*")], &[]);
    bench.settle();
    // The lower end drops the window of `/a` with the pattern, so it must come again.
    bench.lower.release(&pattern("/*"));
    bench.upper.interest(vec![channel("/a")], &[pattern("/*")]);
    bench.publish("/b", 1);
    bench.settle();
    bench.check(&channel("/a"));
    assert_eq!(bench.lower.matching(&pattern("/*")).count(), 1);
}

/// Random steps of publishing, deleting, asking, taking back and polling end in equal copies.
#[test]
fn random_followers_end_with_the_shards_windows() {
    for seed in 0..300 {
        random_follower(seed);
    }
}

fn random_follower(seed: u64) {
    let mut state = seed;
    let mut below = move |bound: u64| {
        state = state
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1_442_695_040_888_963_407);
        (state >> 33) % bound
    };
    let mut bench = Bench::plain();
    let mut asked: BTreeSet<Interest> = BTreeSet::new();
    for _ in 0..200 {
        let target = format!("/{}/{}", below(2), below(4));
        let interest = match below(4) {
            0 => pattern("/0/*"),
            1 => pattern("/**"),
            _ => channel(&target),
        };
        match below(10) {
            0..=4 => bench.publish(&target, 40_000),
            5 => bench.delete(&target),
            6 => {
                if asked.insert(interest.clone()) {
                    bench.upper.interest(vec![interest], &[]);
                }
            }
            7 => {
                let all_held = asked
                    .iter()
                    .all(|interest| bench.upper.held.holds(interest));
                if all_held && asked.remove(&interest) {
                    bench.lower.release(&interest);
                    bench.upper.interest(Vec::new(), &[interest]);
                }
            }
            _ => {
                bench.poll(NOW);
            }
        }
    }
    bench.settle();
    asked.iter().for_each(|interest| bench.check(interest));
}

impl Wanted {
    fn holds(&self, interest: &Interest) -> bool {
        match interest {
            Interest::Channel(name) => self.channels.contains(name),
            Interest::Pattern(pattern) => self.patterns.contains(pattern),
        }
    }
}
