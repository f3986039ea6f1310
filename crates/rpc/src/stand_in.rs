//! A stream of answers that goes on with its work while the other side reads nothing.
//!
//! hyper does not poll a body for as long as it has no window. What the stream had under way would stand still, beyond its deadline,
//! and keep its room and its place in queues from everybody else. A task of its own would cost every answer a hand-over, so hyper
//! polls the stream itself, and a task stands in when hyper stays away. That task looks once in [`STAND_IN_AFTER`] while there are
//! answers, and never at an idle stream.
//!
//! Invariant: the answers are given in their order, whoever has polled for them.

use std::{
    collections::VecDeque,
    future::poll_fn,
    mem,
    pin::{Pin, pin},
    sync::{
        Arc, Mutex, MutexGuard, Weak,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    task::{Context, Poll, Waker, ready},
};

use futures_util::stream::{BoxStream, Stream, StreamExt as _};
use halley_env::{Clock, Env, Task};
use tokio::sync::Notify;

use crate::limits::STAND_IN_AFTER;

/// Whoever takes the answers.
#[derive(Clone, Default)]
pub(crate) struct Reader {
    is_away: Arc<AtomicBool>,
}

impl Reader {
    /// Polls `work` only while the reader is there. All that could add answers without bound must be behind this.
    pub(crate) async fn while_there<T>(&self, work: impl Future<Output = T>) -> T {
        let mut work = pin!(work);
        poll_fn(|context| match self.is_away.load(Relaxed) {
            // Nothing has to wake it: a reader that comes back polls.
            true => Poll::Pending,
            false => work.as_mut().poll(context),
        })
        .await
    }
}

/// The answers of the stream that `make` gives, with a task that stands in for their reader.
pub(crate) fn answers<T: Send + 'static>(
    env: &Env,
    make: impl FnOnce(Reader) -> BoxStream<'static, T>,
) -> BoxStream<'static, T> {
    let reader = Reader::default();
    let state = Arc::new(Mutex::new(State {
        stream: Some(make(reader.clone())),
        reader,
        kept: VecDeque::new(),
        polls: 0,
        last: Last::NothingAgain,
        waker: Waker::noop().clone(),
        is_watched: false,
    }));
    let called = Arc::new(Notify::new());
    let watching = watch(Arc::downgrade(&state), called.clone(), env.clock.clone());
    let answers = Answers {
        state,
        called,
        _stand_in: env.spawn.spawn("stand-in for a reader", Box::pin(watching)),
    };
    answers.boxed()
}

struct Answers<T> {
    state: Arc<Mutex<State<T>>>,
    /// Has the stand-in watch the reader.
    called: Arc<Notify>,
    _stand_in: Task,
}

struct State<T> {
    /// `None` once it has ended.
    stream: Option<BoxStream<'static, T>>,
    reader: Reader,
    /// What the stream gave to the stand-in.
    kept: VecDeque<T>,
    /// How often the reader has polled, what it got last, and how it is woken.
    polls: u64,
    last: Last,
    waker: Waker,
    is_watched: bool,
}

/// What the reader got when it last polled.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Last {
    Answer,
    /// tonic gives its answers to hyper now, which may find no window for them.
    Nothing,
    /// hyper has none in its hands, and polls when it is woken.
    NothingAgain,
}

impl<T> State<T> {
    fn poll_stream(&mut self, context: &mut Context<'_>) -> Poll<Option<T>> {
        let Some(stream) = &mut self.stream else {
            return Poll::Ready(None);
        };
        let answer = ready!(stream.poll_next_unpin(context));
        if answer.is_none() {
            self.stream = None;
        }
        Poll::Ready(answer)
    }

    /// Whether the reader, which had polled `seen` times at the last look, has to be looked at again.
    fn look(&mut self, seen: u64) -> bool {
        if self.last == Last::NothingAgain {
            self.is_watched = false;
        } else if self.polls == seen {
            self.is_watched = false;
            self.reader.is_away.store(true, Relaxed);
            // The stream wakes the stand-in from now on. A reader that only waited polls, and is woken as before.
            self.waker.wake_by_ref();
        }
        self.is_watched
    }

    fn stand_in(&mut self, context: &mut Context<'_>) {
        while self.reader.is_away.load(Relaxed)
            && let Poll::Ready(Some(answer)) = self.poll_stream(context)
        {
            self.kept.push_back(answer);
        }
    }
}

impl<T> Stream for Answers<T> {
    type Item = T;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<T>> {
        let mut state = locked(&self.state);
        state.polls += 1;
        state.reader.is_away.store(false, Relaxed);
        let answer = match state.kept.pop_front() {
            Some(kept) => Poll::Ready(Some(kept)),
            None => state.poll_stream(context),
        };
        state.last = match (&answer, state.last) {
            (Poll::Ready(_), _) => Last::Answer,
            (Poll::Pending, Last::Answer) => Last::Nothing,
            (Poll::Pending, _) => Last::NothingAgain,
        };
        if answer.is_pending() {
            state.waker.clone_from(context.waker());
        }
        if state.last != Last::NothingAgain && !mem::replace(&mut state.is_watched, true) {
            self.called.notify_one();
        }
        answer
    }
}

