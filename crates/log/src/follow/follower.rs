//! A shard's feed shared between those who move it and those who follow it, and the following itself.
//!
//! Invariant: the feed's lock is never held across an await; whoever waits has asked to be woken before it
//! looked, so that no move is missed.

use std::{
    pin::pin,
    sync::{
        Arc, Mutex, MutexGuard,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use halley_env::{BoxFuture, Clock};
use halley_shard::{Command, Interest, Reply, Revision, Time};
use tokio::sync::Notify;

use super::{
    Down, Feed, Poll, Upper,
    listing::Listings,
    needed::{Needed, Place},
};
use crate::{FollowEnd, Following, LogError, ReadAnswer, ReadQuery};

/// A [`Feed`] with everybody who waits for it.
#[derive(Debug)]
pub struct Source {
    state: Mutex<State>,
    moved: Notify,
    /// Those who follow it and read something.
    readers: AtomicUsize,
    /// Those who are about to read.
    expected: AtomicUsize,
    listings: Listings,
}

#[derive(Debug)]
struct State {
    feed: Feed,
    needed: Needed,
    closed: bool,
}

impl Source {
    /// Shares `feed`.
    #[must_use]
    pub fn new(feed: Feed) -> Arc<Self> {
        let state = Mutex::new(State {
            feed,
            needed: Needed::default(),
            closed: false,
        });
        Arc::new(Self {
            state,
            moved: Notify::new(),
            readers: AtomicUsize::new(0),
            expected: AtomicUsize::new(0),
            listings: Listings::default(),
        })
    }

    /// Applies a command proposed at `now` and wakes whoever follows; `None` once it is closed.
    pub fn apply(&self, now: Time, command: Command) -> Option<Reply> {
        let mut state = self.state();
        if state.closed {
            return None;
        }
        let before = state.feed.end();
        let reply = state.feed.apply(now, command);
        let moved = state.feed.end() != before;
        drop(state);
        if moved {
            self.moved.notify_waiters();
        }
        Some(reply)
    }

    /// Somebody is about to read it, for as long as the result lives.
    #[must_use]
    pub fn expect_readers(&self) -> impl Drop + Send + use<'_> {
        self.expected.fetch_add(1, Ordering::Relaxed);
        Expected(&self.expected)
    }

    /// Whether anybody reads any of its channels, or is about to.
    #[must_use]
    pub fn is_read(&self) -> bool {
        self.has_interests() || self.expected.load(Ordering::Relaxed) > 0
    }

    /// Whether any following of it has an interest.
    #[must_use]
    pub fn has_interests(&self) -> bool {
        self.readers.load(Ordering::Relaxed) > 0
    }

    /// What `read` makes of the feed, which is locked meanwhile.
    pub fn with<T>(&self, read: impl FnOnce(&Feed) -> T) -> T {
        read(&self.state().feed)
    }

    /// What `query` is answered. A listing looks at every channel of the shard: it is put to a frozen view, so
    /// that nobody who publishes waits for whoever lists.
    #[must_use]
    pub fn read(&self, query: &ReadQuery) -> ReadAnswer {
        match query {
            ReadQuery::Channels {
                after: Some(after),
                pattern,
                count,
            } => {
                let count = *count as usize;
                ReadAnswer::Channels(self.listings.page(self, pattern.as_ref(), after, count))
            }
            ReadQuery::Channels { .. } => {
                let view = self.with(|feed| feed.shard().clone());
                query.answer(&view)
            }
            ReadQuery::History { .. }
            | ReadQuery::Channel(_)
            | ReadQuery::Session(_)
            | ReadQuery::SessionsChanged(_)
            | ReadQuery::Common(_) => self.with(|feed| query.answer(feed.shard())),
        }
    }

    /// What `change` makes of the feed, which is locked meanwhile; followers look at it afterwards.
    pub fn change<T>(&self, change: impl FnOnce(&mut Feed) -> T) -> T {
        let changed = change(&mut self.state().feed);
        self.moved.notify_waiters();
        changed
    }

    /// Lets go of about `bytes` of changes that are some seconds old, and that every follower and listing has had; gives how many bytes went.
    /// To be called regularly, with `now` of a monotonic clock: a quiet shard would else keep the events of its last rush, also
    /// those that it retains no more. The names of abandoned listings go too, and count among the bytes.
    pub fn forget_told(&self, now: Duration, bytes: usize) -> usize {
        let names = self.listings.forget_abandoned(now, bytes);
        let listings = self.listings.places();
        let mut state = self.state();
        let kept = state.feed.kept();
        let needed = state.needed.first(now, kept, &listings);
        let (told, bytes) = state.feed.take_oldest(needed, bytes.saturating_sub(names));
        drop(state);
        drop(told);
        names + bytes
    }

    /// Ends every following and refuses commands from now on.
    pub fn close(&self) {
        self.state().closed = true;
        self.moved.notify_waiters();
    }

    /// Waits until the state has reached `revision`, for at most `deadline`. Cancel-safe.
    ///
    /// # Errors
    /// [`LogError::Behind`] when it has not by then; [`LogError::Draining`] once it is closed.
    pub async fn reach(
        &self,
        revision: Revision,
        clock: &dyn Clock,
        deadline: Duration,
    ) -> Result<(), LogError> {
        let is_reached = || {
            let state = self.state();
            match state.feed.head() >= revision {
                true => Some(Ok(())),
                false => state.closed.then_some(Err(LogError::Draining)),
            }
        };
        // Mostly it has.
        if let Some(reached) = is_reached() {
            return reached;
        }
        tokio::select! {
            biased;
            result = self.when(is_reached) => result,
            () = clock.sleep(deadline) => {
                Err(LogError::Behind { wanted: revision, head: self.with(Feed::head) })
            }
        }
    }

    /// Waits until the state is at another revision than this one, or is closed. Cancel-safe.
    pub async fn moved(&self, revision: Revision) {
        let has_moved = || {
            let state = self.state();
            (state.feed.head() != revision || state.closed).then_some(())
        };
        self.when(has_moved).await;
    }

    /// What `look` finds, as soon as it does; it looks whenever the feed has moved.
    async fn when<T>(&self, look: impl Fn() -> Option<T>) -> T {
        loop {
            let mut moved = pin!(self.moved.notified());
            moved.as_mut().enable();
            if let Some(found) = look() {
                return found;
            }
            moved.await;
        }
    }

    /// Follows it from now on.
    #[must_use]
    pub fn follow(self: &Arc<Self>, clock: Arc<dyn Clock>) -> Box<dyn Following> {
        let mut state = self.state();
        let upper = Upper::new(&state.feed);
        let place = state.needed.follow(upper.place());
        drop(state);
        Box::new(LocalFollowing {
            source: Arc::clone(self),
            upper,
            place,
            clock,
            reads: false,
        })
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state
            .lock()
            .expect("nobody panics while holding a feed")
    }
}

/// A reader that may come.
struct Expected<'a>(&'a AtomicUsize);

