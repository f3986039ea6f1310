//! Publishers: as fast as readers follow, or at a fixed rate.
//!
//! Invariant: a time counts from when a publish was due, so that a server that holds up its publishers does not look
//! better for it.

mod paced;
mod schedule;

use std::{collections::VecDeque, io, net::SocketAddr, sync::Arc, thread, time::Duration};

use halley_client::Client;
use tokio::runtime::Handle;

use self::schedule::Schedule;
use crate::{
    Access, Histogram, Moment, Progress,
    access::Entry,
    link::{Link, Way},
    mark::Mark,
    runner::Runner,
};

/// A channel that one lane publishes to.
#[derive(Clone, Debug)]
pub struct Channel {
    /// Path and query of its publishes; by gRPC its name.
    pub path: String,
    /// The lane's number among all that publish there, from 0.
    pub lane: u32,
    /// Messages of this lane up to now.
    pub messages: u32,
}

/// Publishes one thing after another, on one kept connection in each run: servers close those that say nothing between
/// two.
#[derive(Clone, Debug)]
pub struct Lane {
    way: Way,
    channels: Vec<Channel>,
    payload_bytes: usize,
    turn: usize,
    progress: Arc<Progress>,
}

/// What was published.
#[derive(Clone, Debug, Default)]
pub struct Published {
    /// Messages, all of them acknowledged.
    pub messages: u64,
    /// From when each was due to its acknowledgement.
    pub acknowledgements: Histogram,
}

impl Lane {
    /// Will publish `payload_bytes` of JSON at a time to `channels` of `server` in turn.
    #[must_use]
    pub fn new(server: SocketAddr, channels: Vec<Channel>, payload_bytes: usize) -> Self {
        Self::by(Way::Http(server, Entry::default()), channels, payload_bytes)
    }

    /// The same by HTTP with a token, or through TLS, if `access` has it.
    ///
    /// # Errors
    /// TLS that cannot be meant.
    pub fn known_by(self, access: Access) -> io::Result<Self> {
        Ok(match self.way {
            Way::Http(server, _) => Self {
                way: Way::Http(server, Entry::new(access)?),
                ..self
            },
            Way::Grpc(..) | Way::Calls(..) => self,
        })
    }

    /// The same by gRPC, on one stream; to be called within a runtime.
    #[must_use]
    pub fn by_grpc(client: Client, channels: Vec<Channel>, payload_bytes: usize) -> Self {
        Self::by(
            Way::Grpc(client, Runner::Shared(Handle::current())),
            channels,
            payload_bytes,
        )
    }

    /// The same with a client of its own, which `make` gives, on the lane's own thread. For [`full`] alone: while a lane waits for
    /// a moment, its client would hear nothing.
    ///
    /// # Errors
    /// The system has no room for it, or that of `make`.
    pub fn by_own_grpc<E: From<io::Error>>(
        make: impl FnOnce() -> Result<Client, E>,
        channels: Vec<Channel>,
        payload_bytes: usize,
    ) -> Result<Self, E> {
        let runner = Runner::own()?;
        let client = {
            let _within = runner.enter();
            make()?
        };
        Ok(Self::by(Way::Grpc(client, runner), channels, payload_bytes))
    }

    /// The same by a gRPC call for each message; to be called within a runtime.
    #[must_use]
    pub fn by_calls(client: Client, channels: Vec<Channel>, payload_bytes: usize) -> Self {
        Self::by(
            Way::Calls(client, Runner::Shared(Handle::current())),
            channels,
            payload_bytes,
        )
    }

    fn by(way: Way, channels: Vec<Channel>, payload_bytes: usize) -> Self {
        Self {
            way,
            channels,
            payload_bytes,
            turn: 0,
            progress: Arc::default(),
        }
    }

    /// Tells `progress` of every publish, and ends early when that says so.
    #[must_use]
    pub fn watched(mut self, progress: &Arc<Progress>) -> Self {
        self.progress = Arc::clone(progress);
        self
    }

    /// Its channels, and how far it is with each.
    #[must_use]
    pub fn channels(&self) -> &[Channel] {
        &self.channels
    }

    /// The place of the channel that is published to next.
    fn next_turn(&mut self) -> io::Result<usize> {
        let turn = self.turn.checked_rem(self.channels.len());
        self.turn += 1;
        turn.ok_or_else(|| io::Error::other("a lane without a channel"))
    }

    /// The path of the channel at `turn`, and its next payload.
    fn next_message(&mut self, turn: usize, due: Moment) -> (&str, Vec<u8>) {
        let channel = &mut self.channels[turn];
        let mark = Mark {
            lane: channel.lane,
            number: channel.messages,
            due,
        };
        channel.messages += 1;
        (&channel.path, mark.payload(self.payload_bytes))
    }
}

impl Published {
    /// A message that was `due` then is acknowledged now.
    fn note(&mut self, due: Moment, progress: &Progress) {
        self.acknowledgements.note(due.elapsed());
        self.messages += 1;
        progress.note(1);
    }

    fn add(mut self, other: &Self) -> Self {
        self.messages += other.messages;
        self.acknowledgements.add(&other.acknowledgements);
        self
    }
}

/// A lane during one run.
struct Publisher<'a> {
    /// Its index among all lanes.
    place: usize,
    lane: &'a mut Lane,
    link: Link,
    published: Published,
}

