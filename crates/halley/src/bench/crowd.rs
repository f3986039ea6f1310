//! Readers and those who publish to them, for every bench that has both.
//!
//! Invariant: nobody publishes before every reader is there, so that each publish is owed to each reader of its channel.

use std::{io, sync::Arc, time::Duration};

use halley_load::{
    Channel, Gathering, Lane, Moment, Paths, Progress, Published, Refusal, Report, Shape, closed,
    open,
};

use super::{figures::count, place::Place, watch::Line};
use crate::cli::Transport;

/// Streams that publish at once.
const LANES_MIN: u32 = 8;
const LANES_MAX: u32 = 64;
/// For each so many publishes a second there is one: 100 ms may pass until one is acknowledged.
const RATE_PER_LANE: f64 = 10.0;
/// How long no delivery may come until the rest counts as lost.
const SILENCE: Duration = Duration::from_secs(10);
/// How much longer than asked a rate may take that the cluster does not reach.
pub(super) const OVERTIME: Duration = Duration::from_secs(5);

/// What a crowd does.
#[derive(Clone, Debug)]
pub(super) struct Plan {
    pub(super) transport: Transport,
    pub(super) readers: u32,
    pub(super) channels: Vec<String>,
    pub(super) pace: Pace,
    pub(super) time: Duration,
    /// Of an event's data.
    pub(super) bytes: u32,
}

/// When events are published.
#[derive(Clone, Copy, Debug)]
pub(super) enum Pace {
    /// So many a second, each at its moment.
    Rate(f64),
    /// So many at a time, the next when all readers have the last.
    Window(u32),
}

/// What came of it.
#[derive(Clone, Debug)]
pub(super) struct Outcome {
    pub(super) published: Published,
    pub(super) report: Report,
    /// Deliveries that never came.
    pub(super) lost: u64,
    /// From the first publish to the last delivery, or as long as a rate was held.
    pub(super) time: Duration,
}

/// Connects the readers of a plan, behind the cursor `since` if there is one. Gives them with what has come meanwhile; they are
/// not all there if `progress` was over before, which it is when nobody is let in any more.
pub(super) fn gather(
    plan: &Plan,
    since: Option<&str>,
    place: &Place,
    progress: &Progress,
    line: &mut Line,
) -> io::Result<(Gathering, Report)> {
    let (lanes, _) = plan.lanes();
    let path = plan.transport.path();
    let since = since.map_or_else(String::new, |since| format!("?since={since}"));
    let readers = Gathering::start(&Shape {
        nodes: place.http.clone(),
        transport: plan.transport.into(),
        readers: plan.readers,
        lanes: lanes.div_ceil(plan.channels.len() as u32),
        channels: (plan.channels.iter())
            .map(|channel| Paths {
                stream: format!("{path}{channel}{since}"),
                publish: channel.clone(),
            })
            .collect(),
        access: place.access.clone(),
        comes_back: true,
    })?;
    let mut report = Report::default();
    let mut last = Moment::now();
    line.until(
        progress,
        || readers.connect(progress),
        || {
            let new = readers.report()?;
            if new.openings.count() > 0 {
                last = Moment::now();
            }
            if last.elapsed() > SILENCE {
                progress.end();
            }
            let (open, all) = (count(new.open), count(plan.readers.into()));
            report.add(&new);
            Ok(format!("{open} of {all} readers are connected"))
        },
    )?;
    report.add(&readers.report()?);
    Ok((readers, report))
}

/// The end of a bench whose readers are not all there.
pub(super) fn missing(there: u64, readers: u32) -> Refusal {
    let (there, readers) = (count(there), count(readers.into()));
    Refusal {
        code: "readers_missing".to_owned(),
        detail: format!("only {there} of {readers} readers were let in before the bench ended"),
    }
}

/// Gathers readers, publishes to them, and waits until they have everything.
///
/// # Errors
/// A server refused, or is gone.
pub(super) fn run(
    plan: &Plan,
    place: &Place,
    progress: &Arc<Progress>,
    line: &mut Line,
) -> io::Result<Outcome> {
    let progress = &Progress::part_of(progress);
    let (readers, mut report) = gather(plan, None, place, progress, line)?;
    let there = report.openings.count();
    if there < plan.readers.into() {
        return Err(io::Error::other(missing(there, plan.readers)));
    }
    let (lanes, burst) = plan.lanes();
    let mut lanes: Vec<Lane> = (0..lanes)
        .map(|lane| {
            let channels = own(lane, lanes, &plan.channels);
            Lane::by_grpc(place.client.clone(), channels, plan.bytes as usize).watched(progress)
        })
        .collect();
    let begin = Moment::now();
    let mut last = begin;
    let published = line.until(
        progress,
        || match plan.pace {
            Pace::Rate(rate) => open(&mut lanes, rate, plan.time),
            Pace::Window(_) => closed(&mut lanes, burst, plan.time, |channel| {
                readers.received(channel, progress).map(|_| ())
            }),
        },
        || {
            let new = readers.report()?;
            if new.deliveries > 0 {
                last = Moment::now();
            }
            report.add(&new);
            let is_stuck = matches!(plan.pace, Pace::Window(_)) && last.elapsed() > SILENCE;
            if is_stuck || begin.elapsed() > plan.time + OVERTIME {
                progress.end();
            }
            Ok(format!(
                "{:.0} s: {} published, {} delivered",
                begin.elapsed().as_secs_f64(),
                count(progress.published()),
                count(report.deliveries)
            ))
        },
    )?;
    let owed = readers.expected(&lanes);
    let (lost, last) = complete(&readers, owed, &mut report)?;
    let time = last.since(begin);
    Ok(Outcome {
        published,
        report,
        lost,
        // The last event of a rate is due before its time is over.
        time: match plan.pace {
            Pace::Rate(_) if !progress.is_over() => time.max(plan.time),
            _ => time,
        },
    })
}