impl Drop for Expected<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

/// The following of a shard that this process has.
#[derive(Debug)]
struct LocalFollowing {
    source: Arc<Source>,
    upper: Upper,
    place: Place,
    clock: Arc<dyn Clock>,
    /// It counts among the readers.
    reads: bool,
}

impl LocalFollowing {
    /// Counts among the readers from now on, or no more.
    fn count(&mut self, reads: bool) {
        if reads == self.reads {
            return;
        }
        self.reads = reads;
        match reads {
            true => self.source.readers.fetch_add(1, Ordering::Relaxed),
            false => self.source.readers.fetch_sub(1, Ordering::Relaxed),
        };
    }

    fn poll(&mut self) -> Result<Poll, FollowEnd> {
        let now = self.clock.monotonic();
        let state = self.source.state();
        if state.closed {
            return Err(FollowEnd::Lost("the log was closed".into()));
        }
        let poll = self.upper.poll_unsettled(&state.feed, now);
        self.place.set(self.upper.place());
        poll
    }
}

impl Following for LocalFollowing {
    fn interest(&mut self, add: Vec<Interest>, remove: Vec<Interest>) {
        self.upper.interest(add, &remove);
        self.count(self.upper.wants_something());
    }

    fn next(&mut self) -> BoxFuture<'_, Result<Vec<Down>, FollowEnd>> {
        Box::pin(async move {
            let source = Arc::clone(&self.source);
            loop {
                // Here the feed is not locked.
                if self.upper.settle_in_turn() {
                    tokio::task::yield_now().await;
                }
                let mut moved = pin!(source.moved.notified());
                moved.as_mut().enable();
                let until = match self.poll()? {
                    Poll::Messages(messages) => return Ok(messages),
                    Poll::Again => {
                        // Others on this thread, publishers above all, come first.
                        tokio::task::yield_now().await;
                        continue;
                    }
                    Poll::Wait(until) => until,
                };
                let Some(until) = until else {
                    moved.await;
                    continue;
                };
                let left = until.saturating_sub(self.clock.monotonic());
                if !self.reads {
                    // Only how far the shard is must be told, and that not at once: nothing that happens wakes it.
                    self.clock.sleep(left).await;
                    continue;
                }
                tokio::select! {
                    biased;
                    () = moved => {}
                    () = self.clock.sleep(left) => {}
                }
            }
        })
    }
}

impl Drop for LocalFollowing {
    fn drop(&mut self) {
        self.count(false);
    }
}

#[cfg(test)]
mod tests {
    use halley_env::SystemClock;
    use halley_shard::{
        ChannelName, Content, Origin, ProducerId, Publication, Settings, Shard, Stamp,
    };
    use tokio::time::Instant;

