//! The servers that take turns, all on one core.

use std::{io, net::SocketAddr, rc::Rc, time::Duration};

use halley_load::{Floor, Process, Transport, on_core};

use crate::{
    comet::Comet,
    crowd::{Crowd, Shape},
    nchan::{self, Nchan},
    support::{Announced, Dev, measured},
};

/// The core of servers.
pub(crate) const SERVER: usize = 0;
/// The core of readers and publishers.
pub(crate) const LOAD: usize = 1;

/// Keeps a server running.
trait Running {}
impl Running for Dev {}
impl Running for Floor {}
impl Running for Nchan {}
impl Running for Comet {}

/// A server as the load sees it.
#[derive(Clone)]
pub(crate) struct Side {
    pub(crate) server: SocketAddr,
    pub(crate) process: Process,
    /// By what it is read.
    pub(crate) transport: Transport,
    /// Before a channel's name in the path of a stream.
    subscribe: &'static str,
    /// … and of a publish.
    publish: &'static str,
    /// It takes several messages out of one connection at once; others are given a connection for each message in flight.
    pub(crate) bursts: bool,
    _running: Rc<dyn Running>,
}

impl Side {
    /// `halley dev` with one durable replica.
    pub(crate) fn halley() -> io::Result<Self> {
        Ok(Self::cluster(0)?.remove(0))
    }

    /// One durable replica, and behind it `edges` edges, all on one core.
    pub(crate) fn cluster(edges: u16) -> io::Result<Vec<Self>> {
        // Else its signs of life take the core during the other servers' turns.
        let settings = [("HALLEY_HTTP_KEEPALIVE_SECONDS", "30")];
        let start = || Dev::start_with(&measured(), (1, edges), &["--no-stocks"], &settings);
        let dev = Rc::new(on_core(SERVER, start)?);
        let node = |node: &Announced| Self {
            server: node.http,
            process: Process { pid: node.pid },
            transport: Transport::Sse,
            subscribe: "/v1/sse/",
            publish: "/v1/publish/",
            bursts: false,
            _running: Rc::clone(&dev) as Rc<dyn Running>,
        };
        Ok(dev.nodes.iter().map(node).collect())
    }

    /// The bare loop, with frames as long as those of `other`.
    pub(crate) fn floor(other: &Self) -> io::Result<Self> {
        let bytes = other.frame_bytes()?;
        let floor = on_core(SERVER, || Floor::start(bytes))??;
        Ok(Self {
            server: floor.address,
            process: floor.process(),
            transport: Transport::Sse,
            subscribe: "/",
            publish: "/",
            bursts: true,
            _running: Rc::new(floor),
        })
    }

    /// nchan, if it is installed.
    pub(crate) fn nchan() -> io::Result<Option<Self>> {
        if !nchan::is_installed() {
            return Ok(None);
        }
        let nchan = on_core(SERVER, Nchan::start)??;
        Ok(Some(Self {
            server: nchan.address,
            process: nchan.worker()?,
            transport: Transport::Sse,
            subscribe: "/subscribe/",
            publish: "/publish/",
            bursts: false,
            _running: Rc::new(nchan),
        }))
    }

    /// CometD's own server.
    pub(crate) fn cometd() -> io::Result<Self> {
        let comet = on_core(SERVER, Comet::start)??;
        Ok(Self {
            server: comet.address,
            process: comet.process(),
            transport: Transport::Sse,
            subscribe: "/",
            publish: "/publish/",
            bursts: false,
            _running: Rc::new(comet),
        })
    }

    /// The same server, read by another transport.
    pub(crate) fn by(self, transport: Transport) -> Self {
        let subscribe = match transport {
            Transport::Sse => self.subscribe,
            Transport::Poll | Transport::Pull(_) => "/v1/poll/",
            Transport::Lines => "/v1/stream/",
            Transport::Ws => "/v1/ws/",
            Transport::NchanPoll => "/poll/",
            Transport::Bayeux { .. } | Transport::BayeuxSocket { .. } => "/bayeux#/",
        };
        Self {
            transport,
            subscribe,
            ..self
        }
    }

    /// All that there are, Halley first, the bare loop second.
    pub(crate) fn all() -> io::Result<Vec<Self>> {
        let halley = Self::halley()?;
        let floor = Self::floor(&halley)?;
        Ok([halley, floor].into_iter().chain(Self::nchan()?).collect())
    }

    /// Halley by WebSocket, and the bare loop with frames as long.
    pub(crate) fn sockets() -> io::Result<Vec<Self>> {
        let halley = Self::halley()?.by(Transport::Ws);
        let floor = Self::floor(&halley)?;
        Ok(vec![halley, floor])
    }

    /// Path of the stream of `channel`.
    pub(crate) fn stream(&self, channel: &str) -> String {
        format!("{}{channel}", self.subscribe)
    }

    /// Path of a publish to `channel`.
    pub(crate) fn publish(&self, channel: &str) -> String {
        format!("{}{channel}", self.publish)
    }

    /// Bytes that one event is on the wire.
    fn frame_bytes(&self) -> io::Result<usize> {
        let shape = Shape {
            name: "frame",
            channels: 1,
            readers: 1,
            lanes: 1,
        };
        let mut crowd = Crowd::gather(self, shape)?;
        // The first one may come with what a stream begins with.
        crowd.closed(1, Duration::ZERO)?;
        crowd.report()?;
        crowd.closed(1, Duration::ZERO)?;
        Ok(crowd.report()?.bytes as usize)
    }
}
