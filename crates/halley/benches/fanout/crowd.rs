//! Readers of one channel or of many, with those who publish to them.

use std::{io, time::Duration};

use halley_load::{
    Audience, Channel, Lane, Moment, Process, Published, Readers, Report, closed, open,
};

use crate::sides::Side;

/// Bytes of a payload.
const PAYLOAD_BYTES: usize = 128;

/// Channels of one server, their readers and publishers.
pub(crate) struct Crowd {
    /// One process for each node that they read at.
    readers: Vec<Readers>,
    lanes: Vec<Lane>,
    /// For each lane, the audience of each of its channels.
    audiences: Vec<Vec<u32>>,
}

/// Who reads what.
#[derive(Clone, Copy)]
pub(crate) struct Shape {
    /// The beginning of the channels' names.
    pub(crate) name: &'static str,
    pub(crate) channels: u32,
    /// Readers of each channel.
    pub(crate) readers: u32,
    /// Connections that publish. They share one channel, or divide several among them.
    pub(crate) lanes: u32,
}

impl Crowd {
    /// Connects everybody to `side`.
    pub(crate) fn gather(side: &Side, shape: Shape) -> io::Result<Self> {
        Self::apart(std::slice::from_ref(side), side, shape)
    }

    /// Readers at several nodes, as many at each; publishers at another.
    pub(crate) fn apart(nodes: &[Side], publishers_at: &Side, shape: Shape) -> io::Result<Self> {
        let shared = shape.channels == 1;
        let name = |number: u32| format!("{}-{number}", shape.name);
        let mut readers = Vec::new();
        for node in nodes {
            let audience = |number| Audience {
                number,
                server: node.server,
                path: node.stream(&name(number)),
                transport: node.transport,
                readers: shape.readers,
                lanes: if shared { shape.lanes } else { 1 },
            };
            let process = Readers::start()?;
            process.join((0..shape.channels).map(audience).collect())?;
            readers.push(process);
        }
        let audiences: Vec<Vec<u32>> = (0..shape.lanes)
            .map(|lane| match shared {
                true => vec![0],
                false => (lane..shape.channels)
                    .step_by(shape.lanes as usize)
                    .collect(),
            })
            .collect();
        let lane = |(lane, audiences): (u32, &Vec<u32>)| {
            let channel = |number: &u32| Channel {
                path: publishers_at.publish(&name(*number)),
                lane: if shared { lane } else { 0 },
                messages: 0,
            };
            let channels = audiences.iter().map(channel).collect();
            Lane::new(publishers_at.server, channels, PAYLOAD_BYTES)
        };
        let lanes = (0..).zip(&audiences).map(lane).collect();
        Ok(Self {
            readers,
            lanes,
            audiences,
        })
    }

    /// Publishes for `time`, `burst` at once from each lane, the next ones when all readers have the last; to one channel.
    pub(crate) fn closed(&mut self, burst: u32, time: Duration) -> io::Result<Published> {
        let readers = &self.readers;
        closed(&mut self.lanes, burst, time, |channel| {
            received(readers, 0, channel)
        })
    }

    /// Publishes `per_second` for `time`, and waits until everybody has everything and that time is over: the last message has
    /// its part of it like every other.
    pub(crate) fn open(&mut self, per_second: f64, time: Duration) -> io::Result<Published> {
        let end = Moment::now().after(time);
        let published = open(&mut self.lanes, per_second, time)?;
        for (lane, audiences) in self.lanes.iter().zip(&self.audiences) {
            for (channel, audience) in lane.channels().iter().zip(audiences) {
                if channel.messages > 0 {
                    received(&self.readers, *audience, channel)?;
                }
            }
        }
        end.wait()?;
        Ok(published)
    }

    /// The processes of its readers.
    pub(crate) fn processes(&self) -> impl Iterator<Item = Process> {
        self.readers.iter().map(Readers::process)
    }

    /// What has come since the last report.
    ///
    /// # Errors
    /// Also when a delivery was lost, doubled or out of order.
    pub(crate) fn report(&mut self) -> io::Result<Report> {
        let mut all = Report::default();
        for readers in &mut self.readers {
            all.add(&readers.report()?);
        }
        match all.faults.none() {
            true => Ok(all),
            false => Err(io::Error::other(format!("{:?}", all.faults))),
        }
    }
}

/// Waits until all readers have what was published to `channel`.
fn received(readers: &[Readers], audience: u32, channel: &Channel) -> io::Result<()> {
    let received = |readers: &Readers| readers.received(audience, channel.lane, channel.messages);
    readers.iter().try_for_each(received)
}