    use super::*;
    use crate::limits::{FEED_TOLD_KEPT, PROGRESS_LATE_MAX};

    /// Bytes that go at one look.
    const STEP: usize = 80_000;

    fn publish(sequence: u64) -> Command {
        publish_bytes(sequence, 0)
    }

    fn publish_bytes(sequence: u64, bytes: usize) -> Command {
        let stamp = Stamp {
            producer: ProducerId([1; 16]),
            sequence,
            previous: None,
            origin: Origin::Node,
        };
        let publication = Publication {
            channel: ChannelName::parse("/a").expect("a name"),
            content: Content {
                data: vec![b'x'; bytes].into(),
                ..Content::default()
            },
            key: None,
        };
        Command::Publish {
            stamp,
            publications: vec![publication],
        }
    }

    /// How many entries its feed keeps after a look at `now`.
    fn kept_at(source: &Source, now: Duration) -> usize {
        source.forget_told(now, STEP);
        source.with(Feed::kept).count()
    }

    #[test]
    fn old_changes_go_in_steps_and_new_ones_stay() {
        let source = Source::new(Feed::new(Shard::new(Settings::default())));
        for sequence in 1..=12 {
            source.apply(Time::new(1), publish_bytes(sequence, STEP / 8));
        }
        let (first, moment) = (FEED_TOLD_KEPT * 100, Duration::from_millis(1));
        assert_eq!(kept_at(&source, first), 12);
        source.apply(Time::new(1), publish(13));
        assert_eq!(kept_at(&source, first + FEED_TOLD_KEPT - moment), 13);
        assert_eq!(source.forget_told(first + FEED_TOLD_KEPT, 0), 0);
        let gone = source.forget_told(first + FEED_TOLD_KEPT, STEP);
        assert!((STEP..STEP + STEP / 8).contains(&gone), "{gone}");
        assert_eq!(source.with(Feed::kept), 8..13);
        assert_eq!(kept_at(&source, first + FEED_TOLD_KEPT + moment), 1);
        assert_eq!(kept_at(&source, first + FEED_TOLD_KEPT * 2 - moment), 1);
        assert_eq!(kept_at(&source, first + FEED_TOLD_KEPT * 2), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn changes_stay_until_every_follower_has_had_them_or_has_gone() {
        let source = Source::new(Feed::new(Shard::new(Settings::default())));
        let follow = || source.follow(Arc::new(SystemClock::new()));
        let mut slow = follow();
        source.apply(Time::new(1), publish(1));
        let stopped = follow();
        source.apply(Time::new(1), publish(2));
        let mut late = follow();
        let long = Duration::from_secs(3_600);
        assert_eq!(kept_at(&source, long), 2);
        assert_eq!(kept_at(&source, long * 2), 2);
        slow.next().await.expect("it has its place");
        assert_eq!(kept_at(&source, long * 2), 1);
        drop(stopped);
        assert_eq!(kept_at(&source, long * 2), 0);
        late.next().await.expect("it has its place");
    }

    #[tokio::test(start_paused = true)]
    async fn nothing_stays_for_a_follower_that_is_behind_already() {
        let source = Source::new(Feed::new(Shard::new(Settings::default())).keeping(2));
        let mut stopped = source.follow(Arc::new(SystemClock::new()));
        for sequence in 1..=3 {
            source.apply(Time::new(1), publish(sequence));
        }
        assert_eq!(kept_at(&source, FEED_TOLD_KEPT), 2);
        assert_eq!(kept_at(&source, FEED_TOLD_KEPT * 2), 0);
        assert_eq!(stopped.next().await, Err(FollowEnd::Behind));
    }

    #[tokio::test(start_paused = true)]
    async fn whoever_reads_nothing_is_told_now_and_then_how_far_the_shard_is() {
        let source = Source::new(Feed::new(Shard::new(Settings::default())));
        let mut following = source.follow(Arc::new(SystemClock::new()));
        following
            .next()
            .await
            .expect("it learns where the shard is");
        let begin = Instant::now();
        let changing = async {
            for sequence in 1..=10 {
                source.apply(Time::new(1), publish(sequence));
                tokio::time::sleep(PROGRESS_LATE_MAX / 20).await;
            }
        };
        let (told, ()) = tokio::join!(following.next(), changing);
        assert_eq!(told, Ok(vec![Down::Progress(source.with(Feed::head))]));
        assert!(begin.elapsed() >= PROGRESS_LATE_MAX && !source.is_read());
        let interest = Interest::Channel(ChannelName::parse("/a").expect("a name"));
        following.interest(vec![interest.clone()], Vec::new());
        assert!(source.is_read());
        following.next().await.expect("the channel's window");
        let begin = Instant::now();
        following.interest(Vec::new(), vec![interest]);
        assert!(!source.is_read() && begin.elapsed().is_zero());
    }
}
