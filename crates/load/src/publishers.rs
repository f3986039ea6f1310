//! Publishers: as fast as readers follow, or at a fixed rate.
//!
//! Invariant: a time counts from when a publish was due, so that a server that holds up its publishers does not look
//! better for it.

use std::{collections::VecDeque, io, net::SocketAddr, sync::Arc, thread, time::Duration};

use halley_client::Client;
use tokio::runtime::Handle;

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
}

impl Published {
    fn add(mut self, other: &Self) -> Self {
        self.messages += other.messages;
        self.acknowledgements.add(&other.acknowledgements);
        self
    }
}

/// A lane during one run.
struct Publisher<'a> {
    lane: &'a mut Lane,
    link: Link,
    published: Published,
}

impl Publisher<'_> {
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
        let lane = &mut *self.lane;
        let turn = lane.turn % lane.channels.len().max(1);
        let channel = (lane.channels.get_mut(turn))
            .ok_or_else(|| io::Error::other("a lane without a channel"))?;
        lane.turn += 1;
        for _ in 0..count {
            let mark = Mark {
                lane: channel.lane,
                number: channel.messages,
                due,
            };
            channel.messages += 1;
            let payload = mark.payload(lane.payload_bytes);
            self.link.publish(&channel.path, payload)?;
        }
        Ok(turn)
    }

    /// Waits for the acknowledgement of the oldest message under way, which was due at `due`.
    fn acknowledged(&mut self, due: Moment) -> io::Result<()> {
        self.link.answer()?;
        self.note(due.elapsed());
        Ok(())
    }

    /// The same of those that were set apart, as far as they are there; at the `end` of all.
    fn acknowledged_apart(&mut self, end: bool) -> io::Result<()> {
        while let Some(took) = self.link.answer_apart(end)? {
            self.note(took);
        }
        Ok(())
    }

    fn note(&mut self, took: Duration) {
        self.published.acknowledgements.note(took);
        self.published.messages += 1;
        self.lane.progress.note(1);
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
    together(lanes, |start, _, publisher| {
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
/// By HTTP a message waits for the one before it on its lane, and its time counts on: give as many lanes as may be busy at once.
///
/// # Errors
/// The first one of a publish.
pub fn open(lanes: &mut [Lane], per_second: f64, time: Duration) -> io::Result<Published> {
    let count = (time.as_secs_f64() * per_second).round().max(1.0) as usize;
    let step = lanes.len();
    together(lanes, |start, first, publisher| {
        for message in (first..count).step_by(step) {
            let due = start.after(Duration::from_secs_f64(message as f64 / per_second));
            if !publisher.lane.progress.wait(due)? {
                break;
            }
            publisher.send(due, 1)?;
            if !publisher.link.set_apart(due) {
                publisher.acknowledged(due)?;
            }
            publisher.acknowledged_apart(false)?;
        }
        publisher.acknowledged_apart(true)
    })
}

/// For `time`: each lane keeps `in_flight` messages on their way, and publishes the next one when one is acknowledged. Nothing
/// is under way when this returns.
///
/// # Errors
/// The first one of a publish.
pub fn full(lanes: &mut [Lane], in_flight: usize, time: Duration) -> io::Result<Published> {
    together(lanes, |start, _, publisher| {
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

/// Runs all lanes at once, each on a thread with its connection. They are told when they started, and their place.
fn together(
    lanes: &mut [Lane],
    run: impl Fn(Moment, usize, &mut Publisher<'_>) -> io::Result<()> + Sync,
) -> io::Result<Published> {
    let connected = lanes.iter_mut().map(|lane| {
        Ok(Publisher {
            link: Link::open(&lane.way)?,
            lane,
            published: Published::default(),
        })
    });
    let publishers: Vec<Publisher<'_>> = connected.collect::<io::Result<_>>()?;
    let start = Moment::now();
    thread::scope(|scope| {
        let run = &run;
        let publish = |(place, mut publisher): (usize, Publisher<'_>)| {
            let outcome = run(start, place, &mut publisher);
            if outcome.is_err() {
                publisher.lane.progress.end();
            }
            outcome.map(|()| publisher.published)
        };
        let running: Vec<_> = (publishers.into_iter().enumerate())
            .map(|publisher| scope.spawn(move || publish(publisher)))
            .collect();
        running
            .into_iter()
            .try_fold(Published::default(), |all, lane| {
                let lane = lane
                    .join()
                    .map_err(|_| io::Error::other("a publisher panicked"))?;
                Ok(all.add(&lane?))
            })
    })
}