/// Waits until all that is owed has come, or nothing does any more. Gives what is lost, and when the last came.
pub(super) fn complete(
    readers: &Gathering,
    owed: u64,
    report: &mut Report,
) -> io::Result<(u64, Moment)> {
    let mut last = Moment::now();
    loop {
        let new = readers.report()?;
        if new.deliveries > 0 {
            last = Moment::now();
        }
        report.add(&new);
        let lost = owed.saturating_sub(report.deliveries - report.faults.doubled);
        if lost == 0 || last.elapsed() > SILENCE {
            return Ok((lost, last));
        }
        Moment::now().after(Duration::from_millis(10)).wait()?;
    }
}

impl Plan {
    /// How many lanes publish, and how much each at once.
    fn lanes(&self) -> (u32, u32) {
        match self.pace {
            // As many lanes as divide the window evenly, so that it is exactly that.
            Pace::Window(window) => {
                let most = (self.channels.len() as u32).min(LANES_MAX).min(window);
                let even = (1..=most).rev().find(|lanes| window.is_multiple_of(*lanes));
                let lanes = even.unwrap_or(1);
                (lanes, window / lanes)
            }
            Pace::Rate(rate) => (
                ((rate / RATE_PER_LANE).ceil() as u32).clamp(LANES_MIN, LANES_MAX),
                1,
            ),
        }
    }
}

/// The channels of one of `lanes`: some of its own, or one that it shares with others.
pub(super) fn own(lane: u32, lanes: u32, channels: &[String]) -> Vec<Channel> {
    let all = channels.len();
    let channel = |at: usize| Channel {
        path: channels[at].clone(),
        lane: lane / all as u32,
        messages: 0,
    };
    match lane as usize {
        first if first < all => (first..all).step_by(lanes as usize).map(channel).collect(),
        later => vec![channel(later % all)],
    }
}

impl Transport {
    /// What stands before a channel in the path of its streams.
    pub(super) fn path(self) -> &'static str {
        match self {
            Self::Sse => "/v1/sse",
            Self::Ws => "/v1/ws",
            Self::Stream => "/v1/stream",
            Self::Poll => "/v1/poll",
            Self::Bayeux | Self::BayeuxNoAck | Self::BayeuxWs | Self::BayeuxWsNoAck => "/bayeux#",
        }
    }

    /// Whether its readers can name where they go on.
    pub(super) fn has_cursors(self) -> bool {
        matches!(self, Self::Sse | Self::Ws | Self::Stream | Self::Poll)
    }

    /// As it is written on the command line.
    pub(super) fn word(self) -> &'static str {
        match self {
            Self::Bayeux => "bayeux",
            Self::BayeuxNoAck => "bayeux-no-ack",
            Self::BayeuxWs => "bayeux-ws",
            Self::BayeuxWsNoAck => "bayeux-ws-no-ack",
            other => other.path().trim_start_matches("/v1/"),
        }
    }
}

impl From<Transport> for halley_load::Transport {
    fn from(transport: Transport) -> Self {
        match transport {
            Transport::Sse => Self::Sse,
            Transport::Ws => Self::Ws,
            Transport::Stream => Self::Lines,
            Transport::Poll => Self::Poll,
            Transport::Bayeux => Self::Bayeux { confirms: true },
            Transport::BayeuxNoAck => Self::Bayeux { confirms: false },
            Transport::BayeuxWs => Self::BayeuxSocket { confirms: true },
            Transport::BayeuxWsNoAck => Self::BayeuxSocket { confirms: false },
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    fn plan(channels: usize, pace: Pace) -> Plan {
        Plan {
            transport: Transport::Sse,
            readers: 1,
            channels: (0..channels).map(|number| format!("/{number}")).collect(),
            pace,
            time: Duration::ZERO,
            bytes: 64,
        }
    }

    #[test]
    fn a_window_is_exactly_that() {
        for (window, channels, lanes) in [(16, 1, 1), (16, 5, 4), (7, 3, 1), (1_024, 10_000, 64)] {
            let (found, burst) = plan(channels, Pace::Window(window)).lanes();
            assert_eq!((found, found * burst), (lanes, window));
        }
    }

    #[test]
    fn every_channel_has_lanes_with_numbers_from_0() {
        for (rate, channels) in [(10.0, 3), (1_000.0, 3), (100_000.0, 1), (5.0, 1)] {
            let plan = plan(channels, Pace::Rate(rate));
            let (lanes, _) = plan.lanes();
            let mut by_channel = BTreeMap::<String, Vec<u32>>::new();
            for channel in (0..lanes).flat_map(|lane| own(lane, lanes, &plan.channels)) {
                by_channel
                    .entry(channel.path)
                    .or_default()
                    .push(channel.lane);
            }
            assert_eq!(by_channel.len(), channels);
            for numbers in by_channel.values() {
                assert!(
                    numbers.iter().copied().eq(0..numbers.len() as u32),
                    "{numbers:?}"
                );
                assert!(numbers.len() as u32 <= lanes.div_ceil(channels as u32));
            }
        }
    }
}