/// Looks at the reader from when it is `called` until the reader waits for more or is away, and then stands in for it.
async fn watch<T>(state: Weak<Mutex<State<T>>>, called: Arc<Notify>, clock: Arc<dyn Clock>) {
    loop {
        let mut is_called = pin!(called.notified());
        poll_fn(|context| {
            with(&state, |state| state.stand_in(context));
            is_called.as_mut().poll(context)
        })
        .await;
        while let Some(seen) = with(&state, |state| state.polls) {
            clock.sleep(STAND_IN_AFTER).await;
            if with(&state, |state| state.look(seen)) != Some(true) {
                break;
            }
        }
    }
}

/// The stand-in does not keep the stream: it goes with its reader, at once.
fn with<T, R>(state: &Weak<Mutex<State<T>>>, act: impl FnOnce(&mut State<T>) -> R) -> Option<R> {
    state.upgrade().map(|state| act(&mut locked(&state)))
}

fn locked<T>(state: &Mutex<State<T>>) -> MutexGuard<'_, State<T>> {
    state.lock().expect("nobody panics polling answers")
}

#[cfg(test)]
mod tests {
    use futures_util::{future::poll_immediate, stream};
    use tokio::{
        sync::mpsc,
        time::{sleep, timeout},
    };

    use super::*;

    const LONG: std::time::Duration = STAND_IN_AFTER.saturating_mul(100);

    /// Gives each number that it is `asked` while its reader is there, and each that is `done` at any time.
    struct Numbers {
        asked: mpsc::UnboundedSender<u32>,
        done: mpsc::Sender<u32>,
        answers: BoxStream<'static, u32>,
    }

    impl Numbers {
        fn new() -> Self {
            let ((asked, requests), (done, work)) = (mpsc::unbounded_channel(), mpsc::channel(1));
            let next = async |(reader, mut requests, mut work): (
                Reader,
                mpsc::UnboundedReceiver<u32>,
                mpsc::Receiver<u32>,
            )| {
                let number = tokio::select! {
                    biased;
                    number = reader.while_there(requests.recv()) => number?,
                    number = work.recv() => number?,
                };
                Some((number, (reader, requests, work)))
            };
            let make = |reader| stream::unfold((reader, requests, work), next).boxed();
            Self {
                asked,
                done,
                answers: answers(&Env::system(), make),
            }
        }

        /// Whether the stream takes all of these, while nobody reads.
        async fn takes(&self, numbers: [u32; 2]) -> bool {
            let sending = async {
                for number in numbers {
                    self.done.send(number).await.expect("it is there");
                }
                self.done.reserve().await.expect("it is there");
            };
            timeout(LONG, sending).await.is_ok()
        }

        async fn next(&mut self) -> Option<u32> {
            timeout(LONG, self.answers.next()).await.expect("woken")
        }
    }

    #[tokio::test(start_paused = true)]
    async fn work_goes_on_each_time_the_reader_stays_away_and_nothing_is_added_to_it() {
        let mut numbers = Numbers::new();
        for polls_once_more in [false, true, true, false] {
            numbers.asked.send(1).expect("it is there");
            assert_eq!(numbers.next().await, Some(1));
            if polls_once_more {
                assert_eq!(poll_immediate(numbers.answers.next()).await, None);
            }
            numbers.asked.send(4).expect("it is there");
            assert!(numbers.takes([2, 3]).await);
            for number in [2, 3, 4] {
                assert_eq!(numbers.next().await, Some(number));
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_reader_that_waits_is_not_stood_in_for() {
        let mut numbers = Numbers::new();
        numbers.asked.send(1).expect("it is there");
        assert_eq!(numbers.next().await, Some(1));
        for _ in 0..2 {
            assert_eq!(poll_immediate(numbers.answers.next()).await, None);
        }
        assert!(!numbers.takes([2, 3]).await);
    }

    #[tokio::test(start_paused = true)]
    async fn a_reader_that_was_taken_for_away_gets_its_next_answer() {
        let Numbers {
            asked,
            done: _done,
            answers,
        } = Numbers::new();
        let reading = tokio::spawn(answers.take(2).collect::<Vec<_>>());
        for number in [1, 2] {
            asked.send(number).expect("it is there");
            sleep(LONG).await;
        }
        assert!(reading.is_finished());
        assert_eq!(reading.await.expect("no panic"), [1, 2]);
    }

    /// Its thread stood still between two polls, and only then it finds no window.
    #[tokio::test(start_paused = true)]
    async fn a_reader_that_was_taken_for_away_is_stood_in_for_once_it_is() {
        let mut numbers = Numbers::new();
        numbers.asked.send(1).expect("it is there");
        assert_eq!(numbers.next().await, Some(1));
        sleep(LONG).await;
        assert_eq!(poll_immediate(numbers.answers.next()).await, None);
        assert!(numbers.takes([2, 3]).await);
    }

    #[tokio::test(start_paused = true)]
    async fn the_end_comes_behind_what_was_kept() {
        let mut numbers = Numbers::new();
        numbers.asked.send(1).expect("it is there");
        assert_eq!(numbers.next().await, Some(1));
        assert!(numbers.takes([2, 3]).await);
        drop(numbers.done);
        timeout(LONG, numbers.asked.closed()).await.expect("ended");
        assert_eq!(numbers.answers.collect::<Vec<_>>().await, [2, 3]);
    }

    #[tokio::test(start_paused = true)]
    async fn the_stream_goes_with_its_reader_at_once() {
        let mut numbers = Numbers::new();
        numbers.asked.send(1).expect("it is there");
        assert_eq!(numbers.next().await, Some(1));
        assert!(numbers.takes([2, 3]).await);
        drop(numbers.answers);
        assert!(numbers.done.is_closed());
    }
}