impl<'a> Publisher<'a> {
    fn connect((place, lane): (usize, &'a mut Lane)) -> io::Result<Self> {
        Ok(Self {
            link: Link::open(&lane.way)?,
            place,
            lane,
            published: Published::default(),
        })
    }

    /// Publishes to the next channel `count` times at once. Gives its state afterwards.
    fn publish(&mut self, due: Moment, count: u32) -> io::Result<&Channel> {
        let turn = self.send(due, count)?;
        for _ in 0..count {
            self.acknowledged(due)?;
        }
        Ok(&self.lane.channels[turn])
    }

    /// Sends `count` messages to the next channel. Gives its place.
    fn send(&mut self, due: Moment, count: u32) -> io::Result<usize> {
        let turn = self.lane.next_turn()?;
        for _ in 0..count {
            let (path, payload) = self.lane.next_message(turn, due);
            self.link.publish(path, payload)?;
        }
        Ok(turn)
    }

    /// Waits for the acknowledgement of the oldest message under way, which was due at `due`.
    fn acknowledged(&mut self, due: Moment) -> io::Result<()> {
        self.link.answer()?;
        self.published.note(due, &self.lane.progress);
        Ok(())
    }
}

/// For `time`, and at least once: each lane publishes `burst` messages at once, and the next ones when `received` returns,
/// which waits until all readers have as many messages of the channel. So `burst` times the lanes are in flight, and nothing
/// is when this returns.
///
/// # Errors
/// The first one of a publish, or of `received`.
pub fn closed(
    lanes: &mut [Lane],
    burst: u32,
    time: Duration,
    received: impl Fn(&Channel) -> io::Result<()> + Sync,
) -> io::Result<Published> {
    together(lanes, |start, publisher| {
        let end = start.after(time);
        loop {
            received(publisher.publish(Moment::now(), burst)?)?;
            if Moment::now() >= end || publisher.lane.progress.is_over() {
                return Ok(());
            }
        }
    })
}

/// For `time`, and at least once: `per_second` messages a second from all lanes together, each due at its own moment, however long others take.
/// On lanes of [`Lane::by_grpc`], messages that are due within 250 µs go together, and that wait counts.
/// On others a message waits for the one before it on its lane, and its time counts on: give as many lanes as may be busy at once.
///
/// # Errors
/// The first one of a publish.
pub fn open(lanes: &mut [Lane], per_second: f64, time: Duration) -> io::Result<Published> {
    let step = lanes.len();
    let (mut streams, mut others) = (Vec::new(), Vec::new());
    for (place, lane) in lanes.iter_mut().enumerate() {
        match lane.way.clone() {
            Way::Grpc(client, Runner::Shared(runtime)) => streams.push(paced::Stream {
                place,
                lane,
                client,
                runtime,
            }),
            _ => others.push(Publisher::connect((place, lane))?),
        }
    }
    let schedule = Schedule::from_now(per_second, time, step);
    thread::scope(|scope| {
        let streams = scope.spawn(|| paced::run(streams, schedule));
        let others = on_threads(others, |publisher| {
            for due in schedule.of_lane(publisher.place) {
                if !publisher.lane.progress.wait(due)? {
                    break;
                }
                publisher.publish(due, 1)?;
            }
            Ok(())
        });
        Ok(joined(streams)?.add(&others?))
    })
}

/// For `time`: each lane keeps `in_flight` messages on their way, and publishes the next one when one is acknowledged. Nothing
/// is under way when this returns.
///
/// # Errors
/// The first one of a publish.
pub fn full(lanes: &mut [Lane], in_flight: usize, time: Duration) -> io::Result<Published> {
    together(lanes, |start, publisher| {
        let end = start.after(time);
        let mut flying = VecDeque::with_capacity(in_flight);
        loop {
            while flying.len() < in_flight {
                let now = Moment::now();
                if now >= end || publisher.lane.progress.is_over() {
                    break;
                }
                publisher.send(now, 1)?;
                flying.push_back(now);
            }
            match flying.pop_front() {
                Some(due) => publisher.acknowledged(due)?,
                None => return Ok(()),
            }
        }
    })
}

/// Runs all lanes at once, each on a thread with its connection. They are told when they started.
fn together(
    lanes: &mut [Lane],
    run: impl Fn(Moment, &mut Publisher<'_>) -> io::Result<()> + Sync,
) -> io::Result<Published> {
    let connected = lanes.iter_mut().enumerate().map(Publisher::connect);
    let publishers = connected.collect::<io::Result<_>>()?;
    let start = Moment::now();
    on_threads(publishers, |publisher| run(start, publisher))
}

fn on_threads(
    publishers: Vec<Publisher<'_>>,
    run: impl Fn(&mut Publisher<'_>) -> io::Result<()> + Sync,
) -> io::Result<Published> {
    thread::scope(|scope| {
        let run = &run;
        let publish = |mut publisher: Publisher<'_>| {
            let outcome = run(&mut publisher);
            if outcome.is_err() {
                publisher.lane.progress.end();
            }
            outcome.map(|()| publisher.published)
        };
        let running: Vec<_> = (publishers.into_iter())
            .map(|publisher| scope.spawn(move || publish(publisher)))
            .collect();
        running.into_iter().try_fold(
            Published::default(),
            |all, lane| Ok(all.add(&joined(lane)?)),
        )
    })
}

fn joined(thread: thread::ScopedJoinHandle<'_, io::Result<Published>>) -> io::Result<Published> {
    let ended = thread.join();
    ended.map_err(|_| io::Error::other("a publisher panicked"))?
}
